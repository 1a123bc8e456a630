//! Cleans up the transactions and groups that a test has left on this node's coordinators. Groups
//! that running clients still use are kept.

use std::sync::Arc;

use ottla_client::offsets::EARLIEST;
use ottla_coordinator::group::command::{
    Delete, ExpireMembers, FetchOffsets, List, ListMembers, RaiseOffsets,
};
use ottla_coordinator::group::share::{DeleteShareOffsets, ShareStateChanged};
use ottla_coordinator::transaction::command as transaction;
use ottla_coordinator::transaction::command::{Describe, Filter, InitProducerId, TimeOut};
use ottla_coordinator::transaction::state::NO_TIMEOUT;
use ottla_coordinator::transaction::state::TransactionState::{
    Ongoing, PrepareAbort, PrepareCommit,
};
use ottla_groups::{Expiry, Kind};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::sleep;
use ottla_types::TopicPartition;

use crate::ends::ends;
use crate::on_demand::{RETRY_DELAY, end_share_sessions};
use crate::steps::{StepError, StepResult};
use crate::{Broadcast, BrokerParts};

/// A transaction has this long from its start to end by itself, because an abort fences its
/// producer.
const GRACE_MS: i64 = 1000;

/// Ends the transactions that are open now, and returns when their markers are written.
pub(super) async fn end_transactions(parts: &BrokerParts) -> StepResult {
    let (coordinator, image) = (&parts.transactions, Arc::clone(&parts.image.borrow()));
    let open = [Ongoing, PrepareCommit, PrepareAbort];
    let list = || transaction::List(Filter { states: Some(open.to_vec()), ..Filter::default() });
    for listed in coordinator.submit_to_all(&image, list).await?.into_iter().flatten() {
        let id = listed.transactional_id;
        let mut started = None;
        while let Some(now) = coordinator.submit(&image, &id, Describe(id.clone())).await?
            && open.contains(&now.state)
            && now.started == *started.get_or_insert(now.started)
        {
            if now.state == Ongoing && parts.clock.wall().0 - now.started.0 >= GRACE_MS {
                // The next iteration shows whether the abort has worked.
                let _ = match now.timeout_ms {
                    NO_TIMEOUT => coordinator.submit(&image, &id, aborting_producer(&id)).await?,
                    _ => coordinator.submit(&image, &id, TimeOut(id.clone())).await?,
                };
            }
            sleep(RETRY_DELAY).await;
        }
    }
    Ok(())
}

/// Builds the command that aborts a two-phase commit. Such a transaction never times out, but a new
/// producer with its transactional id aborts it.
fn aborting_producer(id: &Arc<str>) -> InitProducerId {
    InitProducerId {
        transactional_id: id.clone(),
        timeout_ms: 1,
        two_phase_commit: false,
        keep_prepared: false,
        expected: None,
    }
}

/// Removes the members whose connections have closed, and then the groups without members.
pub(super) async fn delete_abandoned_groups(parts: &Arc<BrokerParts>) -> StepResult {
    let (groups, image) = (&parts.groups, Arc::clone(&parts.image.borrow()));
    for listed in groups.submit_to_all(&image, || List).await?.into_iter().flatten() {
        let group = listed.group;
        let members = groups.submit(&image, &group, ListMembers(group.clone())).await?;
        let (gone, live): (Vec<_>, Vec<_>) = (members.into_iter().flatten().map(|it| it.id))
            .partition(|id| {
                parts.members.status(&group, id).is_some_and(|it| it.disconnected().is_some())
            });
        if !gone.is_empty() {
            let ids = Vec::from_iter(gone.iter().map(ToString::to_string));
            let expire =
                ExpireMembers { group: group.clone(), members: gone, cause: Expiry::Connection };
            check(groups.submit(&image, &group, expire).await?)?;
            end_share_sessions(parts, &group, &ids).await;
        }
        if live.is_empty() {
            if listed.kind == Kind::Share {
                // The group is blocked until the deletion ends, so it must finish even if the
                // reset times out.
                let deletion = delete_share_state(parts.clone(), image.clone(), group.clone());
                tokio::spawn(deletion).await.map_err(|_| StepError::Retry)??;
            }
            check(groups.submit(&image, &group, Delete(group.clone())).await?)?;
        }
    }
    Ok(())
}

/// Moves the committed offsets of the remaining groups past the deleted records. Sarama itself
/// compares a committed offset with the log start offset, and would otherwise jump to the end, past
/// the next test's records.
pub(super) async fn raise_commits(parts: &BrokerParts) -> StepResult {
    let (groups, image) = (&parts.groups, Arc::clone(&parts.image.borrow()));
    let (listed, leaders) = (groups.submit_to_all(&image, || List).await?, Broadcast::default());
    for group in listed.into_iter().flatten().filter(|it| it.kind != Kind::Share).map(|it| it.group)
    {
        let fetch = FetchOffsets { group: group.clone(), partitions: None };
        let commits = groups.submit(&image, &group, fetch).await??.into_iter();
        let names = Vec::from_iter(commits.map(|it| TopicPartition::new(it.topic, it.partition)));
        let starts = ends(&leaders, parts, &image, names.iter().collect(), EARLIEST).await;
        check(groups.submit(&image, &group, RaiseOffsets { group: group.clone(), starts }).await?)?;
    }
    Ok(())
}

async fn delete_share_state(
    parts: Arc<BrokerParts>,
    image: Arc<ClusterImage>,
    group: Arc<str>,
) -> StepResult {
    let delete = DeleteShareOffsets { group: group.clone(), topics: None };
    let change = match parts.groups.submit(&image, &group, delete).await? {
        Ok(change) if change.operations.is_empty() => return Ok(()),
        Ok(change) => change,
        Err(error) => return check(error.code),
    };
    let outcomes = parts.share_state.execute_all(change.operations.clone()).await;
    let changed = ShareStateChanged { group: group.clone(), changed: change.completed(&outcomes) };
    parts.groups.submit(&image, &group, changed).await?.map_err(|error| error.code)?;
    outcomes.iter().all(Result::is_ok).ok_or(StepError::Retry)
}

/// Accepts the errors which mean that a client has deleted or joined the group in the meantime.
fn check(error: ErrorCode) -> StepResult {
    match error {
        ErrorCode::None | ErrorCode::GroupIdNotFound | ErrorCode::NonEmptyGroup => Ok(()),
        _ => Err(StepError::Retry),
    }
}
