//! Avro and JSON Schema through the crate's API. In the texts, `'` stands for `"`.

mod avro;
mod json_schema;
mod limits;
mod properties;

use crate::{Budget, Format, Policy, Reference, Result, Schema};

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn with_references(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Schema> {
    let texts: Vec<_> = references.iter().map(|(name, text)| (name, quoted(text))).collect();
    let references: Vec<_> = texts.iter().map(|(name, text)| Reference { name, text }).collect();
    let schema = Schema::parse(format, &quoted(text), &references)?;
    schema.validate().map(|()| schema)
}

fn valid(format: Format, text: &str) -> Schema {
    with_references(format, text, &[]).unwrap_or_else(|error| panic!("{text:.300}: {error}"))
}

fn reasons(reader: &Schema, writer: &Schema) -> String {
    reader.incompatibilities(writer, Policy::Strict, &mut Budget::default()).unwrap().join("\n")
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, words: &str) {
    let message = result.err().map_or_else(|| "no error".to_owned(), |error| error.to_string());
    assert!(message.contains(&quoted(words)), "{words:?} is not in {message:?}");
}

/// The lines of a table, with cells between ` | `.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    table.trim().lines().map(|line| Vec::from_iter(line.trim().split(" | ")).try_into().unwrap())
}

/// Each row has a narrow schema, a wide one that reads it, and why the reverse is refused.
fn assert_widenings(format: Format, table: &str) {
    for [narrow, wide, reason] in rows(table) {
        let [old, new] = [narrow, wide].map(|text| valid(format, text));
        assert_eq!(reasons(&new, &old), "", "{wide} reads {narrow}");
        let found = reasons(&old, &new);
        assert!(found.contains(&quoted(reason)), "{narrow} reads {wide}: {found}");
    }
}

fn record(name: &str, field_type: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{{'name':'f','type':{field_type}}}]}}")
}
