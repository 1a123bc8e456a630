//! Helpers for the operations that a test requests: resets, and the actions of fault injection.
//!
//! Such an operation retries while a controller or coordinator moves, gives up after `TIMEOUT`,
//! and returns only when the next request of a client will see its effect.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::share::ListSharePartitions;
use ottla_coordinator::{Coordinator, ShardMachine, shard_of};
use ottla_groups::share::sessions::{FINAL_EPOCH, SessionKey};
use ottla_metadata::replicated::TypedCommand;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::messages::requests::ShareAcknowledge;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::clock::{sleep, within};
use ottla_types::BrokerId;
use tokio::task::JoinSet;

use crate::BrokerParts;
use crate::steps::applied;

/// The maximum duration of an action. The HTTP server gives up later, with a less helpful error.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// How long an action waits for another node, which a test may have paused.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between attempts, and between checks whether an effect is visible.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(1);

/// The likely cause of a timeout in an action that waits for the controller.
pub(crate) const NO_QUORUM: &str = "the controllers have no majority";

/// The reason why a reset or another action has failed.
#[derive(Debug)]
pub enum ActionError {
    /// The action is not possible in the present state. The text explains why.
    Conflict(String),
    /// The action must be sent to another node.
    OtherNode {
        /// The node that can carry out the action.
        node: BrokerId,
        /// What that node is, such as "the active controller".
        role: &'static str,
    },
    /// The action did not end in time, or a coordinator has failed. The text explains why.
    Unavailable(String),
}

/// Gives up when the action takes too long; `cause` is the likely reason.
pub(crate) async fn in_time<T, E: From<ActionError>>(
    cause: &str,
    action: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    within(TIMEOUT, Box::pin(action)).await.unwrap_or_else(|| {
        let seconds = TIMEOUT.as_secs();
        Err(ActionError::Unavailable(format!("No result after {seconds} seconds: {cause}.")).into())
    })
}

/// Waits until there is an active controller, and fails if it is another node.
pub(crate) async fn check_active(parts: &BrokerParts) -> Result<(), ActionError> {
    while !parts.controller.is_active() {
        if let Some(node) = parts.controller.leader().filter(|node| *node != parts.node_id) {
            return Err(ActionError::OtherNode { node, role: "the active controller" });
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Pauses before the next attempt if the controller has moved or timed out. Any other error fails
/// the action.
pub(crate) async fn check_retriable(error: &ApiError) -> Result<(), ActionError> {
    if !matches!(error.code, ErrorCode::NotController | ErrorCode::RequestTimedOut) {
        return Err(ActionError::Conflict(format!("The controller refuses it: {error}")));
    }
    sleep(RETRY_DELAY).await;
    Ok(())
}

/// A function that tells whether a broker's Metadata response shows a change.
pub(crate) type IsVisible = Arc<dyn Fn(&MetadataResponse) -> bool + Send + Sync>;

/// Waits until this node has applied a change, and all other brokers show it in their Metadata
/// responses. It asks them about `topic`, or about all topics. It does not wait for a broker that
/// does not respond.
pub(crate) async fn wait_until_visible(
    parts: &Arc<BrokerParts>,
    topic: Option<&str>,
    is_visible: IsVisible,
) {
    let image = parts.controller.image();
    let named = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: topic.map(|name| vec![named(name)]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let mut others = JoinSet::new();
    for id in image.unfenced_brokers().map(|it| it.id).filter(|id| *id != parts.node_id) {
        let (parts, image) = (Arc::clone(parts), Arc::clone(&image));
        let (request, is_visible) = (request.clone(), Arc::clone(&is_visible));
        others.spawn(async move {
            let ask = || within(PEER_TIMEOUT, parts.other_brokers.call(&image, id, &request));
            while ask().await.flatten().is_some_and(|seen| !is_visible(&seen)) {
                sleep(RETRY_DELAY).await;
            }
        });
    }
    applied(parts, image.offset).await;
    // The wait is limited, because a later change can undo this one before a broker shows it.
    within(5 * PEER_TIMEOUT, others.join_all()).await;
}

/// Submits a command to the coordinator shard of `key`, as soon as that shard has a leader and is
/// loaded. Returns `None` if the coordinator's topic does not exist yet.
pub(crate) async fn submit<M: ShardMachine, C: TypedCommand<M> + Clone>(
    parts: &BrokerParts,
    coordinator: &Coordinator<M>,
    key: &str,
    command: C,
) -> Result<Option<C::Answer>, ActionError> {
    loop {
        let image = Arc::clone(&parts.image.borrow());
        let Some(topic) = image.topic(M::TOPIC) else { return Ok(None) };
        let shard = shard_of(key, topic.partitions.len()).unwrap_or_default();
        if let Some(node) = parts.other_brokers.other_leader(&image, M::TOPIC, shard) {
            return Err(ActionError::OtherNode { node, role: "the coordinator" });
        }
        match coordinator.submit(&image, key, command.clone()).await {
            Ok(answer) => return Ok(Some(answer)),
            Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => {}
            Err(error) => return Err(coordinator_error(error)),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Turns a coordinator's error code into the failure of an action.
pub(crate) fn coordinator_error(error: ErrorCode) -> ActionError {
    ActionError::Unavailable(format!("The coordinator answers {error}."))
}

/// Releases the records that these members of a share group hold, as if their connections had
/// closed. Partition leaders hold those locks, and the coordinator does not notify them.
pub(crate) async fn end_share_sessions(parts: &BrokerParts, group: &str, members: &[String]) {
    let list = ListSharePartitions { group: group.into() };
    if !matches!(submit(parts, &parts.groups, group, list).await, Ok(Some(Ok(_)))) {
        return;
    }
    for member in members {
        let key = SessionKey { group_id: group.into(), member_id: member.as_str().into() };
        parts.shares.close_session(&key);
    }
    let image = Arc::clone(&parts.image.borrow());
    for broker in image.brokers.values().filter(|it| it.id != parts.node_id && !it.fenced) {
        for member in members {
            let request = ShareAcknowledge {
                group_id: Some(group.into()),
                member_id: Some(member.as_str().into()),
                share_session_epoch: FINAL_EPOCH,
                ..Default::default()
            };
            let response = parts.other_brokers.call(&image, broker.id, &request);
            if within(PEER_TIMEOUT, response).await.flatten().is_none() {
                break;
            }
        }
    }
}
