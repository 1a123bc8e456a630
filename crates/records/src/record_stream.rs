//! Reads sizes, offsets and timestamps of the records in a compressed batch while it is
//! decompressed, with constant memory. `[P]`
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::io::{self, BufRead, Read as _};

use ottla_types::Timestamp;

use super::batch::{BatchHeader, TimestampType};
use super::record::{RecordError, RecordOutline, short_record, unzigzag_32, unzigzag_64};

/// Why the records cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// Decompression failed, or the limit was exceeded.
    #[error(transparent)]
    Source(#[from] io::Error),
    /// The decompressed data are not valid records.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Iterates over the records of a batch, read from `R`.
pub struct RecordStream<R> {
    source: R,
    /// Number of remaining bytes of the present record.
    left: usize,
    /// Maximum length of a record without its length field.
    max_record_len: usize,
    declared: i32,
    seen: i32,
    base_timestamp: Timestamp,
    append_time: Option<Timestamp>,
}

impl<R: BufRead> RecordStream<R> {
    /// Iterates over the records that `source` yields, of the batch with this header.
    pub fn new(header: &BatchHeader, source: R, max_record_len: usize) -> Self {
        let append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        Self {
            source,
            left: 0,
            max_record_len,
            declared: header.record_count,
            seen: 0,
            base_timestamp: header.base_timestamp,
            append_time: append_time.then_some(header.max_timestamp),
        }
    }

    /// The source of the records.
    pub fn source(&self) -> &R {
        &self.source
    }

    /// The next record; `None` after the last, if no bytes follow it.
    #[inline]
    pub fn next_record(&mut self) -> Result<Option<RecordOutline>, StreamError> {
        let piece = self.source.fill_buf()?;
        if self.seen < self.declared
            && let Some((raw, rest)) = short_record(piece)
            && piece.len() - rest.len() <= self.max_record_len
        {
            let used = piece.len() - rest.len();
            self.source.consume(used);
            self.seen += 1;
            return Ok(Some(raw.outline(self.timestamp(raw.timestamp_delta))));
        }
        let at_end = piece.is_empty();
        if at_end != (self.seen >= self.declared) || self.declared < 0 {
            return Err(RecordError::WrongCount { declared: self.declared }.into());
        }
        if at_end { Ok(None) } else { self.long_record().map(Some) }
    }

    /// A record that extends into the next piece, or has an unusual form.
    fn long_record(&mut self) -> Result<RecordOutline, StreamError> {
        self.seen += 1;
        self.left = usize::MAX;
        let length = self.varint()?;
        let length = usize::try_from(length).map_err(|_| RecordError::NegativeLength(length))?;
        if length > self.max_record_len {
            return Err(RecordError::TooLong { length, limit: self.max_record_len }.into());
        }
        self.left = length;
        self.skip(1)?;
        let timestamp_delta = unzigzag_64(|| self.byte())?;
        let offset_delta = self.varint()?;
        let key_len = self.skip_nullable()?;
        let value_len = self.skip_nullable()?;
        self.skip_headers()?;
        if self.left > 0 {
            let actual = length - self.left;
            return Err(RecordError::BadLength { declared: length, actual }.into());
        }
        let timestamp = self.timestamp(timestamp_delta);
        Ok(RecordOutline { offset_delta, timestamp, key_len, value_len })
    }

    /// The next record whose offset delta is at least `first_delta`. Its key and value replace the
    /// contents of the buffers. Earlier records can have any length.
    pub fn next_with_fields(
        &mut self,
        first_delta: i64,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Result<Option<RecordOutline>, StreamError> {
        while self.seen < self.declared {
            self.seen += 1;
            self.left = usize::MAX;
            let length = self.varint()?;
            let length =
                usize::try_from(length).map_err(|_| RecordError::NegativeLength(length))?;
            self.left = length;
            self.skip(1)?;
            let timestamp_delta = unzigzag_64(|| self.byte())?;
            let offset_delta = self.varint()?;
            if i64::from(offset_delta) < first_delta {
                self.skip(self.left)?;
                continue;
            }
            if length > self.max_record_len {
                return Err(RecordError::TooLong { length, limit: self.max_record_len }.into());
            }
            let (key_len, value_len) = (self.read_nullable(key)?, self.read_nullable(value)?);
            self.skip(self.left)?;
            let timestamp = self.timestamp(timestamp_delta);
            return Ok(Some(RecordOutline { offset_delta, timestamp, key_len, value_len }));
        }
        Ok(None)
    }

    /// Reads a field that can be null, and returns its length; -1 for null.
    fn read_nullable(&mut self, into: &mut Vec<u8>) -> Result<i32, StreamError> {
        into.clear();
        let length = self.varint()?;
        let Ok(wanted) = usize::try_from(length) else { return Ok(-1) };
        self.left = self.left.checked_sub(wanted).ok_or(RecordError::Truncated)?;
        if self.source.by_ref().take(wanted as u64).read_to_end(into)? < wanted {
            return Err(RecordError::Truncated.into());
        }
        Ok(length)
    }

    #[inline]
    fn timestamp(&self, delta: i64) -> Timestamp {
        let created = Timestamp(self.base_timestamp.0.wrapping_add(delta));
        self.append_time.unwrap_or(created)
    }

    fn skip_headers(&mut self) -> Result<(), StreamError> {
        let count = self.varint()?;
        let count = usize::try_from(count).map_err(|_| RecordError::NegativeLength(count))?;
        for _ in 0..count {
            let length = self.varint()?;
            let length =
                usize::try_from(length).map_err(|_| RecordError::NegativeLength(length))?;
            self.skip(length)?;
            self.skip_nullable()?;
        }
        Ok(())
    }

    /// Skips a field that can be null, and returns its length; -1 for null.
    fn skip_nullable(&mut self) -> Result<i32, StreamError> {
        let length = self.varint()?;
        match usize::try_from(length) {
            Ok(bytes) => self.skip(bytes).map(|()| length),
            Err(_) => Ok(-1),
        }
    }

    fn skip(&mut self, length: usize) -> Result<(), StreamError> {
        self.left = self.left.checked_sub(length).ok_or(RecordError::Truncated)?;
        let mut wanted = length;
        while wanted > 0 {
            let step = wanted.min(self.source.fill_buf()?.len());
            if step == 0 {
                return Err(RecordError::Truncated.into());
            }
            self.source.consume(step);
            wanted -= step;
        }
        Ok(())
    }

    fn varint(&mut self) -> Result<i32, StreamError> {
        unzigzag_32(|| self.byte())
    }

    fn byte(&mut self) -> Result<u8, StreamError> {
        self.left = self.left.checked_sub(1).ok_or(RecordError::Truncated)?;
        let byte = self.source.fill_buf()?.first().copied().ok_or(RecordError::Truncated)?;
        self.source.consume(1);
        Ok(byte)
    }
}
