//! `ottla streams-application-reset`. The check `streams-reset` compares it with Kafka's tool.

use crate::tools::Tools;

const RESET: &str = "streams-application-reset --application-id app";

#[test]
fn a_reset_deletes_only_the_applications_internal_topics_and_only_when_it_is_valid() {
    let tools = Tools::start(&[]);
    let kept = ["app-input-changelog", "app-output", "apple-counts-changelog"];
    for topic in kept.iter().chain(&["app-counts-changelog", "app-words-repartition"]) {
        tools.run(&format!("produce {topic}"), "a\nb\nc\n").ok();
    }
    tools.out("consume app-input-changelog -e --group app");
    let state = || {
        let offset =
            tools.json("consumer-groups --describe --group app")[0]["offsets"][0]["offset"].clone();
        (offset.as_i64().unwrap(), tools.out("topics --list --exclude-internal"))
    };
    let before = state();
    let reset = format!("{RESET} --input-topics app-input-changelog");
    let preview = tools.out(&format!("{reset} --dry-run"));
    assert!(preview.contains("topics [app-counts-changelog, app-words-repartition]"), "{preview}");
    for wrong in ["--internal-topics app-output", "--internal-topics=", "--to-datetime soon"] {
        assert_eq!(tools.run(&format!("{reset} {wrong}"), "").code, Some(1), "{wrong}");
    }
    assert_eq!(state(), before);
    tools.out(&format!("{reset} --shift-by -2"));
    assert_eq!(state(), (1, kept.join("\n") + "\n"));
    tools.out(&reset);
    assert_eq!(state().0, 0);
}

#[test]
fn a_mistake_changes_nothing_and_other_applications_keep_their_state() {
    let tools = Tools::start(&[]);
    for topic in ["words", "app-counts-changelog", "app-v2-counts-changelog"] {
        tools.run(&format!("produce {topic}"), "a\n").ok();
    }
    let topics = || tools.out("topics list --exclude-internal");
    let before = topics();
    for (options, error) in [
        ("--input-topics words,wrods", "do not exist: wrods"),
        ("--to-offset 1", "[input-topics]"),
        ("--input-topics words", "may belong to an application 'app-v2'"),
    ] {
        let done = tools.run(&format!("{RESET} {options}"), "");
        assert!(done.code == Some(1) && done.err.contains(error), "{done:?}");
    }
    assert_eq!((topics(), tools.out("consumer-groups list")), (before, String::new()));
    tools.out("consume words -e --group app-v2");
    tools.out(&format!("{RESET} --input-topics words"));
    assert_eq!(topics(), "app-v2-counts-changelog\nwords\n");
}

#[test]
fn a_reset_waits_for_the_controllers_quota() {
    let tools = Tools::start(&["controller.quota.window.num=1"]);
    for store in ["a", "b", "c"] {
        tools.out(&format!("topics create app-{store}-changelog -p 11"));
    }
    tools.out("configs --alter --client-defaults --add-config controller_mutation_rate=20");
    tools.out(RESET);
    assert_eq!(tools.out("topics list --exclude-internal"), "\n");
}
