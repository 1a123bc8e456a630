//! Collects the records of a topic in batches, and finds where its groups go on reading. `[P]`

use std::time::Duration;

use bytes::Bytes;
use ottla_client::producer::{Batch, NewRecord};
use ottla_records::batch::batches;
use ottla_records::compression::{Codec, Compression};
use ottla_records::record::Record;
use ottla_types::{Sort as _, Timestamp, TopicPartition};

use crate::offsets_file::Row;

/// A batch ends at this size. A consumer gets whole batches, whatever it asks for.
const BATCH_BYTES: usize = 32 << 10;
/// The memory for all partitions together.
const BUFFER_BYTES: usize = 2 << 20;

/// What the cluster has made of a topic's line.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub partitions: i32,
    pub is_compacted: bool,
    /// `LogAppendTime`, with which all records of a batch have one timestamp.
    pub has_append_time: bool,
    /// A larger batch is compressed. The topic's limits for size were chosen for batches that may have
    /// been, and all clients read gzip.
    pub max_plain_bytes: usize,
}

impl Target {
    /// Returns a target whose chunks are not stored as they are, but read with [`Chunk::read`].
    pub fn for_reading(partitions: i32) -> Self {
        Self {
            partitions,
            is_compacted: false,
            has_append_time: false,
            max_plain_bytes: usize::MAX,
        }
    }
}

/// The next records of a partition.
#[derive(Debug)]
pub struct Chunk {
    pub name: TopicPartition,
    pub batches: Bytes,
    pub records: i64,
    /// The largest timestamp of the partition so far.
    pub newest: Option<Timestamp>,
    /// The groups that go on within or right after them, and how many of them each has read.
    pub groups: Vec<(String, i64)>,
}

impl Chunk {
    /// Passes each record to `take`. The chunk's target must allow plain batches of any size.
    pub fn read(
        &self,
        take: &mut dyn FnMut(&Record<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        for batch in batches(&self.batches).flatten() {
            let mut records = batch.records().map_err(|error| error.to_string())?;
            records.try_for_each(|record| take(&record.map_err(|error| error.to_string())?))?;
        }
        Ok(())
    }

    /// In bytes.
    pub fn largest_batch(&self) -> usize {
        batches(&self.batches).flatten().map(|batch| batch.bytes().len()).max().unwrap_or(0)
    }
}

#[derive(Default)]
struct Partition {
    batches: Vec<u8>,
    open: Option<(Batch<()>, Timestamp)>,
    records: i64,
    newest: Option<Timestamp>,
    groups: Vec<(String, i64)>,
    /// In the source, the offset after the last record.
    next_offset: i64,
    /// The groups that have read all so far, with their offsets in the source. The lowest is last.
    ahead: Vec<(String, i64)>,
    /// The highest such offset of the other groups.
    highest_reached: i64,
}

impl Partition {
    fn close_batch(&mut self, target: Target) {
        if let Some((mut batch, _)) = self.open.take() {
            let codec =
                if batch.size() > target.max_plain_bytes { Codec::Gzip } else { Codec::None };
            // Only compression can fail.
            let bytes = batch.encode(Compression::of(codec), false);
            let bytes =
                bytes.or_else(|_| batch.encode(Compression::NONE, false)).unwrap_or_default();
            self.batches.extend_from_slice(&bytes);
        }
    }

    /// The next record is the first unread one of the groups up to this offset.
    fn reach(&mut self, offset: i64) {
        while let Some((group, reached)) = self.ahead.pop_if(|it| it.1 <= offset) {
            self.highest_reached = reached;
            self.groups.push((group, self.records));
        }
    }

    fn size(&self) -> usize {
        self.batches.len() + self.open.as_ref().map_or(0, |it| it.0.size())
    }
}

pub(super) struct Chunker<'t> {
    topic: &'t str,
    target: Target,
    partitions: Vec<Partition>,
    bytes: usize,
}

impl<'t> Chunker<'t> {
    /// The caller checks the partitions, also those of records.
    pub fn new(topic: &'t str, target: Target, offsets: &[Row]) -> Self {
        let mut partitions = Vec::from_iter((0..target.partitions).map(|_| Partition::default()));
        for row in offsets {
            partitions[row.name.partition as usize].ahead.push((row.group.clone(), row.offset));
        }
        partitions.iter_mut().for_each(|it| it.ahead.order_by(|a, b| b.1.cmp(&a.1)));
        Self { topic, target, partitions, bytes: 0 }
    }

    /// True if this offset is before that of a group which an earlier record has made go on.
    pub fn confuses_groups(&self, partition: i32, offset: i64) -> bool {
        offset < self.partitions[partition as usize].highest_reached
    }

    /// `offset` is that in the source. Returns chunks when the buffer is full.
    pub fn push(
        &mut self,
        partition: i32,
        offset: Option<i64>,
        record: &NewRecord<'_>,
        time: Timestamp,
    ) -> Vec<Chunk> {
        let partition = &mut self.partitions[partition as usize];
        let offset = offset.unwrap_or(partition.next_offset);
        partition.next_offset = offset.saturating_add(1);
        partition.reach(offset);
        self.bytes -= partition.size();
        // A large record may only just fit into a segment.
        let size = record.key.into_iter().chain(record.value).map(<[u8]>::len).sum::<usize>();
        let ends = |(batch, first): &(Batch<()>, Timestamp)| {
            batch.size() + size > BATCH_BYTES || self.target.has_append_time && *first != time
        };
        if partition.open.as_ref().is_some_and(ends) {
            partition.close_batch(self.target);
        }
        partition.open.get_or_insert_with(|| (Batch::new(Duration::ZERO), time)).0.push(
            record,
            time,
            (),
        );
        partition.records += 1;
        partition.newest = partition.newest.max(Some(time));
        self.bytes += partition.size();
        if self.bytes < BUFFER_BYTES { Vec::new() } else { self.flush() }
    }

    /// The remaining groups have read everything.
    pub fn finish(mut self) -> Vec<Chunk> {
        self.partitions.iter_mut().for_each(|it| it.reach(i64::MAX));
        self.flush()
    }

    fn flush(&mut self) -> Vec<Chunk> {
        self.bytes = 0;
        let used = (0..)
            .zip(&mut self.partitions)
            .filter(|(_, it)| it.records > 0 || !it.groups.is_empty());
        let chunks = used.map(|(index, partition)| {
            partition.close_batch(self.target);
            Chunk {
                name: TopicPartition::new(self.topic, index),
                batches: std::mem::take(&mut partition.batches).into(),
                records: std::mem::take(&mut partition.records),
                newest: partition.newest,
                groups: std::mem::take(&mut partition.groups),
            }
        });
        chunks.collect()
    }
}
