//! Deep and large input is refused. A test's thread has a stack of 2 MiB.

use crate::Policy;
use base64::Engine as _;

use super::{assert_refused, proto3, register, schema};
use crate::Budget;
use crate::protobuf::wire::Writer;
use crate::protobuf::{BASE64, MAX_DECLARATIONS, MAX_NESTING};

/// Messages within each other, from the innermost on. Each begins with `start`.
fn wrapped(start: &[u8], numbers: &[i32]) -> Vec<u8> {
    let wrap = |inner: Writer, number: &i32| {
        let mut outer = Writer(start.into());
        outer.message(*number, &inner);
        outer
    };
    numbers.iter().fold(Writer::default(), wrap).0
}

#[test]
fn the_deepest_schema_has_all_its_forms() {
    let ends = "}".repeat(MAX_NESTING);
    let option = format!("option (o) = {}1{ends};", "{a:".repeat(MAX_NESTING));
    let deepest = schema(&format!("{}{option}{ends}", "message M {".repeat(MAX_NESTING)));
    for text in [deepest.text(), deepest.normalized(), deepest.formatted("serialized")] {
        assert_eq!(schema(&text).text().matches("message M").count(), MAX_NESTING);
    }
}

#[test]
fn deep_schemas() {
    for (start, level) in [
        ("", "message M {"),
        ("message M {", "oneof o { group G = 1 {"),
        ("", "extend M { optional group G = 1 {"),
        ("message M {", "map<bool,"),
        ("option a =", "[{a:"),
        ("option ", "(a)."),
    ] {
        assert_refused(register(&[start, &level.repeat(100_000)].concat(), &[]), "too deeply");
    }
    let descriptor = wrapped(b"\x0a\x01M", &[&[3; 5000][..], &[4]].concat());
    assert_refused(register(&BASE64.encode(descriptor), &[]), "too deeply");
}

#[test]
fn large_schemas() {
    let half = format!("message M {{ reserved {}1; }}", "1,".repeat(MAX_DECLARATIONS / 2));
    assert_refused(register(&half, &[&half]), "too many declarations");
    let name = "n".repeat(500);
    assert_refused(register(&format!("package {name}; message {name} {{}}"), &[]), "too long");
    let methods = "rpc A (M) returns (M);".repeat(8500);
    let text = format!("package {name}; message M {{}} service S {{ {methods} }}");
    assert_refused(register(&text, &[]), "when it is printed");
    let shop = schema(super::text::SOURCE);
    assert_refused(
        shop.incompatibilities(&shop, Policy::Strict, &mut Budget::new(10)),
        "too complex",
    );
}

#[test]
fn deep_records() {
    let schema = schema(&proto3("message M { M m = 1; google.protobuf.Any any = 2; }"));
    let decode = |bytes: &[u8]| schema.decode(&[&[0], bytes].concat());
    let deepest = wrapped(b"", &[1; crate::limits::MAX_DEPTH - 1]);
    assert_eq!(schema.encode(&decode(&deepest).unwrap(), None).unwrap()[1..], deepest);
    assert_refused(decode(&wrapped(b"", &[1; 5000])), "too deeply");
    assert_refused(decode(&[0x0b].repeat(100_000)), "too deeply");
    let mut outer = Writer::default();
    outer.message(2, &Writer(wrapped(b"\x0a\x13google.protobuf.Any", &[2; 5000])));
    assert_refused(decode(&outer.0), "too deeply");
}

#[test]
fn a_small_record_cannot_print_without_end() {
    let name = "n".repeat(100_000);
    let schema = schema(&proto3(&format!(
        "message M {{ repeated M m = 1; bool b = 2 [json_name = '{name}']; }}"
    )));
    assert_refused(
        schema.decode(&[vec![0], [0x0a, 2, 0x10, 1].repeat(10_000)].concat()),
        "too large",
    );
}
