//! Which partitions of a share group have state, and how that is created, altered and deleted. `[P]`
//!
//! The state is at the share coordinators, so each change has three steps: the group records what it
//! is about to do, the caller carries out the [`StateChange`], and the group records the result.
//! After a crash between them, the next heartbeat initializes again and the next deletion deletes
//! again.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{Offset, SortedMap, SortedSet, TopicId};

use super::ShareGroup;
use super::group::Subscribed;
use super::state::{self, Operation, SharePartitionKey};
use super::target::epoch_record;
use crate::{Context, Entry, ModernGroup, Outcome, Quoted, Topic};

/// The pause after an initialization that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Name and partitions of each topic.
type Partitions = SortedMap<TopicId, (Arc<str>, SortedSet<i32>)>;

/// The partitions that have state, or may have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StatePartitions {
    initializing: Partitions,
    initialized: Partitions,
    /// Whole topics, so it lists no partitions.
    deleting: Partitions,
}

/// Operations for the share coordinators, whose results go to [`ShareGroup::state_changed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateChange {
    /// They can run concurrently.
    pub operations: Vec<(SharePartitionKey, Operation)>,
    cause: Cause,
}

/// The results of a [`StateChange`].
#[derive(Clone, Debug)]
pub struct StateChanged {
    done: Vec<(TopicId, i32)>,
    /// The first error of each topic.
    failed: SortedMap<TopicId, ErrorCode>,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Subscription,
    NewOffsets,
    Deletion,
}

impl StateChange {
    /// `outcomes` are in the order of the operations.
    pub fn completed(&self, outcomes: &[state::Outcome]) -> StateChanged {
        let (mut done, mut failed, cause) = (Vec::new(), SortedMap::new(), self.cause);
        for ((key, _), outcome) in self.operations.iter().zip(outcomes) {
            match outcome.as_ref().map_err(|error| error.code) {
                Ok(_) => done.push((key.topic_id, key.partition)),
                // There is newer state, which is all that members need.
                Err(ErrorCode::FencedStateEpoch) if cause == Cause::Subscription => {
                    done.push((key.topic_id, key.partition));
                }
                Err(error) => _ = failed.entry(key.topic_id).or_insert(error),
            }
        }
        // Otherwise the retry would take the others for partitions that were added to the topic.
        done.retain(|(topic, _)| cause == Cause::NewOffsets || !failed.contains_key(topic));
        StateChanged { done, failed, cause }
    }
}

impl From<&ShareGroupStatePartitionMetadataValue> for StatePartitions {
    fn from(value: &ShareGroupStatePartitionMetadataValue) -> Self {
        let read = |topics: &[TopicPartitionsInfo]| {
            topics
                .iter()
                .map(|it| {
                    (
                        it.topic_id,
                        ((&it.topic_name).into(), it.partitions.iter().copied().collect()),
                    )
                })
                .collect()
        };
        let deleting = value.deleting_topics.iter();
        let deleting =
            deleting.map(|it| (it.topic_id, ((&it.topic_name).into(), SortedSet::new())));
        Self {
            initializing: read(&value.initializing_topics),
            initialized: read(&value.initialized_topics),
            deleting: deleting.collect(),
        }
    }
}

impl StatePartitions {
    pub fn record(&self) -> Entry {
        let list = |topics: &Partitions| {
            let topics = topics.iter().map(|(id, (name, partitions))| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: name.into(),
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            });
            topics.collect()
        };
        let deleting = self.deleting.iter().map(|(id, (name, _))| TopicInfo {
            topic_id: *id,
            topic_name: name.into(),
            ..Default::default()
        });
        Entry::SharePartitions(Some(ShareGroupStatePartitionMetadataValue {
            initializing_topics: list(&self.initializing),
            initialized_topics: list(&self.initialized),
            deleting_topics: deleting.collect(),
            ..Default::default()
        }))
    }

    pub fn initialized(&self, topic: TopicId) -> impl Iterator<Item = i32> {
        self.initialized.get(&topic).into_iter().flat_map(|(_, it)| it.iter().copied())
    }

    fn is_initialized(&self, topic: TopicId, partition: i32) -> bool {
        self.initialized.get(&topic).is_some_and(|(_, it)| it.contains(&partition))
    }

    pub fn knows(&self, topic: TopicId) -> bool {
        self.initialized.contains_key(&topic)
            || self.initializing.contains_key(&topic)
            || self.deleting.contains_key(&topic)
    }

    pub fn forget(&mut self, topic: TopicId) {
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
    }

    fn begin_initializing(&mut self, topic: &Topic, partition: i32) {
        self.deleting.remove(&topic.id);
        if !self.is_initialized(topic.id, partition) {
            let new = || (topic.name.clone(), SortedSet::new());
            self.initializing.entry(topic.id).or_insert_with(new).1.insert(partition);
        }
    }

    fn finish_initializing(&mut self, topic: TopicId, partition: i32) {
        // If it is missing, its deletion has begun meanwhile.
        let Some((name, partitions)) = self.initializing.get_mut(&topic) else { return };
        if partitions.remove(&partition) {
            let new = || (name.clone(), SortedSet::new());
            self.initialized.entry(topic).or_insert_with(new).1.insert(partition);
        }
        if partitions.is_empty() {
            self.initializing.remove(&topic);
        }
    }
}

impl ShareGroup {
    /// The partitions that have state, by topic.
    pub fn initialized_partitions(&self) -> Vec<(TopicId, Vec<i32>)> {
        let topics = self.partitions.initialized.iter();
        topics.map(|(id, (_, partitions))| (*id, partitions.iter().copied().collect())).collect()
    }

    pub(super) fn is_changing_state(&self, context: &Context<'_>) -> bool {
        self.changing_until.is_some_and(|until| context.now < until)
    }

    /// Begins to initialize the subscribed partitions that have no state.
    pub(super) fn initialize(
        &mut self,
        context: &Context<'_>,
        subscribed: &Subscribed,
        state_epoch: i32,
        out: &mut Outcome,
    ) -> Option<StateChange> {
        let known = &self.partitions;
        let topics = subscribed.names().filter_map(|name| context.topics.get(name));
        let all = topics.flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)));
        let mut missing = all.filter(|(it, index)| !known.is_initialized(it.id, *index)).peekable();
        self.checked = missing.peek().is_none().then(|| context.topics.offset());
        if self.checked.is_some() || self.is_changing_state(context) || context.now < self.retry_at
        {
            return None;
        }
        let (mut partitions, mut operations) = (known.clone(), Vec::new());
        for (topic, index) in missing {
            partitions.begin_initializing(topic, index);
            // A partition that was added to a topic has only records that the group must get.
            let was_added = known.initialized.contains_key(&topic.id);
            let start_offset = if was_added { Offset::ZERO } else { Offset::NONE };
            operations.push((
                self.key(topic, index),
                Operation::Initialize { state_epoch, start_offset },
            ));
        }
        Some(self.begin(context, &partitions, Cause::Subscription, operations, out))
    }

    /// Begins to set the start offsets of partitions, and to drop the state of their records.
    pub fn alter_offsets(
        &mut self,
        context: &Context<'_>,
        offsets: &[(TopicId, i32, Offset)],
        out: &mut Outcome,
    ) -> Result<StateChange, ApiError> {
        self.check_idle(context)?;
        let (mut partitions, mut operations) = (self.partitions.clone(), Vec::new());
        let mut state_epoch = self.epoch;
        // Leaders may still have the old state, and their writes must be fenced.
        if offsets.iter().any(|(id, ..)| partitions.knows(*id)) {
            state_epoch = state_epoch.saturating_add(1);
            out.records.push(epoch_record(state_epoch, self.metadata_hash));
            out.records.push(self.target.empty_record(state_epoch));
        }
        for &(id, index, start_offset) in offsets {
            let Some(topic) = context.topics.by_id(id) else { continue };
            partitions.begin_initializing(topic, index);
            operations.push((
                self.key(topic, index),
                Operation::Initialize { state_epoch, start_offset },
            ));
        }
        Ok(self.begin(context, &partitions, Cause::NewOffsets, operations, out))
    }

    /// Begins to delete the state of these topics, or of all. Those without state get no operation.
    pub fn delete_offsets(
        &mut self,
        context: &Context<'_>,
        topics: Option<&[TopicId]>,
        out: &mut Outcome,
    ) -> Result<StateChange, ApiError> {
        self.check_idle(context)?;
        let known = &self.partitions;
        let all = known.initialized.keys().chain(known.initializing.keys());
        let topics: SortedSet<TopicId> = match topics {
            Some(topics) => topics.iter().copied().filter(|id| known.knows(*id)).collect(),
            None => all.chain(known.deleting.keys()).copied().collect(),
        };
        let (mut partitions, mut operations) = (known.clone(), Vec::new());
        for id in topics {
            partitions.forget(id);
            // The state of a deleted topic is deleted with it.
            let Some(topic) = context.topics.by_id(id) else { continue };
            partitions.deleting.insert(id, (topic.name.clone(), SortedSet::new()));
            operations
                .extend((0..topic.partitions).map(|at| (self.key(topic, at), Operation::Delete)));
        }
        Ok(self.begin(context, &partitions, Cause::Deletion, operations, out))
    }

    /// Records the results of a change, and assigns the partitions that it has initialized.
    pub fn state_changed(
        &mut self,
        context: &Context<'_>,
        changed: &StateChanged,
        out: &mut Outcome,
    ) {
        self.changing_until = None;
        let mut partitions = self.partitions.clone();
        for &(topic, index) in &changed.done {
            match changed.cause {
                Cause::Deletion => _ = partitions.deleting.remove(&topic),
                _ => partitions.finish_initializing(topic, index),
            }
        }
        if partitions != self.partitions {
            out.records.push(partitions.record());
        }
        if let Some(error) = changed.failed.values().next() {
            self.retry_at = context.now + RETRY_DELAY;
            let (group, count) = (Quoted(&self.id), changed.failed.len());
            let verb = if changed.cause == Cause::Deletion { "delete" } else { "initialize" };
            out.notices.push(format!(
                "Cannot {verb} the state of share group {group} for {count} of its topics: {error}"
            ));
        }
        if !self.is_empty() {
            self.assign_initialized(context, &partitions, out);
        }
    }

    fn check_idle(&self, context: &Context<'_>) -> Result<(), ApiError> {
        if !self.is_empty() {
            Err(ApiError::new(ErrorCode::NonEmptyGroup, "The group is not empty."))
        } else if self.is_changing_state(context) {
            let text = "The state of the group is being changed.";
            Err(ApiError::new(ErrorCode::CoordinatorLoadInProgress, text))
        } else {
            Ok(())
        }
    }

    fn key(&self, topic: &Topic, partition: i32) -> SharePartitionKey {
        SharePartitionKey { group_id: self.id.clone(), topic_id: topic.id, partition }
    }

    fn begin(
        &mut self,
        context: &Context<'_>,
        partitions: &StatePartitions,
        cause: Cause,
        operations: Vec<(SharePartitionKey, Operation)>,
        out: &mut Outcome,
    ) -> StateChange {
        if *partitions != self.partitions {
            out.records.push(partitions.record());
        }
        if !operations.is_empty() {
            let timeout = context.settings.share.initialize_retry_interval;
            self.changing_until = Some(context.now + timeout);
        }
        StateChange { operations, cause }
    }
}
