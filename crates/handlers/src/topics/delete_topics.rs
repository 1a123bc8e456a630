//! DeleteTopics: deletes topics by name or by id.

use ottla_config::keys;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::TopicRef;
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponse,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_system::sys::hash::HashSet;
use uuid::Uuid;

use super::timeout;
use crate::RequestContext;
use crate::access::denial;
use crate::controller_call::{code_and_text, for_each, within};
use crate::duplicates::Named;
use crate::quotas::mutations;

/// First version with an error code for disabled deletion.
const TELLS_DISABLED: i16 = 3;

/// Deletes topics independently of each other.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    if !context.broker.config.current().get(keys::DELETE_TOPIC_ENABLE) {
        return disabled(context.api_version, &request);
    }
    let image = context.broker.controller.image();
    let deletes_all = context.is_allowed_cluster_wide(Operation::Delete);
    let denied = |topic: TopicRef| (!deletes_all).then(|| refusal(context, &image, &topic))?;
    let (wanted, mut answers) = sort_out(&request, &image, denied);
    let deleting = mutations::delete_topics(context, wanted.clone());
    let timeout_ms = timeout::effective(context, request.timeout_ms);
    let results = for_each(within(context, timeout_ms, deleting).await, wanted.len());
    for (topic, result) in wanted.iter().zip(results) {
        let mut answer = answer(topic, &result);
        if let Ok(deleted) = result {
            answer.name = Some((&deleted.name).into());
            answer.topic_id = deleted.id;
        }
        answers.push(answer);
    }
    DeleteTopicsResponse { responses: answers, ..Default::default() }
}

/// The result for a topic that the client may not delete. Only a client that may describe it learns
/// its name, or that it does not exist.
fn refusal(
    context: &RequestContext<'_>,
    image: &ClusterImage,
    topic: &TopicRef,
) -> Option<DeletableTopicResult> {
    let may = |operation, name: &str| context.is_allowed(operation, ResourceType::Topic, name);
    let failed = |error| answer::<()>(topic, &Err(error));
    let denied = || failed(denial(ResourceType::Topic));
    match topic {
        TopicRef::Name(name) if !may(Operation::Describe, name) => Some(denied()),
        TopicRef::Name(name) if may(Operation::Delete, name) => None,
        TopicRef::Name(name) if image.topic(name).is_some() => Some(denied()),
        TopicRef::Name(_) => {
            let text = "This server does not host this topic-partition.";
            Some(failed(ApiError::new(ErrorCode::UnknownTopicOrPartition, text)))
        }
        TopicRef::Id(id) => match image.topic_names.get(id) {
            Some(name) if may(Operation::Delete, name) => None,
            Some(name) => {
                let name = may(Operation::Describe, name).then(|| name.into());
                Some(DeletableTopicResult { name, ..denied() })
            }
            // The controller may know the id by now, with a name that nobody has checked.
            None => {
                let text = "This server does not host this topic ID.";
                Some(failed(ApiError::new(ErrorCode::UnknownTopicId, text)))
            }
        },
    }
}

fn answer<T>(topic: &TopicRef, result: &Result<T, ApiError>) -> DeletableTopicResult {
    let (error_code, error_message) = code_and_text(result);
    let (name, topic_id) = match topic {
        TopicRef::Name(name) => (Some(Str::from(name.as_str())), Uuid::nil()),
        TopicRef::Id(id) => (None, *id),
    };
    DeletableTopicResult { name, topic_id, error_code, error_message, ..Default::default() }
}

fn refuse(name: Option<Str>, topic_id: Uuid, text: &str) -> DeletableTopicResult {
    DeletableTopicResult {
        name,
        topic_id,
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: Some(text.into()),
        ..Default::default()
    }
}

/// Topics for the controller, and errors for invalid and denied entries.
fn sort_out(
    request: &DeleteTopicsRequest,
    image: &ClusterImage,
    denied: impl Fn(TopicRef) -> Option<DeletableTopicResult>,
) -> (Vec<TopicRef>, Vec<DeletableTopicResult>) {
    let (mut names, mut ids, mut refused) = (Named::new(), Named::new(), Vec::new());
    for name in &request.topic_names {
        names.add(name.clone());
    }
    for topic in &request.topics {
        match (&topic.name, topic.topic_id) {
            (None, id) if id.is_nil() => {
                refused.push(refuse(None, id, "Neither topic name nor id were specified."));
            }
            (None, id) => ids.add(id),
            (Some(name), id) if id.is_nil() => names.add(name.clone()),
            (name, id) => {
                let text = "You may not specify both topic name and topic id.";
                refused.push(refuse(name.clone(), id, text));
            }
        }
    }
    for name in names.repeated() {
        refused.push(refuse(Some(name.clone()), Uuid::nil(), "Duplicate topic name."));
    }
    for id in ids.repeated() {
        refused.push(refuse(None, *id, "Duplicate topic id."));
    }
    // A name and an id of the same topic: an error for both.
    let (mut wanted, mut twice) = (Vec::new(), HashSet::default());
    for name in names.once() {
        if let Some(denied) = denied(TopicRef::Name(name.to_string())) {
            refused.push(denied);
            continue;
        }
        match image.topic(name).map(|topic| topic.id) {
            Some(id) if ids.has(&id) => {
                let text = "The provided topic name maps to an ID that was already supplied.";
                refused.push(refuse(Some(name.clone()), id, text));
                twice.insert(id);
            }
            _ => wanted.push(TopicRef::Name(name.to_string())),
        }
    }
    for id in ids.once().filter(|id| !twice.contains(*id)) {
        match denied(TopicRef::Id(*id)) {
            Some(denied) => refused.push(denied),
            None => wanted.push(TopicRef::Id(*id)),
        }
    }
    (wanted, refused)
}

fn disabled(version: i16, request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
    let error = if version < TELLS_DISABLED {
        let text = "This version does not support topic deletion.";
        ApiError::new(ErrorCode::InvalidRequest, text)
    } else {
        ApiError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled.")
    };
    let names = request.topic_names.iter().map(|name| TopicRef::Name(name.to_string()));
    let others = request.topics.iter().map(|topic| match &topic.name {
        Some(name) => TopicRef::Name(name.to_string()),
        None => TopicRef::Id(topic.topic_id),
    });
    let failed = Err::<(), _>(error);
    let responses = names.chain(others).map(|topic| answer(&topic, &failed)).collect();
    DeleteTopicsResponse { responses, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::delete_topics_request::DeleteTopicState;

    use super::*;
    use crate::topics::view::tests::{add_topic, image};

    #[test]
    fn duplicate_topics_by_name_or_id_are_refused() {
        let mut image = image();
        let id = add_topic(&mut image, "t", &[Some(1)]);
        let by = |name: Option<&str>, topic_id| DeleteTopicState {
            name: name.map(Into::into),
            topic_id,
            ..Default::default()
        };
        let topics = vec![
            by(None, Uuid::nil()),
            by(Some("x"), Uuid::from_u128(9)),
            by(Some("a"), Uuid::nil()),
            by(Some("a"), Uuid::nil()),
            by(Some("t"), Uuid::nil()),
            by(None, id),
            by(Some("b"), Uuid::nil()),
            by(None, Uuid::from_u128(5)),
        ];
        let request = DeleteTopicsRequest { topics, ..Default::default() };
        let (wanted, refused) = sort_out(&request, &image, |_| None);
        assert_eq!(wanted, [TopicRef::Name("b".into()), TopicRef::Id(Uuid::from_u128(5))]);
        let texts: Vec<_> = refused.iter().filter_map(|r| r.error_message.as_deref()).collect();
        assert_eq!(
            texts,
            [
                "Neither topic name nor id were specified.",
                "You may not specify both topic name and topic id.",
                "Duplicate topic name.",
                "The provided topic name maps to an ID that was already supplied.",
            ]
        );
    }

    #[test]
    fn disabled_deletion_has_an_error_code_since_version_3() {
        let request = DeleteTopicsRequest { topic_names: vec!["a".into()], ..Default::default() };
        assert_eq!(disabled(2, &request).responses[0].error_code, 42);
        assert_eq!(disabled(3, &request).responses[0].error_code, 73);
    }
}
