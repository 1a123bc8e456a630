//! For tests: the logs and the group coordinator of one broker, on a disk in memory.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

pub mod loaded;

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ottla_config::{Config, RuntimeConfig};
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::table::{PartitionTable, Surroundings};
use ottla_storage::log::LogConfig;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::{LogStore, StoreOptions};
use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::disk::Disk as _;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, DirectoryId};
use uuid::Uuid;

use crate::group::GroupConfig;
use crate::{GroupCoordinator, GroupEnvironment};

/// This broker.
pub const ME: BrokerId = BrokerId(1);
/// Its log directory.
pub const DIRECTORY: DirectoryId = DirectoryId::from_u128(1000);
/// The id that topics with offsets have in the metadata.
pub const TOPIC_ID: Uuid = Uuid::from_u128(77);
pub const RETENTION: Duration = Duration::from_secs(60);

/// A disk whose only log directory is formatted for this broker.
pub fn formatted_disk() -> MemoryDisk {
    let disk = MemoryDisk::new();
    disk.create_dir_all(Path::new("/data")).unwrap();
    let identity = MetaProperties {
        cluster_id: "cluster".to_owned(),
        node_id: ME,
        directory_id: Some(DIRECTORY),
    };
    identity.write(&disk, Path::new("/data")).unwrap();
    disk
}

pub fn config() -> GroupConfig {
    static CONFIG: LazyLock<GroupConfig> = LazyLock::new(|| GroupConfig {
        offsets_retention: RETENTION,
        offsets_retention_check_interval: Duration::from_secs(5),
        ..GroupConfig::of(&Config::from_overrides(&[]).unwrap())
    });
    CONFIG.clone()
}

/// A node with the default settings in a cluster without topics.
pub fn environment() -> Arc<GroupEnvironment> {
    static CONFIG: LazyLock<RuntimeConfig> =
        LazyLock::new(|| RuntimeConfig::new(Config::from_overrides(&[]).unwrap()));
    let image = Arc::new(ClusterImage::empty("cluster"));
    GroupEnvironment::new(
        move || image.clone(),
        CONFIG.clone(),
        Box::new(|_, _| ()),
        Box::new(|_, _| false),
    )
}

/// Opens the logs that are on the disk. Nothing is led yet.
pub fn open_logs(
    disk: &MemoryDisk,
    clock: &Arc<ManualClock>,
    log_config: &LogConfig,
) -> (PartitionTable, GroupCoordinator) {
    let store = LogStore::open(StoreOptions {
        disk: disk.shared(),
        clock: clock.clone(),
        random: Random::from_seed(1),
        log_dirs: vec![PathBuf::from("/data")],
        metadata_log_dir: PathBuf::from("/data"),
        node_id: ME,
        recovery_threads_per_dir: 1,
        producer_expiration_ms: 86_400_000,
        open_files: 4,
    })
    .unwrap();
    store.load(&|_| Arc::new(log_config.clone()), &|_, found| found, &|_| None).unwrap();
    let log_config = Arc::new(log_config.clone());
    let table = PartitionTable::new(Surroundings {
        local: ME,
        store: Arc::new(store),
        log_configs: Box::new(move |_, _| log_config.clone()),
        max_lag: Duration::from_secs(30),
        clock: clock.clone(),
    });
    let coordinator =
        GroupCoordinator::of_groups(ME, config, environment(), |_| Some(TOPIC_ID), clock.clone());
    (table, coordinator)
}
