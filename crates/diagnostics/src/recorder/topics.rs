//! Records which topics were created automatically, and when.

use std::sync::Arc;

use ottla_metadata::cluster::is_internal_topic;
use ottla_types::Timestamp;

use super::Recorder;
use super::budget::Weigh;

impl Weigh for Timestamp {
    fn weigh(&self) -> usize {
        0
    }
}

impl Recorder {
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
