//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams topology. `[P]`
//!
//! This file has the state and its replay. `heartbeat.rs` decides, in these steps: `topology.rs`
//! and `configuration.rs` find the tasks and internal topics, `target.rs` and `assignor.rs` their
//! future owners, and `reconcile.rs` moves one member towards that target.

mod assignor;
mod configuration;
mod creation;
mod describe;
mod heartbeat;
mod member;
mod membership;
mod reconcile;
mod response;
mod target;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;
mod validation;

use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_protocol::ErrorCode;

use self::configuration::ConfigurationCache;
use self::creation::Creation;
pub use self::creation::CreationError;
pub use self::heartbeat::Heartbeat;
use self::member::{Current, Metadata, Report};
pub use self::response::bounded_text;
use self::target::{Assignment, GroupMetadata};
use self::tasks::{Holders, Role, TaskId, Tasks};
use self::topology::Topology;
pub use self::validation::validate;
use crate::member::LEFT;
use crate::members::{Expired, Members};
use crate::target::TargetAssignment;
use crate::{
    CommittedPartition, Committer, Context, Entry, Expiry, JobResult, Keeps, Kind, MemberIdentity,
    ModernGroup, Outcome,
};

/// The members of one Kafka Streams application, its topology and the owners of its tasks.
#[derive(Debug)]
pub struct StreamsGroup {
    id: Arc<str>,
    metadata: GroupMetadata,
    topology: Option<Arc<Topology>>,
    members: Members<Arc<Metadata>>,
    target: TargetAssignment<Arc<Tasks>>,
    /// Derived from the members.
    holders: Holders,

    // The rest is not replicated.
    initial_delay_ends: Option<Duration>,
    configuration: ConfigurationCache,
    creation: Creation,
    reports: IndexMap<Arc<str>, Report>,
    /// The number of offsets in all reports.
    reported_offsets: usize,
    shutdown_requested_by: Option<Arc<str>>,
    /// Changes when the partitions behind an endpoint do.
    endpoint_epoch: i32,
}

impl StreamsGroup {
    /// A group without records.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id: id.clone(),
            metadata: GroupMetadata::default(),
            topology: None,
            members: Members::new(id),
            target: TargetAssignment::new(Kind::Streams, Tasks::target_record),
            holders: Holders::default(),
            initial_delay_ends: None,
            configuration: ConfigurationCache::default(),
            creation: Creation::default(),
            reports: IndexMap::new(),
            reported_offsets: 0,
            shutdown_requested_by: None,
            endpoint_epoch: 0,
        }
    }

    fn update_member(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Members<Arc<Metadata>>)) {
        if let Some(member) = self.members.get(id) {
            self.holders.remove(member);
        }
        change(&mut self.members);
        self.members.make_last(id);
        self.holders.add(&self.members[id]);
    }

    /// Also drops what is not replicated about an id that is no member.
    fn remove_member(&mut self, id: &Arc<str>) {
        if let Some(member) = self.members.remove(id) {
            self.holders.remove(&member);
        }
        self.reported_offsets -= self.reports.swap_remove(id).map_or(0, |it| it.offset_count());
    }
}

impl ModernGroup for StreamsGroup {
    fn replay(&mut self, entry: &Entry) {
        match entry {
            Entry::StreamsGroup(value) => {
                self.metadata = value.as_ref().map_or_default(GroupMetadata::from_record);
            }
            Entry::StreamsTopology(value) => {
                self.topology = value.as_ref().map(|value| Arc::new(Topology::from_record(value)));
                self.configuration = ConfigurationCache::default();
            }
            Entry::StreamsMember(id, Some(value)) => {
                let metadata = Arc::new(Metadata::from_record(value));
                self.update_member(id, |members| _ = members.set_metadata(id, metadata));
            }
            Entry::StreamsMember(id, None) => self.remove_member(id),
            Entry::StreamsCurrent(id, value)
                if value.is_some() || self.members.contains_key(id) =>
            {
                let left = || Current { epoch: LEFT, ..Current::default() };
                let current = value.as_ref().map_or_else(left, Current::from_record);
                self.update_member(id, |members| _ = members.set_current(id, current));
            }
            Entry::StreamsTarget(id, value) => {
                self.target.set(id, value.as_ref().map(|it| Arc::new(Tasks::from_target(it))));
            }
            Entry::StreamsTargetEpoch(value) => {
                let value = value.as_ref().map(|it| (it.assignment_epoch, it.assignment_timestamp));
                self.target.set_epoch(value);
            }
            _ => {}
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        self.members.activate(context);
    }

    fn deadline(&self) -> Option<Duration> {
        self.members.deadline().into_iter().chain(self.initial_delay_ends).min()
    }

    fn expire(&mut self, context: &Context<'_>, keeps: Keeps<'_>, out: &mut Outcome) {
        // Only active tasks count, because no records go unread for lack of a standby.
        let expired = self.members.expired(context, keeps, &|member| {
            let target = self.target.get(&member.id);
            target.is_some_and(|target| !target.active().eq(member.current.assigned.active()))
        });
        self.remove_expired_members(expired, Expiry::Session, out);
        // If members have just been removed, the next heartbeat assigns.
        if self.initial_delay_ends.take_if(|end| *end <= context.now).is_some()
            && out.records.is_empty()
        {
            self.assign_after_initial_delay(context, out);
        }
    }

    fn members(&self) -> Vec<MemberIdentity> {
        self.members.identities()
    }

    fn expire_members(
        &mut self,
        _: &Context<'_>,
        ids: &[Arc<str>],
        cause: Expiry,
        out: &mut Outcome,
    ) {
        self.remove_expired_members(Expired::sessions(ids), cause, out);
    }

    fn rebalance(&mut self, out: &mut Outcome) {
        let mut next = self.metadata.clone();
        next.epoch = next.epoch.saturating_add(1);
        out.records.push(next.record());
        self.target.carry_over(self.metadata.epoch, next.epoch, out);
    }

    fn job_done(&mut self, context: &Context<'_>, result: &JobResult, out: &mut Outcome) {
        if let Some(assignment) = result.get::<Assignment>()
            && self.target.finish_job(assignment.epoch, self.metadata.epoch)
        {
            self.write_targets(context, assignment, None, out);
        }
    }

    fn interrupted(&mut self) {
        self.target.job = None;
    }

    fn state_name(&self) -> &'static str {
        let validated = self.metadata.validated_topology_epoch;
        if !self.is_empty() && self.topology.as_ref().is_none_or(|it| it.epoch != validated) {
            return "NotReady";
        }
        self.members.state_name(self.metadata.epoch, self.target.epoch)
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        self.members.check_commit(committer, partitions, &|tasks, (topic, _, partition)| {
            let task = TaskId::new(self.topology.as_ref()?.reader_of(topic)?, partition);
            tasks.0.get(&task).filter(|grant| grant.role == Role::Active).map(|grant| grant.epoch)
        })
    }

    fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        self.members.check_fetch(member, epoch)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty()
            && self.topology.as_ref().is_some_and(|it| it.reader_of(topic).is_some())
    }
}
