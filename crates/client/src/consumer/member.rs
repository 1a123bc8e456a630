//! A member of a classic or consumer group: joins, sends heartbeats, and commits. `[P]`
//!
//! It has one request in flight. Nothing is read during a rebalance, and offsets are committed
//! before it, which suits eager, cooperative and consumer groups alike.

use std::time::Duration;

use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};

use super::assignor::{Assignor, Partitions, Subscription, decode_assignment, encode_assignment};
use super::fetcher::Fetcher;
use super::{GroupProtocol, GroupSettings};
use crate::groups::{check_commit, commit_request, committed_offsets};
use crate::leaders::by_topic;
use crate::metadata::Metadata;
use crate::target::{JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH, Target};
use crate::{BACKOFF, ClientError, check, metadata_request};

const PROTOCOL_TYPE: &str = "consumer";

/// A request of a member. All but the first go to the coordinator.
#[derive(Debug)]
pub enum Request {
    FindCoordinator,
    Join(JoinGroupRequest),
    Metadata(MetadataRequest),
    Sync(SyncGroupRequest),
    Offsets(OffsetFetchRequest),
    Heartbeat(HeartbeatRequest),
    /// In a consumer group, this one also joins and leaves.
    GroupHeartbeat(ConsumerGroupHeartbeatRequest),
    Commit(OffsetCommitRequest),
    /// With the member's id.
    Leave(Str),
}

/// The response to each.
#[derive(Debug)]
pub enum Response {
    Coordinator(i32),
    Join(JoinGroupResponse),
    Metadata(MetadataResponse),
    Sync(SyncGroupResponse),
    Offsets(OffsetFetchResponse),
    Heartbeat(HeartbeatResponse),
    GroupHeartbeat(ConsumerGroupHeartbeatResponse),
    Commit(OffsetCommitResponse),
    Leave,
}

/// A change of the member's partitions.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// It no longer reads these.
    Revoked(Partitions),
    /// A rebalance has ended, and it reads these in addition.
    Assigned(Partitions),
}

#[derive(Debug)]
enum State {
    Joining,
    /// It leads, and needs the partitions of the topics of these members.
    Assigning(Vec<(Str, Subscription)>),
    Syncing(Vec<SyncGroupRequestAssignment>),
    /// In a consumer group: it commits before it changes to the partitions of its target.
    Reconciling,
    FetchingOffsets,
    Stable,
    Leaving,
    Left,
}

#[derive(Debug)]
pub struct Member {
    pub settings: GroupSettings,
    state: State,
    pub coordinator: Option<i32>,
    id: Str,
    /// In a consumer group, the member's epoch.
    generation: i32,
    /// `None` in a classic group.
    target: Option<Target>,
    assignor: Option<Assignor>,
    subscription: Subscription,
    /// The topics that it last joined with.
    joined_topics: SortedSet<String>,
    /// If it leads, the number of partitions that it has assigned of each topic.
    pub assigned_counts: SortedMap<String, i32>,
    /// It has missed a rebalance, so others may have had its partitions.
    was_expelled: bool,
    /// It gave up partitions that others get only in a further rebalance.
    must_rejoin: bool,
    is_in_flight: bool,
    retry_at: Duration,
    next_heartbeat: Duration,
    next_commit: Duration,
    wants_commit: bool,
    /// The offsets of the commit in flight.
    committing: Option<SortedMap<TopicPartition, i64>>,
    committed: SortedMap<TopicPartition, i64>,
    /// Why the last commit was refused.
    pub commit_error: Option<ClientError>,
    pub events: Vec<Event>,
}

impl Member {
    /// A member that has not joined. In a classic group, the coordinator chooses the id instead.
    pub fn new(settings: GroupSettings, id: &str) -> Self {
        let is_classic = settings.protocol == GroupProtocol::Classic;
        Self {
            settings,
            state: State::Joining,
            coordinator: None,
            id: if is_classic { Str::default() } else { id.into() },
            generation: -1,
            target: (!is_classic).then(Target::default),
            assignor: None,
            subscription: Subscription { generation: -1, ..Subscription::default() },
            joined_topics: SortedSet::new(),
            assigned_counts: SortedMap::new(),
            was_expelled: false,
            must_rejoin: false,
            is_in_flight: false,
            retry_at: Duration::ZERO,
            next_heartbeat: Duration::ZERO,
            next_commit: Duration::ZERO,
            wants_commit: false,
            committing: None,
            committed: SortedMap::new(),
            commit_error: None,
            events: Vec::new(),
        }
    }

    /// True if it may read its partitions.
    pub fn is_stable(&self) -> bool {
        matches!(self.state, State::Stable)
    }

    /// True if it reads all that the coordinator has given it.
    pub fn is_settled(&self) -> bool {
        let is_reached = |target: &Target| {
            !target.is_empty() && !target.lacks_names() && target.named() == self.subscription.owned
        };
        self.is_stable() && self.target.as_ref().is_none_or(is_reached)
    }

    /// True if it waits for a coordinator to give it partitions.
    pub fn is_joining(&self) -> bool {
        self.waits_for_rebalance()
            || self.coordinator.is_some() && self.target.as_ref().is_some_and(Target::is_empty)
    }

    /// True if it waits for a coordinator to end a rebalance of a classic group.
    pub fn waits_for_rebalance(&self) -> bool {
        matches!(self.state, State::Joining | State::Assigning(_) | State::Syncing(_))
            && self.coordinator.is_some()
            && self.target.is_none()
    }

    /// Returns true if it has no request in flight.
    pub fn is_idle(&self) -> bool {
        !self.is_in_flight
    }

    /// Returns the heartbeat that keeps it in the group, or `None` while it has no session to keep alive.
    pub fn heartbeat(&self) -> Option<Request> {
        if !self.sends_heartbeats() && !matches!(self.state, State::FetchingOffsets) {
            return None;
        }
        Some(match self.target {
            Some(_) => self.group_heartbeat(self.generation),
            None => Request::Heartbeat(self.heartbeat_request()),
        })
    }

    /// Takes over the member epoch that the coordinator has given to a heartbeat of another thread. The
    /// next heartbeat is sent at once, and its response has the assignment of that epoch.
    pub fn adopt_epoch(&mut self, epoch: i32) {
        if self.target.is_some() && self.generation > 0 && epoch > self.generation {
            self.generation = epoch;
            self.next_heartbeat = Duration::ZERO;
        }
    }

    pub fn is_committing(&self) -> bool {
        self.wants_commit || self.committing.is_some()
    }

    pub fn has_uncommitted(&self, fetcher: &Fetcher) -> bool {
        fetcher.positions().iter().any(|(name, offset)| self.committed.get(name) != Some(offset))
    }

    pub fn has_left(&self) -> bool {
        matches!(self.state, State::Left)
    }

    /// Joins again if the subscribed topics have changed, or partitions that it has assigned.
    pub fn update(&mut self, topics: SortedSet<String>, metadata: &Metadata) {
        if let Some(target) = &mut self.target {
            target.update_names(metadata);
            if topics != self.subscription.topics {
                (self.subscription.topics, self.next_heartbeat) = (topics, Duration::ZERO);
            }
            return self.follow_target();
        }
        self.subscription.topics = topics;
        // Fewer partitions are only a sign of a broker with old metadata, or of no consequence.
        let has_grown = |(topic, count): (&String, &i32)| metadata.partition_count(topic) > *count;
        let has_changed = self.subscription.topics != self.joined_topics;
        if self.is_stable() && (has_changed || self.assigned_counts.iter().any(has_grown)) {
            self.rejoin();
        }
    }

    /// Begins to reconcile if the coordinator wants it to read other partitions.
    fn follow_target(&mut self) {
        let differs = |target: &Target| target.named() != self.subscription.owned;
        if self.is_stable() && self.target.as_ref().is_some_and(differs) {
            self.wants_commit |= self.settings.auto_commit.is_some();
            self.state = State::Reconciling;
        }
    }

    fn rejoin(&mut self) {
        if self.is_stable() {
            self.wants_commit |= self.settings.auto_commit.is_some();
            if self.assignor != Some(Assignor::CooperativeSticky) {
                self.revoke_all();
            }
        }
        if !matches!(self.state, State::Leaving | State::Left) {
            self.state = State::Joining;
        }
    }

    fn revoke_all(&mut self) {
        let owned = std::mem::take(&mut self.subscription.owned);
        self.events.extend((!owned.is_empty()).then_some(Event::Revoked(owned)));
    }

    /// Commits the positions with one of the next requests.
    pub fn commit(&mut self) {
        (self.wants_commit, self.commit_error) = (true, None);
    }

    /// Leaves the group, so that others get its partitions before the session timeout. A static
    /// member keeps them.
    pub fn leave(&mut self) {
        self.revoke_all();
        let stays = match self.target {
            Some(_) => self.generation < 0 && !self.is_in_flight,
            None => self.id.is_empty() || self.settings.instance_id.is_some(),
        };
        self.state = if stays { State::Left } else { State::Leaving };
        self.wants_commit = false;
    }

    /// The request to send now, if there is one.
    pub fn next_request(
        &mut self,
        fetcher: &Fetcher,
        now: Duration,
    ) -> Result<Option<Request>, ClientError> {
        if self.is_in_flight || now < self.retry_at || self.has_left() {
            return Ok(None);
        }
        if let Some(interval) = self.settings.auto_commit
            && self.is_stable()
            && now >= self.next_commit
        {
            (self.wants_commit, self.next_commit) = (true, now.saturating_add(interval));
        }
        let offsets =
            (self.wants_commit && self.has_uncommitted(fetcher)).then(|| fetcher.positions());
        if offsets.is_some() && self.was_expelled {
            self.commit_error = Some(ErrorCode::UnknownMemberId.into());
        }
        let offsets = offsets.filter(|_| !self.was_expelled);
        self.wants_commit = offsets.is_some();
        let request = match offsets {
            _ if self.coordinator.is_none() => Some(Request::FindCoordinator),
            _ if self.sends_heartbeats() && now >= self.next_heartbeat => {
                self.next_heartbeat = now.saturating_add(self.settings.heartbeat_interval);
                self.heartbeat()
            }
            Some(offsets) => {
                let request = self.commit_request(&offsets);
                (self.wants_commit, self.committing) = (false, Some(offsets));
                Some(Request::Commit(request))
            }
            None => self.request_of_state()?,
        };
        self.is_in_flight = request.is_some();
        Ok(request)
    }

    /// A stale epoch in a commit is mended by a heartbeat, so reconciling does not stop them.
    fn sends_heartbeats(&self) -> bool {
        matches!(self.state, State::Stable | State::Reconciling)
    }

    fn request_of_state(&mut self) -> Result<Option<Request>, ClientError> {
        Ok(Some(match &self.state {
            State::Joining if self.target.is_some() => self.group_heartbeat(JOIN_EPOCH),
            State::Leaving if self.target.is_some() => {
                let is_static = self.settings.instance_id.is_some();
                self.group_heartbeat(if is_static { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH })
            }
            State::Reconciling => {
                self.take_over(self.target.as_ref().map_or_default(Target::named));
                Request::Offsets(self.offsets_request())
            }
            State::Joining => {
                self.joined_topics = self.subscription.topics.clone();
                Request::Join(self.join_request()?)
            }
            State::Assigning(members) => {
                let topics = members.iter().flat_map(|(_, member)| &member.topics);
                let topics: SortedSet<&str> = topics.map(String::as_str).collect();
                Request::Metadata(metadata_request(Some(&Vec::from_iter(topics)), false))
            }
            State::Syncing(assignments) => Request::Sync(self.sync_request(assignments.clone())),
            State::FetchingOffsets => Request::Offsets(self.offsets_request()),
            State::Leaving => Request::Leave(self.id.clone()),
            State::Stable | State::Left => return Ok(None),
        }))
    }

    fn instance_id(&self) -> Option<Str> {
        self.settings.instance_id.as_deref().map(Into::into)
    }

    fn join_request(&self) -> Result<JoinGroupRequest, ClientError> {
        let metadata = self.subscription.encode()?;
        let protocols = self.settings.assignors.iter().map(|assignor| JoinGroupRequestProtocol {
            name: Str::from_static(assignor.name()),
            metadata: metadata.clone(),
            ..Default::default()
        });
        Ok(JoinGroupRequest {
            group_id: self.settings.id.as_str().into(),
            session_timeout_ms: millis(self.settings.session_timeout),
            rebalance_timeout_ms: millis(self.settings.rebalance_timeout),
            member_id: self.id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            protocols: protocols.collect(),
            ..Default::default()
        })
    }

    fn sync_request(&self, assignments: Vec<SyncGroupRequestAssignment>) -> SyncGroupRequest {
        SyncGroupRequest {
            group_id: self.settings.id.as_str().into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: Some(Str::from_static(PROTOCOL_TYPE)),
            protocol_name: self.assignor.map(|assignor| Str::from_static(assignor.name())),
            assignments,
            ..Default::default()
        }
    }

    fn offsets_request(&self) -> OffsetFetchRequest {
        let topics = by_topic(&self.subscription.owned).into_iter();
        let topics = topics.map(|(name, partition_indexes)| OffsetFetchRequestTopic {
            name: name.into(),
            partition_indexes,
            ..Default::default()
        });
        let (group_id, topics) = (self.settings.id.as_str().into(), Some(topics.collect()));
        OffsetFetchRequest { group_id, topics, ..Default::default() }
    }

    fn heartbeat_request(&self) -> HeartbeatRequest {
        HeartbeatRequest {
            group_id: self.settings.id.as_str().into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id(),
            ..Default::default()
        }
    }

    /// Each one has all fields, so a response that is lost needs no special care.
    fn group_heartbeat(&self, member_epoch: i32) -> Request {
        let owned = self.target.iter().flat_map(|target| target.by_id(&self.subscription.owned));
        let owned = owned.map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions,
            ..Default::default()
        });
        let topics = self.subscription.topics.iter().map(|topic| topic.as_str().into());
        Request::GroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.settings.id.as_str().into(),
            member_id: self.id.clone(),
            member_epoch,
            instance_id: self.instance_id(),
            rebalance_timeout_ms: millis(self.settings.rebalance_timeout),
            subscribed_topic_names: Some(topics.collect()),
            server_assignor: match &self.settings.protocol {
                GroupProtocol::Consumer(assignor) => assignor.as_deref().map(Into::into),
                GroupProtocol::Classic => None,
            },
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        })
    }

    fn commit_request(&self, offsets: &SortedMap<TopicPartition, i64>) -> OffsetCommitRequest {
        OffsetCommitRequest {
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id(),
            ..commit_request(&self.settings.id, offsets)
        }
    }

    /// Handles the result of the request in flight.
    ///
    /// # Errors
    /// Those after which it cannot be a member.
    pub fn handle(
        &mut self,
        response: Result<Response, ClientError>,
        fetcher: &mut Fetcher,
        (now, wall): (Duration, Timestamp),
    ) -> Result<(), ClientError> {
        self.is_in_flight = false;
        let committing = self.committing.take();
        let handled = response.and_then(|response| match (response, &self.state) {
            (Response::Coordinator(id), _) => {
                self.coordinator = Some(id);
                Ok(())
            }
            (Response::Join(joined), State::Joining) => self.joined(joined),
            (Response::Metadata(metadata), State::Assigning(_)) => self.assign(&metadata),
            (Response::Sync(synced), State::Syncing(_)) => self.synced(synced, fetcher),
            (Response::Offsets(offsets), State::FetchingOffsets) => {
                self.begin_reading(&offsets, fetcher, (now, wall))
            }
            (Response::Heartbeat(beat), _) => check(beat.error_code, None),
            (Response::GroupHeartbeat(beat), _) => self.group_heartbeat_done(beat, fetcher, now),
            (Response::Commit(response), _) => check_commit(&response, true),
            (Response::Leave, _) => {
                self.state = State::Left;
                Ok(())
            }
            // It has begun to leave meanwhile.
            _ => Ok(()),
        });
        match (handled, committing) {
            (Ok(()), Some(offsets)) => self.committed = offsets,
            (Ok(()), None) => {}
            (Err(error), committing) => self.recover(error, committing.is_some(), now)?,
        }
        Ok(())
    }

    fn recover(
        &mut self,
        error: ClientError,
        was_commit: bool,
        now: Duration,
    ) -> Result<(), ClientError> {
        match error.code() {
            Some(ErrorCode::MemberIdRequired) => return Ok(()),
            Some(ErrorCode::RebalanceInProgress) => self.rejoin(),
            Some(ErrorCode::StaleMemberEpoch) if !matches!(self.state, State::Leaving) => {
                (self.retry_at, self.next_heartbeat) = (now + BACKOFF, now);
                self.wants_commit |= was_commit;
                return Ok(());
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::IllegalGeneration
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::StaleMemberEpoch,
            ) if self.target.is_some() => {
                self.rejoin();
                self.revoke_all();
                self.target.iter_mut().for_each(Target::clear);
                (self.was_expelled, self.generation) = (true, -1);
            }
            Some(code @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)) => {
                self.rejoin();
                self.revoke_all();
                (self.was_expelled, self.generation, self.subscription.generation) = (true, -1, -1);
                if code == ErrorCode::UnknownMemberId {
                    self.id = Str::default();
                }
            }
            code if error.may_pass() || code == Some(ErrorCode::RequestTimedOut) => {
                self.coordinator.take_if(|_| code != Some(ErrorCode::CoordinatorLoadInProgress));
                (self.retry_at, self.next_heartbeat) = (now + BACKOFF, now);
                self.wants_commit |= was_commit;
                if matches!(self.state, State::Assigning(_) | State::Syncing(_)) {
                    self.rejoin();
                }
                return Ok(());
            }
            _ => return Err(error),
        }
        if was_commit {
            (self.wants_commit, self.commit_error) = (false, Some(error));
        }
        Ok(())
    }

    fn group_heartbeat_done(
        &mut self,
        beat: ConsumerGroupHeartbeatResponse,
        fetcher: &mut Fetcher,
        now: Duration,
    ) -> Result<(), ClientError> {
        let checked = check(beat.error_code, beat.error_message.as_ref());
        if matches!(self.state, State::Leaving | State::Left) {
            // A positive epoch is the response to a heartbeat from before it began to leave.
            match checked {
                Err(error) if error.may_pass() => return Err(error),
                Ok(()) if beat.member_epoch > 0 => {}
                _ => self.state = State::Left,
            }
            return Ok(());
        }
        checked?;
        let Some(target) = &mut self.target else { return Ok(()) };
        if let Some(assignment) = beat.assignment {
            let topics = assignment.topic_partitions.into_iter();
            target.set(topics.map(|topic| (topic.topic_id, topic.partitions)).collect());
        }
        fetcher.needs_metadata |= target.lacks_names();
        self.generation = beat.member_epoch;
        self.next_heartbeat = now.saturating_add(target.next_pause(beat.heartbeat_interval_ms));
        if matches!(self.state, State::Joining) {
            self.state = State::Reconciling;
        }
        self.follow_target();
        Ok(())
    }

    fn joined(&mut self, mut joined: JoinGroupResponse) -> Result<(), ClientError> {
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id.clone();
        }
        check(joined.error_code, None)?;
        (self.id, self.generation) = (joined.member_id.clone(), joined.generation_id);
        let mut assignors = self.settings.assignors.iter().copied();
        self.assignor = assignors.find(|it| joined.protocol_name.as_deref() == Some(it.name()));
        self.assigned_counts.clear();
        if joined.leader != joined.member_id {
            self.state = State::Syncing(Vec::new());
            return Ok(());
        }
        // Static members come first, so that they keep their partitions over restarts.
        joined.members.sort_by_cached_key(|it| {
            (it.group_instance_id.is_none(), it.group_instance_id.clone(), it.member_id.clone())
        });
        let members = joined.members.into_iter();
        let members = members.map(|it| Ok((it.member_id, Subscription::decode(it.metadata)?)));
        // A static leader that returns to a stable group is told to skip the assignment. The
        // coordinator ignores it then, and the leader still needs to know the group's topics.
        self.state = State::Assigning(members.collect::<Result<_, ClientError>>()?);
        Ok(())
    }

    fn assign(&mut self, response: &MetadataResponse) -> Result<(), ClientError> {
        let State::Assigning(members) = &mut self.state else { return Ok(()) };
        let (ids, members): (Vec<_>, Vec<_>) = std::mem::take(members).into_iter().unzip();
        let mut metadata = Metadata::default();
        metadata.update(response);
        let topics = members.iter().flat_map(|member| &member.topics);
        self.assigned_counts =
            topics.map(|it| (it.clone(), metadata.partition_count(it))).collect();
        let assignor = self.assignor.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let assigned = assignor.assign(&members, &self.assigned_counts);
        let assignments = ids.into_iter().zip(&assigned).map(|(member_id, partitions)| {
            let assignment = encode_assignment(partitions)?;
            Ok(SyncGroupRequestAssignment { member_id, assignment, ..Default::default() })
        });
        self.state = State::Syncing(assignments.collect::<Result<_, ClientError>>()?);
        Ok(())
    }

    fn synced(
        &mut self,
        synced: SyncGroupResponse,
        fetcher: &mut Fetcher,
    ) -> Result<(), ClientError> {
        check(synced.error_code, None)?;
        let assigned = decode_assignment(synced.assignment)?;
        self.must_rejoin = !self.subscription.owned.is_subset(&assigned);
        fetcher.retain(&assigned);
        self.take_over(assigned);
        Ok(())
    }

    fn take_over(&mut self, assigned: Partitions) {
        let owned = &self.subscription.owned;
        let (revoked, added) = (owned - &assigned, &assigned - owned);
        self.events.extend((!revoked.is_empty()).then_some(Event::Revoked(revoked)));
        self.events.push(Event::Assigned(added));
        (self.subscription.owned, self.subscription.generation) = (assigned, self.generation);
        self.state = State::FetchingOffsets;
    }

    fn begin_reading(
        &mut self,
        response: &OffsetFetchResponse,
        fetcher: &mut Fetcher,
        (now, wall): (Duration, Timestamp),
    ) -> Result<(), ClientError> {
        let committed = committed_offsets(response)?.into_iter();
        self.committed = committed.map(|(name, committed)| (name, committed.offset)).collect();
        fetcher.retain(&self.subscription.owned);
        let positions = fetcher.positions();
        for name in &self.subscription.owned {
            let own = positions.get(name).filter(|_| !self.was_expelled);
            match self.committed.get(name) {
                Some(offset) if own.is_none_or(|own| own < offset) => {
                    fetcher.seek(name.clone(), *offset);
                }
                // Without a committed offset, its own position is better than a reset.
                _ if fetcher.has(name) => {}
                _ => fetcher.add(name.clone(), wall)?,
            }
        }
        (self.state, self.was_expelled) = (State::Stable, false);
        self.next_heartbeat = match self.target {
            // The heartbeat tells the coordinator that others can have the revoked partitions.
            Some(_) => now,
            None => now.saturating_add(self.settings.heartbeat_interval),
        };
        self.next_commit = now.saturating_add(self.settings.auto_commit.unwrap_or_default());
        if self.must_rejoin {
            self.rejoin();
        }
        Ok(())
    }
}

fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
