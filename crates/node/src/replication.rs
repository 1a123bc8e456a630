//! Connects the replication of partitions with the controller.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_config::{Config, keys};
use ottla_metadata::cluster::{ClusterDelta, ClusterImage, LeaderRecoveryState};
use ottla_metadata::controller::{AlterPartition, AlteredPartition};
use ottla_partition::isr::IsrAnswer;
use ottla_partition::replicas::NO_BROKER_EPOCH;
use ottla_partition::replication::isr_requests::{IsrAnswers, IsrRequest};
use ottla_partition::replication::{FetchSettings, ReplicaFetchers};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::BrokerId;

use super::storage::Platform;

/// The fetchers of this node, which begin with its metadata.
pub fn fetchers(config: &Config, platform: &Platform) -> ReplicaFetchers {
    let number = |key| config.get(key);
    let settings = FetchSettings {
        fetchers: number(keys::NUM_REPLICA_FETCHERS).unsigned_abs(),
        max_wait_ms: number(keys::REPLICA_FETCH_WAIT_MAX_MS),
        min_bytes: number(keys::REPLICA_FETCH_MIN_BYTES),
        max_bytes: number(keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
        partition_max_bytes: number(keys::REPLICA_FETCH_MAX_BYTES),
        backoff: config.millis(keys::REPLICA_FETCH_BACKOFF_MS),
        timeout: config.millis(keys::REPLICA_SOCKET_TIMEOUT_MS),
    };
    let node = config.node();
    let listener = node.inter_broker_listener.clone();
    let (transport, clock) = (platform.to_brokers(), Arc::clone(&platform.clock));
    ReplicaFetchers::new(BrokerId(node.id), listener, settings, transport, clock)
}

/// Applies changed metadata to the fetchers, after the partitions have applied them.
pub fn apply(parts: &BrokerParts, delta: &ClusterDelta, image: &ClusterImage) {
    if !delta.configs.is_empty() {
        let (config, throttles) = (parts.config.current(), parts.replica_fetchers.throttles());
        let (leader, follower) = (
            config.get(keys::LEADER_REPLICATION_THROTTLED_RATE),
            config.get(keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
        );
        throttles.leader.configure(leader, image, parts.node_id);
        throttles.follower.configure(follower, image, parts.node_id);
    }
    parts.replica_fetchers.apply(delta, image, &parts.partitions);
    // Followers of idle partitions may be able to join the ISR now, and no fetch would show it.
    if delta.brokers.is_empty() {
        let changed = delta.changed_partitions.iter();
        let here = changed.filter_map(|it| parts.partitions.get(&it.topic, it.partition).ok());
        parts.isr_requests.add(here);
    } else {
        parts.isr_requests.add(parts.partitions.online());
    }
}

/// How often the controller returns leadership to preferred replicas; `None` for never.
pub fn balance_interval(config: &Config) -> Option<Duration> {
    let seconds = config.get(keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS);
    let interval = Duration::from_secs(seconds.unsigned_abs().max(1));
    config.get(keys::AUTO_LEADER_REBALANCE_ENABLE).then_some(interval)
}

/// The command for a partition's request. A leader that was elected uncleanly has nothing to
/// recover, so it reports that it has recovered.
pub fn command(request: &IsrRequest) -> AlterPartition {
    AlterPartition {
        topic_id: request.topic_id,
        partition: request.partition,
        leader_epoch: request.change.leader_epoch,
        partition_epoch: request.change.partition_epoch,
        isr: request.change.isr.clone(),
        recovery: LeaderRecoveryState::Recovered,
        elects_complete_log: false,
    }
}

/// What the controller's answer means for the partition; `None` if the request must be repeated.
pub fn answer(result: Result<AlteredPartition, ApiError>) -> Option<IsrAnswer> {
    match result {
        Ok(altered) => Some(IsrAnswer::Changed {
            leader_epoch: altered.leader_epoch,
            partition_epoch: altered.partition_epoch,
            isr: altered.isr,
        }),
        Err(error) => match error.code {
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => {
                Some(IsrAnswer::Refused)
            }
            ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected => Some(IsrAnswer::Outdated),
            _ => None,
        },
    }
}

/// Sends the changes of in-sync replicas that partitions want to the controller, until it is
/// dropped.
pub async fn serve_isr_requests(parts: Arc<BrokerParts>) {
    let max_lag = parts.config.current().millis(keys::REPLICA_LAG_TIME_MAX_MS);
    let (controller, node) = (parts.controller.clone(), parts.node_id);
    let process = parts.incarnation_id;
    let send = move |requests: Vec<IsrRequest>| -> IsrAnswers {
        let controller = controller.clone();
        Box::pin(async move {
            let image = controller.image();
            let own = image.broker(node).filter(|own| own.incarnation_id == process);
            let epoch = own.map_or(NO_BROKER_EPOCH, |own| own.epoch);
            let commands = requests.iter().map(command).collect();
            match controller.alter_partitions(node, epoch, commands).await {
                Ok(results) => results.into_iter().map(answer).collect(),
                Err(error) => {
                    tracing::info!(%error, "the controller did not change in-sync replicas");
                    Vec::new()
                }
            }
        })
    };
    parts.isr_requests.serve(&parts.partitions, max_lag, &*parts.clock, &send).await;
}
