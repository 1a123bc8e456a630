//! Makes a binary message of JSON. Fields can have their JSON names or those of the schema. `[P]`

use base64::Engine as _;
use indexmap::IndexMap;
use ottla_types::Sort as _;

use super::well_known::{
    NULL_VALUE, VALUE, WellKnown, message_of_url, parse_duration, parse_timestamp, snake_case,
};
use crate::json::{MemberMap, Node};
use crate::limits::{check_record_size, deeper};
use crate::protobuf::ast::MAX_FIELD_NUMBER;
use crate::protobuf::types::{Field, Kind, Scalar, Type, Types};
use crate::protobuf::wire::{WireType, Writer, zigzag};
use crate::protobuf::{BASE64, within};
use crate::{Result, SchemaError, bail};

pub fn from_json(types: &Types, message: &Type, value: &Node<'_>) -> Result<Vec<u8>> {
    Ok(Encoder { types }.message(message, value, 0)?.0)
}

struct Encoder<'a> {
    types: &'a Types,
}

impl Encoder<'_> {
    fn message(&self, message: &Type, value: &Node<'_>, depth: usize) -> Result<Writer> {
        let depth = deeper(depth)?;
        let mut out = Writer::default();
        match (WellKnown::of(message), value) {
            (Some(WellKnown::Wrapper(field)), _) => self.field(&mut out, field, value, depth)?,
            (Some(WellKnown::Value), _) => {
                self.field(&mut out, field_named(message, field_for(value))?, value, depth)?;
            }
            (Some(WellKnown::Any), Node::Object(object))
                if object.clone().any(|(name, _)| name == "@type") =>
            {
                return self.any(&object.to_map(), depth);
            }
            (_, Node::Object(object)) => {
                return self.members(message, &object.to_map(), None, depth);
            }
            (Some(WellKnown::Timestamp), _) => {
                return time(value, parse_timestamp, "a time such as \"2030-01-31T12:00:00Z\"");
            }
            (Some(WellKnown::Duration), _) => {
                return time(value, parse_duration, "a duration such as \"1.5s\"");
            }
            (Some(WellKnown::FieldMask), Node::String(paths)) => {
                paths.split_terminator(',').for_each(|path| out.string(1, &snake_case(path)));
            }
            _ => return Err(expected("an object", value)),
        }
        Ok(out)
    }

    fn any(&self, object: &MemberMap<'_>, depth: usize) -> Result<Writer> {
        let url = object["@type"].as_str().unwrap_or_default();
        let Some(message) = message_of_url(self.types, url) else {
            return Err(expected("a message of the schema as @type", &object["@type"]));
        };
        let content = match (WellKnown::of(message), object.get("value")) {
            (None, _) => self.members(message, object, Some("@type"), deeper(depth)?)?,
            (Some(_), Some(value)) if object.len() == 2 => self.message(message, value, depth)?,
            (Some(_), _) => bail!("an Any with a {} has just @type and value", message.name),
        };
        let mut out = Writer::default();
        out.string(1, url);
        if !content.0.is_empty() {
            out.message(2, &content);
        }
        Ok(out)
    }

    fn members(
        &self,
        message: &Type,
        object: &MemberMap<'_>,
        ignored: Option<&str>,
        depth: usize,
    ) -> Result<Writer> {
        let mut members = Vec::new();
        for (name, value) in object.iter().filter(|(name, _)| Some(name.as_ref()) != ignored) {
            let field = field_named(message, name)?;
            let holds_null = || {
                !field.is_repeated() && matches!(self.types.name(field.kind), VALUE | NULL_VALUE)
            };
            if *value != Node::Null || holds_null() {
                members.push((field, value));
            }
        }
        members.order_by_key(|(field, _)| field.number);
        check_members(message, &members)?;
        let mut out = Writer::default();
        for (field, value) in members {
            self.field(&mut out, field, value, depth)
                .map_err(|error| within(&field.name, error))?;
        }
        Ok(out)
    }

    fn field(&self, out: &mut Writer, field: &Field, value: &Node<'_>, depth: usize) -> Result<()> {
        if let Some(name) = &field.unknown_type {
            bail!("no file defines its type {name}");
        }
        if let Some(kinds) = self.types.map(field) {
            return self.map(out, field.number, kinds, value, deeper(depth)?);
        }
        if field.is_repeated() {
            return self.list(out, field, value, deeper(depth)?);
        }
        let bytes = self.value(field.kind, value, depth)?;
        let is_zero = bytes.iter().all(|byte| *byte == 0 && field.kind.is_numeric());
        if field.has_presence() || !is_zero {
            out.field(field.number, field.kind.wire_type(), &bytes);
        }
        check_record_size(out.0.len())
    }

    fn list(&self, out: &mut Writer, field: &Field, value: &Node<'_>, depth: usize) -> Result<()> {
        let mut packed = Vec::new();
        let Node::Array(items) = value else { return Err(expected("an array", value)) };
        for item in items.clone() {
            let mut bytes = self.value(field.kind, &item, depth)?;
            if field.is_packed {
                packed.append(&mut bytes);
            } else {
                out.field(field.number, field.kind.wire_type(), &bytes);
            }
            check_record_size(out.0.len() + packed.len())?;
        }
        if !packed.is_empty() {
            out.field(field.number, WireType::Bytes, &packed);
        }
        Ok(())
    }

    fn map(
        &self,
        out: &mut Writer,
        number: i32,
        kinds: (Kind, Kind),
        value: &Node<'_>,
        depth: usize,
    ) -> Result<()> {
        let Node::Object(members) = value else { return Err(expected("an object", value)) };
        for (key, value) in &members.to_map() {
            let key = match (kinds.0, key.parse()) {
                (Kind::Scalar(Scalar::Bool), Ok(key)) => Node::Bool(key),
                _ => Node::String(key.clone()),
            };
            let mut entry = Writer::default();
            entry.field(1, kinds.0.wire_type(), &self.value(kinds.0, &key, depth)?);
            entry.field(2, kinds.1.wire_type(), &self.value(kinds.1, value, depth)?);
            out.message(number, &entry);
            check_record_size(out.0.len())?;
        }
        Ok(())
    }

    /// Without tag and length.
    fn value(&self, kind: Kind, value: &Node<'_>, depth: usize) -> Result<Vec<u8>> {
        let bits = match (kind, value) {
            (Kind::Message(id) | Kind::Group(id), _) => {
                return Ok(self.message(self.types.get(id), value, depth)?.0);
            }
            (Kind::Scalar(Scalar::String), Node::String(text)) => {
                return Ok(text.as_bytes().into());
            }
            (Kind::Scalar(Scalar::Bytes), Node::String(text)) => {
                let standard = text.replace('-', "+").replace('_', "/");
                return BASE64.decode(standard).map_err(|_| expected("base64", value));
            }
            (Kind::Scalar(Scalar::Bool), Node::Bool(value)) => Some((*value).into()),
            (Kind::Scalar(scalar), Node::Number(text)) => number(scalar, text),
            (Kind::Scalar(scalar), Node::String(text)) => number(scalar, text),
            (Kind::Enum(id), Node::String(name)) => {
                self.types.get(id).numbers.get(&**name).map(|number| *number as u64)
            }
            (Kind::Enum(_), Node::Number(text)) => number(Scalar::Int32, text),
            (Kind::Enum(_), Node::Null) if self.types.name(kind) == NULL_VALUE => Some(0),
            _ => None,
        };
        let mut out = Writer::default();
        out.bits(kind.wire_type(), bits.ok_or_else(|| expected(self.types.name(kind), value))?);
        Ok(out.0)
    }
}

fn expected(what: &str, value: &Node<'_>) -> SchemaError {
    SchemaError::invalid(format!("expected {what}, but found {:.60}", value.to_string()))
}

fn field_named<'a>(message: &'a Type, name: &str) -> Result<&'a Field> {
    match message.field_named(name) {
        Some(field) if (1..=MAX_FIELD_NUMBER).contains(&field.number) => Ok(field),
        Some(field) => bail!("the field {} has the invalid number {}", field.name, field.number),
        None => bail!("{} has no field '{name:.100}'", message.name),
    }
}

/// The field of a `google.protobuf.Value` that holds `value`.
fn field_for(value: &Node<'_>) -> &'static str {
    match value {
        Node::Null => "null_value",
        Node::Bool(_) => "bool_value",
        Node::Number(_) => "number_value",
        Node::String(_) => "string_value",
        Node::Array(_) => "list_value",
        Node::Object(_) => "struct_value",
    }
}

/// `members` is sorted by number.
fn check_members(message: &Type, members: &[(&Field, &Node<'_>)]) -> Result<()> {
    if let Some(pair) = members.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
        bail!("the field {} is set twice", pair[0].0.name);
    }
    let mut chosen = IndexMap::new();
    for (field, _) in members {
        if let Some(other) = field.oneof.and_then(|oneof| chosen.insert(oneof, &field.name)) {
            bail!("only one of the fields {other} and {} can be set", field.name);
        }
    }
    for number in &message.required {
        if members.binary_search_by_key(number, |(field, _)| field.number).is_err() {
            bail!("the required field {} is missing", message.fields[number].name);
        }
    }
    Ok(())
}

fn time(value: &Node<'_>, parse: fn(&str) -> Option<(i64, i32)>, what: &str) -> Result<Writer> {
    let (seconds, nanos) = value.as_str().and_then(parse).ok_or_else(|| expected(what, value))?;
    let mut out = Writer::default();
    for (number, value) in [(1, seconds), (2, nanos.into())] {
        if value != 0 {
            out.integer(number, value);
        }
    }
    Ok(out)
}

/// The bits of a number, if it is within the type's range.
fn number(scalar: Scalar, text: &str) -> Option<u64> {
    let is_special = matches!(text, "NaN" | "Infinity" | "-Infinity");
    Some(match scalar {
        Scalar::Double => {
            text.parse::<f64>().ok().filter(|n| n.is_finite() || is_special)?.to_bits()
        }
        Scalar::Float => {
            text.parse::<f32>().ok().filter(|n| n.is_finite() || is_special)?.to_bits().into()
        }
        Scalar::Int32 | Scalar::Sfixed32 => i32::try_from(integer(text)?).ok()? as u64,
        Scalar::Int64 | Scalar::Sfixed64 => i64::try_from(integer(text)?).ok()? as u64,
        Scalar::Uint32 | Scalar::Fixed32 => u32::try_from(integer(text)?).ok()?.into(),
        Scalar::Uint64 | Scalar::Fixed64 => integer(text)?.try_into().ok()?,
        Scalar::Sint32 => zigzag(i32::try_from(integer(text)?).ok()?.into()),
        Scalar::Sint64 => zigzag(integer(text)?.try_into().ok()?),
        Scalar::Bool | Scalar::String | Scalar::Bytes => return None,
    })
}

/// Also `1.0` and `1e3`, as far as a double is exact.
fn integer(text: &str) -> Option<i128> {
    text.parse().ok().or_else(|| {
        let number: f64 = text.parse().ok()?;
        (number.fract() == 0.0 && number.abs() < (1_u64 << 53) as f64).then_some(number as i128)
    })
}
