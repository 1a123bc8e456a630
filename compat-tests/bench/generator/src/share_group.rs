//! A share group (KIP-932) whose members accept what is produced at a fixed rate.

use std::net::SocketAddr;

use bytes::Bytes;
use clap::Args;
use ottla_protocol::Records;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use ottla_protocol::messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use serde_json::json;

use crate::Outcome;
use crate::batch::{Batch, next_batch};
use crate::connection::{Connection, body, framed};
use crate::consumer_groups::{INTERVAL_SECONDS, NOT_YET, PATIENCE_NS, create_offsets_topic};
use crate::load::{Clock, Schedule};
use crate::requests::{PRODUCE, create_topic, produce};

const HEARTBEAT: i16 = 1;
const FETCH: i16 = 2;
const ACCEPT: i8 = 1;
/// Of the group and of its topic.
const NAME: &str = "shared";
/// How long after the end records may arrive.
const DRAIN_NS: u64 = 10_000_000_000;

/// How many, how fast, how long.
#[derive(Args, Debug)]
pub struct Options {
    /// Members, each with a connection of its own.
    #[arg(long, default_value_t = 100)]
    members: usize,
    /// Partitions, which get the batches by turns.
    #[arg(long, default_value_t = 10)]
    partitions: i32,
    /// Batches in a second.
    #[arg(long, default_value_t = 500.0)]
    rate: f64,
    /// Records of 100 bytes in a batch.
    #[arg(long, default_value_t = 10)]
    records: usize,
    /// How long records are counted. A line says when that begins, and when it ends.
    #[arg(long, default_value_t = 15.0)]
    seconds: f64,
    /// How long records are produced before.
    #[arg(long, default_value_t = 5.0)]
    warm_up: f64,
}

struct Member {
    connection: Connection,
    heartbeat: ShareGroupHeartbeatRequest,
    /// The next one, with the settings of the Java client.
    fetch: ShareFetchRequest,
}

impl Member {
    fn open(broker: SocketAddr, number: usize) -> Result<Self, String> {
        let id = format!("member-{number:015}");
        let heartbeat = ShareGroupHeartbeatRequest {
            group_id: NAME.into(),
            member_id: id.as_str().into(),
            subscribed_topic_names: Some(vec![NAME.into()]),
            ..Default::default()
        };
        let fetch = ShareFetchRequest {
            group_id: Some(NAME.into()),
            member_id: Some(id.into()),
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_records: 500,
            batch_size: 500,
            ..Default::default()
        };
        Ok(Self { connection: Connection::open(broker)?, heartbeat, fetch })
    }

    /// Sends a heartbeat before the first fetch, which gets the assigned partitions.
    fn join(&mut self) -> Result<(), String> {
        let response: ShareGroupHeartbeatResponse =
            self.connection.call(HEARTBEAT, &self.heartbeat)?;
        match response.error_code {
            0 => {}
            code if NOT_YET.contains(&code) => return Ok(()),
            code => return Err(format!("a heartbeat was refused with {code}")),
        }
        self.heartbeat.member_epoch = response.member_epoch;
        self.heartbeat.subscribed_topic_names = None;
        if let Some(assignment) = response.assignment {
            let partition =
                |partition_index| FetchPartition { partition_index, ..Default::default() };
            let topics = assignment.topic_partitions.into_iter().map(|topic| FetchTopic {
                topic_id: topic.topic_id,
                partitions: topic.partitions.into_iter().map(partition).collect(),
                ..Default::default()
            });
            self.fetch.topics = topics.collect();
        }
        Ok(())
    }

    fn send_fetch(&mut self) -> Result<(), String> {
        self.connection.push(&framed(FETCH, &self.fetch)?, 0);
        self.fetch.share_session_epoch += 1;
        self.fetch.topics.clear();
        self.connection.send()
    }

    /// Passes each acquired batch to `delivered`, and accepts it with the next fetch.
    fn take(&mut self, frame: Bytes, delivered: &mut impl FnMut(&[u8])) -> Result<(), String> {
        let response: ShareFetchResponse = body(FETCH, frame)?;
        if response.error_code != 0 {
            return Err(format!("a fetch was refused with {}", response.error_code));
        }
        for topic in response.responses {
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                let accepted = accept(partition, delivered)?;
                if !accepted.acknowledgement_batches.is_empty() {
                    partitions.push(accepted);
                }
            }
            if !partitions.is_empty() {
                let topic_id = topic.topic_id;
                self.fetch.topics.push(FetchTopic { topic_id, partitions, ..Default::default() });
            }
        }
        self.send_fetch()
    }
}

fn accept(
    partition: &PartitionData,
    delivered: &mut impl FnMut(&[u8]),
) -> Result<FetchPartition, String> {
    let errors = (partition.error_code, partition.acknowledge_error_code);
    if errors != (0, 0) {
        return Err(format!("a fetch and its acknowledgement have the errors {errors:?}"));
    }
    let acquired = &partition.acquired_records;
    let mut rest = match &partition.records {
        Some(Records::Bytes(bytes)) => &bytes[..],
        _ => &[],
    };
    // A response may also have batches that others have acquired.
    while let Some((length, next)) = next_batch(rest) {
        if acquired
            .iter()
            .any(|range| (range.first_offset..=range.last_offset).contains(&(next - 1)))
        {
            delivered(&rest[..length]);
        }
        rest = &rest[length..];
    }
    let batches = acquired.iter().map(|range| AcknowledgementBatch {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        acknowledge_types: vec![ACCEPT],
        ..Default::default()
    });
    Ok(FetchPartition {
        partition_index: partition.partition_index,
        acknowledgement_batches: batches.collect(),
        ..Default::default()
    })
}

/// Returns the members when all have partitions and fetch.
fn form_group(broker: SocketAddr, options: &Options) -> Result<Vec<Member>, String> {
    create_topic(broker, NAME, options.partitions)?;
    create_offsets_topic(broker)?;
    let open = |number| Member::open(broker, number);
    let mut members = (0..options.members).map(open).collect::<Result<Vec<_>, _>>()?;
    let clock = Clock::start();
    while clock.now() < PATIENCE_NS {
        members.iter_mut().try_for_each(Member::join)?;
        let epoch = members.first().map_or(0, |member| member.heartbeat.member_epoch);
        if members
            .iter()
            .all(|one| one.heartbeat.member_epoch == epoch && !one.fetch.topics.is_empty())
        {
            members.iter_mut().try_for_each(Member::send_fetch)?;
            return Ok(members);
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    Err("the group does not become stable".to_owned())
}

/// Takes the responses to the producer and to heartbeats.
fn check(producer: &mut Connection, heartbeats: &mut Connection) -> Result<(), String> {
    producer.send()?;
    heartbeats.send()?;
    let mut errors = Vec::new();
    if let Some((frame, _)) = producer.receive()? {
        let response: ProduceResponse = body(PRODUCE, frame)?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        errors.extend(partitions.map(|partition| partition.error_code));
    }
    if let Some((frame, _)) = heartbeats.receive()? {
        errors.push(body::<ShareGroupHeartbeatResponse>(HEARTBEAT, frame)?.error_code);
    }
    match errors.into_iter().find(|code| *code != 0) {
        Some(code) => Err(format!("a produce or a heartbeat was refused with {code}")),
        None => Ok(()),
    }
}

/// Runs it. Fails unless as many batches are delivered as were produced.
pub fn run(broker: SocketAddr, options: &Options) -> Outcome {
    let mut members = form_group(broker, options)?;
    let (mut producer, mut heartbeats) = (Connection::open(broker)?, Connection::open(broker)?);
    let mut batch = Batch::new(options.records, 100);
    let mut batches = Schedule::new(options.rate);
    let mut beats = Schedule::new(members.len() as f64 / INTERVAL_SECONDS);
    let warm = (options.warm_up * 1e9) as u64;
    let end = warm + (options.seconds * 1e9) as u64;
    let (clock, mut latency) = (Clock::start(), crate::histogram());
    let (mut partition, mut beating, mut counted) = (0, 0, 0);
    while clock.now() < end || (latency.len() < counted && clock.now() < end + DRAIN_NS) {
        while let Some(due) = batches.due(clock.now().min(end)) {
            if due >= warm && counted == 0 {
                println!("begin");
            }
            counted += u64::from(due >= warm);
            batch.stamp(due);
            producer.push(&produce(NAME, partition..partition + 1, -1, &batch)?, due);
            partition = (partition + 1) % options.partitions;
        }
        while beats.due(clock.now()).is_some() {
            heartbeats.push(&framed(HEARTBEAT, &members[beating].heartbeat)?, 0);
            beating = (beating + 1) % members.len();
        }
        check(&mut producer, &mut heartbeats)?;
        let mut delivered = |bytes: &[u8]| {
            if let Some(due) = batch.read_stamp(bytes).filter(|due| *due >= warm) {
                latency.saturating_record(clock.now() - due);
            }
        };
        for member in &mut members {
            member.connection.send()?;
            if let Some((frame, _)) = member.connection.receive()? {
                member.take(frame, &mut delivered)?;
            }
        }
    }
    println!("end");
    if latency.len() != counted {
        return Err(format!("{} of {counted} batches were delivered", latency.len()));
    }
    Ok(json!({
        "records": counted * options.records as u64,
        "latency_us": crate::percentiles(&latency),
    }))
}
