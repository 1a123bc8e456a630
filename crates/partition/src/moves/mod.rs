//! The moves of replicas between log directories, and their threads. A thread performs one move
//! from beginning to end. Without moves there are no threads.
//!
//! ```text
//! copy until caught up ─► report to the controller ─► copy the remaining records ─► swap
//!          └───────────────────────┴── cancelled or failed ─► report the old directory
//! ```
//! A failed move is not retried until it is requested again or the broker restarts, because its
//! cause, such as a batch that exceeds today's segment size, does not go away.

#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_storage::log_manager::{FutureLog, LogStore, may_move};
use ottla_system::sys::clock::Clock;
use ottla_system::sys::tasks::{DiskTask, between_steps, timeout};
use ottla_system::sys::thread::Priority;
use ottla_types::pace::MovePace;
use ottla_types::{DirectoryId, SortedMap, TopicId, TopicPartition};
use parking_lot::{Condvar, Mutex};

use super::table::{Missing, PartitionTable};
use super::{Partition, PartitionError};

/// The copy is synced after so many bytes, so that the final swap is short.
const SYNC_BYTES: usize = 16 << 20;

/// Number of attempts to swap without a sync under the lock. If each append syncs the log, for
/// example with `flush.messages`, the copy never catches up otherwise.
const SWAP_ATTEMPTS: usize = 10;

/// How long to wait for the controller before the copy is updated again.
const CONTROLLER_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum pause before the rate limit is read again.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// The current value of `replica.alter.log.dirs.io.max.bytes.per.second`.
pub type BytesPerSecond = dyn Fn() -> Option<i64> + Send + Sync;

/// Reports to the controller where a replica is, until it is accepted. The receiver gets a message
/// then, and is closed if the controller rejects the report.
pub type ReportDirectory = dyn Fn(TopicId, i32, DirectoryId) -> Receiver<()> + Send + Sync;

/// The current settings.
#[derive(Clone, Copy, Debug)]
pub struct MoveLimits {
    /// `num.replica.alter.log.dirs.threads`
    pub threads: usize,
    /// `replica.fetch.max.bytes`: maximum size of one read.
    pub piece: usize,
    /// `replica.fetch.backoff.ms`: pause after an error.
    pub backoff: Duration,
}

/// Why a replica cannot be moved.
#[derive(Debug, thiserror::Error)]
pub enum AlterDirError {
    /// The name of the copy's directory would be too long.
    #[error("the topic name is too long")]
    NameTooLong,
    /// No such directory in `log.dirs`.
    #[error("log directory is not in the configuration")]
    UnknownDirectory,
    /// The directory, or the one that contains the replica, has failed.
    #[error("log directory is offline")]
    Offline,
    /// The directory accepts no new replicas.
    #[error("log directory is cordoned")]
    Cordoned,
    /// This broker has no such replica yet. The requested directory is remembered.
    #[error("this broker has no such replica")]
    NotHere,
    /// The replica cannot be moved.
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

/// All moves.
pub struct Moves {
    store: Arc<LogStore>,
    limits: MoveLimits,
    per_second: Box<BytesPerSecond>,
    clock: Arc<dyn Clock>,
    report_directory: Box<ReportDirectory>,
    pace: Mutex<MovePace>,
    /// Serializes changes of directories.
    altering: Mutex<()>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    moves: SortedMap<TopicPartition, Move>,
    threads: Vec<DiskTask>,
    at_work: usize,
    stopped: bool,
    /// Copies whose move has failed.
    failed: SortedMap<TopicPartition, Weak<FutureLog>>,
}

#[derive(Clone)]
struct Move {
    partition: Arc<Partition>,
    future: Arc<FutureLog>,
    /// A thread works on it, or will.
    running: bool,
}

/// A replica that can move to another directory.
pub struct DirectoryChange {
    moves: Arc<Moves>,
    partition: Arc<Partition>,
    wanted: DirectoryId,
}

impl DirectoryChange {
    /// Starts the move, or cancels the present one if the replica is already in the directory. A
    /// failed move starts again. Waits for the disk.
    pub fn begin(self) -> Result<(), AlterDirError> {
        let Self { moves, partition, wanted } = self;
        let _one_at_a_time = moves.altering.lock();
        let created = partition.change_directory(&moves.store, wanted)?;
        let failed = || {
            let future = moves.store.future_of(partition.name())?;
            let is_idle = !moves.queue.lock().moves.contains_key(partition.name());
            is_idle.then_some(future)
        };
        if let Some(future) = created.or_else(failed) {
            moves.begin(partition.clone(), future);
        }
        Ok(())
    }
}

impl Queue {
    /// True for a move that is in progress or has failed.
    fn knows(&self, name: &TopicPartition, future: &Arc<FutureLog>) -> bool {
        let is_it = |failed: &Weak<FutureLog>| failed.as_ptr() == Arc::as_ptr(future);
        self.moves.contains_key(name) || self.failed.get(name).is_some_and(is_it)
    }

    fn has_failed(&mut self, name: &TopicPartition, future: &Arc<FutureLog>) {
        self.failed.retain(|_, failed| failed.strong_count() > 0);
        self.failed.insert(name.clone(), Arc::downgrade(future));
    }
}

impl std::fmt::Debug for Moves {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let moves = self.queue.lock().moves.len();
        f.debug_struct("Moves").field("moves", &moves).finish_non_exhaustive()
    }
}

impl Moves {
    /// No moves.
    pub fn new(
        store: Arc<LogStore>,
        limits: MoveLimits,
        per_second: Box<BytesPerSecond>,
        clock: Arc<dyn Clock>,
        report_directory: Box<ReportDirectory>,
    ) -> Arc<Self> {
        let (pace, altering, queue, changed) = <_>::default();
        Arc::new(Self {
            store,
            limits,
            per_second,
            clock,
            report_directory,
            pace,
            altering,
            queue,
            changed,
        })
    }

    /// Checks whether a replica can move to the directory at `path`. A replica that does not exist
    /// yet will be created there.
    pub fn plan(
        self: &Arc<Self>,
        table: &PartitionTable,
        name: &TopicPartition,
        path: &str,
    ) -> Result<DirectoryChange, AlterDirError> {
        if !may_move(name) {
            return Err(AlterDirError::NameTooLong);
        }
        let is_it = |known: &Path| std::path::absolute(known).is_ok_and(|p| p == Path::new(path));
        let wanted = self.store.directories().iter().find(|wanted| is_it(wanted.path()));
        let wanted = wanted.ok_or(AlterDirError::UnknownDirectory)?;
        if !wanted.health().is_online() {
            return Err(AlterDirError::Offline);
        }
        if self.store.cordoned().contains(&wanted.id()) {
            return Err(AlterDirError::Cordoned);
        }
        let partition = match table.get(&name.topic, name.partition) {
            Ok(partition) => partition,
            Err(Missing::Offline) => return Err(AlterDirError::Offline),
            Err(Missing::NotHere) => {
                self.store.prefer(name, wanted.id());
                return Err(AlterDirError::NotHere);
            }
        };
        Ok(DirectoryChange { moves: self.clone(), partition, wanted: wanted.id() })
    }

    /// Continues a move that was interrupted by a restart.
    pub fn resume(self: &Arc<Self>, table: &PartitionTable, name: &TopicPartition) {
        let Some(future) = self.store.future_of(name) else { return };
        let Ok(partition) = table.get(&name.topic, name.partition) else { return };
        if !self.queue.lock().knows(name, &future) {
            self.continue_copy(partition, future);
        }
    }

    fn continue_copy(self: &Arc<Self>, partition: Arc<Partition>, future: Arc<FutureLog>) {
        match partition.restart_outdated_copy(&future) {
            Ok(()) => self.begin(partition, future),
            Err(error) => tracing::error!("Cannot move {}: {error}", partition.name()),
        }
    }

    fn begin(self: &Arc<Self>, partition: Arc<Partition>, future: Arc<FutureLog>) {
        let mut queue = self.queue.lock();
        if queue.stopped {
            return;
        }
        let name = partition.name().clone();
        tracing::info!("Moving {name} to {}", future.directory().path().display());
        let running = queue.moves.get(&name).is_some_and(|before| before.running);
        queue.failed.remove(&name);
        queue.moves.insert(name, Move { partition, future, running });
        self.changed.notify_all();
        queue.threads.retain(|thread| !thread.is_finished());
        if queue.at_work >= self.limits.threads.max(1) {
            return;
        }
        let moves = self.clone();
        let name = format!("ReplicaAlterLogDirsThread-{}", queue.at_work);
        match DiskTask::start_blocking(&name, Priority::Background, move || moves.work()) {
            Ok(thread) => {
                queue.at_work += 1;
                queue.threads.push(thread);
            }
            Err(error) => tracing::error!(%error, "cannot start a thread that moves replicas"),
        }
    }

    /// Stops the threads. Moves continue at the next start.
    pub fn stop(&self) {
        let threads = {
            let mut queue = self.queue.lock();
            queue.stopped = true;
            self.changed.notify_all();
            std::mem::take(&mut queue.threads)
        };
        threads.into_iter().for_each(|thread| drop(thread.join()));
    }

    fn work(&self) {
        let mut queue = self.queue.lock();
        loop {
            let stopped = queue.stopped;
            let next = queue.moves.values_mut().find(|next| !next.running && !stopped);
            let Some(next) = next else { break };
            next.running = true;
            let taken = next.clone();
            drop(queue);
            self.carry(&taken);
            queue = self.queue.lock();
            let name = taken.partition.name();
            match queue.moves.get_mut(name) {
                Some(known) if !Arc::ptr_eq(&known.future, &taken.future) => known.running = false,
                _ => drop(queue.moves.remove(name)),
            }
        }
        queue.at_work -= 1;
    }

    /// Waits; false if the moves must stop.
    fn rest(&self, time: Duration) -> bool {
        let time = timeout(time);
        let mut queue = self.queue.lock();
        if !queue.stopped {
            self.changed.wait_for(&mut queue, time);
        }
        !queue.stopped
    }

    fn is_stopped(&self) -> bool {
        self.queue.lock().stopped
    }

    fn carry(&self, taken: &Move) {
        let Move { partition, future, .. } = taken;
        let name = partition.name();
        let is_wanted = || self.is_wanted(partition, future);
        while is_wanted() {
            match self.carry_on(partition, future) {
                Ok(true) | Err(PartitionError::Gone) => return,
                Ok(false) if self.is_stopped() => return,
                Ok(false) => {}
                Err(_) if !is_wanted() => break,
                Err(error) => {
                    tracing::error!(partition = %name, %error, "Error while copying a replica");
                    if partition.topic_id_if_usable().is_none() {
                        // The copy may be the only complete one.
                        self.store.leave_future(name, future);
                    } else if !future.directory().health().is_online()
                        || future.lock().check_online().is_err()
                    {
                        self.store.drop_future(name, future);
                    } else if !may_pass(&error) {
                        tracing::warn!("Partition {name} marked as failed");
                        self.queue.lock().has_failed(name, future);
                        break;
                    } else if !self.rest(self.limits.backoff) {
                        return;
                    }
                }
            }
        }
        self.correct_report(partition);
    }

    /// Copies to the end and swaps; false if the moves must stop, or it must be checked whether the
    /// move is still requested.
    fn carry_on(
        &self,
        partition: &Arc<Partition>,
        future: &Arc<FutureLog>,
    ) -> Result<bool, PartitionError> {
        if !self.copy(partition, future)? {
            return Ok(false);
        }
        let target = future.directory().id();
        let Some(told) = self.report(partition, target) else { return Ok(false) };
        loop {
            if self.is_stopped() {
                return Ok(false);
            }
            match told.recv_timeout(timeout(CONTROLLER_INTERVAL)) {
                Ok(()) => break,
                Err(RecvTimeoutError::Timeout) if !self.copy(partition, future)? => {
                    return Ok(false);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    self.rest(self.limits.backoff);
                    return Ok(false);
                }
            }
        }
        let mut attempts = 0;
        while self.copy(partition, future)? {
            between_steps();
            attempts += 1;
            let (piece, may_sync) = (self.limits.piece, attempts > SWAP_ATTEMPTS);
            let finish = partition.finish_move(&self.store, future, piece, may_sync)?;
            self.pace.lock().copied(finish.bytes);
            if finish.promoted {
                self.store.finish_promotion(partition.name());
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies all records and syncs; false if the moves must stop or this one was cancelled.
    fn copy(&self, partition: &Partition, future: &Arc<FutureLog>) -> Result<bool, PartitionError> {
        let mut unsynced = 0;
        while self.pause(partition, future) {
            let progress = partition.copy_some(future, self.limits.piece)?;
            between_steps();
            self.pace.lock().copied(progress.bytes);
            unsynced += progress.bytes;
            if progress.caught_up || unsynced >= SYNC_BYTES {
                future.flush()?;
                unsynced = 0;
            }
            if progress.caught_up {
                return Ok(true);
            }
            // The missing offsets cannot be read yet: compaction removed the last records, and
            // there are no newer ones.
            if progress.bytes == 0 && !self.rest(self.limits.backoff) {
                break;
            }
        }
        Ok(false)
    }

    /// Pauses as the rate limit requires; false if the move must end.
    fn pause(&self, partition: &Partition, future: &Arc<FutureLog>) -> bool {
        while !self.is_stopped() {
            let now = self.clock.monotonic();
            let Some(time) = self.pace.lock().pause((self.per_second)(), now) else { return true };
            if !self.rest(time.min(LONGEST_PAUSE)) || !self.is_wanted(partition, future) {
                return false;
            }
        }
        false
    }

    fn is_wanted(&self, partition: &Partition, future: &Arc<FutureLog>) -> bool {
        self.store.future_of(partition.name()).is_some_and(|known| Arc::ptr_eq(&known, future))
    }

    fn report(&self, partition: &Partition, directory: DirectoryId) -> Option<Receiver<()>> {
        let topic_id = partition.topic_id_if_usable()?;
        Some((self.report_directory)(topic_id, partition.name().partition, directory))
    }

    /// Corrects the report of a swap that did not happen.
    fn correct_report(&self, partition: &Partition) {
        let actual = self.store.directory_of(partition.name());
        let Some(told) = actual.and_then(|actual| self.report(partition, actual)) else { return };
        while told.recv_timeout(timeout(CONTROLLER_INTERVAL)) == Err(RecvTimeoutError::Timeout) {
            if self.is_stopped() {
                return;
            }
        }
    }
}

/// True if a retry can succeed: the log start has passed the offset, or a resource was exhausted.
fn may_pass(error: &PartitionError) -> bool {
    matches!(error, PartitionError::OffsetOutOfRange) || error.is_temporary()
}
