//! How this node connects to the listeners that nodes have for each other: with the security protocol
//! and the settings of the inter-broker listener, or of the first controller listener.

use std::sync::Arc;

use ottla_broker::tls::Tls;
use ottla_config::Config;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::listeners::SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
use ottla_network::client::{SecureTransport, Security, Transport};
use ottla_security::tls::ClientTls;
use tracing::{info, warn};

use super::quorum_servers::other_controller;
use super::storage::Platform;
use super::{StartError, sasl};

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// The transports to listeners that are not PLAINTEXT.
#[derive(Clone, Default)]
pub struct SecureTransports {
    pub brokers: Option<SecureTransport>,
    pub controllers: Option<SecureTransport>,
    /// Replaces the transport to controllers, and knows their new addresses.
    pub redirected: Option<Arc<dyn Transport>>,
}

impl SecureTransports {
    /// Reads key stores and credentials.
    pub fn new(config: &Config, tls: &Tls, platform: &Platform) -> Result<Self, StartError> {
        let node = config.node();
        let transport = |listener: Option<&String>, mechanism_key| {
            let Some(listener) = listener.filter(|it| protocol(config, it) != Plaintext) else {
                return Ok(None);
            };
            let stores = || tls.client(config, listener).map_err(|error| error.to_string());
            let security = security(config, listener, mechanism_key, stores);
            if let Err(cause) = &security {
                let text = format!("cannot connect to listener {listener} of other nodes: {cause}");
                // A node that is its own quorum needs such connections only if others join it.
                if !node.is_controller || other_controller(config, &*platform.transport).is_some() {
                    return Err(StartError::Bind(text));
                }
                info!("This node can only run alone; it {text}");
            }
            for warning in security.iter().flat_map(|it| &it.login).flat_map(|it| it.warnings()) {
                warn!("Login at listener {listener}: {warning}");
            }
            Ok(Some(SecureTransport::new(listener, security, Arc::clone(&platform.clock))))
        };
        let for_brokers = node.is_broker.then_some(&node.inter_broker_listener);
        let brokers = transport(for_brokers, BROKER_MECHANISM)?;
        let controllers = match config.shares_listener() {
            true => brokers.clone(),
            false => transport(node.controller_listener_names.first(), CONTROLLER_MECHANISM)?,
        };
        Ok(Self { brokers, controllers, redirected: None })
    }

    /// This node's credentials for other brokers.
    pub fn broker_security(&self) -> Security {
        self.brokers.as_ref().and_then(SecureTransport::security).cloned().unwrap_or_default()
    }
}

impl Platform {
    /// Connections to the inter-broker listeners.
    pub fn to_brokers(&self) -> Arc<dyn Transport> {
        self.secure_or_plain(self.secure.brokers.as_ref())
    }

    /// Connections to the controllers' listeners.
    pub fn to_controllers(&self) -> Arc<dyn Transport> {
        let direct = || self.secure_or_plain(self.secure.controllers.as_ref());
        self.secure.redirected.clone().unwrap_or_else(direct)
    }

    fn secure_or_plain(&self, secure: Option<&SecureTransport>) -> Arc<dyn Transport> {
        match secure {
            Some(secure) => Arc::new(secure.clone()),
            None => Arc::clone(&self.transport),
        }
    }
}

/// The node's credentials for its own inter-broker listener at a local address. Its certificate is
/// not made for that address, so only the chain is checked.
pub fn own_security(config: &Config) -> Result<Security, String> {
    let listener = &config.node().inter_broker_listener;
    let settings = config.listener(listener);
    let lookup = |key: &str| match key {
        "ssl.endpoint.identification.algorithm" => Some(String::new()),
        _ => settings.of_tls(key),
    };
    let stores = || ClientTls::new(&lookup).map(Arc::new).map_err(|error| error.to_string());
    security(config, listener, BROKER_MECHANISM, stores)
}

/// The node's credentials for the inter-broker listeners of others, from its static settings.
pub fn security_for_brokers(config: &Config) -> Result<Security, String> {
    let listener = &config.node().inter_broker_listener;
    let stores = || Tls::default().client(config, listener).map_err(|error| error.to_string());
    security(config, listener, BROKER_MECHANISM, stores)
}

fn protocol(config: &Config, listener: &str) -> SecurityProtocol {
    config.node().protocols.get(listener).copied().unwrap_or(Plaintext)
}

fn security(
    config: &Config,
    listener: &str,
    mechanism_key: &str,
    stores: impl FnOnce() -> Result<Arc<ClientTls>, String>,
) -> Result<Security, String> {
    let protocol = protocol(config, listener);
    let login = || sasl::client_login(config, listener, mechanism_key).map_err(|it| it.to_string());
    Ok(Security {
        tls: matches!(protocol, Ssl | SaslSsl).then(stores).transpose()?,
        login: matches!(protocol, SaslPlaintext | SaslSsl).then(login).transpose()?,
        ..Security::default()
    })
}
