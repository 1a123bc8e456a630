//! Resolves host names, for listeners and clients alike.
//!
//! IPv4 addresses come first, as in Java. Most systems put `::1` first for `localhost`, and Kafka's
//! clients for Java would not find a listener there.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::os::resolver::{ask_system, knows_localhost};

pub(super) const LOCALHOST: &str = "localhost";

/// The addresses of a host, which can itself be an address, also in brackets. Blocks.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if host.eq_ignore_ascii_case(LOCALHOST) && !knows_localhost() {
        // The system would ask DNS, which can be slow or wrong (RFC 6761).
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]);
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

fn ipv4_first(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    [ipv4, ipv6].concat()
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
}
