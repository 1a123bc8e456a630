//! The port of the schema registry, from the settings.

use std::sync::Arc;

use ottla_config::private::REGISTRY_LISTENER;
use ottla_config::{Config, added_listeners, keys};
use ottla_http::registry::BuiltIn;
use ottla_http::{Started, needs_credentials};
use ottla_network::{BindError, Listener, ListenerInfo, SocketSettings};
use ottla_protocol::apis::ListenerKind;
use ottla_types::HostPort;
use tracing::warn;

pub use super::listeners::registry_address as address;
use super::{Broker, Seeding, StartError, StartFailure, listeners};

/// A socket that does not listen yet.
pub fn bind_socket(host: &str, port: u16, settings: SocketSettings) -> Result<Listener, BindError> {
    let info = ListenerInfo { name: REGISTRY_LISTENER.to_owned(), kind: ListenerKind::Broker };
    Listener::bind(info, host, port, SocketSettings { backlog: 1024, ..settings })
}

/// Takes the port before the node joins its cluster. Requests wait there until it has.
pub(super) fn bind(config: &Config) -> Result<Option<Listener>, StartFailure> {
    let key = keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name;
    let Some(address) = address(config) else { return Ok(None) };
    if !config.node().is_broker {
        warn!("{key} has no effect on a node that is only a controller");
        return Ok(None);
    }
    let malformed = || StartError::Bind(format!("{key} is {address}, which is not HOST:PORT"));
    let HostPort(host, port) = HostPort::parse(&address).ok_or_else(malformed)?;
    let host = if config.is_for_containers(REGISTRY_LISTENER) { "" } else { host };
    // A container's port is published under a fixed number.
    let can_move = config.has_default_registry() && config.container().is_none();
    let listen = |host, port| {
        let settings = SocketSettings {
            private: config.advice_if_private(REGISTRY_LISTENER),
            adds_loopback: config.is_opened_by_flag(REGISTRY_LISTENER),
            fallback_host: config.fallback_host(REGISTRY_LISTENER),
            is_optional: can_move,
            ..SocketSettings::default()
        };
        let listener = bind_socket(host, port, settings)?;
        listener.listen()?;
        Ok(Some(listener))
    };
    match listen(host, port) {
        // A port that is free on 127.0.0.1 need not be free on ::1.
        Err(_) if can_move => listen(if host == "localhost" { "127.0.0.1" } else { host }, 0),
        result => result,
    }
    .map_err(StartFailure::of_http)
}

impl Broker {
    /// The URL at which this computer reaches the schema registry, if the broker has one.
    pub fn schema_registry_url(&self) -> Option<&str> {
        self.registry.as_ref().map(BuiltIn::url)
    }

    /// Loads the seed, and then hands the running broker to its HTTP servers. It stops if that fails.
    pub(super) async fn serve_http(
        mut self,
        started: Started,
        seeding: Seeding,
        registry: Option<Listener>,
        descriptors: usize,
    ) -> Result<Self, StartError> {
        let started = Arc::new(started);
        match seeding.load(&started).await {
            Ok(report) => self.seed_report = report,
            Err(error) => {
                self.stop().await;
                return Err(error);
            }
        }
        match registry.map(|listener| start(&started, listener, descriptors)).transpose() {
            Ok(registry) => self.registry = registry,
            Err(error) => {
                self.stop().await;
                return Err(StartError::Thread(error));
            }
        }
        if let Some(http) = &self.http {
            http.started(Arc::clone(&started));
        }
        self.started = Some(started);
        Ok(self)
    }
}

fn start(
    broker: &Arc<Started>,
    listener: Listener,
    descriptors: usize,
) -> std::io::Result<BuiltIn> {
    let (address, security) = (listener.local_address(), &broker.security);
    let config = broker.parts.config.current();
    let needs_login = needs_credentials(&config)
        || security.certificates
        || added_listeners::login(&config).is_some();
    let is_exposed = listener.is_open();
    if needs_login && security.users.is_none() && !security.certificates {
        warn!(
            "The schema registry of this secured broker cannot authenticate anyone. Add a SASL \
             listener, or set ottla.http.ssl.enable and listener.name.http.ssl.client.auth"
        );
    } else if is_exposed && !needs_login {
        if !listeners::is_published_on_loopback(&broker.parts.config.current()) {
            warn!("Other hosts can use the schema registry at {address} without authentication");
        }
    } else if is_exposed && security.tls.is_none() {
        warn!(
            "The schema registry at {address} accepts passwords without TLS. Set \
             ottla.http.ssl.enable=true to encrypt them"
        );
    }
    let url = url(&config, &listener);
    BuiltIn::start(broker, listener, url, descriptors)
}

/// Where this computer reaches the registry of this listener.
pub(super) fn url(config: &Config, listener: &Listener) -> String {
    let scheme = if config.get(keys::OTTLA_HTTP_SSL_ENABLE) { "https" } else { "http" };
    format!("{scheme}://{}", listeners::reachable(listener.local_address()))
}
