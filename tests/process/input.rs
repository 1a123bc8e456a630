//! What `ottla produce` refuses to guess, and what it leaves alone when its input is wrong.

use std::io::Write as _;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::schemas::{AVRO, Registry, ZOE};
use crate::tools::{Tools, finish, until};

#[test]
fn a_copy_does_not_go_back_into_its_source() {
    let [team, laptop] = [Registry::start(), Registry::start()];
    team.run("schemas register t-value - -t avro", AVRO).ok();
    team.run("produce t --json", r#"{"value": null}"#).ok();
    team.run("produce t -s t-value", ZOE).ok();
    let export = team.out("consume t -e --json");
    let settings = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&settings, format!("bootstrap.servers={}", team.tools.0.address)).unwrap();
    let copy_of = |input: &str, flags: &str| {
        let mut command =
            team.tools.command(&format!("produce {flags} --json --schemas-from {}", team.url));
        command.env_remove("OTTLA_BOOTSTRAP_SERVER").env("OTTLA_COMMAND_CONFIG", settings.path());
        finish(command.env("OTTLA_SCHEMA_REGISTRY", &laptop.url), input)
    };
    let copy = |flags: &str| copy_of(&export, flags);
    let record: Value = export.lines().last().unwrap().parse().unwrap();
    for (field, other) in [
        ("offset", json!(null)),
        ("partition", json!(null)),
        ("offset", json!(9)),
        ("timestamp", json!(1)),
        ("topic", json!("u")),
        ("value", json!(ZOE)),
    ] {
        let mut filtered = record.clone();
        filtered[field] = other;
        copy_of(&filtered.to_string(), "t").fails(1, "source of the copy");
    }
    copy("t").fails(1, "(from OTTLA_COMMAND_CONFIG) has records with the source's schema ids");
    copy("renamed").fails(1, "source of the copy");
    for registry in [&team.url, &laptop.url] {
        let line =
            format!("produce t --json --schemas-from {} --schema-registry {registry}", team.url);
        team.run(&line, &export).fails(1, "source of the copy");
    }
    assert_eq!(laptop.out("schemas list --json").trim(), "[]");
    // The ids are the same in both registries, so the second run finds equal records.
    for _ in 0..2 {
        let done = copy(&format!("t -b {}", laptop.tools.0.address));
        assert_eq!(done.cluster, Some(laptop.tools.0.address.to_string()));
        done.ok();
    }
    assert_eq!(laptop.out("consume t -e -d"), format!("null\n{ZOE}").repeat(2));
    copy("t").fails(1, "source of the copy");
    assert_eq!(team.out("consume t -e --json"), export);
    assert_eq!(team.out("topics list"), "_schemas\nt\n");
    // The variable can also name the real target.
    std::fs::write(&settings, format!("bootstrap.servers={}", laptop.tools.0.address)).unwrap();
    copy_of(&json!({"value": record["value"]}).to_string(), "t").ok();
    team.run("produce t --json", &export).fails(1, "has these records already");
    team.run("produce t --json --allow duplicates", &export).ok();
}

#[test]
fn no_topic_is_created_for_input_that_fails() {
    let tools = Tools::start(&[]);
    for (flags, input, reason) in [
        ("--json", "\nError: no such topic\n{\"value\":1,\"partition\":1}", "Line 2"),
        ("--json", r#"[{"vlaue":1,"partition":1}]"#, "Record 1 (line 1): unknown field"),
        ("--json", r#"{"value":1,"partition":-1}"#, "no partition -1"),
        ("--array", "{}", "expected a JSON array"),
        ("-K :", "a", "separator"),
        ("--input missing.txt", "", "missing.txt: "),
        ("--file missing.txt", "", "missing.txt: "),
    ] {
        tools.run(&format!("produce t {flags}"), input).fails(1, reason);
    }
    assert_eq!(tools.out("topics list").trim(), "");
    tools.run("produce t --json", r#"[{"value":"a"}, {"value":"b","partition":2}]"#).ok();
    assert_eq!(tools.json("topics describe t")[0]["partition_count"], 3);
}

#[test]
fn an_empty_input_creates_its_topic_which_a_later_copy_does_not_change() {
    let tools = Tools::start(&["log.retention.hours=168"]);
    for (words, input) in [
        ("a --json", ""),
        ("b --json", "\n"),
        ("c --json", "[]"),
        ("d --documents", ""),
        ("e --array", "[]"),
    ] {
        tools.run(&format!("produce {words}"), input).ok();
    }
    assert_eq!(tools.out("topics list"), "a\nb\nc\nd\ne\n");
    tools.run("produce a --json", r#"{"value":"a","partition":2}"#).fails(1, "adds partitions");
    assert_eq!(tools.json("topics describe a")[0]["partition_count"], 1);
}

#[test]
fn text_is_a_decimal_only_if_it_is_a_plain_number() {
    let registry = Registry::start();
    let schema = r#"["null", {"type":"bytes","logicalType":"decimal","precision":6,"scale":2}]"#;
    registry.run("schemas register t-value - -t avro", schema).ok();
    let avro = "{\"bytes\":\"2\"}\n{\"bytes\":\"\\t3\"}\n{\"bytes\":\"\\u0003ç\"}\nnull\n";
    registry.run("produce t -s t-value --avro-json", avro).ok();
    assert_eq!(registry.out("consume t -e --decode"), "0.50\n23.55\n9.99\nnull\n");
    assert_eq!(registry.out("consume t -e --avro-json"), avro);
    registry.run("produce u -s t-value", r#""\t3""#).fails(1, "use --avro-json");
    let digits = "1.5\n\"2\"\n\"23.55\"";
    registry.run("produce u -s t-value", digits).ok();
    assert_eq!(registry.out("consume u -e --decode"), "1.50\n2.00\n23.55\n");
    let bytes = registry.run("produce u -s t-value --avro-json", "\"23.55\"");
    bytes.fails(1, "does not fit its precision");
    registry.run("produce plain --avro-json", "1").fails(2, "Avro schema");
    let two_ids = "\0\0\0\0\x01\0\n\0\0\0\0\x07\0";
    registry.run("produce t --lines", two_ids).fails(1, "the schema id 7");
}

#[test]
fn an_avro_container_needs_a_schema_and_has_one() {
    let tools = Tools::start(&[]);
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/formats/src/reader");
    let run = |line| finish(tools.command(line).current_dir(folder), "");
    run("produce t -i strings.avro").fails(1, "is an Avro container");
    run("produce t -i strings.avro --schema-file strings.avro").ok();
    assert_eq!(tools.out("consume t -e -f %s|"), "\x02a|\x02b|\x0alämp|");
}

#[test]
fn commands_read_a_properties_file_as_the_broker_does() {
    let tools = Tools::start(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"# M\xfcller\nclient.id=b\xfcro").unwrap();
    finish(tools.command("produce t --command-config").arg(file.path()), "a").ok();
    let report = finish(tools.command("report").env("OTTLA_COMMAND_CONFIG", file.path()), "");
    assert!(report.out.contains("büro"), "{report:?}");
}

#[test]
fn cr_ends_lines_of_json_only_on_request() {
    let tools = Tools::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("n.avsc"), r#""int""#).unwrap();
    let run = |line| finish(tools.command(line).current_dir(&directory), "1\r2\r");
    run("produce t --schema-file n.avsc").fails(1, "--cr-lines");
    run("produce t --schema-file n.avsc --cr-lines").ok();
    assert_eq!(tools.out("consume t -e -f %s|"), "\x02|\x04|");
}

#[test]
fn files_take_the_place_of_pipes() {
    let tools = Tools::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let run = |line| finish(tools.command(line).current_dir(&directory), "not this");
    std::fs::write(directory.path().join("in"), b"\xff\xfel\0\xe4\0m\0p\0\r\0\n\0").unwrap();
    run("produce t --input in").ok();
    assert_eq!(run("consume t -e --output out").ok(), "");
    run("consume t -e --output json").fails(2, "use --json");
    run("consume typo -e --output out").fails(1, "does not exist");
    assert_eq!(std::fs::read_to_string(directory.path().join("out")).unwrap(), "lämp\n");
    run("consume t -e --output missing/out").fails(1, "missing/out: ");
    assert!(tools.run("produce t --array", r#"[{"key":1,"value":2}]"#).err.contains("--json"));
    assert!(tools.run("produce t", "\x1f\0\n\x08").err.contains("--file writes a file whole"));
}

#[test]
fn an_odd_line_does_not_end_a_stream() {
    let tools = Tools::start(&[]);
    let mut producer = tools.command("produce logs").stdin(Stdio::piped()).spawn().unwrap();
    let mut log = producer.stdin.take().unwrap();
    log.write_all(b"started\n").unwrap();
    until(&|| tools.run("consume logs -e", "").out == "started\n");
    let odd = "{\n  \"a\": 1\n}\n10%\r100%\r\n</order>\n\0\x08\n[{\"a\":1}]\n";
    log.write_all(odd.as_bytes()).unwrap();
    drop(log);
    assert!(producer.wait().unwrap().success());
    assert_eq!(tools.out("consume logs -e"), format!("started\n{}", odd.replace("\r\n", "\n")));
}

#[test]
fn ordinary_text_needs_no_option() {
    let (tools, file) = (Tools::start(&[]), tempfile::NamedTempFile::new().unwrap());
    let run = |line: &str, input: &[u8]| {
        std::fs::write(&file, input).unwrap();
        finish(tools.command(&format!("produce {line} --input")).arg(file.path()), "")
    };
    for (line, input, note, values) in [
        ("a", &b"\na\r\n\r\n \n\n"[..], "Skipped 4 empty lines.", "a|"),
        ("b --lines", b"a\n\n", "Created topic b.\n", "a||"),
        ("c --key k", b"\n", "Created topic c.\n", "|"),
        (
            "d",
            b"{\"key\":\"k\",\"value\":\"v\"}\n",
            "add --json",
            "{\"key\":\"k\",\"value\":\"v\"}|",
        ),
        ("e", b"{\"broken\":\n", "Created topic e.\n", "{\"broken\":|"),
    ] {
        let done = run(line, input);
        assert!(done.code == Some(0) && done.err.contains(note), "{done:?}");
        assert_eq!(tools.out(&format!("consume {} -e -f %s|", &line[..1])), values);
    }
    run("latin", b"name;city\r\nZo\xeb;K\xf6ln\r\n").ok();
    assert_eq!(
        tools.command("consume latin -e").output().unwrap().stdout,
        b"name;city\nZo\xeb;K\xf6ln\n"
    );
    for flags in ["", "--json", "--array", "--lines"] {
        run(&format!("packed {flags}"), b"\x1f\x8b\x08\0\0\n").fails(1, "gzip");
    }
}

#[test]
fn a_file_is_checked_to_its_end_before_the_first_write() {
    let tools = Tools::start(&[]);
    tools.out("topics create t --config max.message.bytes=1000");
    let lines = |last: &str| format!("{}{last}\n", "k:v\n".repeat(300_000));
    for (flags, input, reason) in [
        ("-K :", lines("v"), "Line 300001: the key separator"),
        ("", format!("a\nb\n{}\n", "x".repeat(2000)), "Line 3: "),
        ("", format!("a\nb\n{}\n", "x".repeat(2_000_000)), "Line 3: "),
        ("", "{\n}\n{\n}\n{\n".into(), "Document 3: "),
    ] {
        let done = tools.run(&format!("produce t {flags}"), &input);
        done.fails(1, reason);
        done.fails(1, "Nothing was written.");
    }
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("small"), "a").unwrap();
    std::fs::write(directory.path().join("large"), vec![0; 2_000_000]).unwrap();
    finish(tools.command("produce t --file small large").current_dir(&directory), "")
        .fails(1, "large: ");
    assert_eq!(tools.out("consume t -e"), "");
}
