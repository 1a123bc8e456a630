//! The newest leader epoch by which a log may win a comparison of lost replicas.
//!
//! A leader can commit records of an earlier epoch, and crash before it commits any of its own. A replica
//! that has diverged may then end in a newer epoch than the committed records (figure 8 of the Raft paper).
//! So that leader notes the commit in a file, on one line: its epoch, the offset of the last of these
//! records, and the epoch of that record. The file counts while the log has that record, and is not synced.

use std::io;

use super::damage::check::unless_damaged;
use super::files::Folder;
use super::{Log, side_files};
use crate::sys::disk::replace_file_unsynced;
use crate::types::{LeaderEpoch, Offset};

/// The name of the file, which Kafka ignores.
pub(super) const INHERITED_COMMIT: &str = "inherited-commit";

#[derive(Clone, Copy, Debug)]
pub(super) struct InheritedCommit {
    committed_in: LeaderEpoch,
    offset: Offset,
    written_in: LeaderEpoch,
}

impl InheritedCommit {
    /// Removes the file once the log has committed records of that epoch or a later one.
    pub(super) fn read(log: &Log) -> io::Result<Option<Self>> {
        let folder = &log.folder;
        let text = unless_damaged(side_files::read_text(folder, INHERITED_COMMIT))?.flatten();
        let parsed = text.and_then(|text| {
            let mut words = text.strip_suffix('\n')?.split(' ');
            Some(Self {
                committed_in: LeaderEpoch(words.next()?.parse().ok()?),
                offset: Offset(words.next()?.parse().ok()?),
                written_in: LeaderEpoch(words.next()?.parse().ok()?),
            })
        });
        let committed = log.epochs().epoch_for_offset(log.marks.high_watermark() + -1);
        let needed = parsed.filter(|it| committed < Some(it.committed_in));
        if needed.is_none() {
            folder.delete_derived(INHERITED_COMMIT)?;
        }
        Ok(needed)
    }

    pub(super) fn write(self, folder: &Folder) -> io::Result<()> {
        let text = format!("{} {} {}\n", self.committed_in, self.offset, self.written_in);
        let path = folder.path.join(INHERITED_COMMIT);
        folder.changed(replace_file_unsynced(&**folder.files.disk(), &path, text.as_bytes()))
    }
}

impl Log {
    /// Notes that the leader of `epoch` commits the records of earlier ones before `end`.
    pub fn commit_inherited(&mut self, epoch: LeaderEpoch, end: Offset) {
        let offset = end + -1;
        let Some(written_in) = self.epochs().epoch_for_offset(offset) else { return };
        let commit =
            self.inherited.insert(InheritedCommit { committed_in: epoch, offset, written_in });
        if let Err(error) = commit.write(&self.folder) {
            tracing::warn!(dir = %self.folder.path.display(), %error, "cannot write {INHERITED_COMMIT}");
        }
    }

    /// The newest epoch by which this log may win. One without records counts only if the log was
    /// committed in it, and is not empty: then no other log could show that it continues this one.
    pub fn confirmed_epoch(&self) -> LeaderEpoch {
        let (epochs, end) = (self.epochs(), self.log_end);
        let is_committed = self.log_start < end && self.marks.high_watermark() >= end;
        let used = epochs.entries().iter().rev().find(|it| {
            it.epoch != self.unconfirmed_epoch && (it.start_offset < end || is_committed)
        });
        let inherited = self.inherited.filter(|it| {
            it.offset < end && epochs.epoch_for_offset(it.offset) == Some(it.written_in)
        });
        let newest = used.map(|it| it.epoch).max(inherited.map(|it| it.committed_in));
        newest.unwrap_or(LeaderEpoch::NONE)
    }
}
