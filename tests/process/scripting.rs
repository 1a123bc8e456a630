//! The options that spare scripts a pipeline: searches, time limits, tombstones, units and JSON.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::schemas::{AVRO, Registry, ZOE};
use crate::tools::{Tools, finish, ottla};

/// Returns a listener on a free port, and its address.
fn local_server() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[test]
fn a_search_finds_text_in_any_part_of_a_record_and_can_be_sorted_by_time() {
    let registry = Registry::start();
    let record =
        |second: u8, fields: &str| format!("{{\"timestamp\":170000000{second}000,{fields}}}\n");
    let a = [record(5, r#""value":"5 A-12""#), record(1, r#""key":"a-12","value":"1""#)];
    let b = [record(3, r#""headers":{"id":"A-12"},"value":"3""#), record(2, r#""value":"A-1""#)];
    registry.run("produce a --json", &a.concat()).ok();
    registry.run("produce b --json", &b.concat()).ok();
    assert_eq!(registry.out("consume a b -e --search A-12 --sort time"), "1\n3\n5 A-12\n");
    assert_eq!(registry.out("consume a b -e --sort time -n 2"), "1\nA-1\n");
    registry.run("consume a --sort time", "").fails(2, "--stop-at-end");
    registry.run("consume a -e --sort time -g g", "").fails(2, "group");
    registry.run("consume a -e --search x -g g", "").fails(2, "group");

    registry.run("schemas register c-value - --type avro", AVRO).ok();
    registry.run("produce c -s c-value --schema-version latest", ZOE).ok();
    assert_eq!(registry.out(r#"consume c -e -d --search "name":"ZOË""#), ZOE);
    assert_eq!(registry.out("consume c -e --search name -f %o"), "0");
}

#[test]
fn a_timeout_is_a_failure_only_if_something_is_missing() {
    let tools = Tools::start(&[]);
    tools.run("produce t", "one").ok();
    assert_eq!(tools.out("consume t -n 1 --timeout 5m"), "one\n");
    tools.run("consume t -n 1 --search two --timeout 200ms", "").fails(1, "Timed out after 200ms");
    tools.run("consume t --timeout 10", "").fails(2, "10s or 10ms");
    let (_listener, silent) = local_server();
    let line = format!("consume t -e -b {silent} --timeout 100ms -X request.timeout.ms=600000");
    finish(&mut ottla(&line), "").fails(1, "Timed out after 100ms");
}

#[test]
fn tombstones_are_written_on_request_and_the_text_null_is_no_tombstone() {
    let tools = Tools::start(&[]);
    tools.out("topics create t -c cleanup.policy=compact");
    tools.run("produce t -K :", "a:1\nb:null\n").fails(1, "--tombstone");
    tools.run("produce t -k a --tombstone", "unread\nlines\n").ok();
    tools.run("produce t --tombstone --rate 1000", "b\n\nc\n").ok();
    tools.run("produce t -k d --allow odd-values", "null").ok();
    assert_eq!(tools.out(r"consume t -e -f %k%S,"), "a-1,b-1,c-1,d4,");
    tools.run("produce plain -k a", "null").ok();
    tools.run("produce t --tombstone -s t-value", "a").fails(2, "--tombstone");
}

#[test]
fn a_rate_spreads_the_timestamps() {
    let tools = Tools::start(&[]);
    tools.run("produce t --rate 10", "a\nb\nc\nd\n").ok();
    let times = tools.out(r"consume t -e -f %T\n");
    let times = Vec::from_iter(times.lines().map(|it| it.parse::<i64>().unwrap()));
    // A slow machine can only widen the distance, which is 300 ms on an idle one.
    assert!(times.len() == 4 && times[3] - times[0] >= 150, "{times:?}");
}

#[test]
fn the_timestamps_of_one_run_never_go_back() {
    let tools = Tools::start(&[]);
    tools.run("produce t --rate 3000 -X linger.ms=0", &"a\n".repeat(3000)).ok();
    let times = tools.out(r"consume t -e -f %T\n");
    assert!(times.lines().map(|it| it.parse::<i64>().unwrap()).is_sorted());
}

#[test]
fn a_timestamp_that_the_topic_refuses_is_found_before_anything_is_written() {
    let tools = Tools::start(&[]);
    tools.out("topics create t");
    let records = "{\"value\":\"a\"}\n{\"value\":\"b\",\"timestamp\":9000000000000}\n";
    tools.run("produce t --json --dry-run", records).fails(1, "message.timestamp.after.max.ms=");
    tools.run("produce t --json", records).fails(1, "Nothing was written");
}

#[test]
fn only_the_verbs_take_units_and_an_existing_topic_is_compared() {
    let tools = Tools::start(&[]);
    let create = "topics create t -p 2 -r 1 -c retention.ms=7d -c min.cleanable.dirty.ratio=0.50";
    tools.out(create);
    tools.out(&format!("{create} --if-not-exists"));
    let other = tools.run("topics create t -p 3 -c retention.ms=1h --if-not-exists", "");
    other.fails(1, "count is 2, not 3, and its retention.ms is 604800000, not 3600000");
    tools.out("topics --create --topic t --partitions 3 --if-not-exists");
    tools.out("topics alter t -c retention.bytes=1GiB");
    assert_eq!(tools.json("topics describe t")[0]["configs"]["retention.bytes"], "1073741824");
    tools.run("topics alter t -c retention.bytes=1G", "").fails(2, "1GiB");
    assert_eq!(tools.run("topics --create --topic u --config retention.ms=7d", "").code, Some(1));
}

#[test]
fn json_has_the_numbers_of_the_tables() {
    let tools = Tools::start(&[]);
    tools.run("produce t", "a\nb\nc\n").ok();
    tools.out("consume t -g g -n 1");
    let topic = &tools.json("topics list t")[0];
    assert!(topic["offset_count"] == 3 && topic["size_bytes"].as_i64() > Some(0), "{topic}");
    assert_eq!(tools.json("topics describe t")[0]["partitions"][0]["end_offset"], 3);
    assert_eq!(tools.json("groups list --timeout 1m")[0]["lag"], 2);
    let moved = json!([{"group": "g", "topic": "t", "partition": 0, "offset": 0}]);
    for time in ["--by-duration 1h", "--by-duration PT1H", "--to-datetime 2020-01-31T12:00Z"] {
        assert_eq!(
            tools.json(&format!("groups reset-offsets g --topic t --dry-run {time}")),
            moved
        );
    }
    tools.out("topics create other");
    tools
        .run("groups delete-offsets g --topic t --topic other", "")
        .fails(1, "no offsets in other");
    assert_eq!(tools.json("groups list")[0]["lag"], 2);
}

#[test]
fn reports_and_waits_have_json() {
    let tools = Tools::start(&["ottla.http.listener=127.0.0.1:0", "ottla.hints.enable=true"]);
    tools.run("produce t", "a\nb\nc\n").ok();
    tools.out("consume t -g g -n 1");
    let report = tools.json("report --last 1h");
    assert_eq!(report["topics"][0]["records"], 3, "{report}");
    assert_eq!(report["groups"][0]["unread"], 2, "{report}");
    assert_eq!(tools.json("wait records t 3")["done"], true);
    assert!(tools.json("wait mark t")["mark"].is_string());
    let late = tools.run("wait records t 4 --timeout 1ms --json", "");
    let result: Value = serde_json::from_str(&late.out).unwrap();
    assert!(late.code == Some(1) && result["done"] == false && result["report"].is_string());
}

#[test]
fn schemas_have_a_latest_version_and_a_check_as_json() {
    let registry = Registry::start();
    registry.run("schemas register s - --type avro", AVRO).ok();
    assert_eq!(registry.json("schemas show s --version latest")["version"], 1);
    for (schema, code) in [(AVRO, 0), (r#""int""#, 1)] {
        let done = registry.run("schemas check s - --type avro --json", schema);
        let verdict: Value = serde_json::from_str(&done.out).unwrap();
        assert!(done.code == Some(code) && verdict["compatible"] == (code == 0), "{done:?}");
        assert_eq!(verdict["reasons"] == json!([]), code == 0);
    }
    assert_eq!(
        registry.out("schemas delete s --version latest"),
        "Deleted version 1 of subject s.\n"
    );
    assert_eq!(registry.out("schemas delete s --version latest --if-exists"), "");
}

#[test]
fn plain_records_need_an_answer_only_from_a_registry_that_is_known() {
    let tools = Tools::start(&[]);
    tools.run("produce t", "plain").ok();
    assert_eq!(tools.out("consume t -e --decode"), "plain\n");
    let (closed, _reserved) = crate::closed_port();
    let url = format!("http://{closed}");
    let run = |line| finish(tools.command(line).env("OTTLA_SCHEMA_REGISTRY", &url), "second");
    run("produce t").fails(1, "--raw key,value");
    run("consume t -e --decode").fails(1, "cannot say");
    run("produce t --raw key,value").ok();
}

#[test]
fn a_user_who_may_not_see_subjects_can_write_and_is_told_so() {
    let tools = Tools::start(&[]);
    let (listener, address) = local_server();
    std::thread::spawn(move || {
        let body = r#"{"error_code": 40301, "message": "Denied"}"#;
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let head = format!("connection: close\r\ncontent-length: {}", body.len());
            let _ = write!(stream, "HTTP/1.1 403 Forbidden\r\n{head}\r\n\r\n{body}");
        }
    });
    let done = tools.run(&format!("produce t -X schema.registry.url=http://{address}"), "plain");
    assert!(done.code == Some(0) && done.err.contains("not compared"), "{done:?}");
}

#[test]
fn blanks_are_part_of_a_key() {
    let tools = Tools::start(&[]);
    tools.run("produce t -K :", "k:1\n k :2\n").ok();
    let values = |key| finish(tools.command("consume t -e -k").arg(key), "").ok();
    assert_eq!([" k ", "k", "\"k\""].map(values), ["2\n", "1\n", "1\n"]);
}

#[test]
fn connection_options_can_come_before_the_verb() {
    let registry = Registry::start();
    let address = registry.tools.0.address;
    let run = |line: String| finish(&mut ottla(&line), "");
    run(format!("topics --bootstrap-server={address} -X client.id=a create t")).ok();
    assert!(run(format!("topics -b {address} list")).ok().ends_with("t\n"));
    for command in ["groups", "consumer-groups", "share-groups", "streams-groups", "schemas"] {
        run(format!("{command} -b {address} list")).ok();
    }
    run(format!("topics -b {address} lst")).fails(2, "'list'");
}
