//! The records that a crash test feeds to the service, and the order in which it does.
//!
//! Each partition's records are cut into four waves, so that every wave reaches every partition and the
//! records of a key keep their order.

mod file;

use ottla_client::partitioner::KeyHash;
use ottla_operations::write::{
    Buffers, OwnPartitions, WriteError, WriteOptions, WritePlan, content_size,
};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};

pub use self::file::InputFile;
use crate::Error;
use crate::control::Control;
use crate::faults::BadRecord;
use crate::judge::item::{Item, text_of};

/// The waves are a warm-up, one under the fault, one while the service is down, and one after it is back.
pub const WAVES: usize = 4;
const MAX_RECORDS: usize = 100_000;
const MAX_BYTES: usize = 64 << 20;
/// It is one word that no input has, so that a word count does not mix it up with others.
const GARBAGE: &[u8] = b"garbage7f3a";

/// This is one record of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputRecord {
    /// Where it goes.
    pub partition: TopicPartition,
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its headers.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Its timestamp, if the file gives one.
    pub timestamp: Option<Timestamp>,
}

/// The input is all records that a run feeds, by partition.
#[derive(Debug, Default)]
pub struct Input {
    partitions: SortedMap<TopicPartition, Vec<InputRecord>>,
    bytes: usize,
}

fn too_large() -> String {
    format!(
        "the input can have {MAX_RECORDS} records and {} MiB. A few dozen records are enough",
        MAX_BYTES >> 20
    )
}

impl Input {
    /// Adds the records of a file as the write plan encodes and places them. `hash` is the one that the seed names
    /// for the topic.
    pub fn add(
        &mut self,
        control: &mut Control,
        topic: &str,
        file: &InputFile,
        hash: Option<KeyHash>,
    ) -> Result<(), Error> {
        let failed = |place, error| match error {
            WriteError::Refused(refusal) => file.error(place, &refusal.reason),
            WriteError::Client(error) => error.into(),
        };
        // Odd records can do no harm in a temporary broker, and may be what the user wants to test.
        let options = WriteOptions {
            own_partitions: OwnPartitions::Kept,
            replaces_ids: true,
            collects_refusals: true,
            ..WriteOptions::default()
        };
        let (registry, first) = (control.registry(), file.entries[0].0);
        let producer = control.producer(topic)?;
        let mut plan = WritePlan::new(producer, topic, true, registry, options)
            .map_err(|it| failed(first, it))?;
        for (place, entry) in &file.entries {
            plan.check(producer, &entry.to_write()).map_err(|it| failed(*place, it))?;
        }
        plan.decide(producer, true).map_err(|it| failed(first, it))?;
        // Records without a key take turns, in as many partitions as they can give a record in each wave.
        let is_free = |entry: &&(_, file::Entry)| {
            entry.1.to_write().partition.is_none() && entry.1.to_write().record.key.is_none()
        };
        let (count, free) =
            (producer.partition_count(), file.entries.iter().filter(is_free).count());
        let mut turns = (0..count.min((free / WAVES).max(1) as i32)).cycle();
        for (place, entry) in &file.entries {
            let (input, mut buffers) = (entry.to_write(), Buffers::default());
            let placed =
                plan.place(producer, &input, &mut buffers).map_err(|it| failed(*place, it))?;
            let by_seed = hash.zip(placed.record.key).map(|(hash, key)| hash.partition(key, count));
            let index = input.partition.or(by_seed).or(placed.partition).or_else(|| turns.next());
            let partition = TopicPartition::new(topic, index.unwrap_or_default());
            self.bytes += content_size(&placed.record);
            let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
            self.partitions.entry(partition.clone()).or_default().push(InputRecord {
                partition,
                key: owned(placed.record.key),
                value: owned(placed.record.value),
                headers: placed
                    .record
                    .headers
                    .iter()
                    .map(|it| (it.0.to_vec(), owned(it.1)))
                    .collect(),
                timestamp: placed.timestamp,
            });
            if self.len() > MAX_RECORDS || self.bytes > MAX_BYTES {
                return Err(file.error(*place, &too_large()));
            }
        }
        Ok(())
    }

    /// Refuses an input that is too small for the waves.
    pub fn check_size(&self) -> Result<(), Error> {
        match self.partitions.iter().find(|(_, records)| records.len() < WAVES) {
            Some((partition, records)) => Err(Error::Usage(format!(
                "the input is too small. Each partition needs {WAVES} records, to be fed before, during and after a fault, and {partition} gets {}. Add records with more keys; a few dozen are usually enough. A lookup table belongs in --seed",
                records.len()
            ))),
            None => Ok(()),
        }
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.partitions.values().map(Vec::len).sum()
    }

    /// Returns the partitions that get records.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.keys()
    }

    /// Returns the topics that get records.
    pub fn topics(&self) -> SortedSet<&str> {
        self.partitions().map(|it| &*it.topic).collect()
    }

    /// Returns all records, one partition after the other.
    pub fn all(&self) -> Vec<&InputRecord> {
        self.partitions.values().flatten().collect()
    }

    /// Returns a number for each record of [`Self::all`] that is equal for those of one partition.
    pub fn partition_numbers(&self) -> Vec<usize> {
        let lists = self.partitions.values().enumerate();
        lists.flat_map(|(index, records)| std::iter::repeat_n(index, records.len())).collect()
    }

    /// Returns all records, taking one from each partition in turn and the last partition first. A service then
    /// sees them in another order than with [`Self::all`].
    pub fn interleaved(&self) -> Vec<&InputRecord> {
        let longest = self.partitions.values().map(Vec::len).max().unwrap_or(0);
        let lists = Vec::from_iter(self.partitions.values());
        (0..longest)
            .flat_map(|index| lists.iter().rev().filter_map(move |it| it.get(index)))
            .collect()
    }

    /// Returns the records of a wave, which counts from 0.
    pub fn wave(&self, wave: usize) -> Vec<&InputRecord> {
        debug_assert!(wave < WAVES);
        let part = |len: usize| len * wave / WAVES..len * (wave + 1) / WAVES;
        self.partitions.values().flat_map(|records| &records[part(records.len())]).collect()
    }

    /// Returns true if a value is a JSON object without a schema.
    pub fn has_json(&self) -> bool {
        self.all()
            .iter()
            .any(|it| it.value.as_ref().is_some_and(|it| it.trim_ascii().starts_with(b"{")))
    }

    /// Returns a bad record that is like `model`, but has a key of its own: a tombstone for a key of the input
    /// could rightly delete that key's results.
    pub fn bad_record(&self, model: &InputRecord, kind: BadRecord) -> InputRecord {
        let value = match kind {
            BadRecord::Garbage => Some(GARBAGE.to_vec()),
            BadRecord::Empty => Some(b"{}".to_vec()),
            BadRecord::Tombstone => None,
        };
        let used = SortedSet::from_iter(self.all().into_iter().filter_map(|it| it.key.as_deref()));
        let key = model.key.as_deref().map(|key| unused_key(key, &used));
        InputRecord { key, value, ..model.clone() }
    }
}

impl InputRecord {
    /// Returns the record as text, without decoding a schema.
    pub fn item(&self) -> Item {
        Item { key: self.key.as_deref().map(text_of), value: self.value.as_deref().map(text_of) }
    }
}

/// Changes one byte of a key so that it keeps its form: a digit stays a digit, and a letter a letter.
fn unused_key(key: &[u8], used: &SortedSet<&[u8]>) -> Vec<u8> {
    let is_text = key.iter().all(|byte| !byte.is_ascii_control());
    let choices = |byte: u8| match byte {
        b'0'..=b'9' => b'1'..=b'9',
        b'a'..=b'z' => b'a'..=b'z',
        b'A'..=b'Z' => b'A'..=b'Z',
        _ if is_text => byte..=byte,
        _ => 0..=127,
    };
    // Digits come first, because the letters of a JSON key are mostly the names of its fields.
    let places = (0..key.len()).rev();
    let digits = places.clone().filter(|at| is_text && key[*at].is_ascii_digit());
    let changed = |at: usize| {
        choices(key[at]).map(move |byte| [&key[..at], &[byte], &key[at + 1..]].concat())
    };
    let longer = |at: usize| [&key[..at], b"99999", &key[at..]].concat();
    let candidates =
        digits.clone().flat_map(changed).chain(digits.map(longer)).chain(places.flat_map(changed));
    candidates
        .into_iter()
        .find(|it| !used.contains(&it[..]))
        .unwrap_or_else(|| [key, GARBAGE].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_waves_reach_every_partition_and_keep_its_order() {
        for len in WAVES..40 {
            let mut input = Input::default();
            for index in 0..3 {
                let partition = TopicPartition::new("t", index);
                let record = |n: usize| InputRecord {
                    partition: partition.clone(),
                    key: None,
                    value: Some(n.to_string().into()),
                    headers: Vec::new(),
                    timestamp: None,
                };
                input
                    .partitions
                    .insert(partition.clone(), (0..len + index as usize).map(record).collect());
            }
            let waves = Vec::from_iter((0..WAVES).map(|wave| input.wave(wave)));
            for (partition, records) in &input.partitions {
                assert!(waves.iter().all(|wave| wave.iter().any(|it| it.partition == *partition)));
                for order in [waves.concat(), input.interleaved()] {
                    assert!(order.into_iter().filter(|it| it.partition == *partition).eq(records));
                }
            }
        }
    }

    #[test]
    fn a_bad_record_gets_a_new_key_of_the_same_form() {
        let new = |all: &[String]| {
            let used = all.iter().map(|it| it.as_bytes()).collect();
            String::from_utf8(unused_key(all[0].as_bytes(), &used)).unwrap()
        };
        assert_eq!(new(&["c1".into(), "c2".into()]), "c3");
        assert_eq!(new(&["ann".into()]), "ana");
        assert_eq!(new(&["\0\0\0\u{1}".into()]), "\0\0\0\0");
        assert_eq!(
            new(&Vec::from_iter((1..20).map(|id| format!(r#"{{"id":{id}}}"#)))),
            r#"{"id":999991}"#
        );
        assert_eq!(new(&["".into()]), "garbage7f3a");
    }
}
