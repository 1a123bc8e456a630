//! `ottla consume --sort time`: holds the output back, and orders it by timestamp. `[P]`

use std::ops::Range;

use ottla_types::{Sort as _, Timestamp, TopicPartition};

/// The most memory for the output and its index.
const MAX_BYTES: usize = 256 << 20;

/// One record of the output.
struct Entry {
    time: Timestamp,
    name: TopicPartition,
    bytes: Range<usize>,
}

/// Collects printed records.
pub struct Sorter {
    text: Vec<u8>,
    entries: Vec<Entry>,
    max_bytes: usize,
}

impl Default for Sorter {
    fn default() -> Self {
        Self { text: Vec::new(), entries: Vec::new(), max_bytes: MAX_BYTES }
    }
}

impl Sorter {
    /// Adds the output for one record. The error is a message for the user.
    pub fn add(
        &mut self,
        name: &TopicPartition,
        time: Timestamp,
        text: &[u8],
    ) -> Result<(), String> {
        let bytes = self.text.len()..self.text.len() + text.len();
        if bytes.end + (self.entries.len() + 1) * size_of::<Entry>() > self.max_bytes {
            return Err(format!(
                "--sort holds at most {} MiB, and {} records have filled that. Select fewer, with \
                 --since or a filter.",
                self.max_bytes >> 20,
                self.entries.len()
            ));
        }
        self.text.extend_from_slice(text);
        self.entries.push(Entry { time, name: name.clone(), bytes });
        Ok(())
    }

    /// Returns the records by time, and those of one millisecond by topic, partition and offset.
    pub fn sorted(&mut self) -> impl Iterator<Item = &[u8]> {
        self.entries.order_by(|a, b| {
            (a.time, &a.name, a.bytes.start).cmp(&(b.time, &b.name, b.bytes.start))
        });
        self.entries.iter().map(|entry| &self.text[entry.bytes.clone()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ties_keep_the_order_of_their_partition_and_even_empty_records_count_against_the_limit() {
        let mut sorter = Sorter { max_bytes: 4 + 4 * size_of::<Entry>(), ..Sorter::default() };
        let mut add = |topic, time, text: &str| {
            sorter.add(&TopicPartition::new(topic, 0), Timestamp(time), text.as_bytes())
        };
        for (topic, time, text) in [("b", 2, "4"), ("a", 2, "2"), ("a", 2, "3"), ("b", 1, "1")] {
            add(topic, time, text).unwrap();
        }
        assert!(add("a", 3, "").unwrap_err().contains("4 records"));
        assert_eq!(Vec::from_iter(sorter.sorted()).concat(), b"1234");
    }
}
