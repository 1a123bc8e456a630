//! Announces the HTTP servers of a node, so that commands need to know only the address for Kafka clients.

use ottla_broker::BrokerParts;
use ottla_client::services::{Announced, Announcement};
use ottla_config::keys;
use ottla_http::Http;
use ottla_network::Listener;
use ottla_system::sys::random::Random;
use ottla_types::uuid_text;

/// In this variable, `ottla cluster` tells its nodes its control address and that server's instance id,
/// separated by a space. The nodes announce it, because one node's listener reaches only that node.
pub(crate) const CONTROL_VARIABLE: &str = "OTTLA_INTERNAL_CONTROL";

/// Returns a new instance id.
pub(crate) fn new_instance() -> String {
    uuid_text(Random::from_system().uuid())
}

/// Call this before the node serves clients.
pub(super) fn announce(parts: &BrokerParts, http: Option<&Http>, registry: Option<&Listener>) {
    let instance = new_instance();
    let has_tls = parts.config.current().get(keys::OTTLA_HTTP_SSL_ENABLE);
    let own = |address| Announced { address, has_tls, instance: instance.clone() };
    if let Some(http) = http {
        http.set_instance(instance.clone());
    }
    let _ = parts.services.set(Announcement {
        http: control().or_else(|| http.map(|http| own(http.address()))),
        registry: registry.map(|listener| own(listener.local_address())),
        registry_topic: registry
            .map(|_| parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC)),
    });
}

fn control() -> Option<Announced> {
    let value = std::env::var(CONTROL_VARIABLE).ok()?;
    let (address, instance) = value.split_once(' ')?;
    Some(Announced {
        address: address.parse().ok()?,
        has_tls: false,
        instance: instance.to_owned(),
    })
}
