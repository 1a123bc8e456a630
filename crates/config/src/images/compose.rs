//! Makes both port layouts of Ottla's Compose files work. `[P]`
//!
//! Older files put the listener for the host on the container's port 9092. Current files put it on
//! 29092, and use 9092 for the `CONTAINERS` listener. A user's override file replaces only some
//! lines, so a node can end up with a mixture of both layouts. The rules here apply only with
//! `OTTLA_ACCEPT_BOTH_PORTS=true`, which the Compose files set.

use crate::listeners::Endpoint;
use crate::sources::GivenSettings;
use crate::without_file::{ADVERTISED, LISTENERS, entries};
use crate::{Config, NodeConfig, keys};

/// The environment variable that turns these rules on.
pub(super) const VARIABLE: &str = "OTTLA_ACCEPT_BOTH_PORTS";

const PORTS: [u16; 2] = [9092, 29092];
const CONTAINERS: &str = "CONTAINERS";
const BETWEEN_BROKERS: &str = "DOCKER";

/// Drops the settings of our Compose files that refer to a listener which the user's override has
/// left out, and adds a warning for each.
pub(super) fn follow_override(settings: &mut GivenSettings, warnings: &mut Vec<String>) {
    let lists = [LISTENERS, ADVERTISED, keys::LISTENER_SECURITY_PROTOCOL_MAP.name];
    if let Some(missing_from) =
        lists.into_iter().find(|key| omits_listener(settings, key, CONTAINERS))
    {
        for key in [LISTENERS, ADVERTISED] {
            if omits_listener(settings, key, CONTAINERS) {
                continue;
            }
            let Some(list) = settings.get_mut(key) else { continue };
            let others = entries(&list.text).filter(|entry| !is_entry_for(entry, CONTAINERS));
            list.text = others.collect::<Vec<_>>().join(",");
            warnings
                .push(format!("{CONTAINERS} in {key} has no effect: it is not in {missing_from}"));
        }
    }
    let key = keys::INTER_BROKER_LISTENER_NAME.name;
    if settings.get(key).is_some_and(|given| given.text == BETWEEN_BROKERS)
        && omits_listener(settings, ADVERTISED, BETWEEN_BROKERS)
    {
        settings.remove(key);
        warnings.push(format!("{key}={BETWEEN_BROKERS} has no effect: it is not in {ADVERTISED}"));
    }
}

/// True if the setting `key` is given, and its list has no entry for the listener.
fn omits_listener(settings: &GivenSettings, key: &str, listener: &str) -> bool {
    settings
        .get(key)
        .is_some_and(|list| !entries(&list.text).any(|entry| is_entry_for(entry, listener)))
}

fn is_entry_for(entry: &str, listener: &str) -> bool {
    entry.split_once(':').is_some_and(|(name, _)| name.trim().eq_ignore_ascii_case(listener))
}

/// Returns an extra endpoint to listen on. If only one of the ports 9092 and 29092 is in use, its
/// listener also accepts connections on the other port.
pub fn second_port(config: &Config) -> Option<Endpoint> {
    let node = node_in_compose(config)?;
    let listener_here = node.listeners.iter().find(|it| PORTS.contains(&it.port))?;
    let port = other_port(listener_here.port)?;
    let mut all = node.listeners.iter().chain(&node.controller_listeners);
    let for_http = [keys::OTTLA_HTTP_LISTENER.name, keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name];
    let serves_http = for_http
        .iter()
        .filter_map(|key| config.text(key))
        .any(|it| it.ends_with(&format!(":{port}")));
    if serves_http || all.any(|listener| listener.port == port) {
        return None;
    }
    Some(Endpoint { port, ..listener_here.clone() })
}

/// Returns the address advertised to the host, if `listener` is meant for other containers and the
/// listener on the other port is meant for the host. A client that connects through a published
/// port cannot resolve the Compose service's name, so the broker advertises this address to it
/// instead.
pub fn address_for_host<'c>(config: &'c Config, listener: &str) -> Option<&'c Endpoint> {
    let node = node_in_compose(config)?;
    let advertised = |name: &str| node.advertised_listeners.iter().find(|it| it.listener == name);
    let listener_here = node.listeners.iter().find(|it| it.listener == listener)?;
    let other = node.listeners.iter().find(|it| Some(it.port) == other_port(listener_here.port))?;
    let (advertised_here, for_host) = (advertised(listener)?, advertised(&other.listener)?);
    // Any other address may be one that the user has chosen for clients outside of the network.
    let names_service = advertised_here.port == listener_here.port
        && advertised_here.host == advertised(&node.inter_broker_listener)?.host
        && advertised_here
            .host
            .as_deref()
            .is_some_and(|it| it != "localhost" && !it.contains(['.', ':']));
    let is_local = matches!(for_host.host.as_deref(), Some("localhost" | "127.0.0.1"));
    let has_same_protocol = listener_here.protocol == other.protocol;
    if names_service && is_local && has_same_protocol { Some(for_host) } else { None }
}

fn node_in_compose(config: &Config) -> Option<&NodeConfig> {
    if config.container()?.accepts_both_ports { Some(config.node()) } else { None }
}

fn other_port(port: u16) -> Option<u16> {
    match PORTS {
        [first, second] if port == first => Some(second),
        [first, second] if port == second => Some(first),
        _ => None,
    }
}
