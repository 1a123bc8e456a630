//! The previews of changes to topics and settings, which are the steps of their plans.

use ottla_records::compression::Codec;
use serde_json::{Value, json};

use super::{OWN, batch, data, node_with, offsets, post};
use crate::testing::node::Node;
use crate::tests::http::{ask_with, produce};

fn writable() -> Node {
    node_with(&[("ottla.http.view.write.enable", "true")])
}

fn preview(node: &Node, change: &str, form: &str) -> Value {
    let form = format!("{form}&check=true");
    let rest = format!("{OWN}\r\nContent-Length: {}\r\n\r\n{form}&", form.len() + 5);
    let answer = ask_with(node, &format!("POST /api/{change}"), &rest);
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn a_preview_changes_nothing_and_its_offsets_spare_newer_records() {
    let node = writable();
    produce(&mut node.client(), "numbers", batch(Codec::None, 0..3, 0));
    let setting = preview(&node, "set-topic-setting", "name=numbers&key=retention.ms&value=1h");
    let step = "Change retention.ms of topic numbers from -1 to 3600000.";
    assert_eq!(setting, json!({ "steps": [step] }));
    let deletion = preview(&node, "delete-topic", "name=numbers");
    assert_eq!(deletion["steps"], json!(["Delete topic numbers, with up to 3 records."]));
    assert_eq!(deletion["id"], data(&node, "topic?name=numbers")["id"]);
    assert_eq!(preview(&node, "create-topic", "name=other")["steps"].as_array().unwrap().len(), 1);
    assert_eq!(data(&node, "topics")["total"], 1);
    let before = preview(&node, "empty-topic", "name=numbers")["before"].take();
    produce(&mut node.client(), "numbers", batch(Codec::None, 3..4, 0));
    let form = format!("name=numbers&before={}", before.as_str().unwrap());
    assert_eq!(post(&node, OWN, "empty-topic", &form), "200");
    assert_eq!(offsets(&node, "from=oldest"), [3]);
}

#[test]
fn a_preview_refuses_what_the_change_would() {
    let node = writable();
    assert_eq!(post(&node, OWN, "create-topic", "name=t&settings=cleanup.policy%3Dcompact"), "200");
    for (change, form, reason) in [
        ("set-topic-setting", "name=t&key=retention.ms&value=1M", "1M"),
        ("set-topic-setting", "name=t&key=min.insync.replicas&value=0", "at least 1"),
        ("set-broker-setting", "name=1&key=min.insync.replicas&value=2", "min.insync.replicas"),
        ("set-topic-setting", "name=t&key=retention.ms&value=1&old=", "has changed"),
        ("empty-topic", "name=t", "cleanup.policy"),
        ("create-topic", "name=t", "already exists"),
        ("set-quota", "user=a&key=producer_byte_rate&value=-1", "greater than 0"),
    ] {
        let error = preview(&node, change, form)["error"].to_string();
        assert!(error.contains(reason), "{form}: {error}");
    }
}

#[test]
fn a_users_topic_can_begin_with_underscores() {
    let node = writable();
    assert_eq!(post(&node, OWN, "create-topic", "name=__mine"), "200");
    assert_eq!(data(&node, "topics")["total"], 1);
    assert_eq!(post(&node, OWN, "delete-topic", "name=__mine"), "200");
}
