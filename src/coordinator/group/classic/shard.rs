//! Classic groups in their shard: finds or creates the group of a command or record. `[P]`

use std::sync::Arc;

use super::answers;
use crate::coordinator::group::command::{Answer, Join, Leaver, Sync};
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::{GroupMachine, Out};
use crate::protocol::ErrorCode;
use crate::protocol::messages::group_metadata_value::GroupMetadataValue;
use crate::replicated::{Decision, Now, Ticket};
use crate::types::Timestamp;

impl GroupMachine {
    pub fn join(&mut self, now: Now, ticket: Ticket, join: Join) -> Out {
        let mut out = Decision::nothing();
        let (shortest, longest) = self.config.session_timeouts;
        let refusal = if join.session_timeout < shortest || join.session_timeout > longest {
            Some(ErrorCode::InvalidSessionTimeout)
        } else if !join.member.is_empty() && !self.groups.contains_key(&join.group) {
            Some(ErrorCode::UnknownMemberId)
        } else {
            None
        };
        if let Some(error) = refusal {
            out.answers.push(answers::refuse_join(ticket, &join.member, error));
            return out;
        }
        let is_new = !self.groups.contains_key(&join.group);
        let id = join.group.clone();
        let config = self.config.classic.clone();
        let group = self.group_or_new(&id, now);
        group.join(now, ticket, join, &config, &mut out);
        if is_new {
            // A join that fails creates an empty group, too.
            out.records.push(empty_record(&id, now.wall));
        }
        self.arm(&id);
        out
    }

    pub fn sync(&mut self, now: Now, ticket: Ticket, sync: Sync) -> Out {
        let mut out = Decision::nothing();
        let id = sync.identity.group.clone();
        match self.group(&id) {
            None => out.answers.push((ticket, answers::refuse_sync(ErrorCode::UnknownMemberId))),
            Some(group) => group.sync(now, ticket, sync, &mut out),
        }
        if let Some(slot) = self.groups.get_mut(&id).filter(|_| !out.records.is_empty()) {
            slot.assigned_at = now.next_offset;
        }
        self.arm(&id);
        out
    }

    pub fn leave(&mut self, now: Now, ticket: Ticket, id: &Arc<str>, leavers: &[Leaver]) -> Out {
        let mut out = Decision::nothing();
        let config = self.config.classic.clone();
        let members = match self.group(id) {
            None => vec![ErrorCode::UnknownMemberId; leavers.len()],
            Some(group) => group.leave(now, leavers, &config, &mut out),
        };
        out.answers.push((ticket, Answer::Left(members)));
        self.arm(id);
        out
    }
}

/// The record of a group before its first generation.
fn empty_record(id: &Arc<str>, now: Timestamp) -> GroupRecord {
    let value = GroupMetadataValue {
        protocol: None,
        leader: None,
        current_state_timestamp: now.0,
        ..GroupMetadataValue::default()
    };
    GroupRecord::Group { group: id.clone(), value: Some(value) }
}
