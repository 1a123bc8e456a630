//! The warning for settings that were written for ZooKeeper. `[P]`
//!
//! Brokers found each other there. Without it, a node cannot tell whether it has company.

use super::DEFAULT_CLUSTER_ID;
use crate::Config;

/// The key of ZooKeeper's address.
pub const CONNECT: &str = "zookeeper.connect";

/// Says that ZooKeeper is not used, and how several brokers become one cluster.
pub fn warning(config: &Config) -> String {
    let node = config.node();
    if config.has_quorum_settings() {
        return format!("{CONNECT} has no effect: the controllers replace ZooKeeper");
    }
    let host = service_name(config).unwrap_or("<name of this service>");
    let port = node.controller_listeners.first().map_or(9093, |listener| listener.port);
    let cluster = config.cluster_id().unwrap_or(DEFAULT_CLUSTER_ID);
    format!(
        "{CONNECT} has no effect: this broker is a cluster of its own, and so is each other one \
         with that ZooKeeper. To make them one cluster, give each an empty volume, a \
         KAFKA_BROKER_ID of its own, and the same two lines, copied from one of them: \
         KAFKA_CONTROLLER_QUORUM_VOTERS={}@{host}:{port} CLUSTER_ID={cluster}",
        node.id
    )
}

/// An advertised name by which other containers reach all ports of this one. Addresses and names
/// with a domain usually lead to published ports, and the id of a container changes.
fn service_name(config: &Config) -> Option<&str> {
    let id = config.container().filter(|it| it.has_generated_name()).map(|it| &*it.host_name);
    let mut hosts = config.node().advertised_listeners.iter().filter_map(|it| it.host.as_deref());
    hosts.find(|host| !host.contains(['.', ':']) && *host != "localhost" && Some(*host) != id)
}
