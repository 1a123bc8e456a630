//! Finds batches by offset.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::{CacheMiss, OnMiss};
use ottla_types::Offset;

use super::damage::{Trust, unreadable};
use super::error::ReadError;
use super::files::{FileSlot, Lease};
use super::segment::Segment;
use super::txn_index::AbortedTransaction;
use super::{Log, LogError};

/// A range of a segment's file.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file. It stays readable while this exists, even if it is deleted.
    pub file: Arc<dyn DiskFile>,
    /// Where the file can be opened again; `None` for bytes in memory.
    pub slot: Option<Weak<FileSlot>>,
    /// Start of the range.
    pub position: u64,
    /// Length of the range.
    pub len: usize,
}

impl FileSlice {
    /// Reads the bytes.
    pub fn read(&self) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes.into())
    }

    /// Gives up the open file. Use it for the slices of a response, which can be of very many
    /// partitions, and which a client may read slowly.
    pub fn into_lease(self) -> LeasedSlice {
        let file = self.slot.map_or_else(|| Lease::InMemory(self.file), Lease::Segment);
        LeasedSlice { file, position: self.position, len: self.len }
    }
}

/// A range of a segment's file that does not keep the file open.
#[derive(Debug)]
pub struct LeasedSlice {
    /// The right to open the file again.
    pub file: Lease,
    /// The start of the range.
    pub position: u64,
    /// The length of the range.
    pub len: usize,
}

/// Whole batches of one segment, which have not been read yet.
#[derive(Clone, Debug)]
pub struct LogSlice {
    /// The range of their bytes; none if there is nothing to read.
    pub regions: Vec<FileSlice>,
    /// First offset of the first batch, which can be before the requested one. Without a batch, the
    /// requested offset.
    pub first_offset: Offset,
    /// The offset for the next read. All offsets in the slice are lower.
    pub end_offset: Offset,
    /// The next offset that exists, if the requested one does not.
    pub skips_to: Option<Offset>,
}

impl LogSlice {
    /// Nothing to read at this offset.
    pub fn empty(at: Offset, skips_to: Option<Offset>) -> Self {
        Self { regions: Vec::new(), first_offset: at, end_offset: at, skips_to }
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.regions.iter().map(|region| region.len).sum()
    }

    /// True when there is nothing to read.
    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// Reads the bytes.
    pub fn read(&self) -> io::Result<Bytes> {
        match self.regions.as_slice() {
            [] => Ok(Bytes::new()),
            [region] => region.read(),
            regions => {
                let parts = regions.iter().map(FileSlice::read).collect::<io::Result<Vec<_>>>()?;
                Ok(parts.concat().into())
            }
        }
    }
}

/// How many later segments are searched for the markers of aborted transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AbortSearch {
    /// Until an index shows that there are no more, as in Kafka.
    Full,
    /// Only while the producer snapshots have an open transaction. A snapshot can lack one, as when it
    /// was made beside damage, so this must not decide what a consumer gets.
    Short,
}

impl Log {
    /// Finds whole batches, beginning with the one that contains `from`, that end before `up_to`
    /// and have at most `max_bytes` together, or one larger batch if `at_least_one_batch` is set.
    /// They never extend beyond the end of a segment.
    ///
    /// # Errors
    /// `from` is before the start or after the end of the log, or the disk has failed.
    pub fn read(
        &self,
        from: Offset,
        up_to: Offset,
        max_bytes: usize,
        at_least_one_batch: bool,
    ) -> Result<LogSlice, ReadError> {
        self.check_readable(from)?;
        let found = self.find_batches(from, up_to, max_bytes, at_least_one_batch, OnMiss::Wait);
        Ok(found.map_err(|error| self.explain(error))?)
    }

    /// As [`Self::read`], but can return an error instead of waiting for the disk. The inner error
    /// is what is not in memory.
    pub fn try_read(
        &self,
        from: Offset,
        up_to: Offset,
        max_bytes: usize,
        at_least_one_batch: bool,
        on_miss: OnMiss,
    ) -> Result<Result<LogSlice, CacheMiss>, ReadError> {
        self.check_readable(from)?;
        let found = self.find_batches(from, up_to, max_bytes, at_least_one_batch, on_miss);
        Ok(self.or_miss(found)?)
    }

    /// Separates what a read of this log's files has missed in memory from its other errors.
    pub fn or_miss<T>(&self, found: io::Result<T>) -> Result<Result<T, CacheMiss>, LogError> {
        match found.map_err(CacheMiss::from_error) {
            Ok(found) => Ok(Ok(found)),
            Err(Ok(miss)) => Ok(Err(miss)),
            Err(Err(error)) => Err(self.explain(error)),
        }
    }

    fn check_readable(&self, from: Offset) -> Result<(), ReadError> {
        self.check_online()?;
        let (log_start, log_end) = (self.local_start_offset(), self.log_end);
        if from < log_start || from > log_end {
            return Err(ReadError::OffsetOutOfRange { offset: from, log_start, log_end });
        }
        Ok(())
    }

    fn find_batches(
        &self,
        from: Offset,
        up_to: Offset,
        max_bytes: usize,
        at_least_one_batch: bool,
        on_miss: OnMiss,
    ) -> io::Result<LogSlice> {
        let up_to = up_to.min(self.log_end);
        let mut skips_to = None;
        for (segment, next_base) in self.segments_from(from) {
            if segment.base() >= up_to {
                break;
            }
            let first = segment.position_of(from, on_miss)?;
            let hole = segment.holes().find(|hole| hole.offsets.end > from);
            if let Some(hole) = hole.filter(|it| first.is_none_or(|at| at.end > it.bytes.start)) {
                return Err(unreadable(hole));
            }
            skips_to = Some(first.map_or(next_base, |at| at.base_offset)).filter(|it| *it > from);
            if skips_to.is_some() {
                check_gap(segment, from..next_base, on_miss)?;
            }
            // After compaction, the next batch can be in a later segment.
            let Some(first) = first else { continue };
            let (size, next_base) = hole.map_or_else(
                || (segment.size(), next_base),
                |it| (it.bytes.start, it.offsets.start),
            );
            let end = if next_base <= up_to {
                size
            } else {
                let beyond = segment.position_of(up_to, on_miss)?;
                beyond.map_or(size, |at| at.position.min(size))
            };
            let least = if at_least_one_batch { first.end - first.position } else { 0 };
            let limit = first.position.saturating_add(least.max(max_bytes as u64));
            let (end, end_offset) = if limit >= end {
                (end, next_base.min(up_to))
            } else {
                let (end, next) = segment.whole_batches(&first, limit, on_miss)?;
                (end, next.unwrap_or(from))
            };
            if end <= first.position {
                break;
            }
            let len = usize::try_from(end - first.position).unwrap_or(usize::MAX);
            let region = segment.slice(first.position, len)?;
            let first_offset = first.base_offset;
            return Ok(LogSlice { regions: vec![region], first_offset, end_offset, skips_to });
        }
        Ok(LogSlice::empty(from, skips_to))
    }

    /// The segment with `offset` and all later ones, each with the base offset of the next one (for
    /// the last, the end of the log).
    pub(super) fn segments_from(&self, offset: Offset) -> impl Iterator<Item = (&Segment, Offset)> {
        let before = self.closed.range(..=offset).next_back();
        let holding = before.filter(|_| offset < self.active.base());
        let first = holding.map_or(offset, |(base, _)| *base);
        let closed = self.closed.range(first..).map(|(_, segment)| &**segment);
        let segments = closed.chain([&self.active]);
        let ends = self.closed.range(first..).skip(1).map(|(base, _)| *base);
        let last = self.closed.range(first..).next().map(|_| self.active.base());
        segments.zip(ends.chain(last).chain([self.log_end]))
    }

    /// The aborted transactions with records from `from` up to below `upper`, and possibly some
    /// others. The inner error is as for [`Self::try_read`].
    ///
    /// They do not count if `unchecked` is set, to a segment whose index must be checked first.
    pub fn find_aborted(
        &self,
        (from, upper): (Offset, Offset),
        search: AbortSearch,
        on_miss: OnMiss,
        unchecked: &mut Option<Offset>,
    ) -> Result<Result<Vec<AbortedTransaction>, CacheMiss>, LogError> {
        if self.incomplete.as_ref().is_some_and(|marker| marker.has_transactions)
            && let Some(hole) = self.damage().find(|damage| damage.is_unreadable())
        {
            return Err(self.explain(unreadable(hole)));
        }
        let mut aborted = Vec::new();
        // An abort is in the index of the segment with its marker. That can be any later one, up to
        // the first at whose end no transaction from before `upper` is open.
        let (mut is_relevant, mut is_continued) = (true, from < self.local_start_offset());
        // Local segments need not know which transactions of remote ones are open.
        let is_short = search == AbortSearch::Short
            && !is_continued
            && self.local_gap_end().is_none_or(|end| from >= end);
        for (segment, end) in self.segments_from(from) {
            if is_short && !is_relevant {
                break;
            }
            let goes_on = is_relevant
                && segment.base() != self.active.base()
                && segment.open_since(end).is_some_and(|first| !is_short || first < upper);
            let has_aborts = !segment.aborted().is_empty();
            if segment.trust() == Trust::Unchecked && (has_aborts || is_continued || goes_on) {
                unchecked.get_or_insert(segment.base());
            }
            if let Some(hole) = segment.holes().find(|hole| hole.offsets.end > from)
                && (is_relevant && has_aborts || is_continued || goes_on)
            {
                return Err(self.explain(unreadable(hole)));
            }
            is_continued = goes_on;
            is_relevant = goes_on || end < upper;
            let complete = segment.aborted().collect(from, upper, on_miss, &mut aborted);
            match self.or_miss(complete)? {
                Ok(true) => break,
                Ok(false) => {}
                Err(miss) => return Ok(Err(miss)),
            }
        }
        Ok(Ok(aborted))
    }

    /// As [`Self::find_aborted`], from the indexes as they are.
    #[cfg(test)]
    pub fn aborted_transactions(
        &self,
        from: Offset,
        upper: Offset,
        on_miss: OnMiss,
    ) -> Result<Result<Vec<AbortedTransaction>, CacheMiss>, LogError> {
        self.find_aborted((from, upper), AbortSearch::Full, on_miss, &mut None)
    }
}

/// Checks the batches around a gap at the start of `rest`, which ends with the segment. No checksum covers
/// an offset, so a damaged one looks like compaction, unless it is out of order or outside its segment.
fn check_gap(segment: &Segment, rest: Range<Offset>, on_miss: OnMiss) -> io::Result<()> {
    let (mut next, mut misplaced) = (segment.base(), None);
    segment.scan(segment.start_for(rest.start + -1, on_miss)?, on_miss, |at| {
        if at.header.base_offset < next || !(next..rest.end).contains(&at.header.last_offset()) {
            misplaced = Some(at.position);
        }
        // Only its successor confirms the batch after the gap, and the response may lack that one.
        let is_done = misplaced.is_some() || next > rest.start;
        next = at.header.next_offset();
        if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let Some(position) = misplaced else { return Ok(()) };
    let text = format!("the offset of the batch at byte {position} does not fit its place");
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}
