//! What clients of the simulated partition know, and what must be true.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::records::batch::batches;

/// The records that clients have seen.
#[derive(Debug, Default)]
pub struct Model {
    /// Acknowledged records by offset.
    pub acknowledged: BTreeMap<i64, u64>,
    /// Records that a consumer has read.
    pub seen: BTreeMap<i64, u64>,
    /// The first rule that was broken.
    pub violation: Option<String>,
    pub trace: Vec<String>,
}

impl Model {
    pub fn violated(&mut self, what: String) {
        self.trace.push(format!("VIOLATION: {what}"));
        self.violation.get_or_insert(what);
    }

    /// A producer was told that its records are committed.
    pub fn acknowledged(&mut self, first_offset: i64, values: &[u64]) {
        for (offset, &value) in (first_offset..).zip(values) {
            self.acknowledged.insert(offset, value);
            self.check_seen(offset, value, "acknowledged");
        }
    }

    /// A consumer has read records.
    pub fn consumed(&mut self, records: &BTreeMap<i64, u64>) {
        for (&offset, &value) in records {
            self.check_seen(offset, value, "read");
            self.seen.insert(offset, value);
        }
    }

    fn check_seen(&mut self, offset: i64, value: u64, how: &str) {
        if let Some(before) = self.seen.get(&offset).filter(|before| **before != value) {
            self.violated(format!("{value} is {how} at {offset}, where {before} was read"));
        }
    }

    /// The log that all replicas agree on in the end.
    pub fn check_log(&mut self, log: &BTreeMap<i64, u64>) {
        let known = self.acknowledged.iter().map(|it| (it, "acknowledged"));
        let known = known.chain(self.seen.iter().map(|it| (it, "read")));
        let lost = known.filter(|((offset, value), _)| log.get(offset) != Some(value));
        let lost = lost.map(|((offset, value), how)| format!("{value} at {offset} ({how})"));
        let lost = lost.collect::<Vec<_>>();
        if !lost.is_empty() {
            self.violated(format!(
                "{} records are lost: {:?}",
                lost.len(),
                &lost[..lost.len().min(3)]
            ));
        }
    }
}

/// The values of records by offset.
pub fn values(bytes: &Bytes) -> BTreeMap<i64, u64> {
    let mut values = BTreeMap::new();
    for batch in batches(bytes) {
        // The last one can be incomplete.
        let Ok(batch) = batch else { break };
        batch.check_crc().unwrap();
        for record in batch.records().unwrap().map(Result::unwrap) {
            let value = std::str::from_utf8(record.value.unwrap()).unwrap();
            values.insert(record.offset.0, value.parse().unwrap());
        }
    }
    values
}
