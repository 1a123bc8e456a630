//! The stored text, its normal form and descriptors.

use base64::Engine as _;

use super::{assert_refused, proto3, register, schema};
use crate::protobuf::BASE64;
use crate::{Format, Schema};

pub const SOURCE: &str = r#"// A shop.
syntax = 'proto2'; option java_package = "a" 'b'; import public "z.proto"; import "y.proto"; package shop;
service Till { rpc Pay (stream Order) returns (Order) { option deprecated = true; } }
extend Order { optional int32 rank = 100; }
enum State { PAID = 0x2; NEW = -1 [deprecated = true]; reserved 5 to max; }
message Order { /* Nested. */
  message Line { message Empty {}; optional double price = 1 [json_name = "p", default = 1.50]; }
  extensions 100 to 199; repeated group Note = 5 { required string text = 1 [default = "\x41\n\303\251"]; }
  oneof payment { string card = 4; State state = 3; }
  map<string,Line> lines = 2 [(rule) = { in: "b" in: "a" also { min: 1 } }]; reserved 9, 7 to 8;
}"#;

/// A `~` marks the end of a line that has only blanks.
const STORED: &str = r#"syntax = "proto2";
package shop;

import "y.proto";
import public "z.proto";

option java_package = "ab";

message Order {
  reserved 9, 7 to 8;

  map<string, Line> lines = 2 [(rule) = {
    in: [
      "b",
      "a"
    ],
    also: {
      min: 1
    }
  }];

  oneof payment {
    string card = 4;
    State state = 3;
  }

  repeated group Note = 5 {
    required string text = 1 [default = "A\né"];
  }

  extensions 100 to 199;

  message Line {
    optional double price = 1 [
      default = 1.50,
      json_name = "p"
    ];
  ~
    message Empty {}
  }
}
enum State {
  reserved 5 to max;
  PAID = 2;
  NEW = -1 [deprecated = true];
}

extend Order {
  optional int32 rank = 100;
}

service Till {
  rpc Pay (stream Order) returns (Order) {
    option deprecated = true;
  };
}
"#;

#[test]
fn the_text_is_printed_anew() {
    for source in [
        SOURCE.into(),
        format!("\u{feff}{}", SOURCE.replace('\n', "\r\n")),
        SOURCE.replace('\n', "\r"),
    ] {
        assert_eq!(schema(&source).text(), STORED.replace('~', ""));
    }
}

#[test]
fn spellings_are_normalized() {
    let rule = "extend .google.protobuf.FileOptions { optional int32 r = 5000; }";
    for (source, normal) in [
        ("syntax = 'proto2'; import 'b'; import 'a'; import 'b';", "import 'a'; import 'b';"),
        (
            "message M { optional M b = 2; map<bool, M> a = 1; }",
            "message M { map<bool, .M> a = 1; optional .M b = 2; }",
        ),
        (
            "message M { reserved 'a'; reserved 4 to 4, 1 to 2; }",
            "message M { reserved 1 to 2; reserved 4; reserved 'a'; }",
        ),
        ("enum E { C = 1; B = 1; D = 0; }", "enum E { D = 0; B = 1; C = 1; }"),
        (
            "option (o).b.c = 0x10; option (o).a = 1e3; option (o).a = 1.50;",
            "option (o) = { a: [1000, 1.5], b: { c: 16 } };",
        ),
        (
            "option (o) = { a: 2 }; option (o) = { a: [1] };",
            "option (o) = { a: 2 }; option (o) = { a: 1 };",
        ),
        (
            &format!("package p; option (r) = 1; {rule}"),
            &format!("package p; option (p.r) = 1; {rule}"),
        ),
    ] {
        assert_eq!(schema(source).normalized(), schema(normal).text());
    }
}

#[test]
fn a_descriptor_of_protoc_normalizes_like_its_source() {
    let source = proto3(
        "package m; message Counts { map<string, int64> by_name = 1; map<int32, Counts> nested = 2; }",
    );
    let descriptor = schema(
        "Cgxjb3VudHMucHJvdG8SAW0iwAEKBkNvdW50cxImCgdieV9uYW1lGAEgAygLMhUubS5Db3VudHMuQnlOYW1lRW50cnkSJQoGbmVz\
         dGVkGAIgAygLMhUubS5Db3VudHMuTmVzdGVkRW50cnkaLQoLQnlOYW1lRW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgD\
         OgI4ARo4CgtOZXN0ZWRFbnRyeRILCgNrZXkYASABKAUSGAoFdmFsdWUYAiABKAsyCS5tLkNvdW50czoCOAFiBnByb3RvMw==",
    );
    assert!(descriptor.text().contains("repeated .m.Counts.ByNameEntry by_name = 1;"));
    assert_eq!(descriptor.normalized(), schema(&source).normalized());
}

#[test]
fn a_descriptor_has_the_bytes_of_confluents_registry() {
    let source = proto3(
        "message M { repeated int32 a = 1; optional string b = 2; repeated int32 c = 3 [packed = false]; }",
    );
    assert_eq!(
        schema(&source).formatted("serialized"),
        "CgdkZWZhdWx0IjUKAU0SCQoBYRgBIAMoBRIOCgFiGAIgASgJSACIAQESDQoBYxgDIAMoBUICEABCBgoCX2ISAGIGcHJvdG8z"
    );
}

#[test]
fn errors_say_what_is_wrong() {
    for (body, error) in [
        ("\nmessage M { int32 a = 1 }", "line 2, column 25: expected ';', but found '}'"),
        ("message M { N a = 1; }", "M.a uses the type N"),
        ("import '/etc/passwd'; service S { rpc Get (N) returns (N); }", "Get uses the type N"),
        ("extend N { int32 a = 1; }", "uses the type N"),
        ("message M { required int32 a = 1; }", "no required fields"),
        ("message M { oneof o { repeated int32 a = 1; } }", "have no label"),
        ("message M { map<float, M> a = 1; }", "for the keys"),
        ("message M { int32 a = 1; int32 a = 2; }", "M.a is defined twice"),
        ("message M { E a = 1; message E { option map_entry = true; } }", "no valid map"),
        ("message M { int32 a = 4294967297; }", "32 bits"),
        ("package a; package b;", "only one package"),
        ("option a = 'b", "closing quote"),
        (r"import '\377';", "not UTF-8"),
        (r"option a = '\ud83d';", "no character"),
        ("/* open", "found '/'"),
    ] {
        assert_refused(register(&proto3(body), &[]), error);
    }
    assert_refused(register("// Nothing.", &[]), "empty");
    assert_refused(register("edition = '2023';", &[]), "editions are not supported");
    assert_refused(register("message M {}", &["message {"]), "other.proto: line 1");
    assert_refused(
        register(&BASE64.encode(b"\x22\x0e\x0a\x0cA{}message B"), &[]),
        "not a valid name",
    );
}

#[test]
fn a_stored_schema_with_a_flaw_stays_usable() {
    let stored = Schema::parse(
        Format::Protobuf,
        "message M { optional bool a = 1; } enum E {} enum E {}",
        &[],
    )
    .unwrap();
    assert_refused(stored.validate(), "E is defined twice");
    assert_eq!(stored.decode(&[0, 8, 1]).unwrap(), r#"{"a":true}"#);
}

#[test]
fn escapes_mean_what_they_mean_to_protoc() {
    let file =
        |value| format!("\nmessage M {{\n  optional bytes b = 1 [default = \"{value}\"];\n}}\n");
    for (sent, stored) in [
        (r"\u00e9\303\251", "éé"),
        (r"\U0001F600\ud83d\ude00", "😀😀"),
        (r"\377\xfe1é\n", r"\377\3761\303\251\n"),
        (r"\user", "user"),
    ] {
        assert_eq!(schema(&file(sent)).text(), file(stored));
        assert_eq!(schema(&file(stored)).normalized(), file(stored));
    }
    let descriptor = BASE64.decode(schema(&file(r"\xff")).formatted("serialized")).unwrap();
    assert!(descriptor.ends_with(b"\x3a\x04\\377"), "{descriptor:?}");
}

#[test]
fn a_descriptor_of_an_edition_is_stored_without_a_syntax() {
    // By protoc, from: edition = "2024"; option features.message_encoding = DELIMITED;
    // option features.enforce_naming_style = STYLE_LEGACY; message M { int32 a = 1; M b = 2;
    // M c = 3 [features.message_encoding = LENGTH_PREFIXED]; map<bool, M> d = 4; }
    let sent = schema(
        "CgdlLnByb3RvIncKAU0SCQoBYRgBIAEoBRINCgFiGAIgASgLMgIuTRIUCgFjGAMgASgLMgIuTUIFqgECKAESFAoBZBgEIAMoCzIJ\
         Lk0uREVudHJ5GiwKBkRFbnRyeRILCgNrZXkYASABKAgSEQoFdmFsdWUYAiABKAsyAi5NOgI4AUIFkgMCKAJiCGVkaXRpb25zcOkH",
    );
    let text = sent.text();
    assert!(
        text.starts_with("\noption features = {\n  message_encoding: DELIMITED\n};\n"),
        "{text}"
    );
    assert!(text.contains("  optional int32 a = 1;\n"), "{text}");
    assert!(
        BASE64.decode(sent.formatted("serialized")).unwrap().ends_with(b"editions\x70\xe8\x07")
    );
    let record = b"\0\x08\0\x13\x08\x01\x14\x1a\0\x22\x04\x08\x01\x12\0";
    let json = r#"{"a":0,"b":{"a":1},"c":{},"d":{"true":{}}}"#;
    for stored in [text, sent.normalized(), sent.formatted("serialized")] {
        assert_eq!(schema(&stored).decode(record).unwrap(), json);
        assert_eq!(schema(&stored).encode(json, None).unwrap(), record);
    }
}
