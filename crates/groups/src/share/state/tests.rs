//! The share coordinator's rules, on a log in memory. `[P]`

use std::assert_matches;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::requests;
use ottla_types::{LeaderEpoch, Offset, SortedMap, Timestamp, TopicId};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::batches::normalize;
use super::*;

const UPDATES_PER_SNAPSHOT: u32 = 3;
const COLD: Duration = Duration::from_millis(10);

struct Shard {
    store: StateStore,
    log: Vec<StateRecord>,
    now: Timestamp,
}

impl Shard {
    fn new() -> Self {
        Self { store: StateStore::new(UPDATES_PER_SNAPSHOT), log: Vec::new(), now: Timestamp(1) }
    }

    fn append(&mut self, records: impl IntoIterator<Item = StateRecord>) {
        for record in records {
            self.store.replay(Offset(self.log.len().try_into().unwrap()), &record);
            self.log.push(record);
        }
    }

    fn call(&mut self, partition: i32, operation: Operation) -> Result<Reply, ErrorCode> {
        let decided = self.store.decide(self.now, key(partition), partition < 9, &operation);
        let (reply, record) = decided.map_err(|error| error.code)?;
        self.append(record);
        Ok(reply)
    }

    fn cool(&mut self) -> usize {
        self.now.0 += 10;
        let (before, records) = (self.log.len(), self.store.cold_snapshots(self.now, COLD));
        self.append(records);
        self.log.len() - before
    }

    /// Loads the encoded records from an offset on.
    fn load(&self, start: Offset) -> StateStore {
        let mut store = StateStore::new(UPDATES_PER_SNAPSHOT);
        for (offset, record) in (0..).map(Offset).zip(&self.log).filter(|(at, _)| *at >= start) {
            let (key, value) = record.encode().unwrap().unwrap();
            store.replay(offset, &StateRecord::decode(&key, value.as_deref()).unwrap());
        }
        store
    }
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group_id: "g".into(), topic_id: TopicId::from_u128(7), partition }
}

fn batch(first: i64, last: i64, delivery_state: i8, delivery_count: i16) -> StateBatch {
    let (first_offset, last_offset) = (Offset(first), Offset(last));
    StateBatch { first_offset, last_offset, delivery_state, delivery_count }
}

fn initialize(state_epoch: i32, start: i64) -> Operation {
    Operation::Initialize { state_epoch, start_offset: Offset(start) }
}

fn read(leader_epoch: i32) -> Operation {
    Operation::Read(LeaderEpoch(leader_epoch))
}

fn write(state_epoch: i32, leader_epoch: i32, start: i64, batches: &[StateBatch]) -> Operation {
    Operation::Write(StateWrite {
        state_epoch,
        leader_epoch: LeaderEpoch(leader_epoch),
        start_offset: Offset(start),
        delivery_complete_count: batches.len().try_into().unwrap(),
        batches: batches.to_vec(),
    })
}

#[test]
fn earlier_leaders_and_states_are_fenced() {
    let mut shard = Shard::new();
    assert_eq!(shard.call(0, read(0)), Err(ErrorCode::InvalidRequest));
    assert_eq!(shard.call(0, write(0, 0, 0, &[])), Err(ErrorCode::InvalidRequest));
    assert_eq!(shard.call(0, Operation::ReadSummary), Ok(Reply::default()));
    assert_eq!(shard.call(9, initialize(2, -1)), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(shard.call(-1, initialize(2, -1)), Err(ErrorCode::InvalidRequest));
    shard.call(0, initialize(2, -1)).unwrap();
    assert_eq!(shard.call(0, read(5)).unwrap().summary.start_offset, Offset::NONE);
    assert_eq!(shard.call(0, read(4)), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(shard.call(0, write(2, 4, 0, &[])), Err(ErrorCode::FencedLeaderEpoch));
    shard.call(0, initialize(3, 20)).unwrap();
    assert_eq!(shard.call(0, initialize(2, 0)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(shard.call(0, write(2, 5, 30, &[])), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(shard.call(0, read(4)), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(shard.call(0, read(5)).unwrap().summary.start_offset, Offset(20));
    assert_eq!(shard.log.len(), 3);
}

#[test]
fn late_requests_do_not_take_the_state_back() {
    let mut shard = Shard::new();
    shard.call(0, initialize(1, -1)).unwrap();
    shard.call(0, write(1, 0, 10, &[batch(12, 14, 2, 1)])).unwrap();
    shard.call(0, write(1, 0, 5, &[batch(5, 12, 0, 1), batch(20, 20, 0, 1)])).unwrap();
    shard.call(0, initialize(1, -1)).unwrap();
    let Reply { summary, batches } = shard.call(0, read(0)).unwrap();
    assert_eq!((summary.start_offset, summary.delivery_complete_count), (Offset(10), 1));
    assert_eq!(batches, [batch(10, 11, 0, 1), batch(12, 14, 2, 1), batch(20, 20, 0, 1)]);
}

#[test]
fn cold_snapshots_let_the_log_be_pruned_and_stop_when_it_is_idle() {
    let mut shard = Shard::new();
    shard.call(0, initialize(1, 0)).unwrap();
    shard.call(1, initialize(1, 0)).unwrap();
    for start in 1..=4 {
        shard.call(1, write(1, 0, start, &[])).unwrap();
    }
    assert_matches!(shard.log[4..], [StateRecord::Update(..), StateRecord::Snapshot(..)]);
    assert_eq!(shard.store.first_needed_offset(), Some(Offset(0)));
    assert_eq!((shard.cool(), shard.cool()), (2, 0));
    assert_eq!(shard.store.first_needed_offset(), Some(Offset(6)));
    shard.append(shard.store.delete_topics(&shard.store.topics()));
    assert_eq!(shard.store.first_needed_offset(), None);
}

#[test]
fn the_number_of_batches_is_limited() {
    let mut shard = Shard::new();
    shard.call(0, initialize(1, 0)).unwrap();
    let batches: Vec<_> = (0..40_000).map(|at| batch(2 * at, 2 * at, 2, 1)).collect();
    shard.call(0, write(1, 0, 0, &batches)).unwrap();
    let another = [batch(90_000, i64::MAX, 2, 1)];
    assert_eq!(shard.call(0, write(1, 0, 0, &another)), Err(ErrorCode::InvalidRequest));
    shard.call(0, write(1, 0, 80_000, &another)).unwrap();
    assert_eq!(shard.call(0, read(0)).unwrap().batches, another);
}

#[test]
fn operations_and_outcomes_survive_their_messages() {
    fn check<Q: StateRequest>(operation: Operation, reply: Reply) {
        let keys = [key(0), SharePartitionKey { topic_id: TopicId::from_u128(8), ..key(3) }];
        let request = Q::of(&[(&keys[0], &operation), (&keys[1], &operation)]);
        assert_eq!(request.operations(), keys.clone().map(|key| (key, operation.clone())));
        let outcomes = [Ok(reply), Err(StateError::new(ErrorCode::InvalidRequest, "why"))];
        let response = Q::response(&Vec::from_iter(keys.clone().into_iter().zip(outcomes.clone())));
        let named = keys.map(|key| (key.topic_id, key.partition)).into_iter().zip(outcomes);
        assert_eq!(Q::outcomes(&response), Vec::from_iter(named));
    }
    let (batches, none) = (vec![batch(4, 5, 2, 1)], Reply::default);
    let summary = StateSummary { state_epoch: 1, start_offset: Offset(3), ..Default::default() };
    check::<requests::InitializeShareGroupState>(initialize(1, 2), none());
    check::<requests::WriteShareGroupState>(write(1, 2, 3, &batches), none());
    check::<requests::ReadShareGroupState>(read(2), Reply { summary, batches });
    check::<requests::DeleteShareGroupState>(Operation::Delete, none());
    let summary =
        StateSummary { leader_epoch: LeaderEpoch(2), delivery_complete_count: 4, ..summary };
    let reply = Reply { summary, ..none() };
    check::<requests::ReadShareGroupStateSummary>(Operation::ReadSummary, reply);
}

fn any_batches() -> impl Strategy<Value = Vec<StateBatch>> {
    let one = (0..40_i64, -2..8_i64, 0..3_i8, 0..3_i16);
    let one = one.prop_map(|(first, more, state, count)| batch(first, first + more, state, count));
    prop::collection::vec(one, 0..8)
}

/// `None` lets time pass.
fn any_step() -> impl Strategy<Value = Option<Operation>> {
    prop_oneof![
        2 => (0..3, -1..9_i64).prop_map(|(epoch, start)| Some(initialize(epoch, start))),
        2 => (0..3).prop_map(|epoch| Some(read(epoch))),
        9 => (1..4, 1..4, -1..30_i64, any_batches())
            .prop_map(|(state, leader, start, batches)| Some(write(state, leader, start, &batches))),
        1 => Just(Some(Operation::Delete)),
        1 => Just(None),
    ]
}

/// The winning count and state of each record.
fn by_record(batches: &[StateBatch], start: i64) -> SortedMap<i64, (i16, i8)> {
    let mut records = SortedMap::new();
    for batch in batches {
        for offset in batch.first_offset.0.max(start)..=batch.last_offset.0 {
            let winner = records.entry(offset).or_default();
            *winner = (batch.delivery_count, batch.delivery_state).max(*winner);
        }
    }
    records
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(932), ..ProptestConfig::default() })]

    #[test]
    fn merged_batches_have_the_winner_of_each_record(batches in any_batches(), start in -1..30_i64) {
        let merged = normalize(&batches, Offset(start));
        prop_assert_eq!(by_record(&merged, -1), by_record(&batches, start));
        for pair in merged.windows(2) {
            let (a, b) = (pair[0], pair[1]);
            let differ = (a.delivery_count, a.delivery_state) != (b.delivery_count, b.delivery_state);
            prop_assert!(a.last_offset + i64::from(!differ) < b.first_offset);
        }
    }

    #[test]
    fn every_pruned_log_loads_to_the_live_state(
        steps in prop::collection::vec((0..3, any_step()), 0..60),
    ) {
        let mut shard = Shard::new();
        for (partition, step) in steps {
            match step {
                Some(operation) => drop(shard.call(partition, operation)),
                None => _ = shard.cool(),
            }
        }
        let end = Offset(shard.log.len().try_into().unwrap());
        for start in 0..=shard.store.first_needed_offset().unwrap_or(end).0 {
            prop_assert_eq!(&shard.load(Offset(start)), &shard.store);
        }
    }

    #[test]
    fn any_bytes_decode_without_a_panic(kind in 0..3_u8, value in any::<Vec<u8>>()) {
        let (key, _) = StateRecord::Snapshot(key(0), None).encode().unwrap().unwrap();
        let key = [&[0, kind], &key[2..]].concat();
        if let Ok(record) = StateRecord::decode(&key, Some(&[&[0, 0], &value[..]].concat())) {
            Shard::new().append([record]);
        }
    }
}
