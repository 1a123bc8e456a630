//! Writes the records and offsets of a folder to topics that exist.

use std::sync::Arc;
use std::time::Duration;

use ottla_tools::folder::{Chunk, Folder, Target, summary};
use tokio::sync::mpsc;

use super::{metadata, on_thread, schemas};
use crate::broker::BrokerParts;
use crate::broker::seed::SeedWriter;
use crate::broker::steps::{StepError, StepResult};
use crate::cluster::{ClusterImage, ConfigResource};
use crate::config::Config;
use crate::config::topic::{Overrides, get, log_config};
use crate::types::SortedMap;

/// With the delay, they outlast the session of a broker that has died.
pub const ATTEMPTS: usize = 40;
pub const RETRY_DELAY: Duration = Duration::from_millis(500);
pub const UNSTABLE: &str =
    "a broker does not respond, or a partition has no leader or too few replicas in sync";

/// So many chunks can wait between the thread that reads and the task that writes.
const QUEUED_CHUNKS: usize = 4;

pub struct Filled {
    pub summary: String,
    pub warnings: Vec<String>,
}

/// At a reset, the registry that runs restores its schemas.
pub async fn fill(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    writes_schemas: bool,
) -> StepResult<Filled> {
    metadata::create(parts, folder, metadata::offsets_topic(folder, parts).as_slice()).await?;
    let writer = SeedWriter::new(parts).await;
    let config = parts.config.current();
    let targets = folder.topics.keys().map(|name| target(&writer.image, &config, name));
    let targets: Vec<_> = targets.collect::<Option<_>>().ok_or(StepError::Retry)?;
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let now = parts.clock.wall();
    let source = Arc::clone(folder);
    let reading = on_thread(move || {
        let sink =
            &mut |chunk| sender.blocking_send(chunk).map_err(|_| "the load has ended".to_owned());
        let mut warnings = Vec::new();
        for (topic, target) in source.topics.values().zip(targets) {
            warnings.extend(source.read_records(topic, target, now, sink)?);
        }
        Ok(warnings)
    });
    let mut offsets = SortedMap::<String, Vec<_>>::new();
    let mut ends = SortedMap::new();
    let mut total = 0;
    while let Some(Chunk { name, batches, records, groups }) = chunks.recv().await {
        let first = writer.append(&name, batches).await?;
        for (group, read) in groups {
            offsets.entry(group).or_default().push((
                name.topic.to_string(),
                name.partition,
                first + read,
            ));
        }
        total += records as usize;
        ends.insert(name, first + records);
    }
    let warnings = reading.await.map_err(StepError::Failed)?;
    if writes_schemas {
        schemas::write(parts, folder).await?;
    }
    let summary = summary(
        folder.topics.len(),
        folder.subjects.registry.subject_count(),
        total,
        offsets.len(),
    );
    for (group, offsets) in offsets {
        writer.commit(&group, offsets).await?;
    }
    writer.finish(&ends).await?;
    Ok(Filled { summary, warnings })
}

fn target(image: &ClusterImage, config: &Config, name: &str) -> Option<Target> {
    let own = image.settings(&ConfigResource::topic(name)).cloned().unwrap_or_default();
    target_for(&own, image.topic(name)?.partitions.len().try_into().ok()?, config)
}

/// Also for a topic that does not exist yet.
pub fn target_for(own: &Overrides, partitions: i32, config: &Config) -> Option<Target> {
    let log = log_config(own, config);
    let largest = log.max_message_bytes.min(log.segment_bytes.try_into().unwrap_or(usize::MAX));
    Some(Target {
        partitions,
        is_compacted: log.cleanup_policy.compact,
        max_plain_bytes: if log.retention_bytes < 0 { largest } else { 0 },
        has_append_time: get::<String>("message.timestamp.type", own, config)? == "LogAppendTime",
    })
}
