//! Text of clients in log lines. `[P]`

use std::fmt;

/// Kafka's clients cut their reasons for joining and leaving at this length, too.
const MAX_CHARS: usize = 255;

/// Displays a text in quotes, on one line, and cut off after `MAX_CHARS` characters.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.char_indices().nth(MAX_CHARS) {
            Some((end, _)) => write!(f, "{:?}...", self.0.split_at(end).0),
            None => write!(f, "{:?}", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_and_bounded() {
        assert_eq!(Quoted("a\r\n\"\u{1b}\u{2028}").to_string(), r#""a\r\n\"\u{1b}\u{2028}""#);
        assert_eq!(Quoted(&"é".repeat(1000)).to_string(), format!("\"{}\"...", "é".repeat(255)));
    }
}
