//! Binds listeners, and derives the limits of connections from the settings.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::tls::Tls;
use ottla_config::images::compose;
use ottla_config::listeners::{Endpoint, SecurityProtocol, parse_ip_overrides};
use ottla_config::{Config, Key, keys};
use ottla_network::{
    Admissions, Budget, ConnectionLimits, ConnectionSettings, Dispatcher, Listener, ListenerInfo,
    Shared, SocketSettings, TlsAcceptor, http_limits,
};
use ottla_protocol::apis::ListenerKind;
use ottla_system::sys::hash::HashMap;
use ottla_system::sys::{memory, resolver};
use tokio::runtime::Handle;
use tracing::warn;

use super::authorizer::check_principal_builder;
use super::storage::open_files;
use super::{StartError, StartFailure};

/// Memory for large requests if `queued.max.request.bytes` sets no limit. Kafka has no limit then
/// and can run out of memory.
const DEFAULT_BUDGET: usize = 128 << 20;

/// An idle time that is never reached.
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Binds all listeners of one kind that the node has.
pub fn bind(config: &Config, kind: ListenerKind, tls: &Tls) -> Result<Vec<Listener>, StartFailure> {
    let node = config.node();
    let endpoints = match kind {
        ListenerKind::Broker if node.is_broker => &node.listeners,
        ListenerKind::Controller if node.is_controller => &node.controller_listeners,
        _ => return Ok(Vec::new()),
    };
    let second = compose::second_port(config).filter(|_| kind == ListenerKind::Broker);
    endpoints.iter().chain(&second).map(|endpoint| bind_one(config, endpoint, kind, tls)).collect()
}

fn bind_one(
    config: &Config,
    endpoint: &Endpoint,
    kind: ListenerKind,
    tls: &Tls,
) -> Result<Listener, StartFailure> {
    check_principal_builder(config, endpoint)?;
    let info = ListenerInfo { name: endpoint.listener.clone(), kind };
    let mut all = config.node().listeners.iter().chain(&config.node().controller_listeners);
    let shares_port = all.any(|other| other != endpoint && other.port == endpoint.port);
    let settings = SocketSettings {
        is_optional: false,
        private: config.advice_if_private(&endpoint.listener),
        adds_loopback: config.is_opened_by_flag(&endpoint.listener),
        fallback_host: config.fallback_host(&endpoint.listener),
        ipv4_only: shares_port && endpoint.port != 0,
        backlog: config.get(keys::SOCKET_LISTEN_BACKLOG_SIZE),
        send_buffer: given_size(config, keys::SOCKET_SEND_BUFFER_BYTES),
        receive_buffer: given_size(config, keys::SOCKET_RECEIVE_BUFFER_BYTES),
    };
    let host = endpoint.host.as_deref().unwrap_or_default();
    let mut listener = Listener::bind(info, host, endpoint.port, settings)?;
    if let Some(authenticator) = super::sasl::authenticator(config, endpoint)? {
        listener.set_authenticator(authenticator);
    }
    if matches!(endpoint.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl) {
        let keys =
            tls.server(config, &endpoint.listener, endpoint.protocol).map_err(StartError::from)?;
        listener.set_tls(TlsAcceptor::new(keys, endpoint.protocol == SecurityProtocol::Ssl));
    }
    Ok(listener)
}

/// True if other hosts cannot connect, whatever addresses the listeners are bound to.
pub fn is_published_on_loopback(config: &Config) -> bool {
    config.container().is_some_and(|container| container.is_published_on_loopback)
}

/// One line about the listeners that other hosts can reach and that do not authenticate, with the
/// settings that restrict them. `has_host_flag` is true if `--host` has opened the broker.
pub fn exposure_warning<'l>(
    has_host_flag: bool,
    listeners: impl Iterator<Item = &'l Listener>,
    http: Option<SocketAddr>,
    exporter: Option<SocketAddr>,
) -> Option<String> {
    let is_exposed = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    let (mut exposed, mut restricted, mut settings) = (Vec::new(), Vec::new(), Vec::new());
    for listener in listeners {
        let (name, mut address) = (&listener.info().name, listener.local_address());
        let needs_warning = listener.is_open() && !listener.authenticates();
        if needs_warning {
            exposed.push(format!("{name} ({address})"));
        }
        // In `listeners`, the address of a private listener would open it.
        if needs_warning || (is_exposed(&address) && !listener.is_open()) {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        // A listener can have a second port, but the setting names it once.
        let start = format!("{name}://");
        if !restricted.iter().any(|entry: &String| entry.starts_with(&start)) {
            restricted.push(format!("{start}{address}"));
        }
    }
    if !exposed.is_empty() && has_host_flag {
        settings.push("remove --host".to_owned());
    } else if !exposed.is_empty() {
        settings.push(format!("set listeners={}", restricted.join(",")));
    }
    if let Some(address) = http.filter(is_exposed) {
        exposed.push(format!("HTTP ({address})"));
        settings.push(format!("set ottla.http.listener=127.0.0.1:{}", address.port()));
    }
    if let Some(address) = exporter.filter(is_exposed) {
        exposed.push(format!("the JMX exporter's port ({address})"));
        settings.push(format!("set -javaagent:JAR=127.0.0.1:{}:FILE", address.port()));
    }
    (!exposed.is_empty()).then(|| {
        format!(
            "Other hosts can connect without authentication to {}. To accept connections only \
             from this host, {}. In a container, publish the ports on 127.0.0.1 instead",
            exposed.join(", "),
            settings.join(" and ")
        )
    })
}

/// Where this process reaches its own listener for other brokers.
pub fn inter_broker_address(config: &Config, listeners: &[Listener]) -> Option<SocketAddr> {
    let name = &config.node().inter_broker_listener;
    let listener = listeners.iter().find(|listener| listener.info().name == *name)?;
    Some(reachable(listener.local_address()))
}

/// Where this computer reaches a socket that is bound to this address.
pub fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        // Sockets on all addresses accept IPv4, and containers often have no `::1`.
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    address
}

/// `ottla.schema.registry.listener`, if it is set.
pub fn registry_address(config: &Config) -> Option<String> {
    config.get(keys::OTTLA_SCHEMA_REGISTRY_LISTENER).filter(|it| !it.is_empty())
}

/// Advertised endpoints, with the port that the system has chosen in place of port 0.
pub fn with_ports(advertised: &[Endpoint], bound: &[Listener]) -> Vec<Endpoint> {
    let with_port = |endpoint: &Endpoint| {
        let listener = bound.iter().find(|listener| listener.info().name == endpoint.listener);
        match listener {
            Some(listener) if endpoint.port == 0 => {
                Endpoint { port: listener.local_address().port(), ..endpoint.clone() }
            }
            _ => endpoint.clone(),
        }
    };
    advertised.iter().map(with_port).collect()
}

/// The configured size of a socket's buffer; `None` leaves it to the kernel, as for Kafka's default
/// of 100 KiB, which would limit fast connections over long distances.
fn given_size(config: &Config, key: Key<i32>) -> Option<usize> {
    config.is_set(key.name).then(|| usize::try_from(config.get(key)).ok()).flatten()
}

/// What the connections of one role share. Each role has its own memory for requests, as in Kafka.
pub fn shared(
    parts: &BrokerParts,
    admissions: &Arc<Admissions>,
    dispatcher: Arc<Dispatcher>,
    runtimes: Vec<Handle>,
) -> Arc<Shared> {
    let config = &*parts.config.current();
    let observer = parts.is_observed.then(|| Arc::clone(&parts.observer) as _);
    let max_idle = match config.get(keys::CONNECTIONS_MAX_IDLE_MS) {
        millis @ 0.. => Duration::from_millis(millis.unsigned_abs()).min(NEVER),
        _ => NEVER,
    };
    let max_frame = config.get(keys::SOCKET_REQUEST_MAX_BYTES);
    let budget = match config.get(keys::QUEUED_MAX_REQUEST_BYTES) {
        bytes @ 1.. => usize::try_from(bytes).unwrap_or(usize::MAX),
        _ => memory::budget(DEFAULT_BUDGET),
    };
    let frames = unsigned(config.get(keys::QUEUED_MAX_REQUESTS));
    Arc::new(Shared {
        dispatcher,
        settings: Arc::new(ConnectionSettings {
            max_frame: unsigned(max_frame),
            max_idle,
            observer,
        }),
        admissions: Arc::clone(admissions),
        budget: Budget::new(budget, frames),
        runtimes,
        next_id: 0.into(),
    })
}

/// The current limits of connections. Some descriptors are reserved for files: those that logs keep
/// open, and those that are open for a moment.
pub fn limits(config: &Config, descriptors: usize) -> ConnectionLimits {
    let for_files = open_files(descriptors) + descriptors / 16;
    let for_http =
        config.get(keys::OTTLA_HTTP_LISTENER).map_or(0, |_| http_limits::of_node(descriptors));
    let for_registry =
        registry_address(config).map_or(0, |_| http_limits::of_registry(descriptors));
    let text = config.get(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES);
    // The text was checked when the settings were read.
    let overrides = parse_ip_overrides(&text).unwrap_or_default();
    let node = config.node();
    ConnectionLimits {
        total: unsigned(config.get(keys::MAX_CONNECTIONS)),
        protected: (node.listeners.len() > 1).then(|| node.inter_broker_listener.clone()),
        descriptors: descriptors.saturating_sub(for_files + for_http + for_registry),
        reserved: descriptors / 32,
        listeners: of_listeners(config),
        per_ip: unsigned(config.get(keys::MAX_CONNECTIONS_PER_IP)),
        overrides: resolved(&overrides),
    }
}

/// `listener.name.{listener}.max.connections`, where it is a number.
fn of_listeners(config: &Config) -> HashMap<String, usize> {
    let node = config.node();
    let endpoints = node.listeners.iter().chain(&node.controller_listeners);
    let listeners = endpoints.map(|endpoint| &endpoint.listener);
    let limit = |name: &String| {
        let text = config.of_listener(name, keys::MAX_CONNECTIONS.name)?;
        Some((name.clone(), unsigned(text.trim().parse().ok()?)))
    };
    listeners.filter_map(limit).collect()
}

fn resolved(overrides: &[(String, i32)]) -> HashMap<IpAddr, usize> {
    let mut limits = HashMap::default();
    for (host, limit) in overrides {
        match resolver::resolve(host, 0) {
            Ok(addresses) => {
                let limit = unsigned(*limit);
                limits.extend(addresses.iter().map(|address| (address.ip().to_canonical(), limit)));
            }
            Err(error) => {
                let key = keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name;
                warn!("{key}: ignoring host {host}, which cannot be resolved: {error}");
            }
        }
    }
    limits
}

fn unsigned(value: i32) -> usize {
    usize::try_from(value).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::certificates::Authority;

    use super::*;

    #[test]
    fn connection_limit_overrides_with_unknown_hosts_are_ignored() {
        let given = [("localhost", 3), ("10.0.0.1", 0), ("no such host", 9)];
        let given = given.map(|(host, limit)| (host.to_owned(), limit));
        let limits = resolved(&given);
        assert_eq!(limits.get(&IpAddr::from([127, 0, 0, 1])), Some(&3));
        assert_eq!(limits.get(&IpAddr::from([10, 0, 0, 1])), Some(&0));
    }

    #[test]
    fn only_listeners_of_the_nodes_roles_are_bound() {
        let overrides = [
            ("process.roles", "broker"),
            ("node.id", "1"),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("controller.quorum.bootstrap.servers", "127.0.0.1:1"),
        ];
        let config = Config::from_overrides(&overrides).unwrap();
        let listeners = bind(&config, ListenerKind::Broker, &Tls::default()).unwrap();
        assert_eq!(listeners.len(), 1);
        assert_ne!(listeners[0].local_address().port(), 0);
        assert!(bind(&config, ListenerKind::Controller, &Tls::default()).unwrap().is_empty());
    }

    #[test]
    fn listeners_beyond_loopback_get_a_warning_whose_advice_ends_it() {
        let warning = |listeners: &str, http: &str| {
            let config = Config::from_overrides(&[("listeners", listeners)]).unwrap();
            let kinds = [ListenerKind::Broker, ListenerKind::Controller];
            let bound = kinds.map(|kind| bind(&config, kind, &Tls::default()).unwrap());
            exposure_warning(false, bound.iter().flatten(), http.parse().ok(), None)
        };
        let local = "PLAINTEXT://localhost:0,CONTROLLER://127.0.0.1:0";
        assert_eq!(warning(local, "[::1]:9404"), None);
        let line = warning(local, "[::]:9404").unwrap();
        assert!(line.contains("to HTTP ([::]:9404)."), "{line}");
        assert!(line.contains("set ottla.http.listener=127.0.0.1:9404. "), "{line}");
        let line = warning("PLAINTEXT://:0,CONTROLLER://127.0.0.1:0", "").unwrap();
        assert!(line.contains("PLAINTEXT (") && !line.contains("CONTROLLER ("), "{line}");
        let advice = line.split_once('=').unwrap().1.split_once(". ").unwrap().0;
        assert_eq!(warning(advice, ""), None, "{advice}");
    }

    #[test]
    fn the_port_of_the_jmx_exporter_can_be_exposed_alone() {
        let http = "127.0.0.1:9404".parse().ok();
        let warning =
            |exporter: &str| exposure_warning(false, [].iter(), http, exporter.parse().ok());
        assert_eq!(warning("127.0.0.1:7071"), None);
        let line = warning("[::]:7071").unwrap();
        assert!(line.contains("([::]:7071)") && line.contains("=127.0.0.1:7071:"), "{line}");
    }

    fn bind_ssl(settings: &[(&str, &str)]) -> Result<Vec<Listener>, StartFailure> {
        let mut all = vec![
            ("listeners", "SSL://:0,CONTROLLER://127.0.0.1:0"),
            ("listener.security.protocol.map", "SSL:SSL,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "SSL"),
        ];
        all.extend(settings);
        bind(&Config::from_overrides(&all).unwrap(), ListenerKind::Broker, &Tls::default())
    }

    #[test]
    fn tls_counts_as_authentication_only_if_it_requires_certificates() {
        let keys = Authority::new().settings("broker");
        for (client_auth, is_exposed) in [("requested", true), ("required", false)] {
            let mut settings: Vec<_> = keys.iter().map(|(key, text)| (&**key, &**text)).collect();
            settings.push(("listener.name.ssl.ssl.client.auth", client_auth));
            let listeners = bind_ssl(&settings).unwrap();
            assert_eq!(exposure_warning(false, listeners.iter(), None, None).is_some(), is_exposed);
        }
    }

    #[test]
    fn a_listener_without_a_key_or_with_a_java_class_stops_the_start() {
        let error = bind_ssl(&[]).unwrap_err().to_string();
        assert!(error.starts_with("TLS of listener SSL: there is no key"), "{error}");
        for key in ["listener.name.ssl.principal.builder.class", "ssl.engine.factory.class"] {
            let error = bind_ssl(&[(key, "com.example.Own")]).unwrap_err().to_string();
            assert!(error.contains(key) && error.contains("Java classes"), "{error}");
        }
    }
}
