//! Reads JSON (RFC 8259). `[P]`

use std::borrow::Cow;
use std::ops::Range;

use super::compact::{Spelling, SpellingCheck};
use super::strings::{plain_end, string_end, unescape_quotes};
use super::{Items, Members, Node, Object, Value};
use crate::limits::{MAX_DEPTH, too_deep};
use crate::{Result, SchemaError};

/// As in Jackson. It keeps arithmetic on the digits quick.
const MAX_NUMBER_LENGTH: usize = 1000;

/// Reads one value, with nothing but blanks around it.
pub fn parse(text: &str) -> Result<Value> {
    Parser::new(text).whole(Parser::value)
}

/// Avro's schemas may have comments as in Java.
pub fn parse_with_comments(text: &str) -> Result<Value> {
    Parser { allows_comments: true, ..Parser::new(text) }.whole(Parser::value)
}

/// Ignores what follows the first value, as Confluent's registry does in a JSON Schema.
pub fn parse_first(text: &str) -> Result<Value> {
    let mut parser = Parser::new(text);
    parser.value(0).map_err(|fault| parser.error(fault))
}

/// True for a number with nothing around it, not even blanks.
pub fn is_number(text: &str) -> bool {
    let mut parser = Parser::new(text);
    parser.number().is_ok() && parser.rest().is_empty()
}

/// What is wrong at the parser's position. It is cheaper to return than a [`SchemaError`].
#[derive(Clone, Copy)]
pub(super) enum Fault {
    Expected(&'static str),
    TooDeep,
}

type Parsed<T> = Result<T, Fault>;

/// The escapes that a string has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    None,
    /// They are those with which it would be printed.
    Usual,
    Other,
}

/// A `Visitor` learns where the parts of a value are, while [`Parser::walk`] checks them.
pub(super) trait Visitor {
    fn open(&mut self, _start: usize) {}
    fn close(&mut self, _end: usize) {}
    fn key(&mut self, _bytes: &[u8], _: Range<usize>, _: Escapes) {}
    fn scalar(&mut self, _: Range<usize>, _: Escapes) {}
}

impl Visitor for () {}

pub(super) struct Parser<'a> {
    pub text: &'a str,
    pub at: usize,
    pub first_line: usize,
    pub allows_comments: bool,
    /// Half of a surrogate pair is an error.
    pub is_strict: bool,
    /// Without them, [`Self::walk`] takes any depth, and numbers of any length.
    pub has_limits: bool,
    pub has_skipped_blanks: bool,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Self {
        Self {
            text,
            at: 0,
            first_line: 1,
            allows_comments: false,
            is_strict: false,
            has_limits: true,
            has_skipped_blanks: false,
        }
    }

    /// Reads one value, with nothing but blanks around it.
    pub fn whole<T>(&mut self, read: fn(&mut Self, usize) -> Parsed<T>) -> Result<T> {
        let value = read(self, 0).and_then(|value| self.end().map(|()| value));
        value.map_err(|fault| self.error(fault))
    }

    pub fn end(&mut self) -> Parsed<()> {
        self.skip_blanks();
        if self.at == self.text.len() { Ok(()) } else { Err(Fault::Expected("the end")) }
    }

    /// Reads one object, with nothing but blanks around it.
    pub fn whole_object(&mut self, take: &mut dyn FnMut(&str, Node<'a>)) -> Parsed<()> {
        self.skip_blanks();
        if self.peek() != Some(b'{') {
            self.node(0)?;
            return Err(Fault::Expected("an object"));
        }
        self.entries(b'}', 0, &mut |this, depth| {
            take(&this.key()?, this.node_to_print(depth)?);
            Ok(())
        })?;
        self.end()
    }

    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub fn error(&self, fault: Fault) -> SchemaError {
        let Fault::Expected(what) = fault else { return too_deep() };
        let before = &self.text[..self.at];
        let line = self.first_line + before.matches('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        SchemaError::invalid(format!(
            "invalid JSON at line {line}, column {column}: expected {what}"
        ))
    }

    #[inline(always)]
    fn take<const N: usize>(&mut self, word: &[u8; N]) -> bool {
        let found = self.text.as_bytes()[self.at..].first_chunk() == Some(word);
        if found {
            self.at += N;
        }
        found
    }

    // The crate is optimised for size, and these run for most bytes of a record.
    #[inline(always)]
    fn peek(&self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        if self.at < bytes.len() { Some(bytes[self.at]) } else { None }
    }

    #[inline(always)]
    fn take_byte(&mut self, byte: u8) -> bool {
        let found = matches!(self.peek(), Some(next) if next == byte);
        if found {
            self.at += 1;
        }
        found
    }

    #[inline(always)]
    fn take_token(&mut self, byte: u8) -> bool {
        self.skip_blanks();
        self.take_byte(byte)
    }

    #[inline(always)]
    fn skip_blanks(&mut self) {
        if let Some(..=b' ' | b'/') = self.peek() {
            self.skip_blanks_and_comments();
        }
    }

    fn skip_blanks_and_comments(&mut self) {
        self.has_skipped_blanks = true;
        while let Some(byte @ (..=b' ' | b'/')) = self.peek() {
            if let b' ' | b'\t' | b'\n' | b'\r' = byte {
                self.at += 1;
                continue;
            }
            let rest = self.rest();
            self.at += match rest.as_bytes() {
                [b'/', b'/', ..] if self.allows_comments => {
                    rest.find(['\n', '\r']).unwrap_or(rest.len())
                }
                [b'/', b'*', ..] if self.allows_comments => match rest[2..].find("*/") {
                    Some(length) => length + 4,
                    None => return,
                },
                _ => return,
            };
        }
    }

    fn value(&mut self, depth: usize) -> Parsed<Value> {
        self.skip_blanks();
        Ok(match self.peek() {
            Some(b'{') => {
                let mut object = Box::<Object>::default();
                self.entries(b'}', depth, &mut |this, depth| {
                    object.insert(this.key()?.into_owned(), this.value(depth)?);
                    Ok(())
                })?;
                object.shrink_to_fit();
                Value::Object(object)
            }
            Some(b'[') => {
                let mut items = Vec::new();
                self.entries(b']', depth, &mut |this, depth| {
                    this.value(depth).map(|item| items.push(item))
                })?;
                items.shrink_to_fit();
                Value::Array(items)
            }
            _ => match self.node(depth)? {
                Node::Bool(value) => Value::Bool(value),
                Node::Number(text) => Value::Number(text.to_owned()),
                Node::String(text) => Value::String(text.into_owned()),
                _ => Value::Null,
            },
        })
    }

    /// Checks the next value, and keeps nothing of an array or object but its place.
    pub fn node(&mut self, depth: usize) -> Parsed<Node<'a>> {
        self.skip_blanks();
        let start = self.at;
        let Some(first) = self.peek() else { return Err(Fault::Expected("a value")) };
        match first {
            b'"' => return self.string().map(Node::String),
            b'{' | b'[' => self.walk(depth, &mut ())?,
            _ => self.number_or_word()?,
        }
        Ok(match first {
            b'{' | b'[' => self.container(start, Spelling::Unknown),
            b'n' => Node::Null,
            b't' | b'f' => Node::Bool(first == b't'),
            _ => Node::Number(&self.text[start..self.at]),
        })
    }

    /// Does the same, and notes how an array or object is written, so that printing it needs less work.
    pub fn node_to_print(&mut self, depth: usize) -> Parsed<Node<'a>> {
        self.skip_blanks();
        let Some(b'{' | b'[') = self.peek() else { return self.node(depth) };
        let (start, mut check) = (self.at, SpellingCheck::default());
        self.has_skipped_blanks = false;
        self.walk(depth, &mut check)?;
        let of_blanks = if self.has_skipped_blanks { Spelling::Loose } else { Spelling::Compact };
        Ok(self.container(start, check.spelling.max(of_blanks)))
    }

    /// Returns the array or object from `start` up to the parser's position.
    fn container(&self, start: usize, spelling: Spelling) -> Node<'a> {
        let text = &self.text[start..self.at];
        match text.as_bytes() {
            [b'{', ..] => Node::Object(Members(text, spelling)),
            _ => Node::Array(Items(text, spelling)),
        }
    }

    /// Checks the next value without copying anything.
    pub fn walk(&mut self, depth: usize, visitor: &mut impl Visitor) -> Parsed<()> {
        // These are the closing brackets of the innermost open level, and of those around it.
        let (mut end, mut outer_ends) = (None, Vec::new());
        loop {
            self.skip_blanks();
            let (start, mut is_first) = (self.at, false);
            match self.peek() {
                Some(bracket @ (b'{' | b'[')) => {
                    self.open(depth + outer_ends.len())?;
                    outer_ends.push(end);
                    (end, is_first) = (Some(if bracket == b'{' { b'}' } else { b']' }), true);
                    visitor.open(start);
                }
                Some(b'"') => {
                    let escapes = self.skip_string()?;
                    visitor.scalar(start..self.at, escapes);
                }
                _ => {
                    self.number_or_word()?;
                    visitor.scalar(start..self.at, Escapes::None);
                }
            }
            loop {
                let Some(bracket) = end else { return Ok(()) };
                if self.take_token(bracket) {
                    visitor.close(self.at);
                    (end, is_first) = (outer_ends.pop().flatten(), false);
                    continue;
                }
                self.comma(bracket, is_first)?;
                break;
            }
            if let Some(b'}') = end {
                self.skip_blanks();
                let start = self.at;
                let escapes = self.skip_string()?;
                visitor.key(self.text.as_bytes(), start..self.at, escapes);
                self.colon()?;
            }
        }
    }

    #[inline(always)]
    fn skip_string(&mut self) -> Parsed<Escapes> {
        self.quote()?;
        self.at = plain_end(self.text.as_bytes(), self.at);
        if self.take_byte(b'"') { Ok(Escapes::None) } else { self.skip_escaped() }
    }

    /// Checks the rest of a string, from its first escape on.
    fn skip_escaped(&mut self) -> Parsed<Escapes> {
        let (bytes, mut escapes) = (self.text.as_bytes(), Escapes::Usual);
        loop {
            if let [b'\\', b'u' | b'/', ..] = bytes[self.at..] {
                escapes = Escapes::Other;
            }
            if self.escape_or_end()?.is_none() {
                return Ok(escapes);
            }
            self.at = plain_end(bytes, self.at);
        }
    }

    /// The next value of a text that was checked before. Each level of a record is passed once for
    /// each level around it, so this only counts brackets.
    pub fn valid_node(&mut self) -> Option<Node<'a>> {
        self.skip_blanks();
        let start = self.at;
        let (b'{' | b'[') = self.peek()? else { return self.node(0).ok() };
        let bytes = self.text.as_bytes();
        let mut depth = 0;
        while self.at == start || depth > 0 {
            match bytes[self.at] {
                b'"' => self.at = string_end(bytes, self.at + 1),
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
        Some(self.container(start, Spelling::Unknown))
    }

    /// Calls `read` for each item or member, up to the bracket `end`.
    fn entries(
        &mut self,
        end: u8,
        depth: usize,
        read: &mut dyn FnMut(&mut Self, usize) -> Parsed<()>,
    ) -> Parsed<()> {
        self.open(depth)?;
        let mut is_first = true;
        while !self.take_token(end) {
            self.comma(end, is_first)?;
            is_first = false;
            read(self, depth + 1)?;
        }
        Ok(())
    }

    /// Takes an opening bracket that has `depth` levels around it.
    #[inline(always)]
    fn open(&mut self, depth: usize) -> Parsed<()> {
        if depth >= MAX_DEPTH && self.has_limits {
            return Err(Fault::TooDeep);
        }
        self.at += 1;
        Ok(())
    }

    /// Takes the comma that each item or member but the first needs.
    #[inline(always)]
    fn comma(&mut self, end: u8, is_first: bool) -> Parsed<()> {
        if is_first || self.take_byte(b',') {
            return Ok(());
        }
        Err(Fault::Expected(if end == b'}' { "',' or '}'" } else { "',' or ']'" }))
    }

    #[inline(always)]
    fn colon(&mut self) -> Parsed<()> {
        if self.take_token(b':') { Ok(()) } else { Err(Fault::Expected("':'")) }
    }

    #[inline(always)]
    fn quote(&mut self) -> Parsed<()> {
        if self.take_token(b'"') { Ok(()) } else { Err(Fault::Expected("a name in double quotes")) }
    }

    /// Also takes the colon after it.
    pub fn key(&mut self) -> Parsed<Cow<'a, str>> {
        let key = self.string()?;
        self.colon()?;
        Ok(key)
    }

    fn number_or_word(&mut self) -> Parsed<()> {
        match self.peek() {
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take(b"null") || self.take(b"true") || self.take(b"false") => Ok(()),
            _ => Err(Fault::Expected("a value")),
        }
    }

    #[inline(always)]
    fn number(&mut self) -> Parsed<()> {
        let start = self.at;
        self.take_byte(b'-');
        if !self.take_byte(b'0') {
            self.digits()?;
        }
        if self.take_byte(b'.') {
            self.digits()?;
        }
        if self.take_byte(b'e') || self.take_byte(b'E') {
            _ = self.take_byte(b'+') || self.take_byte(b'-');
            self.digits()?;
        }
        if self.at - start > MAX_NUMBER_LENGTH && self.has_limits {
            return Err(Fault::Expected("a number of at most 1000 characters"));
        }
        Ok(())
    }

    #[inline(always)]
    fn digits(&mut self) -> Parsed<()> {
        let (bytes, mut at) = (self.text.as_bytes(), self.at);
        while at < bytes.len()
            && let b'0'..=b'9' = bytes[at]
        {
            at += 1;
        }
        if at == self.at {
            return Err(Fault::Expected("a digit"));
        }
        self.at = at;
        Ok(())
    }

    pub fn string(&mut self) -> Parsed<Cow<'a, str>> {
        self.quote()?;
        let bytes = self.text.as_bytes();
        let start = self.at;
        self.at = plain_end(bytes, start);
        let plain = &self.text[start..self.at];
        if self.take_byte(b'"') {
            return Ok(Cow::Borrowed(plain));
        }
        let mut text = plain.as_bytes().to_vec();
        loop {
            // In a row of other escapes, there is nothing to copy.
            if !matches!(bytes[self.at..], [b'\\', b'#'..=u8::MAX, ..]) {
                self.at = unescape_quotes(bytes, self.at, &mut text);
            }
            let Some(escaped) = self.escape_or_end()? else { break };
            text.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
        }
        String::from_utf8(text).map(Cow::Owned).map_err(|_| Fault::Expected("UTF-8"))
    }

    /// The escaped character after plain text; `None` at the end of the string.
    fn escape_or_end(&mut self) -> Parsed<Option<char>> {
        if self.take_byte(b'\\') {
            return self.escape().map(Some);
        }
        if self.take_byte(b'"') { Ok(None) } else { Err(Fault::Expected("'\"'")) }
    }

    fn escape(&mut self) -> Parsed<char> {
        let c = match self.peek() {
            Some(b'u') => return self.code_point(),
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(byte @ (b'"' | b'\\' | b'/')) => byte.into(),
            _ => return Err(Fault::Expected("an escape sequence")),
        };
        self.at += 1;
        Ok(c)
    }

    /// Half of a surrogate pair becomes `?`, as when Java writes UTF-8.
    fn code_point(&mut self) -> Parsed<char> {
        let unit = |text: &str, prefix: &str| {
            let digits = text.strip_prefix(prefix)?.get(..4)?;
            digits.chars().try_fold(0, |sum, c| Some(sum * 16 + c.to_digit(16)?))
        };
        let mut code = unit(self.rest(), "u").ok_or(Fault::Expected("four hex digits"))?;
        self.at += 5;
        if let (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) = (code, unit(self.rest(), "\\u")) {
            self.at += 6;
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        match char::from_u32(code) {
            None if self.is_strict => Err(Fault::Expected("both halves of a surrogate pair")),
            found => Ok(found.unwrap_or('?')),
        }
    }
}
