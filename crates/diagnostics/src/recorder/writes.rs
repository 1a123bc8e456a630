//! How many records were written since any time, in constant memory. `[P]`
//!
//! The broker does not know when a test begins. But tests pause between their writes, so it keeps the
//! bursts that long and recent pauses separate, and merges the others.

use ottla_types::Timestamp;

use super::budget::Weigh;

const MAX_BURSTS: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Burst {
    first: i64,
    last: i64,
    records: u64,
}

#[derive(Debug, Default)]
pub struct Writes {
    /// The oldest first.
    bursts: Vec<Burst>,
    /// The records that no chart has counted yet.
    pub(super) unsampled: u64,
}

impl Weigh for Writes {
    #[inline]
    fn weigh(&self) -> usize {
        self.bursts.capacity() * size_of::<Burst>()
    }
}

impl Writes {
    pub fn add(&mut self, Timestamp(now): Timestamp, records: u64) {
        self.unsampled += records;
        if let Some(newest) = self.bursts.last_mut().filter(|it| it.last >= now) {
            newest.records += records;
            return;
        }
        if self.bursts.len() == MAX_BURSTS {
            self.merge_two(now);
        }
        self.bursts.push(Burst { first: now, last: now, records });
    }

    /// Gives up the pause that is shortest for its age.
    fn merge_two(&mut self, now: i64) {
        let bursts = &mut self.bursts;
        let (mut index, mut highest) = (1, 0.0);
        let (mut at, all) = (1, bursts.as_slice());
        while at < all.len() {
            let pause = (all[at].first - all[at - 1].last) as f64;
            debug_assert!(pause > 0.0, "{all:?}");
            // Squared, so that many short pauses within a test do not displace the one before it.
            let age_in_pauses = (now - all[at].first) as f64 / (pause * pause);
            if age_in_pauses >= highest {
                (index, highest) = (at, age_in_pauses);
            }
            at += 1;
        }
        let later = bursts.remove(index);
        bursts[index - 1].last = later.last;
        bursts[index - 1].records += later.records;
    }

    pub fn last(&self) -> i64 {
        self.bursts.last().map_or(0, |it| it.last)
    }

    /// The least and the most records that can have been written at that time or later.
    pub fn since(&self, Timestamp(time): Timestamp) -> (u64, u64) {
        let mut least = 0;
        let mut most = 0;
        for burst in self.bursts.iter().filter(|it| it.last >= time) {
            least += if burst.first >= time { burst.records } else { 1 };
            most += burst.records;
        }
        (least, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_is_exact_after_a_pause_and_else_within_its_bounds() {
        let mut writes = Writes::default();
        for test in 0..50 {
            let start = test * 300;
            (0..100).for_each(|step| writes.add(Timestamp(start + 2 * step), 1));
            assert_eq!(writes.since(Timestamp(start - 5)), (100, 100), "{test}");
            let (least, most) = writes.since(Timestamp(start + 100));
            assert!((least..=most).contains(&50), "{least} to {most}");
        }
        assert_eq!(writes.bursts.len(), MAX_BURSTS);
        // The clock is set back.
        writes.add(Timestamp(0), 1);
        assert_eq!(writes.since(Timestamp(0)), (5001, 5001));
    }
}
