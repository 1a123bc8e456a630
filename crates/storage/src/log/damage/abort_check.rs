//! Compares a segment's index of aborted transactions, which has no checksum, with its batches. `[P]`
//!
//! The index cannot be predicted exactly: compaction keeps entries whose records are gone, and a
//! transaction can begin in an earlier segment. It is right if it hides what the batches say is
//! aborted, and nothing else.

use std::collections::VecDeque;

use ottla_records::append_plan::BatchFacts;
use ottla_types::{Offset, ProducerId, SortedMap};

use crate::log::AbortedTransaction;

/// The comparison, which sees each batch in order.
#[derive(Debug)]
pub struct AbortCheck {
    /// The entries that no marker has matched yet.
    entries: VecDeque<AbortedTransaction>,
    /// The first offset of each open transaction.
    open: SortedMap<ProducerId, Offset>,
    /// The end of each producer's last transaction in this segment.
    ended: SortedMap<ProducerId, Offset>,
    /// The segment's base offset, if all transactions that were open there are known.
    known_from: Option<Offset>,
    log_start: Offset,
    is_wrong: bool,
}

impl AbortCheck {
    /// `start` is the segment's base offset with the transactions that were open there, if known.
    pub fn new(
        entries: Vec<AbortedTransaction>,
        start: Option<(Offset, SortedMap<ProducerId, Offset>)>,
        log_start: Offset,
    ) -> Self {
        let (known_from, open) = start.unzip();
        let (open, ended) = (open.unwrap_or_default(), SortedMap::new());
        Self { entries: entries.into(), open, ended, known_from, log_start, is_wrong: false }
    }

    /// Takes the next batch.
    pub fn see(&mut self, batch: &BatchFacts) {
        let (header, producer) = (&batch.header, batch.header.producer_id);
        let Some((marker, _)) = &batch.marker else {
            let has_records = !header.attributes.is_control() && header.record_count > 0;
            if header.attributes.is_transactional() && has_records {
                self.open.entry(producer).or_insert(header.base_offset);
            }
            return;
        };
        let first = self.open.remove(&producer);
        let earliest = self.ended.insert(producer, header.next_offset()).or(self.known_from);
        if marker.committed {
            return;
        }
        let entry = self.entries.pop_front_if(|entry| entry.last_offset == header.last_offset());
        let Some(entry) = entry else {
            self.is_wrong |= first.is_some();
            return;
        };
        let visible = |offset: Offset| offset.max(self.log_start);
        let latest = first.unwrap_or(header.base_offset);
        let earliest = earliest.map_or(Offset::ZERO, |earliest| earliest.min(latest));
        let is_open_before = |open: &Offset| visible(*open) < entry.stable_offset();
        self.is_wrong |= entry.producer_id != producer
            || !(visible(earliest)..=visible(latest)).contains(&visible(entry.first_offset))
            || self.open.values().any(is_open_before);
    }

    /// True if the index agrees with all batches, after the last one.
    pub fn is_right(&self) -> bool {
        !self.is_wrong && self.entries.is_empty()
    }
}
