//! The number of bytes between two offsets near the end of a log. `[P]`
//!
//! A waiting fetch counts the bytes that become readable. That happens when the high watermark or
//! the last stable offset advances, which can be long after the append. So the leader remembers the
//! end of each batch until both have passed it. In a partition with one replica and no transactions
//! this happens at once, and nothing is remembered.

use std::collections::VecDeque;

use ottla_types::Offset;

/// Maximum number of batches. Above it neighbours are merged, whose bytes then count when the end
/// of the last one is reached.
const LIMIT: usize = 4096;

/// The ends of appended batches that not all readers can read yet.
#[derive(Debug, Default)]
pub struct ByteMarks {
    /// End offset of a batch, and total bytes up to it.
    marks: VecDeque<(Offset, u64)>,
    /// Total bytes up to the last mark that was removed.
    passed: u64,
    appended: u64,
}

impl ByteMarks {
    /// Adds an append of `bytes` after which the log ends at `end`.
    pub fn appended(&mut self, end: Offset, bytes: usize) {
        self.appended += bytes as u64;
        if self.marks.len() >= LIMIT {
            self.marks.pop_back();
        }
        self.marks.push_back((end, self.appended));
    }

    /// Total bytes up to `offset`. Only differences between two such values have a meaning.
    pub fn up_to(&self, offset: Offset) -> u64 {
        let below = self.marks.partition_point(|(end, _)| *end <= offset);
        match below.checked_sub(1).and_then(|last| self.marks.get(last)) {
            Some((_, bytes)) => *bytes,
            None => self.passed,
        }
    }

    /// Removes the marks that all readers have passed.
    pub fn passed(&mut self, offset: Offset) {
        while self.marks.front().is_some_and(|(end, _)| *end <= offset) {
            if let Some((_, bytes)) = self.marks.pop_front() {
                self.passed = bytes;
            }
        }
    }

    /// Removes all marks, after a truncation or a change of leader.
    pub fn clear(&mut self) {
        self.marks.clear();
        self.passed = self.appended;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_between_offsets() {
        let mut marks = ByteMarks::default();
        marks.appended(Offset(10), 100);
        marks.appended(Offset(15), 50);
        marks.appended(Offset(30), 7);
        assert_eq!(marks.up_to(Offset(15)) - marks.up_to(Offset(10)), 50);
        assert_eq!(marks.up_to(Offset(29)), 150, "inside the last batch");
        marks.passed(Offset(15));
        assert_eq!(marks.marks.len(), 1);
        assert_eq!(marks.up_to(Offset(30)) - marks.up_to(Offset(15)), 7);
        marks.clear();
        assert_eq!(marks.up_to(Offset(99)), 157);
    }

    #[test]
    fn memory_is_limited_and_sums_are_exact() {
        let mut marks = ByteMarks::default();
        for end in 1..=10_000 {
            marks.appended(Offset(end), 1);
        }
        assert_eq!(marks.marks.len(), LIMIT);
        assert_eq!(marks.up_to(Offset(10_000)), 10_000);
    }
}
