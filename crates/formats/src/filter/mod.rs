//! Chooses records by their key, a header, or a field of their JSON value. `[P]`
//!
//! The web UI and `ottla consume` share these filters, so they have the same syntax.

mod condition;
pub mod numbers;
mod readings;
mod search;

use ottla_records::record::Record;
use serde::Deserialize;
use serde::de::IgnoredAny;

use self::condition::{Condition, Doubt, take_quoted};
use self::numbers::header_number;
use self::readings::Readings;
use self::search::SearchText;

/// The maximum length of each filter, and of the web UI's columns. It is as much as a URL can have.
pub const MAX_QUERY_BYTES: usize = 16 << 10;
/// Levels of objects and lists in which a field is looked for.
const MAX_DEPTH: usize = 32;
/// Avro's JSON has the value of a union under the name of its type.
const AVRO_TYPES: [&str; 7] = ["string", "int", "long", "float", "double", "boolean", "bytes"];

/// A record must meet all of these that are given.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct FilterQuery {
    /// Part of the key, the value or a header, in any case.
    pub text: String,
    /// The whole key.
    pub key: Option<String>,
    /// `NAME`, `NAME=VALUE`, or conditions.
    pub header: Option<String>,
    /// Conditions, in the language of `condition.rs`.
    pub field: Option<String>,
}

/// A parsed [`FilterQuery`], which also remembers the fields that it has not found in any record.
pub struct Filter {
    query: FilterQuery,
    text: SearchText,
    header: Option<Readings>,
    field: Option<Readings>,
    /// How `field` was understood.
    pub condition: Option<String>,
    /// The paths of `field` that no record has had so far.
    pub unseen: Vec<String>,
}

impl Filter {
    /// Parses a query. The error is a message for the user.
    pub fn new(query: FilterQuery) -> Result<Self, String> {
        let texts = [&query.key, &query.header, &query.field].into_iter().flatten();
        if texts.chain([&query.text]).any(|text| text.len() > MAX_QUERY_BYTES) {
            return Err("A filter has more than 16 KiB.".into());
        }
        let field =
            query.field.as_deref().map(Readings::or_literal).transpose().map_err(|reason| {
                let advice = "Write the field as in customer.city=Oslo, total>100 or state!=paid.";
                format!("{reason}. {advice}")
            })?;
        // Any other text can still be the name and the value of a header.
        let header = query.header.as_deref().and_then(|text| Readings::new(text).ok());
        let conditions = field.iter().flat_map(|it| it.main.conditions());
        let unseen = conditions.map(|condition| condition.path.clone()).collect();
        let condition = field.as_ref().map(|it| it.main.to_string());
        let text = SearchText::new(&query.text);
        Ok(Self { query, text, header, field, condition, unseen })
    }

    fn doubts(&self) -> impl Iterator<Item = &Doubt> {
        self.field.iter().chain(&self.header).flat_map(|it| &it.doubts)
    }

    /// What may have been meant otherwise, in the filters for fields and headers.
    pub fn note(&self) -> Option<String> {
        let texts = Vec::from_iter(self.doubts().map(|it| it.text.as_str()));
        (!texts.is_empty()).then(|| texts.join(" "))
    }

    /// For a replay, which must not write the many records that a misread comparison can match.
    pub fn check_unambiguous(&self) -> Result<(), String> {
        match self.doubts().find(|it| it.matches_too_many) {
            Some(doubt) => Err(doubt.text.clone()),
            None => Ok(()),
        }
    }

    /// How the filter for headers was understood, for the case that nothing matches.
    pub fn header_note(&self) -> Option<String> {
        Some(match Readings::new(self.query.header.as_ref()?) {
            Ok(header) => {
                let names = Vec::from_iter(header.main.conditions().map(|it| unquoted(&it.path)));
                format!(
                    "Looked for a header named “{}”. Write name or name=value.",
                    names.join("”, “")
                )
            }
            Err(reason) => format!("“Header” was taken as one name and value. {reason}."),
        })
    }

    /// True if the filter accepts every record.
    pub fn is_empty(&self) -> bool {
        let FilterQuery { key, header, field, .. } = &self.query;
        self.text.is_empty() && key.is_none() && header.is_none() && field.is_none()
    }

    /// `decoded` has the key and the value as they are shown, if that is not as they are stored.
    pub fn matches(
        &mut self,
        record: &Record<'_>,
        decoded: [Option<&[u8]>; 2],
        is_protobuf: bool,
    ) -> bool {
        let json = decoded[1].or(record.value).unwrap_or_default();
        self.unseen.retain(|path| fields(json, path, is_protobuf).is_empty());
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key), value]);
        let mut all =
            decoded.into_iter().chain([record.key, record.value]).chain(headers).flatten();
        let mut numbers =
            record.headers.iter().filter_map(|(name, value)| header_number(name, value?));
        self.has_key(record, decoded[0])
            && self.query.header.as_ref().is_none_or(|text| self.has_header(record, text))
            && (self.text.is_empty()
                || all.any(|bytes| self.text.is_in(bytes))
                || numbers.any(|(_, number)| self.text.is_in(number.as_bytes())))
            && self.has_fields(json, is_protobuf)
    }

    /// True if the value need not be decoded: the key does not match, and no field is still looked for.
    pub fn rejects_key(&self, record: &Record<'_>, decoded: Option<&[u8]>) -> bool {
        self.unseen.is_empty() && !self.has_key(record, decoded)
    }

    fn has_key(&self, record: &Record<'_>, decoded: Option<&[u8]>) -> bool {
        let Some(key) = &self.query.key else { return true };
        let unquoted = unquoted(key.trim());
        let is_key = |it: &[u8]| it == key.as_bytes() || it == unquoted.as_bytes();
        let in_quotes = decoded.and_then(|it| it.strip_prefix(b"\"")?.strip_suffix(b"\""));
        [record.key, decoded, in_quotes].into_iter().flatten().any(is_key)
    }

    fn has_fields(&mut self, json: &[u8], is_protobuf: bool) -> bool {
        let Some(field) = &self.field else { return true };
        let is_met = |condition: &Condition| {
            fields(json, &condition.path, is_protobuf).iter().any(|it| condition.accepts_json(it))
        };
        let Some(reading) = field.matching(&is_met) else { return false };
        if *reading != field.main {
            // With `title=War and Peace`, nobody misses a field `Peace` once the book is found.
            self.unseen.retain(|path| reading.conditions().any(|it| it.path == *path));
            self.condition = Some(reading.to_string());
        }
        true
    }

    fn has_header(&self, record: &Record<'_>, text: &str) -> bool {
        let (name, value) = text.split_once('=').map_or((text, None), |it| (it.0, Some(it.1)));
        let is_value = |it: Option<&[u8]>| value.is_none_or(|value| it == Some(value.as_bytes()));
        let is_met = |condition: &Condition| {
            let wanted = unquoted(&condition.path);
            let mut named = record.headers.iter().filter(|(name, _)| *name == wanted.as_bytes());
            named.any(|(name, value)| match value {
                None => condition.accepts_json("null"),
                Some(bytes) if let Some((_, number)) = header_number(name, bytes) => {
                    condition.accepts_json(&number)
                }
                Some(bytes) => condition.accepts_text(&String::from_utf8_lossy(bytes)),
            })
        };
        record.headers.iter().any(|it| it.0 == name.as_bytes() && is_value(it.1))
            || self.header.as_ref().is_some_and(|header| header.matching(&is_met).is_some())
    }
}

fn unquoted(text: &str) -> String {
    match take_quoted(text) {
        Some((inner, "")) => inner,
        _ => text.to_owned(),
    }
}

/// The JSON texts at a path such as `items.sku` or `items.0.sku`. A name may have dots of its own.
pub fn fields<'j>(json: &'j [u8], path: &str, is_protobuf: bool) -> Vec<&'j str> {
    let mut found = Vec::new();
    if let Ok(json) = str::from_utf8(json)
        && serde_json::from_str::<IgnoredAny>(json).is_ok()
    {
        // A name can have any character, so the path is first taken as it is.
        find(json.trim(), path, is_protobuf, MAX_DEPTH, &mut found);
        if found.is_empty()
            && let plain = plain_path(path)
            && plain != path
        {
            find(json.trim(), &plain, is_protobuf, MAX_DEPTH, &mut found);
        }
    }
    found
}

/// A path of JSONPath or jq, such as `$.items[0]['sku']`, with only dots.
fn plain_path(path: &str) -> String {
    let mut names = Vec::new();
    let mut rest = path;
    while !rest.is_empty() {
        if let Some((name, after)) = take_quoted(rest) {
            names.push(name);
            rest = after;
        } else {
            let (name, after) = rest.split_once(['.', '[', ']']).unwrap_or((rest, ""));
            names.extend((!matches!(name, "" | "$" | "*")).then(|| name.to_owned()));
            rest = after;
        }
    }
    names.join(".")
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

fn find<'j>(json: &'j str, path: &str, is_protobuf: bool, depth: usize, found: &mut Vec<&'j str>) {
    let Some(depth) = depth.checked_sub(1) else { return };
    let (first, after_first) = path.split_once('.').unwrap_or((path, ""));
    let after = |name: &str| match path.strip_prefix(name) {
        Some("") => Some(""),
        Some(rest) if rest.starts_with('.') => Some(&rest[1..]),
        // `order_id` of a .proto file is `orderId` in its JSON.
        _ if is_protobuf && first.contains('_') => {
            let letters = first.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase());
            letters.eq(name.bytes().map(|it| it.to_ascii_lowercase())).then_some(after_first)
        }
        _ => None,
    };
    match (json.starts_with('['), &parts(json)[..]) {
        (true, items) if let Some((at, rest)) = first.parse::<usize>().ok().zip(after(first)) => {
            items.iter().skip(at).take(1).for_each(|it| find(it, rest, is_protobuf, depth, found));
        }
        (true, items @ [_, ..]) => {
            items.iter().for_each(|it| find(it, path, is_protobuf, depth, found))
        }
        (_, [name, value]) if path.is_empty() && AVRO_TYPES.contains(&name.trim_matches('"')) => {
            found.push(value);
        }
        _ if path.is_empty() => found.push(json),
        (_, object) => {
            for [name, value] in object.as_chunks().0 {
                let rest = serde_json::from_str::<String>(name).ok().and_then(|name| after(&name));
                rest.into_iter().for_each(|rest| find(value, rest, is_protobuf, depth, found));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"id":9007199254740993,"total":12.5,"a.b":true,"long":"25","e":[],"f":94.52706955539223,"note":{"string":"x y"},
        "day":"2026-03-01","none":null,"items":[{"sku":"B-1"},{"sku":"B-2","tags":["new"]}]}"#;

    fn is_met(condition: &str) -> Option<bool> {
        Some(Readings::new(condition).ok()?.main.holds(&|condition| {
            let found = fields(ORDER.as_bytes(), &condition.path, false);
            found.iter().any(|it| condition.accepts_json(it))
        }))
    }

    #[test]
    fn fields_are_compared_by_their_type() {
        let met = "id=9007199254740993;total > 9;total<=12.50;a.b==true;note=x y;day>=2026-02;\
                   none=null;items.sku=\"B-2\";items.0.sku!=B-2;items.tags=new;total;total!=x;\
                   long<100;e;f=94.52706955539223;$.items[1].sku='B-2';.items[].tags;\
                   $['a.b']=True;no=1 or total>9;no and no or e";
        met.split(';').for_each(|it| assert_eq!(is_met(it), Some(true), "{it}"));
        let unmet = "id=9007199254740992;total<12.5;total>x;items.1.sku=B-1;items.2.sku;tot;a;no!=1;long=025";
        unmet.split(';').for_each(|it| assert_eq!(is_met(it), Some(false), "{it}"));
        assert_eq!(["=1", "a!b", ""].map(is_met), [None; 3]);
        ottla_system::testing::fuzz::fuzz(500, &[met.into()], |bytes| {
            String::from_utf8_lossy(bytes).split(';').for_each(|it| _ = is_met(it));
        });
        ottla_system::testing::fuzz::fuzz(500, &[ORDER.into()], |bytes| {
            drop(fields(bytes, "items.sku", true))
        });
        assert!(
            fields(["[", "]"].map(|it| it.repeat(100_000)).join("1").as_bytes(), "", false)
                .is_empty()
        );
    }
}
