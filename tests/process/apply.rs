//! `ottla apply`, and a start with a changed seed, add to the data and never delete any.

use serde_json::{Value, json};

use crate::defaults::Project;
use crate::run_seed::refuses;

const SEEDED: &str = "--data-dir=data --seed=seed";
/// Prints what the tests compare before and after a refusal.
const STATE: &str = "$o topics describe; $o schemas list";

/// Returns an Avro record with a string field for each name. A name that ends in `?` has a default.
fn schema(fields: &[&str]) -> String {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "string", "default": ""}),
        None => json!({"name": name, "type": "string"}),
    };
    json!({"type": "record", "name": "R", "fields": Vec::from_iter(fields.iter().map(field))})
        .to_string()
}

/// Returns a project whose folder `seed` has one topic, and whose folder `pulled` is a copy.
fn project() -> Project {
    let project = Project::new();
    for folder in ["seed", "pulled"] {
        project.write(&format!("{folder}/topics.txt"), "users 1 retention.ms=3600000\n");
        project.write(&format!("{folder}/schemas/users-value.avsc"), schema(&["name"]));
        project.write(
            &format!("{folder}/records/users.jsonl"),
            r#"{"key": "a", "value": {"name": "Ada"}}"#,
        );
    }
    project
}

/// Adds a topic whose schema takes the id that `users-value` had in the folder.
fn add_bills(project: &Project, folder: &str, users: &str) {
    project.write(&format!("{folder}/topics.txt"), format!("{users}\nbills 2 # new\n"));
    project.write(&format!("{folder}/schemas/bills-value.avsc"), r#""long""#);
    project.write(&format!("{folder}/schemas/users-value.avsc"), schema(&["name", "city?"]));
    let record = r#"{"key": "b", "value": 7, "partition": 1, "timestamp": "2020-01-01T00:00:00Z"}"#;
    project.write(&format!("{folder}/records/bills.jsonl"), record);
}

#[test]
fn apply_adds_what_is_new_and_then_nothing() {
    let project = project();
    add_bills(&project, "pulled", "users 1 retention.ms=-1");
    let script = format!(
        "{{ {STATE}; }} > before; $o apply pulled --dry-run > plan; {{ {STATE}; }} | cmp - before
         $o apply pulled | tee done; cmp plan done; $o apply pulled --json
         $o faults run-retention >&2; $o consume bills -e --decode; $o consume users -e --decode"
    );
    let (out, errors) = project.run("--seed=seed --override=log.retention.hours=1", &script);
    let expected = "Register version 1 of bills-value.\nRegister version 2 of users-value.\n\
                    Set retention.ms of users to -1.\n\
                    Create topic bills with 2 partitions and 1 record.\n\
                    []\n7\n{\"name\":\"Ada\"}\n";
    assert_eq!(out, expected);
    let last = "The topics, configs and schemas are up to date. \
                The records of bills, users were only counted, not compared.";
    assert!(errors.contains("Made 4 changes.") && errors.contains(last), "{errors}");
}

#[test]
fn only_a_seeded_broker_keeps_the_applied_records_whatever_their_retention_is() {
    let project = project();
    project.write("old/topics.txt", "own 1 retention.ms=1000\nusual 1");
    for topic in ["own", "usual"] {
        let record = r#"{"value": "old", "timestamp": "2020-01-01T00:00:00Z"}"#;
        project.write(&format!("old/records/{topic}.jsonl"), record);
    }
    // An application declares its topics with Kafka's default retention.
    let script =
        "$o apply old >&2; $o apply old --json; $o topics alter usual --config retention.ms=7d >&2
                  $o faults run-retention >&2; $o consume own -e; $o consume usual -e";
    assert_eq!(project.run("--seed=seed", script).0, "[]\nold\nold\n");
    let (out, errors) = project.run("", "$o apply old --dry-run || echo code $?");
    assert!(
        out.ends_with("usual with 1 partition, retention.ms=-1 and 1 record.\ncode 1\n"),
        "{out}"
    );
    assert!(errors.contains("--allow data-loss"), "{errors}");
}

#[test]
fn runs_at_once_all_succeed_and_load_each_record_once() {
    let project = project();
    add_large_topic(&project);
    project.write("seed/topics.txt", "users 1\na 2\nb 1\nplain 1\ngrown 3");
    let script = r#"$o topics create grown --partitions 1 >&2
                    for run in 1 2 3; do
                        { $o apply seed >&2; for t in a b users; do $o consume $t -e | wc -l; done; } > $run &
                        pids="$pids $!"
                    done
                    for pid in $pids; do wait $pid; done; cat 1 2 3"#;
    let (out, _) = project.run("--schema-registry", script);
    assert_eq!(Vec::from_iter(out.split_whitespace()), ["30000", "1", "1"].repeat(3));
}

#[test]
fn apply_waits_for_a_quota_of_partitions() {
    let project = Project::new();
    project.write("seed/topics.txt", "a 12\nb 12\nc 13\nd 12\ngrown 12");
    for topic in ["a", "b", "c"] {
        project.write(&format!("seed/records/{topic}.jsonl"), r#"{"value": "r"}"#);
    }
    let script = "{ $o topics create grown --partitions 1
                    $o configs --alter --client-defaults --add-config controller_mutation_rate=20 --bootstrap-server $OTTLA_BOOTSTRAP_SERVER
                    $o apply seed; } >&2
                  $o apply seed --json; $o consume c -e";
    assert_eq!(project.run("--override=controller.quota.window.num=1", script).0, "[]\nr\n");
}

#[test]
fn one_impossible_or_risky_step_prevents_all() {
    let project = project();
    let large = json!({"value": "x".repeat(2000)}).to_string();
    let old = r#"{"value": 1, "timestamp": "2020-01-01T00:00:00Z"}"#;
    let cases = [
        ("wide 1", "", "", "cannot go down to 1"),
        ("users 2", "", "", "--allow split-keys"),
        ("users 1 retention.ms=1", "", "", "--allow data-loss"),
        ("users 1 cleanup.policy=compact", "", "", "--allow data-loss"),
        ("users 1 min.compaction.lag.ms=9 max.compaction.lag.ms=1", "", "", "Cannot change topic"),
        ("x 1 min.compaction.lag.ms=9 max.compaction.lag.ms=1", "", "", "Cannot create topic x"),
        ("__consumer_offsets", "", "", "is internal"),
        ("users", "schemas/users-value.avsc", &schema(&["name", "city"]), "city"),
        ("x 1", "records/x.jsonl", r#"{"value": 1, "partition": 1}"#, "x.jsonl, line 1"),
        ("x 1 max.message.bytes=1000", "records/x.jsonl", &large, "max.message.bytes"),
        ("x 1 retention.bytes=1KiB", "records/x.jsonl", &large, "--allow data-loss"),
        ("wide", "records/wide.jsonl", "{\"value\": 1}\n{", "wide.jsonl, line 2"),
        ("locked", "schemas/locked-value.avsc", r#""int""#, "is in mode READONLY"),
        ("o:\n  retention: 3", "", "", "YAML is not read"),
        ("x", "x.jsonl", old, "it is not read"),
    ];
    let mut script = format!(
        r#"ln -s $o curl; ./curl -fsX PUT -H 'Content-Type: application/json' -d '{{"mode": "READONLY"}}' \
               "$OTTLA_SCHEMA_REGISTRY/mode/locked-value" >&2
           $o topics create wide --partitions 2 >&2; {{ {STATE}; }} > before
        "#
    );
    for (index, (line, file, text, _)) in cases.iter().enumerate() {
        project.write(&format!("{index}/topics.txt"), format!("harmless\n{line}"));
        project.write(&format!("{index}/schemas/harmless-value.avsc"), r#""int""#);
        if !file.is_empty() {
            project.write(&format!("{index}/{file}"), text);
        }
        script += &format!("$o apply {index} 2>&1 || echo code $?; echo ===\n");
    }
    let (out, _) = project.run("--seed=seed", &format!("{script}{{ {STATE}; }} | cmp - before"));
    for ((line, _, _, reason), out) in cases.iter().zip(out.split("===")) {
        assert!(out.contains(reason) && out.ends_with("code 1\n"), "{line}: {out}");
    }
}

#[test]
fn only_a_step_that_can_do_harm_needs_its_flag() {
    let project = project();
    project.write("harmless/topics.txt", "empty 2 retention.ms=1000\nkeyless 2");
    project.write("pulled/topics.txt", "users 2 retention.ms=60000");
    let script = "{ $o topics create empty --partitions 1; $o topics create keyless --partitions 1
                  echo x | $o produce keyless; $o apply harmless; } >&2
                  if $o apply pulled --allow data-loss; then exit 1; fi
                  $o apply pulled --allow data-loss,split-keys --json";
    let steps: Value = serde_json::from_str(&project.run("--seed=seed", script).0).unwrap();
    let expected = json!([
        {"action": "set-config", "topic": "users", "config": "retention.ms", "from": "-1", "to": "60000", "risk": "data-loss"},
        {"action": "add-partitions", "topic": "users", "from": 1, "to": 2, "risk": "split-keys"},
    ]);
    assert_eq!(steps, expected);
}

#[test]
fn a_start_adds_new_topics_and_schemas_and_reseed_still_replaces_the_data() {
    let project = project();
    project.run(SEEDED, r#"echo '{"name": "Me"}' | $o produce users --subject users-value"#);
    add_bills(&project, "seed", "users 1 retention.ms=3600000");
    project.write("seed/offsets.csv", "audit,bills,1,1");
    let script = "$o consume bills -e --decode; $o consume users -e --decode
                  $o groups list | grep -o audit
                  $o schemas show users-value | grep -c city";
    for _ in 0..2 {
        let (out, errors) = project.run(SEEDED, script);
        assert_eq!(out, "7\n{\"name\":\"Ada\"}\n{\"name\":\"Me\"}\naudit\n1\n");
        assert!(!errors.contains("seed"), "{errors}");
    }
    let (out, _) = project.run(&format!("{SEEDED} --reseed"), script);
    assert_eq!(out, "7\n{\"name\":\"Ada\",\"city\":\"\"}\naudit\n1\n");
}

#[test]
fn run_refuses_until_apply_has_made_the_other_changes() {
    let project = project();
    project.run(SEEDED, "true");
    add_bills(&project, "seed", "users 2 retention.ms=3600000");
    refuses(&project, SEEDED, "loaded: changed topics users. The broker keeps");
    refuses(&project, SEEDED, "`ottla apply seed`");
    project.write("seed/topics.txt", "users 2 retention.ms=3600000\nbills 2\nlate 1");
    project.write("seed/records/late.jsonl", r#"{"value": "l"}"#);
    let (out, _) =
        project.run("--data-dir=data --schema-registry", "$o apply seed --allow split-keys");
    assert_eq!(out.lines().count(), 2, "{out}");
    assert_eq!(project.run(SEEDED, "$o consume late -e").0, "l\n");
}

#[test]
fn run_refuses_what_a_start_cannot_add() {
    let users = "users 1 retention.ms=3600000";
    let pin =
        r#"{"subject": "users-value", "version": 1, "id": 9, "file": "schemas/users-value.avsc"}"#;
    for (file, text, reason, has_new_topic) in [
        ("schemas/users-value.avsc", &*schema(&["name", "city"]), "users-value refuses", false),
        ("records/new.jsonl", "{", "new.jsonl, line 1", false),
        ("records/taken.jsonl", r#"{"value": "seeded"}"#, "loaded: new records of taken.", true),
        ("subjects.jsonl", pin, "loaded: changed schemas of users-value.", true),
        (
            "topics.txt",
            "users 1\nnew",
            "users. The broker keeps its current data. Topic users has",
            true,
        ),
    ] {
        let project = project();
        project.run(SEEDED, "$o topics create taken --partitions 1; echo mine | $o produce taken");
        project.write("seed/topics.txt", format!("{users}\nnew\ntaken 1"));
        project.write(&format!("seed/{file}"), text);
        refuses(&project, SEEDED, reason);
        let (out, _) = project.run("--data-dir=data", "$o topics list; $o consume taken -e");
        assert!(
            out.contains("new\n") == has_new_topic && out.ends_with("\nmine\n"),
            "{file}: {out}"
        );
    }
}

#[test]
fn a_yaml_file_gets_an_example_of_the_format() {
    let project = Project::new();
    project.write("kafka/topics.yaml", "topics:\n  - name: orders\n");
    for seed in ["kafka", "kafka/topics.yaml"] {
        refuses(&project, &format!("--seed={seed}"), "topics.yaml: YAML is not read. Write one");
    }
    project.write("kafka/topics.txt", "orders");
    refuses(&project, "--seed=kafka/topics.txt", "Name the folder that has topics.txt");
}

#[test]
fn a_reset_keeps_the_ids_that_added_schemas_have_got() {
    let project = project();
    project.run(SEEDED, "true");
    add_bills(&project, "seed", "users 1 retention.ms=3600000");
    let shared = |symbols| format!(r#"{{"type": "enum", "name": "E", "symbols": [{symbols}]}}"#);
    let user = r#"{"type": "record", "name": "A", "fields": [{"name": "e", "type": "E"}]}"#;
    project.write("seed/schemas/types/e.avsc", shared(r#""X""#));
    project.write("seed/schemas/a-value.avsc", user);
    project.write("grown.avsc", shared(r#""X", "Y""#));
    for change in ["", "cp grown.avsc seed/schemas/types/e.avsc; $o apply seed >&2"] {
        let script = format!(
            "{change}
             $o schemas list > before
             for flag in --keep-topics '' ''; do
                 echo 8 | $o produce bills --subject bills-value >&2
                 $o faults reset $flag >&2; $o schemas list | diff before - >&2
                 $o consume bills -e --decode; $o consume users -e --decode
             done"
        );
        let expected = "7\n{\"name\":\"Ada\",\"city\":\"\"}\n".repeat(3);
        assert_eq!(project.run(SEEDED, &script).0, expected);
    }
}

#[test]
fn apply_lists_what_it_leaves_and_its_advice_works() {
    let project = project();
    project.write("seed/schemas/users-value.avsc", schema(&["name", "city?"]));
    project.write("seed/topics.txt", "users 1 retention.ms=3600000 segment.ms=9000");
    project.write(
        "seed/subjects.jsonl",
        r#"{"subject": "users-value", "file": "../pulled/schemas/users-value.avsc"}"#,
    );
    project.write("pulled/records/users.jsonl", "{\"value\": null}\n".repeat(2));
    let script = r#"$o apply pulled --json; $o apply pulled > left 2> summary
                    grep -q 'nothing to add.*leaves 3 differences' summary
                    grep -o '`ottla [^`]*`' left | tr -d '`' | sed 's/^ottla/$o/' | sh -e >&2
                    $o apply pulled >&2; $o apply pulled 2>&1 | grep -q 'up to date'"#;
    let left: Value = serde_json::from_str(&project.run("--seed=seed", script).0).unwrap();
    let expected = json!([
        {"action": "leave-versions", "subject": "users-value", "version": 1, "newer": [2]},
        {"action": "leave-config", "topic": "users", "config": "segment.ms", "value": "9000"},
        {"action": "leave-records", "topic": "users", "written": 1, "records": 2},
    ]);
    assert_eq!(left, expected);
}

#[test]
fn a_start_names_the_command_that_removes_a_difference() {
    let project = project();
    project.run(SEEDED, "true");
    project.write("seed/schemas/users-value.avsc", schema(&["name", "city?"]));
    project.run(SEEDED, "true");
    project.write("seed/schemas/users-value.avsc", schema(&["name"]));
    refuses(&project, SEEDED, "current data. The folder's schema is version 1 of users-value");
    project.run("--data-dir=data --schema-registry", "$o schemas delete --version 2 users-value");
    project.run(SEEDED, "echo new >> seed/topics.txt; $o faults reset");
    refuses(&project, SEEDED, "current data. To delete all data");
}

/// Two topics, of which the first takes a while to load.
fn add_large_topic(project: &Project) {
    project.write("seed/topics.txt", "users 1 retention.ms=3600000\na 1\nb 1");
    project.write("seed/records/a.jsonl", "{\"value\": \"some text\"}\n".repeat(30_000));
    project.write("seed/records/b.jsonl", r#"{"value": "b"}"#);
}

#[test]
fn a_second_run_recognizes_an_interrupted_load() {
    let project = project();
    add_large_topic(&project);
    // The quota holds the load back for minutes after its first request.
    let script = "quota='configs --alter --entity-type clients --entity-name slow'
                  $o $quota --add-config producer_byte_rate=1000 >&2
                  $o apply seed -X client.id=slow -X max.request.size=20000 >&2 & pid=$!
                  until $o topics list | grep -qx a; do kill -0 $pid; done
                  kill -9 $pid; wait $pid || $o topics list
                  $o apply seed -X default.api.timeout.ms=1000 2>&1 || echo code $?
                  $o topics delete a >&2; $o apply seed >&2; $o apply seed 2>&1
                  $o topics describe a | grep -c file.delete || true";
    let (out, _) = project.run("--schema-registry", script);
    let end =
        "of the 30000 records of a. Run `ottla topics delete a`, and apply the folder again.\n";
    assert!(out.starts_with("_schemas\na\nComparing") && out.contains(end), "{out}");
    assert!(
        out.contains("changed.\ncode 1\n") && out.contains("up to date.") && out.ends_with("\n0\n"),
        "{out}"
    );
}

#[test]
fn a_retention_without_effect_needs_no_flag() {
    let project = project();
    project.write("seed/topics.txt", "users 1");
    project.write("pulled/topics.txt", "users 1 retention.ms=7d");
    let (out, errors) = project.run("--seed=seed", "$o apply pulled; $o apply pulled");
    assert_eq!(out, "Set retention.ms of users to 604800000.\n");
    assert!(errors.contains("so it keeps all its records"), "{errors}");
}

#[test]
fn a_stop_finishes_an_added_topic_and_a_kill_is_reported() {
    let stop = "kill $pid; until grep -q 'during startup' log; do sleep 0.01; done; cat record >&3";
    for (signal, is_partial) in [(stop, false), ("kill -9 $pid", true)] {
        let project = Project::new();
        project.write("seed/topics.txt", "old 1");
        project.run(SEEDED, "true");
        project.write("seed/topics.txt", "old 1\nnew 1");
        project.write("record", r#"{"value": "n"}"#);
        // A named pipe holds the load back. The start reads it once to rehearse, and once to load.
        let script = format!(
            "file=seed/records/new.jsonl; mkdir seed/records; mkfifo $file
             $o --port=0 {SEEDED} > log 2>&1 & pid=$!
             cat record > $file; until [ -e data/new-0 ]; do kill -0 $pid; sleep 0.01; done
             exec 3> $file; {signal}; exec 3>&-; wait $pid || true; rm $file; cp record $file"
        );
        project.run("", &script);
        if is_partial {
            refuses(&project, SEEDED, "The topic new is only partly loaded");
            let (_, errors) = project.run("--data-dir=data", "$o topics delete new");
            assert!(errors.contains("Run `ottla topics delete new`"), "{errors}");
        }
        assert_eq!(project.run(SEEDED, "$o consume new -e").0, "n\n");
    }
}
