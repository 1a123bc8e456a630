//! Folders as people write them, and as a release has exported one.

use ottla_config::table;
use ottla_records::batch::batches;
use ottla_records::record::Records;
use ottla_system::sys::random::Random;
use ottla_types::Timestamp;

use super::names::{FileNames, decoded};
use super::subjects::as_file;
use super::*;

const USER: &str = r#"{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}"#;
const TWO_MESSAGES: &str =
    "syntax = \"proto3\"; message A { int32 a = 1; } message B { int32 b = 1; }";

/// A line for each record, group and warning.
fn load(path: &Path) -> Result<Vec<String>> {
    let folder = Folder::open(path, table())?;
    let mut lines = Vec::new();
    for topic in folder.topics.values() {
        let is_compacted = topic.definition.settings.iter().any(|it| it.1 == "compact");
        let target = Target {
            partitions: topic.definition.partitions.max(1),
            is_compacted,
            has_append_time: false,
            max_plain_bytes: usize::MAX,
        };
        let warnings = folder.read_records(topic, target, Timestamp(7), &mut |chunk| {
            for batch in batches(&chunk.batches).map(Result::unwrap) {
                for record in Records::new(batch.header(), batch.payload()).map(Result::unwrap) {
                    let [key, value] =
                        [record.key, record.value].map(|it| it.unwrap_or(b"-").escape_ascii());
                    lines.push(format!("{} {} {key} {value}", chunk.name, record.timestamp.0));
                }
            }
            lines.extend(
                chunk
                    .groups
                    .iter()
                    .map(|(group, read)| format!("{} {group} after {read}", chunk.name)),
            );
            Ok(())
        })?;
        lines.extend(warnings);
    }
    Ok([lines, folder.warnings].concat())
}

/// The topic `t` exists unless the files say otherwise.
fn of(files: &[(&str, &str)]) -> Result<Vec<String>> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [(TOPICS, "t:1")].iter().chain(files) {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    load(folder.path())
}

#[test]
fn only_comments_may_have_invalid_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let with = |name: &str, bytes: &[u8]| {
        fs::write(folder.path().join(name), bytes).unwrap();
        load(folder.path())
    };
    let error = with(TOPICS, b"# M\xfcller\nb\xfcro:1").unwrap_err();
    assert!(error.ends_with("topics.txt: line 2 is not UTF-8"), "{error}");
    assert_eq!(with(TOPICS, b"# M\xfcller\nt:1"), Ok(Vec::new()));
    let error = with(OFFSETS, b"a,t,0,0\nb\xfcro,t,0,0").unwrap_err();
    assert!(error.ends_with("offsets.csv: line 2 is not UTF-8"), "{error}");
}

#[test]
fn json_is_encoded_and_exported_bytes_are_not() {
    let records = r#"{"key": "k", "value": {"name": "a"}}
        {"key": {"base64": "/w=="}, "value": "\u0000\u0000\u0000\u0000\u0002\u0002b", "timestamp": 1}
        {"value": null}
        {"offset": 9, "value": "broken"}"#;
    let lines = of(&[
        ("schemas/t-key.avsc", r#""string""#),
        ("schemas/t-value.avsc", USER),
        ("records/t.jsonl", records),
    ])
    .unwrap();
    let expected = [
        r"t-0 7 \x00\x00\x00\x00\x01\x02k \x00\x00\x00\x00\x02\x02a",
        r"t-0 1 \xff \x00\x00\x00\x00\x02\x02b",
        "t-0 7 - -",
        "t-0 7 - broken",
    ];
    assert_eq!(lines[..4], expected);
    assert!(lines[4].contains("line 4: the value has no id of t-value"), "{lines:?}");
}

#[test]
fn a_protobuf_file_has_its_imports_and_a_chosen_message() {
    let main =
        "syntax = \"proto3\"; import \"shop/parts.proto\"; message X {} message Y { B part = 1; }";
    let lines = of(&[
        ("schemas/shop/parts.proto", TWO_MESSAGES),
        ("schemas/t-value.proto", main),
        (SUBJECTS, r#"{"subject": "t-value", "message": "Y"}"#),
        ("records/t.json", r#"[{"value": {"part": {"b": 3}}}]"#),
    ]);
    assert_eq!(lines.unwrap(), [r"t-0 7 - \x00\x00\x00\x00\x02\x02\x02\n\x02\x08\x03"]);
}

#[test]
fn a_mistake_names_its_file_and_line() {
    let version = |number, schema| {
        format!(r#"{{"subject": "s", "version": {number}, "id": 1, "schema": "\"{schema}\""}}"#)
            + "\n"
    };
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[(TOPICS, "# c\na:0")], "topics.txt, line 2: topic a cannot have"),
        (&[(TOPICS, "a\n\na")], "topics.txt, line 3: line 1 has a already"),
        (
            &[(TOPICS, "a retention=1")],
            "line 1: there is no setting retention; did you mean retention.ms?",
        ),
        (&[(TOPICS, "a retention.ms=soon")], "line 1: Invalid value soon"),
        (
            &[(TOPICS, "a retention.ms=1d retention.bytes=1G")],
            "line 1: retention.bytes: '1G' could be",
        ),
        (&[(TOPICS, "a partitions=3")], "line 1: there is no setting partitions"),
        (&[(SUBJECTS, r#"{"subject": "s", "message": "A"}"#)], "line 1: there is no subject s"),
        (&[("records/u.jsonl", "")], "u.jsonl: topics.txt has no topic"),
        (&[("records/t.csv", "")], "t.csv: expected a file"),
        (
            &[("records/t.jsonl", "{\"value\": 1}\n\n{\"vlaue\": 1}")],
            "t.jsonl, line 3: unknown field",
        ),
        (
            &[("records/t.jsonl", r#"{"value": 1, "partition": -1}"#)],
            "line 1: the topic has no partition -1",
        ),
        (
            &[(TOPICS, "t:1::compact"), ("records/t.jsonl", r#"{"value": 1}"#)],
            "line 1: a record of a compacted",
        ),
        (
            &[("schemas/t-value.avsc", USER), ("records/t.jsonl", r#"{"value": "a"}"#)],
            "line 1: the value does not fit",
        ),
        (
            &[("schemas/t-value.proto", TWO_MESSAGES), ("records/t.jsonl", r#"{"value": {}}"#)],
            r#""message": "NAME""#,
        ),
        (&[("schemas/t-value.avsc", "{\n\"type\" 1}")], "line 2"),
        (&[(OFFSETS, "g,t,0,1\ng,t,1,1")], "offsets.csv, line 2: the topic has no partition 1"),
        (&[(OFFSETS, "g,t,0,1\ng,t,0,2")], "offsets.csv, line 2: the group has an offset"),
        (
            &[(SUBJECTS, &(version(1, "int") + &version(2, "long")))],
            "subjects.jsonl, line 2: version 1 of s has the id 1",
        ),
        (&[(SUBJECTS, r#"{"subject": "s", "id": 1, "file": "x.avsc"}"#)], "line 1: expected both"),
        (
            &[(SUBJECTS, r#"{"config": {"compatibility": "NONE"}}"#)],
            "line 1: expected compatibilityLevel",
        ),
    ];
    for (files, expected) in cases {
        let error = of(files).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// Loads records with these versions of `t-value`, which get the ids from 1 on.
fn with_versions(schemas: &[(&str, &str)], records: &str) -> Result<Vec<String>> {
    let lines = (1..).zip(schemas).map(|(id, (kind, schema))| {
        let line = serde_json::json!(
            {"subject": "t-value", "version": id, "id": id, "schemaType": kind, "schema": schema}
        );
        format!("{line}\n")
    });
    let other = r#"{"subject": "other", "version": 1, "id": 9, "schema": "\"long\""}"#;
    of(&[(SUBJECTS, &(lines.collect::<String>() + other)), ("records/t.jsonl", records)])
}

const VERSIONS: [(&str, &str); 4] = [
    ("AVRO", USER),
    ("PROTOBUF", "syntax = \"proto3\"; message A { string a = 1; } message B { int32 b = 1; }"),
    ("JSON", r#"{"properties": {"name": {"type": "string"}, "n": {"type": "integer"}}}"#),
    ("AVRO", r#""string""#),
];

#[test]
fn a_decoded_part_is_encoded_by_the_schema_of_its_id() {
    for (record, expected) in [
        (r#""value": {"name": "Bergen"}, "value_schema": {"id": 1}"#, r"\x01\x0cBergen"),
        (r#""value": "a", "offset": 1, "value_schema": {"id": 4}"#, r"\x04\x02a"),
        (
            r#""value": {"b": 3}, "value_schema": {"id": 2, "message": "B"}"#,
            r"\x02\x02\x02\x08\x03",
        ),
        (
            r#""value": {"name": "ë", "n": {"$number": "9007199254740993"}}, "value_schema": {"id": 3, "style": "python"}"#,
            r#"\x03{\"name\": \"\\u00eb\", \"n\": 9007199254740993}"#,
        ),
        (
            r#""value": {"x": 1}, "value_schema": {"id": 3, "additionalProperties": true}"#,
            r#"\x03{\"x\":1}"#,
        ),
    ] {
        let lines = with_versions(&VERSIONS, &format!("{{{record}}}")).unwrap();
        assert_eq!(lines, [format!(r"t-0 7 - \x00\x00\x00\x00{expected}")]);
    }
    let records = r#"{"value": null, "value_schema": {"id": 1}, "key": "9007199254740993", "key_schema": {"id": 9}}
        {"value": {"b": 3}, "value_schema": {"id": 2, "message": "B"}, "headers": {"__value_schema_id": {"base64": "AAAAAAICAg=="}}}
        {"value": 1, "value_schema": {"id": 9}}"#;
    let lines = with_versions(&VERSIONS, records).unwrap();
    assert_eq!(
        lines[..2],
        [r"t-0 7 \x00\x00\x00\x00\t\x82\x80\x80\x80\x80\x80\x80  -", r"t-0 7 - \x08\x03"]
    );
    assert!(lines[3].contains("line 3: schema 9 of the value is a version of other"), "{lines:?}");
}

#[test]
fn a_mistake_in_a_decoded_part_names_its_line_and_field() {
    const GUID: &str = r#"{"id": "e1dd9a1e-f98b-451b-5369-0370b393966b"}"#;
    for (value, schema, expected) in [
        (
            r#"{"nmae": "a"}"#,
            r#"{"id": 1}"#,
            "does not fit schema 1: /nmae: the schema has no such",
        ),
        (r#"{"name": 1}"#, r#"{"id": 1}"#, "/name: expected string"),
        (r#"{"c": 1}"#, r#"{"id": 2, "message": "B"}"#, "B has no field 'c'"),
        ("{}", r#"{"id": 2}"#, "add \"message\" beside the id, one of A, B"),
        (r#"{"nmae": "a"}"#, r#"{"id": 3}"#, "lists no property \"nmae\""),
        (r#"{"n": {"$number": "x"}}"#, r#"{"id": 3}"#, "/n: expected a number"),
        ("{}", r#"{"id": 5}"#, "the folder lacks schema 5"),
        ("{}", r#"{"id": 1, "style": "java"}"#, "only for a JSON Schema"),
        ("{}", r#"{"id": 3, "style": "go"}"#, "only for Avro"),
        ("{}", r#"{"id": 3, "message": "A"}"#, "only a Protobuf schema"),
        ("{}", r#"{"id": 3, "sytle": "java"}"#, "in `value_schema`: unknown field `sytle`"),
        ("{}", "3", "expected an object such as"),
        (r#"{"base64": ""}"#, r#"{"id": 3}"#, "needs no `value_schema`"),
        ("1", GUID, "needs the header __value_schema_id"),
        (
            r#""a", "headers": {"__value_schema_id": {"base64": "AAAAAAE="}}"#,
            r#"{"id": 4}"#,
            "names another schema",
        ),
    ] {
        let records = format!("\n{{\"value\": {value}, \"value_schema\": {schema}}}");
        let error = with_versions(&VERSIONS, &records).unwrap_err();
        assert!(error.contains("t.jsonl, line 2: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn bytes_that_do_not_fit_their_schema_load_with_one_warning() {
    let line = |value: &str| format!(r#"{{"value": "\u0000\u0000\u0000\u0000{value}"}}"#) + "\n";
    for (value, expected) in [
        (r"\u0001\bOslo", "2 bytes follow the end"),
        (r"\u0002\u0000\n\u0004Oslo", "the data ends within a value"),
        (r#"\u0003{\"name\": \"Oslo\"}"#, "/name: expected string"),
    ] {
        let edited = line(&value.replace(r#"\"Oslo\""#, "1").replace("Oslo", "Bergen"));
        // The folder lacks the second id, and the last key is a number.
        let fitting = line(value)
            + &line(r"\u0008x")
            + r#"{"key": {"base64": "AAAAAAH///8="}, "value": null}"#;
        assert_eq!(with_versions(&VERSIONS, &fitting).unwrap().len(), 3);
        let lines = with_versions(&VERSIONS, &(line(value) + &edited + &edited)).unwrap();
        let [_, _, _, warning] = &lines[..] else { panic!("{lines:?}") };
        assert!(warning.contains("line 2: the bytes of the value do not fit"), "{warning}");
        assert!(warning.contains(expected), "{warning}");
    }
}

#[test]
fn what_is_left_out_has_a_warning() {
    let lines = of(&[
        (TOPICS, "t confluent.tier.enable=true write.caching=true"),
        ("offset.csv", ""),
        ("README.md", ""),
    ])
    .unwrap();
    assert_eq!(lines.len(), 3, "{lines:?}");
}

#[test]
fn what_editors_and_windows_leave_behind_is_skipped() {
    let record = r#"{"value": {"name": "a"}}"#;
    let files = [(TOPICS, "t:1"), ("schemas/t-value.avsc", USER), ("records/t.jsonl", record)];
    let expected = of(&files).unwrap();
    for ending in [".bak", ".BAK", ".orig", ".rej", ":Zone.Identifier", "\u{f03a}Zone.Identifier"] {
        let names = files.map(|(name, _)| format!("{name}{ending}"));
        let leftovers = names.each_ref().map(|name| (name.as_str(), "[ZoneTransfer]"));
        assert_eq!(of(&[files, leftovers].concat()).unwrap(), expected, "{ending}");
    }
}

#[test]
fn a_schema_that_was_meant_for_records_is_not_passed_over_silently() {
    for (file, schema, expected) in [
        ("schemas/t.avsc", USER, "name its file t-value"),
        ("schemas/t-value/1.avsc", USER, "1.avsc: it is not read"),
        ("schemas/t-value.schema.json", "{}", r"\x00\x00\x00\x00\x01{"),
    ] {
        let lines =
            of(&[(file, schema), ("records/t.jsonl", r#"{"value": {"name": "a"}}"#)]).unwrap();
        assert!(lines.concat().contains(expected), "{lines:?}");
    }
}

#[test]
fn a_group_keeps_its_unread_records_whatever_the_gaps() {
    let random = Random::from_seed(1);
    for _ in 0..50 {
        let offsets = Vec::from_iter((0..12).filter(|_| random.below(2) == 0));
        let records =
            Vec::from_iter(offsets.iter().map(|it| format!(r#"{{"offset": {it}, "value": ""}}"#)));
        let committed = random.below(14);
        let lines = of(&[
            ("records/t.jsonl", &records.join("\n")),
            (OFFSETS, &format!("g,t,0,{committed}")),
        ])
        .unwrap();
        let read = offsets.iter().filter(|it| **it < committed).count();
        assert_eq!(lines.last(), Some(&format!("t-0 g after {read}")));
    }
}

#[test]
fn file_names_are_distinct_without_their_case_and_decode() {
    let random = Random::from_seed(2);
    let parts = ["a", "A", ".", "/", "%41", "é", "con", "1", ":"];
    let name =
        |_| (0..=random.below(3)).map(|_| parts[random.below(9) as usize]).collect::<String>();
    let all = SortedSet::from_iter((0..2000).map(name));
    let names = FileNames::new(&mut all.iter());
    let mut seen = SortedSet::new();
    for name in &all {
        let file = names.encoded(name);
        assert_eq!(decoded(&file), *name);
        assert!(seen.insert(file.to_lowercase()) && !file.contains(['/', ':']), "{file}");
        assert!(
            !file.ends_with('.') && !matches!(file.split('.').next(), Some("" | "con")),
            "{file}"
        );
    }
}

#[test]
fn a_schema_gets_a_file_only_if_that_gives_its_text_back() {
    let (ending, file) =
        as_file("JSON", r#"{"title":"a, {b}","required":[],"enum":["x"]}"#).unwrap();
    assert_eq!(
        (ending, &*file),
        (
            "json",
            "{\n  \"title\": \"a, {b}\",\n  \"required\": [],\n  \"enum\": [\n    \"x\"\n  ]\n}\n"
        )
    );
    for (kind, text) in
        [("JSON", r#"{"type": "object"}"#), ("AVRO", "{"), ("PROTOBUF", "message A {}\r\n")]
    {
        assert_eq!(as_file(kind, text), None);
    }
}

#[test]
fn damaged_files_never_panic() {
    let random = Random::from_seed(3);
    let files = [
        (TOPICS, "t:2 retention.ms=5\n"),
        (
            SUBJECTS,
            r#"{"subject":"t-value","version":1,"id":4,"file":"schemas/t/1.avsc","config":{}}"#,
        ),
        ("schemas/t/1.avsc", USER),
        ("records/t.jsonl", r#"{"partition":1,"offset":9223372036854775807,"value":{"name":"a"}}"#),
        (OFFSETS, "\"g\",t,1,3\n"),
    ];
    let mut refused = 0;
    for _ in 0..300 {
        let (name, text) = files[random.below(5) as usize];
        let mut text = text.to_owned();
        let at = random.below(text.len() as u64) as usize;
        text.replace_range(
            at..=at,
            ["", "\n", "\"", "-1", "é", "[", "9", ","][random.below(8) as usize],
        );
        refused += usize::from(of(&[&files[..], &[(name, &text)]].concat()).is_err());
    }
    assert!((100..300).contains(&refused), "{refused}");
}

/// `exported/` is a part of what the first release of `ottla export` has written. Never edit it.
#[test]
fn a_folder_of_the_first_release_opens_whole() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/folder/exported");
    let lines = load(&path).unwrap();
    assert_eq!(lines.len(), 30 + 7, "its records and offsets, and no warning: {lines:#?}");
    for expected in
        [r"orders-0 1798904264108 131 \x00\x00\x00\x00\x06\x86\x02", "payments-0 billing after 2"]
    {
        assert!(lines.iter().any(|it| it == expected), "{lines:#?}");
    }
    let folder = Folder::open(&path, table()).unwrap();
    assert_eq!(folder.topics.len(), 12);
    for (target, expected) in [
        ("/config", "FULL"),
        ("/config/unchecked-value", "NONE"),
        ("/subjects/unchecked-value/versions", "[1,3]"),
        ("/schemas/ids/3/schema", r#"{"name":"it","type":"string"}"#),
        ("/subjects/shop%2FPrice/versions/1/referencedby", "[6]"),
        ("/subjects/empty-value/versions/1", r#"{"owner":"shop"}"#),
        ("/contexts", ".other"),
    ] {
        let body =
            String::from_utf8(folder.subjects.registry.respond("GET", target, b"").body).unwrap();
        assert!(body.contains(expected), "{target}: {body}");
    }
}

#[test]
fn a_schema_without_an_id_takes_none_from_the_saved_records_of_another_subject() {
    let saved = r#"{"offset": 0, "value": "\u0000\u0000\u0000\u0000\u0001\u0002x"}"#;
    for (schema, encoded, warning) in [
        ("schemas/u-value.avsc", Some(r"\x00\x00\x00\x00\x02"), "cannot be decoded"),
        ("schemas/t-value.avsc", None, "only by the order"),
        ("schemas/User.avsc", None, "only by the order"),
    ] {
        let user = ("records/u.jsonl", r#"{"value": {"name": "z"}}"#);
        let lines = of(&[(TOPICS, "t:1\nu:1"), ("records/t.jsonl", saved), user, (schema, USER)]);
        let text = lines.unwrap().join("\n");
        assert!(text.contains(warning) && encoded.is_none_or(|it| text.contains(it)), "{text}");
    }
}

#[test]
fn a_key_with_a_window_fits_its_schema() {
    for (suffix, fits) in [(8, true), (12, true), (16, true), (2, false)] {
        let key = format!(r"\u0000\u0000\u0000\u0000\u0001\u0002x{}", "w".repeat(suffix));
        let line = format!(r#"{{"key": "{key}", "value": null}}"#);
        let lines = of(&[("records/t.jsonl", &line), ("schemas/t-key.avsc", USER)]).unwrap();
        assert_eq!(lines.iter().all(|it| !it.contains("do not fit")), fits, "{lines:?}");
    }
}

#[test]
fn an_offset_that_goes_back_past_a_group_gets_a_warning() {
    let records = "{\"offset\": 9, \"value\": 1}\n{\"offset\": 2, \"value\": 2}";
    for (offsets, warns) in [("g,t,0,5", true), ("g,t,0,1", false), ("g,t,0,10", false)] {
        let lines = of(&[("records/t.jsonl", records), (OFFSETS, offsets)]).unwrap();
        assert_eq!(lines.iter().any(|it| it.contains("line 2: the offset is")), warns, "{lines:?}");
    }
}

#[test]
fn metadata_without_an_offset_gets_a_warning() {
    let line = r#"{"group": "g", "topic": "t", "partition": 0, "metadata": "m"}"#;
    for (offsets, warns) in [("g,t,0,5", false), ("h,t,0,5", true)] {
        let lines = of(&[(OFFSET_METADATA, line), (OFFSETS, offsets)]).unwrap();
        assert_eq!(lines.iter().any(|it| it.contains("no such offset")), warns, "{lines:?}");
    }
    assert!(
        of(&[(OFFSET_METADATA, "{\"grup\": 1}")]).unwrap_err().contains("line 1: unknown field")
    );
}
