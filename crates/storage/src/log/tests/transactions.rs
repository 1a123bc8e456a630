//! Transactions through every kind of shutdown: the log's producer state and aborted transactions
//! always match its batches.

use ottla_records::append_plan::BatchFacts;
use ottla_records::control::EndTransactionMarker;
use ottla_system::sys::memory_disk::Fault;
use ottla_system::sys::random::Random;

use super::*;

/// A producer with transactions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Producer {
    epoch: i16,
    sequence: i32,
    pub(super) is_open: bool,
}

fn bench() -> Bench {
    Bench::new(LogConfig { segment_bytes: 900, index_interval_bytes: 100, ..LogConfig::default() })
}

pub(crate) fn produce(
    log: &mut Log,
    id: usize,
    producer: &mut Producer,
) -> Result<(), AppendError> {
    let options = BatchOptions {
        producer_id: ProducerId(id as i64),
        producer_epoch: ProducerEpoch(producer.epoch),
        base_sequence: producer.sequence,
        transactional: true,
        ..BatchOptions::default()
    };
    let context = ProducerContext {
        verification_required: false,
        ..ProducerContext::of(AppendOrigin::Client)
    };
    let rules = AppendRules::from(&**log.config());
    let plan = validate::validate(&built(options, START, &["x"]), context.origin, &rules, START)?;
    log.append_plan(plan, LeaderEpoch(0), &context)?;
    producer.sequence += 1;
    producer.is_open = true;
    Ok(())
}

/// Ends a transaction in version 2 (the marker has the next epoch) or before.
pub(crate) fn end(
    log: &mut Log,
    id: usize,
    producer: &mut Producer,
    committed: bool,
    transaction_version: i16,
) -> Result<(), AppendError> {
    if transaction_version >= 2 {
        *producer = Producer { epoch: producer.epoch + 1, ..Producer::default() };
    }
    producer.is_open = false;
    let marker = EndTransactionMarker { committed, coordinator_epoch: 1 };
    let name = (ProducerId(id as i64), ProducerEpoch(producer.epoch));
    let bytes = marker.batch(Offset(0), LeaderEpoch(0), START, name).unwrap();
    let context =
        ProducerContext { transaction_version, ..ProducerContext::of(AppendOrigin::Coordinator) };
    let rules = AppendRules::from(&**log.config());
    let plan = validate::validate(&bytes, context.origin, &rules, START)?;
    log.append_plan(plan, LeaderEpoch(0), &context)?;
    Ok(())
}

#[test]
fn transactions_that_ended_below_the_high_watermark_are_stable_after_a_restart() {
    let bench = bench();
    let (mut log, _) = bench.open();
    let mut producer = Producer::default();
    produce(&mut log, 1, &mut producer).unwrap();
    end(&mut log, 1, &mut producer, true, 2).unwrap();
    let high_watermark = log.log_end_offset();
    drop(log);
    let (log, _) = bench.open_with(LogOptions { high_watermark, ..bench.options() }).unwrap();
    assert_eq!(log.producers().first_unstable_offset(), None);
}

/// The sync ends where the segment ends, before it is closed.
#[test]
fn aborted_transactions_survive_a_power_failure_if_their_segment_was_synced_while_active() {
    for (seed, clean) in (0..20).flat_map(|seed| [(seed, false), (seed, true)]) {
        let bench = bench();
        let (mut log, _) = bench.open();
        let mut producer = Producer::default();
        produce(&mut log, 1, &mut producer).unwrap();
        end(&mut log, 1, &mut producer, false, 2).unwrap();
        log.flush(log.log_end_offset()).unwrap();
        bench.checkpoint.write();
        for _ in 0..2 {
            log.roll_to(log.log_end_offset()).unwrap();
            append(&mut log, batch(&["plain"])).unwrap();
        }
        if clean {
            log.close_clean().unwrap();
        }
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        let (log, _) = if clean { bench.open_clean() } else { bench.open() };
        check(&log, &format!("seed {seed}, clean: {clean}"));
    }
}

#[test]
fn an_abort_that_was_truncated_does_not_return_after_a_power_failure() {
    for seed in 0..20 {
        let bench = bench();
        let (mut log, _) = bench.open();
        let mut producer = Producer::default();
        produce(&mut log, 1, &mut producer).unwrap();
        end(&mut log, 1, &mut { producer }, false, 2).unwrap();
        log.flush(log.log_end_offset()).unwrap();
        log.truncate_to(Offset(1), Order::LeaderDiverges).unwrap();
        end(&mut log, 1, &mut producer, true, 2).unwrap();
        for _ in 0..2 {
            log.roll_to(log.log_end_offset()).unwrap();
            append(&mut log, batch(&["plain"])).unwrap();
        }
        log.flush(log.log_end_offset()).unwrap();
        bench.checkpoint.write();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        check(&bench.open().0, &format!("seed {seed}"));
    }
}

/// Otherwise retention would take the segment for an old one.
#[test]
fn a_segment_keeps_its_timestamp_after_a_power_failure_if_it_was_synced_while_active() {
    for seed in 0..20 {
        let bench = bench();
        let (mut log, _) = bench.open();
        append(&mut log, batch(&["plain"])).unwrap();
        let largest = log.active.largest(OnMiss::Wait).unwrap();
        log.flush(log.log_end_offset()).unwrap();
        bench.checkpoint.write();
        log.roll_to(log.log_end_offset()).unwrap();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        let (log, _) = bench.open();
        let first = log.closed.values().next().map_or(&log.active, |segment| &**segment);
        assert_eq!(first.largest(OnMiss::Wait).unwrap(), largest, "seed {seed}");
    }
}

/// Transactions of several producers, interleaved, until the disk fails.
fn work(bench: &Bench, seed: u64) -> Result<(), Box<dyn std::error::Error>> {
    let random = Random::from_seed(seed);
    let (mut log, _) = bench.open_with(bench.options())?;
    let mut producers = [Producer::default(); 4];
    for step in 0..60 {
        let id = random.below(4) as usize;
        let producer = &mut producers[id];
        match random.below(8) {
            0 => drop(append(&mut log, batch(&["plain"]))?),
            1..=4 => produce(&mut log, id, producer)?,
            _ if !producer.is_open => {}
            choice => end(
                &mut log,
                id,
                producer,
                choice == 5,
                if seed.is_multiple_of(2) { 2 } else { 0 },
            )?,
        }
        let log_end = log.log_end_offset();
        log.high_watermark_advanced(log_end);
        if step % 16 == 9 {
            log.flush(log_end)?;
            bench.checkpoint.write();
        }
    }
    log.truncate_to(log.log_end_offset() + -9, Order::LeaderDiverges)?;
    append(&mut log, batch(&["plain"]))?;
    log.close_clean()?;
    bench.checkpoint.write();
    Ok(())
}

/// The state according to all batches.
#[derive(Debug, Default)]
struct Read {
    producers: Producers,
    aborted: Vec<AbortedTransaction>,
}

impl Read {
    fn all(log: &Log) -> Self {
        let mut read = Self::default();
        let mut next = log.log_start_offset();
        while next < log.log_end_offset() {
            let slice = log.read(next, log.log_end_offset(), 10_000, true).unwrap();
            assert!(!slice.is_empty(), "the log has no batch at {next}");
            for batch in batches(&slice.read().unwrap()) {
                let facts = BatchFacts::of(&batch.unwrap());
                assert_eq!(facts.header.base_offset, next, "offsets are missing");
                next = facts.header.next_offset();
                read.take(&facts);
            }
        }
        read
    }

    fn take(&mut self, facts: &BatchFacts) {
        if !facts.header.has_producer_id() {
            return;
        }
        let decided = self.producers.replay(facts).unwrap();
        let aborted = decided.into_iter().filter(|decided| decided.transaction.aborted);
        self.aborted.extend(aborted.map(|decided| AbortedTransaction {
            producer_id: decided.transaction.producer_id,
            first_offset: decided.transaction.first_offset,
            last_offset: decided.transaction.last_offset,
            last_stable_offset: decided.last_stable_offset,
        }));
    }
}

pub(super) fn check(log: &Log, what: &str) {
    let read = Read::all(log);
    let producers = log.producers();
    assert_eq!(producers.to_snapshot(), read.producers.to_snapshot(), "{what}");
    let undecided = producers.first_undecided_offset();
    assert_eq!(undecided, read.producers.first_undecided_offset(), "{what}");
    let aborted = log.aborted_transactions(Offset(0), log.log_end_offset(), OnMiss::Wait);
    assert_eq!(aborted.unwrap().unwrap(), read.aborted, "{what}");
    // A short search ends early, and must still find markers in later segments.
    for at in (log.log_start_offset().0..log.log_end_offset().0).map(Offset) {
        let mut around = read.aborted.clone();
        around.retain(|it| (it.first_offset..=it.last_offset).contains(&at));
        let found = log.find_aborted((at, at + 1), AbortSearch::Short, OnMiss::Wait, &mut None);
        assert_eq!(found.unwrap().unwrap(), around, "{what}, at {at}");
    }
}

#[test]
fn derived_state_equals_the_batches_after_a_kill_at_any_operation() {
    for seed in 0..2 {
        let mut point = 0;
        loop {
            let bench = bench();
            bench.disk.break_with(Fault::stop(point));
            let done = work(&bench, seed).is_ok();
            let what = format!("seed {seed}, killed at {point}");
            bench.disk.process_killed();
            let options = LogOptions { clean: done, ..bench.options() };
            let (mut log, _) = bench.open_with(options).unwrap_or_else(|e| panic!("{what}: {e}"));
            check(&log, &what);
            append(&mut log, batch(&["afterwards"])).unwrap();
            log.close_clean().unwrap();
            check(&bench.open_clean().0, &what);
            if done {
                break;
            }
            point += 1;
        }
        assert!(point > 100, "{point} crash points");
    }
}

#[test]
fn derived_state_equals_the_batches_after_a_power_failure() {
    for seed in 0..4 {
        for point in (0..400).step_by(9) {
            let bench = bench();
            bench.disk.break_with(Fault::stop(point));
            drop(work(&bench, seed));
            bench.disk.power_lost(&Random::from_seed(seed * 1000 + point));
            let (log, _) = bench.open();
            check(&log, &format!("seed {seed}, power lost at {point}"));
        }
    }
}
