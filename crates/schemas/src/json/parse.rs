//! Reads JSON (RFC 8259). `[P]`

use super::{Object, Value};
use crate::limits::deeper;
use crate::{Result, SchemaError};

/// As in Jackson. It keeps arithmetic on the digits quick.
const MAX_NUMBER_LENGTH: usize = 1000;

/// Reads one value, with nothing but blanks around it.
pub fn parse(text: &str) -> Result<Value> {
    Parser { text, at: 0, allows_comments: false }.document()
}

/// Avro's schemas may have comments as in Java.
pub fn parse_with_comments(text: &str) -> Result<Value> {
    Parser { text, at: 0, allows_comments: true }.document()
}

/// Ignores what follows the first value, as Confluent's registry does in a JSON Schema.
pub fn parse_first(text: &str) -> Result<Value> {
    Parser { text, at: 0, allows_comments: false }.value(0)
}

/// True for a number with nothing around it, not even blanks.
pub fn is_number(text: &str) -> bool {
    let mut parser = Parser { text, at: 0, allows_comments: false };
    parser.number().is_ok() && parser.rest().is_empty()
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    allows_comments: bool,
}

impl<'a> Parser<'a> {
    fn document(&mut self) -> Result<Value> {
        let value = self.value(0)?;
        self.skip_blanks();
        if self.rest().is_empty() { Ok(value) } else { Err(self.expected("the end")) }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn expected(&self, what: &str) -> SchemaError {
        let before = &self.text[..self.at];
        let line = before.split('\n').count();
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

    fn take_token(&mut self, word: &str) -> bool {
        self.skip_blanks();
        self.take(word)
    }

    fn skip_blanks(&mut self) {
        loop {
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
        match self.rest().bytes().next() {
            Some(b'{') => self.object(deeper(depth)?),
            Some(b'[') => self.array(deeper(depth)?),
            Some(b'"') => self.string().map(Value::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("null") => Ok(Value::Null),
            _ if self.take("true") => Ok(Value::Bool(true)),
            _ if self.take("false") => Ok(Value::Bool(false)),
            _ => Err(self.expected("a value")),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Value> {
        self.at += 1;
        let mut object = Box::<Object>::default();
        while !self.take_token("}") {
            if !object.is_empty() && !self.take(",") {
                return Err(self.expected("',' or '}'"));
            }
            let key = self.string()?;
            if !self.take_token(":") {
                return Err(self.expected("':'"));
            }
            object.insert(key, self.value(depth)?);
        }
        Ok(Value::Object(object))
    }

    fn array(&mut self, depth: usize) -> Result<Value> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.take_token("]") {
            if !items.is_empty() && !self.take(",") {
                return Err(self.expected("',' or ']'"));
            }
            items.push(self.value(depth)?);
        }
        Ok(Value::Array(items))
    }

    fn number(&mut self) -> Result<Value> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            _ = self.take("+") || self.take("-");
            self.digits()?;
        }
        if self.at - start > MAX_NUMBER_LENGTH {
            return Err(self.expected("a number of at most 1000 characters"));
        }
        Ok(Value::Number(self.text[start..self.at].to_owned()))
    }

    fn digits(&mut self) -> Result<()> {
        let count = self.rest().bytes().take_while(u8::is_ascii_digit).count();
        self.at += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<String> {
        if !self.take_token("\"") {
            return Err(self.expected("a name in double quotes"));
        }
        let mut text = String::new();
        loop {
            let rest = self.rest();
            let plain =
                rest.bytes().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count();
            text.push_str(&rest[..plain]);
            self.at += plain;
            if self.take("\"") {
                return Ok(text);
            }
            if !self.take("\\") {
                return Err(self.expected("'\"'"));
            }
            text.push(self.escape()?);
        }
    }

    fn escape(&mut self) -> Result<char> {
        let c = match self.rest().bytes().next() {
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
        Ok(char::from_u32(code).unwrap_or('?'))
    }
}
