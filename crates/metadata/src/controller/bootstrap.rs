//! The records with which a new cluster is formatted.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::EncodeError;
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_system::sys::disk::Disk;
use ottla_types::{Sort as _, SortedMap, Timestamp};

use crate::cluster::features::{self, FEATURES, Feature, KRAFT_VERSION};
use crate::cluster::records::{MetadataRecord, level};
use crate::cluster::{METADATA_VERSION, METADATA_VERSIONS, feature_level};
use crate::raft::{self, FormatRequest, SnapshotError, VoterSet};

/// Feature levels by name.
pub type Levels = SortedMap<String, i16>;

/// Why a directory cannot be formatted.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The feature does not exist.
    #[error("Unsupported feature: {name}. Supported features are: {known}")]
    UnknownFeature {
        /// The requested name.
        name: String,
        /// The existing features.
        known: String,
    },
    /// The level is not supported.
    #[error("Feature {name} level {level} is not supported; the levels are {min} to {max}.")]
    UnsupportedLevel {
        /// The feature.
        name: String,
        /// The requested level.
        level: i16,
        /// Lowest level.
        min: i16,
        /// Highest level.
        max: i16,
    },
    /// The level does not match the other arguments.
    #[error("{0}")]
    KraftVersion(&'static str),
    /// The cluster has users, and its metadata version has none.
    #[error("SCRAM is only supported in metadata.version 3.5-IV2 or later.")]
    ScramUnsupported,
    /// A record cannot be written.
    #[error("invalid bootstrap record: {0}")]
    Encode(#[from] EncodeError),
    /// The directory cannot be written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// The levels for a new cluster: the requested ones, and defaults for the others. `dynamic` means
/// that the voters are written to the metadata log.
pub fn levels(asked: &Levels, dynamic: bool) -> Result<Levels, FormatError> {
    for (name, level) in asked {
        let feature = features::find(name).ok_or_else(|| {
            let known = FEATURES.iter().map(|feature| feature.name);
            let mut known: Vec<_> = known.filter(|name| *name != METADATA_VERSION).collect();
            known.order();
            FormatError::UnknownFeature { name: name.clone(), known: known.join(", ") }
        })?;
        if !feature.levels.contains(*level) {
            let (min, max) = (feature.levels.min, feature.levels.max);
            let name = name.clone();
            return Err(FormatError::UnsupportedLevel { name, level: *level, min, max });
        }
    }
    match asked.get(KRAFT_VERSION) {
        Some(0) if dynamic => {
            return Err(FormatError::KraftVersion(
                "Cannot set kraft.version to 0 if controller.quorum.voters is empty and one of \
                 the flags --standalone, --initial-controllers, or --no-initial-controllers is used.",
            ));
        }
        Some(1..) if !dynamic => {
            return Err(FormatError::KraftVersion(
                "Cannot set kraft.version to 1 unless controller.quorum.voters is empty and one \
                 of the flags --standalone, --initial-controllers, or --no-initial-controllers is \
                 used.",
            ));
        }
        _ => {}
    }
    let metadata_version = asked.get(METADATA_VERSION).copied().unwrap_or(METADATA_VERSIONS.max);
    let level = |feature: &Feature| match feature.name {
        KRAFT_VERSION => i16::from(dynamic),
        METADATA_VERSION => metadata_version,
        name => asked.get(name).copied().unwrap_or_else(|| feature.default_level(metadata_version)),
    };
    Ok(FEATURES.iter().map(|feature| (feature.name.to_owned(), level(feature))).collect())
}

/// The records that finalize these levels: `metadata.version` first, then those above 0 by name.
/// `kraft.version` is not among them, because control records contain it.
pub fn records(levels: &Levels) -> Vec<MetadataRecord> {
    let first = levels.get_key_value(METADATA_VERSION);
    let others = levels
        .iter()
        .filter(|(name, level)| **level > 0 && *name != METADATA_VERSION && *name != KRAFT_VERSION);
    first
        .into_iter()
        .chain(others)
        .map(|(name, level)| feature_level(name, *level).into())
        .collect()
}

/// The records of a new log whose directory contains no bootstrap records.
pub(super) fn default_records() -> Vec<MetadataRecord> {
    records(&levels(&Levels::new(), false).unwrap_or_default())
}

/// Formats a metadata directory with `levels` and the first users, and with the voters if log and
/// snapshots are to contain them (`--standalone`, `--initial-controllers`). The caller writes
/// `meta.properties` afterwards; without it, a directory does not count as formatted.
pub fn format_metadata(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    levels: &Levels,
    users: &[UserScramCredentialRecord],
    voters: Option<&VoterSet>,
    now: Timestamp,
) -> Result<(), FormatError> {
    let metadata_version = levels.get(METADATA_VERSION).copied().unwrap_or(0);
    if !users.is_empty() && metadata_version < level::SCRAM {
        return Err(FormatError::ScramUnsupported);
    }
    let users = users.iter().cloned().map(MetadataRecord::from).collect();
    format_with(disk, directory, levels, users, voters, now)
}

/// As [`format_metadata`], with any records after those of the levels.
pub fn format_with(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    levels: &Levels,
    others: Vec<MetadataRecord>,
    voters: Option<&VoterSet>,
    now: Timestamp,
) -> Result<(), FormatError> {
    let metadata_version = levels.get(METADATA_VERSION).copied().unwrap_or(0);
    let values = records(levels)
        .into_iter()
        .chain(others)
        .map(|record| record.encode(metadata_version))
        .collect::<Result<Vec<Bytes>, _>>()?;
    let kraft_version = levels.get(KRAFT_VERSION).copied().unwrap_or(0);
    let request = FormatRequest { records: &values, voters, kraft_version, now };
    Ok(raft::format(disk, directory, &request)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::features::TRANSACTION_VERSION;

    #[test]
    fn a_new_cluster_has_the_newest_supported_features() {
        let fresh = levels(&Levels::new(), true).unwrap();
        assert_eq!((fresh.get(METADATA_VERSION), fresh.get(KRAFT_VERSION)), (Some(&33), Some(&1)));
        let all = [
            (METADATA_VERSION, 33),
            (features::ELR_VERSION, 1),
            (features::GROUP_VERSION, 1),
            (features::SHARE_VERSION, 2),
            (features::STREAMS_VERSION, 1),
            (TRANSACTION_VERSION, 2),
        ];
        let all = all.map(|(name, level)| MetadataRecord::from(feature_level(name, level)));
        assert_eq!(records(&fresh), all);
        let of = |metadata_version| {
            let asked = Levels::from([(METADATA_VERSION.to_owned(), metadata_version)]);
            let levels = levels(&asked, false).unwrap();
            [METADATA_VERSION, KRAFT_VERSION, TRANSACTION_VERSION].map(|name| levels[name])
        };
        assert_eq!((of(25), of(23)), ([25, 0, 2], [23, 0, 0]));
    }

    #[test]
    fn unsupported_features_are_refused() {
        let ask = |name: &str, level, dynamic| {
            levels(&Levels::from([(name.to_owned(), level)]), dynamic).unwrap_err().to_string()
        };
        assert!(ask("no.version", 1, true).starts_with("Unsupported feature: no.version. Supp"));
        assert!(ask(METADATA_VERSION, 34, true).contains("the levels are 7 to 33"));
        assert!(ask("streams.version", 2, true).contains("the levels are 0 to 1"));
        assert!(ask(KRAFT_VERSION, 0, true).starts_with("Cannot set kraft.version to 0"));
        assert!(ask(KRAFT_VERSION, 1, false).starts_with("Cannot set kraft.version to 1"));
    }
}
