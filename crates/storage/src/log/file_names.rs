//! The names of files and directories in a log directory. `[P]`
//!
//! Offsets in names have twenty digits, so that names and offsets have the same order.

use ottla_types::{LeaderEpoch, Offset, TopicPartition};

/// The ids of the log directory and its cluster.
pub const META_PROPERTIES: &str = "meta.properties";
/// Locked while a broker uses the directory.
pub const LOCK: &str = ".lock";
/// Written by a clean shutdown.
pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// For each partition: up to where it is flushed.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// For each partition: the log start offset.
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
/// Ottla's own copy of [`LOG_START_CHECKPOINT`].
pub const LOG_START_COPY: &str = "log-start-offset-checkpoint.copy";
/// Ottla's note of the boot that last used the directory, and of replicas that may have lost records.
pub const LAST_BOOT: &str = "last-boot.json";
/// For each partition: the high watermark.
pub const HIGH_WATERMARK_CHECKPOINT: &str = "replication-offset-checkpoint";
/// For each partition: up to where it is compacted.
pub const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";
/// Initial metadata records, written by formats before 4.4.
pub const BOOTSTRAP_CHECKPOINT: &str = "bootstrap.checkpoint";
/// Belongs to tiered storage and is not a partition.
pub const REMOTE_LOG_INDEX_CACHE: &str = "remote-log-index-cache";
/// The directory of the metadata log.
pub const METADATA_LOG: &str = "__cluster_metadata-0";
/// Epoch and vote of the metadata quorum.
pub const QUORUM_STATE: &str = "quorum-state";
/// The epochs of a partition's leaders.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The topic id of a partition's directory.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// Maximum length of a directory name.
const MAX_NAME_LEN: usize = 255;
const OFFSET_DIGITS: usize = 20;
const EPOCH_DIGITS: usize = 10;

/// Types of files whose names contain an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FileKind {
    /// Record batches.
    Log,
    /// Positions by offset.
    OffsetIndex,
    /// Offsets by timestamp.
    TimeIndex,
    /// Aborted transactions.
    TxnIndex,
    /// Producer state at the offset.
    ProducerSnapshot,
}

impl FileKind {
    /// All types.
    pub const ALL: [Self; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::ProducerSnapshot];

    /// The file extension, including the dot.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::ProducerSnapshot => ".snapshot",
        }
    }
}

/// The state of a segment's file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// In use.
    #[default]
    Live,
    /// To be removed.
    Deleted,
    /// Being written by a compaction.
    Cleaned,
    /// Written by a compaction, and about to replace its originals.
    Swap,
}

impl Phase {
    const ALL: [Self; 4] = [Self::Live, Self::Deleted, Self::Cleaned, Self::Swap];

    /// The suffix of the name.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Live => "",
            Self::Deleted => ".deleted",
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
        }
    }
}

/// A file in a partition's directory whose name contains an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentFile {
    /// Base offset of the segment; for snapshots their end offset.
    pub offset: Offset,
    /// Its type.
    pub kind: FileKind,
    /// Its state.
    pub phase: Phase,
}

impl SegmentFile {
    /// A file in use.
    pub fn live(offset: Offset, kind: FileKind) -> Self {
        Self { offset, kind, phase: Phase::Live }
    }

    /// Its name.
    pub fn name(&self) -> String {
        format!("{}{}{}", offset_digits(self.offset), self.kind.suffix(), self.phase.suffix())
    }

    /// A name that no other deleted file has. Kafka removes it, too.
    pub fn numbered_name(&self, serial: u32) -> String {
        format!("{}.{serial}{}", segment_file(self.offset, self.kind), Phase::Deleted.suffix())
    }

    /// True for such a name.
    pub fn is_numbered(name: &str) -> bool {
        let parts = name.strip_suffix(Phase::Deleted.suffix()).and_then(|it| it.rsplit_once('.'));
        parts.is_some_and(|(live, serial)| {
            Self::parse(live).is_some() && serial.parse::<u32>().is_ok()
        })
    }

    /// Parses a name; `None` if it has another form.
    pub fn parse(name: &str) -> Option<Self> {
        let (digits, suffix) = name.split_at_checked(name.find('.')?)?;
        let offset = parse_offset(digits)?;
        FileKind::ALL.into_iter().find_map(|kind| {
            let phase = suffix.strip_prefix(kind.suffix())?;
            let phase = Phase::ALL.into_iter().find(|known| known.suffix() == phase)?;
            Some(Self { offset, kind, phase })
        })
    }
}

/// The name of a file in use.
pub fn segment_file(offset: Offset, kind: FileKind) -> String {
    SegmentFile::live(offset, kind).name()
}

/// The state of a partition's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// In use.
    Current,
    /// To be deleted. The id makes the name unique.
    Deleted(String),
    /// Not in the metadata: kept for the operator, but not used.
    Stray(String),
    /// A copy that will replace the replica, which moves to this log directory.
    Future(String),
}

/// A partition's directory.
///
/// The topic name of a deleted or stray directory can be truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDirectory {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its state.
    pub state: DirectoryState,
}

impl PartitionDirectory {
    /// The directory of a replica in use.
    pub fn current(partition: TopicPartition) -> Self {
        Self { partition, state: DirectoryState::Current }
    }

    /// Its name.
    pub fn name(&self) -> String {
        let TopicPartition { topic, partition } = &self.partition;
        let (id, suffix, shortened) = match &self.state {
            DirectoryState::Current => return self.partition.to_string(),
            DirectoryState::Deleted(id) => (id, "-delete", true),
            DirectoryState::Stray(id) => (id, "-stray", true),
            DirectoryState::Future(id) => (id, "-future", false),
        };
        let tail = format!("-{partition}.{id}{suffix}");
        let room = if shortened { MAX_NAME_LEN.saturating_sub(tail.len()) } else { usize::MAX };
        let topic = topic.char_indices().take_while(|(at, c)| at + c.len_utf8() <= room);
        topic.map(|(_, c)| c).chain(tail.chars()).collect()
    }

    /// Parses a directory name; `None` if it is not that of a partition.
    pub fn parse(name: &str) -> Option<Self> {
        let marked = |id: String, suffix| match suffix {
            "-delete" => DirectoryState::Deleted(id),
            "-stray" => DirectoryState::Stray(id),
            _ => DirectoryState::Future(id),
        };
        for suffix in ["-delete", "-stray", "-future"] {
            if let Some(head) = name.strip_suffix(suffix) {
                let (replica, id) = head.rsplit_once('.')?;
                let partition = parse_replica(replica)?;
                let sound = !id.is_empty() && !name.contains(char::is_whitespace);
                let state = marked(id.to_owned(), suffix);
                return sound.then_some(Self { partition, state });
            }
        }
        Some(Self::current(parse_replica(name)?))
    }
}

fn parse_replica(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    (!topic.is_empty()).then_some(TopicPartition::new(topic, parse_number(partition, 1)?))
}

/// A number as names have it, padded with zeros to `width`. Files are found again by what their names
/// mean, so no other spelling may mean the same.
fn parse_number<T: std::str::FromStr>(digits: &str, width: usize) -> Option<T> {
    let is_padded = digits.len() == width || digits.len() > width && !digits.starts_with('0');
    digits.parse().ok().filter(|_| is_padded && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The state of a snapshot of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotPhase {
    /// Complete.
    Live,
    /// Being written or fetched.
    Partial,
    /// To be removed.
    Deleted,
}

/// A snapshot of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataSnapshot {
    /// Offset after the last record in it.
    pub end_offset: Offset,
    /// Epoch of that record.
    pub epoch: LeaderEpoch,
    /// Its state.
    pub phase: SnapshotPhase,
}

impl MetadataSnapshot {
    /// The bootstrap snapshot that formatting writes.
    #[cfg(test)]
    pub const BOOTSTRAP: Self =
        Self { end_offset: Offset::ZERO, epoch: LeaderEpoch(0), phase: SnapshotPhase::Live };

    /// Its name. That of a partial snapshot contains `unique`.
    pub fn name(&self, unique: &str) -> String {
        let end = offset_digits(self.end_offset);
        let epoch = format!("{:0width$}", self.epoch.0, width = EPOCH_DIGITS);
        match self.phase {
            SnapshotPhase::Live => format!("{end}-{epoch}.checkpoint"),
            SnapshotPhase::Deleted => format!("{end}-{epoch}.checkpoint.deleted"),
            SnapshotPhase::Partial => format!("{end}-{epoch}-{unique}.checkpoint.part"),
        }
    }

    /// Parses a name; `None` if it is not that of a snapshot.
    pub fn parse(name: &str) -> Option<Self> {
        let phases = [
            (".checkpoint.part", SnapshotPhase::Partial),
            (".checkpoint.deleted", SnapshotPhase::Deleted),
            (".checkpoint", SnapshotPhase::Live),
        ];
        let (stem, phase) = phases
            .into_iter()
            .find_map(|(suffix, phase)| Some((name.strip_suffix(suffix)?, phase)))?;
        let (end, rest) = stem.split_once('-')?;
        let epoch = match phase {
            SnapshotPhase::Partial => rest.split_once('-').map_or(rest, |(epoch, _)| epoch),
            _ => rest,
        };
        let epoch = LeaderEpoch(parse_number(epoch, EPOCH_DIGITS)?);
        Some(Self { end_offset: parse_offset(end)?, epoch, phase })
    }
}

fn offset_digits(offset: Offset) -> String {
    format!("{:0width$}", offset.0, width = OFFSET_DIGITS)
}

fn parse_offset(digits: &str) -> Option<Offset> {
    parse_number(digits, OFFSET_DIGITS).map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_files() {
        let file = |offset, kind, phase| SegmentFile { offset: Offset(offset), kind, phase };
        let cases = [
            ("00000000000000000000.log", file(0, FileKind::Log, Phase::Live)),
            ("00000000000000000042.index", file(42, FileKind::OffsetIndex, Phase::Live)),
            ("00000000000000000042.timeindex.swap", file(42, FileKind::TimeIndex, Phase::Swap)),
            ("00000000000000000042.txnindex.cleaned", file(42, FileKind::TxnIndex, Phase::Cleaned)),
            (
                "09223372036854775807.snapshot.deleted",
                file(i64::MAX, FileKind::ProducerSnapshot, Phase::Deleted),
            ),
        ];
        for (name, expected) in cases {
            assert_eq!(SegmentFile::parse(name), Some(expected), "{name}");
            assert_eq!(expected.name(), name);
        }
        let others = [
            "",
            ".log",
            "leader-epoch-checkpoint",
            "0.log",
            "000000000000000000000.log",
            "00000000000000000000.logs",
            "00000000000000000000.log.bak",
            "-0000000000000000001.log",
            "99999999999999999999.log",
            "00000000000000000000-0000000000.checkpoint",
        ];
        for name in others {
            assert_eq!(SegmentFile::parse(name), None, "{name}");
        }
    }

    #[test]
    fn directories() {
        let id = "0123456789abcdef0123456789abcdef".to_owned();
        let cases = [
            ("t-0".to_owned(), "t", 0, DirectoryState::Current),
            ("a-b.c-12".to_owned(), "a-b.c", 12, DirectoryState::Current),
            (format!("a.b-1.{id}-delete"), "a.b", 1, DirectoryState::Deleted(id.clone())),
            (format!("a-1.{id}-stray"), "a", 1, DirectoryState::Stray(id.clone())),
            (format!("a-1.{id}-future"), "a", 1, DirectoryState::Future(id.clone())),
        ];
        for (name, topic, partition, state) in cases {
            let directory =
                PartitionDirectory { partition: TopicPartition::new(topic, partition), state };
            assert_eq!(PartitionDirectory::parse(&name), Some(directory.clone()), "{name}");
            assert_eq!(directory.name(), name);
        }
        for name in [
            "",
            "t",
            "-0",
            "t-",
            "t-x",
            "t-+1",
            "t-00",
            "t-01",
            "t-99999999999",
            "t-0.-delete",
            "t-delete",
        ] {
            assert_eq!(PartitionDirectory::parse(name), None, "{name}");
        }
    }

    #[test]
    fn long_names_are_shortened_except_for_future_logs() {
        let id = "f".repeat(32);
        let partition = TopicPartition::new("x".repeat(249), 7);
        let name = |state| PartitionDirectory { partition: partition.clone(), state }.name();
        let deleted = name(DirectoryState::Deleted(id.clone()));
        assert_eq!(deleted.len(), 255);
        assert!(deleted.ends_with(&format!("x-7.{id}-delete")));
        assert_eq!(name(DirectoryState::Stray(id.clone())).len(), 255);
        assert_eq!(name(DirectoryState::Future(id)).len(), 249 + 2 + 33 + 7);
    }

    #[test]
    fn metadata_snapshots() {
        let snapshot = |end, epoch, phase| MetadataSnapshot {
            end_offset: Offset(end),
            epoch: LeaderEpoch(epoch),
            phase,
        };
        let cases = [
            ("00000000000000000000-0000000000.checkpoint", MetadataSnapshot::BOOTSTRAP),
            ("00000000000000000123-0000000004.checkpoint", snapshot(123, 4, SnapshotPhase::Live)),
            (
                "00000000000000000123-0000000004.checkpoint.deleted",
                snapshot(123, 4, SnapshotPhase::Deleted),
            ),
            (
                "00000000000000000123-0000000004-987.checkpoint.part",
                snapshot(123, 4, SnapshotPhase::Partial),
            ),
        ];
        for (name, expected) in cases {
            assert_eq!(MetadataSnapshot::parse(name), Some(expected), "{name}");
            assert_eq!(expected.name("987"), name);
        }
        for name in ["bootstrap.checkpoint", "leader-epoch-checkpoint", "1-2.checkpoint", "x.log"] {
            assert_eq!(MetadataSnapshot::parse(name), None, "{name}");
        }
    }
}
