//! Finds the host and the port in the value of a variable, and puts those of a proxy in their place. `[P]`

use std::ops::Range;

/// A URL without a port has that of its scheme.
const DEFAULT_PORTS: [(&str, u16); 9] = [
    ("postgres", 5432),
    ("mysql", 3306),
    ("mariadb", 3306),
    ("redis", 6379),
    ("valkey", 6379),
    ("mongodb", 27017),
    ("amqp", 5672),
    ("https", 443),
    ("http", 80),
];
const FORMS: &str = "expected a URL, a JDBC URL, host=HOST port=PORT, HOST:PORT or a port";
const ONE_HOST: &str =
    "expected one host with a TCP port, and neither several hosts nor a Unix socket";

/// An address is the server that a variable leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The name or the IP address of the server.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The value of the variable with the proxy as its host, in two parts between which the port belongs.
    around_port: (String, String),
}

impl Address {
    /// Reads a value, or returns what is wrong with it.
    pub fn parse(value: &str) -> Result<Self, &'static str> {
        let value = value.trim();
        if let Ok(port @ 1..) = value.parse() {
            return Ok(Self {
                host: "localhost".to_owned(),
                port,
                around_port: Default::default(),
            });
        } else if let Some(host) = setting(value, &["host", "server"]) {
            return Self::of_settings(value, host);
        }
        let (scheme, start) = match (value.find("://"), value.rfind("@tcp(")) {
            (_, Some(at)) => ("mysql", at + "@tcp(".len()),
            (Some(at), _) => (&value[..at], at + "://".len()),
            _ => ("", 0),
        };
        let rest = &value[start..];
        // A password can have any character but these.
        let start = start
            + rest[..rest.find(['/', '?']).unwrap_or(rest.len())].rfind('@').map_or(0, |it| it + 1);
        let end =
            value[start..].find(['/', '?', '#', ';', ')']).map_or(value.len(), |it| start + it);
        let scheme =
            scheme.trim_start_matches("jdbc:").trim_start_matches("r2dbc:").to_ascii_lowercase();
        let default = DEFAULT_PORTS.iter().find(|it| scheme.starts_with(it.0)).map(|it| it.1);
        let (host, port) = host_and_port(&value[start..end], default)?;
        Ok(Self {
            host,
            port,
            around_port: (format!("{}{PROXY_HOST}:", &value[..start]), value[end..].to_owned()),
        })
    }

    /// Reads the settings of libpq, which spaces separate, or those of .NET, which semicolons do.
    fn of_settings(value: &str, host: Range<usize>) -> Result<Self, &'static str> {
        let (name, port) =
            host_and_port(value[host.clone()].trim_matches('\''), Some(DEFAULT_PORTS[0].1))?;
        let value = format!("{}{PROXY_HOST}{}", &value[..host.start], &value[host.end..]);
        let Some(place) = setting(&value, &["port"]) else {
            let (rest, separator) =
                (value.trim_end_matches(';'), if value.contains(';') { ';' } else { ' ' });
            return Ok(Self {
                host: name,
                port,
                around_port: (format!("{rest}{separator}port="), String::new()),
            });
        };
        let port = value[place.clone()].trim_matches('\'').parse().map_err(|_| ONE_HOST)?;
        Ok(Self {
            host: name,
            port,
            around_port: (value[..place.start].to_owned(), value[place.end..].to_owned()),
        })
    }

    /// Returns the value that leads to a proxy on this port.
    pub fn through(&self, port: u16) -> String {
        format!("{}{port}{}", self.around_port.0, self.around_port.1)
    }
}

const PROXY_HOST: &str = "127.0.0.1";

/// Returns the place of the value that a list of settings has for one of these names.
fn setting(list: &str, names: &[&str]) -> Option<Range<usize>> {
    let mut start = 0;
    list.split_inclusive([' ', ';']).find_map(|piece| {
        let (at, pair) = (start, piece.trim_end_matches([' ', ';']));
        start += piece.len();
        let (name, _) = pair.split_once('=')?;
        names
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name))
            .then(|| at + name.len() + 1..at + pair.len())
    })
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

    const VALUES: [(&str, &str, u16, &str); 11] = [
        (
            "postgres://app:p@;s@db:5433/shop?a=b@c",
            "db",
            5433,
            "postgres://app:p@;s@127.0.0.1:7/shop?a=b@c",
        ),
        ("postgresql+asyncpg://[::1]/shop", "[::1]", 5432, "postgresql+asyncpg://127.0.0.1:7/shop"),
        ("jdbc:mysql://localhost/shop", "localhost", 3306, "jdbc:mysql://127.0.0.1:7/shop"),
        ("jdbc:sqlserver://db:1433;user=sa", "db", 1433, "jdbc:sqlserver://127.0.0.1:7;user=sa"),
        ("app:p/w@tcp(db:3307)/shop", "db", 3307, "app:p/w@tcp(127.0.0.1:7)/shop"),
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
    fn any_value_is_read_or_refused() {
        fuzz(3000, &VALUES.map(|it| it.0.into()), |bytes| {
            drop(Address::parse(&String::from_utf8_lossy(bytes)))
        });
    }
}
