//! The leader epoch by which a log competes in a comparison of lost replicas.

use super::*;

#[test]
fn an_epoch_without_records_counts_only_if_the_log_was_committed_in_it() {
    let bench = Bench::new(LogConfig::default());
    let (mut log, _) = bench.open();
    fill(&mut log, 3);
    log.assign_epoch(LeaderEpoch(4), Offset(3)).unwrap();
    assert_eq!(log.confirmed_epoch(), LeaderEpoch(0));
    log.close_clean().unwrap();
    let (mut log, _) = bench.open_clean();
    assert_eq!(log.confirmed_epoch(), LeaderEpoch(0));
    log.commit_inherited(LeaderEpoch(5), Offset(3));
    // As the follower of a later leader with the same records.
    log.truncate_to(Offset(3), Order::LeaderDiverges).unwrap();
    drop(log);
    let (mut log, _) = bench.open();
    assert_eq!(log.confirmed_epoch(), LeaderEpoch(5));
    log.truncate_to(Offset(2), Order::LeaderDiverges).unwrap();
    assert_eq!(log.confirmed_epoch(), LeaderEpoch(0));
    append_in(&mut log, batch(&["x"]), LeaderEpoch(6)).unwrap();
    drop(log);
    assert_eq!(bench.open().0.confirmed_epoch(), LeaderEpoch(6));
    assert!(bench.names().contains(&"inherited-commit".to_owned()));
    bench.open_with(LogOptions { high_watermark: Offset(3), ..bench.options() }).unwrap();
    assert!(!bench.names().contains(&"inherited-commit".to_owned()));
}

#[test]
fn an_emptied_log_keeps_the_epoch_of_its_last_commit() {
    for (is_inherited, expected) in [(false, LeaderEpoch(0)), (true, LeaderEpoch(4))] {
        let bench = Bench::new(LogConfig::default());
        let (mut log, _) = bench.open();
        fill(&mut log, 3);
        log.assign_epoch(LeaderEpoch(4), Offset(3)).unwrap();
        if is_inherited {
            log.commit_inherited(LeaderEpoch(4), Offset(3));
        }
        log.high_watermark_advanced(Offset(3));
        assert_eq!(log.confirmed_epoch(), LeaderEpoch(4));
        log.delete_records_before(Offset(3)).unwrap();
        for _ in 0..3 {
            assert_eq!(log.confirmed_epoch(), expected);
            assert_eq!(log.compared_epochs().epoch_for_offset(Offset(2)), Some(LeaderEpoch(0)));
            drop(log);
            let (log_start, high_watermark) = (Offset(3), Offset(3));
            let options = LogOptions { log_start, high_watermark, ..bench.options() };
            log = bench.open_with(options).unwrap().0;
        }
        log.truncate_fully_and_start_at(Offset(7), Order::LogStart).unwrap();
        assert_eq!(log.confirmed_epoch(), LeaderEpoch::NONE);
    }
}

#[test]
fn no_flipped_bit_of_the_note_gives_another_epoch() {
    let reopened = |change: &dyn Fn(&mut Vec<u8>)| {
        let bench = Bench::new(LogConfig::default());
        let (mut log, _) = bench.open();
        fill(&mut log, 3);
        log.commit_inherited(LeaderEpoch(5), Offset(3));
        drop(log);
        bench.disk.tamper(&bench.path("inherited-commit"), change);
        bench.open().0.confirmed_epoch().0
    };
    for bit in 0..32 * 8 {
        let epoch = reopened(&|bytes| {
            let at = bit / 8 % bytes.len();
            bytes[at] ^= 1 << (bit % 8);
        });
        assert_eq!(epoch, 0, "bit {bit}");
    }
    assert_eq!(reopened(&|_| ()), 5);
    assert_eq!(reopened(&|bytes| *bytes = b"6 2 0\n".to_vec()), 6, "the form without a checksum");
}
