//! The responses to requests that are refused as a whole. `[P]`
//!
//! The error is in the fields in which Kafka has it. Where Kafka's message quotes the request, ours
//! is the standard one of the error.

use std::collections::BTreeSet;
use std::iter::repeat;

use crate::handlers::fetch::BY_TOPIC_ID;
use crate::handlers::share::share_group_state;
use crate::handlers::transactions::{add_partitions_to_txn, write_txn_markers};
use crate::protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use crate::protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use crate::protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use crate::protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use crate::protocol::messages::create_acls_response::AclCreationResult;
use crate::protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use crate::protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use crate::protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use crate::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use crate::protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use crate::protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use crate::protocol::messages::requests;
use crate::protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use crate::protocol::{ErrorCode, Records, Request, Str};

/// A request that an access rule can refuse as a whole.
pub trait Refusable: Request {
    /// The response with this error, valid in this version. It depends on nothing but the request.
    fn refused(&self, version: i16, error: ErrorCode) -> Self::Response;
}

fn message(error: ErrorCode) -> Option<Str> {
    Some(Str::from_static(match error {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        _ => return None,
    }))
}

macro_rules! with_error_code {
    ($($api:ident)+) => {
        $(impl Refusable for requests::$api {
            fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
                Self::Response { error_code: error.code(), ..Default::default() }
            }
        })+
    };
}

// Only rules of failures on demand refuse these as a whole.
with_error_code! {
    ApiVersions ListGroups ListTransactions GetTelemetrySubscriptions PushTelemetry
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken
}

with_error_code! {
    ShareGroupHeartbeat
    Heartbeat LeaveGroup SyncGroup OffsetDelete AddOffsetsToTxn EndTxn DescribeLogDirs
    ConsumerGroupHeartbeat
    ListConfigResources Vote BeginQuorumEpoch EndQuorumEpoch FetchSnapshot UpdateRaftVoter Envelope
    BrokerRegistration BrokerHeartbeat AllocateProducerIds AlterPartition AssignReplicasToDirs
    ShareFetch ShareAcknowledge
    StreamsGroupHeartbeat StreamsGroupTopologyDescriptionUpdate
}

macro_rules! with_error_code_and_message {
    ($($api:ident)+) => {
        $(impl Refusable for requests::$api {
            fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
                let (error_code, error_message) = (error.code(), message(error));
                Self::Response { error_code, error_message, ..Default::default() }
            }
        })+
    };
}

with_error_code_and_message! {
    DescribeAcls DescribeQuorum DescribeCluster ControllerRegistration UpdateFeatures
    UnregisterBroker UnregisterController AddRaftVoter RemoveRaftVoter
    AlterShareGroupOffsets DeleteShareGroupOffsets
}

macro_rules! with_error_for_each_share_partition {
    ($($api:ident)+) => {
        $(impl Refusable for requests::$api {
            fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
                share_group_state::refused(self, error)
            }
        })+
    };
}

with_error_for_each_share_partition! {
    InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState
    ReadShareGroupStateSummary
}

impl Refusable for requests::Fetch {
    fn refused(&self, version: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|part| PartitionData {
                partition_index: part.partition,
                error_code: error.code(),
                high_watermark: -1,
                records: Some(Records::default()),
                ..Default::default()
            });
            FetchableTopicResponse {
                topic: topic.topic.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response {
            error_code: error.code(),
            session_id: self.session_id,
            responses: if version < BY_TOPIC_ID { topics.collect() } else { Vec::new() },
            ..Default::default()
        }
    }
}

impl Refusable for requests::JoinGroup {
    fn refused(&self, version: i16, error: ErrorCode) -> Self::Response {
        // The name can be null since version 7.
        let protocol_name = (version < 7).then(Str::default);
        Self::Response { error_code: error.code(), protocol_name, ..Default::default() }
    }
}

impl Refusable for requests::OffsetCommit {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|part| OffsetCommitResponsePartition {
                partition_index: part.partition_index,
                error_code: error.code(),
                ..Default::default()
            });
            OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response { topics: topics.collect(), ..Default::default() }
    }
}

impl Refusable for requests::TxnOffsetCommit {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|part| TxnOffsetCommitResponsePartition {
                partition_index: part.partition_index,
                error_code: error.code(),
                ..Default::default()
            });
            TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response { topics: topics.collect(), ..Default::default() }
    }
}

impl Refusable for requests::InitProducerId {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        Self::Response { error_code: error.code(), producer_epoch: -1, ..Default::default() }
    }
}

impl Refusable for requests::AddPartitionsToTxn {
    fn refused(&self, version: i16, error: ErrorCode) -> Self::Response {
        if version >= add_partitions_to_txn::FROM_BROKERS {
            return Self::Response { error_code: error.code(), ..Default::default() };
        }
        let topics = add_partitions_to_txn::results(&self.v3_and_below_topics, repeat(error));
        Self::Response { results_by_topic_v3_and_below: topics, ..Default::default() }
    }
}

impl Refusable for requests::WriteTxnMarkers {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        write_txn_markers::response(self, repeat(Some(error)))
    }
}

impl Refusable for requests::CreateAcls {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let result = AclCreationResult {
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        };
        Self::Response { results: vec![result; self.creations.len()], ..Default::default() }
    }
}

impl Refusable for requests::DeleteAcls {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let result = DeleteAclsFilterResult {
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        };
        Self::Response { filter_results: vec![result; self.filters.len()], ..Default::default() }
    }
}

impl Refusable for requests::AlterReplicaLogDirs {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let topics = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
            let partitions =
                topic.partitions.iter().map(|index| AlterReplicaLogDirPartitionResult {
                    partition_index: *index,
                    error_code: error.code(),
                    ..Default::default()
                });
            AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response { results: topics.collect(), ..Default::default() }
    }
}

impl Refusable for requests::ElectLeaders {
    fn refused(&self, version: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topic_partitions.iter().flatten().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| PartitionResult {
                partition_id: *index,
                error_code: error.code(),
                error_message: message(error),
                ..Default::default()
            });
            ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: partitions.collect(),
                ..Default::default()
            }
        });
        // Version 0 has no such field.
        let error_code = if version == 0 { 0 } else { error.code() };
        Self::Response {
            error_code,
            replica_election_results: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refusable for requests::AlterPartitionReassignments {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|part| ReassignablePartitionResponse {
                partition_index: part.partition_index,
                error_code: error.code(),
                error_message: message(error),
                ..Default::default()
            });
            ReassignableTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response {
            error_code: error.code(),
            error_message: message(error),
            responses: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refusable for requests::ListPartitionReassignments {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let topics = self.topics.iter().flatten().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                OngoingPartitionReassignment { partition_index: *index, ..Default::default() }
            });
            OngoingTopicReassignment {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Self::Response {
            error_code: error.code(),
            error_message: message(error),
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refusable for requests::DescribeClientQuotas {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        Self::Response {
            error_code: error.code(),
            error_message: None,
            entries: None,
            ..Default::default()
        }
    }
}

impl Refusable for requests::AlterClientQuotas {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let entries = self.entries.iter().map(|entry| {
            let entity = entry.entity.iter().map(|part| EntityData {
                entity_type: part.entity_type.clone(),
                entity_name: part.entity_name.clone(),
                ..Default::default()
            });
            EntryData {
                error_code: error.code(),
                error_message: message(error),
                entity: entity.collect(),
                ..Default::default()
            }
        });
        Self::Response { entries: entries.collect(), ..Default::default() }
    }
}

impl Refusable for requests::AlterUserScramCredentials {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let deleted = self.deletions.iter().map(|it| &it.name);
        let users: BTreeSet<_> = deleted.chain(self.upsertions.iter().map(|it| &it.name)).collect();
        let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        });
        Self::Response { results: results.collect(), ..Default::default() }
    }
}

impl Refusable for requests::DescribeUserScramCredentials {
    fn refused(&self, _: i16, error: ErrorCode) -> Self::Response {
        let result = DescribeUserScramCredentialsResult {
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        };
        let results = vec![result; self.users.as_ref().map_or(0, Vec::len)];
        Self::Response {
            error_code: error.code(),
            error_message: None,
            results,
            ..Default::default()
        }
    }
}
