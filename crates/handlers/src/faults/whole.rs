//! Requests that fail as a whole, with the responses that access denial has for them. `[P]`

use ottla_broker::faults::rule::Part;
use ottla_protocol::messages::requests;

use super::target::{Keep, Target};

macro_rules! whole {
    ($($api:ident)+ => |$request:pat_param| $part:expr) => {
        $(impl Target for requests::$api {
            const IS_DIVISIBLE: bool = false;

            fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
                let $request = &*self;
                keep($part)
            }
        })+
    };
}

whole! {
    JoinGroup SyncGroup Heartbeat ConsumerGroupHeartbeat ShareGroupHeartbeat StreamsGroupHeartbeat
    => |request| Part {
        group: Some(&request.group_id),
        member: Some(&request.member_id),
        ..Part::default()
    }
}

whole! {
    LeaveGroup OffsetDelete AlterShareGroupOffsets DeleteShareGroupOffsets
    StreamsGroupTopologyDescriptionUpdate
    => |request| Part { group: Some(&request.group_id), ..Part::default() }
}

whole! {
    InitProducerId
    => |request| Part { transactional_id: request.transactional_id.as_deref(), ..Part::default() }
}

whole! {
    EndTxn => |request| Part { transactional_id: Some(&request.transactional_id), ..Part::default() }
}

whole! {
    AddOffsetsToTxn => |request| Part {
        group: Some(&request.group_id),
        transactional_id: Some(&request.transactional_id),
        ..Part::default()
    }
}

whole! {
    ApiVersions ListGroups ListTransactions ListConfigResources DescribeCluster DescribeQuorum
    AddRaftVoter RemoveRaftVoter UpdateFeatures UnregisterBroker UnregisterController DescribeLogDirs
    AlterReplicaLogDirs ElectLeaders AlterPartitionReassignments ListPartitionReassignments
    DescribeAcls CreateAcls DeleteAcls DescribeClientQuotas AlterClientQuotas
    DescribeUserScramCredentials AlterUserScramCredentials CreateDelegationToken RenewDelegationToken
    ExpireDelegationToken DescribeDelegationToken GetTelemetrySubscriptions PushTelemetry
    => |_| Part::default()
}
