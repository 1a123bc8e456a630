//! The producer's decisions against a model of brokers that fail in every way.

use std::collections::VecDeque;

use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use ottla_records::batch::{BatchHeader, BatchView};
use ottla_system::testing::fuzz::each_seed;
use ottla_types::SortedMap;

use super::*;
use crate::metadata::Metadata;
use crate::metadata::tests::response;

const MAX_MESSAGE_BYTES: usize = 300;
const RECORDS: usize = 300;

/// A partition with Kafka's rules for sequence numbers.
#[derive(Default)]
struct Log {
    numbers: Vec<usize>,
    /// The last five batches of the producer, with their offsets.
    recent: VecDeque<(BatchHeader, i64)>,
}

impl Log {
    fn append(&mut self, bytes: &[u8], response: &mut PartitionProduceResponse) -> ErrorCode {
        let batch = BatchView::parse(bytes).unwrap();
        batch.check_crc().unwrap();
        let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
        let values: Vec<_> = batch.records().unwrap().map(|it| text(it.unwrap().value)).collect();
        if bytes.len() > MAX_MESSAGE_BYTES {
            return ErrorCode::MessageTooLarge;
        }
        for (batch_index, _) in (0..).zip(&values).filter(|(_, value)| value.ends_with('!')) {
            let error = BatchIndexAndErrorMessage { batch_index, ..Default::default() };
            response.record_errors.push(error);
        }
        if !response.record_errors.is_empty() {
            return ErrorCode::InvalidRecord;
        }
        let new = *batch.header();
        let place = |it: &BatchHeader| (it.producer_epoch, it.base_sequence, it.last_sequence());
        if let Some((_, offset)) = self.recent.iter().find(|(old, _)| place(old) == place(&new)) {
            response.base_offset = *offset;
            return ErrorCode::None;
        }
        let expected = match self.recent.back() {
            None => new.base_sequence,
            Some((last, _)) if new.producer_epoch < last.producer_epoch => {
                return ErrorCode::InvalidProducerEpoch;
            }
            Some((last, _)) if new.producer_epoch > last.producer_epoch => 0,
            Some((last, _)) => last.last_sequence() + 1,
        };
        if new.base_sequence != expected {
            return ErrorCode::OutOfOrderSequenceNumber;
        }
        response.base_offset = self.numbers.len() as i64;
        self.numbers.extend(values.iter().map(|value| value.trim().parse::<usize>().unwrap()));
        self.recent.push_back((new, response.base_offset));
        if self.recent.len() > MAX_IDEMPOTENT_IN_FLIGHT {
            self.recent.pop_front();
        }
        ErrorCode::None
    }
}

struct World {
    dice: Random,
    sender: Sender<usize>,
    logs: SortedMap<i32, Log>,
    in_flight: SortedMap<i32, VecDeque<(InFlight, ProduceRequest)>>,
    /// Requests of closed connections, which a broker can still read.
    stale: Vec<ProduceRequest>,
    now: Duration,
}

impl World {
    fn new(seed: u64, settings: ProducerSettings) -> Self {
        let mut sender = Sender::new("t", settings, 0);
        if sender.needs_producer_id() {
            sender.set_producer_id((ProducerId(1), ProducerEpoch(0)));
        }
        let (logs, in_flight, stale) = Default::default();
        Self { dice: Random::from_seed(seed), sender, logs, in_flight, stale, now: Duration::ZERO }
    }

    fn set_leaders(&mut self, leaders: &[i32]) {
        let mut metadata = Metadata::default();
        metadata.update(&response(1, 0, leaders));
        self.sender.update(&metadata);
    }

    fn append(&mut self, number: usize, value: &str) {
        let record = NewRecord { value: Some(value.as_bytes()), ..Default::default() };
        self.sender.append(None, &record, Timestamp(0), number, &|| self.now);
    }

    fn serve(&mut self, request: &ProduceRequest) -> ProduceResponse {
        let mut topic = TopicProduceResponse::default();
        for data in &request.topic_data[0].partition_data {
            let mut response = PartitionProduceResponse { index: data.index, ..Default::default() };
            let bytes = data.records.as_ref().unwrap().bytes().unwrap();
            let log = self.logs.entry(data.index).or_default();
            let code = match self.dice.below(12) {
                0 => ErrorCode::NotLeaderOrFollower,
                roll => match log.append(bytes, &mut response) {
                    ErrorCode::None if roll == 1 => ErrorCode::NotEnoughReplicasAfterAppend,
                    code => code,
                },
            };
            response.error_code = code.code();
            topic.partition_responses.push(response);
        }
        ProduceResponse { responses: vec![topic], ..Default::default() }
    }

    fn step(&mut self) {
        self.now += Duration::from_millis(self.dice.below(20));
        let outcomes = self.sender.outcomes().len();
        self.sender.expire(self.now);
        if self.sender.outcomes().len() > outcomes {
            // No request is under way for longer than the delivery timeout.
            self.stale.clear();
        }
        while let Some((sent, request)) = self.sender.next_request(self.now, false).unwrap() {
            self.in_flight.entry(sent.leader).or_default().push_back((sent, request));
        }
        let leader = 1 + self.dice.below(2) as i32;
        let mut queue = self.in_flight.remove(&leader).unwrap_or_default();
        match self.dice.below(30) {
            0 => {
                for (sent, request) in queue.drain(..) {
                    let lost = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
                    self.sender.complete(&sent, &Err(lost.into()), self.now);
                    self.stale.push(request);
                }
            }
            1 | 2 if !self.stale.is_empty() => {
                let request = self.stale.remove(0);
                self.serve(&request);
            }
            3 => {
                let leaders = [(); 2].map(|()| [-1, 1, 1, 2, 2][self.dice.below(5) as usize]);
                self.set_leaders(&leaders);
            }
            _ => {
                if let Some((sent, request)) = queue.pop_front() {
                    let response = self.serve(&request);
                    self.sender.complete(&sent, &Ok(Some(response)), self.now);
                }
            }
        }
        self.in_flight.insert(leader, queue);
    }
}

/// Returns the records that failed, and those that had to. Records whose acknowledgement was lost before
/// a new epoch are in neither list.
fn produce_with_faults(seed: u64, delivery_timeout: Duration) -> (Vec<usize>, Vec<usize>) {
    let settings = ProducerSettings { batch_size: 800, delivery_timeout, ..Default::default() };
    let mut world = World::new(seed, settings);
    world.set_leaders(&[1, 2]);
    let mut bad = Vec::new();
    for number in 0..RECORDS {
        let end = match world.dice.below(60) {
            0 => " ".repeat(MAX_MESSAGE_BYTES),
            1 => "!".to_owned(),
            _ => String::new(),
        };
        bad.extend((!end.is_empty()).then_some(number));
        world.append(number, &format!("{number:10}{end}"));
        if world.dice.below(1 + seed % 20) == 0 {
            world.step();
        }
    }
    while !world.sender.is_empty() {
        assert!(world.now < Duration::from_secs(3600), "records have no outcome");
        world.step();
    }
    let (mut all, mut failed) = (Vec::new(), Vec::new());
    let outcomes = std::mem::take(world.sender.outcomes());
    for Outcome { tags, partition, offset, may_be_stored } in outcomes {
        if offset.is_err() && !may_be_stored {
            let mut stored = world.logs.values().flat_map(|log| &log.numbers);
            assert!(!stored.any(|number| tags.contains(number)), "stored: {tags:?}");
        }
        match offset {
            Ok(at) => assert!(world.logs[&partition].numbers[at as usize..].starts_with(&tags)),
            Err(error) if error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) => {
                bad.retain(|number| !tags.contains(number));
            }
            Err(_) => failed.extend(&tags),
        }
        all.extend(tags);
    }
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..RECORDS), "each record has one outcome");
    for log in world.logs.values() {
        assert!(log.numbers.is_sorted_by(|a, b| a < b), "doubled or reordered: {:?}", log.numbers);
    }
    failed.sort_unstable();
    (failed, bad)
}

#[test]
fn only_bad_records_fail_and_the_others_are_written_once_in_order() {
    each_seed(100, |seed| {
        let (failed, bad) = produce_with_faults(seed, Duration::from_secs(600));
        assert_eq!(failed, bad);
    });
}

#[test]
fn records_that_time_out_do_not_double_or_reorder_others() {
    let mut timed_out = 0;
    each_seed(100, |seed| {
        let (failed, bad) = produce_with_faults(seed, Duration::from_millis(400));
        timed_out += failed.len() - bad.len();
    });
    assert!(timed_out > 0);
}

#[test]
fn a_request_stays_below_a_million_bytes_unless_one_record_is_larger() {
    let request_sizes = |record_bytes: usize, records: usize| {
        let settings =
            ProducerSettings { partitioner: Partitioner::RoundRobin, ..Default::default() };
        let mut world = World::new(0, settings);
        world.set_leaders(&[1; 4]);
        (0..records).for_each(|number| world.append(number, &"x".repeat(record_bytes)));
        let mut sizes = Vec::new();
        while let Some((_, request)) = world.sender.next_request(world.now, true).unwrap() {
            let batches = request.topic_data[0].partition_data.iter();
            let batches = batches.map(|data| data.records.as_ref().unwrap().bytes().unwrap());
            sizes.push(batches.map(|batch| batch.len()).sum::<usize>() / 1000);
        }
        sizes
    };
    assert_eq!(request_sizes(262_000, 4), [786, 262]);
    assert_eq!(request_sizes(1_040_000, 2), [1040, 1040]);
}

#[test]
fn a_batch_that_may_be_stored_is_sent_again_only_under_its_own_numbers() {
    // Returns how many records have failed, and how many may be duplicates.
    let after = |is_idempotent: bool, errors: &[ErrorCode]| {
        let mut world = World::new(0, ProducerSettings { is_idempotent, ..Default::default() });
        world.set_leaders(&[1]);
        (0..3).for_each(|number| world.append(number, "1"));
        for error in errors.iter().chain([&ErrorCode::None]) {
            world.now += Duration::from_secs(1);
            let Some((sent, _)) = world.sender.next_request(world.now, true).unwrap() else {
                break;
            };
            let result =
                PartitionProduceResponse { error_code: error.code(), ..Default::default() };
            let topic =
                TopicProduceResponse { partition_responses: vec![result], ..Default::default() };
            let response = ProduceResponse { responses: vec![topic], ..Default::default() };
            world.sender.complete(&sent, &Ok(Some(response)), world.now);
        }
        assert!(world.sender.is_empty());
        let failed = world.sender.outcomes().iter().filter(|it| it.offset.is_err());
        let failed = failed.map(|it| it.tags.len()).sum::<usize>();
        (failed, world.sender.take_possible_duplicates().values().sum::<usize>())
    };
    let (lost, forgotten) = (ErrorCode::RequestTimedOut, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(after(true, &[lost, forgotten]), (3, 0));
    assert_eq!(after(true, &[lost, ErrorCode::UnknownProducerId]), (3, 0));
    assert_eq!(after(true, &[lost, ErrorCode::MessageTooLarge, forgotten]), (3, 0));
    assert_eq!(after(true, &[lost]), (0, 0));
    assert_eq!(after(true, &[forgotten]), (0, 0));
    assert_eq!(after(false, &[lost]), (0, 3));
    assert_eq!(after(false, &[ErrorCode::NotEnoughReplicas]), (0, 0));
}

#[test]
fn records_without_a_key_go_to_partitions_with_a_leader() {
    let partitions = |partitioner| {
        let settings = ProducerSettings { batch_size: 110, partitioner, ..Default::default() };
        let mut world = World::new(0, settings);
        world.set_leaders(&[1, -1, 2]);
        let record = NewRecord { value: Some(b"1"), ..Default::default() };
        let mut append = || world.sender.append(None, &record, Timestamp(0), 0, &|| Duration::ZERO);
        [(); 6].map(|()| append().unwrap().partition)
    };
    assert_eq!(partitions(Partitioner::Default), [0, 0, 2, 2, 0, 0]);
    assert_eq!(partitions(Partitioner::RoundRobin), [0, 2, 0, 2, 0, 2]);
}
