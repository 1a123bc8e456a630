//! The reader for files of records, which the commands and the web UI share. `[P]`
//!
//! ```text
//! bytes ─┬─> UTF-8, or utf16 ─> lines, or documents ─┬─> Item ─> value, or json_record (fields, web_ui)
//!        └─> container (Avro) ───────────────────────┘
//! ```
//!
//! The user names the [`Layout`], or it follows from the [`InputFormat`]. The reader itself notices only
//! what a file says about itself: a byte-order mark, gzip, or an Avro container. Input arrives in pieces, and only one unfinished item is kept.

mod checks;
mod container;
mod detection;
mod documents;
mod fast_path;
mod fields;
mod json_record;
mod lines;
mod redpanda_console;
mod schema_field;
#[cfg(test)]
mod tests;
mod utf16;
mod web_ui;
#[cfg(test)]
mod web_ui_tests;

use std::fmt;

use encoding_rs::{Encoding, UTF_8};
use ottla_schemas::Schema;

pub use self::checks::{LIKELY_SECONDS, check_partition};
use self::container::{Container, MAGIC};
pub use self::container::{MAX_HEADER_BYTES as MAX_CONTAINER_HEADER_BYTES, container_schema};
pub use self::detection::{
    CSV_EXPORT, FirstValue, InputFormat, MAX_DETECTED_BYTES, is_csv_export, is_empty_line,
    is_unfinished_json,
};
use self::documents::DocumentSplitter;
pub(crate) use self::documents::indented;
pub use self::documents::without_blanks;
pub use self::json_record::{DECODING_DOUBTS, Form, JsonRecord, MAX_EXPANSION};
use self::lines::LineSplitter;
pub use self::schema_field::SchemaField;
use self::utf16::Utf16;
pub use self::web_ui::{OrderCheck, REVERSED};

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const GZIP_MAGIC: &[u8] = b"\x1f\x8b\x08";

/// What a text consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A value on each line.
    Lines,
    /// The same, and CR alone ends a line too.
    CrLines,
    /// As `CrLines`, and nothing is detected, as in Kafka's tools.
    RawLines,
    /// JSON values, wherever their lines end.
    Documents,
    /// JSON values in an array.
    Array,
    /// [`JsonRecord`]s that each begin on a new line, or their array.
    Records,
    /// The same, wherever their lines end.
    RecordDocuments,
}

impl Layout {
    pub fn has_records(self) -> bool {
        matches!(self, Self::Records | Self::RecordDocuments)
    }
}

/// What the items of an input are counted as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unit {
    #[default]
    Line,
    Document,
    ArrayItem,
    /// Of a container. It is read as a JSON value.
    AvroRecord,
    File,
}

impl Unit {
    pub fn name(self) -> &'static str {
        match self {
            Self::Line => "line",
            Self::Document => "document",
            Self::ArrayItem | Self::AvroRecord => "record",
            Self::File => "file",
        }
    }
}

/// Where an item is in its input. Both numbers count from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub unit: Unit,
    pub number: usize,
    /// On which it begins.
    pub line: usize,
}

impl Place {
    pub fn of_line(line: usize) -> Self {
        Self { unit: Unit::Line, number: line, line }
    }

    pub fn error(self, reason: impl Into<String>) -> ReadError {
        ReadError { place: self, reason: reason.into() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.unit.name(), self.number)?;
        if self.unit == Unit::ArrayItem { write!(f, " (line {})", self.line) } else { Ok(()) }
    }
}

/// Nothing can be read from this place on.
#[derive(Debug, PartialEq, Eq)]
pub struct ReadError {
    pub place: Place,
    pub reason: String,
}

/// A part of the input that becomes one record.
#[derive(Clone, Copy, Debug)]
pub struct Item<'i> {
    pub place: Place,
    /// Only its length if it is too long.
    pub text: Result<&'i [u8], usize>,
    /// That of an Avro container, with its first record.
    pub schema: Option<&'i Schema>,
}

/// Gets each item. An error ends the reading.
pub type Take<'t, E> = &'t mut dyn FnMut(Item<'_>) -> Result<(), E>;

/// How many lines and items have ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub lines: usize,
    pub items: usize,
}

enum Splitter {
    Lines(LineSplitter),
    Documents(DocumentSplitter),
    Container(Container),
}

pub struct Reader {
    /// The first bytes, while they are too few to tell the kind of input.
    start: Option<Vec<u8>>,
    utf16: Option<Utf16>,
    splitter: Splitter,
    max_len: usize,
}

impl Reader {
    /// An item can have `max_len` bytes.
    pub fn new(layout: Layout, max_len: usize) -> Self {
        Self::after(Counts::default(), layout, max_len)
    }

    /// Continues the work of a reader that was [suspended](Self::suspend).
    pub fn after(counts: Counts, layout: Layout, max_len: usize) -> Self {
        let splitter = match layout {
            Layout::Lines | Layout::CrLines | Layout::RawLines => {
                Splitter::Lines(LineSplitter::new(counts, layout, max_len))
            }
            _ => Splitter::Documents(DocumentSplitter::new(counts, layout, max_len)),
        };
        Self { start: (layout != Layout::RawLines).then(Vec::new), utf16: None, splitter, max_len }
    }

    /// Passes the items that end in this piece to `take`.
    pub fn push<E: From<ReadError>>(&mut self, piece: &[u8], take: Take<'_, E>) -> Result<(), E> {
        let Some(mut start) = self.start.take() else { return self.split(piece, take) };
        start.extend_from_slice(piece);
        let marks = [MAGIC, GZIP_MAGIC, UTF8_MARK, b"\xff\xfe", b"\xfe\xff"];
        if marks.iter().any(|mark| mark.len() > start.len() && mark.starts_with(&start)) {
            self.start = Some(start);
            return Ok(());
        }
        if start.starts_with(GZIP_MAGIC) {
            let reason =
                "the input is compressed with gzip. Unpack it first, as with `gunzip -c FILE`";
            return Err(Place::of_line(1).error(reason).into());
        }
        if start.starts_with(MAGIC) {
            self.splitter = Splitter::Container(Container::new(self.counts(), self.max_len));
        }
        let (encoding, mark_len) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
        // Without a mark of UTF-16, keys and values stay the bytes that they are.
        self.utf16 = (encoding != UTF_8).then(|| Utf16::new(encoding));
        self.split(&start[mark_len..], take)
    }

    /// The input has ended. Passes its last item to `take`, if that was still open.
    pub fn finish<E: From<ReadError>>(mut self, take: Take<'_, E>) -> Result<(), E> {
        if let Some(start) = self.start.take() {
            self.split(&start, take)?;
        }
        if self.utf16.as_ref().is_some_and(|utf16| !utf16.is_complete()) {
            return Err(self.invalid_utf16().into());
        }
        match self.splitter {
            Splitter::Lines(lines) => lines.finish(take),
            Splitter::Documents(documents) => documents.finish(take),
            Splitter::Container(container) => Ok(container.finish()?),
        }
    }

    /// Ends in the middle of the input, for a server that keeps nothing between requests. The bytes
    /// begin a shorter file, of which the rest of the input is the end. `None` if the unfinished item
    /// is too long.
    pub fn suspend(self) -> Option<(Counts, Vec<u8>)> {
        let counts = self.counts();
        let (counts, text) = match (self.start, self.splitter) {
            (Some(start), _) => return Some((counts, start)),
            (_, Splitter::Container(container)) => return Some((counts, container.unread())),
            (_, Splitter::Lines(lines)) => (counts, lines.unread()?),
            (_, Splitter::Documents(documents)) => documents.unread()?,
        };
        // With a mark in front, no text is taken for a mark.
        let bytes = match self.utf16 {
            Some(utf16) => utf16.unread(&text),
            None => [UTF8_MARK, &text].concat(),
        };
        Some((counts, bytes))
    }

    fn split<E: From<ReadError>>(&mut self, piece: &[u8], take: Take<'_, E>) -> Result<(), E> {
        let decoded = self.utf16.as_mut().map(|utf16| utf16.decode(piece));
        let piece = decoded.as_ref().map_or(piece, |(Ok(text) | Err(text))| text.as_bytes());
        match &mut self.splitter {
            Splitter::Lines(lines) => lines.push(piece, take)?,
            Splitter::Documents(documents) => documents.push(piece, take)?,
            Splitter::Container(container) => container.push(piece, take)?,
        }
        if let Some(Err(_)) = decoded { Err(self.invalid_utf16().into()) } else { Ok(()) }
    }

    fn invalid_utf16(&self) -> ReadError {
        Place::of_line(self.counts().lines + 1).error(utf16::INVALID)
    }

    fn counts(&self) -> Counts {
        match &self.splitter {
            Splitter::Lines(lines) => lines.counts,
            Splitter::Documents(documents) => documents.counts,
            Splitter::Container(container) => container.counts,
        }
    }
}

/// The beginning of an item that did not end in its piece of the input.
struct Pending {
    /// Complete unless `len` exceeds `max_len`.
    bytes: Vec<u8>,
    len: usize,
    max_len: usize,
}

impl Pending {
    fn new(max_len: usize) -> Self {
        Self { bytes: Vec::new(), len: 0, max_len }
    }

    fn keep(&mut self, part: &[u8]) {
        if self.len == 0 {
            self.bytes.clear();
        }
        self.len += part.len();
        if self.len <= self.max_len {
            self.bytes.extend_from_slice(part);
        }
    }

    /// The whole item, or its length if it is too long. The next one begins after it.
    fn end_with<'p>(&'p mut self, part: &'p [u8]) -> Result<&'p [u8], usize> {
        if self.len == 0 && part.len() <= self.max_len {
            return Ok(part);
        }
        self.keep(part);
        let len = std::mem::take(&mut self.len);
        if len <= self.max_len { Ok(&self.bytes) } else { Err(len) }
    }
}
