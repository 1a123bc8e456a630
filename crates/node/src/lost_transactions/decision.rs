//! What becomes of the transactions that one producer has open in the partitions. `[P]`
//!
//! An open transaction is *known* if the producer's last state in the transaction log will end it: that
//! state is not complete, has its partition, and has its epoch. The first row that applies decides.
//!
//! | | case | action | reason |
//! |---|---|---|---|
//! | 1 | all are known | nothing | The coordinator ends them. |
//! | 2 | a log could not be read in full | warn | That part may have the state or a commit marker. |
//! | 3 | the transaction log or a partition may have the commit of one | warn | An abort would drop committed records. |
//! | 4 | otherwise | abort them, and fence the producer | Nothing else would ever end them. |
//!
//! Since `transaction.version` 2, a commit has the epoch after that of the records. Older clients keep
//! their epoch, so only the broker's timestamps tell their transactions apart. If those leave a doubt,
//! row 3 applies. The timestamps of records are the client's, and prove nothing.

use ottla_coordinator::transaction::state::{EPOCH_BUMP_FROM, Transaction, TransactionState};
use ottla_types::{Offset, ProducerEpoch, SortedMap, Timestamp, TopicPartition};

/// A transaction that has records in a partition, and no marker.
#[derive(Clone, Debug)]
pub struct OpenTransaction {
    pub partition: TopicPartition,
    pub start: Offset,
    pub epoch: ProducerEpoch,
    /// The time of the producer's last marker in the partition, which is before the transaction.
    previous_marker: Timestamp,
    /// When the newest transaction began that the transaction log has as committed, and that can be this one.
    logged_commit: Option<Timestamp>,
}

impl OpenTransaction {
    pub fn new(partition: TopicPartition, start: Offset, epoch: ProducerEpoch) -> Self {
        Self { partition, start, epoch, previous_marker: Timestamp::NONE, logged_commit: None }
    }

    fn next_epoch(&self) -> ProducerEpoch {
        ProducerEpoch(self.epoch.0.saturating_add(1))
    }
}

/// What the logs say about a producer with open transactions.
#[derive(Clone, Debug, Default)]
pub struct Producer {
    pub open: Vec<OpenTransaction>,
    /// Its last state in the transaction log.
    pub state: Option<Transaction>,
    /// Its newest commit marker in each epoch that can have ended one of `open`.
    commit_markers: SortedMap<ProducerEpoch, (Timestamp, TopicPartition)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Nothing,
    Warn(Doubt),
    Abort,
}

/// Why a transaction may have been committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    UnreadableLog,
    LoggedCommit,
    CommitMarker(TopicPartition),
}

impl Producer {
    /// Takes the producer's next state from the transaction log.
    pub fn see_state(&mut self, state: Transaction) {
        let was_prepared = self.state.as_ref().is_some_and(|it| it.state.is_prepared());
        for open in &mut self.open {
            let may_commit_it = match state.state {
                TransactionState::PrepareCommit => state.partitions.contains(&open.partition),
                // Compaction has removed the record with the partitions.
                TransactionState::CompleteCommit => !was_prepared,
                _ => false,
            };
            if may_commit_it && state.epoch == commit_epoch(&state, open) {
                let is_certain = state.client_version >= EPOCH_BUMP_FROM;
                let started = if is_certain { Timestamp(i64::MAX) } else { state.started };
                open.logged_commit = open.logged_commit.max(Some(started));
            }
        }
        self.state = Some(state);
    }

    /// True if a partition can have markers that matter, given the producer's last epoch there.
    pub fn needs_markers(&self, last_epoch: ProducerEpoch) -> bool {
        self.open.iter().any(|open| open.epoch <= last_epoch)
    }

    /// Takes one of the producer's markers, in any order, after all of its states. Returns false if
    /// earlier markers of that partition do not matter.
    pub fn see_marker(
        &mut self,
        partition: &TopicPartition,
        epoch: ProducerEpoch,
        time: Timestamp,
        is_commit: bool,
    ) -> bool {
        for open in &mut self.open {
            if open.partition == *partition {
                open.previous_marker = open.previous_marker.max(time);
            }
            let is_newest = self.commit_markers.get(&epoch).is_none_or(|(known, _)| *known < time);
            if is_commit && is_newest && (open.epoch..=open.next_epoch()).contains(&epoch) {
                self.commit_markers.insert(epoch, (time, partition.clone()));
            }
        }
        let is_logged = time <= self.logged_until();
        self.open.iter().any(|open| open.epoch < epoch || open.epoch == epoch && !is_logged)
    }

    /// True if the coordinator will end this transaction.
    pub fn is_known(&self, open: &OpenTransaction) -> bool {
        let state = self.state.as_ref().filter(|it| it.partitions.contains(&open.partition));
        state.is_some_and(|state| match state.state {
            TransactionState::Ongoing => state.epoch == open.epoch,
            TransactionState::PrepareCommit => state.epoch == commit_epoch(state, open),
            // Fencing raises the epoch with any client.
            TransactionState::PrepareAbort => state.epoch >= commit_epoch(state, open),
            _ => false,
        })
    }

    /// True if the coordinator will end all of its transactions.
    pub fn are_all_known(&self) -> bool {
        self.open.iter().all(|open| self.is_known(open))
    }

    /// The action after all states and markers were seen, as far as they could be read.
    pub fn decide(&self, are_logs_readable: bool) -> Action {
        if self.are_all_known() {
            return Action::Nothing;
        }
        if !are_logs_readable {
            return Action::Warn(Doubt::UnreadableLog);
        }
        let is_prepared = self.state.as_ref().is_some_and(|it| it.state.is_prepared());
        let mut undecided = self.open.iter().filter(|open| !(is_prepared && self.is_known(open)));
        undecided.find_map(|open| self.sign_of_commit(open)).map_or(Action::Abort, Action::Warn)
    }

    fn sign_of_commit(&self, open: &OpenTransaction) -> Option<Doubt> {
        if open.logged_commit.is_some_and(|started| started >= open.previous_marker) {
            return Some(Doubt::LoggedCommit);
        }
        // An empty state has the version of the previous client.
        let state = self.state.as_ref().filter(|it| it.state != TransactionState::Empty);
        let may_keep_epoch = state.is_none_or(|it| it.client_version < EPOCH_BUMP_FROM);
        let earliest = open.previous_marker.max(self.logged_until());
        let in_same_epoch = self.commit_markers.get(&open.epoch);
        let in_same_epoch = in_same_epoch.filter(|(time, _)| may_keep_epoch && *time > earliest);
        let (_, partition) = self.commit_markers.get(&open.next_epoch()).or(in_same_epoch)?;
        Some(Doubt::CommitMarker(partition.clone()))
    }

    /// The transaction log has the commits of all markers up to this time.
    fn logged_until(&self) -> Timestamp {
        self.state.as_ref().map_or(Timestamp::NONE, |it| it.updated)
    }
}

/// The epoch in which the client of `state` would commit this transaction.
fn commit_epoch(state: &Transaction, open: &OpenTransaction) -> ProducerEpoch {
    if state.client_version >= EPOCH_BUMP_FROM { open.next_epoch() } else { open.epoch }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use ottla_types::ProducerId;

    use super::*;

    /// A marker that a partition has: its topic, epoch, time, and whether it commits.
    type Marker = (&'static str, ProducerEpoch, Timestamp, bool);

    /// The logs of a producer that has run three transactions.
    #[derive(Default)]
    struct History {
        states: Vec<Transaction>,
        markers: Vec<Marker>,
        /// The epoch of each transaction's records.
        epochs: Vec<ProducerEpoch>,
    }

    fn name(topic: &str) -> TopicPartition {
        TopicPartition::new(topic, 0)
    }

    /// Each transaction adds `a` and then `b`. Bit `n` of `commits` is the outcome of number `n`.
    fn history(version: i16, commits: u8) -> History {
        let mut clock = (1..).map(Timestamp);
        let mut now = || clock.next().unwrap();
        let mut state = Transaction::new(ProducerId(1), now()).initialized(None, 1, now()).unwrap();
        let mut all = History { states: vec![state.clone()], ..History::default() };
        for number in 0..3 {
            for topic in ["a", "b"] {
                state = state.with_partitions(vec![name(topic)], version, now());
                all.states.push(state.clone());
            }
            all.epochs.push(state.epoch);
            let commit = commits >> number & 1 == 1;
            let prepared = state.prepared(commit, version, ProducerId::NONE, now());
            let time = now();
            all.markers.extend(["a", "b"].map(|topic| (topic, prepared.epoch, time, commit)));
            state = prepared.completed(now());
            all.states.extend([prepared, state.clone()]);
        }
        all
    }

    /// Transaction `number` is open in `b`. Only so many states, and markers of `a`, are left.
    fn after_crash(all: &History, number: usize, states: usize, markers: usize) -> Producer {
        let open = vec![OpenTransaction::new(name("b"), Offset(0), all.epochs[number])];
        let mut producer = Producer { open, ..Producer::default() };
        all.states[..states].iter().for_each(|it| producer.see_state(it.clone()));
        for (topic, count) in [("a", markers), ("b", number)] {
            let left: Vec<_> = all.markers.iter().filter(|it| it.0 == topic).take(count).collect();
            // As if each had a segment of its own.
            for (_, epoch, time, commit) in left.into_iter().rev() {
                if !producer.see_marker(&name(topic), *epoch, *time, *commit) {
                    break;
                }
            }
        }
        producer
    }

    #[test]
    fn whatever_each_log_has_kept_a_transaction_is_aborted_only_without_a_trace_of_its_commit() {
        for (version, commits) in [0, 2].into_iter().flat_map(|it| (0..8).map(move |c| (it, c))) {
            let all = history(version, commits);
            for (number, states) in (0..3).flat_map(|it| (0..=13).map(move |count| (it, count))) {
                for markers in 0..=3 {
                    let producer = after_crash(&all, number, states, markers);
                    let action = producer.decide(true);
                    let case =
                        format!("{version} {commits} {number} {states} {markers} {action:?}");
                    let has_trace =
                        |n: usize| commits >> n & 1 == 1 && (markers > n || states >= 4 * n + 4);
                    let is_pending = (4 * number + 3..=4 * number + 4).contains(&states);
                    assert!(!is_pending || action == Action::Nothing, "{case}");
                    assert!(!has_trace(number) || action != Action::Abort, "{case}");
                    // With one epoch for all, a later commit can be taken for its own.
                    let last = if version == 2 { number } else { 2 };
                    let is_in_doubt = (number..=last).any(has_trace);
                    let knows_client = states >= 2 || version == 0;
                    if knows_client && !is_in_doubt {
                        assert_matches!(action, Action::Abort | Action::Nothing, "{case}");
                    }
                    // The markers of a later abort end it too.
                    let state = producer.state.as_ref().map(|it| it.state);
                    let is_aborted_later =
                        states > 4 * number + 4 && state == Some(TransactionState::PrepareAbort);
                    if version == 2 && !is_pending && !is_aborted_later {
                        assert_ne!(action, Action::Nothing, "{case}");
                    }
                    if action != Action::Nothing {
                        assert_eq!(producer.decide(false), Action::Warn(Doubt::UnreadableLog));
                    }
                }
            }
        }
    }

    #[test]
    fn a_commit_counts_after_compaction_has_removed_its_partitions() {
        for version in [0, 2] {
            let mut all = history(version, 0b111);
            all.states.drain(..4);
            let action = |number| after_crash(&all, number, 1, 0).decide(true);
            assert_eq!([action(0), action(1)], [Action::Warn(Doubt::LoggedCommit), Action::Abort]);
        }
    }
}
