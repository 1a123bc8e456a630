//! The values of built-in options in binary form. Their types are not recursive. `[P]`

use ottla_types::Sort as _;

use crate::protobuf::ast::{Constant, Entries};
use crate::protobuf::count_declaration;
use crate::protobuf::types::{BUILTIN, Field, Kind, Scalar, Type};
use crate::protobuf::wire::{Entry, Fields, Writer, utf8};
use crate::{Budget, Result};

pub fn read(
    message: &Type,
    parts: &[Entry<'_>],
    budget: &mut Budget,
    declarations: &mut usize,
) -> Result<Entries> {
    let fields = Fields::read(parts, budget)?;
    let mut entries = Entries::new();
    for field in message.fields.values().filter(|field| is_kept(message, field)) {
        let mut items = Vec::new();
        for entry in fields.all(field.number) {
            count_declaration(declarations)?;
            items.push(match field.kind {
                Kind::Message(id) => {
                    Constant::Map(read(BUILTIN.get(id), &[*entry], budget, declarations)?.into())
                }
                kind => read_scalar(kind, entry)?,
            });
        }
        if field.is_repeated() && !items.is_empty() {
            entries.insert(field.name.clone(), Constant::List(items));
        } else if let Some(item) = items.pop() {
            entries.insert(field.name.clone(), item);
        }
    }
    if message.is_map_entry {
        // The stored text has the value before the key.
        entries.reverse();
    }
    Ok(entries)
}

/// The features after `json_format` only concern the compiler, and Confluent's text lacks them.
fn is_kept(message: &Type, field: &Field) -> bool {
    field.name != "uninterpreted_option"
        && (message.name != "google.protobuf.FeatureSet" || field.number <= 6)
}

fn read_scalar(kind: Kind, entry: &Entry<'_>) -> Result<Constant> {
    let number = entry.bits() as i32;
    Ok(Constant::Word(match kind {
        Kind::Scalar(Scalar::String) => return Ok(Constant::String(utf8(entry.bytes)?.into())),
        Kind::Scalar(Scalar::Bool) => (number != 0).to_string(),
        Kind::Enum(id) => {
            BUILTIN.get(id).constants.get(&number).cloned().unwrap_or_else(|| number.to_string())
        }
        _ => number.to_string(),
    }))
}

/// Leaves out what `message` has no field for, and values of another type.
pub fn write(message: &Type, entries: &mut dyn Iterator<Item = (&String, &Constant)>) -> Writer {
    let known = entries.filter_map(|(name, value)| Some((message.field_named(name)?, value)));
    let mut known: Vec<_> = known.filter(|(field, _)| is_kept(message, field)).collect();
    known.order_by_key(|(field, _)| field.number);
    let mut out = Writer::default();
    for (field, value) in known {
        value.items().iter().for_each(|item| _ = write_item(&mut out, field, item));
    }
    out
}

fn write_item(out: &mut Writer, field: &Field, item: &Constant) -> Option<()> {
    let number = field.number;
    match (field.kind, item) {
        (Kind::Message(id), Constant::Map(entries)) => {
            out.message(number, &write(BUILTIN.get(id), &mut entries.iter()))
        }
        (Kind::Enum(id), _) => {
            out.integer(number, (*BUILTIN.get(id).numbers.get(item.as_str()?)?).into())
        }
        (Kind::Scalar(Scalar::String), _) => out.string(number, item.as_str()?),
        (Kind::Scalar(Scalar::Bool), _) => out.integer(number, (item.as_str()? == "true").into()),
        (Kind::Scalar(_), _) => out.integer(number, item.as_str()?.parse().ok()?),
        _ => return None,
    }
    Some(())
}
