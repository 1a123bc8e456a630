//! The verbs of `ottla topics` that change something: their previews, and what they accept and refuse.

use serde_json::json;

use crate::schemas::Registry;
use crate::tools::{Tools, finish, ottla, until};

#[test]
fn a_dry_run_prints_the_steps_and_changes_nothing() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 1", "a\nb\n").ok();
    tools.out("topics alter t -c retention.ms=1d");
    let before = tools.json("topics describe");
    for (line, steps) in [
        (
            "create u -c retention.ms=1h",
            "Create topic u with 1 partition, a replication factor of 1 and retention.ms=3600000.\n",
        ),
        ("create t --if-not-exists", ""),
        (
            "alter t -c retention.ms=1h -p 4",
            "Change retention.ms of topic t from 86400000 to 3600000.\n\
             Raise the partitions of topic t from 3 to 4.\n",
        ),
        ("empty t", "Empty topic t, which deletes up to 2 records.\n"),
        ("delete t", "Delete topic t, with up to 2 records.\n"),
    ] {
        assert_eq!(tools.out(&format!("topics {line} --dry-run")), steps);
    }
    assert_eq!(tools.json("topics describe"), before);
}

#[test]
fn a_dry_run_refuses_what_the_run_would() {
    let tools = Tools::with_topic();
    tools.out("topics create prices -c cleanup.policy=compact");
    for (line, reason) in [
        ("create t", "already exists"),
        ("create u -r 2", "replication factor"),
        ("alter t -c retention.ms=soon", "were not changed"),
        ("alter t -p 4 --replica-assignment 1,1,1,7", "got no new partitions"),
        ("empty prices", "cleanup.policy"),
    ] {
        tools.run(&format!("topics {line} --dry-run"), "").fails(1, reason);
        tools.run(&format!("topics {line}"), "").fails(1, reason);
    }
}

#[test]
fn json_has_the_steps_that_were_done_and_the_errors() {
    let tools = Tools::with_topic();
    tools.out("topics create prices -c cleanup.policy=compact");
    let emptied = tools.run("topics empty t prices --json", "");
    let printed: serde_json::Value = serde_json::from_str(&emptied.out).unwrap();
    assert_eq!(emptied.code, Some(1));
    assert_eq!(printed["steps"], json!(["Empty topic t, which deletes all its records."]));
    assert!(printed["errors"][0].as_str().unwrap().starts_with("prices-0 was not emptied"));
    let steps = ["Delete topic t, with all its records."];
    let deleted = json!({ "dry_run": false, "errors": [], "steps": steps });
    assert_eq!(tools.json("topics delete t"), deleted);
}

#[test]
fn several_names_are_all_deleted_or_none() {
    let tools = Tools::with_topic();
    tools.out("topics create --topic a");
    tools.out("topics create b");
    tools.run("topics delete a typo", "").fails(1, "'typo' does not exist");
    assert_eq!(tools.out("topics list"), "a\nb\nt\n");
    tools.out("topics delete a b a");
    tools.out("topics delete a t --if-exists");
    assert_eq!(tools.json("topics list"), json!([]));
}

#[test]
fn a_topic_that_has_grown_still_exists() {
    let tools = Tools::with_topic();
    tools.out("topics create t -p 2 --if-not-exists");
    tools.run("topics create t -p 4 --if-not-exists", "").fails(1, "count is 3, not 4");
}

#[test]
fn the_topic_of_the_brokers_registry_keeps_its_schemas() {
    let registry = Registry::start();
    registry.run("schemas register s - --type avro", r#""string""#).ok();
    let tools = &registry.tools;
    for line in
        ["delete", "delete --dry-run", "empty", "alter -p 2", "alter -c cleanup.policy=delete"]
    {
        tools.run(&format!("topics {line} _schemas"), "").fails(1, "would use their ids again");
    }
    tools.out("topics alter _schemas -c max.message.bytes=5MB");
    assert_eq!(tools.json("topics describe _schemas")[0]["configs"]["cleanup.policy"], "compact");
}

#[test]
fn a_verb_waits_for_the_quota_and_kafkas_tool_does_not() {
    let tools = Tools::start(&["controller.quota.window.num=2"]);
    tools.out("configs --alter --client-defaults --add-config controller_mutation_rate=5");
    tools.out("topics create a -p 15");
    tools.out("topics create b -p 500");
    let refused = tools.run("topics --create --topic d", "");
    assert!(refused.code == Some(1) && refused.out.contains("quota"), "{refused:?}");
}

#[test]
fn refused_partitions_leave_the_settings_unchanged() {
    let tools = Tools::with_topic();
    let line = "topics alter t -p 4 --replica-assignment 1,1,1,9 -c retention.ms=1";
    tools.run(line, "").fails(1, "got no new partitions");
    assert_eq!(tools.json("topics describe t")[0]["configs"]["retention.ms"], "-1");
}

#[test]
fn a_deletion_whose_response_is_lost_succeeds() {
    let tools = Tools::start(&["ottla.faults.enable=true", "ottla.http.listener=127.0.0.1:0"]);
    tools.out("topics create t");
    tools.out("faults lose-response DeleteTopics --times 1");
    tools.out("topics delete t");
    assert_eq!(tools.json("topics list"), json!([]));
}

#[test]
fn a_verb_for_a_part_gets_no_tip_to_delete_the_whole() {
    for line in ["topics delete-records t", "topics delete-config t", "schemas delete-version s"] {
        let refused = finish(&mut ottla(line), "");
        assert!(refused.code == Some(2) && !refused.err.contains("'delete'"), "{refused:?}");
    }
}

#[cfg(unix)]
#[test]
fn a_verb_asks_only_for_the_topics_that_it_names() {
    // The rule counts the requests whose response would have the other topic.
    let script = "for name in a b other; do $o topics create $name >&2; done
                  $o faults fail Metadata LEADER_NOT_AVAILABLE --topic other >&2
                  $o topics describe b a b | grep -o '^Topic: .'
                  $o topics delete a missing 'in valid' --if-exists >&2
                  hits() { $o faults rules | awk 'NR == 2 { print $2 }'; }
                  hits; $o topics list >&2; hits";
    assert_eq!(crate::defaults::Project::new().run("", script).0, "Topic: a\nTopic: b\n0\n1\n");
}

#[test]
fn a_topic_that_the_user_may_not_describe_does_not_count_as_missing() {
    let tools = Tools::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    tools.out("topics create private");
    tools.out("acls --add --allow-principal User:other --topic private");
    until(&|| !tools.out("topics list").contains("private"));
    for line in [
        "describe private",
        "delete private --if-exists",
        "empty private --if-exists",
        "delete --topic private|gone --if-exists",
    ] {
        tools
            .run(&format!("topics {line}"), "")
            .fails(1, "Not authorized to access topic 'private'");
    }
    tools.out("topics delete gone --if-exists");
}

#[test]
fn a_dry_run_knows_that_deletion_is_disabled() {
    let tools = Tools::start(&["delete.topic.enable=false"]);
    tools.out("topics create kept");
    tools.run("topics delete kept --dry-run", "").fails(1, "Topic deletion is disabled");
    tools.run("topics delete kept", "").fails(1, "Topic deletion is disabled");
}

#[test]
fn a_change_that_times_out_may_have_been_made() {
    let tools = Tools::start(&["ottla.faults.enable=true", "ottla.http.listener=127.0.0.1:0"]);
    tools.run("produce t", "v").ok();
    tools.out("groups reset-offsets g --topic t --to-earliest --create --execute");
    for (api, line) in [
        ("OffsetCommit", "groups reset-offsets g --topic t --to-latest --execute"),
        ("OffsetDelete", "groups delete-offsets g --topic t"),
        ("DeleteGroups", "groups delete g"),
        ("DeleteGroups", "groups delete g --json"),
        ("IncrementalAlterConfigs", "topics alter t -c retention.ms=1h"),
        ("DeleteTopics", "topics delete t"),
    ] {
        tools.out(&format!("faults fail {api} REQUEST_TIMED_OUT"));
        let done = tools.run(&format!("{line} -X default.api.timeout.ms=2000"), "");
        let text = format!("{}{}", done.out, done.err);
        assert!(done.code == Some(1) && text.contains("may have been made"), "{done:?}");
        let denials = ["was not deleted", "not be deleted", "not changed"];
        assert!(!denials.iter().any(|it| text.contains(it)), "{done:?}");
    }
    let done = tools.run("consumer-groups --delete --group g", "");
    assert!(format!("{}{}", done.out, done.err).contains("may have been made"), "{done:?}");
}

#[test]
fn a_step_of_apply_that_times_out_may_have_been_made() {
    let tools = Tools::start(&["ottla.faults.enable=true", "ottla.http.listener=127.0.0.1:0"]);
    tools.out("topics create old");
    let folder = tempfile::tempdir().unwrap();
    for (api, topic, topics) in
        [("CreateTopics", "new", "new 1\nother 1"), ("CreatePartitions", "old", "old 2\nother 2")]
    {
        std::fs::write(folder.path().join("topics.txt"), topics).unwrap();
        // The first request only validates the steps.
        tools.out(&format!("faults fail {api} REQUEST_TIMED_OUT --topic {topic} --skip 1"));
        let mut apply = tools.command("apply -X default.api.timeout.ms=2000");
        let done = finish(apply.arg(folder.path()), "");
        assert!(done.code == Some(1) && done.out.contains("other"), "{done:?}");
        let name = format!("topic {topic}: ");
        for text in [&name, "may have been made", "Only 1 of 2 changes are confirmed."] {
            assert!(done.err.contains(text), "{done:?}");
        }
    }
}
