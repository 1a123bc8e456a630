//! The keys and trusted certificates of the node's listeners, and their reload (KIP-226).
//!
//! Each change of the broker's own dynamic settings reads all stores again, even if it sets the
//! same values: that is how Kafka is told that a file has changed. Besides, a
//! periodic job reloads the listeners whose files have changed.

use std::sync::Arc;

use ottla_config::listeners::SecurityProtocol;
use ottla_config::{Config, RuntimeConfig};
use ottla_metadata::cluster::Settings;
use ottla_security::tls::{ClientTls, SETTINGS, ServerTls, TlsError, fingerprint};
use ottla_types::{Sort as _, SortedMap};
use parking_lot::Mutex;
use thiserror::Error;
use tracing::{error, info, warn};

/// Settings that relax the checks of a reload. Only their static values count.
const ALLOWED_CHANGES: [&str; 2] = ["ssl.allow.dn.changes", "ssl.allow.san.changes"];

const KEEPS_OLD: &str = "The listener keeps its keys and trusted certificates";

/// Why a listener's settings cannot be used.
#[derive(Debug, Error)]
#[error("TLS of listener {listener}: {cause}")]
pub struct ListenerTlsError {
    listener: String,
    cause: String,
}

/// The TLS material of a node.
#[derive(Debug, Default)]
pub struct Tls {
    listeners: Mutex<SortedMap<String, Material>>,
    /// The dynamic settings of the last call of [`Self::follow`]; `None` before the first.
    applied: Mutex<Option<Option<Settings>>>,
}

/// The sides of one listener that this node uses.
#[derive(Clone, Debug)]
struct Material {
    listener: String,
    server: Option<Arc<ServerTls>>,
    client: Option<Arc<ClientTls>>,
    has_sasl: bool,
    allowed_changes: SortedMap<&'static str, String>,
    /// Locked during a reload.
    files: Arc<Mutex<Files>>,
}

/// Fingerprints of a listener's files; `None` if it has none.
#[derive(Debug, Default)]
struct Files {
    /// Taken before the material in use was read, so that no later change is missed.
    loaded: Option<Vec<u8>>,
    /// At the last call of [`Tls::reload_changed`].
    seen: Option<Vec<u8>>,
    /// What was logged about the files that were seen.
    error: Option<String>,
}

/// What replaces a [`Material`].
struct Reloaded {
    server: Option<ServerTls>,
    client: Option<ClientTls>,
}

impl Tls {
    /// For the connections that a listener accepts.
    pub fn server(
        &self,
        config: &Config,
        listener: &str,
        protocol: SecurityProtocol,
    ) -> Result<Arc<ServerTls>, ListenerTlsError> {
        self.add(config, listener, |material| {
            material.has_sasl = protocol == SecurityProtocol::SaslSsl;
            let server = Arc::new(ServerTls::new(&|key| material.setting(config, key))?);
            Ok(material.server.get_or_insert(server).clone())
        })
    }

    /// For connections to that listener of other nodes.
    pub fn client(
        &self,
        config: &Config,
        listener: &str,
    ) -> Result<Arc<ClientTls>, ListenerTlsError> {
        self.add(config, listener, |material| {
            let client = Arc::new(ClientTls::new(&|key| material.setting(config, key))?);
            Ok(material.client.get_or_insert(client).clone())
        })
    }

    fn add<T>(
        &self,
        config: &Config,
        listener: &str,
        load: impl FnOnce(&mut Material) -> Result<T, TlsError>,
    ) -> Result<T, ListenerTlsError> {
        let mut listeners = self.listeners.lock();
        let material = listeners.entry(listener.to_owned());
        let material = material.or_insert_with(|| Material::new(config, listener));
        let known = material.warnings();
        let loaded = load(material).map_err(|cause| material.error(&cause))?;
        material.log_warnings(&known);
        Ok(loaded)
    }

    /// Checks the listeners whose settings differ in `next`. Reads their files.
    pub fn check(&self, current: &Config, next: &Config) -> Result<(), ListenerTlsError> {
        for material in self.materials() {
            let differs =
                |key: &&str| material.setting(current, key) != material.setting(next, key);
            if SETTINGS.iter().any(differs) {
                material.check(&material.load(next)?, next)?;
            }
        }
        Ok(())
    }

    /// Reloads all listeners if `own`, the broker's dynamic settings, were written since the last
    /// call. A listener whose new material is bad keeps the old. Reads files.
    pub fn follow(&self, config: &Config, own: Option<&Settings>) {
        // Each record makes a new map, also one that repeats a value.
        let before = self.applied.lock().replace(own.cloned());
        let is_start = before.is_none();
        if before.flatten().as_ref().map(Arc::as_ptr) != own.map(Arc::as_ptr) {
            for material in self.materials() {
                if let Err(cause) = material.reload(config, is_start, &mut material.files.lock()) {
                    error!("{cause}. {KEEPS_OLD}");
                }
            }
        }
        if is_start {
            for material in self.materials() {
                if let Some((server, client)) = material.between_brokers(config)
                    && let Err(cause) = server.check_connection(client)
                {
                    warn!("{}", material.unreachable(&cause));
                }
            }
        }
    }

    /// Whether any keys or trusted certificates are from a file.
    pub fn has_files(&self) -> bool {
        self.materials().iter().any(|material| material.files.lock().loaded.is_some())
    }

    /// Reloads the listeners whose files have changed, and are as they were at the last call: a file
    /// that is half written can be valid, and a key and its chain are not replaced at once.
    pub fn reload_changed(&self, settings: &RuntimeConfig) {
        for material in self.materials() {
            let mut files = material.files.lock();
            // Under the lock, so that older settings cannot undo a reload by `follow`.
            let config = settings.current();
            let found = material.fingerprint(&config);
            if found != files.seen {
                (files.seen, files.error) = (found, None);
            } else if found != files.loaded
                && let Err(cause) = material.reload(&config, false, &mut files)
                && files.error.replace(cause.to_string()) != files.error
            {
                error!("{cause}. {KEEPS_OLD}");
            }
        }
    }

    fn materials(&self) -> Vec<Material> {
        self.listeners.lock().values().cloned().collect()
    }
}

impl Material {
    fn new(config: &Config, listener: &str) -> Self {
        let value = |key| Some((key, config.listener(listener).text(key)?));
        let allowed_changes = ALLOWED_CHANGES.into_iter().filter_map(value).collect();
        let listener = listener.to_owned();
        let files = Arc::default();
        let new =
            Self { listener, server: None, client: None, has_sasl: false, allowed_changes, files };
        new.files.lock().loaded = new.fingerprint(config);
        new
    }

    fn fingerprint(&self, config: &Config) -> Option<Vec<u8>> {
        fingerprint(&|key| self.setting(config, key))
    }

    fn setting(&self, config: &Config, key: &str) -> Option<String> {
        let settings = config.listener(&self.listener);
        // With SASL, Kafka asks for certificates only if the listener's own setting says so.
        if self.has_sasl && key == "ssl.client.auth" {
            return settings.own(key).map(str::to_owned);
        }
        settings.of_tls(key)
    }

    fn load(&self, config: &Config) -> Result<Reloaded, ListenerTlsError> {
        let lookup = |key: &str| self.setting(config, key);
        let load = || -> Result<_, TlsError> {
            let server = self.server.as_ref().map(|_| ServerTls::new(&lookup)).transpose()?;
            let client = self.client.as_ref().map(|_| ClientTls::new(&lookup)).transpose()?;
            Ok(Reloaded { server, client })
        };
        load().map_err(|cause| self.error(&cause))
    }

    /// Kafka's checks. Brokers are changed one by one, so each must accept the old and the new.
    fn check(&self, new: &Reloaded, config: &Config) -> Result<(), ListenerTlsError> {
        let Some((old_server, new_server)) = self.server.as_ref().zip(new.server.as_ref()) else {
            return Ok(());
        };
        let allowed = |key: &str| self.allowed_changes.get(key).cloned();
        old_server.check_replacement(new_server, &allowed).map_err(|cause| self.error(&cause))?;
        let Some(((_, old_client), new_client)) =
            self.between_brokers(config).zip(new.client.as_ref())
        else {
            return Ok(());
        };
        // An expired certificate must not prevent its own replacement.
        if old_server.check_connection(old_client).is_err() {
            return Ok(());
        }
        let both = old_server.check_connection(new_client);
        let both = both.and_then(|()| new_server.check_connection(old_client));
        both.map_err(|cause| self.unreachable(&cause))
    }

    /// At the start, the stored settings were checked when they were set, against other material.
    fn reload(
        &self,
        config: &Config,
        is_start: bool,
        files: &mut Files,
    ) -> Result<(), ListenerTlsError> {
        let found = self.fingerprint(config);
        let new = self.load(config)?;
        if !is_start {
            self.check(&new, config)?;
        }
        let known = self.warnings();
        if let Some((old, new)) = self.server.as_ref().zip(new.server) {
            if is_start {
                old.replace_rules(&new);
            } else if !old.has_rules_of(&new) {
                let listener = &self.listener;
                warn!(
                    "TLS of listener {listener}: ssl.principal.mapping.rules change only at a start"
                );
            }
            old.replace(new);
        }
        if let Some((old, new)) = self.client.as_ref().zip(new.client) {
            old.replace(new);
        }
        files.loaded = found;
        info!("Reloaded the keys and trusted certificates of listener {}", self.listener);
        self.log_warnings(&known);
        Ok(())
    }

    /// Both sides, if this is the inter-broker listener.
    fn between_brokers(&self, config: &Config) -> Option<(&ServerTls, &ClientTls)> {
        let both = self.server.as_deref().zip(self.client.as_deref());
        both.filter(|_| self.listener == config.node().inter_broker_listener)
    }

    fn warnings(&self) -> Vec<String> {
        let mut all: Vec<_> = self.server.iter().flat_map(|server| server.warnings()).collect();
        all.extend(self.client.iter().flat_map(|client| client.warnings()));
        all.order();
        all.dedup();
        all
    }

    fn log_warnings(&self, known: &[String]) {
        for warning in self.warnings().iter().filter(|warning| !known.contains(warning)) {
            warn!("TLS of listener {}: {warning}", self.listener);
        }
    }

    fn error(&self, cause: &TlsError) -> ListenerTlsError {
        ListenerTlsError { listener: self.listener.clone(), cause: cause.to_string() }
    }

    fn unreachable(&self, cause: &TlsError) -> ListenerTlsError {
        let cause = format!("brokers with these stores cannot connect to each other: {cause}");
        ListenerTlsError { listener: self.listener.clone(), cause }
    }
}
