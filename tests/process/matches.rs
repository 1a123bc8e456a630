//! The call `records` of the test libraries, and the hint for a consumer that crashes.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use ottla::{RecordQuery, TestBroker, Wait};

use crate::schemas::{AVRO, ZOE};
use crate::tools::{finish, ottla, until};

#[track_caller]
fn run(kafka: &TestBroker, line: &str, input: &str) -> String {
    let mut command = ottla(line);
    finish(command.env("OTTLA_BOOTSTRAP_SERVER", kafka.bootstrap_servers()), input).ok()
}

fn all() -> RecordQuery {
    RecordQuery::topic("t")
}

#[track_caller]
fn assert_fails(kafka: &TestBroker, query: RecordQuery, part: &str) {
    let text = kafka.records_blocking(query).unwrap_err().to_string();
    assert!(text.contains(part), "{text}");
}

#[test]
fn records_are_filtered_and_a_doubtful_result_is_refused() {
    let kafka = TestBroker::builder().topic("t", 1).start().unwrap();
    let orders = r#"{"key":"alice","value":{"city":"Oslo","total":120},"headers":{"source":"shop"}}
{"key":"bob","value":{"city":"Lima","total":9.5}}
{"key":{"base64":"AAAAAAAAACo="},"value":"not JSON\u001b"}
{"key":"alice","value":null}"#;
    run(&kafka, "produce t --json", orders);
    for (query, offsets) in [
        (all(), &[0, 1, 2, 3][..]),
        (all().key("alice").count(1), &[0, 3]),
        (all().key("42"), &[2]),
        (all().key("ali"), &[]),
        (all().header("source=shop"), &[0]),
        (all().matching("city=Lima and total<100"), &[1]),
        (all().matching("coupon=1"), &[]),
        (all().matching("coupon and coupon=1"), &[]),
        (all().search("LIMA").partition(0), &[1]),
    ] {
        let records = kafka.records_blocking(query.clone()).unwrap();
        assert_eq!(Vec::from_iter(records.iter().map(|it| it.offset)), offsets, "{query:?}");
    }
    let late = |query: RecordQuery| query.count(1).timeout(Duration::ZERO);
    for (query, reason) in [
        (all().matching("citi=Oslo"), "a JSON field named 'citi'"),
        (late(all().matching("citi=Oslo")), "a JSON field named 'citi'"),
        (late(all().key("carol")), "\n  partition 0, offset 2: key 42, value not JSON\\x1b\n"),
        (late(all().key("carol")), "\nTopic \"t\": 4 records written"),
        (late(RecordQuery::topic("typo")), "there is no such topic"),
        (RecordQuery::topic("typo"), "There is no topic typo."),
        (all().partition(1), "has no partition 1"),
        (all().matching("=Oslo"), "The name of a field is missing"),
        (all().count(0), "must be from 1 to 10000"),
        (all().after("nonsense"), "is not a mark"),
    ] {
        assert_fails(&kafka, query, reason);
    }
}

#[test]
fn records_are_decoded_and_never_skipped_silently() {
    let kafka = TestBroker::builder().topic("t", 1).schema_registry().start().unwrap();
    let registry = format!("--schema-registry {}", kafka.schema_registry_url());
    run(&kafka, &format!("schemas register t-value - --type avro {registry}"), AVRO);
    run(&kafka, &format!("produce t --subject t-value {registry}"), ZOE);
    let records = kafka.records_blocking(all().matching("name=Zoë")).unwrap();
    assert_eq!(records[0].value.as_deref(), Some(ZOE.trim()));
    assert_eq!(records[0].value_bytes.as_ref().unwrap()[..5], [0, 0, 0, 0, 1]);

    let without_registry = TestBroker::builder().topic("t", 1).start().unwrap();
    for kafka in [&kafka, &without_registry] {
        let unknown_id = r#"{"key":"k","value":{"base64":"AAAAAGMCQQ=="}}"#;
        run(kafka, "produce t --json --raw value", unknown_id);
        assert_eq!(kafka.records_blocking(all().key("k")).unwrap().len(), 1);
    }
    assert_fails(&without_registry, all().matching("name=Zoë"), "the broker has no registry");
    assert_eq!(kafka.records_blocking(all().matching("name=Zoë")).unwrap().len(), 1);
    let mark = kafka.mark("t").unwrap();
    assert_fails(&kafka, all().matching("error=x").after(&mark), "schema has no field named");
    run(&kafka, "produce t --json --raw value", r#"{"value":{"base64":"AAAAAGMCQQ=="}}"#);
    assert_fails(&kafka, all().matching("name=Zoë").after(&mark), "No record with a schema id");
    assert!(kafka.records_blocking(all()).unwrap()[1].decode_error.is_some());
}

#[test]
fn a_wait_follows_a_new_topic_and_too_many_matches_are_refused() {
    let kafka = TestBroker::start().unwrap();
    std::thread::scope(|scope| {
        let query = all().key("k").count(3).timeout(crate::PATIENCE);
        let waiting = scope.spawn(|| kafka.records_blocking(query).unwrap());
        run(&kafka, "topics create t --partitions 2", "");
        for value in ["a", "b", "c"] {
            run(&kafka, "produce t -K :", &format!("other:x\nk:{value}\n"));
        }
        let values = waiting.join().unwrap().into_iter().filter_map(|it| it.value);
        assert_eq!(String::from_iter(values), "abc");
    });
    let mark = kafka.mark("t").unwrap();
    run(&kafka, "produce t", &"x\n".repeat(10_000));
    assert_eq!(kafka.records_blocking(all().after(&mark)).unwrap().len(), 10_000);
    assert_fails(&kafka, all(), "exceed the limit of 10000 records");
}

/// Starts a consumer of the group `g`, and kills it when it has printed a record, which it returns.
fn crash(kafka: &TestBroker, commits: bool) -> String {
    let options =
        "-X session.timeout.ms=6000 -X heartbeat.interval.ms=100 -X auto.commit.interval.ms";
    let interval = if commits { 10 } else { 600_000 };
    let mut command = ottla(&format!("consume t --group g --from-beginning {options}={interval}"));
    command.env("OTTLA_BOOTSTRAP_SERVER", kafka.bootstrap_servers());
    let mut consumer = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut output = BufReader::new(consumer.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    if commits {
        kafka.wait_blocking(Wait::for_commit("g")).unwrap();
    }
    consumer.kill().unwrap();
    consumer.wait().unwrap();
    line
}

#[test]
fn a_consumer_that_dies_at_one_record_is_told_how_to_see_and_skip_it() {
    let kafka = TestBroker::builder().dev().topic("t", 1).start().unwrap();
    run(&kafka, "produce t", "good\n");
    crash(&kafka, true);
    run(&kafka, "produce t", "bad\nnext\n");
    for _ in 0..2 {
        assert_eq!(crash(&kafka, false), "bad\n");
    }
    let hint = || kafka.hints().into_iter().find(|it| it.contains("may be crashing"));
    until(&|| hint().is_some());
    assert!(!kafka.hints().concat().contains("raise the session timeout"), "{:?}", kafka.hints());
    let hint = hint().unwrap();
    let commands = Vec::from_iter(hint.split('`').filter_map(|it| it.strip_prefix("ottla ")));
    assert!(run(&kafka, commands[0], "").contains("bad"), "{hint}");
    run(&kafka, commands[1], "");
    assert_eq!(run(&kafka, "consume t --group g -e", ""), "next\n");
}
