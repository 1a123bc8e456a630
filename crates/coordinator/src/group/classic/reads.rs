//! Classic groups in DescribeGroups and ListGroups. `[P]`
//!
//! Assignments and the existence of groups are shown as they are at the high watermark.
//! Members and the phase of a rebalance are not replicated, and are shown as they are now.

use std::sync::Arc;

use bytes::Bytes;
use ottla_groups::Kind;
use ottla_metadata::replicated::{Decision, Ticket};
use ottla_types::Offset;

use super::command::{DescribedMember, Description};
use super::{ClassicGroup, ClassicGroupState};
use crate::group::command::Answer;
use crate::group::kind::Group;
use crate::group::{GroupMachine, Out};

impl GroupMachine {
    pub fn describe_classic(&self, ticket: Ticket, id: &Arc<str>) -> Out {
        let committed = self.committed_listing(id).filter(|listing| listing.kind == Kind::Classic);
        let Some(listing) = committed else {
            return Decision::read(ticket, Answer::Described(None));
        };
        let description = match self.groups.get(id).map(|slot| &slot.group) {
            // The members are no longer known as they were, so this waits for the upgrade.
            Some(Group::Modern(_)) => return Decision::answer(ticket, Answer::Described(None)),
            Some(Group::Classic(group)) if !self.listings.is_changed(id) => {
                group.describe(self.listings.high_watermark())
            }
            // Only empty groups are deleted.
            _ => Description {
                state: ClassicGroupState::Empty.name(),
                protocol_type: listing.protocol_type,
                protocol: Arc::default(),
                members: Vec::new(),
            },
        };
        Decision::read(ticket, Answer::Described(Some(description)))
    }
}

impl ClassicGroup {
    fn describe(&self, high_watermark: Offset) -> Description {
        let state = self.visible_state(high_watermark);
        let is_stable = state == ClassicGroupState::Stable;
        let is_assigned = self.assigned_at < high_watermark;
        let protocol = self.protocol.clone().filter(|_| is_stable).unwrap_or_default();
        let members = self.members.values().map(|member| DescribedMember {
            member: member.id.clone(),
            instance: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: if is_stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: if is_assigned { member.assignment.clone() } else { Bytes::new() },
        });
        Description {
            state: state.name(),
            protocol_type: self.protocol_type(),
            members: members.collect(),
            protocol,
        }
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Empty for a group that never had a member.
    pub fn protocol_type(&self) -> Arc<str> {
        self.protocol_type.clone().unwrap_or_default()
    }

    /// Members get their assignments when these are committed, which ends the rebalance.
    pub fn visible_state(&self, high_watermark: Offset) -> ClassicGroupState {
        match self.state {
            ClassicGroupState::Stable if self.assigned_at >= high_watermark => {
                ClassicGroupState::CompletingRebalance
            }
            state => state,
        }
    }
}
