//! Fails a Rust test whose fault rule has never fired.

use ottla_broker::faults::rule_history;
use ottla_broker::faults::unfired::is_unfired;

use super::report::Report;
use crate::faults::{Faults, Rule};

/// Explains the first rule of these nodes that never fired. A test cannot know which node will get a
/// request, so it is enough that an equal rule has fired on any of them.
pub fn find(nodes: &[Faults], report: &Report) -> Option<String> {
    let all = Vec::from_iter(nodes.iter().flat_map(rule_history));
    let has_fired =
        |rule: &Rule| nodes.len() > 1 && all.iter().any(|it| it.rule == *rule && it.hits > 0);
    let unfired = all.iter().find(|it| is_unfired(it) && !has_fired(&it.rule))?;
    Some(report.explain_unfired(&unfired.rule))
}

/// Panics with the failure, unless the test has failed already.
pub fn fail(failure: Option<String>) {
    if let Some(failure) = failure {
        // A destructor cannot tell that its test is returning an error, which this panic would replace.
        assert!(
            std::thread::panicking(),
            "{failure} That also shows the error, if the test has returned early with one."
        );
    }
}
