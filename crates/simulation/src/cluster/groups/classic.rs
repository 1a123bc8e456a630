//! Eager and cooperative members with the classic protocol, whose group may be a consumer group.

use bytes::Bytes;
use ottla_protocol::messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::messages::{consumer_protocol_assignment, consumer_protocol_subscription};
use ottla_protocol::{ErrorCode, Message, Reader, Str, Writer};
use ottla_types::LeaderEpoch;

use super::client::Answered;
use super::member::{Member, Protocol, error_of};
use super::model::{Partitions, by_topic, partitions};
use super::topics::{ALL, known_name};
use crate::excuses::Excuse;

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
            let loaded_in = self.loaded_term().await;
            let asked_at = self.client.now();
            let answered = self.client.coordinate(self.group, 4, &request).await;
            let Some(Answered::<HeartbeatResponse> { response, is_stale }) = answered else {
                return;
            };
            let is_loaded =
                loaded_in.is_some() && loaded_in == self.client.coordinator_term(self.group);
            if self.succeeds("Heartbeat", response.error_code)
                && !is_stale
                && !Excuse::HeartbeatWhileLoading.applies_if(!is_loaded)
            {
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
        let is_new = self.id.is_empty();
        if let Some(joined) = self.join(existing.len()).await {
            self.sync(&joined, existing).await;
        }
        // As in Kafka, a static member replaces its predecessor without a rebalance. If that one had to
        // revoke and join again, no real client knows it, and the partitions wait for the next rebalance.
        if is_new && self.client.model.lock().static_revocations.contains(&self.epoch) {
            Excuse::RevocationOfPredecessor.applies();
            self.joined_with = None;
        }
    }

    /// The term of the coordinator, if it has loaded its groups. Until then it accepts any Heartbeat, as
    /// in Kafka, even that of a member that was removed.
    async fn loaded_term(&mut self) -> Option<LeaderEpoch> {
        let term = self.client.coordinator_term(self.group);
        if self.loaded_in != term {
            let (group_id, topics) = (self.group.id().into(), Some(Vec::new()));
            let groups = vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }];
            let request = OffsetFetchRequest { groups, ..Default::default() };
            let Answered::<OffsetFetchResponse> { response, is_stale } =
                self.client.coordinate(self.group, 9, &request).await?;
            self.loaded_in = term.filter(|_| !is_stale && response.groups[0].error_code == 0);
        }
        self.loaded_in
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
        // As in Kafka, neither a repeated JoinGroup nor a SyncGroup to a stable group extends the session.
        // So the lease counts from the first attempt.
        if self.last_join.0 != metadata {
            self.last_join = (metadata.clone(), self.client.now());
        }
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

    async fn sync(&mut self, joined: &JoinGroupResponse, existing: Partitions) {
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
        if static_member_revokes(joined, &request.assignments) {
            self.client.model.lock().static_revocations.insert(self.epoch);
        }
        let answered = self.client.coordinate(self.group, 5, &request).await;
        let Some(Answered::<SyncGroupResponse> { response, is_stale }) = answered else { return };
        if !self.succeeds("SyncGroup", response.error_code) || is_stale {
            return;
        }
        self.given = assigned(&response.assignment);
        self.note(format!("is given {:?}", self.given));
        // A cooperative member joins again when it has revoked something.
        self.joined_with = self.belief.owned.is_subset(&self.given).then_some(existing);
        self.belief.owned.clone_from(&self.given);
        self.renew_lease(self.last_join.1);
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
    let mut members: Vec<_> =
        joined.members.iter().map(|it| (&it.member_id, claimed(&it.metadata))).collect();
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

fn static_member_revokes(joined: &JoinGroupResponse, all: &[SyncGroupRequestAssignment]) -> bool {
    joined.members.iter().filter(|it| it.group_instance_id.is_some()).any(|member| {
        let own = all.iter().find(|it| it.member_id == member.member_id);
        own.is_some_and(|it| !claimed(&member.metadata).is_subset(&assigned(&it.assignment)))
    })
}

/// What a member says that it owns.
fn claimed(subscription: &Bytes) -> Partitions {
    let topics = extract::<ConsumerProtocolSubscription>(subscription).owned_partitions;
    flatten(topics.iter().map(|it| (&it.topic, &it.partitions)))
}

fn assigned(assignment: &Bytes) -> Partitions {
    let topics = extract::<ConsumerProtocolAssignment>(assignment).assigned_partitions;
    flatten(topics.iter().map(|it| (&it.topic, &it.partitions)))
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
