//! Records from and to JSON.

use super::{assert_refused, proto3, schema};
use crate::Schema;

fn with_field(kind: &str) -> Schema {
    let kind = kind.replace('$', "google.protobuf.");
    schema(&proto3(&format!("message M {{ {kind} a = 1; }} enum E {{ A = 0; B = 1; }}")))
}

#[test]
fn values_have_their_bytes() {
    for (kind, json, bytes) in [
        ("int32", "-2", &b"\x08\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"[..]),
        ("uint64", r#""150""#, b"\x08\x96\x01"),
        ("sint32", "-2", b"\x08\x03"),
        ("sfixed32", "-2", b"\x0d\xfe\xff\xff\xff"),
        ("float", "0.1", b"\x0d\xcd\xcc\xcc\x3d"),
        ("double", r#""-Infinity""#, b"\x09\0\0\0\0\0\0\xf0\xff"),
        ("string", r#""Zoë""#, b"\x0a\x04Zo\xc3\xab"),
        ("bytes", r#""AA==""#, b"\x0a\x01\0"),
        ("optional bool", "false", b"\x08\0"),
        ("repeated E", r#"["B",7]"#, b"\x0a\x02\x01\x07"),
        ("map<bool, M>", r#"{"true":{}}"#, b"\x0a\x04\x08\x01\x12\0"),
        ("$Timestamp", r#""1970-01-01T00:01:00.000001Z""#, b"\x0a\x05\x08\x3c\x10\xe8\x07"),
        ("$Duration", r#""3s""#, b"\x0a\x02\x08\x03"),
        ("$FieldMask", r#""aB,c""#, b"\x0a\x08\x0a\x03a_b\x0a\x01c"),
        ("$Int32Value", "0", b"\x0a\0"),
        ("$Value", "[null]", b"\x0a\x06\x32\x04\x0a\x02\x08\0"),
        ("$Any", r#"{"@type":"x/M","a":{}}"#, b"\x0a\x09\x0a\x03x/M\x12\x02\x0a\0"),
        ("$Any", r#"{"typeUrl":"x/N","value":"AA=="}"#, b"\x0a\x08\x0a\x03x/N\x12\x01\0"),
    ] {
        let json = format!(r#"{{"a":{json}}}"#);
        let record = [&[0], bytes].concat();
        assert_eq!(with_field(kind).encode(&json, None).unwrap(), record, "{kind}");
        assert_eq!(with_field(kind).decode(&record).unwrap(), json);
    }
}

#[test]
fn other_spellings_are_accepted() {
    for (kind, json, canonical) in [
        ("int64", "1e3", r#"{"a":"1000"}"#),
        ("int32", r#""0""#, "{}"),
        ("M", "null", "{}"),
        ("bytes", r#""_-8""#, r#"{"a":"/+8="}"#),
        ("$Timestamp", r#""9999-12-31T22:59:59.5-01:00""#, r#"{"a":"9999-12-31T23:59:59.500Z"}"#),
    ] {
        let schema = with_field(kind);
        let record = schema.encode(&format!(r#"{{"a":{json}}}"#), None).unwrap();
        assert_eq!(schema.decode(&record).unwrap(), canonical);
    }
}

#[test]
fn concatenated_messages_are_merged() {
    let schema = schema(&proto3(
        "message M { repeated int32 list = 1; map<int32, bool> map = 2; int32 last_one = 3; oneof o { M m = 4; bool b = 5; } }",
    ));
    let mut record = b"\0\x08\x07\x78\x01".to_vec();
    for json in [
        r#"{"list":[8],"map":{"1":true},"last_one":1,"m":{"list":[1]}}"#,
        r#"{"b":true}"#,
        r#"{"map":{"1":false},"lastOne":2,"m":{"list":[2]}}"#,
        r#"{"m":{"list":[3]}}"#,
    ] {
        record.extend(&schema.encode(json, None).unwrap()[1..]);
    }
    assert_eq!(
        schema.decode(&record).unwrap(),
        r#"{"list":[7,8],"map":{"1":false},"lastOne":2,"m":{"list":[2,3]}}"#
    );
}

#[test]
fn groups_and_extensions() {
    let schema = schema(super::text::SOURCE);
    let json = r#"{"note":[{"text":"a"}],"[shop.rank]":1}"#;
    let record = b"\0\x2b\x0a\x01a\x2c\xa0\x06\x01";
    assert_eq!(schema.encode(json, None).unwrap(), record);
    assert_eq!(schema.decode(record).unwrap(), json);
    assert_refused(schema.encode(r#"{"note":[{}]}"#, None), "note: the required field text");
    assert_refused(schema.encode(r#"{"card":"","state":2}"#, None), "only one of");
}

#[test]
fn indexes_select_the_message() {
    let schema = schema(&proto3("package p; message A {} message B { message C { bool c = 1; } }"));
    assert_eq!(schema.encode("{}", Some("A")).unwrap(), [0]);
    for name in ["B.C", "p.B.C", ".p.B.C"] {
        assert_eq!(schema.encode(r#"{"c":true}"#, Some(name)).unwrap(), [4, 2, 0, 8, 1]);
    }
    assert_eq!(schema.decode(&[4, 2, 0, 8, 1]).unwrap(), r#"{"c":true}"#);
    assert_eq!(schema.message_indexes("C").unwrap(), schema.message_indexes("B.C").unwrap());
    assert_refused(schema.encode("{}", Some("X")), "no message 'X', but [A, B]");
    assert_refused(schema.decode(&[2, 4]), "indexes [2]");
    assert_refused(schema.decode(&[1]), "message indexes");
}

#[test]
fn what_does_not_fit_is_refused() {
    for (kind, json, error) in [
        ("int32", "2147483648", "a: expected int32, but found 2147483648"),
        ("int64", "1.5", "expected int64"),
        ("uint32", "-1", "expected uint32"),
        ("float", "1e39", "expected float"),
        ("E", r#""C""#, "expected E"),
        ("M", r#"{"b":1}"#, "M has no field 'b'"),
        ("repeated M", "{}", "expected an array"),
        ("$Timestamp", r#""2030-01-31T12:00:00""#, "expected a time"),
    ] {
        assert_refused(with_field(kind).encode(&format!(r#"{{"a":{json}}}"#), None), error);
    }
    for (record, error) in [
        (&b"\0\x0a\x05a"[..], "ends within"),
        (b"\0\x0a\x01\xff", "a: a string is not UTF-8"),
        (b"\0\x08\x01", "no string"),
    ] {
        assert_refused(with_field("string").decode(record), error);
    }
}
