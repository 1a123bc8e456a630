//! Reports to the controller in which log directory a replica is, if the metadata log says
//! otherwise (KIP-858): for new replicas of a broker with several directories, and for logs that
//! were moved while the broker was down.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_metadata::cluster::records::level;
use ottla_metadata::cluster::{ClusterDelta, ClusterImage};
use ottla_metadata::controller::{AssignReplicas, Controller, DirectoryAssignment};
use ottla_partition::moves::ReportDirectory;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::sleep;
use ottla_types::{BrokerId, TopicPartition};
use tokio::runtime::Handle;
use tracing::{debug, warn};

/// Pause after the first failed attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Maximum number of replicas in one report.
const AT_ONCE: usize = 2_000;

/// The changed partitions whose log is not in the directory that the image names.
pub fn misplaced(
    delta: &ClusterDelta,
    image: &ClusterImage,
    node: BrokerId,
    store: &LogStore,
) -> Vec<DirectoryAssignment> {
    if image.metadata_version() < level::DIRECTORY_ASSIGNMENT {
        return Vec::new();
    }
    let changed = delta.changed_partitions.iter().filter_map(|change| {
        // A lost replica is reported when it has caught up.
        let told = change.after.directory_of(node).filter(|_| !change.after.is_lost(node))?;
        let name = TopicPartition::new(Arc::clone(&change.topic), change.partition);
        let directory = store.directory_of(&name).filter(|actual| *actual != told)?;
        // It is being moved there.
        if store.future_of(&name).is_some_and(|future| future.directory().id() == told) {
            return None;
        }
        let (topic_id, partition) = (change.topic_id, change.partition);
        Some(DirectoryAssignment { topic_id, partition, directory })
    });
    changed.collect()
}

/// Reports the directories, and retries while the controller is not available.
pub async fn assign(controller: Controller, node: BrokerId, misplaced: Vec<DirectoryAssignment>) {
    for some in misplaced.chunks(AT_ONCE) {
        let mut pause = FIRST_PAUSE;
        while let Err(reason) = try_assign(&controller, node, some).await {
            debug!(
                "Reporting the log directories of {} replicas failed and is retried: {reason}",
                some.len()
            );
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// True when the controller has accepted all of them.
async fn try_assign(
    controller: &Controller,
    node: BrokerId,
    some: &[DirectoryAssignment],
) -> Result<bool, String> {
    let registration = controller.image().broker(node).map(|broker| broker.epoch);
    let epoch = registration.ok_or("the broker is not registered")?;
    let answers =
        controller.submit(AssignReplicas { broker: node, epoch, assignments: some.to_vec() });
    let mut all = true;
    for (assignment, answer) in some.iter().zip(answers.await.map_err(|error| error.to_string())?) {
        if let Err(error) = answer {
            let DirectoryAssignment { topic_id, partition, directory } = assignment;
            all = false;
            warn!("Cannot assign {topic_id}-{partition} to log directory {directory}: {error}");
        }
    }
    Ok(all)
}

/// Reports single replicas that move: see [`ottla_partition::moves`].
pub fn reporter(controller: Controller, node: BrokerId, runtime: Handle) -> Box<ReportDirectory> {
    Box::new(move |topic_id, partition, directory| {
        let (heard, receiver) = mpsc::channel();
        let controller = controller.clone();
        runtime.spawn(async move {
            let is_lost = |image: &ClusterImage| {
                let known = image.topic_by_id(topic_id).and_then(|it| it.partition(partition));
                known.is_some_and(|known| known.is_lost(node))
            };
            if is_lost(&controller.image()) {
                // The report would allow it to lead. The move tries again.
                return;
            }
            let one = [DirectoryAssignment { topic_id, partition, directory }];
            let mut pause = FIRST_PAUSE;
            while controller.image().metadata_version() >= level::DIRECTORY_ASSIGNMENT {
                match try_assign(&controller, node, &one).await {
                    Ok(true) => break,
                    Ok(false) => return,
                    Err(reason) => {
                        debug!("Reporting a log directory failed and is retried: {reason}")
                    }
                }
                sleep(pause).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
            let _ = heard.send(());
        });
        receiver
    })
}
