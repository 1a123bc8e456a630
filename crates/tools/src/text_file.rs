//! Reads the text files that tools are given, as editors and shells on any system save them.

use std::path::Path;

use ottla_formats::text_file::decoded;

use crate::Failure;

/// The text of a file, without a byte-order mark.
pub fn read_text(path: &Path) -> Result<String, Failure> {
    let text = std::fs::read(path).map_err(|error| error.to_string()).and_then(decoded);
    text.map_err(|reason| Failure::Message(format!("{}: {reason}", path.display())))
}
