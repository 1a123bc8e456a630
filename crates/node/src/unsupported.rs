//! Finds features of Kafka whose stored state this node would damage, because it does not have them.
//!
//! A broker without a store cannot serve the older records of a tiered log, nor tell which local ones
//! may go. A feature level of a newer Kafka can change what any record means.
//!
//! The node looks three times: at its own metadata before it changes a file, at those of the cluster
//! before it loads a log, and at each change before it applies it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_config::{Config, tiering};
use ottla_metadata::cluster::records::MetadataRecord;
use ottla_metadata::cluster::{
    ClusterDelta, ClusterImage, ConfigResource, ResourceType, Settings, features,
};
use ottla_metadata::raft::read_stored;
use ottla_protocol::Message as _;
use ottla_protocol::messages::abort_transaction_record::AbortTransactionRecord;
use ottla_protocol::messages::begin_transaction_record::BeginTransactionRecord;
use ottla_protocol::messages::config_record::ConfigRecord;
use ottla_protocol::messages::end_transaction_record::EndTransactionRecord;
use ottla_protocol::messages::feature_level_record::FeatureLevelRecord;
use ottla_protocol::messages::remove_topic_record::RemoveTopicRecord;
use ottla_protocol::messages::topic_record::TopicRecord;
use ottla_storage::log::checkpoint_text::decode_offsets;
use ottla_storage::log::file_names::{
    FileKind, LOG_START_CHECKPOINT, METADATA_LOG, Phase, REMOTE_LOG_INDEX_CACHE, SegmentFile,
};
use ottla_system::sys::disk::{Disk, read_small_file};
use ottla_tiering::record::METADATA_TOPIC;
use ottla_types::Offset;
use tracing::debug;

use super::StartError;
use super::failure::Failure;

/// Maximum number of topics that a message names.
const MAX_NAMES: usize = 10;

/// Maximum size of a checkpoint that is read.
const MAX_CHECKPOINT_BYTES: usize = 256 << 20;

/// The types of the records that decide about features and the settings of topics.
const RELEVANT: [Option<i16>; 7] = [
    TopicRecord::KEY,
    RemoveTopicRecord::KEY,
    ConfigRecord::KEY,
    FeatureLevelRecord::KEY,
    BeginTransactionRecord::KEY,
    EndTransactionRecord::KEY,
    AbortTransactionRecord::KEY,
];

/// Why this node must not run. The message has the way on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    #[error(
        "tiered storage is off on this broker, and remote.storage.enable=true is set for {0}. Set \
         ottla.remote.storage.url, or remote.log.storage.system.enable=true with the settings of \
         Aiven's plugin. If another plugin has written the objects, run this node with Apache Kafka"
    )]
    TieredTopics(String),
    #[error(
        "{} has its first records in remote storage, but the \
         metadata lack its topic. Restore the metadata; or, if \
         the topic was deleted, move that folder out of the log directory",
        .0.display()
    )]
    TieredLog(PathBuf),
    #[error(
        "the cluster has {0}={1}, which Apache Kafka 4.4 and Ottla do not support. Run this node \
         with the release that has set it, or downgrade that feature there first"
    )]
    Feature(String, i16),
}

impl From<Unsupported> for StartError {
    fn from(reason: Unsupported) -> Self {
        Self::Storage(reason.to_string())
    }
}

/// Checks the metadata in this node's files, and changes none. What cannot be read is left to the
/// opening of the metadata log, and to [`check_cluster`].
pub fn check_stored(config: &Config, disk: &dyn Disk) -> Result<(), StartError> {
    let node = config.node();
    let (mut image, mut found) = (ClusterImage::empty(""), Ok(()));
    let read = read_stored(disk, &node.metadata_log_dir, &mut |value| {
        // The frame version and these types take one byte each.
        if RELEVANT.contains(&value.get(1).map(|key| i16::from(*key)))
            && let Ok(record) = MetadataRecord::decode(value)
            && image.replay(Offset::ZERO, &record).is_err()
            && let MetadataRecord::FeatureLevel(level) = record
        {
            found = check_feature(&level.name, level.feature_level);
        }
    });
    if let Err(error) = read {
        debug!("The metadata log was not read to its end: {error}");
    }
    found.and_then(|()| check_image(&image, allows_tiering(config))).map_err(|reason| {
        let folder = node.metadata_log_dir.join(METADATA_LOG);
        StartError::Storage(format!(
            "{reason}. No file was changed. If other controllers run and that is done already, move \
             {} away: this node then fetches the metadata again",
            folder.display()
        ))
    })
}

/// Checks the current metadata of the cluster, and the logs that they do not explain.
pub fn check_cluster(
    config: &Config,
    image: &ClusterImage,
    disk: &dyn Disk,
) -> Result<(), Unsupported> {
    check_image(image, allows_tiering(config))?;
    // With its metadata topic in place, an unknown topic was deleted while this node was down.
    if allows_tiering(config) && image.topic(METADATA_TOPIC).is_some() {
        return Ok(());
    }
    let orphan = config.node().log_dirs.iter().find_map(|dir| tiered_orphan(dir, image, disk));
    orphan.map_or(Ok(()), |path| Err(Unsupported::TieredLog(path)))
}

/// Checks each change of the metadata while the node runs.
pub struct Guard {
    failure: Failure,
    allows_tiering: bool,
    has_refused: bool,
}

impl Guard {
    pub fn new(failure: Failure, config: &Config) -> Self {
        Self { failure, allows_tiering: allows_tiering(config), has_refused: false }
    }

    /// True if the change may be applied. Otherwise the node stops, and no later one may.
    pub fn admits(&mut self, delta: &ClusterDelta, image: &ClusterImage) -> bool {
        let is_affected = |it| image.settings(it).is_some_and(|settings| is_tiered(it, settings));
        if (delta.features_changed || delta.configs.iter().any(is_affected))
            && let Err(reason) = check_image(image, self.allows_tiering)
        {
            self.failure.report(reason.to_string());
            self.has_refused = true;
        }
        !self.has_refused
    }
}

/// True if the node may run in a cluster with tiered topics.
pub fn allows_tiering(config: &Config) -> bool {
    tiering::is_on(config) || !config.node().is_broker
}

/// Checks features and the settings of all topics.
pub fn check_image(image: &ClusterImage, allows_tiering: bool) -> Result<(), Unsupported> {
    image.features.iter().try_for_each(|(name, level)| check_feature(name, *level))?;
    if allows_tiering {
        return Ok(());
    }
    let tiered = image.configs.iter().filter(|(resource, settings)| is_tiered(resource, settings));
    let names: Vec<Arc<str>> = tiered.map(|(resource, _)| resource.name.clone()).collect();
    let named = names.get(..MAX_NAMES).unwrap_or(&names).join(", ");
    Err(Unsupported::TieredTopics(match names.len() {
        0 => return Ok(()),
        1 => format!("topic {named}"),
        2..=MAX_NAMES => format!("topics {named}"),
        all => format!("topics {named} and {} more", all - MAX_NAMES),
    }))
}

fn check_feature(name: &str, level: i16) -> Result<(), Unsupported> {
    let is_known = features::find(name).is_some_and(|feature| level <= feature.levels.max);
    if is_known { Ok(()) } else { Err(Unsupported::Feature(name.to_owned(), level)) }
}

/// `remote.log.copy.disable` makes no difference: what was copied before stays remote.
fn is_tiered(resource: &ConfigResource, settings: &Settings) -> bool {
    let value = settings.get("remote.storage.enable");
    resource.kind == ResourceType::Topic
        && value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// A log that starts before its first segment, in a directory of a broker with tiered storage, and
/// whose topic is unknown. It would be loaded, and so changed, before it is set aside.
fn tiered_orphan(dir: &Path, image: &ClusterImage, disk: &dyn Disk) -> Option<PathBuf> {
    if !disk.exists(&dir.join(REMOTE_LOG_INDEX_CACHE)) {
        return None;
    }
    let bytes =
        read_small_file(disk, &dir.join(LOG_START_CHECKPOINT), MAX_CHECKPOINT_BYTES).ok()??;
    let starts = decode_offsets(&String::from_utf8_lossy(&bytes)).ok()?;
    let mut unknown = starts.iter().filter(|(name, _)| image.topic(&name.topic).is_none());
    unknown.find_map(|(name, start)| {
        let path = dir.join(name.to_string());
        let entries = disk.list(&path).ok()?;
        let files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
        let first = files.filter(|it| (it.kind, it.phase) == (FileKind::Log, Phase::Live)).min()?;
        (first.offset > *start).then_some(path)
    })
}
