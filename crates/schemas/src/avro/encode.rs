//! From JSON to Avro's binary encoding. `[P]`
//!
//! A union takes `{"type": value}`, or a plain value for the first branch that it fits. A missing field
//! gets its default; an unknown one is an error, since its value would be lost.
//!
//! The notations are read alike, except where they contradict each other: text in the place of a decimal
//! or of a long.

use super::{Fields, Kind, Logical, Schema, Type, TypeId, is_non_finite};
use crate::editable::fits_double;
use crate::json::{Members, Node};
use crate::limits::{check_record_size, deeper};
use crate::path::{mismatch, within};
use crate::{Budget, Doubt, DoubtKind, Encoded, Notation, Result, SchemaError, Style, bail};

/// The largest number of items that hamba/avro puts into a block by default.
const GO_BLOCK_ITEMS: i64 = 100;

impl Schema {
    pub fn encode(&self, json: &str, notation: Notation, style: Style) -> Result<Encoded> {
        let value = Node::parse(json)?;
        let out = Vec::with_capacity(json.len());
        let mut encoder =
            Encoder { types: &self.types, notation, style, out, ..Encoder::default() };
        match &self.types[self.root] {
            // Confluent's deserializers expect these without a length.
            root @ Type { kind: Kind::Bytes, .. } => {
                encoder.out = encoder.bytes(root, &value, None)?
            }
            _ => encoder.value(self.root, &value, 0)?,
        }
        Ok(Encoded { bytes: encoder.out, doubts: encoder.doubts })
    }
}

#[derive(Default)]
struct Encoder<'a> {
    types: &'a [Type],
    notation: Notation,
    style: Style,
    out: Vec<u8>,
    doubts: Vec<Doubt>,
    /// Within a default, which has neither logical notations nor named branches.
    is_default: bool,
    budget: Budget,
}

/// A block of an array or map whose items are being written. Its header is inserted when it ends.
struct Block {
    /// The position of the block's first item in the output.
    start: usize,
    items: i64,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, value: &Node<'_>, depth: usize) -> Result<()> {
        self.budget.spend(value.steps())?;
        let this = &self.types[id];
        match (&this.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, deeper(depth)?)?,
            (Kind::Record { fields, .. }, Node::Object(object)) => {
                self.record(fields, object.clone(), deeper(depth)?)?
            }
            (Kind::Array(id), Node::Array(items)) => {
                let mut block = self.begin_block();
                for (index, item) in items.clone().enumerate() {
                    self.value(*id, &item, deeper(depth)?)
                        .map_err(|error| within(error, &index))?;
                    self.end_item(&mut block)?;
                }
                self.end_block(&block)?;
                self.long(0);
            }
            (Kind::Map(id), Node::Object(entries)) => {
                let mut block = self.begin_block();
                for (key, item) in entries.to_map().iter() {
                    self.budget.spend_on(key)?;
                    self.with_length(key.as_bytes());
                    self.value(*id, item, deeper(depth)?).map_err(|error| within(error, key))?;
                    self.end_item(&mut block)?;
                }
                self.end_block(&block)?;
                self.long(0);
            }
            (Kind::Bytes, _) => {
                self.bytes(this, value, None).map(|bytes| self.with_length(&bytes))?
            }
            (Kind::Fixed(size), _) => {
                self.bytes(this, value, Some(*size)).map(|bytes| self.out.extend(bytes))?
            }
            _ => self.scalar(this, value).ok_or_else(|| unexpected(this, value))?,
        }
        check_record_size(self.out.len())
    }

    fn scalar(&mut self, this: &Type, value: &Node<'_>) -> Option<()> {
        let float =
            || value.as_number().or_else(|| value.as_str().filter(|text| is_non_finite(text)));
        let is_word = value.as_str().is_some();
        match (&this.kind, value) {
            (Kind::Null, Node::Null) => {}
            (Kind::Boolean, Node::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int, _) => self.long(i32::try_from(self.integer(this, value)?).ok()?.into()),
            (Kind::Long, _) => self.long(self.integer(this, value)?),
            (Kind::Float, _) => {
                let number = float()?.parse::<f32>().ok().filter(|n| is_word || n.is_finite())?;
                self.out.extend(number.to_bits().swap_bytes().to_be_bytes());
            }
            (Kind::Double, _) => {
                let number = float()?.parse::<f64>().ok().filter(|n| is_word || n.is_finite())?;
                self.out.extend(number.to_bits().swap_bytes().to_be_bytes());
            }
            (Kind::String, Node::String(text)) => {
                if let Some(uuid @ Logical::Uuid) = self.logical(this)
                    && uuid.encode(value, None) == Ok(None)
                {
                    self.doubt(DoubtKind::InvalidUuid, value);
                }
                self.with_length(text.as_bytes());
            }
            (Kind::Enum { symbols, .. }, Node::String(text)) => {
                self.long(symbols.get_index_of(&**text)? as i64)
            }
            _ => return None,
        }
        Some(())
    }

    fn doubt(&mut self, kind: DoubtKind, value: &Node<'_>) {
        if self.doubts.iter().all(|doubt| doubt.kind != kind) {
            self.doubts.push(Doubt { kind, value: value.describe() });
        }
    }

    fn logical(&self, this: &Type) -> Option<Logical> {
        this.logical.filter(|_| !self.is_default)
    }

    fn integer(&self, this: &Type, value: &Node<'_>) -> Option<i64> {
        let takes_digits = self.notation == Notation::Editable
            && matches!(this.kind, Kind::Long)
            && !self.is_default;
        match (value, self.logical(this)) {
            // Fewer digits, such as "2026", are more likely meant as a date than as a count.
            (Node::String(text), Some(Logical::Temporal(temporal, unit))) => {
                let count = || text.parse().ok().filter(|_| takes_digits && !fits_double(text));
                temporal.parse(text, unit).or_else(count)
            }
            (Node::String(text), _) if takes_digits => text.parse().ok(),
            _ => value.as_number()?.parse().ok(),
        }
    }

    fn bytes(&mut self, this: &Type, value: &Node<'_>, size: Option<usize>) -> Result<Vec<u8>> {
        let logical = self.logical(this);
        let is_decimal_text =
            matches!((logical, value), (Some(Logical::Decimal { .. }), Node::String(_)));
        let encoded = match logical {
            Some(_) if is_decimal_text && self.notation == Notation::Avro => None,
            Some(logical) => logical.encode(value, size)?,
            None => None,
        };
        let bytes = if let Some(bytes) = encoded {
            self.budget.spend(bytes.len().pow(2) / 16)?;
            bytes
        } else {
            let text = value.as_str().ok_or_else(|| unexpected(this, value))?;
            let Ok(bytes) = text.chars().map(u8::try_from).collect::<Result<Vec<_>, _>>() else {
                bail!("bytes are written as the characters U+0000 to U+00FF");
            };
            if logical.is_some_and(|logical| !logical.allows(&bytes)) {
                self.doubt(DoubtKind::DecimalAsBytes, value);
            }
            bytes
        };
        match size {
            Some(size) if size != bytes.len() => {
                bail!("expected {size} bytes, found {}", bytes.len())
            }
            _ => Ok(bytes),
        }
    }

    /// Returns the JSON of each field, in the order of the schema. Of two equal keys, the last counts.
    fn values_of<'j>(
        &mut self,
        fields: &Fields,
        members: Members<'j>,
    ) -> Result<Vec<Option<Node<'j>>>> {
        self.budget.spend(fields.len() / 16)?;
        let mut values = vec![None; fields.len()];
        for (position, (key, value)) in members.enumerate() {
            self.budget.spend_on(&key)?;
            // Programs write the fields in the order of the schema, which saves hashing their names.
            let index = match fields.get_index(position) {
                Some((name, _)) if **name == *key => Some(position),
                _ => fields.get_index_of(&*key),
            };
            match index {
                Some(index) => values[index] = Some(value),
                None if self.is_default => {}
                None => {
                    return Err(within(SchemaError::invalid("the schema has no such field"), &key));
                }
            }
        }
        Ok(values)
    }

    fn record(&mut self, fields: &Fields, members: Members<'_>, depth: usize) -> Result<()> {
        let values = self.values_of(fields, members)?;
        let was_default = self.is_default;
        for ((name, field), given) in fields.iter().zip(&values) {
            if given.is_none() {
                self.budget.spend_on(name)?;
                self.is_default = true;
            }
            let result = match (given, &field.default) {
                (Some(value), _) => self.value(field.type_id, value, depth),
                (None, Some(default)) => {
                    self.value(field.type_id, &Node::parse(&default.to_string())?, depth)
                }
                (None, None) => {
                    Err(SchemaError::invalid("the field is missing and has no default"))
                }
            };
            self.is_default = was_default;
            result.map_err(|error| within(error, name))?;
        }
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], value: &Node<'_>, depth: usize) -> Result<()> {
        self.budget.spend(branches.len() / 4)?;
        let types = self.types;
        let wrapper = value.only_member().filter(|_| !self.is_default);
        let named = wrapper.as_ref().and_then(|(label, inner)| {
            Some((branches.iter().position(|id| types[*id].label() == label)?, inner))
        });
        let is_null = |index: &usize| matches!(types[branches[*index]].kind, Kind::Null);
        let plain = (0..branches.len()).filter(|index| is_null(index) == (*value == Node::Null));
        let start = self.out.len();
        let earlier_doubts = self.doubts.len();
        let mut problems = Vec::new();
        for (index, value) in named.into_iter().chain(plain.map(|index| (index, value))) {
            self.long(index as i64);
            match mismatch(self.value(branches[index], value, depth), &mut self.budget)? {
                None => return Ok(()),
                Some(problem) => problems.push(problem),
            }
            self.out.truncate(start);
            self.doubts.truncate(earlier_doubts);
        }
        if named.is_some() || problems.len() == 1 {
            return Err(SchemaError::Invalid(problems.swap_remove(0)));
        }
        problems.insert(0, format!("{} fits no branch of the union", value.describe()));
        bail!("{:.500}", problems.join("; "))
    }

    fn begin_block(&self) -> Block {
        Block { start: self.out.len(), items: 0 }
    }

    /// Counts the item that was just written, and begins a new block if this one is full.
    fn end_item(&mut self, block: &mut Block) -> Result<()> {
        block.items += 1;
        if self.style == Style::Go && block.items == GO_BLOCK_ITEMS {
            self.end_block(block)?;
            *block = self.begin_block();
        }
        Ok(())
    }

    /// Inserts the header in front of the block's items.
    fn end_block(&mut self, block: &Block) -> Result<()> {
        if block.items == 0 {
            return Ok(());
        }
        let end = self.out.len();
        let size = end - block.start;
        // A negative count says that the size follows. hamba/avro omits a size of 0.
        if self.style == Style::Go && size > 0 {
            self.long(-block.items);
            self.long(size as i64);
        } else {
            self.long(block.items);
        }
        let header_len = self.out.len() - end;
        self.out[block.start..].rotate_right(header_len);
        self.budget.spend(size / 1024)
    }

    fn with_length(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    fn long(&mut self, number: i64) {
        let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
        while zigzag >= 0x80 {
            self.out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.out.push(zigzag as u8);
    }
}

fn unexpected(expected: &Type, found: &Node<'_>) -> SchemaError {
    let logical =
        expected.logical.and_then(|_| expected.notes.properties.get("logicalType")?.as_str());
    let what = logical.unwrap_or_else(|| expected.label());
    let prefix = if matches!(expected.kind, Kind::Enum { .. }) { "a symbol of " } else { "" };
    SchemaError::invalid(format!("expected {prefix}{what:.200}, found {}", found.describe()))
}
