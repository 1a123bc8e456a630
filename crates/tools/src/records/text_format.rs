//! The lines of text that `ottla consume` prints. `[P]`

use std::io::Write as _;

use ottla_formats::escape::{append_visible, visible};
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use crate::foreign_options::format_code;

/// Appends a format string of kcat's `-f`; `field` appends what a letter after `%` stands for.
fn expand(mut rest: &[u8], out: &mut Vec<u8>, field: impl Fn(u8, &mut Vec<u8>)) -> Option<()> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    while let Some(first) = rest.first() {
        match rest {
            [b'%', letter, ..] if b"tpoTkKsSh".contains(letter) => field(*letter, out),
            [b'%', b'%', ..] | [b'\\', b'\\', ..] => out.push(*first),
            [b'\\', b'n', ..] => out.push(b'\n'),
            [b'\\', b'r', ..] => out.push(b'\r'),
            [b'\\', b't', ..] => out.push(b'\t'),
            [b'\\', b'x', high, low, ..] => out.push(digit(high)? * 16 + digit(low)?),
            [b'%' | b'\\', ..] => return None,
            _ => out.push(*first),
        }
        let len =
            if rest.starts_with(br"\x") { 4 } else { 1 + usize::from(br"%\".contains(first)) };
        rest = &rest[len..];
    }
    Some(())
}

/// Checks the value of `--format`.
pub fn template(text: &str) -> Result<String, String> {
    if text == "json" {
        return Err("for JSON, use --json".into());
    }
    if expand(text.as_bytes(), &mut Vec::new(), |_, _| {}).is_some() {
        return Ok(text.into());
    }
    let plain = text.replace("%%", "");
    let mut letters = plain.split('%').skip(1).filter_map(|it| it.chars().next());
    Err(match letters.find_map(|letter| Some((letter, format_code(letter)?))) {
        Some((letter, ours)) => format!("instead of %{letter}, write {ours}"),
        None => r"it has a % or \ that --help does not list".into(),
    })
}

pub struct TextFormat {
    pub template: Option<String>,
    /// Keys are printed if there is one.
    pub key_separator: Option<String>,
    pub is_verbose: bool,
    pub names_topic: bool,
    /// For a terminal.
    pub escapes: bool,
}

impl TextFormat {
    pub fn omits_keys(&self) -> bool {
        let has_key = |text: &String| text.contains("%k") || text.contains("%K");
        !(self.is_verbose || self.key_separator.is_some() || self.template.iter().any(has_key))
    }

    /// Returns true if the format prints neither the value nor its length.
    pub fn omits_values(&self) -> bool {
        self.template.as_ref().is_some_and(|text| !text.contains("%s") && !text.contains("%S"))
    }

    pub fn append(&self, name: &TopicPartition, record: &Record<'_>, out: &mut Vec<u8>) {
        if let Some(template) = &self.template {
            expand(template.as_bytes(), out, |letter, out| self.field(letter, name, record, out));
            return;
        } else if self.is_verbose {
            if self.names_topic {
                let _ = write!(out, "topic={} ", visible(&name.topic));
            }
            let _ = write!(out, "partition={} offset={} ", name.partition, record.offset.0);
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

    /// Null is printed as kcat prints it.
    fn field(&self, letter: u8, name: &TopicPartition, record: &Record<'_>, out: &mut Vec<u8>) {
        let part = if letter.eq_ignore_ascii_case(&b'k') { record.key } else { record.value };
        match letter {
            b't' => self.append_part("", Some(name.topic.as_bytes()), out),
            b'p' => drop(write!(out, "{}", name.partition)),
            b'o' => drop(write!(out, "{}", record.offset.0)),
            b'T' => drop(write!(out, "{}", record.timestamp.0)),
            b'k' | b's' => self.append_part("", part.or(Some(b"")), out),
            b'K' | b'S' => drop(write!(out, "{}", part.map_or(-1, |it| it.len() as i64))),
            _ => {
                for (index, (key, value)) in record.headers.iter().enumerate() {
                    self.append_part(if index == 0 { "" } else { "," }, Some(key), out);
                    self.append_part("=", value.or(Some(b"NULL")), out);
                }
            }
        }
    }

    fn append_part(&self, prefix: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
        out.extend_from_slice(prefix.as_bytes());
        let bytes = bytes.unwrap_or(b"null");
        if self.escapes { append_visible(bytes, out) } else { out.extend_from_slice(bytes) }
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::record::Headers;
    use ottla_system::testing::fuzz::fuzz;
    use ottla_types::{Offset, Timestamp};

    use super::*;

    fn on_terminal(text: &str, value: &[u8]) -> Option<Vec<u8>> {
        let template = Some(template(text).ok()?);
        let record = Record {
            offset: Offset(7),
            offset_delta: 0,
            timestamp: Timestamp(0),
            key: Some(value),
            value: Some(value),
            headers: Headers::default(),
            body_len: 0,
        };
        let mut out = Vec::new();
        let format = TextFormat {
            template,
            key_separator: None,
            is_verbose: false,
            names_topic: false,
            escapes: true,
        };
        format.append(&TopicPartition::new("t", 2), &record, &mut out);
        Some(out)
    }

    #[test]
    fn only_the_template_puts_control_characters_on_a_terminal() {
        assert_eq!(on_terminal(r"\x1b%k %S\n", b"\x1b\n").unwrap(), b"\x1b\\x1b\\n 2\n");
        for invalid in ["%", "%z", r"\", r"\q", r"\x1", r"\x+1"] {
            assert_eq!(on_terminal(invalid, b""), None, "{invalid}");
        }
        fuzz(500, &[r"%t%p%o%T%k%K%s%S%h%%\\\xffä\n".into()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let _ = on_terminal(&text, bytes);
            let quoted = text.replace('%', "%%").replace('\\', r"\\");
            assert_eq!(on_terminal(&quoted, bytes).unwrap(), text.as_bytes());
            let data = String::from_utf8(on_terminal("%k%s", bytes).unwrap()).unwrap();
            assert!(!data.contains(char::is_control));
        });
    }
}
