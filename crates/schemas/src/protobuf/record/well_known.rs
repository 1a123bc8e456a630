//! The types of `google.protobuf` that have a JSON form of their own. `[P]`

use std::ops::RangeInclusive;

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;

use crate::protobuf::types::{Field, Type, Types};

pub const NULL_VALUE: &str = "google.protobuf.NullValue";
pub const VALUE: &str = "google.protobuf.Value";

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const MAX_DURATION_SECONDS: u64 = 315_576_000_000;
const NANOS_PER_SECOND: u32 = 1_000_000_000;

pub enum WellKnown<'a> {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// It is written as its only field.
    Wrapper(&'a Field),
}

impl<'a> WellKnown<'a> {
    pub fn of(message: &'a Type) -> Option<Self> {
        Some(match message.name.strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "Timestamp" => Self::Timestamp,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value"
            | "UInt64Value" | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue"
            | "BytesValue" => Self::Wrapper(message.fields.get(&1)?),
            _ => return None,
        })
    }
}

/// The message that the URL in an `Any` names. It is looked up in the schema alone.
pub fn message_of_url<'a>(types: &'a Types, url: &str) -> Option<&'a Type> {
    types.message(url.rsplit('/').next()?)
}

/// With 0, 3, 6 or 9 digits.
fn fraction(nanos: u32) -> Option<String> {
    let text = format!(".{nanos:09}");
    (nanos < NANOS_PER_SECOND).then(|| text.trim_end_matches("000").trim_end_matches('.').into())
}

pub fn format_timestamp(seconds: i64, nanos: i32) -> Option<String> {
    let seconds = Some(seconds).filter(|seconds| TIMESTAMP_SECONDS.contains(seconds))?;
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    Some(format!("{time}{}Z", fraction(nanos.try_into().ok()?)?))
}

/// jiff's own timestamps end a day too early for `9999-12-31T23:59:59Z`.
pub fn parse_timestamp(text: &str) -> Option<(i64, i32)> {
    let pieces = Pieces::parse(text).ok()?;
    let time = pieces.time()?;
    let local = pieces.date().at(time.hour(), time.minute(), time.second(), 0);
    let seconds =
        local.duration_since(EPOCH).as_secs() - i64::from(pieces.to_numeric_offset()?.seconds());
    TIMESTAMP_SECONDS.contains(&seconds).then(|| (seconds, time.subsec_nanosecond()))
}

pub fn format_duration(seconds: i64, nanos: i32) -> Option<String> {
    let is_negative = seconds < 0 || nanos < 0;
    if seconds.unsigned_abs() > MAX_DURATION_SECONDS || (is_negative && (seconds > 0 || nanos > 0))
    {
        return None;
    }
    let sign = if is_negative { "-" } else { "" };
    Some(format!("{sign}{}{}s", seconds.abs(), fraction(nanos.unsigned_abs())?))
}

pub fn parse_duration(text: &str) -> Option<(i64, i32)> {
    let text = text.strip_suffix('s')?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let seconds: i64 = seconds.parse().ok()?;
    let nanos: i32 = format!("{fraction:0<9}").parse().ok()?;
    let nanos = if text.starts_with('-') { -nanos } else { nanos };
    (seconds.unsigned_abs() <= MAX_DURATION_SECONDS).then_some((seconds, nanos))
}

/// A path of a `FieldMask` as the binary form has it.
pub fn snake_case(path: &str) -> String {
    let mut result = String::new();
    for c in path.chars() {
        if c.is_ascii_uppercase() {
            result.push('_');
        }
        result.push(c.to_ascii_lowercase());
    }
    result
}
