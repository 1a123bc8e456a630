//! Tells apart the types of records that one schema allows, for topics with several kinds of events. `[P]`
//!
//! A type is a Protobuf message, or a branch of an Avro schema's outermost union. Other Avro schemas have
//! one type, and so has a JSON Schema.

use crate::json::Node;
use crate::{Encoded, Notation, Parsed, Result, Schema, bail};

/// This is the type of all records that have a JSON Schema.
const JSON_TYPE: &str = "json";

impl Schema {
    /// Returns the name of a record's type. `payload` is what follows the schema's id.
    pub fn type_of(&self, payload: &[u8]) -> Option<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.type_of(payload).map(str::to_owned),
            Parsed::Json(_) => Some(JSON_TYPE.to_owned()),
            Parsed::Protobuf(schema) => schema.message_of(payload),
        }
    }

    /// Returns true if a record can have the type with this name.
    pub fn has_type(&self, name: &str) -> bool {
        match &self.0 {
            Parsed::Avro(schema) => schema.has_type(name),
            Parsed::Json(_) => name == JSON_TYPE,
            Parsed::Protobuf(schema) => schema.message_indexes(name).is_ok(),
        }
    }

    /// Returns the types that a JSON object could be meant as, if it names none.
    pub fn likely_types(&self) -> Vec<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.record_types(),
            Parsed::Json(_) => Vec::new(),
            Parsed::Protobuf(schema) => {
                let mut names = schema.root_messages();
                // Confluent's tools take the first message, even if it is a part of another.
                if let Some(first) = schema.message_of(&[0]).filter(|it| !names.contains(it)) {
                    names.insert(0, first);
                }
                names
            }
        }
    }

    /// Encodes JSON as the type with this name.
    pub fn encode_type(&self, json: &str, name: &str, notation: Notation) -> Result<Encoded> {
        if matches!(self.0, Parsed::Protobuf(_)) {
            return self.encode_as(json, Some(name), notation);
        }
        if !self.has_type(name) {
            bail!("the schema has no type {name:.200}");
        }
        if !self.is_union() || Node::parse(json)?.only_member().is_some_and(|it| it.0 == name) {
            return self.encode_as(json, None, notation);
        }
        self.encode_as(&format!(r#"{{"{name}":{json}}}"#), None, notation)
    }
}
