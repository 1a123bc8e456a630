//! Patterns for topic names, with the syntax of Kafka's tools, which is Java's. `[P]`

use fancy_regex::{BytesMode, Regex, RegexBuilder};

/// A regular expression that must match a whole name.
#[derive(Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Commas separate alternatives; spaces and quotes around the expression are removed.
    pub fn new(text: &str) -> Result<Self, String> {
        let text = text.replace(' ', "");
        let text = text.trim().trim_matches(['"', '\'']);
        let compile = |text: &str| RegexBuilder::new(text).bytes_mode(BytesMode::Ascii).build();
        let translated = translated(text);
        // The first refuses `a)(b`, which the group around it would make valid.
        let whole = compile(&translated).and_then(|_| compile(&format!("^(?:{translated})$")));
        whole.map(Self).map_err(|_| format!("{text} is an invalid regex."))
    }

    /// True if the whole name matches. It does not if that takes a million steps to find out.
    pub fn is_match(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes()).unwrap_or(false)
    }
}

/// Replaces commas outside of `{1,2}`, and what only Java has: `\Q…\E` and `\p{Alpha}`.
fn translated(mut rest: &str) -> String {
    let (mut text, mut is_in_braces) = (String::new(), false);
    while let Some(c) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix("\\Q") {
            let (quoted, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            text.extend(quoted.bytes().map(|byte| format!("\\x{byte:02x}")));
            rest = after;
        } else if let Some((class, after)) = posix_class(rest) {
            text.push_str(&class);
            rest = after;
        } else {
            let mut chars = rest.chars().skip(1);
            let escaped = chars.next().filter(|_| c == '\\');
            is_in_braces = c == '{' || is_in_braces && c != '}';
            text.push(if c == ',' && !is_in_braces { '|' } else { c });
            text.extend(escaped);
            let len = c.len_utf8() + escaped.map_or(0, char::len_utf8);
            rest = rest.get(len..).unwrap_or_default();
        }
    }
    text
}

/// The class that the text begins with, and the rest. Topic names are ASCII, so Unicode's letters
/// and numbers are those of ASCII.
fn posix_class(text: &str) -> Option<(String, &str)> {
    let negation = if text.starts_with("\\P") { "^" } else { "" };
    let inner = text.strip_prefix("\\p{").or_else(|| text.strip_prefix("\\P{"))?;
    let (name, rest) = inner.split_once('}')?;
    let name = match name.trim_start_matches("Is") {
        "L" | "Alphabetic" => "alpha".to_owned(),
        "Ll" | "Lowercase" => "lower".to_owned(),
        "Lu" | "Uppercase" => "upper".to_owned(),
        "N" | "Nd" => "digit".to_owned(),
        name @ ("Lower" | "Upper" | "ASCII" | "Alpha" | "Digit" | "Alnum" | "Punct" | "Graph"
        | "Print" | "Blank" | "Cntrl" | "XDigit" | "Space") => name.to_lowercase(),
        _ => return None,
    };
    Some((format!("[{negation}[:{name}:]]"), rest))
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    #[test]
    fn names_match_as_a_whole() {
        let pattern = Pattern::new("'orders, state.*'").unwrap();
        assert!(pattern.is_match("orders") && pattern.is_match("state-1"));
        assert!(!pattern.is_match("orders2") && !pattern.is_match("my-state"));
        assert!(Pattern::new("(").is_err() && Pattern::new("a)(b").is_err());
    }

    #[test]
    fn the_syntax_is_javas() {
        for (pattern, matching, other) in [
            ("(?!__).*", "orders", "__consumer_offsets"),
            ("(?=.*v2).*", "orders-v2", "orders"),
            (".*(?<!-dlq)", "orders", "orders-dlq"),
            (r"\Qa.b\E.*", "a.b-1", "a_b-1"),
            (r"x\Q.", "x.", "xy"),
            (r"t\d{1,2}", "t12", "t123"),
            (r"(?i)ORDERS\.\w++", "orders.eu", "orders."),
            (r"\p{Lower}+[\p{Digit}_]\P{Alpha}", "ab_1", "ab_c"),
            (r"[a-z&&[^b]]+", "ac", "ab"),
            (r"(\w)\1", "aa", "ab"),
        ] {
            let compiled = Pattern::new(pattern).unwrap();
            assert!(compiled.is_match(matching) && !compiled.is_match(other), "{pattern}");
        }
    }

    #[test]
    fn any_text_is_a_pattern_or_an_error() {
        fuzz(200, &[br"(?!a)\Qb.\E{1,2}\p{Lower},[c-d]\\".to_vec()], |bytes| {
            let _ = Pattern::new(&String::from_utf8_lossy(bytes)).map(|it| it.is_match("b.c"));
        });
    }
}
