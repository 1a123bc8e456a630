//! FindCoordinator (10): the broker that coordinates a group, a transaction or a share partition.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::error_code::INVALID_REQUEST_TEXT;
use ottla_broker::events::Event;
use ottla_coordinator::share::SHARE_STATE_TOPIC;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_system::sys::clock;
use ottla_types::{JavaTrim as _, parse_uuid};
use tracing::warn;

use crate::access::denial;
use crate::topics::auto_creation;
use crate::{RequestContext, failover};

/// First version with several keys in one request (KIP-699).
const BATCHED_FROM: i16 = 4;
/// Types of keys.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// First version with keys of share groups.
const SHARE_FROM: i16 = 6;
/// Maximum time that a response waits for a new shard to load.
const LOADING_TIMEOUT: Duration = Duration::from_millis(500);

/// The same for the logs of a new internal topic.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers a FindCoordinator.
pub async fn handle(
    context: &RequestContext<'_>,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let kind = request.key_type;
    if context.api_version < BATCHED_FROM {
        let found = find(context, kind, request.key).await;
        return FindCoordinatorResponse {
            error_code: found.error_code,
            error_message: found.error_message,
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..FindCoordinatorResponse::default()
        };
    }
    let mut response = FindCoordinatorResponse::default();
    for key in request.coordinator_keys {
        response.coordinators.push(find(context, kind, key).await);
    }
    response
}

async fn find(context: &RequestContext<'_>, kind: i8, key: Str) -> Coordinator {
    match locate(context, kind, &key).await {
        Ok((node_id, host, port)) => Coordinator {
            key,
            node_id,
            host,
            port,
            error_message: Some(if context.api_version < BATCHED_FROM {
                Str::from_static("NONE")
            } else {
                Str::default()
            }),
            ..Coordinator::default()
        },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message: Some(explained(context.api_version, kind, error)),
            ..Coordinator::default()
        },
    }
}

/// The error message of the response; without one in a list, unless the whole request is refused.
fn explained(version: i16, kind: i8, error: ErrorCode) -> Str {
    let is_known = [GROUP, TRANSACTION, SHARE].contains(&kind);
    Str::from_static(match error {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        _ if version >= BATCHED_FROM && is_known => "",
        ErrorCode::InvalidRequest => INVALID_REQUEST_TEXT,
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => "The coordinator is not available.",
    })
}

/// Kafka's form of a key of share groups, `group:topic id:partition`.
fn is_share_key(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    let partition = parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok());
    let topic = parts.next().and_then(parse_uuid);
    let group = parts.next().is_some_and(|group| !group.java_trim().is_empty());
    partition && topic.is_some() && group
}

/// The topic of a type of coordinator.
fn topic_of(version: i16, kind: i8, key: &str) -> Result<&'static str, ErrorCode> {
    match kind {
        GROUP => Ok(GROUP_TOPIC),
        TRANSACTION => Ok(TRANSACTION_TOPIC),
        SHARE if version >= SHARE_FROM && is_share_key(key) => Ok(SHARE_STATE_TOPIC),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// Only brokers look for the coordinators of share groups.
fn authorize(context: &RequestContext<'_>, kind: i8, key: &str) -> Result<(), ErrorCode> {
    let (operation, kind, name) = match kind {
        GROUP => (Operation::Describe, ResourceType::Group, key),
        TRANSACTION => (Operation::Describe, ResourceType::TransactionalId, key),
        SHARE if context.api_version >= SHARE_FROM => {
            (Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
        }
        _ => return Ok(()),
    };
    if context.is_allowed(operation, kind, name) { Ok(()) } else { Err(denial(kind).code) }
}

async fn locate(
    context: &RequestContext<'_>,
    kind: i8,
    key: &str,
) -> Result<(i32, Str, i32), ErrorCode> {
    authorize(context, kind, key)?;
    let topic = topic_of(context.api_version, kind, key)?;
    let image = image_with(context, topic).await?;
    let topic = image.topic(topic).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let shard = shard_of(key, topic.partitions.len()).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let leader = topic.partition(shard).and_then(|partition| partition.leader);
    let broker = leader.and_then(|leader| image.broker(leader)).filter(|broker| !broker.fenced);
    let address = broker.and_then(|broker| broker.address(&context.connection.listener.name));
    let (Some(broker), Some((host, port))) = (broker, address) else {
        return Err(ErrorCode::CoordinatorNotAvailable);
    };
    // A new shard is loaded quickly. Waiting for it saves the client a retry.
    let _ = clock::within(LOADING_TIMEOUT, async {
        match kind {
            TRANSACTION => context.broker.transactions.loaded(&image, key).await,
            SHARE => context.broker.share_state.coordinator.loaded(&image, key).await,
            _ => context.broker.groups.loaded(&image, key).await,
        }
    })
    .await;
    if broker.id == context.broker.node_id {
        context.emit(|| Event::CoordinatorFound(&image));
    }
    Ok((broker.id.0, Str::from(host.to_owned()), i32::from(port)))
}

/// An image that contains the topic. It is created when it is first needed.
pub async fn image_with(
    context: &RequestContext<'_>,
    topic: &str,
) -> Result<Arc<ClusterImage>, ErrorCode> {
    let image = failover::image(context).await;
    if image.topic(topic).is_some() {
        return Ok(image);
    }
    let brokers = context.image().unfenced_brokers().count();
    let new = auto_creation::topic(topic, &context.broker.config.current(), brokers);
    let replicas = new.replication_factor;
    if let Err(error) = context.broker.controller.create_topic(new).await
        && error.code != ErrorCode::TopicAlreadyExists
    {
        warn!("Cannot create topic {topic}: {error}");
        context.explain(ErrorCode::CoordinatorNotAvailable, &format_args!("{topic}: {error}"));
        let setting = auto_creation::replicas_key(topic);
        context.emit(|| Event::TopicRefused { topic, error: error.code, replicas, setting });
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    // Or else the first group would get an error, after which clients pause for a long time.
    let mut images = context.broker.image.subscribe();
    clock::within(CREATION_TIMEOUT, images.wait_for(|image| image.topic(topic).is_some())).await;
    Ok(context.image())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_request_of_each_type_finds_a_coordinator() {
        let node = crate::testing::node::Node::start(&[]);
        for key_type in [GROUP, TRANSACTION] {
            let request =
                FindCoordinatorRequest { key: "a".into(), key_type, ..Default::default() };
            let response: FindCoordinatorResponse = node.client().call(3, &request);
            assert_eq!((response.error_code, response.node_id), (0, 1));
        }
    }

    #[test]
    fn each_type_of_key_has_its_topic() {
        let share = "group:AAAAAAAAAAAAAAAAAAAAAA:0";
        for (version, kind, key, judged) in [
            (6, GROUP, "a", Ok(GROUP_TOPIC)),
            (1, TRANSACTION, "a", Ok(TRANSACTION_TOPIC)),
            (6, SHARE, share, Ok(SHARE_STATE_TOPIC)),
            (6, SHARE, "a", Err(ErrorCode::InvalidRequest)),
            (5, SHARE, share, Err(ErrorCode::InvalidRequest)),
            (6, 3, "a", Err(ErrorCode::InvalidRequest)),
        ] {
            assert_eq!(topic_of(version, kind, key), judged, "{version} {kind} {key}");
        }
    }
}
