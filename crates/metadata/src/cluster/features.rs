//! Features with levels: those of Kafka 4.4, and the defaults of a new cluster. `[P]`

use std::sync::Arc;

use ottla_types::SortedMap;

use super::{METADATA_VERSION, METADATA_VERSIONS, VersionRange};

/// The feature for the protocol of the controller quorum.
pub const KRAFT_VERSION: &str = "kraft.version";
/// The feature for eligible leader replicas (KIP-966).
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Name of the feature for the transaction protocol (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// The feature for consumer groups (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// The feature for share groups (KIP-932); level 2 adds dead letters.
pub const SHARE_VERSION: &str = "share.version";
/// The feature for streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// A feature with levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// Its levels in Kafka 4.4, all of which this broker supports.
    pub levels: VersionRange,
    /// The `metadata.version` from which on a new cluster has level 1, 2 and so on.
    pub since: &'static [i16],
}

impl Feature {
    /// The level in a new cluster with this `metadata.version`.
    pub fn default_level(&self, metadata_version: i16) -> i16 {
        self.since.iter().map(|since| i16::from(*since <= metadata_version)).sum()
    }
}

/// All features of Kafka 4.4.
pub const FEATURES: [Feature; 7] = [
    Feature { name: METADATA_VERSION, levels: METADATA_VERSIONS, since: &[] },
    // 1 only in a new cluster whose metadata log contains the voters.
    feature(KRAFT_VERSION, &[21]),
    feature(TRANSACTION_VERSION, &[24, 24]),
    feature(GROUP_VERSION, &[22]),
    feature(ELR_VERSION, &[26]),
    feature(SHARE_VERSION, &[28, 31]),
    feature(STREAMS_VERSION, &[29]),
];

const fn feature(name: &'static str, since: &'static [i16]) -> Feature {
    Feature { name, levels: VersionRange { min: 0, max: since.len() as i16 }, since }
}

/// The feature with this name.
pub fn find(name: &str) -> Option<&'static Feature> {
    FEATURES.iter().find(|feature| feature.name == name)
}

/// The feature levels that this node reports.
pub fn supported() -> SortedMap<Arc<str>, VersionRange> {
    FEATURES.iter().map(|feature| (Arc::from(feature.name), feature.levels)).collect()
}
