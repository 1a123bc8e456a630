//! Judges what the runs without faults have shown of a service's settings. `[P]`

use ottla_operations::change::counted;

use crate::faults::{Check, Fault};
use crate::judge::{Difference, Expectation, listed};
use crate::profile::Profile;
use crate::report::{Finding, Outcome};

/// Returns the finding of a check. `expectation` is missing if the runs without faults have failed.
pub fn judge(
    fault: &'static Fault,
    check: Check,
    profile: &Profile,
    expectation: Option<&Expectation>,
) -> Finding {
    let finding = |outcome, detail: String, evidence: String| Finding {
        outcome,
        detail,
        evidence: vec![evidence],
        fix: fault.fix.to_owned(),
        ..Finding::of(fault)
    };
    let failure = match check {
        Check::Acks => profile.weak_acks.values().min().map(|acks| {
            let topics = profile.weak_acks.iter().filter(|it| it.1 == acks);
            let topics = listed(topics.map(|it| it.0.clone()).collect());
            let harm = match acks {
                0 => "so it never learns that a write has failed",
                _ => "so a cluster loses acknowledged records when a leader fails",
            };
            finding(Outcome::Unsafe, format!("acks={acks}"), format!("The service writes to {topics} with acks={acks}, {harm}."))
        }),
        Check::IsolationLevel => (profile.is_exactly_once() && !profile.read_uncommitted.is_empty()).then(|| {
            let topics = listed(profile.read_uncommitted.clone());
            finding(Outcome::Unsafe, "read_uncommitted".to_owned(), format!("The service reads {topics} with read_uncommitted, so it also processes the records of aborted transactions."))
        }),
        Check::PollInterval => profile.late_poll.as_ref().map(|(group, interval)| {
            finding(Outcome::Unsafe, "polls too late".to_owned(), format!("Without any fault, a consumer dropped out of group {group:?}, because it did not poll within its max.poll.interval.ms of {interval}."))
        }),
        Check::Order => match expectation.map(Expectation::disorder) {
            Some(Some(out_of_order)) => out_of_order.first().cloned().map(|(source, item)| {
                let keys = counted(out_of_order.len() as u64, "key");
                let evidence = format!("The two runs without faults wrote the results of {keys} in different orders.");
                let difference = Difference { out_of_order, ..Difference::default() };
                let mut finding = Finding { difference, ..finding(Outcome::OutOfOrder, String::new(), evidence) };
                finding.evidence.push(format!("First record in {source} that came too early: {item}"));
                finding
            }),
            _ => Some(Finding {
                evidence: vec!["No key in a topic has several results that come from one input partition, so there is no order to judge. Use input in which keys repeat.".to_owned()],
                ..Finding::of(fault)
            }),
        },
    };
    failure.unwrap_or_else(|| Finding { outcome: Outcome::Ok, ..Finding::of(fault) })
}
