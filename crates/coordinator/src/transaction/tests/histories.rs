//! Transactions under random histories: producers that pause, crash and replace each other, delayed
//! requests, a coordinator that restarts before all markers are written, and partitions that check
//! producers as the real ones do.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_records::append_plan::{AppendOrigin, BatchFacts};
use ottla_records::batch::{Attributes, BatchHeader, MAGIC_V2, TimestampType};
use ottla_records::compression::Codec;
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::producers::{Prepared, ProducerContext, Producers, VerificationGuard};
use ottla_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap, Timestamp, TopicPartition,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::super::command::{
    AddPartitions, Answer, Command, End, InitProducerId, Markers, MarkersWritten,
    TransactionalProducer, VerifyPartitions,
};
use super::super::state::ProducerIdAndEpoch;
use super::Rig;

const PARTITIONS: usize = 3;
const CLIENTS: usize = 4;

/// Identifies a transaction from the view of its client.
type Uid = u32;

/// A producer. Two of them share a transactional id and fence each other.
#[derive(Clone, Debug, Default)]
struct Client {
    producer: Option<ProducerIdAndEpoch>,
    sequences: SortedMap<usize, i32>,
    uid: Uid,
    /// Partitions that a client of an old version has added.
    added: Vec<usize>,
    has_written: bool,
    /// One of its requests has failed or got no response, so it must abort.
    must_abort: bool,
    /// The outcome that it has requested, until it gets a response.
    ending: Option<bool>,
}

/// A batch that is verified, but not appended yet.
#[derive(Clone, Debug)]
struct Produce {
    who: usize,
    uid: Uid,
    partition: usize,
    guard: VerificationGuard,
    facts: BatchFacts,
}

/// Markers that are being sent by a coordinator in some epoch.
#[derive(Clone, Debug)]
struct Sending {
    markers: Markers,
    coordinator_epoch: i32,
    left: Vec<usize>,
}

#[derive(Debug, Default)]
struct Partition {
    producers: Producers,
    end: Offset,
    /// Transactions with records and without a marker.
    open: SortedMap<ProducerId, Vec<Uid>>,
    decided: SortedMap<Uid, bool>,
}

struct World {
    rig: Rig,
    /// True for clients with `transaction.version` 2.
    modern: bool,
    clients: Vec<Client>,
    partitions: Vec<Partition>,
    produces: Vec<Produce>,
    sending: Vec<Sending>,
    coordinator_epoch: i32,
    last_uid: Uid,
    /// The outcomes that clients have been told.
    told: SortedMap<Uid, bool>,
}

fn partition(index: usize) -> TopicPartition {
    TopicPartition::new("t", i32::try_from(index).unwrap())
}

impl World {
    fn new(modern: bool) -> Self {
        Self {
            rig: Rig::new(if modern { 2 } else { 1 }),
            modern,
            clients: vec![Client::default(); CLIENTS],
            partitions: (0..PARTITIONS).map(|_| Partition::default()).collect(),
            produces: Vec::new(),
            sending: Vec::new(),
            coordinator_epoch: 0,
            last_uid: 0,
            told: SortedMap::new(),
        }
    }

    fn version(&self) -> i16 {
        if self.modern { 2 } else { 0 }
    }

    fn submit(&mut self, command: Command) -> Answer {
        let decision = self.rig.submit(command);
        self.send(decision.effects);
        decision.answers.into_iter().next().unwrap().1
    }

    fn send(&mut self, markers: Vec<Markers>) {
        for markers in markers {
            let left = markers.partitions.iter();
            let left = left.map(|it| usize::try_from(it.partition).unwrap()).collect();
            let coordinator_epoch = self.coordinator_epoch;
            self.sending.push(Sending { markers, coordinator_epoch, left });
        }
    }

    fn act(&mut self, who: usize, action: u8, pick: usize) {
        match action {
            0..=9 => self.produce(who, pick % PARTITIONS),
            10..=17 => self.arrive(pick),
            18..=20 => self.end(who, true, pick.is_multiple_of(4)),
            21 => self.end(who, false, pick.is_multiple_of(4)),
            22..=28 => self.write_marker(pick),
            29 => self.clients[who] = Client::default(),
            30 => self.restart(pick.is_multiple_of(2)),
            31 => self.tick(11),
            _ => self.tick(70),
        }
    }

    fn tick(&mut self, seconds: u64) {
        let decision = self.rig.tick(Duration::from_secs(seconds));
        self.send(decision.effects);
    }

    /// Markers that were sent before can arrive later, or never.
    fn restart(&mut self, markers_are_lost: bool) {
        let markers = self.rig.restart();
        if markers_are_lost {
            self.sending.clear();
        }
        self.coordinator_epoch += 1;
        self.send(markers);
    }

    // ── clients ─────────────────────────────────────────────────────────────

    fn transactional(&self, who: usize, producer: ProducerIdAndEpoch) -> TransactionalProducer {
        TransactionalProducer { transactional_id: format!("id-{}", who % 2).into(), producer }
    }

    /// A new producer, or one that continues after an error.
    fn init(&mut self, who: usize, expected: Option<ProducerIdAndEpoch>) {
        let answer = self.submit(Command::InitProducerId(InitProducerId {
            transactional_id: format!("id-{}", who % 2).into(),
            timeout_ms: 60_000,
            two_phase_commit: false,
            keep_prepared: false,
            expected,
        }));
        match answer {
            Answer::Producer(Ok(producer)) => {
                self.last_uid += 1;
                let uid = self.last_uid;
                self.clients[who] = Client { producer: Some(producer), uid, ..Client::default() };
            }
            Answer::Producer(Err(ErrorCode::ConcurrentTransactions)) => {}
            Answer::Producer(Err(ErrorCode::ProducerFenced)) => {
                self.clients[who] = Client::default()
            }
            other => panic!("{other:?}"),
        }
    }

    fn produce(&mut self, who: usize, index: usize) {
        let client = self.clients[who].clone();
        let Some(producer) = client.producer else { return self.init(who, None) };
        if client.ending.is_some() || client.must_abort {
            return self.end(who, client.ending.unwrap_or(false), false);
        }
        let producers = self.transactional(who, producer);
        if !self.modern && !client.added.contains(&index) {
            let partitions = vec![partition(index)];
            let command =
                Command::from(AddPartitions { producer: producers, partitions, client_version: 0 });
            return match self.submit(command) {
                Answer::Done(ErrorCode::None) => self.clients[who].added.push(index),
                Answer::Done(error) => self.fail(who, error),
                other => panic!("{other:?}"),
            };
        }
        let sequence = client.sequences.get(&index).copied().unwrap_or(0);
        let now = Timestamp(0);
        let ProducerIdAndEpoch { id, epoch } = producer;
        let state = &mut self.partitions[index].producers;
        let Ok(guard) = state.begin_verification(id, epoch, sequence, 0, self.modern, now) else {
            return self.fail(who, ErrorCode::InvalidProducerEpoch);
        };
        if guard != VerificationGuard::NONE && !self.ask(who, producers, index) {
            return;
        }
        self.clients[who].sequences.insert(index, sequence + 1);
        self.clients[who].has_written = true;
        let facts = BatchFacts { header: header(producer, sequence, false), marker: None };
        self.produces.push(Produce { who, uid: client.uid, partition: index, guard, facts });
    }

    /// The partition's leader verifies the transaction with the coordinator. For new clients this
    /// adds the partition.
    fn ask(&mut self, who: usize, producer: TransactionalProducer, index: usize) -> bool {
        let partitions = vec![partition(index)];
        let command = if self.modern {
            Command::from(AddPartitions { producer, partitions, client_version: 2 })
        } else {
            Command::from(VerifyPartitions { producer, partitions })
        };
        let error = match self.submit(command) {
            Answer::Done(error) | Answer::Verified(Err(error)) => error,
            Answer::Verified(Ok(errors)) => errors[0],
            other => panic!("{other:?}"),
        };
        if !error.is_ok() {
            self.fail(who, error);
        }
        error.is_ok()
    }

    fn fail(&mut self, who: usize, error: ErrorCode) {
        match error {
            ErrorCode::ConcurrentTransactions => {}
            ErrorCode::TransactionAbortable => self.clients[who].must_abort = true,
            ErrorCode::ProducerFenced
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping => {
                self.clients[who] = Client::default();
            }
            other => panic!("{other:?}"),
        }
    }

    /// A client commits only if all its batches were acknowledged; it can always abort.
    fn end(&mut self, who: usize, commit: bool, answer_is_lost: bool) {
        let client = self.clients[who].clone();
        let Some(producer) = client.producer else { return };
        let unanswered = self.produces.iter().any(|it| it.who == who && it.uid == client.uid);
        if client.ending.is_none()
            && (!client.has_written || (commit && (unanswered || client.must_abort)))
        {
            return;
        }
        let commit = client.ending.unwrap_or(commit);
        let command = Command::from(End {
            producer: self.transactional(who, producer),
            commit,
            client_version: self.version(),
        });
        self.clients[who].ending = Some(commit);
        let answer = self.submit(command);
        if answer_is_lost {
            return;
        }
        match answer {
            Answer::Producer(Ok(next)) => {
                self.told.insert(client.uid, commit);
                self.last_uid += 1;
                let mut fresh = Client { uid: self.last_uid, ..Client::default() };
                if self.modern {
                    fresh.producer = Some(next);
                    self.clients[who] = fresh;
                } else if unanswered || client.must_abort {
                    // It does not know its sequence numbers, and requests a new epoch.
                    self.clients[who] = Client { producer: Some(producer), ..fresh };
                    self.init(who, Some(producer));
                } else {
                    let sequences = client.sequences;
                    self.clients[who] = Client { producer: Some(producer), sequences, ..fresh };
                }
            }
            Answer::Producer(Err(ErrorCode::ConcurrentTransactions)) => {}
            // Fenced, or aborted in the meantime, so the commit comes too late.
            Answer::Producer(Err(
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState,
            )) => {
                self.clients[who] = Client::default();
            }
            other => panic!("{commit} {producer:?} {other:?}"),
        }
    }

    // ── partitions ──────────────────────────────────────────────────────────

    /// A batch reaches its log.
    fn arrive(&mut self, pick: usize) {
        if self.produces.is_empty() {
            return;
        }
        let produce = self.produces.remove(pick % self.produces.len());
        let context =
            ProducerContext { guard: produce.guard, ..ProducerContext::of(AppendOrigin::Client) };
        let partition = &mut self.partitions[produce.partition];
        if partition.append(produce.facts, &context) {
            let decided = partition.decided.get(&produce.uid);
            assert_eq!(decided, None, "a batch comes after the end of its transaction");
            let producer_id = produce.facts.header.producer_id;
            partition.open.entry(producer_id).or_default().push(produce.uid);
        } else if self.clients[produce.who].uid == produce.uid {
            self.clients[produce.who].must_abort = true;
        }
    }

    fn write_marker(&mut self, pick: usize) {
        if self.sending.is_empty() {
            return;
        }
        let at = pick % self.sending.len();
        if let Some(index) = self.sending[at].left.pop() {
            let sending = &self.sending[at];
            self.partitions[index].end_transaction(&sending.markers, sending.coordinator_epoch);
        }
        if self.sending[at].left.is_empty() {
            let Sending { markers, coordinator_epoch, .. } = self.sending.remove(at);
            if coordinator_epoch == self.coordinator_epoch {
                let Markers { transactional_id, producer, .. } = markers;
                self.submit(Command::from(MarkersWritten { transactional_id, producer }));
            }
        }
    }

    /// Delivers all pending requests and sends no new ones.
    fn settle(&mut self) {
        while !self.produces.is_empty() {
            self.arrive(0);
        }
        while !self.sending.is_empty() {
            self.write_marker(0);
        }
    }
}

impl Partition {
    fn append(&mut self, mut facts: BatchFacts, context: &ProducerContext) -> bool {
        facts.header.base_offset = self.end;
        let Ok(Prepared::Update(update)) = self.producers.prepare([&facts], context) else {
            return false;
        };
        self.end += 1;
        self.producers.apply(update, self.end);
        self.producers.on_high_watermark(self.end);
        true
    }

    fn end_transaction(&mut self, markers: &Markers, coordinator_epoch: i32) {
        let marker = EndTransactionMarker { committed: markers.commit, coordinator_epoch };
        let facts = BatchFacts {
            header: header(markers.producer, -1, true),
            marker: Some((marker, Timestamp(0))),
        };
        let context = ProducerContext {
            transaction_version: markers.transaction_version,
            ..ProducerContext::of(AppendOrigin::Coordinator)
        };
        if self.append(facts, &context) {
            for uid in self.open.remove(&markers.producer.id).into_iter().flatten() {
                let before = self.decided.insert(uid, markers.commit);
                assert!(before.is_none_or(|before| before == markers.commit));
            }
        }
    }
}

fn header(producer: ProducerIdAndEpoch, sequence: i32, control: bool) -> BatchHeader {
    BatchHeader {
        base_offset: Offset::ZERO,
        total_len: 100,
        leader_epoch: LeaderEpoch(0),
        magic: MAGIC_V2,
        crc: 0,
        attributes: Attributes::new(Codec::None, TimestampType::CreateTime, true, control),
        last_offset_delta: 0,
        base_timestamp: Timestamp(0),
        max_timestamp: Timestamp(0),
        producer_id: producer.id,
        producer_epoch: ProducerEpoch(producer.epoch.0),
        base_sequence: sequence,
        record_count: 1,
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 500,
        ..ProptestConfig::default()
    })]

    /// In every history, a transaction has the same outcome in all partitions and for its client,
    /// nothing is written after its end, no transaction stays open, and replaying the log leads to
    /// the same state.
    #[test]
    fn a_transaction_has_one_outcome(
        modern in any::<bool>(),
        moves in prop::collection::vec((0..CLIENTS, 0..33_u8, any::<u8>()), 1..200),
    ) {
        let mut world = World::new(modern);
        for (who, action, pick) in moves {
            world.act(who, action, pick.into());
        }
        world.settle();
        world.rig.check_replay();
        // Transactions that are open for longer than their timeout are aborted.
        world.tick(100);
        world.settle();
        prop_assert_eq!(world.rig.restart().len(), 0, "not completed");
        let mut outcomes = SortedMap::new();
        for partition in &world.partitions {
            prop_assert!(partition.open.is_empty(), "a transaction stays open");
            prop_assert_eq!(partition.producers.first_unstable_offset(), None);
            for (uid, committed) in &partition.decided {
                let other = outcomes.insert(*uid, *committed);
                prop_assert!(other.is_none_or(|other| other == *committed), "half a transaction");
            }
        }
        for (uid, committed) in &world.told {
            let outcome = outcomes.get(uid);
            prop_assert!(outcome.is_none_or(|outcome| outcome == committed), "not as told");
        }
    }
}
