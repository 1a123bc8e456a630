//! Which peers a private listener serves: this computer and its containers. `[P]`
//!
//! A peer has completed TCP's handshake, so it is wherever the route to its address leads. The caller
//! asks the system for that route for each connection, since bridges come and go. In doubt, a peer is
//! refused. `aliases` must not be used for this: it only chooses an address, and guesses.

use core::fmt;
use core::net::IpAddr;

use ottla_system::sys::os::Route;

/// The bridges of Docker, Podman, CNI and nerdctl that have one of these names and a number.
const NUMBERED_BRIDGES: [&str; 5] = ["docker", "podman", "cni-podman", "cni", "nerdctl"];

/// A connection that a private listener has closed. It displays as the text of its warning and its hint.
#[derive(Clone, Copy, Debug)]
pub struct RefusedPeer {
    /// The address of the peer.
    pub address: IpAddr,
    /// The port that it has connected to.
    pub port: u16,
    /// The sentence that says how to serve it.
    pub advice: &'static str,
}

impl fmt::Display for RefusedPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, port, advice } = self;
        write!(
            f,
            "Refused a connection from {address} to port {port}, which serves only this computer \
             and its containers. {advice}."
        )
    }
}

/// Returns true for a source address that never leaves this computer. IPv6 has only one loopback address,
/// so Istio uses `::6`, from the network `::/96` that nobody routes.
pub fn is_loopback_source(peer: IpAddr) -> bool {
    match peer {
        IpAddr::V4(peer) => peer.is_loopback(),
        IpAddr::V6(peer) => peer.to_bits() >> 32 == 0,
    }
}

/// Returns true if a program on this computer has connected from `peer` to the address `local` for
/// itself. Such a connection leaves from loopback only if it goes to loopback. A sidecar such as
/// Istio's passes strangers on from 127.0.0.6 to the address that they have dialled.
pub fn is_local_client(peer: IpAddr, local: IpAddr) -> bool {
    peer == local || (is_loopback_source(peer) && local.is_loopback())
}

/// Decides about a connection from `peer` to the address `local`. `route` finds the route back, and
/// is not called for the usual clients on this computer.
pub fn admits(peer: IpAddr, local: IpAddr, route: impl FnOnce() -> Option<Route>) -> bool {
    if is_local_client(peer, local) {
        return true;
    }
    if is_loopback_source(peer) {
        return false;
    }
    // Every interface has this network, so the route does not say where the peer is.
    if matches!(peer, IpAddr::V6(peer) if peer.is_unicast_link_local()) {
        return false;
    }
    match route() {
        Some(Route::Local) => true,
        Some(Route::Direct(interface)) => is_container_bridge(&interface),
        Some(Route::Gateway) | None => false,
    }
}

/// Returns true for the default name of a container engine's bridge.
pub fn is_container_bridge(interface: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_network_id = |text: &str| {
        text.len() == 12 && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
    };
    interface == "docker_gwbridge"
        || interface.strip_prefix("br-").is_some_and(is_network_id)
        || NUMBERED_BRIDGES.iter().any(|name| interface.strip_prefix(name).is_some_and(is_number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn only_this_computer_and_its_containers_are_admitted() {
        let on = |interface: &str| Some(Route::Direct(interface.to_owned()));
        for (peer, route, is_admitted) in [
            ("192.0.2.11", Some(Route::Local), true),
            ("172.17.0.2", on("docker0"), true),
            ("172.18.0.2", on("br-0123456789ab"), true),
            ("172.19.0.2", on("docker_gwbridge"), true),
            ("10.88.0.2", on("podman0"), true),
            ("10.89.0.2", on("cni-podman12"), true),
            ("10.42.0.2", on("cni0"), true),
            ("10.4.0.2", on("nerdctl0"), true),
            ("fd00::2", on("br-0123456789ab"), true),
            ("127.0.0.6", Some(Route::Local), false),
            ("127.0.0.1", Some(Route::Local), false),
            ("192.0.2.20", on("eth0"), false),
            ("192.0.2.20", on("br0"), false),
            ("192.0.2.20", on("br-lan"), false),
            ("192.0.2.20", on("br-1f2e"), false),
            ("192.0.2.20", on("br-guestnetwork"), false),
            ("192.0.2.20", on("docker"), false),
            ("192.0.2.20", on("docker-lan0"), false),
            ("192.168.122.2", on("virbr0"), false),
            // A VPN has a more specific route into Docker's usual network.
            ("172.17.0.2", on("tun0"), false),
            ("172.17.0.2", Some(Route::Gateway), false),
            ("172.17.0.2", None, false),
            ("fe80::2", on("docker0"), false),
        ] {
            let case = format!("{peer} by {route:?}");
            assert_eq!(admits(ip(peer), ip("192.0.2.10"), || route), is_admitted, "{case}");
        }
    }

    #[test]
    fn a_sidecar_is_refused_over_ipv6_too() {
        let local = ip("2001:db8::10");
        for (peer, is_admitted) in [("::1", false), ("::6", false), ("2001:db8::6", true)] {
            assert_eq!(admits(ip(peer), local, || Some(Route::Local)), is_admitted, "{peer}");
        }
        assert!(is_local_client(ip("::6"), ip("::1")));
    }

    #[test]
    fn local_clients_need_no_route() {
        for (peer, local) in
            [("127.0.0.1", "127.0.1.1"), ("::1", "::1"), ("192.0.2.10", "192.0.2.10")]
        {
            assert!(admits(ip(peer), ip(local), || panic!("{peer} was looked up")));
        }
    }
}
