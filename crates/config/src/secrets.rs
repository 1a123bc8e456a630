//! Which values may be shown, in output and in errors. `[P]`
//!
//! Hidden are passwords, all that a config provider has returned, and the values of unknown keys:
//! those may be passwords under a mistyped name.

use std::fmt;

use super::ignored::{ALLOW_EVERYONE, SUPER_USERS};
use super::listener_config::definition_of;
use super::{Config, Definition, Invalid, Setting, Sources, Value, providers};

/// Stands for a value that is not shown.
pub const HIDDEN: &str = "[hidden]";

/// True unless the key is known to have no secret.
pub fn is_secret(name: &str) -> bool {
    let is_of_provider = name.starts_with(providers::PREFIX)
        && [".class", ".allowed.paths", ".allowlist.pattern"].iter().any(|end| name.ends_with(end));
    let is_public = is_of_provider || [SUPER_USERS, ALLOW_EVERYONE].contains(&name);
    !is_public && definition_of(name).is_none_or(Definition::is_sensitive)
}

/// True for passwords, and for keys of the plugins for tiered storage that may hold credentials. The
/// prefix of those can be any, and is not known to a tool, or before all settings are read.
pub fn holds_credentials(name: &str) -> bool {
    const OF_PLUGINS: [&str; 6] = [
        "rsm.config.",
        "rlmm.config.",
        "storage.aws.",
        "storage.azure.",
        "storage.gcs.",
        "remote.log.metadata.",
    ];
    match definition_of(name) {
        Some(known) => known.is_sensitive(),
        None => OF_PLUGINS.iter().any(|part| name.contains(part)),
    }
}

impl Config {
    /// True if a part of the static value is from a config provider.
    #[doc(hidden)]
    pub fn is_provided(&self, name: &str) -> bool {
        self.unresolved.contains_key(name)
    }

    /// What may be shown for the value of a static setting.
    #[doc(hidden)]
    pub fn shown<'a>(&'a self, name: &str, text: &'a str) -> &'a str {
        if is_secret(name) { HIDDEN } else { self.unresolved.get(name).map_or(text, |it| it) }
    }

    /// Replaces an error that may quote what a config provider has returned.
    pub(super) fn without_provided(&self, name: &str, invalid: Invalid) -> Invalid {
        if !self.is_provided(name) {
            return invalid;
        }
        let reason = "The key does not accept what the config provider has returned";
        Invalid::value(name, self.shown(name, HIDDEN), reason)
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("node", &self.node).finish_non_exhaustive()
    }
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("file", &self.file).finish_non_exhaustive()
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Setting");
        fields.field("value", &self.value).field("origin", &self.origin).finish_non_exhaustive()
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, value): (_, &dyn fmt::Debug) = match self {
            Self::Null => return f.write_str("Null"),
            Self::Boolean(value) => ("Boolean", value),
            Self::Int(value) => ("Int", value),
            Self::Short(value) => ("Short", value),
            Self::Long(value) => ("Long", value),
            Self::Double(value) => ("Double", value),
            Self::String(value) => ("String", value),
            Self::List(value) => ("List", value),
            Self::Password(_) => ("Password", &HIDDEN),
        };
        f.debug_tuple(name).field(value).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::{RuntimeConfig, keys};

    const CLASS: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";

    /// With the provider `env`, and the variables SECRET and NUMBER.
    fn sources(settings: &[(&str, &str)]) -> Sources {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let provider = [("config.providers", "env"), ("config.providers.env.class", CLASS)];
        Sources {
            file: None,
            env: [("SECRET", "hunter2"), ("NUMBER", "7")].iter().map(owned).collect(),
            overrides: provider.iter().chain(settings).map(owned).collect(),
        }
    }

    #[test]
    fn provided_values_count_and_are_shown_as_their_references() {
        let jaas = "listener.name.plaintext.plain.sasl.jaas.config";
        let settings = [("num.partitions", "${env:NUMBER}"), (jaas, "a=\"${env:SECRET}\" b=c")];
        let config = Config::load(sources(&settings)).unwrap();
        assert_eq!(config.get(keys::NUM_PARTITIONS), 7);
        assert_eq!(config.text(jaas).as_deref(), Some("a=\"hunter2\" b=c"));
        assert_eq!(config.shown("num.partitions", "7"), "${env:NUMBER}");
        assert_eq!([jaas, "ssl.key.pasword"].map(|name| config.shown(name, "x")), [HIDDEN; 2]);
        assert!(!config.warnings().join("").contains("config.providers"));
    }

    #[test]
    fn errors_do_not_quote_provided_values() {
        for key in ["num.partitions", "process.roles", "listeners", "controller.quorum.voters"] {
            let error = Config::load(sources(&[(key, "${env:SECRET}")])).unwrap_err().to_string();
            assert!(error.contains("${env:SECRET}") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_reference_without_a_value_stops_the_node_unless_its_key_has_no_effect() {
        let error = Config::load(sources(&[("broker.rack", "${env:RACK}")])).unwrap_err();
        assert_eq!(
            error.to_string(),
            "--override: cannot resolve ${env:RACK} in broker.rack: the variable is not set"
        );
        assert!(Config::load(sources(&[("rsm.config.key", "${env:KEY}")])).is_ok());
    }

    #[test]
    fn a_java_option_can_forbid_providers() {
        let mut sources = sources(&[("broker.rack", "${env:NUMBER}")]);
        let option = "-Dorg.apache.kafka.automatic.config.providers=none";
        sources.env.push(("KAFKA_OPTS".to_owned(), option.to_owned()));
        assert!(Config::load(sources).unwrap_err().to_string().contains("Java option"));
    }

    #[test]
    fn debug_output_has_no_passwords() {
        let sources = sources(&[("ssl.key.password", "hunter2"), ("unknown", "hunter2")]);
        let config = Config::load(sources.clone()).unwrap();
        let text = format!("{sources:?} {config:?} {:?}", config.in_force("ssl.key.password"));
        assert!(text.contains("Password") && !text.contains("hunter2"), "{text}");
    }

    #[test]
    fn no_line_of_a_plugins_credentials_is_shown() {
        for variable in [
            "KAFKA_RSM_CONFIG_STORAGE_GCS_CREDENTIALS_JSON",
            "KAFKA_MINE_STORAGE_GCS_CREDENTIALS_JSON",
            "KAFKA_RLMM_CONFIG_REMOTE_LOG_METADATA_COMMON_CLIENT_SSL_KEYSTORE_KEY",
        ] {
            let mut sources = sources(&[]);
            sources.env.push((variable.to_owned(), "hunter2\nhunter2".to_owned()));
            let config = Config::load(sources).unwrap();
            assert!(config.others().any(|(_, text, _)| text.trim() == "hunter2\nhunter2"));
            let shown: Vec<_> =
                config.others().map(|(key, text, _)| (key, config.shown(key, text))).collect();
            let text = format!("{shown:?} {:?}", config.warnings());
            assert!(!text.contains("hunter2"), "{text}");
        }
    }

    /// CVE-2024-31141, CVE-2026-112375
    #[test]
    fn dynamic_settings_are_never_resolved() {
        let key = "listener.name.plaintext.ssl.key.password";
        let map = |pairs: &[(&str, &str)]| -> BTreeMap<Arc<str>, Arc<str>> {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let of_node = map(&[(key, "${env:SECRET}")]);
        let of_request = map(&[
            ("config.providers", "mine"),
            ("config.providers.mine.class", CLASS),
            (key, "${mine:SECRET}"),
        ]);
        let config = RuntimeConfig::new(Config::load(sources(&[(key, "static")])).unwrap());
        for settings in [of_node, of_request] {
            let error = config.current().check_dynamic(&settings, false).unwrap_err().to_string();
            assert!(error.contains("config provider") && !error.contains("hunter2"), "{error}");
            // As Kafka may have stored them.
            assert_eq!(config.apply(&map(&[]), &settings).len(), 1);
            assert_eq!(config.current().text(key).as_deref(), Some("static"));
        }
    }
}
