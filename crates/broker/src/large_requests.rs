//! Limits the memory of all large requests together.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of partitions of all large requests that wait for records or replicas.
const MOST_WAITING: usize = 500_000;

/// Lets requests that need much memory run one after another.
#[derive(Debug)]
pub struct LargeRequests {
    running: Arc<Semaphore>,
    /// A permit for each partition of those that wait.
    waiting: Arc<Semaphore>,
}

impl Default for LargeRequests {
    fn default() -> Self {
        let limit = |permits| Arc::new(Semaphore::new(permits));
        Self { running: limit(1), waiting: limit(MOST_WAITING) }
    }
}

impl LargeRequests {
    /// Waits until no other large request runs.
    pub async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.running).acquire_owned().await.ok()
    }

    /// Permits a request to wait with so many partitions in memory, if there is room.
    pub fn permit_wait(&self, partitions: usize) -> Option<OwnedSemaphorePermit> {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        Arc::clone(&self.waiting).try_acquire_many_owned(partitions).ok()
    }
}
