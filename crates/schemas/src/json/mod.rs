//! JSON that keeps the order of keys and the digits of numbers. `[P]`
//!
//! A schema's stored text depends on both. serde_json keeps them only with features that would change
//! all other JSON in the program.

mod compact;
mod decimal;
mod node;
mod outline;
mod parse;
mod strings;

use std::cmp::Ordering;
use std::fmt::{self, Write as _};

use indexmap::{IndexMap, IndexSet};
use ottla_types::Sort as _;

pub use self::decimal::Decimal;
pub use self::node::{Items, MemberMap, Members, Node};
pub use self::outline::{Span, outline};
pub(crate) use self::parse::parse_first;
pub use self::parse::{is_number, parse, parse_with_comments};
pub use self::strings::{plain_end, string_end, unescape_quotes};
use crate::{Result, SchemaError};

/// Of equal keys, the first gives the position and the last the value.
pub type Object = IndexMap<String, Value>;

/// Prints without blanks. Equality ignores the order of keys, but not how a number is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Bool(bool),
    /// As it was written.
    Number(String),
    String(String),
    Array(Vec<Self>),
    Object(Box<Object>),
}

impl Value {
    /// `None` also if this is no object.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.get(key)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub fn as_number(&self) -> Option<&str> {
        if let Self::Number(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&Object> {
        if let Self::Object(object) = self { Some(object) } else { None }
    }

    /// The different strings in this array, which is the value of `key`.
    pub(crate) fn to_names(&self, key: &str) -> Result<IndexSet<String>> {
        let name = |item: &Self| item.as_str().map(str::to_owned);
        let names = self.as_array().and_then(|items| items.iter().map(name).collect());
        names.ok_or_else(|| SchemaError::invalid(format!("\"{key}\" must be an array of strings")))
    }

    /// For messages, which must not repeat a large value.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::String(text) => format!("\"{text:.60}\""),
            _ => format!("{:.60}", self.to_string()),
        }
    }

    /// Calls `change` for each value, inner ones first.
    pub(crate) fn rewrite(&mut self, change: &dyn Fn(&mut Self)) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.rewrite(change)),
            Self::Object(object) => object.values_mut().for_each(|item| item.rewrite(change)),
            _ => {}
        }
        change(self);
    }

    /// With the keys of all objects in Java's order.
    pub(crate) fn sorted(mut self) -> Self {
        self.rewrite(&|value| {
            if let Self::Object(object) = value {
                let mut entries: Vec<_> = object.drain(..).collect();
                entries.order_by(|a, b| java_order(&a.0, &b.0));
                object.extend(entries);
            }
        });
        self
    }

    /// Appends the text.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => out.push_str(text),
            Self::String(text) => write_string(out, text),
            Self::Array(items) => {
                out.push('[');
                for item in items {
                    write_comma(out);
                    item.write(out);
                }
                out.push(']');
            }
            Self::Object(object) => {
                out.push('{');
                for (key, value) in object.iter() {
                    write_key(out, key);
                    value.write(out);
                }
                out.push('}');
            }
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.write(&mut text);
        f.write_str(&text)
    }
}

/// Java compares strings by their UTF-16 units.
pub(crate) fn java_order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

/// Appends a comma, unless an array or object has just begun.
pub fn write_comma(out: &mut String) {
    if !matches!(out.as_bytes(), [.., b'[' | b'{']) {
        out.push(',');
    }
}

/// Appends `"key":`, after a comma if one is needed.
pub fn write_key(out: &mut String, key: &str) {
    write_comma(out);
    write_string(out, key);
    out.push(':');
}

/// Appends an `f32` or an `f64`. JSON has no numbers for `NaN` and the infinities, so they become strings.
pub(crate) fn write_float(out: &mut String, number: &dyn fmt::Debug) {
    let start = out.len();
    _ = write!(out, "{number:?}");
    if let [.., b'N' | b'f'] = out.as_bytes() {
        let word = out.split_off(start).replace("inf", "Infinity");
        write_string(out, &word);
    }
}

/// Appends `text` in quotes, with the escapes of Java's Jackson.
pub fn write_string(out: &mut String, text: &str) {
    write_string_with(out, text, char::MAX, &|out, unit| _ = write!(out, "\\u{unit:04X}"));
}

/// `escape` writes the UTF-16 units of control characters, and of those after `last_plain`.
pub(crate) fn write_string_with(
    out: &mut String,
    text: &str,
    last_plain: char,
    escape: &dyn Fn(&mut String, u16),
) {
    out.push('"');
    let is_usual = last_plain == char::MAX || text.is_ascii() && !text.contains('\u{7f}');
    let (plain, rest) = text.split_at(if is_usual { plain_end(text.as_bytes(), 0) } else { 0 });
    out.push_str(plain);
    for c in rest.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            _ if c < ' ' || c > last_plain => {
                c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| escape(out, *unit))
            }
            _ => out.push(c),
        }
    }
    out.push('"');
}
