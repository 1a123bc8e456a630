//! `ottla produce` gives the right result, or refuses before it writes anything.

use std::io::Write as _;
use std::process::Stdio;

use ottla::TestBroker;
use ottla::faults::{Effect, Rule};
use serde_json::json;

use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE};
use crate::tools::{Finished, Tools, finish, ottla};

const NOTHING: &str = "Nothing was written.";

#[track_caller]
pub fn refuses(done: &Finished, way_out: &str) {
    done.fails(1, way_out);
    done.fails(1, NOTHING);
}

pub fn run_on(broker: &TestBroker, line: &str, input: &str) -> Finished {
    finish(&mut ottla(&format!("{line} -b {}", broker.bootstrap_servers())), input)
}

#[test]
fn a_compacted_topic_needs_a_key_in_every_record() {
    let tools = Tools::start(&[]);
    tools.out("topics create t -c cleanup.policy=compact");
    let input = "{\"key\":\"k\",\"value\":\"v\"}\n{\"value\":\"v\"}\n";
    refuses(&tools.run("produce t --json", input), "Line 2: the record has no key");
}

#[test]
fn other_formats_are_not_cut_into_lines() {
    let tools = Tools::start(&[]);
    for line in [r#"{"id":1}:{"name":"a"}"#, r#"{"name":"a"}"#] {
        refuses(&tools.run("produce t -K :", &format!("{line}\n")), "another separator");
    }
    for (flags, input, way_out) in [
        ("-K =", "k={\n\"a=b\": 1}\n", "--json"),
        ("", "<?xml version=\"1.0\"?>\n<order/>\n", "--file"),
        ("", "\n\x04Oslo", "--file"),
        ("", "\0\x01\n", "--file"),
        ("", "[{\"a\":1}]\n", "--array"),
        ("", "[ {\"a\":1} ]\n", "--array"),
        ("", "<order><id>1</id>\n</order>\n", "--file"),
        ("", "{\"key\":\"k\",\"value\":{}}\n", "--json"),
        ("", "partition,offset,time,key,value,headers\n0,0,,,v,\n", "JSON lines"),
    ] {
        refuses(&tools.run(&format!("produce t {flags}"), input), way_out);
        let mut command = tools.command(&format!("produce t {flags}"));
        let mut piped = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        piped.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        assert_eq!(piped.wait().unwrap().code(), Some(1), "{input}");
        tools.run(&format!("produce meant {flags} --lines"), input).ok();
    }
    assert_eq!(tools.run("consume t -e", "").out, "");
    tools.run("produce fix", "8=FIX\x019=5\n\x1b[1mbold\n<a>b</a>\n").ok();
}

#[test]
fn a_missing_file_or_partition_is_noticed_before_the_topic_is_created() {
    let (tools, directory) = (Tools::start(&[]), tempfile::tempdir().unwrap());
    std::fs::write(directory.path().join("first"), "a").unwrap();
    let mut command = tools.command("produce t --file first missing");
    finish(command.current_dir(&directory), "").fails(1, "missing: ");
    tools.run("produce t -p 3", "a").fails(2, "topics create t --partitions 4");
    assert_eq!(tools.out("topics list").trim(), "");
}

#[test]
fn topics_are_merged_only_on_request() {
    let tools = Tools::start(&[]);
    tools.run("produce a", "1").ok();
    tools.run("produce b", "2").ok();
    let both = tools.out("consume a b -e --json");
    refuses(&tools.run("produce c --json", &both), "--allow merge");
    assert_eq!(tools.out("topics list"), "a\nb\n");
    tools.run("produce c --json --allow merge", &both).ok();
    assert_eq!(tools.out("consume c -e").len(), 4);
}

#[test]
fn schema_ids_of_another_cluster_are_not_kept() {
    let [source, target] = [Registry::start(), Registry::start()];
    source.run("schemas register t-value - -t avro", AVRO).ok();
    source.run("produce t -s t-value", ZOE).ok();
    let copy = source.out("consume t -e --json");
    refuses(&target.run("produce t --json", &copy), "--schemas-from");
    refuses(&target.tools.run("produce t --json", &copy), "--schemas-from");
    // Here, the same id reads the record as something else.
    target
        .run("schemas register cities-value - -t avro", &AVRO.replace(":\"name\"", ":\"city\""))
        .ok();
    refuses(&target.run("produce t --json", &copy), "--schemas-from");
    assert_eq!(target.out("topics list"), "_schemas\n");
    target.run("produce t --json --raw value", &copy).ok();
    // The ids are valid in their own cluster.
    source.tools.run("produce u --json", &copy).ok();
    // Even the topic's own subject can have the id for another schema.
    let third = Registry::start();
    third.run("schemas register t-value - -t avro", &AVRO.replace(":\"name\"", ":\"city\"")).ok();
    refuses(&third.run("produce t --json", &copy), "--schemas-from");
}

#[test]
fn a_message_is_assumed_only_if_the_record_fits_no_other() {
    let registry = Registry::start();
    registry.run("schemas register s - -t protobuf", PROTOBUF).ok();
    refuses(&registry.run("produce t -s s", "{}"), "fits both P and Q");
    assert_eq!(registry.run("produce t -s s", ZOE).err, "Created topic t.\n");
}

#[test]
fn a_tombstone_creates_no_topic() {
    let tools = Tools::start(&[]);
    for flags in ["-k a --tombstone", "--tombstone"] {
        refuses(&tools.run(&format!("produce typo {flags}"), "a\n"), "does not exist");
    }
    assert_eq!(tools.out("topics list").trim(), "");
}

#[test]
fn a_registry_that_is_announced_but_out_of_reach_is_not_passed_over() {
    let registry = Registry::start();
    // This spelling of 127.0.0.1 passes for another computer, whose loopback registry is out of reach.
    let line = format!("produce t -b 127.1:{}", registry.tools.0.address.port());
    refuses(&finish(&mut ottla(&line), "v"), "--raw key,value");
    finish(&mut ottla(&format!("{line} --raw key,value")), "v").ok();
}

#[test]
fn a_batch_that_may_be_stored_is_not_sent_under_a_new_epoch() {
    let broker = TestBroker::builder().start().unwrap();
    run_on(&broker, "topics create t", "").ok();
    for effect in [Effect::LoseResponse, Effect::error("OUT_OF_ORDER_SEQUENCE_NUMBER")] {
        broker.faults().add_rule(Rule::new("Produce", effect).times(1)).unwrap();
    }
    let done = run_on(&broker, "produce t -X linger.ms=60000", "a\nb\n");
    done.fails(1, "lines 1 to 2 to topic t: The acknowledgement was lost");
    assert_eq!(run_on(&broker, "consume t -e", "").ok(), "a\nb\n");
    broker.faults().add_rule(Rule::new("Produce", Effect::LoseResponse).times(1)).unwrap();
    let done = run_on(&broker, "produce t -X enable.idempotence=false", "c");
    done.fails(1, "Error: 1 record may be duplicated in t-0");
}

#[test]
fn a_cluster_that_refuses_idempotent_writes_is_named_with_the_way_out() {
    let broker = TestBroker::builder().start().unwrap();
    let denied = Effect::error("CLUSTER_AUTHORIZATION_FAILED");
    broker.faults().add_rule(Rule::new("InitProducerId", denied)).unwrap();
    let done = run_on(&broker, "produce t", "a");
    done.fails(1, "refuses idempotent writes");
    done.fails(1, "-X enable.idempotence=false");
    run_on(&broker, "produce t -X enable.idempotence=false", "b").ok();
    assert_eq!(run_on(&broker, "consume t -e", "").ok(), "b\n");
}

#[test]
fn records_that_another_tool_may_have_changed_need_a_flag() {
    let tools = Tools::start(&[]);
    let saved = |offset: i32| json!({"Value": "v", "Offset": offset, "Partition": 0});
    let file = json!([saved(2), saved(1)]).to_string();
    refuses(&tools.run("produce t --json", &file), "--allow inexact");
    refuses(&tools.run("produce t --json --allow inexact", &file), "--allow reversed");
    tools.run("produce t --json --allow inexact,reversed", &file).ok();
    // Our own export is exact, whatever its characters.
    tools.run("produce u", "\u{fffd}").ok();
    tools.run("produce v --json", &tools.out("consume u -e --json")).ok();
}

#[test]
fn the_error_for_too_much_json_has_the_real_limit() {
    let line = json!({"value": "x".repeat(1300)}).to_string();
    let done = Tools::start(&[]).run("produce t --json -X max.request.size=200", &line);
    done.fails(1, "Its JSON has 1312 bytes, and max.request.size=200 allows at most 1200");
}

#[test]
fn arguments_that_would_be_ignored_are_usage_errors() {
    let registry = Registry::start();
    registry.run("schemas register s - -t avro", AVRO).ok();
    for (flags, named) in [
        ("--json --lines", "--lines"),
        ("--json --cr-lines", "--cr-lines"),
        ("-z gzip -X compression.type=zstd", "--compression"),
        ("-p 0 -X partitioner=fnv1a", "--partition"),
        ("--key-subject s", "--key-separator"),
        ("-s s --message Q", "--message"),
        ("--key-type long", "--key-separator"),
        ("-k 1 --key-type long --key-subject s", "--key-type"),
        ("-s s --raw value", "--raw value"),
        ("--allow merge", "--json"),
        ("-X partitioner=crc", "consistent_random"),
        ("-X partitioner=fnv1a -X partitioner.ignore.keys=true", "partitioner"),
    ] {
        registry.run(&format!("produce t {flags}"), ZOE).fails(2, named);
    }
}

#[test]
fn a_comma_can_continue_a_list_in_a_topic_at_startup() {
    let list = "state:1:1:compact,delete,b:2 cleanup.policy=delete, compact,c:1:1:compact,,delete";
    let tools = Tools::start(&[&format!("ottla.create.topics={list}")]);
    assert_eq!(tools.out("topics list"), "b\nc\ndelete\nstate\n");
    for (topic, policy) in [("state", "compact,delete"), ("b", "delete,compact")] {
        let described = tools.out(&format!("topics describe {topic}"));
        assert!(described.contains(&format!("cleanup.policy={policy}")), "{described}");
    }
}

#[test]
fn a_duplicate_in_a_file_of_topics_is_named_with_its_line() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("topics"), "a\n# again\nb\na:2\n").unwrap();
    let mut command = ottla("--temporary --port 0 --override ottla.create.topics.file=topics");
    let done = finish(command.current_dir(&directory), "");
    let text = done.out + &done.err;
    assert!(done.code != Some(0) && text.contains("line 4: line 1 has a already"), "{text}");
}

#[test]
fn a_dry_run_promises_no_topic_that_the_broker_would_not_create() {
    Tools::start(&[]).run("produce t -p 5 --dry-run", "a\n").fails(2, "no partition 5");
    let tools = Tools::start(&["auto.create.topics.enable=false"]);
    tools.run("produce t --dry-run", "a\n").fails(1, "does not exist");
}
