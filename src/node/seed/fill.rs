//! Writes a folder's records and committed offsets to topics that already exist.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::seed::loaded::{LoadedTopics, WrittenRecords};
use ottla_broker::seed::{GroupOffset, SeedWriter};
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::topic::{Overrides, get, log_config};
use ottla_config::{Config, keys};
use ottla_formats::folder::{Chunk, Folder, Target, summary};
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};
use tokio::sync::mpsc;

use super::{metadata, on_thread, schemas};

/// The maximum number of attempts to load a folder. With [`RETRY_DELAY`], they last longer than the
/// session of a broker that has died.
pub const ATTEMPTS: usize = 40;
/// The pause between two attempts.
pub const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The reason that the user is given when all attempts have failed.
pub const UNSTABLE_CLUSTER: &str =
    "a broker does not respond, or a partition has no leader or too few replicas in sync";

/// The number of chunks that can wait between the reading thread and the writing task.
const QUEUED_CHUNKS: usize = 4;

/// What a finished load tells the user.
pub struct LoadSummary {
    /// A phrase with the numbers of topics, subjects, records and groups.
    pub summary: String,
    /// The warnings about the folder's records.
    pub warnings: Vec<String>,
}

/// What a load can skip, and what it must record so that the next load can skip topics too.
pub struct LoadPlan {
    /// The topics that still have their records. Only their committed offsets are written again.
    pub spared: LoadedTopics,
    /// The topics that have the user's data, and that the load must not touch.
    pub kept: SortedSet<String>,
    /// A hash of the files behind each topic; see [`Folder::sources`].
    pub sources: SortedMap<String, u64>,
    /// True if the topics that are not spared were just created.
    pub are_new: bool,
    /// True if the load writes the registry's topic. During a reset, the running registry restores
    /// its schemas itself.
    pub writes_schemas: bool,
}

/// Fills newly created topics with the whole folder, at startup.
pub async fn fill(parts: &BrokerParts, folder: &Arc<Folder>) -> StepResult<LoadSummary> {
    let sources = sources(parts, folder).await;
    let (spared, kept) = Default::default();
    let plan = LoadPlan { spared, kept, sources, are_new: true, writes_schemas: true };
    fill_as_planned(parts, folder, &plan).await
}

/// Returns a hash of the files behind each topic. Only resets need them, so the result is empty on
/// a broker that does not allow resets.
pub async fn sources(parts: &BrokerParts, folder: &Arc<Folder>) -> SortedMap<String, u64> {
    if parts.resets.is_none() {
        return SortedMap::new();
    }
    let folder = Arc::clone(folder);
    let now = parts.clock.wall();
    on_thread(move || Ok(folder.sources(now))).await.unwrap_or_default()
}

/// Fills the topics that the plan does not spare, and commits the offsets of all groups.
pub async fn fill_as_planned(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    plan: &LoadPlan,
) -> StepResult<LoadSummary> {
    metadata::create(parts, folder, metadata::offsets_topic(folder, parts).as_slice()).await?;
    let writer = SeedWriter::new(parts).await;
    let config = parts.config.current();
    let names = folder
        .topics
        .keys()
        .filter(|name| !plan.spared.contains_key(*name) && !plan.kept.contains(*name));
    let targets = names.map(|name| Some((name.clone(), target(&writer.image, &config, name)?)));
    let targets: SortedMap<_, _> = targets.collect::<Option<_>>().ok_or(StepError::Retry)?;
    let mut written =
        SortedMap::from_iter(targets.keys().map(|it| (it.clone(), WrittenRecords::default())));
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let metadata_limit = config.get(keys::OFFSET_METADATA_MAX_BYTES);
    folder.check_offset_metadata(metadata_limit).map_err(StepError::Failed)?;
    let is_stable = config.get(keys::OTTLA_SEED_STABLE_TIMESTAMPS_ENABLE);
    let time = if is_stable { stable_timestamp(parts, plan) } else { parts.clock.wall() };
    let source = Arc::clone(folder);
    let reading = on_thread(move || {
        let sink =
            &mut |chunk| sender.blocking_send(chunk).map_err(|_| "the load has ended".to_owned());
        let mut warnings = Vec::new();
        for (name, target) in targets {
            warnings.extend(source.read_records(&source.topics[&name], target, time, sink)?);
        }
        Ok(warnings)
    });
    let mut total = 0;
    while let Some(Chunk { name, batches, records, newest, groups }) = chunks.recv().await {
        let first = writer.append(&name, batches).await?;
        let Some(topic) = written.get_mut(&*name.topic) else { continue };
        topic.add(name.partition, first, records);
        // A record without a timestamp got `time`, and by default must get the time of each reset.
        topic.is_unrepeatable |= !is_stable && newest >= Some(time);
        let commit = |(group, read)| (group, name.partition, first + read);
        topic.commits.extend(groups.into_iter().map(commit));
        total += records as usize;
    }
    let warnings = reading.await.map_err(StepError::Failed)?;
    if plan.writes_schemas {
        schemas::write(parts, folder).await?;
    }
    let spared = plan.spared.iter().map(|(name, topic)| (name, &topic.written));
    let groups = finish(&writer, folder, written.iter().chain(spared).collect()).await?;
    let summary = summary(written.len(), folder.subjects.registry.subject_count(), total, groups);
    remember_topics(parts, &writer, folder, plan, written).await;
    Ok(LoadSummary { summary, warnings })
}

/// Returns the timestamp for records that have none in the folder, if the user has asked for
/// stable timestamps.
///
/// A full reset repeats the time of the first load. The topics that it loads then equal those that it
/// spares, so a join between them does not depend on which tests ran before. A reset that keeps topics
/// uses the present time, because a running application would drop older records as late.
fn stable_timestamp(parts: &BrokerParts, plan: &LoadPlan) -> Timestamp {
    let now = parts.clock.wall();
    if plan.are_new { *parts.seeded.first_load.get_or_init(|| now) } else { now }
}

/// Commits the offsets of groups and waits until everything is on disk. Returns the number of
/// groups.
async fn finish(
    writer: &SeedWriter<'_>,
    folder: &Folder,
    topics: Vec<(&String, &WrittenRecords)>,
) -> StepResult<usize> {
    let mut offsets = SortedMap::<&str, Vec<_>>::new();
    let mut ends = SortedMap::new();
    for (name, written) in topics {
        for (group, partition, offset) in &written.commits {
            let metadata = folder.topics[name].offset_metadata(group, *partition).to_owned();
            let commit = GroupOffset(name.clone(), *partition, *offset, metadata);
            offsets.entry(group).or_default().push(commit);
        }
        for (partition, range) in &written.partitions {
            ends.insert(TopicPartition::new(&**name, *partition), range.end);
        }
    }
    let groups = offsets.len();
    for (group, offsets) in offsets {
        writer.commit(group, offsets).await?;
    }
    writer.finish(&ends).await.map(|()| groups)
}

/// Records the state in which the load leaves its topics. If that fails, the next reset loads them
/// again.
async fn remember_topics(
    parts: &BrokerParts,
    writer: &SeedWriter<'_>,
    folder: &Folder,
    plan: &LoadPlan,
    written: SortedMap<String, WrittenRecords>,
) {
    if parts.resets.is_none() {
        return;
    }
    let mut loaded = plan.spared.clone();
    if let Ok(report) = writer.cluster_report(written.keys().cloned().collect(), false).await {
        let default = parts.config.current().get(keys::NUM_PARTITIONS);
        for (name, written) in written {
            let Some(source) = plan.sources.get(&name) else { continue };
            let definition = &folder.topics[&name].definition;
            let partitions =
                if definition.partitions > 0 { definition.partitions } else { default };
            let created = plan.are_new.then_some(partitions);
            let topic = report.loaded(&writer.image, definition, created, *source, written);
            if let Some(topic) = topic {
                loaded.insert(name, Arc::new(topic));
            }
        }
    }
    *parts.seeded.loaded.lock() = loaded;
}

fn target(image: &ClusterImage, config: &Config, name: &str) -> Option<Target> {
    let settings = image.settings(&ConfigResource::topic(name)).cloned().unwrap_or_default();
    target_for(&settings, image.topic(name)?.partitions.len().try_into().ok()?, config)
}

/// Describes how records must be written to a topic with these settings. The topic need not exist
/// yet.
pub fn target_for(settings: &Overrides, partitions: i32, config: &Config) -> Option<Target> {
    let log = log_config(settings, config);
    let largest = log.max_message_bytes.min(log.segment_bytes.try_into().unwrap_or(usize::MAX));
    Some(Target {
        partitions,
        is_compacted: log.cleanup_policy.compact,
        max_plain_bytes: if log.retention_bytes < 0 { largest } else { 0 },
        has_append_time: get::<String>("message.timestamp.type", settings, config)?
            == "LogAppendTime",
    })
}
