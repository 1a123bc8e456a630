//! Records as JSON, in the form in which Kafka's tools print them. `[P]`

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use uuid::Uuid;

use crate::{DecodeError, Message, Reader, Str};

/// A value that can be written as JSON.
pub trait Json {
    /// Appends the value with the fields of this version.
    fn json(&self, out: &mut String, version: i16);
}

/// Decodes a message and returns it as JSON.
pub fn decode<M: Message + Json>(reader: &mut Reader, version: i16) -> Result<String, DecodeError> {
    let mut out = String::new();
    M::decode(reader, version)?.json(&mut out, version);
    Ok(out)
}

/// An object to which fields are appended.
pub struct Object<'o> {
    out: &'o mut String,
    version: i16,
    is_empty: bool,
}

impl<'o> Object<'o> {
    /// Begins an object.
    pub fn new(out: &'o mut String, version: i16) -> Self {
        out.push('{');
        Self { out, version, is_empty: true }
    }

    /// Appends a field.
    pub fn field(&mut self, name: &str, value: &impl Json) {
        if !std::mem::replace(&mut self.is_empty, false) {
            self.out.push(',');
        }
        quote(name, self.out);
        self.out.push(':');
        value.json(self.out, self.version);
    }

    /// Ends the object.
    pub fn end(self) {
        self.out.push('}');
    }
}

/// Appends a string in quotes.
fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            ..' ' => {
                // Writing to a string cannot fail.
                let _ = write!(out, "\\u{:04X}", u32::from(c));
            }
            _ => out.push(c),
        }
    }
    out.push('"');
}

macro_rules! displayed {
    ($($type:ty),*) => {$(
        impl Json for $type {
            fn json(&self, out: &mut String, _version: i16) {
                let _ = write!(out, "{self}");
            }
        }
    )*};
}
displayed!(bool, i8, i16, i32, i64, u16, u32);

impl Json for f64 {
    fn json(&self, out: &mut String, _version: i16) {
        // Java writes large and small numbers with an exponent.
        let size = self.abs();
        let plain = size == 0.0 || (1e-3..1e7).contains(&size);
        let text = if plain { format!("{self:?}") } else { format!("{self:E}") };
        match text.split_once('E') {
            Some((digits, exponent)) if !digits.contains('.') => {
                let _ = write!(out, "{digits}.0E{exponent}");
            }
            _ => out.push_str(&text),
        }
    }
}

impl Json for str {
    fn json(&self, out: &mut String, _version: i16) {
        quote(self, out);
    }
}

impl Json for Str {
    fn json(&self, out: &mut String, _version: i16) {
        quote(self, out);
    }
}

impl Json for Bytes {
    fn json(&self, out: &mut String, _version: i16) {
        quote(&STANDARD.encode(self), out);
    }
}

impl Json for Uuid {
    fn json(&self, out: &mut String, _version: i16) {
        quote(&URL_SAFE_NO_PAD.encode(self.as_bytes()), out);
    }
}

impl<T: Json> Json for Option<T> {
    fn json(&self, out: &mut String, version: i16) {
        match self {
            Some(value) => value.json(out, version),
            None => out.push_str("null"),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn json(&self, out: &mut String, version: i16) {
        out.push('[');
        for (index, value) in self.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            value.json(out, version);
        }
        out.push(']');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::partition_record::PartitionRecord;

    #[test]
    fn fields_of_the_version_are_written_and_tagged_ones_if_set() {
        let mut record = PartitionRecord { topic_id: Uuid::nil(), ..Default::default() };
        record.replicas = vec![1, 2];
        let mut out = String::new();
        record.json(&mut out, 0);
        assert_eq!(
            out,
            "{\"partitionId\":-1,\"topicId\":\"AAAAAAAAAAAAAAAAAAAAAA\",\"replicas\":[1,2],\"isr\":[],\
             \"removingReplicas\":[],\"addingReplicas\":[],\"leader\":-1,\"leaderEpoch\":-1,\
             \"partitionEpoch\":-1}"
        );
        out.clear();
        [0.5, 2e7, 1.5e-4].to_vec().json(&mut out, 0);
        assert_eq!(out, "[0.5,2.0E7,1.5E-4]");
        out.clear();
        quote("a\"\n\u{1}", &mut out);
        assert_eq!(out, "\"a\\\"\\n\\u0001\"");
    }
}
