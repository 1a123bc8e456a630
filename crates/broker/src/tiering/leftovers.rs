//! Segments whose topic is gone, or is not tiered.
//!
//! The cluster's metadata can be an older copy, so that state alone deletes nothing. Each broker that has
//! seen the order starts the deletion in the metadata topic, from where any other can finish it. If none
//! has, the segments are set aside. A note in the first log directory shows them to
//! `ottla storage set-aside`, and takes the order of the operator back to the broker.

use std::io;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::keys;
use ottla_metadata::cluster::TIERED;
use ottla_storage::log_manager::LogStore;
use ottla_storage::log_manager::set_aside::RemoteNote;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::page_cache::run_blocking;
use ottla_system::sys::removal::{Finding, Order};
use ottla_tiering::record::{Change, PartitionId, RemoteSegment};
use ottla_tiering::table::SegmentTable;
use ottla_types::{Offset, SortedMap, TopicPartition};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::{SegmentTotals, TierError, Tiering};
use crate::BrokerParts;

/// Minimum time between two reads of all metadata partitions.
const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What this broker knows about a partition that has remote segments.
pub(super) struct Standing {
    /// The cluster's metadata have it.
    pub is_listed: bool,
    /// The order to delete all its segments.
    pub order: Option<Order>,
    /// Segments that end at or before this offset are no part of its log, although no order says so.
    unexplained_end: Offset,
    /// Zero without a replica here.
    log_start: Offset,
}

impl Standing {
    pub(super) fn of(parts: &BrokerParts, id: PartitionId) -> Self {
        // A replica ends a moment before the broker's own image shows why.
        let image = parts.controller.image();
        let topic = image.topic_by_id(id.topic_id);
        let topic = topic.filter(|topic| topic.partition(id.partition).is_some());
        let is_on = |key| topic.is_some_and(|topic| image.is_switched_on(&topic.name, key));
        // A switch from before this process may be older than the segments, if later ones were lost.
        let registered = image.broker(parts.node_id).map_or(i64::MAX, |own| own.epoch);
        let seen = image.orders.of(id.topic_id);
        let [on, off] =
            [seen.tiering_on, seen.tiering_off].map(|it| it.filter(|at| at.0 > registered));
        let deletes = off.is_some() && !is_on(TIERED) && is_on("remote.log.delete.on.disable");
        let order = match seen.deleted {
            Some(_) => Some(Order::TopicDeleted),
            None => deletes.then_some(Order::TieringOff),
        };
        let replica = parts.partitions.get_by_id(id.topic_id, id.partition).ok();
        let unexplained_end = match &replica {
            _ if order.is_some() => Offset::ZERO,
            _ if !is_on(TIERED) => Offset(i64::MAX),
            Some(replica) if on.is_some() && off.is_none() => replica.loaded_start,
            _ => Offset::ZERO,
        };
        let log_start = replica.map_or(Offset::ZERO, |it| it.offsets().log_start);
        Self { is_listed: topic.is_some(), order, unexplained_end, log_start }
    }

    fn set_aside(&self, table: &SegmentTable) -> Vec<Arc<RemoteSegment>> {
        let kept = table.live().filter(|it| {
            self.order.is_none()
                && (it.segment.end <= self.unexplained_end || it.is_set_aside(self.log_start))
        });
        kept.map(|entry| Arc::clone(&entry.segment)).collect()
    }

    /// True if a leader could take the log start as an order for segments that are set aside.
    fn needs_mark(&self, table: &SegmentTable) -> bool {
        let mut unmarked = table.live().filter(|it| it.was_complete && !it.is_marked);
        unmarked.any(|it| it.segment.end <= self.unexplained_end)
    }
}

impl Tiering {
    /// Starts workers for the deletions that are due, and sets other leftovers aside.
    pub(super) async fn find_leftovers(self: &Arc<Self>, parts: &Arc<BrokerParts>) -> ! {
        let (mut tasks, mut pause) = (JoinSet::new(), Duration::ZERO);
        loop {
            sleep(pause.max(MIN_SWEEP_INTERVAL)).await;
            let (tables, are_all) = self.metadata.all_partitions(parts).await;
            let mut kept = SortedMap::new();
            for (id, table) in tables {
                let Some(first) = table.entries().next() else { continue };
                let name = TopicPartition::new(Arc::clone(&first.segment.topic), id.partition);
                let standing = Standing::of(parts, id);
                let replica = parts.partitions.get_by_id(id.topic_id, id.partition);
                let is_in_charge = replica.is_ok_and(|it| it.is_leader())
                    || !standing.is_listed && self.metadata.is_led_here(parts, id);
                if standing.order.is_some() && table.live().next().is_some()
                    || is_in_charge && table.has_deletions()
                {
                    self.ensure_worker(parts, id, &name, &mut tasks);
                }
                if !standing.set_aside(&table).is_empty() {
                    kept.insert(id, (name, table));
                }
            }
            if are_all {
                self.set_aside.lock().retain(|id, _| kept.contains_key(id));
            }
            let result = Box::pin(self.keep(parts, kept, are_all)).await;
            // After a start, the marks are not to wait for a whole interval.
            let interval = parts.config.current().millis(keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS);
            pause = match result.inspect_err(|error| debug!("Cannot set segments aside: {error}")) {
                Ok(()) if are_all => interval,
                _ => (2 * pause + MIN_SWEEP_INTERVAL).min(interval),
            };
        }
    }

    async fn keep(
        &self,
        parts: &BrokerParts,
        tables: SortedMap<PartitionId, (TopicPartition, Arc<SegmentTable>)>,
        are_all: bool,
    ) -> Result<(), TierError> {
        let (mut is_confirmed, mut notes, mut kept) = (false, Vec::new(), Vec::new());
        for (id, (name, table)) in tables {
            let is_new = !self.set_aside.lock().contains_key(&id);
            if !is_confirmed && (is_new || Standing::of(parts, id).needs_mark(&table)) {
                self.confirm_image(parts).await?;
                is_confirmed = true;
            }
            let segments = Standing::of(parts, id).set_aside(&table);
            if segments.is_empty() {
                continue;
            }
            let totals: SegmentTotals = segments.iter().map(|segment| segment.size).collect();
            if is_new {
                warn!(
                    "{} remote segments of {name} with {} bytes are set aside: the cluster's metadata have \
                     lacked this tiered topic, but no order to delete them is known. See ottla storage set-aside",
                    totals.count, totals.bytes
                );
            }
            self.set_aside.lock().insert(id, (name.clone(), totals));
            if is_confirmed {
                self.mark(parts, id, &table).await?;
            }
            notes.push(RemoteNote { name, topic_id: id.topic_id, bytes: totals.bytes });
            kept.push((id, table));
        }
        let logs = Arc::clone(&parts.log_store);
        let discarded = run_blocking(move || write_notes(&logs, &notes, are_all)).await?;
        for ((id, table), is_discarded) in kept.iter().zip(discarded) {
            if !is_discarded {
                continue;
            }
            self.confirm_image(parts).await?;
            let segments = Standing::of(parts, *id).set_aside(table);
            self.metadata.write(parts, &segments, Change::StartDeletion(Order::Operator)).await?;
        }
        Ok(())
    }

    /// Notes in the metadata topic that a partition's segments are set aside, if that is due. True if so.
    pub(super) async fn mark(
        &self,
        parts: &BrokerParts,
        id: PartitionId,
        table: &SegmentTable,
    ) -> Result<bool, TierError> {
        let is_due = Standing::of(parts, id).needs_mark(table);
        let Some(last) = table.finished().last().filter(|_| is_due) else { return Ok(false) };
        let change = Change::SetAside(Finding::NotInMetadata);
        Box::pin(self.metadata.write(parts, from_ref(last), change)).await.map(|()| true)
    }
}

/// Returns for each note whether the operator has discarded it.
fn write_notes(logs: &LogStore, notes: &[RemoteNote], are_all: bool) -> io::Result<Vec<bool>> {
    let Some(dir) = logs.online().next() else { return Ok(Vec::new()) };
    let disk = &**logs.disk();
    if are_all {
        RemoteNote::remove_others(notes, disk, dir.path())?;
    }
    notes.iter().map(|note| note.write(disk, dir.path())).collect()
}
