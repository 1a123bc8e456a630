//! Knows the keys of Kafka's clients, and refuses those that only look like one. `[P]`

use ottla_client::READ_ONLY_SETTING;
use ottla_config::nearest::nearest;

use super::property::{Property, Source};
use super::{ADDRESS_MAP, spring, unless_secret};
use crate::target::{REGISTRY_SETTING, SERVERS_SETTING};
use crate::{Failure, Properties};

const OWN_PREFIX: &str = "ottla.";
const REGISTRY_PREFIX: &str = "schema.registry.";

/// Kafka Streams and Kafka Connect put these prefixes before the keys for one of their clients.
const CLIENT_PREFIXES: [&str; 6] =
    ["admin.", "consumer.", "global.consumer.", "main.consumer.", "producer.", "restore.consumer."];

/// Each row has keys with the same meaning. A file needs only one of them.
const SYNONYMS: [&[&str]; 3] = [
    &[SERVERS_SETTING, "metadata.broker.list"],
    &["sasl.mechanism", "sasl.mechanisms"],
    &["basic.auth.user.info", "schema.registry.basic.auth.user.info"],
];

/// Other programs have these names for the bootstrap servers.
const NAMES_FOR_SERVERS: [&str; 6] =
    ["bootstrap", "bootstrap.brokers", "broker", "broker.list", "brokers", "kafka.servers"];

const TUNING_WORDS: &str = "api broker buffering bytes client compression debug flight log memory \
    messages metadata metric metrics ms records size socket";

fn words(list: &'static str) -> impl Iterator<Item = &'static str> {
    list.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace)
}

fn ordinary_keys() -> impl Iterator<Item = &'static str> {
    words(include_str!("known_keys.txt")).chain([ADDRESS_MAP, READ_ONLY_SETTING])
}

fn security_keys() -> impl Iterator<Item = &'static str> {
    words(include_str!("security_keys.txt"))
}

fn without_client_prefix(key: &str) -> &str {
    CLIENT_PREFIXES.iter().find_map(|prefix| key.strip_prefix(prefix)).unwrap_or(key)
}

/// Returns true if some Kafka client knows the key, and the key does not concern security.
pub fn is_harmless(key: &str) -> bool {
    ordinary_keys().any(|known| known == without_client_prefix(key))
}

/// Returns true if some Kafka client knows the key, and the key concerns security.
pub fn is_about_security(key: &str) -> bool {
    security_keys().any(|known| known == key.trim_prefix(REGISTRY_PREFIX))
}

/// Returns true if the key affects only the speed, the timeouts or the diagnostics of a client.
pub fn is_tuning(key: &str) -> bool {
    key.split(['.', '_']).any(|word| TUNING_WORDS.split(' ').any(|known| known == word))
}

fn is_known(key: &str) -> bool {
    ordinary_keys().any(|known| known == key)
        || is_about_security(key)
        || key.starts_with("config.providers")
}

/// Returns true for a setting with which a client proves its identity, or says how to.
pub fn is_credential(key: &str) -> bool {
    let starts =
        ["sasl.", "basic.auth.", "bearer.auth.", "ssl.key", "ssl.certificate.", "ottla.ssl.key."];
    starts.iter().any(|start| key.trim_prefix(REGISTRY_PREFIX).starts_with(start))
}

/// Returns a key for a message. The rest of a key whose `=` was mistyped may be a password.
pub fn shown(key: &str) -> &str {
    unless_secret(key.split([':', ' ', '"']).next().unwrap_or(key))
}

/// Fails if no Kafka client knows one of the keys after `-X`.
pub fn check_typed(typed: &Properties) -> Result<(), Failure> {
    let Some(Property { key, .. }) = typed.iter().find(|it| !is_known(&it.key)) else {
        return Ok(());
    };
    let similar = || nearest(&normalized(key), ordinary_keys().chain(security_keys()));
    let meant = meant_key(key).or_else(|| similar().map(str::to_owned));
    let advice = meant.map_or_default(|meant| format!(". Did you mean {meant}?"));
    Err(Failure::Usage(format!("-X: no Kafka client has the setting {}{advice}", shown(key))))
}

/// Fails if the key has Ottla's prefix, in any spelling, and is none of its client settings.
pub fn check_own(key: &str) -> Result<(), Failure> {
    let plain = normalized(key);
    if !plain.starts_with(OWN_PREFIX) || is_known(key) {
        return Ok(());
    }
    let own = ordinary_keys().chain(security_keys()).filter(|it| it.starts_with(OWN_PREFIX));
    let advice = nearest(&plain, own).map_or_default(|it| format!(". Did you mean {it}?"));
    Err(Failure::Usage(format!("Ottla has no client setting {}{advice}", shown(key))))
}

/// Returns the error for a key after `-X` to which an option gives another value.
pub fn overridden(key: &str) -> Failure {
    Failure::Usage(format!("-X {key} contradicts another option. Leave out one of them"))
}

/// Fails if a file has its address or a security setting only under a name that is not read. The command
/// would then reach another cluster, or go without the protection that the file asks for.
pub fn check_file(file: &Properties) -> Result<(), Failure> {
    let has = |key: &str| file.iter().any(|it| it.key == key && it.source != Source::Withheld);
    // `add-controller` takes the file of a node.
    if has("process.roles") {
        return Ok(());
    }
    for Property { key, source, .. } in file.iter().filter(|it| !is_known(&it.key)) {
        let Some(meant) = meant_key(key) else { continue };
        let synonyms = SYNONYMS.iter().filter(|row| row.contains(&meant.as_str()));
        if has(&meant) || synonyms.flat_map(|row| row.iter()).any(|key| has(key)) {
            continue;
        }
        let advice = spring::advice(key).unwrap_or_else(|| format!("Write {meant} instead."));
        let file = source.file().unwrap_or("the config file");
        return Err(Failure::Usage(format!(
            "the setting {} in {file} would have no effect. {advice}",
            shown(key)
        )));
    }
    Ok(())
}

/// Fails if a file that gives no address has an unknown key, which may be meant as the address. The command
/// would otherwise act on this computer's broker.
pub fn check_without_address(file: &Properties) -> Result<(), Failure> {
    let is_of_node = file.iter().any(|it| it.key == "process.roles");
    let unknown = file.iter().find(|it| !is_of_node && !is_known(without_client_prefix(&it.key)));
    let Some(Property { key, source, .. }) = unknown else { return Ok(()) };
    Err(Failure::Usage(format!(
        "{} has no {SERVERS_SETTING}, and no Kafka client knows its setting {}. Add {SERVERS_SETTING} \
         to the file, or name the broker with --bootstrap-server",
        source.file().unwrap_or("the config file"),
        shown(key)
    )))
}

/// Turns the spellings of variables, YAML and camel case into that of Kafka.
fn normalized(key: &str) -> String {
    let mut text = String::new();
    let mut is_after_lower_case = false;
    for letter in key.trim().chars() {
        if letter.is_ascii_uppercase() && is_after_lower_case {
            text.push('.');
        }
        is_after_lower_case = letter.is_ascii_lowercase();
        text.push(if matches!(letter, '_' | '-') { '.' } else { letter.to_ascii_lowercase() });
    }
    text
}

/// Returns the address or security key that an unknown key probably stands for.
fn meant_key(key: &str) -> Option<String> {
    let key = normalized(&spring::kafka_name(key).unwrap_or_else(|| key.to_owned()));
    // Frameworks put their own prefix first, as in `kafka.security.protocol`.
    let rest = key.rsplit_once("kafka.").map_or(key.as_str(), |(_, rest)| rest);
    let rest = without_client_prefix(rest);
    if rest.ends_with(SERVERS_SETTING)
        || [&*key, rest].iter().any(|it| NAMES_FOR_SERVERS.contains(it))
    {
        return Some(SERVERS_SETTING.to_owned());
    }
    if matches!(rest, "read.only" | "readonly") {
        return Some(READ_ONLY_SETTING.to_owned());
    }
    if let Some(meant) =
        rest.strip_prefix(REGISTRY_PREFIX).and_then(|it| nearest(it, security_keys()))
    {
        return Some(format!("{REGISTRY_PREFIX}{meant}"));
    }
    // A typo in a harmless key can also be near an important one.
    let meant = nearest(rest, ordinary_keys().chain(security_keys()))?;
    let is_essential = SYNONYMS[0].contains(&meant)
        || [REGISTRY_SETTING, ADDRESS_MAP, READ_ONLY_SETTING].contains(&meant);
    // The word `proxy` is too short to tell a typo from another word.
    (is_essential || is_about_security(meant) && meant != "proxy").then(|| meant.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_about_security_is_harmless() {
        let words = ["ssl", "sasl", "security", "auth", "https", "password", "secret", "proxy"];
        for key in ordinary_keys() {
            assert!(is_harmless(key) && !words.iter().any(|word| key.contains(word)), "{key}");
        }
    }

    #[test]
    fn other_spellings_of_addresses_and_security_keys_are_recognized() {
        for (key, meant) in [
            ("bootstrap.server", Some(SERVERS_SETTING)),
            ("boostrap.servers", Some(SERVERS_SETTING)),
            ("BootstrapServers", Some(SERVERS_SETTING)),
            ("KAFKA_BOOTSTRAP_SERVERS", Some(SERVERS_SETTING)),
            ("producer.bootstrap.servers", Some(SERVERS_SETTING)),
            ("spring.kafka.bootstrap-servers", Some(SERVERS_SETTING)),
            ("spring", Some(SERVERS_SETTING)),
            ("brokers", Some(SERVERS_SETTING)),
            ("security.protocoll", Some("security.protocol")),
            ("kafka.security.protocol", Some("security.protocol")),
            ("spring.kafka.properties.sasl.jaas.config", Some("sasl.jaas.config")),
            ("ssl.trustore.location", Some("ssl.truststore.location")),
            ("schema.registry.urls", Some(REGISTRY_SETTING)),
            ("schema.registry.ssl.ca.locaton", Some("schema.registry.ssl.ca.location")),
            ("otla.read.only", Some(READ_ONLY_SETTING)),
            ("readOnly", Some(READ_ONLY_SETTING)),
            ("lingr.ms", None),
            ("server.port", None),
            ("spring.datasource.password", None),
            ("spring.kafka.consumer.group-id", None),
            ("spring.kafka.client-id", None),
        ] {
            assert_eq!(meant_key(key).as_deref(), meant, "{key}");
        }
    }
}
