//! OffsetFetch (9): the committed offsets of a group, or of many since version 8.

use std::sync::Arc;

use indexmap::map::Entry;
use indexmap::{IndexMap, IndexSet};
use ottla_broker::events::Event;
use ottla_coordinator::GROUP_TOPIC;
use ottla_coordinator::group::command::{
    FetchOffsets, FetchStableOffsets, FetchedOffset, ValidateFetch, WantedOffset,
};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use uuid::Uuid;

use super::answers::topic_name;
use super::leadership::{Confirmations, Leadership};
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;

/// First version with a list of groups (KIP-709).
const BATCHED_FROM: i16 = 8;
/// First version with topic ids.
const TOPIC_IDS_FROM: i16 = 10;
/// First version with an error code for the whole group.
const GROUP_ERROR_FROM: i16 = 2;

/// librdkafka's value for "ask the coordinator". If its assignment has changed during the request,
/// it adopts the offset of an unstable partition, and -1 would trigger `auto.offset.reset`.
const OFFSET_STORED: i64 = -1000;

/// Approximate size of a partition in the response, without its metadata.
const ABOUT_EACH: usize = 100;

/// Answers an OffsetFetch.
pub async fn handle(
    context: &RequestContext<'_>,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut stable = request.require_stable.then(Confirmations::default);
    if context.api_version >= BATCHED_FROM {
        let mut response = OffsetFetchResponse::default();
        let mut limit = AnswerLimit::new();
        for group in each_once(request.groups) {
            response.groups.push(fetch(context, group, stable.as_mut(), &mut limit).await);
        }
        return response;
    }
    let topics = request.topics.map(|topics| {
        let wide = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        wide.collect()
    });
    let group = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    };
    let fetched = fetch(context, group, stable.as_mut(), &mut AnswerLimit::new()).await;
    narrow(context.api_version, fetched)
}

/// The groups, each once and with everything that was requested of it. Otherwise a short request
/// could return long metadata many times.
fn each_once(
    groups: Vec<OffsetFetchRequestGroup>,
) -> impl Iterator<Item = OffsetFetchRequestGroup> {
    let mut each: IndexMap<Str, OffsetFetchRequestGroup> = IndexMap::with_capacity(groups.len());
    for group in groups {
        match each.entry(group.group_id.clone()) {
            Entry::Vacant(entry) => drop(entry.insert(group)),
            Entry::Occupied(mut entry) => {
                let known = &mut entry.get_mut().topics;
                // Null stands for all topics.
                *known = known.take().zip(group.topics).map(|(mut topics, more)| {
                    topics.extend(more);
                    topics
                });
            }
        }
    }
    each.into_values()
}

/// The offsets of one group. If they must be `stable`, offsets that an open transaction may replace
/// are an error (KIP-447), and so are those that another coordinator may have replaced.
async fn fetch(
    context: &RequestContext<'_>,
    group: OffsetFetchRequestGroup,
    stable: Option<&mut Confirmations>,
    limit: &mut AnswerLimit,
) -> OffsetFetchResponseGroup {
    if !context.is_allowed(Operation::Describe, ResourceType::Group, &group.group_id) {
        return denied_group(context.api_version, group);
    }
    let image = context.image();
    let mut response = OffsetFetchResponseGroup {
        group_id: group.group_id.clone(),
        ..OffsetFetchResponseGroup::default()
    };
    let id: Arc<str> = Arc::from(&group.group_id);
    let (mut wanted, mut known, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    let topics = group.topics.map(distinct);
    for topic in topics.iter().flatten() {
        match authorized_name(context, &image, topic) {
            Ok(name) => {
                wanted.extend(topic.partition_indexes.iter().map(|index| WantedOffset {
                    topic: name.clone(),
                    topic_id: topic.topic_id,
                    partition: *index,
                }));
                known.push(topic);
            }
            Err(error) => unknown.push(failed_topic(topic, error)),
        }
    }
    let partitions = topics.is_some().then(|| wanted.clone());
    let require_stable = stable.is_some();
    let member = group.member_id.as_ref().map(Arc::from);
    let who = ValidateFetch { group: id, member, epoch: group.member_epoch };
    match read(context, who, partitions, stable).await {
        Ok(mut fetched) => {
            hide_deleted(&context.broker.controller.image(), &mut fetched, topics.is_some());
            if topics.is_none() {
                hide_denied(context, &mut fetched);
            }
            let notes = fetched.iter().map(|offset| ABOUT_EACH + offset.metadata.len());
            if let Err(error) = limit.take(notes.sum()) {
                response.error_code = error.code.code();
                return response;
            }
            if !require_stable {
                fetched.iter_mut().for_each(|offset| offset.pending = false);
            }
            if topics.is_some() {
                context
                    .emit(|| Event::CommitsFetched { group: &group.group_id, offsets: &fetched });
            }
            response.topics = match topics {
                Some(_) => in_request_order(&known, fetched),
                None => by_topic(&image, context.api_version, fetched),
            };
            response.topics.append(&mut unknown);
        }
        Err(error) => {
            response.error_code = error.code();
            let must_retry = require_stable
                && error == ErrorCode::NotCoordinator
                && image.topic(GROUP_TOPIC).is_some();
            if must_retry || context.api_version < GROUP_ERROR_FROM {
                let nothing = |it: WantedOffset| FetchedOffset::none(it.topic, it.partition, false);
                let nothing = wanted.into_iter().map(nothing).collect();
                response.topics = in_request_order(&known, nothing);
            }
            if must_retry {
                ask_for_retry(&mut response);
            }
        }
    }
    response
}

/// The name of a topic that the client may describe.
fn authorized_name(
    context: &RequestContext<'_>,
    image: &ClusterImage,
    topic: &OffsetFetchRequestTopics,
) -> Result<Arc<str>, ErrorCode> {
    let name = topic_name(image, context.api_version, &topic.name, topic.topic_id);
    let name = name.ok_or(ErrorCode::UnknownTopicId)?;
    context.authorize_topic(Operation::Describe, &name)?;
    Ok(name)
}

/// Removes the offsets of topics that the client may not describe.
fn hide_denied(context: &RequestContext<'_>, fetched: &mut Vec<FetchedOffset>) {
    let (operation, kind) = (Operation::Describe, ResourceType::Topic);
    fetched.retain(|offset| context.is_allowed_quietly(operation, kind, &offset.topic));
}

/// The result for a group that the client may not describe. Old versions have errors only for
/// partitions.
fn denied_group(version: i16, group: OffsetFetchRequestGroup) -> OffsetFetchResponseGroup {
    let error = ErrorCode::GroupAuthorizationFailed;
    let topics = group.topics.iter().flatten().filter(|_| version < GROUP_ERROR_FROM);
    OffsetFetchResponseGroup {
        topics: topics.map(|topic| failed_topic(topic, error)).collect(),
        group_id: group.group_id,
        error_code: error.code(),
        ..OffsetFetchResponseGroup::default()
    }
}

async fn read(
    context: &RequestContext<'_>,
    who: ValidateFetch,
    partitions: Option<Vec<WantedOffset>>,
    stable: Option<&mut Confirmations>,
) -> Result<Vec<FetchedOffset>, ErrorCode> {
    let group = &who.group.clone();
    if who.member.is_some() || who.epoch >= 0 {
        match context.submit_to_group(group, who).await {
            Ok(ErrorCode::None) => {}
            Ok(error) | Err(error) => return Err(retriable(error)),
        }
    }
    let answer = match stable {
        None => {
            let command = FetchOffsets { group: group.clone(), partitions };
            context.submit_to_group(group, command).await
        }
        Some(confirmations) => {
            let is_confirmed = match confirmations.confirm(context, group).await {
                Leadership::Confirmed => true,
                Leadership::Unknown => false,
                Leadership::Lost => return Err(ErrorCode::NotCoordinator),
            };
            let command = FetchStableOffsets { group: group.clone(), partitions, is_confirmed };
            context.submit_to_group(group, command).await
        }
    };
    answer.map_err(retriable)?
}

/// As in Kafka, whose consumers before 3.9 do not retry after COORDINATOR_NOT_AVAILABLE.
fn retriable(error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::CoordinatorNotAvailable { ErrorCode::NotCoordinator } else { error }
}

/// After NOT_COORDINATOR, librdkafka looks for the coordinator, but only repeats the request if a
/// partition is unstable, too. Otherwise its consumer never reads the partitions. Kafka's clients
/// ignore the partitions of a group with an error.
fn ask_for_retry(response: &mut OffsetFetchResponseGroup) {
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_code = ErrorCode::UnstableOffsetCommit.code();
        partition.committed_offset = OFFSET_STORED;
    }
}

/// Hides offsets of deleted topics whose tombstones are not committed yet. A consumer of a new topic
/// with the same name would skip records. `image` must not be older than the offsets.
fn hide_deleted(image: &ClusterImage, fetched: &mut Vec<FetchedOffset>, were_named: bool) {
    fetched.retain_mut(|offset| {
        if offset.topic_id.is_nil() || image.topic_by_id(offset.topic_id).is_some() {
            return true;
        }
        *offset = FetchedOffset::none(offset.topic.clone(), offset.partition, offset.pending);
        were_named
    });
}

/// The topics, each with its partitions once.
fn distinct(topics: Vec<OffsetFetchRequestTopics>) -> Vec<OffsetFetchRequestTopics> {
    let mut each: IndexMap<(Str, Uuid), IndexSet<i32>> = IndexMap::new();
    for topic in topics {
        each.entry((topic.name, topic.topic_id)).or_default().extend(topic.partition_indexes);
    }
    let topic = |((name, topic_id), partitions): ((Str, Uuid), IndexSet<i32>)| {
        let partition_indexes = partitions.into_iter().collect();
        OffsetFetchRequestTopics { name, topic_id, partition_indexes, ..Default::default() }
    };
    each.into_iter().map(topic).collect()
}

fn failed_topic(topic: &OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        metadata: Some(Str::default()),
        error_code: error.code(),
        ..OffsetFetchResponsePartitions::default()
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
        ..OffsetFetchResponseTopics::default()
    }
}

/// Offsets in the order of the request, grouped by its topics.
fn in_request_order(
    asked: &[&OffsetFetchRequestTopics],
    fetched: Vec<FetchedOffset>,
) -> Vec<OffsetFetchResponseTopics> {
    let mut fetched = fetched.into_iter();
    let answer = |topic: &&OffsetFetchRequestTopics| OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: fetched
            .by_ref()
            .take(topic.partition_indexes.len())
            .map(offset_response)
            .collect(),
        ..OffsetFetchResponseTopics::default()
    };
    asked.iter().map(answer).collect()
}

fn offset_response(offset: FetchedOffset) -> OffsetFetchResponsePartitions {
    if offset.pending {
        return OffsetFetchResponsePartitions {
            partition_index: offset.partition,
            committed_offset: -1,
            metadata: Some(Str::default()),
            error_code: ErrorCode::UnstableOffsetCommit.code(),
            ..OffsetFetchResponsePartitions::default()
        };
    }
    OffsetFetchResponsePartitions {
        partition_index: offset.partition,
        committed_offset: offset.offset.0,
        committed_leader_epoch: offset.leader_epoch.0,
        metadata: Some(Str::from(&offset.metadata)),
        ..OffsetFetchResponsePartitions::default()
    }
}

/// Groups consecutive offsets by topic.
fn by_topic(
    image: &ClusterImage,
    version: i16,
    fetched: Vec<FetchedOffset>,
) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: Vec<(Arc<str>, OffsetFetchResponseTopics)> = Vec::new();
    for offset in fetched {
        if topics.last().is_none_or(|(name, _)| *name != offset.topic) {
            let id = image.topic(&offset.topic).map_or(Uuid::nil(), |topic| topic.id);
            if version >= TOPIC_IDS_FROM && id.is_nil() {
                // The id of a deleted topic is unknown.
                continue;
            }
            let topic = OffsetFetchResponseTopics {
                name: Str::from(&offset.topic),
                topic_id: if version >= TOPIC_IDS_FROM { id } else { Uuid::nil() },
                ..OffsetFetchResponseTopics::default()
            };
            topics.push((offset.topic.clone(), topic));
        }
        if let Some((_, topic)) = topics.last_mut() {
            topic.partitions.push(offset_response(offset));
        }
    }
    topics.into_iter().map(|(_, topic)| topic).collect()
}

/// The response for one group in the form before version 8.
fn narrow(version: i16, group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let error = group.error_code;
    let in_partitions = if version < GROUP_ERROR_FROM { error } else { 0 };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: if in_partitions == 0 { partition.error_code } else { in_partitions },
                ..OffsetFetchResponsePartition::default()
            })
            .collect(),
        ..OffsetFetchResponseTopic::default()
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: error,
        ..OffsetFetchResponse::default()
    }
}
