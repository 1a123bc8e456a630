//! Keeps control characters in data from acting on a terminal. `[P]`

use std::io::Write as _;

use ottla_types::text::is_unsafe;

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
    String::from_utf8_lossy_owned(out)
}

/// Appends JSON with escapes for the characters that JSON itself allows raw in strings.
pub fn append_json(json: &str, out: &mut Vec<u8>) {
    let mut start = 0;
    // Each unsafe character that JSON allows begins with one of these bytes.
    for index in memchr::memchr3_iter(0x7f, 0xc2, 0xe2, json.as_bytes()) {
        let Some(c) = json[index..].chars().next().filter(|c| is_unsafe(*c)) else { continue };
        let _ = write!(out, "{}\\u{:04x}", &json[start..index], u32::from(c));
        start = index + c.len_utf8();
    }
    out.extend_from_slice(&json.as_bytes()[start..]);
}

/// For each byte: 0 if it stays, the letter of its escape, or `u` if its character decides.
const ESCAPES: [u8; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < table.len() {
        table[byte] = match byte as u8 {
            same @ (b'"' | b'\\') => same,
            0x08 => b'b',
            b'\t' => b't',
            b'\n' => b'n',
            0x0c => b'f',
            b'\r' => b'r',
            // Each unsafe character begins with one of these.
            ..b' ' | 0x7f | 0xc2 | 0xe2 => b'u',
            _ => 0,
        };
        byte += 1;
    }
    table
};

/// Returns how many bytes at the start of a word certainly need no escape.
#[expect(clippy::little_endian_bytes, reason = "a borrow must run towards later bytes")]
#[inline(always)]
fn plain_prefix(word: [u8; 8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let word = u64::from_le_bytes(word);
    // The top bit is set for the first byte that is below the limit, and for none before it.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let is_c2_or_e2 = equal(word | (ONES * 0x20), 0xe2);
    let found = below(word, 0x20)
        | equal(word, b'"')
        | equal(word, b'\\')
        | equal(word, 0x7f)
        | is_c2_or_e2;
    (found & (ONES * 0x80)).trailing_zeros() as usize / 8
}

/// Appends text as a string of JSON, with the escapes of serde_json and of [`append_json`].
pub fn append_json_string(text: &str, out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    // The crate is optimised for size, so that each `push` or step of an iterator would be a call.
    let mut buffer = [0; 256];
    let bytes = text.as_bytes();
    let mut at = 0;
    while at < bytes.len() {
        let mut filled = 0;
        while at < bytes.len() && filled < buffer.len() - 16 {
            if let Some(word) = bytes[at..].first_chunk::<8>()
                && let Some(room) = buffer[filled..].first_chunk_mut()
            {
                *room = *word;
                let len = plain_prefix(*word);
                (at, filled) = (at + len, filled + len);
                if len == word.len() {
                    continue;
                }
            }
            buffer[filled] = bytes[at];
            let escape = ESCAPES[usize::from(bytes[at])];
            if escape == 0 {
                at += 1;
                filled += 1;
                continue;
            }
            if escape != b'u' {
                buffer[filled] = b'\\';
                buffer[filled + 1] = escape;
                filled += 1;
            } else if let Some(c) = text[at..].chars().next().filter(|c| is_unsafe(*c)) {
                let digit = |shift: u8| HEX[(c as usize >> shift) & 15];
                let escaped = [b'\\', b'u', digit(12), digit(8), digit(4), digit(0)];
                buffer[filled..filled + escaped.len()].copy_from_slice(&escaped);
                filled += escaped.len() - 1;
                at += c.len_utf8() - 1;
            }
            at += 1;
            filled += 1;
        }
        out.extend_from_slice(&buffer[..filled]);
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_to_json_escape_each_character_alike() {
        let mut text = String::from_iter('\0'..=char::MAX);
        // Each of these stands at every position of a word.
        for (c, gap) in ('\0'..='\u{2069}').flat_map(|c| (0..9).map(move |gap| (c, gap))) {
            text.extend(std::iter::repeat_n('x', gap).chain([c]));
        }
        let (mut direct, mut expected) = (Vec::new(), Vec::new());
        append_json_string(&text, &mut direct);
        append_json(&serde_json::to_string(&text).unwrap(), &mut expected);
        assert!(direct == expected);
    }

    #[test]
    fn no_control_character_is_left() {
        let visible = |bytes: &[u8]| {
            let mut out = Vec::new();
            append_visible(bytes, &mut out);
            String::from_utf8(out).unwrap()
        };
        let sample = b"\x1b[2J\"\xc3\xa4\"\n\xc2\x9b\xff\x7f".to_vec();
        assert_eq!(visible(&sample), r#"\x1b[2J"ä"\n\xc2\x9b\xff\x7f"#);
        ottla_system::testing::fuzz::fuzz(500, &[sample], |bytes| {
            assert!(!visible(bytes).contains(char::is_control));
        });
    }
}
