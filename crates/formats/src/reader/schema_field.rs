//! Reads and writes the fields `key_schema` and `value_schema`. `[P]`
//!
//! They say that a key or value is JSON that must be encoded with the schema that has a certain id:
//!
//! ```json
//! {"value": {"city": "Oslo"}, "value_schema": {"id": 6, "message": "shop.Address"}}
//! ```

use std::io::Write as _;

use ottla_schemas::json::Node;
use ottla_schemas::{EncodingDetails, Style};

use super::fields::unknown_field;
use crate::escape::append_json_string;
use crate::schemas::{Part, SchemaId};

const NAMES: [&str; 4] = ["id", "message", "style", "additionalProperties"];

/// The contents of `key_schema` or `value_schema`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaField {
    /// The id of the schema within the seed folder.
    pub id: SchemaId,
    /// What the encoder needs besides the schema to reproduce the original bytes.
    pub details: EncodingDetails,
}

impl SchemaField {
    /// Parses the value of the field. An unknown or duplicate member is an error.
    pub(super) fn parse(json: &Node<'_>) -> Result<Self, String> {
        let expected =
            |what: &str, found: &Node<'_>| format!("expected {what}, found {}", found.describe());
        let Node::Object(members) = json else {
            return Err(expected(r#"an object such as {"id": 1}"#, json));
        };
        let mut values = [const { None }; NAMES.len()];
        for (name, value) in members.clone() {
            let Some(index) = NAMES.iter().position(|known| *known == name) else {
                return Err(unknown_field(&name, &NAMES.join(", ")));
            };
            if values[index].replace(value).is_some() {
                return Err(format!("duplicate field `{name}`"));
            }
        }
        let [id, message, style, additional] = values.map(|value| value.unwrap_or(Node::Null));
        let id = match &id {
            Node::Null => return Err("missing field `id`".into()),
            Node::Number(text) if let Ok(number @ 1..) = text.parse() => SchemaId::Number(number),
            Node::String(text) if let Ok(guid) = text.parse() => SchemaId::Guid(guid),
            _ => return Err(expected("the id as a number from 1 on, or a GUID", &id)),
        };
        let message = match message {
            Node::Null => None,
            Node::String(name) => Some(name.into_owned()),
            other => return Err(expected("the name of a message", &other)),
        };
        let style = match Style::ALL.into_iter().find(|it| style.as_str() == Some(it.name())) {
            Some(style) => style,
            None if style == Node::Null => Style::default(),
            None => {
                let names = Style::ALL.map(Style::name).join(", ");
                return Err(expected(&format!("one of the styles {names}"), &style));
            }
        };
        let has_additional_properties = match additional {
            Node::Null => false,
            Node::Bool(is_set) => is_set,
            other => return Err(expected("true or false for additionalProperties", &other)),
        };
        Ok(Self { id, details: EncodingDetails { message, style, has_additional_properties } })
    }

    /// Appends the field, with a leading comma, to the unfinished JSON object of a record.
    pub fn append(&self, part: Part, out: &mut Vec<u8>) {
        let EncodingDetails { message, style, has_additional_properties } = &self.details;
        let quote = if matches!(self.id, SchemaId::Guid(_)) { "\"" } else { "" };
        let _ = write!(out, r#","{}_schema":{{"id":{quote}{}{quote}"#, part.name(), self.id);
        if let Some(message) = message {
            out.extend_from_slice(br#","message":"#);
            append_json_string(message, out);
        }
        if *style != Style::default() {
            let _ = write!(out, r#","style":"{}""#, style.name());
        }
        if *has_additional_properties {
            out.extend_from_slice(br#","additionalProperties":true"#);
        }
        out.push(b'}');
    }
}
