//! Looks up how much disk space partitions take.

use ottla_protocol::messages::describe_log_dirs_request::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::all_brokers::Peer;
use super::leaders::{Results, ask_all_leaders, by_topic};
use super::link::{decode, encode_up_to};
use super::{Client, ClientError};

/// Returns the size in bytes of each partition at its leader, and asks all leaders at once.
///
/// A partition is left out if its leader does not answer, or if the user may not describe the cluster.
pub fn partition_sizes(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
) -> Result<SortedMap<TopicPartition, i64>, ClientError> {
    let results = ask_all_leaders(client, names, |client, led| {
        let peers = Vec::from_iter(led.iter().map(|(leader, _)| Peer::Broker(*leader)));
        let replies = client.call_each(&peers, &|index, exchange| {
            let (_, names) = &led[index];
            encode_up_to(exchange, i16::MAX, &request(names))
        });
        let mut sizes = Results::new();
        for reply in replies {
            let Ok(response) = decode::<DescribeLogDirsResponse>(reply) else { continue };
            for topic in response.results.iter().flat_map(|directory| &directory.topics) {
                // A future replica is a second copy that is moving to another log directory.
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    let name = TopicPartition::new(&*topic.name, replica.partition_index);
                    sizes.insert(name, Ok(replica.partition_size));
                }
            }
        }
        Ok(sizes)
    })?;
    Ok(results.into_iter().filter_map(|(name, size)| Some((name, size.ok()?))).collect())
}

fn request(names: &[TopicPartition]) -> DescribeLogDirsRequest {
    let topics = by_topic(names).into_iter().map(|(topic, partitions)| DescribableLogDirTopic {
        topic: topic.into(),
        partitions,
        ..Default::default()
    });
    DescribeLogDirsRequest { topics: Some(topics.collect()), ..Default::default() }
}
