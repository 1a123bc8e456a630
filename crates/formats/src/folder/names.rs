//! Names of files for topics and subjects that are distinct on Linux, macOS and Windows. `[P]`

use ottla_types::{SortedMap, SortedSet};
use percent_encoding::{percent_decode_str, percent_encode_byte};

/// Windows has no files with these names, whatever their ending. Some take a digit.
const DEVICES: [&str; 6] = ["aux", "con", "nul", "prn", "com", "lpt"];

pub struct FileNames {
    /// In lower case, the names that differ from another only by case.
    ambiguous: SortedSet<String>,
}

impl FileNames {
    pub fn new(all: &mut dyn Iterator<Item = &String>) -> Self {
        let mut counts = SortedMap::<String, usize>::new();
        all.for_each(|name| *counts.entry(name.to_ascii_lowercase()).or_default() += 1);
        Self { ambiguous: counts.into_iter().filter(|it| it.1 > 1).map(|it| it.0).collect() }
    }

    /// The name itself, except for bytes that need `%XX`.
    pub fn encoded(&self, name: &str) -> String {
        let lower = name.to_ascii_lowercase();
        let stem = lower.split('.').next().unwrap_or_default();
        let is_device = match stem.strip_suffix(|it: char| it.is_ascii_digit()) {
            Some(word) => DEVICES[4..].contains(&word),
            None => DEVICES[..4].contains(&stem),
        };
        let mut text = String::new();
        for (at, byte) in name.bytes().enumerate() {
            let is_plain = match byte {
                _ if at == 0 && is_device => false,
                b'A'..=b'Z' => !self.ambiguous.contains(&lower),
                b'.' => at > 0 && at + 1 < name.len(),
                _ => byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'),
            };
            match is_plain {
                true => text.push(byte.into()),
                false => text.push_str(percent_encode_byte(byte)),
            }
        }
        text
    }
}

pub fn decoded(stem: &str) -> String {
    percent_decode_str(stem).decode_utf8_lossy().into_owned()
}
