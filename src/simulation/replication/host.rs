//! A simulated broker: the real partition on a disk in memory, without connections.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Planted;
use super::model::values;
use crate::broker::error_code::partition_error;
use crate::cluster::{ClusterDelta, ClusterImage};
use crate::config::{Config, RuntimeConfig};
use crate::controller::RegisterBroker;
use crate::log::ProducerContext;
use crate::log_manager::LogStore;
use crate::node::background::Job;
use crate::node::quorum;
use crate::node::storage;
use crate::partition::follower::{Fetched, LogRange};
use crate::partition::isr::{IsrAnswer, IsrChange};
use crate::partition::replication::outcome::{Outcome, apply, of_replica};
use crate::partition::table::{PartitionTable, Surroundings};
use crate::partition::waiters::Isolation;
use crate::partition::{Acks, Appended, FetchingReplica, Limits, Partition, Position, Reader};
use crate::protocol::ErrorCode;
use crate::records::append_plan::AppendOrigin;
use crate::records::batch_builder::{BatchBuilder, BatchOptions};
use crate::simulation::host::{platform, terminate};
use crate::sys::clock::{Clock as _, ManualClock};
use crate::sys::memory_disk::MemoryDisk;
use crate::sys::random::Random;
use crate::types::{BrokerId, LeaderEpoch, Offset, TopicId};

pub const TOPIC: &str = "t";
pub const MAX_LAG: Duration = Duration::from_secs(2);

const EPOCH_FILE: &str = "/data/t-0/leader-epoch-checkpoint";

/// A broker, whose process may run or not.
pub struct Host {
    pub id: BrokerId,
    pub disk: MemoryDisk,
    /// Number of processes so far.
    pub life: u64,
    pub process: Option<Process>,
    clock: Arc<ManualClock>,
    /// The epoch file as it was when the last process started.
    old_epochs: Option<Vec<u8>>,
}

/// The process of a broker.
pub struct Process {
    config: Config,
    store: Arc<LogStore>,
    table: PartitionTable,
    jobs: Vec<Job>,
    pub registration: RegisterBroker,
    /// Its broker epoch, once it has registered.
    pub epoch: Option<i64>,
    /// The metadata that it has applied.
    pub image: Arc<ClusterImage>,
    /// The leader that it follows, and where it continues.
    pub following: Option<Following>,
    planted: Planted,
    clock: Arc<ManualClock>,
}

#[derive(Clone, Copy, Debug)]
pub struct Following {
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
    pub position: Position,
    /// Number of the fetch that is in flight.
    pub call: Option<u64>,
}

/// A leader's answer to a fetch.
#[derive(Clone, Debug)]
pub enum Answer {
    Fetched(Fetched),
    /// With the offsets that the leader has, for which a follower asks after OFFSET_OUT_OF_RANGE.
    Error(ErrorCode, Option<LogRange>),
}

impl Host {
    pub fn new(id: i32, clock: Arc<ManualClock>) -> Self {
        let (disk, old_epochs) = (MemoryDisk::new(), None);
        Self { id: BrokerId(id), disk, life: 0, process: None, clock, old_epochs }
    }

    /// Starts the process. It loads its logs when it has registered.
    pub fn start(&mut self, cluster_id: &Arc<str>, random: &Random, planted: Planted) {
        self.life += 1;
        let platform = platform(&self.disk, self.clock.clone(), random);
        let settings = [
            ("log.dirs", "/data"),
            ("node.id", &*self.id.to_string()),
            ("num.recovery.threads.per.data.dir", "1"),
        ];
        let config = Config::from_overrides(&settings).unwrap();
        quorum::format_if_new(&config, &platform).unwrap();
        let store = storage::open(&config, &platform).unwrap();
        let registration = RegisterBroker {
            id: self.id,
            cluster_id: cluster_id.clone(),
            incarnation_id: platform.random.uuid(),
            endpoints: Vec::new(),
            features: Default::default(),
            rack: None,
            directories: store.online().map(|directory| directory.id()).collect(),
            previous_epoch: store.previous_broker_epoch(),
        };
        let (for_topics, runtime) = (config.clone(), RuntimeConfig::new(config.clone()));
        let table = PartitionTable::new(Surroundings {
            local: self.id,
            store: store.clone(),
            log_configs: Box::new(move |image, topic| {
                storage::log_config(&for_topics, image, topic)
            }),
            max_lag: MAX_LAG,
            clock: self.clock.clone(),
        });
        self.process = Some(Process {
            jobs: storage::jobs(&runtime, &store),
            config,
            store,
            table,
            registration,
            epoch: None,
            image: Arc::new(ClusterImage::empty("")),
            following: None,
            planted,
            clock: self.clock.clone(),
        });
    }

    /// The process ends at once. What it has written stays.
    pub fn kill(&mut self) {
        terminate(self.process.take(), &self.disk, None);
    }

    /// The computer loses its power, and with it what was not synced.
    pub fn lose_power(&mut self, random: &Random, planted: Planted) {
        terminate(self.process.take(), &self.disk, Some(random));
        if let (Planted::OldEpochFile, Some(old)) = (planted, &self.old_epochs) {
            let epochs = Path::new(EPOCH_FILE);
            if self.disk.shared().exists(epochs) {
                self.disk.tamper(epochs, |text| text.clone_from(old));
            }
        }
    }

    /// The process closes its logs and ends.
    pub fn stop(&mut self) {
        let Some(process) = self.process.take() else { return };
        process.store.close_clean(process.epoch.unwrap_or(-1));
        drop(process);
        self.disk.process_killed();
    }

    /// Applies metadata, from those on that contain the registration of this process.
    pub fn apply(&mut self, image: &Arc<ClusterImage>) {
        let id = self.id;
        let Some(process) = &mut self.process else { return };
        let incarnation = process.registration.incarnation_id;
        let is_registered =
            image.broker(id).is_some_and(|broker| broker.incarnation_id == incarnation);
        let early = process.planted == Planted::LeadsUnregistered;
        if image.offset <= process.image.offset || !(is_registered || early) {
            return;
        }
        if process.image.offset == Offset::NONE {
            storage::load(&process.store, &process.config, image).unwrap();
            let epochs = Path::new(EPOCH_FILE);
            let exists = self.disk.shared().exists(epochs);
            self.old_epochs = exists.then(|| self.disk.bytes(epochs));
        }
        process.table.apply(&ClusterDelta::between(&process.image, image), image);
        process.image = image.clone();
        process.follow(id);
    }
}

impl Process {
    pub fn partition(&self) -> Option<Arc<Partition>> {
        self.table.get(TOPIC, 0).ok()
    }

    pub fn topic_id(&self) -> Option<TopicId> {
        self.image.topic(TOPIC).map(|topic| topic.id)
    }

    /// Whether clients and followers can reach it.
    pub fn is_serving(&self) -> bool {
        self.epoch.is_some() || self.planted == Planted::LeadsUnregistered
    }

    pub fn leads(&self) -> bool {
        self.partition().is_some_and(|partition| partition.is_leader())
    }

    /// Runs one of the periodic jobs of the log directories.
    pub fn run_job(&mut self, random: &Random) {
        let at = random.below(self.jobs.len() as u64) as usize;
        (self.jobs[at].work)();
    }

    fn follow(&mut self, id: BrokerId) {
        let registration = self.image.partition(TOPIC, 0);
        let leader = registration.and_then(|it| Some((it.leader?, it.leader_epoch)));
        let Some(((leader, epoch), partition)) = leader.zip(self.partition()) else {
            self.following = None;
            return;
        };
        if self.following.is_some_and(|it| (it.leader, it.epoch) == (leader, epoch)) {
            return;
        }
        let position = (leader != id).then(|| partition.begin_to_follow(epoch));
        self.following = position.map(|position| Following {
            leader,
            epoch,
            position: position.unwrap(),
            call: None,
        });
    }

    /// Answers a follower's fetch; also whether the follower can join the ISR.
    pub fn serve(&self, replica: FetchingReplica, asked: &Position) -> (Answer, bool) {
        let Some(partition) = self.partition() else {
            return (Answer::Error(ErrorCode::UnknownTopicId, None), false);
        };
        let reader =
            Reader { isolation: Isolation::LogEnd, leader_only: true, follower: Some(replica) };
        let limits = Limits { max_bytes: 300, at_least_one: true };
        let read = partition.read(&reader, asked, limits).and_then(|read| {
            let joins = match read.diverging {
                Some(_) => false,
                None => partition.follower_fetched(replica, asked, &read.offsets)?,
            };
            Ok((read, joins))
        });
        let (read, joins) = match read {
            Ok(read) => read,
            Err(error) => {
                let offsets = partition.offsets();
                let range = LogRange { start: offsets.log_start, end: offsets.log_end };
                return (Answer::Error(partition_error(&error), Some(range)), false);
            }
        };
        let too_high = i64::from(self.planted == Planted::HighWatermarkTooHigh);
        let fetched = Fetched {
            high_watermark: read.offsets.high_watermark + too_high,
            log_start: read.offsets.log_start,
            diverging: read.diverging,
            records: read.slice.map_or_else(Bytes::new, |slice| slice.read().unwrap()),
        };
        (Answer::Fetched(fetched), joins)
    }

    /// Stores a leader's answer; false if the follower must pause.
    pub fn fetched(&mut self, answer: &Answer) -> bool {
        let Some((following, partition)) = self.following.zip(self.partition()) else {
            return false;
        };
        let asked = following.position;
        let outcome = match answer {
            Answer::Fetched(fetched) if fetched.diverging.is_some() => match self.planted {
                Planted::NotTruncated => {
                    let last_fetched_epoch = LeaderEpoch::NONE;
                    Outcome::Continue(Position { last_fetched_epoch, ..asked })
                }
                _ => apply(&partition, &asked, Ok(fetched)),
            },
            Answer::Fetched(fetched) => apply(&partition, &asked, Ok(fetched)),
            Answer::Error(error, _) => apply(&partition, &asked, Err(*error)),
        };
        let outcome = match (outcome, answer) {
            (Outcome::OutOfRange, Answer::Error(_, Some(range))) => {
                of_replica(partition.continue_within(asked.current_leader_epoch, *range))
            }
            (outcome, _) => outcome,
        };
        match outcome {
            Outcome::Continue(position) => {
                self.following = Some(Following { position, call: None, ..following });
                true
            }
            // The metadata will name another epoch.
            Outcome::Stop(_) | Outcome::Retry(_) | Outcome::OutOfRange => {
                self.following = Some(Following { call: None, ..following });
                false
            }
        }
    }

    /// Appends records with these values, for acks=all.
    pub fn produce(&self, values: &[u64]) -> Option<(Arc<Partition>, Appended)> {
        let partition = self.partition()?;
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for value in values {
            builder.append(self.clock.wall(), None, Some(value.to_string().as_bytes()));
        }
        let context = ProducerContext::of(AppendOrigin::Client);
        let records = builder.build().unwrap();
        let appended = partition.append_in(LeaderEpoch::NONE, &records, &context, Acks::All);
        Some((partition, appended.ok()?))
    }

    /// What a consumer reads from `offset` on; also followers serve it.
    pub fn consume(&self, offset: i64) -> Option<BTreeMap<i64, u64>> {
        let reader =
            Reader { isolation: Isolation::HighWatermark, leader_only: false, follower: None };
        self.read(&reader, offset)
    }

    /// Everything in the log.
    pub fn log(&self) -> BTreeMap<i64, u64> {
        let reader = Reader { isolation: Isolation::LogEnd, leader_only: false, follower: None };
        self.read(&reader, 0).unwrap_or_default()
    }

    fn read(&self, reader: &Reader, offset: i64) -> Option<BTreeMap<i64, u64>> {
        let position = Position {
            fetch_offset: Offset(offset),
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset::NONE,
        };
        let limits = Limits { max_bytes: 1 << 20, at_least_one: true };
        let read = self.partition()?.read(reader, &position, limits).ok()?;
        Some(read.slice.map_or_else(BTreeMap::new, |slice| values(&slice.read().unwrap())))
    }

    pub fn isr_answered(&self, change: &IsrChange, answer: IsrAnswer) {
        if let Some(partition) = self.partition() {
            partition.isr_answered(change, answer);
        }
    }
}
