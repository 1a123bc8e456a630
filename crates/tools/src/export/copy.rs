//! The records of one topic on their way into its file.
//!
//! Lines are appended as they arrive. The file is then put in the order of partitions and offsets, which
//! timing cannot change.

use std::ops::Range;

use ottla_client::ClientError;
use ottla_client::consumer::Tail;
use ottla_client::fetch::Fetched;
use ottla_client::producer::NewRecord;
use ottla_formats::folder::MAX_LINE_BYTES;
use ottla_formats::json_lines;
use ottla_formats::schemas::Part;
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use super::plan::PartitionPlan;
use super::staging::{StagedFile, Staging};
use crate::Failure;

/// By topic.
pub type Copies = SortedMap<String, TopicCopy>;

#[derive(Default)]
pub struct TopicCopy {
    path: String,
    /// By index; empty if the topic has no plan.
    pub partitions: Vec<PartitionCopy>,
    /// In the order of the file. A topic without records has no file.
    sections: Vec<Section>,
    /// The first partition that has failed, with which the file ends.
    pub failure: Option<(i32, ClientError)>,
    /// Records that its application needs were deleted before they were read.
    pub has_lost_state: bool,
    pub has_schema_ids: bool,
}

pub struct PartitionCopy {
    pub plan: PartitionPlan,
    pub records: usize,
    pub secrets: usize,
}

/// The lines from one response for one partition.
struct Section {
    partition: i32,
    offset: i64,
    bytes: Range<u64>,
}

impl TopicCopy {
    pub fn new(path: String) -> Self {
        Self { path, ..Self::default() }
    }

    /// Its file is then removed. A failure is still told.
    pub fn discard(&mut self) {
        self.partitions.clear();
        self.has_schema_ids = false;
    }

    fn is_before_failure(&self, partition: i32) -> bool {
        self.failure.as_ref().is_none_or(|(failed, _)| partition < *failed)
    }

    pub fn before_failure(&self) -> impl Iterator<Item = &PartitionCopy> {
        self.partitions.iter().filter(|it| self.is_before_failure(it.plan.name.partition))
    }

    pub fn fail(&mut self, partition: i32, error: ClientError) {
        if self.is_before_failure(partition) {
            self.failure = Some((partition, error));
        }
    }

    /// True if a reader at these offsets has records ahead that the export lacks.
    pub fn skips_records(&self, offset: &dyn Fn(&TopicPartition) -> Option<i64>) -> bool {
        self.partitions.iter().any(|PartitionCopy { plan, records, .. }| {
            offset(&plan.name).is_some_and(|offset| plan.skips_records_from(offset, *records))
        })
    }

    /// Returns the number of records. The file is closed again, since topics can outnumber descriptors.
    pub fn append(&mut self, mut fetched: Fetched, files: &mut Staging) -> Result<usize, Failure> {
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
            if !copy.plan.includes(record.offset.0) {
                return Ok(true);
            }
            let contents = NewRecord {
                key: record.key,
                value: record.value,
                headers: record.headers.iter().collect(),
            };
            if is_of_connect(&contents) {
                copy.secrets += 1;
                return Ok(true);
            }
            // Numbers of eight bytes can look like an id, too.
            self.has_schema_ids = self.has_schema_ids
                || record.value.is_some_and(|it| it.len() != 8)
                    && Part::Value.split(&contents).is_some();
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

    pub fn finish(&mut self, files: &mut Staging) -> Result<(), Failure> {
        let has_file = !self.sections.is_empty();
        // The gap names one error, so nothing after it may look complete.
        if let Some((failed, _)) = &self.failure {
            self.partitions.retain(|it| it.plan.name.partition <= *failed);
        }
        self.sections.retain(|it| (it.partition as usize) < self.partitions.len());
        self.sections.order_by_key(|it| (it.partition, it.offset));
        let order = Vec::from_iter(self.sections.iter().map(|it| it.bytes.clone()));
        if has_file { files.rearrange(&self.path, &order) } else { Ok(()) }
    }
}

impl PartitionCopy {
    pub fn missing_tail(&self) -> Option<(TopicPartition, Tail)> {
        let PartitionPlan { name, log, range, count, .. } = &self.plan;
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
