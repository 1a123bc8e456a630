//! The settings of a log. `[P]`
//!
//! Settings of topics with Kafka's names and defaults. The owner of the log derives them from keys
//! and values, and replaces them when they change.

use ottla_records::batch::TimestampType;
use ottla_records::compression::CompressionType;
use ottla_records::validate::{AppendRules, MAX_UNPACKED_BYTES};

/// `cleanup.policy`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Delete segments by age and size.
    pub delete: bool,
    /// Keep only the latest record of each key.
    pub compact: bool,
}

/// The settings of a tiered log. A negative value is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringConfig {
    /// False with `remote.log.copy.disable`. Retention then works as without tiering.
    pub copies: bool,
    /// `local.retention.ms`
    pub local_retention_ms: i64,
    /// `local.retention.bytes`
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`
    pub copy_lag_bytes: i64,
}

/// The settings of one log. Sizes are in bytes, times in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`
    pub segment_bytes: u64,
    /// `segment.ms`
    pub segment_ms: i64,
    /// `segment.jitter.ms`: maximum random time by which segments roll earlier, so that not all
    /// roll at once.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`
    pub index_interval_bytes: u64,
    /// `flush.messages`: records after which an append syncs.
    pub flush_messages: i64,
    /// `flush.ms`
    pub flush_ms: i64,
    /// `ottla.log.flush.interval.bytes`; the maximum for none.
    pub flush_bytes: u64,
    /// `retention.bytes`; negative: no limit.
    pub retention_bytes: i64,
    /// `retention.ms`; negative: no limit.
    pub retention_ms: i64,
    /// `max.message.bytes`: maximum size of a stored batch.
    pub max_message_bytes: usize,
    /// `file.delete.delay.ms`
    pub file_delete_delay_ms: i64,
    /// `delete.retention.ms`: how long compaction keeps tombstones.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`
    pub min_cleanable_dirty_ratio: f64,
    /// `cleanup.policy`
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type` with the level for its codec.
    pub compression_type: CompressionType,
    /// `ottla.compressed.records.check.enable`: decompress produced batches and check their
    /// records, as Kafka does.
    pub check_compressed_records: bool,
    /// `max.decompressed.message.bytes`: maximum size of a record in a produced, compressed batch.
    pub max_decompressed_message_bytes: usize,
    /// `preallocate`: accepted, but without effect.
    pub preallocate: bool,
    /// `message.timestamp.type`
    pub message_timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub message_timestamp_after_max_ms: i64,
    /// `min.insync.replicas`
    pub min_insync_replicas: i32,
    /// `unclean.leader.election.enable`
    pub unclean_leader_election_enable: bool,
    /// `None` without `remote.storage.enable`.
    pub tiering: Option<TieringConfig>,
    /// `remote.log.delete.on.disable`
    pub remote_delete_on_disable: bool,
}

const HOUR_MS: i64 = 60 * 60 * 1000;
const DAY_MS: i64 = 24 * HOUR_MS;

impl LogConfig {
    /// The age at which a segment rolls. In a compacted log, `max.compaction.lag.ms` also limits
    /// it, because the active segment is never compacted.
    pub fn roll_ms(&self) -> i64 {
        if self.cleanup_policy.compact && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            flush_messages: i64::MAX,
            flush_bytes: 8 << 20,
            flush_ms: i64::MAX,
            retention_bytes: -1,
            retention_ms: 7 * DAY_MS,
            max_message_bytes: (1 << 20) + 12,
            file_delete_delay_ms: 60_000,
            delete_retention_ms: DAY_MS,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            cleanup_policy: CleanupPolicy { delete: true, compact: false },
            compression_type: CompressionType::Producer,
            check_compressed_records: true,
            max_decompressed_message_bytes: (i32::MAX - 8) as usize,
            preallocate: false,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: HOUR_MS,
            min_insync_replicas: 1,
            unclean_leader_election_enable: false,
            tiering: None,
            remote_delete_on_disable: false,
        }
    }
}

/// The rules for appends that follow from a topic's settings.
impl From<&LogConfig> for AppendRules {
    fn from(config: &LogConfig) -> Self {
        Self {
            max_message_bytes: config.max_message_bytes,
            compression_type: config.compression_type,
            compacted: config.cleanup_policy.compact,
            timestamp_type: config.message_timestamp_type,
            timestamp_before_max_ms: config.message_timestamp_before_max_ms,
            timestamp_after_max_ms: config.message_timestamp_after_max_ms,
            check_compressed_records: config.check_compressed_records,
            max_decompressed_message_bytes: config.max_decompressed_message_bytes,
            max_unpacked_bytes: MAX_UNPACKED_BYTES,
        }
    }
}
