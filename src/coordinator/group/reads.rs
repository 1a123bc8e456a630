//! DescribeGroups and ListGroups. `[P]`
//!
//! Assignments and the existence of groups are shown as they are at the high watermark.
//! Members and the phase of a rebalance are not replicated, and are shown as they are now.

use std::sync::Arc;

use bytes::Bytes;

use super::classic::ClassicGroupState;
use super::command::{DescribedMember, Description, Listing};
use super::{GroupMachine, Slot};

impl GroupMachine {
    pub(super) fn describe(&self, id: &Arc<str>) -> Option<Description> {
        if self.existence.is_changed(id) {
            // Only empty groups are deleted.
            return self.existence.committed(id, None).map(|protocol_type| Description {
                state: ClassicGroupState::Empty.name(),
                protocol_type: protocol_type.clone(),
                protocol: Arc::default(),
                members: Vec::new(),
            });
        }
        let slot = self.groups.get(id).filter(|slot| slot.is_logged)?;
        let (group, state) = (&slot.group, self.visible_state(slot));
        let is_stable = state == ClassicGroupState::Stable;
        let is_assigned = self.existence.is_committed(slot.assigned_at);
        let protocol = group.protocol.clone().filter(|_| is_stable).unwrap_or_default();
        let members = group.members().map(|member| DescribedMember {
            member: member.id.clone(),
            instance: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: if is_stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: if is_assigned { member.assignment.clone() } else { Bytes::new() },
        });
        Some(Description {
            state: state.name(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            members: members.collect(),
            protocol,
        })
    }

    pub(super) fn list(&self) -> Vec<Listing> {
        let is_unchanged =
            |slot: &&Slot| slot.is_logged && !self.existence.is_changed(&slot.group.id);
        let unchanged = self.groups.values().filter(is_unchanged).map(|slot| Listing {
            group: slot.group.id.clone(),
            protocol_type: slot.group.protocol_type.clone().unwrap_or_default(),
            state: self.visible_state(slot).name(),
        });
        let changed = self.existence.changed_from(Arc::default());
        let being_deleted = changed.filter_map(|(group, protocol_type)| {
            let state = ClassicGroupState::Empty.name();
            Some(Listing { group: group.clone(), protocol_type: protocol_type?.clone(), state })
        });
        let mut groups: Vec<Listing> = unchanged.chain(being_deleted).collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        groups
    }

    /// Members get their assignments when these are committed, which ends the rebalance.
    fn visible_state(&self, slot: &Slot) -> ClassicGroupState {
        match slot.group.state() {
            ClassicGroupState::Stable if !self.existence.is_committed(slot.assigned_at) => {
                ClassicGroupState::CompletingRebalance
            }
            state => state,
        }
    }
}
