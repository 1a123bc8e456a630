//! The newest leader epoch by which a log may win a comparison of lost replicas.
//!
//! A leader can commit records of an earlier epoch, and crash before it commits any of its own. A replica
//! that has diverged may then end in a newer epoch than the committed records (figure 8 of the Raft paper).
//! So that leader notes the commit in a file, on one line: its epoch, the offset of the last of these
//! records, the epoch of that record, and a checksum, which may be absent. The file is not synced.
//!
//! It counts while the log has that record, or is empty and begins right after it. So a log that deletes its
//! last record writes the file too, as a snapshot in Raft keeps the term of its last entry.

use std::io;

use super::damage::check::unless_damaged;
use super::epochs::Epochs;
use super::files::Folder;
use super::{Log, LogKind, side_files};
use crate::records::crc::crc32c;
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
            let commit = Self {
                committed_in: LeaderEpoch(words.next()?.parse().ok()?),
                offset: Offset(words.next()?.parse().ok()?),
                written_in: LeaderEpoch(words.next()?.parse().ok()?),
            };
            (words.next().is_none() || text == commit.line()).then_some(commit)
        });
        if parsed.is_none() {
            tracing::warn!(dir = %folder.path.display(), "removing {INHERITED_COMMIT}, which is unreadable");
        }
        let committed = log.epochs().epoch_for_offset(log.marks.high_watermark() + -1);
        let needed = parsed.filter(|it| committed < Some(it.committed_in));
        if needed.is_none() {
            folder.delete_derived(INHERITED_COMMIT)?;
        }
        Ok(needed)
    }

    fn line(self) -> String {
        let fields = format!("{} {} {}", self.committed_in, self.offset, self.written_in);
        format!("{fields} crc={:08x}\n", crc32c(fields.as_bytes()))
    }

    pub(super) fn write(self, folder: &Folder) -> io::Result<()> {
        let text = self.line();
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

    /// Must be called before the last record is deleted. Without its epoch, the log would lose against any
    /// longer one that has diverged, and win against any shorter one.
    pub(super) fn note_last_record(&mut self) {
        let written_in = self.epochs().epoch_for_offset(self.log_end + -1);
        if self.kind == LogKind::Partition
            && let Some(epoch) = written_in.filter(|it| *it != self.unconfirmed_epoch)
        {
            let newest = self.valid_note().map_or(epoch, |it| it.committed_in.max(epoch));
            self.commit_inherited(newest, self.log_end);
        }
    }

    fn valid_note(&self) -> Option<InheritedCommit> {
        self.inherited.filter(|it| match self.log_start < self.log_end {
            true => {
                it.offset < self.log_end
                    && self.epochs().epoch_for_offset(it.offset) == Some(it.written_in)
            }
            false => it.offset == self.log_end + -1,
        })
    }

    /// The epochs that show whether another log continues this one. An empty log has that of its last record.
    pub fn compared_epochs(&self) -> Epochs {
        let mut epochs = self.epochs().clone();
        if let Some(last) = self.valid_note().filter(|_| self.log_start == self.log_end) {
            epochs.assign(last.written_in, last.offset);
        }
        epochs
    }

    /// The newest epoch by which this log may win. One without records counts only if the log was
    /// committed in it, and is not empty: then other logs may be unable to show that they continue this one.
    pub fn confirmed_epoch(&self) -> LeaderEpoch {
        let (epochs, end) = (self.epochs(), self.log_end);
        let is_committed = self.log_start < end && self.marks.high_watermark() >= end;
        let used = epochs.entries().iter().rev().find(|it| {
            it.epoch != self.unconfirmed_epoch && (it.start_offset < end || is_committed)
        });
        let newest = used.map(|it| it.epoch).max(self.valid_note().map(|it| it.committed_in));
        newest.unwrap_or(LeaderEpoch::NONE)
    }
}
