//! Consumer groups (KIP-848): the coordinator assigns, and members follow by heartbeats. `[P]`
//!
//! ```text
//!   subscriptions or topics change ──▶ group epoch + 1               update.rs
//!   group epoch > target epoch     ──▶ new target assignment         target.rs
//!   target epoch > member epoch    ──▶ the member revokes what it    reconcile.rs
//!                                      has lost, then gets what
//!                                      the others have released
//! ```
//!
//! This file has the state and its replay. Requests enter in `heartbeat.rs`, and those of members
//! with the classic protocol in `classic.rs`.

mod classic;
mod describe;
mod heartbeat;
mod member;
mod migration;
mod reconcile;
mod regex;
mod removal;
mod subscriptions;
mod target;
#[cfg(test)]
mod tests;
mod update;

use std::sync::Arc;
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use ottla_protocol::ErrorCode;
use ottla_types::{Offset, TopicId};

pub use self::classic::{ClassicIdentity, ClassicJoin, ClassicJoined};
pub use self::heartbeat::{Heartbeat, HeartbeatAnswer};
use self::member::{Current, Held, Metadata};
pub use self::regex::TopicFilter;
use self::regex::{Resolution, Resolver};
use self::subscriptions::{Subscriptions, topic_names};
use self::target::{NewTarget, read_target, target_record};
use crate::assignor::Assignment;
use crate::counts::Counts;
use crate::member::LEFT;
use crate::members::{Expired, Members, Timeout};
use crate::target::{INITIAL_EPOCH, TargetAssignment};
use crate::{
    CommittedPartition, Committer, Context, Entry, Expiry, JobResult, Keeps, Kind, MemberIdentity,
    ModernGroup, Outcome,
};

/// A consumer group.
#[derive(Debug)]
pub struct ConsumerGroup {
    id: Arc<str>,
    epoch: i32,
    /// The hash of the subscribed topics when the epoch began.
    metadata_hash: i64,
    /// Kafka 4.0 stored the topics in a record instead of a hash.
    has_topics_record: bool,
    members: Members<Metadata>,
    target: TargetAssignment<Assignment>,

    // Derived from the members.
    subscriptions: Subscriptions,
    /// The partitions that are assigned or not yet revoked.
    owned: Counts<(TopicId, i32)>,
    assignor_votes: Counts<Arc<str>>,
    classic_members: usize,
    classic_protocols: Counts<Arc<str>>,

    // Not replicated.
    /// The offset of the topics with which `metadata_hash` was last compared.
    topics_checked: Option<Offset>,
    resolver: Resolver,
    /// The members whose rights may have hidden some of their partitions, with what each was told.
    /// That is unknown after loading.
    partly_told: IndexMap<Arc<str>, Option<Assignment>>,
    /// The members that revoke all partitions in their next step, after [`ModernGroup::rebalance`].
    must_revoke_all: IndexSet<Arc<str>>,
}

impl ConsumerGroup {
    /// A group without records.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id: id.clone(),
            epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            has_topics_record: false,
            members: Members::new(id),
            target: TargetAssignment::new(Kind::Consumer, target_record),
            subscriptions: Subscriptions::default(),
            owned: Counts::default(),
            assignor_votes: Counts::default(),
            classic_members: 0,
            classic_protocols: Counts::default(),
            topics_checked: None,
            resolver: Resolver::default(),
            partly_told: IndexMap::new(),
            must_revoke_all: IndexSet::new(),
        }
    }

    /// The number of its members.
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    fn set_metadata(&mut self, id: &Arc<str>, mut metadata: Metadata) {
        metadata.topics = self.subscriptions.shared(&metadata.topics);
        if metadata.classic.is_none() {
            self.members.timers(Timeout::Join).cancel(id);
            self.members.timers(Timeout::Sync).cancel(id);
        }
        let old = self.members.set_metadata(id, metadata.clone());
        old.iter().for_each(|old| self.unindex(old));
        self.index(&metadata);
        old.iter().for_each(|old| self.forget_unused_regex(&old.regex));
    }

    fn set_current(&mut self, id: &Arc<str>, current: Current) {
        current.partitions().for_each(|partition| _ = self.owned.add(partition));
        match self.members.set_current(id, current) {
            Some(old) => self.release(&old),
            None => self.subscriptions.add(&self.members[id].metadata),
        }
    }

    fn remove_member(&mut self, id: &Arc<str>) {
        self.partly_told.swap_remove(id);
        self.must_revoke_all.swap_remove(id);
        if let Some(member) = self.members.remove(id) {
            self.unindex(&member.metadata);
            self.release(&member.current);
            self.forget_unused_regex(&member.metadata.regex);
        }
    }

    fn release(&mut self, current: &Current) {
        current.partitions().for_each(|partition| _ = self.owned.remove(&partition));
    }

    fn index(&mut self, metadata: &Metadata) {
        self.subscriptions.add(metadata);
        if let Some(assignor) = &metadata.assignor {
            self.assignor_votes.add(assignor.clone());
        }
        if let Some(classic) = &metadata.classic {
            self.classic_members += 1;
            for (name, _) in &classic.protocols {
                self.classic_protocols.add(name.clone());
            }
        }
    }

    fn unindex(&mut self, metadata: &Metadata) {
        self.subscriptions.remove(metadata);
        if let Some(assignor) = &metadata.assignor {
            self.assignor_votes.remove(assignor);
        }
        if let Some(classic) = &metadata.classic {
            self.classic_members -= 1;
            for (name, _) in &classic.protocols {
                self.classic_protocols.remove(name);
            }
        }
    }
}

impl ModernGroup for ConsumerGroup {
    fn replay(&mut self, entry: &Entry) {
        match entry {
            Entry::ConsumerGroup(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            Entry::ConsumerPartitions(value) => self.has_topics_record = value.is_some(),
            Entry::ConsumerMember(id, Some(value)) => self.set_metadata(id, Metadata::read(value)),
            Entry::ConsumerMember(id, None) => self.remove_member(id),
            Entry::ConsumerTargetEpoch(value) => {
                let value = value.as_ref().map(|it| (it.assignment_epoch, it.assignment_timestamp));
                self.target.set_epoch(value);
            }
            Entry::ConsumerTarget(id, value) => {
                self.target.set(id, value.as_ref().map(read_target))
            }
            Entry::ConsumerCurrent(id, Some(value)) => self.set_current(id, Current::read(value)),
            Entry::ConsumerCurrent(id, None) if self.members.contains_key(id) => {
                self.set_current(
                    id,
                    Current { epoch: LEFT, previous_epoch: -1, ..Current::default() },
                );
            }
            Entry::ConsumerRegex(regex, value) => {
                let topics = value.as_ref().map(|value| topic_names(&value.topics));
                self.subscriptions.resolve(regex, topics);
            }
            _ => {}
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        self.members.activate(context);
        for (id, member) in self.members.iter() {
            if !member.metadata.regex.is_empty() {
                self.partly_told.insert(id.clone(), None);
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.members.deadline()
    }

    fn expire(&mut self, context: &Context<'_>, keeps: Keeps<'_>, out: &mut Outcome) {
        let expired = self.members.expired(context, keeps, &|member| {
            let target = self.target.get(&member.id);
            target.is_some_and(|target| *target != member.current.assigned.assignment())
        });
        self.remove_late_members(context, expired, Expiry::Session, out);
    }

    fn members(&self) -> Vec<MemberIdentity> {
        self.members.identities()
    }

    fn expire_members(
        &mut self,
        context: &Context<'_>,
        ids: &[Arc<str>],
        cause: Expiry,
        out: &mut Outcome,
    ) {
        self.remove_late_members(context, Expired::sessions(ids), cause, out);
    }

    /// The assignors are sticky, so members would notice nothing unless they had to revoke.
    fn rebalance(&mut self, out: &mut Outcome) {
        let epoch = self.next_epoch();
        out.records.push(update::epoch_record(epoch, self.metadata_hash));
        self.target.carry_over(self.epoch, epoch, out);
        self.must_revoke_all = self.members.keys().cloned().collect();
    }

    fn job_done(&mut self, context: &Context<'_>, result: &JobResult, out: &mut Outcome) {
        if let Some(target) = result.get::<NewTarget>() {
            self.target_computed(context, target, out);
        } else if let Some(resolution) = result.get::<Resolution>() {
            self.regex_resolved(context, resolution, out);
        }
    }

    fn interrupted(&mut self) {
        self.topics_checked = None;
        self.target.job = None;
        self.must_revoke_all.clear();
        self.resolver = Resolver::default();
        self.partly_told.retain(|id, _| self.members.contains_key(id));
    }

    fn state_name(&self) -> &'static str {
        self.members.state_name(self.epoch, self.target.epoch)
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        let since =
            |held: &Held, (_, id, index): CommittedPartition<'_>| held.epoch_of((id, index));
        self.members.check_commit(committer, partitions, &since)
    }

    fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        self.members.check_fetch(member, epoch)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscriptions.contains(topic)
    }
}
