//! Converts a line to a record as Kafka's LineMessageReader does. `[P]`

use ottla_client::producer::NewRecord;

use crate::{Properties, lookup};

/// The position of keys and headers in a line.
#[derive(Debug)]
pub struct LineFormat {
    has_key: bool,
    key_separator: Vec<u8>,
    has_headers: bool,
    headers_delimiter: Vec<u8>,
    headers_separator: Vec<u8>,
    headers_key_separator: Vec<u8>,
    ignores_errors: bool,
    null_marker: Option<Vec<u8>>,
}

/// The parts before and after the separator.
pub fn cut<'t>(text: &'t [u8], separator: &[u8]) -> Option<(&'t [u8], &'t [u8])> {
    let end = match separator {
        [byte] => memchr::memchr(*byte, text)?,
        _ => memchr::memmem::find(text, separator)?,
    };
    Some((text.get(..end)?, text.get(end + separator.len()..)?))
}

impl LineFormat {
    /// The properties that it reads.
    pub const PROPERTIES: [&str; 8] = [
        "parse.key",
        "key.separator",
        "parse.headers",
        "headers.delimiter",
        "headers.separator",
        "headers.key.separator",
        "ignore.error",
        "null.marker",
    ];

    /// Reads the properties; separators must be different.
    pub fn new(properties: &Properties) -> Result<Self, String> {
        // Separators can be spaces, so values are not trimmed.
        let text =
            |key: &str| properties.iter().rfind(|one| one.key == key).map(|one| one.value.clone());
        let is = |key: &str| {
            lookup(properties, key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
        };
        let separators = [
            ("key.separator", text("key.separator").unwrap_or_else(|| "\t".into())),
            ("headers.delimiter", text("headers.delimiter").unwrap_or_else(|| "\t".into())),
            ("headers.separator", text("headers.separator").unwrap_or_else(|| ",".into())),
            ("headers.key.separator", text("headers.key.separator").unwrap_or_else(|| ":".into())),
        ];
        let null_marker = text("null.marker");
        let [_, others @ ..] = &separators;
        for (index, (name, value)) in others.iter().enumerate() {
            if let Some((other, _)) =
                others.iter().skip(index + 1).find(|(_, other)| other == value)
            {
                return Err(format!("{name} and {other} may not be equal"));
            }
        }
        if let Some((name, _)) =
            separators.iter().find(|(_, value)| Some(value) == null_marker.as_ref())
        {
            return Err(format!("null.marker and {name} may not be equal"));
        }
        let [key_separator, headers_delimiter, headers_separator, headers_key_separator] =
            separators.map(|(_, value)| value.into_bytes());
        if headers_separator.is_empty() && is("parse.headers") {
            return Err("headers.separator may not be empty".to_owned());
        }
        Ok(Self {
            has_key: is("parse.key"),
            key_separator,
            has_headers: is("parse.headers"),
            headers_delimiter,
            headers_separator,
            headers_key_separator,
            ignores_errors: is("ignore.error"),
            null_marker: null_marker.map(String::into_bytes),
        })
    }

    /// The record of a line.
    pub fn record<'l>(&self, line: &'l [u8], number: usize) -> Result<NewRecord<'l>, String> {
        let value = |text: &'l [u8]| (self.null_marker.as_deref() != Some(text)).then_some(text);
        let part = |rest: &mut &'l [u8], separator: &[u8], name: &str| match cut(rest, separator) {
            Some((part, after)) => {
                *rest = after;
                Ok(Some(part))
            }
            None if self.ignores_errors => Ok(None),
            None => Err(format!(
                "No {name} found on line number {number}: '{}'",
                String::from_utf8_lossy(line)
            )),
        };
        let mut rest = line;
        let headers = match self.has_headers {
            true => part(&mut rest, &self.headers_delimiter, "headers delimiter")?,
            false => None,
        };
        let key = match self.has_key {
            true => part(&mut rest, &self.key_separator, "key separator")?,
            false => None,
        };
        let mut record =
            NewRecord { key: key.and_then(value), value: value(rest), headers: Vec::new() };
        if let Some(headers) = headers.and_then(value) {
            let mut rest = Some(headers);
            while let Some(text) = rest {
                let (pair, after) = match cut(text, &self.headers_separator) {
                    Some((pair, after)) => (pair, Some(after)),
                    None => (text, None),
                };
                rest = after;
                match cut(pair, &self.headers_key_separator) {
                    Some((key, text)) => record.headers.push((key, value(text))),
                    None if self.ignores_errors => record.headers.push((pair, None)),
                    None => {
                        return Err(format!(
                            "No header key separator found in pair '{}' on line number {number}",
                            String::from_utf8_lossy(pair)
                        ));
                    }
                }
            }
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_config::property::Property;

    fn format(properties: &[(&str, &str)]) -> Result<LineFormat, String> {
        let owned = |(key, value): &(&str, &str)| Property::new(*key, *value);
        LineFormat::new(&properties.iter().map(owned).collect())
    }

    #[test]
    fn lines_have_headers_keys_and_values() {
        let format = format(&[
            ("parse.key", "true"),
            ("parse.headers", "TRUE"),
            ("key.separator", ":"),
            ("null.marker", "NULL"),
        ]);
        let record = format.as_ref().unwrap().record(b"a:1,b:NULL\tkey:value:more", 1).unwrap();
        assert_eq!(record.key, Some(&b"key"[..]));
        assert_eq!(record.value, Some(&b"value:more"[..]));
        let headers = [(&b"a"[..], Some(&b"1"[..])), (b"b", None)];
        assert_eq!(record.headers, headers);
        let error = format.unwrap().record(b"a:1\tno key", 7).unwrap_err();
        assert_eq!(error, "No key separator found on line number 7: 'a:1\tno key'");
    }

    #[test]
    fn separators_differ() {
        assert!(
            format(&[("headers.separator", ":")]).unwrap_err().contains("headers.key.separator")
        );
        assert!(format(&[("null.marker", "\t")]).is_err());
        let plain = format(&[]).unwrap().record(b"a\tb", 1).unwrap();
        assert_eq!((plain.key, plain.value), (None, Some(&b"a\tb"[..])));
    }
}
