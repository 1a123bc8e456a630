//! The task of a share partition: loads it, stores its changes, and expires its locks.

use std::sync::Arc;

use ottla_groups::share::partition::SharePartition;
use ottla_groups::share::state::{PartitionState, StateError, StateWrite};
use ottla_groups::{OffsetReset, Quoted};
use ottla_partition::waiters::Isolation;
use ottla_partition::{LookupError, OffsetQuestion};
use ottla_protocol::ErrorCode;
use ottla_storage::log::OffsetSpec;
use ottla_system::sys::clock::within;
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use tracing::{debug, info, warn};

use super::{LedPartition, dead_letters};
use crate::BrokerParts;
use crate::error_code::partition_error;

pub(super) async fn run(parts: Arc<BrokerParts>, partition: Arc<LedPartition>) {
    let loaded = tokio::select! {
        biased;
        () = partition.queue.closed() => Err(ErrorCode::NotLeaderOrFollower),
        // Boxed, so that its memory is freed.
        loaded = Box::pin(load(&parts, &partition)) => loaded,
    };
    let error = match loaded {
        Ok(()) => tokio::select! {
            biased;
            error = write(&parts, &partition) => error,
            never = expire_locks(&parts, &partition) => never,
            never = dead_letters::run(&parts, &partition) => never,
        },
        Err(error) => error,
    };
    parts.shares.registry.lock().remove(&partition);
    partition.close(error);
}

async fn load(parts: &BrokerParts, partition: &LedPartition) -> Result<(), ErrorCode> {
    let (group, name) = (Quoted(&partition.key.group_id), partition.log.name());
    let failed = |error: StateError| {
        match error.code {
            // Any client can name a group that has no state.
            ErrorCode::InvalidRequest => debug!("Share group {group} cannot read {name}: {error}"),
            _ => warn!("Failed to load the state of share group {group} for {name}: {error}"),
        }
        for_client(error.code)
    };
    let (mut stored, has_lost_records) = take_over(parts, partition).await.map_err(failed)?;
    let state_epoch = stored.state_epoch;
    if stored.start_offset < Offset::ZERO {
        let reset = partition.settings().auto_offset_reset;
        stored.start_offset = reset_offset(parts, partition, reset).await?;
        // The next load would choose a later offset, and skip what arrives until then.
        let write = StateWrite {
            state_epoch,
            leader_epoch: partition.leader_epoch,
            start_offset: stored.start_offset,
            // See `StateSummary::shown_start_offset`.
            delivery_complete_count: if stored.start_offset == Offset::ZERO { -1 } else { 0 },
            batches: Vec::new(),
        };
        parts.share_state.write(&partition.key, write).await.map_err(failed)?;
    }
    partition.activate(parts.clock.monotonic(), |rules| {
        let mut state = SharePartition::recover(&stored, partition.leader_epoch, rules);
        if has_lost_records {
            state.store_again();
        }
        info!("Share group {group} reads {name} from offset {}", state.start_offset());
        state
    });
    Ok(())
}

/// Reads the state and fences earlier leaders. True if the state was cut, of which the share
/// coordinator then has only the start offset.
async fn take_over(
    parts: &BrokerParts,
    partition: &LedPartition,
) -> Result<(PartitionState, bool), StateError> {
    let (persister, key, own) = (&parts.share_state, &partition.key, partition.leader_epoch);
    // Fencing replaces the epoch that tells where to cut, so the cut is stored first.
    let last = persister.leader_epoch(key).await?.max(LeaderEpoch(0)).min(own);
    let mut stored_cut = None;
    if last < own {
        match persister.read(key, last).await {
            Ok(mut stored) => {
                stored_cut = cut(parts, partition, &mut stored, last).await?.then_some(stored);
            }
            // After a reset, Kafka's coordinator reports epoch 0, and still fences by the one before.
            Err(error) if error.code == ErrorCode::FencedLeaderEpoch => {}
            Err(error) => return Err(error),
        }
    }
    let mut fenced = persister.read(key, own).await?;
    match stored_cut {
        // The leader before can have written meanwhile.
        Some(stored) if fenced == (PartitionState { batches: Vec::new(), ..stored }) => {
            Ok((stored, true))
        }
        _ => cut(parts, partition, &mut fenced, last).await.map(|is_cut| (fenced, is_cut)),
    }
}

/// Takes a state from `epoch` back to that epoch's end if the log has lost records of it.
async fn cut(
    parts: &BrokerParts,
    partition: &LedPartition,
    stored: &mut PartitionState,
    epoch: LeaderEpoch,
) -> Result<bool, StateError> {
    let ends = partition.log.epoch_end_and_limit(epoch);
    let (epoch_end, limit) = ends.map_err(|_| ErrorCode::FencedLeaderEpoch)?;
    // The first leader has lost nothing: an operator has set the offset, to skip all that is there.
    let epoch_end = if partition.leader_epoch.0 == 0 { limit } else { epoch_end };
    if !stored.forget_lost_records(epoch_end, limit) {
        return Ok(false);
    }
    let (group, name) = (Quoted(&partition.key.group_id), partition.log.name());
    let start = stored.start_offset;
    warn!(
        "Share group {group} was beyond offset {limit} of {name}, from where records may have been \
         lost, as in an unclean election. It continues at offset {start}"
    );
    parts.share_state.initialize(&partition.key, stored.state_epoch, start).await.map(|()| true)
}

/// Where a group without a stored start offset begins.
async fn reset_offset(
    parts: &BrokerParts,
    partition: &LedPartition,
    reset: OffsetReset,
) -> Result<Offset, ErrorCode> {
    let found = match reset {
        OffsetReset::Earliest => find(partition, OffsetSpec::Earliest).await?,
        OffsetReset::Latest => find(partition, OffsetSpec::Latest).await?,
        OffsetReset::ByDuration(age) => {
            // First, so that a record that arrives during the search is not skipped.
            let end = find(partition, OffsetSpec::Latest).await?;
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = Timestamp(parts.clock.wall().0.saturating_sub(age).max(0));
            find(partition, OffsetSpec::Timestamp(since)).await?.or(end)
        }
    };
    found.ok_or(ErrorCode::OffsetNotAvailable)
}

async fn find(partition: &LedPartition, spec: OffsetSpec) -> Result<Option<Offset>, ErrorCode> {
    let (isolation, current_leader_epoch) = (Some(Isolation::HighWatermark), LeaderEpoch::NONE);
    let question = OffsetQuestion { spec, isolation, current_leader_epoch, leader_only: true };
    match partition.log.offset_for(&question).await {
        Ok(found) => Ok(found.map(|found| found.offset)),
        Err(LookupError::Partition(error)) => Err(partition_error(&error)),
        Err(_) => Err(ErrorCode::OffsetNotAvailable),
    }
}

/// Stores changes until the share partition ends, and returns the error for later requests. After
/// the leadership it stores what is left, unless the next leader has fenced it by then.
async fn write(parts: &BrokerParts, partition: &Arc<LedPartition>) -> ErrorCode {
    // The share coordinator learns of a new epoch before a write about its records. Otherwise a cut
    // after an unclean election would go back to the epoch in which the state was loaded.
    let mut epoch = partition.leader_epoch;
    let mut stored_epoch = epoch;
    loop {
        let is_closed = partition.queue.is_closed();
        let (write, committers) = partition.take_write().unzip();
        let has_write = write.is_some();
        epoch = partition.log.leader_epoch_for(&partition.queue).unwrap_or(epoch);
        let verifies = (has_write && epoch > stored_epoch)
            || partition.is_verification_due(has_write, parts.clock.monotonic());
        if !has_write && !verifies {
            if is_closed || (partition.is_abandoned() && parts.shares.retire(partition)) {
                return ErrorCode::NotLeaderOrFollower;
            }
            tokio::select! {
                biased;
                () = partition.wake_writer.notified() => {}
                () = partition.queue.closed() => {}
            }
            continue;
        }
        let mut result = if verifies { verify(parts, partition, epoch).await } else { Ok(()) };
        if let Some(write) = write.filter(|_| result.is_ok()) {
            stored_epoch = epoch;
            let write = StateWrite { leader_epoch: epoch, ..write };
            result = parts.share_state.write(&partition.key, write).await;
        }
        let fatal = result.as_ref().err().and_then(|error| report(partition, error));
        match fatal {
            // Before the members hear of it, so that their next fetch loads the state again.
            Some(_) => parts.shares.registry.lock().remove(partition),
            None if has_write => drop(partition.change(|state| state.finish_write(result.is_ok()))),
            None => {}
        }
        let result = result.map_err(|error| StateError { code: for_client(error.code), ..error });
        for committer in committers.into_iter().flatten() {
            let _ = committer.send(result.clone());
        }
        if let Some(error) = fatal {
            return error;
        }
    }
}

/// Fails unless the share coordinator still has the state that this one continues. It runs between
/// writes, so that it knows what was stored.
async fn verify(
    parts: &BrokerParts,
    partition: &LedPartition,
    epoch: LeaderEpoch,
) -> Result<(), StateError> {
    let read = parts.share_state.read(&partition.key, epoch).await;
    let result = read.and_then(|stored| {
        let is_valid = parts.share_state.stores_nothing
            || partition.change(|state| state.follow_stored(&stored)) == Some(true);
        let replaced = || StateError::new(ErrorCode::FencedStateEpoch, "It was initialized again.");
        is_valid.ok_or_else(replaced)
    });
    partition.end_verification(result.is_ok(), parts.clock.monotonic());
    result
}

/// Logs a failed write or verification. Returns an error if the state in memory is not valid any more.
fn report(partition: &LedPartition, error: &StateError) -> Option<ErrorCode> {
    let (group, name) = (Quoted(&partition.key.group_id), partition.log.name());
    match error.code {
        ErrorCode::FencedLeaderEpoch
        | ErrorCode::FencedStateEpoch
        | ErrorCode::GroupIdNotFound
        | ErrorCode::UnknownTopicOrPartition
        // The state has been deleted.
        | ErrorCode::InvalidRequest => {
            info!("The state of share group {group} for {name} is fenced: {error}");
            Some(for_client(error.code))
        }
        _ => {
            warn!("Failed to write or verify the state of share group {group} for {name}: {error}");
            None
        }
    }
}

/// What a member gets for an error of the share coordinator.
fn for_client(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error,
        _ => ErrorCode::UnknownServerError,
    }
}

async fn expire_locks(parts: &BrokerParts, partition: &LedPartition) -> ! {
    loop {
        let changed = partition.wake_timer.notified();
        let Some(deadline) = partition.set_timer() else {
            changed.await;
            continue;
        };
        if within(deadline.saturating_sub(parts.clock.monotonic()), changed).await.is_none() {
            // The holders may have stalled, so that no request has brought new settings.
            partition.configure(&parts.shares.settings(parts, &partition.key.group_id));
            partition.change(|state| state.expire(parts.clock.monotonic()));
        }
    }
}
