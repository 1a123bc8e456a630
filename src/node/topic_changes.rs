//! A line for each topic that is created, grown or deleted. Kafka's log has one for each partition.

use std::sync::Arc;

use ottla_metadata::cluster::{ClusterImage, Topic, is_internal_topic};
use tracing::info;

use super::Broker;

/// Maximum number of lines for one change of the metadata.
const MAX_LINES: usize = 10;

impl Broker {
    /// Logs the changes after this call, until the broker has ended.
    pub(crate) fn log_topic_changes(&self) -> impl Future<Output = ()> + use<> {
        let mut images = self.core.parts.image.subscribe();
        let mut old = Arc::clone(&images.borrow_and_update());
        async move {
            while images.changed().await.is_ok() {
                let new = Arc::clone(&images.borrow_and_update());
                let lines = changes(&old, &new);
                for line in lines.iter().take(MAX_LINES) {
                    info!("{line}");
                }
                if lines.len() > MAX_LINES {
                    info!("... and {} more", lines.len() - MAX_LINES);
                }
                old = new;
            }
        }
    }
}

fn user_topics(image: &ClusterImage) -> impl Iterator<Item = &Arc<Topic>> {
    image.topics.values().filter(|topic| !is_internal_topic(&topic.name))
}

/// `[P]` A topic with the same name and another id was deleted and created.
fn changes(old: &ClusterImage, new: &ClusterImage) -> Vec<String> {
    let partitions_in = |image: &ClusterImage, topic: &Topic| {
        image.topic(&topic.name).filter(|it| it.id == topic.id).map(|it| it.partitions.len())
    };
    let deleted = user_topics(old).filter(|topic| partitions_in(new, topic).is_none());
    let mut lines = Vec::from_iter(deleted.map(|topic| format!("Deleted topic {:?}", topic.name)));
    for topic in user_topics(new) {
        let name = &topic.name;
        let count = topic.partitions.len();
        lines.push(match partitions_in(old, topic) {
            Some(before) if before == count => continue,
            Some(_) => format!("Topic {name:?} now has {count} partitions"),
            None if count == 1 => format!("Created topic {name:?} with 1 partition"),
            None => format!("Created topic {name:?} with {count} partitions"),
        });
    }
    lines
}
