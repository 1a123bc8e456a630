//! Names an SQL statement, and recognizes it whatever its literals are. `[P]`

use crate::steps::Statement;

/// A statement is recognized by this many of its different words.
const MAX_WORDS: usize = 200;
const WRITES: [&str; 4] = ["insert", "update", "delete", "merge"];
/// Drivers and pools send these on their own, and no result depends on them.
const CHORES: [&str; 14] = [
    "begin",
    "start",
    "set",
    "show",
    "reset",
    "discard",
    "deallocate",
    "savepoint",
    "release",
    "rollback",
    "abort",
    "listen",
    "unlisten",
    "close",
];
const CATALOGS: [&str; 3] = ["pg_catalog", "pg_type", "information_schema"];

/// Returns the length of a literal that begins with a quote. A doubled quote ends it and begins another.
fn string_length(text: &str, has_escapes: bool) -> usize {
    let mut bytes = text.bytes().enumerate().skip(1);
    while let Some((index, byte)) = bytes.next() {
        match byte {
            b'\\' if has_escapes => drop(bytes.next()),
            b'\'' if has_escapes && text[index + 1..].starts_with('\'') => drop(bytes.next()),
            b'\'' => return index + 1,
            _ => {}
        }
    }
    text.len()
}

/// Returns the keywords and names of each statement in a text, without literals and comments. A name keeps its schema.
fn words(mut text: &str) -> Vec<Vec<String>> {
    let is_letter = |it: char| it.is_alphanumeric() || it == '_';
    let (mut statements, mut words, mut is_qualified) = (Vec::new(), Vec::<String>::new(), false);
    while let Some(first) = text.chars().next() {
        let through = |start: usize, end: &str| {
            text[start..].find(end).map_or(text.len(), |it| start + it + end.len())
        };
        let word_end = |start: usize| {
            text[start..].find(|it| !is_letter(it)).map_or(text.len(), |it| start + it)
        };
        let (length, word) = match first {
            '-' if text.starts_with("--") => (through(2, "\n"), None),
            '/' if text.starts_with("/*") => (through(2, "*/"), None),
            '\'' => (string_length(text, false), None),
            'e' | 'E' if text[1..].starts_with('\'') => (1 + string_length(&text[1..], true), None),
            '$' if text[word_end(1)..].starts_with('$') => {
                (through(word_end(1) + 1, &text[..=word_end(1)]), None)
            }
            '$' | '0'..='9' => (word_end(1), None),
            '"' => (through(1, "\""), Some(text[..through(1, "\"")].trim_matches('"').to_owned())),
            _ if is_letter(first) => (word_end(0), Some(text[..word_end(0)].to_lowercase())),
            _ => (first.len_utf8(), None),
        };
        let has_room = words.len() < 10 * MAX_WORDS;
        match (
            word.filter(|it| !["null", "true", "false", "default"].contains(&&**it)),
            words.last_mut(),
        ) {
            (Some(word), Some(schema)) if is_qualified => *schema += &format!(".{word}"),
            (Some(word), _) if has_room => words.push(word),
            (None, Some(_)) if first == ';' && statements.len() < MAX_WORDS => {
                statements.push(std::mem::take(&mut words))
            }
            _ => {}
        }
        (is_qualified, text) = (first == '.', &text[length..]);
    }
    statements.push(words);
    statements
}

/// Returns the verb of a statement and what it is about, unless it is a chore.
fn verb_and_object(words: &[String]) -> Option<(&str, &str)> {
    let is_catalog = |it: &String| CATALOGS.iter().any(|name| it.starts_with(name));
    let first = words.first().filter(|it| !CHORES.contains(&&***it))?;
    let is_write =
        |pair: &[String]| WRITES.contains(&&*pair[1]) && pair[0] != "for" && pair[0] != "key";
    let write = words.windows(2).position(is_write).filter(|_| first == "with");
    let words = &words[write.map_or(0, |it| it + 1)..];
    let after =
        |keyword: &str| words.iter().position(|it| it == keyword).map(|it| &words[it + 1..]);
    let (verb, rest) = match &*words[0] {
        "commit" | "end" => return Some(("commit", "")),
        "select" | "with" if words.iter().any(is_catalog) => return None,
        // Pools test their connections with `SELECT 1`.
        "select" | "with" => {
            ("select", after("from").or_else(|| words.get(1..).filter(|it| !it.is_empty()))?)
        }
        verb @ ("insert" | "merge") => (verb, after("into").unwrap_or_default()),
        "delete" => ("delete", after("from").unwrap_or_default()),
        verb => (verb, &words[1..]),
    };
    let object = rest.iter().find(|it| *it != "only").and_then(|it| it.rsplit('.').next());
    Some((verb, object.unwrap_or_default()))
}

/// Returns the statement for a text, unless it has only chores. Several statements have the name of the first write.
pub fn statement(text: &str) -> Option<Statement> {
    let all = words(text);
    let named = all.iter().filter_map(|it| verb_and_object(it));
    let (verb, object) = named.min_by_key(|it| !WRITES.contains(&it.0))?;
    let name = format!("{} {object}", verb.to_uppercase());
    // An ORM has other words for one row than for several, and a fault meets a single record.
    if verb == "insert" {
        return Some(Statement::new(&name, &name, true));
    }
    // The lists after VALUES and IN repeat their words.
    let mut different = Vec::new();
    for word in all.iter().flatten() {
        if different.len() < MAX_WORDS && !different.contains(&word) {
            different.push(word);
        }
    }
    Some(Statement::new(name.trim_end(), &different, verb != "select"))
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;

    const NAMES: [(&str, &str); 12] = [
        ("/* app */ insert into public.\"Payments\" (id) values ($1)", "INSERT Payments"),
        ("SELECT o1_0.id FROM outbox o1_0 -- from x\n FOR UPDATE", "SELECT outbox"),
        (
            "WITH due AS (SELECT id FROM outbox FOR UPDATE) UPDATE ONLY outbox SET a = 1",
            "UPDATE outbox",
        ),
        ("BEGIN; SELECT 'a;' FROM b; DELETE FROM seen; COMMIT", "DELETE seen"),
        ("select pg_advisory_lock(7)", "SELECT pg_advisory_lock"),
        ("CALL pay($x$ it's $x$)", "CALL pay"),
        ("END;", "COMMIT"),
        ("SELECT 1", ""),
        ("-- ping", ""),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE", ""),
        ("ALTER USER app PASSWORD 'secret'", "ALTER user"),
        ("SELECT oid FROM pg_catalog.pg_type", ""),
    ];

    #[test]
    fn a_statement_is_named_by_its_verb_and_its_table() {
        for (text, name) in NAMES {
            assert_eq!(statement(text).map_or_default(|it| it.name), name, "{text}");
        }
        assert_ne!(statement("UPDATE a SET b = 1"), statement("UPDATE a SET c = 1"));
        assert_eq!(
            statement("INSERT INTO a (b) VALUES ($1)"),
            statement("INSERT INTO a (b) SELECT p0 FROM (VALUES ($1, 0), ($2, 1)) AS rows (p0, n)")
        );
    }

    #[test]
    fn literals_and_the_number_of_rows_make_no_difference() {
        const LITERALS: [&str; 9] = [
            "7",
            "-1.5e3",
            "$12",
            "NULL",
            "'it''s; --'",
            r"E'a\'b''c\'d'",
            "$$ ' $$",
            "'é'",
            r"'c:\'",
        ];
        each_seed(300, |seed| {
            let dice = Random::from_seed(seed);
            let literal = || LITERALS[dice.below(LITERALS.len() as u64) as usize];
            let rows = Vec::from_iter(
                (0..=dice.below(4)).map(|_| format!("({}, {}::jsonb)", literal(), literal())),
            );
            let text = format!("DELETE FROM t WHERE (a, b) IN ({}) RETURNING id", rows.join(", "));
            assert_eq!(
                statement(&text),
                statement("DELETE FROM t WHERE (a, b) IN ((1, ''::jsonb)) RETURNING id"),
                "{text}"
            );
        });
    }

    #[test]
    fn any_text_has_a_name_or_none() {
        fuzz(3000, &NAMES.map(|it| it.0.into()), |bytes| {
            drop(statement(&String::from_utf8_lossy(bytes)))
        });
    }
}
