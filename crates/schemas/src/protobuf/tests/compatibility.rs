//! Each rule, in both directions.

use super::{proto3, reasons, register, schema};
use crate::Schema;

fn rules(reader: &Schema, writer: &Schema) -> String {
    let reasons = reasons(reader, writer);
    reasons
        .iter()
        .filter_map(|reason| reason.split([' ', ':']).next())
        .collect::<Vec<_>>()
        .join(" ")
}

fn message(body: &str) -> Schema {
    schema(&format!("message M {{ {body} }} message N {{}} enum E {{ A = 0; }}"))
}

#[test]
fn types_can_change_within_their_encoding() {
    let classes = "int32 int64 uint32 uint64 bool E, sint32 sint64, fixed32 sfixed32, fixed64 sfixed64, string bytes, float, double, M .M, N";
    let types =
        classes.split(", ").flat_map(|class| class.split(' ').map(move |name| (class, name)));
    for pattern in ["optional T a = 1;", "map<string, T> a = 1;", "oneof o { T a = 1; }"] {
        let schemas: Vec<_> = types
            .clone()
            .map(|(class, name)| (class, message(&pattern.replace('T', name))))
            .collect();
        for (class, reader) in &schemas {
            for (other, writer) in &schemas {
                assert_eq!(reasons(reader, writer).is_empty(), class == other, "{class}; {other}");
            }
        }
    }
}

#[test]
fn fields_and_oneofs() {
    let label = "FIELD_NUMERIC_LABEL_CHANGED";
    let both = "oneof o { E a = 1; E b = 2; }";
    for (old, new, backward, forward) in [
        ("optional E a = 1;", "optional E b = 1; repeated N a = 2;", "", ""),
        ("", "required E a = 1;", "REQUIRED_FIELD_ADDED", "REQUIRED_FIELD_REMOVED"),
        ("optional E a = 1;", "repeated E a = 1;", label, label),
        ("optional string a = 1;", "repeated string a = 1;", "", ""),
        ("required E a = 1;", "oneof o { E a = 1; }", "", "REQUIRED_FIELD_ADDED"),
        ("oneof o { E a = 1; }", both, "", "ONEOF_FIELD_REMOVED"),
        ("optional E a = 1;", both, "", ""),
        ("optional E a = 1; optional E b = 2;", both, "MULTIPLE_FIELDS_MOVED_TO_ONEOF", ""),
        ("optional E a = 1; oneof u { E b = 2; }", both, "FIELD_MOVED_TO_EXISTING_ONEOF", ""),
        ("repeated N a = 1;", "map<bool, N> a = 1;", "FIELD_KIND_CHANGED", "FIELD_KIND_CHANGED"),
        ("enum F { B = 0; }", "message I {}", "", "MESSAGE_REMOVED"),
    ] {
        assert_eq!(rules(&message(new), &message(old)), backward, "{old} to {new}");
        assert_eq!(rules(&message(old), &message(new)), forward, "{new} to {old}");
    }
    assert_eq!(rules(&schema("package a;"), &schema("package b;")), "PACKAGE_CHANGED");
}

#[test]
fn referenced_messages_are_compared_where_they_are_used() {
    let with =
        |part: &str| register(&proto3("message M { Part part = 1; }"), &[&proto3(part)]).unwrap();
    let old = with("message Part { Part next = 1; int32 size = 2; } message Unused {}");
    assert_eq!(
        reasons(&with("message Part { Part next = 1; string size = 2; }"), &old),
        [
            "FIELD_SCALAR_KIND_CHANGED at Part.size (field 2): the reader has 'string', but the writer has 'int32'"
        ]
    );
}

#[test]
fn a_used_message_can_move_to_another_package() {
    let with = |package: &str, name: &str, size: &str| {
        let part =
            format!("package {package}; message {name} {{ {name} next = 1; {size} n = 2; }}");
        register(&proto3(&format!("message M {{ {package}.{name} a = 1; }}")), &[&proto3(&part)])
            .unwrap()
    };
    let old = with("v1", "Part", "int32");
    assert_eq!(rules(&with("shop.v2", "Part", "int64"), &old), "");
    assert_eq!(rules(&with("v2", "Part", "string"), &old), "FIELD_SCALAR_KIND_CHANGED");
    assert_eq!(rules(&with("v1", "Piece", "int32"), &old), "FIELD_NAMED_TYPE_CHANGED");
}
