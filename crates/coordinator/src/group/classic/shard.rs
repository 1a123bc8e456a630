//! Classic groups in their shard: finds or creates the group of a command or record. `[P]`

use std::sync::Arc;

use ottla_groups::Kind;
use ottla_metadata::replicated::{Decision, Now, Ticket};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::group_metadata_value::GroupMetadataValue;
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, Timestamp};

use super::{ClassicGroup, ClassicGroupState, answers};
use crate::group::command::{Answer, Identity, Join, Leaver, Listing, Sync};
use crate::group::kind::Group;
use crate::group::records::GroupRecord;
use crate::group::{GroupMachine, Out, Slot};

/// The last record of each classic group, with its offset, while the shard loads.
///
/// Membership is kept in memory, and the log only has the state at the end of each rebalance. So
/// records create groups once, when loading is complete, and do not change them later.
#[derive(Clone, Debug, Default)]
pub struct LoadingGroups(HashMap<Arc<str>, (Offset, GroupMetadataValue)>);

impl LoadingGroups {
    pub fn replay(&mut self, offset: Offset, id: &Arc<str>, value: Option<&GroupMetadataValue>) {
        match value {
            Some(value) => drop(self.0.insert(id.clone(), (offset, value.clone()))),
            None => drop(self.0.remove(id)),
        }
    }

    /// The group, if it exists. Offsets alone make a classic group, too.
    pub fn listing(&self, id: &Arc<str>, has_offsets: bool) -> Option<Listing> {
        let value = self.0.get(id).map(|(_, value)| value);
        let members = value.map_or(0, |value| value.members.len());
        let state = if members == 0 { ClassicGroupState::Empty } else { ClassicGroupState::Stable };
        (value.is_some() || has_offsets).then(|| Listing {
            group: id.clone(),
            kind: Kind::Classic,
            group_type: Kind::Classic.name(),
            protocol_type: value.map_or_default(|value| Arc::from(&value.protocol_type)),
            state: state.name(),
            members,
        })
    }
}

impl GroupMachine {
    /// Creates the groups from their records, and starts the sessions of their members.
    pub fn load_classic_groups(&mut self, now: Now) {
        for (id, (offset, value)) in self.loading.take().unwrap_or_default().0 {
            let mut group = ClassicGroup::load(id.clone(), offset, &value, now);
            if value.leader.is_none() && !value.members.is_empty() {
                group.rebalance_after_downgrade(
                    now,
                    &self.config.classic,
                    &mut Decision::nothing(),
                );
            }
            self.groups.insert(id.clone(), Slot::new(Group::Classic(group), now.next_offset));
            self.arm(&id);
        }
    }

    pub fn classic(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        match self.group(id)? {
            Group::Classic(group) => Some(group),
            Group::Modern(_) => None,
        }
    }

    /// Whether the id is that of a consumer group with members, which serves classic requests, too.
    fn is_served_by_consumer_group(&mut self, id: &str) -> bool {
        self.modern(id).is_some_and(|group| group.kind == Kind::Consumer && !group.rules.is_empty())
    }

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
        if self.is_served_by_consumer_group(&join.group) {
            return self.join_consumer_group(now, ticket, join);
        }
        let is_new = !self.groups.contains_key(&join.group);
        let id = join.group.clone();
        let config = self.config.classic.clone();
        let Group::Classic(group) = self.group_or_new(&id, now) else {
            return self.take_over(now, ticket, join);
        };
        group.join(now, ticket, join, &config, &mut out);
        if is_new {
            // A join that fails creates an empty group, too.
            out.records.push(empty_record(&id, now.wall));
        }
        self.arm(&id);
        out
    }

    /// A join to a group of another kind, which it replaces if that is empty and no share group.
    fn take_over(&mut self, now: Now, ticket: Ticket, join: Join) -> Out {
        let id = join.group.clone();
        let refuse = |member, error| {
            let (ticket, answer) = answers::refuse_join(ticket, member, error);
            Decision::answer(ticket, answer)
        };
        let Some(old) = self.modern(&id).filter(|it| it.kind != Kind::Share && it.rules.is_empty())
        else {
            return refuse("", ErrorCode::InconsistentGroupProtocol);
        };
        if !join.member.is_empty() {
            return refuse(&join.member, ErrorCode::UnknownMemberId);
        }
        let mut out = old.yield_to_classic(&id);
        out.records.push(empty_record(&id, now.wall));
        let mut group = ClassicGroup::new(id.clone(), now.wall);
        group.join(now, ticket, join, &self.config.classic, &mut out);
        self.staged = Some((id, Group::Classic(group)));
        out
    }

    pub fn sync(&mut self, now: Now, ticket: Ticket, sync: Sync) -> Out {
        if self.is_served_by_consumer_group(&sync.identity.group) {
            return self.sync_consumer_group(now, ticket, sync);
        }
        let mut out = Decision::nothing();
        let id = sync.identity.group.clone();
        match self.classic(&id) {
            None => out.answers.push((ticket, answers::refuse_sync(ErrorCode::UnknownMemberId))),
            Some(group) => group.sync(now, ticket, sync, &mut out),
        }
        if !out.records.is_empty() {
            self.environment.count_rebalance(Kind::Classic);
        }
        self.arm(&id);
        out
    }

    pub fn heartbeat(&mut self, now: Now, ticket: Ticket, who: &Identity) -> Out {
        let error = match self.group(&who.group) {
            Some(Group::Classic(group)) => {
                group.heartbeat(now, &who.member, who.instance.as_ref(), who.generation)
            }
            Some(Group::Modern(group)) if group.kind == Kind::Consumer => {
                return self.heartbeat_consumer_group(now, ticket, who);
            }
            _ => ErrorCode::UnknownMemberId,
        };
        Decision::answer(ticket, Answer::Done(error))
    }

    pub fn leave(&mut self, now: Now, ticket: Ticket, id: &Arc<str>, leavers: &[Leaver]) -> Out {
        if self.is_served_by_consumer_group(id) {
            return self.leave_consumer_group(now, ticket, id, leavers);
        }
        let mut out = Decision::nothing();
        let config = self.config.classic.clone();
        let members = match self.classic(id) {
            None => vec![ErrorCode::UnknownMemberId; leavers.len()],
            Some(group) => group.leave(now, leavers, &config, &mut out),
        };
        out.answers.push((ticket, Answer::Left(members)));
        self.arm(id);
        out
    }

    /// The record of a group could not be appended, but the group has changed in memory already.
    pub fn classic_not_written(
        &mut self,
        now: Now,
        id: &Arc<str>,
        error: ErrorCode,
        out: &mut Out,
    ) {
        let config = self.config.classic.clone();
        let Some(group) = self.classic(id) else { return };
        group.not_written(now, error, &config, out);
        if group.generation == 0 {
            // The group does not exist yet.
            self.forget(id);
        }
        self.arm(id);
    }
}

/// The record of a group before its first generation.
pub fn empty_record(id: &Arc<str>, now: Timestamp) -> GroupRecord {
    let value = GroupMetadataValue {
        protocol: None,
        leader: None,
        current_state_timestamp: now.0,
        ..GroupMetadataValue::default()
    };
    GroupRecord::Group { group: id.clone(), value: Some(value) }
}
