//! Syncs a growing log in small steps, and lets recovery begin within a segment.
//!
//! ```text
//!   segment ├────┼────┼── … ──╂────┼────┼──▶     ┼ a step: the batches are synced
//!                             ▲         ▲        ╂ so are indexes and a producer snapshot
//!             recovery begins here      recovery point
//! ```
//!
//! One large sync keeps appends waiting, and what is not synced must be checked after a crash. Recovery
//! needs no file of its own for this. It begins at the newest producer snapshot before the recovery point,
//! since a flush syncs a snapshot within a segment together with that segment's indexes. That does not hold
//! for the snapshot of a process that was killed, so it checks the whole segment if they look torn.
//!
//! # Transactions
//!
//! A transaction is spread over its partitions and `__transaction_state`. If a power failure keeps only its
//! records, nobody ends it, or the producer's next commit includes them. If it keeps only `CompleteCommit`,
//! nobody writes the markers again. Steps would store one side long before the other, so **a log takes no
//! steps while it knows a transactional producer**, and the broker gives `__transaction_state` none either.
//! Both are synced when Kafka would do it.
//!
//! A truncation, a repair and a move to another directory still sync whatever the log has, since one power
//! failure would otherwise corrupt it. And a step that is running can take along the log's first
//! transactional batches.

use std::io;

use ottla_types::Offset;

use super::damage::check::unless_damaged;
use super::flush::Flush;
use super::loading::Loader;
use super::producer_files::read_snapshot;
use super::producers::ProducerEntry;
use super::{Log, LogError, LogKind};

/// A snapshot costs several syncs, so only one of so many steps takes one.
const STEPS_PER_SNAPSHOT: u64 = 8;

/// The bytes that were appended to a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Appended {
    since_step: u64,
    since_snapshot: u64,
}

/// Where the check of a segment begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resume {
    pub(super) base: Offset,
    pub(super) offset: Offset,
    pub(super) position: u64,
}

impl Log {
    /// Counts an append, and wakes the flush job when a step is due.
    pub(super) fn count_for_write_back(&mut self, bytes: u64) {
        self.write_back.since_step += bytes;
        if self.is_step_due() && self.marks.request_step() {
            self.health.request_flush();
        }
    }

    fn is_step_due(&self) -> bool {
        self.write_back.since_step >= self.config.flush_bytes && self.kind == LogKind::Partition
    }

    /// The sync that the periodic job must do now, if any.
    pub fn begin_due_flush(&mut self) -> Result<Option<Flush>, LogError> {
        self.marks.take_step();
        if !self.is_step_due() {
            return self.begin_scheduled_flush();
        }
        if self.producers().iter().any(|(_, producer)| producer.is_transactional()) {
            // The next look is a step later, when these producers may have expired.
            self.write_back = Appended::default();
            return self.begin_scheduled_flush();
        }
        self.check_online()?;
        let Appended { since_step, since_snapshot } = std::mem::take(&mut self.write_back);
        let since_snapshot = since_snapshot + since_step;
        // Producer state that was derived from a log with holes is incomplete.
        let takes_snapshot = since_snapshot / STEPS_PER_SNAPSHOT >= self.config.flush_bytes
            && self.incomplete.is_none();
        if takes_snapshot {
            self.take_inner_snapshot().map_err(|error| self.explain(error))?;
        } else {
            self.write_back.since_snapshot = since_snapshot;
        }
        // Recovery takes snapshots too, and a killed process can have left one unsynced.
        let passed = self.inner_snapshots().filter(|at| *at > self.recovery_point).last();
        if let Some(at) = passed {
            self.producers.sync_again(at..=at).map_err(|error| self.explain(error))?;
        }
        let flush = self.begin_flush(self.log_end)?;
        let needs_checkpoint = takes_snapshot || passed.is_some();
        Ok(flush.map(|mut flush| {
            flush.needs_checkpoint = needs_checkpoint;
            flush
        }))
    }

    /// The snapshots at which no segment begins, in order.
    fn inner_snapshots(&self) -> impl Iterator<Item = Offset> {
        self.producers.snapshots().filter(|at| self.segment(*at).is_none())
    }

    /// The newest one before the recovery point stays, since recovery cannot begin at a later one yet.
    fn take_inner_snapshot(&mut self) -> io::Result<()> {
        let mut outdated: Vec<_> =
            self.inner_snapshots().filter(|at| *at <= self.recovery_point).collect();
        outdated.pop();
        outdated.into_iter().try_for_each(|at| self.producers.forget_snapshot(at))?;
        self.active.seal()?;
        self.producers.take_snapshot()
    }
}

impl Loader {
    /// Where the check of the segment at `base`, which has the recovery point, can begin. Its indexes end
    /// there afterwards. `None` if all of it must be checked, or that is quick.
    pub(super) fn resume_in(&mut self, base: Offset) -> io::Result<Option<Resume>> {
        let synced = self.options.recovery_point.filter(|_| self.marker.is_none());
        let inner: Vec<_> =
            self.producers.snapshots().filter(|at| *at > base && Some(*at) <= synced).collect();
        let least = self.options.config.flush_bytes;
        let segment = self.segments.get_mut(&base).filter(|it| it.size() >= least);
        let Some((&offset, segment)) = inner.last().zip(segment) else { return Ok(None) };
        if !segment.aborted().is_empty() {
            // The check empties this index first. If it is interrupted, the next one must not resume.
            inner.into_iter().try_for_each(|at| self.producers.forget_snapshot(at))?;
            self.folder.files.disk().sync_dir(&self.folder.path)?;
            return Ok(None);
        }
        // Only a whole check shows that a segment with transactions is right to have no aborted ones.
        let entries = unless_damaged(read_snapshot(&self.folder, offset))?.flatten();
        let is_transactional = |it: &_| ProducerEntry::from_snapshot(it).is_transactional();
        if entries.is_none_or(|all| all.iter().any(is_transactional)) {
            return Ok(None);
        }
        let Some(position) = unless_damaged(segment.rewind_indexes(offset))?.flatten() else {
            return Ok(None);
        };
        // A check of the whole segment would keep its producers, however old their records are.
        self.producers.expiration_ms = None;
        Ok(Some(Resume { base, offset, position }))
    }
}
