//! One schema file: its format, its text, and what it defines and needs.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use ottla_schemas::project::{Definition, Outline, outline, without_docs};
use ottla_schemas::{Format, json};
use ottla_types::text_file::decode_with_comments;

pub struct Source {
    pub path: PathBuf,
    /// The path for messages.
    pub name: String,
    pub format: Format,
    /// Empty if it cannot be read.
    pub text: String,
    /// Why the text can describe records, but must not be registered.
    damage: Option<String>,
    outline: OnceCell<Result<Outline, String>>,
}

impl Source {
    pub fn new(path: &Path, name: String, format: Format, bytes: Result<Vec<u8>, String>) -> Self {
        let damage = bytes.as_ref().ok().and_then(|bytes| text_to_register(format, bytes).err());
        let (text, outline) = match bytes.and_then(|bytes| text_of(format, &bytes)) {
            Ok(text) => (text, OnceCell::new()),
            Err(reason) => (String::new(), Err(reason).into()),
        };
        Self { path: path.into(), name, format, text, damage, outline }
    }

    /// Names the file and the line if a `doc` string has invalid bytes.
    pub fn damage(&self) -> Option<String> {
        self.damage.as_ref().map(|reason| self.error(reason))
    }

    pub fn outline(&self) -> Result<&Outline, String> {
        let parse = || outline(self.format, &self.text).map_err(|error| error.to_string());
        self.outline.get_or_init(parse).as_ref().map_err(|reason| self.error(reason))
    }

    /// None if the file is broken.
    pub fn types(&self) -> &[Definition] {
        self.outline().map_or(&[], |outline| &outline.types)
    }

    pub fn definition(&self, name: &str) -> Option<&Definition> {
        // Most files of a project need not be parsed.
        let may_have_it = self.outline.get().is_some()
            || self.format == Format::Json
            || self.text.contains(short_name(name));
        may_have_it.then(|| self.types().iter().find(|it| it.name == name))?
    }

    pub fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub fn error(&self, reason: &dyn std::fmt::Display) -> String {
        format!("{}: {reason}", self.name)
    }
}

pub fn short_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Decodes a schema file. Its comments and its documentation may have invalid bytes.
pub fn text_of(format: Format, bytes: &[u8]) -> Result<String, String> {
    decode_with_comments(bytes, &|text| without_docs(format, text, None))
}

/// Decodes a schema file for a registry. That stores the documentation, so only comments may have
/// invalid bytes.
pub fn text_to_register(format: Format, bytes: &[u8]) -> Result<String, String> {
    match format {
        Format::Protobuf => text_of(format, bytes),
        _ => decode_with_comments(bytes, &|text| {
            json::parse_with_comments(text).map_or_else(|_| text.into(), |it| it.to_string())
        }),
    }
}

pub fn ending(path: &Path) -> String {
    short_name(&path.file_name().unwrap_or_default().to_string_lossy()).to_ascii_lowercase()
}

/// A `.json` file can also be a JSON Schema.
pub fn format_of(path: &Path) -> Option<Format> {
    match ending(path).as_str() {
        "proto" => Some(Format::Protobuf),
        "avsc" | "json" => Some(Format::Avro),
        _ => None,
    }
}

/// True if the text's `$schema` names a draft. Editors also read that key in other files.
pub fn declares_json_schema(text: &str) -> bool {
    let root: serde_json::Value = serde_json::from_slice(text.as_bytes()).unwrap_or_default();
    root["$schema"].as_str().is_some_and(|uri| uri.contains("://json-schema.org/"))
}

/// By its name. A file that the user names is known by its content.
pub fn is_descriptor_set(path: &Path) -> bool {
    let endings = ["desc", "dsc", "pb", "binpb", "protoset", "protobin", "fds", "descriptor"];
    endings.contains(&ending(path).as_str())
}
