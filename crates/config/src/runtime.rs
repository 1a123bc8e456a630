//! The current configuration, including dynamic settings (KIP-226).

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_system::sys::hash::HashMap;

use super::definition::Table;
use super::retention::RetentionChoice;
use super::{
    Config, ConfigError, Invalid, Scope, Setting, Settings, advertised, checks, keys, providers,
};

/// Origin of the defaults of all brokers.
const DEFAULT: &str = "dynamic default";
/// Origin of a broker's own dynamic settings.
const OWN: &str = "dynamic";

/// The configuration, shared by all parts that must notice changes. Cheap to clone and read.
#[derive(Clone, Debug)]
pub struct RuntimeConfig {
    current: Arc<ArcSwap<Config>>,
    fetch_max_bytes: i32,
    fetch_max_wait_ms: i32,
}

impl RuntimeConfig {
    /// Starts with the static configuration.
    pub fn new(config: Config) -> Self {
        let fetch_max_bytes = config.get(keys::FETCH_MAX_BYTES);
        let fetch_max_wait_ms = config.get(keys::OTTLA_FETCH_MAX_WAIT_MS);
        Self {
            current: Arc::new(ArcSwap::from_pointee(config)),
            fetch_max_bytes,
            fetch_max_wait_ms,
        }
    }

    /// `fetch.max.bytes`, which cannot change. Each fetch needs it, so it is not looked up by name.
    pub fn fetch_max_bytes(&self) -> i32 {
        self.fetch_max_bytes
    }

    /// The same for `ottla.fetch.max.wait.ms`.
    #[doc(hidden)]
    pub fn fetch_max_wait_ms(&self) -> i32 {
        self.fetch_max_wait_ms
    }

    /// The current configuration.
    pub fn current(&self) -> Arc<Config> {
        self.current.load_full()
    }

    /// Prepares the defaults of all brokers for [`Self::apply`], if their `log.retention.ms` is not a user's
    /// but the controller's own. Unlike other dynamic settings, it yields to a limit in the static ones.
    #[doc(hidden)]
    pub fn follow_automatic_retention(
        &self,
        default: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> BTreeMap<Arc<str>, Arc<str>> {
        let (mut next, mut default) = (Config::clone(&self.current.load()), default.clone());
        if next.retention_choice() == RetentionChoice::Limited {
            default.remove(keys::LOG_RETENTION_MS.name);
        } else {
            next.keep_offsets_as_stored();
            self.current.store(Arc::new(next));
        }
        default
    }

    /// Applies the dynamic settings of the metadata image: the defaults of all brokers (resource
    /// BROKER with an empty name) and those of this broker. Returns invalid values, which are
    /// ignored, as in Kafka.
    pub fn apply(
        &self,
        default: &BTreeMap<Arc<str>, Arc<str>>,
        broker: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Vec<String> {
        let mut bad = Vec::new();
        let mut next = Config::clone(&self.current.load());
        let [mut default, mut broker] = [default, broker].map(|values| {
            let mut values = values.clone();
            for invalid in next.references(&values) {
                values.remove(invalid.name.as_str());
                bad.push(invalid.message);
            }
            values
        });
        if default.remove(advertised::KEY).is_some() {
            bad.push(format!("{} cannot be a default of all brokers", advertised::KEY));
        }
        let addresses = broker.get(advertised::KEY).map(|text| advertised::parse(&next.node, text));
        if let Some(Err(reason)) = addresses {
            broker.remove(advertised::KEY);
            bad.push(reason.escape_debug().to_string());
        }
        if default.contains_key(crate::seed::DIGEST) {
            next.keep_results_of_seed();
        }
        next.dynamic_default = dynamic(next.table(), &default, DEFAULT, &mut bad);
        next.dynamic_broker = dynamic(next.table(), &broker, OWN, &mut bad);
        next.dynamic_listeners = [of_listeners(&default), of_listeners(&broker)];
        self.current.store(Arc::new(next));
        bad
    }
}

/// Settings of single listeners, which are not in the table.
fn of_listeners(values: &BTreeMap<Arc<str>, Arc<str>>) -> HashMap<Arc<str>, Arc<str>> {
    let of_listener = |(name, _): &(&Arc<str>, &Arc<str>)| name.starts_with("listener.name.");
    values.iter().filter(of_listener).map(|(name, text)| (name.clone(), text.clone())).collect()
}

impl Config {
    /// Checks the configuration with other dynamic settings of one kind: the defaults of all
    /// brokers, or those of this broker. Each value must be valid by itself.
    pub fn check_dynamic(
        &self,
        values: &BTreeMap<Arc<str>, Arc<str>>,
        is_default_of_all: bool,
    ) -> Result<(), ConfigError> {
        if let Some(invalid) = self.references(values).pop() {
            return Err(ConfigError::Invalid { invalid, origin: OWN.to_owned() });
        }
        checks::check(&self.with_dynamic(values, is_default_of_all)).map(|_odd_but_allowed| ())
    }

    /// The configuration with other dynamic settings of one kind.
    #[doc(hidden)]
    pub fn with_dynamic(
        &self,
        values: &BTreeMap<Arc<str>, Arc<str>>,
        is_default_of_all: bool,
    ) -> Self {
        let mut next = self.clone();
        let mut bad = Vec::new();
        if is_default_of_all {
            next.dynamic_default = dynamic(self.table(), values, DEFAULT, &mut bad);
        } else {
            next.dynamic_broker = dynamic(self.table(), values, OWN, &mut bad);
        }
        next.dynamic_listeners[usize::from(!is_default_of_all)] = of_listeners(values);
        next
    }

    /// An error for each dynamic value that refers to a config provider. Resolving it would let a
    /// request read files, and taking it as it is would make the reference a password.
    fn references(&self, values: &BTreeMap<Arc<str>, Arc<str>>) -> Vec<Invalid> {
        let key = keys::CONFIG_PROVIDERS.name;
        let of_node = self.given.get(key).map(|setting| setting.text.as_str());
        let lists = [of_node, values.get(key).map(|names| &**names)];
        let refers = |text| lists.iter().flatten().any(|names| providers::refers_to(text, names));
        let found = values.iter().filter(|(_, text)| refers(text));
        let invalid = |name: &str| {
            let shown = name.escape_debug();
            let text = format!("{shown} refers to a config provider, as only static settings can");
            Invalid::whole(name, text)
        };
        found.map(|(name, _)| invalid(name)).collect()
    }
}

fn dynamic(
    table: &Table,
    values: &BTreeMap<Arc<str>, Arc<str>>,
    origin: &str,
    bad: &mut Vec<String>,
) -> Settings {
    let mut settings = Settings::default();
    for (name, text) in values {
        let Some(key) = table.get(Scope::Broker, name) else { continue };
        if advertised::is_read_only(key) {
            continue;
        }
        match key.parse(text) {
            Ok(value) => {
                let (text, origin) = (text.to_string(), origin.to_owned());
                settings.insert(key.name, Setting { value, text, origin });
            }
            Err(invalid) => bad.push(invalid.to_string()),
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::super::{Source, Value, keys};
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<Arc<str>, Arc<str>> {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    #[test]
    fn the_value_of_a_broker_precedes_the_cluster_default() {
        let given = [("message.max.bytes", "1")];
        let config = RuntimeConfig::new(Config::from_overrides(&given).unwrap());
        let read = || config.current().get(keys::MESSAGE_MAX_BYTES);
        assert_eq!(read(), 1);
        config.apply(&map(&[("message.max.bytes", "2")]), &map(&[]));
        assert_eq!(read(), 2);
        config.apply(&map(&[("message.max.bytes", "2")]), &map(&[("message.max.bytes", "3")]));
        assert_eq!(read(), 3);
        let sources: Vec<_> = config
            .current()
            .layers("message.max.bytes")
            .into_iter()
            .map(|(source, _)| source)
            .collect();
        assert_eq!(
            sources,
            [Source::DynamicBroker, Source::DynamicDefault, Source::Static, Source::Default]
        );
        config.apply(&map(&[]), &map(&[]));
        assert_eq!(read(), 1);
    }

    #[test]
    fn settings_of_single_listeners_can_change() {
        let key = "listener.name.plaintext.max.connections";
        let config = RuntimeConfig::new(Config::from_overrides(&[(key, "4")]).unwrap());
        let read =
            || config.current().of_listener("PLAINTEXT", "max.connections").map(str::to_owned);
        assert_eq!(read().as_deref(), Some("4"));
        config.apply(&map(&[(key, "5")]), &map(&[]));
        assert_eq!(read().as_deref(), Some("5"));
        config.apply(&map(&[(key, "5")]), &map(&[(key, "6")]));
        assert_eq!(read().as_deref(), Some("6"));
        config.apply(&map(&[]), &map(&[]));
        assert_eq!(read().as_deref(), Some("4"));
        assert_eq!(config.current().of_listener("OTHER", "max.connections"), None);
    }

    #[test]
    fn invalid_and_static_settings_have_no_effect() {
        let config = RuntimeConfig::new(Config::from_overrides(&[]).unwrap());
        let bad =
            config.apply(&map(&[("num.partitions", "9"), ("message.max.bytes", "x")]), &map(&[]));
        assert_eq!(bad.len(), 1);
        assert_eq!(config.current().get(keys::NUM_PARTITIONS), 1);
        assert_eq!(
            config.current().lookup("message.max.bytes"),
            Some((Source::Default, &Value::Int(1_048_588)))
        );
    }
}
