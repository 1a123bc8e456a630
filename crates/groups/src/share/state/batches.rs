//! Merges ranges of delivery states. `[P]`
//!
//! Where ranges overlap, the higher delivery count wins, and then the higher state. The order of
//! writes therefore does not matter, and neither does a repeated one.

use ottla_types::Offset;

use super::StateBatch;

/// Sorts any batches, resolves their overlaps, and leaves out the records before `start`.
pub fn normalize(batches: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    let is_ordered = batches.iter().all(|batch| batch.first_offset <= batch.last_offset)
        && batches.is_sorted_by(|a, b| a.last_offset < b.first_offset);
    if is_ordered || batches.len() == 1 {
        return merge(batches, &[], start);
    }
    let (left, right) = batches.split_at(batches.len() / 2);
    merge(&normalize(left, start), &normalize(right, start), start)
}

/// Merges two lists, each sorted and without overlaps, and leaves out the records before `start`.
pub fn merge(mut a: &[StateBatch], mut b: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    let mut merged: Vec<StateBatch> = Vec::new();
    let mut next = start;
    loop {
        let piece = match (first_from(&mut a, next), first_from(&mut b, next)) {
            (None, None) => return merged,
            (Some(only), None) | (None, Some(only)) => only,
            (Some(a), Some(b)) => first_piece(a, b),
        };
        match merged.last_mut() {
            Some(last)
                if priority(last) == priority(&piece)
                    && last.last_offset + 1 == piece.first_offset =>
            {
                last.last_offset = piece.last_offset;
            }
            _ => merged.push(piece),
        }
        let Some(after) = piece.last_offset.0.checked_add(1) else { return merged };
        next = Offset(after);
    }
}

/// Skips the batches that end before `offset`, and returns the rest of the next one.
fn first_from(batches: &mut &[StateBatch], offset: Offset) -> Option<StateBatch> {
    loop {
        let (first, rest) = batches.split_first()?;
        let first_offset = first.first_offset.max(offset);
        if first_offset <= first.last_offset {
            return Some(StateBatch { first_offset, ..*first });
        }
        *batches = rest;
    }
}

/// The first records of two batches for which one state holds.
fn first_piece(a: StateBatch, b: StateBatch) -> StateBatch {
    if a.first_offset == b.first_offset {
        let winner = if priority(&a) >= priority(&b) { a } else { b };
        return StateBatch { last_offset: a.last_offset.min(b.last_offset), ..winner };
    }
    let (earlier, later) = if a.first_offset < b.first_offset { (a, b) } else { (b, a) };
    StateBatch { last_offset: earlier.last_offset.min(later.first_offset + -1), ..earlier }
}

fn priority(batch: &StateBatch) -> (i16, i8) {
    (batch.delivery_count, batch.delivery_state)
}
