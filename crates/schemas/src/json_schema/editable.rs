//! Converts a JSON document between its editable form and the bytes that its serializer wrote. `[P]`

use std::fmt::Write as _;

use super::{Schema, check, text_of};
use crate::editable::fits_double;
use crate::json::{self, Object, Value};
use crate::limits::check_record_size;
use crate::path::within;
use crate::{EncodingDetails, Patterns, Result, Style, bail};

/// An object whose only member has this name stands for a number.
const NUMBER: &str = "$number";
/// Larger documents are not validated, because validation needs a tree of up to 50 times their size.
const MAX_CHECKED_BYTES: usize = 1 << 20;

impl Schema {
    /// Validates a document, and returns its editable JSON and the style in which it was written.
    pub fn decode_editable(
        &self,
        payload: &[u8],
        patterns: &mut Patterns,
    ) -> Result<(String, EncodingDetails)> {
        let text = text_of(payload)?;
        let mut value = json::parse(text)?;
        let unlisted = check::check(self.nodes()?, &value, patterns)?;
        let Some(style) = Style::OF_JSON.into_iter().find(|style| styled(&value, *style) == text)
        else {
            bail!("its blanks or escapes are those of no known serializer");
        };
        value.rewrite(&|value| {
            if let Value::Number(number) = value
                && !fits_double(number)
            {
                let member = (NUMBER.to_owned(), Value::String(std::mem::take(number)));
                *value = Value::Object(Box::new(Object::from_iter([member])));
            }
        });
        let has_additional_properties = unlisted.is_some();
        Ok((value.to_string(), EncodingDetails { message: None, style, has_additional_properties }))
    }

    /// Validates editable JSON, and returns it as a document in the given style.
    pub fn encode_editable(
        &self,
        json: &str,
        details: &EncodingDetails,
        patterns: &mut Patterns,
    ) -> Result<Vec<u8>> {
        check_record_size(json.len())?;
        let mut value = json::parse(json)?;
        restore_numbers(&mut value)?;
        let unlisted = check::check(self.nodes()?, &value, patterns)?;
        if let Some(name) = unlisted.filter(|_| !details.has_additional_properties) {
            bail!(
                "the schema lists no property \"{name:.100}\". If it is meant, add \
                 \"additionalProperties\": true beside the id"
            );
        }
        Ok(styled(&value, details.style).into_bytes())
    }

    /// Validates a document against the schema. A large document is only checked to be JSON.
    pub fn check(&self, payload: &[u8], patterns: &mut Patterns) -> Result<()> {
        let text = text_of(payload)?;
        match &self.nodes {
            Ok(nodes) if text.len() <= MAX_CHECKED_BYTES => {
                check::check(nodes, &json::parse(text)?, patterns).map(drop)
            }
            _ => json::Node::parse(text).map(drop),
        }
    }
}

/// Replaces each `{"$number": "…"}` with the number that it stands for.
fn restore_numbers(value: &mut Value) -> Result<()> {
    match value {
        Value::Object(object) if let (1, Some(inner)) = (object.len(), object.get(NUMBER)) => {
            let number = inner.as_number().or_else(|| inner.as_str());
            let Some(number) = number.filter(|text| json::is_number(text)) else {
                bail!("expected a number in \"{NUMBER}\", found {}", inner.describe());
            };
            *value = Value::Number(number.to_owned());
            Ok(())
        }
        Value::Object(object) => object.iter_mut().try_for_each(|(name, member)| {
            restore_numbers(member).map_err(|error| within(error, name))
        }),
        Value::Array(items) => items.iter_mut().enumerate().try_for_each(|(index, item)| {
            restore_numbers(item).map_err(|error| within(error, &index))
        }),
        _ => Ok(()),
    }
}

fn styled(value: &Value, style: Style) -> String {
    let mut out = String::new();
    write_value(value, style, &mut out);
    out
}

fn write_value(value: &Value, style: Style, out: &mut String) {
    let is_spaced = matches!(style, Style::Python | Style::Spaced);
    let (comma, colon) = if is_spaced { (", ", ": ") } else { (",", ":") };
    match value {
        Value::String(text) => write_string(text, style, out),
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index > 0 { comma } else { "" });
                write_value(item, style, out);
            }
            out.push(']');
        }
        Value::Object(object) => {
            out.push('{');
            for (index, (name, member)) in object.iter().enumerate() {
                out.push_str(if index > 0 { comma } else { "" });
                write_string(name, style, out);
                out.push_str(colon);
                write_value(member, style, out);
            }
            out.push('}');
        }
        _ => value.write(out),
    }
}

fn write_string(text: &str, style: Style, out: &mut String) {
    let last_plain = match style {
        Style::Python | Style::Ascii => '~',
        Style::Java => '\u{ffff}',
        Style::Compact | Style::Spaced | Style::Go => char::MAX,
    };
    json::write_string_with(out, text, last_plain, &|out, unit| {
        _ = match style {
            Style::Java => write!(out, "\\u{unit:04X}"),
            _ => write!(out, "\\u{unit:04x}"),
        }
    });
}
