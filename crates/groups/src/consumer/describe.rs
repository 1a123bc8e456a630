//! A consumer group in ConsumerGroupDescribe. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::Str;
use ottla_protocol::messages::consumer_group_describe_response::{
    self as response, DescribedGroup, TopicPartitions,
};

use super::ConsumerGroup;
use super::member::Member;
use super::subscriptions::estimated_size;
use crate::assignor::Assignment;
use crate::{Context, ModernGroup as _, Topics};

impl ConsumerGroup {
    /// The group with all its topics; the caller checks who may see these.
    pub fn describe(&self, context: &Context<'_>) -> DescribedGroup {
        let none = Assignment::default();
        // Kafka's order is that of a hash table. Its tests expect the later of two members first.
        let members =
            self.members.values().rev().map(|Member { id, metadata, current }| response::Member {
                member_id: Str::from(id),
                instance_id: metadata.instance_id.as_ref().map(Str::from),
                rack_id: metadata.rack_id.as_ref().map(Str::from),
                member_epoch: current.epoch,
                client_id: Str::from(&metadata.client.id),
                client_host: Str::from(&metadata.client.host),
                subscribed_topic_names: metadata.topics.iter().map(Str::from).collect(),
                subscribed_topic_regex: Some(Str::from(&metadata.regex)),
                assignment: named(context.topics, &current.partitions().collect()),
                target_assignment: named(context.topics, self.target.get(id).unwrap_or(&none)),
                member_type: i8::from(metadata.classic.is_none()),
                ..Default::default()
            });
        DescribedGroup {
            group_id: Str::from(&self.id),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.epoch,
            assignment_epoch: self.target.epoch,
            assignor_name: Str::from_static(self.preferred_assignor(context, None).name()),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// Approximate size of [`Self::describe`]. It can far exceed that of the group, whose members
    /// share their subscriptions.
    pub fn description_size(&self) -> usize {
        let mut sizes = IndexMap::new();
        let names = self.members.values().map(|member| {
            let topics = &member.metadata.topics;
            *sizes.entry(Arc::as_ptr(topics)).or_insert_with(|| estimated_size(topics))
        });
        self.members.bytes + names.sum::<usize>()
    }
}

fn named(topics: &Topics, assignment: &Assignment) -> response::Assignment {
    let topics = assignment.by_topic().filter_map(|(topic_id, partitions)| {
        let topic_name = Str::from(&topics.by_id(topic_id)?.name);
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    response::Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
