//! Settings with their origin, and the log directories of brokers.

use ottla_client::{Client, ClientError, check};
use ottla_metadata::cluster::{ResourceType, Topic};
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_protocol::messages::describe_log_dirs_request::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_security::acl::{CLUSTER_NAME, Operation};
use ottla_types::{Sort as _, SortedMap, TopicPartition};
use serde::{Deserialize, Serialize};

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

#[derive(Serialize)]
pub struct Setting {
    name: String,
    /// `None` if there is none, or if it is a secret.
    value: Option<String>,
    secret: bool,
    /// Where the value was set.
    origin: &'static str,
    description: Option<String>,
}

/// The settings and log directories of a broker.
pub fn describe(source: &mut Source<'_>, query: &Query) -> Result<Broker, Refusal> {
    let cluster = ottla_security::acl::ResourceType::Cluster;
    let mut settings = Vec::new();
    if source.allows(Operation::DescribeConfigs, cluster, CLUSTER_NAME) {
        settings = self::settings(&mut source.client, ResourceType::Broker, &query.id.to_string())?;
        if !source.may_describe_cluster() {
            return Ok(Broker { directories: Vec::new(), settings });
        }
    }
    source.require(Operation::Describe, cluster, CLUSTER_NAME)?;
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let described: DescribeLogDirsResponse = source.client.call_broker(query.id, &request)?;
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

/// The settings of a topic or broker, those that were changed first. Only a broker itself knows its
/// own.
pub fn settings(
    client: &mut Client,
    kind: ResourceType,
    name: &str,
) -> Result<Vec<Setting>, ClientError> {
    let resource = DescribeConfigsResource {
        resource_type: kind.code(),
        resource_name: name.into(),
        configuration_keys: None,
        ..Default::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_documentation: true,
        ..Default::default()
    };
    let response: DescribeConfigsResponse = match name.parse() {
        Ok(broker) if kind == ResourceType::Broker => client.call_broker(broker, &request)?,
        _ => client.call(&request)?,
    };
    let mut settings = Vec::new();
    for result in response.results {
        check(result.error_code, result.error_message.as_ref())?;
        settings.extend(result.configs.into_iter().map(|config| Setting {
            name: config.name.to_string(),
            value: config.value.map(|value| value.to_string()),
            secret: config.is_sensitive,
            origin: origin(config.config_source),
            description: config.documentation.map(|text| text.to_string()),
        }));
    }
    settings.order_by_key(|setting| setting.origin == DEFAULT);
    Ok(settings)
}

const DEFAULT: &str = "default";

/// Where a value comes from, by Kafka's number.
fn origin(source: i8) -> &'static str {
    match source {
        1 => "topic",
        2 => "dynamic",
        3 => "dynamic, all brokers",
        4 => "static",
        _ => DEFAULT,
    }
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
