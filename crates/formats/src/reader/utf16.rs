//! UTF-16 with a byte-order mark, which Windows PowerShell writes for `>`. `[P]`

use encoding_rs::{DecoderResult, Encoding, UTF_16LE};

pub const INVALID: &str = "the text begins as UTF-16, but does not go on so";

pub struct Utf16 {
    encoding: &'static Encoding,
    /// The start of a character whose end is in the next piece.
    partial: Vec<u8>,
}

impl Utf16 {
    pub fn new(encoding: &'static Encoding) -> Self {
        Self { encoding, partial: Vec::new() }
    }

    /// The characters that end in this piece. An error has those before the invalid one.
    pub fn decode(&mut self, piece: &[u8]) -> Result<String, String> {
        self.partial.extend_from_slice(piece);
        // A decoder would not give the start of a character back, which a suspended reader needs.
        let mut decoder = self.encoding.new_decoder_without_bom_handling();
        let room = decoder.max_utf8_buffer_length_without_replacement(self.partial.len());
        let mut text = String::with_capacity(room.unwrap_or_default());
        let (result, _) =
            decoder.decode_to_string_without_replacement(&self.partial, &mut text, false);
        self.partial.drain(..2 * text.encode_utf16().count());
        // UTF-32 begins with the same mark, and would give a NUL after each letter.
        match (text.split_once('\0'), result) {
            (Some((valid, _)), _) => Err(valid.to_owned()),
            (None, DecoderResult::InputEmpty) => Ok(text),
            (None, _) => Err(text),
        }
    }

    pub fn is_complete(&self) -> bool {
        self.partial.is_empty()
    }

    /// The start of a file that has this decoded text, and then what was not decoded yet.
    pub(super) fn unread(&self, text: &[u8]) -> Vec<u8> {
        let text = format!("\u{feff}{}", String::from_utf8_lossy(text));
        let ordered = |unit: u16| if self.encoding == UTF_16LE { unit.swap_bytes() } else { unit };
        let bytes = text.encode_utf16().map(ordered).flat_map(u16::to_be_bytes);
        bytes.chain(self.partial.iter().copied()).collect()
    }
}
