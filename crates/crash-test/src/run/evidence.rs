//! Explains a failure with what the broker has seen, and chooses the usual fix.

use std::cmp::Reverse;
use std::time::Duration;

use ottla_operations::change::counted;
use ottla_types::{Sort as _, TopicPartition};

use super::Run;
use super::sweep::OUTAGE;
use crate::faults::{Action, BadRecord, Effect, Fault, Moment, Strike};
use crate::judge::{Difference, Expectation, Source, listed};
use crate::report::Outcome;
use crate::watch::Commits;

const START_AT_EARLIEST: &str = "Set auto.offset.reset=earliest.";
const USE_A_GROUP: &str = "Give the consumer a group.id and auto.offset.reset=earliest, and commit offsets after the results are safe.";
const BE_IDEMPOTENT: &str = "Every record can arrive twice. Make the write idempotent, for example with a unique key, or store the offset in the same database transaction.";
const USE_TRANSACTIONS: &str = "Every record can arrive twice. Write the results and commit the offsets in one transaction, and keep no state that a restart would lose or count again.";
const USE_EXACTLY_ONCE: &str = "Set processing.guarantee=exactly_once_v2.";
const DO_NOT_HANG: &str = "After an error that the service cannot handle, let the process exit, so that its supervisor restarts it.";
const DO_NOT_RETRY_COMMITS: &str = "Do not retry a commit that was refused after a rebalance. Poll again, and the consumer rejoins its group.";
const SET_ACKS: &str =
    "Set acks=all, and commit an offset only after the record's writes are acknowledged.";
const NO_AUTO_COMMIT: &str =
    "If the client commits automatically, as with enable.auto.commit, turn that off.";
const REMEMBER_LAST: &str = "The records were not committed, so the service skipped them or needed state that it had lost. Mark a record as seen only after its results are safe, and keep state in a store that survives a restart.";
const REWIND: &str = "After a transaction fails, seek back to the committed offsets or exit. Do not go on with the next record.";
const FENCE_COMMITS: &str = "Send the consumer's group metadata with the offsets of each transaction, so that the broker refuses those of an expelled member.";
const RELOAD_STATE: &str =
    "Drop the state of a partition when it is revoked, and load it again when it is assigned.";
const REFUSE_OLD_WRITES: &str = "An expelled instance can still write. Use transactions, or store an offset or a version with each result, and refuse older ones.";
const REJOIN: &str =
    "When a consumer has lost its partitions, poll again so that it rejoins its group, or exit.";
const USE_AN_OUTBOX: &str = "Store each event in an outbox table, in the same transaction as its row. Let a relay publish it, and remove it only after the write is acknowledged. If the service keeps refused events in a table, print them with --parked.";
const ANSWER_LAST: &str = "Report success only after all results of the request are safe. If --send uses curl, give it --fail.";
const WRITE_ONCE: &str = "A write that has got no response may have succeeded. Before you retry it, give it a unique key.";
/// This is the fix for a producer whose events come only after a restart.
pub const KEEP_RELAYING: &str =
    "Let the relay survive errors, and retry the pending events while the service runs.";
const KEEP_KEYS: &str = "Send an Idempotency-Key with each call, and derive it from an id in the input, so that a repeated call has the same one.";
const KEEP_ORDER: &str = "Finish each record of a key before the next one, also when it has to be retried, and set enable.idempotence=true.";

/// A producer or a static member gets these errors when another one has taken its id.
const FENCING_ERRORS: [&str; 4] =
    ["PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH", "FENCED_INSTANCE_ID", "UNRELEASED_INSTANCE_ID"];

/// A blow is a fault that has fired, with the committed offsets around it.
pub struct Blow {
    /// What the fault did.
    pub action: Action,
    /// The offsets before the fault began.
    pub before: Commits,
    /// The offsets when it ended.
    pub during: Commits,
    /// How long the writes have failed, if they all did.
    pub lasted: Option<Duration>,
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
    ) -> (Vec<String>, String) {
        if outcome == Outcome::Ok {
            return Default::default();
        }
        let (skipped, repeated) = (self.skipped_records(), self.repeated_records());
        let is_lines = |it: &(Source, _)| it.0.is_lines();
        let has_lines =
            difference.forbidden_duplicates.iter().chain(&difference.unexpected).any(is_lines);
        let has_too_much =
            outcome == Outcome::Duplicated || outcome == Outcome::Wrong && repeated.is_some();
        let unacknowledged = difference.missing.iter().find_map(|(source, _)| match source {
            Source::Topic(topic) if self.profile.weak_acks.get(topic) == Some(&0) => Some(topic),
            _ => None,
        });
        let is_stuck = matches!(outcome, Outcome::StuckForGood | Outcome::StuckUntilRestarted);
        let fix = match (outcome, blow.action) {
            (Outcome::StuckForGood, Action::Insert(_)) => fault.fix,
            _ if is_stuck && self.retries_commits() => DO_NOT_RETRY_COMMITS,
            _ if is_stuck && self.is_zombie_stuck => REJOIN,
            _ if is_stuck => DO_NOT_HANG,
            (Outcome::Duplicated, _) if difference.has_only_repeated_calls() => KEEP_KEYS,
            _ if self.profile.is_producer => fix_for_producer(difference, unacknowledged.is_some()),
            (_, Action::RetryFirstWrite | Action::RepeatInput) => fault.fix,
            (Outcome::OutOfOrder, _) => KEEP_ORDER,
            _ if skipped.is_some() && self.profile.committed.is_empty() => USE_A_GROUP,
            _ if skipped.is_some() => START_AT_EARLIEST,
            (Outcome::Wrong | Outcome::Duplicated, _)
                if self.profile.is_streams && !self.profile.has_transactions =>
            {
                USE_EXACTLY_ONCE
            }
            (Outcome::Wrong, Action::Scale | Action::RunTwo) => RELOAD_STATE,
            (Outcome::Wrong, Action::Zombie) => REFUSE_OLD_WRITES,
            _ if has_too_much && has_lines => BE_IDEMPOTENT,
            (Outcome::Duplicated, Action::Zombie) if self.profile.commits_in_transactions => {
                FENCE_COMMITS
            }
            _ if has_too_much => USE_TRANSACTIONS,
            _ if unacknowledged.is_some() => SET_ACKS,
            _ => "",
        };
        let fix = if fix.is_empty() { self.fix_for_loss(fault, blow) } else { fix.to_owned() };
        let mut evidence = vec![self.describe(blow, outcome)];
        evidence.extend(self.exits());
        evidence.extend(
            unacknowledged.map(|it| {
                format!("It writes to {it} with acks=0, so it never learns of a failure.")
            }),
        );
        if self.is_zombie_stuck {
            evidence.push(
                "The first instance has neither joined its group again nor exited.".to_owned(),
            );
        }
        if is_stuck {
            evidence.extend(self.standstill());
        } else {
            evidence.extend(if has_too_much { repeated } else { skipped.or(repeated) });
            evidence.extend(examples(outcome, difference, expectation));
            if outcome == Outcome::Lost {
                evidence.extend(self.about_loss(blow, difference));
            }
        }
        (evidence, fix)
    }

    /// Says why the missing results count as lost, where a reader could doubt it.
    fn about_loss(&self, blow: &Blow, difference: &Difference) -> Vec<String> {
        let mut sentences = Vec::new();
        if difference.dead_letters > 0 && !matches!(blow.action, Action::Insert(_)) {
            let letters = counted(difference.dead_letters as u64, "dead letter");
            sentences.push(format!(
                "The service wrote {letters}, but none has the input record of a missing result."
            ));
        }
        if self.profile.is_producer || self.profile.idle.has_poller() {
            let seconds = self.profile.settle_after_fault().as_secs_f64().round();
            sentences.push(format!(
                "It did not come within {seconds} s. If the service retries later, raise --settle."
            ));
        }
        sentences
    }

    /// Chooses the fix for lost results by what the service has committed.
    fn fix_for_loss(&self, fault: &Fault, blow: &Blow) -> String {
        let has_committed = |later| first_commit(&blow.before, later).is_some();
        let has_failed_transaction =
            self.watch.errors.keys().any(|it| it.0.contains("Txn")) || self.fencing().is_some();
        match blow.action {
            Action::Kill(_) | Action::Stop
                if !has_committed(&blow.during)
                    && self.supervisor.restart.is_some()
                    && self.repeated_records().is_some() =>
            {
                REMEMBER_LAST.to_owned()
            }
            _ if self.profile.commits_in_transactions && has_failed_transaction => {
                REWIND.to_owned()
            }
            Action::Insert(_)
            | Action::FeedAhead { .. }
            | Action::Scale
            | Action::RunTwo
            | Action::Sweep(Strike::KillAfter) => fault.fix.to_owned(),
            _ if self.profile.may_auto_commit() => format!("{} {NO_AUTO_COMMIT}", fault.fix),
            _ => fault.fix.to_owned(),
        }
    }

    /// Returns true if the broker has refused more commits than one rebalance explains.
    fn retries_commits(&self) -> bool {
        self.watch.errors.iter().any(|((api, _), count)| api == "OffsetCommit" && *count > 3)
    }

    /// Says which instance has exited with a failure, and how often.
    pub(super) fn exits(&self) -> Option<String> {
        let instances = self.supervisor.instances.iter().enumerate();
        let sentences = Vec::from_iter(instances.filter_map(|(index, instance)| {
            let exit = instance
                .last_exit
                .as_ref()
                .filter(|it| !it.is_success() || self.supervisor.has_second())?;
            let times = match instance.exit_count {
                1 => "once".to_owned(),
                count => format!("{count} times"),
            };
            Some(format!("The {} exited {times} ({}).", self.supervisor.name(index), exit.0))
        }));
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }

    /// Says that one instance has taken an id of the other, if the broker's errors show that.
    pub(super) fn fencing(&self) -> Option<String> {
        let (api, error) = self.watch.errors.keys().find(|it| FENCING_ERRORS.contains(&&*it.1))?;
        let setting =
            if error.contains("INSTANCE") { "group.instance.id" } else { "transactional.id" };
        Some(format!(
            "The broker answered {api} with {error}, as it does when two instances have the same {setting}."
        ))
    }

    /// Says what the fault did, and what the service committed meanwhile.
    fn describe(&self, blow: &Blow, outcome: Outcome) -> String {
        let topics = self.profile.written.join(" or ");
        let early = first_commit(&blow.before, &blow.during);
        let went_on =
            first_commit(&blow.before, &self.watch.commits).filter(|_| outcome == Outcome::Lost);
        let went_on = went_on.map_or_default(|commit| format!(" {commit} all the same."));
        match (blow.action, early) {
            (Action::Kill(Moment::DuringWrite), Some(commit)) => format!("{commit} while its writes to {topics} were not yet acknowledged."),
            (Action::Kill(Moment::DuringWrite), None) => format!("The service was killed while it waited for a write to {topics}, which the broker never stored."),
            (Action::Kill(Moment::AfterCommit), Some(commit)) => format!("{commit}, and the service was killed at that moment."),
            (Action::Kill(Moment::BeforeFirstCommit), _) => "The service was killed after it had fetched its first records, and before it had committed them.".to_owned(),
            (Action::Kill(_), _) => "The service was killed while it was committing, and the broker never stored the commit.".to_owned(),
            (Action::Stop, Some(commit)) => format!("The service got SIGTERM in the middle of a batch. {commit} before it ended."),
            (Action::Stop, None) if self.profile.is_producer => "The service got SIGTERM while it waited for a write.".to_owned(),
            (Action::Stop, None) => "The service got SIGTERM in the middle of a batch.".to_owned(),
            (Action::Expel, _) => "The service's session expired in the middle of a batch, as it does after a long pause.".to_owned(),
            (Action::KillWhenCaughtUp, _) => "The service was killed each time that it had committed all its input so far.".to_owned(),
            (Action::FeedAhead { .. }, _) => format!("The service was killed after it had read all of {}, and before the rest of its other input arrived.", self.ahead.as_deref().unwrap_or_default()),
            (Action::FailWrite(Effect::Error(error)), _) => format!("The broker refused a write to {topics} with {}.{went_on}", error.name()),
            (Action::FailWrite(_), _) => format!("The broker stored a write to {topics}, but answered with REQUEST_TIMED_OUT."),
            (Action::FailAllWrites(error), _) => {
                let seconds = blow.lasted.unwrap_or_default().as_secs_f64();
                format!("For {seconds:.1} s, the broker answered the writes to all topics with {}.{went_on}", error.name())
            }
            (Action::RetryFirstWrite, _) => format!("A write to {topics} failed with an error that clients retry, and the writes behind it succeeded."),
            (Action::RepeatInput, _) => "Records arrived twice, as they do when their producer retries.".to_owned(),
            (Action::Scale, _) => "A second instance joined while the first had unfinished records, and was later stopped with SIGTERM.".to_owned(),
            (Action::Zombie, _) => "The first instance froze with records that it had just fetched, and woke up after a second one had processed them.".to_owned(),
            (Action::RunTwo | Action::Check(_), _) => "Two instances shared the partitions, and failed even without a fault.".to_owned(),
            (Action::BrokerAway, _) => format!("The broker was unavailable for a second.{went_on}"),
            (Action::DatabaseAway, Some(commit)) => format!("{commit} while the database was away."),
            (Action::DatabaseAway, None) => format!("The database was away for a few seconds.{went_on}"),
            (Action::Sweep(_), _) if self.struck == 0 => "The service failed before the fault had struck.".to_owned(),
            (Action::Sweep(Strike::KillAfter), _) => "The step was carried out, and the service was killed before it got the response.".to_owned(),
            (Action::Sweep(Strike::CutBefore), _) => format!("The connection closed, and the step was not carried out.{went_on}"),
            (Action::Sweep(Strike::CutAfter), _) => "The step was carried out, but the connection closed before its response.".to_owned(),
            (Action::Sweep(Strike::Hold), Some(commit)) => format!("{commit} while the step was not yet carried out, and the service was then killed."),
            (Action::Sweep(Strike::Hold), None) => "The service was killed while the step was on its way, and it was never carried out.".to_owned(),
            (Action::Sweep(Strike::Unavailable), _) => format!("The call got the status 503, and was not carried out.{went_on}"),
            (Action::Sweep(Strike::Refuse), _) => format!("For {} s, all connections were closed at once.{went_on}", OUTAGE.as_secs()),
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
            counted(**count as u64, &format!("{api} request"))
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
        let refused =
            self.sender.failure.iter().map(|it| format!("No request succeeds any more. {it}"));
        behind.into_iter().chain(open).chain(refused).chain(self.failed_requests()).collect()
    }
}

fn fix_for_producer(difference: &Difference, is_unacknowledged: bool) -> &'static str {
    match difference.incomplete.first() {
        Some(it) if matches!(it.has, Some(Source::Calls { .. })) => {
            "Store each call in an outbox table, in the same transaction as its row, and let a relay make it. If the call changes nothing, give that API --via instead of --stub."
        }
        Some(it) if it.has.is_some() => USE_AN_OUTBOX,
        Some(_) if is_unacknowledged => "Set acks=all.",
        Some(_) => ANSWER_LAST,
        None if !difference.wrong_totals.is_empty() => {
            "Update a total in the same transaction as the rows that it counts."
        }
        None => WRITE_ONCE,
    }
}

/// Shows the first result of the kind that has decided the outcome.
fn examples(outcome: Outcome, difference: &Difference, expectation: &Expectation) -> Vec<String> {
    let kind = |source: &Source| match source {
        Source::Topic(topic) => format!("record in {topic}"),
        Source::Lines(0) => "row".to_owned(),
        Source::Calls { stub, .. } => format!("call to {stub}"),
        source => format!("row of {source}"),
    };
    if let (Outcome::OutOfOrder, Some((source, item))) = (outcome, difference.out_of_order.first())
    {
        return vec![format!("First {} that came too early: {item}", kind(source))];
    }
    if let Some(found @ (source, item)) = difference.unexpected.first() {
        let mut lines = vec![format!("First wrong {}: {item}", kind(source))];
        lines.extend(difference.wrong_totals.iter().cloned());
        if let Some((expected, fields)) =
            expectation.counterpart(difference, found).filter(|it| !it.1.is_empty())
        {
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
