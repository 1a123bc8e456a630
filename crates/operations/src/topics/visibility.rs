//! Waits until the brokers' metadata show a change of topics.

use ottla_client::leaders::by_topic;
use ottla_client::{Client, metadata_request};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_types::{SortedMap, SortedSet, TopicId, TopicPartition};

/// Waits until each topic exists with at least so many partitions.
pub fn wait_for_partition_counts(client: &mut Client, counts: &SortedMap<&str, usize>) {
    wait_for_topics(client, &Vec::from_iter(counts.keys().copied()), &|topic| {
        let count = counts.get(topic.name.as_deref().unwrap_or_default());
        count.is_none_or(|count| topic.partitions.len() >= *count)
    });
}

/// Waits until the topics are gone, or have other ids because clients have created them again.
pub(super) fn wait_for_deletion(client: &mut Client, ids: &SortedMap<&str, TopicId>) {
    let names: Vec<_> = ids.keys().copied().collect();
    wait_for_topics(client, &names, &|topic| {
        let old_id = ids.get(topic.name.as_deref().unwrap_or_default());
        topic.partitions.is_empty()
            || old_id.is_some_and(|id| !id.is_nil() && *id != topic.topic_id)
    });
}

/// Waits until each of these partitions shows its change.
pub fn wait_for_partitions(
    client: &mut Client,
    changed: &SortedSet<TopicPartition>,
    is_visible: &dyn Fn(&TopicPartition, &MetadataResponsePartition) -> bool,
) {
    let names: Vec<_> = by_topic(changed).keys().copied().collect();
    wait_for_topics(client, &names, &|topic| {
        let topic_name = topic.name.as_deref().unwrap_or_default();
        topic.partitions.iter().all(|partition| {
            let name = TopicPartition::new(topic_name, partition.partition_index);
            !changed.contains(&name) || is_visible(&name, partition)
        })
    });
}

/// Waits until each of these topics shows its change.
pub fn wait_for_topics(
    client: &mut Client,
    names: &[&str],
    is_visible: &dyn Fn(&MetadataResponseTopic) -> bool,
) {
    if names.is_empty() {
        return;
    }
    // The right to create a topic does not include that to describe it.
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    client.wait_until_visible(&metadata_request(Some(names), false), &|response| {
        response.topics.iter().all(|topic| topic.error_code == denied || is_visible(topic))
    });
}
