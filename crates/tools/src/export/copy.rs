//! Writes the exported records of one topic to its file.
//!
//! Lines are appended as they arrive. At the end, the file is sorted by partition and offset, so that its
//! contents do not depend on timing.

use std::ops::Range;

use ottla_client::ClientError;
use ottla_client::consumer::TailSearch;
use ottla_client::fetch::Fetched;
use ottla_client::producer::NewRecord;
use ottla_formats::folder::MAX_LINE_BYTES;
use ottla_formats::json_lines;
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use super::losses::CompactionWatch;
use super::plan::PartitionPlan;
use super::schema_ids::TopicSchemaIds;
use super::staging::{StagedFile, Staging};
use crate::Failure;

/// This map holds the copy of each exported topic, by the topic's name.
pub type Copies = SortedMap<String, TopicCopy>;

/// A `TopicCopy` tracks what an export has written of one topic.
#[derive(Default)]
pub struct TopicCopy {
    path: String,
    /// The partitions are in the order of their numbers. The list is empty if planning has failed.
    pub partitions: Vec<PartitionCopy>,
    /// The sections are in the order in which they were written. Without any, the topic has no file.
    sections: Vec<Section>,
    /// This is the lowest partition that has failed, and its error. The file ends with that partition.
    pub failure: Option<(i32, ClientError)>,
    /// This is true if records that a Kafka Streams application needs were removed before they were read.
    pub has_lost_state: bool,
    /// These are the schema ids that the written records seem to use.
    pub schema_ids: TopicSchemaIds,
}

/// A `PartitionCopy` tracks what an export has written of one partition.
pub struct PartitionCopy {
    /// The plan says which offsets the export takes.
    pub plan: PartitionPlan,
    /// This many records have been written.
    pub records: usize,
    /// This many records of Kafka Connect were left out, because they can contain passwords.
    pub connect_records: usize,
    /// The watch tells whether compaction during the export can have hidden keys.
    pub compaction: CompactionWatch,
}

/// A `Section` is the part of the file that one response supplied for one partition.
struct Section {
    partition: i32,
    offset: i64,
    bytes: Range<u64>,
}

impl TopicCopy {
    /// Creates an empty copy, whose records will go to `path` within the folder.
    pub fn new(path: String) -> Self {
        Self { path, ..Self::default() }
    }

    /// Drops all records, so that [`Self::finish`] removes the file. A failure is still reported.
    pub fn discard(&mut self) {
        self.partitions.clear();
        self.schema_ids = TopicSchemaIds::default();
    }

    fn is_before_failure(&self, partition: i32) -> bool {
        self.failure.as_ref().is_none_or(|(failed, _)| partition < *failed)
    }

    /// Returns the partitions below the lowest one that has failed, or all if none has.
    pub fn partitions_before_failure(&self) -> impl Iterator<Item = &PartitionCopy> {
        self.partitions.iter().filter(|copy| self.is_before_failure(copy.plan.name.partition))
    }

    /// Records that a partition cannot be read, unless a lower partition has failed already.
    pub fn fail(&mut self, partition: i32, error: ClientError) {
        if self.is_before_failure(partition) {
            self.failure = Some((partition, error));
        }
    }

    /// Returns true if a consumer that starts at these offsets would read records that the export
    /// leaves out.
    pub fn skips_records(&self, offset: &dyn Fn(&TopicPartition) -> Option<i64>) -> bool {
        self.partitions.iter().any(|PartitionCopy { plan, records, .. }| {
            offset(&plan.name).is_some_and(|offset| plan.skips_records_from(offset, *records))
        })
    }

    /// Appends the fetched records to the file, and returns how many it wrote. It closes the file again,
    /// because an export can have more topics than the process has file descriptors.
    pub fn append(&mut self, mut fetched: Fetched, files: &mut Staging) -> Result<usize, Failure> {
        let name = &fetched.name.clone();
        let copy = &mut self.partitions[name.partition as usize];
        debug_assert_eq!(copy.plan.name, *name);
        copy.compaction.note_response(&fetched, copy.plan.range.end);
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
            if !copy.plan.includes(record.offset.0) {
                return Ok(true);
            }
            if copy.plan.since.is_some_and(|since| record.timestamp.0 < since) {
                copy.plan.last_too_old = copy.plan.last_too_old.max(Some(record.offset.0));
                return Ok(true);
            }
            if let Some(key) = record.key
                && record.offset.0 < copy.plan.range.end
            {
                copy.compaction.note_key(key);
            }
            let contents = NewRecord {
                key: record.key,
                value: record.value,
                headers: record.headers.iter().collect(),
            };
            if may_hold_connect_secrets(&contents) {
                copy.connect_records += 1;
                return Ok(true);
            }
            self.schema_ids.add(&contents);
            line.clear();
            // Some clients write timestamps before 1970. Kafka treats them as missing, which is -1.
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
            files.note_growth(&self.path, &section.bytes)?;
            self.sections.push(section);
        }
        read.map(|()| copy.records - before)
    }

    /// Sorts the file by partition and offset, and removes the partitions after one that has failed.
    pub fn finish(&mut self, files: &mut Staging) -> Result<(), Failure> {
        let has_file = !self.sections.is_empty();
        // Only the first error is reported, so later partitions must not look complete.
        if let Some((failed, _)) = &self.failure {
            self.partitions.retain(|copy| copy.plan.name.partition <= *failed);
        }
        self.sections.retain(|section| (section.partition as usize) < self.partitions.len());
        self.sections.order_by_key(|section| (section.partition, section.offset));
        let order = Vec::from_iter(self.sections.iter().map(|section| section.bytes.clone()));
        if has_file { files.rearrange(&self.path, &order) } else { Ok(()) }
    }
}

impl PartitionCopy {
    /// Creates the copy of a partition of which nothing has been read yet.
    pub fn new(plan: PartitionPlan) -> Self {
        Self { plan, records: 0, connect_records: 0, compaction: CompactionWatch::default() }
    }

    /// Returns a search for older records if the planned range had fewer than `--last` asks for.
    pub fn missing_tail(&self) -> Option<(TopicPartition, TailSearch)> {
        let PartitionPlan { name, log, range, count, .. } = &self.plan;
        let found = u32::try_from(self.records + self.connect_records).unwrap_or(u32::MAX);
        let older_offsets = log.start..range.start;
        if found >= *count || older_offsets.is_empty() {
            return None;
        }
        Some((name.clone(), TailSearch::sparse(older_offsets, count - found)))
    }
}

/// Returns true for the records in which Kafka Connect keeps the config or the error of a connector or
/// task, or its workers' session key. They are recognized by content, since their topics can have any name.
fn may_hold_connect_secrets(record: &NewRecord<'_>) -> bool {
    let (Some(key), Some(value)) = (record.key, record.value) else { return false };
    let has = |text: &str| memchr::memmem::find(value, text.as_bytes()).is_some();
    match key {
        b"session-key" => has("\"creation-timestamp\""),
        _ if key.starts_with(b"connector-") => has("\"connector.class\""),
        _ if key.starts_with(b"status-") => has("\"worker_id\"") && has("\"trace\":\""),
        _ => key.starts_with(b"task-") && has("\"task.class\""),
    }
}
