//! Gaps between segments that are known to be no damage: those that no replica could fill, and those
//! of compaction. `cleaner-offset-checkpoint` is written later, and operators delete it or move a folder
//! away from it. The file has a range of offsets on each line, and exists only while there are any.

use std::io;
use std::ops::Range;

use ottla_system::sys::disk::{replace_file, replace_file_unsynced};
use ottla_types::Offset;

use super::Damage;
use super::check::unless_damaged;
use crate::log::file_names::{FileKind, Phase, SegmentFile};
use crate::log::files::Folder;
use crate::log::loading::segment_files;
use crate::log::side_files::read_text;
use crate::log::{Log, LogError};

/// The name of the file, which Kafka ignores.
pub(crate) const GAP_CHECKPOINT: &str = "gap-checkpoint";

/// The ranges; see the module.
#[derive(Clone, Debug, Default)]
pub struct KnownGaps(Box<[Range<Offset>]>);

impl KnownGaps {
    /// Lines that cannot be understood are left out, so that their gaps are examined again.
    pub(in crate::log) fn read(folder: &Folder) -> io::Result<Self> {
        let text = unless_damaged(read_text(folder, GAP_CHECKPOINT))?.flatten().unwrap_or_default();
        let range = |line: &str| {
            let (start, end) = line.split_once(' ')?;
            Some(Offset(start.parse().ok()?)..Offset(end.parse().ok()?))
        };
        Ok(Self(text.lines().filter_map(range).collect()))
    }

    /// The offsets of a gap after the segment at `base` that may be damage. They are none before the
    /// log start, where the log is compacted, or if no segment at `base` could have reached its end.
    pub(in crate::log) fn unexplained(
        &self,
        base: Offset,
        gap: Range<Offset>,
        log_start: Offset,
        cleaned_to: Offset,
    ) -> Option<Range<Offset>> {
        let gap = gap.start.max(cleaned_to)..gap.end;
        let is_explained = gap.end <= log_start.max(cleaned_to)
            || gap.end - base > i64::from(i32::MAX)
            || self.explain(&gap);
        (!is_explained).then_some(gap)
    }

    fn explain(&self, gap: &Range<Offset>) -> bool {
        self.0.iter().any(|known| known.start <= gap.start && gap.end <= known.end)
    }

    /// The offset before which any gap is known, given that it is so before `cleaned_to`.
    pub(in crate::log) fn cleaned_to(&self, cleaned_to: Offset) -> Offset {
        let from_start = self.0.iter().filter(|known| known.start <= Offset::ZERO);
        from_start.map(|known| known.end).fold(cleaned_to, Offset::max)
    }

    /// The end of the last gap that no replica could fill. The range from offset 0 is that of compaction.
    pub(in crate::log) fn lost_end(&self) -> Option<Offset> {
        self.0.iter().filter(|known| known.start > Offset::ZERO).map(|known| known.end).max()
    }

    /// For a copy of the log. The file is not synced: without it, gaps are only examined again.
    pub(in crate::log) fn copy_to(&self, folder: &Folder) -> io::Result<()> {
        let (disk, path) = (&**folder.files.disk(), folder.path.join(GAP_CHECKPOINT));
        if self.0.is_empty() {
            Ok(())
        } else {
            replace_file_unsynced(disk, &path, text(&self.0).as_bytes())
        }
    }

    /// Adds a range durably.
    pub(in crate::log) fn add(&mut self, folder: &Folder, gap: Range<Offset>) -> io::Result<()> {
        if self.explain(&gap) {
            return Ok(());
        }
        let others = self.0.iter().filter(|known| known.start < gap.start || gap.end < known.end);
        self.replace(folder, others.cloned().chain([gap.clone()]).collect())
    }

    /// For a log that is truncated at `end`.
    pub(in crate::log) fn before(&self, end: Offset) -> Box<[Range<Offset>]> {
        self.0.iter().filter(|it| it.start < end).map(|it| it.start..it.end.min(end)).collect()
    }

    pub(in crate::log) fn replace(
        &mut self,
        folder: &Folder,
        all: Box<[Range<Offset>]>,
    ) -> io::Result<()> {
        if all == self.0 {
            return Ok(());
        }
        let (disk, path) = (&**folder.files.disk(), folder.path.join(GAP_CHECKPOINT));
        if !all.is_empty() {
            replace_file(disk, &path, text(&all).as_bytes())?;
        } else {
            folder.delete_derived(GAP_CHECKPOINT)?;
        }
        self.0 = all;
        Ok(())
    }
}

fn text(all: &[Range<Offset>]) -> String {
    all.iter().map(|gap| format!("{} {}\n", gap.start, gap.end)).collect()
}

/// The index files for these base offsets.
pub(super) fn indexes(folder: &Folder, bases: &Range<Offset>) -> io::Result<Vec<SegmentFile>> {
    let files = segment_files(&folder.files.disk().list(&folder.path)?).into_keys();
    let indexes = files.filter(|it| !matches!(it.kind, FileKind::Log | FileKind::ProducerSnapshot));
    Ok(indexes.filter(|it| it.phase == Phase::Live && bases.contains(&it.offset)).collect())
}

impl Log {
    /// Before a compaction up to `end`.
    pub fn expect_gaps_before(&mut self, end: Offset) -> Result<(), LogError> {
        self.check_online()?;
        self.gaps.add(&self.folder, Offset::ZERO..end).map_err(|error| self.explain(error))
    }

    /// Notes a gap where only the indexes of the segment at `base` are left. In a compacted log nothing
    /// else shows it, so they stay until it is filled or accepted.
    pub(in crate::log) fn note_missing_segment(&mut self, base: Offset) -> io::Result<()> {
        let before =
            self.segments_from(base).next().filter(|(it, _)| it.base() != self.active.base());
        let before = before.filter(|(it, _)| {
            it.read_next_offset().is_ok_and(|next| it.base() < base && next <= base)
        });
        let Some((segment, end)) = before.filter(|(_, end)| *end > self.log_start) else {
            return self.remove_orphans(base..base + 1, false);
        };
        if segment.holes().any(|hole| hole.offsets.contains(&base)) {
            return Ok(());
        }
        let gap = Damage::gap(segment, base..end);
        if !self.is_loss(&gap) {
            tracing::error!("Damage in {}: {gap}", self.folder.path.display());
        }
        self.add_damage(gap.base, vec![gap]);
        Ok(())
    }

    /// Removes the indexes of missing segments with these base offsets. If the segments there are
    /// `all_new`, they have none of their own yet.
    pub(super) fn remove_orphans(&self, bases: Range<Offset>, all_new: bool) -> io::Result<()> {
        for file in indexes(&self.folder, &bases)? {
            if all_new || self.segment(file.offset).is_none() {
                self.folder.delete_derived(&file.name())?;
            }
        }
        Ok(())
    }

    /// Gaps before this offset can come from compaction.
    pub fn compacted_before(&self) -> Offset {
        self.gaps.cleaned_to(self.marks.cleaned_to().unwrap_or(Offset::ZERO))
    }

    /// True if its replicas can differ, because each compacts for itself.
    pub fn may_be_compacted(&self) -> bool {
        self.config.cleanup_policy.compact || self.compacted_before() > self.log_start
    }
}
