//! Logs under Windows' rules: files that stay held, kills, and data from other systems.

use std::assert_matches;

use ottla_system::sys::disk::replace_file;
use ottla_system::sys::memory_disk::WindowsRules;
use ottla_system::sys::windows_disk::is_unlinked;

use super::*;
use crate::log::damage::offline::{Checkpointed, check_folder};
use crate::log::files::OpenFiles;

const HOUR: Duration = Duration::from_secs(3600);
const FIRST_SEGMENT: &str = "/a/t-0/00000000000000000000.log";
const LIMITS: CleanerLimits =
    CleanerLimits { map_bytes: 1 << 16, load_factor: 0.9, buffer_bytes: 1000 };

fn rules_of(site: &Site) -> WindowsRules {
    WindowsRules::new(&site.disk, Random::from_seed(0))
}

fn load(site: &Site, rules: &WindowsRules) -> Result<Arc<LogStore>, StoreError> {
    let store = site.open_on(rules.for_process())?;
    store.load(&|_| small(), &topic_of, &|_| None)?;
    Ok(store)
}

/// A store with a log of several segments, whose records have one key.
fn filled() -> (Site, WindowsRules, Arc<LogStore>, Arc<Held>) {
    let site = Site::new(&["/a"]);
    let rules = rules_of(&site);
    let store = load(&site, &rules).unwrap();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 40);
    held.0.lock().high_watermark_advanced(Offset(40));
    store.directories()[0].write_checkpoints().unwrap();
    (site, rules, store, held)
}

fn compact(store: &LogStore, held: &Held) -> bool {
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    held.0.lock().set_config(Arc::new(LogConfig { cleanup_policy, ..LogConfig::clone(&small()) }));
    store.compact_now(&name(0), &LIMITS).is_ok()
}

#[test]
fn no_file_that_stays_held_fails_the_directory_and_jobs_catch_up() {
    for file in filled().0.disk.files(Path::new("/a")) {
        let (_, rules, store, held) = filled();
        rules.hold(&file, HOUR);
        held.0.lock().delete_records_before(Offset(20)).unwrap();
        store.run_retention();
        store.run_flush();
        store.run_log_start_checkpoint();
        store.run_recovery_point_checkpoint();
        compact(&store, &held);
        assert!(store.all_online(), "{file:?}");
        rules.pass(HOUR);
        store.run_retention();
        assert!(compact(&store, &held), "{file:?}");
        assert_eq!(read_all(&held.0.lock()), values(39..40), "{file:?}");
    }
}

#[test]
fn a_topic_is_deleted_and_created_again_whichever_file_stays_held() {
    for file in filled().0.disk.files(Path::new("/a")) {
        let (site, rules, store, _held) = filled();
        rules.hold(&file, HOUR);
        let _ = store.delete(&[name(0)], Order::TopicDeleted);
        let open = || store.open_log(&name(0), TopicId::from_u128(9999), small(), ANYWHERE);
        let log = open().unwrap_or_else(|error| {
            assert_matches!(error, LogError::NameTaken { .. }, "{file:?}: {error}");
            rules.pass(HOUR);
            store.run_removals();
            assert!(portable::is_name_freed(&store), "{file:?}");
            open().unwrap()
        });
        assert_eq!(log.log_end_offset(), Offset::ZERO);
        assert_eq!(site.text("/a/replication-offset-checkpoint"), "0\n0\n", "{file:?}");
    }
}

#[test]
fn linux_finds_the_records_and_cleans_up_after_a_kill_at_any_step() {
    let mut left_files = 0;
    for steps in 0.. {
        let (site, _, store, held) = filled();
        site.disk.break_with(Fault { reads: false, ..Fault::stop(steps) });
        compact(&store, &held);
        site.clock.advance(HOUR);
        store.run_removals();
        let _ = store.disk().remove_file(Path::new("/a/cleaner-offset-checkpoint"));
        drop((held, store));
        site.disk.process_killed();
        let unlinked = || {
            let names = site.entries("/a").into_iter().chain(site.entries("/a/t-0"));
            names.filter(|name| is_unlinked(name)).count()
        };
        left_files += unlinked();
        let records = read_all(&take(&site.loaded().0, 0).0.lock());
        assert!(records.ends_with(&values(39..40)), "after {steps} steps");
        assert_eq!(unlinked(), 0);
        if site.disk.refusals() == 0 {
            break;
        }
    }
    assert!(left_files > 0);
}

#[test]
fn nothing_is_swapped_in_while_a_file_of_an_earlier_compaction_stays() {
    /// Holds the segments that the cleaner writes.
    struct Scanner<'s>(&'s Site, &'s WindowsRules);

    impl Pace for Scanner<'_> {
        fn moved(&mut self, _: u64) -> bool {
            let mut files = self.0.disk.files(Path::new("/a/t-0"));
            files.retain(|file| file.to_str().unwrap().ends_with(".log.cleaned"));
            files.iter().for_each(|file| self.1.hold(file, HOUR));
            true
        }
    }

    let (site, rules, store, held) = filled();
    compact(&store, &held);
    fill(&mut held.0.lock(), 80);
    held.0.lock().high_watermark_advanced(Offset(80));
    assert!(!store.clean(name(0), &LIMITS, &mut Scanner(&site, &rules)));
    // The next compaction begins behind that file.
    held.0.lock().delete_records_before(Offset(60)).unwrap();
    store.run_retention();
    assert!(!compact(&store, &held) && store.all_online());
    rules.pass(HOUR);
    assert!(compact(&store, &held));
    assert!(!site.entries("/a/t-0").iter().any(|name| name.ends_with(".cleaned")));
}

#[test]
fn a_sync_that_has_begun_does_not_keep_the_epochs_from_being_replaced() {
    let (_, rules, _store, held) = filled();
    let mut log = held.0.lock();
    let _flush = log.begin_flush(Offset(40)).unwrap().unwrap();
    log.assign_epoch(LeaderEpoch(99), Offset(40)).unwrap();
    append_in(&mut log, batch(&["new"]), LeaderEpoch(99)).unwrap();
    assert_eq!(rules.waited(), Duration::ZERO);
}

#[test]
fn a_start_fails_if_the_marker_of_a_clean_stop_stays_held() {
    let (site, rules, store, held) = filled();
    store.close_clean(1);
    drop((held, store));
    rules.hold(Path::new("/a/.kafka_cleanshutdown"), HOUR);
    load(&site, &rules).unwrap_err();
    rules.pass(HOUR);
    assert_eq!(read_all(&take(&load(&site, &rules).unwrap(), 0).0.lock()), values(0..40));
}

#[test]
fn deleted_records_stay_deleted_if_another_checkpoint_is_held_at_the_stop() {
    let (site, rules, store, held) = filled();
    rules.hold(Path::new("/a/replication-offset-checkpoint"), HOUR);
    fill(&mut held.0.lock(), 41);
    held.0.lock().high_watermark_advanced(Offset(41));
    held.0.lock().delete_records_before(Offset(3)).unwrap();
    store.close_clean(1);
    drop((held, store));
    assert_eq!(read_all(&take(&site.loaded().0, 0).0.lock()), values(3..41));
}

#[test]
fn a_stop_waits_for_the_folder_of_a_deleted_topic() {
    let (site, rules, store, held) = filled();
    rules.hold(Path::new(FIRST_SEGMENT), Duration::from_secs(1));
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    drop(held);
    store.close_clean(1);
    drop(store);
    assert_eq!(site.loaded().1.strays, 0);
}

#[test]
fn damaged_bytes_are_discarded() {
    let (site, rules, store, held) = filled();
    store.close_clean(1);
    drop((held, store));
    let segment = Path::new(FIRST_SEGMENT);
    let len = site.disk.bytes(segment).len();
    site.disk.flip(segment, 65, 1);
    let files = OpenFiles::new(rules.for_process(), 100);
    let known = Checkpointed {
        is_clean: true,
        synced: Offset(40),
        log_start: Offset::ZERO,
        cleaned_to: Offset::ZERO,
    };
    check_folder(&files, Path::new("/a/t-0"), known, true).unwrap();
    assert!(site.disk.bytes(segment).len() < len);
}

#[test]
fn a_topic_from_linux_that_windows_cannot_have_is_neither_lost_nor_made_anew() {
    let site = Site::new(&["/a"]);
    let device = TopicPartition::new("con.events", 0);
    let open = |store: &LogStore| store.open_log(&device, TOPIC, small(), ANYWHERE);
    fill(&mut open(&site.loaded().0).unwrap(), 5);
    let error = load(&site, &rules_of(&site)).unwrap_err();
    assert!(error.to_string().contains("folder for the topic 'con.events'"), "{error}");
    assert_eq!(read_all(&open(&site.loaded().0).unwrap()), values(0..5));

    // The program that has copied the directory could not make the folder.
    site.disk.remove_dir_all(Path::new("/a/con.events-0")).unwrap();
    let store = load(&site, &rules_of(&site)).unwrap();
    assert!(open(&store).unwrap_err().to_string().contains("for a device"));
    fill(&mut take(&store, 0).0.lock(), 5);
}

#[test]
fn a_topic_with_the_longest_name_is_deleted() {
    let (site, _, store, _) = filled();
    let long = TopicPartition::new("x".repeat(249), 99_999);
    store.open_log(&long, TOPIC, small(), ANYWHERE).unwrap();
    store.delete(&[long], Order::TopicDeleted).unwrap();
    store.remove_deleted_now();
    assert!(!site.entries("/a").iter().any(|name| name.starts_with('x')));
}

#[test]
fn the_line_ends_of_kafka_on_windows_are_read_and_a_deleted_log_stays_deleted() {
    let (site, rules, store, held) = filled();
    held.0.lock().delete_records_before(Offset(3)).unwrap();
    store.close_clean(1);
    drop((held, store));
    for file in site.disk.files(Path::new("/a")) {
        let name = file.to_str().unwrap();
        if ["-checkpoint", ".metadata", ".properties"].iter().any(|end| name.ends_with(end)) {
            let text = site.text(name).replace('\n', "\r\n");
            replace_file(&site.disk, &file, text.as_bytes()).unwrap();
        }
    }
    let store = load(&site, &rules).unwrap();
    assert_eq!(read_all(&take(&store, 0).0.lock()), values(3..40));
    // A file that cannot be read would have been written again.
    for file in ["/a/t-0/partition.metadata", "/a/t-0/leader-epoch-checkpoint"] {
        assert!(site.text(file).contains('\r'), "{file}");
    }
    rules.hold(Path::new(FIRST_SEGMENT), HOUR);
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    drop(store);
    assert_eq!(site.loaded().1.strays, 1);
}
