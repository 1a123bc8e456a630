//! The clients' way to the brokers, and clients that look after the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::host::NODES;
use super::network::BROKER_PORT;
use crate::cluster::ClusterImage;
use crate::coordinator::GROUP_TOPIC;
use crate::coordinator::transaction::TRANSACTION_TOPIC;
use crate::network::client::Transport;
use crate::node::simulation::clients::{PARTITIONS, Surroundings, committed};
use crate::node::simulation::connection::{Answering, Connection, Route, Subject};
use crate::node::simulation::model::{Kind, Place, RETENTION_MS, Read};
use crate::node::simulation::transactions::{TransactionalProducer, check_offset};
use crate::protocol::ErrorCode;
use crate::protocol::apis::Api;
use crate::protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use crate::protocol::messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use crate::protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use crate::protocol::messages::create_topics_response::CreateTopicsResponse;
use crate::protocol::messages::delete_topics_request::DeleteTopicsRequest;
use crate::protocol::messages::delete_topics_response::DeleteTopicsResponse;
use crate::protocol::messages::elect_leaders_request::ElectLeadersRequest;
use crate::protocol::messages::elect_leaders_response::ElectLeadersResponse;
use crate::protocol::messages::produce_response::ProduceResponse;
use crate::sys::clock::{sleep, within};
use crate::sys::random::Random;
use crate::testing::client::decode;
use crate::testing::fuzz::pick;
use crate::types::BrokerId;

/// How long a client waits for a broker.
const PATIENCE: Duration = Duration::from_secs(10);

/// Finds the broker in charge, as a rule.
#[derive(Clone, Debug)]
pub struct Brokers {
    transport: Arc<dyn Transport>,
    random: Random,
    image: Arc<Mutex<Arc<ClusterImage>>>,
}

impl Brokers {
    pub fn new(transport: Arc<dyn Transport>, random: Random) -> Self {
        Self { transport, random, image: Arc::new(Mutex::new(Arc::new(ClusterImage::empty("")))) }
    }

    /// The newest metadata that any node has had.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.image.lock().clone()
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
        let partition = match subject {
            Subject::Cluster => None,
            Subject::Partition((kind, partition)) => Some((kind.topic(), partition)),
            Subject::Group => Some((GROUP_TOPIC, 0)),
            Subject::Transactions => Some((TRANSACTION_TOPIC, 0)),
        };
        Box::pin(self.clone().exchange_about(partition, frame))
    }
}

impl Brokers {
    async fn exchange_about(
        self,
        partition: Option<(&'static str, i32)>,
        frame: Bytes,
    ) -> Option<Bytes> {
        let any = 1 + self.random.below(NODES as u64) as i32;
        let is_lost = self.random.below(10) == 0;
        let leader = partition.and_then(|(topic, partition)| {
            self.image().partition(topic, partition).and_then(|partition| partition.leader)
        });
        let node = leader.filter(|_| !is_lost).map_or(any, |leader| leader.0);
        let [key, version] = [4, 6].map(|at| i16::from_be_bytes([frame[at], frame[at + 1]]));
        let answer = within(PATIENCE, async {
            let connecting = self.transport.connect(format!("node{node}"), BROKER_PORT);
            connecting.await.ok()?.exchange(frame).await.ok()
        });
        let answer = answer.await.flatten()?;
        // As with Apache Kafka, a leader that does not know yet that it was replaced refuses batches
        // by its old sequence numbers. What it acknowledges counts.
        if key == Api::Produce.key() && leader != Some(BrokerId(node)) {
            let response: ProduceResponse = decode(1, version, answer.clone());
            return (response.responses[0].partition_responses[0].error_code == 0)
                .then_some(answer);
        }
        Some(answer)
    }
}

/// Creates the topics that clients use, until all exist.
pub async fn create_topics(connection: Connection) {
    while !create(&connection, Kind::ALL.map(|kind| (kind.topic().to_owned(), kind))).await {
        sleep(Duration::from_millis(500)).await;
    }
}

/// Returns false if the topics may not exist.
async fn create(connection: &Connection, topics: impl IntoIterator<Item = (String, Kind)>) -> bool {
    let topic = |(name, kind): (String, Kind)| {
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
            name: name.into(),
            num_partitions: PARTITIONS,
            replication_factor: 3,
            configs: small.into_iter().chain([of_kind]).map(setting).collect(),
            ..Default::default()
        }
    };
    let topics = topics.into_iter().map(topic).collect();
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
) {
    for number in 0.. {
        around.rest(15_000).await;
        let name = format!("more-{number}");
        if create(&connection, [(name.clone(), Kind::Kept)]).await {
            around.note(&connection, format!("{name} is created"));
            topics.lock().created.push(name);
        }
        let unwanted = if around.random.below(3) == 0 { topics.lock().created.pop() } else { None };
        if let Some(name) = unwanted {
            let is_certain = loop {
                match delete(&connection, &name).await {
                    Some(ErrorCode::None) => break true,
                    // A controller that stood still while it was replaced does not know new topics.
                    Some(ErrorCode::UnknownTopicOrPartition) => break false,
                    _ => around.rest(1000).await,
                }
            };
            around.note(&connection, format!("{name} is deleted: {is_certain}"));
            topics.lock().deleted.extend(is_certain.then_some(name));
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

/// Reassigns partitions to two or three brokers, cancels that, and elects preferred leaders.
pub async fn move_replicas(connection: Connection, around: Surroundings) {
    let internal = [(GROUP_TOPIC, 0), (TRANSACTION_TOPIC, 0)];
    let all: Vec<_> =
        places().map(|(kind, number)| (kind.topic(), number)).chain(internal).collect();
    let random = &around.random;
    loop {
        around.rest(6000).await;
        if random.below(3) == 0 {
            let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
            let _: Option<ElectLeadersResponse> = connection.call(2, &request).await;
            continue;
        }
        let &(name, partition_index) = pick(random, &all);
        let brokers = (1..=NODES).cycle().skip(random.below(NODES as u64) as usize);
        let replicas = pick(random, &[None, Some(2), Some(2), Some(3), Some(3)])
            .map(|count| brokers.take(count).collect());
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
        for place in places() {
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
