//! Reads of remote records. None waits for the store, so they can run under a partition's lock.
//!
//! ```text
//!   offset ─history─▶ segment ─boundaries─▶ chunk ─verified batches─▶ slice
//! ```
//!
//! What is not cached gives a [`Download`]. The reader serves its other partitions, or waits for the
//! download and reads again. Meanwhile the next chunks are downloaded, too.

mod boundaries;
mod cache;
mod chunk;
mod downloader;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::log::{AbortedTransaction, LogSlice};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::watch;
use ottla_types::{Offset, Timestamp};
use parking_lot::Mutex;

use self::boundaries::{Boundaries, Boundary, MAX_CHUNK_BYTES};
use self::cache::{Item, Key, Part, Request};
use self::chunk::Chunk;
pub use self::downloader::{DownloadSettings, Downloader};
use crate::history::{Extent, History};
use crate::objects::Index;
use crate::record::RemoteSegment;
use crate::stats::TopicStats;

/// Number of chunks that are downloaded ahead of a reader that goes through a log.
const CHUNKS_AHEAD: usize = 6;
/// The pause of a reader whose download cannot be queued yet.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What a read is waiting for.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the records are not downloaded yet")]
pub struct Download(Awaited);

#[derive(Clone, Debug)]
enum Awaited {
    End(watch::Receiver<()>),
    Turn,
    Metadata,
}

impl Download {
    fn until(done: &watch::Sender<()>) -> Self {
        Self(Awaited::End(done.subscribe()))
    }

    /// For a read that cannot begin yet.
    pub fn later() -> Self {
        Self(Awaited::Turn)
    }

    /// For a read of a replica that does not know its remote segments yet.
    pub fn after_metadata() -> Self {
        Self(Awaited::Metadata)
    }

    pub fn awaits_metadata(&self) -> bool {
        matches!(self.0, Awaited::Metadata)
    }

    /// Waits until it is worth reading again.
    pub async fn ended(self) {
        match self.0 {
            Awaited::End(mut done) => drop(done.changed().await),
            Awaited::Turn | Awaited::Metadata => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Waits for `event`, or until the download has ended.
pub async fn or_downloaded(event: impl Future, download: Option<Download>) {
    match download {
        None => drop(event.await),
        Some(download) => tokio::select! {
            biased;
            _ = event => {}
            () = Box::pin(download.ended()) => {}
        },
    }
}

/// Why a read has no remote records.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RemoteError {
    #[error(transparent)]
    Pending(#[from] Download),
    /// The store has failed, or lacks the records.
    #[error("{0}")]
    Unavailable(Arc<str>),
    /// Retention has deleted it, and a crash has set the log start back. The next leader moves it again.
    #[error("offset {0} was deleted")]
    Deleted(Offset),
    /// An object is damaged, or has a form that is not supported.
    #[error("{0}")]
    Unreadable(Arc<str>),
}

impl RemoteError {
    pub fn unreadable(segment: &RemoteSegment, reason: &str) -> Self {
        Self::Unreadable(format!("segment {segment}: {reason}").into())
    }

    fn missing(offset: Offset) -> Self {
        Self::Unavailable(format!("no remote segment has offset {offset}").into())
    }
}

/// The result of a read.
#[derive(Debug)]
pub enum RemoteRead {
    Batches {
        slice: LogSlice,
        has_transactions: bool,
    },
    /// Compaction has left no record before the local start.
    Local,
}

/// The remote part of a replica.
#[derive(Debug)]
pub struct RemoteLog {
    pub history: History,
    pub downloader: Arc<Downloader>,
    pub stats: Arc<TopicStats>,
}

impl RemoteLog {
    /// As [`Log::read`](ottla_storage::log::Log::read), for an offset before `local_start`.
    pub fn read(
        &self,
        (mut from, up_to): (Offset, Offset),
        local_start: Offset,
        limits: (usize, bool),
    ) -> Result<RemoteRead, RemoteError> {
        while from < local_start {
            let extent = self.extent_at(from)?;
            let size = self.downloader.chunk_bytes(extent.segment.partition, limits.0);
            let chunk = self.chunk_at(&extent.segment, from, size);
            // Not earlier: the lookup may need that chunk to learn where the next one begins.
            let is_sequential = self.release_before(from);
            // After a small chunk, only the start of the next one is known.
            let is_fast = is_sequential && size == MAX_CHUNK_BYTES;
            if is_fast || chunk.is_ok() {
                self.read_ahead(from, local_start, if is_fast { CHUNKS_AHEAD } else { 1 }, size);
            }
            let end = extent.offsets.end;
            let has_batch = |chunk: &Arc<Chunk>| {
                chunk.batches_from(from).first().is_some_and(|batch| batch.next_offset <= end)
            };
            if let Some(chunk) = chunk?.filter(has_batch) {
                let (slice, has_transactions) = chunk.slice((from, up_to.min(end)), limits);
                return Ok(RemoteRead::Batches { slice, has_transactions });
            }
            from = end;
        }
        Ok(RemoteRead::Local)
    }

    /// Collects the aborted transactions with records from `from` up to below `upper`, and a marker
    /// before `local_start`. True if the local segments have no others.
    pub fn find_aborted(
        &self,
        (from, upper): (Offset, Offset),
        local_start: Offset,
        into: &mut Vec<AbortedTransaction>,
    ) -> Result<bool, RemoteError> {
        let mut next = from;
        for extent in self.history.extents_from(from) {
            if next >= local_start || extent.offsets.start > next {
                break;
            }
            let end = extent.offsets.end.min(local_start);
            if extent.segment.may_have_aborts
                && let Item::Aborted(all) =
                    self.index(&extent.segment, Index::Transaction, false)?
            {
                let later = &all[all.partition_point(|entry| entry.last_offset < next)..];
                for entry in later.iter().take_while(|entry| entry.last_offset < end) {
                    into.extend(Some(entry).filter(|entry| entry.first_offset < upper));
                    if entry.stable_offset() >= upper {
                        return Ok(true);
                    }
                }
            }
            next = end;
        }
        if next < local_start { Err(RemoteError::missing(next)) } else { Ok(false) }
    }

    /// The first offset from `from` on at which a record can have the timestamp `target` or a later
    /// one; `local_start` if no remote record can.
    pub fn start_for_time(
        &self,
        target: Timestamp,
        from: Offset,
        local_start: Offset,
    ) -> Result<Offset, RemoteError> {
        let mut next = from;
        for Extent { offsets, segment } in self.history.extents_from(from) {
            if next >= local_start || offsets.start > next {
                break;
            }
            if segment.largest_timestamp >= target
                && let Item::Times(entries) = self.index(segment, Index::Timestamp, false)?
            {
                let earlier = &entries[..entries.partition_point(|entry| entry.0 < target)];
                let start = earlier.last().map_or(next, |entry| entry.1.max(next));
                return Ok(start.min(offsets.end).min(local_start));
            }
            next = offsets.end;
        }
        if next < local_start { Err(RemoteError::missing(next)) } else { Ok(local_start) }
    }

    fn extent_at(&self, offset: Offset) -> Result<&Extent, RemoteError> {
        let extent = self.history.extents_from(offset).first();
        match extent.filter(|it| it.offsets.start <= offset) {
            Some(extent) => Ok(extent),
            None if offset < self.history.deleted_end => Err(RemoteError::Deleted(offset)),
            None => Err(RemoteError::missing(offset)),
        }
    }

    fn get(
        &self,
        segment: &Arc<RemoteSegment>,
        part: Part,
        is_ahead: bool,
    ) -> Result<Item, RemoteError> {
        let stats = Arc::clone(&self.stats);
        self.downloader.get(Request { segment: Arc::clone(segment), part, stats, is_ahead })
    }

    fn index(
        &self,
        segment: &Arc<RemoteSegment>,
        index: Index,
        is_ahead: bool,
    ) -> Result<Item, RemoteError> {
        self.get(segment, Part::Index(index), is_ahead)
    }

    fn boundaries(
        &self,
        segment: &Arc<RemoteSegment>,
        is_ahead: bool,
    ) -> Result<Arc<Mutex<Boundaries>>, RemoteError> {
        match self.index(segment, Index::Offset, is_ahead)? {
            Item::Boundaries(boundaries) => Ok(boundaries),
            _ => Err(RemoteError::missing(segment.start)),
        }
    }

    /// The chunk with the first batch that ends after `offset`; `None` if the segment has none.
    fn chunk_at(
        &self,
        segment: &Arc<RemoteSegment>,
        offset: Offset,
        size: u64,
    ) -> Result<Option<Arc<Chunk>>, RemoteError> {
        let boundaries = self.boundaries(segment, false)?;
        loop {
            let first = boundaries.lock().chunks_from(offset, size).next();
            let Some((start, bytes)) = first else { return Ok(None) };
            let part = Part::Chunk { start, bytes, boundaries: Arc::clone(&boundaries) };
            let Item::Chunk(chunk) = self.get(segment, part, false)? else {
                return Err(RemoteError::missing(offset));
            };
            let last = chunk.batches.last().ok_or_else(|| RemoteError::missing(offset))?;
            let position = start.position + u64::from(last.position);
            let end = Boundary { position, from: last.next_offset, is_exact: true };
            boundaries.lock().learn(start.position, end);
            if offset < end.from {
                return Ok(Some(chunk));
            }
            self.downloader.cache.lock().release(Key::Chunk(segment.id, start.position));
        }
    }

    /// Frees the chunk that ends at `offset`. True if there was one, so the reader has come from there.
    fn release_before(&self, offset: Offset) -> bool {
        let Ok(extent) = self.extent_at(offset + -1) else { return false };
        self.downloader.cache.lock().release_ending_at(extent.segment.id, offset)
    }

    fn read_ahead(&self, from: Offset, local_start: Offset, count: usize, size: u64) {
        // The first one is that of the reader.
        let mut left = count + 1;
        for Extent { offsets, segment } in self.history.extents_from(from) {
            if left == 0 || offsets.start >= local_start {
                return;
            }
            let Ok(boundaries) = self.boundaries(segment, true) else {
                left =
                    left.saturating_sub((segment.size / boundaries::CHUNK_BYTES).max(1) as usize);
                continue;
            };
            let chunks: Vec<_> =
                boundaries.lock().chunks_from(from.max(offsets.start), size).take(left).collect();
            for (start, bytes) in chunks {
                if start.from > local_start.min(offsets.end) || !self.downloader.may_read_ahead() {
                    return;
                }
                left -= 1;
                let part = Part::Chunk { start, bytes, boundaries: Arc::clone(&boundaries) };
                drop(self.get(segment, part, true));
            }
        }
    }
}
