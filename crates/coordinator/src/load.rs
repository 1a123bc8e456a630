//! Loads a shard: reads its partition and replays every record.
//!
//! The partition can have been written by any version of Kafka since 0.9. Records of types that the
//! machine does not know, and unreadable ones, are ignored and stay in the log. Their number is
//! logged.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, PartitionError, Position, Reader};
use ottla_records::append_plan::ValidateError;
use ottla_records::batch::{BatchError, BatchView, batches};
use ottla_records::compression::{CompressionError, decompress};
use ottla_records::control::EndTransactionMarker;
use ottla_records::old_batches::in_format_2;
use ottla_records::record::{RecordError, Records};
use ottla_storage::log::LogSlice;
use ottla_system::sys::tasks;
use ottla_types::{LeaderEpoch, Offset, SortedMap};
use tracing::{info, warn};

use super::machine::{ShardMachine, ShardRecord};

/// Number of bytes per read (`offsets.load.buffer.size`).
const LOAD_BUFFER: usize = 5 * 1024 * 1024;
/// Maximum size of a decompressed batch.
const LARGEST_BATCH: usize = 256 * 1024 * 1024;

/// Why a shard cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The partition cannot be read.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// Its file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A batch is damaged.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The offsets of a batch, which its checksum does not cover, are wrong.
    #[error("the batch at offset {0} is out of order")]
    OutOfOrder(Offset),
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A message of format 0 or 1 is damaged.
    #[error(transparent)]
    OldMessage(#[from] ValidateError),
    /// A batch cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// The thread that read it was interrupted.
    #[error("loading was interrupted")]
    Interrupted,
}

/// Replays the records of a partition that this broker leads in `epoch` into a machine, on a thread
/// that may block. Returns the machine and the end of its log.
pub async fn replay<M: ShardMachine>(
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    machine: M,
) -> Result<(M, Offset), LoadError> {
    let work = move || {
        let mut loading = Loading::into(machine);
        loading.machine.committed(partition.offsets().high_watermark);
        let mut next = partition.offsets().log_start;
        let mut doubted = None;
        while let Some(slice) = read(&partition, epoch, next)? {
            let bytes = slice.read()?;
            if let Err(damaged) = check(&bytes, next, slice.end_offset) {
                // If the log confirms it, the next read fails until the repair.
                partition.check_around(next).map_err(PartitionError::from)?;
                if doubted.replace(next) == Some(next) {
                    return Err(damaged);
                }
                continue;
            }
            loading.replay(&bytes, next)?;
            // The slice can end where the next segment begins. Only a read of the offsets before
            // that finds out whether a segment is missing.
            let last = batches(&bytes).flatten().last();
            next = last.map_or(slice.end_offset, |batch| batch.header().next_offset());
        }
        loading.log_gaps(&partition.name().to_string());
        Ok((loading.machine, next))
    };
    tasks::blocking(work).await.map_err(|_| LoadError::Interrupted)?
}

/// Checks the batches that were read for the offsets from `from` to before `end`.
fn check(bytes: &[u8], from: Offset, end: Offset) -> Result<(), LoadError> {
    let mut next = None;
    for batch in batches(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        let (first, last) = (batch.header().base_offset, batch.header().last_offset());
        if next.is_some_and(|next| first < next) || !(from..end).contains(&last) {
            return Err(LoadError::OutOfOrder(next.unwrap_or(from)));
        }
        next = Some(last + 1);
    }
    Ok(())
}

fn read(
    partition: &Partition,
    epoch: LeaderEpoch,
    from: Offset,
) -> Result<Option<LogSlice>, LoadError> {
    let reader = Reader { isolation: Isolation::LogEnd, leader_only: true, follower: None };
    let position = Position {
        fetch_offset: from,
        current_leader_epoch: epoch,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    };
    let limits = Limits { max_bytes: LOAD_BUFFER, at_least_one: true };
    Ok(partition.read(&reader, &position, limits)?.slice)
}

/// A machine during loading.
pub(super) struct Loading<M> {
    pub(super) machine: M,
    /// Number of ignored records by type.
    pub(super) ignored: SortedMap<i16, u64>,
    /// Number of unreadable records, and the error of the first one.
    pub(super) unreadable: Option<(u64, String)>,
}

impl<M: ShardMachine> Loading<M> {
    /// Starts to load a machine.
    pub fn into(machine: M) -> Self {
        Self { machine, ignored: SortedMap::new(), unreadable: None }
    }

    /// Replays whole batches, beginning at an offset.
    pub fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<(), LoadError> {
        for batch in batches(bytes) {
            let batch = batch?;
            if batch.header().next_offset() > from {
                self.replay_batch(&in_format_2(batch, &mut Bytes::new())?)?;
            }
        }
        Ok(())
    }

    fn replay_batch(&mut self, batch: &BatchView<'_>) -> Result<(), LoadError> {
        let header = batch.header();
        let producer = (header.producer_id, header.producer_epoch);
        if header.attributes.is_control() {
            let marker = EndTransactionMarker::from_batch(batch);
            let end =
                marker.and_then(|(marker, _)| M::Record::end_of_transaction(producer, marker));
            end.iter().for_each(|end| self.fold(header.base_offset, end));
            return Ok(());
        }
        let transaction = header.attributes.is_transactional().then_some(producer);
        let codec = header.codec().unwrap_or_default();
        let plain = decompress(codec, batch.payload(), LARGEST_BATCH)?;
        for record in Records::new(header, &plain) {
            let record = record?;
            let Some(key) = record.key else { continue };
            match M::Record::decode(key, record.value, transaction) {
                Ok(decoded) => match decoded.ignored_type() {
                    Some(kind) => *self.ignored.entry(kind).or_default() += 1,
                    None => self.fold(record.offset, &decoded),
                },
                Err(reason) => {
                    let first = || format!("at offset {}: {reason}", record.offset);
                    self.unreadable.get_or_insert_with(|| (0, first())).0 += 1;
                }
            }
        }
        Ok(())
    }

    fn fold(&mut self, offset: Offset, record: &M::Record) {
        let done: Result<(), !> = self.machine.replay(offset, record);
        let Ok(()) = done;
    }

    /// Logs how many records were ignored.
    fn log_gaps(&self, name: &str) {
        if !self.ignored.is_empty() {
            let (kinds, count) = (self.ignored.keys(), self.ignored.values().sum::<u64>());
            let kinds: Vec<String> = kinds.map(i16::to_string).collect();
            let kinds = kinds.join(", ");
            info!("Ignored {count} records of {name} of unsupported types: {kinds}");
        }
        if let Some((count, first)) = &self.unreadable {
            warn!("Ignored {count} unreadable records of {name}, the first {first}");
        }
    }
}

#[cfg(test)]
#[path = "tests/load.rs"]
mod tests;
