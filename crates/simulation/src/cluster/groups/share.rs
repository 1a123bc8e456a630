//! How members of the share group fetch and acknowledge records, in a session with each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_network::client::Channel;
use ottla_network::test_client::{decode, encode};
use ottla_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use ottla_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use ottla_protocol::messages::share_acknowledge_response::ShareAcknowledgeResponse;
use ottla_protocol::messages::share_fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use ottla_protocol::messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_protocol::messages::{share_acknowledge_request, share_fetch_request};
use ottla_protocol::{ErrorCode, Message, Records};
use ottla_records::batch::batches;
use ottla_system::sys::clock::within;
use ottla_system::testing::fuzz::pick;

use super::client::{Answered, Client};
use super::deliveries::{Lock, Place, SessionKey};
use super::member::{Member, error_of};
use super::model::{Group, Partition, Partitions, by_topic};
use super::settings::Planted;
use super::topics::known_name;
use crate::cluster::brokers::PATIENCE;
use crate::excuses::Excuse;

const VERSION: i16 = 2;
const FINAL_EPOCH: i32 = -1;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The type of acknowledgement of each record.
type Acknowledgements = BTreeMap<Place, i8>;

pub struct Session {
    key: SessionKey,
    channel: Box<dyn Channel>,
    epoch: i32,
    partitions: Partitions,
    held: BTreeSet<Place>,
}

impl Member {
    /// Sends one request. If it fails, the connection is closed.
    pub async fn consume(&mut self) {
        let holding = self.sessions.values().find(|it| !it.held.is_empty()).map(|it| it.key.1);
        let leader = self.any_owned().map(|partition| self.client.route(partition));
        let node = if self.client.below(2) == 0 { holding.or(leader) } else { leader.or(holding) };
        let Some(node) = node else { return };
        let mut session = match self.sessions.remove(&node) {
            Some(session) => session,
            None => {
                let Some(channel) = self.client.brokers.connect(node).await else { return };
                let (partitions, held) = Default::default();
                Session { key: (self.slot, node), channel, epoch: 0, partitions, held }
            }
        };
        let done = if !session.held.is_empty() && self.client.below(3) == 0 {
            self.acknowledge(&mut session).await
        } else {
            self.fetch(&mut session).await
        };
        match done {
            Some(()) => drop(self.sessions.insert(node, session)),
            None => self.drop_session(session),
        }
    }

    pub fn holds_records(&self) -> bool {
        self.sessions.values().any(|session| !session.held.is_empty())
    }

    fn drop_session(&self, session: Session) {
        self.note(format!("drops its session with {}", session.key.1));
        self.client.deliveries.lock().end_session(session.key, session.held.into_iter());
    }

    pub fn drop_sessions(&mut self) {
        std::mem::take(&mut self.sessions).into_values().for_each(|it| self.drop_session(it));
    }

    /// The last request of a session releases what it does not acknowledge.
    pub async fn close_sessions(&mut self) {
        for mut session in std::mem::take(&mut self.sessions).into_values() {
            self.client.deliveries.lock().end_session(session.key, session.held.iter().copied());
            session.epoch = FINAL_EPOCH;
            self.acknowledge(&mut session).await;
            self.drop_session(session);
        }
    }

    /// Decides about the records that it holds. Some stay, perhaps until their locks expire.
    fn decide(&self, session: &mut Session, may_renew: bool) -> Acknowledgements {
        let client = &self.client;
        let others = [Some(RELEASE), Some(RELEASE), Some(REJECT), None, may_renew.then_some(RENEW)];
        let (mut decided, mut kind) = (Acknowledgements::new(), Some(ACCEPT));
        if client.misbehaves(6) {
            return decided;
        }
        let mut deliveries = client.deliveries.lock();
        for place in session.held.clone() {
            if client.misbehaves(3) {
                kind =
                    [Some(ACCEPT), *pick(&client.around.random, &others)][client.below(2) as usize];
            }
            let Some(kind) = kind else { continue };
            decided.insert(place, kind);
            if kind != RENEW {
                session.held.remove(&place);
                deliveries.unlock(place, session.key);
            }
            if matches!(kind, ACCEPT | REJECT) {
                deliveries.begin_acceptance(place);
            }
        }
        decided
    }

    /// Runs of consecutive offsets: the first, the last, and one type for all or one for each.
    fn runs(&self, decided: &Acknowledgements, partition: Partition) -> Vec<(i64, i64, Vec<i8>)> {
        let mut runs: Vec<(i64, i64, Vec<i8>)> = Vec::new();
        for (&(_, offset), &kind) in decided.range((partition, 0)..(partition, i64::MAX)) {
            let kind = match (self.client.rules.planted, kind) {
                (Planted::AcceptanceNotStored, ACCEPT) => RELEASE,
                (Planted::ReleaseDiscards, RELEASE) => REJECT,
                _ => kind,
            };
            match runs.last_mut().filter(|(_, last, _)| last + 1 == offset) {
                Some((_, last, kinds)) => {
                    *last = offset;
                    kinds.push(kind);
                }
                None => runs.push((offset, offset, vec![kind])),
            }
        }
        for (_, _, kinds) in &mut runs {
            if kinds.iter().all(|kind| *kind == kinds[0]) {
                kinds.truncate(1);
            }
        }
        runs
    }

    async fn exchange<Q: Message, R: Message>(
        &self,
        session: &mut Session,
        request: &Q,
        error_code: fn(&R) -> i16,
    ) -> Option<R> {
        let suspicion = self.client.deliveries.lock().suspicion(session.key);
        let frame = encode(1, "test", VERSION, request, 0);
        let frame = within(PATIENCE, session.channel.exchange(frame)).await?.ok()?;
        let response = decode(1, VERSION, frame);
        match error_of(error_code(&response)) {
            ErrorCode::None => self.client.check(suspicion.map_or(Ok(()), Err)),
            ErrorCode::ShareSessionNotFound => return None,
            error => self.client.check(Err(format!("{} of {}: {error:?}", Q::NAME, self.id))),
        }
        session.epoch += 1;
        (!self.client.misbehaves(40)).then_some(response)
    }

    async fn acknowledge(&self, session: &mut Session) -> Option<()> {
        let decided = self.decide(session, session.epoch != FINAL_EPOCH);
        let batch = |(first_offset, last_offset, acknowledge_types)| {
            share_acknowledge_request::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types,
                ..Default::default()
            }
        };
        let topic = |(name, numbers): (&'static str, Vec<i32>)| {
            let partition = |partition_index| AcknowledgePartition {
                partition_index,
                acknowledgement_batches: Vec::from_iter(
                    self.runs(&decided, (name, partition_index)).into_iter().map(batch),
                ),
                ..Default::default()
            };
            let partitions = numbers.into_iter().map(partition).collect();
            AcknowledgeTopic {
                topic_id: self.client.topic_id(name),
                partitions,
                ..Default::default()
            }
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.id().into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            is_renew_ack: decided.values().any(|kind| *kind == RENEW),
            topics: by_topic(&decided.keys().map(|place| place.0).collect()).map(topic).collect(),
            ..Default::default()
        };
        let asked_at = self.client.now();
        let response =
            self.exchange(session, &request, |it: &ShareAcknowledgeResponse| it.error_code).await?;
        for topic in &response.responses {
            for it in &topic.partitions {
                let partition = (self.client.topic_name(topic.topic_id), it.partition_index);
                self.acknowledged(session, &decided, partition, it.error_code, asked_at);
            }
        }
        Some(())
    }

    fn acknowledged(
        &self,
        session: &mut Session,
        decided: &Acknowledgements,
        partition: Partition,
        code: i16,
        asked_at: Duration,
    ) {
        let (client, error, runs) = (&self.client, error_of(code), self.runs(decided, partition));
        if runs.is_empty() {
            return;
        }
        self.note(format!("acknowledges {partition:?} {runs:?} at {}: {error:?}", session.key.1));
        client.overhear();
        let mut deliveries = client.deliveries.lock();
        for (&place, &kind) in decided.range((partition, 0)..(partition, i64::MAX)) {
            match (kind, error) {
                (ACCEPT | REJECT, ErrorCode::None) => {
                    deliveries.accepted(place, client.now(), client.rules.delivery_limit)
                }
                (ACCEPT | REJECT, ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest) => {
                    deliveries.acceptance_refused(place);
                }
                (RENEW, ErrorCode::None) => {
                    deliveries.renewed(place, session.key, asked_at + client.rules.lock_duration);
                }
                (RENEW, _) => {
                    session.held.remove(&place);
                    deliveries.unlock(place, session.key);
                }
                _ => {}
            }
        }
    }

    fn fetch_request(
        &self,
        session: &mut Session,
        decided: &Acknowledgements,
    ) -> ShareFetchRequest {
        let client = &self.client;
        let is_here =
            |it: &Partition| client.leader(*it) == Some(session.key.1) || client.misbehaves(5);
        let acknowledged: Partitions = decided.keys().map(|place| place.0).collect();
        let wanted = &self.belief.owned.iter().copied().filter(is_here).collect() | &acknowledged;
        let named = &(&wanted - &session.partitions) | &acknowledged;
        let forgotten = &session.partitions - &wanted;
        session.partitions = wanted;
        let batch = |(first_offset, last_offset, acknowledge_types)| {
            share_fetch_request::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types,
                ..Default::default()
            }
        };
        let topic = |(name, numbers): (&'static str, Vec<i32>)| {
            let partition = |partition_index| FetchPartition {
                partition_index,
                acknowledgement_batches: Vec::from_iter(
                    self.runs(decided, (name, partition_index)).into_iter().map(batch),
                ),
                ..Default::default()
            };
            let partitions = numbers.into_iter().map(partition).collect();
            FetchTopic { topic_id: client.topic_id(name), partitions, ..Default::default() }
        };
        let forget = |(name, partitions)| ForgottenTopic {
            topic_id: client.topic_id(name),
            partitions,
            ..Default::default()
        };
        let max_records = if client.misbehaves(2) { 1 + client.below(10) as i32 } else { 500 };
        ShareFetchRequest {
            group_id: Some(self.group.id().into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: *pick(&client.around.random, &[0, 200, 500]),
            min_bytes: 1,
            max_bytes: if client.misbehaves(5) { 100 } else { 1 << 20 },
            max_records,
            batch_size: *pick(&client.around.random, &[max_records, 3]),
            share_acquire_mode: client.below(2) as i8,
            topics: by_topic(&named).map(topic).collect(),
            forgotten_topics_data: by_topic(&forgotten).map(forget).collect(),
            ..Default::default()
        }
    }

    async fn fetch(&self, session: &mut Session) -> Option<()> {
        let (client, node) = (&self.client, session.key.1);
        let decided = self.decide(session, false);
        let request = self.fetch_request(session, &decided);
        let terms: BTreeMap<_, _> =
            session.partitions.iter().map(|it| (*it, client.term(node, *it))).collect();
        let asked_at = client.now();
        let response =
            self.exchange(session, &request, |it: &ShareFetchResponse| it.error_code).await?;
        for (partition, data) in partitions_of(client, &response) {
            self.acknowledged(session, &decided, partition, data.acknowledge_error_code, asked_at);
            if data.error_code != 0 || !data.acquired_records.is_empty() {
                let runs = data.acquired_records.iter();
                let runs: Vec<_> =
                    runs.map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect();
                let error = error_of(data.error_code);
                self.note(format!("acquires {partition:?} {runs:?} at {node}: {error:?}"));
            }
            let bytes = data.records.as_ref().and_then(Records::bytes).cloned().unwrap_or_default();
            let headers = batches(&bytes).map_while(Result::ok);
            let sent: Vec<_> =
                headers.map(|it| it.header().base_offset.0..it.header().next_offset().0).collect();
            let term = terms.get(&partition).copied().flatten();
            let term = term.filter(|term| client.term(node, partition) == Some(*term));
            for (offset, _) in acquired(data) {
                let place = (partition, offset);
                if !sent.iter().any(|batch| batch.contains(&offset)) {
                    client.check(Err(format!("{place:?} is acquired, but only {sent:?} are sent")));
                }
                session.held.insert(place);
                let Some(leader_epoch) = term else {
                    Excuse::DeliveryOfReplacedLeader.applies();
                    continue;
                };
                let end = asked_at + client.rules.lock_duration;
                let lock = Lock { session: session.key, leader_epoch, end };
                let check = client.deliveries.lock().delivered(place, lock, asked_at, client.now());
                client.check(check);
            }
        }
        Some(())
    }
}

fn partitions_of<'a>(
    client: &'a Client,
    response: &'a ShareFetchResponse,
) -> impl Iterator<Item = (Partition, &'a PartitionData)> {
    response.responses.iter().flat_map(|topic| {
        let name = client.topic_name(topic.topic_id);
        topic.partitions.iter().map(move |data| ((name, data.partition_index), data))
    })
}

/// Offsets and their delivery counts.
fn acquired(data: &PartitionData) -> impl Iterator<Item = (i64, i16)> {
    let runs = data.acquired_records.iter();
    runs.flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)))
}

impl Client {
    /// Tells the model of all deliveries: those in lost responses count towards the limit, too.
    pub fn overhear(&self) {
        for frame in self.network.take_share_fetches() {
            let response: ShareFetchResponse = decode(1, VERSION, frame);
            for (partition, data) in partitions_of(self, &response) {
                for (offset, count) in acquired(data) {
                    let limit = self.rules.delivery_limit;
                    let check = self.deliveries.lock().sent((partition, offset), count, limit);
                    self.check(check);
                }
            }
        }
    }
}

/// The stored start offsets never pass a record that must still be delivered.
pub async fn watch_start_offsets(client: Client) {
    let group_id = Group::Share.id().into();
    let group =
        DescribeShareGroupOffsetsRequestGroup { group_id, topics: None, ..Default::default() };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
    loop {
        client.around.rest(8000).await;
        let answered: Option<Answered<DescribeShareGroupOffsetsResponse>> =
            client.coordinate(Group::Share, 1, &request).await;
        client.overhear();
        for topic in answered.iter().flat_map(|it| &it.response.groups).flat_map(|it| &it.topics) {
            for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let partition = (known_name(&topic.topic_name), it.partition_index);
                let limit = client.rules.delivery_limit;
                let check =
                    client.deliveries.lock().check_start_offset(partition, it.start_offset, limit);
                client.check(check);
            }
        }
    }
}
