//! `ottla produce` finds the schema of a topic by itself, and knows whether exported schema ids are valid.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::json;

use crate::produce_keys::says;
use crate::produce_refusals::refuses;
use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE, base64};
use crate::tools::{Tools, finish};

const CITY: &str = r#"{"type":"record","name":"Q","fields":[{"name":"name","type":"string"}]}"#;

#[test]
fn json_is_encoded_unless_the_topic_has_plain_records() {
    let registry = Registry::start();
    // This finds the broker's own registry.
    let tools = &registry.tools;
    tools.run("produce plain", ZOE).ok();
    for topic in ["t", "plain"] {
        registry.run(&format!("schemas register {topic}-value - -t avro"), AVRO).ok();
    }
    registry.run("schemas register t-key - -t avro", "\"string\"").ok();
    for mention in ["Line 2", "nmae", "--raw value"] {
        refuses(&tools.run("produce t", &format!("{ZOE}{{\"nmae\":\"a\"}}\n")), mention);
    }
    says(tools.run("produce t -k alice", ZOE), "The keys are encoded with the subject t-key.");
    says(
        tools.run("produce t --json", r#"{"key":"42","value":{"name":"Zoë"}}"#),
        "subject t-value",
    );
    assert_eq!(tools.out("consume t -e -d -K ="), format!("\"alice\"={ZOE}\"42\"={ZOE}"));
    says(tools.run("produce plain", ZOE), "The values stay plain");
    assert_eq!(tools.out("consume plain -e"), ZOE.repeat(2));
    tools.run("produce t --raw value", ZOE).ok();
    for way_out in ["--subject t-value", "--raw value"] {
        refuses(&tools.run("produce t", ZOE), way_out);
    }
    // Exported bytes are never encoded.
    refuses(
        &tools.run("produce t --json", &tools.out("consume plain -e --json")),
        "lacks the schema",
    );
}

#[test]
fn a_backup_is_restored_wherever_its_ids_mean_the_same() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("produce t", ZOE).ok();
    // These only look as if they had a schema id, or lack one.
    registry.run("produce t -k 5000000000 --key-type long", ZOE).ok();
    let poison = json!({"value": base64(&[0, 0, 0, 0, 99, 255])});
    registry
        .run("produce t --json --raw value", &format!("{poison}\n{{\"value\":\"{{}}\"}}\n"))
        .ok();
    let stored = |tools: &Tools| tools.out("consume t -e -f %K,%S,");
    let (backup, before) = (registry.tools.out("consume t -e --json"), stored(&registry.tools));
    let without_times = String::from_iter(backup.lines().map(|line| {
        let mut record: serde_json::Value = serde_json::from_str(line).unwrap();
        record.as_object_mut().unwrap().remove("timestamp");
        format!("{record}\n")
    }));
    for input in [&backup, &without_times] {
        registry.out("topics delete t");
        registry.tools.run("produce t --json", input).ok();
        assert_eq!(stored(&registry.tools), before);
    }
    let other = Tools::start(&[]);
    refuses(&other.run("produce t --json", &backup), "--schemas-from");
    other.run(&format!("produce t --json --schema-registry {}", registry.url), &backup).ok();
    assert_eq!(stored(&other), before);
}

#[test]
fn a_topic_with_several_types_is_read_edited_and_written_again() {
    let registry = Registry::start();
    let both = PROTOBUF.replace("city", "name");
    let union = format!("[{AVRO},{CITY}]");
    for (subject, format, schema) in [
        ("messages-value", "protobuf", &both[..]),
        ("union-value", "avro", &union),
        ("named-P", "avro", AVRO),
        ("Q", "avro", CITY),
    ] {
        registry.run(&format!("schemas register {subject} - -t {format}"), schema).ok();
    }
    for topic in ["messages", "union", "named"] {
        let line = |name| json!({"value": {"name": "old"}, "value_type": name});
        registry
            .run(&format!("produce {topic} --json"), &format!("{}\n{}\n", line("Q"), line("P")))
            .ok();
        registry.run(&format!("produce {topic} --message Q"), r#"{"name":"old"}"#).ok();
        let stored = registry.out(&format!("consume {topic} -e"));
        let edited = registry.out(&format!("consume {topic} -e -d --json")).replace("old", "new");
        let types = Vec::from_iter(edited.lines().map(|it| it.rsplit('"').nth(1).unwrap()));
        assert_eq!(types, ["Q", "P", "Q"]);
        registry.run(&format!("produce {topic} --json --allow duplicates"), &edited).ok();
        assert_eq!(registry.out(&format!("consume {topic} -e -o 3")), stored.replace("old", "new"));
    }
    for topic in ["messages", "union"] {
        refuses(&registry.run(&format!("produce {topic}"), ZOE), "fits both P and Q");
        refuses(&registry.run(&format!("produce {topic} --message R"), ZOE), "has the type R");
    }
}

#[test]
fn a_tombstone_finds_a_key_with_an_older_schema_id() {
    let registry = Registry::start();
    registry.out("topics create t --partitions 4 -c cleanup.policy=compact");
    registry.run("schemas register t-key - -t avro", AVRO).ok();
    registry.run("produce t -K =", &format!("{}=v", ZOE.trim())).ok();
    registry
        .run(
            "schemas register t-key - -t avro",
            &AVRO.replace("\"fields", "\"doc\":\"new\",\"fields"),
        )
        .ok();
    registry.run("produce t -K = --key-subject t-key", r#"{"name":"Ada"}=v"#).ok();
    says(registry.run("produce t --tombstone", ZOE), "Added 1 tombstone");
    assert!(registry.out("consume t -e -f %k%S").contains("\0\0\0\0\x01\x08Zoë-1"));
}

/// Returns lines for `-K =` whose keys fit [`AVRO`].
fn named_keys() -> String {
    (0..12).map(|number| format!("{{\"name\":\"user-{number}\"}}=v\n")).collect()
}

fn stored_keys(registry: &Registry, topic: &str) -> BTreeSet<String> {
    let printed = registry.out(&format!("consume {topic} -e -f %k=%p|"));
    printed.split_terminator('|').map(str::to_owned).collect()
}

#[test]
fn a_tombstone_leaves_the_same_bytes_of_another_type() {
    let registry = Registry::start();
    registry.out("topics create t -c cleanup.policy=compact");
    registry.run("schemas register t-key - -t avro", AVRO).ok();
    registry.run("schemas register t-Q - -t avro", CITY).ok();
    for flags in ["", "--key-subject t-Q"] {
        registry.run(&format!("produce t -K = {flags}"), &format!("{}=v", ZOE.trim())).ok();
    }
    registry.run("produce t --tombstone", ZOE).ok();
    assert_eq!(registry.out("consume t -e -o 2 -f %k%S"), "\0\0\0\0\x01\x08Zoë-1");
}

#[test]
fn keys_keep_the_version_that_the_topics_keys_have() {
    let registry = Registry::start();
    registry.out("topics create t --partitions 3");
    registry.run("schemas register t-key - -t avro", AVRO).ok();
    registry.run("produce t -K =", &named_keys()).ok();
    let before = stored_keys(&registry, "t");
    let newer = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    registry.run("schemas register t-key - -t avro", &newer).ok();
    says(registry.run("produce t -K =", &named_keys()), "keys are encoded with the schema id 1");
    registry
        .run("produce t --json --allow duplicates", &registry.out("consume t -e -d --json"))
        .ok();
    assert_eq!(stored_keys(&registry, "t"), before);
    says(registry.run("produce t -K =", r#"{"name":"Ada","age":3}=v"#), "subject t-key");
}

#[test]
fn keys_that_are_encoded_anew_are_placed_by_their_new_bytes() {
    let [source, target] = [Registry::start(), Registry::start()];
    target.run("schemas register other - -t avro", CITY).ok();
    for (registry, topic) in [(&source, "t"), (&target, "t"), (&target, "typed")] {
        registry.out(&format!("topics create {topic} --partitions 3"));
        registry.run(&format!("schemas register {topic}-key - -t avro"), AVRO).ok();
    }
    source.run("produce t -K =", &named_keys()).ok();
    target.run("produce typed -K =", &named_keys()).ok();
    target.run("produce t --json", &source.out("consume t -e -d --json")).ok();
    assert_eq!(stored_keys(&target, "t"), stored_keys(&target, "typed"));
}

#[test]
fn a_topic_without_a_subject_gets_the_schema_of_its_records() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("schemas register other - -t avro", CITY).ok();
    registry.run("produce t", ZOE).ok();
    registry.out("copy t backup");
    says(registry.run("produce backup", ZOE), "values are encoded with the schema id 1");
    registry.run("produce backup --json", &registry.out("consume t -e -d --json")).ok();
    assert_eq!(registry.out("consume backup -e"), registry.out("consume t -e").repeat(3));
    refuses(&registry.run("produce backup", "text"), "--raw value");
    registry.run("produce backup -s other", ZOE).ok();
    refuses(&registry.run("produce backup", ZOE), "several schemas");
    // These bytes only begin like the id 1.
    registry.run("produce binary --lines --raw value", "\0\0\0\0\x01\x7f").ok();
    assert_eq!(registry.run("produce binary", ZOE).err, "");
}

#[test]
fn records_of_another_type_are_not_copied_within_one_registry() {
    let registry = Registry::start();
    for (topic, format, schema) in [
        ("t", "avro", AVRO),
        ("messages", "protobuf", PROTOBUF),
        ("cities", "avro", CITY),
        ("newer", "avro", &AVRO.replace("\"fields", "\"doc\":\"new\",\"fields")),
    ] {
        registry.run(&format!("schemas register {topic}-value - -t {format}"), schema).ok();
    }
    registry.run("produce t", ZOE).ok();
    let export = registry.out("consume t -e --json");
    for topic in ["messages", "cities"] {
        registry.run(&format!("copy t {topic}"), "").fails(1, "--raw value");
        refuses(&registry.run(&format!("produce {topic} --json"), &export), "--raw value");
    }
    registry.out("copy t newer");
    registry.out("copy t cities --raw value");
}

#[test]
fn a_foreign_schema_id_is_refused_after_any_number_of_other_ids() {
    let tools = Tools::start(&[]);
    let line = |id: i32, hash: &str| {
        let value = base64(&[&[0][..], &id.to_be_bytes(), b"binary"].concat());
        format!("{{\"value\":{value},\"value_schema_hash\":\"{hash}\"}}\n")
    };
    let binary = String::from_iter((1..=1001).map(|id| line(id, "none")));
    let done = tools.run("produce t --json", &(binary + &line(5000, "0123456789abcdef")));
    done.fails(1, "the schema id 5000");
}

#[test]
fn a_dry_run_checks_the_input_and_changes_nothing() {
    let (source, target) = (Registry::start(), Registry::start());
    source.run("schemas register t-value - -t avro", AVRO).ok();
    let steps = "Create the topic t.\nWrite 2 records to t.\n";
    assert_eq!(source.run("produce t --dry-run", &ZOE.repeat(2)).ok(), steps);
    source.run("produce t --dry-run", "{}").fails(1, "name");
    source.run("produce t --dry-run", "").ok();
    assert_eq!(source.out("topics list"), "_schemas\n");

    source.out("topics create t --config cleanup.policy=compact");
    source.run("produce t -k a", ZOE).ok();
    let deletion = "produce t -k a --tombstone --dry-run -X ottla.read.only=true";
    assert_eq!(source.out(deletion), "Write 1 record to t.\n");
    let exported = source.out("consume t -e --json");
    assert_eq!(exported.lines().count(), 1);
    let copy = format!("produce t --json --dry-run --schemas-from {}", source.url);
    let line = format!("{copy} -b {} --schema-registry {}", target.tools.0.address, target.url);
    assert!(target.run(&line, &exported).ok().starts_with("Register 1 schema.\nCreate"));
    assert_eq!(target.json("schemas list"), json!([]));
}

#[test]
fn a_registry_that_denies_access_does_not_turn_a_topics_schema_off() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("produce t", ZOE).ok();
    registry.run("produce plain", "text").ok();
    for status in [401, 403] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let run =
            |line| finish(registry.tools.command(line).env("OTTLA_SCHEMA_REGISTRY", &url), ZOE);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                let body = json!({"error_code": status, "message": "No"}).to_string();
                let head = format!("Connection: close\r\nContent-Length: {}", body.len());
                let _ = write!(stream, "HTTP/1.1 {status} No\r\n{head}\r\n\r\n{body}");
            }
        });
        refuses(&run("produce t"), "recent values have a schema");
        run("copy plain t").fails(1, "recent values have a schema");
        refuses(&run("produce t --message User"), &format!("status {status}"));
        says(run("produce plain"), "not compared");
    }
    assert_eq!(registry.out("consume t --count"), "1\n");
}
