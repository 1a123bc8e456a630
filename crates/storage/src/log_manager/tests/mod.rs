//! Several logs in several directories: identity, placement, failures, deletion, clean and unclean
//! shutdowns.

mod boots;
mod cleaning;
mod damage_matrix;
mod deleting;
mod many_logs;
mod misplaced;
mod model;
mod moving;
mod portable;
mod power;
mod set_aside;
mod windows;

use std::assert_matches;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::disk::{Disk, Open};
use ottla_system::sys::memory_disk::{Fault, MemoryDisk};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, SortedSet, TopicId, TopicPartition};
use parking_lot::Mutex;

use super::loading::LoadReport;
use super::meta_properties::MetaProperties;
use super::{DirectoryChoice, LogHolder, LogStore, StoreError, StoreOptions};
use crate::log::compaction::cleaner::{CleanerLimits, Pace};
use crate::log::tests::*;

/// The owner of a log, in place of a partition.
#[derive(Debug)]
pub(super) struct Held(pub(super) Mutex<Log>);

impl LogHolder for Held {
    fn with_log(&self, act: &mut dyn FnMut(&mut Log)) {
        act(&mut self.0.lock());
    }
}

/// Never cancels.
struct Unhurried;

impl Pace for Unhurried {
    fn moved(&mut self, _: u64) -> bool {
        true
    }
}

/// A disk with formatted directories.
pub(super) struct Site {
    pub(super) disk: MemoryDisk,
    pub(super) clock: Arc<ManualClock>,
    dirs: Vec<PathBuf>,
}

pub(super) const TOPIC: TopicId = TopicId::from_u128(7777);

pub(super) fn name(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

impl Site {
    pub(super) fn new(dirs: &[&str]) -> Self {
        let disk = MemoryDisk::new();
        for (at, dir) in dirs.iter().enumerate() {
            disk.create_dir_all(Path::new(dir)).unwrap();
            identity(1000 + at as u128).write(&disk, Path::new(dir)).unwrap();
        }
        let dirs = dirs.iter().map(PathBuf::from).collect();
        Self { disk, clock: ManualClock::starting_at(START), dirs }
    }

    pub(super) fn open(&self) -> Result<Arc<LogStore>, StoreError> {
        self.open_on(self.disk.shared())
    }

    fn open_on(&self, disk: Arc<dyn Disk>) -> Result<Arc<LogStore>, StoreError> {
        let options = StoreOptions {
            disk,
            clock: self.clock.clone(),
            random: Random::from_seed(1),
            log_dirs: self.dirs.clone(),
            metadata_log_dir: self.dirs[0].clone(),
            node_id: BrokerId(1),
            recovery_threads_per_dir: 2,
            producer_expiration_ms: 86_400_000,
            open_files: 4,
        };
        LogStore::open(options).map(Arc::new)
    }

    pub(super) fn loaded(&self) -> (Arc<LogStore>, LoadReport) {
        let store = self.open().unwrap();
        let report = store.load(&|_| small(), &topic_of, &|_| None).unwrap();
        (store, report)
    }

    pub(super) fn text(&self, path: &str) -> String {
        String::from_utf8(self.disk.bytes(Path::new(path))).unwrap()
    }

    pub(super) fn entries(&self, dir: &str) -> SortedSet<String> {
        let entries = self.disk.list(Path::new(dir)).unwrap();
        entries.into_iter().map(|entry| entry.name).collect()
    }
}

/// There is one topic, whose logs are only on this broker.
pub(super) fn topic_of(_: &TopicPartition, found: Option<TopicId>) -> Option<TopicId> {
    found.is_none_or(|found| found == TOPIC).then_some(TOPIC)
}

pub(super) const ANYWHERE: DirectoryChoice = DirectoryChoice::Prefer(DirectoryId::nil());

pub(super) fn small() -> Arc<LogConfig> {
    Arc::new(LogConfig { segment_bytes: 1000, index_interval_bytes: 100, ..LogConfig::default() })
}

fn identity(directory: u128) -> MetaProperties {
    MetaProperties {
        cluster_id: "some-cluster".to_owned(),
        node_id: BrokerId(1),
        directory_id: Some(TopicId::from_u128(directory)),
    }
}

pub(super) fn take(store: &LogStore, partition: i32) -> Arc<Held> {
    let log = store.open_log(&name(partition), TOPIC, small(), ANYWHERE).unwrap();
    hold(store, partition, log)
}

/// Attaches a log to the store.
pub(super) fn hold(store: &LogStore, partition: i32, log: Log) -> Arc<Held> {
    let held = Arc::new(Held(Mutex::new(log)));
    let weak: Weak<Held> = Arc::downgrade(&held);
    store.attach(&name(partition), weak);
    held
}

#[test]
fn logs_are_distributed_and_found_after_a_restart() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    assert_eq!((store.cluster_id(), store.previous_broker_epoch()), ("some-cluster", -1));
    let held = (0..4).map(|partition| take(&store, partition)).collect::<Vec<_>>();
    for directory in store.directories() {
        assert_eq!(directory.log_count(), 2);
    }
    fill(&mut held[1].0.lock(), 30);
    held[1].0.lock().high_watermark_advanced(Offset(25));
    store.run_high_watermark_checkpoint();
    let b = site.text("/b/replication-offset-checkpoint");
    assert_eq!(b, "0\n2\nt 1 25\nt 3 0\n");
    store.close_clean(42);
    drop((held, store));
    assert_eq!(site.text("/a/.kafka_cleanshutdown"), r#"{"version":0,"brokerEpoch":42}"#);
    assert_eq!(site.text("/b/recovery-point-offset-checkpoint"), "0\n2\nt 1 30\nt 3 0\n");

    let (store, report) = site.loaded();
    assert_eq!(store.previous_broker_epoch(), 42);
    assert_eq!((report.logs, report.recovered, report.strays), (4, 0, 0));
    assert!(!site.disk.exists(Path::new("/a/.kafka_cleanshutdown")));
    let log = store.open_log(&name(1), TOPIC, small(), ANYWHERE).unwrap();
    assert_eq!(read_all(&log), values(0..30));
    assert_eq!(log.marks().high_watermark(), Offset(25));
}

#[test]
fn a_log_in_a_missing_directory_is_not_replaced() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    let gone = DirectoryId::from_u128(0xdead);
    let open = |place| store.open_log(&name(0), TOPIC, small(), place).map(drop);
    assert_matches!(open(DirectoryChoice::Require(gone)), Err(LogError::Offline { .. }));
    assert_eq!(store.directory_of(&name(0)), None);
    let b = store.directories()[1].id();
    open(DirectoryChoice::Require(b)).unwrap();
    assert_eq!(store.directory_of(&name(0)), Some(b));
}

#[test]
fn after_an_unclean_stop_logs_are_recovered_from_the_checkpoint() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 1);
    store.run_flush();
    fill(&mut held.0.lock(), 40);
    let rolled = held.0.lock().segments().last().unwrap().base();
    store.run_flush();
    assert_eq!(held.0.lock().recovery_point(), rolled);
    store.run_recovery_point_checkpoint();
    let expected = format!("0\n1\nt 0 {rolled}\n");
    assert_eq!(site.text("/a/recovery-point-offset-checkpoint"), expected);
    drop((held, store));
    site.disk.process_killed();
    let (store, report) = site.loaded();
    assert_eq!((report.logs, report.recovered), (1, 1));
    assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..40));
}

#[test]
fn retention_checks_logs_again_later() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    let config = LogConfig { flush_ms: 1000, retention_bytes: 500, ..LogConfig::clone(&small()) };
    held.0.lock().set_config(Arc::new(config));
    fill(&mut held.0.lock(), 1);
    store.run_flush();
    fill(&mut held.0.lock(), 3);
    let flushed_to = || {
        store.run_flush();
        held.0.lock().recovery_point()
    };
    assert_eq!((flushed_to(), flushed_to()), (Offset(0), Offset(0)));
    site.clock.advance(Duration::from_secs(1));
    assert_eq!(flushed_to(), Offset(3));
    fill(&mut held.0.lock(), 40);
    held.0.lock().run_retention(Offset(43)).unwrap();
    let given_up = || {
        store.run_removals();
        site.entries("/a/t-0").iter().filter(|name| name.ends_with(".deleted")).count()
    };
    assert!(given_up() > 0 && given_up() > 0);
    site.clock.advance(Duration::from_secs(61));
    assert_eq!(given_up(), 0);
}

#[test]
fn retention_does_not_lock_a_log_while_it_reads() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    let config = LogConfig { retention_ms: 1000, ..LogConfig::clone(&small()) };
    fill(&mut held.0.lock(), 40);
    store.close_clean(7);
    drop((held, store));
    site.disk.process_killed();
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    held.0.lock().set_config(Arc::new(config));
    held.0.lock().high_watermark_advanced(Offset(40));
    // Loads the end of the last segment into memory.
    fill(&mut held.0.lock(), 41);
    site.clock.advance(Duration::from_secs(2));
    for name in site.entries("/a/t-0") {
        site.disk.evict(&Path::new("/a/t-0").join(name));
    }
    site.disk.stall();
    std::thread::scope(|scope| {
        scope.spawn(|| store.run_retention());
        while site.disk.waits() == 0 {
            std::thread::yield_now();
        }
        fill(&mut held.0.lock(), 42);
        site.disk.resume();
    });
    let log = held.0.lock();
    assert_eq!(log.log_end_offset(), Offset(42));
    assert!(log.log_start_offset() > Offset::ZERO);
}

#[test]
fn a_kill_during_shutdown_loses_nothing() {
    for point in 0.. {
        assert!(point < 500, "the stop never ends");
        let site = Site::new(&["/a", "/b"]);
        let (store, _) = site.loaded();
        let held = [take(&store, 0), take(&store, 1)];
        held.iter().for_each(|held| fill(&mut held.0.lock(), 12));
        site.disk.break_with(Fault::stop(point));
        store.close_clean(7);
        let stopped = store.directories().iter().all(|d| d.health().is_online());
        drop((held, store));
        site.disk.process_killed();
        let (store, report) = site.loaded();
        assert_eq!(report.logs, 2);
        for partition in 0..2 {
            assert_eq!(read_all(&take(&store, partition).0.lock()), values(0..12), "{point}");
        }
        if stopped {
            break;
        }
    }
}

#[test]
fn a_log_without_topic_id_is_not_a_stray() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = [take(&store, 0), take(&store, 1), take(&store, 2)];
    held.iter().for_each(|held| fill(&mut held.0.lock(), 3));
    held[1].0.lock().flush(Offset(3)).unwrap();
    let whole = site.text("/a/t-0/partition.metadata");
    drop((held, store));
    site.disk.process_killed();
    let path = |log| PathBuf::from(format!("/a/t-{log}/partition.metadata"));
    (0..2).for_each(|log| site.disk.tamper(&path(log), |bytes| bytes.truncate(20)));
    site.disk.remove_file(&path(2)).unwrap();
    let (store, report) = site.loaded();
    assert_eq!((report.logs, report.strays, report.unusable.len()), (3, 0, 0));
    drop(store);
    // It has its topic id again.
    site.disk.power_lost(&Random::from_seed(1));
    assert_eq!(site.text("/a/t-0/partition.metadata"), whole);
    let (store, _) = site.loaded();
    assert_eq!(read_all(&take(&store, 1).0.lock()), values(0..3));
}

#[test]
fn the_topic_id_is_safe_after_the_next_sync() {
    for seed in 0..30 {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = [take(&store, 0), take(&store, 1)];
        fill(&mut held[0].0.lock(), 3);
        assert_eq!(held[0].0.lock().recovery_point(), Offset(0), "nobody waited for the disk");
        store.run_flush();
        fill(&mut held[1].0.lock(), 3);
        let written = site.text("/a/t-0/partition.metadata");
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(seed));
        assert_eq!(site.text("/a/t-0/partition.metadata"), written, "{seed}");
        let (_, report) = site.loaded();
        assert!(report.unusable.is_empty() && report.strays == 0, "{seed}: {report:?}");
    }
}

#[test]
fn a_kill_before_the_first_sync_keeps_the_topic_id() {
    for seed in 0..30 {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        fill(&mut held.0.lock(), 3);
        drop((held, store));
        site.disk.process_killed();
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        match seed % 2 {
            0 => store.close_clean(7),
            _ => held.0.lock().flush(Offset(3)).unwrap(),
        }
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(seed));
        let (store, report) = site.loaded();
        assert!(report.unusable.is_empty() && report.strays == 0, "{seed}: {report:?}");
        assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..3), "{seed}");
    }
}

#[test]
fn a_kill_before_a_sync_does_not_make_the_next_one_forget_leader_epochs() {
    for seed in 0..30 {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        fill(&mut held.0.lock(), 3);
        held.0.lock().flush(Offset(3)).unwrap();
        append_in(&mut held.0.lock(), batch(&["value 3"]), LeaderEpoch(7)).unwrap();
        let epochs = held.0.lock().epochs().clone();
        drop((held, store));
        site.disk.process_killed();
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        held.0.lock().flush(Offset(4)).unwrap();
        store.close_clean(7);
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(seed));
        let (store, _) = site.loaded();
        assert_eq!(*take(&store, 0).0.lock().epochs(), epochs, "{seed}");
    }
}

#[test]
fn a_value_stays_until_the_one_that_replaces_it_is_synced() {
    for point in 0.. {
        assert!(point < 500, "cleaning never ends");
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        let compact = CleanupPolicy { delete: false, compact: true };
        let config = LogConfig { cleanup_policy: compact, ..LogConfig::clone(&small()) };
        held.0.lock().set_config(Arc::new(config));
        // Each value fills most of a segment, so that the segments are compacted one after the
        // other.
        for value in ["old", "new"] {
            let mut log = held.0.lock();
            let synced = log.log_end_offset();
            log.flush(synced).unwrap();
            append(&mut log, batch(&[&value.repeat(250)])).unwrap();
            let end = log.log_end_offset();
            log.roll_to(end).unwrap();
            log.high_watermark_advanced(end);
        }
        site.disk.break_with(Fault::stop(point));
        let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
        let cleaned = store.clean_dirtiest(&limits, &mut Unhurried);
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(point));
        let (store, _) = site.loaded();
        assert!(!read_all(&take(&store, 0).0.lock()).is_empty(), "{point}");
        if cleaned {
            break;
        }
    }
}

/// After a crash the log may have its earlier start offset.
#[test]
fn records_that_were_deleted_do_not_count_as_synced() {
    for seed in 0..30 {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        store.run_flush();
        fill(&mut held.0.lock(), 40);
        held.0.lock().delete_records_before(Offset(25)).unwrap();
        store.run_recovery_point_checkpoint();
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(seed));
        let (store, _) = site.loaded();
        read_all(&take(&store, 0).0.lock());
    }
}

#[test]
fn an_append_to_a_new_log_schedules_a_flush() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    store.run_flush();
    fill(&mut held.0.lock(), 3);
    assert!(held.0.lock().marks().may_need_flush());
    store.run_flush();
    assert!(!held.0.lock().marks().may_need_flush());
}

#[test]
fn all_due_logs_are_flushed() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = (0..120).map(|partition| take(&store, partition)).collect::<Vec<_>>();
    held.iter().for_each(|held| fill(&mut held.0.lock(), 1));
    let synced = || held.iter().filter(|h| !h.0.lock().marks().may_need_flush()).count();
    store.run_flush();
    assert!(synced() < 120, "a look has a limit");
    store.run_flush();
    assert_eq!(synced(), 120);
    for held in &held {
        let config = LogConfig { flush_ms: 1000, ..LogConfig::clone(&small()) };
        held.0.lock().set_config(Arc::new(config));
        fill(&mut held.0.lock(), 2);
    }
    for at in (0..120).step_by(10) {
        let mut log = held[at].0.lock();
        fill(&mut log, 40);
        let rolled = log.segments().last().unwrap().base();
        drop(log);
        store.run_flush();
        assert_eq!(held[at].0.lock().recovery_point(), rolled);
    }
}

#[test]
fn busy_logs_keep_no_other_from_its_flush() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = (0..120).map(|partition| take(&store, partition)).collect::<Vec<_>>();
    let config = Arc::new(LogConfig { flush_bytes: 1, ..LogConfig::clone(&small()) });
    held.iter().for_each(|held| held.0.lock().set_config(Arc::clone(&config)));
    for count in 1..=2 {
        held.iter().for_each(|held| fill(&mut held.0.lock(), count));
        store.run_flush();
    }
    assert!(held.iter().all(|held| held.0.lock().recovery_point() > Offset::ZERO));
}

#[test]
fn a_power_failure_during_shutdown_loses_no_synced_records() {
    // A few logs are synced one by one, many at once.
    for logs in [3, 20] {
        for point in 0.. {
            assert!(point < 1000, "the stop never ends");
            let site = Site::new(&["/a"]);
            let (store, _) = site.loaded();
            let held = (0..logs).map(|partition| take(&store, partition)).collect::<Vec<_>>();
            fill(&mut held[0].0.lock(), 12);
            fill(&mut held[1].0.lock(), 5);
            held[1].0.lock().flush(Offset(5)).unwrap();
            site.disk.break_with(Fault::stop(point));
            store.close_clean(7);
            let stopped = store.directories()[0].health().is_online();
            drop((held, store));
            site.disk.power_lost(&Random::from_seed(point));
            let (store, report) = site.loaded();
            assert!(report.unusable.is_empty(), "{point}: {:?}", report.unusable);
            if stopped || store.previous_broker_epoch() == 7 {
                assert_eq!((report.recovered, report.strays), (0, 0), "{point}");
                assert_eq!(report.logs, logs as usize);
                assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..12), "{point}");
            }
            assert_eq!(read_all(&take(&store, 1).0.lock()), values(0..5), "{point}");
            if stopped {
                break;
            }
        }
    }
}

#[test]
fn directories_in_use_or_of_another_cluster_are_refused() {
    let site = Site::new(&["/a", "/b"]);
    let store = site.open().unwrap();
    assert_matches!(site.open(), Err(StoreError::Locked(path)) if path == Path::new("/a"));
    drop(store);
    let refused = |site: &Site| match site.open() {
        Err(StoreError::Identity { path, .. }) => path,
        other => panic!("{other:?}"),
    };
    let b = Path::new("/b");
    let mut other = identity(1001);
    other.cluster_id = "other".to_owned();
    other.write(&site.disk, b).unwrap();
    assert_eq!(refused(&site), b);
    identity(1000).write(&site.disk, b).unwrap();
    assert_eq!(refused(&site), b);
    identity(3).write(&site.disk, b).unwrap();
    assert_eq!(refused(&site), b);
    let mut other = identity(1001);
    other.node_id = BrokerId(2);
    other.write(&site.disk, b).unwrap();
    assert_eq!(refused(&site), b);
    identity(1001).write(&site.disk, b).unwrap();
    site.disk.create_dir_all(Path::new("/b/__cluster_metadata-0")).unwrap();
    assert_eq!(refused(&site), b);
    site.disk.remove_dir_all(Path::new("/b/__cluster_metadata-0")).unwrap();
    site.disk.remove_file(Path::new("/b/meta.properties")).unwrap();
    assert_matches!(site.open(), Err(StoreError::NotFormatted(path)) if path == b);
    // The same for a missing directory.
    let a = Path::new("/a");
    site.disk.remove_dir_all(a).unwrap();
    assert_matches!(site.open(), Err(StoreError::NotFormatted(path)) if path == a);
}

#[test]
fn a_directory_without_an_id_gets_one() {
    let site = Site::new(&["/a"]);
    MetaProperties { directory_id: None, ..identity(0) }
        .write(&site.disk, Path::new("/a"))
        .unwrap();
    let store = site.open().unwrap();
    let written = MetaProperties::read(&site.disk, Path::new("/a")).unwrap().unwrap();
    assert_eq!(written.directory_id, Some(store.directories()[0].id()));
}

#[test]
fn unknown_and_duplicate_directories_stop_the_start() {
    let site = Site::new(&["/a", "/b"]);
    let elsewhere = Some(uuid::Uuid::from_u128(500));
    let load =
        |site: &Site| site.open().unwrap().load(&|_| small(), &|_, found| found, &|_| elsewhere);
    site.disk.create_dir_all(Path::new("/a/lost+found")).unwrap();
    load(&site).unwrap();
    site.disk.create_dir_all(Path::new("/a/my-backup")).unwrap();
    assert_matches!(load(&site), Err(StoreError::UnknownDirectory(_)));
    site.disk.remove_dir_all(Path::new("/a/my-backup")).unwrap();
    site.disk.create_dir_all(Path::new("/a/t-0")).unwrap();
    site.disk.create_dir_all(Path::new("/b/t-0")).unwrap();
    assert_matches!(load(&site), Err(StoreError::Duplicate(..)));
}

#[test]
fn other_directories_work_after_one_has_failed() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    let held = [take(&store, 0), take(&store, 1)];
    let failures = Arc::new(Mutex::new(Vec::new()));
    let heard = failures.clone();
    store.on_failure(move |failure| heard.lock().push((failure.path.clone(), failure.fatal)));
    site.disk.break_with(Fault::full(0).under("/b"));
    fill(&mut held[0].0.lock(), 5);
    assert!(append(&mut held[1].0.lock(), batch(&["x"])).is_err());
    assert_eq!(*failures.lock(), [(PathBuf::from("/b"), false)]);
    fill(&mut held[0].0.lock(), 9);
    assert_eq!(read_all(&held[0].0.lock()), values(0..9));
    // New logs are created in a working directory.
    let log = take(&store, 2);
    assert!(log.0.lock().dir().starts_with("/a"));
    assert!(store.describe(None)[1].failure.is_some() && store.describe(None)[0].failure.is_none());
    store.close_clean(1);
    assert!(site.disk.exists(Path::new("/a/.kafka_cleanshutdown")));
    assert!(!site.disk.exists(Path::new("/b/.kafka_cleanshutdown")));
    site.disk.break_with(Fault::full(0));
    store.directories()[0].health().fail(Path::new("/a"), &io::ErrorKind::StorageFull.into());
    assert_eq!(failures.lock().last(), Some(&(PathBuf::from("/a"), true)));
}

#[test]
fn a_folder_whose_name_only_means_the_same_is_left_alone() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    store.close_clean(7);
    drop((held, store));
    site.disk.create_dir_all(Path::new("/a/t-00")).unwrap();
    let (store, _) = site.loaded();
    assert_eq!(take(&store, 0).0.lock().log_end_offset(), Offset(20));
    assert!(site.disk.exists(Path::new("/a/t-00")));
}

#[test]
fn logs_that_are_not_in_the_metadata_become_strays() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let other = TopicId::from_u128(8888);
    let log = store.open_log(&name(1), other, small(), ANYWHERE).unwrap();
    let unknown = Arc::new(Held(Mutex::new(log)));
    let weak: Weak<Held> = Arc::downgrade(&unknown);
    store.attach(&name(1), weak);
    let known = take(&store, 0);
    fill(&mut unknown.0.lock(), 3);
    fill(&mut known.0.lock(), 3);
    fill(&mut store.open_log(&name(2), TOPIC, small(), ANYWHERE).unwrap(), 3);
    store.close_clean(1);
    drop((unknown, known, store));
    // The topic of t-2 is unknown, and other brokers may have its records.
    site.disk.remove_file(Path::new("/a/t-2/partition.metadata")).unwrap();
    let store = site.open().unwrap();
    let topic_of = |_: &TopicPartition, found: Option<TopicId>| found.filter(|id| *id == TOPIC);
    let report = store.load(&|_| small(), &topic_of, &|_| None).unwrap();
    assert_eq!((report.logs, report.strays), (1, 2));
    let strays = site.entries("/a").into_iter().filter(|name| name.ends_with("-stray"));
    assert_eq!(strays.count(), 2);
    assert_eq!(take(&store, 1).0.lock().log_end_offset(), Offset(0));
    assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..3));
}

#[test]
fn the_log_start_offset_is_restored_from_the_checkpoint() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    held.0.lock().high_watermark_advanced(Offset(20));
    held.0.lock().delete_records_before(Offset(7)).unwrap();
    store.run_log_start_checkpoint();
    assert_eq!(site.text("/a/log-start-offset-checkpoint"), "0\n1\nt 0 7\n");
    drop((held, store));
    let (store, _) = site.loaded();
    assert_eq!(take(&store, 0).0.lock().log_start_offset(), Offset(7));
}

/// The start of a log of 20 records that started at 7, after `change` of its files; and whether it
/// must catch up before it leads.
fn log_start_after(change: impl Fn(&dyn Fn(&str, &str))) -> (i64, bool) {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    held.0.lock().high_watermark_advanced(Offset(20));
    held.0.lock().delete_records_before(Offset(7)).unwrap();
    store.close_clean(1);
    drop((held, store));
    change(&|file, entry| {
        let text = format!("0\n1\n{entry}\n").into_bytes();
        site.disk.tamper(&Path::new("/a").join(file), |bytes| *bytes = text);
    });
    let (store, _) = site.loaded();
    let is_doubted = store.may_be_incomplete(&name(0));
    let mut store = Some(store);
    // Crashes before the next checkpoint change nothing.
    let ranges = [(); 3].map(|()| {
        let store = store.take().unwrap_or_else(|| site.loaded().0);
        let held = take(&store, 0);
        let log = held.0.lock();
        (log.log_start_offset().0, log.log_end_offset().0)
    });
    assert_eq!(ranges, [(ranges[0].0, 20); 3]);
    (ranges[0].0, is_doubted)
}

#[test]
fn a_wrong_number_in_the_log_start_checkpoint_deletes_nothing() {
    for entry in ["t 0 9", "t 0 17", "t 0 70"] {
        assert_eq!(log_start_after(|put| put("log-start-offset-checkpoint", entry)), (7, true));
    }
}

#[test]
fn a_wrong_copy_of_the_log_starts_brings_nothing_back() {
    for entry in ["t 0 3", "t 0 9", "u 0 7", "t 0"] {
        let start = log_start_after(|put| put("log-start-offset-checkpoint.copy", entry));
        assert_eq!(start, (7, false));
    }
}

#[test]
fn a_log_start_that_kafka_has_advanced_is_kept() {
    let start = log_start_after(|put| {
        put("log-start-offset-checkpoint", "t 0 9");
        put("t-0/leader-epoch-checkpoint", "0 9");
    });
    assert_eq!(start, (9, false));
}

#[test]
fn the_expiration_of_producers_can_change() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    append(&mut held.0.lock(), produced(5, 0, 0, &["x"])).unwrap();
    site.clock.advance(Duration::from_secs(60));
    store.run_producer_expiration(60_001);
    assert_eq!(held.0.lock().producers().len(), 1);
    store.run_producer_expiration(59_999);
    assert!(held.0.lock().producers().is_empty());
}

#[test]
fn a_log_truncated_before_its_start_survives_a_restart() {
    for restart in [false, true] {
        let site = Site::new(&["/a"]);
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        fill(&mut held.0.lock(), 40);
        held.0.lock().high_watermark_advanced(Offset(40));
        held.0.lock().delete_records_before(Offset(30)).unwrap();
        store.run_log_start_checkpoint();
        // Another leader has other records from there on.
        match restart {
            true => held.0.lock().truncate_fully_and_start_at(Offset(10), Order::LogStart).unwrap(),
            false => drop(held.0.lock().truncate_to(Offset(10), Order::LeaderDiverges).unwrap()),
        }
        fill(&mut held.0.lock(), 15);
        held.0.lock().flush(Offset(15)).unwrap();
        drop((held, store));
        site.disk.power_lost(&Random::from_seed(1));
        let (store, _) = site.loaded();
        assert_eq!(read_all(&take(&store, 0).0.lock()), values(10..15));
    }
}

#[test]
fn a_truncation_updates_the_checkpoint_before_the_next_append() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    held.0.lock().flush(Offset(20)).unwrap();
    store.run_recovery_point_checkpoint();
    assert_eq!(site.text("/a/recovery-point-offset-checkpoint"), "0\n1\nt 0 20\n");
    held.0.lock().truncate_to(Offset(11), Order::LeaderDiverges).unwrap();
    assert_eq!(site.text("/a/recovery-point-offset-checkpoint"), "0\n1\nt 0 11\n");
}

#[test]
fn a_truncation_during_a_flush_invalidates_it() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    let mut log = held.0.lock();
    fill(&mut log, 20);
    let flush = log.begin_flush(Offset(20)).unwrap().unwrap();
    log.truncate_to(Offset(5), Order::LeaderDiverges).unwrap();
    fill(&mut log, 25);
    flush.run().unwrap();
    log.finish_flush(&flush);
    assert_eq!(log.recovery_point(), Offset(0));
}

#[test]
fn damaged_checkpoints_are_survived() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 20);
    store.run_recovery_point_checkpoint();
    store.run_high_watermark_checkpoint();
    drop((held, store));
    site.disk.process_killed();
    for file in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        let path = Path::new("/a").join(file);
        site.disk.open(&path, Open::Create).unwrap();
        site.disk.tamper(&path, |bytes| *bytes = b"0\n5\nt 0".to_vec());
    }
    let (store, report) = site.loaded();
    assert_eq!((report.logs, report.recovered), (1, 1));
    assert_eq!(read_all(&take(&store, 0).0.lock()), values(0..20));
}
