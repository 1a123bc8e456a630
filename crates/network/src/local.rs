//! Whether a name stands for this computer.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use ottla_system::sys::resolver;

/// The addresses of a host, if all of them belong to this computer. Blocks for the name lookup.
pub fn addresses(host: &str) -> Option<Vec<IpAddr>> {
    let found: Vec<_> = resolver::resolve(host, 1).ok()?.iter().map(SocketAddr::ip).collect();
    (!found.is_empty() && found.iter().copied().all(is_local)).then_some(found)
}

/// True if the addresses of a host are those of the computer from which `peer` has connected. This
/// computer has several, and connects to itself from any of them.
pub fn is_same_computer(host: &[IpAddr], peer: IpAddr) -> bool {
    let peer = peer.to_canonical();
    host.contains(&peer) || (is_local(peer) && host.iter().copied().any(is_local))
}

fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || ip.is_unspecified() || source_for((ip, 1).into()).is_ok_and(|own| own == ip)
}

/// The address from which this computer would send to another. Nothing is sent. To bind the address
/// would prove nothing where `ip_nonlocal_bind` is set.
fn source_for(target: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_the_computer_of_local_peers_only() {
        let same = |host: &str, peer: &str| {
            is_same_computer(&[host.parse().unwrap()], peer.parse().unwrap())
        };
        assert!(same("127.0.0.2", "127.0.0.1") && same("127.0.0.1", "::ffff:127.0.0.1"));
        assert!(same("203.0.113.7", "::ffff:203.0.113.7"));
        assert!(!same("127.0.0.1", "203.0.113.7") && !same("203.0.113.7", "127.0.0.1"));
        assert!(!same("203.0.113.7", "203.0.113.8"));
    }
}
