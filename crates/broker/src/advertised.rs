//! The addresses that a broker registers. `[P]`
//!
//! A dynamic `advertised.listeners` replaces the static one. The broker then repeats its registration,
//! which keeps its epoch and its partitions, and from which clients and other nodes get addresses.
//! Kafka 4 ignores the stored value, and registers the static one.

use ottla_config::NodeConfig;
use ottla_config::advertised::{KEY, parse};
use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_metadata::cluster;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_types::BrokerId;

/// The node's dynamic addresses, if it has valid ones.
pub fn dynamic(node: &NodeConfig, image: &ClusterImage) -> Option<Vec<Endpoint>> {
    parse(node, image.settings(&ConfigResource::broker(BrokerId(node.id)))?.get(KEY)?).ok()
}

/// What the node should register, where `fixed` are its static addresses.
pub fn wanted(
    node: &NodeConfig,
    fixed: &[Endpoint],
    image: &ClusterImage,
) -> Vec<cluster::Endpoint> {
    dynamic(node, image).as_deref().unwrap_or(fixed).iter().map(registered).collect()
}

/// True if the registration has the addresses of the settings.
pub fn is_registered(node: &NodeConfig, image: &ClusterImage) -> bool {
    let Some(own) = image.broker(BrokerId(node.id)) else { return false };
    wanted(node, &node.advertised_listeners, image).iter().all(|wanted| {
        // The system has chosen the port in place of 0.
        own.endpoint(&wanted.listener)
            .is_some_and(|own| own.host == wanted.host && [own.port, 0].contains(&wanted.port))
    })
}

/// Checks a new dynamic value. With another broker's address, followers would fetch from the wrong one.
pub fn check(node: &NodeConfig, text: &str, image: &ClusterImage) -> Result<(), String> {
    for endpoint in parse(node, text)? {
        let wanted = registered(&endpoint);
        let has_it = |broker: &cluster::BrokerRegistration| broker.endpoints.contains(&wanted);
        let is_new = !image.broker(BrokerId(node.id)).is_some_and(|own| has_it(own));
        if let Some(other) = image.unfenced_brokers().find(|other| is_new && has_it(other)) {
            return Err(format!("{KEY}: {endpoint} is the address of broker {}", other.id));
        }
    }
    Ok(())
}

/// An endpoint in the form in which the broker registers it.
fn registered(endpoint: &Endpoint) -> cluster::Endpoint {
    cluster::Endpoint {
        listener: endpoint.listener.as_str().into(),
        host: endpoint.host.as_deref().unwrap_or_default().into(),
        port: endpoint.port,
        security_protocol: match endpoint.protocol {
            SecurityProtocol::Plaintext => cluster::SecurityProtocol::Plaintext,
            SecurityProtocol::Ssl => cluster::SecurityProtocol::Ssl,
            SecurityProtocol::SaslPlaintext => cluster::SecurityProtocol::SaslPlaintext,
            SecurityProtocol::SaslSsl => cluster::SecurityProtocol::SaslSsl,
        },
    }
}
