//! Actions that change cluster metadata: the reset, and the move of a leader.
//!
//! They run on the active controller, and then wait until the other brokers show the change.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Config, keys};
use ottla_coordinator::GROUP_TOPIC;
use ottla_coordinator::share::SHARE_STATE_TOPIC;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_groups::Quoted;
use ottla_metadata::cluster::{ClusterImage, PartitionRegistration, Topic};
use ottla_metadata::controller::{
    AlterReassignments, CreateTopic, CreateTopics, DeleteTopics, ElectLeaders, ElectionKind,
    PartitionRef, Reassignment, Results, TopicRef, is_moving,
};
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::hash::HashSet;
use ottla_system::sys::tasks::blocking;
use ottla_tiering::record::METADATA_TOPIC as REMOTE_METADATA_TOPIC;
use ottla_types::{BrokerId, Sort as _, SortedSet, TopicId};
use tokio::task::JoinSet;
use tracing::info;

use super::{FaultError, PEER_TIMEOUT, RETRY_DELAY, ResetKind, applied, choices, in_time};
use crate::BrokerParts;
use crate::seed::is_seeded_controller;

const NO_QUORUM: &str = "the controllers have no majority";

/// How long the move of a leader waits for a replica that is not in sync yet.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of topics in one deletion; the controller limits the records of a command.
pub const TOPICS_PER_DELETION: usize = 5000;
/// The same for a creation, which has a record for each partition and setting.
pub const TOPICS_PER_CREATION: usize =
    ottla_metadata::controller::RehearseSeed::TOPICS_PER_CREATION;

/// Where a schema registry that runs alone, also Confluent's, has its schemas by default.
const DEFAULT_SCHEMAS_TOPIC: &str = "_schemas";

impl ResetKind {
    /// Fails unless this node can begin such a reset.
    pub async fn check(self, parts: &BrokerParts) -> Result<(), FaultError> {
        if self == Self::Whole && !parts.config.current().get(keys::DELETE_TOPIC_ENABLE) {
            let text = "A reset deletes topics, which delete.topic.enable=false forbids.";
            return Err(FaultError::Conflict(text.to_owned()));
        }
        if is_seeded_controller(parts) {
            let text = "A node that is only a controller cannot load the seed again, so it resets nothing.";
            return Err(FaultError::Conflict(text.to_owned()));
        }
        in_time(NO_QUORUM, check_active(parts)).await
    }
}

/// Deletes all topics but those of `survives_reset` and `spared`, and creates `topics` again.
///
/// Groups, transactions and share state end with their internal topics, which the next client that
/// needs them creates again. After a crash in between, the next start creates the missing topics.
pub async fn reset(
    parts: &Arc<BrokerParts>,
    topics: &[TopicAtStart],
    spared: &SortedSet<String>,
) -> Result<(), FaultError> {
    in_time(NO_QUORUM, async {
        let (mut deleted, mut created) = (HashSet::default(), HashSet::default());
        // Repeated if a client has created one of the topics first, with other settings.
        loop {
            check_active(parts).await?;
            match replace_topics(parts, topics, spared, &mut deleted, &mut created).await {
                Ok(()) => break,
                Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
                Err(error) => check_retriable(&error).await?,
            }
        }
        let is_visible = move |seen: &MetadataResponse| {
            let ids = || seen.topics.iter().map(|topic| &topic.topic_id);
            !ids().any(|id| deleted.contains(id))
                && ids().filter(|id| created.contains(*id)).count() == created.len()
        };
        everywhere(parts, None, Arc::new(is_visible)).await;
        // Otherwise thousands of resets would fill the disk within `file.delete.delay.ms`.
        let store = Arc::clone(&parts.log_store);
        drop(blocking(move || store.remove_deleted_now()));
        info!("Reset to the topics at start, on demand");
        Ok(())
    })
    .await
}

/// `[P]` True for the topics that describe something which a reset cannot reach.
///
/// | topic | why it stays |
/// |---|---|
/// | the registry's | serializers cache ids and do not register again, so each id must stay readable |
/// | tiered storage's | it is the only list of the objects that the deleted topics have in the store |
pub fn survives_reset(config: &Config, topic: &str) -> bool {
    [DEFAULT_SCHEMAS_TOPIC, REMOTE_METADATA_TOPIC].contains(&topic)
        || topic == config.get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC)
}

async fn replace_topics(
    parts: &BrokerParts,
    at_start: &[TopicAtStart],
    spared: &SortedSet<String>,
    deleted: &mut HashSet<TopicId>,
    created: &mut HashSet<TopicId>,
) -> Result<(), ApiError> {
    let (config, image) = (parts.config.current(), parts.controller.image());
    let mut old: Vec<_> = image.topics.values().collect();
    let stays = |name: &str| survives_reset(&config, name) || spared.contains(name);
    old.retain(|topic| !stays(&topic.name));
    // Transactions end first, so that they write no markers to the new topics.
    old.order_by_key(|topic| !is_internal(&topic.name));
    deleted.extend(old.iter().map(|topic| topic.id));
    created.clear();
    for topics in old.chunks(TOPICS_PER_DELETION) {
        let ids = topics.iter().map(|topic| TopicRef::Id(topic.id)).collect();
        // The only error for a single topic is that it has been deleted already.
        parts.controller.submit(DeleteTopics(ids)).await?;
    }
    let mut wanted: Vec<_> = at_start.iter().map(CreateTopic::from).collect();
    wanted.retain(|topic| !stays(&topic.name) || image.topic(&topic.name).is_none());
    create_topics(parts, wanted, created).await
}

/// Creates those of the topics at start that a test has deleted.
pub(super) async fn restore_topics_at_start(
    parts: &BrokerParts,
    at_start: &[TopicAtStart],
) -> Result<(), FaultError> {
    loop {
        check_active(parts).await?;
        let image = parts.controller.image();
        let mut wanted: Vec<_> = at_start.iter().map(CreateTopic::from).collect();
        wanted.retain(|topic| image.topic(&topic.name).is_none());
        match create_topics(parts, wanted, &mut HashSet::default()).await {
            Ok(()) => return Ok(()),
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => sleep(RETRY_DELAY).await,
            Err(error) => check_retriable(&error).await?,
        }
    }
}

async fn create_topics(
    parts: &BrokerParts,
    wanted: Vec<CreateTopic>,
    created: &mut HashSet<TopicId>,
) -> Result<(), ApiError> {
    let mut results = Vec::new();
    for topics in wanted.chunks(TOPICS_PER_CREATION) {
        let command = CreateTopics { topics: topics.to_vec(), validate_only: false };
        results.extend(parts.controller.submit(command).await?);
    }
    for result in results {
        match result {
            Ok(topic) => _ = created.insert(topic.id),
            // The broker has started without it, too.
            Err(error)
                if error.code == ErrorCode::InvalidReplicationFactor
                    && !parts.config.current().has_quorum_settings() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Makes the replica on node `to` the leader, or else the next one that is in sync, and returns its
/// node. It becomes the preferred leader, so that the controller does not move the leadership back.
pub async fn move_leader(
    parts: &Arc<BrokerParts>,
    topic: &str,
    partition: i32,
    to: Option<i32>,
) -> Result<i32, FaultError> {
    in_time(NO_QUORUM, async {
        let at = PartitionRef { topic: topic.into(), partition };
        let mut to = to.map(BrokerId);
        let patience_ends = parts.clock.monotonic() + CATCH_UP_TIMEOUT;
        let leader = loop {
            check_active(parts).await?;
            let image = parts.controller.image();
            let registration = find_partition(&image, &at)?;
            let leader = match successor(&image, &at, registration, to) {
                Err(FaultError::Conflict(_))
                    if is_catching_up(&image, registration)
                        && parts.clock.monotonic() < patience_ends =>
                {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                leader => *to.insert(leader?),
            };
            match elect(parts, &at, registration, leader).await {
                Ok(()) => break leader,
                Err(error) => check_retriable(&error).await?,
            }
        };
        let is_visible = move |seen: &MetadataResponse| {
            let mut partitions = seen.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|it| it.partition_index == partition && it.leader_id == leader.0)
        };
        everywhere(parts, Some(topic), Arc::new(is_visible)).await;
        info!("Moved the leader of {topic}-{partition} to node {leader} on demand");
        Ok(leader.0)
    })
    .await
}

/// True if a replica on a running broker is not in sync, as just after a restart.
fn is_catching_up(image: &ClusterImage, registration: &PartitionRegistration) -> bool {
    let mut behind = registration.replicas.iter().filter(|id| !registration.isr.contains(id));
    behind.any(|id| image.broker(*id).is_some_and(|broker| broker.is_active()))
}

fn successor(
    image: &ClusterImage,
    PartitionRef { topic, partition }: &PartitionRef,
    registration: &PartitionRegistration,
    wanted: Option<BrokerId>,
) -> Result<BrokerId, FaultError> {
    let PartitionRegistration { replicas, isr, leader, .. } = registration;
    let list = |ids: &[BrokerId]| choices(ids.iter().map(ToString::to_string));
    let can_lead =
        |id: &BrokerId| isr.contains(id) && image.broker(*id).is_some_and(|it| it.is_active());
    let conflict = |text: String| {
        let text = format!("Partition {topic}-{partition} {text}; in sync: {}.", list(isr));
        Err(FaultError::Conflict(text))
    };
    // In turn, so that repeated moves reach all replicas.
    let others = replicas.iter().copied().filter(|id| Some(*id) != *leader && can_lead(id));
    match wanted.or_else(|| others.min_by_key(|id| (Some(*id) < *leader, *id))) {
        _ if is_moving(registration) => conflict("is being reassigned".to_owned()),
        None => conflict("has no other replica that can lead".to_owned()),
        Some(id) if !replicas.contains(&id) => Err(FaultError::NotFound(format!(
            "Partition {topic}-{partition} has no replica on node {id}, but on: {}.",
            list(replicas)
        ))),
        Some(id) if !can_lead(&id) => conflict(format!("cannot be led by node {id} now")),
        Some(id) => Ok(id),
    }
}

async fn elect(
    parts: &BrokerParts,
    at: &PartitionRef,
    registration: &PartitionRegistration,
    leader: BrokerId,
) -> Result<(), ApiError> {
    let only = |results: Results<()>| results.into_iter().collect::<Result<(), _>>();
    let mut replicas = registration.replicas.clone();
    replicas.order_by_key(|id| *id != leader);
    let reordered = vec![Reassignment { at: at.clone(), replicas: Some(replicas) }];
    only(
        parts
            .controller
            .submit(AlterReassignments { wanted: reordered, may_change_factor: false })
            .await?,
    )?;
    match only(
        parts
            .controller
            .submit(ElectLeaders { kind: ElectionKind::Preferred, partitions: vec![at.clone()] })
            .await?,
    ) {
        Err(error) if error.code == ErrorCode::ElectionNotNeeded => Ok(()),
        elected => elected,
    }
}

/// Waits until there is an active controller, and fails if it is another node.
async fn check_active(parts: &BrokerParts) -> Result<(), FaultError> {
    while !parts.controller.is_active() {
        if let Some(node) = parts.controller.leader().filter(|node| *node != parts.node_id) {
            return Err(FaultError::other_node(node, "the active controller"));
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

async fn check_retriable(error: &ApiError) -> Result<(), FaultError> {
    if !matches!(error.code, ErrorCode::NotController | ErrorCode::RequestTimedOut) {
        return Err(FaultError::Conflict(format!("The controller refuses it: {error}")));
    }
    sleep(RETRY_DELAY).await;
    Ok(())
}

type IsVisible = Arc<dyn Fn(&MetadataResponse) -> bool + Send + Sync>;

/// Waits until this node has applied the change, and the metadata of all other brokers show it: those
/// of one topic, or of all. A broker that does not respond is not waited for.
async fn everywhere(parts: &Arc<BrokerParts>, topic: Option<&str>, is_visible: IsVisible) {
    let image = parts.controller.image();
    let named = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: topic.map(|name| vec![named(name)]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let mut others = JoinSet::new();
    for id in image.unfenced_brokers().map(|it| it.id).filter(|id| *id != parts.node_id) {
        let (parts, image) = (Arc::clone(parts), Arc::clone(&image));
        let (request, is_visible) = (request.clone(), Arc::clone(&is_visible));
        others.spawn(async move {
            let ask = || within(PEER_TIMEOUT, parts.other_brokers.call(&image, id, &request));
            while ask().await.flatten().is_some_and(|seen| !is_visible(&seen)) {
                sleep(RETRY_DELAY).await;
            }
        });
    }
    applied(parts, image.offset).await;
    // A later change can hide this one for good.
    within(5 * PEER_TIMEOUT, others.join_all()).await;
}

pub fn is_internal(topic: &str) -> bool {
    [GROUP_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC].contains(&topic)
}

pub(super) fn find_topic<'a>(
    image: &'a ClusterImage,
    name: &str,
) -> Result<&'a Arc<Topic>, FaultError> {
    image.topic(name).ok_or_else(|| {
        let names = image.topics.values().map(|topic| topic.name.to_string());
        let known = choices(names.filter(|name| !is_internal(name)));
        FaultError::NotFound(format!("There is no topic {}; there are: {known}.", Quoted(name)))
    })
}

fn find_partition<'a>(
    image: &'a ClusterImage,
    at: &PartitionRef,
) -> Result<&'a PartitionRegistration, FaultError> {
    let topic = find_topic(image, &at.topic)?;
    topic.partition(at.partition).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
        let text = format!("Topic {name} has no partition {}, but 0 to {last}.", at.partition);
        FaultError::NotFound(text)
    })
}
