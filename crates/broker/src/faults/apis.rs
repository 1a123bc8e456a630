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
