//! A single node is killed, and the ends of some logs are cut off as by a power failure.

use std::fs::{self, File};
use std::path::PathBuf;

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
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch::batches;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_types::{ProducerEpoch, ProducerId, Timestamp};

use super::*;

const STATES: &str = "__transaction_state";
const SETTINGS: &str = "transaction.state.log.num.partitions=1";

/// Repeats a request while the coordinator is not ready for it, and returns its error code.
fn settled(mut request: impl FnMut() -> i16) -> ErrorCode {
    use ErrorCode::*;
    let begun = Instant::now();
    loop {
        match ErrorCode::from_code(request()).unwrap() {
            CoordinatorLoadInProgress
            | CoordinatorNotAvailable
            | NotCoordinator
            | ConcurrentTransactions
            | NotEnoughReplicas
            | NotLeaderOrFollower => {}
            other => return other,
        }
        assert!(begun.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A transactional producer that outlives the broker's process.
struct Producer {
    address: SocketAddr,
    id: (i64, i16),
    /// It uses `transaction.version` 2.
    bumps_epoch: bool,
    /// The topics of the records that it has written in this epoch.
    written: Vec<&'static str>,
}

impl Producer {
    fn start(server: &Server, bumps_epoch: bool) -> Self {
        let mut client = Client::connect(server.address);
        let find = FindCoordinatorRequest { key: "app".into(), key_type: 1, ..Default::default() };
        settled(|| client.call::<_, FindCoordinatorResponse>(3, &find).error_code);
        let init = InitProducerIdRequest {
            transactional_id: Some("app".into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let mut id = (-1, -1);
        let error = settled(|| {
            let response: InitProducerIdResponse = client.call(4, &init);
            id = (response.producer_id, response.producer_epoch);
            response.error_code
        });
        assert_eq!(error, ErrorCode::None);
        Self { address: server.address, id, bumps_epoch, written: Vec::new() }
    }

    fn write(&mut self, topic: &'static str, value: &str) {
        let mut client = Client::connect(self.address);
        let name = topic.into();
        let added = AddPartitionsToTxnTopic { name, partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "app".into(),
            v3_and_below_producer_id: self.id.0,
            v3_and_below_producer_epoch: self.id.1,
            v3_and_below_topics: vec![added],
            ..Default::default()
        };
        if !self.bumps_epoch {
            settled(|| {
                let response: AddPartitionsToTxnResponse = client.call(3, &add);
                response.results_by_topic_v3_and_below[0].results_by_partition[0]
                    .partition_error_code
            });
        }
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(self.id.0),
            producer_epoch: ProducerEpoch(self.id.1),
            base_sequence: self.written.iter().filter(|it| **it == topic).count() as i32,
            transactional: true,
            ..BatchOptions::default()
        });
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        batch.append(Timestamp(now as i64), None, Some(value.as_bytes()));
        let records = Some(Records::Bytes(batch.build().unwrap()));
        let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
        let produce = ProduceRequest {
            transactional_id: Some("app".into()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: topic.into(),
                partition_data,
                ..Default::default()
            }],
            ..Default::default()
        };
        let error = settled(|| {
            let response: ProduceResponse =
                client.call(if self.bumps_epoch { 12 } else { 9 }, &produce);
            response.responses[0].partition_responses[0].error_code
        });
        assert_eq!(error, ErrorCode::None);
        self.written.push(topic);
        // The broker tells the transactions of one epoch apart by their milliseconds.
        std::thread::sleep(Duration::from_millis(2));
    }

    fn commit(&mut self) -> ErrorCode {
        let request = EndTxnRequest {
            transactional_id: "app".into(),
            producer_id: self.id.0,
            producer_epoch: self.id.1,
            committed: true,
            ..Default::default()
        };
        let mut client = Client::connect(self.address);
        settled(|| {
            let response: EndTxnResponse =
                client.call(if self.bumps_epoch { 5 } else { 4 }, &request);
            if self.bumps_epoch && response.error_code == 0 {
                self.id = (response.producer_id, response.producer_epoch);
                self.written.clear();
            }
            response.error_code
        })
    }
}

impl Server {
    /// A broker with the topics `a` and `b`, and a producer that has committed `old` to both.
    fn with_producer(bumps_epoch: bool) -> (Self, Producer) {
        let server = Self::with_settings(&[SETTINGS], Stdio::null(), Stdio::null());
        let mut producer = Producer::start(&server, bumps_epoch);
        for topic in ["a", "b"] {
            server.tool("topics", &format!("--create --topic {topic}"));
            producer.write(topic, "old");
        }
        server.complete(&mut producer);
        (server, producer)
    }

    fn complete(&self, producer: &mut Producer) {
        assert_eq!(producer.commit(), ErrorCode::None);
        let begun = Instant::now();
        while !self.tool("transactions", "list").contains("CompleteCommit") {
            assert!(begun.elapsed() < PATIENCE);
        }
    }

    fn segment(&self, topic: &str) -> PathBuf {
        self.data.path().join(format!("{topic}-0/00000000000000000000.log"))
    }

    fn stored(&self, topic: &str) -> (PathBuf, Vec<u8>) {
        (self.segment(topic), fs::read(self.segment(topic)).unwrap())
    }

    /// Kills the broker, leaves these contents in its segments, and starts it. Returns its log output.
    fn crash(&mut self, segments: &[(PathBuf, Vec<u8>)]) -> String {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        segments.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        // It can be ahead of the segments now.
        let _ = fs::remove_file(self.data.path().join("recovery-point-offset-checkpoint"));
        let path = self.data.path().join("output");
        let output = File::create(&path).unwrap();
        let mut command = Self::command(self.address, self.data.path(), &[SETTINGS]);
        self.process = command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
        self.await_listener();
        self.tool("topics", "--list");
        fs::read_to_string(path).unwrap()
    }

    /// The first two records that a `read_committed` consumer gets.
    fn committed(&self, topic: &str) -> String {
        let options =
            "--partition 0 --offset earliest --isolation-level read_committed --max-messages 2";
        self.tool("console-consumer", &format!("--topic {topic} {options} --timeout-ms 60000"))
    }

    fn has_open_transaction(&self, topic: &str) -> bool {
        let table =
            self.tool("transactions", &format!("describe-producers --topic {topic} --partition 0"));
        table.lines().skip(1).any(|line| line.split_whitespace().last() != Some("None"))
    }
}

#[test]
fn a_transaction_without_its_state_is_aborted_and_its_producer_is_fenced() {
    // The transaction log has nothing, the previous transaction, or only a part of this one.
    for (bumps_epoch, kept) in [(false, 0), (false, 1), (true, 1), (true, 2)] {
        let (mut server, mut producer) = Server::with_producer(bumps_epoch);
        let mut states = vec![(server.segment(STATES), Vec::new()), server.stored(STATES)];
        producer.write("a", "lost");
        states.push(server.stored(STATES));
        producer.write("b", "lost");
        server.crash(&states[kept..=kept]);
        assert!(!server.has_open_transaction("a") && !server.has_open_transaction("b"), "{kept}");
        let fenced =
            if kept == 0 { ErrorCode::InvalidProducerIdMapping } else { ErrorCode::ProducerFenced };
        assert_eq!(producer.commit(), fenced);
        let mut successor = Producer::start(&server, bumps_epoch);
        successor.write("b", "new");
        server.complete(&mut successor);
        assert_eq!(server.committed("b"), "old\nnew\n");
    }
}

#[test]
fn all_markers_of_a_commit_have_one_time() {
    // So many markers take longer than a millisecond.
    let topics = Vec::from_iter((0..60).map(|number| &*format!("t{number}").leak()));
    let setting = format!("ottla.create.topics={}", topics.join(","));
    let server = Server::with_settings(&[SETTINGS, &setting], Stdio::null(), Stdio::null());
    let mut producer = Producer::start(&server, false);
    topics.iter().for_each(|topic| producer.write(topic, "new"));
    server.complete(&mut producer);
    let marker_time = |topic: &&str| {
        let (_, bytes) = server.stored(topic);
        batches(&bytes).last().unwrap().unwrap().header().max_timestamp
    };
    let mut times = Vec::from_iter(topics.iter().map(marker_time));
    times.dedup();
    assert_eq!(times.len(), 1, "{times:?}");
}

#[test]
fn a_transaction_with_its_state_goes_on_after_a_kill() {
    for bumps_epoch in [false, true] {
        let (mut server, mut producer) = Server::with_producer(bumps_epoch);
        producer.write("b", "new");
        server.crash(&[]);
        server.complete(&mut producer);
        assert_eq!(server.committed("b"), "old\nnew\n");
    }
}

#[test]
fn a_transaction_that_may_be_committed_is_left_to_the_command_in_the_warning() {
    let reasons =
        ["a-0 has a commit marker", "__transaction_state has a commit", "not be read in full"];
    for (bumps_epoch, reason) in [(false, 0), (true, 0), (false, 1), (true, 2)] {
        let (mut server, mut producer) = Server::with_producer(bumps_epoch);
        let states = server.stored(STATES);
        ["a", "b"].into_iter().for_each(|topic| producer.write(topic, "new"));
        let mut left = vec![server.stored("b")];
        if reason == 2 {
            let (path, mut bytes) = server.stored(STATES);
            bytes[states.1.len() - 1] ^= 1;
            left.push((path, bytes));
        } else {
            server.complete(&mut producer);
            left.extend((reason == 0).then_some(states));
        }
        let output = server.crash(&left);
        let command = "abort --topic b --partition 0 --start-offset 2";
        assert!(output.contains(reasons[reason]), "{output}");
        assert!(output.contains(&format!("`ottla transactions {command}`")), "{output}");
        assert!(server.has_open_transaction("b"));
        server.tool("transactions", command);
        assert!(!server.has_open_transaction("b"));
    }
}
