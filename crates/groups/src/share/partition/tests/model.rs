//! Random histories with failing writes and new leaders, against a model of single records: none is
//! lost, held twice at once, or delivered after its acceptance was confirmed.

use std::sync::Arc;

use super::super::*;
use super::{RULES, acknowledgement, read};
use crate::share::state::{PartitionState, StateBatch, StateWrite};
use ottla_types::{SortedMap, SortedSet};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// A member, an offset, and the type of its acknowledgement.
type Said = (&'static str, i64, i8);

struct World {
    /// The state of SplitMix64.
    seed: u64,
    now: Duration,
    rules: DeliveryRules,
    log: Vec<LogBatch>,
    state: SharePartition,
    stored_start: Offset,
    /// Delivery count and state.
    stored: SortedMap<i64, (i16, i8)>,
    /// The holders of offsets, with the end of their locks.
    held: SortedMap<i64, (&'static str, Duration)>,
    /// Acknowledgements for the next write, and those in flight.
    unsent: Vec<(Said, Duration)>,
    in_flight: Option<(StateWrite, Vec<(Said, Duration)>)>,
    /// The last delivery count since the leader began.
    counts: SortedMap<i64, i16>,
    /// Acceptance or rejection was confirmed.
    finished: SortedSet<i64>,
    /// They have an excuse for never being delivered again.
    excused: SortedSet<i64>,
}

impl World {
    fn new(seed: u64) -> Self {
        let stored =
            PartitionState { state_epoch: 0, start_offset: Offset(0), batches: Vec::new() };
        let mut world = Self {
            seed,
            now: Duration::ZERO,
            rules: RULES,
            log: Vec::new(),
            state: SharePartition::recover(&stored, LeaderEpoch(0), RULES),
            stored_start: Offset(0),
            stored: SortedMap::new(),
            held: SortedMap::new(),
            unsent: Vec::new(),
            in_flight: None,
            counts: SortedMap::new(),
            finished: SortedSet::new(),
            excused: SortedSet::new(),
        };
        world.rules.delivery_limit = 2 + world.below(6) as i16;
        world.rules.max_in_flight = 5 + world.below(40);
        world.rules.has_dead_letters = world.below(2) == 0;
        world.state.set_rules(world.rules);
        let mut next = 0;
        while next < 150 {
            let first = next + if world.below(6) == 0 { world.below(20) } else { 0 };
            next = first + 1 + world.below(9);
            let (first_offset, last_offset) = (Offset(first), Offset(next - 1));
            let is_aborted = world.below(7) == 0;
            let is_empty = world.below(7) == 0;
            world.log.push(LogBatch { first_offset, last_offset, is_aborted, is_empty });
        }
        world
    }

    fn below(&mut self, bound: i64) -> i64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed >> 33) as i64) % bound
    }

    fn step(&mut self) {
        let member = MEMBERS[self.below(3) as usize];
        match self.below(40) {
            0..12 => self.fetch(member),
            12..22 => self.acknowledge(member),
            22..32 => {
                let fate = self.below(8);
                self.write(fate);
            }
            32..35 => {
                let seconds = self.below(20).unsigned_abs();
                self.wait(Duration::from_secs(seconds));
            }
            35 => {
                self.state.release_member(member);
                self.held.retain(|_, (holder, _)| *holder != member);
            }
            36 => self.change_leader(),
            37 if self.log.len() > 1 && self.below(4) == 0 => {
                let compacted = self.below(self.log.len() as i64 - 1);
                self.log.remove(compacted as usize);
            }
            _ => self.write_dead_letters(),
        }
    }

    fn fetch(&mut self, member: &'static str) {
        let mode = AcquireMode::from_code(self.below(2) as i8).unwrap();
        let (max_records, batch_size) = (1 + self.below(25), self.below(12));
        let demand = Demand { member: &Arc::from(member), mode, max_records, batch_size };
        let mut batches = read(&mut self.state, &demand, &self.log);
        // The limit of bytes.
        batches.truncate(1 + self.below(12) as usize);
        let acquired = self.state.acquire(&demand, &batches, self.now);
        let offsets = acquired.iter().flat_map(|range| {
            (range.first_offset.0..=range.last_offset.0)
                .map(|offset| (offset, range.delivery_count))
        });
        let offsets: Vec<_> = offsets.collect();
        assert!(offsets.is_sorted());
        assert!(mode == AcquireMode::BatchOptimized || offsets.len() as i64 <= max_records);
        for (offset, count) in offsets {
            let is_in = |it: &LogBatch| (it.first_offset.0..=it.last_offset.0).contains(&offset);
            let batch = self.log.iter().find(|it| is_in(it));
            assert!(
                batch.is_none_or(|it| !it.is_aborted && batches.contains(it)),
                "{offset} unread"
            );
            if batch.is_some_and(|it| it.is_empty) {
                continue;
            }
            assert!(!self.finished.contains(&offset), "{offset} was finished");
            let mut committing =
                self.unsent.iter().chain(self.in_flight.iter().flat_map(|it| &it.1));
            assert!(
                committing.all(|((_, other, _), _)| *other != offset),
                "{offset} is committing"
            );
            let lock = (member, self.now + self.rules.lock_duration);
            assert_eq!(self.held.insert(offset, lock), None, "{offset} is held twice");
            let before = self.counts.insert(offset, count);
            assert!(before.is_none_or(|before| before + 1 == count), "{offset} has count {count}");
            assert!(count <= self.rules.delivery_limit);
            if count == self.rules.delivery_limit {
                self.excused.insert(offset);
            }
        }
    }

    fn acknowledge(&mut self, member: &'static str) {
        let own: Vec<_> =
            self.held.iter().filter(|(_, it)| it.0 == member).map(|it| *it.0).collect();
        let first = match self.below(own.len() as i64 + 1) as usize {
            index if index < own.len() => own[index / 2],
            _ => self.below(160),
        };
        let types: Vec<_> = (0..=self.below(6)).map(|_| 1 + self.below(4) as i8).collect();
        let said: Vec<_> = (first..).zip(&types).map(|(at, kind)| (member, at, *kind)).collect();
        let parsed = acknowledgement(&[(first, first + types.len() as i64 - 1, &types)]).unwrap();
        if self.state.acknowledge(member, &parsed, self.now).is_err() {
            assert!(said.iter().any(|(_, offset, _)| !own.contains(offset)));
            return;
        }
        for (member, offset, kind) in said {
            let Some((holder, expires)) = self.held.remove(&offset) else { continue };
            assert_eq!(holder, member);
            if kind == 4 {
                self.held.insert(offset, (member, self.now + self.rules.lock_duration));
                continue;
            }
            self.excused.extend((kind != 2).then_some(offset));
            self.unsent.push(((member, offset, kind), expires));
        }
    }

    /// Begins a write, or ends one: with fate 0 it is lost, with 1 its response.
    fn write(&mut self, fate: i64) {
        let Some((write, said)) = self.in_flight.take() else {
            self.in_flight =
                self.state.take_write().map(|it| (it, std::mem::take(&mut self.unsent)));
            return;
        };
        if fate > 0 {
            self.stored_start = self.stored_start.max(write.start_offset);
            for batch in write.batches {
                for offset in batch.first_offset.0..=batch.last_offset.0 {
                    let stored = self.stored.entry(offset).or_default();
                    *stored = (*stored).max((batch.delivery_count, batch.delivery_state));
                }
            }
        }
        self.state.finish_write(fate > 1);
        // A false alarm would drop the locks.
        assert!(self.state.follow_stored(&self.stored_state()), "its own state is refused");
        for ((member, offset, kind), expires) in said {
            if fate <= 1 {
                self.held.insert(offset, (member, expires));
            } else if kind != 2 {
                self.finished.insert(offset);
            }
        }
        self.wait(Duration::ZERO);
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.state.expire(self.now);
        self.held.retain(|_, (_, expires)| *expires > self.now);
    }

    fn write_dead_letters(&mut self) {
        if self.state.may_have_dead_letters() {
            let letters = self.state.dead_letters();
            self.state.archive(&letters);
        }
    }

    fn stored_state(&self) -> PartitionState {
        let batches = self.stored.iter().map(|(&offset, &(delivery_count, delivery_state))| {
            let (first_offset, last_offset) = (Offset(offset), Offset(offset));
            StateBatch { first_offset, last_offset, delivery_state, delivery_count }
        });
        let (start_offset, batches) = (self.stored_start, batches.collect());
        PartitionState { state_epoch: 0, start_offset, batches }
    }

    fn change_leader(&mut self) {
        self.state = SharePartition::recover(&self.stored_state(), LeaderEpoch(0), self.rules);
        (self.unsent, self.in_flight) = (Vec::new(), None);
        self.held.clear();
        self.counts.clear();
    }

    /// Without faults, and with a member that accepts all, the start offset reaches the end.
    fn finish(&mut self) {
        let end = self.log.last().unwrap().last_offset + 1;
        for _ in 0..400 {
            if self.state.start_offset() == end {
                break;
            }
            self.write(2);
            self.write(2);
            self.wait(self.rules.lock_duration);
            self.write_dead_letters();
            self.fetch("a");
            for (offset, (_, expires)) in std::mem::take(&mut self.held) {
                let parsed = acknowledgement(&[(offset, offset, &[1])]).unwrap();
                self.state.acknowledge("a", &parsed, self.now).unwrap();
                self.excused.insert(offset);
                self.unsent.push((("a", offset, 1), expires));
            }
        }
        assert_eq!(self.state.start_offset(), end);
        for batch in self.log.iter().filter(|batch| !batch.is_aborted && !batch.is_empty) {
            for offset in batch.first_offset.0..=batch.last_offset.0 {
                assert!(self.excused.contains(&offset), "{offset} is lost");
            }
        }
    }
}

#[test]
fn no_record_is_lost_or_held_twice() {
    let seeds = std::env::var("SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let run = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            (0..world.below(400)).for_each(|_| world.step());
            world.finish();
        });
        assert!(run.is_ok(), "seed {seed}");
    }
}
