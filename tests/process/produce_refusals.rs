//! `ottla produce` gives the right result, or refuses before it writes anything.

use std::io::Write as _;
use std::process::Stdio;

use ottla::TestBroker;
use ottla::faults::{Effect, Rule};
use serde_json::{Value, json};

use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE};
use crate::tools::{Finished, Tools, finish, ottla};

const NOTHING: &str = "Nothing was written.";

#[track_caller]
fn refuses(done: &Finished, way_out: &str) {
    done.fails(1, way_out);
    done.fails(1, NOTHING);
}

/// Returns lines for `-K :` with this many different keys.
fn keyed(count: usize) -> String {
    (0..count).map(|number| format!("user-{number}:v\n")).collect()
}

/// Returns each key of the topic with its partition, sorted and without repetitions.
fn placement(tools: &Tools, topic: &str) -> Vec<String> {
    let printed = tools.out(&format!(r"consume {topic} -e -f %k=%p\n"));
    let mut all = Vec::from_iter(printed.lines().map(str::to_owned));
    all.sort_unstable();
    all.dedup();
    all
}

fn partition_count(tools: &Tools, topic: &str) -> Value {
    tools.json(&format!("topics describe {topic}"))[0]["partition_count"].clone()
}

fn run_on(broker: &TestBroker, line: &str, input: &str) -> Finished {
    finish(&mut ottla(&format!("{line} -b {}", broker.bootstrap_servers())), input)
}

#[test]
fn other_formats_are_not_cut_into_lines() {
    let tools = Tools::start(&[]);
    for line in [r#"{"id":1}:{"name":"a"}"#, r#"{"name":"a"}"#] {
        refuses(&tools.run("produce t -K :", &format!("{line}\n")), "another separator");
    }
    for (flags, input, way_out) in [
        ("", "{\n  \"a\": 1\n}\n", "--documents"),
        ("", "{\"a\": {\"b\": 1}\n}\n", "--documents"),
        ("", "{}\n{}\n[1,\n2]\n", "--array"),
        ("-K =", "k={\n\"a=b\": 1}\n", "--documents"),
        ("", "<?xml version=\"1.0\"?>\n<order/>\n", "--file"),
        ("", "\n\x04Oslo", "--file"),
        ("", "\0\x01\n", "--file"),
        ("", "[{\"a\":1}]\n", "--array"),
        ("", "[ {\"a\":1} ]\n", "--array"),
        ("", "{}\n{\"a\": {}\n}\n", "--documents"),
        ("", "<order><id>1</id>\n</order>\n", "--file"),
        ("", "{\"key\":\"k\",\"value\":\"v\"}\n", "--json"),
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
fn a_copy_does_not_split_keys() {
    let [source, target] = [Tools::start(&[]), Tools::start(&["num.partitions=3"])];
    for (topic, count) in [("two", 2), ("six", 6)] {
        for tools in [&source, &target] {
            tools.out(&format!("topics create {topic} --partitions {count}"));
        }
        source.run(&format!("produce {topic} -K :"), &keyed(24)).ok();
    }
    let two = source.out("consume two -e --json");
    for topic in ["six", "new"] {
        refuses(&target.run(&format!("produce {topic} --json"), &two), "placed for 2");
    }
    assert_eq!(target.out("topics list"), "six\ntwo\n");
    refuses(&target.run("produce two --json --key same", &two), "replaced by --key");
    target.run("produce two --json", &two).ok();
    target.run("produce six --json --repartition", &two).ok();
    for topic in ["two", "six"] {
        assert_eq!(placement(&target, topic), placement(&source, topic));
    }
    target.run("produce six --json --allow split-keys", &two).ok();
    // A new topic gets the partitions of the source, although the input lacks the last two.
    target.run("produce part --json", &source.out("consume six -e --json -p 0,1,2,3")).ok();
    assert_eq!(partition_count(&target, "part"), 6);
}

#[test]
fn a_copy_keeps_the_partitions_that_no_hash_has_chosen() {
    let [source, target] = [Tools::with_topic(), Tools::with_topic()];
    let line =
        |n: i32| json!({"key": format!("k{n}"), "value": "v", "partition": n % 3}).to_string();
    source.run("produce t --json --documents", &String::from_iter((0..30).map(line))).ok();
    target.run("produce t --json", &source.out("consume t -e --json")).ok();
    assert_eq!(placement(&target, "t"), placement(&source, "t"));
    // Within one cluster, the source's number of partitions is known.
    source.run("produce part --json", &source.out("consume t -e --json -p 0")).ok();
    source.out("topics create same --partitions 3");
    source.run("produce same --json", &source.out("consume t -e --json -p 1")).ok();
    source.out("topics create more --partitions 4");
    refuses(&source.run("produce more --json", &source.out("consume t -e --json")), "split-keys");
    source.run("produce keyless", "v").ok();
    let done = source.run("produce more --json", &source.out("consume keyless -e --json"));
    assert!(done.code == Some(0) && done.err.contains("has kept its partition"), "{done:?}");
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
fn a_copy_does_not_mix_two_hashes() {
    let tools = Tools::start(&[]);
    for name in ["murmur2", "consistent"] {
        tools.out(&format!("topics create {name} --partitions 6"));
        tools.run(&format!("produce {name} -K : -X partitioner={name}"), &keyed(24)).ok();
    }
    for (from, to) in [("murmur2", "consistent"), ("consistent", "murmur2")] {
        let copy = tools.out(&format!("consume {from} -e --json"));
        refuses(&tools.run(&format!("produce {to} --json"), &copy), "--repartition");
        tools.run(&format!("produce {from} --json --allow duplicates"), &copy).ok();
        tools.run(&format!("produce {to} --json --repartition -X partitioner={to}"), &copy).ok();
        assert_eq!(placement(&tools, to).len(), 24);
    }
}

#[test]
fn plain_json_is_compared_with_the_brokers_own_registry() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    refuses(&registry.tools.run("produce t", ZOE), "--subject t-value");
    registry.tools.run("produce t --raw value", ZOE).ok();
    registry.tools.run("produce u", ZOE).ok();
}

#[test]
fn a_message_is_assumed_only_if_the_record_fits_no_other() {
    let registry = Registry::start();
    registry.run("schemas register s - -t protobuf", PROTOBUF).ok();
    refuses(&registry.run("produce t -s s", "{}"), "fits both P and Q");
    assert_eq!(registry.run("produce t -s s", ZOE).err, "Created topic t.\n");
}

#[test]
fn keys_are_hashed_as_the_topics_other_producers_do() {
    let tools = Tools::start(&[]);
    // These partitions are those that librdkafka chooses.
    for (name, expected) in
        [("consistent", "2240333300"), ("fnv1a", "1032325454"), ("murmur2", "1225145235")]
    {
        tools.out(&format!("topics create {name} --partitions 6"));
        tools.run(&format!("produce {name} -K : -X partitioner={name}"), &keyed(10)).ok();
        let partitions = placement(&tools, name).into_iter().map(|mut it| it.pop().unwrap());
        assert_eq!(String::from_iter(partitions), expected);
    }
    let tombstones =
        String::from_iter((0..10).map(|number| {
            format!("{}\n", json!({"key": format!("user-{number}"), "value": null}))
        }));
    for name in ["consistent", "fnv1a"] {
        let way_out = format!("-X partitioner={name}_random");
        refuses(&tools.run(&format!("produce {name} --json"), &tombstones), &way_out);
        tools.run(&format!("produce {name} --json {way_out}"), &tombstones).ok();
        assert_eq!(placement(&tools, name).len(), 10);
    }
    tools.run("produce murmur2 --json", &tombstones).ok();
    let copy = tools.out("consume consistent -e --json");
    tools.out("topics create few --partitions 3");
    refuses(&tools.run("produce few --json --repartition", &copy), "-X partitioner=consistent");
    // Neither few keys nor mixed evidence contradict Java's hash for a new key.
    tools.run("produce few -K : -X partitioner=consistent", &keyed(4)).ok();
    tools.run("produce consistent -K : -X partitioner=murmur2_random", &keyed(10)).ok();
    for topic in ["few", "consistent"] {
        tools.run(&format!("produce {topic} -k new"), "v").ok();
        refuses(&tools.run(&format!("produce {topic} --json"), &tombstones), "--partition");
    }
}

#[test]
fn a_key_does_not_miss_the_partition_in_which_it_was_seen() {
    let tools = Tools::start(&[]);
    tools.out("topics create t --partitions 4 -c cleanup.policy=compact");
    tools.run("produce t -K : -X partitioner=consistent", "a:v\nb:v\nc:v\nd:v\ne:v\nf:v\n").ok();
    let before = placement(&tools, "t");
    let way_out = "-X partitioner=consistent_random";
    for flags in ["-k a --tombstone", "--tombstone", "-k a"] {
        tools.run(&format!("produce t {flags}"), "a\n").fails(1, way_out);
        tools.run(&format!("produce t {flags} {way_out}"), "a\n").ok();
    }
    assert_eq!(placement(&tools, "t"), before);

    // New partitions move keys on purpose, but a tombstone would leave the old value.
    tools.out("topics create grown --partitions 1");
    tools.run("produce grown -K :", &keyed(4)).ok();
    tools.out("topics alter grown --partitions 6");
    tools.run("produce grown -K :", &keyed(4)).ok();
    tools.run("produce grown -k user-0 --tombstone", "").fails(1, "--partition 0");
    tools.run("produce grown -k user-0 --tombstone --partition 0", "").ok();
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
fn keys_are_hashed_as_in_java_if_the_topic_cannot_be_read() {
    let broker = TestBroker::builder().start().unwrap();
    run_on(&broker, "topics create t --partitions 6", "").ok();
    run_on(&broker, "produce t -K : -X partitioner=consistent", &keyed(20)).ok();
    refuses(&run_on(&broker, "produce t -k a", "v"), "-X partitioner=");
    let denied = Effect::error("TOPIC_AUTHORIZATION_FAILED");
    broker.faults().add_rule(Rule::new("Fetch", denied)).unwrap();
    // Rules skip the reads of the command's own client id.
    refuses(&run_on(&broker, "produce t -k a", "v"), "-X partitioner=");
    run_on(&broker, "produce t -k a -X client.id=denied", "v").ok();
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
        ("-s s --message P", "--message"),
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
