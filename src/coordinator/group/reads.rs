//! OffsetFetch, DescribeGroups and ListGroups. `[P]`
//!
//! Offsets, assignments and the existence of groups are shown as they are at the high watermark.
//! Members and the phase of a rebalance are not replicated, and are shown as they are now.

use std::sync::Arc;

use bytes::Bytes;

use super::classic::ClassicGroupState;
use super::command::{Answer, DescribedMember, Description, FetchedOffset, Listing, WantedOffset};
use super::records::CommittedOffset;
use super::{GroupMachine, Slot};
use crate::types::{LeaderEpoch, Offset};

/// Which records a read sees.
#[derive(Clone, Copy, Debug)]
pub enum View {
    /// Those below the high watermark.
    Committed,
    /// All; the answer must wait until they are committed.
    Latest,
}

impl GroupMachine {
    pub(super) fn fetch_offsets(
        &self,
        group: &Arc<str>,
        partitions: Option<Vec<WantedOffset>>,
        view: View,
    ) -> Answer {
        let get = |topic: &Arc<str>, partition| match view {
            View::Committed => self.offsets.get_replicated(group, topic, partition),
            View::Latest => self.offsets.get(group, topic, partition),
        };
        let found =
            |topic: &Arc<str>, partition: i32, value: Option<&CommittedOffset>| FetchedOffset {
                topic: topic.clone(),
                topic_id: value.map(|value| value.topic_id).unwrap_or_default(),
                partition,
                offset: value.map_or(Offset::NONE, |value| value.offset),
                leader_epoch: value.map_or(LeaderEpoch::NONE, |value| value.leader_epoch),
                metadata: value.map(|value| value.metadata.clone()).unwrap_or_default(),
                pending: self.offsets.is_pending(group, topic, partition),
            };
        let Some(partitions) = partitions else {
            let all = self.offsets.partitions_of(group).into_iter();
            let all = all.filter_map(|(topic, partition)| {
                get(topic, partition).map(|value| found(topic, partition, Some(value)))
            });
            return Answer::Fetched(all.collect());
        };
        let fetched = partitions.iter().map(|WantedOffset { topic, topic_id, partition }| {
            found(topic, *partition, get(topic, *partition).filter(|value| value.is_of(*topic_id)))
        });
        Answer::Fetched(fetched.collect())
    }

    /// Whether the group gets no stable offsets from a coordinator that may have been replaced. Such
    /// a coordinator cannot write, so neither a rebalance nor a transaction can succeed with it.
    pub(super) fn needs_confirmation(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|slot| !slot.group.is_empty())
            || self.offsets.has_transactional(group)
    }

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
