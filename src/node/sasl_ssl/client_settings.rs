//! The texts of the files with which clients reach the listener of `--sasl-ssl`. `[P]`

use ottla_security::sasl::jaas::quote;

use super::SaslSsl;

const HEAD: &str = "# Ottla overwrites this file at every startup. Edit a copy.\n";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

pub struct ClientSettings<'a> {
    pub listener: &'a SaslSsl,
    pub user: &'a str,
    pub password: &'a str,
    /// In PEM.
    pub ca: &'a str,
    pub registry: Option<String>,
    pub registry_has_same_ca: bool,
}

impl ClientSettings<'_> {
    /// PLAIN, because clients disagree about SCRAM with characters outside of ASCII.
    fn shared(&self) -> Vec<(&'static str, String)> {
        vec![
            ("bootstrap.servers", self.listener.bootstrap_servers.clone()),
            ("security.protocol", "SASL_SSL".into()),
            ("sasl.mechanism", "PLAIN".into()),
            // Not the default before librdkafka 2.
            ("ssl.endpoint.identification.algorithm", "https".into()),
        ]
    }

    /// It contains the CA, so a copy works anywhere.
    pub fn for_java(&self) -> String {
        let Self { user, password, ca, .. } = *self;
        let jaas =
            format!("{MODULE} required username={} password={};", quote(user), quote(password));
        let mut all = self.shared();
        all.push(("sasl.jaas.config", jaas));
        all.push(("ssl.truststore.type", "PEM".into()));
        all.push(("ssl.truststore.certificates", ca.into()));
        if let Some(url) = &self.registry {
            all.push(("schema.registry.url", url.clone()));
            all.push(("basic.auth.credentials.source", "USER_INFO".into()));
            all.push(("basic.auth.user.info", format!("{user}:{password}")));
            if self.registry_has_same_ca {
                all.push(("schema.registry.ssl.truststore.type", "PEM".into()));
                all.push(("schema.registry.ssl.truststore.certificates", ca.into()));
            }
        }
        lines(&all, escaped_for_java)
    }

    /// Without the registry: librdkafka refuses keys that it does not know.
    pub fn for_librdkafka(&self) -> String {
        let mut all = self.shared();
        all.push(("sasl.username", self.user.into()));
        all.push(("sasl.password", self.password.into()));
        all.push(("ssl.ca.location", self.listener.ca_file.display().to_string()));
        lines(&all, str::to_owned)
    }
}

fn lines(settings: &[(&str, String)], escape: fn(&str) -> String) -> String {
    let lines = settings.iter().map(|(key, value)| format!("{key}={}\n", escape(value)));
    format!("{HEAD}{}", String::from_iter(lines))
}

/// Unlike `properties::write`, it gives ASCII, since Kafka's tools read Latin-1 and others UTF-8. And
/// it leaves `:` and `=` alone, since people copy these values into other files.
fn escaped_for_java(value: &str) -> String {
    let escaped = value.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(b'\n') => "\\n".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    escaped.collect()
}
