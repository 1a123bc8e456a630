//! What Kafka 3 with ZooKeeper did otherwise than Kafka 4, as far as clients break without it.
//! `ottla.kafka3.enable` chooses the row of [`Behavior`]; no other code reads that key. `[P]`
//!
//! Whatever is stored must stay valid for Kafka 4.4, and for a node without the setting:
//!
//! | setting | stored | Kafka 4.4 |
//! |---|---|---|
//! | a small `segment.bytes` | as `internal.segment.bytes`, which has no minimum | obeys it |
//! | a small dynamic `log.segment.bytes` | as it is | ignores a broker's invalid value |
//! | a key that Kafka 4 has removed | as it is | ignores an unknown key |
//! | a committed offset | in value version 3, without its topic's id | reads it, as after an upgrade |

use std::sync::LazyLock;

use ottla_protocol::apis::Api;

use crate::definition::{Table, read_table_with};
use crate::sources::{Given, GivenSettings};
use crate::topic::Overrides;
use crate::{Config, Scope, Type, Value, keys, table, zookeeper};

/// What depends on the release of Kafka that a node follows.
#[derive(Debug)]
pub struct Behavior {
    /// The keys, with their defaults and ranges.
    table: fn() -> &'static Table,
    /// Clients know `internal.segment.bytes` as a small `segment.bytes`.
    renames_small_segments: bool,
    /// A Metadata request that creates a topic gets `LEADER_NOT_AVAILABLE`, or the error of the
    /// creation, instead of `UNKNOWN_TOPIC_OR_PARTITION`.
    pub reports_auto_creation: bool,
    /// A request with a timeout of 0 creates, extends or deletes its topics, instead of expiring.
    pub accepts_zero_timeout: bool,
    /// Removing the cluster's `min.insync.replicas`, as an AlterConfigs without it does, restores the
    /// static value. Kafka 4 refuses, because eligible leader replicas need a stored one.
    pub resets_min_isr: bool,
    /// True if commits are stored in value version 3, without the topic's id. Lag monitors that read
    /// `__consumer_offsets`, such as Burrow 1.9.4 and kminion 2.2, cannot parse version 4.
    pub omits_topic_ids_of_commits: bool,
    /// The APIs whose newest versions are not advertised, each with the newest one that is.
    version_limits: &'static [(Api, i16)],
}

/// Clients use the newest version that a broker advertises, so these limits keep an application's
/// results as they were on Kafka 3.9. Newer versions are still served to clients that do not ask.
///
/// The other versions that are newer than those of Kafka 3.9 stay advertised:
///
/// | versions | reason |
/// |---|---|
/// | Produce 12, EndTxn 5, TxnOffsetCommit 5 | clients need them while `transaction.version` is 2 |
/// | ConsumerGroupHeartbeat 1, the APIs of share and streams groups | these groups need them |
/// | ListOffsets 10 and 11, ApiVersions 5, AlterPartitionReassignments 1, DescribeCluster 2, ListTransactions 2, AddRaftVoter 1 | they add options, whose defaults give the old result |
/// | Metadata 13, DescribeLogDirs 5, DeleteGroups 3, ConsumerGroupDescribe 1 | they only add a field to the response |
/// | ListConfigResources 1 | it has a new name, and the old call of Java's admin client gets the old result |
/// | Fetch 18, WriteTxnMarkers 2, Vote 2, BrokerHeartbeat 2 | their new fields are for nodes |
const KAFKA_3_VERSION_LIMITS: &[(Api, i16)] = &[
    // The next versions of these four replace topic names with ids.
    (Api::Produce, 12),
    (Api::OffsetCommit, 9),
    (Api::OffsetFetch, 9),
    (Api::TxnOffsetCommit, 5),
    // Version 6 returns an error for a missing group, instead of the state `Dead`.
    (Api::DescribeGroups, 5),
    // Version 2 no longer returns a result for each feature.
    (Api::UpdateFeatures, 1),
];

const KAFKA_3: Behavior = Behavior {
    table: kafka3_table,
    renames_small_segments: true,
    reports_auto_creation: true,
    accepts_zero_timeout: true,
    resets_min_isr: true,
    omits_topic_ids_of_commits: true,
    version_limits: KAFKA_3_VERSION_LIMITS,
};

const KAFKA_4: Behavior = Behavior {
    table,
    renames_small_segments: false,
    reports_auto_creation: false,
    accepts_zero_timeout: false,
    resets_min_isr: false,
    omits_topic_ids_of_commits: false,
    version_limits: &[],
};

const DEFINITIONS: [(Scope, &str); 2] = [
    (Scope::Broker, include_str!("keys/kafka3_broker.txt")),
    (Scope::Topic, include_str!("keys/kafka3_topic.txt")),
];

/// Ends a message about something that Kafka 3 accepts.
pub const ADVICE: &str = "For the behavior of Kafka 3, set ottla.kafka3.enable=true on all nodes.";

const SEGMENT_BYTES: &str = "segment.bytes";
const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";

/// Kafka 3's defaults for the keys of KRaft, which say that a broker uses ZooKeeper.
const WITHOUT_KRAFT: [(&str, &str); 5] = [
    ("process.roles", ""),
    ("node.id", "-1"),
    ("controller.listener.names", ""),
    ("controller.quorum.bootstrap.servers", ""),
    ("controller.quorum.voters", ""),
];

/// In Kafka 3.9 their default is -1, which stands for [`COMMON_POOL_SIZE`].
const POOL_SIZES: [&str; 2] = [
    keys::REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE.name,
    keys::REMOTE_LOG_MANAGER_EXPIRATION_THREAD_POOL_SIZE.name,
];
const COMMON_POOL_SIZE: &str = "remote.log.manager.thread.pool.size";
const FROM_COMMON_POOL_SIZE: &str = "implied by remote.log.manager.thread.pool.size";

/// A key and its new value; `None` removes it.
pub type NewValue = (String, Option<String>);

fn kafka3_table() -> &'static Table {
    static TABLE: LazyLock<Table> = LazyLock::new(|| read_table_with(&DEFINITIONS));
    &TABLE
}

fn has_text(settings: &GivenSettings, key: &str) -> bool {
    settings.get(key).is_some_and(|it| !it.text.trim().is_empty())
}

fn is_enabled(settings: &GivenSettings) -> bool {
    match settings.get(keys::OTTLA_KAFKA3_ENABLE.name) {
        // An invalid value is reported later, like that of any key.
        Some(given) => matches!(Value::parse(Type::Boolean, &given.text), Ok(Value::Boolean(true))),
        None => has_text(settings, zookeeper::CONNECT),
    }
}

/// The behavior that the settings ask for. Adds the key if `zookeeper.connect` implies it.
pub(crate) fn choose(settings: &mut GivenSettings) -> &'static Behavior {
    if !is_enabled(settings) {
        return &KAFKA_4;
    }
    let origin = format!("implied by {}", zookeeper::CONNECT);
    let implied = Given { text: "true".to_owned(), origin };
    settings.entry(keys::OTTLA_KAFKA3_ENABLE.name.to_owned()).or_insert(implied);
    &KAFKA_3
}

/// Replaces the defaults of Kafka 3 that Kafka 4 refuses by what they mean. A file has them if it was
/// made from a list of all settings. Call it before anything is concluded from the keys that are set.
pub(crate) fn translate_defaults(settings: &mut GivenSettings) {
    if has_text(settings, zookeeper::CONNECT) && !has_text(settings, keys::PROCESS_ROLES.name) {
        settings.retain(|key, it| !WITHOUT_KRAFT.contains(&(key.as_str(), it.text.trim())));
    }
    for key in POOL_SIZES {
        let follows = settings.get(key).is_some_and(|it| follows_common_pool(key, &it.text));
        if !follows || !is_enabled(settings) {
            continue;
        }
        // Its default is 10, as that of the common size was.
        settings.remove(key);
        if let Some(common) = settings.get(COMMON_POOL_SIZE) {
            let size = Given { text: common.text.clone(), origin: FROM_COMMON_POOL_SIZE.into() };
            settings.insert(key.to_owned(), size);
        }
    }
}

pub(crate) fn follows_common_pool(key: &str, text: &str) -> bool {
    POOL_SIZES.contains(&key) && text.trim() == "-1"
}

/// True if a key has an effect because [`translate_defaults`] gave its value to another.
pub(crate) fn is_followed(config: &Config, key: &str) -> bool {
    key == COMMON_POOL_SIZE
        && POOL_SIZES.iter().any(|pool| config.origin(pool) == Some(FROM_COMMON_POOL_SIZE))
}

/// True for a key that only Kafka 3 has.
pub fn is_removed(scope: Scope, key: &str) -> bool {
    table().get(scope, key).is_none() && kafka3_table().get(scope, key).is_some()
}

/// Why a setting that Kafka 3 has is given in vain; `None` if it is obeyed.
pub(crate) fn why_ignored(key: &str, text: &str) -> Option<&'static str> {
    match key {
        "inter.broker.protocol.version" => Some("it is only shown to clients"),
        "message.format.version" => Some("records are always stored in format 2"),
        "message.downconversion.enable" if text.trim().eq_ignore_ascii_case("false") => {
            Some("records are always converted for old consumers")
        }
        _ => None,
    }
}

fn is_small_segment(text: &str) -> bool {
    KAFKA_4.needs_kafka3(Scope::Topic, SEGMENT_BYTES, text)
}

impl Behavior {
    fn accepts(&self, scope: Scope, key: &str, text: &str) -> bool {
        (self.table)().get(scope, key).is_some_and(|key| key.parse(text).is_ok())
    }

    /// True for a setting that is invalid here, and valid in Kafka 3.
    pub fn needs_kafka3(&self, scope: Scope, key: &str, text: &str) -> bool {
        !self.accepts(scope, key, text) && KAFKA_3.accepts(scope, key, text)
    }

    /// Returns the newest version of an API that may be advertised, or `None` if all may be.
    pub fn version_limit(&self, api_key: i16) -> Option<i16> {
        let limit = self.version_limits.iter().find(|(api, _)| api.key() == api_key);
        limit.map(|(_, version)| *version)
    }

    /// Changes of a topic's settings, as they are stored.
    pub fn to_stored(&self, mut changes: Vec<NewValue>) -> Vec<NewValue> {
        if !self.renames_small_segments {
            return changes;
        }
        // CreateTopics can repeat a key, and then the last value counts.
        let Some((_, size)) = changes.iter_mut().rfind(|(key, _)| key == SEGMENT_BYTES) else {
            return changes;
        };
        // Any other size removes the internal key, which would take precedence.
        let small = size.take_if(|text| is_small_segment(text));
        match changes.iter_mut().rfind(|(key, _)| key == INTERNAL_SEGMENT_BYTES) {
            Some((_, Some(_set_by_client))) => {}
            Some((_, removed)) => *removed = small,
            None => changes.push((INTERNAL_SEGMENT_BYTES.to_owned(), small)),
        }
        changes
    }

    /// A topic's stored settings, as clients see them.
    pub fn to_shown(&self, stored: &Overrides) -> Overrides {
        let mut shown = stored.clone();
        if self.renames_small_segments
            && let Some(size) = stored.get(INTERNAL_SEGMENT_BYTES)
            && is_small_segment(size)
        {
            shown.remove(INTERNAL_SEGMENT_BYTES);
            shown.insert(SEGMENT_BYTES.into(), size.clone());
        }
        shown
    }
}

#[doc(hidden)]
impl Config {
    pub fn behavior(&self) -> &'static Behavior {
        self.behavior
    }

    /// The keys as this node knows them.
    pub fn table(&self) -> &'static Table {
        (self.behavior.table)()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zookeeper_implies_the_setting_unless_it_is_given() {
        let is_on = |settings: &[(&str, &str)]| {
            let config = Config::from_overrides(settings).unwrap();
            assert_eq!(
                config.behavior().reports_auto_creation,
                config.get(keys::OTTLA_KAFKA3_ENABLE)
            );
            config.behavior().reports_auto_creation
        };
        assert!(!is_on(&[]));
        assert!(!is_on(&[("zookeeper.connect", "")]));
        assert!(is_on(&[("zookeeper.connect", "zk")]));
        assert!(is_on(&[("ottla.kafka3.enable", " TRUE")]));
        assert!(!is_on(&[("zookeeper.connect", "zk"), ("ottla.kafka3.enable", "false")]));
    }

    #[test]
    fn no_change_stores_a_segment_size_that_kafka_4_refuses() {
        let changes = |size: Option<&str>, internal: Option<&str>| {
            vec![
                (SEGMENT_BYTES.to_owned(), size.map(str::to_owned)),
                (INTERNAL_SEGMENT_BYTES.to_owned(), internal.map(str::to_owned)),
            ]
        };
        for (given, stored) in [
            (changes(Some("14"), None), changes(None, Some("14"))),
            (changes(Some("1048575"), Some("99")), changes(None, Some("99"))),
            (changes(Some("1048576"), None), changes(Some("1048576"), None)),
        ] {
            assert_eq!(KAFKA_4.to_stored(given.clone()), given);
            assert_eq!(KAFKA_3.to_stored(given), stored);
        }
    }
}
