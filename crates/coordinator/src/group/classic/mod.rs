//! Classic groups: members join, the leader assigns partitions, members sync. `[P]`
//!
//! The members' sessions are in memory only. The group is written to the log when a generation is
//! complete. A new coordinator continues from there, and members only notice another address.

mod answers;
pub mod command;
mod expiry;
mod member;
mod migration;
mod notices;
mod offsets;
mod reads;
mod shard;
mod sync;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use indexmap::IndexMap;
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::group_metadata_value::GroupMetadataValue;
use ottla_system::sys::hash::{HashMap, HashSet};
use ottla_types::{Offset, SortedSet, Timestamp};

use self::answers::load_member;
pub use self::answers::{refuse_join, refuse_sync};
use self::member::{Member, Protocols};
use self::notices::{Cause, Reason};
pub use self::shard::{LoadingGroups, empty_record};
use super::Out;
use super::command::{Answer, Join};

/// How long a new member can wait for its first answer. Its client may have disconnected and joined
/// again under another id.
const NEW_MEMBER_TIMEOUT: Duration = Duration::from_mins(5);

/// Shortest time in which static members can join again. Their rebalance timeouts may be zero.
const SHORTEST_WAIT: Duration = Duration::from_millis(100);

/// Approximate memory of a member without its metadata.
const MEMBER_BYTES: usize = 512;

/// The protocol type of consumer groups; only these have subscriptions to topics.
const CONSUMER: &str = "consumer";

/// Up to this many protocols, a linear search is faster than a set.
const FEW_PROTOCOLS: usize = 16;

/// The settings of classic groups.
#[derive(Clone, Debug)]
pub struct ClassicConfig {
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for
    /// more members.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub max_size: usize,
    /// Maximum size of the metadata and assignments of all members of a group. Kafka has no such
    /// limit, but a single request cannot be larger than this either: `socket.request.max.bytes`.
    pub max_bytes: usize,
}

/// The state of a group.
///
/// ```text
///            first member joins            all joined, or time ran out
///   Empty ────────────────────▶ Preparing ────────────────────▶ Completing
///     ▲                          Rebalance ◀──────────────────── Rebalance
///     │ the last member left     │  ▲        somebody joins or      │
///     └──────────────────────────┘  │        leaves                 │ the leader
///                                   └───────── Stable ◀─────────────┘ has assigned
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassicGroupState {
    /// No members. Offsets can be committed without a member id.
    Empty,
    /// Members must join again.
    PreparingRebalance,
    /// All members have joined; the leader's assignment is missing.
    CompletingRebalance,
    /// All members have an assignment.
    Stable,
}

impl ClassicGroupState {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// The end of the join phase.
#[derive(Clone, Copy, Debug)]
struct JoinTimer {
    deadline: Duration,
    /// For the first rebalance: this delay, and how much can be added to it.
    initial: Option<(Duration, Duration)>,
}

/// A classic group.
#[derive(Clone, Debug)]
pub struct ClassicGroup {
    /// Its id.
    id: Arc<str>,
    state: ClassicGroupState,
    /// The group was empty before the present rebalance.
    was_empty: bool,
    /// When it entered this state.
    state_since: Timestamp,
    /// `consumer`, `connect`, …; `None` for a group that never had a member.
    protocol_type: Option<Arc<str>>,
    /// The assignment protocol of this generation.
    protocol: Option<Arc<str>>,
    /// The member that assigns partitions.
    leader: Option<Arc<str>>,
    /// Number of completed rebalances.
    generation: i32,
    members: IndexMap<Arc<str>, Member>,
    /// The subscriptions of this generation's members; `None` if this is not a consumer group or
    /// has had no generation yet.
    subscriptions: Option<Vec<Bytes>>,
    static_members: HashMap<Arc<str>, Arc<str>>,
    /// New members that got their id and must join with it, each with its deadline.
    pending_join: HashMap<Arc<str>, Duration>,
    /// Members that have not synced in this generation yet.
    pending_sync: SortedSet<Arc<str>>,
    new_member_added: bool,
    join_timer: Option<JoinTimer>,
    sync_deadline: Option<Duration>,
    /// Offset of the record with the assignments of its members.
    assigned_at: Offset,
}

impl ClassicGroup {
    /// A group without members.
    pub fn new(id: Arc<str>, now: Timestamp) -> Self {
        Self {
            id,
            state: ClassicGroupState::Empty,
            was_empty: false,
            state_since: now,
            protocol_type: None,
            protocol: None,
            leader: None,
            generation: 0,
            members: IndexMap::new(),
            subscriptions: None,
            static_members: HashMap::default(),
            pending_join: HashMap::default(),
            pending_sync: SortedSet::new(),
            new_member_added: false,
            join_timer: None,
            sync_deadline: None,
            assigned_at: Offset::NONE,
        }
    }

    /// The group from its record. Its members have a whole session timeout to send a heartbeat.
    pub fn load(id: Arc<str>, offset: Offset, value: &GroupMetadataValue, now: Now) -> Self {
        let mut group = Self::new(id, Timestamp(value.current_state_timestamp));
        group.protocol_type =
            (!value.protocol_type.is_empty()).then(|| Arc::from(&value.protocol_type));
        group.protocol = value.protocol.as_ref().map(Arc::from);
        group.leader = value.leader.as_ref().map(Arc::from);
        group.generation = value.generation;
        group.assigned_at = offset;
        for member in &value.members {
            group.insert(load_member(member, group.protocol.as_ref(), now));
        }
        if !group.members.is_empty() {
            group.state = ClassicGroupState::Stable;
        }
        group.note_subscriptions();
        group
    }

    /// True without members and without new members that must join again.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.pending_join.is_empty()
    }

    /// When [`Self::expire`] must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        let sessions = self.members.values().filter(|member| !member.is_waiting() || member.is_new);
        sessions
            .map(|member| member.deadline)
            .chain(self.pending_join.values().copied())
            .chain(self.join_timer.map(|timer| timer.deadline))
            .chain(self.sync_deadline)
            .min()
    }

    // ── joining ─────────────────────────────────────────────────────────────

    /// A JoinGroup. It is answered at once or when the rebalance ends.
    pub fn join(
        &mut self,
        now: Now,
        ticket: Ticket,
        join: Join,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        if !self.has_room_for(&join.member, config) {
            self.dismiss(&join.member, Cause::GroupFull.of(&join.member), out);
            return out.answers.push(refuse_join(ticket, "", ErrorCode::GroupMaxSizeReached));
        }
        if self.bytes_without(&join.member) + join_bytes(&join) > config.max_bytes {
            let was_member = self.members.contains_key(&join.member);
            self.dismiss(&join.member, Cause::GroupFull.of(&join.member), out);
            out.answers.push(refuse_join(ticket, "", ErrorCode::GroupMaxSizeReached));
            if was_member {
                let reason = Cause::GroupFull.of(&join.member);
                self.rebalance_or_complete(now, reason, config, out);
            }
            return;
        }
        if !self.supports(&join.protocol_type, &join.protocols) {
            return out.answers.push(refuse_join(
                ticket,
                &join.member,
                ErrorCode::InconsistentGroupProtocol,
            ));
        }
        if join.member.is_empty() {
            self.join_new(now, ticket, join, config, out);
        } else if self.pending_join.contains_key(&join.member) {
            if join.instance.is_some() {
                // Static members do not get an id first.
                return out.answers.push(refuse_join(ticket, "", ErrorCode::UnknownServerError));
            }
            let id = join.member.clone();
            self.add(now, ticket, id, join, config, out);
        } else if let Err(error) = self.validate(&join.member, join.instance.as_ref()) {
            out.answers.push(refuse_join(ticket, &join.member, error));
        } else {
            self.join_again(now, ticket, join, config, out);
        }
    }

    fn join_new(
        &mut self,
        now: Now,
        ticket: Ticket,
        join: Join,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        let id = join.new_member_id();
        match &join.instance {
            Some(instance) => match self.static_members.get(instance).cloned() {
                Some(old) => self.replace_static(now, ticket, &old, id, join, config, out),
                None => self.add(now, ticket, id, join, config, out),
            },
            None if join.member_id_required => {
                self.pending_join.insert(id.clone(), now.monotonic + join.session_timeout);
                out.answers.push(refuse_join(ticket, &id, ErrorCode::MemberIdRequired));
            }
            None => self.add(now, ticket, id, join, config, out),
        }
    }

    fn add(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: Arc<str>,
        join: Join,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        if self.state == ClassicGroupState::PreparingRebalance && self.was_empty {
            self.new_member_added = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(join.protocol_type.clone());
        }
        self.pending_join.remove(&id);
        self.insert(Member {
            id: id.clone(),
            instance_id: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            rebalance_timeout: join.rebalance_timeout,
            session_timeout: join.session_timeout,
            protocols: join.protocols,
            assignment: Bytes::new(),
            joining: Some(ticket),
            syncing: None,
            is_new: true,
            deadline: now.monotonic + NEW_MEMBER_TIMEOUT,
        });
        let reason = Cause::Joined.explained(&id, join.reason.as_deref());
        self.report_change(reason, out);
        self.rebalance_or_complete(now, reason, config, out);
    }

    /// A known member joins again.
    fn join_again(
        &mut self,
        now: Now,
        ticket: Ticket,
        join: Join,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        let is_leader = self.leader.as_ref() == Some(&join.member);
        let Some(member) = self.members.get_mut(&join.member) else { return };
        let unchanged = member.protocols == join.protocols;
        let cause = if unchanged { Cause::JoinedAgain } else { Cause::ChangedMetadata };
        let rebalances = match self.state {
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance => !unchanged,
            ClassicGroupState::Stable => is_leader || !unchanged,
            ClassicGroupState::Empty => {
                return out.answers.push(refuse_join(
                    ticket,
                    &join.member,
                    ErrorCode::UnknownMemberId,
                ));
            }
        };
        if !rebalances {
            // The client did not receive its answer for this generation.
            let lists_members = is_leader && self.state == ClassicGroupState::CompletingRebalance;
            let answer = self.joined(&join.member, lists_members, false);
            return out.answers.push((ticket, answer));
        }
        if let Some(stale) = member.joining.replace(ticket) {
            out.answers.push(refuse_join(stale, &join.member, ErrorCode::UnknownMemberId));
        }
        member.protocols = join.protocols;
        member.rebalance_timeout = join.rebalance_timeout;
        member.session_timeout = join.session_timeout;
        let reason = cause.explained(&join.member, join.reason.as_deref());
        self.rebalance_or_complete(now, reason, config, out);
    }

    /// A static member joins without its member id: it gets a new one, and the old one is fenced
    /// (KIP-345). Client id and address stay those of the first join, as in Kafka.
    #[expect(
        clippy::too_many_arguments,
        reason = "one step of join with all that join has at hand"
    )]
    fn replace_static(
        &mut self,
        now: Now,
        ticket: Ticket,
        old: &Arc<str>,
        id: Arc<str>,
        join: Join,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        let Some((at, _, mut member)) = self.members.shift_remove_full(old) else { return };
        if let Some(joining) = member.joining.take() {
            out.answers.push(refuse_join(joining, old, ErrorCode::FencedInstanceId));
        }
        if let Some(syncing) = member.syncing.take() {
            out.answers.push((syncing, refuse_sync(ErrorCode::FencedInstanceId)));
        }
        let was_leader = self.leader.as_ref() == Some(old);
        if was_leader {
            self.leader = Some(id.clone());
        }
        if self.pending_sync.remove(old) {
            self.pending_sync.insert(id.clone());
        }
        let changed = member.protocols != join.protocols;
        member.id = id.clone();
        member.protocols = join.protocols;
        member.rebalance_timeout = join.rebalance_timeout;
        member.session_timeout = join.session_timeout;
        member.deadline = now.monotonic + member.session_timeout;
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.members.shift_insert(at, id.clone(), member);
        if self.state == ClassicGroupState::Stable
            && !(changed && self.elect_protocol() != self.protocol)
        {
            let skips = join.can_skip_assignment;
            let mut answer = self.joined(&id, skips && was_leader, skips && was_leader);
            if let Answer::Join(joined) = &mut answer
                && !skips
                && was_leader
            {
                // An old client would assign again if it were the leader, which it must not. So the
                // answer names its old id as the leader.
                joined.leader = old.clone();
            }
            out.records.push(self.record());
            return out.answers.push((ticket, answer));
        }
        if let Some(member) = self.members.get_mut(&id) {
            member.joining = Some(ticket);
        }
        let reason = Cause::ReplacedStatic.explained(&id, join.reason.as_deref());
        self.rebalance_or_complete(now, reason, config, out);
    }

    fn has_room_for(&self, member: &str, config: &ClassicConfig) -> bool {
        match self.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                self.members.get(member).is_some_and(|member| member.joining.is_some())
                    || self.members.values().filter(|member| member.joining.is_some()).count()
                        < config.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.members.contains_key(member) || self.members.len() < config.max_size
            }
        }
    }

    /// Approximate memory of members and new members.
    fn bytes_without(&self, id: &str) -> usize {
        let others = self.members.values().filter(|member| &*member.id != id);
        let members = others.map(|member| {
            let names = [&member.id, &member.client_id].map(|name| name.len());
            let instance = member.instance_id.as_ref().map_or(0, |instance| instance.len());
            MEMBER_BYTES
                + names.iter().sum::<usize>()
                + instance
                + protocol_bytes(&member.protocols)
                + member.assignment.len()
        });
        let pending = self.pending_join.keys().map(|id| MEMBER_BYTES + id.len());
        members.sum::<usize>() + pending.sum::<usize>()
    }

    fn supports(&self, protocol_type: &str, protocols: &Protocols) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        if self.protocol_type.as_deref() != Some(protocol_type) {
            return false;
        }
        let common = self.common_protocols();
        protocols.iter().any(|(name, _)| common.contains(name))
    }

    /// The protocols that all members support. A client can name very many.
    fn common_protocols(&self) -> HashSet<&Arc<str>> {
        let fewest = self.members.values().min_by_key(|member| member.protocols.len());
        let Some(fewest) = fewest else { return HashSet::default() };
        let mut common: HashSet<_> = fewest.protocols.iter().map(|(name, _)| name).collect();
        for member in self.members.values() {
            if member.protocols.len() <= FEW_PROTOCOLS {
                common.retain(|name| member.supports(name));
            } else {
                let own: HashSet<_> = member.protocols.iter().map(|(name, _)| name).collect();
                common.retain(|name| own.contains(name));
            }
        }
        common
    }

    /// Checks that the member exists and that its static identity has not been taken over.
    pub fn validate(&self, member: &str, instance: Option<&Arc<str>>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if &**current != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        self.members.contains_key(member).ok_or(ErrorCode::UnknownMemberId)
    }

    // ── rebalancing ─────────────────────────────────────────────────────────

    fn rebalance_or_complete(
        &mut self,
        now: Now,
        reason: Reason<'_>,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        if self.state != ClassicGroupState::PreparingRebalance {
            self.prepare_rebalance(now, reason, config, out);
        } else if !self.was_empty && self.all_joined() {
            self.complete_join(now, out);
        }
    }

    fn prepare_rebalance(
        &mut self,
        now: Now,
        reason: Reason<'_>,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        self.notice_rebalance(reason, out);
        if self.state == ClassicGroupState::CompletingRebalance {
            self.answer_syncs(now, ErrorCode::RebalanceInProgress, out);
        }
        self.pending_sync.clear();
        self.sync_deadline = None;
        self.was_empty = self.state == ClassicGroupState::Empty;
        self.enter(ClassicGroupState::PreparingRebalance, now);
        if self.was_empty {
            self.new_member_added = false;
            let delay = config.initial_rebalance_delay;
            let rest = self.rebalance_timeout().saturating_sub(delay);
            self.join_timer =
                Some(JoinTimer { deadline: now.monotonic + delay, initial: Some((delay, rest)) });
        } else if self.all_joined() {
            self.complete_join(now, out);
        } else {
            let deadline = now.monotonic + self.rebalance_timeout();
            self.join_timer = Some(JoinTimer { deadline, initial: None });
        }
    }

    fn all_joined(&self) -> bool {
        self.pending_join.is_empty() && self.members.values().all(|member| member.joining.is_some())
    }

    /// Ends the join phase: removes the members that have not joined, and starts a generation.
    fn complete_join(&mut self, now: Now, out: &mut Out) {
        self.join_timer = None;
        let absent: Vec<Arc<str>> = self
            .members
            .values()
            .filter(|member| member.joining.is_none() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for member in absent {
            self.remove(&member);
            self.notice_removal(Cause::DidNotJoin.of(&member), out);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left, and none has joined: wait again.
            let deadline = now.monotonic + self.rebalance_timeout().max(SHORTEST_WAIT);
            self.join_timer = Some(JoinTimer { deadline, initial: None });
            return;
        }
        self.generation = self.generation.wrapping_add(1).max(0);
        self.notice_generation(out);
        if self.members.is_empty() {
            self.protocol = None;
            self.note_subscriptions();
            self.enter(ClassicGroupState::Empty, now);
            return out.records.push(self.record());
        }
        self.protocol = self.elect_protocol();
        self.note_subscriptions();
        self.enter(ClassicGroupState::CompletingRebalance, now);
        self.answer_joins(now, out);
        self.sync_deadline = Some(now.monotonic + self.rebalance_timeout());
    }

    /// Stores the subscriptions of the new generation.
    fn note_subscriptions(&mut self) {
        let protocol = self.protocol.clone().unwrap_or_default();
        let subscriptions = || self.members.values().map(|member| member.metadata(&protocol));
        let is_consumer = self.protocol_type.as_deref() == Some(CONSUMER);
        self.subscriptions = is_consumer.then(|| subscriptions().collect());
    }

    fn answer_joins(&mut self, now: Now, out: &mut Out) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let answer = self.joined(&id, self.leader.as_ref() == Some(&id), false);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.is_new = false;
            member.deadline = now.monotonic + member.session_timeout;
            if let Some(ticket) = member.joining.take() {
                out.answers.push((ticket, answer));
            }
            self.pending_sync.insert(id);
        }
    }

    /// Keeps the leader if it has joined, or elects the first member that has.
    fn elect_joined_leader(&mut self) -> bool {
        let leads = |group: &Self, id: &Arc<str>| {
            group.members.get(id).is_some_and(|member| member.joining.is_some())
        };
        if self.leader.as_ref().is_some_and(|leader| leads(self, leader)) {
            return true;
        }
        let joined = self.members.values().find(|member| member.joining.is_some());
        match joined.map(|member| member.id.clone()) {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    /// Every member votes for the first of its protocols that all support. Between equal ones,
    /// Kafka takes the first in a Java hash map.
    fn elect_protocol(&self) -> Option<Arc<str>> {
        let common = self.common_protocols();
        let mut votes: IndexMap<&Arc<str>, usize> = IndexMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            if let Some(choice) = names.find(|name| common.contains(name)) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let best = votes.into_iter().filter(|(_, count)| *count == most);
        best.min_by_key(|(name, _)| java_bucket(name)).map(|(name, _)| name.clone())
    }

    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    fn enter(&mut self, state: ClassicGroupState, now: Now) {
        self.state = state;
        self.state_since = now.wall;
    }

    // ── heartbeats, leaving ──────────────────────────────────────────────────

    /// A Heartbeat, or a commit that counts as one.
    pub fn heartbeat(
        &mut self,
        now: Now,
        member: &str,
        instance: Option<&Arc<str>>,
        generation: i32,
    ) -> ErrorCode {
        if let Err(error) = self.validate(member, instance) {
            return error;
        }
        if generation != self.generation {
            return ErrorCode::IllegalGeneration;
        }
        self.touch(now, member);
        match self.state {
            ClassicGroupState::Empty => ErrorCode::UnknownMemberId,
            ClassicGroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => ErrorCode::None,
        }
    }

    /// Restarts a member's session timeout.
    pub fn touch(&mut self, now: Now, member: &str) {
        if let Some(member) = self.members.get_mut(member)
            && !member.is_new
        {
            member.deadline = now.monotonic + member.session_timeout;
        }
    }

    /// Removes members; each gets its own error code.
    pub fn leave(
        &mut self,
        now: Now,
        leavers: &[command::Leaver],
        config: &ClassicConfig,
        out: &mut Out,
    ) -> Vec<ErrorCode> {
        let mut errors = Vec::with_capacity(leavers.len());
        let mut first = None;
        for leaver in leavers {
            errors.push(match self.leaving(&leaver.member, leaver.instance.as_ref()) {
                Err(error) => error,
                Ok(id) => {
                    let client_reason = leaver.reason.as_deref();
                    self.dismiss(&id, Cause::Left.explained(&id, client_reason), out);
                    first.get_or_insert((id, client_reason));
                    ErrorCode::None
                }
            });
        }
        if let Some((id, client_reason)) = first
            && self.state != ClassicGroupState::Empty
        {
            self.rebalance_or_complete(now, Cause::Left.explained(&id, client_reason), config, out);
        }
        errors
    }

    /// The member that an entry of a LeaveGroup identifies.
    fn leaving(
        &self,
        member: &Arc<str>,
        instance: Option<&Arc<str>>,
    ) -> Result<Arc<str>, ErrorCode> {
        if member.is_empty() {
            let current = instance.and_then(|instance| self.static_members.get(instance));
            return current.cloned().ok_or(ErrorCode::UnknownMemberId);
        }
        if !self.pending_join.contains_key(member) {
            self.validate(member, instance)?;
        }
        Ok(member.clone())
    }

    /// Removes a member, and answers its open requests.
    fn dismiss(&mut self, id: &Arc<str>, reason: Reason<'_>, out: &mut Out) {
        if let Some(member) = self.remove(id) {
            self.notice_removal(reason, out);
            if let Some(ticket) = member.joining {
                out.answers.push(refuse_join(ticket, "", ErrorCode::UnknownMemberId));
            }
            if let Some(ticket) = member.syncing {
                out.answers.push((ticket, refuse_sync(ErrorCode::UnknownMemberId)));
            }
        }
    }

    // ── members and answers ─────────────────────────────────────────────────

    fn insert(&mut self, member: Member) {
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        if self.members.is_empty() {
            // Many groups have one member.
            self.members.reserve_exact(1);
        }
        self.members.insert(member.id.clone(), member);
    }

    fn remove(&mut self, id: &str) -> Option<Member> {
        self.pending_join.remove(id);
        self.pending_sync.remove(id);
        let member = self.members.shift_remove(id)?;
        if let Some(instance) = &member.instance_id
            && self.static_members.get(instance).is_some_and(|current| &**current == id)
        {
            self.static_members.remove(instance);
        }
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }
}

fn protocol_bytes(protocols: &Protocols) -> usize {
    protocols.iter().map(|(name, metadata)| MEMBER_BYTES / 8 + name.len() + metadata.len()).sum()
}

fn join_bytes(join: &Join) -> usize {
    let instance = join.instance.as_ref().map_or(0, |instance| instance.len());
    // Its member id begins with one of them.
    MEMBER_BYTES + 2 * join.client_id.len() + 2 * instance + protocol_bytes(&join.protocols)
}

/// The bucket of a name in a Java hash map with at most twelve entries.
fn java_bucket(name: &str) -> u32 {
    let hash = name
        .encode_utf16()
        .fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)));
    (hash ^ (hash >> 16)) & 15
}
