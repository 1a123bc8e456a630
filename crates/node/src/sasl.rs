//! SASL from a node's settings: the logins at its listeners, and its own at other nodes.

use std::sync::Arc;

use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};
use ottla_metadata::cluster::{ClusterImage, Security};
use ottla_network::{Authenticator, Listener, LoginSettings, StoredUsers};
use ottla_security::Principal;
use ottla_security::sasl::{
    ClientLogin, DelegationToken, Mechanism, ScramCredential, ScramHash, Server, SettingsError,
};
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::watch;
use ottla_types::SortedMap;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tracing::warn;

use super::StartError;
use super::core::Core;

/// Keys that Kafka reads only with the prefix of a listener and a mechanism.
const OF_ONE_MECHANISM: [&str; 4] = [
    "sasl.jaas.config",
    "sasl.login.class",
    "sasl.login.callback.handler.class",
    "sasl.server.callback.handler.class",
];

/// The SASL side of a listener; `None` if its protocol has none.
pub fn authenticator(
    config: &Config,
    endpoint: &Endpoint,
) -> Result<Option<Arc<Authenticator>>, StartError> {
    if matches!(endpoint.protocol, SecurityProtocol::Plaintext | SecurityProtocol::Ssl) {
        return Ok(None);
    }
    let name = &endpoint.listener;
    let failed = |error| StartError::Bind(format!("listener {name}: {error}"));
    let own = config.listener(name);
    let enabled = own.get(keys::SASL_ENABLED_MECHANISMS);
    let settings = |mechanism: &str, key: &str| setting(config, name, mechanism, key);
    let server =
        Server::new(name, &enabled, &settings, &|name| java(config, name)).map_err(failed)?;
    for warning in server.warnings() {
        warn!("Listener {name}: {warning}");
    }
    for key in OF_ONE_MECHANISM.into_iter().filter(|key| key.ends_with(".class")) {
        if own.text(key).is_some() && enabled.iter().all(|one| settings(one, key).is_none()) {
            warn!("Listener {name}: {key} has no effect without the prefix of a mechanism");
        }
    }
    let delay = u64::try_from(config.get(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS));
    let settings = LoginSettings {
        max_frame: usize::try_from(own.get(keys::SASL_SERVER_MAX_RECEIVE_SIZE)).unwrap_or(0),
        failure_delay: std::time::Duration::from_millis(delay.unwrap_or(0)),
    };
    Ok(Some(Authenticator::new(name, server, settings, SystemClock::shared())))
}

/// How this node logs in at `listener` of other nodes, with the mechanism in the setting `key`.
pub fn client_login(
    config: &Config,
    listener: &str,
    key: &str,
) -> Result<ClientLogin, SettingsError> {
    let name = config.lookup(key).map_or_default(|(_, value)| value.to_config_text());
    let mechanism = Mechanism::from_setting(key, &name)?.name();
    let node = config.node();
    let mut bound = node.listeners.iter().chain(&node.controller_listeners);
    let enabled = config.listener(listener).get(keys::SASL_ENABLED_MECHANISMS);
    if bound.any(|own| own.listener == listener) && !enabled.contains(&name) {
        return Err(SettingsError(format!("{key} must be included in sasl.enabled.mechanisms")));
    }
    let settings = |key: &str| setting(config, listener, mechanism, key);
    ClientLogin::for_node(listener, mechanism, &settings, &|name| java(config, name))
}

fn setting(config: &Config, listener: &str, mechanism: &str, key: &str) -> Option<String> {
    let settings = config.listener(listener).with_mechanism(mechanism);
    if !OF_ONE_MECHANISM.contains(&key) {
        return settings.text(key);
    }
    // Without its handler, OAUTHBEARER would accept unsecured tokens, so any prefix counts.
    match mechanism == Mechanism::OAuthBearer.name() && key.ends_with(".callback.handler.class") {
        true => settings.text(key),
        false => settings.own(key).map(str::to_owned),
    }
}

fn java(config: &Config, property: &str) -> Option<String> {
    config.java_property(property).map(str::to_owned)
}

/// The authenticators of those listeners that have one.
pub fn authenticators<'l>(
    listeners: impl Iterator<Item = &'l Listener>,
) -> Vec<Arc<Authenticator>> {
    listeners.filter_map(Listener::authenticator).cloned().collect()
}

/// Reads the keys of signed tokens. A node does not start without them.
pub async fn load_keys(authenticators: &[Arc<Authenticator>]) -> Result<(), StartError> {
    for authenticator in authenticators {
        let Some(keys) = authenticator.signing_keys() else { continue };
        let name = authenticator.listener();
        keys.load().await.map_err(|error| StartError::Bind(format!("listener {name}: {error}")))?;
    }
    Ok(())
}

/// Lets the users in the metadata log in, and refreshes the keys of tokens on `runtime`.
pub fn start(
    authenticators: &[Arc<Authenticator>],
    controllers: &[Listener],
    core: &Core,
    runtime: &Handle,
) {
    if authenticators.is_empty() {
        return;
    }
    let mut mechanisms =
        controllers.iter().filter_map(Listener::authenticator).flat_map(|it| it.mechanisms());
    let mut before_election = Security::default();
    if mechanisms.any(|mechanism| matches!(mechanism, Mechanism::Scram(_))) {
        match core.local_image() {
            Ok(image) => before_election.scram = image.security.scram,
            Err(error) => warn!("No SCRAM user is known until the quorum has a leader: {error}"),
        }
    }
    let parts = &core.parts;
    let secret = parts.config.current().get(keys::DELEGATION_TOKEN_SECRET_KEY);
    let users = Arc::new(MetadataUsers {
        images: parts.controller.watch(),
        before_election,
        token_secret: secret.filter(|secret| !secret.is_empty()),
        token_credentials: Mutex::default(),
    });
    for authenticator in authenticators {
        authenticator.set_users(users.clone());
        if let Some(keys) = authenticator.signing_keys() {
            runtime.spawn(Arc::clone(keys).keep_fresh());
        }
    }
}

/// The SCRAM users and delegation tokens in the committed metadata.
struct MetadataUsers {
    images: watch::Receiver<Arc<ClusterImage>>,
    /// The users in this controller's own files. Controllers must log in at each other to elect the
    /// leader that tells them what is committed.
    before_election: Security,
    /// `delegation.token.secret.key`; without it, tokens are disabled.
    token_secret: Option<String>,
    /// The hashed passwords of existing tokens that have been used.
    token_credentials: Mutex<SortedMap<(ScramHash, Arc<str>), ScramCredential>>,
}

impl StoredUsers for MetadataUsers {
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential> {
        let image = Arc::clone(&self.images.borrow());
        let users =
            if image.metadata_version() > 0 { &image.security } else { &self.before_election };
        let record = users.scram.get(&(hash.id(), Arc::from(name)))?;
        Some(ScramCredential {
            salt: record.salt.to_vec(),
            stored_key: record.stored_key.to_vec(),
            server_key: record.server_key.to_vec(),
            iterations: record.iterations,
        })
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken> {
        let (secret, image) = (self.token_secret.as_ref()?, Arc::clone(&self.images.borrow()));
        let (tokens, key) = (&image.security.delegation_tokens, (hash, Arc::<str>::from(id)));
        let record = tokens.get(&key.1)?;
        let known = self.token_credentials.lock().get(&key).cloned();
        let credential = known.unwrap_or_else(|| {
            let credential = ScramCredential::of_token(hash, secret, id);
            let mut all = self.token_credentials.lock();
            all.retain(|(_, id), _| tokens.get(id).is_some());
            all.insert(key, credential.clone());
            credential
        });
        let (kind, name) = record.owner.split_once(':')?;
        let owner = Principal { kind: kind.into(), ..Principal::user(name) };
        Some(DelegationToken { owner, expires_ms: record.expiration_timestamp, credential })
    }
}
