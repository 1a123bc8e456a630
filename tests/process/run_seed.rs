//! `ottla run` starts its command only on the data that its seed describes, and ignores no argument.

use crate::defaults::Project;
use crate::tools::{Finished, finish, ottla};

fn start(project: &Project, line: &str) -> Finished {
    finish(ottla(line).current_dir(project.0.path()), "")
}

#[track_caller]
pub fn refuses(project: &Project, flags: &str, reason: &str) {
    start(project, &format!("run --port=0 {flags} -- echo ran")).fails(125, reason);
}

#[test]
fn a_used_data_directory_must_have_the_seed() {
    let project = Project::new();
    let flags = "--data-dir=data --seed=seed";
    project.write("seed/topics.txt", "a:1\nb:1\n");
    project.write("seed/records/a.jsonl", r#"{"value": "old"}"#);
    for _ in 0..2 {
        assert_eq!(project.run(flags, "$o consume a -e").0, "old\n");
    }
    project.write("seed/records/a.jsonl", r#"{"value": "new"}"#);
    refuses(&project, flags, "--reseed");
    refuses(&project, "--data-dir=data --override=ottla.seed.dir=seed -v", "changed records of a");
    let script = "$o consume a -e; $o topics delete b >&2";
    assert_eq!(project.run(&format!("{flags} --reseed"), script).0, "new\n");
    refuses(&project, flags, "deleted or emptied: b.");
    project.run("--data-dir=data", "$o topics create b; $o faults reset --keep-topics");
    refuses(&project, flags, "deleted or emptied: a.");
    project.run("--data-dir=data", "$o topics delete a; echo other | $o produce a");
    refuses(&project, flags, "deleted or emptied: a.");

    let flags = "--data-dir=emptied --seed=seed";
    project.run(flags, "$o faults reset --keep-topics; echo other | $o produce a");
    project.run(flags, "$o topics empty a; echo other | $o produce a");
    refuses(&project, flags, "deleted or emptied: a.");

    project.run("--data-dir=other", "$o topics create own");
    assert_eq!(project.run("--data-dir=other --seed=seed", "$o consume a -e").0, "new\n");
    project.run("--data-dir=clashing", "echo other | $o produce a");
    refuses(&project, "--data-dir=clashing --seed=seed", "in the records of a.");
    assert!(project.run("--data-dir=other", "$o topics list").0.contains("own"));
}

#[test]
fn the_command_is_told_its_registry() {
    let script = r#"test "$SCHEMA_REGISTRY_URL" = "$OTTLA_SCHEMA_REGISTRY"
                    $o schemas list --json --schema-registry "$APP_REGISTRY""#;
    assert_eq!(Project::new().run("--registry-env=APP_REGISTRY", script).0, "[]\n");
}

#[test]
fn a_seed_loads_although_a_doc_string_is_not_utf_8() {
    let project = Project::new();
    project.write("seed/topics.txt", "a:1\n");
    project.write(
        "seed/schemas/a-value.avsc",
        b"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1,\"doc\":\"\xe4\"}",
    );
    assert!(project.run("--seed=seed", "$o schemas list").0.contains("a-value"));
}

#[test]
fn data_that_the_broker_does_not_read_stops_the_command() {
    for (file, named) in
        [("record/a.jsonl", "record"), ("a.jsonl", "a.jsonl"), ("schemas/a-value/1.avsc", "1.avsc")]
    {
        let project = Project::new();
        project.write("seed/topics.txt", "a:1\n");
        project.write("seed/mask.sh", "");
        project.write("seed/incomplete.txt", "");
        project.run("--data-dir=data --seed=seed", "true");
        project.write(&format!("seed/{file}"), r#""int""#);
        refuses(
            &project,
            "--data-dir=data --seed=seed --reseed",
            &format!("{named}: it is not read"),
        );
    }
}

#[test]
fn flags_that_would_have_no_effect_are_usage_errors() {
    let project = Project::new();
    for (flags, reason) in [
        ("--reseed", "without --seed"),
        ("--dev --override=ottla.dev.enable=false", "--dev cannot"),
        ("--breakpoints --override=ottla.breakpoints.enable=false", "--breakpoints cannot"),
        (
            "--schema-registry --override=ottla.schema.registry.listener=",
            "--schema-registry cannot",
        ),
    ] {
        start(&project, &format!("run --port=0 {flags} -- echo ran")).fails(2, reason);
        let cluster = format!("cluster --port=0 --temporary --stop-with-stdin {flags}");
        start(&project, &cluster).fails(2, reason);
    }
    for flags in ["--temporary --override=log.dirs=a", "--override=log.dir=a"] {
        start(&project, &format!("run --port=0 {flags} -- echo ran")).fails(2, "log.dir");
    }
}

#[test]
fn a_cluster_keeps_its_size() {
    let project = Project::new();
    for name in ["node-1.properties", "node-2.properties", "node-2/meta.properties"] {
        project.write(&format!("ottla-cluster/{name}"), "");
    }
    for nodes in [1, 3] {
        let line = format!("cluster --port=0 --stop-with-stdin --nodes={nodes}");
        // An open input keeps it from stopping before it has looked at the directory.
        let (input, _open) = std::io::pipe().unwrap();
        let done = ottla(&line).current_dir(project.0.path()).stdin(input).output().unwrap();
        assert!(String::from_utf8_lossy(&done.stderr).contains("--nodes 2"), "{done:?}");
        assert_eq!(done.status.code(), Some(1));
    }
}

#[test]
fn the_report_omits_the_search_for_a_topic_that_was_created_later() {
    let script = r#"for topic in late never; do "$0" consume $topic -e -X client.id=app; done
                    "$0" topics create late; exit 1"#;
    let done =
        finish(ottla("run --port=0 -- sh -c").args([script, env!("CARGO_BIN_EXE_ottla")]), "");
    assert!(
        done.err.contains("\"never\": UNKNOWN") && !done.err.contains("\"late\": UNKNOWN"),
        "{done:?}"
    );
}
