//! Chooses the groups of an export, and writes their offsets.

use ottla_formats::folder::offset_metadata::OffsetMetadata;
use ottla_formats::folder::{OFFSET_METADATA, OFFSETS};
use ottla_formats::offsets_file;
use ottla_types::{SortedMap, SortedSet};

use super::Export;
use super::applications::{begins_with_id, is_named_like_state};
use super::records::Extents;
use super::snapshot::OffsetSnapshot;
use super::topics::Topics;
use crate::Failure;
use crate::records::range::Offsets;

/// The committed offsets of each group, by the group's name.
pub type GroupOffsets = SortedMap<String, Offsets>;

/// The groups that matter to an export.
#[derive(Default)]
pub struct Groups {
    /// The groups whose offsets are exported.
    pub taken: SortedSet<String>,
    /// The groups that are not exported, but may own a state topic, because its name begins with theirs.
    pub state_owners: Vec<String>,
    /// The groups that use the Streams rebalance protocol (KIP-1071).
    pub of_streams_type: SortedSet<String>,
}

impl Export<'_> {
    /// Lists the cluster's groups, and picks those that the options select or that may own a state topic.
    pub(super) fn groups(&mut self, topics: &Topics, extents: &Extents) -> Result<Groups, Failure> {
        let selection = self.selection;
        let mut groups = Groups::default();
        if !selection.has_groups() && !extents.keys().any(|topic| is_named_like_state(topic)) {
            return Ok(groups);
        }
        let listed = self.client.groups(&[], &[])?;
        // If a broker has just died, the listing waits until it is fenced, and then omits its groups.
        // So check again after the listing that every group has a coordinator.
        if selection.groups && (topics.hides_groups || self.hides_groups_now(topics)?) {
            self.gap("all groups", &"a partition of __consumer_offsets has no leader.");
        }
        let is_missing = |name: &&String| listed.iter().all(|it| ***name != *it.group_id);
        for name in selection.group.iter().filter(is_missing) {
            self.gap(
                &format!("the group {name}"),
                &"it does not exist, or you may not describe it.",
            );
        }
        let state = Vec::from_iter(topics.ids.keys().filter(|topic| is_named_like_state(topic)));
        for group in &listed {
            let name = group.group_id.to_string();
            let is_taken = selection.groups || selection.group.contains(&name);
            if group.group_type.eq_ignore_ascii_case("streams") {
                groups.of_streams_type.insert(name.clone());
            }
            if group.group_type.eq_ignore_ascii_case("share") {
                let text = format!("The group {name} is left out, since it is a share group.");
                if selection.group.contains(&name) {
                    self.add_gap(&text);
                } else if is_taken {
                    self.tell(&text);
                }
            } else if is_taken {
                groups.taken.insert(name);
            } else if state.iter().any(|topic| begins_with_id(topic, &name)) {
                groups.state_owners.push(name);
            }
        }
        Ok(groups)
    }

    /// Writes `offsets.csv`, and `offset-metadata.jsonl` if any exported offset has metadata.
    pub(super) fn write_offsets(&mut self, snapshot: &OffsetSnapshot) -> Result<(), Failure> {
        if !self.selection.has_groups() {
            return Ok(());
        }
        let rows = snapshot.offsets.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(|(at, offset)| {
                [group.clone(), at.topic.to_string(), at.partition.to_string(), offset.to_string()]
            })
        });
        let mut text = Vec::new();
        offsets_file::export(rows, false, &mut text)?;
        self.files.write(OFFSETS, &text)?;
        let taken = snapshot.metadata.iter().filter(|it| snapshot.offsets.contains_key(&it.group));
        let lines = String::from_iter(taken.map(OffsetMetadata::to_line));
        if lines.is_empty() { Ok(()) } else { self.files.write(OFFSET_METADATA, lines.as_bytes()) }
    }
}
