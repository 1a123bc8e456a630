//! The rules on a log in memory, and the records.

use bytes::Bytes;
use md5::Digest as _;
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::{each_seed, fuzz, pick};
use ottla_types::SortedMap;
use serde_json::{Value, json};

use crate::record::Record;
use crate::rules::{Call, Decision, Stop};
use crate::state::State;
use crate::tasks::Results;
use crate::{Defaults, Request, Right, Rights};

/// Has all rights, except for subjects that begin with this text.
struct Except(&'static str);

impl Rights for Except {
    fn check(&self, right: Right<'_>) -> Result<(), String> {
        match right {
            Right::Read(it) | Right::Register(it) | Right::Delete(it) | Right::Configure(it)
                if it.starts_with(self.0) =>
            {
                Err("denied".to_owned())
            }
            _ => Ok(()),
        }
    }
}

#[derive(Default)]
struct Node {
    state: State,
    log: Vec<Record>,
    hidden: Option<&'static str>,
    is_late: bool,
    is_behind: bool,
}

impl Node {
    fn of(records: impl IntoIterator<Item = Record>) -> Self {
        let mut node = Self::default();
        records.into_iter().for_each(|record| node.append(record));
        node
    }

    fn append(&mut self, record: Record) {
        assert_eq!(
            Record::decode(&record.key(), record.value().as_deref()).as_ref(),
            Some(&record)
        );
        self.log.push(record.clone());
        self.state.apply(record, 0);
    }

    fn decide(&self, line: &str, body: Bytes) -> Decision {
        let refused = |response| Decision::without_records(response);
        let (method, target) = line.split_once(' ').unwrap_or((line, ""));
        let request = match Request::new(method, target, body) {
            Ok(request) => request,
            Err(response) => return refused(response),
        };
        let mut results = Results::default();
        loop {
            let call = Call {
                state: &self.state,
                defaults: &Defaults::default(),
                request: &request,
                rights: &Except(self.hidden.unwrap_or("\0")),
                results: &results,
                is_current: !self.is_behind,
            };
            match call.decide() {
                Ok(decision) => return decision,
                Err(Stop::Refused(error)) => return refused(error.into()),
                Err(Stop::Needs(task)) => results.run(*task, &|| self.is_late),
            }
        }
    }

    /// The body of the response, or only the code of an error.
    fn send(&mut self, line: &str, body: &Value) -> Value {
        let Decision { records, response, .. } = self.decide(line, body.to_string().into());
        records.into_iter().for_each(|record| self.append(record));
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        body.get("error_code").unwrap_or(&body).clone()
    }

    fn call(&mut self, line: &str) -> Value {
        self.send(line, &Value::Null)
    }

    /// The id, or the code of an error.
    fn register(&mut self, subject: &str, body: &Value) -> Value {
        let response = self.send(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").unwrap_or(&response).clone()
    }

    /// After compaction has kept the last record of each key, and no tombstones.
    fn compacted(&self) -> Self {
        let last = SortedMap::from_iter(self.log.iter().map(Record::key).zip(0..));
        let kept = self
            .log
            .iter()
            .zip(0..)
            .filter(|(it, at)| last[&it.key()] == *at && it.value().is_some());
        Self::of(kept.map(|(record, _)| record.clone()))
    }

    fn contents(&self) -> impl PartialEq + std::fmt::Debug {
        let State { subjects, configs, modes, contexts, .. } = &self.state;
        (subjects, configs, modes, contexts)
    }
}

fn avro(name: &str) -> Value {
    json!({ "schema": format!("\"{name}\"") })
}

/// The record `R{number}`, which refers to the one before it in that subject.
fn link(number: u32, subject: Option<&str>) -> Value {
    let name = format!("R{}", number - 1);
    let references = subject.map(|it| json!([{ "name": name, "subject": it, "version": 1 }]));
    let schema = json!({ "type": "record", "name": format!("R{number}"), "fields": [] });
    json!({ "schema": schema.to_string(), "references": references })
}

#[test]
fn a_failed_look_up_names_the_first_difference() {
    let proto = |kind: &str| {
        let text = format!("syntax = 'proto3'; message M {{ {kind} next = 1; }}");
        json!({ "schemaType": "PROTOBUF", "schema": text })
    };
    let of_java = json!({ "schema": r#"{"type": "string", "avro.java.string": "String"}"# });
    let titled = |end: &str| json!({ "schemaType": "JSON", "schema": json!({ "title": "€".repeat(20) + &end.repeat(20) }).to_string() });
    for (stored, sent, words) in [
        (proto("M"), proto(".M"), "`.M next = 1;` where the latest version, 1, has `M next = 1;`"),
        (avro("string"), of_java, "avro.java.string"),
        (titled("€"), titled("₤"), "use.latest.version=true"),
        (avro("string"), proto("M"), "PROTOBUF where the latest version, 1, has AVRO"),
    ] {
        let mut node = Node::default();
        node.register("s", &stored);
        assert_eq!(node.send("POST /subjects/s", &sent), 40403);
        let body = node.decide("POST /subjects/s", sent.to_string().into()).response.body;
        let body = String::from_utf8(body).unwrap();
        assert!(body.contains("\"Schema not found") && body.contains(words), "{body}");
    }
}

#[test]
fn equal_schemas_have_one_id_in_each_context() {
    let mut node = Node::default();
    for (subject, name, id) in
        [("a", "int", 1), ("a", "long", 2), ("b", "long", 2), (":.eu:a", "long", 1)]
    {
        assert_eq!(node.register(subject, &avro(name)), id);
    }
    let records = node.log.len();
    assert_eq!(node.register("a", &json!({ "schema": "{ \"type\": \"int\" }" })), 1);
    assert_eq!(node.log.len(), records);
    assert_eq!(node.call("GET /schemas/ids/2")["guid"], "e1dd9a1e-f98b-451b-5369-0370b393966b");
    assert_eq!(node.call("GET /contexts/eu/schemas/ids/1/schema"), "long");
    assert_eq!(node.log[0].key(), br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
}

#[test]
fn levels_choose_direction_and_versions() {
    let mut node = Node::default();
    node.send("PUT /config", &json!({ "compatibility": "none" }));
    node.register("a", &avro("string"));
    node.register("a", &avro("long"));
    for (level, expected) in [
        ("NONE", "int long double"),
        ("BACKWARD", "long double"),
        ("FORWARD", "int long"),
        ("FULL", "long"),
        ("BACKWARD_TRANSITIVE", ""),
    ] {
        node.send("PUT /config/a", &json!({ "compatibility": level }));
        let accepted = ["int", "long", "double"].into_iter().filter(|name| {
            node.send("POST /compatibility/subjects/a/versions", &avro(name))["is_compatible"]
                == true
        });
        assert_eq!(Vec::from_iter(accepted).join(" "), expected, "{level}");
    }
}

#[test]
fn an_import_changes_the_meaning_of_no_id() {
    let mut node = Node::default();
    node.register("part", &link(1, None));
    node.register("whole", &link(2, Some("part")));
    let import = |id: i32| json!({ "schema": "\"int\"", "id": id, "version": 1 });
    assert_eq!(node.register("a", &import(7)), 42205);
    assert_eq!(node.send("PUT /mode", &json!({ "mode": "IMPORT" })), 42205);
    node.send("PUT /mode?force=true", &json!({ "mode": "IMPORT" }));
    assert_eq!(node.register("a", &import(2)), 42205);
    assert_eq!(node.register("part", &import(7)), 42206);
    assert_eq!(node.register("a", &import(i32::MAX)), i32::MAX);
    node.call("DELETE /mode");
    assert_eq!(node.register("b", &avro("long")), 42205);
}

#[test]
fn references_are_kept_and_limited() {
    let mut node = Node::default();
    node.register("s1", &link(1, None));
    for number in 2..=102 {
        let id =
            node.register(&format!("s{number}"), &link(number, Some(&format!("s{}", number - 1))));
        assert_eq!(id, if number <= 101 { number } else { 42201 });
    }
    assert_eq!(node.call("DELETE /subjects/s100"), 42206);
    node.call("DELETE /subjects/s101");
    assert_eq!(node.call("DELETE /subjects/s100"), json!([1]));
    assert_eq!(node.call("DELETE /subjects/s100?permanent=true"), 42206);
    assert_eq!(node.register("s100", &link(100, Some("s99"))), 100);
    assert_eq!(node.call("GET /subjects/s100/versions?deleted=true"), json!([1, 2]));
}

#[test]
fn no_route_shows_a_subject_without_the_right() {
    let mut node = Node::default();
    let guid = node.send("POST /subjects/secret/versions", &link(1, None))["guid"].clone();
    node.register("open", &link(2, Some("secret")));
    node.send("PUT /config/alias", &json!({ "alias": "secret" }));
    node.hidden = Some("secret");
    for line in [
        "GET /subjects/alias/versions/1",
        "GET /subjects/:.:secret/versions",
        "GET /subjects/open/versions/1?format=resolved",
        "GET /schemas/ids/1?subject=open",
        "GET /config/secret",
        &format!("GET /schemas/guids/{}", guid.as_str().unwrap()),
        "DELETE /subjects/alias",
        "POST /compatibility/subjects/secret/versions",
        "POST /subjects/new/versions",
    ] {
        assert_eq!(node.send(line, &link(3, Some("open"))), 40301, "{line}");
    }
    assert_eq!(node.call("GET /subjects"), json!(["open"]));
    assert_eq!(node.call("GET /schemas").as_array().unwrap().len(), 1);
}

fn random_request(dice: &Random) -> (String, Value) {
    let subject = pick(dice, &["a", "%22%C3%A9%5C", ":.c:a"]);
    let scope = pick(dice, &[subject, "", ":.c:"]).to_owned();
    let version = 1 + dice.below(3);
    let permanent = pick(dice, &["", "?permanent=true"]);
    let line = match dice.below(12) {
        0..5 => format!("POST /subjects/{subject}/versions"),
        5..8 => format!("DELETE /subjects/{subject}{permanent}"),
        8..10 => format!("DELETE /subjects/{subject}/versions/{version}{permanent}"),
        10 => format!("PUT /{}/{scope}", pick(dice, &["config", "mode"])),
        _ => format!("DELETE /{}/{scope}", pick(dice, &["config", "mode"])),
    };
    let mut body =
        pick(dice, &[avro("int"), avro("long"), link(1, None), link(2, Some("a"))]).clone();
    body["metadata"] =
        pick(dice, &[json!(null), json!({ "properties": { "n": version } })]).clone();
    body["compatibility"] = "NONE".into();
    body["mode"] = (*pick(dice, &["IMPORT", "READWRITE"])).into();
    (line, body)
}

#[test]
fn compaction_changes_no_state_and_frees_no_id() {
    each_seed(15, |seed| {
        let dice = Random::from_seed(seed);
        let mut node = Node::default();
        let mut meanings = SortedMap::new();
        for _ in 0..100 {
            let (line, body) = random_request(&dice);
            node.send(&line, &body);
            for it in node.state.subjects.values().flatten() {
                let first =
                    meanings.entry((it.context().to_owned(), it.id)).or_insert(it.content.guid);
                assert_eq!(*first, it.content.guid, "{line}");
            }
            if dice.below(5) == 0 {
                let compacted = node.compacted();
                assert_eq!(
                    (compacted.contents(), compacted.state.size),
                    (node.contents(), node.state.size)
                );
                node = compacted;
            }
        }
    });
}

#[test]
fn an_outdated_decision_is_undone_for_other_readers() {
    each_seed(50, |seed| {
        let dice = Random::from_seed(seed);
        let mut node = Node::default();
        let mut outdated = Vec::new();
        for step in 0..20 {
            let (line, body) = random_request(&dice);
            if step >= 10 && outdated.is_empty() {
                outdated = node.decide(&line, body.to_string().into()).records;
            } else {
                node.send(&line, &body);
            }
        }
        let repairs = outdated.iter().flat_map(|record| node.state.undo(record)).collect();
        let other = Node::of([node.log.clone(), outdated, repairs].concat());
        assert_eq!(other.contents(), node.contents());
        assert_eq!(other.compacted().contents(), node.contents());
    });
}

#[test]
fn damaged_requests_and_records_are_refused_or_stored_faithfully() {
    let dice = Random::from_seed(1);
    let requests =
        (0..50).map(|_| random_request(&dice)).map(|(line, body)| format!("{line}\n{body}").into());
    let mut node = Node::default();
    fuzz(3000, &Vec::from_iter(requests), |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let (line, body) = text.split_once('\n').unwrap_or((&text, ""));
        let decision = node.decide(line, body.to_owned().into());
        assert!(decision.response.status < 500, "{text}");
        decision.records.into_iter().for_each(|record| node.append(record));
    });
    let records = node.log.iter().map(|it| [it.key(), it.value().unwrap_or_default()].join(&b'\n'));
    fuzz(3000, &Vec::from_iter(records), |bytes| {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        if let Some(record) =
            Record::decode(parts.next().unwrap(), parts.next().filter(|it| !it.is_empty()))
        {
            node.append(record);
        }
    });
}

#[test]
fn an_alias_needs_the_rights_to_change_its_target() {
    let mut node = Node { hidden: Some("theirs"), ..Node::default() };
    node.send("PUT /config/mine", &json!({"alias": "theirs"}));
    assert!(node.log.is_empty());
    assert_eq!(node.send("PUT /config/mine", &json!({"alias": "ours"}))["alias"], "ours");
}

#[test]
fn names_of_references_and_the_time_of_a_comparison_are_limited() {
    let mut node = Node::default();
    assert_eq!(node.register("a", &json!({"schemaType": "JSON", "schema": "{}"})), 1);
    let referring = |len| {
        let reference = json!({"name": "n".repeat(len), "subject": "a", "version": 1});
        json!({"schemaType": "JSON", "schema": "{}", "references": [reference]})
    };
    assert_eq!([4097, 4096].map(|len| node.register("b", &referring(len))), [42201, 2]);
    node.is_late = true;
    assert_eq!(node.register("b", &referring(1)), 50002);
    let check = "POST /compatibility/subjects/b/versions?verbose=true";
    assert_eq!(node.send(check, &referring(1)), 50002);
}

#[test]
fn an_id_is_that_of_the_named_subject_in_any_context() {
    let mut node = Node::default();
    for (subject, name) in [("users", "int"), (":.eu:orders", "long"), (":.us:other", "bytes")] {
        assert_eq!(node.register(subject, &avro(name)), 1);
    }
    for (subject, name) in
        [("orders", "long"), ("users", "int"), ("none", "int"), (":.us:orders", "bytes")]
    {
        assert_eq!(node.call(&format!("GET /schemas/ids/1/schema?subject={subject}")), name);
    }
    assert_eq!(node.call("GET /schemas/ids/1/subjects?subject=orders"), json!([":.eu:orders"]));
    node.call("DELETE /subjects/:.eu:orders");
    assert_eq!(node.call("GET /schemas/ids/1?subject=orders")["subject"], ":.eu:orders");
    node.hidden = Some(":.eu:");
    assert_eq!(node.call("GET /schemas/ids/1?subject=orders"), 40301);
}

#[test]
fn a_node_that_may_be_behind_gives_no_schema_of_another_subject() {
    let mut node = Node::default();
    node.register("users", &avro("int"));
    node.is_behind = true;
    assert_eq!(node.call("GET /schemas/ids/1/schema?subject=orders"), 40403);
    assert_eq!(node.call("GET /schemas/ids/1/schema?subject=users"), "int");
    assert_eq!(node.call("GET /schemas/ids/1/schema"), "int");
    node.register(":.eu:orders", &avro("long"));
    assert_eq!(node.call("GET /subjects/orders/versions/1"), 40401);
}

#[test]
fn versions_and_look_ups_go_on_in_other_contexts() {
    let mut node = Node::default();
    node.register("whole", &avro("int"));
    for (context, number) in [("a", 2), ("b", 3), ("c", 4)] {
        let part = json!({ "type": "fixed", "name": "R1", "size": number }).to_string();
        node.register(&format!(":.{context}:part"), &json!({ "schema": part }));
        node.register(&format!(":.{context}:whole"), &link(number, Some("part")));
    }
    assert_eq!(node.call("GET /subjects/whole/versions/1")["subject"], "whole");
    assert_eq!(node.call("GET /subjects/part/versions/latest")["subject"], ":.a:part");
    assert_eq!(node.call("GET /subjects/part/versions/1/referencedby"), json!([2]));
    assert_eq!(node.send("POST /subjects/whole", &avro("long")), 40403);
    node.call("DELETE /subjects/whole");
    assert_eq!(node.send("POST /subjects/whole", &link(4, Some("part")))["subject"], ":.c:whole");
    for line in ["GET /subjects/:.d:part/versions/1", "DELETE /subjects/part/versions/1"] {
        assert_eq!(node.call(line), 40401, "{line}");
    }
    node.hidden = Some(":.c:");
    assert_eq!(node.send("POST /subjects/whole", &link(4, Some("part"))), 40401);
    node.hidden = Some(":.a:");
    assert_eq!(node.call("GET /subjects/part/versions/1")["subject"], ":.b:part");
}

/// The record of a version as another registry has stored it, with the id `number`.
fn stored(subject: &str, number: usize, mut value: Value) -> Record {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": number });
    value["id"] = number.into();
    Record::decode(key.to_string().as_bytes(), Some(value.to_string().as_bytes())).unwrap()
}

#[test]
fn a_long_history_exhausts_no_budget() {
    let table = |version: usize, first: &str| {
        let column = |at| json!({ "name": format!("c{at}"), "type": ["null", if at == 0 { first } else { "long" }] });
        let fields = Vec::from_iter((0..1000).map(column));
        let schema =
            json!({ "type": "record", "name": "T", "doc": version.to_string(), "fields": fields });
        json!({ "schema": schema.to_string() })
    };
    let mut node = Node::of((2..100).map(|number| stored("t", number, table(number, "long"))));
    node.append(stored("t", 1, table(1, "string")));
    node.send("PUT /config", &json!({ "compatibility": "FULL_TRANSITIVE" }));
    let check = "POST /compatibility/subjects/t/versions?verbose=true";
    let reason = node.send(check, &table(100, "long"))["messages"][0].to_string();
    assert!(reason.contains("cannot read version 1:"), "{reason}");
}

#[test]
fn the_versions_to_compare_can_have_any_size() {
    // What follows the first value of a JSON Schema is not read, which keeps this test quick.
    let padded = json!({ "schemaType": "JSON", "schema": format!("{{}}{}", "x".repeat(1 << 20)) });
    let references = json!([{ "name": "part", "subject": "part", "version": 100 }]);
    let version = |number| {
        stored(
            "a",
            number,
            json!({ "schemaType": "JSON", "schema": "{}", "references": references }),
        )
    };
    let mut node = Node::of((1..70).map(version).chain([stored("part", 100, padded)]));
    node.send("PUT /config", &json!({ "compatibility": "BACKWARD_TRANSITIVE" }));
    assert_eq!(node.register("a", &json!({ "schemaType": "JSON", "schema": "true" })), 101);
}

fn json_schema(schema: &Value) -> Value {
    json!({ "schemaType": "JSON", "schema": schema.to_string() })
}

#[test]
fn the_lenient_policy_admits_a_new_optional_property() {
    let mut node = Node::default();
    node.register("a", &json_schema(&json!({ "type": "object" })));
    let new = json_schema(&json!({ "type": "object", "properties": { "n": { "type": "null" } } }));
    assert_eq!(node.register("a", &new), 40901);
    let mut set = |policy| node.send("PUT /config/a", &json!({ "compatibilityPolicy": policy }));
    assert_eq!(set("lenient"), json!({ "compatibilityPolicy": "LENIENT" }));
    assert_eq!(set("lax"), 42203);
    assert_eq!(node.register("a", &new), 2);
}

#[test]
fn an_import_takes_what_has_the_syntax_of_its_format() {
    let mut node = Node::default();
    let deep = format!("{}{{}}{}", r#"{"not":"#.repeat(300), "}".repeat(300));
    let both = r#"{"type":"string","a":1}"#;
    node.register("avro", &json!({ "schema": both }));
    node.send("PUT /mode/a", &json!({ "mode": "IMPORT" }));
    node.send("PUT /config/b", &json!({ "validateNewSchemas": false }));
    let unknown_type = "\nmessage M {\n  optional N n = 1;\n}\n";
    assert_eq!(
        node.register("b", &json!({ "schemaType": "PROTOBUF", "schema": unknown_type })),
        42201
    );
    let schemas = [
        ("JSON", r#"{"$ref":"https://example.invalid/a.json"}"#),
        ("JSON", r#"{"type":"text"}"#),
        ("JSON", &deep),
        ("JSON", both),
        ("PROTOBUF", unknown_type),
        ("PROTOBUF", "\nenum E {}\nenum E {}\n"),
    ];
    for ((format, text), id) in schemas.into_iter().zip(10..) {
        let mut body = json!({ "schemaType": format, "schema": text });
        assert_eq!(node.register("c", &body), if text == both { 42205 } else { 42201 }, "{text}");
        body["id"] = id.into();
        assert_eq!(node.register("a", &body), id, "{text}");
        assert_eq!(node.call(&format!("GET /schemas/ids/{id}"))["schema"], text);
        assert_eq!(node.send("POST /subjects/a", &body)["id"], id);
    }
    for (format, text) in [("JSON", "{"), ("PROTOBUF", "message {"), ("PROTOBUF", "// Empty.")] {
        let body = json!({ "schemaType": format, "schema": text, "id": 20 });
        assert_eq!(node.register("a", &body), 42201, "{text}");
    }
}

#[test]
fn rules_that_were_loaded_or_imported_are_kept() {
    let rule = json!({ "name": "r", "type": "T", "tags": ["b", "a"], "params": { "k": "v" } });
    let mut body = json!({ "schema": "\"int\"", "ruleSet": { "domainRules": [rule] } });
    let mut node = Node::of([stored("loaded", 1, body.clone())]);
    assert_eq!(node.register("loaded", &avro("int")), 1);
    for (subject, body, warns) in
        [("loaded", &avro("long"), true), ("b", &body, true), ("b", &avro("long"), false)]
    {
        let decision =
            node.decide(&format!("POST /subjects/{subject}/versions"), body.to_string().into());
        assert_eq!(decision.warning.is_some(), warns, "{subject} {body}");
    }
    assert!(node.decide("PUT /config", r#"{"defaultRuleSet":{}}"#.into()).warning.is_some());
    node.call("DELETE /subjects/loaded/versions/1");
    node.send("PUT /mode/imported", &json!({ "mode": "IMPORT" }));
    assert_eq!(node.register("plain", &body), 2);
    body["id"] = 7.into();
    assert_eq!(node.register("imported", &body), 7);
    let mut node = node.compacted();
    let guid =
        uuid::Uuid::from_bytes(md5::Md5::digest("\"int\"\u{1}rTRANSFORMWRITEREADTabkv").into());
    for id in [1, 7] {
        let found = node.call(&format!("GET /schemas/ids/{id}"));
        assert_eq!(
            (&found["ruleSet"], &found["guid"]),
            (&body["ruleSet"], &json!(guid.to_string()))
        );
    }
    assert_eq!(node.call("GET /schemas/ids/2")["ruleSet"], Value::Null);
    assert_eq!(node.call("GET /schemas?ruleType=T").as_array().unwrap().len(), 1);
}

#[test]
fn references_within_a_subject_do_not_prevent_its_deletion() {
    let mut node = Node::default();
    node.send("PUT /config", &json!({ "compatibility": "NONE" }));
    node.register("a", &link(1, None));
    node.register("a", &link(2, Some("a")));
    assert_eq!(node.call("DELETE /subjects/a/versions/1"), 42206);
    assert_eq!(node.call("DELETE /subjects/a"), json!([1, 2]));
    assert_eq!(node.call("GET /subjects/a/versions/1/referencedby"), json!([]));
    assert_eq!(node.call("GET /subjects/a/versions/1/referencedby?deleted=true"), json!([2]));
    assert_eq!(node.call("DELETE /subjects/a?permanent=true"), json!([1, 2]));
}

#[test]
fn null_removes_a_setting_or_a_mode() {
    let mut node = Node::default();
    node.send("PUT /config", &json!({ "compatibility": "NONE", "alias": "a", "normalize": true }));
    let left = node.send("PUT /config", &json!({ "compatibility": null, "alias": null }));
    assert_eq!(left, json!({ "normalize": true }));
    for scope in ["", ":.c:a"] {
        node.send(&format!("PUT /mode/{scope}"), &json!({ "mode": "READONLY" }));
    }
    assert_eq!(node.send("PUT /mode", &json!({ "mode": null })), json!({ "mode": null }));
    assert_eq!(node.call("DELETE /mode/:.c:?recursive=true"), json!({}));
    assert!(node.state.modes.is_empty());
}

#[test]
fn a_version_that_is_asked_for_must_be_the_next() {
    let mut node = Node::default();
    let body = json!({ "schema": "\"int\"", "version": 1 });
    assert_eq!([(); 2].map(|()| node.register("a", &body)), [1, 42201]);
    let metadata = json!({ "properties": { "k": "v" } });
    assert_eq!(node.register("a", &json!({ "metadata": metadata })), 2);
    let next = json!({ "schema": "\"int\"", "version": -1 });
    assert_eq!(node.register("a", &next), 3);
}

#[test]
fn a_list_of_schemas_can_follow_aliases() {
    let mut node = Node::default();
    node.register("a", &avro("int"));
    node.register("b", &avro("int"));
    for alias in ["x1", "x2", "y"] {
        node.send(&format!("PUT /config/{alias}"), &json!({ "alias": "b" }));
    }
    assert_eq!(node.call("GET /schemas?subjectPrefix=x"), json!([]));
    let line = "GET /schemas?subjectPrefix=x&aliases=true";
    let found = node.call(line);
    assert_eq!((&found[0]["aliases"], &found[1]), (&json!(["x1", "x2"]), &Value::Null));
    node.hidden = Some("b");
    assert_eq!(node.call(line), json!([]));
}

#[test]
fn reserved_fields_are_refused_if_fields_are_validated() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"f","type":"int"}]}"#;
    let protobuf = "message M { optional bool f = 1; }";
    for (format, text) in
        [("AVRO", avro), ("JSON", r#"{"properties":{"f":{}}}"#), ("PROTOBUF", protobuf)]
    {
        let mut node = Node::default();
        let reserving = |names| {
            let metadata = json!({ "properties": { "confluent:reserved": names } });
            json!({ "schemaType": format, "schema": text, "metadata": metadata })
        };
        assert_eq!(node.register("a", &reserving("f")), 1);
        node.send("PUT /config/b", &json!({ "validateFields": true, "compatibility": "NONE" }));
        let ids = ["g, f", "g", "h", "h,g"].map(|names| node.register("b", &reserving(names)));
        assert_eq!(ids, [40901, 2, 40901, 3], "{format}");
    }
}

/// A look-up can need a task for each context.
#[test]
fn no_task_begins_after_the_deadline() {
    let run = |is_late: bool| {
        let task = crate::tasks::Task::Fingerprint(Vec::new());
        crate::run_task(task, Results::default(), &move || is_late).is_ok()
    };
    assert_eq!((run(false), run(true)), (true, false));
}
