//! Writes the offsets of an export's groups.

use super::Export;
use super::topics::Topics;
use crate::Failure;
use crate::client::groups::committed_by_each;
use crate::folder::OFFSETS;
use crate::groups::offsets_file;
use crate::records::range::Offsets;
use crate::types::{SortedMap, TopicPartition};

/// By group.
pub type GroupOffsets = SortedMap<String, Offsets>;

impl Export<'_> {
    pub(super) fn offsets(&mut self, topics: &Topics) -> Result<GroupOffsets, Failure> {
        let named = &self.options.group;
        let mut all = GroupOffsets::new();
        if !self.options.groups && named.is_empty() {
            return Ok(all);
        }
        let mut groups = self.client.groups(&[], &[])?;
        // The listing waits until a broker that has just died is fenced, and then lacks its groups.
        if self.options.groups && (topics.hides_groups || self.hides_groups_now(topics)?) {
            self.gap("all groups", &"a partition of __consumer_offsets has no leader.");
        }
        groups.retain(|it| named.is_empty() || named.iter().any(|name| **name == *it.group_id));
        for name in named.iter().filter(|name| groups.iter().all(|it| ***name != *it.group_id)) {
            self.gap(
                &format!("the group {name}"),
                &"it does not exist, or you may not describe it.",
            );
        }
        let mut names = Vec::new();
        for group in &groups {
            let name = &*group.group_id;
            if group.group_type.eq_ignore_ascii_case("share") {
                self.warn(&format!("{name} is left out, since it is a share group"));
            } else {
                names.push(name);
            }
        }
        self.progress.show(format_args!("Reading the offsets of {} groups", names.len()));
        for (committed, name) in committed_by_each(&mut self.client, &names).into_iter().zip(names)
        {
            match committed {
                Ok(found) => {
                    let exists = |it: &TopicPartition| {
                        topics
                            .partitions
                            .get(&*it.topic)
                            .is_some_and(|count| (it.partition as usize) < *count)
                    };
                    let offsets: Offsets = found
                        .into_iter()
                        .filter(|it| exists(&it.0))
                        .map(|(at, it)| (at, it.offset))
                        .collect();
                    all.extend((!offsets.is_empty()).then(|| (name.to_owned(), offsets)));
                }
                Err(error) => self.unless_refused(&format!("the offsets of {name}"), error)?,
            }
        }
        let rows = all.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(|(at, offset)| {
                [group.clone(), at.topic.to_string(), at.partition.to_string(), offset.to_string()]
            })
        });
        let mut text = Vec::new();
        offsets_file::export(rows, false, &mut text)?;
        self.files.write(OFFSETS, &text)?;
        Ok(all)
    }
}
