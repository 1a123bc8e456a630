//! Random schemas and records, whole and damaged.

use base64::Engine as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{reasons, register, schema};
use crate::protobuf::BASE64;
use crate::{Schema, json};

/// Types, and values in canonical JSON that are not their zero.
const TYPES: &[(&str, &[&str])] = &[
    ("int32", &["-2147483648", "300"]),
    ("sint64", &[r#""-9223372036854775808""#, r#""1""#]),
    ("fixed64", &[r#""18446744073709551615""#]),
    ("float", &["-0.0", "3.4028235e38", r#""NaN""#]),
    ("bool", &["true"]),
    ("string", &[r#""{""#, r#""\u0000é\"""#]),
    ("bytes", &[r#""AP8=""#]),
    ("E", &[r#""B""#, "-5"]),
    ("google.protobuf.Timestamp", &[r#""0001-01-01T00:00:00Z""#, r#""1969-12-31T23:59:59.999Z""#]),
    ("google.protobuf.Duration", &[r#""-0.000000001s""#]),
    ("google.protobuf.Struct", &[r#"{"a":[1.5,null,{"":""}]}"#]),
    ("google.protobuf.Any", &[r#"{"@type":"x/google.protobuf.BoolValue","value":false}"#]),
    (".confluent.type.Decimal", &[r#"{"value":"AQ==","scale":2}"#]),
];

struct Generator(StdRng);

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.random_range(0..choices.len())]
    }

    /// A schema, and a record of it.
    fn file(&mut self) -> (String, String) {
        let (syntax, label) = self.pick(&[
            ("syntax = 'proto3';", ""),
            ("syntax = 'proto2';", "optional"),
            ("", "optional"),
        ]);
        let package = self.pick(&["", "package a.b;"]);
        let other = self.pick(&[
            "import public 'b'; import 'a';",
            "option optimize_for = SPEED; option go_package = 'a\\t\\'';",
            "service S { rpc Get (M) returns (stream M) { option deprecated = true; } }",
            "extend google.protobuf.FileOptions { optional E e = 5000; }",
        ]);
        let (message, record) = self.message("M", label, 0);
        (
            format!(
                "{syntax} {other} enum E {{ A = 0; B = 1; reserved 3 to 4; }} {package} {message}"
            ),
            record,
        )
    }

    fn message(&mut self, name: &str, label: &str, depth: usize) -> (String, String) {
        let mut statements =
            vec![self.pick(&["", "reserved 9000 to max, 8000;", "reserved 'a';"]).to_owned()];
        let mut members = Vec::new();
        for index in 0..self.0.random_range(0..6) {
            let number = index * 1000 + self.pick(&[1, 15, 16]);
            let (kind, value) = if depth < 3 && self.0.random_bool(0.2) {
                let name = format!("N{index}");
                let (message, record) = self.message(&name, label, depth + 1);
                statements.push(message);
                (name, record)
            } else {
                let (kind, values) = self.pick(TYPES);
                (kind.into(), self.pick(values).into())
            };
            let options = self.pick(&[
                "",
                "[packed = false, deprecated = true]",
                "[(confluent.field_meta).tags = 'a', (confluent.field_meta).params = { key: 'k' value: 'v' }]",
            ]);
            let rest = format!("f_x{index} = {number} {options};");
            let (statement, value) = match self.0.random_range(0..5) {
                0 => (format!("repeated {kind} {rest}"), format!("[{value},{value}]")),
                1 => (format!("map<sint32, {kind}> {rest}"), format!(r#"{{"-1":{value}}}"#)),
                2 => (format!("oneof o{index} {{ {kind} {rest} }}"), value),
                _ => (format!("{} {kind} {rest}", self.pick(&[label, "optional"])), value),
            };
            statements.insert(self.0.random_range(0..=statements.len()), statement);
            members.push(format!(r#""fX{index}":{value}"#));
        }
        (
            format!("message {name} {{ {} }}", statements.join("\n")),
            format!("{{{}}}", members.join(",")),
        )
    }

    fn damage(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut damaged = bytes.to_vec();
        let at = self.0.random_range(0..bytes.len());
        let from = self.0.random_range(0..bytes.len());
        let length = self.0.random_range(1..12);
        match self.0.random_range(0..4) {
            0 => damaged[at] = self.0.random(),
            1 => damaged[at] = bytes[from],
            2 => _ = damaged.drain(at..bytes.len().min(at + length)),
            _ => _ = damaged.splice(at..at, bytes[from..].iter().copied().take(length)),
        }
        damaged
    }
}

fn generators() -> impl Iterator<Item = Generator> {
    (0..100).map(|seed| Generator(StdRng::seed_from_u64(seed)))
}

fn assert_stable(original: &Schema) {
    let stored = schema(&original.text());
    assert_eq!(stored.text(), original.text());
    assert_eq!(stored.formatted("serialized"), original.formatted("serialized"));
    let normalized = original.normalized();
    assert_eq!(register(&normalized, &[]).err(), None, "{normalized}");
}

#[test]
fn all_forms_of_a_schema_mean_the_same() {
    for mut generator in generators() {
        let (text, json) = generator.file();
        let original = schema(&text);
        assert_stable(&original);
        let record = original.encode(&json, None).unwrap();
        let with_defaults = original.decode_as(&record, crate::Notation::WithDefaults).unwrap();
        assert_eq!(original.encode(&with_defaults, None).unwrap(), record, "{text}");
        assert_eq!(original.encode(&original.sample(None).unwrap(), None).err(), None, "{text}");
        for form in [original.text(), original.normalized(), original.formatted("serialized")] {
            let form = schema(&form);
            assert_eq!(form.normalized(), original.normalized());
            assert_eq!([reasons(&form, &original), reasons(&original, &form)].concat(), [""; 0]);
            assert_eq!(form.encode(&json, None).unwrap(), record, "{text}");
            assert_eq!(form.decode(&record).unwrap(), json, "{text}");
        }
    }
}

#[test]
fn the_order_of_members_and_their_earlier_values_do_not_matter() {
    let schema = schema(&super::proto3(
        "message M { int32 a = 1; string b_c = 2; M m = 3; repeated bool d = 4; sint32 e = 9; }",
    ));
    let fields: [(_, &[u8]); 5] = [
        (r#""a":1"#, &[8, 1]),
        (r#""bC":"x""#, &[18, 1, b'x']),
        (r#""m":{"a":0}"#, &[26, 0]),
        (r#""d":[false]"#, &[34, 1, 0]),
        (r#""e":-1"#, &[72, 1]),
    ];
    for mut generator in generators() {
        let mut chosen = Vec::from_iter(fields.into_iter().filter(|_| generator.0.random()));
        let expected = Vec::from_iter(chosen.iter().flat_map(|(_, bytes)| bytes.to_vec()));
        chosen.shuffle(&mut generator.0);
        let mut members = Vec::from_iter(chosen.iter().map(|(json, _)| json.to_string()));
        if let Some((name, _)) = chosen.last().and_then(|(json, _)| json.split_once(':')) {
            members.insert(0, format!("{name}:{}", generator.pick(&["null", "[[]]", "7"])));
        }
        let json = format!("{{{}}}", members.join(","));
        assert_eq!(schema.encode(&json, None).unwrap()[1..], expected, "{json}");
    }
}

#[test]
fn a_length_of_any_size_precedes_its_value() {
    let schema = schema(&super::proto3("message M { string s = 1; }"));
    for (length, varint) in
        [(127, &[127][..]), (128, &[128, 1]), (16_383, &[255, 127]), (16_384, &[128, 128, 1])]
    {
        let text = String::from_iter(('a'..='z').cycle().take(length));
        let record = schema.encode(&format!(r#"{{"s":"{text}"}}"#), None).unwrap();
        assert!(record == [&[0, 10], varint, text.as_bytes()].concat(), "{length}");
    }
}

#[test]
fn fields_with_their_defaults_are_encoded_as_nothing() {
    for mut generator in generators() {
        let (text, _) = generator.file();
        let schema = schema(&text);
        let json = schema.decode_as(&[0], crate::Notation::WithDefaults).unwrap();
        assert_eq!(schema.encode(&json, None).unwrap(), [0], "{json}");
    }
    let text = super::proto3("message M { Missing m = 2; repeated Missing r = 3; bool b = 1; }");
    let schema = Schema::parse(crate::Format::Protobuf, &text, &[]).unwrap();
    assert_eq!(schema.decode_as(&[0], crate::Notation::WithDefaults).unwrap(), r#"{"b":false}"#);
}

#[test]
fn a_damaged_schema_is_refused_or_can_be_stored() {
    let mut accepted = 0;
    for mut generator in generators() {
        for text in [&generator.file().0, super::text::SOURCE] {
            let descriptor = BASE64.decode(schema(text).formatted("serialized")).unwrap();
            let text = String::from_utf8_lossy_owned(generator.damage(text.as_bytes()));
            for damaged in [text, BASE64.encode(generator.damage(&descriptor))] {
                if let Ok(schema) = register(&damaged, &[]) {
                    assert_stable(&schema);
                    accepted += 1;
                }
            }
        }
    }
    assert!(accepted > 20, "{accepted}");
}

#[test]
fn a_damaged_record_is_refused_or_is_json() {
    for mut generator in generators() {
        let (text, json) = generator.file();
        let schema = schema(&text);
        let record = schema.encode(&json, None).unwrap();
        for _ in 0..20 {
            if let Ok(decoded) = schema.decode(&generator.damage(&record)) {
                assert!(json::parse(&decoded).is_ok(), "{decoded}");
            }
            let damaged = String::from_utf8_lossy_owned(generator.damage(json.as_bytes()));
            if let Ok(encoded) = schema.encode(&damaged, None) {
                assert!(schema.decode(&encoded).is_ok(), "{damaged}");
            }
        }
    }
}
