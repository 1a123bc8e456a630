//! Confirms that this broker still coordinates a group before it returns stable offsets.
//!
//! A coordinator that is cut off from the controller does not know that it was replaced. It cannot
//! commit anything, but it has old offsets. An application that returns to them after an aborted
//! transaction processes records twice. Each possible successor is an in-sync replica, so these are
//! asked whether they know a newer leader epoch. Apache Kafka 4.4 answers the question, but does not
//! ask it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::ClusterImage;
use crate::coordinator::{GROUP_TOPIC, shard_of};
use crate::handlers::RequestContext;
use crate::handlers::fetch::list_offsets::DEBUGGER;
use crate::protocol::ErrorCode;
use crate::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use crate::protocol::messages::list_offsets_response::ListOffsetsResponse;
use crate::sys::clock::within;
use crate::types::LeaderEpoch;

/// After this time without the answer of a replica, the client looks for the coordinator again.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The timestamp that stands for the start of a log.
const EARLIEST: i64 = -2;

/// The answers of a replica that knows the same epoch, or not even that one.
const NO_SUCCESSOR: [ErrorCode; 3] =
    [ErrorCode::None, ErrorCode::UnknownLeaderEpoch, ErrorCode::UnknownTopicOrPartition];

/// The results for the shards that one request has needed so far.
#[derive(Debug, Default)]
pub struct Confirmations(BTreeMap<i32, Result<(), ErrorCode>>);

impl Confirmations {
    /// Succeeds if no other broker had taken over the group when the request arrived.
    pub async fn confirm(
        &mut self,
        context: &RequestContext<'_>,
        group: &str,
    ) -> Result<(), ErrorCode> {
        let image = context.image();
        let count = image.topic(GROUP_TOPIC).map_or(0, |topic| topic.partitions.len());
        let shard = shard_of(group, count).ok_or(ErrorCode::NotCoordinator)?;
        if let Some(known) = self.0.get(&shard) {
            return *known;
        }
        let result = ask_replicas(context, &image, shard).await;
        *self.0.entry(shard).or_insert(result)
    }
}

async fn ask_replicas(
    context: &RequestContext<'_>,
    image: &ClusterImage,
    shard: i32,
) -> Result<(), ErrorCode> {
    let broker = context.broker;
    // The shards of an image run before requests see it.
    let epoch = image.partition(GROUP_TOPIC, shard).ok_or(ErrorCode::NotCoordinator)?.leader_epoch;
    let partition = broker.partitions.get(GROUP_TOPIC, shard).ok();
    let successors = partition.and_then(|partition| partition.possible_successors(epoch).ok());
    let successors = successors.ok_or(ErrorCode::NotCoordinator)?;
    for replica in successors.ok_or(ErrorCode::CoordinatorNotAvailable)? {
        let request = question(shard, epoch);
        let call = broker.other_brokers.call::<_, ListOffsetsResponse>(image, replica, &request);
        let answer = within(TIMEOUT, call).await.flatten().and_then(|response| {
            ErrorCode::from_code(response.topics.first()?.partitions.first()?.error_code)
        });
        if !answer.is_some_and(|answer| NO_SUCCESSOR.contains(&answer)) {
            return Err(ErrorCode::NotCoordinator);
        }
    }
    Ok(())
}

/// A request that followers answer, too, after they have compared the epoch with their own.
fn question(shard: i32, epoch: LeaderEpoch) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition {
        partition_index: shard,
        current_leader_epoch: epoch.0,
        timestamp: EARLIEST,
        ..Default::default()
    }];
    let topic = ListOffsetsTopic { name: GROUP_TOPIC.into(), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: DEBUGGER, topics: vec![topic], ..Default::default() }
}
