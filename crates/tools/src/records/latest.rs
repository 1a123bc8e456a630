//! `ottla consume --latest-per-key`: keeps the latest record of each key until all are read. `[P]`

use std::iter;

use ottla_records::batch::BatchHeader;
use ottla_records::record::{Record, Records, write_record};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, Sort as _, SortedMap, Timestamp, TopicPartition};

/// The most memory for the keys and their records.
const MAX_BYTES: usize = 256 << 20;
/// The memory that the map and the allocator take for each key, in addition to its bytes.
const BYTES_PER_KEY: usize = 192;

/// The latest record of a key in one partition.
struct Kept {
    offset: Offset,
    timestamp: Timestamp,
    /// The record in Kafka's encoding, which is empty for a tombstone.
    bytes: Box<[u8]>,
}

/// Collects the latest record of each key.
pub struct Latest {
    partitions: SortedMap<TopicPartition, HashMap<Box<[u8]>, Kept>>,
    /// Any batch's header, which reading a record in Kafka's encoding needs.
    header: Option<BatchHeader>,
    /// Each record is encoded here first, so that its own memory is allocated once.
    encoded: Vec<u8>,
    bytes: usize,
    max_bytes: usize,
    /// The number of records that were left out because they have no key.
    pub keyless: u64,
}

impl Default for Latest {
    fn default() -> Self {
        let (partitions, encoded) = Default::default();
        Self { partitions, encoded, header: None, bytes: 0, max_bytes: MAX_BYTES, keyless: 0 }
    }
}

impl Latest {
    /// Adds a record, which follows the earlier ones of its partition. The error is a message for the user.
    pub fn add(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        header: &BatchHeader,
    ) -> Result<(), String> {
        let Some(key) = record.key else {
            self.keyless += 1;
            return Ok(());
        };
        self.header.get_or_insert(*header);
        self.encoded.clear();
        if record.value.is_some() {
            write_record(&mut self.encoded, 0, 0, None, record.value, record.headers.iter());
        }
        self.bytes += self.encoded.len();
        let bytes = self.encoded[..].into();
        let kept = Kept { offset: record.offset, timestamp: record.timestamp, bytes };
        let keys = match self.partitions.get_mut(name) {
            Some(keys) => keys,
            None => self.partitions.entry(name.clone()).or_default(),
        };
        match keys.get_mut(key) {
            Some(earlier) => self.bytes -= std::mem::replace(earlier, kept).bytes.len(),
            None => {
                keys.insert(key.into(), kept);
                self.bytes += key.len() + BYTES_PER_KEY;
            }
        }
        if self.bytes > self.max_bytes {
            return Err(format!(
                "--latest-per-key holds at most {} MiB, and the keys so far have filled that. Select \
                 fewer, with --partition, --since or --key.",
                self.max_bytes >> 20
            ));
        }
        Ok(())
    }

    /// Returns the latest record of each key that is not deleted, by topic, partition and offset. If a key
    /// is in several partitions of its topic, as after partitions were added, the timestamps decide.
    pub fn records(&self) -> impl Iterator<Item = (&TopicPartition, Record<'_>)> {
        let mut all = Vec::new();
        for (name, keys) in &self.partitions {
            all.extend(iter::repeat(name).zip(keys));
        }
        all.order_by(|(a, (a_key, a_kept)), (b, (b_key, b_kept))| {
            let by_key = (&a.topic, a_key).cmp(&(&b.topic, b_key));
            by_key.then((b_kept.timestamp, b.partition).cmp(&(a_kept.timestamp, a.partition)))
        });
        all.dedup_by(|(a, (a_key, _)), (b, (b_key, _))| a.topic == b.topic && a_key == b_key);
        all.retain(|(_, (_, kept))| !kept.bytes.is_empty());
        all.order_by(|(a, (_, a_kept)), (b, (_, b_kept))| {
            (a, a_kept.offset).cmp(&(b, b_kept.offset))
        });
        all.into_iter().map(|(name, (key, Kept { offset, timestamp, bytes }))| {
            let header = self.header.expect("a record was added");
            let stored = Records::new(&BatchHeader { record_count: 1, ..header }, bytes).next();
            let stored = stored.and_then(Result::ok).expect("this module has encoded it");
            (name, Record { offset: *offset, timestamp: *timestamp, key: Some(key), ..stored })
        })
    }
}
