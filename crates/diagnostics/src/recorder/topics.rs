//! Records which topics were created automatically or deleted, and when.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::is_internal_topic;
use ottla_types::Timestamp;

use super::Recorder;
use super::budget::Weigh;

impl Weigh for Timestamp {
    fn weigh(&self) -> usize {
        0
    }
}

/// When a topic of some name was last deleted, by both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    pub wall: Timestamp,
    pub monotonic: Duration,
}

impl Weigh for Deletion {
    fn weigh(&self) -> usize {
        0
    }
}

impl Recorder {
    /// Records that a topic was deleted just now, so that a page does not show its past as that of the
    /// next topic with its name. Reports keep that past, because a test may clean up before it asks.
    pub fn add_deleted(&self, topic: &Arc<str>) {
        let now = Deletion { wall: self.clock.wall(), monotonic: self.clock.monotonic() };
        let mut topics = self.deleted.lock();
        let index = topics.find_or_add(topic, &self.budget, || (Arc::clone(topic), now));
        topics.update(index, now.monotonic, &self.budget, |deletion| *deletion = now);
        drop(topics);
        self.make_room();
    }

    /// Returns the last deletion of a topic with this name.
    pub fn deletion_of(&self, topic: &str) -> Option<Deletion> {
        self.deleted.lock().get(topic).copied()
    }

    /// Returns true if a topic with this name was deleted at this monotonic time or later.
    pub fn is_deleted_since(&self, topic: &str, time: Duration) -> bool {
        self.deletion_of(topic).is_some_and(|it| it.monotonic >= time)
    }

    /// Records that a topic was created automatically just now. Internal topics are ignored.
    pub fn add_auto_created(&self, topic: &str) {
        if is_internal_topic(topic) {
            return;
        }
        let now = self.clock.wall();
        let mut topics = self.auto_created.lock();
        let index = topics.find_or_add(topic, &self.budget, || (topic.into(), now));
        topics.update(index, self.clock.monotonic(), &self.budget, |time| *time = now);
    }

    /// Returns the topics that were created automatically at `since` or later, with their creation
    /// times.
    pub fn auto_created(&self, since: Timestamp) -> Vec<(Arc<str>, Timestamp)> {
        let topics = self.auto_created.lock();
        let all = topics.iter().map(|(topic, _, time)| (Arc::clone(topic), *time));
        all.filter(|(_, time)| *time >= since).collect()
    }
}
