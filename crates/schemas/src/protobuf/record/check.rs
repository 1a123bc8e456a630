//! Checks whether bytes were written with a Protobuf message, without converting them to JSON. `[P]`
//!
//! A normal reader skips unknown fields. Here they count as damage, because the writer's own schema knows
//! every field, and the rest of a string with a wrong length often looks like an unknown field.

use super::well_known::{WellKnown, message_of_url};
use crate::limits::deeper;
use crate::protobuf::types::{Field, Kind, Scalar, Type, Types};
use crate::protobuf::wire::{Entry, Fields, Reader, WireType, utf8};
use crate::protobuf::{MAX_WIRE_FIELDS, within};
use crate::{Budget, Result, bail};

/// Fails with the path of the first field in `bytes` that does not fit `message`.
pub fn check(types: &Types, message: &Type, bytes: &[u8]) -> Result<()> {
    Checker { types, budget: Budget::new(MAX_WIRE_FIELDS) }.message(message, bytes, 0)
}

struct Checker<'a> {
    types: &'a Types,
    budget: Budget,
}

impl Checker<'_> {
    fn message(&mut self, message: &Type, bytes: &[u8], depth: usize) -> Result<()> {
        let depth = deeper(depth)?;
        let mut reader = Reader(bytes);
        while let Some(entry) = reader.next_entry(&mut self.budget)? {
            let Some(field) = message.field(entry.number) else {
                bail!("{} has no field with the number {}", message.name, entry.number);
            };
            self.field(field, entry, depth).map_err(|error| within(&field.name, error))?;
        }
        if let Some(WellKnown::Any) = WellKnown::of(message) {
            let fields = Fields::read(&[Entry::message(bytes)], &mut self.budget)?;
            if let Some(content) = message_of_url(self.types, fields.string(1)?)
                && let Some(value) = fields.all(2).last()
            {
                self.message(content, value.bytes, depth)?;
            }
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, entry: Entry<'_>, depth: usize) -> Result<()> {
        let wire_type = field.kind.wire_type();
        match field.kind {
            _ if field.unknown_type.is_some() => {}
            kind if entry.wire_type == WireType::Bytes
                && field.is_repeated()
                && kind.is_numeric() =>
            {
                let mut packed = Reader(entry.bytes);
                while !packed.0.is_empty() {
                    packed.value(wire_type)?;
                }
            }
            kind if entry.wire_type != wire_type => {
                bail!("the data is no {}", self.types.name(kind))
            }
            Kind::Message(id) | Kind::Group(id) => {
                self.message(self.types.get(id), entry.bytes, depth)?
            }
            Kind::Scalar(Scalar::String) => _ = utf8(entry.bytes)?,
            Kind::Scalar(_) | Kind::Enum(_) => {}
        }
        Ok(())
    }
}
