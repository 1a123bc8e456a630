//! The lines of text that `ottla consume` prints. `[P]`

use std::io::Write as _;

use crate::escape::append_visible;
use ottla_records::record::Record;

pub struct TextFormat {
    /// Keys are printed if there is one.
    pub key_separator: Option<String>,
    pub is_verbose: bool,
    /// For a terminal.
    pub escapes: bool,
}

impl TextFormat {
    pub fn append(&self, partition: i32, record: &Record<'_>, out: &mut Vec<u8>) {
        if self.is_verbose {
            let _ = write!(out, "partition={partition} offset={} ", record.offset.0);
            let millis = record.timestamp.0;
            let _ = match jiff::Timestamp::from_millisecond(millis) {
                Ok(time) if millis >= 0 => write!(out, "time={time:.3}"),
                _ => write!(out, "time={millis}"),
            };
            self.append_part(" key=", record.key, out);
            for (key, value) in record.headers.iter() {
                self.append_part(" header.", Some(key), out);
                self.append_part("=", value, out);
            }
            self.append_part(" value=", record.value, out);
        } else if let Some(separator) = &self.key_separator {
            self.append_part("", record.key, out);
            self.append_part(separator, record.value, out);
        } else {
            self.append_part("", record.value, out);
        }
        out.push(b'\n');
    }

    fn append_part(&self, prefix: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
        out.extend_from_slice(prefix.as_bytes());
        let bytes = bytes.unwrap_or(b"null");
        if self.escapes { append_visible(bytes, out) } else { out.extend_from_slice(bytes) }
    }
}
