//! Splits input into lines, and converts each to a record as Kafka's LineMessageReader does. `[P]`

use crate::client::producer::NewRecord;
use crate::{Properties, lookup};

/// Splits input that arrives in pieces. A line ends with `\n` or `\r\n`, or with the input.
#[derive(Debug)]
pub struct LineSplitter {
    /// The beginning of the next line, unless that is too long.
    start: Vec<u8>,
    /// The length of that beginning.
    len: usize,
    max_len: usize,
    /// If set, JSON documents take the place of lines.
    documents: Option<Nesting>,
    /// `\r` alone ends a line too.
    splits_at_cr: bool,
    /// The last line ended with such a `\r`, to which a `\n` still belongs.
    is_after_cr: bool,
}

/// How far a JSON document has come. Its validity is not checked here.
#[derive(Debug, Default)]
struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    /// True if the document ends with this byte. So does each blank between documents.
    fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        self.depth == 0 && !self.is_in_string && b"}]\" \t\r\n".contains(&byte)
    }
}

/// A line, or its length if it is too long.
pub type Line<'l> = Result<&'l [u8], usize>;

impl LineSplitter {
    pub fn new(max_len: usize, has_documents: bool) -> Self {
        Self {
            start: Vec::new(),
            len: 0,
            max_len,
            documents: has_documents.then(Nesting::default),
            splits_at_cr: false,
            is_after_cr: false,
        }
    }

    /// Splits as Java's `readLine` does.
    pub fn with_cr(max_len: usize) -> Self {
        Self { splits_at_cr: true, ..Self::new(max_len, false) }
    }

    /// Passes the lines that end in this piece to `take`.
    pub fn push<E>(
        &mut self,
        mut piece: &[u8],
        mut take: impl FnMut(Line<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(end) = match &mut self.documents {
            Some(nesting) => piece.iter().position(|byte| nesting.ends_with(*byte)),
            None if self.splits_at_cr => memchr::memchr2(b'\r', b'\n', piece),
            None => memchr::memchr(b'\n', piece),
        } {
            let mut line = &piece[..end + usize::from(!piece[end].is_ascii_whitespace())];
            let completes_cr = self.is_after_cr && self.len == 0 && piece[0] == b'\n';
            self.is_after_cr = self.splits_at_cr && piece[end] == b'\r';
            piece = &piece[end + 1..];
            if completes_cr {
                continue;
            }
            let len = self.len + line.len();
            if self.len > 0 {
                self.keep(line);
                line = &self.start;
            }
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if len > 0 || self.documents.is_none() {
                take(if len > self.max_len { Err(len) } else { Ok(line) })?;
            }
            self.start.clear();
            self.len = 0;
        }
        self.keep(piece);
        Ok(())
    }

    fn keep(&mut self, part: &[u8]) {
        self.len += part.len();
        if self.len <= self.max_len {
            self.start.extend_from_slice(part);
        }
    }

    /// The last line, if the input does not end with a line break.
    pub fn rest(&self) -> Option<Line<'_>> {
        let line = if self.len > self.max_len { Err(self.len) } else { Ok(&self.start[..]) };
        (self.len > 0).then_some(line)
    }
}

/// The position of keys and headers in a line.
#[derive(Debug)]
pub struct LineFormat {
    has_key: bool,
    key_separator: Vec<u8>,
    has_headers: bool,
    headers_delimiter: Vec<u8>,
    headers_separator: Vec<u8>,
    headers_key_separator: Vec<u8>,
    ignores_errors: bool,
    null_marker: Option<Vec<u8>>,
}

/// The parts before and after the separator.
pub fn cut<'t>(text: &'t [u8], separator: &[u8]) -> Option<(&'t [u8], &'t [u8])> {
    let end = memchr::memmem::find(text, separator)?;
    Some((text.get(..end)?, text.get(end + separator.len()..)?))
}

impl LineFormat {
    /// The properties that it reads.
    pub const PROPERTIES: [&str; 8] = [
        "parse.key",
        "key.separator",
        "parse.headers",
        "headers.delimiter",
        "headers.separator",
        "headers.key.separator",
        "ignore.error",
        "null.marker",
    ];

    /// Reads the properties; separators must be different.
    pub fn new(properties: &Properties) -> Result<Self, String> {
        // Separators can be spaces, so values are not trimmed.
        let text = |key: &str| {
            properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.clone())
        };
        let is = |key: &str| {
            lookup(properties, key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
        };
        let separators = [
            ("key.separator", text("key.separator").unwrap_or_else(|| "\t".into())),
            ("headers.delimiter", text("headers.delimiter").unwrap_or_else(|| "\t".into())),
            ("headers.separator", text("headers.separator").unwrap_or_else(|| ",".into())),
            ("headers.key.separator", text("headers.key.separator").unwrap_or_else(|| ":".into())),
        ];
        let null_marker = text("null.marker");
        let [_, others @ ..] = &separators;
        for (index, (name, value)) in others.iter().enumerate() {
            if let Some((other, _)) =
                others.iter().skip(index + 1).find(|(_, other)| other == value)
            {
                return Err(format!("{name} and {other} may not be equal"));
            }
        }
        if let Some((name, _)) =
            separators.iter().find(|(_, value)| Some(value) == null_marker.as_ref())
        {
            return Err(format!("null.marker and {name} may not be equal"));
        }
        let [key_separator, headers_delimiter, headers_separator, headers_key_separator] =
            separators.map(|(_, value)| value.into_bytes());
        if headers_separator.is_empty() && is("parse.headers") {
            return Err("headers.separator may not be empty".to_owned());
        }
        Ok(Self {
            has_key: is("parse.key"),
            key_separator,
            has_headers: is("parse.headers"),
            headers_delimiter,
            headers_separator,
            headers_key_separator,
            ignores_errors: is("ignore.error"),
            null_marker: null_marker.map(String::into_bytes),
        })
    }

    /// The record of a line.
    pub fn record<'l>(&self, line: &'l [u8], number: usize) -> Result<NewRecord<'l>, String> {
        let value = |text: &'l [u8]| (self.null_marker.as_deref() != Some(text)).then_some(text);
        let part = |rest: &mut &'l [u8], separator: &[u8], name: &str| match cut(rest, separator) {
            Some((part, after)) => {
                *rest = after;
                Ok(Some(part))
            }
            None if self.ignores_errors => Ok(None),
            None => Err(format!(
                "No {name} found on line number {number}: '{}'",
                String::from_utf8_lossy(line)
            )),
        };
        let mut rest = line;
        let headers = match self.has_headers {
            true => part(&mut rest, &self.headers_delimiter, "headers delimiter")?,
            false => None,
        };
        let key = match self.has_key {
            true => part(&mut rest, &self.key_separator, "key separator")?,
            false => None,
        };
        let mut record =
            NewRecord { key: key.and_then(value), value: value(rest), headers: Vec::new() };
        if let Some(headers) = headers.and_then(value) {
            let mut rest = Some(headers);
            while let Some(text) = rest {
                let (pair, after) = match cut(text, &self.headers_separator) {
                    Some((pair, after)) => (pair, Some(after)),
                    None => (text, None),
                };
                rest = after;
                match cut(pair, &self.headers_key_separator) {
                    Some((key, text)) => record.headers.push((key, value(text))),
                    None if self.ignores_errors => record.headers.push((pair, None)),
                    None => {
                        return Err(format!(
                            "No header key separator found in pair '{}' on line number {number}",
                            String::from_utf8_lossy(pair)
                        ));
                    }
                }
            }
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(properties: &[(&str, &str)]) -> Result<LineFormat, String> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        LineFormat::new(&properties.iter().map(owned).collect())
    }

    #[test]
    fn lines_have_headers_keys_and_values() {
        let format = format(&[
            ("parse.key", "true"),
            ("parse.headers", "TRUE"),
            ("key.separator", ":"),
            ("null.marker", "NULL"),
        ]);
        let record = format.as_ref().unwrap().record(b"a:1,b:NULL\tkey:value:more", 1).unwrap();
        assert_eq!(record.key, Some(&b"key"[..]));
        assert_eq!(record.value, Some(&b"value:more"[..]));
        let headers = [(&b"a"[..], Some(&b"1"[..])), (b"b", None)];
        assert_eq!(record.headers, headers);
        let error = format.unwrap().record(b"a:1\tno key", 7).unwrap_err();
        assert_eq!(error, "No key separator found on line number 7: 'a:1\tno key'");
    }

    fn split(input: &[u8], has_documents: bool, size: usize) -> Vec<Result<Vec<u8>, usize>> {
        let mut splitter = LineSplitter::new(12, has_documents);
        let mut lines = Vec::new();
        for piece in input.chunks(size) {
            let take = |line: Line<'_>| {
                lines.push(line.map(<[u8]>::to_vec));
                Ok::<_, ()>(())
            };
            splitter.push(piece, take).unwrap();
            assert!(splitter.start.len() <= 12);
        }
        lines.extend(splitter.rest().map(|line| line.map(<[u8]>::to_vec)));
        lines
    }

    #[test]
    fn lines_do_not_depend_on_how_the_input_arrives() {
        for (has_documents, input, expected) in [
            (false, "a\r\n\nmuch too long\nlast", "a||13|last"),
            (true, "{\n}[[]] \r\n1 \"a b\"null", "{\n}|[[]]|1|\"a b\"|null"),
            (true, r#"["\"]\\"]["much too long"]{"#, r#"["\"]\\"]|17|{"#),
        ] {
            let lines = split(input.as_bytes(), has_documents, 100).into_iter();
            let lines = lines.map(|it| it.unwrap_or_else(|len| len.to_string().into()));
            assert_eq!(Vec::from_iter(lines).join(&b'|'), expected.as_bytes(), "{input:?}");
            crate::testing::fuzz::fuzz(500, &[input.into()], |bytes| {
                let whole = split(bytes, has_documents, usize::MAX);
                assert_eq!(split(bytes, has_documents, 1 + bytes.len() % 5), whole);
            });
        }
    }

    #[test]
    fn no_text_in_a_document_ends_it() {
        crate::testing::fuzz::fuzz(500, &[br#"\"]} {"#.to_vec()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let document = format!("{:#}", serde_json::json!({ &*text: [text] }));
            let too_long = vec![Err(document.len()); 2];
            assert_eq!(split(document.repeat(2).as_bytes(), true, 3), too_long);
        });
    }

    #[test]
    fn separators_differ() {
        assert!(
            format(&[("headers.separator", ":")]).unwrap_err().contains("headers.key.separator")
        );
        assert!(format(&[("null.marker", "\t")]).is_err());
        let plain = format(&[]).unwrap().record(b"a\tb", 1).unwrap();
        assert_eq!((plain.key, plain.value), (None, Some(&b"a\tb"[..])));
    }
}
