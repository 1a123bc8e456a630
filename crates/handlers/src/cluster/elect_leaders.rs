//! ElectLeaders: elects the preferred replica of a partition, or any other (KIP-460).

use std::sync::Arc;

use ottla_metadata::controller::{ElectLeaders, ElectionKind, PartitionRef, Results, check_count};
use ottla_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use ottla_protocol::{ApiError, ErrorCode};

use crate::RequestContext;
use crate::controller_call::{code_and_text, within};

/// A topic, and partitions of it.
type TopicPartitions = (Arc<str>, Vec<i32>);

/// Elects leaders for the given partitions; without any, for all whose leader is not the preferred
/// one.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let mut response = elect(context, request).await;
    // Version 0 has errors only for partitions.
    if context.api_version == 0 {
        response.error_code = 0;
    }
    response
}

async fn elect(context: &RequestContext<'_>, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let all = request.topic_partitions.is_none();
    let named = request.topic_partitions.unwrap_or_default();
    if let Err(error) = check_count(named.iter().map(|topic| topic.partitions.len()).sum()) {
        return refused(&[], &error);
    }
    let mut wanted: Vec<TopicPartitions> =
        named.iter().map(|topic| (Arc::from(&topic.topic), topic.partitions.clone())).collect();
    let Some(kind) = ElectionKind::from_code(request.election_type) else {
        let text = format!("Unknown election type {}", request.election_type);
        return refused(&wanted, &ApiError::new(ErrorCode::InvalidRequest, text));
    };
    if all {
        wanted = everything(context);
    }
    let electing =
        context.broker.controller.submit(ElectLeaders { kind, partitions: flat(&wanted) });
    match within(context, request.timeout_ms, electing).await {
        Ok(results) => answer(&wanted, &results, all),
        Err(error) => refused(&wanted, &error),
    }
}

fn everything(context: &RequestContext<'_>) -> Vec<TopicPartitions> {
    let image = context.broker.controller.image();
    let topics = image.topics.values().map(|topic| {
        let partitions = (0..).zip(&topic.partitions).map(|(number, _)| number);
        (Arc::clone(&topic.name), partitions.collect())
    });
    topics.collect()
}

fn flat(wanted: &[TopicPartitions]) -> Vec<PartitionRef> {
    let partitions = wanted.iter().flat_map(|(topic, partitions)| {
        partitions
            .iter()
            .map(|number| PartitionRef { topic: Arc::clone(topic), partition: *number })
    });
    partitions.collect()
}

/// If the request was for all partitions, those that need no election are left out.
fn answer(wanted: &[TopicPartitions], results: &Results<()>, all: bool) -> ElectLeadersResponse {
    let mut results = results.iter();
    let topics = wanted.iter().map(|(topic, partitions)| {
        let results = partitions.iter().zip(results.by_ref()).map(|(number, result)| {
            let (error_code, error_message) = code_and_text(result);
            PartitionResult {
                partition_id: *number,
                error_code,
                error_message,
                ..Default::default()
            }
        });
        let needless = ErrorCode::ElectionNotNeeded.code();
        let shown = results.filter(|result| !all || result.error_code != needless);
        ReplicaElectionResult {
            topic: topic.into(),
            partition_result: shown.collect(),
            ..Default::default()
        }
    });
    ElectLeadersResponse { replica_election_results: topics.collect(), ..Default::default() }
}

fn refused(wanted: &[TopicPartitions], error: &ApiError) -> ElectLeadersResponse {
    let results = wanted.iter().flat_map(|(_, partitions)| partitions);
    let results = results.map(|_| Err(error.clone())).collect();
    ElectLeadersResponse { error_code: error.code.code(), ..answer(wanted, &results, false) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_for_all_partitions_omit_those_without_a_change() {
        let wanted = vec![("a".into(), vec![0, 1]), ("b".into(), vec![0])];
        let needless = Err(ErrorCode::ElectionNotNeeded.into());
        let results = vec![needless.clone(), Ok(()), needless];
        let shown = |all| {
            let topics = answer(&wanted, &results, all).replica_election_results;
            let partitions = |topic: &ReplicaElectionResult| {
                topic.partition_result.iter().map(|part| part.partition_id).collect::<Vec<_>>()
            };
            topics.iter().map(partitions).collect::<Vec<_>>()
        };
        assert_eq!(shown(false), [vec![0, 1], vec![0]]);
        assert_eq!(shown(true), [vec![1], vec![]]);
    }
}
