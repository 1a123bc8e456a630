//! Reads the chosen records of a copy from all partitions, merged by their timestamps if that is needed.
//!
//! A merge must know the next record of every partition. So a partition that is ahead is paused, and the
//! memory grows with the number of partitions, but not with the number of records.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use ottla_client::ClientError;
use ottla_client::consumer::{CatchUp, FetchSettings, Losses, RangeReader, Reset};
use ottla_client::fetch::Fetched;
use ottla_types::TopicPartition;

use super::buffer::{CopiedRecord, RecordBuffer};
use super::{CopySource, Observer, Ranges};
use crate::write::RecordPlace;

/// A merge asks for about this many bytes of all partitions together, and at least the minimum of each.
const MERGE_BYTES: i32 = 16 << 20;
const MIN_PARTITION_BYTES: i32 = 64 << 10;
/// At most about this much of one response is kept decompressed.
const UNPACKED_BYTES: usize = 4 << 20;

/// The state of one partition of the source.
struct Lane {
    name: TopicPartition,
    /// These offsets have not been unpacked yet.
    unread: Range<i64>,
    responses: VecDeque<Fetched>,
    /// These records have passed the filter. Those from `next` on have not been taken.
    records: RecordBuffer,
    next: usize,
    catch_up: Option<CatchUp>,
}

/// What [`SourceReader::next`] has found.
pub enum Next<'r> {
    Record(CopiedRecord<'r>),
    /// The reader has worked without finding a record, and the caller may want to look at the time.
    Pending,
    End,
}

pub struct SourceReader {
    ranges: RangeReader,
    /// These are in the order of their partitions.
    lanes: Vec<Lane>,
    /// These lanes have a record, with that timestamp.
    ready: BinaryHeap<Reverse<(i64, usize)>>,
    /// These lanes have none, and may get more.
    waiting: VecDeque<usize>,
    /// This lane has returned its last record. Its buffer becomes the spare one, so that idle lanes keep no memory.
    emptied: Option<usize>,
    spare: RecordBuffer,
    /// If this is false, records are returned as they arrive.
    pub merges: bool,
    compacted: Losses,
}

impl SourceReader {
    pub fn new(source: &mut CopySource, merges: bool) -> Result<Self, ClientError> {
        let mut settings =
            FetchSettings { reset: Reset::Earliest, read_committed: true, ..source.settings };
        if merges {
            let count = i32::try_from(source.ranges.len().max(1)).unwrap_or(i32::MAX);
            let share = (MERGE_BYTES / count).max(MIN_PARTITION_BYTES);
            settings.partition_max_bytes = settings.partition_max_bytes.min(share);
        }
        let mut ranges =
            RangeReader::new(&mut source.client, vec![source.topic.clone()], settings)?;
        let mut lanes = Vec::new();
        for (partition, range) in source.ranges.iter().filter(|(_, range)| !range.is_empty()) {
            let name = TopicPartition::new(source.topic.as_str(), *partition);
            ranges.add(name.clone(), range.clone());
            let (unread, catch_up) = (range.clone(), source.catch_ups.get(&name).cloned());
            let (responses, records) = Default::default();
            lanes.push(Lane { name, unread, responses, records, next: 0, catch_up });
        }
        let waiting = (0..lanes.len()).collect();
        let (ready, emptied, spare, compacted) = Default::default();
        Ok(Self { ranges, lanes, ready, waiting, emptied, spare, merges, compacted })
    }

    pub fn next(&mut self, observer: &mut dyn Observer) -> Result<Next<'_>, ClientError> {
        if let Some(lane) = self.emptied.take().map(|index| &mut self.lanes[index]) {
            (self.spare, lane.next) = (std::mem::take(&mut lane.records), 0);
        }
        if (self.merges || self.ready.is_empty())
            && let Some(index) = self.waiting.pop_front()
        {
            self.refill(index, observer)?;
            return Ok(Next::Pending);
        }
        let Some(Reverse((_, index))) = self.ready.pop() else { return Ok(Next::End) };
        let lane = &mut self.lanes[index];
        lane.next += 1;
        match lane.records.timestamp(lane.next) {
            Some(timestamp) => self.ready.push(Reverse((timestamp.0, index))),
            None => {
                self.waiting.push_back(index);
                self.emptied = Some(index);
            }
        }
        Ok(Next::Record(lane.records.get(lane.next - 1)))
    }

    /// Takes one step towards the next record of a lane.
    fn refill(&mut self, index: usize, observer: &mut dyn Observer) -> Result<(), ClientError> {
        let lane = &mut self.lanes[index];
        lane.unpack(observer, &mut self.spare)?;
        if let Some(timestamp) = self.spare.timestamp(0) {
            lane.records = std::mem::take(&mut self.spare);
            self.ready.push(Reverse((timestamp.0, index)));
            self.ranges.set_paused(&lane.name, !lane.responses.is_empty());
            return Ok(());
        }
        if !lane.responses.is_empty() {
            self.waiting.push_front(index);
            return Ok(());
        }
        if !self.ranges.is_reading(&lane.name) {
            let end = lane.unread.end;
            let new_end = lane.catch_up.as_mut().map_or(Ok(end), |it| it.extend(end));
            let new_end = new_end.unwrap_or_else(|loss| {
                loss.add_to(&mut self.compacted, &lane.name);
                end
            });
            lane.unread = end..new_end;
            if !lane.unread.is_empty() {
                self.ranges.add(lane.name.clone(), lane.unread.clone());
                self.waiting.push_back(index);
            }
            return Ok(());
        }
        self.ranges.set_paused(&lane.name, false);
        self.waiting.push_front(index);
        self.receive()
    }

    fn receive(&mut self) -> Result<(), ClientError> {
        let Some((name, fetched)) = self.ranges.next()? else { return Ok(()) };
        let found = self.lanes.binary_search_by_key(&name.partition, |lane| lane.name.partition);
        let (Ok(index), fetched) = (found, fetched?) else { return Ok(()) };
        let lane = &mut self.lanes[index];
        if let Some(catch_up) = &mut lane.catch_up {
            catch_up.note(&fetched);
        }
        lane.responses.push_back(fetched);
        self.ranges.set_paused(&name, true);
        // Its data is used first, so that a reader which does not merge keeps only one response.
        if let Some(at) = self.waiting.iter().position(|it| *it == index) {
            self.waiting.swap(0, at);
        }
        Ok(())
    }

    /// Returns the offsets that have not been returned or skipped yet.
    pub fn rest(&self) -> Ranges {
        let all = self.lanes.iter().map(|lane| (lane.name.partition, lane.rest()));
        all.filter(|(_, rest)| !rest.is_empty()).collect()
    }

    /// Returns the number of those offsets.
    pub fn offsets_left(&self) -> u64 {
        let lengths =
            self.lanes.iter().map(Lane::rest).map(|rest| rest.end.saturating_sub(rest.start));
        lengths.map(|length| length.max(0).unsigned_abs()).sum()
    }

    /// Returns the partitions that have lost records while they were read.
    pub fn losses(&self) -> Losses {
        let all = self.compacted.iter().chain(self.ranges.losses());
        all.map(|(name, loss)| (name.clone(), loss.clone())).collect()
    }
}

impl Lane {
    fn rest(&self) -> Range<i64> {
        self.records.offset(self.next).unwrap_or(self.unread.start)..self.unread.end
    }

    /// Replaces `records` with the next ones that have arrived and pass the filter.
    fn unpack(
        &mut self,
        observer: &mut dyn Observer,
        records: &mut RecordBuffer,
    ) -> Result<(), ClientError> {
        let Self { name, unread, responses, .. } = self;
        records.clear();
        let Some(fetched) = responses.front_mut() else { return Ok(()) };
        let mut is_finished = true;
        fetched.read(|record, _| {
            is_finished = records.bytes() < UNPACKED_BYTES;
            if is_finished && observer.accepts(name, record) {
                let headers = record.headers.iter();
                let place = RecordPlace { partition: name.partition, offset: record.offset.0 };
                records.push(place, record.timestamp, [record.key, record.value], headers);
            }
            Ok::<_, ClientError>(is_finished)
        })?;
        unread.start = fetched.position.offset;
        if is_finished {
            responses.pop_front();
        }
        Ok(())
    }
}
