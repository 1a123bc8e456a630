//! Reads the text files that tools are given, as editors and shells on any system save them.

use std::io::{self, Read as _};
use std::path::Path;

use crate::Failure;

/// The text of a file, without a byte-order mark.
pub fn read_text(path: &Path) -> Result<String, Failure> {
    let text = std::fs::read(path).map_err(|error| error.to_string()).and_then(decoded);
    text.map_err(|reason| Failure::Told(format!("{}: {reason}", path.display())))
}

/// The same for the standard input.
pub fn read_input() -> Result<String, Failure> {
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    decoded(bytes).map_err(|reason| Failure::Told(format!("The input: {reason}")))
}

/// UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes for `>`.
fn decoded(bytes: Vec<u8>) -> Result<String, String> {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            let text = String::from_utf8(bytes).map_err(|error| {
                let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
                format!("line {} is not UTF-8", 1 + valid.filter(|byte| **byte == b'\n').count())
            })?;
            return Ok(text.trim_start_matches('\u{feff}').to_owned());
        }
    };
    let units: Vec<u16> = bytes.as_chunks().0.iter().skip(1).copied().map(unit).collect();
    String::from_utf16(&units).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_are_not_text() {
        for bytes in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            assert_eq!(decoded(bytes.to_vec()).unwrap(), "{}");
        }
        assert_eq!(decoded(b"a\n\xe4".to_vec()).unwrap_err(), "line 2 is not UTF-8");
    }
}
