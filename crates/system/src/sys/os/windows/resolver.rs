//! The system's lookup of host names.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};

#[expect(clippy::disallowed_methods, reason = "all other lookups lead here")]
pub fn ask_system(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    (host, port).to_socket_addrs().map(Vec::from_iter)
}

/// `getaddrinfo` returns the loopback addresses without an entry in the file `hosts`.
pub fn knows_localhost() -> bool {
    true
}
