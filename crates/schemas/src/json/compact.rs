//! Prints JSON without blanks, and without taking it apart. `[P]`
//!
//! Most records are already written as they would be printed, or only have blanks. The parser finds that
//! out while it checks them.

use std::ops::Range;

use super::parse::{Escapes, Parser, Visitor};
use super::strings::{hash, plain_end};
use super::write_string;

/// Each key is compared with all before it, so a larger object counts as one with equal keys.
const MAX_COMPARED_KEYS: usize = 500;

/// How an array or object is written, from the best case to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Spelling {
    /// It is written as it is printed.
    #[default]
    Compact,
    /// It may have blanks and needless escapes.
    Loose,
    /// One of its objects may have equal keys.
    Ambiguous,
    /// Nobody has looked yet.
    Unknown,
}

/// Finds the spelling of the strings and keys that it visits.
#[derive(Default)]
pub(super) struct SpellingCheck {
    pub spelling: Spelling,
    /// For each open level, this has the `first_key` of the level around it, and the hashes of its keys.
    stack: Vec<u64>,
    first_key: usize,
}

impl Visitor for SpellingCheck {
    #[inline(always)]
    fn open(&mut self, _: usize) {
        if self.stack.is_empty() {
            self.stack.reserve(32);
        }
        self.stack.push(self.first_key as u64);
        self.first_key = self.stack.len();
    }

    #[inline(always)]
    fn close(&mut self, _: usize) {
        let start = self.first_key - 1;
        self.first_key = self.stack[start] as usize;
        self.stack.truncate(start);
    }

    #[inline(always)]
    fn key(&mut self, bytes: &[u8], span: Range<usize>, escapes: Escapes) {
        if let Spelling::Ambiguous = self.spelling {
            return;
        }
        let (hash, keys) = (hash(bytes, span), &*self.stack);
        let mut at = self.first_key;
        while at < keys.len() && keys[at] != hash {
            at += 1;
        }
        if at < keys.len() || at - self.first_key > MAX_COMPARED_KEYS || escapes == Escapes::Other {
            self.spelling = Spelling::Ambiguous;
        } else {
            self.stack.push(hash);
        }
    }

    #[inline(always)]
    fn scalar(&mut self, _: Range<usize>, escapes: Escapes) {
        if escapes == Escapes::Other {
            self.spelling = self.spelling.max(Spelling::Loose);
        }
    }
}

/// Appends a valid text without its blanks and needless escapes.
pub(super) fn write_loose(out: &mut String, text: &str) {
    out.reserve(text.len());
    let bytes = text.as_bytes();
    let (mut copied, mut at) = (0, 0);
    while at < bytes.len() {
        let start = at;
        at += 1;
        match bytes[start] {
            ..=b' ' => out.push_str(&text[copied..start]),
            b'"' => {
                at = plain_end(bytes, at) + 1;
                if bytes[at - 1] == b'"' {
                    continue;
                }
                let mut parser = Parser { at: start, ..Parser::new(text) };
                out.push_str(&text[copied..start]);
                write_string(out, &parser.string().unwrap_or_default());
                at = parser.at;
            }
            _ => continue,
        }
        copied = at;
    }
    out.push_str(&text[copied..]);
}
