//! The clients' way to the brokers, and clients that look after the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::Controller;
use ottla_network::client::{Channel, Transport};
use ottla_network::test_client::decode;
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::pick;
use ottla_types::{BrokerId, LeaderEpoch};
use parking_lot::Mutex;

use super::damage::Flips;
use super::host::NODES;
use super::network::BROKER_PORT;
use crate::clients::{GROUP, PARTITIONS, Surroundings, committed};
use crate::connection::{Answering, Connection, Route, Subject};
use crate::excuses::Excuse;
use crate::model::{Kind, Place, RETENTION_MS, Read};
use crate::transactions::{TransactionalProducer, check_offset};

/// How long a client waits for a broker.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// Finds the broker in charge, as a rule.
#[derive(Clone, Debug)]
pub struct Brokers {
    transport: Arc<dyn Transport>,
    random: Random,
    image: Arc<Mutex<Arc<ClusterImage>>>,
    /// The metadata that each node has applied to its partitions.
    applied: Arc<Mutex<BTreeMap<BrokerId, Arc<ClusterImage>>>>,
    controllers: Arc<Mutex<Controllers>>,
    /// A request that is for no particular broker goes to one of the first so many.
    count: i32,
    /// The broker that gets all requests, if there is one.
    only: Option<i32>,
    transactional_id: Arc<str>,
    flips: Arc<Mutex<Flips>>,
}

/// What was seen of active controllers.
#[derive(Debug, Default)]
struct Controllers {
    newest_epoch: Option<LeaderEpoch>,
    /// The number of steps in which a controller was active after it had been replaced.
    steps_with_replaced: u64,
}

impl Brokers {
    pub fn new(
        transport: Arc<dyn Transport>,
        count: i32,
        random: Random,
        flips: Arc<Mutex<Flips>>,
    ) -> Self {
        let image = Arc::new(Mutex::new(Arc::new(ClusterImage::empty(""))));
        let (controllers, transactional_id) = (Arc::default(), Arc::default());
        let applied = Arc::default();
        Self {
            transport,
            random,
            image,
            applied,
            controllers,
            count,
            only: None,
            transactional_id,
            flips,
        }
    }

    /// The way to one broker.
    pub fn only(&self, broker: i32) -> Self {
        Self { only: Some(broker), ..self.clone() }
    }

    /// The way of a producer with this transactional id.
    pub fn for_producer(&self, transactional_id: &str) -> Self {
        Self { transactional_id: transactional_id.into(), ..self.clone() }
    }

    /// Notes whether one of the controllers does not know yet that it was replaced.
    pub fn look_at_controllers<'a>(&self, controllers: impl Iterator<Item = &'a Controller>) {
        let mut seen = self.controllers.lock();
        for raft in controllers.filter(|it| it.is_active()).filter_map(Controller::raft) {
            let epoch = Some(raft.standing().borrow().epoch);
            seen.steps_with_replaced += u64::from(epoch < seen.newest_epoch);
            seen.newest_epoch = seen.newest_epoch.max(epoch);
        }
    }

    /// The newest metadata that any node has had.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.image.lock().clone()
    }

    pub fn note_applied(&self, node: BrokerId, image: &Arc<ClusterImage>) {
        self.applied.lock().insert(node, image.clone());
    }

    /// The metadata by which a node leads and follows.
    pub fn applied(&self, node: BrokerId) -> Option<Arc<ClusterImage>> {
        self.applied.lock().get(&node).cloned()
    }

    /// A connection for more than one request.
    pub async fn connect(&self, node: BrokerId) -> Option<Box<dyn Channel>> {
        let host = self.image().broker(node)?.endpoints[0].host.to_string();
        within(PATIENCE, self.transport.connect(host, BROKER_PORT)).await?.ok()
    }

    /// Looks at the metadata of all nodes. Returns the newest before and now if they have changed.
    pub fn look(
        &self,
        images: impl Iterator<Item = Arc<ClusterImage>>,
    ) -> Option<(Arc<ClusterImage>, Arc<ClusterImage>)> {
        let mut known = self.image.lock();
        let newest = images.max_by_key(|image| image.offset);
        let newest = newest.filter(|image| image.offset > known.offset)?;
        Some((std::mem::replace(&mut known, newest.clone()), newest))
    }
}

impl Route for Brokers {
    fn exchange(&self, subject: Subject, frame: Bytes) -> Answering {
        let shard = |topic, key: &str| {
            Some((topic, shard_of(key, self.image().topic(topic)?.partitions.len())?))
        };
        let partition = match subject {
            Subject::Cluster => None,
            Subject::Partition((kind, partition)) => Some((kind.topic(), partition)),
            Subject::Group => shard(GROUP_TOPIC, GROUP),
            Subject::Transactions => shard(TRANSACTION_TOPIC, &self.transactional_id),
        };
        Box::pin(self.clone().exchange_about(partition, frame))
    }

    fn has_damage(&self, (kind, partition): Place) -> bool {
        self.flips.lock().were_in_segment(&format!("{}-{partition}", kind.topic()))
    }
}

impl Brokers {
    async fn exchange_about(
        self,
        partition: Option<(&'static str, i32)>,
        frame: Bytes,
    ) -> Option<Bytes> {
        let any = 1 + self.random.below(self.count as u64) as i32;
        let is_lost = self.random.below(10) == 0;
        let leader = partition.and_then(|(topic, partition)| {
            self.image().partition(topic, partition).and_then(|partition| partition.leader)
        });
        let node = leader.filter(|_| !is_lost).map_or(any, |leader| leader.0);
        let node = self.only.unwrap_or(node);
        let host = self.image().broker(BrokerId(node))?.endpoints[0].host.to_string();
        let [key, version] = [4, 6].map(|at| i16::from_be_bytes([frame[at], frame[at + 1]]));
        let misleads = || {
            let log = partition.filter(|_| key == Api::Fetch.key());
            log.is_some_and(|(topic, at)| {
                self.flips.lock().misleads(node, &format!("{topic}-{at}"))
            })
        };
        let has_misled = misleads();
        let answer = within(PATIENCE, async {
            let connecting = self.transport.connect(host, BROKER_PORT);
            connecting.await.ok()?.exchange(frame).await.ok()
        });
        let answer = answer.await.flatten()?;
        let is_excused = Excuse::MisleadingFlip.applies_if(has_misled || misleads())
            || leader != Some(BrokerId(node)) && is_refused_by_old_state(key, version, &answer);
        (!is_excused).then_some(answer)
    }
}

/// True if a broker that does not know yet that it was replaced has refused a request for a reason that
/// no longer holds. What it acknowledges counts.
fn is_refused_by_old_state(key: i16, version: i16, answer: &Bytes) -> bool {
    use ErrorCode::{
        InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, OutOfOrderSequenceNumber,
        ProducerFenced, TransactionAbortable,
    };
    let (excuse, code, errors): (_, _, &[ErrorCode]) = match Api::from_key(key) {
        Some(Api::Produce) => {
            let response: ProduceResponse = decode(1, version, answer.clone());
            let errors = &[
                OutOfOrderSequenceNumber,
                InvalidProducerEpoch,
                InvalidProducerIdMapping,
                InvalidTxnState,
                TransactionAbortable,
            ];
            (
                Excuse::ReplacedLeader,
                response.responses[0].partition_responses[0].error_code,
                errors,
            )
        }
        Some(Api::TxnOffsetCommit) => {
            let response: TxnOffsetCommitResponse = decode(1, version, answer.clone());
            let code = response.topics[0].partitions[0].error_code;
            (Excuse::ReplacedGroupCoordinator, code, &[InvalidProducerIdMapping])
        }
        Some(Api::EndTxn) => {
            let response: EndTxnResponse = decode(1, version, answer.clone());
            (Excuse::ReplacedTransactionCoordinator, response.error_code, &[ProducerFenced])
        }
        _ => return false,
    };
    excuse.applies_if(errors.iter().any(|error| error.code() == code))
}

/// Creates the topics of these kinds, until all exist.
pub async fn create_topics(connection: Connection, kinds: &[Kind], replicas: i32) {
    while !create(&connection, &named(kinds), replicas).await {
        sleep(Duration::from_millis(500)).await;
    }
}

/// The topics of these kinds, for [`create`].
pub fn named(kinds: &[Kind]) -> Vec<(&'static str, Kind)> {
    kinds.iter().map(|kind| (kind.topic(), *kind)).collect()
}

/// Returns false if the topics may not exist.
pub async fn create(connection: &Connection, topics: &[(&str, Kind)], replicas: i32) -> bool {
    let topic = |&(name, kind): &(&str, Kind)| {
        let of_kind = match kind {
            Kind::Kept | Kind::Recreated => ("retention.ms", "-1".to_owned()),
            Kind::Expiring => ("retention.ms", RETENTION_MS.to_string()),
            Kind::Compacted => ("cleanup.policy", "compact".to_owned()),
        };
        let small = [("internal.segment.bytes", "700"), ("min.cleanable.dirty.ratio", "0.1")];
        let small = small.map(|(name, value)| (name, value.to_owned()));
        let setting = |(name, value): (&str, String)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        CreatableTopic {
            name: name.to_owned().into(),
            num_partitions: PARTITIONS,
            replication_factor: replicas as i16,
            configs: small.into_iter().chain([of_kind]).map(setting).collect(),
            ..Default::default()
        }
    };
    let topics = topics.iter().map(topic).collect();
    let request = CreateTopicsRequest { topics, timeout_ms: 5000, ..Default::default() };
    let response: Option<CreateTopicsResponse> = connection.call(7, &request).await;
    response.is_some_and(|response| {
        let exists = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
        response.topics.iter().all(|topic| exists.contains(&topic.error_code))
    })
}

/// Topics that certainly exist, and those that certainly do not.
#[derive(Debug, Default)]
pub struct Topics {
    pub created: Vec<String>,
    pub deleted: Vec<String>,
}

/// Creates topics and deletes some of them.
pub async fn change_topics(
    connection: Connection,
    around: Surroundings,
    topics: Arc<Mutex<Topics>>,
    brokers: Arc<Brokers>,
) {
    loop {
        around.rest(15_000).await;
        let name = format!("more-{}", connection.clock.monotonic().as_millis());
        if create(&connection, &[(&name, Kind::Kept)], NODES).await {
            around.note(&connection, format!("{name} is created"));
            topics.lock().created.push(name);
        }
        let unwanted = if around.random.below(3) == 0 { topics.lock().created.pop() } else { None };
        if let Some(name) = unwanted {
            if let Err(violation) = delete_existing(&name, &connection, &around, &brokers).await {
                around.model.lock().violations.push(violation);
            }
            around.note(&connection, format!("{name} is deleted"));
            topics.lock().deleted.push(name);
        }
    }
}

/// Repeats the request until the topic is gone.
async fn delete_existing(
    name: &str,
    connection: &Connection,
    around: &Surroundings,
    brokers: &Brokers,
) -> Result<(), String> {
    let exists = || brokers.image().topic(name).is_some();
    let steps_with_replaced = || brokers.controllers.lock().steps_with_replaced;
    if !exists() {
        return Err(format!("{name} was created and does not exist"));
    }
    loop {
        let before = steps_with_replaced();
        match delete(connection, name).await {
            Some(ErrorCode::None) => return Ok(()),
            // The response to an earlier attempt was lost.
            Some(ErrorCode::UnknownTopicOrPartition) if !exists() => return Ok(()),
            Some(ErrorCode::UnknownTopicOrPartition)
                if !Excuse::ReplacedController.applies_if(steps_with_replaced() > before) =>
            {
                return Err(format!("the active controller does not know {name}"));
            }
            _ => around.rest(1000).await,
        }
    }
}

/// Returns the answer, if there is one.
pub async fn delete(connection: &Connection, name: &str) -> Option<ErrorCode> {
    let topic_names = vec![name.into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() };
    let response: DeleteTopicsResponse = connection.call(5, &request).await?;
    ErrorCode::from_code(response.responses.first()?.error_code)
}

pub async fn elect_preferred_leaders(connection: Connection) {
    let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    let _: Option<ElectLeadersResponse> = connection.call(2, &request).await;
}

/// Reassigns partitions to two or three brokers, cancels that, and elects preferred leaders. Unless it
/// `removes` replicas, it only reassigns to all three.
pub async fn move_replicas(
    all: Vec<(&'static str, i32)>,
    removes: bool,
    connection: Connection,
    around: Surroundings,
) {
    let random = &around.random;
    loop {
        around.rest(6000).await;
        if random.below(3) == 0 {
            elect_preferred_leaders(connection.clone()).await;
            continue;
        }
        let &(name, partition_index) = pick(random, &all);
        let brokers = (1..=NODES).cycle().skip(random.below(NODES as u64) as usize);
        let count = *pick(random, &[None, Some(2), Some(2), Some(3), Some(3)]);
        let replicas =
            if removes { count } else { Some(3) }.map(|count| brokers.take(count).collect());
        let partitions =
            vec![ReassignablePartition { partition_index, replicas, ..Default::default() }];
        let topics =
            vec![ReassignableTopic { name: name.into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let _: Option<AlterPartitionReassignmentsResponse> = connection.call(1, &request).await;
    }
}

/// Compares what can be read with what clients know, again and again.
pub async fn check_always(
    transactional: Vec<Arc<Mutex<TransactionalProducer>>>,
    connection: Connection,
    around: Surroundings,
) {
    loop {
        around.rest(1000).await;
        // Reading whole partitions is most of a seed's work.
        for place in places().filter(|_| around.random.below(3) == 0) {
            check_records(place, false, &connection, &around).await;
        }
        for partition in 0..PARTITIONS {
            committed(partition, &connection, &around).await;
        }
        for producer in &transactional {
            check_offset(producer, &connection, &around).await;
        }
    }
}

pub fn places() -> impl Iterator<Item = Place> {
    Kind::ALL.into_iter().flat_map(|kind| (0..PARTITIONS).map(move |partition| (kind, partition)))
}

/// Reads a partition from its log start on. Returns false if that was not possible. Unless nothing
/// happens any more, a new leader may not know yet that the last records are committed.
pub async fn check_records(
    place: Place,
    is_quiet: bool,
    connection: &Connection,
    around: &Surroundings,
) -> bool {
    let committed = around.random.below(2) == 0;
    let Some(start) = connection.log_start(place).await else { return false };
    let mut read = Read { start, end: start, records: BTreeMap::new(), committed };
    loop {
        let fetched = connection.fetch(place, read.end, committed).await;
        let Some(fetched) = fetched.filter(|it| it.log_start == start) else { return false };
        if fetched.next == read.end {
            // Remote records have not arrived in time.
            if is_quiet && place.0 != Kind::Compacted && read.end < fetched.last_stable {
                return false;
            }
            break;
        }
        read.end = fetched.next;
        read.records.extend(fetched.records);
    }
    if is_quiet {
        read.end = i64::MAX;
    }
    let mut model = around.model.lock();
    model.check(place, &read, connection.clock.wall().0);
    model.remember(place, read);
    true
}
