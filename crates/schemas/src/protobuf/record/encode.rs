//! Makes a binary message of JSON. Fields can have their JSON names or those of the schema. `[P]`

use std::borrow::Cow;

use base64::Engine as _;
use indexmap::IndexMap;
use ottla_types::Sort as _;

use super::well_known::{
    NULL_VALUE, VALUE, WellKnown, message_of_url, parse_duration, parse_timestamp, snake_case,
};
use crate::json::{Members, Node};
use crate::limits::{check_record_size, deeper};
use crate::protobuf::ast::MAX_FIELD_NUMBER;
use crate::protobuf::types::{Field, Kind, Scalar, Type, Types};
use crate::protobuf::wire::{USUAL_FIELDS, WireType, Writer, zigzag};
use crate::protobuf::{BASE64, within};
use crate::{Result, SchemaError, bail};

/// Appends the message to `out`.
pub fn from_json(types: &Types, message: &Type, value: &Node<'_>, out: Vec<u8>) -> Result<Vec<u8>> {
    let mut encoder = Encoder { types, out: Writer(out) };
    encoder.message(message, value, 0)?;
    Ok(encoder.out.0)
}

struct Encoder<'a> {
    types: &'a Types,
    out: Writer,
}

type Member<'m, 'j> = (&'m Field, Node<'j>);

impl Encoder<'_> {
    fn message(&mut self, message: &Type, value: &Node<'_>, depth: usize) -> Result<()> {
        let depth = deeper(depth)?;
        match (WellKnown::of(message), value) {
            (Some(WellKnown::Wrapper(field)), _) => self.field(field, value, depth),
            (Some(WellKnown::Value), _) => {
                self.field(field_named(message, field_for(value))?, value, depth)
            }
            (Some(WellKnown::Any), Node::Object(object))
                if object.clone().any(|(name, _)| name == "@type") =>
            {
                self.any(object, depth)
            }
            (_, Node::Object(object)) => self.members(message, object, None, depth),
            (Some(WellKnown::Timestamp), _) => {
                self.time(value, parse_timestamp, "a time such as \"2030-01-31T12:00:00Z\"")
            }
            (Some(WellKnown::Duration), _) => {
                self.time(value, parse_duration, "a duration such as \"1.5s\"")
            }
            (Some(WellKnown::FieldMask), Node::String(paths)) => {
                paths.split_terminator(',').for_each(|path| self.out.string(1, &snake_case(path)));
                Ok(())
            }
            _ => Err(expected("an object", value)),
        }
    }

    fn any(&mut self, members: &Members<'_>, depth: usize) -> Result<()> {
        let object = members.to_map();
        let url = object["@type"].as_str().unwrap_or_default();
        let Some(message) = message_of_url(self.types, url) else {
            return Err(expected("a message of the schema as @type", &object["@type"]));
        };
        self.out.string(1, url);
        let content = self.out.begin(2, WireType::Bytes);
        match (WellKnown::of(message), object.get("value")) {
            (None, _) => self.members(message, members, Some("@type"), deeper(depth)?)?,
            (Some(_), Some(value)) if object.len() == 2 => self.message(message, value, depth)?,
            (Some(_), _) => bail!("an Any with a {} has just @type and value", message.name),
        }
        self.out.end_unless_default(content);
        Ok(())
    }

    fn members(
        &mut self,
        message: &Type,
        object: &Members<'_>,
        ignored: Option<&str>,
        depth: usize,
    ) -> Result<()> {
        let (mut members, mut has_repeats) = by_number(message, &mut object.clone(), ignored)?;
        if has_repeats {
            // Of equal keys, the last counts.
            (members, has_repeats) = by_number(message, &mut object.to_map().into_iter(), ignored)?;
        }
        members.retain(|(field, value)| {
            !matches!(value, Node::Null)
                || !field.is_repeated() && matches!(self.types.name(field.kind), VALUE | NULL_VALUE)
        });
        if has_repeats || !message.oneofs.is_empty() || !message.required.is_empty() {
            check_members(message, &members)?;
        }
        for (field, value) in &members {
            self.field(field, value, depth).map_err(|error| within(&field.name, error))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, value: &Node<'_>, depth: usize) -> Result<()> {
        if let Some(name) = &field.unknown_type {
            bail!("no file defines its type {name}");
        }
        if field.is_repeated() {
            return match self.types.map(field) {
                Some(kinds) => self.map(field.number, kinds, value, deeper(depth)?),
                None => self.list(field, value, deeper(depth)?),
            };
        }
        let open = self.out.begin(field.number, field.kind.wire_type());
        self.value(field.kind, value, depth)?;
        if field.has_presence() {
            self.out.end(open)
        } else {
            self.out.end_unless_default(open)
        }
        check_record_size(self.out.0.len())
    }

    fn list(&mut self, field: &Field, value: &Node<'_>, depth: usize) -> Result<()> {
        let Node::Array(items) = value else { return Err(expected("an array", value)) };
        let packed = field.is_packed.then(|| self.out.begin(field.number, WireType::Bytes));
        for item in items.clone() {
            match packed {
                Some(_) => self.value(field.kind, &item, depth)?,
                None => self.tagged_value(field.number, field.kind, &item, depth)?,
            }
            check_record_size(self.out.0.len())?;
        }
        if let Some(packed) = packed {
            self.out.end_unless_default(packed);
        }
        Ok(())
    }

    fn map(
        &mut self,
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
            let entry = self.out.begin(number, WireType::Bytes);
            self.tagged_value(1, kinds.0, &key, depth)?;
            self.tagged_value(2, kinds.1, value, depth)?;
            self.out.end(entry);
            check_record_size(self.out.0.len())?;
        }
        Ok(())
    }

    fn tagged_value(
        &mut self,
        number: i32,
        kind: Kind,
        value: &Node<'_>,
        depth: usize,
    ) -> Result<()> {
        let open = self.out.begin(number, kind.wire_type());
        self.value(kind, value, depth)?;
        self.out.end(open);
        Ok(())
    }

    /// Without tag and length.
    fn value(&mut self, kind: Kind, value: &Node<'_>, depth: usize) -> Result<()> {
        let bits = match (kind, value) {
            (Kind::Message(id) | Kind::Group(id), _) => {
                return self.message(self.types.get(id), value, depth);
            }
            (Kind::Scalar(Scalar::String), Node::String(text)) => {
                self.out.0.extend_from_slice(text.as_bytes());
                return Ok(());
            }
            (Kind::Scalar(Scalar::Bytes), Node::String(text)) => {
                let standard = text.replace('-', "+").replace('_', "/");
                let decoded = BASE64.decode_vec(standard, &mut self.out.0);
                return decoded.map_err(|_| expected("base64", value));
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
        let Some(bits) = bits else { return Err(expected(self.types.name(kind), value)) };
        self.out.bits(kind.wire_type(), bits);
        Ok(())
    }

    fn time(
        &mut self,
        value: &Node<'_>,
        parse: fn(&str) -> Option<(i64, i32)>,
        what: &str,
    ) -> Result<()> {
        let (seconds, nanos) =
            value.as_str().and_then(parse).ok_or_else(|| expected(what, value))?;
        for (number, value) in [(1, seconds), (2, nanos.into())] {
            if value != 0 {
                self.out.integer(number, value);
            }
        }
        Ok(())
    }
}

/// Returns the members in the order of their fields' numbers, and whether a field occurs twice.
fn by_number<'m, 'j>(
    message: &'m Type,
    object: &mut dyn Iterator<Item = (Cow<'j, str>, Node<'j>)>,
    ignored: Option<&str>,
) -> Result<(Vec<Member<'m, 'j>>, bool)> {
    let mut members = Vec::with_capacity(message.fields.len().min(USUAL_FIELDS));
    let (mut is_ascending, mut last) = (true, 0);
    for (name, value) in object {
        if Some(&*name) == ignored {
            continue;
        }
        // Programs write the fields in the order of their numbers, which saves hashing their names.
        let field = match message.field(last + 1) {
            Some(next)
                if !message.has_name_clash
                    && last < MAX_FIELD_NUMBER
                    && (next.json_name == name || next.name == name) =>
            {
                next
            }
            _ => field_named(message, &name)?,
        };
        (is_ascending, last) = (is_ascending && field.number > last, field.number);
        members.push((field, value));
    }
    if is_ascending {
        return Ok((members, false));
    }
    members.order_by_key(|(field, _)| field.number);
    let has_repeats = repeated_field(&members).is_some();
    Ok((members, has_repeats))
}

/// `members` is sorted by number.
fn repeated_field<'m>(members: &[Member<'m, '_>]) -> Option<&'m Field> {
    members.array_windows().find(|[one, next]| one.0.number == next.0.number).map(|[one, _]| one.0)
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
fn check_members(message: &Type, members: &[Member<'_, '_>]) -> Result<()> {
    if let Some(field) = repeated_field(members) {
        bail!("the field {} is set twice", field.name);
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
    text.parse::<i64>().map(i128::from).or_else(|_| text.parse()).ok().or_else(|| {
        let number: f64 = text.parse().ok()?;
        (number.fract() == 0.0 && number.abs() < (1_u64 << 53) as f64).then_some(number as i128)
    })
}
