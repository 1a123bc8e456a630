//! Reads the syntax of RE2. `[P]`

use ottla_types::SortedSet;
use regex_syntax::hir::{Class, ClassUnicode, Hir, Look, Repetition};

use super::{MAX_DEPTH, MAX_SIZE, PatternError, classes};

/// Maximum number in a counted repetition.
const MAX_COUNT: u32 = 1000;
/// The last character that has another case.
const LAST_CASED: u32 = 0x1e943;

type Result<T> = std::result::Result<T, PatternError>;

pub fn parse(text: &str) -> Result<Hir> {
    let mut parser =
        Parser { rest: text, flags: Flags::default(), names: SortedSet::new(), work: 0 };
    let whole = parser.alternatives(0)?;
    if parser.rest.is_empty() { Ok(whole.hir) } else { Err(PatternError::UnexpectedParenthesis) }
}

/// A part of a pattern, measured for the limits.
struct Node {
    hir: Hir,
    size: usize,
    depth: usize,
}

impl Node {
    fn new(hir: Hir, size: usize, depth: usize) -> Result<Self> {
        if size > MAX_SIZE {
            Err(PatternError::TooLarge)
        } else if depth > MAX_DEPTH {
            Err(PatternError::TooDeep)
        } else {
            Ok(Self { hir, size, depth })
        }
    }

    fn look(look: Look) -> Self {
        Self { hir: Hir::look(look), size: 1, depth: 0 }
    }

    fn class(class: ClassUnicode) -> Self {
        Self { size: class.ranges().len().max(1), hir: Hir::class(Class::Unicode(class)), depth: 0 }
    }

    fn join(nodes: Vec<Self>, join: fn(Vec<Hir>) -> Hir) -> Result<Self> {
        let size = nodes.iter().map(|node| node.size).sum::<usize>().max(1);
        let depth = nodes.iter().map(|node| node.depth).max().unwrap_or(0);
        Self::new(join(nodes.into_iter().map(|node| node.hir).collect()), size, depth)
    }

    fn repeat(self, min: u32, max: Option<u32>) -> Result<Self> {
        let copies = max.unwrap_or(min).max(1) as usize;
        // Greed does not change whether a whole text matches.
        let hir = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(self.hir) });
        Self::new(hir, self.size * copies, self.depth + 1)
    }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    multi_line: bool,
    dot_matches_newline: bool,
}

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    /// The names of the groups so far.
    names: SortedSet<&'a str>,
    /// The cost of building the classes so far, which can be much more than their size.
    work: usize,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn charge(&mut self, work: usize) -> Result<()> {
        self.work += work;
        if self.work > 4 * MAX_SIZE { Err(PatternError::TooLarge) } else { Ok(()) }
    }

    /// Reads up to the end of the text or of the group.
    fn alternatives(&mut self, depth: usize) -> Result<Node> {
        if depth > MAX_DEPTH {
            return Err(PatternError::TooDeep);
        }
        let mut alternatives = vec![self.sequence(depth)?];
        while self.eat("|") {
            alternatives.push(self.sequence(depth)?);
        }
        Node::join(alternatives, Hir::alternation)
    }

    fn sequence(&mut self, depth: usize) -> Result<Node> {
        let mut nodes: Vec<Node> = Vec::new();
        let mut is_repeated = false;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let Some((min, max)) = self.repetition()? else {
                // RE2/J refuses to repeat a brace that is not escaped.
                is_repeated = self.rest.starts_with('{');
                self.atom(depth, &mut nodes)?;
                continue;
            };
            self.eat("?");
            if std::mem::replace(&mut is_repeated, true) {
                return Err(PatternError::NestedRepetition);
            }
            let last = nodes.pop().ok_or(PatternError::NothingToRepeat)?;
            nodes.push(last.repeat(min, max)?);
        }
        Node::join(nodes, Hir::concat)
    }

    /// The bounds of a repetition, if one follows. A brace that begins none is a literal.
    fn repetition(&mut self) -> Result<Option<(u32, Option<u32>)>> {
        for (operator, bounds) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
            if self.eat(operator) {
                return Ok(Some(bounds));
            }
        }
        let Some((min, max, rest)) = counted(self.rest) else { return Ok(None) };
        self.rest = rest;
        if min > MAX_COUNT || max.is_some_and(|max| max < min || max > MAX_COUNT) {
            return Err(PatternError::InvalidCount);
        }
        Ok(Some((min, max)))
    }

    /// Appends what can be repeated. Flags append nothing, and a quotation each of its characters.
    fn atom(&mut self, depth: usize, nodes: &mut Vec<Node>) -> Result<()> {
        if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            for literal in quoted.chars() {
                nodes.push(self.literal(literal.into())?);
            }
        } else if self.eat("(") {
            nodes.extend(self.group(depth)?);
        } else {
            nodes.push(self.single()?);
        }
        Ok(())
    }

    /// An assertion, or what matches one character.
    fn single(&mut self) -> Result<Node> {
        let lines = self.flags.multi_line;
        let assertions = [
            ("^", if lines { Look::StartLF } else { Look::Start }),
            ("$", if lines { Look::EndLF } else { Look::End }),
            (r"\A", Look::Start),
            (r"\z", Look::End),
            (r"\b", Look::WordAscii),
            (r"\B", Look::WordAsciiNegate),
        ];
        if let Some((_, look)) = assertions.into_iter().find(|(text, _)| self.eat(text)) {
            return Ok(Node::look(look));
        }
        if self.eat(".") {
            let mut class = classes::any();
            if !self.flags.dot_matches_newline {
                class.difference(&classes::range('\n'.into(), '\n'.into()));
            }
            return Ok(Node::class(class));
        }
        if self.eat("[") {
            return self.bracketed().map(Node::class);
        }
        if let Some(class) = self.escaped_class()? {
            return Ok(Node::class(class));
        }
        let literal = self.character()?;
        self.literal(literal)
    }

    fn literal(&mut self, code: u32) -> Result<Node> {
        self.finish(classes::range(code, code), false).map(Node::class)
    }

    /// What follows an opening parenthesis; `None` if it only sets flags.
    fn group(&mut self, depth: usize) -> Result<Option<Node>> {
        let outer = self.flags;
        if self.eat("?P<") || self.eat("?<") {
            let (name, rest) = self.rest.split_once('>').ok_or(PatternError::InvalidName)?;
            self.rest = rest;
            if name.is_empty() || !name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric()) {
                return Err(PatternError::InvalidName);
            }
            if !self.names.insert(name) {
                return Err(PatternError::DuplicateName);
            }
        } else if self.eat("?") && self.set_flags()? == ')' {
            return Ok(None);
        }
        let inner = self.alternatives(depth + 1)?;
        if !self.eat(")") {
            return Err(PatternError::MissingParenthesis);
        }
        self.flags = outer;
        Node::new(inner.hir, inner.size, inner.depth + 1).map(Some)
    }

    /// Reads flags, and returns the colon or parenthesis after them.
    fn set_flags(&mut self) -> Result<char> {
        let (mut value, mut needs_flag) = (true, false);
        loop {
            match self.next() {
                Some('i') => self.flags.ignore_case = value,
                Some('m') => self.flags.multi_line = value,
                Some('s') => self.flags.dot_matches_newline = value,
                Some('U') => {}
                Some('-') if value => {
                    (value, needs_flag) = (false, true);
                    continue;
                }
                Some(end @ (':' | ')')) if !needs_flag => return Ok(end),
                _ => return Err(PatternError::InvalidFlags),
            }
            needs_flag = false;
        }
    }

    /// What follows an opening bracket.
    fn bracketed(&mut self) -> Result<ClassUnicode> {
        let is_negated = self.eat("^");
        let mut ranges = Vec::new();
        // The first character can be a closing bracket.
        loop {
            ranges.extend(self.class_item()?.iter().copied());
            if self.eat("]") {
                break;
            }
        }
        let mut class = ClassUnicode::new(ranges);
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn class_item(&mut self) -> Result<ClassUnicode> {
        if self.rest.starts_with("[:")
            && let Some((name, rest)) = self.rest.split_once(":]")
        {
            self.rest = rest;
            let name = name.strip_prefix("[:").ok_or(PatternError::InvalidRange)?;
            let positive = name.strip_prefix('^');
            let class = classes::posix(positive.unwrap_or(name));
            return self.finish(class.ok_or(PatternError::InvalidRange)?, positive.is_some());
        }
        if let Some(class) = self.escaped_class()? {
            return Ok(class);
        }
        let first = self.character()?;
        let is_range = !self.rest.starts_with("-]") && self.eat("-");
        let last = if is_range { self.character()? } else { first };
        if last < first {
            return Err(PatternError::InvalidRange);
        }
        self.finish(classes::range(first, last), false)
    }

    /// `\d`, `\pL` and their like, if one follows.
    fn escaped_class(&mut self) -> Result<Option<ClassUnicode>> {
        let mut chars = self.rest.chars();
        let (Some('\\'), Some(letter)) = (chars.next(), chars.next()) else { return Ok(None) };
        let is_negated = letter.is_ascii_uppercase();
        if let Some(class) = classes::perl(letter.to_ascii_lowercase()) {
            self.rest = chars.as_str();
            return self.finish(class, is_negated).map(Some);
        }
        if !matches!(letter, 'p' | 'P') {
            return Ok(None);
        }
        let after = chars.as_str();
        let name = match chars.next() {
            Some('{') => chars.as_str().split_once('}'),
            first => first.map(|first| after.split_at(first.len_utf8())),
        };
        let (name, rest) = name.ok_or(PatternError::InvalidRange)?;
        self.rest = rest;
        let positive = name.strip_prefix('^');
        let class = classes::unicode(positive.unwrap_or(name)).ok_or(PatternError::InvalidRange)?;
        self.finish(class, is_negated != positive.is_some()).map(Some)
    }

    /// Adds the other cases if the flags say so, and then negates.
    fn finish(&mut self, mut class: ClassUnicode, is_negated: bool) -> Result<ClassUnicode> {
        self.charge(class.ranges().len())?;
        if self.flags.ignore_case {
            // Folding looks at each character.
            let mut cased = classes::range(0, LAST_CASED);
            cased.intersect(&class);
            self.charge(cased.iter().map(|range| range.len()).sum::<usize>() / 4)?;
            cased.case_fold_simple();
            class.union(&cased);
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    /// The code point of a character, which may be escaped. Only a class can end before it.
    fn character(&mut self) -> Result<u32> {
        let first = self.next().ok_or(PatternError::MissingBracket)?;
        if first != '\\' {
            return Ok(first.into());
        }
        let octal =
            self.rest.bytes().take(3).take_while(|byte| (b'0'..b'8').contains(byte)).count();
        // One digit other than zero would be a backreference.
        if octal > 1 || self.rest.starts_with('0') {
            return self.code_point(self.rest.split_at_checked(octal), 8);
        }
        match self.next().ok_or(PatternError::TrailingBackslash)? {
            'x' if self.eat("{") => self.code_point(self.rest.split_once('}'), 16),
            'x' => self.code_point(self.rest.split_at_checked(2), 16),
            'a' => Ok(0x07),
            't' => Ok(0x09),
            'n' => Ok(0x0a),
            'v' => Ok(0x0b),
            'f' => Ok(0x0c),
            'r' => Ok(0x0d),
            other if other.is_ascii_alphanumeric() => Err(PatternError::InvalidEscape),
            other => Ok(other.into()),
        }
    }

    /// Reads the first of two parts as a code point, and continues at the second.
    fn code_point(&mut self, parts: Option<(&str, &'a str)>, radix: u32) -> Result<u32> {
        let (digits, rest) = parts.ok_or(PatternError::InvalidEscape)?;
        self.rest = rest;
        let code = u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'));
        code.filter(|code| *code <= char::MAX.into()).ok_or(PatternError::InvalidEscape)
    }
}

/// The bounds of `{1}`, `{1,}` or `{1,2}` at the start of a text, and what follows.
fn counted(text: &str) -> Option<(u32, Option<u32>, &str)> {
    let (min, rest) = count(text.strip_prefix('{')?)?;
    let (max, rest) = match rest.strip_prefix(',') {
        None => (Some(min), rest),
        Some(rest) if rest.starts_with('}') => (None, rest),
        Some(rest) => count(rest).map(|(max, rest)| (Some(max), rest))?,
    };
    Some((min, max, rest.strip_prefix('}')?))
}

/// A number without leading zeros, and what follows.
fn count(text: &str) -> Option<(u32, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let is_number = digits == "0" || !digits.is_empty() && !digits.starts_with('0');
    is_number.then(|| (digits.parse().unwrap_or(u32::MAX), rest))
}
