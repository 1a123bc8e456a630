//! Limits the threads and memory of fetches in the message formats 0 and 1.
//!
//! Other responses refer to log files. A converted one is in memory until its client has read it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::RegionFile;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of responses that are converted at the same time.
const MAX_RUNNING: usize = 2;
/// With so many bytes of unsent responses, memory is short. Conversions that have begun can exceed
/// it.
pub const MAX_UNSENT_BYTES: usize = 64 << 20;

/// The conversions of one broker.
#[derive(Debug)]
pub struct DownConversions {
    running: Arc<Semaphore>,
    unsent_bytes: Arc<AtomicUsize>,
}

impl Default for DownConversions {
    fn default() -> Self {
        Self { running: Arc::new(Semaphore::new(MAX_RUNNING)), unsent_bytes: Arc::default() }
    }
}

impl DownConversions {
    /// Waits until another response may be converted. This never waits for a client.
    pub async fn permit(&self) -> ConversionPermit {
        ConversionPermit {
            _running: Arc::clone(&self.running).acquire_owned().await.ok(),
            unsent_bytes: Arc::clone(&self.unsent_bytes),
        }
    }
}

/// The right to convert one response.
#[derive(Debug)]
pub struct ConversionPermit {
    _running: Option<OwnedSemaphorePermit>,
    unsent_bytes: Arc<AtomicUsize>,
}

impl ConversionPermit {
    /// True if the response must be small, because other clients have not read theirs.
    pub fn is_memory_short(&self) -> bool {
        self.unsent_bytes.load(Ordering::Relaxed)
            >= ottla_system::sys::memory::budget(MAX_UNSENT_BYTES)
    }

    /// Ends the conversion. Its result is counted until it is dropped.
    pub fn finish(self, mut bytes: Vec<u8>) -> Arc<dyn RegionFile> {
        bytes.shrink_to_fit();
        self.unsent_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Arc::new(MessageSets { bytes, unsent_bytes: self.unsent_bytes })
    }
}

/// The messages of a response. They are passed on as a file, because the encoder would copy small
/// byte strings, and the copies would not be counted.
#[derive(Debug)]
struct MessageSets {
    bytes: Vec<u8>,
    unsent_bytes: Arc<AtomicUsize>,
}

impl Drop for MessageSets {
    fn drop(&mut self) {
        self.unsent_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

impl RegionFile for MessageSets {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(position).ok().and_then(|start| self.bytes.get(start..));
        io::Read::read(&mut rest.unwrap_or_default(), into)
    }

    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(into, position)
    }

    fn is_in_memory(&self, _position: u64, _len: usize) -> bool {
        true
    }

    fn load(&self, _position: u64, _len: usize) -> io::Result<()> {
        Ok(())
    }
}
