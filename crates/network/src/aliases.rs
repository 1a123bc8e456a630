//! Further names of a listener, for clients that know a single broker by different addresses.
//!
//! The host reaches a container as `localhost`, and containers reach each other and their host by an
//! address. A connection belongs to an alias `NAME@HOST` by where it came from, and responses name that
//! host. Only `NAME@LOCALHOST` is registered, since networks come and go while the broker runs.

use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ottla_system::sys::os::process::open_proc;
use ottla_system::sys::os::{self, Route};

use super::ListenerInfo;
use super::peer_gate::{is_container_bridge, is_loopback_source};
use super::routes::Routes;

/// Addresses from which Docker Desktop and Podman's virtual machine forward published ports. With the
/// host's network, they are on one of the container's own.
const FORWARDERS: [Ipv4Addr; 2] = [Ipv4Addr::new(192, 168, 65, 1), Ipv4Addr::new(192, 168, 127, 1)];

/// In the names of Docker Desktop's kernels. There a published port can be forwarded from any address.
const DESKTOP_KERNELS: [&str; 2] = ["linuxkit", "microsoft"];

/// Enough for a thousand routes.
const MAX_TABLE_BYTES: u64 = 128 << 10;

/// Where the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Directly on a computer. The listener itself advertises `localhost`.
    Computer,
    /// The same, opened to other hosts with `--host`.
    OpenComputer,
    /// Like `Computer`, in a container of another image, such as one for development.
    OtherImage,
    /// In Ottla's image. The listener itself advertises the container's name.
    Container,
    /// The same, where the settings ask for that name, but the host cannot resolve it.
    ContainerByName,
    /// In Kubernetes or ECS, where the gateway is not the developer's computer.
    Pod,
}

/// Where a connection came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Loopback,
    /// The address that it connected to. Rootless engines forward so, into containers and out of them.
    OwnAddress,
    /// A container on a bridge of this computer.
    Bridged,
    /// Another host on an attached network. It can be the end of an SSH tunnel.
    Neighbour,
    /// The published port of a container or a virtual machine.
    Forwarded,
    /// Another host beyond a gateway, or behind a sidecar.
    Routed,
    /// Other connections over IPv6.
    Unknown,
}

/// The host that a client is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Advertised {
    OfListener,
    Localhost,
    /// The address that it connected to.
    Destination,
}

fn decide(placement: Placement, origin: Origin) -> Advertised {
    use Origin::{Bridged, Forwarded, Loopback, Neighbour, OwnAddress, Routed};
    match (placement, origin) {
        (Placement::Computer, OwnAddress | Bridged) => Advertised::Destination,
        (Placement::OpenComputer, origin) if origin != Loopback => Advertised::Destination,
        (Placement::OtherImage, Bridged | Neighbour) => Advertised::Destination,
        (Placement::Container, Bridged | Neighbour | Routed) => Advertised::Destination,
        (Placement::Container, Loopback | OwnAddress | Forwarded) => Advertised::Localhost,
        (Placement::ContainerByName, Forwarded) => Advertised::Localhost,
        (Placement::Pod, Bridged | Neighbour | Forwarded | Routed) => Advertised::Destination,
        // `kubectl port-forward` connects from inside.
        (Placement::Pod, Loopback | OwnAddress) => Advertised::Localhost,
        _ => Advertised::OfListener,
    }
}

/// The aliases of one listener.
#[derive(Debug)]
pub struct Aliases {
    placement: Placement,
    is_on_docker_desktop: bool,
    localhost: Arc<ListenerInfo>,
    /// `None` while they are unknown, which on other systems than Linux they stay.
    routes: Option<Routes>,
    read_routes: fn() -> io::Result<Routes>,
    find_route: fn(IpAddr, IpAddr) -> io::Result<Route>,
}

impl Aliases {
    pub fn new(listener: &ListenerInfo, placement: Placement) -> Self {
        let kernel =
            open_proc("sys/kernel/osrelease").and_then(io::read_to_string).unwrap_or_default();
        let is_on_docker_desktop = DESKTOP_KERNELS.iter().any(|name| kernel.contains(name));
        Self {
            placement,
            is_on_docker_desktop,
            localhost: alias(listener, "LOCALHOST"),
            routes: None,
            read_routes,
            find_route: os::find_route,
        }
    }

    /// The name that the broker must register, with the host `localhost`.
    pub fn registered_name(&self) -> &str {
        &self.localhost.name
    }

    /// The alias for a connection from `peer` to the address `local`.
    pub fn choose(&mut self, peer: IpAddr, local: IpAddr) -> Option<Arc<ListenerInfo>> {
        // Such an address needs the name of an interface, which only the client knows.
        let is_usable = !matches!(local, IpAddr::V6(local) if local.is_unicast_link_local());
        match decide(self.placement, self.origin(peer, local)) {
            Advertised::Localhost => Some(Arc::clone(&self.localhost)),
            Advertised::Destination if is_usable => {
                Some(alias(&self.localhost, &local.to_string()))
            }
            Advertised::Destination | Advertised::OfListener => None,
        }
    }

    fn origin(&mut self, peer: IpAddr, local: IpAddr) -> Origin {
        match peer {
            _ if is_loopback_source(peer) && local.is_loopback() => Origin::Loopback,
            _ if is_loopback_source(peer) => Origin::Routed,
            _ if peer == local => Origin::OwnAddress,
            IpAddr::V4(peer) => self.origin_by_route(peer),
            IpAddr::V6(_) => match (self.find_route)(local, peer) {
                Ok(Route::Direct(interface)) if is_container_bridge(&interface) => Origin::Bridged,
                _ => Origin::Unknown,
            },
        }
    }

    fn origin_by_route(&mut self, peer: Ipv4Addr) -> Origin {
        // Its network can be new. If descriptors are exhausted, the old routes stay.
        if !self.routes.as_ref().is_some_and(|routes| routes.is_attached(peer))
            && let Ok(routes) = (self.read_routes)()
        {
            self.routes = Some(routes);
        }
        match &self.routes {
            _ if FORWARDERS.contains(&peer) => Origin::Forwarded,
            None => Origin::Bridged,
            Some(routes) if routes.is_gateway(peer) => Origin::Forwarded,
            Some(routes) if routes.is_on_bridge(peer) => Origin::Bridged,
            Some(routes) if routes.is_attached(peer) => Origin::Neighbour,
            // With the network of Docker's host, no port is published.
            Some(routes) if self.is_on_docker_desktop && !routes.is_of_docker_host() => {
                Origin::Forwarded
            }
            Some(_) => Origin::Routed,
        }
    }
}

fn alias(listener: &ListenerInfo, host: &str) -> Arc<ListenerInfo> {
    let name = format!("{}@{host}", listener.configured_name());
    Arc::new(ListenerInfo { name, kind: listener.kind })
}

fn read_routes() -> io::Result<Routes> {
    let mut table = Vec::new();
    open_proc("net/route")?.take(MAX_TABLE_BYTES).read_to_end(&mut table)?;
    Ok(Routes::parse(&String::from_utf8_lossy(&table)))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::apis::ListenerKind;

    use super::Placement::*;
    use super::*;

    const OWN: &str = "192.0.2.7";
    const LOCAL: &str = "LOCALHOST";

    /// Those of a broker on the network 192.0.2.0/24.
    fn aliases(placement: Placement) -> Aliases {
        let listener = ListenerInfo { name: "A".to_owned(), kind: ListenerKind::Broker };
        let read_routes = || Ok(Routes::parse("eth0 000200C0 00000000 1 0 0 0 00FFFFFF"));
        Aliases { read_routes, is_on_docker_desktop: false, ..Aliases::new(&listener, placement) }
    }

    /// Empty without an alias.
    fn host(aliases: &mut Aliases, peer: &str, local: &str) -> String {
        let alias = aliases.choose(peer.parse().unwrap(), local.parse().unwrap());
        alias.map_or_default(|alias| alias.name.replace("A@", ""))
    }

    #[test]
    fn clients_get_the_address_by_which_they_reach_the_broker() {
        let mut all = [Computer, OtherImage, Container, ContainerByName, Pod].map(aliases);
        for (peer, local, expected) in [
            ("192.0.2.1", OWN, ["", "", LOCAL, LOCAL, OWN]),
            ("192.168.65.1", OWN, ["", "", LOCAL, LOCAL, OWN]),
            ("203.0.113.9", OWN, ["", "", OWN, "", OWN]),
            ("192.0.2.8", OWN, ["", OWN, OWN, "", OWN]),
            ("127.0.0.1", "127.0.0.1", ["", "", LOCAL, "", LOCAL]),
            ("127.0.0.6", OWN, ["", "", OWN, "", OWN]),
            (OWN, OWN, [OWN, "", LOCAL, "", LOCAL]),
            ("fe80::7", "fe80::7", ["", "", LOCAL, "", LOCAL]),
            ("2001:db8::8", "2001:db8::7", [""; 5]),
        ] {
            assert_eq!(all.each_mut().map(|it| host(it, peer, local)), expected, "{peer}");
        }
    }

    #[test]
    fn a_container_that_uses_ipv6_gets_the_address_that_it_dialled() {
        let mut aliases = aliases(Computer);
        aliases.find_route = |_, _| Ok(Route::Direct("docker0".to_owned()));
        assert_eq!(host(&mut aliases, "fd00::2", "fd00::1"), "fd00::1");
        aliases.find_route = |_, _| Ok(Route::Direct("eth0".to_owned()));
        assert_eq!(host(&mut aliases, "fd00::2", "fd00::1"), "");
    }

    #[test]
    fn an_opened_broker_tells_other_hosts_the_address_that_they_dialled() {
        let mut aliases = aliases(OpenComputer);
        for peer in ["192.0.2.1", "192.0.2.8", "203.0.113.9", OWN] {
            assert_eq!(host(&mut aliases, peer, OWN), OWN, "{peer}");
        }
        assert_eq!(host(&mut aliases, "2001:db8::8", "2001:db8::7"), "2001:db8::7");
        assert_eq!(host(&mut aliases, "127.0.0.1", "127.0.0.1"), "");
    }

    #[test]
    fn docker_desktop_forwards_from_any_address_unless_the_container_has_its_network() {
        let mut aliases = Aliases { is_on_docker_desktop: true, ..aliases(Container) };
        assert_eq!(host(&mut aliases, "203.0.113.9", OWN), LOCAL);
        aliases.read_routes = || Ok(Routes::parse("docker0 006433C6 00000000 1 0 0 0 00FFFFFF"));
        assert_eq!(host(&mut aliases, "203.0.113.9", OWN), OWN);
    }

    #[test]
    fn a_network_counts_from_when_it_is_attached() {
        let mut aliases = aliases(Computer);
        assert_eq!(host(&mut aliases, "198.51.100.3", OWN), "");
        aliases.read_routes = || Ok(Routes::parse("br-1f2e 006433C6 00000000 1 0 0 0 00FFFFFF"));
        assert_eq!(host(&mut aliases, "198.51.100.3", OWN), OWN);
    }
}
