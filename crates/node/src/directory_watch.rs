//! Notices that a directory of a running node was deleted or moved.
//!
//! Appends to open files go on succeeding, so the node would acknowledge records that nobody can find. The
//! watch has a thread of its own, because the background thread can be busy for minutes.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_storage::log_manager::LogStore;
use ottla_system::sys::thread::{self, Priority};
use tokio::sync::Notify;

use super::StartError;

/// With its stop, a broker is gone well within a second, and within the wait of the next one for its ports.
const INTERVAL: Duration = Duration::from_millis(250);

/// Watches until it is dropped.
#[derive(Debug)]
pub struct DirectoryWatch {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
    metadata_lost: Arc<Notify>,
}

impl DirectoryWatch {
    /// Starts to take lost directories offline. That ends the node if one has the metadata log.
    pub fn start(store: Arc<LogStore>) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let metadata_lost = Arc::new(Notify::new());
        let lost = Arc::clone(&metadata_lost);
        let thread = thread::spawn("directories", Priority::Normal, move || {
            while stopped.recv_timeout(INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                if store.check_directories().is_err() {
                    return lost.notify_one();
                }
            }
        })?;
        Ok(Self { stop, thread: Some(thread), metadata_lost })
    }

    /// Ends a part of the start if the metadata directory is lost, which a node that waits for its quorum
    /// would not notice.
    pub async fn unless_lost<T>(
        &self,
        start: impl Future<Output = Result<T, StartError>>,
    ) -> Result<T, StartError> {
        tokio::select! {
            result = start => result,
            () = self.metadata_lost.notified() => {
                Err(StartError::Storage("the metadata directory has been deleted or moved".to_owned()))
            }
        }
    }
}

impl Drop for DirectoryWatch {
    /// The thread keeps the directories locked, and the next node in this process may start at once.
    fn drop(&mut self) {
        let _ = self.stop.send(());
        self.thread.take().map(JoinHandle::join);
    }
}
