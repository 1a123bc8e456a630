//! A crash at every operation that changes the disk, during every kind of write.
//!
//! Whatever the crash takes, the rest is the beginning of the log, without a hole: a power failure
//! can take the end of a segment that has just been rolled, and leave the next one complete.

use ottla_system::sys::memory_disk::Fault;
use ottla_system::sys::random::Random;

use super::*;

/// What the log has guaranteed during a run.
#[derive(Debug, Default)]
struct Promised {
    /// Acknowledged records, by offset.
    acknowledged: Vec<(i64, String)>,
    /// All records before this offset were synced.
    synced: i64,
    /// The log start offset that was requested.
    log_start: i64,
}

impl Promised {
    fn append(&mut self, log: &mut Log, epoch: i32, sequence: &mut i32) -> Result<(), ()> {
        let end = log.log_end_offset();
        // Two records that had the same offset at different times have different values.
        let value = format!("value {end} in {epoch}");
        let records = produced(5, 0, *sequence, &[&value]);
        let info = append_in(log, records, LeaderEpoch(epoch)).map_err(drop)?;
        assert_eq!(info.first_offset, end);
        *sequence += 1;
        self.acknowledged.push((end.0, value));
        Ok(())
    }
}

/// All operations that change files, one after another, until one fails.
fn work(bench: &Bench, promised: &mut Promised) -> Result<(), ()> {
    let (mut log, _) = bench.open_with(bench.options()).map_err(drop)?;
    let mut sequence = 0;
    for at in 0..22 {
        promised.append(&mut log, at / 9, &mut sequence)?;
        if at % 8 == 5 {
            let up_to = log.log_end_offset();
            log.flush(up_to).map_err(drop)?;
            promised.synced = up_to.0;
            bench.checkpoint.write();
        }
    }
    // The truncated records are no longer guaranteed.
    promised.acknowledged.truncate(17);
    promised.synced = promised.synced.min(17);
    log.truncate_to(Offset(17), Order::LeaderDiverges).map_err(drop)?;
    sequence = 17;
    for _ in 0..8 {
        promised.append(&mut log, 4, &mut sequence)?;
    }
    log.delete_records_before(Offset(9)).map_err(drop)?;
    promised.log_start = 9;
    log.run_retention(log.log_end_offset()).map_err(drop)?;
    bench.clock.advance(std::time::Duration::from_secs(61));
    log.remove_deleted().map_err(drop)?;
    for _ in 0..3 {
        promised.append(&mut log, 4, &mut sequence)?;
    }
    log.close_clean().map_err(drop)?;
    promised.synced = log.log_end_offset().0;
    bench.checkpoint.write();
    Ok(())
}

fn bench() -> Bench {
    Bench::new(LogConfig { segment_bytes: 600, index_interval_bytes: 100, ..LogConfig::default() })
}

/// Runs until the disk fails at operation `point`; `None` if it is never reached.
fn crashed_at(point: u64) -> Option<(Bench, Promised)> {
    assert!(point < 2000, "the work fails without any crash");
    let bench = bench();
    let mut promised = Promised::default();
    bench.disk.break_with(Fault::stop(point));
    let done = work(&bench, &mut promised).is_ok();
    (!done).then_some((bench, promised))
}

/// Opens the log, checks the guarantees below `safe`, continues, and opens it again.
fn check(bench: &Bench, promised: &Promised, safe: i64, what: &str) {
    let (mut log, _) = bench.open_with(bench.options()).unwrap_or_else(|e| panic!("{what}: {e}"));
    let end = log.log_end_offset().0;
    assert!(end >= safe, "{what}: ends at {end}, {safe} was promised");
    let from = log.log_start_offset().0.max(promised.log_start);
    let found = read_from(&log, Offset(from.min(end)));
    assert!(found.iter().map(|(at, _)| *at).eq(from.min(end)..end), "{what}: {found:?}");
    for (record, wanted) in found.iter().zip(promised.acknowledged.iter().skip(from as usize)) {
        assert_eq!(record, wanted, "{what}");
    }
    append_in(&mut log, batch(&["afterwards"]), LeaderEpoch(9)).unwrap();
    log.close_clean().unwrap();
    let all = read_from_closed(bench);
    assert_eq!(all.last(), Some(&(end, "afterwards".to_owned())), "{what}");
}

fn read_from_closed(bench: &Bench) -> Vec<(i64, String)> {
    let (log, _) = bench.open_clean();
    read_all(&log)
}

#[test]
fn a_killed_process_loses_no_acknowledged_records() {
    let mut point = 0;
    while let Some((bench, promised)) = crashed_at(point) {
        bench.disk.process_killed();
        let safe = promised.acknowledged.len() as i64;
        check(&bench, &promised, safe, &format!("killed at {point}"));
        point += 1;
    }
    assert!(point > 100, "{point} crash points");
}

#[test]
fn a_power_failure_loses_no_synced_records() {
    for seed in 0..3 {
        let mut point = 0;
        while let Some((bench, promised)) = crashed_at(point) {
            bench.disk.power_lost(&Random::from_seed(seed * 1000 + point));
            check(
                &bench,
                &promised,
                promised.synced,
                &format!("power lost at {point}, seed {seed}"),
            );
            point += 1;
        }
    }
}

#[test]
fn a_crash_during_recovery_loses_nothing_more() {
    for point in (0..100).step_by(7) {
        for second in 0..9 {
            let Some((bench, promised)) = crashed_at(point) else { return };
            bench.disk.process_killed();
            bench.disk.break_with(Fault::stop(second));
            drop(bench.open_with(bench.options()));
            bench.disk.process_killed();
            let safe = promised.acknowledged.len() as i64;
            check(&bench, &promised, safe, &format!("killed at {point}, again at {second}"));
        }
    }
}

#[test]
fn producer_state_survives_a_kill_at_any_operation() {
    let mut point = 0;
    while let Some((bench, promised)) = crashed_at(point) {
        bench.disk.process_killed();
        let (mut log, _) = bench.open();
        let next = promised.acknowledged.len() as i32;
        if next > 0 && log.log_end_offset().0 == i64::from(next) {
            let (_, last) = promised.acknowledged.last().unwrap();
            let again = append_in(&mut log, produced(5, 0, next - 1, &[last]), LeaderEpoch(9));
            assert!(again.unwrap().duplicate, "killed at {point}");
            append_in(&mut log, produced(5, 0, next, &["next"]), LeaderEpoch(9)).unwrap();
        }
        point += 1;
    }
}

/// A follower removes records that its leader does not have, and stores others in their place.
#[test]
fn removed_records_do_not_return_after_a_power_failure() {
    for seed in 0..300 {
        let bench = bench();
        let (mut log, _) = bench.open();
        let fill = |log: &mut Log, value, epoch| {
            for _ in 0..8 {
                append_in(log, batch(&[value, value]), LeaderEpoch(epoch)).unwrap();
            }
        };
        fill(&mut log, "old", 1);
        log.flush(log.log_end_offset()).unwrap();
        log.truncate_to(Offset(4), Order::LeaderDiverges).unwrap();
        fill(&mut log, "new", 2);
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        let (log, _) = bench.open();
        let found = read_all(&log);
        for (offset, value) in &found {
            assert_eq!(value, if *offset < 4 { "old" } else { "new" }, "{offset}, seed {seed}");
        }
        let new = found.iter().find(|(_, value)| value == "new").map(|(offset, _)| (2, *offset));
        let epochs = log.epochs().entries().iter();
        let epochs = epochs.map(|entry| (entry.epoch.0, entry.start_offset.0));
        assert!(epochs.eq([(1, 0)].into_iter().chain(new)), "seed {seed}");
    }
}

/// A follower has the gaps that compaction has left in the log of its leader, also between segments.
#[test]
fn gaps_of_the_leader_are_not_taken_for_lost_records() {
    let bench = bench();
    let (mut log, _) = bench.open();
    let far = 5 << 32;
    let offsets =
        (0..40).map(|at| at * 7).chain((0..20).map(|at| far + at * 7)).collect::<Vec<_>>();
    for offset in &offsets {
        let options = BatchOptions { base_offset: Offset(*offset), ..BatchOptions::default() };
        log.append_as_follower(built(options, START, &["x"]), LeaderEpoch(0)).unwrap();
    }
    assert!(log.segments().count() > 5);
    drop(log);
    bench.disk.process_killed();
    let (log, report) = bench.open();
    assert_eq!(report.segments_deleted, 0);
    assert!(read_all(&log).iter().map(|(offset, _)| *offset).eq(offsets));
}
