//! What a schema, a comparison and a record may cost. `[P]`

use crate::{Reference, Result, SchemaError};

/// Bytes of a schema's text, together with those of its references.
pub const MAX_SCHEMA_BYTES: usize = 8 << 20;
/// References of a schema, transitive ones included.
pub const MAX_REFERENCES: usize = 1000;
/// Levels of JSON, and of any walk through types or records. They fit on a stack of 2 MiB.
pub const MAX_DEPTH: usize = 256;
/// Bytes of a record as JSON, and of one that is encoded from JSON.
pub const MAX_RECORD_BYTES: usize = 16 << 20;
/// Steps of a default [`Budget`].
pub const MAX_STEPS: u64 = 5_000_000;
/// Values after which a sample has only what its schema requires.
pub(crate) const SAMPLE_VALUES: usize = 500;
/// Reasons that one comparison lists.
pub const MAX_REASONS: usize = 100;

/// The work that is left for a request. A step is about one look-up. Unlike a time, it gives the same
/// result on every node.
#[derive(Clone, Debug)]
pub struct Budget {
    limit: u64,
    spent: u64,
}

impl Budget {
    pub fn new(steps: u64) -> Self {
        Self { limit: steps, spent: 0 }
    }

    /// For hashing, comparing or copying `text`.
    pub(crate) fn spend_on(&mut self, text: &str) -> Result<()> {
        self.spend(1 + text.len() / 16)
    }

    #[inline(always)]
    pub fn spend(&mut self, steps: usize) -> Result<()> {
        self.spent = self.spent.saturating_add(steps as u64);
        if self.spent > self.limit { Err(self.exceeded()) } else { Ok(()) }
    }

    fn exceeded(&self) -> SchemaError {
        SchemaError::Limit(format!("too complex: the limit is {} steps", self.limit))
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(MAX_STEPS)
    }
}

// The checks run for each value of a record, and the crate is optimised for size.
#[inline(always)]
pub(crate) fn check(amount: usize, limit: usize, problem: &str, unit: &str) -> Result<()> {
    if amount > limit { Err(exceeded(limit, problem, unit)) } else { Ok(()) }
}

fn exceeded(limit: usize, problem: &str, unit: &str) -> SchemaError {
    SchemaError::Limit(format!("{problem}: the limit is {limit}{unit}"))
}

pub(crate) fn too_deep() -> SchemaError {
    exceeded(MAX_DEPTH, "nested too deeply", " levels")
}

/// The depth of the next level.
#[inline(always)]
pub(crate) fn deeper(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH { Ok(depth + 1) } else { Err(too_deep()) }
}

#[inline(always)]
pub(crate) fn check_record_size(bytes: usize) -> Result<()> {
    check(bytes, MAX_RECORD_BYTES, "the record is too large", " bytes")
}

pub(crate) fn check_texts(text: &str, references: &[Reference<'_>]) -> Result<()> {
    check(references.len(), MAX_REFERENCES, "too many references", "")?;
    let bytes = references.iter().fold(text.len(), |sum, reference| sum + reference.text.len());
    check(bytes, MAX_SCHEMA_BYTES, "the schema is too large", " bytes with its references")
}
