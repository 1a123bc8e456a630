//! Walks the types of a reader and a writer in pairs, and collects reasons. `[P]`
//!
//! Types form graphs with cycles. A pair counts as compatible while it is being compared. If it then
//! fails, all that was concluded from that assumption is forgotten. Failures rest on no assumption.

use std::fmt::{Arguments, Write as _};

use indexmap::{IndexMap, IndexSet};

use crate::limits::{MAX_REASONS, deeper};
use crate::{Budget, Result};

/// A format's rules for one pair of types, by their indexes.
pub trait Rules: Sized {
    fn compare(comparison: &mut Comparison<'_, Self>, reader: usize, writer: usize) -> Result<()>;

    /// Lets the schemas of reader and writer change places.
    fn swap(&mut self);
}

/// Reader, writer, and whether their schemas have changed places.
type Pair = (usize, usize, bool);

pub struct Comparison<'b, R> {
    pub rules: R,
    pub budget: &'b mut Budget,
    assumed: IndexSet<Pair>,
    /// True if the reasons were listed.
    failed: IndexMap<Pair, bool>,
    is_swapped: bool,
    /// An alternative is being tried, whose failure is no reason.
    is_trial: bool,
    has_failed: bool,
    depth: usize,
    path: String,
    reasons: Vec<String>,
}

impl<'b, R: Rules> Comparison<'b, R> {
    pub fn run(
        rules: R,
        reader: usize,
        writer: usize,
        budget: &'b mut Budget,
    ) -> Result<Vec<String>> {
        let mut this = Self {
            rules,
            budget,
            assumed: IndexSet::new(),
            failed: IndexMap::new(),
            is_swapped: false,
            is_trial: false,
            has_failed: false,
            depth: 0,
            path: String::new(),
            reasons: Vec::new(),
        };
        this.require("", reader, writer)?;
        Ok(this.reasons)
    }

    pub fn refuse(&mut self, reason: Arguments<'_>) {
        self.has_failed = true;
        if !self.is_trial && self.reasons.len() < MAX_REASONS {
            let separator = if self.path.is_empty() { "" } else { ": " };
            self.reasons.push(format!(
                "{:.1000}{separator}{:.1000}",
                self.path,
                reason.to_string()
            ));
        }
    }

    /// The pair must be compatible. `step` extends the path in reasons, unless it is empty.
    pub fn require(&mut self, step: &str, reader: usize, writer: usize) -> Result<()> {
        // A pair is looked up and stored several times.
        self.budget.spend(5)?;
        let pair = (reader, writer, self.is_swapped);
        let is_known = self.failed.get(&pair).is_some_and(|is_listed| *is_listed || self.is_trial);
        if is_known || (self.is_trial && self.has_failed) {
            self.has_failed = true;
            return Ok(());
        }
        let (position, true) = self.assumed.insert_full(pair) else { return Ok(()) };
        let path_length = self.path.len();
        if !step.is_empty() {
            _ = write!(self.path, "/{step:.100}");
        }
        let had_failed = std::mem::take(&mut self.has_failed);
        self.depth = deeper(self.depth)?;
        R::compare(self, reader, writer)?;
        self.depth -= 1;
        self.path.truncate(path_length);
        if self.has_failed {
            while self.assumed.len() > position {
                self.assumed.pop();
            }
            self.failed.insert(pair, !self.is_trial);
        }
        self.has_failed |= had_failed;
        Ok(())
    }

    /// Tries a pair without listing reasons.
    pub fn reads(&mut self, reader: usize, writer: usize) -> Result<bool> {
        let was_trial = std::mem::replace(&mut self.is_trial, true);
        let had_failed = std::mem::take(&mut self.has_failed);
        self.require("", reader, writer)?;
        self.is_trial = was_trial;
        Ok(!std::mem::replace(&mut self.has_failed, had_failed))
    }

    /// Whether the writer's type reads the data of the reader's.
    pub fn reads_in_reverse(&mut self, reader: usize, writer: usize) -> Result<bool> {
        self.swap();
        let reads = self.reads(writer, reader);
        self.swap();
        reads
    }

    fn swap(&mut self) {
        self.rules.swap();
        self.is_swapped = !self.is_swapped;
    }
}

/// Lists a formatted reason.
macro_rules! refuse {
    ($comparison:expr, $($reason:tt)*) => {
        $comparison.refuse(format_args!($($reason)*))
    };
}
pub(crate) use refuse;
