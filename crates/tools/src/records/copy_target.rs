//! Whether a topic can hold the records of `ottla produce --json`, with their partitions and times.

use std::cell::Cell;
use std::io::BufRead;
use std::time::Duration;

use serde::Deserialize;

use super::lines::{Line, LineSplitter};
use super::produce::{tell, warn};
use super::topic_options::check_partition;
use crate::client::producer::Producer;
use crate::client::{Client, ClientError, check};
use crate::cluster::configs::{Resource, alter, describe};
use crate::protocol::ErrorCode;
use crate::protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use crate::protocol::messages::create_partitions_response::CreatePartitionsResponse;
use crate::types::Timestamp;

/// A higher partition is more likely a mistake than a reason to create so many.
const MAX_PARTITIONS: i32 = 1000;
const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);
/// The producer of a new topic notices added partitions after this time.
pub const METADATA_MAX_AGE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct CopyTarget {
    topic: String,
    /// This command has created it, so nobody relies on its number of partitions yet.
    is_new: bool,
    /// If records are deleted by their own timestamps; until the warning.
    retention_ms: Cell<Option<i64>>,
    has_told_partitions: Cell<bool>,
}

impl CopyTarget {
    pub fn look_up(client: &mut Client, topic: &str, is_new: bool) -> Self {
        // Without the right to see the settings, there is no warning.
        let all = describe(client, vec![Resource::Topic(topic.into())], false).unwrap_or_default();
        let setting = |name: &str| {
            let entry = all.iter().flatten().find(|entry| &*entry.name == name);
            entry.and_then(|entry| entry.value.as_deref()).unwrap_or_default()
        };
        let mut retention_ms = None;
        if setting("message.timestamp.type") == "LogAppendTime" {
            warn("the topic replaces timestamps: it has message.timestamp.type=LogAppendTime.");
        } else if setting("cleanup.policy").contains("delete") {
            retention_ms = setting("retention.ms").parse().ok().filter(|millis| *millis >= 0);
        }
        Self {
            topic: topic.to_owned(),
            is_new,
            retention_ms: retention_ms.into(),
            ..Self::default()
        }
    }

    /// Records do not tell how many partitions their topic has, on which the place of a key depends.
    pub fn tell_partitions(&self, count: i32) {
        if self.is_new && !self.has_told_partitions.replace(true) {
            tell(&format!(
                "Its partitions go up to the highest in the input: {count} so far. If the source has \
                 more, run `ottla topics alter {} --partitions N`, or keys will move.",
                self.topic
            ));
        }
    }

    /// At the first record that retention may delete at once, turns it off in a new topic, or warns.
    pub fn check_age(
        &self,
        client: &Client,
        timestamp: Timestamp,
        now: Timestamp,
        unit: &str,
        number: usize,
    ) {
        if let Some(millis) = self.retention_ms.get()
            && (0..now.0.saturating_sub(millis)).contains(&timestamp.0)
        {
            self.retention_ms.set(None);
            let topic = Resource::Topic(self.topic.as_str().into());
            let unlimited = std::iter::once(("retention.ms".to_owned(), "-1".to_owned())).collect();
            if self.is_new && alter(&mut client.fork(), &topic, &unlimited, &[]).is_ok() {
                tell(&format!(
                    "Set retention.ms=-1 for {}, so that it keeps old records such as {unit} {number}.",
                    self.topic
                ));
                return;
            }
            warn(&format!(
                "{unit} {number} is older than the topic's retention.ms={millis}, so the broker may \
                 delete such records at any moment. To keep them: ottla configs --alter --topic {} \
                 --add-config retention.ms=-1",
                self.topic
            ));
        }
    }

    /// Adds this partition to a new topic that lacks it.
    pub fn ensure_partition(
        &self,
        producer: &mut Producer<usize>,
        partition: i32,
    ) -> Result<(), String> {
        let Err(mut reason) = check_partition(partition, producer.partition_count()) else {
            return Ok(());
        };
        let topic = &self.topic;
        let count = partition.saturating_add(1);
        if self.is_new && (0..MAX_PARTITIONS).contains(&partition) {
            match self.grow(producer, count) {
                Ok(()) => return Ok(()),
                Err(error) => reason = format!("{reason}, and adding it failed ({error})"),
            }
        }
        Err(format!(
            "{reason}. `ottla topics alter {topic} --partitions {count}` adds partitions, and \
             --repartition lets the key decide"
        ))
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

/// The highest partition that these lines name, and the number of its first line. Errors are left
/// to the reading that follows.
pub fn highest_partition(
    input: &mut dyn BufRead,
    mut splitter: LineSplitter,
    client: &Client,
) -> Option<(i32, usize)> {
    #[derive(Deserialize)]
    struct Placed {
        partition: i32,
    }
    let mut highest = None;
    let mut number = 0;
    let mut note = |line: Line<'_>| {
        number += 1;
        let line = line.unwrap_or_default();
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line);
        if let Ok(Placed { partition }) = serde_json::from_slice(line)
            && highest.is_none_or(|(known, _)| partition > known)
        {
            highest = Some((partition, number));
        }
        Ok::<(), ()>(())
    };
    while !client.is_stopping()
        && let Ok(piece @ [_, ..]) = input.fill_buf()
    {
        let len = piece.len();
        splitter.push(piece, &mut note).ok()?;
        input.consume(len);
    }
    splitter.rest().map_or(Ok(()), note).ok()?;
    highest
}
