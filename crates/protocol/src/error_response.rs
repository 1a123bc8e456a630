//! The response to each request that fails as a whole. `[P]`
//!
//! The error is in the fields in which Kafka has it, and all fields that the tables do not name have
//! their defaults. Access rules, failures on demand and handlers all use these responses.

use std::collections::BTreeSet;

use crate::apis::Api;
use crate::messages::{requests, responses};
use crate::{ApiError, ErrorCode, Records, Request, Str};

/// A request that can fail as a whole.
///
/// A response that repeats nothing of its request can also be made with `from`, of an [`ApiError`]
/// or an [`ErrorCode`].
pub trait ErrorResponse: Request {
    /// The response in which the request, or each of its parts, has this error.
    fn error_response(&self, version: i16, error: &ApiError) -> Self::Response;

    /// The response if the request is not let through to its handler. A denial has the standard
    /// message of its code, also where Kafka's quotes the request.
    fn refused(&self, version: i16, code: ErrorCode) -> Self::Response {
        self.error_response(version, &refusal(Self::API, code))
    }
}

fn refusal(api: Api, code: ErrorCode) -> ApiError {
    use Api::*;
    match (api, code) {
        // Kafka leaves their message null.
        (ConsumerGroupHeartbeat | ShareGroupHeartbeat | ShareFetch | ShareAcknowledge, _)
        | (StreamsGroupHeartbeat | StreamsGroupTopologyDescriptionUpdate, _)
        | (DescribeClientQuotas | DescribeUserScramCredentials, _) => code.into(),
        (_, ErrorCode::ClusterAuthorizationFailed) => {
            ApiError::new(code, "Cluster authorization failed.")
        }
        (_, ErrorCode::GroupAuthorizationFailed) => {
            ApiError::new(code, "Group authorization failed.")
        }
        _ => code.into(),
    }
}

/// Sets fields of `$target`, without naming the types of a message's elements:
///
/// - `field: value` clones the value.
/// - `list: for item in items => { fields }` adds an element for each item.
/// - `if condition => { fields } else { fields }`; `else` is optional.
macro_rules! set {
    ($target:ident {}) => {};
    ($target:ident { if $condition:expr => $then:tt $(else $other:tt)? $(, $($rest:tt)*)? }) => {
        if $condition { set!($target $then); } $(else { set!($target $other); })?
        set!($target { $($($rest)*)? });
    };
    ($target:ident { $list:ident: for $item:pat in $items:expr => $fields:tt $(, $($rest:tt)*)? }) => {
        for $item in $items {
            let element = $target.$list.push_mut(Default::default());
            set!(element $fields);
        }
        set!($target { $($($rest)*)? });
    };
    ($target:ident { $field:ident: $value:expr $(, $($rest:tt)*)? }) => {
        $target.$field = Clone::clone(&$value);
        set!($target { $($($rest)*)? });
    };
}

/// Each row has APIs, and the fields of their responses.
macro_rules! from_error {
    (|$code:ident, $message:ident| $($($api:ident)+ => $fields:tt)+) => {$($(
        impl From<ApiError> for responses::$api {
            fn from(error: ApiError) -> Self {
                #[allow(unused_variables, reason = "not all rows have a message")]
                let ($code, $message) = error.to_fields();
                let mut response = Self::default();
                set!(response $fields);
                response
            }
        }

        impl From<ErrorCode> for responses::$api {
            fn from(code: ErrorCode) -> Self {
                ApiError::from(code).into()
            }
        }

        impl ErrorResponse for requests::$api {
            fn error_response(&self, _: i16, error: &ApiError) -> Self::Response {
                error.clone().into()
            }
        }
    )+)+};
}

from_error! {
    |code, message|

    ApiVersions SaslHandshake Envelope GetTelemetrySubscriptions PushTelemetry ListConfigResources
    Heartbeat LeaveGroup SyncGroup ListGroups OffsetDelete AddOffsetsToTxn EndTxn ListTransactions
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken
    Vote BeginQuorumEpoch EndQuorumEpoch FetchSnapshot UpdateRaftVoter DescribeLogDirs
    BrokerRegistration BrokerHeartbeat AllocateProducerIds AlterPartition AssignReplicasToDirs
    => { error_code: code }

    SaslAuthenticate DescribeAcls DescribeQuorum DescribeCluster UpdateFeatures AddRaftVoter
    RemoveRaftVoter ControllerRegistration UnregisterBroker UnregisterController
    ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch ShareAcknowledge AlterShareGroupOffsets
    DeleteShareGroupOffsets StreamsGroupHeartbeat StreamsGroupTopologyDescriptionUpdate
    => { error_code: code, error_message: message }

    InitProducerId => { error_code: code, producer_epoch: -1 }
    DescribeClientQuotas => { error_code: code, error_message: message, entries: None }
}

/// The same for responses that depend on the request or its version.
macro_rules! from_request {
    (
        |$request:ident, $version:ident, $code:ident, $message:ident|
        $($($api:ident)+ => $fields:tt)+
    ) => {$($(
        #[allow(unused_variables, reason = "not all rows need all four")]
        impl ErrorResponse for requests::$api {
            fn error_response(&self, $version: i16, error: &ApiError) -> Self::Response {
                let $request = self;
                let ($code, $message) = error.to_fields();
                let mut response = Self::Response::default();
                set!(response $fields);
                response
            }
        }
    )+)+};
}

// Records
from_request! {
    |request, version, code, message|

    Produce => {
        responses: for topic in &request.topic_data => {
            name: topic.name, topic_id: topic.topic_id,
            partition_responses: for it in &topic.partition_data => {
                index: it.index, error_code: code, error_message: message, base_offset: -1
            }
        }
    }
    Fetch => {
        error_code: code, session_id: request.session_id,
        // The versions with topic ids have the error only once.
        if version < 13 => {
            responses: for topic in &request.topics => {
                topic: topic.topic,
                partitions: for it in &topic.partitions => {
                    partition_index: it.partition, error_code: code, high_watermark: -1,
                    records: Some(Records::default())
                }
            }
        }
    }
    ListOffsets => {
        topics: for topic in &request.topics => {
            name: topic.name,
            partitions: for it in &topic.partitions => {
                partition_index: it.partition_index, error_code: code
            }
        }
    }
    OffsetForLeaderEpoch => {
        topics: for topic in &request.topics => {
            topic: topic.topic,
            partitions: for it in &topic.partitions => { partition: it.partition, error_code: code }
        }
    }
    DeleteRecords => {
        topics: for topic in &request.topics => {
            name: topic.name,
            partitions: for it in &topic.partitions => {
                partition_index: it.partition_index, error_code: code, low_watermark: -1
            }
        }
    }
}

// Groups
from_request! {
    |request, version, code, message|

    FindCoordinator => {
        // Since version 4 a request has several keys.
        if version < 4 => { error_code: code, error_message: message, node_id: -1, port: -1 } else {
            coordinators: for key in &request.coordinator_keys => {
                key: *key, error_code: code, error_message: message, node_id: -1, port: -1
            }
        }
    }
    // The name can be null since version 7.
    JoinGroup => { error_code: code, protocol_name: (version < 7).then(Str::default) }
    DescribeGroups => { groups: for id in &request.groups => { group_id: *id, error_code: code } }
    ConsumerGroupDescribe ShareGroupDescribe StreamsGroupDescribe => {
        groups: for id in &request.group_ids => { group_id: *id, error_code: code }
    }
    DeleteGroups => {
        results: for id in &request.groups_names => { group_id: *id, error_code: code }
    }
    OffsetCommit TxnOffsetCommit => {
        topics: for topic in &request.topics => {
            name: topic.name, topic_id: topic.topic_id,
            partitions: for it in &topic.partitions => {
                partition_index: it.partition_index, error_code: code
            }
        }
    }
    OffsetFetch => {
        // Since version 8 a request has several groups.
        groups: for group in &request.groups => {
            group_id: group.group_id,
            if group.topics.is_none() || is_of_group(version, code) => { error_code: code } else {
                topics: for topic in group.topics.iter().flatten() => {
                    name: topic.name, topic_id: topic.topic_id,
                    partitions: for index in &topic.partition_indexes => {
                        partition_index: *index, error_code: code, committed_offset: -1
                    }
                }
            }
        },
        if version < 8 => {
            if request.topics.is_none() || is_of_group(version, code) => { error_code: code } else {
                topics: for topic in request.topics.iter().flatten() => {
                    name: topic.name,
                    partitions: for index in &topic.partition_indexes => {
                        partition_index: *index, error_code: code, committed_offset: -1
                    }
                }
            }
        }
    }
    DescribeShareGroupOffsets => {
        groups: for it in &request.groups => { group_id: it.group_id, error_code: code }
    }
    InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState
    ReadShareGroupStateSummary => {
        // An incomplete request gets no results, whether it fails or not.
        if !request.group_id.is_empty() && request.topics.iter().all(|it| !it.partitions.is_empty())
        => {
            results: for same in request.topics.chunk_by(|a, b| a.topic_id == b.topic_id) => {
                topic_id: same[0].topic_id,
                partitions: for it in same.iter().flat_map(|topic| &topic.partitions) => {
                    partition: it.partition, error_code: code, error_message: message
                }
            }
        }
    }
}

/// True if clients expect this error of an OffsetFetch for the group, which has a code since
/// version 2, and not for its partitions.
fn is_of_group(version: i16, code: i16) -> bool {
    use ErrorCode::*;
    let of_partitions =
        [UnstableOffsetCommit, UnknownTopicOrPartition, UnknownTopicId, TopicAuthorizationFailed];
    version >= 2 && !of_partitions.map(ErrorCode::code).contains(&code)
}

// Transactions
from_request! {
    |request, version, code, message|

    AddPartitionsToTxn => {
        if version >= 4 => { error_code: code } else {
            results_by_topic_v3_and_below: for topic in &request.v3_and_below_topics => {
                name: topic.name,
                results_by_partition: for index in &topic.partitions => {
                    partition_index: *index, partition_error_code: code
                }
            }
        }
    }
    WriteTxnMarkers => {
        markers: for marker in &request.markers => {
            producer_id: marker.producer_id,
            topics: for topic in &marker.topics => {
                name: topic.name,
                partitions: for index in &topic.partition_indexes => {
                    partition_index: *index, error_code: code
                }
            }
        }
    }
    DescribeTransactions => {
        transaction_states: for id in &request.transactional_ids => {
            transactional_id: *id, error_code: code
        }
    }
    DescribeProducers => {
        topics: for topic in &request.topics => {
            name: topic.name,
            partitions: for index in &topic.partition_indexes => {
                partition_index: *index, error_code: code, error_message: message
            }
        }
    }
}

// Topics and their replicas
from_request! {
    |request, version, code, message|

    Metadata => {
        error_code: code,
        topics: for it in request.topics.iter().flatten() => {
            name: Some(it.name.clone().unwrap_or_default()), topic_id: it.topic_id, error_code: code
        }
    }
    DescribeTopicPartitions => {
        topics: for it in &request.topics => { name: Some(it.name.clone()), error_code: code }
    }
    CreateTopics => {
        topics: for it in &request.topics => {
            name: it.name, error_code: code, error_message: message
        }
    }
    CreatePartitions => {
        results: for it in &request.topics => {
            name: it.name, error_code: code, error_message: message
        }
    }
    // A version has only one of the two lists.
    DeleteTopics => {
        responses: for name in &request.topic_names => {
            name: Some(name.clone()), error_code: code, error_message: message
        },
        responses: for it in &request.topics => {
            name: it.name, topic_id: it.topic_id, error_code: code, error_message: message
        }
    }
    AlterReplicaLogDirs => {
        results: for topic in request.dirs.iter().flat_map(|dir| &dir.topics) => {
            topic_name: topic.name,
            partitions: for index in &topic.partitions => {
                partition_index: *index, error_code: code
            }
        }
    }
    ElectLeaders => {
        if version >= 1 => { error_code: code },
        replica_election_results: for topic in request.topic_partitions.iter().flatten() => {
            topic: topic.topic,
            partition_result: for index in &topic.partitions => {
                partition_id: *index, error_code: code, error_message: message
            }
        }
    }
    AlterPartitionReassignments => {
        error_code: code, error_message: message,
        responses: for topic in &request.topics => {
            name: topic.name,
            partitions: for it in &topic.partitions => {
                partition_index: it.partition_index, error_code: code, error_message: message
            }
        }
    }
    ListPartitionReassignments => {
        error_code: code, error_message: message,
        topics: for topic in request.topics.iter().flatten() => {
            name: topic.name,
            partitions: for index in &topic.partition_indexes => { partition_index: *index }
        }
    }
}

// Settings and security
from_request! {
    |request, version, code, message|

    DescribeConfigs => {
        results: for it in &request.resources => {
            resource_type: it.resource_type, resource_name: it.resource_name,
            error_code: code, error_message: message
        }
    }
    AlterConfigs IncrementalAlterConfigs => {
        responses: for it in &request.resources => {
            resource_type: it.resource_type, resource_name: it.resource_name,
            error_code: code, error_message: message
        }
    }
    AlterClientQuotas => {
        entries: for entry in &request.entries => {
            error_code: code, error_message: message,
            entity: for it in &entry.entity => {
                entity_type: it.entity_type, entity_name: it.entity_name
            }
        }
    }
    CreateAcls => {
        results: for _ in &request.creations => { error_code: code, error_message: message }
    }
    DeleteAcls => {
        filter_results: for _ in &request.filters => { error_code: code, error_message: message }
    }
    DescribeUserScramCredentials => {
        error_code: code, error_message: message,
        results: for _ in request.users.iter().flatten() => {
            error_code: code, error_message: message
        }
    }
    AlterUserScramCredentials => {
        results: for user in users(request) => {
            user: *user, error_code: code, error_message: message
        }
    }
}

fn users(request: &requests::AlterUserScramCredentials) -> BTreeSet<&Str> {
    let deleted = request.deletions.iter().map(|it| &it.name);
    deleted.chain(request.upsertions.iter().map(|it| &it.name)).collect()
}
