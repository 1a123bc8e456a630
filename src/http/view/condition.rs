//! The language of the filters for fields and headers. `[P]`
//!
//! ```text
//! expression = all { ("or" | "||") all }
//! all        = condition { ("and" | "&&") condition }
//! condition  = path [ operator value ]
//! ```
//!
//! A value without quotes can have blanks, as in `title=War and Peace`: there, `and` and `or` join only
//! if a comparison follows. What looks like another query language is an error of the parser.

use std::cmp::Ordering;
use std::fmt;

use serde::de::IgnoredAny;

const MAX_CONDITIONS: usize = 16;
/// Spellings and their meanings. Longer ones first, as `<=` begins with `<`.
const OPERATORS: [(&str, &str); 7] =
    [("!=", "!="), ("<>", "!="), ("<=", "<="), (">=", ">="), ("=", "="), ("<", "<"), (">", ">")];
const OPERATOR_STARTS: [char; 4] = ['!', '<', '>', '='];
/// Phones type the curly ones.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

#[derive(Debug, PartialEq, Eq)]
pub struct Condition {
    pub path: String,
    /// Empty if the field only has to exist.
    operator: &'static str,
    value: String,
}

/// Holds if all conditions of one of its lists do.
#[derive(Debug, PartialEq, Eq)]
pub struct Expression(Vec<Vec<Condition>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Joint {
    And,
    Or,
}

impl Expression {
    pub fn parse(mut text: &str) -> Result<Self, &'static str> {
        let mut any = Vec::new();
        let mut all = Vec::new();
        for _ in 0..MAX_CONDITIONS {
            let (condition, rest) = take_condition(text.trim())?;
            all.push(condition);
            if rest.is_empty() {
                any.push(all);
                return Ok(Self(any));
            }
            let (joint, rest) = take_joint(rest).ok_or("“and” or “or” must follow the quotes")?;
            if joint == Joint::Or {
                any.push(std::mem::take(&mut all));
            }
            text = rest;
        }
        Err("There are more than 16 conditions")
    }

    /// The whole text as one condition, as in `url!=/a?b=1&c=2`.
    pub fn literal(text: &str) -> Option<Self> {
        let (path, rest) = text.split_at(text.find(OPERATOR_STARTS).unwrap_or(text.len()));
        let path = Some(path.trim()).filter(|it| !it.is_empty())?.to_owned();
        let (spelling, operator) = match rest {
            "" => ("", ""),
            _ => OPERATORS.into_iter().find(|(spelling, _)| rest.starts_with(spelling))?,
        };
        let value = rest[spelling.len()..].trim_start_matches('=').trim().to_owned();
        Some(Self(vec![vec![Condition { path, operator, value }]]))
    }

    /// With any other operator, a text that was meant otherwise can match many records.
    pub fn is_equality(&self) -> bool {
        self.conditions().all(|it| it.operator == "=")
    }

    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.0.iter().flatten()
    }

    pub fn holds(&self, is_met: &dyn Fn(&Condition) -> bool) -> bool {
        self.0.iter().any(|all| all.iter().all(is_met))
    }
}

/// Shows where each value begins and ends.
impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one = |Condition { path, operator, value }: &Condition| match *operator {
            "" => path.clone(),
            _ => format!("{path} {operator} {}", serde_json::Value::from(value.as_str())),
        };
        let any = self.0.iter().map(|all| Vec::from_iter(all.iter().map(one)).join(" and "));
        f.write_str(&Vec::from_iter(any).join(" or "))
    }
}

fn take_joint(text: &str) -> Option<(Joint, &str)> {
    let trimmed = text.trim_start();
    let joints = [("&&", Joint::And), ("||", Joint::Or), ("and", Joint::And), ("or", Joint::Or)];
    joints.into_iter().find_map(|(word, joint)| {
        let (start, rest) = trimmed.split_at_checked(word.len())?;
        let is_apart = trimmed.len() < text.len() && rest.starts_with(char::is_whitespace);
        let is_symbol = word.starts_with(['&', '|']);
        (start.eq_ignore_ascii_case(word) && (is_apart || is_symbol)).then_some((joint, rest))
    })
}

/// Where the first joint begins; the end if there is none.
fn joint_position(text: &str) -> usize {
    // Only the first of several blanks is tried, or they would take quadratic time.
    let positions = text.char_indices().map(|(at, _)| at);
    let mut positions = positions.filter(|at| !text[..*at].ends_with(char::is_whitespace));
    positions.find(|at| take_joint(&text[*at..]).is_some()).unwrap_or(text.len())
}

/// The text within the quotes at the start, and what follows them.
pub fn take_quoted(text: &str) -> Option<(String, &str)> {
    let (open, close) = QUOTES.into_iter().find(|(open, _)| text.starts_with(*open))?;
    let mut json = serde_json::Deserializer::from_str(text).into_iter::<String>();
    if let Some(Ok(value)) = json.next() {
        return Some((value, &text[json.byte_offset()..]));
    }
    let (value, rest) = text[open.len_utf8()..].split_once(close)?;
    Some((value.to_owned(), rest))
}

fn take_condition(text: &str) -> Result<(Condition, &str), &'static str> {
    let after_name = take_quoted(text).map_or(text, |(_, rest)| rest);
    let end =
        after_name.find(OPERATOR_STARTS).unwrap_or(usize::MAX).min(joint_position(after_name));
    let (path, rest) = text.split_at(text.len() - after_name.len() + end);
    let path = path.trim().to_owned();
    if path.is_empty() {
        return Err("The name of a field is missing");
    } else if path.starts_with('(') {
        return Err("Parentheses are not supported; “and” binds more tightly than “or”");
    } else if !rest.starts_with(OPERATOR_STARTS) {
        return Ok((Condition { path, operator: "", value: String::new() }, rest));
    }
    let is_foreign = path.ends_with(['~', '^', '*'])
        || rest.starts_with("=~")
        || rest.starts_with("=>")
        || rest.strip_prefix("=<").is_some_and(|it| !it.contains('>'));
    let known = OPERATORS.into_iter().find(|(spelling, _)| rest.starts_with(spelling));
    let (spelling, operator) =
        known.filter(|_| !is_foreign).ok_or("The operators are =, !=, <, <=, > and >=")?;
    let (value, rest) = take_value(rest[spelling.len()..].trim_start_matches('='))?;
    Ok((Condition { path, operator, value }, rest))
}

fn take_value(text: &str) -> Result<(String, &str), &'static str> {
    if let Some(quoted) = take_quoted(text.trim_start()) {
        return Ok(quoted);
    } else if QUOTES.iter().any(|(open, _)| text.trim_start().starts_with(*open)) {
        return Err("A closing quote is missing");
    }
    let compares = |text: &str| text.contains(['<', '>', '=']);
    let (value, rest) = text.split_at(joint_position(text));
    let (value, rest) = match compares(rest) || rest.contains("&&") || rest.contains("||") {
        true if rest.trim_start().starts_with(['&', '|']) => (value.trim(), rest),
        true if joint_follows_word(rest) => return Err("Put a value with “and” or “or” in quotes"),
        true => (value.trim(), rest),
        false => (text.trim(), ""),
    };
    if value.split_once([' ', ',', ';', '&', '|']).is_some_and(|(_, after)| compares(after)) {
        return Err("Join conditions with “and” or “or”, or put the value in quotes");
    } else if serde_json::from_str::<Vec<IgnoredAny>>(value).is_ok_and(|list| !list.is_empty()) {
        return Err("Compare the elements of a list, as in tags=a and tags=b");
    }
    Ok((value.to_owned(), rest))
}

/// As after `War` in `title=War and Peace or year=1869`, where `Peace` could also be a field.
fn joint_follows_word(rest: &str) -> bool {
    take_joint(rest)
        .is_some_and(|(_, next)| !next[..joint_position(next)].contains(OPERATOR_STARTS))
}

/// Exact for integers of up to 38 digits.
fn compare_numbers(a: &str, b: &str) -> Option<Ordering> {
    match (a.parse::<i128>(), b.parse::<i128>()) {
        (Ok(a), Ok(b)) => Some(a.cmp(&b)),
        _ => a.parse::<f64>().ok()?.partial_cmp(&b.parse().ok()?),
    }
}

impl Condition {
    pub fn accepts_json(&self, found: &str) -> bool {
        match serde_json::from_str::<String>(found) {
            Ok(text) => self.accepts_text(&text),
            // Python writes `True`.
            Err(_) if found == self.value || found == self.value.to_ascii_lowercase() => {
                self.accepts(Some(Ordering::Equal))
            }
            Err(_) => self.accepts(compare_numbers(found, &self.value)),
        }
    }

    pub fn accepts_text(&self, text: &str) -> bool {
        // Headers have numbers as text, and so has Protobuf's JSON its long integers.
        let as_number =
            compare_numbers(text, &self.value).filter(|_| self.operator.contains(['<', '>']));
        self.accepts(as_number.or_else(|| Some(text.cmp(&self.value))))
    }

    fn accepts(&self, order: Option<Ordering>) -> bool {
        match (self.operator, order) {
            ("", _) => true,
            ("!=", _) => order != Some(Ordering::Equal),
            (operator, Some(Ordering::Less)) => operator.starts_with('<'),
            (operator, Some(Ordering::Equal)) => operator.ends_with('='),
            (operator, Some(Ordering::Greater)) => operator.starts_with('>'),
            (_, None) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::random::Random;
    use crate::testing::fuzz::{each_seed, fuzz};

    fn pick<T: Copy>(random: &Random, all: &[T]) -> T {
        all[random.below(all.len() as u64) as usize]
    }

    /// Appends one of its spellings to `text`.
    fn condition(random: &Random, text: &mut String) -> Condition {
        let path = pick(random, &["a", "$.order.id", "items[0].sku", "first name", "'a=b'", "ø"]);
        let (spelling, operator) = pick(random, &OPERATORS);
        let word = pick(random, &["Oslo", "-1.5", "New York", "order", "android", "Zoë"]);
        let tricky = format!("{word}{}", pick(random, &[" or b=1", " && ", ", c<2", ")", " "]));
        let (open, close) = pick(random, &QUOTES);
        let (value, written) = match random.below(3) {
            0 => (word.to_owned(), word.to_owned()),
            1 => (tricky.clone(), format!("{open}{tricky}{close}")),
            _ => (format!("\"\\{tricky}"), format!(r#""\"\\{tricky}""#)),
        };
        let blank = || pick(random, &["", " ", "  "]);
        text.extend([path, blank(), spelling, blank(), &written]);
        Condition { path: path.into(), operator, value }
    }

    #[test]
    fn each_spelling_of_an_expression_is_read_as_it() {
        each_seed(2000, |seed| {
            let random = Random::from_seed(seed);
            let mut text = String::new();
            let mut any = vec![vec![condition(&random, &mut text)]];
            for _ in 0..random.below(5) {
                if random.below(2) == 0 {
                    text += pick(&random, &[" and ", "  AND ", "&&", " && "]);
                } else {
                    text += pick(&random, &[" or ", " Or  ", "||", " || "]);
                    any.push(Vec::new());
                }
                any.last_mut().unwrap().push(condition(&random, &mut text));
            }
            let expected = Expression(any);
            for text in [text, expected.to_string()] {
                assert_eq!(Expression::parse(&text).as_ref(), Ok(&expected), "{text}");
            }
        });
    }

    #[test]
    fn other_languages_are_refused() {
        let texts = [
            "",
            "=1",
            "a!b",
            "(a=1 or b=2)",
            "a=1, b=2",
            "a=1 b>2",
            "a=~x",
            "a~=x",
            "a=>1",
            "a=<1",
            "a='x' y",
            "a=x and y or b=1",
            "a=“x” &&",
        ];
        for text in texts {
            assert!(Expression::parse(text).is_err(), "{text}");
        }
        assert!(Expression::parse(&["a"; MAX_CONDITIONS + 1].join(" or ")).is_err());
        fuzz(2000, &texts.map(|text| text.as_bytes().to_vec()), |bytes| {
            let parsed = Expression::parse(&String::from_utf8_lossy(bytes));
            assert!(parsed.iter().flat_map(Expression::conditions).all(|it| !it.path.is_empty()));
        });
    }
}
