//! `ottla topics empty`: deletes all records of topics, and keeps the topics.

use ottla_client::Client;
use ottla_client::offsets::{LATEST, delete_records, why_not_emptied};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{SortedMap, TopicPartition};

use crate::{Console, Failure};

/// Deletes the records below each partition's high watermark. A topic that refuses does not keep
/// the others from being emptied, so the output names each.
pub(super) fn empty_topics(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut ends = SortedMap::new();
    for topic in topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in &topic.partitions {
            ends.insert(TopicPartition::new(name, partition.partition_index), LATEST);
        }
    }
    let results = delete_records(client, &ends)?;
    let results = Vec::from_iter(results.iter());
    let mut refusals = Vec::new();
    for of_topic in results.chunk_by(|(first, _), (second, _)| first.topic == second.topic) {
        match why_not_emptied(of_topic) {
            Some(refusal) => refusals.push(refusal),
            None => writeln!(console.out, "Emptied topic {}.", of_topic[0].0.topic)?,
        }
    }
    match refusals.is_empty() {
        true => Ok(()),
        false => Err(Failure::Told(refusals.join("\n"))),
    }
}
