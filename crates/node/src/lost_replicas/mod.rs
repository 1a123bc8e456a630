//! Replicas that may have lost records while the broker was down: a disk was replaced, files were
//! deleted, or the broker did not stop cleanly and the controller would elect it nevertheless.
//!
//! Before the broker creates any log, it assigns such replicas to the directory `LOST` (KIP-858). No
//! controller elects them then, and the mark survives a crash. A replica gets its real directory
//! again when it has caught up with a leader, whoever has marked it.
//!
//! If the partition waits for this very replica, there will be no leader. Then the broker compares
//! the logs of the replicas, and names the most complete one to the controller (`election.rs`).
//! Brokers do that because they can reach each other, whereas a controller may not reach them.

pub mod boots;
mod decision;
mod election;
mod log_ends;
mod ranking;
mod selection;

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_config::keys;
use ottla_metadata::cluster::records::level;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, PartitionRegistration};
use ottla_metadata::controller::DirectoryAssignment;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::within;
use ottla_types::{DirectoryId, SortedMap, TopicId, TopicPartition, directory};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::{info, warn};

use self::decision::Loss;
use self::selection::Selection;
use super::directories::assign;

/// Longest interval between checks of the replicas that are still lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time before a request that had no effect is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A replica on this broker.
struct Replica {
    name: TopicPartition,
    topic_id: TopicId,
}

impl Replica {
    fn registration<'i>(&self, image: &'i ClusterImage) -> Option<&'i PartitionRegistration> {
        image.topic_by_id(self.topic_id)?.partition(self.name.partition)
    }

    fn assigned_to(&self, directory: DirectoryId) -> DirectoryAssignment {
        DirectoryAssignment { topic_id: self.topic_id, partition: self.name.partition, directory }
    }
}

/// A replica that may lack records.
struct LostReplica {
    replica: Replica,
    /// The directory to assign it to.
    mark: DirectoryId,
    loss: Loss,
}

/// What elections must know of this broker's start.
struct Start {
    /// When it had found the active controller.
    joined: Duration,
    /// Of the replicas that it has marked.
    losses: SortedMap<TopicPartition, Loss>,
}

/// Starts a task that marks the lost replicas once this process is registered, sends the signal, and
/// restores them. The logs must be loaded, and none may be created before the signal. `is_clean` if
/// they are those that the broker's previous process has closed. `joined` is the time at which it had
/// found the active controller.
pub fn start(
    parts: &Arc<BrokerParts>,
    is_clean: bool,
    joined: Duration,
    runtime: &Handle,
) -> oneshot::Receiver<()> {
    let (marked, signal) = oneshot::channel();
    let parts = Arc::clone(parts);
    runtime.spawn(async move {
        if let Some(lost) = mark(&parts, is_clean).await
            && marked.send(()).is_ok()
        {
            let losses = lost.into_iter().map(|it| (it.replica.name, it.loss)).collect();
            let start = Start { joined, losses };
            tokio::join!(biased; restore(&parts), election::run(&parts, &start));
        }
    });
    signal
}

/// `None` if the metadata log was closed.
async fn mark(parts: &BrokerParts, is_clean: bool) -> Option<Vec<LostReplica>> {
    let (node, mut images) = (parts.node_id, parts.controller.watch());
    let is_registered = |image: &Arc<ClusterImage>| {
        image.broker(node).is_some_and(|own| own.incarnation_id == parts.incarnation_id)
    };
    let image = images.wait_for(is_registered).await.map(|it| Arc::clone(&it)).ok()?;
    let lost = find(parts, &image, is_clean);
    drop(image);
    let unmarked = |image: &ClusterImage| -> Vec<_> {
        let differing = lost.iter().filter_map(|LostReplica { replica, mark, .. }| {
            let assigned = replica.registration(image)?.directory_of(node)?;
            (assigned != *mark).then(|| replica.assigned_to(*mark))
        });
        differing.collect()
    };
    loop {
        let assignments = unmarked(&parts.controller.image());
        if assignments.is_empty() {
            return Some(lost);
        }
        assign(parts.controller.clone(), node, assignments).await;
        let applied = async { drop(images.wait_for(|image| unmarked(image).is_empty()).await) };
        within(RETRY_INTERVAL, applied).await;
    }
}

fn find(parts: &BrokerParts, image: &ClusterImage, is_clean: bool) -> Vec<LostReplica> {
    let (node, store) = (parts.node_id, &*parts.log_store);
    let (mut lost, mut reasons) = (Vec::new(), SortedMap::new());
    if image.metadata_version() < level::DIRECTORY_ASSIGNMENT {
        return lost;
    }
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let Some(assigned) = partition.directory_of(node) else { continue };
            let name = TopicPartition::new(Arc::clone(&topic.name), number);
            let has_others = partition.replicas.len() > 1;
            let (loss, reason) = match sign_of_loss(store, &name, assigned) {
                Some(sign) => (Loss::Shown, Some(sign)),
                None if assigned == directory::LOST => {
                    (Loss::Unknown, Some("was not restored before the last stop"))
                }
                None => (Loss::NotShown, None),
            };
            // A log in an offline directory is judged when it returns: a mark would give it up.
            let is_doubtful = has_others
                && partition.may_lead_unchecked(node, is_clean)
                && store.directory_of(&name).is_some()
                && !allows_unclean_election(parts, image, &topic.name);
            let mark = match reason {
                None if !is_doubtful => continue,
                _ if has_others => directory::LOST,
                _ if is_online(store, assigned) => assigned,
                _ => directory::UNASSIGNED,
            };
            reasons.entry((reason, has_others)).or_insert_with(|| (name.clone(), 0)).1 += 1;
            lost.push(LostReplica { replica: Replica { name, topic_id: topic.id }, mark, loss });
        }
    }
    for (kind, (first, count)) in reasons {
        let names = and_others(&first, count);
        match kind {
            (None, _) => info!(
                "The last stop was not clean, so the log of {names} is compared with the other \
                 replicas before it leads"
            ),
            (Some(reason), true) => {
                warn!("The log of {names} {reason}. It does not lead before it has caught up");
            }
            (Some(reason), false) => {
                warn!("The log of {names} {reason}. There is no other replica to restore it from");
            }
        }
    }
    lost
}

/// Names `count` partitions in a log message.
fn and_others(first: &TopicPartition, count: usize) -> String {
    match count {
        ..2 => first.to_string(),
        _ => format!("{first} (and {} more)", count - 1),
    }
}

/// The controller elects the first replica of such a topic that is available. A mark would only make
/// it prefer one that was not even in sync.
fn allows_unclean_election(parts: &BrokerParts, image: &ClusterImage, topic: &str) -> bool {
    let settings = image.settings(&ConfigResource::topic(topic));
    match settings.and_then(|settings| settings.get("unclean.leader.election.enable")) {
        Some(own) => own.eq_ignore_ascii_case("true"),
        None => parts.config.current().get(keys::UNCLEAN_LEADER_ELECTION_ENABLE),
    }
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

/// Removes the marks of replicas that have caught up, as long as the broker runs.
async fn restore(parts: &BrokerParts) {
    let mut lost =
        Selection::new(parts.node_id, parts.image.subscribe(), PartitionRegistration::is_lost);
    while lost.update(CHECK_INTERVAL).await {
        let caught_up = lost.iter().filter(|(replica, _)| {
            let partition = parts.partitions.get_by_id(replica.topic_id, replica.name.partition);
            partition.is_ok_and(|partition| partition.has_caught_up())
        });
        unmark(parts, &caught_up.collect::<Vec<_>>()).await;
    }
}

/// Assigns replicas to the directories that have their logs.
async fn unmark(parts: &BrokerParts, replicas: &[(&Replica, &PartitionRegistration)]) {
    let actual = |(replica, _): &(&Replica, _)| {
        Some(replica.assigned_to(parts.log_store.directory_of(&replica.name)?))
    };
    let all = replicas.iter().filter_map(actual).collect();
    assign(parts.controller.clone(), parts.node_id, all).await;
    // Kafka's controller elects by the directories from before a request, so it needs a second one.
    let leaderless = replicas.iter().filter(|(_, partition)| partition.leader.is_none());
    let again = leaderless.filter_map(actual).collect();
    assign(parts.controller.clone(), parts.node_id, again).await;
}
