//! The requests that create, grow and delete topics.
//!
//! Each function takes any number of topics, and returns a result for each in their order. After a change it
//! waits until the brokers show it.

use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_types::{SortedMap, TopicId};

use super::NewTopic;
use super::visibility::{wait_for_deletion, wait_for_partition_counts};
use crate::batches::{Response, send_all};
use crate::plan::Mode;

/// Kafka creates at most this many partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 10_000;
const TOPICS_PER_REQUEST: usize = 100;
/// The controller limits the number of metadata records that one request writes.
const DELETIONS_PER_REQUEST: usize = 5000;
/// This number stands for the cluster's default.
const DEFAULT: i16 = -1;

/// What the cluster makes of a new topic, with its defaults.
#[derive(Clone, Debug, Default)]
pub struct CreatedTopic {
    /// The number of partitions, unless neither the request nor the broker has named it.
    pub partitions: Option<i32>,
    /// The number of replicas, unless neither the request nor the broker has named it.
    pub replication_factor: Option<i16>,
    /// The values that are in effect, as far as the user may read them.
    pub configs: SortedMap<String, String>,
    /// The values as the broker has reported them. Some brokers report only their defaults.
    pub reported: SortedMap<String, String>,
    /// True if the quota has held back a preview. The topic is then valid, but the broker reports nothing.
    pub is_throttled: bool,
}

impl CreatedTopic {
    fn new(wanted: &NewTopic, told: &CreatableTopicResult) -> Self {
        let configs = told.configs.iter().flatten();
        let configs =
            configs.filter_map(|it| Some((it.name.to_string(), it.value.as_deref()?.to_owned())));
        let reported = SortedMap::from_iter(configs);
        let mut configs = reported.clone();
        configs.extend(wanted.configs.clone());
        Self {
            partitions: Some(told.num_partitions).filter(|it| *it > 0).or(wanted.partitions),
            replication_factor: Some(told.replication_factor)
                .filter(|it| *it > 0)
                .or(wanted.replication_factor),
            configs,
            reported,
            is_throttled: told.error_code == ErrorCode::ThrottlingQuotaExceeded.code(),
        }
    }

    /// Returns true if the broker has reported configs, but not this one.
    pub fn omits(&self, config: &str) -> bool {
        !self.reported.is_empty() && !self.reported.contains_key(config)
    }
}

/// The broker must give up before the client does, so that its response says what has happened.
fn timeout_ms(client: &Client) -> i32 {
    (client.request_timeout() * 9 / 10).as_millis().try_into().unwrap_or(i32::MAX)
}

fn topics_per_request(most_partitions: Option<i32>) -> usize {
    let most = most_partitions.and_then(|it| usize::try_from(it).ok()).unwrap_or(1).max(1);
    (PARTITIONS_PER_REQUEST / most).clamp(1, TOPICS_PER_REQUEST)
}

fn by_name<'n>(indexes: &[usize], name: impl Fn(usize) -> &'n str) -> SortedMap<&'n str, usize> {
    indexes.iter().map(|index| (name(*index), *index)).collect()
}

/// Creates topics.
pub fn create(
    client: &mut Client,
    topics: &[NewTopic],
    mode: Mode,
) -> Vec<Result<CreatedTopic, ClientError>> {
    let mut created = vec![CreatedTopic::default(); topics.len()];
    let per_request = topics_per_request(topics.iter().filter_map(|it| it.partitions).max());
    let results = send_all(client, topics.len(), per_request, mode, &mut |client, left| {
        let request = CreateTopicsRequest {
            topics: left.iter().map(|index| creatable(&topics[*index])).collect(),
            timeout_ms: timeout_ms(client),
            validate_only: mode == Mode::Preview,
            ..Default::default()
        };
        let response = client.call_controller(&request)?;
        let indexes = by_name(left, |index| &topics[index].name);
        let results = response.topics.into_iter().filter_map(|result| {
            let index = *indexes.get(&*result.name)?;
            created[index] = CreatedTopic::new(&topics[index], &result);
            Some((index, result.error_code, result.error_message))
        });
        Ok(Response { throttle_time_ms: response.throttle_time_ms, results: results.collect() })
    });
    if mode != Mode::Preview {
        let done = topics.iter().zip(&results).filter(|(_, result)| result.is_ok());
        wait_for_partition_counts(client, &done.map(|(topic, _)| (&*topic.name, 1)).collect());
    }
    results.into_iter().zip(created).map(|(result, created)| result.map(|()| created)).collect()
}

/// Creates one topic.
pub fn create_one(
    client: &mut Client,
    topic: &NewTopic,
    mode: Mode,
) -> Result<CreatedTopic, ClientError> {
    let mut results = create(client, std::slice::from_ref(topic), mode);
    results.pop().unwrap_or(Err(ClientError::MissingResult))
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let assignment = |(partition_index, brokers): (i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.clone(),
        ..Default::default()
    };
    let config = |(name, value): &(String, String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
        ..Default::default()
    };
    CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions.unwrap_or_else(|| DEFAULT.into()),
        replication_factor: topic.replication_factor.unwrap_or(DEFAULT),
        assignments: (0..).zip(&topic.assignments).map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
        ..Default::default()
    }
}

/// A topic that is to get more partitions.
#[derive(Clone, Copy, Debug)]
pub struct NewPartitions<'p> {
    /// The topic's name.
    pub topic: &'p str,
    /// The number of partitions afterwards.
    pub count: i32,
    /// The brokers of each new partition, unless the controller chooses them.
    pub assignments: Option<&'p [Vec<i32>]>,
}

/// Adds partitions to topics.
pub fn add_partitions(
    client: &mut Client,
    topics: &[NewPartitions<'_>],
    mode: Mode,
) -> Vec<Result<(), ClientError>> {
    let assignment = |brokers: &Vec<i32>| CreatePartitionsAssignment {
        broker_ids: brokers.clone(),
        ..Default::default()
    };
    let growing = |new: NewPartitions<'_>| CreatePartitionsTopic {
        name: new.topic.into(),
        count: new.count,
        assignments: new.assignments.map(|all| all.iter().map(assignment).collect()),
        ..Default::default()
    };
    let per_request = topics_per_request(topics.iter().map(|it| it.count).max());
    let results = send_all(client, topics.len(), per_request, mode, &mut |client, left| {
        let request = CreatePartitionsRequest {
            topics: left.iter().map(|index| growing(topics[*index])).collect(),
            timeout_ms: timeout_ms(client),
            validate_only: mode == Mode::Preview,
            ..Default::default()
        };
        let response = client.call_controller(&request)?;
        let indexes = by_name(left, |index| topics[index].topic);
        let results = response.results.into_iter().filter_map(|result| {
            Some((*indexes.get(&*result.name)?, result.error_code, result.error_message))
        });
        Ok(Response { throttle_time_ms: response.throttle_time_ms, results: results.collect() })
    });
    if mode != Mode::Preview {
        let done = topics.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let counts = done.map(|(new, _)| (new.topic, new.count.try_into().unwrap_or_default()));
        wait_for_partition_counts(client, &counts.collect());
    }
    results
}

/// Deletes topics. Kafka cannot validate that, so `mode` is never [`Mode::Preview`].
pub fn delete(client: &mut Client, topics: &[&str], mode: Mode) -> Vec<Result<(), ClientError>> {
    delete_exactly(client, &Vec::from_iter(topics.iter().map(|name| (*name, None))), mode)
}

/// Returns true if a deletion has found no topic. If the cluster itself has named that topic before, another
/// client has deleted it, or a request whose response was lost.
pub(crate) fn is_gone(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::UnknownTopicOrPartition)
}

/// Deletes topics. A topic that comes with an id is deleted only if it still has that id.
pub(super) fn delete_exactly(
    client: &mut Client,
    topics: &[(&str, Option<TopicId>)],
    mode: Mode,
) -> Vec<Result<(), ClientError>> {
    debug_assert_ne!(mode, Mode::Preview);
    let state = |(name, id): (&str, Option<TopicId>)| match id {
        Some(topic_id) => DeleteTopicState { name: None, topic_id, ..Default::default() },
        None => DeleteTopicState { name: Some(name.into()), ..Default::default() },
    };
    let mut deleted = SortedMap::new();
    let count = topics.len();
    let results = send_all(client, count, DELETIONS_PER_REQUEST, mode, &mut |client, left| {
        let asked = left.iter().map(|index| topics[*index]);
        let mut request =
            DeleteTopicsRequest { timeout_ms: timeout_ms(client), ..Default::default() };
        if client.any()?.version::<DeleteTopicsRequest>()? >= 6 {
            request.topics = asked.map(state).collect();
        } else {
            request.topic_names = asked.map(|(name, _)| name.into()).collect();
        }
        let response = client.call_controller(&request)?;
        let indexes = by_name(left, |index| topics[index].0);
        let results = response.responses.into_iter().filter_map(|result| {
            let by_id = || left.iter().find(|index| topics[**index].1 == Some(result.topic_id));
            let index = *result.name.as_deref().and_then(|it| indexes.get(it)).or_else(by_id)?;
            if result.error_code == 0 {
                deleted.insert(topics[index].0, result.topic_id);
            }
            Some((index, result.error_code, result.error_message))
        });
        Ok(Response { throttle_time_ms: response.throttle_time_ms, results: results.collect() })
    });
    wait_for_deletion(client, &deleted);
    results
}
