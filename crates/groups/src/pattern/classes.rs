//! The character classes that RE2 has names for. `[P]`

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// The general categories, apart from `C` and `Cs`.
const CATEGORIES: &str = "Cc Cf Co L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps \
                          S Sc Sk Sm So Z Zl Zp Zs";
/// Other names of four letters are abbreviations of scripts, which RE2 does not know.
const SHORT_SCRIPTS: [&str; 7] = ["Ahom", "Cham", "Lisu", "Miao", "Modi", "Newa", "Thai"];

/// The characters between two code points. Surrogates are no characters.
pub fn range(first: u32, last: u32) -> ClassUnicode {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

pub fn any() -> ClassUnicode {
    range(0, char::MAX.into())
}

/// `\d`, `\s` or `\w`.
pub fn perl(letter: char) -> Option<ClassUnicode> {
    match letter {
        'd' => posix("digit"),
        's' => Some(pairs(b"\t\n\x0c\r  ")),
        'w' => posix("word"),
        _ => None,
    }
}

/// `[:name:]`.
pub fn posix(name: &str) -> Option<ClassUnicode> {
    Some(pairs(match name {
        "alnum" => b"09AZaz",
        "alpha" => b"AZaz",
        "ascii" => b"\0\x7f",
        "blank" => b"\t\t  ",
        "cntrl" => b"\0\x1f\x7f\x7f",
        "digit" => b"09",
        "graph" => b"!~",
        "lower" => b"az",
        "print" => b" ~",
        "punct" => b"!/:@[`{~",
        "space" => b"\t\r  ",
        "upper" => b"AZ",
        "word" => b"09AZ__az",
        "xdigit" => b"09AFaf",
        _ => return None,
    }))
}

/// `\p{name}`: a general category or a script.
pub fn unicode(name: &str) -> Option<ClassUnicode> {
    match name {
        "Any" => Some(any()),
        "Cs" => Some(ClassUnicode::empty()),
        "C" => look_up(r"[\p{Cc}\p{Cf}\p{Co}]"),
        _ if CATEGORIES.split(' ').any(|category| category == name) => {
            look_up(&format!(r"\p{{gc={name}}}"))
        }
        _ if is_spelled_as_script(name) => look_up(&format!(r"\p{{sc={name}}}")),
        _ => None,
    }
}

/// The library ignores case and punctuation in names; RE2 does not.
fn is_spelled_as_script(name: &str) -> bool {
    let is_capitalized = |word: &str| {
        let mut letters = word.chars();
        letters.next().is_some_and(|first| first.is_ascii_uppercase())
            && letters.all(|letter| letter.is_ascii_lowercase())
    };
    (name.split('_').all(is_capitalized) || name == "SignWriting")
        && (name.len() != 4 || SHORT_SCRIPTS.contains(&name))
}

fn look_up(class: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        // A class of one character.
        HirKind::Literal(literal) => {
            let only = str::from_utf8(&literal.0).ok()?.chars().next()?;
            Some(range(only.into(), only.into()))
        }
        _ => None,
    }
}

/// ASCII ranges, each as its first and its last character.
fn pairs(bounds: &[u8]) -> ClassUnicode {
    let ranges = bounds.as_chunks::<2>().0.iter();
    ClassUnicode::new(
        ranges.map(|&[first, last]| ClassUnicodeRange::new(first.into(), last.into())),
    )
}
