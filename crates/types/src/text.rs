//! Characters that must not reach a log or a terminal as they are. `[P]`

/// Controls, separators of lines and paragraphs, and changes of direction.
pub fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
