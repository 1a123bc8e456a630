//! The warning for settings that were written for ZooKeeper. `[P]`
//!
//! Brokers found each other there. Without it, a node cannot tell whether it has company.

use super::DEFAULT_CLUSTER_ID;
use crate::config::{Config, keys};

/// The key of ZooKeeper's address.
pub const CONNECT: &str = "zookeeper.connect";

/// Says that ZooKeeper is not used, and how several brokers become one cluster.
pub fn warning(config: &Config) -> String {
    let node = config.node();
    if !node.voters.is_empty() || !config.is_implied(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name)
    {
        return format!("{CONNECT} has no effect: the controllers replace ZooKeeper");
    }
    let mut advertised = node.advertised_listeners.iter();
    let own = advertised.find(|endpoint| endpoint.listener == node.inter_broker_listener);
    // An address leads to published ports, and the id of a container changes.
    let is_lasting_name = |host: &&str| {
        let is_id =
            config.container().is_some_and(|it| it.has_generated_name() && it.host_name == *host);
        let is_address = host.parse::<core::net::IpAddr>().is_ok();
        !(is_id || is_address || ["localhost", "host.docker.internal"].contains(host))
    };
    let host = own.and_then(|own| own.host.as_deref()).filter(is_lasting_name);
    let host = host.unwrap_or("<name of this service>");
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
