//! Schemas that are spread over files. The check `schema-projects` has real programs for the bytes.

use ottla_formats::schemas::{Encoder, Loader, Part, Registration, SchemaFile};
use ottla_schemas::Format;
use ottla_system::testing::fuzz::fuzz;
use serde_json::json;

use crate::schemas::Registry;
use crate::tools::{Finished, finish};

/// A repository, in which commands run.
struct Project {
    registry: Registry,
    folder: tempfile::TempDir,
}

impl Project {
    fn new(files: &[(&str, String)]) -> Self {
        let this = Self { registry: Registry::start(), folder: tempfile::tempdir().unwrap() };
        this.write(".git", b"");
        files.iter().for_each(|(name, text)| this.write(name, text.as_bytes()));
        this
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }

    fn run(&self, line: &str, input: &str) -> Finished {
        let mut command = self.registry.tools.command(line);
        finish(
            command.env("OTTLA_SCHEMA_REGISTRY", &self.registry.url).current_dir(&self.folder),
            input,
        )
    }

    #[track_caller]
    fn encoded(&self, file: &str, json: &str) -> String {
        self.run(&format!("produce t --schema-file {file}"), json).ok();
        self.registry.out("consume t -e --last 1 -f %s")
    }

    #[track_caller]
    fn refuses(&self, file: &str, words: &str) {
        self.run(&format!("produce t --schema-file {file}"), "{}").fails(1, words);
    }

    fn subjects(&self) -> String {
        let all = self.registry.json("schemas list");
        let all = all.as_array().unwrap().iter();
        all.map(|it| format!("{}:{} ", it["subject"].as_str().unwrap(), it["version"])).collect()
    }
}

fn proto(body: &str) -> String {
    format!("syntax = 'proto3'; {body}")
}

fn record(name: &str, types: &[&str]) -> String {
    let fields = ('a'..).zip(types).map(|(name, kind)| json!({"name": name, "type": kind}));
    json!({"type": "record", "name": name, "fields": Vec::from_iter(fields)}).to_string()
}

fn shop() -> Vec<(&'static str, String)> {
    let order = "package shop; import 'types.proto'; import weak 'shop/types.proto';
        message Order { Id id = 1; Item item = 2; map<string, Id> ids = 3; message Note { bool b = 9; } }";
    let item =
        "package shop; import public 'acme/money.proto'; message Item { acme.Money price = 1; }";
    vec![
        ("api/shop/order.proto", proto(order)),
        ("api/shop/types.proto", proto(item)),
        ("api/types.proto", proto("message Id { int32 n = 1; }")),
        ("third_party/acme/money.proto", proto("package acme; message Money { int32 cents = 1; }")),
    ]
}

#[test]
fn imports_are_found_and_any_message_can_be_chosen() {
    let project = Project::new(&shop());
    let json = r#"{"id":{"n":1},"item":{"price":{"cents":5}}}"#;
    for file in ["api/shop/order.proto", "api", ".", "shop/order.proto -I api -I third_party"] {
        assert_eq!(project.encoded(file, json), "\n\x02\x08\x01\x12\x04\n\x02\x08\x05");
    }
    assert!(project.run("produce t --schema-file api", json).err.contains("third_party"));
    assert_eq!(
        project.encoded("api/shop/order.proto --message Money", r#"{"cents":5}"#),
        "\x08\x05"
    );
    assert_eq!(project.encoded("api --message Note", r#"{"b":true}"#), "H\x01");
    project.write(
        "old/acme/money.proto",
        proto("package acme; message Money { int32 cents = 2; }").as_bytes(),
    );
    project.refuses("api", "acme/money.proto is ambiguous");
    let line = "produce t --schema-file api/shop/order.proto";
    assert!(project.run(line, "{}").err.contains("acme/money.proto is ambiguous"));
    project.run(line, r#"{"item":{"price":"text"}}"#).fails(1, "no file defines its type");
    assert!(project.encoded("api -I old", json).ends_with("\x10\x05"));
}

#[test]
fn a_record_of_another_message_is_not_shown_as_empty() {
    let project = Project::new(&shop());
    project.run("produce t --lines", "H\x01\n\x08\x05H\x01\n\n").ok();
    let done = project.run("consume t -e --schema-file api/types.proto", "");
    assert!(done.err.contains("offset 0") && done.err.contains("another message"), "{done:?}");
    assert_eq!((done.code, &*done.out), (Some(1), "{\"n\":0}\n"));
    let partial = project.run("consume t -e --schema-file api/types.proto --partial", "");
    assert_eq!(partial.ok(), "H\x01\n{\"n\":5}\n{\"n\":0}\n");
}

#[test]
fn references_are_registered_only_if_all_subjects_take_their_files() {
    let project = Project::new(&shop());
    project.run("schemas check s api --new-subject", "").ok();
    assert_eq!(project.subjects(), "");
    for file in ["api", "api/shop/order.proto"] {
        assert_eq!(project.run(&format!("schemas register s {file}"), "").ok(), "4\n");
    }
    project.write("api/types.proto", proto("message Id { int32 n = 1; bool b = 2; }").as_bytes());
    project.write("api/shop/order.proto", shop()[0].1.replace("bool", "string").as_bytes());
    for action in ["check", "register"] {
        project.run(&format!("schemas {action} s api"), "").fails(1, "Note.b");
    }
    assert_eq!(project.subjects(), "acme/money.proto:1 s:1 shop/types.proto:1 types.proto:1 ");
    for (level, shown) in [("", "BACKWARD\n"), (" none", "NONE\n"), ("", "NONE\n")] {
        assert_eq!(project.registry.out(&format!("schemas compatibility s{level}")), shown);
    }
    project.run("schemas register s api", "").ok();
    assert_eq!(project.subjects(), "acme/money.proto:1 s:2 shop/types.proto:1 types.proto:2 ");
    project.run("schemas register :.other:s api", "").ok();
    project.run("produce t -s :.other:s", r#"{"id":{"b":true}}"#).ok();
}

#[test]
fn avro_types_are_found_by_their_names() {
    let list = format!("[{},{}]", record("n.Id", &["int"]), record("n.Item", &["Id"]));
    let project = Project::new(&[
        ("order.avsc", record("n.Order", &["Item", "n.Id"])),
        ("sub/1.avsc", list),
        ("sub/copy.avsc", record("n.Id", &["int"])),
        ("broken.avsc", "{ Item".into()),
    ]);
    let json = r#"{"a":{"a":{"a":1}},"b":{"a":2}}"#;
    for file in ["order.avsc", ". --message Order"] {
        assert_eq!(project.encoded(file, json), "\x02\x04");
    }
    assert_eq!(project.encoded("sub/1.avsc", r#"{"a":3}"#), "\0\x06");
    assert_eq!(project.encoded("sub/1.avsc --message Id", r#"{"a":3}"#), "\x06");
    project.run("schemas register s order.avsc", "").ok();
    assert_eq!(project.subjects(), "n.Id:1 n.Item:1 s:1 ");
    project.run("produce t -s s", json).ok();
    project.write("sub/2.avsc", record("n.Item", &["long"]).as_bytes());
    project.refuses("order.avsc", "n.Item is ambiguous");
    // Types that use each other share a subject.
    project.write("a.avsc", record("A", &["B"]).as_bytes());
    project.write("b.avsc", record("B", &["A"]).as_bytes());
    project.run("schemas register u a.avsc", "").ok();
    assert_eq!(project.subjects(), "n.Id:1 n.Item:1 s:1 u:1 ");
}

#[test]
fn only_comments_may_have_another_encoding_and_other_languages_are_named() {
    let project = Project::new(&[
        ("a.avdl", "protocol P {}".into()),
        ("e.proto", "edition = '2023';".into()),
    ]);
    project.write("a.proto", b"// \xa9 M\xfcller\r\nmessage A { optional int32 n = 1; }");
    assert_eq!(project.encoded("a.proto", r#"{"n":1}"#), "\x08\x01");
    project
        .write("doc.avsc", b"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1,\"doc\":\"\x80\xe4\"}");
    assert_eq!(project.encoded("doc.avsc", r#""a""#), "a");
    // A registry would store the damaged text.
    project.run("schemas register s doc.avsc", "").fails(1, "doc.avsc: line 1 is not UTF-8");
    project.run("schemas register p a.proto", "").ok();
    project.write("comment.avsc", b"// M\xfcller\n{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}");
    project.run("schemas register s comment.avsc", "").ok();
    project.write("symbol.avsc", b"{\"type\":\"enum\",\"name\":\"E\",\"symbols\":[\"\xe4\"]}");
    project.refuses("symbol.avsc", "not UTF-8");
    project.refuses("a.avdl", "idl2schemata");
    project.refuses("e.proto", "protoc -o");
}

#[test]
fn damaged_projects_are_refused_or_loaded() {
    let avro = vec![("a.avsc", record("n.A", &["B", "A"])), ("b.avsc", record("n.B", &["int"]))];
    let json =
        vec![("a.json", json!({"items": {"$ref": "b.json"}}).to_string()), ("b.json", "{}".into())];
    let set =
        vec![("a.pb", "\n\x19\n\x07a.proto\"\x0e\n\x01A\x12\x09\n\x01n\x18\x01 \x01(\x05".into())];
    for (files, format) in [(shop(), None), (avro, None), (json, Some(Format::Json)), (set, None)] {
        let load = |first: &[u8]| {
            let mut files = Vec::from_iter(files.iter().map(|it| (it.0.into(), Vec::from(&*it.1))));
            files[0].1 = first.into();
            let loader = || Loader::in_memory(files.clone(), true, format);
            let registration = Registration::load("s", loader()?, None)?;
            assert_eq!(registration.subjects().last().unwrap(), "s");
            SchemaFile::load(loader()?, None).map(|it| Encoder::from_file(Part::Value, it).sample())
        };
        assert_eq!(load(files[0].1.as_bytes()).err(), None);
        fuzz(300, &[files[0].1.clone().into()], |damaged| _ = load(damaged));
    }
}

#[test]
fn an_old_copy_does_not_take_the_place_of_a_file() {
    let status = |symbols: &[&str]| json!({"type": "enum", "name": "n.Status", "symbols": symbols});
    let legacy = json!({"type": "record", "name": "L", "fields": [{"name": "a", "type": status(&["SENT"])}]});
    let project = Project::new(&[
        ("common/status.avsc", status(&["PAID", "SENT"]).to_string()),
        ("shop/legacy.avsc", legacy.to_string()),
        ("shop/order.avsc", record("n.Order", &["Status"])),
        ("libs/acme/id.proto", proto("message Id { int32 n = 1; }")),
        ("shop/build/acme/id.proto", proto("message Id { int32 n = 2; }")),
        ("shop/order.proto", proto("import 'acme/id.proto'; message Order { Id a = 1; }")),
    ]);
    for (file, folder, json, bytes) in [
        ("shop/order.avsc", "common", r#"{"a":"SENT"}"#, "\x02"),
        ("shop/order.proto", "libs", r#"{"a":{"n":1}}"#, "\n\x02\x08\x01"),
    ] {
        project.refuses(file, "and differs in");
        project.run(&format!("schemas register s {file}"), "").fails(1, "and differs in");
        assert_eq!(project.encoded(&format!("{file} -I {folder}"), json), bytes);
    }
}

#[test]
fn a_reference_is_found_in_either_spelling_and_only_in_its_context() {
    let project = Project::new(&[
        ("id.proto", proto("message Part {} message Id { Part p = 1; }")),
        ("order.proto", proto("import 'id.proto'; message Order { Id a = 1; }")),
        ("free.proto", proto("import 'id.proto'; message Free {}")),
    ]);
    project.run("schemas register id.proto id.proto", "").ok();
    let id = project.run("schemas register s order.proto -r id.proto=id.proto:1", "").ok();
    assert_eq!(project.run("schemas register s order.proto", "").ok(), id);
    assert_eq!(project.subjects(), "id.proto:1 s:1 ");
    project.run("produce t -s id.proto", "{}").fails(1, "fits both Part and Id");
    project.write("id.proto", proto("message Part {} message Id { int32 p = 1; }").as_bytes());
    project.run("schemas register :.other:s order.proto", "").ok();
    project.run("schemas check s order.proto", "").fails(1, "id.proto would refuse");
    // A file that is valid on its own can be registered without its imports.
    for text in ["message Id { int32 p = 1; }", "message Id { Missing p = 1; }"] {
        project.write("id.proto", proto(text).as_bytes());
        project.run("schemas register free free.proto", "").fails(1, "--partial");
        let done = project.run("schemas register free free.proto --partial", "");
        assert!(done.code == Some(0) && done.err.contains("left out"), "{done:?}");
    }
}
