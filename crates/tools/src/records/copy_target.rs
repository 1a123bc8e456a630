//! The topic of `ottla produce`: when it is created, and whether it can hold the partitions and times of
//! a copy.

use std::time::Duration;

use ottla_client::producer::Producer;
use ottla_client::{Client, ClientError, check};
use ottla_formats::placement::MAX_PARTITIONS;
use ottla_formats::reader::check_partition;
use ottla_formats::timestamps::Timestamps;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_types::Timestamp;

use super::allowed::Allow;
use crate::cluster::configs::{Resource, alter, describe};
use crate::{Console, Failure};

const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);
/// The producer of a new topic notices added partitions after this time.
pub const METADATA_MAX_AGE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct CopyTarget {
    topic: String,
    /// This command creates it, so nobody relies on its number of partitions yet.
    pub is_new: bool,
    timestamps: Timestamps,
    /// The broker gives a new topic this many partitions. It is looked up on demand.
    default_count: Option<i32>,
    /// It is looked up on demand.
    is_compacted: Option<bool>,
    is_open: bool,
    /// Records come with their own times.
    is_copy: bool,
    /// That of all records.
    fixed_partition: Option<i32>,
    /// Of the records so far.
    highest_partition: i32,
}

impl CopyTarget {
    pub fn new(topic: &str, is_new: bool, is_copy: bool, fixed_partition: Option<i32>) -> Self {
        Self { topic: topic.to_owned(), is_new, is_copy, fixed_partition, ..Self::default() }
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Connects the producer, unless that was done. The broker creates a topic that is new.
    pub fn open(
        &mut self,
        producer: &mut Producer<usize>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if self.is_open {
            return Ok(());
        }
        let topic = &self.topic;
        if self.is_new
            && let Some(partition @ 1..) = self.fixed_partition
            && let Some(count) = default_count(&mut producer.client().fork(), topic)
            && partition >= count
        {
            return Err(Failure::Usage(format!(
                "{topic} does not exist, and would get no partition {partition}. Run `ottla topics \
                 create {topic} --partitions {}` first",
                partition.saturating_add(1)
            )));
        }
        producer.connect().map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if self.is_new => Failure::Message(format!(
                "Topic '{topic}' does not exist, and the broker has not created it. Run `ottla \
                 topics create {topic}`."
            )),
            _ => error.into(),
        })?;
        self.is_open = true;
        if self.is_new {
            console.note(&format!("Created topic {topic}."));
        }
        if self.is_copy {
            self.read_settings(&mut producer.client().fork());
        }
        check_partition(self.fixed_partition.unwrap_or(0), producer.partition_count())
            .map_err(Failure::Usage)
    }

    fn read_settings(&mut self, client: &mut Client) {
        let topic = Resource::Topic(self.topic.as_str().into());
        let all = describe(client, vec![topic], false).unwrap_or_default();
        let setting = |name: &str| {
            let entry = all.iter().flatten().find(|entry| &*entry.name == name);
            entry.and_then(|entry| entry.value.as_deref())
        };
        self.timestamps = Timestamps::from_configs(&setting);
    }

    /// Returns true if the topic is known to be compacted.
    pub fn is_compacted(&mut self, client: &Client) -> bool {
        *self.is_compacted.get_or_insert_with(|| {
            let topic = Resource::Topic(self.topic.as_str().into());
            !self.is_new
                && describe(&mut client.fork(), vec![topic], false).iter().flatten().flatten().any(
                    |entry| {
                        &*entry.name == "cleanup.policy"
                            && entry.value.as_deref().is_some_and(|it| it.contains("compact"))
                    },
                )
        })
    }

    /// Fails if the topic would replace this timestamp of the input, or delete its record at once. A new
    /// topic gets the config that prevents it.
    pub fn check_timestamp(
        &mut self,
        client: &Client,
        [timestamp, now]: [Timestamp; 2],
        allowed: &[Allow],
        console: &mut Console<'_>,
    ) -> Result<(), String> {
        let Some(problem) = self.timestamps.problem(timestamp, now) else { return Ok(()) };
        let (allow, key, value) = match self.timestamps {
            Timestamps::Replaced(_) => {
                (Allow::NewTimestamps, "message.timestamp.type", "CreateTime")
            }
            Timestamps::Expire(_) => (Allow::OldTimestamps, "retention.ms", "-1"),
            _ => return Allow::OldTimestamps.require(allowed, &|| problem.clone()),
        };
        let (topic, change) = (self.topic.clone(), [(key.to_owned(), value.to_owned())]);
        let resource = Resource::Topic(topic.as_str().into());
        if self.is_new
            && alter(&mut client.fork(), &resource, &change.into_iter().collect(), &[]).is_ok()
        {
            console.note(&format!(
                "Set {key}={value} for {topic}, so that it keeps these records as they are."
            ));
            // Once the timestamps are kept, the retention counts from them.
            self.timestamps = match self.timestamps {
                Timestamps::Replaced(Some(millis)) => Timestamps::Expire(millis),
                _ => Timestamps::Kept,
            };
            return self.check_timestamp(client, [timestamp, now], allowed, console);
        }
        allow.require(allowed, &|| {
            format!("{problem}. `ottla topics alter {topic} --config {key}={value}` prevents that")
        })?;
        self.timestamps = Timestamps::Kept;
        Ok(())
    }

    /// Fails unless the topic has this partition, or can get it.
    pub fn expect_partition(
        &mut self,
        producer: &Producer<usize>,
        partition: i32,
    ) -> Result<(), String> {
        match check_partition(partition, producer.partition_count()) {
            Ok(()) => {}
            Err(_) if self.is_new && (0..MAX_PARTITIONS).contains(&partition) => {}
            Err(reason) if self.is_open => return Err(self.with_remedy(&reason, partition)),
            Err(_) => {
                return Err(format!(
                    "a new topic gets no partition {partition}, only 0 to {}. --repartition lets \
                     the key decide",
                    MAX_PARTITIONS - 1
                ));
            }
        }
        self.highest_partition = self.highest_partition.max(partition);
        Ok(())
    }

    /// Gives a new topic the partitions that are expected.
    pub fn add_partitions(
        &self,
        producer: &mut Producer<usize>,
        console: &mut Console<'_>,
    ) -> Result<(), String> {
        let highest = self.highest_partition;
        let Err(reason) = check_partition(highest, producer.partition_count()) else {
            return Ok(());
        };
        debug_assert!(self.is_new && self.is_open);
        self.grow(producer, highest + 1).map_err(|error| {
            self.with_remedy(&format!("{reason}, and adding it failed ({error})"), highest)
        })?;
        console.note(&format!("Gave {} {} partitions for these records.", self.topic, highest + 1));
        Ok(())
    }

    /// Returns the number of partitions that the topic has, or will have for the records so far.
    pub fn count(&mut self, producer: &Producer<usize>) -> i32 {
        let count = match self.is_open {
            true => producer.partition_count(),
            false => *self.default_count.get_or_insert_with(|| {
                default_count(&mut producer.client().fork(), &self.topic).unwrap_or(1)
            }),
        };
        count.max(self.highest_partition + 1)
    }

    fn with_remedy(&self, reason: &str, partition: i32) -> String {
        format!(
            "{reason}. `ottla topics alter {} --partitions {}` adds partitions, and --repartition \
             lets the key decide",
            self.topic,
            partition.saturating_add(1)
        )
    }

    fn grow(&self, producer: &mut Producer<usize>, count: i32) -> Result<(), ClientError> {
        let name = self.topic.clone().into();
        let topic = CreatePartitionsTopic { name, count, assignments: None, ..Default::default() };
        let request = CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: GROWTH_TIMEOUT.as_millis() as i32,
            ..Default::default()
        };
        let mut client = producer.client().fork();
        client.retry(|client| {
            let response: CreatePartitionsResponse = client.call_controller(&request)?;
            response
                .results
                .iter()
                .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })?;
        let deadline = client.clock().monotonic() + GROWTH_TIMEOUT;
        while producer.partition_count() < count {
            if client.clock().monotonic() >= deadline {
                return Err(ErrorCode::RequestTimedOut.into());
            }
            producer.poll(METADATA_MAX_AGE)?;
        }
        Ok(())
    }
}

/// Returns the number of partitions that the broker would give to this new topic.
fn default_count(client: &mut Client, topic: &str) -> Option<i32> {
    let (name, num_partitions, replication_factor) = (topic.into(), -1, -1);
    let topic = CreatableTopic { name, num_partitions, replication_factor, ..Default::default() };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: GROWTH_TIMEOUT.as_millis() as i32,
        validate_only: true,
        ..Default::default()
    };
    let response: CreateTopicsResponse = client.call_controller(&request).ok()?;
    response.topics.first().map(|it| it.num_partitions).filter(|count| *count > 0)
}
