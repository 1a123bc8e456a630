//! What `ottla produce` takes for a record, what `ottla consume` selects and prints, and copies.

use std::io::{BufRead as _, BufReader, Write as _};
#[cfg(unix)]
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::schemas::{AVRO, PROTOBUF, Registry, ZOE, base64};
use crate::tools::{Finished, Tools, finish, until};

const PRETTY: &str = "{\n  \"name\": \"Zoë\"\n}";

/// Writes to a topic of its own, and returns the notes and the values, each followed by `|`.
#[track_caller]
fn written(tools: &Tools, topic: &str, flags: &str, input: &str) -> (String, String) {
    let done = tools.run(&format!("produce {topic} {flags}"), input);
    let notes = done.err.replace(&format!("Created topic {topic}.\n"), "");
    done.ok();
    (notes, tools.out(&format!("consume {topic} -e -f %s|")))
}

#[test]
fn a_document_is_cut_into_lines_only_on_request() {
    let tools = Tools::start(&[]);
    for input in ["\u{feff}[\r\n1\r\n]", "[ {\n} ]"] {
        tools.run("produce t", input).fails(1, "--array");
    }
    tools.run("produce t --json", PRETTY).fails(1, "leave out --json");
    assert_eq!(tools.out("topics list").trim(), "");
    assert_eq!(written(&tools, "a", "--lines", "{\n}"), (String::new(), "{|}|".into()));
    assert_eq!(written(&tools, "c", "", "[INFO] a\n[]\n{a\n").0, "");
    let (notes, values) = written(&tools, "d", "", &format!("{PRETTY}\n{{}}\n"));
    assert!(notes.contains("each document is one record") && values == format!("{PRETTY}|{{}}|"));
}

#[test]
fn cr_ends_lines_only_on_request_and_in_kafkas_tool() {
    let tools = Tools::start(&[]);
    let hl7 = "MSH|A\rPID|1\r";
    tools.run("produce hl7", hl7).fails(1, "--cr-lines");
    assert_eq!(written(&tools, "hl7", "--lines", hl7), (String::new(), format!("{hl7}|")));
    let mixed = "a\r\rb\r\n\nc\rd\n";
    assert_eq!(written(&tools, "a", "--cr-lines", mixed).1, "a||b||c|d|");
    tools.run("console-producer --topic java", mixed).ok();
    assert_eq!(tools.out("consume java -e -f %s|"), "a||b||c|d|");
    assert_eq!(written(&tools, "json", "--json", "{\"value\":1}\r{\"value\":2}\r").1, "1|2|");
    assert_eq!(written(&tools, "b", "", "a\rb\nc\rd").1, "a\rb|c\rd|");
    assert_eq!(written(&tools, "c", "", "\x08\r\x10").1, "\x08\r\x10|");
    assert_eq!(written(&tools, "e", "", "a\rb").1, "a\rb|");
    tools.run("produce d --lines -X max.request.size=200", &"a\r".repeat(200)).fails(1, "Line 1");
}

#[test]
fn a_blank_line_needs_no_key_separator() {
    let tools = Tools::start(&[]);
    assert_eq!(written(&tools, "a", "-K :", "a:1\n  \t\n\nb:2\n").1, "1|2|");
    assert_eq!(written(&tools, "b", r"-K \t", " \n \t \n").1, " |");
}

#[test]
fn a_value_can_be_any_json() {
    let tools = Tools::start(&[]);
    let value = r#"{"z":1.10,"base64":"AA==","a":[123456789012345678901234567890]}"#;
    tools.run("produce t --json", &format!(r#"{{"key": 7, "value": {value}}}"#)).ok();
    assert_eq!(tools.out("consume t -e -K ="), format!("7={value}\n"));
}

#[test]
fn a_new_topic_gets_the_partitions_of_its_records() {
    let tools = Tools::with_topic();
    tools.run("produce t -K :", &String::from_iter((0..101).map(|n| format!("{n}:v\n")))).ok();
    let lines = tools.out("consume t -e --json");
    tools.run("produce new --json", &lines).ok();
    assert_eq!(records(&tools, "new"), records(&tools, "t"));
    tools.run("produce typo --json", r#"{"value":"","partition":1000}"#).fails(1, "no partition");
    // A partition that appears when others have been written.
    let mut producer = tools.command("produce late --json").stdin(Stdio::piped()).spawn().unwrap();
    writeln!(producer.stdin.as_mut().unwrap(), r#"{{"value":"a","partition":0}}"#).unwrap();
    until(&|| tools.run("consume late -e", "").out == "a\n");
    writeln!(producer.stdin.take().unwrap(), r#"{{"value":"b","partition":3}}"#).unwrap();
    assert!(producer.wait().unwrap().success());
    assert_eq!(tools.out("consume late -e -p 3"), "b\n");
}

#[test]
fn records_older_than_the_retention_are_refused_with_the_remedy() {
    let tools = Tools::start(&["log.retention.hours=168"]);
    tools.out("topics create t");
    let old = "{\"value\":\"new\"}\n{\"value\":\"v\",\"timestamp\":1600000000000}\n".to_owned();
    let refused = tools.run("produce t --json", &old);
    refused.fails(1, "Line 2: the record is older than");
    assert_eq!(tools.out("consume t -e"), "");
    tools.run("produce t --json --allow old-timestamps", &old).ok();
    tools.out(refused.err.split('`').nth(1).unwrap().trim_start_matches("ottla "));
    tools.out("topics create compacted --config cleanup.policy=compact");
    for topic in ["t", "compacted"] {
        assert_eq!(written(&tools, topic, "--json -k k", &old).0, "");
    }
}

#[test]
fn schema_files_need_no_registry() {
    let tools = Tools::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("shop")).unwrap();
    let proto = |body| format!("\u{feff}syntax = 'proto3';\r\n{body}");
    for (name, text) in [
        ("shop/money.proto", proto("message Money { int32 cents = 1; }")),
        (
            "shop/order.proto",
            proto(
                "import 'shop/money.proto'; message Item { Money m = 1; } message Order { Item i = 2; }",
            ),
        ),
        ("two.proto", proto("message A {} message B { int32 n = 1; }")),
        ("lost.proto", proto("import 'gone.proto'; message A { Gone g = 1; }")),
        ("p.avsc", AVRO.into()),
        ("list.avsc", r#"{"type":"array","items":"P"}"#.into()),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let run = |line: &str, input| finish(tools.command(line).current_dir(&directory), input);
    for (topic, file, json, stored) in [
        ("a", "shop/order.proto", r#"{"i":{"m":{"cents":5}}}"#, "\x12\x04\x0a\x02\x08\x05"),
        ("b", "two.proto --message B", r#"{"n":1}"#, "\x08\x01"),
        ("c", "list.avsc --schema-file p.avsc", r#"[{"name":"a"}]"#, "\x02\x02a\0"),
    ] {
        run(&format!("produce {topic} --schema-file {file}"), json).ok();
        assert_eq!(tools.out(&format!("consume {topic} -e -f %s")), stored);
        assert_eq!(run(&format!("consume {topic} -e -f %s --schema-file {file}"), "").ok(), json);
    }
    run("produce k --json --key-schema-file p.avsc", r#"{"key":{"name":"a"},"value":"v"}"#).ok();
    assert_eq!(run("consume k -e -K = --key-schema-file p.avsc", "").ok(), "{\"name\":\"a\"}=v\n");
    run("produce mixed --lines", "\0\0\0\0\x01\x08Zoë\ntext").ok();
    let mixed = run("consume mixed -e --schema-file p.avsc", "");
    assert!(mixed.out == ZOE && mixed.err.contains("offset 1"), "{mixed:?}");
    run("consume b -e --schema-file two.proto", "").fails(1, "one of A, B");
    run("consume b -e --schema-file lost.proto", "").fails(1, "Gone");
    run("produce c --schema-file p.avsc", "{}").fails(1, "does not fit p.avsc");
    run("produce c --schema-file p.avsc --subject s", "").fails(2, "--subject");
    run("consume b -e --message B", "").fails(2, "--schema-file");
}

#[test]
fn each_document_is_a_record() {
    let tools = Tools::start(&[]);
    let input = format!("\u{feff}{PRETTY}\r\n\u{feff}[\"]\"]{{}} 1\n");
    assert_eq!(written(&tools, "a", "--documents", &input).1, format!("{PRETTY}|[\"]\"]|{{}}|1|"));
    assert_eq!(written(&tools, "b", "--documents --json", "{\n\"value\": \"v\"}").1, "v|");
    tools.run("produce c --documents", "{}\n{\n").fails(1, "Document 2: it is not JSON");
    let large = format!("[{:300}] 2", 1);
    tools.run("produce c --documents -X max.request.size=200", &large).fails(1, "Document 1");
    assert_eq!(tools.out("topics list"), "a\nb\n");
}

#[test]
fn each_file_is_a_record() {
    let tools = Tools::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let binary = b"\xff\xfe\r\n\0\n";
    std::fs::write(directory.path().join("binary"), binary).unwrap();
    std::fs::write(directory.path().join("empty"), "").unwrap();
    let run = |line, input| finish(tools.command(line).current_dir(&directory), input);
    if cfg!(unix) {
        run("produce t --file binary empty /dev/stdin", PRETTY).ok();
        run("produce t --file /dev/zero", "").fails(1, "max.request.size");
    } else {
        std::fs::write(directory.path().join("text"), PRETTY).unwrap();
        run("produce t --file binary empty text", "").ok();
    }
    run("produce t --file missing empty", "").fails(1, "missing: ");
    let values = records(&tools, "t").into_iter().map(|record| record["value"].clone());
    assert_eq!(Vec::from_iter(values), [base64(binary), json!(""), json!(PRETTY)]);
}

#[test]
fn options_decide_about_the_encoding_in_a_mixed_topic() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("produce t", "{}").fails(1, "--raw value");
    assert_eq!(registry.out("topics list"), "_schemas\n");
    registry.run("produce t --raw value", ZOE).ok();
    for (line, input) in [
        ("produce t -s t-value --documents", PRETTY),
        #[cfg(unix)]
        ("produce t -s t-value --file /dev/stdin", PRETTY),
        #[cfg(windows)]
        ("produce t -s t-value", ZOE),
        ("produce t", "\0\0\0\0\x01\x08Zoë"),
        ("produce t --json", r#"{"value": null}"#),
        ("produce other", ZOE),
    ] {
        let done = registry.run(line, input);
        assert!(done.code == Some(0) && !done.err.contains("Warning"), "{line}: {done:?}");
    }
    assert_eq!(registry.out("consume t -d -o 1 -n 3 --partial"), ZOE.repeat(3));
}

#[test]
fn a_format_string_chooses_what_is_printed() {
    let tools = Tools::with_topic();
    let headers = json!([{"key": "a", "value": "1"}, {"key": "b", "value": null}]);
    let full = json!({"key": "k", "value": "ä\x1b", "timestamp": 5, "headers": headers});
    tools
        .run(
            "produce t -p 2 --json --allow old-timestamps",
            &format!("{full}\n{{\"value\":null,\"timestamp\":6}}"),
        )
        .ok();
    assert_eq!(
        tools.out(r"consume t -e -f %t,%p,%o,%T,%k,%K,%s,%S,%h\t%%\x41\\\n"),
        "t,2,0,5,k,1,ä\x1b,3,a=1,b=NULL\t%A\\\nt,2,1,6,,-1,,-1,\t%A\\\n"
    );
    tools.run("consume t -f %z", "").fails(2, "--help");
    tools.run("consume t -f %s --json", "").fails(2, "cannot be used with");
}

#[test]
fn reading_ends_before_an_offset_or_a_time() {
    let tools = Tools::with_topic();
    let old = |value, time: i64| json!({"value": value, "timestamp": time}).to_string();
    let lines = old("a", 1_600_000_000_000) + &old("b", 1_700_000_000_000) + r#"{"value":"c"}"#;
    tools.run("produce t -p 1 --json --documents --allow old-timestamps", &lines).ok();
    for (flags, values) in [
        ("--until-offset 2 -o 1", "b"),
        ("--until-offset 2 --last 1", "b"),
        ("--until-offset 9", "abc"),
        ("--until 1h", "ab"),
        ("--until 1700000000000", "a"),
        ("--until 2999-01-01T00:00Z", "abc"),
        ("--until 1h --until-offset 1", "a"),
        ("--until 1h --since 2021-01-01T00:00Z", "b"),
        ("--until-offset 1 -g g", "a"),
        ("--until 1h -g g", "b"),
        ("--until-offset 1 -g g", ""),
    ] {
        assert_eq!(tools.out(&format!("consume t -f %s {flags}")), values, "{flags}");
    }
}

#[test]
fn several_topics_are_read_by_name_or_pattern() {
    let tools = Tools::start(&[]);
    for topic in ["a1", "a2", "ba1"] {
        tools.run(&format!("produce --topic {topic}"), "x\ny\n").ok();
    }
    for (flags, expected) in [
        ("a1 a2 -g g", "a1x a1y a2x a2y"),
        ("a1 a2 ba1 -g g", "ba1x ba1y"),
        ("--topic a1 -t ba1 -t a1 --from-beginning", "a1x a1y ba1x ba1y"),
        ("a1 a2 -p 0 -o 1", "a1y a2y"),
        ("--include a. --last 1", "a1y a2y"),
        ("--include .* --until-offset 1", "a1x a2x ba1x"),
    ] {
        let printed = tools.out(&format!(r"consume -e -f %t%s\n {flags}"));
        let mut lines = Vec::from_iter(printed.lines());
        lines.sort_unstable();
        assert_eq!(lines.join(" "), expected, "{flags}");
    }
    assert!(tools.out("consume a1 a2 -n 1 -v").starts_with("topic=a"));
    tools.run("consume a1 typo -e", "").fails(1, "'typo' does not exist");
    tools.run("consume --include typo -e", "").fails(1, "No topic matches");
    let mut reader = tools.command("consume --include ba.* -n 3 -X metadata.max.age.ms=100");
    let mut reader = reader.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines().map(Result::unwrap);
    lines.next().unwrap();
    tools.run("produce ba2", "new").ok();
    assert_eq!(Vec::from_iter(lines), ["y", "new"]);
    assert!(reader.wait().unwrap().success());
}

#[test]
fn each_topic_is_decoded_in_its_own_context() {
    let registry = Registry::start();
    for (topic, schema, value) in [("a", "\"int\"", "1"), ("b", "\"boolean\"", "true")] {
        registry.run(&format!("schemas register :.{topic}:{topic}-value - -t avro"), schema).ok();
        registry.run(&format!("produce {topic} -s :.{topic}:{topic}-value"), value).ok();
    }
    let printed = registry.out("consume a b -e -d -f %t=%s,");
    assert!(printed.contains("a=1,") && printed.contains("b=true,"), "{printed}");
}

#[test]
fn words_manage_topics_and_groups() {
    let tools = Tools::start(&[]);
    tools.out("topics create a.b");
    tools.out("topics create --partitions 2 a-b");
    tools.out("topics alter a-b --partitions 3");
    assert_eq!(tools.json("topics describe a-b")[0]["partition_count"], 3);
    tools.out("topics delete a.b");
    assert_eq!(tools.out("topics list"), "a-b\n");
    tools.run("topics delete", "").fails(2, "<TOPIC>");
    tools.run("produce a-b", "x").ok();
    tools.out("consume a-b -e -g g");
    assert_eq!(tools.json("groups list")[0]["name"], "g");
    assert_eq!(tools.json("groups describe g")[0]["state"], "Empty");
    tools.out("consumer-groups reset-offsets g --create --topic a-b --to-earliest --execute");
    assert_eq!(tools.out("consume a-b -e -g g"), "x\n");
    tools.out("groups delete g");
    assert_eq!(tools.json("groups list"), json!([]));
    #[cfg(unix)]
    finish(tools.command("list").arg0("kafka-topics.sh"), "").fails(1, "exactly one action");
}

/// By partition, and without the topic's name.
fn records(tools: &Tools, topic: &str) -> Vec<Value> {
    parsed(&tools.out(&format!("consume {topic} -e --json")))
}

fn parsed(lines: &str) -> Vec<Value> {
    let mut all = Vec::from_iter(lines.lines().map(|it| it.parse::<Value>().unwrap()));
    all.iter_mut().for_each(|record| drop(record["topic"].take()));
    all.sort_by_key(|record| record["partition"].as_i64());
    all
}

fn copy(source: &Registry, topic: &str, target: &Registry, flags: &str) -> Finished {
    let lines = source.out(&format!("consume {topic} -e --json"));
    let registries = format!("--schemas-from {} --schema-registry {}", source.url, target.url);
    target.tools.run(&format!("produce {flags} --json {registries}"), &lines)
}

#[test]
fn a_copy_has_the_schemas_and_ids_of_the_target() {
    let [source, target] = [Registry::start(), Registry::start()];
    let with_age = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    let with_city = AVRO.replace("}]", r#"},{"name":"city","type":"string","default":""}]"#);
    let team = r#"{"type":"record","name":"T","fields":[{"name":"lead","type":"P"}]}"#;
    let ranked = team.replace("}]", r#"},{"name":"rank","type":"int","default":0}]"#);
    // Ids and versions differ between the two.
    target.run("schemas register person - -t avro", &with_city).ok();
    source.run("schemas register person - -t avro", AVRO).ok();
    source.run("schemas register person - -t avro", &with_age).ok();
    source.run("schemas register t-key - -t avro", "\"long\"").ok();
    source.run("schemas register t-value - -t avro -r P=person:1", team).ok();
    source.run("schemas register t-value - -t avro -r P=person:2", &ranked).ok();
    source.out("topics create t --partitions 2");
    target.out("topics create u --partitions 2 --config retention.ms=-1");
    target.out("topics create small");
    let line = format!("7={{\"lead\":{}}}", ZOE.trim());
    for version in [2, 1] {
        let subjects = format!("--key-subject t-key -s t-value --schema-version {version}");
        source.run(&format!("produce t -p 1 -K = -H a=b {subjects}"), &line).ok();
    }
    source
        .run(
            "produce t -p 0 --json --raw key --allow old-timestamps",
            r#"{"key":"plain","value":null,"timestamp":5}"#,
        )
        .ok();
    assert_eq!(copy(&source, "t", &target, "u --allow split-keys").err, "");
    let decoded =
        |of: &Registry, topic| parsed(&of.out(&format!("consume {topic} -e -d --json --partial")));
    assert_eq!(decoded(&target, "u"), decoded(&source, "t"));
    assert_ne!(records(&target.tools, "u"), records(&source.tools, "t"));
    let latest = target.json("schemas show u-value");
    assert_eq!((&latest["version"], &latest["schema"]), (&json!(2), &json!(ranked)));
    assert_eq!(latest["references"][0]["version"], 3);
    assert_eq!(target.out("schemas show u-key"), "\"long\"\n");
    copy(&source, "t", &target, "small --allow split-keys").fails(1, "no partition 1");
    // Keys with new ids have other hashes, so they go where the target's producers put them.
    target.out("topics create v --partitions 2 --config retention.ms=-1");
    let address = &target.tools.0.address;
    copy(&source, "t", &target, &format!("v -b {address}")).ok();
    target.run("produce v -K = --key-subject v-key -X partitioner=java", &line).ok();
    let partitions = target.out("consume v -e -d --partial -k 7 -f %p");
    assert!(["000", "111"].contains(&partitions.as_str()), "{partitions}");
}

#[test]
fn a_deleted_version_does_not_become_the_latest_of_a_copy() {
    let [source, target] = [Registry::start(), Registry::start()];
    let with_age = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    source.run("schemas register t-value - -t avro", AVRO).ok();
    source.run("produce t -s t-value", ZOE).ok();
    source.run("schemas register t-value - -t avro", &with_age).ok();
    let mut http = std::net::TcpStream::connect(source.url.trim_start_matches("http://")).unwrap();
    http.write_all(b"DELETE /subjects/t-value/versions/1 HTTP/1.0\r\n\r\n").unwrap();
    assert!(std::io::read_to_string(http).unwrap().contains(" 200 "));
    copy(&source, "t", &target, "t").ok();
    assert_eq!(target.json("schemas show t-value")["schema"], json!(with_age));
    assert_eq!(target.out("consume t -e -d"), source.out("consume t -e -d"));
}

#[test]
fn a_version_that_is_registered_during_a_copy_stays() {
    let [source, target] = [Registry::start(), Registry::start()];
    target.out("topics create t");
    let registries = format!("--schemas-from {} --schema-registry {}", source.url, target.url);
    let mut command = target.tools.command(&format!("produce t --json {registries}"));
    let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
    let with_age = AVRO.replace("}]", r#"},{"name":"age","type":"int","default":0}]"#);
    for (offset, schema) in [AVRO, &with_age].into_iter().enumerate() {
        source.run("schemas register t-value - -t avro", schema).ok();
        source.run("produce t -s t-value", ZOE).ok();
        let line = source.out(&format!("consume t -e --json -o {offset}"));
        producer.stdin.as_ref().unwrap().write_all(line.as_bytes()).unwrap();
        target.out(&format!("consume t -n {}", offset + 1));
    }
    assert!(producer.wait().unwrap().success());
    assert_eq!(target.json("schemas show t-value")["schema"], json!(with_age));
}

#[test]
fn a_copy_replaces_ids_and_guids_in_headers() {
    let [source, target] = [Registry::start(), Registry::start()];
    target.run("schemas register other - -t avro", AVRO).ok();
    source.run("schemas register t-value - -t protobuf", PROTOBUF).ok();
    let guid = source.json("schemas show t-value")["guid"].clone();
    let guid: uuid::Uuid = guid.as_str().unwrap().parse().unwrap();
    for id in [[&[1][..], guid.as_bytes()].concat(), vec![0, 0, 0, 0, 1]] {
        let header =
            json!({"key": "__value_schema_id", "value": base64(&[id, vec![2, 2]].concat())});
        let record = json!({"value": "\x0a\x04Oslo", "headers": [header]});
        source.run("produce t --json", &record.to_string()).ok();
    }
    copy(&source, "t", &target, "t").ok();
    assert_eq!(target.out("consume t -e -d"), "{\"city\":\"Oslo\"}\n".repeat(2));
    assert_eq!(records(&target.tools, "t")[1]["headers"][0]["value"], "\0\0\0\0\x02\x02\x02");
}

#[test]
fn a_copy_names_what_it_cannot_keep() {
    let [source, target] = [Registry::start(), Registry::start()];
    source.run("schemas register t-value - -t avro", AVRO).ok();
    for (topic, id) in [("t", 1_i64), ("unknown", 9)] {
        let key = base64(&(id << 24 | 0x7f).to_be_bytes());
        let record = json!({"key": key, "value": ZOE}).to_string();
        source.run(&format!("produce {topic} --json -s t-value --raw key"), &record).ok();
        copy(&source, topic, &target, topic).fails(1, "--raw key");
        copy(&source, topic, &target, &format!("{topic} --raw key")).ok();
        assert_eq!(records(&target.tools, topic), records(&source.tools, topic));
    }
    target.run("schemas register taken-value - -t avro", "\"int\"").ok();
    // The target has the topic t too, so only its address tells it from the source.
    copy(&source, "t", &target, "taken --raw key").fails(1, "--bootstrap-server names the target");
    let address = &target.tools.0.address;
    let copy = |flags: &str| copy(&source, "t", &target, &format!("{flags} -b {address}"));
    copy("taken --raw key").fails(1, "compatibility level in the target");
    assert!(!target.out("topics list").contains("taken"));
    target.out("topics create late --config message.timestamp.type=LogAppendTime");
    let done = copy("late --raw key");
    assert!(done.code == Some(0) && done.err.contains("get the current time"), "{done:?}");
    copy("late --schemas-from-config /missing").fails(1, "/missing");
}
