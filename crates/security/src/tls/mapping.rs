//! `ssl.principal.mapping.rules`: from the subject of a certificate to the name of a user. `[P]`
//!
//! Rules are separated by commas. Each is `DEFAULT`, or `RULE:pattern/replacement/` with an optional
//! `L` or `U` for the case of the result. The first whose pattern matches the whole subject decides.

use ottla_types::JavaTrim as _;
use regex_lite::{Captures, Regex};

use super::TlsError;

#[derive(Debug)]
pub struct MappingRules {
    pub text: String,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: Vec<Part>, case: Case },
}

#[derive(Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Keep,
    Lower,
    Upper,
}

impl MappingRules {
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            let start = rest.trim_start_matches(|it: char| it == ',' || it <= ' ');
            if start.is_empty() {
                return Ok(Self { text: text.to_owned(), rules });
            }
            let invalid = || {
                TlsError::new(format!("{start:?} is not DEFAULT or RULE:pattern/replacement/[LU]"))
            };
            if let Some(after) = start.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                rest = after;
            } else {
                let after = start.strip_prefix("RULE:").ok_or_else(invalid)?;
                let (pattern, after) = split_at_slash(after).ok_or_else(invalid)?;
                let (replacement, after) = split_at_slash(after).ok_or_else(invalid)?;
                let (case, after) = match after.split_at_checked(1) {
                    Some(("L", after)) => (Case::Lower, after),
                    Some(("U", after)) => (Case::Upper, after),
                    _ => (Case::Keep, after),
                };
                rules.push(Rule::new(pattern, replacement, case)?);
                rest = after;
            }
            if !matches!(rest.java_trim().chars().next(), None | Some(',')) {
                return Err(invalid());
            }
        }
    }

    /// `None` if no rule applies.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject))
    }
}

impl Rule {
    fn new(pattern: &str, replacement: &str, case: Case) -> Result<Self, TlsError> {
        let compile = |text: &str| {
            Regex::new(text).map_err(|error| TlsError::new(format!("pattern {pattern:?}: {error}")))
        };
        let translated = translate(pattern);
        let (single, whole) = (compile(&translated)?, compile(&format!(r"\A(?:{translated})\z"))?);
        let parts = parse_replacement(replacement, &single).ok_or_else(|| {
            TlsError::new(format!("replacement {replacement:?} has an invalid $"))
        })?;
        Ok(Self::Replace { whole, pattern: single, replacement: parts, case })
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { whole, pattern, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let name = whole.is_match(subject).then(|| replace_all(pattern, subject, replacement))?;
        Some(match case {
            Case::Keep => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        })
    }
}

/// The text before and after the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            (_, '\\') => _ = characters.next(),
            _ => {}
        }
    }
}

/// `\<` and `\>` are characters in Java, and word boundaries here. Java's `.` matches no kind of
/// line end, unless the pattern has the flag `s`.
fn translate(pattern: &str) -> String {
    let has_flag =
        |rest: &str| rest.chars().take_while(char::is_ascii_lowercase).any(|it| it == 's');
    let dot_matches_all = pattern.split("(?").skip(1).any(has_flag);
    let mut is_in_class = false;
    let mut translated = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        is_in_class = character == '[' || (is_in_class && character != ']');
        let escaped = if character == '\\' { characters.next() } else { None };
        if character == '.' && !is_in_class && !dot_matches_all {
            translated.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]");
        } else if !matches!(escaped, Some('<' | '>')) {
            translated.push(character);
        }
        translated.extend(escaped);
    }
    translated
}

/// Java's syntax: `$1`, `${name}` and `\$`. As in Kafka, a group that does not exist stays text.
fn parse_replacement(text: &str, pattern: &Regex) -> Option<Vec<Part>> {
    let mut parts = Vec::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        parts.push(match character {
            '\\' => Part::Literal(characters.next()?),
            '$' if characters.next_if_eq(&'{').is_some() => {
                let name: String = characters.by_ref().take_while(|it| *it != '}').collect();
                Part::Group(pattern.capture_names().position(|known| known == Some(&*name))?)
            }
            '$' => {
                characters.peek().filter(|it| it.is_ascii_digit())?;
                let mut group = None;
                while let Some(digit) = characters.peek().and_then(|it| it.to_digit(10)) {
                    let longer = group.unwrap_or(0) * 10 + digit as usize;
                    if longer >= pattern.captures_len() {
                        break;
                    }
                    group = Some(longer);
                    characters.next();
                }
                group.map_or(Part::Literal('$'), Part::Group)
            }
            other => Part::Literal(other),
        });
    }
    Some(parts)
}

/// Java's `replaceAll`, which also replaces an empty match right after another match.
fn replace_all(pattern: &Regex, subject: &str, replacement: &[Part]) -> String {
    let mut result = String::new();
    let (mut copied, mut from) = (0, Some(0));
    while let Some(groups) = from.and_then(|from| pattern.captures_at(subject, from)) {
        let Some(found) = groups.get(0) else { break };
        result.push_str(&subject[copied..found.start()]);
        expand(replacement, &groups, &mut result);
        copied = found.end();
        from = if found.is_empty() {
            subject[copied..].chars().next().map(|next| copied + next.len_utf8())
        } else {
            Some(copied)
        };
    }
    result + &subject[copied..]
}

fn expand(replacement: &[Part], groups: &Captures<'_>, into: &mut String) {
    for part in replacement {
        match part {
            Part::Literal(character) => into.push(*character),
            Part::Group(index) => into.extend(groups.get(*index).map(|group| group.as_str())),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::tls::tests::seeded;

    fn map(rules: &str, subject: &str) -> Option<String> {
        MappingRules::parse(rules).unwrap().apply(subject)
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_decides() {
        let rules = "RULE:^CN=(.*?),OU=apps$/$1/L, RULE:CN=(\\w+),O=(\\w+)/$1@$2/U ,,DEFAULT";
        assert_eq!(map(rules, "CN=Zoë,OU=apps").unwrap(), "zoë");
        assert_eq!(map(rules, "CN=ann,O=acme").unwrap(), "ANN@ACME");
        assert_eq!(map(rules, "CN=ann,O=acme,C=CZ").unwrap(), "CN=ann,O=acme,C=CZ");
        assert_eq!(map("RULE:CN=ann/admin/", "CN=anne"), None);
        assert_eq!(map("", "CN=ann"), None);
    }

    #[test]
    fn blanks_and_line_ends_are_javas() {
        let rule = "RULE:CN=([^,.]*),.*/$1/";
        assert_eq!(map(rule, "CN=admin\u{a0},O=a").unwrap(), "admin\u{a0}");
        for end in ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'] {
            let subject = format!("CN=admin,O=a{end}b");
            assert_eq!(map(rule, &subject), None, "{end:?}");
            assert_eq!(map("RULE:(?s)CN=(.*),.*/$1/", &subject).unwrap(), "admin");
        }
        assert!(MappingRules::parse("\u{a0}DEFAULT").is_err());
    }

    #[test]
    fn replacements_are_javas() {
        for (rule, expected) in [
            (r"RULE:CN=(a)\/(b)/$2\/$1/", "b/a"),
            (r"RULE:CN=(a).*/$1$4\$1$12/", "a$4$1a2"),
            (r"RULE:CN=(?<user>.*)/${user}/", "a/b"),
            (r"RULE:(.*)/x$1/", "xCN=a/bx"),
            (r"RULE:CN\=(a)\<?(z)?.b/$1$2/", "a"),
        ] {
            assert_eq!(map(rule, "CN=a/b").unwrap(), expected, "{rule}");
        }
    }

    #[test]
    fn invalid_rules_are_refused() {
        for rules in [
            "default",
            "DEFAULTS",
            "RULE:a/b",
            "RULE:a/b/X",
            "RULE:a/b/LU",
            "RULE:(/b/",
            "RULE:a)(?:b/c/",
            "RULE:a/$/",
            "RULE:(?=a)a/b/",
        ] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn any_text_is_a_list_of_rules_or_an_error(
            pieces in prop::collection::vec(
                select(vec!["RULE:", "DEFAULT", "/", "/,", "\\", "$", "1", "{", "(.*)", "é?", "L"]),
                0..10,
            ),
            subject in "[é=,a]{0,6}",
        ) {
            if let Ok(rules) = MappingRules::parse(&format!("RULE:{},DEFAULT", pieces.concat())) {
                prop_assert!(rules.apply(&subject).is_some());
            }
        }
    }
}
