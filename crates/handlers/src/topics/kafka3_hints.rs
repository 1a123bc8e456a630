//! Hints for clients that fail here, and would not with `ottla.kafka3.enable`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_config::kafka3::ADVICE;
use ottla_groups::Quoted;
use parking_lot::Mutex;

use crate::RequestContext;
use crate::broker::authorizer::ResourceType;
use crate::broker::faults::recent::cut;
use crate::broker::hints::Finding;
use crate::config::{Scope, keys, topic};
use crate::protocol::ApiError;
use crate::protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use crate::sys::clock;
use ottla_metadata::cluster::{self, ConfigResource};

/// The newest version of Metadata that KafkaJS has.
const KAFKAJS_METADATA: i16 = 6;
/// A client that has not asked again after this time has given up. KafkaJS retries after 0.3 s.
const GIVES_UP_AFTER: Duration = Duration::from_secs(3);
/// Maximum number of retries that a process waits for.
const MAX_AWAITED: usize = 100;

/// Each is owned by the task that waits for it.
static AWAITED: Mutex<Vec<Weak<Retry>>> = Mutex::new(Vec::new());

/// A client's next request for a topic that it has created.
struct Retry {
    cluster_id: String,
    client_id: String,
    topic: String,
    has_come: AtomicBool,
}

fn finding(context: &RequestContext<'_>, topic: Option<&str>, what: &str) -> Finding {
    let client_id = Arc::from(cut(context.client_id));
    let text = format!("Client {} {what}. {ADVICE}", Quoted(&client_id));
    let finding = Finding::new("kafka-3", Some(&client_id), text);
    match topic {
        Some(topic) => finding.about(ResourceType::Topic, &Arc::from(cut(topic))),
        None => finding,
    }
}

/// KafkaJS has no fixed client id, and does not name its software. Nor does kafka-go, whose users
/// ask once to learn whether a topic exists.
fn may_be_kafkajs(context: &RequestContext<'_>) -> bool {
    context.api_version == KAFKAJS_METADATA
        && context.connection.software.get().is_none()
        && !context.client_id.contains("kafka-go")
}

/// For a Metadata request that creates a topic, and calls it unknown. Most clients ask again, and so
/// does a producer of KafkaJS, whose first request is the same as a consumer's.
pub fn called_unknown(context: &RequestContext<'_>, topic: &str) {
    let Some(hints) = context.hints().cloned() else { return };
    let what = format!(
        "got UNKNOWN_TOPIC_OR_PARTITION while topic {} was being created automatically, and has \
         not asked again. KafkaJS, NestJS and pykafka expect LEADER_NOT_AVAILABLE",
        Quoted(topic)
    );
    let hint = finding(context, Some(topic), &what);
    if context.client_id == "pykafka" {
        hints.add(hint);
        return;
    }
    // Among several brokers, the client may ask another one.
    if !may_be_kafkajs(context) || context.image().brokers.len() > 1 {
        return;
    }
    let retry = Arc::new(Retry {
        cluster_id: context.broker.cluster_id.to_string(),
        client_id: context.client_id.to_owned(),
        topic: topic.to_owned(),
        has_come: AtomicBool::new(false),
    });
    let mut awaited = AWAITED.lock();
    awaited.retain(|it| it.strong_count() > 0);
    if awaited.len() == MAX_AWAITED {
        return;
    }
    awaited.push(Arc::downgrade(&retry));
    let broker = Arc::downgrade(context.broker);
    tokio::spawn(async move {
        clock::sleep(GIVES_UP_AFTER).await;
        let Some(broker) = broker.upgrade() else { return };
        // If the creation has failed, the setting would not help.
        let exists = broker.controller.image().topic(&retry.topic).is_some();
        if exists && !retry.has_come.load(Ordering::Relaxed) {
            hints.add(hint);
        }
    });
}

/// For each Metadata request.
pub fn note_retry(context: &RequestContext<'_>, request: &MetadataRequest) {
    if !may_be_kafkajs(context) || context.hints().is_none() {
        return;
    }
    let awaited: Vec<_> = AWAITED.lock().iter().filter_map(Weak::upgrade).collect();
    for retry in awaited {
        let is_same_client =
            *retry.cluster_id == *context.broker.cluster_id && retry.client_id == context.client_id;
        let is_named =
            |topic: &MetadataRequestTopic| topic.name.as_deref() == Some(retry.topic.as_str());
        if is_same_client && request.topics.as_ref().is_none_or(|all| all.iter().any(is_named)) {
            retry.has_come.store(true, Ordering::Relaxed);
        }
    }
}

/// For a change of topics that expires before it begins.
pub fn zero_timeout(context: &RequestContext<'_>) {
    if let Some(hints) = context.hints() {
        let what =
            format!("sent {} with a timeout of 0 or less, so nothing was changed", context.api);
        hints.add(finding(context, None, &what));
    }
}

/// For a record whose timestamp is out of range.
pub fn refused_timestamp(context: &RequestContext<'_>, name: &str) {
    let Some(hints) = context.hints() else { return };
    let config = context.broker.config.current();
    let own = context.image().settings(&ConfigResource::topic(name)).cloned().unwrap_or_default();
    // Kafka 3 obeys a limit that the user has chosen, too.
    let is_chosen = own.contains_key("message.timestamp.after.max.ms")
        || config.origin(keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS.name).is_some();
    let limits = topic::log_config(&own, &config);
    let may_be_too_old = limits.message_timestamp_before_max_ms != i64::MAX;
    if !is_chosen && !may_be_too_old && limits.message_timestamp_after_max_ms != i64::MAX {
        let what = format!(
            "sent topic {} a record whose timestamp is over an hour ahead, which Kafka 4 refuses \
             by default (message.timestamp.after.max.ms)",
            Quoted(name)
        );
        hints.add(finding(context, Some(name), &what));
    }
}

/// For settings that were refused. The resource is a type's code and a name, as in requests.
pub fn refused_settings<'a>(
    context: &RequestContext<'_>,
    resource: (i8, &str),
    mut settings: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    error: &ApiError,
) {
    let Some(hints) = context.hints() else { return };
    let (kind, name) = resource;
    let scope = match cluster::ResourceType::from_code(kind) {
        Some(cluster::ResourceType::Topic) => Scope::Topic,
        Some(cluster::ResourceType::Broker) => Scope::Broker,
        _ => return,
    };
    let behavior = context.broker.config.current().behavior();
    // The request can have failed for another reason, such as a missing right.
    let reason = error.message.as_deref().unwrap_or_default();
    if reason.starts_with("Cluster-level min.insync.replicas cannot be removed") {
        let what = "removed or left out the cluster's min.insync.replicas, which Kafka 4 refuses";
        hints.add(finding(context, None, what));
        return;
    }
    let cause = settings.find(|(key, text)| {
        text.is_some_and(|text| behavior.needs_kafka3(scope, key, text)) && reason.contains(key)
    });
    let Some((key, _)) = cause else { return };
    let topic = (scope == Scope::Topic).then_some(name);
    let owner =
        topic.map_or_else(|| "a broker".to_owned(), |it| format!("topic {}", Quoted(cut(it))));
    let what = format!("gave {owner} a {key} that Kafka 3 accepts, and Kafka 4 does not");
    hints.add(finding(context, topic, &what));
}
