//! `ottla produce` finds the schema of a topic by itself, and knows whether exported schema ids are valid.

use serde_json::json;

use crate::produce_keys::says;
use crate::produce_refusals::refuses;
use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE, base64};
use crate::tools::Tools;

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
    says(registry.run("produce t --tombstone", ZOE), "Added 1 tombstone");
    assert!(registry.out("consume t -e -f %k%S").contains("\0\0\0\0\x01\x08Zoë-1"));
}
