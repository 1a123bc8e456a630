//! Encoding and decoding of values: the traits that generated messages implement. `[P]`

use std::ops::RangeInclusive;

pub(crate) use bytes::Bytes;
pub(crate) use uuid::Uuid;

pub(crate) use crate::reader::Reader;
pub(crate) use crate::values::{RawTaggedField, Records, Str};
pub(crate) use crate::writer::Writer;

/// Maximum number of elements for which memory is reserved before the first is read, because a
/// count in a message can be wrong.
const RESERVE_AT_MOST: usize = 1024;

/// Why a message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends inside a value.
    #[error("unexpected end of input")]
    Truncated,
    /// The number of elements exceeds the rest of the frame.
    #[error("an array declares {count} elements, but {remaining} bytes remain")]
    TooManyElements {
        /// The number of elements.
        count: usize,
        /// The rest of the frame in bytes.
        remaining: usize,
    },
    /// The elements would need more memory than the size of the frame justifies.
    #[error("an array of {count} elements needs {size} bytes each")]
    TooMuchMemory {
        /// The number of elements.
        count: usize,
        /// The size of each in memory.
        size: usize,
    },
    /// Null in a version that does not allow it.
    #[error("unexpected null")]
    UnexpectedNull,
    /// A string of more than 32,767 bytes.
    #[error("invalid string length {0}")]
    TextTooLong(usize),
    /// A varint that is too long.
    #[error("varint too long")]
    VarintTooLong,
    /// A tagged field whose size differs from that of its value.
    #[error("tagged field {tag} has bytes after its value")]
    TagSize {
        /// The tag.
        tag: u32,
    },
    /// A version that the schema does not have.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message's name.
        message: &'static str,
        /// The version.
        version: i16,
    },
}

/// Why a message cannot be encoded in a version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A value that differs from its default, in a version without this field.
    #[error("version {version} has no field {field}")]
    NotInVersion {
        /// The field's name.
        field: &'static str,
        /// The version.
        version: i16,
    },
    /// Null in a version that does not allow it.
    #[error("{field} must not be null")]
    Null {
        /// The field's name.
        field: &'static str,
    },
    /// A string, array or byte string that is too long for the format.
    #[error("a value is longer than its format allows")]
    TooLong,
    /// A version that the schema does not have.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message's name.
        message: &'static str,
        /// The version.
        version: i16,
    },
}

/// A message or record: the root struct of a schema.
pub trait Message: Field + Default {
    /// Kafka's name, such as `FetchRequest`.
    const NAME: &'static str;
    /// API key or record type.
    const KEY: Option<i16>;
    /// The versions in the schema.
    const VERSIONS: RangeInclusive<i16>;
    /// True if the newest version is not stable in Kafka 4.4.
    const NEWEST_UNSTABLE: bool;

    /// True for versions with compact lengths and tag buffers.
    fn is_flexible(version: i16) -> bool;

    /// Decodes a message. Following bytes stay in the reader.
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if !Self::VERSIONS.contains(&version) {
            return Err(DecodeError::UnsupportedVersion { message: Self::NAME, version });
        }
        Self::read(reader, version, Self::is_flexible(version))
    }

    /// Encodes a message.
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !Self::VERSIONS.contains(&version) {
            return Err(EncodeError::UnsupportedVersion { message: Self::NAME, version });
        }
        self.write(writer, version, Self::is_flexible(version))
    }
}

/// A value that can be encoded and decoded.
pub trait Field: Sized {
    /// Decodes the value in this version.
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError>;
    /// Encodes the value in this version.
    fn write(&self, w: &mut Writer, version: i16, flexible: bool) -> Result<(), EncodeError>;
}

/// A value that can be null.
pub trait Nullable: Field {
    /// Decodes the value or null.
    fn read_nullable(
        r: &mut Reader,
        version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError>;
    /// Encodes null.
    fn write_null(w: &mut Writer, flexible: bool) -> Result<(), EncodeError>;
    /// Encodes what precedes a value that is not null; nothing for most types.
    fn write_present(_w: &mut Writer) {}
}

/// A struct; a byte before it tells whether it is null.
pub trait Struct: Field {}

macro_rules! number {
    ($($type:ty),*) => {$(
        impl Field for $type {
            fn read(r: &mut Reader, _version: i16, _flexible: bool) -> Result<Self, DecodeError> {
                r.array().map(Self::from_be_bytes)
            }
            fn write(&self, w: &mut Writer, _version: i16, _flexible: bool) -> Result<(), EncodeError> {
                w.put(&self.to_be_bytes());
                Ok(())
            }
        }
    )*};
}
number!(i8, i16, i32, i64, u16, u32, f64);

impl Field for bool {
    fn read(r: &mut Reader, _version: i16, _flexible: bool) -> Result<Self, DecodeError> {
        Ok(r.u8()? != 0)
    }
    fn write(&self, w: &mut Writer, _version: i16, _flexible: bool) -> Result<(), EncodeError> {
        w.put_u8(u8::from(*self));
        Ok(())
    }
}

impl Field for Uuid {
    fn read(r: &mut Reader, _version: i16, _flexible: bool) -> Result<Self, DecodeError> {
        r.array().map(Self::from_bytes)
    }
    fn write(&self, w: &mut Writer, _version: i16, _flexible: bool) -> Result<(), EncodeError> {
        w.put(self.as_bytes());
        Ok(())
    }
}

/// Decodes a value that must not be null.
fn present<T: Nullable>(r: &mut Reader, version: i16, flexible: bool) -> Result<T, DecodeError> {
    T::read_nullable(r, version, flexible)?.ok_or(DecodeError::UnexpectedNull)
}

impl Field for Str {
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError> {
        present(r, version, flexible)
    }
    fn write(&self, w: &mut Writer, _version: i16, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(Some(self.as_bytes().len()), flexible, false)?;
        w.put(self.as_bytes());
        Ok(())
    }
}

/// Messages quote what clients have sent. One that is too long is cut, so that the error arrives.
pub(crate) fn write_error_message(
    text: Option<&Str>,
    w: &mut Writer,
    flexible: bool,
) -> Result<(), EncodeError> {
    let text = text.map(|text| &text.as_bytes()[..text.floor_char_boundary(i16::MAX as usize)]);
    w.put_length(text.map(<[u8]>::len), flexible, false)?;
    w.put(text.unwrap_or_default());
    Ok(())
}

impl Nullable for Str {
    fn read_nullable(
        r: &mut Reader,
        _version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError> {
        let Some(length) = r.length(flexible, false)? else { return Ok(None) };
        if length > i16::MAX as usize {
            return Err(DecodeError::TextTooLong(length));
        }
        Ok(Some(Self::from_utf8_lossy(r.take(length)?)))
    }
    fn write_null(w: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(None, flexible, false)
    }
}

impl Field for Bytes {
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError> {
        present(r, version, flexible)
    }
    fn write(&self, w: &mut Writer, _version: i16, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(Some(self.len()), flexible, true)?;
        w.put(self);
        Ok(())
    }
}

impl Nullable for Bytes {
    fn read_nullable(
        r: &mut Reader,
        _version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError> {
        r.length(flexible, true)?.map(|length| r.take(length)).transpose()
    }
    fn write_null(w: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(None, flexible, true)
    }
}

impl Field for Records {
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError> {
        present(r, version, flexible)
    }
    fn write(&self, w: &mut Writer, _version: i16, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(Some(self.len()), flexible, true)?;
        w.put_records(self);
        Ok(())
    }
}

impl Nullable for Records {
    fn read_nullable(
        r: &mut Reader,
        version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError> {
        Ok(Bytes::read_nullable(r, version, flexible)?.map(Self::Bytes))
    }
    fn write_null(w: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(None, flexible, true)
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError> {
        present(r, version, flexible)
    }
    fn write(&self, w: &mut Writer, version: i16, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(Some(self.len()), flexible, true)?;
        self.iter().try_for_each(|element| element.write(w, version, flexible))
    }
}

/// Reads the number of elements, and charges their memory. Not generic, so that it is compiled once.
fn array_length(r: &mut Reader, flexible: bool, size: usize) -> Result<Option<usize>, DecodeError> {
    let Some(count) = r.length(flexible, true)? else { return Ok(None) };
    let remaining = r.remaining();
    if count > remaining {
        return Err(DecodeError::TooManyElements { count, remaining });
    }
    r.charge(count, size)?;
    Ok(Some(count))
}

impl<T: Field> Nullable for Vec<T> {
    fn read_nullable(
        r: &mut Reader,
        version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError> {
        let Some(count) = array_length(r, flexible, size_of::<T>())? else { return Ok(None) };
        let mut elements = Self::with_capacity(count.min(RESERVE_AT_MOST));
        for _ in 0..count {
            elements.push(T::read(r, version, flexible)?);
        }
        Ok(Some(elements))
    }
    fn write_null(w: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        w.put_length(None, flexible, true)
    }
}

impl<T: Struct> Nullable for T {
    fn read_nullable(
        r: &mut Reader,
        version: i16,
        flexible: bool,
    ) -> Result<Option<Self>, DecodeError> {
        if i8::read(r, version, flexible)? < 0 {
            return Ok(None);
        }
        T::read(r, version, flexible).map(Some)
    }
    fn write_null(w: &mut Writer, _flexible: bool) -> Result<(), EncodeError> {
        w.put(&(-1_i8).to_be_bytes());
        Ok(())
    }
    fn write_present(w: &mut Writer) {
        w.put_u8(1);
    }
}

impl<T: Nullable> Field for Option<T> {
    fn read(r: &mut Reader, version: i16, flexible: bool) -> Result<Self, DecodeError> {
        T::read_nullable(r, version, flexible)
    }
    fn write(&self, w: &mut Writer, version: i16, flexible: bool) -> Result<(), EncodeError> {
        match self {
            None => T::write_null(w, flexible),
            Some(value) => {
                T::write_present(w);
                value.write(w, version, flexible)
            }
        }
    }
}

/// Decodes a nullable struct in a tagged field: an unsigned varint 0 stands for null, 1 precedes a
/// value.
pub(crate) fn read_tagged_struct<T: Struct>(
    r: &mut Reader,
    version: i16,
) -> Result<Option<T>, DecodeError> {
    if r.unsigned_varint()? == 0 {
        return Ok(None);
    }
    T::read(r, version, true).map(Some)
}

/// Encodes a nullable struct in a tagged field.
pub(crate) fn write_tagged_struct<T: Struct>(
    value: &Option<T>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    match value {
        None => w.put_u8(0),
        Some(value) => {
            w.put_u8(1);
            value.write(w, version, true)?;
        }
    }
    Ok(())
}

/// The tag buffer of a struct while it is encoded.
#[derive(Default)]
pub(crate) struct Tagged {
    fields: Vec<RawTaggedField>,
}

impl Tagged {
    /// Adds a known field whose value differs from the default.
    pub(crate) fn add(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut payload = Writer::new();
        write(&mut payload)?;
        self.fields.push(RawTaggedField { tag, data: payload.into_bytes() });
        Ok(())
    }

    /// Encodes known and unknown fields, by tag.
    pub(crate) fn finish(mut self, w: &mut Writer, unknown: &[RawTaggedField]) {
        self.fields.extend_from_slice(unknown);
        self.fields.sort_by_key(|field| field.tag);
        w.raw_tagged_fields(&self.fields);
    }
}
