//! A leader and a follower on disks in memory.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::validate::AppendRules;
use ottla_storage::log::files::OpenFiles;
use ottla_storage::log::{CleanupPolicy, DirectoryHealth, LogKind, LogOptions, ProducerContext};
use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_types::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::super::follower::{Fetched, LogRange};
use super::super::replicas::{ActiveBrokers, Assignment};
use super::super::role::Leadership;
use super::super::waiters::Isolation;
use super::super::*;

pub(crate) fn replica(id: i32, config: LogConfig) -> Arc<Partition> {
    let clock = ManualClock::starting_at(Timestamp(1_000_000));
    let options = LogOptions {
        config: Arc::new(config),
        kind: LogKind::Partition,
        topic_id: Some(TopicId::from_u128(7)),
        leader_epoch: None,
        clean: false,
        recovery_point: Some(Offset::ZERO),
        log_start: Offset::ZERO,
        high_watermark: Offset::ZERO,
        cleaned_to: None,
        producer_expiration_ms: 86_400_000,
        files: OpenFiles::new(MemoryDisk::new().shared(), 10),
        clock: clock.clone(),
        health: DirectoryHealth::sound(),
        rewound: None,
    };
    let (log, _) = Log::open(Path::new("/data/t-0"), options).unwrap();
    Partition::new(TopicPartition::new("t", 0), BrokerId(id), clock, log)
}

/// Two replicas, of which `leader` leads in `epoch`. The other one is in sync.
pub(crate) fn lead(replicas: [&Arc<Partition>; 2], leader: i32, epoch: i32) {
    let leadership = leadership(vec![BrokerId(1), BrokerId(2)], leader, epoch);
    for replica in replicas {
        replica.lead_or_follow(&leadership).unwrap();
    }
}

fn leadership(brokers: Vec<BrokerId>, leader: i32, epoch: i32) -> Leadership {
    let active = brokers.iter().map(|id| (*id, 100)).collect();
    Leadership {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        assignment: Assignment {
            replicas: brokers.clone(),
            isr: brokers,
            active: ActiveBrokers::new(active),
        },
        max_lag: Duration::from_secs(30),
        is_unclean: false,
        missed_unclean_election: false,
    }
}

fn pair() -> [Arc<Partition>; 2] {
    [replica(1, LogConfig::default()), replica(2, LogConfig::default())]
}

fn append(leader: &Arc<Partition>, records: &[&str]) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for record in records {
        builder.append(Timestamp(1_000), None, Some(record.as_bytes()));
    }
    let context = ProducerContext::of(AppendOrigin::Client);
    let batch = builder.build().unwrap();
    leader.append_in(LeaderEpoch::NONE, &batch, &context, Acks::Leader).unwrap();
}

/// Answers a fetch of the other replica.
fn fetch(leader: &Partition, position: &Position) -> Result<Fetched, PartitionError> {
    let broker = if leader.local == BrokerId(1) { BrokerId(2) } else { BrokerId(1) };
    let replica = FetchingReplica { broker, broker_epoch: 100 };
    let reader =
        Reader { isolation: Isolation::LogEnd, leader_only: true, follower: Some(replica) };
    let limits = Limits { max_bytes: 1 << 20, at_least_one: true };
    let read = leader.read(&reader, position, limits)?;
    if read.diverging.is_none() {
        leader.follower_fetched(replica, position, &read.offsets)?;
    }
    // The high watermark in an answer is that from before the fetch.
    Ok(Fetched {
        high_watermark: read.offsets.high_watermark,
        log_start: read.offsets.log_start,
        diverging: read.diverging,
        records: read.slice.map_or_else(Bytes::new, |slice| slice.read().unwrap()),
    })
}

/// Lets the follower fetch until it has everything, and returns the number of its fetches.
fn replicate(leader: &Partition, follower: &Partition) -> usize {
    let mut position = follower.begin_to_follow(leader.offsets().leader_epoch).unwrap();
    for fetches in 1..100 {
        let next = follower.replicate(&position, &fetch(leader, &position).unwrap()).unwrap();
        let (there, here) = (leader.offsets(), follower.offsets());
        if there.high_watermark == there.log_end && here == there {
            return fetches;
        }
        position = next;
    }
    panic!("the follower does not catch up");
}

/// The batches of all segments.
fn contents(partition: &Partition) -> Vec<u8> {
    let state = partition.state.lock();
    let (mut next, end) = (state.log.log_start_offset(), state.log.log_end_offset());
    let mut contents = Vec::new();
    while next < end {
        let slice = state.log.read(next, end, usize::MAX, true).unwrap();
        contents.extend_from_slice(&slice.read().unwrap());
        next = slice.end_offset;
    }
    contents
}

fn epochs(partition: &Partition) -> Vec<(i32, i64)> {
    let state = partition.state.lock();
    let entries = state.log.epochs().entries().iter();
    entries.map(|entry| (entry.epoch.0, entry.start_offset.0)).collect()
}

#[test]
fn a_follower_stores_the_leaders_batches_unchanged() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a", "b"]);
    append(&one, &["c"]);
    assert_eq!(one.offsets().high_watermark, Offset(0));
    // The second fetch acknowledges the records, the third one brings the high watermark.
    assert_eq!(replicate(&one, &two), 3);
    assert_eq!(contents(&one), contents(&two));
    assert_eq!(two.offsets(), one.offsets());
    assert_eq!(epochs(&two), [(3, 0)]);
}

#[test]
fn a_follower_truncates_what_its_new_leader_does_not_have() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a"]);
    replicate(&one, &two);
    // Broker 1 appends two records that nobody gets, and broker 2 leads.
    append(&one, &["lost", "lost too"]);
    lead([&one, &two], 2, 4);
    append(&two, &["b"]);
    replicate(&two, &one);
    assert_eq!(contents(&one), contents(&two));
    assert_eq!(epochs(&one), [(3, 0), (4, 1)]);
}

#[test]
fn logs_that_diverge_in_several_epochs_are_compared_epoch_by_epoch() {
    let [one, two] = pair();
    lead([&one, &two], 1, 1);
    append(&one, &["a"]);
    replicate(&one, &two);
    // The brokers lead in turn, and neither reaches the other (KIP-279).
    for epoch in (2..10).step_by(2) {
        lead([&one, &two], 1, epoch);
        append(&one, &["one", "one"]);
        lead([&one, &two], 2, epoch + 1);
        append(&two, &["two"]);
    }
    lead([&one, &two], 1, 20);
    replicate(&one, &two);
    assert_eq!(contents(&one), contents(&two));
    append(&one, &["b"]);
    replicate(&one, &two);
    assert_eq!(epochs(&one), epochs(&two));
}

#[test]
fn the_rest_of_an_answer_with_a_diverging_epoch_is_ignored() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a", "b", "c"]);
    lead([&one, &two], 2, 4);
    let position = one.begin_to_follow(LeaderEpoch(4)).unwrap();
    let answer = Fetched {
        high_watermark: Offset(3),
        log_start: Offset(2),
        diverging: Some((LeaderEpoch(2), Offset(0))),
        records: Bytes::new(),
    };
    let next = one.replicate(&position, &answer).unwrap();
    let offsets = one.offsets();
    assert_eq!(next.fetch_offset, Offset(0));
    assert_eq!((offsets.high_watermark, offsets.log_start), (Offset(0), Offset(0)));
}

#[test]
fn an_answer_of_an_earlier_leader_is_refused() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a"]);
    let position = two.begin_to_follow(LeaderEpoch(3)).unwrap();
    let answer = fetch(&one, &position).unwrap();
    lead([&one, &two], 1, 4);
    let late = two.replicate(&position, &answer);
    assert_matches!(late, Err(PartitionError::NotLeaderOrFollower));
    let early = two.begin_to_follow(LeaderEpoch(5));
    assert_matches!(early, Err(PartitionError::NotLeaderOrFollower));
    lead([&one, &two], 2, 5);
    let leads = two.begin_to_follow(LeaderEpoch(5));
    assert_matches!(leads, Err(PartitionError::NotLeaderOrFollower));
}

#[test]
fn damaged_and_later_batches_are_not_stored() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a"]);
    let position = two.begin_to_follow(LeaderEpoch(3)).unwrap();
    let answer = fetch(&one, &position).unwrap();
    let mut damaged = answer.records.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let stored = two.replicate(&position, &Fetched { records: damaged.into(), ..answer.clone() });
    assert_matches!(stored, Err(PartitionError::Append(_)), "{stored:?}");
    let mut later = answer.records.to_vec();
    later[15] = 4; // The last byte of the leader epoch.
    let next = two.replicate(&position, &Fetched { records: later.into(), ..answer }).unwrap();
    assert_eq!(next.fetch_offset, Offset(0));
}

#[test]
fn a_new_leaders_older_high_watermark_does_not_reduce_that_of_a_follower() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a", "b"]);
    let position = two.begin_to_follow(LeaderEpoch(3)).unwrap();
    let position = two.replicate(&position, &fetch(&one, &position).unwrap()).unwrap();
    fetch(&one, &position).unwrap();
    assert_eq!(one.offsets().high_watermark, Offset(2));
    assert_eq!(two.offsets().high_watermark, Offset(0), "the answer did not arrive");
    lead([&one, &two], 2, 4);
    let position = one.begin_to_follow(LeaderEpoch(4)).unwrap();
    let answer = fetch(&two, &position).unwrap();
    assert_eq!(answer.high_watermark, Offset(0));
    one.replicate(&position, &answer).unwrap();
    assert_eq!(one.offsets().high_watermark, Offset(2));
}

#[test]
fn a_follower_adopts_the_log_start_even_within_a_batch() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a", "b", "c"]);
    replicate(&one, &two);
    one.delete_records(Some(Offset(1))).unwrap();
    append(&one, &["d"]);
    replicate(&one, &two);
    assert_eq!(two.offsets().log_start, Offset(1));
    // A new replica gets the whole first batch.
    let new = replica(2, LogConfig::default());
    lead([&one, &new], 1, 4);
    let position = new.begin_to_follow(LeaderEpoch(4)).unwrap();
    let refused = fetch(&one, &position);
    assert_matches!(refused, Err(PartitionError::OffsetOutOfRange));
    let range = LogRange { start: Offset(1), end: Offset(4) };
    let position = new.continue_within(LeaderEpoch(4), range).unwrap();
    assert_eq!(position.fetch_offset, Offset(1));
    replicate(&one, &new);
    assert_eq!(new.offsets(), one.offsets());
    assert_eq!(contents(&one), contents(&new));
}

#[test]
fn a_log_that_ends_after_its_leaders_is_shortened() {
    let [one, two] = pair();
    lead([&one, &two], 1, 3);
    append(&one, &["a"]);
    append(&one, &["b"]);
    lead([&one, &two], 2, 4);
    let range = LogRange { start: Offset(0), end: Offset(1) };
    let position = one.continue_within(LeaderEpoch(4), range).unwrap();
    assert_eq!(position.fetch_offset, Offset(1));
}

#[test]
fn batches_that_exceed_a_segment_together_are_stored_one_by_one() {
    let one = replica(1, LogConfig::default());
    let two = replica(2, LogConfig { segment_bytes: 200, ..LogConfig::default() });
    lead([&one, &two], 1, 3);
    for _ in 0..10 {
        append(&one, &["a", "b"]);
    }
    replicate(&one, &two);
    assert_eq!(contents(&one), contents(&two));
    assert!(two.figures().segments > 1);
}

#[test]
fn records_are_acknowledged_after_the_sync_that_flush_messages_requires() {
    let one = replica(1, LogConfig::default());
    let two = replica(2, LogConfig { flush_messages: 1, ..LogConfig::default() });
    lead([&one, &two], 1, 3);
    append(&one, &["a"]);
    let position = two.begin_to_follow(LeaderEpoch(3)).unwrap();
    let next = two.replicate(&position, &fetch(&one, &position).unwrap()).unwrap();
    assert_eq!(next.fetch_offset, Offset(1));
    assert_eq!(two.state.lock().log.recovery_point(), Offset(1));
}

/// Recovery would take the batch for one with a damaged offset.
#[test]
fn a_follower_notes_a_gap_before_the_last_committed_batch_of_a_compacted_log() {
    for (high_watermark, noted) in [(10, 10), (11, 0)] {
        let cleanup_policy = CleanupPolicy { delete: false, compact: true };
        let replicas =
            [1, 2].map(|id| replica(id, LogConfig { cleanup_policy, ..LogConfig::default() }));
        lead(replicas.each_ref(), 1, 0);
        let options = BatchOptions {
            base_offset: Offset(9),
            leader_epoch: LeaderEpoch(0),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.append(Timestamp(1_000), Some(b"key"), None);
        let (high_watermark, records) = (Offset(high_watermark), builder.build().unwrap());
        let fetched = Fetched { high_watermark, log_start: Offset::ZERO, diverging: None, records };
        let asked = replicas[1].begin_to_follow(LeaderEpoch(0)).unwrap();
        assert_eq!(replicas[1].replicate(&asked, &fetched).unwrap().fetch_offset, Offset(10));
        assert_eq!(replicas[1].state.lock().log.compacted_before(), Offset(noted));
    }
}

#[test]
fn a_follower_takes_no_batch_after_a_gap_whose_offset_is_in_doubt() {
    let cases: [(&[i64], Option<i64>); 5] = [
        (&[2, 5, 9, 10], Some(11)),
        (&[2, 5, 900], Some(6)),
        (&[2, 5, 900, 10], Some(6)),
        (&[900, 10], None),
        (&[0, 1, 5, 6], Some(2)),
    ];
    for (offsets, expected) in cases {
        let replicas = [1, 2].map(|id| replica(id, LogConfig::default()));
        lead(replicas.each_ref(), 1, 0);
        let batch = |offset: &i64| {
            let (base_offset, leader_epoch) = (Offset(*offset), LeaderEpoch(0));
            let options = BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            builder.append(Timestamp(1_000), Some(b"key"), None);
            builder.build().unwrap()
        };
        let (high_watermark, records) = (Offset(20), offsets.iter().flat_map(batch).collect());
        let fetched = Fetched { high_watermark, log_start: Offset::ZERO, diverging: None, records };
        let asked = replicas[1].begin_to_follow(LeaderEpoch(0)).unwrap();
        let next = replicas[1].replicate(&asked, &fetched).ok().map(|it| it.fetch_offset.0);
        assert_eq!(next, expected, "{offsets:?}");
    }
}

#[test]
fn a_leader_with_older_metadata_than_its_log_keeps_its_epochs() {
    for count in [1, 2] {
        let replica = replica(1, LogConfig::default());
        let (mut builder, mut epochs) = (BatchBuilder::new(BatchOptions::default()), Vec::new());
        builder.append(Timestamp(1_000), None, None);
        let batch = builder.build().unwrap();
        let rules = AppendRules::from(&LogConfig::default());
        let mut state = replica.state.lock();
        state
            .log
            .append_as_leader(batch.clone(), LeaderEpoch(6), AppendOrigin::Client, &rules)
            .unwrap();
        drop(state);
        let brokers: Vec<_> = (1..=count).map(BrokerId).collect();
        for (epoch, can_write) in [(2, count == 1), (7, true)] {
            let active = ActiveBrokers::new(brokers.iter().map(|id| (*id, 100)).collect());
            let assignment = Assignment { replicas: brokers.clone(), isr: brokers.clone(), active };
            let leadership = Leadership {
                leader: Some(BrokerId(1)),
                leader_epoch: LeaderEpoch(epoch),
                partition_epoch: epoch,
                assignment,
                max_lag: Duration::from_secs(30),
                is_unclean: false,
                missed_unclean_election: false,
            };
            replica.lead_or_follow(&leadership).unwrap();
            let context = ProducerContext::of(AppendOrigin::Client);
            let appended = replica.append_in(LeaderEpoch::NONE, &batch, &context, Acks::Leader);
            assert_eq!(appended.is_ok(), can_write);
            epochs =
                replica.state.lock().log.epochs().entries().iter().map(|it| it.epoch.0).collect();
        }
        assert_eq!(epochs, [6, 7]);
    }
}
