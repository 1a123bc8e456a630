//! Compares the codec with the crate kafka-protocol, which was generated from Kafka 4.4's
//! definitions: both must read and write the same bytes for every message and version that both
//! have.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, Message};
use ottla_protocol::messages::CATALOGUE;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

mod wire;

use wire::Choices;

/// A message of kafka-protocol.
struct Theirs {
    name: &'static str,
    versions: (i16, i16),
    reencode: fn(Bytes, i16) -> Result<(Bytes, usize), String>,
}

fn reencode<M: Decodable + Encodable>(
    mut bytes: Bytes,
    version: i16,
) -> Result<(Bytes, usize), String> {
    let message = M::decode(&mut bytes, version).map_err(|why| why.to_string())?;
    let mut again = BytesMut::new();
    message.encode(&mut again, version).map_err(|why| why.to_string())?;
    Ok((again.freeze(), bytes.len()))
}

macro_rules! theirs {
    ($($name:ident)*) => {
        const THEIRS: &[Theirs] = &[$(Theirs {
            name: stringify!($name),
            versions: (
                kafka_protocol::messages::$name::VERSIONS.min,
                kafka_protocol::messages::$name::VERSIONS.max,
            ),
            reencode: reencode::<kafka_protocol::messages::$name>,
        },)*];
    };
}

theirs! {
    AddOffsetsToTxnRequest AddOffsetsToTxnResponse AddPartitionsToTxnRequest
    AddPartitionsToTxnResponse AddRaftVoterRequest AddRaftVoterResponse AllocateProducerIdsRequest
    AllocateProducerIdsResponse AlterClientQuotasRequest AlterClientQuotasResponse
    AlterConfigsRequest AlterConfigsResponse AlterPartitionReassignmentsRequest
    AlterPartitionReassignmentsResponse AlterPartitionRequest AlterPartitionResponse
    AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse AlterShareGroupOffsetsRequest
    AlterShareGroupOffsetsResponse AlterUserScramCredentialsRequest
    AlterUserScramCredentialsResponse ApiVersionsRequest ApiVersionsResponse
    AssignReplicasToDirsRequest AssignReplicasToDirsResponse BeginQuorumEpochRequest
    BeginQuorumEpochResponse BrokerHeartbeatRequest BrokerHeartbeatResponse
    BrokerRegistrationRequest BrokerRegistrationResponse ConsumerGroupDescribeRequest
    ConsumerGroupDescribeResponse ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse
    ConsumerProtocolAssignment ConsumerProtocolSubscription ControllerRegistrationRequest
    ControllerRegistrationResponse CreateAclsRequest CreateAclsResponse CreateDelegationTokenRequest
    CreateDelegationTokenResponse CreatePartitionsRequest CreatePartitionsResponse
    CreateTopicsRequest CreateTopicsResponse DefaultPrincipalData DeleteAclsRequest
    DeleteAclsResponse DeleteGroupsRequest DeleteGroupsResponse DeleteRecordsRequest
    DeleteRecordsResponse DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse
    DeleteShareGroupStateRequest DeleteShareGroupStateResponse DeleteTopicsRequest
    DeleteTopicsResponse DescribeAclsRequest DescribeAclsResponse DescribeClientQuotasRequest
    DescribeClientQuotasResponse DescribeClusterRequest DescribeClusterResponse
    DescribeConfigsRequest DescribeConfigsResponse DescribeDelegationTokenRequest
    DescribeDelegationTokenResponse DescribeGroupsRequest DescribeGroupsResponse
    DescribeLogDirsRequest DescribeLogDirsResponse DescribeProducersRequest
    DescribeProducersResponse DescribeQuorumRequest DescribeQuorumResponse
    DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse
    DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse DescribeTransactionsRequest
    DescribeTransactionsResponse DescribeUserScramCredentialsRequest
    DescribeUserScramCredentialsResponse ElectLeadersRequest ElectLeadersResponse
    EndQuorumEpochRequest EndQuorumEpochResponse EndTxnMarker EndTxnRequest EndTxnResponse
    EnvelopeRequest EnvelopeResponse ExpireDelegationTokenRequest ExpireDelegationTokenResponse
    FetchRequest FetchResponse FetchSnapshotRequest FetchSnapshotResponse FindCoordinatorRequest
    FindCoordinatorResponse GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse
    HeartbeatRequest HeartbeatResponse IncrementalAlterConfigsRequest
    IncrementalAlterConfigsResponse InitProducerIdRequest InitProducerIdResponse
    InitializeShareGroupStateRequest InitializeShareGroupStateResponse JoinGroupRequest
    JoinGroupResponse KRaftVersionRecord LeaderChangeMessage LeaveGroupRequest LeaveGroupResponse
    ListConfigResourcesRequest ListConfigResourcesResponse ListGroupsRequest ListGroupsResponse
    ListOffsetsRequest ListOffsetsResponse ListPartitionReassignmentsRequest
    ListPartitionReassignmentsResponse ListTransactionsRequest ListTransactionsResponse
    MetadataRequest MetadataResponse OffsetCommitRequest OffsetCommitResponse OffsetDeleteRequest
    OffsetDeleteResponse OffsetFetchRequest OffsetFetchResponse OffsetForLeaderEpochRequest
    OffsetForLeaderEpochResponse ProduceRequest ProduceResponse PushTelemetryRequest
    PushTelemetryResponse ReadShareGroupStateRequest ReadShareGroupStateResponse
    ReadShareGroupStateSummaryRequest ReadShareGroupStateSummaryResponse RemoveRaftVoterRequest
    RemoveRaftVoterResponse RenewDelegationTokenRequest RenewDelegationTokenResponse RequestHeader
    ResponseHeader SaslAuthenticateRequest SaslAuthenticateResponse SaslHandshakeRequest
    SaslHandshakeResponse ShareAcknowledgeRequest ShareAcknowledgeResponse ShareFetchRequest
    ShareFetchResponse ShareGroupDescribeRequest ShareGroupDescribeResponse
    ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse SnapshotFooterRecord SnapshotHeaderRecord
    StreamsGroupDescribeRequest StreamsGroupDescribeResponse StreamsGroupHeartbeatRequest
    StreamsGroupHeartbeatResponse StreamsGroupTopologyDescriptionUpdateRequest
    StreamsGroupTopologyDescriptionUpdateResponse SyncGroupRequest SyncGroupResponse
    TxnOffsetCommitRequest TxnOffsetCommitResponse UnregisterBrokerRequest UnregisterBrokerResponse
    UnregisterControllerRequest UnregisterControllerResponse UpdateFeaturesRequest
    UpdateFeaturesResponse UpdateRaftVoterRequest UpdateRaftVoterResponse VoteRequest VoteResponse
    VotersRecord WriteShareGroupStateRequest WriteShareGroupStateResponse WriteTxnMarkersRequest
    WriteTxnMarkersResponse
}

/// The list above contains all APIs of kafka-protocol, and Ottla has all of them.
#[test]
fn every_api_of_kafka_protocol_is_compared() {
    let listed = |name: &str| THEIRS.iter().any(|theirs| theirs.name == name);
    for api in ApiKey::iter() {
        assert!(listed(&format!("{api:?}Request")), "{api:?}");
        assert!(listed(&format!("{api:?}Response")), "{api:?}");
    }
    for theirs in THEIRS {
        let ours = CATALOGUE.iter().find(|ours| ours.name == theirs.name).unwrap();
        let (low, high) = ours.versions;
        assert!(low <= theirs.versions.0 && theirs.versions.1 <= high, "{}", theirs.name);
    }
}

/// Replaces bytes that kafka-protocol 0.19 handles incorrectly; each fault is named.
fn spare_their_faults(name: &str, version: i16, bytes: &mut [u8]) {
    match name {
        // The field `Version` hides the requested version, so that nested structs are read in the
        // version of the field.
        "VotersRecord" | "LeaderChangeMessage" => {
            bytes[..2].copy_from_slice(&version.to_be_bytes());
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 100,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn both_read_and_write_the_same_bytes(choices in prop::collection::vec(any::<u8>(), 0..600)) {
        for schema in wire::schemas() {
            let Some(theirs) = THEIRS.iter().find(|theirs| theirs.name == schema.name) else {
                continue;
            };
            let ours = CATALOGUE.iter().find(|ours| ours.name == schema.name).unwrap();
            for version in theirs.versions.0..=theirs.versions.1 {
                let mut bytes = wire::generate(&schema, version, &mut Choices::new(&choices));
                spare_their_faults(theirs.name, version, &mut bytes);
                let bytes = Bytes::from(bytes);
                let found = (ours.reencode)(bytes.clone(), version);
                prop_assert_eq!(found, Ok((bytes.clone(), 0)), "ours: {} {}", schema.name, version);
                let found = (theirs.reencode)(bytes.clone(), version);
                prop_assert_eq!(found, Ok((bytes, 0)), "theirs: {} {}", schema.name, version);
            }
        }
    }
}
