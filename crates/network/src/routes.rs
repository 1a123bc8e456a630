//! The IPv4 networks of a computer or container, from `/proc/net/route`. `[P]`

use core::net::Ipv4Addr;

/// How the bridges of Docker, Podman and nerdctl begin.
const CONTAINER_BRIDGES: [&str; 5] = ["docker", "br-", "podman", "cni", "nerdctl"];

/// A routing table.
#[derive(Debug)]
pub struct Routes(Vec<Route>);

#[derive(Debug)]
struct Route {
    interface: String,
    network: Ipv4Addr,
    gateway: Ipv4Addr,
    mask: Ipv4Addr,
}

impl Routes {
    pub fn parse(table: &str) -> Self {
        let route = |line: &str| {
            let mut fields = line.split_whitespace();
            let interface = fields.next()?.to_owned();
            let network = address(fields.next()?)?;
            let gateway = address(fields.next()?)?;
            let mask = address(fields.nth(4)?)?;
            Some(Route { interface, network, gateway, mask })
        };
        Self(table.lines().filter_map(route).collect())
    }

    /// True if the address is reached without a gateway.
    pub fn is_attached(&self, address: Ipv4Addr) -> bool {
        self.attached().any(|route| address & route.mask == route.network)
    }

    /// True if the address is that of a container on this computer.
    pub fn is_on_bridge(&self, address: Ipv4Addr) -> bool {
        let mut routes = self.attached().filter(|route| address & route.mask == route.network);
        routes.any(|route| CONTAINER_BRIDGES.iter().any(|name| route.interface.starts_with(name)))
    }

    /// True for the addresses from which a container's host connects: the gateways, and the first
    /// address of each attached network, which Docker and Podman give to the bridge. Only one network
    /// has a route through its gateway.
    pub fn is_gateway(&self, address: Ipv4Addr) -> bool {
        let is_first = |route: &Route| {
            address & route.mask == route.network && (address & !route.mask).to_bits() == 1
        };
        self.0.iter().any(|route| route.gateway == address) || self.attached().any(is_first)
    }

    /// True for the table of Docker's host, which a container has with `--network host`.
    pub fn is_of_docker_host(&self) -> bool {
        self.0.iter().any(|route| route.interface == "docker0")
    }

    /// The default route of a tunnel has no gateway either, but is no network.
    fn attached(&self) -> impl Iterator<Item = &Route> {
        self.0
            .iter()
            .filter(|route| route.gateway.is_unspecified() && !route.network.is_unspecified())
    }
}

/// The kernel prints an address in network order as if it were a number of the processor.
fn address(hex: &str) -> Option<Ipv4Addr> {
    u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from_bits(u32::from_be(bits)))
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const TABLE: &str = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n\
                         eth0\t00000000\tFE0200C0\t0003\t0\t0\t0\t00000000\t0\n\
                         eth1\t006433C6\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\n\
                         eth2\t077100CB\t00000000\t0005\t0\t0\t0\tFFFFFFFF\t0\n";

    #[test]
    fn each_network_has_a_gateway() {
        let routes = Routes::parse(TABLE);
        for (address, is_attached, is_gateway) in [
            ([192, 0, 2, 254], false, true),
            ([198, 51, 100, 1], true, true),
            ([198, 51, 100, 2], true, false),
            ([203, 0, 113, 7], true, false),
            ([203, 0, 113, 8], false, false),
        ] {
            assert_eq!(routes.is_attached(address.into()), is_attached, "{address:?}");
            assert_eq!(routes.is_gateway(address.into()), is_gateway, "{address:?}");
        }
    }

    #[test]
    fn damaged_lines_are_skipped() {
        fuzz(500, &[TABLE.into()], |bytes| {
            assert!(
                !Routes::parse(&String::from_utf8_lossy(bytes)).is_attached(Ipv4Addr::UNSPECIFIED)
            );
        });
    }
}
