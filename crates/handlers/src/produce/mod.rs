//! Produce: appends one batch to each partition, and waits as `acks` demands.
//!
//! Partitions are independent: an invalid batch fails only its own. With acks=0 there is no
//! response. An error then closes the connection, which is the only way to inform the client; it
//! reloads its metadata.
//!
//! The message sets of versions 0 to 2 become a batch when they are validated. Most requests with one
//! batch take a shorter way, through `single.rs`. Batches that must not hold up the network thread,
//! because writes have been slow, are appended by `postponed.rs`.

mod answer;
mod first_batches;
mod postponed;
pub(super) mod single;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::error_code::{commit_error, missing_error, partition_error, validate_error};
use ottla_broker::events::Event;
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::{Acks, Appended, Partition, PartitionError, WriteBudget};
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ApiError, ErrorCode, ItemError, Records};
use ottla_records::append_plan::ValidateError;
use ottla_records::batch::{BatchError, BatchHeader};
use ottla_records::validate::{FORMAT_2_FROM, ProducedBatch};
use ottla_security::acl::{Operation, ResourceType};
use ottla_storage::log::AppendError;
use ottla_system::sys::clock::{Clock, within};

pub use self::first_batches::remember_first_batches;
use super::access::AuthorizedTopic;
use super::duplicates::merge_topics;
use super::produce::answer::{PartOutcome, TopicOutcomes};
use super::produce::postponed::Postponed;
use super::produce::transactions::{Verified, verify_all};
use super::{Outcome, RequestContext, refusals};

/// First version that names topics by id (KIP-516).
const BY_TOPIC_ID: i16 = 13;
/// The client id of Kafka's tools, which can write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";
/// Minimum value of a batch's length field.
const LEAST_LENGTH: i32 = 14;
/// Topics that only coordinators write to.
const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Handles a Produce.
pub async fn handle(
    context: &RequestContext<'_>,
    mut request: ProduceRequest,
) -> Outcome<ProduceResponse> {
    context.notes.summarize(|summary| {
        summary.acks = Some(request.acks);
        let image = context.image();
        let named = request.topic_data.iter().filter(|it| !it.partition_data.is_empty());
        for name in named.filter_map(|it| topic_name(&image, context.api_version, it)) {
            summary.note_topic(&name);
        }
    });
    let refused = refusal(context, &request);
    request.topic_data = merge_topics(
        request.topic_data,
        |topic| (topic.name.clone(), topic.topic_id),
        |topic| &mut topic.partition_data,
        |part| part.index,
    );
    let acks = Acks::from_code(request.acks);
    let timeout_ms = request.timeout_ms;
    let verified = match (refused, &request.transactional_id) {
        (Some(error), _) => Err(error),
        (None, Some(id)) => verify_all(context, &request, id).await.map_err(ApiError::from),
        (None, None) => Ok(Verified::nothing()),
    };
    let (mut budget, mut postponed) = (WriteBudget::default(), Vec::new());
    let mut topics = match verified {
        Ok(verified) => append_all(context, &request, &verified, &mut budget, &mut postponed),
        Err(error) => refuse_all(&request, &error),
    };
    if !postponed.is_empty() {
        // Boxed, so that the futures of other requests do not grow.
        Box::pin(postponed::append_all(context, &request, postponed, budget, &mut topics)).await;
    }
    if request.transactional_id.is_some() {
        transactions::name_producer(context, &request, &topics);
    }
    if acks == Some(Acks::None) {
        return close_on_error(context, &topics);
    }
    if topics.iter().any(|topic| topic.partitions.iter().any(PartOutcome::is_pending)) {
        // The records are in the log, so the frame is not needed while the request waits.
        topics.iter_mut().for_each(TopicOutcomes::detach);
        drop(request);
        for part in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            wait_for_sync(part).await;
        }
        if acks == Some(Acks::All) {
            let partitions = topics.iter().map(|topic| topic.partitions.len()).sum();
            let deadline = commit_deadline(context, partitions, timeout_ms);
            for part in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                wait_for_commit(&*context.broker.clock, part, deadline).await;
            }
        }
    }
    Outcome::Answer(answer::response(context, topics))
}

fn close_on_error(
    context: &RequestContext<'_>,
    topics: &[TopicOutcomes],
) -> Outcome<ProduceResponse> {
    let failed = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |part| (topic, part)))
        .find(|(_, part)| part.error != ErrorCode::None);
    let Some((topic, part)) = failed else { return Outcome::Silence };
    let (topic, index) = (topic.shown(), part.partition);
    if refusals::is_refusal(part.error.code()) {
        let (code, name) = (part.error.code(), topic.as_str().into());
        let (topic, partition) = (Some(&name), Some(&index));
        context.report_refusal(&ItemError { code, topic, partition, ..ItemError::default() });
    }
    Outcome::Close(format!(
        "produce request with acks=0 from {} failed on {topic}-{index}: {}",
        context.client_id, part.error
    ))
}

/// Appends batches for as long as `budget` allows, and adds the remaining ones to `postponed`. All
/// partitions are looked up here, at one time, so a postponed batch cannot end up in a new topic that
/// has taken the name of its own.
fn append_all(
    context: &RequestContext<'_>,
    request: &ProduceRequest,
    verified: &Verified,
    budget: &mut WriteBudget,
    postponed: &mut Vec<Postponed>,
) -> Vec<TopicOutcomes> {
    let image = context.image();
    // A topic without partitions is left out of the response.
    let named = request.topic_data.iter().enumerate();
    let named = named.filter(|(_, topic)| !topic.partition_data.is_empty());
    let appends = named.enumerate().map(|(in_response, (t, topic))| {
        let name = topic_name(&image, context.api_version, topic);
        let authorized = match &name {
            Some(name) => context.authorize_topic(Operation::Write, name),
            None => Err(ErrorCode::UnknownTopicId),
        };
        let partitions = topic.partition_data.iter().enumerate().map(|(p, part)| {
            let hosted = || authorized.ok()?.hosted(part.index).ok();
            first_batches::in_order(context, (topic, part), hosted, || {
                let topic = match authorized {
                    Ok(topic) => topic,
                    Err(error) => return PartOutcome::failed(part, error),
                };
                let producer = match verified.context((t, p)) {
                    Ok(producer) => producer,
                    Err(unverified) => return PartOutcome::refused(part, unverified),
                };
                let (partition, batch, acks) = match check(context, request, &image, topic, part) {
                    Ok(checked) => checked,
                    Err(error) => return PartOutcome::failed(part, error),
                };
                if budget.allows_append() {
                    let result = partition.append(&batch, &producer, acks);
                    if let Ok(appended) = &result {
                        budget.record(appended);
                    }
                    return outcome(context, &partition, part, &batch, acks, result);
                }
                let index = (t, p);
                postponed.push(Postponed { index, in_response, partition, batch, producer, acks });
                // This is replaced after the append.
                PartOutcome::failed(part, ErrorCode::UnknownServerError)
            })
        });
        TopicOutcomes::new(topic, name.as_ref().map(Arc::clone), partitions.collect())
    });
    appends.collect()
}

fn refuse_all(request: &ProduceRequest, error: &ApiError) -> Vec<TopicOutcomes> {
    let named = request.topic_data.iter().filter(|topic| !topic.partition_data.is_empty());
    named
        .map(|topic| {
            let partitions = topic.partition_data.iter().map(|it| PartOutcome::refused(it, error));
            TopicOutcomes::new(topic, None, partitions.collect())
        })
        .collect()
}

/// The topic's name; `None` if its id is unknown. An unknown name is returned as it is.
fn topic_name(image: &ClusterImage, version: i16, topic: &TopicProduceData) -> Option<Arc<str>> {
    if version >= BY_TOPIC_ID {
        image.topic_names.get(&topic.topic_id).map(Arc::clone)
    } else {
        let known = image.topic(&topic.name).map(|topic| Arc::clone(&topic.name));
        Some(known.unwrap_or_else(|| topic.name.as_str().into()))
    }
}

/// Finds the partition and reads the header of its batch. The error is the result for a partition to
/// which nothing is appended.
fn check(
    context: &RequestContext<'_>,
    request: &ProduceRequest,
    image: &ClusterImage,
    topic: AuthorizedTopic<'_>,
    part: &PartitionProduceData,
) -> Result<(Arc<Partition>, ProducedBatch, Acks), ErrorCode> {
    let known = image.partition(topic.name(), part.index).is_some();
    let hosted = topic.hosted(part.index);
    if !known && hosted.is_err() {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let records = part.records.as_ref().and_then(Records::bytes);
    let records = records.ok_or(ErrorCode::InvalidRecord)?;
    let batch = match ProducedBatch::parse(records, context.api_version) {
        Ok(batch) => batch,
        // Old clients can send an empty message set, which appends nothing.
        Err(_) if records.is_empty() && context.api_version < FORMAT_2_FROM => {
            return Err(ErrorCode::None);
        }
        Err(error) => {
            context.explain(validate_error(&error), &error);
            return Err(validate_error(&error));
        }
    };
    let acks = Acks::from_code(request.acks).ok_or(ErrorCode::InvalidRequiredAcks)?;
    if is_internal(topic.name()) && context.client_id != ADMIN_CLIENT {
        context.explain(ErrorCode::InvalidTopicException, &"only brokers write to this topic");
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = hosted.map_err(|missing| missing_error(missing, true))?;
    Ok((partition, batch, acks))
}

/// Reports the result of an append, and converts it for the response.
fn outcome(
    context: &RequestContext<'_>,
    partition: &Arc<Partition>,
    part: &PartitionProduceData,
    batch: &ProducedBatch,
    acks: Acks,
    result: Result<Appended, PartitionError>,
) -> PartOutcome {
    match result {
        Ok(appended) => {
            let info = &appended.info;
            if !info.duplicate {
                context.emit(|| {
                    let records = (info.last_offset - info.first_offset).unsigned_abs() + 1;
                    Event::Appended { partition: partition.name(), records }
                });
            }
            PartOutcome::appended(part, partition, appended, acks)
        }
        Err(error) => refused(context, part, partition, &error, batch),
    }
}

#[cold]
fn refused(
    context: &RequestContext<'_>,
    part: &PartitionProduceData,
    partition: &Partition,
    error: &PartitionError,
    batch: &ProducedBatch,
) -> PartOutcome {
    let code = partition_error(error);
    let mut outcome = PartOutcome::failed(part, code);
    if !is_plain(code) {
        outcome.log_start = partition.offsets().log_start;
    }
    if let PartitionError::Append(AppendError::Invalid(ValidateError::Refused(refused))) = error {
        let codec = batch.header().codec().unwrap_or_default();
        outcome.explain(refused, partition.name(), codec);
    }
    match outcome.first_problem() {
        Some(problem) => context.explain(code, &problem),
        None => context.explain(code, error),
    }
    context.emit(|| Event::AppendFailed { partition: partition.name(), error });
    outcome
}

/// Errors for which Kafka does not return the log start offset.
fn is_plain(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::UnknownTopicOrPartition
            | E::NotLeaderOrFollower
            | E::MessageTooLarge
            | E::RecordListTooLarge
            | E::CorruptMessage
            | E::KafkaStorageError
            | E::UnknownTopicId
    )
}

/// True for topics that only coordinators write to.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

/// Errors that concern the whole request, as in Kafka: a batch with an unreadable header, or a
/// transactional batch without a transactional id that the client may write with.
fn refusal(context: &RequestContext<'_>, request: &ProduceRequest) -> Option<ApiError> {
    let parts = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let heads = parts
        .filter_map(|part| part.records.as_ref()?.bytes())
        .map(|bytes| BatchHeader::parse(bytes));
    let may_transact = || {
        let id = request.transactional_id.as_ref();
        id.is_some_and(|id| context.is_allowed(Operation::Write, ResourceType::TransactionalId, id))
    };
    for head in heads {
        let text = match head {
            Ok(head) if head.attributes.is_transactional() && !may_transact() => {
                return Some(ErrorCode::TransactionalIdAuthorizationFailed.into());
            }
            Err(BatchError::UnknownMagic(magic)) => {
                format!("Invalid magic found in record: {magic}")
            }
            Err(BatchError::BadLength(length)) if length < LEAST_LENGTH => format!(
                "Record size {length} is less than the minimum record overhead ({LEAST_LENGTH})"
            ),
            _ => continue,
        };
        return Some(ApiError::new(ErrorCode::CorruptMessage, text));
    }
    None
}

/// Waits for a sync that `flush.messages` requires.
async fn wait_for_sync(part: &mut PartOutcome) {
    let Some(syncing) = part.syncing.take() else { return };
    if let Err(error) = syncing.finished().await {
        part.fail(partition_error(&error));
    }
}

/// Begins the wait of a request with acks=all, and returns when it must end.
fn commit_deadline(context: &RequestContext<'_>, partitions: usize, timeout_ms: i32) -> Duration {
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    if context.begin_wait(partitions) { context.received + timeout } else { Duration::ZERO }
}

/// Waits until the appended records are committed, or for the deadline.
async fn wait_for_commit(clock: &dyn Clock, part: &mut PartOutcome, deadline: Duration) {
    let Some((partition, required)) = part.pending.take() else { return };
    let left = deadline.saturating_sub(clock.monotonic());
    part.error = commit_error(within(left, partition.committed(required)).await);
}
