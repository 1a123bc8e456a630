//! Tests of Protobuf schemas, through the crate's API.

mod compatibility;
mod limits;
mod properties;
mod records;
mod text;

use crate::{Budget, Format, Policy, Reference, Result, Schema};

/// As a registry takes a new schema.
fn register(text: &str, references: &[&str]) -> Result<Schema> {
    let references: Vec<_> =
        references.iter().map(|text| Reference { name: "other.proto", text }).collect();
    let schema = Schema::parse(Format::Protobuf, text, &references)?;
    schema.validate()?;
    Ok(schema)
}

fn schema(text: &str) -> Schema {
    register(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn proto3(body: &str) -> String {
    format!("syntax = 'proto3'; {body}")
}

fn reasons(reader: &Schema, writer: &Schema) -> Vec<String> {
    reader.incompatibilities(writer, Policy::Strict, &mut Budget::default()).unwrap()
}

#[track_caller]
fn assert_refused<T>(result: Result<T>, part: &str) {
    let error = result.err().unwrap_or_else(|| panic!("no error with '{part}'")).to_string();
    assert!(error.contains(part), "'{error}' lacks '{part}'");
}
