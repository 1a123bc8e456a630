//! Reads the text files that tools are given.

use std::path::Path;

use ottla_formats::folder::in_file;
use ottla_system::properties;
use ottla_types::text_file::decode;

use crate::Failure;

/// Returns the text of a file that has no comments.
pub fn read_text(path: &Path) -> Result<String, Failure> {
    decode(&read(path)?).map_err(|reason| Failure::Message(in_file(path, reason)))
}

/// Returns the text of a properties file, as the broker reads it.
pub fn read_properties_text(path: &Path) -> Result<String, Failure> {
    Ok(properties::decode(&read(path)?))
}

/// Returns the bytes of a file. An error names the file.
pub fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(path).map_err(|error| Failure::Message(in_file(path, error)))
}
