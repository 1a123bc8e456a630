//! Members with the classic protocol in a consumer group. `[P]`
//!
//! Such a member never leads. Its generation is its member epoch, a JoinGroup reconciles it, a
//! SyncGroup returns its partitions, and a Heartbeat tells it when to join again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use indexmap::IndexSet;
use ottla_protocol::ErrorCode;

use super::ConsumerGroup;
use super::member::{Classic, Member, Metadata};
use super::migration::{CONSUMER, Subscription, encode_assignment};
use super::update::Change;
use crate::member::{MemberMetadata as _, State, millis};
use crate::members::Timeout;
use crate::{Client, Context, Outcome, Quoted};

/// A JoinGroup with more bytes of protocols is not parsed.
const MAX_PROTOCOL_BYTES: usize = 4 << 20;

/// A JoinGroup.
#[derive(Clone, Debug)]
pub struct ClassicJoin {
    /// The member id, which the caller has chosen if the client has sent none.
    pub member: Arc<str>,
    /// The client has sent no member id.
    pub is_new: bool,
    /// A new member gets its id first, and joins again with it (KIP-394).
    pub member_id_required: bool,
    /// Its static identity.
    pub instance_id: Option<Arc<str>>,
    /// The sender.
    pub client: Client,
    /// Maximum time to join again, or to sync.
    pub rebalance_timeout: Duration,
    /// Maximum time between heartbeats.
    pub session_timeout: Duration,
    /// Must be `consumer`.
    pub protocol_type: Arc<str>,
    /// Its protocols, the preferred one first, each with its subscription.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

/// The answer to a [`ClassicJoin`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicJoined {
    /// The member's epoch.
    pub generation: i32,
    /// The protocol that it prefers.
    pub protocol: Arc<str>,
}

/// The sender of a SyncGroup or Heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct ClassicIdentity<'a> {
    /// Its member id.
    pub member: &'a str,
    /// Its static identity.
    pub instance_id: Option<&'a str>,
    /// The generation that it knows.
    pub generation: i32,
}

impl ConsumerGroup {
    /// A JoinGroup to a group with members. It is answered at once.
    pub fn classic_join(
        &mut self,
        context: &Context<'_>,
        join: &ClassicJoin,
        out: &mut Outcome,
    ) -> Result<ClassicJoined, ErrorCode> {
        let classic = Classic::new(join.session_timeout, join.protocols.iter().cloned());
        let mut change = self.admit_classic(context, join, &classic)?;
        let (protocol, subscription) = classic
            .protocols
            .first()
            .and_then(|(name, bytes)| Some((name.clone(), Subscription::decode(bytes)?)))
            .ok_or(ErrorCode::InconsistentGroupProtocol)?;
        change.metadata = Metadata {
            instance_id: join.instance_id.clone().or(change.metadata.instance_id),
            rack_id: subscription.rack_id().or(change.metadata.rack_id),
            client: join.client.clone(),
            topics: self.subscriptions.shared(&subscription.topics()),
            regex: Arc::default(),
            rebalance_timeout_ms: millis(join.rebalance_timeout),
            assignor: change.metadata.assignor,
            classic: Some(classic),
        };
        self.check_memory(&change).map_err(|error| error.code)?;
        if let Some(generation) = self.downgrade_by_replacement(context, &change, out) {
            return Ok(ClassicJoined { generation, protocol });
        }
        let current = self.update(context, &change, Some(&subscription.owned(context.topics)), out);
        self.members.timers(Timeout::Revocation).cancel(&change.id);
        self.members.timers(Timeout::Join).cancel(&change.id);
        self.members.timers(Timeout::Sync).set(&change.id, context.now + join.rebalance_timeout);
        Ok(ClassicJoined { generation: current.epoch, protocol })
    }

    fn admit_classic(
        &self,
        context: &Context<'_>,
        join: &ClassicJoin,
        classic: &Classic,
    ) -> Result<Change, ErrorCode> {
        let settings = &context.settings.consumer;
        if !settings.allows_upgrade && !settings.allows_downgrade {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let (id, instance) = (&join.member, join.instance_id.as_deref());
        self.members.check_room(context, id, instance).map_err(|error| error.code)?;
        if classic.estimated_size() > MAX_PROTOCOL_BYTES {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        // A downgrade needs a protocol that all support.
        let mut names = classic.protocols.iter().map(|(name, _)| name);
        if &*join.protocol_type != CONSUMER
            || !names.any(|name| self.classic_protocols.get(name) == self.classic_members)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let change = match instance {
            None if join.is_new && join.member_id_required => {
                return Err(ErrorCode::MemberIdRequired);
            }
            Some(_) if !join.is_new => self.members.find(id, instance).map(Change::of),
            _ => self.admit(id, instance),
        };
        change.map_err(|error| error.code)
    }

    /// Downgrades if this static member replaces the last one with the consumer protocol, and
    /// returns the generation.
    fn downgrade_by_replacement(
        &mut self,
        context: &Context<'_>,
        change: &Change,
        out: &mut Outcome,
    ) -> Option<i32> {
        let old = &change.old.metadata;
        if old.instance_id.is_none() || old.classic.is_some() {
            return None;
        }
        let replaced = IndexSet::from([change.stored_id.clone()?]);
        if !self.may_downgrade(context, &replaced, 1) {
            return None;
        }
        let is_outdated = self.store(context, change, out) > self.target.epoch;
        // The classic group begins with the target assignment, so all must have reached it.
        let mut others = self.members.iter().filter(|(id, _)| !replaced.contains(*id));
        let rebalance =
            is_outdated || others.any(|(_, it)| !it.current.is_reconciled_to(self.target.epoch));
        self.downgrade(context, &replaced, Some(change), rebalance, out);
        Some(self.epoch)
    }

    fn classic_member(&self, who: ClassicIdentity<'_>) -> Result<Change, ErrorCode> {
        let member = self.members.find(who.member, who.instance_id).map_err(|error| error.code)?;
        if member.metadata.classic.is_none() {
            Err(ErrorCode::UnknownMemberId)
        } else if member.current.epoch != who.generation {
            Err(ErrorCode::IllegalGeneration)
        } else {
            Ok(Change::of(member))
        }
    }

    /// A SyncGroup, with the protocol type and name that the member knows. Returns its assignment.
    pub fn classic_sync(
        &mut self,
        context: &Context<'_>,
        who: ClassicIdentity<'_>,
        protocol_type: Option<&str>,
        protocol: Option<&str>,
    ) -> Result<Bytes, ErrorCode> {
        let Change { id, old: member, .. } = self.classic_member(who)?;
        let preferred = member.metadata.classic.as_ref().and_then(|it| it.protocols.first());
        let (_, subscription) = preferred
            .filter(|(name, _)| protocol.is_none_or(|protocol| protocol == &**name))
            .filter(|_| protocol_type.is_none_or(|it| it == CONSUMER))
            .ok_or(ErrorCode::InconsistentGroupProtocol)?;
        // A member that must revoke learns what it keeps first.
        if member.current.epoch < self.target.epoch && member.current.state != State::Unrevoked {
            return Err(self.demand_join(context, &member));
        }
        self.members.timers(Timeout::Sync).cancel(&id);
        self.members.extend_session(context, &id, &member.metadata);
        Ok(encode_assignment(context.topics, &member.current.assigned.assignment(), subscription))
    }

    /// A Heartbeat. It also drives the group, which may have no other members that are running.
    pub fn classic_heartbeat(
        &mut self,
        context: &Context<'_>,
        who: ClassicIdentity<'_>,
        out: &mut Outcome,
    ) -> ErrorCode {
        let unchanged = match self.classic_member(who) {
            Ok(unchanged) => unchanged,
            Err(error) => return error,
        };
        let Change { id, old: member, .. } = &unchanged;
        self.members.extend_session(context, id, &member.metadata);
        let epoch = self.store(context, &unchanged, out);
        let is_assigned = self.assign(context, epoch, None, out).is_some();
        let current = &member.current;
        let is_unreleased = |it| !current.assigned.contains(it) && self.owned.get(&it) > 0;
        let can_advance = match current.state {
            State::Stable => false,
            State::Unrevoked | State::Unknown => true,
            State::Unreleased => !self.stored_target(&unchanged).iter().any(is_unreleased),
        };
        if is_assigned || can_advance || current.epoch < self.target.epoch {
            return self.demand_join(context, member);
        }
        ErrorCode::None
    }

    fn demand_join(&mut self, context: &Context<'_>, member: &Member) -> ErrorCode {
        let timers = self.members.timers(Timeout::Join);
        if !timers.contains(&member.id) {
            timers.set(&member.id, context.now + member.metadata.rebalance_timeout());
        }
        ErrorCode::RebalanceInProgress
    }

    /// A LeaveGroup, which can remove members with either protocol. Each is named by member id,
    /// instance id or both, and gets its own error code.
    pub fn classic_leave(
        &self,
        context: &Context<'_>,
        members: &[(&str, Option<&str>)],
        out: &mut Outcome,
    ) -> Vec<ErrorCode> {
        let mut leaving = IndexSet::new();
        let mut errors = Vec::with_capacity(members.len());
        for (id, instance) in members {
            let found = match instance {
                Some(instance) if id.is_empty() => {
                    self.members.holder_of(instance).ok_or(ErrorCode::UnknownMemberId)
                }
                _ => self.members.find(id, *instance).map_err(|error| error.code),
            };
            errors.push(found.err().unwrap_or(ErrorCode::None));
            leaving.extend(found.ok().map(|member| member.id.clone()));
        }
        for member in &leaving {
            let (group, member) = (Quoted(&self.id), Quoted(member));
            out.notices.push(format!("Group {group}: member {member} has left"));
            out.changes.extend(self.members.departure(member.0, crate::ChangeCause::Left));
        }
        self.remove(context, &leaving, out);
        errors
    }
}
