//! The topic of `ottla produce`: when it is created, and whether it can hold the partitions and times of
//! a copy.

use std::time::Duration;

use ottla_client::producer::Producer;
use ottla_client::{Client, ClientError, check};
use ottla_formats::reader::{Place, check_partition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_types::Timestamp;

use super::produce::{tell, warn};
use crate::Failure;
use crate::cluster::configs::{Resource, alter, describe};

/// A higher partition is more likely a mistake than a reason to create so many.
const MAX_PARTITIONS: i32 = 1000;
const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);
/// The producer of a new topic notices added partitions after this time.
pub const METADATA_MAX_AGE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct CopyTarget {
    topic: String,
    /// This command creates it, so nobody relies on its number of partitions yet.
    is_new: bool,
    /// If records are deleted by their own timestamps; until the warning.
    retention_ms: Option<i64>,
    has_told_partitions: bool,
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

    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Connects the producer, unless that was done. The broker creates a topic that is new.
    pub fn open(&mut self, producer: &mut Producer<usize>) -> Result<(), Failure> {
        if self.is_open {
            return Ok(());
        }
        let topic = &self.topic;
        producer.connect().map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if self.is_new => Failure::Message(format!(
                "Topic '{topic}' does not exist, and the broker has not created it. Run `ottla \
                 topics create {topic}`."
            )),
            _ => error.into(),
        })?;
        self.is_open = true;
        if self.is_new {
            tell(&format!("Created topic {topic}."));
        }
        if self.is_copy {
            self.read_settings(&mut producer.client().fork());
        }
        check_partition(self.fixed_partition.unwrap_or(0), producer.partition_count())
            .map_err(Failure::Usage)
    }

    /// For an input that has ended without records. No record is lost if the broker creates no topics,
    /// so the command then only says so.
    pub fn create_empty(&mut self, producer: &mut Producer<usize>) {
        debug_assert!(self.is_new && !self.is_open);
        let _ = self.open(producer);
    }

    fn read_settings(&mut self, client: &mut Client) {
        let topic = self.topic.as_str();
        // Without the right to see the settings, there is no warning.
        let all = describe(client, vec![Resource::Topic(topic.into())], false).unwrap_or_default();
        let setting = |name: &str| {
            let entry = all.iter().flatten().find(|entry| &*entry.name == name);
            entry.and_then(|entry| entry.value.as_deref()).unwrap_or_default()
        };
        if setting("message.timestamp.type") == "LogAppendTime" {
            warn("the topic replaces timestamps: it has message.timestamp.type=LogAppendTime.");
        } else if setting("cleanup.policy").contains("delete") {
            self.retention_ms = setting("retention.ms").parse().ok().filter(|millis| *millis >= 0);
        }
    }

    /// Records do not tell how many partitions their topic has, on which the place of a key depends.
    pub fn tell_partitions(&mut self, count: i32) {
        if self.is_new && !std::mem::replace(&mut self.has_told_partitions, true) {
            tell(&format!(
                "The new topic has as many partitions as the input needs: {count} so far. If the \
                 original has more, run `ottla topics alter {} --partitions N`, so that each key \
                 stays in its partition.",
                self.topic
            ));
        }
    }

    /// At the first record that retention may delete at once, turns it off in a new topic, or warns.
    pub fn check_age(
        &mut self,
        client: &Client,
        timestamp: Timestamp,
        now: Timestamp,
        place: Place,
    ) {
        if let Some(millis) = self.retention_ms
            && (0..now.0.saturating_sub(millis)).contains(&timestamp.0)
        {
            self.retention_ms = None;
            let topic = Resource::Topic(self.topic.as_str().into());
            let unlimited = std::iter::once(("retention.ms".to_owned(), "-1".to_owned())).collect();
            if self.is_new && alter(&mut client.fork(), &topic, &unlimited, &[]).is_ok() {
                tell(&format!(
                    "Set retention.ms=-1 for {}, so that it keeps old records such as {place}.",
                    self.topic
                ));
                return;
            }
            warn(&format!(
                "{place} is older than the topic's retention.ms={millis}, so the broker may \
                 delete such records at any moment. To keep them: ottla topics alter {} \
                 --config retention.ms=-1",
                self.topic
            ));
        }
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
    pub fn add_partitions(&self, producer: &mut Producer<usize>) -> Result<(), String> {
        let highest = self.highest_partition;
        let Err(reason) = check_partition(highest, producer.partition_count()) else {
            return Ok(());
        };
        debug_assert!(self.is_new && self.is_open);
        self.grow(producer, highest + 1).map_err(|error| {
            self.with_remedy(&format!("{reason}, and adding it failed ({error})"), highest)
        })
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
