//! The settings and log directories of brokers.

use hyper::StatusCode;
use ottla_client::check;
use ottla_metadata::cluster::Topic;
use ottla_operations::configs::Resource;
use ottla_protocol::messages::describe_log_dirs_request::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_security::acl::{CLUSTER_NAME, Operation};
use ottla_types::{BrokerId, SortedMap, TopicPartition};
use serde::{Deserialize, Serialize};

use super::settings::{self, Setting};
use super::{Refusal, Source};

#[derive(Deserialize)]
pub struct Query {
    id: i32,
}

#[derive(Serialize)]
pub struct Broker {
    directories: Vec<Directory>,
    settings: Vec<Setting>,
}

#[derive(Serialize)]
struct Directory {
    path: String,
    /// It cannot be used any more.
    failed: bool,
    replicas: usize,
    /// Bytes of its logs.
    size: i64,
    /// Free bytes of its volume.
    free: i64,
}

/// Refuses at once a broker that the client would search for until its time is up.
pub fn require_running(source: &Source<'_>, id: i32) -> Result<(), Refusal> {
    match source.image.broker(BrokerId(id)) {
        None => Err(Refusal::not_found(format!("There is no broker {id}."))),
        Some(broker) if broker.fenced && broker.id != source.broker.parts.node_id => {
            let reason = format!("Broker {id} is fenced, so it cannot be asked for its settings.");
            Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason))
        }
        Some(_) => Ok(()),
    }
}

/// The settings and log directories of a broker.
pub fn describe(source: &mut Source<'_>, query: &Query) -> Result<Broker, Refusal> {
    let cluster = ottla_security::acl::ResourceType::Cluster;
    let sees_settings = source.allows(Operation::DescribeConfigs, cluster, CLUSTER_NAME);
    if !sees_settings {
        source.require(Operation::Describe, cluster, CLUSTER_NAME)?;
    }
    require_running(source, query.id)?;
    let mut settings = Vec::new();
    if sees_settings {
        settings = settings::list(source, &Resource::Broker(query.id.to_string()))?;
    }
    if !source.may_describe_cluster() {
        return Ok(Broker { directories: Vec::new(), settings });
    }
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let described: DescribeLogDirsResponse = source.client.call_broker(query.id, &request)?;
    check(described.error_code, None)?;
    let directories = described.results.iter().map(|directory| Directory {
        path: directory.log_dir.to_string(),
        failed: directory.error_code != 0,
        replicas: directory.topics.iter().map(|topic| topic.partitions.len()).sum(),
        size: (directory.topics.iter().flat_map(|topic| &topic.partitions))
            .map(|partition| partition.partition_size)
            .sum(),
        free: directory.usable_bytes,
    });
    Ok(Broker { directories: directories.collect(), settings })
}

/// The sizes of partitions in bytes at their leaders, of those that answer. None without the right to
/// describe the cluster.
pub fn sizes(source: &mut Source<'_>, topics: &[&Topic]) -> SortedMap<TopicPartition, i64> {
    if !source.may_describe_cluster() {
        return SortedMap::new();
    }
    let topics = topics.iter().map(|topic| DescribableLogDirTopic {
        topic: (&topic.name).into(),
        partitions: (0..).take(topic.partitions.len()).collect(),
        ..Default::default()
    });
    let request = DescribeLogDirsRequest { topics: Some(topics.collect()), ..Default::default() };
    let mut sizes = SortedMap::new();
    for broker in source.image.unfenced_brokers() {
        let described = source.client.call_broker(broker.id.0, &request);
        let Ok(DescribeLogDirsResponse { results, .. }) = described else { continue };
        for topic in results.iter().flat_map(|directory| &directory.topics) {
            for partition in topic.partitions.iter().filter(|one| !one.is_future_key) {
                let registered = source.image.partition(&topic.name, partition.partition_index);
                if registered.is_some_and(|one| one.leader == Some(broker.id)) {
                    let name = TopicPartition::new(&*topic.name, partition.partition_index);
                    sizes.insert(name, partition.partition_size);
                }
            }
        }
    }
    sizes
}
