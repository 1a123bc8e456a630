//! Splits text into JSON documents, or an array into its items, by counting brackets. `[P]`

use ottla_schemas::json::{plain_end, string_end};
use serde::de::IgnoredAny;

use super::{Counts, Item, Layout, Pending, Place, ReadError, Take, UTF8_MARK, Unit};

pub struct DocumentSplitter {
    pub counts: Counts,
    layout: Layout,
    is_in_array: bool,
    pending: Pending,
    /// `None` between items.
    open: Option<OpenItem>,
    is_after_cr: bool,
}

struct OpenItem {
    place: Place,
    nesting: Nesting,
}

/// How far a JSON document has come.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The last thing besides blanks was a value, so that no other can begin.
    is_after_value: bool,
}

impl Nesting {
    /// False if the document cannot go on with this byte. This only looks for a missing quote or
    /// bracket, with which one document would swallow all that follow.
    fn advance(&mut self, byte: u8) -> bool {
        match byte {
            b'\n' if self.is_in_string => return false,
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' if self.is_after_value => return false,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            ..=b' ' => return true,
            _ => {}
        }
        self.is_after_value = !matches!(byte, b'{' | b'[' | b',' | b':');
        true
    }

    /// Advances over the bytes from `at` on that can end neither a line nor the document, and returns
    /// the place after them. They are most of a record, and need no [`Role`].
    fn skip(&mut self, bytes: &[u8], mut at: usize) -> usize {
        if self.is_in_string || self.depth == 0 {
            return if self.is_in_string && !self.is_escaped { string_end(bytes, at) } else { at };
        }
        while at < bytes.len() {
            match bytes[at] {
                b'"' => {
                    self.is_after_value = true;
                    // Most strings have no escapes, and need no call.
                    at = plain_end(bytes, at + 1);
                    if at < bytes.len() && bytes[at] == b'\\' {
                        at = string_end(bytes, at);
                    }
                    if at >= bytes.len() || bytes[at] != b'"' {
                        self.is_in_string = true;
                        break;
                    }
                }
                b',' | b':' => self.is_after_value = false,
                b'{' | b'[' if !self.is_after_value => self.depth += 1,
                b'}' | b']' if self.depth > 1 => {
                    self.depth -= 1;
                    self.is_after_value = true;
                }
                b'{' | b'[' | b'}' | b']' | ..b' ' => break,
                b' ' => {}
                _ => self.is_after_value = true,
            }
            at += 1;
        }
        at
    }

    fn is_outside(&self) -> bool {
        self.depth == 0 && !self.is_in_string
    }
}

/// What a byte is to the items.
enum Role {
    Between,
    Within,
    Last,
    /// It ends an item without being part of it.
    Separator,
    Invalid,
}

impl DocumentSplitter {
    pub fn new(counts: Counts, layout: Layout, max_len: usize) -> Self {
        Self {
            counts,
            layout,
            is_in_array: false,
            pending: Pending::new(max_len),
            open: None,
            is_after_cr: false,
        }
    }

    pub fn push<E: From<ReadError>>(&mut self, piece: &[u8], take: Take<'_, E>) -> Result<(), E> {
        let mut start = 0;
        let mut next = 0;
        while next < piece.len() {
            let byte = piece[next];
            next += 1;
            self.counts.lines += usize::from(self.is_after_cr && byte != b'\n');
            self.is_after_cr = byte == b'\r';
            match self.role(byte)? {
                Role::Between | Role::Within => {}
                Role::Last => self.end(&piece[start..next], take)?,
                Role::Separator => self.end(&piece[start..next - 1], take)?,
                Role::Invalid => {
                    let place = self.place();
                    // A parser tells better what is wrong, unless the item is too long for it.
                    self.end(&piece[start..next], take)?;
                    return Err(place.error("it is not JSON").into());
                }
            }
            self.counts.lines += usize::from(byte == b'\n');
            match &mut self.open {
                None => start = next,
                // The next byte decides whether a line has ended.
                Some(_) if self.is_after_cr => {}
                Some(open) => next = open.nesting.skip(piece, next),
            }
        }
        self.pending.keep(&piece[start..]);
        Ok(())
    }

    pub fn finish<E: From<ReadError>>(mut self, take: Take<'_, E>) -> Result<(), E> {
        match self.is_in_array {
            true => Err(self.place().error("the input ends within its array").into()),
            false => self.end(&[], take),
        }
    }

    /// The text is counted again when it is read again.
    pub fn unread(mut self) -> Option<(Counts, Vec<u8>)> {
        let counts = Counts { lines: self.place().line - 1, ..self.counts };
        let mut text = Vec::from_iter(self.is_in_array.then_some(b'['));
        text.extend((self.is_after_cr && self.open.is_none()).then_some(b'\r'));
        text.extend_from_slice(self.pending.end_with(&[]).ok()?);
        Some((counts, text))
    }

    /// Of the open item, or else of one that begins now.
    fn place(&self) -> Place {
        let line = self.counts.lines + 1;
        let number = self.counts.items + 1;
        match &self.open {
            Some(open) => open.place,
            None if self.is_in_array => Place { unit: Unit::ArrayItem, number, line },
            None if self.layout == Layout::Records => Place::of_line(line),
            None => Place { unit: Unit::Document, number, line },
        }
    }

    fn role(&mut self, byte: u8) -> Result<Role, ReadError> {
        let Some(OpenItem { place, nesting }) = &mut self.open else { return self.begin(byte) };
        let separates = nesting.is_outside()
            && match place.unit {
                Unit::ArrayItem => matches!(byte, b',' | b']'),
                Unit::Line => matches!(byte, b'\r' | b'\n'),
                _ => byte.is_ascii_whitespace(),
            };
        Ok(if separates {
            self.is_in_array &= byte != b']';
            Role::Separator
        } else if !nesting.advance(byte) {
            Role::Invalid
        } else if matches!((place.unit, byte), (Unit::Document, b'}' | b']' | b'"'))
            && nesting.is_outside()
        {
            Role::Last
        } else {
            Role::Within
        })
    }

    /// The role of a byte while no item is open.
    fn begin(&mut self, byte: u8) -> Result<Role, ReadError> {
        match (byte, self.is_in_array) {
            // Files that were concatenated can have a byte-order mark before any document.
            _ if byte.is_ascii_whitespace() || UTF8_MARK.contains(&byte) => {}
            (b']', true) => self.is_in_array = false,
            (b'[', false) if self.layout != Layout::Documents => self.is_in_array = true,
            (_, false) if self.layout == Layout::Array => {
                return Err(Place::of_line(self.place().line).error("expected a JSON array"));
            }
            _ => {
                self.open = Some(OpenItem { place: self.place(), nesting: Nesting::default() });
                return self.role(byte);
            }
        }
        Ok(Role::Between)
    }

    fn end<E: From<ReadError>>(&mut self, part: &[u8], take: Take<'_, E>) -> Result<(), E> {
        let Some(OpenItem { place, .. }) = self.open.take() else { return Ok(()) };
        self.counts.items += 1;
        let text = self.pending.end_with(part);
        // Records are checked when they are parsed.
        let (Ok(value), false) = (text, self.layout.has_records()) else {
            return take(Item { place, text, schema: None });
        };
        let parsed = serde_json::from_slice::<IgnoredAny>(value);
        parsed.map_err(|error| place.error(format!("it is not JSON: {error}")))?;
        match self.layout {
            // Their indentation belongs to the array.
            Layout::Array => take(Item { place, text: Ok(&without_blanks(value)), schema: None }),
            _ => take(Item { place, text, schema: None }),
        }
    }
}

/// Valid JSON on one line. Strings and numbers stay as they are written.
pub fn without_blanks(json: &[u8]) -> Vec<u8> {
    let mut nesting = Nesting::default();
    let mut kept = json.to_vec();
    kept.retain(|byte| {
        nesting.advance(*byte);
        nesting.is_in_string || !byte.is_ascii_whitespace()
    });
    kept
}

/// The reverse of [`without_blanks`], with a line for each member and item.
pub(crate) fn indented(json: &[u8]) -> Vec<u8> {
    let mut nesting = Nesting::default();
    let mut text = Vec::new();
    for (at, byte) in json.iter().enumerate() {
        nesting.advance(*byte);
        text.push(*byte);
        let depth = match (byte, json.get(at + 1)) {
            _ if nesting.is_in_string => continue,
            (b'{' | b'[', Some(b'}' | b']')) => continue,
            (b'{' | b'[' | b',', _) | (_, None) => nesting.depth,
            (_, Some(b'}' | b']')) => nesting.depth.saturating_sub(1),
            _ => {
                text.extend((*byte == b':').then_some(b' '));
                continue;
            }
        };
        text.push(b'\n');
        text.resize(text.len() + 2 * depth, b' ');
    }
    text
}
