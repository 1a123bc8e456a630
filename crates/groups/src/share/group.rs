//! The state of a share group, as its records make it. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_group_describe_response::{self as describe, DescribedGroup};
use ottla_types::{Offset, Sort as _, SortedMap, TopicId};

use super::assignor;
use super::offsets::StatePartitions;
use super::target::{epoch_record, read_target, target_record};
use crate::assignor::Assignment;
use crate::member::{CurrentAssignment, LEFT, MemberMetadata};
use crate::members::Members;
use crate::target::{INITIAL_EPOCH, TargetAssignment};
use crate::{
    Client, CommittedPartition, Committer, Context, Entry, Expiry, JobResult, Keeps, Kind,
    MemberIdentity, ModernGroup, Outcome,
};

pub(super) type Member = crate::member::Member<Metadata>;

/// Names of topics, sorted and distinct.
pub type Subscription = Arc<[Arc<str>]>;

/// The number of members that subscribe to each topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscribed(SortedMap<Arc<str>, usize>);

/// A share group.
#[derive(Debug)]
pub struct ShareGroup {
    pub(super) id: Arc<str>,
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    pub(super) members: Members<Metadata>,
    pub(super) target: TargetAssignment<Assignment>,
    pub(super) subscribed: Subscribed,
    pub(super) partitions: StatePartitions,

    // The rest is not replicated.
    /// The offset of the topics with which hash, state and targets were last found to agree.
    pub(super) checked: Option<Offset>,
    /// One change of share state runs at a time, so that none undoes another. It counts as lost at
    /// this time.
    pub(super) changing_until: Option<Duration>,
    /// A failed initialization is not repeated before this time.
    pub(super) retry_at: Duration,
}

/// What a member has told about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub client: Client,
    pub rack: Option<Arc<str>>,
    pub topics: Subscription,
}

impl MemberMetadata for Metadata {
    type Assigned = Assignment;

    const KIND: Kind = Kind::Share;
    const NAMES_PREVIOUS_EPOCH: bool = true;

    fn client(&self) -> &Client {
        &self.client
    }
}

/// Sorts names, and removes repeated ones.
pub(super) fn subscription(names: &[ottla_protocol::Str]) -> Subscription {
    let mut names: Vec<Arc<str>> = names.iter().map(Arc::from).collect();
    names.order();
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
            id: id.clone(),
            epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            members: Members::new(id),
            target: TargetAssignment::new(Kind::Share, target_record),
            subscribed: Subscribed::default(),
            partitions: StatePartitions::default(),
            checked: None,
            changing_until: None,
            retry_at: Duration::ZERO,
        }
    }

    /// The group for ShareGroupDescribe.
    pub fn describe(&self, context: &Context<'_>) -> DescribedGroup {
        let mut members = Vec::from_iter(self.members.values());
        members.order_by(|a, b| a.id.cmp(&b.id));
        let members = members.into_iter().map(|Member { id, metadata, current }| {
            let topics = current.assigned.by_topic().filter_map(|(topic_id, partitions)| {
                Some(describe::TopicPartitions {
                    topic_id,
                    topic_name: (&context.topics.by_id(topic_id)?.name).into(),
                    partitions,
                    ..Default::default()
                })
            });
            describe::Member {
                member_id: id.into(),
                rack_id: metadata.rack.as_ref().map(Into::into),
                member_epoch: current.epoch,
                client_id: (&metadata.client.id).into(),
                client_host: (&metadata.client.host).into(),
                subscribed_topic_names: metadata.topics.iter().map(Into::into).collect(),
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
            group_epoch: self.epoch,
            assignment_epoch: self.target.epoch,
            assignor_name: assignor::NAME.into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

impl ModernGroup for ShareGroup {
    fn replay(&mut self, entry: &Entry) {
        match entry {
            Entry::ShareGroup(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            Entry::ShareTargetEpoch(Some(value)) => {
                self.target.set_epoch(Some((value.assignment_epoch, value.assignment_timestamp)));
            }
            Entry::ShareMember(id, Some(value)) => {
                let client =
                    Client { id: (&value.client_id).into(), host: (&value.client_host).into() };
                let rack = value.rack_id.as_ref().map(Arc::from);
                let topics = subscription(&value.subscribed_topic_names);
                let old = self.members.set_metadata(id, Metadata { client, rack, topics });
                let new = &self.members[id].metadata;
                self.subscribed.replace(&old.unwrap_or_default().topics, &new.topics);
            }
            Entry::ShareMember(id, None) => {
                if let Some(member) = self.members.remove(id) {
                    self.subscribed.replace(&member.metadata.topics, &[]);
                }
            }
            Entry::ShareTarget(id, value) => self.target.set(id, value.as_ref().map(read_target)),
            Entry::ShareCurrent(id, Some(value)) => {
                let topics = value.assigned_partitions.iter();
                let current = CurrentAssignment {
                    epoch: value.member_epoch,
                    previous_epoch: value.previous_member_epoch,
                    assigned: Assignment::from_topics(
                        &mut topics.map(|it| (it.topic_id, &it.partitions)),
                    ),
                    ..Default::default()
                };
                self.members.set_current(id, current);
            }
            Entry::ShareCurrent(id, None) if self.members.contains_key(id) => {
                self.members
                    .set_current(id, CurrentAssignment { epoch: LEFT, ..Default::default() });
            }
            Entry::SharePartitions(value) => {
                self.partitions = value.as_ref().map_or_default(StatePartitions::from);
            }
            // The other tombstones are only written when the group is deleted.
            _ => {}
        }
        if !matches!(entry, Entry::ShareCurrent(..)) {
            self.checked = None;
        }
    }

    fn activate(&mut self, context: &Context<'_>) {
        self.members.activate(context);
    }

    fn deadline(&self) -> Option<Duration> {
        self.members.deadline()
    }

    fn expire(&mut self, context: &Context<'_>, _: Keeps<'_>, out: &mut Outcome) {
        // A silent member has no partitions of its own to keep.
        let expired = self.members.expired(context, &|_| false, &|_| false);
        let late = Vec::from_iter(expired.late.into_keys());
        self.expire_members(context, &late, Expiry::Session, out);
    }

    fn members(&self) -> Vec<MemberIdentity> {
        let mut members = self.members.identities();
        members.order_by(|a, b| a.id.cmp(&b.id));
        members
    }

    fn expire_members(
        &mut self,
        context: &Context<'_>,
        ids: &[Arc<str>],
        cause: Expiry,
        out: &mut Outcome,
    ) {
        if !ids.is_empty() {
            self.remove_members(context, ids, cause.text(), out);
        }
    }

    fn rebalance(&mut self, out: &mut Outcome) {
        let epoch = self.epoch.saturating_add(1);
        out.records.push(epoch_record(epoch, self.metadata_hash));
        self.target.carry_over(self.epoch, epoch, out);
    }

    fn job_done(&mut self, context: &Context<'_>, result: &JobResult, out: &mut Outcome) {
        self.finish_assignment(context, result, out);
    }

    fn interrupted(&mut self) {
        (self.checked, self.changing_until, self.target.job) = (None, None, None);
    }

    fn topics_deleted(&mut self, _: &Context<'_>, ids: &[TopicId], out: &mut Outcome) {
        // The share coordinators delete the state themselves.
        if ids.iter().any(|id| self.partitions.knows(*id)) {
            let mut partitions = self.partitions.clone();
            ids.iter().for_each(|id| partitions.forget(*id));
            out.records.push(partitions.record());
        }
    }

    fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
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
        self.subscribed.0.contains_key(topic)
    }
}
