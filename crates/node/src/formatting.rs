//! Locks a node's directories, and formats the new ones if the node may.
//!
//! Only the holder of all locks formats, and a node binds its ports in between. So a start that fails has
//! nothing to undo.

use std::io;
use std::path::PathBuf;

use ottla_config::images::DEFAULT_CLUSTER_ID;
use ottla_config::{Config, NodeConfig};
use ottla_metadata::controller::bootstrap::{Levels, format_metadata, levels};
use ottla_metadata::raft::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet};
use ottla_storage::log::file_names::METADATA_LOG;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::unused::{check_unused, has_only_leftovers, is_log};
use ottla_storage::log_manager::{DirectoryLocks, StoreError};
use ottla_types::{BrokerId, DirectoryId, HostPort, uuid_text};
use tracing::{info, warn};

use super::quorum::voter_endpoints;
use super::quorum_servers::other_controller;
use super::storage::Platform;
use super::{StartError, StartFailure, unsupported};

/// How often a directory is created again that somebody deletes during the wait for its lock.
const RECREATIONS: usize = 3;

/// The quorum of a node whose metadata directory is formatted next.
#[derive(Debug, PartialEq, Eq)]
enum Quorum {
    /// The settings or the stored metadata name the voters.
    Given,
    /// The node is the only voter.
    Founds,
    /// The node joins the controller at this address.
    Joins(String),
}

/// What formatting has to do.
struct Plan {
    /// The directories without `meta.properties`, beginning with the one for the metadata.
    new: Vec<PathBuf>,
    /// The cluster id of the other directories.
    stored_cluster_id: Option<String>,
    quorum: Quorum,
}

/// Locks all directories, and first creates those that the node may format. It leaves nothing in a directory
/// that it would refuse.
pub fn lock_directories(
    config: &Config,
    platform: &Platform,
) -> Result<DirectoryLocks, StartFailure> {
    let (node, disk) = (config.node(), &*platform.disk);
    unsupported::check_stored(config, disk)?;
    let take = || DirectoryLocks::take(disk, &node.log_dirs, &node.metadata_log_dir);
    if !config.formats_itself() {
        return Ok(take()?);
    }
    let mut recreations = 0..RECREATIONS;
    loop {
        for dir in Plan::make(config, platform)?.new {
            let created = disk.create_data_dir(&dir, config.has_private_data());
            created.map_err(|source| StartError::Format { dir, source })?;
        }
        let locks = take();
        let is_gone = match &locks {
            Ok(locks) => directories(node)
                .any(|dir| locks.check(dir).is_err_and(|it| it.kind() == io::ErrorKind::NotFound)),
            Err(error) => matches!(error, StoreError::NotFormatted(_)),
        };
        if !is_gone || recreations.next().is_none() {
            return Ok(locks?);
        }
    }
}

fn directories(node: &NodeConfig) -> impl Iterator<Item = &PathBuf> {
    let others = node.log_dirs.iter().filter(|dir| **dir != node.metadata_log_dir);
    [&node.metadata_log_dir].into_iter().chain(others)
}

/// Formats the new directories, and returns those that [`added_directories`](super::added_directories)
/// formats later.
pub(crate) fn format_new(
    config: &Config,
    platform: &Platform,
    locks: &DirectoryLocks,
) -> Result<Vec<PathBuf>, StartError> {
    let node = config.node();
    // The previous holder of the locks may have formatted them.
    let Plan { new, stored_cluster_id, quorum } = Plan::make(config, platform)?;
    for dir in &new {
        locks.check(dir).map_err(|source| StartError::Format { dir: dir.clone(), source })?;
    }
    if let (Some(found), Some(given)) = (&stored_cluster_id, config.cluster_id())
        && found != given
        && given != DEFAULT_CLUSTER_ID
    {
        warn!("The data belong to cluster {found}, so CLUSTER_ID={given} has no effect");
    }
    if node.is_broker && !new.contains(&node.metadata_log_dir) {
        return Ok(new);
    }
    if let Quorum::Joins(address) = &quorum {
        info!(
            "This controller joins an existing quorum, because \
             controller.quorum.bootstrap.servers names another one: {address}"
        );
    }
    let cluster_id = stored_cluster_id
        .or_else(|| config.cluster_id().map(str::to_owned))
        .unwrap_or_else(|| uuid_text(platform.random.uuid()));
    for dir in new {
        let directory_id = platform.random.uuid();
        if dir == node.metadata_log_dir {
            let voters = (quorum == Quorum::Founds).then(|| sole_voter(node, directory_id));
            let (users, now) = (config.initial_users(), platform.clock.wall());
            let levels = levels(&Levels::new(), voters.is_some())?;
            format_metadata(&platform.disk, &dir, &levels, &users, voters.as_ref(), now)?;
        }
        let identity = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: BrokerId(node.id),
            directory_id: Some(directory_id),
        };
        let written = identity.write(&*platform.disk, &dir);
        written.map_err(|source| StartError::Format { dir: dir.clone(), source })?;
        info!("Formatted {} for cluster {cluster_id}", dir.display());
    }
    Ok(Vec::new())
}

impl Plan {
    /// Looks at the directories, and changes nothing.
    fn make(config: &Config, platform: &Platform) -> Result<Self, StartError> {
        let (node, disk) = (config.node(), &*platform.disk);
        let (mut new, mut stored_cluster_id) = (Vec::new(), None);
        for dir in directories(node) {
            let identity = if disk.exists(dir) { MetaProperties::read(disk, dir)? } else { None };
            match identity {
                Some(identity) => stored_cluster_id = Some(identity.cluster_id),
                None => new.push(dir.clone()),
            }
        }
        let is_of_cluster = stored_cluster_id.is_some() || config.cluster_id().is_some();
        // With its metadata log, the data is a cluster that only lacks `meta.properties`.
        let has_metadata = is_log(disk, &node.metadata_log_dir.join(METADATA_LOG));
        let for_logs = new.iter().filter(|dir| node.is_broker && node.log_dirs.contains(dir));
        for_logs
            .filter(|dir| has_metadata || !has_only_leftovers(disk, dir))
            .try_for_each(|dir| check_unused(disk, dir, is_of_cluster))
            .map_err(StartError::Storage)?;
        let quorum = match new.contains(&node.metadata_log_dir) {
            true => choose_quorum(config, platform, stored_cluster_id.is_some())?,
            false => Quorum::Given,
        };
        Ok(Self { new, stored_cluster_id, quorum })
    }
}

/// Decides whether a node with a new metadata directory becomes a dynamic quorum of its own. It cannot
/// know whether it is new or has lost its disk, so it does only if its settings name no other controller.
/// `has_data` is true if another of its directories is formatted.
fn choose_quorum(
    config: &Config,
    platform: &Platform,
    has_data: bool,
) -> Result<Quorum, StartError> {
    let node = config.node();
    if !node.is_controller || !node.voters.is_empty() {
        return Ok(Quorum::Given);
    }
    let dir = node.metadata_log_dir.display();
    match other_controller(config, &*platform.transport) {
        None if has_data => Err(StartError::Storage(format!(
            "the metadata directory {dir} is not formatted, but other log directories are. Mount \
             it, or set metadata.log.dir to the directory with __cluster_metadata-0. To begin again \
             without any topics, use `ottla storage format --standalone --ignore-formatted`"
        ))),
        None => Ok(Quorum::Founds),
        Some((host, port)) if !has_data && config.cluster_id().is_none() => {
            Err(StartError::Storage(format!(
                "{dir} is not formatted, and controller.quorum.bootstrap.servers names another \
                 controller, {}. To join its cluster, set CLUSTER_ID. To form a new one, \
                 use `ottla storage format` with --initial-controllers or --standalone. A single \
                 node needs no bootstrap servers",
                HostPort(&host, port)
            )))
        }
        Some((host, port)) => Ok(Quorum::Joins(HostPort(&host, port).to_string())),
    }
}

fn sole_voter(node: &NodeConfig, directory: DirectoryId) -> VoterSet {
    let key = ReplicaKey { id: BrokerId(node.id), directory: Some(directory) };
    let endpoints = voter_endpoints(&node.advertised_controller_listeners);
    VoterSet::new([Voter { key, endpoints, kraft_versions: KRAFT_VERSIONS }])
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_config::Sources;
    use ottla_network::client::Tcp;
    use ottla_system::sys::clock::ManualClock;
    use ottla_system::sys::memory_disk::MemoryDisk;
    use ottla_system::sys::random::Random;
    use ottla_types::Timestamp;

    use super::*;
    use crate::open_storage;

    #[test]
    fn a_node_is_a_quorum_of_its_own_unless_others_are_configured() {
        let is_alone = |env: &[(&str, &str)]| {
            let env = env.iter().map(|(name, value)| (name.to_string(), value.to_string()));
            let sources = Sources { file: None, env: env.collect(), overrides: Vec::new() };
            choose_quorum(&Config::load(sources).unwrap(), &platform(), false).unwrap()
                == Quorum::Founds
        };
        let voters = ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@one:9093,2@two:9093,3@three:9093");
        assert!(is_alone(&[]));
        assert!(!is_alone(&[voters]));
        let servers =
            |list| [("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", list), ("CLUSTER_ID", "a")];
        assert!(is_alone(&servers("127.0.0.1:9093")));
        assert!(!is_alone(&servers("127.0.0.1:9093,127.0.0.1:9094")));
        let broker = [("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_NODE_ID", "11")];
        let listener = ("KAFKA_LISTENERS", "PLAINTEXT://:9092");
        assert!(!is_alone(&[voters, broker[0], broker[1], listener]));
    }

    fn platform() -> Platform {
        Platform {
            disk: MemoryDisk::new().shared(),
            clock: ManualClock::starting_at(Timestamp(0)),
            random: Random::from_seed(1),
            boot_id: None,
            descriptors: 100,
            transport: Arc::new(Tcp),
            secure: Default::default(),
            remote_store: None,
        }
    }

    #[test]
    fn a_node_that_can_neither_found_nor_join_formats_nothing() {
        let platform = platform();
        let format =
            |settings: &[_]| open_storage(&Config::from_overrides(settings).unwrap(), &platform);
        format(&[("log.dirs", "/old")]).unwrap();
        let error = format(&[("log.dirs", "/new,/old")]).unwrap_err().to_string();
        assert!(error.contains("set metadata.log.dir"), "{error}");
        let other = ("controller.quorum.bootstrap.servers", "127.0.0.1:9094");
        let error = format(&[("log.dirs", "/new"), other]).unwrap_err().to_string();
        assert!(error.contains("set CLUSTER_ID"), "{error}");
        assert!(!platform.disk.exists("/new".as_ref()));
    }

    #[test]
    fn a_directory_with_the_folders_of_others_is_not_formatted() {
        let platform = platform();
        platform.disk.create_dir_all("/home/photos-2024".as_ref()).unwrap();
        for env in [vec![], vec![("CLUSTER_ID".to_owned(), "known".to_owned())]] {
            let overrides = vec![("log.dirs".to_owned(), "/new,/home".to_owned())];
            let config = Config::load(Sources { file: None, env, overrides }).unwrap();
            let error = open_storage(&config, &platform).unwrap_err().to_string();
            assert!(error.contains("photos-2024"), "{error}");
            assert!(!platform.disk.exists("/new".as_ref()));
        }
    }

    /// Starts with this CLUSTER_ID; returns the cluster id in the directory.
    fn cluster_of_directory(platform: &Platform, cluster_id: &str) -> String {
        let env = vec![("CLUSTER_ID".to_owned(), cluster_id.to_owned())];
        let overrides = vec![("log.dirs".to_owned(), "/data".to_owned())];
        let config = Config::load(Sources { file: None, env, overrides }).unwrap();
        open_storage(&config, platform).unwrap();
        MetaProperties::read(&*platform.disk, "/data".as_ref()).unwrap().unwrap().cluster_id
    }

    #[test]
    fn a_new_directory_gets_the_given_cluster_id_and_keeps_it() {
        let new = platform();
        assert_eq!(cluster_of_directory(&new, "4L6g3nShT-eMCtK--X86sw"), "4L6g3nShT-eMCtK--X86sw");
        assert_eq!(cluster_of_directory(&new, "5L6g3nShT-eMCtK--X86sw"), "4L6g3nShT-eMCtK--X86sw");
        assert_eq!(cluster_of_directory(&platform(), "").len(), 22, "random where none is given");
        assert_eq!(cluster_of_directory(&platform(), "short"), "short", "Kafka takes any text");
    }

    #[test]
    fn a_directory_is_formatted_only_under_its_lock() {
        let platform = platform();
        let config = Config::from_overrides(&[("log.dirs", "/a,/b")]).unwrap();
        platform.disk.create_dir_all("/b".as_ref()).unwrap();
        let lock = platform.disk.lock("/b/.lock".as_ref()).unwrap();
        assert!(open_storage(&config, &platform).unwrap_err().is_taken);
        assert!(!platform.disk.exists("/a/meta.properties".as_ref()));
        drop(lock);
        open_storage(&config, &platform).unwrap();
    }
}
