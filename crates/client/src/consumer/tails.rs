//! Finds where the last records of partitions begin.
//!
//! Markers, aborted transactions and compaction leave offsets without records. So all partitions are
//! read backwards together, in windows that grow.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_types::{SortedMap, TopicPartition};

use super::RangeReader;
use crate::ClientError;
use crate::leaders::Results;

/// A round takes no further partition once it may have to keep so many offsets in memory.
const MAX_KEPT_OFFSETS: i64 = 1_000_000;
const GROWTH: i64 = 4;

/// The search in one partition.
pub struct Tail {
    unsearched: Range<i64>,
    missing: u32,
    /// The offsets in the next window for each missing record.
    spread: i64,
    /// The oldest record so far, or else the end.
    first: i64,
    /// The last records of the present window.
    found: VecDeque<i64>,
}

impl Tail {
    /// The last `count` records within these offsets.
    pub fn new(offsets: Range<i64>, count: u32) -> Self {
        let first = offsets.end;
        Self { unsearched: offsets, missing: count, spread: 1, first, found: VecDeque::new() }
    }

    /// The same for a partition that is known to have offsets without records.
    pub fn sparse(offsets: Range<i64>, count: u32) -> Self {
        Self { spread: GROWTH, ..Self::new(offsets, count) }
    }

    fn window(&self) -> Range<i64> {
        let Range { start, end } = self.unsearched;
        end.saturating_sub(self.spread.saturating_mul(self.missing.into())).max(start)..end
    }

    fn note(&mut self, offset: i64) {
        if self.found.len() == self.missing as usize {
            self.found.pop_front();
        }
        self.found.push_back(offset);
    }

    fn end_window(&mut self) {
        let found = std::mem::take(&mut self.found);
        debug_assert!(found.len() <= self.missing as usize);
        self.unsearched.end = self.window().start;
        self.first = found.front().copied().unwrap_or(self.first);
        self.missing -= found.len() as u32;
        self.spread = self.spread.saturating_mul(GROWTH);
    }
}

impl RangeReader {
    /// The offset of the first record of each tail, or its end if it has none.
    pub fn find_tails(
        &mut self,
        mut tails: SortedMap<TopicPartition, Tail>,
    ) -> Result<Results<i64>, ClientError> {
        let mut results = Results::new();
        while !tails.is_empty() {
            let mut round = SortedMap::new();
            let mut kept = 0;
            while kept < MAX_KEPT_OFFSETS
                && let Some((name, tail)) = tails.pop_first()
            {
                let window = tail.window();
                if window.is_empty() {
                    results.insert(name, Ok(tail.first));
                    continue;
                }
                kept += window.end.saturating_sub(window.start).min(tail.missing.into());
                self.add(name.clone(), window);
                round.insert(name, tail);
            }
            while let Some((name, fetched)) = self.next()? {
                let Some(tail) = round.get_mut(&name) else { continue };
                let read = fetched.and_then(|mut fetched| {
                    fetched.read(|record, _| {
                        tail.note(record.offset.0);
                        Ok(true)
                    })
                });
                if let Err(error) = read {
                    self.cancel(&name);
                    round.remove(&name);
                    results.insert(name, Err(error));
                }
            }
            round.values_mut().for_each(Tail::end_window);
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
            let mut tail = Tail::new(2..1_000_004, count);
            for _ in 0..12 {
                let window = tail.window();
                records.iter().filter(|it| window.contains(*it)).for_each(|it| tail.note(*it));
                tail.end_window();
            }
            assert_eq!((tail.first, tail.window().is_empty()), (expected, true), "{count}");
        }
    }
}
