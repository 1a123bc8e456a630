//! Lets a follower continue after a remote segment, when its leader no longer has its next records on
//! disk. The segment has the producer state and the leader epochs at its end.

use std::sync::Arc;

use ottla_config::keys;
use ottla_storage::log::epochs::Epochs;
use ottla_storage::log::snapshot;
use ottla_storage::log::tiered::RemoteState;
use ottla_tiering::history::shared_end;
use ottla_tiering::objects::Index;
use ottla_tiering::read::RemoteError;
use ottla_tiering::record::RemoteSegment;
use ottla_tiering::table::SegmentTable;
use ottla_types::{Offset, Sort as _, SortedMap};
use tracing::info;

use super::TierError;
use super::leader_calls::{EARLIEST_LOCAL, Leader};
use super::worker::{Next, Replica, Worker};

/// Number of segments that one round tries, if their objects cannot be read.
const MAX_TRIES: usize = 3;

impl Worker {
    pub(super) async fn restore(
        &self,
        replica: &Replica,
        table: &SegmentTable,
    ) -> Result<Next, TierError> {
        let (leader, log) = (Leader::of(&self.parts, self.id)?, &replica.view.log);
        let log_start = leader.log_start().await?;
        let local_start = leader.offset(EARLIEST_LOCAL).await?;
        if leader.epoch != replica.view.leader_epoch || log.log_end >= local_start {
            return Ok(Next::AfterInterval);
        }
        let is_new = log.local_start == log.log_end;
        let skips_all = is_new
            && self.parts.config.current().get(keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE);
        let wanted = if skips_all { Offset(i64::MAX) } else { local_start };
        let useful = table.finished().filter(|segment| segment.end > log.log_end.max(log_start));
        let mut candidates: Vec<&Arc<RemoteSegment>> = useful.collect();
        candidates.order_by_key(|segment| (segment.end < wanted, segment.end.0.abs_diff(wanted.0)));
        let (mut epoch_ends, mut errors) = (SortedMap::new(), Vec::new());
        for segment in candidates {
            let Some(epoch) = segment.epochs.latest().map(|entry| entry.epoch) else { continue };
            if !epoch_ends.contains_key(&epoch) {
                epoch_ends.insert(epoch, leader.end_of_epoch(epoch).await?);
            }
            // It is of another history.
            if epoch_ends.get(&epoch).copied().flatten() < Some(segment.end) {
                continue;
            }
            let state = self.state_after(segment, log_start).await;
            self.shared.stats.count(|it| &it.restore, state.is_ok().then_some(0));
            match state {
                Ok(state) => {
                    info!(
                        "{} continues at offset {}; earlier records are in remote storage",
                        self.shared.name, state.end
                    );
                    replica
                        .call(move |partition, view| partition.continue_after_remote(view, &state))
                        .await?;
                    return Ok(Next::Now);
                }
                Err(error) => errors.push(error),
            }
            if errors.len() == MAX_TRIES {
                break;
            }
        }
        let unknown = || {
            TierError::Cluster(format!(
                "no remote segment of the leader ends after offset {}",
                log.log_end
            ))
        };
        Err(errors.into_iter().next().map_or_else(unknown, TierError::from))
    }

    async fn state_after(
        &self,
        segment: &RemoteSegment,
        log_start: Offset,
    ) -> Result<RemoteState, RemoteError> {
        let downloader = &self.tiering.downloader;
        let damaged = |what| RemoteError::unreadable(segment, what);
        let producers = downloader.read_index(segment, Index::ProducerSnapshot).await?;
        let producers = snapshot::decode(&producers)
            .map_err(|_| damaged("its producer snapshot is damaged"))?;
        // They have no checksum. The next round compares them with the metadata topic.
        let epochs = downloader.read_index(segment, Index::LeaderEpoch).await?;
        let epochs = Epochs::decode(&String::from_utf8_lossy(&epochs)).ok();
        let epochs = epochs.filter(|it| shared_end(segment, it, segment.end) == Some(segment.end));
        let epochs = epochs.unwrap_or_else(|| segment.epochs.clone());
        Ok(RemoteState { log_start, end: segment.end, epochs, producers })
    }
}
