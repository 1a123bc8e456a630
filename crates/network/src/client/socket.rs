//! Opens sockets, with or without TLS: for nodes, tools and HTTP requests.

use std::io;
use std::time::Duration;

use ottla_security::tls;
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::within;
use ottla_system::sys::os;
use ottla_system::sys::resolver::lookup;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, DuplexStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Pending;

/// Number of bytes for one read from a socket with TLS. rustls alone reads at most one record.
const TLS_READ_BYTES: usize = 64 * 1024;

/// The bytes of a connection.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// `None` within this process. The end of such a connection shows only when it is used.
    fn tcp(&mut self) -> Option<&mut TcpStream> {
        None
    }
}

impl Socket for DuplexStream {}

impl Socket for TcpStream {
    fn tcp(&mut self) -> Option<&mut TcpStream> {
        Some(self)
    }
}

impl Socket for TlsStream<BufReader<TcpStream>> {
    fn tcp(&mut self) -> Option<&mut TcpStream> {
        Some(self.get_mut().0.get_mut())
    }
}

/// Connects to the first address of the host that accepts. `timeout` limits the name lookup, which
/// fails with `NotFound`, and the attempt at each address.
pub async fn connect(host: &str, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let found = within(timeout, lookup(host, port)).await.ok_or(io::ErrorKind::TimedOut)?;
    let mut failure = None;
    for address in found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error))? {
        let error = match within(timeout, os::sockets::connect(address)).await {
            Some(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Some(Err(error)) => error,
            None => io::ErrorKind::TimedOut.into(),
        };
        if failure.as_ref().is_none_or(|earlier| precedence(&error) > precedence(earlier)) {
            failure = Some(error);
        }
    }
    Err(failure
        .unwrap_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the host has no address")))
}

/// Which error stands for all addresses of a host. A refusal is evidence that a process has ended,
/// so it counts only if each address refuses for whose family this computer has a route.
fn precedence(error: &io::Error) -> u8 {
    match error.kind() {
        _ if os::lacks_route(error) => 0,
        io::ErrorKind::ConnectionRefused => 1,
        _ => 2,
    }
}

/// Adds TLS if there are settings for it. Errors of TLS itself are `InvalidData`.
pub fn encrypt<'a>(
    socket: TcpStream,
    host: &'a str,
    tls: Option<&'a ClientTls>,
) -> Pending<'a, Box<dyn Socket>> {
    Box::pin(async move {
        let Some(tls) = tls else { return Ok(Box::new(socket) as Box<dyn Socket>) };
        let name = tls::server_name(host);
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let socket = BufReader::with_capacity(TLS_READ_BYTES, socket);
        Ok(Box::new(TlsConnector::from(tls.config()).connect(name, socket).await?))
    })
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn a_refusal_outranks_missing_ipv6_but_not_silence() {
        let refused = precedence(&Errno::CONNREFUSED.into());
        assert!(precedence(&Errno::ADDRNOTAVAIL.into()) < refused);
        assert!(precedence(&io::ErrorKind::TimedOut.into()) > refused);
    }
}
