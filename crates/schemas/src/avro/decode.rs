//! From Avro's binary encoding to JSON. `[P]`
//!
//! A union is its plain value. Only if another branch could be meant is it `{"type": value}`, as it
//! always is in [`Notation::Avro`]. Bytes are the characters U+0000 to U+00FF.

use std::fmt::{Debug, LowerExp, Write as _};

use indexmap::IndexSet;

use super::defaults::java_double;
use super::{Kind, Logical, Schema, Type, TypeId, is_non_finite};
use crate::editable::{MAX_SAFE_INTEGER, fits_double};
use crate::json::{Value, write_comma, write_float, write_key, write_string};
use crate::limits::{MAX_RECORD_BYTES, check_record_size, deeper};
use crate::path::within;
use crate::{Budget, Notation, Result, Style, bail};

/// The JSON of a record is longer than its bytes, mostly by the names of its fields. Reserving this
/// much more saves a small record from growing its buffer.
const RESERVED_FOR_NAMES: usize = 128;

impl Schema {
    pub fn decode(&self, payload: &[u8], notation: Notation) -> Result<String> {
        self.decode_with_style(payload, notation).map(|(json, _)| json)
    }

    /// Decodes a record, and also returns the style in which its arrays and maps are written.
    pub fn decode_with_style(&self, payload: &[u8], notation: Notation) -> Result<(String, Style)> {
        let mut decoder = self.decoder(payload, notation);
        decoder.out.reserve(payload.len().min(MAX_RECORD_BYTES) + RESERVED_FOR_NAMES);
        match &self.types[self.root] {
            // Confluent's serializers write these without a length.
            root @ Type { kind: Kind::Bytes, .. } => decoder.bytes(root, payload.len())?,
            _ => decoder.value(self.root, 0)?,
        }
        decoder.end()?;
        check_record_size(decoder.out.len())?;
        Ok((decoder.out, decoder.style))
    }

    /// Reads a record without printing it.
    pub fn check(&self, payload: &[u8]) -> Result<()> {
        if matches!(self.types[self.root].kind, Kind::Bytes) {
            return Ok(());
        }
        let mut decoder = self.decoder(payload, Notation::Plain);
        decoder.skip(self.root, 0)?;
        decoder.end()
    }

    pub fn decode_next(&self, records: &mut &[u8]) -> Result<String> {
        let mut decoder = self.decoder(records, Notation::Plain);
        decoder.value(self.root, 0)?;
        *records = &records[records.len() - decoder.rest.len()..];
        Ok(decoder.out)
    }

    fn decoder<'a>(&'a self, rest: &'a [u8], notation: Notation) -> Decoder<'a> {
        Decoder {
            types: &self.types,
            rest,
            out: String::new(),
            notation,
            style: Style::default(),
            budget: Budget::default(),
        }
    }
}

struct Decoder<'a> {
    types: &'a [Type],
    rest: &'a [u8],
    out: String,
    notation: Notation,
    /// The style of the blocks that were read so far.
    style: Style,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<()> {
        self.budget.spend(1)?;
        check_record_size(self.out.len())?;
        let this = &self.types[id];
        match &this.kind {
            Kind::Array(items) => self.blocks(*items, false, deeper(depth)?),
            Kind::Map(values) => self.blocks(*values, true, deeper(depth)?),
            Kind::Union(branches) => self.union(branches, deeper(depth)?),
            Kind::Record { fields, .. } => {
                self.out.push('{');
                for (name, field) in fields {
                    write_key(&mut self.out, name);
                    self.value(field.type_id, deeper(depth)?)
                        .map_err(|error| within(error, name))?;
                }
                self.out.push('}');
                Ok(())
            }
            _ => self.scalar(this),
        }
    }

    fn skip(&mut self, id: TypeId, depth: usize) -> Result<()> {
        self.budget.spend(1)?;
        let this = &self.types[id];
        match &this.kind {
            Kind::Array(items) | Kind::Map(items) => {
                while let count @ 1.. = self.block()? {
                    for _ in 0..count {
                        if matches!(this.kind, Kind::Map(_)) {
                            self.skip_string()?;
                        }
                        self.skip(*items, deeper(depth)?)?;
                    }
                }
            }
            Kind::Union(branches) => {
                let chosen = self.branch(branches)?;
                self.skip(chosen, deeper(depth)?)?;
            }
            Kind::Record { fields, .. } => {
                let depth = deeper(depth)?;
                for (name, field) in fields {
                    self.skip(field.type_id, depth).map_err(|error| within(error, name))?;
                }
            }
            Kind::Boolean => _ = self.boolean()?,
            Kind::Int | Kind::Long => _ = self.integer(this)?,
            Kind::Float => _ = self.take(4)?,
            Kind::Double => _ = self.take(8)?,
            Kind::String => self.skip_string()?,
            Kind::Bytes => _ = self.with_length()?,
            Kind::Fixed(size) => _ = self.take(*size)?,
            Kind::Enum { symbols, .. } => _ = self.symbol(symbols)?,
            Kind::Null | Kind::Undefined => {}
        }
        Ok(())
    }

    fn skip_string(&mut self) -> Result<()> {
        if str::from_utf8(self.with_length()?).is_err() {
            bail!("a string is not UTF-8");
        }
        Ok(())
    }

    fn end(&self) -> Result<()> {
        if !self.rest.is_empty() {
            bail!("{} bytes follow the end of the record", self.rest.len());
        }
        Ok(())
    }

    fn logical(&self, this: &Type) -> Option<Logical> {
        this.logical.filter(|_| self.notation != Notation::Avro)
    }

    fn scalar(&mut self, this: &Type) -> Result<()> {
        match &this.kind {
            Kind::Boolean => Value::Bool(self.boolean()?).write(&mut self.out),
            Kind::Int | Kind::Long => {
                let number = self.integer(this)?;
                if let Some(Logical::Temporal(temporal, unit)) = self.logical(this)
                    && let Some(text) = temporal.format(number, unit)
                {
                    write_string(&mut self.out, &text);
                } else if self.notation == Notation::Editable
                    && number.unsigned_abs() >= MAX_SAFE_INTEGER
                {
                    _ = write!(self.out, "\"{number}\"");
                } else {
                    _ = write!(self.out, "{number}");
                }
            }
            Kind::Float => {
                let bits = self.little_endian(4)?;
                self.float(f32::from_bits(bits as u32));
            }
            Kind::Double => {
                let bits = self.little_endian(8)?;
                self.float(f64::from_bits(bits));
            }
            Kind::String => self.string()?,
            Kind::Bytes => {
                let length = self.length()?;
                self.bytes(this, length)?;
            }
            Kind::Fixed(size) => self.bytes(this, *size)?,
            Kind::Enum { symbols, .. } => {
                let symbol = self.symbol(symbols)?;
                write_string(&mut self.out, symbol);
            }
            _ => self.out.push_str("null"),
        }
        Ok(())
    }

    /// Puts the number that was written from `start` on into quotes, if the notation asks for that.
    fn protect_number(&mut self, start: usize) {
        if self.notation == Notation::Editable && !fits_double(&self.out[start..]) {
            self.out.insert(start, '"');
            self.out.push('"');
        }
    }

    fn float(&mut self, number: impl Debug + LowerExp) {
        if self.notation == Notation::Avro {
            return java_double(&format!("{number:e}")).write(&mut self.out);
        }
        write_float(&mut self.out, &number);
    }

    fn blocks(&mut self, id: TypeId, is_map: bool, depth: usize) -> Result<()> {
        self.out.push(if is_map { '{' } else { '[' });
        while let count @ 1.. = self.block()? {
            for _ in 0..count {
                write_comma(&mut self.out);
                if is_map {
                    self.string()?;
                    self.out.push(':');
                }
                self.value(id, depth)?;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result<()> {
        let chosen = self.branch(branches)?;
        let start = self.out.len();
        self.value(chosen, depth)?;
        let json = &self.out[start..];
        self.budget.spend(branches.len() / 4 + json.len() / 1024)?;
        let first_key = json.strip_prefix("{\"").and_then(|rest| rest.split('"').next());
        let is_ambiguous = branches.iter().any(|id| {
            let branch = &self.types[*id];
            first_key == Some(branch.label())
                || (*id != chosen && may_encode(branch, json, self.notation))
        });
        if is_ambiguous || self.notation == Notation::Avro && json != "null" {
            let mut head = "{".to_owned();
            write_key(&mut head, self.types[chosen].label());
            self.out.insert_str(start, &head);
            self.out.push('}');
        }
        Ok(())
    }

    fn string(&mut self) -> Result<()> {
        let bytes = self.with_length()?;
        // The strict check is several times faster than the lossy one, which reads byte by byte.
        match str::from_utf8(bytes) {
            Ok(text) => write_string(&mut self.out, text),
            Err(_) => write_string(&mut self.out, &String::from_utf8_lossy(bytes)),
        }
        Ok(())
    }

    fn bytes(&mut self, this: &Type, length: usize) -> Result<()> {
        let bytes = self.take(length)?;
        if let Some(value) = self.logical(this).and_then(|logical| logical.decode(bytes)) {
            let start = self.out.len();
            value.write(&mut self.out);
            if value.as_number().is_some() {
                self.protect_number(start);
            }
            return self.budget.spend(length * length / 16);
        }
        write_string(&mut self.out, &bytes.iter().copied().map(char::from).collect::<String>());
        Ok(())
    }

    /// The number of items in the next block of an array or map.
    fn block(&mut self) -> Result<u64> {
        let count = self.long()?;
        // A negative count is followed by the block's size, for readers that skip it.
        if count < 0 {
            self.length()?;
            self.style = Style::Go;
        }
        Ok(count.unsigned_abs())
    }

    fn branch(&mut self, branches: &[TypeId]) -> Result<TypeId> {
        let index = self.length()?;
        let Some(chosen) = branches.get(index) else { bail!("the union has no branch {index}") };
        Ok(*chosen)
    }

    fn symbol<'s>(&mut self, symbols: &'s IndexSet<String>) -> Result<&'s str> {
        let index = self.length()?;
        let Some(symbol) = symbols.get_index(index) else {
            bail!("the enum has no symbol {index}")
        };
        Ok(symbol)
    }

    fn boolean(&mut self) -> Result<bool> {
        let [byte @ (0 | 1)] = self.take(1)? else { bail!("a boolean is neither 0 nor 1") };
        Ok(*byte == 1)
    }

    fn integer(&mut self, this: &Type) -> Result<i64> {
        let number = self.long()?;
        if matches!(this.kind, Kind::Int) && i32::try_from(number).is_err() {
            bail!("{number} is too large for an int");
        }
        Ok(number)
    }

    fn with_length(&mut self) -> Result<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        let Some(bytes) = self.rest.split_off(..length) else { bail!("the record ends too early") };
        check_record_size(length)?;
        Ok(bytes)
    }

    fn little_endian(&mut self, length: usize) -> Result<u64> {
        Ok(self.take(length)?.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    fn length(&mut self) -> Result<usize> {
        let Ok(length) = self.long()?.try_into() else { bail!("a length or index is negative") };
        Ok(length)
    }

    fn long(&mut self) -> Result<i64> {
        let Some(number) = long(&mut self.rest)? else { bail!("the record ends too early") };
        Ok(number)
    }
}

/// Takes a number in Avro's encoding from the start; `None` if the bytes end within it.
pub fn long(bytes: &mut &[u8]) -> Result<Option<i64>> {
    let mut zigzag = 0;
    for shift in (0..64).step_by(7) {
        let Some(&byte) = bytes.split_off_first() else { return Ok(None) };
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < if shift == 63 { 2 } else { 0x80 } {
            return Ok(Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64)));
        }
    }
    bail!("a number has more than 64 bits")
}

/// Whether the encoder takes this kind of JSON value for `branch`.
fn may_encode(branch: &Type, json: &str, notation: Notation) -> bool {
    match (json.as_bytes(), &branch.kind) {
        ([b'"', ..], Kind::Float | Kind::Double) => is_non_finite(json.trim_matches('"')),
        ([b'"', ..], Kind::Long) if notation == Notation::Editable => true,
        ([b'"', ..], Kind::Int | Kind::Long) => branch.logical.is_some(),
        ([b'"', ..], Kind::String | Kind::Bytes | Kind::Fixed(_) | Kind::Enum { .. })
        | ([b'{', ..], Kind::Map(_) | Kind::Record { .. })
        | ([b'-' | b'0'..=b'9', ..], Kind::Int | Kind::Long | Kind::Float | Kind::Double) => true,
        ([b'{', ..], _) => matches!(branch.logical, Some(Logical::Duration)),
        ([b'-' | b'0'..=b'9', ..], _) => matches!(branch.logical, Some(Logical::Decimal { .. })),
        _ => false,
    }
}
