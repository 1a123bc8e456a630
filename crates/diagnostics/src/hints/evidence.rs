//! Turns events into observations, with what the broker knows besides.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::events::{Event, Origin};
use ottla_broker::faults::recent::cut;
use ottla_broker::fetch_sessions::FetchContext;
use ottla_config::keys;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_network::{ConnectionInfo, Mismatch};
use ottla_partition::{LogOffsetSnapshot, PartitionError, Readable};
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_records::append_plan::ValidateError;
use ottla_storage::log::{AppendError, OffsetSpec};
use ottla_types::{BrokerId, Offset, TopicPartition};

use super::names::similar_topic;
use super::rules::MIN_WAIT;
use super::{Hints, addresses, crash_loop, kafka3};
use crate::recorder::observations::{
    Client, EXPLAINED_PARTITIONS, Ends, Kafka3, Limit, Observation,
};
use crate::recorder::{Blocked, Session};

/// Time between two reports of the same wait.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

fn client(origin: &Origin<'_>) -> Client {
    Client::new(origin.client_id, origin.connection.peer.ip())
}

pub fn of_event(hints: &Hints, origin: &Origin<'_>, event: &Event<'_>) {
    let observation = match *event {
        Event::UnexpectedSasl => ends(hints, origin.connection).map(Observation::UnexpectedSasl),
        Event::AppendFailed { partition, error } => append_failure(origin, partition, error),
        Event::ProducerInitialized { transactional_id, id, epoch } => {
            let transactional_id = cut(transactional_id).into();
            Some(Observation::ProducerBegan { client: client(origin), transactional_id, id, epoch })
        }
        Event::ProducerFenced { id, epoch } => {
            Some(Observation::Fenced { client: client(origin), id, epoch })
        }
        Event::OffsetListed {
            partition,
            spec: OffsetSpec::Latest,
            offset: Some(offset @ Offset(1..)),
        } => Some(Observation::ToldEnd {
            client: client(origin),
            partition: partition.clone(),
            offset,
        }),
        Event::CommitsFetched { group, offsets } => {
            let (client, group) = (client(origin), Arc::from(cut(group)));
            for it in offsets.iter().filter(|it| !it.pending).take(EXPLAINED_PARTITIONS) {
                hints.report(Observation::ToldCommit {
                    client: client.clone(),
                    group: Arc::clone(&group),
                    partition: TopicPartition::new(it.topic.clone(), it.partition),
                    offset: (it.offset.0 >= 0).then_some(it.offset),
                });
            }
            None
        }
        Event::CoordinatorFound(image) => directed(origin, image),
        Event::MetadataRequested { request, image } => {
            kafka3::note_retry(hints, origin, request);
            leads_to(origin.broker.node_id, request, image)
                .then(|| directed(origin, image))
                .flatten()
        }
        Event::TopicCalledUnknown(topic) if is_writer_of_kafka_go(origin) => {
            Some(Observation::FirstWriteFails { client: client(origin), topic: topic.into() })
        }
        Event::TopicCalledUnknown(topic) => kafka3::called_unknown(hints, origin, topic),
        Event::TopicAutoCreated(topic) => {
            let image = origin.broker.controller.image();
            let other = similar_topic(topic, image.topics.values().map(|it| &it.name)).cloned();
            other.map(|other| Observation::CreatedSimilar {
                client: client(origin),
                topic: topic.into(),
                other,
            })
        }
        Event::TopicRefused {
            topic,
            error: ErrorCode::InvalidReplicationFactor,
            replicas,
            setting,
        } => too_few_brokers(origin, topic, replicas, setting),
        Event::ExpiredAtOnce => {
            Some(kafka3::expects(origin, None, Kafka3::ZeroTimeout(origin.api)))
        }
        Event::SettingsRefused(ref refused) => kafka3::refused_settings(origin, refused),
        _ => None,
    };
    if let Some(observation) = observation {
        hints.report(observation);
    }
}

/// For a client and a listener that do not fit.
pub fn of_mismatch(hints: &Hints, connection: &ConnectionInfo, mismatch: Mismatch) {
    let observation = match mismatch {
        Mismatch::UnexpectedTls => ends(hints, connection).map(Observation::UnexpectedTls),
        Mismatch::MissingTls => ends(hints, connection).map(Observation::MissingTls),
        Mismatch::MissingSasl => ends(hints, connection).map(Observation::MissingSasl),
        Mismatch::TooLarge { size, max } => {
            Some(Observation::RequestTooLarge { address: connection.peer.ip(), size, max })
        }
    };
    if let Some(observation) = observation {
        hints.report(observation);
    }
}

/// `None` for a controller's listener: the nodes that use it have no setting `security.protocol`.
fn ends(hints: &Hints, connection: &ConnectionInfo) -> Option<Ends> {
    let (config, name) = (hints.config.current(), connection.listener.configured_name());
    let protocol = config.node().listeners.iter().find(|it| it.listener == name)?.protocol;
    Some(Ends { address: connection.peer.ip(), listener: name.to_owned(), protocol })
}

/// False for requests that clients also send to a bootstrap server.
#[inline]
pub fn needs_advertised_address(api: Api) -> bool {
    !matches!(
        api,
        Api::ApiVersions
            | Api::SaslHandshake
            | Api::Metadata
            | Api::DescribeCluster
            | Api::FindCoordinator
            | Api::InitProducerId
            | Api::GetTelemetrySubscriptions
            | Api::PushTelemetry
    )
}

pub fn of_arrival(hints: &Hints, origin: &Origin<'_>) {
    let ConnectionInfo { peer, listener, .. } = origin.connection;
    hints.report(Observation::Arrived(peer.ip(), listener.name.as_str().into()));
}

/// A request that names no topics may be a probe, and one with a topic that is missing or has no leader
/// is repeated for that reason.
fn leads_to(node: BrokerId, request: &MetadataRequest, image: &ClusterImage) -> bool {
    let mut leads = false;
    for topic in request.topics.iter().flatten() {
        let Some(topic) = topic.name.as_ref().and_then(|name| image.topic(name)) else {
            return false;
        };
        for partition in &topic.partitions {
            let Some(leader) = partition.leader else { return false };
            leads |= leader == node;
        }
    }
    leads
}

fn directed(origin: &Origin<'_>, image: &ClusterImage) -> Option<Observation> {
    let own = image.broker(origin.broker.node_id)?;
    let address_of =
        |listener: &str| own.address(listener).map(|(host, port)| (host.to_owned(), port));
    let ConnectionInfo { peer, listener, .. } = origin.connection;
    let config = origin.broker.config.current();
    let route = addresses::route(config.node(), &address_of, &listener.name, peer.ip())?;
    Some(Observation::Directed { client: client(origin), route: Box::new(route) })
}

pub fn of_first_read(
    hints: &Hints,
    origin: &Origin<'_>,
    partition: &TopicPartition,
    offset: Offset,
    readable: &Readable,
) {
    let client = client(origin);
    if readable.slice.is_some()
        && let Some(resumed) = hints
            .recorder
            .look_back(|history, now| crash_loop::resumed(history, now, &client, partition, offset))
    {
        hints.report(resumed);
    }
    hints.report(Observation::Began {
        client,
        partition: partition.clone(),
        offset,
        is_late: offset > readable.offsets.log_start,
        is_at_end: offset == readable.offsets.high_watermark,
    });
}

/// For the end of a fetch with `read_committed`. A partition that waits is not read again, so this looks
/// at each of its session.
pub fn of_committed_fetch(
    hints: &Hints,
    origin: &Origin<'_>,
    session: &Session,
    fetch: &FetchContext,
) {
    let now = origin.broker.clock.monotonic();
    let mut blocked = session.blocked.lock();
    let before = std::mem::take(&mut *blocked);
    for (_, entry) in fetch.session.slots().take(EXPLAINED_PARTITIONS) {
        let (Some(partition), offset) = (&entry.state.partition, entry.wanted.fetch_offset) else {
            continue;
        };
        let LogOffsetSnapshot { last_stable, high_watermark, .. } = partition.offsets();
        if offset != last_stable || offset == high_watermark {
            continue;
        }
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one((partition.name(), offset));
        let known = before.iter().find(|it| it.key == key).copied();
        let mut wait = known.unwrap_or(Blocked { key, since: now, next_report: now + MIN_WAIT });
        if now >= wait.next_report {
            wait.next_report = now + REPORT_INTERVAL;
            let mut producers = partition.producers().into_iter();
            if let Some((producer, _)) = producers.find(|it| it.1.transaction_start == Some(offset))
            {
                let (client, partition) = (client(origin), partition.name().clone());
                let waited = now.saturating_sub(wait.since);
                hints.report(Observation::HeldBack { client, partition, offset, producer, waited });
            }
        }
        blocked.push(wait);
    }
}

fn append_failure(
    origin: &Origin<'_>,
    partition: &TopicPartition,
    error: &PartitionError,
) -> Option<Observation> {
    let (client, topic) = (client(origin), Arc::clone(&partition.topic));
    let topic_sets = |key: &str| {
        let image = origin.broker.image.borrow();
        let settings = image.settings(&ConfigResource::topic(Arc::clone(&partition.topic)));
        settings.is_some_and(|settings| settings.contains_key(key))
    };
    Some(match *error {
        PartitionError::NotEnoughReplicas { in_sync, min_in_sync: min } => {
            let is_set_for_topic = topic_sets("min.insync.replicas");
            let partition = partition.clone();
            Observation::TooFewInSync { client, partition, in_sync, min, is_set_for_topic }
        }
        PartitionError::Append(AppendError::TooLargeForSegment { size, limit: max }) => {
            Observation::BatchTooLarge { client, topic, size, max, limit: Limit::Segment }
        }
        PartitionError::Append(AppendError::Invalid(ValidateError::TooLarge {
            size,
            limit: max,
        })) => {
            let is_own = topic_sets("max.message.bytes");
            let limit = if is_own { Limit::OfTopic } else { Limit::OfBroker };
            Observation::BatchTooLarge { client, topic, size, max: max as u64, limit }
        }
        PartitionError::Append(AppendError::Invalid(ValidateError::Refused(ref records))) => {
            kafka3::refused_records(origin, &topic, records)?
        }
        _ => return None,
    })
}

fn too_few_brokers(
    origin: &Origin<'_>,
    topic: &str,
    replicas: i16,
    setting: Option<&'static str>,
) -> Option<Observation> {
    let default = keys::DEFAULT_REPLICATION_FACTOR;
    let (replicas, setting) = match replicas {
        -1 => (origin.broker.config.current().get(default).try_into().ok()?, Some(default.name)),
        _ => (replicas, setting),
    };
    let (client, topic) = (client(origin), topic.into());
    let brokers = origin.broker.controller.image().brokers.len();
    (usize::try_from(replicas).ok()? > brokers).then_some(Observation::TooFewBrokers {
        client,
        topic,
        replicas,
        brokers,
        setting,
        allows_fewer: origin.broker.config.current().get(keys::OTTLA_FEWER_REPLICAS_ENABLE),
    })
}

/// It does not name its software, and by default has no client id.
fn is_writer_of_kafka_go(origin: &Origin<'_>) -> bool {
    const NEWEST_METADATA: i16 = 8;
    origin.api_version == NEWEST_METADATA
        && origin.connection.software.get().is_none()
        && (origin.client_id.is_empty() || origin.client_id.contains("kafka-go"))
}
