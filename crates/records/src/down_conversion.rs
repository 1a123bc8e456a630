//! Converts stored batches to the message sets of a Fetch before version 4. `[P]`
//!
//! As in Kafka 3.9, messages keep their offset and codec. Headers, control batches and, in format
//! 0, timestamps are dropped, and zstd is an error.
//!
//! Kafka converts whole batches. Here the unit is the record, so that memory does not depend on the
//! size of a batch after decompression: records before the fetch offset are left out, and a large
//! compressed batch becomes several wrappers, in as many responses as the limits require.

use std::ops::Range;

use ottla_types::{Offset, Timestamp};

use super::append_plan::ValidateError;
use super::batch::{BatchView, MAGIC_V2, TimestampType, batches};
use super::compression::{Codec, CompressionError, STORED_LIMIT};
use super::decoder::Decoder;
use super::message_set::{
    MAX_DECOMPRESSED_BYTES, Message, WrapperLimits, compress_set, for_each_message,
};
use super::record::RecordError;
use super::record_stream::{RecordStream, StreamError};

/// Maximum size of the inner messages of a wrapper, unless it has only one.
const MAX_WRAPPER_BYTES: usize = 1 << 20;
/// More than the fields of a wrapper and the header of any codec.
const WRAPPER_OVERHEAD: usize = 128;
/// A response ends after so many decompressed bytes. Its size alone would not limit the CPU time,
/// because records can compress a thousandfold.
const MAX_WORK_BYTES: usize = 32 << 20;

/// Why the next record of a partition cannot be converted.
#[derive(Debug, thiserror::Error)]
pub enum DownConversionError {
    /// The old formats lack this codec.
    #[error("zstd needs message format 2")]
    Zstd,
    /// It needs too much memory.
    #[error(transparent)]
    TooLarge(ValidateError),
    /// Its batch is damaged.
    #[error(transparent)]
    Corrupt(ValidateError),
}

impl From<ValidateError> for DownConversionError {
    fn from(error: ValidateError) -> Self {
        match error {
            ValidateError::UnsupportedCodec => Self::Zstd,
            ValidateError::Records(RecordError::TooLong { .. })
            | ValidateError::Compression(CompressionError::TooLarge { .. }) => {
                Self::TooLarge(error)
            }
            _ => Self::Corrupt(error),
        }
    }
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Converted {
    /// Its message set, as a range of [`DownConverter::into_bytes`]. Never empty.
    Messages(Range<usize>),
    /// There is no message before this offset. If it is after the fetch offset, the caller must
    /// read on from there: an old client advances only past messages that it receives.
    NothingBefore(Offset),
}

/// Writes the message sets of one response.
#[derive(Debug)]
pub struct DownConverter {
    magic: i8,
    max_bytes: usize,
    at_least_one: bool,
    output: Vec<u8>,
    work_bytes: usize,
}

impl DownConverter {
    /// A response in format `magic` with at most `max_bytes` of messages. With `at_least_one`, its
    /// first message can exceed this limit and that of its partition.
    pub fn new(magic: i8, max_bytes: usize, at_least_one: bool) -> Self {
        Self { magic, max_bytes, at_least_one, output: Vec::new(), work_bytes: 0 }
    }

    /// True if further partitions need not be read.
    pub fn is_full(&self) -> bool {
        self.work_bytes >= MAX_WORK_BYTES || self.output.len() >= self.max_bytes.max(1)
    }

    /// Converts the records of one partition from offset `from` on, to at most `max_bytes`.
    ///
    /// # Errors
    /// The first record cannot be converted. A later one only ends the message set, and is the
    /// first of the next fetch.
    pub fn convert(
        &mut self,
        stored: &[u8],
        from: Offset,
        max_bytes: usize,
    ) -> Result<Converted, DownConversionError> {
        let start = self.output.len();
        let room = max_bytes.min(self.max_bytes.saturating_sub(start));
        let mut writer = SetWriter::new(self, from, room);
        let next = writer.write_batches(stored);
        if self.output.len() > start {
            return Ok(Converted::Messages(start..self.output.len()));
        }
        Ok(Converted::NothingBefore(next?))
    }

    /// The message sets of all partitions.
    pub fn into_bytes(self) -> Vec<u8> {
        self.output
    }
}

/// Writes the message set of one partition.
struct SetWriter<'a> {
    response: &'a mut DownConverter,
    from: Offset,
    /// The length that the output must not exceed.
    end: usize,
    /// A wrapper with so many bytes of inner messages fits into an empty set, even if they grow by
    /// compression.
    max_wrapper_bytes: usize,
    wrapper: Option<Wrapper>,
    is_full: bool,
}

/// Messages that wait to be compressed.
struct Wrapper {
    inner: Vec<u8>,
    codec: Codec,
    first_offset: Offset,
    last_offset: Offset,
    max_timestamp: Timestamp,
    timestamp_type: TimestampType,
}

impl<'a> SetWriter<'a> {
    fn new(response: &'a mut DownConverter, from: Offset, room: usize) -> Self {
        let max_wrapper_bytes =
            (room - room / 4).saturating_sub(WRAPPER_OVERHEAD).min(MAX_WRAPPER_BYTES);
        let end = response.output.len() + room;
        Self { response, from, end, max_wrapper_bytes, wrapper: None, is_full: false }
    }

    /// Returns the offset after the last batch that was converted completely.
    fn write_batches(&mut self, stored: &[u8]) -> Result<Offset, ValidateError> {
        let mut next = self.from;
        for batch in batches(stored) {
            let batch = batch?;
            let written = self.write_batch(&batch);
            // Also after an error, so that the consumer gets all records before it.
            self.close_wrapper()?;
            written?;
            if self.is_full {
                break;
            }
            next = next.max(batch.header().next_offset());
            if self.response.work_bytes >= MAX_WORK_BYTES {
                break;
            }
        }
        Ok(next)
    }

    fn write_batch(&mut self, batch: &BatchView<'_>) -> Result<(), ValidateError> {
        // Messages get new checksums, which would hide damage from the consumer.
        batch.check_crc()?;
        let header = batch.header();
        if header.attributes.is_control() || header.record_count == 0 {
            return Ok(());
        }
        match header.codec().ok_or(ValidateError::UnknownCodec)? {
            Codec::Zstd => Err(ValidateError::UnsupportedCodec),
            codec if header.magic == MAGIC_V2 => self.write_records(batch, codec),
            codec => self.write_messages(batch, codec),
        }
    }

    fn write_records(&mut self, batch: &BatchView<'_>, codec: Codec) -> Result<(), ValidateError> {
        let header = batch.header();
        let decoder = Decoder::new(codec, batch.payload(), STORED_LIMIT)?;
        let max_record_len = MAX_DECOMPRESSED_BYTES.max(header.total_len);
        let mut stream = RecordStream::new(header, decoder, max_record_len);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let (first_delta, earlier_work) =
            (self.from - header.base_offset, self.response.work_bytes);
        while !self.is_full {
            let record = stream.next_with_fields(first_delta, &mut key, &mut value);
            self.response.work_bytes = earlier_work + stream.source().decompressed_len();
            let record = match record {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(StreamError::Record(error)) => return Err(error.into()),
                Err(StreamError::Source(error)) => {
                    return Err(stream.source().explain(&error).into());
                }
            };
            let message = Message {
                offset: header.base_offset + i64::from(record.offset_delta),
                timestamp: record.timestamp,
                timestamp_type: header.attributes.timestamp_type(),
                key: (record.key_len >= 0).then_some(&key[..]),
                value: (record.value_len >= 0).then_some(&value[..]),
            };
            self.push(message, codec)?;
        }
        Ok(())
    }

    /// For a log that Kafka wrote in format 0 or 1.
    fn write_messages(&mut self, outer: &BatchView<'_>, codec: Codec) -> Result<(), ValidateError> {
        let limits =
            WrapperLimits { max_set_bytes: MAX_DECOMPRESSED_BYTES, max_message_bytes: usize::MAX };
        let magic = outer.header().magic;
        let mut last_inner = Offset::ZERO;
        for_each_message(outer, limits, |message| {
            self.response.work_bytes += message.encoded_len(magic);
            last_inner = message.offset;
            Ok(())
        })?;
        let shift = if magic == 0 { 0 } else { outer.header().last_offset() - last_inner };
        for_each_message(outer, limits, |message| {
            let offset = message.offset + shift;
            if offset >= self.from && !self.is_full {
                self.push(Message { offset, ..message }, codec)?;
            }
            Ok(())
        })
    }

    /// Adds a message to the set, or to its next wrapper.
    fn push(&mut self, message: Message<'_>, codec: Codec) -> Result<(), CompressionError> {
        if codec == Codec::None {
            self.write(&message, codec);
            return Ok(());
        }
        let magic = self.response.magic;
        let len = message.encoded_len(magic);
        if self.wrapper.as_ref().is_some_and(|it| it.inner.len() + len > self.max_wrapper_bytes) {
            self.close_wrapper()?;
            self.is_full |= self.response.work_bytes >= MAX_WORK_BYTES;
            if self.is_full {
                return Ok(());
            }
        }
        let wrapper = self.wrapper.get_or_insert_with(|| Wrapper {
            inner: Vec::new(),
            codec,
            first_offset: message.offset,
            last_offset: message.offset,
            max_timestamp: message.timestamp,
            timestamp_type: message.timestamp_type,
        });
        wrapper.last_offset = message.offset;
        wrapper.max_timestamp = wrapper.max_timestamp.max(message.timestamp);
        let offset =
            if magic == 0 { message.offset } else { Offset(message.offset - wrapper.first_offset) };
        Message { offset, ..message }.write(magic, Codec::None, &mut wrapper.inner);
        Ok(())
    }

    fn close_wrapper(&mut self) -> Result<(), CompressionError> {
        let Some(wrapper) = self.wrapper.take() else { return Ok(()) };
        let value = compress_set(self.response.magic, wrapper.codec, &wrapper.inner)?;
        drop(wrapper.inner);
        let message = Message {
            offset: wrapper.last_offset,
            timestamp: wrapper.max_timestamp,
            timestamp_type: wrapper.timestamp_type,
            key: None,
            value: Some(&value),
        };
        self.write(&message, wrapper.codec);
        Ok(())
    }

    /// Writes a message if it fits. If not, the set is full.
    fn write(&mut self, message: &Message<'_>, codec: Codec) {
        let DownConverter { magic, at_least_one, output, .. } = &mut *self.response;
        let fits = output.len() + message.encoded_len(*magic) <= self.end;
        if fits || (*at_least_one && output.is_empty()) {
            message.write(*magic, codec, output);
        }
        self.is_full |= !fits;
    }
}
