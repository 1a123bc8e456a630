//! A server's certificate from a CA of its own, for development.
//!
//! The CA signs once, and its key is dropped. So whoever trusts it trusts this server and no other.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::UnixTime;

use super::names::check_host;
use super::stores::Keys;
use super::{TlsError, pem, pkcs12, server_name};

const DAY: u64 = 86_400;

/// The clock of a virtual machine can be behind.
const BACKDATED: Duration = Duration::from_secs(7 * DAY);

/// macOS refuses a server's certificate that is valid for more than 825 days.
const LIFETIME: Duration = Duration::from_secs(800 * DAY);

/// Only a start renews a certificate, so it must last for a while after one.
const MIN_REMAINING: Duration = Duration::from_secs(30 * DAY);

/// A key, its certificate and that of the CA. They are one text, so that they are replaced together.
pub struct GeneratedStore(String);

impl GeneratedStore {
    /// For these host names and addresses. `now` is the time since the epoch.
    pub fn new(hosts: &[String], now: Duration) -> Result<Self, TlsError> {
        generate(hosts, now).map(Self).map_err(|error| TlsError::new(error.to_string()))
    }

    /// An earlier store, or why it does not serve these hosts any more.
    pub fn reuse(text: String, hosts: &[String], now: Duration) -> Result<Self, TlsError> {
        let lookup = |key: &str| {
            let is_part = matches!(key, "ssl.keystore.key" | "ssl.keystore.certificate.chain");
            is_part.then(|| text.clone())
        };
        let keys = Keys::load(&lookup, &mut Vec::new()).ok().flatten();
        let has_ca = pem::certificates(&text).is_ok_and(|chain| chain.len() == 2);
        let leaves = keys.as_ref().filter(|_| has_ca).map_or_default(Keys::leaves);
        let leaf = leaves.first().ok_or_else(|| TlsError::new("it is damaged"))?;
        for time in [now, now + MIN_REMAINING] {
            leaf.check_dates(UnixTime::since_unix_epoch(time))
                .map_err(|_| TlsError::new("it is not valid for the next 30 days"))?;
        }
        for host in hosts {
            check_host(leaf, &server_name(host)?)
                .map_err(|_| TlsError::new(format!("it is not valid for {host}")))?;
        }
        Ok(Self(text))
    }

    /// The key store, in PEM.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// The CA's certificate alone, in PEM.
    pub fn ca(&self) -> &str {
        const END: &str = "-----END CERTIFICATE-----";
        let last = self.0.rfind("-----BEGIN CERTIFICATE").map_or("", |start| &self.0[start..]);
        last.split_inclusive(END).next().unwrap_or_default()
    }

    /// The same in PKCS12, for any password.
    pub fn truststore(&self) -> Result<Vec<u8>, TlsError> {
        pkcs12::truststore(self.ca())
    }
}

fn generate(hosts: &[String], now: Duration) -> Result<String, rcgen::Error> {
    let now = date_time_ymd(1970, 1, 1) + now;
    let parameters = |name: &str, hosts: &[String]| {
        let mut all = CertificateParams::new(hosts)?;
        all.distinguished_name.push(DnType::CommonName, name);
        all.not_before = now - BACKDATED;
        all.not_after = now + LIFETIME;
        // Python 3.13 requires this, and the key usage of a CA.
        all.use_authority_key_identifier_extension = true;
        Ok::<_, rcgen::Error>(all)
    };
    let mut ca = parameters("Ottla development CA", &[])?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;

    let mut server = parameters("Ottla", hosts)?;
    server.is_ca = IsCa::ExplicitNoCa;
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate()?;
    Ok([key.serialize_pem(), server.signed_by(&key, &ca)?.pem(), ca.pem()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 20_000;

    fn day(number: u64) -> Duration {
        Duration::from_secs(number * DAY)
    }

    #[test]
    fn the_truststore_has_only_the_ca_whatever_the_password() {
        let store = GeneratedStore::new(&["localhost".into()], day(NOW)).unwrap();
        for password in [None, Some(""), Some("changeit")] {
            let contents = pkcs12::read(&store.truststore().unwrap(), password).unwrap();
            assert_eq!(contents.trusted, pem::certificates(store.ca()).unwrap());
            assert!(contents.keys.is_empty());
        }
    }

    #[test]
    fn a_store_is_reused_while_it_is_whole_and_valid_for_all_hosts() {
        let hosts = ["localhost", "::1", "my_Kafka"].map(String::from);
        let store = GeneratedStore::new(&hosts, day(NOW)).unwrap();
        let is_reused = |text: &str, hosts: &[String], today| {
            GeneratedStore::reuse(text.to_owned(), hosts, day(today)).is_ok()
        };
        let text = store.text();
        let by_day = [NOW - 8, NOW - 1, NOW + 769, NOW + 771].map(|it| is_reused(text, &hosts, it));
        assert_eq!(by_day, [false, true, true, false]);
        assert!(is_reused(text, &hosts[..1], NOW) && !is_reused(text, &["other".into()], NOW));
        for (end, _) in text.trim_end().match_indices('\n') {
            assert!(!is_reused(&text[..end], &hosts, NOW), "cut at {end}");
        }
    }
}
