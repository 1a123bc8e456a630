//! Copies the records of an export's plan. All partitions are read together.

use ottla_client::ClientError;
use ottla_client::consumer::{FetchSettings, RangeReader, Reset};
use ottla_client::offsets::list_offsets;
use ottla_formats::folder::RECORDS;
use ottla_formats::folder::names::FileNames;
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet};

use super::copy::{Copies, PartitionCopy, TopicCopy};
use super::late::{self, LateRecords};
use super::offsets::GroupOffsets;
use super::plan::{Extent, PartitionPlan};
use super::snapshot::OffsetSnapshot;
use super::topics::Topics;
use super::{Export, listed};
use crate::Failure;
use crate::records::range::Offsets;

/// The responses of one round trip have at most this size together, and one partition may use all of it.
/// Their buffers take up to three times as much, and the export is meant to stay below 100 MB of memory.
const MAX_FETCH_BYTES: usize = 30 << 20;
/// Each partition of the export needs memory too, so it reduces that size by this much.
const FETCH_BYTES_LOST_PER_PARTITION: usize = 512;
/// The size is never reduced below this one.
const MIN_FETCH_BYTES: usize = 8 << 20;

/// The topics of which any records are wanted.
pub type Extents = SortedMap<String, Extent>;

impl Export<'_> {
    /// Returns their number.
    pub(super) fn records(
        &mut self,
        all: &Topics,
        topics: &Extents,
        moment: &mut OffsetSnapshot,
        has_registry: bool,
    ) -> Result<usize, Failure> {
        let copies = self.plan(all, topics, moment);
        let mut copies = match copies.and_then(|copies| self.copy(all, topics, moment, copies)) {
            Err(Failure::Client(error)) => return Err(self.fatal("the records", &error)),
            copies => copies?,
        };
        self.drop_partial_state(moment, &mut copies);
        self.report_hidden_records(moment, &copies)?;
        let groups = &moment.offsets;
        let mut without_schemas = Vec::new();
        let mut cut_tables = Vec::new();
        let mut total = 0;
        for (done, (topic, mut copy)) in copies.into_iter().enumerate() {
            self.check_signal()?;
            self.progress.show(format_args!("Writing topic {} of {}", done + 1, topics.len()));
            copy.finish(&mut self.files)?;
            if has_registry {
                self.schema_ids.push((topic.clone(), std::mem::take(&mut copy.schema_ids)));
            } else if copy.schema_ids.seem_real(&topic, all.has_registry) {
                without_schemas.push(topic.clone());
            }
            if let Some((_, error)) = copy.failure.take() {
                self.unless_refused(&format!("the records of {topic}"), error)?;
            } else if copy.skips_records(&|_| Some(0)) {
                cut_tables.extend(all.compacted.get(&topic).cloned());
                self.tell_of_unread(&topic, &copy, groups);
            }
            let connect_records: usize = copy.partitions.iter().map(|it| it.connect_records).sum();
            if connect_records > 0 {
                self.tell(&format!(
                    "{connect_records} records of {topic} are left out: they are settings or errors of Kafka \
                     Connect, which can have passwords."
                ));
            }
            total += copy.partitions.iter().map(|it| it.records).sum::<usize>();
        }
        if !cut_tables.is_empty() {
            self.tell(&format!(
                "Compacted topics lack their older keys, unless --all-records-of names them: {}.",
                listed(&cut_tables)
            ));
        }
        if !without_schemas.is_empty() && !self.selection.no_schemas {
            self.add_gap(&format!(
                "The records of {} have schema ids, but the export has no schemas. Add \
                 --schema-registry URL, or --no-schemas if you do not need them.",
                listed(&without_schemas)
            ));
        }
        Ok(total)
    }

    fn plan(
        &mut self,
        all: &Topics,
        topics: &Extents,
        moment: &OffsetSnapshot,
    ) -> Result<Copies, Failure> {
        let logs = &moment.logs;
        let mut times = Offsets::new();
        for (name, log) in logs {
            if let (Extent::Since(millis), Ok(_)) = (topics[&*name.topic], log) {
                times.insert(name.clone(), millis);
            }
        }
        let by_time = list_offsets(&mut self.client, &times)?;
        let file_names = FileNames::new(&mut topics.keys());
        let mut copies = Copies::new();
        for (topic, extent) in topics {
            let path = format!("{RECORDS}/{}.jsonl", file_names.encoded(topic));
            let mut copy = TopicCopy::new(path);
            let planned = all.partitions_of(topic).map(|name| {
                let plan = PartitionPlan::new(name, *extent, logs, &by_time);
                plan.map(PartitionCopy::new)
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

    fn copy(
        &mut self,
        all: &Topics,
        extents: &Extents,
        moment: &OffsetSnapshot,
        mut copies: Copies,
    ) -> Result<Copies, Failure> {
        let fetch_bytes = fetch_bytes(&copies);
        // Not from the user's file, which can be an application's. Retention may move a log's start meanwhile.
        let settings = FetchSettings {
            reset: Reset::Earliest,
            read_committed: true,
            max_bytes: fetch_bytes,
            partition_max_bytes: fetch_bytes,
            ..FetchSettings::default()
        };
        let topics = copies.keys().cloned().collect();
        let mut reader = RangeReader::new(&mut self.client, topics, settings)?;
        let state = moment.applications.values().flatten().collect::<SortedSet<_>>();
        for (_, copy) in copies.iter_mut().filter(|(topic, _)| state.contains(topic)) {
            for partition in &mut copy.partitions {
                partition.compaction.has_fixed_end = true;
            }
        }
        if !moment.applications.is_empty() {
            self.copy_late(&mut reader, extents, &mut copies)?;
        }
        // State first: an application deletes the repartitioned records that it has read.
        let (first, others): (Vec<_>, Vec<_>) = copies.iter().partition(|it| state.contains(it.0));
        for PartitionCopy { plan, .. } in
            first.iter().chain(&others).flat_map(|it| &it.1.partitions)
        {
            reader.add(plan.name.clone(), plan.range.clone());
        }
        self.copy_ranges(&mut reader, &mut copies)?;

        // With `--last`, markers and compaction can leave a range short of records.
        let partitions = copies.values().flat_map(TopicCopy::partitions_before_failure);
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
        let losses = self.catch_up_with_compaction(&mut reader, &mut copies)?;
        reader.close(&mut self.client);
        self.report_losses(losses, moment, &mut copies);
        self.drop_replaced(all, &mut copies)?;
        Ok(copies)
    }

    /// Reads what is behind open transactions twice: for the markers, and for the records that they commit.
    fn copy_late(
        &mut self,
        reader: &mut RangeReader,
        extents: &Extents,
        copies: &mut Copies,
    ) -> Result<(), Failure> {
        reader.set_read_committed(false);
        let mut found = SortedMap::new();
        for PartitionCopy { plan, .. } in copies.values().flat_map(|it| &it.partitions) {
            if (1..=late::MAX_OFFSETS).contains(&(plan.log.high_watermark - plan.log.end)) {
                reader.add(plan.name.clone(), plan.log.end..plan.log.high_watermark);
                found.insert(plan.name.clone(), LateRecords::default());
            }
        }
        while let Some((name, fetched)) = reader.next()? {
            match (fetched, found.get_mut(&name)) {
                (Ok(fetched), Some(late)) => late.add(&fetched),
                _ => _ = found.remove(&name),
            }
        }
        for (name, late) in found {
            let Some(copy) = copies.get_mut(&*name.topic) else { continue };
            let PartitionCopy { plan, compaction, .. } =
                &mut copy.partitions[name.partition as usize];
            plan.add_late(late.finish(), extents[&*name.topic]);
            // Reading on from the planned end would write the late records a second time.
            compaction.has_fixed_end |= plan.late_range().is_some();
            reader.add(name, plan.late_range().unwrap_or_default());
        }
        self.copy_ranges(reader, copies)?;
        reader.set_read_committed(true);
        Ok(())
    }

    /// Reports the committed records behind open transactions, where the export has not copied them.
    fn report_hidden_records(
        &mut self,
        moment: &OffsetSnapshot,
        copies: &Copies,
    ) -> Result<(), Failure> {
        let partitions = copies.values().flat_map(TopicCopy::partitions_before_failure);
        let plans = partitions.map(|it| &it.plan).filter(|plan| plan.late.is_none());
        let readings = plans.map(|plan| (plan.name.clone(), plan.log, plan.range.start)).collect();
        let gaps = moment.transactions.gaps(&mut self.client, readings, &|_| true);
        for (name, text) in gaps.map_err(|error| self.fatal("the records", &error))? {
            self.gap(&format!("all records of {}", name.topic), &text);
        }
        Ok(())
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

    /// Writes the records of all ranges that the reader has been given.
    pub(super) fn copy_ranges(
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

    fn tell_of_unread(&mut self, topic: &str, copy: &TopicCopy, groups: &GroupOffsets) {
        let behind = groups
            .iter()
            .filter(|(_, offsets)| copy.skips_records(&|name| offsets.get(name).copied()));
        let behind = Vec::from_iter(behind.map(|(group, _)| group.clone()));
        if !behind.is_empty() {
            self.tell(&format!(
                "The export of {topic} begins after records that are unread by {}.",
                listed(&behind)
            ));
        }
    }
}

fn fetch_bytes(copies: &Copies) -> i32 {
    let partitions: usize = copies.values().map(|copy| copy.partitions.len()).sum();
    let bytes = MAX_FETCH_BYTES.saturating_sub(partitions * FETCH_BYTES_LOST_PER_PARTITION);
    i32::try_from(bytes.max(MIN_FETCH_BYTES)).unwrap_or(i32::MAX)
}
