//! Confirms that this broker still coordinates a group before it returns stable offsets.
//!
//! A coordinator that is cut off from the controller does not know that it was replaced. It cannot
//! commit anything, but it has old offsets. An application that returns to them after an aborted
//! transaction processes records twice. So the other replicas are asked whether they know a newer
//! leader epoch, and the controller if too few of them answer. Apache Kafka 4.4 answers both
//! questions, but does not ask them.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::AlterPartition;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_system::sys::clock::{sleep, within};
use ottla_types::{BrokerId, LeaderEpoch, SortedMap, SortedSet, Timestamp};
use tokio::sync::mpsc;

use crate::RequestContext;
use crate::fetch::list_offsets::DEBUGGER;

/// After this time without enough answers, the leadership is [`Leadership::Unknown`].
const TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before each question to the controller. The replicas of a healthy cluster answer sooner.
const CONTROLLER_DELAY: Duration = Duration::from_millis(100);

/// The timestamp that stands for the start of a log.
const EARLIEST: i64 = -2;

/// The answers of a replica that knows the same epoch, or not even that one.
const NO_SUCCESSOR: [ErrorCode; 3] =
    [ErrorCode::None, ErrorCode::UnknownLeaderEpoch, ErrorCode::UnknownTopicOrPartition];

/// Whether this broker coordinated a shard when a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// No other broker had committed anything.
    Confirmed,
    /// Another broker leads, or there is a newer leader epoch.
    Lost,
    /// Either this broker is cut off, or the other replicas and the controller quorum are down.
    Unknown,
}

/// The results for the shards that one request has needed so far.
#[derive(Debug, Default)]
pub struct Confirmations(SortedMap<i32, Leadership>);

impl Confirmations {
    /// Finds out whether another broker has taken over the group.
    pub async fn confirm(&mut self, context: &RequestContext<'_>, group: &str) -> Leadership {
        let image = context.image();
        let count = image.topic(GROUP_TOPIC).map_or(0, |topic| topic.partitions.len());
        let Some(shard) = shard_of(group, count) else { return Leadership::Lost };
        if let Some(known) = self.0.get(&shard) {
            return *known;
        }
        let either = async {
            tokio::select! {
                biased;
                Some(known) = ask_replicas(context.broker, &image, shard) => known,
                known = ask_controller(context.broker, &image, shard) => known,
            }
        };
        let result = within(TIMEOUT, either).await.unwrap_or(Leadership::Unknown);
        *self.0.entry(shard).or_insert(result)
    }
}

/// The other replicas of a shard, and which of them may know a newer epoch.
#[derive(Debug)]
struct Witnesses {
    /// Those that have not confirmed this broker's epoch.
    silent: SortedSet<BrokerId>,
    has_confirmation: bool,
    /// Those that can be elected; `None` if any can.
    successors: Option<SortedSet<BrokerId>>,
    min_in_sync: usize,
}

impl Witnesses {
    /// `None` if this broker does not lead the shard in the epoch of the image.
    fn of(broker: &BrokerParts, image: &ClusterImage, shard: i32) -> Option<(Self, LeaderEpoch)> {
        // The shards of an image run before requests see it.
        let registration = image.partition(GROUP_TOPIC, shard)?;
        let (replicas, epoch) = (&registration.replicas, registration.leader_epoch);
        let partition = broker.partitions.get(GROUP_TOPIC, shard).ok()?;
        let successors = partition.possible_successors(epoch).ok()?;
        let all = replicas.iter().chain(successors.iter().flatten()).copied();
        let silent = all.filter(|replica| *replica != broker.node_id).collect();
        let staying = replicas.len().saturating_sub(registration.removing_replicas.len());
        let min_in_sync = partition.min_in_sync().min(staying);
        Some((Self { silent, has_confirmation: false, successors, min_in_sync }, epoch))
    }

    fn confirmed_by(&mut self, replica: BrokerId) {
        self.silent.remove(&replica);
        self.has_confirmation = true;
    }

    /// True if none of the silent replicas can lead, or if they are too few to commit a record. The
    /// latter needs a witness, because replicas and settings can change while this broker is cut off.
    fn suffice(&self) -> bool {
        self.successors.as_ref().unwrap_or(&self.silent).is_disjoint(&self.silent)
            || (self.has_confirmation && self.silent.len() < self.min_in_sync)
    }
}

/// `None` if too few replicas answer.
async fn ask_replicas(
    broker: &BrokerParts,
    image: &Arc<ClusterImage>,
    shard: i32,
) -> Option<Leadership> {
    let Some((mut witnesses, epoch)) = Witnesses::of(broker, image, shard) else {
        return Some(Leadership::Lost);
    };
    if witnesses.suffice() {
        return Some(Leadership::Confirmed);
    }
    let (sender, mut responses) = mpsc::unbounded_channel();
    for &replica in &witnesses.silent {
        let (others, image, sender) = (broker.other_brokers.clone(), image.clone(), sender.clone());
        // The slower calls go on in their tasks, because a dropped call closes its connection.
        tokio::spawn(async move {
            let request = question(shard, epoch);
            let call = others.call(&image, replica, &request);
            let error = within(TIMEOUT, call).await.flatten().and_then(|response| {
                ErrorCode::from_code(response.topics.first()?.partitions.first()?.error_code)
            });
            let _ = sender.send((replica, error));
        });
    }
    drop(sender);
    while !witnesses.suffice() {
        match responses.recv().await? {
            (_, Some(ErrorCode::FencedLeaderEpoch)) => return Some(Leadership::Lost),
            (replica, Some(error)) if NO_SUCCESSOR.contains(&error) => {
                witnesses.confirmed_by(replica)
            }
            _ => {}
        }
    }
    Some(Leadership::Confirmed)
}

/// Asks until an active controller answers.
async fn ask_controller(broker: &BrokerParts, image: &ClusterImage, shard: i32) -> Leadership {
    let arrived = broker.clock.wall();
    loop {
        sleep(CONTROLLER_DELAY).await;
        if leads_quorum_unheard(broker, arrived) {
            continue;
        }
        match probe_controller(broker, image, shard).await {
            Some(ErrorCode::InvalidUpdateVersion) => return Leadership::Confirmed,
            Some(ErrorCode::FencedLeaderEpoch) => return Leadership::Lost,
            _ => {}
        }
    }
}

/// True if this node leads the quorum, but no majority has fetched from it since that time. It may
/// have been replaced in both of its roles.
fn leads_quorum_unheard(broker: &BrokerParts, since: Timestamp) -> bool {
    let Some(quorum) = broker.controller.quorum() else { return broker.controller.is_active() };
    let heard = quorum.voters.iter().filter(|(_, progress)| progress.last_fetch > since);
    2 * heard.count() <= quorum.voters.len()
}

/// The error for a change of the ISR that is always outdated, and so has no effect. The controller
/// checks the leader and its epoch before it notices that.
async fn probe_controller(
    broker: &BrokerParts,
    image: &ClusterImage,
    shard: i32,
) -> Option<ErrorCode> {
    let registration = image.partition(GROUP_TOPIC, shard)?;
    let change = AlterPartition {
        topic_id: image.topic(GROUP_TOPIC)?.id,
        partition: shard,
        leader_epoch: registration.leader_epoch,
        partition_epoch: -1,
        isr: registration.isr.iter().map(|replica| (*replica, -1)).collect(),
        recovery: registration.leader_recovery_state,
        elects_complete_log: false,
    };
    let epoch = image.broker(broker.node_id)?.epoch;
    let results = broker.controller.alter_partitions(broker.node_id, epoch, vec![change]).await;
    results.ok()?.pop()?.err().map(|error| error.code)
}

/// A request that followers answer, too, after they have compared the epoch with their own.
fn question(shard: i32, epoch: LeaderEpoch) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition {
        partition_index: shard,
        current_leader_epoch: epoch.0,
        timestamp: EARLIEST,
        ..Default::default()
    }];
    let topic = ListOffsetsTopic { name: GROUP_TOPIC.into(), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: DEBUGGER, topics: vec![topic], ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witnesses_suffice_if_the_silent_replicas_cannot_commit() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<SortedSet<_>>();
        let suffice =
            |others: &[i32], successors: Option<&[i32]>, min_in_sync, confirming: &[i32]| {
                let (silent, successors) = (ids(others), successors.map(ids));
                let mut witnesses =
                    Witnesses { silent, has_confirmation: false, successors, min_in_sync };
                ids(confirming).into_iter().for_each(|replica| witnesses.confirmed_by(replica));
                witnesses.suffice()
            };
        assert!(suffice(&[2], Some(&[]), 1, &[]));
        assert!(suffice(&[2, 3], Some(&[2]), 1, &[2]));
        assert!(suffice(&[2, 3], Some(&[2, 3]), 2, &[2]));
        assert!(suffice(&[2, 3], None, 2, &[3]));
        assert!(!suffice(&[2, 3], Some(&[2, 3]), 1, &[2]));
        assert!(!suffice(&[2, 3, 4], Some(&[2, 3, 4]), 2, &[2]));
        assert!(!suffice(&[2], None, 2, &[]));
    }
}
