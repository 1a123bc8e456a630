//! Reads the gauges and sums in OpenTelemetry's `MetricsData`, a message of Protocol Buffers. `[P]`
//!
//! Generated decoders build the whole tree, so that two bytes of input become a struct of a hundred.
//! This reader passes on one point at a time, and never descends further than the schema.

use std::borrow::Cow;

use bytes::Buf as _;

/// Points with more attributes, including those of their resource, are marked as incomplete.
const MAX_ATTRIBUTES: usize = 16;
/// `AGGREGATION_TEMPORALITY_DELTA`
const DELTA: u64 = 1;

/// The bytes are no valid message.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

/// One value of a metric.
#[derive(Debug)]
pub struct Point<'a, 'b> {
    pub name: &'a str,
    /// Its own attributes, followed by those of its resource; `None` if there are too many.
    pub attributes: Option<&'b [Attribute<'a>]>,
    pub value: f64,
    /// The value is the change since the last push.
    pub is_delta: bool,
    /// The total only grows.
    pub is_monotonic: bool,
}

/// A key and its value as text.
pub type Attribute<'a> = (&'a str, Cow<'a, str>);

/// Calls `visit` for each point. Histograms and summaries, which Kafka's clients do not send, are
/// skipped.
pub fn read<'a>(data: &'a [u8], visit: &mut impl FnMut(Point<'a, '_>)) -> Result<(), Malformed> {
    each(data, 1, |resource_metrics| {
        let mut shared = Vec::new();
        each(resource_metrics, 1, |resource| attributes(resource, 1, &mut shared))?;
        each(resource_metrics, 2, |scope| {
            each(scope, 2, |metric| read_metric(metric, &shared, visit))
        })
    })
}

fn read_metric<'a>(
    metric: &'a [u8],
    shared: &[Attribute<'a>],
    visit: &mut impl FnMut(Point<'a, '_>),
) -> Result<(), Malformed> {
    let (mut name, mut data, mut is_sum) = ("", &[][..], false);
    for field in Fields(metric) {
        match field? {
            (1, Value::Bytes(bytes)) => name = text(bytes)?,
            (number @ (5 | 7), Value::Bytes(bytes)) => (data, is_sum) = (bytes, number == 7),
            _ => {}
        }
    }
    let (mut is_delta, mut is_monotonic) = (false, false);
    for field in Fields(data) {
        match field? {
            (2, Value::Varint(temporality)) if is_sum => is_delta = temporality == DELTA,
            (3, Value::Varint(flag)) if is_sum => is_monotonic = flag != 0,
            _ => {}
        }
    }
    each(data, 1, |point| {
        let mut value = None;
        for field in Fields(point) {
            match field? {
                (4, Value::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
                (6, Value::Fixed64(bits)) => value = Some(bits.cast_signed() as f64),
                _ => {}
            }
        }
        let Some(value) = value else { return Ok(()) };
        let mut all = Vec::new();
        attributes(point, 7, &mut all)?;
        all.extend_from_slice(shared);
        let attributes = (all.len() <= MAX_ATTRIBUTES).then_some(&all[..]);
        visit(Point { name, attributes, value, is_delta, is_monotonic });
        Ok(())
    })
}

/// Appends the `KeyValue`s with this field number, up to one more than the maximum.
fn attributes<'a>(
    message: &'a [u8],
    number: u64,
    all: &mut Vec<Attribute<'a>>,
) -> Result<(), Malformed> {
    each(message, number, |pair| {
        let (mut key, mut value) = ("", Cow::Borrowed(""));
        for field in Fields(pair) {
            match field? {
                (1, Value::Bytes(bytes)) => key = text(bytes)?,
                (2, Value::Bytes(bytes)) => value = any_value(bytes)?,
                _ => {}
            }
        }
        if all.len() <= MAX_ATTRIBUTES {
            all.push((key, value));
        }
        Ok(())
    })
}

/// Empty for arrays, maps and bytes.
fn any_value(message: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    Ok(match Fields(message).next().transpose()? {
        Some((1, Value::Bytes(bytes))) => text(bytes)?.into(),
        Some((2, Value::Varint(flag))) => (flag != 0).to_string().into(),
        Some((3, Value::Varint(number))) => number.cast_signed().to_string().into(),
        Some((4, Value::Fixed64(bits))) => format!("{:?}", f64::from_bits(bits)).into(),
        _ => "".into(),
    })
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed)
}

/// Calls `visit` for each nested message with this field number.
fn each<'a>(
    message: &'a [u8],
    number: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    Fields(message).try_for_each(|field| match field? {
        (found, Value::Bytes(bytes)) if found == number => visit(bytes),
        _ => Ok(()),
    })
}

enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// The fields of a message, with their numbers.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn field(&mut self) -> Option<(u64, Value<'a>)> {
        let tag = self.varint()?;
        let value = match tag & 7 {
            0 => Value::Varint(self.varint()?),
            1 => Value::Fixed64(self.0.try_get_u64_le().ok()?),
            2 => {
                let length = usize::try_from(self.varint()?).ok()?;
                Value::Bytes(self.0.split_off(..length)?)
            }
            5 => self.0.split_off(..4).map(|_| Value::Fixed32)?,
            _ => return None,
        };
        Some((tag >> 3, value))
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, Value<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| self.field().ok_or(Malformed))
    }
}
