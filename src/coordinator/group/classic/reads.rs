//! Classic groups in DescribeGroups and ListGroups. `[P]`
//!
//! Assignments and the existence of groups are shown as they are at the high watermark.
//! Members and the phase of a rebalance are not replicated, and are shown as they are now.

use std::sync::Arc;

use bytes::Bytes;

use super::command::{DescribedMember, Description};
use super::{ClassicGroup, ClassicGroupState};
use crate::coordinator::group::GroupMachine;
use crate::coordinator::group::kind::{Group, GroupType};
use crate::types::Offset;

/// The type of a classic group with this protocol type.
pub fn group_type(protocol_type: Arc<str>) -> GroupType {
    GroupType { name: "classic", protocol_type }
}

impl GroupMachine {
    pub fn describe_classic(&self, id: &Arc<str>) -> Option<Description> {
        if self.existence.is_changed(id) {
            // Only empty groups are deleted.
            return self.existence.committed(id, None).map(|group_type| Description {
                state: ClassicGroupState::Empty.name(),
                protocol_type: group_type.protocol_type.clone(),
                protocol: Arc::default(),
                members: Vec::new(),
            });
        }
        let Group::Classic(group) = &self.groups.get(id).filter(|slot| slot.is_logged)?.group;
        Some(group.describe(self.existence.high_watermark()))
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
