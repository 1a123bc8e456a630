//! Settings as DescribeConfigs returns them: the current value and its source. `[P]`

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::seed::{SUSPENDED_RETENTION, is_loader_key, suspends_retention};
use ottla_config::{Config, Definition, Scope, Source, Type, UpdateMode, Value, table, topic};
use ottla_logging::loggers::LogLevel;
use ottla_types::{SortedMap, SortedSet};

use super::alteration::base_name;

/// Settings of one resource, as in the image.
pub type Settings = BTreeMap<Arc<str>, Arc<str>>;

/// The source of a value, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// Set for the topic.
    Topic = 1,
    /// A dynamic value of this broker.
    DynamicBroker = 2,
    /// A dynamic default of all brokers.
    DynamicDefaultBroker = 3,
    /// Set when the broker started.
    StaticBroker = 4,
    /// The default of the key.
    Default = 5,
    /// The level of a logger of this broker.
    BrokerLogger = 6,
    /// Set for the subscription.
    ClientMetrics = 7,
    /// Set for the group.
    Group = 8,
}

impl ConfigSource {
    /// Kafka's number.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl From<Source> for ConfigSource {
    fn from(source: Source) -> Self {
        match source {
            Source::DynamicBroker => Self::DynamicBroker,
            Source::DynamicDefault => Self::DynamicDefaultBroker,
            Source::Static => Self::StaticBroker,
            Source::Default => Self::Default,
        }
    }
}

/// One of the values that a key has. The first one is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key under which it was set.
    pub name: String,
    /// `None` for a sensitive value.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: ConfigSource,
}

/// One key of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub name: String,
    /// The current value; `None` if there is none or it is sensitive.
    pub value: Option<String>,
    /// It cannot change while the broker runs.
    pub read_only: bool,
    /// Its value is never returned.
    pub is_sensitive: bool,
    /// The source of the current value, followed by the values that it overrides.
    pub synonyms: Vec<Synonym>,
    /// Kafka's number of its type; 0 if the key is unknown.
    pub kind: i8,
    /// Its documentation.
    pub doc: Option<&'static str>,
}

impl Entry {
    /// The source of the current value.
    pub fn source(&self) -> ConfigSource {
        self.synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source)
    }
}

/// All loggers of this broker with their levels.
pub fn logger_entries(levels: &BTreeMap<String, LogLevel>) -> Vec<Entry> {
    let entry = |(name, level): (&String, &LogLevel)| {
        let (name, value, source) =
            (name.clone(), Some(level.to_string()), ConfigSource::BrokerLogger);
        let synonyms = vec![Synonym { name: name.clone(), value: value.clone(), source }];
        Entry {
            name,
            value,
            read_only: false,
            is_sensitive: false,
            synonyms,
            kind: 0,
            doc: Some(""),
        }
    };
    levels.iter().map(entry).collect()
}

/// All keys of a topic; internal ones only if they are set.
pub fn topic_entries(settings: &Settings, config: &Config) -> Vec<Entry> {
    let settings = &config.behavior().to_shown(settings);
    // Tools copy the settings that they see to other clusters, or remove those that they do not know.
    let keys = config.table().of(Scope::Topic).filter(|key| !is_loader_key(key.name));
    let shown = keys.filter(|key| !key.internal || settings.contains_key(key.name));
    shown
        .map(|key| {
            let broker_key = key.synonyms.first().copied();
            let value = topic::value(key.name, settings, config);
            let synonyms = broker_key.map_or_default(|name| broker_synonyms(name, config));
            let mut entry =
                with_own(entry(key, value.as_ref()), settings, ConfigSource::Topic, synonyms);
            // The synonyms still have the value that the seed suspends, which an export needs.
            if key.name == "retention.ms" && suspends_retention(settings) {
                entry.value = Some("-1".to_owned());
            }
            // `ottla apply` must know which value would leave the retention suspended. Other defaults
            // have the names of the broker's keys, so this one stands out without a key that Kafka lacks.
            if key.name == "retention.ms"
                && let Some(value) = settings.get(SUSPENDED_RETENTION)
            {
                let (name, value) = (entry.name.clone(), Some(value.to_string()));
                entry.synonyms.push(Synonym { name, value, source: ConfigSource::Default });
            }
            entry
        })
        .collect()
}

/// All keys of a group; internal ones only if it or the broker sets them. Defaults come from the
/// broker's keys.
pub fn group_entries(settings: &Settings, config: &Config) -> Vec<Entry> {
    let keys = table().of(Scope::Group);
    let is_set =
        |name| settings.contains_key(name) || config.origin(&group_default(name)).is_some();
    let shown = keys.filter(|key| !key.internal || is_set(key.name));
    shown
        .map(|key| {
            let broker_key = group_default(key.name);
            let broker =
                table().get(Scope::Broker, &broker_key).and_then(|_| config.lookup(&broker_key));
            let own = settings.get(key.name).and_then(|text| key.parse(text).ok());
            let value = own.or_else(|| broker.map(|(_, value)| inherited(key, value)));
            let value = value.or_else(|| key.default.clone());
            let entry = entry(key, value.as_ref());
            let synonyms = match broker {
                Some(_) => broker_synonyms(&broker_key, config),
                None => default_synonym(key).into_iter().collect(),
            };
            with_own(entry, settings, ConfigSource::Group, synonyms)
        })
        .collect()
}

/// The broker's key that is the default of a group's key.
fn group_default(name: &str) -> String {
    match name {
        "streams.assignor.name" => "group.streams.assignors".to_owned(),
        _ => format!("group.{name}"),
    }
}

/// The broker's value is a list of which the group uses the first element.
fn inherited(key: &Definition, value: &Value) -> Value {
    match value {
        Value::List(all) if key.kind != Type::List => {
            all.first().map_or(Value::Null, |one| Value::String(one.clone()))
        }
        one => one.clone(),
    }
}

/// All keys of a subscription to client metrics.
pub fn client_metrics_entries(settings: &Settings) -> Vec<Entry> {
    let keys = table().of(Scope::ClientMetrics);
    keys.map(|key| {
        let own = settings.get(key.name).and_then(|text| key.parse(text).ok());
        let entry = entry(key, own.as_ref().or(key.default.as_ref()));
        with_own(entry, settings, ConfigSource::ClientMetrics, Vec::new())
    })
    .collect()
}

/// All keys of this broker, and other settings that it was given: static ones, its own dynamic
/// ones, and those for all brokers.
pub fn broker_entries(config: &Config, own: &Settings, all: &Settings) -> Vec<Entry> {
    let keys = config.table().of(Scope::Broker);
    let shown = keys.filter(|key| match key.update {
        UpdateMode::DynamicOnly => own.contains_key(key.name) || all.contains_key(key.name),
        _ => !key.internal || config.is_set(key.name),
    });
    let mut entries: Vec<_> = shown
        .map(|key| {
            let mut entry = entry(key, config.lookup(key.name).map(|(_, value)| value));
            entry.read_only = key.update == UpdateMode::ReadOnly;
            entry.synonyms = broker_synonyms(key.name, config);
            entry
        })
        .collect();
    let given: SortedMap<_, _> = config.others().map(|(name, text, _)| (name, text)).collect();
    let stored = own.keys().chain(all.keys()).map(|name| &**name);
    let names = stored.filter(|name| !is_loader_key(name)).chain(given.keys().copied());
    let others: SortedSet<_> =
        names.filter(|name| config.table().get(Scope::Broker, name).is_none()).collect();
    entries.extend(others.into_iter().map(|name| {
        let layers = [
            (ConfigSource::DynamicBroker, own.get(name).map(|text| &**text)),
            (ConfigSource::DynamicDefaultBroker, all.get(name).map(|text| &**text)),
            (ConfigSource::StaticBroker, given.get(name).copied()),
        ];
        let set = layers.into_iter().filter_map(|(source, text)| Some((source, text?)));
        let mut entry = other_entry(name, set);
        if base_name(name) != name {
            entry.synonyms.extend(broker_synonyms(base_name(name), config));
        }
        entry
    }));
    for entry in entries.iter_mut().filter(|entry| config.is_provided(&entry.name)) {
        (entry.value, entry.is_sensitive) = (None, true);
        entry.synonyms.iter_mut().for_each(|synonym| synonym.value = None);
    }
    entries
}

/// The dynamic defaults of all brokers.
pub fn default_broker_entries(settings: &Settings, config: &Config) -> Vec<Entry> {
    let known = settings.iter().filter(|(name, _)| !is_loader_key(name)).map(|(name, text)| {
        let source = ConfigSource::DynamicDefaultBroker;
        let Some(key) = config.table().get(Scope::Broker, name) else {
            return other_entry(name, [(source, &**text)]);
        };
        let mut entry = entry(key, None);
        entry.value = (!key.is_sensitive()).then(|| text.to_string());
        entry.read_only = key.update == UpdateMode::ReadOnly;
        entry.synonyms =
            vec![Synonym { name: name.to_string(), value: entry.value.clone(), source }];
        entry
    });
    known.collect()
}

/// A name that is not a broker key. Keys of single listeners are described like the key that they
/// override. Of all others nothing is known, and they may be secrets.
fn other_entry<'a>(name: &str, set: impl IntoIterator<Item = (ConfigSource, &'a str)>) -> Entry {
    let key = table().get(Scope::Broker, base_name(name));
    let is_sensitive = key.is_none_or(Definition::is_sensitive);
    let synonyms: Vec<_> = (set.into_iter())
        .map(|(source, text)| Synonym {
            name: name.to_owned(),
            value: (!is_sensitive).then(|| text.to_owned()),
            source,
        })
        .collect();
    Entry {
        name: name.to_owned(),
        value: synonyms.first().and_then(|synonym| synonym.value.clone()),
        read_only: true,
        is_sensitive,
        synonyms,
        kind: key.map_or(0, |key| key.kind.wire()),
        doc: key.map(|key| &*key.doc),
    }
}

fn entry(key: &'static Definition, value: Option<&Value>) -> Entry {
    let value = value.filter(|value| **value != Value::Null && !key.is_sensitive());
    Entry {
        name: key.name.to_owned(),
        value: value.map(ToString::to_string),
        read_only: false,
        is_sensitive: key.is_sensitive(),
        synonyms: Vec::new(),
        kind: key.kind.wire(),
        doc: Some(&key.doc),
    }
}

fn with_own(
    mut entry: Entry,
    settings: &Settings,
    source: ConfigSource,
    synonyms: Vec<Synonym>,
) -> Entry {
    if settings.contains_key(entry.name.as_str()) {
        let (name, value) = (entry.name.clone(), entry.value.clone());
        entry.synonyms.push(Synonym { name, value, source });
    }
    entry.synonyms.extend(synonyms);
    entry
}

fn default_synonym(key: &Definition) -> Option<Synonym> {
    let value = key.default.as_ref().filter(|value| **value != Value::Null)?;
    let value = (!key.is_sensitive()).then(|| value.to_string());
    Some(Synonym { name: key.name.to_owned(), value, source: ConfigSource::Default })
}

/// Keys for the same setting in other units, in the order of their precedence.
fn same_meaning(name: &str) -> &'static [&'static str] {
    const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
    const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
    const RETENTION: &[&str] =
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    match name {
        "log.flush.interval.ms" => FLUSH,
        _ if ROLL.contains(&name) => ROLL,
        _ if JITTER.contains(&name) => JITTER,
        _ if RETENTION.contains(&name) => RETENTION,
        _ => &[],
    }
}

/// The values of a broker key in the order of their sources. Keys with the same meaning are
/// included, but the list begins with the key itself.
fn broker_synonyms(name: &str, config: &Config) -> Vec<Synonym> {
    let same = same_meaning(name);
    let names = if same.is_empty() { std::slice::from_ref(&name) } else { same };
    let layers: Vec<_> = names.iter().map(|name| (*name, config.layers(name))).collect();
    let sources = [Source::DynamicBroker, Source::DynamicDefault, Source::Static, Source::Default];
    let mut all = Vec::new();
    for wanted in sources {
        for (name, values) in &layers {
            let is_secret =
                config.table().get(Scope::Broker, name).is_none_or(Definition::is_sensitive)
                    || config.is_provided(name);
            let found = values.iter().filter(|(source, _)| *source == wanted);
            all.extend(found.map(|(source, text)| Synonym {
                name: (*name).to_owned(),
                value: (!is_secret).then(|| text.to_string()),
                source: (*source).into(),
            }));
        }
    }
    all.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

#[cfg(test)]
mod tests {
    use ottla_config::RuntimeConfig;

    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    fn find<'a>(entries: &'a [Entry], name: &str) -> &'a Entry {
        entries.iter().find(|entry| entry.name == name).unwrap()
    }

    fn chain(entry: &Entry) -> Vec<String> {
        let show = |s: &Synonym| {
            format!("{}={} {:?}", s.name, s.value.as_deref().unwrap_or("-"), s.source)
        };
        entry.synonyms.iter().map(show).collect()
    }

    #[test]
    fn values_of_a_topic_take_precedence_over_the_brokers() {
        let given = [("log.segment.bytes", "2000000"), ("log.retention.hours", "1")];
        let config = Config::from_overrides(&given).unwrap();
        let entries = topic_entries(&settings(&[("segment.bytes", "3000000")]), &config);
        assert_eq!(
            chain(find(&entries, "segment.bytes")),
            [
                "segment.bytes=3000000 Topic",
                "log.segment.bytes=2000000 StaticBroker",
                "log.segment.bytes=1073741824 Default",
            ]
        );
        // A value that was set with another key is used, but is not among the synonyms.
        let retention = find(&entries, "retention.ms");
        assert_eq!(retention.value.as_deref(), Some("3600000"));
        assert_eq!((retention.source(), retention.synonyms.len()), (ConfigSource::Default, 0));
        assert!(entries.iter().all(|entry| entry.name != "internal.segment.bytes"));
        assert_eq!(entries.len(), 37);
    }

    #[test]
    fn a_seeded_topic_reports_the_retention_that_applies() {
        let config = Config::from_overrides(&[]).unwrap();
        for (own, applied) in [("60000", "-1"), ("60001", "60001")] {
            let own = [("retention.ms", own), ("ottla.seed.retention.ms", "60000")];
            let entries = topic_entries(&settings(&own), &config);
            let retention = find(&entries, "retention.ms");
            assert_eq!(retention.value.as_deref(), Some(applied));
            let own = format!("retention.ms={} Topic", own[0].1);
            assert_eq!(chain(retention), [&own, "retention.ms=60000 Default"]);
        }
    }

    #[test]
    fn secrets_and_values_of_unknown_keys_are_hidden() {
        let given = [("ssl.key.password", "secret"), ("no.such.key", "x"), ("log.roll.ms", "9")];
        let (own, all) = (settings(&[("my.own", "1")]), settings(&[("my.own", "2")]));
        let entries = broker_entries(&Config::from_overrides(&given).unwrap(), &own, &all);
        let secret = find(&entries, "ssl.key.password");
        assert_eq!((secret.value.as_deref(), secret.is_sensitive), (None, true));
        assert_eq!(chain(secret), ["ssl.key.password=- StaticBroker"]);
        let unknown = find(&entries, "no.such.key");
        assert_eq!((unknown.kind, unknown.is_sensitive, unknown.read_only), (0, true, true));
        assert_eq!(
            chain(find(&entries, "my.own")),
            ["my.own=- DynamicBroker", "my.own=- DynamicDefaultBroker"]
        );
        assert!(find(&entries, "num.partitions").read_only);
        assert!(!find(&entries, "log.segment.bytes").read_only);
        assert_eq!(
            chain(find(&entries, "log.roll.ms")),
            ["log.roll.ms=9 StaticBroker", "log.roll.hours=168 Default"]
        );
    }

    #[test]
    fn values_of_config_providers_are_hidden() {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let overrides = [
            ("config.providers", "env"),
            ("config.providers.env.class", class),
            ("ssl.keystore.location", "${env:A}"),
            ("listener.name.a.ssl.keystore.location", "/a"),
            ("listener.name.b.ssl.keystore.location", "${env:A}"),
        ];
        let (env, overrides) = (vec![owned(("A", "hunter2"))], overrides.map(owned).into());
        let config = Config::load(ottla_config::Sources { file: None, env, overrides }).unwrap();
        let entries = broker_entries(&config, &settings(&[]), &settings(&[]));
        assert!(find(&entries, "ssl.keystore.location").is_sensitive);
        assert!(!format!("{entries:?}").contains("hunter2"));
    }

    #[test]
    fn synonyms_are_the_texts_that_were_given() {
        let (rate, name) = ("log.cleaner.io.max.bytes.per.second", "log.preallocate");
        let own = settings(&[(rate, "1000000"), (name, "TRUE")]);
        let config = RuntimeConfig::new(Config::from_overrides(&[(rate, "2e6")]).unwrap());
        assert_eq!(config.apply(&settings(&[]), &own), Vec::<String>::new());
        let entries = broker_entries(&config.current(), &own, &settings(&[]));
        let entry = find(&entries, rate);
        assert_eq!(entry.value.as_deref(), Some("1000000.0"));
        let expected = [
            format!("{rate}=1000000 DynamicBroker"),
            format!("{rate}=2e6 StaticBroker"),
            format!("{rate}=1.7976931348623157E308 Default"),
        ];
        assert_eq!(chain(entry), expected);
        assert_eq!(find(&entries, name).synonyms[0].value.as_deref(), Some("TRUE"));
        let defaults = default_broker_entries(&own, &config.current());
        assert_eq!(find(&defaults, rate).value.as_deref(), Some("1000000"));
    }

    #[test]
    fn keys_of_single_listeners_have_the_type_of_the_general_key() {
        let name = "listener.name.plaintext.max.connections";
        let own = settings(&[(name, "70")]);
        let config = Config::from_overrides(&[]).unwrap();
        let entries = broker_entries(&config, &own, &settings(&[]));
        let entry = find(&entries, name);
        assert_eq!((entry.value.as_deref(), entry.read_only), (Some("70"), true));
        assert_eq!(entry.kind, Type::Int.wire());
        assert_eq!(
            chain(entry),
            [format!("{name}=70 DynamicBroker"), "max.connections=2147483647 Default".to_owned()]
        );
        let default = default_broker_entries(&settings(&[("my.own", "v")]), &config);
        assert_eq!(chain(&default[0]), ["my.own=- DynamicDefaultBroker"]);
    }

    #[test]
    fn dynamic_only_keys_are_returned_where_they_are_set() {
        let rate = "leader.replication.throttled.rate";
        let config = Config::from_overrides(&[(rate, "1")]).unwrap();
        assert!(config.warnings()[0].contains("leader.replication.throttled.rate is ignored"));
        let none = settings(&[]);
        assert!(broker_entries(&config, &none, &none).iter().all(|entry| entry.name != rate));
        let (own, all) = (settings(&[(rate, "5")]), settings(&[(rate, "6")]));
        let config = RuntimeConfig::new(config);
        assert_eq!(config.apply(&all, &own), Vec::<String>::new());
        let entries = broker_entries(&config.current(), &own, &all);
        let entry = find(&entries, rate);
        assert_eq!(entry.value.as_deref(), Some("5"));
        assert!(!entry.read_only && !entry.is_sensitive);
        assert_eq!(
            chain(entry),
            [format!("{rate}=5 DynamicBroker"), format!("{rate}=6 DynamicDefaultBroker")]
        );
    }

    #[test]
    fn values_of_groups_default_to_the_brokers() {
        let given = [
            ("group.consumer.session.timeout.ms", "50000"),
            ("group.consumer.assignor.offload.enable", "false"),
        ];
        let config = Config::from_overrides(&given).unwrap();
        let entries =
            group_entries(&settings(&[("share.isolation.level", "read_committed")]), &config);
        let session = find(&entries, "consumer.session.timeout.ms");
        assert_eq!(session.value.as_deref(), Some("50000"));
        assert_eq!(session.source(), ConfigSource::StaticBroker);
        let internal = entries.iter().filter(|entry| entry.name.ends_with("offload.enable"));
        assert_eq!(
            internal.map(|entry| entry.value.as_deref()).collect::<Vec<_>>(),
            [Some("false")]
        );
        let assignor = find(&entries, "streams.assignor.name");
        assert_eq!(assignor.value.as_deref(), Some("sticky"));
        assert_eq!(chain(assignor), ["group.streams.assignors=sticky Default"]);
        let tags = find(&entries, "streams.rack.aware.assignment.tags");
        assert_eq!(tags.value.as_deref(), Some(""));
        let level = find(&entries, "share.isolation.level");
        assert_eq!(
            chain(level),
            [
                "share.isolation.level=read_committed Group",
                "share.isolation.level=read_uncommitted Default",
            ]
        );
    }
}
