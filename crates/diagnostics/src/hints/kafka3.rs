//! Finds clients that fail here, and would not with `ottla.kafka3.enable`.

use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::events::{Origin, RefusedSettings};
use ottla_broker::faults::recent::cut;
use ottla_config::{Scope, keys, topic};
use ottla_metadata::cluster::{ConfigResource, ResourceType, features};
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_records::append_plan::{RecordProblemKind, RefusedRecords};
use ottla_types::SortedSet;

use super::Hints;
use crate::recorder::observations::{Kafka3, Observation};

/// The newest version of Metadata that KafkaJS has.
const KAFKAJS_METADATA: i16 = 6;
/// A client that has not asked again after this time has given up. KafkaJS retries after 0.3 s.
const GIVES_UP_AFTER: Duration = Duration::from_secs(3);

pub fn expects(origin: &Origin<'_>, topic: Option<&str>, cause: Kafka3) -> Observation {
    let topic = topic.map(|it| cut(it).into());
    Observation::ExpectsKafka3 { client_id: cut(origin.client_id).into(), topic, cause }
}

/// KafkaJS has no fixed client id, and does not name its software. Nor does kafka-go, whose users
/// ask once to learn whether a topic exists.
fn may_be_kafkajs(origin: &Origin<'_>) -> bool {
    origin.api_version == KAFKAJS_METADATA
        && origin.connection.software.get().is_none()
        && !origin.client_id.contains("kafka-go")
}

/// For a Metadata request that creates a topic, and calls it unknown. Most clients ask again, and so
/// does a producer of KafkaJS, whose first request is the same as a consumer's.
pub fn called_unknown(hints: &Hints, origin: &Origin<'_>, topic: &str) -> Option<Observation> {
    if origin.client_id == "pykafka" {
        return Some(expects(origin, Some(topic), Kafka3::UnknownWhileCreated));
    }
    // Among several brokers, the client may ask another one.
    if may_be_kafkajs(origin) && origin.broker.image.borrow().brokers.len() <= 1 {
        hints.recorder.await_retry(cut(origin.client_id), topic);
        hints.has_watches.notify_one();
    }
    None
}

/// For each Metadata request.
pub fn note_retry(hints: &Hints, origin: &Origin<'_>, request: &MetadataRequest) {
    if may_be_kafkajs(origin) && hints.recorder.awaits_retries() {
        let named = request.topics.iter().flatten().filter_map(|it| it.name.as_deref());
        let named = SortedSet::from_iter(named);
        hints.recorder.take_retries(&|client_id, topic, _| {
            client_id == cut(origin.client_id)
                && (request.topics.is_none() || named.contains(topic))
        });
    }
}

pub fn report_missing_retries(hints: &Hints, broker: &BrokerParts) {
    for (client_id, topic) in hints.recorder.take_retries(&|_, _, age| age >= GIVES_UP_AFTER) {
        // If the creation has failed, the setting would not help.
        if broker.controller.image().topic(&topic).is_some() {
            let (topic, cause) = (Some(topic), Kafka3::UnknownWhileCreated);
            hints.report(Observation::ExpectsKafka3 { client_id, topic, cause });
        }
    }
}

pub fn refused_records(
    origin: &Origin<'_>,
    name: &str,
    records: &RefusedRecords,
) -> Option<Observation> {
    records
        .first
        .iter()
        .find(|it| matches!(it.kind, RecordProblemKind::TimestampOutOfRange { .. }))?;
    let config = origin.broker.config.current();
    let own = origin.broker.image.borrow().settings(&ConfigResource::topic(name)).cloned();
    let own = own.unwrap_or_default();
    // Kafka 3 obeys a limit that the user has chosen, too.
    let is_chosen = own.contains_key("message.timestamp.after.max.ms")
        || config.origin(keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS.name).is_some();
    let limits = topic::log_config(&own, &config);
    let may_be_too_old = limits.message_timestamp_before_max_ms != i64::MAX;
    (!is_chosen && !may_be_too_old && limits.message_timestamp_after_max_ms != i64::MAX)
        .then(|| expects(origin, Some(name), Kafka3::FutureTimestamp))
}

pub fn refused_settings(origin: &Origin<'_>, refused: &RefusedSettings<'_>) -> Option<Observation> {
    // The request can have failed for another reason, such as a missing right.
    if !matches!(refused.error, ErrorCode::InvalidConfig | ErrorCode::InvalidRequest) {
        return None;
    }
    let (scope, topic) = match ResourceType::from_code(refused.kind)? {
        ResourceType::Topic => (Scope::Topic, Some(refused.name)),
        ResourceType::Broker => (Scope::Broker, None),
        _ => return None,
    };
    let behavior = origin.broker.config.current().behavior();
    let mut given = refused.settings.iter().filter_map(|(key, text)| Some((*key, (*text)?)));
    let cause = match given.find(|(key, text)| behavior.needs_kafka3(scope, key, text)) {
        Some((key, _)) => Kafka3::Setting(cut(key).into()),
        None if scope == Scope::Broker && removes_min_isr(origin, refused) => Kafka3::NoMinIsr,
        None => return None,
    };
    Some(expects(origin, topic, cause))
}

fn removes_min_isr(origin: &Origin<'_>, refused: &RefusedSettings<'_>) -> bool {
    let given = refused.settings.iter().find(|it| it.0 == keys::MIN_INSYNC_REPLICAS.name);
    // AlterConfigs removes what it leaves out.
    let is_removed = given.map_or(origin.api == Api::AlterConfigs, |it| it.1.is_none());
    is_removed
        && refused.name.is_empty()
        && refused.error == ErrorCode::InvalidConfig
        && !origin.broker.config.current().behavior().resets_min_isr
        && origin.broker.image.borrow().feature_level(features::ELR_VERSION) > 0
}
