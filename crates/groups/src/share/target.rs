//! When a share group gets a new epoch and a new target assignment. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_protocol::messages::share_group_target_assignment_member_value::{
    ShareGroupTargetAssignmentMemberValue, TopicPartition,
};
use ottla_types::Sort as _;

use super::assignor::Spec;
use super::group::{Subscribed, Subscription};
use super::offsets::StatePartitions;
use super::{ShareGroup, StateChange};
use crate::assignor::Assignment;
use crate::{Context, Entry, JobResult, Outcome, Quoted};

/// An assignment of more partitions and subscribed topics than this is computed in a job.
const MAX_INLINE_SIZE: usize = 10_000;

type Targets = IndexMap<Arc<str>, Assignment>;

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
        let mut progress = Progress { epoch: self.epoch, targets: None, change: None };
        let is_checked = joined.is_none() && self.checked == Some(context.topics.offset());
        if is_checked && !self.target.is_due(context, progress.epoch) {
            return progress;
        }
        let mut subscribed = self.subscribed.clone();
        if let Some(Joined { member, topics }) = joined {
            let old = self.members.get(member).map(|it| &*it.metadata.topics);
            subscribed.replace(old.unwrap_or_default(), topics);
        }
        let hash = context.topics.group_hash(subscribed.names());
        if joined.is_some()
            || hash != self.metadata_hash
            || self.lacks_partitions(context, &subscribed, &self.partitions)
        {
            progress.epoch = progress.epoch.saturating_add(1);
            out.records.push(epoch_record(progress.epoch, hash));
        }
        progress.change = self.initialize(context, &subscribed, progress.epoch, out);
        // The end of the initialization assigns anyway.
        let can_wait = progress.change.is_some()
            && !is_join
            && !context.settings.share.membership.assignment_interval.is_zero();
        if self.target.is_due(context, progress.epoch) && !can_wait {
            let (ids, spec) = self.spec(context, &subscribed, &self.partitions, joined);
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
        let mut epoch = self.epoch;
        if self.lacks_partitions(context, &self.subscribed, partitions) {
            epoch = epoch.saturating_add(1);
            out.records.push(epoch_record(epoch, self.metadata_hash));
        }
        if self.target.is_needed(epoch) {
            let (ids, spec) = self.spec(context, &self.subscribed, partitions, None);
            self.assign(context, epoch, ids, spec, out);
        }
    }

    /// True if the targets are of the group's epoch, but miss a partition that can be assigned.
    fn lacks_partitions(
        &self,
        context: &Context<'_>,
        subscribed: &Subscribed,
        partitions: &StatePartitions,
    ) -> bool {
        if self.target.epoch < self.epoch {
            return false;
        }
        let targets = self.members.keys().filter_map(|id| self.target.get(id));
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
        let others =
            self.members.values().filter(|it| joined.is_none_or(|own| *own.member != it.id));
        let mut members = Vec::from_iter(others.map(|it| (&it.id, &it.metadata.topics)));
        members.extend(joined.map(|it| (it.member, it.topics)));
        members.order_by_key(|(id, _)| *id);
        let ids = members.iter().map(|(id, _)| Arc::clone(id)).collect();
        let members = members
            .into_iter()
            .map(|(id, topics)| (topics.clone(), self.target.get(id).cloned().unwrap_or_default()));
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
        let targets =
            self.target.compute(context, epoch, size > MAX_INLINE_SIZE, work, out)?.targets;
        self.write_targets(context, epoch, &mut targets.iter(), out);
        Some(targets)
    }

    pub(super) fn finish_assignment(
        &mut self,
        context: &Context<'_>,
        result: &JobResult,
        out: &mut Outcome,
    ) {
        if let Some(Assigned { epoch, targets }) = result.get()
            && self.target.finish_job(*epoch, self.epoch)
        {
            let mut targets = targets.iter().filter(|(id, _)| self.members.contains_key(*id));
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
        let changed = self.target.write(context, epoch, targets, None, out);
        let group = Quoted(&self.id);
        out.notices.push(format!(
            "Share group {group} has a new assignment in epoch {epoch}; members affected: {changed}"
        ));
    }
}

pub(super) fn epoch_record(epoch: i32, metadata_hash: i64) -> Entry {
    Entry::ShareGroup(Some(ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() }))
}

pub(super) fn read_target(value: &ShareGroupTargetAssignmentMemberValue) -> Assignment {
    let topics = value.topic_partitions.iter();
    Assignment::from_topics(&mut topics.map(|it| (it.topic_id, &it.partitions)))
}

pub(super) fn target_record(member: &Arc<str>, target: &Assignment) -> Entry {
    let topic =
        |(topic_id, partitions)| TopicPartition { topic_id, partitions, ..Default::default() };
    let value = ShareGroupTargetAssignmentMemberValue {
        topic_partitions: target.by_topic().map(topic).collect(),
        ..Default::default()
    };
    Entry::ShareTarget(member.clone(), Some(value))
}
