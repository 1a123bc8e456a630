//! Settings that were written for a broker with ZooKeeper.
//!
//! They name no controllers, and no port for them. So the controllers of such a cluster use the
//! inter-broker listener, as Kafka's did with ZooKeeper: it is known to be reachable, and secured as
//! the user wants it.

use std::path::{Path, PathBuf};

use ottla_types::HostPort;

use crate::listeners::Endpoint;
use crate::sources::{Given, GivenSettings};
use crate::without_file::{self, Port, entries};
use crate::{Config, ConfigError, FromValue, Key, keys};

pub const CONNECT: &str = "zookeeper.connect";
pub const CONNECTION_TIMEOUT: &str = "zookeeper.connection.timeout.ms";
pub const SET_ACL: &str = "zookeeper.set.acl";

/// Begins the name of Ottla's folder in an old broker's log directory. Kafka starts only if that is
/// named like a partition, and like another one in each directory.
pub const IMPORT_PREFIX: &str = "__ottla-";
/// The imported copy in that folder.
pub const IMPORTED_DATA: &str = "data";
/// The file in which a node that has met its cluster in ZooKeeper has its id and the other members.
pub const STANDING_FILE: &str = "ottla-members.json";

const ORIGIN: &str = "found through ZooKeeper";

/// Kafka's default for the replicas of internal topics.
const INTERNAL_REPLICAS: usize = 3;

pub fn is_import_folder(name: &str) -> bool {
    name.strip_prefix(IMPORT_PREFIX).is_some_and(|number| number.parse::<u16>().is_ok())
}

/// True if an old broker's log directory has an imported copy.
pub(crate) fn has_import(log_dir: &Path) -> bool {
    let mut entries = log_dir.read_dir().into_iter().flatten().flatten();
    entries.any(|it| {
        it.file_name().to_str().is_some_and(is_import_folder)
            && it.path().join(IMPORTED_DATA).exists()
    })
}

/// Completes a properties file for ZooKeeper, also after the line with its address was removed.
pub(crate) fn complete_file(settings: &mut GivenSettings) {
    if settings.contains_key(keys::PROCESS_ROLES.name) {
        return;
    }
    let dirs = settings.get(keys::LOG_DIRS.name).or_else(|| settings.get(keys::LOG_DIR.name));
    let has_met = entries(dirs.map_or("/tmp/kafka-logs", |it| &it.text))
        .map(Path::new)
        .any(|dir| has_import(dir) || dir.join(STANDING_FILE).exists());
    if !has_met && !settings.contains_key(CONNECT) {
        return;
    }
    without_file::complete(settings, Some(Port::Default));
    let as_in_kafka = [keys::LOG_DIRS.name, keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name];
    settings.retain(|key, it| it.origin != without_file::ORIGIN || !as_in_kafka.contains(&&**key));
}

/// Why a key that begins with `zookeeper.` has no effect; `None` if it has one.
pub(crate) fn warning(config: &Config, key: &str, text: &str) -> Option<String> {
    let reason = match key {
        _ if config.names_controllers() => "the controllers replace ZooKeeper",
        _ if !config.uses_zookeeper() => "zookeeper.connect names no server",
        CONNECTION_TIMEOUT if text.parse::<u64>().is_err() => "it is not a number",
        CONNECT | CONNECTION_TIMEOUT | SET_ACL => return None,
        _ if key.starts_with("zookeeper.ssl.") => "Ottla needs a port of ZooKeeper without TLS",
        _ => "ZooKeeper is only used to import data and to find brokers",
    };
    Some(format!("{} has no effect: {reason}", key.escape_debug()))
}

#[doc(hidden)]
impl Config {
    /// True if the settings were written for KRaft.
    pub fn names_controllers(&self) -> bool {
        self.has_quorum_settings()
            || !self.is_implied(keys::PROCESS_ROLES.name)
            || !self.is_implied(keys::CONTROLLER_LISTENER_NAMES.name)
            || self.is_set(keys::METADATA_LOG_DIR.name)
    }

    pub fn uses_zookeeper(&self) -> bool {
        !self.names_controllers() && self.other(CONNECT).is_some_and(|text| !text.is_empty())
    }

    /// True if the controller has no listener of its own, but shares the inter-broker listener.
    pub fn shares_listener(&self) -> bool {
        self.node.is_controller && self.node.controller_listeners.is_empty()
    }

    /// Returns true if the node has imported its data from a broker with ZooKeeper, or has met its cluster
    /// there.
    pub fn has_zookeeper_past(&self) -> bool {
        let folder = self.node.metadata_log_dir.parent().and_then(|it| it.file_name()?.to_str());
        self.shares_listener() || folder.is_some_and(is_import_folder)
    }

    /// Replaces the log directories by their imported copies.
    pub fn use_log_dirs(&mut self, dirs: Vec<PathBuf>) {
        let node = &mut self.node;
        if let Some((_, copy)) =
            node.log_dirs.iter().zip(&dirs).find(|it| *it.0 == node.metadata_log_dir)
        {
            node.metadata_log_dir.clone_from(copy);
        }
        node.log_dirs = dirs;
    }

    /// Makes the node a voter beside the brokers with these inter-broker listeners.
    pub fn join_quorum(
        &mut self,
        id: i32,
        cluster_id: &str,
        others: Vec<(String, u16)>,
    ) -> Result<(), ConfigError> {
        let mut found =
            vec![(keys::NODE_ID.name, id.to_string()), (keys::BROKER_ID.name, id.to_string())];
        if !self.is_set(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name) {
            found.push((keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name, "true".to_owned()));
        }
        if !others.is_empty() {
            let mut all: Vec<_> =
                others.iter().map(|(host, port)| HostPort(host, *port).to_string()).collect();
            all.dedup();
            found.push((keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name, all.join(",")));
        }
        for (key, text) in found {
            self.take(key.to_owned(), Given { text, origin: ORIGIN.to_owned() })?;
        }
        self.cluster_id.get_or_insert_with(|| cluster_id.to_owned());
        let node = &mut self.node;
        node.id = id;
        node.bootstrap_servers = others;
        node.controller_listeners.clear();
        let shared =
            node.advertised_listeners.iter().filter(|it| it.listener == node.inter_broker_listener);
        let renamed = shared.zip(&node.controller_listener_names);
        node.advertised_controller_listeners =
            renamed.map(|(it, name)| Endpoint { listener: name.clone(), ..it.clone() }).collect();
        Ok(())
    }

    /// The replicas of a new internal topic. Settings for ZooKeeper do not tell the size of the
    /// cluster, so their default is Kafka's, as far as there are `brokers`.
    pub fn internal_replicas(&self, key: Key<i16>, brokers: usize) -> i16 {
        match self.shares_listener() && self.is_implied(key.name) {
            true => self.get(key).max(brokers.min(INTERNAL_REPLICAS) as i16),
            false => self.get(key),
        }
    }

    /// The same for its `min.insync.replicas`.
    pub fn internal_min_isr<T: FromValue + Default + Into<i32>>(
        &self,
        key: Key<T>,
        replicas: i16,
    ) -> i32 {
        let is_kafkas = self.shares_listener()
            && self.is_implied(key.name)
            && replicas >= INTERNAL_REPLICAS as i16;
        if is_kafkas { 2 } else { self.get(key).into() }
    }
}
