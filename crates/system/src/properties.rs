//! Java properties files: `server.properties` and `meta.properties`. `[P]`
//!
//! The format of `java.util.Properties.load`: comments with `#` and `!`; `=`, `:` or whitespace as
//! separator; a backslash at the end of a line continues it; escapes `\t \n \r \f \u0041`; any
//! other backslash is removed. Unlike Java, it skips the byte-order mark of editors on Windows.

use std::iter::Peekable;
use std::str::Chars;

use encoding_rs::mem::decode_latin1;
use encoding_rs::{Encoding, UTF_8};

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The key, unescaped.
    pub key: String,
    /// The value, unescaped and with trailing whitespace.
    pub value: String,
    /// The number of its first line, from 1.
    pub line: usize,
}

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Decodes a properties file. Unlike other files, one that is not valid UTF-8 is Latin-1, as in Kafka.
pub fn decode(bytes: &[u8]) -> String {
    let (encoding, mark_len) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_len..];
    match encoding.decode_without_bom_handling(bytes) {
        (_, true) if encoding == UTF_8 => decode_latin1(bytes).into_owned(),
        (text, _) => text.into_owned(),
    }
}

/// Parses all entries in order. If a key is repeated, the last entry counts.
pub fn parse(text: &str) -> Vec<Property> {
    logical_lines(text).into_iter().map(|(line, logical)| assignment(line, &logical)).collect()
}

/// Joins continued lines and removes comments and empty lines.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut done: Vec<(usize, String)> = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (index, natural) in natural_lines(text).into_iter().enumerate() {
        let content = natural.trim_start_matches([' ', '\t', '\u{c}']);
        if open.is_none() && (content.is_empty() || content.starts_with(['#', '!'])) {
            continue;
        }
        let (line, mut logical) = open.take().unwrap_or((index + 1, String::new()));
        let slashes = content.bytes().rev().take_while(|byte| *byte == b'\\').count();
        if slashes % 2 == 1 {
            logical.push_str(content.trim_suffix('\\'));
            open = Some((line, logical));
        } else {
            logical.push_str(content);
            done.push((line, logical));
        }
    }
    done.extend(open.filter(|(_, logical)| !logical.is_empty()));
    done
}

/// Lines end with LF, CR or both. In files that were concatenated, any line can begin with a
/// byte-order mark, which is removed.
pub fn natural_lines(text: &str) -> Vec<&str> {
    text.split('\n')
        .flat_map(|line| line.trim_suffix('\r').split('\r'))
        .map(|line| line.trim_start_matches(BYTE_ORDER_MARK))
        .collect()
}

fn assignment(line: usize, logical: &str) -> Property {
    let (key, value) = split(logical);
    Property { key: unescape(key), value: unescape(value), line }
}

/// Key and value, as they are written.
fn split(logical: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = logical.find(|c: char| {
        let stop = !escaped && matches!(c, '=' | ':' | ' ' | '\t' | '\u{c}');
        escaped = c == '\\' && !escaped;
        stop
    });
    let (key, rest) = logical.split_at(end.unwrap_or(logical.len()));
    let blanks = [' ', '\t', '\u{c}'];
    let rest = rest.trim_start_matches(blanks);
    let value = rest.trim_prefix(['=', ':']).trim_start_matches(blanks);
    (key, value)
}

/// The [`path_warning`] of each entry that has one, with its line.
pub fn path_warnings(text: &str) -> Vec<(usize, String)> {
    let natural = natural_lines(text);
    let of_line = |line: &str| {
        let (key, value) = split(line.trim_start());
        path_warning(&unescape(key), value)
    };
    let of_entry = |(line, logical): (usize, String)| {
        // A backslash at the end of a path is no longer in the logical line.
        Some((line, of_line(&logical).or_else(|| of_line(natural.get(line - 1)?))?))
    };
    logical_lines(text).into_iter().filter_map(of_entry).collect()
}

/// Warns of a path of Windows whose backslashes are read as escapes: in the value of a key for paths,
/// or after a drive in any value. The value is left out, even that of a path: a backslash at its end
/// has appended the next line, which may have a password.
pub fn path_warning(key: &str, written: &str) -> Option<String> {
    const FOR_PATHS: [&str; 7] = ["dir", "dirs", "file", "location", "path", "paths", "root"];
    let is_path = key.rsplit('.').next().is_some_and(|last| FOR_PATHS.contains(&last));
    let written = written.replace(r"\\", "/");
    let is_lost = written.match_indices('\\').any(|(at, _)| {
        let (before, rest) = written.as_bytes().split_at(at);
        (is_path || ends_with_drive(before)) && !is_meant_as_escape(before, rest)
    });
    is_lost.then(|| {
        let key = key.escape_debug();
        format!(r"{key} loses its backslashes: C:\kafka\data is read as C:kafkadata. Write / or \\")
    })
}

fn ends_with_drive(text: &[u8]) -> bool {
    let Some(text) = text.strip_suffix(b":") else { return false };
    let word = text.rsplit(|byte| !byte.is_ascii_alphanumeric()).next();
    matches!(word, Some([letter]) if letter.is_ascii_alphabetic())
}

/// `rest` begins with a single backslash.
fn is_meant_as_escape(before: &[u8], rest: &[u8]) -> bool {
    match rest {
        // People continue a line between the parts of a value.
        [_] | [_, b'\r' | b'\n', ..] => before.last().is_none_or(|last| b",/ \t".contains(last)),
        [_, b'u', code @ ..] => {
            code.get(..4).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
        }
        _ => rest.get(1).is_some_and(|next| b" :=#!/,\"'".contains(next)),
    }
}

fn unescape(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '\\' {
            plain.push(c);
            continue;
        }
        match chars.next() {
            Some('t') => plain.push('\t'),
            Some('n') => plain.push('\n'),
            Some('r') => plain.push('\r'),
            Some('f') => plain.push('\u{c}'),
            Some('u') => plain.push(unicode(&mut chars)),
            Some(other) => plain.push(other),
            None => {}
        }
    }
    plain
}

/// Up to four hexadecimal digits. Surrogate pairs are joined.
fn unicode(chars: &mut Peekable<Chars<'_>>) -> char {
    let first = hex4(chars);
    if !(0xd800..0xdc00).contains(&first) {
        return char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER);
    }
    let mut ahead = chars.clone();
    if ahead.next() == Some('\\') && ahead.next() == Some('u') {
        let second = hex4(&mut ahead);
        if (0xdc00..0xe000).contains(&second) {
            *chars = ahead;
            let joined = 0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00);
            return char::from_u32(joined).unwrap_or(char::REPLACEMENT_CHARACTER);
        }
    }
    char::REPLACEMENT_CHARACTER
}

fn hex4(chars: &mut Peekable<Chars<'_>>) -> u32 {
    let mut code = 0;
    for _ in 0..4 {
        match chars.peek().and_then(|c| c.to_digit(16)) {
            Some(digit) => code = code * 16 + digit,
            None => break,
        }
        chars.next();
    }
    code
}

/// Writes entries in a form that Java can read.
pub fn write<'a>(assignments: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = String::new();
    for (key, value) in assignments {
        escape(key, true, &mut text);
        text.push('=');
        escape(value, false, &mut text);
        text.push('\n');
    }
    text
}

fn escape(plain: &str, is_key: bool, into: &mut String) {
    for (index, c) in plain.char_indices() {
        match c {
            ' ' if is_key || index == 0 => into.push_str("\\ "),
            '\t' => into.push_str("\\t"),
            '\n' => into.push_str("\\n"),
            '\r' => into.push_str("\\r"),
            '\u{c}' => into.push_str("\\f"),
            BYTE_ORDER_MARK => into.push_str("\\uFEFF"),
            '\\' | '=' | ':' | '#' | '!' => into.extend(['\\', c]),
            c => into.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).into_iter().map(|property| (property.key, property.value)).collect()
    }

    fn pair(key: &str, value: &str) -> Vec<(String, String)> {
        vec![(key.into(), value.into())]
    }

    #[test]
    fn all_separators_of_java_are_supported() {
        for text in
            ["a=b", "a:b", "a b", "a = b", "  a\t:\t b", "a=b\r\n", "a\\\n  =b", "a=\\u0062"]
        {
            assert_eq!(pairs(text), pair("a", "b"), "{text:?}");
        }
        assert_eq!(pairs("listeners PLAINTEXT://:9092"), pair("listeners", "PLAINTEXT://:9092"));
        assert_eq!(pairs("a=b=c: d "), pair("a", "b=c: d "));
        assert_eq!(pairs("key"), pair("key", ""));
    }

    #[test]
    fn comments_blank_and_continued_lines() {
        let text = "# a=1\n! b=2\n\n   \nc=3,\\\n    4,\\\n    5\nd=6 # not a comment";
        let properties = parse(text);
        assert_eq!(properties.len(), 2);
        assert_eq!(properties[0], Property { key: "c".into(), value: "3,4,5".into(), line: 5 });
        assert_eq!(properties[1].value, "6 # not a comment");
        assert_eq!(properties[1].line, 8);
        assert_eq!(pairs("a=b\\\\\nc=d").len(), 2, "an escaped backslash does not continue");
        assert_eq!(pairs("a=b\\\n# c"), pair("a", "b# c"), "no comment within a continued line");
    }

    #[test]
    fn escapes_are_undone() {
        assert_eq!(pairs("a\\ b\\=c\\:d=e"), pair("a b=c:d", "e"));
        assert_eq!(pairs("a=\\ud83d\\ude00\\z\\t"), pair("a", "\u{1f600}z\t"));
        assert_eq!(pairs("a=\\uD83D!"), pair("a", "\u{fffd}!"));
    }

    #[test]
    fn paths_that_lose_backslashes_get_a_warning_without_their_value() {
        for entry in [
            r"log.dirs=C:\kafka\data",
            r"log.dirs=C:/one,D:\\two\three",
            r"log.dir=.\users",
            r"log.dir=D:\",
            r"log.dir=C:\\kafka\",
            "log.dirs=C:/one,\\\n  D:\\two",
            r"ssl.keystore.location=\\server\keys",
            r"ssl.key.password=${file:C:\hidden:key}",
            r"ottla.remote.storage.url=file:///c:\tiers",
        ] {
            let warnings = path_warnings(&format!("# C:\\kafka\r\n{entry}\r\npassword=hidden"));
            assert_matches!(&*warnings, [(2, text)] if !text.contains("hidden"), "{entry}");
        }
        for entry in [
            r"log.dirs=C:\\kafka\\,D:/kafka,\\\\server\\share",
            r"log.dirs=C\:\\Zo\u00eb\ B",
            "log.dirs=\\\n  /one,\\\n  /two",
            r"ssl.keystore.key=Bag Attributes:\nabc\n",
        ] {
            assert_eq!(path_warnings(entry), [], "{entry}");
        }
    }

    #[test]
    fn byte_order_marks_are_no_part_of_the_first_key() {
        let text = "\u{feff}a=\u{e9}\r\n";
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let little: Vec<u8> = big.chunks(2).flat_map(|pair| [pair[1], pair[0]]).collect();
        for bytes in [text.as_bytes(), &big, &little, b"\xef\xbb\xbfa=\xe9", b"a=\xe9"] {
            assert_eq!(pairs(&decode(bytes)), pair("a", "\u{e9}"), "{bytes:x?}");
        }
        assert_eq!(pairs("\u{feff}# one\n\u{feff}a=b"), pair("a", "b"));
        assert_eq!(pairs(&write([("\u{feff}a", "b")])), pair("\u{feff}a", "b"));
    }

    #[test]
    fn damaged_files_are_decoded() {
        let corpus = [b"\xff\xfea\0=\0b\0".to_vec(), b"\xfe\xff\0a\xd8\0".to_vec()];
        crate::testing::fuzz::fuzz(500, &corpus, |bytes| {
            assert!(decode(bytes).chars().count() <= bytes.len());
        });
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn written_properties_round_trip(key in ".{1,12}", value in ".{0,20}") {
            let text = write([(key.as_str(), value.as_str())]);
            prop_assert_eq!(pairs(&text), pair(&key, &value));
        }

        #[test]
        fn no_text_is_refused(text in "[ -~\\n\\r\\t\\\\]{0,80}") {
            parse(&text);
            path_warnings(&format!("log.dir={text}"));
        }
    }
}
