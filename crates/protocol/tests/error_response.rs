//! Every request has a response for an error, which every version can encode.

use ottla_protocol::apis::Api;
use ottla_protocol::messages::requests;
use ottla_protocol::{ApiError, ErrorCode, ErrorResponse, Message as _, Reader, Writer};

mod wire;

type Respond = fn(Vec<u8>, i16, &ApiError) -> Result<Writer, Box<dyn std::error::Error>>;

/// Without a default arm, so that a new API does not compile until it has its response.
macro_rules! respond {
    ($value:ident: $($api:ident)+) => {
        match $value {
            $(Api::$api => |bytes, version, error| {
                let request = requests::$api::decode(&mut Reader::new(bytes.into()), version)?;
                let mut writer = Writer::new();
                request.error_response(version, error).encode(&mut writer, version)?;
                Ok(writer)
            },)+
        }
    };
}

fn responder(api: Api) -> Respond {
    respond! { api:
        Produce Fetch ShareFetch ShareAcknowledge ListOffsets Metadata OffsetCommit OffsetFetch
        FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups ListGroups
        ConsumerGroupHeartbeat ConsumerGroupDescribe SaslHandshake SaslAuthenticate ApiVersions
        CreateTopics DeleteTopics DeleteRecords InitProducerId OffsetForLeaderEpoch
        AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers TxnOffsetCommit DescribeAcls
        CreateAcls DeleteAcls DescribeConfigs AlterConfigs AlterReplicaLogDirs DescribeLogDirs
        CreatePartitions CreateDelegationToken RenewDelegationToken ExpireDelegationToken
        DescribeDelegationToken DeleteGroups ElectLeaders IncrementalAlterConfigs
        AlterPartitionReassignments ListPartitionReassignments OffsetDelete DescribeClientQuotas
        AlterClientQuotas DescribeUserScramCredentials AlterUserScramCredentials Vote
        BeginQuorumEpoch EndQuorumEpoch DescribeQuorum Envelope FetchSnapshot DescribeCluster
        GetTelemetrySubscriptions PushTelemetry ListConfigResources DescribeProducers
        BrokerRegistration BrokerHeartbeat DescribeTransactions ListTransactions AllocateProducerIds
        ControllerRegistration UpdateFeatures AlterPartition AssignReplicasToDirs
        DescribeTopicPartitions UnregisterBroker AddRaftVoter RemoveRaftVoter UpdateRaftVoter
        ShareGroupHeartbeat ShareGroupDescribe DescribeShareGroupOffsets AlterShareGroupOffsets
        DeleteShareGroupOffsets InitializeShareGroupState ReadShareGroupState WriteShareGroupState
        DeleteShareGroupState ReadShareGroupStateSummary StreamsGroupHeartbeat StreamsGroupDescribe
        StreamsGroupTopologyDescriptionUpdate UnregisterController
    }
}

#[test]
fn an_error_changes_the_response_of_every_version() {
    let schemas = wire::schemas();
    let errors = [ErrorCode::NotController, ErrorCode::UnknownTopicOrPartition];
    let errors = errors.map(|code| ApiError::new(code, "Why."));
    for &api in Api::ALL {
        let schema = schemas.iter().find(|it| it.name == format!("{api}Request")).unwrap();
        for version in api.versions() {
            // A request without parts may have no place for an error.
            let carries_code = |seed| {
                let choices = wire::random(seed, 400);
                let request = wire::generate(schema, version, &mut wire::Choices::new(&choices));
                let [one, other] = errors.each_ref().map(|error| {
                    let response = responder(api)(request.clone(), version, error);
                    response.unwrap_or_else(|why| panic!("{api} {version}: {why}")).into_bytes()
                });
                one != other
            };
            let has_field = api != Api::DescribeLogDirs || version >= 3;
            let carriers = (0..20).filter(|seed| carries_code(*seed)).count();
            assert_eq!(carriers > 0, has_field, "{api} {version}");
        }
    }
}
