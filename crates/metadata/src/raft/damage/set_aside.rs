//! Leaves only sound files in the folder, and keeps the others as `NAME.damaged`.
//!
//! While a node lacks records, an empty file `OFFSET-EPOCH.repair` names the former end of its log.
//! It is durable before the log is cut, and after a crash at any step the next start finds the rest
//! of the damage. Kafka ignores both kinds of name.

use std::io;
use std::path::Path;

use ottla_storage::log::file_names::FileKind;
use ottla_system::sys::disk::{Disk, Entry, Open};
use ottla_system::sys::removal::{Finding, Order, copy, copy_aside, damaged_name, set_aside};
use ottla_types::{LeaderEpoch, Offset};
use tracing::error;

use super::segments::{self, Place};
use super::{Examination, NewStart, WITHOUT_LEADER};
use crate::raft::node::Position;
use crate::raft::sync_mark::{SyncMark, live_files};

const REPAIR: &str = ".repair";

impl Examination {
    /// Logs the damage and sets it aside. The log must not be open.
    pub(in crate::raft) fn set_aside(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.findings.is_empty() && self.new_start.is_none() {
            return Ok(());
        }
        self.report();
        let dir = &self.dir;
        if let Some(loss) = self.loss {
            begin_repair(disk, dir, loss.former)?;
            SyncMark::find(&disk.list(dir)?).lower(disk, dir, Offset::ZERO)?;
            loss.place.map_or(Ok(()), |place| cut_end(disk, dir, place))?;
        }
        if let Some(start) = self.new_start {
            cut_start(disk, dir, start)?;
        }
        self.files.iter().try_for_each(|name| rename_aside(disk, dir, name))?;
        disk.sync_dir(dir)
    }

    fn report(&self) {
        let findings = self.findings.join("; ");
        match self.loss {
            Some(loss) => error!(
                "The metadata log is damaged: {findings}. The files are kept as *.damaged, and this \
                 node fetches the log again from offset {}. Until it has caught up, it does not \
                 lead, and votes for no log that is shorter than its own was. {WITHOUT_LEADER}",
                loss.offset
            ),
            None if findings.is_empty() => {}
            None => error!(
                "The metadata log is damaged: {findings}. The files are kept as *.damaged. No \
                 metadata are lost, because the other files have all of them"
            ),
        }
    }
}

/// Notes durably that the node lacks records of a log that ended at this position.
pub(in crate::raft) fn begin_repair(
    disk: &dyn Disk,
    dir: &Path,
    (epoch, end): Position,
) -> io::Result<()> {
    let marker = dir.join(format!("{:020}-{:010}{REPAIR}", end.0, epoch.0));
    disk.open(&marker, Open::Create)?.sync()?;
    disk.sync_dir(dir)
}

/// Where the log ended before it was cut, if it has not caught up since.
pub(in crate::raft) fn repair_in_progress(entries: &[Entry]) -> Option<Position> {
    let position = |entry: &Entry| {
        let (end, epoch) = entry.name.strip_suffix(REPAIR)?.split_once('-')?;
        Some((LeaderEpoch(epoch.parse().ok()?), Offset(end.parse().ok()?)))
    };
    entries.iter().filter_map(position).max()
}

/// The node has caught up.
pub(in crate::raft) fn end_repair(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for entry in disk.list(dir)?.iter().filter(|entry| entry.name.ends_with(REPAIR)) {
        disk.delete_file(&dir.join(&entry.name), Order::Derived)?;
    }
    disk.sync_dir(dir)
}

/// Sets aside all from `place` on.
fn cut_end(disk: &dyn Disk, dir: &Path, place: Place) -> io::Result<()> {
    let segments = live_files(&disk.list(dir)?, FileKind::Log);
    for segment in segments.into_iter().rev() {
        let name = segments::name(segment);
        if (Place { segment, position: 0 }) >= place {
            rename_aside(disk, dir, &name)?;
        } else if segment == place.segment {
            let path = dir.join(&name);
            let file = disk.open(&path, Open::Write)?;
            if file.len()? > place.position {
                copy_aside(disk, &path, 0..u64::MAX, &damaged_name(disk, &path), Finding::Damage)?;
                disk.sync_dir(dir)?;
                file.resize(place.position, Order::SetAside)?;
                file.sync()?;
            }
        }
    }
    Ok(())
}

/// Sets aside all before the new start. A segment that it divides is copied from there on.
fn cut_start(disk: &dyn Disk, dir: &Path, start: NewStart) -> io::Result<()> {
    let mut first = Offset(i64::MAX);
    if let NewStart::At(Place { segment, position }, base) = start {
        first = base;
        if position > 0 {
            let name = segments::name(base);
            let partial = dir.join(format!("{name}.tmp"));
            copy(disk, &dir.join(segments::name(segment)), position..u64::MAX, &partial)?;
            disk.rename(&partial, &dir.join(name))?;
            disk.sync_dir(dir)?;
        }
    }
    let segments = live_files(&disk.list(dir)?, FileKind::Log);
    let mut earlier = segments.into_iter().filter(|segment| *segment < first);
    earlier.try_for_each(|segment| rename_aside(disk, dir, &segments::name(segment)))
}

fn rename_aside(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<()> {
    let path = dir.join(name);
    set_aside(disk, &path, &damaged_name(disk, &path), Finding::Damage)
}
