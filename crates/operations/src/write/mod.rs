//! The one way to write records: it decides their partitions, their encoding and their timestamps.
//!
//! If the right result can be known, the plan produces it and reports a [`Choice`]. It makes a [`Refusal`]
//! only where two readings are plausible and the wrong one does harm.
//!
//! ```text
//! new ──> check (each record of a file, or of the start of a stream) ──> decide ──> send ──> finish
//! ```
//!
//! Nothing changes before the first [`WritePlan::send`]. It checks any record beyond those that were checked
//! before, by the same rules. The plan reads the cluster through the caller's producer, whose connections
//! are needed anyway. The rules themselves are pure, and are in `ottla_formats`, because seeds use them too.

mod encoding;
mod input;
mod outcome;
mod partitions;
mod recent_schemas;
mod schema_ids;
mod source;
mod tombstones;
mod topic;

use ottla_client::producer::{NewRecord, max_size};
use ottla_formats::key_type::KeyType;
use ottla_formats::placement::CopyPlacement;
use ottla_formats::reader::{DECODING_DOUBTS, JsonRecord, LIKELY_SECONDS, REVERSED};
use ottla_formats::schemas::{Encoder, Part, RegistryClient};
use ottla_formats::timestamps::Timestamps;
use ottla_records::batch::HEADER_LEN;
use ottla_records::compression::Codec;
use ottla_schemas::Notation;
use ottla_types::Timestamp;

use self::encoding::Subjects;
pub use self::input::{InputRecord, RecordPlace};
use self::outcome::Findings;
pub use self::outcome::{Choice, Problem, Refusal, WriteError};
use self::partitions::Copies;
pub use self::source::{SourceTopic, Survey};
use self::tombstones::DeletedKeys;
pub use self::tombstones::SearchLimit;
pub use self::topic::METADATA_MAX_AGE;
use self::topic::Topic;
use crate::change::counted;

type Result<T, E = WriteError> = std::result::Result<T, E>;

/// The producer of a plan. It is not generic, so that the way of each record is compiled once, in this crate.
pub type Producer = ottla_client::producer::Producer<RecordPlace>;

/// Returns true if the user may read the topic with this name.
pub type MayRead<'p> = Box<dyn Fn(&str) -> bool + 'p>;

/// These keep the key and the value of a record after they are encoded.
pub type Buffers = [Vec<u8>; 2];

/// What becomes of the partition that a record brings along.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnPartitions {
    /// A record keeps it, unless the record is a copy whose key would then be split.
    #[default]
    Automatic,
    /// Every record keeps it.
    Kept,
    /// The key decides.
    Ignored,
}

/// What the user has asked for. The defaults leave everything to the plan.
#[derive(Default)]
pub struct WriteOptions<'p> {
    /// All records go to this partition.
    pub partition: Option<i32>,
    /// This says whether records keep their own partitions.
    pub own_partitions: OwnPartitions,
    /// The records are copied from this topic.
    pub source: Option<SourceTopic>,
    /// Keys are written as this type.
    pub key_type: Option<KeyType>,
    /// Keys or values are encoded with these, whatever the topic has.
    pub encoders: Vec<Encoder>,
    /// This is the type of the keys and of the values that name none.
    pub types: [Option<String>; 2],
    /// JSON is read in this notation.
    pub notation: Notation,
    /// These parts are written as they are, and not compared with the registry.
    pub raw: Vec<Part>,
    /// The caller sees to it that schema ids are valid in the target.
    pub replaces_ids: bool,
    /// A registry is known to exist, so its silence does not mean that the topic has no schema.
    pub expects_registry: bool,
    /// Records get the current time in place of their own.
    pub uses_current_time: bool,
    /// The tombstones are orders to delete their keys, wherever these are. See [`WritePlan::finish`].
    pub deletes_keys: bool,
    /// The user has accepted these problems.
    pub allowed: Vec<Problem>,
    /// A problem that could be accepted is no error, but is kept for [`WritePlan::take_refusals`].
    pub collects_refusals: bool,
    /// This is for a client that has more rights than its user.
    pub may_read: Option<MayRead<'p>>,
    /// An earlier plan has learned this about the same input.
    pub survey: Survey,
}

/// A record as it is to be written.
pub struct PlacedRecord<'r> {
    /// This has the bytes to store.
    pub record: NewRecord<'r>,
    /// `None` leaves the choice to the producer's partitioner.
    pub partition: Option<i32>,
    /// `None` stands for the current time.
    pub timestamp: Option<Timestamp>,
}

/// The decisions about one input for one topic.
pub struct WritePlan<'p> {
    options: WriteOptions<'p>,
    topic: Topic,
    subjects: Subjects<'p>,
    copies: Copies,
    deleted: DeletedKeys,
    findings: Findings,
    /// This many records have been checked, and are not placed yet.
    checked: usize,
}

impl<'p> WritePlan<'p> {
    /// Begins a plan for the producer's topic. Without a registry, nothing is encoded unless the options
    /// have an encoder.
    pub fn new(
        producer: &mut Producer,
        topic: &str,
        exists: bool,
        registry: Option<RegistryClient<'p>>,
        mut options: WriteOptions<'p>,
    ) -> Result<Self> {
        let may_read = options.may_read.as_ref().is_none_or(|may_read| may_read(topic));
        let mut plan = Self {
            topic: Topic::new(topic, exists, may_read),
            subjects: Subjects::new(registry, options.notation),
            copies: Copies::default(),
            deleted: DeletedKeys::default(),
            findings: Findings::new(
                std::mem::take(&mut options.allowed),
                options.collects_refusals,
            ),
            checked: 0,
            options,
        };
        plan.topic.earlier_keys = plan.options.survey.target_keys.take();
        if exists {
            plan.open(producer)?;
        } else if let Some(source) = &plan.options.source {
            // A copy creates its target before it sends, with as many partitions.
            plan.topic.default_count = Some(source.partitions);
        }
        Ok(plan)
    }

    /// Checks a record, and takes note of what it tells about the input.
    pub fn check(&mut self, producer: &mut Producer, input: &InputRecord<'_>) -> Result<()> {
        self.encode_and_check(producer, input, &mut [Vec::new(), Vec::new()])?;
        self.checked += 1;
        Ok(())
    }

    /// Decides what depends on all records so far. `is_whole` is false if more will follow.
    pub fn decide(&mut self, producer: &mut Producer, is_whole: bool) -> Result<()> {
        self.copies.is_whole = Some(is_whole);
        self.decide_copies(producer)
    }

    /// Returns a record's bytes, partition and timestamp, without changing anything.
    pub fn place<'r>(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'r>,
        buffers: &'r mut Buffers,
    ) -> Result<PlacedRecord<'r>> {
        let record = self.accept(producer, input, buffers)?;
        let partition = self.partition(producer, input, record.key)?;
        Ok(PlacedRecord { record, partition, timestamp: self.timestamp(input) })
    }

    /// Passes a record to the producer. A missing topic is created first, with the partitions and the
    /// configs that the records need.
    pub fn send(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        place: RecordPlace,
    ) -> Result<()> {
        let mut buffers = [Vec::new(), Vec::new()];
        let record = self.accept(producer, input, &mut buffers)?;
        let timestamp = self.timestamp(input);
        if self.topic.is_new {
            self.open(producer)?;
            self.topic.add_partitions(producer, &mut self.findings)?;
            if let Some(timestamp) = timestamp {
                self.topic.keep_timestamp(producer, timestamp, &mut self.findings)?;
                self.check_timestamp(producer, timestamp)?;
            }
        }
        if !self.leaves_to_search(producer, input, &record)? {
            let partition = self.partition(producer, input, record.key)?;
            let timestamp = timestamp.unwrap_or_else(|| producer.time());
            producer.send_to(partition, &record, timestamp, place)?;
        }
        Ok(())
    }

    /// Connects to the topic. The broker creates it if it is missing.
    pub fn open(&mut self, producer: &mut Producer) -> Result<()> {
        self.topic.open(producer, self.options.partition, &mut self.findings)
    }

    /// Fails if the topic is missing and would not be created as the records need it. It changes nothing.
    pub fn preview_open(&self, producer: &Producer) -> Result<()> {
        self.topic.preview_open(producer, self.options.partition)
    }

    /// Returns a sentence for a preview if some partitions of the topic take no records at present.
    pub fn outage(&mut self, producer: &mut Producer) -> Result<Option<String>> {
        let count = self.topic.unavailable_partitions(producer, self.options.partition)?;
        Ok((count > 0).then(|| {
            format!(
                "At present, writes fail in {} without a leader or with fewer replicas in sync than min.insync.replicas.",
                counted(count as u64, "partition")
            )
        }))
    }

    /// Accepts a problem from now on.
    pub fn allow(&mut self, problem: Problem) {
        self.findings.allowed.push(problem);
    }

    /// Says that the caller replaces the schema ids of keys, which changes their hashes.
    pub fn keys_change(&mut self) {
        self.copies.keys_change = true;
    }

    /// Returns how copied records are placed, once that is decided.
    pub fn copy_placement(&self) -> Option<CopyPlacement> {
        self.copies.placement
    }

    /// Returns true if [`Self::take_choices`] has any.
    pub fn has_choices(&self) -> bool {
        self.findings.has_choices()
    }

    /// Returns the choices that were made since the last call. Each is reported once.
    pub fn take_choices(&mut self) -> Vec<Choice> {
        self.findings.take_choices()
    }

    /// Returns the refusals that [`WriteOptions::collects_refusals`] has held back.
    pub fn take_refusals(&mut self) -> Vec<Refusal> {
        std::mem::take(&mut self.findings.refusals)
    }

    fn accept<'r>(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'r>,
        buffers: &'r mut Buffers,
    ) -> Result<NewRecord<'r>> {
        if self.checked > 0 {
            self.checked -= 1;
            return self.encode(producer, input, buffers);
        }
        let record = self.encode_and_check(producer, input, buffers)?;
        self.review_copies(producer)?;
        Ok(record)
    }

    fn encode_and_check<'r>(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'r>,
        buffers: &'r mut Buffers,
    ) -> Result<NewRecord<'r>> {
        if let Some(json) = input.json {
            self.check_fields(producer, json)?;
        } else if input.may_mean_null() && self.topic.is_compacted(producer)? {
            let reason = "the value would be the text \"null\", which does not delete its key";
            self.findings.refuse(Problem::NullText, || reason.into())?;
        }
        let record = self.encode(producer, input, buffers)?;
        for part in [Part::Value, Part::Key] {
            self.check_stored_bytes(producer, input, part)?;
        }
        if record.key.is_none() && self.topic.is_compacted(producer)? {
            let reason = || format!("the record has no key, and {} is compacted", self.topic.name);
            self.findings.refuse(Problem::NoKey, reason)?;
        }
        if self.options.collects_refusals && self.topic.hides_configs(producer)? {
            self.findings.choose(Choice::UnreadConfigs);
        }
        self.check_size(producer, &record)?;
        if let Some(timestamp) = self.timestamp(input).filter(|_| !self.topic.is_new) {
            self.check_timestamp(producer, timestamp)?;
        }
        self.check_partition(producer, input, &record)?;
        Ok(record)
    }

    /// Checks what the fields of a JSON record say about it.
    fn check_fields(&mut self, producer: &mut Producer, json: &JsonRecord) -> Result<()> {
        for doubt in &json.doubts {
            if !(DECODING_DOUBTS.contains(doubt) && self.encodes(producer, Part::Value)) {
                let problem = if *doubt == REVERSED { Problem::Order } else { Problem::Inexact };
                self.findings.refuse(problem, || (*doubt).to_owned())?;
            }
        }
        if let Some((first, topic)) = self.options.survey.add_origin(json).zip(json.topic.as_ref())
        {
            self.findings.refuse(Problem::MergedTopics, || {
                format!(
                    "a record is from topic {topic:.249}, but earlier records are from {first:.249}, \
                     and all would go to {}",
                    self.topic.name
                )
            })?;
        }
        let is_in_seconds = json.timestamp.is_some_and(|it| LIKELY_SECONDS.contains(&it));
        if is_in_seconds && json.offset.is_none() && !self.options.uses_current_time {
            self.findings.refuse(Problem::TimestampInSeconds, || {
                "the timestamp is in 1970, because timestamps count milliseconds and not seconds".into()
            })?;
        }
        Ok(())
    }

    fn check_size(&mut self, producer: &mut Producer, record: &NewRecord<'_>) -> Result<()> {
        let settings = producer.settings();
        let (size, request_limit) = (HEADER_LEN + max_size(record), settings.max_request_size);
        let (setting, limit) = match settings.compression.codec {
            _ if size > request_limit => ("max.request.size", request_limit),
            // That size is an upper bound, so the topic judges only what is certain.
            Codec::None => match self.topic.max_message_bytes(producer)? {
                limit if HEADER_LEN + content_size(record) > limit => {
                    ("the topic's max.message.bytes", limit)
                }
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        self.findings.refuse(Problem::TooLarge, || {
            format!("the record takes {size} bytes, and {setting} is {limit}")
        })
    }

    fn timestamp(&self, input: &InputRecord<'_>) -> Option<Timestamp> {
        input.timestamp.filter(|_| !self.options.uses_current_time)
    }

    fn check_timestamp(&mut self, producer: &mut Producer, time: Timestamp) -> Result<()> {
        let ((timestamps, accepted), now) = (self.topic.timestamps(producer)?, producer.time());
        if matches!(timestamps, Timestamps::Replaced(_)) {
            self.findings.choose(Choice::AppendTime);
            return Ok(());
        }
        if let Some(config) = accepted.exceeded_by(time, now) {
            self.findings.refuse(Problem::TimestampOutOfRange, || {
                format!("its timestamp is out of the range that the topic's {config} allows")
            })?;
        }
        if let Some(reason) = timestamps.problem(time, now) {
            self.findings.refuse(Problem::Expired, || reason)?;
        }
        Ok(())
    }
}

/// Returns the bytes of a record's key, value and headers.
pub fn content_size(record: &NewRecord<'_>) -> usize {
    let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + len(*value));
    len(record.key) + len(record.value) + headers.sum::<usize>()
}
