//! Finds the static settings that have no effect because the cluster has stored another value. `[P]`
//!
//! A dynamic setting beats the properties file, as in Kafka.

use ottla_types::{JavaTrim as _, Sort as _};

use crate::ignored::{ALTERNATIVES, of_stored};
use crate::secrets::{HIDDEN, is_secret};
use crate::sources::{Given, OVERRIDE};
use crate::topic::in_millis;
use crate::{Config, Scope, Setting, Value, advertised, keys};

/// The start of the command that changes a default of all brokers.
pub const ALTER_CLUSTER_DEFAULT: &str =
    "ottla configs --alter --entity-type brokers --entity-default";

/// A setting that the cluster has stored.
#[derive(Clone, Copy)]
struct Stored<'a> {
    /// True if it was stored for this broker, and false if it is a default of all brokers.
    is_of_broker: bool,
    key: &'a str,
    text: &'a str,
}

/// Returns one warning for each setting that the user has given and that a different stored value
/// overrides. Each warning ends with the commands that make the given value count.
pub fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    // The node compares addresses itself, since a static value also has those of the controller.
    for (name, setting) in config.given.iter().filter(|(name, _)| **name != advertised::KEY) {
        let stored = stored_for_key(config, name, setting);
        warnings.extend(warning(config, name, &setting.text, &setting.origin, &stored));
    }
    for (name, given) in &config.others {
        let stored = stored_for_listener(config, name, given);
        warnings.extend(warning(config, name, &given.text, &given.origin, &stored));
    }
    warnings.order();
    warnings
}

/// Returns the stored settings that keep a static value from being used, the strongest one first.
/// Their key can be another one: `log.retention.ms` also overrides `log.retention.hours`.
fn stored_for_key<'a>(config: &'a Config, name: &'a str, given: &Setting) -> Vec<Stored<'a>> {
    let alone = [name];
    let alternatives = ALTERNATIVES.iter().copied().find(|names| names.contains(&name));
    let by_precedence: &[&'a str] = alternatives.unwrap_or(&alone);
    let mut found = Vec::new();
    // If another static setting takes precedence, this one would have no effect anyway.
    if by_precedence.iter().find(|key| config.is_set(key)) != Some(&name) {
        return found;
    }
    for &key in by_precedence {
        for (is_of_broker, layer) in
            [(true, &config.dynamic_broker), (false, &config.dynamic_default)]
        {
            let Some(stored) = layer.get(key) else { continue };
            if normalized(key, &stored.value) == normalized(name, &given.value) {
                return found;
            }
            found.push(Stored { is_of_broker, key, text: &stored.text });
        }
        if key == name {
            break;
        }
    }
    found
}

/// Returns a value in a form that is equal for all its spellings and units.
fn normalized(key: &str, value: &Value) -> Value {
    let mut value = in_millis(key, value);
    if key == keys::LOG_CLEANUP_POLICY.name
        && let Value::List(policies) = &mut value
    {
        policies.order();
    }
    value
}

/// Returns the stored settings that override a setting of a single listener, whose key starts with
/// `listener.name.`. The strongest one comes first.
fn stored_for_listener<'a>(config: &'a Config, key: &'a str, given: &Given) -> Vec<Stored<'a>> {
    let [of_all_brokers, of_this_broker] = &config.dynamic_listeners;
    [(true, of_this_broker), (false, of_all_brokers)]
        .into_iter()
        .filter_map(|(is_of_broker, layer)| {
            Some(Stored { is_of_broker, key, text: layer.get(key)? })
        })
        .take_while(|stored| stored.text.java_trim() != given.text.java_trim())
        .collect()
}

/// Returns the warning for one setting, or `None` if the user has lost nothing.
fn warning(
    config: &Config,
    name: &str,
    text: &str,
    origin: &str,
    stored: &[Stored<'_>],
) -> Option<String> {
    let Stored { is_of_broker, key: stored_key, text: stored_text } = *stored.first()?;
    let is_applied = of_stored(config, Scope::Broker, stored_key, stored_text).is_none();
    if !is_applied || !is_written_by_user(origin) {
        return None;
    }
    let owner = if is_of_broker { "this broker" } else { "all brokers" };
    // A stored setting cannot refer to a config provider, and what a provider returns stays hidden.
    let wanted = if config.is_provided(name) { "YOUR_VALUE" } else { text.trim() };
    let server = bootstrap_server(config);
    let commands = stored.iter().map(|it| format!("{} -b {server}", command(config, *it, wanted)));
    let commands = Vec::from_iter(commands);
    let value = config.shown(name, text).trim().escape_debug();
    let stored_value = if is_secret(stored_key) { HIDDEN } else { stored_text }.escape_debug();
    Some(format!(
        "{origin}: {name}={value} has no effect, because the cluster has stored \
         {stored_key}={stored_value} for {owner}. To use your value, run: {}",
        commands.join(" && ")
    ))
}

/// Returns this broker's address for a command. Without it, a pasted command would change the
/// user's default cluster, which may be another one.
fn bootstrap_server(config: &Config) -> String {
    let endpoint = config.node().advertised_listeners.first().filter(|it| it.port != 0);
    let url = endpoint.map_or_default(ToString::to_string);
    url.split_once("://").map_or("HOST:PORT", |(_, address)| address).to_owned()
}

/// Returns the command after which a stored setting no longer overrides the `wanted` value.
fn command(config: &Config, Stored { is_of_broker, key, .. }: Stored<'_>, wanted: &str) -> String {
    if is_of_broker {
        let id = config.node().id;
        format!(
            "ottla configs --alter --entity-type brokers --entity-name {id} --delete-config {key}"
        )
    } else if key == keys::MIN_INSYNC_REPLICAS.name {
        // Eligible leader replicas need a stored minimum, so the controller refuses to delete it.
        format!("{ALTER_CLUSTER_DEFAULT} --add-config {key}={wanted}")
    } else {
        format!("{ALTER_CLUSTER_DEFAULT} --delete-config {key}")
    }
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
        let server = format!(" -b {}", bootstrap_server(&config.current()));
        let found = warnings(&config.current());
        assert!(server.ends_with(":9092") && found.iter().all(|it| it.ends_with(&server)));
        found.iter().map(|warning| warning.replace(&server, "")).collect()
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
    fn the_commands_also_delete_a_different_default_behind_the_value_of_the_broker() {
        let key = "message.max.bytes";
        let of_broker = format!("--entity-name 1 --delete-config {key}");
        let of_both = format!("{of_broker} && {ALTER_CLUSTER_DEFAULT} --delete-config {key}");
        for (default, ending) in [("1", of_both), ("3", of_broker)] {
            let found = warnings_of(given(&[(key, "3")]), &[(key, default)], &[(key, "2")]);
            assert!(found.len() == 1 && found[0].ends_with(&ending), "{found:?}");
        }
    }

    #[test]
    fn the_command_has_a_placeholder_for_a_minimum_from_a_config_provider() {
        let provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let env = [
            ("KAFKA_CONFIG_PROVIDERS", "env"),
            ("KAFKA_CONFIG_PROVIDERS_ENV_CLASS", provider),
            ("KAFKA_MIN_INSYNC_REPLICAS", "${env:MINIMUM}"),
            ("MINIMUM", "2"),
        ];
        let env = env.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        let found = warnings_of(config, &[("min.insync.replicas", "1")], &[]);
        assert!(found[0].ends_with("--add-config min.insync.replicas=YOUR_VALUE"), "{found:?}");
    }

    #[test]
    fn equal_values_defaults_and_stored_settings_without_effect_get_no_warning() {
        let config = given(&[
            ("ottla.breakpoints.enable", "true"),
            ("log.cleanup.policy", "compact, delete"),
            ("log.retention.hours", "1"),
            ("message.max.bytes", "2000000"),
            ("num.replica.fetchers", "2"),
        ]);
        let of_all = [
            ("connections.max.idle.ms", "5"),
            ("log.cleanup.policy", "delete,compact"),
            ("log.retention.ms", "3600000"),
            ("message.max.bytes", "1000000"),
            ("min.insync.replicas", "2"),
            ("num.replica.fetchers", "3"),
        ];
        let found = warnings_of(config, &of_all, &[("message.max.bytes", "2000000")]);
        assert!(found.is_empty(), "{found:?}");
    }
}
