//! Compares a field with the value in a condition: numbers as numbers, times as times, and all else as
//! text. `[P]`

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use ottla_schemas::json::{Decimal, is_number};

const DATE_BYTES: usize = "2026-01-31".len();
/// This is the time from midnight to the last nanosecond of a day.
const REST_OF_DAY: Duration = Duration::new(86_399, 999_999_999);

/// A `Field` is what a record has at a path or in a header.
#[derive(Clone, Copy)]
pub enum Field<'f> {
    /// This is the content of a string.
    Text(&'f str),
    /// This is any other JSON value, as it is written.
    Json(&'f str),
}

/// A `Fit` says how well a field has suited a condition. The greatest one of a search counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// The record has no such field.
    Missing,
    /// The field is null or an empty list, so its type is unknown.
    Empty,
    /// The field cannot be compared with the value.
    OtherType,
    /// The field was compared with the value.
    Compared,
    /// The value is a time, and the field begins with a date but does not go on as in ISO 8601.
    UnknownFormat,
    /// The value is a time and the field is a number, which may count seconds or any other unit.
    UnknownUnit,
}

/// An `Operand` is the value on the right of an operator.
#[derive(Debug, PartialEq)]
pub struct Operand {
    text: String,
    is_quoted: bool,
    kind: Kind,
}

#[derive(Debug, PartialEq)]
enum Kind {
    Text,
    /// This is the nearest float, which decides most comparisons.
    Number(f64),
    /// This is the first and the last instant, which differ for a date: it stands for its whole day.
    Time(Timestamp, Timestamp),
    Boolean,
    Null,
}

/// A `Comparison` is the part of a condition that follows the path.
#[derive(Debug, PartialEq)]
pub struct Comparison {
    /// This is one of `=`, `!=`, `<`, `<=`, `>` and `>=`.
    pub operator: &'static str,
    /// The field is compared with this value.
    pub operand: Operand,
}

impl Operand {
    /// Creates an operand from a value without its quotes.
    pub fn new(text: String, is_quoted: bool) -> Self {
        let kind = match &*text {
            _ if let Some(number) = float(&text).filter(|_| is_number(&text)) => {
                Kind::Number(number)
            }
            _ if let Some(time) = time(&text) => {
                let rest = if text.len() == DATE_BYTES { REST_OF_DAY } else { Duration::ZERO };
                Kind::Time(time, time.checked_add(rest).unwrap_or(Timestamp::MAX))
            }
            // Python writes `True`.
            _ if ["true", "false"].iter().any(|it| it.eq_ignore_ascii_case(&text)) => Kind::Boolean,
            _ if !is_quoted && text.eq_ignore_ascii_case("null") => Kind::Null,
            _ => Kind::Text,
        };
        Self { text, is_quoted, kind }
    }

    /// Returns the value if it has no quotes, and is nothing but text.
    pub fn bare_text(&self) -> Option<String> {
        (!self.is_quoted && self.kind == Kind::Text).then(|| self.text.clone())
    }

    /// Orders a number and this one exactly, however many digits they have.
    fn order_number(&self, field: &str) -> Option<Ordering> {
        let Kind::Number(own) = self.kind else { return None };
        Some(float(field)?.partial_cmp(&own)?.then_with(|| match field == self.text {
            true => Ordering::Equal,
            false => Decimal::reduced(field).compare(&Decimal::reduced(&self.text)),
        }))
    }

    fn order_json(&self, json: &str) -> Result<Ordering, Fit> {
        match (&self.kind, json) {
            (Kind::Null, "null") => Ok(Ordering::Equal),
            (Kind::Null, _) => Err(Fit::Compared),
            (_, "null" | "[]") => Err(Fit::Empty),
            (Kind::Boolean, "true" | "false") if json.eq_ignore_ascii_case(&self.text) => {
                Ok(Ordering::Equal)
            }
            (Kind::Boolean, "true" | "false") => Err(Fit::Compared),
            (Kind::Time(..), _) if float(json).is_some() => Err(Fit::UnknownUnit),
            _ => self.order_number(json).ok_or(Fit::OtherType),
        }
    }

    /// Headers have their numbers as text, and so has Protobuf's JSON its long integers.
    fn order_text(&self, text: &str, is_ordering: bool) -> Result<Ordering, Fit> {
        // Ids such as 007 and 12e3 are equal only to themselves.
        let is_amount = |it: &str| is_number(it) && !it.contains(['e', 'E']);
        let as_text = || Ok(text.cmp(&self.text));
        match self.kind {
            Kind::Time(first, last) if let Some(time) = time(text) => {
                Ok(time.cmp(&time.clamp(first, last)))
            }
            Kind::Time(..) if is_number(text) => Err(Fit::UnknownUnit),
            Kind::Number(_)
                if let Some(order) = self.order_number(text)
                    && (is_ordering
                        || order.is_eq()
                            && !self.is_quoted
                            && is_amount(text)
                            && is_amount(&self.text)) =>
            {
                Ok(order)
            }
            _ if self.is_quoted => as_text(),
            Kind::Time(..) if begins_with_date(text) => Err(Fit::UnknownFormat),
            Kind::Number(_) if time(text).is_some() => Err(Fit::OtherType),
            _ if !is_ordering => as_text(),
            Kind::Text if time(text).is_none() => as_text(),
            _ => Err(Fit::OtherType),
        }
    }
}

/// Text is shown in quotes, so that the user sees where it ends.
impl fmt::Display for Operand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_quoted || self.kind == Kind::Text {
            true => write!(f, "{}", serde_json::Value::from(self.text.as_str())),
            false => f.write_str(&self.text),
        }
    }
}

impl Comparison {
    /// Returns true for the operators that ask which side is greater.
    pub fn is_ordering(&self) -> bool {
        matches!(self.operator.as_bytes(), [b'<' | b'>', ..])
    }

    /// Returns true if the operator asks for an order that the value does not have.
    pub fn orders_a_constant(&self) -> bool {
        let Operand { is_quoted, kind, .. } = &self.operand;
        self.is_ordering() && !is_quoted && matches!(kind, Kind::Boolean | Kind::Null)
    }

    /// Returns whether the field passes, and how well it fits. One that cannot be compared passes only `!=`.
    pub fn test(&self, field: Field<'_>) -> (bool, Fit) {
        let order = match field {
            Field::Text(text) => self.operand.order_text(text, self.is_ordering()),
            Field::Json(json) => self.operand.order_json(json),
        };
        let passes = match (self.operator.as_bytes(), order) {
            (b"!=", _) => order != Ok(Ordering::Equal),
            ([b'<', ..], Ok(Ordering::Less))
            | ([.., b'='], Ok(Ordering::Equal))
            | ([b'>', ..], Ok(Ordering::Greater)) => true,
            _ => false,
        };
        (passes, order.err().unwrap_or(Fit::Compared))
    }
}

/// Reads a number that begins with a digit, which `inf` and `nan` do not.
fn float(text: &str) -> Option<f64> {
    let ([b'-', b'0'..=b'9', ..] | [b'0'..=b'9', ..]) = text.as_bytes() else { return None };
    text.parse().ok()
}

fn begins_with_date(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, ..])
}

/// Reads a date or a time of ISO 8601. A date stands for its midnight, and the default zone is UTC.
fn time(text: &str) -> Option<Timestamp> {
    // An error of the parser is slow, and it would take 20260131 for a date.
    if !begins_with_date(text) {
        return None;
    }
    let pieces = Pieces::parse(text).ok()?;
    let offset = match pieces.to_numeric_offset() {
        // The name of a zone would need the database of zones.
        None if pieces.time_zone_annotation().is_some() => return None,
        offset => offset.unwrap_or(Offset::UTC),
    };
    offset.to_timestamp(pieces.date().to_datetime(pieces.time().unwrap_or_default())).ok()
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::each_seed;

    use super::*;

    /// Checks all six operators, given the order in which the field and the value stand.
    fn assert_order(field: Field<'_>, value: &str, order: Ordering) {
        for (operator, expected) in [
            ("=", order.is_eq()),
            ("!=", order.is_ne()),
            ("<", order.is_lt()),
            ("<=", order.is_le()),
            (">", order.is_gt()),
            (">=", order.is_ge()),
        ] {
            let comparison = Comparison { operator, operand: Operand::new(value.into(), false) };
            let (Field::Text(text) | Field::Json(text)) = field;
            assert_eq!(
                comparison.test(field),
                (expected, Fit::Compared),
                "{text}{operator}{value}"
            );
        }
    }

    #[test]
    fn times_are_ordered_as_instants_in_any_zone_and_precision() {
        each_seed(500, |seed| {
            let random = Random::from_seed(seed);
            let draw = || {
                let step = [1, 231, 1000, 3_600_000][random.below(4) as usize];
                let millis = 1_769_903_999_000 + step * random.below(3) as i64;
                let time = Timestamp::from_millisecond(millis).unwrap();
                let zone = Offset::from_seconds((random.below(49) as i32 - 24) * 1800).unwrap();
                let text = match random.below(3) {
                    0 => time.to_string(),
                    1 => time.to_string().replace('T', " ").replace('Z', ""),
                    _ => time.display_with_offset(zone).to_string(),
                };
                (millis, text)
            };
            let (field, value) = (draw(), draw());
            assert_order(Field::Text(&field.1), &value.1, field.0.cmp(&value.0));
        });
        assert_order(Field::Text("2026-01-31T23:30-01:00"), "2026-01-31", Ordering::Greater);
        for time in ["2026-01-31", "2026-01-31T23:59:59.999999999Z", "2026-02-01T00:30+01:00"] {
            assert_order(Field::Text(time), "2026-01-31", Ordering::Equal);
        }
        let zoned = Field::Text("2026-01-31T13:00+01:00[Europe/Oslo]");
        assert_order(zoned, "2026-01-31T12:00Z", Ordering::Equal);
    }

    #[test]
    fn numbers_are_ordered_exactly_in_any_spelling() {
        each_seed(500, |seed| {
            let random = Random::from_seed(seed);
            let base = [0, 9_007_199_254_740_992, -(10_i128.pow(30))][random.below(3) as usize];
            let draw = || {
                let tenths = base * 10 + i128::from(random.below(25)) - 12;
                let plain = Decimal::new(&format!("{tenths}e-1")).plain();
                (tenths, plain + &"0".repeat(random.below(3) as usize))
            };
            let (field, value) = (draw(), draw());
            let order = field.0.cmp(&value.0);
            assert_order(Field::Json(&field.1), &value.1, order);
            assert_order(Field::Text(&field.1), &value.1, order);
            assert_order(Field::Json(&format!("{}E-1", field.0)), &value.1, order);
        });
    }

    #[test]
    fn ids_and_values_in_quotes_are_equal_only_to_the_same_text() {
        for (field, value, is_quoted) in
            [("007", "7", false), ("12e3", "12000", false), ("1.1", "1.10", true)]
        {
            let operand = Operand::new(value.into(), is_quoted);
            let result = Comparison { operator: "=", operand }.test(Field::Text(field));
            assert_eq!(result, (false, Fit::Compared), "{field}");
        }
    }
}
