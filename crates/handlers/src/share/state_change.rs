//! Carries out the changes of share state that a group has decided on.

use std::sync::Arc;

use ottla_coordinator::group::share::{DeleteShareOffsets, ShareStateChanged};
use ottla_groups::share::StateChange;
use ottla_groups::share::state::{Outcome, SharePartitionKey, StateError};
use ottla_protocol::{ApiError, ErrorCode, Str};
use tokio::task::JoinHandle;

use crate::RequestContext;

/// The result for each partition, once the group has recorded them.
pub type Changed = Result<Vec<(SharePartitionKey, Outcome)>, ApiError>;

/// Starts a change in a task of its own, because the group waits for its end even if the client
/// disconnects.
pub fn start(
    context: &RequestContext<'_>,
    group: Arc<str>,
    change: StateChange,
) -> JoinHandle<Changed> {
    let (persister, groups) = (context.broker.share_state.clone(), context.broker.groups.clone());
    let image = context.image();
    tokio::spawn(async move {
        let outcomes = persister.execute_all(change.operations.clone()).await;
        let changed =
            ShareStateChanged { group: group.clone(), changed: change.completed(&outcomes) };
        groups.submit(&image, &group, changed).await??;
        Ok(change.operations.into_iter().map(|(key, _)| key).zip(outcomes).collect())
    })
}

/// Carries out a change, and waits for its end.
pub async fn run(context: &RequestContext<'_>, group: Arc<str>, change: StateChange) -> Changed {
    if change.operations.is_empty() {
        return Ok(Vec::new());
    }
    // The task is only cancelled when the node stops.
    start(context, group, change).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?
}

/// Deletes all state of a group, if it is a share group. That must precede its deletion.
pub async fn delete_group_state(
    context: &RequestContext<'_>,
    group: &Arc<str>,
) -> Result<(), ErrorCode> {
    let delete = DeleteShareOffsets { group: group.clone(), topics: None };
    let change = match context.submit_to_group(group, delete).await? {
        Err(error) if error.code == ErrorCode::GroupIdNotFound => return Ok(()),
        change => change.map_err(|error| error.code)?,
    };
    let changed = run(context, group.clone(), change).await.map_err(|error| error.code)?;
    let error = changed.into_iter().find_map(|(_, outcome)| outcome.err());
    error.map_or(Ok(()), |error| Err(error.code))
}

/// The code and message of a response that must have a message.
pub fn code_and_message(ApiError { code, message }: ApiError) -> (i16, Option<Str>) {
    let message = message.unwrap_or_else(|| StateError::from(code).message.into_owned());
    (code.code(), Some(message.into()))
}
