//! `ottla copy`, within a cluster and between two.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::named_clusters::Clusters;
use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE, base64};
use crate::tools::{Finished, Tools};

/// Returns lines for `-K :` with this many different keys.
fn keyed(count: usize) -> String {
    (0..count).map(|number| format!("user-{number}:v\n")).collect()
}

fn json_lines(records: impl IntoIterator<Item = Value>) -> String {
    records.into_iter().map(|record| format!("{record}\n")).collect()
}

/// Returns the distinct lines that this format gives for a topic's records.
fn distinct(tools: &Tools, topic: &str, format: &str) -> BTreeSet<String> {
    tools.out(&format!(r"consume {topic} -e -f {format}\n")).lines().map(str::to_owned).collect()
}

fn count(tools: &Tools, topic: &str) -> usize {
    tools.out(&format!(r"consume {topic} -e -f x\n")).lines().count()
}

/// A local broker, and a read-only one that is named `staging`.
struct Pair {
    staging: Registry,
    local: Registry,
    clusters: Clusters,
}

impl Pair {
    fn start() -> Self {
        let pair = Self {
            staging: Registry::start(),
            local: Registry::start(),
            clusters: Clusters::new(),
        };
        pair.clusters.add("staging", &pair.staging.tools, "ottla.read.only=true");
        pair
    }

    fn copy(&self, words: &str) -> Finished {
        self.clusters.run(self.local.tools.command(&format!("copy {words}")), "")
    }
}

#[test]
fn a_new_topic_becomes_an_exact_copy() {
    let tools = Tools::start(&["log.retention.hours=168"]);
    tools.out("topics create a -p 3 --config cleanup.policy=compact,delete --config retention.ms=-1 --config max.message.bytes=3000000");
    let headers = json!([{"key": "h", "value": null}, {"key": "h", "value": ""}]);
    let records = [
        json!({"key": "", "value": null, "partition": 2, "timestamp": 5, "headers": headers}),
        json!({"key": base64(b"\xff"), "value": "", "partition": 0, "timestamp": 4}),
        json!({"key": "large", "value": "x".repeat(2_000_000), "partition": 0, "timestamp": 3}),
    ];
    tools.run("produce a --json -X max.request.size=3000000", &json_lines(records)).ok();
    assert_eq!(
        tools.out("copy a b --dry-run"),
        "Would create topic b with 3 partitions. Would copy 3 records.\n"
    );
    assert_eq!(tools.out("topics list"), "a\n");
    assert_eq!(tools.out("copy a b"), "Created topic b with 3 partitions. Copied 3 records.\n");
    let format = "%p,%o,%T,%K,%S,%h";
    assert_eq!(distinct(&tools, "b", format), distinct(&tools, "a", format));
    let configs = tools.out("configs --describe --topic b");
    for config in ["cleanup.policy=compact,delete", "max.message.bytes=3000000", "retention.ms=-1"]
    {
        assert!(configs.contains(config), "{configs}");
    }
    tools.out("topics create brief -p 3");
    tools.run("copy a brief -p 2", "").fails(1, "--current-time");
    tools.run("copy a brief --current-time", "").fails(1, "offset 1 of a-0");
    assert_eq!(count(&tools, "brief"), 0);
    assert_eq!(tools.json("copy a brief -p 2 --current-time")["records"], 1);
    tools.run("copy missing c", "").fails(1, "does not exist");
}

#[test]
fn keys_go_where_the_targets_producers_put_them() {
    let tools = Tools::start(&[]);
    for (topic, partitions, hash) in
        [("java", 2, "java"), ("rd", 6, "librdkafka"), ("rd4", 4, "librdkafka")]
    {
        tools.out(&format!("topics create {topic} -p {partitions}"));
        tools.run(&format!("produce {topic} -K : -X partitioner={hash}"), &keyed(60)).ok();
    }
    let expected = distinct(&tools, "rd", "%k=%p");
    assert_eq!(
        tools.out("copy java rd"),
        "Copied 60 records from java to rd, placed by librdkafka's hash.\n"
    );
    assert_eq!(distinct(&tools, "rd", "%k=%p"), expected);
    // An empty target keeps the partitions if it has as many, and otherwise gets the source's hash.
    tools.out("topics create four -p 4");
    tools.out("topics create six -p 6");
    assert_eq!(tools.out("copy rd4 four"), "Copied 60 records from rd4 to four.\n");
    assert_eq!(distinct(&tools, "four", "%k=%p"), distinct(&tools, "rd4", "%k=%p"));
    assert_eq!(tools.json("copy rd4 six")["hash"], "librdkafka");
    assert_eq!(distinct(&tools, "six", "%k=%p"), expected);
}

#[test]
fn a_key_from_several_partitions_keeps_its_order_or_is_refused() {
    let tools = Tools::start(&[]);
    let write = |topic: &str, places: &[(i32, i64)]| {
        tools.out(&format!("topics create {topic} -p 3"));
        let record = |(partition, time): &(i32, i64)| json!({"key": "k", "value": time.to_string(), "partition": partition, "timestamp": time});
        tools.run(&format!("produce {topic} --json"), &json_lines(places.iter().map(record))).ok();
    };
    tools.out("topics create one");
    write("spread", &[(2, 1), (0, 2), (1, 3), (2, 4), (0, 5)]);
    write("crossed", &[(1, 2)]);
    let late = [("other", 3), ("k", 1)]
        .map(|(key, time)| json!({"key": key, "value": "v", "partition": 0, "timestamp": time}));
    tools.run("produce crossed --json", &json_lines(late)).ok();
    tools.run("copy crossed one", "").fails(1, "--partition");
    tools.out("copy spread one --current-time");
    assert_eq!(tools.out("consume one -e -f %s"), "12345");
}

#[test]
fn it_takes_the_ranges_and_filters_of_consume() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("produce t -s t-value", &format!("{ZOE}{{\"name\":\"Ada\"}}\n{ZOE}")).ok();
    registry.run("produce t --raw value -k k -H tries=3", "poison\n").ok();
    for (options, expected) in [
        ("--where name=Zoë", 2),
        ("--where name=Bo", 0),
        ("--search ADA", 1),
        ("--key k", 1),
        ("--header tries>2", 1),
        ("--offset 1 --until-offset 3", 2),
        ("--last 3 -n 2", 2),
        ("--since 1h", 4),
        ("--until 1h", 0),
    ] {
        assert_eq!(
            registry.json(&format!("copy t u --dry-run {options}"))["records"],
            expected,
            "{options}"
        );
    }
    registry.run("copy t u --where nmae=Ada", "").fails(1, "Nothing was copied");
    registry.run("produce plain", ZOE).ok();
    assert_eq!(
        registry.json("copy plain u --dry-run --where error=timeout")["steps"],
        json!(["Create the topic u with 1 partition.", "Copy 0 records from plain to u."])
    );
    registry.out("topics delete plain");
    registry.run("copy t t", "").fails(1, "--allow same-topic");
    assert_eq!(registry.out("topics list"), "_schemas\nt\n");
    assert_eq!(registry.out("copy t t --allow same-topic"), "Copied 4 records from t to t.\n");
    assert_eq!(count(&registry.tools, "t"), 8);
}

#[test]
fn schemas_are_registered_and_their_ids_replaced() {
    let pair = Pair::start();
    let Pair { staging, local, .. } = &pair;
    let newer = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    local.run("schemas register other - -t protobuf", PROTOBUF).ok();
    staging.out("topics create t -p 2");
    staging.run("schemas register t-value - -t avro", AVRO).ok();
    // This key is Java's long 16,777,216, which begins like the schema id 1.
    let key = base64(&(1_i64 << 24).to_be_bytes());
    let write = || {
        staging
            .run(
                "produce t --json -s t-value --raw key",
                &json!({"key": key, "value": {"name": "Zoë"}}).to_string(),
            )
            .ok()
    };
    write();
    let created = "topic t with 2 partitions.";
    assert_eq!(
        pair.copy("staging:t t --dry-run").ok(),
        format!("Would create {created} Would register 1 schema. Would copy 1 record.\n")
    );
    assert_eq!(local.json("schemas list").as_array().unwrap().len(), 1);
    assert_eq!(
        pair.copy("staging:t t").ok(),
        format!("Created {created} Registered 1 schema. Copied 1 record.\n")
    );
    assert_eq!(local.out("consume t -e -d"), ZOE);
    assert_eq!(local.out("consume t -e -f %k"), staging.out("consume t -e -f %k"));

    // A version that no record uses is not needed.
    staging.run("schemas register t-value - -t avro", &newer).ok();
    assert_eq!(pair.copy("staging:t t").ok(), "Copied 1 record from staging:t to t.\n");
    write();
    pair.copy("staging:t t").fails(1, "--allow new-versions");
    assert_eq!(count(&local.tools, "t"), 2);
    assert!(
        pair.copy("staging:t t --allow new-versions")
            .ok()
            .starts_with("Registered 1 schema. Copied 2")
    );
    assert!(pair.copy("staging:t renamed").ok().contains("Registered 2 schemas."));
    assert_eq!(local.out("schemas show renamed-value"), local.out("schemas show t-value"));

    pair.copy("t staging:back").fails(1, "ottla.read.only");
    pair.copy("staging:t staging:u -b localhost:1").fails(2, "only from their files");
    let same = format!("staging:t t -b {}", staging.tools.0.address);
    pair.copy(&same).fails(1, "--allow same-topic");
}

#[test]
fn ids_that_cannot_be_translated_are_not_copied_unnoticed() {
    let pair = Pair::start();
    let unknown = |id: u8| json!({"value": base64(&[0, 0, 0, 0, id, 2, b'a'])}).to_string();
    pair.local.run("schemas register other - -t avro", AVRO).ok();
    pair.staging.run("produce taken --json --raw value", &unknown(1)).ok();
    pair.staging.run("produce free --json --raw value", &unknown(9)).ok();
    pair.copy("staging:taken taken").fails(1, "--raw value");
    pair.copy("staging:taken taken --raw value").ok();
    pair.copy("staging:free free").fails(1, "has none of them");
    // Among other records, it is a poison record, whose exact copy is complete.
    pair.staging.run("produce free", "plain").ok();
    let done = pair.copy("staging:free free");
    assert!(done.code == Some(0) && done.err.contains("neither registry"), "{done:?}");

    pair.staging.run("schemas register t-value - -t avro", AVRO).ok();
    pair.staging.run("produce t -s t-value", ZOE).ok();
    let without_registry = Tools::start(&[]);
    pair.clusters
        .run(without_registry.command("copy staging:t t"), "")
        .fails(1, "needs a registry");
    assert_eq!(without_registry.out("topics list").trim(), "");
}

#[test]
fn a_long_copy_is_merged_beyond_its_start_and_says_where_it_has_stopped() {
    let tools = Tools::start(&[]);
    tools.out("topics create long -p 4");
    tools.out("topics create one");
    let padding = "x".repeat(100_000);
    let record = |time: i64| json!({"key": "k", "value": padding, "partition": time * time % 7 % 4, "timestamp": time});
    tools.run("produce long --json", &json_lines((0..220).map(record))).ok();
    tools.out("copy long one");
    assert_eq!(
        tools.out("consume one -e -f %T,"),
        String::from_iter((0..220).map(|time| format!("{time},")))
    );

    // A compacted topic refuses the last record, which has no key.
    tools.run("produce long -p 0", "keyless").ok();
    tools.out("topics create compacted --config cleanup.policy=compact");
    let done = tools.run("copy long compacted --json", "");
    let result: Value = done.out.parse().unwrap();
    assert_eq!(
        (done.code, &result["complete"], &result["records"]),
        (Some(1), &json!(false), &json!(220))
    );
    assert!(
        done.err.contains("Copied 220 records") && done.err.contains("A second run"),
        "{done:?}"
    );
}

#[cfg(unix)]
#[test]
fn an_interrupted_copy_exits_with_1_and_says_what_it_has_written() {
    use std::process::{Command, Stdio};

    use ottla::TestBroker;
    use ottla::faults::{Effect, Rule};

    use crate::tools::{finish, ottla, until};

    let broker = TestBroker::builder().start().unwrap();
    let command = |line: &str| ottla(&format!("{line} -b {}", broker.bootstrap_servers()));
    finish(&mut command("produce a"), "x\ny\n").ok();
    broker.faults().add_rule(Rule::new("Produce", Effect::Delay(crate::PATIENCE))).unwrap();
    let copy = command("copy a b").stderr(Stdio::piped()).spawn().unwrap();
    until(&|| broker.faults().rules()[0].hits > 0);
    assert!(
        Command::new("kill").args(["-INT", &copy.id().to_string()]).status().unwrap().success()
    );
    let done = copy.wait_with_output().unwrap();
    let err = String::from_utf8(done.stderr).unwrap();
    assert_eq!(done.status.code(), Some(1), "{err}");
    for text in
        ["was interrupted", "Copied 0 records", "not confirmed 2 other records", "A second run"]
    {
        assert!(err.contains(text), "{err}");
    }
}

#[test]
fn binary_data_that_begins_like_a_schema_id_is_not_changed() {
    let pair = Pair::start();
    let Pair { staging, local, .. } = &pair;
    local.run("schemas register other - -t protobuf", PROTOBUF).ok();
    staging.run("schemas register people - -t avro", AVRO).ok();
    // A windowed key has a number and a time. The last one happens to fit the schema 1.
    let windowed =
        |number: i64| [number.to_be_bytes(), 1_790_000_000_000_i64.to_be_bytes()].concat();
    let keys = [windowed(20_000_000), windowed(1 << 24), b"\0\0\0\0\x01\x140123456789".to_vec()];
    let records = keys.map(|key| json!({"key": base64(&key), "value": base64(&windowed(1 << 24))}));
    staging.run("produce t --json --raw key,value", &json_lines(records)).ok();
    pair.copy("staging:t t").ok();
    let stored = |it: &Registry| it.tools.command("consume t -e -f %k%s").output().unwrap().stdout;
    assert_eq!((stored(local).len(), stored(local)), (96, stored(staging)));
    // Real ids are replaced, although the topic has no subject.
    staging.run("produce u -s people", ZOE).ok();
    pair.copy("staging:u u").ok();
    assert_eq!(local.out("consume u -e -d"), ZOE);
}

#[test]
fn a_dead_letter_of_another_cluster_is_placed_by_its_key() {
    let pair = Pair::start();
    let (staging, local) = (&pair.staging.tools, &pair.local.tools);
    local.out("topics create t -p 6");
    local.run("produce t -K :", &keyed(20)).ok();
    let expected = distinct(local, "t", "%k=%p");
    let headers = "-H __connect.errors.topic=t -H __connect.errors.partition=2";
    staging.run(&format!("produce dead -K : {headers}"), &keyed(20)).ok();
    pair.copy("staging:dead t").ok();
    local.run("produce t --json", &staging.out("consume dead -e --json")).ok();
    assert_eq!(distinct(local, "t", "%k=%p"), expected);
    staging.out("topics create t -p 3");
    staging.out("copy dead t");
    assert_eq!(distinct(staging, "t", "%p"), ["2".to_owned()].into());
}

#[test]
fn the_web_ui_resends_records_with_doubts_only_on_request() {
    let address = crate::reserved_address();
    let tools = Tools::start(&[&format!("ottla.http.listener={address}")]);
    tools.out("topics create custom -p 3");
    let by_number = |n: i32| json!({"key": format!("k{n}"), "value": "v", "partition": n % 3});
    tools.run("produce custom --json", &json_lines((0..60).map(by_number))).ok();
    tools.run("produce t -k new", "v").ok();
    for (more, status, records) in
        [("", "400", 60), ("&check=true", "200", 60), ("&anyway=true", "200", 61)]
    {
        let form = format!("name=custom&topic=t&ranges=0:0:1{more}");
        let head = format!("Host: localhost\r\nOttla-View: 1\r\nContent-Length: {}", form.len());
        let mut stream = TcpStream::connect(address).unwrap();
        write!(stream, "POST /api/resend HTTP/1.1\r\n{head}\r\n\r\n{form}").unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert_eq!((line.split(' ').nth(1), count(&tools, "custom")), (Some(status), records));
    }
}
