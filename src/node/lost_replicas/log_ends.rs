//! Asks the replicas of a partition without a leader where their logs end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::broker::BrokerParts;
use crate::cluster::{BrokerRegistration, ClusterImage, PartitionRegistration};
use crate::network::client::{CallError, NodeClient, Transport};
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::messages::fetch_response::FetchResponse;
use crate::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use crate::protocol::messages::list_offsets_response::ListOffsetsResponse;
use crate::records::batch::batches;
use crate::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// The replica id with which followers can be read, too.
const DEBUGGING_REPLICA: i32 = -2;
/// The timestamp that stands for the end of a log.
const LATEST: i64 = -1;
/// The last version of Fetch with topic names.
const FETCH_VERSION: i16 = 12;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
struct LogEnd {
    offset: Offset,
    /// The epoch of the last batch; `None` if the broker returns none.
    epoch: Option<LeaderEpoch>,
}

/// The connections for one round of requests.
pub struct LogEnds<'a> {
    parts: &'a BrokerParts,
    transport: &'a Arc<dyn Transport>,
    image: &'a ClusterImage,
    /// `None` after a failure, so that a silent broker costs only one timeout.
    clients: BTreeMap<BrokerId, Option<NodeClient>>,
}

impl<'a> LogEnds<'a> {
    /// Connects when a broker is first asked.
    pub fn new(
        parts: &'a BrokerParts,
        transport: &'a Arc<dyn Transport>,
        image: &'a ClusterImage,
    ) -> Self {
        Self { parts, transport, image, clients: BTreeMap::new() }
    }

    /// The replica with the most complete log. All on registered brokers must respond, since any of
    /// them can be the only one with some committed records.
    pub async fn most_complete(
        &mut self,
        name: &TopicPartition,
        partition: &PartitionRegistration,
    ) -> Result<BrokerId, String> {
        let image = self.image;
        let mut brokers: Vec<_> =
            partition.replicas.iter().filter_map(|id| image.broker(*id)).collect();
        if let Some(absent) = brokers.iter().find(|broker| !broker.is_active()) {
            return Err(format!("broker {} is not available", absent.id));
        }
        // Of logs with the same end, one without signs of a loss is better.
        brokers.sort_by_key(|broker| partition.is_lost(broker.id));
        let mut ends = Vec::new();
        for broker in brokers {
            let end = self.ask(broker, name, partition.leader_epoch).await;
            let unknown = || format!("the log on broker {} cannot be read", broker.id);
            ends.push((broker.id, end.ok_or_else(unknown)?));
        }
        most_complete(&ends).ok_or_else(|| "no replica is on a registered broker".to_owned())
    }

    async fn ask(
        &mut self,
        broker: &BrokerRegistration,
        name: &TopicPartition,
        epoch: LeaderEpoch,
    ) -> Option<LogEnd> {
        let client = self.clients.entry(broker.id).or_insert_with(|| {
            let config = self.parts.config.current();
            let endpoint = broker.endpoint(&config.node().inter_broker_listener)?;
            Some(NodeClient::new(
                Arc::clone(self.transport),
                format!("broker-{}-recovery", self.parts.node_id),
                endpoint.host.to_string(),
                endpoint.port,
                REQUEST_TIMEOUT,
            ))
        });
        let end = log_end(client.as_mut()?, name, epoch).await;
        end.inspect_err(|_| *client = None).ok()?
    }
}

/// `None` if the replica responds with an error. One that knows `epoch`, which has no leader, no
/// longer changes its log.
async fn log_end(
    client: &mut NodeClient,
    name: &TopicPartition,
    epoch: LeaderEpoch,
) -> Result<Option<LogEnd>, CallError> {
    let (replica_id, current_leader_epoch) = (DEBUGGING_REPLICA, epoch.0);
    let partitions = vec![ListOffsetsPartition {
        partition_index: name.partition,
        current_leader_epoch,
        timestamp: LATEST,
        ..Default::default()
    }];
    let topic = ListOffsetsTopic { name: (&name.topic).into(), partitions, ..Default::default() };
    let request = ListOffsetsRequest { replica_id, topics: vec![topic], ..Default::default() };
    let response: ListOffsetsResponse = client.call(None, &request).await?;
    let listed = response.topics.first().and_then(|topic| topic.partitions.first());
    let Some(listed) = listed.filter(|listed| listed.error_code == 0) else { return Ok(None) };
    let offset = Offset(listed.offset);
    if offset <= Offset::ZERO {
        return Ok(Some(LogEnd { offset, epoch: None }));
    }
    let partitions = vec![FetchPartition {
        partition: name.partition,
        current_leader_epoch,
        fetch_offset: offset.0 - 1,
        partition_max_bytes: 1,
        ..Default::default()
    }];
    let topic = FetchTopic { topic: (&name.topic).into(), partitions, ..Default::default() };
    let request = FetchRequest { replica_id, topics: vec![topic], ..Default::default() };
    let response: FetchResponse = client.call(Some(FETCH_VERSION), &request).await?;
    let fetched = response.responses.first().and_then(|topic| topic.partitions.first());
    // Retention may have deleted all batches.
    let is_read = |code| code == 0 || code == ErrorCode::OffsetOutOfRange.code();
    Ok(fetched.filter(|fetched| is_read(fetched.error_code)).map(|fetched| {
        let records = fetched.records.as_ref().and_then(|records| records.bytes());
        let last = records.and_then(|records| batches(records).next()?.ok());
        LogEnd { offset, epoch: last.map(|batch| batch.header().leader_epoch) }
    }))
}

/// The first of the longest logs, without those that end in an older epoch than another (KIP-966):
/// what they have in addition was replaced by a later leader.
fn most_complete(ends: &[(BrokerId, LogEnd)]) -> Option<BrokerId> {
    let newest = ends.iter().filter_map(|(_, end)| end.epoch).max();
    let current = ends.iter().filter(|(_, end)| end.epoch.is_none() || end.epoch == newest);
    current.rev().max_by_key(|(_, end)| end.offset).map(|(broker, _)| *broker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_epoch_counts_before_the_length() {
        let best = |ends: [(Option<i32>, i64); 3]| {
            let ends = ends.map(|it| LogEnd { epoch: it.0.map(LeaderEpoch), offset: Offset(it.1) });
            most_complete(&(1..).map(BrokerId).zip(ends).collect::<Vec<_>>()).unwrap().0
        };
        assert_eq!(best([(None, 0), (Some(1), 5), (Some(1), 9)]), 3);
        assert_eq!(best([(None, 0), (Some(2), 5), (Some(1), 9)]), 2);
        assert_eq!(best([(None, 0), (Some(1), 9), (Some(1), 9)]), 2);
        assert_eq!(best([(None, 0), (Some(1), 5), (None, 9)]), 3, "retention has emptied it");
        assert_eq!(best([(None, 0); 3]), 1);
    }
}
