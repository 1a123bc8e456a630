//! Files of logs that were moved, copied or removed while the broker was down.

use super::*;
use crate::log::file_names::{HIGH_WATERMARK_CHECKPOINT, RECOVERY_POINT_CHECKPOINT};

const FIRST: DirectoryId = DirectoryId::from_u128(1000);

/// Thirty records in `/a/t-0`, of which the first `deleted` were deleted, after a clean stop.
fn stopped(deleted: i64) -> Site {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 30);
    held.0.lock().delete_records_before(Offset(deleted)).unwrap();
    store.close_clean(7);
    site
}

fn reload(site: &Site) -> Arc<LogStore> {
    let store = site.open().unwrap();
    store.load(&|_| small(), &topic_of, &|_| Some(FIRST)).unwrap();
    store
}

fn segments(site: &Site, folder: &str) -> Vec<String> {
    site.entries(folder).into_iter().filter(|name| name.ends_with(".log")).collect()
}

/// Moves files of `/a/t-0` to another folder.
fn move_files(site: &Site, files: impl IntoIterator<Item = String>, to: &str) {
    site.disk.create_dir_all(Path::new(to)).unwrap();
    for file in files {
        let (from, to) = (Path::new("/a/t-0").join(&file), Path::new(to).join(&file));
        ottla_system::sys::disk::replace_file(&site.disk, &to, &site.disk.bytes(&from)).unwrap();
        site.disk.remove_file(&from).unwrap();
    }
}

#[test]
fn an_empty_folder_never_replaces_one_with_records() {
    for to in ["/b/t-0", "/b/t-0.0123456789abcdef0123456789abcdef-future"] {
        let site = stopped(0);
        move_files(&site, site.entries("/a/t-0"), to);
        assert_eq!(read_all(&take(&reload(&site), 0).0.lock()), values(0..30), "{to}");
    }
}

/// A directory that fills up while a log is created keeps such a folder.
#[test]
fn a_folder_without_a_topic_id_does_not_replace_an_empty_log() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    let _held = take(&store, 0);
    site.disk.process_killed();
    site.disk.create_dir_all(Path::new("/b/t-0")).unwrap();
    let unassigned = |_: &TopicPartition| Some(ottla_types::directory::UNASSIGNED);
    site.open().unwrap().load(&|_| small(), &topic_of, &unassigned).unwrap();
    assert!(site.entries("/a").contains(&"t-0".to_owned()), "{:?}", site.entries("/a"));
}

#[test]
fn of_two_folders_with_records_none_is_deleted() {
    let site = stopped(0);
    let moved = segments(&site, "/a/t-0").split_off(1);
    move_files(&site, moved.clone(), "/b/t-0");
    let store = reload(&site);
    site.clock.advance(Duration::from_secs(3600));
    store.run_removals();
    let stray = site.entries("/b").into_iter().find(|name| name.ends_with("-stray")).unwrap();
    assert_eq!(segments(&site, &format!("/b/{stray}")), moved);
    assert!(store.may_be_incomplete(&name(0)));
}

#[test]
fn a_log_that_ends_before_its_checkpoint_is_incomplete() {
    assert!(!reload(&stopped(0)).may_be_incomplete(&name(0)));
    let site = stopped(0);
    move_files(&site, segments(&site, "/a/t-0").pop(), "/elsewhere");
    assert!(reload(&site).may_be_incomplete(&name(0)));
}

#[test]
fn a_moved_log_keeps_the_segments_after_a_gap() {
    let site = stopped(0);
    // As after a compaction and a kill.
    move_files(&site, [segments(&site, "/a/t-0").remove(1)], "/elsewhere");
    site.disk.remove_file(Path::new("/b/.kafka_cleanshutdown")).unwrap();
    move_files(&site, site.entries("/a/t-0"), "/b/t-0");
    site.disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    assert_eq!(take(&reload(&site), 0).0.lock().log_end_offset(), Offset(30));
    // The metadata no longer tell that it was moved.
    site.disk.process_killed();
    assert_eq!(take(&site.loaded().0, 0).0.lock().log_end_offset(), Offset(30));
}

#[test]
fn a_new_log_does_not_inherit_the_start_of_a_removed_one() {
    let site = stopped(20);
    site.disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    fill(&mut take(&reload(&site), 0).0.lock(), 5);
    site.disk.process_killed();
    assert_eq!(read_all(&take(&reload(&site), 0).0.lock()), values(0..5));
}

#[test]
fn a_new_log_has_no_hole_after_a_power_failure() {
    // The directory has no checkpoint yet; or it has one, and the metadata name another directory.
    for is_new_disk in [true, false] {
        let site = Site::new(&["/a", "/b"]);
        let (store, _) = site.loaded();
        let _others = [take(&store, 1), take(&store, 2), take(&store, 3)];
        if !is_new_disk {
            store.run_recovery_point_checkpoint();
        }
        fill(&mut take(&store, 0).0.lock(), 30);
        site.disk.process_killed();
        let first = Path::new("/b/t-0").join(&segments(&site, "/b/t-0")[0]);
        ottla_system::sys::disk::replace_file(&site.disk, &first, &[]).unwrap();
        assert_eq!(take(&reload(&site), 0).0.lock().log_end_offset(), Offset(0), "{is_new_disk}");
    }
}

fn write(site: &Site, path: &str, text: &str) {
    ottla_system::sys::disk::replace_file(&site.disk, Path::new(path), text.as_bytes()).unwrap();
}

/// Moves `/a/t-0` to `/b`, as after a kill.
fn move_unclean(site: &Site) {
    site.disk.remove_file(Path::new("/b/.kafka_cleanshutdown")).unwrap();
    site.disk.rename(Path::new("/a/t-0"), Path::new("/b/t-0")).unwrap();
}

#[test]
fn a_moved_log_does_not_inherit_the_recovery_point_of_its_copy() {
    let site = stopped(0);
    move_files(&site, [segments(&site, "/a/t-0").remove(1)], "/elsewhere");
    write(&site, "/b/recovery-point-offset-checkpoint", "0\n1\nt 0 0\n");
    move_unclean(&site);
    assert_eq!(take(&reload(&site), 0).0.lock().log_end_offset(), Offset(30));
}

#[test]
fn a_log_that_is_moved_beside_its_copy_keeps_its_records() {
    let site = stopped(0);
    move_files(&site, [segments(&site, "/a/t-0").remove(1)], "/elsewhere");
    let copy = "/b/t-0.0123456789abcdef0123456789abcdef-future";
    site.disk.create_dir_all(Path::new(copy)).unwrap();
    write(&site, &format!("{copy}/partition.metadata"), &site.text("/a/t-0/partition.metadata"));
    write(&site, "/b/recovery-point-offset-checkpoint", "0\n1\nt 0 0\n");
    site.disk.remove_file(Path::new("/a/recovery-point-offset-checkpoint")).unwrap();
    move_unclean(&site);
    for start in 1..=2 {
        let store = reload(&site);
        assert!(store.future_of(&name(0)).is_none() && store.all_online(), "{start}");
        assert_eq!(take(&store, 0).0.lock().log_end_offset(), Offset(30), "{start}");
        site.disk.process_killed();
    }
    assert!(site.entries("/b").iter().any(|name| name.ends_with("-stray")));
}

#[test]
fn a_log_from_a_removed_directory_does_not_inherit_the_recovery_point_of_its_copy() {
    let mut site = stopped(0);
    move_files(&site, [segments(&site, "/a/t-0").remove(1)], "/elsewhere");
    write(&site, "/b/recovery-point-offset-checkpoint", "0\n1\nt 0 0\n");
    move_unclean(&site);
    site.dirs.remove(0);
    assert_eq!(take(&reload(&site), 0).0.lock().log_end_offset(), Offset(30));
    site.disk.process_killed();
    assert_eq!(take(&site.loaded().0, 0).0.lock().log_end_offset(), Offset(30));
}

#[test]
fn a_log_with_a_torn_segment_and_no_recovery_point_is_incomplete() {
    for (torn, is_incomplete) in [(0, true), (segments(&stopped(0), "/a/t-0").len() - 1, false)] {
        let site = stopped(0);
        for file in [".kafka_cleanshutdown", RECOVERY_POINT_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT] {
            site.disk.remove_file(&Path::new("/a").join(file)).unwrap();
        }
        let path = Path::new("/a/t-0").join(&segments(&site, "/a/t-0")[torn]);
        ottla_system::sys::disk::replace_file(&site.disk, &path, &site.disk.bytes(&path)[..20])
            .unwrap();
        assert_eq!(reload(&site).may_be_incomplete(&name(0)), is_incomplete, "{torn}");
    }
}

#[test]
fn a_moved_log_can_have_more_segments_than_there_are_descriptors() {
    let site = stopped(0);
    let store = reload(&site);
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 600);
    store.close_clean(8);
    drop((held, store));
    move_unclean(&site);
    site.disk.allow_open(30);
    assert_eq!(take(&reload(&site), 0).0.lock().log_end_offset(), Offset(600));
}

#[test]
fn loading_lowers_a_recovery_point_beyond_the_end_of_its_log() {
    let site = stopped(0);
    write(&site, "/a/recovery-point-offset-checkpoint", "0\n1\nt 0 99\n");
    reload(&site);
    assert_eq!(site.text("/a/recovery-point-offset-checkpoint"), "0\n1\nt 0 30\n");
}

#[test]
fn the_folder_of_a_deleted_topic_never_replaces_the_log() {
    let site = stopped(0);
    move_files(&site, site.entries("/a/t-0"), "/b/t-0");
    write(&site, "/a/t-0/partition.metadata", "version: 0\ntopic_id: AQIDBAUGBwgJCgsMDQ4PEA");
    write(&site, "/a/t-0/00000000000000000000.log", &"x".repeat(10_000));
    let store = reload(&site);
    assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..30));
    assert!(!store.may_be_incomplete(&name(0)));
}

#[test]
fn a_log_that_is_unassigned_before_anybody_takes_it_is_set_aside() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    (0..3).for_each(|partition| fill(&mut take(&store, partition).0.lock(), 1));
    drop(store);
    site.disk.process_killed();
    let (store, _) = site.loaded();
    let _taken = take(&store, 2);
    store.set_aside_untaken(|it| *it == name(0)).unwrap();
    let logs = site.entries("/a").into_iter().filter(|it| it.starts_with("t-"));
    let strays: Vec<_> = logs.map(|it| it.ends_with("-stray")).collect();
    assert_eq!(strays, [false, true, false]);
}
