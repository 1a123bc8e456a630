//! AlterReplicaLogDirs: moves replicas to other log directories of this broker
//! (KIP-113).

use std::sync::Arc;

use ottla_broker::error_code::alter_dir_error;
use ottla_partition::moves::{AlterDirError, DirectoryChange};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use ottla_system::sys::page_cache::run_blocking;
use ottla_types::{SortedMap, TopicPartition};

use crate::RequestContext;

/// Maximum number of log lines for one request.
const WARNINGS: usize = 10;

/// Starts the moves, which run in the background.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    // The last entry for a partition counts.
    let mut wishes = SortedMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let topic_name: Arc<str> = topic.name.to_string().into();
            for partition in &topic.partitions {
                wishes.insert(TopicPartition::new(topic_name.clone(), *partition), &*dir.path);
            }
        }
    }
    let planned = plan(context, wishes);
    // Creating and removing directories waits for the disk.
    let begin = move || {
        let begun = planned.into_iter().map(|(name, change)| {
            let begun = change.and_then(DirectoryChange::begin);
            (name, begun)
        });
        Ok(begun.collect::<Vec<_>>())
    };
    // It fails only when the broker stops.
    let begun = run_blocking(begin).await.unwrap_or_default();
    let mut results = Vec::<AlterReplicaLogDirTopicResult>::new();
    let mut refused = 0;
    for (name, outcome) in begun {
        let error = outcome.map_or_else(
            |error| {
                refused += 1;
                if refused <= WARNINGS {
                    tracing::warn!("Unable to alter log dirs for {name}: {error}");
                }
                code(context, &name, &error)
            },
            |()| ErrorCode::None,
        );
        let result = AlterReplicaLogDirPartitionResult {
            partition_index: name.partition,
            error_code: error.code(),
            ..Default::default()
        };
        match results.last_mut() {
            Some(topic) if *topic.topic_name == *name.topic => topic.partitions.push(result),
            _ => results.push(AlterReplicaLogDirTopicResult {
                topic_name: (&name.topic).into(),
                partitions: vec![result],
                ..Default::default()
            }),
        }
    }
    if refused > WARNINGS {
        tracing::warn!("Unable to alter log dirs for {} more partitions", refused - WARNINGS);
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

fn plan(
    context: &RequestContext<'_>,
    wishes: SortedMap<TopicPartition, &str>,
) -> Vec<(TopicPartition, Result<DirectoryChange, AlterDirError>)> {
    let broker = context.broker;
    let plan = |(name, path): (TopicPartition, &str)| {
        let change = broker.moves.plan(&broker.partitions, &name, path);
        (name, change)
    };
    wishes.into_iter().map(plan).collect()
}

fn exists(context: &RequestContext<'_>, name: &TopicPartition) -> bool {
    context.image().partition(&name.topic, name.partition).is_some()
}

fn code(context: &RequestContext<'_>, name: &TopicPartition, error: &AlterDirError) -> ErrorCode {
    match error {
        AlterDirError::NotHere if !exists(context, name) => ErrorCode::UnknownTopicOrPartition,
        error => alter_dir_error(error),
    }
}
