//! Divides a remote segment into chunks of whole batches, which can be downloaded side by side. `[P]`
//!
//! The first boundaries are entries of the offset index, which has no checksum. Each chunk that was
//! verified replaces the next one by what its batches show. So a wrong or sparse index only costs time.

use std::ops::Range;

use ottla_types::Offset;

use crate::record::RemoteSegment;

/// The size at which a chunk ends at the next entry of the index.
pub const CHUNK_BYTES: u64 = 3 << 19;
/// Maximum size of a chunk with more than one batch.
pub const MAX_CHUNK_BYTES: u64 = 2 * CHUNK_BYTES;
/// Minimum size of a download, unless the next boundary comes first.
pub const MIN_CHUNK_BYTES: u64 = 32 << 10;
/// Number of boundaries that smaller chunks may add.
const SPARE_BOUNDARIES: usize = 64;

/// The start of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundary {
    pub position: u64,
    /// No earlier batch has this offset or a higher one.
    pub from: Offset,
    /// `from` is the end of the previous batch. Otherwise it is the end of one in the chunk.
    pub is_exact: bool,
}

/// The boundaries of a segment, in order. The first is its start.
#[derive(Debug)]
pub struct Boundaries {
    known: Vec<Boundary>,
    size: u64,
}

impl Boundaries {
    pub fn new(segment: &RemoteSegment, offset_index: &[u8]) -> Self {
        let mut last = Boundary { position: 0, from: segment.start, is_exact: true };
        let mut known = vec![last];
        for entry in offset_index.as_chunks::<8>().0 {
            let entry = u64::from_be_bytes(*entry);
            let from = Offset(segment.start.0.saturating_add((entry >> 32).cast_signed() + 1));
            let position = entry & u64::from(u32::MAX);
            if (last.position + CHUNK_BYTES..segment.size).contains(&position)
                && last.from < from
                && from <= segment.end
            {
                last = Boundary { position, from, is_exact: false };
                known.push(last);
            }
        }
        Self { known, size: segment.size }
    }

    /// The chunk in which the search for `offset` begins, and the later ones that are known. Each is
    /// cut at `max_bytes`.
    pub fn chunks_from(
        &self,
        offset: Offset,
        max_bytes: u64,
    ) -> impl Iterator<Item = (Boundary, Range<u64>)> {
        let first = self.known.partition_point(|it| it.from <= offset).saturating_sub(1);
        let starts = &self.known[first..];
        let ends = starts.iter().skip(1).map(|next| next.position).chain([self.size]);
        let chunks = starts
            .iter()
            .zip(ends)
            .map(move |(start, end)| (*start, start.position..end.min(start.position + max_bytes)));
        chunks.filter(|(_, bytes)| !bytes.is_empty())
    }

    /// Notes that the verified batches from `start` on end at `end`.
    pub fn learn(&mut self, start: u64, end: Boundary) {
        let is_before = |it: &Boundary| it.position <= start && it.from < end.from;
        self.known.retain(|it| is_before(it) || it.position > end.position && it.from > end.from);
        self.known.insert(self.known.partition_point(is_before), end);
        if self.known.len() > self.max_len() {
            let mut next = 0;
            self.known.retain(|it| {
                let is_kept = it.position >= next || (start..=end.position).contains(&it.position);
                next = if is_kept { it.position + CHUNK_BYTES } else { next };
                is_kept
            });
        }
    }

    /// Drops an entry of the index at which no valid batch begins.
    pub fn reject(&mut self, boundary: Boundary) {
        self.known.retain(|it| it.is_exact || *it != boundary);
    }

    /// The memory that they can come to use.
    pub fn memory(&self) -> usize {
        self.max_len() * size_of::<Boundary>()
    }

    fn max_len(&self) -> usize {
        (self.size / CHUNK_BYTES + 2) as usize * 2 + SPARE_BOUNDARIES
    }
}
