//! The state of a share group, as its records make it. `[P]`

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_group_describe_response::{self as describe, DescribedGroup};
use ottla_types::{Offset, Timestamp, TopicId};

use super::assignor;
use super::offsets::StatePartitions;
use super::target::{epoch_record, target_epoch_record};
use crate::assignor::Assignment;
use crate::{
    Client, CommittedPartition, Committer, Context, Entry, JobResult, MemberIdentity, ModernGroup,
    Outcome, Timers,
};

/// The epoch of a new group, and of its empty assignment. Members use 0 to join.
const INITIAL_EPOCH: i32 = 1;
/// The epoch of a member that leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;

/// Names of topics, sorted and distinct.
pub type Subscription = Arc<[Arc<str>]>;

/// The number of members that subscribe to each topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscribed(BTreeMap<Arc<str>, usize>);

/// A share group.
#[derive(Debug)]
pub struct ShareGroup {
    pub(super) id: Arc<str>,
    pub(super) stored: Stored,
    pub(super) sessions: Timers,
    /// The offset of the topics with which hash, state and targets were last found to agree.
    pub(super) checked: Option<Offset>,
    /// One change of share state runs at a time, so that none undoes another. It counts as lost at
    /// this time.
    pub(super) changing_until: Option<Duration>,
    /// A failed initialization is not repeated before this time.
    pub(super) retry_at: Duration,
    pub(super) is_assigning: bool,
}

/// What only records change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    pub epoch: i32,
    pub metadata_hash: i64,
    pub assignment_epoch: i32,
    /// 0 if the next assignment need not wait.
    pub assigned_at: Timestamp,
    pub members: BTreeMap<Arc<str>, Member>,
    pub subscribed: Subscribed,
    pub targets: BTreeMap<Arc<str>, Assignment>,
    pub partitions: StatePartitions,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub client: Client,
    pub rack: Option<Arc<str>>,
    pub topics: Subscription,
    pub epoch: i32,
    /// Still accepted, because the response with the newer one may have been lost.
    pub previous_epoch: i32,
    pub assigned: Assignment,
}

/// Sorts names, and removes repeated ones.
pub(super) fn subscription(names: &[ottla_protocol::Str]) -> Subscription {
    let mut names: Vec<Arc<str>> = names.iter().map(Arc::from).collect();
    names.sort_unstable();
    names.dedup();
    names.into()
}

impl Subscribed {
    pub fn replace(&mut self, old: &[Arc<str>], new: &[Arc<str>]) {
        for name in new {
            *self.0.entry(name.clone()).or_default() += 1;
        }
        for name in old {
            match self.0.get_mut(name) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.0.remove(name),
            }
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|name| &**name)
    }
}

impl ShareGroup {
    /// A group without members and state.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            stored: Stored {
                epoch: INITIAL_EPOCH,
                assignment_epoch: INITIAL_EPOCH,
                ..Stored::default()
            },
            sessions: Timers::default(),
            checked: None,
            changing_until: None,
            retry_at: Duration::ZERO,
            is_assigning: false,
        }
    }

    /// The group for ShareGroupDescribe.
    pub fn describe(&self, context: &Context<'_>) -> DescribedGroup {
        let members = self.stored.members.iter().map(|(id, member)| {
            let topics = member.assigned.by_topic().filter_map(|(topic_id, partitions)| {
                Some(describe::TopicPartitions {
                    topic_id,
                    topic_name: (&context.topics.by_id(topic_id)?.name).into(),
                    partitions,
                    ..Default::default()
                })
            });
            describe::Member {
                member_id: id.into(),
                rack_id: member.rack.as_ref().map(Into::into),
                member_epoch: member.epoch,
                client_id: (&member.client.id).into(),
                client_host: (&member.client.host).into(),
                subscribed_topic_names: member.topics.iter().map(Into::into).collect(),
                assignment: describe::Assignment {
                    topic_partitions: topics.collect(),
                    ..Default::default()
                },
                ..Default::default()
            }
        });
        DescribedGroup {
            group_id: (&self.id).into(),
            group_state: self.state_name().into(),
            group_epoch: self.stored.epoch,
            assignment_epoch: self.stored.assignment_epoch,
            assignor_name: assignor::NAME.into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

fn assignment<'a>(topics: impl Iterator<Item = (TopicId, &'a Vec<i32>)>) -> Assignment {
    topics.flat_map(|(id, partitions)| partitions.iter().map(move |index| (id, *index))).collect()
}

impl Stored {
    fn replay(&mut self, entry: &Entry) {
        match entry {
            Entry::ShareGroup(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            Entry::ShareTargetEpoch(Some(value)) => {
                self.assignment_epoch = value.assignment_epoch;
                self.assigned_at = Timestamp(value.assignment_timestamp);
            }
            Entry::ShareMember(id, Some(value)) => {
                let member = self.members.entry(id.clone()).or_default();
                let topics = subscription(&value.subscribed_topic_names);
                self.subscribed.replace(&member.topics, &topics);
                member.topics = topics;
                member.rack = value.rack_id.as_ref().map(Arc::from);
                member.client =
                    Client { id: (&value.client_id).into(), host: (&value.client_host).into() };
            }
            Entry::ShareMember(id, None) => {
                if let Some(member) = self.members.remove(id) {
                    self.subscribed.replace(&member.topics, &[]);
                }
            }
            Entry::ShareTarget(id, Some(value)) => {
                let topics = value.topic_partitions.iter().map(|it| (it.topic_id, &it.partitions));
                self.targets.insert(id.clone(), assignment(topics));
            }
            Entry::ShareTarget(id, None) => _ = self.targets.remove(id),
            Entry::ShareCurrent(id, Some(value)) => {
                let member = self.members.entry(id.clone()).or_default();
                let topics = value.assigned_partitions.iter();
                member.assigned = assignment(topics.map(|it| (it.topic_id, &it.partitions)));
                member.epoch = value.member_epoch;
                member.previous_epoch = value.previous_member_epoch;
            }
            Entry::ShareCurrent(id, None) => {
                if let Some(member) = self.members.get_mut(id) {
                    (member.epoch, member.previous_epoch) = (LEAVE_EPOCH, LEAVE_EPOCH);
                    member.assigned = Assignment::default();
                }
            }
            Entry::SharePartitions(value) => {
                self.partitions = value.as_ref().map(StatePartitions::from).unwrap_or_default();
            }
            // The other tombstones are only written when the group is deleted.
            _ => {}
        }
    }
}

impl ModernGroup for ShareGroup {
    fn replay(&mut self, entry: &Entry) {
        self.stored.replay(entry);
        if let Entry::ShareMember(id, None) = entry {
            self.sessions.cancel(id);
        }
        if !matches!(entry, Entry::ShareCurrent(..)) {
            self.checked = None;
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        let deadline = context.now + context.settings.share.membership.session_timeout;
        self.stored.members.keys().for_each(|id| self.sessions.set(id, deadline));
    }

    fn deadline(&self) -> Option<Duration> {
        self.sessions.deadline()
    }

    fn expire(&mut self, context: &Context<'_>, out: &mut Outcome) {
        let mut due = self.sessions.due(context.now);
        for never_stored in due.extract_if(.., |id| !self.stored.members.contains_key(id)) {
            self.sessions.cancel(&never_stored);
        }
        if !due.is_empty() {
            self.remove_members(context, &due, "its session has expired", out);
        }
    }

    fn members(&self) -> Vec<MemberIdentity> {
        let members = self.stored.members.iter().map(|(id, member)| MemberIdentity {
            id: id.clone(),
            instance: None,
            client: member.client.id.clone(),
        });
        members.collect()
    }

    fn expire_members(&mut self, context: &Context<'_>, ids: &[Arc<str>], out: &mut Outcome) {
        ids.iter().for_each(|id| self.sessions.set(id, context.now));
        self.expire(context, out);
    }

    fn rebalance(&mut self, out: &mut Outcome) {
        let epoch = self.stored.epoch.saturating_add(1);
        out.records.push(epoch_record(epoch, self.stored.metadata_hash));
        if self.stored.assignment_epoch >= self.stored.epoch {
            out.records.push(target_epoch_record(epoch, Some(self.stored.assigned_at)));
        }
    }

    fn job_done(&mut self, context: &Context<'_>, result: &JobResult, out: &mut Outcome) {
        self.finish_assignment(context, result, out);
    }

    fn interrupted(&mut self) {
        (self.checked, self.changing_until, self.is_assigning) = (None, None, false);
    }

    fn topics_deleted(&mut self, _: &Context<'_>, ids: &[TopicId], out: &mut Outcome) {
        // The share coordinators delete the state themselves.
        if ids.iter().any(|id| self.stored.partitions.knows(*id)) {
            let mut partitions = self.stored.partitions.clone();
            ids.iter().for_each(|id| partitions.forget(*id));
            out.records.push(partitions.record());
        }
    }

    fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    fn is_empty(&self) -> bool {
        self.stored.members.is_empty()
    }

    fn validate_commit(
        &self,
        _: &Committer<'_>,
        _: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }

    fn validate_fetch(&self, _: Option<&str>, _: i32) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.stored.subscribed.0.contains_key(topic)
    }
}
