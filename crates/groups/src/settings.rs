//! The effective settings of one group: its own, or else the broker's. `[P]`
//!
//! The defaults here are Kafka's. A field is named after its key, without the prefix of the kind.

use std::time::Duration;

use crate::Kind;

/// The settings of a group id, for each kind that it may have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `group.consumer.*` and `consumer.*`.
    pub consumer: ConsumerSettings,
    /// `group.share.*` and `share.*`, about members.
    pub share: ShareSettings,
    /// `group.share.*` and `share.*`, about records.
    pub delivery: DeliverySettings,
    /// `group.streams.*` and `streams.*`.
    pub streams: StreamsSettings,
}

impl Settings {
    pub(crate) fn membership(&self, kind: Kind) -> &MembershipSettings {
        match kind {
            Kind::Share => &self.share.membership,
            Kind::Streams => &self.streams.membership,
            Kind::Consumer | Kind::Classic => &self.consumer.membership,
        }
    }
}

/// The settings that each kind has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipSettings {
    /// A member that sends no heartbeat for this time is removed.
    pub session_timeout: Duration,
    /// The interval that members are told.
    pub heartbeat_interval: Duration,
    /// Minimum time between two assignments.
    pub assignment_interval: Duration,
    /// `assignor.offload.enable`: large assignments are computed in a job.
    pub offload_assignor: bool,
    /// Maximum number of members.
    pub max_size: usize,
}

impl Default for MembershipSettings {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            assignment_interval: Duration::from_secs(1),
            offload_assignor: true,
            max_size: i32::MAX as usize,
        }
    }
}

/// The settings of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerSettings {
    /// Those that each kind has.
    pub membership: MembershipSettings,
    /// `uniform`, `range` or both, the default first.
    pub assignors: Vec<String>,
    /// `migration.policy` lets classic groups with members become consumer groups.
    pub allows_upgrade: bool,
    /// `migration.policy` lets consumer groups with members become classic groups.
    pub allows_downgrade: bool,
    /// Regular expressions are resolved again after this time.
    pub regex_refresh_interval: Duration,
    /// `group.max.size`, which limits a downgrade.
    pub classic_max_size: usize,
}

impl Default for ConsumerSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings::default(),
            assignors: vec!["uniform".to_owned(), "range".to_owned()],
            allows_upgrade: true,
            allows_downgrade: true,
            regex_refresh_interval: Duration::from_secs(600),
            classic_max_size: i32::MAX as usize,
        }
    }
}

/// The settings of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// Those that each kind has.
    pub membership: MembershipSettings,
    /// A partition whose state is still not initialized after this time is tried again.
    pub initialize_retry_interval: Duration,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings { max_size: 200, ..MembershipSettings::default() },
            initialize_retry_interval: Duration::from_secs(30),
        }
    }
}

/// Where a share group begins to read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At its end.
    Latest,
    /// At its start.
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

/// The settings of the partitions of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliverySettings {
    /// How long a delivered record stays locked.
    pub record_lock_duration: Duration,
    /// Maximum number of deliveries of a record.
    pub delivery_count_limit: i16,
    /// Maximum number of records in flight in one partition.
    pub max_record_locks: usize,
    /// Where the group begins to read.
    pub auto_offset_reset: OffsetReset,
    /// `isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `renew.acknowledge.enable`.
    pub allows_renew: bool,
    /// `errors.deadletterqueue.topic.name`, unless it is empty.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_dead_letters: bool,
}

impl Default for DeliverySettings {
    fn default() -> Self {
        Self {
            record_lock_duration: Duration::from_secs(30),
            delivery_count_limit: 5,
            max_record_locks: 2000,
            auto_offset_reset: OffsetReset::Latest,
            read_committed: false,
            allows_renew: true,
            dead_letter_topic: None,
            copies_dead_letters: false,
        }
    }
}

/// The settings of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    /// Those that each kind has.
    pub membership: MembershipSettings,
    /// How long a new group waits for more members before its first assignment.
    pub initial_rebalance_delay: Duration,
    /// Standby replicas of each stateful task.
    pub num_standby_replicas: i32,
    /// Interval between reports of task offsets.
    pub task_offset_interval: Duration,
    /// Lag up to which a task counts as caught up.
    pub acceptable_recovery_lag: i64,
    /// Client tags over which standby replicas are spread.
    pub rack_aware_assignment_tags: Vec<String>,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings::default(),
            initial_rebalance_delay: Duration::from_secs(3),
            num_standby_replicas: 0,
            task_offset_interval: Duration::from_secs(60),
            acceptable_recovery_lag: 10_000,
            rack_aware_assignment_tags: Vec::new(),
        }
    }
}
