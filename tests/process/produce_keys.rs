//! `ottla produce` puts a key where the topic's other producers put it, and deletes it wherever it is.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use ottla::TestBroker;
use ottla::faults::{Effect, Rule};
use ottla_client::Client;
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_operations::write::{InputRecord, RecordPlace, SearchLimit, WriteOptions, WritePlan};
use serde_json::json;

use crate::produce_refusals::{refuses, run_on};
use crate::schemas::base64;
use crate::tools::{Finished, Tools, until};

/// Returns lines for `-K :` with this many different keys.
fn keyed(count: usize) -> String {
    (0..count).map(|number| format!("user-{number}:v\n")).collect()
}

/// Returns records whose partitions no hash has chosen.
fn by_number(count: i32) -> String {
    let line = |n: i32| json!({"key": format!("k{n}"), "value": "v", "partition": n % 3});
    (0..count).map(|number| format!("{}\n", line(number))).collect()
}

/// Returns each key of the topic with its partition, sorted and without repetitions.
fn placement(tools: &Tools, topic: &str) -> Vec<String> {
    let printed = tools.out(&format!(r"consume {topic} -e -f %k=%p\n"));
    let mut all = Vec::from_iter(printed.lines().map(str::to_owned));
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns the keys that compaction would leave, with their partitions.
fn alive(tools: &Tools, topic: &str) -> Vec<String> {
    let mut latest = std::collections::BTreeMap::new();
    for line in tools.out(&format!("consume {topic} -e --json")).lines() {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        latest.insert(
            format!("{}={}", record["key"], record["partition"]),
            !record["value"].is_null(),
        );
    }
    latest.into_iter().filter(|(_, has_value)| *has_value).map(|(key, _)| key).collect()
}

#[track_caller]
pub fn says(done: Finished, note: &str) {
    assert!(done.code == Some(0) && done.err.contains(note), "{done:?}");
}

#[test]
fn keys_are_hashed_as_the_topics_other_producers_do() {
    let tools = Tools::start(&[]);
    // These partitions are those that librdkafka chooses.
    for (name, client, expected) in [
        ("consistent", "librdkafka", "2240333300"),
        ("fnv1a", "Sarama", "1032325454"),
        ("murmur2", "Java", "1225145235"),
    ] {
        for topic in [name, client] {
            tools.out(&format!("topics create {topic} --partitions 6"));
        }
        tools.run(&format!("produce {name} -K : -X partitioner={name}"), &keyed(10)).ok();
        let partitions = placement(&tools, name).into_iter().map(|mut it| it.pop().unwrap());
        assert_eq!(String::from_iter(partitions), expected);
        let done = tools.run(&format!("produce {name} -K :"), &keyed(40));
        let note = format!("Keys are placed by {client}'s hash, like the topic's other keys.\n");
        assert_eq!(done.err, if client == "Java" { "" } else { &note });
        tools.run(&format!("produce {client} -K : -X partitioner={client}"), &keyed(40)).ok();
        assert_eq!(placement(&tools, name), placement(&tools, client));
    }
    // Neither a few other keys nor new partitions hide the hash.
    tools.run("produce consistent -K : -X partitioner=java", "a:v\nb:v\nc:v\n").ok();
    tools.out("topics alter consistent --partitions 7");
    tools.out("topics create seven --partitions 7");
    tools.run("produce seven -k new -X partitioner=consistent", "v").ok();
    says(tools.run("produce consistent -k new", "v"), "librdkafka's hash");
    assert_eq!(
        tools.out("consume consistent -e -k new -f %p"),
        tools.out("consume seven -e -f %p")
    );
}

#[test]
fn a_key_follows_its_newest_record_where_no_hash_is_certain() {
    let tools = Tools::start(&[]);
    tools.out("topics create few --partitions 4");
    tools.run("produce few -K : -X partitioner=consistent", &keyed(5)).ok();
    let before = placement(&tools, "few");
    says(tools.run("produce few -K :", &keyed(5)), "their recent records");
    assert_eq!(placement(&tools, "few"), before);

    tools.out("topics create custom --partitions 3");
    tools.run("produce custom --json", &by_number(60)).ok();
    tools.run("produce custom -K :", "k4:v\nk5:v\n").ok();
    for way_out in ["--partition", "-X partitioner="] {
        refuses(&tools.run("produce custom -K :", "k6:v\nnew:v\n"), way_out);
    }
    assert_eq!(placement(&tools, "custom").len(), 60);
    tools.run("produce custom -k new -X partitioner=java", "v").ok();
}

#[test]
fn keys_are_hashed_as_in_java_if_the_topic_cannot_be_read() {
    let broker = TestBroker::builder().start().unwrap();
    run_on(&broker, "topics create t --partitions 6 -c cleanup.policy=compact", "").ok();
    run_on(&broker, "produce t -K : -X partitioner=consistent", &keyed(20)).ok();
    let denied = Effect::error("TOPIC_AUTHORIZATION_FAILED");
    broker.faults().add_rule(Rule::new("Fetch", denied)).unwrap();
    // Rules skip the reads of the command's own client id.
    says(run_on(&broker, "produce t -k a", "v"), "librdkafka's hash");
    says(run_on(&broker, "produce t -k a -X client.id=denied", "v"), "Java's hash");
    let done = run_on(&broker, "produce t -k a --tombstone -X client.id=denied", "");
    says(done, "no other partition was searched");
}

#[test]
fn a_tombstone_deletes_its_key_wherever_that_has_a_value() {
    let tools = Tools::start(&[]);
    tools.out("topics create grown --partitions 2 -c cleanup.policy=compact");
    tools.run("produce grown -K :", &keyed(30)).ok();
    tools.out("topics alter grown --partitions 5");
    tools.run("produce grown -K :", &keyed(30)).ok();
    tools.run("produce grown -k 1790000000000123456 --key-type long", "v").ok();
    let keys = keyed(29).replace(":v", "") + "1790000000000123456\n";
    says(tools.run("produce grown --tombstone", &keys), "where a key still had a value");
    assert!(alive(&tools, "grown").iter().all(|it| it.contains("user-29")));
    assert_eq!(tools.run("produce grown --tombstone", &keys).err, "");

    // With --partition, and in an export, a tombstone is only what it says.
    for partition in 0..3 {
        tools.run(&format!("produce grown -k user-29 -p {partition}"), "v").ok();
    }
    let before = alive(&tools, "grown").len();
    tools.run("produce grown -k user-29 --tombstone -p 0", "").ok();
    tools.run("produce grown --json", r#"{"key":"user-29","value":null,"partition":1}"#).ok();
    assert_eq!(alive(&tools, "grown").len(), before - 2);

    // Only the search knows where a custom partitioner has put an old key.
    tools.out("topics create custom --partitions 3 -c cleanup.policy=compact");
    tools.run("produce custom --json", &by_number(400)).ok();
    tools.run("produce custom -k k1 --tombstone", "").ok();
    assert_eq!((alive(&tools, "custom").len(), placement(&tools, "custom").len()), (399, 400));
}

#[test]
fn a_search_for_deleted_keys_that_fails_is_an_error() {
    let broker = TestBroker::builder().start().unwrap();
    run_on(&broker, "topics create t -c cleanup.policy=compact", "").ok();
    run_on(&broker, "produce t -k a", "v").ok();
    broker.faults().add_rule(Rule::new("Fetch", Effect::error("UNKNOWN_SERVER_ERROR"))).unwrap();
    let flags = "-X client.id=failing -X default.api.timeout.ms=2000 -X request.timeout.ms=2000";
    run_on(&broker, &format!("produce t -k a --tombstone {flags}"), "")
        .fails(1, "may still have a value");
}

#[test]
fn a_search_for_deleted_keys_names_the_limit_that_it_has_reached() {
    let tools = Tools::start(&[]);
    tools.out("topics create t -c cleanup.policy=compact");
    tools.run("produce t -K :", &keyed(9)).ok();
    // Each round adds a tombstone.
    for (records, expected) in [(10, None), (10, Some("it reads at most 10 records"))] {
        let mut producer =
            Producer::new(Client::of(tools.0.address), "t", ProducerSettings::default()).unwrap();
        let options = WriteOptions { deletes_keys: true, ..WriteOptions::default() };
        let mut plan = WritePlan::new(&mut producer, "t", true, None, options).unwrap();
        let tombstone = NewRecord { key: Some(b"user-1"), ..NewRecord::default() };
        plan.send(&mut producer, &InputRecord::typed(tombstone), RecordPlace::of_number(1))
            .unwrap();
        producer.flush().unwrap();
        let gap = plan.finish(&mut producer, SearchLimit { records, time: Duration::MAX });
        assert_eq!(gap.unwrap().as_deref(), expected);
    }
}

#[test]
fn a_key_is_found_among_large_records_and_many_partitions() {
    let tools = Tools::start(&[]);
    for (topic, partitions, size) in [("large", 4, 300_000), ("wide", 40, 1)] {
        tools.out(&format!("topics create {topic} --partitions {partitions}"));
        let line =
            |n: i32| json!({"key": format!("k{n}"), "value": "v".repeat(size), "partition": n});
        let lines = String::from_iter((0..partitions).map(|n| format!("{}\n", line(n))));
        tools.run(&format!("produce {topic} --json"), &lines).ok();
        let keys = String::from_iter((0..partitions).map(|n| format!("k{n}:v\n")));
        tools.run(&format!("produce {topic} -K :"), &keys).ok();
        assert_eq!(placement(&tools, topic).len(), partitions as usize);
    }
}

#[test]
fn binary_numbers_are_written_printed_and_found() {
    let tools = Tools::start(&[]);
    tools.run("produce longs -K : --key-type long", "42:a\n1790000000000123456:b\n-1:c\n").ok();
    tools.run("produce ints -k 1790000000 --key-type int", "d").ok();
    refuses(&tools.run("produce ints -k 17900000000 --key-type int", "e"), "type int");
    says(tools.run("produce longs -k 7", "e"), "as the type long");
    tools.run("produce longs -k 8 --key-type string", "f").ok();
    let printed = "42:a\n1790000000000123456:b\n-1:c\n7:e\n8:f\n";
    assert_eq!(tools.out("consume longs -e -K : --key-type long"), printed);
    assert_eq!(tools.out("consume longs -e -n 1 -f %k"), "\0\0\0\0\0\0\0*");
    assert_eq!(tools.out("consume longs -e -k 1790000000000123456"), "b\n");
    assert_eq!(tools.out("consume ints -e -k 1790000000"), "d\n");
    // This key begins like a schema id.
    tools.run("produce ids -k 5000000000 --key-type long", "g").ok();
    let backup = tools.out("consume ids -e --json");
    tools.out("topics delete ids");
    tools.run("produce ids --json", &backup).ok();
    tools.run("produce copy --json", &tools.out("consume longs -e --json --key-type long")).ok();
    assert_eq!(tools.out("consume copy -e -K : --key-type long"), printed);
    assert_eq!(tools.out(r"consume copy -e -f %K"), "88881");
}

#[test]
fn a_copy_does_not_split_keys() {
    let [source, target] = [Tools::start(&[]), Tools::start(&["num.partitions=3"])];
    for (topic, count) in [("two", 2), ("three", 3), ("six", 6)] {
        for tools in [&source, &target] {
            tools.out(&format!("topics create {topic} --partitions {count}"));
        }
        source.run(&format!("produce {topic} -K : -X partitioner=consistent"), &keyed(24)).ok();
    }
    let [two, six] = ["two", "six"].map(|topic| source.out(&format!("consume {topic} -e --json")));
    assert_eq!(target.run("produce two --json", &two).err, "");
    for (topic, input) in [("six", &two), ("new", &two), ("three --repartition", &six)] {
        says(target.run(&format!("produce {topic} --json"), input), "placed by librdkafka's hash");
    }
    for (topic, like) in [("two", "two"), ("six", "six"), ("three", "three"), ("new", "three")] {
        assert_eq!(placement(&target, topic), placement(&source, like));
    }
    target.run("produce two --json --key same --allow duplicates", &two).ok();
    assert_eq!(placement(&target, "two").len(), 25);
    target.run("produce kept --json --allow split-keys", &two).ok();
    assert_eq!(placement(&target, "kept"), placement(&source, "two"));
    // A new topic gets the partitions of the source, although the input lacks the last two.
    target.run("produce part --json", &source.out("consume six -e --json -p 0,1,2,3")).ok();
    assert_eq!(target.json("topics describe part")[0]["partition_count"], 6);
    // The hash of the target beats that of the source.
    target.out("topics create java --partitions 6");
    target.run("produce java -K :", &keyed(24)).ok();
    says(target.run("produce java --json", &six), "placed by Java's hash");
    assert_eq!(placement(&target, "java").len(), 24);
}

#[test]
fn a_copy_keeps_the_partitions_that_no_hash_has_chosen() {
    let [source, target] = [Tools::with_topic(), Tools::with_topic()];
    source.run("produce t --json", &by_number(60)).ok();
    target.run("produce t --json", &source.out("consume t -e --json")).ok();
    assert_eq!(placement(&target, "t"), placement(&source, "t"));
    // Within one cluster, the source's number of partitions is known.
    source.out("topics create same --partitions 3");
    source.run("produce same --json", &source.out("consume t -e --json -p 1")).ok();
    assert!(placement(&source, "same").iter().all(|it| it.ends_with("=1")));
    source.out("topics create more --partitions 4");
    refuses(&source.run("produce more --json", &source.out("consume t -e --json")), "split-keys");
    source.run("produce more --json --repartition", &source.out("consume t -e --json")).ok();
}

#[test]
fn a_copy_does_not_put_an_old_value_after_a_new_one() {
    let tools = Tools::start(&[]);
    tools.out("topics create one -c retention.ms=-1");
    let line = |partition: i32, time: i64| json!({"topic": "t", "partition": partition, "offset": 0, "timestamp": time, "key": "k", "value": time});
    let [newer, older] = [line(0, 2), line(1, 1)];
    refuses(&tools.run("produce one --json", &format!("{newer}\n{older}\n")), "--sort time");
    tools.run("produce one --json", &format!("{older}\n{newer}\n")).ok();
    assert_eq!(tools.out("consume one -e"), "1\n2\n");
}

#[test]
fn a_dead_letter_returns_to_its_partition() {
    let tools = Tools::with_topic();
    let headers = json!({"kafka_dlt-original-topic": "t", "kafka_dlt-original-partition": base64(&[0, 0, 0, 2])});
    tools.run("produce dead --json", &json!({"value": "v", "headers": headers}).to_string()).ok();
    says(
        tools.run("produce t --json", &tools.out("consume dead -e --json")),
        "original partitions",
    );
    assert_eq!(tools.out("consume t -e -f %p"), "2");
}

#[test]
fn a_live_pipe_follows_the_targets_hash_from_its_first_key() {
    let tools = Tools::start(&[]);
    for (topic, hash) in [("java", "java"), ("same", "librdkafka"), ("t", "librdkafka")] {
        tools.out(&format!("topics create {topic} --partitions 3"));
        tools.run(&format!("produce {topic} -K : -X partitioner={hash}"), &keyed(30)).ok();
    }
    let expected = placement(&tools, "t");
    let count = || tools.out("consume t -e").lines().count();
    for source in ["java", "same"] {
        let both = placement(&tools, source).into_iter().find(|it| expected.contains(it)).unwrap();
        let key = both.split_once('=').unwrap().0;
        let (first, before) = (tools.out(&format!("consume {source} -e --json -k {key}")), count());
        let mut producer = tools.command("produce t --json").stdin(Stdio::piped()).spawn().unwrap();
        let mut pipe = producer.stdin.take().unwrap();
        pipe.write_all(first.as_bytes()).unwrap();
        until(&|| count() > before);
        pipe.write_all(tools.out(&format!("consume {source} -e --json")).as_bytes()).unwrap();
        drop(pipe);
        assert!(producer.wait().unwrap().success());
        assert_eq!((&placement(&tools, "t"), count()), (&expected, before + 31));
    }
}

#[test]
fn a_key_waits_for_the_leaders_that_know_its_hash() {
    let broker = TestBroker::builder().start().unwrap();
    run_on(&broker, "topics create t --partitions 6", "").ok();
    run_on(&broker, "produce t -K : -X partitioner=consistent", &keyed(20)).ok();
    let away = |api| Rule::new(api, Effect::error("NOT_LEADER_OR_FOLLOWER"));
    for api in ["ListOffsets", "Fetch"] {
        broker.faults().add_rule(away(api).times(2)).unwrap();
    }
    says(run_on(&broker, "produce t -k a -X client.id=late", "v"), "librdkafka's hash");
    broker.faults().add_rule(away("Fetch")).unwrap();
    let flags = "-X client.id=late -X request.timeout.ms=1000 -X delivery.timeout.ms=5000";
    let done = run_on(&broker, &format!("produce t -k a {flags}"), "v");
    refuses(&done, "cannot be read");
    assert_eq!(done.err.matches("Waiting to read the recent keys of t: ").count(), 1, "{done:?}");
}
