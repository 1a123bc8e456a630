//! Metadata: the brokers, the topics, and the leaders of their partitions.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::events::Event;
use ottla_broker::metadata_answers::Question;
use ottla_config::keys;
use ottla_metadata::cluster::{ClusterImage, PartitionRegistration, Topic, is_internal_topic};
use ottla_metadata::controller::invalid_name;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::{ErrorCode, ErrorResponse as _, Message as _, Str, Writer};
use ottla_security::acl::{Operation, ResourceType};
use ottla_system::sys::clock;
use ottla_types::BrokerId;
use uuid::Uuid;

use super::auto_creation;
use super::view::{NO_LEADER, View, ids};
use crate::duplicates::Named;
use crate::{Outcome, RequestContext, failover};

/// First version in which an empty list means no topic instead of all.
const EMPTY_IS_NONE: i16 = 1;
/// First version with an error code for a leader that lacks the client's listener.
const TELLS_MISSING_LISTENER: i16 = 6;
/// First version with topic ids in the request (KIP-516).
const ASKS_BY_ID: i16 = 12;

/// How long a response waits to report that its topics cannot be created.
const CREATION_WAIT: Duration = Duration::from_millis(500);
/// How long it waits for its topics, with `ottla.auto.create.topics.wait.enable`.
const ARRIVAL_WAIT: Duration = Duration::from_secs(2);

/// Answers from the image, or with a cached response to the same request. Creates topics that do
/// not exist if that is allowed.
pub async fn handle(
    context: &RequestContext<'_>,
    request: MetadataRequest,
) -> Outcome<MetadataResponse> {
    let image = failover::image(context).await;
    // As when the last broker stops. A response with topics but no brokers makes librdkafka forget
    // all addresses, and it may not return to its bootstrap servers.
    let wants_topics = request.topics.as_ref().is_none_or(|topics| !topics.is_empty());
    if wants_topics && image.unfenced_brokers().next().is_none() {
        return Outcome::Disconnect;
    }
    context.emit(|| Event::MetadataRequested { request: &request, image: &image });
    let view = View { image: &image, listener: &context.connection.listener.name };
    let (version, listener) = (context.api_version, &context.connection.listener);
    let controller = view.any_broker(&context.broker.random);
    let mut question = Question::new(&request, version, listener, controller);
    let kept = &context.broker.metadata_answers;
    let cached = |question: Option<&Question>| kept.get(&image, question?);
    if !context.has_authorizer()
        && let Some(body) = cached(question.as_ref())
    {
        return Outcome::Encoded(body);
    }
    let mut requested = match requested_topics(&request, version, &image) {
        Ok(requested) => requested,
        Err(error) => return Outcome::Answer(request.error_response(version, &error.into())),
    };
    let mut denied = Vec::new();
    if context.has_authorizer() {
        denied = authorize(context, &image, &mut requested);
        // The cache is shared by all principals, so its key must have all that rights change.
        let tells_rights = !denied.is_empty()
            || request.include_topic_authorized_operations
            || request.include_cluster_authorized_operations;
        question = question.filter(|_| !tells_rights);
        if let RequestedTopics::Visible(visible) = &requested {
            question = question.map(|question| question.showing(visible));
        }
        if let Some(body) = cached(question.as_ref()) {
            return Outcome::Encoded(body);
        }
    }
    let (mut topics, unknown) = describe(view, version, requested);
    let is_of_image_alone = unknown.is_empty();
    if !is_of_image_alone {
        let mut unknown: Vec<_> = unknown.into_iter().map(unknown_topic).collect();
        denied.splice(..0, create(context, &request, &mut unknown).await);
        topics.append(&mut unknown);
    }
    let mut response = answer(context, view, &request, topics);
    response.topics.append(&mut denied);
    response.controller_id = controller;
    let Some(question) = question.filter(|_| is_of_image_alone) else {
        return Outcome::Answer(response);
    };
    let mut body = Writer::new();
    // The caller encodes the response again and reports the error.
    if response.encode(&mut body, version).is_err() {
        return Outcome::Answer(response);
    }
    let body = body.into_bytes();
    kept.keep(&image, question, &body);
    Outcome::Encoded(body)
}

/// Removes the topics that the client may not describe, and returns errors for those that it has
/// named. They tell neither the name for an id, nor whether a name exists.
fn authorize(
    context: &RequestContext<'_>,
    image: &ClusterImage,
    requested: &mut RequestedTopics,
) -> Vec<MetadataResponseTopic> {
    let (describe, topic) = (Operation::Describe, ResourceType::Topic);
    let is_denied = |name: &str| !context.is_allowed(describe, topic, name);
    match requested {
        RequestedTopics::All | RequestedTopics::Visible(_) => {
            let names = image.topics.keys();
            let visible = names.map(|name| context.is_allowed_quietly(describe, topic, name));
            *requested = RequestedTopics::Visible(visible.collect());
            Vec::new()
        }
        RequestedTopics::Names(names) => {
            let denied = names.extract_if(.., |name| is_denied(name));
            denied.map(|name| denied_topic(Some(name))).collect()
        }
        RequestedTopics::Ids(names, _) => {
            let denied = names.extract_if(.., |name| is_denied(name));
            let ids = denied.filter_map(|name| image.topic(&name).map(|topic| topic.id));
            ids.map(|topic_id| MetadataResponseTopic { topic_id, ..denied_topic(None) }).collect()
        }
    }
}

fn denied_topic(name: Option<Str>) -> MetadataResponseTopic {
    let error_code = ErrorCode::TopicAuthorizationFailed.code();
    MetadataResponseTopic { error_code, name, ..Default::default() }
}

/// Creates the missing topics if request and settings want that. Removes those that the client may
/// not create, and returns their errors.
async fn create(
    context: &RequestContext<'_>,
    request: &MetadataRequest,
    unknown: &mut Vec<MetadataResponseTopic>,
) -> Vec<MetadataResponseTopic> {
    let missing = ErrorCode::UnknownTopicOrPartition;
    if !request.allow_auto_topic_creation {
        context.explain(missing, &"it does not exist, and the client does not ask to create it");
        return Vec::new();
    }
    if !context.broker.config.current().get(keys::AUTO_CREATE_TOPICS_ENABLE) {
        context.explain(missing, &"it does not exist, and auto.create.topics.enable is false");
        return Vec::new();
    }
    refuse_impossible_folders(context, unknown);
    context.expect_error(missing);
    let creates_all = context.is_allowed_cluster_wide(Operation::Create);
    let denied = unknown.extract_if(.., |topic| {
        !creates_all && !context.is_allowed(Operation::Create, ResourceType::Topic, name_of(topic))
    });
    let error = |topic: MetadataResponseTopic| MetadataResponseTopic {
        is_internal: topic.is_internal,
        ..denied_topic(topic.name)
    };
    let denied = denied.map(error).collect();
    let legal: Vec<_> = unknown.iter_mut().filter(|it| it.error_code == missing.code()).collect();
    start_creation(context, legal).await;
    denied
}

/// The controller would refuse these topics too, but the client would only see that they stay unknown.
fn refuse_impossible_folders(context: &RequestContext<'_>, unknown: &mut [MetadataResponseTopic]) {
    let rules = context.broker.log_store.disk().rules();
    for topic in unknown {
        if let Some(reason) = rules.refusal_of_topic(name_of(topic)) {
            context.explain(ErrorCode::InvalidTopicException, &reason);
            topic.error_code = ErrorCode::InvalidTopicException.code();
        }
    }
}

/// Kafka 4 calls the topics unknown until they exist. Kafka 3 tells whether they will. For development,
/// the response can wait for them.
async fn start_creation(context: &RequestContext<'_>, mut topics: Vec<&mut MetadataResponseTopic>) {
    let Some(first) = topics.first() else { return };
    let names = topics.iter().map(|topic| name_of(topic).to_owned()).collect();
    let creation = auto_creation::start(context, names);
    let config = context.broker.config.current();
    let waits = config.get(keys::OTTLA_AUTO_CREATE_TOPICS_WAIT_ENABLE);
    let reports = config.behavior().reports_auto_creation;
    if !waits && !reports {
        context.emit(|| Event::TopicCalledUnknown(name_of(first)));
        return;
    }
    let mut failures = auto_creation::Failures::default();
    let outcome = async {
        failures = creation?.await.ok()?;
        if waits {
            describe_on_arrival(context, &mut topics, &failures).await;
        }
        Some(())
    };
    clock::within(if waits { ARRIVAL_WAIT } else { CREATION_WAIT }, outcome).await;
    if reports {
        report_as_kafka3(topics, &failures);
    }
}

/// Describes the created topics when this broker has applied them, and removes them from the list.
async fn describe_on_arrival(
    context: &RequestContext<'_>,
    topics: &mut Vec<&mut MetadataResponseTopic>,
    failures: &auto_creation::Failures,
) {
    let has_failed =
        |name: &str| failures.get(name).is_some_and(|it| *it != ErrorCode::TopicAlreadyExists);
    let has_all = |image: &Arc<ClusterImage>| {
        topics.iter().map(|it| name_of(it)).all(|it| has_failed(it) || image.topic(it).is_some())
    };
    let _ = context.broker.image.subscribe().wait_for(has_all).await;
    let image = Arc::clone(&context.broker.image.borrow());
    let view = View { image: &image, listener: &context.connection.listener.name };
    topics.retain_mut(|entry| {
        let Some(topic) = image.topic(name_of(entry)) else { return true };
        **entry = describe_topic(view, context.api_version, topic);
        false
    });
}

fn report_as_kafka3(topics: Vec<&mut MetadataResponseTopic>, failures: &auto_creation::Failures) {
    for topic in topics {
        let error = match failures.get(name_of(topic)) {
            // Asking again does not help, and pykafka would do so for ever.
            Some(
                lasting @ (ErrorCode::InvalidReplicationFactor
                | ErrorCode::InvalidPartitions
                | ErrorCode::InvalidTopicException
                | ErrorCode::PolicyViolation),
            ) => *lasting,
            _ => ErrorCode::LeaderNotAvailable,
        };
        topic.error_code = error.code();
    }
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// The topics in the request.
enum RequestedTopics {
    All,
    /// For each topic of the image, whether the client may see it.
    Visible(Vec<bool>),
    Names(Vec<Str>),
    /// Topics that were found by their ids, and unknown ids.
    Ids(Vec<Arc<str>>, Vec<Uuid>),
}

fn requested_topics(
    request: &MetadataRequest,
    version: i16,
    image: &ClusterImage,
) -> Result<RequestedTopics, ErrorCode> {
    let Some(topics) = &request.topics else { return Ok(RequestedTopics::All) };
    if topics.is_empty() && version < EMPTY_IS_NONE {
        return Ok(RequestedTopics::All);
    }
    let by_id = topics.iter().any(|topic| !topic.topic_id.is_nil());
    if version < ASKS_BY_ID && by_id {
        return Err(ErrorCode::InvalidRequest);
    }
    if by_id {
        let ids = topics.iter().map(|topic| topic.topic_id).filter(|id| !id.is_nil());
        let ids = ids.collect::<Named<_>>().distinct();
        let (mut names, mut unknown) = (Vec::new(), Vec::new());
        for id in ids {
            match image.topic_names.get(&id) {
                Some(name) => names.push(Arc::clone(name)),
                None => unknown.push(id),
            }
        }
        return Ok(RequestedTopics::Ids(names, unknown));
    }
    let names = topics.iter().map(|topic| topic.name.clone().ok_or(ErrorCode::InvalidRequest));
    let names: Named<Str> = names.collect::<Result<_, _>>()?;
    Ok(RequestedTopics::Names(names.distinct()))
}

/// The topics that exist, and the names of those that do not.
fn describe(
    view: View<'_>,
    version: i16,
    requested: RequestedTopics,
) -> (Vec<MetadataResponseTopic>, Vec<Str>) {
    let of = |topic: &Topic| describe_topic(view, version, topic);
    match requested {
        RequestedTopics::All => {
            (view.image.topics.values().map(|topic| of(topic)).collect(), Vec::new())
        }
        RequestedTopics::Visible(visible) => {
            let topics = view.image.topics.values().zip(visible).filter(|(_, visible)| *visible);
            (topics.map(|(topic, _)| of(topic)).collect(), Vec::new())
        }
        RequestedTopics::Ids(names, unknown) => {
            let unknown = unknown.into_iter().map(|id| MetadataResponseTopic {
                error_code: ErrorCode::UnknownTopicId.code(),
                name: None,
                topic_id: id,
                ..Default::default()
            });
            let known =
                names.iter().filter_map(|name| view.image.topic(name)).map(|topic| of(topic));
            (unknown.chain(known).collect(), Vec::new())
        }
        RequestedTopics::Names(names) => {
            let (mut known, mut unknown) = (Vec::with_capacity(names.len()), Vec::new());
            for name in names {
                match view.image.topic(&name) {
                    Some(topic) => known.push(of(topic)),
                    None => unknown.push(name),
                }
            }
            (known, unknown)
        }
    }
}

fn describe_topic(view: View<'_>, version: i16, topic: &Topic) -> MetadataResponseTopic {
    let partitions = (0..).zip(&topic.partitions);
    MetadataResponseTopic {
        name: Some((&topic.name).into()),
        topic_id: topic.id,
        is_internal: is_internal_topic(&topic.name),
        partitions: partitions.map(|(n, p)| describe_partition(view, version, n, p)).collect(),
        ..Default::default()
    }
}

fn describe_partition(
    view: View<'_>,
    version: i16,
    partition_index: i32,
    partition: &PartitionRegistration,
) -> MetadataResponsePartition {
    // Version 0 leaves out unavailable replicas and returns an error for them.
    let reachable = |replicas: &[BrokerId]| match version {
        0 => replicas.iter().filter(|id| view.is_alive(**id)).map(|id| id.0).collect(),
        _ => ids(replicas),
    };
    let (replica_nodes, isr_nodes) = (reachable(&partition.replicas), reachable(&partition.isr));
    let leader = view.leader(partition);
    let complete =
        replica_nodes.len() == partition.replicas.len() && isr_nodes.len() == partition.isr.len();
    let error = match leader {
        Some(_) if complete => ErrorCode::None,
        Some(_) => ErrorCode::ReplicaNotAvailable,
        None if version >= TELLS_MISSING_LISTENER && view.leader_lacks_listener(partition) => {
            ErrorCode::ListenerNotFound
        }
        None => ErrorCode::LeaderNotAvailable,
    };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index,
        leader_id: leader.map_or(NO_LEADER, |id| id.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes,
        isr_nodes,
        offline_replicas: view.offline_replicas(partition),
        ..Default::default()
    }
}

fn unknown_topic(name: Str) -> MetadataResponseTopic {
    let error = match invalid_name(&name) {
        Some(_) => ErrorCode::InvalidTopicException,
        None => ErrorCode::UnknownTopicOrPartition,
    };
    MetadataResponseTopic {
        error_code: error.code(),
        is_internal: is_internal_topic(&name),
        name: Some(name),
        ..Default::default()
    }
}

fn answer(
    context: &RequestContext<'_>,
    view: View<'_>,
    request: &MetadataRequest,
    mut topics: Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    let brokers = view.brokers().map(|(broker, host, port)| MetadataResponseBroker {
        node_id: broker.id.0,
        host: host.into(),
        port,
        rack: broker.rack.as_ref().map(Into::into),
        ..Default::default()
    });
    if request.include_topic_authorized_operations {
        for topic in &mut topics {
            let Some(name) = &topic.name else { continue };
            topic.topic_authorized_operations =
                context.authorized_operations(ResourceType::Topic, name);
        }
    }
    let mut response = MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some((&context.broker.cluster_id).into()),
        topics,
        ..Default::default()
    };
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = context.authorized_cluster_operations();
    }
    response
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::metadata_request::MetadataRequestTopic;

    use super::*;
    use crate::topics::view::tests::{add_topic, image};

    fn request(names: &[&str]) -> MetadataRequest {
        let topic =
            |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        MetadataRequest { topics: Some(names.iter().map(topic).collect()), ..Default::default() }
    }

    fn names_of(image: &ClusterImage, request: &MetadataRequest, version: i16) -> Vec<String> {
        let view = View { image, listener: "PLAINTEXT" };
        let (known, unknown) =
            describe(view, version, requested_topics(request, version, image).ok().unwrap());
        let known = known.into_iter().map(|topic| topic.name.unwrap_or_default().to_string());
        known.chain(unknown.iter().map(ToString::to_string)).collect()
    }

    #[test]
    fn an_empty_list_means_all_only_in_version_0() {
        let mut image = image();
        add_topic(&mut image, "a", &[Some(1)]);
        add_topic(&mut image, "b", &[Some(1)]);
        assert_eq!(names_of(&image, &request(&[]), 0), ["a", "b"]);
        assert!(names_of(&image, &request(&[]), 1).is_empty());
        let all = MetadataRequest { topics: None, ..Default::default() };
        assert_eq!(names_of(&image, &all, 9), ["a", "b"]);
        assert_eq!(names_of(&image, &request(&["b", "c", "b"]), 9), ["b", "c"]);
    }

    #[test]
    fn topic_ids_are_accepted_since_version_12() {
        let mut image = image();
        let id = add_topic(&mut image, "a", &[Some(1)]);
        let by_id = |id| MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                topic_id: id,
                name: None,
                ..Default::default()
            }]),
            ..Default::default()
        };
        assert_eq!(names_of(&image, &by_id(id), 12), ["a"]);
        assert!(requested_topics(&by_id(id), 11, &image).is_err());
        assert!(requested_topics(&by_id(Uuid::nil()), 12, &image).is_err(), "neither name nor id");
        let view = View { image: &image, listener: "PLAINTEXT" };
        let unknown = Uuid::from_u128(7);
        let (topics, _) =
            describe(view, 12, requested_topics(&by_id(unknown), 12, &image).ok().unwrap());
        assert_eq!(topics[0].error_code, ErrorCode::UnknownTopicId.code());
        assert_eq!((topics[0].topic_id, topics[0].name.clone()), (unknown, None));
    }

    #[test]
    fn missing_leaders_and_replicas_depend_on_the_version() {
        let mut image = image();
        add_topic(&mut image, "t", &[Some(1), Some(3), None]);
        let view = View { image: &image, listener: "PLAINTEXT" };
        let errors = |version| {
            let topic = describe_topic(view, version, image.topic("t").unwrap());
            topic.partitions.iter().map(|partition| partition.error_code).collect::<Vec<_>>()
        };
        let (replica, leader, listener) = (9, 5, 72);
        assert_eq!(errors(0), [replica, leader, leader]);
        assert_eq!(errors(5), [0, leader, leader]);
        assert_eq!(errors(6), [0, listener, leader]);
        let topic = describe_topic(view, 0, image.topic("t").unwrap());
        assert_eq!(topic.partitions[0].replica_nodes, [1]);
    }

    #[test]
    fn invalid_and_unknown_names_have_different_errors() {
        assert_eq!(unknown_topic("a b".into()).error_code, 17);
        assert_eq!(unknown_topic("a".into()).error_code, 3);
    }
}
