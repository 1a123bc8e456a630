//! Producers whose transactions write to several partitions, commit an offset, and are then
//! committed or aborted. They repeat each step until it has an answer, also with the next broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use ottla_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::Timestamp;
use parking_lot::Mutex;

use super::clients::{Batch, GROUP, PARTITIONS, Surroundings, fetch_offset};
use super::connection::{Connection, Subject};
use super::excuses::Excuse;
use super::model::{
    Kind, Model, Outcome, Place, RECORDS_PER_TRANSACTION, TRANSACTIONAL, TransactionId,
};

/// `transaction.timeout.ms` of the producers.
const TIMEOUT_MS: i32 = 20_000;

/// A part of a transaction.
#[derive(Clone, Debug)]
enum Step {
    /// Only by clients of the first protocol.
    AddPartition(Place),
    Produce(Batch),
    /// Only by clients of the first protocol.
    AddOffsets,
    CommitOffset,
    End(Outcome),
}

/// A transactional producer.
#[derive(Debug)]
pub struct TransactionalProducer {
    number: usize,
    /// Its id and epoch.
    id: Option<(i64, i16)>,
    /// Sequence of the next record, by partition.
    next: BTreeMap<Place, i32>,
    /// Transactions begun so far.
    count: u64,
    /// When the last one began.
    began: Timestamp,
    /// What is left to do for it.
    steps: VecDeque<Step>,
    /// A partition of it may have been deleted.
    is_disturbed: bool,
    /// Its end was requested and is not answered yet.
    is_ending: bool,
}

impl TransactionalProducer {
    /// A producer that has sent nothing. Every second one uses `transaction.version` 2.
    pub fn new(number: usize) -> Self {
        Self {
            number: TRANSACTIONAL + number,
            id: None,
            next: BTreeMap::new(),
            count: 0,
            began: Timestamp(0),
            steps: VecDeque::new(),
            is_disturbed: false,
            is_ending: false,
        }
    }

    /// The coordinator is about to commit or abort its transaction.
    pub fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// The application starts again, and knows nothing of its transaction.
    pub fn restart(&mut self, model: &mut Model) {
        model.lost((self.number, self.count));
        self.steps.clear();
        self.identify(None);
    }

    /// Its transactional id.
    pub fn name(&self) -> Str {
        format!("transactions-{}", self.number).into()
    }

    fn adds_partitions(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// The partition whose offset the transactions commit.
    fn source(&self) -> Place {
        (Kind::Expiring, self.number as i32 % PARTITIONS)
    }

    fn begin(&mut self, around: &Surroundings, now: Timestamp) {
        let random = &around.random;
        self.count += 1;
        self.began = now;
        self.is_disturbed = false;
        let mut number = self.count * RECORDS_PER_TRANSACTION;
        for _ in 0..1 + random.below(4) {
            let mut model = around.model.lock();
            let (place, records) = model.workload.draw(self.number, |_| number, now, random);
            model.sending(place, &records);
            self.is_disturbed |= place.0 == Kind::Recreated;
            let sequence = self.next.entry(place).or_default();
            let count = records.len() as u64;
            let transactional_id = Some(format!("transactions-{}", self.number).into());
            let batch = Batch { place, sequence: *sequence, records, transactional_id };
            *sequence += count as i32;
            number += count;
            if self.adds_partitions() {
                self.steps.push_back(Step::AddPartition(place));
            }
            self.steps.push_back(Step::Produce(batch));
        }
        let has_offset = random.below(2) == 0;
        if has_offset {
            self.steps.extend(self.adds_partitions().then_some(Step::AddOffsets));
            self.steps.push_back(Step::CommitOffset);
        }
        let commits = random.below(3) > 0;
        let outcome = if commits { Outcome::Committed } else { Outcome::Aborted };
        self.steps.push_back(Step::End(outcome));
        around.model.lock().begin((self.number, self.count), has_offset);
    }

    fn identify(&mut self, id: Option<(i64, i16)>) {
        if self.id != id {
            self.id = id;
            self.next.clear();
        }
    }
}

/// One transaction after another, as long as the broker lives.
pub async fn transact(
    producer: Arc<Mutex<TransactionalProducer>>,
    connection: Connection,
    around: Surroundings,
) {
    loop {
        around.rest(600).await;
        if producer.lock().id.is_none() {
            let name = producer.lock().name();
            let id = initialize(name, &connection).await;
            producer.lock().identify(id);
            continue;
        }
        let Some((step, turn)) = producer.lock().next_step(&connection, &around) else { continue };
        let answer = turn.take(&step, &connection, &around).await;
        let Some((error, id)) = answer else { continue };
        around.note(&connection, format!("{:?} {step:?}: {error:?}", turn.transaction));
        let now = connection.clock.wall();
        producer.lock().answered(&step, error, id, &around, now);
    }
}

impl TransactionalProducer {
    fn next_step(
        &mut self,
        connection: &Connection,
        around: &Surroundings,
    ) -> Option<(Step, Turn)> {
        if self.steps.is_empty() {
            self.begin(around, connection.clock.wall());
        }
        let step = self.steps.front()?.clone();
        let transaction = (self.number, self.count);
        self.is_ending = matches!(step, Step::End(_));
        match step {
            Step::End(Outcome::Committed) => {
                around.model.lock().settle(transaction, Outcome::InDoubt);
            }
            Step::End(outcome) => around.model.lock().settle(transaction, outcome),
            _ => {}
        }
        let (name, source, adds_partitions) = (self.name(), self.source(), self.adds_partitions());
        Some((step, Turn { transaction, name, id: self.id?, source, adds_partitions }))
    }

    /// Continues after an answer. `id` is the producer's next id and epoch, if it gets new ones.
    fn answered(
        &mut self,
        step: &Step,
        error: ErrorCode,
        id: Option<(i64, i16)>,
        around: &Surroundings,
        now: Timestamp,
    ) {
        let transaction = (self.number, self.count);
        self.is_ending = false;
        let mut model = around.model.lock();
        match error {
            ErrorCode::None => {
                self.steps.pop_front();
                if let Step::End(outcome) = step {
                    model.settle(transaction, *outcome);
                }
                if id.is_some() {
                    self.identify(id);
                }
            }
            ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::RequestTimedOut
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownTopicOrPartition => {}
            _ => {
                // The coordinator aborts what takes too long.
                let has_timed_out = now.0 - self.began.0 >= i64::from(TIMEOUT_MS);
                let is_forgotten = error == ErrorCode::OutOfOrderSequenceNumber
                    && matches!(step, Step::Produce(it) if model.may_be_forgotten(it.place, self.number));
                let is_disturbed = self.is_disturbed && model.has_deleted_topic;
                if !is_forgotten
                    && !Excuse::TransactionTimedOut.applies_if(has_timed_out)
                    && !Excuse::TransactionOfDeletedTopic.applies_if(is_disturbed)
                {
                    let what = format!("{transaction:?} fails without reason: {error:?}, {step:?}");
                    model.violations.push(what);
                }
                self.restart(&mut model);
            }
        }
    }
}

/// Begins a transaction and leaves it to its timeout.
pub async fn abandon(name: Str, connection: Connection, around: Surroundings) {
    loop {
        around.rest(1000).await;
        let Some(id) = initialize(name.clone(), &connection).await else { continue };
        let source = (Kind::Compacted, 0);
        let turn = Turn { transaction: (0, 0), name, id, source, adds_partitions: true };
        turn.add_partition(source, &connection).await;
        return;
    }
}

async fn initialize(name: Str, connection: &Connection) -> Option<(i64, i16)> {
    // The first to ask has the topic of the transactions created.
    let request = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec![name.clone()],
        ..Default::default()
    };
    let _: Option<FindCoordinatorResponse> = connection.call(4, &request).await;
    let request = InitProducerIdRequest {
        transactional_id: Some(name),
        transaction_timeout_ms: TIMEOUT_MS,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let response: InitProducerIdResponse = connection.call(4, &request).await?;
    (response.error_code == 0).then_some((response.producer_id, response.producer_epoch))
}

/// What the requests of a transaction contain.
struct Turn {
    transaction: TransactionId,
    name: Str,
    id: (i64, i16),
    source: Place,
    adds_partitions: bool,
}

impl Turn {
    /// The answer to a step, and the id and epoch that the producer continues with if it gets new
    /// ones. None when there is no answer.
    async fn take(
        &self,
        step: &Step,
        connection: &Connection,
        around: &Surroundings,
    ) -> Option<(ErrorCode, Option<(i64, i16)>)> {
        let mut next = None;
        let code = match step {
            Step::AddPartition(place) => self.add_partition(*place, connection).await?,
            Step::Produce(batch) => {
                let version = if self.adds_partitions { 9 } else { 12 };
                let request = batch.request(self.id);
                let subject = Subject::Partition(batch.place);
                let produced: ProduceResponse =
                    connection.call_about(subject, version, &request).await?;
                let answer = &produced.responses[0].partition_responses[0];
                if answer.error_code == 0 {
                    let records = batch.records.clone();
                    around.model.lock().acknowledged(batch.place, answer.base_offset, records);
                }
                answer.error_code
            }
            Step::AddOffsets => {
                let request = AddOffsetsToTxnRequest {
                    transactional_id: self.name.clone(),
                    producer_id: self.id.0,
                    producer_epoch: self.id.1,
                    group_id: GROUP.into(),
                    ..Default::default()
                };
                let added: AddOffsetsToTxnResponse = connection.call(3, &request).await?;
                added.error_code
            }
            Step::CommitOffset => self.commit_offset(connection).await?,
            Step::End(outcome) => {
                let request = EndTxnRequest {
                    transactional_id: self.name.clone(),
                    producer_id: self.id.0,
                    producer_epoch: self.id.1,
                    committed: *outcome == Outcome::Committed,
                    ..Default::default()
                };
                let version = if self.adds_partitions { 4 } else { 5 };
                let ended: EndTxnResponse = connection.call(version, &request).await?;
                next = (version == 5).then_some((ended.producer_id, ended.producer_epoch));
                ended.error_code
            }
        };
        Some((ErrorCode::from_code(code)?, next))
    }

    async fn add_partition(&self, place: Place, connection: &Connection) -> Option<i16> {
        let topic = AddPartitionsToTxnTopic {
            name: place.0.topic().into(),
            partitions: vec![place.1],
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.clone(),
            v3_and_below_producer_id: self.id.0,
            v3_and_below_producer_epoch: self.id.1,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let added: AddPartitionsToTxnResponse = connection.call(3, &request).await?;
        let topic = &added.results_by_topic_v3_and_below[0];
        Some(topic.results_by_partition[0].partition_error_code)
    }

    /// Commits the number of the transaction as offset.
    async fn commit_offset(&self, connection: &Connection) -> Option<i16> {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: self.source.1,
            committed_offset: self.transaction.1 as i64,
            ..Default::default()
        };
        let topic = TxnOffsetCommitRequestTopic {
            name: self.source.0.topic().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.clone(),
            group_id: GROUP.into(),
            producer_id: self.id.0,
            producer_epoch: self.id.1,
            topics: vec![topic],
            ..Default::default()
        };
        let version = if self.adds_partitions { 3 } else { 5 };
        let committed: TxnOffsetCommitResponse = connection.call(version, &request).await?;
        Some(committed.topics[0].partitions[0].error_code)
    }
}

/// Compares the offset that the producer's transactions have committed with what it knows.
pub async fn check_offset(
    producer: &Mutex<TransactionalProducer>,
    connection: &Connection,
    around: &Surroundings,
) {
    let (number, source) = {
        let producer = producer.lock();
        (producer.number, producer.source())
    };
    let before = around.model.lock().last_offset(number);
    if let Some(offset) = fetch_offset(source, connection).await {
        around.model.lock().offset_of_transactions(number, before, offset);
    }
}
