//! Failures of log directories. The partitions in a failed directory go offline; the broker stops
//! when its last directory fails, or the one with the metadata log.

use std::slice;
use std::sync::Arc;

use ottla_metadata::cluster::records::level;
use ottla_metadata::controller::Controller;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::watch;
use ottla_types::DirectoryId;
use tracing::error;

use super::full_disk;

/// The first fatal failure. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Failure {
    reason: watch::Sender<Option<String>>,
    directories: watch::Sender<Vec<DirectoryId>>,
}

impl Failure {
    /// No failure yet.
    pub fn new() -> Self {
        Self { reason: watch::Sender::new(None), directories: watch::Sender::new(Vec::new()) }
    }

    /// Reports a fatal failure; only the first one counts.
    pub fn report(&self, reason: String) {
        self.reason.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(reason);
            is_first
        });
    }

    /// Waits for a fatal failure.
    pub async fn happens(&self) -> String {
        let mut reason = self.reason.subscribe();
        let failed = reason.wait_for(Option::is_some).await;
        failed.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Log directories that have failed, for reports to the controller.
    pub fn directories(&self) -> watch::Receiver<Vec<DirectoryId>> {
        self.directories.subscribe()
    }

    /// Makes the failure of any directory fatal while the metadata cannot say which replicas it had.
    /// The broker would go on leading them.
    pub async fn require_known_directories(self, controller: Controller) {
        let _ = self.directories().wait_for(|failed| !failed.is_empty()).await;
        if controller.image().metadata_version() < level::DIRECTORY_ASSIGNMENT {
            let reason = "a log directory has failed, and with a metadata.version before 3.7-IV2 \
                          a broker needs all of them";
            self.report(reason.to_owned());
        }
    }

    /// Observes the directories of `store`.
    pub fn watch(&self, store: &Arc<LogStore>) {
        let (failure, disk) = (self.clone(), Arc::clone(store.disk()));
        store.on_failure(move |directory| {
            let path = directory.path.display();
            let mut reason = directory.reason.clone();
            // A fatal failure is explained once, by the code that ends the broker.
            if !directory.fatal {
                reason = full_disk::explain(reason, &*disk, slice::from_ref(&directory.path));
            }
            error!("Stopping serving logs in dir {path}: {reason}");
            failure.directories.send_modify(|failed| failed.push(directory.id));
            if directory.fatal {
                failure.report(format!("log directory {path} has failed: {}", directory.reason));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_failure_is_kept() {
        let failure = Failure::new();
        failure.report("one".to_owned());
        failure.report("two".to_owned());
        assert_eq!(failure.happens().await, "one");
    }
}
