//! Clients that do as the protocol wants: idempotent producers, and members of a group.
//! They outlive the broker, and go on with what they know when it is back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::{ErrorCode, Message as _, Records, Str, Writer};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::random::Random;
use ottla_types::{ProducerEpoch, ProducerId, Timestamp};
use parking_lot::Mutex;

use super::connection::{Connection, Subject};
use super::model::{Client, Kind, Model, Place, Record, SESSION_TIMEOUT};

/// Partitions of each topic.
pub const PARTITIONS: i32 = 2;

/// The group that reads [`Kind::Kept`].
pub const GROUP: &str = "readers";

/// What all clients share.
#[derive(Clone)]
pub struct Surroundings {
    pub model: Arc<Mutex<Model>>,
    pub random: Random,
}

impl Surroundings {
    /// Waits for up to so many milliseconds.
    pub async fn rest(&self, longest: u64) {
        sleep(Duration::from_millis(1 + self.random.below(longest))).await;
    }

    /// Adds what happened to the trace.
    pub fn note(&self, connection: &Connection, what: String) {
        let now = connection.clock.monotonic();
        self.model.lock().trace.push(format!("{:>9.3} {what}", now.as_secs_f64()));
    }
}

// ── producers ───────────────────────────────────────────────────────────────

/// A batch that was not acknowledged yet.
#[derive(Clone, Debug)]
pub struct Batch {
    pub place: Place,
    pub sequence: i32,
    pub records: Vec<Record>,
    pub transactional_id: Option<Str>,
}

/// An idempotent producer.
#[derive(Debug, Default)]
pub struct Producer {
    number: usize,
    id: Option<(i64, i16)>,
    /// Sequence and number of the next record, by partition.
    next: BTreeMap<Place, (i32, u64)>,
    pending: Option<Batch>,
}

impl Producer {
    /// A producer that has sent nothing.
    pub fn new(number: usize) -> Self {
        Self { number, ..Self::default() }
    }

    /// The application starts again, and asks for another id.
    pub fn restart(&mut self) {
        (self.id, self.pending) = (None, None);
    }

    fn new_batch(&mut self, around: &Surroundings, now: Timestamp) -> Batch {
        let mut model = around.model.lock();
        let next = |place| self.next.get(&place).map_or(0, |next| next.1);
        let (place, records) = model.workload.draw(self.number, next, now, &around.random);
        model.sending(place, &records);
        let (sequence, number) = self.next.entry(place).or_default();
        let first = *sequence;
        *sequence += records.len() as i32;
        *number += records.len() as u64;
        Batch { place, sequence: first, records, transactional_id: None }
    }
}

impl Batch {
    /// The request that sends it.
    pub fn request(&self, (id, epoch): (i64, i16)) -> ProduceRequest {
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: self.sequence,
            transactional: self.transactional_id.is_some(),
            ..BatchOptions::default()
        });
        for record in &self.records {
            let width = if self.place.0 == Kind::Compacted { 4 } else { 0 };
            let text = format!("{}:{:0width$}", record.producer, record.number);
            let value = (!record.is_tombstone).then_some(text.as_bytes());
            let header = record.is_tombstone.then_some((&b"id"[..], Some(text.as_bytes())));
            let (timestamp, key) = (Timestamp(record.timestamp), Some(record.key.as_bytes()));
            batch.append_with_headers(timestamp, key, value, header.into_iter());
        }
        let records = Some(Records::Bytes(batch.build().unwrap()));
        let data = PartitionProduceData { index: self.place.1, records, ..Default::default() };
        let name = self.place.0.topic().into();
        let topic = TopicProduceData { name, partition_data: vec![data], ..Default::default() };
        ProduceRequest {
            transactional_id: self.transactional_id.clone(),
            acks: -1,
            timeout_ms: 5000,
            topic_data: vec![topic],
            ..Default::default()
        }
    }
}

/// Produces as long as the broker lives.
pub async fn produce(producer: Arc<Mutex<Producer>>, connection: Connection, around: Surroundings) {
    loop {
        around.rest(800).await;
        let id = producer.lock().id;
        let Some(id) = id else {
            let request = InitProducerIdRequest {
                transactional_id: None,
                producer_id: -1,
                producer_epoch: -1,
                ..Default::default()
            };
            let response: Option<InitProducerIdResponse> = connection.call(4, &request).await;
            let response = response.filter(|response| response.error_code == 0);
            producer.lock().id = response.map(|it| (it.producer_id, it.producer_epoch));
            continue;
        };
        let batch = {
            let mut producer = producer.lock();
            let batch = producer.pending.take();
            let now = connection.clock.wall();
            let batch = batch.unwrap_or_else(|| producer.new_batch(&around, now));
            producer.pending = Some(batch.clone());
            batch
        };
        let subject = Subject::Partition(batch.place);
        let response: Option<ProduceResponse> =
            connection.call_about(subject, 9, &batch.request(id)).await;
        let response =
            response.map(|response| response.responses[0].partition_responses[0].clone());
        let Some(response) = response else { continue };
        let error = ErrorCode::from_code(response.error_code);
        let (place, offset) = (batch.place, response.base_offset);
        let records = (batch.records[0].producer, batch.records[0].number, batch.records.len());
        around.note(&connection, format!("produce {place:?} {records:?}: {error:?} at {offset}"));
        match error {
            Some(ErrorCode::None) => {
                around.model.lock().acknowledged(place, offset, batch.records);
                producer.lock().pending = None;
            }
            Some(ErrorCode::DuplicateSequenceNumber) => producer.lock().pending = None,
            Some(ErrorCode::OutOfOrderSequenceNumber)
                if around.model.lock().may_be_forgotten(place, records.0) =>
            {
                producer.lock().restart();
            }
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch) => {
                let what = format!("{place:?} does not take {batch:?}: {error:?}");
                around.model.lock().violations.push(what);
            }
            _ => {}
        }
    }
}

// ── members ─────────────────────────────────────────────────────────────────

/// A member of the group, as its client sees it.
#[derive(Clone, Debug, Default)]
pub struct Member {
    number: usize,
    instance: Option<Str>,
    id: Str,
    generation: i32,
    /// Partitions that it was given, and how far it has read them.
    owned: Option<BTreeMap<i32, i64>>,
}

impl Member {
    /// A member that has not joined; every second one is static.
    pub fn new(number: usize) -> Self {
        let instance = (number % 2 == 1).then(|| format!("static-{number}").into());
        Self { number, instance, ..Self::default() }
    }

    fn join_request(&self) -> JoinGroupRequest {
        // Transactions commit offsets of the second one.
        let topics = vec![Kind::Kept.topic().into(), Kind::Expiring.topic().into()];
        let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
        let mut writer = Writer::new();
        writer.put(&0_i16.to_be_bytes());
        subscription.encode(&mut writer, 0).unwrap();
        let metadata = writer.into_bytes();
        let range =
            JoinGroupRequestProtocol { name: "range".into(), metadata, ..Default::default() };
        JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            rebalance_timeout_ms: 15_000,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![range],
            ..Default::default()
        }
    }

    /// What an error says of what the member believed.
    fn fail(&mut self, code: i16) {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) => {
                (self.id, self.owned) = (Str::default(), None);
            }
            Some(ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress) => {
                self.owned = None;
            }
            // The coordinator is loading, or has gone for a moment.
            _ => {}
        }
    }
}

/// Joins, reads and commits as long as the broker lives.
pub async fn consume(member: Arc<Mutex<Member>>, connection: Connection, around: Surroundings) {
    loop {
        around.rest(1000).await;
        let mut known = member.lock().clone();
        if known.owned.is_none() {
            join(&mut known, &connection, &around).await;
        } else {
            read_on(&mut known, &connection, &around).await;
        }
        *member.lock() = known;
    }
}

async fn join(member: &mut Member, connection: &Connection, around: &Surroundings) {
    // The first to ask has the topic of the groups created.
    let coordinator_keys = vec![GROUP.into()];
    let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
    let _: Option<FindCoordinatorResponse> = connection.call(4, &request).await;
    let joined: Option<JoinGroupResponse> = connection.call(9, &member.join_request()).await;
    let Some(joined) = joined else { return };
    let error = ErrorCode::from_code(joined.error_code);
    if error == Some(ErrorCode::MemberIdRequired) {
        member.id = joined.member_id;
        return;
    }
    if joined.error_code != 0 {
        return member.fail(joined.error_code);
    }
    (member.id, member.generation) = (joined.member_id, joined.generation_id);
    let members: Vec<_> = joined.members.iter().map(|it| it.member_id.to_string()).collect();
    let (id, generation) = (&member.id, member.generation);
    around.note(connection, format!("{id} joins generation {generation} of {members:?}"));
    let assignments = (0..PARTITIONS).zip(joined.members.iter().cycle()).map(|(partition, to)| {
        let assignment = Bytes::copy_from_slice(&[partition as u8]);
        SyncGroupRequestAssignment {
            member_id: to.member_id.clone(),
            assignment,
            ..Default::default()
        }
    });
    let request = SyncGroupRequest {
        group_id: GROUP.into(),
        generation_id: member.generation,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: if joined.skip_assignment { Vec::new() } else { assignments.collect() },
        ..Default::default()
    };
    let asked = connection.clock.monotonic();
    let synced: Option<SyncGroupResponse> = connection.call(5, &request).await;
    let Some(synced) = synced else { return };
    if synced.error_code != 0 {
        return member.fail(synced.error_code);
    }
    let partitions = synced.assignment.iter().map(|partition| i32::from(*partition));
    let partitions: Vec<i32> = partitions.collect();
    let (id, generation) = (member.id.to_string(), member.generation);
    around.note(connection, format!("{id} has {partitions:?} in generation {generation}"));
    let name = member.instance.as_ref().map_or(id, ToString::to_string);
    for partition in &partitions {
        around.model.lock().owns(generation, *partition, &name, asked);
    }
    let mut owned = BTreeMap::new();
    for partition in partitions {
        let Some(position) = committed(partition, connection, around).await else { return };
        owned.insert(partition, position);
    }
    member.owned = Some(owned);
}

/// Where the group has got to in a partition.
pub async fn committed(
    partition: i32,
    connection: &Connection,
    around: &Surroundings,
) -> Option<i64> {
    let before = around.model.lock().last_commit(partition);
    let offset = fetch_offset((Kind::Kept, partition), connection).await?;
    around.model.lock().fetched(partition, before, offset);
    Some(offset.unwrap_or(0))
}

/// The group's committed offset of a partition, if there is one. None, too, when it cannot be
/// fetched, or while a transaction may change it.
pub async fn fetch_offset(place: Place, connection: &Connection) -> Option<Option<i64>> {
    let topic = OffsetFetchRequestTopics {
        name: place.0.topic().into(),
        partition_indexes: vec![place.1],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: GROUP.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let request =
        OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
    let response: OffsetFetchResponse = connection.call(8, &request).await?;
    let group = response.groups.first().filter(|group| group.error_code == 0)?;
    let found = group.topics.first()?.partitions.first().filter(|found| found.error_code == 0)?;
    Some((found.committed_offset >= 0).then_some(found.committed_offset))
}

/// Sends a heartbeat, or reads a partition and commits how far it got.
async fn read_on(member: &mut Member, connection: &Connection, around: &Surroundings) {
    let owned = member.owned.clone().unwrap_or_default();
    let at = around.random.below(2 * PARTITIONS as u64) as usize;
    let Some((&partition, &position)) = owned.iter().nth(at) else {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: member.generation,
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            ..Default::default()
        };
        let response: Option<HeartbeatResponse> = connection.call(4, &request).await;
        if response.as_ref().is_some_and(|response| response.error_code == 0) {
            around.model.lock().progress.served.insert(Client::Member(member.number));
        }
        return response.into_iter().for_each(|response| member.fail(response.error_code));
    };
    // As with auto.offset.reset=earliest, after records were deleted that it has not read.
    let log_start = connection.log_start((Kind::Kept, partition)).await;
    let position = position.max(log_start.unwrap_or(0));
    let fetched = connection.fetch((Kind::Kept, partition), position, false).await;
    let Some(fetched) = fetched else { return };
    let next = fetched.next.max(fetched.log_start);
    let number = around.model.lock().committing(partition, next);
    let commit = OffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: next,
        committed_leader_epoch: -1,
        ..Default::default()
    };
    let name = Kind::Kept.topic().into();
    let topic = OffsetCommitRequestTopic { name, partitions: vec![commit], ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: GROUP.into(),
        generation_id_or_member_epoch: member.generation,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        topics: vec![topic],
        ..Default::default()
    };
    let response: Option<OffsetCommitResponse> = connection.call(8, &request).await;
    let Some(response) = response else { return };
    let code = response.topics[0].partitions[0].error_code;
    let error = ErrorCode::from_code(code);
    around.note(connection, format!("{} commits {partition} at {next}: {error:?}", member.id));
    let in_doubt = [ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable];
    if !error.is_some_and(|error| in_doubt.contains(&error)) {
        around.model.lock().committed(partition, number, code == 0);
    }
    member.fail(code);
    if let (0, Some(owned)) = (code, &mut member.owned) {
        owned.insert(partition, next);
    }
}
