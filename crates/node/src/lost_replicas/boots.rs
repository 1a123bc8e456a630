//! Tells the log store about this boot of the computer, and about the replicas that are in sync again.
//!
//! From that the store knows which replicas a power failure may have shortened without a sign.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_metadata::cluster::ClusterImage;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::tasks::blocking;
use ottla_types::TopicPartition;
use tokio::runtime::Handle;
use uuid::Uuid;

/// The least time between two visits of the replicas in doubt, because a recovery has many small steps.
const PAUSE: Duration = Duration::from_millis(100);

/// Notes the start of this broker. The logs must be loaded, and no record may have been appended yet.
pub fn start(
    parts: &Arc<BrokerParts>,
    image: &ClusterImage,
    boot_id: Option<Uuid>,
    is_clean: bool,
    runtime: &Handle,
) {
    let mut replicated = Vec::new();
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            if partition.replicas.len() > 1 && partition.replicas.contains(&parts.node_id) {
                replicated.push(TopicPartition::new(Arc::clone(&topic.name), number));
            }
        }
    }
    let boot_id = boot_id.map(|id| id.to_string());
    let in_doubt = parts.log_store.note_boot(boot_id, is_clean, replicated);
    if !in_doubt.is_empty() {
        runtime.spawn(end_doubts(Arc::clone(parts), in_doubt));
    }
}

async fn end_doubts(parts: Arc<BrokerParts>, mut in_doubt: Vec<TopicPartition>) {
    let mut images = parts.image.subscribe();
    images.mark_changed();
    while !in_doubt.is_empty() && images.changed().await.is_ok() {
        let image = Arc::clone(&images.borrow_and_update());
        let settled: Vec<_> =
            in_doubt.extract_if(.., |name| is_settled(&parts, &image, name)).collect();
        if !settled.is_empty() {
            let store = Arc::clone(&parts.log_store);
            let _ = blocking(move || store.note_in_sync(&settled)).await;
        }
        sleep(PAUSE).await;
    }
}

/// True if this process leads the partition or has joined its ISR, or if it has no replica any more.
fn is_settled(parts: &BrokerParts, image: &ClusterImage, name: &TopicPartition) -> bool {
    let node = parts.node_id;
    // Otherwise the ISR may still be that of an earlier process.
    if !image.broker(node).is_some_and(|it| it.incarnation_id == parts.incarnation_id && !it.fenced)
    {
        return false;
    }
    let partition = image.partition(&name.topic, name.partition);
    let assigned = partition.filter(|it| it.replicas.contains(&node));
    assigned.is_none_or(|it| it.leader.is_some() && it.isr.contains(&node))
}
