//! Which bytes of a file are loaded before a reader of old records asks for them. `[P]`
//!
//! ```text
//!   file ├─────┼━━━━━━━━━━━━━━━━━━┿━━━━━━━━━━━┿╌╌╌╌╌╌╌╌╌╌╌┼─────▶
//!            start            the reader    loaded      planned
//! ```
//!
//! The kernel reads ahead too, but usually 128 KiB. A fetch looks at the end of its megabyte first, so to
//! the kernel it jumps about, and gets small reads into small pages. Here, a miss starts a *run*, which is
//! loaded strictly in order, and on another thread while the client works on its last response.
//!
//! A wrong guess costs time only: the kernel still says whether loaded bytes are in memory.

use std::ops::Range;

/// Bytes that are loaded at once. A reader that has caught up waits for no more.
pub const STEP: u64 = 1 << 20;

/// A read that ends at most so far after the loaded bytes continues their run.
const MAX_JUMP: u64 = 2 * STEP;

/// Maximum number of bytes that are loaded ahead of a reader.
const MAX_WINDOW: u64 = 8 * STEP;

/// Maximum number of runs in a file.
const MAX_RUNS: usize = 4;

/// The loads of all files.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    /// Bytes that this process has loaded.
    pub total: u64,
    /// A page may have been evicted when so many were loaded after it.
    pub cache: u64,
}

#[derive(Debug)]
struct Run {
    start: u64,
    loaded: u64,
    planned: u64,
    /// [`Traffic::total`] at its last load.
    stamp: u64,
}

impl Run {
    fn has_loaded(&self, end: u64) -> bool {
        self.start < end && end <= self.loaded
    }

    fn leads_to(&self, end: u64) -> bool {
        self.loaded < end && end <= self.planned.max(self.loaded + MAX_JUMP)
    }
}

/// What a reader that must not wait does.
#[derive(Debug, PartialEq, Eq)]
pub enum Advice {
    Read,
    /// It also has another thread load the run up to this position.
    ReadAndLoad(u64),
    /// Even to ask the kernel for these bytes would load them out of order.
    Miss,
}

/// The runs of a file; the one that has loaded last is at the end.
#[derive(Debug, Default)]
pub struct Runs(Vec<Run>);

impl Runs {
    /// For a read that ends at `end`.
    pub fn advise(&mut self, end: u64, traffic: Traffic) -> Advice {
        let Some(run) = self.0.iter_mut().rfind(|run| run.has_loaded(end)) else {
            return if self.next_step(end).is_some() { Advice::Miss } else { Advice::Read };
        };
        // With so many readers, what is loaded for one could be gone before its next turn.
        if traffic.total.saturating_sub(run.stamp) > traffic.cache {
            return Advice::Read;
        }
        // A reader earns its window, so a look at a few records loads nothing more, and at most half
        // of a run is ever wasted.
        let window = (end - run.start).saturating_sub(STEP).min(MAX_WINDOW).min(traffic.cache / 4);
        // Waking a thread is only worth it for half a window.
        if window < STEP || run.planned >= end + window / 2 {
            return Advice::Read;
        }
        run.planned = (end + window).next_multiple_of(STEP);
        Advice::ReadAndLoad(run.planned)
    }

    /// What a run must load next to get to `end`; `None` if one is there, or none is near.
    pub fn next_step(&self, end: u64) -> Option<Range<u64>> {
        if self.0.iter().any(|run| run.has_loaded(end)) {
            return None;
        }
        let from = self.0.iter().filter(|run| run.leads_to(end)).map(|run| run.loaded).max()?;
        Some(from..(from + 1).next_multiple_of(STEP))
    }

    /// Records that these bytes were loaded.
    pub fn loaded(&mut self, bytes: Range<u64>, traffic: Traffic) {
        // Runs can overlap. Whichever has asked for this step must get on, or it would ask for ever.
        for run in self.0.iter_mut().filter(|run| bytes.contains(&run.loaded)) {
            run.loaded = bytes.end;
        }
        // Far behind the loaded end it is another reader, whose bytes have been evicted.
        let continues = |run: &Run| {
            (run.start..=run.loaded).contains(&bytes.start)
                && run.loaded <= bytes.end + MAX_WINDOW + MAX_JUMP
        };
        let mut run = match self.0.iter().rposition(continues) {
            Some(at) => self.0.remove(at),
            None => Run { start: bytes.start, loaded: 0, planned: 0, stamp: traffic.total },
        };
        if traffic.total.saturating_sub(run.stamp) > traffic.cache {
            run.start = bytes.start;
        }
        run.stamp = traffic.total;
        run.loaded = run.loaded.max(bytes.end);
        run.planned = run.planned.max(run.loaded);
        // What lies further back is forgotten, since it says nothing about the next reader there.
        run.start = run.start.max(run.loaded.saturating_sub(2 * MAX_WINDOW + MAX_JUMP));
        if self.0.len() == MAX_RUNS {
            self.0.remove(0);
        }
        self.0.push(run);
    }

    /// Records that a load has stopped at this position, usually the end of the file. What is appended
    /// there is in memory, so the runs before it end.
    pub fn stopped_at(&mut self, position: u64) {
        self.0.retain(|run| !run.leads_to(position + 1) && run.loaded <= position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::random::Random;
    use crate::testing::fuzz;

    const CACHE: u64 = 128 * STEP;

    /// A file whose background loads take no time.
    #[derive(Default)]
    struct File {
        runs: Runs,
        loads: Vec<u64>,
        waits: usize,
    }

    impl File {
        fn load(&mut self, bytes: Range<u64>, total: &mut u64) {
            *total += bytes.end - bytes.start;
            self.loads.push(bytes.start / STEP);
            self.runs.loaded(bytes, Traffic { total: *total, cache: CACHE });
        }

        fn catch_up(&mut self, end: u64, total: &mut u64) {
            let mut done = 0;
            while let Some(step) = self.runs.next_step(end) {
                assert!(step.start >= done, "{step:?} is loaded again");
                done = step.end;
                self.load(step, total);
            }
        }

        fn read(&mut self, position: u64, total: &mut u64) {
            let block = position / STEP;
            for _ in 0..2 {
                let advice =
                    self.runs.advise(position + 1, Traffic { total: *total, cache: CACHE });
                if let Advice::ReadAndLoad(end) = advice {
                    self.catch_up(end, total);
                }
                if advice != Advice::Miss && self.loads.contains(&block) {
                    return;
                }
                self.waits += 1;
                self.catch_up(block * STEP, total);
                self.load(block * STEP..(block + 1) * STEP, total);
            }
            panic!("byte {position} is still missed after its load");
        }

        /// The first header, the last one, and then the bytes between them.
        fn fetch(&mut self, number: u64, total: &mut u64) {
            for offset in [0, 1_040_000, 300_000, 600_000] {
                self.read(number * 1_040_000 + offset, total);
            }
        }
    }

    #[test]
    fn a_backlog_is_loaded_in_order_and_before_it_is_read() {
        let mut file = File::default();
        let mut total = 0;
        (0..100).for_each(|number| file.fetch(number, &mut total));
        assert_eq!(file.loads, Vec::from_iter(0..total / STEP));
        assert!(total <= 101 * STEP + MAX_WINDOW);
        assert_eq!(file.waits, 3);
    }

    #[test]
    fn one_fetch_loads_only_its_own_blocks() {
        let mut file = File::default();
        file.fetch(50, &mut 0);
        assert_eq!(file.loads, [49, 50]);
    }

    #[test]
    fn two_readers_of_a_file_have_a_run_each() {
        let mut file = File::default();
        let mut total = 0;
        for number in 0..100 {
            file.fetch(number, &mut total);
            file.fetch(500 + number, &mut total);
        }
        assert!(file.waits <= 8, "{}", file.waits);
    }

    #[test]
    fn readers_of_more_than_fits_into_the_cache_get_nothing_ahead() {
        let mut files = Vec::from_iter((0..200).map(|_| File::default()));
        let mut total = 0;
        for number in 0..20 {
            files.iter_mut().for_each(|file| file.fetch(number, &mut total));
        }
        assert_eq!(total, 200 * 20 * STEP);
    }

    #[test]
    fn what_is_appended_after_a_run_is_not_missed() {
        let mut file = File::default();
        let traffic = Traffic { total: STEP, cache: CACHE };
        file.read(0, &mut 0);
        assert_eq!(file.runs.advise(STEP + 200, traffic), Advice::Miss);
        file.runs.stopped_at(STEP + 100);
        assert_eq!(file.runs.advise(STEP + 200, traffic), Advice::Read);
    }

    #[test]
    fn a_run_passes_through_another_one() {
        let mut file = File::default();
        let mut total = 0;
        for block in [19].into_iter().chain(0..=10).chain([20]).chain(11..30) {
            file.read(block * STEP + 300_000, &mut total);
        }
        assert!(file.loads.contains(&32));
    }

    #[test]
    fn any_read_succeeds_after_one_load() {
        fuzz::each_seed(100, |seed| {
            let random = Random::from_seed(seed);
            let mut file = File::default();
            let mut total = 0;
            let mut readers = [0; 6].map(|_| random.below(60 * STEP));
            for _ in 0..300 {
                // The first ones are faster, and so overtake the others.
                let reader = &mut readers[random.below(6).min(random.below(6)) as usize];
                *reader = (*reader + random.below(2 * STEP)) % (60 * STEP);
                file.read(*reader, &mut total);
                assert!(file.runs.0.len() <= MAX_RUNS);
            }
        });
    }
}
