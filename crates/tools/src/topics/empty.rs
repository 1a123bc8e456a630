//! `ottla topics empty` deletes all records of topics, and keeps the topics.

use ottla_client::Client;
use ottla_client::offsets::{LATEST, delete_records, why_not_emptied};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{SortedMap, TopicPartition};

use crate::{Console, Failure};

/// Deletes the records below each partition's high watermark. If the broker refuses one topic, the
/// others are still emptied, so the output has a line for each topic.
pub(super) fn empty_topics(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut delete_before = SortedMap::new();
    for topic in topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in &topic.partitions {
            delete_before.insert(TopicPartition::new(name, partition.partition_index), LATEST);
        }
    }
    let results = delete_records(client, &delete_before)?;
    let results = Vec::from_iter(results.iter());
    let mut errors = Vec::new();
    for topic_results in results.chunk_by(|(first, _), (second, _)| first.topic == second.topic) {
        match why_not_emptied(topic_results) {
            Some(error) => errors.push(error),
            None => {
                let (partition, _) = topic_results[0];
                writeln!(console.out, "Emptied topic {}.", partition.topic)?;
            }
        }
    }
    match errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::Message(errors.join("\n"))),
    }
}
