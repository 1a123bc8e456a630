//! Reads JSON (RFC 8259). `[P]`

use std::borrow::Cow;

use super::strings::{plain_end, string_end, unescape_quotes};
use super::{Items, Members, Node, Object, Value};
use crate::limits::deeper;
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
    Parser::new(text).value(0)
}

/// True for a number with nothing around it, not even blanks.
pub fn is_number(text: &str) -> bool {
    let mut parser = Parser::new(text);
    parser.number().is_ok() && parser.rest().is_empty()
}

pub(super) struct Parser<'a> {
    pub text: &'a str,
    pub at: usize,
    pub first_line: usize,
    pub allows_comments: bool,
    /// Half of a surrogate pair is an error.
    pub is_strict: bool,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { text, at: 0, first_line: 1, allows_comments: false, is_strict: false }
    }

    /// Reads one value, with nothing but blanks around it.
    pub fn whole<T>(&mut self, read: fn(&mut Self, usize) -> Result<T>) -> Result<T> {
        let value = read(self, 0)?;
        self.end().map(|()| value)
    }

    fn end(&mut self) -> Result<()> {
        self.skip_blanks();
        if self.rest().is_empty() { Ok(()) } else { Err(self.expected("the end")) }
    }

    /// Reads one object, with nothing but blanks around it.
    pub fn whole_object(&mut self, take: &mut dyn FnMut(&str, Node<'a>)) -> Result<()> {
        self.skip_blanks();
        if self.peek() != Some(b'{') {
            self.node(0)?;
            return Err(self.expected("an object"));
        }
        self.entries(b'}', 0, &mut |this, depth| {
            take(&this.key()?, this.node(depth)?);
            Ok(())
        })?;
        self.end()
    }

    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn expected(&self, what: &str) -> SchemaError {
        let before = &self.text[..self.at];
        let line = self.first_line + before.matches('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        SchemaError::invalid(format!(
            "invalid JSON at line {line}, column {column}: expected {what}"
        ))
    }

    fn take(&mut self, word: &str) -> bool {
        let found = self.rest().starts_with(word);
        if found {
            self.at += word.len();
        }
        found
    }

    // The crate is optimised for size, and these run for most bytes of a record.
    #[inline(always)]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(always)]
    fn take_byte(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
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
        while let Some(..=b' ' | b'/') = self.peek() {
            let rest = self.rest();
            self.at += match rest.as_bytes() {
                [b' ' | b'\t' | b'\n' | b'\r', ..] => 1,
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

    fn value(&mut self, depth: usize) -> Result<Value> {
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
    pub fn node(&mut self, depth: usize) -> Result<Node<'a>> {
        self.skip_blanks();
        let start = self.at;
        match self.peek() {
            Some(b'{') => {
                self.entries(b'}', depth, &mut |this, depth| {
                    this.key().and_then(|_| this.skip(depth))
                })?;
                Ok(Node::Object(Members(&self.text[start..self.at])))
            }
            Some(b'[') => {
                self.entries(b']', depth, &mut Self::skip)?;
                Ok(Node::Array(Items(&self.text[start..self.at])))
            }
            Some(b'"') => self.string().map(Node::String),
            Some(b'-' | b'0'..=b'9') => self.number().map(Node::Number),
            _ if self.take("null") => Ok(Node::Null),
            _ if self.take("true") => Ok(Node::Bool(true)),
            _ if self.take("false") => Ok(Node::Bool(false)),
            _ => Err(self.expected("a value")),
        }
    }

    /// Checks the next value without copying a string.
    fn skip(&mut self, depth: usize) -> Result<()> {
        if !self.take_token(b'"') {
            return self.node(depth).map(drop);
        }
        loop {
            self.at = plain_end(self.text.as_bytes(), self.at);
            if self.escape_or_end()?.is_none() {
                return Ok(());
            }
        }
    }

    /// The next value of a text that was checked before. Each level of a record is passed once for
    /// each level around it, so this only counts brackets.
    pub fn valid_node(&mut self) -> Option<Node<'a>> {
        self.skip_blanks();
        let start = self.at;
        let first @ (b'{' | b'[') = self.peek()? else { return self.node(0).ok() };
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
        let text = &self.text[start..self.at];
        Some(if first == b'{' { Node::Object(Members(text)) } else { Node::Array(Items(text)) })
    }

    /// Calls `read` for each item or member, up to the bracket `end`.
    fn entries(
        &mut self,
        end: u8,
        depth: usize,
        read: &mut dyn FnMut(&mut Self, usize) -> Result<()>,
    ) -> Result<()> {
        let depth = deeper(depth)?;
        self.at += 1;
        let mut is_first = true;
        while !self.take_token(end) {
            if !is_first && !self.take_byte(b',') {
                return Err(self.expected(&format!("',' or '{}'", char::from(end))));
            }
            is_first = false;
            read(self, depth)?;
        }
        Ok(())
    }

    /// Also takes the colon after it.
    pub fn key(&mut self) -> Result<Cow<'a, str>> {
        let key = self.string()?;
        if self.take_token(b':') { Ok(key) } else { Err(self.expected("':'")) }
    }

    fn number(&mut self) -> Result<&'a str> {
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
        if self.at - start > MAX_NUMBER_LENGTH {
            return Err(self.expected("a number of at most 1000 characters"));
        }
        Ok(&self.text[start..self.at])
    }

    fn digits(&mut self) -> Result<()> {
        let start = self.at;
        while let Some(b'0'..=b'9') = self.peek() {
            self.at += 1;
        }
        if self.at == start { Err(self.expected("a digit")) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<Cow<'a, str>> {
        if !self.take_token(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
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
        String::from_utf8(text).map(Cow::Owned).map_err(|_| self.expected("UTF-8"))
    }

    /// The escaped character after plain text; `None` at the end of the string.
    fn escape_or_end(&mut self) -> Result<Option<char>> {
        if self.take_byte(b'\\') {
            return self.escape().map(Some);
        }
        if self.take_byte(b'"') { Ok(None) } else { Err(self.expected("'\"'")) }
    }

    fn escape(&mut self) -> Result<char> {
        let c = match self.peek() {
            Some(b'u') => return self.code_point(),
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(byte @ (b'"' | b'\\' | b'/')) => byte.into(),
            _ => return Err(self.expected("an escape sequence")),
        };
        self.at += 1;
        Ok(c)
    }

    /// Half of a surrogate pair becomes `?`, as when Java writes UTF-8.
    fn code_point(&mut self) -> Result<char> {
        let unit = |text: &str, prefix: &str| {
            let digits = text.strip_prefix(prefix)?.get(..4)?;
            digits.chars().try_fold(0, |sum, c| Some(sum * 16 + c.to_digit(16)?))
        };
        let mut code = unit(self.rest(), "u").ok_or_else(|| self.expected("four hex digits"))?;
        self.at += 5;
        if let (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) = (code, unit(self.rest(), "\\u")) {
            self.at += 6;
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        match char::from_u32(code) {
            None if self.is_strict => Err(self.expected("both halves of a surrogate pair")),
            found => Ok(found.unwrap_or('?')),
        }
    }
}
