//! Converts records to JSON that people can edit, and back. Unedited JSON gives the original bytes. `[P]`
//!
//! Such JSON passes through programs that store every number as a double, such as jq 1.6 and JavaScript.
//! So a number that a double would change is written as text. In Avro and Protobuf it becomes a string. In
//! a JSON document, where a string would be a different value, it becomes `{"$number": "…"}`.

use crate::json::Decimal;
use crate::limits::check_record_size;
use crate::{Encoded, Notation, Parsed, Patterns, Result, Schema, SchemaError, bail};

/// A double represents every integer below this one exactly.
pub(crate) const MAX_SAFE_INTEGER: u64 = 1 << 53;
/// A double preserves every number with at most this many digits.
const SAFE_DIGITS: usize = 15;

/// What an encoder needs to know, besides a record's JSON and its schema, to reproduce the original bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodingDetails {
    /// The name of the Protobuf message. The default is the only message that no other message uses.
    pub message: Option<String>,
    /// How the serializer spelled the record.
    pub style: Style,
    /// True if a JSON document may have properties that its schema does not list. Otherwise such properties
    /// are treated as typos, even though most schemas allow them.
    pub has_additional_properties: bool,
}

/// How a serializer spells a record, where the format leaves it a choice. In a JSON document, that is
/// where it puts spaces and which characters it escapes. In Avro, it is how it writes arrays and maps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Style {
    /// JSON has no spaces, and only the escapes that it requires. In Avro, each array or map is one block.
    #[default]
    Compact,
    /// Python's `json.dumps` combines `Spaced` and `Ascii`.
    Python,
    /// Jackson writes escapes in upper case, and also escapes the characters beyond U+FFFF.
    Java,
    /// Everything except printable ASCII is escaped.
    Ascii,
    /// A space follows each comma and colon.
    Spaced,
    /// Go's hamba/avro splits arrays and maps into blocks of 100 items, and writes the size of each block.
    Go,
}

impl Style {
    /// All styles.
    pub const ALL: [Self; 6] =
        [Self::Compact, Self::Python, Self::Java, Self::Ascii, Self::Spaced, Self::Go];
    /// The styles of JSON documents, with the most common first. A document that matches several gets
    /// the first.
    pub(crate) const OF_JSON: [Self; 5] =
        [Self::Compact, Self::Python, Self::Java, Self::Ascii, Self::Spaced];

    /// Returns the name that the style has in a seed folder.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Python => "python",
            Self::Java => "java",
            Self::Ascii => "ascii",
            Self::Spaced => "spaced",
            Self::Go => "go",
        }
    }
}

impl Schema {
    /// Decodes a record to editable JSON. For some records no JSON gives the original bytes, so the caller
    /// must encode the result again and compare.
    pub fn decode_editable(
        &self,
        payload: &[u8],
        patterns: &mut Patterns,
    ) -> Result<(String, EncodingDetails)> {
        match &self.0 {
            Parsed::Json(schema) => schema.decode_editable(payload, patterns),
            Parsed::Avro(schema) => {
                let (json, style) = schema.decode_with_style(payload, Notation::Editable)?;
                Ok((json, EncodingDetails { style, ..EncodingDetails::default() }))
            }
            Parsed::Protobuf(schema) => {
                let json = schema.decode(payload, Notation::Editable)?;
                let message = schema.message_of(payload);
                Ok((json, EncodingDetails { message, ..EncodingDetails::default() }))
            }
        }
    }

    /// Encodes JSON that [`decode_editable`](Self::decode_editable) has produced, and that may have been edited.
    pub fn encode_editable(
        &self,
        json: &str,
        details: &EncodingDetails,
        patterns: &mut Patterns,
    ) -> Result<Encoded> {
        let message = details.message.as_deref();
        match &self.0 {
            Parsed::Json(_) | Parsed::Protobuf(_) if details.style == Style::Go => {
                bail!("the style \"go\" is only for Avro")
            }
            Parsed::Json(schema) if message.is_none() => {
                schema.encode_editable(json, details, patterns).map(Encoded::from)
            }
            Parsed::Avro(_) | Parsed::Protobuf(_) if details.has_additional_properties => {
                bail!("\"additionalProperties\" is only for a JSON Schema")
            }
            Parsed::Avro(_) | Parsed::Protobuf(_)
                if !matches!(details.style, Style::Compact | Style::Go) =>
            {
                bail!("the style \"{}\" is only for a JSON Schema", details.style.name())
            }
            Parsed::Avro(schema) if message.is_none() => {
                check_record_size(json.len())?;
                schema.encode(json, Notation::Editable, details.style)
            }
            Parsed::Protobuf(schema) if message.is_none() => match &schema.root_messages()[..] {
                [only] => self.encode_as(json, Some(only), Notation::Editable),
                // Do not guess, because the wrong message often encodes without an error.
                all => bail!("add \"message\" beside the id, one of {:.1000}", all.join(", ")),
            },
            _ => self.encode_as(json, message, Notation::Editable),
        }
    }

    /// Returns the reason why these bytes cannot have been written with this schema. Returns `None` if they
    /// fit, or if a limit prevents the check. This is cheaper than decoding.
    pub fn mismatch(&self, payload: &[u8], patterns: &mut Patterns) -> Option<String> {
        let checked = match &self.0 {
            Parsed::Avro(schema) => schema.check(payload),
            Parsed::Json(schema) => schema.check(payload, patterns),
            Parsed::Protobuf(schema) => schema.check(payload),
        };
        if let Err(SchemaError::Invalid(reason)) = checked { Some(reason) } else { None }
    }
}

/// Returns true if a JSON number keeps its value when it is parsed as a double and printed again. Integers
/// from 2^53 on never count, because even an exact one may be printed with an exponent.
pub(crate) fn fits_double(number: &str) -> bool {
    if number.len() <= SAFE_DIGITS && !number.contains(['e', 'E']) {
        return true;
    }
    let Some(double) = number.parse::<f64>().ok().filter(|it| it.is_finite()) else { return false };
    if !number.contains(['.', 'e', 'E']) {
        return double.abs() < MAX_SAFE_INTEGER as f64;
    }
    Decimal::reduced(&format!("{double:e}")).compare(&Decimal::reduced(number)).is_eq()
}
