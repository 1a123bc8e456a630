//! ShareAcknowledge: a member accepts, releases or rejects records, or renews their locks. A
//! ShareFetch can do the same, with the functions here.

use std::sync::Arc;

use ottla_broker::share::Commit;
use ottla_groups::DeliverySettings;
use ottla_groups::share::partition::{Acknowledgement, AcknowledgementBatch};
use ottla_groups::share::sessions::{FINAL_EPOCH, PartitionId, SessionKey};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::features::SHARE_VERSION;
use ottla_protocol::messages::share_acknowledge_request::ShareAcknowledgeRequest;
use ottla_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::Operation;
use ottla_types::SortedMap;

use crate::RequestContext;
use crate::controller_call::code_and_text;
use crate::leader_hint::{LeaderHint, leader_of, nodes};

/// Maximum length of a member id: that of a UUID with dashes.
const MAX_MEMBER_ID_LEN: usize = 36;

/// The result of the acknowledgements of each partition.
pub(super) type Acknowledged = Vec<(PartitionId, Result<(), ApiError>)>;

/// The acknowledgements of a request; `None` for malformed ones.
pub(super) type Acknowledgements = SortedMap<PartitionId, Option<Acknowledgement>>;

/// Answers a ShareAcknowledge.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let (shares, epoch) = (&context.broker.shares, request.share_session_epoch);
    let key = session_key(context, request.group_id.as_ref(), request.member_id.as_ref());
    let key =
        key.and_then(|key| shares.advance_session(&key, epoch, (&[], &[]), |_| ()).map(|()| key));
    let key = match key {
        Ok(key) => key,
        Err(error) => return error.into(),
    };
    let settings = shares.settings(context.broker, &key.group_id);
    let commits = begin(context, &key, &settings, parse(request));
    // A large request lets the next one run. Its results cannot be returned early in any case.
    context.begin_wait(commits.len());
    let results = finish(commits).await;
    if epoch == FINAL_EPOCH {
        shares.close_session(&key);
    }
    respond(context, &settings, results)
}

fn parse(request: ShareAcknowledgeRequest) -> Acknowledgements {
    let mut parsed = SortedMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = partition.acknowledgement_batches.iter().map(|it| AcknowledgementBatch {
                first_offset: it.first_offset,
                last_offset: it.last_offset,
                types: &it.acknowledge_types,
            });
            let acknowledgement = Acknowledgement::parse(batches, request.is_renew_ack);
            parsed.insert((topic.topic_id, partition.partition_index), acknowledgement);
        }
    }
    parsed
}

fn respond(
    context: &RequestContext<'_>,
    settings: &DeliverySettings,
    results: Acknowledged,
) -> ShareAcknowledgeResponse {
    let (image, mut leaders) = (context.image(), Vec::new());
    let mut responses = Vec::<ShareAcknowledgeTopicResponse>::new();
    for (id, result) in results {
        let (topic_id, partition_index) = id;
        let (error_code, error_message) = code_and_text(&result);
        let error = result.err().map_or(ErrorCode::None, |error| error.code);
        let mut data =
            PartitionData { partition_index, error_code, error_message, ..Default::default() };
        if let Some(LeaderHint { leader, epoch }) = leader_hint(&image, id, error) {
            data.current_leader = LeaderIdAndEpoch {
                leader_id: leader.0,
                leader_epoch: epoch.0,
                ..Default::default()
            };
            leaders.push(leader);
        }
        match responses.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
            _ => responses.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions: vec![data],
                ..Default::default()
            }),
        }
    }
    let endpoints = nodes(&image, &context.connection.listener.name, leaders).map(|node| {
        let (host, port, rack) = (node.host.into(), node.port.into(), node.rack.map(Str::from));
        NodeEndpoint { node_id: node.id.0, host, port, rack, ..Default::default() }
    });
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: lock_timeout_ms(settings),
        responses,
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}

/// Checks that share groups are enabled, and the ids in a request.
pub(super) fn session_key(
    context: &RequestContext<'_>,
    group_id: Option<&Str>,
    member_id: Option<&Str>,
) -> Result<SessionKey, ErrorCode> {
    if context.broker.image.borrow().feature_level(SHARE_VERSION) < 1 {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let is_valid = |id: &&Str| (1..=MAX_MEMBER_ID_LEN).contains(&id.encode_utf16().count());
    let (group_id, member_id) =
        group_id.zip(member_id.filter(is_valid)).ok_or(ErrorCode::InvalidRequest)?;
    Ok(SessionKey { group_id: group_id.into(), member_id: member_id.into() })
}

/// Checks that the client may read a partition, and that it exists.
pub(super) fn check_partition(
    context: &RequestContext<'_>,
    image: &ClusterImage,
    (topic_id, index): PartitionId,
) -> Result<(), ErrorCode> {
    let topic = image.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    context.authorize_topic(Operation::Read, &topic.name)?;
    topic.partition(index).map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Applies the acknowledgements, whose writes then run at the same time.
pub(super) fn begin(
    context: &RequestContext<'_>,
    key: &SessionKey,
    settings: &Arc<DeliverySettings>,
    acknowledgements: Acknowledgements,
) -> Vec<(PartitionId, Result<Option<Commit>, ApiError>)> {
    let (image, now) = (context.image(), context.broker.clock.monotonic());
    let apply = |id, acknowledgement: Option<Acknowledgement>| -> Result<_, ApiError> {
        let checked = check_partition(context, &image, id);
        let acknowledgement = match (checked, acknowledgement) {
            (Ok(()), Some(acknowledgement)) => acknowledgement,
            (Err(error @ ErrorCode::UnknownTopicId), _) | (Err(error), Some(_)) => {
                return Err(error.into());
            }
            (_, None) => return Err(ErrorCode::InvalidRequest.into()),
        };
        if acknowledgement.is_empty() {
            return Ok(None);
        }
        let partition = context.broker.shares.loaded(&key.group_id, id).ok_or_else(|| {
            let text = "This server does not host this topic-partition.";
            ApiError::new(ErrorCode::UnknownTopicOrPartition, text)
        })?;
        partition.configure(settings);
        let commit = partition.acknowledge(&key.member_id, &acknowledgement, now);
        commit.map(Some).map_err(|error| ApiError::new(error.code, error.message))
    };
    acknowledgements.into_iter().map(|(id, it)| (id, apply(id, it))).collect()
}

/// Waits until the acknowledgements are stored.
pub(super) async fn finish(
    commits: Vec<(PartitionId, Result<Option<Commit>, ApiError>)>,
) -> Acknowledged {
    let mut results = Vec::with_capacity(commits.len());
    for (id, commit) in commits {
        let result = match commit {
            Ok(Some(commit)) => {
                commit.stored().await.map_err(|error| ApiError::new(error.code, error.message))
            }
            other => other.map(drop),
        };
        results.push((id, result));
    }
    results
}

/// The leader of a partition, if the error sends the client there.
pub(super) fn leader_hint(
    image: &ClusterImage,
    (topic_id, index): PartitionId,
    error: ErrorCode,
) -> Option<LeaderHint> {
    matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
        .then(|| leader_of(image, image.topic_names.get(&topic_id).map_or("", |it| it), index))
}

pub(super) fn lock_timeout_ms(settings: &DeliverySettings) -> i32 {
    i32::try_from(settings.record_lock_duration.as_millis()).unwrap_or(i32::MAX)
}
