//! Records as JSON that people edit, and that gives the writer's bytes back while they do not. `[P]`
//!
//! Such files pass through programs that hold each number in a double, as jq 1.6 and JavaScript do. So
//! a number that a double would change is text: in Avro and Protobuf a string, and in a JSON document,
//! where a string would be another value, `{"$number": "…"}`.

use crate::json::Decimal;
use crate::{Encoded, Notation, Parsed, Patterns, Result, Schema, SchemaError, bail};

/// A double holds all integers below this.
const MAX_SAFE_INTEGER: f64 = (1_u64 << 53) as f64;
/// A double holds any number of so many digits.
const SAFE_DIGITS: usize = 15;

/// What the bytes of a record have besides its JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodingDetails {
    /// Of Protobuf. By default, it is the one that is no part of another.
    pub message: Option<String>,
    /// Of a JSON document.
    pub style: Style,
    /// A JSON document may have properties that its schema does not list. Otherwise they are taken for
    /// mistakes, even if the schema allows them, as most do.
    pub has_additional_properties: bool,
}

/// Where a serializer of JSON puts blanks and escapes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Style {
    /// No blanks, and only the escapes that JSON demands.
    #[default]
    Compact,
    /// `json.dumps`: both `Spaced` and `Ascii`.
    Python,
    /// Jackson: escapes in upper case, and also for characters beyond U+FFFF.
    Java,
    /// Escapes for all but printable ASCII.
    Ascii,
    /// A blank after each comma and colon.
    Spaced,
}

impl Style {
    /// A document that several give has the first, so the more common ones come first.
    pub const ALL: [Self; 5] = [Self::Compact, Self::Python, Self::Java, Self::Ascii, Self::Spaced];

    pub fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Python => "python",
            Self::Java => "java",
            Self::Ascii => "ascii",
            Self::Spaced => "spaced",
        }
    }
}

impl Schema {
    /// Some records have no JSON that gives their bytes back, so the caller must compare them.
    pub fn decode_editable(
        &self,
        payload: &[u8],
        patterns: &mut Patterns,
    ) -> Result<(String, EncodingDetails)> {
        if let Parsed::Json(schema) = &self.0 {
            return schema.decode_editable(payload, patterns);
        }
        let json = self.decode_as(payload, Notation::Editable)?;
        Ok((
            json,
            EncodingDetails { message: self.message_of(payload), ..EncodingDetails::default() },
        ))
    }

    pub fn encode_editable(
        &self,
        json: &str,
        details: &EncodingDetails,
        patterns: &mut Patterns,
    ) -> Result<Encoded> {
        let message = details.message.as_deref();
        match &self.0 {
            Parsed::Json(schema) if message.is_none() => {
                schema.encode_editable(json, details, patterns).map(Encoded::from)
            }
            Parsed::Avro(_) | Parsed::Protobuf(_)
                if details.style != Style::Compact || details.has_additional_properties =>
            {
                bail!("\"style\" and \"additionalProperties\" are only for a JSON Schema")
            }
            Parsed::Protobuf(schema) if message.is_none() => match &schema.root_messages()[..] {
                [only] => self.encode_as(json, Some(only), Notation::Editable),
                // A wrong one often encodes without an error.
                all => bail!("add \"message\" beside the id, one of {:.1000}", all.join(", ")),
            },
            _ => self.encode_as(json, message, Notation::Editable),
        }
    }

    /// Why these bytes were not written with this schema; `None` also if a limit keeps us from knowing.
    /// It costs less than decoding.
    pub fn mismatch(&self, payload: &[u8], patterns: &mut Patterns) -> Option<String> {
        let checked = match &self.0 {
            Parsed::Avro(schema) => schema.check(payload),
            Parsed::Json(schema) => schema.check(payload, patterns),
            Parsed::Protobuf(schema) => schema.check(payload),
        };
        if let Err(SchemaError::Invalid(reason)) = checked { Some(reason) } else { None }
    }
}

/// True if a number of JSON keeps its value when it is read into a double and printed again. A larger
/// integer that happens to keep it can still come back with an exponent.
pub(crate) fn fits_double(number: &str) -> bool {
    if number.len() <= SAFE_DIGITS && !number.contains(['e', 'E']) {
        return true;
    }
    let Some(double) = number.parse::<f64>().ok().filter(|it| it.is_finite()) else { return false };
    if !number.contains(['.', 'e', 'E']) {
        return double.abs() < MAX_SAFE_INTEGER;
    }
    Decimal::reduced(&format!("{double:e}")).compare(&Decimal::reduced(number)).is_eq()
}
