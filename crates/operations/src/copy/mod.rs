//! Copies the committed records of one topic to another, in the same cluster or between two.
//!
//! ```text
//! reader (filter, merge) ──> schema_ids ──> the write plan ──> the producer
//! ```
//!
//! [`CopyPlan::new`] reads the start of the records, and checks it. [`CopyPlan::run`] registers schemas,
//! creates a missing topic, writes that start, and streams the rest through the same checks. Where each
//! record goes is decided by [`crate::write`].

mod buffer;
mod outcome;
mod reader;
mod schema_ids;
mod topics;

use std::ops::Range;
use std::time::Duration;

use ottla_client::consumer::{CatchUp, FetchSettings};
use ottla_client::producer::ProducerSettings;
use ottla_client::{Client, ClientError};
use ottla_formats::placement::CopyPlacement;
use ottla_formats::schemas::RegistryClient;
use ottla_records::record::Record;
use ottla_types::{SortedMap, TopicPartition};

use self::buffer::{CopiedRecord, RecordBuffer};
pub use self::outcome::{CopyError, CopyOutcome};
use self::reader::{Next, SourceReader};
pub use self::schema_ids::Registries;
use self::schema_ids::SchemaIds;
use self::topics::SourceConfigs;
pub use self::topics::committed_part;
use crate::write::{
    Buffers, Choice, InputRecord, Problem, Producer, Refusal, SourceTopic, WriteOptions, WritePlan,
};

/// The plan checks about this many bytes of records before anything is written.
const START_BYTES: usize = 16 << 20;
/// The run looks at the producer's results after this many records.
const REPORT_INTERVAL: u64 = 1000;

type Result<T, E = CopyError> = std::result::Result<T, E>;

/// These are offsets to copy, by partition.
pub type Ranges = SortedMap<i32, Range<i64>>;

/// The topic that is read.
pub struct CopySource {
    /// This is a client of its cluster.
    pub client: Client,
    /// This is its name.
    pub topic: String,
    /// It has this many partitions.
    pub partitions: i32,
    /// No range may end beyond an open transaction; see [`committed_part`].
    pub ranges: Ranges,
    /// These ranges may grow, if compaction would otherwise hide keys.
    pub catch_ups: SortedMap<TopicPartition, CatchUp>,
    /// The copy uses the sizes and times among these settings.
    pub settings: FetchSettings,
}

/// The topic that is written.
pub struct CopyTarget<'p> {
    /// This is a client of its cluster.
    pub client: Client,
    /// This is its name.
    pub topic: String,
    /// If this is false, the run creates it.
    pub exists: bool,
    /// The copy raises `max.request.size` as far as the source's records need.
    pub settings: ProducerSettings,
    /// Batches may exceed `batch.size`.
    pub allows_larger_batches: bool,
    /// This registry says whether the topic's consumers expect a schema.
    pub registry: Option<RegistryClient<'p>>,
}

/// What the user has asked for.
#[derive(Default)]
pub struct CopyOptions<'p> {
    /// These are passed on to the write plan.
    pub write: WriteOptions<'p>,
    /// This is `None` if both topics use the same registry, so that the ids stay valid.
    pub registries: Option<Registries>,
    /// The run reads and checks all records, and changes nothing.
    pub is_dry_run: bool,
    /// The source and the target may be the same topic.
    pub allows_same_topic: bool,
    /// The copy ends after this many records.
    pub max_records: Option<u64>,
    /// Only one step is copied, and [`CopyOutcome::rest`] is left for the next.
    pub step: Option<StepLimit>,
}

/// A step of a copy ends at the first of these limits.
#[derive(Clone, Copy)]
pub struct StepLimit {
    /// Its records take about this much memory.
    pub bytes: usize,
    /// It reads for this long, but at least until it has made progress.
    pub time: Duration,
}

/// An `Observer` is the caller's part in a copy.
pub trait Observer {
    /// Returns true if this record is to be copied.
    fn accepts(&mut self, name: &TopicPartition, record: &Record<'_>) -> bool;

    /// Learns how many records have been copied, and how many offsets are left to read.
    fn progress(&mut self, _copied: u64, _left: u64) {}
}

/// A copy whose start has been checked. Nothing has changed yet.
pub struct CopyPlan<'p> {
    reader: SourceReader,
    /// These records have been read and checked.
    start: RecordBuffer,
    /// The run reads more records after those.
    goes_on: bool,
    max_records: u64,
    /// The run creates this topic.
    new_topic: Option<(String, i32, SourceConfigs)>,
    writer: Writer<'p>,
}

/// The half of a copy that faces the target.
struct Writer<'p> {
    producer: Producer,
    plan: WritePlan<'p>,
    ids: Option<SchemaIds>,
    is_dry_run: bool,
    outcome: CopyOutcome,
}

impl<'p> CopyPlan<'p> {
    /// Reads the start of the records, and makes every choice that depends on it.
    pub fn new(
        mut source: CopySource,
        mut target: CopyTarget<'p>,
        mut options: CopyOptions<'p>,
        observer: &mut dyn Observer,
    ) -> Result<Self> {
        if target.client.is_read_only() && !options.is_dry_run {
            return Err(CopyError::Target(ClientError::ReadOnly("writing records")));
        }
        let shares_cluster = topics::share_cluster(&mut source, &mut target)?;
        if shares_cluster && source.topic == target.topic {
            if !options.allows_same_topic {
                return Err(CopyError::SameTopic);
            }
            // The newer records would be the copy's own.
            source.catch_ups.clear();
        }
        let configs = SourceConfigs::read(&mut source)?;
        let placed = SourceTopic::read(&mut source.client, &source.topic, source.partitions);
        let shares_registry = options.registries.is_none();
        let placed = SourceTopic {
            shares_cluster,
            shares_registry,
            ..placed.map_err(CopyError::of_source)?
        };

        // A new topic keeps the partitions, so the order between them does not matter.
        let (mut reader, mut start, mut is_whole) =
            read_start(&mut source, &options, target.exists, observer)?;
        let registries = options.registries.take();
        let ids =
            registries.map(|it| SchemaIds::plan(it, &source.topic, &options.write.raw, &start));
        let ids = ids.transpose()?;
        let keys_change = ids.as_ref().is_some_and(|it| it.keys_change);
        if keys_change && !target.exists && source.ranges.len() > 1 {
            drop((reader, start));
            (reader, start, is_whole) = read_start(&mut source, &options, true, observer)?;
        }

        configs.make_room(&mut target.settings, &start);
        target.settings.is_idempotent &= !options.is_dry_run;
        let producer = Producer::new(target.client, &target.topic, target.settings);
        let mut producer = producer.map_err(CopyError::of_target)?;
        if target.allows_larger_batches {
            producer.allow_larger_batches();
        }
        let write = WriteOptions { source: Some(placed), replaces_ids: true, ..options.write };
        let mut plan =
            WritePlan::new(&mut producer, &target.topic, target.exists, target.registry, write)?;
        if keys_change {
            plan.keys_change();
        }
        for CopiedRecord { place, timestamp, record } in start.iter() {
            let input = InputRecord::copied(record, place.partition, timestamp);
            plan.check(&mut producer, &input).map_err(|error| CopyError::at(place, error))?;
        }
        let goes_on = !is_whole && options.step.is_none();
        plan.decide(&mut producer, !goes_on)?;

        let outage = if options.is_dry_run { plan.outage(&mut producer)? } else { None };
        let outcome =
            CopyOutcome { choices: plan.take_choices(), outage, ..CopyOutcome::default() };
        reader.merges &= plan.copy_placement() != Some(CopyPlacement::Keep)
            || outcome.choices.contains(&Choice::OriginalPartitions);
        Ok(Self {
            reader,
            start,
            goes_on,
            max_records: options.max_records.unwrap_or(u64::MAX),
            new_topic: (!target.exists).then_some((target.topic, source.partitions, configs)),
            writer: Writer { producer, plan, ids, is_dry_run: options.is_dry_run, outcome },
        })
    }

    /// Returns true if the run reads no more records, so that the observer has seen all of them.
    pub fn has_read_all(&self) -> bool {
        !self.goes_on
    }

    /// Carries the plan out. The outcome says what was done, also if the copy has stopped early.
    pub fn run(mut self, observer: &mut dyn Observer) -> CopyOutcome {
        let copied = self.prepare().and_then(|()| self.copy_records(observer));
        // The records that are on their way are still delivered, so that their number is known.
        let flushed = self.writer.flush();
        let Writer { mut plan, producer, ids, outcome, .. } = self.writer;
        let mut choices = [outcome.choices, plan.take_choices()].concat();
        choices.retain(|it| !matches!(it, Choice::CreatedTopic(_)));
        let partitions =
            self.new_topic.map_or_else(|| producer.partition_count(), |(_, count, _)| count);
        CopyOutcome {
            choices,
            placement: plan.copy_placement().filter(|_| partitions > 1),
            refusals: plan.take_refusals(),
            registered_schemas: ids.as_ref().map_or(0, SchemaIds::registered),
            unknown_ids: ids.map_or(0, |it| it.unknown_count),
            losses: self.reader.losses(),
            rest: self.reader.rest(),
            error: copied.and(flushed).err(),
            ..outcome
        }
    }

    /// Registers the schemas first, so that a registry's refusal leaves no empty topic behind.
    fn prepare(&mut self) -> Result<()> {
        let writer = &mut self.writer;
        if let Some(ids) = writer.ids.as_mut().filter(|_| !writer.is_dry_run) {
            ids.register(&self.start)?;
        }
        if let Some((topic, partitions, configs)) = &self.new_topic {
            let client = &mut writer.producer.client().fork();
            configs.create(client, topic, *partitions, writer.is_dry_run)?;
            writer.outcome.created_partitions = Some(*partitions);
            writer.outcome.lacks_source_configs = configs.is_empty();
        }
        Ok(())
    }

    fn copy_records(&mut self, observer: &mut dyn Observer) -> Result<()> {
        let Self { reader, writer, max_records, .. } = self;
        for record in std::mem::take(&mut self.start).iter() {
            writer.write(record)?;
        }
        while self.goes_on && writer.outcome.sent < *max_records {
            match reader.next(observer).map_err(CopyError::of_source)? {
                Next::Record(record) => writer.write(record)?,
                Next::Pending => {
                    writer.poll()?;
                    observer.progress(writer.outcome.copied, reader.offsets_left());
                }
                Next::End => break,
            }
        }
        Ok(())
    }
}

/// Returns a reader, the first records that it has read, and true if they are all.
fn read_start(
    source: &mut CopySource,
    options: &CopyOptions<'_>,
    merges: bool,
    observer: &mut dyn Observer,
) -> Result<(SourceReader, RecordBuffer, bool)> {
    let mut reader = SourceReader::new(source, merges).map_err(CopyError::of_source)?;
    let (mut start, clock) = (RecordBuffer::default(), source.client.clock());
    let deadline = options.step.map(|step| clock.monotonic() + step.time);
    let (max_bytes, offsets) =
        (options.step.map_or(START_BYTES, |it| it.bytes), reader.offsets_left());
    while start.bytes() < max_bytes {
        if options.max_records == Some(start.len() as u64) {
            return Ok((reader, start, true));
        }
        match reader.next(observer).map_err(CopyError::of_source)? {
            Next::Record(CopiedRecord { place, timestamp, record }) => {
                start.push(
                    place,
                    timestamp,
                    [record.key, record.value],
                    record.headers.into_iter(),
                );
            }
            Next::Pending => {
                let left = reader.offsets_left();
                if left < offsets && deadline.is_some_and(|it| clock.monotonic() >= it) {
                    break;
                }
                observer.progress(0, left);
            }
            Next::End => return Ok((reader, start, true)),
        }
    }
    Ok((reader, start, false))
}

impl Writer<'_> {
    fn write(&mut self, CopiedRecord { place, timestamp, record }: CopiedRecord<'_>) -> Result<()> {
        if self.producer.client().is_stopping() {
            return Err(CopyError::Interrupted);
        }
        let mut rewritten;
        let stored_key = record.key;
        let mut input = InputRecord::copied(record, place.partition, timestamp);
        if let Some(ids) = &mut self.ids {
            rewritten = Buffers::default();
            ids.rewrite(&mut input.record, &mut rewritten)?;
            let is_kept = self.plan.copy_placement() == Some(CopyPlacement::Keep);
            if is_kept && input.record.key != stored_key && self.producer.partition_count() > 1 {
                let reason =
                    "its key gets another schema id and hash, unlike the earlier keys".into();
                return Err(CopyError::Refused(
                    Some(place),
                    Refusal { problem: Problem::SplitKeys, reason },
                ));
            }
        }
        let done = match self.is_dry_run {
            true => self.plan.place(&mut self.producer, &input, &mut Buffers::default()).map(drop),
            false => self.plan.send(&mut self.producer, &input, place),
        };
        done.map_err(|error| CopyError::at(place, error))?;
        self.outcome.sent += 1;
        self.outcome.copied += u64::from(self.is_dry_run);
        if self.outcome.sent.is_multiple_of(REPORT_INTERVAL) {
            self.count_results()
        } else {
            Ok(())
        }
    }

    /// Sends what is due, because the producer works only while it is called.
    fn poll(&mut self) -> Result<()> {
        // Before the first record, a poll could create the topic.
        if self.outcome.sent > self.outcome.copied {
            self.producer.poll(Duration::ZERO).map_err(CopyError::of_target)?;
        }
        self.count_results()
    }

    fn flush(&mut self) -> Result<()> {
        let flushed = self.producer.flush().map_err(CopyError::of_target);
        self.count_results().and(flushed)
    }

    /// Fails if a record was not written. Later records of its key must not pass it unnoticed.
    fn count_results(&mut self) -> Result<()> {
        let duplicates = self.producer.take_possible_duplicates();
        self.outcome.possible_duplicates += duplicates.values().sum::<usize>();
        let mut first_error = None;
        for outcome in self.producer.outcomes() {
            match outcome.offset {
                Ok(_) => self.outcome.copied += outcome.tags.len() as u64,
                Err(error) => {
                    self.outcome.failed.extend(outcome.tags);
                    self.outcome.may_be_stored |= outcome.may_be_stored;
                    first_error.get_or_insert(error);
                }
            }
        }
        first_error.map_or(Ok(()), |error| Err(CopyError::of_target(error)))
    }
}
