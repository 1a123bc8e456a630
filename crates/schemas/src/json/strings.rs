//! Scans the contents of JSON strings, which make up most of a record. `[P]`
//!
//! The loops test eight bytes at once. They avoid iterators, because this crate is optimised for size and
//! the compiler would not inline them.

#![expect(clippy::little_endian_bytes, reason = "borrows and shifts must lead to later bytes")]

use std::ops::Range;

const WORD: usize = 8;
/// This has a 1 in each byte of a word.
const EACH: u64 = u64::MAX / 255;

/// Returns the eight bytes from `at` on. Past the end they are zeros, which stop each loop like any other
/// control character.
#[inline(always)]
fn word_at(bytes: &[u8], at: usize) -> u64 {
    if let Some((_, rest)) = bytes.split_at_checked(at)
        && let Some(word) = rest.first_chunk()
    {
        return u64::from_le_bytes(*word);
    }
    last_word(bytes, at)
}

#[cold]
fn last_word(bytes: &[u8], at: usize) -> u64 {
    debug_assert!(at <= bytes.len());
    let (mut word, mut end) = (0, bytes.len());
    while end > at {
        end -= 1;
        word = word << 8 | bytes[end] as u64;
    }
    word
}

/// Returns the number of bytes before the first quote, backslash or control character, or 8 if there is none.
#[inline(always)]
fn plain_len_of_word(word: u64) -> usize {
    // A subtraction sets the high bit of an ASCII byte that is less than what is subtracted.
    // With one bit flipped, the quote comes right after the control characters.
    let quotes_and_controls = (word ^ (EACH * 2)).wrapping_sub(EACH * 0x21);
    let backslashes = (word ^ (EACH * b'\\' as u64)).wrapping_sub(EACH);
    ((quotes_and_controls | backslashes) & !word & (EACH << 7)).trailing_zeros() as usize / 8
}

/// Returns the high bit of each backslash in a word that has only plain text and escaped quotes. `before` is
/// the result for the previous word. Unlike a search for the next quote, the next load does not wait for this.
#[inline(always)]
fn backslashes_of_quotes(word: u64, before: u64) -> Option<u64> {
    const LOW: u64 = EACH * 0x7f;
    // An addition to the low bits sets the high bit of an ASCII byte that is large enough.
    let (low, ascii) = (word & LOW, !word & !LOW);
    let quotes = !((low ^ (EACH * b'"' as u64)) + LOW) & ascii;
    let backslashes = !((low ^ (EACH * b'\\' as u64)) + LOW) & ascii;
    let controls = !(low + EACH * (0x80 - b' ' as u64)) & ascii;
    if quotes == backslashes << 8 | before >> 56 && controls == 0 {
        Some(backslashes)
    } else {
        None
    }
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
        let mut before = 0;
        while let Some(found) = backslashes_of_quotes(word_at(bytes, at), before) {
            (at, before) = (at + WORD, found);
        }
        // An escape may have begun in the last byte.
        at -= (before >> 63) as usize;
    }
}

/// Returns a hash of the bytes in a range that is not empty. It is quick, and easily made to collide.
#[inline(always)]
pub(super) fn hash(bytes: &[u8], Range { start: mut at, end }: Range<usize>) -> u64 {
    let mut hash = 0;
    while at + WORD < end {
        hash = (hash ^ word_at(bytes, at)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash = hash.rotate_left(32);
        at += WORD;
    }
    hash ^ (word_at(bytes, at) << (8 * (at + WORD - end)))
}

/// Appends plain text and escaped quotes to `out`, and returns the position after them. JSON inside a
/// string has a quote every few bytes, and a function call for each would cost more than everything else.
pub fn unescape_quotes(bytes: &[u8], mut at: usize, out: &mut Vec<u8>) -> usize {
    const FULL: usize = 512;
    let mut buffer = [0; FULL + 2 * WORD];
    let (mut filled, mut before) = (0, 0);
    loop {
        let mut word = word_at(bytes, at);
        let Some(mut backslashes) = backslashes_of_quotes(word, before) else { break };
        (at, before) = (at + WORD, backslashes);
        let start = filled;
        filled += WORD;
        while backslashes != 0 {
            let earlier = (backslashes ^ (backslashes - 1)) >> 8;
            word = word & earlier | word >> 8 & !earlier;
            backslashes = (backslashes & (backslashes - 1)) >> 8;
            filled -= 1;
        }
        if let Some((_, room)) = buffer.split_at_mut_checked(start)
            && let Some(room) = room.first_chunk_mut()
        {
            *room = word.to_le_bytes();
        }
        if filled >= FULL {
            out.extend_from_slice(&buffer[..filled]);
            filled = 0;
        }
    }
    // The end is within this word, or at a backslash in the last byte before it.
    let mut rest = &bytes[at - (before >> 63) as usize..];
    loop {
        (buffer[filled], rest) = match rest {
            [b'\\', b'"', later @ ..] => (b'"', later),
            [] | [b'"' | b'\\' | ..b' ', ..] => break,
            [plain, later @ ..] => (*plain, later),
        };
        filled += 1;
    }
    out.extend_from_slice(&buffer[..filled]);
    bytes.len() - rest.len()
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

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
    fn words_are_scanned_like_single_bytes() {
        let pieces: [&[u8]; 9] =
            [b"\\\"", b"\\\"", b"a", b"#]!", b"\xa2\xdc\x80\x7f", b"\\\\", b"\\", b"\"", b"\x1f"];
        let rng = &mut StdRng::seed_from_u64(1);
        for _ in 0..3000 {
            let draw = |_| {
                let kinds = if rng.random_bool(0.05) { pieces.len() } else { 5 };
                pieces[rng.random_range(0..kinds)]
            };
            let bytes = Vec::from_iter((0..40).flat_map(draw).copied());
            let scan = |is_escape: fn(&u8) -> bool| {
                let (mut at, mut text) = (0, Vec::new());
                loop {
                    match &bytes[at..] {
                        [b'\\', next, ..] if is_escape(next) => at += 1,
                        [] | [b'"' | b'\\' | ..b' ', ..] => return (at, text),
                        _ => {}
                    }
                    text.push(bytes[at]);
                    at += 1;
                }
            };
            assert_eq!(string_end(&bytes, 0), scan(|it| *it >= b' ').0, "{bytes:?}");
            let mut text = Vec::new();
            let end = unescape_quotes(&bytes, 0, &mut text);
            assert_eq!((end, text), scan(|it| *it == b'"'), "{bytes:?}");
        }
    }

    #[test]
    fn escapes_are_read_at_any_place_in_the_buffer() {
        for len in 0..1100 {
            let text = format!("\"{}\"\"ä\\\n\0\"", "x".repeat(len));
            let value = crate::json::Value::String(text);
            let json = value.to_string();
            assert_eq!(string_end(json.as_bytes(), 1), json.len() - 1);
            assert_eq!(crate::json::parse(&json).unwrap(), value);
        }
    }
}
