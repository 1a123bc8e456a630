//! Scans the contents of JSON strings, which make up most of a record. `[P]`
//!
//! The loops test eight bytes at once. They avoid iterators, because this crate is optimised for size and
//! the compiler would not inline them.

const WORD: usize = 8;

/// Returns the eight bytes from `at` on. Past the end they are zeros, which stop each loop like any other
/// control character.
#[inline(always)]
fn word_at(bytes: &[u8], at: usize) -> [u8; WORD] {
    if let Some((_, rest)) = bytes.split_at_checked(at)
        && let Some(word) = rest.first_chunk()
    {
        return *word;
    }
    last_word(&bytes[at..])
}

#[cold]
fn last_word(rest: &[u8]) -> [u8; WORD] {
    let mut word = [0; WORD];
    word[..rest.len()].copy_from_slice(rest);
    word
}

/// Returns the number of bytes before the first quote, backslash or control character, or 8 if there is none.
#[inline(always)]
#[expect(clippy::little_endian_bytes, reason = "a borrow must only reach later bytes")]
fn plain_len_of_word(word: [u8; WORD]) -> usize {
    const EACH: u64 = u64::MAX / 255;
    let word = u64::from_le_bytes(word);
    // A subtraction sets the high bit of an ASCII byte that is less than what is subtracted.
    // With one bit flipped, the quote comes right after the control characters.
    let quotes_and_controls = (word ^ (EACH * 2)).wrapping_sub(EACH * 0x21);
    let backslashes = (word ^ (EACH * b'\\' as u64)).wrapping_sub(EACH);
    ((quotes_and_controls | backslashes) & !word & (EACH << 7)).trailing_zeros() as usize / 8
}

#[inline(always)]
fn is_escaped_quote(bytes: &[u8], at: usize) -> bool {
    at < bytes.len() && at + 1 < bytes.len() && bytes[at] == b'\\' && bytes[at + 1] == b'"'
}

/// Returns the position of the first quote, backslash or control character from `at` on. If there is none,
/// it returns the length of `bytes`.
#[inline(always)]
pub fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    loop {
        match plain_len_of_word(word_at(bytes, at)) {
            WORD => at += WORD,
            len => return at + len,
        }
    }
}

/// Works like [`plain_end`], but skips over escape sequences without checking them.
pub fn string_end(bytes: &[u8], mut at: usize) -> usize {
    loop {
        at = plain_end(bytes, at);
        if at + 1 >= bytes.len() || bytes[at] != b'\\' || bytes[at + 1] < b' ' {
            return at;
        }
        at += 2;
    }
}

/// Appends plain text and escaped quotes to `out`, and returns the position after them. JSON inside a
/// string has a quote every few bytes, and a function call for each would cost more than everything else.
pub fn unescape_quotes(bytes: &[u8], mut at: usize, out: &mut Vec<u8>) -> usize {
    let mut buffer = [0; 256];
    let mut filled = 0;
    loop {
        let room = buffer.split_at_mut_checked(filled).and_then(|it| it.1.first_chunk_mut());
        let Some(room) = room else {
            out.extend_from_slice(&buffer[..filled]);
            filled = 0;
            continue;
        };
        *room = word_at(bytes, at);
        let len = plain_len_of_word(*room);
        at += len;
        filled += len;
        if len < WORD {
            if !is_escaped_quote(bytes, at) {
                out.extend_from_slice(&buffer[..filled]);
                return at;
            }
            room[len] = b'"';
            filled += 1;
            at += 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_ends_at_the_first_special_byte_wherever_that_is() {
        for filler in [b' ', b'#', b']', 0x7f, 0x80, 0xa2, 0xff] {
            for (byte, at) in (0..=u8::MAX).flat_map(|byte| (0..19).map(move |at| (byte, at))) {
                let mut bytes = [filler; 19];
                bytes[at] = byte;
                let expected = if matches!(byte, b'"' | b'\\' | ..b' ') { at } else { 19 };
                assert_eq!(plain_end(&bytes, 0), expected, "{bytes:?}");
            }
        }
    }

    #[test]
    fn escapes_are_read_at_any_place_in_the_buffer() {
        for len in 0..600 {
            let text = format!("\"{}\"\"ä\\\n\0\"", "x".repeat(len));
            let value = crate::json::Value::String(text);
            let json = value.to_string();
            assert_eq!(string_end(json.as_bytes(), 1), json.len() - 1);
            assert_eq!(crate::json::parse(&json).unwrap(), value);
        }
    }
}
