//! Replicas whose records were lost while the broker was down: a disk was replaced, a log directory
//! was removed, or files were deleted.
//!
//! Before the broker creates any log, it assigns such replicas to the directory `LOST` (KIP-858). No
//! controller elects them then, and the mark survives a crash. A replica gets its real directory
//! again when it has caught up with a leader.
//!
//! If the partition waits for this very replica, there will be no leader. Then the broker compares
//! the logs of all replicas, and names the most complete one to the controller. Brokers do that
//! because they can reach each other, whereas a controller may not reach them.

mod log_ends;

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::warn;

use self::log_ends::LogEnds;
use super::directories::assign;
use crate::broker::BrokerParts;
use crate::cluster::records::level;
use crate::cluster::{ClusterImage, LeaderRecoveryState, PartitionRegistration, directory};
use crate::controller::{AlterPartition, DirectoryAssignment};
use crate::log_manager::LogStore;
use crate::network::client::Transport;
use crate::protocol::ErrorCode;
use crate::sys::clock::{sleep, within};
use crate::types::{BrokerId, DirectoryId, TopicId, TopicPartition};

/// Interval between checks of the replicas that are still lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time before a request that had no effect is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between warnings about partitions that stay without a leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A replica on this broker.
struct Replica {
    name: TopicPartition,
    topic_id: TopicId,
}

impl Replica {
    fn registration<'i>(&self, image: &'i ClusterImage) -> Option<&'i PartitionRegistration> {
        image.topic_by_id(self.topic_id)?.partition(self.name.partition)
    }

    fn is_lost(&self, image: &ClusterImage, node: BrokerId) -> bool {
        self.registration(image).is_some_and(|it| it.is_lost(node))
    }

    fn assigned_to(&self, directory: DirectoryId) -> DirectoryAssignment {
        DirectoryAssignment { topic_id: self.topic_id, partition: self.name.partition, directory }
    }
}

/// Starts a task that marks the lost replicas once this process is registered, sends the signal, and
/// restores them. The logs must be loaded, and none may be created before the signal.
pub fn start(
    parts: &Arc<BrokerParts>,
    transport: &Arc<dyn Transport>,
    runtime: &Handle,
) -> oneshot::Receiver<()> {
    let (marked, signal) = oneshot::channel();
    runtime.spawn(run(Arc::clone(parts), Arc::clone(transport), marked));
    signal
}

async fn run(parts: Arc<BrokerParts>, transport: Arc<dyn Transport>, marked: oneshot::Sender<()>) {
    let (node, mut images) = (parts.node_id, parts.controller.watch());
    let is_registered = |image: &Arc<ClusterImage>| {
        image.broker(node).is_some_and(|own| own.incarnation_id == parts.incarnation_id)
    };
    let Ok(image) = images.wait_for(is_registered).await.map(|it| Arc::clone(&it)) else { return };
    let lost = find(&image, node, &parts.log_store);
    drop(image);
    let unmarked = |image: &ClusterImage| -> Vec<_> {
        let differing = lost.iter().filter_map(|(replica, mark)| {
            let assigned = replica.registration(image)?.directory_of(node)?;
            (assigned != *mark).then(|| replica.assigned_to(*mark))
        });
        differing.collect()
    };
    loop {
        let assignments = unmarked(&parts.controller.image());
        if assignments.is_empty() {
            break;
        }
        assign(parts.controller.clone(), node, assignments).await;
        let applied = async { drop(images.wait_for(|image| unmarked(image).is_empty()).await) };
        within(RETRY_INTERVAL, applied).await;
    }
    let _ = marked.send(());
    let replicas: Vec<_> = lost.into_iter().map(|(replica, _)| replica).collect();
    while !replicas.is_empty() {
        restore(&parts, &transport, &replicas).await;
        // A request that timed out above can still reach a controller, and mark a replica again.
        let is_marked =
            |image: &Arc<ClusterImage>| replicas.iter().any(|it| it.is_lost(image, node));
        if images.wait_for(is_marked).await.is_err() {
            return;
        }
    }
}

/// The replicas that may lack records, each with the directory to assign it to.
fn find(image: &ClusterImage, node: BrokerId, store: &LogStore) -> Vec<(Replica, DirectoryId)> {
    let mut lost = Vec::new();
    if image.metadata_version() < level::DIRECTORY_ASSIGNMENT {
        return lost;
    }
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let Some(assigned) = partition.directory_of(node) else { continue };
            let name = TopicPartition::new(Arc::clone(&topic.name), number);
            let Some(reason) = sign_of_loss(store, &name, assigned) else { continue };
            let mark = if partition.replicas.len() > 1 {
                warn!("The log of {name} {reason}. It does not lead before it has caught up");
                directory::LOST
            } else {
                warn!("The log of {name} {reason}. There is no other replica to restore it from");
                if is_online(store, assigned) { assigned } else { directory::UNASSIGNED }
            };
            lost.push((Replica { name, topic_id: topic.id }, mark));
        }
    }
    lost
}

fn is_online(store: &LogStore, id: DirectoryId) -> bool {
    store.online().any(|directory| directory.id() == id)
}

/// Why a replica may lack records that it had.
fn sign_of_loss(
    store: &LogStore,
    name: &TopicPartition,
    assigned: DirectoryId,
) -> Option<&'static str> {
    if assigned == directory::LOST {
        return Some("was not restored before the last stop");
    }
    let Some(actual) = store.directory_of(name) else {
        // A log in an offline directory is not lost: it returns with its disk.
        let is_gone = store.all_online() || is_online(store, assigned);
        return is_gone.then_some("is missing");
    };
    if store.may_be_incomplete(name) {
        return Some("may be incomplete");
    }
    let is_moving = store.future_of(name).is_some_and(|it| it.directory().id() == assigned);
    let was_moved = actual != assigned && !directory::is_reserved(assigned) && !is_moving;
    was_moved.then_some("is in another log directory than before, and may be an old copy")
}

/// Removes the marks of replicas that have caught up, and finds leaders for partitions that wait for
/// a lost one. Returns when none is lost.
async fn restore(parts: &BrokerParts, transport: &Arc<dyn Transport>, replicas: &[Replica]) {
    let node = parts.node_id;
    let (mut next_election, mut next_warning) = (Duration::ZERO, Duration::ZERO);
    loop {
        sleep(CHECK_INTERVAL).await;
        let image = parts.controller.image();
        let lost: Vec<_> =
            replicas.iter().filter(|replica| replica.is_lost(&image, node)).collect();
        if lost.is_empty() {
            return;
        }
        let caught_up = lost.iter().filter(|replica| {
            let partition = parts.partitions.get_by_id(replica.topic_id, replica.name.partition);
            partition.is_ok_and(|partition| partition.has_caught_up())
        });
        let assignments = caught_up.filter_map(|replica| actual(parts, replica)).collect();
        assign(parts.controller.clone(), node, assignments).await;
        if parts.clock.monotonic() < next_election {
            continue;
        }
        let mut log_ends = LogEnds::new(parts, transport, &image);
        let (mut waiting, mut example) = (0, None);
        for replica in &lost {
            if let Some(partition) = replica.registration(&image)
                && partition.waits_for_lost(node)
                && let Err(reason) = elect(parts, &image, replica, partition, &mut log_ends).await
            {
                waiting += 1;
                example.get_or_insert((&replica.name, reason));
            }
        }
        let Some((name, reason)) = example else { continue };
        let now = parts.clock.monotonic();
        next_election = now + RETRY_INTERVAL;
        if now >= next_warning {
            next_warning = now + WARNING_INTERVAL;
            warn!(
                "{waiting} partitions have no leader because this broker has lost their records, \
                 such as {name}: {reason}. Start all brokers with their replicas. If one will not \
                 return, give up the records that only it has with `ottla cluster unregister`"
            );
        }
    }
}

/// The assignment of a replica to the directory that has its log.
fn actual(parts: &BrokerParts, replica: &Replica) -> Option<DirectoryAssignment> {
    Some(replica.assigned_to(parts.log_store.directory_of(&replica.name)?))
}

/// Has the replica with the most complete log elected. The error says why that is not possible now.
async fn elect(
    parts: &BrokerParts,
    image: &ClusterImage,
    replica: &Replica,
    partition: &PartitionRegistration,
    log_ends: &mut LogEnds<'_>,
) -> Result<(), String> {
    let (node, name) = (parts.node_id, &replica.name);
    let best = log_ends.most_complete(name, partition).await?;
    if best == node {
        warn!("No replica of {name} has more records than this one, so it may lead again");
        assign(parts.controller.clone(), node, Vec::from_iter(actual(parts, replica))).await;
        return Ok(());
    }
    let epoch = |id| image.broker(id).map(|it| it.epoch).ok_or("a broker is not registered");
    let change = AlterPartition {
        topic_id: replica.topic_id,
        partition: name.partition,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: vec![(best, epoch(best)?)],
        recovery: LeaderRecoveryState::Recovering,
    };
    let results = parts.controller.alter_partitions(node, epoch(node)?, vec![change]).await;
    match results.and_then(|mut results| results.pop().transpose()) {
        Err(error) if error.code != ErrorCode::NewLeaderElected => {
            Err(format!("broker {best} has the most complete log, but was not elected: {error}"))
        }
        _ => {
            warn!("Broker {best} has the most complete log of {name}, and leads it now");
            Ok(())
        }
    }
}
