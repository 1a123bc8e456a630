//! Deleted logs and segments, whose files are removed later.

use super::*;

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
