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
mod counts;
mod describe;
mod heartbeat;
mod member;
mod migration;
mod offsets;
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
use ottla_types::{Offset, Timestamp, TopicId};

pub use self::classic::{ClassicIdentity, ClassicJoin, ClassicJoined};
use self::counts::Counts;
pub use self::heartbeat::{Heartbeat, HeartbeatAnswer};
use self::member::{Current, LEFT, Member, Metadata, State};
pub use self::regex::TopicFilter;
use self::regex::{Resolution, Resolver};
use self::removal::Timeouts;
use self::subscriptions::{Subscriptions, topic_names};
use self::target::{NewTarget, read_target};
use crate::assignor::Assignment;
use crate::{
    CommittedPartition, Committer, Context, Entry, JobResult, MemberIdentity, ModernGroup, Outcome,
};

/// The epoch of a group and of its empty assignment before their first records.
const INITIAL_EPOCH: i32 = 1;

/// A consumer group.
#[derive(Debug)]
pub struct ConsumerGroup {
    id: Arc<str>,
    epoch: i32,
    /// The hash of the subscribed topics when the epoch began.
    metadata_hash: i64,
    /// Kafka 4.0 stored the topics in a record instead of a hash.
    has_topics_record: bool,
    members: IndexMap<Arc<str>, Member>,
    /// The group epoch for which `targets` were computed.
    target_epoch: i32,
    /// When they were computed; 0 if the next assignment need not wait.
    assigned_at: Timestamp,
    targets: IndexMap<Arc<str>, Assignment>,

    // Derived from the members.
    subscriptions: Subscriptions,
    /// The member id of each instance id.
    static_members: IndexMap<Arc<str>, Arc<str>>,
    /// The partitions that are assigned or not yet revoked.
    owned: Counts<(TopicId, i32)>,
    /// The epochs of the members that have nothing to revoke or to wait for.
    stable_epochs: Counts<i32>,
    assignor_votes: Counts<Arc<str>>,
    classic_members: usize,
    classic_protocols: Counts<Arc<str>>,
    member_bytes: usize,

    // Not replicated.
    timeouts: Timeouts,
    /// The offset of the topics with which `metadata_hash` was last compared.
    topics_checked: Option<Offset>,
    /// The epoch for which a job computes the target assignment.
    assigning: Option<i32>,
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
            id,
            epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            has_topics_record: false,
            members: IndexMap::new(),
            target_epoch: INITIAL_EPOCH,
            assigned_at: Timestamp(0),
            targets: IndexMap::new(),
            subscriptions: Subscriptions::default(),
            static_members: IndexMap::new(),
            owned: Counts::default(),
            stable_epochs: Counts::default(),
            assignor_votes: Counts::default(),
            classic_members: 0,
            classic_protocols: Counts::default(),
            member_bytes: 0,
            timeouts: Timeouts::default(),
            topics_checked: None,
            assigning: None,
            resolver: Resolver::default(),
            partly_told: IndexMap::new(),
            must_revoke_all: IndexSet::new(),
        }
    }

    /// The number of its members.
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Either record of a member can come first, because compaction removes the older ones.
    fn member_or_new(&mut self, id: &Arc<str>) -> &mut Member {
        if !self.members.contains_key(id) {
            let member = Member::default();
            self.index_metadata(id, &member.metadata);
            self.index_current(&member.current);
            self.members.insert(id.clone(), member);
        }
        &mut self.members[id]
    }

    fn set_metadata(&mut self, id: &Arc<str>, mut metadata: Metadata) {
        metadata.topics = self.subscriptions.shared(&metadata.topics);
        if metadata.classic.is_none() {
            self.timeouts.cancel_classic(id);
        }
        let old = std::mem::replace(&mut self.member_or_new(id).metadata, metadata.clone());
        self.unindex_metadata(id, &old);
        self.index_metadata(id, &metadata);
        self.forget_unused_regex(&old.regex);
    }

    fn set_current(&mut self, id: &Arc<str>, current: Current) {
        if !current.is_revoking() {
            self.timeouts.revocations.cancel(id);
        }
        self.index_current(&current);
        let old = std::mem::replace(&mut self.member_or_new(id).current, current);
        self.unindex_current(&old);
    }

    fn remove_member(&mut self, id: &Arc<str>) {
        self.timeouts.cancel(id);
        self.partly_told.swap_remove(id);
        self.must_revoke_all.swap_remove(id);
        if let Some(member) = self.members.swap_remove(id) {
            self.unindex_metadata(id, &member.metadata);
            self.unindex_current(&member.current);
            self.forget_unused_regex(&member.metadata.regex);
        }
    }

    fn index_metadata(&mut self, id: &Arc<str>, metadata: &Metadata) {
        self.subscriptions.add(metadata);
        self.member_bytes += id.len() + metadata.estimated_size();
        if let Some(instance) = &metadata.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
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

    fn unindex_metadata(&mut self, id: &Arc<str>, metadata: &Metadata) {
        self.subscriptions.remove(metadata);
        self.member_bytes -= id.len() + metadata.estimated_size();
        if let Some(instance) = &metadata.instance_id
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.swap_remove(instance);
        }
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

    fn index_current(&mut self, current: &Current) {
        for partition in current.partitions() {
            self.owned.add(partition);
        }
        if current.state == State::Stable {
            self.stable_epochs.add(current.epoch);
        }
    }

    fn unindex_current(&mut self, current: &Current) {
        for partition in current.partitions() {
            self.owned.remove(&partition);
        }
        if current.state == State::Stable {
            self.stable_epochs.remove(&current.epoch);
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
            Entry::ConsumerTargetEpoch(Some(value)) => {
                self.target_epoch = value.assignment_epoch;
                self.assigned_at = Timestamp(value.assignment_timestamp);
            }
            // A deletion can fail halfway. Members then join with this epoch, as after loading.
            Entry::ConsumerTargetEpoch(None) => {
                (self.target_epoch, self.assigned_at) = (INITIAL_EPOCH, Timestamp(0));
            }
            Entry::ConsumerTarget(id, Some(value)) => {
                self.targets.insert(id.clone(), read_target(value));
            }
            Entry::ConsumerTarget(id, None) => drop(self.targets.swap_remove(id)),
            Entry::ConsumerCurrent(id, Some(value)) => self.set_current(id, Current::read(value)),
            Entry::ConsumerCurrent(id, None) if self.members.contains_key(id) => {
                self.set_current(id, Current { epoch: LEFT, ..Current::default() });
            }
            Entry::ConsumerRegex(regex, value) => {
                let topics = value.as_ref().map(|value| topic_names(&value.topics));
                self.subscriptions.resolve(regex, topics);
            }
            _ => {}
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        for (id, member) in &self.members {
            self.timeouts.extend_session(context, id, &member.metadata);
            self.timeouts.start_revocation(context, id, &member.metadata, &member.current);
            if !member.metadata.regex.is_empty() {
                self.partly_told.insert(id.clone(), None);
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.timeouts.deadline()
    }

    fn expire(&mut self, context: &Context<'_>, out: &mut Outcome) {
        self.remove_late_members(context, out);
    }

    fn members(&self) -> Vec<MemberIdentity> {
        let members = self.members.iter().map(|(id, Member { metadata, .. })| MemberIdentity {
            id: id.clone(),
            instance: metadata.instance_id.clone(),
            client: metadata.client.id.clone(),
        });
        members.collect()
    }

    fn expire_members(&mut self, context: &Context<'_>, ids: &[Arc<str>], out: &mut Outcome) {
        ids.iter().for_each(|id| self.timeouts.end_session(context, id));
        self.remove_late_members(context, out);
    }

    /// The assignors are sticky, so members would notice nothing unless they had to revoke.
    fn rebalance(&mut self, out: &mut Outcome) {
        let epoch = self.next_epoch();
        out.records.push(update::epoch_record(epoch, self.metadata_hash));
        if self.target_epoch >= self.epoch {
            out.records.push(target::target_epoch_record(epoch, self.assigned_at));
        }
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
        self.assigning = None;
        self.must_revoke_all.clear();
        self.resolver = Resolver::default();
        self.partly_told.retain(|id, _| self.members.contains_key(id));
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.stable_epochs.get(&self.target_epoch) < self.members.len() {
            "Reconciling"
        } else {
            "Stable"
        }
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        self.check_commit(committer, partitions)
    }

    fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        self.check_fetch(member, epoch)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscriptions.contains(topic)
    }
}
