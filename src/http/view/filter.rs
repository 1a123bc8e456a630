//! Chooses records by their key, a header, or a field of their JSON value. `[P]`

use std::cmp::Ordering;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::search::SearchText;
use super::{Refusal, StatusCode};
use crate::records::record::Record;

/// Longer ones first, as `<=` begins with `<`.
const OPERATORS: [&str; 6] = ["!=", "<=", ">=", "=", "<", ">"];
/// Levels of objects and lists in which a field is looked for.
const MAX_DEPTH: usize = 32;
/// Avro's JSON has the value of a union under the name of its type.
const AVRO_TYPES: [&str; 7] = ["string", "int", "long", "float", "double", "boolean", "bytes"];

/// A record must meet all of these that are given.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FilterQuery {
    /// Part of the key, the value or a header, in any case.
    text: String,
    /// The whole key.
    key: Option<String>,
    /// `NAME` or `NAME=VALUE`.
    header: Option<String>,
    /// `PATH`, or `PATH=VALUE` with any of the [`OPERATORS`].
    field: Option<String>,
}

pub struct Filter<'q> {
    query: &'q FilterQuery,
    text: SearchText,
    /// Path, operator and value.
    field: Option<(&'q str, &'static str, &'q str)>,
}

impl<'q> Filter<'q> {
    pub fn new(query: &'q FilterQuery) -> Result<Self, Refusal> {
        let field = query.field.as_deref().map(|text| {
            let at = text.find(['!', '<', '>', '=']).unwrap_or(text.len());
            let (path, rest) = text.split_at(at);
            let operator = OPERATORS.into_iter().find(|it| rest.starts_with(it)).unwrap_or("");
            (path.trim(), operator, rest[operator.len()..].trim_start_matches('=').trim())
        });
        if field.is_some_and(|(path, operator, value)| {
            path.is_empty() || operator.is_empty() && !value.is_empty()
        }) {
            let reason = "Write the field as in customer.city=Oslo, total>100 or state!=paid.";
            return Err(Refusal::new(StatusCode::BAD_REQUEST, reason));
        }
        Ok(Self { query, text: SearchText::new(&query.text), field })
    }

    pub fn is_empty(&self) -> bool {
        let FilterQuery { key, header, field, .. } = self.query;
        self.text.is_empty() && key.is_none() && header.is_none() && field.is_none()
    }

    /// `decoded` has the key and the value as they are shown, if that is not as they are stored.
    pub fn matches(&self, record: &Record<'_>, decoded: [Option<&[u8]>; 2]) -> bool {
        let has_key = |key: &String| {
            let is_key = |it: &[u8]| it == key.as_bytes();
            let in_quotes = decoded[0].and_then(|it| it.strip_prefix(b"\"")?.strip_suffix(b"\""));
            [record.key, decoded[0], in_quotes].into_iter().flatten().any(is_key)
        };
        let has_header = |text: &String| {
            let (name, value) =
                text.split_once('=').map_or((&**text, None), |it| (it.0, Some(it.1)));
            let is_value =
                |it: Option<&[u8]>| value.is_none_or(|value| it == Some(value.as_bytes()));
            record.headers.iter().any(|it| it.0 == name.as_bytes() && is_value(it.1))
        };
        let has_field = |(path, operator, wanted)| {
            let json = decoded[1].or(record.value).unwrap_or_default();
            fields(json, path).into_iter().any(|it| holds(it, operator, wanted))
        };
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key), value]);
        let mut all =
            decoded.into_iter().chain([record.key, record.value]).chain(headers).flatten();
        self.query.key.as_ref().is_none_or(has_key)
            && self.query.header.as_ref().is_none_or(has_header)
            && (self.text.is_empty() || all.any(|bytes| self.text.is_in(bytes)))
            && self.field.is_none_or(has_field)
    }
}

/// The JSON texts at a path such as `items.sku` or `items.0.sku`. A name may have dots of its own.
pub fn fields<'j>(json: &'j [u8], path: &str) -> Vec<&'j str> {
    let mut found = Vec::new();
    if let Ok(json) = str::from_utf8(json)
        && serde_json::from_str::<IgnoredAny>(json).is_ok()
    {
        find(json.trim(), path, MAX_DEPTH, &mut found);
    }
    found
}

/// The items of a list, or the names and values of an object, as they are written. Parsing would round
/// their numbers.
fn parts(json: &str) -> Vec<&str> {
    let mut rest = json.strip_prefix(['[', '{']).unwrap_or_default();
    let next = || {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        // An error of the parser is slow.
        (rest.len() > 1).then_some(())?;
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        rest.split_at_checked(values.byte_offset()).map(|(part, after)| {
            rest = after;
            part
        })
    };
    std::iter::from_fn(next).collect()
}

fn find<'j>(json: &'j str, path: &str, depth: usize, found: &mut Vec<&'j str>) {
    let Some(depth) = depth.checked_sub(1) else { return };
    let after = |name: &str| match path.strip_prefix(name)? {
        "" => Some(""),
        rest => rest.strip_prefix('.'),
    };
    let first = path.split('.').next().unwrap_or_default();
    match (json.starts_with('['), &parts(json)[..]) {
        (true, items) if let Some((at, rest)) = first.parse::<usize>().ok().zip(after(first)) => {
            items.iter().skip(at).take(1).for_each(|it| find(it, rest, depth, found));
        }
        (true, items @ [_, ..]) => items.iter().for_each(|it| find(it, path, depth, found)),
        (_, [name, value]) if path.is_empty() && AVRO_TYPES.contains(&name.trim_matches('"')) => {
            found.push(value);
        }
        _ if path.is_empty() => found.push(json),
        (_, object) => {
            for [name, value] in object.as_chunks().0 {
                let rest = serde_json::from_str::<String>(name).ok().and_then(|name| after(&name));
                rest.into_iter().for_each(|rest| find(value, rest, depth, found));
            }
        }
    }
}

/// Exact for integers of up to 38 digits.
fn compare_numbers(a: &str, b: &str) -> Option<Ordering> {
    match (a.parse::<i128>(), b.parse::<i128>()) {
        (Ok(a), Ok(b)) => Some(a.cmp(&b)),
        _ => a.parse::<f64>().ok()?.partial_cmp(&b.parse().ok()?),
    }
}

fn holds(found: &str, operator: &str, wanted: &str) -> bool {
    let order = match serde_json::from_str::<String>(found) {
        Ok(text) => {
            let unquoted = wanted.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
            // Protobuf's JSON has long integers as strings.
            let as_number =
                compare_numbers(&text, wanted).filter(|_| operator.contains(['<', '>']));
            as_number.or_else(|| Some(text.as_str().cmp(unquoted.unwrap_or(wanted))))
        }
        Err(_) if found == wanted => Some(Ordering::Equal),
        Err(_) => compare_numbers(found, wanted),
    };
    match (operator, order) {
        ("", _) => true,
        ("!=", _) => order != Some(Ordering::Equal),
        (_, Some(Ordering::Less)) => operator.starts_with('<'),
        (_, Some(Ordering::Equal)) => operator.ends_with('='),
        (_, Some(Ordering::Greater)) => operator.starts_with('>'),
        (_, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"id":9007199254740993,"total":12.5,"a.b":true,"long":"25","e":[],"f":94.52706955539223,"note":{"string":"x y"},
        "day":"2026-03-01","none":null,"items":[{"sku":"B-1"},{"sku":"B-2","tags":["new"]}]}"#;

    fn is_met(condition: &str) -> Option<bool> {
        let query = FilterQuery { field: Some(condition.into()), ..FilterQuery::default() };
        let (path, operator, wanted) = Filter::new(&query).ok()?.field?;
        Some(fields(ORDER.as_bytes(), path).into_iter().any(|it| holds(it, operator, wanted)))
    }

    #[test]
    fn fields_are_compared_by_their_type() {
        let met = "id=9007199254740993;total > 9;total<=12.50;a.b==true;note=x y;day>=2026-02;\
                   none=null;items.sku=\"B-2\";items.0.sku!=B-2;items.tags=new;total;total!=x;\
                   long<100;e;f=94.52706955539223";
        met.split(';').for_each(|it| assert_eq!(is_met(it), Some(true), "{it}"));
        let unmet = "id=9007199254740992;total<12.5;total>x;items.1.sku=B-1;items.2.sku;tot;a;no!=1;long=025";
        unmet.split(';').for_each(|it| assert_eq!(is_met(it), Some(false), "{it}"));
        assert_eq!(["=1", "a!b", ""].map(is_met), [None; 3]);
        crate::testing::fuzz::fuzz(500, &[met.into()], |bytes| {
            String::from_utf8_lossy(bytes).split(';').for_each(|it| _ = is_met(it));
        });
        crate::testing::fuzz::fuzz(500, &[ORDER.into()], |bytes| drop(fields(bytes, "items.sku")));
        assert!(
            fields(["[", "]"].map(|it| it.repeat(100_000)).join("1").as_bytes(), "").is_empty()
        );
    }
}
