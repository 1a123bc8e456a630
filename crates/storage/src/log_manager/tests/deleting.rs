//! Deleted logs and segments, whose files are removed later.

use super::*;
use crate::log_manager::maintenance::SEGMENTS_PER_RETENTION_STEP;

#[test]
fn a_failed_removal_is_tried_again_and_fails_nothing() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let (kept, _deleted) = (take(&store, 0), take(&store, 1));
    fill(&mut kept.0.lock(), 40);
    kept.0.lock().delete_records_before(Offset(30)).unwrap();
    kept.0.lock().run_retention(Offset(40)).unwrap();
    store.delete(&[name(1)], Order::TopicDeleted).unwrap();
    let leftovers = || {
        site.clock.advance(Duration::from_secs(61));
        store.run_removals();
        let has = |dir, suffix| site.entries(dir).iter().any(|name| name.ends_with(suffix));
        [has("/a", "-delete"), has("/a/t-0", ".deleted")]
    };
    site.disk.break_with(Fault::read_only());
    assert_eq!(leftovers(), [true; 2]);
    site.disk.repair();
    assert!(append(&mut kept.0.lock(), batch(&["x"])).is_ok());
    assert_eq!(leftovers(), [false; 2]);
}

#[test]
fn a_deleted_log_closes_its_files_although_clients_refer_to_it() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    let slice = held.0.lock().read(Offset(0), Offset(20), 200, true).unwrap().regions.remove(0);
    let file = Arc::downgrade(&slice.file);
    let lease = slice.into_lease().file;
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    fill(&mut take(&store, 0).0.lock(), 20);
    assert!(file.upgrade().is_none() && lease.open().is_err());
}

#[test]
fn a_deleted_log_is_removed_later_and_can_be_created_again() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    let slice = held.0.lock().read(Offset(0), Offset(20), 200, true).unwrap();
    let end = held.0.lock().log_end_offset();
    held.0.lock().flush(end).unwrap();
    store.run_recovery_point_checkpoint();
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    assert_eq!(site.text("/a/recovery-point-offset-checkpoint"), "0\n0\n");
    assert!(append(&mut held.0.lock(), batch(&["x"])).is_err());
    assert!(!slice.read().unwrap().is_empty(), "who was reading goes on");
    let deleted = |site: &Site| site.entries("/a").iter().any(|name| name.ends_with("-delete"));
    assert!(deleted(&site));
    let again = take(&store, 0);
    assert_eq!(again.0.lock().log_end_offset(), Offset(0));
    store.run_removals();
    assert!(deleted(&site));
    site.clock.advance(Duration::from_secs(61));
    store.run_removals();
    assert!(!deleted(&site) && site.disk.exists(Path::new("/a/t-0")));
    // Directories that an earlier run has marked for deletion are removed, too.
    site.disk.create_dir_all(Path::new("/a/t-9.0123456789abcdef0123456789abcdef-delete")).unwrap();
    drop((held, again, store));
    let (store, _) = site.loaded();
    site.clock.advance(Duration::from_secs(61));
    store.run_removals();
    assert!(!deleted(&site));
}

#[test]
fn a_deleted_segment_can_be_sent_until_it_is_removed_or_the_broker_restarts() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 80);
    let slice = held.0.lock().read(Offset(0), Offset(80), 200, true).unwrap().regions.remove(0);
    let lease = slice.into_lease().file;
    held.0.lock().delete_records_before(Offset(30)).unwrap();
    held.0.lock().run_retention(Offset(80)).unwrap();
    // This takes the descriptors.
    assert_eq!(read_all(&held.0.lock()), values(30..80));
    assert!(lease.open().is_ok());
    drop((held, store));
    let _restarted = site.loaded();
    assert!(!site.entries("/a/t-0").iter().any(|name| name.ends_with(".deleted")));
}

#[test]
fn a_log_that_is_no_longer_used_does_not_blame_its_directory() {
    let endings: [fn(&mut Log); 2] = [Log::retire, |log| log.close_clean().unwrap()];
    for end in endings {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        // A partition does this before the store forgets its log, so jobs still find it.
        end(&mut held.0.lock());
        let error = store.retain_now(&name(0)).unwrap_err();
        assert_eq!(error.replace('\\', "/"), "/a/t-0: the log was deleted, moved or closed");
    }
}

#[test]
fn a_copy_that_is_deleted_during_its_sync_fails_no_directory() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    let future = store.create_future(&name(0), &held.0.lock(), &store.directories()[1]).unwrap();
    fill(&mut future.lock(), 3);
    site.disk.stall_syncs();
    std::thread::scope(|scope| {
        let sync = scope.spawn(|| future.flush());
        while site.disk.waits() == 0 && !sync.is_finished() {
            std::thread::yield_now();
        }
        // As `drop_future`, without the syncs that would wait, too.
        store.leave_future(&name(0), &future);
        site.disk.rename(future.lock().dir(), Path::new("/b/deleted")).unwrap();
        site.disk.resume();
        assert!(sync.join().unwrap().is_err());
    });
    assert!(store.all_online());
}

/// The owner of a log, which notes what happens to the disk while it holds the lock.
#[derive(Debug)]
struct Watched {
    log: Mutex<Log>,
    disk: MemoryDisk,
    most_changes: Mutex<u64>,
    files_removed: Mutex<usize>,
}

impl LogHolder for Watched {
    fn with_log(&self, act: &mut dyn FnMut(&mut Log)) {
        let files = || self.disk.files(Path::new("/a/t-0")).len();
        let (changes, before) = (self.disk.operations(), files());
        act(&mut self.log.lock());
        let mut most = self.most_changes.lock();
        *most = (self.disk.operations() - changes).max(*most);
        *self.files_removed.lock() += before.saturating_sub(files());
    }
}

/// Returns a synced log with one record in each segment, of which retention keeps only the last.
fn expired_log(store: &LogStore, segments: usize) -> Log {
    let config = LogConfig { segment_bytes: 100, retention_bytes: 1, ..LogConfig::default() };
    let mut log = store.open_log(&name(0), TOPIC, Arc::new(config), ANYWHERE).unwrap();
    fill(&mut log, segments as i64);
    let end = log.log_end_offset();
    log.flush(end).unwrap();
    log.high_watermark_advanced(end);
    store.run_recovery_point_checkpoint();
    assert_eq!(log.segments().count(), segments);
    log
}

fn delete_and_remove(site: &Site, store: &LogStore) {
    store.run_retention();
    site.clock.advance(Duration::from_secs(61));
    store.run_removals();
}

#[test]
fn retention_holds_a_lock_for_a_few_renames_and_for_no_removal() {
    let most_changes = |segments| {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let watched = Arc::new(Watched {
            log: Mutex::new(expired_log(&store, segments)),
            disk: site.disk.clone(),
            most_changes: Mutex::default(),
            files_removed: Mutex::default(),
        });
        let weak: Weak<Watched> = Arc::downgrade(&watched);
        store.attach(&name(0), weak);
        delete_and_remove(&site, &store);
        assert_eq!(watched.log.lock().segments().count(), 1);
        assert!(site.entries("/a/t-0").len() <= 6, "{:?}", site.entries("/a/t-0"));
        assert_eq!(*watched.files_removed.lock(), 0);
        *watched.most_changes.lock()
    };
    assert_eq!(most_changes(300), most_changes(3 * SEGMENTS_PER_RETENTION_STEP));
}

#[test]
fn a_crash_at_any_point_of_a_long_retention_leaves_the_end_of_the_log() {
    const SEGMENTS: usize = SEGMENTS_PER_RETENTION_STEP + 3;
    for point in 0.. {
        assert!(point < 1000, "retention never ends");
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = hold(&store, 0, expired_log(&store, SEGMENTS));
        site.disk.break_with(Fault::stop(point));
        delete_and_remove(&site, &store);
        let is_complete = site.disk.refusals() == 0;
        drop((held, store));
        match point % 3 {
            0 => site.disk.power_lost(&Random::from_seed(point)),
            _ => site.disk.process_killed(),
        }
        let (store, _) = site.loaded();
        let log = store.open_log(&name(0), TOPIC, small(), ANYWHERE).unwrap();
        let start = log.log_start_offset().0;
        assert!(start < SEGMENTS as i64 && !log.marks().is_damaged(), "{point}");
        assert_eq!(read_all(&log), values(start..SEGMENTS as i64), "{point}");
        assert!(!site.entries("/a/t-0").iter().any(|name| name.ends_with(".deleted")), "{point}");
        if is_complete {
            break;
        }
    }
}

#[test]
fn a_late_removal_leaves_a_new_log_of_the_same_name_alone() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let old = hold(&store, 0, expired_log(&store, 3));
    store.run_retention();
    site.clock.advance(Duration::from_secs(61));
    let mut removal = old.0.lock().begin_removal().unwrap();
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    let _new = hold(&store, 0, expired_log(&store, 3));
    store.run_retention();
    let files = site.entries("/a/t-0");
    removal.run().unwrap();
    assert_eq!(site.entries("/a/t-0"), files);
}

#[test]
fn a_deletion_writes_only_the_checkpoints_that_name_the_log() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = [0, 1, 2].map(|partition| take(&store, partition));
    fill(&mut held[2].0.lock(), 3);
    held[2].0.lock().delete_records_before(Offset(1)).unwrap();
    let syncs_for = |partition| {
        let before = site.disk.syncs();
        store.delete(&[name(partition)], Order::TopicDeleted).unwrap();
        site.disk.syncs() - before
    };
    syncs_for(0);
    // The rename has one sync, and each file has two. The log starts have a copy.
    assert_eq!([syncs_for(1), syncs_for(2)], [1 + 2 * 2, 1 + 4 * 2]);
    assert_eq!(site.text("/a/log-start-offset-checkpoint"), "0\n0\n");
}

#[test]
fn a_roll_after_a_truncation_within_a_batch_costs_no_later_record() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    for values in [&["kept"][..], &["cut", "cut"]] {
        append(&mut held.0.lock(), batch(values)).unwrap();
    }
    held.0.lock().truncate_to(Offset(2), Order::LeaderDiverges).unwrap();
    store.retain_now(&name(0)).unwrap();
    append(&mut held.0.lock(), batch(&["later"])).unwrap();
    drop((held, store));
    site.disk.process_killed();
    let (store, _) = site.loaded();
    assert_eq!(take(&store, 0).0.lock().log_end_offset(), Offset(3));
}
