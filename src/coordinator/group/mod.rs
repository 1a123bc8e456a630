//! The state machine for the groups of one shard. `[P]`
//!
//! This file has what all kinds of group share: their ids, timers, listing and deletion, and the
//! dispatch of commands and records. `kind.rs` is the interface to each kind, `classic/` has the
//! classic protocol, and `offsets/` the committed offsets.

mod classic;
pub mod command;
#[cfg(test)]
mod histories;
mod kind;
mod offsets;
pub mod records;
#[cfg(test)]
mod tests;

use crate::sys::hash::HashMap;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

pub use self::classic::ClassicConfig;
use self::classic::{LoadingGroups, refuse_join, refuse_sync};
use self::command::{
    Answer, CheckTopics, Command, CommitInTransaction, Delete, DeleteOffsets, Describe,
    EndTransaction, FetchOffsets, FetchStableOffsets, Heartbeat, Leave, List, Listing,
    OffsetErrors, TopicsDeleted, TopicsMissing,
};
use self::kind::{Group, GroupType};
use self::offsets::{Offsets, View};
use self::records::{CommittedOffset, GroupRecord};
use crate::config::{Config, keys};
use crate::coordinator::undo_log::UndoLog;
use crate::coordinator::{GROUP_TOPIC, ShardMachine};
use crate::protocol::ErrorCode;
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
    group: Group,
    armed: Option<Duration>,
    /// All records of the group are before this offset. Answers about the group depend only on
    /// these, and not on later records of other groups.
    written: Offset,
    /// False until the first record of the group is appended, which may fail.
    is_logged: bool,
}

impl Slot {
    fn new(group: Group, written: Offset) -> Self {
        Self { group, armed: None, written, is_logged: false }
    }
}

/// The groups of one shard.
#[derive(Clone, Debug)]
pub struct GroupMachine {
    config: GroupConfig,
    groups: HashMap<Arc<str>, Slot>,
    offsets: Offsets,
    /// Uncommitted creations and deletions of groups.
    existence: UndoLog<Arc<str>, GroupType>,
    /// Group records during loading; `None` when loading is complete.
    loading: Option<LoadingGroups>,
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
            loading: Some(LoadingGroups::default()),
            timers: BTreeSet::new(),
            next_retention_check: Duration::ZERO,
            topics_checked_at: Offset::NONE,
        }
    }

    /// Completes loading. Groups that have nothing but offsets exist, too.
    fn load_groups(&mut self, now: Now) {
        self.load_classic_groups(now);
        let simple: Vec<Arc<str>> = self.offsets.groups().cloned().collect();
        for id in simple {
            self.group_or_new(&id, now);
        }
        self.groups.values_mut().for_each(|slot| slot.is_logged = true);
        self.next_retention_check = now.monotonic + self.config.offsets_retention_check_interval;
    }

    fn group_or_new(&mut self, id: &Arc<str>, now: Now) -> &mut Group {
        let new = || Slot::new(Group::simple(id.clone(), now.wall), now.next_offset);
        &mut self.groups.entry(id.clone()).or_insert_with(new).group
    }

    fn group(&mut self, id: &str) -> Option<&mut Group> {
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

    /// The type of a group, if the records that were replayed so far make it exist.
    fn logged_type(&self, id: &str) -> Option<GroupType> {
        let Some(loading) = &self.loading else {
            let slot = self.groups.get(id).filter(|slot| slot.is_logged)?;
            return Some(slot.group.group_type());
        };
        loading.group_type(id, self.offsets.has_group(id))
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
                    loading.replay(offset, group, value.as_ref());
                }
            }
            GroupRecord::Other(_) => {}
        }
        if let Some(slot) = record.group().and_then(|group| self.groups.get_mut(group)) {
            slot.written = offset + 1;
            slot.is_logged = true;
        }
    }

    /// The groups that exist at the high watermark.
    fn list(&self) -> Vec<Listing> {
        let listing = |id: &Arc<str>, GroupType { name, protocol_type }, state| Listing {
            group: id.clone(),
            group_type: name,
            protocol_type,
            state,
        };
        let high_watermark = self.existence.high_watermark();
        let unchanged = self
            .groups
            .iter()
            .filter(|(id, slot)| slot.is_logged && !self.existence.is_changed(id))
            .map(|(id, Slot { group, .. })| {
                listing(id, group.group_type(), group.state_name(high_watermark))
            });
        let changed = self.existence.changed_from(Arc::default());
        // Only empty groups are deleted.
        let being_deleted =
            changed.filter_map(|(id, group_type)| Some(listing(id, group_type?.clone(), "Empty")));
        let mut groups: Vec<Listing> = unchanged.chain(being_deleted).collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        groups
    }

    fn delete(&self, ticket: Ticket, id: &Arc<str>) -> Out {
        let refuse = |error| Decision::answer(ticket, Answer::Done(error));
        let Some(slot) = self.groups.get(id) else { return refuse(ErrorCode::GroupIdNotFound) };
        if let Err(error) = slot.group.validate_delete() {
            return refuse(error);
        }
        let mut records = self.offsets.forget_group(id);
        records.extend(slot.group.tombstones());
        // The tombstones may need several batches. Those of the group come last.
        deletion(ticket, records)
    }

    fn carry_out(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        match command {
            Command::Join(join) => self.join(now, ticket, join),
            Command::Sync(sync) => self.sync(now, ticket, sync),
            Command::Heartbeat(Heartbeat(who)) => {
                Decision::answer(ticket, Answer::Done(self.heartbeat(now, &who)))
            }
            Command::Leave(Leave { group, members }) => self.leave(now, ticket, &group, &members),
            Command::Commit(commit) => self.commit(now, ticket, commit, None),
            Command::CommitInTransaction(CommitInTransaction(transaction, commit)) => {
                self.commit(now, ticket, commit, Some(transaction))
            }
            Command::EndTransaction(EndTransaction { producer, marker, transaction_version }) => {
                let record = GroupRecord::TransactionEnd { producer, marker, transaction_version };
                Decision::atomic(vec![record], ticket, Answer::Done(ErrorCode::None))
            }
            Command::FetchOffsets(FetchOffsets { group, partitions }) => {
                Decision::read(ticket, self.fetch_offsets(&group, partitions, View::Committed))
            }
            Command::FetchStableOffsets(FetchStableOffsets { group, partitions, is_confirmed }) => {
                if !is_confirmed && self.needs_confirmation(&group) {
                    return Decision::read(ticket, Answer::Fetched(Err(ErrorCode::NotCoordinator)));
                }
                Decision::answer(ticket, self.fetch_offsets(&group, partitions, View::Latest))
            }
            Command::Describe(Describe(group)) => {
                Decision::read(ticket, Answer::Described(self.describe_classic(&group)))
            }
            Command::List(List) => Decision::read(ticket, Answer::Listed(self.list())),
            Command::Delete(Delete(group)) => self.delete(ticket, &group),
            Command::DeleteOffsets(DeleteOffsets { group, partitions }) => {
                self.delete_offsets(ticket, &group, partitions)
            }
            Command::TopicsDeleted(TopicsDeleted(topics)) => {
                deletion(ticket, self.offsets.delete_topics(&topics, CommittedOffset::is_of))
            }
            Command::TopicsMissing(TopicsMissing(topics)) => {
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
        for record in decision.records {
            if let GroupRecord::Group { group, value: Some(_) } = record {
                self.classic_not_written(now, &group, error, &mut out);
            }
        }
        out
    }

    fn deadline(&self) -> Option<Duration> {
        let first = self.timers.first().map(|(deadline, _)| *deadline);
        Some(first.map_or(self.next_retention_check, |first| first.min(self.next_retention_check)))
    }

    fn expire(&mut self, now: Now) -> Out {
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        // Each group once, although its next timeout may be due immediately.
        let due = self.timers.iter().take_while(|(deadline, _)| *deadline <= now.monotonic);
        for timer in due.cloned().collect::<Vec<_>>() {
            self.timers.remove(&timer);
            let (_, id) = timer;
            if let Some(slot) = self.groups.get_mut(&id) {
                slot.armed = None;
                slot.group.expire(now, &self.config, &mut out);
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
        Answer::Offsets(OffsetErrors { partitions, .. }) => {
            Answer::Offsets(OffsetErrors { error, partitions: vec![error; partitions.len()] })
        }
        other @ (Answer::Fetched(_) | Answer::Described(_) | Answer::Listed(_)) => other,
    }
}
