//! The members of a record's object, as Ottla, kcat and rpk name them. `[P]`

use ottla_schemas::json::Node;
use serde::Deserialize;

use super::own_line;

const OUR_NAMES: &str =
    "key, value, headers, timestamp, partition, topic, offset, key_schema, value_schema";
/// Only rpk ends a record so.
const RPK_END: [Field; 3] = [Field::Timestamp, Field::Partition, Field::Offset];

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
    // The rest are kcat's.
    Payload,
    Ts,
    Tstype,
    Broker,
    KeySchemaId,
    ValueSchemaId,
}

impl Field {
    const COUNT: usize = Self::ValueSchemaId as usize + 1;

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

pub struct Fields<'t> {
    values: [Option<Node<'t>>; Field::COUNT],
    order: Vec<Field>,
}

impl<'t> Fields<'t> {
    pub fn parse(text: &'t str, line: usize) -> Result<Self, String> {
        let mut fields =
            Self { values: [const { None }; _], order: Vec::with_capacity(Field::COUNT) };
        let mut mistake = None;
        let parsed = Node::parse_members(text, line, &mut |name, value| match Field::named(name) {
            _ if mistake.is_some() => {}
            None => mistake = Some(unknown_field(name, OUR_NAMES)),
            Some(field) if fields.get(field).is_some() => {
                mistake = Some(format!("duplicate field `{name}`"));
            }
            Some(field) => {
                fields.values[field as usize] = Some(value);
                fields.order.push(field);
            }
        });
        // Invalid JSON is told first, since a lost quote also spoils names.
        match (parsed, mistake) {
            (Ok(()), None) => Ok(fields),
            (Ok(()), Some(mistake)) => Err(mistake),
            (Err(error), _) if text.trim_start().starts_with('{') => Err(error.to_string()),
            (Err(_), _) => Err(r#"expected an object, such as {"value": "text"}"#.into()),
        }
    }

    pub fn get(&self, field: Field) -> Option<&Node<'t>> {
        self.values[field as usize].as_ref()
    }

    pub fn value(&self) -> Result<Option<&Node<'t>>, &'static str> {
        self.either(Field::Value, Field::Payload, "there is both `value` and `payload`")
    }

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

    pub fn is_rpk(&self) -> bool {
        self.order.starts_with(&[Field::Topic]) && self.order.ends_with(&RPK_END)
    }
}

pub fn unknown_field(name: &str, known: &str) -> String {
    format!("unknown field `{name:.100}`, expected one of {known}")
}

/// The partition of a record, if it is higher than `highest`. Its other fields are not checked.
pub fn partition_above(highest: Option<i32>, text: &[u8]) -> Option<i32> {
    #[derive(Deserialize)]
    struct Placed {
        #[serde(alias = "Partition", alias = "partitionID")]
        partition: i32,
    }
    if own_line::partition(text).is_some_and(|partition| Some(partition) <= highest) {
        return None;
    }
    let Placed { partition } = serde_json::from_slice(text).ok()?;
    (Some(partition) > highest).then_some(partition)
}
