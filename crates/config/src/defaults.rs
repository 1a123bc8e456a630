//! The defaults for development, where they are not Kafka's. `[P]`
//!
//! | table | applies to |
//! |---|---|
//! | [`WITHOUT_FILE`] | a node without a properties file |
//! | [`replication_settings`] | the nodes of `ottla cluster`, and the clusters of the test libraries |
//! | [`DEV`] | any node with `--dev`, before the other two |
//!
//! Each row of `--dev` is a setting, so that a user can take it back or use it alone. Apart from the
//! image's default [retention](crate::retention), no other code decides by `ottla.dev.enable`.

use crate::sources::{Given, GivenSettings};
use crate::{Config, FromValue as _, Scope, Type, Value, keys};

pub const WITHOUT_FILE: [(&str, &str); 13] = [
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093"),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("log.dirs", "ottla-data"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("ottla.hints.enable", "true"),
];

/// Settings that give all topics up to three replicas, of which a majority must be in sync.
pub fn replication_settings(nodes: usize) -> [(&'static str, usize); 7] {
    let replicas = nodes.min(3);
    let in_sync = replicas.div_ceil(2);
    [
        ("default.replication.factor", replicas),
        ("min.insync.replicas", in_sync),
        ("offsets.topic.replication.factor", replicas),
        ("transaction.state.log.replication.factor", replicas),
        ("transaction.state.log.min.isr", in_sync),
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", in_sync),
    ]
}

/// The manual has the reason for each row.
pub const DEV: [(&str, &str); 20] = [
    ("ottla.fetch.max.wait.ms", "100"),
    ("group.initial.rebalance.delay.ms", "50"),
    ("group.streams.initial.rebalance.delay.ms", "50"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.min.heartbeat.interval.ms", "1"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.heartbeat.interval.ms", "1"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.streams.heartbeat.interval.ms", "500"),
    ("group.streams.min.heartbeat.interval.ms", "1"),
    ("group.streams.assignment.interval.ms", "0"),
    ("ottla.group.disconnect.timeout.ms", "1250"),
    ("ottla.hints.enable", "true"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    ("ottla.fewer.replicas.enable", "true"),
    ("ottla.auto.create.topics.wait.enable", "true"),
    ("offsets.topic.segment.bytes", SMALL_SEGMENT),
    ("transaction.state.log.segment.bytes", SMALL_SEGMENT),
    ("share.coordinator.state.topic.segment.bytes", SMALL_SEGMENT),
];

/// The default of `message.max.bytes`, because a batch must fit into a segment.
const SMALL_SEGMENT: &str = "1048588";

/// The origin of the rows of [`DEV`].
pub(crate) const DEV_ORIGIN: &str = "--dev";

/// Adds the rows of [`DEV`] that are not set, if the settings ask for them.
pub(crate) fn add_dev(settings: &mut GivenSettings) {
    if !is_on(settings, keys::OTTLA_DEV_ENABLE.name) {
        return;
    }
    for (key, value) in DEV {
        let number = |text: &str| text.trim().parse::<i32>().ok();
        // Settings that work without the switch must work with it.
        let bound = lower_bound_key(key).and_then(|it| number(&settings.get(&it)?.text));
        let text = match bound.zip(number(value)) {
            Some((bound, value)) => bound.max(value).to_string(),
            None => value.to_owned(),
        };
        settings
            .entry(key.to_owned())
            .or_insert_with(|| Given { text, origin: DEV_ORIGIN.to_owned() });
    }
}

/// With `--breakpoints`, a member can be silent so long.
pub const MAX_BREAKPOINT_MS: i64 = 3_600_000;

/// By default the broker would close the connection of a stopped member after ten minutes.
pub(crate) fn add_breakpoints(settings: &mut GivenSettings) {
    if is_on(settings, keys::OTTLA_BREAKPOINTS_ENABLE.name) {
        let idle =
            Given { text: MAX_BREAKPOINT_MS.to_string(), origin: "--breakpoints".to_owned() };
        settings.entry(keys::CONNECTIONS_MAX_IDLE_MS.name.to_owned()).or_insert(idle);
    }
}

/// An invalid value is reported later, like that of any key.
fn is_on(settings: &GivenSettings, switch: &str) -> bool {
    let value = settings.get(switch).map(|it| Value::parse(Type::Boolean, &it.text));
    matches!(value, Some(Ok(Value::Boolean(true))))
}

impl Config {
    /// The value and Kafka's default, if a row of [`DEV`] sets this number.
    #[doc(hidden)]
    pub fn shortened_by_dev(&self, name: &str) -> Option<(i32, i32)> {
        let (_, row) = self.in_force(name).filter(|(_, it)| it.origin == DEV_ORIGIN)?;
        let default = self.table().get(Scope::Broker, name)?.default.as_ref()?;
        i32::from_value(&row.value).zip(i32::from_value(default))
    }
}

/// The setting that a row must not go below.
fn lower_bound_key(key: &str) -> Option<String> {
    match key.strip_prefix("group.") {
        Some(of_group) => Some(crate::group::bound_keys(of_group).0),
        None => key.ends_with(".segment.bytes").then(|| "message.max.bytes".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dev_with(settings: &[(&str, &str)]) -> Config {
        Config::from_overrides(&[&[("ottla.dev.enable", "true")], settings].concat()).unwrap()
    }

    #[test]
    fn each_row_is_a_valid_setting_that_only_the_switch_adds() {
        let dev = dev_with(&[]);
        assert_eq!(dev.warnings(), [""; 0]);
        let plain = dev_with(&[("ottla.dev.enable", "false")]);
        for (key, value) in DEV {
            assert_eq!(dev.text(key).as_deref(), Some(value));
            assert_eq!(dev.origin(key), Some(DEV_ORIGIN));
            assert_ne!(plain.origin(key), Some(DEV_ORIGIN));
        }
    }

    #[test]
    fn each_row_can_be_set_back_alone() {
        for (key, _) in DEV {
            let default = crate::table().get(Scope::Broker, key).unwrap().default.as_ref();
            let default = default.unwrap().to_config_text();
            assert_eq!(dev_with(&[(key, &default)]).text(key), Some(default));
        }
    }

    #[test]
    fn a_row_respects_the_bounds_that_are_set() {
        for (bound, value, key) in [
            ("group.share.min.heartbeat.interval.ms", "2000", "group.share.heartbeat.interval.ms"),
            (
                "group.consumer.min.assignment.interval.ms",
                "700",
                "group.consumer.assignment.interval.ms",
            ),
            ("message.max.bytes", "8000000", "offsets.topic.segment.bytes"),
        ] {
            assert_eq!(dev_with(&[(bound, value)]).text(key).as_deref(), Some(value));
        }
    }

    #[test]
    fn a_heartbeat_can_be_shorter_than_its_row() {
        let key = "group.streams.heartbeat.interval.ms";
        assert_eq!(dev_with(&[(key, "100")]).shortened_by_dev(key), None);
        assert_eq!(dev_with(&[]).shortened_by_dev(key), Some((500, 5000)));
    }

    #[test]
    fn only_breakpoints_keep_idle_connections_longer() {
        let on = ("ottla.breakpoints.enable", "true");
        let idle = |settings| dev_with(settings).get(keys::CONNECTIONS_MAX_IDLE_MS);
        let own = [on, ("connections.max.idle.ms", "5000")];
        assert_eq!([idle(&[]), idle(&own[..1]), idle(&own)], [600_000, 3_600_000, 5000]);
    }
}
