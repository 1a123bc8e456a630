//! `kafka-avro-console-producer` and its kin. The check `console-schemas` compares them with Confluent's.

use std::io::copy;
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE};
use crate::tools::{finish, ottla};

const FIRST: &str = "--from-beginning --max-messages 1";

#[test]
fn each_format_is_registered_written_and_printed_without_other_output() {
    let registry = Registry::start();
    for (format, schema) in [("avro", AVRO), ("protobuf", PROTOBUF), ("json-schema", "{}")] {
        let options = format!("--topic {format} --property schema.registry.url={}", registry.url);
        let mut producer = registry.tools.command(&format!("{format}-console-producer {options}"));
        let done = finish(producer.arg(format!("--property=value.schema={schema}")), ZOE);
        assert_eq!((done.code, &*done.out, &*done.err), (Some(0), "", ""));
        assert_eq!(registry.out(&format!("consume {format} -e --decode")), ZOE);
        assert_eq!(
            registry.tools.out(&format!("{format}-console-consumer {options} {FIRST}")),
            ZOE
        );
    }
    registry
        .run(&format!("avro-console-consumer --topic protobuf {FIRST}"), "")
        .fails(1, "not AVRO");
    let by_class = "console-consumer --formatter io.confluent.kafka.formatter.AvroMessageFormatter";
    assert_eq!(registry.out(&format!("{by_class} --topic avro {FIRST}")), ZOE);
}

/// Returns an address that leads to `broker` only after more attempts than fit into a second.
fn down_at_first(broker: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten().skip(15) {
            let server = TcpStream::connect(broker).unwrap();
            let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, server), back] {
                std::thread::spawn(move || copy(&mut from, &mut to));
            }
        }
    });
    address
}

#[test]
fn in_the_image_a_producer_waits_for_its_broker_before_it_chooses_a_registry() {
    let registry = Registry::start();
    let broker = down_at_first(registry.tools.0.address);
    let options = format!("--bootstrap-server {broker} --topic t --property value.schema={AVRO}");
    let mut producer = ottla(&format!("avro-console-producer {options}"));
    finish(producer.env("OTTLA_IMAGE", "true"), ZOE).ok();
    assert_eq!(registry.out("consume t -e --decode"), ZOE);
}

#[test]
fn a_producer_without_a_url_says_that_it_waits_for_its_broker_for_max_block_ms() {
    let options =
        format!("--bootstrap-server 127.0.0.1:1 --topic t --property value.schema={AVRO}");
    let done =
        finish(&mut ottla(&format!("avro-console-producer {options} --max-block-ms 500")), ZOE);
    done.fails(1, "Retrying for up to 0.5 s. Start a broker");
}

#[test]
fn a_producer_without_a_url_needs_no_broker_before_its_first_line() {
    let options =
        format!("--bootstrap-server 127.0.0.1:1 --topic t --property value.schema={AVRO}");
    finish(&mut ottla(&format!("avro-console-producer {options} --max-block-ms 500")), "").ok();
}

#[test]
fn a_refused_call_leaves_no_subject_and_no_topic() {
    let registry = Registry::start();
    let producer = format!("avro-console-producer --topic t --property value.schema={AVRO}");
    registry.run(&producer, "{}\n").fails(1, "Line 1: the value does not fit");
    for (property, error) in [
        ("value.schema=", "empty"),
        ("value.schema.id=7", "404"),
        ("value.refs=[", "value.refs"),
        ("parse.key=true", "key.schema.file"),
        ("auto.register=false", "subject t-value"),
        ("auto.register=no", "true, false"),
        ("use.latest.with.metadata=a=b", "not supported"),
        ("value.subject.name.strategy=example.Strategy", "unknown"),
        (r#"value.rule.set={"domainRules":[{"type":"ENCRYPT"}]}"#, "cannot run the rules"),
    ] {
        registry.run(&format!("{producer} --property {property}"), ZOE).fails(1, error);
    }
    assert_eq!(registry.out("schemas list --json"), "[]\n");
    assert_eq!(registry.out("topics list"), "_schemas\n");
    let done = registry.run(&format!("{producer} --property use.latest.version=true"), ZOE);
    assert!(done.err.contains("use.latest.version has no effect"), "{done:?}");
}

#[test]
fn a_record_without_a_schema_ends_the_consumer_unless_it_is_skipped() {
    let registry = Registry::start();
    registry.run("produce t", "plain\n").ok();
    registry
        .run(&format!("avro-console-producer --topic t --property value.schema={AVRO}"), ZOE)
        .ok();
    let consumer = "avro-console-consumer --topic t --from-beginning --max-messages 2";
    registry.run(consumer, "").fails(1, "offset 0 of t-0: Unknown magic byte");
    assert_eq!(registry.out(&format!("{consumer} --skip-message-on-error")), ZOE);
}

#[test]
fn the_registry_of_the_clients_settings_comes_before_the_variable() {
    let team = Registry::start();
    let laptop = Registry::start();
    let setting = format!("--topic t --command-property schema.registry.url={}", team.url);
    let run = |line: &str| {
        let mut command = team.tools.command(&format!("{line} {setting}"));
        finish(command.env("OTTLA_SCHEMA_REGISTRY", &laptop.url), ZOE).ok()
    };
    run(&format!("avro-console-producer --property value.schema={AVRO}"));
    assert_eq!(run(&format!("avro-console-consumer {FIRST}")), ZOE);
    assert_eq!(laptop.out("schemas list --json"), "[]\n");
}

#[test]
fn a_schema_file_is_registered_with_the_files_that_it_uses() {
    let registry = Registry::start();
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("p.avsc", AVRO),
        ("p.proto", PROTOBUF),
        ("t.avsc", r#"{"type":"record","name":"T","fields":[{"name":"lead","type":"P"}]}"#),
        ("t.proto", r#"syntax = "proto3"; import "p.proto"; message T { P lead = 1; }"#),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let record = "{\"lead\":{\"name\":\"Zoë\"}}\n";
    for (format, file) in [("avro", "t.avsc"), ("protobuf", "t.proto")] {
        let run = |file: &str, more: &str| {
            let line = format!("{format}-console-producer --topic {format} --property {more}");
            let mut command = registry.tools.command(&line);
            command.arg(format!("--property=value.schema.file={file}")).current_dir(&folder);
            finish(command.env("OTTLA_SCHEMA_REGISTRY", &registry.url), record)
        };
        run(file, "auto.register=false").fails(1, "is not registered");
        run(".", "value.schema.full.name=T").ok();
        run(file, "auto.register=false").ok();
        assert_eq!(registry.out(&format!("consume {format} -e --decode")), record.repeat(2));
    }
}
