//! The topic that is written to: what its recent records and its configs show, and how a new one is set up.

use std::time::Duration;

use ottla_client::producer::SampleSize;
use ottla_client::{Client, ClientError};
use ottla_formats::key_type::KeyType;
use ottla_formats::placement::{KeyPlacer, KeySample, MAX_PARTITIONS};
use ottla_formats::reader::check_partition;
use ottla_formats::schemas::{Part, SchemaId};
use ottla_formats::timestamps::{AcceptedTimes, Timestamps};
use ottla_metadata::cluster::is_internal_topic;
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, Timestamp};

use super::outcome::Findings;
use super::{Choice, Problem, Producer, Result};
use crate::configs::{self, Resource};
use crate::plan::Mode;
use crate::topics::requests::{NewPartitions, add_partitions, create_one};
use crate::topics::{NewTopic, all_succeeded};

/// The producer of a new topic must notice added partitions after this time.
pub const METADATA_MAX_AGE: Duration = Duration::from_millis(500);
const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);
const CONFIG_PAUSE: Duration = Duration::from_millis(100);
/// The first sample is small, because it usually shows the hash. Otherwise each key counts.
const FIRST_SAMPLE: SampleSize =
    SampleSize { partitions: 32, partition_bytes: 128 << 10, bytes: 512 << 10 };
const SECOND_SAMPLE: SampleSize =
    SampleSize { partitions: 1000, partition_bytes: 2 << 20, bytes: 16 << 20 };
/// Binary data can look like a new schema id in each record, so a sample keeps only this many of each part.
const MAX_RECENT_IDS: usize = 20;

/// What a topic's newest records show.
#[derive(Default)]
pub(super) struct Recent {
    pub keys: KeyPlacer,
    /// All keys have this type.
    pub key_type: Option<KeyType>,
    /// These are the schema ids of keys and of values. Each has a payload, unless all may be 64-bit numbers.
    pub ids: [SortedMap<SchemaId, Option<Vec<u8>>>; 2],
    /// For keys and for values, this says whether any is plain.
    pub has_plain: [bool; 2],
    /// Some partitions could not be read.
    pub is_partial: bool,
    /// This is the reason for that, if it may pass.
    outage: Option<ClientError>,
    /// A larger sample would have more keys.
    is_cut: bool,
}

impl Recent {
    pub fn read(producer: &mut Producer) -> Result<Self, ClientError> {
        let first = Self::sample(producer, FIRST_SAMPLE)?;
        let has_keys = first.has_ids(Part::Key) || first.has_plain[Part::Key as usize];
        if first.is_cut && has_keys && first.keys.hash().is_none() && producer.partition_count() > 1
        {
            let second = Self::sample(producer, SECOND_SAMPLE)?;
            return Ok(if second.is_partial {
                Self { outage: second.outage, ..first }
            } else {
                second
            });
        }
        Ok(first)
    }

    fn sample(producer: &mut Producer, size: SampleSize) -> Result<Self, ClientError> {
        let (mut recent, mut sample, mut key_types) =
            (Self::default(), KeySample::default(), Vec::new());
        let gaps = producer.recent_records(size, &mut |record, partition| {
            // A tombstone may have been sent to a partition that its key has left.
            sample.add(record.key, partition, record.value.map(|_| record.timestamp.0));
            if let Some(kind) = record.key.map(KeyType::guess).filter(|it| !key_types.contains(it))
            {
                key_types.push(kind);
            }
            for (part, bytes) in Part::BOTH.into_iter().zip([record.key, record.value]) {
                match part.split_stored(record) {
                    Some((id, payload)) => {
                        let ids = &mut recent.ids[part as usize];
                        if ids.len() < MAX_RECENT_IDS {
                            let kept = ids.entry(id).or_default();
                            if kept.is_none()
                                && bytes.is_some_and(|it| it.len() != size_of::<i64>())
                            {
                                *kept = Some(payload.into_owned());
                            }
                        }
                    }
                    None => recent.has_plain[part as usize] |= bytes.is_some(),
                }
            }
        })?;
        Ok(Self {
            keys: KeyPlacer::new(sample, producer.partition_count()),
            key_type: key_types.pop().filter(|_| key_types.is_empty()),
            is_partial: gaps.is_unreadable,
            outage: gaps.outage,
            is_cut: gaps.is_cut,
            ..recent
        })
    }

    fn key_outage(&self) -> Option<ClientError> {
        self.outage.as_ref().filter(|_| self.keys.hash().is_none()).cloned()
    }

    pub fn has_ids(&self, part: Part) -> bool {
        !self.ids[part as usize].is_empty()
    }

    /// Returns true if the topic may have records, but none could be read.
    pub fn is_unknown(&self) -> bool {
        self.is_partial && self.ids.iter().all(SortedMap::is_empty) && self.has_plain == [false; 2]
    }
}

#[derive(Clone, Copy)]
struct Configs {
    timestamps: Timestamps,
    accepted_times: AcceptedTimes,
    /// It is `None` if the configs cannot be read.
    is_compacted: Option<bool>,
    max_message_bytes: usize,
    min_in_sync: usize,
}

pub(super) struct Topic {
    pub name: String,
    /// This plan creates it, so nobody relies on its partitions and configs yet.
    pub is_new: bool,
    pub may_read: bool,
    is_open: bool,
    has_refused_config: bool,
    /// The topic had these keys when an earlier plan for the same input has read it.
    pub earlier_keys: Option<KeySample>,
    /// A new topic gets at least this many partitions.
    pub wanted_count: i32,
    /// A new topic starts with this many partitions. It is looked up on demand, like the next two.
    pub default_count: Option<i32>,
    recent: Option<Recent>,
    configs: Option<Configs>,
}

impl Topic {
    pub fn new(name: &str, exists: bool, may_read: bool) -> Self {
        Self {
            name: name.to_owned(),
            is_new: !exists,
            may_read,
            is_open: false,
            has_refused_config: false,
            earlier_keys: None,
            wanted_count: 1,
            default_count: None,
            recent: None,
            configs: None,
        }
    }

    /// Connects the producer, unless that was done. All records go to `partition`, if it is given.
    pub fn open(
        &mut self,
        producer: &mut Producer,
        partition: Option<i32>,
        findings: &mut Findings,
    ) -> Result<()> {
        if self.is_open {
            return Ok(());
        }
        let name = &self.name;
        self.check_new_partition(producer, partition)?;
        producer.connect().map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if self.is_new => Problem::MissingTopic(None)
                .error(format!("Topic '{name}' does not exist, and the broker has not created it")),
            _ => error.into(),
        })?;
        self.is_open = true;
        if self.is_new {
            findings.choose(Choice::CreatedTopic(name.clone()));
        }
        let partition = partition.unwrap_or(0);
        check_partition(partition, producer.partition_count())
            .map_err(|reason| Problem::MissingPartition(partition).error(reason))
    }

    fn check_new_partition(&self, producer: &Producer, partition: Option<i32>) -> Result<()> {
        let name = &self.name;
        if self.is_new
            && let Some(partition @ 1..) = partition
            && default_count(&mut producer.client().fork(), name).is_some_and(|it| partition >= it)
        {
            let reason = format!("{name} does not exist, and would get no partition {partition}");
            return Err(Problem::MissingTopic(Some(partition)).error(reason));
        }
        Ok(())
    }

    /// Fails where [`Self::open`] or the first write would, as far as the user may find that out.
    pub fn preview_open(&self, producer: &Producer, partition: Option<i32>) -> Result<()> {
        if is_internal_topic(&self.name) {
            return Err(ClientError::from(ErrorCode::InvalidTopicException).into());
        }
        self.check_new_partition(producer, partition)?;
        if self.is_new
            && configs::is_turned_off(&mut producer.client().fork(), "auto.create.topics.enable")
        {
            let reason =
                format!("Topic '{}' does not exist, and the broker creates none", self.name);
            return Err(Problem::MissingTopic(None).error(reason));
        }
        Ok(())
    }

    /// Returns the number of partitions that the topic has, or will have for the records so far.
    pub fn count(&mut self, producer: &Producer) -> i32 {
        let count = match self.is_open {
            true => producer.partition_count(),
            false => *self.default_count.get_or_insert_with(|| {
                default_count(&mut producer.client().fork(), &self.name).unwrap_or(1)
            }),
        };
        count.max(self.wanted_count)
    }

    /// Fails unless the topic has this partition, or can get it.
    pub fn expect_partition(&mut self, producer: &Producer, partition: i32) -> Result<()> {
        let reason = match check_partition(partition, producer.partition_count()) {
            Ok(()) => return Ok(()),
            Err(_) if self.is_new && (0..MAX_PARTITIONS).contains(&partition) => {
                self.wanted_count = self.wanted_count.max(partition + 1);
                return Ok(());
            }
            Err(reason) if self.is_open => reason,
            Err(_) => {
                format!(
                    "a new topic gets no partition {partition}, only 0 to {}",
                    MAX_PARTITIONS - 1
                )
            }
        };
        Err(Problem::MissingPartition(partition).error(reason))
    }

    pub fn recent(&mut self, producer: &mut Producer) -> Result<&Recent> {
        let recent = match &mut self.recent {
            Some(recent) => recent,
            unread if self.is_new => unread.insert(Recent::default()),
            unread if self.may_read => unread.insert(Recent::read(producer)?),
            unread => unread.insert(Recent { is_partial: true, ..Recent::default() }),
        };
        if let Some(keys) = self.earlier_keys.take() {
            recent.keys = KeyPlacer::new(keys, producer.partition_count());
            recent.outage = None;
        }
        Ok(recent)
    }

    /// Returns the recent records for placing keys. Unless the others show the hash, it waits for a missing
    /// leader as long as a record would.
    pub fn recent_keys(&mut self, producer: &mut Producer) -> Result<&Recent> {
        let (mut begun, mut is_reported) = (None, false);
        while let Some(outage) = self.recent(producer)?.key_outage() {
            let now = producer.client().clock().monotonic();
            let waited = now - *begun.get_or_insert(now);
            let reason = match outage.code() {
                // Kafka's text claims that an election is under way.
                Some(ErrorCode::LeaderNotAvailable) => "a partition has no leader".into(),
                _ => outage.to_string(),
            };
            is_reported = is_reported || producer.report_wait_for_keys(waited, &reason);
            if waited >= producer.settings().delivery_timeout {
                return Err(Problem::UnreadKeys.error(format!(
                    "the recent keys of {} cannot be read, so the partition of a key is unknown: {}",
                    self.name,
                    reason.trim_end_matches('.')
                )));
            }
            producer.await_leaders()?;
            self.recent = None;
        }
        self.recent(producer)
    }

    /// Returns the topic's keys from before the input, if they show no hash and are few enough to save.
    /// Otherwise the first part of an input could outvote them.
    pub fn take_earlier_keys(&mut self) -> Option<KeySample> {
        let recent = self.recent.take().filter(|it| it.outage.is_none());
        self.earlier_keys.take().or_else(|| recent?.keys.into_few_keys())
    }

    fn configs(&mut self, producer: &mut Producer) -> Result<Configs> {
        if let Some(configs) = self.configs {
            return Ok(configs);
        }
        let found = match self.is_open {
            true => self.read_configs(producer)?,
            false => SortedMap::new(),
        };
        let setting = |name: &str| found.get(name).map(String::as_str);
        let configs = Configs {
            timestamps: Timestamps::from_configs(&setting),
            accepted_times: AcceptedTimes::from_configs(&setting),
            is_compacted: setting("cleanup.policy").map(|it| it.contains("compact")),
            max_message_bytes: setting("max.message.bytes")
                .and_then(|it| it.parse().ok())
                .unwrap_or(usize::MAX),
            min_in_sync: setting("min.insync.replicas").and_then(|it| it.parse().ok()).unwrap_or(1),
        };
        self.configs = self.is_open.then_some(configs);
        Ok(configs)
    }

    /// Returns no configs only if the broker will never show them. After any other error, the checks that need
    /// them must not be skipped.
    fn read_configs(&self, producer: &mut Producer) -> Result<SortedMap<String, String>> {
        let deadline = producer.client().clock().monotonic() + producer.client().api_timeout();
        loop {
            let error = match producer.topic_configs() {
                Err(error) if !configs::are_hidden(&error) => error,
                result => return Ok(result.unwrap_or_default()),
            };
            // A broker may not know a topic that was just created.
            let may_pass =
                error.may_pass() || error.code() == Some(ErrorCode::UnknownTopicOrPartition);
            if !may_pass || producer.client().clock().monotonic() >= deadline {
                return Err(error.into());
            }
            producer.client().pause(CONFIG_PAUSE);
        }
    }

    /// Returns true if the topic is known to be compacted.
    pub fn is_compacted(&mut self, producer: &mut Producer) -> Result<bool> {
        Ok(self.configs(producer)?.is_compacted == Some(true))
    }

    /// Returns true unless the topic is known not to be compacted.
    pub fn may_be_compacted(&mut self, producer: &mut Producer) -> Result<bool> {
        Ok(self.configs(producer)?.is_compacted != Some(false))
    }

    /// Returns true if the topic exists, and the broker does not show its configs.
    pub fn hides_configs(&mut self, producer: &mut Producer) -> Result<bool> {
        Ok(self.is_open && self.configs(producer)?.is_compacted.is_none())
    }

    pub fn max_message_bytes(&mut self, producer: &mut Producer) -> Result<usize> {
        if self.is_new { Ok(usize::MAX) } else { Ok(self.configs(producer)?.max_message_bytes) }
    }

    /// Counts the partitions that would refuse the producer's records now. If `only` is given, no other counts.
    pub fn unavailable_partitions(
        &mut self,
        producer: &mut Producer,
        only: Option<i32>,
    ) -> Result<usize> {
        if self.is_new {
            return Ok(0);
        }
        let needs_replicas = producer.settings().acks == -1;
        let minimum = if needs_replicas { self.configs(producer)?.min_in_sync } else { 0 };
        let topics = producer.client().fork().describe_topics(&[&self.name])?;
        let unavailable = topics.iter().flat_map(|it| &it.partitions).filter(|it| {
            it.leader_id < 0 || it.isr_nodes.len() < minimum.min(it.replica_nodes.len())
        });
        Ok(unavailable.filter(|it| only.is_none_or(|index| index == it.partition_index)).count())
    }

    pub fn timestamps(&mut self, producer: &mut Producer) -> Result<(Timestamps, AcceptedTimes)> {
        self.configs(producer).map(|it| (it.timestamps, it.accepted_times))
    }

    /// Gives a new topic the configs with which it keeps a record with this timestamp, if the user may.
    pub fn keep_timestamp(
        &mut self,
        producer: &mut Producer,
        timestamp: Timestamp,
        findings: &mut Findings,
    ) -> Result<()> {
        debug_assert!(self.is_new && self.is_open);
        let mut configs = self.configs(producer)?;
        let now = producer.client().clock().wall();
        while configs.timestamps.problem(timestamp, now).is_some() {
            let (name, value, next) = match configs.timestamps {
                // Once the timestamps are kept, the retention counts from them.
                Timestamps::Replaced(retention) => {
                    let next = retention.map_or(Timestamps::Kept, Timestamps::Expire);
                    ("message.timestamp.type", "CreateTime", next)
                }
                Timestamps::Expire(_) => ("retention.ms", "-1", Timestamps::Kept),
                _ => break,
            };
            if self.has_refused_config
                || set_config(producer.client(), &self.name, name, value).is_err()
            {
                self.has_refused_config = true;
                break;
            }
            findings.choose(Choice::SetConfig(self.name.clone(), format!("{name}={value}")));
            configs.timestamps = next;
        }
        self.configs = Some(configs);
        Ok(())
    }

    /// Gives a new topic the partitions that are expected.
    pub fn add_partitions(&self, producer: &mut Producer, findings: &mut Findings) -> Result<()> {
        debug_assert!(self.is_new && self.is_open);
        let count = self.wanted_count;
        let Err(reason) = check_partition(count - 1, producer.partition_count()) else {
            return Ok(());
        };
        self.grow(producer, count).map_err(|error| {
            Problem::MissingPartition(count - 1)
                .error(format!("{reason}, and adding it failed ({error})"))
        })?;
        findings.choose(Choice::AddedPartitions(self.name.clone(), count));
        Ok(())
    }

    fn grow(&self, producer: &mut Producer, count: i32) -> Result<(), ClientError> {
        let mut client = producer.client().fork();
        let new = NewPartitions { topic: &self.name, count, assignments: None };
        all_succeeded(add_partitions(&mut client, &[new], Mode::Run))?;
        let deadline = client.clock().monotonic() + GROWTH_TIMEOUT;
        while producer.partition_count() < count {
            if client.clock().monotonic() >= deadline {
                return Err(ErrorCode::RequestTimedOut.into());
            }
            producer.poll(METADATA_MAX_AGE)?;
        }
        Ok(())
    }
}

/// Sets a config of a topic, and waits until all brokers have it.
fn set_config(client: &Client, topic: &str, name: &str, value: &str) -> Result<(), ClientError> {
    let added = SortedMap::from_iter([(name.to_owned(), value.to_owned())]);
    configs::alter(&mut client.fork(), &Resource::Topic(topic.to_owned()), &added, &[])
}

/// Returns the number of partitions that the broker would give to this new topic.
fn default_count(client: &mut Client, topic: &str) -> Option<i32> {
    create_one(client, &NewTopic::named(topic), Mode::Preview).ok()?.partitions
}
