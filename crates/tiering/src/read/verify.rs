//! Checks what was downloaded, before any of it is served. `[P]`
//!
//! The checksum of a batch covers neither its offset nor its epoch. The epoch must be the one in the
//! segment's record. A wrong offset makes a batch overlap one of its neighbours.

use ottla_records::batch::{BatchHeader, BatchView, MAGIC_V2};
use ottla_storage::log::AbortedTransaction;
use ottla_storage::log::txn_index::ENTRY_LEN;
use ottla_types::{Offset, Timestamp};

use super::boundaries::Boundary;
use crate::objects::IndexChecksums;
use crate::record::RemoteSegment;

/// Maximum number of entries of a time index that are kept.
const TIME_ENTRIES: usize = 2048;

/// A verified batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchEnd {
    pub next_offset: Offset,
    /// The position after it, from the start of the chunk.
    pub position: u32,
    pub is_transactional: bool,
}

/// The sound batches at the start of `bytes`, which begin at `start`. A batch needs the header of the
/// next one, or the end of the segment, to confirm a gap before it.
pub fn sound_batches(segment: &RemoteSegment, start: Boundary, bytes: &[u8]) -> Vec<BatchEnd> {
    let mut sound = Vec::new();
    let mut previous = start.is_exact.then_some(start.from);
    let mut position = 0;
    while let Ok(batch) = BatchView::parse(&bytes[position..]) {
        let header = batch.header();
        position += header.total_len;
        let following = match start.position + position as u64 == segment.size {
            true => Some(segment.end),
            false => BatchHeader::parse(&bytes[position..]).ok().map(|next| next.base_offset),
        };
        let epoch = segment.epochs.epoch_for_offset(header.base_offset);
        let is_sound = (previous.unwrap_or(segment.start)..segment.end)
            .contains(&header.base_offset)
            && (0..segment.end - header.base_offset).contains(&header.last_offset_delta.into())
            && (previous == Some(header.base_offset) || Some(header.next_offset()) <= following)
            && (header.magic < MAGIC_V2 || epoch.is_none_or(|it| it == header.leader_epoch))
            && batch.check_crc().is_ok();
        if !is_sound {
            break;
        }
        previous = Some(header.next_offset());
        sound.push(BatchEnd {
            next_offset: header.next_offset(),
            position: position as u32,
            is_transactional: header.attributes.is_transactional(),
        });
    }
    // Before Kafka 4.0, an entry of the index had the last offset of a whole append.
    if !start.is_exact && sound.iter().all(|batch| batch.next_offset != start.from) {
        sound.clear();
    }
    sound
}

/// The entries of an index of aborted transactions; `None` if it cannot be that of the segment.
pub fn aborted_transactions(
    segment: &RemoteSegment,
    index: &[u8],
) -> Option<Vec<AbortedTransaction>> {
    let found = IndexChecksums::of(&[], index).aborts;
    if IndexChecksums::in_id(segment.id).is_some_and(|known| known.aborts != found) {
        return None;
    }
    let mut next = segment.start;
    let entries = index.chunks(ENTRY_LEN).map(|bytes| {
        let entry = AbortedTransaction::read(bytes).ok().filter(|entry| {
            (next..segment.end).contains(&entry.last_offset)
                && (Offset::ZERO..=entry.last_offset).contains(&entry.first_offset)
                && entry.producer_id.0 >= 0
        })?;
        next = entry.last_offset + 1;
        Some(entry)
    });
    entries.collect()
}

/// Some entries of a time index. No record before such an offset has a later timestamp. An index that
/// cannot be that of the segment gives none, so that all records are searched.
pub fn time_entries(segment: &RemoteSegment, index: &[u8]) -> Vec<(Timestamp, Offset)> {
    let entries = index.as_chunks::<12>().0.iter().map(|[timestamp @ .., a, b, c, d]| {
        let offset = segment.start.0.saturating_add(u32::from_be_bytes([*a, *b, *c, *d]).into());
        (Timestamp(i64::from_be_bytes(*timestamp)), Offset(offset))
    });
    let last = (segment.largest_timestamp, segment.end + -1);
    let found = IndexChecksums::of(index, &[]).times;
    if IndexChecksums::in_id(segment.id).is_some_and(|known| known.times != found)
        || !entries.clone().chain([last]).is_sorted_by(|a, b| a.0 <= b.0 && a.1 <= b.1)
    {
        return Vec::new();
    }
    let step = entries.len() / TIME_ENTRIES + 1;
    entries.step_by(step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::segment;

    #[test]
    fn each_flipped_bit_in_our_own_indexes_is_found() {
        let aborts = [&[0, 0][..], &[7_i64, 2, 5, 6].map(i64::to_be_bytes).concat()].concat();
        let times = [&9_i64.to_be_bytes()[..], &4_u32.to_be_bytes()].concat();
        let id = IndexChecksums::of(&times, &aborts).into_id(uuid::Uuid::max());
        let segment = RemoteSegment { id, ..segment(&[(0, 0)], 90) };
        assert_eq!(aborted_transactions(&segment, &aborts).unwrap().len(), 1);
        assert_eq!(time_entries(&segment, &times), [(Timestamp(9), Offset(4))]);
        for bit in 0..aborts.len() * 8 {
            let flipped = |index: &[u8]| {
                let mut flipped = index.to_vec();
                flipped[bit / 8 % index.len()] ^= 1 << (bit % 8);
                flipped
            };
            assert_eq!(aborted_transactions(&segment, &flipped(&aborts)), None);
            assert_eq!(time_entries(&segment, &flipped(&times)), []);
        }
    }
}
