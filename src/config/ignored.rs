//! Finds settings that are given and have no effect. `[P]`
//!
//! A warning names the key and never the value, which may be a secret.

use super::definition::is_effective_when_dynamic;
use super::images::zookeeper;
use super::sources::Given;
use super::{Config, Scope, UpdateMode, keys, nearest, table, without_file};

/// A key of Kafka's `StandardAuthorizer`: principals that may do everything.
pub const SUPER_USERS: &str = "super.users";
/// A key of Kafka's `StandardAuthorizer`: whether resources without ACLs are open.
pub const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// The only class that `replica.selector.class` supports.
pub const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Keys of plug-ins, whose names users choose.
const PLUG_IN_PREFIXES: [&str; 3] = ["rsm.config.", "rlmm.config.", "config.providers."];

/// Keys for the same thing. Only the first one that is set counts.
const ALTERNATIVES: [&[&str]; 5] = [
    &["log.dirs", "log.dir"],
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
];

/// One warning for each static setting without effect.
pub fn warnings(config: &Config) -> Vec<String> {
    let known = table().of(Scope::Broker).filter_map(|key| {
        let given = config.given.get(key.name).filter(|one| one.origin != without_file::ORIGIN)?;
        let problem =
            of_key(config, key.name, &given.text).or_else(|| overridden(config, key.name))?;
        Some(format!("{}: {problem}", given.origin))
    });
    let others = config.others.iter().filter_map(|(key, Given { text, origin })| {
        // Each line of a private key that was pasted without backslashes is read as a key.
        if !key.contains('.') && text.trim_matches('=').is_empty() {
            return Some(format!("{origin}: a line without a value is ignored"));
        }
        Some(format!("{origin}: {}", of_key(config, key, text)?))
    });
    let mut warnings: Vec<_> = known.chain(others).collect();
    warnings.dedup();
    warnings
}

/// Why a setting in the metadata log has no effect; `None` if it has one.
pub fn of_stored(config: &Config, scope: Scope, key: &str, text: &str) -> Option<String> {
    match (scope, table().get(scope, key)) {
        (Scope::Broker, Some(known)) if known.effective => {
            let is_applied = known.update != UpdateMode::ReadOnly && is_effective_when_dynamic(key);
            (!is_applied).then(|| format!("{key} has no effect; only its static value counts"))
        }
        (Scope::Broker, _) => of_key(config, key, text),
        (_, Some(known)) => (!known.effective).then(|| not_yet(key)),
        (_, None) => Some(unknown(scope, key)),
    }
}

fn of_key(config: &Config, key: &str, text: &str) -> Option<String> {
    let text = text.trim();
    if key == keys::AUTHORIZER_CLASS_NAME.name && text.is_empty() {
        return None;
    }
    if [keys::AUTHORIZER_CLASS_NAME.name, SUPER_USERS, ALLOW_EVERYONE].contains(&key) {
        return Some(format!("{}: ACLs are not enforced", not_yet(key)));
    }
    if key == keys::REPLICA_SELECTOR_CLASS.name && !["", RACK_AWARE].contains(&text) {
        return Some(format!("{key} has no effect: only {RACK_AWARE} is supported"));
    }
    if key == zookeeper::CONNECT {
        return Some(zookeeper::warning(config));
    }
    if let Some(successor) = successor(key, text).filter(|name| config.is_set(name))
        && config.container().is_some()
    {
        return Some(format!("{key} has no effect: {successor} takes precedence"));
    }
    if let Some(known) = table().get(Scope::Broker, key) {
        return (!known.effective).then(|| not_yet(key));
    }
    if let Some(rest) = key.strip_prefix("listener.name.") {
        return match rest.strip_suffix(".max.connections") {
            Some(listener) => of_connection_limit(config, listener, text)
                .map(|reason| format!("{} has no effect: {reason}", key.escape_debug())),
            None => Some(not_yet(key)),
        };
    }
    let is_of_plug_in = PLUG_IN_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    Some(if is_of_plug_in { not_yet(key) } else { unknown(Scope::Broker, key) })
}

/// The key that has replaced one of Kafka before 3.0.
fn successor(key: &str, text: &str) -> Option<&'static str> {
    let is_port = text.parse::<u16>().is_ok();
    match (key, is_port) {
        ("advertised.host.name", _) | ("advertised.port", true) => Some(without_file::ADVERTISED),
        ("host.name", _) | ("port", true) => Some(without_file::LISTENERS),
        _ => None,
    }
}

/// `max.connections` is the only key that single listeners support.
fn of_connection_limit(config: &Config, listener: &str, text: &str) -> Option<&'static str> {
    let node = config.node();
    let mut bound = node.listeners.iter().chain(&node.controller_listeners);
    if !bound.any(|endpoint| endpoint.listener.to_lowercase() == listener) {
        return Some("it must name a listener of this node, in lower case");
    }
    text.parse::<i32>().is_err().then_some("its value is not a number")
}

fn overridden(config: &Config, key: &str) -> Option<String> {
    let alternatives = ALTERNATIVES.iter().find(|names| names.contains(&key))?;
    let first = alternatives.iter().find(|name| config.is_set(name))?;
    let origin = config.origin(first)?;
    (*first != key).then(|| format!("{key} has no effect: {first} ({origin}) takes precedence"))
}

fn not_yet(key: &str) -> String {
    format!("{} has no effect yet", key.escape_debug())
}

fn unknown(scope: Scope, key: &str) -> String {
    let names = table().of(scope).map(|definition| definition.name);
    let shown = key.escape_debug();
    match nearest::nearest(key, names) {
        Some(meant) => format!("unknown key {shown} is ignored; did you mean {meant}?"),
        None => format!("unknown key {shown} is ignored"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    fn warnings_for(settings: &[(&str, &str)]) -> Vec<String> {
        Config::from_overrides(settings).unwrap().warnings().to_vec()
    }

    #[test]
    fn each_setting_without_effect_gets_one_warning_without_its_value() {
        for (key, value) in [
            ("num.io.threads", "4711"),
            ("ssl.keystore.password", "secret"),
            ("authorizer.class.name", "com.example.Authorizer"),
            ("super.users", "User:admin"),
            ("replica.selector.class", "com.example.Selector"),
            ("listener.name.plaintext.plain.sasl.jaas.config", "secret"),
            ("listener.name.plaintext.connections.max.idle.ms", "4711"),
            ("listener.name.plaintext.max.connections", "many"),
            ("listener.name.PLAINTEXT.max.connections", "4711"),
            ("listener.name.other.max.connections", "4711"),
            ("rsm.config.access.key", "secret"),
            ("leader.replication.throttled.rate", "4711"),
            ("log.dir", "/elsewhere"),
            ("zookeeper.connect", "zk:2181"),
        ] {
            let warnings = warnings_for(&[(key, value)]);
            let [warning] = &warnings[..] else { panic!("{key}: {warnings:?}") };
            assert!(warning.contains(key) && !warning.contains(value), "{warning}");
        }
    }

    #[test]
    fn settings_with_an_effect_get_no_warning() {
        let warnings = warnings_for(&[
            ("authorizer.class.name", ""),
            ("replica.selector.class", RACK_AWARE),
            ("listener.name.plaintext.max.connections", "5"),
            ("listener.name.controller.max.connections", "5"),
            ("log.retention.hours", "1"),
        ]);
        assert!(warnings.is_empty(), "{warnings:?}");
    }

    #[test]
    fn line_breaks_neither_reveal_a_secret_nor_split_a_warning() {
        let pem = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\nc2VjcmV0Cg==\n-----END PRIVATE KEY-----";
        let env = vec![("KAFKA_SSL_KEYSTORE_KEY".to_owned(), pem.to_owned())];
        let overrides = vec![("two\nlines".to_owned(), "1".to_owned())];
        let config = Config::load(Sources { file: None, env, overrides }).unwrap();
        let all = config.warnings().join(";");
        assert!(all.contains("two\\nlines") && !all.contains("c2Vj"), "{all}");
    }

    #[test]
    fn shipped_files_get_no_warning() {
        for name in [
            "config/server.properties",
            "config/cluster/node.properties",
            "config/cluster/broker.properties",
            "config/cluster/controller.properties",
            "docker/kafka/etc/kafka/kafka.properties",
            "docker/kafka/opt/kafka/config/server.properties",
            "docker/kafka/opt/kafka/config/kraft/server.properties",
        ] {
            let file = Some(format!("{}/{name}", env!("CARGO_MANIFEST_DIR")).into());
            let config = Config::load(Sources { file, ..Sources::default() }).unwrap();
            assert!(config.warnings().is_empty(), "{:?}", config.warnings());
        }
    }
}
