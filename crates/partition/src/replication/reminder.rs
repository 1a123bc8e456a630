//! Paces a log line about partitions that are stuck: one line for all, of bounded length. `[P]`

use std::time::Duration;

/// A shorter wait is not worth a line.
const FIRST_DELAY: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of partitions in a line.
const MAX_LISTED: usize = 10;

/// When the next line is due, and where its list begins.
#[derive(Debug, Default)]
pub struct Reminder {
    /// `None` while nothing is stuck.
    due: Option<Duration>,
    first: usize,
}

impl Reminder {
    /// The list to log now, if any. Each continues where the last one ended, so all get their turn.
    /// Call it also when nothing is stuck.
    pub fn list_if_due<T>(
        &mut self,
        now: Duration,
        stuck: impl ExactSizeIterator<Item = T>,
        describe: impl Fn(T) -> String,
    ) -> Option<String> {
        let count = stuck.len();
        if count == 0 {
            *self = Self::default();
            return None;
        }
        if now < *self.due.get_or_insert(now + FIRST_DELAY) {
            return None;
        }
        if self.first >= count || count <= MAX_LISTED {
            self.first = 0;
        }
        let mut listed: Vec<_> = stuck.skip(self.first).take(MAX_LISTED).map(describe).collect();
        if listed.len() < count {
            listed.push(format!("and {} more", count - listed.len()));
        }
        self.first += MAX_LISTED;
        self.due = Some(now + INTERVAL);
        Some(listed.join("; "))
    }
}
