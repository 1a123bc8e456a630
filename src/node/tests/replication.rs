//! A whole broker whose partition a second one follows over TCP.

use std::path::Path;

use ottla_metadata::cluster::{
    ClusterDelta, ClusterImage, ConfigResource, Endpoint as Registered, ResourceType,
    SecurityProtocol, features,
};
use ottla_metadata::controller::{
    AlterSettings, BrokerHeartbeat, CreateTopic, CreateTopics, IncrementalAlterConfigs,
    RegisterBroker, SettingChange,
};
use ottla_network::client::Tcp;
use ottla_network::test_client::Client;
use ottla_node::log_configs::LogConfigs;
use ottla_node::replication;
use ottla_partition::replication::ReplicaFetchers;
use ottla_partition::table::{PartitionTable, Surroundings};
use ottla_partition::{Acks, CommitError, PartitionError};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log::ProducerContext;
use ottla_system::sys::clock::{SystemClock, sleep, within};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, LeaderEpoch, Timestamp};

use super::super::*;
use super::until;

const SECOND: BrokerId = BrokerId(2);
const TOPIC: &str = "copied";

fn config(dir: &Path, id: &str) -> Config {
    let overrides = [
        ("log.dirs", dir.to_str().unwrap()),
        ("node.id", id),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("replica.lag.time.max.ms", "400"),
        ("replica.fetch.wait.max.ms", "100"),
        // One batch at a time.
        ("replica.fetch.max.bytes", "1"),
    ];
    Config::from_overrides(&overrides).unwrap()
}

fn platform() -> Platform {
    Platform {
        disk: RealDisk::shared(),
        clock: SystemClock::shared(),
        random: Random::from_seed(2),
        boot_id: None,
        descriptors: 1000,
        transport: Arc::new(Tcp),
        secure: Default::default(),
        remote_store: None,
    }
}

/// The replicas of a broker without listeners.
struct Second {
    table: PartitionTable,
    fetchers: ReplicaFetchers,
    applied: Arc<ClusterImage>,
    epoch: i64,
}

impl Second {
    /// Registers the broker with the controller of `first`.
    async fn start(dir: &Path, first: &Broker) -> Self {
        let platform = platform();
        let config = config(dir, "2");
        let store = ottla_node::open_storage(&config, &platform).unwrap();
        let parts = &first.core.parts;
        let endpoint = Registered {
            listener: "PLAINTEXT".into(),
            host: "127.0.0.1".into(),
            port: 1,
            security_protocol: SecurityProtocol::Plaintext,
        };
        let registration = RegisterBroker {
            id: SECOND,
            cluster_id: parts.cluster_id.clone(),
            incarnation_id: platform.random.uuid(),
            endpoints: vec![endpoint],
            features: features::supported(),
            rack: None,
            directories: store.online().map(|directory| directory.id()).collect(),
            previous_epoch: -1,
        };
        let epoch = parts.controller.submit(registration).await.unwrap();
        let image = parts.controller.image();
        let config = Arc::new(config);
        storage::load(&store, &config, &image).unwrap();
        let (settings, configs) = (config.clone(), LogConfigs::default());
        let table = PartitionTable::new(Surroundings {
            local: SECOND,
            store,
            log_configs: Box::new(move |image, topic| configs.get(&settings, image, topic)),
            max_lag: Duration::from_secs(30),
            clock: platform.clock.clone(),
        });
        let fetchers = replication::fetchers(&config, &platform);
        let applied = Arc::new(ClusterImage::empty(""));
        let second = Self { table, fetchers, applied, epoch };
        second.beat(first, false).await;
        second
    }

    async fn beat(&self, first: &Broker, want_fence: bool) {
        let controller = &first.core.parts.controller;
        let heartbeat = BrokerHeartbeat {
            id: SECOND,
            epoch: self.epoch,
            metadata_offset: controller.image().offset,
            want_fence,
            want_shut_down: false,
            offline_directories: Vec::new(),
            cordoned_directories: None,
        };
        controller.submit(heartbeat).await.unwrap();
    }

    /// Applies the present metadata.
    fn follow(&mut self, first: &Broker) {
        let image = first.core.parts.controller.image();
        let delta = ClusterDelta::between(&self.applied, &image);
        self.table.apply(&delta, &image);
        self.fetchers.apply(&delta, &image, &self.table);
        self.applied = image;
    }
}

/// Produces a record, and waits until two replicas have it.
async fn produce(broker: &Broker, acks: Acks) {
    let partition = broker.core.parts.partitions.get(TOPIC, 0).unwrap();
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(1_000), None, Some(b"record"));
    let context = ProducerContext::of(AppendOrigin::Client);
    let records = builder.build().unwrap();
    let append = || partition.append_in(LeaderEpoch::NONE, &records, &context, acks);
    let mut appended = append();
    // On a busy machine the follower may be late for a moment, and clients try again.
    while matches!(appended, Err(PartitionError::NotEnoughReplicas { .. })) {
        sleep(Duration::from_millis(10)).await;
        appended = append();
    }
    let required = appended.unwrap().required;
    if acks == Acks::All {
        let committed = within(Duration::from_secs(20), partition.committed(required)).await;
        assert_ne!(committed.unwrap(), Err(CommitError::NotLeaderOrFollower));
    }
}

async fn throttle(broker: &Broker, kind: ResourceType, name: &str, key: &str, value: &str) {
    let changes = vec![(key.to_owned(), SettingChange::Set(value.to_owned()))];
    let alteration = AlterSettings { resource: ConfigResource::new(kind, name), changes };
    let controller = &broker.core.parts.controller;
    let altered = controller
        .submit(IncrementalAlterConfigs { resources: vec![alteration], validate_only: false })
        .await;
    altered.unwrap().into_iter().for_each(Result::unwrap);
    let offset = controller.image().offset;
    let mut applied = broker.core.parts.image.subscribe();
    applied.wait_for(|image| image.offset >= offset).await.unwrap();
}

/// Creates a topic with one partition, which the first broker leads and the second one follows.
async fn create(name: &str, first: &Broker, second: &mut Second) {
    let topic = CreateTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, vec![BrokerId(1), SECOND])],
        settings: vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))],
    };
    let created = first
        .core
        .parts
        .controller
        .submit(CreateTopics { topics: vec![topic], validate_only: false })
        .await
        .unwrap();
    created.into_iter().for_each(|result| drop(result.unwrap()));
    while first.core.parts.partitions.get(name, 0).is_err() {
        sleep(Duration::from_millis(1)).await;
    }
    second.follow(first);
}

fn in_sync(image: &ClusterImage) -> usize {
    image.partition(TOPIC, 0).map_or(0, |partition| partition.isr.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_broker_follows_leaves_the_isr_and_joins_it_again() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Broker::start(config(one.path(), "1")).await.unwrap();
    let mut second = Second::start(two.path(), &first).await;
    create(TOPIC, &first, &mut second).await;
    for _ in 0..10 {
        produce(&first, Acks::All).await;
    }

    second.fetchers.stop();
    for _ in 0..3 {
        produce(&first, Acks::Leader).await;
    }
    until(&first, |image| in_sync(image) == 1).await;
    // The second of the three fetches has to wait for minutes.
    throttle(&first, ResourceType::Topic, TOPIC, "leader.replication.throttled.replicas", "*")
        .await;
    throttle(&first, ResourceType::Broker, "1", "leader.replication.throttled.rate", "1").await;
    second.fetchers = replication::fetchers(&config(two.path(), "2"), &platform());
    second.applied = Arc::new(ClusterImage::empty(""));
    second.follow(&first);
    sleep(Duration::from_millis(300)).await;
    assert_eq!(in_sync(&first.core.parts.controller.image()), 1);
    throttle(&first, ResourceType::Broker, "1", "leader.replication.throttled.rate", "9999999")
        .await;
    until(&first, |image| in_sync(image) == 2).await;
    produce(&first, Acks::All).await;

    let leader = first.core.parts.partitions.get(TOPIC, 0).unwrap();
    let follower = second.table.get(TOPIC, 0).unwrap();
    while follower.offsets().high_watermark < leader.offsets().high_watermark {
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(follower.offsets(), leader.offsets());
    second.fetchers.stop();
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_of_an_idle_partition_joins_the_isr_when_its_broker_is_unfenced() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let overrides = [
        ("log.dirs", one.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ];
    let first = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
    let mut second = Second::start(two.path(), &first).await;
    create(TOPIC, &first, &mut second).await;
    produce(&first, Acks::All).await;
    second.beat(&first, true).await;
    until(&first, |image| in_sync(image) == 1).await;
    second.beat(&first, false).await;
    // The periodic check comes after 15 seconds.
    let joined = until(&first, |image| in_sync(image) == 2);
    assert!(within(Duration::from_secs(5), joined).await.is_some());
    second.fetchers.stop();
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_counts_for_a_partition_that_the_leader_gets_while_it_waits() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Broker::start(config(one.path(), "1")).await.unwrap();
    let mut second = Second::start(two.path(), &first).await;
    second.fetchers.stop();
    second.beat(&first, true).await;
    create(TOPIC, &first, &mut second).await;
    let topics = [TOPIC, "later"].map(|name| FetchTopic {
        topic: name.into(),
        partitions: vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }],
        ..Default::default()
    });
    let (replica_id, topics) = (SECOND.0, topics.to_vec());
    let request = FetchRequest {
        replica_id,
        topics,
        min_bytes: 1,
        max_wait_ms: 20_000,
        ..Default::default()
    };
    let mut client = Client::connect(first.addresses()[0]);
    let fetch = tokio::task::spawn_blocking(move || client.call::<_, FetchResponse>(12, &request));
    let meanwhile = async {
        create("later", &first, &mut second).await;
        produce(&first, Acks::Leader).await;
    };
    tokio::join!(fetch, meanwhile).0.unwrap();
    second.beat(&first, false).await;
    until(&first, |image| image.partition("later", 0).unwrap().isr.len() == 2).await;
    first.stop().await;
}
