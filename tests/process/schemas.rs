//! `ottla schemas`, and `ottla produce` and `ottla consume` with schemas.

use std::io::Write as _;
use std::net::TcpStream;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::tools::{Finished, Tools, finish};

pub const AVRO: &str = r#"{"type":"record","name":"P","fields":[{"name":"name","type":"string"}]}"#;
const JSON: &str = r#"{"type":"object","properties":{"name":{"type":"string"}}}"#;
pub const PROTOBUF: &str =
    r#"syntax = "proto3"; message P { string name = 1; } message Q { string city = 1; }"#;
pub const ZOE: &str = "{\"name\":\"Zoë\"}\n";

/// A broker with a registry, which the variables name.
pub struct Registry {
    pub tools: Tools,
    pub url: String,
}

impl Registry {
    pub fn start() -> Self {
        let address = crate::reserved_address();
        let tools = Tools::start(&[&format!("ottla.schema.registry.listener={address}")]);
        // The broker responds when the node has started.
        tools.run("topics --list", "").ok();
        Self { tools, url: format!("http://{address}") }
    }

    pub fn run(&self, line: &str, input: &str) -> Finished {
        finish(self.tools.command(line).env("OTTLA_SCHEMA_REGISTRY", &self.url), input)
    }

    #[track_caller]
    pub fn out(&self, line: &str) -> String {
        self.run(line, "").ok()
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(&format!("{line} --json"))).unwrap()
    }
}

pub fn base64(bytes: &[u8]) -> Value {
    json!({"base64": STANDARD.encode(bytes)})
}

#[test]
fn schemas_are_registered_checked_listed_and_shown() {
    let registry = Registry::start();
    let file = tempfile::Builder::new().suffix(".avsc").tempfile().unwrap();
    std::fs::write(&file, format!("\u{feff}{AVRO}\r\n")).unwrap();
    assert_eq!(registry.out(&format!("schemas register a/ü {}", file.path().display())), "1\n");
    let required = AVRO.replace("}]", r#"},{"name":"age","type":"int"}]"#);
    let optional = required.replace("}]", r#","default":0}]"#);
    for action in ["check", "register"] {
        let line = format!("schemas {action} a/ü - --type avro");
        registry.run(&line, "").fails(1, "empty");
        registry.run(&line, &required).fails(1, "age");
        registry.run(&line, &optional).ok();
    }
    for line in ["schemas check typo - -t avro", "schemas compatibility typo NONE"] {
        registry.run(line, AVRO).fails(1, "--new-subject");
        registry.run(&format!("{line} --new-subject"), AVRO).ok();
    }
    let table = "SUBJECT  VERSION  ID       TYPE\na/ü      2        2        AVRO\n";
    assert_eq!(registry.out("schemas list"), table);
    let first = &registry.json("schemas list a/ü")[0];
    for which in ["a/ü --version 1", "--id 1", &format!("--id {}", first["guid"].as_str().unwrap())]
    {
        assert_eq!(registry.out(&format!("schemas show {which}")), format!("{AVRO}\n"));
    }
    registry.run("schemas show typo", "").fails(1, "404");
    registry.run("schemas register b -", AVRO).fails(2, "--type");
    registry.run("schemas register b - -t avro", "{").fails(1, "Invalid schema");
}

#[test]
fn normalizing_gives_two_spellings_of_a_schema_one_id() {
    let registry = Registry::start();
    let register = |flags: &str, schema: &str| {
        let line = format!("schemas register s - -t json {flags}");
        registry.run(&line, schema).ok().to_owned()
    };
    let (first, second) = (r#"{"title":"a","type":"object"}"#, r#"{"type":"object","title":"a"}"#);
    assert_eq!(register("--normalize", first), "1\n");
    assert_eq!(register("--normalize", second), "1\n");
    assert_eq!(register("", second), "2\n");
}

#[test]
fn subjects_and_versions_are_deleted_softly_unless_permanent() {
    let registry = Registry::start();
    let newer = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    for schema in [AVRO, &newer] {
        registry.run("schemas register a/ü - -t avro", schema).ok();
    }
    registry.run("produce t --subject a/ü", ZOE).ok();
    assert_eq!(
        registry.out("schemas delete a/ü --version 2"),
        "Deleted version 2 of subject a/ü.\n"
    );
    assert_eq!(registry.json("schemas list")[0]["version"], 1);
    registry.run("schemas delete a/ü --version 2", "").fails(1, "has no version 2");
    assert_eq!(registry.out("schemas delete a/ü"), "Deleted subject a/ü.\n");
    assert_eq!(registry.json("schemas list"), json!([]));
    assert!(registry.out("consume t -e --decode").contains(r#""age":0"#));
    assert_eq!(
        registry.out("schemas delete a/ü --permanent"),
        "Permanently deleted subject a/ü.\n"
    );
    registry.run("schemas show --id 2", "").fails(1, "404");
    for flags in ["", "--permanent"] {
        registry.run(&format!("schemas delete typo {flags}"), "").fails(1, "404");
        assert_eq!(registry.out(&format!("schemas delete typo --if-exists {flags}")), "");
    }
    registry.run("schemas register used - -t avro", AVRO).ok();
    let user = r#"{"type":"record","name":"U","fields":[{"name":"p","type":"P"}]}"#;
    registry.run("schemas register user - -t avro -r P=used:1", user).ok();
    registry.run("schemas delete used --if-exists --permanent", "").fails(1, "refers to it");
    registry.out("schemas delete user");
    registry.run("schemas delete used --permanent", "").fails(1, "refers to it");
    assert_eq!(registry.json("schemas list")[0]["subject"], "used");
}

#[test]
fn a_dry_run_shows_the_steps_and_refuses_what_the_registry_would() {
    let registry = Registry::start();
    let steps = |line: &str, input: &str| -> Value {
        let printed = registry.run(&format!("schemas {line} --json"), input).ok();
        serde_json::from_str::<Value>(&printed).unwrap()["steps"].take()
    };
    let added = json!(["Register the schema as a new version of the subject s."]);
    assert_eq!(steps("register s - -t avro --dry-run", AVRO), added);
    assert_eq!(registry.json("schemas list"), json!([]));
    assert_eq!(steps("register s - -t avro", AVRO), added);
    assert_eq!(steps("register s - -t avro", AVRO), json!([]));
    registry.run("schemas register s - -t avro --dry-run", "\"int\"").fails(1, "not compatible");
    let level =
        json!(["Set the compatibility level of the subject s to NONE. It is BACKWARD now."]);
    assert_eq!(steps("compatibility s none --dry-run", ""), level);
    assert_eq!(steps("compatibility s none", ""), level);
    // A subject's own versions may refer to each other.
    registry.run("schemas register s - -t avro -r P=s:1", r#"["null","P"]"#).ok();
    registry.run("schemas delete s --version 1 --dry-run", "").fails(1, "refers to it");
    let deleted =
        "Delete the subject s with its 2 versions. Records that use it can still be read.";
    assert_eq!(steps("delete s --dry-run", ""), json!([deleted]));
    assert_eq!(registry.json("schemas delete s")["versions"], json!([1, 2]));
    assert_eq!(steps("delete s --if-exists", ""), json!([]));
}

#[test]
fn a_check_refuses_a_logical_type_that_changes_values_although_the_registry_takes_it() {
    let registry = Registry::start();
    let price = |scale: u8| {
        let decimal =
            json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
        json!({"type": "record", "name": "R", "fields": [{"name": "price", "type": decimal}]})
            .to_string()
    };
    registry.run("schemas register s - -t avro", &price(2)).ok();
    let reason = "/price: a value that was written as a decimal with scale 2 would be read as";
    registry.run("schemas check s - -t avro", &price(4)).fails(1, reason);
    let registered = registry.run("schemas register s - -t avro", &price(4));
    assert!(registered.err.contains(reason) && registered.ok() == "2\n");
    registry.run("schemas check s - -t avro", &price(4)).ok();
    registry.out("schemas compatibility s BACKWARD_TRANSITIVE");
    registry.run("schemas check s - -t avro", &price(4)).fails(1, "version 1");
    registry.out("schemas compatibility s NONE");
    registry.run("schemas check s - -t avro", &price(3)).ok();
}

#[test]
fn the_help_of_each_verb_has_an_example() {
    for verb in ["list", "show", "register", "check", "compatibility", "delete"] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ottla"));
        let help = finish(command.args(["schemas", verb, "--help"]), "").ok();
        assert!(help.contains(&format!("\n  ottla schemas {verb} ")), "{help}");
    }
}

#[test]
fn each_format_has_the_bytes_of_its_serializer_and_is_decoded_only_on_request() {
    let registry = Registry::start();
    for (format, schema, bytes) in [
        ("avro", AVRO, "\0\0\0\0\x01\x08Zoë\n"),
        ("protobuf", PROTOBUF, "\0\0\0\0\x02\0\x0a\x04Zoë\n"),
        ("json", JSON, "\0\0\0\0\x03{\"name\":\"Zoë\"}\n"),
    ] {
        registry.run(&format!("schemas register {format}-value - -t {format}"), schema).ok();
        let produce = format!("produce {format} --schema-registry {}", registry.url);
        let input = format!("{ZOE}\n{{\"name\":[]}}\n{ZOE}");
        registry.run(&produce, &input).fails(1, "Line 3: the value does not fit");
        registry.run(&produce, &format!("{ZOE}\n")).ok();
        assert_eq!(registry.out(&format!("consume {format} -e")), bytes);
        assert_eq!(registry.out(&format!("consume {format} -e --decode")), ZOE);
    }
}

#[test]
fn keys_references_and_tombstones_survive_a_copy_as_json() {
    let registry = Registry::start();
    registry.run("schemas register id - -t avro", "\"long\"").ok();
    registry.run("schemas register person - -t avro", AVRO).ok();
    let team = r#"{"type":"record","name":"T","fields":[{"name":"lead","type":"P"}]}"#;
    registry.run("schemas register team - -t avro -r P=person:1", team).ok();
    let line = "9007199254740993={\"lead\":{\"name\":\"Zoë\"}}\n";
    let subjects = "--key-subject id --subject team";
    registry.run(&format!("produce t -K = {subjects}"), line).ok();
    registry.run(&format!("produce t --json {subjects}"), r#"{"key":"1","value":null}"#).ok();
    let saved = registry.out("consume t -e -d --json");
    registry.run(&format!("produce u --json {subjects}"), &saved).ok();
    assert_eq!(registry.out("consume u -e -d -K ="), format!("{line}1=null\n"));
    let [original, copy] = ["t", "u"].map(|it| registry.out(&format!("consume {it} -e --json")));
    assert_eq!(original.replace("\"t\"", "\"u\""), copy);
}

#[test]
fn a_header_names_schema_and_message_until_the_record_is_encoded_again() {
    let registry = Registry::start();
    registry.run("schemas register s - -t protobuf", PROTOBUF).ok();
    let guid: uuid::Uuid =
        registry.json("schemas show s")["guid"].as_str().unwrap().parse().unwrap();
    let header = base64(&[&[1][..], guid.as_bytes(), &[2, 2]].concat());
    let record = json!({"value": "\x0a\x04Oslo", "headers": [{"key": "__value_schema_id", "value": header}]});
    registry.run("produce t --json", &record.to_string()).ok();
    let decoded = registry.json("consume t -e -d");
    assert_eq!(decoded["value"], r#"{"city":"Oslo"}"#);
    registry.run("produce u --json -s s --message Q", &decoded.to_string()).ok();
    let copy = registry.json("consume u -e");
    assert_eq!(copy["value"], "\0\0\0\0\x01\x02\x02\x0a\x04Oslo");
    assert_eq!(copy["headers"], json!([]));
}

#[test]
fn what_cannot_be_decoded_is_printed_as_it_is_only_on_request() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    let others = "plain\n\0\0\0\0\x63unknown\n\0\0\0\0\x01\x7ecut\n";
    let all = format!("{others}\0\0\0\0\x01\x08Zoë\n");
    registry.run("produce t --lines --raw value", &all).ok();
    let done = registry.run("consume t -e -d", "");
    assert!(done.err.contains("offset 1 of t-0") && done.err.contains("offset 2"), "{done:?}");
    assert_eq!((done.code, &*done.out), (Some(1), ZOE));
    assert_eq!(registry.out("consume t -e -d --partial"), format!("{others}{ZOE}"));

    // The port for Kafka's protocol is no registry.
    let wrong = format!("--schema-registry http://me:secret@{}", registry.tools.0.address);
    let done = registry.run(&format!("consume t -e --partial {wrong}"), "");
    assert!(
        done.code == Some(1) && done.out == "plain\n" && !done.err.contains("secret"),
        "{done:?}"
    );
    assert!(
        registry.out(&format!("consume t -e --partial {wrong},{}", registry.url)).ends_with(ZOE)
    );
    registry.run(&format!("produce t {wrong}"), ZOE).fails(1, "cannot be used");
}

#[test]
fn a_dry_run_knows_that_a_subject_is_read_only() {
    let registry = Registry::start();
    registry.run("schemas register s - -t avro", r#""int""#).ok();
    let mut stream = TcpStream::connect(registry.url.trim_prefix("http://")).unwrap();
    let body = r#"{"mode":"READONLY"}"#;
    let head = "PUT /mode HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    assert!(std::io::read_to_string(stream).unwrap().ends_with(body));
    for line in ["register s - -t avro", "compatibility s none", "delete s"] {
        for flag in ["--dry-run", ""] {
            registry
                .run(&format!("schemas {line} {flag}"), r#""long""#)
                .fails(1, "is in mode READONLY");
        }
    }
    registry.run("schemas register s - -t avro --dry-run", r#""int""#).ok();
}
