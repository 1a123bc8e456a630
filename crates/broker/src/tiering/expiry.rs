//! Deletes remote segments. This is the only code that deletes objects.

use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::keys;
use ottla_metadata::controller::AllocateProducerIds;
use ottla_system::sys::clock::within;
use ottla_system::sys::page_cache::run_blocking;
use ottla_system::sys::removal::Order;
use ottla_tiering::limiter::Limits;
use ottla_tiering::objects::Object;
use ottla_tiering::plan;
use ottla_tiering::record::{Change, RemoteSegment, SegmentState};
use ottla_tiering::table::SegmentTable;
use tracing::info;

use super::leftovers::Standing;
use super::worker::{Next, Replica, Worker};
use super::{TierError, Tiering};
use crate::BrokerParts;

/// An upload can still arrive after its broker has died. So the objects of an incomplete or repeated
/// copy are deleted once more after this time, before the segment is forgotten.
const LATE_UPLOADS: Duration = Duration::from_secs(30);
/// Maximum number of segments whose objects one round deletes.
const DELETIONS_PER_ROUND: usize = 100;

impl Tiering {
    /// Waits until this broker has applied all cluster metadata that are committed now. With older ones
    /// it could take a new topic for a missing one, or expire as a former leader, by former settings.
    ///
    /// Only a write proves that, and a block of producer ids is the one that any controller, also
    /// Kafka's, makes for a broker without another effect.
    pub(super) async fn confirm_image(&self, parts: &BrokerParts) -> Result<(), TierError> {
        let confirm = async {
            let broker = parts.node_id;
            let epoch = parts.image.borrow().broker(broker).map_or(-1, |own| own.epoch);
            let block =
                parts.controller.submit(AllocateProducerIds { broker, epoch }).await.ok()?;
            let mut images = parts.image.subscribe();
            images.wait_for(|image| image.next_producer_id > block.first.0).await.ok().map(drop)
        };
        let in_time = async {
            let confirmed =
                within(parts.config.current().millis(keys::REQUEST_TIMEOUT_MS), confirm).await;
            confirmed
                .flatten()
                .ok_or_else(|| TierError::Cluster("the controller does not respond".to_owned()))
        };
        self.confirmation.run(Box::pin(in_time)).await
    }
}

impl Worker {
    /// Starts the deletions that are due in a partition that this broker leads, and finishes others.
    pub(super) async fn expire(
        &mut self,
        replica: &Replica,
        table: &SegmentTable,
    ) -> Result<Next, TierError> {
        let view = &*replica.view;
        let due =
            plan::expiry(table, &view.log, &view.segments, &view.config, self.parts.clock.wall());
        if due.segments.is_empty() && due.log_start == view.log.log_start {
            return self.finish_deletions(table).await;
        }
        self.tiering.confirm_image(&self.parts).await?;
        if !replica.partition.expire_before(view, due.log_start)? {
            return self.finish_deletions(table).await;
        }
        self.store_log_start().await?;
        info!(
            "{} starts at offset {}; deleting {} remote segments",
            self.shared.name,
            due.log_start,
            due.segments.len()
        );
        self.condemned = due.segments;
        self.commit_condemned().await?;
        self.finish_deletions(table).await.map(|_| Next::Now)
    }

    /// Starts the deletion of all segments, if this broker has seen an order for that. True if it has.
    pub(super) async fn delete_all(&mut self, table: &SegmentTable) -> Result<bool, TierError> {
        let order = || Standing::of(&self.parts, self.id).order;
        if order().is_none() || table.live().next().is_none() {
            return Ok(false);
        }
        // The order covers all of the table only if it still stands after that was read.
        self.tiering.confirm_image(&self.parts).await?;
        let order = order().ok_or(TierError::Outdated)?;
        if self.parts.partitions.get_by_id(self.id.topic_id, self.id.partition).is_ok() {
            self.store_log_start().await?;
        }
        self.condemned = table.live().map(|entry| (Arc::clone(&entry.segment), order)).collect();
        let (name, count) = (&self.shared.name, self.condemned.len());
        info!("{name} is deleted or no longer tiered; deleting {count} remote segments");
        self.commit_condemned().await.map(|()| true)
    }

    async fn store_log_start(&self) -> std::io::Result<()> {
        let logs = Arc::clone(&self.parts.log_store);
        run_blocking(move || {
            logs.run_log_start_checkpoint();
            Ok(())
        })
        .await
    }

    pub(super) async fn commit_condemned(&mut self) -> Result<(), TierError> {
        let groups: Vec<_> = self.condemned.chunk_by(|a, b| a.1 == b.1).collect();
        for alike in groups {
            let segments: Vec<_> = alike.iter().map(|(segment, _)| Arc::clone(segment)).collect();
            self.write(&segments, Change::StartDeletion(alike[0].1)).await?;
        }
        self.condemned = Vec::new();
        Ok(())
    }

    /// Deletes the objects of segments whose deletion has started.
    pub(super) async fn finish_deletions(
        &mut self,
        table: &SegmentTable,
    ) -> Result<Next, TierError> {
        let now = self.parts.clock.monotonic();
        let (mut finished, mut result) = (Vec::new(), Ok(Next::AfterInterval));
        let earlier = std::mem::take(&mut self.first_deleted);
        let started = table.entries().filter(|entry| entry.state == SegmentState::DeletionStarted);
        for entry in started {
            let segment = &entry.segment;
            let first = earlier.get(&segment.id).copied();
            self.first_deleted.extend(first.map(|first| (segment.id, first)));
            let must_wait = first.is_some_and(|first| now < first + LATE_UPLOADS);
            if must_wait || result.is_err() || finished.len() == DELETIONS_PER_ROUND {
                continue;
            }
            let is_settled = entry.was_complete && !entry.was_repeated;
            match self.delete_objects(segment, is_settled, Order::Earlier).await {
                Ok(()) if is_settled || first.is_some() => finished.push(Arc::clone(segment)),
                Ok(()) => drop(self.first_deleted.insert(segment.id, self.parts.clock.monotonic())),
                Err(error) => result = Err(error),
            }
        }
        self.write(&finished, Change::FinishDeletion).await?;
        result.map(|next| if finished.is_empty() { next } else { Next::Now })
    }

    /// Removes copies that this worker has given up. Nobody can have relied on them.
    pub(super) async fn delete_abandoned(&mut self, table: &SegmentTable) -> Result<(), TierError> {
        while let Some(segment) = self.abandoned.last() {
            // The leader deletes them as well, and finishes the deletion.
            let is_listed = table.state_of(segment) == Some(SegmentState::CopyStarted);
            if is_listed {
                self.write(from_ref(segment), Change::StartDeletion(Order::InterruptedWrite))
                    .await?;
            }
            let deleted = self.delete_objects(segment, false, Order::InterruptedWrite).await;
            self.abandoned.pop_if(|_| is_listed || deleted.is_ok());
            deleted?;
        }
        Ok(())
    }

    async fn delete_objects(
        &self,
        segment: &RemoteSegment,
        is_settled: bool,
        why: Order,
    ) -> Result<(), TierError> {
        let calls =
            self.parts.config.current().get(keys::REMOTE_LOG_MANAGER_EXPIRATION_THREAD_POOL_SIZE);
        let limits = || Limits { calls, bytes_per_second: i64::MAX };
        let _permit = self.tiering.deletions.admit(&*self.parts.clock, &limits).await;
        let store = &self.tiering.store.objects;
        let deleted = async {
            for key in Object::ALL.map(|object| object.key(segment)) {
                if !is_settled {
                    store.abort_uploads(&key).await?;
                }
                store.delete(&key, why).await?;
            }
            Ok::<_, std::io::Error>(())
        };
        let deleted = deleted.await;
        self.shared.stats.count(|it| &it.delete, deleted.is_ok().then_some(segment.size));
        deleted.map_err(|error| TierError::Failed(format!("cannot delete {segment}: {error}")))
    }
}
