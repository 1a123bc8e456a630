//! Remembers which replicas may have lost unsynced records without a sign.
//!
//! A killed process leaves its writes in the page cache, and a clean stop syncs them. Only after an
//! unclean stop in another boot of the computer can they be gone. Such a replica is *in doubt* until
//! it is in sync again, however often the broker restarts meanwhile. What is not known counts as doubt.
//!
//! Each log directory has a file with the boot of the last process, and the replicas in doubt.

use std::io;

use ottla_system::sys::disk::{read_small_file, replace_file, replace_file_unsynced};
use ottla_types::{SortedSet, TopicPartition};
use serde::{Deserialize, Serialize};

use super::LogStore;
use super::directory::{LogDirectory, SIZE_LIMIT};
use crate::log::file_names::LAST_BOOT;

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Note {
    boot_id: Option<String>,
    in_doubt: Vec<String>,
}

/// The boot of this process, and the replicas that are still in doubt.
#[derive(Debug)]
pub(super) struct Boot {
    id: Option<String>,
    in_doubt: SortedSet<TopicPartition>,
}

impl Boot {
    fn note(&self) -> Note {
        let in_doubt = self.in_doubt.iter().map(ToString::to_string).collect();
        Note { boot_id: self.id.clone(), in_doubt }
    }
}

impl LogStore {
    /// Notes the start of a broker, and returns those of its `replicas` that are in doubt. Call it
    /// before any record is appended. `is_clean` tells whether the previous process stopped cleanly.
    pub fn note_boot(
        &self,
        id: Option<String>,
        is_clean: bool,
        mut replicas: Vec<TopicPartition>,
    ) -> Vec<TopicPartition> {
        let found: Vec<_> = self.online().map(|it| (it, self.read_boot(it))).collect();
        let has_kept_writes = found.iter().all(|(_, note)| match note {
            Ok(Some(note)) => is_clean || id.is_some() && note.boot_id == id,
            // Kafka and earlier releases write no such file.
            Ok(None) => is_clean,
            Err(_) => false,
        });
        if has_kept_writes {
            let notes = found.iter().filter_map(|(_, note)| note.as_ref().ok()?.as_ref());
            let listed: SortedSet<_> = notes.flat_map(|note| note.in_doubt.clone()).collect();
            replicas.retain(|name| !listed.is_empty() && listed.contains(&name.to_string()));
        }
        let boot = Boot { id, in_doubt: replicas.iter().cloned().collect() };
        let note = boot.note();
        for (directory, old) in found {
            let is_stored = old.is_ok_and(|old| old.as_ref() == Some(&note));
            if !is_stored && !self.write_boot(directory, &note) && !replicas.is_empty() {
                // The old file and a clean stop would end the doubt.
                directory.not_clean();
            }
        }
        *self.boot.lock() = Some(boot);
        replicas
    }

    /// Ends the doubt about replicas that lead, or have caught up with a leader. Waits for the disk.
    pub fn note_in_sync(&self, replicas: &[TopicPartition]) {
        let note = self.boot.lock().as_mut().map(|boot| {
            for name in replicas {
                boot.in_doubt.remove(name);
            }
            boot.note()
        });
        let Some(note) = note else { return };
        for directory in self.online() {
            // An old file only doubts too much.
            self.write_boot(directory, &note);
        }
    }

    /// True if no power failure can have taken records from a replica since it was last in sync.
    pub fn has_kept_unsynced_records(&self, name: &TopicPartition) -> bool {
        self.boot.lock().as_ref().is_some_and(|boot| !boot.in_doubt.contains(name))
    }

    fn read_boot(&self, directory: &LogDirectory) -> io::Result<Option<Note>> {
        let bytes = read_small_file(&**self.disk(), &directory.path().join(LAST_BOOT), SIZE_LIMIT)?;
        Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
    }

    /// Returns false after an error. That leaves the directory online, so that a full disk is readable.
    fn write_boot(&self, directory: &LogDirectory, note: &Note) -> bool {
        // Only doubt must be durable, so the usual start needs no sync.
        let replace = if note.in_doubt.is_empty() { replace_file_unsynced } else { replace_file };
        let path = directory.path().join(LAST_BOOT);
        let text = serde_json::to_vec(note).map_err(io::Error::from);
        let written = text.and_then(|text| replace(&**self.disk(), &path, &text));
        written
            .inspect_err(|error| tracing::warn!("Cannot write {}: {error}", path.display()))
            .is_ok()
    }
}
