//! Writes the bootstrap snapshot of a new metadata directory.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_storage::log::file_names::METADATA_LOG;
use ottla_system::sys::disk::Disk;
use ottla_types::Timestamp;

use super::snapshot_file::{SnapshotError, SnapshotWriter};
use super::snapshots::SnapshotId;
use super::voters::VoterSet;

/// The contents of a new metadata directory.
#[derive(Clone, Debug)]
pub struct FormatRequest<'a> {
    /// Values of the records that the first leader writes to the log.
    pub records: &'a [Bytes],
    /// The first voters; `None` if the configuration has them (`controller.quorum.voters`), or this
    /// node will join later.
    pub voters: Option<&'a VoterSet>,
    /// Level of `kraft.version`: 1 if log and snapshots contain the voters.
    pub kraft_version: i16,
    /// The current time.
    pub now: Timestamp,
}

/// Writes the bootstrap snapshot to the log directory `directory`, which is created if needed. An
/// existing snapshot is replaced.
pub fn format(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    request: &FormatRequest<'_>,
) -> Result<(), SnapshotError> {
    let dir = directory.join(METADATA_LOG);
    let failed = |source| SnapshotError::Disk { path: dir.clone(), source };
    disk.create_dir_all(&dir).map_err(failed)?;
    let FormatRequest { records, voters, kraft_version, now } = *request;
    let mut writer = SnapshotWriter::create(
        disk,
        &dir,
        SnapshotId::BOOTSTRAP,
        (now, now),
        (kraft_version, voters),
    )?;
    for record in records {
        writer.append(record.clone())?;
    }
    writer.finish()?;
    disk.sync_dir(directory).map_err(failed)
}
