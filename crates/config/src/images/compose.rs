//! Lets the host's port lead to either port of the container in our Compose files. `[P]`
//!
//! Those files have had the host's listener on 9092, and now have it on 29092, with `CONTAINERS` on
//! 9092. An override replaces only some of their lines, so a node can get a mixture of both layouts.
//! These rules apply only with `OTTLA_ACCEPT_BOTH_PORTS`, which the files set.

use crate::listeners::Endpoint;
use crate::sources::GivenSettings;
use crate::without_file::{ADVERTISED, LISTENERS, entries};
use crate::{Config, NodeConfig, keys};

pub(super) const VARIABLE: &str = "OTTLA_ACCEPT_BOTH_PORTS";

const PORTS: [u16; 2] = [9092, 29092];
const CONTAINERS: &str = "CONTAINERS";
const BETWEEN_BROKERS: &str = "DOCKER";

/// Takes back the lines of our files that need a listener which an override has left out.
pub(super) fn follow_override(settings: &mut GivenSettings, warnings: &mut Vec<String>) {
    let lists = [LISTENERS, ADVERTISED, keys::LISTENER_SECURITY_PROTOCOL_MAP.name];
    if let Some(missing_from) =
        lists.into_iter().find(|key| omits_listener(settings, key, CONTAINERS))
    {
        for key in [LISTENERS, ADVERTISED] {
            let is_listed = !omits_listener(settings, key, CONTAINERS);
            let Some(list) = settings.get_mut(key).filter(|_| is_listed) else { continue };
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

/// True if the list is set, and has no entry for the listener.
fn omits_listener(settings: &GivenSettings, key: &str, listener: &str) -> bool {
    settings
        .get(key)
        .is_some_and(|list| !entries(&list.text).any(|entry| is_entry_for(entry, listener)))
}

fn is_entry_for(entry: &str, listener: &str) -> bool {
    entry.split_once(':').is_some_and(|(name, _)| name.trim().eq_ignore_ascii_case(listener))
}

/// If only one of the two ports has a listener, that listener on the other port.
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
    (!serves_http && all.all(|it| it.port != port))
        .then(|| Endpoint { port, ..listener_here.clone() })
}

/// If this listener is for containers and the other port's is for the host, the host's address. A
/// client that comes through a published port cannot resolve the service's name, and is told this.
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
    (names_service && is_local && listener_here.protocol == other.protocol).then_some(for_host)
}

fn node_in_compose(config: &Config) -> Option<&NodeConfig> {
    config.container()?.accepts_both_ports.then(|| config.node())
}

fn other_port(port: u16) -> Option<u16> {
    PORTS.into_iter().find(|other| PORTS.contains(&port) && *other != port)
}
