//! Features with levels: those of Kafka 4.4, what this broker supports, and the defaults of a new
//! cluster. `[P]`
//!
//! When a level is implemented, raise it here.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ClusterImage, METADATA_VERSION, METADATA_VERSIONS, VersionRange};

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
    /// Levels in Kafka 4.4.
    pub known: VersionRange,
    /// Levels that this broker supports completely.
    pub served: VersionRange,
    /// The level in a new cluster.
    pub fresh: i16,
    /// Directories of a `metadata.version` below this one begin with level 0.
    pub fresh_since: i16,
}

/// All features of Kafka 4.4.
pub const FEATURES: [Feature; 7] = [
    Feature {
        name: METADATA_VERSION,
        known: METADATA_VERSIONS,
        served: METADATA_VERSIONS,
        fresh: 33,
        fresh_since: 0,
    },
    // 1 in a new cluster whose metadata log contains the voters, otherwise 0.
    feature(KRAFT_VERSION, 1, 1),
    Feature {
        name: TRANSACTION_VERSION,
        known: VersionRange { min: 0, max: 2 },
        served: VersionRange { min: 0, max: 2 },
        fresh: 2,
        // 4.0-IV2
        fresh_since: 24,
    },
    feature("group.version", 1, 0),
    Feature {
        name: ELR_VERSION,
        known: VersionRange { min: 0, max: 1 },
        served: VersionRange { min: 0, max: 1 },
        fresh: 1,
        // 4.1-IV0
        fresh_since: 26,
    },
    feature("share.version", 2, 0),
    feature("streams.version", 1, 0),
];

const fn feature(name: &'static str, known: i16, served: i16) -> Feature {
    let (known, served) =
        (VersionRange { min: 0, max: known }, VersionRange { min: 0, max: served });
    Feature { name, known, served, fresh: 0, fresh_since: 0 }
}

/// The feature with this name.
pub fn find(name: &str) -> Option<&'static Feature> {
    FEATURES.iter().find(|feature| feature.name == name)
}

/// The feature levels that this broker reports. If Kafka has finalized a higher level before this
/// broker opened the directory, that level is included, unless Kafka 4.4 does not know it.
pub fn supported(image: &ClusterImage) -> BTreeMap<Arc<str>, VersionRange> {
    let range = |feature: &Feature| {
        let level = image.feature_level(feature.name);
        let max = if feature.known.contains(level) {
            level.max(feature.served.max)
        } else {
            feature.served.max
        };
        (Arc::from(feature.name), VersionRange { min: feature.served.min, max })
    };
    FEATURES.iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finalized_levels_of_kafka_are_supported_and_unknown_ones_are_not() {
        let mut image = ClusterImage::empty("c");
        let features = [("group.version", 1), ("share.version", 3)];
        image.features =
            Arc::new(features.into_iter().map(|(name, level)| (Arc::from(name), level)).collect());
        let supported = supported(&image);
        assert_eq!(supported.get("group.version"), Some(&VersionRange { min: 0, max: 1 }));
        assert_eq!(supported.get("share.version"), Some(&VersionRange { min: 0, max: 0 }));
        assert_eq!(supported.get("metadata.version"), Some(&METADATA_VERSIONS));
    }
}
