//! The rounds of one partition, and their retries.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::keys;
use ottla_partition::{Partition, PartitionError, TieredView};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::page_cache::run_blocking;
use ottla_system::sys::removal::Order;
use ottla_tiering::history::{History, recover_epochs};
use ottla_tiering::objects::Object;
use ottla_tiering::plan::{self, LocalSegment};
use ottla_tiering::read::RemoteLog;
use ottla_tiering::record::{Change, METADATA_TOPIC, PartitionId, RemoteSegment, SegmentState};
use ottla_tiering::table::SegmentTable;
use ottla_types::SortedMap;
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::copy::Attempt;
use super::leftovers::Standing;
use super::{TierError, TierFigures, TieredPartition, Tiering};
use crate::BrokerParts;

/// The first and the longest pause while other nodes are not ready. Remote reads can wait for this.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Number of such failures in a row, some five seconds, that are not worth a warning.
const QUIET_FAILURES: u32 = 9;
/// Minimum time between two warnings of a worker.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// When the next round is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Now,
    AfterInterval,
    Never,
}

/// A replica, as it was before the metadata topic was read.
#[derive(Clone)]
pub(super) struct Replica {
    pub partition: Arc<Partition>,
    pub view: Arc<TieredView>,
}

impl Replica {
    /// Calls the replica on a thread that may wait for the disk.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Partition, &TieredView) -> Result<T, PartitionError> + Send + 'static,
    ) -> Result<T, TierError> {
        let Self { partition, view } = self.clone();
        Ok(run_blocking(move || Ok(call(&partition, &view))).await??)
    }
}

pub(super) struct Worker {
    pub parts: Arc<BrokerParts>,
    pub tiering: Arc<Tiering>,
    pub id: PartitionId,
    pub shared: Arc<TieredPartition>,
    /// The copy that this worker has begun.
    pub attempt: Option<Attempt>,
    /// Copies that it has given up, whose objects may exist.
    pub abandoned: Vec<Arc<RemoteSegment>>,
    /// Segments whose record "deletion started" it has sent without an acknowledgement.
    pub condemned: Vec<(Arc<RemoteSegment>, Order)>,
    /// When it has first deleted the objects of incomplete copies.
    pub first_deleted: SortedMap<Uuid, Duration>,
    was_leader: bool,
    /// See [`Self::confirm_store`].
    has_confirmed_store: bool,
    /// The replica has been told what is remote, and was like this.
    published: Option<Replica>,
    failures: u32,
    warned: Option<Duration>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.tiering.workers.lock().remove(&self.id);
    }
}

impl Worker {
    pub(super) fn new(
        parts: Arc<BrokerParts>,
        tiering: Arc<Tiering>,
        id: PartitionId,
        shared: Arc<TieredPartition>,
    ) -> Self {
        Self {
            parts,
            tiering,
            id,
            shared,
            attempt: None,
            abandoned: Vec::new(),
            condemned: Vec::new(),
            first_deleted: SortedMap::new(),
            was_leader: false,
            has_confirmed_store: false,
            published: None,
            failures: 0,
            warned: None,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let result = Box::pin(self.round()).await;
            if result.is_ok() {
                self.failures = 0;
                if self.shared.figures.lock().error.take().is_some() {
                    info!("Tiering of {} works again", self.shared.name);
                }
            }
            match result {
                Ok(Next::Never) => return,
                Ok(Next::Now) => tokio::task::yield_now().await,
                Ok(Next::AfterInterval) => {
                    let interval = self
                        .parts
                        .config
                        .current()
                        .millis(keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS);
                    within(interval, self.shared.wake.notified()).await;
                }
                Err(TierError::Outdated) => sleep(MIN_PAUSE).await,
                Err(error) => {
                    let pause = self.note_failure(&error);
                    within(pause, self.replica_changed()).await;
                }
            }
        }
    }

    /// Waits until the replica has another role or other settings.
    async fn replica_changed(&self) {
        loop {
            self.shared.wake.notified().await;
            if self.published.as_ref().is_some_and(|it| !it.partition.holds(&it.view)) {
                return;
            }
        }
    }

    /// Returns the pause before the next round.
    fn note_failure(&mut self, error: &TierError) -> Duration {
        let (config, now) = (self.parts.config.current(), self.parts.clock.monotonic());
        let (first, longest, quiet) = match error {
            TierError::Cluster(_) => (MIN_PAUSE, MAX_PAUSE, QUIET_FAILURES),
            _ => (
                config.millis(keys::REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MS),
                config.millis(keys::REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MAX_MS),
                0,
            ),
        };
        let name = &self.shared.name;
        if self.failures < quiet {
            debug!("Tiering of {name} waits: {error}");
        } else {
            let is_new = self.shared.figures.lock().error.replace(error.to_string()).is_none();
            if is_new {
                self.failures = quiet;
            }
            if is_new || self.warned.is_none_or(|warned| now >= warned + WARNING_INTERVAL) {
                warn!("Tiering of {name} has failed, and will be tried again: {error}");
                self.warned = Some(now);
            }
        }
        let pause = first.saturating_mul(1 << self.failures.min(20)).min(longest);
        self.failures = self.failures.saturating_add(1);
        let random = self.parts.random.below(1000) as f64 / 1000.0;
        pause.mul_f64(1.0 - config.get(keys::REMOTE_LOG_MANAGER_TASK_RETRY_JITTER) * random)
    }

    async fn round(&mut self) -> Result<Next, TierError> {
        // Nothing may rely on these segments again.
        self.commit_condemned().await?;
        let partition = self.parts.partitions.get_by_id(self.id.topic_id, self.id.partition).ok();
        let replica = partition
            .and_then(|it| Some(Replica { view: Arc::new(it.tiered_view()?), partition: it }));
        let table = self.table().await?;
        self.review_attempt(replica.as_ref(), &table);
        let result = match &replica {
            Some(it) if it.view.config.tiering.is_some() => self.serve_replica(it, &table).await,
            other => self.serve_leftovers(other.as_ref(), &table).await,
        };
        let cleaned = self.delete_abandoned(&table).await;
        result.and_then(|next| if next == Next::Now { Ok(next) } else { cleaned.map(|()| next) })
    }

    pub(super) async fn table(&self) -> Result<Arc<SegmentTable>, TierError> {
        self.tiering.metadata.table(&self.parts, self.id).await
    }

    pub(super) async fn write(
        &self,
        segments: &[Arc<RemoteSegment>],
        change: Change,
    ) -> Result<(), TierError> {
        Box::pin(self.tiering.metadata.write(&self.parts, segments, change)).await
    }

    /// For a partition that has no tiered replica here.
    async fn serve_leftovers(
        &mut self,
        replica: Option<&Replica>,
        table: &SegmentTable,
    ) -> Result<Next, TierError> {
        self.published = None;
        if self.delete_all(table).await? {
            return Ok(Next::Now);
        }
        let is_in_charge = match Standing::of(&self.parts, self.id).is_listed {
            true => replica.is_some_and(|it| it.view.is_leader),
            false => self.was_leader || self.tiering.metadata.is_led_here(&self.parts, self.id),
        };
        if !is_in_charge || !table.has_deletions() {
            return Ok(Next::Never);
        }
        self.set_figures(table, true, &[]);
        self.finish_deletions(table).await
    }

    async fn serve_replica(
        &mut self,
        replica: &Replica,
        table: &SegmentTable,
    ) -> Result<Next, TierError> {
        let view = &*replica.view;
        self.was_leader = view.is_leader;
        if self.tiering.mark(&self.parts, self.id, table).await? {
            return Ok(Next::Now);
        }
        if self.correct_epochs(replica, table).await? {
            return Err(TierError::Outdated);
        }
        let history = History::of(table, &view.log);
        let uncopied = plan::uncopied(&view.segments, &history, &view.log);
        let hole = history.holes.first().cloned();
        self.set_figures(table, view.is_leader, uncopied);
        let ends = history.extents.last().zip(history.extents.first());
        let probes =
            ends.map(|(last, first)| [last, first].map(|it| Object::Manifest.key(&it.segment)));
        self.publish(replica, history).await?;
        if let Some(keys) = probes.filter(|_| !self.has_confirmed_store) {
            return self.confirm_store(&keys, view.is_leader).await;
        }
        if !view.is_leader {
            return if view.is_behind {
                self.restore(replica, table).await
            } else {
                Ok(Next::AfterInterval)
            };
        }
        // Each must go on if the other fails: the store can be full, or refuse deletions.
        let expired = self.expire(replica, table).await;
        // With a hole, the table may be the wrong one, and new copies would be lost with it.
        let copied = self.copy_next(replica, if hole.is_none() { uncopied } else { &[] }).await;
        if matches!(expired, Ok(Next::Now)) || matches!(copied, Ok(Next::Now)) {
            return Ok(Next::Now);
        }
        copied.and(expired)?;
        let Some(hole) = hole else { return Ok(Next::AfterInterval) };
        let (first, last) = (hole.start, hole.end + -1);
        Err(TierError::Failed(
            match table.finished().any(|it| (it.start..it.end).contains(&first)) {
                true => format!(
                    "offsets {first} to {last} are in the store, but with other leader epochs than this \
                 replica has. Let another replica lead"
                ),
                false => format!(
                    "offsets {first} to {last} are neither on this disk nor in {METADATA_TOPIC}. Let another \
                 replica lead, restore that topic, or give them up with delete-records"
                ),
            },
        ))
    }

    /// Looks for one of these objects, before anything is copied or deleted. With a wrong bucket or prefix,
    /// the records would end up in two places, and deletions would succeed without an effect.
    async fn confirm_store(
        &mut self,
        keys: &[String; 2],
        is_leader: bool,
    ) -> Result<Next, TierError> {
        let store = &self.tiering.store.objects;
        let _turn = self.tiering.probes.acquire().await;
        let found = match store.get(&keys[0], 0..1).await {
            Err(error) if error.kind() == ErrorKind::NotFound => store.get(&keys[1], 0..1).await,
            found => found,
        };
        let Err(error) = found else {
            self.has_confirmed_store = true;
            return Ok(Next::Now);
        };
        if is_leader {
            self.shared.stats.count(|it| &it.copy, None);
        }
        Err(TierError::Failed(match error.kind() {
            ErrorKind::NotFound => format!(
                "the store lacks this partition's objects, such as {}. Correct its location, or give them up with delete-records",
                keys[0]
            ),
            _ => format!("cannot read {}: {error}", keys[0]),
        }))
    }

    /// True if the replica's epochs were wrong.
    async fn correct_epochs(
        &self,
        replica: &Replica,
        table: &SegmentTable,
    ) -> Result<bool, TierError> {
        let log = &replica.view.log;
        let lacks_first =
            log.local_start < log.log_end && log.epochs.epoch_for_offset(log.local_start).is_none();
        if lacks_first && replica.call(Partition::restore_first_epochs).await? {
            return Ok(true);
        }
        let epochs = recover_epochs(table, &replica.view.log);
        if epochs == replica.view.log.epochs {
            return Ok(false);
        }
        info!(
            "Taking the leader epochs of the remote records of {} from {METADATA_TOPIC}",
            self.shared.name
        );
        replica.call(move |partition, view| partition.set_remote_epochs(view, &epochs)).await?;
        Ok(true)
    }

    async fn publish(&mut self, replica: &Replica, history: History) -> Result<(), TierError> {
        let downloader = Arc::clone(&self.tiering.downloader);
        let remote = RemoteLog { history, downloader, stats: Arc::clone(&self.shared.stats) };
        let wake = Arc::clone(&self.shared.wake);
        let may_delete = self.has_confirmed_store;
        let _turn = self.tiering.disk_work.acquire().await;
        replica
            .call(move |partition, view| partition.set_remote(view, remote, may_delete, wake))
            .await?;
        if self.published.replace(replica.clone()).is_none() && self.id.partition == 0 {
            self.warn_of_few_replicas();
        }
        Ok(())
    }

    fn warn_of_few_replicas(&self) {
        let (image, topic) = (self.parts.image.borrow(), &self.shared.name.topic);
        let replicas = |topic| image.partition(topic, 0).map_or(0, |it| it.replicas.len());
        if replicas(METADATA_TOPIC) < replicas(topic).min(3) {
            warn!(
                "{METADATA_TOPIC} has fewer replicas than {topic}, whose remote records cannot be found \
                 without it. Add replicas with reassign-partitions"
            );
        }
    }

    fn set_figures(&self, table: &SegmentTable, is_leader: bool, uncopied: &[LocalSegment]) {
        let complete = table.entries().filter(|entry| entry.was_complete);
        let deleted = complete.clone().filter(|it| it.state == SegmentState::DeletionStarted);
        let mut figures = self.shared.figures.lock();
        *figures = TierFigures {
            is_leader,
            remote_bytes: complete.map(|entry| entry.segment.size).sum(),
            listed: table.entries().len() as u64,
            copy_lag: uncopied.iter().rev().skip(1).map(|segment| segment.size).collect(),
            delete_lag: deleted.map(|entry| entry.segment.size).collect(),
            error: figures.error.take(),
        };
    }
}
