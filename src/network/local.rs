//! Whether a name stands for this computer.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

/// The addresses of a host, if all of them belong to this computer. Blocks for the name lookup.
pub fn addresses(host: &str) -> Option<Vec<IpAddr>> {
    let found: Vec<_> = (host, 1).to_socket_addrs().ok()?.collect();
    let is_local = |address: &SocketAddr| {
        let ip = address.ip();
        ip.is_loopback() || ip.is_unspecified() || source_for(*address).is_ok_and(|own| own == ip)
    };
    (!found.is_empty() && found.iter().all(is_local))
        .then(|| found.iter().map(SocketAddr::ip).collect())
}

/// The address from which this computer would send to another. Nothing is sent. To bind the address
/// would prove nothing where `ip_nonlocal_bind` is set.
pub fn source_for(target: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip())
}
