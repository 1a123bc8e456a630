//! Finds the offset at which the last N records of a partition begin, as `--last N` needs.
//!
//! Transaction markers, aborted transactions and compaction leave offsets without records, so
//! subtracting N from the end offset is not enough. The search reads backwards in windows of growing
//! size, and all partitions share its round trips.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_types::{SortedMap, TopicPartition};

use super::RangeReader;
use crate::ClientError;
use crate::leaders::Results;

/// A round of the search takes no more partitions once it may have to keep this many offsets in memory.
const MAX_KEPT_OFFSETS: i64 = 1_000_000;
/// Each window covers this many times more offsets for each missing record than the one before.
const WINDOW_GROWTH: i64 = 4;

/// A `TailSearch` holds the state of the search for the last records of one partition.
pub struct TailSearch {
    unsearched: Range<i64>,
    /// This many records have yet to be found.
    missing: u32,
    /// The next window covers this many offsets for each missing record.
    offsets_per_record: i64,
    /// This is the offset of the oldest record found so far, or the end offset if there is none.
    oldest_found: i64,
    /// These are the offsets of the newest records in the current window, at most `missing` of them.
    found_in_window: VecDeque<i64>,
    /// If this is set, only records with an earlier timestamp count.
    before_millis: Option<i64>,
}

impl TailSearch {
    /// Starts a search for the last `count` records within these offsets.
    pub fn new(offsets: Range<i64>, count: u32) -> Self {
        Self {
            oldest_found: offsets.end,
            unsearched: offsets,
            missing: count,
            offsets_per_record: 1,
            found_in_window: VecDeque::new(),
            before_millis: None,
        }
    }

    /// Counts only the records whose timestamp is before this time, if one is given.
    pub fn before(self, millis: Option<i64>) -> Self {
        Self { before_millis: millis, ..self }
    }

    /// Starts the search with a larger window, for a partition that is known to have offsets without
    /// records.
    pub fn sparse(offsets: Range<i64>, count: u32) -> Self {
        Self { offsets_per_record: WINDOW_GROWTH, ..Self::new(offsets, count) }
    }

    /// Returns the offsets to read next. The range is empty when the search is over.
    fn window(&self) -> Range<i64> {
        let Range { start, end } = self.unsearched;
        let length = self.offsets_per_record.saturating_mul(self.missing.into());
        end.saturating_sub(length).max(start)..end
    }

    fn add_record(&mut self, offset: i64) {
        if self.found_in_window.len() == self.missing as usize {
            self.found_in_window.pop_front();
        }
        self.found_in_window.push_back(offset);
    }

    fn end_window(&mut self) {
        let found = std::mem::take(&mut self.found_in_window);
        debug_assert!(found.len() <= self.missing as usize);
        self.unsearched.end = self.window().start;
        if let Some(offset) = found.front() {
            self.oldest_found = *offset;
        }
        self.missing -= found.len() as u32;
        self.offsets_per_record = self.offsets_per_record.saturating_mul(WINDOW_GROWTH);
    }
}

impl RangeReader {
    /// Runs the searches. Returns for each partition the offset at which its last records begin, or
    /// the end of the searched offsets if they have no record.
    pub fn find_tails(
        &mut self,
        mut tails: SortedMap<TopicPartition, TailSearch>,
    ) -> Result<Results<i64>, ClientError> {
        let mut results = Results::new();
        while !tails.is_empty() {
            let mut round = SortedMap::new();
            let mut kept_offsets = 0;
            while kept_offsets < MAX_KEPT_OFFSETS
                && let Some((name, tail)) = tails.pop_first()
            {
                let window = tail.window();
                if window.is_empty() {
                    results.insert(name, Ok(tail.oldest_found));
                    continue;
                }
                kept_offsets += window.end.saturating_sub(window.start).min(tail.missing.into());
                self.add(name.clone(), window);
                round.insert(name, tail);
            }
            while let Some((name, fetched)) = self.next()? {
                let Some(tail) = round.get_mut(&name) else { continue };
                let read = fetched.and_then(|mut fetched| {
                    fetched.read(|record, _| {
                        if tail.before_millis.is_none_or(|it| record.timestamp.0 < it) {
                            tail.add_record(record.offset.0);
                        }
                        Ok(true)
                    })
                });
                if let Err(error) = read {
                    self.cancel(&name);
                    round.remove(&name);
                    results.insert(name, Err(error));
                }
            }
            round.values_mut().for_each(TailSearch::end_window);
            tails.extend(round);
        }
        Ok(results)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_records_are_found_across_any_gap_in_few_windows() {
        let records = [3, 4, 9, 1_000_000, 1_000_002];
        for (count, expected) in [(0, 1_000_004), (1, 1_000_002), (3, 9), (4, 4), (9, 3)] {
            let mut tail = TailSearch::new(2..1_000_004, count);
            for _ in 0..12 {
                let window = tail.window();
                records
                    .iter()
                    .filter(|it| window.contains(*it))
                    .for_each(|it| tail.add_record(*it));
                tail.end_window();
            }
            assert_eq!((tail.oldest_found, tail.window().is_empty()), (expected, true), "{count}");
        }
    }
}
