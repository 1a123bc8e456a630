//! Derives the leader epochs of a log from its batches.
//!
//! No checksum covers the epoch of a batch, and an entry displaces all that contradict it. So one
//! wrong epoch would cost the right ones before it, and with them access to the remote records.

use std::io;
use std::ops::ControlFlow;

use crate::log::epochs::Epochs;
use crate::log::segment::Segment;
use crate::log::side_files::EpochFile;
use crate::records::batch::MAGIC_V2;
use crate::sys::page_cache::OnMiss;
use crate::types::{LeaderEpoch, Offset};

/// Adds the epochs of the segments' batches, as far as their headers can be read. `known` are those
/// that the log has had. Returns the base offsets of stray batches: their neighbours are in order,
/// and their own epoch is neither between theirs nor known.
pub(in crate::log) fn note_epochs(
    segments: &mut dyn Iterator<Item = &Segment>,
    known: &Epochs,
    epochs: &mut EpochFile,
) -> io::Result<Vec<Offset>> {
    let (mut held, mut strays) = (None, Vec::new());
    let mut note = |(epoch, base): (LeaderEpoch, Offset), next: LeaderEpoch| {
        let between = epochs.get().latest().map_or(LeaderEpoch(0), |it| it.epoch)..=next;
        let stored = known.epoch_for_offset(base);
        if between.is_empty() || between.contains(&epoch) || stored == Some(epoch) {
            return epochs.note(epoch, base);
        }
        strays.push(base);
        if let Some(stored) = stored.filter(|stored| between.contains(stored)) {
            epochs.note(stored, base);
        }
    };
    let mut count = 0_u64;
    for segment in segments {
        let scanned = segment.scan(0, OnMiss::Wait, |at| {
            let (epoch, base) = (at.header.leader_epoch, at.header.base_offset);
            if at.header.magic == MAGIC_V2 {
                held.replace((epoch, base)).into_iter().for_each(|before| note(before, epoch));
                count += 1;
            }
            ControlFlow::Continue(())
        });
        match scanned {
            // Such as a torn batch at the end, which recovery truncates.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
            other => other?,
        }
    }
    // A single batch is as credible as the entry before it.
    let next = if count > 1 { LeaderEpoch(i32::MAX) } else { LeaderEpoch::NONE };
    held.into_iter().for_each(|last| note(last, next));
    Ok(strays)
}
