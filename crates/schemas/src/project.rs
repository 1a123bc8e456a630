//! What a loader must know about the files of a project, and what a registry gets of them. `[P]`

pub use crate::json_schema::project::join_uri;
pub use crate::protobuf::project::{descriptor_set, is_builtin_import};
use crate::{Format, Parsed, Result, Schema, avro, json_schema, limits, protobuf};

/// What one file defines and needs.
#[derive(Debug, Default)]
pub struct Outline {
    /// Its package or namespace.
    pub namespace: String,
    pub types: Vec<Definition>,
    /// Import paths, full names of Avro types, or `$ref`s without their fragments.
    pub imports: Vec<String>,
    /// The names of Protobuf types in its fields and methods, as they are written.
    pub used_names: Vec<String>,
    /// Its records can hold types that it does not import, in an `Any` or as extensions.
    pub is_open: bool,
}

#[derive(Debug)]
pub struct Definition {
    /// A full name, or the `$id` of a JSON Schema.
    pub name: String,
    pub is_nested: bool,
    /// False for an enum of Protobuf.
    pub can_be_record: bool,
}

/// A schema that gets a subject of its own.
#[derive(Debug)]
pub struct Unit {
    pub name: String,
    pub text: String,
    /// The name under which it uses an earlier unit, and that unit's position.
    pub references: Vec<(String, usize)>,
}

pub fn outline(format: Format, text: &str) -> Result<Outline> {
    limits::check_texts(text, &[])?;
    match format {
        Format::Avro => avro::project::outline(text),
        Format::Json => json_schema::project::outline(text),
        Format::Protobuf => protobuf::project::outline(text),
    }
}

/// Equal for files that differ only in layout and documentation. In Avro, it can be of one type.
pub fn without_docs(format: Format, text: &str, type_name: Option<&str>) -> Result<String> {
    limits::check_texts(text, &[])?;
    match format {
        Format::Avro => avro::project::without_docs(text, type_name),
        Format::Json => json_schema::project::without_docs(text),
        Format::Protobuf => protobuf::project::without_docs(text),
    }
}

/// Whether `name` is a full name, or its last parts. A leading dot asks for the full name.
pub fn is_name_of(name: &str, full_name: &str) -> bool {
    match name.strip_prefix('.') {
        Some(name) => name == full_name,
        None => full_name.strip_suffix(name).is_some_and(|it| it.is_empty() || it.ends_with('.')),
    }
}

impl Schema {
    /// An Avro schema with these types as references. Its own unit is the last.
    pub fn avro_units(&self, names: &[&str]) -> Result<Vec<Unit>> {
        let Parsed::Avro(schema) = &self.0 else { return Ok(Vec::new()) };
        schema.units(names)
    }

    /// The text that a registry has of this `.proto` file when a serializer has sent it. `None` if
    /// that would lack something, such as custom options.
    pub fn compiled_text(&self) -> Option<String> {
        let Parsed::Protobuf(schema) = &self.0 else { return None };
        schema.compiled_text()
    }

    /// Fails if a field of this Protobuf message, at any depth, has a type that no file defines.
    pub fn check_complete(&self, message: &str) -> Result<()> {
        let Parsed::Protobuf(schema) = &self.0 else { return Ok(()) };
        schema.check_complete(message)
    }

    /// Fails for a Protobuf record that has fields, but none of its message. It would decode as `{}`.
    pub fn check_message(&self, payload: &[u8]) -> Result<()> {
        let Parsed::Protobuf(schema) = &self.0 else { return Ok(()) };
        schema.check_message(payload)
    }

    /// Fails for a Protobuf record with a field that its message lacks, which decoding would leave out.
    pub fn check_fields(&self, payload: &[u8]) -> Result<()> {
        let Parsed::Protobuf(schema) = &self.0 else { return Ok(()) };
        schema.check(payload)
    }
}
