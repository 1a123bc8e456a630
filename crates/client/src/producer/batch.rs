//! The records of one batch, from the first append until its outcome is known. `[P]`

use std::time::Duration;

use bytes::Bytes;
use ottla_records::batch::{
    Attributes, BatchHeader, HEADER_LEN, MAGIC_V2, TimestampType, advance_sequence,
};
use ottla_records::compression::{Codec, Compression, CompressionError, compress};
use ottla_records::record::{Records, write_record};
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use super::NewRecord;

/// Most bytes that the lengths, offset and time of a record take, and the lengths of a header.
const RECORD_OVERHEAD: usize = 36;
const HEADER_OVERHEAD: usize = 10;

/// What lets a broker recognise a batch that is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// Of the first record.
    pub number: i32,
}

impl Sequence {
    const NONE: Self =
        Self { producer_id: ProducerId::NONE, epoch: ProducerEpoch::NONE, number: -1 };

    /// The sequence after so many records.
    pub fn after(self, count: usize) -> Self {
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        Self { number: advance_sequence(self.number, count), ..self }
    }
}

/// An upper bound of the encoded size of a record.
#[inline]
pub fn max_size(record: &NewRecord<'_>) -> usize {
    let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(key, value)| key.len() + len(*value));
    let overhead = RECORD_OVERHEAD + HEADER_OVERHEAD * record.headers.len();
    len(record.key) + len(record.value) + headers.sum::<usize>() + overhead
}

/// Encoded records, and what the caller passed with each.
#[derive(Debug)]
pub struct Batch<T> {
    /// This has room for the header, and then the records. It is empty once the batch is `shared`.
    open: Vec<u8>,
    /// These are the same bytes once a request has them, without a copy.
    shared: Bytes,
    capacity: usize,
    pub tags: Vec<T>,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
    pub created: Duration,
    /// It takes no more records.
    pub is_closed: bool,
    /// Set when it is first sent by an idempotent producer.
    pub sequence: Option<Sequence>,
    /// The request that it is in at present.
    pub request: Option<u64>,
    /// It has been sent, so a broker may have it.
    pub was_sent: bool,
    /// An attempt has ended without telling whether the broker stored the batch.
    pub may_be_stored: bool,
    /// This was true at some time, of this batch or of the one that it was split from.
    pub was_in_doubt: bool,
    pub last_sent: Duration,
    pub failures: u32,
}

impl<T> Batch<T> {
    pub fn new(created: Duration) -> Self {
        Self::in_buffer(Vec::new(), created)
    }

    /// Returns an empty batch that uses this memory.
    pub fn in_buffer(mut open: Vec<u8>, created: Duration) -> Self {
        open.clear();
        open.resize(HEADER_LEN, 0);
        Self {
            capacity: open.capacity(),
            open,
            shared: Bytes::new(),
            tags: Vec::new(),
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
            created,
            is_closed: false,
            sequence: None,
            request: None,
            was_sent: false,
            may_be_stored: false,
            was_in_doubt: false,
            last_sent: created,
            failures: 0,
        }
    }

    /// Returns its tags, and its memory unless a request still has that.
    pub fn into_parts(self) -> (Vec<T>, Option<Vec<u8>>) {
        let buffer = match self.shared.is_empty() {
            true => Some(self.open),
            false => self.shared.is_unique().then(|| self.shared.into()),
        };
        (self.tags, buffer)
    }

    /// Its size without compression.
    pub fn size(&self) -> usize {
        self.open.len() + self.shared.len()
    }

    fn records(&self) -> &[u8] {
        let bytes = if self.shared.is_empty() { &self.open[..] } else { &self.shared };
        &bytes[HEADER_LEN..]
    }

    /// The memory that it holds.
    pub fn memory(&self) -> usize {
        size_of::<Self>() + self.capacity + self.tags.capacity() * size_of::<T>()
    }

    /// Makes room for so many more bytes. The batch grows in few steps, and not beyond `limit`.
    pub fn reserve(&mut self, bytes: usize, limit: usize) {
        let needed = self.open.len() + bytes;
        if needed > self.open.capacity() {
            let capacity = needed.saturating_mul(8).min(limit).max(needed);
            self.open.reserve_exact(capacity - self.open.len());
        }
    }

    pub fn push(&mut self, record: &NewRecord<'_>, timestamp: Timestamp, tag: T) {
        debug_assert!(self.shared.is_empty(), "the batch has been encoded");
        if self.tags.is_empty() {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let offset = i32::try_from(self.tags.len()).unwrap_or(i32::MAX);
        let time = timestamp.0.wrapping_sub(self.base_timestamp.0);
        let headers = record.headers.iter().copied();
        write_record(&mut self.open, offset, time, record.key, record.value, headers);
        self.capacity = self.open.capacity();
        self.tags.push(tag);
    }

    /// Moves the records whose index is chosen to a second batch. The first begins at the sequence
    /// of this one, and the second continues it. Neither counts as sent, but a broker may have both.
    pub fn split(mut self, is_chosen: impl Fn(usize) -> bool) -> (Self, Self) {
        let Self { may_be_stored, was_in_doubt, .. } = self;
        let part =
            || Self { is_closed: true, may_be_stored, was_in_doubt, ..Self::new(self.created) };
        let (mut first, mut second) = (part(), part());
        let header = self.header(Codec::None, false, self.records().len());
        let tags = std::mem::take(&mut self.tags);
        let records = Records::new(&header, self.records()).map_while(Result::ok);
        for (index, (record, tag)) in records.zip(tags).enumerate() {
            let headers = record.headers.iter().collect();
            let copy = NewRecord { key: record.key, value: record.value, headers };
            let part = if is_chosen(index) { &mut second } else { &mut first };
            part.push(&copy, record.timestamp, tag);
        }
        first.sequence = self.sequence;
        second.sequence = self.sequence.map(|sequence| sequence.after(first.tags.len()));
        (first, second)
    }

    /// Returns the batch as it is sent. It takes no more records afterwards.
    pub fn encode(
        &mut self,
        compression: Compression,
        is_transactional: bool,
    ) -> Result<Bytes, CompressionError> {
        if compression.codec != Codec::None {
            let payload = compress(compression, self.records())?;
            let header = self.header(compression.codec, is_transactional, payload.len());
            return Ok([&header.write_with_crc(&payload)[..], &payload[..]].concat().into());
        }
        let header = self.header(Codec::None, is_transactional, self.records().len());
        let header = header.write_with_crc(self.records());
        // A retry can have another header. It copies the bytes only if an earlier request still has them.
        let mut bytes = match self.shared.is_empty() {
            true => std::mem::take(&mut self.open),
            false => std::mem::take(&mut self.shared).into(),
        };
        bytes[..HEADER_LEN].copy_from_slice(&header);
        self.shared = bytes.into();
        Ok(self.shared.clone())
    }

    fn header(&self, codec: Codec, is_transactional: bool, payload_len: usize) -> BatchHeader {
        let record_count = i32::try_from(self.tags.len()).unwrap_or(i32::MAX);
        let sequence = self.sequence.unwrap_or(Sequence::NONE);
        BatchHeader {
            base_offset: Offset::ZERO,
            total_len: HEADER_LEN + payload_len,
            leader_epoch: LeaderEpoch::NONE,
            magic: MAGIC_V2,
            crc: 0,
            attributes: Attributes::new(codec, TimestampType::CreateTime, is_transactional, false),
            last_offset_delta: record_count - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id: sequence.producer_id,
            producer_epoch: sequence.epoch,
            base_sequence: sequence.number,
            record_count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_copied_only_if_an_earlier_request_still_has_it() {
        let mut batch = Batch::new(Duration::ZERO);
        batch.push(&NewRecord { value: Some(b"book"), ..NewRecord::default() }, Timestamp(1), ());
        let memory = batch.open.as_ptr();
        let first = batch.encode(Compression::NONE, false).unwrap();
        assert_eq!(first.as_ptr(), memory);

        let expected = first.to_vec();
        batch.sequence = Some(Sequence { number: 7, ..Sequence::NONE });
        let second = batch.encode(Compression::NONE, false).unwrap();
        assert_eq!(first, expected);
        assert_ne!(second[..HEADER_LEN], first[..HEADER_LEN]);
        assert_eq!(second[HEADER_LEN..], first[HEADER_LEN..]);
        assert_eq!(batch.into_parts().1, None, "the second request still has the bytes");
    }
}
