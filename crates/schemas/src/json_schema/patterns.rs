//! Regular expressions in JSON Schemas, within a budget. `[P]`
//!
//! Neither engine reports its work. So a pattern runs under small limits first and under larger ones if
//! it must, and each attempt is charged what its limits allow.

use fancy_regex::{Error, Expr};
use indexmap::IndexMap;

use crate::{Budget, Result, SchemaError, bail};

const MAX_PATTERN_BYTES: usize = 16 << 10;
const SCALES: [usize; 5] = [1, 4, 16, 64, 256];

pub fn check_syntax(pattern: &str) -> Result<()> {
    if pattern.len() > MAX_PATTERN_BYTES {
        let message = format!("a pattern is too long: the limit is {MAX_PATTERN_BYTES} bytes");
        return Err(SchemaError::Limit(message));
    }
    match Expr::parse_tree(&translate(pattern, true)) {
        Err(Error::ParseError(_, error)) => {
            bail!("the pattern \"{pattern:.200}\" is invalid: {error}")
        }
        _ => Ok(()),
    }
}

enum Engine {
    Linear(regex_lite::Regex),
    /// With its [`unrolled_size`].
    Backtracking(Box<fancy_regex::Regex>, usize),
}

/// Compiled patterns by text, for each scale that was tried; `None` if it does not compile at that scale.
/// Compiling costs more than checking a record, so whoever checks many keeps this.
#[derive(Default)]
pub struct Patterns(IndexMap<String, Vec<Option<Engine>>>);

impl Patterns {
    pub(super) fn is_match(
        &mut self,
        pattern: &str,
        text: &str,
        budget: &mut Budget,
    ) -> Result<bool> {
        let known = self.0.get_index_of(pattern);
        let index = known.unwrap_or_else(|| self.0.insert_full(pattern.into(), Vec::new()).0);
        let engines = &mut self.0[index];
        for (attempt, scale) in SCALES.into_iter().enumerate() {
            budget.spend_on(pattern)?;
            if attempt == engines.len() {
                budget.spend((500 + 10 * pattern.len()) * scale)?;
                engines.push(compile(pattern, scale));
            }
            let scan = (text.len() + 1).saturating_mul(4 * scale);
            match &engines[attempt] {
                Some(Engine::Linear(regex)) => {
                    return budget.spend(scan).map(|()| regex.is_match(text));
                }
                Some(Engine::Backtracking(regex, size)) => {
                    // A lookahead in a loop scans the text again for each character.
                    budget.spend(scan.saturating_mul(scale * size + 4 * text.len()))?;
                    if let Ok(is_match) = regex.is_match(text) {
                        return Ok(is_match);
                    }
                }
                None => {}
            }
        }
        Err(SchemaError::Limit(format!(
            "the pattern \"{pattern:.200}\" cannot be checked: it is too complex or has a Unicode class"
        )))
    }
}

fn compile(pattern: &str, scale: usize) -> Option<Engine> {
    let size = 4096 * scale;
    if let Ok(regex) =
        regex_lite::RegexBuilder::new(&translate(pattern, false)).size_limit(size).build()
    {
        return Some(Engine::Linear(regex));
    }
    let pattern = translate(pattern, true);
    let unrolled =
        unrolled_size(&Expr::parse_tree(&pattern).ok()?.expr).filter(|parts| *parts <= size)?;
    let mut builder = fancy_regex::RegexBuilder::new(&pattern);
    builder.delegate_size_limit(size).max_prog_size(size / 16).backtrack_limit(128 * scale);
    Some(Engine::Backtracking(builder.build().ok()?.into(), unrolled))
}

/// The parts of a pattern with its counted repetitions, which no limit on backtracking bounds.
fn unrolled_size(expr: &Expr) -> Option<usize> {
    let size =
        expr.children_iter().try_fold(1, |sum, child| unrolled_size(child)?.checked_add(sum))?;
    match expr {
        Expr::Repeat { child, lo, hi, .. } => {
            // The text bounds the repetitions of one character, but not those of an empty match.
            let is_character =
                matches!(**child, Expr::Any { .. } | Expr::Literal { .. } | Expr::Delegate { .. });
            size.checked_mul(1.max(if is_character || *hi == usize::MAX { *lo } else { *hi }))
        }
        // Neither Java nor JavaScript has these.
        Expr::SubroutineCall(_) => None,
        _ => Some(size),
    }
}

/// Replaces the escapes of Java and JavaScript that mean something else in Rust. fancy-regex would take
/// `\d` and the like for Unicode classes, so it needs them spelt out.
fn translate(pattern: &str, spells_classes: bool) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        let (escape, after) = after.split_at(after.ceil_char_boundary(1));
        rest = after;
        match escape {
            "<" | ">" => out.push_str(escape),
            "0" => {
                let digits =
                    rest.bytes().take(2).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
                out.push_str(&format!(
                    "\\x{:02x}",
                    u8::from_str_radix(&rest[..digits], 8).unwrap_or(0)
                ));
                rest = &rest[digits..];
            }
            "d" | "D" | "w" | "W" | "s" | "S" if !spells_classes => out.extend(["\\", escape]),
            "d" => out.push_str("[0-9]"),
            "D" => out.push_str("[^0-9]"),
            "w" => out.push_str("[0-9A-Za-z_]"),
            "W" => out.push_str("[^0-9A-Za-z_]"),
            "s" => out.push_str(r"[\x20\t-\r]"),
            "S" => out.push_str(r"[^\x20\t-\r]"),
            "Q" => {
                let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                out.push_str(&regex_lite::escape(quoted));
                rest = after;
            }
            "c" if rest.starts_with(|c: char| c.is_ascii_alphabetic()) => {
                out.push(char::from(rest.as_bytes()[0] % 32));
                rest = &rest[1..];
            }
            // Halves of surrogate pairs occur in no text.
            "u" if matches!(
                rest.get(..4).map(|hex| u16::from_str_radix(hex, 16)),
                Some(Ok(0xd800..0xe000))
            ) =>
            {
                out.push('\u{d7ff}');
                rest = &rest[4..];
            }
            _ => out.extend(["\\", escape]),
        }
    }
    out + rest
}
