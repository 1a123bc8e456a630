//! Decides which batches of other replicas can stand in a hole.
//!
//! Replicas compact independently, so another one's batches could lack a tombstone or a marker, or bring
//! back what one has removed. In a compacted log they are therefore taken only if what is left of the
//! damaged bytes identifies each of them, or if neither replica has removed anything there.
//!
//! A torn hole is different: this replica has compacted nothing from there on. It takes what a replica with
//! the same history has left, as it would by fetching if the crash had taken the rest of the log too. That
//! does not hold where the hole can have had a tombstone that the others have already removed.

use std::io;

use bytes::Bytes;
use ottla_records::batch::{BatchHeader, BatchView, LOG_OVERHEAD, MAGIC_V2, batches};
use ottla_types::{LeaderEpoch, Offset};

use super::rewrite::Rewrite;
use super::{Damage, DamageKind};
use crate::log::scan::Checksum;

/// Damage up to this size is compared with the batches of another replica.
const MAX_COMPARED_BYTES: u64 = 16 << 20;

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    All,
    /// Every replica has responded, and some batch is on none.
    Nowhere,
    /// The same, but the first batches were found.
    Partly,
    /// The others may have compacted these offsets differently, or compacted a lost segment away.
    Different,
    /// A replica that may have it is not available.
    Unanswered,
}

/// The search for the batches of one hole, which go into a rewrite.
pub struct Search<'a> {
    rewrite: &'a mut Rewrite,
    pub damage: &'a Damage,
    /// The first offset that is still missing.
    pub next: Offset,
    /// The offset of the first sound batch after the hole.
    pub anchor: Offset,
    damaged: Vec<u8>,
    /// The fetched batches that the first of the damaged bytes were.
    identified: Vec<u8>,
    bytes: u64,
    has_gaps: bool,
}

impl<'a> Search<'a> {
    pub fn new(rewrite: &'a mut Rewrite, damage: &'a Damage) -> io::Result<Self> {
        let len = (damage.bytes.end - damage.bytes.start).min(MAX_COMPARED_BYTES);
        let len = usize::try_from(len).unwrap_or(0);
        let damaged = rewrite.check.segment.file()?.read_to_end_at(damage.bytes.start, len)?;
        let (end, holes) = (damage.offsets.end, &rewrite.next_holes);
        let anchor = if end == holes.start { holes.end } else { end };
        let (next, identified) =
            (damage.offsets.start.max(rewrite.check.around.log_start), Vec::new());
        Ok(Self { rewrite, damage, next, anchor, damaged, identified, bytes: 0, has_gaps: false })
    }

    pub fn is_open(&self) -> bool {
        self.next < self.damage.offsets.end && !self.is_identified()
    }

    /// True if batches after a gap can be taken before all replicas have responded.
    pub fn expects_gaps(&self) -> bool {
        self.rewrite.is_compacted && self.damage.kind != DamageKind::Gap
    }

    /// True if it takes batches however their source has compacted them.
    fn takes_compacted(&self) -> bool {
        let is_torn = self.rewrite.is_compacted && self.damage.kind == DamageKind::Torn;
        self.rewrite.is_whole || is_torn && !self.rewrite.has_short_lived_tombstones
    }

    /// If it takes compacted batches: the epoch of the last offset that they replace.
    pub fn last_replaced_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_at(self.anchor + -1).filter(|_| self.takes_compacted())
    }

    /// The leader epoch that the log has for an offset.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.rewrite.check.around.epochs.epoch_for_offset(offset)
    }

    /// Batches with the same offset and epoch are the same (KIP-101).
    pub fn has_epoch_of(&self, header: &BatchHeader) -> bool {
        header.magic < MAGIC_V2 || self.epoch_at(header.base_offset) == Some(header.leader_epoch)
    }

    /// True if the damaged bytes, so far after those that are replaced, were this batch with this epoch.
    /// Then the log's epochs are wrong, and not the batch's.
    fn had_with_epoch(&self, batch: &BatchView<'_>, after: usize) -> bool {
        let at = usize::try_from(self.bytes).unwrap_or(usize::MAX).saturating_add(after);
        let own = self.damaged.get(at..).unwrap_or_default();
        let epoch = LOG_OVERHEAD..LOG_OVERHEAD + size_of::<i32>();
        was_batch(own, batch) && own.get(epoch.clone()) == batch.bytes().get(epoch)
    }

    /// The first batches of a response that can stand in the hole, and possibly one after it, which
    /// shows that no more are missing. With `trusts_epochs`, any epoch between those around it will do.
    pub fn usable(&self, records: &Bytes, trusts_epochs: bool) -> Bytes {
        let (offsets, mut next, mut len) = (&self.damage.offsets, self.next, 0);
        let possible = self.epoch_at(offsets.start + -1)..=self.epoch_at(self.anchor);
        // A wrong offset may have been copied from the very replica that is asked.
        let is_sound =
            |batch: &BatchView<'_>| batch.check_crc().is_ok() && batch.bytes() != self.damaged;
        for batch in batches(records).map_while(|batch| batch.ok().filter(is_sound)) {
            let (header, first) = (batch.header(), batch.header().base_offset);
            let is_in_order = match len {
                // The log can start within its first batch.
                0 => first >= offsets.start && header.last_offset() >= next,
                _ => first == next || first > next && self.rewrite.is_compacted,
            };
            let fits = header.next_offset() <= offsets.end || first >= offsets.end;
            let has_epoch = self.has_epoch_of(header)
                || self.had_with_epoch(&batch, len)
                || trusts_epochs && possible.contains(&Some(header.leader_epoch));
            // A batch after the hole is not stored, and can have an epoch that this log has yet to fetch.
            // Only a search that accepts the gap before it needs a source that has not diverged.
            let shows_gap = self.rewrite.is_compacted
                && first >= offsets.end
                && (trusts_epochs || !self.takes_compacted());
            if next >= offsets.end || !(is_in_order && fits && (has_epoch || shows_gap)) {
                break;
            }
            (next, len) = (header.next_offset(), len + header.total_len);
        }
        records.slice(..len)
    }

    /// Takes [usable](Self::usable) batches.
    pub fn take(&mut self, records: &[u8]) -> io::Result<()> {
        self.rewrite.reserve(records.len() as u64)?;
        for batch in batches(records).flatten() {
            let header = batch.header();
            self.has_gaps |= header.base_offset > self.next;
            self.next = header.next_offset();
            if header.base_offset >= self.damage.offsets.end {
                break;
            }
            self.has_gaps |=
                header.magic == MAGIC_V2 && header.record_count <= header.last_offset_delta;
            if self.rewrite.is_compacted
                && was_batch(&self.damaged[self.identified.len()..], &batch)
            {
                self.identified.extend_from_slice(batch.bytes());
            }
            self.rewrite.has_other_epochs |= !self.has_epoch_of(header);
            self.rewrite.patch(self.damage, &batch)?;
            self.bytes += header.total_len as u64;
        }
        Ok(())
    }

    /// Commits or drops what was taken. `failure` is why no more was found, if it is still open.
    pub fn finish(self, failure: Option<Found>) -> io::Result<Found> {
        let found = self.judge(failure)?;
        if self.is_identified() {
            // The source can also have batches in the gaps around them.
            self.rewrite.undo_patch()?;
            batches(&self.identified)
                .flatten()
                .try_for_each(|it| self.rewrite.patch(self.damage, &it))?;
        }
        match found {
            Found::All | Found::Partly => {
                self.rewrite.commit_patch(self.damage, found == Found::All)?
            }
            _ => self.rewrite.undo_patch()?,
        }
        Ok(found)
    }

    fn judge(&self, failure: Option<Found>) -> io::Result<Found> {
        let Damage { kind, bytes, offsets, .. } = self.damage;
        let is_prefix = self.bytes > 0 && !self.has_gaps && !self.rewrite.is_compacted;
        let was_whole = self.bytes == bytes.end - bytes.start
            // What a crash has taken was not compacted here.
            || *kind == DamageKind::Torn
            || *kind == DamageKind::Gap && self.rewrite.check.around.cleaned_to <= offsets.start;
        let is_same = self.is_identified() || was_whole && !self.has_gaps;
        Ok(match failure {
            Some(Found::Nowhere) if is_prefix && *kind != DamageKind::Torn => Found::Partly,
            Some(failure) => failure,
            None if self.bytes == 0 && *kind == DamageKind::Gap => {
                // A lost segment can have had a tombstone, whose key the others have removed with it.
                let may_differ = self.rewrite.is_compacted && self.rewrite.has_orphan(offsets)?;
                if may_differ { Found::Different } else { Found::Nowhere }
            }
            None if is_same || !self.rewrite.is_compacted || self.takes_compacted() => Found::All,
            None => Found::Different,
        })
    }

    fn is_identified(&self) -> bool {
        let bytes = &self.damage.bytes;
        !bytes.is_empty() && self.identified.len() as u64 == bytes.end - bytes.start
    }
}

/// True if `damaged` begins with two of the three parts of a batch: offset, checksum, and what that covers.
fn was_batch(damaged: &[u8], batch: &BatchView<'_>) -> bool {
    let (sound, len) = (batch.bytes(), batch.bytes().len());
    let covered = usize::try_from(Checksum::of(batch.header().magic).covered_from()).unwrap_or(len);
    let parts = [0..size_of::<i64>(), covered - size_of::<u32>()..covered, covered..len];
    let is_equal =
        |part: &std::ops::Range<usize>| damaged.get(part.clone()) == sound.get(part.clone());
    damaged.len() >= len && parts.iter().filter(|part| is_equal(part)).count() >= 2
}
