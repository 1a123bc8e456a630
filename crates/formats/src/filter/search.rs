//! Finds text in records as a person reads them: in any case, and behind the escapes of JSON. `[P]`

use encoding_rs::Encoding;
use memchr::memmem::Finder;

pub struct SearchText {
    text: Finder<'static>,
    /// Without white space, if it may be copied from JSON that the page has laid out.
    compact: Option<Finder<'static>>,
}

impl SearchText {
    pub fn new(text: &str) -> Self {
        let finder = |bytes: &[u8]| Finder::new(&folded(bytes)).into_owned();
        let is_json = text.contains(['{', '}', '[', ']', ':', ',']);
        let compact = is_json.then(|| finder(&compact(text.as_bytes())));
        Self { text: finder(text.as_bytes()), compact }
    }

    pub fn is_empty(&self) -> bool {
        self.text.needle().is_empty()
    }

    pub fn is_in(&self, bytes: &[u8]) -> bool {
        let is_json = matches!(bytes.trim_ascii_start(), [b'{' | b'[', ..]);
        let has = |bytes: &[u8]| {
            let bytes = folded(bytes);
            let in_json = self.compact.as_ref().filter(|_| is_json);
            self.text.find(&bytes).or_else(|| in_json?.find(&compact(&bytes))).is_some()
        };
        has(bytes) || memchr::memchr(b'\\', bytes).is_some() && has(&unescaped(bytes))
    }
}

fn compact(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().copied().filter(|it| !it.is_ascii_whitespace()).collect()
}

fn push(out: &mut Vec<u8>, c: char) {
    out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
}

/// In lower case, whatever a letter's place in its word is.
fn folded(mut rest: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let ascii;
        (ascii, rest) = rest.split_at(Encoding::ascii_valid_up_to(rest));
        out.extend_from_slice(ascii);
        let (other, later) =
            rest.split_at(rest.iter().position(u8::is_ascii).unwrap_or(rest.len()));
        for chunk in other.utf8_chunks() {
            for c in chunk.valid().chars().flat_map(char::to_lowercase) {
                push(&mut out, if c == 'ς' { 'σ' } else { c });
            }
            out.extend_from_slice(chunk.invalid());
        }
        rest = later;
    }
    make_ascii_lowercase(&mut out);
    out
}

/// Lowers eight bytes at a time, because this crate is compiled without vector instructions.
fn make_ascii_lowercase(bytes: &mut [u8]) {
    const EACH: u64 = u64::MAX / 255;
    let (words, rest) = bytes.as_chunks_mut();
    for bytes in words {
        let word = u64::from_be_bytes(*bytes);
        // The addition sets the high bit of each byte that is at least `first`.
        let at_least = |first: u8| (word & (EACH * 0x7f)) + EACH * u64::from(0x80 - first);
        let capitals = at_least(b'A') & !at_least(b'Z' + 1) & !word & (EACH << 7);
        *bytes = (word | capitals >> 2).to_be_bytes();
    }
    rest.make_ascii_lowercase();
}

/// The bytes need not be JSON as a whole. What is no escape stays.
fn unescaped(mut rest: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (c, len) = escape(&rest[at..]).unwrap_or(('\\', 1));
        push(&mut out, c);
        rest = &rest[at + len..];
    }
    out.extend_from_slice(rest);
    out
}

/// The character that the escape at the start stands for, and the escape's length.
fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    match *bytes.get(1)? {
        c @ (b'"' | b'\\' | b'/') => Some((c.into(), 2)),
        b'n' => Some(('\n', 2)),
        b'r' => Some(('\r', 2)),
        b't' => Some(('\t', 2)),
        _ => {
            let units = bytes.as_chunks::<6>().0.iter().map_while(|unit| {
                u16::from_str_radix(str::from_utf8(unit.strip_prefix(b"\\u")?).ok()?, 16).ok()
            });
            let c = char::decode_utf16(units).next()?.ok()?;
            Some((c, 6 * c.len_utf16()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_folded_like_single_characters() {
        ottla_system::testing::fuzz::fuzz(
            2000,
            &["Zoë İK ΟΔΟΣ@AZ[ ς😀 ẞ a".into()],
            |bytes| {
                let mut expected = Vec::new();
                for chunk in bytes.utf8_chunks() {
                    let lower =
                        String::from_iter(chunk.valid().chars().flat_map(char::to_lowercase));
                    expected
                        .extend(lower.replace('ς', "σ").bytes().chain(chunk.invalid().to_vec()));
                }
                assert_eq!(folded(bytes), expected);
            },
        );
    }

    #[test]
    fn text_is_found_in_any_case_and_spelling() {
        let record =
            r#"{"name":"Zo\u00eb \ud83d\ude00","url":"a\/b","path":"\\u0041","ΟΔΟΣ":"\ud83d"#;
        let finds = |text| SearchText::new(text).is_in(record.as_bytes());
        for text in ["Zoë", "ZOË 😀", r"zo\u00EB", "a/b", "οδος", r#""name": "Zoë 😀",   "url""#]
        {
            assert!(finds(text), "{text}");
        }
        assert!(!finds("Zoe") && !finds("Z oë") && !finds(r"\A"));
        ottla_system::testing::fuzz::fuzz(500, &[record.into()], |bytes| {
            assert!(unescaped(bytes).len() <= bytes.len());
            let text = String::from_utf8_lossy(bytes);
            let escaped: String = text.encode_utf16().map(|it| format!("\\u{it:04x}")).collect();
            assert!(SearchText::new(&text).is_in(escaped.as_bytes()));
        });
    }
}
