//! What has been downloaded or is on its way, and what must make room.
//!
//! A lookup never waits: a miss queues a download. Nothing is evicted for others before its reader has
//! had time to come back, so many readers take turns and do not undo each other's work.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_storage::log::AbortedTransaction;
use ottla_system::sys::watch;
use ottla_types::{Offset, SortedMap, Timestamp};
use parking_lot::Mutex;
use uuid::Uuid;

use super::boundaries::{Boundaries, Boundary};
use super::chunk::Chunk;
use super::{Download, RemoteError};
use crate::objects::Index;
use crate::record::{PartitionId, RemoteSegment};
use crate::stats::TopicStats;

/// Memory for indexes that were not used just now.
const INDEX_BYTES: usize = 8 << 20;
/// The least that an entry counts.
const ENTRY_BYTES: usize = 2048;
/// How long a download is safe from eviction before its first use, and after a use.
const UNUSED_GRACE: Duration = Duration::from_secs(5);
const USED_GRACE: Duration = Duration::from_millis(500);
/// A response whose client has not read for one to two times this must give its memory to others.
const STALL_INTERVAL: Duration = Duration::from_secs(10);
/// A partition counts as being read for this time, in which reading ahead leaves its chunks alone.
pub const READER_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time without use, an entry goes although there is room.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a failure is returned instead of another attempt. It doubles with each further one.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(4);

/// Something of a segment that can be downloaded.
#[derive(Clone, Debug)]
pub enum Part {
    Index(Index),
    Chunk { start: Boundary, bytes: Range<u64>, boundaries: Arc<Mutex<Boundaries>> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Index(Uuid, Index),
    Chunk(Uuid, u64),
}

/// A part in the form in which it is used.
#[derive(Clone, Debug)]
pub enum Item {
    Boundaries(Arc<Mutex<Boundaries>>),
    Times(Arc<[(Timestamp, Offset)]>),
    Aborted(Arc<[AbortedTransaction]>),
    Chunk(Arc<Chunk>),
}

#[derive(Debug)]
pub struct Request {
    pub segment: Arc<RemoteSegment>,
    pub part: Part,
    pub stats: Arc<TopicStats>,
    /// No reader needs it yet.
    pub is_ahead: bool,
}

impl Request {
    pub fn key(&self) -> Key {
        match &self.part {
            Part::Index(index) => Key::Index(self.segment.id, *index),
            Part::Chunk { start, .. } => Key::Chunk(self.segment.id, start.position),
        }
    }
}

#[derive(Debug)]
enum Content {
    /// Dropping the sender wakes the readers.
    Loading(watch::Sender<()>),
    Ready(Item),
    Failed(RemoteError),
}

#[derive(Debug)]
struct Entry {
    content: Content,
    /// Until then it is not evicted, and a failure is not tried again.
    kept_until: Duration,
    failures: u32,
}

impl Entry {
    /// Its memory, apart from records.
    fn memory(&self) -> usize {
        ENTRY_BYTES.max(match &self.content {
            Content::Ready(Item::Boundaries(boundaries)) => boundaries.lock().memory(),
            Content::Ready(Item::Times(entries)) => size_of_val(&**entries),
            Content::Ready(Item::Aborted(entries)) => size_of_val(&**entries),
            _ => 0,
        })
    }

    fn is_evictable(&self, now: Duration) -> bool {
        !matches!(self.content, Content::Loading(_)) && self.kept_until <= now
    }
}

#[derive(Debug, Default)]
pub struct Cache {
    entries: SortedMap<Key, Entry>,
    /// Downloads that have not been started.
    pub queue: Vec<Request>,
    /// Number of downloads that have not ended.
    pub loading: usize,
    /// The memory of entries since the last [`Self::trim`].
    added: usize,
    /// Chunks that have left the cache, and that responses may still have.
    lent: Vec<Weak<Chunk>>,
    next_revocation: Duration,
    /// When each partition was last read.
    readers: SortedMap<PartitionId, Duration>,
    next_reader_count: Duration,
}

impl Cache {
    /// Notes a read, and returns the number of partitions that are being read.
    pub fn count_readers(&mut self, partition: PartitionId, now: Duration) -> usize {
        self.readers.insert(partition, now);
        if now >= self.next_reader_count {
            self.next_reader_count = now + USED_GRACE;
            self.readers.retain(|_, last| now < *last + READER_TIMEOUT);
        }
        self.readers.len()
    }

    /// A miss is queued while fewer than `max_loading` downloads are.
    pub fn get(
        &mut self,
        request: Request,
        now: Duration,
        max_loading: usize,
    ) -> Result<Item, RemoteError> {
        let mut failures = 0;
        if let Some(entry) = self.entries.get_mut(&request.key()) {
            match &entry.content {
                Content::Ready(item) => {
                    entry.kept_until = now + USED_GRACE;
                    return Ok(item.clone());
                }
                Content::Loading(done) => return Err(Download::until(done).into()),
                Content::Failed(error) if now < entry.kept_until => return Err(error.clone()),
                Content::Failed(_) => failures = entry.failures,
            }
        }
        if self.loading >= max_loading {
            return Err(Download::later().into());
        }
        let done = watch::Sender::new(());
        let download = Download::until(&done);
        let entry = Entry { content: Content::Loading(done), kept_until: now, failures };
        self.entries.insert(request.key(), entry);
        self.queue.push(request);
        self.loading += 1;
        Err(download.into())
    }

    /// Stores the result of a download; with `None`, readers start over. Returns the number of its
    /// failures in a row.
    pub fn finish(
        &mut self,
        request: &Request,
        result: Result<Option<Item>, RemoteError>,
        now: Duration,
    ) -> u32 {
        self.loading -= 1;
        let before = self.entries.remove(&request.key()).map_or(0, |entry| entry.failures);
        let (content, kept, failures) = match result {
            Ok(None) => return 0,
            Ok(Some(item)) if request.is_ahead => (Content::Ready(item), USED_GRACE, 0),
            Ok(Some(item)) => (Content::Ready(item), UNUSED_GRACE, 0),
            Err(error) => {
                let backoff = (MIN_BACKOFF * (1 << before.min(8))).min(MAX_BACKOFF);
                (Content::Failed(error), backoff, before.saturating_add(1))
            }
        };
        let entry = Entry { content, kept_until: now + kept, failures };
        self.added += entry.memory();
        self.entries.insert(request.key(), entry);
        if self.added > INDEX_BYTES / 4 {
            self.trim(now);
        }
        failures
    }

    /// Drops a chunk that its reader has passed. True if it was here.
    pub fn release(&mut self, key: Key) -> bool {
        let content = self.entries.get(&key).map(|entry| &entry.content);
        let Some(Content::Ready(Item::Chunk(chunk))) = content else { return false };
        self.lent.retain(|chunk| chunk.strong_count() > 0);
        self.lent.push(Arc::downgrade(chunk));
        self.entries.remove(&key).is_some()
    }

    /// As [`Self::release`], for the chunk of a segment that ends at `offset`.
    pub fn release_ending_at(&mut self, segment: Uuid, offset: Offset) -> bool {
        let mut chunks = self.entries.range(Key::Chunk(segment, 0)..Key::Chunk(segment, u64::MAX));
        let found = chunks.find_map(|(key, entry)| match &entry.content {
            Content::Ready(Item::Chunk(chunk)) => {
                (chunk.batches.last()?.next_offset == offset).then_some(*key)
            }
            _ => None,
        });
        found.is_some_and(|key| self.release(key))
    }

    /// Drops the chunks that no reader has used just now.
    pub fn evict_chunks(&mut self, now: Duration) {
        let chunks = self.entries.range(Key::Chunk(Uuid::nil(), 0)..);
        let idle: Vec<_> = chunks.filter(|(_, it)| it.is_evictable(now)).map(|it| *it.0).collect();
        for key in idle {
            self.release(key);
        }
    }

    /// Frees memory for a download that waits. Returns the number of chunks that were revoked.
    pub fn make_room(&mut self, now: Duration) -> usize {
        self.evict_chunks(now);
        if now < self.next_revocation {
            return 0;
        }
        self.next_revocation = now + STALL_INTERVAL;
        self.lent.iter().filter_map(Weak::upgrade).filter(|chunk| chunk.revoke_if_unused()).count()
    }

    /// Drops what has been idle for long, and more while indexes use too much memory.
    pub fn trim(&mut self, now: Duration) {
        self.added = 0;
        for idle in [IDLE_TIMEOUT, UNUSED_GRACE, Duration::ZERO] {
            self.evict_chunks(now.saturating_sub(idle));
            self.entries.retain(|_, entry| !entry.is_evictable(now.saturating_sub(idle)));
            if self.entries.values().map(Entry::memory).sum::<usize>() <= INDEX_BYTES * 3 / 4 {
                break;
            }
        }
    }
}
