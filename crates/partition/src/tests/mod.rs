//! Partitions on a disk in memory: appends, reads and notifications.

pub mod follower;

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::files::OpenFiles;
use ottla_storage::log::{
    CleanupPolicy, DirectoryHealth, LogKind, LogOptions, OffsetFor, OffsetSpec, ProducerContext,
    TimestampAndOffset,
};
use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::memory_disk::{Fault, MemoryDisk};
use ottla_system::sys::page_cache::{CacheMisses, OnMiss};
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TopicId};
use tokio::task::JoinHandle;

use super::replicas::{ActiveBrokers, Assignment, NO_BROKER_EPOCH};
use super::role::Leadership;
use super::waiters::{FetchWaiter, Isolation};
use super::*;

const ME: BrokerId = BrokerId(1);
const CONSUMER: Reader =
    Reader { isolation: Isolation::HighWatermark, leader_only: true, follower: None };

fn partition_with(config: LogConfig) -> Arc<Partition> {
    partition_on(&MemoryDisk::new(), config)
}

fn partition_on(disk: &MemoryDisk, config: LogConfig) -> Arc<Partition> {
    let clock = ManualClock::starting_at(Timestamp(1_000_000));
    let topic_id = TopicId::from_u128(7);
    let options = LogOptions {
        config: Arc::new(config),
        kind: LogKind::Partition,
        topic_id: Some(topic_id),
        leader_epoch: None,
        clean: false,
        recovery_point: Some(Offset::ZERO),
        log_start: Offset::ZERO,
        high_watermark: Offset::ZERO,
        cleaned_to: None,
        producer_expiration_ms: 86_400_000,
        files: OpenFiles::new(disk.shared(), 10),
        clock: clock.clone(),
        health: DirectoryHealth::sound(),
        rewound: None,
    };
    let (log, _) = Log::open(Path::new("/data/t-0"), options).unwrap();
    Partition::new(TopicPartition::new("t", 0), ME, clock, log)
}

fn leadership(leader: i32, epoch: i32, replicas: &[i32], isr: &[i32]) -> Leadership {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    Leadership {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        assignment: Assignment { replicas: brokers(replicas), isr: brokers(isr), active: active() },
        max_lag: Duration::from_secs(30),
        is_unclean: false,
        missed_unclean_election: false,
    }
}

fn active() -> ActiveBrokers {
    Arc::new((1..=3).map(|id| (BrokerId(id), 100)).collect())
}

const SECOND: FetchingReplica =
    FetchingReplica { broker: BrokerId(2), broker_epoch: NO_BROKER_EPOCH };

/// The leader of a partition without other replicas, in epoch 5.
fn alone() -> Arc<Partition> {
    let partition = partition_with(LogConfig::default());
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    partition
}

/// The leader of two replicas. The other one is in sync and has not fetched yet.
fn with_follower() -> Arc<Partition> {
    let partition = partition_with(LogConfig::default());
    partition.lead_or_follow(&leadership(1, 5, &[1, 2], &[1, 2])).unwrap();
    partition
}

fn batch_with(options: BatchOptions, records: usize) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for number in 0..records {
        builder.append(Timestamp(1_000 + number as i64), Some(b"k"), Some(b"value"));
    }
    builder.build().unwrap()
}

fn batch(records: usize) -> Bytes {
    batch_with(BatchOptions::default(), records)
}

fn append(partition: &Arc<Partition>, records: usize) -> Appended {
    partition.append_in(LeaderEpoch::NONE, &batch(records), &client(), Acks::All).unwrap()
}

fn client() -> ProducerContext {
    ProducerContext::of(AppendOrigin::Client)
}

fn at(offset: i64) -> Position {
    Position {
        fetch_offset: Offset(offset),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    }
}

const ALL: Limits = Limits { max_bytes: 1 << 20, at_least_one: true };

fn follower_fetches(partition: &Partition, offset: i64) {
    let position = Position { log_start: Offset::ZERO, ..at(offset) };
    partition.follower_fetched(SECOND, &position, &partition.offsets()).unwrap();
}

fn read_len(partition: &Partition, reader: &Reader, offset: i64) -> usize {
    let readable = partition.read(reader, &at(offset), ALL).unwrap();
    readable.slice.map_or(0, |slice| slice.len())
}

#[test]
fn with_one_replica_an_append_is_readable_immediately() {
    let partition = alone();
    let bytes = batch(3);
    let first = partition.append_in(LeaderEpoch::NONE, &bytes, &client(), Acks::All).unwrap();
    let second = append(&partition, 2);
    assert_eq!((first.info.first_offset, second.info.first_offset), (Offset(0), Offset(3)));
    assert!(first.committed && second.committed);
    assert_eq!(second.required, LeaderOffset { epoch: LeaderEpoch(5), offset: Offset(5) });
    assert_eq!(read_len(&partition, &CONSUMER, 0), bytes.len() + batch(2).len());
    let offsets = partition.offsets();
    assert_eq!((offsets.high_watermark, offsets.log_end), (Offset(5), Offset(5)));
}

#[test]
fn only_the_leader_takes_appends_and_answers_consumers() {
    let partition = partition_with(LogConfig::default());
    let appended = partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::Leader);
    assert_matches!(appended, Err(PartitionError::NotLeaderOrFollower));
    partition.lead_or_follow(&leadership(2, 3, &[1, 2], &[1, 2])).unwrap();
    let appended = partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::Leader);
    assert_matches!(appended, Err(PartitionError::NotLeaderOrFollower));
    let read = partition.read(&CONSUMER, &at(0), ALL);
    assert_matches!(read, Err(PartitionError::NotLeaderOrFollower));
    let anywhere = Reader { leader_only: false, ..CONSUMER };
    assert_eq!(read_len(&partition, &anywhere, 0), 0, "a follower serves newer consumers");
}

#[test]
fn leader_epochs_are_compared_when_the_client_gives_one() {
    let partition = alone();
    let read = |epoch| {
        let position = Position { current_leader_epoch: LeaderEpoch(epoch), ..at(0) };
        partition.read(&CONSUMER, &position, ALL)
    };
    assert!(read(5).is_ok());
    assert_matches!(read(4), Err(PartitionError::FencedLeaderEpoch));
    assert_matches!(read(6), Err(PartitionError::UnknownLeaderEpoch));
    let end = |claimed, epoch| partition.end_of_epoch(LeaderEpoch(claimed), LeaderEpoch(epoch));
    append(&partition, 4);
    assert_eq!(end(-1, 5).unwrap(), Some((LeaderEpoch(5), Offset(4))));
    assert_eq!(end(5, 9).unwrap(), None);
    assert_matches!(end(4, 5), Err(PartitionError::FencedLeaderEpoch));
}

#[test]
fn offsets_outside_the_log_are_refused() {
    let partition = alone();
    append(&partition, 2);
    assert_eq!(read_len(&partition, &CONSUMER, 2), 0, "the end is a place to wait");
    for offset in [-1, 3] {
        let read = partition.read(&CONSUMER, &at(offset), ALL);
        assert_matches!(read, Err(PartitionError::OffsetOutOfRange), "{offset}");
    }
}

#[test]
fn consumers_read_only_up_to_the_high_watermark() {
    let partition = with_follower();
    let appended = append(&partition, 4);
    assert!(!appended.committed);
    assert_eq!(read_len(&partition, &CONSUMER, 0), 0);
    let follower =
        Reader { isolation: Isolation::LogEnd, leader_only: true, follower: Some(SECOND) };
    assert!(read_len(&partition, &follower, 0) > 0);
    follower_fetches(&partition, 4);
    assert!(read_len(&partition, &CONSUMER, 0) > 0);
    let stranger =
        Reader { follower: Some(FetchingReplica { broker: BrokerId(3), ..SECOND }), ..follower };
    let read = partition.read(&stranger, &at(0), ALL);
    assert_matches!(read, Err(PartitionError::NotLeaderOrFollower));
}

#[tokio::test]
async fn acks_all_waits_for_the_followers() {
    let partition = with_follower();
    let required = append(&partition, 4).required;
    let waiting = tokio::spawn({
        let partition = partition.clone();
        async move { partition.committed(required).await }
    });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    follower_fetches(&partition, 4);
    assert_eq!(waiting.await.unwrap(), Ok(()));
    assert_eq!(partition.committed(required).await, Ok(()), "nothing left to wait for");
}

#[tokio::test]
async fn losing_leadership_ends_all_waits() {
    let partition = with_follower();
    let required = append(&partition, 1).required;
    let waiting = tokio::spawn({
        let partition = partition.clone();
        async move { partition.committed(required).await }
    });
    tokio::task::yield_now().await;
    let waiter = Arc::<FetchWaiter>::default();
    partition.watch(&waiter, 0, Isolation::HighWatermark, Some(partition.offsets()));
    partition.lead_or_follow(&leadership(2, 6, &[1, 2], &[1, 2])).unwrap();
    assert_eq!(waiting.await.unwrap(), Err(CommitError::NotLeaderOrFollower));
    waiter.enough(1_000_000).await;
}

#[test]
fn too_few_in_sync_replicas_refuse_acks_all_only() {
    let config = LogConfig { min_insync_replicas: 2, ..LogConfig::default() };
    let partition = partition_with(config);
    partition.lead_or_follow(&leadership(1, 5, &[1, 2], &[1])).unwrap();
    let refused = partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::All);
    let (in_sync, min_in_sync) = (1, 2);
    assert_matches!(refused, Err(PartitionError::NotEnoughReplicas { in_sync: a, min_in_sync: b })
            if (a, b) == (in_sync, min_in_sync));
    let appended =
        partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::Leader).unwrap();
    assert!(!appended.committed, "nor does the high watermark move");
    partition.set_config(Arc::default());
    assert_eq!(partition.offsets().high_watermark, Offset(1), "until the minimum is lowered");
}

#[test]
fn old_metadata_is_ignored() {
    let partition = alone();
    partition.lead_or_follow(&leadership(2, 4, &[1, 2], &[2])).unwrap();
    assert!(partition.is_leader());
}

#[tokio::test]
async fn a_waiting_fetch_wakes_when_enough_bytes_are_appended() {
    let partition = alone();
    let bytes = batch(1).len() as u64;
    let waiter = Arc::<FetchWaiter>::default();
    partition.watch(&waiter, 3, Isolation::HighWatermark, Some(partition.offsets()));
    let waiting = tokio::spawn({
        let waiter = waiter.clone();
        async move { waiter.enough(2 * bytes).await }
    });
    tokio::task::yield_now().await;
    append(&partition, 1);
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    append(&partition, 1);
    waiting.await.unwrap();
    assert_eq!(waiter.take_dirty(), [3]);
    partition.unwatch(&waiter, 3);
    append(&partition, 1);
    assert!(waiter.take_dirty().is_empty());
}

#[tokio::test]
async fn an_append_between_read_and_wait_wakes_immediately() {
    let partition = alone();
    let seen = partition.offsets();
    append(&partition, 1);
    let waiter = Arc::<FetchWaiter>::default();
    partition.watch(&waiter, 0, Isolation::HighWatermark, Some(seen));
    waiter.enough(1).await;
    assert_eq!(waiter.take_dirty(), [0]);
}

#[test]
fn an_idempotent_batch_sent_twice_is_stored_once() {
    let partition = alone();
    let send = |sequence| {
        let options = BatchOptions {
            producer_id: ProducerId(9),
            producer_epoch: ProducerEpoch(0),
            base_sequence: sequence,
            ..BatchOptions::default()
        };
        partition.append_in(LeaderEpoch::NONE, &batch_with(options, 2), &client(), Acks::All)
    };
    assert_eq!(send(0).unwrap().info.first_offset, Offset(0));
    assert_eq!(send(2).unwrap().info.first_offset, Offset(2));
    let again = send(0).unwrap();
    assert!(again.info.duplicate && again.committed);
    assert_eq!((again.info.first_offset, again.required.offset), (Offset(0), Offset(2)));
    assert_eq!(partition.offsets().log_end, Offset(4));
    assert_matches!(send(9), Err(PartitionError::Append(AppendError::Producer(_))));
}

#[test]
fn read_committed_ends_at_open_transactions_and_returns_aborted_ones() {
    let partition = alone();
    append(&partition, 1);
    let options = BatchOptions {
        producer_id: ProducerId(9),
        producer_epoch: ProducerEpoch(0),
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    let origin = AppendOrigin::Coordinator;
    let origin = &ProducerContext { verification_required: false, ..ProducerContext::of(origin) };
    partition.append_in(LeaderEpoch::NONE, &batch_with(options, 2), origin, Acks::All).unwrap();
    let committed = Reader { isolation: Isolation::LastStable, ..CONSUMER };
    assert_eq!(partition.offsets().last_stable, Offset(1));
    let readable = partition.read(&committed, &at(0), ALL).unwrap();
    assert_eq!(readable.slice.unwrap().end_offset, Offset(1));
    assert_eq!(read_len(&partition, &committed, 1), 0);
    assert!(read_len(&partition, &CONSUMER, 1) > 0);

    let waiter = Arc::<FetchWaiter>::default();
    partition.watch(&waiter, 0, Isolation::LastStable, Some(partition.offsets()));
    let marker = EndTransactionMarker { committed: false, coordinator_epoch: 0 };
    let producer = (ProducerId(9), ProducerEpoch(0));
    let marker = marker.batch(Offset::ZERO, LeaderEpoch::NONE, Timestamp(5), producer).unwrap();
    partition.append_in(LeaderEpoch::NONE, &marker, origin, Acks::All).unwrap();
    assert_eq!(waiter.take_dirty(), [0]);
    assert_eq!(partition.offsets().last_stable, Offset(4));
    let readable = partition.read(&committed, &at(1), ALL).unwrap();
    let aborted: Vec<_> =
        readable.aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect();
    assert_eq!(aborted, [(ProducerId(9), Offset(1))]);
}

/// Appends of an earlier leader epoch fail, even if the leader is the same.
#[tokio::test]
async fn a_new_epoch_fences_the_previous_one() {
    let partition = with_follower();
    let (old, new) = (LeaderEpoch(5), LeaderEpoch(6));
    let appended = partition.append_in(old, &batch(1), &client(), Acks::All).unwrap();
    assert_eq!((appended.required.epoch, appended.committed), (old, false));
    let waiting = tokio::spawn({
        let partition = partition.clone();
        async move { partition.committed(appended.required).await }
    });
    tokio::task::yield_now().await;
    let seen = partition.offsets();
    partition.lead_or_follow(&leadership(1, 6, &[1, 2], &[1, 2])).unwrap();
    assert_eq!(waiting.await.unwrap(), Err(CommitError::NotLeaderOrFollower));

    let refused = partition.append_in(old, &batch(1), &client(), Acks::All);
    assert_matches!(refused, Err(PartitionError::FencedLeaderEpoch), "{refused:?}");
    partition.follower_fetched(SECOND, &at(1), &seen).unwrap();
    assert_eq!(partition.offsets().high_watermark, Offset(0), "said to the leader before");
    follower_fetches(&partition, 1);
    assert_eq!(partition.offsets().high_watermark, Offset(1));
    assert_eq!(partition.committed(appended.required).await, Err(CommitError::NotLeaderOrFollower));
    assert!(partition.append_in(new, &batch(1), &client(), Acks::All).is_ok());
}

/// Two records of a transaction that stays open.
fn append_open_transaction(partition: &Arc<Partition>) {
    let options = BatchOptions {
        producer_id: ProducerId(9),
        producer_epoch: ProducerEpoch(0),
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    let origin = ProducerContext::of(AppendOrigin::Coordinator);
    let origin = ProducerContext { verification_required: false, ..origin };
    partition.append_in(LeaderEpoch::NONE, &batch_with(options, 2), &origin, Acks::All).unwrap();
}

#[test]
fn the_last_stable_offset_is_never_below_the_log_start() {
    let partition = alone();
    append_open_transaction(&partition);
    append(&partition, 3);
    assert_eq!(partition.offsets().last_stable, Offset(0));
    partition.delete_records(Some(Offset(4))).unwrap();
    let offsets = partition.offsets();
    assert_eq!((offsets.log_start, offsets.last_stable), (Offset(4), Offset(4)));
    let latest = question(OffsetSpec::Latest, Some(Isolation::LastStable));
    assert_eq!(offset_for(&partition, &latest).unwrap().unwrap().offset, Offset(4));
}

#[tokio::test]
async fn delete_records_moves_the_log_start_within_the_high_watermark() {
    let partition = alone();
    append(&partition, 5);
    let beyond = partition.delete_records(Some(Offset(6)));
    assert_matches!(beyond, Err(PartitionError::OffsetOutOfRange));
    assert_eq!(partition.delete_records(Some(Offset(3))).unwrap(), Offset(3));
    assert_eq!(partition.deleted(Offset(3)).await.unwrap(), Offset(3));
    assert_eq!(partition.delete_records(Some(Offset(2))).unwrap(), Offset(2), "done already");
    assert_eq!(partition.offsets().log_start, Offset(3));
    assert_eq!(partition.delete_records(None).unwrap(), Offset(5));
    let read = partition.read(&CONSUMER, &at(4), ALL);
    assert_matches!(read, Err(PartitionError::OffsetOutOfRange));
}

/// Deletes the records of a partition whose follower has not done so yet.
async fn delete_all(partition: &Arc<Partition>) -> JoinHandle<Offset> {
    append(partition, 5);
    follower_fetches(partition, 5);
    assert_eq!(partition.delete_records(None).unwrap(), Offset(5));
    let waiting = tokio::spawn({
        let partition = partition.clone();
        async move { partition.deleted(Offset(5)).await.unwrap() }
    });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    waiting
}

#[tokio::test]
async fn delete_records_waits_for_the_followers() {
    let partition = with_follower();
    let waiting = delete_all(&partition).await;
    let position = Position { log_start: Offset(5), ..at(5) };
    partition.follower_fetched(SECOND, &position, &partition.offsets()).unwrap();
    assert_eq!(waiting.await.unwrap(), Offset(5));
}

#[tokio::test]
async fn delete_records_does_not_wait_for_brokers_that_have_stopped() {
    let partition = with_follower();
    let waiting = delete_all(&partition).await;
    partition.set_active_brokers(&ActiveBrokers::default());
    assert_eq!(waiting.await.unwrap(), Offset(5));
}

#[test]
fn compacted_topics_keep_their_records() {
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    let partition = partition_with(LogConfig { cleanup_policy, ..LogConfig::default() });
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    append(&partition, 1);
    let deleted = partition.delete_records(None);
    assert_matches!(deleted, Err(PartitionError::PolicyViolation));
}

fn question(spec: OffsetSpec, isolation: Option<Isolation>) -> OffsetQuestion {
    let current_leader_epoch = LeaderEpoch::NONE;
    OffsetQuestion { spec, isolation, current_leader_epoch, leader_only: true }
}

fn offset_for(
    partition: &Partition,
    question: &OffsetQuestion,
) -> Result<Option<TimestampAndOffset>, LookupError> {
    match partition.locate(question, OnMiss::Wait)? {
        OffsetFor::Known(found) => Ok(found),
        OffsetFor::Search(search) => {
            Ok(partition.check_found(question, &search, search.run())?.unwrap())
        }
        OffsetFor::Missing(miss) => panic!("{miss}"),
    }
}

#[test]
fn offsets_by_timestamp() {
    let partition = alone();
    append(&partition, 3);
    let find = |spec| {
        let question = question(spec, Some(Isolation::HighWatermark));
        offset_for(&partition, &question)
            .unwrap()
            .map(|found| (found.offset.0, found.timestamp.0, found.leader_epoch))
    };
    let epoch = Some(LeaderEpoch(5));
    assert_eq!(find(OffsetSpec::Latest), Some((3, -1, epoch)));
    assert_eq!(find(OffsetSpec::Earliest), Some((0, -1, epoch)));
    assert_eq!(find(OffsetSpec::Timestamp(Timestamp(1_001))), Some((1, 1_001, epoch)));
    assert_eq!(find(OffsetSpec::MaxTimestamp), Some((2, 1_002, epoch)));
    assert_eq!(find(OffsetSpec::Timestamp(Timestamp(2_000))), None);
}

#[test]
fn a_new_leader_returns_no_latest_offset_before_its_first_commit() {
    let partition = with_follower();
    append(&partition, 3);
    partition.lead_or_follow(&leadership(1, 6, &[1, 2], &[1, 2])).unwrap();
    let find = |spec, isolation| offset_for(&partition, &question(spec, isolation));
    let consumer = Some(Isolation::HighWatermark);
    assert_matches!(find(OffsetSpec::Latest, consumer), Err(LookupError::OffsetNotAvailable));
    assert!(find(OffsetSpec::Earliest, consumer).is_ok());
    let replica = find(OffsetSpec::Latest, None).unwrap().unwrap();
    assert_eq!(replica.offset, Offset(3));
    follower_fetches(&partition, 3);
    assert!(find(OffsetSpec::Latest, consumer).is_ok());
}

#[test]
fn a_diverging_follower_gets_the_offset_of_divergence() {
    let partition = alone();
    append(&partition, 3);
    partition.lead_or_follow(&leadership(1, 7, &[1, 2], &[1])).unwrap();
    append(&partition, 2);
    let follower =
        Reader { isolation: Isolation::LogEnd, leader_only: true, follower: Some(SECOND) };
    let read = |offset, epoch| {
        let position = Position { last_fetched_epoch: LeaderEpoch(epoch), ..at(offset) };
        partition.read(&follower, &position, ALL)
    };
    assert_eq!(read(4, 5).unwrap().diverging, Some((LeaderEpoch(5), Offset(3))));
    assert_eq!(read(5, 6).unwrap().diverging, Some((LeaderEpoch(5), Offset(3))));
    assert_eq!(read(3, 5).unwrap().diverging, None);
    assert_eq!(read(5, 7).unwrap().diverging, None);
    assert_matches!(read(3, 9), Err(PartitionError::OffsetOutOfRange));
}

#[test]
fn a_removed_partition_returns_errors() {
    let partition = alone();
    partition.retire();
    assert_matches!(partition.read(&CONSUMER, &at(0), ALL), Err(PartitionError::Gone));
    let appended = partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::Leader);
    assert_matches!(appended, Err(PartitionError::Gone));
    partition.lead_or_follow(&leadership(1, 9, &[1], &[1])).unwrap();
    assert!(!partition.is_leader());
}

#[tokio::test]
async fn a_slow_flush_does_not_block_the_partition() {
    let disk = MemoryDisk::new();
    let config = LogConfig { flush_messages: 1, ..LogConfig::default() };
    let partition = partition_on(&disk, config);
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    disk.stall_syncs();
    // All on one thread, which would block if it had to sync.
    let first = append(&partition, 1).syncing.unwrap();
    while disk.waits() == 0 {
        tokio::task::yield_now().await;
    }
    let Appended { required, syncing, .. } = append(&partition, 1);
    assert_eq!(partition.offsets().high_watermark, Offset(0));
    let committed = partition.committed(required);
    disk.resume();
    first.finished().await.unwrap();
    syncing.unwrap().finished().await.unwrap();
    committed.await.unwrap();
}

#[test]
fn appends_that_do_not_wait_for_their_sync_share_one_and_leave_the_pool_to_others() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().max_blocking_threads(2).build().unwrap();
    let disk = MemoryDisk::new();
    let config = LogConfig { flush_messages: 1, ..LogConfig::default() };
    let partition = partition_on(&disk, config);
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    runtime.block_on(async {
        append(&partition, 1).syncing.unwrap().finished().await.unwrap();
        let syncs_before = disk.syncs();
        disk.stall_syncs();
        append(&partition, 1);
        while disk.waits() == 0 {
            tokio::task::yield_now().await;
        }
        let last = (0..100).map(|_| append(&partition, 1)).reduce(|_, last| last).unwrap();
        let other_work = ottla_system::sys::tasks::blocking(|| ());
        let has_run = ottla_system::sys::clock::within(Duration::from_secs(30), other_work).await;
        disk.resume();
        assert!(has_run.is_some(), "the syncs have taken all threads of the pool");
        last.syncing.unwrap().finished().await.unwrap();
        assert_eq!(partition.offsets().high_watermark, Offset(102));
        assert_eq!(disk.syncs() - syncs_before, 2);
    });
}

#[test]
fn a_pending_sync_fails_with_its_leader_epoch_and_that_of_the_next_epoch_runs() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    let config = LogConfig { flush_messages: 1, ..LogConfig::default() };
    let partition = partition_on(&MemoryDisk::new(), config);
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    runtime.unwrap().block_on(async {
        let (resume, busy) = std::sync::mpsc::channel::<()>();
        ottla_system::sys::tasks::blocking(move || busy.recv());
        let old = append(&partition, 1).syncing.unwrap();
        partition.lead_or_follow(&leadership(1, 6, &[1], &[1])).unwrap();
        let new = append(&partition, 1).syncing.unwrap();
        let late = partition.sync_on_thread(LeaderEpoch(5));
        drop(resume);
        assert!(old.finished().await.is_err() && late.finished().await.is_err());
        new.finished().await.unwrap();
        assert_eq!(partition.offsets().high_watermark, Offset(2));
    });
}

#[tokio::test]
async fn flush_messages_syncs_before_the_response() {
    let disk = MemoryDisk::new();
    let config = LogConfig { flush_messages: 3, ..LogConfig::default() };
    let partition = partition_on(&disk, config);
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    let recovery_point = || partition.state.lock().log.recovery_point();
    assert!(append(&partition, 2).committed);
    assert_eq!(recovery_point(), Offset(0));
    let third = append(&partition, 1);
    assert!(!third.committed);
    assert_eq!(partition.offsets().high_watermark, Offset(2));
    third.syncing.unwrap().finished().await.unwrap();
    assert_eq!(partition.offsets().high_watermark, Offset(3));
    assert_eq!(recovery_point(), Offset(3));
    // The write succeeds, and the sync fails.
    disk.break_with(Fault::full(1));
    let failed = append(&partition, 3);
    assert!(!failed.committed);
    assert!(failed.syncing.unwrap().finished().await.is_err());
    let offsets = partition.offsets();
    assert_eq!((offsets.log_end, offsets.high_watermark), (Offset(6), Offset(3)));
    assert_eq!(recovery_point(), Offset(3));
    disk.repair();
    assert!(
        partition.append_in(LeaderEpoch::NONE, &batch(1), &client(), Acks::All).is_err(),
        "the directory is offline"
    );
}

#[tokio::test]
async fn records_that_survive_a_kill_are_visible_at_once_with_flush_messages() {
    let disk = MemoryDisk::new();
    let config = LogConfig { flush_messages: 1, ..LogConfig::default() };
    let partition = partition_on(&disk, config.clone());
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    append(&partition, 3);
    drop(partition);
    disk.process_killed();
    let partition = partition_on(&disk, config);
    partition.lead_or_follow(&leadership(1, 6, &[1], &[1])).unwrap();
    assert_eq!(partition.offsets().high_watermark, Offset(3));
}

#[test]
fn an_append_without_descriptors_fails_and_the_next_one_succeeds() {
    let disk = MemoryDisk::new();
    let partition = partition_on(&disk, LogConfig::default());
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    disk.allow_open(0);
    let error =
        partition.append_in(LeaderEpoch::NONE, &batch(3), &client(), Acks::All).unwrap_err();
    assert!(error.is_temporary(), "{error}");
    disk.allow_open(usize::MAX);
    assert!(append(&partition, 3).committed);
    assert_eq!(partition.offsets().log_end, Offset(3));
}

#[test]
fn reads_from_a_slow_disk_do_not_lock_the_partition() {
    let disk = MemoryDisk::new();
    let partition = partition_on(&disk, LogConfig::default());
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    append(&partition, 3);
    append(&partition, 1);
    let expected = partition.read(&CONSUMER, &at(0), ALL).unwrap().slice.unwrap();
    disk.evict(Path::new("/data/t-0/00000000000000000000.log"));
    disk.stall();
    let mut misses = CacheMisses::default();
    assert!(partition.read_cached(&CONSUMER, &at(0), ALL, &mut misses).unwrap().is_none());
    append(&partition, 2);
    disk.resume();
    misses.load();
    let slice = partition.read(&CONSUMER, &at(0), ALL).unwrap().slice.unwrap();
    assert_eq!((slice.first_offset, slice.end_offset), (Offset(0), Offset(6)));
    assert!(slice.read().unwrap().starts_with(&expected.read().unwrap()));
}

#[test]
fn timestamp_searches_on_a_slow_disk_do_not_lock_the_partition() {
    let disk = MemoryDisk::new();
    let partition = partition_on(&disk, LogConfig::default());
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    append(&partition, 3);
    append(&partition, 1);
    disk.evict(Path::new("/data/t-0/00000000000000000000.log"));
    disk.stall();
    let question = question(OffsetSpec::Timestamp(Timestamp(1_002)), None);
    let OffsetFor::Search(search) = partition.locate(&question, OnMiss::Fail).unwrap() else {
        panic!("the indexes are in memory");
    };
    let found = std::thread::scope(|scope| {
        let found = scope.spawn(|| search.run());
        while disk.waits() == 0 {
            std::thread::yield_now();
        }
        append(&partition, 2);
        disk.resume();
        found.join().unwrap()
    });
    let found = partition.check_found(&question, &search, found).unwrap();
    assert_eq!(found.unwrap().unwrap().offset, Offset(2));
    // A result from before the deletion is not returned.
    partition.delete_records(Some(Offset(3))).unwrap();
    assert!(partition.check_found(&question, &search, search.run()).unwrap().is_none());
    assert_eq!(offset_for(&partition, &question).unwrap(), None);
}

#[test]
fn a_batch_that_is_overtaken_before_its_write_gets_a_new_log_append_time() {
    use ottla_records::batch::{BatchView, TimestampType};
    use ottla_records::validate::{AppendRules, validate};

    let config =
        LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..LogConfig::default() };
    let rules = AppendRules::from(&config);
    let partition = partition_with(config);
    partition.lead_or_follow(&leadership(1, 5, &[1], &[1])).unwrap();
    let early = validate(&batch(2), AppendOrigin::Client, &rules, Timestamp(999_000)).unwrap();
    let now = append(&partition, 1).info.log_append_time;

    let late = partition.write(LeaderEpoch::NONE, Ok(early.clone()), &client(), Acks::All).unwrap();
    assert_eq!(late.info.log_append_time, now);

    let mut plan = early;
    plan.set_log_append_time(now);
    let bytes = plan.batches[0].to_bytes();
    let stored = BatchView::parse(&bytes).unwrap();
    stored.check_crc().unwrap();
    assert_eq!(stored.header().max_timestamp, now);
}
