//! The records that a fetch returned for one partition. `[P]`

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use ottla_records::batch::{BatchError, BatchView, MAGIC_V2, batches};
use ottla_records::compression::stored_records;
use ottla_records::control::EndTransactionMarker;
use ottla_records::old_batches::in_format_2;
use ottla_records::record::{Record, Records};
use ottla_types::{Sort as _, SortedSet, TopicPartition};

use super::ClientError;

/// Where reading continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Of the next record.
    pub offset: i64,
    /// The leader epoch of the record before it; -1 if unknown.
    pub epoch: i32,
}

impl Position {
    /// A position at which nothing was read yet.
    pub fn at(offset: i64) -> Self {
        Self { offset, epoch: -1 }
    }

    fn after(self, batch: &BatchView<'_>) -> Self {
        let header = batch.header();
        Self { offset: self.offset.max(header.next_offset().0), epoch: header.leader_epoch.0 }
    }
}

/// Whole batches of a partition.
#[derive(Debug)]
pub struct Fetched {
    /// The partition.
    pub name: TopicPartition,
    /// How far [`Self::read`] has come.
    pub position: Position,
    /// The position after the last batch, or that of [`Self::stop_at`].
    pub end: Position,
    /// The batches. The first can begin before the position.
    pub bytes: Bytes,
    /// With `read_committed`, the aborted transactions among them.
    pub aborted: Vec<AbortedTransaction>,
    /// All transactions before this offset have ended.
    pub last_stable_offset: i64,
    /// The batches go on after `end`.
    is_cut: bool,
}

fn corrupt(name: &TopicPartition, reason: impl std::fmt::Display) -> ClientError {
    let text = format!("{name} holds a batch that cannot be read: {reason}");
    ClientError::refused(ErrorCode::CorruptMessage, text)
}

impl Fetched {
    /// The batches of a response to a fetch at that position; `None` if it has no whole one.
    pub fn new(
        name: TopicPartition,
        position: Position,
        data: PartitionData,
    ) -> Result<Option<Self>, ClientError> {
        let bytes = data.records.and_then(|records| records.bytes().cloned()).unwrap_or_default();
        let (mut end, mut len) = (position, 0);
        for batch in batches(&bytes) {
            match batch {
                Ok(batch) => (end, len) = (end.after(&batch), len + batch.bytes().len()),
                // A response can end within a batch.
                Err(BatchError::Truncated { .. }) => break,
                // The batches before it are read first.
                Err(_) if end.offset > position.offset => break,
                Err(error) => return Err(corrupt(&name, error)),
            }
        }
        Ok((end.offset > position.offset).then(|| Self {
            name,
            position,
            end,
            bytes: bytes.slice(..len),
            aborted: data.aborted_transactions.unwrap_or_default(),
            last_stable_offset: data.last_stable_offset,
            is_cut: false,
        }))
    }

    /// Leaves out the records from that offset on.
    pub fn stop_at(&mut self, offset: i64) {
        if offset < self.end.offset {
            self.end = Position::at(offset);
            self.is_cut = true;
        }
    }

    /// Returns true if some offset between the position and the end is in no batch, or if one of those
    /// batches has lost records. Only compaction does that: markers and aborted records keep their offsets.
    pub fn lacks_offsets(&self) -> bool {
        let mut expected = self.position.offset;
        for batch in batches(&self.bytes).map_while(Result::ok) {
            let header = batch.header();
            if expected >= self.end.offset {
                break;
            }
            // The header of an older format does not tell which offsets the batch has.
            if header.magic == MAGIC_V2
                && (header.base_offset.0 > expected
                    || header.record_count <= header.last_offset_delta)
            {
                return true;
            }
            expected = expected.max(header.next_offset().0);
        }
        false
    }

    /// Passes the records to `take` in order until it returns false or an error, and moves the
    /// position behind the last one taken.
    pub fn read<E: From<ClientError>>(
        &mut self,
        mut take: impl FnMut(&Record<'_>, &BatchView<'_>) -> Result<bool, E>,
    ) -> Result<(), E> {
        let Self { name, position, end, bytes, aborted, is_cut, .. } = self;
        let mut aborted = Aborted::new(aborted);
        for batch in batches(bytes).map_while(Result::ok) {
            if !aborted.hides(&batch) {
                batch.check_crc().map_err(|error| corrupt(name, error))?;
                let mut buffer = Bytes::new();
                let batch =
                    in_format_2(batch, &mut buffer).map_err(|error| corrupt(name, error))?;
                let plain = stored_records(&batch).map_err(|error| corrupt(name, error))?;
                let epoch = batch.header().leader_epoch.0;
                for record in Records::new(batch.header(), &plain) {
                    let record = record.map_err(|error| corrupt(name, error))?;
                    if record.offset.0 < position.offset {
                        continue;
                    }
                    if *is_cut && record.offset.0 >= end.offset {
                        break;
                    }
                    if !take(&record, &batch)? {
                        return Ok(());
                    }
                    *position = Position { offset: (record.offset + 1).0, epoch };
                }
            }
            *position = position.after(&batch);
            if *is_cut && position.offset >= end.offset {
                *position = *end;
                break;
            }
        }
        Ok(())
    }
}

/// Aborted transactions up to the current batch.
pub struct Aborted<'a> {
    /// Those that begin later, ordered by their first offset.
    ahead: Vec<&'a AbortedTransaction>,
    producers: SortedSet<i64>,
}

impl<'a> Aborted<'a> {
    /// The aborted transactions that a fetch response lists for a partition.
    pub fn new(all: &'a [AbortedTransaction]) -> Self {
        let mut ahead: Vec<_> = all.iter().collect();
        ahead.order_by_key(|transaction| transaction.first_offset);
        Self { ahead, producers: SortedSet::new() }
    }

    /// True for batches that consumers must skip. Call it for each batch of the response in order.
    pub fn hides(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        let begun = self.ahead.partition_point(|one| one.first_offset <= header.last_offset().0);
        self.producers.extend(self.ahead.drain(..begun).map(|one| one.producer_id));
        if header.attributes.is_control() {
            if EndTransactionMarker::from_batch(batch).is_some() {
                self.producers.remove(&header.producer_id.0);
            }
            return true;
        }
        header.attributes.is_transactional() && self.producers.contains(&header.producer_id.0)
    }
}
