//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams topology. `[P]`
//!
//! This file has the state and its replay. `heartbeat.rs` decides, in these steps: `topology.rs`
//! and `configuration.rs` find the tasks and internal topics, `target.rs` and `assignor.rs` their
//! future owners, and `reconcile.rs` moves one member towards that target.

mod assignor;
mod commits;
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

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_protocol::ErrorCode;

use self::configuration::ConfigurationCache;
use self::creation::Creation;
pub use self::creation::CreationError;
pub use self::heartbeat::Heartbeat;
use self::member::{LEAVE_EPOCH, Member, MemberState, Profile, Progress, Report};
pub use self::response::bounded_text;
use self::target::Metadata;
use self::tasks::{Holders, Tasks};
use self::topology::Topology;
pub use self::validation::validate;
use crate::{
    CommittedPartition, Committer, Context, Entry, JobResult, MemberIdentity, ModernGroup, Outcome,
    Timers,
};

/// The epoch of a new group and of its empty assignment.
const FIRST_EPOCH: i32 = 1;

/// The members of one Kafka Streams application, its topology and the owners of its tasks.
#[derive(Debug)]
pub struct StreamsGroup {
    id: Arc<str>,
    metadata: Metadata,
    topology: Option<Arc<Topology>>,
    members: IndexMap<Arc<str>, Member>,
    targets: IndexMap<Arc<str>, Arc<Tasks>>,
    /// The group epoch for which the targets were computed.
    assignment_epoch: i32,
    /// When they were computed, on the wall clock; 0 if the next ones need not wait.
    assignment_timestamp: i64,

    /// The member with each instance id.
    static_members: IndexMap<Arc<str>, Arc<str>>,
    holders: Holders,
    /// The number of stable members in each epoch.
    stable_members: BTreeMap<i32, usize>,
    /// The estimated size of all members.
    member_bytes: usize,

    // The rest is not replicated.
    sessions: Timers,
    revocations: Timers,
    initial_delay_ends: Option<Duration>,
    is_assigning: bool,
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
            id,
            metadata: Metadata::default(),
            topology: None,
            members: IndexMap::new(),
            targets: IndexMap::new(),
            assignment_epoch: FIRST_EPOCH,
            assignment_timestamp: 0,
            static_members: IndexMap::new(),
            holders: Holders::default(),
            stable_members: BTreeMap::new(),
            member_bytes: 0,
            sessions: Timers::default(),
            revocations: Timers::default(),
            initial_delay_ends: None,
            is_assigning: false,
            configuration: ConfigurationCache::default(),
            creation: Creation::default(),
            reports: IndexMap::new(),
            reported_offsets: 0,
            shutdown_requested_by: None,
            endpoint_epoch: 0,
        }
    }

    /// Changes a member. After compaction either of its records can be the first.
    fn update_member(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Member)) {
        let mut member = self.remove_member(id).unwrap_or_else(|| Member::new(id.clone()));
        change(&mut member);
        if let Some(instance) = &member.profile.instance {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.holders.add(&member);
        self.member_bytes += member.estimated_size();
        if member.progress.state == MemberState::Stable {
            *self.stable_members.entry(member.progress.epoch).or_default() += 1;
        }
        self.members.insert(member.id.clone(), member);
    }

    fn remove_member(&mut self, id: &str) -> Option<Member> {
        let member = self.members.swap_remove(id)?;
        if let Some(instance) = &member.profile.instance
            && self.static_members.get(instance) == Some(&member.id)
        {
            self.static_members.swap_remove(instance);
        }
        self.holders.remove(&member);
        self.member_bytes -= member.estimated_size();
        if member.progress.state == MemberState::Stable
            && let Some(count) = self.stable_members.get_mut(&member.progress.epoch)
        {
            *count -= 1;
            if *count == 0 {
                self.stable_members.remove(&member.progress.epoch);
            }
        }
        Some(member)
    }

    /// Drops what is not replicated about a member.
    fn forget_member(&mut self, id: &str) {
        self.sessions.cancel(id);
        self.revocations.cancel(id);
        self.reported_offsets -= self.reports.swap_remove(id).map_or(0, |it| it.offset_count());
    }
}

impl ModernGroup for StreamsGroup {
    fn replay(&mut self, entry: &Entry) {
        match entry {
            Entry::StreamsGroup(value) => {
                self.metadata = value.as_ref().map(Metadata::from_record).unwrap_or_default();
            }
            Entry::StreamsTopology(value) => {
                self.topology = value.as_ref().map(|value| Arc::new(Topology::from_record(value)));
                self.configuration = ConfigurationCache::default();
            }
            Entry::StreamsMember(id, Some(value)) => {
                self.update_member(id, |it| it.profile = Arc::new(Profile::from_record(value)));
            }
            Entry::StreamsMember(id, None) => {
                self.remove_member(id);
                self.forget_member(id);
            }
            Entry::StreamsCurrent(id, Some(value)) => {
                let progress = Progress::from_record(value);
                if !progress.must_revoke() {
                    self.revocations.cancel(id);
                }
                self.update_member(id, |it| it.progress = progress);
            }
            Entry::StreamsCurrent(id, None) if self.members.contains_key(id) => {
                let gone = Progress { epoch: LEAVE_EPOCH, ..Progress::default() };
                self.update_member(id, |it| it.progress = gone);
            }
            Entry::StreamsTarget(id, Some(value)) => {
                self.targets.insert(id.clone(), Arc::new(Tasks::from_target(value)));
            }
            Entry::StreamsTarget(id, None) => drop(self.targets.swap_remove(id)),
            Entry::StreamsTargetEpoch(value) => {
                (self.assignment_epoch, self.assignment_timestamp) = match value {
                    Some(value) => (value.assignment_epoch, value.assignment_timestamp),
                    // Members need an epoch above 0, should the group's deletion not complete.
                    None => (FIRST_EPOCH, 0),
                };
            }
            _ => {}
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        let session_ends = context.now + context.settings.streams.membership.session_timeout;
        for (id, member) in &self.members {
            self.sessions.set(id, session_ends);
            if member.progress.must_revoke() {
                self.revocations.set(id, context.now + member.profile.rebalance_timeout());
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let all = [self.sessions.deadline(), self.revocations.deadline(), self.initial_delay_ends];
        all.into_iter().flatten().min()
    }

    fn expire(&mut self, context: &Context<'_>, out: &mut Outcome) {
        self.remove_expired_members(context, out);
        // If members have just been removed, the next heartbeat assigns.
        if self.initial_delay_ends.take_if(|end| *end <= context.now).is_some()
            && out.records.is_empty()
        {
            self.assign_after_initial_delay(context, out);
        }
    }

    fn members(&self) -> Vec<MemberIdentity> {
        let members = self.members.values().map(|Member { id, profile, .. }| MemberIdentity {
            id: id.clone(),
            instance: profile.instance.clone(),
            client: profile.client.id.clone(),
        });
        members.collect()
    }

    fn expire_members(&mut self, context: &Context<'_>, ids: &[Arc<str>], out: &mut Outcome) {
        ids.iter().for_each(|id| self.sessions.set(id, context.now));
        self.remove_expired_members(context, out);
    }

    fn rebalance(&mut self, out: &mut Outcome) {
        let mut next = self.metadata.clone();
        next.epoch = next.epoch.saturating_add(1);
        out.records.push(next.record());
        if self.assignment_epoch >= self.metadata.epoch {
            out.records.push(target::target_epoch_record(next.epoch, self.assignment_timestamp));
        }
    }

    fn job_done(&mut self, context: &Context<'_>, result: &JobResult, out: &mut Outcome) {
        self.is_assigning = false;
        if let Some(assignment) = result.get() {
            self.finish_assignment(context, assignment, out);
        }
    }

    fn interrupted(&mut self) {
        self.is_assigning = false;
    }

    fn state_name(&self) -> &'static str {
        let validated = self.metadata.validated_topology_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|topology| topology.epoch != validated) {
            "NotReady"
        } else if self.metadata.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.stable_members.get(&self.assignment_epoch) == Some(&self.members.len()) {
            "Stable"
        } else {
            "Reconciling"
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
        !self.members.is_empty()
            && self.topology.as_ref().is_some_and(|it| it.reader_of(topic).is_some())
    }
}
