//! Histories, and what is copied and deleted.

use ottla_storage::log::{LogConfig, TieringConfig};
use ottla_system::sys::removal::Finding;

use super::*;
use crate::history::{History, recover_epochs};
use crate::plan::{self, LocalSegment};
use crate::record::Change;
use crate::record::SegmentState::{CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};

const TIERING: TieringConfig = TieringConfig {
    copies: true,
    local_retention_ms: 0,
    local_retention_bytes: 0,
    copy_lag_ms: 0,
    copy_lag_bytes: 0,
};

fn config(retention_ms: i64, retention_bytes: i64) -> LogConfig {
    LogConfig { retention_ms, retention_bytes, tiering: Some(TIERING), ..LogConfig::default() }
}

/// Local segments of 100 records.
fn local(log: &LogOutline) -> Vec<LocalSegment> {
    let bases = (log.local_start.0..log.log_end.0).step_by(100);
    bases.map(|base| LocalSegment { base: Offset(base), size: 100 }).collect()
}

/// The new log start, and the ends of the deleted segments, at time 1000.
fn expired(table: &SegmentTable, log: &LogOutline, config: &LogConfig) -> (i64, Vec<i64>) {
    let due = plan::expiry(table, log, &local(log), config, Timestamp(1000));
    (due.log_start.0, due.segments.iter().map(|(segment, _)| segment.end.0).collect())
}

fn three() -> [RemoteSegment; 3] {
    [segment(&[(0, 0)], 100), segment(&[(0, 100), (2, 150)], 200), segment(&[(2, 200)], 300)]
}

const EPOCHS: &[(i32, i64)] = &[(0, 0), (2, 150)];

#[test]
fn a_late_record_does_not_revive_a_segment() {
    let (mut table, one) = (SegmentTable::default(), segment(&[(0, 0)], 100));
    for state in [CopyStarted, DeletionStarted, CopyFinished, CopyStarted] {
        update(&mut table, &one, state);
    }
    assert_eq!(table.state_of(&one), Some(DeletionStarted));
    update(&mut table, &one, DeletionFinished);
    update(&mut table, &one, CopyFinished);
    assert!(table.is_empty());
}

#[test]
fn only_whole_finished_segments_without_a_gap_let_local_ones_go() {
    let [first, second, third] = three();
    let end = |table: &SegmentTable, log| History::of(table, &log).tiered_end.map(|end| end.0);
    let mut table = finished(&[first, third]);
    update(&mut table, &second, CopyStarted);
    assert_eq!(end(&table, outline(0, 400, EPOCHS)), Some(100));
    update(&mut table, &second, CopyFinished);
    assert_eq!(end(&table, outline(0, 400, EPOCHS)), Some(300));
    assert_eq!(end(&table, outline(0, 250, EPOCHS)), Some(200));
    assert_eq!(end(&table, outline(0, 400, &[(0, 0), (3, 150)])), Some(100));
}

#[test]
fn each_of_two_histories_reads_its_own_segments() {
    let table = finished(&[&three()[..], &[segment(&[(3, 120)], 300)]].concat());
    let read = |starts| {
        let log = outline(300, 400, starts);
        assert_eq!(recover_epochs(&table, &log), log.epochs);
        let extents = History::of(&table, &log).extents;
        extents.iter().map(|it| (it.segment.start.0, it.offsets.end.0)).collect::<Vec<_>>()
    };
    assert_eq!(read(EPOCHS), [(0, 100), (100, 200), (200, 300)]);
    assert_eq!(read(&[(0, 0), (3, 120)]), [(0, 100), (100, 120), (120, 300)]);
    assert_eq!(expired(&table, &outline(300, 400, EPOCHS), &config(-1, -1)), (0, vec![]));
}

#[test]
fn a_copy_serves_only_the_offsets_that_no_earlier_one_has() {
    let table = finished(&[segment(&[(0, 50)], 100), segment(&[(0, 0)], 140)]);
    let history = History::of(&table, &outline(140, 400, EPOCHS));
    let read = history.extents.iter().map(|it| (it.segment.start.0, it.offsets.end.0));
    assert_eq!(read.collect::<Vec<_>>(), [(0, 50), (50, 100), (0, 140)]);
    assert!(history.holes.is_empty());
}

#[test]
fn lost_and_wrong_epochs_are_taken_from_the_table() {
    let table = finished(&three());
    for wrong in
        [&[][..], &[(2, 300)], &[(1, 0), (2, 150)], &[(0, 0), (2, 250)], &[(0, 9), (2, 150)]]
    {
        assert_eq!(recover_epochs(&table, &outline(300, 400, wrong)), epochs(EPOCHS), "{wrong:?}");
    }
}

#[test]
fn retention_counts_each_record_once() {
    let table = finished(&[&three()[..], &[segment(&[(0, 50), (2, 150)], 250)]].concat());
    let log = outline(0, 400, EPOCHS);
    for bytes in 0..500 {
        let (start, deleted) = expired(&table, &log, &config(-1, bytes));
        assert!(400 - start >= bytes.min(400) && deleted.iter().all(|end| *end <= start));
    }
    let table = finished(&three());
    assert_eq!(expired(&table, &log, &config(-1, 200)), (200, vec![100, 200]));
    assert_eq!(expired(&table, &log, &config(-1, 201)), (100, vec![100]));
    assert_eq!(expired(&table, &log, &config(801, -1)), (100, vec![100]));
    assert_eq!(expired(&table, &log, &config(800, -1)), (200, vec![100, 200]));
}

#[test]
fn a_hole_moves_the_log_start_only_with_evidence() {
    let [first, _, third] = three();
    let (log, keep) = (outline(300, 400, EPOCHS), config(-1, -1));
    assert_eq!(expired(&finished(&[]), &log, &keep), (0, vec![]));
    assert_eq!(expired(&finished(&[first.clone(), third]), &log, &keep), (0, vec![]));
    let mut table = finished(&three());
    update(&mut table, &first, DeletionStarted);
    assert_eq!(expired(&table, &log, &keep), (100, vec![]));
    // Retention had moved the start before the topic was tiered.
    assert_eq!(expired(&finished(&[]), &outline(300, 400, &[(2, 300)]), &keep), (300, vec![]));
}

#[test]
fn wrong_epochs_delete_nothing_after_another_history_has_expired() {
    // After two unclean elections, the abandoned history has the higher epoch.
    for (own, other) in [(2, 0), (0, 1)] {
        let abandoned = segment(&[(other, 100)], 300);
        let live = [segment(&[(own, 100)], 150), segment(&[(own, 150)], 200)];
        let mut table = finished(&[&live[..], std::slice::from_ref(&abandoned)].concat());
        update(&mut table, &abandoned, DeletionStarted);
        for wrong in 0..4 {
            let mut log = outline(200, 300, &[(wrong, 100), (4, 200)]);
            log.log_start = Offset(100);
            log.epochs = recover_epochs(&table, &log);
            assert_eq!(expired(&table, &log, &config(-1, -1)), (100, vec![]), "{own} {wrong}");
        }
    }
}

#[test]
fn an_interrupted_copy_stays_until_it_is_replaced() {
    let mut table = finished(&three());
    update(&mut table, &segment(&[(2, 200)], 290), CopyStarted);
    update(&mut table, &segment(&[(2, 200)], 310), CopyStarted);
    assert_eq!(expired(&table, &outline(0, 400, EPOCHS), &config(-1, -1)), (0, vec![290]));
}

#[test]
fn the_log_start_deletes_no_segment_that_is_set_aside() {
    let [first, second, third] = three();
    let mut table = finished(&[first, second.clone()]);
    let mark = second.record(Change::SetAside(Finding::NotInMetadata), BrokerId(1), Timestamp(0));
    table.apply(Event::decode(&mark.unwrap()).unwrap().unwrap());
    update(&mut table, &third, CopyStarted);
    update(&mut table, &third, CopyFinished);
    let log = LogOutline { log_start: Offset(200), ..outline(200, 400, &[(2, 200)]) };
    assert_eq!(expired(&table, &log, &config(-1, -1)), (200, vec![]));
    assert_eq!(expired(&table, &log, &config(0, -1)), (300, vec![300]));
    // Nor does a new log that passes them.
    let mut beside = table.clone();
    let of_new_log = segment(&[(4, 0)], 250);
    [CopyStarted, CopyFinished].into_iter().for_each(|it| update(&mut beside, &of_new_log, it));
    let (start, ends) = expired(&beside, &outline(250, 400, &[(4, 0)]), &config(-1, 1));
    assert_eq!((start, ends), (250, vec![250]));
    // They are a part of the log again.
    assert_eq!(expired(&table, &outline(200, 400, EPOCHS), &config(-1, 300)), (100, vec![100]));
}

#[test]
fn a_copy_waits_for_transactions_and_for_its_lag() {
    let log = outline(0, 400, EPOCHS);
    let (segments, history) =
        (local(&log), History::of(&finished(&[segment(&[(0, 0)], 130)]), &log));
    let uncopied = plan::uncopied(&segments, &history, &log);
    assert_eq!(plan::next_copy(uncopied, Offset(199)), None);
    assert_eq!(plan::next_copy(uncopied, Offset(200)), Some(Offset(100)));
    assert_eq!(plan::next_copy(&segments[3..], Offset(400)), None);
    let is_due = |copy_lag_ms, copy_lag_bytes, age| {
        plan::is_copy_due(&TieringConfig { copy_lag_ms, copy_lag_bytes, ..TIERING }, uncopied, age)
    };
    assert!(is_due(0, -1, 0) && is_due(50, -1, 50) && is_due(50, -1, -1) && is_due(-1, 200, 0));
    assert!(!is_due(50, 201, 49) && !is_due(-1, -1, 999));
}
