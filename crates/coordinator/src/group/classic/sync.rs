//! SyncGroup in classic groups: distributes the leader's assignment. `[P]`

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::ErrorCode;
use ottla_system::sys::hash::HashMap;

use super::answers::refuse_sync;
use super::{ClassicGroup, ClassicGroupState, Out};
use crate::group::command::{Answer, Sync, Synced};

impl ClassicGroup {
    /// A SyncGroup; that of the leader ends the rebalance.
    pub fn sync(&mut self, now: Now, ticket: Ticket, sync: Sync, out: &mut Out) {
        if let Err(error) = self.validate_sync(&sync) {
            return out.answers.push((ticket, refuse_sync(error)));
        }
        let id = sync.identity.member.clone();
        match self.state {
            ClassicGroupState::Empty => {
                out.answers.push((ticket, refuse_sync(ErrorCode::UnknownMemberId)))
            }
            ClassicGroupState::PreparingRebalance => {
                out.answers.push((ticket, refuse_sync(ErrorCode::RebalanceInProgress)));
            }
            ClassicGroupState::Stable => {
                self.has_synced(&id);
                let assignment = self.members.get(&id).map(|member| member.assignment.clone());
                out.answers.push((ticket, self.synced(assignment.unwrap_or_default())));
            }
            ClassicGroupState::CompletingRebalance => {
                self.has_synced(&id);
                if let Some(stale) =
                    self.members.get_mut(&id).and_then(|member| member.syncing.replace(ticket))
                {
                    out.answers.push((stale, refuse_sync(ErrorCode::UnknownMemberId)));
                }
                if self.leader.as_ref() == Some(&id) {
                    self.assign(now, sync.assignments, out);
                }
            }
        }
    }

    fn validate_sync(&self, sync: &Sync) -> Result<(), ErrorCode> {
        let identity = &sync.identity;
        self.validate(&identity.member, identity.instance.as_ref())?;
        if identity.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs = |asked: &Option<Arc<str>>, actual: &Option<Arc<str>>| {
            asked.is_some() && asked != actual
        };
        if differs(&sync.protocol_type, &self.protocol_type)
            || differs(&sync.protocol, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Stores the leader's assignment. Members without one get an empty one; unknown members are
    /// ignored.
    fn assign(&mut self, now: Now, assignments: Vec<(Arc<str>, Bytes)>, out: &mut Out) {
        let mut assignments: HashMap<Arc<str>, Bytes> = assignments.into_iter().collect();
        for member in self.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        self.assigned_at = now.next_offset;
        out.records.push(self.record());
        self.answer_syncs(now, ErrorCode::None, out);
        self.enter(ClassicGroupState::Stable, now);
    }

    /// Answers the members that wait for an assignment.
    pub(super) fn answer_syncs(&mut self, now: Now, error: ErrorCode, out: &mut Out) {
        let (protocol_type, protocol) = (self.protocol_type.clone(), self.protocol.clone());
        for member in self.members.values_mut() {
            if !error.is_ok() {
                member.assignment = Bytes::new();
            }
            let Some(ticket) = member.syncing.take() else { continue };
            member.deadline = now.monotonic + member.session_timeout;
            let answer = if error.is_ok() {
                Answer::Sync(Synced {
                    error,
                    protocol_type: protocol_type.clone(),
                    protocol: protocol.clone(),
                    assignment: member.assignment.clone(),
                })
            } else {
                refuse_sync(error)
            };
            out.answers.push((ticket, answer));
        }
    }

    fn has_synced(&mut self, member: &Arc<str>) {
        self.pending_sync.remove(member);
        if self.pending_sync.is_empty() {
            self.sync_deadline = None;
        }
    }
}
