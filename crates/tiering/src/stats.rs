//! What the metrics of tiered storage count.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Calls of one kind since the start.
#[derive(Debug, Default)]
pub struct CallCounter {
    pub requests: AtomicU64,
    pub errors: AtomicU64,
    /// Of those that have succeeded.
    pub bytes: AtomicU64,
}

impl CallCounter {
    fn count(&self, bytes: Option<u64>) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        match bytes {
            Some(bytes) => self.bytes.fetch_add(bytes, Ordering::Relaxed),
            None => self.errors.fetch_add(1, Ordering::Relaxed),
        };
    }
}

/// The use of the store by the partitions of one topic.
#[derive(Debug, Default)]
pub struct TopicStats {
    pub copy: CallCounter,
    pub fetch: CallCounter,
    pub delete: CallCounter,
    /// Followers that have continued after a remote segment.
    pub restore: CallCounter,
    /// Those of all topics, which do not fall when one is deleted.
    pub total: Option<Arc<Self>>,
}

impl TopicStats {
    /// Counts a call with its bytes, or with `None` one that has failed.
    pub fn count(&self, kind: fn(&Self) -> &CallCounter, bytes: Option<u64>) {
        kind(self).count(bytes);
        self.total.iter().for_each(|total| kind(total).count(bytes));
    }
}
