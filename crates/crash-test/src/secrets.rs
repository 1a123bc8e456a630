//! Keeps passwords out of everything that a crash test prints. `[P]`

use std::sync::LazyLock;

use regex_lite::Regex;
use serde_json::Value;

/// In each of these, the secret follows the first group.
const PATTERNS: [&str; 6] = [
    // A URL, and the address of Go's driver for MySQL.
    r#"(://[^\s:/@'"]*:)[^\s/]+(@)"#,
    r#"([\w.-]+:)[^\s:/]+(@tcp\()"#,
    r#"(?i)((?:authorization|api-key|cookie):\s*)[^'"\n]+()"#,
    // A variable, a parameter or a field of JSON.
    r#"(?i)((?:password|passwd|pwd|secret|token|authorization|api_?key)(?:=|\\?"\s*:\s*))(?:\\?"[^"]*"|'[^']*'|[^\s&;,'"}]+)()"#,
    r#"((?:^|\s)(?:-u|--user|--sasl-ssl)[ =]?['"]?[^\s:'"]+:)[^\s'"]+()"#,
    r#"((?:mysql|mariadb)\s(?:.*?\s)?-p)[^\s'"]+()"#,
];

/// Returns a command, a call or a line of a log without its passwords and authorization headers.
pub fn hidden(text: &str) -> String {
    static COMPILED: LazyLock<Vec<Regex>> =
        LazyLock::new(|| PATTERNS.iter().filter_map(|it| Regex::new(it).ok()).collect());
    debug_assert_eq!(COMPILED.len(), PATTERNS.len());
    COMPILED
        .iter()
        .fold(text.to_owned(), |text, it| it.replace_all(&text, "${1}[hidden]${2}").into_owned())
}

/// Hides the passwords in a document, and keeps it valid.
pub fn hide_fields(json: &mut Value) {
    match json {
        Value::Object(members) => {
            for (name, member) in members {
                match hidden(&format!("{name}=?")).ends_with('?') {
                    true => hide_fields(member),
                    false => *member = "[hidden]".into(),
                }
            }
        }
        Value::Array(elements) => elements.iter_mut().for_each(hide_fields),
        Value::String(text) => *text = hidden(text),
        _ => {}
    }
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
            "PGPASSWORD=§ psql -U app",
            "curl -H 'Authorization: §' -u ann:§ localhost:8080/orders",
            r#"{"client_secret":§,"cents":7}"#,
        ] {
            assert_eq!(hidden(&text.replace('§', "s3c@ret")), text.replace('§', "[hidden]"));
        }
        assert_eq!(hidden("host=db password='a b' port=1"), "host=db password=[hidden] port=1");
        assert_eq!(
            hidden("http://localhost:8080/users/a@b.c"),
            "http://localhost:8080/users/a@b.c"
        );
    }
}
