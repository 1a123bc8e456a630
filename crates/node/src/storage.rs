//! The log directories of the broker: opens them on start and defines their periodic jobs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::tiering::RemoteStore;
use ottla_config::{Config, RuntimeConfig, keys};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::records::level;
use ottla_network::client::Transport;
use ottla_storage::log_manager::{DirectoryLocks, Known, LogStore, StoreError, StoreOptions};
use ottla_system::sys::clock::Clock;
use ottla_system::sys::disk::Disk;
use ottla_system::sys::file_rules::FileRules;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, TopicId, TopicPartition};
use tracing::{info, warn};
use uuid::Uuid;

use super::background::Job;
use super::log_configs::LogConfigs;
use super::transports::SecureTransports;

/// Maximum number of files that stay open without being in use.
const OPEN_FILES: usize = 32_768;

/// Number of files that stay open without being in use, given the limit of descriptors.
pub fn open_files(descriptors: usize) -> usize {
    (descriptors / 2).min(OPEN_FILES)
}

/// Interval between checks for rolled segments to sync and deleted files to remove.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3);

/// On Windows, the folder of a deleted topic is often busy for a moment, and tests create it again at once.
const RENAME_INTERVAL: Duration = Duration::from_millis(100);

/// What the node uses of the computer that it runs on. Tests replace each part.
#[derive(Clone)]
pub struct Platform {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Random,
    /// Changes when the computer restarts; `None` if the system does not tell.
    pub boot_id: Option<Uuid>,
    /// Maximum number of open files and connections.
    pub descriptors: usize,
    /// Connections to other nodes, without TLS and SASL.
    pub transport: Arc<dyn Transport>,
    /// What requests use instead where the listener is secured.
    pub secure: SecureTransports,
    /// `None` unless tiered storage is on.
    pub remote_store: Option<RemoteStore>,
}

/// Checks which node and cluster the directories belong to. The `added` ones are not formatted yet.
pub(crate) fn open(
    config: &Config,
    platform: &Platform,
    locks: DirectoryLocks,
    added: &[PathBuf],
) -> Result<Arc<LogStore>, StoreError> {
    let node = config.node();
    let options = StoreOptions {
        disk: platform.disk.clone(),
        clock: platform.clock.clone(),
        random: platform.random.clone(),
        log_dirs: node.log_dirs.clone(),
        metadata_log_dir: node.metadata_log_dir.clone(),
        node_id: BrokerId(node.id),
        recovery_threads_per_dir: usize::try_from(
            config.get(keys::NUM_RECOVERY_THREADS_PER_DATA_DIR),
        )
        .unwrap_or(1),
        producer_expiration_ms: config.get(keys::PRODUCER_ID_EXPIRATION_MS).into(),
        open_files: open_files(platform.descriptors),
    };
    LogStore::open_locked(options, locks, added).map(Arc::new)
}

/// Loads all logs that the metadata contains; renames the others, which are stray.
pub fn load(
    store: &LogStore,
    config: &Arc<Config>,
    image: &ClusterImage,
) -> Result<(), StoreError> {
    let configs = LogConfigs::default();
    let config_of = |topic: &str| configs.get(config, image, topic);
    let node = BrokerId(config.node().id);
    let topic_of = |name: &TopicPartition, found| topic_of(image, node, name, found);
    let directory_of = |name: &TopicPartition| {
        image.partition(&name.topic, name.partition).and_then(|told| told.directory_of(node))
    };
    // Without the mark `LOST`, a log with holes could be elected.
    let has_marks = image.metadata_version() >= level::DIRECTORY_ASSIGNMENT;
    let has_replicas = |name: &TopicPartition| {
        let known = image.partition(&name.topic, name.partition);
        has_marks && known.is_some_and(|known| known.replicas.len() > 1)
    };
    let epoch_of = |name: &TopicPartition| {
        let topic = image.topic(&name.topic)?;
        Some((topic.id, topic.partition(name.partition)?.leader_epoch))
    };
    let report = store.load_replicas(&Known {
        config_of: &config_of,
        topic_of: &topic_of,
        directory_of: &directory_of,
        has_replicas: &has_replicas,
        epoch_of: &epoch_of,
    })?;
    for (name, reason) in &report.unusable {
        warn!("Cannot use the log of {name}: {reason}");
    }
    info!(
        "Loaded {} logs in {} ms ({} recovered, {} bytes truncated, {} stray)",
        report.logs,
        report.took.as_millis(),
        report.recovered,
        report.bytes_truncated,
        report.strays
    );
    Ok(())
}

/// The topic that a log on this node belongs to, given the topic id found beside it.
///
/// A log without a topic id is identified by its name, unless other nodes have replicas: its topic
/// may have been deleted and created again, and the other replicas have all committed records.
fn topic_of(
    image: &ClusterImage,
    node: BrokerId,
    name: &TopicPartition,
    found: Option<TopicId>,
) -> Option<TopicId> {
    let topic = image.topic(&name.topic)?;
    let replicas = &topic.partition(name.partition)?.replicas;
    let is_here = match found {
        Some(found) => found == topic.id && replicas.contains(&node),
        None => **replicas == [node],
    };
    is_here.then_some(topic.id)
}

/// The periodic jobs of the log directories.
pub fn jobs(settings: &RuntimeConfig, store: &Arc<LogStore>) -> Vec<Job> {
    let config = settings.current();
    let job = |every: Duration, work: fn(&LogStore)| {
        let store = store.clone();
        Job::new(every.max(Duration::from_millis(1)), move || work(&store))
    };
    let wanted = Arc::default();
    store.directories().iter().for_each(|it| it.health().report_flushes(&wanted));
    let mut jobs = vec![
        Job { wanted: Some(wanted), ..job(CLEANUP_INTERVAL, LogStore::run_flush) },
        job(CLEANUP_INTERVAL, |store| {
            store.run_retention_of_emptied();
            store.run_removals();
        }),
        job(config.millis(keys::LOG_RETENTION_CHECK_INTERVAL_MS), LogStore::run_retention),
        job(
            config.millis(keys::LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS),
            LogStore::run_recovery_point_checkpoint,
        ),
        job(
            config.millis(keys::LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS),
            LogStore::run_log_start_checkpoint,
        ),
        job(
            config.millis(keys::REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS),
            LogStore::run_high_watermark_checkpoint,
        ),
        producer_expiration(settings, store),
    ];
    if store.disk().rules() == FileRules::Windows {
        jobs.push(job(RENAME_INTERVAL, LogStore::run_folder_renames));
    }
    jobs
}

fn producer_expiration(settings: &RuntimeConfig, store: &Arc<LogStore>) -> Job {
    let every = settings.current().millis(keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS);
    let (settings, store) = (settings.clone(), store.clone());
    Job::new(every, move || {
        let expiration = settings.current().get(keys::PRODUCER_ID_EXPIRATION_MS);
        store.run_producer_expiration(expiration.into());
    })
}
