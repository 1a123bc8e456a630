//! Downloads what readers have missed, in limited memory.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, mem};

use bytes::Bytes;
use ottla_records::batch::{BatchHeader, HEADER_LEN};
use ottla_system::sys::clock::{Clock, within};
use ottla_system::sys::object_store::ObjectStore;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::boundaries::{Boundaries, Boundary, CHUNK_BYTES, MAX_CHUNK_BYTES, MIN_CHUNK_BYTES};
use super::cache::{Cache, Item, Part, READER_TIMEOUT, Request};
use super::chunk::Chunk;
use super::{Download, RemoteError, verify};
use crate::limiter::{Limiter, Limits};
use crate::objects::{Index, MAX_MANIFEST_BYTES, Object, index_range};
use crate::record::{PartitionId, RemoteSegment};

/// Maximum size of a batch or an index that is downloaded, unless the buffer is larger.
const MAX_ITEM_BYTES: u64 = 128 << 20;
/// Interval between evictions while a download waits for memory.
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);
const TRIM_INTERVAL: Duration = Duration::from_secs(30);

pub struct DownloadSettings {
    /// Memory for downloads and chunks. One larger batch or index has all of it to itself.
    pub buffer_bytes: u32,
    /// Maximum number of downloads that run or wait.
    pub max_pending: usize,
    pub limits: Box<dyn Fn() -> Limits + Send + Sync>,
}

/// Reads from the store for all partitions of a broker.
pub struct Downloader {
    store: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    settings: DownloadSettings,
    pub(super) cache: Mutex<Cache>,
    queued: Notify,
    /// One permit for each byte.
    memory: Arc<Semaphore>,
    limiter: Limiter,
}

impl fmt::Debug for Downloader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Downloader").field("store", &self.store).finish_non_exhaustive()
    }
}

impl Downloader {
    pub fn new(
        store: Arc<dyn ObjectStore>,
        clock: Arc<dyn Clock>,
        settings: DownloadSettings,
    ) -> Arc<Self> {
        Arc::new(Self {
            store,
            clock,
            memory: Arc::new(Semaphore::new(settings.buffer_bytes as usize)),
            settings,
            cache: Mutex::default(),
            queued: Notify::new(),
            limiter: Limiter::default(),
        })
    }

    /// Number of downloads that run or wait.
    pub fn pending(&self) -> usize {
        self.cache.lock().loading
    }

    /// Runs the downloads, until it is dropped.
    pub async fn run(self: &Arc<Self>) -> ! {
        let mut tasks = JoinSet::new();
        loop {
            if within(TRIM_INTERVAL, self.queued.notified()).await.is_none() {
                self.cache.lock().trim(self.clock.monotonic());
            }
            while tasks.try_join_next().is_some() {}
            let queue = mem::take(&mut self.cache.lock().queue);
            for request in queue {
                tasks.spawn(Arc::clone(self).serve(request));
            }
        }
    }

    pub(super) fn get(&self, request: Request) -> Result<Item, RemoteError> {
        let mut cache = self.cache.lock();
        let found = cache.get(request, self.clock.monotonic(), self.settings.max_pending);
        if !cache.queue.is_empty() {
            self.queued.notify_one();
        }
        found
    }

    /// The size of the chunks for a reader that takes `max_bytes` at a time.
    ///
    /// What does not stay in memory until its reader returns is downloaded again. So the partitions that
    /// are being read share half of the memory, and one gets more only if it takes half of that at once.
    pub(super) fn chunk_bytes(&self, partition: PartitionId, max_bytes: usize) -> u64 {
        let readers = self.cache.lock().count_readers(partition, self.clock.monotonic());
        let share = u64::from(self.settings.buffer_bytes) / 2 / readers as u64;
        let bytes = share.max((max_bytes as u64).saturating_mul(2)).max(MIN_CHUNK_BYTES);
        if bytes < CHUNK_BYTES { bytes } else { MAX_CHUNK_BYTES }
    }

    /// True while half of the memory is free for what readers need now.
    pub(super) fn may_read_ahead(&self) -> bool {
        let mut cache = self.cache.lock();
        let wanted =
            self.settings.buffer_bytes as usize / 2 + cache.queue.len() * MAX_CHUNK_BYTES as usize;
        if self.memory.available_permits() < wanted {
            cache.evict_chunks(self.clock.monotonic().saturating_sub(READER_TIMEOUT));
        }
        self.memory.available_permits() >= wanted
    }

    async fn serve(self: Arc<Self>, request: Request) {
        let segment = &*request.segment;
        let result = match &request.part {
            Part::Index(index) => self.load_index(segment, *index).await.map(Some),
            Part::Chunk { start, bytes, boundaries } => {
                self.load_chunk(segment, *start, bytes.end, boundaries).await
            }
        };
        request.stats.count(
            |it| &it.fetch,
            result.as_ref().ok().map(|item| match item {
                Some(Item::Chunk(chunk)) => chunk.batches.last().map_or(0, |it| it.position.into()),
                _ => 0,
            }),
        );
        let error = result.as_ref().err().cloned();
        let failures = self.cache.lock().finish(&request, result, self.clock.monotonic());
        if let Some(error) = error.filter(|_| failures.is_power_of_two()) {
            tracing::warn!("Cannot read from remote storage: {error}");
        }
    }

    async fn load_index(&self, segment: &RemoteSegment, index: Index) -> Result<Item, RemoteError> {
        let mut range = self.index_range(segment, index).await?;
        if index != Index::Transaction && segment.size <= MAX_CHUNK_BYTES {
            range = 0..0;
        }
        let (bytes, _memory) = self.download(segment, Object::Indexes, range).await?;
        Ok(match index {
            Index::Transaction => {
                let entries = verify::aborted_transactions(segment, &bytes);
                let damaged =
                    || RemoteError::unreadable(segment, "its transaction index is damaged");
                Item::Aborted(entries.ok_or_else(damaged)?.into())
            }
            Index::Timestamp => Item::Times(verify::time_entries(segment, &bytes).into()),
            _ => Item::Boundaries(Arc::new(Mutex::new(Boundaries::new(segment, &bytes)))),
        })
    }

    /// `None` if `start` has turned out to be no boundary.
    async fn load_chunk(
        &self,
        segment: &RemoteSegment,
        start: Boundary,
        end: u64,
        boundaries: &Mutex<Boundaries>,
    ) -> Result<Option<Item>, RemoteError> {
        let with_next_header = |end: u64| start.position..segment.size.min(end + HEADER_LEN as u64);
        let mut loaded = self.download(segment, Object::Log, with_next_header(end)).await?;
        let first_len = BatchHeader::parse(&loaded.0).map_or(0, |first| first.total_len as u64);
        if (end + 1..=segment.size).contains(&(start.position + first_len))
            && first_len <= self.max_item_bytes()
        {
            drop(loaded);
            let range = with_next_header(start.position + first_len);
            loaded = self.download(segment, Object::Log, range).await?;
        }
        let batches = verify::sound_batches(segment, start, &loaded.0);
        if !batches.is_empty() {
            return Ok(Some(Item::Chunk(Chunk::new(loaded, batches))));
        }
        if start.is_exact {
            let reason =
                format!("the batch at offset {}, byte {}, is damaged", start.from, start.position);
            return Err(RemoteError::unreadable(segment, &reason));
        }
        boundaries.lock().reject(start);
        Ok(None)
    }

    /// Downloads an index past the cache, and past the limits of consumers: it is for a follower.
    pub async fn read_index(
        &self,
        segment: &RemoteSegment,
        index: Index,
    ) -> Result<Bytes, RemoteError> {
        let manifest = self.fetch(segment, Object::Manifest, 0..MAX_MANIFEST_BYTES).await?;
        let range = self.locate(&manifest, segment, index)?;
        self.fetch(segment, Object::Indexes, range).await
    }

    async fn index_range(
        &self,
        segment: &RemoteSegment,
        index: Index,
    ) -> Result<Range<u64>, RemoteError> {
        let _permit = self.limiter.admit(&*self.clock, &self.settings.limits).await;
        let manifest = self.fetch(segment, Object::Manifest, 0..MAX_MANIFEST_BYTES).await?;
        self.locate(&manifest, segment, index)
    }

    fn locate(
        &self,
        manifest: &[u8],
        segment: &RemoteSegment,
        index: Index,
    ) -> Result<Range<u64>, RemoteError> {
        let reason = match index_range(manifest, segment, index) {
            Ok(range) if range.end - range.start <= self.max_item_bytes() => return Ok(range),
            Ok(_) => "an index is larger than ottla.remote.read.buffer.bytes",
            Err(reason) => reason,
        };
        Err(RemoteError::unreadable(segment, reason))
    }

    fn max_item_bytes(&self) -> u64 {
        MAX_ITEM_BYTES.max(self.settings.buffer_bytes.into())
    }

    async fn download(
        &self,
        segment: &RemoteSegment,
        object: Object,
        range: Range<u64>,
    ) -> Result<(Bytes, OwnedSemaphorePermit), RemoteError> {
        let len = range.end - range.start;
        let memory = self.reserve(len).await.ok_or_else(Download::later)?;
        let permit = self.limiter.admit(&*self.clock, &self.settings.limits).await;
        permit.charge(len);
        Ok((self.fetch(segment, object, range).await?, memory))
    }

    async fn reserve(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let bytes = bytes.min(self.settings.buffer_bytes.into()) as u32;
        if let Ok(memory) = Arc::clone(&self.memory).try_acquire_many_owned(bytes) {
            return Some(memory);
        }
        let mut reserved = pin!(Arc::clone(&self.memory).acquire_many_owned(bytes));
        loop {
            let revoked = self.cache.lock().make_room(self.clock.monotonic());
            if revoked > 0 {
                tracing::warn!(
                    "Took back {revoked} chunks of remote records from clients that do not read their responses. They will be disconnected"
                );
            }
            if let Some(memory) = within(EVICTION_INTERVAL, &mut reserved).await {
                return memory.ok();
            }
        }
    }

    async fn fetch(
        &self,
        segment: &RemoteSegment,
        object: Object,
        range: Range<u64>,
    ) -> Result<Bytes, RemoteError> {
        let len = range.end - range.start;
        if len == 0 {
            return Ok(Bytes::new());
        }
        let key = object.key(segment);
        match self.store.get(&key, range).await {
            // The size of a manifest is not known, and batches are verified one by one.
            Ok(bytes) if bytes.len() as u64 == len || object != Object::Indexes => Ok(bytes),
            Ok(_) => Err(RemoteError::unreadable(segment, "its indexes are cut off")),
            Err(error) => Err(RemoteError::Unavailable(format!("{key}: {error}").into())),
        }
    }
}
