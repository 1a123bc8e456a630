//! Limits the lines that clients can cause in the log. `[P]`

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

/// Maximum number of lines in a [`WINDOW`].
const MAX_LINES: usize = 20;
const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct LogLimit {
    window_end: Duration,
    /// The hashes of the lines in this window.
    logged: Vec<u64>,
    omitted: u64,
}

/// The number of lines that were left out before this one, as the end of a line.
#[derive(Debug, PartialEq, Eq)]
pub struct Omitted(u64);

impl fmt::Display for Omitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " [{count} earlier ones were not logged]"),
        }
    }
}

impl LogLimit {
    /// `None` if the window is full, or has had a line with this key.
    pub fn admit(&mut self, key: &impl Hash, now: Duration) -> Option<Omitted> {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let hash = hasher.finish();
        if now >= self.window_end {
            self.window_end = now + WINDOW;
            self.logged.clear();
        }
        if self.logged.len() >= MAX_LINES || self.logged.contains(&hash) {
            self.omitted += 1;
            return None;
        }
        self.logged.push(hash);
        Some(Omitted(std::mem::take(&mut self.omitted)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_a_few_different_lines_and_the_others_are_counted() {
        let mut limit = LogLimit::default();
        let admitted = (0..100).filter(|key| limit.admit(&(key / 2), WINDOW).is_some());
        assert_eq!(admitted.count(), MAX_LINES);
        assert_eq!(limit.admit(&0, WINDOW * 2), Some(Omitted(61)));
        assert_eq!(limit.admit(&1, WINDOW * 2), Some(Omitted(0)));
    }
}
