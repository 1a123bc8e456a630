//! Reads all batches of a segment, checks them, and goes on after damage. It changes nothing.
//!
//! The checksum of a batch covers neither its base offset nor its length. So a batch counts as sound
//! only when the next one does not contradict it. Leader epochs are left to `epochs.rs`.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ottla_records::append_plan::BatchFacts;
use ottla_records::batch::{BatchHeader, BatchView, HEADER_LEN, LOG_OVERHEAD, MAGIC_END, MAGIC_V2};
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache;
use ottla_types::Offset;

use super::{Damage, DamageKind};
use crate::log::scan::Checksum;

/// Number of bytes per read.
pub const PAGE: usize = 1 << 20;
/// The bytes of a batch that have its length.
pub const LENGTH: Range<usize> = 8..LOG_OVERHEAD;

/// A sound batch.
#[derive(Clone, Debug)]
pub struct WalkedBatch {
    pub position: u64,
    pub facts: BatchFacts,
}

impl WalkedBatch {
    fn end(&self) -> u64 {
        self.position + self.facts.header.total_len as u64
    }
}

/// A walk over one segment.
#[derive(Debug)]
pub struct SegmentWalk {
    /// Damage from this offset on may be an interrupted write. The bytes after it are not searched
    /// for batches, because the value of a record can look like one.
    pub unsynced_from: Offset,
    /// A last batch after a gap counts as damaged if it ends later, because nothing confirms its offset.
    pub confirmed_end: Offset,
    /// It reads from the disk itself, and leaves the page cache as it is.
    pub bypasses_cache: bool,
    file: Arc<dyn DiskFile>,
    size: u64,
    base: Offset,
    following: Option<Offset>,
    position: u64,
    /// The end of the last sound batch.
    reached: Offset,
    /// Sound unless the next batch contradicts it.
    held: Option<WalkedBatch>,
    /// The start of damage that no sound batch has followed yet.
    broken_at: Option<u64>,
    damaged: Vec<Damage>,
    page: Vec<u8>,
    page_start: u64,
}

impl SegmentWalk {
    /// Over the first `size` bytes of the segment at `base`, whose offsets are below `following`.
    pub fn new(
        file: Arc<dyn DiskFile>,
        size: u64,
        base: Offset,
        following: Option<Offset>,
    ) -> Self {
        Self {
            unsynced_from: Offset(i64::MAX),
            confirmed_end: Offset(i64::MAX),
            bypasses_cache: false,
            file,
            size,
            base,
            following,
            position: 0,
            reached: base,
            held: None,
            broken_at: None,
            damaged: Vec::new(),
            page: Vec::new(),
            page_start: 0,
        }
    }

    /// Leaves out the batches before `position`, which end at `offset`.
    pub fn skip_to(&mut self, position: u64, offset: Offset) {
        (self.position, self.reached) = (position, offset);
    }

    /// The damage before the batch that was returned last; after the end, all of it.
    pub fn damaged(&self) -> &[Damage] {
        &self.damaged
    }

    /// The next sound batch; `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<WalkedBatch>> {
        while self.position < self.size {
            let position = self.position;
            let sound = match self.batch_at(position)? {
                Some(batch) => {
                    self.position = batch.end();
                    self.judge(batch)?
                }
                None => {
                    let sound = self.accept_held();
                    self.broken_at.get_or_insert(position);
                    self.position = self.next_batch_after(position)?;
                    sound
                }
            };
            if sound.is_some() {
                return Ok(sound);
            }
        }
        let end = self.held.as_ref().map(|held| held.facts.header.next_offset());
        if end > Some(self.confirmed_end) && self.broken_at.is_none() && self.has_gap() {
            self.reject_held();
        }
        if let Some(last) = self.accept_held() {
            return Ok(Some(last));
        }
        self.end_damage(self.size, self.following.unwrap_or(self.reached));
        Ok(None)
    }

    /// Compares a batch with the one before it, which is returned if it is sound.
    fn judge(&mut self, batch: WalkedBatch) -> io::Result<Option<WalkedBatch>> {
        let header = batch.facts.header;
        let mut fits = self.fits(&header);
        if let Some(held) = self.held.as_ref().map(|held| held.facts.header).filter(|_| fits) {
            let is_overlapping = header.base_offset < held.next_offset();
            if is_overlapping && self.has_gap() {
                // Either can be wrong, unless this batch is exactly where it would be without the gap,
                // and has no room after the other one.
                let after = self.batch_at(batch.end())?.map(|it| it.facts.header.base_offset);
                let room = after
                    .or(self.following)
                    .map_or(0, |it| it.max(self.reached) - held.next_offset());
                fits = header.base_offset - self.reached == held.next_offset() - held.base_offset
                    && room < header.next_offset() - header.base_offset;
                self.reject_held();
            } else if is_overlapping {
                fits = false;
            }
        }
        let sound = self.accept_held();
        if fits {
            self.held = Some(batch);
        } else {
            self.broken_at.get_or_insert(batch.position);
        }
        Ok(sound)
    }

    fn has_gap(&self) -> bool {
        let held = self.held.as_ref().map(|held| &held.facts.header);
        held.is_some_and(|held| held.magic == MAGIC_V2 && held.base_offset > self.reached)
    }

    fn fits(&self, header: &BatchHeader) -> bool {
        let (first, last) = (header.base_offset, header.last_offset());
        (self.reached..=last).contains(&first)
            && last - self.base <= i64::from(i32::MAX)
            && self.following.is_none_or(|following| last < following)
    }

    fn accept_held(&mut self) -> Option<WalkedBatch> {
        let held = self.held.take()?;
        let header = &held.facts.header;
        self.end_damage(held.position, header.base_offset);
        self.reached = header.next_offset();
        Some(held)
    }

    fn reject_held(&mut self) {
        if let Some(held) = self.held.take() {
            self.broken_at.get_or_insert(held.position);
        }
    }

    fn end_damage(&mut self, position: u64, offset: Offset) {
        if let Some(start) = self.broken_at.take() {
            let offsets = self.reached..offset;
            self.damaged.push(Damage::new(
                DamageKind::Corrupt,
                self.base,
                start..position,
                offsets,
            ));
        }
    }

    /// Where the next batch begins after the bad bytes at `position`; the size if none does.
    fn next_batch_after(&mut self, position: u64) -> io::Result<u64> {
        let Some(&head) = self.bytes_at(position, HEADER_LEN)?.first_chunk::<HEADER_LEN>() else {
            return Ok(self.size);
        };
        let declared = u32::from_be_bytes(head[LENGTH].try_into().unwrap_or_default());
        let end_with = |length: u32| position + LOG_OVERHEAD as u64 + u64::from(length);
        // If one bit of the length is wrong, the checksum shows which.
        for length in (0..32).map(|bit| declared ^ (1 << bit)) {
            let mut mended = head;
            mended[LENGTH].copy_from_slice(&length.to_be_bytes());
            if let Ok(header) = BatchHeader::parse(&mended)
                && (end_with(length) == self.size || self.may_begin_at(end_with(length))?)
                && self.has_checksum(position, &header)?
            {
                return Ok(end_with(length));
            }
        }
        if declared > 0 && self.may_begin_at(end_with(declared))? {
            return Ok(end_with(declared));
        }
        if self.reached < self.unsynced_from {
            for candidate in position + 1..self.size {
                if self.may_begin_at(candidate)? && self.batch_at(candidate)?.is_some() {
                    return Ok(candidate);
                }
            }
        }
        Ok(self.size)
    }

    /// True if there is a header at `position` whose offsets can come next.
    fn may_begin_at(&mut self, position: u64) -> io::Result<bool> {
        let bytes = self.bytes_at(position, HEADER_LEN)?;
        if bytes.len() < MAGIC_END {
            return Ok(false);
        }
        Ok(BatchHeader::parse(bytes).is_ok_and(|header| self.fits(&header)))
    }

    /// The batch at `position`, if it is complete and has the right checksum.
    fn batch_at(&mut self, position: u64) -> io::Result<Option<WalkedBatch>> {
        let Ok(header) = BatchHeader::parse(self.bytes_at(position, HEADER_LEN)?) else {
            return Ok(None);
        };
        if !self.has_checksum(position, &header)? {
            return Ok(None);
        }
        let mut facts = BatchFacts { header, marker: None };
        if header.attributes.is_control()
            && let Ok(batch) = BatchView::parse(self.bytes_at(position, header.total_len)?)
        {
            facts = BatchFacts::of(&batch);
        }
        Ok(Some(WalkedBatch { position, facts }))
    }

    fn has_checksum(&mut self, position: u64, header: &BatchHeader) -> io::Result<bool> {
        let mut checksum = Checksum::of(header.magic);
        let (mut next, end) =
            (position + checksum.covered_from(), position + header.total_len as u64);
        if end > self.size {
            return Ok(false);
        }
        while next < end {
            let piece = self.bytes_at(next, 1)?;
            let left = usize::try_from(end - next).unwrap_or(usize::MAX);
            let piece = piece.get(..left).unwrap_or(piece);
            if piece.is_empty() {
                return Ok(false);
            }
            checksum.update(piece);
            next += piece.len() as u64;
        }
        Ok(checksum.finish() == header.crc)
    }

    /// The bytes from `position` on: at least `least`, unless the file or a page has fewer.
    fn bytes_at(&mut self, position: u64, least: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        if left == 0 {
            return Ok(&[]);
        }
        let page_end = self.page_start + self.page.len() as u64;
        if position < self.page_start || position + least.min(left) as u64 > page_end {
            self.page.resize(left.min(PAGE), 0);
            let read = match self.bypasses_cache {
                true => page_cache::read_past_cache(&*self.file, &mut self.page, position)?,
                false => self.file.read_at(&mut self.page, position)?,
            };
            self.page.truncate(read);
            self.page_start = position;
        }
        let inside = usize::try_from(position - self.page_start).unwrap_or(usize::MAX);
        Ok(self.page.get(inside..).unwrap_or_default())
    }
}
