//! Protobuf schemas. `[P]`
//!
//! ```text
//! text ────────┐         ┌─> normalize ─> text
//!              ├─> ast ──┼─> descriptor
//! descriptor ──┘         └─> types ─> compatibility, record
//! ```
//!
//! A registry is no compiler. Its stored text keeps spellings that a descriptor loses (`1.50`, the
//! grouping of reserved numbers, the order of options), and it holds files that `protoc` refuses, such
//! as those with unknown options or imports. That is why this does not build on protox.

mod ast;
mod compatibility;
mod descriptor;
mod normalize;
pub mod project;
mod record;
mod text;
mod types;
mod wire;

#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use indexmap::IndexSet;

use self::types::{Kind, TypeId, Types};
use crate::fields::{Member, Presence, presence};
use crate::limits::{MAX_SCHEMA_BYTES, check};
use crate::{Budget, Notation, Reference, Result, SchemaError, bail};

/// Types, fields, constants, imports, ranges and values of options in a schema with its references.
const MAX_DECLARATIONS: usize = 100_000;
/// Levels of messages and options, and parts of a full name.
const MAX_NESTING: usize = 64;
/// Bytes of a name, also with its package.
const MAX_NAME_BYTES: usize = 512;
/// Fields in a record or descriptor. A packed list counts as one.
const MAX_WIRE_FIELDS: u64 = 2_000_000;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Debug)]
pub struct Schema {
    file: ast::File,
    types: Types,
    /// The file's outer messages, in their order. Each record names one by its index.
    outer_messages: Vec<Option<TypeId>>,
    reference_bytes: usize,
}

impl Schema {
    pub fn parse(text: &str, references: &[Reference<'_>]) -> Result<Self> {
        let mut declarations = 0;
        let mut imported = Vec::new();
        for reference in references {
            let file = parse_file(reference.text, &mut declarations);
            imported.push(file.map_err(|error| within(reference.name, error))?);
        }
        let file = parse_file(text, &mut declarations)?;
        let types = Types::link(&file, &imported)?;
        let reference_bytes = references.iter().map(|reference| reference.text.len()).sum();
        let outer = file.definitions.messages.iter();
        let outer_messages =
            outer.map(|it| types.find(&ast::full_name(&file.package, &it.name))).collect();
        Ok(Self { file, types, outer_messages, reference_bytes })
    }

    pub fn validate(&self) -> Result<()> {
        self.types.validate()?;
        let lengths = [self.text().len(), self.normalized().len()];
        if lengths.contains(&0) {
            bail!("the schema is empty");
        }
        // Indentation and full names make a text longer, and what is stored must be parsed again.
        let bytes = lengths[0].max(lengths[1]) + self.reference_bytes;
        check(bytes, MAX_SCHEMA_BYTES, "the schema is too large when it is printed", " bytes")
    }

    pub fn text(&self) -> String {
        text::print(&self.file)
    }

    pub fn normalized(&self) -> String {
        text::print(&normalize::normalize(self.file.clone(), &self.types))
    }

    pub fn formatted(&self, format: &str) -> String {
        if format.eq_ignore_ascii_case("serialized") {
            BASE64.encode(descriptor::write(&self.file, &self.types))
        } else {
            self.text()
        }
    }

    pub fn field_names(&self) -> Vec<String> {
        let fields = self.file.definitions.messages.iter().flat_map(|message| &message.fields);
        fields.map(|field| field.name.clone()).collect()
    }

    /// A record can also be of a message that is a part of another one, so its fields are possible.
    pub fn presence(&self, path: &str) -> Presence {
        let members = |id: Option<TypeId>| {
            let Some(message) = id.map(|id| self.types.get(id)) else { return Vec::new() };
            // Most well-known types have a JSON form of their own.
            if message.is_map_entry || message.name.starts_with("google.protobuf.") {
                return vec![Member::AnyName];
            }
            let mut members = Vec::new();
            for field in message.fields.values() {
                let inner = match field.kind {
                    Kind::Message(id) | Kind::Group(id) => Some(id),
                    _ => None,
                };
                for name in [&field.name, &field.json_name] {
                    members.push(Member::Named(name, inner));
                }
            }
            members
        };
        // A list has the fields of its items, and here no type of its own that an index could leave.
        let names = path.split('.').filter(|name| name.parse::<usize>().is_err());
        let path = Vec::from_iter(names).join(".");
        let roots = self.root_messages().into_iter().map(|name| self.types.find(&name));
        let own = self.types.all().filter(|it| it.is_own && !it.is_map_entry);
        let parts = presence(own.map(|it| self.types.find(&it.name)), &path, &members);
        presence(roots, &path, &members).max(parts.min(Presence::Possible))
    }

    pub fn incompatibilities(&self, writer: &Self, budget: &mut Budget) -> Result<Vec<String>> {
        compatibility::compare(self, writer, budget)
    }

    pub fn decode(&self, payload: &[u8], notation: Notation) -> Result<String> {
        record::decode(self, payload, notation)
    }

    pub fn check(&self, payload: &[u8]) -> Result<()> {
        record::check(self, payload)
    }

    pub fn root_messages(&self) -> Vec<String> {
        let mut used = IndexSet::new();
        for message in self.types.all() {
            let names = message.fields.values().map(|field| self.types.name(field.kind));
            used.extend(names.filter(|name| *name != message.name));
        }
        let outer = self.file.definitions.messages.iter();
        let names = outer.map(|message| ast::full_name(&self.file.package, &message.name));
        let roots: Vec<_> = names.clone().filter(|name| !used.contains(name.as_str())).collect();
        if roots.is_empty() { names.collect() } else { roots }
    }

    pub fn message_indexes(&self, message: &str) -> Result<Vec<u8>> {
        Ok(record::select(self, Some(message))?.1)
    }

    pub fn sample(&self, message: Option<&str>) -> Result<String> {
        record::sample(&self.types, record::select(self, message)?.0)
    }

    pub fn message_of(&self, payload: &[u8]) -> Option<String> {
        Some(record::split(self, payload).ok()?.0.name.to_string())
    }

    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
        record::encode(self, json, message)
    }
}

fn parse_file(source: &str, declarations: &mut usize) -> Result<ast::File> {
    // Each statement has a `;` or `{`, which base64 lacks.
    match BASE64.decode(source.trim()) {
        // By way of its text, a descriptor meets the same rules and limits as after it is stored.
        Ok(bytes) => descriptor::read(&bytes)
            .and_then(|file| text::parse(&text::print(&file), declarations))
            .map_err(|error| within("neither a .proto file nor a valid descriptor", error)),
        Err(_) => text::parse(source, declarations),
    }
}

/// Says where something is invalid.
fn within(place: &str, error: SchemaError) -> SchemaError {
    match error {
        SchemaError::Invalid(message) => SchemaError::Invalid(format!("{place:.100}: {message}")),
        SchemaError::Limit(_) => error,
    }
}

/// The depth of the next level of a schema.
fn nested(depth: usize) -> Result<usize> {
    check(depth + 1, MAX_NESTING, "nested too deeply", " levels")?;
    Ok(depth + 1)
}

fn check_name_length(name: &str) -> Result<()> {
    check(name.len(), MAX_NAME_BYTES, "a name is too long", " bytes")
}

fn count_declaration(declarations: &mut usize) -> Result<()> {
    *declarations += 1;
    check(*declarations, MAX_DECLARATIONS, "too many declarations", "")
}
