//! Finds the host and the port in the value of a variable, and puts those of a proxy in their place. `[P]`

use std::ops::Range;

use percent_encoding::percent_decode_str;

use crate::secrets::is_secret;

/// A URL without a port has that of its scheme.
const DEFAULT_PORTS: [(&str, u16); 10] = [
    ("postgres", 5432),
    ("mysql", 3306),
    ("mariadb", 3306),
    ("sqlserver", 1433),
    ("redis", 6379),
    ("valkey", 6379),
    ("mongodb", 27017),
    ("amqp", 5672),
    ("https", 443),
    ("http", 80),
];
const FORMS: &str = "expected a URL, a JDBC URL, host=HOST port=PORT, HOST:PORT or a port";
const ESCAPES: &str = "expected a port after the host. In a password, write / as %2F and ? as %3F";
const ONE_HOST: &str =
    "expected one host with a TCP port, and neither several hosts nor a Unix socket";

/// An address is the server that a variable leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The name or the IP address of the server.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The passwords in the value, as they are written there and as the server gets them.
    pub passwords: Vec<String>,
    /// The value of the variable with the proxy as its host, in two parts between which the port belongs.
    around_port: (String, String),
}

impl Address {
    /// Reads a value, or returns what is wrong with it.
    pub fn parse(value: &str) -> Result<Self, &'static str> {
        let value = value.trim();
        let is_url = value.split('=').next().is_some_and(|it| it.contains("://"));
        // The settings of libpq have spaces between them, and those of .NET have semicolons.
        let is_name = |it: &str| {
            it.trim_start().trim_start_matches("User ").chars().all(char::is_alphanumeric)
        };
        let has_semicolons = value
            .split(';')
            .skip(1)
            .any(|it| it.is_empty() || it.split_once('=').is_some_and(|it| is_name(it.0)));
        let separator = if has_semicolons { ';' } else { ' ' };
        if let Ok(port @ 1..) = value.parse() {
            let (passwords, around_port) = Default::default();
            Ok(Self { host: "localhost".to_owned(), port, passwords, around_port })
        } else if !is_url && let Some(host) = setting(value, separator, &["host", "server"]) {
            Self::of_settings(value, separator, host)
        } else {
            Self::of_url(value)
        }
    }

    fn of_url(value: &str) -> Result<Self, &'static str> {
        let (scheme, start, host) = match (value.find("://"), value.rfind("@tcp(")) {
            (_, Some(at)) => ("mysql", 0, Some(at + "@tcp(".len())),
            (Some(at), _) => (&value[..at], at + "://".len(), None),
            _ => ("", 0, None),
        };
        let scheme = scheme.to_ascii_lowercase();
        let name = scheme.trim_start_matches("jdbc:").trim_start_matches("r2dbc:");
        let default = DEFAULT_PORTS.iter().find(|it| name.starts_with(it.0)).map(|it| it.1);
        // A password can have any character but these.
        let authority = value[start..].split(['/', '?']).next().unwrap_or_default();
        // In these URLs the settings follow a semicolon, so a later `@` is a part of one.
        let has_settings = (scheme.starts_with("jdbc:") || name == "sqlserver")
            && authority.split_once(';').is_some_and(|it| host_and_port(it.0, default).is_ok());
        let login = authority.rfind('@').filter(|_| !has_settings).map_or(0, |it| it + 1);
        let host = host.unwrap_or(start + login);
        let end = value[host..].find(['/', '?', '#', ';', ')']).map_or(value.len(), |it| host + it);
        let rest = &value[end..];
        let separator = match rest.matches(['?', ';']).next() {
            Some(";") => ';',
            _ => '&',
        };
        let login = value[start..host].rsplit_once('@').and_then(|it| it.0.split_once(':'));
        let has_bare_slash = rest.contains('@') && value[host..end].contains(':');
        let (name, port) = host_and_port(&value[host..end], default)
            .map_err(|it| if it == FORMS && has_bare_slash { ESCAPES } else { it })?;
        let before = format!("{}{PROXY_HOST}", &value[..host]);
        // For libpq, a parameter wins over the port after the host.
        let (port, around_port) = match setting(rest, separator, &["port"]) {
            Some(place) => (
                rest[place.clone()].parse().map_err(|_| ONE_HOST)?,
                (before + &rest[..place.start], rest[place.end..].to_owned()),
            ),
            None => (port, (before + ":", rest.to_owned())),
        };
        Ok(Self {
            host: name,
            port,
            passwords: passwords(
                value,
                login.map(|it| it.1).into_iter().chain(secrets(rest, separator)),
            ),
            around_port,
        })
    }

    fn of_settings(value: &str, separator: char, host: Range<usize>) -> Result<Self, &'static str> {
        let passwords = passwords(value, secrets(value, separator));
        let (name, port) =
            host_and_port(value[host.clone()].trim_matches('\''), Some(DEFAULT_PORTS[0].1))?;
        let value = format!("{}{PROXY_HOST}{}", &value[..host.start], &value[host.end..]);
        let (port, around_port) = match setting(&value, separator, &["port"]) {
            Some(place) => (
                value[place.clone()].trim_matches('\'').parse().map_err(|_| ONE_HOST)?,
                (value[..place.start].to_owned(), value[place.end..].to_owned()),
            ),
            None => {
                let rest = value.trim_end_matches(separator);
                (port, (format!("{rest}{separator}port="), String::new()))
            }
        };
        Ok(Self { host: name, port, passwords, around_port })
    }

    /// Returns the value that leads to a proxy on this port.
    pub fn through(&self, port: u16) -> String {
        format!("{}{port}{}", self.around_port.0, self.around_port.1)
    }
}

const PROXY_HOST: &str = "127.0.0.1";

/// Returns the name of each setting in a list, and the place of its value with any quotes.
fn settings(list: &str, separator: char) -> Vec<(&str, Range<usize>)> {
    let (mut all, mut at) = (Vec::new(), 0);
    while let Some((before, rest)) = list[at..].split_once('=') {
        let name = before.trim_end().rsplit([separator, '?']).next().unwrap_or_default();
        let rest = rest.trim_start();
        let is_end = |at: &usize| rest[*at..].starts_with(separator) || *at == rest.len();
        let quoted = closing_quote(rest).and_then(|quote| {
            let closed =
                rest.match_indices(quote).filter(|it| it.0 > 0 && !rest[..it.0].ends_with('\\'));
            closed.map(|it| it.0 + 1).find(is_end)
        });
        let length = quoted.or_else(|| rest.find(separator)).unwrap_or(rest.len());
        let start = list.len() - rest.len();
        at = start + rest[..length].trim_end().len();
        all.push((name.trim_start(), start..at));
    }
    all
}

fn closing_quote(text: &str) -> Option<char> {
    text.chars().next().filter(|it| "'\"{".contains(*it)).map(|it| if it == '{' { '}' } else { it })
}

/// Returns the place of the value that a list of settings has for one of these names.
fn setting(list: &str, separator: char, names: &[&str]) -> Option<Range<usize>> {
    let is_wanted = |name: &str| names.iter().any(|it| it.eq_ignore_ascii_case(name));
    settings(list, separator).into_iter().find(|it| is_wanted(it.0)).map(|it| it.1)
}

/// Returns the values of the settings that have secrets.
fn secrets(list: &str, separator: char) -> impl Iterator<Item = &str> {
    settings(list, separator).into_iter().filter(|it| is_secret(it.0)).map(|it| &list[it.1])
}

/// Returns each password of a value as it is written, and without its quotes or its percent-encoding.
///
/// One that is also the name of the user or the database is left out, because hiding that name would give it away.
fn passwords<'v>(value: &str, written: impl Iterator<Item = &'v str>) -> Vec<String> {
    let mut forms = Vec::new();
    let written = Vec::from_iter(written);
    for password in &written {
        let words = value.split(|it: char| ":/@?&;= ".contains(it));
        if words.filter(|it| it == password).count()
            > written.iter().filter(|it| *it == password).count()
        {
            continue;
        }
        let unquoted = closing_quote(password).and_then(|quote| {
            let (inner, single) = (password[1..].strip_suffix(quote)?, quote.to_string());
            Some(inner.replace(&single.repeat(2), &single).replace(&format!("\\{quote}"), &single))
        });
        let decoded = percent_decode_str(password).decode_utf8_lossy().into_owned();
        forms.extend([(*password).to_owned(), unquoted.unwrap_or(decoded)]);
    }
    forms
}

fn host_and_port(text: &str, default: Option<u16>) -> Result<(String, u16), &'static str> {
    if text.is_empty() || text.contains([',', '/', '%']) {
        return Err(ONE_HOST);
    }
    let (host, port) = match text.rsplit_once(':').filter(|it| !it.1.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok()),
        None => (text, default),
    };
    let is_name = !host.is_empty()
        && host.chars().all(|it| it.is_ascii_alphanumeric() || "._-[]:".contains(it));
    Ok((host.to_owned(), port.filter(|it| is_name && *it > 0).ok_or(FORMS)?))
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const VALUES: [(&str, &str, u16, &str); 16] = [
        (
            "postgres://app:p@;s@db:5433/shop?a=b@c",
            "db",
            5433,
            "postgres://app:p@;s@127.0.0.1:7/shop?a=b@c",
        ),
        ("postgresql+asyncpg://[::1]/shop", "[::1]", 5432, "postgresql+asyncpg://127.0.0.1:7/shop"),
        ("jdbc:mysql://localhost/shop", "localhost", 3306, "jdbc:mysql://127.0.0.1:7/shop"),
        ("jdbc:sqlserver://db:1433;user=sa", "db", 1433, "jdbc:sqlserver://127.0.0.1:7;user=sa"),
        (
            "jdbc:sqlserver://db:1433;password=p@ss",
            "db",
            1433,
            "jdbc:sqlserver://127.0.0.1:7;password=p@ss",
        ),
        (
            "sqlserver://db;password={a@b;host=c}",
            "db",
            1433,
            "sqlserver://127.0.0.1:7;password={a@b;host=c}",
        ),
        ("sqlserver://sa:p;s@db", "db", 1433, "sqlserver://sa:p;s@127.0.0.1:7"),
        ("password='a port=1' host=db", "db", 5432, "password='a port=1' host=127.0.0.1 port=7"),
        ("app:p/w@tcp(db:3307)/shop", "db", 3307, "app:p/w@tcp(127.0.0.1:7)/shop"),
        ("postgres://db:1/shop?port=5544&a=b", "db", 5544, "postgres://127.0.0.1/shop?port=7&a=b"),
        ("http://localhost", "localhost", 80, "http://127.0.0.1:7"),
        ("port=5433 user=app host=db", "db", 5433, "port=7 user=app host=127.0.0.1"),
        ("host='db' user=app", "db", 5432, "host=127.0.0.1 user=app port=7"),
        ("Host=db:5433;Database=shop;", "db", 5433, "Host=127.0.0.1;Database=shop;port=7"),
        ("localhost:6379\r\n", "localhost", 6379, "127.0.0.1:7"),
        ("5433", "localhost", 5433, "7"),
    ];

    #[test]
    fn each_form_gets_the_address_of_the_proxy_and_keeps_the_rest() {
        for (value, host, port, replaced) in VALUES {
            let address = Address::parse(value).unwrap();
            assert_eq!(
                (&*address.host, address.port, &*address.through(7)),
                (host, port, replaced)
            );
        }
        for value in [
            "",
            "localhost",
            "postgres:///shop",
            "host=/run/postgresql",
            "mongodb://a:1,b:2/x",
            "0",
            "sqlite:///a.db",
        ] {
            assert!(Address::parse(value).is_err(), "{value}");
        }
    }

    #[test]
    fn each_form_gives_its_password_as_the_server_gets_it() {
        for (value, password) in [
            ("postgres://app:p%40s:s@db/shop", Some("p@s:s")),
            ("redis://:p@ss@db", Some("p@ss")),
            ("app:p/w@tcp(db)/shop", Some("p/w")),
            ("jdbc:postgresql://db/shop?password=a;b&ssl=false", Some("a;b")),
            ("jdbc:sqlserver://db;user=sa;password={a;b}}};a=b", Some("a;b}")),
            (r"host=db password = 'a \' b' user=app", Some("a ' b")),
            ("password=a;b host=db", Some("a;b")),
            ("Host=db; User ID=app; Password=a b&c;", Some("a b&c")),
            ("postgres://postgres:postgres@db", None),
            ("postgres://app@db/shop", None),
        ] {
            let passwords = Address::parse(value).unwrap().passwords;
            assert_eq!(passwords.last().map(String::as_str), password, "{value}");
        }
    }

    #[test]
    fn any_value_is_read_or_refused() {
        fuzz(3000, &VALUES.map(|it| it.0.into()), |bytes| {
            drop(Address::parse(&String::from_utf8_lossy(bytes)))
        });
    }
}
