//! The error codes for errors of the layers below. `[P]`
//!
//! Each function is one `match` without a default, so that a new kind of error does not compile
//! until it has a code.

use ottla_partition::moves::AlterDirError;
use ottla_partition::table::Missing;
use ottla_partition::{CommitError, PartitionError};
use ottla_protocol::ErrorCode;
use ottla_records::append_plan::{ErrorKind, ValidateError};
use ottla_records::down_conversion::DownConversionError;
use ottla_storage::log::producers::ProducerError;
use ottla_storage::log::{AppendError, LogError};
use ottla_tiering::read::RemoteError;

/// Kafka's message for [`ErrorCode::InvalidRequest`] when there is no other.
pub const INVALID_REQUEST_TEXT: &str = "This most likely occurs because of a request being \
     malformed by the client library or the message was sent to an incompatible broker. See the \
     broker logs for more details.";

/// For a partition that this broker cannot serve. `exists` tells whether the cluster has it.
pub fn missing_error(missing: Missing, exists: bool) -> ErrorCode {
    match missing {
        Missing::Offline => ErrorCode::KafkaStorageError,
        Missing::NotHere if exists => ErrorCode::NotLeaderOrFollower,
        Missing::NotHere => ErrorCode::UnknownTopicOrPartition,
    }
}

/// For an error of a partition.
pub fn partition_error(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::NotLeaderOrFollower => ErrorCode::NotLeaderOrFollower,
        PartitionError::Gone => ErrorCode::UnknownTopicOrPartition,
        PartitionError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        PartitionError::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        PartitionError::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
        PartitionError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
        PartitionError::PolicyViolation => ErrorCode::PolicyViolation,
        PartitionError::MovedToRemote => ErrorCode::OffsetMovedToTieredStorage,
        PartitionError::Remote(RemoteError::Unreadable(_)) => ErrorCode::CorruptMessage,
        PartitionError::UnderRepair(_) | PartitionError::Remote(_) => ErrorCode::KafkaStorageError,
        PartitionError::Append(error) => append_error(error),
        PartitionError::Log(error) => log_error(error),
    }
}

/// For an append that failed.
pub fn append_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Invalid(error) => validate_error(error),
        AppendError::Producer(error) => producer_error(error),
        AppendError::TooLargeForSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::UnexpectedOffset { .. } => ErrorCode::UnknownServerError,
        AppendError::Log(error) => log_error(error),
    }
}

/// For an invalid batch.
pub fn validate_error(error: &ValidateError) -> ErrorCode {
    match error.kind() {
        ErrorKind::CorruptMessage => ErrorCode::CorruptMessage,
        ErrorKind::MessageTooLarge => ErrorCode::MessageTooLarge,
        ErrorKind::InvalidTimestamp => ErrorCode::InvalidTimestamp,
        ErrorKind::UnsupportedCompressionType => ErrorCode::UnsupportedCompressionType,
        ErrorKind::InvalidRecord => ErrorCode::InvalidRecord,
        ErrorKind::Unexpected => ErrorCode::UnknownServerError,
    }
}

/// For a record that cannot be sent in format 0 or 1.
pub fn down_conversion_error(error: &DownConversionError) -> ErrorCode {
    match error {
        DownConversionError::Zstd => ErrorCode::UnsupportedCompressionType,
        DownConversionError::TooLarge(_) => ErrorCode::MessageTooLarge,
        DownConversionError::Corrupt(_) => ErrorCode::CorruptMessage,
    }
}

/// For a batch that does not follow the producer's last one.
pub fn producer_error(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        // librdkafka recovers from this one by an abort with a new epoch. The one above is fatal.
        ProducerError::ReusedSequence { .. } => ErrorCode::UnknownProducerId,
        ProducerError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        ProducerError::TransactionCoordinatorFenced { .. } => {
            ErrorCode::TransactionCoordinatorFenced
        }
    }
}

/// For a log that cannot be read or written.
pub fn log_error(error: &LogError) -> ErrorCode {
    match error {
        LogError::Storage { .. } | LogError::Offline { .. } | LogError::NameTaken { .. } => {
            ErrorCode::KafkaStorageError
        }
        LogError::Retired { .. } => ErrorCode::NotLeaderOrFollower,
        LogError::Corrupt { .. } => ErrorCode::CorruptMessage,
        LogError::InconsistentTopicId { .. } => ErrorCode::InconsistentTopicId,
    }
}

/// For a replica that cannot move to another log directory.
pub fn alter_dir_error(error: &AlterDirError) -> ErrorCode {
    match error {
        AlterDirError::NameTooLong => ErrorCode::InvalidTopicException,
        AlterDirError::UnknownDirectory => ErrorCode::LogDirNotFound,
        AlterDirError::Offline => ErrorCode::KafkaStorageError,
        AlterDirError::Cordoned => ErrorCode::InvalidReplicaAssignment,
        AlterDirError::NotHere => ErrorCode::ReplicaNotAvailable,
        AlterDirError::Partition(error) => partition_error(error),
    }
}

/// For the commit of an append; `None` if it was not committed in time.
pub fn commit_error(committed: Option<Result<(), CommitError>>) -> ErrorCode {
    match committed {
        Some(Ok(())) => ErrorCode::None,
        Some(Err(CommitError::NotLeaderOrFollower)) => ErrorCode::NotLeaderOrFollower,
        Some(Err(CommitError::NotEnoughReplicas)) => ErrorCode::NotEnoughReplicasAfterAppend,
        None => ErrorCode::RequestTimedOut,
    }
}
