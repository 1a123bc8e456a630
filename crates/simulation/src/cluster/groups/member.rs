//! The life of a member of any kind: it joins, works, stalls, leaves or crashes, and is started again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_system::sys::clock::sleep;
use ottla_system::testing::fuzz::pick;
use ottla_types::{BrokerId, LeaderEpoch};

use super::client::{Answered, Client};
use super::model::{Belief, Group, Partition, Partitions};
use super::settings::Planted;
use super::share::Session;
use super::topics::{ALL, LATE, LEFT, REPARTITION, RIGHT};

/// For so long, new members of [`Group::Migrating`] prefer the same protocol.
const MIGRATION_PERIOD: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Classic { is_cooperative: bool },
    Consumer,
    Share,
    Streams,
}

#[derive(Clone, Copy, Debug)]
pub struct Subscription {
    pub names: &'static [&'static str],
    pub pattern: &'static str,
    /// What both select.
    pub topics: &'static [&'static str],
}

const fn named(names: &'static [&'static str]) -> Subscription {
    Subscription { names, pattern: "", topics: names }
}

const SUBSCRIPTIONS: [Subscription; 7] = [
    named(ALL),
    named(ALL),
    named(&[LEFT]),
    named(&[RIGHT, LATE]),
    Subscription { names: &[], pattern: "l.*", topics: &[LEFT, LATE] },
    Subscription { names: &[RIGHT], pattern: "l.*", topics: ALL },
    Subscription { names: &[LEFT], pattern: r"(?i)\pL+T", topics: &[LEFT, RIGHT] },
];
/// So many of them have no pattern.
const NAMED_SUBSCRIPTIONS: usize = 4;

/// One process of an application.
pub struct Member {
    pub client: Client,
    pub group: Group,
    pub slot: usize,
    pub protocol: Protocol,
    pub id: Str,
    pub instance: Option<Str>,
    /// Its epoch or generation; 0 until it has joined.
    pub epoch: i32,
    pub subscription: Subscription,
    pub belief: Belief,
    /// The last assignment. It owns more while it revokes.
    pub given: Partitions,
    pub standby: Partitions,
    /// The next heartbeat has all fields.
    pub sends_all: bool,
    /// The next heartbeat has what it owns.
    pub sends_owned: bool,
    pub heartbeat_interval: Duration,
    /// The partitions that existed when a classic member joined; none if it must join.
    pub joined_with: Option<Partitions>,
    /// The subscription in its last JoinGroup, and when it first sent that.
    pub last_join: (Bytes, Duration),
    /// The term of the coordinator in which a classic member has seen it loaded.
    pub loaded_in: Option<LeaderEpoch>,
    /// The migration policy does not admit its protocol.
    pub is_refused: bool,
    pub sessions: BTreeMap<BrokerId, Session>,
}

/// Runs one member after another in a slot of the group.
pub async fn run(client: Client, group: Group, slot: usize) {
    let mut refused = None;
    for life in 0..=u32::MAX {
        let is_classic = refused.map_or_else(
            || prefers_classic(&client) != client.misbehaves(8),
            |protocol| protocol == Protocol::Consumer,
        );
        let protocol = match group {
            Group::Migrating if is_classic => {
                Protocol::Classic { is_cooperative: client.below(2) == 0 }
            }
            Group::Consumer | Group::Migrating => Protocol::Consumer,
            Group::Share => Protocol::Share,
            Group::Streams => Protocol::Streams,
        };
        let mut member = Member::new(client.clone(), group, slot, life, protocol);
        member.note(format!("starts: {protocol:?}, {:?}", member.instance));
        member.live().await;
        member.drop_sessions();
        client.model.lock().forget(group, slot);
        refused = member.is_refused.then_some(protocol);
        client.around.rest(if client.misbehaves(3) { 10_000 } else { 1000 }).await;
    }
}

fn prefers_classic(client: &Client) -> bool {
    (client.now().as_secs() / MIGRATION_PERIOD.as_secs()).is_multiple_of(2)
}

impl Member {
    fn new(client: Client, group: Group, slot: usize, life: u32, protocol: Protocol) -> Self {
        let is_static = slot == 1 && group != Group::Share;
        let id = match protocol {
            Protocol::Classic { .. } => Str::default(),
            _ => format!("{}-{slot}-{life}", group.id()).into(),
        };
        let mut member = Self {
            client,
            group,
            slot,
            protocol,
            id,
            instance: is_static.then(|| "static".into()),
            epoch: 0,
            subscription: named(ALL),
            belief: Belief::default(),
            given: Partitions::new(),
            standby: Partitions::new(),
            sends_all: true,
            sends_owned: true,
            heartbeat_interval: Duration::from_secs(1),
            joined_with: None,
            last_join: Default::default(),
            loaded_in: None,
            is_refused: false,
            sessions: BTreeMap::new(),
        };
        member.subscribe();
        member
    }

    pub fn note(&self, what: impl Display) {
        let (group, slot, id, epoch) = (self.group.id(), self.slot, &self.id, self.epoch);
        self.client.note(format!("{group} {slot} ({id}, {epoch}) {what}"));
    }

    fn is_classic(&self) -> bool {
        matches!(self.protocol, Protocol::Classic { .. })
    }

    fn subscribe(&mut self) {
        let random = &self.client.around.random;
        self.subscription = match self.protocol {
            Protocol::Consumer => *pick(random, &SUBSCRIPTIONS),
            // One member of the share group reads all records.
            Protocol::Share if self.slot > 0 => {
                *pick(random, &SUBSCRIPTIONS[..NAMED_SUBSCRIPTIONS])
            }
            Protocol::Share | Protocol::Classic { .. } => named(ALL),
            Protocol::Streams => named(&[LEFT, REPARTITION]),
        };
        self.sends_all = true;
        self.belief.topics = self.subscription.topics;
        self.publish();
    }

    async fn live(&mut self) {
        let client = self.client.clone();
        while !self.is_refused {
            let next = client.now() + self.heartbeat_interval;
            self.revoke();
            match self.protocol {
                Protocol::Classic { .. } => self.classic_heartbeat().await,
                _ => self.heartbeat().await,
            }
            self.work().await;
            sleep(next.saturating_sub(client.now())).await;
            let is_outdated =
                self.group == Group::Migrating && self.is_classic() != prefers_classic(&client);
            if client.misbehaves(60) {
                return self.note("crashes");
            } else if client.misbehaves(if is_outdated { 3 } else { 30 }) {
                return self.leave().await;
            } else if client.misbehaves(25) {
                self.subscribe();
            } else if client.misbehaves(50) {
                self.note("stalls");
                client.around.rest(15_000).await;
                // It does not know yet whether it is still a member.
                self.work().await;
            }
        }
    }

    /// Gives up what is no longer assigned, which can take some heartbeats.
    fn revoke(&mut self) {
        if self.belief.owned != self.given && !self.client.misbehaves(2) {
            self.belief.owned.clone_from(&self.given);
            self.sends_owned = true;
            self.note(format!("has revoked all but {:?}", self.given));
            self.publish();
        }
    }

    async fn leave(&mut self) {
        self.note("leaves");
        self.abandon();
        self.close_sessions().await;
        if self.is_classic() {
            return self.classic_leave().await;
        }
        self.epoch = if self.instance.is_some() && self.client.below(4) > 0 { -2 } else { -1 };
        self.send_heartbeat().await;
    }

    /// Gives up everything at once.
    pub fn abandon(&mut self) {
        self.belief = Belief { topics: self.belief.topics, ..Belief::default() };
        self.given.clear();
        self.standby.clear();
        self.publish();
    }

    /// The coordinator had nothing against what the member owns, after it asked at this time.
    pub fn renew_lease(&mut self, asked_at: Duration) {
        let rules = self.client.rules;
        let session = match self.protocol {
            Protocol::Streams => rules.streams_session,
            _ => rules.consumer_session,
        };
        self.belief.confirmed_at = asked_at;
        self.belief.lease_end = asked_at + session.min(rules.rebalance_timeout);
    }

    pub fn publish(&self) {
        let now = self.client.now();
        let check = self.client.model.lock().believe(self.group, self.slot, &self.belief, now);
        self.client.check(check);
    }

    /// Reports an error that a correct client must not get. Those of a moving coordinator are expected.
    pub fn expect_retriable(&self, api: &str, error: ErrorCode) {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        if !matches!(error, CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator) {
            self.client.check(Err(format!("{api} of {:?} {}: {error:?}", self.group, self.slot)));
        }
    }

    pub fn any_owned(&self) -> Option<Partition> {
        let count = self.belief.owned.len() as u64;
        self.belief.owned.iter().nth(self.client.below(count.max(1)) as usize).copied()
    }

    async fn work(&mut self) {
        if self.protocol == Protocol::Share {
            self.consume().await;
            self.consume().await;
            // Near the delivery limit a fetch has one record, so two in each heartbeat interval do
            // not finish a large batch in time.
            let end = self.client.now() + self.heartbeat_interval;
            let mut is_busy = true;
            while self.client.is_calm() && is_busy && self.client.now() < end {
                // A request that only acknowledges does not show whether more records are left.
                is_busy = self.holds_records();
                self.consume().await;
                is_busy |= self.holds_records();
            }
            return;
        }
        let Some(partition) = self.any_owned() else { return };
        match self.client.below(4) {
            0 => self.commit(partition).await,
            1 => self.fetch_offset(partition).await,
            _ => {}
        }
    }

    async fn commit(&self, partition: Partition) {
        let Self { client, group, .. } = self;
        let offset = client.model.lock().begin_commit(*group, partition);
        let is_lost = client.rules.planted == Planted::CommitNotStored && client.below(2) == 0;
        let partitions = vec![OffsetCommitRequestPartition {
            partition_index: partition.1,
            committed_offset: if is_lost { -1 } else { offset },
            ..Default::default()
        }];
        let name = partition.0.into();
        let request = OffsetCommitRequest {
            group_id: group.id().into(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        let answered: Option<Answered<OffsetCommitResponse>> =
            client.coordinate(*group, 9, &request).await;
        let error = answered.map(|it| error_of(it.response.topics[0].partitions[0].error_code));
        self.note(format!("commits {partition:?} at {offset}: {error:?}"));
        match error {
            None => {}
            Some(ErrorCode::None) => {
                client.model.lock().committed(*group, partition, offset, client.now());
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::IllegalGeneration
                | ErrorCode::FencedInstanceId
                | ErrorCode::RebalanceInProgress
                | ErrorCode::GroupIdNotFound
                | ErrorCode::UnknownTopicOrPartition,
            ) => client.model.lock().commit_refused(*group, partition, offset),
            Some(error) => self.expect_retriable("OffsetCommit", error),
        }
    }

    async fn fetch_offset(&self, partition: Partition) {
        let Self { client, group, .. } = self;
        let (name, partition_indexes) = (partition.0.into(), vec![partition.1]);
        let topic = OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() };
        let groups = vec![OffsetFetchRequestGroup {
            group_id: group.id().into(),
            member_id: (!self.is_classic()).then(|| self.id.clone()),
            member_epoch: if self.is_classic() { -1 } else { self.epoch },
            topics: Some(vec![topic]),
            ..Default::default()
        }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let before = client.model.lock().last_commit(*group, partition);
        let answered: Option<Answered<OffsetFetchResponse>> =
            client.coordinate(*group, 9, &request).await;
        let Some(Answered { response, is_stale: false }) = answered else { return };
        let topics =
            response.groups.iter().filter(|it| it.error_code == 0).flat_map(|it| &it.topics);
        for found in topics.flat_map(|it| &it.partitions).filter(|it| it.error_code == 0) {
            let found = Some(found.committed_offset).filter(|offset| *offset >= 0);
            let check = client.model.lock().check_offset(*group, partition, before, found);
            client.check(check);
        }
    }
}

pub fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}
