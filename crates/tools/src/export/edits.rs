//! Recognises the files that someone has edited since the last export, for example to mask personal data.
//!
//! After the names of the export's files, `.exported` has a line `# checksum HEX NAME` for each. Earlier
//! releases ignore those lines and write none, so a team can use several releases on one folder.

use std::fs;
use std::io;
use std::path::Path;

use ottla_formats::folder::{INCOMPLETE, SELECTION, TOPICS, checksum_of_file, checksum_of_text};

use super::topics::OWN_LINES;

const PREFIX: &str = "# checksum ";

/// The files of the previous export that a new one would change, although they are not as it left them.
#[derive(Debug, Default)]
pub struct Edits {
    /// These files differ from their recorded checksum, or were deleted.
    pub certain: Vec<String>,
    /// These files have no recorded checksum.
    pub possible: Vec<String>,
}

/// Returns false for the files that only describe an export. `--again` follows an edited selection, and
/// any other export is given a new one.
pub fn holds_data(name: &str) -> bool {
    name != SELECTION && name != INCOMPLETE
}

/// Returns the checksum of the part of a file that an export replaces. Line endings do not count.
pub fn checksum(folder: &Path, name: &str) -> io::Result<u64> {
    let path = &folder.join(name);
    if name != TOPICS {
        return checksum_of_file(path);
    }
    let text = fs::read(path)?;
    let end = memchr::memmem::find(&text, OWN_LINES.as_bytes()).unwrap_or(text.len());
    checksum_of_text(&mut &text[..end])
}

/// Returns the line of `.exported` that records the checksum of a file.
pub fn manifest_line(folder: &Path, name: &str) -> io::Result<String> {
    if !holds_data(name) {
        return Ok(String::new());
    }
    Ok(format!("{PREFIX}{:016x} {name}\n", checksum(folder, name)?))
}

/// Returns the names and checksums that the text of `.exported` records.
pub fn recorded_checksums(manifest: &str) -> impl Iterator<Item = (&str, u64)> {
    manifest.lines().filter_map(|line| {
        let (checksum, name) = line.strip_prefix(PREFIX)?.split_once(' ')?;
        Some((name, u64::from_str_radix(checksum, 16).ok()?))
    })
}
