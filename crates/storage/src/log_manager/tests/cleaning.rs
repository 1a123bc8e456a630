//! Compaction of several logs: which comes first, and errors.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use super::*;
use crate::log_manager::FailedLogs;

#[test]
fn the_dirtiest_log_is_compacted_first() {
    let site = Site::new(&["/a", "/b"]);
    let compacted = Arc::new(LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..LogConfig::clone(&small())
    });
    let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
    let (store, _) = site.loaded();
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried), "there is nothing");
    let held = (0..3).map(|partition| take(&store, partition)).collect::<Vec<_>>();
    let full = |held: &Held, count| {
        let mut log = held.0.lock();
        let end = log.log_end_offset().0 + count;
        fill(&mut log, end);
        log.high_watermark_advanced(Offset(end));
    };
    held.iter().for_each(|held| full(held, 40));
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried), "nor do they want it");
    held[1..].iter().for_each(|held| held.0.lock().set_config(compacted.clone()));
    let cleaned = || held.iter().map(|held| held.0.lock().marks().cleaned_to()).collect::<Vec<_>>();
    // Both logs are completely dirty, and are compacted one after the other.
    assert!(store.clean_dirtiest(&limits, &mut Unhurried));
    assert_eq!(cleaned().iter().flatten().count(), 1);
    assert!(store.clean_dirtiest(&limits, &mut Unhurried));
    let ends = held.iter().map(|held| held.0.lock().segments().last().unwrap().base());
    let ends = ends.collect::<Vec<_>>();
    assert_eq!(cleaned(), [None, Some(ends[1]), Some(ends[2])]);
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried), "they are clean");
    let left = read_all(&held[1].0.lock());
    assert_eq!(left.iter().filter(|(offset, _)| *offset < ends[1].0).count(), 1);
    let lines = ["/a", "/b"].map(|dir| {
        let path = format!("{dir}/cleaner-offset-checkpoint");
        if site.disk.exists(Path::new(&path)) { site.text(&path) } else { String::new() }
    });
    assert!(lines.concat().contains(&format!("t 1 {}\n", ends[1])), "{lines:?}");
    store.close_clean(1);
    drop((held, store));
    // The gaps stay explained for an operator who has moved the folder, or deleted the checkpoint.
    let folder = ["/a/t-1", "/b/t-1"].map(Path::new).into_iter().find(|it| site.disk.exists(it));
    let file = folder.unwrap().join("gap-checkpoint");
    assert_eq!(site.text(file.to_str().unwrap()), format!("0 {}\n", ends[1]));
    let (store, _) = site.loaded();
    let held = take(&store, 1);
    held.0.lock().set_config(compacted.clone());
    assert_eq!(held.0.lock().marks().cleaned_to(), Some(ends[1]));
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried));
    // A truncated log is dirty from its end on; a deleted one is removed from the checkpoint.
    held.0.lock().truncate_to(Offset(20), Order::LeaderDiverges).unwrap();
    assert_eq!(held.0.lock().marks().cleaned_to(), Some(Offset(20)));
    assert_eq!(held.0.lock().compacted_before(), Offset(20));
    store.delete(&[name(1)], Order::TopicDeleted).unwrap();
    let lines = ["/a", "/b"].map(|dir| {
        let path = format!("{dir}/cleaner-offset-checkpoint");
        if site.disk.exists(Path::new(&path)) { site.text(&path) } else { String::new() }
    });
    assert!(!lines.concat().contains("t 1 ") && lines.concat().contains("t 2 "), "{lines:?}");
}

#[test]
fn a_disk_error_during_compaction_takes_the_directory_offline() {
    let site = Site::new(&["/a"]);
    let compacted = Arc::new(LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..LogConfig::clone(&small())
    });
    let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 40);
    held.0.lock().high_watermark_advanced(Offset(40));
    held.0.lock().set_config(compacted);
    let before = read_all(&held.0.lock());
    let base = held.0.lock().segments().next().unwrap().base();
    let path = format!("/a/t-0/{base:020}.log", base = base.0);
    site.disk.tamper(Path::new(&path), |bytes| bytes[80] ^= 1);
    // A damaged log is skipped, so that others are compacted.
    assert!(store.clean_dirtiest(&limits, &mut Unhurried));
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried));
    assert!(store.online().count() == 1 && held.0.lock().is_under_repair());
    site.disk.tamper(Path::new(&path), |bytes| bytes[80] ^= 1);
    drop(held);
    drop(store);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    assert_eq!(read_all(&held.0.lock()), before);
    let config = held.0.lock().config().clone();
    held.0.lock().set_config(Arc::new(LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..LogConfig::clone(&config)
    }));
    held.0.lock().high_watermark_advanced(Offset(40));
    site.disk.break_with(Fault::full(3));
    assert!(!store.clean_dirtiest(&limits, &mut Unhurried));
    assert_eq!(store.online().count(), 0);
}

/// A crash can come before the result of a compaction is in its checkpoint.
#[test]
fn the_gaps_of_a_compaction_are_not_taken_for_lost_records() {
    let site = Site::new(&["/a"]);
    let compacted = Arc::new(LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..LogConfig::clone(&small())
    });
    let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
    let (store, _) = site.loaded();
    store.run_recovery_point_checkpoint();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 40);
    held.0.lock().high_watermark_advanced(Offset(40));
    held.0.lock().set_config(compacted);
    assert!(store.clean_dirtiest(&limits, &mut Unhurried));
    let kept = read_all(&held.0.lock());
    drop((held, store));
    site.disk.remove_file(Path::new("/a/cleaner-offset-checkpoint")).unwrap();
    site.disk.process_killed();
    let (store, _) = site.loaded();
    assert_eq!(read_all(&take(&store, 0).0.lock()), kept);
}

/// Fills a log with about 100 segments that are not synced, and makes it a compacted one.
fn compacted_backlog(store: &LogStore, partition: i32) -> Arc<Held> {
    let held = take(store, partition);
    let mut log = held.0.lock();
    fill(&mut log, 1200);
    assert!(log.segments().count() > 80);
    log.high_watermark_advanced(Offset(1200));
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    log.set_config(Arc::new(LogConfig { cleanup_policy, ..LogConfig::clone(&small()) }));
    drop(log);
    held
}

const LIMITS: CleanerLimits =
    CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };

#[test]
fn every_job_syncs_a_backlog_of_segments_with_few_open_files() {
    type Job = fn(&LogStore, &Held);
    let jobs: [(&str, Job); 4] = [
        ("the periodic sync", |store, _| store.run_flush()),
        ("a compaction", |store, _| assert!(store.clean_dirtiest(&LIMITS, &mut Unhurried))),
        ("a sync under the lock", |_, held| held.0.lock().flush(Offset(1200)).unwrap()),
        ("a clean shutdown", |store, _| store.close_clean(1)),
    ];
    for (job_name, job) in jobs {
        for is_restarted in [false, true] {
            let site = Site::new(&["/a"]);
            let (mut store, _) = site.loaded();
            let mut held = compacted_backlog(&store, 0);
            site.disk.allow_open(30);
            if is_restarted {
                drop((held, store));
                site.disk.process_killed();
                (store, _) = site.loaded();
                held = compacted_backlog(&store, 0);
            }
            job(&store, &held);
            let log = held.0.lock();
            let rolled = log.segments().last().unwrap().base();
            assert!(log.is_durable(rolled), "{job_name}, restarted: {is_restarted}");
            let records = read_all_before(&log, rolled);
            drop(log);
            drop((held, store));
            site.disk.power_lost(&Random::from_seed(1));
            let (store, _) = site.loaded();
            let after = read_all_before(&take(&store, 0).0.lock(), rolled);
            assert!(after.ends_with(&records) && !after.is_empty(), "{job_name}");
        }
    }
}

/// A log whose producer fills several segments whenever the lock is free, up to 5,000 records.
#[derive(Debug)]
struct BusyLog(Arc<Held>);

impl LogHolder for BusyLog {
    fn with_log(&self, act: &mut dyn FnMut(&mut Log)) {
        let mut log = self.0.0.lock();
        act(&mut log);
        let end = log.log_end_offset().0;
        fill(&mut log, (end + 100).min(5000));
    }
}

#[test]
fn a_sync_of_the_whole_log_ends_although_a_producer_keeps_rolling_segments() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let busy = Arc::new(BusyLog(take(&store, 0)));
    let weak: Weak<BusyLog> = Arc::downgrade(&busy);
    store.attach(&name(0), weak);
    fill(&mut busy.0.0.lock(), 200);
    store.flush_up_to(&name(0), Offset(i64::MAX));
    assert_eq!(busy.0.0.lock().recovery_point(), Offset(200));
}

/// Returns the records before `end`, or none if the log is closed.
fn read_all_before(log: &Log, end: Offset) -> Vec<(i64, String)> {
    let mut records = if log.check_online().is_ok() { read_all(log) } else { Vec::new() };
    records.retain(|(offset, _)| *offset < end.0);
    records
}

#[test]
fn the_cleaner_skips_a_log_that_fails_and_tries_it_again_later() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = [compacted_backlog(&store, 0), compacted_backlog(&store, 1)];
    let mut failed = FailedLogs::default();
    let (first, candidate) = store.dirtiest(&failed).unwrap();
    // A log cannot be compacted while another job writes to its directory.
    let other_job = held[first.partition as usize].0.lock().begin_cleaning(candidate);
    assert!(!store.clean(first.clone(), &LIMITS, &mut Unhurried));
    failed.add(first.clone(), Duration::from_secs(100));

    let (second, _) = store.dirtiest(&failed).unwrap();
    assert_ne!(second, first);
    assert!(store.clean(second, &LIMITS, &mut Unhurried));
    let backoff = Duration::from_secs(15);
    failed.retry_after(backoff, Duration::from_secs(114));
    assert!(store.dirtiest(&failed).is_none());

    drop(other_job);
    failed.retry_after(backoff, Duration::from_secs(115));
    assert_eq!(store.dirtiest(&failed).unwrap().0, first);
    assert!(store.clean(first, &LIMITS, &mut Unhurried));
}

#[test]
fn work_on_demand_gets_its_turn_between_two_compactions() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let (compactions, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    let waits: Vec<usize> = std::thread::scope(|scope| {
        // As the cleaner does with a backlog: it takes the lock again at once.
        scope.spawn(|| {
            while !is_done.load(SeqCst) && compactions.load(SeqCst) < 2000 {
                let _alone = store.maintenance.lock();
                compactions.fetch_add(1, SeqCst);
                std::thread::park_timeout(Duration::from_millis(3));
            }
        });
        let wait = |_| {
            let last = compactions.load(SeqCst);
            while compactions.load(SeqCst) == last && last < 2000 {
                std::thread::yield_now();
            }
            let before = compactions.load(SeqCst);
            let _alone = store.maintenance.lock();
            compactions.load(SeqCst) - before
        };
        let waits = (0..40).map(wait).collect();
        is_done.store(true, SeqCst);
        waits
    });
    // A busy machine can delay a thread before it has queued for the lock.
    assert!(waits.iter().sum::<usize>() < 400, "compactions that went first: {waits:?}");
}
