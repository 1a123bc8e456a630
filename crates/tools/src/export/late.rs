//! Finds the committed records behind an open transaction. `[P]`
//!
//! A consumer does not get them yet, but they belong to the moment of an export: where two threads of
//! an application write to one partition, one has committed its records and its offsets, while a
//! transaction of the other, which began earlier, is still open.

use std::ops::Range;

use ottla_client::fetch::Fetched;
use ottla_records::batch::batches;
use ottla_records::control::EndTransactionMarker;
use ottla_types::{Sort as _, SortedMap};

/// So many offsets of a partition are searched. Behind a transaction that hangs there can be gigabytes.
pub const MAX_OFFSETS: i64 = 100_000;

/// Gets the batches from the last stable offset to the high watermark.
#[derive(Default)]
pub struct LateRecords {
    committed: Vec<Range<i64>>,
    /// By producer.
    open: SortedMap<i64, Vec<Range<i64>>>,
}

impl LateRecords {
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

    /// `producer` is that of the batch's transaction, if it has one.
    fn add_batch(&mut self, offsets: Range<i64>, producer: Option<i64>) {
        match producer {
            Some(producer) => self.open.entry(producer).or_default().push(offsets),
            None => self.committed.push(offsets),
        }
    }

    fn add_marker(&mut self, producer: i64, is_commit: bool) {
        let batches = self.open.remove(&producer);
        self.committed.extend(batches.filter(|_| is_commit).into_iter().flatten());
    }

    /// The offsets of the committed records, in order.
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
