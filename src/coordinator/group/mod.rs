//! The state machine for the groups of one shard: membership of classic groups, and committed
//! offsets. `[P]`
//!
//! Committed offsets are replayed from the log. Membership is kept in memory, and the log only has
//! the state at the end of each rebalance: `replay` collects group records while the shard loads,
//! and [`GroupMachine::activate`] creates the groups from them.

mod answers;
mod classic;
pub mod command;
mod expiry;
#[cfg(test)]
mod histories;
mod member;
mod notices;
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
use self::classic::{CONSUMER, ClassicGroup, ClassicGroupState, Out};
use self::command::{
    Answer, CheckTopics, Command, Commit, Join, Leaver, PartitionCommit, Sync, Transaction,
};
use self::offsets::{Offsets, tombstone};
use self::reads::View;
use self::records::{CommittedOffset, GroupRecord};
use crate::config::{Config, keys};
use crate::coordinator::undo_log::UndoLog;
use crate::coordinator::{GROUP_TOPIC, ShardMachine};
use crate::protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use crate::protocol::messages::group_metadata_value::GroupMetadataValue;
use crate::protocol::{ErrorCode, Message as _, Reader};
use crate::replicated::{Decision, Machine, Now, Refusal, Ticket};
use crate::types::{Offset, Timestamp};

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

    // ── membership ──────────────────────────────────────────────────────────

    fn join(&mut self, now: Now, ticket: Ticket, join: Join) -> Out {
        let mut out = Decision::nothing();
        let (shortest, longest) = self.config.session_timeouts;
        let refusal = if join.session_timeout < shortest || join.session_timeout > longest {
            Some(ErrorCode::InvalidSessionTimeout)
        } else if !join.member.is_empty() && !self.groups.contains_key(&join.group) {
            Some(ErrorCode::UnknownMemberId)
        } else {
            None
        };
        if let Some(error) = refusal {
            out.answers.push(answers::refuse_join(ticket, &join.member, error));
            return out;
        }
        let is_new = !self.groups.contains_key(&join.group);
        let id = join.group.clone();
        let config = self.config.classic.clone();
        let group = self.group_or_new(&id, now);
        group.join(now, ticket, join, &config, &mut out);
        if is_new {
            // A join that fails creates an empty group, too.
            out.records.push(empty_record(&id, now.wall));
        }
        self.arm(&id);
        out
    }

    fn sync(&mut self, now: Now, ticket: Ticket, sync: Sync) -> Out {
        let mut out = Decision::nothing();
        let id = sync.identity.group.clone();
        match self.group(&id) {
            None => out.answers.push((ticket, answers::refuse_sync(ErrorCode::UnknownMemberId))),
            Some(group) => group.sync(now, ticket, sync, &mut out),
        }
        if let Some(slot) = self.groups.get_mut(&id).filter(|_| !out.records.is_empty()) {
            slot.assigned_at = now.next_offset;
        }
        self.arm(&id);
        out
    }

    fn leave(&mut self, now: Now, ticket: Ticket, id: &Arc<str>, leavers: &[Leaver]) -> Out {
        let mut out = Decision::nothing();
        let config = self.config.classic.clone();
        let members = match self.group(id) {
            None => vec![ErrorCode::UnknownMemberId; leavers.len()],
            Some(group) => group.leave(now, leavers, &config, &mut out),
        };
        out.answers.push((ticket, Answer::Left(members)));
        self.arm(id);
        out
    }

    // ── offsets ─────────────────────────────────────────────────────────────

    /// Commits offsets, alone or as part of a producer's transaction.
    fn commit(
        &mut self,
        now: Now,
        ticket: Ticket,
        commit: Commit,
        transaction: Option<Transaction>,
    ) -> Out {
        let allowed = match transaction {
            None => self.may_commit(now, &commit),
            Some(_) => self.may_commit_in_transaction(now, &commit),
        };
        if let Err(error) = allowed {
            let partitions = vec![error; commit.offsets.len()];
            return Decision::answer(ticket, Answer::Offsets { error, partitions });
        }
        let limit = self.config.offset_metadata_max_bytes;
        let expire = commit.retention.map(|retention| {
            let millis = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
            Timestamp(now.wall.0.saturating_add(millis))
        });
        let mut out = Decision::nothing();
        let group = commit.identity.group;
        let mut partitions = Vec::with_capacity(commit.offsets.len());
        for offset in commit.offsets {
            if offset.metadata.encode_utf16().count() > limit {
                partitions.push(ErrorCode::OffsetMetadataTooLarge);
            } else {
                partitions.push(ErrorCode::None);
                let record = offset_record(&group, offset, now.wall, expire);
                out.records.push(record.within(transaction));
            }
        }
        if !out.records.is_empty() {
            self.group_or_new(&group, now);
        }
        out.answers.push((ticket, Answer::Offsets { error: ErrorCode::None, partitions }));
        out
    }

    /// Whether these offsets can be committed. A commit also counts as a heartbeat.
    fn may_commit(&mut self, now: Now, commit: &Commit) -> Result<(), ErrorCode> {
        let who = &commit.identity;
        let Some(group) = self.group(&who.group) else {
            // A commit without group membership creates the group.
            return if who.generation < 0 { Ok(()) } else { Err(commit.unknown_group) };
        };
        if who.generation < 0 && group.state() == ClassicGroupState::Empty {
            return Ok(());
        }
        if who.generation < 0 && who.member.is_empty() && who.instance.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        group.validate(&who.member, who.instance.as_ref())?;
        if who.generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if group.state() == ClassicGroupState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        group.touch(now, &who.member);
        Ok(())
    }

    /// As [`Self::may_commit`], with the fencing of KIP-447: older producers do not send a member,
    /// and a rebalance in progress has no effect.
    fn may_commit_in_transaction(&mut self, now: Now, commit: &Commit) -> Result<(), ErrorCode> {
        let who = &commit.identity;
        if !self.groups.contains_key(&who.group) && who.generation >= 0 {
            return Err(commit.unknown_group);
        }
        let group = self.group_or_new(&who.group, now);
        let is_anonymous = who.generation < 0 && who.member.is_empty() && who.instance.is_none();
        if is_anonymous || who.generation < 0 && group.state() == ClassicGroupState::Empty {
            return Ok(());
        }
        group.validate(&who.member, who.instance.as_ref())?;
        if who.generation == group.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    fn delete_offsets(
        &mut self,
        ticket: Ticket,
        id: &Arc<str>,
        partitions: Vec<(Arc<str>, i32)>,
    ) -> Out {
        let refuse =
            |error| Decision::answer(ticket, Answer::Offsets { error, partitions: Vec::new() });
        let Some(group) = self.group(id) else { return refuse(ErrorCode::GroupIdNotFound) };
        if group.state() != ClassicGroupState::Empty
            && group.protocol_type.as_deref() != Some(CONSUMER)
        {
            return refuse(ErrorCode::NonEmptyGroup);
        }
        let is_consumer = group.protocol_type.as_deref() == Some(CONSUMER);
        let subscribed = subscribed_topics(group);
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        let mut errors = Vec::with_capacity(partitions.len());
        for (topic, partition) in partitions {
            // The subscriptions of these consumers are unknown.
            if subscribed.as_ref().map_or(is_consumer, |topics| topics.contains(&topic)) {
                errors.push(ErrorCode::GroupSubscribedToTopic);
                continue;
            }
            errors.push(ErrorCode::None);
            let is_committed = self.offsets.get(id, &topic, partition).is_some();
            if is_committed || self.offsets.is_pending(id, &topic, partition) {
                out.records.push(tombstone(id, &topic, partition));
            }
        }
        out.answers.push((ticket, Answer::Offsets { error: ErrorCode::None, partitions: errors }));
        out
    }

    // ── administration ──────────────────────────────────────────────────────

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

    /// Removes offsets that have expired, and groups with neither members nor offsets.
    fn expire_offsets(&mut self, now: Now, out: &mut Out) {
        let retention = self.config.offsets_retention;
        let ids: Vec<Arc<str>> = self.groups.keys().cloned().collect();
        for id in ids {
            let Some(slot) = self.groups.get(&id) else { continue };
            let group = &slot.group;
            let subscribed = subscribed_topics(group);
            let (records, all) = self.offsets.expired(&id, now.wall, retention, |topic, offset| {
                offset_age_counts_from(group, subscribed.as_ref(), topic, offset)
            });
            out.records.extend(records);
            if all && group.state() == ClassicGroupState::Empty && group.is_empty() {
                out.records.push(GroupRecord::Group { group: id.clone(), value: None });
            }
        }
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
            out.answers.push((ticket, answers::failed(answer, error)));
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

/// When the retention time of an offset began; `None` if it does not expire.
fn offset_age_counts_from(
    group: &ClassicGroup,
    subscribed: Option<&BTreeSet<Arc<str>>>,
    topic: &str,
    offset: &CommittedOffset,
) -> Option<Timestamp> {
    let Some(protocol_type) = &group.protocol_type else { return Some(offset.commit_timestamp) };
    match group.state() {
        ClassicGroupState::Empty if group.state_since == Timestamp::NONE => {
            Some(offset.commit_timestamp)
        }
        ClassicGroupState::Empty => Some(group.state_since),
        ClassicGroupState::Stable if &**protocol_type == CONSUMER => {
            (!subscribed?.contains(topic)).then_some(offset.commit_timestamp)
        }
        _ => None,
    }
}

/// The topics that a consumer group subscribes to; `None` if they are unknown, or the metadata of a
/// member cannot be parsed.
fn subscribed_topics(group: &ClassicGroup) -> Option<BTreeSet<Arc<str>>> {
    let mut topics = BTreeSet::new();
    for subscription in group.subscriptions.as_ref()? {
        let mut reader = Reader::new(subscription.clone());
        // Some clients write version 0 whatever the version field says. The topics come first in
        // all versions.
        reader.i16().ok()?;
        let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
        topics.extend(subscription.topics.iter().map(Arc::from));
    }
    Some(topics)
}

fn offset_record(
    group: &Arc<str>,
    commit: PartitionCommit,
    now: Timestamp,
    expire: Option<Timestamp>,
) -> GroupRecord {
    GroupRecord::Offset {
        group: group.clone(),
        topic: commit.topic,
        partition: commit.partition,
        value: Some(CommittedOffset {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata,
            commit_timestamp: now,
            expire_timestamp: expire,
            topic_id: commit.topic_id,
        }),
    }
}

/// The record of a group before its first generation.
fn empty_record(id: &Arc<str>, now: Timestamp) -> GroupRecord {
    let value = GroupMetadataValue {
        protocol: None,
        leader: None,
        current_state_timestamp: now.0,
        ..GroupMetadataValue::default()
    };
    GroupRecord::Group { group: id.clone(), value: Some(value) }
}
