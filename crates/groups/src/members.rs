//! The members of a group: who may join, who is fenced, who is late, and who may commit. `[P]`

use std::cell::OnceCell;
use std::mem;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_protocol::{ApiError, ErrorCode};

use crate::counts::Counts;
use crate::member::{CurrentAssignment, Member, MemberMetadata, State};
use crate::{
    ChangeCause, CommittedPartition, Committer, Context, Keeps, MemberChange, MemberIdentity,
    SilentMember, Timers,
};

/// Approximate maximum memory of the members of a consumer or streams group. Kafka has no such limit.
pub const MAX_GROUP_BYTES: usize = 128 << 20;

/// First version of OffsetCommit with a member epoch.
const MEMBER_EPOCH_FROM: i16 = 9;

type Current<M> = CurrentAssignment<<M as MemberMetadata>::Assigned>;

/// What a member must do in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    Session,
    Revocation,
    /// Of a classic member that was told to join again.
    Join,
    /// Of a classic member that has joined.
    Sync,
}

/// The result of [`Members::expired`].
#[derive(Debug, Default)]
pub struct Expired {
    /// The members to remove, each with the first timeout that it has missed.
    pub late: IndexMap<Arc<str>, Timeout>,
    /// The ids that had a session, but whose records were never appended.
    pub never_stored: Vec<Arc<str>>,
}

impl Expired {
    /// The sessions of these members have ended, whatever their timers say.
    pub fn sessions(ids: &[Arc<str>]) -> Self {
        let late = ids.iter().map(|id| (id.clone(), Timeout::Session)).collect();
        Self { late, never_stored: Vec::new() }
    }
}

/// The members by their ids. It reads as a map; changes keep the indexes up to date.
#[derive(Debug)]
pub struct Members<M: MemberMetadata> {
    group: Arc<str>,
    members: IndexMap<Arc<str>, Member<M>>,
    /// The member id of each instance id.
    pub static_members: IndexMap<Arc<str>, Arc<str>>,
    /// The epochs of the members that have nothing to revoke or to wait for.
    pub stable_epochs: Counts<i32>,
    /// The estimated size of all members.
    pub bytes: usize,
    /// By [`Timeout`]. They are not replicated.
    timers: [Timers; 4],
}

impl<M: MemberMetadata> Deref for Members<M> {
    type Target = IndexMap<Arc<str>, Member<M>>;

    fn deref(&self) -> &Self::Target {
        &self.members
    }
}

/// Replay. Either record of a member can come first, because compaction removes the older ones.
impl<M: MemberMetadata> Members<M> {
    pub fn new(group: Arc<str>) -> Self {
        let (members, static_members, stable_epochs, timers) = Default::default();
        Self { group, members, static_members, stable_epochs, bytes: 0, timers }
    }

    /// Returns the old metadata; `None` for a new member.
    pub fn set_metadata(&mut self, id: &Arc<str>, metadata: M) -> Option<M> {
        let is_known = self.unindex(id);
        let old = mem::replace(&mut self.get_or_insert(id).metadata, metadata);
        self.index(id);
        is_known.then_some(old)
    }

    /// Returns the old assignment; `None` for a new member.
    pub fn set_current(&mut self, id: &Arc<str>, current: Current<M>) -> Option<Current<M>> {
        if !current.is_revoking() {
            self.timers(Timeout::Revocation).cancel(id);
        }
        let is_known = self.unindex(id);
        let old = mem::replace(&mut self.get_or_insert(id).current, current);
        self.index(id);
        is_known.then_some(old)
    }

    /// Also stops the timers of an id that is no member. The last member takes its place in the order.
    pub fn remove(&mut self, id: &Arc<str>) -> Option<Member<M>> {
        self.timers.iter_mut().for_each(|timers| timers.cancel(id));
        self.unindex(id);
        self.members.swap_remove(id)
    }

    /// Swaps a member with the last one in the order.
    pub fn make_last(&mut self, id: &Arc<str>) {
        if let Some(index) = self.members.get_index_of(id) {
            self.members.swap_indices(index, self.members.len() - 1);
        }
    }

    fn get_or_insert(&mut self, id: &Arc<str>) -> &mut Member<M> {
        self.members.entry(id.clone()).or_insert_with(|| Member::new(id.clone()))
    }

    fn index(&mut self, id: &Arc<str>) {
        let member = &self.members[id];
        self.bytes += member.estimated_size();
        if let Some(instance) = member.metadata.instance_id() {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        if member.current.state == State::Stable {
            self.stable_epochs.add(member.current.epoch);
        }
    }

    /// Returns false if there is no such member.
    fn unindex(&mut self, id: &Arc<str>) -> bool {
        let Some(member) = self.members.get(id) else { return false };
        self.bytes -= member.estimated_size();
        if let Some(instance) = member.metadata.instance_id()
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.swap_remove(instance);
        }
        if member.current.state == State::Stable {
            self.stable_epochs.remove(&member.current.epoch);
        }
        true
    }
}

/// Requests.
impl<M: MemberMetadata> Members<M> {
    /// The member that a request names. A static one must not have been replaced.
    pub fn find(&self, id: &str, instance: Option<&str>) -> Result<&Member<M>, ApiError> {
        let Some(instance) = instance else {
            return self.members.get(id).ok_or_else(|| {
                let text = format!("Member {id} is not a member of group {}.", self.group);
                ApiError::new(ErrorCode::UnknownMemberId, text)
            });
        };
        match self.holder_of(instance) {
            Some(holder) if *holder.id == *id => Ok(holder),
            Some(Member { id: holder, .. }) => {
                let text = format!(
                    "Static member {id} with instance id {instance} was fenced by member {holder}."
                );
                Err(ApiError::new(ErrorCode::FencedInstanceId, text))
            }
            None => {
                let text = format!("Instance id {instance} is unknown.");
                Err(ApiError::new(ErrorCode::UnknownMemberId, text))
            }
        }
    }

    /// The member that has an instance id.
    pub fn holder_of(&self, instance: &str) -> Option<&Member<M>> {
        self.members.get(self.static_members.get(instance)?)
    }

    /// Refuses a sender that would make the group too large.
    pub fn check_room(
        &self,
        context: &Context<'_>,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), ApiError> {
        let max_size = context.settings.membership(M::KIND).max_size;
        if self.members.len() < max_size
            || self.members.contains_key(id)
            || instance.is_some_and(|instance| self.static_members.contains_key(instance))
        {
            return Ok(());
        }
        let kind = M::KIND.name();
        let text =
            format!("The {kind} group has reached its maximum capacity of {max_size} members.");
        Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text))
    }

    /// `assigned_since` returns the epoch in which a member got a partition, if it has it.
    pub fn check_commit(
        &self,
        committer: &Committer<'_>,
        mut partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
        assigned_since: &dyn Fn(&M::Assigned, CommittedPartition<'_>) -> Option<i32>,
    ) -> Result<(), ErrorCode> {
        let Committer { member, instance, epoch, is_transactional, version } = *committer;
        // Tools commit for empty groups. Producers need not name a member.
        if epoch < 0 && self.members.is_empty()
            || is_transactional && epoch == -1 && member.is_empty() && instance.is_none()
        {
            return Ok(());
        }
        let Member { metadata, current, .. } =
            self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?;
        let is_classic = metadata.classic_session_timeout().is_some();
        if !is_transactional && !is_classic && version < MEMBER_EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        // A commit can cross the response with a new epoch. It is valid for the partitions that the
        // member has had ever since (KIP-1251).
        let has_had = |partition| {
            let since = assigned_since(&current.assigned, partition);
            let since = since.or_else(|| assigned_since(&current.revoking, partition));
            since.is_some_and(|since| since <= epoch)
        };
        if epoch == current.epoch
            || epoch < current.epoch && Iterator::all(&mut partitions, has_had)
        {
            return Ok(());
        }
        Err(wrong_epoch(metadata))
    }

    pub fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        match member.and_then(|id| self.members.get(id)) {
            None if member.is_none() && epoch < 0 => Ok(()),
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch == epoch => Ok(()),
            Some(member) => Err(wrong_epoch(&member.metadata)),
        }
    }

    pub fn identities(&self) -> Vec<MemberIdentity> {
        let members = self.members.values().map(|Member { id, metadata, .. }| MemberIdentity {
            id: id.clone(),
            instance: metadata.instance_id().cloned(),
            client: metadata.client().id.clone(),
        });
        members.collect()
    }

    /// Call it while the member is still there.
    pub fn departure(&self, id: &str, cause: ChangeCause) -> Option<MemberChange> {
        let Member { id, metadata, .. } = self.members.get(id)?;
        let client_id = metadata.client().id.clone();
        Some(MemberChange {
            member: id.clone(),
            client_id,
            cause,
            has_others: self.members.len() > 1,
        })
    }

    /// Kafka's name for the state of a group with these members.
    pub fn state_name(&self, group_epoch: i32, target_epoch: i32) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if group_epoch > target_epoch {
            "Assigning"
        } else if self.stable_epochs.get(&target_epoch) < self.members.len() {
            "Reconciling"
        } else {
            "Stable"
        }
    }
}

fn wrong_epoch(metadata: &impl MemberMetadata) -> ErrorCode {
    match metadata.classic_session_timeout() {
        Some(_) => ErrorCode::IllegalGeneration,
        None => ErrorCode::StaleMemberEpoch,
    }
}

fn session_timeout<M: MemberMetadata>(context: &Context<'_>, metadata: &M) -> Duration {
    let of_group = context.settings.membership(M::KIND).session_timeout;
    metadata.classic_session_timeout().unwrap_or(of_group)
}

/// Timers. A decision starts them for a member as it will be when the records are replayed.
impl<M: MemberMetadata> Members<M> {
    pub fn timers(&mut self, timeout: Timeout) -> &mut Timers {
        &mut self.timers[timeout as usize]
    }

    /// Starts the timers of members that were loaded.
    pub fn activate(&mut self, context: &Context<'_>) {
        for index in 0..self.members.len() {
            let Member { id, metadata, current } = self.members[index].clone();
            self.extend_session(context, &id, &metadata);
            self.start_revocation(context, &id, &metadata, &current);
        }
    }

    pub fn extend_session(&mut self, context: &Context<'_>, id: &Arc<str>, metadata: &M) {
        self.timers(Timeout::Session).set(id, context.now + session_timeout(context, metadata));
    }

    /// Classic members revoke between a sync and a join, which have their own timeouts.
    pub fn start_revocation(
        &mut self,
        context: &Context<'_>,
        id: &Arc<str>,
        metadata: &M,
        current: &Current<M>,
    ) {
        if current.is_revoking() && metadata.classic_session_timeout().is_none() {
            self.timers(Timeout::Revocation).set(id, context.now + metadata.rebalance_timeout());
        }
    }

    /// When [`Self::expired`] must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        self.timers.iter().filter_map(Timers::deadline).min()
    }

    /// Returns the members that have missed a timeout, apart from silent ones that `keeps` lets stay.
    /// `has_new_target` tells whether a member's target assignment differs from its current one.
    pub fn expired(
        &mut self,
        context: &Context<'_>,
        keeps: Keeps<'_>,
        has_new_target: &dyn Fn(&Member<M>) -> bool,
    ) -> Expired {
        let waiting = OnceCell::new();
        let mut expired = Expired::default();
        for timeout in [Timeout::Session, Timeout::Revocation, Timeout::Join, Timeout::Sync] {
            for id in self.timers(timeout).due(context.now) {
                if let Some(member) = self.members.get(&id).filter(|_| timeout == Timeout::Session)
                {
                    let waits = |it: &&Member<M>| it.current.state == State::Unreleased;
                    let waiting =
                        *waiting.get_or_init(|| self.members.values().filter(waits).count());
                    let is_rebalancing =
                        waiting > usize::from(waits(&member)) || has_new_target(member);
                    let session_timeout = session_timeout(context, &member.metadata);
                    if keeps(SilentMember { id: &id, session_timeout, is_rebalancing }) {
                        continue;
                    }
                }
                // The records of the decision that started the timer may have been refused.
                let applies =
                    |it: &Member<M>| timeout != Timeout::Revocation || it.current.is_revoking();
                if self.members.get(&id).is_some_and(applies) {
                    expired.late.entry(id).or_insert(timeout);
                    continue;
                }
                self.timers(timeout).cancel(&id);
                if timeout == Timeout::Session {
                    expired.never_stored.push(id);
                }
            }
        }
        expired
    }
}
