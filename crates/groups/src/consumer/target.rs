//! Computes the target assignment of a group, in a job if it is large. `[P]`

use std::cmp::Reverse;
use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use ottla_protocol::messages::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};

use super::ConsumerGroup;
use super::member::Metadata;
use super::subscriptions::TopicNames;
use super::update::Change;
use crate::assignor::{Assignment, Assignor, GroupSpec, MemberSpec, TopicSpec};
use crate::{Context, Entry, Outcome, Quoted, Topics};

/// An assignment with more members, subscribed topics and partitions than this is left to a job.
/// Tests reach the jobs with small groups.
const MAX_INLINE_SIZE: usize = if cfg!(test) { 10 } else { 2000 };

pub fn read_target(value: &ConsumerGroupTargetAssignmentMemberValue) -> Assignment {
    let topics = value.topic_partitions.iter();
    Assignment::from_topics(&mut topics.map(|it| (it.topic_id, &it.partitions)))
}

pub fn target_record(member: &Arc<str>, target: &Assignment) -> Entry {
    let topic =
        |(topic_id, partitions)| TopicPartition { topic_id, partitions, ..Default::default() };
    let value = ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: target.by_topic().map(topic).collect(),
        ..Default::default()
    };
    Entry::ConsumerTarget(member.clone(), Some(value))
}

/// The group at one epoch, as far as the assignment depends on it.
struct Snapshot {
    epoch: i32,
    assignor: Assignor,
    topics: Arc<Topics>,
    /// The distinct subscriptions: names, and matches of an expression.
    subscriptions: Vec<(TopicNames, Option<TopicNames>)>,
    members: Vec<MemberSpec>,
}

/// The members of a snapshot with their new targets.
pub struct NewTarget {
    epoch: i32,
    assignor: Assignor,
    members: Vec<MemberSpec>,
}

impl Snapshot {
    fn is_large(&self) -> bool {
        let sets = self.subscriptions.iter().flat_map(|(names, more)| more.iter().chain([names]));
        let mut size = self.members.len();
        let mut seen = IndexSet::new();
        for name in sets.flat_map(|set| set.iter()) {
            let topic = self.topics.get(name).filter(|topic| seen.insert(topic.id));
            size += 1 + topic.map_or(0, |topic| topic.partitions.unsigned_abs() as usize);
            if size > MAX_INLINE_SIZE {
                break;
            }
        }
        size > MAX_INLINE_SIZE
    }

    fn assign(self) -> NewTarget {
        let mut topics = IndexMap::new();
        let mut subscriptions = Vec::with_capacity(self.subscriptions.len());
        for (names, matches) in &self.subscriptions {
            let matches = matches.iter().flat_map(|set| set.difference(names));
            let existing = names.iter().chain(matches).filter_map(|name| self.topics.get(name));
            let indices = existing.map(|topic| topics.insert_full(topic.id, topic.partitions).0);
            subscriptions.push(indices.collect());
        }
        let topics = topics.into_iter().map(|(id, partitions)| TopicSpec { id, partitions });
        let spec = GroupSpec { topics: topics.collect(), subscriptions, members: self.members };
        let targets = self.assignor.assign(&spec);
        let members = spec.members.into_iter().zip(targets);
        let members = members.map(|(member, target)| MemberSpec { target, ..member }).collect();
        NewTarget { epoch: self.epoch, assignor: self.assignor, members }
    }
}

impl ConsumerGroup {
    /// The configured assignor that most members ask for; of equal ones, the first.
    pub(super) fn preferred_assignor(
        &self,
        context: &Context<'_>,
        change: Option<&Change>,
    ) -> Assignor {
        let votes = |name: &str| {
            let vote = |member: &Metadata| usize::from(member.assignor.as_deref() == Some(name));
            let (added, removed) =
                change.map_or((0, 0), |it| (vote(&it.metadata), vote(&it.old.metadata)));
            (self.assignor_votes.get(name) + added).saturating_sub(removed)
        };
        let names = context.settings.consumer.assignors.iter();
        let name = names.min_by_key(|name| Reverse(votes(name)));
        name.and_then(|name| Assignor::from_name(name)).unwrap_or(Assignor::Uniform)
    }

    /// Assigns for the group epoch `epoch` if that is due. If it is done now, returns the new target
    /// of the changed member.
    pub(super) fn assign(
        &mut self,
        context: &Context<'_>,
        epoch: i32,
        change: Option<&Change>,
        out: &mut Outcome,
    ) -> Option<Assignment> {
        if !self.target.is_due(context, epoch) {
            return None;
        }
        let snapshot = self.snapshot(context, epoch, change);
        let is_large = snapshot.is_large();
        let new = self.target.compute(context, epoch, is_large, || snapshot.assign(), out)?;
        let sender = change.map(|change| (&*change.id, change.stored_id.as_deref()));
        let mut targets = new.members.iter().map(|member| (&member.id, &member.target));
        self.target.write(context, epoch, &mut targets, sender, out);
        self.notice_target(&new, out);
        let own = change.and_then(|change| new.members.iter().rfind(|it| it.id == change.id));
        Some(own.map_or_default(|member| member.target.clone()))
    }

    fn snapshot(&self, context: &Context<'_>, epoch: i32, change: Option<&Change>) -> Snapshot {
        let stored_id = change.and_then(|change| change.stored_id.as_ref());
        let others = self.members.iter().filter(|(id, _)| Some(*id) != stored_id);
        let others = others.map(|(id, member)| (id, &member.metadata, self.target.get(id)));
        let target = stored_id.and_then(|id| self.target.get(id));
        let changed = change.map(|change| (&change.id, &change.metadata, target));
        // Equal sets share their memory, so the address identifies one.
        let mut subscriptions = IndexMap::new();
        let members = others.chain(changed).map(|(id, metadata, target)| {
            let matches = self.subscriptions.matches(&metadata.regex);
            let entry =
                subscriptions.entry((Arc::as_ptr(&metadata.topics), matches.map(Arc::as_ptr)));
            let subscription = entry.index();
            entry.or_insert_with(|| (metadata.topics.clone(), matches.cloned()));
            let (instance_id, target) = (metadata.instance_id.clone(), target.cloned());
            MemberSpec {
                id: id.clone(),
                instance_id,
                subscription,
                target: target.unwrap_or_default(),
            }
        });
        Snapshot {
            epoch,
            assignor: self.preferred_assignor(context, change),
            topics: context.topics.clone(),
            members: members.collect(),
            subscriptions: subscriptions.into_values().collect(),
        }
    }

    /// Writes the result of a job, unless the group has given up on it.
    pub(super) fn target_computed(
        &mut self,
        context: &Context<'_>,
        new: &NewTarget,
        out: &mut Outcome,
    ) {
        if self.target.job != Some(new.epoch) || !self.target.finish_job(new.epoch, self.epoch) {
            return;
        }
        let mut targets = Vec::new();
        for MemberSpec { id, instance_id, target, .. } in &new.members {
            // A static member can be replaced within an epoch.
            let successor = instance_id.as_ref().and_then(|it| self.members.holder_of(it));
            match successor.or_else(|| self.members.get(id)) {
                Some(member) => targets.push((&member.id, target)),
                // No later assignment would hand out its partitions, so this one is repeated.
                None if new.epoch == self.epoch => return,
                None => {}
            }
        }
        self.target.write(context, new.epoch, &mut targets.into_iter(), None, out);
        self.notice_target(new, out);
    }

    fn notice_target(&self, new: &NewTarget, out: &mut Outcome) {
        out.notices.push(format!(
            "Group {}: {} has made an assignment; partitions: {}, members: {}, epoch: {}",
            Quoted(&self.id),
            new.assignor.name(),
            new.members.iter().map(|member| member.target.len()).sum::<usize>(),
            new.members.len(),
            new.epoch
        ));
    }
}
