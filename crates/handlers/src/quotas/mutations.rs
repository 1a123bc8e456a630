//! Calls to the controller that `controller_mutation_rate` limits (KIP-599). Each partition that is
//! created or deleted counts.
//!
//! As in Kafka, invalid topics keep their own errors and cost nothing, so the controller validates a
//! request first if its client has a quota. Versions that know THROTTLING_QUOTA_EXCEEDED get it for
//! each topic while their client is in debt. Older ones succeed, and are throttled afterwards.

use std::future::Future;

use ottla_metadata::controller::{
    CreatePartitions, CreateTopic, CreateTopics, CreatedTopic, DeleteTopics, DeletedTopic,
    NewPartitions, Results, TopicRef,
};
use ottla_protocol::apis::Api;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::quota::QuotaKind;

use super::Meter;
use crate::RequestContext;
use crate::controller_call::check_active;

const KIND: QuotaKind = QuotaKind::ControllerMutation;

/// Creates the topics that the quota allows, or only validates them.
pub async fn create_topics(
    context: &RequestContext<'_>,
    topics: Vec<CreateTopic>,
    validate_only: bool,
) -> Result<Results<CreatedTopic>, ApiError> {
    check_active(context)?;
    let controller = &context.broker.controller;
    let submit = |topics, validate_only| controller.submit(CreateTopics { topics, validate_only });
    let Some(meter) = limiting(context) else { return submit(topics, validate_only).await };
    let validated = submit(topics.clone(), true).await?;
    let costs = validated.into_iter().map(|topic| topic.map(|topic| topic.partitions.into()));
    let admitted = admit(meter, costs);
    run(topics, admitted, |topics| submit(topics, validate_only)).await
}

/// Adds the partitions that the quota allows, or only validates them.
pub async fn create_partitions(
    context: &RequestContext<'_>,
    topics: Vec<NewPartitions>,
    validate_only: bool,
) -> Result<Results<()>, ApiError> {
    let controller = &context.broker.controller;
    let submit =
        |topics, validate_only| controller.submit(CreatePartitions { topics, validate_only });
    let Some(meter) = limiting(context) else { return submit(topics, validate_only).await };
    let validated = submit(topics.clone(), true).await?;
    let image = controller.image();
    let added = |wanted: &NewPartitions| {
        let present = image.topic(&wanted.topic).map_or(0, |topic| topic.partitions.len());
        (f64::from(wanted.count) - present as f64).max(0.0)
    };
    let costs =
        validated.into_iter().zip(&topics).map(|(valid, topic)| valid.map(|()| added(topic)));
    let admitted = admit(meter, costs);
    run(topics, admitted, |topics| submit(topics, validate_only)).await
}

/// Deletes the topics that the quota allows.
pub async fn delete_topics(
    context: &RequestContext<'_>,
    topics: Vec<TopicRef>,
) -> Result<Results<DeletedTopic>, ApiError> {
    let controller = &context.broker.controller;
    let Some(meter) = limiting(context) else {
        return controller.submit(DeleteTopics(topics)).await;
    };
    let image = controller.image();
    let costs = topics.iter().map(|topic| {
        let topic = match topic {
            TopicRef::Name(name) => image.topic(name),
            TopicRef::Id(id) => image.topic_by_id(*id),
        };
        Ok(topic.map_or(0.0, |topic| topic.partitions.len() as f64))
    });
    let admitted = admit(meter, costs);
    run(topics, admitted, |topics| controller.submit(DeleteTopics(topics))).await
}

/// Counts a topic that is created because a client has asked for its metadata. False if the client
/// is in debt; it asks again anyway, and its connection is not muted for that.
pub fn admit_automatic(context: &RequestContext<'_>, partitions: i32) -> bool {
    context.meter.is_none_or(|meter| meter.try_record(KIND, partitions.into()).is_ok())
}

/// The request's meter, if its client has a quota of mutations.
fn limiting<'a>(context: &RequestContext<'a>) -> Option<&'a Meter> {
    context.meter.filter(|meter| meter.burst(KIND).is_some())
}

/// Counts the partitions of each valid topic, in order.
fn admit(meter: &Meter, costs: impl Iterator<Item = Result<f64, ApiError>>) -> Results<()> {
    let is_strict = match meter.api {
        Api::CreateTopics => meter.api_version >= 6,
        Api::DeleteTopics => meter.api_version >= 5,
        _ => meter.api_version >= 3,
    };
    let admit_one = |cost: Result<f64, ApiError>| {
        let partitions = cost?;
        if partitions == 0.0 {
            return Ok(());
        }
        if !is_strict {
            meter.record(KIND, partitions);
            return Ok(());
        }
        meter.try_record(KIND, partitions).map_err(|wait| {
            meter.throttle_until(meter.now() + wait);
            let text = "The throttling quota has been exceeded.";
            ApiError::new(ErrorCode::ThrottlingQuotaExceeded, text)
        })
    };
    costs.map(admit_one).collect()
}

/// Calls the controller with the admitted topics; one result for each topic of the request.
async fn run<T, R, F: Future<Output = Result<Results<R>, ApiError>>>(
    topics: Vec<T>,
    admitted: Results<()>,
    call: impl FnOnce(Vec<T>) -> F,
) -> Result<Results<R>, ApiError> {
    let topics: Vec<T> = topics
        .into_iter()
        .zip(&admitted)
        .filter_map(|(topic, it)| it.is_ok().then_some(topic))
        .collect();
    let mut results = call(topics).await?.into_iter();
    let mut next = || results.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
    Ok(admitted.into_iter().map(|admitted| admitted.and_then(|()| next())).collect())
}
