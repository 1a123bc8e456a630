//! The syntax of JAAS, in `sasl.jaas.config` and in Java's login configuration files. `[P]`
//!
//! ```text
//! file    = { name "{" { entry } "}" ";" }
//! entry   = module flag { key "=" value } ";"
//! ```
//!
//! Errors name a line and never quote the text, which contains passwords.

use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use super::{Settings, SettingsError};
use ottla_types::SortedMap;
use ottla_types::text_file::decode_with_comments;

type Sections = SortedMap<String, Vec<Entry>>;

/// A login module with its options.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// The name of its Java class.
    pub module: String,
    /// Its options. The last value of a key counts.
    pub options: SortedMap<String, String>,
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry").field("module", &self.module).finish_non_exhaustive()
    }
}

/// Parses the value of `sasl.jaas.config`.
pub fn parse_entries(text: &str) -> Result<Vec<Entry>, SettingsError> {
    let mut parser = Parser::new(text);
    let mut entries = Vec::new();
    loop {
        match parser.token()? {
            Token::Text(module) => entries.push(parser.entry(module)?),
            Token::End if !entries.is_empty() => return Ok(entries),
            _ => return Err(parser.expected("the name of a login module")),
        }
    }
}

/// Parses a file into its sections. `${name}` in a value is replaced by that system property.
pub fn parse_file(bytes: &[u8], java: Settings<'_>) -> Result<Sections, SettingsError> {
    let parse = |text: &str| parse_sections(text, java);
    parse(&decode_with_comments(bytes, &parse).map_err(SettingsError)?)
}

fn parse_sections(text: &str, java: Settings<'_>) -> Result<Sections, SettingsError> {
    let mut parser = Parser::new(text);
    parser.java = Some(java);
    let mut sections = SortedMap::new();
    loop {
        let name = match parser.token()? {
            Token::Text(name) if sections.contains_key(&name) => {
                return Err(parser.error("a section with this name exists already"));
            }
            Token::Text(name) => name,
            Token::Sign(';') if !sections.is_empty() => continue,
            Token::End => return Ok(sections),
            _ => return Err(parser.expected("the name of a section")),
        };
        sections.insert(name, parser.section()?);
    }
}

/// A key or value in quotes, as the parser reads it.
pub fn quote(value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
}

#[derive(PartialEq)]
enum Token {
    /// A word, or text in quotes.
    Text(String),
    Sign(char),
    End,
}

struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
    /// The system properties, if values can refer to them.
    java: Option<Settings<'a>>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1, java: None }
    }

    fn section(&mut self) -> Result<Vec<Entry>, SettingsError> {
        if self.token()? != Token::Sign('{') {
            return Err(self.expected("'{' after the name of the section"));
        }
        let mut entries = Vec::new();
        loop {
            match self.token()? {
                Token::Text(module) => entries.push(self.entry(module)?),
                Token::Sign('}') => return Ok(entries),
                _ => return Err(self.expected("the name of a login module, or '}'")),
            }
        }
    }

    fn entry(&mut self, module: String) -> Result<Entry, SettingsError> {
        const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
        match self.token()? {
            Token::Text(flag) if FLAGS.contains(&flag.to_ascii_lowercase().as_str()) => {}
            _ => return Err(self.expected("'required' or another flag after the login module")),
        }
        let mut options = SortedMap::new();
        loop {
            let key = match self.token()? {
                Token::Text(key) => key,
                Token::Sign(';') => return Ok(Entry { module, options }),
                _ => return Err(self.expected("an option, or ';' after the last one")),
            };
            let (Token::Sign('='), Token::Text(value)) = (self.token()?, self.token()?) else {
                return Err(self.expected("an option of the form key=\"value\""));
            };
            options.insert(key, self.expand(value)?);
        }
    }

    fn expand(&self, value: String) -> Result<String, SettingsError> {
        let Some(java) = self.java else { return Ok(value) };
        let (mut expanded, mut rest) = (String::new(), value.as_str());
        while let Some((before, reference)) = rest.split_once("${")
            && let Some((name, after)) = reference.split_once('}')
        {
            let property = match name {
                "/" => Some("/".to_owned()),
                _ if name.starts_with('{') => Some(format!("${{{name}}}")),
                _ => java(name),
            };
            let unknown = || self.error("a value refers to a system property that is not set");
            expanded.push_str(before);
            expanded.push_str(&property.ok_or_else(unknown)?);
            rest = after;
        }
        Ok(expanded + rest)
    }

    /// The tokens are those of Java's `StreamTokenizer`, but a word may begin with a digit.
    fn token(&mut self) -> Result<Token, SettingsError> {
        let is_in_word =
            |c: &char| c.is_ascii_alphanumeric() || "._-$*".contains(*c) || !c.is_ascii();
        while let Some(first) = self.rest.next() {
            match first {
                '\n' => self.line += 1,
                '\0'..=' ' => {}
                '/' if self.rest.next_if_eq(&'*').is_some() => self.skip_block_comment(),
                // Also a single slash begins a comment.
                '/' => while self.rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {},
                '"' | '\'' => return self.quoted(first).map(Token::Text),
                _ if is_in_word(&first) => {
                    let mut word = String::from(first);
                    word.extend(std::iter::from_fn(|| self.rest.next_if(is_in_word)));
                    return Ok(Token::Text(word));
                }
                _ => return Ok(Token::Sign(first)),
            }
        }
        Ok(Token::End)
    }

    fn skip_block_comment(&mut self) {
        while let Some(next) = self.rest.next() {
            self.line += usize::from(next == '\n');
            if next == '*' && self.rest.next_if_eq(&'/').is_some() {
                return;
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, SettingsError> {
        let mut text = String::new();
        loop {
            match self.rest.next() {
                None | Some('\n' | '\r') => return Err(self.expected("a closing quote")),
                Some('\\') => text.extend(self.escaped()),
                Some(next) if next == quote => return Ok(text),
                Some(next) => text.push(next),
            }
        }
    }

    /// The character after a backslash.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.rest.next()? {
            first @ '0'..='7' => {
                let mut code = first.to_digit(8)?;
                for _ in 0..if first <= '3' { 2 } else { 1 } {
                    let Some(digit) = self.rest.next_if(|c| c.is_digit(8)) else { break };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        })
    }

    fn expected(&self, what: &str) -> SettingsError {
        self.error(&format!("expected {what}"))
    }

    fn error(&self, reason: &str) -> SettingsError {
        SettingsError(format!("line {}: {reason}", self.line))
    }
}
