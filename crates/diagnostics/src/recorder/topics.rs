//! The topics that were created automatically.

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
    pub fn add_auto_created(&self, topic: &str) {
        if is_internal_topic(topic) {
            return;
        }
        let (now, mut topics) = (self.clock.wall(), self.auto_created.lock());
        let index = topics.find_or_add(topic, &self.budget, || (topic.into(), now));
        topics.update(index, self.clock.monotonic(), &self.budget, |time| *time = now);
    }

    /// Those that were created at that time or later, with their times.
    pub fn auto_created(&self, since: Timestamp) -> Vec<(Arc<str>, Timestamp)> {
        let topics = self.auto_created.lock();
        let all = topics.iter().map(|(topic, _, time)| (Arc::clone(topic), *time));
        all.filter(|(_, time)| *time >= since).collect()
    }
}
