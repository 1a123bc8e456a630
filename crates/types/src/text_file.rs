//! Turns the bytes of a file into text. `[P]`
//!
//! A file is UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes for `>`. The mark
//! is not part of the text. Only properties files can also be Latin-1, as in Kafka.

use encoding_rs::UTF_8;

/// What the decoder puts in the place of invalid bytes.
const REPLACEMENT: &str = "\u{fffd}";

/// Decodes a file. An error names the first line with invalid bytes.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_with_comments(bytes, &str::to_owned)
}

/// Decodes a file whose comments may have invalid bytes. A comment is whatever makes no difference to
/// the result of `parse`.
pub fn decode_with_comments<T: PartialEq>(
    bytes: &[u8],
    parse: &dyn Fn(&str) -> T,
) -> Result<String, String> {
    let (text, encoding, has_invalid_bytes) = UTF_8.decode(bytes);
    if has_invalid_bytes {
        let parsed = parse(&text);
        let places = Vec::from_iter(text.match_indices(REPLACEMENT).map(|(at, _)| at).enumerate());
        // Up to the first place outside a comment, any other character gives the same result.
        let in_comments = places.partition_point(|(earlier, _)| {
            parse(&text.replacen(REPLACEMENT, "\u{fffc}", earlier + 1)) == parsed
        });
        if let Some((_, at)) = places.get(in_comments) {
            let line = text[..*at].split('\n').count();
            return Err(format!("line {line} is not {}", encoding.name()));
        }
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_are_not_text() {
        for bytes in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            assert_eq!(decode(bytes).unwrap(), "{}");
        }
    }

    #[test]
    fn invalid_bytes_are_an_error_with_their_line() {
        assert_eq!(decode(b"a\n\xe4\n\xe4").unwrap_err(), "line 2 is not UTF-8");
        assert_eq!(decode(b"\xff\xfea\0\n\0b").unwrap_err(), "line 2 is not UTF-16LE");
        assert_eq!(decode(REPLACEMENT.as_bytes()).unwrap(), REPLACEMENT);
    }

    #[test]
    fn invalid_bytes_do_no_harm_in_comments() {
        let parse = |text: &str| String::from_iter(text.lines().filter(|it| !it.starts_with('#')));
        let decode = |bytes| decode_with_comments(bytes, &parse);
        assert_eq!(decode(b"# \xe4\n\xc3\xa4").unwrap(), "# \u{fffd}\nä");
        assert_eq!(
            decode(b"# \xe4\xe4\na\n\xe4\n# \xe4\n\xe4").unwrap_err(),
            "line 3 is not UTF-8"
        );
    }
}
