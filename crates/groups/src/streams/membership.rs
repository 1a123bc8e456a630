//! Who is a member: joining, fencing, leaving and timeouts. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_protocol::{ApiError, ErrorCode};

use super::StreamsGroup;
use super::member::{Current, Member};
use super::tasks::{Reported, Tasks};
use crate::member::{AWAY, JOINING, State, fenced, invalid_request};
use crate::members::{Expired, MAX_GROUP_BYTES, Timeout};
use crate::{ChangeCause, Context, Entry, Expiry, Kind, Outcome, Quoted};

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
        if request.member_epoch != JOINING {
            let member = self.members.find(id, instance)?;
            let has_revoked = |reported: Reported<'_>| reported.is_within(&member.current.assigned);
            let reported = Reported::of(request);
            member.check_epoch(request.member_epoch, &|| reported.is_some_and(has_revoked))?;
            if member.current.state == State::Unknown
                && !reported.is_some_and(|reported| reported.equals(&Tasks::default()))
            {
                return Err(fenced(Kind::Streams, "is in a unknown state", "tasks"));
            }
            return Ok((member.clone(), member.id.clone()));
        }
        self.members.check_room(context, id, instance)?;
        // The same member may join again: it was fenced, or the response was lost.
        if let Some(old) = instance.and_then(|instance| self.members.holder_of(instance))
            && (*old.id != *id || old.current.epoch == AWAY)
        {
            old.check_released(id)?;
            return Ok((self.replace(old, id, out)?, old.id.clone()));
        }
        let member = self.members.get(id).cloned().unwrap_or_else(|| {
            let (member, group) = (Quoted(id), Quoted(&self.id));
            out.notices.push(format!("Member {member} joins the streams group {group}."));
            Member::new(id.into())
        });
        let known_as = member.id.clone();
        Ok((member, known_as))
    }

    /// Refuses a new or changed member for which the group has no room.
    pub(super) fn check_size(&self, member: &Member, known_as: &str) -> Result<(), ApiError> {
        let before = self.members.get(known_as).map_or(0, Member::estimated_size);
        let growth = member.estimated_size().saturating_sub(before);
        if growth > 0 && self.members.bytes + growth > MAX_GROUP_BYTES {
            let text =
                format!("The members of the streams group need over {MAX_GROUP_BYTES} bytes.");
            return Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text));
        }
        Ok(())
    }

    /// Gives the tasks of a static member that has left to its next incarnation.
    fn replace(&self, old: &Member, id: &str, out: &mut Outcome) -> Result<Member, ApiError> {
        if *old.id != *id {
            if self.members.contains_key(id) {
                return Err(invalid_request(format!("Member {id} has another instance id.")));
            }
            out.records.extend(Entry::member_tombstones(Kind::Streams, &old.id));
        }
        let member = old.successor(id.into());
        let target = self.target.get(&old.id).cloned().unwrap_or_default();
        let target = Tasks::target_record(&member.id, &target);
        out.records.extend([member.metadata_record(), target, member.current_record()]);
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
        let member = self.members.find(&request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch != AWAY {
            self.remove(&[(&member.id, "it has left")], out);
            return Ok(());
        }
        // Its successor begins with epoch 0, and must be able to commit.
        let mut assigned = Tasks::clone(&member.current.assigned);
        assigned.0.values_mut().for_each(|grant| grant.epoch = 0);
        let current = Current {
            epoch: AWAY,
            assigned: Arc::new(assigned),
            revoking: Arc::default(),
            ..member.current
        };
        out.records.push(Member { current, ..member.clone() }.current_record());
        let (id, group) = (Quoted(&member.id), Quoted(&self.id));
        out.notices.push(format!("Static member {id} has left the streams group {group} for now."));
        Ok(())
    }

    pub(super) fn remove_expired_members(
        &mut self,
        expired: Expired,
        expiry: Expiry,
        out: &mut Outcome,
    ) {
        let Expired { late, never_stored } = expired;
        never_stored.iter().for_each(|id| self.remove_member(id));
        for (id, _) in late.iter().filter(|(_, timeout)| **timeout == Timeout::Session) {
            out.changes.extend(self.members.departure(id, ChangeCause::SessionExpired));
        }
        let late = late.iter().map(|(id, timeout)| match timeout {
            Timeout::Revocation => (id, "it did not revoke tasks within its rebalance timeout"),
            _ => (id, expiry.text()),
        });
        self.remove(&Vec::from_iter(late), out);
    }

    /// Removes members, each for a reason.
    fn remove(&self, members: &[(&Arc<str>, &str)], out: &mut Outcome) {
        let mut metadata = self.metadata.clone();
        for (id, reason) in members {
            metadata.epoch = metadata.epoch.saturating_add(1);
            out.records.extend(Entry::member_tombstones(Kind::Streams, id));
            out.records.push(metadata.record());
            let (id, group) = (Quoted(id), Quoted(&self.id));
            out.notices
                .push(format!("Removed member {id} from the streams group {group}: {reason}."));
        }
        if !members.is_empty() && members.len() == self.members.len() {
            out.records.push(self.target.empty_record(metadata.epoch));
        }
    }
}
