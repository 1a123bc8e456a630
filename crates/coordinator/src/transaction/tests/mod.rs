//! Runs scripts of commands against the state machine, and provides a machine with a log for random
//! histories.

pub mod histories;

use std::fmt::Write as _;
use std::io;
use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_metadata::replicated::{
    Appended, Decision, DecisionOf, Journal, Machine as _, Now, Observer, Refusal, Runtime, Ticket,
};
use ottla_system::sys::clock::ManualClock;
use ottla_system::sys::watch;
use ottla_system::testing::script;
use ottla_types::{Offset, ProducerEpoch, ProducerId, SortedMap, Timestamp, TopicPartition};

use super::command::{
    AddPartitions, Answer, Command, Describe, End, Filter, InitProducerId, List, Markers,
    MarkersWritten, TransactionalProducer, VerifyPartitions,
};
use super::records::TransactionRecord;
use super::state::{ProducerIdAndEpoch, Transaction, TransactionState};
use super::{Cluster, TransactionConfig, TransactionMachine};
use crate::{ShardMachine as _, ShardRecord as _};

/// A cluster that allocates producer ids from 1000 on, unless that is disabled.
#[derive(Debug)]
pub struct TestCluster {
    next_id: AtomicI64,
    ids_left: AtomicI64,
    version: AtomicI16,
}

impl Cluster for TestCluster {
    fn new_producer_id(&self) -> Option<ProducerId> {
        let left = self.ids_left.load(Ordering::Relaxed);
        self.ids_left.store((left - 1).max(0), Ordering::Relaxed);
        (left > 0).then(|| ProducerId(self.next_id.fetch_add(1, Ordering::Relaxed)))
    }

    fn transaction_version(&self) -> i16 {
        self.version.load(Ordering::Relaxed)
    }
}

/// A machine with a clock and a log, which reads commands as text.
pub struct Rig {
    pub machine: TransactionMachine,
    pub cluster: Arc<TestCluster>,
    now: Duration,
    log: Vec<TransactionRecord>,
    last_ticket: u64,
}

pub fn config() -> TransactionConfig {
    TransactionConfig {
        max_timeout_ms: 900_000,
        two_phase_commit: false,
        timeout_check_interval: Duration::from_secs(10),
        id_expiration: Duration::from_hours(7 * 24),
        expiration_check_interval: Duration::from_secs(3600),
    }
}

impl Rig {
    pub fn new(version: i16) -> Self {
        let cluster = Arc::new(TestCluster {
            next_id: AtomicI64::new(1000),
            ids_left: AtomicI64::new(i64::MAX),
            version: AtomicI16::new(version),
        });
        let machine = TransactionMachine::new(config(), cluster.clone());
        // Not zero, because a transaction that began at 0 would look like none.
        Self { machine, cluster, now: Duration::from_secs(1), log: Vec::new(), last_ticket: 0 }
    }

    /// Replays the log in a new machine; returns the markers that must be written.
    pub fn restart(&mut self) -> Vec<Markers> {
        self.machine = TransactionMachine::new(self.machine.config.clone(), self.cluster.clone());
        for record in &self.log {
            let (key, value) = record.encode().unwrap().unwrap();
            let read = TransactionRecord::decode(&key, value.as_deref(), None).unwrap();
            self.machine.replay(Offset::ZERO, &read).unwrap();
        }
        self.machine.activate(at(self.now))
    }

    /// Replaying the log leads to the same state, except for epochs that are not stored.
    pub fn check_replay(&mut self) {
        let live = self.machine.clone();
        self.restart();
        assert_eq!(self.machine.timeouts, live.timeouts);
        assert_eq!(self.machine.transactions.len(), live.transactions.len());
        for (id, transaction) in &live.transactions {
            let read = &self.machine.transactions[id];
            let kept = read.last_epoch != ProducerEpoch::NONE;
            let last_epoch = if kept { transaction.last_epoch } else { ProducerEpoch::NONE };
            assert_eq!(*read, Transaction { last_epoch, ..transaction.clone() });
        }
        self.machine = live;
    }

    pub fn submit(&mut self, command: Command) -> DecisionOf<TransactionMachine> {
        self.last_ticket += 1;
        let decision = self.machine.decide(at(self.now), Ticket(self.last_ticket), command.clone());
        for (_, answer) in &decision.answers {
            assert!(command.accepts(answer), "{answer:?} to {command:?}");
        }
        self.fold(&decision.records);
        decision
    }

    /// Advances the clock; the machine is called at each of its deadlines.
    pub fn tick(&mut self, by: Duration) -> DecisionOf<TransactionMachine> {
        let mut all = Decision::nothing();
        let end = self.now + by;
        while let Some(deadline) = self.machine.deadline().filter(|deadline| *deadline <= end) {
            self.now = self.now.max(deadline);
            let decision = self.machine.expire(at(self.now));
            self.fold(&decision.records);
            all.records.extend(decision.records);
            all.effects.extend(decision.effects);
        }
        self.now = end;
        all
    }

    fn fold(&mut self, records: &[TransactionRecord]) {
        for record in records {
            self.machine.replay(Offset::ZERO, record).unwrap();
            self.log.push(record.clone());
        }
    }

    fn step(&mut self, line: &str) -> String {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap();
        let words = Words(words.map(|word| word.split_once('=').unwrap()).collect());
        let decision = match verb {
            "tick" => self.tick(Duration::from_secs(words.number("seconds", 0).unsigned_abs())),
            "restart" => Decision { effects: self.restart(), ..Decision::nothing() },
            "cluster" => {
                let ids = words.number("ids", i64::MAX);
                self.cluster.ids_left.store(ids, Ordering::Relaxed);
                let version = i16::try_from(words.number("version", 2)).unwrap();
                self.cluster.version.store(version, Ordering::Relaxed);
                self.machine.config.two_phase_commit = words.number("two-phase", 0) == 1;
                Decision::nothing()
            }
            // Skips epochs, as if there had been so many transactions.
            "skip" => {
                let mut transaction = self.machine.transactions.get(&words.id()).unwrap().clone();
                transaction.producer_id = words.producer().id;
                transaction.epoch = words.producer().epoch;
                let records = vec![self.machine.record(&words.id(), Some(transaction))];
                self.fold(&records);
                Decision { records, ..Decision::nothing() }
            }
            _ => self.submit(command(verb, &words)),
        };
        print(&decision)
    }
}

/// `key=value` words of an input line.
struct Words<'a>(SortedMap<&'a str, &'a str>);

impl Words<'_> {
    fn number(&self, key: &str, default: i64) -> i64 {
        self.0.get(key).map_or(default, |word| word.parse().unwrap())
    }

    fn id(&self) -> Arc<str> {
        Arc::from(*self.0.get("id").unwrap_or(&"t"))
    }

    /// `as=1000/3`
    fn producer(&self) -> ProducerIdAndEpoch {
        self.0.get("as").map_or(ProducerIdAndEpoch::NONE, |word| {
            let (id, epoch) = word.split_once('/').unwrap();
            let (id, epoch) = (id.parse().unwrap(), epoch.parse().unwrap());
            ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
        })
    }

    fn client_version(&self) -> i16 {
        i16::try_from(self.number("version", 2)).unwrap()
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        let words = self.0.get("partitions").copied().unwrap_or_default();
        let words = words.split(',').filter(|word| !word.is_empty());
        let partition = |word: &str| {
            let (topic, partition) = word.split_once('-').unwrap();
            TopicPartition::new(topic, partition.parse().unwrap())
        };
        words.map(partition).collect()
    }
}

fn command(verb: &str, words: &Words<'_>) -> Command {
    let transactional_id = words.id();
    let producer =
        TransactionalProducer { transactional_id: words.id(), producer: words.producer() };
    let client_version = words.client_version();
    match verb {
        "init" => Command::InitProducerId(InitProducerId {
            transactional_id,
            timeout_ms: i32::try_from(words.number("timeout", 60_000)).unwrap(),
            two_phase_commit: words.number("two-phase", 0) == 1,
            keep_prepared: words.number("keep", 0) == 1,
            expected: words.0.contains_key("as").then(|| words.producer()),
        }),
        "add" => Command::from(AddPartitions {
            producer,
            partitions: words.partitions(),
            client_version,
        }),
        "verify" => Command::from(VerifyPartitions { producer, partitions: words.partitions() }),
        "commit" => Command::from(End { producer, commit: true, client_version }),
        "abort" => Command::from(End { producer, commit: false, client_version }),
        "written" => Command::from(MarkersWritten { transactional_id, producer: words.producer() }),
        "describe" => Command::from(Describe(transactional_id)),
        "list" => Command::from(List(Filter {
            producer_ids: words
                .0
                .get("producer")
                .map(|id| ProducerId(id.parse().unwrap()))
                .into_iter()
                .collect(),
            states: words
                .0
                .get("state")
                .map(|name| TransactionState::from_name(name).into_iter().collect()),
            older_than_ms: words.0.get("older").map(|older| older.parse().unwrap()),
        })),
        other => panic!("what is {other}?"),
    }
}

fn at(now: Duration) -> Now {
    let wall = Timestamp(i64::try_from(now.as_millis()).unwrap());
    Now { wall, monotonic: now, next_offset: Offset::ZERO }
}

/// A decision as a script shows it.
fn print(decision: &DecisionOf<TransactionMachine>) -> String {
    let mut text = String::new();
    for record in &decision.records {
        let TransactionRecord::Transaction { transactional_id, value, .. } = record else {
            panic!("never decided")
        };
        let value = value.as_ref().map_or_else(|| "ends".to_owned(), describe);
        let _ = writeln!(text, "  log: {transactional_id} {value}");
    }
    for markers in &decision.effects {
        let what = if markers.commit { "commit" } else { "abort" };
        let _ = writeln!(
            text,
            "  markers: {what} {} {} version {} [{}]",
            markers.transactional_id,
            name(markers.producer),
            markers.transaction_version,
            list(markers.partitions.iter())
        );
    }
    for (ticket, answer) in &decision.answers {
        let _ = writeln!(text, "  #{}: {}", ticket.0, told(answer));
    }
    text
}

fn name(producer: ProducerIdAndEpoch) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn list<T: ToString>(items: impl Iterator<Item = T>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(" ")
}

fn describe(transaction: &Transaction) -> String {
    let mut text = format!("{} {}", transaction.state.name(), name(transaction.producer()));
    if transaction.last_epoch != ProducerEpoch::NONE {
        let _ = write!(text, " after /{}", transaction.last_epoch);
    }
    if transaction.next_producer_id != ProducerId::NONE {
        let _ = write!(text, " then {}", transaction.next_producer_id);
    }
    let _ = write!(text, " [{}]", list(transaction.partitions.iter()));
    text
}

fn told(answer: &Answer) -> String {
    match answer {
        Answer::Producer(Ok(producer)) => name(*producer),
        Answer::Producer(Err(error)) | Answer::Verified(Err(error)) | Answer::Done(error) => {
            error.to_string()
        }
        Answer::Verified(Ok(errors)) => list(errors.iter()),
        Answer::Described(transaction) => {
            transaction.as_ref().map_or_else(|| "not known".to_owned(), describe)
        }
        Answer::Listed(listed) => {
            let mut listed: Vec<_> = listed
                .iter()
                .map(|listing| format!("{} {}", listing.transactional_id, listing.state.name()))
                .collect();
            listed.sort();
            listed.join(", ")
        }
    }
}

macro_rules! scripts {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            let mut rig = Rig::new(2);
            let path = concat!("transaction/scripts/", stringify!($name), ".txt");
            script::run(path, |line| rig.step(line));
        }
    )*};
}

scripts! {
    commits_and_aborts
    clients_that_keep_their_epoch
    end_in_every_state
    end_in_every_state_of_old_clients
    a_second_producer_fences_the_first
    a_producer_continues_after_an_error
    epochs_run_out
    timeouts
    unused_ids_are_forgotten
    restart_between_prepare_and_complete
    refusals
    administration
}

/// A journal that becomes unavailable after one record. It knows its end, up to which all is
/// committed.
struct OneRecord(watch::Sender<Offset>);

impl Journal for OneRecord {
    type Record = TransactionRecord;
    type Error = io::Error;

    async fn append(&mut self, records: &[TransactionRecord], _: bool) -> io::Result<Appended> {
        if records.len() > 1 || self.next_offset() > Offset::ZERO {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.0.send_replace(Offset(1));
        Ok(Appended { first_offset: Offset::ZERO, last_offset: Offset::ZERO })
    }

    fn refusal(&self, _: &io::Error) -> Option<Refusal> {
        Some(Refusal::Unavailable)
    }

    fn at_once(&self, _: &[TransactionRecord]) -> usize {
        1
    }

    fn next_offset(&self) -> Offset {
        *self.0.borrow()
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.0.subscribe()
    }
}

impl Observer<TransactionMachine> for mpsc::Sender<Markers> {
    fn replayed(&mut self, _: &TransactionMachine, _: Offset) {}
    fn committed(&mut self, _: Offset) {}
    fn start(&mut self, markers: Markers) {
        self.send(markers).unwrap();
    }
}

#[tokio::test]
async fn a_timeout_gets_its_markers_although_the_next_one_cannot_be_written() {
    let mut rig = Rig::new(2);
    for (id, producer) in [("a", "1000/0"), ("b", "1001/0")] {
        rig.step(&format!("init id={id} timeout=1000"));
        rig.step(&format!("add id={id} as={producer} partitions=t-0"));
    }
    let journal = OneRecord(watch::Sender::new(Offset::ZERO));
    let (observer, started) = mpsc::channel();
    let clock = ManualClock::starting_at(Timestamp(60_000));
    let (mut runtime, _handle) = Runtime::new(rig.machine, journal, observer, clock);
    runtime.begin(|machine, now| machine.expire(now)).await.unwrap();
    let started: Vec<_> = started.try_iter().map(|markers| markers.transactional_id).collect();
    assert_eq!(started, [Arc::<str>::from("a")]);
}
