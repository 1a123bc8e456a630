//! Finds the static settings that have no effect because the cluster has stored another value. `[P]`
//!
//! A dynamic setting beats the properties file, as in Kafka. That surprises users most with
//! `min.insync.replicas`, which the first start of a cluster stores without being asked.

use ottla_types::{JavaTrim as _, Sort as _};

use crate::ignored::{ALTERNATIVES, of_stored};
use crate::secrets::{HIDDEN, is_secret};
use crate::sources::{Given, OVERRIDE};
use crate::topic::in_millis;
use crate::{Config, Scope, Setting, Source, keys};

/// The start of the command that changes a default of all brokers.
pub const ALTER_CLUSTER_DEFAULT: &str =
    "ottla configs --alter --entity-type brokers --entity-default";

/// A key and its value, as text.
type Assignment<'a> = (&'a str, &'a str);

/// Returns one warning for each setting that the user has given and that a different stored value
/// overrides. Each warning ends with the command that makes the given value count.
pub fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, setting) in &config.given {
        if let Some((source, stored)) = stored_for_key(config, name, setting) {
            warnings.extend(warning(
                config,
                (name, &setting.text),
                &setting.origin,
                source,
                stored,
            ));
        }
    }
    for (name, given) in &config.others {
        if let Some((source, stored)) = stored_for_listener(config, name, given) {
            warnings.extend(warning(config, (name, &given.text), &given.origin, source, stored));
        }
    }
    warnings.order();
    warnings
}

/// Returns the stored setting that is used instead of a static one, if its value is different. Its
/// key can be another one: `log.retention.ms` also overrides `log.retention.hours`.
fn stored_for_key<'a>(
    config: &'a Config,
    name: &'a str,
    given: &Setting,
) -> Option<(Source, Assignment<'a>)> {
    let alone = [name];
    let alternatives = ALTERNATIVES.iter().copied().find(|names| names.contains(&name));
    let by_precedence: &[&'a str] = alternatives.unwrap_or(&alone);
    // If another static setting takes precedence, this one would have no effect anyway.
    if by_precedence.iter().find(|key| config.is_set(key)) != Some(&name) {
        return None;
    }
    let (key, (source, stored)) =
        by_precedence.iter().find_map(|key| Some((*key, config.in_force(key)?)))?;
    if in_millis(key, &stored.value) == in_millis(name, &given.value) {
        return None;
    }
    Some((source, (key, &stored.text)))
}

/// Does the same for a setting of a single listener, whose key starts with `listener.name.`.
fn stored_for_listener<'a>(
    config: &'a Config,
    name: &'a str,
    given: &Given,
) -> Option<(Source, Assignment<'a>)> {
    let [of_all_brokers, of_this_broker] = &config.dynamic_listeners;
    let (source, text) = match of_this_broker.get(name) {
        Some(text) => (Source::DynamicBroker, text),
        None => (Source::DynamicDefault, of_all_brokers.get(name)?),
    };
    if text.java_trim() == given.text.java_trim() {
        return None;
    }
    Some((source, (name, text)))
}

/// Returns the warning for one setting, or `None` if the user has lost nothing.
fn warning(
    config: &Config,
    (name, text): Assignment<'_>,
    origin: &str,
    source: Source,
    (stored_key, stored_text): Assignment<'_>,
) -> Option<String> {
    let is_applied = of_stored(config, Scope::Broker, stored_key, stored_text).is_none();
    if !is_applied || !is_written_by_user(origin) {
        return None;
    }
    let (owner, alter) = if source == Source::DynamicBroker {
        let id = config.node().id;
        let alter = format!("ottla configs --alter --entity-type brokers --entity-name {id}");
        ("this broker", alter)
    } else {
        ("all brokers", ALTER_CLUSTER_DEFAULT.to_owned())
    };
    // Eligible leader replicas need a stored minimum, so the controller refuses to delete it.
    let change = if stored_key == keys::MIN_INSYNC_REPLICAS.name && source != Source::DynamicBroker
    {
        format!("--add-config {stored_key}={}", config.shown(name, text).trim())
    } else {
        format!("--delete-config {stored_key}")
    };
    let value = config.shown(name, text).trim().escape_debug();
    let stored_value = if is_secret(stored_key) { HIDDEN } else { stored_text }.escape_debug();
    Some(format!(
        "{origin}: {name}={value} has no effect, because the cluster has stored \
         {stored_key}={stored_value} for {owner}. To use your value, run: {alter} {change}"
    ))
}

/// Returns true for a line of a file, an environment variable or `--override`, and false for the
/// defaults that Ottla adds itself, such as those of `--dev`.
fn is_written_by_user(origin: &str) -> bool {
    let is_line_of_file =
        origin.rsplit_once(':').is_some_and(|(_, line)| line.parse::<u32>().is_ok());
    is_line_of_file || origin.starts_with("environment ") || origin == OVERRIDE
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RuntimeConfig, Sources};

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn warnings_of(config: Config, of_all: Pairs<'_>, of_broker: Pairs<'_>) -> Vec<String> {
        let stored = |pairs: Pairs<'_>| {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let config = RuntimeConfig::new(config);
        assert!(config.apply(&stored(of_all), &stored(of_broker)).is_empty());
        warnings(&config.current())
    }

    fn given(settings: Pairs<'_>) -> Config {
        Config::from_overrides(settings).unwrap()
    }

    #[test]
    fn an_edited_minimum_gets_the_command_that_stores_it() {
        let env = [("KAFKA_MIN_INSYNC_REPLICAS".to_owned(), "2".to_owned())].into_iter().collect();
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        assert_eq!(
            warnings_of(config, &[("min.insync.replicas", "1")], &[]),
            [
                "environment KAFKA_MIN_INSYNC_REPLICAS: min.insync.replicas=2 has no effect, because \
              the cluster has stored min.insync.replicas=1 for all brokers. To use your value, run: \
              ottla configs --alter --entity-type brokers --entity-default --add-config \
              min.insync.replicas=2"
            ]
        );
    }

    #[test]
    fn other_units_and_settings_of_listeners_are_found_and_passwords_stay_hidden() {
        let of_listener = "listener.name.plaintext.max.connections";
        let config =
            given(&[("log.retention.hours", "1"), (of_listener, "4"), ("ssl.key.password", "abc")]);
        let of_broker = [(of_listener, "5"), ("ssl.key.password", "xyz")];
        let found = warnings_of(config, &[("log.retention.ms", "5")], &of_broker);
        let [listener, retention, password] = &found[..] else { panic!("{found:?}") };
        assert!(listener.ends_with(&format!("--entity-name 1 --delete-config {of_listener}")));
        assert!(retention.ends_with("--entity-default --delete-config log.retention.ms"));
        assert!(!password.contains("abc") && !password.contains("xyz"), "{password}");
    }

    #[test]
    fn equal_values_defaults_and_stored_settings_without_effect_get_no_warning() {
        let config = given(&[
            ("ottla.breakpoints.enable", "true"),
            ("log.retention.hours", "1"),
            ("message.max.bytes", "2000000"),
            ("num.replica.fetchers", "2"),
        ]);
        let of_all = [
            ("connections.max.idle.ms", "5"),
            ("log.retention.ms", "3600000"),
            ("message.max.bytes", "1000000"),
            ("min.insync.replicas", "2"),
            ("num.replica.fetchers", "3"),
        ];
        let found = warnings_of(config, &of_all, &[("message.max.bytes", "2000000")]);
        assert!(found.is_empty(), "{found:?}");
    }
}
