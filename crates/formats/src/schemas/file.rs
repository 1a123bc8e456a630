//! A schema from files, for records that are written without a registry.

use ottla_schemas::{Format, Notation, Schema};

use super::{Loader, wire};

/// Avro's single-object encoding begins with these bytes and a fingerprint.
const SINGLE_OBJECT: &[u8] = b"\xc3\x01";
const FINGERPRINT_BYTES: usize = 8;

pub struct SchemaFile {
    pub name: String,
    /// Only with Protobuf.
    pub message: Option<String>,
    /// These say how the files were read.
    pub notes: Vec<String>,
    /// This is set if another file could have been taken for an import, and differs.
    pub ambiguity: Option<String>,
    /// The schema with all that it refers to.
    pub schema: Schema,
    /// The message's indexes, which [`Schema`] has in front of a record, and plain Protobuf lacks.
    pub(super) indexes: Vec<u8>,
    /// Only then can a record's own indexes be taken for another message of the same file.
    is_single_file: bool,
}

/// The one Protobuf message that is no part of another. Other formats have none.
pub(super) fn outermost_message(schema: &Schema) -> Result<Option<String>, String> {
    match &schema.root_messages()[..] {
        _ if schema.format() != Format::Protobuf => Ok(None),
        [] => Err("it has no message".into()),
        [only] => Ok(Some(only.clone())),
        // A wrong one often encodes and decodes without an error.
        all => Err(format!("name the message, one of {:.1000}", all.join(", "))),
    }
}

impl SchemaFile {
    pub fn load(loader: Loader, type_name: Option<&str>) -> Result<Self, String> {
        let is_single_file = loader.single_file().is_some();
        let mut project = loader.load(type_name)?;
        let schema = project.schema()?;
        let name = format!("{:.200}", project.name);
        let mut message = None;
        let mut indexes = Vec::new();
        if schema.format() == Format::Protobuf {
            schema.validate().map_err(|error| project.error(&error))?;
            message = match &project.type_name {
                None => outermost_message(&schema).map_err(|reason| format!("{name}: {reason}"))?,
                chosen => chosen.clone(),
            };
        }
        if let Some(message) = &message {
            indexes = schema.message_indexes(message).map_err(|error| project.error(&error))?;
            match schema.check_complete(message).map_err(|error| project.error(&error)) {
                // Scripts name such files, and their records need not have that field.
                Err(reason) if is_single_file => project.warnings.push(reason),
                checked => checked?,
            }
        }
        let (notes, ambiguity) = (project.warnings, project.ambiguity);
        Ok(Self { name, message, notes, ambiguity, schema, indexes, is_single_file })
    }

    pub fn format(&self) -> &'static str {
        self.schema.format().name()
    }

    /// The JSON, and whether the record had an id or a fingerprint in front.
    pub fn decode(&self, bytes: &[u8], notation: Notation) -> Result<(String, bool), String> {
        self.decode_with(bytes, notation, false)
    }

    /// Decodes like [`Self::decode`]. With `rejects_unknown_fields`, it is an error if a Protobuf record
    /// has a field that the schema lacks.
    pub fn decode_with(
        &self,
        bytes: &[u8],
        notation: Notation,
        rejects_unknown_fields: bool,
    ) -> Result<(String, bool), String> {
        let decode = |payload: &[u8]| {
            self.schema.check_message(payload)?;
            if rejects_unknown_fields {
                self.schema.check_fields(payload)?;
            }
            self.schema.decode_as(payload, notation)
        };
        let error = match decode(&[&self.indexes, bytes].concat()) {
            Ok(json) => return Ok((json, false)),
            Err(error) => error,
        };
        let json = match bytes.strip_prefix(SINGLE_OBJECT) {
            Some(rest) if self.message.is_none() => rest.get(FINGERPRINT_BYTES..).map(decode),
            _ => wire::split(bytes, None)
                .filter(|(_, payload)| self.is_single_file || payload.starts_with(&self.indexes))
                .map(|(_, payload)| decode(&payload)),
        };
        // Plain Protobuf never begins like a schema id, so the error of the second attempt says more.
        let json = json.filter(|it| it.is_ok() || self.message.is_some());
        json.unwrap_or(Err(error)).map(|json| (json, true)).map_err(|error| error.to_string())
    }
}
