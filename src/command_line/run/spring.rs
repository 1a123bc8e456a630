//! The variables that give Spring Boot the CA and the login of `--sasl-ssl`. `[P]`
//!
//! Spring merges a client's settings in this order, and the last one wins: `spring.kafka.ssl`,
//! `spring.kafka.properties`, `spring.kafka.CLIENT.ssl`, `spring.kafka.CLIENT.properties`. A variable
//! can replace a setting but not remove it, so these set only what fits any other setting:
//!
//! - not `security.protocol`, since a client may use the listener without TLS;
//! - neither type nor password of the truststore, since the file fits all.

use std::fmt::Write as _;

use ottla_security::sasl::jaas::quote;

const CLIENTS: [&str; 4] = ["producer", "consumer", "admin", "streams"];

/// It also serves PLAIN, whereas the module of PLAIN does not load SCRAM.
const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// `truststore` is an absolute path.
pub fn for_clients(truststore: &str, user: &str, password: &str) -> Vec<(String, String)> {
    let jaas = format!("{MODULE} required username={} password={};", quote(user), quote(password));
    let mechanism = first_of(&property("spring.kafka", "sasl.mechanism"), "PLAIN");
    let mut all = vec![("OTTLA_SASL_SSL_TRUSTSTORE_URL".to_owned(), file_url(truststore))];
    for client in CLIENTS {
        let name = |rest| format!("SPRING_KAFKA_{}_{rest}", client.to_uppercase());
        all.push((name("SSL_TRUSTSTORELOCATION"), location(client)));
        all.push((name("PROPERTIES_SASL_MECHANISM"), mechanism.clone()));
        all.push((name("PROPERTIES_SASL_JAAS_CONFIG"), literal(&jaas)));
    }
    all
}

/// For Confluent's serializers.
pub fn for_registry(user: &str, password: &str) -> [(String, String); 2] {
    let name = |rest| format!("SPRING_KAFKA_PROPERTIES_BASIC_AUTH_{rest}");
    [
        (name("CREDENTIALS_SOURCE"), "USER_INFO".to_owned()),
        (name("USER_INFO"), literal(&format!("{user}:{password}"))),
    ]
}

/// The truststore, if the client's properties say `SASL_SSL` and have neither certificates nor a
/// bundle: Kafka and Spring refuse a location beside those.
///
/// Only Spring knows the properties, so a placeholder decides. Its name is that of the variable
/// `OTTLA_SASL_SSL_TRUSTSTORE_URL` in just that case. Otherwise it gives an empty location, which
/// Spring takes for none.
fn location(client: &str) -> String {
    let mut protocols = Vec::new();
    let mut rivals = Vec::new();
    for prefix in [&format!("spring.kafka.{client}"), "spring.kafka"] {
        protocols.extend(property(prefix, "security.protocol"));
        protocols.push(format!("{prefix}.security.protocol"));
        rivals.extend(property(prefix, "ssl.truststore.certificates"));
        rivals.push(format!("{prefix}.ssl.trust-store-certificates"));
        rivals.push(format!("{prefix}.ssl.bundle"));
    }
    format!("${{OTTLA_{}_TRUSTSTORE_URL{}:}}", first_of(&protocols, ""), first_of(&rivals, ""))
}

/// Both spellings of one of Kafka's own keys.
fn property(prefix: &str, key: &str) -> [String; 2] {
    [format!("{prefix}.properties.{key}"), format!("{prefix}.properties[{key}]")]
}

/// A placeholder for the first of these properties that is set.
fn first_of(names: &[String], default: &str) -> String {
    names.iter().rfold(default.to_owned(), |rest, name| format!("${{{name}:{rest}}}"))
}

/// Splits each `${` with an empty placeholder. Spring has an escape only since Boot 3.4.
fn literal(text: &str) -> String {
    text.replace("${", "$${ottla.nothing:}{")
}

fn file_url(path: &str) -> String {
    let mut url = "file:".to_owned();
    for byte in path.replace(std::path::MAIN_SEPARATOR, "/").bytes() {
        if byte.is_ascii_alphanumeric() || b"/:.-_".contains(&byte) {
            url.push(char::from(byte));
        } else {
            let _ = write!(url, "%{byte:02X}");
        }
    }
    url
}
