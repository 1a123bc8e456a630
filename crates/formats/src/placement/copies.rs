//! Decides whether records from another topic keep their partitions, or are placed by their keys. `[P]`

use ottla_client::partitioner::KeyHash;

use super::{Fit, KeySample};

/// How the records of a copy are placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyPlacement {
    /// Each record keeps its partition.
    Keep,
    /// The keys decide, with this hash.
    Hashed(KeyHash),
}

/// No hash describes how the source has placed its keys, and the target may have another number of
/// partitions. So it is unknown where the next record of a key will go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownPartitioner;

/// What is known about the topic that records are copied from.
#[derive(Clone, Copy)]
pub struct CopySource<'s> {
    /// These are the keys that are copied, with their partitions in the source.
    pub keys: &'s KeySample,
    /// No more records follow those in `keys`.
    pub is_whole: bool,
    /// This is the source's number of partitions, if it can be asked.
    pub count: Option<i32>,
    /// The source's recent keys show this hash.
    pub hash: Option<KeyHash>,
    /// This is false if the keys get other bytes, or the user wants them to decide.
    pub may_keep: bool,
    /// The records are a backup or a pipe, so a few keys that miss the target's hash stay where they are.
    pub is_export: bool,
}

impl CopySource<'_> {
    /// Returns the source's most likely number of partitions.
    pub fn likely_count(&self) -> i32 {
        self.count_with(self.keys.fit(self.count))
    }

    fn count_with(&self, fit: Option<Fit>) -> i32 {
        let guess = || fit.or_else(|| self.keys.guess(None)).map_or(1, |it| it.count);
        self.count.unwrap_or_else(|| guess().max(self.keys.least_count()))
    }
}

/// Decides for a target with `count` partitions, whose recent keys show `target_hash`.
pub fn place_copies(
    source: CopySource<'_>,
    target_hash: Option<KeyHash>,
    count: i32,
) -> Result<CopyPlacement, UnknownPartitioner> {
    let keys = source.keys;
    let fit = keys.fit(source.count);
    let source_hash = source.hash.or_else(|| fit.map(|it| it.hash));
    let may_keep = source.may_keep && keys.least_count() <= count;
    let is_same_size = source.count_with(fit) == count;
    if let Some(hash) = target_hash {
        // The first keys of a stream can fit by chance.
        let agrees = source.is_whole && keys.all_fit(hash, count)
            || is_same_size && source_hash == Some(hash);
        let keeps = may_keep && source.is_export && agrees;
        return Ok(if keeps { CopyPlacement::Keep } else { CopyPlacement::Hashed(hash) });
    }
    let is_vague = source.count.is_none() && fit.is_none();
    // Another hash can fit a few keys by chance, but so can Java's with more partitions.
    let suits = |hash| {
        keys.all_fit(hash, count) && (hash == KeyHash::Murmur2 || source.count_with(fit) >= count)
    };
    if may_keep && (is_same_size || is_vague && KeyHash::ALL.into_iter().any(suits)) {
        return Ok(CopyPlacement::Keep);
    }
    // The start of an export has only some partitions, so the source may be as large as the target.
    let may_be_custom = may_keep && is_vague && !source.is_whole;
    match source_hash {
        Some(hash) => Ok(CopyPlacement::Hashed(hash)),
        None if source.may_keep && count > 1 && (may_be_custom || keys.is_custom(source.count)) => {
            Err(UnknownPartitioner)
        }
        None => {
            let guess = source.count.and_then(|count| keys.guess(Some(count)));
            Ok(CopyPlacement::Hashed(guess.map_or(KeyHash::Murmur2, |it| it.hash)))
        }
    }
}
