//! The variables of other images for TLS and SASL, which name files or hold passwords. They become
//! ordinary settings. Those of Apache and Confluent are here, Bitnami's in `bitnami`.

use std::path::{Path, PathBuf};

use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_security::credentials;
use ottla_security::sasl::ScramHash;
use ottla_types::{JavaTrim as _, text_file};

use super::bitnami;
use super::variables::Variables;
use crate::listeners::SecurityProtocol;
use crate::sources::{Given, read_text};
use crate::{Config, ConfigError, keys};

/// The directory of the files that Apache's and Confluent's variables name.
const SECRETS: &str = "/etc/kafka/secrets";

/// Their variables. The key gets the file's path, or for `_CREDENTIALS` its content.
const FILES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

pub(super) const NO_TLS: &str = "no listener uses TLS";

/// A SCRAM user that a new cluster is formatted with.
#[derive(Clone)]
pub struct InitialUser {
    pub hash: ScramHash,
    pub name: String,
    pub password: String,
}

impl Config {
    /// The credentials of the users that variables name, with new salts.
    #[doc(hidden)]
    pub fn initial_users(&self) -> Vec<UserScramCredentialRecord> {
        let users = self.initial_users.iter();
        users
            .map(|user| credentials::from_password(&user.name, user.hash, &user.password))
            .collect()
    }
}

/// A configuration whose listeners are known, and the container that it is for.
pub(super) struct Translation<'a> {
    pub config: &'a mut Config,
    pub variables: Variables<'a>,
    root: &'a Path,
}

/// Adds the settings that the variables stand for. `root` is the root of the file system.
pub fn complete(
    config: &mut Config,
    variables: Variables<'_>,
    root: &Path,
) -> Result<(), ConfigError> {
    let mut translation = Translation { config, variables, root };
    for (name, key) in FILES {
        translation.add_file(name, key)?;
    }
    bitnami::complete(&mut translation)
}

/// Reads a text file, such as one with a password, that the variable `name` leads to.
pub(super) fn read_value(name: &str, path: &Path) -> Result<String, ConfigError> {
    read(name, path, text_file::decode)
}

/// Reads a PEM file. The attributes that OpenSSL prints between the blocks need not be UTF-8.
pub(super) fn read_pem(name: &str, path: &Path) -> Result<String, ConfigError> {
    read(name, path, |bytes| Ok(String::from_utf8_lossy(bytes).into_owned()))
}

fn read(
    name: &str,
    path: &Path,
    decode: fn(&[u8]) -> Result<String, String>,
) -> Result<String, ConfigError> {
    let failed = |error| ConfigError::Conflict(format!("environment {name}: {error}"));
    read_text(path, decode).map(|text| text.java_trim().to_owned()).map_err(failed)
}

impl<'a> Translation<'a> {
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// The value of a variable, which no longer counts as an unknown key.
    pub fn take(&mut self, name: &str) -> Option<&'a str> {
        let origin = format!("environment {name}");
        self.config.others.retain(|_, given| given.origin != origin);
        self.variables.get(name)
    }

    pub fn is_set(&self, key: &str) -> bool {
        self.config.text(key).is_some()
    }

    pub fn set(&mut self, key: &str, text: String, origin: &str) -> Result<(), ConfigError> {
        self.config.take(key.to_owned(), Given { text, origin: origin.to_owned() })
    }

    /// Sets a key that has no value yet.
    pub fn fill(&mut self, key: &str, text: String, origin: &str) -> Result<(), ConfigError> {
        if self.is_set(key) { Ok(()) } else { self.set(key, text, origin) }
    }

    pub fn no_effect(&mut self, name: &str, reason: &str) {
        self.config.warnings.push(format!("environment {name} has no effect: {reason}"));
    }

    /// The names of the listeners with this protocol or SASL_SSL that the node serves or connects to.
    pub fn listeners(&self, protocol: SecurityProtocol) -> Vec<String> {
        let node = self.config.node();
        let names = node.listeners.iter().map(|endpoint| &endpoint.listener);
        let has = |name: &&String| {
            node.protocols
                .get(*name)
                .is_some_and(|it| [protocol, SecurityProtocol::SaslSsl].contains(it))
        };
        names.chain(&node.controller_listener_names).filter(has).cloned().collect()
    }

    /// Those images read these variables only if a listener's name ends in SSL, and those of the
    /// truststore only if clients are asked for certificates. Then they replace other settings.
    /// Otherwise they serve where they can, because a file may have carried them along unused.
    fn add_file(&mut self, name: &str, key: &str) -> Result<(), ConfigError> {
        let Some(file) = self.take(name) else { return Ok(()) };
        if self.listeners(SecurityProtocol::Ssl).is_empty() {
            self.no_effect(name, NO_TLS);
            return Ok(());
        }
        let advertised = self.config.get(keys::ADVERTISED_LISTENERS).unwrap_or_default();
        let asks = self.config.text("ssl.client.auth").is_some_and(|auth| auth != "none");
        let is_required = advertised.iter().any(|entry| entry.contains("SSL://"))
            && (asks || !name.contains("TRUSTSTORE"));
        let path = self.path(&format!("{SECRETS}/{file}"));
        let text = match std::fs::read(&path) {
            Ok(_) if name.ends_with("_CREDENTIALS") => read_value(name, &path)?,
            Ok(_) => path.display().to_string(),
            // The value is not quoted: people put the password itself there.
            Err(_) => {
                let reason = format!("it must name a file in {SECRETS} that this user can read");
                if is_required {
                    return Err(ConfigError::Conflict(format!("environment {name}: {reason}")));
                }
                self.no_effect(name, &reason);
                return Ok(());
            }
        };
        let origin = format!("environment {name}");
        if let Some(other) = self.config.origin(key).map(str::to_owned)
            && self.config.text(key).is_some_and(|set| set != text)
        {
            if !is_required {
                self.no_effect(name, &format!("{other} takes precedence"));
                return Ok(());
            }
            let warning = format!("{other}: {key} has no effect: {name} takes precedence");
            self.config.warnings.push(warning);
        }
        self.set(key, text, &origin)
    }
}
