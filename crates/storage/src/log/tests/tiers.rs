//! The local part of a tiered log, also with a power failure at each step.

use ottla_system::sys::memory_disk::Fault;
use ottla_system::sys::random::Random;

use super::*;
use crate::log::damage::DamageKind;

const END: Offset = Offset(40);

/// A log that keeps as little as it may, with four epochs and a producer that has only the first record.
fn filled() -> (Bench, Log) {
    let mut bench = Bench::small();
    bench.config.tiering = Some(TieringConfig {
        copies: true,
        local_retention_ms: -1,
        local_retention_bytes: 0,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
    });
    let (mut log, _) = bench.open();
    append_in(&mut log, produced(5, 0, 0, &["first"]), LeaderEpoch(0)).unwrap();
    for offset in 1..END.0 as i32 {
        append_in(&mut log, batch(&["value"]), LeaderEpoch(offset / 10)).unwrap();
    }
    (bench, log)
}

fn offload(log: &mut Log, tiered_end: Offset) -> Option<()> {
    if let Some((end, flush)) = log.set_tiered_end(tiered_end).ok()? {
        let mut next = Some(flush);
        while let Some(flush) = next {
            flush.run().ok()?;
            next = log.finish_tiered_flush(end, flush).ok()?;
        }
    }
    log.run_retention(END).ok().map(drop)
}

fn assert_continues(log: &Log) {
    assert_eq!(log.log_start_offset(), Offset::ZERO);
    assert!(log.producers().get(ProducerId(5)).is_some());
    for offset in 0..log.log_end_offset().0 {
        assert_eq!(
            log.epochs().epoch_for_offset(Offset(offset)),
            Some(LeaderEpoch(offset as i32 / 10))
        );
    }
}

#[test]
fn many_copied_segments_are_released_with_few_open_files() {
    for is_synced in [false, true] {
        let (bench, mut log) = filled();
        while log.segments().count() < 60 {
            append_in(&mut log, batch(&["value"]), LeaderEpoch(4)).unwrap();
        }
        let rolled = log.segments().last().unwrap().base();
        if is_synced {
            log.flush(rolled).unwrap();
        }
        bench.disk.allow_open(30);
        offload(&mut log, rolled).unwrap();
        log.run_retention(rolled).unwrap();
        assert_eq!(log.local_start_offset(), rolled);
    }
}

#[test]
fn local_retention_deletes_only_what_is_copied_and_rolls_the_rest() {
    let (_bench, mut log) = filled();
    let bases: Vec<_> = log.segments().map(Segment::base).collect();
    assert_eq!(log.run_retention(END).unwrap(), 0);
    offload(&mut log, bases[2] + -1).unwrap();
    assert_eq!(log.local_start_offset(), bases[1]);
    assert!(log.read(Offset(0), END, 100, true).is_err());
    offload(&mut log, bases[bases.len() - 1]).unwrap();
    assert_eq!(
        log.segments().map(Segment::base).collect::<Vec<_>>(),
        [bases[bases.len() - 1], END]
    );
    assert_continues(&log);
    log.set_config(Arc::default());
    assert_eq!(log.log_start_offset(), bases[bases.len() - 1]);
}

#[test]
fn a_truncation_takes_back_what_was_copied() {
    let (_bench, mut log) = filled();
    let (end, flush) = log.set_tiered_end(END).unwrap().unwrap();
    assert!(log.finish_tiered_flush(end, flush).unwrap().is_none());
    log.truncate_to(Offset(30), Order::LeaderDiverges).unwrap();
    assert_eq!(log.run_retention(END).unwrap(), 0);
}

#[test]
fn a_damaged_segment_is_no_copy() {
    let (bench, mut log) = filled();
    let mut upload = log.begin_upload(Offset::ZERO).unwrap().unwrap();
    bench.disk.flip(&bench.path("00000000000000000000.log"), 220, 1);
    upload.check.run().unwrap();
    assert!(log.finish_upload(&upload).is_err());
    assert!(log.begin_upload(Offset::ZERO).is_err());
}

#[test]
fn a_lost_producer_snapshot_is_derived_for_the_copy() {
    let (bench, log) = filled();
    let upload = log.begin_upload(Offset::ZERO).unwrap().unwrap();
    bench.disk.lose(&bench.path(&format!("{:020}.snapshot", upload.end)));
    assert_eq!(log.begin_upload(Offset::ZERO).unwrap().unwrap().producers, upload.producers);
}

#[test]
fn the_state_before_the_local_start_survives_a_power_failure() {
    let mut checked = 0;
    for seed in 0..300 {
        let (bench, mut log) = filled();
        log.roll_to(END).unwrap();
        bench.disk.break_with(Fault::stop(seed / 5));
        offload(&mut log, END);
        let has_deleted = log.local_start_offset() > Offset::ZERO;
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        bench.disk.repair();
        let (log, _) = bench.open();
        if has_deleted {
            assert_eq!(log.log_end_offset(), END, "{seed}");
            assert_continues(&log);
            checked += 1;
        }
    }
    assert!(checked > 50, "{checked}");
}

#[test]
fn a_follower_continues_after_remote_records_with_their_state_or_not_at_all() {
    let (_bench, mut source) = filled();
    offload(&mut source, Offset(30)).unwrap();
    let state = source.state_at_local_start().unwrap();
    let mut restored = 0;
    for seed in 0..250 {
        let bench = Bench::new(LogConfig::clone(source.config()));
        let (mut log, _) = bench.open();
        bench.disk.break_with(Fault::stop(seed / 5));
        let is_done = log.continue_after_remote(&state).is_ok();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        bench.disk.repair();
        let (log, _) = bench.open();
        if is_done || log.log_end_offset() > Offset::ZERO {
            assert_eq!((log.local_start_offset(), log.log_end_offset()), (state.end, state.end));
            assert_continues(&log);
            restored += 1;
        }
    }
    assert!((1..250).contains(&restored), "{restored}");
}

#[test]
fn producers_survive_damage_to_all_snapshots() {
    for is_before_offload in [true, false] {
        let (bench, mut log) = filled();
        let damage = || {
            let names = bench.names().into_iter().filter(|name| name.ends_with(".snapshot"));
            names.for_each(|name| bench.disk.flip(&bench.path(&name), 12, 1));
        };
        is_before_offload.then(damage);
        offload(&mut log, Offset(30)).unwrap();
        (!is_before_offload).then(damage);
        drop(log);
        assert_continues(&bench.open().0);
    }
}

#[test]
fn epochs_return_with_a_log_start_that_was_set_back() {
    let (bench, mut log) = filled();
    log.delete_records_before(Offset(25)).unwrap();
    log.close_clean().unwrap();
    let (mut log, _) = bench.open_clean();
    assert!(log.restore_first_epochs().unwrap() && !log.restore_first_epochs().unwrap());
    assert_continues(&log);
}

#[test]
fn a_forged_epoch_does_not_displace_those_before_it() {
    let (bench, mut log) = filled();
    let (second, size) =
        log.segments_from(Offset::ZERO).map(|(it, end)| (end, it.size())).next().unwrap();
    log.delete_records_before(second).unwrap();
    log.close_clean().unwrap();
    let last_epoch = size as usize - batch(&["value"]).len() + 15;
    bench.disk.flip(&bench.path("00000000000000000000.log"), last_epoch, 4);
    let (mut log, _) = bench.open_clean();
    assert!(log.restore_first_epochs().unwrap());
    assert_continues(&log);
}

#[test]
fn one_wrong_epoch_in_a_batch_costs_none_of_the_remote_records() {
    let len = batch(&["value"]).len();
    for (is_clean, wrong) in [(true, 0), (true, 64), (false, 0), (false, 1), (false, 64)] {
        for offset in 20..END.0 - 1 {
            let (bench, mut log) = filled();
            // The first batch of an epoch ends a segment.
            log.truncate_to(Offset(31), Order::LeaderDiverges).unwrap();
            log.roll_to(Offset(31)).unwrap();
            for _ in 31..END.0 {
                append_in(&mut log, batch(&["value"]), LeaderEpoch(3)).unwrap();
            }
            offload(&mut log, Offset(20)).unwrap();
            let base = log.segments_from(Offset(offset)).next().unwrap().0.base();
            log.close_clean().unwrap();
            let at = (offset - base.0) as usize * len + 15;
            bench.disk.tamper(&bench.path(&format!("{:020}.log", base.0)), |it| it[at] = wrong);
            let (mut log, _) = if is_clean { bench.open_clean() } else { bench.open() };
            let check = |log: &mut Log| {
                let mut check = log.begin_check(base).unwrap();
                check.run().unwrap();
                log.finish_check(&check).unwrap();
                log.damage().find(|it| it.kind == DamageKind::Epoch).cloned()
            };
            if let Some(damage) = check(&mut log) {
                log.settle_epochs(damage.base, &[], true).unwrap();
            }
            let case = format!("{is_clean} {wrong} {offset}");
            assert_eq!(check(&mut log), None, "{case}");
            // A lower epoch can be in order with its neighbours.
            let is_certain = |other: &i64| *other != offset || wrong > 3 && offset == 30;
            for other in (0..log.log_end_offset().0).filter(is_certain) {
                let epoch = log.epochs().epoch_for_offset(Offset(other));
                assert_eq!(epoch, Some(LeaderEpoch(other as i32 / 10)), "{case}: {other}");
            }
        }
    }
}

#[test]
fn a_wrong_epoch_in_the_checkpoint_truncates_no_follower_to_a_remote_offset() {
    let (bench, mut log) = filled();
    offload(&mut log, Offset(20)).unwrap();
    let local_start = log.local_start_offset();
    assert!(local_start > Offset(10) && local_start < Offset(20), "{local_start}");
    log.close_clean().unwrap();
    bench.disk.tamper(&bench.path("leader-epoch-checkpoint"), |it| {
        *it = "0\n3\n0 0\n2 10\n3 30\n".into();
    });
    let found = bench.open_clean().0.contradicted_epoch(&[Offset(9), Offset(10)], OnMiss::Wait);
    assert_eq!(found.unwrap().map(|damage| damage.offsets.start), Some(local_start));
}

#[test]
fn the_start_stays_in_the_checkpoint_after_tiering_is_switched_off() {
    let (bench, mut log) = filled();
    log.set_config(Arc::new(LogConfig {
        tiering: None,
        remote_delete_on_disable: true,
        ..bench.config.clone()
    }));
    assert!(log.marks.is_tiered());
}

#[test]
fn snapshots_of_a_killed_process_are_synced_before_their_segments_go() {
    for seed in 0..30 {
        let (bench, mut log) = filled();
        log.roll_to(END).unwrap();
        drop(log);
        let (mut log, _) = bench.open();
        offload(&mut log, Offset(30)).unwrap();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(seed));
        assert_continues(&bench.open().0);
    }
}

#[test]
fn the_clock_of_a_follower_without_local_records_expires_no_producer() {
    let (bench, mut log) = filled();
    log.roll_to(END).unwrap();
    offload(&mut log, END).unwrap();
    assert_eq!(log.size(), 0);
    log.set_following(true);
    bench.clock.jump(std::time::Duration::from_hours(8 * 24));
    log.remove_expired_producers(86_400_000);
    assert_continues(&log);
}
