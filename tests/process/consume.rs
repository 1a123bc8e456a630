//! `ottla consume` prints all the records that were asked for and no others, or it fails.

use std::time::Duration;

use ottla_client::transactions::Transaction;
use ottla_protocol::Records;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_types::Timestamp;

use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE};
use crate::tools::{Tools, finish};

/// Begins a transaction with one record in partition 0 of the topic. The record's value is the
/// transactional id. The result commits or aborts the transaction.
fn begin(tools: &Tools, topic: &str, id: &str) -> impl FnOnce(bool) + use<> {
    let mut client = ottla_client::Client::of(tools.0.address);
    let transaction = Transaction::init(&mut client, id, Duration::from_secs(600)).unwrap();
    transaction.add(&mut client, topic, 0).unwrap();
    let (producer_id, producer_epoch) = transaction.producer();
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id,
        producer_epoch,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    });
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    batch.append(Timestamp(now as i64), None, Some(id.as_bytes()));
    let records = Some(Records::Bytes(batch.build().unwrap()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let data = TopicProduceData { name: topic.into(), partition_data, ..Default::default() };
    let request = ProduceRequest {
        transactional_id: Some(id.into()),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![data],
        ..Default::default()
    };
    let response: ProduceResponse = crate::Client::connect(tools.0.address).call(9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    move |is_commit| transaction.end(&mut client, is_commit).unwrap()
}

#[test]
fn open_transactions_are_waited_for_and_are_a_gap_only_if_they_hide_committed_records() {
    let tools = &Tools::start(&[]);
    let [_, _, _, commit] = ["plain", "committed", "own", "ends"].map(|topic| {
        tools.run(&format!("produce {topic}"), "first").ok();
        begin(tools, topic, topic)
    });
    begin(tools, "committed", "second")(true);
    begin(tools, "own", "aborted")(false);
    tools.run("produce plain", "behind").ok();
    tools.run("produce ends", "behind").ok();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    // The commands run side by side, because most of them wait for five seconds.
    std::thread::scope(|scope| {
        let start = |line: &str| {
            let mut command = tools.command(line);
            scope.spawn(move || finish(command.current_dir(path), ""))
        };
        let gaps = [
            "consume plain -e",
            "consume plain -e -g g",
            "consume committed -e",
            "consume plain -e --last 1",
            "export a --topic plain --all-records",
            "export b --topic committed --all-records",
        ]
        .map(start);
        let complete = [
            ("consume own -e", "first\n"),
            ("consume plain --until-offset 2", "first\n"),
            ("consume plain --until 1h", ""),
            ("consume ends -e", "first\nends\nbehind\n"),
        ]
        .map(|(line, out)| (start(line), out));
        let exports = ["export c --topic own --all-records", "export d --topic ends --all-records"];
        let exports = exports.map(start);
        // The results are the same if the commands begin later than this.
        std::thread::sleep(Duration::from_secs(1));
        commit(true);
        for done in gaps.map(|it| it.join().unwrap()) {
            assert!(done.code == Some(1) && done.err.contains("hides committed"), "{done:?}");
        }
        for (command, out) in complete {
            assert_eq!(command.join().unwrap().ok(), out);
        }
        exports.into_iter().for_each(|it| drop(it.join().unwrap().ok()));
    });
    let exported = std::fs::read_to_string(path.join("d/records/ends.jsonl")).unwrap();
    assert!(exported.contains("behind"), "{exported}");
}

#[test]
fn a_range_of_times_has_exactly_its_records_in_any_order_of_timestamps() {
    let tools = Tools::start(&[]);
    tools.out("topics create t --config retention.ms=-1");
    let line = |second| format!("{{\"value\":\"{second}\",\"timestamp\":170000000{second}000}}\n");
    tools.run("produce t --json", &[1, 5, 2, 7, 3, 6].map(line).concat()).ok();
    for (flags, values) in [
        ("--since 1700000004000", "576"),
        ("--until 1700000004000", "123"),
        ("--since 1700000002000 --until 1700000006000", "523"),
        ("--until 1700000004000 --last 2", "23"),
    ] {
        assert_eq!(tools.out(&format!("consume t -e -f %s {flags}")), values, "{flags}");
    }
    // A group cannot print the older records without committing past a newer one.
    let group = tools.run("consume t -f %s --until 1700000004000 -g g", "");
    assert_eq!((group.code, &*group.out), (Some(1), "1"), "{group:?}");
    assert_eq!(tools.out("consume t -e -f %s -g g"), "52736");
}

#[test]
fn an_empty_range_is_refused_or_named() {
    let tools = Tools::start(&[]);
    tools.run("produce t", "a\nb\n").ok();
    for flags in [
        "--until-offset 0",
        "-o 1 --until-offset 1",
        "--since 1h --until 2h",
        "-e -o end",
        "-e --last 0",
        "--until 1h -X auto.offset.reset=latest",
    ] {
        tools.run(&format!("consume t {flags}"), "").fails(2, "cannot hold a record");
    }
    for flags in ["--until 1h", "-e -o 2", "-e --since 2999-01-01T00:00Z"] {
        tools.run(&format!("consume t {flags}"), "").fails(0, "No record is in this range");
    }
    tools.run("consume t --until 1h -g g", "").fails(0, "no unread record in this range");
}

#[test]
fn options_without_an_effect_are_refused() {
    let registry = Registry::start();
    registry.run("produce t", "a").ok();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("p.avsc"), AVRO).unwrap();
    std::fs::write(directory.path().join("p.proto"), PROTOBUF).unwrap();
    for (flags, reason) in [
        ("--partial", "needs --decode"),
        ("--decode -f %o", "no effect"),
        ("--key-schema-file p.avsc", "keys are not printed"),
        ("--schema-file p.avsc -f %k", "has no %s"),
        ("--schema-file p.proto --message P --avro-json", "not Avro"),
        ("--schema-file p.avsc --schema-registry URL", "--schema-registry has no effect"),
        ("-g a -X group.id=b", "different groups"),
        ("--last 1 -X auto.offset.reset=latest", "no effect"),
    ] {
        let line = format!("consume t -e {}", flags.replace("URL", &registry.url));
        finish(registry.tools.command(&line).current_dir(&directory), "").fails(2, reason);
    }
}

#[test]
fn a_group_stays_at_a_record_that_cannot_be_decoded() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    let valid = "\0\0\0\0\x01\x08Zoë\n";
    let records = format!("{valid}\0\0\0\0\x63unknown\n{valid}");
    registry.run("produce t --lines --raw value", &records).ok();
    for out in [ZOE, ""] {
        let done = registry.run("consume t -e -d -g g", "");
        assert!(done.err.contains("offset 1 of t-0") && done.err.contains("--partial"), "{done:?}");
        assert_eq!((done.code, &*done.out), (Some(1), out));
    }
    let rest = registry.out("consume t -e -d -g g --partial");
    assert_eq!(rest, format!("\0\0\0\0\x63unknown\n{ZOE}"));
}

#[test]
fn plain_json_and_unknown_fields_do_not_pass_for_valid_records() {
    let registry = Registry::start();
    registry.run("schemas register avro-value - -t avro", AVRO).ok();
    registry.run("produce avro --raw value", ZOE).ok();
    registry.run("schemas register proto-value - -t protobuf", PROTOBUF).ok();
    registry.run("produce proto --lines --raw value", "\0\0\0\0\x02\0\x48\x01").ok();
    registry.run("consume avro -e -d", "").fails(1, "has no schema id");
    assert_eq!(registry.out("consume avro -e -d --partial"), ZOE);
    registry.run("consume proto -e -d", "").fails(1, "cannot be decoded");

    let directory = tempfile::tempdir().unwrap();
    for (file, fields) in [("old.proto", ""), ("new.proto", "int32 age = 2;")] {
        let text = format!(r#"syntax = "proto3"; message P {{ string name = 1; {fields} }}"#);
        std::fs::write(directory.path().join(file), text).unwrap();
    }
    let run = |line, input| finish(registry.tools.command(line).current_dir(&directory), input);
    run("produce files --schema-file new.proto", r#"{"name":"Zoë","age":7}"#).ok();
    run("consume files -e --schema-file old.proto", "").fails(1, "--partial");
    assert_eq!(run("consume files -e --schema-file old.proto --partial", "").ok(), ZOE);

    // A topic without a schema is printed as it is.
    registry.run("produce text", "a").ok();
    assert_eq!(registry.out("consume text -e -d"), "a\n");
    // The port for Kafka's protocol is no registry.
    let line = format!("consume avro -e --schema-registry http://{}", registry.tools.0.address);
    registry.run(&line, "").fails(1, "cannot say whether");
}

#[test]
fn the_latest_values_omit_deleted_keys_and_are_filtered_and_counted_afterwards() {
    let tools = Tools::with_topic();
    let records = r#"{"key":"moved","value":{"n":1},"partition":2,"timestamp":1700000000001}
{"key":"moved","value":{"n":2},"partition":0,"timestamp":1700000000002,"headers":{"h":"x"}}
{"key":"changed","value":{"n":1},"partition":1,"timestamp":1700000000009}
{"key":"changed","value":{"n":3},"partition":1,"timestamp":1700000000001}
{"key":"deleted","value":{"n":1},"partition":1,"timestamp":1700000000003}
{"key":"deleted","value":null,"partition":2,"timestamp":1700000000004}
{"key":"empty","value":"","partition":1,"timestamp":1700000000005}
{"value":{"n":1},"partition":1,"timestamp":1700000000006}"#;
    tools.run("produce t --json --allow old-timestamps,split-keys", records).ok();
    let all = tools.run("consume t --latest-per-key -f %k=%s%h,", "");
    assert_eq!(all.err, "Left out 1 record without a key.\n");
    assert_eq!(all.ok(), r#"moved={"n":2}h=x,changed={"n":3},empty=,"#);
    for (options, expected) in [
        ("--latest-per-key --where n=1", ""),
        ("--latest-per-key --where n>1 -n 1 -f %k", "moved"),
        ("--latest-per-key --key changed -f %o", "1"),
        ("--latest-per-key --sort time -n 1 -f %k", "changed"),
        ("--latest-per-key --until 1700000000004 --key deleted", "{\"n\":1}\n"),
        ("--latest-per-key --count", "3\n"),
        ("--count", "8\n"),
        ("--count --where n=1", "4\n"),
        ("--count --where error=timeout", "0\n"),
    ] {
        assert_eq!(tools.out(&format!("consume t {options}")), expected, "{options}");
    }
    for option in ["--count", "--latest-per-key"] {
        tools.run(&format!("consume t -g g {option}"), "").fails(2, "are not printed");
    }
}

#[test]
fn the_spellings_of_other_tools_get_an_error_that_names_ours() {
    for (line, ours) in [
        ("consume t -c 5", "--max-records"),
        ("consume t --max-messages=5", "--max-records"),
        ("consume t -o -2", "--last 2"),
        ("consume t -o :end", "--stop-at-end"),
        ("consume t -o s@1700000000000", "--since"),
        ("consume t -eJ", "--json"),
        ("consume t -Z", "--json"),
        ("consume t -f %k:%v", "%s for the value"),
        ("consume t -f json", "--json"),
        ("produce t -Z", "--tombstone"),
        ("copy t u -c 5", "--max-records"),
        ("topics list --brokers a:1", "--bootstrap-server"),
    ] {
        finish(&mut crate::tools::ottla(line), "").fails(2, ours);
    }
}
