//! Tombstones and markers on a follower, whose records can be old and whose clock can be wrong.

use super::*;

const MONTH: Duration = Duration::from_hours(30 * 24);
const LAST_MONTH: Timestamp = Timestamp(START.0 - MONTH.as_millis() as i64);

fn backfill(log: &mut Log, pair: Pair<'_>) {
    append(log, pairs(BatchOptions::default(), LAST_MONTH, &[pair])).unwrap();
    commit(log);
    roll(log);
}

/// A log with an old tombstone, and a marker whose transaction has no records left.
fn backfilled(bench: &Bench) -> Log {
    let (mut log, _) = bench.open();
    end_transaction(&mut log, 1, false);
    backfill(&mut log, ("a", None));
    log
}

/// Continues the backfill after `millis`, compacts, and counts the tombstones and markers.
fn left_after(bench: &Bench, log: &mut Log, millis: u64, follows: bool) -> usize {
    bench.clock.advance(Duration::from_millis(millis));
    backfill(log, ("z", Some("value")));
    log.set_following(follows);
    compact(bench, log);
    let tombstones = contents(log).iter().filter(|(.., value)| value.is_none()).count();
    tombstones + controls(log).iter().filter(|(_, records)| *records > 0).count()
}

#[test]
fn old_timestamps_neither_prolong_nor_shorten_the_retention_in_any_role() {
    for follows_first in [true, false] {
        for follows_later in [true, false] {
            let bench = bench();
            let mut log = backfilled(&bench);
            assert_eq!(left_after(&bench, &mut log, 0, follows_first), 2);
            let left = [0, 999, 1].map(|ms| left_after(&bench, &mut log, ms, follows_later));
            assert_eq!(left, [2, 2, 0], "follows: {follows_first}, then {follows_later}");
        }
    }
}

#[test]
fn a_clock_that_jumps_ahead_moves_neither_horizon_nor_expiry() {
    let bench = bench();
    let mut log = backfilled(&bench);
    log.set_following(true);
    let left = [5000, 999, 1].map(|millis| {
        bench.clock.jump(MONTH);
        left_after(&bench, &mut log, millis, true)
    });
    assert_eq!(left, [2, 2, 0]);
}

#[test]
fn a_clock_that_is_ahead_from_the_start_ends_no_horizon_early() {
    let bench = bench();
    let mut log = backfilled(&bench);
    assert_eq!(left_after(&bench, &mut log, 0, true), 2);
    log.close_clean().unwrap();
    bench.clock.jump(MONTH);
    let (mut log, _) = bench.open_clean();
    assert_eq!([0, 999, 1].map(|millis| left_after(&bench, &mut log, millis, true)), [2, 2, 0]);
}
