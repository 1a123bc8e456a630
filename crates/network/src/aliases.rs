//! Further names of a listener in a container, for clients that know it by different addresses.
//!
//! The host reaches a container as `localhost`, other containers by its address. An alias
//! `NAME@HOST` is registered like any listener, and a connection belongs to one by where it came
//! from. So every response that names the broker is right without knowing of this.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::{ListenerInfo, local, routes};

const LOCALHOST: &str = "localhost";

/// The address from which Docker Desktop forwards published ports.
const DOCKER_DESKTOP: Ipv4Addr = Ipv4Addr::new(192, 168, 65, 1);

/// Which connections get an alias.
#[derive(Clone, Copy, Debug)]
pub struct Origins {
    /// Those from the container's host, through a published port.
    pub host: bool,
    /// Those from the container itself, and from other containers.
    pub containers: bool,
}

/// The aliases of one listener.
#[derive(Debug)]
pub struct Aliases {
    origins: Origins,
    gateways: Vec<IpAddr>,
    localhost: Arc<ListenerInfo>,
    /// One for each address of the container.
    by_address: Vec<(IpAddr, Arc<ListenerInfo>)>,
}

impl Aliases {
    /// The aliases for the networks that the container has now.
    pub fn new(listener: &ListenerInfo, origins: Origins) -> Self {
        let table = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
        let gateways: Vec<_> = routes::gateways(&table).into_iter().map(IpAddr::from).collect();
        let own =
            gateways.iter().filter_map(|gateway| local::source_for((*gateway, 1).into()).ok());
        let own = own.collect();
        Self::with_addresses(listener, origins, gateways, own)
    }

    fn with_addresses(
        listener: &ListenerInfo,
        origins: Origins,
        mut gateways: Vec<IpAddr>,
        mut own: Vec<IpAddr>,
    ) -> Self {
        let alias = |host: &str| {
            let name = format!("{}@{host}", listener.name).to_uppercase();
            Arc::new(ListenerInfo { name, kind: listener.kind })
        };
        gateways.push(DOCKER_DESKTOP.into());
        own.retain(|_| origins.containers);
        own.sort_unstable();
        own.dedup();
        let by_address = own.into_iter().map(|own| (own, alias(&own.to_string()))).collect();
        Self { origins, gateways, localhost: alias(LOCALHOST), by_address }
    }

    /// The name of each alias, and the host that it advertises.
    pub fn hosts(&self) -> impl Iterator<Item = (&str, String)> {
        let others = self.by_address.iter().map(|(own, alias)| (&*alias.name, own.to_string()));
        [(&*self.localhost.name, LOCALHOST.to_owned())].into_iter().chain(others)
    }

    /// The alias for a connection from `peer` to the address `local`.
    pub fn choose(&self, peer: IpAddr, local: IpAddr) -> Option<&Arc<ListenerInfo>> {
        // Rootless engines and `kubectl port-forward` connect from inside.
        let is_inside = peer.is_loopback() || peer == local;
        let is_host = self.gateways.contains(&peer);
        if (is_inside && self.origins.containers) || (is_host && self.origins.host) {
            return Some(&self.localhost);
        }
        self.by_address.iter().find(|(own, _)| *own == local).map(|(_, alias)| alias)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::apis::ListenerKind;

    /// The advertised host for a client of a container that has 192.0.2.7; empty without an alias.
    fn host(origins: Origins, peer: &str, local: &str) -> String {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let listener = ListenerInfo { name: "A".to_owned(), kind: ListenerKind::Broker };
        let (gateways, own) = (vec![ip("192.0.2.1")], vec![ip("192.0.2.7"), ip("192.0.2.7")]);
        let aliases = Aliases::with_addresses(&listener, origins, gateways, own);
        let chosen = aliases.choose(ip(peer), ip(local)).map(|alias| &*alias.name);
        aliases.hosts().filter(|(name, _)| Some(*name) == chosen).map(|(_, host)| host).collect()
    }

    #[test]
    fn clients_get_the_address_by_which_they_reach_the_container() {
        let all = Origins { host: true, containers: true };
        let (only_host, in_pod) =
            (Origins { containers: false, ..all }, Origins { host: false, ..all });
        for (peer, local, expected) in [
            ("192.0.2.1", "192.0.2.7", ["localhost", "localhost", "192.0.2.7"]),
            ("192.168.65.1", "192.0.2.7", ["localhost", "localhost", "192.0.2.7"]),
            ("192.0.2.8", "192.0.2.7", ["192.0.2.7", "", "192.0.2.7"]),
            ("127.0.0.1", "127.0.0.1", ["localhost", "", "localhost"]),
            ("192.0.2.7", "192.0.2.7", ["localhost", "", "localhost"]),
            ("198.51.100.3", "198.51.100.2", ["", "", ""]),
        ] {
            let found = [all, only_host, in_pod].map(|origins| host(origins, peer, local));
            assert_eq!(found, expected, "{peer}");
        }
    }
}
