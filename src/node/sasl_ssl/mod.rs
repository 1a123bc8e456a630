//! The files of `--sasl-ssl`. `config/added_listeners.rs` adds its listener.
//!
//! Only the key store is state. Each start writes the other files from it again, so a kill between two
//! files, or a new password or port, leaves nothing that does not match.

mod client_settings;

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_config::added_listeners::{self, is_sasl_ssl};
use ottla_config::listeners::Endpoint;
use ottla_config::{Config, keys};
use ottla_network::Listener;
use ottla_security::sasl::ADDED_LISTENER as SASL_SSL;
use ottla_security::tls::GeneratedStore;
use ottla_system::sys::clock::wall_now;
use serde::{Deserialize, Serialize};
use tracing::warn;

use self::client_settings::ClientSettings;
use super::{Broker, StartError, banner, quorum, registry};

/// Each node would have a CA of its own.
pub const NOT_FOR_CLUSTERS: &str = "--sasl-ssl (ottla.sasl.ssl.login) is only for a single broker. \
                                    A cluster needs Kafka's settings for TLS and SASL";

/// How clients reach the listener of [`sasl_ssl`](crate::TestBrokerBuilder::sasl_ssl).
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct SaslSsl {
    /// The value of a client's `bootstrap.servers`.
    pub bootstrap_servers: String,
    /// The certificate to trust, in PEM.
    pub ca_file: PathBuf,
    /// All settings of a Java client, as a properties file.
    pub java_file: PathBuf,
    /// All settings of librdkafka, as lines of KEY=VALUE without escapes.
    pub librdkafka_file: PathBuf,
}

impl SaslSsl {
    fn of(config: &Config, advertised: &[Endpoint]) -> Option<Self> {
        let mut endpoint = advertised.iter().find(|it| is_sasl_ssl(config, &it.listener))?.clone();
        let bound = config.node().listeners.iter().find(|it| it.listener == SASL_SSL)?;
        // The files are read in the container, or on its host, which cannot resolve its name.
        if config.container().is_some() && matches!(bound.host.as_deref(), None | Some("0.0.0.0")) {
            endpoint.host = Some("localhost".to_owned());
        }
        Some(Self {
            bootstrap_servers: banner::address(&endpoint),
            ca_file: added_listeners::file(config, "ca.pem"),
            java_file: added_listeners::file(config, "java.properties"),
            librdkafka_file: added_listeners::file(config, "librdkafka.properties"),
        })
    }

    /// The CA in PKCS12. Java's library finds it in the same way.
    pub(crate) fn truststore_file(&self) -> PathBuf {
        self.ca_file.with_extension("p12")
    }
}

impl Broker {
    pub(crate) fn sasl_ssl(&self) -> Option<SaslSsl> {
        SaslSsl::of(&self.config(), &self.advertised)
    }
}

/// Call it before the node changes a file.
pub fn check(config: &Config) -> Result<(), StartError> {
    if added_listeners::login(config).is_some() && !quorum::is_alone(config) {
        return Err(StartError::Bind(NOT_FOR_CLUSTERS.to_owned()));
    }
    Ok(())
}

/// Reads or makes the key store, if the node has the listener. The data directory must be locked.
pub fn prepare_keys(config: &Config) -> Result<Option<GeneratedStore>, StartError> {
    let mut advertised = config.node().advertised_listeners.iter();
    let Some(own) = advertised.find(|it| is_sasl_ssl(config, &it.listener)) else {
        return Ok(None);
    };
    let mut hosts = Vec::from(["localhost", "127.0.0.1", "::1"].map(String::from));
    for host in own.host.iter().chain(&config.get(keys::OTTLA_SASL_SSL_HOSTS)) {
        if !hosts.contains(host) {
            hosts.push(host.clone());
        }
    }
    let now = Duration::from_millis(wall_now().0.unsigned_abs());
    let path = added_listeners::key_store(config);
    match fs::read(&path).map(String::from_utf8_lossy_owned) {
        Ok(text) => match GeneratedStore::reuse(text, &hosts, now) {
            Ok(store) => return Ok(Some(store)),
            Err(reason) => warn!(
                "The certificate of {SASL_SSL} and its CA are replaced, because {reason}. Clients \
                 with a copy of the CA or of the client settings need a new one"
            ),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(failed(&path, &error)),
    }
    let store = GeneratedStore::new(&hosts, now).map_err(|error| failed(&path, &error))?;
    replace(config, &path, store.text().as_bytes(), Readers::Owner)?;
    Ok(Some(store))
}

/// Call it when the ports are known and before clients are served, so that a ready broker has them.
pub fn write_client_files(
    config: &Config,
    store: Option<GeneratedStore>,
    advertised: &[Endpoint],
    registry: Option<&Listener>,
) -> Result<(), StartError> {
    let Some((store, listener)) = store.zip(SaslSsl::of(config, advertised)) else { return Ok(()) };
    let login = added_listeners::login(config).unwrap_or_default();
    let (user, password) = login.split_once(':').unwrap_or_default();
    let settings = ClientSettings {
        listener: &listener,
        user,
        password,
        ca: store.ca(),
        registry: registry.map(|it| registry::url(config, it)),
        registry_has_same_ca: added_listeners::serves_https(config),
    };
    let truststore_file = listener.truststore_file();
    let truststore = store.truststore().map_err(|error| failed(&truststore_file, &error))?;
    // A container with another user must be able to mount these two.
    replace(config, &listener.ca_file, format!("{}\n", store.ca()).as_bytes(), Readers::All)?;
    replace(config, &truststore_file, &truststore, Readers::All)?;
    replace(config, &listener.java_file, settings.for_java().as_bytes(), Readers::Owner)?;
    replace(config, &listener.librdkafka_file, settings.for_librdkafka().as_bytes(), Readers::Owner)
}

#[derive(Clone, Copy)]
enum Readers {
    Owner,
    All,
}

/// Nobody sees a part of the bytes. The temporary file has a fixed name, so kills do not pile them up.
fn replace(config: &Config, path: &Path, bytes: &[u8], readers: Readers) -> Result<(), StartError> {
    const TEMPORARY: &str = "sasl-ssl.tmp";
    let directory = &config.node().metadata_log_dir;
    let write = || -> io::Result<()> {
        let _ = fs::remove_file(directory.join(TEMPORARY));
        let mut builder = tempfile::Builder::new();
        builder.prefix(TEMPORARY).rand_bytes(0);
        let mut file = match readers {
            Readers::Owner => builder.tempfile_in(directory)?,
            Readers::All => builder.make_in(directory, |path| File::create_new(path))?,
        };
        file.write_all(bytes)?;
        if !config.is_temporary() {
            file.as_file().sync_all()?;
        }
        Ok(file.into_temp_path().persist(path)?)
    };
    write().map_err(|error| failed(path, &error))
}

fn failed(path: &Path, error: &dyn std::error::Error) -> StartError {
    StartError::Bind(format!("listener {SASL_SSL}: {}: {error}", path.display()))
}
