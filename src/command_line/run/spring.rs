//! Builds the environment variables that give Spring Boot the CA and the credentials of
//! `--sasl-ssl`. `[P]`
//!
//! Spring merges a client's settings in this order, and the last one wins: `spring.kafka.ssl`,
//! `spring.kafka.properties`, `spring.kafka.CLIENT.ssl`, `spring.kafka.CLIENT.properties`. A variable
//! can replace a setting but not remove it, so the variables leave these settings alone:
//!
//! - `security.protocol`, because a client may use the listener without TLS;
//! - the type and password of the truststore, because the file works with any of them.

use ottla_security::sasl::jaas::quote;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const CLIENTS: [&str; 4] = ["producer", "consumer", "admin", "streams"];

/// SCRAM's login module also works for PLAIN, but PLAIN's module does not work for SCRAM.
const LOGIN_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// Returns the variables for Spring's producers, consumers, admin clients and Kafka Streams.
/// `truststore` must be an absolute path.
pub fn for_clients(truststore: &str, user: &str, password: &str) -> Vec<(String, String)> {
    let jaas =
        format!("{LOGIN_MODULE} required username={} password={};", quote(user), quote(password));
    let mechanism = first_of(&property_names("spring.kafka", "sasl.mechanism"), "PLAIN");
    let mut all = vec![("OTTLA_SASL_SSL_TRUSTSTORE_URL".to_owned(), file_url(truststore))];
    for client in CLIENTS {
        let name = |rest| format!("SPRING_KAFKA_{}_{rest}", client.to_uppercase());
        all.push((name("SSL_TRUSTSTORELOCATION"), truststore_location(client)));
        all.push((name("PROPERTIES_SASL_MECHANISM"), mechanism.clone()));
        all.push((name("PROPERTIES_SASL_JAAS_CONFIG"), escape_placeholders(&jaas)));
    }
    all
}

/// Returns the variables that give Confluent's serializers the credentials for the registry.
pub fn for_registry(user: &str, password: &str) -> [(String, String); 2] {
    let name = |rest| format!("SPRING_KAFKA_PROPERTIES_BASIC_AUTH_{rest}");
    [
        (name("CREDENTIALS_SOURCE"), "USER_INFO".to_owned()),
        (name("USER_INFO"), escape_placeholders(&format!("{user}:{password}"))),
    ]
}

/// Returns a placeholder that Spring resolves to the truststore if the client's properties say
/// `SASL_SSL` and have neither certificates nor a bundle. Kafka and Spring refuse a location in
/// addition to either of them.
///
/// Only Spring knows the properties, so a placeholder decides. Its name is that of the variable
/// `OTTLA_SASL_SSL_TRUSTSTORE_URL` in just that case. Otherwise it gives an empty location, which
/// Spring takes for none.
fn truststore_location(client: &str) -> String {
    let mut protocols = Vec::new();
    let mut conflicting_keys = Vec::new();
    for prefix in [&format!("spring.kafka.{client}"), "spring.kafka"] {
        protocols.extend(property_names(prefix, "security.protocol"));
        protocols.push(format!("{prefix}.security.protocol"));
        conflicting_keys.extend(property_names(prefix, "ssl.truststore.certificates"));
        conflicting_keys.push(format!("{prefix}.ssl.trust-store-certificates"));
        conflicting_keys.push(format!("{prefix}.ssl.bundle"));
    }
    format!(
        "${{OTTLA_{}_TRUSTSTORE_URL{}:}}",
        first_of(&protocols, ""),
        first_of(&conflicting_keys, "")
    )
}

/// Returns the two ways to write one of Kafka's own keys in Spring's properties.
fn property_names(prefix: &str, key: &str) -> [String; 2] {
    [format!("{prefix}.properties.{key}"), format!("{prefix}.properties[{key}]")]
}

/// Returns a placeholder that Spring resolves to the first of these properties that is set.
fn first_of(names: &[String], default: &str) -> String {
    names.iter().rfold(default.to_owned(), |rest, name| format!("${{{name}:{rest}}}"))
}

/// Keeps Spring from reading `${` in the text as a placeholder, by splitting it with an empty one.
/// Spring has an escape character only since Boot 3.4.
fn escape_placeholders(text: &str) -> String {
    text.replace("${", "$${ottla.nothing:}{")
}

/// Returns the `file:` URL of a path, with special characters percent-encoded.
fn file_url(path: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b':').remove(b'.').remove(b'-').remove(b'_');
    format!("file:{}", utf8_percent_encode(&path.replace(std::path::MAIN_SEPARATOR, "/"), ESCAPED))
}
