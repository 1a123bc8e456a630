//! A certificate authority for tests, which hands out `ssl.*` settings.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// A CA with a new key. All have the same name.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Self {
        let mut params = params("Test CA", &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// The settings of a truststore with this CA.
    pub fn trust(&self) -> Vec<(String, String)> {
        vec![
            ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
            ("ssl.truststore.certificates".to_owned(), self.0.pem()),
        ]
    }

    /// [`Self::trust`], and a key store for `CN=name`, as a client or as a server on loopback.
    pub fn settings(&self, name: &str) -> Vec<(String, String)> {
        let key = KeyPair::generate().unwrap();
        let params = params(name, &["localhost", "127.0.0.1", "::1"]);
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let mut settings = self.trust();
        settings.extend([
            ("ssl.keystore.type".to_owned(), "PEM".to_owned()),
            ("ssl.keystore.key".to_owned(), key.serialize_pem()),
            ("ssl.keystore.certificate.chain".to_owned(), certificate.pem()),
        ]);
        settings
    }
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Looks settings up by name; the last one of a name wins.
pub fn lookup(settings: &[(String, String)]) -> impl Fn(&str) -> Option<String> {
    |name| settings.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.clone())
}
