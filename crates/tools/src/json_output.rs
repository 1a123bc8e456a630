//! `--json`, which Kafka's tools do not have: lists and descriptions as one array.

use ottla_formats::escape::append_json;
use serde_json::Value;

use crate::{Console, Failure, Given};

/// Returns an error if `--json` comes with an action that has no such output.
pub fn check(given: &Given<'_>) -> Result<(), Failure> {
    match given.has("json") && !given.has("list") && !given.has("describe") {
        true => Err(Failure::message("--json can only be used with --list or --describe.")),
        false => Ok(()),
    }
}

/// Compiles to much less code than `json!`.
pub fn object(fields: Vec<(&str, Value)>) -> Value {
    let mut object = serde_json::Map::new();
    for (name, value) in fields {
        object.insert(name.to_owned(), value);
    }
    Value::Object(object)
}

pub fn print(all: Vec<Value>, console: &mut Console<'_>) -> Result<(), Failure> {
    let mut text = Vec::new();
    append_json(&format!("{:#}\n", Value::Array(all)), &mut text);
    Ok(console.out.write_all(&text)?)
}
