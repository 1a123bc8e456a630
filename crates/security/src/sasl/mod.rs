//! SASL mechanisms for servers and clients, and their JAAS settings.
//!
//! A listener has one [`Server`], and each of its connections a [`Session`], which turns frames into
//! responses. A client has one [`ClientLogin`], and a [`ClientExchange`] for each login. Files are
//! read when settings are; the time and the users of the cluster are arguments.

mod added_user;
mod bearer;
mod client;
mod endpoint;
pub mod jaas;
mod jwt;
mod login_modules;
mod plain;
mod scram;
mod scram_keys;
mod server;
mod session;
mod strimzi;
#[cfg(test)]
mod tests;
mod token_source;
mod unsecured;

use std::fmt;
use std::str::FromStr;

use ottla_types::JavaTrim as _;
use thiserror::Error;

pub use self::added_user::ADDED_LISTENER;
pub use self::client::{ClientExchange, ClientLogin};
pub use self::endpoint::{Endpoint, MAX_DOCUMENT_BYTES};
pub use self::jwt::{Jwks, JwksSource};
pub use self::scram_keys::{ScramCredential, ScramHash, random_salt, secrets_equal, token_hmac};
pub use self::server::{Credentials, DelegationToken, Identity, Rejection, Server};
pub use self::session::{Failure, Gate, Now, Session, Step};
pub use self::strimzi::strimzi_warnings;
pub use self::token_source::TokenRequest;

/// Looks up the text of a setting, or of a Java system property, by its name.
pub type Settings<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Why settings cannot be used, in one line without secrets.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct SettingsError(pub String);

/// Why a client cannot log in, in one line without secrets.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct LoginError(pub String);

/// A supported SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// User name and password (RFC 4616).
    Plain,
    /// A proof of the password (RFC 5802), or of a delegation token.
    Scram(ScramHash),
    /// A bearer token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// The mechanism with this name, in capitals.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "PLAIN" => Some(Self::Plain),
            "OAUTHBEARER" => Some(Self::OAuthBearer),
            _ => ScramHash::from_name(name).map(Self::Scram),
        }
    }

    /// Its name in settings and in SaslHandshake.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism that the setting `key` names.
    pub fn from_setting(key: &str, name: &str) -> Result<Self, SettingsError> {
        Self::from_name(name).ok_or_else(|| {
            let what = if name == GSSAPI { "GSSAPI (Kerberos, the default)" } else { name };
            SettingsError(format!(
                "{key}: {} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER",
                what.escape_debug()
            ))
        })
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Kafka's default mechanism, which is not supported.
const GSSAPI: &str = "GSSAPI";

/// A setting without surrounding blanks; `None` if nothing remains.
fn text(settings: Settings<'_>, key: &str) -> Option<String> {
    settings(key).map(|text| text.java_trim().to_owned()).filter(|text| !text.is_empty())
}

fn number<T: FromStr>(settings: Settings<'_>, key: &str, default: T) -> Result<T, SettingsError> {
    let Some(text) = text(settings, key) else { return Ok(default) };
    text.parse().map_err(|_| SettingsError(format!("{key} is not a valid number")))
}

fn is_true(settings: Settings<'_>, key: &str) -> bool {
    text(settings, key).is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

/// The entries of a list with commas.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::java_trim).filter(|entry| !entry.is_empty())
}

/// The class of a setting, which must be one of `known` below Kafka's package for security.
fn class(
    settings: Settings<'_>,
    key: &str,
    known: &[&'static str],
) -> Result<Option<&'static str>, SettingsError> {
    let Some(name) = text(settings, key) else { return Ok(None) };
    let own = name.strip_prefix(PACKAGE);
    match known.iter().find(|class| own == Some(**class)) {
        Some(class) => Ok(Some(class)),
        None => Err(SettingsError(format!(
            "{key}: {} is not supported, because no Java classes are loaded",
            name.escape_debug()
        ))),
    }
}

/// The package of Kafka's classes for SASL.
const PACKAGE: &str = "org.apache.kafka.common.security.";

/// A client's text for a log line: quoted, and shortened.
fn quoted(text: &str) -> String {
    const LONGEST: usize = 100;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
