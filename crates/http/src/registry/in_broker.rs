//! The registry in a broker. It calls that broker in the process, and others as this node.

use std::sync::Arc;
use std::{fmt, io};

use ottla_client::ClientSettings;
use ottla_config::keys;
use ottla_network::Listener;
use ottla_registry::{Defaults, Registry, TopicSettings};
use ottla_security::Principal;

use super::{Access, BROKER_TIMEOUT, CLIENT_ID, Server};
use crate::Started;
use crate::access::{HostRule, User, super_users};
use crate::local::LocalConnections;

/// The running registry of a broker.
pub struct BuiltIn {
    server: Server,
    local: Arc<LocalConnections>,
    url: String,
}

impl fmt::Debug for BuiltIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BuiltIn").field(&self.url).finish()
    }
}

impl BuiltIn {
    /// Does not wait for the topic, which can need other brokers.
    pub fn start(
        broker: &Arc<Started>,
        listener: Listener,
        url: String,
        descriptors: usize,
    ) -> io::Result<Self> {
        let config = broker.parts.config.current();
        let address = broker.address.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let runtime = broker.request_threads.last().ok_or(io::ErrorKind::NotFound)?;
        // A single broker need not have credentials of its own. The controller checks the creation of
        // the topic, so the principal must be one that all nodes know.
        let login = super_users(&config)
            .next()
            .map(|(kind, name)| Principal { kind: kind.into(), ..Principal::user(name) });
        let local = Arc::<LocalConnections>::default();
        let client = ClientSettings {
            client_id: CLIENT_ID.to_owned(),
            ..Arc::clone(&local).client_settings(
                broker,
                address,
                &User { login, address },
                runtime.clone(),
                BROKER_TIMEOUT,
            )
        };
        let topic = TopicSettings {
            name: config.get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC),
            replication_factor: config.get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR),
            accepts_fewer_replicas: false,
            group: config.get(keys::OTTLA_SCHEMA_REGISTRY_GROUP_ID),
            local_broker: Some(broker.parts.node_id.0),
        };
        let clock = Arc::clone(&broker.parts.clock);
        let registry = Arc::new(Registry::start(client, topic, Defaults::default(), clock)?);
        let rule =
            HostRule::of(config.get(keys::OTTLA_HTTP_HOST_CHECK_ENABLE) && !listener.is_open());
        let ports = vec![(listener, broker.security.tls.clone())];
        let access = Access::Broker(Arc::clone(broker), rule);
        let server = Server::start(Arc::clone(&registry), access, ports, descriptors)?;
        let _ = broker.registry.set(registry);
        Ok(Self { server, local, url })
    }

    /// Where this computer reaches it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Call it before the logs are closed.
    pub async fn stop(self) {
        self.server.service.registry.stop();
        self.local.close().await;
        self.server.stop();
    }
}
