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
