//! Numbers and names that all modules use. `[P]`
//!
//! Each kind of number has a type of its own, with Kafka's name, so that an offset cannot be used
//! in place of an epoch.

mod date;
pub mod file_url;
mod host_port;
pub mod pace;
pub mod sorted;
pub mod text;
pub mod text_file;

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

pub use self::date::Date;
pub use self::host_port::HostPort;
pub use self::sorted::{Sort, SortedMap, SortedSet};

/// The release of Kafka that Ottla follows.
pub const KAFKA_VERSION: &str = "4.4.0";

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number! {
    /// The position of a record in its partition, from 0.
    Offset(i64)
}
number! {
    /// Number of a partition's leadership. A record has the epoch of the leader that appended it;
    /// -1 if unknown (KIP-101).
    LeaderEpoch(i32)
}
number! {
    /// Identifies a producer, to check its sequence numbers; -1 for none (KIP-98).
    ProducerId(i64)
}
number! {
    /// Distinguishes incarnations of a producer id; -1 for none (KIP-98).
    ProducerEpoch(i16)
}
number! {
    /// `node.id` of a broker or controller.
    BrokerId(i32)
}
number! {
    /// Milliseconds since 1970-01-01 UTC; -1 for none.
    Timestamp(i64)
}

impl Offset {
    /// No offset.
    pub const NONE: Self = Self(-1);
    /// The first offset of a partition.
    pub const ZERO: Self = Self(0);
}

impl Add<i64> for Offset {
    type Output = Self;
    /// Saturating, because numbers from outside can have any value.
    fn add(self, count: i64) -> Self {
        Self(self.0.saturating_add(count))
    }
}

impl AddAssign<i64> for Offset {
    fn add_assign(&mut self, count: i64) {
        *self = *self + count;
    }
}

impl Sub for Offset {
    type Output = i64;
    fn sub(self, other: Self) -> i64 {
        self.0.saturating_sub(other.0)
    }
}

impl LeaderEpoch {
    /// Unknown epoch.
    pub const NONE: Self = Self(-1);
}

impl ProducerId {
    /// No producer.
    pub const NONE: Self = Self(-1);
}

impl ProducerEpoch {
    /// Stands for no epoch in Kafka's messages.
    pub const NONE: Self = Self(-1);
}

impl Timestamp {
    /// No timestamp.
    pub const NONE: Self = Self(-1);
}

/// The id of a topic. A topic that is deleted and created again has a new one (KIP-516).
pub type TopicId = Uuid;

/// The id of a log directory (KIP-858).
pub type DirectoryId = Uuid;

/// Reserved directory ids (KIP-858).
pub mod directory {
    use crate::DirectoryId;

    /// In some directory of the broker, which had no directory ids when the replica was created.
    pub const MIGRATING: DirectoryId = DirectoryId::from_u128(0);
    /// In no directory yet; the broker will choose one.
    pub const UNASSIGNED: DirectoryId = DirectoryId::from_u128(1);
    /// In a directory that failed.
    pub const LOST: DirectoryId = DirectoryId::from_u128(2);

    /// True for ids that do not identify a directory.
    pub fn is_reserved(id: DirectoryId) -> bool {
        id.as_u128() < 100
    }
}

/// The text form of a UUID in Kafka: 22 characters of URL-safe base64 without padding.
pub fn uuid_text(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Parses Kafka's text form of a UUID; `None` if it is invalid.
pub fn parse_uuid(text: &str) -> Option<Uuid> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Some(Uuid::from_bytes(bytes.try_into().ok()?))
}

/// True for an id that Kafka can assign: not one of the first hundred, which are reserved, and
/// without a dash at the beginning of its text.
pub fn is_ordinary_uuid(id: Uuid) -> bool {
    id.as_u128() >= 100 && !uuid_text(id).starts_with('-')
}

/// A partition, by topic name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name, shared by its partitions.
    pub topic: Arc<str>,
    /// Its number, from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// Partition `partition` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    /// `topic-partition`, which is also the name of its directory.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Java's `String.trim`, for names and secrets.
pub trait JavaTrim {
    /// Without the characters up to the space at both ends. [`str::trim`] also removes Unicode's other
    /// blanks, so that two users who differ in Kafka would be the same.
    fn java_trim(&self) -> &str;
}

impl JavaTrim for str {
    fn java_trim(&self) -> &str {
        self.trim_matches(|c: char| c <= ' ')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_round_trip() {
        let id = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);
        let text = uuid_text(id);
        assert_eq!(text, "ASNFZ4mrze8BI0VniavN7w");
        assert_eq!(parse_uuid(&text), Some(id));
        assert_eq!(parse_uuid("too short"), None);
    }

    #[test]
    fn reserved_and_dashed_uuids_are_not_ordinary() {
        assert!(!is_ordinary_uuid(Uuid::from_u128(99)));
        assert!(!is_ordinary_uuid(Uuid::from_u128(0xf8 << 120)));
    }
}
