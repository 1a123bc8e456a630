//! `advertised.listeners` as a dynamic setting of one broker. `[P]`
//!
//! Kafka allowed that before 4.0, and test libraries use it to tell a container its published port.
//! The table of settings is Kafka 4's, so the key is read-only there.

use super::listeners::{Endpoint, parse_endpoints};
use super::{Definition, NodeConfig, UpdateMode, keys};

/// The name of the setting.
pub const KEY: &str = keys::ADVERTISED_LISTENERS.name;

/// The limit of DNS.
const MAX_HOST_BYTES: usize = 253;

/// True if only a restart changes a broker's setting.
pub fn is_read_only(key: &Definition) -> bool {
    key.update == UpdateMode::ReadOnly && key.name != KEY
}

/// The broker's endpoints in a dynamic value, or why the node cannot advertise them.
pub fn parse(node: &NodeConfig, text: &str) -> Result<Vec<Endpoint>, String> {
    let entries: Vec<_> = text.split(',').map(|entry| entry.trim().to_owned()).collect();
    let mut endpoints =
        parse_endpoints(&entries, &node.protocols).map_err(|reason| format!("{KEY}: {reason}"))?;
    endpoints.retain(|endpoint| !node.advertised_controller_listeners.contains(endpoint));
    for Endpoint { listener, host, port, .. } in &endpoints {
        let host = host.as_deref().unwrap_or_default();
        if node.controller_listener_names.contains(listener) {
            return Err(format!("{KEY}: the address of {listener} changes only with a restart"));
        }
        if !node.listeners.iter().any(|bound| bound.listener == *listener) {
            return Err(format!("{KEY}: {listener} is not among the broker's listeners"));
        }
        if matches!(host, "" | "0.0.0.0" | "::") || host.len() > MAX_HOST_BYTES || *port == 0 {
            return Err(format!("{KEY}: {listener} needs a host and port that clients can reach"));
        }
    }
    let between_brokers = &node.inter_broker_listener;
    if !endpoints.iter().any(|endpoint| endpoint.listener == *between_brokers) {
        return Err(format!("{KEY} must contain the inter-broker listener {between_brokers}"));
    }
    Ok(endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, RuntimeConfig};

    #[test]
    fn only_addresses_of_the_brokers_listeners_are_accepted() {
        let config = Config::from_overrides(&[]).unwrap();
        let endpoints = parse(config.node(), "plaintext://a:1, CONTROLLER://127.0.0.1:9093");
        assert_eq!(Vec::from_iter(endpoints.unwrap().iter().map(|it| it.port)), [1]);
        for (text, reason) in [
            ("", "inter-broker"),
            ("a:1", "Unable to parse"),
            ("PLAINTEXT://0.0.0.0:1", "can reach"),
            ("PLAINTEXT://a:0", "can reach"),
            ("PLAINTEXT://a:1,SSL://a:2", "SSL"),
            ("PLAINTEXT://a:1,CONTROLLER://a:2", "restart"),
        ] {
            assert!(parse(config.node(), text).unwrap_err().contains(reason), "{text}");
        }
    }

    #[test]
    fn a_stored_value_that_does_not_fit_is_reported_and_ignored() {
        let config = RuntimeConfig::new(Config::from_overrides(&[]).unwrap());
        let stored = |text: &str| [(KEY.into(), text.into())].into();
        assert_eq!(config.apply(&stored("PLAINTEXT://a:1"), &stored("OLD://a:1")).len(), 2);
        assert!(!config.current().text(KEY).unwrap_or_default().contains("a:1"));
    }
}
