//! Eager and cooperative members with the classic protocol, whose group may be a consumer group.

use std::time::Duration;

use bytes::Bytes;

use super::client::Answered;
use super::member::{Member, Protocol, error_of};
use super::model::{Partitions, by_topic, partitions};
use super::topics::{ALL, known_name};
use crate::protocol::messages::consumer_protocol_assignment::{self, ConsumerProtocolAssignment};
use crate::protocol::messages::consumer_protocol_subscription::{
    self, ConsumerProtocolSubscription,
};
use crate::protocol::messages::heartbeat_request::HeartbeatRequest;
use crate::protocol::messages::heartbeat_response::HeartbeatResponse;
use crate::protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use crate::protocol::messages::join_group_response::JoinGroupResponse;
use crate::protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use crate::protocol::messages::leave_group_response::LeaveGroupResponse;
use crate::protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use crate::protocol::messages::sync_group_response::SyncGroupResponse;
use crate::protocol::{ErrorCode, Message, Reader, Str, Writer};

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "by-turns";
/// Of subscriptions and assignments.
const EMBEDDED_VERSION: i16 = 3;

impl Member {
    pub async fn classic_heartbeat(&mut self) {
        let existing = partitions(&self.client.brokers.image(), ALL);
        if self.joined_with.as_ref() == Some(&existing) {
            let request = HeartbeatRequest {
                group_id: self.group.id().into(),
                generation_id: self.epoch,
                member_id: self.id.clone(),
                group_instance_id: self.instance.clone(),
                ..Default::default()
            };
            let asked_at = self.client.now();
            let answered = self.client.coordinate(self.group, 4, &request).await;
            let Some(Answered::<HeartbeatResponse> { response, is_stale }) = answered else {
                return;
            };
            if self.succeeds("Heartbeat", response.error_code) && !is_stale {
                self.renew_lease(asked_at);
                self.publish();
            }
            if self.joined_with.is_some() {
                return;
            }
        }
        self.joined_with = None;
        if self.protocol == (Protocol::Classic { is_cooperative: false }) {
            self.abandon();
        }
        // A SyncGroup to a stable group does not extend the session, so the lease counts from the join.
        let asked_at = self.client.now();
        if let Some(joined) = self.join(existing.len()).await {
            self.sync(&joined, existing, asked_at).await;
        }
    }

    fn succeeds(&mut self, api: &str, code: i16) -> bool {
        let error = error_of(code);
        if error == ErrorCode::None {
            return true;
        }
        self.note(format!("gets {error:?} for {api}"));
        match error {
            ErrorCode::RebalanceInProgress => self.joined_with = None,
            ErrorCode::IllegalGeneration => {
                self.abandon();
                (self.epoch, self.joined_with) = (0, None);
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                self.abandon();
                (self.id, self.epoch, self.joined_with) = (Str::default(), 0, None);
            }
            ErrorCode::InconsistentGroupProtocol if !self.client.rules.migrates_freely => {
                self.is_refused = true;
            }
            _ => self.expect_retriable(api, error),
        }
        false
    }

    /// With another number of partitions the subscription differs, so that the group rebalances.
    async fn join(&mut self, partition_count: usize) -> Option<JoinGroupResponse> {
        let owned = by_topic(&self.belief.owned).map(|(name, partitions)| {
            let topic = name.into();
            consumer_protocol_subscription::TopicPartition { topic, partitions }
        });
        let metadata = embed(&ConsumerProtocolSubscription {
            topics: ALL.iter().map(|name| (*name).into()).collect(),
            user_data: Some(vec![partition_count as u8].into()),
            owned_partitions: owned.collect(),
            generation_id: if self.epoch > 0 { self.epoch } else { -1 },
            ..Default::default()
        });
        let name = ASSIGNOR.into();
        let request = JoinGroupRequest {
            group_id: self.group.id().into(),
            session_timeout_ms: self.client.rules.consumer_session.as_millis() as i32,
            rebalance_timeout_ms: self.client.rules.rebalance_timeout.as_millis() as i32,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol { name, metadata, ..Default::default() }],
            ..Default::default()
        };
        let Answered::<JoinGroupResponse> { response, is_stale } =
            self.client.coordinate(self.group, 9, &request).await?;
        if error_of(response.error_code) == ErrorCode::MemberIdRequired {
            self.id = response.member_id;
            return None;
        }
        if !self.succeeds("JoinGroup", response.error_code) || is_stale {
            return None;
        }
        (self.id, self.epoch) = (response.member_id.clone(), response.generation_id);
        Some(response)
    }

    async fn sync(&mut self, joined: &JoinGroupResponse, existing: Partitions, asked_at: Duration) {
        let now_existing = partitions(&self.client.brokers.image(), ALL);
        let request = SyncGroupRequest {
            group_id: self.group.id().into(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(ASSIGNOR.into()),
            assignments: if joined.skip_assignment {
                vec![]
            } else {
                assign(joined, &now_existing)
            },
            ..Default::default()
        };
        let answered = self.client.coordinate(self.group, 5, &request).await;
        let Some(Answered::<SyncGroupResponse> { response, is_stale }) = answered else { return };
        if !self.succeeds("SyncGroup", response.error_code) || is_stale {
            return;
        }
        let assigned = extract::<ConsumerProtocolAssignment>(&response.assignment);
        self.given =
            flatten(assigned.assigned_partitions.iter().map(|it| (&it.topic, &it.partitions)));
        self.note(format!("is given {:?}", self.given));
        // A cooperative member joins again when it has revoked something.
        self.joined_with = self.belief.owned.is_subset(&self.given).then_some(existing);
        self.belief.owned.clone_from(&self.given);
        self.renew_lease(asked_at);
        self.publish();
    }

    /// Static members leave without a word.
    pub async fn classic_leave(&self) {
        if self.instance.is_none() {
            let members = vec![MemberIdentity { member_id: self.id.clone(), ..Default::default() }];
            let group_id = self.group.id().into();
            let request = LeaveGroupRequest { group_id, members, ..Default::default() };
            let _: Option<Answered<LeaveGroupResponse>> =
                self.client.coordinate(self.group, 5, &request).await;
        }
    }
}

/// Deals out the partitions in the order of the member ids, but none that another member still owns.
fn assign(joined: &JoinGroupResponse, all: &Partitions) -> Vec<SyncGroupRequestAssignment> {
    let mut members: Vec<(&Str, Partitions)> = Vec::new();
    for member in &joined.members {
        let owned = extract::<ConsumerProtocolSubscription>(&member.metadata).owned_partitions;
        members
            .push((&member.member_id, flatten(owned.iter().map(|it| (&it.topic, &it.partitions)))));
    }
    members.sort_by_key(|(id, _)| id.to_string());
    let assignment = |(at, (id, _)): (usize, &(&Str, Partitions))| {
        let is_free =
            |it: &_| members.iter().all(|(other, owned)| other == id || !owned.contains(it));
        let own = all.iter().copied().skip(at).step_by(members.len()).filter(is_free).collect();
        let topics = by_topic(&own).map(|(name, partitions)| {
            let topic = name.into();
            consumer_protocol_assignment::TopicPartition { topic, partitions }
        });
        let assigned_partitions = topics.collect();
        SyncGroupRequestAssignment {
            member_id: (*id).clone(),
            assignment: embed(&ConsumerProtocolAssignment {
                assigned_partitions,
                ..Default::default()
            }),
            ..Default::default()
        }
    };
    members.iter().enumerate().map(assignment).collect()
}

fn flatten<'a>(topics: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>) -> Partitions {
    topics.flat_map(|(name, numbers)| numbers.iter().map(|it| (known_name(name), *it))).collect()
}

fn embed(message: &impl Message) -> Bytes {
    let mut writer = Writer::new();
    writer.put(&EMBEDDED_VERSION.to_be_bytes());
    message.encode(&mut writer, EMBEDDED_VERSION).unwrap();
    writer.into_bytes()
}

/// No bytes stand for an empty message.
fn extract<M: Message>(bytes: &Bytes) -> M {
    let mut reader = Reader::new(bytes.clone());
    reader.i16().map_or_else(|_| M::default(), |version| M::decode(&mut reader, version).unwrap())
}
