//! Writes the records of an export, and the offsets of its groups.
//!
//! Partitions are read one after the other, so that the order of a file does not depend on timing.

use super::staging::StagedFile;
use super::topics::Topics;
use super::{Export, listed};
use crate::Failure;
use crate::client::ClientError;
use crate::client::consumer::{Consumer, FetchSettings, Reset, Source};
use crate::client::groups::committed;
use crate::client::producer::NewRecord;
use crate::folder::names::FileNames;
use crate::folder::{MAX_LINE_BYTES, OFFSETS, RECORDS};
use crate::groups::offsets_file;
use crate::protocol::ErrorCode;
use crate::records::json_lines;
use crate::records::range::{Bounds, Offsets};
use crate::types::{SortedMap, SortedSet, TopicPartition};

/// By group.
pub type GroupOffsets = SortedMap<String, Offsets>;

/// Which records of each partition are taken.
#[derive(Clone, Copy)]
pub enum Extent {
    All,
    Last(u32),
    /// Milliseconds since 1970.
    Since(i64),
}

/// The file of one topic.
struct TopicFile {
    path: String,
    /// A topic without records has none.
    file: Option<StagedFile>,
    /// The topics so far and their number, for the line of progress.
    step: (usize, usize),
    records: usize,
    secrets: usize,
}

impl Export<'_> {
    pub(super) fn offsets(&mut self, topics: &Topics) -> Result<GroupOffsets, Failure> {
        let named = &self.options.group;
        let mut all = GroupOffsets::new();
        if !self.options.groups && named.is_empty() {
            return Ok(all);
        }
        if self.options.groups && topics.hides_groups {
            self.gap("all groups", &"a partition of __consumer_offsets has no leader.");
        }
        let mut groups = self.client.groups(&[], &[])?;
        groups.retain(|it| named.is_empty() || named.iter().any(|name| **name == *it.group_id));
        for name in named.iter().filter(|name| groups.iter().all(|it| ***name != *it.group_id)) {
            self.gap(
                &format!("the group {name}"),
                &"it does not exist, or you may not describe it.",
            );
        }
        for (done, group) in groups.iter().enumerate() {
            self.check_signal()?;
            self.progress.show(format_args!("Reading group {} of {}", done + 1, groups.len()));
            let name = &*group.group_id;
            if group.group_type.eq_ignore_ascii_case("share") {
                self.warn(&format!("{name} is left out, since it is a share group"));
                continue;
            }
            match committed(&mut self.client, name) {
                Ok(found) => {
                    let exists = |it: &TopicPartition| {
                        topics
                            .partitions
                            .get(&*it.topic)
                            .is_some_and(|count| (it.partition as usize) < *count)
                    };
                    let offsets: Offsets = found
                        .into_iter()
                        .filter(|it| exists(&it.0))
                        .map(|(at, it)| (at, it.offset))
                        .collect();
                    all.extend((!offsets.is_empty()).then(|| (name.to_owned(), offsets)));
                }
                Err(error) => self.unless_refused(&format!("the offsets of {name}"), error)?,
            }
        }
        let rows = all.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(|(at, offset)| {
                [group.clone(), at.topic.to_string(), at.partition.to_string(), offset.to_string()]
            })
        });
        let mut text = Vec::new();
        offsets_file::export(rows, false, &mut text)?;
        self.files.write(OFFSETS, &text)?;
        Ok(all)
    }

    /// Returns their number.
    pub(super) fn records(
        &mut self,
        all: &Topics,
        topics: &SortedMap<String, Extent>,
        groups: &GroupOffsets,
    ) -> Result<usize, Failure> {
        // Not from the user's file, which can be an application's. Retention may move a log's start meanwhile.
        let settings = FetchSettings {
            reset: Reset::Earliest,
            read_committed: true,
            creates_topics: false,
            ..FetchSettings::default()
        };
        let mut cut_tables = Vec::new();
        let names = FileNames::new(&mut topics.keys());
        let mut kept_reader = None;
        let mut total = 0;
        for (done, (topic, extent)) in topics.iter().enumerate() {
            let mut reader = match kept_reader.take() {
                Some(reader) => reader,
                None => Consumer::new(
                    self.client.fork(),
                    Source::Matching(Box::new(|_, _| false)),
                    settings.clone(),
                    None,
                )?,
            };
            let path = format!("{RECORDS}/{}.jsonl", names.encoded(topic));
            let mut file = TopicFile {
                path,
                file: None,
                step: (done + 1, topics.len()),
                records: 0,
                secrets: 0,
            };
            let partitions = Vec::from_iter(
                (0..).take(all.partitions[topic]).map(|it| TopicPartition::new(&**topic, it)),
            );
            match self.copy_topic(&mut reader, &partitions, *extent, groups, &mut file) {
                Ok(is_cut) => {
                    cut_tables
                        .extend((is_cut && all.compacted.contains(topic)).then(|| topic.clone()));
                    kept_reader = Some(reader);
                }
                Err(Failure::Client(error)) => {
                    self.unless_refused(&format!("the records of {topic}"), error)?
                }
                Err(other) => return Err(other),
            }
            if file.secrets > 0 {
                self.warn(&format!(
                    "{} records of {topic} are left out: they are settings or errors of Kafka \
                     Connect, which can have passwords",
                    file.secrets
                ));
            }
            total += file.records;
            file.file.map(StagedFile::finish).transpose()?;
        }
        if !cut_tables.is_empty() {
            self.warn(&format!(
                "compacted topics lack their older keys, unless --all-records-of names them: {}",
                listed(&cut_tables)
            ));
        }
        Ok(total)
    }

    /// True if the topic has older records, too.
    fn copy_topic(
        &mut self,
        reader: &mut Consumer,
        partitions: &[TopicPartition],
        extent: Extent,
        groups: &GroupOffsets,
        file: &mut TopicFile,
    ) -> Result<bool, Failure> {
        // These are about one partition, such as one without a leader.
        let as_refusal = |failure| match failure {
            Failure::Told(text) => ClientError::refused(ErrorCode::OffsetNotAvailable, text).into(),
            other => other,
        };
        let bounds =
            Bounds::look_up(&mut self.client, partitions, true, self.err).map_err(as_refusal)?;
        let earliest = bounds.nearest(0);
        let starts = match extent {
            Extent::Last(count) => bounds.last_with(reader, true, count)?,
            Extent::Since(millis) => bounds.since(&mut self.client, millis).map_err(as_refusal)?,
            Extent::All => earliest.clone(),
        };
        let mut is_cut = false;
        let mut behind = SortedSet::new();
        for name in partitions {
            let before = file.records;
            self.copy_partition(reader, name, starts[name]..bounds.ends[name], file)?;
            // With fewer records than were asked for, only markers and gaps come before them.
            let is_whole =
                matches!(extent, Extent::Last(count) if file.records - before < count as usize);
            let is_behind = |offset: &i64| !is_whole && earliest[name].max(*offset) < starts[name];
            is_cut |= is_behind(&0);
            behind.extend(
                groups
                    .iter()
                    .filter(|it| it.1.get(name).is_some_and(is_behind))
                    .map(|it| it.0.clone()),
            );
        }
        if let (Some(name), false) = (partitions.first(), behind.is_empty()) {
            self.warn(&format!(
                "the export of {} begins after records that are unread by {}",
                name.topic,
                listed(&Vec::from_iter(behind))
            ));
        }
        Ok(is_cut)
    }

    fn copy_partition(
        &mut self,
        reader: &mut Consumer,
        name: &TopicPartition,
        mut rest: std::ops::Range<i64>,
        to: &mut TopicFile,
    ) -> Result<(), Failure> {
        let mut line = Vec::new();
        loop {
            self.check_signal()?;
            self.progress.show(format_args!(
                "Reading topic {} of {}: {} records",
                to.step.0, to.step.1, to.records
            ));
            if rest.is_empty() {
                return Ok(());
            }
            let mut fetched = reader.fetch_at(name, rest.start, true)?;
            if fetched.position.offset < rest.start {
                return Err(ClientError::refused(
                    ErrorCode::OffsetOutOfRange,
                    format!("{name} has lost its end meanwhile."),
                )
                .into());
            }
            fetched.stop_at(rest.end);
            fetched.read(|record, _| {
                let contents = NewRecord {
                    key: record.key,
                    value: record.value,
                    headers: record.headers.iter().collect(),
                };
                if is_of_connect(&contents) {
                    to.secrets += 1;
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
                let file = match &mut to.file {
                    Some(file) => file,
                    none => none.insert(self.files.create(&to.path)?),
                };
                to.records += 1;
                file.write(&line).map(|()| true)
            })?;
            rest.start = fetched.end.offset;
        }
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
