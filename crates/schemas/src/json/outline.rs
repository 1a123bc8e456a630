//! The places of all keys and values in a JSON text, for several look-ups after one pass. `[P]`

use std::ops::Range;

use super::parse::{Escapes, Parser, Visitor};

/// The place of a key or a value. Those within an array or object follow it directly.
#[derive(Clone, Copy, Debug, Default)]
pub struct Span {
    /// This is the position of its first byte in the text.
    pub start: u32,
    /// This is the position after its last byte.
    pub end: u32,
    /// This is the index of the first span that is not within this one.
    pub next: u32,
    /// This is true for a key or a string with a backslash.
    pub has_escapes: bool,
}

/// Returns the spans of a text down to `max_depth` levels within its value, or `None` if it is not JSON.
/// Unlike [`parse`](super::parse()), this takes any depth, and numbers of any length.
pub fn outline(text: &str, max_depth: usize) -> Option<Vec<Span>> {
    u32::try_from(text.len()).ok()?;
    let mut outline = Outline { max_depth, ..Outline::default() };
    let mut parser = Parser { has_limits: false, ..Parser::new(text) };
    parser.walk(0, &mut outline).and_then(|()| parser.end()).ok()?;
    outline.spans.truncate(outline.count as usize);
    Some(outline.spans)
}

#[derive(Default)]
struct Outline {
    /// Only the first `count` spans are in use.
    spans: Vec<Span>,
    count: u32,
    /// This is the index of the innermost open span. Its `next` is the index of the one around it.
    innermost: u32,
    depth: usize,
    max_depth: usize,
}

impl Outline {
    /// The crate is optimised for size, so a `push` for each span would cost more than the parsing.
    #[inline(always)]
    fn add(&mut self, span: Span) {
        let index = self.count as usize;
        if index == self.spans.len() {
            self.spans.resize(index + 64, Span::default());
        }
        self.spans.as_mut_slice()[index] = span;
        self.count += 1;
    }
}

impl Visitor for Outline {
    #[inline(always)]
    fn open(&mut self, start: usize) {
        if self.depth <= self.max_depth {
            let next = std::mem::replace(&mut self.innermost, self.count);
            self.add(Span { start: start as u32, end: 0, next, has_escapes: false });
        }
        self.depth += 1;
    }

    #[inline(always)]
    fn close(&mut self, end: usize) {
        self.depth -= 1;
        if self.depth <= self.max_depth {
            let next = self.count;
            let span = &mut self.spans.as_mut_slice()[self.innermost as usize];
            self.innermost = std::mem::replace(&mut span.next, next);
            span.end = end as u32;
        }
    }

    #[inline(always)]
    fn key(&mut self, _: &[u8], span: Range<usize>, escapes: Escapes) {
        self.scalar(span, escapes);
    }

    #[inline(always)]
    fn scalar(&mut self, span: Range<usize>, escapes: Escapes) {
        if self.depth <= self.max_depth {
            let (start, end, next) = (span.start as u32, span.end as u32, self.count + 1);
            self.add(Span { start, end, next, has_escapes: escapes != Escapes::None });
        }
    }
}
