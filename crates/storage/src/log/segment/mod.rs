//! A segment of a log: a `.log` file with batches, and its indexes.
//!
//! Only the last segment of a log grows. A segment knows neither leaders nor producers nor what can
//! be read. It finds batches by offset and time, appends encoded batches, and truncates.

mod damage;

use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use ottla_records::batch::BatchHeader;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, Timestamp};

use super::FileSlice;
use super::compaction::plan::SegmentSizes;
use super::damage::{Damage, Trust};
use super::file_names::{FileKind, Phase};
use super::files::{FileSlot, Folder};
use super::offset_index::{self, OffsetIndex, OffsetPosition};
use super::scan::{BatchAt, HeaderScan};
use super::time_index::{self, TimeIndex, TimestampOffset};
use super::txn_index::TransactionIndex;

/// Sizes of a segment's files in the directory; `None` if a file is missing.
#[derive(Clone, Copy, Debug, Default)]
pub struct SegmentFiles {
    /// `.log`
    pub log: u64,
    /// `.index`
    pub index: Option<u64>,
    /// `.timeindex`
    pub time_index: Option<u64>,
    /// `.txnindex`
    pub txn_index: Option<u64>,
}

/// A batch to append, as far as the indexes are concerned.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    /// Its first offset.
    pub base_offset: Offset,
    /// Its last offset.
    pub last_offset: Offset,
    /// Its largest timestamp.
    pub max_timestamp: Timestamp,
    /// Its size.
    pub len: u64,
}

impl From<&BatchHeader> for Appended {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            len: header.total_len as u64,
        }
    }
}

/// The position and offsets of a batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchPosition {
    /// Start of the batch.
    pub position: u64,
    /// End of the batch.
    pub end: u64,
    /// Its first offset.
    pub base_offset: Offset,
    /// Its last offset.
    pub last_offset: Offset,
}

impl From<BatchAt> for BatchPosition {
    fn from(at: BatchAt) -> Self {
        let (base_offset, last_offset) = (at.header.base_offset, at.header.last_offset());
        Self { position: at.position, end: at.end(), base_offset, last_offset }
    }
}

/// Up to this distance, reading headers is faster than a lookup in the index.
const NEAR: u64 = 16 * 1024;

/// The result of a search.
enum SearchResult {
    Batch(BatchAt),
    Nothing,
    /// The index entry that it began with is wrong.
    Distrusted,
}

/// An offset index that lacks more is rebuilt, since each lookup there would read so much.
const MAX_UNINDEXED_BYTES: u64 = 4 << 20;

/// The limits of a segment's indexes.
#[derive(Clone, Copy, Debug)]
pub struct IndexRules {
    /// `index.interval.bytes`: bytes of batches between index entries.
    pub interval_bytes: u64,
    /// `segment.index.bytes`: maximum size of an index.
    pub max_bytes: u64,
}

/// A segment.
#[derive(Debug)]
pub struct Segment {
    base: Offset,
    /// Tells it from earlier and later segments with its name. Its views have the same.
    generation: u64,
    /// Shared for leases.
    log: Arc<FileSlot>,
    size: u64,
    offsets: OffsetIndex,
    times: TimeIndex,
    aborted: TransactionIndex,
    /// The largest timestamp and the first batch with it; read from the time index on first use.
    largest: OnceLock<TimestampOffset>,
    bytes_since_entry: u64,
    /// The last appended batch. Consumers at the end of the log request no other, and it is found
    /// without reading the file.
    newest: Option<BatchPosition>,
    /// The largest timestamp of the first batch, from which the age of the segment counts.
    first_timestamp: OnceLock<Timestamp>,
    created: Timestamp,
    index_missing: bool,
    index_implausible: bool,
    trust: Trust,
    /// Where the transactions begin that may be open at its end; determined on first use.
    open_since: OnceLock<Option<Offset>>,
    /// In order. Searches pass over it.
    damage: Box<[Damage]>,
}

impl Segment {
    /// The segment at `base` with existing files. Opens no file.
    pub fn open(folder: &Arc<Folder>, base: Offset, files: &SegmentFiles, now: Timestamp) -> Self {
        let index_len = files.index.unwrap_or(0);
        let time_len = files.time_index.unwrap_or(0);
        let most = files.log / ottla_records::batch::MAGIC_END as u64 + 1;
        Self {
            base,
            generation: folder.next_generation(),
            log: Arc::new(FileSlot::new(folder, base, FileKind::Log)),
            size: files.log,
            offsets: OffsetIndex::new(folder, base, index_len),
            times: TimeIndex::new(folder, base, time_len),
            aborted: TransactionIndex::new(folder, base, files.txn_index.unwrap_or(0)),
            largest: OnceLock::new(),
            bytes_since_entry: 0,
            newest: None,
            first_timestamp: OnceLock::new(),
            created: now,
            // An empty segment needs no indexes.
            index_missing: (files.index.is_none() || files.time_index.is_none()) && files.log > 0,
            index_implausible: !index_len.is_multiple_of(offset_index::ENTRY_LEN)
                || !time_len.is_multiple_of(time_index::ENTRY_LEN)
                || index_len / offset_index::ENTRY_LEN > most
                || time_len / time_index::ENTRY_LEN > most,
            trust: Trust::Unchecked,
            open_since: OnceLock::new(),
            damage: Box::default(),
        }
    }

    /// Creates an empty segment at `base`. Existing files with its names are truncated.
    pub fn create(folder: &Arc<Folder>, base: Offset, now: Timestamp) -> io::Result<Self> {
        Self::create_in(folder, base, now, Phase::Live)
    }

    /// As [`Self::create`], with the names of a segment that will replace others.
    pub fn create_cleaned(folder: &Arc<Folder>, base: Offset, now: Timestamp) -> io::Result<Self> {
        Self::create_in(folder, base, now, Phase::Cleaned)
    }

    /// As [`Self::create`], for a new directory without files.
    pub fn create_first(folder: &Arc<Folder>, base: Offset, now: Timestamp) -> io::Result<Self> {
        let mut segment = Self::open(folder, base, &SegmentFiles::default(), now);
        segment.log.create_new()?;
        segment.trust = Trust::Dense;
        Ok(segment)
    }

    fn create_in(
        folder: &Arc<Folder>,
        base: Offset,
        now: Timestamp,
        phase: Phase,
    ) -> io::Result<Self> {
        let mut segment = Self::open(folder, base, &SegmentFiles::default(), now);
        segment.slots().into_iter().for_each(|slot| slot.set_phase(phase));
        segment.log.created()?.clear()?;
        for slot in segment.slots().into_iter().skip(1) {
            slot.remove(Order::Derived)?;
        }
        segment.index_missing = false;
        segment.trust = Trust::Dense;
        Ok(segment)
    }

    /// All its files, the log file first.
    pub(super) fn slots(&self) -> [&FileSlot; 4] {
        [&self.log, self.offsets.slot(), self.times.slot(), self.aborted.slot()]
    }

    /// The same segment with file handles of its own, to be read without the log's lock. It must
    /// not change any more.
    pub fn view(&self, folder: &Arc<Folder>, now: Timestamp) -> Self {
        let sizes = self.sizes();
        let files = SegmentFiles {
            log: sizes.size,
            index: Some(sizes.index),
            time_index: Some(sizes.time_index),
            txn_index: Some(self.aborted.size()),
        };
        Self { generation: self.generation, ..Self::open(folder, self.base, &files, now) }
    }

    /// Base offset and sizes.
    pub fn sizes(&self) -> SegmentSizes {
        SegmentSizes {
            base: self.base,
            size: self.size,
            index: self.offsets.len() as u64 * offset_index::ENTRY_LEN,
            time_index: self.times.len() as u64 * time_index::ENTRY_LEN,
        }
    }

    /// Base offset, which is in the names of its files. Its records have this offset or a higher
    /// one.
    pub fn base(&self) -> Offset {
        self.base
    }

    pub(super) fn folder(&self) -> &Folder {
        self.log.folder()
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// True without batches and index entries. Its index files need not exist.
    pub fn is_blank(&self) -> bool {
        let SegmentSizes { size, index, time_index, .. } = self.sizes();
        size + index + time_index + self.aborted.size() == 0 && !self.index_implausible
    }

    /// Size of the batches.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The `.log` file, which is opened if needed.
    pub fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.log.existing()
    }

    /// A range of that file.
    pub(super) fn slice(&self, position: u64, len: usize) -> io::Result<FileSlice> {
        Ok(FileSlice { file: self.file()?, slot: Some(Arc::downgrade(&self.log)), position, len })
    }

    /// Closes its files, whose names are no longer its own.
    pub(super) fn give_up_files(&mut self) {
        self.slots().into_iter().for_each(FileSlot::give_up);
    }

    /// The index of aborted transactions.
    pub fn aborted(&self) -> &TransactionIndex {
        &self.aborted
    }

    /// The index of aborted transactions, mutable.
    pub fn aborted_mut(&mut self) -> &mut TransactionIndex {
        &mut self.aborted
    }

    /// Why the indexes must be rebuilt before use; `None` if they are valid.
    ///
    /// With `thorough`, the newest entries are also checked, which opens the files.
    pub fn index_fault(&self, thorough: bool) -> io::Result<Option<&'static str>> {
        if self.index_missing {
            return Ok(Some("an index is missing"));
        }
        if self.index_implausible {
            return Ok(Some("index has an impossible length"));
        }
        match self.aborted.check(self.base) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Ok(Some("transaction index is damaged"));
            }
            other => other?,
        }
        if !thorough {
            return Ok(None);
        }
        let last = self.offsets.last(OnMiss::Wait)?;
        if last.offset < self.base || (last.position > 0 && last.position >= self.size) {
            return Ok(Some("offset index points outside the segment"));
        }
        if self.times.last(OnMiss::Wait)?.offset < self.base {
            return Ok(Some("time index points outside the segment"));
        }
        Ok(None)
    }

    /// Why the indexes of a closed segment must be rebuilt, if a power failure has taken some of their
    /// entries. Without its last ones the segment seems to be older than it is, and retention deletes it.
    pub fn time_index_fault(&self) -> io::Result<Option<&'static str>> {
        if !self.indexes_rise()? {
            return Ok(Some("an index is out of order"));
        }
        match self.read_largest() {
            Ok(largest) if largest.timestamp > self.times.last(OnMiss::Wait)?.timestamp => {
                Ok(Some("time index is incomplete"))
            }
            Ok(_) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Ok(Some("a batch is damaged"))
            }
            Err(error) => Err(error),
        }
    }

    /// False if a power failure has torn an index: what it takes from within a file reads as zeros.
    fn indexes_rise(&self) -> io::Result<bool> {
        fn rises(least: i64, entries: impl Iterator<Item = (Offset, i64)>) -> bool {
            let entries = [(Offset::NONE, least - 1)].into_iter().chain(entries);
            entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1)
        }
        let (offsets, times) = (self.offsets.stored()?, self.times.stored()?);
        let begins_at_zero = times.front().is_some_and(|first| first.timestamp.0 == 0)
            && matches!(self.first_timestamp(), Ok(Some(Timestamp(0))));
        Ok(rises(1, offsets.iter().map(|it| (it.offset, it.position.cast_signed())))
            && rises(
                i64::from(!begins_at_zero),
                times.iter().map(|it| (it.offset, it.timestamp.0)),
            ))
    }

    // ── appending ───────────────────────────────────────────────────────────

    /// True if an append of `len` bytes that ends with `last_offset` needs a new segment because of
    /// sizes or offsets.
    pub fn is_full(&self, rules: &IndexRules, segment_bytes: u64, len: u64, last: Offset) -> bool {
        let offset_entries = rules.max_bytes / offset_index::ENTRY_LEN;
        // One entry is reserved for the time when the segment closes.
        let time_entries = (rules.max_bytes / time_index::ENTRY_LEN).saturating_sub(1);
        self.size + len > segment_bytes
            || self.offsets.len() as u64 >= offset_entries
            || self.times.len() as u64 >= time_entries
            || !self.offsets.fits(last)
    }

    /// The age in milliseconds: since the first batch according to the timestamps of records, or
    /// since the creation if they have none.
    pub fn age(&self, now: Timestamp, newest: Timestamp) -> io::Result<i64> {
        Ok(match self.first_timestamp()? {
            Some(first) if first.0 >= 0 => newest.0.saturating_sub(first.0),
            _ => now.0.saturating_sub(self.created.0),
        })
    }

    /// Appends batches. If writing fails, the file is truncated to its previous size. Readers up to
    /// [`Self::size`] never see an incomplete batch.
    pub fn append(
        &mut self,
        slices: &mut [IoSlice<'_>],
        batches: impl IntoIterator<Item = Appended>,
        rules: &IndexRules,
    ) -> io::Result<()> {
        let file = self.log.existing()?;
        // Determined before the write, so that nothing can fail after it.
        self.largest(OnMiss::Wait)?;
        self.times.load_newest()?;
        if let Err(error) = file.write_all_at(slices, self.size) {
            file.resize(self.size, Order::InterruptedWrite)?;
            return Err(error);
        }
        batches.into_iter().try_for_each(|batch| self.note(&batch, rules))
    }

    /// Updates size, indexes and timestamps for the next batch in the file.
    fn note(&mut self, batch: &Appended, rules: &IndexRules) -> io::Result<()> {
        if self.size == 0 {
            self.first_timestamp = OnceLock::from(batch.max_timestamp);
        }
        if batch.max_timestamp > self.largest(OnMiss::Wait)?.timestamp {
            let largest =
                TimestampOffset { timestamp: batch.max_timestamp, offset: batch.last_offset };
            self.largest = OnceLock::from(largest);
        }
        if self.bytes_since_entry > rules.interval_bytes {
            self.offsets.append(batch.last_offset, self.size);
            let largest = self.largest(OnMiss::Wait)?;
            self.times.maybe_append(largest)?;
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += batch.len;
        let (position, end) = (self.size, self.size + batch.len);
        let Appended { base_offset, last_offset, .. } = *batch;
        self.newest = Some(BatchPosition { position, end, base_offset, last_offset });
        self.size = end;
        Ok(())
    }

    /// Writes all index entries to their files, because the segment gets no more appends or the log
    /// closes. Nothing is synced.
    pub fn seal(&mut self) -> io::Result<()> {
        let largest = self.largest(OnMiss::Wait)?;
        self.times.maybe_append(largest)?;
        self.offsets.write_out()?;
        self.times.write_out()
    }

    /// Seals and syncs a segment that is not used yet.
    pub fn seal_durably(&mut self) -> io::Result<()> {
        self.seal()?;
        let mut files = Vec::new();
        self.files_to_sync(true, &mut files)?;
        files.iter().try_for_each(|file| file.sync())
    }

    /// Makes the batches durable.
    pub fn sync_batches(&self) -> io::Result<()> {
        self.log.existing()?.sync()
    }

    /// The files to sync for the appended batches. Offset and time index are included only if the
    /// segment is sealed; otherwise they are rebuilt after a crash. The index of aborted
    /// transactions is always included: if the sync ends with the segment, recovery may begin with
    /// the next one, and a missing index looks like one without entries.
    pub fn files_to_sync(
        &mut self,
        sealed: bool,
        into: &mut Vec<Arc<dyn DiskFile>>,
    ) -> io::Result<()> {
        into.push(self.log.existing()?);
        if sealed {
            into.push(self.offsets.slot().existing()?);
            into.push(self.times.slot().existing()?);
        }
        into.extend(self.aborted.file()?);
        Ok(())
    }

    // ── finding ─────────────────────────────────────────────────────────────

    /// The position of the first batch that ends at `target` or later.
    pub fn position_of(
        &self,
        target: Offset,
        on_miss: OnMiss,
    ) -> io::Result<Option<BatchPosition>> {
        let holds =
            |place: &BatchPosition| place.base_offset <= target && target <= place.last_offset;
        match self.newest.filter(holds) {
            Some(place) => Ok(Some(place)),
            None => Ok(self.find(target, on_miss)?.map(BatchPosition::from)),
        }
    }

    /// The first batch that ends at `target` or later.
    pub fn find(&self, target: Offset, on_miss: OnMiss) -> io::Result<Option<BatchAt>> {
        let entry = self.offsets.lookup(target, on_miss)?;
        if entry.position > 0 {
            match self.find_from(entry.position, entry.offset, target, on_miss) {
                Ok(SearchResult::Batch(at)) => return Ok(Some(at)),
                Ok(SearchResult::Nothing) => return Ok(None),
                Ok(SearchResult::Distrusted) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
                Err(error) => return Err(error),
            }
        }
        // There is no index entry, or it does not point to a batch.
        Ok(match self.find_from(0, Offset(i64::MAX), target, on_miss)? {
            SearchResult::Batch(at) => Some(at),
            SearchResult::Nothing | SearchResult::Distrusted => None,
        })
    }

    /// Searches from `position`, where a batch must begin that contains `known` or an earlier
    /// offset.
    fn find_from(
        &self,
        position: u64,
        known: Offset,
        target: Offset,
        on_miss: OnMiss,
    ) -> io::Result<SearchResult> {
        let mut found =
            if position < self.size { SearchResult::Nothing } else { SearchResult::Distrusted };
        self.scan(position, on_miss, |at| {
            if at.position == position && at.header.base_offset > known {
                found = SearchResult::Distrusted;
            } else if at.header.last_offset() < target {
                return ControlFlow::Continue(());
            } else {
                found = SearchResult::Batch(*at);
            }
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// A position from which to search for `target`. If an index entry does not point to a batch,
    /// or to one after the target, the index is damaged and the search begins at the start.
    pub fn start_for(&self, target: Offset, on_miss: OnMiss) -> io::Result<u64> {
        let entry = self.offsets.lookup(target, on_miss)?;
        if entry.position == 0 {
            return Ok(0);
        }
        let file = self.file()?;
        let first = HeaderScan::new(&file, on_miss, entry.position, self.size).next();
        let trusted = match first {
            // Before Kafka 4.0, index entries had the last offset of a whole append.
            Ok(Some(at)) => at.header.base_offset <= entry.offset,
            Ok(None) => false,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => false,
            Err(error) => return Err(error),
        };
        Ok(if trusted { entry.position } else { 0 })
    }

    /// Passes the headers from a position on to `visit`, without those in known damage.
    pub fn scan(
        &self,
        mut from: u64,
        on_miss: OnMiss,
        mut visit: impl FnMut(&BatchAt) -> ControlFlow<()>,
    ) -> io::Result<()> {
        if from >= self.size {
            return Ok(());
        }
        let file = self.file()?;
        let holes = self.holes().map(|hole| (hole.bytes.start, hole.bytes.end));
        for (end, next) in holes.chain([(self.size, self.size)]) {
            let mut scan = HeaderScan::new(&file, on_miss, from, end);
            while let Some(at) = scan.next()? {
                if visit(&at).is_break() {
                    return Ok(());
                }
            }
            from = from.max(next);
        }
        Ok(())
    }

    /// The end of the last batch, beginning with `first`, that is completely before `limit`, or the
    /// start of `first` if there is none; and the next offset.
    pub fn whole_batches(
        &self,
        first: &BatchPosition,
        limit: u64,
        on_miss: OnMiss,
    ) -> io::Result<(u64, Option<Offset>)> {
        if first.end > limit {
            return Ok((first.position, Some(first.base_offset)));
        }
        if limit - first.end > NEAR {
            let entry = self.offsets.lookup_position(limit, on_miss)?;
            if entry.position > first.end
                && let Some(found) = self.last_before(limit, entry, on_miss)?
            {
                return Ok(found);
            }
        }
        let start = OffsetPosition { offset: Offset(i64::MAX), position: first.end };
        let found = self.last_before(limit, start, on_miss)?;
        Ok(found.unwrap_or_else(|| (first.end, Some(first.last_offset + 1))))
    }

    /// The end of the last batch, beginning at `start`, that is completely before `limit`, and the
    /// next offset. `None` if no batch begins at `start`, or it comes after the offset there.
    fn last_before(
        &self,
        limit: u64,
        start: OffsetPosition,
        on_miss: OnMiss,
    ) -> io::Result<Option<(u64, Option<Offset>)>> {
        let mut found = None;
        let scanned = self.scan(start.position, on_miss, |at| {
            // Before Kafka 4.0, index entries had the last offset of a whole append.
            if found.is_none() && at.header.base_offset > start.offset {
                return ControlFlow::Break(());
            }
            if at.end() > limit {
                found = Some((at.position, Some(at.header.base_offset)));
                return ControlFlow::Break(());
            }
            found = Some((at.end(), Some(at.header.next_offset())));
            ControlFlow::Continue(())
        });
        match scanned {
            // The batches before the damage are valid.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
            other => other?,
        }
        Ok(found)
    }

    /// Number of records in all batches, according to their headers.
    pub fn count_records(&self) -> io::Result<u64> {
        let mut count = 0;
        self.scan(0, OnMiss::Wait, |at| {
            count += u64::try_from(at.header.record_count).unwrap_or(0);
            ControlFlow::Continue(())
        })?;
        Ok(count)
    }

    /// The offset after the last batch, or the base offset without batches.
    pub fn read_next_offset(&self) -> io::Result<Offset> {
        if let Some(newest) = self.newest.filter(|newest| newest.end == self.size) {
            return Ok(newest.last_offset + 1);
        }
        let mut next = self.base;
        let start = self.start_for(self.offsets.last(OnMiss::Wait)?.offset, OnMiss::Wait)?;
        self.scan(start, OnMiss::Wait, |at| {
            next = at.header.next_offset();
            ControlFlow::Continue(())
        })?;
        let last_hole = self.holes().last().filter(|hole| !hole.bytes.is_empty());
        Ok(last_hole.map_or(next, |hole| hole.offsets.end.max(next)))
    }

    /// The largest timestamp of the first batch; `None` in an empty segment.
    pub fn first_timestamp(&self) -> io::Result<Option<Timestamp>> {
        if let Some(first) = self.first_timestamp.get() {
            return Ok(Some(*first));
        }
        let mut first = None;
        self.scan(0, OnMiss::Wait, |at| {
            first = Some(at.header.max_timestamp);
            ControlFlow::Break(())
        })?;
        Ok(first.map(|first| *self.first_timestamp.get_or_init(|| first)))
    }

    /// The largest timestamp, and the first batch with it.
    pub fn largest(&self, on_miss: OnMiss) -> io::Result<TimestampOffset> {
        if let Some(largest) = self.largest.get() {
            return Ok(*largest);
        }
        let largest = self.times.last(on_miss)?;
        Ok(*self.largest.get_or_init(|| largest))
    }

    /// The largest timestamp; if no record has one, the modification time of the file.
    pub fn largest_or_modified(&self, on_miss: OnMiss) -> io::Result<Timestamp> {
        let largest = self.largest(on_miss)?.timestamp;
        if largest.0 >= 0 { Ok(largest) } else { self.file()?.modified().map(Timestamp) }
    }

    /// A position from which to search for a record with timestamp `target` or later and offset
    /// `from` or higher.
    pub fn start_for_time(
        &self,
        target: Timestamp,
        from: Offset,
        on_miss: OnMiss,
    ) -> io::Result<u64> {
        let before = self.times.lookup(target, on_miss)?;
        self.start_for(before.offset.max(from), on_miss)
    }

    // ── truncating ────────────────────────────────────────────────────────────

    /// Removes the batch with `offset` and all later ones. Returns the number of bytes removed.
    pub fn truncate_to(&mut self, offset: Offset, now: Timestamp, why: Order) -> io::Result<u64> {
        let found = self.find(offset, OnMiss::Wait)?.map(|at| at.position);
        let hole = self.forget_damage_from(offset);
        let Some(position) = found.into_iter().chain(hole).min() else { return Ok(0) };
        let cut = self.size - position;
        self.log.existing()?.resize(position, why)?;
        self.size = position;
        self.newest = None;
        self.offsets.truncate_to(offset)?;
        self.times.truncate_to(offset)?;
        self.aborted.truncate_to(offset)?;
        self.bytes_since_entry = 0;
        if self.size == 0 {
            self.created = now;
            self.first_timestamp = OnceLock::new();
        }
        let largest = self.read_largest()?;
        self.largest = OnceLock::from(largest);
        Ok(cut)
    }

    /// The largest timestamp in the time index and in the batches after its last entry.
    fn read_largest(&self) -> io::Result<TimestampOffset> {
        let mut largest = self.times.last(OnMiss::Wait)?;
        let start = self.start_for(largest.offset, OnMiss::Wait)?;
        self.scan(start, OnMiss::Wait, |at| {
            if at.header.max_timestamp > largest.timestamp {
                largest = TimestampOffset {
                    timestamp: at.header.max_timestamp,
                    offset: at.header.last_offset(),
                };
            }
            ControlFlow::Continue(())
        })?;
        Ok(largest)
    }

    /// Clears indexes and timestamps, before [`Self::rebuild_with`] is called for all batches.
    pub fn start_rebuild(&mut self) -> io::Result<()> {
        self.offsets.clear();
        self.times.clear();
        self.aborted.clear()?;
        self.largest =
            OnceLock::from(TimestampOffset { timestamp: Timestamp::NONE, offset: self.base });
        self.first_timestamp = OnceLock::new();
        self.bytes_since_entry = 0;
        self.newest = None;
        self.size = 0;
        Ok(())
    }

    /// As [`Self::start_rebuild`], but keeps what the indexes have before `offset`, and returns the position
    /// of that. `None` if they cannot be trusted, or no batch ends there.
    pub fn rewind_indexes(&mut self, offset: Offset) -> io::Result<Option<u64>> {
        if self.index_fault(false)?.is_some() || !self.indexes_rise()? {
            return Ok(None);
        }
        debug_assert!(self.aborted.is_empty(), "a segment with aborts is checked as a whole");
        self.offsets.truncate_to(offset)?;
        self.times.truncate_to(offset)?;
        let indexed = self.offsets.last(OnMiss::Wait)?.position;
        let last = self.find(offset + -1, OnMiss::Wait)?.filter(|at| {
            at.header.next_offset() == offset
                && at.position.checked_sub(indexed).is_some_and(|it| it <= MAX_UNINDEXED_BYTES)
        });
        let Some(end) = last.map(|at| BatchPosition::from(at).end) else { return Ok(None) };
        let size = std::mem::replace(&mut self.size, end);
        let largest = self.read_largest();
        self.size = size;
        self.largest = OnceLock::from(largest?);
        Ok(Some(end))
    }

    /// Adds the next valid batch during a rebuild. The caller has checked that offsets increase,
    /// and that the last one [`Self::fits`].
    pub fn rebuild_with(
        &mut self,
        position: u64,
        header: &BatchHeader,
        rules: &IndexRules,
    ) -> io::Result<()> {
        self.size = position;
        self.note(&Appended::from(header), rules)
    }

    /// True if the indexes can contain this offset.
    pub fn fits(&self, offset: Offset) -> bool {
        self.offsets.fits(offset)
    }

    /// Removes all bytes after `size`, before a rebuild ends there.
    pub fn cut(&mut self, size: u64, why: Order) -> io::Result<()> {
        self.size = size;
        self.log.existing()?.resize(size, why)
    }

    /// Ends the rebuild of a segment of this size, and writes the indexes.
    pub fn finish_rebuild(&mut self, size: u64) -> io::Result<()> {
        self.size = size;
        self.index_missing = false;
        self.index_implausible = false;
        self.seal()
    }

    // ── deleting ──────────────────────────────────────────────────────────────

    /// Adds `.deleted` to the names of the files, which are then removed after a crash.
    pub fn mark_deleted(&mut self, why: Order) -> io::Result<()> {
        self.log.prepare_deletion(why);
        self.rename(Phase::Deleted)
    }

    /// Renames the files for another phase, the log file first, because it decides what happens to
    /// the others after a crash.
    pub fn rename(&mut self, phase: Phase) -> io::Result<()> {
        self.slots().into_iter().try_for_each(|slot| slot.rename(phase))
    }

    /// Removes the files.
    pub fn remove(&mut self, why: Order) -> io::Result<()> {
        self.slots().into_iter().try_for_each(|slot| slot.remove(why))
    }
}
