//! UTF-16 with a byte-order mark, which Windows PowerShell writes for `>`. `[P]`

use std::ops::Range;

pub const INVALID: &str = "the text begins as UTF-16, but does not go on so";
const HIGH_SURROGATES: Range<u16> = 0xd800..0xdc00;

pub struct Utf16 {
    is_little_endian: bool,
    /// The start of a character whose end is in the next piece.
    partial: Vec<u8>,
}

impl Utf16 {
    /// If the bytes begin with a mark, a decoder and the bytes after that.
    pub fn after_mark(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let ([0xff, 0xfe, rest @ ..] | [0xfe, 0xff, rest @ ..]) = bytes else { return None };
        Some((Self { is_little_endian: bytes[0] == 0xff, partial: Vec::new() }, rest))
    }

    /// The characters that end in this piece. An error has those before the invalid one.
    pub fn decode(&mut self, piece: &[u8]) -> Result<String, String> {
        self.partial.extend_from_slice(piece);
        let pairs = self.partial.as_chunks().0.iter();
        let mut units: Vec<u16> =
            pairs.map(|pair| self.ordered(u16::from_be_bytes(*pair))).collect();
        units.pop_if(|last| HIGH_SURROGATES.contains(last));
        self.partial.drain(..units.len() * 2);
        let mut text = String::new();
        for decoded in char::decode_utf16(units) {
            match decoded {
                // UTF-32 begins with the same mark, and would give a NUL after each letter.
                Ok('\0') | Err(_) => return Err(text),
                Ok(character) => text.push(character),
            }
        }
        Ok(text)
    }

    pub fn is_complete(&self) -> bool {
        self.partial.is_empty()
    }

    /// The start of a file that has this decoded text, and then what was not decoded yet.
    pub(super) fn unread(&self, text: &[u8]) -> Vec<u8> {
        let text = format!("\u{feff}{}", String::from_utf8_lossy(text));
        let bytes = text.encode_utf16().flat_map(|unit| self.ordered(unit).to_be_bytes());
        bytes.chain(self.partial.iter().copied()).collect()
    }

    fn ordered(&self, unit: u16) -> u16 {
        if self.is_little_endian { unit.swap_bytes() } else { unit }
    }
}
