//! A truncation that keeps the records that it takes from the log.

use std::collections::BTreeSet;

use ottla_system::sys::memory_disk::{Capacity, Fault};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Finding;

use super::*;

const RECORDS: i64 = 40;

/// Several segments, which are durable.
fn filled() -> (Bench, Log) {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    fill(&mut log, RECORDS as _);
    log.flush(Offset(RECORDS)).unwrap();
    bench.checkpoint.write();
    (bench, log)
}

fn offsets_in(bench: &Bench, suffix: &str) -> BTreeSet<i64> {
    let mut offsets = BTreeSet::new();
    for name in bench.names().iter().filter(|name| name.ends_with(suffix)) {
        let bytes = bench.disk.bytes(&bench.path(name));
        offsets.extend(batches(&bytes).map_while(Result::ok).map(|it| it.header().base_offset.0));
    }
    offsets
}

#[test]
fn exactly_the_records_from_the_offset_on_are_set_aside() {
    for offset in 0..=RECORDS {
        let (bench, mut log) = filled();
        log.set_aside_from(Offset(offset), Finding::LeaderLacks).unwrap();
        assert_eq!(offsets_in(&bench, ".log"), (0..offset).collect());
        assert_eq!(offsets_in(&bench, ".damaged"), (offset..RECORDS).collect());
        assert_eq!(bench.open().0.log_end_offset(), Offset(offset));
    }
}

#[test]
fn a_power_failure_at_any_step_loses_no_record() {
    for step in 0.. {
        let (bench, mut log) = filled();
        bench.disk.break_with(Fault::stop(step));
        let is_done = log.set_aside_from(Offset(5), Finding::LeaderLacks).is_ok();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(step));
        bench.disk.repair();
        bench.open().0.set_aside_from(Offset(5), Finding::LeaderLacks).unwrap();
        assert_eq!(offsets_in(&bench, ".damaged"), (5..RECORDS).collect(), "step {step}");
        if is_done {
            break;
        }
    }
}

#[test]
fn a_copy_that_does_not_fit_changes_nothing() {
    let (bench, mut log) = filled();
    bench.disk.set_capacity(Some(Capacity { bytes: 100, counts: |_| true }));
    let error = log.set_aside_from(Offset(5), Finding::LeaderLacks).unwrap_err();
    assert!(error.to_string().contains("free bytes"), "{error}");
    assert_eq!(read_all(&log), values(0..RECORDS as _));
}
