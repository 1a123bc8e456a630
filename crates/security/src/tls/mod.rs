//! Key stores, the verification of certificates, and the principals that they name.
//!
//! [`ServerTls`] and [`ClientTls`] turn Kafka's `ssl.*` settings into configurations of rustls.
//! They read files when they are made, and at no other time. Read `verifier.rs` for who is let in.

mod certificate;
mod client;
mod diagnosis;
mod encryption;
mod explain;
mod generated;
mod java;
mod jks;
mod mapping;
mod names;
mod pem;
mod pkcs12;
mod protocols;
mod restated;
mod server;
mod stores;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::{Arc, PoisonError, RwLock};

use ottla_types::JavaTrim as _;
use thiserror::Error;

pub use self::client::{ClientTls, server_name};
pub use self::explain::{explain, explain_io};
pub use self::generated::GeneratedStore;
pub use self::java::{issuer_settings, java_option, java_warnings};
pub use self::server::ServerTls;
pub use self::stores::fingerprint;

/// The value of a setting by its name without a listener's prefix; `None` for Kafka's default.
/// It is also asked for Java's options: see [`java_option`].
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The settings that are understood. The stores' types are among them, although the first bytes of
/// a store decide how it is read.
pub const SETTINGS: &[&str] = &[
    "ottla.ssl.key.location",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.engine.factory.class",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Why settings or a certificate cannot be used: one line without secrets.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Names the setting or file that has the problem.
    fn within(self, place: &str) -> Self {
        Self(format!("{place}: {self}"))
    }
}

/// The text of the library's error is left out: it can quote bytes of a key.
impl From<x509_cert::der::Error> for TlsError {
    fn from(_: x509_cert::der::Error) -> Self {
        Self::new("the data are damaged, or not in DER encoding")
    }
}

/// The value of a setting, unless it is blank.
fn non_blank(lookup: Lookup<'_>, name: &str) -> Option<String> {
    lookup(name).map(|text| text.java_trim().to_owned()).filter(|text| !text.is_empty())
}

/// A value that is replaced as a whole by a reload.
struct Reloadable<T>(RwLock<Arc<T>>);

impl<T> Reloadable<T> {
    fn new(value: T) -> Self {
        Self(RwLock::new(Arc::new(value)))
    }

    fn get(&self) -> Arc<T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, value: Arc<T>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = value;
    }
}
