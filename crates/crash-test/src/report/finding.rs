//! What one fault has shown. `[P]`

use std::path::PathBuf;
use std::time::Duration;

use ottla_operations::change::counted;

use crate::faults::Fault;
use crate::judge::item::Item;
use crate::judge::{Difference, Incomplete, Source};
use crate::timeline::Timeline;

/// An outcome is the result of one fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The results are those of a run without faults.
    Ok,
    /// A result is missing.
    Lost,
    /// There is a result that no run without faults has.
    Wrong,
    /// There is a duplicate where none is allowed.
    Duplicated,
    /// The results of a key are out of order, and the user has forbidden that.
    OutOfOrder,
    /// The service stopped working, and a restart helped.
    StuckUntilRestarted,
    /// The service stopped working, and a restart did not help.
    StuckForGood,
    /// A check has failed.
    Unsafe,
    /// The fault cannot happen to this service.
    NotApplicable,
    /// The run gave no verdict.
    NotJudged,
}

impl Outcome {
    /// Returns the outcome of a run that has ended with this difference.
    pub fn of(difference: &Difference) -> Self {
        if !difference.unexpected.is_empty() {
            Self::Wrong
        } else if !difference.missing.is_empty() {
            Self::Lost
        } else if !difference.forbidden_duplicates.is_empty() {
            Self::Duplicated
        } else {
            Self::Ok
        }
    }

    /// Returns true if there is nothing to explain.
    pub fn is_fine(self) -> bool {
        matches!(self, Self::Ok | Self::NotApplicable)
    }

    /// Returns true if the service is to blame.
    pub fn is_failure(self) -> bool {
        !self.is_fine() && self != Self::NotJudged
    }

    /// Returns its name in JSON.
    pub fn id(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Lost => "lost",
            Self::Wrong => "wrong",
            Self::Duplicated => "duplicated",
            Self::OutOfOrder => "out-of-order",
            Self::StuckUntilRestarted | Self::StuckForGood => "stuck",
            Self::Unsafe => "unsafe",
            Self::NotApplicable => "not-applicable",
            Self::NotJudged => "not-judged",
        }
    }
}

/// This is what remains of a run that has failed or gave no verdict.
#[derive(Clone, Debug)]
pub struct KeptRun {
    /// The directory with the service's logs and the broker's data.
    pub directory: PathBuf,
    /// What has happened in it.
    pub timeline: Timeline,
}

/// A finding is what one fault has shown.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The fault.
    pub fault: &'static Fault,
    /// The name of its row, which has the step if the fault has a row for each.
    pub name: String,
    /// Its outcome.
    pub outcome: Outcome,
    /// A few words that follow the outcome in the table, or nothing.
    pub detail: String,
    /// True if the user has asked not to fail for this fault.
    pub is_accepted: bool,
    /// How the results differ from the expected ones.
    pub difference: Difference,
    /// The sentences that explain the outcome.
    pub evidence: Vec<String>,
    /// The usual fix, or nothing.
    pub fix: String,
    /// The service's last lines, if they may explain the outcome.
    pub last_lines: Vec<String>,
    /// What the fault was meant to cover, and has not.
    pub gaps: Vec<String>,
    /// Its runs that were not fine.
    pub kept: Vec<KeptRun>,
    /// How long its runs took.
    pub time: Duration,
}

impl Finding {
    /// Returns the finding for a fault that has no verdict yet.
    pub fn of(fault: &'static Fault) -> Self {
        let (detail, is_accepted, difference, evidence, fix, last_lines, gaps, kept, time) =
            Default::default();
        let outcome = Outcome::NotJudged;
        Self {
            fault,
            name: fault.name.to_owned(),
            outcome,
            detail,
            is_accepted,
            difference,
            evidence,
            fix,
            last_lines,
            gaps,
            kept,
            time,
        }
    }

    /// Returns the finding for a fault that cannot happen to the service.
    pub fn not_applicable(fault: &'static Fault, reason: &str) -> Self {
        Self { outcome: Outcome::NotApplicable, detail: reason.to_owned(), ..Self::of(fault) }
    }

    /// Combines the findings of two runs of one fault. The worse outcome counts.
    pub fn merged(self, other: Self) -> Self {
        let rank = |it: Outcome| (it.is_failure(), !it.is_fine(), it == Outcome::Ok);
        let (mut worse, other) =
            if rank(other.outcome) > rank(self.outcome) { (other, self) } else { (self, other) };
        worse.difference.add(other.difference);
        worse.evidence.extend(other.evidence);
        worse.gaps.extend(other.gaps);
        worse.kept.extend(other.kept);
        worse
    }

    /// Returns the outcome as the table shows it.
    pub fn summary(&self) -> String {
        let difference = &self.difference;
        let counts = |counts: &[(usize, &str)]| {
            Vec::from_iter(counts.iter().filter(|it| it.0 > 0).map(|it| counted(it.0 as u64, it.1)))
        };
        let results = |items: &[(Source, Item)]| {
            let count = |noun| (items.iter().filter(|it| it.0.noun() == noun).count(), noun);
            counts(&["record", "row", "call"].map(count)).join(" and ")
        };
        let keys = counted(difference.out_of_order.len() as u64, "key");
        let mut text = match self.outcome {
            Outcome::Ok => {
                let mut extras = counts(&[
                    (difference.allowed_duplicates.len(), "duplicate"),
                    (difference.dead_letters, "dead letter"),
                ]);
                extras.extend(
                    difference.out_of_order.first().map(|_| format!("{keys} out of order")),
                );
                if extras.is_empty() {
                    "ok".to_owned()
                } else {
                    format!("ok, with {}", extras.join(" and "))
                }
            }
            Outcome::Lost | Outcome::Wrong if let Some(first) = difference.incomplete.first() => {
                headline(first)
            }
            Outcome::Lost => format!("LOST {}", results(&difference.missing)),
            Outcome::Wrong => format!("WRONG values in {}", results(&difference.unexpected)),
            Outcome::Duplicated if difference.has_only_repeated_calls() => {
                match difference.forbidden_duplicates.first() {
                    Some((Source::Calls { has_keys: true, .. }, _)) => {
                        "CALLED TWICE, with different idempotency keys".to_owned()
                    }
                    _ => "CALLED TWICE, without an idempotency key".to_owned(),
                }
            }
            Outcome::Duplicated => {
                format!("DUPLICATED {}", results(&difference.forbidden_duplicates))
            }
            Outcome::OutOfOrder => format!("OUT OF ORDER in {keys}"),
            Outcome::StuckUntilRestarted => "STUCK until restarted".to_owned(),
            Outcome::StuckForGood => "STUCK for good".to_owned(),
            Outcome::Unsafe => "UNSAFE".to_owned(),
            Outcome::NotApplicable => "not applicable".to_owned(),
            Outcome::NotJudged => "NOT JUDGED".to_owned(),
        };
        match self.outcome {
            _ if self.detail.is_empty() => {}
            Outcome::Unsafe | Outcome::NotApplicable => text = format!("{text}: {}", self.detail),
            _ => text = format!("{text} ({})", self.detail),
        }
        if self.is_accepted && !self.outcome.is_fine() {
            text += ", accepted";
        }
        text
    }
}

/// Says what a request of a producer lacks.
fn headline(Incomplete { request, has, lacks }: &Incomplete) -> String {
    let words = |source: &Source| match source {
        Source::Topic(topic) => ("EVENT", topic.clone()),
        Source::Calls { stub, .. } => ("CALL", stub.clone()),
        Source::Lines(0) => ("ROW", "the database".to_owned()),
        Source::Lines(_) | Source::Parked => ("ROW", source.to_string()),
    };
    let request =
        request.map_or_else(|| "a request".to_owned(), |it| format!("request {}", it.number));
    match (has.as_ref().map(words), words(lacks)) {
        (Some((kind, place)), (other, gap)) if kind != other => {
            format!("{kind} WITHOUT {other}: {request} is in {place}, but not in {gap}")
        }
        (_, (kind, gap)) => format!("LOST {kind}: {request} is missing in {gap}"),
    }
}
