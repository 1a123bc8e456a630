//! Prints keys and values as the deserializers of Kafka's clients make them readable. `[P]`

use std::borrow::Cow;
use std::fmt::{Display, LowerExp};

use crate::client_config::simple_name;

/// A class of `org.apache.kafka.common.serialization`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deserializer {
    /// The bytes as they are.
    #[default]
    None,
    Boolean,
    Bytes,
    Double,
    Float,
    Integer,
    Long,
    Short,
    String,
    Uuid,
    Void,
}

impl Deserializer {
    pub fn new(class: Option<&str>) -> Result<Self, String> {
        Ok(match class.map(simple_name) {
            // For these two, Java prints only the identity or size of an object.
            None | Some("ByteArrayDeserializer" | "ByteBufferDeserializer") => Self::None,
            Some("BooleanDeserializer") => Self::Boolean,
            Some("BytesDeserializer") => Self::Bytes,
            Some("DoubleDeserializer") => Self::Double,
            Some("FloatDeserializer") => Self::Float,
            Some("IntegerDeserializer") => Self::Integer,
            Some("LongDeserializer") => Self::Long,
            Some("ShortDeserializer") => Self::Short,
            Some("StringDeserializer") => Self::String,
            Some("UUIDDeserializer") => Self::Uuid,
            Some("VoidDeserializer") => Self::Void,
            Some(other) => return Err(format!("{other} is not supported")),
        })
    }

    /// What is printed for these bytes, or why they are not of this type.
    pub fn text(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, String> {
        let text = match self {
            Self::None => return Ok(Cow::Borrowed(bytes)),
            Self::String if str::from_utf8(bytes).is_ok() => return Ok(Cow::Borrowed(bytes)),
            Self::String => String::from_utf8_lossy(bytes).into_owned(),
            Self::Boolean => match self.sized(bytes)? {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                [other] => return Err(format!("{other} is neither true nor false")),
            },
            Self::Bytes => bytes.iter().map(|byte| escaped(*byte)).collect(),
            Self::Double => floating(f64::from_be_bytes(self.sized(bytes)?)),
            Self::Float => floating(f32::from_be_bytes(self.sized(bytes)?)),
            Self::Integer => i32::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Short => i16::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Uuid => match uuid::Uuid::try_parse_ascii(bytes) {
                Ok(id) => id.to_string(),
                Err(_) => return Err("Error parsing data into UUID".to_owned()),
            },
            Self::Void => return Err("Data should be null for a VoidDeserializer.".to_owned()),
        };
        Ok(Cow::Owned(text.into_bytes()))
    }

    fn sized<const N: usize>(self, bytes: &[u8]) -> Result<[u8; N], String> {
        let wrong = |_| format!("Size of data received by {self:?}Deserializer is not {N}");
        bytes.try_into().map_err(wrong)
    }
}

fn escaped(byte: u8) -> String {
    match byte {
        b' '..=b'~' if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02X}"),
    }
}

/// Java's form: always with a fraction, and with an exponent outside of 0.001 to 10,000,000.
fn floating<F: Copy + Into<f64> + Display + LowerExp>(number: F) -> String {
    let with_fraction = |digits: &str| match digits.contains('.') {
        true => digits.to_owned(),
        false => format!("{digits}.0"),
    };
    let size = number.into().abs();
    match format!("{number:e}").split_once('e') {
        None => number.to_string().replace("inf", "Infinity"),
        Some(_) if size == 0.0 || (1e-3..1e7).contains(&size) => with_fraction(&number.to_string()),
        Some((digits, exponent)) => format!("{}E{exponent}", with_fraction(digits)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(kind: &str, bytes: &[u8]) -> Result<String, String> {
        let class = format!("org.apache.kafka.common.serialization.{kind}Deserializer");
        let text = Deserializer::new(Some(&class))?.text(bytes)?;
        Ok(String::from_utf8(text.into_owned()).unwrap())
    }

    #[test]
    fn numbers_are_printed_as_java_does() {
        for (number, expected) in [
            (1.5, "1.5"),
            (100.0, "100.0"),
            (-0.0, "-0.0"),
            (0.001, "0.001"),
            (0.000_25, "2.5E-4"),
            (1e7, "1.0E7"),
            (f64::NEG_INFINITY, "-Infinity"),
            (f64::NAN, "NaN"),
        ] {
            assert_eq!(text("Double", &f64::to_be_bytes(number)).unwrap(), expected);
        }
        assert_eq!(text("Float", &0.1_f32.to_be_bytes()).unwrap(), "0.1");
        assert_eq!(text("Short", &[255, 254]).unwrap(), "-2");
        assert_eq!(text("Long", &[0, 0, 0, 0, 0, 0, 1, 0]).unwrap(), "256");
        let error = text("Long", &[0, 0, 0, 7]).unwrap_err();
        assert_eq!(error, "Size of data received by LongDeserializer is not 8");
    }

    #[test]
    fn other_types_are_printed_as_java_does() {
        assert_eq!(text("Boolean", &[1]).unwrap(), "true");
        assert_eq!(text("Bytes", b"a \\\n\xff").unwrap(), "a \\x5C\\x0A\\xFF");
        assert_eq!(text("String", b"a\xff").unwrap(), "a\u{fffd}");
        let id = "123E4567-E89B-12D3-A456-426614174000";
        assert_eq!(text("UUID", id.as_bytes()).unwrap(), id.to_lowercase());
        assert!(text("Boolean", &[2]).is_err() && text("Avro", &[]).is_err());
    }
}
