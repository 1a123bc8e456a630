//! JSON that is read in place. `[P]`
//!
//! A tree takes up to 50 times the memory of its text, which is too much for records. Here an array or
//! object stays text, and is read again whenever someone walks through it.

use std::borrow::Cow;
use std::fmt;

use indexmap::IndexMap;

use super::compact::{Spelling, write_loose};
use super::parse::Parser;
use super::{write_comma, write_key, write_string};
use crate::Result;

/// Prints as a [`Value`](super::Value) does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    Array(Items<'a>),
    Object(Members<'a>),
}

/// The rest of a valid array, from its bracket or a comma on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Items<'a>(pub(super) &'a str, pub(super) Spelling);

/// The same of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members<'a>(pub(super) &'a str, pub(super) Spelling);

/// Of equal keys, the first gives the position and the last the value.
pub type MemberMap<'a> = IndexMap<Cow<'a, str>, Node<'a>>;

impl<'a> Node<'a> {
    /// Checks all of the text, with the rules of [`parse`](super::parse()).
    pub fn parse(text: &'a str) -> Result<Self> {
        Parser::new(text).whole(Parser::node)
    }

    /// Works like [`Self::parse`], and prepares for [`Self::print`] in the same pass.
    pub fn parse_to_print(text: &'a str) -> Result<Self> {
        Parser::new(text).whole(Parser::node_to_print)
    }

    /// For a text that begins on this line of a file. Half of a surrogate pair is an error.
    pub fn parse_strictly(text: &'a str, first_line: usize) -> Result<Self> {
        Parser { first_line, is_strict: true, ..Parser::new(text) }.whole(Parser::node)
    }

    /// The same for an object, in one pass. `take` gets each member before the rest is checked.
    pub fn parse_members(
        text: &'a str,
        first_line: usize,
        take: &mut dyn FnMut(&str, Self),
    ) -> Result<()> {
        let mut parser = Parser { first_line, is_strict: true, ..Parser::new(text) };
        parser.whole_object(take).map_err(|fault| parser.error(fault))
    }

    /// Parses the value of a member that [`Self::parse_members`] would accept at the start of `text`. Also
    /// returns the length of that value.
    pub fn parse_member_value(text: &'a str) -> Option<(Self, usize)> {
        let mut parser = Parser { is_strict: true, ..Parser::new(text) };
        Some((parser.node_to_print(1).ok()?, parser.at))
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub fn as_number(&self) -> Option<&str> {
        if let Self::Number(text) = self { Some(text) } else { None }
    }

    /// As `to_string`, but an array or object stays as it was written, which needs no work.
    pub fn to_json(&self) -> Cow<'a, str> {
        match self {
            Self::Array(Items(text, _)) | Self::Object(Members(text, _)) => {
                debug_assert!(text.starts_with(['[', '{']), "no item has been taken");
                Cow::Borrowed(text)
            }
            _ => self.to_string().into(),
        }
    }

    /// Name and value, if this is an object with exactly one member.
    pub fn only_member(&self) -> Option<(Cow<'a, str>, Self)> {
        let Self::Object(members) = self else { return None };
        let mut members = members.clone();
        members.next().filter(|_| members.0.trim_ascii_start() == "}")
    }

    /// The steps of a [`Budget`](crate::Budget) that one look at it takes.
    pub(crate) fn steps(&self) -> usize {
        1 + match self {
            Self::Array(Items(text, _)) | Self::Object(Members(text, _)) => text.len() / 128,
            _ => self.as_str().or_else(|| self.as_number()).map_or(0, str::len) / 16,
        }
    }

    /// For messages, which must not repeat a large value.
    pub fn describe(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::String(text) => format!("\"{text:.60}\""),
            _ => format!("{:.60}", self.to_string()),
        }
    }

    /// Returns the same as `to_string`, with one copy less.
    pub fn print(&self) -> String {
        let mut out = String::new();
        match self {
            Self::Array(Items(text, spelling)) | Self::Object(Members(text, spelling)) => {
                match spelling {
                    Spelling::Compact => out.push_str(text),
                    Spelling::Loose => write_loose(&mut out, text),
                    Spelling::Unknown if let Ok(node) = Self::parse_to_print(text) => {
                        return node.print();
                    }
                    Spelling::Unknown | Spelling::Ambiguous => self.write(&mut out),
                }
            }
            _ => self.write(&mut out),
        }
        out
    }

    fn write(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => out.push_str(text),
            Self::String(text) => write_string(out, text),
            Self::Array(items) => {
                out.push('[');
                for item in items.clone() {
                    write_comma(out);
                    item.write(out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                for (key, value) in members.to_map() {
                    write_key(out, &key);
                    value.write(out);
                }
                out.push('}');
            }
        }
    }
}

impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.print())
    }
}

/// A parser after the opening bracket or the comma, if an item or member follows.
fn next_entry(rest: &str) -> Option<Parser<'_>> {
    let rest = rest.trim_ascii_start().get(1..)?.trim_ascii_start();
    (rest.len() > 1).then(|| Parser::new(rest))
}

impl<'a> Iterator for Items<'a> {
    type Item = Node<'a>;

    fn next(&mut self) -> Option<Node<'a>> {
        let mut parser = next_entry(self.0)?;
        let item = parser.valid_node();
        *self = Self(parser.rest(), Spelling::Unknown);
        item
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (Cow<'a, str>, Node<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut parser = next_entry(self.0)?;
        let member = parser.key().ok().zip(parser.valid_node());
        *self = Self(parser.rest(), Spelling::Unknown);
        member
    }
}

impl<'a> Members<'a> {
    pub fn to_map(&self) -> MemberMap<'a> {
        self.clone().collect()
    }
}
