//! The thread that compacts logs, one after another (`log.cleaner.*`).

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::info;

use crate::config::topic::cleaner_limits;
use crate::config::{RuntimeConfig, keys};
use crate::log::compaction::cleaner::Pace;
use crate::log_manager::LogStore;
use crate::sys::clock::{Clock, within};
use crate::sys::tasks::DiskTask;
use crate::sys::thread::Priority;

/// Period over which a rate of bytes is measured, as in Kafka.
const RATE_PERIOD: Duration = Duration::from_millis(300);

/// The task that compacts logs.
#[derive(Debug)]
pub struct LogCleaner {
    /// Ends its rest between two logs.
    stop: oneshot::Sender<()>,
    /// Ends what it does in a log.
    stop_cleaning: mpsc::Sender<()>,
    task: DiskTask,
}

impl LogCleaner {
    /// Starts the thread; `None` when `log.cleaner.enable` is false.
    pub fn start(
        settings: RuntimeConfig,
        store: Arc<LogStore>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Option<Self>> {
        if !settings.current().get(keys::LOG_CLEANER_ENABLE) {
            return Ok(None);
        }
        info!("Starting the log cleaner");
        let (stop, mut stopped) = oneshot::channel();
        let (stop_cleaning, cleaning_stopped) = mpsc::channel();
        let name = "kafka-log-cleaner-thread-0";
        let task = DiskTask::start(name, Priority::Background, async move {
            let mut throttle = Throttle::new(clock, cleaning_stopped);
            loop {
                let config = settings.current();
                throttle.per_second = config.get(keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND);
                if store.clean_dirtiest(&cleaner_limits(&config), &mut throttle) {
                    continue;
                }
                let backoff = config.millis(keys::LOG_CLEANER_BACKOFF_MS);
                let backoff = backoff.max(Duration::from_millis(1));
                if within(backoff, &mut stopped).await.is_some() {
                    return;
                }
            }
        })?;
        Ok(Some(Self { stop, stop_cleaning, task }))
    }

    /// Stops the thread. A compaction in progress is cancelled.
    pub fn stop(self) {
        drop((self.stop, self.stop_cleaning));
        let _ = self.task.join();
    }
}

/// Enforces `log.cleaner.io.max.bytes.per.second`, and notices when the cleaner stops.
struct Throttle {
    clock: Arc<dyn Clock>,
    stopped: mpsc::Receiver<()>,
    per_second: f64,
    since: Duration,
    bytes: u64,
}

impl Throttle {
    fn new(clock: Arc<dyn Clock>, stopped: mpsc::Receiver<()>) -> Self {
        let since = clock.monotonic();
        Self { clock, stopped, per_second: 0.0, since, bytes: 0 }
    }

    /// Waits; false when the cleaner stops.
    fn rest(&self, time: Duration) -> bool {
        self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}

impl Pace for Throttle {
    fn moved(&mut self, bytes: u64) -> bool {
        self.bytes += bytes;
        if self.stopped.try_recv() == Err(mpsc::TryRecvError::Disconnected) {
            return false;
        }
        let worth = Duration::try_from_secs_f64(self.bytes as f64 / self.per_second.max(1.0))
            .unwrap_or(Duration::MAX);
        let took = self.clock.monotonic().saturating_sub(self.since);
        if worth < RATE_PERIOD && took < RATE_PERIOD {
            return true;
        }
        let goes_on = self.rest(worth.saturating_sub(took));
        (self.since, self.bytes) = (self.clock.monotonic(), 0);
        goes_on
    }
}
