//! Deletes remote segments. This is the only code that does.

use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use tracing::info;

use super::TierError;
use super::worker::{Next, Replica, Worker};
use crate::config::keys;
use crate::controller::AllocateProducerIds;
use crate::sys::clock::within;
use crate::sys::page_cache::run_blocking;
use crate::tiering::limiter::Limits;
use crate::tiering::objects::Object;
use crate::tiering::plan;
use crate::tiering::record::{RemoteSegment, SegmentState};
use crate::tiering::table::SegmentTable;

/// An upload can still arrive after its broker has died. So the objects of an incomplete or repeated
/// copy are deleted once more after this time, before the segment is forgotten.
const LATE_UPLOADS: Duration = Duration::from_secs(30);
/// Maximum number of segments whose objects one round deletes.
const DELETIONS_PER_ROUND: usize = 100;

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
        self.confirm_image().await?;
        if !replica.partition.expire_before(view, due.log_start)? {
            return self.finish_deletions(table).await;
        }
        let logs = Arc::clone(&self.parts.log_store);
        run_blocking(move || {
            logs.run_log_start_checkpoint();
            Ok(())
        })
        .await?;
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

    /// Deletes the segments of a topic that the metadata do not have.
    pub(super) async fn delete_topic(&mut self, table: &SegmentTable) -> Result<Next, TierError> {
        let live = table.entries().filter(|entry| entry.state < SegmentState::DeletionStarted);
        let live: Vec<_> = live.map(|entry| Arc::clone(&entry.segment)).collect();
        if live.is_empty() {
            return self.finish_deletions(table).await;
        }
        self.confirm_image().await?;
        if self.parts.image.borrow().topic_by_id(self.id.topic_id).is_some() {
            return Err(TierError::Outdated);
        }
        info!("{} was deleted; deleting {} remote segments", self.shared.name, live.len());
        self.condemned = live;
        self.commit_condemned().await.map(|()| Next::Now)
    }

    /// Waits until this broker has applied all cluster metadata that are committed now. With older ones
    /// it could take a new topic for a deleted one, or expire as a former leader, by former settings.
    ///
    /// Only a write proves that, and a block of producer ids is the one that any controller, also
    /// Kafka's, makes for a broker without another effect.
    async fn confirm_image(&self) -> Result<(), TierError> {
        let parts = &*self.parts;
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
        self.tiering.confirmation.run(Box::pin(in_time)).await
    }

    pub(super) async fn commit_condemned(&mut self) -> Result<(), TierError> {
        self.write(&self.condemned, SegmentState::DeletionStarted).await?;
        self.condemned = Vec::new();
        Ok(())
    }

    /// Deletes the objects of segments whose deletion has started.
    async fn finish_deletions(&mut self, table: &SegmentTable) -> Result<Next, TierError> {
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
            match self.delete_objects(segment, is_settled).await {
                Ok(()) if is_settled || first.is_some() => finished.push(Arc::clone(segment)),
                Ok(()) => drop(self.first_deleted.insert(segment.id, self.parts.clock.monotonic())),
                Err(error) => result = Err(error),
            }
        }
        self.write(&finished, SegmentState::DeletionFinished).await?;
        result.map(|next| if finished.is_empty() { next } else { Next::Now })
    }

    /// Removes copies that this worker has given up. Nobody can have relied on them.
    pub(super) async fn delete_abandoned(&mut self, table: &SegmentTable) -> Result<(), TierError> {
        while let Some(segment) = self.abandoned.last() {
            // The leader deletes them as well, and finishes the deletion.
            let is_listed = table.state_of(segment) == Some(SegmentState::CopyStarted);
            if is_listed {
                self.write(from_ref(segment), SegmentState::DeletionStarted).await?;
            }
            let deleted = self.delete_objects(segment, false).await;
            self.abandoned.pop_if(|_| is_listed || deleted.is_ok());
            deleted?;
        }
        Ok(())
    }

    async fn delete_objects(
        &self,
        segment: &RemoteSegment,
        is_settled: bool,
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
                store.delete(&key).await?;
            }
            Ok::<_, std::io::Error>(())
        };
        let deleted = deleted.await;
        self.shared.stats.count(|it| &it.delete, deleted.is_ok().then_some(segment.size));
        deleted.map_err(|error| TierError::Failed(format!("cannot delete {segment}: {error}")))
    }
}
