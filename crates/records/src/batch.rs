//! Record batches as on disk and on the wire, parsed in place. `[P]`
//!
//! ```text
//! at  0  base offset      i64   set by the leader, not under the CRC
//! at  8  length           i32   bytes that follow this field
//! at 12  leader epoch     i32   set by the leader, not under the CRC
//! at 16  magic            i8    2; at the same place in the old formats
//! at 17  crc              u32   CRC-32C of all that follows
//! at 21  attributes       i16   bits 0-2 codec, 3 append time, 4 transactional,
//!                               5 control, 6 delete horizon
//! at 23  last offset delta i32  kept when compaction takes records out
//! at 27  base timestamp   i64   or the delete horizon when bit 6 is set
//! at 35  max timestamp    i64
//! at 43  producer id      i64
//! at 51  producer epoch   i16
//! at 53  base sequence    i32
//! at 57  record count     i32
//! at 61  records                one compressed block when the codec is not none
//! ```
//!
//! A message of magic 0 or 1 counts as a batch with length, offset and CRC. Its contents are read
//! by `message_set.rs`.
//!
//! No length is trusted: every access is checked, and nothing is allocated.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use super::compression::Codec;
use super::crc::{Crc32c, crc32c};
use super::record::{RecordError, Records};

/// Length of a batch's header.
pub const HEADER_LEN: usize = 61;
/// Length of base offset and length field, which the length does not include.
pub const LOG_OVERHEAD: usize = 12;
/// Number of bytes that contain the length and magic of any format.
pub const MAGIC_END: usize = 17;
/// Length of the first fields, which a leader can change without a new CRC.
pub const STAMP_LEN: usize = 16;
/// The magic of the current format.
pub const MAGIC_V2: i8 = 2;

const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
/// Minimum value of the length field for magic 0 and 1.
const MIN_LENGTH_OLD: [usize; 2] = [14, 22];

const CODEC_MASK: i16 = 0b111;
const APPEND_TIME_BIT: i16 = 1 << 3;
const TRANSACTIONAL_BIT: i16 = 1 << 4;
const CONTROL_BIT: i16 = 1 << 5;
const DELETE_HORIZON_BIT: i16 = 1 << 6;

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The batch is incomplete: it was torn by a crash, or only partly read.
    #[error("the batch needs {needed} bytes, but only {available} are present")]
    Truncated {
        /// Its length, as far as known.
        needed: usize,
        /// Number of available bytes.
        available: usize,
    },
    /// The length field is less than a header, or negative.
    #[error("invalid batch length {0}")]
    BadLength(i32),
    /// The magic is not 0, 1 or 2.
    #[error("unknown batch magic {0}")]
    UnknownMagic(i8),
    /// The checksum is wrong.
    #[error("the stored checksum {stored:#010x} differs from the computed {computed:#010x}")]
    BadCrc {
        /// The checksum in the batch.
        stored: u32,
        /// The correct checksum.
        computed: u32,
    },
}

/// The origin of a timestamp (KIP-32).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The time of the producer.
    #[default]
    CreateTime,
    /// The time of the leader when it appended the batch.
    LogAppendTime,
}

/// The attributes of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub i16);

impl Attributes {
    /// Attributes with these properties.
    pub fn new(codec: Codec, kind: TimestampType, transactional: bool, control: bool) -> Self {
        let mut bits = codec.id();
        for (bit, on) in [
            (APPEND_TIME_BIT, kind == TimestampType::LogAppendTime),
            (TRANSACTIONAL_BIT, transactional),
            (CONTROL_BIT, control),
        ] {
            if on {
                bits |= bit;
            }
        }
        Self(bits)
    }

    /// The codec; `None` for the unassigned ids 5 to 7.
    pub fn codec(self) -> Option<Codec> {
        Codec::from_id(self.0 & CODEC_MASK)
    }

    /// The origin of the timestamps.
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & APPEND_TIME_BIT != 0 {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// The attributes with another timestamp type.
    pub fn with_timestamp_type(self, kind: TimestampType) -> Self {
        match kind {
            TimestampType::CreateTime => Self(self.0 & !APPEND_TIME_BIT),
            TimestampType::LogAppendTime => Self(self.0 | APPEND_TIME_BIT),
        }
    }

    /// True for records and markers of a transaction.
    pub fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL_BIT != 0
    }

    /// True for control records, which consumers do not see.
    pub fn is_control(self) -> bool {
        self.0 & CONTROL_BIT != 0
    }

    /// The attributes with or without the flag that the base timestamp is a delete horizon.
    pub fn with_delete_horizon(self, on: bool) -> Self {
        Self(if on { self.0 | DELETE_HORIZON_BIT } else { self.0 & !DELETE_HORIZON_BIT })
    }
}

/// The header of a batch.
///
/// For magic 0 and 1, both base offset and last offset are that of the (wrapper) message, there is
/// no producer, and the number of records is -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record, even if it was removed by compaction.
    pub base_offset: Offset,
    /// Length of the whole batch, including the header.
    pub total_len: usize,
    /// Epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
    /// The format: 0, 1 or 2.
    pub magic: i8,
    /// The stored checksum.
    pub crc: u32,
    /// Codec and flags.
    pub attributes: Attributes,
    /// Last offset minus base offset. A client can send any value.
    pub last_offset_delta: i32,
    /// Timestamp of the first record, or the delete horizon.
    pub base_timestamp: Timestamp,
    /// Largest timestamp in the batch.
    pub max_timestamp: Timestamp,
    /// The producer id; -1 for none.
    pub producer_id: ProducerId,
    /// The producer epoch; -1 for none.
    pub producer_epoch: ProducerEpoch,
    /// Sequence number of the first record; -1 for none.
    pub base_sequence: i32,
    /// Number of records in the header; -1 for old formats.
    pub record_count: i32,
}

impl BatchHeader {
    /// Number of bytes that [`Self::parse`] needs. `prefix` must have at least [`MAGIC_END`] bytes,
    /// or the result is `Truncated`.
    pub fn header_len(prefix: &[u8]) -> Result<usize, BatchError> {
        let (_, magic) = length_and_magic(prefix)?;
        Ok(match magic {
            0 => LOG_OVERHEAD + 6,
            1 => LOG_OVERHEAD + 14,
            _ => HEADER_LEN,
        })
    }

    /// Parses a header. `bytes` can also contain the records.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let (total_len, magic) = length_and_magic(bytes)?;
        if magic != MAGIC_V2 {
            return Self::parse_old(bytes, total_len, magic);
        }
        let Some(head) = bytes.first_chunk::<HEADER_LEN>() else {
            return Err(BatchError::Truncated { needed: HEADER_LEN, available: bytes.len() });
        };
        Ok(Self {
            base_offset: Offset(i64_at(head, 0)),
            total_len,
            leader_epoch: LeaderEpoch(i32_at(head, 12)),
            magic,
            crc: u32_at(head, CRC_AT),
            attributes: Attributes(i16_at(head, ATTRIBUTES_AT)),
            last_offset_delta: i32_at(head, 23),
            base_timestamp: Timestamp(i64_at(head, 27)),
            max_timestamp: Timestamp(i64_at(head, 35)),
            producer_id: ProducerId(i64_at(head, 43)),
            producer_epoch: ProducerEpoch(i16_at(head, 51)),
            base_sequence: i32_at(head, 53),
            record_count: i32_at(head, 57),
        })
    }

    fn parse_old(bytes: &[u8], total_len: usize, magic: i8) -> Result<Self, BatchError> {
        let needed = Self::header_len(bytes)?;
        let Some(head) = bytes.get(..needed) else {
            return Err(BatchError::Truncated { needed, available: bytes.len() });
        };
        let attributes = i16::from(head.get(17).copied().unwrap_or(0));
        let timestamp = if magic == 1 { Timestamp(i64_at(head, 18)) } else { Timestamp::NONE };
        Ok(Self {
            base_offset: Offset(i64_at(head, 0)),
            total_len,
            leader_epoch: LeaderEpoch::NONE,
            magic,
            crc: u32_at(head, LOG_OVERHEAD),
            attributes: Attributes(attributes & (CODEC_MASK | APPEND_TIME_BIT)),
            last_offset_delta: 0,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch(-1),
            base_sequence: -1,
            record_count: -1,
        })
    }

    /// Encodes the header of a v2 batch, with [`Self::crc`] unchanged.
    pub fn write(&self) -> [u8; HEADER_LEN] {
        let mut head = [0; HEADER_LEN];
        let length = i32::try_from(self.total_len.saturating_sub(LOG_OVERHEAD)).unwrap_or(i32::MAX);
        put(&mut head, 0, &self.base_offset.0.to_be_bytes());
        put(&mut head, 8, &length.to_be_bytes());
        put(&mut head, 12, &self.leader_epoch.0.to_be_bytes());
        put(&mut head, 16, &self.magic.to_be_bytes());
        put(&mut head, CRC_AT, &self.crc.to_be_bytes());
        put(&mut head, 21, &self.attributes.0.to_be_bytes());
        put(&mut head, 23, &self.last_offset_delta.to_be_bytes());
        put(&mut head, 27, &self.base_timestamp.0.to_be_bytes());
        put(&mut head, 35, &self.max_timestamp.0.to_be_bytes());
        put(&mut head, 43, &self.producer_id.0.to_be_bytes());
        put(&mut head, 51, &self.producer_epoch.0.to_be_bytes());
        put(&mut head, 53, &self.base_sequence.to_be_bytes());
        put(&mut head, 57, &self.record_count.to_be_bytes());
        head
    }

    /// Encodes the header with the checksum for it and these records.
    pub fn write_with_crc(&self, records: &[u8]) -> [u8; HEADER_LEN] {
        let mut head = self.write();
        let covered = head.get(ATTRIBUTES_AT..).unwrap_or_default();
        let mut crc = Crc32c::default();
        crc.update(covered);
        crc.update(records);
        put(&mut head, CRC_AT, &crc.finish().to_be_bytes());
        head
    }

    /// Offset of the last record, even if it was removed by compaction.
    pub fn last_offset(&self) -> Offset {
        self.base_offset + i64::from(self.last_offset_delta)
    }

    /// The offset after this batch.
    pub fn next_offset(&self) -> Offset {
        self.last_offset() + 1
    }

    /// True if the batch has a producer id.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id > ProducerId::NONE
    }

    /// Sequence number of the last record; -1 for none.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        advance_sequence(self.base_sequence, self.last_offset_delta)
    }

    /// When tombstones and markers in it can be removed; `None` before its first compaction
    /// (KIP-534).
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        let set = self.attributes.0 & DELETE_HORIZON_BIT != 0;
        (set && self.magic >= MAGIC_V2).then_some(self.base_timestamp)
    }

    /// The codec; `None` for an unknown one.
    pub fn codec(&self) -> Option<Codec> {
        self.attributes.codec()
    }
}

/// `sequence + count`, where 0 follows 2^31-1. Neither can be negative.
pub fn advance_sequence(sequence: i32, count: i32) -> i32 {
    let sum = i64::from(sequence) + i64::from(count);
    i32::try_from(sum & i64::from(i32::MAX)).unwrap_or(0)
}

/// A batch in a buffer, with its parsed header.
#[derive(Clone, Copy, Debug)]
pub struct BatchView<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> BatchView<'a> {
    /// The first batch in `bytes`. The CRC is not checked: see [`Self::check_crc`].
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        match bytes.get(..header.total_len) {
            Some(bytes) => Ok(Self { header, bytes }),
            None => Err(BatchError::Truncated { needed: header.total_len, available: bytes.len() }),
        }
    }

    /// A batch whose header has been parsed before.
    pub(super) fn of(header: BatchHeader, bytes: &'a [u8]) -> Self {
        Self { header, bytes }
    }

    /// The header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The whole batch.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The records, possibly compressed. Empty for old formats.
    pub fn payload(&self) -> &'a [u8] {
        if self.header.magic == MAGIC_V2 {
            self.bytes.get(HEADER_LEN..).unwrap_or_default()
        } else {
            &[]
        }
    }

    /// Checks the checksum.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = if self.header.magic == MAGIC_V2 {
            crc32c(self.bytes.get(ATTRIBUTES_AT..).unwrap_or_default())
        } else {
            let mut crc = flate2::Crc::new();
            crc.update(self.bytes.get(LOG_OVERHEAD + 4..).unwrap_or_default());
            crc.sum()
        };
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::BadCrc { stored: self.header.crc, computed })
        }
    }

    /// The records of an uncompressed batch of magic 2.
    ///
    /// Compressed ones go through [`super::compression::decompress`] and
    /// [`Records::new`].
    pub fn records(&self) -> Result<Records<'a>, RecordError> {
        match (self.header.magic, self.header.codec()) {
            (MAGIC_V2, Some(Codec::None)) => Ok(Records::new(&self.header, self.payload())),
            (MAGIC_V2, _) => Err(RecordError::Compressed),
            _ => Err(RecordError::OldFormat),
        }
    }

    /// The first fields with this offset and epoch. The rest of the batch, including the CRC, stays
    /// valid.
    #[cfg(test)]
    pub fn stamp(&self, base_offset: Offset, leader_epoch: LeaderEpoch) -> [u8; STAMP_LEN] {
        stamp(self.header.total_len, base_offset, leader_epoch)
    }

    /// The header with another timestamp type and largest timestamp, and a new checksum. With
    /// LogAppendTime, readers use the largest timestamp for every record.
    pub fn restamp_time(
        &self,
        timestamp_type: TimestampType,
        max_timestamp: Timestamp,
    ) -> [u8; HEADER_LEN] {
        let attributes = self.header.attributes.with_timestamp_type(timestamp_type);
        BatchHeader { attributes, max_timestamp, ..self.header }.write_with_crc(self.payload())
    }
}

/// The first fields of a batch of `total_len` bytes.
pub fn stamp(total_len: usize, base_offset: Offset, leader_epoch: LeaderEpoch) -> [u8; STAMP_LEN] {
    let mut head = [0; STAMP_LEN];
    let length = i32::try_from(total_len.saturating_sub(LOG_OVERHEAD)).unwrap_or(i32::MAX);
    put(&mut head, 0, &base_offset.0.to_be_bytes());
    put(&mut head, 8, &length.to_be_bytes());
    put(&mut head, 12, &leader_epoch.0.to_be_bytes());
    head
}

/// Iterates over the batches in a buffer.
///
/// Ends after the last batch or the first error. An incomplete batch at the end is the error
/// [`BatchError::Truncated`].
pub fn batches(bytes: &[u8]) -> Batches<'_> {
    Batches { rest: bytes, position: 0 }
}

/// See [`batches`].
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
    position: usize,
}

impl Batches<'_> {
    /// Number of bytes of the batches so far.
    #[cfg(test)]
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = BatchView::parse(self.rest);
        match &batch {
            Ok(batch) => {
                self.rest = self.rest.get(batch.bytes.len()..).unwrap_or_default();
                self.position += batch.bytes.len();
            }
            Err(_) => self.rest = &[],
        }
        Some(batch)
    }
}

fn length_and_magic(bytes: &[u8]) -> Result<(usize, i8), BatchError> {
    let Some(prefix) = bytes.first_chunk::<MAGIC_END>() else {
        return Err(BatchError::Truncated { needed: MAGIC_END, available: bytes.len() });
    };
    let length = i32_at(prefix, 8);
    let magic = i8::from_be_bytes([prefix.last().copied().unwrap_or_default()]);
    let least = match magic {
        0 | 1 => MIN_LENGTH_OLD.get(usize::from(magic == 1)).copied().unwrap_or_default(),
        MAGIC_V2 => HEADER_LEN - LOG_OVERHEAD,
        _ => MIN_LENGTH_OLD.first().copied().unwrap_or_default(),
    };
    match usize::try_from(length) {
        Ok(counted) if counted >= least => match magic {
            0..=MAGIC_V2 => Ok((counted + LOG_OVERHEAD, magic)),
            _ => Err(BatchError::UnknownMagic(magic)),
        },
        _ => Err(BatchError::BadLength(length)),
    }
}

/// `N` bytes from `at`; zeros after the end (callers have checked the length).
fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).copied().unwrap_or([0; N])
}

fn i16_at(bytes: &[u8], at: usize) -> i16 {
    i16::from_be_bytes(array_at(bytes, at))
}

fn i32_at(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(array_at(bytes, at))
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(array_at(bytes, at))
}

fn i64_at(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(array_at(bytes, at))
}

fn put(into: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = into.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::super::batch_builder::{BatchBuilder, BatchOptions};
    use super::*;

    /// A batch of one record from another implementation, with the last offset delta 3 after a
    /// compaction, and leader epoch 0.
    const GOLDEN: [u8; 79] = [
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x43, 0, 0, 0, 0, 2, 0x73, 0x6d, 0x29, 0x7b, 0, 0, 0, 0,
        0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        0, 0, 0, 0, 0, 1, 0x22, 1, 0xd0, 0x0f, 2, 0x0a, 0x68, 0x65, 0x6c, 0x6c, 0x6f, 0x0a, 0x77,
        0x6f, 0x72, 0x6c, 0x64, 0,
    ];

    /// A message of magic 1: offset 7, timestamp 5, key null, value "hi".
    fn old_message() -> Vec<u8> {
        let mut body = vec![1, 0];
        body.extend_from_slice(&5i64.to_be_bytes());
        body.extend_from_slice(&(-1i32).to_be_bytes());
        body.extend_from_slice(&2i32.to_be_bytes());
        body.extend_from_slice(b"hi");
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        let mut message = 7i64.to_be_bytes().to_vec();
        message.extend_from_slice(&(body.len() as i32 + 4).to_be_bytes());
        message.extend_from_slice(&crc.sum().to_be_bytes());
        message.extend_from_slice(&body);
        message
    }

    fn small_batch(base_offset: i64) -> Vec<u8> {
        let base_offset = Offset(base_offset);
        let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
        builder.append(Timestamp(100), Some(b"k"), Some(b"v"));
        builder.append(Timestamp(90), None, None);
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn golden_batch() {
        let batch = BatchView::parse(&GOLDEN).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header();
        assert_eq!(header.last_offset(), Offset(3));
        assert_eq!((header.record_count, header.max_timestamp), (1, Timestamp(1 << 40)));
        assert_eq!(header.write(), GOLDEN[..HEADER_LEN]);
        let records = batch.records().unwrap().collect::<Result<Vec<_>, _>>().unwrap();
        assert_eq!(records.len(), 1);
        assert_eq!(records[0].key, Some(b"hello".as_slice()));
        assert_eq!(records[0].value, Some(b"world".as_slice()));
    }

    #[test]
    fn messages_of_format_1_are_skipped() {
        let message = old_message();
        let batch = BatchView::parse(&message).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header();
        assert_eq!((header.magic, header.last_offset()), (1, Offset(7)));
        assert_eq!((header.max_timestamp, header.total_len), (Timestamp(5), message.len()));
        assert_matches!(batch.records(), Err(RecordError::OldFormat));
        let mut damaged = message.clone();
        *damaged.last_mut().unwrap() ^= 1;
        assert!(BatchView::parse(&damaged).unwrap().check_crc().is_err());
    }

    #[test]
    fn invalid_batches() {
        let with = |at: usize, bytes: &[u8]| {
            let mut batch = GOLDEN.to_vec();
            batch[at..at + bytes.len()].copy_from_slice(bytes);
            batch
        };
        let length = |length: i32| with(8, &length.to_be_bytes());
        let truncated = |needed, available| BatchError::Truncated { needed, available };
        let cases = [
            (vec![], truncated(17, 0)),
            (GOLDEN[..16].to_vec(), truncated(17, 16)),
            (GOLDEN[..60].to_vec(), truncated(61, 60)),
            (GOLDEN[..78].to_vec(), truncated(79, 78)),
            (length(i32::MAX), truncated(i32::MAX as usize + 12, 79)),
            (length(-1), BatchError::BadLength(-1)),
            (length(0), BatchError::BadLength(0)),
            (length(48), BatchError::BadLength(48)),
            (with(16, &[3]), BatchError::UnknownMagic(3)),
            (with(16, &[0xff]), BatchError::UnknownMagic(-1)),
        ];
        for (bytes, expected) in cases {
            assert_eq!(BatchView::parse(&bytes).unwrap_err(), expected);
        }
        let flipped = with(70, &[0]);
        let crc = BatchView::parse(&flipped).unwrap().check_crc();
        assert_matches!(crc, Err(BatchError::BadCrc { stored: 0x736d_297b, .. }));
    }

    #[test]
    fn stamping_changes_only_the_given_fields() {
        let bytes = small_batch(0);
        let batch = BatchView::parse(&bytes).unwrap();
        let stamp = batch.stamp(Offset(1000), LeaderEpoch(9));
        let stamped = [&stamp[..], &bytes[STAMP_LEN..]].concat();
        let view = BatchView::parse(&stamped).unwrap();
        view.check_crc().unwrap();
        let expected = BatchHeader {
            base_offset: Offset(1000),
            leader_epoch: LeaderEpoch(9),
            ..*batch.header()
        };
        assert_eq!(*view.header(), expected);

        let head = batch.restamp_time(TimestampType::LogAppendTime, Timestamp(777));
        let restamped = [&head[..], &bytes[HEADER_LEN..]].concat();
        let view = BatchView::parse(&restamped).unwrap();
        view.check_crc().unwrap();
        assert_eq!(view.header().attributes.timestamp_type(), TimestampType::LogAppendTime);
        let times = view.records().unwrap().map(|record| record.unwrap().timestamp);
        assert_eq!(times.collect::<Vec<_>>(), [Timestamp(777); 2]);
    }

    #[test]
    fn iteration_ends_at_an_incomplete_batch() {
        let whole = [small_batch(0), small_batch(2), small_batch(4)].concat();
        let cut = &whole[..whole.len() - 1];
        let mut walk = batches(cut);
        let ends = [Offset(1), Offset(3)];
        for end in ends {
            assert_eq!(walk.next().unwrap().unwrap().header().last_offset(), end);
        }
        assert_eq!(walk.position(), whole.len() / 3 * 2);
        assert_matches!(walk.next(), Some(Err(BatchError::Truncated { .. })));
        assert!(walk.next().is_none());
        assert_eq!(batches(&whole).filter(Result::is_ok).count(), 3);
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let cases =
            [(0, 0, 0), (5, 4, 9), (i32::MAX, 0, i32::MAX), (i32::MAX, 1, 0), (i32::MAX - 1, 9, 7)];
        for (sequence, count, expected) in cases {
            assert_eq!(advance_sequence(sequence, count), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn random_bytes_never_panic(mut bytes: Vec<u8>, magic in 0u8..4, length in 0u8..120) {
            if bytes.len() >= MAGIC_END {
                bytes[8..11].fill(0);
                bytes[11] = length;
                bytes[16] = magic;
            }
            for batch in batches(&bytes).flatten() {
                let _ = batch.check_crc();
                for record in batch.records().into_iter().flatten().flatten() {
                    prop_assert!(record.headers.iter().count() <= bytes.len());
                }
            }
        }

        #[test]
        fn headers_round_trip(bytes: [u8; HEADER_LEN], length in 49i32..) {
            let mut bytes = bytes;
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            bytes[16] = 2;
            let header = BatchHeader::parse(&bytes).unwrap();
            prop_assert_eq!(header.write(), bytes);
        }
    }
}
