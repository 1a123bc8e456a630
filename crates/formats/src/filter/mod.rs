//! Chooses records by their key, a header, or a field of their JSON value. `[P]`
//!
//! The web UI and `ottla consume` share these filters, so they have the same syntax.

mod comparison;
mod condition;
pub mod numbers;
mod paths;
mod search;
mod typos;
pub mod undecoded;

use std::cell::LazyCell;

use ottla_records::record::Record;
use ottla_schemas::Schema;
use ottla_types::SortedSet;
use serde::{Deserialize, Serialize};

use self::comparison::{Field, Fit};
use self::condition::{Condition, Expression, MAX_CONDITIONS, take_quoted};
use self::numbers::header_number;
pub use self::paths::fields;
use self::paths::{Document, Path};
use self::search::SearchText;
use self::typos::Evidence;
use crate::key_type::is_number;
use crate::schemas::{Part, SchemaId};

/// The maximum length of each filter, and of the web UI's columns. It is as much as a URL can have.
pub const MAX_QUERY_BYTES: usize = 16 << 10;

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

/// A `Filter` is a parsed [`FilterQuery`]. It remembers which conditions the records could not answer.
pub struct Filter {
    query: FilterQuery,
    text: SearchText,
    header: Option<Search>,
    field: Option<Search>,
    /// For each condition of `field`, the evidence on why no record has had its field.
    evidence: Vec<Evidence>,
    /// The schemas that the evidence includes.
    schema_ids: SortedSet<SchemaId>,
    /// This is `None` before the first value, and true once a value was decoded, or was a JSON object or array.
    has_read_value: Option<bool>,
}

/// A sentence about a search. It is not escaped for a terminal.
#[derive(Debug, PartialEq, Eq)]
pub enum Remark {
    /// The result is right, and this explains it.
    Note(String),
    /// The result may be wrong or incomplete.
    Doubt(String),
}

/// A field that none of the searched records has.
#[derive(Debug, Serialize)]
pub struct Unseen {
    /// The path as it was written.
    pub path: String,
    /// The sentence that says why it is likely mistyped.
    pub typo: Option<String>,
}

/// A `Search` is an expression, with the greatest [`Fit`] that each of its conditions has had.
struct Search {
    expression: Expression,
    fits: Vec<Fit>,
    paths: Vec<Path>,
}

impl Search {
    fn new(text: Option<&str>, advice: &str) -> Result<Option<Self>, String> {
        let Some(text) = text else { return Ok(None) };
        let expression = Expression::parse(text).map_err(|reason| format!("{reason}. {advice}"))?;
        let fits = expression.conditions().map(|_| Fit::Missing).collect();
        let paths = expression.conditions().map(|it| Path::new(&it.path)).collect();
        Ok(Some(Self { expression, fits, paths }))
    }

    /// `each_field` passes all that the record has at a path to its second argument.
    fn holds(&mut self, each_field: &EachField<'_>) -> bool {
        let test = |index: usize, condition: &Condition, fit: &mut Fit| {
            let mut is_met = false;
            each_field(&self.paths[index], &mut |field| {
                let comparison = condition.comparison.as_ref();
                let (passes, new_fit) =
                    comparison.map_or((true, Fit::Compared), |it| it.test(field));
                is_met |= passes;
                *fit = new_fit.max(*fit);
            });
            is_met
        };
        // Until a condition has been compared once, it is tested even where the others decide.
        let mut results = [None; MAX_CONDITIONS];
        if self.fits.iter().any(|fit| *fit < Fit::Compared) {
            for (index, condition) in self.expression.conditions().enumerate() {
                if self.fits[index] < Fit::Compared {
                    results[index] = Some(test(index, condition, &mut self.fits[index]));
                }
            }
        }
        self.expression.holds(&mut |index, condition| {
            results[index].unwrap_or_else(|| test(index, condition, &mut self.fits[index]))
        })
    }

    fn with_fit(&self, wanted: Fit) -> impl Iterator<Item = &Condition> {
        let all = self.expression.conditions().zip(&self.fits);
        all.filter(move |(_, fit)| **fit == wanted).map(|(condition, _)| condition)
    }
}

type EachField<'e> = dyn Fn(&Path, &mut dyn FnMut(Field<'_>)) + 'e;

impl Filter {
    /// Parses a query. The error is a message for the user.
    pub fn new(query: FilterQuery) -> Result<Self, String> {
        let texts = [&query.key, &query.header, &query.field].into_iter().flatten();
        if texts.chain([&query.text]).any(|text| text.len() > MAX_QUERY_BYTES) {
            return Err("A filter has more than 16 KiB.".into());
        }
        let advice = "Write the field as in customer.city=Oslo, total>100 or state!=paid.";
        let field = Search::new(query.field.as_deref(), advice)?;
        let advice = "Write the header as in trace, source=shop or retry>3.";
        let header = Search::new(query.header.as_deref(), advice)?;
        let text = SearchText::new(&query.text);
        let evidence = field.iter().flat_map(|it| &it.paths).map(Evidence::new).collect();
        let schema_ids = SortedSet::new();
        Ok(Self { query, text, header, field, evidence, schema_ids, has_read_value: None })
    }

    /// Returns the filter for fields as it was parsed.
    pub fn condition(&self) -> Option<String> {
        Some(self.field.as_ref()?.expression.to_string())
    }

    /// Returns the fields that no record has had so far.
    pub fn unseen(&self) -> Vec<Unseen> {
        let Some(search) = &self.field else { return Vec::new() };
        let all = search.expression.conditions().zip(&search.fits).zip(&self.evidence);
        let missing = all.filter(|((_, fit), _)| **fit == Fit::Missing);
        Vec::from_iter(missing.map(|((Condition { path, .. }, _), evidence)| Unseen {
            path: path.clone(),
            typo: evidence.typo(path).filter(|_| !self.tests_existence(path)),
        }))
    }

    /// Returns what the user should know about the conditions that no record could answer.
    pub fn remarks(filters: &[Self]) -> Vec<Remark> {
        let mismatches = filters.iter().filter_map(Self::type_mismatch);
        let mut remarks = Vec::from_iter(mismatches.map(Remark::Doubt));
        for Unseen { path, typo } in filters.iter().flat_map(Self::unseen) {
            let is_optional = filters.iter().any(|it| it.tests_existence(&path));
            let remark = match (typo, filters.iter().filter_map(|it| it.has_read_value).max()) {
                (Some(text), _) if !is_optional => Remark::Doubt(text),
                (_, Some(false)) if !is_optional => Remark::Doubt(format!(
                    "None of the searched values is a JSON object or has a schema that can be used, \
                     so the field '{path}' cannot be searched."
                )),
                (_, Some(_)) => Remark::Note(typos::unseen(&path)),
                (_, None) => continue,
            };
            if !remarks.contains(&remark) {
                remarks.push(remark);
            }
        }
        remarks
    }

    /// Returns true if a condition only asks whether the field exists, so that the user knows it to be
    /// optional.
    fn tests_existence(&self, path: &str) -> bool {
        let mut conditions = self.field.iter().flat_map(|it| it.expression.conditions());
        conditions.any(|it| it.path == path && it.comparison.is_none())
    }

    /// Learns which fields the values can have. A schema that has an id is looked at only once.
    pub fn add_schema(&mut self, id: Option<SchemaId>, schema: &Schema) {
        if self.seeks_fields() && id.is_none_or(|id| self.schema_ids.insert(id)) {
            self.missing_evidence().for_each(|it| it.add_schema(schema));
        }
    }

    /// Returns true if the topic's subject could tell whether a field that no record has is mistyped.
    pub fn needs_subject(&mut self) -> bool {
        self.missing_evidence().any(|it| it.depends_on_schemas())
    }

    fn missing_evidence(&mut self) -> impl Iterator<Item = &mut Evidence> {
        let all = self.field.iter().flat_map(|it| &it.fits).zip(&mut self.evidence);
        all.filter(|(fit, _)| **fit == Fit::Missing).map(|(_, evidence)| evidence)
    }

    /// Returns true if the filter looks at this part of a record.
    pub fn reads(&self, part: Part) -> bool {
        !self.text.is_empty()
            || if part == Part::Key { self.query.key.is_some() } else { self.field.is_some() }
    }

    /// Returns true if the filter asks for a key that no binary number can be.
    pub fn seeks_other_key(&self) -> bool {
        self.query.key.as_ref().is_some_and(|key| key.parse::<i64>().is_err())
    }

    /// Returns true if the filter can match this part if it is a binary number, which has no fields.
    pub fn takes_numbers(&self, part: Part) -> bool {
        part == Part::Key || self.field.is_none()
    }

    /// Returns a sentence about the first condition that does not fit the type of its field or header.
    pub fn type_mismatch(&self) -> Option<String> {
        let first =
            |fit| self.field.iter().chain(&self.header).find_map(|it| it.with_fit(fit).next());
        if let Some(condition) = first(Fit::UnknownUnit) {
            return Some(format!(
                "“{condition}” compares a time with numbers, whose unit is unknown. Write the time \
                 as such a number."
            ));
        }
        if let Some(condition) = first(Fit::UnknownFormat) {
            return Some(format!(
                "“{condition}” cannot be tested where the time is not in ISO 8601. To compare it as \
                 text there, put the value in quotes."
            ));
        }
        let condition = first(Fit::OtherType)?;
        Some(format!(
            "“{condition}” cannot be tested, because {} has another type in all searched records.",
            condition.path
        ))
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
        Self::all_match(std::slice::from_mut(self), record, decoded, is_protobuf)
    }

    /// Returns true if each of the filters [matches](Self::matches). All of them see the record, so that
    /// each knows which of its fields never occur. The value is scanned only once.
    pub fn all_match(
        filters: &mut [Self],
        record: &Record<'_>,
        decoded: [Option<&[u8]>; 2],
        is_protobuf: bool,
    ) -> bool {
        let json = decoded[1].or(record.value).unwrap_or_default();
        let document = LazyCell::new(|| Document::new(json, is_protobuf));
        let mut is_match = true;
        for filter in filters {
            is_match &= filter.matches_with(record, decoded, &|| &*document);
        }
        is_match
    }

    fn matches_with<'d>(
        &mut self,
        record: &Record<'_>,
        decoded: [Option<&[u8]>; 2],
        document: &dyn Fn() -> &'d Document<'d>,
    ) -> bool {
        // A field counts as seen even if the record fails another filter.
        let has_sought_fields = self.seeks_fields().then(|| {
            let has_fields = self.has_fields(document);
            let is_read = record.value.map(|_| decoded[1].is_some() || document().is_container());
            self.has_read_value = self.has_read_value.max(is_read);
            self.missing_evidence().for_each(|it| it.add_record(document(), decoded[1].is_some()));
            has_fields
        });
        self.has_key(record, decoded[0])
            && self.has_headers(record)
            && (self.text.is_empty() || self.has_text(record, decoded))
            && has_sought_fields.unwrap_or_else(|| self.has_fields(document))
    }

    fn has_text(&self, record: &Record<'_>, decoded: [Option<&[u8]>; 2]) -> bool {
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key), value]);
        let mut all =
            decoded.into_iter().chain([record.key, record.value]).chain(headers).flatten();
        let mut numbers =
            record.headers.iter().filter_map(|(name, value)| header_number(name, value?));
        all.any(|bytes| self.text.is_in(bytes))
            || numbers.any(|(_, number)| self.text.is_in(number.as_bytes()))
    }

    /// Returns true while a condition has a field that no record has had.
    pub fn seeks_fields(&self) -> bool {
        self.field.as_ref().is_some_and(|it| it.fits.contains(&Fit::Missing))
    }

    /// True if the value need not be decoded: the key does not match, and no field is still looked for.
    pub fn rejects_key(&self, record: &Record<'_>, decoded: Option<&[u8]>) -> bool {
        !self.seeks_fields() && !self.has_key(record, decoded)
    }

    fn has_key(&self, record: &Record<'_>, decoded: Option<&[u8]>) -> bool {
        let Some(key) = &self.query.key else { return true };
        let unquoted = unquoted(key);
        let is_key = |it: &[u8]| it == key.as_bytes() || it == unquoted.as_bytes();
        let in_quotes = decoded.and_then(|it| it.strip_circumfix(b"\"", b"\""));
        [record.key, decoded, in_quotes].into_iter().flatten().any(is_key)
            || record.key.is_some_and(|stored| is_number(stored, key.as_bytes()))
    }

    fn has_fields<'d>(&mut self, document: &dyn Fn() -> &'d Document<'d>) -> bool {
        let Some(search) = &mut self.field else { return true };
        let document = document();
        search.holds(&|path, visit| document.each_field(path, visit))
    }

    fn has_headers(&mut self, record: &Record<'_>) -> bool {
        let Some(search) = &mut self.header else { return true };
        search.holds(&|path, visit| {
            let wanted = unquoted(path.as_written());
            for (name, value) in record.headers.iter().filter(|it| it.0 == wanted.as_bytes()) {
                match value {
                    None => visit(Field::Json("null")),
                    Some(bytes) if let Some((_, number)) = header_number(name, bytes) => {
                        visit(Field::Json(&number));
                    }
                    Some(bytes) => visit(Field::Text(&String::from_utf8_lossy(bytes))),
                }
            }
        })
    }
}

fn unquoted(text: &str) -> String {
    match take_quoted(text) {
        Some((inner, "")) => inner,
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"id":9007199254740993,"total":12.5,"a.b":true,"long":"25","e":[],"f":94.52706955539223,"note":{"string":"x y"},
        "quote":"\"\u00e9","day":"2026-03-01","none":null,"items":[{"sku":"B-1"},{"sku":"B-2","tags":["new"]}]}"#;

    fn searched(condition: &str, values: &[&str]) -> Option<(bool, Filter)> {
        let query = FilterQuery { field: Some(condition.into()), ..FilterQuery::default() };
        let mut filter = Filter::new(query).ok()?;
        let documents = Vec::from_iter(values.iter().map(|it| Document::new(it.as_bytes(), false)));
        let matches = documents.iter().filter(|it| filter.has_fields(&|| *it)).count();
        Some((matches > 0, filter))
    }

    fn is_met(condition: &str) -> Option<bool> {
        Some(searched(condition, &[ORDER])?.0)
    }

    #[test]
    fn a_condition_that_no_record_can_answer_is_named() {
        let [text, number, time] = [r#"{"a":"x"}"#, r#"{"a":5}"#, r#"{"a":"2026-01-31T12:00Z"}"#];
        for (condition, values, is_named) in [
            ("a>1", [text, time], true),
            ("a>1", [text, number], false),
            ("a>now", [number, time], true),
            ("a>2026-01-01", [time, number], true),
            ("a>2026-01-01", [time, text], false),
            ("a=y", [number, time], false),
            ("a>1", [text, r#"{"a":null}"#], true),
            ("a>1", [r#"{"a":[]}"#, r#"{"a":null}"#], false),
            ("a>2026-01-01", [time, r#"{"a":"2026-01-31 12:00 CET"}"#], true),
            ("a>'2026-01-01'", [time, r#"{"a":"2026-01-31 12:00 CET"}"#], false),
            ("a!=null", [number, number], false),
            ("a=5 or a>x", [number, number], true),
        ] {
            let (_, filter) = searched(condition, &values).unwrap();
            assert_eq!(filter.type_mismatch().is_some(), is_named, "{condition} in {values:?}");
        }
        assert_eq!(searched("a=x or b=1", &[text]).unwrap().1.unseen()[0].path, "b");
    }

    #[test]
    fn fields_are_compared_by_their_type() {
        let met = "id=9007199254740993;quote='\"é';total > 9;total<=12.50;a.b==true;note=x y;day>=2026-02-01;long=25.0;\
                   none=null;items.sku=\"B-2\";items.0.sku!=B-2;items.tags=new;total;total!=x;\
                   long<100;e;f=94.52706955539223;$.items[1].sku='B-2';.items[].tags;\
                   $['a.b']=True;no=1 or total>9;no and no or e";
        met.split(';').for_each(|it| assert_eq!(is_met(it), Some(true), "{it}"));
        let unmet = "id=9007199254740992;total<12.5;total>x;items.1.sku=B-1;items.2.sku;tot;a;no!=1;long=025;long=\"25.0\";note>1";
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
