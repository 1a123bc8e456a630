//! Translates librdkafka's settings into Java's.
//!
//! Clients of both kinds can share a file. If it has a setting in both spellings, Java's key wins and
//! librdkafka's key is treated like any other unused setting.

use std::collections::BTreeMap;

use ottla_records::compression::Codec;
use ottla_security::sasl::jaas::quote;
use ottla_types::{JavaTrim as _, SortedMap};

type Settings = BTreeMap<String, String>;

/// The key of the Java setting that holds the SASL credentials.
pub const JAAS: &str = "sasl.jaas.config";
const REGISTRY_PREFIX: &str = "schema.registry.";
const CA_FILE: &str = "ssl.ca.location";
const TRUSTED: &str = "ssl.truststore.certificates";

/// Each row has a key of librdkafka and the Java key with the same meaning.
const KEYS: [(&str, &str); 17] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    (CA_FILE, "ssl.truststore.location"),
    ("ssl.ca.pem", TRUSTED),
    ("ssl.certificate.location", "ssl.keystore.location"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ottla.ssl.key.location"),
    ("ssl.key.pem", "ssl.keystore.key"),
    ("request.required.acks", "acks"),
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.max.bytes", "max.request.size"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
];

/// Each row lists the Java keys for one store: first the trust store, then the key store. If the
/// settings have any key of a row, librdkafka's keys for that store are not translated.
const STORE_KEYS: [&[&str]; 2] = [
    &["ssl.truststore.location", TRUSTED],
    &[
        "ssl.keystore.location",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ottla.ssl.key.location",
    ],
];

/// Each row has a key, a value that only librdkafka knows, and the Java value with the same meaning.
const VALUES: [(&str, &str, &str); 7] = [
    ("auto.offset.reset", "smallest", "earliest"),
    ("auto.offset.reset", "beginning", "earliest"),
    ("auto.offset.reset", "largest", "latest"),
    ("auto.offset.reset", "end", "latest"),
    ("auto.offset.reset", "error", "none"),
    ("ssl.endpoint.identification.algorithm", "none", ""),
    // Both mean the system's CAs.
    (CA_FILE, "probe", ""),
];

/// A `Translated` is the value that librdkafka's settings give to one Java key.
#[derive(Clone)]
pub struct Translated {
    /// The value is in the form that Java's clients expect.
    pub value: String,
    /// These keys of librdkafka count as used when the value is read.
    pub sources: Vec<String>,
}

/// Returns the values that librdkafka's keys give to the Java keys that `settings` lacks.
///
/// Values that only librdkafka knows, such as `auto.offset.reset=smallest`, are rewritten in place.
pub fn translate(settings: &mut Settings) -> SortedMap<String, Translated> {
    let mut all = SortedMap::new();
    // `add-controller` takes the file of a node, where `message.max.bytes` has another meaning.
    if settings.contains_key("process.roles") {
        return all;
    }
    normalize_case(settings);
    add_scheme_to_token_url(settings);
    for prefix in ["", REGISTRY_PREFIX] {
        let named = |key: &str| format!("{prefix}{key}");
        for (key, librdkafka_value, java_value) in VALUES {
            if let Some(value) = settings
                .get_mut(&named(key))
                .filter(|it| it.java_trim().eq_ignore_ascii_case(librdkafka_value))
            {
                java_value.clone_into(value);
            }
        }
        for (librdkafka_key, java_key) in KEYS {
            let Some(value) = settings
                .get(&named(librdkafka_key))
                .filter(|it| is_safe_to_use(java_key, it.java_trim()))
            else {
                continue;
            };
            let mut keys_of_same_store =
                STORE_KEYS.iter().filter(|it| it.contains(&java_key)).flat_map(|it| it.iter());
            if keys_of_same_store.any(|key| settings.contains_key(&named(key))) {
                continue;
            }
            let (key, value) =
                match (librdkafka_key == CA_FILE).then(|| certificates_in(value)).flatten() {
                    Some(certificates) => (TRUSTED, certificates),
                    None => (java_key, value.clone()),
                };
            all.insert(named(key), Translated { value, sources: vec![named(librdkafka_key)] });
        }
    }
    all.extend(jaas_config(settings).map(|entry| (JAAS.to_owned(), entry)));
    all.retain(|key, _| !settings.contains_key(key));
    all
}

/// Puts values into the letter case that Java expects, for the keys whose readers compare exactly.
fn normalize_case(settings: &mut Settings) {
    for (key, value) in settings {
        match key.as_str() {
            "sasl.mechanism" | "sasl.mechanisms" => value.make_ascii_uppercase(),
            "request.required.acks" | "compression.codec" => value.make_ascii_lowercase(),
            // The duration after `by_duration:` keeps its case.
            "auto.offset.reset" => {
                let end = value.find(':').unwrap_or(value.len());
                value[..end].make_ascii_lowercase();
            }
            _ => {}
        }
    }
}

/// librdkafka fetches tokens with curl, which takes a URL without a scheme to mean `http://`.
fn add_scheme_to_token_url(settings: &mut Settings) {
    if uses_oidc(settings)
        && let Some(url) = settings.get_mut("sasl.oauthbearer.token.endpoint.url")
        && !url.contains("://")
        && !url.java_trim().is_empty()
        && !url.java_trim().starts_with("file:")
    {
        *url = format!("http://{}", url.java_trim());
    }
}

/// Returns false for a value that could make a command fail or lose a record which the defaults
/// would deliver. For the same reason, [`KEYS`] leaves out librdkafka's limits on retries.
fn is_safe_to_use(key: &str, value: &str) -> bool {
    let is_at_least = |min| value.parse::<i32>().is_ok_and(|it| it >= min);
    match key {
        "acks" => matches!(value, "all" | "-1"),
        "compression.type" => Codec::ALL.iter().any(|it| it.name() == value),
        "max.request.size" => is_at_least(1 << 20),
        // Longer waits could reach a timeout.
        "linger.ms" => value.parse().is_ok_and(|millis: f32| (0.0..=1000.0).contains(&millis)),
        "fetch.max.wait.ms" => is_at_least(0) && !is_at_least(1001),
        "max.in.flight.requests.per.connection" | "max.partition.fetch.bytes" => is_at_least(1),
        _ => true,
    }
}

/// Returns the certificates in a directory as PEM text, or `None` if the path is not a directory.
/// Like OpenSSL, it reads only the files that are named after a hash, such as `5ed36f99.0`.
fn certificates_in(directory: &str) -> Option<String> {
    let paths = std::fs::read_dir(directory.java_trim()).ok()?.flatten().map(|it| it.path());
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let hashed =
        paths.filter(|it| it.extension().and_then(|it| it.to_str()).is_some_and(is_number));
    let texts = Vec::from_iter(hashed.filter_map(|it| std::fs::read_to_string(it).ok()));
    // An empty value would make the client trust the system's CAs.
    Some(texts.join("\n")).filter(|it| !it.java_trim().is_empty())
}

/// Builds the value of `sasl.jaas.config` from librdkafka's SASL settings.
fn jaas_config(settings: &Settings) -> Option<Translated> {
    let mut sources = Vec::new();
    let mut read = |key: &str| {
        sources.push(key.to_owned());
        settings.get(key).map(|it| it.java_trim())
    };
    let mut options = Vec::new();
    let module = if uses_oidc(settings) {
        read("sasl.oauthbearer.method");
        for extension in
            read("sasl.oauthbearer.extensions").unwrap_or_default().split_terminator(',')
        {
            let (name, value) = extension.split_once('=').unwrap_or((extension, ""));
            options.push((format!("extension_{}", name.trim()), value.trim()));
        }
        let file = read("https.ca.location").filter(|it| *it != "probe");
        options.extend(file.map(|it| ("ssl.truststore.location".to_owned(), it)));
        options.extend(read("https.ca.pem").map(|it| (TRUSTED.to_owned(), it)));
        "oauthbearer.OAuthBearerLoginModule"
    } else {
        options.push(("username".to_owned(), read("sasl.username")?));
        options.push(("password".to_owned(), read("sasl.password")?));
        // SCRAM also takes its credentials from this module.
        "plain.PlainLoginModule"
    };
    let options = options.iter().map(|(name, value)| format!(" {}={}", quote(name), quote(value)));
    let options = String::from_iter(options);
    Some(Translated {
        value: format!("org.apache.kafka.common.security.{module} required{options};"),
        sources,
    })
}

/// Returns true if the settings ask for librdkafka's way to fetch OAuth tokens from an issuer.
pub fn uses_oidc(settings: &Settings) -> bool {
    settings
        .get("sasl.oauthbearer.method")
        .is_some_and(|it| it.java_trim().eq_ignore_ascii_case("oidc"))
}

/// Doubles the backslashes in the values of librdkafka's keys, so that Java's parser keeps them.
/// librdkafka's files have no escapes, so a backslash in a password or a path is a literal one.
pub fn escape_backslashes(text: &str) -> String {
    let escaped = text.split_inclusive(['\n', '\r']).map(|line| {
        let key = line.split_once('=').map_or("", |(key, _)| key.trim());
        let key = key.trim_prefix(REGISTRY_PREFIX);
        // A certificate fits into one line only with `\n`.
        let is_literal = ["sasl.username", "sasl.password", "https.ca.location"].contains(&key)
            || (KEYS.iter().any(|(librdkafka_key, _)| *librdkafka_key == key)
                && !key.ends_with(".pem"));
        if is_literal { line.replace('\\', r"\\") } else { line.to_owned() }
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use ottla_security::sasl::jaas::parse_entries;
    use ottla_system::testing::fuzz::fuzz;

    use super::*;
    use crate::client_config::ClientConfig;
    use crate::client_config::property::Source;

    fn config(file: &str) -> ClientConfig {
        // Unlike the settings in a file, those of a command always get a warning if they are unused.
        ClientConfig::new(&crate::parse_properties(file, Source::Command, crate::Spelling::Kafka))
    }

    #[test]
    fn any_password_reaches_the_login() {
        fuzz(300, &[br#"a\n"b'; c=\u0041#\"#.to_vec()], |bytes| {
            let password = String::from_utf8_lossy(bytes).replace(['\n', '\r'], "");
            let config = config(&format!("sasl.password={password}\r\nsasl.username=u"));
            let options = parse_entries(config.text(JAAS).unwrap()).unwrap().remove(0).options;
            assert_eq!(options.get("password").unwrap(), password.java_trim());
            assert_eq!(config.into_warnings(), [""; 0]);
        });
    }

    #[test]
    fn tuning_neither_fails_a_command_nor_weakens_its_writes() {
        let mut config = config(
            "request.required.acks=0\nqueue.buffering.max.ms=1000.5\nmessage.max.bytes=1000",
        );
        assert!(config.producer(&Default::default()).unwrap().is_idempotent);
        assert_eq!(config.into_warnings().len(), 3);
    }

    #[test]
    fn javas_key_wins_and_a_key_that_is_not_read_gets_a_warning() {
        let config = config(
            "acks=1\nrequest.required.acks=all\nssl.truststore.certificates=x\nssl.ca.location=a\n\
             fetch.wait.max.ms=7\nmessage.timeout.ms=1\nauto.offset.reset=smallest",
        );
        let keys =
            ["acks", TRUSTED, "ssl.truststore.location", "fetch.max.wait.ms", "auto.offset.reset"];
        assert_eq!(
            keys.map(|it| config.text(it)),
            [Some("1"), Some("x"), None, Some("7"), Some("earliest")]
        );
        let unread = ["message.timeout.ms", "request.required.acks", "ssl.ca.location"];
        assert_eq!(
            config.into_warnings(),
            unread.map(|it| format!("the setting {it} has no effect."))
        );
    }
}
