//! Which settings of topics, groups and client metrics the controller accepts.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::definition::Table;
use ottla_config::kafka3::NewValue;
use ottla_config::{
    Config, Definition, FromValue, RuntimeConfig, Scope, Type, Value, group, keys, table, topic,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::SortedSet;

use super::ConfigRules;
use crate::cluster::{ConfigResource, ResourceType, SharedMap, TIERED};

type Settings = BTreeMap<Arc<str>, Arc<str>>;
type AllSettings = SharedMap<ConfigResource, Arc<Settings>>;

const TAGS: &str = "streams.rack.aware.assignment.tags";

/// Checks settings against their definitions. Where a resource has no value of its own, the value
/// of the controller's node counts.
#[derive(Clone, Debug)]
pub struct SettingRules {
    config: RuntimeConfig,
}

impl SettingRules {
    /// Creates the rules for a node with this configuration.
    pub fn new(config: RuntimeConfig) -> Self {
        Self { config }
    }
}

/// The scope of a resource's keys.
fn scope_of(kind: ResourceType) -> Option<Scope> {
    match kind {
        ResourceType::Topic => Some(Scope::Topic),
        ResourceType::Broker => Some(Scope::Broker),
        ResourceType::Group => Some(Scope::Group),
        ResourceType::ClientMetrics => Some(Scope::ClientMetrics),
        ResourceType::BrokerLogger => None,
    }
}

fn definition(kind: ResourceType, key: &str) -> Option<&'static Definition> {
    table().get(scope_of(kind)?, key)
}

impl ConfigRules for SettingRules {
    fn is_list(&self, kind: ResourceType, key: &str) -> bool {
        // Kafka does not treat those of groups and client metrics as lists.
        !matches!(kind, ResourceType::Group | ResourceType::ClientMetrics)
            && definition(kind, key).is_some_and(|key| key.kind == Type::List)
    }

    fn default_value(&self, kind: ResourceType, key: &str) -> Option<String> {
        let definition = definition(kind, key)?;
        let value = match kind {
            ResourceType::Topic => topic::broker_value(definition, &self.config.current()),
            _ => definition.default.clone(),
        };
        value.filter(|value| *value != Value::Null).map(|value| value.to_config_text())
    }

    fn to_stored(&self, kind: ResourceType, changes: Vec<NewValue>) -> Vec<NewValue> {
        match kind {
            ResourceType::Topic => self.config.current().behavior().to_stored(changes),
            _ => changes,
        }
    }

    fn min_isr_after_removal(&self) -> Option<String> {
        let node = self.config.current();
        let at_start = on_broker(&node, &ConfigResource::all_brokers(), &AllSettings::default());
        node.behavior().resets_min_isr.then(|| at_start.get(keys::MIN_INSYNC_REPLICAS).to_string())
    }

    fn is_obsolete(&self, kind: ResourceType, key: &str, value: &str) -> bool {
        let behavior = self.config.current().behavior();
        scope_of(kind).is_some_and(|scope| behavior.needs_kafka3(scope, key, value))
    }

    fn validate(&self, resource: &ConfigResource, settings: &Settings) -> Result<(), ApiError> {
        match resource.kind {
            ResourceType::Topic => check_topic(&self.config.current(), settings),
            ResourceType::Group => check_group(&self.config.current(), settings),
            ResourceType::ClientMetrics => client_metrics(settings),
            // The broker that received the request has checked these, because only it knows
            // its static configuration.
            ResourceType::Broker | ResourceType::BrokerLogger => Ok(()),
        }
    }

    fn validate_change(
        &self,
        kind: ResourceType,
        before: &Settings,
        after: &Settings,
    ) -> Result<(), ApiError> {
        let is_on = |name, settings| own(Scope::Topic, name, settings) == Some(true);
        let ends_tiering =
            kind == ResourceType::Topic && is_on(TIERED, before) && !is_on(TIERED, after);
        if ends_tiering && !is_on("remote.log.delete.on.disable", after) {
            return config(
                "It is invalid to disable remote storage without deleting remote data. If you want \
                 to keep the remote data and turn to read only, please set \
                 `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
                 remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            );
        }
        Ok(())
    }

    fn validate_effective(
        &self,
        resource: &ConfigResource,
        settings: &Settings,
        all: &AllSettings,
    ) -> Result<(), ApiError> {
        let node = self.config.current();
        match resource.kind {
            ResourceType::Topic => {
                let mut brokers = brokers_with_defaults(all);
                brokers.try_for_each(|it| check_topic(&on_broker(&node, it, all), settings))
            }
            ResourceType::Broker => check_defaults(&node, resource, settings, all),
            _ => Ok(()),
        }
    }
}

/// The brokers that set a default on which a rule for topics can depend. One can stand for all.
fn brokers_with_defaults(all: &AllSettings) -> impl Iterator<Item = &ConfigResource> {
    let from_brokers = all.range_from(&ConfigResource::all_brokers());
    let brokers = from_brokers.take_while(|(it, _)| it.kind == ResourceType::Broker);
    brokers.filter(|(_, it)| it.keys().any(|key| key.starts_with("log."))).map(|(it, _)| it)
}

/// The configuration of a broker, if it has the static settings of this node.
fn on_broker(node: &Config, broker: &ConfigResource, all: &AllSettings) -> Config {
    let of = |resource| all.get(resource).cloned().unwrap_or_default();
    let cluster = ConfigResource::all_brokers();
    node.with_dynamic(&of(&cluster), true).with_dynamic(&of(broker), false)
}

/// Refuses defaults with which a topic would break a rule. One that does so already blocks no change.
fn check_defaults(
    node: &Config,
    changed: &ConfigResource,
    settings: &Settings,
    before: &AllSettings,
) -> Result<(), ApiError> {
    let mut after = before.clone();
    after.insert(changed.clone(), Arc::new(settings.clone()));
    for broker in brokers_with_defaults(&after).filter(|it| *it != changed).chain([changed]) {
        let [old, new] = [before, &after].map(|all| on_broker(node, broker, all));
        let is_unchanged = |key| topic::broker_value(key, &old) == topic::broker_value(key, &new);
        if table().of(Scope::Topic).all(is_unchanged) {
            continue;
        }
        for (topic, settings) in before.iter().filter(|(it, _)| it.kind == ResourceType::Topic) {
            if let Err(error) = check_combination(&new, settings)
                && check_combination(&old, settings).is_ok()
            {
                let (name, reason) = (&topic.name, error.message.unwrap_or_default());
                return config(format!("Topic {name} cannot inherit these settings: {reason}"));
            }
        }
    }
    Ok(())
}

fn request(message: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn config(message: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Parses all values; the first unknown key or invalid value is the error.
fn parse(table: &Table, scope: Scope, kind: &str, settings: &Settings) -> Result<(), ApiError> {
    for name in settings.keys() {
        if table.get(scope, name).is_none() {
            return config(format!("Unknown {kind} config name: {name}"));
        }
    }
    for (name, text) in settings {
        if let Some(Err(invalid)) = table.get(scope, name).map(|key| key.parse(text)) {
            return config(invalid.message);
        }
    }
    Ok(())
}

fn check_topic(broker: &Config, settings: &Settings) -> Result<(), ApiError> {
    parse(broker.table(), Scope::Topic, "topic", settings)?;
    check_combination(broker, settings)
}

/// The rules about several keys of a topic, of which it can inherit some.
fn check_combination(broker: &Config, settings: &Settings) -> Result<(), ApiError> {
    let number = |name| topic::get::<i64>(name, settings, broker).unwrap_or(0);
    let (min, max) = (number("min.compaction.lag.ms"), number("max.compaction.lag.ms"));
    if min > max {
        return config(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms \
             ({max})"
        ));
    }
    if topic::get(TIERED, settings, broker).unwrap_or(false) {
        check_tiered_topic(broker, settings)?;
    }
    Ok(())
}

/// The name does not count: Kafka accepts the setting for an internal topic, and brokers ignore it.
fn check_tiered_topic(broker: &Config, settings: &Settings) -> Result<(), ApiError> {
    if !ottla_config::tiering::is_on(broker) {
        return config(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage.",
        );
    }
    let policies: Vec<String> = topic::get("cleanup.policy", settings, broker).unwrap_or_default();
    if policies.iter().any(|policy| policy != "delete") {
        return config(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy \
             being an empty list.",
        );
    }
    broker.check_tiered_topic(settings).or_else(|invalid| config(invalid.message))
}

fn check_group(broker: &Config, settings: &Settings) -> Result<(), ApiError> {
    if let Some(Ok(Value::List(tags))) = settings.get(TAGS).map(|it| Value::parse(Type::List, it))
        && tags.iter().collect::<SortedSet<_>>().len() < tags.len()
    {
        return config(format!("{TAGS} must not contain duplicate tag keys."));
    }
    parse(table(), Scope::Group, "group", settings)?;
    for name in settings.keys() {
        let Some(value) = own::<i32>(Scope::Group, name, settings) else { continue };
        match group::bounds(broker, name) {
            (Some(low), Some(high)) if !(low..=high).contains(&value) => {
                return config(format!("{name} must be in the range {low} to {high} inclusive."));
            }
            (Some(low), None) if value < low => {
                return config(format!("{name} must be greater than or equal to {low}"));
            }
            (None, Some(high)) if value > high => {
                return config(format!("{name} must be less than or equal to {high}"));
            }
            _ => {}
        }
    }
    if let Some(chosen) = own::<String>(Scope::Group, "streams.assignor.name", settings) {
        let registered = broker.lookup("group.streams.assignors").map(|(_, value)| value);
        let registered = registered.and_then(Vec::<String>::from_value).unwrap_or_default();
        if !registered.contains(&chosen) {
            return config(format!(
                "streams.assignor.name '{chosen}' is not a registered task assignor. Registered \
                 assignors are: [{}].",
                registered.join(", ")
            ));
        }
    }
    for (session, heartbeat, session_default, heartbeat_default) in SESSIONS {
        let value = |name, default: &str| {
            own::<i32>(Scope::Group, name, settings).unwrap_or_else(|| {
                broker.lookup(default).and_then(|(_, v)| i32::from_value(v)).unwrap_or(0)
            })
        };
        let is_set = settings.contains_key(session) || settings.contains_key(heartbeat);
        if is_set && value(session, session_default) <= value(heartbeat, heartbeat_default) {
            return config(format!("{session} must be greater than {heartbeat}"));
        }
    }
    let dead_letters = own::<String>(Scope::Group, "errors.deadletterqueue.topic.name", settings);
    if dead_letters.is_some_and(|name| name.starts_with("__")) {
        return config(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
        );
    }
    Ok(())
}

/// The value that the resource itself sets.
fn own<T: FromValue>(scope: Scope, name: &str, settings: &Settings) -> Option<T> {
    T::from_value(&table().get(scope, name)?.parse(settings.get(name)?).ok()?)
}

/// A group's session timeout and heartbeat interval, and the broker's keys for both.
const SESSIONS: [(&str, &str, &str, &str); 3] = [
    (
        "consumer.session.timeout.ms",
        "consumer.heartbeat.interval.ms",
        "group.consumer.session.timeout.ms",
        "group.consumer.heartbeat.interval.ms",
    ),
    (
        "share.session.timeout.ms",
        "share.heartbeat.interval.ms",
        "group.share.session.timeout.ms",
        "group.share.heartbeat.interval.ms",
    ),
    (
        "streams.session.timeout.ms",
        "streams.heartbeat.interval.ms",
        "group.streams.session.timeout.ms",
        "group.streams.heartbeat.interval.ms",
    ),
];

fn client_metrics(settings: &Settings) -> Result<(), ApiError> {
    for name in settings.keys() {
        if table().get(Scope::ClientMetrics, name).is_none() {
            return request(format!("Unknown client metrics configuration: {name}"));
        }
    }
    parse(table(), Scope::ClientMetrics, "client metrics", settings)?;
    if let Some(interval) = own::<i32>(Scope::ClientMetrics, "interval.ms", settings)
        && !(100..=3_600_000).contains(&interval)
    {
        return request(format!(
            "Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 (1 \
             hour)"
        ));
    }
    let patterns = own::<Vec<String>>(Scope::ClientMetrics, "match", settings).unwrap_or_default();
    match patterns.iter().find(|pattern| !is_match(pattern)) {
        Some(pattern) => config(format!("Illegal client matching pattern: {pattern}")),
        None => Ok(()),
    }
}

/// Whether a pattern is `parameter=regular expression` with a parameter that clients report.
fn is_match(pattern: &str) -> bool {
    const PARAMETERS: [&str; 6] = [
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    let mut parts = pattern.split('=');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), Some(value), None) => PARAMETERS.contains(&name.trim()) && !value.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn check(resource: &ConfigResource, settings: &[(&str, &str)]) -> Result<(), (i16, String)> {
        let rules = SettingRules::new(RuntimeConfig::new(Config::from_overrides(&[]).unwrap()));
        let settings =
            settings.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        rules
            .validate(resource, &settings)
            .map_err(|error| (error.code.code(), error.message.unwrap_or_default()))
    }

    #[test]
    fn topics() {
        let topic = ConfigResource::topic("t");
        assert_eq!(check(&topic, &[("retention.ms", "-1"), ("cleanup.policy", "")]), Ok(()));
        for (key, value, code, text) in [
            ("retention.m", "1", 40, "Unknown topic config name: retention.m"),
            (
                "retention.ms",
                "x",
                40,
                "Invalid value x for configuration retention.ms: Not a number of type LONG",
            ),
            (
                "segment.bytes",
                "1",
                40,
                "Invalid value 1 for configuration segment.bytes: Value must be at least 1048576",
            ),
            ("max.compaction.lag.ms", "0", 40, "Value must be at least 1"),
            ("remote.storage.enable", "true", 40, "Tiered Storage functionality is disabled"),
        ] {
            let (got, message) = check(&topic, &[(key, value)]).unwrap_err();
            assert_eq!(got, code);
            assert!(message.contains(text), "{message}");
        }
        let both = [("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")];
        assert!(check(&topic, &both).unwrap_err().1.starts_with("conflict topic config setting"));
    }

    /// Changes a topic on a node with tiering. Settings are separated by spaces.
    fn change(before: &str, after: &str) -> Result<(), ApiError> {
        let node = [
            ("remote.log.storage.system.enable", "true"),
            ("ottla.remote.storage.url", "file:///objects"),
            ("log.retention.bytes", "9"),
        ];
        let rules = SettingRules::new(RuntimeConfig::new(Config::from_overrides(&node).unwrap()));
        let [before, after]: [Settings; 2] = [before, after].map(|text| {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(key, value)| (key.into(), value.into())).collect()
        });
        rules.validate(&ConfigResource::topic("t"), &after)?;
        rules.validate_change(ResourceType::Topic, &before, &after)
    }

    #[test]
    fn only_tiered_topics_need_limits_that_fit() {
        let tiered = |settings| change("", &format!("{TIERED}=true {settings}"));
        for settings in [
            "cleanup.policy=",
            "local.retention.bytes=9 remote.copy.lag.bytes=9 remote.log.copy.disable=true",
            "retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=5",
            "local.retention.ms=0 remote.copy.lag.ms=-1",
        ] {
            assert_eq!(tiered(settings), Ok(()), "{settings}");
        }
        for (settings, text) in [
            ("cleanup.policy=delete,compact", "only supports topics with cleanup.policy=delete"),
            ("local.retention.bytes=10", "not be more than retention.bytes property value: 9"),
            (
                "retention.ms=0 local.retention.ms=-1",
                "not be -1 as retention.ms value is set as 0.",
            ),
            ("remote.copy.lag.bytes=10", "not exceed local.retention.bytes (effective value: 9)"),
            ("local.retention.ms=0 remote.copy.lag.ms=1", "1 for configuration remote.copy.lag.ms"),
            ("local.retention.ms=1 remote.log.copy.disable=true", "`retention.ms` must be set to"),
        ] {
            let error = tiered(settings).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidConfig);
            assert!(error.message.unwrap().contains(text), "{settings}");
            assert_eq!(change("", settings), Ok(()));
        }
    }

    #[test]
    fn tiering_ends_only_with_consent_to_delete() {
        let before = "remote.storage.enable=TRUE remote.log.delete.on.disable=true";
        for after in ["", "remote.storage.enable=false"] {
            let message = change(before, after).unwrap_err().message.unwrap();
            assert!(
                message.starts_with("It is invalid to disable") && message.ends_with("=true`.")
            );
            assert_eq!(
                change(before, &format!("{after} remote.log.delete.on.disable=true")),
                Ok(())
            );
        }
        assert_eq!(change(before, "remote.storage.enable=true"), Ok(()));
    }

    #[test]
    fn groups_and_client_metrics() {
        let of = |kind, name: &str| ConfigResource::new(kind, name);
        let group = of(ResourceType::Group, "g");
        assert_eq!(check(&group, &[("consumer.session.timeout.ms", "50000")]), Ok(()));
        for (key, value, text) in [
            (
                "consumer.session.timeout.ms",
                "1",
                "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
            ),
            (
                "streams.num.standby.replicas",
                "9",
                "streams.num.standby.replicas must be less than or equal to 2",
            ),
            (
                "streams.task.offset.interval.ms",
                "1",
                "streams.task.offset.interval.ms must be greater than or equal to 15000",
            ),
            (
                TAGS,
                "a, a",
                "streams.rack.aware.assignment.tags must not contain duplicate tag keys.",
            ),
            (
                "streams.assignor.name",
                "mine",
                "streams.assignor.name 'mine' is not a registered task assignor. Registered \
                 assignors are: [sticky].",
            ),
        ] {
            assert_eq!(check(&group, &[(key, value)]), Err((40, text.to_owned())));
        }
        assert_eq!(check(&group, &[("streams.assignor.name", "sticky")]), Ok(()));
        let metrics = of(ResourceType::ClientMetrics, "m");
        assert_eq!(check(&metrics, &[("match", "client_id=a.*")]), Ok(()));
        assert_eq!(check(&metrics, &[("match", "colour=red")]).unwrap_err().0, 40);
        assert_eq!(check(&metrics, &[("interval.ms", "1")]).unwrap_err().0, 42);
        assert_eq!(check(&metrics, &[("other", "1")]).unwrap_err().0, 42);
    }

    #[test]
    fn lists_and_their_first_values() {
        let rules = SettingRules::new(RuntimeConfig::new(Config::from_overrides(&[]).unwrap()));
        assert!(rules.is_list(ResourceType::Topic, "cleanup.policy"));
        assert!(!rules.is_list(ResourceType::Topic, "retention.ms"));
        assert!(!rules.is_list(ResourceType::ClientMetrics, "metrics"));
        assert!(!rules.is_list(ResourceType::Topic, "no.such.key"));
        let first = rules.default_value(ResourceType::Topic, "cleanup.policy");
        assert_eq!(first.as_deref(), Some("delete"));
    }
}
