//! Loads the key store and the truststore that the settings name.
//!
//! The first bytes of a file decide its format, not `ssl.*.type`: Java reads PKCS12 under the type
//! JKS and the other way round, and many files named `.jks` are PKCS12.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;
use super::explain::problem;
use super::names::distinguished_name;
use super::{Lookup, TlsError, encryption, java, jks, non_blank, pem, pkcs12};

/// Maximum size of a store. All public CAs together take a twentieth of it.
const MAX_FILE_BYTES: u64 = 4 << 20;

const KEY_STORE: &str = "ssl.keystore.location";
const KEY_FILE: &str = "ottla.ssl.key.location";
const TRUSTSTORE: &str = "ssl.truststore.location";
const TRUSTED: &str = "ssl.truststore.certificates";

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// What a store holds.
#[derive(Default)]
pub struct Contents {
    pub keys: Vec<KeyEntry>,
    pub trusted: Vec<CertificateDer<'static>>,
}

pub struct KeyEntry {
    pub key: StoredKey,
    /// The key's own certificate comes first.
    pub chain: Vec<CertificateDer<'static>>,
}

/// A private key as it is stored. A truststore's keys are never decrypted.
pub enum StoredKey {
    Plain(PrivateKeyDer<'static>),
    /// An EncryptedPrivateKeyInfo.
    Pkcs8(Vec<u8>),
    /// The same with the cipher of JKS.
    Jks(Vec<u8>),
}

pub fn wrong_store_password() -> TlsError {
    TlsError::new("the store's password is wrong, or the file was altered")
}

/// The keys of a key store, at least one.
#[derive(Debug)]
pub struct Keys(Vec<Arc<CertifiedKey>>);

impl Keys {
    /// `None` if no key store is set.
    pub fn load(lookup: Lookup<'_>, warnings: &mut Vec<String>) -> Result<Option<Self>, TlsError> {
        const KEY: &str = "ssl.keystore.key";
        const CHAIN: &str = "ssl.keystore.certificate.chain";
        let store_password = lookup("ssl.keystore.password");
        let mut key_file = non_blank(lookup, KEY_FILE);
        let (place, entries) = match [KEY_STORE, KEY, CHAIN].map(|name| non_blank(lookup, name)) {
            [None, None, None] if key_file.is_none() => return Ok(None),
            [None, None, None] => {
                return Err(TlsError::new(format!("{KEY_FILE} needs certificates in {KEY_STORE}")));
            }
            [Some(path), None, None] => {
                let place = format!("{KEY_STORE} {path:?}");
                let entries = key_entries(&path, store_password.as_deref(), &mut key_file);
                (place.clone(), entries.map_err(|error| error.within(&place))?)
            }
            [None, Some(key), Some(chain)] => {
                let key = pem::key(&key).map_err(|error| error.within(KEY))?;
                let chain = pem::certificates(&chain).map_err(|error| error.within(CHAIN))?;
                (KEY.to_owned(), vec![KeyEntry { key, chain }])
            }
            _ => {
                return Err(TlsError::new(format!("set either {KEY_STORE}, or {KEY} and {CHAIN}")));
            }
        };
        // No error: one listener can have a store of its own, and inherit the key file of others.
        warnings.extend(key_file.map(|_| format!("{KEY_FILE} has no effect: {place} has a key")));
        let password = lookup("ssl.key.password").or(store_password);
        let keys = entries.into_iter().map(|entry| certified(entry, password.as_deref()));
        let keys = Self(keys.collect::<Result<_, _>>().map_err(|error| error.within(&place))?);
        let certificates = keys.0.iter().flat_map(|key| &key.cert);
        warnings.extend(certificates.filter_map(|it| date_warning(&place, it)));
        Ok(Some(keys))
    }

    /// The certificate of each key.
    pub fn leaves(&self) -> Vec<Certificate<'_>> {
        self.0.iter().filter_map(|key| Certificate::parse(key.cert.first()?).ok()).collect()
    }

    fn signing_with(
        &self,
        schemes: &[SignatureScheme],
    ) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some())
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.signing_with(hello.signature_schemes()).next().or_else(|| self.0.first()).cloned()
    }
}

/// As Java does, a client offers only a certificate from a CA that the server names.
impl ResolvesClientCert for Keys {
    fn resolve(&self, trusted: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |certificate: &CertificateDer<'_>| {
            Certificate::parse(certificate).is_ok_and(|parsed| {
                trusted.contains(&parsed.issuer.encoded)
                    || trusted.contains(&parsed.subject.encoded)
            })
        };
        let mut keys = self.signing_with(schemes);
        keys.find(|key| trusted.is_empty() || key.cert.iter().any(is_named)).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Takes `key_file` if the store has only certificates.
fn key_entries(
    path: &str,
    password: Option<&str>,
    key_file: &mut Option<String>,
) -> Result<Vec<KeyEntry>, TlsError> {
    let bytes = read_file(path)?;
    if let Some(text) = pem_text(&bytes) {
        let key = match key_file.take_if(|_| !pem::has_key(&text)) {
            Some(path) => read_file(&path)
                .and_then(|bytes| pem::key(&String::from_utf8_lossy(&bytes)))
                .map_err(|error| error.within(&format!("{KEY_FILE} {path:?}")))?,
            None => pem::key(&text)?,
        };
        return Ok(vec![KeyEntry { key, chain: pem::certificates(&text)? }]);
    }
    let keys = read_binary(&bytes, password)?.keys;
    if password.is_none() {
        return Err(TlsError::new("ssl.keystore.password is not set"));
    }
    if keys.is_empty() {
        return Err(TlsError::new("the store has no private key with a certificate"));
    }
    Ok(keys)
}

/// rustls's own comparison of key and certificate refuses version 1.
fn certified(entry: KeyEntry, password: Option<&str>) -> Result<Arc<CertifiedKey>, TlsError> {
    let password =
        password.ok_or_else(|| TlsError::new("the key is encrypted: set ssl.key.password"));
    let key = match entry.key {
        StoredKey::Plain(key) => key,
        StoredKey::Pkcs8(bytes) => encryption::decrypt_key(&bytes, password?)?,
        StoredKey::Jks(bytes) => jks::decrypt_key(&bytes, password?)?,
    };
    let key = any_supported_type(&key).map_err(|_| {
        TlsError::new(
            "the key is not supported; use RSA with 2048 to 8192 bits, EC with P-256, P-384 or \
             P-521, or Ed25519",
        )
    })?;
    let leaf = entry.chain.first().ok_or_else(|| TlsError::new("a key has no certificate"))?;
    let certified_key = Certificate::parse(leaf)?.public_key;
    if key.public_key().is_some_and(|public| public.as_ref() != certified_key) {
        return Err(TlsError::new("the private key does not belong to the first certificate"));
    }
    Ok(Arc::new(CertifiedKey::new(entry.chain, key)))
}

/// The certificates of the truststore; `None` if none is set.
pub fn load_trusted(
    lookup: Lookup<'_>,
    warnings: &mut Vec<String>,
) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
    let password = lookup("ssl.truststore.password");
    let (place, trusted) = match [TRUSTSTORE, TRUSTED].map(|name| non_blank(lookup, name)) {
        [None, None] => return Ok(None),
        [Some(path), None] => {
            (format!("{TRUSTSTORE} {path:?}"), trusted_in_file(&path, password.as_deref()))
        }
        [None, Some(text)] => (TRUSTED.to_owned(), pem::certificates(&text)),
        _ => return Err(TlsError::new(format!("set either {TRUSTSTORE} or {TRUSTED}"))),
    };
    checked(&place, trusted, warnings).map(Some)
}

/// The certificates of Java's truststore, which counts if Kafka's is not set. Java replaces a file
/// that it cannot read by its public CAs; here that is an error.
pub fn load_javas_trusted(
    lookup: Lookup<'_>,
    warnings: &mut Vec<String>,
) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
    let Some(path) = lookup(java::TRUST_STORE) else { return Ok(None) };
    let password = lookup(java::TRUST_STORE_PASSWORD).filter(|password| !password.is_empty());
    let place = format!("{} {path:?}", java::TRUST_STORE);
    checked(&place, trusted_in_file(&path, password.as_deref()), warnings).map(Some)
}

fn checked(
    place: &str,
    trusted: Result<Vec<CertificateDer<'static>>, TlsError>,
    warnings: &mut Vec<String>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let trusted = trusted.map_err(|error| error.within(place))?;
    let unreadable = trusted.iter().filter(|it| Certificate::parse(it).is_err()).count();
    if unreadable > 0 {
        warnings.push(format!("{place}: {unreadable} malformed certificates are not trusted"));
    }
    if trusted.is_empty() {
        warnings.push(format!(
            "{place}: nobody is trusted. A PKCS12 truststore needs its password, and certificates \
             that were added by keytool"
        ));
    }
    Ok(trusted)
}

/// A hash of the stores' files, which changes when one of them does; `None` if there is no file.
pub fn fingerprint(lookup: Lookup<'_>) -> Option<Vec<u8>> {
    let trust = match non_blank(lookup, TRUSTSTORE).or_else(|| non_blank(lookup, TRUSTED)) {
        Some(_) => TRUSTSTORE,
        None => java::TRUST_STORE,
    };
    let paths = [KEY_STORE, KEY_FILE, trust].map(|name| non_blank(lookup, name));
    let mut hash = Context::new(&SHA256);
    for path in paths.iter().flatten() {
        let bytes = read_file(path).unwrap_or_default();
        hash.update(&bytes.len().to_be_bytes());
        hash.update(&bytes);
    }
    paths.iter().any(Option::is_some).then(|| hash.finish().as_ref().to_vec())
}

/// The CAs that the operating system trusts.
#[cfg(not(target_os = "macos"))]
pub fn system_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// The CAs that come with macOS, without those of the keychain.
#[cfg(target_os = "macos")]
pub fn system_roots() -> Vec<CertificateDer<'static>> {
    trusted_in_file("/etc/ssl/cert.pem", None).unwrap_or_default()
}

/// The certificate of a key counts as trusted, but not the rest of its chain.
fn trusted_in_file(
    path: &str,
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read_file(path)?;
    if let Some(text) = pem_text(&bytes) {
        return pem::certificates(&text);
    }
    let Contents { keys, mut trusted } = read_binary(&bytes, password)?;
    trusted.extend(keys.into_iter().filter_map(|entry| entry.chain.into_iter().next()));
    Ok(trusted)
}

fn pem_text(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    (!bytes.contains(&0) && text.contains(pem::BEGIN)).then(|| text.into_owned())
}

fn read_binary(bytes: &[u8], password: Option<&str>) -> Result<Contents, TlsError> {
    match bytes {
        _ if bytes.starts_with(&jks::MAGIC) => jks::read(bytes, password),
        _ if bytes.starts_with(&JCEKS_MAGIC) => Err(TlsError::new(
            "JCEKS is not supported; convert it: keytool -importkeystore -deststoretype PKCS12",
        )),
        [0x30, ..] => pkcs12::read(bytes, password),
        [] => Err(TlsError::new("the file is empty")),
        _ => Err(TlsError::new("the file is not JKS, PKCS12 or PEM")),
    }
}

/// A client can name the path in AlterConfigs: a pipe or device must not block or flood the node.
pub fn read_file(path: &str) -> Result<Vec<u8>, TlsError> {
    let read = || {
        let metadata = fs::metadata(path)?;
        if !metadata.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        if metadata.len() > MAX_FILE_BYTES {
            return Err(io::Error::other(format!("it has more than {MAX_FILE_BYTES} bytes")));
        }
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(|error| TlsError::new(format!("cannot read the file: {error}")))
}

fn date_warning(place: &str, certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = Certificate::parse(certificate).ok()?;
    let error = parsed.check_dates(UnixTime::now()).err()?;
    let subject = distinguished_name(parsed.subject).ok()?;
    Some(format!("{place}: the certificate of {subject:?} {}", problem(&error)))
}
