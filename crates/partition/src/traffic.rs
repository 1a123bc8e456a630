//! Counts the requests, records and bytes with which a partition is written and read.

use std::ops::AddAssign;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_records::append_plan::ErrorKind;
use ottla_storage::log::{AppendError, LogError, ReadError};

use super::PartitionError;

/// Requests, records and bytes since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records appended.
    pub records_in: u64,
    /// Bytes of batches appended.
    pub bytes_in: u64,
    /// Bytes of batches sent to consumers.
    pub bytes_out: u64,
    /// Attempts of producers and coordinators to append.
    pub produces: u64,
    /// Those with an error that Kafka counts as unexpected.
    pub failed_produces: u64,
    /// Fetches of consumers and followers, as far as their sessions have reported them.
    pub fetches: u64,
    /// Reads that have found the log damaged.
    pub failed_fetches: u64,
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.produces += other.produces;
        self.failed_produces += other.failed_produces;
        self.fetches += other.fetches;
        self.failed_fetches += other.failed_fetches;
    }
}

/// Counts the traffic of one partition.
#[derive(Debug, Default)]
pub(super) struct TrafficCounter {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    produces: AtomicU64,
    failed_produces: AtomicU64,
    fetches: AtomicU64,
    failed_fetches: AtomicU64,
}

impl TrafficCounter {
    pub(super) fn appended(&self, records: u64, bytes: u64) {
        self.records_in.fetch_add(records, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn sent(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn produced<T>(&self, result: &Result<T, PartitionError>) {
        self.produces.fetch_add(1, Ordering::Relaxed);
        if let Err(error) = result
            && !is_expected(error)
        {
            self.failed_produces.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn fetched(&self, fetches: u64) {
        self.fetches.fetch_add(fetches, Ordering::Relaxed);
    }

    /// Counts the error of a read if Kafka does, and returns it.
    pub(super) fn read_failed(&self, error: ReadError) -> ReadError {
        if let ReadError::Log(LogError::Corrupt { .. }) = error {
            self.failed_fetches.fetch_add(1, Ordering::Relaxed);
        }
        error
    }

    pub(super) fn now(&self) -> Traffic {
        Traffic {
            records_in: self.records_in.load(Ordering::Relaxed),
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
            produces: self.produces.load(Ordering::Relaxed),
            failed_produces: self.failed_produces.load(Ordering::Relaxed),
            fetches: self.fetches.load(Ordering::Relaxed),
            failed_fetches: self.failed_fetches.load(Ordering::Relaxed),
        }
    }
}

/// True for the errors of an append that Kafka leaves out of `FailedProduceRequestsPerSec`: another
/// leader, a batch that is too large or corrupt, and a failed disk.
fn is_expected(error: &PartitionError) -> bool {
    match error {
        PartitionError::NotLeaderOrFollower
        | PartitionError::Gone
        | PartitionError::FencedLeaderEpoch
        | PartitionError::Log(_)
        | PartitionError::Append(AppendError::Log(_) | AppendError::TooLargeForSegment { .. }) => {
            true
        }
        PartitionError::Append(AppendError::Invalid(error)) => {
            matches!(error.kind(), ErrorKind::CorruptMessage | ErrorKind::MessageTooLarge)
        }
        _ => false,
    }
}
