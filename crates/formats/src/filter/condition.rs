//! The language of the filters for fields and headers. `[P]`
//!
//! ```text
//! expression = all { or all }
//! all        = condition { and condition }
//! condition  = path [ operator value ]
//! operator   = "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">="
//! path       = [ quoted ] text up to an operator, and, or
//! value      = quoted | text up to and, or
//! and        = "&&" | "and" between blanks, in any case
//! or         = "||" | "or" between blanks, in any case
//! ```
//!
//! A condition ends at the same place whatever follows it, so the order of conditions does not matter.
//! `readings.rs` deals with values that lack the quotes which they need.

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

/// Why a text may have been meant otherwise than the grammar reads it.
pub struct Doubt {
    pub text: String,
    /// Records can match that were not meant.
    pub matches_too_many: bool,
}

#[derive(Default)]
pub struct Parser {
    /// Departs from the grammar: after `=`, a value goes on until a comparison follows.
    pub takes_long_values: bool,
    pub doubts: Vec<Doubt>,
}

impl Parser {
    pub fn parse(&mut self, mut text: &str) -> Result<Expression, &'static str> {
        let mut any = Vec::new();
        let mut all = Vec::new();
        for _ in 0..MAX_CONDITIONS {
            let (path, operator, rest) = take_path_and_operator(text.trim())?;
            let (value, rest) = match operator {
                "" => (String::new(), rest),
                _ => self.take_value(&path, operator, rest)?,
            };
            all.push(Condition { path, operator, value });
            if rest.is_empty() {
                any.push(all);
                return Ok(Expression(any));
            }
            let (joint, rest) = take_joint(rest).ok_or("“and” or “or” must follow the quotes")?;
            if joint == Joint::Or {
                any.push(std::mem::take(&mut all));
            }
            text = rest;
        }
        Err("There are more than 16 conditions")
    }

    fn take_value<'t>(
        &mut self,
        path: &str,
        operator: &str,
        text: &'t str,
    ) -> Result<(String, &'t str), &'static str> {
        if let Some(quoted) = take_quoted(text.trim_start()) {
            return Ok(quoted);
        }
        let (value, rest) = text.split_at(joint_position(text));
        let value = value.trim();
        if let Some(advice) = advice_for(value) {
            let text = format!("“{path}{operator}{value}” was taken as one condition. {advice}.");
            self.doubts.push(Doubt { text, matches_too_many: operator != "=" });
        } else if operator != "=" && [",", ";", " & ", " | "].iter().any(|it| value.contains(it)) {
            // Names such as `Smith, John` are too common to be refused.
            let text =
                format!("“{value}” was taken as one value. Only “and” and “or” join conditions.");
            self.doubts.push(Doubt { text, matches_too_many: false });
        }
        let (names, has_or) = names_at_start(rest);
        let is_bound = operator.contains(['<', '>']) && value.parse::<f64>().is_ok();
        if names.is_empty() || is_bound {
            return Ok((value.to_owned(), rest));
        }
        let long = format!("{value}{names}").trim_start().to_owned();
        let taken = if operator == "=" { "both ways" } else { "the first way" };
        let text = format!(
            "“{path}{operator}{long}” can mean {path}{operator}{}{names}, or {path}{operator}{}. \
             It is read {taken}. Add the quotes to choose.",
            serde_json::Value::from(value),
            serde_json::Value::from(long.as_str()),
        );
        // After `and`, a record matches only if it has such a field, or that whole value.
        self.doubts.push(Doubt { text, matches_too_many: has_or });
        Ok(match self.takes_long_values && operator == "=" {
            true => (long, &rest[names.len()..]),
            false => (value.to_owned(), rest),
        })
    }
}

impl Expression {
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
    // Of two in a row the first is text, as in `state = OR and paid`.
    let joins = |at: &usize| take_joint(&text[*at..]).is_some_and(|it| take_joint(it.1).is_none());
    positions.find(joins).unwrap_or(text.len())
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

fn take_path_and_operator(text: &str) -> Result<(String, &'static str, &str), &'static str> {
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
        return Ok((path, "", rest));
    }
    let is_foreign = path.ends_with(['~', '^', '*'])
        || rest.starts_with("=~")
        || rest.starts_with("=>")
        || rest.strip_prefix("=<").is_some_and(|it| !it.contains('>'));
    let known = OPERATORS.into_iter().find(|(spelling, _)| rest.starts_with(spelling));
    let (spelling, operator) =
        known.filter(|_| !is_foreign).ok_or("The operators are =, !=, <, <=, > and >=")?;
    Ok((path, operator, rest[spelling.len()..].trim_start_matches('=')))
}

fn compares(text: &str) -> bool {
    text.contains(['<', '>', '='])
}

/// For a value without quotes that looks like a slip, or like another query language.
fn advice_for(value: &str) -> Option<&'static str> {
    let last_word = value.rsplit_once(char::is_whitespace).unwrap_or_default().1;
    if QUOTES.iter().any(|(open, _)| value.starts_with(*open)) {
        Some("A closing quote is missing")
    } else if value.split_once([' ', ',', ';', '&', '|']).is_some_and(|it| compares(it.1)) {
        Some("Join conditions with “and” or “or”, or put the value in quotes")
    } else if ["and", "or"].iter().any(|it| it.eq_ignore_ascii_case(last_word))
        || value.contains("&&")
        || value.contains("||")
    {
        Some("Add a condition, or put the value in quotes")
    } else if serde_json::from_str::<Vec<IgnoredAny>>(value).is_ok_and(|list| !list.is_empty()) {
        Some("Compare the elements of a list, as in tags=a and tags=b")
    } else {
        None
    }
}

/// The conditions that could also be prose, as ` and Peace` after `title=War`, and whether `or` joins one.
fn names_at_start(text: &str) -> (&str, bool) {
    let mut rest = text;
    let mut has_or = false;
    while !rest.trim_start().starts_with(['&', '|'])
        && let Some((joint, next)) = take_joint(rest)
        && let (name, after) = next.split_at(joint_position(next))
        && !compares(name)
    {
        has_or |= joint == Joint::Or;
        rest = after;
    }
    (&text[..text.len() - rest.len()], has_or)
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
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::each_seed;

    use super::*;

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
                assert_eq!(Parser::default().parse(&text).as_ref(), Ok(&expected), "{text}");
            }
        });
    }
}
