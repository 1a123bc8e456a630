//! Which address a client was told, and which other one may suit it. `[P]`

use core::net::IpAddr;

use ottla_config::NodeConfig;
use ottla_config::listeners::Endpoint;
use ottla_types::HostPort;

use crate::recorder::observations::{Alternative, Route};

/// The address that this broker has registered for a listener.
pub type AddressOf<'a> = &'a dyn Fn(&str) -> Option<(String, u16)>;

/// `None` if the client has shown that it reaches this address.
pub fn route(
    node: &NodeConfig,
    address_of: AddressOf<'_>,
    listener: &str,
    peer: IpAddr,
) -> Option<Route> {
    let (host, port) = address_of(listener)?;
    let port_in =
        |all: &[Endpoint]| all.iter().find(|it| it.listener == listener).map(|it| it.port);
    let bound = port_in(&node.listeners);
    let is_same_port = bound == Some(port) || bound == port_in(&node.advertised_listeners);
    if is_same_port && is_local(&host) && peer.is_loopback() {
        return None;
    }
    let alternative = alternative(node, address_of, listener, is_local(&host));
    Some(Route {
        listener: listener.into(),
        advertised: HostPort(&host, port).to_string(),
        alternative,
    })
}

/// A broker in a container often has one listener for the host, which advertises `localhost`, and one
/// for other containers. Then both are right, and the client has taken the wrong one.
fn alternative(
    node: &NodeConfig,
    address_of: AddressOf<'_>,
    listener: &str,
    was_told_local: bool,
) -> Option<Alternative> {
    let own = node.listeners.iter().find(|it| it.listener == listener)?;
    // Neither another container nor a published port reaches one on the loopback interface.
    let reachable = node.listeners.iter().filter(|it| !it.host.as_deref().is_some_and(is_local));
    let (other, (host, port)) = reachable
        .filter_map(|it| Some((it, address_of(&it.listener)?)))
        .filter(|(_, (host, _))| is_local(host) != was_told_local)
        .min_by_key(|(it, _)| {
            (it.protocol != own.protocol, it.listener != node.inter_broker_listener)
        })?;
    let mut address = HostPort(&host, port).to_string();
    // The client may use this address already, and the published port leads to the wrong listener.
    if !was_told_local {
        address = format!("{address} with the port mapping {port}:{}", other.port);
    }
    Some(Alternative {
        listener: other.listener.clone(),
        address,
        is_for_host: !was_told_local,
        protocol: (other.protocol != own.protocol).then_some(other.protocol),
    })
}

fn is_local(host: &str) -> bool {
    ["localhost", "127.0.0.1", "::1"].contains(&host)
}

#[cfg(test)]
mod tests {
    use ottla_config::Config;

    use super::*;

    fn advice(listeners: &str, advertised: &str, used: &str) -> Option<(String, bool)> {
        let config = Config::from_overrides(&[
            ("listeners", &format!("{listeners},CONTROLLER://:9")),
            ("advertised.listeners", advertised),
            (
                "listener.security.protocol.map",
                "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT,S:SSL,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "B"),
        ]);
        let config = config.unwrap();
        let address_of = |name: &str| {
            let found = config.node().advertised_listeners.iter().find(|it| it.listener == name)?;
            Some((found.host.clone()?, found.port))
        };
        let other = route(config.node(), &address_of, used, [172, 18, 0, 3].into())?.alternative?;
        Some((other.address, other.protocol.is_some()))
    }

    #[test]
    fn the_alternative_is_a_listener_for_the_other_side_of_the_container() {
        let found =
            |address: &str, has_other_protocol| Some((address.to_owned(), has_other_protocol));
        let all = "S://:4,C://:3,A://:1,B://:2";
        let told = "S://ottla:4,C://host.docker.internal:3,A://localhost:7,B://ottla:2";
        let for_host = "localhost:7 with the port mapping 7:1";
        assert_eq!(advice(all, told, "A"), found("ottla:2", false));
        assert_eq!(advice(all, told, "B"), found(for_host, false));
        assert_eq!(advice(all, told, "S"), found(for_host, true));
        assert_eq!(advice("A://:1,B://:2", "A://localhost:1,B://127.0.0.1:2", "A"), None);
        assert_eq!(advice("A://:1,B://localhost:2", "A://ottla:1,B://localhost:2", "A"), None);
    }
}
