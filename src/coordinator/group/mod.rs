//! The state machine for the groups of one shard: membership of classic groups, and committed
//! offsets. `[P]`
//!
//! Committed offsets are replayed from the log. Membership is kept in memory, and the log only has
//! the state at the end of each rebalance: `replay` collects group records while the shard loads,
//! and [`GroupMachine::activate`] creates the groups from them.

mod classic;
pub mod command;
#[cfg(test)]
mod histories;
mod offsets;
mod reads;
pub mod records;
#[cfg(test)]
mod tests;

use crate::sys::hash::HashMap;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

pub use self::classic::ClassicConfig;
use self::classic::{ClassicGroup, ClassicGroupState, refuse_join, refuse_sync};
use self::command::{Answer, CheckTopics, Command};
use self::offsets::{Offsets, View};
use self::records::{CommittedOffset, GroupRecord};
use crate::config::{Config, keys};
use crate::coordinator::undo_log::UndoLog;
use crate::coordinator::{GROUP_TOPIC, ShardMachine};
use crate::protocol::ErrorCode;
use crate::protocol::messages::group_metadata_value::GroupMetadataValue;
use crate::replicated::{Decision, Machine, Now, Refusal, Ticket};
use crate::types::Offset;

/// Records to append and answers to send.
type Out = Decision<GroupRecord, Answer, CheckTopics>;

/// The settings of groups.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// Those of classic groups.
    pub classic: ClassicConfig,
    /// `group.min.session.timeout.ms` and `group.max.session.timeout.ms`.
    pub session_timeouts: (Duration, Duration),
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.commit.timeout.ms`.
    pub commit_timeout: Duration,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
}

impl GroupConfig {
    /// The settings as the broker's configuration has them.
    pub fn of(config: &Config) -> Self {
        let minutes =
            u64::try_from(config.get(keys::OFFSETS_RETENTION_MINUTES)).unwrap_or_default();
        Self {
            classic: ClassicConfig {
                initial_rebalance_delay: config.millis(keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
                max_size: usize::try_from(config.get(keys::GROUP_MAX_SIZE)).unwrap_or_default(),
                max_bytes: usize::try_from(config.get(keys::SOCKET_REQUEST_MAX_BYTES))
                    .unwrap_or_default(),
            },
            session_timeouts: (
                config.millis(keys::GROUP_MIN_SESSION_TIMEOUT_MS),
                config.millis(keys::GROUP_MAX_SESSION_TIMEOUT_MS),
            ),
            offset_metadata_max_bytes: usize::try_from(config.get(keys::OFFSET_METADATA_MAX_BYTES))
                .unwrap_or_default(),
            commit_timeout: config.millis(keys::OFFSETS_COMMIT_TIMEOUT_MS),
            offsets_retention: Duration::from_secs(minutes * 60),
            offsets_retention_check_interval: config
                .millis(keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS),
        }
    }
}

/// A group, and its next timeout.
#[derive(Clone, Debug)]
struct Slot {
    group: ClassicGroup,
    armed: Option<Duration>,
    /// All records of the group are before this offset. Answers about the group depend only on
    /// these, and not on later records of other groups.
    written: Offset,
    /// False until the first record of the group is appended, which may fail.
    is_logged: bool,
    /// Offset of the record with the assignments of its members.
    assigned_at: Offset,
}

impl Slot {
    fn new(group: ClassicGroup, written: Offset) -> Self {
        Self { group, armed: None, written, is_logged: false, assigned_at: Offset::NONE }
    }
}

/// The groups of one shard.
#[derive(Clone, Debug)]
pub struct GroupMachine {
    config: GroupConfig,
    groups: HashMap<Arc<str>, Slot>,
    offsets: Offsets,
    /// Uncommitted creations and deletions of groups. The values are protocol types.
    existence: UndoLog<Arc<str>, Arc<str>>,
    /// Group records during loading; `None` when loading is complete.
    loading: Option<HashMap<Arc<str>, (Offset, GroupMetadataValue)>>,
    /// The next timeout of each group.
    timers: BTreeSet<(Duration, Arc<str>)>,
    next_retention_check: Duration,
    /// The last record before the latest periodic [`CheckTopics`].
    topics_checked_at: Offset,
}

impl GroupMachine {
    /// A machine for an empty log.
    pub fn new(config: GroupConfig) -> Self {
        Self {
            config,
            groups: HashMap::default(),
            offsets: Offsets::default(),
            existence: UndoLog::default(),
            loading: Some(HashMap::default()),
            timers: BTreeSet::new(),
            next_retention_check: Duration::ZERO,
            topics_checked_at: Offset::NONE,
        }
    }

    /// Creates the groups from their records, and starts the sessions of their members.
    fn load_groups(&mut self, now: Now) {
        for (id, (assigned_at, value)) in self.loading.take().unwrap_or_default() {
            let group = ClassicGroup::load(id.clone(), &value, now);
            let slot = Slot { assigned_at, ..Slot::new(group, now.next_offset) };
            self.groups.insert(id.clone(), slot);
            self.arm(&id);
        }
        let simple: Vec<Arc<str>> = self.offsets.groups().cloned().collect();
        for id in simple {
            self.group_or_new(&id, now);
        }
        self.groups.values_mut().for_each(|slot| slot.is_logged = true);
        self.next_retention_check = now.monotonic + self.config.offsets_retention_check_interval;
    }

    fn group_or_new(&mut self, id: &Arc<str>, now: Now) -> &mut ClassicGroup {
        let new = || Slot::new(ClassicGroup::new(id.clone(), now.wall), now.next_offset);
        &mut self.groups.entry(id.clone()).or_insert_with(new).group
    }

    fn group(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        self.groups.get_mut(id).map(|slot| &mut slot.group)
    }

    /// Updates the next timeout of a group.
    fn arm(&mut self, id: &Arc<str>) {
        let Some(slot) = self.groups.get_mut(id) else { return };
        let Some(deadline) = slot.group.deadline() else { return };
        if slot.armed.is_none_or(|armed| deadline < armed) {
            if let Some(armed) = slot.armed {
                self.timers.remove(&(armed, id.clone()));
            }
            slot.armed = Some(deadline);
            self.timers.insert((deadline, id.clone()));
        }
    }

    fn forget(&mut self, id: &Arc<str>) {
        if let Some(armed) = self.groups.remove(id).and_then(|slot| slot.armed) {
            self.timers.remove(&(armed, id.clone()));
        }
    }

    /// The protocol type of a group, if the records that were replayed so far make it exist.
    fn logged_type(&self, id: &str) -> Option<Arc<str>> {
        let Some(loading) = &self.loading else {
            let slot = self.groups.get(id).filter(|slot| slot.is_logged)?;
            return Some(slot.group.protocol_type.clone().unwrap_or_default());
        };
        let recorded = loading.get(id).map(|(_, value)| Arc::from(&value.protocol_type));
        recorded.or_else(|| self.offsets.has_group(id).then(Arc::default))
    }

    fn apply(&mut self, offset: Offset, record: &GroupRecord) {
        match record {
            GroupRecord::Offset { group, topic, partition, value: Some(value) } => {
                self.offsets.commit(group, topic, *partition, offset, value.clone());
            }
            GroupRecord::Offset { group, topic, partition, value: None } => {
                self.offsets.remove(group, topic, *partition, offset);
            }
            GroupRecord::TransactionalOffset {
                producer, group, topic, partition, value, ..
            } => {
                let (producer, value) = (producer.0, value.clone());
                self.offsets
                    .commit_in_transaction(producer, group, topic, *partition, offset, value);
            }
            GroupRecord::TransactionEnd { producer, marker, .. } => {
                for group in self.offsets.pending_groups(producer.0) {
                    if let Some(slot) = self.groups.get_mut(group) {
                        slot.written = offset + 1;
                    }
                }
                self.offsets.end_transaction(producer.0, marker.committed, offset);
            }
            GroupRecord::Group { group, value } => {
                if value.is_none() {
                    self.offsets.remove_group(group);
                    // It keeps offsets whose tombstones could not be written.
                    if !self.offsets.has_group(group) {
                        self.forget(group);
                    }
                }
                if let Some(loading) = &mut self.loading {
                    match value {
                        Some(value) => drop(loading.insert(group.clone(), (offset, value.clone()))),
                        None => drop(loading.remove(group)),
                    }
                }
            }
            GroupRecord::Other(_) => {}
        }
        if let Some(slot) = record.group().and_then(|group| self.groups.get_mut(group)) {
            slot.written = offset + 1;
            slot.is_logged = true;
        }
    }

    fn delete(&mut self, ticket: Ticket, id: &Arc<str>) -> Out {
        let error = match self.group(id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if group.state() != ClassicGroupState::Empty => ErrorCode::NonEmptyGroup,
            Some(_) => ErrorCode::None,
        };
        if !error.is_ok() {
            return Decision::answer(ticket, Answer::Done(error));
        }
        let mut records = self.offsets.forget_group(id);
        records.push(GroupRecord::Group { group: id.clone(), value: None });
        // The tombstones may need several batches. That of the group comes last.
        deletion(ticket, records)
    }

    fn carry_out(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        match command {
            Command::Join(join) => self.join(now, ticket, join),
            Command::Sync(sync) => self.sync(now, ticket, sync),
            Command::Heartbeat(who) => {
                let error = self.group(&who.group).map_or(ErrorCode::UnknownMemberId, |group| {
                    group.heartbeat(now, &who.member, who.instance.as_ref(), who.generation)
                });
                Decision::answer(ticket, Answer::Done(error))
            }
            Command::Leave { group, members } => self.leave(now, ticket, &group, &members),
            Command::Commit(commit) => self.commit(now, ticket, commit, None),
            Command::CommitInTransaction(transaction, commit) => {
                self.commit(now, ticket, commit, Some(transaction))
            }
            Command::EndTransaction { producer, marker, transaction_version } => {
                let record = GroupRecord::TransactionEnd { producer, marker, transaction_version };
                Decision::atomic(vec![record], ticket, Answer::Done(ErrorCode::None))
            }
            Command::FetchOffsets { group, partitions } => {
                Decision::read(ticket, self.fetch_offsets(&group, partitions, View::Committed))
            }
            Command::FetchStableOffsets { group, partitions, is_confirmed } => {
                if !is_confirmed && self.needs_confirmation(&group) {
                    return Decision::read(ticket, Answer::Done(ErrorCode::NotCoordinator));
                }
                Decision::answer(ticket, self.fetch_offsets(&group, partitions, View::Latest))
            }
            Command::Describe(group) => {
                Decision::read(ticket, Answer::Described(self.describe(&group)))
            }
            Command::List => Decision::read(ticket, Answer::Listed(self.list())),
            Command::Delete(group) => self.delete(ticket, &group),
            Command::DeleteOffsets { group, partitions } => {
                self.delete_offsets(ticket, &group, partitions)
            }
            Command::TopicsDeleted(topics) => {
                deletion(ticket, self.offsets.delete_topics(&topics, CommittedOffset::is_of))
            }
            Command::TopicsMissing(topics) => {
                deletion(ticket, self.offsets.delete_topics(&topics, |it, id| it.topic_id == id))
            }
        }
    }

    fn check_topics(&self) -> Option<CheckTopics> {
        let topics = self.offsets.topics();
        (!topics.is_empty()).then_some(CheckTopics(topics))
    }
}

impl ShardMachine for GroupMachine {
    const TOPIC: &'static str = GROUP_TOPIC;

    fn activate(&mut self, now: Now) -> Vec<CheckTopics> {
        self.load_groups(now);
        self.check_topics().into_iter().collect()
    }
}

impl Machine for GroupMachine {
    type Command = Command;
    type Record = GroupRecord;
    type Answer = Answer;
    type Effect = CheckTopics;
    type Error = Infallible;

    const SKIPS_UNWRITABLE: bool = true;

    fn decide(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        let group = command.group().cloned();
        let mut out = self.carry_out(now, ticket, command);
        if out.records.is_empty() && out.rests_on.is_none() {
            let slot = group.and_then(|id| self.groups.get(&id));
            out.rests_on = slot.map(|slot| slot.written);
        }
        out
    }

    fn replay(&mut self, offset: Offset, record: &GroupRecord) -> Result<(), Infallible> {
        let uncommitted = record.group().filter(|_| !self.existence.is_committed(offset));
        let before = uncommitted.map(|group| (group, self.logged_type(group)));
        self.apply(offset, record);
        if let Some((group, before)) = before
            && before.is_some() != self.logged_type(group).is_some()
        {
            self.existence.record(offset, || group.clone(), before);
        }
        Ok(())
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.offsets.set_high_watermark(high_watermark);
        self.existence.commit(high_watermark);
    }

    fn commit_timeout(&self) -> Option<Duration> {
        Some(self.config.commit_timeout)
    }

    fn refused(&mut self, now: Now, decision: Out, refusal: Refusal) -> Out {
        let error = match refusal {
            Refusal::Unwritable => ErrorCode::UnknownServerError,
            Refusal::Unavailable => ErrorCode::CoordinatorNotAvailable,
            Refusal::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch,
            Refusal::CoordinatorFenced => ErrorCode::TransactionCoordinatorFenced,
            Refusal::InvalidTransaction => ErrorCode::InvalidTxnState,
        };
        // They are about membership, which has changed in memory all the same.
        let mut out = Decision { notices: decision.notices, ..Decision::nothing() };
        for (ticket, answer) in decision.answers {
            out.answers.push((ticket, failed(answer, error)));
        }
        let config = self.config.classic.clone();
        for record in decision.records {
            let GroupRecord::Group { group: id, value: Some(_) } = record else { continue };
            let Some(slot) = self.groups.get_mut(&id) else { continue };
            slot.group.not_written(now, error, &config, &mut out);
            if slot.group.generation == 0 {
                // The group does not exist yet.
                self.forget(&id);
            }
            self.arm(&id);
        }
        out
    }

    fn deadline(&self) -> Option<Duration> {
        let first = self.timers.first().map(|(deadline, _)| *deadline);
        Some(first.map_or(self.next_retention_check, |first| first.min(self.next_retention_check)))
    }

    fn expire(&mut self, now: Now) -> Out {
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        let config = self.config.classic.clone();
        // Each group once, although its next timeout may be due immediately.
        let due = self.timers.iter().take_while(|(deadline, _)| *deadline <= now.monotonic);
        for timer in due.cloned().collect::<Vec<_>>() {
            self.timers.remove(&timer);
            let (_, id) = timer;
            if let Some(slot) = self.groups.get_mut(&id) {
                slot.armed = None;
                slot.group.expire(now, &config, &mut out);
            }
            self.arm(&id);
        }
        if self.next_retention_check <= now.monotonic {
            self.next_retention_check =
                now.monotonic + self.config.offsets_retention_check_interval;
            self.expire_offsets(now, &mut out);
            // Checks wait for a commit, and would pile up while followers do not fetch.
            if self.existence.is_committed(self.topics_checked_at) {
                self.topics_checked_at = now.next_offset + -1;
                out.effects.extend(self.check_topics());
            }
        }
        out
    }
}

/// Writes tombstones in as many batches as they need.
fn deletion(ticket: Ticket, tombstones: Vec<GroupRecord>) -> Out {
    Decision {
        atomic: false,
        ..Decision::atomic(tombstones, ticket, Answer::Done(ErrorCode::None))
    }
}

/// The answer to a command whose records could not be appended.
fn failed(answer: Answer, error: ErrorCode) -> Answer {
    match answer {
        Answer::Join(joined) => refuse_join(Ticket(0), &joined.member, error).1,
        Answer::Sync(_) => refuse_sync(error),
        Answer::Done(_) => Answer::Done(error),
        Answer::Left(members) => Answer::Left(vec![error; members.len()]),
        Answer::Offsets { partitions, .. } => {
            Answer::Offsets { error, partitions: vec![error; partitions.len()] }
        }
        other @ (Answer::Fetched(_) | Answer::Described(_) | Answer::Listed(_)) => other,
    }
}
