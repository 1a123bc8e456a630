//! Reads `log-start-offset-checkpoint`, and believes no entry on its word alone.
//!
//! The file has no checksum. A number that is too high would delete records, and when that replica
//! leads, those of all others. So a copy is written first. Kafka and earlier versions do not update
//! the copy; what they have written is confirmed by the first entry of `leader-epoch-checkpoint`,
//! which follows the log start. Without a copy, the file is believed, as in Kafka.

use std::io;
use std::path::Path;

use ottla_system::sys::disk::Disk;
use ottla_types::{Offset, TopicPartition};

use super::directory::{Offsets, read_offsets};
use crate::log::file_names::{LOG_START_CHECKPOINT, LOG_START_COPY};
use crate::log::stored_epochs_start;

/// Lowers the `starts` of a log directory to what another file confirms. Returns the logs whose start
/// was lowered, each with a message.
pub(super) fn confirm(
    disk: &dyn Disk,
    dir: &Path,
    starts: &mut Offsets,
) -> io::Result<Vec<(TopicPartition, String)>> {
    let copy = match (!starts.is_empty()).then(|| read_offsets(disk, dir, LOG_START_COPY)) {
        Some(Ok(Some(copy))) => copy,
        Some(Err(error)) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
        _ => return Ok(Vec::new()),
    };
    let mut lowered = Vec::new();
    for (name, start) in starts {
        let copied = copy.get(name).copied().unwrap_or(Offset::ZERO);
        let folder = dir.join(name.to_string());
        if copied >= *start || !disk.exists(&folder) {
            continue;
        }
        let confirmed = stored_epochs_start(disk, &folder)?.map_or(copied, |it| it.max(copied));
        if confirmed < *start {
            let message = format!(
                "{LOG_START_CHECKPOINT}: no other file confirms that {name} starts at offset \
                 {start}, so its records from offset {confirmed} on are kept"
            );
            lowered.push((name.clone(), message));
            *start = confirmed;
        }
    }
    Ok(lowered)
}
