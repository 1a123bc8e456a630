//! Finds offsets by timestamp, for ListOffsets.
//!
//! With the log's lock held, the indexes in memory determine where to search. The search reads and
//! decompresses batches and needs no lock: a [`TimeSearch`] can run on any thread.

use std::io;
use std::sync::Arc;

use ottla_records::batch::{BatchHeader, BatchView};
use ottla_records::compression::{Codec, stored_records};
use ottla_records::old_batches::in_format_2;
use ottla_records::record::Records;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::{CacheMiss, OnMiss};
use ottla_types::{LeaderEpoch, Offset, Timestamp};

use super::scan::{HeaderScan, damaged};
use super::segment::Segment;
use super::{FileSlice, Log, LogError, Ticket};

/// The offset that ListOffsets requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -1: the end of what the client can see, which the caller knows.
    Latest,
    /// -2: the log start offset.
    Earliest,
    /// -3: the record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// -4: the first offset on local disk; without tiered storage the log start offset (KIP-405).
    EarliestLocal,
    /// -5: the last offset in tiered storage (KIP-1005).
    LatestTiered,
    /// -6: the first offset that is not in tiered storage yet (KIP-1023).
    EarliestPendingUpload,
    /// The first record with this timestamp or a later one.
    Timestamp(Timestamp),
}

impl OffsetSpec {
    /// Parses the timestamp in a request; `None` for an invalid negative one.
    pub fn from_timestamp(timestamp: i64) -> Option<Self> {
        Some(match timestamp {
            0.. => Self::Timestamp(Timestamp(timestamp)),
            -1 => Self::Latest,
            -2 => Self::Earliest,
            -3 => Self::MaxTimestamp,
            -4 => Self::EarliestLocal,
            -5 => Self::LatestTiered,
            -6 => Self::EarliestPendingUpload,
            _ => return None,
        })
    }

    /// True for the start of the log, which is always visible.
    pub fn is_earliest(self) -> bool {
        matches!(self, Self::Earliest | Self::EarliestLocal)
    }
}

/// A record found by its timestamp, or a special offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp; -1 for a special offset.
    pub timestamp: Timestamp,
    /// Its offset.
    pub offset: Offset,
    /// The epoch of its batch, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl TimestampAndOffset {
    /// An offset without a timestamp.
    pub fn at(offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        Self::found(Timestamp::NONE, offset, leader_epoch)
    }

    fn found(timestamp: Timestamp, offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        let leader_epoch = Some(leader_epoch).filter(|epoch| epoch.0 >= 0);
        Self { timestamp, offset, leader_epoch }
    }
}

/// The result of a lookup.
#[derive(Debug)]
pub enum OffsetFor {
    /// The offset; `None` if no record matches.
    Known(Option<TimestampAndOffset>),
    /// A record must be searched for.
    Search(TimeSearch),
    /// These bytes must be loaded first.
    Missing(CacheMiss),
}

/// A search for a record in the batches of a segment.
#[derive(Debug)]
pub struct TimeSearch {
    file: Arc<dyn DiskFile>,
    /// The start of the first batch and the end of the last one.
    start: u64,
    end: u64,
    sought: Sought,
    /// `None` for remote batches.
    ticket: Option<Ticket>,
    log_start: Offset,
    /// The search to run if this one finds nothing, because its only matches were deleted records.
    fallback: Option<Box<Self>>,
}

#[derive(Clone, Copy, Debug)]
enum Sought {
    /// The first record with this timestamp or a later one, at this offset or a higher one.
    From(Timestamp, Offset),
    /// The first record with this timestamp, which is the largest.
    Largest(Timestamp),
}

impl Sought {
    fn may_be_in(self, header: &BatchHeader) -> bool {
        match self {
            Self::From(target, _) => header.max_timestamp >= target,
            Self::Largest(largest) => header.max_timestamp == largest,
        }
    }

    fn is(self, timestamp: Timestamp, offset: Offset) -> bool {
        match self {
            Self::From(target, from) => timestamp >= target && offset >= from,
            Self::Largest(largest) => timestamp == largest,
        }
    }

    /// The first matching record of a batch.
    fn find_in(self, batch: &BatchView<'_>) -> Result<Option<TimestampAndOffset>, String> {
        let mut buffer = bytes::Bytes::new();
        let batch = &in_format_2(*batch, &mut buffer).map_err(|error| error.to_string())?;
        let header = batch.header();
        let plain = stored_records(batch)?;
        for record in Records::new(header, &plain) {
            let record = record.map_err(|error| error.to_string())?;
            if self.is(record.timestamp, record.offset) {
                let (timestamp, offset) = (record.timestamp, record.offset);
                return Ok(Some(TimestampAndOffset::found(timestamp, offset, header.leader_epoch)));
            }
        }
        Ok(None)
    }
}

/// The first record in `slice` with the timestamp `target` or a later one, and an offset of at least
/// `from`.
pub fn first_record_from(
    slice: &FileSlice,
    target: Timestamp,
    from: Offset,
) -> io::Result<Option<TimestampAndOffset>> {
    let search = TimeSearch {
        file: Arc::clone(&slice.file),
        start: slice.position,
        end: slice.position + slice.len as u64,
        sought: Sought::From(target, from),
        ticket: None,
        log_start: from,
        fallback: None,
    };
    search.run()
}

impl TimeSearch {
    /// Reads batches until a record matches. Waits for the disk.
    ///
    /// # Errors
    /// The disk has failed, or a batch is damaged; or the log was truncated meanwhile, which
    /// [`Log::was_truncated_since`] tells.
    pub fn run(&self) -> io::Result<Option<TimestampAndOffset>> {
        let mut scan = HeaderScan::new(&self.file, OnMiss::Wait, self.start, self.end);
        while let Some(at) = scan.next()? {
            if !self.sought.may_be_in(&at.header) {
                continue;
            }
            let mut bytes = vec![0; at.header.total_len];
            self.file.read_exact_at(&mut bytes, at.position)?;
            let view = BatchView::parse(&bytes).map_err(|error| damaged(at.position, &error))?;
            match self.sought.find_in(&view) {
                Ok(None) => {}
                Ok(hit) => return Ok(hit),
                // It was stored without a check of its records.
                Err(reason) if at.header.codec() != Some(Codec::None) => {
                    tracing::warn!(position = at.position, %reason, "cannot decompress a batch");
                }
                Err(reason) => {
                    let reason = format!("batch at byte {}: {reason}", at.position);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
                }
            }
        }
        self.fallback.as_deref().map_or(Ok(None), Self::run)
    }
}

impl Log {
    /// Looks up an offset. The log does not know the high watermark, so the caller must compare the
    /// result with it.
    pub fn offset_for(&self, spec: OffsetSpec, on_miss: OnMiss) -> Result<OffsetFor, LogError> {
        self.check_online()?;
        let is_tiered = self.config.tiering.is_some();
        let has_copies = self.tiered.end > Offset::ZERO;
        let at = |offset| {
            let epoch = self.epochs().epoch_for_offset(offset);
            TimestampAndOffset::at(offset, epoch.unwrap_or(LeaderEpoch::NONE))
        };
        let known = match spec {
            OffsetSpec::Latest => {
                let epoch = self.epochs().latest().map_or(LeaderEpoch::NONE, |entry| entry.epoch);
                TimestampAndOffset::at(self.log_end, epoch)
            }
            OffsetSpec::EarliestLocal if is_tiered => at(self.local_start_offset()),
            OffsetSpec::Earliest | OffsetSpec::EarliestLocal => {
                let first = self.epochs().earliest();
                let first = first.filter(|entry| entry.start_offset <= self.log_start);
                let epoch = first.map_or(LeaderEpoch::NONE, |entry| entry.epoch);
                TimestampAndOffset::at(self.log_start, epoch)
            }
            OffsetSpec::LatestTiered if has_copies => at(self.tiered.end + -1),
            OffsetSpec::EarliestPendingUpload
                if has_copies || is_tiered && self.local_start_offset() == self.log_start =>
            {
                at(self.tiered.end.max(self.log_start))
            }
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => TimestampAndOffset {
                timestamp: Timestamp::NONE,
                offset: Offset::NONE,
                leader_epoch: Some(LeaderEpoch::NONE),
            },
            OffsetSpec::MaxTimestamp => return self.or_misses(self.where_largest(on_miss)),
            OffsetSpec::Timestamp(target) => {
                return self.or_misses(self.where_from(target, on_miss));
            }
        };
        Ok(OffsetFor::Known(Some(known)))
    }

    fn or_misses(&self, place: io::Result<Option<TimeSearch>>) -> Result<OffsetFor, LogError> {
        Ok(match self.or_miss(place)? {
            Ok(Some(search)) => OffsetFor::Search(search),
            Ok(None) => OffsetFor::Known(None),
            Err(miss) => OffsetFor::Missing(miss),
        })
    }

    fn where_largest(&self, on_miss: OnMiss) -> io::Result<Option<TimeSearch>> {
        let mut best = None;
        for segment in self.segments() {
            let largest = segment.largest(on_miss)?;
            if best.is_none_or(|(_, before)| largest.timestamp > before) {
                best = Some((segment, largest.timestamp));
            }
        }
        let Some((segment, timestamp)) = best else { return Ok(None) };
        let start = segment.start_for(segment.largest(on_miss)?.offset, on_miss)?;
        self.search(segment, start, Sought::Largest(timestamp)).map(Some)
    }

    /// Deleted records stay in their segments until retention removes those, and still count for a
    /// segment's largest timestamp. So segments below the log start are skipped, and the one that
    /// contains the log start may turn out to have no match.
    fn where_from(&self, target: Timestamp, on_miss: OnMiss) -> io::Result<Option<TimeSearch>> {
        let mut partly_deleted: Option<TimeSearch> = None;
        for (segment, _) in self.segments_from(self.log_start) {
            if segment.largest_or_modified(on_miss)? < target {
                continue;
            }
            let start = segment.start_for_time(target, self.log_start, on_miss)?;
            let search = self.search(segment, start, Sought::From(target, self.log_start))?;
            if segment.base() < self.log_start {
                partly_deleted = Some(search);
                continue;
            }
            return Ok(Some(match partly_deleted {
                Some(first) => TimeSearch { fallback: Some(Box::new(search)), ..first },
                None => search,
            }));
        }
        Ok(partly_deleted)
    }

    fn search(&self, segment: &Segment, start: u64, sought: Sought) -> io::Result<TimeSearch> {
        let (file, end) = (segment.file()?, segment.size());
        let ticket = Some(self.ticket([segment]));
        Ok(TimeSearch {
            file,
            start,
            end,
            sought,
            ticket,
            log_start: self.log_start,
            fallback: None,
        })
    }

    /// True if the result of a search is invalid, because batches were removed meanwhile.
    pub fn was_truncated_since(&self, search: &TimeSearch) -> bool {
        let is_honoured = search.ticket.as_ref().is_some_and(|ticket| self.honours(ticket));
        !is_honoured
            || self.log_start != search.log_start
            || search.fallback.as_deref().is_some_and(|next| self.was_truncated_since(next))
    }

    /// Converts the error of a search, which can take the log directory offline.
    pub fn search_failed(&self, error: io::Error) -> LogError {
        self.explain(error)
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
    use ottla_records::down_conversion::DownConverter;

    use super::*;

    #[test]
    fn a_message_of_format_1_is_found_by_its_time() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(7), None, None);
        let mut old = DownConverter::new(1, 1000, true);
        old.convert(&builder.build().unwrap(), Offset::ZERO, 1000).unwrap();
        let found = Sought::From(Timestamp(5), Offset::ZERO)
            .find_in(&BatchView::parse(&old.into_bytes()).unwrap());
        assert_eq!(found.unwrap().map(|it| it.timestamp), Some(Timestamp(7)));
    }
}
