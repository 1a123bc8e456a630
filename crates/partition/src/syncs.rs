//! Syncs a partition on the blocking pool, for `flush.messages`.
//!
//! A partition has at most one job on the pool, and all appends that arrive before the job begins share
//! its sync. Appends that arrive while it runs share the next one, which joins the end of the pool's
//! queue. So a producer that never waits for a response cannot fill that queue, or keep a thread.

use std::sync::Arc;

use ottla_system::sys::{tasks, watch};
use ottla_types::LeaderEpoch;

use super::{Partition, PartitionError};

/// The result of a sync. All who have waited for it share its error.
type SyncResult = Result<(), Arc<PartitionError>>;

/// A sync of a partition on another thread. It runs even if nobody waits for it.
#[derive(Debug)]
pub struct Syncing(watch::Receiver<Option<SyncResult>>);

impl Syncing {
    /// Waits for the end of the sync.
    ///
    /// # Errors
    /// If the sync has failed, the leader epoch has ended, or the broker stops.
    pub async fn finished(mut self) -> SyncResult {
        let result = self.0.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        result.unwrap_or_else(|| Err(Arc::new(PartitionError::NotLeaderOrFollower)))
    }
}

/// The syncs that were requested for one partition.
#[derive(Debug, Default)]
pub(super) struct SyncQueue {
    /// True while a [`SyncJob`] exists.
    has_job: bool,
    /// The sync that has not begun yet.
    next: Option<PendingSync>,
}

#[derive(Debug)]
struct PendingSync {
    epoch: LeaderEpoch,
    result: watch::Sender<Option<SyncResult>>,
}

impl Partition {
    /// Requests a sync of all that the leader of `epoch` has appended, on a thread that may block. The
    /// sync advances the high watermark afterwards.
    pub fn sync_on_thread(self: &Arc<Self>, epoch: LeaderEpoch) -> Syncing {
        let mut queue = self.syncs.lock();
        // The older of two epochs has ended. Its sync fails, because its sender is dropped.
        queue.next.take_if(|next| next.epoch < epoch);
        let new = || PendingSync { epoch, result: watch::Sender::new(None) };
        let next = queue.next.get_or_insert_with(new);
        if next.epoch > epoch {
            return Syncing(watch::channel(None).1);
        }
        let syncing = Syncing(next.result.subscribe());
        let has_job = std::mem::replace(&mut queue.has_job, true);
        drop(queue);
        if !has_job {
            SyncJob { partition: Arc::clone(self), is_done: false }.start();
        }
        syncing
    }
}

/// Runs the syncs of a partition one after another, until none is pending.
struct SyncJob {
    partition: Arc<Partition>,
    is_done: bool,
}

impl SyncJob {
    fn start(self) {
        tasks::blocking(move || self.run());
    }

    fn run(mut self) {
        let next = self.partition.syncs.lock().next.take();
        if let Some(PendingSync { epoch, result }) = next {
            result.send_replace(Some(self.partition.sync(epoch).map_err(Arc::new)));
        }
        let mut queue = self.partition.syncs.lock();
        queue.has_job = queue.next.is_some();
        self.is_done = !queue.has_job;
        drop(queue);
        if !self.is_done {
            self.start();
        }
    }
}

impl Drop for SyncJob {
    /// A runtime that stops drops its jobs. Requests on other runtimes must not wait for them.
    fn drop(&mut self) {
        if !self.is_done {
            *self.partition.syncs.lock() = SyncQueue::default();
        }
    }
}
