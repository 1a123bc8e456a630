//! Finds settings that are given and have no effect. `[P]`
//!
//! A warning names the key and never the value, which may be a secret.

use ottla_security::sasl::strimzi_warnings;
use ottla_security::tls::java_warnings;

use super::definition::is_effective_when_dynamic;
use super::listener_config::{ListenerKey, definition_of};
use super::sources::Given;
use super::{
    Config, Scope, advertised, kafka3, keys, nearest, providers, table, tiering, without_file,
    zookeeper,
};

/// Kafka's values of `group.share.persister.class.name`. All but the first store nothing.
pub const PERSISTERS: [&str; 3] = [
    "org.apache.kafka.server.share.persister.DefaultStatePersister",
    "org.apache.kafka.server.share.persister.NoOpStatePersister",
    "",
];

/// A key of Kafka's `StandardAuthorizer`: principals that may do everything.
pub const SUPER_USERS: &str = "super.users";
/// A key of Kafka's `StandardAuthorizer`: whether resources without ACLs are open.
pub const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// The only class that `replica.selector.class` supports.
pub const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The keys of single listeners besides those of TLS and SASL.
const CONNECTION_LIMITS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// The SASL mechanisms, as they are written in keys.
const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];

const JAAS: &str = "sasl.jaas.config";
const JAAS_NEEDS_PREFIX: &str = "it needs the prefix listener.name.<listener>.<mechanism>.";

/// Keys for the same thing. Only the first one that is set counts.
pub(crate) const ALTERNATIVES: [&[&str]; 5] = [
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
        Some(format!("{origin}: {}", of_key(config, key, text)?))
    });
    let mut warnings: Vec<_> = known.chain(others).collect();
    warnings.dedup();
    warnings.extend(java_warnings(config.java_properties.keys()));
    let of_table = config.given.values().map(|setting| setting.text.as_str());
    let values = of_table.chain(config.others.values().map(|given| given.text.as_str()));
    warnings.extend(strimzi_warnings(values, config.java_properties.keys()));
    warnings
}

/// Describes the first key after `--override` that no version of Kafka or Ottla has.
pub fn unknown_override(config: &Config) -> Option<String> {
    let (key, meant) = unknown_overrides(config).next()?;
    let advice = match meant {
        Some(meant) => format!("Did you mean {meant}?"),
        None => "`ottla config --print` lists all settings.".to_owned(),
    };
    Some(format!("--override: the broker has no setting {key}. {advice}"))
}

/// Describes the first setting of a test that is unknown, and resembles a known one. Other unknown keys
/// may be meant for Kafka's plugins or for another vendor's broker.
pub fn mistyped_override(config: &Config) -> Option<String> {
    let names = || table().of(Scope::Broker).map(|definition| definition.name);
    let (key, meant) = unknown_overrides(config)
        .find_map(|(key, _)| nearest::slip_of(&key, names()).map(|meant| (key, meant)))?;
    Some(format!("The broker has no setting {key}. Did you mean {meant}?"))
}

/// Returns the unknown keys after `--override` as they may be shown, each with the key that it resembles.
fn unknown_overrides(config: &Config) -> impl Iterator<Item = (String, Option<&'static str>)> {
    let all = config.others().filter(|(key, text, origin)| {
        *origin == super::sources::OVERRIDE
            && !kafka3::is_removed(Scope::Broker, key)
            && of_key(config, key, text) == Some(unknown(Scope::Broker, key))
    });
    all.map(|(key, ..)| {
        let names = table().of(Scope::Broker).map(|definition| definition.name);
        // The rest of a key whose `=` was mistyped may be a secret.
        let shown = key.split([':', ' ']).next().unwrap_or(key).escape_debug().to_string();
        (shown, nearest::nearest(key, names))
    })
}

/// Why a setting in the metadata log has no effect; `None` if it has one.
pub fn of_stored(config: &Config, scope: Scope, key: &str, text: &str) -> Option<String> {
    if scope == Scope::Topic
        && let Some(reason) = kafka3::why_ignored(key, text)
    {
        return Some(format!("{key} has no effect: {reason}"));
    }
    match (scope, config.table().get(scope, key)) {
        (Scope::Broker, Some(known)) if known.effective => {
            let is_applied = !advertised::is_read_only(known) && is_effective_when_dynamic(key);
            (!is_applied).then(|| format!("{key} has no effect; only its static value counts"))
        }
        (Scope::Broker, None)
            if is_supported(key) && is_read_once(key) || tiering::is_of_plugin(config, key) =>
        {
            Some(format!("{} has no effect; only its static value counts", key.escape_debug()))
        }
        (Scope::Broker, _) => of_key(config, key, text),
        (_, Some(known)) => (!known.effective).then(|| not_yet(key)),
        (_, None) => Some(unknown(scope, key)),
    }
}

/// True if a key outside of the table is read only at the start.
fn is_read_once(key: &str) -> bool {
    ListenerKey::parse(key)
        .is_none_or(|it| it.is_of_sasl() || it.key.name.starts_with("ssl.allow."))
}

/// True for a key of Kafka, also with a prefix or outside of the table.
pub fn is_known(key: &str) -> bool {
    definition_of(key).is_some()
        || [SUPER_USERS, ALLOW_EVERYONE].contains(&key)
        || key.starts_with(providers::PREFIX)
}

/// True for a key that can have an effect.
pub fn is_supported(key: &str) -> bool {
    let key = match key {
        SUPER_USERS | ALLOW_EVERYONE => keys::AUTHORIZER_CLASS_NAME.name,
        _ if key.starts_with(providers::PREFIX) => keys::CONFIG_PROVIDERS.name,
        _ => key,
    };
    definition_of(key).is_some_and(|known| known.effective)
}

/// Why a broker's setting has no effect; `None` if it has one.
pub fn of_key(config: &Config, key: &str, text: &str) -> Option<String> {
    let text = text.trim();
    if key == keys::AUTHORIZER_CLASS_NAME.name && text.is_empty() {
        return None;
    }
    if [keys::AUTHORIZER_CLASS_NAME.name, SUPER_USERS, ALLOW_EVERYONE].contains(&key) {
        if !is_supported(key) {
            return Some(format!("{}: ACLs are not enforced", not_yet(key)));
        }
        let is_for_faults = key == SUPER_USERS && config.get(keys::OTTLA_FAULTS_ENABLE);
        let is_off = config.get(keys::AUTHORIZER_CLASS_NAME).is_empty() && !is_for_faults;
        return is_off.then(|| format!("{key} has no effect without authorizer.class.name"));
    }
    if key == JAAS && is_supported(key) {
        return Some(format!("{key} has no effect: {JAAS_NEEDS_PREFIX}"));
    }
    if key == keys::REPLICA_SELECTOR_CLASS.name && !["", RACK_AWARE].contains(&text) {
        return Some(format!("{key} has no effect: only {RACK_AWARE} is supported"));
    }
    if key == keys::GROUP_SHARE_PERSISTER_CLASS_NAME.name && !PERSISTERS.contains(&text) {
        return Some(format!("{key} has no effect: only Kafka's own persisters are supported"));
    }
    if let Some(warning) = tiering::warning(config, key) {
        return Some(warning);
    }
    if key.starts_with("zookeeper.") {
        return zookeeper::warning(config, key, text);
    }
    if let Some(successor) = successor(key, text).filter(|name| config.is_set(name))
        && config.container().is_some()
    {
        return Some(format!("{key} has no effect: {successor} takes precedence"));
    }
    if let Some(known) = config.table().get(Scope::Broker, key) {
        if let Some(reason) = kafka3::why_ignored(key, text) {
            return Some(format!("{key} has no effect: {reason}"));
        }
        return (!known.effective && !kafka3::is_followed(config, key)).then(|| not_yet(key));
    }
    let no_effect = |reason| format!("{} has no effect: {reason}", key.escape_debug());
    if let Some(rest) = key.strip_prefix("listener.name.") {
        return match ListenerKey::parse(key) {
            Some(prefixed) if !prefixed.key.effective => Some(not_yet(key)),
            Some(prefixed) => of_listener_key(config, prefixed, text).map(no_effect),
            None if rest.contains(".ssl.") || rest.contains(".sasl.") => Some(no_effect(
                "it is no listener.name.<listener>.[<mechanism>.]<key>. In the name of a variable, \
                 write __ for an underscore and ___ for a dash",
            )),
            None => Some(unknown(Scope::Broker, key)),
        };
    }
    if let Some(rest) = key.strip_prefix(providers::PREFIX) {
        return of_provider_key(config, rest).map(no_effect);
    }
    if tiering::is_of_plugin(config, key) {
        return tiering::why_ignored(config, key).map(no_effect);
    }
    Some(unknown(Scope::Broker, key))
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

fn of_listener_key(config: &Config, prefixed: ListenerKey<'_>, text: &str) -> Option<&'static str> {
    let (node, ListenerKey { listener, mechanism, key }) = (config.node(), prefixed);
    let is_limit = CONNECTION_LIMITS.contains(&key.name);
    if !is_limit && !prefixed.is_of_security() {
        return Some("the key is the same for all listeners");
    }
    let is_named = |name: &String| name.to_lowercase() == listener;
    let mut bound = node.listeners.iter().chain(&node.controller_listeners);
    // A broker connects to the controllers with the settings of their listener.
    let is_other = node.controller_listener_names.iter().any(is_named)
        || (listener == "http" && config.is_set(keys::OTTLA_HTTP_LISTENER.name))
        || (listener == "http" && config.is_set(keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name));
    let is_used = bound.any(|endpoint| is_named(&endpoint.listener)) || (is_other && !is_limit);
    match mechanism {
        _ if !is_used => Some("it must name a listener of this node, in lower case"),
        Some(_) if !prefixed.is_of_sasl() => Some("the key is the same for all mechanisms"),
        Some(name) if !MECHANISMS.contains(&name) => {
            Some("the mechanism must be plain, scram-sha-256, scram-sha-512 or oauthbearer")
        }
        None if key.name == JAAS => Some(JAAS_NEEDS_PREFIX),
        _ => (is_limit && text.parse::<i32>().is_err()).then_some("its value is not a number"),
    }
}

/// `rest` follows `config.providers.`.
fn of_provider_key(config: &Config, rest: &str) -> Option<&'static str> {
    let names = config.get(keys::CONFIG_PROVIDERS);
    match names.iter().find_map(|name| rest.strip_prefix(name.as_str())?.strip_prefix('.')) {
        None => Some("its provider is not in config.providers"),
        Some("class" | "param.allowed.paths" | "param.allowlist.pattern") => None,
        Some(_) => Some("a provider has class, param.allowed.paths and param.allowlist.pattern"),
    }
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
    if kafka3::is_removed(scope, key) {
        return format!("{key} is ignored: Kafka 4 has removed it. {}", kafka3::ADVICE);
    }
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
    use crate::Sources;

    fn warnings_for(settings: &[(&str, &str)]) -> Vec<String> {
        Config::from_overrides(settings).unwrap().warnings().to_vec()
    }

    #[test]
    fn each_setting_without_effect_gets_one_warning_without_its_value() {
        for (key, value) in [
            ("num.io.threads", "4711"),
            ("sasl.jaas.config", "secret"),
            ("super.users", "User:admin"),
            ("replica.selector.class", "com.example.Selector"),
            ("listener.name.plaintext.sasl.jaas.config", "secret"),
            ("listener.name.plaintext.scram.sha.256.sasl.jaas.config", "secret"),
            ("listener.name.plaintext.PLAIN.sasl.jaas.config", "secret"),
            ("listener.name.plaintext.plain.ssl.key.password", "secret"),
            ("listener.name.other.ssl.key.password", "secret"),
            ("config.providers.unlisted.class", "com.example.Provider"),
            ("listener.name.plaintext.connections.max.idle.ms", "4711"),
            ("listener.name.plaintext.max.connections", "many"),
            ("listener.name.PLAINTEXT.max.connections", "4711"),
            ("listener.name.other.max.connections", "4711"),
            ("rsm.config.access.key", "secret"),
            ("leader.replication.throttled.rate", "4711"),
            ("log.dir", "/elsewhere"),
            ("zookeeper.session.timeout.ms", "4711"),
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
    fn a_key_with_a_prefix_has_an_effect_if_it_has_one_without() {
        for (key, value) in [
            ("listener.name.plaintext.scram-sha-256.sasl.jaas.config", "secret"),
            ("listener.name.plaintext.oauthbearer.connections.max.reauth.ms", "1"),
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.controller.ssl.client.auth", "required"),
        ] {
            assert_eq!(warnings_for(&[(key, value)]).is_empty(), is_supported(key), "{key}");
        }
    }

    #[test]
    fn a_listeners_dynamic_settings_of_sasl_get_a_warning() {
        let config = Config::from_overrides(&[]).unwrap();
        for (key, is_ignored) in [
            ("plain.sasl.jaas.config", true),
            ("sasl.enabled.mechanisms", true),
            ("plain.connections.max.reauth.ms", true),
            ("ssl.allow.dn.changes", true),
            ("ssl.keystore.location", false),
            ("max.connections", false),
        ] {
            let key = format!("listener.name.plaintext.{key}");
            assert_eq!(of_stored(&config, Scope::Broker, &key, "1").is_some(), is_ignored, "{key}");
        }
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
            let file = Some(format!("{}/../../{name}", env!("CARGO_MANIFEST_DIR")).into());
            let config = Config::load(Sources { file, ..Sources::default() }).unwrap();
            assert!(config.warnings().is_empty(), "{:?}", config.warnings());
        }
    }
}
