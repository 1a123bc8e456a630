//! Lookups by time, compared with a search through all records.

use ottla_records::batch::TimestampType;
use ottla_records::compression::{Codec, Compression};
use ottla_system::sys::page_cache::OnMiss;

use super::*;

fn found(log: &Log, spec: OffsetSpec) -> Option<(i64, i64)> {
    offset_for(log, spec).map(|found| (found.timestamp.0, found.offset.0))
}

#[test]
fn timestamps_out_of_order_are_found() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    // Timestamps that alternately increase and decrease, with two records in each batch.
    let times = (0..80).map(|at: i64| START.0 + (at * 37) % 50 + at / 2).collect::<Vec<_>>();
    for pair in times.chunks(2) {
        let codec = if pair[0] % 3 == 0 { Codec::Lz4 } else { Codec::None };
        let options =
            BatchOptions { compression: Compression::of(codec), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        for time in pair {
            builder.append(Timestamp(*time), None, Some(b"some value that is not short"));
        }
        append(&mut log, builder.build().unwrap()).unwrap();
    }
    let check = |log: &Log| {
        for target in START.0 - 2..START.0 + 95 {
            let expected = times.iter().position(|time| *time >= target);
            let expected = expected.map(|at| (times[at], at as i64));
            assert_eq!(found(log, OffsetSpec::Timestamp(Timestamp(target))), expected, "{target}");
        }
        let largest = *times.iter().max().unwrap();
        let at = times.iter().position(|time| *time == largest).unwrap();
        assert_eq!(found(log, OffsetSpec::MaxTimestamp), Some((largest, at as i64)));
    };
    assert!(log.segments().count() > 3);
    check(&log);
    log.close_clean().unwrap();
    drop(log);
    check(&bench.open_clean().0);
    check(&bench.open().0);
}

#[test]
fn deleted_records_do_not_hide_later_matches() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    let times = (0..60).map(|at: i64| START.0 + (at * 37) % 50).collect::<Vec<_>>();
    for time in &times {
        append(&mut log, batch_at(Timestamp(*time), &["some value that is not short"])).unwrap();
    }
    assert!(log.segments().count() > 3);
    for start in 0..=times.len() {
        log.delete_records_before(Offset(start as i64)).unwrap();
        for target in START.0..START.0 + 51 {
            let expected = (start..times.len()).find(|at| times[*at] >= target);
            let expected = expected.map(|at| (times[at], at as i64));
            let found = found(&log, OffsetSpec::Timestamp(Timestamp(target)));
            assert_eq!(found, expected, "time {target} with the log start at {start}");
        }
    }
}

#[test]
fn a_nonblocking_lookup_returns_cache_misses() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    for at in 0..400 {
        append(&mut log, batch_at(Timestamp(START.0 + at), &["some value"])).unwrap();
    }
    log.close_clean().unwrap();
    drop(log);
    for target in (0..400).step_by(37) {
        // Nothing about the segments is in memory yet.
        let (log, _) = bench.open_clean();
        for name in bench.names() {
            bench.disk.evict(&bench.path(&name));
        }
        let spec = OffsetSpec::Timestamp(Timestamp(START.0 + target));
        let mut misses = 0;
        let search = loop {
            match log.offset_for(spec, OnMiss::Fail).unwrap() {
                OffsetFor::Missing(miss) => miss.load().unwrap(),
                OffsetFor::Search(search) => break search,
                OffsetFor::Known(found) => panic!("{found:?}"),
            }
            misses += 1;
            assert!(misses < 4 * log.segments().count());
        };
        assert!(misses > 0);
        assert_eq!(search.run().unwrap().unwrap().offset, Offset(target));
    }
}

#[test]
fn a_truncation_invalidates_a_running_search() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    fill(&mut log, 40);
    let lookup = |log: &Log| match log.offset_for(OffsetSpec::MaxTimestamp, OnMiss::Wait).unwrap() {
        OffsetFor::Search(search) => search,
        other => panic!("{other:?}"),
    };
    let search = lookup(&log);
    fill(&mut log, 80);
    assert!(!log.was_truncated_since(&search));
    log.truncate_to(Offset(60), Order::LeaderDiverges).unwrap();
    assert!(log.was_truncated_since(&search));
    let search = lookup(&log);
    assert!(!log.was_truncated_since(&search));
    log.delete_records_before(Offset(1)).unwrap();
    assert!(log.was_truncated_since(&search));
}

#[test]
fn without_timestamps_the_first_record_has_the_largest() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    append(&mut log, batch_at(Timestamp::NONE, &["a", "b"])).unwrap();
    append(&mut log, batch_at(Timestamp::NONE, &["c"])).unwrap();
    assert_eq!(found(&log, OffsetSpec::MaxTimestamp), Some((-1, 0)));
}

#[test]
fn special_timestamps_return_what_kafka_returns() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    assert_eq!(found(&log, OffsetSpec::MaxTimestamp), None);
    assert_eq!(found(&log, OffsetSpec::Timestamp(Timestamp(0))), None);
    append_in(&mut log, batch(&["a", "b"]), LeaderEpoch(4)).unwrap();
    let epoch = |spec| offset_for(&log, spec).unwrap().leader_epoch;
    assert_eq!(found(&log, OffsetSpec::Earliest), Some((-1, 0)));
    assert_eq!(found(&log, OffsetSpec::EarliestLocal), Some((-1, 0)));
    assert_eq!(found(&log, OffsetSpec::Latest), Some((-1, 2)));
    assert_eq!(found(&log, OffsetSpec::LatestTiered), Some((-1, -1)));
    assert_eq!(found(&log, OffsetSpec::EarliestPendingUpload), Some((-1, -1)));
    assert_eq!(epoch(OffsetSpec::Latest), Some(LeaderEpoch(4)));
    assert_eq!(epoch(OffsetSpec::Earliest), Some(LeaderEpoch(4)));
    assert_eq!(OffsetSpec::from_timestamp(-7), None);
    log.delete_records_before(Offset(1)).unwrap();
    // The record with the timestamp was deleted; the next one is returned.
    assert_eq!(found(&log, OffsetSpec::Timestamp(START)), Some((START.0, 1)));
}

#[test]
fn with_append_time_all_records_have_the_largest_timestamp() {
    let bench = Bench::new(LogConfig {
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    });
    let (mut log, _) = bench.open();
    let info = append(&mut log, batch_at(Timestamp(5), &["a", "b", "c"])).unwrap();
    assert_eq!(info.log_append_time, START);
    assert_eq!(found(&log, OffsetSpec::MaxTimestamp), Some((START.0, 0)));
    assert_eq!(found(&log, OffsetSpec::Timestamp(Timestamp(6))), Some((START.0, 0)));
    assert_eq!(read_all(&log).len(), 3);
}
