//! Keeps passwords out of everything that a crash test writes. Results are compared before they come here.

use std::ops::Range;
use std::sync::LazyLock;

use ottla_types::Sort as _;
use parking_lot::Mutex;
use regex_lite::Regex;
use serde_json::Value;

const HIDDEN: &str = "[hidden]";

/// The passwords that the options have. Text must lose them before it is shortened or escaped, and a process runs only
/// one crash test, so they are not passed to each place that does that.
static KNOWN: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The name of a variable, a field, a header or an option that has a secret ends like this.
const NAMES: &str = r"(?:password|passwd|pwd|(?:\b|_)pass|secret|token|bearer|authorization|(?:api|secret|access|private)[_-]?key)";
/// Its value is in quotes, which can be escaped themselves, or else ends at a separator.
const VALUE: &str = r#"(?:"(?:[^"\\]|\\.)*"|\\"[^"]*"|'[^']*'|(?:bearer |basic )?[^\s&;,'"}]+)"#;
/// In each of these, the secret follows the first group.
const PATTERNS: [&str; 9] = [
    // A URL, and the address of Go's driver for MySQL.
    r#"(://[^\s:/'"]*:)[^\s/"]+(@)"#,
    r#"([\w.-]+:)[^\s:/]+(@tcp\()"#,
    r#"(?i)((?:authorization|cookie):\s*)[^\s'"][^'"\n]*()"#,
    r#"(?i)(NAMES(?:\\?["'])?\s*[=:]\s*)VALUE()"#,
    r"(?i)(<[\w:-]*NAMES(?:\s[^>]*)?>)[^<]+()",
    r#"([?&]key=)[^\s&'"]+()"#,
    r"(?i)(--[\w-]*NAMES +)VALUE()",
    r#"((?:^|\s)(?:-u|--user|--sasl-ssl)[ =]?['"]?[^\s:'"]+:)[^\s'"]+()"#,
    r#"((?:mysql|mariadb)\s(?:.*?\s)?-p|redis-cli\s(?:.*?\s)?-a )[^\s'"]+()"#,
];

/// Hides a password from now on wherever it appears, also in a string of JSON.
pub fn remember(password: &str) {
    let quoted = Value::from(password).to_string();
    let mut known = KNOWN.lock();
    for form in [password, &quoted[1..quoted.len() - 1]] {
        if !form.is_empty() && !known.iter().any(|it| it == form) {
            known.push(form.to_owned());
        }
    }
}

/// Returns true if a field or a setting with this name has a secret.
pub fn is_secret(name: &str) -> bool {
    let text = format!("{name}=?");
    by_patterns(&text).any(|it| it.end == text.len())
}

fn by_patterns(text: &str) -> impl Iterator<Item = Range<usize>> {
    static COMPILED: LazyLock<Vec<Regex>> = LazyLock::new(|| {
        let whole = PATTERNS.map(|it| it.replace("NAMES", NAMES).replace("VALUE", VALUE));
        whole.iter().filter_map(|it| Regex::new(it).ok()).collect()
    });
    debug_assert_eq!(COMPILED.len(), PATTERNS.len());
    let found = COMPILED.iter().flat_map(move |it| it.captures_iter(text));
    found.filter_map(|it| Some(it.get(1)?.end()..it.get(2)?.start()))
}

/// Returns a command, a call or a line of a log without its passwords and authorization headers.
pub fn hidden(text: &str) -> String {
    let mut places = Vec::from_iter(by_patterns(text));
    for password in KNOWN.lock().iter() {
        // A password such as `test` or `1234` is a part of other words and numbers by chance.
        let is_alike = |it: char| match password.starts_with(char::is_alphabetic) {
            true => it.is_alphabetic(),
            false => it.is_numeric(),
        };
        let is_part = |it: &Range<usize>| {
            password.chars().all(is_alike)
                && (text[..it.start].ends_with(is_alike) || text[it.end..].starts_with(is_alike))
        };
        let found = text.match_indices(password).map(|(at, _)| at..at + password.len());
        places.extend(found.filter(|it| !is_part(it)));
    }
    places.retain(|it| text[it.clone()].trim_matches('"') != HIDDEN);
    places.order_by_key(|it| it.start);
    let (mut shown, mut at) = (String::new(), 0);
    for place in places {
        if place.start >= at {
            shown.extend([&text[at..place.start], HIDDEN]);
        }
        at = at.max(place.end);
    }
    shown + &text[at..]
}

/// Hides the fields of a document that have secrets. Returns true if there are any.
pub fn hide_fields(json: &mut Value) -> bool {
    let mut has_any = false;
    match json {
        Value::Object(members) => {
            for (name, member) in members {
                if is_secret(name) {
                    (*member, has_any) = (HIDDEN.into(), true);
                }
                has_any |= hide_fields(member);
            }
        }
        Value::Array(elements) => elements.iter_mut().for_each(|it| has_any |= hide_fields(it)),
        Value::String(text) => {
            let shown = hidden(text);
            has_any = std::mem::replace(text, shown) != *text;
        }
        _ => {}
    }
    has_any
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden_and_the_rest_stays() {
        for text in [
            "DATABASE_URL=postgres://app:§@localhost:5432/shop?sslmode=disable",
            "redis://:§@localhost",
            "app:§@tcp(localhost:3306)/shop",
            "jdbc:postgresql://localhost/shop?user=app&password=§&ssl=false",
            "Host=localhost;Password=§;Port=5432",
            "mysql -h localhost -p§ shop",
            "POST /pay?key=§ <a:Password>§</a:Password>",
            "PGPASSWORD=§ psql -U app",
            "DB_PASS=§ STRIPE_SECRET_KEY=§ bypass=1 app --db-password § --oauth2-bearer § --port 1",
            "postgres://me@corp:§@localhost host=/tmp password = §",
            "curl -H 'X-Auth-Token: §' && redis-cli -p 1 -a § get a",
            "curl -H 'Authorization: §' -u ann:§ localhost:8080/orders",
            r#"{"client_secret":§,"cents":7}"#,
        ] {
            assert_eq!(hidden(&text.replace('§', "s3c@ret")), text.replace('§', "[hidden]"));
        }
        for text in
            ["{ user: 'app', password: § }", "{ Authorization: § }", "{'Authorization': §, 'a': 1}"]
        {
            assert_eq!(hidden(&text.replace('§', "'Bearer a'")), text.replace('§', "[hidden]"));
        }
        assert_eq!(hidden("host=db password='a b' port=1"), "host=db password=[hidden] port=1");
        assert_eq!(
            hidden("http://localhost:8080/users/a@b.c"),
            "http://localhost:8080/users/a@b.c"
        );
    }

    #[test]
    fn a_known_password_is_hidden_wherever_it_stands_but_not_in_a_longer_word() {
        ["k7 ;\"q", "walrus"].into_iter().for_each(remember);
        assert_eq!(
            hidden(r#"7|xk7 ;"qx|password=k7 ;"q|{"note":"k7 ;\"q"}|walrus1 walruses"#),
            r#"7|x[hidden]x|password=[hidden]|{"note":"[hidden]"}|[hidden]1 walruses"#
        );
    }
}
