//! Checks the logs in a log directory of a stopped node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::disk::Disk;
use ottla_types::{Offset, Sort as _};

use super::directory::{Offsets, read_offsets};
use crate::log::damage::offline::{Checkpointed, OfflineReport, check_folder};
use crate::log::file_names::{
    CLEAN_SHUTDOWN, CLEANER_CHECKPOINT, DirectoryState, HIGH_WATERMARK_CHECKPOINT, LOCK,
    LOG_START_CHECKPOINT, METADATA_LOG, PartitionDirectory, RECOVERY_POINT_CHECKPOINT,
};
use crate::log::files::OpenFiles;

/// Enough for the files of one segment and its copy.
const OPEN_FILES: usize = 8;

/// Checks the partitions in `path` whose names are `wanted`, as [`check_folder`] does. Findings begin
/// with their folder.
///
/// # Errors
/// `WouldBlock` if a node uses the directory.
pub fn verify(
    disk: &Arc<dyn Disk>,
    path: &Path,
    wanted: &dyn Fn(&str) -> bool,
    discards: bool,
) -> io::Result<OfflineReport> {
    let _lock = match disk.lock(&path.join(LOCK)) {
        Err(error) if discards || error.kind() == io::ErrorKind::WouldBlock => return Err(error),
        // A backup can be mounted read-only.
        locked => locked.ok(),
    };
    let mut all = OfflineReport::default();
    let mut read = |name| match read_offsets(&**disk, path, name) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            all.findings.push(format!("{}: {error}", path.display()));
            Ok(Offsets::default())
        }
        other => other.map(Option::unwrap_or_default),
    };
    let (synced, mut starts) = (read(RECOVERY_POINT_CHECKPOINT)?, read(LOG_START_CHECKPOINT)?);
    let (cleaned, _) = (read(CLEANER_CHECKPOINT)?, read(HIGH_WATERMARK_CHECKPOINT)?);
    let lowered = super::log_starts::confirm(&**disk, path, &mut starts)?;
    all.findings.extend(lowered.iter().map(|(_, it)| format!("{}: {it}", path.display())));
    let is_clean = disk.exists(&path.join(CLEAN_SHUTDOWN));
    let files = OpenFiles::new(Arc::clone(disk), OPEN_FILES);
    let mut entries = disk.list(path)?;
    entries.retain(|entry| wanted(&entry.name));
    entries.order_by(|a, b| a.name.cmp(&b.name));
    for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != METADATA_LOG) {
        let Some(PartitionDirectory { partition, state: DirectoryState::Current }) =
            PartitionDirectory::parse(&entry.name)
        else {
            continue;
        };
        let offset = |offsets: &Offsets| offsets.get(&partition).copied().unwrap_or(Offset::ZERO);
        let known = Checkpointed {
            synced: offset(&synced),
            is_clean,
            log_start: offset(&starts),
            cleaned_to: offset(&cleaned),
        };
        let folder = path.join(&entry.name);
        let report = check_folder(&files, &folder, known, discards)?;
        all.segments += report.segments;
        all.bytes += report.bytes;
        all.findings.extend(report.findings.iter().map(|it| format!("{}/{it}", folder.display())));
    }
    Ok(all)
}
