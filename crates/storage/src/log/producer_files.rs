//! The producer state of a log, with its snapshots: `<offset>.snapshot` contains the state before
//! that offset.
//!
//! A snapshot is written at every roll, by a clean shutdown and after recovery, so that a start
//! replays only the last segments. If one is damaged, an older one or the start of the log is used,
//! and more is replayed.

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_records::append_plan::{AppendOrigin, BatchFacts};
use ottla_system::sys::disk::{DiskFile, Open, read_small_file, replace_file_unsynced};
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, SortedSet, Timestamp};

use super::damage::check::unless_damaged;
use super::file_names::{FileKind, Phase, segment_file};
use super::files::{FileSlot, Folder};
use super::producers::{Prepared, ProducerContext, ProducerError, Producers, ProducersUpdate};
use super::snapshot;
use super::txn_index::{AbortedTransaction, TransactionIndex};

/// Maximum size of a snapshot.
const SIZE_LIMIT: usize = 1 << 30;

/// A second copy of the snapshot at the local start of a tiered log, after its offset. No local batch
/// could replace that one. Kafka ignores the file.
const SPARE_SNAPSHOT: &str = "local-start-producers";

/// Producer state and its snapshots.
#[derive(Debug)]
pub(super) struct ProducerFiles {
    folder: Arc<Folder>,
    producers: Producers,
    snapshots: SortedSet<Offset>,
    /// Those that may not be durable.
    unsynced: SortedSet<Offset>,
    /// False for the metadata log, which has no producers.
    tracked: bool,
    /// Where the replay began instead, if a snapshot was damaged or gone.
    pub(super) fell_back_to: Option<Offset>,
    /// Applied to snapshots while a log without other replicas is opened. Any other may be a follower,
    /// whose clock is not trusted, so only the periodic job removes its producers.
    pub(super) expiration_ms: Option<i64>,
}

impl ProducerFiles {
    /// Empty state, with the offsets of the snapshots in the directory.
    pub(super) fn new(
        folder: &Arc<Folder>,
        snapshots: Vec<Offset>,
        tracked: bool,
        expiration_ms: Option<i64>,
    ) -> Self {
        Self {
            folder: folder.clone(),
            producers: Producers::default(),
            snapshots: snapshots.into_iter().collect(),
            unsynced: SortedSet::new(),
            tracked,
            fell_back_to: None,
            expiration_ms,
        }
    }

    pub(super) fn get(&self) -> &Producers {
        &self.producers
    }

    pub(super) fn get_mut(&mut self) -> &mut Producers {
        &mut self.producers
    }

    pub(super) fn is_tracked(&self) -> bool {
        self.tracked
    }

    /// The end offset of the state.
    pub(super) fn end(&self) -> Offset {
        self.producers.end_offset()
    }

    // ── appending ───────────────────────────────────────────────────────────

    pub(super) fn prepare<'f>(
        &self,
        facts: impl IntoIterator<Item = &'f BatchFacts>,
        context: &ProducerContext,
    ) -> Result<Prepared, ProducerError> {
        if !self.tracked {
            return Ok(Prepared::Update(ProducersUpdate::default()));
        }
        self.producers.prepare(facts, context)
    }

    /// Applies an append up to `end`. Aborted transactions are added to the index of the segment
    /// with their markers.
    pub(super) fn apply(
        &mut self,
        update: ProducersUpdate,
        end: Offset,
        aborted: &mut TransactionIndex,
    ) -> io::Result<()> {
        for error in update.suppressed() {
            tracing::warn!(dir = %self.folder.path.display(), %error, "a replicated batch has an invalid producer epoch or sequence");
        }
        for decided in self.producers.apply(update, end) {
            let transaction = &decided.transaction;
            if transaction.aborted {
                aborted.append(&AbortedTransaction {
                    producer_id: transaction.producer_id,
                    first_offset: transaction.first_offset,
                    last_offset: transaction.last_offset,
                    last_stable_offset: decided.last_stable_offset,
                })?;
            }
        }
        Ok(())
    }

    /// Applies a batch that is already in the log. If an index is given, which is being rebuilt,
    /// aborted transactions are added to it.
    pub(super) fn replay(
        &mut self,
        facts: &BatchFacts,
        aborted: Option<&mut TransactionIndex>,
    ) -> io::Result<()> {
        if self.tracked && facts.header.has_producer_id() {
            let context = ProducerContext::of(AppendOrigin::Replication);
            match self.producers.prepare([facts], &context) {
                Ok(Prepared::Update(update)) => {
                    let end = facts.header.next_offset();
                    match aborted {
                        Some(aborted) => self.apply(update, end, aborted)?,
                        None => drop(self.producers.apply(update, end)),
                    }
                }
                Ok(Prepared::Duplicate(_)) => {}
                Err(error) => {
                    tracing::warn!(dir = %self.folder.path.display(), %error, "a batch in the log has an invalid producer epoch or sequence");
                }
            }
        }
        self.producers.advance_to(facts.header.next_offset());
        Ok(())
    }

    /// Sets the end offset of the log.
    pub(super) fn move_end(&mut self, end: Offset) {
        self.producers.advance_to(end);
    }

    /// Applies a new log start offset.
    pub(super) fn log_start_moved(&mut self, start: Offset) {
        let latest = self.snapshots.last().copied();
        self.producers.on_log_start_incremented(start, latest);
    }

    /// Removes producers without batches for `expiration_ms`.
    pub(super) fn remove_expired(&mut self, now: Timestamp, expiration_ms: i64) {
        self.producers.remove_expired(now, expiration_ms);
    }

    // ── snapshots ─────────────────────────────────────────────────────────────

    /// Their offsets, in order.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = Offset> {
        self.snapshots.iter().copied()
    }

    fn path(&self, offset: Offset) -> PathBuf {
        self.folder.path.join(segment_file(offset, FileKind::ProducerSnapshot))
    }

    /// Writes a snapshot if the state has changed. It is not synced.
    pub(super) fn take_snapshot(&mut self) -> io::Result<()> {
        if !self.tracked || !self.producers.needs_snapshot() {
            return Ok(());
        }
        self.write_snapshot()
    }

    /// Continues with the state that another log had at `offset`.
    pub(super) fn restore(
        &mut self,
        entries: &[snapshot::SnapshotEntry],
        offset: Offset,
        now: Timestamp,
    ) -> io::Result<()> {
        self.producers.load(entries, offset, now, i64::MAX);
        self.write_snapshot()
    }

    fn write_snapshot(&mut self) -> io::Result<()> {
        let offset = self.end();
        let bytes = snapshot::encode(&self.producers.to_snapshot());
        let opened = self.folder.files.disk().open(&self.path(offset), Open::Create);
        let file = self.folder.changed(opened)?;
        file.clear()?;
        file.write_at(&bytes, 0)?;
        self.snapshots.insert(offset);
        self.unsynced.insert(offset);
        self.producers.snapshot_written(offset);
        Ok(())
    }

    /// Returns the offsets of the snapshots that may not be durable, in order.
    pub(super) fn unsynced(&self) -> impl Iterator<Item = Offset> {
        self.unsynced.iter().copied()
    }

    /// Opens the snapshot at `offset` for a sync. See [`Folder::open_to_sync`].
    pub(super) fn open_to_sync(&self, offset: Offset) -> io::Result<Option<Arc<dyn DiskFile>>> {
        self.folder.open_to_sync(&self.path(offset))
    }

    /// Lets the next sync include the snapshots in a range. A process that was killed can have left
    /// them in the page cache.
    pub(super) fn sync_again(&mut self, offsets: RangeInclusive<Offset>) -> io::Result<()> {
        for offset in self.snapshots.iter().filter(|it| offsets.contains(it)) {
            // A lost one is written again before it is needed.
            if unless_damaged(self.folder.files.disk().open(&self.path(*offset), Open::Read))?
                .is_some()
            {
                self.unsynced.insert(*offset);
            }
        }
        self.folder.changed(Ok(()))
    }

    /// The newest snapshot that may not be durable.
    pub(super) fn newest_unsynced(&self) -> Option<Offset> {
        self.unsynced.last().copied()
    }

    /// Records that snapshots up to the one at `newest` are durable.
    pub(super) fn synced(&mut self, newest: Offset) {
        self.unsynced.retain(|offset| *offset > newest);
    }

    /// True if all snapshots up to the one at `offset` are durable.
    pub(super) fn is_synced(&self, offset: Offset) -> bool {
        self.unsynced.first().is_none_or(|first| *first > offset)
    }

    /// Removes the snapshot at `offset`, if there is one.
    pub(super) fn forget_snapshot(&mut self, offset: Offset) -> io::Result<()> {
        if self.snapshots.contains(&offset) {
            let removed = self.folder.files.disk().delete_file(&self.path(offset), Order::Derived);
            remove_if_there(self.folder.changed(removed))?;
        }
        // Only now, since a truncation must still find a file that has stayed.
        self.snapshots.remove(&offset);
        self.unsynced.remove(&offset);
        Ok(())
    }

    /// Renames the snapshot at `offset` for a later removal, and returns its file if there is one.
    pub(super) fn mark_snapshot_deleted(&mut self, offset: Offset) -> io::Result<Option<FileSlot>> {
        if !self.snapshots.contains(&offset) {
            return Ok(None);
        }
        let file = FileSlot::new(&self.folder, offset, FileKind::ProducerSnapshot);
        file.rename(Phase::Deleted)?;
        self.snapshots.remove(&offset);
        self.unsynced.remove(&offset);
        Ok(Some(file))
    }

    /// Removes snapshots that no segment needs.
    pub(super) fn remove_strays(&mut self, bases: &[Offset]) -> io::Result<()> {
        let snapshots = self.snapshots.iter().copied().collect::<Vec<_>>();
        let strays = snapshot::stray_snapshots(&snapshots, bases);
        strays.into_iter().try_for_each(|stray| self.forget_snapshot(stray))
    }

    /// Loads the newest snapshot at or before `end`, or begins at the log start. The caller replays
    /// the records from there to `end`. Removes snapshots outside of the log.
    pub(super) fn reload(
        &mut self,
        log_start: Offset,
        end: Offset,
        now: Timestamp,
    ) -> io::Result<()> {
        let outside = self.snapshots.iter().copied();
        let outside = outside.filter(|at| *at > end || *at < log_start).collect::<Vec<_>>();
        outside.into_iter().try_for_each(|at| self.forget_snapshot(at))?;
        if self.end() == end {
            self.log_start_moved(log_start);
            return Ok(());
        }
        self.load_before(log_start, log_start, end, now)
    }

    /// As [`Self::reload`], but keeps the other snapshots. Those before `first`, where the first
    /// segment begins, are not used, because records after them are deleted: the next batch of a
    /// producer would not follow the last one that they contain.
    pub(super) fn load_before(
        &mut self,
        first: Offset,
        log_start: Offset,
        end: Offset,
        now: Timestamp,
    ) -> io::Result<()> {
        let mut has_failed = false;
        loop {
            match self.snapshots.range(first.min(end)..=end).next_back().copied() {
                Some(offset) if !self.load_at(offset, now)? => has_failed = true,
                Some(_) => break,
                None => break self.producers.load(&[], log_start.min(end), now, i64::MAX),
            }
        }
        if has_failed {
            self.fell_back_to.get_or_insert_with(|| self.producers.end_offset());
        }
        Ok(())
    }

    /// Loads the snapshot at `offset`. Returns false, and forgets it, if it cannot be used.
    fn load_at(&mut self, offset: Offset, now: Timestamp) -> io::Result<bool> {
        match read_snapshot(&self.folder, offset) {
            Ok(Some(entries)) => {
                self.producers.load(&entries, offset, now, self.expiration_ms.unwrap_or(i64::MAX));
                return Ok(true);
            }
            Ok(None) => {
                self.unsynced.remove(&offset);
                self.snapshots.remove(&offset);
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(dir = %self.folder.path.display(), %offset, %error, "removing damaged producer snapshot");
                self.forget_snapshot(offset)?;
            }
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    /// Makes sure that there is a snapshot, after the batches of a whole segment were read. One that
    /// was written at the roll contains more than those batches: compaction may have removed the last
    /// ones of a producer, because there were later ones that a power failure has taken since.
    pub(super) fn finish_segment(&mut self, now: Timestamp) -> io::Result<()> {
        let end = self.end();
        if self.snapshots.contains(&end) && self.load_at(end, now)? {
            return Ok(());
        }
        self.take_snapshot()
    }

    /// See [`Producers::forget_before`]. A snapshot that has them is replaced.
    pub(super) fn forget_before(&mut self, offset: Offset) -> io::Result<()> {
        if self.producers.forget_before(offset) { self.write_snapshot() } else { Ok(()) }
    }

    /// An empty state with the same snapshots, to replay a part of the log.
    pub(super) fn scratch(&self) -> Self {
        let snapshots = self.snapshots.iter().copied().collect();
        let new = Self::new(&self.folder, snapshots, self.tracked, self.expiration_ms);
        Self { unsynced: self.unsynced.clone(), ..new }
    }

    /// Takes over what a [scratch](Self::scratch) state has written and removed.
    pub(super) fn adopt_snapshots(&mut self, scratch: Self) {
        (self.snapshots, self.unsynced) = (scratch.snapshots, scratch.unsynced);
    }

    /// Removes the snapshots after `offset`.
    pub(super) fn forget_snapshots_after(&mut self, offset: Offset) -> io::Result<()> {
        let later = self.snapshots.range(offset + 1..).copied().collect::<Vec<_>>();
        later.into_iter().try_for_each(|later| self.forget_snapshot(later))
    }

    /// Resets the state, because the log is empty and continues at `offset`.
    pub(super) fn restart(&mut self, offset: Offset) -> io::Result<()> {
        self.unsynced.clear();
        for snapshot in std::mem::take(&mut self.snapshots) {
            let removed =
                self.folder.files.disk().delete_file(&self.path(snapshot), Order::Derived);
            remove_if_there(self.folder.changed(removed))?;
        }
        self.producers.reset(offset);
        Ok(())
    }
}

/// The snapshot at `offset`; `None` if there is none, `InvalidData` if it is damaged.
pub(super) fn read_snapshot(
    folder: &Folder,
    offset: Offset,
) -> io::Result<Option<Vec<snapshot::SnapshotEntry>>> {
    let path = folder.path.join(segment_file(offset, FileKind::ProducerSnapshot));
    let bytes = read_small_file(&**folder.files.disk(), &path, SIZE_LIMIT)?;
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let decode = |bytes: Vec<u8>| {
        snapshot::decode(&bytes)
            .or_else(|error| read_spare_snapshot(folder, offset).ok_or_else(|| invalid(error)))
    };
    bytes.map(decode).transpose()
}

fn read_spare_snapshot(folder: &Folder, offset: Offset) -> Option<Vec<snapshot::SnapshotEntry>> {
    let path = folder.path.join(SPARE_SNAPSHOT);
    let bytes = read_small_file(&**folder.files.disk(), &path, SIZE_LIMIT).ok()??;
    snapshot::decode(bytes.strip_prefix(&offset.0.to_be_bytes())?).ok()
}

pub(super) fn write_spare_snapshot(
    folder: &Folder,
    offset: Offset,
    bytes: &[u8],
) -> io::Result<()> {
    let contents = [&offset.0.to_be_bytes(), bytes].concat();
    folder.changed(replace_file_unsynced(
        &**folder.files.disk(),
        &folder.path.join(SPARE_SNAPSHOT),
        &contents,
    ))
}

fn remove_if_there(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
