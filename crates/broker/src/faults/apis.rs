//! Which requests rules can apply to, and what they can select in them. `[P]`

use ottla_protocol::apis::Api;

pub const TOPIC: &str = "topic";
pub const PARTITION: &str = "partition";
pub const GROUP: &str = "group";
pub const TRANSACTIONAL_ID: &str = "transactional_id";

/// The fields besides `client_id` that a rule for the API can have. `None` for the APIs of nodes,
/// and for those of SASL, which are served before dispatch.
pub fn filters(api: Api) -> Option<&'static [&'static str]> {
    use Api::*;
    Some(match api {
        Produce | AddPartitionsToTxn => &[TOPIC, PARTITION, TRANSACTIONAL_ID],
        Fetch | ListOffsets | OffsetForLeaderEpoch | DeleteRecords | DescribeProducers => {
            &[TOPIC, PARTITION]
        }
        OffsetCommit | OffsetFetch | ShareFetch | ShareAcknowledge => &[TOPIC, PARTITION, GROUP],
        TxnOffsetCommit => &[TOPIC, PARTITION, GROUP, TRANSACTIONAL_ID],
        Metadata | CreateTopics | DeleteTopics | CreatePartitions | DescribeTopicPartitions => {
            &[TOPIC]
        }
        DescribeConfigs | AlterConfigs | IncrementalAlterConfigs => &[TOPIC, GROUP],
        FindCoordinator | AddOffsetsToTxn => &[GROUP, TRANSACTIONAL_ID],
        InitProducerId | EndTxn | DescribeTransactions => &[TRANSACTIONAL_ID],
        JoinGroup | SyncGroup | Heartbeat | LeaveGroup | DescribeGroups | DeleteGroups => &[GROUP],
        OffsetDelete | ConsumerGroupHeartbeat | ConsumerGroupDescribe => &[GROUP],
        ShareGroupHeartbeat | ShareGroupDescribe => &[GROUP],
        DescribeShareGroupOffsets | AlterShareGroupOffsets | DeleteShareGroupOffsets => &[GROUP],
        StreamsGroupHeartbeat | StreamsGroupDescribe => &[GROUP],
        StreamsGroupTopologyDescriptionUpdate => &[GROUP],
        ApiVersions | ListGroups | ListTransactions | ListConfigResources => &[],
        DescribeCluster | DescribeQuorum | AddRaftVoter | RemoveRaftVoter | UpdateFeatures => &[],
        UnregisterBroker | UnregisterController | DescribeLogDirs | AlterReplicaLogDirs => &[],
        ElectLeaders | AlterPartitionReassignments | ListPartitionReassignments => &[],
        DescribeAcls | CreateAcls | DeleteAcls | DescribeClientQuotas | AlterClientQuotas => &[],
        DescribeUserScramCredentials | AlterUserScramCredentials => &[],
        CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken => &[],
        DescribeDelegationToken | GetTelemetrySubscriptions | PushTelemetry => &[],
        _ => return None,
    })
}

/// True for the client ids with which a node calls brokers: as a follower or coordinator, for its
/// web UI, metrics and actions, and for its health check. Nodes can share the clients' listener.
#[inline]
pub fn is_client_id_of_nodes(id: &str) -> bool {
    let Some(rest) = id.strip_prefix("broker-") else {
        return matches!(
            id,
            "ottla-view"
                | "ottla-metrics"
                | "ottla-faults"
                | "ottla-healthcheck"
                | "ottla-schema-registry"
        );
    };
    let role = rest.trim_start_matches(|it: char| it.is_ascii_digit());
    // Apache Kafka numbers its fetchers.
    role.len() < rest.len()
        && (matches!(role, "" | "-fetcher" | "-recovery") || role.starts_with("-fetcher-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_client_ids_of_nodes_are_exempt() {
        for id in ["broker-1", "broker-12-fetcher", "broker-1-fetcher-0", "broker-3-recovery"] {
            assert!(is_client_id_of_nodes(id), "{id}");
        }
        for id in ["", "ottla", "broker-", "broker--fetcher", "broker-1-orders", "broker-1a"] {
            assert!(!is_client_id_of_nodes(id), "{id}");
        }
    }
}
