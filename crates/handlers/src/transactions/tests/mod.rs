//! Transactions of producers and consumers with a whole broker.

pub mod batcher;

use bytes::Bytes;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::transaction::records::TransactionRecord;
use ottla_coordinator::transaction::state::Transaction;
use ottla_coordinator::{GROUP_TOPIC, ShardRecord as _, shard_of};
use ottla_network::test_client::Client;
use ottla_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use ottla_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_protocol::messages::describe_transactions_response::DescribeTransactionsResponse;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::ListTransactionsResponse;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::testing::attempts;
use ottla_types::{ProducerEpoch, ProducerId, Timestamp, TopicPartition};

use crate::testing::node::Node;

/// The last version of Produce whose clients add partitions themselves, and the first whose clients
/// do not.
const ADDS: i16 = 9;
const LEAVES_IT: i16 = 12;

/// A node, and a transactional id with a topic and a group of the same name.
struct Bench {
    node: Node,
    client: Client,
    name: &'static str,
}

/// A producer with one transactional id.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Producer {
    id: i64,
    epoch: i16,
}

impl Bench {
    fn start() -> Self {
        Self::with(&[])
    }

    fn with(settings: &[(&str, &str)]) -> Self {
        let node = Node::start(settings);
        let mut bench = Self { client: node.client(), node, name: "" };
        bench.create("t");
        bench
    }

    /// Continues with another transactional id.
    fn create(&mut self, name: &'static str) {
        self.name = name;
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 2,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 9000, ..Default::default() };
        let created: CreateTopicsResponse = self.client.call(5, &request);
        assert_eq!(created.topics[0].error_code, 0);
        self.find_coordinators();
    }

    fn restart(self) -> Self {
        let node = self.node.restart(&[]);
        let mut bench = Self { client: node.client(), node, name: self.name };
        bench.find_coordinators();
        bench
    }

    fn find_coordinators(&mut self) {
        self.find_coordinator(0, self.name);
        self.find_coordinator(1, self.name);
    }

    fn find_coordinator(&mut self, key_type: i8, key: &str) {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![key.into()],
            ..Default::default()
        };
        // The first answer may come before the coordinators' topic is there.
        let mut tries = attempts().map(|()| self.client.call(4, &request));
        assert!(tries.any(|found: FindCoordinatorResponse| found.coordinators[0].error_code == 0));
    }

    fn try_init(&mut self, expected: Option<Producer>) -> Result<Producer, ErrorCode> {
        let expected = expected.unwrap_or(Producer { id: -1, epoch: -1 });
        let request = InitProducerIdRequest {
            transactional_id: Some(self.name.into()),
            transaction_timeout_ms: 60_000,
            producer_id: expected.id,
            producer_epoch: expected.epoch,
            ..Default::default()
        };
        let given: InitProducerIdResponse = self.client.call(5, &request);
        result(given.error_code, Producer { id: given.producer_id, epoch: given.producer_epoch })
    }

    fn init(&mut self) -> Producer {
        retried(|| self.try_init(None)).unwrap()
    }

    fn produce(&mut self, version: i16, by: Producer, sequence: i32) -> Result<i64, ErrorCode> {
        let records = Some(Records::Bytes(batch(by, sequence)));
        let data = PartitionProduceData { records, ..Default::default() };
        let topic = TopicProduceData {
            name: self.name.into(),
            partition_data: vec![data],
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: Some(self.name.into()),
            acks: -1,
            timeout_ms: 9000,
            topic_data: vec![topic],
            ..Default::default()
        };
        retried(|| {
            let produced: ProduceResponse = self.client.call(version, &request);
            let answer = &produced.responses[0].partition_responses[0];
            result(answer.error_code, answer.base_offset)
        })
    }

    fn add_partition(&mut self, by: Producer) -> ErrorCode {
        self.add_partitions(by, &[0])[0]
    }

    fn add_partitions(&mut self, by: Producer, partitions: &[i32]) -> Vec<ErrorCode> {
        let topic = AddPartitionsToTxnTopic {
            name: self.name.into(),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.into(),
            v3_and_below_producer_id: by.id,
            v3_and_below_producer_epoch: by.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let added: AddPartitionsToTxnResponse = self.client.call(3, &request);
        let results = &added.results_by_topic_v3_and_below[0].results_by_partition;
        results.iter().map(|result| code(result.partition_error_code)).collect()
    }

    fn end(&mut self, version: i16, by: Producer, committed: bool) -> Result<Producer, ErrorCode> {
        let request = EndTxnRequest {
            transactional_id: self.name.into(),
            producer_id: by.id,
            producer_epoch: by.epoch,
            committed,
            ..Default::default()
        };
        retried(|| {
            let ended: EndTxnResponse = self.client.call(version, &request);
            let producer = Producer { id: ended.producer_id, epoch: ended.producer_epoch };
            result(ended.error_code, producer)
        })
    }

    /// What a READ_COMMITTED consumer reads, as soon as there are records.
    fn fetch(&mut self, offset: i64, max_wait_ms: i32) -> PartitionData {
        let partition = FetchPartition {
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: self.name.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            isolation_level: 1,
            session_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let fetched: FetchResponse = self.client.call(11, &request);
        fetched.responses.into_iter().next().unwrap().partitions.remove(0)
    }

    fn state(&mut self) -> String {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![self.name.into()],
            ..Default::default()
        };
        let described: DescribeTransactionsResponse = self.client.call(0, &request);
        described.transaction_states[0].transaction_state.to_string()
    }

    fn commit_offset(&mut self, version: i16, by: Producer) -> ErrorCode {
        let partition =
            TxnOffsetCommitRequestPartition { committed_offset: 7, ..Default::default() };
        let topic = TxnOffsetCommitRequestTopic {
            name: self.name.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.into(),
            group_id: self.name.into(),
            producer_id: by.id,
            producer_epoch: by.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let committed: TxnOffsetCommitResponse = self.client.call(version, &request);
        code(committed.topics[0].partitions[0].error_code)
    }

    /// The committed offset, as soon as no open transaction can change it.
    fn committed_offset(&mut self) -> i64 {
        attempts().find_map(|()| self.fetch_offset().ok()).unwrap()
    }

    fn fetch_offset(&mut self) -> Result<i64, ErrorCode> {
        let topic = OffsetFetchRequestTopics {
            name: self.name.into(),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group = OffsetFetchRequestGroup {
            group_id: self.name.into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request =
            OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let fetched: OffsetFetchResponse = self.client.call(8, &request);
        // A coordinator that is still loading lists no topics.
        result(fetched.groups[0].error_code, ())?;
        let partition = &fetched.groups[0].topics[0].partitions[0];
        result(partition.error_code, partition.committed_offset)
    }
}

/// Asks again while the coordinator loads or writes the markers of the last transaction, as clients
/// do.
fn retried<T>(mut ask: impl FnMut() -> Result<T, ErrorCode>) -> Result<T, ErrorCode> {
    loop {
        match ask() {
            Err(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress) => {}
            answered => return answered,
        }
    }
}

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

fn result<T>(error: i16, value: T) -> Result<T, ErrorCode> {
    if error == 0 { Ok(value) } else { Err(code(error)) }
}

fn batch(by: Producer, sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id: ProducerId(by.id),
        producer_epoch: ProducerEpoch(by.epoch),
        base_sequence: sequence,
        transactional: true,
        ..BatchOptions::default()
    });
    batch.append(Timestamp(1), None, Some(b"value"));
    batch.build().unwrap()
}

#[test]
fn committed_records_are_read_and_aborted_ones_are_listed() {
    let mut bench = Bench::start();
    let first = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, first, 0), Ok(0));
    assert_eq!(bench.produce(LEAVES_IT, first, 1), Ok(1));
    assert_eq!(bench.state(), "Ongoing");
    let open = bench.fetch(0, 0);
    assert_eq!((open.high_watermark, open.last_stable_offset), (2, 0));
    assert!(open.records.is_none_or(|records| records.is_empty()));
    let second = bench.end(5, first, true).unwrap();
    assert_eq!(second, Producer { epoch: first.epoch + 1, ..first });
    // The client did not get the answer. While markers are written, it must ask again.
    let again = attempts().find_map(|()| bench.end(5, first, true).ok());
    assert_eq!(again, Some(second));
    assert!(bench.fetch(0, 9000).records.is_some_and(|records| !records.is_empty()));

    // The next transaction begins immediately, with sequence 0.
    assert_eq!(bench.produce(LEAVES_IT, second, 0), Ok(3));
    assert_eq!(bench.produce(LEAVES_IT, first, 2), Err(ErrorCode::InvalidProducerEpoch));
    let third = bench.end(5, second, false).unwrap();
    let aborted = bench.fetch(3, 9000).aborted_transactions.unwrap();
    assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (second.id, 3));
    // An abort without a transaction is no error.
    let fourth = bench.end(5, third, false).unwrap();
    assert_eq!(fourth.epoch, third.epoch + 1);
}

/// Nobody else syncs the markers.
#[test]
fn a_transaction_ends_when_each_record_must_be_synced() {
    let mut bench = Bench::with(&[("log.flush.interval.messages", "1")]);
    let producer = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, producer, 0), Ok(0));
    bench.end(5, producer, true).unwrap();
    assert!(bench.fetch(0, 9000).records.is_some_and(|records| !records.is_empty()));
}

#[test]
fn clients_that_add_partitions_keep_their_epoch() {
    let mut bench = Bench::start();
    let producer = bench.init();
    assert_eq!(bench.produce(ADDS, producer, 0), Err(ErrorCode::InvalidTxnState), "not added");
    assert_eq!(bench.produce(11, producer, 0), Err(ErrorCode::TransactionAbortable), "not added");
    assert_eq!(bench.add_partition(producer), ErrorCode::None);
    assert_eq!(bench.produce(ADDS, producer, 0), Ok(0));
    let none = Producer { id: -1, epoch: -1 };
    assert_eq!(bench.end(4, producer, true), Ok(none));
    assert!(bench.fetch(0, 9000).records.is_some_and(|records| !records.is_empty()));
    let again = attempts().map(|()| bench.add_partition(producer));
    assert_eq!(
        again.into_iter().find(|it| *it != ErrorCode::ConcurrentTransactions),
        Some(ErrorCode::None)
    );
    assert_eq!(bench.produce(ADDS, producer, 1), Ok(2));
    assert_eq!(bench.end(4, producer, false), Ok(none));
}

#[test]
fn unknown_partitions_do_not_begin_a_transaction() {
    let mut bench = Bench::start();
    let producer = bench.init();
    let errors = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(bench.add_partitions(producer, &[0, 9]), errors);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn a_new_producer_aborts_the_transaction_of_the_previous_one() {
    let mut bench = Bench::start();
    let old = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, old, 0), Ok(0));
    assert_eq!(bench.try_init(None), Err(ErrorCode::ConcurrentTransactions));
    let new = bench.init();
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 2));
    assert_eq!(bench.produce(LEAVES_IT, old, 1), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(bench.end(5, old, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(bench.end(1, old, true), Err(ErrorCode::InvalidProducerEpoch), "an old client");
    assert_eq!(bench.try_init(Some(old)), Err(ErrorCode::ProducerFenced));
    assert_eq!(bench.produce(LEAVES_IT, new, 0), Ok(2));
}

#[test]
fn offsets_are_committed_with_their_transaction() {
    let mut bench = Bench::start();
    let first = bench.init();
    assert_eq!(bench.commit_offset(5, first), ErrorCode::None);
    assert_eq!(bench.fetch_offset(), Err(ErrorCode::UnstableOffsetCommit));
    let second = bench.end(5, first, false).unwrap();
    assert_eq!(bench.committed_offset(), -1);
    assert_eq!(bench.commit_offset(5, first), ErrorCode::InvalidProducerEpoch);

    // Before version 5 the group's partition is added first.
    let early = attempts().map(|()| bench.commit_offset(3, second));
    let early = early.into_iter().find(|it| *it != ErrorCode::ConcurrentTransactions);
    assert_eq!(early, Some(ErrorCode::InvalidTxnState));
    let request = AddOffsetsToTxnRequest {
        transactional_id: bench.name.into(),
        producer_id: second.id,
        producer_epoch: second.epoch,
        group_id: bench.name.into(),
        ..Default::default()
    };
    let added = attempts().map(|()| bench.client.call::<_, AddOffsetsToTxnResponse>(3, &request));
    let added = added.map(|added| code(added.error_code));
    let added = added.into_iter().find(|it| *it != ErrorCode::ConcurrentTransactions);
    assert_eq!(added, Some(ErrorCode::None));
    assert_eq!(bench.commit_offset(3, second), ErrorCode::None);
    bench.end(4, second, true).unwrap();
    assert_eq!(bench.committed_offset(), 7);
}

#[test]
fn transactions_work_without_verification() {
    let mut bench = Bench::with(&[("transaction.partition.verification.enable", "false")]);
    let producer = bench.init();
    let request = AddOffsetsToTxnRequest {
        transactional_id: bench.name.into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: bench.name.into(),
        ..Default::default()
    };
    assert_eq!(bench.client.call::<_, AddOffsetsToTxnResponse>(3, &request).error_code, 0);
    assert_eq!(bench.commit_offset(3, producer), ErrorCode::None);
    assert_eq!(bench.add_partition(producer), ErrorCode::None);
    assert_eq!(bench.produce(ADDS, producer, 0), Ok(0));
    bench.end(4, producer, true).unwrap();
    assert_eq!(bench.committed_offset(), 7);

    // The broker still adds partitions for newer clients, and old epochs are still refused.
    let next = bench.init();
    assert_eq!(bench.commit_offset(5, next), ErrorCode::None);
    assert_eq!(bench.state(), "Ongoing");
    assert_eq!(bench.commit_offset(3, producer), ErrorCode::InvalidProducerEpoch);
}

#[test]
fn an_open_transaction_continues_after_a_restart() {
    let mut bench = Bench::start();
    let producer = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, producer, 0), Ok(0));
    assert_eq!(bench.commit_offset(5, producer), ErrorCode::None);
    let mut bench = bench.restart();
    assert_eq!(bench.produce(LEAVES_IT, producer, 1), Ok(1));
    let next = bench.end(5, producer, true).unwrap();
    // Restart immediately: the markers may not be written yet.
    let mut bench = bench.restart();
    assert!(bench.fetch(0, 9000).records.is_some_and(|records| !records.is_empty()));
    assert_eq!(bench.committed_offset(), 7);
    assert_eq!(bench.end(5, producer, true), Ok(next));
}

#[test]
fn an_administrator_ends_a_hanging_transaction() {
    let mut bench = Bench::start();
    let producer = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, producer, 0), Ok(0));
    let mut end = |epoch, coordinator_epoch, partition| {
        let topic = WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: vec![partition],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id: producer.id,
            producer_epoch: epoch,
            coordinator_epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let written: WriteTxnMarkersResponse = bench.client.call(1, &request);
        code(written.markers[0].topics[0].partitions[0].error_code)
    };
    assert_eq!(end(producer.epoch, 5, 9), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(end(-1, 5, 9), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(end(-1, 5, 0), ErrorCode::UnknownServerError, "no batch has that epoch");
    assert_eq!(end(producer.epoch, 5, 0), ErrorCode::None);
    assert_eq!(end(producer.epoch, 4, 0), ErrorCode::TransactionCoordinatorFenced);
    assert_eq!(bench.fetch(0, 9000).last_stable_offset, 2);
}

#[test]
fn transactions_are_listed() {
    let mut bench = Bench::start();
    let producer = bench.init();
    assert_eq!(bench.produce(LEAVES_IT, producer, 0), Ok(0));
    let mut list = |states: &[&str], pattern: &str| {
        let request = ListTransactionsRequest {
            state_filters: states.iter().map(|state| (*state).into()).collect(),
            duration_filter: -1,
            transactional_id_pattern: Some(pattern.into()),
            ..Default::default()
        };
        let listed: ListTransactionsResponse = bench.client.call(2, &request);
        (listed.error_code, listed.transaction_states.len(), listed.unknown_state_filters.len())
    };
    assert_eq!(list(&[], ""), (0, 1, 0));
    assert_eq!(list(&["Ongoing", "Dead"], "t|y"), (0, 1, 0));
    assert_eq!(list(&["Empty"], ""), (0, 0, 0));
    assert_eq!(list(&["nonsense"], ""), (0, 0, 1));
    assert_eq!(list(&[], "tt"), (0, 0, 0));
    assert_eq!(list(&[], "("), (ErrorCode::InvalidRegularExpression.code(), 0, 0));
}

/// Simulates a coordinator that was killed between the record that decides a transaction and its
/// markers: writes that record, and the markers of some partitions.
fn decide(bench: &mut Bench, by: Producer, commit: bool, marked: &[&TopicPartition]) {
    let written = written_to(bench.name);
    let producer = Transaction::new(ProducerId(by.id), Timestamp(1));
    let open = Transaction { epoch: ProducerEpoch(by.epoch), timeout_ms: 60_000, ..producer };
    let open = open.with_partitions(written.to_vec(), 2, Timestamp(1));
    let decided = open.prepared(commit, 2, ProducerId::NONE, Timestamp(2));
    let transactional_id = bench.name.into();
    let record =
        TransactionRecord::Transaction { transactional_id, value: Some(decided), version: 1 };
    let (key, value) = record.encode().unwrap().unwrap();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(2), Some(&key), value.as_deref());
    let data = PartitionProduceData {
        index: shard_of(bench.name, 50).unwrap(),
        records: Some(Records::Bytes(batch.build().unwrap())),
        ..Default::default()
    };
    let topic = TopicProduceData {
        name: TRANSACTION_TOPIC.into(),
        partition_data: vec![data],
        ..Default::default()
    };
    let request = ProduceRequest { acks: -1, topic_data: vec![topic], ..Default::default() };
    // Only this client can write to internal topics.
    bench.client.client_id = "__admin_client";
    let produced: ProduceResponse = bench.client.call(ADDS, &request);
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);

    let topics = marked.iter().map(|partition| WritableTxnMarkerTopic {
        name: (&partition.topic).into(),
        partition_indexes: vec![partition.partition],
        ..Default::default()
    });
    let marker = WritableTxnMarker {
        producer_id: by.id,
        producer_epoch: by.epoch + 1,
        transaction_result: commit,
        topics: topics.collect(),
        transaction_version: 2,
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let written: WriteTxnMarkersResponse = bench.client.call(2, &request);
    let topics = written.markers.iter().flat_map(|marker| &marker.topics);
    assert!(topics.into_iter().all(|topic| topic.partitions[0].error_code == 0));
}

/// The partitions that the following test writes to: those of a topic, and that of its group's
/// offsets.
fn written_to(name: &str) -> [TopicPartition; 2] {
    let groups = shard_of(name, 50).unwrap();
    [TopicPartition::new(name, 0), TopicPartition::new(GROUP_TOPIC, groups)]
}

#[test]
fn markers_that_a_kill_prevented_are_written_after_the_restart() {
    let mut bench = Bench::start();
    let cases = [("c0", "a0", 0), ("c1", "a1", 1), ("c2", "a2", 2), ("c3", "a3", 3)];
    let cases =
        cases.map(|(commit, abort, marked)| [(commit, true, marked), (abort, false, marked)]);
    let cases = cases.as_flattened();
    for (name, commit, marked) in cases {
        bench.create(name);
        let producer = bench.init();
        assert_eq!(bench.produce(LEAVES_IT, producer, 0), Ok(0));
        assert_eq!(bench.commit_offset(5, producer), ErrorCode::None);
        let partitions = written_to(name);
        let marked = (0..2).filter(|bit| marked & (1 << bit) != 0).map(|bit| &partitions[bit]);
        decide(&mut bench, producer, *commit, &marked.collect::<Vec<_>>());
    }
    for _ in 0..2 {
        bench = bench.restart();
        for (name, commit, marked) in cases {
            bench.name = name;
            assert_eq!(bench.committed_offset(), if *commit { 7 } else { -1 }, "{name} {marked}");
            let aborted = bench.fetch(0, 9000).aborted_transactions.unwrap_or_default();
            assert_eq!(aborted.is_empty(), *commit, "{name} {marked}");
            let complete = if *commit { "CompleteCommit" } else { "CompleteAbort" };
            let mut states = attempts().map(|()| bench.state());
            assert!(states.any(|state| state == complete), "{name} {marked}");
        }
    }
}
