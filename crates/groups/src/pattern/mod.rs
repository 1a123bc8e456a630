//! Regular expressions of clients, in the syntax of RE2/J, which Kafka uses. `[P]`
//!
//! That syntax differs from the one of Rust's libraries in many details, so `parser.rs` reads it
//! and `regex-automata` only matches. Matching takes linear time.

mod classes;
mod parser;
#[cfg(test)]
mod tests;

use regex_automata::meta::Regex;
use regex_syntax::hir::{Hir, Look};

/// Maximum size of a pattern: its characters and the ranges of its classes, each as often as it is
/// repeated. RE2/J has no such limit.
pub const MAX_SIZE: usize = 100_000;
/// Maximum depth of groups and repetitions within each other.
pub const MAX_DEPTH: usize = 100;
/// Maximum memory of a compiled pattern. Those within [`MAX_SIZE`] need less.
const MAX_COMPILED_BYTES: usize = 32 << 20;

/// Why a pattern is refused. Syntax errors have the texts of RE2/J.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// A range whose end is before its start, or an unknown class.
    #[error("invalid character class range")]
    InvalidRange,
    /// An unknown escape, or a backreference.
    #[error("invalid escape sequence")]
    InvalidEscape,
    /// A group name that is not a word.
    #[error("invalid named capture")]
    InvalidName,
    /// Two groups with one name.
    #[error("duplicate capture group name")]
    DuplicateName,
    /// Unknown flags, or a lookaround.
    #[error("invalid or unsupported Perl syntax")]
    InvalidFlags,
    /// A repetition directly after another.
    #[error("invalid nested repetition operator")]
    NestedRepetition,
    /// More than 1000 repetitions, or a maximum below the minimum.
    #[error("invalid repeat count")]
    InvalidCount,
    /// A repetition of nothing.
    #[error("missing argument to repetition operator")]
    NothingToRepeat,
    /// A class without its end.
    #[error("missing closing ]")]
    MissingBracket,
    /// A group without its end.
    #[error("missing closing )")]
    MissingParenthesis,
    /// A group without its start, which RE2/J calls an internal error.
    #[error("regexp/syntax: internal error")]
    UnexpectedParenthesis,
    /// A backslash without a character after it.
    #[error("trailing backslash at end of expression")]
    TrailingBackslash,
    /// See [`MAX_SIZE`].
    #[error("expression too large")]
    TooLarge,
    /// See [`MAX_DEPTH`].
    #[error("expression nests too deeply")]
    TooDeep,
}

/// A compiled pattern. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern, which takes milliseconds for a large one.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        let whole = vec![Hir::look(Look::Start), parser::parse(text)?, Hir::look(Look::End)];
        let config = Regex::config().nfa_size_limit(Some(MAX_COMPILED_BYTES)).auto_prefilter(false);
        let regex = Regex::builder().configure(config).build_from_hir(&Hir::concat(whole));
        regex.map(Self).map_err(|_| PatternError::TooLarge)
    }

    /// Whether the pattern matches the whole text.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// Checks the syntax and the limits of a pattern, without compiling it.
pub fn validate(text: &str) -> Result<(), PatternError> {
    parser::parse(text).map(drop)
}
