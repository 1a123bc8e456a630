//! CreatePartitions: adds partitions to topics.

use ottla_metadata::controller::NewPartitions;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;
use ottla_types::BrokerId;

use super::timeout;
use crate::RequestContext;
use crate::controller_call::{code_and_text, for_each, within};
use crate::duplicates::Named;
use crate::quotas::mutations;

/// Adds partitions, or only validates the request.
pub async fn handle(
    context: &RequestContext<'_>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let (mut wanted, mut answers) = sort_out(&request.topics);
    let is_denied = |name: &str| context.authorize_topic(Operation::Alter, name).is_err();
    let denied = Err(ErrorCode::TopicAuthorizationFailed.into());
    answers.extend(
        wanted.extract_if(.., |it| is_denied(&it.topic)).map(|it| answer(&it.topic, &denied)),
    );
    let names: Vec<String> = wanted.iter().map(|topic| topic.topic.clone()).collect();
    let growing = mutations::create_partitions(context, wanted, request.validate_only);
    let timeout_ms = timeout::effective(context, request.timeout_ms);
    let results = for_each(within(context, timeout_ms, growing).await, names.len());
    answers.extend(names.iter().zip(&results).map(|(name, result)| answer(name, result)));
    CreatePartitionsResponse { results: answers, ..Default::default() }
}

fn answer(name: &str, result: &Result<(), ApiError>) -> CreatePartitionsTopicResult {
    let (error_code, error_message) = code_and_text(result);
    let name = name.into();
    CreatePartitionsTopicResult { name, error_code, error_message, ..Default::default() }
}

/// Topics for the controller, and errors for those that occur twice.
fn sort_out(
    topics: &[CreatePartitionsTopic],
) -> (Vec<NewPartitions>, Vec<CreatePartitionsTopicResult>) {
    let names: Named<_> = topics.iter().map(|topic| topic.name.clone()).collect();
    let duplicate = Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."));
    let refused = names.repeated().map(|name| answer(name, &duplicate)).collect();
    let wanted = topics.iter().filter(|topic| !names.is_repeated(&topic.name));
    (wanted.map(command).collect(), refused)
}

fn command(topic: &CreatePartitionsTopic) -> NewPartitions {
    let brokers = |ids: &Vec<i32>| ids.iter().copied().map(BrokerId).collect();
    NewPartitions {
        topic: topic.name.to_string(),
        count: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|one| brokers(&one.broker_ids)).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_topic_returns_one_error() {
        let topic = |name: &str| CreatePartitionsTopic { name: name.into(), ..Default::default() };
        let (wanted, refused) = sort_out(&["a", "b", "a"].map(topic));
        assert_eq!(wanted.len(), 1);
        assert_eq!((refused.len(), refused[0].error_code), (1, 42));
    }
}
