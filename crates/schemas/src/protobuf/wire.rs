//! Protobuf's binary encoding, without a schema. `[P]`

#![expect(clippy::little_endian_bytes, reason = "Protobuf's byte order")]

use ottla_types::Sort as _;

use super::ast::MAX_FIELD_NUMBER;
use crate::limits::deeper;
use crate::{Budget, Result, SchemaError, bail};

/// Room for so many fields saves most messages from growing their lists.
pub const USUAL_FIELDS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Bytes = 2,
    Group = 3,
    GroupEnd = 4,
    Fixed32 = 5,
}

pub fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

pub fn unzigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

pub fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| SchemaError::invalid("a string is not UTF-8"))
}

fn ends_early() -> SchemaError {
    SchemaError::invalid("the data ends within a value")
}

/// Holds what has not been read yet.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    // The crate is optimised for size, and these run for each field of a record.
    #[inline(always)]
    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        if length > self.0.len() as u64 {
            return Err(ends_early());
        }
        let bytes = &self.0[..length as usize];
        self.0 = &self.0[bytes.len()..];
        Ok(bytes)
    }

    #[inline(always)]
    pub fn varint(&mut self) -> Result<u64> {
        let [byte @ ..0x80, rest @ ..] = self.0 else { return self.long_varint() };
        self.0 = rest;
        Ok(u64::from(*byte))
    }

    fn long_varint(&mut self) -> Result<u64> {
        let (mut bits, mut shift) = (0, 0);
        while shift < u64::BITS {
            let [byte, rest @ ..] = self.0 else { return Err(ends_early()) };
            self.0 = rest;
            bits |= u64::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Ok(bits);
            }
            shift += 7;
        }
        bail!("a varint has more than ten bytes")
    }

    /// The bytes of a value that is no group, without its length.
    #[inline(always)]
    pub fn value(&mut self, wire_type: WireType) -> Result<&'a [u8]> {
        let start = self.0;
        let length = match wire_type {
            WireType::Varint => {
                self.varint()?;
                return Ok(&start[..start.len() - self.0.len()]);
            }
            WireType::Fixed64 => 8,
            WireType::Fixed32 => 4,
            WireType::Bytes => self.varint()?,
            WireType::Group | WireType::GroupEnd => bail!("a group ends that has not begun"),
        };
        self.take(length)
    }

    #[inline(always)]
    fn tag(&mut self) -> Result<(i32, WireType)> {
        use WireType::{Bytes, Fixed32, Fixed64, Group, GroupEnd, Varint};
        let tag = self.varint()?;
        let wire_type = [Varint, Fixed64, Bytes, Group, GroupEnd, Fixed32].get(tag as usize & 7);
        match (i32::try_from(tag >> 3), wire_type) {
            (Ok(number @ 1..=MAX_FIELD_NUMBER), Some(wire_type)) => Ok((number, *wire_type)),
            _ => bail!("{tag} is not the tag of a field"),
        }
    }

    /// Reads up to the first field with a wanted number.
    pub fn has_field(&mut self, is_wanted: &dyn Fn(i32) -> bool) -> Result<bool> {
        let budget = &mut Budget::new(super::MAX_WIRE_FIELDS);
        while let Some(entry) = self.next_entry(budget)? {
            if is_wanted(entry.number) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    #[inline(always)]
    pub fn next_entry(&mut self, budget: &mut Budget) -> Result<Option<Entry<'a>>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = self.tag()?;
        Ok(Some(self.entry(tag, 0, budget)?))
    }

    #[inline(always)]
    fn entry(
        &mut self,
        (number, wire_type): (i32, WireType),
        depth: usize,
        budget: &mut Budget,
    ) -> Result<Entry<'a>> {
        budget.spend(1)?;
        let bytes = match wire_type {
            WireType::Group => self.group(number, depth, budget)?,
            _ => self.value(wire_type)?,
        };
        Ok(Entry { number, wire_type, bytes })
    }

    /// Returns the bytes up to the end of the group with this number.
    fn group(&mut self, number: i32, depth: usize, budget: &mut Budget) -> Result<&'a [u8]> {
        let start = self.0;
        loop {
            let bytes = &start[..start.len() - self.0.len()];
            let tag = self.tag()?;
            if tag == (number, WireType::GroupEnd) {
                return Ok(bytes);
            }
            self.entry(tag, deeper(depth)?, budget)?;
        }
    }
}

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    pub number: i32,
    pub wire_type: WireType,
    pub bytes: &'a [u8],
}

impl<'a> Entry<'a> {
    pub fn message(bytes: &'a [u8]) -> Self {
        Self { number: 0, wire_type: WireType::Bytes, bytes }
    }

    /// Of a number of any wire type.
    pub fn bits(&self) -> u64 {
        let (width, mask) = if self.wire_type == WireType::Varint { (7, 0x7f) } else { (8, 0xff) };
        let (mut bits, mut rest) = (0, self.bytes);
        while let [earlier @ .., byte] = rest {
            (bits, rest) = (bits << width | u64::from(byte & mask), earlier);
        }
        bits
    }

    /// Grows from the start of a record to its end.
    pub fn position(&self) -> usize {
        self.bytes.as_ptr().addr()
    }
}

/// The fields of a message by number, and then in the order of the data.
pub struct Fields<'a>(pub Vec<Entry<'a>>);

impl<'a> Fields<'a> {
    /// Several occurrences of a message are parts of one.
    pub fn read(parts: &[Entry<'a>], budget: &mut Budget) -> Result<Self> {
        let mut entries = Vec::with_capacity(USUAL_FIELDS);
        let (mut is_sorted, mut last) = (true, 0);
        for part in parts {
            if !matches!(part.wire_type, WireType::Bytes | WireType::Group) {
                bail!("the data has a number in place of a message");
            }
            let mut reader = Reader(part.bytes);
            while !reader.0.is_empty() {
                let tag = reader.tag()?;
                (is_sorted, last) = (is_sorted && tag.0 >= last, tag.0);
                entries.push(reader.entry(tag, 0, budget)?);
            }
        }
        if !is_sorted {
            entries.order_by_key(|entry| entry.number);
        }
        Ok(Self(entries))
    }

    pub fn all(&self, number: i32) -> &[Entry<'a>] {
        let rest = &self.0[self.0.partition_point(|entry| entry.number < number)..];
        &rest[..rest.partition_point(|entry| entry.number == number)]
    }

    /// Zero if the field is missing.
    pub fn bits(&self, number: i32) -> u64 {
        self.all(number).last().map_or(0, Entry::bits)
    }

    /// Empty if the field is missing.
    pub fn string(&self, number: i32) -> Result<&'a str> {
        self.all(number).last().map_or(Ok(""), |entry| utf8(entry.bytes))
    }
}

/// A field whose value is being written.
#[must_use]
pub struct OpenField {
    number: i32,
    wire_type: WireType,
    start: usize,
    value_start: usize,
}

#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    /// Without a tag.
    pub fn bits(&mut self, wire_type: WireType, mut bits: u64) {
        match wire_type {
            WireType::Fixed64 => self.0.extend_from_slice(&bits.to_le_bytes()),
            WireType::Fixed32 => self.0.extend_from_slice(&bits.to_le_bytes()[..4]),
            _ => {
                while bits >= 0x80 {
                    self.0.push(bits as u8 | 0x80);
                    bits >>= 7;
                }
                self.0.push(bits as u8);
            }
        }
    }

    fn tag(&mut self, number: i32, wire_type: WireType) {
        self.bits(WireType::Varint, (number as u64) << 3 | wire_type as u64);
    }

    /// Writes what precedes the value of a field. [`Self::end`] needs the result after that value.
    pub fn begin(&mut self, number: i32, wire_type: WireType) -> OpenField {
        let start = self.0.len();
        self.tag(number, wire_type);
        if wire_type == WireType::Bytes {
            // Most lengths fit into this byte.
            self.0.push(0);
        }
        OpenField { number, wire_type, start, value_start: self.0.len() }
    }

    pub fn end(&mut self, field: OpenField) {
        let OpenField { number, wire_type, value_start, .. } = field;
        match (wire_type, self.0.len() - value_start) {
            (WireType::Bytes, length @ ..0x80) => self.0[value_start - 1] = length as u8,
            (WireType::Bytes, length) => {
                // The rest of the length goes to the end first, and then in front of the value.
                self.0[value_start - 1] = length as u8 | 0x80;
                self.bits(WireType::Varint, length as u64 >> 7);
                let extended = &mut self.0[value_start..];
                extended.rotate_right(extended.len() - length);
            }
            (WireType::Group, _) => self.tag(number, WireType::GroupEnd),
            _ => {}
        }
    }

    /// Removes the field if its value is a zero or has no bytes, and otherwise ends it.
    pub fn end_unless_default(&mut self, field: OpenField) {
        let is_default = match (field.wire_type, &self.0[field.value_start..]) {
            (WireType::Bytes | WireType::Group, value) => value.is_empty(),
            (_, value) => value.iter().all(|byte| *byte == 0),
        };
        if is_default { self.0.truncate(field.start) } else { self.end(field) }
    }

    /// `value` is encoded already, but has no length yet.
    pub fn field(&mut self, number: i32, wire_type: WireType, value: &[u8]) {
        let field = self.begin(number, wire_type);
        self.0.extend_from_slice(value);
        self.end(field);
    }

    pub fn integer(&mut self, number: i32, value: i64) {
        self.tag(number, WireType::Varint);
        self.bits(WireType::Varint, value as u64);
    }

    pub fn string(&mut self, number: i32, text: &str) {
        self.field(number, WireType::Bytes, text.as_bytes());
    }

    pub fn message(&mut self, number: i32, message: &Self) {
        self.field(number, WireType::Bytes, &message.0);
    }
}
