//! When a share group gets a new epoch and a new target assignment. `[P]`

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_protocol::messages::share_group_target_assignment_member_value::{
    ShareGroupTargetAssignmentMemberValue, TopicPartition,
};
use ottla_protocol::messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use ottla_types::Timestamp;

use super::assignor::Spec;
use super::group::{Subscribed, Subscription};
use super::offsets::StatePartitions;
use super::{ShareGroup, StateChange};
use crate::assignor::Assignment;
use crate::{Context, Entry, Job, JobResult, Outcome, Quoted};

/// An assignment of more partitions and subscribed topics than this is computed in a job.
const MAX_INLINE_SIZE: usize = 10_000;

type Targets = BTreeMap<Arc<str>, Assignment>;

/// A member with a subscription that is not replayed yet.
#[derive(Clone, Copy)]
pub(super) struct Joined<'a> {
    pub member: &'a Arc<str>,
    pub topics: &'a Subscription,
}

/// What the records of [`ShareGroup::advance`] will make of the group.
pub(super) struct Progress {
    pub epoch: i32,
    /// The targets of that epoch, if they are new.
    pub targets: Option<Targets>,
    pub change: Option<StateChange>,
}

/// The result of a job.
struct Assigned {
    epoch: i32,
    targets: Targets,
}

impl ShareGroup {
    /// Follows changes of subscriptions, topics and state. Does nothing in a steady group.
    pub(super) fn advance(
        &mut self,
        context: &Context<'_>,
        joined: Option<Joined<'_>>,
        is_join: bool,
        out: &mut Outcome,
    ) -> Progress {
        let mut progress = Progress { epoch: self.stored.epoch, targets: None, change: None };
        let is_checked = joined.is_none() && self.checked == Some(context.topics.offset());
        if is_checked && (self.stored.assignment_epoch >= progress.epoch || !self.is_due(context)) {
            return progress;
        }
        let mut subscribed = self.stored.subscribed.clone();
        if let Some(Joined { member, topics }) = joined {
            let old = self.stored.members.get(member).map(|it| &*it.topics);
            subscribed.replace(old.unwrap_or_default(), topics);
        }
        let hash = context.topics.group_hash(subscribed.names());
        if joined.is_some()
            || hash != self.stored.metadata_hash
            || self.lacks_partitions(context, &subscribed, &self.stored.partitions)
        {
            progress.epoch = progress.epoch.saturating_add(1);
            out.records.push(epoch_record(progress.epoch, hash));
        }
        progress.change = self.initialize(context, &subscribed, progress.epoch, out);
        // The end of the initialization assigns anyway.
        let can_wait = progress.change.is_some()
            && !is_join
            && !context.settings.share.membership.assignment_interval.is_zero();
        if self.stored.assignment_epoch < progress.epoch && self.is_due(context) && !can_wait {
            let (ids, spec) = self.spec(context, &subscribed, &self.stored.partitions, joined);
            progress.targets = self.assign(context, progress.epoch, ids, spec, out);
        }
        progress
    }

    /// Assigns partitions whose state is new. Members wait for them, so the interval between
    /// assignments does not apply.
    pub(super) fn assign_initialized(
        &mut self,
        context: &Context<'_>,
        partitions: &StatePartitions,
        out: &mut Outcome,
    ) {
        let mut epoch = self.stored.epoch;
        if self.lacks_partitions(context, &self.stored.subscribed, partitions) {
            epoch = epoch.saturating_add(1);
            out.records.push(epoch_record(epoch, self.stored.metadata_hash));
        }
        if self.stored.assignment_epoch < epoch && !self.is_assigning {
            let (ids, spec) = self.spec(context, &self.stored.subscribed, partitions, None);
            self.assign(context, epoch, ids, spec, out);
        }
    }

    fn is_due(&self, context: &Context<'_>) -> bool {
        let interval = context.settings.share.membership.assignment_interval;
        // A clock that was set back must not stop assignments.
        let elapsed = context.wall.0.abs_diff(self.stored.assigned_at.0);
        !self.is_assigning && u128::from(elapsed) >= interval.as_millis()
    }

    /// True if the targets are of the group's epoch, but miss a partition that can be assigned.
    fn lacks_partitions(
        &self,
        context: &Context<'_>,
        subscribed: &Subscribed,
        partitions: &StatePartitions,
    ) -> bool {
        if self.stored.assignment_epoch < self.stored.epoch {
            return false;
        }
        let targets = self.stored.members.keys().filter_map(|id| self.stored.targets.get(id));
        let assigned: Assignment = targets.flat_map(Assignment::iter).collect();
        let mut topics = subscribed.names().filter_map(|name| context.topics.get(name));
        topics.any(|it| partitions.initialized(it.id).any(|at| !assigned.contains(it.id, at)))
    }

    fn spec(
        &self,
        context: &Context<'_>,
        subscribed: &Subscribed,
        partitions: &StatePartitions,
        joined: Option<Joined<'_>>,
    ) -> (Vec<Arc<str>>, Spec) {
        let mut members: BTreeMap<_, _> =
            self.stored.members.iter().map(|(id, member)| (id, &member.topics)).collect();
        members.extend(joined.map(|it| (it.member, it.topics)));
        let ids = members.keys().map(|id| Arc::clone(id)).collect();
        let members = members.into_iter().map(|(id, topics)| {
            (topics.clone(), self.stored.targets.get(id).cloned().unwrap_or_default())
        });
        let topics = subscribed.names().filter_map(|name| context.topics.get(name));
        let topics =
            topics.map(|it| (it.name.clone(), (it.id, partitions.initialized(it.id).collect())));
        (ids, Spec { topics: topics.collect(), members: members.collect() })
    }

    /// Writes the targets of an epoch and returns them, or starts a job that computes them.
    fn assign(
        &mut self,
        context: &Context<'_>,
        epoch: i32,
        ids: Vec<Arc<str>>,
        spec: Spec,
        out: &mut Outcome,
    ) -> Option<Targets> {
        let partitions = spec.topics.values().map(|(_, partitions)| partitions.len());
        let size: usize = partitions.chain(spec.members.iter().map(|(it, _)| it.len())).sum();
        let work =
            move || Assigned { epoch, targets: ids.into_iter().zip(spec.assign()).collect() };
        if size > MAX_INLINE_SIZE && context.settings.share.membership.offload_assignor {
            self.is_assigning = true;
            out.jobs.push(Job::new(work));
            return None;
        }
        let targets = work().targets;
        self.write_targets(context, epoch, &mut targets.iter(), out);
        Some(targets)
    }

    pub(super) fn finish_assignment(
        &mut self,
        context: &Context<'_>,
        result: &JobResult,
        out: &mut Outcome,
    ) {
        self.is_assigning = false;
        if let Some(Assigned { epoch, targets }) = result.get()
            && (self.stored.assignment_epoch + 1..=self.stored.epoch).contains(epoch)
        {
            let mut targets =
                targets.iter().filter(|(id, _)| self.stored.members.contains_key(*id));
            self.write_targets(context, *epoch, &mut targets, out);
        }
    }

    fn write_targets(
        &self,
        context: &Context<'_>,
        epoch: i32,
        targets: &mut dyn Iterator<Item = (&Arc<str>, &Assignment)>,
        out: &mut Outcome,
    ) {
        let before = out.records.len();
        for (id, target) in targets.filter(|(id, it)| self.stored.targets.get(*id) != Some(*it)) {
            let topics = target.by_topic().map(|(topic_id, partitions)| TopicPartition {
                topic_id,
                partitions,
                ..Default::default()
            });
            let value = ShareGroupTargetAssignmentMemberValue {
                topic_partitions: topics.collect(),
                ..Default::default()
            };
            out.records.push(Entry::ShareTarget(id.clone(), Some(value)));
        }
        let (group, changed) = (Quoted(&self.id), out.records.len() - before);
        out.notices.push(format!(
            "Share group {group} has a new assignment in epoch {epoch}; members affected: {changed}"
        ));
        out.records.push(target_epoch_record(epoch, Some(context.wall)));
    }
}

pub(super) fn epoch_record(epoch: i32, metadata_hash: i64) -> Entry {
    Entry::ShareGroup(Some(ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() }))
}

/// Without a time, the next assignment need not wait.
pub(super) fn target_epoch_record(assignment_epoch: i32, time: Option<Timestamp>) -> Entry {
    Entry::ShareTargetEpoch(Some(ShareGroupTargetAssignmentMetadataValue {
        assignment_epoch,
        assignment_timestamp: time.unwrap_or_default().0,
        ..Default::default()
    }))
}
