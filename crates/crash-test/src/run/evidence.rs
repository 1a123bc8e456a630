//! Explains a failure with what the broker has seen, and chooses the usual fix.

use std::cmp::Reverse;

use ottla_types::{Sort as _, TopicPartition};

use super::Run;
use crate::faults::{Action, BadRecord, Fault, Moment};
use crate::judge::{Difference, Expectation, Source, listed};
use crate::report::{Outcome, counted};
use crate::watch::Commits;

const START_AT_EARLIEST: &str = "Set auto.offset.reset=earliest.";
const USE_A_GROUP: &str = "Give the consumer a group.id and auto.offset.reset=earliest, and commit offsets after the results are safe.";
const BE_IDEMPOTENT: &str = "Every record can arrive twice. Make the write idempotent, for example with a unique key, or store the offset in the same database transaction.";
const USE_TRANSACTIONS: &str = "Every record can arrive twice. Write the results and commit the offsets in one transaction, and keep no state that a restart would lose or count again.";
const USE_EXACTLY_ONCE: &str = "Set processing.guarantee=exactly_once_v2.";
const DO_NOT_HANG: &str = "After an error that the service cannot handle, let the process exit, so that its supervisor restarts it.";
const DO_NOT_RETRY_COMMITS: &str = "Do not retry a commit that was refused after a rebalance. Poll again, and the consumer rejoins its group.";

/// A blow is a fault that has fired, with the committed offsets around it.
pub struct Blow {
    /// What the fault did.
    pub action: Action,
    /// The offsets before the fault began.
    pub before: Commits,
    /// The offsets when it ended.
    pub during: Commits,
}

/// Returns the first offset that is higher in `later`, as the start of a sentence.
fn first_commit(earlier: &Commits, later: &Commits) -> Option<String> {
    let ((group, partition), offset) =
        later.iter().find(|(key, offset)| earlier.get(*key) < Some(offset))?;
    Some(format!("Group {group:?} committed offset {offset} of {partition}"))
}

impl Run<'_> {
    /// Returns sentences about a failure, and its usual fix.
    pub(super) fn explain(
        &self,
        fault: &Fault,
        blow: &Blow,
        outcome: Outcome,
        difference: &Difference,
        expectation: &Expectation,
    ) -> (Vec<String>, &'static str) {
        if outcome == Outcome::Ok {
            return (Vec::new(), "");
        }
        let (skipped, repeated) = (self.skipped_records(), self.repeated_records());
        let has_too_much =
            outcome == Outcome::Duplicated || outcome == Outcome::Wrong && repeated.is_some();
        let fix = match outcome {
            Outcome::StuckForGood if matches!(blow.action, Action::Insert(_)) => fault.fix,
            Outcome::StuckForGood if blow.action == Action::Expel => DO_NOT_RETRY_COMMITS,
            Outcome::StuckForGood => DO_NOT_HANG,
            _ if skipped.is_some() && self.profile.committed.is_empty() => USE_A_GROUP,
            _ if skipped.is_some() => START_AT_EARLIEST,
            _ if has_too_much && self.profile.is_streams => USE_EXACTLY_ONCE,
            _ if has_too_much
                && difference
                    .forbidden_duplicates
                    .iter()
                    .chain(&difference.unexpected)
                    .any(|it| it.0 == Source::Lines) =>
            {
                BE_IDEMPOTENT
            }
            _ if has_too_much => USE_TRANSACTIONS,
            _ => fault.fix,
        };
        let mut evidence = vec![self.describe(blow, outcome)];
        evidence.extend(self.supervisor.exits.filter(|it| !it.1.success()).map(
            |(count, status)| {
                format!(
                    "The service exited {} ({status}).",
                    if count == 1 { "once".to_owned() } else { format!("{count} times") }
                )
            },
        ));
        if outcome == Outcome::StuckForGood {
            evidence.extend(self.standstill());
        } else {
            evidence.extend(if has_too_much { repeated } else { skipped.or(repeated) });
            if outcome == Outcome::Lost
                && difference.dead_letters > 0
                && !matches!(blow.action, Action::Insert(_))
            {
                let letters = counted(difference.dead_letters, "dead letter");
                evidence.push(format!("The service wrote {letters}, but none has the input record of a missing result."));
            }
            evidence.extend(examples(difference, expectation));
        }
        (evidence, fix)
    }

    /// Says what the fault did, and what the service committed meanwhile.
    fn describe(&self, blow: &Blow, outcome: Outcome) -> String {
        let topics = self.profile.written.join(" or ");
        let early = first_commit(&blow.before, &blow.during);
        let went_on =
            first_commit(&blow.before, &self.watch.commits).filter(|_| outcome == Outcome::Lost);
        let went_on = went_on.map(|commit| format!(" {commit} all the same.")).unwrap_or_default();
        match (blow.action, early) {
            (Action::Kill(Moment::DuringWrite), Some(commit)) => format!("{commit} while its writes to {topics} were not yet acknowledged."),
            (Action::Kill(Moment::DuringWrite), None) => format!("The service was killed while it waited for a write to {topics}, which the broker never stored."),
            (Action::Kill(Moment::AfterCommit), Some(commit)) => format!("{commit}, and the service was killed at that moment."),
            (Action::Kill(Moment::BeforeFirstCommit), _) => "The service was killed after it had fetched its first records, and before it had committed them.".to_owned(),
            (Action::Kill(_), _) => "The service was killed while it was committing, and the broker never stored the commit.".to_owned(),
            (Action::Stop, Some(commit)) => format!("The service got SIGTERM in the middle of a batch. {commit} before it ended."),
            (Action::Stop, None) => "The service got SIGTERM in the middle of a batch.".to_owned(),
            (Action::Expel, _) => "The service's session expired in the middle of a batch, as it does after a long pause.".to_owned(),
            (Action::FailWrite { effect: "error", error }, _) => format!("The broker refused a write to {topics} with {error}.{went_on}"),
            (Action::FailWrite { error, .. }, _) => format!("The broker stored a write to {topics}, but answered with {error}."),
            (Action::BrokerAway, _) => format!("The broker was unavailable for a second.{went_on}"),
            (Action::DatabaseAway, Some(commit)) => format!("{commit} while the database was away."),
            (Action::DatabaseAway, None) => format!("The database was away for a few seconds.{went_on}"),
            (Action::Insert(kind), _) => {
                let value = match kind {
                    BadRecord::Garbage => "a value that cannot be parsed",
                    BadRecord::Empty => "the value {}",
                    BadRecord::Tombstone => "a null value",
                };
                format!("One record in the input had {value}.{went_on}")
            }
        }
    }

    /// Returns the offset at which the restarted service began to fetch each partition.
    fn resumed(&self) -> impl Iterator<Item = (&TopicPartition, i64)> {
        self.setting.input.partitions().filter_map(|partition| {
            let since = self.supervisor.restart.as_ref()?.time_ms;
            let fetches = self
                .watch
                .fetches
                .iter()
                .filter(|it| it.partition == *partition && it.time_ms >= since);
            Some((partition, fetches.map(|it| it.first).min()?))
        })
    }

    fn skipped_records(&self) -> Option<String> {
        let restart = self.supervisor.restart.as_ref()?;
        let has_offset =
            |partition: &TopicPartition| restart.commits.keys().any(|it| it.1 == *partition);
        let is_skipped = |(partition, offset): &(&TopicPartition, i64)| {
            !has_offset(partition) && Some(offset) > restart.fetched.get(*partition)
        };
        let (partition, offset) = self.resumed().find(is_skipped)?;
        Some(format!(
            "The service had no committed offset for {partition}, so after its restart it began at the end, at offset {offset}."
        ))
    }

    fn repeated_records(&self) -> Option<String> {
        let Some(restart) = &self.supervisor.restart else { return self.failed_requests() };
        let (partition, offset) =
            self.resumed().find(|(it, offset)| Some(offset) < restart.fetched.get(*it))?;
        let fetched = restart.fetched[partition];
        Some(format!(
            "It had fetched {partition} up to offset {fetched}, and after its restart it began again at offset {offset}."
        ))
    }

    fn failed_requests(&self) -> Option<String> {
        let mut errors = Vec::from_iter(&self.watch.errors);
        errors.order_by_key(|it| (!it.0.0.contains("Commit"), Reverse(*it.1)));
        let ((api, error), count) = errors.first()?;
        Some(format!(
            "The broker answered {} with {error}.",
            counted(**count, &format!("{api} request"))
        ))
    }

    fn standstill(&self) -> Vec<String> {
        let topics = self.committed_topics();
        let behind = self.watch.uncommitted(&topics).next().map(|(group, partition, offset)| {
            let end = self.watch.logs[partition].end;
            format!("Group {group:?} stays at offset {offset} of {partition}, which ends at {end}.")
        });
        let open = self
            .watch
            .open_transactions
            .first()
            .map(|id| format!("The transaction {id:?} stays open."));
        behind.into_iter().chain(open).chain(self.failed_requests()).collect()
    }
}

/// Shows the first result of the kind that has decided the outcome.
fn examples(difference: &Difference, expectation: &Expectation) -> Vec<String> {
    let kind = |source: &Source| match source {
        Source::Topic(topic) => format!("record in {topic}"),
        Source::Lines => "line".to_owned(),
    };
    if let Some(found @ (source, item)) = difference.unexpected.first() {
        let mut lines = vec![format!("First wrong {}: {item}", kind(source))];
        if let Some((expected, fields)) = expectation.counterpart(difference, found) {
            lines.push(format!("Without faults it is: {expected}"));
            lines.push(format!(
                "They differ in {}. If that does not matter, use --ignore.",
                listed(fields)
            ));
        }
        return lines;
    }
    let missing = difference
        .missing
        .first()
        .map(|(source, item)| format!("First missing {}: {item}", kind(source)));
    let twice = difference
        .forbidden_duplicates
        .first()
        .map(|(source, item)| format!("First duplicate {}: {item}", kind(source)));
    missing.into_iter().chain(twice).collect()
}
