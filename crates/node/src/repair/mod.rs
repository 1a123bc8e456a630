//! Repairs damaged logs with batches of their other replicas, and looks for damage in the background.
//!
//! A damaged replica is assigned to the directory `LOST` first, so that a sound one leads;
//! `node/lost_replicas/` removes the mark when the repair is over. Any replica can be the source,
//! whatever its role, since each may be damaged in another place.
//!
//! This file says when a repair runs. `decision.rs` has the rules, and the README has the limits.

mod attempt;
mod decision;
mod scrub;
mod sources;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::other_replicas::OtherReplicas;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::records::level;
use ottla_metadata::controller::DirectoryAssignment;
use ottla_partition::Partition;
use ottla_partition::replication::reminder::Reminder;
use ottla_storage::log::damage::Damage;
use ottla_system::sys::clock::within;
use ottla_types::{SortedMap, TopicPartition, directory};
use tokio::sync::Notify;
use tracing::warn;

use self::attempt::AttemptResult;
use self::decision::{Standing, WaitFor, steps_aside};
use self::sources::{Sources, ranked, registration};
use super::background::Background;
use super::directories::assign;

/// The first pause before a repair is tried again. It doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Interval between searches for batches that no replica had. One may have been restored.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// A repair does not wait longer for the controller.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the thread that checks and repairs logs. Its stop cancels a repair in progress.
pub fn start(parts: Arc<BrokerParts>) -> io::Result<Background> {
    Background::run("log-repair", async move {
        tokio::join!(biased; repair_all(&parts), scrub::run(&parts));
    })
}

async fn repair_all(parts: &BrokerParts) {
    let new_damage = Arc::new(Notify::new());
    parts.log_store.directories().iter().for_each(|it| it.health().report_repairs(&new_damage));
    let mut repairs = Repairs { parts, last_attempts: SortedMap::new() };
    let mut reminder = Reminder::default();
    let mut damaged = parts.partitions.online();
    let mut pause = FIRST_PAUSE;
    loop {
        damaged.retain(|partition| partition.needs_repair());
        // In a box, so that an idle broker has no memory for this large future.
        let waiting = Box::pin(repairs.round(&damaged)).await;
        if let Some(list) =
            reminder.list_if_due(parts.clock.monotonic(), waiting.iter(), describe_wait)
        {
            warn!(
                "The repair of {list}. Start absent replicas, free space, or restore the files from a backup. \
                 To give up the records, read \"Damaged files\" in docs/operate/disks.md, \
                 stop this node and run \
                 `ottla storage verify --config FILE --discard-damaged --partition NAME`"
            );
        }
        damaged.retain(|it| it.needs_repair() && it.topic_id_if_usable().is_some());

        let wait = if waiting.is_empty() { SEARCH_INTERVAL } else { pause };
        pause = (pause * 2).min(LONGEST_PAUSE);
        if within(wait, new_damage.notified()).await.is_some() {
            damaged = parts.partitions.online();
            pause = FIRST_PAUSE;
        }
    }
}

/// The repairs of one broker, which run one at a time.
struct Repairs<'a> {
    parts: &'a BrokerParts,
    /// Each stays until the next attempt is due.
    last_attempts: SortedMap<TopicPartition, AttemptResult>,
}

impl Repairs<'_> {
    /// Attempts each repair that is due, and returns those that are not over.
    async fn round(
        &mut self,
        damaged: &[Arc<Partition>],
    ) -> SortedMap<TopicPartition, AttemptResult> {
        for partition in damaged {
            if let Err(error) = partition.check_suspect() {
                warn!("Cannot check {}: {error}", partition.name());
            }
        }
        self.step_aside(damaged).await;

        let parts = self.parts;
        let image = parts.controller.image();
        let mut others = OtherReplicas::new(parts);
        let mut waiting = SortedMap::new();
        self.last_attempts.retain(|_, last| last.retry_at > parts.clock.monotonic());
        for partition in damaged {
            let name = partition.name();
            let state = registration(&image, partition);
            if let Some(state) = state
                && !self.last_attempts.contains_key(name)
            {
                let brokers = ranked(&image, state, parts.node_id);
                let sources = Sources { partition, brokers, image: &image, others: &mut others };
                self.last_attempts.insert(name.clone(), attempt::run(parts, sources).await);
            }
            let last = self.last_attempt(partition);
            // A replica that is still in sync must go on fetching, or producers would wait for it.
            let is_lost = state.is_some_and(|it| it.is_lost(parts.node_id));
            partition
                .set_waits_for_space(is_lost && last.error == Some(io::ErrorKind::StorageFull));
            if partition
                .in_log(|log| log.check_online().is_ok() && log.damage().any(Damage::is_pending))
            {
                waiting.insert(name.clone(), last);
            }
        }
        waiting
    }

    fn last_attempt(&self, partition: &Partition) -> AttemptResult {
        self.last_attempts.get(partition.name()).copied().unwrap_or_default()
    }

    /// Has damaged replicas leave the ISR and give up their leadership.
    async fn step_aside(&self, damaged: &[Arc<Partition>]) {
        let BrokerParts { controller, node_id, .. } = self.parts;
        let image = controller.image();
        let marks: Vec<_> = damaged.iter().filter_map(|it| self.lost_mark(&image, it)).collect();
        if !marks.is_empty() && image.metadata_version() >= level::DIRECTORY_ASSIGNMENT {
            within(MARK_TIMEOUT, assign(controller.clone(), *node_id, marks)).await;
        }
    }

    /// The mark for a replica that should step aside, and has not yet.
    fn lost_mark(
        &self,
        image: &ClusterImage,
        partition: &Partition,
    ) -> Option<DirectoryAssignment> {
        let node = self.parts.node_id;
        let state = registration(image, partition).filter(|state| !state.is_lost(node))?;
        let another_has_more =
            matches!(self.last_attempt(partition).waits_for, Some(WaitFor::RestOfGap(..)));
        let standing = Standing {
            lacks_records: partition.in_log(|log| {
                log.is_under_repair()
                    && (another_has_more || log.damage().any(|it| log.is_loss(it)))
            }),
            is_leader: state.leader == Some(node),
            intact_in_sync: state
                .isr
                .iter()
                .filter(|id| **id != node && !state.is_lost(**id))
                .count(),
            isr_size: state.isr.len(),
            min_isr: partition.min_in_sync(),
        };
        let mark = DirectoryAssignment {
            topic_id: partition.topic_id_if_usable()?,
            partition: partition.name().partition,
            directory: directory::LOST,
        };
        steps_aside(standing).then_some(mark)
    }
}

fn describe_wait((name, last): (&TopicPartition, &AttemptResult)) -> String {
    match (last.error, last.waits_for) {
        (Some(io::ErrorKind::StorageFull), _) => format!("{name} waits for free disk space"),
        (Some(_), _) => format!("{name} waits after an error"),
        (None, Some(WaitFor::Leader)) => format!("{name} waits for its leader"),
        (None, Some(WaitFor::Response) | None) => format!("{name} waits for other replicas"),
        (None, Some(WaitFor::IntactReplica(broker, from) | WaitFor::RestOfGap(broker, from))) => {
            format!(
                "{name} waits for an intact copy: Broker {broker} has records from offset {from} that a \
             discard on this node would give up"
            )
        }
    }
}
