//! Words, numbers, strings and punctuation. `[P]`

use crate::protobuf::{check_name_length, count_declaration};
use crate::{Result, SchemaError};

/// The letters after a backslash, and what they stand for.
pub const ESCAPES: [(char, char); 10] = [
    ('a', '\u{7}'),
    ('b', '\u{8}'),
    ('f', '\u{c}'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\u{b}'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// Whether `text` is read as one name or number.
pub fn is_word(text: &str) -> bool {
    !text.is_empty() && word_length(text) == text.len()
}

fn word_length(text: &str) -> usize {
    let is_number = !text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let is_part = |byte: &u8| {
        byte.is_ascii_alphanumeric()
            || matches!(byte, b'_' | b'.' | b'-')
            || (is_number && *byte == b'+')
    };
    text.bytes().take_while(is_part).count()
}

pub struct Scanner<'a> {
    text: &'a str,
    /// Begins with the next token.
    rest: &'a str,
    declarations: &'a mut usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str, declarations: &'a mut usize) -> Self {
        let mut scanner = Self { text, rest: text.trim_start_matches('\u{feff}'), declarations };
        scanner.advance(0);
        scanner
    }

    /// Also skips blanks and comments. One without an end stays, and fits no rule.
    fn advance(&mut self, bytes: usize) {
        self.rest = &self.rest[bytes..];
        loop {
            self.rest = self.rest.trim_ascii_start();
            if self.rest.starts_with("//") {
                self.rest = self.rest.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some((_, rest)) =
                self.rest.strip_prefix("/*").and_then(|rest| rest.split_once("*/"))
            {
                self.rest = rest;
            } else {
                return;
            }
        }
    }

    pub fn count_declaration(&mut self) -> Result<()> {
        count_declaration(self.declarations)
    }

    pub fn error(&self, problem: &str) -> SchemaError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        SchemaError::invalid(format!("line {line}, column {column}: {problem}"))
    }

    pub fn expected(&self, what: &str) -> SchemaError {
        let found = match (self.peek(), self.peek_word()) {
            (None, _) => "the end".into(),
            (Some(c), "") => format!("{c:?}"),
            (_, word) => format!("'{word:.40}'"),
        };
        self.error(&format!("expected {what}, but found {found}"))
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Empty if no word follows.
    pub fn peek_word(&self) -> &'a str {
        &self.rest[..word_length(self.rest)]
    }

    pub fn take(&mut self, symbol: char) -> bool {
        let found = self.peek() == Some(symbol);
        if found {
            self.advance(1);
        }
        found
    }

    pub fn expect(&mut self, symbol: char) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.expected(&format!("'{symbol}'"))) }
    }

    pub fn take_word(&mut self, word: &str) -> bool {
        let found = self.rest.starts_with(word) && self.peek_word() == word;
        if found {
            self.advance(word.len());
        }
        found
    }

    /// Skips empty statements. False after the `}` that ends a block.
    pub fn has_statement(&mut self) -> bool {
        while self.take(';') {}
        !self.take('}')
    }

    pub fn word(&mut self, what: &str) -> Result<String> {
        let word = self.peek_word();
        if word.is_empty() {
            return Err(self.expected(what));
        }
        check_name_length(word)?;
        self.advance(word.len());
        Ok(word.into())
    }

    /// The name that a declaration introduces.
    pub fn name(&mut self) -> Result<String> {
        self.count_declaration()?;
        self.word("a name")
    }

    /// Formatters break long names of types at a dot.
    pub fn type_name(&mut self) -> Result<String> {
        let mut name = self.word("a type")?;
        while name.ends_with('.') || self.peek() == Some('.') {
            name += &self.word("a type")?;
            check_name_length(&name)?;
        }
        Ok(name)
    }

    /// As in Confluent's registry, and unlike in `protoc`, a leading zero does not mean octal.
    pub fn integer(&mut self) -> Result<i32> {
        let word = self.peek_word().to_ascii_lowercase();
        let number = match word.split_once("0x") {
            Some((sign @ ("" | "-"), digits)) => i32::from_str_radix(&[sign, digits].concat(), 16),
            _ => word.parse(),
        };
        let number = number.map_err(|_| self.expected("an integer of 32 bits"))?;
        self.advance(word.len());
        Ok(number)
    }

    pub fn has_string(&self) -> bool {
        matches!(self.peek(), Some('"' | '\''))
    }

    pub fn string(&mut self) -> Result<String> {
        String::from_utf8(self.bytes()?).map_err(|_| self.error("the string before is not UTF-8"))
    }

    /// Adjacent strings are one.
    pub fn bytes(&mut self) -> Result<Vec<u8>> {
        if !self.has_string() {
            return Err(self.expected("a string"));
        }
        let mut bytes = Vec::new();
        while let Some(quote @ ('"' | '\'')) = self.peek() {
            self.rest = &self.rest[1..];
            while !self.take(quote) {
                let mut c = self.character()?;
                if c == '\\' {
                    if let Some(byte) = self.byte_escape()? {
                        bytes.push(byte);
                        continue;
                    }
                    c = self.character_escape()?;
                }
                bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        Ok(bytes)
    }

    fn character(&mut self) -> Result<char> {
        let c = self.peek().ok_or_else(|| self.expected("a closing quote"))?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    /// What follows a backslash. An unknown letter stands for itself.
    fn character_escape(&mut self) -> Result<char> {
        let Some(mut code) = self.code_point("u", 4).or_else(|| self.code_point("U", 8)) else {
            let c = self.character()?;
            return Ok(ESCAPES.iter().find(|(letter, _)| *letter == c).map_or(c, |it| it.1));
        };
        if let 0xd800..0xdc00 = code
            && let Some(low @ 0xdc00..0xe000) = self.code_point("\\u", 4)
        {
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        char::from_u32(code).ok_or_else(|| self.error("the escape before is no character"))
    }

    fn code_point(&mut self, prefix: &str, length: usize) -> Option<u32> {
        let (digits, rest) = self.rest.strip_prefix(prefix)?.split_at_checked(length)?;
        let code = digits.chars().try_fold(0, |code, c| Some(code * 16 + c.to_digit(16)?))?;
        self.rest = rest;
        Some(code)
    }

    /// An octal or hexadecimal number after a backslash.
    fn byte_escape(&mut self) -> Result<Option<u8>> {
        let (rest, radix, max_digits) = match self.peek() {
            Some('0'..='7') => (self.rest, 8, 3),
            Some('x' | 'X') => (&self.rest[1..], 16, 2),
            _ => return Ok(None),
        };
        let length = rest.chars().take(max_digits).take_while(|c| c.is_digit(radix)).count();
        let byte =
            u8::from_str_radix(&rest[..length], radix).map_err(|_| self.expected("a byte"))?;
        self.rest = &rest[length..];
        Ok(Some(byte))
    }
}
