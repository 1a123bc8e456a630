//! Resolves host names, for listeners and clients alike.
//!
//! IPv4 addresses come first, as in Java. Most systems put `::1` first for `localhost`, and Kafka's
//! clients for Java would not find a listener there.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub mod static_glibc;

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};

const LOCALHOST: &str = "localhost";

/// The addresses of a host, which can itself be an address, also in brackets. Blocks.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if host.eq_ignore_ascii_case(LOCALHOST) {
        // Without an entry the system would ask DNS, which can be slow or wrong (RFC 6761).
        let hosts = std::fs::read("/etc/hosts").unwrap_or_default();
        if !has_localhost(&String::from_utf8_lossy(&hosts)) {
            return Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]);
        }
    }
    ask_system(host.trim_matches(['[', ']']), port).map(ipv4_first)
}

/// As [`resolve`], on another thread unless the host is an address.
pub async fn lookup(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![(address, port).into()]);
    }
    let host = host.to_owned();
    tokio::task::spawn_blocking(move || resolve(&host, port)).await?
}

#[expect(clippy::disallowed_methods, reason = "all other lookups lead here")]
fn ask_system(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = (host, port).to_socket_addrs().map(Vec::from_iter);
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    let found = found.or_else(|error| static_glibc::ask_modules(host, port).ok_or(error));
    found
}

fn ipv4_first(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    [ipv4, ipv6].concat()
}

fn has_localhost(hosts: &str) -> bool {
    let mut names = without_comments(hosts).flat_map(str::split_whitespace);
    names.any(|name| name.eq_ignore_ascii_case(LOCALHOST))
}

fn without_comments(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.split('#').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_comes_first_and_each_family_keeps_its_order() {
        let parse = |all: [&str; 4]| all.map(|it| it.parse().unwrap()).to_vec();
        let found = parse(["[::2]:1", "127.0.0.2:1", "[::1]:1", "127.0.0.1:1"]);
        assert_eq!(ipv4_first(found), parse(["127.0.0.2:1", "127.0.0.1:1", "[::2]:1", "[::1]:1"]));
        assert_eq!(resolve("localhost", 7).unwrap()[0].to_string(), "127.0.0.1:7");
        assert_eq!(resolve("[::1]", 7).unwrap()[0].to_string(), "[::1]:7");
    }

    #[test]
    fn a_comment_or_a_longer_name_is_no_entry_for_localhost() {
        assert!(has_localhost("# Hosts\r\n127.0.0.1\tbox LocalHost# loopback\r\n"));
        assert!(!has_localhost("# 127.0.0.1 localhost\n::1 ip6-localhost localhost6\n"));
    }
}
