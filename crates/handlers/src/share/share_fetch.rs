//! ShareFetch: a member acquires records from the partitions of its session, and acknowledges those
//! that it had.
//!
//! Unlike Kafka, it acquires only after its acknowledgements are stored. The response has to wait for
//! them anyway, and locks that expire meanwhile would count as deliveries that no member has seen.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::events::Event;
use ottla_broker::share;
use ottla_broker::share::{Delivery, FetchParams};
use ottla_groups::DeliverySettings;
use ottla_groups::share::partition::{Acknowledgement, AcknowledgementBatch, AcquireMode, Demand};
use ottla_groups::share::sessions::{FINAL_EPOCH, INITIAL_EPOCH, PartitionId, SessionKey};
use ottla_protocol::messages::share_fetch_request::ShareFetchRequest;
use ottla_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use ottla_protocol::{ErrorCode, Records, Str};
use ottla_system::sys::clock::{sleep, within};
use ottla_types::SortedMap;

use super::share_acknowledge::{
    self, Acknowledged, Acknowledgements, check_partition, leader_hint, lock_timeout_ms,
    session_key,
};
use crate::RequestContext;
use crate::controller_call::code_and_text;
use crate::fetch::{deadline, region};
use crate::leader_hint::{LeaderHint, nodes};
use crate::quotas::Meter;

/// Maximum time that a fetch waits for the verifications that it has begun, whatever its own limit.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(1);

type Fetched = Vec<(PartitionId, Result<Delivery, ErrorCode>)>;

/// Answers a ShareFetch.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ShareFetchRequest,
) -> ShareFetchResponse {
    serve(context, request).await.unwrap_or_else(ShareFetchResponse::from)
}

async fn serve(
    context: &RequestContext<'_>,
    request: ShareFetchRequest,
) -> Result<ShareFetchResponse, ErrorCode> {
    let (shares, epoch) = (&context.broker.shares, request.share_session_epoch);
    let key = session_key(context, request.group_id.as_ref(), request.member_id.as_ref())?;
    let params = params(context, &request, &key)?;
    let acknowledgements = acknowledgements(&request);
    if epoch == INITIAL_EPOCH && !acknowledgements.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let is_new = epoch == INITIAL_EPOCH
        || shares.read_session(&key, |it| !named(&request).all(|id| it.has(&id))) == Some(true);
    let (partitions, is_renewal) = (use_session(context, &request, &key), request.is_renew_ack);
    // Nothing of the frame is kept while the fetch waits.
    drop(request);
    let partitions = match partitions {
        // The member would return at once.
        Err(error @ ErrorCode::ShareSessionLimitReached) if context.begin_wait(0) => {
            sleep(params.deadline.saturating_sub(context.broker.clock.monotonic())).await;
            return Err(error);
        }
        other => other?,
    };
    let mut settings = shares.settings(context.broker, &key.group_id);
    let size = partitions.len() + acknowledgements.len();
    let mut acknowledged = Vec::new();
    if !acknowledgements.is_empty() {
        let commits = share_acknowledge::begin(context, &key, &settings, acknowledgements);
        context.begin_wait(size);
        acknowledged = share_acknowledge::finish(commits).await;
        settings = shares.settings(context.broker, &key.group_id);
    }
    let mut fetched = Vec::new();
    // A renewal must not wait while the locks run out again. Records for a client above its quota
    // would stay locked, so it is asked first.
    if !is_renewal && !partitions.is_empty() && context.meter.is_none_or(|it| it.admit_fetch(0)) {
        fetched = fetch(context, &key, &settings, (partitions, size), is_new, &params).await;
        if fetched.iter().flat_map(|(_, it)| it).any(|delivery| !delivery.acquired.is_empty()) {
            context.emit(|| Event::Acquired);
        }
        if let Some(meter) = context.meter {
            meter.admit_fetch(fetched.iter().flat_map(|(_, it)| it).map(Delivery::bytes).sum());
        }
    }
    match epoch {
        FINAL_EPOCH => shares.close_session(&key),
        _ => shares.finish_fetch(&key, |session| {
            fetched.retain(|(id, result)| {
                let has_records = result.as_ref().is_ok_and(|it| !it.acquired.is_empty());
                epoch == INITIAL_EPOCH || session.report(*id, has_records, result.is_err())
            });
        })?,
    }
    Ok(respond(context, &settings, fetched, acknowledged))
}

fn params<'a>(
    context: &RequestContext<'_>,
    request: &ShareFetchRequest,
    key: &'a SessionKey,
) -> Result<FetchParams<'a>, ErrorCode> {
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    let mode =
        AcquireMode::from_code(request.share_acquire_mode).ok_or(ErrorCode::InvalidRequest)?;
    let broker_max = context.broker.config.fetch_max_bytes();
    let quota_max = context.meter.map_or(i32::MAX, Meter::max_fetch_bytes).max(1);
    let max_bytes = request.max_bytes.min(broker_max).min(quota_max);
    let (max_records, batch_size) = (request.max_records.into(), request.batch_size.into());
    Ok(FetchParams {
        demand: Demand { member: &key.member_id, mode, max_records, batch_size },
        min_bytes: usize::try_from(request.min_bytes.min(max_bytes)).unwrap_or(0),
        max_bytes: usize::try_from(max_bytes).unwrap_or(0),
        deadline: deadline::of(context, request.max_wait_ms, true),
    })
}

/// If any partition has acknowledgements, all get a result for them, as in Kafka.
fn acknowledgements(request: &ShareFetchRequest) -> Acknowledgements {
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it))
    });
    if partitions.clone().all(|(_, partition)| partition.acknowledgement_batches.is_empty()) {
        return Acknowledgements::new();
    }
    let parsed = partitions.map(|(id, partition)| {
        let batches = partition.acknowledgement_batches.iter().map(|it| AcknowledgementBatch {
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            types: &it.acknowledge_types,
        });
        (id, Acknowledgement::parse(batches, request.is_renew_ack))
    });
    parsed.collect()
}

/// The partitions that the request adds to its session, or has acknowledgements for.
pub fn named(request: &ShareFetchRequest) -> impl Iterator<Item = PartitionId> {
    request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index))
    })
}

/// The partitions that the request removes from its session.
pub fn forgotten(request: &ShareFetchRequest) -> impl Iterator<Item = PartitionId> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)))
}

/// Opens or advances the session, and returns the partitions to fetch from.
fn use_session(
    context: &RequestContext<'_>,
    request: &ShareFetchRequest,
    key: &SessionKey,
) -> Result<Vec<PartitionId>, ErrorCode> {
    let (shares, epoch) = (&context.broker.shares, request.share_session_epoch);
    let added: Vec<_> = named(request).collect();
    if epoch == INITIAL_EPOCH {
        return shares.open_session(
            &context.broker.config.current(),
            context.connection,
            key,
            &added,
        );
    }
    let forgotten: Vec<_> = forgotten(request).collect();
    shares.advance_session(key, epoch, (&added, &forgotten), |session| match epoch {
        FINAL_EPOCH => Vec::new(),
        _ => session.partitions(epoch),
    })
}

/// `size` is the number of partitions that the request keeps in memory. With `is_new`, the session
/// has partitions that it did not have before.
async fn fetch(
    context: &RequestContext<'_>,
    key: &SessionKey,
    settings: &Arc<DeliverySettings>,
    (partitions, size): (Vec<PartitionId>, usize),
    is_new: bool,
    params: &FetchParams<'_>,
) -> Fetched {
    let (broker, image) = (context.broker, context.image());
    let (mut fetched, mut ids, mut led) = (Vec::new(), Vec::new(), Vec::new());
    for id in partitions {
        let found = match check_partition(context, &image, id) {
            Ok(()) if params.demand.max_records <= 0 || params.max_bytes == 0 => continue,
            Ok(()) => broker.shares.load(broker, &key.group_id, id, settings),
            Err(error) => Err(error),
        };
        match found {
            Ok(partition) => {
                partition.configure(settings);
                ids.push(id);
                led.push(partition);
            }
            Err(error) => fetched.push((id, Err(error))),
        }
    }
    drop(image);
    let now = broker.clock.monotonic();
    let verifications =
        Vec::from_iter(led.iter().filter_map(|it| it.begin_verification(is_new, now)));
    // Otherwise partitions whose share coordinator is quicker could fill every response.
    if !verifications.is_empty() && context.begin_wait(size) {
        let all = async {
            for ended in verifications {
                let _ = ended.await;
            }
        };
        within(VERIFICATION_TIMEOUT, all).await;
    }
    if !led.is_empty() {
        let (may_wait, has_session) =
            (|| context.begin_wait(size), || broker.shares.has_session(key));
        let results = share::fetch(&*broker.clock, &led, params, may_wait, has_session).await;
        let results = ids.into_iter().zip(results).filter_map(|(id, result)| Some((id, result?)));
        // The Java client would throw. The next fetch tries to load the partition again.
        fetched.extend(
            results.filter(|(_, it)| !matches!(it, Err(ErrorCode::CoordinatorNotAvailable))),
        );
    }
    fetched
}

fn respond(
    context: &RequestContext<'_>,
    settings: &DeliverySettings,
    fetched: Fetched,
    acknowledged: Acknowledged,
) -> ShareFetchResponse {
    let (image, mut leaders) = (context.image(), Vec::new());
    let empty = |partition_index| PartitionData {
        partition_index,
        records: Some(Records::default()),
        ..Default::default()
    };
    let mut partitions = SortedMap::new();
    for (id, result) in fetched {
        let data = partitions.entry(id).or_insert_with(|| empty(id.1));
        let error = result.map(|delivery| fill(data, delivery)).err().unwrap_or(ErrorCode::None);
        data.error_code = error.code();
        if let Some(LeaderHint { leader, epoch }) = leader_hint(&image, id, error) {
            data.current_leader = LeaderIdAndEpoch {
                leader_id: leader.0,
                leader_epoch: epoch.0,
                ..Default::default()
            };
            leaders.push(leader);
        }
    }
    for (id, result) in acknowledged {
        let data = partitions.entry(id).or_insert_with(|| empty(id.1));
        (data.acknowledge_error_code, data.acknowledge_error_message) = code_and_text(&result);
    }
    let mut responses = Vec::<ShareFetchableTopicResponse>::new();
    for ((topic_id, _), data) in partitions {
        match responses.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
            _ => responses.push(ShareFetchableTopicResponse {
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
    ShareFetchResponse {
        acquisition_lock_timeout_ms: lock_timeout_ms(settings),
        responses,
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}

fn fill(data: &mut PartitionData, delivery: Delivery) {
    let acquired = delivery.acquired.iter().map(|range| AcquiredRecords {
        first_offset: range.first_offset.0,
        last_offset: range.last_offset.0,
        delivery_count: range.delivery_count,
        ..Default::default()
    });
    data.acquired_records = acquired.collect();
    data.records = Some(Records::Regions(delivery.records.into_iter().map(region).collect()));
}
