//! Who is a member: joining, fencing, leaving and timeouts. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_protocol::{ApiError, ErrorCode};

use super::StreamsGroup;
use super::member::{JOIN_EPOCH, Member, MemberState, Progress, STATIC_LEAVE_EPOCH};
use super::target::target_epoch_record;
use super::tasks::{Reported, Tasks};
use super::validation::{MAX_GROUP_BYTES, invalid_request};
use crate::{Context, Entry, Outcome, Quoted};

impl StreamsGroup {
    /// The sender of a heartbeat that does not leave, and the id under which the group knows it.
    /// If it takes the place of a static member, the records for that go to `out`.
    pub(super) fn admit(
        &self,
        context: &Context<'_>,
        request: &StreamsGroupHeartbeatRequest,
        out: &mut Outcome,
    ) -> Result<(Member, Arc<str>), ApiError> {
        let (id, instance) = (request.member_id.as_str(), request.instance_id.as_deref());
        if request.member_epoch != JOIN_EPOCH {
            let member = self.identify(id, instance)?;
            check_epoch(&member.progress, request)?;
            return Ok((member.clone(), member.id.clone()));
        }
        let max_size = context.settings.streams.membership.max_size;
        let member = match (instance.and_then(|it| self.static_member(it)), self.members.get(id)) {
            (Some(old), _) if old.progress.epoch == STATIC_LEAVE_EPOCH => {
                return Ok((self.replace(old, id, out)?, old.id.clone()));
            }
            // The same member may join again: it was fenced, or the response was lost.
            (Some(old), _) if *old.id != *id => {
                let (instance, owner) = (instance.unwrap_or_default(), &old.id);
                let text = format!(
                    "Static member {id} with instance id {instance} cannot join the group because \
                     the instance id is owned by {owner} member."
                );
                return Err(ApiError::new(ErrorCode::UnreleasedInstanceId, text));
            }
            (_, Some(member)) => member.clone(),
            _ if self.members.len() >= max_size => {
                let text = format!(
                    "The streams group has reached its maximum capacity of {max_size} members."
                );
                return Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text));
            }
            _ => {
                let (id, group) = (Quoted(id), Quoted(&self.id));
                out.notices.push(format!("Member {id} joins the streams group {group}."));
                Member::new(Arc::from(&request.member_id))
            }
        };
        let known_as = member.id.clone();
        Ok((member, known_as))
    }

    /// Refuses a new or changed member for which the group has no room.
    pub(super) fn check_size(&self, member: &Member, known_as: &str) -> Result<(), ApiError> {
        let before = self.members.get(known_as).map_or(0, Member::estimated_size);
        let growth = member.estimated_size().saturating_sub(before);
        if growth > 0 && self.member_bytes + growth > MAX_GROUP_BYTES {
            let text =
                format!("The members of the streams group need over {MAX_GROUP_BYTES} bytes.");
            return Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text));
        }
        Ok(())
    }

    fn static_member(&self, instance: &str) -> Option<&Member> {
        self.members.get(self.static_members.get(instance)?)
    }

    fn identify(&self, id: &str, instance: Option<&str>) -> Result<&Member, ApiError> {
        let unknown = |text: String| ApiError::new(ErrorCode::UnknownMemberId, text);
        let Some(instance) = instance else {
            let text = || format!("Member {id} is not a member of group {}.", self.id);
            return self.members.get(id).ok_or_else(|| unknown(text()));
        };
        match self.static_member(instance) {
            None => Err(unknown(format!("Instance id {instance} is unknown."))),
            Some(member) if *member.id == *id => Ok(member),
            Some(Member { id: owner, .. }) => Err(ApiError::new(
                ErrorCode::FencedInstanceId,
                format!(
                    "Static member {id} with instance id {instance} was fenced by member {owner}."
                ),
            )),
        }
    }

    /// Gives the tasks of a static member that has left to its next incarnation.
    fn replace(&self, old: &Member, id: &str, out: &mut Outcome) -> Result<Member, ApiError> {
        if *old.id != *id {
            if self.members.contains_key(id) {
                return Err(invalid_request(format!("Member {id} has another instance id.")));
            }
            out.records.extend(tombstones(&old.id));
        }
        let progress = Progress { epoch: 0, previous_epoch: 0, ..old.progress.clone() };
        let member = Member { id: id.into(), profile: old.profile.clone(), progress };
        let target = self.targets.get(&old.id).map(|it| it.to_target()).unwrap_or_default();
        let target = Entry::StreamsTarget(member.id.clone(), Some(target));
        out.records.extend([member.profile_record(), target, member.progress_record()]);
        out.notices.push(format!(
            "Static member {} replaces member {} in the streams group {}.",
            Quoted(id),
            Quoted(&old.id),
            Quoted(&self.id)
        ));
        Ok(member)
    }

    pub(super) fn leave(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        out: &mut Outcome,
    ) -> Result<(), ApiError> {
        let member = self.identify(&request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch != STATIC_LEAVE_EPOCH {
            self.remove([(member.id.clone(), "it has left")].into(), out);
            return Ok(());
        }
        // Its successor begins with epoch 0, and must be able to commit.
        let mut assigned = Tasks::clone(&member.progress.assigned);
        assigned.0.values_mut().for_each(|grant| grant.epoch = 0);
        let progress = Progress {
            epoch: STATIC_LEAVE_EPOCH,
            assigned: Arc::new(assigned),
            revoking: Arc::default(),
            ..member.progress
        };
        out.records.push(Member { progress, ..member.clone() }.progress_record());
        let (id, group) = (Quoted(&member.id), Quoted(&self.id));
        out.notices.push(format!("Static member {id} has left the streams group {group} for now."));
        Ok(())
    }

    pub(super) fn remove_expired_members(&mut self, context: &Context<'_>, out: &mut Outcome) {
        let mut expired = IndexMap::new();
        // A timer can be left from a decision whose records were not appended.
        for id in self.sessions.due(context.now) {
            if self.members.contains_key(&id) {
                expired.insert(id, "its session has expired");
            } else {
                self.forget_member(&id);
            }
        }
        for id in self.revocations.due(context.now) {
            if self.members.get(&id).is_some_and(|member| member.progress.must_revoke()) {
                expired.entry(id).or_insert("it did not revoke tasks within its rebalance timeout");
            } else {
                self.revocations.cancel(&id);
            }
        }
        self.remove(expired, out);
    }

    /// Removes members, each for a reason.
    fn remove(&self, members: IndexMap<Arc<str>, &str>, out: &mut Outcome) {
        let mut metadata = self.metadata.clone();
        for (id, reason) in &members {
            metadata.epoch = metadata.epoch.saturating_add(1);
            out.records.extend(tombstones(id));
            out.records.push(metadata.record());
            let (id, group) = (Quoted(id), Quoted(&self.id));
            out.notices
                .push(format!("Removed member {id} from the streams group {group}: {reason}."));
        }
        // Without a timestamp, the next member need not wait for the assignment interval.
        if !members.is_empty() && members.len() == self.members.len() {
            out.records.push(target_epoch_record(metadata.epoch, 0));
        }
    }
}

/// Kafka cannot load them in any other order.
fn tombstones(id: &Arc<str>) -> [Entry; 3] {
    [
        Entry::StreamsCurrent(id.clone(), None),
        Entry::StreamsTarget(id.clone(), None),
        Entry::StreamsMember(id.clone(), None),
    ]
}

fn check_epoch(
    progress: &Progress,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let (sent, known) = (request.member_epoch, progress.epoch);
    let reported = Reported::of(request);
    // The response with the new epoch may have been lost.
    let is_retry = sent < known
        && sent == progress.previous_epoch
        && reported.is_some_and(|reported| reported.is_within(&progress.assigned));
    let text = if sent != known && !is_retry {
        let relation = if sent > known { "greater" } else { "smaller" };
        format!(
            "The streams group member has a {relation} member epoch ({sent}) than the one known by \
             the group coordinator ({known}). The member must abandon all its partitions and rejoin."
        )
    } else if progress.state == MemberState::Unknown
        && !reported.is_some_and(|reported| reported.equals(&Tasks::default()))
    {
        "The streams group member is in a unknown state. The member must abandon all its tasks and \
         rejoin."
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::FencedMemberEpoch, text))
}
