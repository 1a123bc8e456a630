//! Notices records that disappear between the start of a command and the moment it reads them. `[P]`
//!
//! A command that stops at the end of a topic fixes the end offsets first. Retention and DeleteRecords can
//! then delete records before it reaches them, which the broker reports as an error. Compaction is silent:
//! if a key is updated after the end was fixed, the log cleaner may remove its old value, and the new value
//! lies beyond the end. [`CatchUp`] moves the end so that the reader gets the new value.

use std::ops::Range;

use ottla_types::{SortedMap, TopicPartition};

use crate::fetch::Fetched;

/// The end of a partition moves at most this many times. A reader that needs more is too slow to ever get
/// ahead of the log cleaner.
const MAX_EXTENSIONS: u32 = 10;

/// A `Loss` says which records of a partition a reader has missed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Records within these offsets were deleted before the reader reached them.
    Deleted(Range<i64>),
    /// The partition lost its newest records, and the reader went back to this offset.
    Truncated(i64),
    /// The topic was deleted and created again.
    Recreated,
    /// Compaction may have removed values whose replacements the reader did not get.
    Compacted,
}

/// This map holds the first loss of each partition that has had one.
pub type Losses = SortedMap<TopicPartition, Loss>;

impl Loss {
    /// Returns a sentence for the user that names the partition and what is missing.
    pub fn describe(&self, name: &TopicPartition) -> String {
        match self {
            Self::Deleted(Range { start, end }) => format!(
                "{name} had records deleted before they were read, between offsets {start} and {}.",
                end - 1
            ),
            Self::Truncated(offset) => {
                format!(
                    "{name} was truncated while it was read, so reading went back to offset {offset}."
                )
            }
            Self::Recreated => format!("{name} was deleted and created again while it was read."),
            Self::Compacted => format!(
                "{name} may lack keys, because it is compacted and was written to while it was read."
            ),
        }
    }

    /// Adds this loss to the map. A partition keeps its first loss, which later deletions widen.
    pub fn add_to(self, losses: &mut Losses, name: &TopicPartition) {
        match (losses.get_mut(name), self) {
            (None, loss) => _ = losses.insert(name.clone(), loss),
            (Some(Self::Deleted(known)), Self::Deleted(more)) => {
                *known = known.start.min(more.start)..known.end.max(more.end);
            }
            (Some(_), _) => {}
        }
    }
}

/// A `CatchUp` decides how far a partition must be read so that compaction hides no key.
///
/// The cleaner removes a record only if a newer one with the same key lies below the last stable offset.
/// So whenever a response lacks offsets, the reader must go on to the last stable offset of that response.
/// This ends once the reader is in the newest part of the log, which the cleaner has not touched.
#[derive(Clone, Debug, Default)]
pub struct CatchUp {
    needed_end: i64,
    extensions: u32,
    /// The reader was never meant to get the records between its end and this offset.
    first_log_end: i64,
    /// The end must not move beyond this offset.
    limit: Option<i64>,
}

impl CatchUp {
    /// Creates the state for a reader that must stop at `limit` at the latest. `log_end` is the last stable
    /// offset at its start, so only keys that are updated later count as missing.
    pub fn limited(log_end: i64, limit: i64) -> Self {
        Self { first_log_end: log_end, limit: Some(limit), ..Self::default() }
    }

    /// Looks at the batches of a response before they are read. Returns true if compaction has removed
    /// records among them.
    pub fn note(&mut self, fetched: &Fetched) -> bool {
        let is_compacted = fetched.lacks_offsets();
        if is_compacted {
            self.needed_end = self.needed_end.max(fetched.last_stable_offset);
        }
        is_compacted
    }

    /// Returns true if a reader that stops at `end` may miss keys.
    pub fn is_needed(&self, end: i64) -> bool {
        self.needed_end > end.max(self.first_log_end)
    }

    /// Returns the offset at which a reader that has reached `end` may stop, which is `end` if no key can
    /// be missing.
    ///
    /// # Errors
    /// Fails with [`Loss::Compacted`] if the end has moved too often, or would pass its limit.
    pub fn extend(&mut self, end: i64) -> Result<i64, Loss> {
        if !self.is_needed(end) {
            return Ok(end);
        }
        if self.extensions == MAX_EXTENSIONS || self.limit.is_some_and(|it| self.needed_end > it) {
            return Err(Loss::Compacted);
        }
        self.extensions += 1;
        Ok(self.needed_end)
    }
}
