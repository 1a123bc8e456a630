//! The action that moves the leader of a partition, and the look-up of topics for all actions.
//!
//! The move runs on the active controller, and then waits until the other brokers show the change.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::Quoted;
use ottla_metadata::cluster::{ClusterImage, PartitionRegistration, Topic, is_internal_topic};
use ottla_metadata::controller::{
    AlterReassignments, ElectLeaders, ElectionKind, PartitionRef, Reassignment, Results, is_moving,
};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::clock::sleep;
use ottla_types::{BrokerId, Sort as _};
use tracing::info;

use super::{FaultError, choices};
use crate::BrokerParts;
use crate::on_demand::{
    NO_QUORUM, RETRY_DELAY, check_active, check_retriable, in_time, wait_until_visible,
};

/// How long the move of a leader waits for a replica that is not in sync yet.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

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
        wait_until_visible(parts, Some(topic), Arc::new(is_visible)).await;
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

pub fn find_topic<'a>(image: &'a ClusterImage, name: &str) -> Result<&'a Arc<Topic>, FaultError> {
    image.topic(name).ok_or_else(|| {
        let names = image.topics.values().map(|topic| topic.name.to_string());
        let known = choices(names.filter(|name| !is_internal_topic(name)));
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
