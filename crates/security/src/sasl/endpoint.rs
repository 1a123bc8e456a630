//! Where tokens and their keys come from: a file or a URL that the operator has allowed.

use std::fmt;
use std::fs::File;
use std::io::Read as _;

use ottla_types::file_url::file_of_url;

use super::login_modules::Options;
use super::{Settings, SettingsError, entries, text};

/// Maximum size of a JAAS file, a JWKS or the response of a token endpoint.
pub const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// The system property with the URLs that settings may name.
pub(super) const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// An allowed `file:`, `http:` or `https:` URL.
#[derive(Clone)]
pub struct Endpoint {
    url: String,
    tls: Options,
}

impl Endpoint {
    /// The URL in the setting `key`, if it is set. `options` are those of the JAAS entry.
    pub(super) fn from_setting(
        key: &str,
        options: &Options,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Option<Self>, SettingsError> {
        let Some(url) = text(settings, key) else { return Ok(None) };
        let mut endpoint = Self { url, tls: options.clone() };
        if !["file", "http", "https"].contains(&endpoint.scheme().as_str()) {
            return Err(SettingsError(format!("{key} must be a file:, http: or https: URL")));
        }
        if !entries(&java(ALLOWED_URLS).unwrap_or_default()).any(|one| one == endpoint.url) {
            return Err(SettingsError(format!(
                "{key}: {endpoint} is not allowed; add it to -D{ALLOWED_URLS} in KAFKA_OPTS"
            )));
        }
        endpoint.tls.retain(|key, _| key.starts_with("ssl."));
        let has_settings = !endpoint.tls.is_empty();
        endpoint.tls.extend(crate::tls::issuer_settings(java, has_settings));
        Ok(Some(endpoint))
    }

    /// The whole URL. Its query can contain secrets, so display the endpoint instead.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// A setting `ssl.…` for `https:`: an option of the JAAS entry, or one of Java's.
    pub fn tls_setting(&self, key: &str) -> Option<String> {
        self.tls.get(key).cloned()
    }

    /// True for a `file:` URL.
    pub fn is_file(&self) -> bool {
        self.scheme() == "file"
    }

    /// Reads the file of a `file:` URL.
    pub fn read_file(&self) -> Result<Vec<u8>, String> {
        let path = self.url.split_once(':').map_or("", |(_, path)| path);
        read_file(file_of_url(path.trim_prefix("//localhost")))
    }

    fn scheme(&self) -> String {
        self.url.split_once(':').map_or("", |(scheme, _)| scheme).to_ascii_lowercase()
    }
}

/// The URL without user, password and query.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.url.split('?').next().unwrap_or_default();
        match url.rsplit_once('@').filter(|_| !self.is_file()) {
            Some((_, rest)) => write!(f, "{}://{}", self.scheme(), rest.escape_debug()),
            None => write!(f, "{}", url.escape_debug()),
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads a file of at most [`MAX_DOCUMENT_BYTES`].
pub(super) fn read_file(path: &str) -> Result<Vec<u8>, String> {
    let (mut bytes, limit) = (Vec::new(), MAX_DOCUMENT_BYTES as u64 + 1);
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? {
        ..=MAX_DOCUMENT_BYTES => Ok(bytes),
        _ => Err(format!("the file has more than {MAX_DOCUMENT_BYTES} bytes")),
    }
}
