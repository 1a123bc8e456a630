//! The TLS versions and cipher suites that the settings allow. `[P]`

use std::sync::Arc;

use ottla_types::JavaTrim as _;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::certificate::Role;
use super::{Lookup, TlsError, java, non_blank};

/// Kafka's own engines; the second only adds to its log.
const ENGINE_FACTORIES: [&str; 2] = [
    "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
    "org.apache.kafka.common.security.ssl.CommonNameLoggingSslEngineFactory",
];

const SUITES: &str = "ssl.cipher.suites";

pub struct Protocols {
    pub provider: Arc<CryptoProvider>,
    pub versions: Vec<&'static SupportedProtocolVersion>,
}

impl Protocols {
    pub fn read(
        lookup: Lookup<'_>,
        role: Role,
        warnings: &mut Vec<String>,
    ) -> Result<Self, TlsError> {
        java::check(lookup)?;
        if let Some(class) = non_blank(lookup, "ssl.engine.factory.class")
            && !ENGINE_FACTORIES.contains(&&*class)
        {
            let text =
                format!("ssl.engine.factory.class is {class:?}; Java classes cannot be loaded");
            return Err(TlsError::new(text));
        }
        let mut provider = aws_lc_rs::default_provider();
        let option = if role == Role::Client { java::CLIENT_SUITES } else { java::SERVER_SUITES };
        let named =
            [SUITES, option].into_iter().find_map(|key| Some((key, non_blank(lookup, key)?)));
        if let Some((key, names)) = &named {
            provider.cipher_suites = cipher_suites(key, names, &provider.cipher_suites, warnings);
        }
        let mut versions = versions(lookup, role, warnings)?;
        versions.retain(|version| provider.cipher_suites.iter().any(|it| it.version() == *version));
        if versions.is_empty() {
            return Err(TlsError::new(format!(
                "{} has no supported suite for ssl.enabled.protocols; supported are those of TLS \
                 1.3, and ECDHE with AES-GCM or ChaCha20",
                named.map_or(SUITES, |(key, _)| key)
            )));
        }
        Ok(Self { provider: Arc::new(provider), versions })
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::java_trim).filter(|item| !item.is_empty())
}

fn versions(
    lookup: Lookup<'_>,
    role: Role,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    const ENABLED: &str = "ssl.enabled.protocols";
    let names = non_blank(lookup, ENABLED).unwrap_or_else(|| "TLSv1.2,TLSv1.3".to_owned());
    let mut versions = Vec::new();
    for name in items(&names) {
        match name {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => {
                warnings.push(format!("{ENABLED}: {name} is not supported and stays disabled"));
            }
            _ => return Err(TlsError::new(format!("{ENABLED}: {name:?} is no version of TLS"))),
        }
    }
    if versions.is_empty() {
        return Err(TlsError::new(format!("{ENABLED} must have TLSv1.2 or TLSv1.3")));
    }
    let option = if role == Role::Client { java::CLIENT_PROTOCOLS } else { java::SERVER_PROTOCOLS };
    if let Some(allowed) = non_blank(lookup, option) {
        let name = |version| if version == &TLS13 { "TLSv1.3" } else { "TLSv1.2" };
        versions.retain(|version| items(&allowed).any(|it| it == name(*version)));
        if versions.is_empty() {
            return Err(TlsError::new(format!("{option} has no supported version of {ENABLED}")));
        }
    }
    let preferred = non_blank(lookup, "ssl.protocol").unwrap_or_default();
    match &*preferred.to_ascii_uppercase() {
        "TLSV1.2" if role == Role::Client && versions.contains(&&TLS12) => versions = vec![&TLS12],
        "" | "TLS" | "SSL" | "TLSV1.3" | "TLSV1.2" | "TLSV1.1" | "TLSV1" | "SSLV3" => {}
        _ => {
            return Err(TlsError::new(format!("ssl.protocol: {preferred:?} is no version of TLS")));
        }
    }
    Ok(versions)
}

/// The named suites, in the order of their names.
fn cipher_suites(
    key: &str,
    names: &str,
    supported: &[SupportedCipherSuite],
    warnings: &mut Vec<String>,
) -> Vec<SupportedCipherSuite> {
    let standard_name = |suite: &SupportedCipherSuite| {
        suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
    };
    let (mut suites, mut unknown) = (Vec::new(), Vec::new());
    for name in items(names) {
        match supported.iter().find(|suite| standard_name(suite) == name) {
            Some(suite) => suites.push(*suite),
            None => unknown.push(name),
        }
    }
    if !unknown.is_empty() {
        warnings.push(format!("{key}: {unknown:?} are not supported and stay disabled"));
    }
    suites
}
