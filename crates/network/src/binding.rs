//! Binds the sockets of a listener, unless another program has its port, and accepts connections.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::task::Poll;

use ottla_system::sys::{os, resolver};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpStream;
use tracing::warn;

use super::MismatchObserver;
use super::listener::SocketSettings;
use super::peer_gate::{self, RefusedPeer};

pub(super) const ANY_IPV4: &str = "0.0.0.0";

/// A private listener reports the refusals of at most this many addresses, and logs the first of each.
const MAX_LOGGED_PEERS: usize = 100;

/// True if a listener on `host:port` would fail because the port is in use.
pub fn is_port_taken(host: &str, port: u16) -> bool {
    bind(host, port, &SocketSettings::default()).is_err_and(|error| is_in_use(&error))
}

/// The sockets of one listener.
pub(super) struct Bound {
    /// The address of the first one, with the real port; `[::]` for all addresses of both families.
    pub address: SocketAddr,
    pub sockets: Vec<TcpListener>,
    /// It should have had `::1`, too, but another program has the port there.
    pub is_ipv6_taken: bool,
    /// It has only [`SocketSettings::fallback_host`], because another program has the port elsewhere.
    pub has_fallen_back: bool,
}

/// Binds to `host`, or to the fallback in the settings if another program has the port on `host`.
pub(super) fn bind(host: &str, port: u16, settings: &SocketSettings) -> io::Result<Bound> {
    let fallback = match (bind_host(host, port, settings), &settings.fallback_host) {
        (Err(error), Some(fallback)) if is_in_use(&error) => fallback,
        (result, _) => return result,
    };
    // A predecessor that has both may end at any moment, so only a failure after this one counts.
    drop(bind_host(fallback, port, settings)?);
    bind_host(host, port, settings)
        .or_else(|_| Ok(Bound { has_fallen_back: true, ..bind_host(fallback, port, settings)? }))
}

/// Binds to the first of the host's addresses that this computer has. A name for both loopback
/// addresses gets both: Java connects to 127.0.0.1, and other clients may try only `::1`.
fn bind_host(host: &str, port: u16, settings: &SocketSettings) -> io::Result<Bound> {
    let is_dual_stack = host.is_empty() || (host == ANY_IPV4 && !settings.ipv4_only);
    let addresses: Vec<SocketAddr> =
        if is_dual_stack && settings.private.is_some() && !os::can_find_routes() {
            vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]
        } else if is_dual_stack {
            vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]
        } else {
            resolver::resolve(host, port)?
        };
    // If two listeners of this node share the port, one would find the other in its way.
    let leaves_overlaps_to_system = os::refuses_overlapping_binds() || settings.ipv4_only;
    let first = bind_first(&addresses, leaves_overlaps_to_system, |it| bind_one(it, settings))?;
    let mut address = first.local_addr()?;
    address.set_ip(address.ip().to_canonical());
    let sockets = match address.ip() == Ipv6Addr::UNSPECIFIED {
        true => split_by_family(first, address, settings)?,
        false => vec![first],
    };
    let mut bound = Bound { address, sockets, is_ipv6_taken: false, has_fallen_back: false };
    let names_both =
        address.ip().is_loopback() && addresses.iter().any(|it| it.ip() == Ipv6Addr::LOCALHOST);
    let adds_loopback = settings.adds_loopback && !address.ip().is_unspecified();
    if adds_loopback && address.ip() != Ipv4Addr::LOCALHOST {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()));
        let second =
            bind_first(&[loopback], leaves_overlaps_to_system, |it| bind_one(it, settings));
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{error} at {loopback}"));
        bound.sockets.push(second.map_err(named)?);
    }
    if (address.is_ipv4() && (names_both || is_dual_stack))
        || (adds_loopback && address.ip() != Ipv6Addr::LOCALHOST)
    {
        match bind_one((Ipv6Addr::LOCALHOST, address.port()).into(), settings) {
            Ok(second) => bound.sockets.push(second),
            // Kafka needs no IPv6 for `localhost`, so no error there stops the start.
            Err(error) => bound.is_ipv6_taken = is_in_use(&error),
        }
    }
    Ok(bound)
}

/// Replaces a dual-stack socket, which has found a port that is free in both families, by a socket
/// for each. WSL2 relays a port from Windows only in the family of its socket, so Java's clients of
/// `localhost`, which connect to 127.0.0.1, would be refused.
fn split_by_family(
    dual_stack: TcpListener,
    address: SocketAddr,
    settings: &SocketSettings,
) -> io::Result<Vec<TcpListener>> {
    // Where it is not in the way, it keeps the system from giving the port to another program.
    let _reservation = os::BINDS_BESIDE_RESERVATION.then_some(dual_stack);
    let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
    let split = || Ok(vec![open(ipv4, false, settings)?, open(address, false, settings)?]);
    // A sandbox may allow only sockets of IPv6.
    split().or_else(|_: io::Error| Ok(vec![bind_one(address, settings)?]))
}

/// Accepts connections on the sockets of one listener.
#[derive(Debug)]
pub struct Acceptor {
    sockets: Vec<tokio::net::TcpListener>,
    private: Option<&'static str>,
    observer: Option<Arc<dyn MismatchObserver>>,
    /// The addresses whose refusal has been logged.
    logged_peers: Vec<IpAddr>,
}

impl Acceptor {
    pub(super) fn new(sockets: Vec<TcpListener>, settings: &SocketSettings) -> io::Result<Self> {
        let sockets = sockets.into_iter().map(tokio::net::TcpListener::from_std);
        let sockets = sockets.collect::<Result<_, _>>()?;
        Ok(Self { sockets, private: settings.private, observer: None, logged_peers: Vec::new() })
    }

    /// Tells the observer, if there is one, of the peers that a private listener refuses.
    #[must_use]
    pub fn with_observer(self, observer: Option<Arc<dyn MismatchObserver>>) -> Self {
        Self { observer, ..self }
    }

    /// The next connection and its peer. None is lost if the future is dropped. A private listener
    /// closes the connections of other hosts before it reads from them.
    pub async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            // The sockets take turns, so that a busy one cannot starve the other.
            self.sockets.reverse();
            let (stream, peer) = poll_fn(|context| {
                let mut polled = self.sockets.iter().map(|socket| socket.poll_accept(context));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            })
            .await?;
            let Some(advice) = self.private else { return Ok((stream, peer)) };
            let (address, local) = (peer.ip().to_canonical(), stream.local_addr()?);
            let own = local.ip().to_canonical();
            if peer_gate::admits(address, own, || os::find_route(own, address).ok()) {
                return Ok((stream, peer));
            }
            self.report(RefusedPeer { address, port: local.port(), advice });
        }
    }

    fn report(&mut self, peer: RefusedPeer) {
        if !self.logged_peers.contains(&peer.address) {
            if self.logged_peers.len() == MAX_LOGGED_PEERS {
                return;
            }
            self.logged_peers.push(peer.address);
            warn!("{peer}");
        }
        if let Some(observer) = &self.observer {
            observer.refused_peer(peer);
        }
    }
}

fn bind_first<S>(
    addresses: &[SocketAddr],
    system_refuses_overlaps: bool,
    bind: impl Fn(SocketAddr) -> io::Result<S>,
) -> io::Result<S> {
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for &address in addresses {
        if !system_refuses_overlaps && address.port() != 0 {
            // Only equal addresses conflict there, so each of the others is bound for a moment.
            let others = overlapping(address.ip()).iter();
            let mut errors = others.filter_map(|ip| bind((*ip, address.port()).into()).err());
            errors.find(is_in_use).map_or(Ok(()), Err)?;
        }
        match bind(address) {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
        // On the next address of a name, the listener would share its clients with the other
        // program. But if that has only IPv6, a listener for all addresses can still have IPv4.
        let can_leave_ipv6 = address.ip().is_unspecified() && system_refuses_overlaps;
        if is_in_use(&failure) && !can_leave_ipv6 {
            break;
        }
    }
    Err(failure)
}

/// The other addresses whose listeners compete with one on `ip` for the clients of `localhost`.
fn overlapping(ip: IpAddr) -> &'static [IpAddr] {
    const ALL: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    const ALL_IPV4: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    const LOOPBACK_IPV4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const LOOPBACK_IPV6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
    match ip {
        ALL => &[ALL_IPV4, LOOPBACK_IPV4, LOOPBACK_IPV6],
        ALL_IPV4 => &[LOOPBACK_IPV4],
        LOOPBACK_IPV4 => &[ALL_IPV4, ALL],
        LOOPBACK_IPV6 => &[ALL],
        _ => &[],
    }
}

fn is_in_use(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse
}

fn bind_one(address: SocketAddr, settings: &SocketSettings) -> io::Result<TcpListener> {
    // All addresses include IPv4.
    match (open(address, address.ip() == Ipv6Addr::UNSPECIFIED, settings), address.ip()) {
        // A sandbox may allow only sockets of IPv6.
        (Err(error), IpAddr::V4(ip)) if ip.is_loopback() && os::lacks_route(&error) => {
            open((ip.to_ipv6_mapped(), address.port()).into(), true, settings).map_err(|_| error)
        }
        (opened, _) => opened,
    }
}

fn open(
    address: SocketAddr,
    is_dual_stack: bool,
    settings: &SocketSettings,
) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(!is_dual_stack)?;
    }
    os::sockets::allow_rebinding(&socket)?;
    if let Some(bytes) = settings.receive_buffer {
        // Before `listen`, so that accepted sockets have the size during the handshake.
        os::set_buffer_size(bytes, |bytes| socket.set_recv_buffer_size(bytes))?;
    }
    socket.set_nonblocking(true)?;
    os::sockets::bind(&socket, address)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERYWHERE: &[&str] = &["::", "0.0.0.0"];
    const LOCALHOST: &[&str] = &["127.0.0.1", "::1"];

    /// The address that is bound beside another program's, where only equal ones conflict.
    fn beside(other: &str, wanted: &[&str], system_refuses_overlaps: bool) -> Option<String> {
        let at = |ip: &str| SocketAddr::new(ip.parse().unwrap(), 9092);
        let bind = |address: SocketAddr| match address == at(other) {
            true => Err(io::ErrorKind::AddrInUse.into()),
            false => Ok(address.ip().to_string()),
        };
        let addresses: Vec<_> = wanted.iter().copied().map(at).collect();
        bind_first(&addresses, system_refuses_overlaps, bind).ok()
    }

    #[test]
    fn on_macos_a_port_is_taken_by_whoever_gets_the_clients_of_localhost() {
        for other in ["127.0.0.1", "::1", "0.0.0.0", "::"] {
            assert_eq!(beside(other, EVERYWHERE, false), None, "{other}");
        }
        for other in ["127.0.0.1", "0.0.0.0", "::"] {
            assert_eq!(beside(other, LOCALHOST, false), None, "{other}");
        }
        assert_eq!(beside("127.0.0.2", LOCALHOST, false).unwrap(), "127.0.0.1");
        assert_eq!(beside("::1", &["0.0.0.0"], false).unwrap(), "0.0.0.0");
    }

    #[tokio::test]
    async fn connections_are_accepted_on_each_socket_in_turn() {
        let sockets = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        sockets.iter().for_each(|it| it.set_nonblocking(true).unwrap());
        let addresses = sockets.each_ref().map(|it| it.local_addr().unwrap());
        let _clients = [0, 0, 1, 1].map(|at| std::net::TcpStream::connect(addresses[at]).unwrap());
        let mut acceptor = Acceptor::new(sockets.into(), &SocketSettings::default()).unwrap();
        let mut next = async || acceptor.accept().await.unwrap().0.local_addr().unwrap();
        assert_ne!(next().await, next().await);
    }

    #[test]
    fn a_private_listener_is_on_loopback_where_routes_are_unknown() {
        let settings = SocketSettings { private: Some(""), ..SocketSettings::default() };
        for socket in bind("", 0, &settings).unwrap().sockets {
            let address = socket.local_addr().unwrap();
            assert!(os::can_find_routes() || address.ip().is_loopback(), "{address}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_listener_falls_back_only_if_its_port_is_taken_on_another_address() {
        // The portable form takes a port on any address for a conflict, and its containers need no fallback.
        if !os::refuses_overlapping_binds() {
            return;
        }
        let fallback_host = Some("127.0.0.1".to_owned());
        let settings = SocketSettings { fallback_host, ..SocketSettings::default() };
        let free = bind("", 0, &settings).unwrap();
        assert!(free.address.ip().is_unspecified() && !free.has_fallen_back);

        // The sockets of `free` do not listen. They only keep other tests from getting the port.
        let port = free.address.port();
        let _elsewhere = TcpListener::bind(("127.0.0.2", port)).unwrap();
        assert!(is_port_taken("", port));
        let bound = bind("", port, &settings).unwrap();
        assert!(bound.address.ip() == Ipv4Addr::LOCALHOST && bound.has_fallen_back);

        let _on_loopback = TcpListener::bind(("127.0.0.1", port)).unwrap();
        assert!(bind("", port, &settings).is_err_and(|error| is_in_use(&error)));
    }

    #[test]
    fn loopback_is_added_only_where_a_listener_lacks_it() {
        let settings = SocketSettings { adds_loopback: true, ..SocketSettings::default() };
        for host in ["", "127.0.0.1", "localhost"] {
            let sockets = bind(host, 0, &settings).unwrap().sockets;
            let ipv4 = sockets.iter().filter(|it| it.local_addr().unwrap().is_ipv4());
            assert_eq!(ipv4.count(), 1, "{host}");
        }
    }

    #[test]
    fn a_fixed_port_is_held_before_listen_only_where_that_refuses_connections() {
        let listener_on = |port| {
            let kind = ottla_protocol::apis::ListenerKind::Broker;
            let info = crate::ListenerInfo { name: "PLAINTEXT".to_owned(), kind };
            crate::Listener::bind(info, "127.0.0.1", port, SocketSettings::default()).unwrap()
        };
        // Without SO_REUSEADDR, this fails on every system if any socket has the port.
        let is_held = |address: SocketAddr| {
            Socket::new(Domain::IPV4, Type::STREAM, None).unwrap().bind(&address.into()).is_err()
        };
        let chosen = listener_on(0);
        let address = chosen.local_address();
        assert!(is_held(address));
        drop(chosen);

        let fixed = listener_on(address.port());
        assert_eq!(is_held(address), os::refuses_connections_before_listen());
        fixed.listen().unwrap();
        std::net::TcpStream::connect(address).unwrap();
    }

    #[test]
    fn a_taken_name_does_not_move_to_its_other_address() {
        assert_eq!(beside("127.0.0.1", LOCALHOST, true), None);
        assert_eq!(beside("::", EVERYWHERE, true).unwrap(), "0.0.0.0");
    }
}
