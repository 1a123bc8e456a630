//! Syncs that Kafka does not make store no part of a transaction. Recovery that begins within a segment
//! derives the same as one that reads all of it.

use std::cell::RefCell;

use ottla_system::sys::random::Random;

use super::transactions::{Producer, check, end, produce};
use super::*;
use crate::log::damage::check::check_segment;

const FIRST_SEGMENT: &str = "00000000000000000000.log";

fn bench(segment_bytes: u64) -> Bench {
    let usual = LogConfig { index_interval_bytes: 100, flush_bytes: 100, ..LogConfig::default() };
    Bench::new(LogConfig { segment_bytes, ..usual })
}

/// As the periodic job does.
fn flush(bench: &Bench, log: &mut Log) {
    if let Some(flush) = log.begin_due_flush().unwrap() {
        flush.run().unwrap();
        log.finish_flush(&flush);
        if flush.needs_checkpoint {
            bench.checkpoint.write();
        }
    }
}

fn fill(bench: &Bench, log: &mut Log, batches: i64) {
    for step in 0..batches {
        append(log, batch_at(Timestamp(START.0 + step), &["value"])).unwrap();
        flush(bench, log);
    }
}

#[test]
fn recovery_reads_nothing_before_the_last_snapshot() {
    let bench = bench(1 << 20);
    let (mut log, _) = bench.open();
    fill(&bench, &mut log, 200);
    assert!(log.recovery_point() >= Offset(199));
    assert_eq!(bench.names().iter().filter(|name| name.ends_with(".snapshot")).count(), 2);
    drop(log);
    let size = bench.disk.bytes(&bench.path(FIRST_SEGMENT)).len();
    bench.disk.flip(&bench.path(FIRST_SEGMENT), size / 200 * 150 - 3, 1);
    let (log, report) = bench.open();
    assert_eq!((log.log_end_offset(), report.has_hole), (Offset(200), false));
    // The background check still finds it.
    let log = RefCell::new(log);
    check_segment(&|act| act(&mut log.borrow_mut()), Offset(0), |_| true).unwrap();
    assert_eq!(log.borrow().damage().next().unwrap().offsets, Offset(149)..Offset(150));
}

#[test]
fn without_steps_only_a_roll_syncs() {
    let bench = Bench::new(LogConfig { flush_bytes: u64::MAX, ..LogConfig::default() });
    let (mut log, _) = bench.open();
    fill(&bench, &mut log, 200);
    assert_eq!(log.recovery_point(), Offset::ZERO);
}

#[test]
fn the_first_sync_stores_the_topic_id_and_no_record() {
    let end_after_power_failure = |seed| {
        let bench = bench(1 << 20);
        let (mut log, _) = bench.open();
        produce(&mut log, 1, &mut Producer::default()).unwrap();
        flush(&bench, &mut log);
        assert!(!log.marks().may_need_flush());
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        let (log, _) = bench.open_with(LogOptions { topic_id: None, ..bench.options() }).unwrap();
        assert_eq!(log.topic_id(), bench.options().topic_id, "seed {seed}");
        log.log_end_offset()
    };
    assert_eq!((0..20).map(end_after_power_failure).min(), Some(Offset::ZERO));
}

#[test]
fn no_step_stores_a_transaction_on_a_leader_or_a_follower_or_after_a_kill() {
    for has_marker in [false, true] {
        let benches = [bench(1 << 20), bench(1 << 20)];
        let [mut leader, mut follower] = benches.each_ref().map(|bench| bench.open().0);
        let mut producer = Producer::default();
        produce(&mut leader, 1, &mut producer).unwrap();
        if has_marker {
            end(&mut leader, 1, &mut producer, true, 2).unwrap();
        }
        let batches = benches[0].disk.bytes(&benches[0].path(FIRST_SEGMENT));
        follower.append_as_follower(batches.into(), LeaderEpoch(0)).unwrap();
        for (bench, mut log) in benches.iter().zip([leader, follower]) {
            for _ in 0..3 {
                fill(bench, &mut log, 30);
                assert_eq!(log.recovery_point(), Offset::ZERO);
                drop(log);
                log = bench.open().0;
            }
        }
    }
}

#[test]
fn a_log_with_transactions_is_synced_at_rolls_until_their_producers_expire() {
    let bench = bench(3000);
    let (mut log, _) = bench.open();
    let mut producer = Producer::default();
    produce(&mut log, 1, &mut producer).unwrap();
    end(&mut log, 1, &mut producer, true, 2).unwrap();
    fill(&bench, &mut log, 50);
    let rolled = log.segments().nth(1).unwrap().base();
    assert_eq!(log.recovery_point(), rolled);
    bench.clock.advance(std::time::Duration::from_hours(48));
    log.remove_expired_producers(86_400_000);
    fill(&bench, &mut log, 2);
    assert!(log.recovery_point() > rolled);
}

#[test]
fn a_start_without_a_recovery_point_syncs_only_closed_segments() {
    let bench = bench(3000);
    let (mut log, _) = bench.open();
    fill(&bench, &mut log, 50);
    produce(&mut log, 1, &mut Producer::default()).unwrap();
    drop(log);
    let (log, _) = bench.open_with(LogOptions { recovery_point: None, ..bench.options() }).unwrap();
    assert_eq!(log.recovery_point(), log.marks().active_base());
}

#[test]
fn crashes_between_steps_leave_nothing_wrong() {
    for seed in 0..150 {
        let random = Random::from_seed(seed);
        let bench = bench([3000, 1 << 20][random.below(2) as usize]);
        let (mut log, _) = bench.open();
        let mut time = START.0;
        for round in 0..4 {
            let mut producers = [Producer::default(); 12];
            for _ in 0..random.below(80) {
                let id = round * 3 + random.below(3) as usize;
                time += random.below(5) as i64 - 1;
                // Steps end with the first transaction.
                let has_transactions = round as u64 >= seed % 5;
                match random.below(if has_transactions { 5 } else { 2 }) {
                    0 | 1 => {
                        append(&mut log, batch_at(Timestamp(time), &["a", "b"])).unwrap();
                    }
                    2 if producers[id].is_open => {
                        end(&mut log, id, &mut producers[id], random.below(2) == 0, 2).unwrap();
                    }
                    _ => produce(&mut log, id, &mut producers[id]).unwrap(),
                }
                match random.below(12) {
                    0..8 => flush(&bench, &mut log),
                    8 => drop(log.begin_due_flush().unwrap()),
                    9 => bench.checkpoint.write(),
                    _ => {}
                }
            }
            let (written, synced) = (read_from(&log, Offset(0)), log.recovery_point());
            let (what, is_killed) = (format!("seed {seed}, round {round}"), random.below(2) == 0);
            drop(log);
            if !is_killed {
                bench.disk.power_lost(&random);
            }
            log = bench.open().0;
            let kept = read_from(&log, Offset(0));
            assert!(log.log_end_offset() >= synced && written.starts_with(&kept), "{what}");
            assert!(!is_killed || kept == written, "{what}");
            check(&log, &what);
            for base in log.segments().map(Segment::base).collect::<Vec<_>>() {
                let mut check = log.begin_check(base).unwrap();
                let found = check.run().unwrap();
                assert!(
                    found.damage.is_empty() && found.wrong_indexes.is_empty(),
                    "{what}: {found:?}"
                );
            }
        }
    }
}

#[test]
fn an_index_of_aborts_that_an_interrupted_recovery_has_emptied_is_rebuilt() {
    let bench = bench(1 << 20);
    let (mut log, _) = bench.open();
    let mut producer = Producer::default();
    produce(&mut log, 1, &mut producer).unwrap();
    end(&mut log, 1, &mut producer, false, 2).unwrap();
    fill(&bench, &mut log, 50);
    // This leaves a snapshot within the segment, as the steps of earlier releases did.
    log.close_clean().unwrap();
    bench.checkpoint.write();
    bench.disk.tamper(&bench.path("00000000000000000000.txnindex"), Vec::clear);
    check(&bench.open().0, "after the second kill");
}

#[test]
fn a_producer_with_old_timestamps_outlives_a_kill() {
    let bench = bench(1 << 20);
    let (mut log, _) = bench.open();
    append(&mut log, produced(1, 0, 0, &["a"])).unwrap();
    fill(&bench, &mut log, 50);
    drop(log);
    bench.clock.advance(std::time::Duration::from_hours(48));
    assert!(append(&mut bench.open().0, produced(1, 0, 0, &["a"])).unwrap().duplicate);
}

/// The snapshot of a killed process is not known to be unsynced, so no flush takes its indexes along.
#[test]
fn a_kill_and_then_a_power_failure_leave_no_wrong_index() {
    for seed in 0..500 {
        let (bench, random) = (bench(1 << 20), Random::from_seed(seed));
        for round in 0..3 {
            let (mut log, _) = bench.open();
            for step in 0..random.below(3) as i64 {
                append(&mut log, batch_at(Timestamp(START.0 + round * 3 + step), &["a"])).unwrap();
            }
            if round == 2 {
                log.flush(log.log_end_offset()).unwrap();
                bench.checkpoint.write();
            }
        }
        bench.disk.power_lost(&random);
        let mut check = bench.open().0.begin_check(Offset::ZERO).unwrap();
        assert_eq!(check.run().unwrap().wrong_indexes, [], "seed {seed}");
    }
}

#[test]
fn recovery_stays_short_after_each_of_many_kills() {
    // Nothing between the kills, less than a step, and less than the steps for a snapshot.
    for (batches, job_runs) in [(0, false), (0, true), (1, true), (5, true)] {
        let bench = bench(1 << 20);
        let path = bench.path(FIRST_SEGMENT);
        fill(&bench, &mut bench.open().0, 200);
        for kill in 0..50 {
            // A recovery that read the 30th batch from the end would notice this.
            let bytes = bench.disk.bytes(&path);
            let position = bytes.len() - 30 * headers(&bytes)[0].total_len - 3;
            bench.disk.flip(&path, position, 1);
            let (mut log, report) = bench.open();
            assert!(!report.has_hole && report.bytes_truncated == 0, "{batches}, kill {kill}");
            bench.disk.flip(&path, position, 1);
            if job_runs {
                flush(&bench, &mut log);
            }
            fill(&bench, &mut log, batches);
        }
    }
}
