//! This node's part in the metadata quorum: formats its directory if allowed, and translates the
//! configuration.

use std::path::PathBuf;
use std::sync::Arc;

use ottla_config::images::DEFAULT_CLUSTER_ID;
use ottla_config::listeners::Endpoint;
use ottla_config::{Config, NodeConfig, RuntimeConfig, keys};
use ottla_metadata::controller;
use ottla_metadata::controller::SettingRules;
use ottla_metadata::controller::bootstrap::{Levels, format_metadata, levels};
use ottla_metadata::controller::{
    Controller, ControllerCloser, ControllerOptions, ControllerStart, PartitionLimits, Serving,
    SnapshotRules, TokenSettings,
};
use ottla_metadata::raft::{
    KRAFT_VERSIONS, MetadataLogOptions, PeerSettings, ReplicaKey, Retention, Timeouts, Voter,
    VoterEndpoint, VoterSet,
};
use ottla_storage::log_manager::LogStore;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::unused::check_unused;
use ottla_types::{BrokerId, DirectoryId, HostPort, uuid_text};
use tokio::runtime::Handle;
use tracing::{info, warn};
use uuid::Uuid;

use super::quorum_servers::{bootstrap_servers, other_controller};
use super::storage::Platform;
use super::{StartError, replication};

/// True if the configuration names no other node.
pub fn is_alone(config: &Config) -> bool {
    let node = config.node();
    node.is_broker && node.is_controller && bootstrap_servers(config).is_empty()
}

/// Formats directories that are not formatted yet, for a node that was started without a properties
/// file.
pub fn format_if_new(config: &Config, platform: &Platform) -> Result<(), StartError> {
    let node = config.node();
    let mut dirs: Vec<PathBuf> = vec![node.metadata_log_dir.clone()];
    dirs.extend(node.log_dirs.iter().filter(|dir| **dir != node.metadata_log_dir).cloned());
    let mut new = Vec::new();
    let mut cluster_id = None;
    for dir in dirs {
        let identity = match platform.disk.exists(&dir) {
            true => MetaProperties::read(&*platform.disk, &dir)?,
            false => None,
        };
        match identity {
            Some(identity) => cluster_id = Some(identity.cluster_id),
            None => new.push(dir),
        }
    }
    if let (Some(found), Some(given)) = (&cluster_id, config.cluster_id())
        && found != given
        && given != DEFAULT_CLUSTER_ID
    {
        warn!("The data belong to cluster {found}, so CLUSTER_ID={given} has no effect");
    }
    let is_of_cluster = cluster_id.is_some() || config.cluster_id().is_some();
    let mut for_logs = new.iter().filter(|dir| node.is_broker && node.log_dirs.contains(dir));
    for_logs
        .try_for_each(|dir| check_unused(&*platform.disk, dir, is_of_cluster))
        .map_err(StartError::Storage)?;
    let founds = new.contains(&node.metadata_log_dir)
        && founds_quorum(config, platform, cluster_id.is_some())?;
    let cluster_id = cluster_id
        .or_else(|| config.cluster_id().map(str::to_owned))
        .unwrap_or_else(|| uuid_text(platform.random.uuid()));
    for dir in new {
        let failed = |source| StartError::Format { dir: dir.clone(), source };
        platform.disk.create_data_dir(&dir, config.has_private_data()).map_err(failed)?;
        let directory_id = platform.random.uuid();
        if dir == node.metadata_log_dir {
            let voters = founds.then(|| sole_voter(node, directory_id));
            let now = platform.clock.wall();
            let levels = levels(&Levels::new(), voters.is_some())?;
            format_metadata(
                &platform.disk,
                &dir,
                &levels,
                &config.initial_users(),
                voters.as_ref(),
                now,
            )?;
        }
        let identity = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: BrokerId(node.id),
            directory_id: Some(directory_id),
        };
        identity.write(&*platform.disk, &dir).map_err(failed)?;
        info!("Formatted {} for cluster {cluster_id}", dir.display());
    }
    Ok(())
}

/// Whether a node with a new metadata directory becomes a dynamic quorum of its own. It cannot know
/// whether it is new or has lost its disk, so it does only if its settings name no other controller.
/// `has_data` is true if another of its directories is formatted.
fn founds_quorum(config: &Config, platform: &Platform, has_data: bool) -> Result<bool, StartError> {
    let node = config.node();
    if !node.is_controller || !node.voters.is_empty() {
        return Ok(false);
    }
    let dir = node.metadata_log_dir.display();
    match other_controller(config, &*platform.transport) {
        None if has_data => Err(StartError::Storage(format!(
            "the metadata directory {dir} is not formatted, but other log directories are. Mount \
             it, or set metadata.log.dir to the directory with __cluster_metadata-0. To begin again \
             without any topics, use `ottla storage format --standalone --ignore-formatted`"
        ))),
        None => Ok(true),
        Some((host, port)) if !has_data && config.cluster_id().is_none() => {
            Err(StartError::Storage(format!(
                "{dir} is not formatted, and controller.quorum.bootstrap.servers names another \
                 controller, {}. To join its cluster, set CLUSTER_ID. To form a new one, \
                 use `ottla storage format` with --initial-controllers or --standalone. A single \
                 node needs no bootstrap servers",
                HostPort(&host, port)
            )))
        }
        Some((host, port)) => {
            info!(
                "This controller joins an existing quorum, because \
                 controller.quorum.bootstrap.servers names another one: {}",
                HostPort(&host, port)
            );
            Ok(false)
        }
    }
}

fn sole_voter(node: &NodeConfig, directory: DirectoryId) -> VoterSet {
    let key = ReplicaKey { id: BrokerId(node.id), directory: Some(directory) };
    let endpoints = voter_endpoints(&node.advertised_controller_listeners);
    VoterSet::new([Voter { key, endpoints, kraft_versions: KRAFT_VERSIONS }])
}

/// Opens the metadata log and takes part in its quorum. `endpoints` are the controller's listeners
/// with their real ports. `incarnation_id` is that of the node's broker. Requests to other nodes
/// run on `runtime`.
pub fn start(
    config: &RuntimeConfig,
    store: &LogStore,
    endpoints: &[Endpoint],
    incarnation_id: Uuid,
    platform: &Platform,
    runtime: Handle,
) -> Result<(Controller, Serving, ControllerCloser), StartError> {
    let settings = config.current();
    let node = settings.node();
    let me = BrokerId(node.id);
    let directory = store.metadata_directory();
    let start = ControllerStart {
        log: log_options(&settings, store, platform),
        me: ReplicaKey { id: me, directory: Some(directory.id()) },
        is_controller: node.is_controller,
        auto_join: settings.get(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE),
        timeouts: Timeouts {
            election: settings.millis(keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS),
            fetch: settings.millis(keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
            retry: settings.millis(keys::CONTROLLER_QUORUM_RETRY_BACKOFF_MS),
            election_backoff: settings.millis(keys::CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS),
            ..Timeouts::DEFAULT
        },
        peers: PeerSettings {
            transport: platform.to_controllers(),
            runtime,
            cluster_id: store.cluster_id().into(),
            listener: node.controller_listener_names.first().cloned().unwrap_or_default(),
            endpoints: voter_endpoints(endpoints),
            timeout: settings.millis(keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS),
            fetch_bytes: settings.get(keys::CONTROLLER_QUORUM_FETCH_MAX_BYTES),
            snapshot_bytes: settings.get(keys::CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES),
        },
        forward_timeout: settings.millis(keys::CONTROLLER_SOCKET_TIMEOUT_MS),
        options: ControllerOptions {
            node_id: me,
            num_partitions: settings.get(keys::NUM_PARTITIONS),
            default_replication_factor: i16::try_from(
                settings.get(keys::DEFAULT_REPLICATION_FACTOR),
            )
            .unwrap_or(i16::MAX),
            allows_fewer_replicas: settings.get(keys::OTTLA_FEWER_REPLICAS_ENABLE),
            announced_brokers: settings.announced_brokers().unwrap_or(0),
            partition_limits: PartitionLimits::read(&settings),
            min_insync_replicas: settings.get(keys::MIN_INSYNC_REPLICAS),
            has_explicit_minimum: settings.is_set(keys::MIN_INSYNC_REPLICAS.name),
            unclean_leader_election: settings.get(keys::UNCLEAN_LEADER_ELECTION_ENABLE),
            session_timeout: settings.millis(keys::BROKER_SESSION_TIMEOUT_MS),
            max_idle_interval: settings.millis(keys::METADATA_MAX_IDLE_INTERVAL_MS),
            balance_interval: replication::balance_interval(&settings),
            unclean_interval: settings.millis(keys::UNCLEAN_LEADER_ELECTION_INTERVAL_MS),
            local_broker: node.is_broker.then_some(incarnation_id),
            tokens: TokenSettings::read(&settings),
            file_rules: platform.disk.rules(),
        },
        rules: Arc::new(SettingRules::new(config.clone())),
        snapshots: SnapshotRules {
            max_bytes: unsigned(
                settings.get(keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS),
            ),
            max_interval: settings.millis(keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
        },
        random: platform.random.clone(),
    };
    Ok(controller::start(start)?)
}

fn log_options(config: &Config, store: &LogStore, platform: &Platform) -> MetadataLogOptions {
    let node = config.node();
    let voter = |id, host: &str, port| {
        let name = node.controller_listener_names.first().cloned().unwrap_or_default();
        Voter {
            key: ReplicaKey { id: BrokerId(id), directory: None },
            endpoints: vec![VoterEndpoint { name, host: host.to_owned(), port }],
            kraft_versions: KRAFT_VERSIONS,
        }
    };
    let named = node.voters.iter().map(|known| voter(known.id, &known.host, known.port));
    MetadataLogOptions {
        directory: store.metadata_directory().path().to_owned(),
        node_id: BrokerId(node.id),
        files: store.metadata_files(),
        clock: platform.clock.clone(),
        segment_bytes: unsigned(config.get(keys::METADATA_LOG_SEGMENT_BYTES).into()),
        segment_ms: config.get(keys::METADATA_LOG_SEGMENT_MS),
        retention: Retention {
            bytes: config.get(keys::METADATA_MAX_RETENTION_BYTES),
            ms: config.get(keys::METADATA_MAX_RETENTION_MS),
        },
        static_voters: VoterSet::new(named),
        bootstrap_servers: bootstrap_servers(config),
        detects_failures: config.get(keys::OTTLA_FAILURE_DETECTION_ENABLE),
    }
}

fn voter_endpoints(endpoints: &[Endpoint]) -> Vec<VoterEndpoint> {
    let endpoint = |endpoint: &Endpoint| VoterEndpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone().unwrap_or_default(),
        port: endpoint.port,
    };
    endpoints.iter().map(endpoint).collect()
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use ottla_config::Sources;
    use ottla_network::client::Tcp;
    use ottla_system::sys::clock::ManualClock;
    use ottla_system::sys::memory_disk::MemoryDisk;
    use ottla_system::sys::random::Random;
    use ottla_types::Timestamp;

    use super::*;

    #[test]
    fn a_node_is_a_quorum_of_its_own_unless_others_are_configured() {
        let is_alone = |env: &[(&str, &str)]| {
            let env = env.iter().map(|(name, value)| (name.to_string(), value.to_string()));
            let sources = Sources { file: None, env: env.collect(), overrides: Vec::new() };
            founds_quorum(&Config::load(sources).unwrap(), &platform(), false).unwrap()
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
            |settings: &[_]| format_if_new(&Config::from_overrides(settings).unwrap(), &platform);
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
            let error = format_if_new(&config, &platform).unwrap_err().to_string();
            assert!(error.contains("photos-2024"), "{error}");
            assert!(!platform.disk.exists("/new".as_ref()));
        }
    }

    /// Starts with this CLUSTER_ID; returns the cluster id in the directory.
    fn cluster_of_directory(platform: &Platform, cluster_id: &str) -> String {
        let env = vec![("CLUSTER_ID".to_owned(), cluster_id.to_owned())];
        let overrides = vec![("log.dirs".to_owned(), "/data".to_owned())];
        let config = Config::load(Sources { file: None, env, overrides }).unwrap();
        format_if_new(&config, platform).unwrap();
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
}
