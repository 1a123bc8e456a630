//! Copies the records of an export's plan.
//!
//! All partitions are read together, and their lines are appended to their topics' files as they
//! arrive. Each file is then put in the order of partitions and offsets, which timing cannot change.

use std::ops::Range;

use super::offsets::GroupOffsets;
use super::plan::{Extent, PartitionPlan};
use super::staging::{StagedFile, Staging};
use super::topics::Topics;
use super::{Export, listed};
use crate::Failure;
use crate::client::ClientError;
use crate::client::consumer::{FetchSettings, RangeReader, Reset, Tail};
use crate::client::fetch::Fetched;
use crate::client::offsets::{list_offsets, log_offsets};
use crate::client::producer::NewRecord;
use crate::folder::names::FileNames;
use crate::folder::{MAX_LINE_BYTES, RECORDS};
use crate::protocol::ErrorCode;
use crate::records::json_lines;
use crate::records::range::{Offsets, warn_of_open_transaction};
use crate::types::{Sort as _, SortedMap, SortedSet, TopicPartition};

/// By topic.
type Copies = SortedMap<String, TopicCopy>;

#[derive(Default)]
struct TopicCopy {
    path: String,
    /// By index; empty if the topic has no plan.
    partitions: Vec<PartitionCopy>,
    /// In the order of the file. A topic without records has no file.
    sections: Vec<Section>,
    /// The first partition that has failed, with which the file ends.
    failure: Option<(i32, ClientError)>,
}

struct PartitionCopy {
    plan: PartitionPlan,
    records: usize,
    secrets: usize,
}

/// The lines from one response for one partition.
struct Section {
    partition: i32,
    offset: i64,
    bytes: Range<u64>,
}

impl Export<'_> {
    /// Returns their number.
    pub(super) fn records(
        &mut self,
        all: &Topics,
        topics: &SortedMap<String, Extent>,
        groups: &GroupOffsets,
    ) -> Result<usize, Failure> {
        let copies = match self.plan(all, topics).and_then(|copies| self.copy(all, copies)) {
            Err(Failure::Client(error)) => return Err(self.fatal("the records", &error)),
            copies => copies?,
        };
        let mut cut_tables = Vec::new();
        let mut total = 0;
        for (done, (topic, mut copy)) in copies.into_iter().enumerate() {
            self.check_signal()?;
            self.progress.show(format_args!("Writing topic {} of {}", done + 1, topics.len()));
            copy.finish(&mut self.files)?;
            for PartitionCopy { plan, .. } in &copy.partitions {
                warn_of_open_transaction(&plan.name, plan.log, self.err);
            }
            if let Some((_, error)) = copy.failure.take() {
                self.unless_refused(&format!("the records of {topic}"), error)?;
            } else if copy.skips_records(&|_| Some(0)) {
                cut_tables.extend(all.compacted.get(&topic).cloned());
                self.warn_of_unread(&topic, &copy, groups);
            }
            let secrets: usize = copy.partitions.iter().map(|it| it.secrets).sum();
            if secrets > 0 {
                self.warn(&format!(
                    "{secrets} records of {topic} are left out: they are settings or errors of Kafka \
                     Connect, which can have passwords"
                ));
            }
            total += copy.partitions.iter().map(|it| it.records).sum::<usize>();
        }
        if !cut_tables.is_empty() {
            self.warn(&format!(
                "compacted topics lack their older keys, unless --all-records-of names them: {}",
                listed(&cut_tables)
            ));
        }
        Ok(total)
    }

    /// Looks up the offsets of all topics together.
    fn plan(
        &mut self,
        all: &Topics,
        topics: &SortedMap<String, Extent>,
    ) -> Result<Copies, Failure> {
        let partitions = |topic: &String| {
            let first = TopicPartition::new(topic.as_str(), 0);
            (0..)
                .take(all.partitions[topic])
                .map(move |partition| TopicPartition { partition, ..first.clone() })
        };
        let names: SortedSet<_> = topics.keys().flat_map(partitions).collect();
        let logs = log_offsets(&mut self.client, &names, true)?;
        let mut times = Offsets::new();
        for (name, log) in &logs {
            if let (Extent::Since(millis), Ok(_)) = (topics[&*name.topic], log) {
                times.insert(name.clone(), millis);
            }
        }
        let by_time = list_offsets(&mut self.client, &times)?;
        let file_names = FileNames::new(&mut topics.keys());
        let mut copies = Copies::new();
        for (topic, extent) in topics {
            let path = format!("{RECORDS}/{}.jsonl", file_names.encoded(topic));
            let mut copy = TopicCopy { path, ..TopicCopy::default() };
            let planned = partitions(topic).map(|name| {
                let plan = PartitionPlan::new(name, *extent, &logs, &by_time);
                plan.map(|plan| PartitionCopy { plan, records: 0, secrets: 0 })
            });
            match planned.collect() {
                Ok(partitions) => copy.partitions = partitions,
                Err(error) => copy.fail(0, error),
            }
            copy.partitions.shrink_to_fit();
            copies.insert(topic.clone(), copy);
        }
        Ok(copies)
    }

    fn copy(&mut self, all: &Topics, mut copies: Copies) -> Result<Copies, Failure> {
        // Not from the user's file, which can be an application's. Retention may move a log's start meanwhile.
        let settings = FetchSettings {
            reset: Reset::Earliest,
            read_committed: true,
            ..FetchSettings::default()
        };
        let topics = copies.keys().cloned().collect();
        let mut reader = RangeReader::new(&mut self.client, topics, settings)?;
        for PartitionCopy { plan, .. } in copies.values().flat_map(|it| &it.partitions) {
            reader.add(plan.name.clone(), plan.range.clone());
        }
        self.copy_ranges(&mut reader, &mut copies)?;

        // With `--last`, markers and compaction can leave a range short of records.
        let partitions = copies.values().flat_map(TopicCopy::before_failure);
        let tails = partitions.filter_map(PartitionCopy::missing_tail).collect();
        for (name, first) in reader.find_tails(tails)? {
            let Some(copy) = copies.get_mut(&*name.topic) else { continue };
            let range = &mut copy.partitions[name.partition as usize].plan.range;
            match first {
                Ok(first) => reader.add(name, first..std::mem::replace(&mut range.start, first)),
                Err(error) => copy.fail(name.partition, error),
            }
        }
        self.copy_ranges(&mut reader, &mut copies)?;
        if reader.has_gap() {
            self.warn("the cluster deleted some records before they were read, as retention does");
        }
        reader.close(&mut self.client);
        self.drop_replaced(all, &mut copies)?;
        Ok(copies)
    }

    /// Fetches name their topic, so one that was deleted and created again can have given records of both.
    fn drop_replaced(&mut self, all: &Topics, copies: &mut Copies) -> Result<(), Failure> {
        let names = Vec::from_iter(copies.keys().map(String::as_str));
        if names.is_empty() {
            return Ok(());
        }
        for topic in self.client.retry(|client| client.metadata(Some(&names)))?.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let Some((copy, id)) = copies.get_mut(name).zip(all.ids.get(name)) else { continue };
            let is_replaced = !id.is_nil() && !topic.topic_id.is_nil() && topic.topic_id != *id;
            let is_deleted = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
            if is_replaced || (is_deleted && copy.failure.is_some()) {
                let text = "the topic was deleted meanwhile.";
                // Before the first partition, so that no line stays.
                copy.fail(-1, ClientError::refused(ErrorCode::UnknownTopicId, text));
            }
        }
        Ok(())
    }

    fn copy_ranges(
        &mut self,
        reader: &mut RangeReader,
        copies: &mut Copies,
    ) -> Result<(), Failure> {
        let mut total: usize =
            copies.values().flat_map(|it| &it.partitions).map(|it| it.records).sum();
        while let Some((name, fetched)) = reader.next()? {
            self.check_signal()?;
            let Some(copy) = copies.get_mut(&*name.topic) else { continue };
            match fetched.map_err(Failure::Client).and_then(|it| copy.append(it, &mut self.files)) {
                Ok(records) => total += records,
                Err(Failure::Client(error)) => {
                    reader.cancel(&name);
                    copy.fail(name.partition, error);
                }
                Err(other) => return Err(other),
            }
            self.progress.show(format_args!("Reading {} topics: {total} records", copies.len()));
        }
        Ok(())
    }

    fn warn_of_unread(&mut self, topic: &str, copy: &TopicCopy, groups: &GroupOffsets) {
        let behind = groups
            .iter()
            .filter(|(_, offsets)| copy.skips_records(&|name| offsets.get(name).copied()));
        let behind = Vec::from_iter(behind.map(|(group, _)| group.clone()));
        if !behind.is_empty() {
            self.warn(&format!(
                "the export of {topic} begins after records that are unread by {}",
                listed(&behind)
            ));
        }
    }
}

impl TopicCopy {
    fn is_before_failure(&self, partition: i32) -> bool {
        self.failure.as_ref().is_none_or(|(failed, _)| partition < *failed)
    }

    fn before_failure(&self) -> impl Iterator<Item = &PartitionCopy> {
        self.partitions.iter().filter(|it| self.is_before_failure(it.plan.name.partition))
    }

    fn fail(&mut self, partition: i32, error: ClientError) {
        if self.is_before_failure(partition) {
            self.failure = Some((partition, error));
        }
    }

    /// True if a reader at these offsets has records ahead that the export lacks.
    fn skips_records(&self, offset: &dyn Fn(&TopicPartition) -> Option<i64>) -> bool {
        self.partitions.iter().any(|PartitionCopy { plan, records, .. }| {
            offset(&plan.name).is_some_and(|offset| plan.skips_records_from(offset, *records))
        })
    }

    /// Returns the number of records. The file is closed again, since topics can outnumber descriptors.
    fn append(&mut self, mut fetched: Fetched, files: &mut Staging) -> Result<usize, Failure> {
        let name = &fetched.name.clone();
        let copy = &mut self.partitions[name.partition as usize];
        debug_assert_eq!(copy.plan.name, *name);
        let before = copy.records;
        let start = self.sections.last().map_or(0, |last| last.bytes.end);
        let mut section = Section {
            partition: name.partition,
            offset: fetched.position.offset,
            bytes: start..start,
        };
        let mut file: Option<StagedFile> = None;
        let mut line = Vec::new();
        let read = fetched.read(|record, _| {
            let contents = NewRecord {
                key: record.key,
                value: record.value,
                headers: record.headers.iter().collect(),
            };
            if is_of_connect(&contents) {
                copy.secrets += 1;
                return Ok(true);
            }
            line.clear();
            // Some clients write times before 1970, which count as none in Kafka.
            json_lines::append(
                name,
                record.offset.0,
                record.timestamp.0.max(-1),
                &contents,
                &mut line,
            );
            if line.len() > MAX_LINE_BYTES {
                let text = format!(
                    "offset {} of {name} exceeds {MAX_LINE_BYTES} bytes as JSON.",
                    record.offset
                );
                return Err(ClientError::refused(ErrorCode::MessageTooLarge, text).into());
            }
            let file = match &mut file {
                Some(file) => file,
                none => none.insert(files.append_to(&self.path)?),
            };
            copy.records += 1;
            section.bytes.end += line.len() as u64;
            file.write(&line).map(|()| true)
        });
        if let Some(file) = file {
            file.close()?;
            self.sections.push(section);
        }
        read.map(|()| copy.records - before)
    }

    fn finish(&mut self, files: &mut Staging) -> Result<(), Failure> {
        let has_file = !self.sections.is_empty();
        // The gap names one error, so nothing after it may look complete.
        if let Some((failed, _)) = &self.failure {
            self.partitions.retain(|it| it.plan.name.partition <= *failed);
            self.sections.retain(|it| it.partition <= *failed);
        }
        self.sections.order_by_key(|it| (it.partition, it.offset));
        let order = Vec::from_iter(self.sections.iter().map(|it| it.bytes.clone()));
        if has_file { files.rearrange(&self.path, &order) } else { Ok(()) }
    }
}

impl PartitionCopy {
    fn missing_tail(&self) -> Option<(TopicPartition, Tail)> {
        let PartitionPlan { name, log, range, count } = &self.plan;
        let missing = count.checked_sub(u32::try_from(self.records + self.secrets).ok()?)?;
        let before = log.start..range.start;
        (missing > 0 && !before.is_empty()).then(|| (name.clone(), Tail::sparse(before, missing)))
    }
}

/// True for the settings and errors of a connector or task, and for the workers' key. Their topic has no fixed name.
fn is_of_connect(record: &NewRecord<'_>) -> bool {
    let (Some(key), Some(value)) = (record.key, record.value) else { return false };
    let has = |text: &str| memchr::memmem::find(value, text.as_bytes()).is_some();
    match key {
        b"session-key" => has("\"creation-timestamp\""),
        _ if key.starts_with(b"connector-") => has("\"connector.class\""),
        _ if key.starts_with(b"status-") => has("\"worker_id\"") && has("\"trace\":\""),
        _ => key.starts_with(b"task-") && has("\"task.class\""),
    }
}
