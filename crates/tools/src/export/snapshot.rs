//! Takes a snapshot of the groups' committed offsets and the partitions' end offsets, before any record
//! is read.
//!
//! Kafka has no request that returns both at once. So the export samples them repeatedly, until two
//! consecutive samples agree.

use std::time::Duration;

use ottla_client::consumer::OpenTransactions;
use ottla_client::leaders::Results;
use ottla_client::offsets::LogOffsets;
use ottla_client::sample::Sample;
use ottla_formats::folder::offset_metadata::OffsetMetadata;
use ottla_types::{SortedSet, TopicPartition};

use super::applications::{self, Applications, begins_with_id, is_stream_time};
use super::offsets::{GroupOffsets, Groups};
use super::records::Extents;
use super::topics::Topics;
use super::{Export, listed};
use crate::Failure;

/// The number of samples after which the export accepts that ordinary groups are still committing. In a
/// large cluster some group always is, and the only harm is that it reads a few records again on the copy.
const USUAL_TRIES: usize = 8;
/// The number of samples to take while a Kafka Streams application is committing. It is high because
/// each thread of an application commits ten times a second.
const MAX_TRIES: usize = 100;
/// The time after which sampling ends in any case.
const MAX_TIME: Duration = Duration::from_secs(8);
/// The shortest time between two samples. A user who may not list transactions cannot see a commit that
/// has reached only some of its partitions, so such a commit must have time to finish.
const MIN_INTERVAL: Duration = Duration::from_millis(25);

/// The offsets that an export is based on. Records that arrive after the snapshot are not exported.
pub struct OffsetSnapshot {
    /// The start and end offsets of each partition whose records are exported.
    pub logs: Results<LogOffsets>,
    /// The transactions that were open at the start, and have not ended in time.
    pub transactions: OpenTransactions,
    /// The committed offsets of the exported groups.
    pub offsets: GroupOffsets,
    /// The metadata that Kafka Streams has committed with its offsets. The metadata of other clients is
    /// dropped, because it holds host names, or offsets that are different in the copy.
    pub metadata: Vec<OffsetMetadata>,
    /// The Kafka Streams applications whose group and state topics are all selected.
    pub applications: Applications,
    /// The groups that committed during every sample. Their offsets may be behind the output they wrote.
    pub busy_groups: Vec<String>,
}

/// What has changed between two samples. The fields are compared in order, and smaller is better.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Changes {
    /// The number of Kafka Streams applications that were committing.
    applications: usize,
    /// The number of groups that were committing, including those applications.
    groups: usize,
    /// The number of partitions in which a transaction has ended. They may hold the output of a group.
    outputs: usize,
    /// The names of the groups that were committing.
    names: Vec<String>,
}

impl Export<'_> {
    /// Takes the snapshot. If only a part of an application's state is selected, this also removes its
    /// state topics from `extents`.
    pub(super) fn take_snapshot(
        &mut self,
        topics: &Topics,
        extents: &mut Extents,
    ) -> Result<OffsetSnapshot, Failure> {
        let groups = self.groups(topics, extents)?;
        let mut sample =
            self.sample(topics, extents, groups.taken.iter().chain(&groups.state_owners))?;
        let all = applications::find(topics.ids.keys(), &groups_of_streams(&groups, &sample));
        sample.groups.retain(|name, _| groups.taken.contains(name));
        let applications = self.choose_applications(all, topics, extents, &mut sample);
        sample.logs.retain(|name, _| extents.contains_key(&*name.topic));
        let transactions = OpenTransactions::wait(&mut self.client, &mut sample.logs, i64::MAX)
            .map_err(|error| self.fatal("the records", &error))?;
        let (sample, changes) = self.sample_until_stable(sample, &applications, topics, extents)?;

        let mut offsets = GroupOffsets::new();
        let mut metadata = Vec::new();
        for (name, group) in sample.groups {
            match group {
                Ok(mut group) => {
                    group.offsets.retain(|partition, _| topics.has(partition));
                    group
                        .metadata
                        .retain(|at, it| group.offsets.contains_key(at) && is_stream_time(it));
                    metadata.extend(group.metadata.iter().map(|(at, text)| OffsetMetadata {
                        group: name.clone(),
                        topic: at.topic.to_string(),
                        partition: at.partition,
                        metadata: text.to_string(),
                    }));
                    if !group.offsets.is_empty() {
                        offsets.insert(name, group.offsets);
                    } else if self.selection.group.contains(&name) {
                        let what = format!("the offsets of {name}");
                        self.gap(&what, &"it has none for the exported topics.");
                    }
                }
                Err(error) => self.unless_refused(&format!("the offsets of {name}"), error)?,
            }
        }
        Ok(OffsetSnapshot {
            logs: sample.logs,
            transactions,
            offsets,
            metadata,
            applications,
            busy_groups: changes.names,
        })
    }

    /// Asks the cluster once for the offsets of the selected partitions and of these groups.
    fn sample<'g>(
        &mut self,
        topics: &Topics,
        extents: &Extents,
        groups: impl Iterator<Item = &'g String>,
    ) -> Result<Sample, Failure> {
        let names: SortedSet<_> = extents.keys().flat_map(|it| topics.partitions_of(it)).collect();
        let groups = Vec::from_iter(groups.map(String::as_str));
        self.progress.show(format_args!("Reading the offsets of {} groups", groups.len()));
        Sample::take(&mut self.client, &names, &groups)
            .map_err(|error| self.fatal("the records", &error))
    }

    /// Samples until two consecutive samples agree. If they never do, this returns the sample with the
    /// fewest changes.
    fn sample_until_stable(
        &mut self,
        mut earlier: Sample,
        applications: &Applications,
        topics: &Topics,
        extents: &Extents,
    ) -> Result<(Sample, Changes), Failure> {
        // Without records or without groups, there is nothing that must fit together.
        if earlier.logs.is_empty() || earlier.groups.is_empty() {
            return Ok((earlier, Changes::default()));
        }
        let clock = self.client.clock().clone();
        let begun = clock.monotonic();
        let mut sent = begun;
        let mut best: Option<(Sample, Changes)> = None;
        for tries in 1.. {
            self.check_signal()?;
            self.client.pause((sent + MIN_INTERVAL).saturating_sub(clock.monotonic()));
            sent = clock.monotonic();
            let later = match earlier.repeat(&mut self.client) {
                Some(later) => later,
                None => self.sample(topics, extents, earlier.groups.keys())?,
            };
            let changes = Changes::between(&earlier, &later, applications, extents);
            if best.as_ref().is_none_or(|(_, least)| changes < *least) {
                // Combine the earlier committed offsets with the later end offsets. A group that has
                // committed in between then reads some records again, but skips none.
                best = Some((Sample { logs: later.logs.clone(), ..earlier }, changes));
            }
            earlier = later;
            let is_late = clock.monotonic() > begun + MAX_TIME;
            let is_enough = |(_, least): &mut (Sample, Changes)| {
                let limit = if least.applications > 0 { MAX_TRIES } else { USUAL_TRIES };
                *least == Changes::default() || tries >= limit || is_late
            };
            if let Some(best) = best.take_if(is_enough) {
                return Ok(best);
            }
        }
        unreachable!("the tries have a limit")
    }

    /// Reports the exported groups whose offsets may be older than the exported records. For an application
    /// with state that is a gap, because it would count input twice.
    pub(super) fn report_busy_groups(&mut self, snapshot: &OffsetSnapshot) {
        let mut names = snapshot.busy_groups.clone();
        names.retain(|name| snapshot.offsets.contains_key(name));
        let (applications, others): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| snapshot.applications.contains_key(name));
        if !applications.is_empty() {
            self.add_gap(&format!(
                "These applications were committing at each try, so their state may not match their \
                 offsets: {}. Export again, or stop them during the export.",
                listed(&applications)
            ));
        }
        if !others.is_empty() {
            self.tell(&format!(
                "These groups kept committing, so the export has their offsets from just before it \
                 read the records: {}.",
                listed(&others)
            ));
        }
    }
}

/// Returns the groups that belong to Kafka Streams, judged by their type or by their offset metadata.
fn groups_of_streams<'s>(groups: &Groups, sample: &'s Sample) -> Vec<&'s str> {
    let known = sample.groups.iter().filter(|(name, group)| {
        let mut metadata = group.iter().flat_map(|it| it.metadata.values());
        groups.of_streams_type.contains(*name) || metadata.any(|it| is_stream_time(it))
    });
    known.map(|(name, _)| name.as_str()).collect()
}

impl Changes {
    fn between(
        earlier: &Sample,
        later: &Sample,
        applications: &Applications,
        extents: &Extents,
    ) -> Self {
        let mut changes = Self::default();
        let mut grown = SortedSet::new();
        for (name, before) in &earlier.logs {
            let (Ok(before), Some(Ok(after))) = (before, later.logs.get(name)) else { continue };
            if before.end != after.end {
                grown.insert(&*name.topic);
                let has_open_transaction = |log: &LogOffsets| log.end < log.high_watermark;
                if has_open_transaction(before) || has_open_transaction(after) {
                    changes.outputs += 1;
                }
            }
        }
        for (name, before) in &earlier.groups {
            let (Ok(before), Some(Ok(after))) = (before, later.groups.get(name)) else { continue };
            let is_copied = |partition: &TopicPartition| extents.contains_key(&*partition.topic);
            let state = applications.get(name);
            if state.is_none() && !after.offsets.keys().any(is_copied) {
                continue;
            }
            let is_writing = state.is_some_and(|topics| {
                topics.iter().any(|topic| grown.contains(topic.as_str()))
                    || later.committing.iter().any(|id| begins_with_id(id, name))
            });
            if is_writing || after.is_pending || before.offsets != after.offsets {
                if state.is_some() {
                    changes.applications += 1;
                }
                changes.groups += 1;
                changes.names.push(name.clone());
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::sample::GroupSample;

    use super::super::plan::Extent;
    use super::*;

    fn sample(input_end: i64, state_end: i64, offset: i64) -> Sample {
        let log = |topic, end| {
            (TopicPartition::new(topic, 0), Ok(LogOffsets { start: 0, end, high_watermark: end }))
        };
        let offsets = [(TopicPartition::new("in", 0), offset)].into_iter().collect();
        let group = GroupSample { offsets, ..GroupSample::default() };
        Sample {
            logs: [log("in", input_end), log("app-changelog", state_end)].into_iter().collect(),
            groups: [("app".to_owned(), Ok(group))].into_iter().collect(),
            committing: Vec::new(),
        }
    }

    #[test]
    fn each_part_of_a_commit_unsettles_an_application_and_new_input_does_not() {
        let extents = ["in", "app-changelog"].map(|it| (it.to_owned(), Extent::All));
        let extents: Extents = extents.into_iter().collect();
        let applications = applications::find(extents.keys(), &["app"]);
        let moved = |later: Sample| {
            Changes::between(&sample(10, 5, 7), &later, &applications, &extents).applications
        };
        let committing = |id: &str| Sample { committing: vec![id.into()], ..sample(10, 5, 7) };
        let mut pending = sample(10, 5, 7);
        pending.groups.values_mut().flatten().for_each(|group| group.is_pending = true);
        assert_eq!([sample(20, 5, 7), committing("apple-1")].map(moved), [0; 2]);
        assert_eq!(
            [sample(10, 6, 7), sample(10, 5, 8), committing("app-1"), pending].map(moved),
            [1; 4]
        );
    }
}
