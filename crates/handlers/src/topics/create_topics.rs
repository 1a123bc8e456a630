//! CreateTopics: the controller decides; the response has the settings of the new topics.

use ottla_broker::events::{Event, RefusedSettings};
use ottla_config::seed::suspends_retention;
use ottla_config::{Config, keys};
use ottla_metadata::cluster;
use ottla_metadata::controller::seed::{REHEARSAL_TAG, data_topics};
use ottla_metadata::controller::{CreateTopic, CreatedTopic, METADATA_TOPIC, RehearseSeed};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::BrokerId;

use super::timeout;
use crate::RequestContext;
use crate::configs::seed_keys;
use crate::configs::view::topic_entries;
use crate::controller_call::{check_active, for_each, within};
use crate::duplicates::Named;
use crate::quotas::mutations;

/// Creates topics, or only validates the request.
pub async fn handle(
    context: &RequestContext<'_>,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    if request.unknown_tagged_fields.iter().any(|field| field.tag == REHEARSAL_TAG)
        && seed_keys::is_from_broker(context)
    {
        return rehearse_seed(context, request.topics).await;
    }
    let (mut topics, mut refused) = sort_out(request.topics);
    refused.append(&mut authorize(context, &mut topics));
    topics.retain(|topic| {
        let checked = seed_keys::check(context, topic.settings.iter().map(|(key, _)| &**key));
        checked.map_err(|error| refused.push(failed(&topic.name, &error))).is_ok()
    });
    topics.iter_mut().for_each(|topic| seed_keys::protect_applied_records(context, topic));
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    // The controller takes the topics, and the events of refusals need them.
    let requested = if context.broker.is_observed { topics.clone() } else { Vec::new() };
    let timeout_ms = timeout::effective(context, request.timeout_ms);
    let creating = mutations::create_topics(context, topics, request.validate_only);
    let results = for_each(within(context, timeout_ms, creating).await, names.len());
    for (topic, result) in requested.iter().zip(&results) {
        let Err(ApiError { code: error, .. }) = *result else { continue };
        let (name, replicas) = (topic.name.as_str(), topic.replication_factor);
        context.emit(|| Event::TopicRefused { topic: name, error, replicas, setting: None });
        context.emit(|| {
            let settings =
                topic.settings.iter().map(|(key, value)| (&**key, value.as_deref())).collect();
            let kind = cluster::ResourceType::Topic.code();
            Event::SettingsRefused(RefusedSettings { kind, name, settings, error })
        });
    }
    let config = context.broker.config.current();
    let answers = names.iter().zip(&results).map(|(name, result)| answer(name, result, &config));
    let mut answers: Vec<_> = answers.collect();
    answers.iter_mut().for_each(|answer| hide_settings(context, answer));
    answers.append(&mut refused);
    CreateTopicsResponse { topics: answers, ..Default::default() }
}

/// For a broker that is about to replace all topics. The results are in the order of the request.
async fn rehearse_seed(
    context: &RequestContext<'_>,
    topics: Vec<CreatableTopic>,
) -> CreateTopicsResponse {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let rehearsal = async {
        check_active(context)?;
        // The load needs these rights, and must not miss them after it has begun.
        let is_denied = |operation, name: &str| context.authorize_topic(operation, name).is_err();
        let image = context.broker.controller.image();
        if (!context.is_allowed_cluster_wide(Operation::Create)
            && names.iter().any(|name| is_denied(Operation::Create, name)))
            || (!context.is_allowed_cluster_wide(Operation::Delete)
                && data_topics(&image).any(|topic| is_denied(Operation::Delete, &topic.name)))
        {
            let text = "Brokers need the rights to create and delete all topics.";
            return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, text));
        } else if !context.broker.config.current().get(keys::DELETE_TOPIC_ENABLE) {
            return Err(ErrorCode::TopicDeletionDisabled.into());
        }
        let topics = topics.into_iter().map(command).collect();
        context.broker.controller.submit(RehearseSeed { topics }).await
    };
    let results = for_each(rehearsal.await, names.len());
    let answers = names.into_iter().zip(results).map(|(name, result)| match result {
        Ok(created) => {
            CreatableTopicResult { name, num_partitions: created.partitions, ..Default::default() }
        }
        Err(error) => failed(&name, &error),
    });
    CreateTopicsResponse { topics: answers.collect(), ..Default::default() }
}

/// Removes the topics that the client may not create, and returns their errors.
fn authorize(
    context: &RequestContext<'_>,
    topics: &mut Vec<CreateTopic>,
) -> Vec<CreatableTopicResult> {
    if context.is_allowed_cluster_wide(Operation::Create) {
        return Vec::new();
    }
    let is_denied = |name: &str| context.authorize_topic(Operation::Create, name).is_err();
    let denied = topics.extract_if(.., |topic| is_denied(&topic.name));
    let error = ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed.");
    denied.map(|topic| failed(&topic.name, &error)).collect()
}

fn failed(name: &str, error: &ApiError) -> CreatableTopicResult {
    let (error_code, error_message) = error.to_fields();
    CreatableTopicResult { name: name.into(), error_code, error_message, ..Default::default() }
}

/// The right to create a topic does not include that to see its settings (KIP-525).
fn hide_settings(context: &RequestContext<'_>, answer: &mut CreatableTopicResult) {
    let (operation, kind) = (Operation::DescribeConfigs, ResourceType::Topic);
    if answer.error_code == 0 && !context.is_allowed_quietly(operation, kind, &answer.name) {
        *answer = CreatableTopicResult {
            name: answer.name.clone(),
            topic_id: answer.topic_id,
            error_message: None,
            topic_config_error_code: ErrorCode::TopicAuthorizationFailed.code(),
            ..Default::default()
        };
    }
}

/// Topics for the controller, and errors for the others.
fn sort_out(topics: Vec<CreatableTopic>) -> (Vec<CreateTopic>, Vec<CreatableTopicResult>) {
    let names: Named<_> = topics.iter().map(|topic| topic.name.clone()).collect();
    let refuse =
        |name: &str, text: String| failed(name, &ApiError::new(ErrorCode::InvalidRequest, text));
    let mut refused: Vec<_> =
        names.repeated().map(|name| refuse(name, "Duplicate topic name.".into())).collect();
    let mut wanted = Vec::new();
    for topic in topics.into_iter().filter(|topic| !names.is_repeated(&topic.name)) {
        if &*topic.name == METADATA_TOPIC {
            let text = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
            refused.push(refuse(METADATA_TOPIC, text));
        } else {
            wanted.push(command(topic));
        }
    }
    (wanted, refused)
}

fn command(topic: CreatableTopic) -> CreateTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| {
        (assignment.partition_index, assignment.broker_ids.into_iter().map(BrokerId).collect())
    });
    let settings =
        topic.configs.into_iter().map(|c| (c.name.to_string(), c.value.map(|v| v.to_string())));
    CreateTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        settings: settings.collect(),
    }
}

fn answer(
    name: &str,
    result: &Result<CreatedTopic, ApiError>,
    config: &Config,
) -> CreatableTopicResult {
    let created = match result {
        Ok(created) => created,
        Err(error) => return failed(name, error),
    };
    let entries = topic_entries(&created.settings, config).into_iter();
    let shown = entries.map(|entry| CreatableTopicConfigs {
        config_source: entry.source().code(),
        // Settings of the topic are returned as they were written, if they are in effect.
        value: match created.settings.get(entry.name.as_str()) {
            _ if entry.name == "retention.ms" && suspends_retention(&created.settings) => {
                entry.value.map(Into::into)
            }
            Some(own) if !entry.is_sensitive => Some(own.into()),
            _ => entry.value.map(Into::into),
        },
        name: entry.name.into(),
        read_only: false,
        is_sensitive: entry.is_sensitive,
        ..Default::default()
    });
    CreatableTopicResult {
        name: name.into(),
        topic_id: created.id,
        error_message: None,
        num_partitions: created.partitions,
        replication_factor: created.replication_factor,
        configs: Some(shown.collect()),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_topics_and_the_metadata_log_are_refused_by_the_handler() {
        let topic = |name: &str| CreatableTopic { name: name.into(), ..Default::default() };
        let topics = ["a", "b", "a", METADATA_TOPIC, "a"].map(topic).to_vec();
        let (wanted, refused) = sort_out(topics);
        let wanted: Vec<_> = wanted.iter().map(|topic| topic.name.as_str()).collect();
        assert_eq!(wanted, ["b"]);
        let refused: Vec<_> = refused.iter().map(|r| (r.name.as_str(), r.error_code)).collect();
        assert_eq!(refused, [("a", 42), (METADATA_TOPIC, 42)]);
    }
}
