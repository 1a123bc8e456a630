//! Decides where Kafka's default retention of seven days does not apply. `[P]`
//!
//! The result is a value for Kafka's own keys, so logs, coordinators and DescribeConfigs all see the
//! retention that applies. For records it is `log.retention.hours`, which every other key overrides.
//!
//! The controller stores the choice with the data, so that it also holds when the data is opened in
//! another way.

use crate::defaults::DEV_ORIGIN;
use crate::{Config, Setting, Value, keys, seed, topic, without_file};

/// Committed offsets have no value for "forever". This is more than 4,000 years.
const LONGEST_MINUTES: i32 = i32::MAX;

const RECORD_KEYS: [&str; 3] =
    [keys::LOG_RETENTION_MS.name, keys::LOG_RETENTION_MINUTES.name, keys::LOG_RETENTION_HOURS.name];

/// The origin of the retention of a cluster that has a seed.
const SEED_ORIGIN: &str = "seed folder";

/// The origin of the retention that the cluster has stored by itself.
const STORED_ORIGIN: &str = "stored with the data";

/// What a node's static settings say about the expiry of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetentionChoice {
    /// `ottla.unlimited.retention.enable` is in effect, and the user has set no retention.
    Unlimited,
    /// The user has set a retention, or has turned that setting off.
    Limited,
    /// Whatever the cluster has stored applies.
    #[default]
    Open,
}

/// Returns true if a local broker or cluster keeps its records and committed offsets by default.
/// Tests see Kafka's values, unless a seed gives them old records.
pub fn is_unlimited_locally(is_temporary: bool, has_seed: bool) -> bool {
    !is_temporary || has_seed
}

impl Config {
    /// Turns off the kinds of expiry that the user has not asked for.
    pub(crate) fn complete_retention(&mut self) {
        let switch = keys::OTTLA_UNLIMITED_RETENTION_ENABLE;
        let has_seed = seed::folder(self).is_some();
        let is_local = self.without_file && self.container.is_none();
        if is_local && is_unlimited_locally(self.is_temporary(), has_seed) {
            self.imply(switch.name, Value::Boolean(true), without_file::ORIGIN);
        }
        if self.container.is_some() && self.get(keys::OTTLA_DEV_ENABLE) {
            self.imply(switch.name, Value::Boolean(true), DEV_ORIGIN);
        }
        let has_retention = RECORD_KEYS.iter().any(|key| self.is_set(key));
        self.retention_choice = match (has_retention, self.get(switch)) {
            (true, _) if topic::retention_ms(self) >= 0 => RetentionChoice::Limited,
            // Nobody opens temporary data again.
            (false, true) if !self.is_temporary() => RetentionChoice::Unlimited,
            (_, false) if self.is_set(switch.name) => RetentionChoice::Limited,
            _ => RetentionChoice::Open,
        };
        if self.get(switch) {
            let origin =
                if self.is_implied(switch.name) { without_file::ORIGIN } else { switch.name };
            self.keep_records(origin);
            self.keep_offsets(origin);
        }
        if has_seed {
            self.keep_results_of_seed();
        }
    }

    /// Returns what the static settings say about the expiry of records.
    #[doc(hidden)]
    pub fn retention_choice(&self) -> RetentionChoice {
        self.retention_choice
    }

    /// Keeps the committed offsets of a cluster that has stored that nothing expires. Kafka has no dynamic
    /// setting for them.
    pub(crate) fn keep_offsets_as_stored(&mut self) {
        self.keep_offsets(STORED_ORIGIN);
    }

    fn keep_offsets(&mut self, origin: &str) {
        self.imply(keys::OFFSETS_RETENTION_MINUTES.name, Value::Int(LONGEST_MINUTES), origin);
    }

    /// Kafka Streams gives its output the timestamps of its input, so the default retention would
    /// delete the results of an older seed at once. This also holds with a properties file.
    pub(crate) fn keep_results_of_seed(&mut self) {
        self.keep_records(SEED_ORIGIN);
    }

    fn keep_records(&mut self, origin: &str) {
        if !RECORD_KEYS.iter().any(|key| self.is_set(key)) {
            self.imply(keys::LOG_RETENTION_HOURS.name, Value::Int(-1), origin);
        }
    }

    fn imply(&mut self, key: &'static str, value: Value, origin: &str) {
        let setting = Setting { text: value.to_string(), value, origin: origin.to_owned() };
        self.given.entry(key).or_insert(setting);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::flags::Flags;
    use crate::{RuntimeConfig, Sources};

    const KAFKAS: (i64, i32) = (604_800_000, 10_080);
    const UNLIMITED: (i64, i32) = (-1, i32::MAX);

    /// Returns the retention of records and that of committed offsets.
    fn retention(config: &Config) -> (i64, i32) {
        assert_eq!(config.warnings(), [""; 0]);
        let log = topic::log_config(&BTreeMap::new(), config);
        (log.retention_ms, config.get(keys::OFFSETS_RETENTION_MINUTES))
    }

    fn with_file(lines: &str) -> Config {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("server.properties");
        let node = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
                    controller.quorum.voters=1@localhost:9093\n\
                    listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n";
        std::fs::write(&file, format!("{node}{lines}")).unwrap();
        Config::load(Sources { file: Some(file), ..Sources::default() }).unwrap()
    }

    #[test]
    fn nothing_expires_unless_one_of_kafkas_keys_says_so() {
        for (key, value, expected) in [
            ("num.partitions", "1", UNLIMITED),
            ("log.retention.hours", "1", (3_600_000, i32::MAX)),
            ("log.retention.minutes", "1", (60_000, i32::MAX)),
            ("log.retention.ms", "1", (1, i32::MAX)),
            ("offsets.retention.minutes", "5", (-1, 5)),
            ("ottla.unlimited.retention.enable", "false", KAFKAS),
        ] {
            assert_eq!(retention(&Config::from_overrides(&[(key, value)]).unwrap()), expected);
            let lines = format!("ottla.unlimited.retention.enable=true\n{key}={value}");
            assert_eq!(retention(&with_file(&lines)), expected, "{key}");
        }
    }

    #[test]
    fn a_file_and_a_temporary_broker_have_kafkas_values_unless_there_is_a_seed() {
        assert_eq!(retention(&with_file("")), KAFKAS);
        assert_eq!(retention(&with_file("ottla.seed.dir=kafka")), (-1, KAFKAS.1));
        for (seed, expected) in [(None, KAFKAS), (Some("kafka"), UNLIMITED)] {
            let flags = Flags { temporary_dir: Some("/t".as_ref()), seed, ..Flags::default() };
            assert_eq!(retention(&flags.load(&Sources::default()).unwrap()), expected);
        }
    }

    #[test]
    fn a_stored_choice_applies_unless_this_node_has_a_limit() {
        let stored = BTreeMap::from([("log.retention.ms".into(), "-1".into())]);
        for (lines, choice, expected) in [
            ("", RetentionChoice::Open, UNLIMITED),
            ("log.retention.hours=-1", RetentionChoice::Open, UNLIMITED),
            ("offsets.retention.minutes=5", RetentionChoice::Open, (-1, 5)),
            ("ottla.unlimited.retention.enable=true", RetentionChoice::Unlimited, UNLIMITED),
            ("ottla.unlimited.retention.enable=false", RetentionChoice::Limited, KAFKAS),
            ("log.retention.hours=1", RetentionChoice::Limited, (3_600_000, KAFKAS.1)),
        ] {
            let config = RuntimeConfig::new(with_file(lines));
            assert_eq!(config.current().retention_choice(), choice, "{lines}");
            config.apply(&config.follow_automatic_retention(&stored), &BTreeMap::new());
            assert_eq!(retention(&config.current()), expected, "{lines}");
            assert_eq!(crate::overridden::warnings(&config.current()), [""; 0]);
        }
    }

    #[test]
    fn the_sample_file_lets_no_results_of_a_seed_expire() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/server.properties");
        let sources = Sources { file: Some(file.into()), ..Sources::default() };
        let config = Flags { seed: Some("kafka"), ..Flags::default() }.load(&sources).unwrap();
        assert_eq!(retention(&config).0, -1);
    }

    #[test]
    fn a_cluster_that_has_loaded_a_seed_keeps_its_records_until_a_retention_is_stored() {
        let config = RuntimeConfig::new(with_file(""));
        let mut stored = BTreeMap::new();
        for (key, value, expected) in [(seed::DIGEST, "a", -1), ("log.retention.ms", "5", 5)] {
            stored.insert(key.into(), value.into());
            assert!(config.apply(&stored, &BTreeMap::new()).is_empty());
            assert_eq!(retention(&config.current()).0, expected);
            assert_eq!(crate::overridden::warnings(&config.current()), [""; 0]);
        }
    }
}
