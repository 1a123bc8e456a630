//! Decides which records of a batch compaction keeps. `[P]`
//!
//! A record is kept if it is the last one of its key, or after the end of the map. A tombstone is
//! kept until the delete horizon of its batch, which the batch gets in its first compaction, in
//! place of its base timestamp (KIP-534). Of the last batch of each producer, at least the header
//! is kept, because it contains the producer's sequence number.
//!
//! A replica that misses a tombstone or a transaction marker keeps the records that it ends, for
//! good. So a batch that another replica may lack gets no horizon, and one that it has does not count.
//! The horizon waits too, so that a replica that has just got the batch has the time to sync it.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::borrow::Cow;

use ottla_records::batch::{
    Attributes, BatchHeader, BatchView, HEADER_LEN, MAGIC_V2, TimestampType,
};
use ottla_records::compression::{Codec, Compression, compress, stored_records};
use ottla_records::control::ControlType;
use ottla_records::record::{Record, Records, write_record};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::log::txn_index::AbortedTransaction;

/// The last record of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastOfProducer {
    /// Its offset; `None` if only a transaction marker is known.
    pub offset: Option<Offset>,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
}

/// What compaction does with a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum Fate {
    /// Remove it.
    Gone,
    /// Keep it unchanged.
    Whole,
    /// Replace it by these bytes.
    Changed(BatchHeader, Vec<u8>),
}

/// The numbers of records that the filter has processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilterCounts {
    /// Records read.
    pub read: u64,
    /// Records kept.
    pub kept: u64,
    /// Records without a key, which a compacted topic should not have.
    pub keyless: u64,
    /// Tombstones and markers that would have expired, or begun to, if all replicas had them.
    pub held_back: usize,
}

/// Filters the batches of a log, which must be passed in order from the first one on.
#[derive(Debug)]
pub struct Filter<'m> {
    /// The last offset of each key.
    pub map: &'m OffsetMap,
    /// The transactions of the log.
    pub transactions: CleanedTransactions,
    /// The active producers.
    pub producers: &'m HashMap<ProducerId, LastOfProducer>,
    /// The batch that ends here is kept, because it determines the next offset.
    pub high_watermark: Offset,
    /// New horizons count from this time.
    pub now: Timestamp,
    /// Tombstones and markers whose horizon is before it are removed.
    pub expiry_time: Timestamp,
    /// The log is that of a follower, whose clock can be behind.
    pub follows: bool,
    /// See [`crate::log::LogMarks::replicated_end`].
    pub replicated_end: Offset,
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
    /// The numbers so far.
    pub counts: FilterCounts,
}

impl Filter<'_> {
    /// Decides about the next batch. Also returns an aborted transaction if the batch is its marker
    /// and is kept; the index of the new segment must contain it.
    ///
    /// # Errors
    /// The batch cannot be read.
    pub fn decide(
        &mut self,
        batch: &BatchView<'_>,
    ) -> Result<(Fate, Option<AbortedTransaction>), String> {
        let header = batch.header();
        if header.magic != MAGIC_V2 {
            // Batches that this broker cannot read are not in the map. They stay, and so must all later
            // tombstones, which may delete their keys.
            self.expiry_time = Timestamp(i64::MIN);
            return Ok((Fate::Whole, None));
        }
        if header.attributes.is_control() {
            let marker = self.transactions.on_control(header, kind_of(batch));
            let due = self.has_expired(header);
            let fate = self.filter(batch, marker.is_last_trace && due, marker.is_last_trace)?;
            return Ok((fate, marker.aborts));
        }
        let aborted = self.transactions.on_records(header);
        Ok((self.filter(batch, aborted, false)?, None))
    }

    /// `discard`: no record is kept. `last_trace`: the batch is a marker that is removed after its
    /// delete horizon.
    fn filter(
        &mut self,
        batch: &BatchView<'_>,
        discard: bool,
        last_trace: bool,
    ) -> Result<Fate, String> {
        let header = batch.header();
        if discard {
            self.counts.read += u64::try_from(header.record_count).unwrap_or(0);
            return Ok(self.without_records(header));
        }
        let plain = stored_records(batch)?;
        // One bit for each record, because a small batch can decompress to very many.
        let mut stays = Vec::new();
        let (mut kept, mut tombstones) = (0, 0);
        for record in Records::new(header, &plain) {
            let record = record.map_err(|error| error.to_string())?;
            let retained = header.attributes.is_control() || self.retains(header, &record);
            stays.push(retained);
            kept += usize::from(retained);
            tombstones += usize::from(retained && record.value.is_none());
        }
        self.counts.read += stays.len() as u64;
        self.counts.kept += kept as u64;
        if kept == 0 {
            return Ok(self.without_records(header));
        }
        let removable = tombstones + usize::from(last_trace);
        let is_replicated = self.is_replicated(header);
        if !is_replicated && header.delete_horizon().is_none_or(|it| it <= self.expiry_time) {
            self.counts.held_back += removable;
        }
        let sets_horizon = removable > 0 && is_replicated && header.delete_horizon().is_none();
        if kept == stays.len() && !sets_horizon {
            return Ok(Fate::Whole);
        }
        let now = if self.follows { self.now.max(header.max_timestamp) } else { self.now };
        let new_horizon = || Timestamp(now.0.saturating_add(self.delete_retention_ms));
        let horizon = header.delete_horizon().or_else(|| sets_horizon.then(new_horizon));
        let records = Records::new(header, &plain).zip(&stays);
        let records = records.filter_map(|(record, stays)| record.ok().filter(|_| *stays));
        rebuild(header, records, horizon)
    }

    fn retains(&mut self, header: &BatchHeader, record: &Record<'_>) -> bool {
        if record.offset > self.map.latest() {
            return true;
        }
        let Some(key) = record.key else {
            self.counts.keyless += 1;
            return false;
        };
        let is_last = record.offset >= self.map.get(key);
        is_last && (record.value.is_some() || !self.has_expired(header))
    }

    fn is_replicated(&self, header: &BatchHeader) -> bool {
        header.last_offset() < self.replicated_end
    }

    /// True if the tombstones or the marker of a batch may be removed.
    fn has_expired(&self, header: &BatchHeader) -> bool {
        self.is_replicated(header)
            && header.delete_horizon().is_some_and(|horizon| horizon <= self.expiry_time)
    }

    /// A batch without records: removed, unless its header is needed.
    fn without_records(&self, header: &BatchHeader) -> Fate {
        let last = self.producers.get(&header.producer_id).filter(|_| header.has_producer_id());
        let is_last = last.is_some_and(|last| match last.offset {
            Some(offset) => header.last_offset() == offset,
            None => header.attributes.is_control() && header.producer_epoch == last.epoch,
        });
        if !is_last && header.next_offset() != self.high_watermark {
            return Fate::Gone;
        }
        if header.record_count == 0 && header.total_len == HEADER_LEN {
            return Fate::Whole;
        }
        let old = header.attributes;
        let attributes = Attributes::new(
            Codec::None,
            old.timestamp_type(),
            old.is_transactional(),
            old.is_control(),
        );
        let header = BatchHeader {
            total_len: HEADER_LEN,
            attributes,
            base_timestamp: Timestamp::NONE,
            record_count: 0,
            ..*header
        };
        Fate::Changed(header, header.write_with_crc(&[]).to_vec())
    }
}

/// The type of a control batch; `None` if its record was removed.
pub(super) fn kind_of(batch: &BatchView<'_>) -> Option<ControlType> {
    let record = batch.records().ok()?.next()?.ok()?;
    ControlType::from_key(record.key?)
}

/// The batch with only these records, with the same codec.
fn rebuild<'r>(
    header: &BatchHeader,
    records: impl Iterator<Item = Record<'r>>,
    horizon: Option<Timestamp>,
) -> Result<Fate, String> {
    let mut records = records.peekable();
    let first = records.peek().map_or(Timestamp::NONE, |record| record.timestamp);
    let base_timestamp = horizon.unwrap_or(first);
    let (mut plain, mut record_count, mut largest) = (Vec::new(), 0_i32, None);
    for record in records {
        record_count = record_count.saturating_add(1);
        largest = largest.max(Some(record.timestamp));
        let delta = record.timestamp.0.wrapping_sub(base_timestamp.0);
        let headers = record.headers.iter();
        write_record(&mut plain, record.offset_delta, delta, record.key, record.value, headers);
    }
    let payload = match header.codec() {
        None => return Err("unknown codec".to_owned()),
        Some(Codec::None) => Cow::Borrowed(&plain),
        Some(codec) => {
            Cow::Owned(compress(Compression::of(codec), &plain).map_err(|error| error.to_string())?)
        }
    };
    let max_timestamp = match header.attributes.timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp,
        TimestampType::CreateTime => largest.unwrap_or(Timestamp::NONE),
    };
    let header = BatchHeader {
        total_len: HEADER_LEN + payload.len(),
        attributes: header.attributes.with_delete_horizon(horizon.is_some()),
        base_timestamp,
        max_timestamp,
        record_count,
        ..*header
    };
    let mut bytes = Vec::with_capacity(header.total_len);
    bytes.extend_from_slice(&header.write_with_crc(&payload));
    bytes.extend_from_slice(&payload);
    // Parsed again, because the checksum has changed.
    let header = BatchHeader::parse(&bytes).map_err(|error| error.to_string())?;
    Ok(Fate::Changed(header, bytes))
}

#[cfg(test)]
mod tests {
    use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
    use ottla_records::down_conversion::DownConverter;

    use super::*;

    #[test]
    fn a_tombstone_stays_after_a_message_of_an_old_format() {
        let batch = |offset, value| {
            let mut builder = BatchBuilder::new(BatchOptions {
                base_offset: Offset(offset),
                ..BatchOptions::default()
            });
            builder.append(Timestamp(0), Some(b"key"), value);
            builder.build().unwrap()
        };
        let mut old = DownConverter::new(1, 1000, true);
        old.convert(&batch(0, Some(b"old")), Offset::ZERO, 1000).unwrap();
        let mut map = OffsetMap::new(10, 1000, 0.9);
        map.put(b"key", Offset(1));
        map.reached(Offset(1));
        let mut filter = Filter {
            map: &map,
            transactions: CleanedTransactions::new(Vec::new()),
            producers: &HashMap::default(),
            high_watermark: Offset(9),
            now: Timestamp(1),
            expiry_time: Timestamp(9),
            follows: false,
            replicated_end: Offset(9),
            delete_retention_ms: 1,
            counts: FilterCounts::default(),
        };
        let mut fate = |bytes: &[u8]| filter.decide(&BatchView::parse(bytes).unwrap()).unwrap().0;
        let Fate::Changed(_, expired) = fate(&batch(1, None)) else { panic!("it has no horizon") };
        assert_eq!(fate(&expired), Fate::Gone);
        assert_eq!([fate(&old.into_bytes()), fate(&expired)], [Fate::Whole, Fate::Whole]);
    }
}
