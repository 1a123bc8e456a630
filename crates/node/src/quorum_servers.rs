//! Which of the controllers in a node's settings are other nodes.

use std::net::IpAddr;

use ottla_config::listeners::Endpoint;
use ottla_config::{Config, NodeConfig, keys};
use ottla_network::client::Transport;

type Address = (String, u16);

/// Where the node looks for the leader, besides at the voters of its log. Its own addresses are left
/// out as far as the settings show them.
pub fn bootstrap_servers(config: &Config) -> Vec<Address> {
    let node = config.node();
    let voters = node.voters.iter().filter(|voter| voter.id != node.id);
    let voters = voters.map(|voter| (voter.host.clone(), voter.port));
    // The default stands for the node itself, wherever that listens.
    let is_unused = config.is_implied(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name)
        && (node.is_controller || !node.voters.is_empty());
    let servers = node.bootstrap_servers.iter().filter(|it| !is_unused && !is_own(node, it));
    servers.cloned().chain(voters).collect()
}

/// The first of [`bootstrap_servers`] that is no alias of the node. Waits for name lookups.
pub fn other_controller(config: &Config, transport: &dyn Transport) -> Option<Address> {
    let node = config.node();
    let is_alias = |(host, port): &Address| {
        let mut listeners = node.controller_listeners.iter().filter(|own| own.port == *port);
        listeners.any(|own| {
            let Some(named) = transport.local_addresses(host) else { return false };
            let bound = bound_host(own).and_then(|host| transport.local_addresses(host));
            bound.is_none_or(|bound| named.iter().all(|named| !is_neighbour(*named, &bound)))
        })
    };
    bootstrap_servers(config).into_iter().find(|server| !is_alias(server))
}

/// Nodes on one computer can share a port, as on 127.0.0.1 and 127.0.0.2.
fn is_neighbour(address: IpAddr, bound: &[IpAddr]) -> bool {
    let kind = |address: &IpAddr| (address.is_loopback(), address.is_ipv4());
    !bound.contains(&address) && bound.iter().any(|own| kind(own) == kind(&address))
}

fn is_own(node: &NodeConfig, (host, port): &Address) -> bool {
    let has_host = |own: &Endpoint| own.host.as_deref().is_some_and(|own| is_same_name(own, host));
    let (bound, advertised) = (&node.controller_listeners, &node.advertised_controller_listeners);
    // A controller that listens on all addresses is also reached by the name of its broker.
    let shares_names = bound.iter().any(|own| bound_host(own).is_none())
        && advertised.iter().any(|own| own.port == *port);
    let is_inter_broker = |own: &&Endpoint| own.listener == node.inter_broker_listener;
    bound.iter().chain(advertised).any(|own| own.port == *port && has_host(own))
        || (shares_names && node.advertised_listeners.iter().filter(is_inter_broker).any(has_host))
}

/// The host of a listener, unless it listens on all addresses.
fn bound_host(listener: &Endpoint) -> Option<&str> {
    listener
        .host
        .as_deref()
        .filter(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()))
}

/// True also if one name leaves out the search domain of the other.
fn is_same_name(one: &str, other: &str) -> bool {
    one.split('.').zip(other.split('.')).all(|(one, other)| one.eq_ignore_ascii_case(other))
}

#[cfg(test)]
mod tests {
    use ottla_network::client::{Channel, Pending};

    use super::*;

    /// A computer that is called `alias`.
    #[derive(Debug)]
    struct Names;

    impl Transport for Names {
        fn connect(&self, _: String, _: u16) -> Pending<'static, Box<dyn Channel>> {
            unreachable!()
        }

        fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
            match host {
                "alias" => Some(vec![[192, 0, 2, 1].into()]),
                "localhost" => Some(vec![[127, 0, 0, 1].into(), "::1".parse().unwrap()]),
                _ => host.parse().ok().filter(IpAddr::is_loopback).map(|address| vec![address]),
            }
        }
    }

    #[test]
    fn a_node_knows_itself_under_its_aliases() {
        for (listener, servers, other) in [
            (":9093", "localhost:9093,127.0.0.1:9093,alias:9093", None),
            ("0.0.0.0:9093", "Kafka:9093,kafka.shop.svc.cluster.local:9093", None),
            ("127.0.0.1:9093", "localhost:9093,alias:9093", None),
            ("alias:9093", "localhost:9093", None),
            ("node1:9093", "node1:9093", None),
            ("node1:9093", "node1:9093,node2:9093", Some("node2")),
            (":9093", "node1:9093", Some("node1")),
            (":9093", "kafka.bank:9093", Some("kafka.bank")),
            (":9094", "localhost:9093", Some("localhost")),
            ("127.0.0.2:9093", "localhost:9093", Some("localhost")),
        ] {
            let config = Config::from_overrides(&[
                ("listeners", &format!("PLAINTEXT://:9092,CONTROLLER://{listener}")),
                ("advertised.listeners", "PLAINTEXT://kafka.shop:9092"),
                ("controller.quorum.bootstrap.servers", servers),
            ]);
            let found = other_controller(&config.unwrap(), &Names).map(|(host, _)| host);
            assert_eq!(found.as_deref(), other, "{listener} with {servers}");
        }
    }
}
