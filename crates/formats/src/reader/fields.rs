//! Parses the fields of a record's JSON object, with the names that Ottla, kcat and rpk use. `[P]`

use ottla_schemas::json::Node;

const OUR_NAMES: &str = "key, value, headers, timestamp, partition, topic, offset, key_type, value_type, \
    key_schema, value_schema, key_schema_hash, value_schema_hash";
/// The fields that end a record of rpk. No other program writes them last and in this order.
const RPK_END: [Field; 3] = [Field::Timestamp, Field::Partition, Field::Offset];

/// A field that a record's object may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Field {
    Key,
    Value,
    Headers,
    Timestamp,
    Partition,
    Topic,
    Offset,
    KeySchema,
    ValueSchema,
    KeyType,
    ValueType,
    KeySchemaHash,
    ValueSchemaHash,
    // Only kcat writes the remaining fields.
    Payload,
    Ts,
    Tstype,
    Broker,
    KeySchemaId,
    ValueSchemaId,
}

impl Field {
    const COUNT: usize = Self::ValueSchemaId as usize + 1;

    /// Returns the field with this name, or `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name.as_bytes() {
            b"key" => Self::Key,
            b"value" => Self::Value,
            b"headers" => Self::Headers,
            b"timestamp" => Self::Timestamp,
            b"partition" => Self::Partition,
            b"topic" => Self::Topic,
            b"offset" => Self::Offset,
            b"key_schema" => Self::KeySchema,
            b"value_schema" => Self::ValueSchema,
            b"key_type" => Self::KeyType,
            b"value_type" => Self::ValueType,
            b"key_schema_hash" => Self::KeySchemaHash,
            b"value_schema_hash" => Self::ValueSchemaHash,
            b"payload" => Self::Payload,
            b"ts" => Self::Ts,
            b"tstype" => Self::Tstype,
            b"broker" => Self::Broker,
            b"key_schema_id" => Self::KeySchemaId,
            b"value_schema_id" => Self::ValueSchemaId,
            _ => return None,
        })
    }
}

/// The fields of one record. Their values have been checked to be JSON, but not interpreted.
#[derive(Default)]
pub struct Fields<'t> {
    values: [Option<Node<'t>>; Field::COUNT],
    order: Vec<Field>,
}

impl<'t> Fields<'t> {
    /// Adds the fields of an object that begins on this line of its file. An unknown or duplicate field is
    /// an error.
    pub fn read(&mut self, text: &'t str, line: usize) -> Result<(), String> {
        self.order.reserve(Field::COUNT);
        let mut mistake = None;
        let parsed = Node::parse_members(text, line, &mut |name, value| match Field::named(name) {
            _ if mistake.is_some() => {}
            None => mistake = Some(unknown_field(name, OUR_NAMES)),
            Some(field) if self.get(field).is_some() => {
                mistake = Some(format!("duplicate field `{name}`"));
            }
            Some(field) => {
                self.values[field as usize] = Some(value);
                self.order.push(field);
            }
        });
        // Report invalid JSON first, because a missing quote also produces unknown field names.
        match (parsed, mistake) {
            (Ok(()), None) => Ok(()),
            (Ok(()), Some(mistake)) => Err(mistake),
            (Err(error), _) if text.trim_start().starts_with('{') => Err(error.to_string()),
            (Err(_), _) => Err(r#"expected an object, such as {"value": "text"}"#.into()),
        }
    }

    /// Returns the value of a field, or `None` if the record does not have that field.
    pub fn get(&self, field: Field) -> Option<&Node<'t>> {
        self.values[field as usize].as_ref()
    }

    /// Returns the text of a field, which may be missing or null.
    pub fn text(&self, field: Field) -> Result<Option<String>, String> {
        match self.get(field) {
            None | Some(Node::Null) => Ok(None),
            Some(Node::String(text)) => Ok(Some(text.to_string())),
            Some(other) => {
                Err(format!("expected a type or a hash as a string, found {}", other.describe()))
            }
        }
    }

    /// Returns the record's value, which kcat calls `payload`.
    pub fn value(&self) -> Result<Option<&Node<'t>>, &'static str> {
        self.either(Field::Value, Field::Payload, "there is both `value` and `payload`")
    }

    /// Returns the record's timestamp, which kcat calls `ts`.
    pub fn timestamp(&self) -> Result<Option<&Node<'t>>, &'static str> {
        self.either(Field::Timestamp, Field::Ts, "there is both `timestamp` and `ts`")
    }

    fn either(
        &self,
        ours: Field,
        kcats: Field,
        if_both: &'static str,
    ) -> Result<Option<&Node<'t>>, &'static str> {
        match (self.get(ours), self.get(kcats)) {
            (Some(_), Some(_)) => Err(if_both),
            (ours, kcats) => Ok(ours.or(kcats)),
        }
    }

    /// Returns true if the fields are in the order in which rpk writes them.
    pub fn is_rpk(&self) -> bool {
        self.order.starts_with(&[Field::Topic]) && self.order.ends_with(&RPK_END)
    }
}

/// Returns the error message for an unknown field. `known` lists the valid names.
pub fn unknown_field(name: &str, known: &str) -> String {
    format!("unknown field `{name:.100}`, expected one of {known}")
}
