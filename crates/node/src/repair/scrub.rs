//! Checks all logs in the background, one segment after another, at a limited rate.

use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_config::keys;
use ottla_partition::Partition;
use ottla_storage::log::Log;
use ottla_storage::log::damage::check::SegmentCheck;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::tasks::next_step;
use ottla_types::{Offset, Sort as _};
use tracing::warn;

/// The first round waits so long, or for the interval if that is shorter. A start has other work.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Opening a segment and its indexes counts as so many bytes.
const SEGMENT_BYTES: u64 = 64 << 10;
/// Shorter pauses are added up.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);

/// Runs as long as the broker does, unless it is switched off.
pub async fn run(parts: &BrokerParts) {
    let config = parts.config.current();
    let interval = config.millis(keys::OTTLA_LOG_VERIFY_INTERVAL_MS);
    let per_second = config.get(keys::OTTLA_LOG_VERIFY_BYTES_PER_SECOND);
    drop(config);
    if per_second == 0 {
        return;
    }
    let mut pace = Pace { per_second: per_second as f64, owed: Duration::ZERO };
    sleep(FIRST_DELAY.min(interval)).await;
    loop {
        let began = parts.clock.monotonic();
        let mut partitions = parts.partitions.online();
        partitions.order_by(|a, b| a.name().cmp(b.name()));
        // A broker that is restarted often would otherwise never get to the last ones.
        let first = parts.random.below(partitions.len().max(1) as u64);
        partitions.rotate_left(usize::try_from(first).unwrap_or(0));
        for partition in partitions {
            check_log(&partition, &mut pace).await;
        }
        let took = parts.clock.monotonic().saturating_sub(began);
        sleep(interval.saturating_sub(took).max(SHORTEST_PAUSE)).await;
    }
}

async fn check_log(partition: &Partition, pace: &mut Pace) {
    let mut next = Offset(i64::MIN);
    let begin = |log: &mut Log, base| log.begin_check(base).filter(|_| log.marks().size() > 0);
    while let Some(mut check) = partition.in_log(|log| begin(log, next)) {
        next = check.base() + 1;
        check.bypasses_cache = true;
        let failure = pace.run(&mut check).await.err();
        partition.in_log(|log| match failure {
            // Only a failed request takes a log directory offline.
            Some(error) => log.note_unreadable(&check, &error),
            None => log.finish_check(&check).unwrap_or_else(|error| warn!("{error}")),
        });
    }
}

/// Enforces `ottla.log.verify.bytes.per.second`.
struct Pace {
    per_second: f64,
    owed: Duration,
}

impl Pace {
    async fn run(&mut self, check: &mut SegmentCheck) -> std::io::Result<()> {
        let mut read = Some(SEGMENT_BYTES);
        while let Some(bytes) = read {
            next_step().await;
            self.owed += Duration::from_secs_f64(bytes as f64 / self.per_second);
            if self.owed >= SHORTEST_PAUSE {
                sleep(std::mem::take(&mut self.owed)).await;
            }
            read = check.step()?;
        }
        Ok(())
    }
}
