//! Prints a binary message as JSON, without the fields that the schema lacks. `[P]`

use std::fmt::Write as _;

use base64::Engine as _;
use indexmap::IndexMap;

use super::well_known::{NULL_VALUE, WellKnown, format_duration, format_timestamp, message_of_url};
use crate::json::{write_comma, write_float, write_key, write_string};
use crate::limits::{check_record_size, deeper};
use crate::protobuf::types::{Field, Kind, Scalar, Type, Types, camel_case};
use crate::protobuf::wire::{Entry, Fields, Reader, WireType, unzigzag, utf8};
use crate::protobuf::{BASE64, MAX_WIRE_FIELDS, within};
use crate::{Budget, Notation, Result, bail};

/// The JSON of a record is longer than its bytes, mostly by the names of its fields.
const RESERVED_FOR_NAMES: usize = 256;

pub fn to_json(types: &Types, message: &Type, bytes: &[u8], notation: Notation) -> Result<String> {
    let out = String::with_capacity(bytes.len() + RESERVED_FOR_NAMES);
    let mut decoder = Decoder { types, notation, budget: Budget::new(MAX_WIRE_FIELDS), out };
    decoder.message(message, &[Entry::message(bytes)], 0)?;
    check_record_size(decoder.out.len())?;
    Ok(decoder.out)
}

struct Decoder<'a> {
    types: &'a Types,
    notation: Notation,
    budget: Budget,
    out: String,
}

impl Decoder<'_> {
    fn message(&mut self, message: &Type, parts: &[Entry<'_>], depth: usize) -> Result<()> {
        let depth = deeper(depth)?;
        let fields = Fields::read(parts, &mut self.budget)?;
        // What has no special form, such as a time out of range, is shown as a plain message.
        match WellKnown::of(message) {
            Some(WellKnown::Wrapper(field)) => return self.field(field, fields.all(1), depth),
            Some(WellKnown::Value) => {
                if let Some((field, entries)) = present(message, &fields).pop() {
                    return self.field(field, entries, depth);
                }
                self.out.push_str("null");
                return Ok(());
            }
            Some(WellKnown::Any) => {
                if let Some(content) = message_of_url(self.types, fields.string(1)?) {
                    return self.any(content, &fields, depth);
                }
            }
            Some(other) => {
                if let Some(text) = as_string(&other, &fields) {
                    write_string(&mut self.out, &text);
                    return Ok(());
                }
            }
            None => {}
        }
        self.out.push('{');
        self.members(message, &fields, depth)?;
        self.out.push('}');
        Ok(())
    }

    fn any(&mut self, content: &Type, any: &Fields<'_>, depth: usize) -> Result<()> {
        self.out.push_str("{\"@type\":");
        write_string(&mut self.out, any.string(1)?);
        let value = any.all(2).last().copied();
        if WellKnown::of(content).is_some() {
            write_key(&mut self.out, "value");
            self.message(content, value.as_slice(), depth)?;
        } else {
            let fields = Fields::read(value.as_slice(), &mut self.budget)?;
            self.members(content, &fields, deeper(depth)?)?;
        }
        self.out.push('}');
        Ok(())
    }

    fn members(&mut self, message: &Type, fields: &Fields<'_>, depth: usize) -> Result<()> {
        let mut members = present(message, fields);
        if !matches!(self.notation, Notation::Plain | Notation::Editable) {
            self.budget.spend(message.fields.len())?;
            members = with_defaults(message, members);
        }
        for &(field, entries) in &members {
            // `a_b` and `aB` have the same name in JSON.
            let is_unique = !message.has_name_clash
                || message.numbers.get(&field.json_name) == Some(&field.number);
            let is_camel = is_unique && self.notation != Notation::ProtoNames;
            write_key(&mut self.out, if is_camel { &field.json_name } else { &field.name });
            check_record_size(self.out.len())?;
            self.field(field, entries, depth).map_err(|error| within(&field.name, error))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, entries: &[Entry<'_>], depth: usize) -> Result<()> {
        if !field.is_repeated() {
            return self.value(field.kind, entries, depth);
        }
        let depth = deeper(depth)?;
        if let Some((key, value)) = self.types.map(field) {
            return self.map(key, value, entries, depth);
        }
        self.out.push('[');
        for entry in entries {
            if entry.wire_type == WireType::Bytes && field.kind.is_numeric() {
                let wire_type = field.kind.wire_type();
                let mut packed = Reader(entry.bytes);
                while !packed.0.is_empty() {
                    let item = Entry { wire_type, bytes: packed.value(wire_type)?, ..*entry };
                    write_comma(&mut self.out);
                    self.value(field.kind, &[item], depth)?;
                }
            } else {
                write_comma(&mut self.out);
                self.value(field.kind, &[*entry], depth)?;
            }
        }
        self.out.push(']');
        Ok(())
    }

    fn map(&mut self, key: Kind, value: Kind, entries: &[Entry<'_>], depth: usize) -> Result<()> {
        // Of equal keys, the last counts.
        let mut pairs = IndexMap::new();
        for entry in entries {
            let fields = Fields::read(&[*entry], &mut self.budget)?;
            let start = self.out.len();
            self.value(key, fields.all(1), depth)?;
            pairs.insert(self.out.split_off(start), fields.all(2).to_vec());
        }
        self.out.push('{');
        for (key, entries) in pairs {
            write_comma(&mut self.out);
            let quote = if key.starts_with('"') { "" } else { "\"" };
            self.out.extend([quote, &key, quote, ":"]);
            self.value(value, &entries, depth)?;
        }
        self.out.push('}');
        Ok(())
    }

    /// The type's zero if there are no entries.
    fn value(&mut self, kind: Kind, entries: &[Entry<'_>], depth: usize) -> Result<()> {
        let wire_type = kind.wire_type();
        let last = entries.last().copied().unwrap_or(Entry { number: 0, wire_type, bytes: &[] });
        match kind {
            Kind::Message(id) | Kind::Group(id) => {
                self.message(self.types.get(id), entries, depth)?
            }
            _ if last.wire_type != wire_type => bail!("the data is no {}", self.types.name(kind)),
            Kind::Scalar(scalar) => write_scalar(&mut self.out, scalar, &last)?,
            Kind::Enum(_) if self.types.name(kind) == NULL_VALUE => self.out.push_str("null"),
            Kind::Enum(id) => match self.types.get(id).constants.get(&(last.bits() as i32)) {
                Some(name) => write_string(&mut self.out, name),
                None => write_scalar(&mut self.out, Scalar::Int32, &last)?,
            },
        }
        check_record_size(self.out.len())
    }
}

type Member<'a> = (&'a Field, &'a [Entry<'a>]);

/// Adds the fields that the binary form leaves out when they are zero or empty.
fn with_defaults<'a>(message: &'a Type, members: Vec<Member<'a>>) -> Vec<Member<'a>> {
    if members.len() == message.fields.len() {
        return members;
    }
    let mut all = Vec::with_capacity(message.fields.len());
    let mut present = members.into_iter().peekable();
    for field in message.fields_by_number() {
        match present.next_if(|(next, _)| next.number == field.number) {
            Some(member) => all.push(member),
            // Nobody knows the default of an unknown type, and it could not be encoded again.
            None if field.unknown_type.is_some() => {}
            None if field.is_repeated() || !field.has_presence() => all.push((field, &[])),
            None => {}
        }
    }
    all
}

/// The known fields with their entries. A field of a oneof clears those before it.
fn present<'a>(message: &'a Type, fields: &'a Fields<'a>) -> Vec<Member<'a>> {
    let mut present = Vec::with_capacity(fields.0.len().min(message.fields.len()));
    // For each oneof, where its last field ends and where the one before it ends.
    let mut ends = None;
    for entries in fields.0.chunk_by(|a, b| a.number == b.number) {
        let Some(field) = message.field(entries[0].number) else { continue };
        if let Some(oneof) = field.oneof {
            let end = entries[entries.len() - 1].position();
            let (last, cleared) =
                ends.get_or_insert_with(IndexMap::new).entry(oneof).or_insert((0, 0));
            *cleared = end.min(*last).max(*cleared);
            *last = end.max(*last);
        }
        present.push((field, entries));
    }
    let Some(ends) = ends else { return present };
    present.retain_mut(|(field, entries)| {
        if let Some((_, cleared)) = field.oneof.and_then(|oneof| ends.get(&oneof)) {
            *entries = &entries[entries.partition_point(|entry| entry.position() <= *cleared)..];
        }
        !entries.is_empty()
    });
    present
}

fn as_string(kind: &WellKnown<'_>, fields: &Fields<'_>) -> Option<String> {
    let is_time = fields.0.iter().all(|entry| entry.wire_type == WireType::Varint);
    let seconds = fields.bits(1) as i64;
    let nanos = fields.bits(2) as i32;
    match kind {
        WellKnown::Timestamp if is_time => format_timestamp(seconds, nanos),
        WellKnown::Duration if is_time => format_duration(seconds, nanos),
        WellKnown::FieldMask => {
            let paths = fields.all(1).iter().map(|entry| utf8(entry.bytes).ok());
            Some(camel_case(&paths.collect::<Option<Vec<_>>>()?.join(",")))
        }
        _ => None,
    }
}

/// Integers of 64 bits are strings, since many readers of JSON would round them.
fn write_scalar(out: &mut String, scalar: Scalar, entry: &Entry<'_>) -> Result<()> {
    let bits = || entry.bits();
    match scalar {
        Scalar::String => write_string(out, utf8(entry.bytes)?),
        Scalar::Bytes => out.extend(["\"", &BASE64.encode(entry.bytes), "\""]),
        Scalar::Double => write_float(out, &f64::from_bits(bits())),
        Scalar::Float => write_float(out, &f32::from_bits(bits() as u32)),
        Scalar::Bool => out.push_str(if bits() == 0 { "false" } else { "true" }),
        Scalar::Int32 | Scalar::Sfixed32 => _ = write!(out, "{}", bits() as i32),
        Scalar::Uint32 | Scalar::Fixed32 => _ = write!(out, "{}", bits() as u32),
        Scalar::Sint32 => _ = write!(out, "{}", unzigzag((bits() as u32).into())),
        Scalar::Int64 | Scalar::Sfixed64 => _ = write!(out, "\"{}\"", bits() as i64),
        Scalar::Uint64 | Scalar::Fixed64 => _ = write!(out, "\"{}\"", bits()),
        Scalar::Sint64 => _ = write!(out, "\"{}\"", unzigzag(bits())),
    }
    Ok(())
}
