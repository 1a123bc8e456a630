//! The language of the filters for fields and headers. `[P]`
//!
//! ```text
//! expression = all { or all }
//! all        = condition { and condition }
//! condition  = path [ operator value ]
//! operator   = "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">="
//! path       = [ "." ] [ name ] { "." name | "[" [ digits | "*" | quoted ] "]" }
//! name       = quoted | letters, digits and _ - $ @ # / :
//! value      = quoted | word { word }
//! word       = text without blanks and = < > ( ) [ ] { } , ; & | * ~ ! "
//! and        = "&&" | "and" between blanks, in any case
//! or         = "||" | "or" between blanks, in any case
//! ```
//!
//! A text has one reading, or it is a syntax error. These forms are errors too, because people write
//! them with another meaning in mind:
//!
//! - `and`, `or` or `not` as a path, and `and` or `or` as a word of a value;
//! - `error=not null`, which is a text, but is meant as `error!=null`;
//! - `city:Oslo`, a path with a colon and no operator;
//! - `total>10k`, a bound that begins like a number or a time but is neither;
//! - `paid>true`, a bound that has no order;
//! - `title=War and Peace`, a text without quotes that a word joins to a mere path.

use std::fmt;

use super::comparison::{Comparison, Operand};

/// An expression has at most this many conditions.
pub const MAX_CONDITIONS: usize = 16;
/// Each spelling of an operator, with its meaning.
const OPERATORS: [(&str, &str); 8] = [
    ("=", "="),
    ("==", "="),
    ("!=", "!="),
    ("<>", "!="),
    ("<", "<"),
    ("<=", "<="),
    (">", ">"),
    (">=", ">="),
];
/// Operators consist of these characters, including those of other languages, such as `=~`.
const OPERATOR_CHARACTERS: &str = "=<>!~^*";
const CHARACTERS_THAT_NEED_QUOTES: &str = "=<>()[]{},;&|*~!\"";
const KEYWORDS: [&str; 3] = ["and", "or", "not"];
/// Phones type the curly ones.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// A `Condition` tests one field or header.
#[derive(Debug, PartialEq)]
pub struct Condition {
    /// This is the path as it was written.
    pub path: String,
    /// This is `None` if the field only has to exist.
    pub comparison: Option<Comparison>,
}

/// An `Expression` holds if all conditions of one of its lists do.
#[derive(Debug, PartialEq)]
pub struct Expression(Vec<Vec<Condition>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Joint {
    And,
    Or,
}

impl Expression {
    /// Parses a filter. The error is a sentence for the user, without its full stop.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut any = Vec::new();
        let mut all = Vec::<Condition>::new();
        let mut rest = text.trim();
        let mut joining_word = None;
        let mut previous_text: Option<String> = None;
        for _ in 0..MAX_CONDITIONS {
            let (condition, after) = take_condition(rest.trim_start())?;
            if let (Some(text), Some(word), None) =
                (&previous_text, joining_word, &condition.comparison)
            {
                let name = &condition.path;
                return Err(format!(
                    "It is unclear where the value ends. Write \"{text} {word} {name}\" for one \
                     value, or \"{text}\" {word} {name} for two conditions"
                ));
            }
            previous_text = condition.comparison.as_ref().and_then(|it| it.operand.bare_text());
            all.push(condition);
            if after.is_empty() {
                any.push(all);
                return Ok(Self(any));
            }
            let (joint, spelling, after) = take_joint(after).ok_or_else(|| {
                format!(
                    "“{:.40}” cannot follow here. Join conditions with “and” or “or”, and put quotes \
                     around a name or value that has special characters",
                    after.trim_start()
                )
            })?;
            if joint == Joint::Or {
                any.push(std::mem::take(&mut all));
            }
            joining_word = Some(spelling).filter(|it| is_keyword(it));
            rest = after;
        }
        Err(format!("There are more than {MAX_CONDITIONS} conditions"))
    }

    /// Returns all conditions, in the order in which they were written.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.0.iter().flatten()
    }

    /// Returns true if the expression holds. `is_met` gets only the conditions that matter, each with its
    /// index in [`Self::conditions`].
    pub fn holds(&self, is_met: &mut dyn FnMut(usize, &Condition) -> bool) -> bool {
        let mut end = 0;
        self.0.iter().any(|all| {
            end += all.len();
            (end - all.len()..).zip(all).all(|(index, condition)| is_met(index, condition))
        })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.comparison {
            Some(Comparison { operator, operand }) => {
                write!(f, "{} {operator} {operand}", self.path)
            }
            None => f.write_str(&self.path),
        }
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |all: &Vec<Condition>| {
            Vec::from_iter(all.iter().map(|it| it.to_string())).join(" and ")
        };
        f.write_str(&Vec::from_iter(self.0.iter().map(joined)).join(" or "))
    }
}

fn is_keyword(word: &str) -> bool {
    KEYWORDS.iter().any(|it| it.eq_ignore_ascii_case(word))
}

/// Splits a text after the characters at its start that `belongs` accepts.
fn take_while(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|it| !belongs(it)).unwrap_or(text.len()))
}

/// Returns the joint at the start, its spelling, and what follows it.
fn take_joint(text: &str) -> Option<(Joint, &str, &str)> {
    let trimmed = text.trim_start();
    let joints = [("&&", Joint::And), ("||", Joint::Or), ("and", Joint::And), ("or", Joint::Or)];
    joints.into_iter().find_map(|(word, joint)| {
        let (start, rest) = trimmed.split_at_checked(word.len())?;
        let is_apart =
            trimmed.len() < text.len() && rest.chars().next().is_none_or(char::is_whitespace);
        let is_joint = start.eq_ignore_ascii_case(word) && (is_apart || !is_keyword(word));
        is_joint.then_some((joint, start, rest))
    })
}

fn starts_with_quote(text: &str) -> bool {
    QUOTES.iter().any(|(open, _)| text.starts_with(*open))
}

/// Returns the text within the quotes at the start, and what follows them. Only `"` has escapes, which
/// are those of JSON.
pub fn take_quoted(text: &str) -> Option<(String, &str)> {
    let (open, close) = QUOTES.into_iter().find(|(open, _)| text.starts_with(*open))?;
    if open == '"' {
        let mut json = serde_json::Deserializer::from_str(text).into_iter::<String>();
        return Some((json.next()?.ok()?, &text[json.byte_offset()..]));
    }
    let (value, rest) = text[open.len_utf8()..].split_once(close)?;
    Some((value.to_owned(), rest))
}

fn require_quoted(text: &str) -> Result<(String, &str), &'static str> {
    take_quoted(text).ok_or("A closing quote is missing, or a backslash begins no escape of JSON")
}

fn take_condition(text: &str) -> Result<(Condition, &str), String> {
    let after_path = skip_path(text)?;
    let path = text[..text.len() - after_path.len()].to_owned();
    if is_keyword(&path) {
        return Err(format!("“{path}” cannot begin a condition. To negate a comparison, use !="));
    }
    let (spelling, rest) =
        take_while(after_path.trim_start(), |it| OPERATOR_CHARACTERS.contains(it));
    if spelling.is_empty() {
        if path.contains(':') && !path.contains(|it| QUOTES.iter().any(|(open, _)| *open == it)) {
            return Err(format!("“{path}” has no operator. If it is a name, put it in quotes"));
        }
        return Ok((Condition { path, comparison: None }, after_path));
    }
    let Some((_, operator)) = OPERATORS.into_iter().find(|(known, _)| *known == spelling) else {
        return Err(format!("“{spelling:.9}” is no operator. Use =, !=, <, <=, > or >="));
    };
    let (operand, rest) = take_operand(rest)?;
    let comparison = Comparison { operator, operand };
    if comparison.orders_a_constant() {
        return Err(format!("{} can only follow = or !=", comparison.operand));
    }
    if comparison.is_ordering()
        && let Some(text) = comparison.operand.bare_text()
        && text.trim_start_matches(['-', '+', '.']).starts_with(|it: char| it.is_ascii_digit())
    {
        return Err(format!(
            "“{text}” is neither a number nor a time such as 2026-01-31T12:00Z. To compare it as \
             text, put it in quotes"
        ));
    }
    Ok((Condition { path, comparison: Some(comparison) }, rest))
}

/// Returns what follows the name at the start, which is all of `text` if it has none.
fn skip_name(text: &str) -> Result<&str, &'static str> {
    if starts_with_quote(text) {
        return Ok(require_quoted(text)?.1);
    }
    Ok(take_while(text, |it| it.is_alphanumeric() || "_-$@#/:".contains(it)).1)
}

/// Returns what follows the path at the start.
fn skip_path(text: &str) -> Result<&str, &'static str> {
    if text.starts_with('(') {
        return Err("Parentheses are not supported; “and” binds more tightly than “or”");
    }
    if text.starts_with("..") {
        return Err("The name of a field is missing");
    }
    let mut rest = skip_name(text.trim_prefix('.'))?;
    loop {
        if let Some(inner) = rest.strip_prefix('[') {
            let after = match inner.strip_prefix('*') {
                Some(after) => after,
                None if starts_with_quote(inner) => require_quoted(inner)?.1,
                None => take_while(inner, |it| it.is_ascii_digit()).1,
            };
            rest =
                after.strip_prefix(']').ok_or("Brackets take an index, * or a name in quotes")?;
        } else if let Some(name) = rest.strip_prefix('.') {
            rest = skip_name(name)?;
            if rest.len() == name.len() {
                return Err("A name must follow each dot");
            }
        } else if rest.len() == text.len() {
            return Err("The name of a field is missing");
        } else {
            return Ok(rest);
        }
    }
}

fn take_operand(text: &str) -> Result<(Operand, &str), String> {
    if starts_with_quote(text.trim_start()) {
        let (value, rest) = require_quoted(text.trim_start())?;
        return Ok((Operand::new(value, true), rest));
    }
    let mut rest = text;
    while take_joint(rest).is_none() && !starts_with_quote(rest.trim_start()) {
        let (word, after) = take_while(rest.trim_start(), |it| {
            !it.is_whitespace() && !CHARACTERS_THAT_NEED_QUOTES.contains(it)
        });
        if is_keyword(word) && !word.eq_ignore_ascii_case("not") {
            return Err(format!("A value with the word “{word}” needs quotes"));
        } else if word.is_empty() {
            break;
        }
        rest = after;
    }
    match text[..text.len() - rest.len()].trim_start() {
        "" => Err("A value is missing, or needs quotes. Write \"\" for an empty text".into()),
        value
            if ["not null", "not true", "not false", "is null", "is not null"]
                .contains(&&*value.to_lowercase()) =>
        {
            Err(format!(
                "To negate a comparison, use !=, as in state!=null. For the text “{value}”, add quotes"
            ))
        }
        value => Ok((Operand::new(value.to_owned(), false), rest)),
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;

    fn pick<T: Copy>(random: &Random, all: &[T]) -> T {
        all[random.below(all.len() as u64) as usize]
    }

    /// Draws a condition, and appends one of its spellings to `text`.
    fn condition(random: &Random, may_be_bare: bool, text: &mut String) -> Condition {
        let paths = ["a", "$.order.id", "items[0].sku", ".x[*]['y z']", "'a=b'", "ø", "order"];
        let path = pick(random, &paths).to_owned();
        *text += &path;
        if may_be_bare && random.below(4) == 0 {
            return Condition { path, comparison: None };
        }
        let (spelling, operator) = pick(random, &OPERATORS);
        let words =
            ["Oslo", "-1.5", "not found", "order", "android", "O'Neil", "2026-01-31 12:00Z"];
        let word = pick(random, &words);
        let tricky = format!("Zoë{}", pick(random, &[" or b=1", " && ", ", c<2", ")", " "]));
        let (open, close) = pick(random, &QUOTES);
        let (value, written) = match random.below(3) {
            0 => (word.to_owned(), word.to_owned()),
            1 => (tricky.clone(), format!("{open}{tricky}{close}")),
            _ => (format!("\"\\{tricky}"), format!(r#""\"\\{tricky}""#)),
        };
        let blank = || pick(random, &["", " ", "  "]);
        text.extend([blank(), spelling, blank(), &written]);
        let is_quoted = value != written;
        let operand = Operand::new(value, is_quoted);
        Condition { path, comparison: Some(Comparison { operator, operand }) }
    }

    fn expression(random: &Random) -> (Expression, String) {
        let mut text = String::new();
        let mut any = vec![vec![condition(random, true, &mut text)]];
        for _ in 0..random.below(5) {
            let last = any.last().unwrap().last().unwrap().comparison.as_ref();
            let may_be_bare = last.is_none_or(|it| it.operand.bare_text().is_none());
            if random.below(2) == 0 {
                text += pick(random, &[" and ", "  AND ", "&&", " && "]);
            } else {
                text += pick(random, &[" or ", " Or  ", "||", " || "]);
                any.push(Vec::new());
            }
            any.last_mut().unwrap().push(condition(random, may_be_bare, &mut text));
        }
        (Expression(any), text)
    }

    fn assert_reads_as_shown(expression: &Expression) {
        let shown = expression.to_string();
        assert_eq!(Expression::parse(&shown).map(|it| it.to_string()), Ok(shown));
    }

    #[test]
    fn each_spelling_of_an_expression_is_read_as_it() {
        each_seed(2000, |seed| {
            let (expected, text) = expression(&Random::from_seed(seed));
            assert_eq!(Expression::parse(&text).as_ref(), Ok(&expected), "{text}");
            assert_reads_as_shown(&expected);
        });
    }

    #[test]
    fn a_malformed_condition_is_an_error_wherever_it_stands() {
        let malformed = "total>|total=|total=>100|total=<1|a===1|a=~x|a~x|a!b|!a|not x|not x=1|\
            a=not null|=1|(a=1)|a in (1)|a is null|first name=x|city:Oslo|a=1,b=2|a=1 b=2|a=1;b|\
            a=/x?b=1&c=2|a=x*|a=[1]|a='x' y|a=x 'y'|a=OR|a=1 and|or a=1|a.|$..a|..a|a[|a[-1]|a.*.b|\
            a>10k|a<null|a>2026-13-01|a=War and Peace|a!=x or b|a=\"\\q\"";
        each_seed(50, |seed| {
            let (_, valid) = expression(&Random::from_seed(seed));
            for bad in malformed.split('|') {
                for text in [bad.into(), format!("{valid} and {bad}"), format!("{bad} or {valid}")]
                {
                    assert!(Expression::parse(&text).is_err(), "{text}");
                }
            }
        });
        for text in ["", " ", "a='x", "a=1 &&", &["a"; 17].join(" or ")] {
            assert!(Expression::parse(text).is_err(), "{text}");
        }
        assert!(Expression::parse(&["a"; 16].join(" or ")).is_ok());
        fuzz(700, &[malformed.into()], |bytes| {
            for parsed in String::from_utf8_lossy(bytes).split('|').flat_map(Expression::parse) {
                assert_reads_as_shown(&parsed);
            }
        });
    }
}
