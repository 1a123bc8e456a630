//! InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85),
//! DeleteShareGroupState (86) and ReadShareGroupStateSummary (87): what other brokers ask of this
//! one's share coordinator.

use ottla_coordinator::share::shard_of_share_partition;
use ottla_groups::share::state::{Operation, Outcome, SharePartitionKey, StateRequest};
use ottla_protocol::ErrorCode;

use crate::RequestContext;
use crate::transactions::gather::gather;

/// Answers any of the five.
pub async fn handle<Q: StateRequest>(context: &RequestContext<'_>, request: Q) -> Q::Response {
    let operations = request.operations();
    drop(request);
    Q::response(&execute(context, operations).await)
}

async fn execute(
    context: &RequestContext<'_>,
    operations: Vec<(SharePartitionKey, Operation)>,
) -> Vec<(SharePartitionKey, Outcome)> {
    let (image, coordinator) = (context.image(), &context.broker.share_state.coordinator);
    let keys: Vec<_> = operations.iter().map(|(key, _)| key.clone()).collect();
    let outcomes = gather(operations, |(key, operation)| {
        coordinator.execute(&image, shard_of_share_partition(&image, &key), key, operation)
    });
    let outcomes = outcomes.await.into_iter();
    let outcomes = outcomes.map(|outcome| outcome.ok_or(ErrorCode::CoordinatorNotAvailable)?);
    keys.into_iter().zip(outcomes).collect()
}
