//! The errors of a log, and the state of its log directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_system::sys::disk::is_transient;
use ottla_types::{Offset, SortedMap, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Why an operation on a log fails.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Reading or writing failed, and the log directory is offline from now on; unless only
    /// descriptors or memory were exhausted, or a file was held, and nothing was left incomplete; or
    /// deleted files stay.
    #[error("{path}: {source}")]
    Storage {
        /// The log's directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A file has invalid contents.
    #[error("{path}: {source}")]
    Corrupt {
        /// The log's directory.
        path: PathBuf,
        /// Their position and the error.
        source: io::Error,
    },
    /// The log directory has failed before.
    #[error("{path}: log directory is offline")]
    Offline {
        /// The log's directory.
        path: PathBuf,
    },
    /// A job or request has outlived its log. The disk has not failed.
    #[error("{path}: the log was deleted, moved or closed")]
    Retired {
        /// The log's former directory.
        path: PathBuf,
    },
    /// The log cannot have its directory, mostly because another has it for now. The disk has not failed.
    #[error("{path}: {reason}")]
    NameTaken {
        /// The log's directory.
        path: PathBuf,
        /// What is in the way.
        reason: String,
    },
    /// The directory belongs to another topic of the same name.
    #[error("{path}: holds topic id {found}, expected {expected}")]
    InconsistentTopicId {
        /// The log's directory.
        path: PathBuf,
        /// The expected id.
        expected: TopicId,
        /// The id in `partition.metadata`.
        found: TopicId,
    },
}

impl LogError {
    /// True if a job just skips the log: it is no longer used, or the failure of its directory was
    /// reported when it happened.
    pub fn is_out_of_use(&self) -> bool {
        matches!(self, Self::Retired { .. } | Self::Offline { .. })
    }

    /// True if a retry can succeed, because a resource was exhausted or a file was held.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Storage { source, .. } if is_transient(source))
    }
}

/// Why a read fails.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is before the start or after the end of the log.
    #[error("offset {offset} is not within {log_start}..={log_end}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// First that can be read.
        log_start: Offset,
        /// The offset of the next record.
        log_end: Offset,
    },
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Whether a log directory is usable. All logs in it share this: the first failed read or write
/// takes it offline for all of them, until the broker restarts.
#[derive(Default)]
pub struct DirectoryHealth {
    offline: AtomicBool,
    failure: Mutex<Failure>,
    /// How often damage was found in each log.
    damage_found: Mutex<SortedMap<PathBuf, u64>>,
    repairs: OnceLock<Arc<Notify>>,
    flushes: OnceLock<Arc<Notify>>,
}

#[derive(Default)]
struct Failure {
    first: Option<String>,
    listeners: Vec<Box<FailureListener>>,
}

/// Called with the first error.
pub type FailureListener = dyn Fn(&str) + Send + Sync;

impl std::fmt::Debug for DirectoryHealth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DirectoryHealth").field("failure", &self.first_failure()).finish()
    }
}

impl DirectoryHealth {
    /// A usable directory.
    pub fn sound() -> Arc<Self> {
        Arc::default()
    }

    /// False after a failure.
    pub fn is_online(&self) -> bool {
        !self.offline.load(Ordering::Acquire)
    }

    /// Records a failure; only the first one counts.
    pub fn fail(&self, path: &Path, error: &io::Error) {
        if self.offline.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::error!(path = %path.display(), %error, "log directory failed");
        let reason = format!("{}: {error}", path.display());
        let listeners = {
            let mut failure = self.failure.lock();
            failure.first = Some(reason.clone());
            std::mem::take(&mut failure.listeners)
        };
        listeners.iter().for_each(|listener| listener(&reason));
    }

    /// Calls `listener` when the directory fails, or at once if it has.
    pub fn on_failure(&self, listener: Box<FailureListener>) {
        let mut failure = self.failure.lock();
        match failure.first.clone() {
            Some(reason) => {
                drop(failure);
                listener(&reason);
            }
            None => failure.listeners.push(listener),
        }
    }

    /// The first error.
    pub fn first_failure(&self) -> Option<String> {
        self.failure.lock().first.clone()
    }

    /// Logs and counts damage in the log at `path`. It does not take the directory offline.
    pub fn note_damage(&self, path: &Path, what: impl std::fmt::Display) {
        tracing::error!("Damage in {}: {what}", path.display());
        *self.damage_found.lock().entry(path.to_owned()).or_default() += 1;
    }

    /// How often damage was found since the start.
    pub fn damage_found(&self) -> u64 {
        self.damage_found.lock().values().sum()
    }

    /// The same by the path of the log, or of the directory for its own files.
    pub fn damage_by_path(&self) -> SortedMap<PathBuf, u64> {
        self.damage_found.lock().clone()
    }

    /// From now on `wanted` is notified when a log needs a repair or a check.
    pub fn report_repairs(&self, wanted: &Arc<Notify>) {
        self.repairs.get_or_init(|| Arc::clone(wanted));
    }

    /// Wakes whoever repairs logs.
    pub fn request_repair(&self) {
        self.repairs.get().into_iter().for_each(|wanted| wanted.notify_one());
    }

    /// From now on `wanted` is notified when a log should be synced soon.
    pub fn report_flushes(&self, wanted: &Arc<Notify>) {
        self.flushes.get_or_init(|| Arc::clone(wanted));
    }

    pub(super) fn request_flush(&self) {
        self.flushes.get().into_iter().for_each(|wanted| wanted.notify_one());
    }

    /// For tests: the disk works again.
    #[cfg(test)]
    pub fn repaired(&self) {
        self.offline.store(false, Ordering::Release);
    }

    /// Converts an error in `path`, the directory of a log. An error of the disk takes the log
    /// directory offline. If descriptors are exhausted, for example by very many connections, a
    /// retry can succeed.
    pub fn explain(&self, path: &Path, source: io::Error) -> LogError {
        let path = path.to_owned();
        if source.kind() == io::ErrorKind::InvalidData {
            return LogError::Corrupt { path, source };
        }
        if !is_transient(&source) {
            self.fail(&path, &source);
        }
        LogError::Storage { path, source }
    }
}
