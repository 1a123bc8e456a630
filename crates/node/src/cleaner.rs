//! The thread that compacts logs, one after another (`log.cleaner.*`).

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::other_replicas::OtherReplicas;
use ottla_config::keys;
use ottla_config::topic::cleaner_limits;
use ottla_storage::log::compaction::cleaner::Pace;
use ottla_storage::log_manager::FailedLogs;
use ottla_system::sys::clock::{Clock, sleep};
use ottla_system::sys::tasks::between_steps;
use ottla_types::TopicPartition;
use tracing::info;

use super::background::Background;

/// Period over which a rate of bytes is measured, as in Kafka.
const RATE_PERIOD: Duration = Duration::from_millis(300);

/// The task that compacts logs.
#[derive(Debug)]
pub struct LogCleaner {
    /// Ends what it does in a log.
    stop_cleaning: mpsc::Sender<()>,
    task: Background,
}

impl LogCleaner {
    /// Starts the thread; `None` when `log.cleaner.enable` is false.
    pub fn start(parts: Arc<BrokerParts>) -> io::Result<Option<Self>> {
        if !parts.config.current().get(keys::LOG_CLEANER_ENABLE) {
            return Ok(None);
        }
        info!("Starting the log cleaner");
        let (stop_cleaning, cleaning_stopped) = mpsc::channel();
        let name = "kafka-log-cleaner-thread-0";
        let throttle = Throttle::new(parts.clock.clone(), cleaning_stopped);
        let task = Background::run(name, async move { clean_all(&parts, throttle).await })?;
        Ok(Some(Self { stop_cleaning, task }))
    }

    /// Stops the thread. A compaction in progress is cancelled.
    pub fn stop(self) {
        drop(self.stop_cleaning);
        self.task.stop();
    }
}

async fn clean_all(parts: &BrokerParts, mut throttle: Throttle) {
    let mut holding_back = Vec::new();
    loop {
        let mut others = OtherReplicas::new(parts);
        let mut failed = FailedLogs::default();
        // In a box, so that an idle broker has no memory for this large future.
        while let Some(name) =
            Box::pin(next_log(parts, &mut others, &mut holding_back, &failed)).await
        {
            let config = parts.config.current();
            throttle.per_second = config.get(keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND);
            if parts.log_store.clean(name.clone(), &cleaner_limits(&config), &mut throttle) {
                let backoff = config.millis(keys::LOG_CLEANER_BACKOFF_MS);
                failed.retry_after(backoff, parts.clock.monotonic());
            } else if throttle.is_stopped() {
                break;
            } else {
                failed.add(name, parts.clock.monotonic());
            }
        }
        drop(others);
        let backoff = parts.config.current().millis(keys::LOG_CLEANER_BACKOFF_MS);
        sleep(backoff.max(Duration::from_millis(1))).await;
        if holding_back.is_empty() {
            holding_back = parts.log_store.holding_back();
        }
    }
}

/// The dirtiest log, or else one of `holding_back` whose other replicas have caught up: it may get no
/// more records that would make it dirty. The replicas of that log have just been asked.
async fn next_log(
    parts: &BrokerParts,
    others: &mut OtherReplicas<'_>,
    holding_back: &mut Vec<TopicPartition>,
    failed: &FailedLogs,
) -> Option<TopicPartition> {
    let partition = |name: &TopicPartition| parts.partitions.get(&name.topic, name.partition).ok();
    if let Some((name, _)) = parts.log_store.dirtiest(failed) {
        if let Some(partition) = partition(&name) {
            others.confirm(&partition).await;
        }
        holding_back.retain(|other| *other != name);
        return Some(name);
    }
    while let Some(name) = holding_back.pop() {
        if let Some(partition) = partition(&name)
            && others.confirm(&partition).await
        {
            return Some(name);
        }
    }
    None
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

    fn is_stopped(&self) -> bool {
        self.stopped.try_recv() == Err(mpsc::TryRecvError::Disconnected)
    }

    /// Waits; false when the cleaner stops.
    fn rest(&self, time: Duration) -> bool {
        self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}

impl Pace for Throttle {
    fn moved(&mut self, bytes: u64) -> bool {
        between_steps();
        self.bytes += bytes;
        if self.is_stopped() {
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
