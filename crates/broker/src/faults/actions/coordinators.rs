//! Actions on groups and transactions.

use std::sync::Arc;

use ottla_coordinator::group::command::{ExpireMembers, List, ListMembers, Rebalance};
use ottla_coordinator::transaction::command as transaction;
use ottla_coordinator::transaction::command::{Describe, Filter, TimeOut};
use ottla_coordinator::transaction::state::NO_TIMEOUT;
use ottla_groups::{Expiry, MemberIdentity, Quoted};
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::sleep;
use tracing::info;

use super::{FaultError, catch_up, choices};
use crate::BrokerParts;
use crate::on_demand::{
    ActionError, RETRY_DELAY, coordinator_error, end_share_sessions, in_time, submit,
};

const NO_COORDINATOR: &str = "the coordinator has no leader or too few replicas in sync";

/// Starts a rebalance. Members of classic and consumer groups must give up their partitions, unless
/// their assignor is a cooperative one; those of share and streams groups get a new epoch.
pub async fn rebalance_group(parts: &Arc<BrokerParts>, group: &str) -> Result<(), FaultError> {
    in_time(NO_COORDINATOR, async {
        catch_up(parts).await;
        loop {
            members(parts, group).await?;
            let error = submit(parts, &parts.groups, group, Rebalance(group.into())).await?;
            if succeeded(error).await? {
                info!("Rebalancing group {} on demand", Quoted(group));
                return Ok(());
            }
        }
    })
    .await
}

/// Lets sessions expire, and returns the member ids. `member` is a member id, or else an instance
/// id, or else a client id; `None` selects all members.
pub async fn expire_member(
    parts: &Arc<BrokerParts>,
    group: &str,
    member: Option<&str>,
) -> Result<Vec<String>, FaultError> {
    in_time(NO_COORDINATOR, async {
        catch_up(parts).await;
        loop {
            let members = select(group, &members(parts, group).await?, member)?;
            let ids: Vec<_> = members.iter().map(ToString::to_string).collect();
            let command = ExpireMembers { group: group.into(), members, cause: Expiry::Session };
            if succeeded(submit(parts, &parts.groups, group, command).await?).await? {
                end_share_sessions(parts, group, &ids).await;
                info!("Expired {} members of group {} on demand", ids.len(), Quoted(group));
                return Ok(ids);
            }
        }
    })
    .await
}

/// Aborts the open transaction and fences its producer. Returns when the markers are written.
pub async fn time_out_transaction(
    parts: &Arc<BrokerParts>,
    transactional_id: &str,
) -> Result<(), FaultError> {
    let (id, coordinator) = (transactional_id, &parts.transactions);
    in_time("the coordinator or a partition has no leader or too few replicas in sync", async {
        catch_up(parts).await;
        let fenced = loop {
            match submit(parts, coordinator, id, TimeOut(id.into())).await? {
                Some(Ok(producer)) => break producer,
                None | Some(Err(ErrorCode::TransactionalIdNotFound)) => {
                    return Err(unknown_transaction(parts, id).await);
                }
                Some(Err(ErrorCode::InvalidTxnState)) => return Err(not_open(parts, id).await),
                Some(Err(error)) => succeeded(Some(error)).await?,
            };
        };
        info!("Aborting the transaction of {}: it timed out on demand", Quoted(id));
        loop {
            let now = match submit(parts, coordinator, id, Describe(id.into())).await {
                // The action must not be repeated there.
                Err(ActionError::OtherNode { .. }) => return Err(coordinator_moved()),
                now => now?.flatten(),
            };
            if !now.is_some_and(|it| it.state.is_prepared() && it.producer() == fenced) {
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
    })
    .await
}

/// False, after a pause, if another attempt may succeed or find a better error.
async fn succeeded(error: Option<ErrorCode>) -> Result<bool, FaultError> {
    match error {
        Some(ErrorCode::None) => Ok(true),
        None
        | Some(
            ErrorCode::UnknownMemberId
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress,
        ) => {
            sleep(RETRY_DELAY).await;
            Ok(false)
        }
        Some(error) => Err(coordinator_error(error).into()),
    }
}

/// The members of a group that has some.
pub async fn members(parts: &BrokerParts, group: &str) -> Result<Vec<MemberIdentity>, FaultError> {
    match submit(parts, &parts.groups, group, ListMembers(group.into())).await?.flatten() {
        Some(members) if members.is_empty() => {
            Err(FaultError::Conflict(format!("Group {} has no members.", Quoted(group))))
        }
        Some(members) => Ok(members),
        None => {
            let image = Arc::clone(&parts.image.borrow());
            let known = parts.groups.submit_to_all(&image, || List).await.unwrap_or_default();
            let known = choices(known.iter().flatten().map(|it| Quoted(&it.group).to_string()));
            Err(FaultError::NotFound(format!(
                "There is no group {}; this node coordinates: {known}.",
                Quoted(group)
            )))
        }
    }
}

fn select(
    group: &str,
    members: &[MemberIdentity],
    wanted: Option<&str>,
) -> Result<Vec<Arc<str>>, FaultError> {
    let names: [fn(&MemberIdentity) -> Option<&str>; 3] =
        [|it| Some(&it.id), |it| it.instance.as_deref(), |it| Some(&it.client)];
    let mut selections = names.iter().map(|name| {
        let selected = members.iter().filter(|it| wanted.is_none() || name(it) == wanted);
        selected.map(|it| it.id.clone()).collect::<Vec<_>>()
    });
    selections.find(|ids| !ids.is_empty()).ok_or_else(|| {
        let describe = |it: &MemberIdentity| {
            let instance = it.instance.as_ref().map(|id| format!(", instance id {}", Quoted(id)));
            let (id, client) = (Quoted(&it.id), Quoted(&it.client));
            format!("{id} (client id {client}{})", instance.unwrap_or_default())
        };
        FaultError::NotFound(format!(
            "Group {} has no member {}; its members are: {}.",
            Quoted(group),
            Quoted(wanted.unwrap_or_default()),
            choices(members.iter().map(describe))
        ))
    })
}

async fn unknown_transaction(parts: &BrokerParts, id: &str) -> FaultError {
    let image = Arc::clone(&parts.image.borrow());
    let list = || transaction::List(Filter::default());
    let known = parts.transactions.submit_to_all(&image, list).await.unwrap_or_default();
    let known = choices(known.iter().flatten().map(|it| Quoted(&it.transactional_id).to_string()));
    FaultError::NotFound(format!(
        "There is no transactional id {}; this node coordinates: {known}.",
        Quoted(id)
    ))
}

async fn not_open(parts: &BrokerParts, id: &str) -> FaultError {
    let found = submit(parts, &parts.transactions, id, Describe(id.into())).await;
    let id = Quoted(id);
    FaultError::Conflict(match found.ok().flatten().flatten() {
        Some(transaction) if transaction.timeout_ms == NO_TIMEOUT => {
            format!("Transactional id {id} uses two-phase commit, which never times out.")
        }
        _ => format!(
            "Transactional id {id} has no open transaction. One begins with the first record or \
             offset that reaches the broker, so flush the producer first."
        ),
    })
}

fn coordinator_moved() -> FaultError {
    let text = "The transaction is aborted, but another coordinator will write its markers.";
    FaultError::Unavailable(text.to_owned())
}
