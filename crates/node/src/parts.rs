//! Builds the parts of a broker from its settings.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::events::Observer;
use ottla_broker::faults::FaultState;
use ottla_broker::members::Members;
use ottla_broker::metrics::RequestMetrics;
use ottla_broker::reset::ResetState;
use ottla_broker::share::persister::Persister;
use ottla_broker::tiering::Tiering;
use ottla_broker::{
    AnnouncedOffsets, BrokerParts, FetchSessions, LargeRequests, MarkerWriter, MetadataAnswers,
    OtherBrokers, ProducerIds, Quotas, RefusedFirstBatches,
};
use ottla_config::{Config, RuntimeConfig, keys};
use ottla_coordinator::group::GroupConfig;
use ottla_coordinator::transaction::{TransactionConfig, TransactionMachine};
use ottla_coordinator::{GroupCoordinator, GroupEnvironment, TransactionCoordinator};
use ottla_diagnostics::Diagnostics;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::Controller;
use ottla_partition::moves::{MoveLimits, Moves};
use ottla_partition::replication::isr_requests::IsrRequests;
use ottla_partition::table::{PartitionTable, Surroundings};
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::watch;
use ottla_types::BrokerId;
use tokio::runtime::Handle;
use uuid::Uuid;

use super::log_configs::LogConfigs;
use super::storage::Platform;
use super::{directories, replication};

pub fn parts(
    settings: &RuntimeConfig,
    store: &Arc<LogStore>,
    controller: &Controller,
    moves: Arc<Moves>,
    incarnation_id: Uuid,
    platform: &Platform,
) -> BrokerParts {
    let config = settings.current();
    let node_id = BrokerId(config.node().id);
    let sessions = config.get(keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS);
    let applied = watch::Sender::new(Arc::new(ClusterImage::empty(store.cluster_id())));
    let partitions = partitions(node_id, settings, store, platform);
    let members = Members::new(&config, platform.clock.clone());
    let diagnostics = Diagnostics::new(settings, &members, &platform.clock);
    let groups = groups(settings, controller.watch(), diagnostics.clone(), &members, platform);
    let producer_ids = Arc::new(ProducerIds::new(node_id, controller.clone(), applied.subscribe()));
    let timeout = config.millis(keys::REQUEST_TIMEOUT_MS);
    let listener = config.node().inter_broker_listener.clone();
    let other_brokers =
        Arc::new(OtherBrokers::new(node_id, listener, platform.to_brokers(), timeout));
    let markers = Arc::new(MarkerWriter {
        other_brokers: other_brokers.clone(),
        partitions: partitions.clone(),
        groups: groups.clone(),
        image: applied.subscribe(),
        timeout,
        clock: platform.clock.clone(),
    });
    let clock = platform.clock.clone();
    let (images, others) = (applied.subscribe(), other_brokers.clone());
    let share_state = Persister::new(settings.clone(), controller.clone(), images, others, clock);
    let remote_store = platform.remote_store.clone();
    BrokerParts {
        node_id,
        cluster_id: store.cluster_id().into(),
        config: settings.clone(),
        image: applied,
        controller: controller.clone(),
        authorizer: Default::default(),
        tls: Default::default(),
        seed: Default::default(),
        seeded: Default::default(),
        resets: config.get(keys::OTTLA_FAULTS_ENABLE).then(ResetState::default),
        partitions,
        replica_fetchers: replication::fetchers(&config, platform),
        incarnation_id,
        isr_requests: IsrRequests::default(),
        log_store: store.clone(),
        moves,
        tiering: remote_store.map(|it| Tiering::new(it, settings, &platform.clock)),
        fetch_sessions: FetchSessions::new(sessions.max(0) as usize, platform.random.clone()),
        groups,
        members,
        transactions: transactions(node_id, &config, &producer_ids, &markers, platform),
        share_state: Arc::new(share_state),
        markers,
        other_brokers,
        last_heartbeats: Arc::default(),
        successors: Arc::default(),
        producer_ids,
        refused_first_batches: RefusedFirstBatches::default(),
        announced_offsets: AnnouncedOffsets::default(),
        large_requests: LargeRequests::default(),
        shares: Arc::default(),
        down_conversions: Default::default(),
        quotas: Quotas::new(&config),
        telemetry: Default::default(),
        services: Default::default(),
        faults: FaultState::of(&config, diagnostics.recorder.clone()),
        is_observed: diagnostics.is_on(),
        observer: diagnostics,
        refusal_log: Default::default(),
        requests: RequestMetrics::default(),
        metadata_answers: MetadataAnswers::default(),
        clock: platform.clock.clone(),
        random: platform.random.clone(),
    }
}

fn partitions(
    node_id: BrokerId,
    settings: &RuntimeConfig,
    store: &Arc<LogStore>,
    platform: &Platform,
) -> Arc<PartitionTable> {
    let (of_topics, configs) = (settings.clone(), LogConfigs::default());
    Arc::new(PartitionTable::new(Surroundings {
        local: node_id,
        store: store.clone(),
        log_configs: Box::new(move |image, topic| configs.get(&of_topics.current(), image, topic)),
        max_lag: settings.current().millis(keys::REPLICA_LAG_TIME_MAX_MS),
        clock: platform.clock.clone(),
    }))
}

fn groups(
    settings: &RuntimeConfig,
    images: watch::Receiver<Arc<ClusterImage>>,
    observer: Arc<dyn Observer>,
    members: &Arc<Members>,
    platform: &Platform,
) -> GroupCoordinator {
    let node_id = BrokerId(settings.current().node().id);
    let members = Arc::clone(members);
    let observer = Box::new(move |group, event| observer.group(&group, event));
    let (current, newest) = (settings.clone(), images.clone());
    // The stored metadata has a say in the retention of offsets, and is read before a shard is loaded.
    let config = move || GroupConfig::of(&current.current());
    let environment = GroupEnvironment::new(
        move || newest.borrow().clone(),
        settings.clone(),
        observer,
        Box::new(move |group, member| members.keeps(group, member)),
    );
    let topic_id = move |name: &str| images.borrow().topic(name).map(|topic| topic.id);
    GroupCoordinator::of_groups(node_id, config, environment, topic_id, platform.clock.clone())
}

fn transactions(
    node: BrokerId,
    config: &Config,
    producer_ids: &Arc<ProducerIds>,
    markers: &Arc<MarkerWriter>,
    platform: &Platform,
) -> TransactionCoordinator {
    let (config, cluster) = (TransactionConfig::of(config), producer_ids.clone());
    let new_machine = move || TransactionMachine::new(config.clone(), cluster.clone());
    let markers = markers.clone();
    TransactionCoordinator::new(
        node,
        Box::new(new_machine),
        Box::new(move |due, epoch, shard| {
            let markers = markers.clone();
            Box::pin(async move { markers.finish(due, epoch, shard).await })
        }),
        platform.clock.clone(),
    )
}

pub fn moves(
    settings: &RuntimeConfig,
    platform: &Platform,
    store: &Arc<LogStore>,
    controller: &Controller,
    control: &Handle,
) -> Arc<Moves> {
    let config = settings.current();
    let threads = config.get(keys::NUM_REPLICA_ALTER_LOG_DIRS_THREADS);
    let threads = threads.and_then(|threads| usize::try_from(threads).ok());
    let limits = MoveLimits {
        threads: threads.unwrap_or_else(|| store.directories().len()),
        piece: usize::try_from(config.get(keys::REPLICA_FETCH_MAX_BYTES)).unwrap_or(1).max(1),
        // Without a pause, a move that waits for a repair would spin.
        backoff: config.millis(keys::REPLICA_FETCH_BACKOFF_MS).max(Duration::from_millis(1)),
    };
    let node = BrokerId(config.node().id);
    let tell = directories::reporter(controller.clone(), node, control.clone());
    let settings = settings.clone();
    let per_second = Box::new(move || {
        settings.current().get(keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND)
    });
    Moves::new(store.clone(), limits, per_second, platform.clock.clone(), tell)
}
