//! Records when topics and groups were deleted.
//!
//! Findings, notices and samples know them only by name, and a page must not show the past of one as
//! that of the next. Reports keep that past, because a test may clean up before it asks.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::recent::cut;
use ottla_metadata::cluster::Topic;
use ottla_security::acl::ResourceType;
use ottla_system::sys::hash::HashSet;
use ottla_types::Timestamp;

use super::budget::{IN_USE, Keep, Weigh};
use super::samples::{Key, Measure};
use super::table::Table;
use super::{Finding, Recorder};

/// The last deletion of each name.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    topics: Table<Arc<str>, Deletion>,
    groups: Table<Arc<str>, Deletion>,
}

#[derive(Clone, Copy, Debug)]
struct Deletion {
    wall: Timestamp,
    monotonic: Duration,
    /// When a topic has taken the name again.
    replaced: Option<Timestamp>,
}

impl Weigh for Deletion {
    fn weigh(&self) -> usize {
        0
    }
}

impl Deletions {
    pub fn retain(&mut self, keep: Keep<'_>) {
        for table in [&mut self.topics, &mut self.groups] {
            table.retain(&mut |used, bytes| keep(used + IN_USE, bytes));
        }
    }

    fn get(&self, kind: ResourceType, name: &str) -> Option<&Deletion> {
        match kind {
            ResourceType::Topic => self.topics.get(name),
            ResourceType::Group => self.groups.get(cut(name)),
            _ => None,
        }
    }
}

impl Recorder {
    fn add_deletion(&self, table: &mut Table<Arc<str>, Deletion>, name: &str) {
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let now = Deletion { wall, monotonic, replaced: None };
        let index = table.find_or_add(name, &self.budget, || (name.into(), now));
        table.update(index, monotonic, &self.budget, |deletion| *deletion = now);
    }

    /// Records that a group was deleted just now.
    pub fn add_deleted_group(&self, name: &str) {
        self.add_deletion(&mut self.deletions.lock().groups, cut(name));
    }

    /// Records that topics were deleted just now, and then that others were created.
    pub fn change_topics(&self, deleted: &[Arc<Topic>], created: &[Arc<Topic>]) {
        let deleted = HashSet::from_iter(deleted.iter().map(|it| &*it.name));
        if !deleted.is_empty() {
            self.discard_unsampled_writes(|topic| deleted.contains(topic));
        }
        let mut deletions = self.deletions.lock();
        let topics = &mut deletions.topics;
        deleted.iter().for_each(|name| self.add_deletion(topics, name));
        for topic in created {
            if let Some(deletion) = topics.get_mut(&*topic.name) {
                deletion.replaced = Some(self.clock.wall());
            }
        }
        drop(deletions);
        self.make_room();
    }

    /// Returns when a group with this name was last deleted.
    pub fn group_deleted_at(&self, name: &str) -> Option<Timestamp> {
        self.deletions.lock().get(ResourceType::Group, name).map(|it| it.wall)
    }

    /// Returns true if the topic or the group of a value was deleted at this monotonic time or later.
    pub fn is_deleted_since(&self, (measure, topic, name): &Key, time: Duration) -> bool {
        let deletions = self.deletions.lock();
        let is_deleted =
            |kind, name: &str| deletions.get(kind, name).is_some_and(|it| it.monotonic >= time);
        is_deleted(ResourceType::Topic, topic)
            || *measure >= Measure::Reads && is_deleted(ResourceType::Group, name)
    }

    /// Returns true if a finding is not about the topics and groups that have its names now.
    pub fn is_of_predecessor(&self, finding: &Finding, is_refusal: bool) -> bool {
        let deletions = self.deletions.lock();
        let mut all =
            finding.resources.iter().filter_map(|(kind, name)| deletions.get(*kind, name));
        // A hint about the creation of a topic can be given before that topic exists.
        all.any(|it| it.replaced.filter(|_| is_refusal).unwrap_or(it.wall) >= finding.time)
    }
}
