//! Settings of single groups, and their relation to those of the broker. `[P]`

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

use super::{Config, ConfigError, FromValue, Scope, Source, Value, keys, table};

/// The assignors that are built in, by key: each with its name, and its class in Kafka.
const ASSIGNORS: [(&str, &[(&str, &str)]); 3] = [
    (
        keys::GROUP_CONSUMER_ASSIGNORS.name,
        &[("uniform", "assignor.UniformAssignor"), ("range", "assignor.RangeAssignor")],
    ),
    (keys::GROUP_SHARE_ASSIGNORS.name, &[("simple", "assignor.SimpleAssignor")]),
    (keys::GROUP_STREAMS_ASSIGNORS.name, &[("sticky", "streams.assignor.StickyTaskAssignor")]),
];

/// The values of one group.
#[derive(Clone, Copy, Debug)]
pub struct GroupValues<'a> {
    /// Its own settings.
    pub own: Option<&'a BTreeMap<Arc<str>, Arc<str>>>,
    pub config: &'a Config,
}

impl GroupValues<'_> {
    /// The value of a group's key: its own, the broker's, or the default.
    pub fn get<T: FromValue + Default>(self, name: &str) -> T {
        let key = table().get(Scope::Group, name);
        let own = self.own.and_then(|own| key?.parse(own.get(name)?).ok());
        let of_broker = || self.config.lookup(&format!("group.{name}")).map(|(_, value)| value);
        let value = own.as_ref().or_else(of_broker).or_else(|| key?.default.as_ref());
        value.and_then(T::from_value).unwrap_or_default()
    }

    /// As [`Self::get`], within the broker's bounds, which may have changed since it was set.
    pub fn number(self, name: &str) -> i32 {
        let (low, high) = bounds(self.config, name);
        self.get::<i32>(name).min(high.unwrap_or(i32::MAX)).max(low.unwrap_or(i32::MIN))
    }
}

/// The lowest and highest value that the broker allows for a group's key.
pub fn bounds(config: &Config, name: &str) -> (Option<i32>, Option<i32>) {
    let (low, high) = bound_keys(name);
    (number(config, &low), number(config, &high))
}

/// The broker's keys for the bounds of a group's key. Either may not exist.
pub fn bound_keys(name: &str) -> (String, String) {
    let (kind, rest) = name.split_once('.').unwrap_or_default();
    let rest = rest.trim_prefix("num.");
    (format!("group.{kind}.min.{rest}"), format!("group.{kind}.max.{rest}"))
}

fn number(config: &Config, key: &str) -> Option<i32> {
    config.lookup(key).and_then(|(_, value)| i32::from_value(value))
}

/// Checks the broker's values against their bounds and each other, as Kafka does.
pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    let require = |left: &str, relation: &str, right: &str, holds: fn(&i32, &i32) -> bool| match (
        number(config, left),
        number(config, right),
    ) {
        (Some(a), Some(b)) if !holds(&a, &b) => {
            Err(ConfigError::Conflict(format!("{left} must be {relation} {right}")))
        }
        _ => Ok(()),
    };
    let at_least =
        |left: &str, right: &str| require(left, "greater than or equal to", right, i32::ge);
    for key in table().of(Scope::Group) {
        let (name, (low, high)) = (format!("group.{}", key.name), bound_keys(key.name));
        at_least(&high, &low)?;
        // Dynamic values are moved into the bounds, which differ between brokers.
        if config
            .lookup(&name)
            .is_some_and(|(it, _)| matches!(it, Source::Static | Source::Default))
        {
            at_least(&name, &low)?;
            require(&name, "less than or equal to", &high, i32::le)?;
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let key = |name| format!("group.{kind}.{name}");
        require(&key("heartbeat.interval.ms"), "less than", &key("session.timeout.ms"), i32::lt)?;
    }
    at_least("group.share.max.share.sessions", "group.share.max.size")
}

/// A warning for each assignor that is not built in.
pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    for (key, known) in ASSIGNORS {
        let Some((_, Value::List(names))) = config.lookup(key) else { continue };
        for name in names {
            let class = name.strip_prefix("org.apache.kafka.coordinator.group.");
            if !known.iter().any(|known| name == known.0 || class == Some(known.1)) {
                let name = name.escape_debug();
                warnings
                    .push(format!("{key}: {name} is left out, because no Java classes are loaded"));
            }
        }
    }
    warnings
}

/// Returns the milliseconds of an ISO 8601 duration, such as `P1DT2H3M4.5S`. As in Java, a day has 24
/// hours, and there are no longer units.
pub fn duration_millis(text: &str) -> Option<i64> {
    let span = SpanParser::new().parse_span(text).ok().filter(|span| span.get_weeks() == 0)?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.as_millis().try_into().ok()
}

/// Parses the duration in a group's `by_duration:` setting.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // Kafka must be able to read the stored value, and Java has fractions only of seconds.
    let has_other_fraction = text.contains(['.', ',']) && !text.ends_with(['S', 's']);
    let millis = duration_millis(text).filter(|_| !has_other_fraction)?;
    millis.try_into().ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_does_not_start_with_values_outside_of_their_bounds() {
        for (key, value, text) in [
            ("group.consumer.session.timeout.ms", "1000", "or equal to group.consumer.min.session"),
            (
                "group.share.min.heartbeat.interval.ms",
                "20000",
                "group.share.max.heartbeat.interval.ms must",
            ),
            ("group.streams.num.standby.replicas", "3", "or equal to group.streams.max.standby"),
            ("group.share.max.share.sessions", "10", "or equal to group.share.max.size"),
        ] {
            let error = Config::from_overrides(&[(key, value)]).unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn an_assignor_of_the_operators_own_gets_a_warning() {
        let names = "org.apache.kafka.coordinator.group.assignor.RangeAssignor,com.example.Mine";
        let config = Config::from_overrides(&[("group.consumer.assignors", names)]).unwrap();
        let [warning] = &warnings(&config)[..] else { panic!("not one warning") };
        assert!(warning.contains("com.example.Mine is left out"));
    }

    #[test]
    fn durations() {
        assert_eq!(parse_duration("P1dT2H3M4.5S"), Some(Duration::from_millis(93_784_500)));
        assert_eq!(["PT1M", "pt1s", "-PT1S"].map(duration_millis), [60_000, 1000, -1000].map(Some));
        for text in ["P1M", "P1Y", "P1W", "P1H", "PT1D", "P", "PT", "1D", "1 day"] {
            assert_eq!(duration_millis(text), None, "{text}");
        }
        for text in ["P1DT", "PT1.5M", "PT1S1M", "PT-1S", "-PT1S", "PT1E3S"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
