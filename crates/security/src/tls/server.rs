//! The server's side of TLS: the material of one listener, and the checks before it is replaced.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{ClientConnection, Connection, ServerConfig, ServerConnection};

use super::certificate::{Certificate, Role};
use super::explain::{explain, problem};
use super::mapping::MappingRules;
use super::names::distinguished_name;
use super::protocols::Protocols;
use super::stores::{Keys, load_javas_trusted, load_trusted, system_roots};
use super::verifier::{ClientVerifier, Trust};
use super::{ClientTls, Lookup, Reloadable, TlsError, non_blank, server_name};
use crate::Principal;
use ottla_types::Sort as _;

/// A listener's keys, and what it asks of its clients.
pub struct ServerTls {
    loaded: Reloadable<Loaded>,
    rules: Reloadable<MappingRules>,
}

struct Loaded {
    config: Arc<ServerConfig>,
    keys: Arc<Keys>,
    client_auth: ClientAuth,
    has_truststore: bool,
    warnings: Vec<String>,
}

/// `ssl.client.auth`
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientAuth {
    None,
    Requested,
    Required,
}

impl ClientAuth {
    fn read(lookup: Lookup<'_>) -> Result<Self, TlsError> {
        let text = non_blank(lookup, "ssl.client.auth").unwrap_or_default();
        match &*text.to_ascii_lowercase() {
            "" | "none" => Ok(Self::None),
            "requested" => Ok(Self::Requested),
            "required" => Ok(Self::Required),
            _ => Err(TlsError::new(format!(
                "ssl.client.auth is {text:?}; it must be required, requested or none"
            ))),
        }
    }
}

impl ServerTls {
    /// Reads the settings and their files.
    pub fn new(lookup: Lookup<'_>) -> Result<Self, TlsError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let mut warnings = Vec::new();
        let Protocols { provider, versions } =
            Protocols::read(lookup, Role::Server, &mut warnings)?;
        let rules = MappingRules::parse(lookup(RULES).as_deref().unwrap_or("DEFAULT"))
            .map_err(|error| error.within(RULES))?;
        let keys = Arc::new(Keys::load(lookup, &mut warnings)?.ok_or_else(|| {
            TlsError::new("there is no key: set ssl.keystore.location, or ssl.keystore.key")
        })?);
        let trusted = load_trusted(lookup, &mut warnings)?;
        let (client_auth, has_truststore) = (ClientAuth::read(lookup)?, trusted.is_some());
        let algorithms = provider.signature_verification_algorithms;
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| TlsError::new(error.to_string()))?;
        let builder = if client_auth == ClientAuth::None {
            builder.with_no_client_auth()
        } else {
            let trusted = match trusted {
                None => load_javas_trusted(lookup, &mut warnings)?,
                some => some,
            };
            if trusted.is_none() {
                let text = "ssl.client.auth is set without a truststore: certificates of all CAs \
                            that the system trusts are accepted";
                warnings.push(text.to_owned());
            }
            let trust = Trust::new(trusted.unwrap_or_else(system_roots), algorithms);
            let verifier = ClientVerifier::new(trust, client_auth == ClientAuth::Required);
            builder.with_client_cert_verifier(Arc::new(verifier))
        };
        let mut config = builder.with_cert_resolver(keys.clone());
        config.ignore_client_order = true;
        config.send_tls13_tickets = 1;
        let config = Arc::new(config);
        let loaded = Loaded { config, keys, client_auth, has_truststore, warnings };
        Ok(Self { loaded: Reloadable::new(loaded), rules: Reloadable::new(rules) })
    }

    /// The configuration for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.loaded.get().config.clone()
    }

    /// Whether only clients with a trusted certificate are let in.
    pub fn requires_certificate(&self) -> bool {
        self.loaded.get().client_auth == ClientAuth::Required
    }

    /// The principal of a client whose handshake has succeeded with these certificates. After an
    /// error the connection must be closed.
    pub fn principal(&self, peer: Option<&[CertificateDer<'_>]>) -> Result<Principal, TlsError> {
        let Some(leaf) = peer.and_then(<[_]>::first) else { return Ok(Principal::ANONYMOUS) };
        let leaf = Certificate::parse(leaf)?;
        // A resumed session has the certificate of its first handshake, unchecked.
        leaf.check_dates(UnixTime::now()).map_err(|error| {
            TlsError::new(format!("the peer's certificate {}", problem(&error)))
        })?;
        let subject = distinguished_name(leaf.subject)?;
        let name = self.rules.get().apply(&subject).ok_or_else(|| {
            TlsError::new(format!("no rule of ssl.principal.mapping.rules applies to {subject:?}"))
        })?;
        Ok(Principal::user(name))
    }

    /// Problems that do not prevent its use, one line each.
    pub fn warnings(&self) -> Vec<String> {
        self.loaded.get().warnings.clone()
    }

    /// Gives later connections the material of `new`. Earlier sessions cannot be resumed. The
    /// mapping rules stay.
    pub fn replace(&self, new: Self) {
        self.loaded.set(new.loaded.get());
    }

    /// Whether both have the same `ssl.principal.mapping.rules`.
    pub fn has_rules_of(&self, other: &Self) -> bool {
        self.rules.get().text == other.rules.get().text
    }

    /// Takes the mapping rules of `new`. That is for the start only, as in Kafka: other rules give
    /// the same certificates other rights.
    pub fn replace_rules(&self, new: &Self) {
        self.rules.set(new.rules.get());
    }

    /// Kafka's conditions for a reload: the keys keep their subjects and alternative names, unless
    /// `ssl.allow.dn.changes` or `ssl.allow.san.changes` is set, and no truststore is added. Nor is
    /// one removed that guards the listener, since other CAs would take its place.
    pub fn check_replacement(&self, new: &Self, lookup: Lookup<'_>) -> Result<(), TlsError> {
        let allows =
            |name| non_blank(lookup, name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let (old, new) = (self.loaded.get(), new.loaded.get());
        if !old.has_truststore && new.has_truststore {
            return Err(TlsError::new("a truststore cannot be added to a running listener"));
        }
        if old.has_truststore && !new.has_truststore && new.client_auth != ClientAuth::None {
            return Err(TlsError::new("the truststore of a running listener cannot be removed"));
        }
        let (old, new) = (old.keys.leaves(), new.keys.leaves());
        let (before, after) = (subjects(&old)?, subjects(&new)?);
        let is_same = |(a, b): (&String, &String)| a.to_lowercase() == b.to_lowercase();
        if !allows("ssl.allow.dn.changes")
            && (before.len() != after.len() || !before.iter().zip(&after).all(is_same))
        {
            return Err(TlsError::new(format!(
                "the DistinguishedName changes from {before:?} to {after:?}; that needs \
                 ssl.allow.dn.changes"
            )));
        }
        let kept = alternative_names(&new)?;
        if !allows("ssl.allow.san.changes")
            && !alternative_names(&old)?.iter().all(|name| kept.contains(name))
        {
            return Err(TlsError::new(
                "the new certificate lacks SubjectAltNames of the old one; that needs \
                 ssl.allow.san.changes",
            ));
        }
        Ok(())
    }

    /// Tries a handshake with `client` in memory, without checking host names.
    pub fn check_connection(&self, client: &ClientTls) -> Result<(), TlsError> {
        let failed = |error| TlsError::new(explain(&error));
        let config = Arc::new(client.config_for_any_host());
        let client = ClientConnection::new(config, server_name("localhost")?).map_err(failed)?;
        let server = ServerConnection::new(self.config()).map_err(failed)?;
        handshake(&mut client.into(), &mut server.into()).map_err(failed)
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

fn subjects(leaves: &[Certificate<'_>]) -> Result<Vec<String>, TlsError> {
    let subjects = leaves.iter().map(|leaf| distinguished_name(leaf.subject));
    let mut subjects = subjects.collect::<Result<Vec<_>, _>>()?;
    subjects.order();
    Ok(subjects)
}

fn alternative_names<'a>(leaves: &'a [Certificate<'_>]) -> Result<Vec<&'a [u8]>, TlsError> {
    let mut names = Vec::new();
    for leaf in leaves {
        names.extend(leaf.alternative_names()?.iter().map(|name| name.encoded));
    }
    Ok(names)
}

/// Passes records between two connections until neither has any to send.
pub(super) fn handshake(
    client: &mut Connection,
    server: &mut Connection,
) -> Result<(), rustls::Error> {
    while client.wants_write() || server.wants_write() {
        transfer(client, server)?;
        transfer(server, client)?;
    }
    if client.is_handshaking() || server.is_handshaking() {
        return Err(rustls::Error::HandshakeNotComplete);
    }
    Ok(())
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let failed = |error: std::io::Error| rustls::Error::General(error.to_string());
    let mut records = Vec::new();
    from.write_tls(&mut records).map_err(failed)?;
    let mut unread = &records[..];
    while !unread.is_empty() && to.read_tls(&mut unread).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
