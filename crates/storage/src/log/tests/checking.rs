//! Checks and repairs: every flipped bit is found or harmless, and sound logs raise no alarm.

use std::assert_matches;
use std::cell::RefCell;

use ottla_system::sys::memory_disk::Fault;
use ottla_system::sys::random::Random;

use super::transactions::{Producer, end, produce};
use super::*;
use crate::log::damage::check::check_segment;
use crate::log::damage::offline::{Checkpointed, check_folder};

/// A closed log of some segments with growing timestamps, two epochs and interleaved transactions.
fn written(seed: u64) -> Bench {
    let config =
        LogConfig { segment_bytes: 700, index_interval_bytes: 100, ..LogConfig::default() };
    let (bench, random) = (Bench::new(config), Random::from_seed(seed));
    let (mut log, _) = bench.open();
    let mut producers = [Producer::default(); 2];
    for step in 0..24 {
        let id = random.below(2) as usize;
        match random.below(5) {
            0 => drop(append(&mut log, batch_at(Timestamp(START.0 + step), &["a", "b"])).unwrap()),
            1 | 2 if producers[id].is_open => {
                end(&mut log, id, &mut producers[id], step % 3 == 0, 2).unwrap()
            }
            _ => produce(&mut log, id, &mut producers[id]).unwrap(),
        }
    }
    produce(&mut log, 0, &mut producers[0]).unwrap();
    end(&mut log, 0, &mut producers[0], false, 2).unwrap();
    for _ in 0..3 {
        append_in(&mut log, batch(&["later"]), LeaderEpoch(4)).unwrap();
    }
    log.close_clean().unwrap();
    bench.checkpoint.write();
    bench
}

pub(super) fn checked(log: Log) -> Log {
    let bases: Vec<_> = log.segments().map(Segment::base).collect();
    let log = RefCell::new(log);
    for base in bases {
        check_segment(&|act| act(&mut log.borrow_mut()), base, |_| true).unwrap();
    }
    log.into_inner()
}

fn files(bench: &Bench, suffix: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let names = bench.names().into_iter().filter(|name| name.ends_with(suffix));
    names
        .map(|name| bench.path(&name))
        .map(|path| (path.clone(), bench.disk.bytes(&path)))
        .collect()
}

fn all_batches(bench: &Bench) -> Vec<u8> {
    files(bench, ".log").into_iter().flat_map(|(_, bytes)| bytes).collect()
}

/// Replaces all damage by the batches in `sound`.
fn repair(log: &mut Log, sound: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    while let Some(mut rewrite) = log.begin_rewrite(Offset::ZERO)? {
        for damage in rewrite.damage.clone() {
            for batch in batches(sound).map(Result::unwrap) {
                if damage.offsets.contains(&batch.header().base_offset) {
                    rewrite.patch(&damage, &batch)?;
                }
            }
            rewrite.commit_patch(&damage, true)?;
        }
        rewrite.finish()?;
        assert!(log.finish_rewrite(&mut rewrite)?);
    }
    Ok(())
}

/// For each batch, whether a reader with `read_committed` that begins there skips it.
fn hidden(log: &Log, sound: &[u8]) -> Vec<bool> {
    let is_hidden = |header: &BatchHeader| {
        let (from, upper) = (header.base_offset, header.next_offset());
        let aborted = log.aborted_transactions(from, upper, OnMiss::Wait).unwrap().unwrap();
        !header.attributes.is_control()
            && aborted.iter().any(|it| it.producer_id == header.producer_id)
    };
    headers(sound).iter().map(is_hidden).collect()
}

/// What a log derives from its batches.
fn derived(log: &Log, sound: &[u8]) -> impl PartialEq + std::fmt::Debug + use<> {
    let largest = |segment: &Segment| segment.largest(OnMiss::Wait).unwrap().timestamp;
    let by_time = |step| offset_for(log, OffsetSpec::Timestamp(Timestamp(START.0 + step)));
    (
        (hidden(log, sound), log.producers().to_snapshot(), log.epochs().clone()),
        (log.segments().map(largest).collect::<Vec<_>>(), (0..24).map(by_time).collect::<Vec<_>>()),
    )
}

#[test]
fn a_marker_in_a_hole_before_the_log_start_leaves_no_transaction_open() {
    for restarts_before_it_is_settled in [false, true] {
        let bench = Bench::new(LogConfig::default());
        let (mut log, _) = bench.open();
        let (mut ended, mut open) = (Producer::default(), Producer::default());
        produce(&mut log, 0, &mut ended).unwrap();
        produce(&mut log, 1, &mut open).unwrap();
        log.roll_to(Offset(2)).unwrap();
        end(&mut log, 0, &mut ended, false, 2).unwrap();
        log.roll_to(Offset(3)).unwrap();
        produce(&mut log, 1, &mut open).unwrap();
        drop(log);
        // As a power failure leaves them.
        bench.disk.tamper(&bench.path(&format!("{:020}.log", 2)), |bytes| bytes.fill(0));
        bench.disk.lose(&bench.path(&format!("{:020}.snapshot", 3)));
        let reopen = |log_start| {
            let options = LogOptions { log_start, ..bench.options() };
            Log::open_replica(&bench.dir(), options, true).unwrap().0
        };
        let mut log = reopen(Offset::ZERO);
        assert!(log.is_under_repair());
        if restarts_before_it_is_settled {
            log = reopen(Offset(3));
        } else {
            log.marks().set_high_watermark(Offset(4));
            log.delete_records_before(Offset(3)).unwrap();
            assert!(log.begin_rewrite(Offset::ZERO).unwrap().is_none());
        }
        for _ in 0..2 {
            let is_open =
                |id| log.producers().has_ongoing_transaction(ProducerId(id), ProducerEpoch(0));
            assert_eq!([0, 1].map(is_open), [false, true]);
            assert!(log.producers().get(ProducerId(0)).is_none(), "its sequence can be outdated");
            log = reopen(Offset(3));
        }
    }
}

#[test]
fn a_sound_log_raises_no_alarm() {
    for seed in 0..30 {
        let bench = written(seed);
        for clean in [true, false] {
            let (log, _) = bench.open_with(LogOptions { clean, ..bench.options() }).unwrap();
            assert_eq!(checked(log).health().damage_found(), 0, "{seed}");
        }
    }
}

#[test]
fn a_bit_in_an_index_is_found_or_harmless() {
    let bench = written(1);
    let sound = all_batches(&bench);
    let expected = derived(&bench.open_clean().0, &sound);
    assert!(hidden(&bench.open_clean().0, &sound).contains(&true));
    let indexes = files(&bench, "index");
    for (path, bytes) in &indexes {
        for (at, bit) in (0..bytes.len()).flat_map(|at| [(at, 0x01), (at, 0x04), (at, 0x80)]) {
            bench.disk.tamper(path, |bytes| bytes[at] ^= bit);
            let log = checked(bench.open_clean().0);
            assert_eq!(derived(&log, &sound), expected, "{path:?} {at} {bit}");
            for (path, sound) in &indexes {
                bench.disk.tamper(path, |bytes| bytes.clone_from(sound));
            }
        }
    }
}

#[test]
fn a_bit_in_a_segment_costs_only_its_batch_until_the_repair() {
    let bench = written(1);
    let (sound, segments) = (all_batches(&bench), files(&bench, ".log"));
    let expected = derived(&bench.open_clean().0, &sound);
    let (path, bytes) = &segments[1];
    let places = (0..bytes.len()).filter(|at| *at < 150 || at % 7 == 0);
    let places =
        places.filter(|at| epoch_positions(bytes).iter().all(|it| !(*it..it + 4).contains(at)));
    for (at, is_crash) in places.flat_map(|at| [(at, false), (at, true)]) {
        let what = format!("byte {at}, crash: {is_crash}");
        bench.disk.tamper(path, |bytes| bytes[at] ^= 1 << (at % 8));
        let options = match is_crash {
            true => LogOptions { recovery_point: Some(Offset::ZERO), ..bench.options() },
            false => LogOptions { clean: true, ..bench.options() },
        };
        let mut log = checked(Log::open_replica(&bench.dir(), options, true).unwrap().0);
        let [damage] = &log.damage().cloned().collect::<Vec<_>>()[..] else { panic!("{what}") };
        assert!(
            damage.bytes.contains(&(at as u64)) && damage.offsets.end - damage.offsets.start <= 4,
            "{what}: {damage}"
        );
        for header in headers(&sound) {
            let read = log.read(header.base_offset, log.log_end_offset(), 1 << 20, true);
            if damage.offsets.contains(&header.base_offset) {
                assert_matches!(read, Err(ReadError::Log(error)) if error.is_under_repair(),
                    "{what}"
                );
            } else {
                let bytes = read.unwrap().read().unwrap();
                assert_eq!(headers(&bytes)[0], header, "{what}");
                assert!(batches(&bytes).all(|batch| batch.unwrap().check_crc().is_ok()), "{what}");
            }
        }
        repair(&mut log, &sound).unwrap();
        assert_eq!(
            (files(&bench, ".log"), derived(&log, &sound)),
            (segments.clone(), derived(&bench.open_clean().0, &sound)),
            "{what}"
        );
        assert_eq!(derived(&log, &sound), expected, "{what}");
        assert!(
            !log.marks().is_damaged() && !bench.names().contains(&"repair-checkpoint".to_owned())
        );
    }
}

fn epoch_positions(segment: &[u8]) -> Vec<usize> {
    let lengths = headers(segment).into_iter().map(|header| header.total_len);
    lengths.scan(12, |at, len| Some(std::mem::replace(at, *at + len))).collect()
}

/// Gives so many adjacent batches another epoch, wherever they fit. No replica has a copy.
fn expect_epochs_restored(count: usize, wrong: fn(usize) -> i32) {
    let sound = all_batches(&written(1));
    let expected = derived(&written(1).open_clean().0, &sound);
    let segments = files(&written(1), ".log");
    let places = segments
        .iter()
        .flat_map(|(path, bytes)| epoch_positions(bytes).into_iter().map(move |at| (path, at)));
    for adjacent in places.collect::<Vec<_>>().windows(count) {
        for (clean, has_replicas) in [(true, false), (false, false), (false, true)] {
            let (bench, what) = (written(1), format!("{adjacent:?} {clean} {has_replicas}"));
            for (number, (path, at)) in adjacent.iter().enumerate() {
                let epoch = wrong(number).to_be_bytes();
                bench.disk.tamper(path, |bytes| bytes[*at..at + 4].copy_from_slice(&epoch));
            }
            let mut options = LogOptions { clean, ..bench.options() };
            options.leader_epoch = options.topic_id.map(|id| (id, LeaderEpoch(5)));
            options.recovery_point =
                options.recovery_point.map(|it| if clean { it } else { Offset::ZERO });
            let mut log =
                checked(Log::open_replica(&bench.dir(), options, has_replicas).unwrap().0);
            assert!(log.health().damage_found() > 0 && !log.is_under_repair(), "{what}");
            for dispute in log.damage().cloned().collect::<Vec<_>>() {
                log.settle_epochs(dispute.base, &[], true).unwrap();
            }
            assert!(all_batches(&bench) == sound, "{what}");
            let log = checked(log);
            assert!(!log.marks().is_damaged(), "{what}");
            assert_eq!(derived(&log, &sound), expected, "{what}");
        }
    }
}

#[test]
fn an_impossible_epoch_costs_no_record_where_no_replica_has_a_copy() {
    expect_epochs_restored(1, |_| 64);
    expect_epochs_restored(1, |_| -8);
}

#[test]
fn no_epoch_above_the_partitions_is_adopted_from_adjacent_batches() {
    expect_epochs_restored(2, |_| 64);
    expect_epochs_restored(3, |number| 6 + number as i32);
}

#[test]
fn a_batch_at_the_border_of_two_epochs_waits_for_the_other_replicas() {
    let bench = written(1);
    let sound = all_batches(&bench);
    let (path, bytes) = files(&bench, ".log").into_iter().rfind(|it| !it.1.is_empty()).unwrap();
    let last = headers(&bytes).pop().unwrap();
    bench.disk.flip(&path, bytes.len() - last.total_len + 15, 1);
    let (mut log, damaged) = (checked(bench.open_clean().0), all_batches(&bench));
    let dispute = log.damage().next().cloned().unwrap();
    log.settle_epochs(dispute.base, &[], false).unwrap();
    assert!(all_batches(&bench) == damaged && log.marks().is_damaged());
    log.settle_epochs(dispute.base, &[last], false).unwrap();
    assert!(all_batches(&bench) == sound && !checked(log).marks().is_damaged());
}

/// A replica that believed it would not see where another one's log diverges.
#[test]
fn recovery_adopts_no_wrong_epoch_at_a_border() {
    for (offset, wrong) in [(1, 1), (1, 3), (2, 0), (2, 1), (3, 5), (4, 3), (4, 4)] {
        let bench = Bench::small();
        let (mut log, _) = bench.open();
        for epoch in [0, 0, 3, 3, 5, 5] {
            append_in(&mut log, batch(&["a"]), LeaderEpoch(epoch)).unwrap();
        }
        let (epochs, sound) = (log.epochs().clone(), all_batches(&bench));
        drop(log);
        let (path, bytes) = files(&bench, ".log").remove(0);
        bench.disk.tamper(&path, |it| it[epoch_positions(&bytes)[offset] + 3] = wrong);
        let (mut log, _) = Log::open_replica(&bench.dir(), bench.options(), true).unwrap();
        assert_eq!(*log.epochs(), epochs, "{wrong} at {offset}");
        log.settle_epochs(Offset::ZERO, &[headers(&bytes)[offset]], false).unwrap();
        assert!(all_batches(&bench) == sound && *log.epochs() == epochs, "{wrong} at {offset}");
    }
}

#[test]
fn a_batch_with_a_wrong_checksum_keeps_its_epoch() {
    let bench = written(1);
    let path = &files(&bench, ".log")[1].0;
    bench.disk.flip(path, 15, 64);
    bench.disk.flip(path, 62, 1);
    let damaged = all_batches(&bench);
    assert!(checked(bench.open_clean().0).is_under_repair());
    assert_eq!(all_batches(&bench), damaged);
}

#[test]
fn damage_that_a_second_reading_does_not_find_replaces_nothing() {
    let bench = written(1);
    let (sound, path) = (all_batches(&bench), &files(&bench, ".log")[1].0);
    bench.disk.flip(path, 70, 1);
    let mut log = checked(bench.open_clean().0);
    let mut rewrite = log.begin_rewrite(Offset::ZERO).unwrap().unwrap();
    assert_eq!(rewrite.refuted().unwrap(), []);
    bench.disk.flip(path, 70, 1);
    let refuted = rewrite.refuted().unwrap();
    assert!(!log.confirm(&mut rewrite, &refuted).unwrap() && !log.marks().is_damaged());
    assert!(all_batches(&bench) == sound && files(&bench, ".damaged").is_empty());
}

#[test]
fn a_repair_keeps_the_bytes_that_it_replaces() {
    let bench = written(1);
    let (sound, path) = (all_batches(&bench), &files(&bench, ".log")[1].0);
    bench.disk.flip(path, 70, 1);
    let damaged = bench.disk.bytes(path);
    repair(&mut checked(bench.open_clean().0), &sound).unwrap();
    let [(_, kept)] = &files(&bench, ".damaged")[..] else { panic!("{:?}", bench.names()) };
    assert!(kept.len() > 70 && damaged.starts_with(kept));
}

#[test]
fn a_missing_segment_is_found_and_restored() {
    let bench = written(1);
    let (sound, segments) = (all_batches(&bench), files(&bench, ".log"));
    let expected = derived(&bench.open_clean().0, &sound);
    let first = remove_second_segment(&bench);
    let (log, _) = bench.open_clean();
    let slice = log.read(first, log.log_end_offset(), 100, true).unwrap();
    assert_eq!(log.unexplained_gap(first, &slice, false), Some(Offset::ZERO));
    let mut log = checked(log);
    assert!(log.read(first, log.log_end_offset(), 100, true).is_err());
    repair(&mut log, &sound).unwrap();
    assert_eq!((files(&bench, ".log"), derived(&log, &sound)), (segments, expected));
}

/// Recovery cannot tell such a gap from compaction, and derives the state without its batches.
#[test]
fn the_state_after_a_gap_in_a_compacted_log_is_derived_again_when_it_is_filled() {
    let mut config = LogConfig::default();
    config.cleanup_policy.compact = true;
    let (bench, mut producer) = (Bench::new(config), Producer::default());
    let (mut log, _) = bench.open();
    produce(&mut log, 0, &mut producer).unwrap();
    log.roll_to(log.log_end_offset()).unwrap();
    end(&mut log, 0, &mut producer, false, 2).unwrap();
    log.roll_to(log.log_end_offset()).unwrap();
    append(&mut log, batch(&["later"])).unwrap();
    let sound = all_batches(&bench);
    let expected = derived(&log, &sound);
    drop(log);
    bench.disk.tamper(&files(&bench, ".log")[1].0, Vec::clear);
    files(&bench, ".snapshot").iter().for_each(|(path, _)| bench.disk.lose(path));
    let options = LogOptions { recovery_point: None, ..bench.options() };
    let mut log = checked(Log::open_replica(&bench.dir(), options, true).unwrap().0);
    repair(&mut log, &sound).unwrap();
    assert_eq!(derived(&log, &sound), expected);
}

#[test]
fn a_repair_can_be_interrupted_anywhere() {
    for point in 0.. {
        let bench = written(1);
        let (sound, segments) = (all_batches(&bench), files(&bench, ".log"));
        let expected = derived(&bench.open_clean().0, &sound);
        bench.disk.tamper(&segments[1].0, |bytes| bytes[100] ^= 1);
        let unknown = LogOptions { recovery_point: None, ..bench.options() };
        let (mut log, _) = bench.open_with(unknown).unwrap();
        bench.disk.break_with(Fault::stop(point));
        let is_done = repair(&mut log, &sound).is_ok();
        drop(log);
        bench.disk.power_lost(&Random::from_seed(point));
        let mut log = checked(bench.open().0);
        repair(&mut log, &sound).unwrap();
        assert_eq!((all_batches(&bench), derived(&log, &sound)), (sound, expected), "{point}");
        if is_done {
            return assert!(point > 20);
        }
    }
}

#[test]
fn a_torn_hole_stays_torn_until_the_log_is_cut_there() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    fill(&mut log, 40);
    let second = log.segments().nth(1).unwrap().base();
    drop(log);
    let path = bench.path(&format!("{:020}.log", second.0));
    bench.disk.tamper(&path, |bytes| bytes.truncate(10));
    let (mut log, report) = Log::open_replica(&bench.dir(), bench.options(), true).unwrap();
    assert!(report.has_hole && log.log_end_offset() == Offset(40));
    log.close_clean().unwrap();
    let options = LogOptions { clean: true, recovery_point: Some(Offset(40)), ..bench.options() };
    let (mut log, _) = Log::open_replica(&bench.dir(), options, true).unwrap();
    assert_eq!(log.first_torn().unwrap().offsets.start, second);
    assert!(log.cut_at_torn().unwrap());
    assert_eq!((read_all(&log), log.log_end_offset()), (values(0..second.0), second));
    assert!(files(&bench, ".damaged").len() >= 3 && !log.marks().is_damaged());
}

#[test]
fn a_followers_clock_deletes_nothing() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    fill(&mut log, 40);
    append(&mut log, produced(5, 0, 0, &["x"])).unwrap();
    log.set_following(true);
    bench.clock.jump(std::time::Duration::from_hours(8 * 24));
    log.remove_expired_producers(86_400_000);
    assert_eq!(log.run_retention(Offset(41)).unwrap(), 0);
    assert!(log.producers().get(ProducerId(5)).is_some());
    // Its leader has deleted them.
    log.delete_records_before(Offset(41)).unwrap();
    log.run_retention(Offset(41)).unwrap();
    assert_eq!(log.size(), 0);
}

#[test]
fn a_batch_whose_offset_lies_beyond_its_segment_is_not_read_as_one_after_a_gap() {
    let bench = Bench::new(LogConfig::default());
    let (mut log, _) = bench.open();
    fill(&mut log, 1);
    log.roll_to(Offset(1)).unwrap();
    append_in(&mut log, batch(&["x"]), LeaderEpoch(1)).unwrap();
    log.close_clean().unwrap();
    bench.disk.tamper(&bench.path(&format!("{:020}.log", 0)), |bytes| bytes[7] ^= 4);
    let (log, _) = bench.open_clean();
    let suspect = log.contradicted_epoch(&[Offset::ZERO], OnMiss::Wait).unwrap().unwrap();
    assert_eq!(suspect.offsets.start, Offset::ZERO);
    assert!(log.read(Offset::ZERO, Offset(2), 1000, true).is_err());
}

#[test]
fn a_batch_whose_offset_is_too_low_is_not_skipped_as_a_gap() {
    for (damaged, bit) in [(4, 4), (6, 2), (7, 1)] {
        let bench = Bench::new(LogConfig::default());
        let (mut log, _) = bench.open();
        for offset in 0..9 {
            if offset == 4 || offset == 8 {
                log.roll_to(Offset(offset)).unwrap();
            }
            append_in(&mut log, batch(&["x"]), LeaderEpoch(0)).unwrap();
        }
        log.close_clean().unwrap();
        bench.disk.tamper(&bench.path(&format!("{:020}.log", 4)), |bytes| {
            let size = bytes.len() / 4;
            bytes[(damaged - 4) * size + 7] ^= bit;
        });
        let (log, _) = bench.open_clean();
        assert!(log.read(Offset(damaged as i64), Offset(9), 1000, true).is_err(), "{damaged}");
    }
}

fn remove_second_segment(bench: &Bench) -> Offset {
    let segments = files(bench, ".log");
    let stem = segments[1].0.file_stem().unwrap().to_str().unwrap();
    for name in bench.names().iter().filter(|name| name.starts_with(stem)) {
        bench.disk.shared().remove_file(&bench.path(name)).unwrap();
    }
    Offset(stem.parse().unwrap())
}

#[test]
fn an_open_transaction_is_not_read_past_a_missing_segment() {
    let (bench, mut producer) = (Bench::small(), Producer::default());
    let (mut log, _) = bench.open();
    produce(&mut log, 1, &mut producer).unwrap();
    fill(&mut log, 15);
    end(&mut log, 1, &mut producer, false, 2).unwrap();
    fill(&mut log, 40);
    log.close_clean().unwrap();
    remove_second_segment(&bench);
    let ((log, _), mut unchecked) = (bench.open_clean(), None);
    let _ =
        log.find_aborted((Offset(0), Offset(1)), AbortSearch::Full, OnMiss::Wait, &mut unchecked);
    assert_eq!(unchecked, Some(Offset::ZERO));
    let found = checked(log).aborted_transactions(Offset(0), Offset(1), OnMiss::Wait);
    assert!(found.is_err_and(|error| error.is_under_repair()));
}

#[test]
fn a_gap_that_nobody_can_fill_is_reported_once() {
    let bench = written(1);
    let first = remove_second_segment(&bench);
    let mut log = checked(bench.open_clean().0);
    let gap = log.damage().next().unwrap().clone();
    log.give_up(&gap).unwrap();
    let log = checked(bench.open_clean().0);
    assert_eq!(log.health().damage_found(), 0);
    assert_eq!(
        log.read(first, log.log_end_offset(), 1, true).unwrap().first_offset,
        gap.offsets.end
    );
}

#[test]
fn a_log_with_the_note_of_an_inherited_commit_from_an_earlier_release_opens() {
    let bench = Bench::small();
    fill(&mut bench.open().0, 3);
    let note = bench.path("inherited-commit");
    ottla_system::sys::disk::replace_file(&*bench.disk.shared(), &note, b"5 2 0\n").unwrap();
    let log = checked(bench.open().0);
    assert_eq!(log.health().damage_found(), 0);
    assert_eq!(read_all(&log), values(0..3));
}

#[test]
fn a_last_batch_after_a_gap_needs_a_checkpoint_even_in_a_compacted_log() {
    for (high_watermark, end) in [(4, 3), (260, 260)] {
        let cleanup_policy = CleanupPolicy { delete: false, compact: true };
        let bench = Bench::new(LogConfig { cleanup_policy, ..LogConfig::default() });
        fill(&mut bench.open().0, 4);
        bench.disk.tamper(&files(&bench, ".log")[0].0, |bytes| bytes[3 * 78 + 6] ^= 1);
        let options = LogOptions { high_watermark: Offset(high_watermark), ..bench.options() };
        let (log, _) = Log::open_replica(&bench.dir(), options, true).unwrap();
        assert_eq!(log.log_end_offset(), Offset(end));
    }
}

#[test]
fn a_truncation_takes_no_producer_state_from_before_its_snapshot() {
    let bench = Bench::new(LogConfig::default());
    let (mut log, _) = bench.open();
    append(&mut log, produced(5, 0, 0, &["a"])).unwrap();
    log.roll_to(Offset(1)).unwrap();
    for sequence in 1..3 {
        append(&mut log, produced(5, 0, sequence, &["a"])).unwrap();
    }
    // The first batch claims 17 offsets.
    bench.disk.tamper(&files(&bench, ".log")[0].0, |bytes| bytes[26] ^= 0x10);
    log.truncate_to(Offset(2), Order::LeaderDiverges).unwrap();
    assert_eq!(log.producers().iter().next().unwrap().1.last_sequence(), 1);
}

#[test]
fn the_snapshot_of_a_clean_stop_shows_that_the_last_segment_is_missing() {
    let bench = written(1);
    let open =
        || bench.open_with(LogOptions { clean: true, recovery_point: None, ..bench.options() });
    assert!(!open().unwrap().1.lacks_end);
    bench.disk.shared().remove_file(&files(&bench, ".log").pop().unwrap().0).unwrap();
    assert!(open().unwrap().1.lacks_end);
}

#[test]
fn a_lowered_epoch_is_not_blamed_on_the_batch_before_it() {
    for batches in [2, 3] {
        let bench = Bench::new(LogConfig::default());
        let (mut log, _) = bench.open();
        for _ in 0..batches {
            append_in(&mut log, batch(&["a"]), LeaderEpoch(2)).unwrap();
        }
        bench.disk.tamper(&files(&bench, ".log")[0].0, |bytes| {
            let second = bytes.len() / batches;
            bytes[second + 15] ^= 2;
        });
        let mut log = checked(log);
        for dispute in log.damage().cloned().collect::<Vec<_>>() {
            assert_eq!(dispute.offsets, Offset(1)..Offset(2));
            log.settle_epochs(dispute.base, &[], true).unwrap();
        }
        let epochs = headers(&all_batches(&bench)).into_iter().map(|it| it.leader_epoch.0);
        assert_eq!(
            (epochs.collect::<Vec<_>>(), log.health().damage_found()),
            (vec![2; batches], 1)
        );
    }
}

#[test]
fn an_index_without_its_segment_shows_a_gap_among_compacted_ones() {
    let bench = written(1);
    let (sound, segments) = (all_batches(&bench), files(&bench, ".log"));
    bench.disk.shared().remove_file(&segments[1].0).unwrap();
    let open = || {
        let options = LogOptions { clean: true, cleaned_to: Some(Offset(25)), ..bench.options() };
        bench.open_with(options).unwrap().0
    };
    assert!(open().is_under_repair() && open().is_under_repair());
    let (synced, cleaned_to) = (Offset::ZERO, Offset(25));
    let known = Checkpointed { synced, is_clean: true, log_start: Offset::ZERO, cleaned_to };
    let report = check_folder(&bench.options().files, &bench.dir(), known, false).unwrap();
    assert!(report.findings[0].ends_with("are missing after it"), "{report:?}");
    repair(&mut open(), &sound).unwrap();
    assert_eq!((checked(open()).health().damage_found(), all_batches(&bench)), (0, sound));
}

/// A sync of the active segment leaves out its indexes, and recovery does not read it once it is closed.
#[test]
fn power_failures_around_a_roll_leave_no_wrong_index() {
    for seed in 0..300 {
        let (bench, random) = (Bench::small(), Random::from_seed(seed));
        let config = LogConfig { segment_bytes: 1 << 20, ..bench.config.clone() };
        let bench = Bench { config, ..bench };
        let (mut log, _) = bench.open();
        let fill = |log: &mut Log, value: &str| {
            for _ in 0..40 {
                let timestamp = Timestamp(START.0 + log.log_end_offset().0);
                append(log, batch_at(timestamp, &[value])).unwrap();
            }
            log.flush(log.log_end_offset()).unwrap();
        };
        fill(&mut log, "first");
        if seed % 2 == 0 {
            log.close_clean().unwrap();
            bench.checkpoint.write();
            log = bench.open_clean().0;
            log.truncate_to(Offset(10), Order::LeaderDiverges).unwrap();
            fill(&mut log, "of another length");
        }
        bench.checkpoint.write();
        log.roll_to(log.log_end_offset()).unwrap();
        for _ in 0..2 {
            drop(log);
            bench.disk.power_lost(&random);
            log = bench.open().0;
        }
        assert_eq!(checked(log).health().damage_found(), 0, "seed {seed}");
    }
}

#[test]
fn a_wrong_last_offset_is_not_adopted_without_a_recovery_point() {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    for _ in 0..3 {
        append(&mut log, batch(&["a"])).unwrap();
    }
    log.close_clean().unwrap();
    let segment = bench.path("00000000000000000000.log");
    bench.disk.flip(&segment, bench.disk.bytes(&segment).len() / 3 * 2 + 6, 1);
    let options = LogOptions { clean: true, recovery_point: None, ..bench.options() };
    let (log, report) = Log::open_replica(&bench.dir(), options, true).unwrap();
    assert_eq!((log.log_end_offset(), report.lacks_end), (Offset(2), true));
}

#[test]
fn a_first_batch_with_an_impossible_epoch_is_corrected_without_the_file() {
    expect_first_epoch_restored(13, 2);
    expect_first_epoch_restored(12, 0x80);
}

fn expect_first_epoch_restored(byte: usize, bit: u8) {
    let bench = Bench::small();
    let (mut log, _) = bench.open();
    for _ in 0..3 {
        append_in(&mut log, batch(&["a"]), LeaderEpoch(2)).unwrap();
    }
    drop(log);
    let sound = all_batches(&bench);
    bench.disk.flip(&bench.path("00000000000000000000.log"), byte, bit);
    bench.disk.lose(&bench.path("leader-epoch-checkpoint"));
    let leader_epoch = bench.options().topic_id.map(|id| (id, LeaderEpoch(2)));
    let mut log = bench.open_with(LogOptions { leader_epoch, ..bench.options() }).unwrap().0;
    log.settle_epochs(Offset::ZERO, &[], true).unwrap();
    assert!(all_batches(&bench) == sound && log.health().damage_found() == 1);
}
