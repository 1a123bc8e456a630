//! Reads `--via` and `--stub`, and refuses a server elsewhere unless the user has written it out.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ottla_network::is_container_bridge;
use ottla_system::sys::os::{self, Route};
use ottla_system::sys::resolver;

use super::address::Address;
use crate::{Error, Options, secrets};

/// A dependency is a server that the service reaches through a proxy, or that a stub stands in for.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// The name of its environment variable, or `port 5432` if the address is in the service's code.
    pub name: String,
    /// The server, unless it is a stub.
    pub server: Option<Server>,
}

/// This is the real server behind a proxy.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its host and port, and the variable's value around them.
    pub address: Address,
    /// The addresses of that host. They are looked up once, so that the ones that were checked are used.
    pub sockets: Vec<SocketAddr>,
    /// The variable's real value, or `None` if there is no variable.
    pub value: Option<String>,
    /// The port on which the proxy listens, or 0 for any.
    pub proxy_port: u16,
}

impl Dependency {
    /// Returns the dependencies that the options name.
    pub fn all(options: &Options) -> Result<Vec<Self>, Error> {
        let via = |text: &String| {
            // A value that cannot be read can have a password anywhere.
            let name = text.split(['=', ':']).next().unwrap_or_default();
            Self::via(text).map_err(|it| Error::Usage(format!("--via {name}: {it}")))
        };
        let mut all = options.via.iter().map(via).collect::<Result<Vec<_>, _>>()?;
        all.extend(options.stub.iter().map(|name| Self { name: name.clone(), server: None }));
        match all
            .iter()
            .enumerate()
            .find(|(index, it)| all[..*index].iter().any(|other| other.name == it.name))
        {
            Some((_, twice)) => {
                Err(Error::Usage(format!("--via and --stub name {} twice", twice.name)))
            }
            None => Ok(all),
        }
    }

    fn via(text: &str) -> Result<Self, String> {
        let forwarded =
            text.split_once(':').and_then(|(port, rest)| Some((port.parse().ok()?, rest)));
        let (name, value, proxy_port) = match (forwarded, text.split_once('=')) {
            (Some((port @ 1.., rest)), _) => (format!("port {port}"), rest.to_owned(), port),
            _ if text
                .split('=')
                .next()
                .is_none_or(|it| it.is_empty() || it.contains([':', '/'])) =>
            {
                return Err("expected NAME, NAME=VALUE or PORT:HOST:PORT, where NAME is an environment variable".to_owned());
            }
            (_, Some((name, value))) => (name.to_owned(), value.to_owned(), 0),
            _ => {
                let unset = |_| {
                    format!(
                        "this environment variable is not set. If the service takes it from a file such as .env, pass --via {text}=VALUE"
                    )
                };
                (text.to_owned(), std::env::var(text).map_err(unset)?, 0)
            }
        };
        let address = Address::parse(&value)?;
        let Address { host, port, passwords, .. } = &address;
        passwords.iter().for_each(|it| secrets::remember(it));
        let sockets = resolver::resolve(host, *port)
            .map_err(|it| format!("{host} cannot be resolved: {it}"))?;
        if name == text && !sockets.iter().all(|it| is_local(it.ip(), route_to)) {
            return Err(format!(
                "{host} is neither this computer nor one of its containers. Faults repeat calls, and the proxy turns TLS off. If it is a server for tests, write its address out: --via {text}=VALUE"
            ));
        } else if *port == proxy_port && sockets.iter().any(|it| it.ip().is_loopback()) {
            return Err(format!(
                "the proxy needs port {port} for itself. Let the server listen on another one"
            ));
        }
        let value = (proxy_port == 0).then_some(value);
        Ok(Self { name, server: Some(Server { address, sockets, value, proxy_port }) })
    }

    /// Returns the option as the user has given it, without a value.
    pub fn option(&self) -> String {
        match &self.server {
            None => format!("--stub {}", self.name),
            Some(Server { proxy_port: 0, .. }) => format!("--via {}", self.name),
            Some(Server { proxy_port, address, .. }) => {
                format!("--via {proxy_port}:{}:{}", address.host, address.port)
            }
        }
    }
}

fn route_to(address: IpAddr) -> Option<Route> {
    let any =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    os::find_route(any, address).ok()
}

/// Returns true for an address of this computer or of one of its containers.
fn is_local(address: IpAddr, route: impl FnOnce(IpAddr) -> Option<Route>) -> bool {
    address.is_loopback()
        || address.is_unspecified()
        || match route(address) {
            Some(Route::Local) => true,
            Some(Route::Direct(interface)) => is_container_bridge(&interface),
            Some(Route::Gateway) | None => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_computer_and_its_containers_are_local() {
        let on = |interface: &str| Some(Route::Direct(interface.to_owned()));
        for (route, expected) in [
            (Some(Route::Local), true),
            (on("docker0"), true),
            (on("eth0"), false),
            (on("tun0"), false),
            (Some(Route::Gateway), false),
            (None, false),
        ] {
            assert!(is_local(Ipv4Addr::LOCALHOST.into(), |_| route.clone()));
            assert_eq!(is_local([192, 0, 2, 7].into(), |_| route), expected);
        }
    }
}
