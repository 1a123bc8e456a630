//! A `.proto` or `.avsc` file, for records that are written without a registry.

use std::path::{Path, PathBuf};

use ottla_schemas::limits::MAX_REFERENCES;
use ottla_schemas::{Format, Notation, Reference, Schema, protobuf_imports};
use serde::Deserialize;

use super::wire;
use crate::Failure;
use crate::escape::visible;
use crate::text_file::read_text;

/// Avro's single-object encoding begins with these bytes and a fingerprint.
const SINGLE_OBJECT: &[u8] = b"\xc3\x01";
const FINGERPRINT_BYTES: usize = 8;

#[derive(Deserialize)]
pub struct FileText {
    /// Tells the format, and appears in errors. It is never opened.
    name: String,
    text: String,
}

pub struct SchemaFile {
    pub name: String,
    /// Only with Protobuf.
    pub message: Option<String>,
    pub(super) schema: Schema,
    /// The message's indexes, which [`Schema`] has in front of a record, and plain Protobuf lacks.
    pub(super) indexes: Vec<u8>,
}

fn format_of(name: &str) -> Result<Format, String> {
    match name.to_ascii_lowercase().rsplit('.').next() {
        Some("proto") => Ok(Format::Protobuf),
        Some("avsc" | "json") => Ok(Format::Avro),
        _ => Err("the name of a schema file must end in .proto or .avsc".into()),
    }
}

impl SchemaFile {
    /// The first file has the records' type, and the others have types that it uses.
    pub fn parse(files: &[FileText], message: Option<&str>) -> Result<Self, String> {
        let (main, others) = files.split_first().ok_or("there is no schema file")?;
        let name = format!("{:.200}", main.name);
        let in_file = |error: &dyn std::fmt::Display| format!("{name}: {error}");
        let format = format_of(&main.name).map_err(|error| in_file(&error))?;
        let references: Vec<_> =
            others.iter().map(|file| Reference { name: &file.name, text: &file.text }).collect();
        let schema = Schema::parse(format, &main.text, &references).map_err(|it| in_file(&it))?;
        if format == Format::Protobuf {
            // A type of a missing import would be read as bytes.
            schema.validate().map_err(|error| in_file(&error))?;
        }
        let message = match (message, &schema.root_messages()[..]) {
            (Some(name), _) => Some(name.to_owned()),
            (None, _) if format == Format::Avro => None,
            (None, []) => return Err(in_file(&"it has no message")),
            (None, [only]) => Some(only.clone()),
            // Records do not name theirs, and a wrong one often decodes without an error.
            (None, all) => {
                return Err(format!("{name}: name the message, one of {:.1000}", all.join(", ")));
            }
        };
        let indexes = message.as_ref().map(|name| schema.message_indexes(name)).transpose();
        let indexes = indexes.map_err(|error| in_file(&error))?.unwrap_or_default();
        Ok(Self { name, message, schema, indexes })
    }

    /// Reads these files and those that they import; `None` without any.
    pub(crate) fn read(paths: &[PathBuf], message: Option<&str>) -> Result<Option<Self>, Failure> {
        if paths.is_empty() {
            return Ok(None);
        }
        let mut paths = paths.to_vec();
        let mut known: Vec<_> = paths.iter().flat_map(|path| path.canonicalize()).collect();
        let mut files = Vec::new();
        while let Some(path) = paths.get(files.len()).cloned()
            && files.len() <= MAX_REFERENCES + 1
        {
            let text = read_text(&path)?;
            // `parse` reports invalid files, and missing ones if their types are used.
            for import in protobuf_imports(&text).unwrap_or_default() {
                if !known.iter().any(|path| path.ends_with(&import))
                    && let Some(found) = find_import(&path, &import)
                    && !known.contains(&found)
                {
                    known.push(found.clone());
                    paths.push(found);
                }
            }
            files.push(FileText { name: path.display().to_string(), text });
        }
        Self::parse(&files, message).map(Some).map_err(|reason| Failure::Told(visible(&reason)))
    }

    pub fn format(&self) -> &'static str {
        self.schema.format().name()
    }

    /// The JSON, and whether the record had an id or a fingerprint in front.
    pub fn decode(&self, bytes: &[u8], notation: Notation) -> Result<(String, bool), String> {
        let decode = |payload: &[u8]| self.schema.decode_as(payload, notation);
        let error = match decode(&[&self.indexes, bytes].concat()) {
            Ok(json) => return Ok((json, false)),
            Err(error) => error,
        };
        let json = match bytes.strip_prefix(SINGLE_OBJECT) {
            Some(rest) if self.message.is_none() => rest.get(FINGERPRINT_BYTES..).map(decode),
            _ => wire::split(bytes, None).map(|(_, payload)| decode(&payload)),
        };
        json.and_then(Result::ok).map(|json| (json, true)).ok_or_else(|| error.to_string())
    }
}

/// An import counts from the root of its project, which is some directory above the file.
fn find_import(file: &Path, import: &str) -> Option<PathBuf> {
    let file = file.canonicalize().ok()?;
    let mut candidates = file.ancestors().skip(1).map(|directory| directory.join(import));
    candidates.find(|path| path.is_file())?.canonicalize().ok()
}
