//! Verified batches in memory. They look like a file, so they leave the broker as local ones do.

use std::fmt;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ottla_records::batch::BatchHeader;
use ottla_storage::log::{FileSlice, LogSlice};
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::removal::Order;
use ottla_types::Offset;
use parking_lot::RwLock;
use tokio::sync::OwnedSemaphorePermit;

use super::verify::BatchEnd;

pub struct Chunk {
    /// Responses keep a chunk alive, so its memory is free only when it is dropped or revoked.
    contents: RwLock<Option<(Bytes, OwnedSemaphorePermit)>>,
    pub batches: Vec<BatchEnd>,
    /// It was read since the last [`Self::revoke_if_unused`].
    is_used: AtomicBool,
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a chunk of {} batches", self.batches.len())
    }
}

impl Chunk {
    pub fn new(contents: (Bytes, OwnedSemaphorePermit), batches: Vec<BatchEnd>) -> Arc<Self> {
        Arc::new(Self {
            contents: RwLock::new(Some(contents)),
            batches,
            is_used: AtomicBool::new(true),
        })
    }

    /// Frees its memory unless it was read since the last call. A response with it then fails, which
    /// closes its connection.
    pub fn revoke_if_unused(&self) -> bool {
        !self.is_used.swap(false, Ordering::Relaxed) && self.contents.write().take().is_some()
    }

    fn bytes(&self) -> io::Result<Bytes> {
        self.is_used.store(true, Ordering::Relaxed);
        let bytes = self.contents.read().as_ref().map(|(bytes, _)| bytes.clone());
        bytes.ok_or_else(|| io::ErrorKind::TimedOut.into())
    }

    /// The batch with `offset`, or else the next one, and all after it.
    pub fn batches_from(&self, offset: Offset) -> &[BatchEnd] {
        &self.batches[self.batches.partition_point(|batch| batch.next_offset <= offset)..]
    }

    /// As [`Log::read`](ottla_storage::log::Log::read), and whether any of the batches is transactional.
    pub fn slice(
        self: &Arc<Self>,
        (from, up_to): (Offset, Offset),
        (max_bytes, at_least_one): (usize, bool),
    ) -> (LogSlice, bool) {
        let rest = self.batches_from(from);
        let before = self.batches[..self.batches.len() - rest.len()].last();
        let start = before.map_or(0, |batch| batch.position as usize);
        let fitting = rest.partition_point(|batch| batch.position as usize - start <= max_bytes);
        let visible = rest.partition_point(|batch| batch.next_offset <= up_to);
        let batches = &rest[..fitting.max(at_least_one.into()).min(visible)];
        let mut slice = LogSlice::empty(from, None);
        if let Some((last, first)) = batches
            .last()
            .zip(self.bytes().ok().and_then(|it| BatchHeader::parse(&it[start..]).ok()))
        {
            let len = last.position as usize - start;
            slice.regions.push(FileSlice {
                file: self.clone(),
                slot: None,
                position: start as u64,
                len,
            });
            slice.first_offset = first.base_offset;
            slice.end_offset = last.next_offset;
        }
        (slice, batches.iter().any(|batch| batch.is_transactional))
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::Unsupported.into())
}

impl DiskFile for Chunk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes()?.len() as u64)
    }

    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let bytes = self.bytes()?;
        let rest = usize::try_from(position).ok().and_then(|start| bytes.get(start..));
        io::Read::read(&mut rest.unwrap_or_default(), into)
    }

    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(into, position)
    }

    fn write_all_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        read_only()
    }

    fn resize(&self, _: u64, _: Order) -> io::Result<()> {
        read_only()
    }

    fn sync(&self) -> io::Result<()> {
        read_only()
    }

    fn modified(&self) -> io::Result<i64> {
        read_only()
    }

    fn set_modified(&self, _: i64) -> io::Result<()> {
        read_only()
    }

    fn set_read_only(&self) -> io::Result<()> {
        read_only()
    }

    fn descriptor(&self) -> Option<&std::fs::File> {
        None
    }
}
