//! The system's lookup of host names.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub mod static_glibc;

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};

use crate::sys::resolver::LOCALHOST;

#[expect(clippy::disallowed_methods, reason = "all other lookups lead here")]
pub fn ask_system(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = (host, port).to_socket_addrs().map(Vec::from_iter);
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    let found = found.or_else(|error| static_glibc::ask_modules(host, port).ok_or(error));
    found
}

/// True if the system resolves `localhost` without DNS.
pub fn knows_localhost() -> bool {
    let hosts = std::fs::read("/etc/hosts").unwrap_or_default();
    has_localhost(&String::from_utf8_lossy(&hosts))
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
    fn a_comment_or_a_longer_name_is_no_entry_for_localhost() {
        assert!(has_localhost("# Hosts\r\n127.0.0.1\tbox LocalHost# loopback\r\n"));
        assert!(!has_localhost("# 127.0.0.1 localhost\n::1 ip6-localhost localhost6\n"));
    }
}
