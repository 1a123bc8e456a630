//! The state machine for the groups of one shard. `[P]`
//!
//! This file has what all kinds of group share: their ids, timers, listing and deletion, and the
//! dispatch of commands and records. `kind.rs` is the interface to each kind, `classic/` has the
//! classic protocol, `modern/` what the other kinds share, and `offsets/` the committed offsets.

mod classic;
pub mod command;
pub mod consumer;
mod kind;
mod metadata;
mod modern;
mod offsets;
mod on_demand;
pub mod records;
mod settings;
pub mod share;
pub mod streams;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{Config, keys};
use ottla_groups::{Keeps, Kind};
use ottla_metadata::replicated::{Decision, Machine, Now, Refusal, Ticket};
use ottla_protocol::ErrorCode;
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, Sort as _, SortedSet};

pub use self::classic::ClassicConfig;
use self::classic::{LoadingGroups, refuse_join, refuse_sync};
use self::command::{
    Answer, AwaitJobs, CheckTopics, Command, CommitInTransaction, Delete, DeleteOffsets, Describe,
    Effect, EndTransaction, FetchOffsets, FetchStableOffsets, GroupEvent, Heartbeat, KindOf, Leave,
    List, Listing, OffsetErrors, TopicsDeleted, TopicsMissing,
};
use self::kind::Group;
pub use self::metadata::{Environment, Metadata};
use self::modern::{Access, Histories};
use self::offsets::{Offsets, View};
use self::records::{CommittedOffset, GroupRecord};
pub use self::settings::delivery_settings;
use crate::undo_log::UndoLog;
use crate::{GROUP_TOPIC, ShardMachine};

/// Records to append and answers to send.
type Out = Decision<GroupRecord, Answer, Effect>;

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
    /// True if commits are stored in the format of Kafka 3.9, as with `ottla.kafka3.enable`.
    pub omits_topic_ids: bool,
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
            omits_topic_ids: config.behavior().omits_topic_ids_of_commits,
        }
    }
}

/// A group, and its next timeout.
#[derive(Debug)]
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
#[derive(Debug)]
pub struct GroupMachine {
    config: GroupConfig,
    environment: Arc<dyn Environment>,
    groups: HashMap<Arc<str>, Slot>,
    /// The group that the last decision has made for an id, until its first record is replayed.
    staged: Option<(Arc<str>, Group)>,
    offsets: Offsets,
    /// Groups as they were before uncommitted records created, deleted or changed them.
    listings: UndoLog<Arc<str>, Listing>,
    /// The records of classic groups during loading; `None` when loading is complete.
    loading: Option<LoadingGroups>,
    /// Those of the other kinds.
    histories: Histories,
    /// Each [`AwaitJobs`] without an answer, by its deadline.
    job_waiters: VecDeque<(Duration, Arc<str>, Ticket)>,
    /// The next timeout of each group.
    timers: SortedSet<(Duration, Arc<str>)>,
    next_retention_check: Duration,
    /// The last record before the latest periodic [`CheckTopics`].
    topics_checked_at: Offset,
}

impl GroupMachine {
    /// A machine for an empty log.
    pub fn new(config: GroupConfig, environment: Arc<dyn Environment>) -> Self {
        Self {
            config,
            environment,
            groups: HashMap::default(),
            staged: None,
            offsets: Offsets::default(),
            listings: UndoLog::default(),
            loading: Some(LoadingGroups::default()),
            histories: Histories::default(),
            job_waiters: VecDeque::new(),
            timers: SortedSet::new(),
            next_retention_check: Duration::ZERO,
            topics_checked_at: Offset::NONE,
        }
    }

    /// Completes loading. Groups that have nothing but offsets exist, too.
    fn load_groups(&mut self, now: Now) {
        self.load_classic_groups(now);
        self.load_modern_groups(now);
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

    /// Keeps the next timeout of a group from coming before this time.
    fn postpone(&mut self, id: &Arc<str>, earliest: Duration) {
        let armed = self.groups.get_mut(id).and_then(|slot| slot.armed.as_mut());
        if let Some(armed) = armed.filter(|armed| **armed < earliest) {
            self.timers.remove(&(std::mem::replace(armed, earliest), id.clone()));
            self.timers.insert((earliest, id.clone()));
        }
    }

    fn forget(&mut self, id: &Arc<str>) {
        if let Some(armed) = self.groups.remove(id).and_then(|slot| slot.armed) {
            self.timers.remove(&(armed, id.clone()));
        }
    }

    /// Puts the staged group in the place of any other, if it has this id and kind.
    fn install_staged(&mut self, id: &Arc<str>, kind: Kind, offset: Offset) {
        let is_meant =
            |(staged, group): &mut (Arc<str>, Group)| staged == id && group.kind() == kind;
        if let Some((id, group)) = self.staged.take_if(is_meant) {
            self.forget(&id);
            self.groups.insert(id.clone(), Slot::new(group, offset));
            self.arm(&id);
        }
    }

    /// The group, if the records that were replayed so far make it exist.
    fn logged_listing(&mut self, id: &Arc<str>) -> Option<Listing> {
        let Some(loading) = &self.loading else { return self.latest_listing(id) };
        self.histories.listing(id).or_else(|| loading.listing(id, self.offsets.has_group(id)))
    }

    fn latest_listing(&self, id: &Arc<str>) -> Option<Listing> {
        let slot = self.groups.get(id).filter(|slot| slot.is_logged)?;
        Some(slot.group.listing(id, self.listings.high_watermark()))
    }

    /// The group, if it exists at the high watermark.
    fn committed_listing(&self, id: &Arc<str>) -> Option<Listing> {
        self.listings.committed(id, self.latest_listing(id).as_ref()).cloned()
    }

    fn apply(&mut self, offset: Offset, record: &GroupRecord) {
        self.histories.replay(offset, record, self.loading.is_some());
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
                if value.is_some() {
                    self.install_staged(group, Kind::Classic, offset);
                } else {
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
            GroupRecord::Entry(record) => self.replay_entry(offset, record),
            GroupRecord::Repair(record) if self.loading.is_some() => self.apply(offset, record),
            GroupRecord::Repair(record) => return self.histories.replay(offset, record, false),
            GroupRecord::Other(_) => {}
        }
        if let Some(slot) = record.group().and_then(|group| self.groups.get_mut(group)) {
            slot.written = offset + 1;
            slot.is_logged = true;
        }
    }

    /// The groups that exist at the high watermark.
    fn list(&self) -> Vec<Listing> {
        let unchanged = self.groups.keys().filter(|id| !self.listings.is_changed(id));
        let unchanged = unchanged.filter_map(|id| self.latest_listing(id));
        let changed = self.listings.changed_from(Arc::default());
        let mut groups: Vec<Listing> =
            unchanged.chain(changed.filter_map(|(_, it)| it.cloned())).collect();
        groups.order_by(|a, b| a.group.cmp(&b.group));
        groups
    }

    fn delete(&self, ticket: Ticket, id: &Arc<str>) -> Out {
        let refuse = |error| Decision::answer(ticket, Answer::Done(error));
        let Some(slot) = self.groups.get(id) else { return refuse(ErrorCode::GroupIdNotFound) };
        if let Err(error) = slot.group.validate_delete() {
            return refuse(error);
        }
        let mut records = self.offsets.forget_group(id);
        records.extend(slot.group.tombstones(id));
        // The tombstones may need several batches. Those of the group come last.
        let effects = vec![Effect::Report(id.clone(), GroupEvent::Deleted)];
        Decision { effects, ..deletion(ticket, records) }
    }

    fn carry_out(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        match command {
            Command::Join(join) => self.join(now, ticket, join),
            Command::Sync(sync) => self.sync(now, ticket, sync),
            Command::Heartbeat(Heartbeat(who)) => self.heartbeat(now, ticket, &who),
            Command::Leave(Leave { group, members }) => self.leave(now, ticket, &group, &members),
            Command::Commit(commit) => self.commit(now, ticket, commit, None),
            Command::CommitInTransaction(CommitInTransaction(transaction, commit)) => {
                self.commit(now, ticket, commit, Some(transaction))
            }
            Command::EndTransaction(EndTransaction { producer, marker, transaction_version }) => {
                let record = GroupRecord::TransactionEnd { producer, marker, transaction_version };
                Decision::atomic(vec![record], ticket, Answer::Done(ErrorCode::None))
            }
            Command::ValidateFetch(fetch) => self.validate_fetch(ticket, &fetch),
            Command::FetchOffsets(FetchOffsets { group, partitions }) => {
                Decision::read(ticket, self.fetch_offsets(&group, partitions, View::Committed))
            }
            Command::FetchStableOffsets(FetchStableOffsets { group, partitions, is_confirmed }) => {
                if !is_confirmed && self.needs_confirmation(&group) {
                    return Decision::read(ticket, Answer::Fetched(Err(ErrorCode::NotCoordinator)));
                }
                Decision::answer(ticket, self.fetch_offsets(&group, partitions, View::Latest))
            }
            Command::Describe(Describe(group)) => self.describe_classic(ticket, &group),
            Command::KindOf(KindOf(group)) => Decision::read(
                ticket,
                Answer::Kind(self.committed_listing(&group).map(|it| it.kind)),
            ),
            Command::List(List) => Decision::read(ticket, Answer::Listed(self.list())),
            Command::ListOne(it) => Decision::read(
                ticket,
                Answer::Listed(Vec::from_iter(self.committed_listing(&it.0))),
            ),
            Command::ListMembers(it) => {
                Decision::answer(ticket, Answer::Members(self.members(&it.0)))
            }
            Command::ListAllMembers(_) => {
                Decision::read(ticket, Answer::AllMembers(self.all_members()))
            }
            Command::Rebalance(it) => self.rebalance(now, ticket, &it.0),
            Command::RaiseOffsets(it) => self.raise_offsets(ticket, &it),
            Command::ExpireMembers(it) => self.expire_members(now, ticket, &it),
            Command::Delete(Delete(group)) => self.delete(ticket, &group),
            Command::DeleteOffsets(DeleteOffsets { group, partitions }) => {
                self.delete_offsets(ticket, &group, partitions)
            }
            Command::TopicsDeleted(TopicsDeleted(topics)) => {
                let mut out =
                    deletion(ticket, self.offsets.delete_topics(&topics, CommittedOffset::is_of));
                let ids: Vec<_> = topics.iter().map(|(_, id)| *id).collect();
                self.forget_topics(now, &ids, &mut out);
                out
            }
            Command::TopicsMissing(TopicsMissing(topics)) => {
                deletion(ticket, self.offsets.delete_topics(&topics, |it, id| it.topic_id == id))
            }
            Command::JobDone(done) => self.job_done(now, ticket, &done),
            Command::AwaitJobs(AwaitJobs(group)) => self.await_jobs(now, ticket, group),
            Command::Consumer(command) => self.consumer_command(now, ticket, command),
            Command::Share(command) => self.share_command(now, ticket, command),
            Command::Streams(command) => self.streams_command(now, ticket, command),
        }
    }

    fn check_topics(&self) -> Option<Effect> {
        let topics = self.offsets.topics();
        (!topics.is_empty()).then_some(Effect::CheckTopics(CheckTopics(topics)))
    }
}

impl ShardMachine for GroupMachine {
    const TOPIC: &'static str = GROUP_TOPIC;

    fn activate(&mut self, now: Now) -> Vec<Effect> {
        self.load_groups(now);
        self.check_topics().into_iter().collect()
    }
}

impl Machine for GroupMachine {
    type Command = Command;
    type Record = GroupRecord;
    type Answer = Answer;
    type Effect = Effect;
    type Error = !;

    const SKIPS_UNWRITABLE: bool = true;

    fn may_split(records: &[GroupRecord]) -> bool {
        // The assignment of a large group does not fit into a batch.
        records.iter().any(|it| matches!(it, GroupRecord::Entry(_) | GroupRecord::Repair(_)))
    }

    fn decide(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        self.staged = None;
        let group = command.group().cloned();
        let is_heartbeat = command.is_modern_heartbeat();
        let has_only_instance_id = command.has_only_instance_id();
        let mut out = self.carry_out(now, ticket, command);
        if has_only_instance_id && self.environment.metadata().allows_breakpoints() {
            let_rejoin_after_breakpoint(&mut out);
        }
        if let Some(id) = group.as_ref().filter(|_| is_heartbeat) {
            self.let_rejoin_after_reset(id, &mut out);
        }
        if out.records.is_empty() && out.rests_on.is_none() {
            let slot = group.and_then(|id| self.groups.get(&id));
            out.rests_on = slot.map(|slot| slot.written);
        }
        out
    }

    fn replay(&mut self, offset: Offset, record: &GroupRecord) -> Result<(), !> {
        let uncommitted = record.group().filter(|_| !self.listings.is_committed(offset));
        let Some(group) = uncommitted else {
            self.apply(offset, record);
            return Ok(());
        };
        let before = self.logged_listing(group);
        self.apply(offset, record);
        let after = self.logged_listing(group);
        let kinds = [&before, &after].map(|it| it.as_ref().map(|listing| listing.kind));
        // The state of a classic group is not replicated, and is shown as it is now.
        let is_entry = matches!(record, GroupRecord::Entry(_));
        if kinds[0] != kinds[1] || is_entry && (before != after || self.loading.is_some()) {
            self.listings.record(offset, || group.clone(), before);
        }
        Ok(())
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.offsets.set_high_watermark(high_watermark);
        self.listings.commit(high_watermark);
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
        let mut out = Decision::nothing();
        self.modern_not_written(now, &decision);
        if let Some((_, Group::Classic(mut group))) = self.staged.take() {
            group.refuse_waiting(error, &mut out);
        }
        let is_classic = !(decision.atomic && Self::may_split(&decision.records));
        if is_classic {
            // They are about membership, which has changed in memory all the same.
            out.notices = decision.notices;
        }
        for (ticket, answer) in decision.answers {
            out.answers.push((ticket, failed(answer, error)));
        }
        for record in decision.records {
            if let GroupRecord::Group { group, value: Some(_) } = record
                && is_classic
            {
                self.classic_not_written(now, &group, error, &mut out);
            }
        }
        out
    }

    fn deadline(&self) -> Option<Duration> {
        let first = self.timers.first().map(|(deadline, _)| *deadline);
        let waiter = self.job_waiters.front().map(|(deadline, ..)| *deadline);
        [first, waiter, self.histories.deadline(), Some(self.next_retention_check)]
            .into_iter()
            .flatten()
            .min()
    }

    fn expire(&mut self, now: Now) -> Out {
        self.staged = None;
        if self.histories.deadline().is_some_and(|deadline| deadline <= now.monotonic) {
            return self.repair(now);
        }
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        // Each classic group once, although its next timeout may be due immediately.
        let mut expired = Vec::new();
        while let Some((deadline, id)) = self.timers.first().cloned()
            && deadline <= now.monotonic
        {
            // The other kinds decide alone, so that their records are one batch.
            let is_modern = self.modern(&id).is_some();
            if is_modern && !expired.is_empty() {
                break;
            }
            self.timers.pop_first();
            let Some(slot) = self.groups.get_mut(&id) else { continue };
            slot.armed = None;
            match &mut slot.group {
                Group::Classic(group) => {
                    let keeps: Keeps<'_> = &|member| self.environment.keeps(&id, member);
                    group.expire(now, keeps, &self.config.classic, &mut out);
                }
                Group::Modern(_) => return self.expire_modern(now, &id),
            }
            expired.push(id);
        }
        expired.iter().for_each(|id| self.arm(id));
        while let Some((.., ticket)) = self.job_waiters.pop_front_if(|it| it.0 <= now.monotonic) {
            out.answers.push((ticket, Answer::Done(ErrorCode::None)));
        }
        if self.next_retention_check <= now.monotonic {
            self.next_retention_check =
                now.monotonic + self.config.offsets_retention_check_interval;
            self.expire_offsets(now, &mut out);
            // Checks wait for a commit, and would pile up while followers do not fetch.
            if self.listings.is_committed(self.topics_checked_at) {
                self.topics_checked_at = now.next_offset + -1;
                out.effects.extend(self.check_topics());
            }
        }
        out
    }
}

/// librdkafka gives up its member id when its session ends, and goes on sending its instance id. In Kafka
/// the member is gone by then. Here it was kept, and would fence its own client, which is fatal.
fn let_rejoin_after_breakpoint(out: &mut Out) {
    for (_, answer) in &mut out.answers {
        if let Answer::Done(error) | Answer::Offsets(OffsetErrors { error, .. }) = answer
            && *error == ErrorCode::FencedInstanceId
        {
            *answer = failed(answer.clone(), ErrorCode::UnknownMemberId);
        }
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
        Answer::Consumer(_) | Answer::Share(_) | Answer::Streams(_) => Answer::Failed(error.into()),
        Answer::Fetched(_)
        | Answer::Described(_)
        | Answer::Listed(_)
        | Answer::Kind(_)
        | Answer::Members(_)
        | Answer::AllMembers(_)
        | Answer::Failed(_) => answer,
    }
}
