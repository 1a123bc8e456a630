//! The log that a state machine's records are written to.

use ottla_system::sys::watch;
use ottla_types::Offset;

/// A log that reports what is committed.
pub trait Journal: Send {
    /// One record.
    type Record;
    /// Why the journal has failed.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Appends records as one batch, of which all or none survive a crash. Does not wait until they
    /// are committed.
    ///
    /// The journal may leave the write to [`Self::write_buffered`], so that it carries several batches.
    /// That is worthwhile if `has_more` is true, because more commands are waiting.
    fn append(
        &mut self,
        records: &[Self::Record],
        has_more: bool,
    ) -> impl Future<Output = Result<Appended, Self::Error>> + Send;

    /// Waits until the journal has buffered batches and can write them. Nothing is lost if the future
    /// is dropped.
    fn ready_to_write(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Writes the buffered batches. They can no longer be refused, so after an error that is a
    /// [`Self::refusal`] the journal keeps them, and becomes ready to write again later.
    fn write_buffered(&mut self) -> impl Future<Output = Result<(), Self::Error>> + Send {
        std::future::ready(Ok(()))
    }

    /// Whether an append failed because of its records or temporarily, so that others can succeed;
    /// nothing was appended then. `None` if the journal has failed.
    fn refusal(&self, _error: &Self::Error) -> Option<Refusal> {
        None
    }

    /// How many of these records, at least one, to write as one batch if they need not be atomic.
    fn at_once(&self, records: &[Self::Record]) -> usize {
        records.len().clamp(1, RECORDS_PER_BATCH)
    }

    /// Whether the record is small enough for a batch of its own.
    fn fits(&self, _record: &Self::Record) -> bool {
        true
    }

    /// The offset of the next record.
    fn next_offset(&self) -> Offset;

    /// The high watermark: all records before it are committed. The channel closes when no more can
    /// be committed.
    fn committed(&self) -> watch::Receiver<Offset>;
}

/// Maximum number of records in a batch, if they need not be atomic.
pub const RECORDS_PER_BATCH: usize = 10_000;

/// Why records were not appended, although the journal works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// They are too large, or cannot be encoded. A retry would fail again.
    Unwritable,
    /// The journal is temporarily unavailable.
    Unavailable,
    /// Another epoch has replaced their producer.
    InvalidProducerEpoch,
    /// They end a transaction for a coordinator that has been replaced.
    CoordinatorFenced,
    /// They belong to a transaction that is not open.
    InvalidTransaction,
}

/// The offsets of appended records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
}
