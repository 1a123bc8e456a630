//! Avro's logical types as people write them: ISO 8601, decimal numbers and UUIDs. `[P]`

use std::fmt::Write as _;

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};

use super::Kind;
use crate::json::{self, Decimal, Node, Object, Value};
use crate::{Result, bail};

/// Longer decimals stay bytes: the conversion takes quadratic time.
const MAX_DECIMAL_DIGITS: usize = 1000;
const MAX_DECIMAL_BYTES: usize = 416;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const MICROSECOND: i64 = 1000;
const MILLISECOND: i64 = 1_000_000;
const DAY: i64 = 86_400_000 * MILLISECOND;
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Clone, Copy, Debug)]
pub enum Logical {
    /// With the nanoseconds of its unit.
    Temporal(Temporal, i64),
    Decimal {
        precision: usize,
        scale: usize,
    },
    Uuid,
    Duration,
    /// Known to Java, but shown as its underlying type.
    Plain,
}

#[derive(Clone, Copy, Debug)]
pub enum Temporal {
    Date,
    Time,
    Instant,
    Local,
}

impl Logical {
    /// The specification says to ignore one that is unknown or invalid.
    pub(super) fn of(kind: &Kind, object: &Object) -> Option<Self> {
        use Temporal::{Date, Instant, Local, Time};
        Some(match (object.get("logicalType")?.as_str()?, kind) {
            ("date", Kind::Int) => Self::Temporal(Date, DAY),
            ("time-millis", Kind::Int) => Self::Temporal(Time, MILLISECOND),
            ("time-micros", Kind::Long) => Self::Temporal(Time, MICROSECOND),
            ("timestamp-millis", Kind::Long) => Self::Temporal(Instant, MILLISECOND),
            ("timestamp-micros", Kind::Long) => Self::Temporal(Instant, MICROSECOND),
            ("timestamp-nanos", Kind::Long) => Self::Temporal(Instant, 1),
            ("local-timestamp-millis", Kind::Long) => Self::Temporal(Local, MILLISECOND),
            ("local-timestamp-micros", Kind::Long) => Self::Temporal(Local, MICROSECOND),
            ("local-timestamp-nanos", Kind::Long) => Self::Temporal(Local, 1),
            ("uuid", Kind::Fixed(16) | Kind::String) => Self::Uuid,
            ("duration", Kind::Fixed(12)) => Self::Duration,
            ("big-decimal", Kind::Bytes) => Self::Plain,
            ("decimal", Kind::Bytes | Kind::Fixed(1..=MAX_DECIMAL_BYTES)) => {
                let number = |value: &Value| value.as_number()?.parse::<usize>().ok();
                let precision = number(object.get("precision")?)?;
                let scale = object.get("scale").map_or(Some(0), number)?;
                (precision > 0 && scale <= precision)
                    .then_some(Self::Decimal { precision, scale })?
            }
            _ => return None,
        })
    }

    /// `None` if the bytes are to be shown as they are.
    pub fn decode(self, bytes: &[u8]) -> Option<Value> {
        match self {
            Self::Decimal { scale: scale @ ..=MAX_DECIMAL_DIGITS, .. }
                if bytes.len() <= MAX_DECIMAL_BYTES =>
            {
                Some(Value::Number(decode_decimal(bytes, scale).plain()))
            }
            Self::Uuid => {
                let mut text = String::new();
                for (at, byte) in bytes.iter().enumerate() {
                    _ = write!(
                        text,
                        "{}{byte:02x}",
                        if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" }
                    );
                }
                Some(Value::String(text))
            }
            Self::Duration => {
                let parts =
                    bytes.as_chunks().0.iter().map(|part| u32::from_be_bytes(*part).swap_bytes());
                let parts = parts.map(|part| Value::Number(part.to_string()));
                let names = DURATION_PARTS.into_iter().map(str::to_owned);
                Some(Value::Object(Box::new(names.zip(parts).collect())))
            }
            _ => None,
        }
    }

    /// False for the bytes of a decimal that has no digits, or too many.
    pub fn allows(self, bytes: &[u8]) -> bool {
        let Self::Decimal { precision, .. } = self else { return true };
        (1..=MAX_DECIMAL_BYTES).contains(&bytes.len())
            && decode_decimal(bytes, 0).digits.len() <= precision
    }

    /// `None` if `value` is not in this type's own notation. `size` is that of a fixed.
    pub fn encode(self, value: &Node<'_>, size: Option<usize>) -> Result<Option<Vec<u8>>> {
        Ok(match (self, value) {
            // Text is not taken for bytes here, even if it is no number: "12" could be either, so
            // some values of a file would be right and others wrong.
            (Self::Decimal { precision, scale }, _)
                if let Some(text) = value.as_number().or_else(|| value.as_str()) =>
            {
                if !json::is_number(text) {
                    bail!(
                        "expected a decimal number, found {}. If that is Avro's own JSON, which \
                         has the bytes of a decimal, use --avro-json",
                        value.describe()
                    );
                }
                let mut unscaled = Decimal::reduced(text);
                if !unscaled.digits.is_empty() {
                    unscaled.exponent += scale.min(i32::MAX as usize) as i64;
                }
                if !unscaled.is_integer()
                    || unscaled.whole_digits() > precision.min(MAX_DECIMAL_DIGITS) as i64
                {
                    bail!(
                        "{text} does not fit a decimal of precision {precision} and scale {scale}"
                    );
                }
                Some(encode_integer(&unscaled, size.unwrap_or(1)))
            }
            (Self::Uuid, Node::String(text))
                if text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) =>
            {
                let mut digits = text.chars().filter(|c| *c != '-');
                let number =
                    digits.try_fold(0, |sum, c| Some(sum << 4 | u128::from(c.to_digit(16)?)));
                number.map(|number| number.to_be_bytes().to_vec())
            }
            (Self::Duration, Node::Object(members))
                if members.clone().count() == DURATION_PARTS.len() =>
            {
                let object = members.to_map();
                let part = |name: &str| object.get(name)?.as_number()?.parse::<u32>().ok();
                let parts =
                    DURATION_PARTS.iter().map(|name| Some(part(name)?.swap_bytes().to_be_bytes()));
                parts.collect::<Option<Vec<_>>>().map(|parts| parts.concat())
            }
            _ => None,
        })
    }
}

impl Temporal {
    /// `None` outside of the years 1 to 9999, or of a day.
    pub fn format(self, count: i64, unit: i64) -> Option<String> {
        let nanos = i128::from(count) * i128::from(unit);
        let seconds = (nanos / 1_000_000_000).try_into().ok()?;
        let time =
            EPOCH.checked_add(SignedDuration::new(seconds, (nanos % 1_000_000_000) as i32)).ok()?;
        match self {
            _ if time.year() < 1 => None,
            Self::Date => Some(time.date().to_string()),
            Self::Time => (time.date() == EPOCH.date()).then(|| time.time().to_string()),
            Self::Instant => Some(format!("{time}Z")),
            Self::Local => Some(time.to_string()),
        }
    }

    /// `None` also if `text` is more precise than the unit.
    pub fn parse(self, text: &str, unit: i64) -> Option<i64> {
        let since_epoch = |time: DateTime| time.duration_since(EPOCH).as_nanos();
        let nanos = match (self, text.strip_suffix('Z')) {
            // A `Timestamp` ends a day before 9999-12-31, which databases use for "never".
            (Self::Instant, Some(utc)) => since_epoch(utc.parse().ok()?),
            (Self::Instant, None) => text.parse::<Timestamp>().ok()?.as_nanosecond(),
            // The others would drop an offset.
            _ if text.split_once(':').is_some_and(|(_, rest)| rest.contains(['+', '-'])) => {
                return None;
            }
            (Self::Time, _) if text.parse::<Date>().is_ok() => return None,
            (Self::Time, _) => since_epoch(EPOCH.date().to_datetime(text.parse::<Time>().ok()?)),
            (Self::Date | Self::Local, _) => since_epoch(text.parse().ok()?),
        };
        let unit = i128::from(unit);
        (nanos % unit == 0).then_some(nanos / unit)?.try_into().ok()
    }
}

/// Two's complement, big-endian.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// From one base to another, the highest digit first and without leading zeros.
fn convert(digits: &[u8], from: u32, to: u32) -> Vec<u8> {
    let mut converted = Vec::new();
    for digit in digits {
        let mut carry = u32::from(*digit);
        for place in &mut converted {
            carry += u32::from(*place) * from;
            *place = (carry % to) as u8;
            carry /= to;
        }
        while carry > 0 {
            converted.push((carry % to) as u8);
            carry /= to;
        }
    }
    converted.reverse();
    converted
}

fn decode_decimal(bytes: &[u8], scale: usize) -> Decimal {
    let is_negative = matches!(bytes, [0x80..=0xff, ..]);
    let mut magnitude = bytes.to_vec();
    if is_negative {
        negate(&mut magnitude);
    }
    let digits =
        convert(&magnitude, 256, 10).iter().map(|digit| char::from(b'0' + digit)).collect();
    Decimal { is_negative, digits, exponent: -(scale as i64) }
}

fn encode_integer(number: &Decimal, min_size: usize) -> Vec<u8> {
    let digits: Vec<_> =
        number.plain().bytes().filter_map(|digit| digit.checked_sub(b'0')).collect();
    let mut bytes = [vec![0; min_size], convert(&digits, 10, 256)].concat();
    if number.is_negative {
        negate(&mut bytes);
    }
    let padding = bytes
        .windows(2)
        .take_while(|pair| matches!(pair, [0, ..0x80] | [0xff, 0x80..=0xff]))
        .count();
    bytes.split_off(padding.min(bytes.len() - min_size))
}
