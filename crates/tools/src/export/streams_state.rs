//! Leaves out the state topics and the group of each Kafka Streams application that an export cannot take
//! completely. `applications.rs` explains why a part of them is worse than none.

use ottla_client::sample::Sample;
use ottla_types::TopicPartition;

use super::applications::{Applications, MissingData, is_named_like_state};
use super::copy::{Copies, PartitionCopy};
use super::plan::Extent;
use super::records::Extents;
use super::snapshot::OffsetSnapshot;
use super::topics::Topics;
use super::{Export, listed};
use crate::records::range::Offsets;

impl Export<'_> {
    /// Decides from the options alone, before anything is copied, which applications to leave out. Returns
    /// the applications whose group and state topics are all selected.
    pub(super) fn choose_applications(
        &mut self,
        mut all: Applications,
        topics: &Topics,
        extents: &mut Extents,
        sample: &mut Sample,
    ) -> Applications {
        let is_owned = |topic: &String| all.values().any(|state| state.contains(topic));
        let has_records = |topic: &String| {
            let mut logs = topics.partitions_of(topic).filter_map(|name| sample.logs.get(&name));
            logs.any(|log| log.as_ref().is_ok_and(|it| it.start < it.end))
        };
        // The name of a state topic has an application's id and a store's name before its ending.
        let may_be_state =
            |topic: &String| is_named_like_state(topic) && topic.matches('-').count() > 1;
        let unowned = extents.keys().filter(|it| {
            may_be_state(it) && !is_owned(it) && !self.selection.names_topic(it) && has_records(it)
        });
        let unowned = Vec::from_iter(unowned.cloned());
        if !unowned.is_empty() {
            self.add_gap(&format!(
                "These topics are named like the state of Kafka Streams, but you can describe no group \
                 of such an application, so it would count its input twice: {}. Leave them out with \
                 --exclude. If they are ordinary topics, name each with --topic or --all-records-of.",
                listed(&unowned)
            ));
        }
        all.retain(|group, state| {
            let offsets = sample.groups.get(group).and_then(|it| it.as_ref().ok());
            let has_input = offsets.is_some_and(|it| {
                it.offsets.keys().any(|partition| extents.contains_key(&*partition.topic))
            });
            let taken = state.iter().filter(|topic| extents.contains_key(*topic)).count();
            let is_complete = offsets.is_some() && taken == state.len();
            // If none of its records are exported, the application starts from scratch in any case.
            if is_complete || taken == 0 && !has_input {
                return is_complete;
            }
            let missing = MissingData {
                group: !sample.groups.contains_key(group),
                topics: state
                    .iter()
                    .any(|it| !topics.partitions.contains_key(it) && !topics.excluded.contains(it)),
                excluded: state.iter().any(|topic| topics.excluded.contains(topic)),
                records: state.iter().any(|it| !matches!(extents.get(it), Some(Extent::All))),
                lost: offsets.is_none(),
            };
            // A user who names the group but selects none of its state topics wants only the offsets.
            let is_group_alone = self.selection.group.contains(group)
                && state.iter().all(|it| !topics.partitions.contains_key(it));
            if self.leaves_out(group, is_group_alone || self.names_any(state), missing) {
                extents.retain(|topic, _| !state.contains(topic));
                // Keep a group that could not be read, so that it is reported as a gap.
                sample.groups.retain(|name, it| name != group || it.is_err());
            }
            false
        });
        all
    }

    /// Leaves out the applications whose state turned out to be incomplete. Whether `--last` has cut a
    /// changelog is known only after copying, because markers and compaction leave gaps in the offsets.
    pub(super) fn drop_partial_state(
        &mut self,
        snapshot: &mut OffsetSnapshot,
        copies: &mut Copies,
    ) {
        for (group, state) in &snapshot.applications {
            let offsets = snapshot.offsets.get(group);
            let needed = |name: &TopicPartition| Some(first_needed(offsets, name));
            let parts = || state.iter().map(|topic| &copies[topic]);
            let missing = MissingData {
                records: parts().any(|copy| copy.skips_records(&needed)),
                lost: parts().any(|copy| copy.has_lost_state || copy.failure.is_some()),
                ..MissingData::default()
            };
            let is_held_back = |it: &PartitionCopy| {
                it.plan.late.is_none() && it.plan.log.end < it.plan.log.high_watermark
            };
            if missing == MissingData::default() {
                let is_unsure = parts().flat_map(|copy| &copy.partitions).any(is_held_back);
                if is_unsure && !snapshot.busy_groups.contains(group) {
                    snapshot.busy_groups.push(group.clone());
                }
            } else if self.leaves_out(group, self.names_any(state), missing) {
                snapshot.offsets.remove(group);
                for (topic, copy) in copies.iter_mut() {
                    if state.contains(topic) {
                        copy.discard();
                    }
                }
            }
        }
    }

    /// Returns true if an option names one of these topics exactly, and not just by a pattern.
    fn names_any(&self, state: &[String]) -> bool {
        state.iter().any(|topic| self.selection.names_topic(topic))
    }

    /// Tells the user what is missing of an application. Returns true if its state is left out, and false if
    /// it is exported anyway because the user asked for it by name. It is a gap if an option names any part.
    fn leaves_out(&mut self, group: &str, is_asked_for: bool, missing: MissingData) -> bool {
        let advice = missing.advice(group);
        let left_out = format!(
            "The state and the offsets of the application {group} are left out, so it computes its \
             state again from the exported input. {advice}."
        );
        if is_asked_for {
            self.add_gap(&format!(
                "The application {group} would compute wrong results, since the export has only a part \
                 of its state and offsets. {advice}."
            ));
        } else if self.selection.group.iter().any(|name| name == group) {
            self.add_gap(&left_out);
        } else {
            self.tell(&left_out);
        }
        !is_asked_for
    }
}

/// Returns the first offset of a state partition that the application needs. That is the committed offset
/// in a repartition topic, and 0 in a changelog, which has no committed offset.
pub fn first_needed(offsets: Option<&Offsets>, name: &TopicPartition) -> i64 {
    offsets.and_then(|it| it.get(name)).copied().unwrap_or(0)
}
