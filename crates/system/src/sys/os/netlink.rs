//! Asks Linux how it would route a packet, as `ip route get` does.
//!
//! The kernel's own answer covers what `/proc/net/route` leaves out: IPv6, and the rules and tables
//! of VPNs.
#![allow(clippy::host_endian_bytes, reason = "netlink has the processor's byte order")]

use std::io;
use std::net::IpAddr;

use libc::{NLM_F_REQUEST, RTA_DST, RTA_GATEWAY, RTA_OIF, RTA_SRC, RTM_GETROUTE, RTM_NEWROUTE};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netdevice, recv, send,
    socket_with,
};

use super::Route;

/// The size of `nlmsghdr`, which `rtmsg` follows.
const HEADER_BYTES: usize = 16;
/// The position of `rtm_type`.
const ROUTE_TYPE: usize = HEADER_BYTES + 7;
/// The position of the first attribute.
const ATTRIBUTES: usize = HEADER_BYTES + 12;
/// The attribute for a gateway of the other address family.
const RTA_VIA: u16 = 18;

pub fn find_route(from: IpAddr, to: IpAddr) -> io::Result<Route> {
    let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
    send(&socket, &request(from, to), SendFlags::empty())?;
    // The kernel has responded by the time that `send` returns.
    let mut buffer = [0; 1024];
    let (len, _) = recv(&socket, &mut buffer, RecvFlags::DONTWAIT)?;
    let interface_name = |index| netdevice::index_to_name(&socket, index).ok();
    let route = parse(&buffer[..len], interface_name).filter(|_| len < buffer.len());
    route.ok_or_else(|| io::ErrorKind::HostUnreachable.into())
}

fn request(from: IpAddr, to: IpAddr) -> Vec<u8> {
    let (family, bits) = if to.is_ipv4() { (libc::AF_INET, 32) } else { (libc::AF_INET6, 128) };
    let mut message = vec![0; ATTRIBUTES];
    message[4..6].copy_from_slice(&RTM_GETROUTE.to_ne_bytes());
    message[6..8].copy_from_slice(&(NLM_F_REQUEST as u16).to_ne_bytes());
    message[HEADER_BYTES..][..3].copy_from_slice(&[family as u8, bits, bits]);
    for (kind, address) in [(RTA_SRC, from), (RTA_DST, to)] {
        let octets = match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        message.extend((4 + octets.len() as u16).to_ne_bytes());
        message.extend(kind.to_ne_bytes());
        message.extend(octets);
    }
    let len = message.len() as u32;
    message[..4].copy_from_slice(&len.to_ne_bytes());
    message
}

/// Returns `None` if the kernel has no usable route.
fn parse(response: &[u8], interface_name: impl Fn(u32) -> Option<String>) -> Option<Route> {
    let number = |at: usize| Some(u16::from_ne_bytes(*response.get(at..)?.first_chunk()?));
    match (number(4)?, *response.get(ROUTE_TYPE)?) {
        (RTM_NEWROUTE, libc::RTN_LOCAL) => return Some(Route::Local),
        (RTM_NEWROUTE, libc::RTN_UNICAST) => {}
        _ => return None,
    }
    let (mut at, mut interface) = (ATTRIBUTES, None);
    while at < response.len() {
        match number(at + 2)? {
            RTA_GATEWAY | RTA_VIA => return Some(Route::Gateway),
            RTA_OIF => {
                interface = Some(u32::from_ne_bytes(*response.get(at + 4..)?.first_chunk()?))
            }
            _ => {}
        }
        at += usize::from(number(at)?).max(4).next_multiple_of(4);
    }
    interface_name(interface?).map(Route::Direct)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_knows_its_own_addresses() {
        let [from, to] = [[127, 0, 0, 1], [127, 0, 0, 2]].map(IpAddr::from);
        assert_eq!(find_route(from, to).unwrap(), Route::Local);
        // No computer has an address that is reserved for documentation and has the host part 0.
        assert!(find_route([198, 51, 100, 0].into(), to).is_err());
    }
}
