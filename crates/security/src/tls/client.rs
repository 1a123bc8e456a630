//! The client's side of TLS: for tools, and for connections to other nodes.

use std::fmt;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;

use super::certificate::Role;
use super::protocols::Protocols;
use super::stores::{Keys, load_javas_trusted, load_trusted, system_roots};
use super::verifier::{ServerChecks, ServerVerifier, Trust};
use super::{Lookup, Reloadable, TlsError, non_blank};

/// What a client trusts, and its key if it has one.
pub struct ClientTls(Reloadable<Loaded>);

struct Loaded {
    config: Arc<ClientConfig>,
    trust: Arc<Trust>,
    warnings: Vec<String>,
}

impl ClientTls {
    /// Reads the settings and their files. Without Kafka's or Java's truststore, the system's CAs
    /// are trusted.
    pub fn new(lookup: Lookup<'_>) -> Result<Self, TlsError> {
        let mut warnings = Vec::new();
        let Protocols { provider, versions } =
            Protocols::read(lookup, Role::Client, &mut warnings)?;
        let keys = Keys::load(lookup, &mut warnings)?;
        let trusted = match load_trusted(lookup, &mut warnings)? {
            Some(trusted) => trusted,
            None => load_javas_trusted(lookup, &mut warnings)?.unwrap_or_else(system_roots),
        };
        let trust = Arc::new(Trust::new(trusted, provider.signature_verification_algorithms));
        let checks =
            if checks_host(lookup)? { ServerChecks::ChainAndHost } else { ServerChecks::Chain };
        let verifier = ServerVerifier { trust: trust.clone(), checks };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| TlsError::new(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match keys {
            Some(keys) => builder.with_client_cert_resolver(Arc::new(keys)),
            None => builder.with_no_client_auth(),
        };
        Ok(Self(Reloadable::new(Loaded { config: Arc::new(config), trust, warnings })))
    }

    /// The configuration for the next connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.get().config.clone()
    }

    /// Problems that do not prevent its use, one line each.
    pub fn warnings(&self) -> Vec<String> {
        self.0.get().warnings.clone()
    }

    /// Gives later connections the material of `new`.
    pub fn replace(&self, new: Self) {
        self.0.set(new.0.get());
    }

    /// Accepts any certificate, as `curl --insecure` does. No setting leads here.
    #[must_use]
    pub fn without_verification(self) -> Self {
        let config = Arc::new(self.config_with(ServerChecks::Nothing));
        let trust = self.0.get().trust.clone();
        Self(Reloadable::new(Loaded { config, trust, warnings: self.warnings() }))
    }

    /// For a trial handshake, which has no host name.
    pub(super) fn config_for_any_host(&self) -> ClientConfig {
        self.config_with(ServerChecks::Chain)
    }

    fn config_with(&self, checks: ServerChecks) -> ClientConfig {
        let loaded = self.0.get();
        let mut config = ClientConfig::clone(&loaded.config);
        let verifier = ServerVerifier { trust: loaded.trust.clone(), checks };
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        config.resumption = Resumption::disabled();
        config
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

fn checks_host(lookup: Lookup<'_>) -> Result<bool, TlsError> {
    const NAME: &str = "ssl.endpoint.identification.algorithm";
    match non_blank(lookup, NAME) {
        None => Ok(lookup(NAME).is_none()),
        Some(name) if ["https", "ldaps"].contains(&&*name.to_ascii_lowercase()) => Ok(true),
        Some(name) => Err(TlsError::new(format!("{NAME} is {name:?}; it must be https or empty"))),
    }
}

/// The name that the certificate of `host` must have. An IPv6 address may be in brackets.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| TlsError::new(format!("{host:?} is not a valid host name for TLS")))
}
