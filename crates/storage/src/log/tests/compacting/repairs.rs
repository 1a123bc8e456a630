//! Checks and repairs of a log that is compacted meanwhile.

use ottla_system::sys::memory_disk::Capacity;

use super::*;
use crate::log::damage::rewrite::Rewrite;
use crate::log::damage::search::{self, Search};

/// Each round leaves one closed segment with the same name and size.
fn overwrite_all_keys(bench: &Bench, log: &mut Log) {
    for key in ["a", "b", "c"] {
        put(log, &[(key, Some("one size"))]);
    }
    roll(log);
    compact(bench, log);
}

#[test]
fn a_check_that_compaction_overtakes_raises_no_alarm() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let (mut check, size) = (log.begin_check(Offset::ZERO).unwrap(), log.size());
    overwrite_all_keys(&bench, &mut log);
    assert_eq!((log.segments().count(), log.size()), (2, size));
    check.run().unwrap();
    log.finish_check(&check).unwrap();
    assert_eq!((log.health().damage_found(), log.damage().count()), (0, 0));
}

#[test]
fn a_repair_and_a_search_that_compaction_overtakes_do_not_count() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let rewrite = log.begin_whole_rewrite(&log.ticket([]), log.log_end_offset()).unwrap();
    let found = log.offset_for(OffsetSpec::Timestamp(START), OnMiss::Wait);
    let Ok(OffsetFor::Search(search)) = found else { panic!("{found:?}") };
    overwrite_all_keys(&bench, &mut log);
    assert!(!log.honours(&rewrite.ticket) && log.was_truncated_since(&search));
}

/// Fills the first hole of `log` from the closed segments of `source`.
fn search_in(log: &mut Log, source: &Log) -> search::Found {
    let mut check = log.begin_check(Offset::ZERO).unwrap();
    check.run().unwrap();
    log.finish_check(&check).unwrap();
    search_for(&mut log.begin_rewrite(Offset::ZERO).unwrap().unwrap(), source)
}

fn search_for(rewrite: &mut Rewrite, source: &Log) -> search::Found {
    let damage = rewrite.damage[0].clone();
    let mut search = Search::new(rewrite, &damage).unwrap();
    while search.is_open() {
        let slice = source.read(search.next, source.log_end_offset(), 1000, true).unwrap();
        search.take(&search.usable(&slice.read().unwrap(), false)).unwrap();
    }
    search.finish(None).unwrap()
}

#[test]
fn batches_of_a_compacted_log_are_not_taken_because_their_length_fits() {
    let replica = |last: &str| {
        let bench = bench();
        let (mut log, _) = bench.open();
        for key in ["a", "b", "c", last] {
            put(&mut log, &[(key, Some("one size"))]);
        }
        roll(&mut log);
        compact(&bench, &mut log);
        (bench, log)
    };
    // One has kept offset 0 and the other offset 1, so the hole before offset 2 has the same size.
    let (_other, other) = replica("b");
    let (_same, same) = replica("a");
    for (source, expected) in [(&other, search::Found::Different), (&same, search::Found::All)] {
        let (bench, mut log) = replica("a");
        bench.disk.flip(&bench.path("00000000000000000000.log"), 70, 1);
        assert_eq!(search_in(&mut log, source), expected);
    }
}

/// A whole copy would leave a `-stray` folder after a plain power failure.
#[test]
fn a_torn_hole_takes_batches_that_their_source_has_compacted_unless_tombstones_expire_soon() {
    for keys in [["a", "b"], ["b", "a"], ["a", "a"]] {
        let replica = || {
            let bench = bench();
            let (mut log, _) = bench.open();
            for segment in [keys, ["a", "c"]] {
                for key in segment {
                    put(&mut log, &[(key, Some("one size"))]);
                }
                log.roll_to(log.log_end_offset()).unwrap();
            }
            (bench, log)
        };
        let (other, mut source) = replica();
        roll(&mut source);
        compact(&other, &mut source);
        let (bench, _) = replica();
        bench.disk.tamper(&bench.path("00000000000000000000.log"), Vec::clear);
        let open = || Log::open_replica(&bench.dir(), bench.options(), true).unwrap().0;
        let mut log = open();
        *bench.checkpoint.marks.lock() = Some(log.marks().clone());
        let mut rewrite = log.begin_rewrite(Offset::ZERO).unwrap().unwrap();
        assert_eq!(search_for(&mut rewrite, &source), search::Found::Different, "{keys:?}");
        drop(rewrite);
        let mut rewrite = log.begin_rewrite(Offset::ZERO).unwrap().unwrap();
        rewrite.has_short_lived_tombstones = false;
        assert_eq!(search_for(&mut rewrite, &source), search::Found::All);
        rewrite.finish().unwrap();
        assert!(log.finish_rewrite(&mut rewrite).unwrap());
        drop(log);
        let log = checking::checked(open());
        assert_eq!(log.damage().next(), None, "{keys:?}");
        assert_eq!(contents(&log), contents(&source));
    }
}

#[test]
fn segments_that_a_repair_replaces_as_a_whole_are_set_aside() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let name = "00000000000000000000.log";
    let before = bench.disk.bytes(&bench.path(name));
    let mut rewrite = log.begin_whole_rewrite(&log.ticket([]), log.log_end_offset()).unwrap();
    let all = rewrite.damage[0].clone();
    rewrite.patch(&all, &batches(&before).next().unwrap().unwrap()).unwrap();
    rewrite.commit_patch(&all, true).unwrap();
    rewrite.finish().unwrap();
    assert!(log.finish_rewrite(&mut rewrite).unwrap() && contents(&log).len() == 1);
    let folders = bench.disk.list("/logs".as_ref()).unwrap();
    let stray = folders.iter().find(|it| it.name.ends_with("-stray")).unwrap();
    assert_eq!(bench.disk.bytes(&Path::new("/logs").join(&stray.name).join(name)), before);
}

#[test]
fn recovery_takes_the_gap_at_the_end_of_a_whole_copy_for_no_damage() {
    let bench = bench();
    let (mut log, _) = bench.open();
    for _ in 0..2 {
        append(&mut log, batch(&["a"])).unwrap();
    }
    log.roll_to(Offset(2)).unwrap();
    let sound = bench.disk.bytes(&bench.path("00000000000000000000.log"));
    let mut rewrite = log.begin_whole_rewrite(&log.ticket([]), Offset(2)).unwrap();
    let all = rewrite.damage[0].clone();
    rewrite.patch(&all, &batches(&sound).next().unwrap().unwrap()).unwrap();
    rewrite.commit_patch(&all, true).unwrap();
    rewrite.finish().unwrap();
    assert!(log.finish_rewrite(&mut rewrite).unwrap());
    drop(log);
    assert!(!Log::open_replica(&bench.dir(), bench.options(), true).unwrap().1.has_hole);
}

/// The source may lack the later ones, or be damaged there.
#[test]
fn a_whole_copy_leaves_the_segments_after_the_damage_that_are_not_compacted() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let compacted = log.compacted_before();
    for _ in 0..2 {
        append(&mut log, batch(&["later"])).unwrap();
        log.roll_to(log.log_end_offset()).unwrap();
    }
    let end = log.log_end_offset();
    for (until, replaced) in [(Offset(1), compacted), (end + -1, end + -1), (end, end)] {
        let rewrite = log.begin_whole_rewrite(&log.ticket([]), until).unwrap();
        assert_eq!(rewrite.damage[0].offsets, Offset::ZERO..replaced);
    }
}

#[test]
fn a_repair_and_a_compaction_never_write_the_same_files() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let candidate = log.cleaning_candidate().unwrap().unwrap();
    let job = log.begin_cleaning(candidate);
    bench.disk.flip(&bench.path("00000000000000000000.log"), 70, 1);
    let mut check = log.begin_check(Offset::ZERO).unwrap();
    check.run().unwrap();
    log.finish_check(&check).unwrap();
    assert!(log.begin_rewrite(Offset::ZERO).unwrap().is_none());
    drop(job);
    assert!(log.begin_rewrite(Offset::ZERO).unwrap().is_some());
}

#[test]
fn a_repair_leaves_half_of_the_free_space() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let sound = bench.disk.bytes(&bench.path("00000000000000000000.log"));
    let size = sound.len() as u64;
    for (free, fits) in [(2 * size - 1, false), (2 * size, true)] {
        let counts = |path: &Path| path.extension().is_some_and(|it| it == "cleaned");
        bench.disk.set_capacity(Some(Capacity { bytes: free, counts }));
        let mut rewrite = log.begin_whole_rewrite(&log.ticket([]), log.log_end_offset()).unwrap();
        let all = rewrite.damage[0].clone();
        let copied = Search::new(&mut rewrite, &all).unwrap().take(&sound);
        assert_eq!((copied.is_ok(), rewrite.cost), (fits, if fits { size } else { 0 }));
    }
}

#[test]
fn a_repair_notices_that_the_disk_has_filled_while_it_waited() {
    let bench = bench();
    let (mut log, _) = bench.open();
    overwrite_all_keys(&bench, &mut log);
    let sound = bench.disk.bytes(&bench.path("00000000000000000000.log"));
    let (first, rest) = sound.split_at(batches(&sound).next().unwrap().unwrap().bytes().len());
    let mut rewrite = log.begin_whole_rewrite(&log.ticket([]), log.log_end_offset()).unwrap();
    let all = rewrite.damage[0].clone();
    let mut search = Search::new(&mut rewrite, &all).unwrap();
    search.take(first).unwrap();
    let counts = |path: &Path| path.extension().is_some_and(|it| it == "cleaned");
    bench.disk.set_capacity(Some(Capacity { bytes: first.len() as u64 + 1, counts }));
    assert!(search.take(rest).is_err());
    assert_eq!(bench.disk.overflows(), 0);
}
