//! Finds the *late* records of a partition: committed records that follow an open transaction. `[P]`
//!
//! A `read_committed` consumer does not get them yet, but they belong to the export's snapshot. For
//! example, two threads of an application write to one partition. One has committed its records and its
//! offsets, while an earlier transaction of the other is still open.

use std::ops::Range;

use ottla_client::fetch::Fetched;
use ottla_records::batch::batches;
use ottla_records::control::EndTransactionMarker;
use ottla_types::{Sort as _, SortedMap};

/// The largest number of offsets that are searched in a partition. Gigabytes of records can follow a
/// transaction that hangs.
pub const MAX_OFFSETS: i64 = 100_000;

/// Collects the committed records among the batches between the last stable offset and the high watermark.
#[derive(Default)]
pub struct LateRecords {
    committed: Vec<Range<i64>>,
    /// The batches of transactions whose marker has not been seen yet, by producer id.
    open: SortedMap<i64, Vec<Range<i64>>>,
}

impl LateRecords {
    /// Adds the batches of a fetch response. Responses must be added in the order of their offsets.
    pub fn add(&mut self, fetched: &Fetched) {
        for batch in batches(&fetched.bytes).map_while(Result::ok) {
            let header = batch.header();
            let offsets = header.base_offset.0.max(fetched.position.offset)..header.next_offset().0;
            if offsets.is_empty() || offsets.end > fetched.end.offset {
                continue;
            }
            let producer = header.producer_id.0;
            if !header.attributes.is_control() {
                self.add_batch(offsets, header.attributes.is_transactional().then_some(producer));
            } else if let Some((marker, _)) = EndTransactionMarker::from_batch(&batch) {
                self.add_marker(producer, marker.committed);
            }
        }
    }

    /// Adds a batch of data. `producer` is its producer id if the batch is part of a transaction.
    fn add_batch(&mut self, offsets: Range<i64>, producer: Option<i64>) {
        match producer {
            Some(producer) => self.open.entry(producer).or_default().push(offsets),
            None => self.committed.push(offsets),
        }
    }

    fn add_marker(&mut self, producer: i64, is_commit: bool) {
        let batches = self.open.remove(&producer).unwrap_or_default();
        if is_commit {
            self.committed.extend(batches);
        }
    }

    /// Returns the offsets of the committed records, in ascending order.
    pub fn finish(mut self) -> Vec<Range<i64>> {
        self.committed.order_by_key(|it| it.start);
        self.committed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_marker_has_committed_counts() {
        let mut late = LateRecords::default();
        late.add_batch(0..2, Some(1));
        late.add_batch(2..4, Some(2));
        late.add_batch(4..5, None);
        late.add_batch(5..7, Some(3));
        late.add_marker(3, false);
        late.add_marker(2, true);
        late.add_batch(9..10, Some(2));
        late.add_batch(10..11, Some(3));
        late.add_marker(3, true);
        assert_eq!(late.finish(), [2..4, 4..5, 10..11]);
    }
}
