//! Addresses as text. `[P]`

use std::fmt;

/// A host and a port, as they are written in settings, URLs and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPort<'a>(pub &'a str, pub u16);

impl<'a> HostPort<'a> {
    /// Parses `host:port`, `[v6]:port` or `v6:port`. The host can be empty, and loses its brackets.
    pub fn parse(address: &'a str) -> Option<Self> {
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_prefix('[');
        let host = host.trim_suffix(']');
        let is_host = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
        if !host.chars().all(is_host) || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        Some(Self(host, port.parse().ok()?))
    }
}

/// Puts an IPv6 address in brackets, unless it has them.
impl fmt::Display for HostPort<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(host, port) = self;
        match host.contains(':') && !host.starts_with('[') {
            true => write!(f, "[{host}]:{port}"),
            false => write!(f, "{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_printed_as_it_is_parsed() {
        for (text, host) in [("kafka:1", "kafka"), (":1", ""), ("[::1]:1", "::1")] {
            assert_eq!(HostPort::parse(text), Some(HostPort(host, 1)));
            assert_eq!(HostPort(host, 1).to_string(), text);
        }
        assert_eq!(HostPort("[::1]", 1).to_string(), "[::1]:1");
        for text in ["kafka", "kafka:", "kafka:+1", "kafka:65536", "user@kafka:1"] {
            assert_eq!(HostPort::parse(text), None, "{text}");
        }
    }
}
