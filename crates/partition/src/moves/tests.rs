//! A replica that moves between two directories on a disk in memory.

use std::sync::Weak;
use std::sync::mpsc::channel;

use bytes::Bytes;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log::{Log, LogConfig};
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::{DirectoryChoice, LogHolder, StoreOptions};
use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::disk::Disk as _;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, LeaderEpoch, Offset, Timestamp};

use super::*;

const TOPIC: TopicId = TopicId::from_u128(7);

/// A partition in the first of two directories, and the moves.
struct Bench {
    disk: MemoryDisk,
    store: Arc<LogStore>,
    partition: Arc<Partition>,
    moves: Arc<Moves>,
}

impl Bench {
    /// `fill` writes the contents of the log.
    fn new(fill: impl FnOnce(&mut Log)) -> Self {
        let disk = MemoryDisk::new();
        let dirs = ["/a", "/b"].map(std::path::PathBuf::from);
        for (dir, id) in dirs.iter().zip(1000..) {
            disk.create_dir_all(dir).unwrap();
            let identity = MetaProperties {
                cluster_id: "some-cluster".to_owned(),
                node_id: BrokerId(1),
                directory_id: Some(DirectoryId::from_u128(id)),
            };
            identity.write(&disk, dir).unwrap();
        }
        let clock = ManualClock::starting_at(Timestamp(1_000_000));
        let options = StoreOptions {
            disk: disk.shared(),
            clock: clock.clone(),
            random: Random::from_seed(1),
            metadata_log_dir: dirs[0].clone(),
            log_dirs: dirs.into(),
            node_id: BrokerId(1),
            recovery_threads_per_dir: 1,
            producer_expiration_ms: 86_400_000,
            open_files: 4,
        };
        let store = Arc::new(LogStore::open(options).unwrap());
        store.load(&|_| Arc::default(), &|_, found| found, &|_| None).unwrap();
        let name = TopicPartition::new("t", 0);
        let first = DirectoryChoice::Require(store.directories()[0].id());
        let mut log = store.open_log(&name, TOPIC, Arc::default(), first).unwrap();
        fill(&mut log);
        let partition = Partition::new(name.clone(), BrokerId(1), clock.clone(), log);
        let holder: Weak<Partition> = Arc::downgrade(&partition);
        store.attach(&name, holder);
        let tell = |_, _, _| {
            let (heard, answer) = channel();
            heard.send(()).unwrap();
            answer
        };
        let backoff = Duration::from_millis(1);
        let limits = MoveLimits { threads: 1, piece: 1000, backoff };
        let moves = Moves::new(store.clone(), limits, Box::new(|| None), clock, Box::new(tell));
        Self { disk, store, partition, moves }
    }

    fn second(&self) -> DirectoryId {
        self.store.directories()[1].id()
    }

    /// Starts the move, and waits until its thread has ended.
    fn carry(&self) {
        let (moves, partition) = (self.moves.clone(), self.partition.clone());
        DirectoryChange { moves, partition, wanted: self.second() }.begin().unwrap();
        let threads = std::mem::take(&mut self.moves.queue.lock().threads);
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }

    fn start(&self) -> Offset {
        let mut start = Offset::NONE;
        self.partition.with_log(&mut |log| start = log.log_start_offset());
        start
    }
}

fn record(offset: i64, len: usize) -> Bytes {
    let options = BatchOptions {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(0),
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    builder.append(Timestamp(1_000), Some(b"key"), Some(&vec![b'x'; len]));
    builder.build().unwrap()
}

fn put(log: &mut Log, offset: i64, len: usize) {
    log.append_as_follower(record(offset, len), LeaderEpoch(0)).unwrap();
}

#[test]
fn a_moved_compacted_log_keeps_its_start_offset() {
    for (deleted, gone) in [(0, 175), (0, 1 << 33), (20, 175)] {
        let bench = Bench::new(|log| {
            // Compaction removed all earlier records.
            (gone..gone + 30).for_each(|offset| put(log, offset, 100));
            log.delete_records_before(Offset(deleted)).unwrap();
        });
        bench.carry();
        assert_eq!(bench.store.directory_of(bench.partition.name()), Some(bench.second()));
        assert_eq!(bench.start(), Offset(deleted));
        bench.partition.with_log(&mut |log| {
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            assert_eq!(end, Offset(gone + 30));
            assert_eq!(log.read(start, end, 1, true).unwrap().first_offset, Offset(gone));
        });
    }
}

#[test]
fn a_copy_starts_over_if_the_log_was_compacted_without_it() {
    // Compaction has removed a value at 0, and its tombstone at 1.
    let bench = Bench::new(|log| {
        put(log, 2, 100);
        log.marks().set_cleaned_to(Offset(3));
    });
    let future = bench.partition.change_directory(&bench.store, bench.second()).unwrap().unwrap();
    put(&mut future.lock(), 0, 100);
    bench.moves.continue_copy(bench.partition.clone(), future);
    let threads = std::mem::take(&mut bench.moves.queue.lock().threads);
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    assert_eq!(bench.store.directory_of(bench.partition.name()), Some(bench.second()));
    bench.partition.with_log(&mut |log| {
        assert_eq!(log.read(Offset(0), Offset(3), 1, true).unwrap().first_offset, Offset(2));
    });
}

#[test]
fn a_move_that_cannot_finish_is_marked_as_failed() {
    let bench = Bench::new(|log| (0..3).for_each(|offset| put(log, offset, 5000)));
    let small = LogConfig { segment_bytes: 1000, ..LogConfig::default() };
    bench.partition.set_config(Arc::new(small));
    bench.carry();
    let name = bench.partition.name();
    let future = bench.store.future_of(name).unwrap();
    assert!(bench.moves.queue.lock().knows(name, &future));
    assert!(bench.moves.queue.lock().moves.is_empty());
    assert!(bench.store.directories()[1].health().is_online());

    bench.partition.set_config(Arc::default());
    future.lock().set_config(Arc::default());
    bench.carry();
    assert_eq!(bench.store.directory_of(name), Some(bench.second()));
    assert!(bench.store.future_of(name).is_none());
}

#[test]
fn nothing_is_synced_while_the_partition_is_locked() {
    let bench = Bench::new(|log| {
        (0..50).for_each(|offset| put(log, offset, 100));
        log.flush(Offset(50)).unwrap();
    });
    let (partition, store) = (&bench.partition, &bench.store);
    let syncs = bench.disk.syncs();
    let future = partition.change_directory(store, bench.second()).unwrap().unwrap();
    assert_eq!(bench.disk.syncs(), syncs);
    while !partition.copy_some(&future, 1000).unwrap().caught_up {}
    let finish = |may_sync| partition.finish_move(store, &future, 1000, may_sync).unwrap();
    assert!(!finish(false).promoted, "the log is synced, and its copy is not");
    future.flush().unwrap();
    partition.with_log(&mut |log| put(log, 50, 100));
    let syncs = bench.disk.syncs();
    let finished = finish(false);
    assert!(finished.promoted && finished.bytes > 100);
    assert_eq!(bench.disk.syncs(), syncs);
    store.finish_promotion(partition.name());
    partition.with_log(&mut |log| assert_eq!(log.recovery_point(), Offset(51)));
}
