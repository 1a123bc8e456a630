//! Segments that have left their log, until their files are removed.
//!
//! With the log's lock, the files only get names that end in `.deleted`. Freeing their blocks takes
//! milliseconds for each file, and much longer for a large one, so a [`Removal`] does it without the lock.
//! No start loads such a name, so a crash can interrupt a removal anywhere.
//!
//! A later segment with the same base offset can take such a name at any time, and is then removed early.
//! That harms no reader, because a file with leases has a name of its own.

use std::io;
use std::sync::Arc;

use ottla_system::sys::removal::Order;
use ottla_types::Timestamp;

use super::files::{FileSlot, Folder};
use super::segment::Segment;
use super::{Log, LogError};

/// Time until the removal of deleted files is tried again.
pub const REMOVAL_RETRY_MS: i64 = 60_000;

/// A deleted segment whose files will be removed later, because readers may still use them.
#[derive(Debug)]
pub(super) struct DeletedSegment {
    segment: Segment,
    /// The producer snapshot at its base offset.
    snapshot: Option<FileSlot>,
    due: Timestamp,
}

impl DeletedSegment {
    /// Closes its files, whose names are no longer its own.
    pub(super) fn give_up_files(&mut self) {
        self.segment.give_up_files();
    }

    fn remove(&mut self) -> io::Result<()> {
        self.segment.remove(Order::Earlier)?;
        self.snapshot.iter().try_for_each(|snapshot| snapshot.remove(Order::Earlier))
    }
}

/// The removal of deleted segments, which runs without the lock of their log.
#[derive(Debug)]
pub struct Removal {
    folder: Arc<Folder>,
    segments: Vec<DeletedSegment>,
}

impl Removal {
    /// Removes the files. After an error, [`Log::retry_removal`] takes back those that are left.
    pub fn run(&mut self) -> Result<(), LogError> {
        let mut result = Ok(());
        self.segments.retain_mut(|deleted| {
            // The files go with the folder or at the next start, and the path may be another log's.
            if self.folder.is_retired() {
                return false;
            }
            let Err(source) = deleted.remove() else { return false };
            result = Err(LogError::Storage { path: self.folder.path.clone(), source });
            true
        });
        result
    }
}

impl Log {
    /// Keeps a segment that has been renamed for deletion until `file.delete.delay.ms` has passed.
    pub(super) fn remove_later(&mut self, segment: Segment, snapshot: Option<FileSlot>) {
        let due = Timestamp(self.clock.wall().0.saturating_add(self.config.file_delete_delay_ms));
        self.deleted.push(DeletedSegment { segment, snapshot, due });
    }

    /// Takes the segments that were deleted more than `file.delete.delay.ms` ago, if there are any.
    pub fn begin_removal(&mut self) -> Option<Removal> {
        let now = self.clock.wall();
        if self.retired || self.deleted.iter().all(|deleted| deleted.due > now) {
            return None;
        }
        let segments = self.deleted.extract_if(.., |deleted| deleted.due <= now).collect();
        self.deleted.shrink_to_fit();
        self.publish_marks();
        Some(Removal { folder: Arc::clone(&self.folder), segments })
    }

    /// Takes back what a removal has left. It is tried again later, and costs only space.
    pub fn retry_removal(&mut self, removal: &mut Removal) {
        if self.retired || !Arc::ptr_eq(&removal.folder, &self.folder) {
            return;
        }
        let due = Timestamp(self.clock.wall().0 + REMOVAL_RETRY_MS);
        self.deleted.extend(removal.segments.drain(..).map(|it| DeletedSegment { due, ..it }));
        self.publish_marks();
    }

    /// Runs a whole removal while the lock is held, for a log that no producer waits for.
    pub fn remove_deleted(&mut self) -> Result<(), LogError> {
        let Some(mut removal) = self.begin_removal() else { return Ok(()) };
        removal.run().inspect_err(|_| self.retry_removal(&mut removal))
    }
}
