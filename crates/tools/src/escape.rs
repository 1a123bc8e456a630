//! Keeps control characters in data from acting on a terminal. `[P]`

use std::io::Write as _;

use crate::types::text::is_unsafe;

/// Appends bytes as text, with escapes such as `\n` and `\x1b` for all that is not printable.
pub fn append_visible(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let mut buffer = [0; 4];
            let encoded = c.encode_utf8(&mut buffer).as_bytes();
            match is_unsafe(c) {
                true => out.extend(encoded.escape_ascii()),
                false => out.extend_from_slice(encoded),
            }
        }
        out.extend(chunk.invalid().escape_ascii());
    }
}

/// The same for a message.
pub fn visible(text: &str) -> String {
    let mut out = Vec::new();
    append_visible(text.as_bytes(), &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// Appends JSON with escapes for the characters that JSON itself allows raw in strings.
pub fn append_json(json: &str, out: &mut Vec<u8>) {
    let mut start = 0;
    for (index, c) in json.char_indices().filter(|(_, c)| *c > '~' && is_unsafe(*c)) {
        let _ = write!(out, "{}\\u{:04x}", &json[start..index], u32::from(c));
        start = index + c.len_utf8();
    }
    out.extend_from_slice(&json.as_bytes()[start..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_control_character_is_left() {
        let visible = |bytes: &[u8]| {
            let mut out = Vec::new();
            append_visible(bytes, &mut out);
            String::from_utf8(out).unwrap()
        };
        let sample = b"\x1b[2J\"\xc3\xa4\"\n\xc2\x9b\xff\x7f".to_vec();
        assert_eq!(visible(&sample), r#"\x1b[2J"ä"\n\xc2\x9b\xff\x7f"#);
        crate::testing::fuzz::fuzz(500, &[sample], |bytes| {
            assert!(!visible(bytes).contains(char::is_control));
        });
    }
}
