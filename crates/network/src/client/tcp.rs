//! Connections to other nodes without TLS and SASL.

use std::io;
use std::net::IpAddr;

use tokio::net::TcpStream;

use super::framed::Framed;
use super::{Channel, Pending, Transport};

/// Connections over TCP.
#[derive(Clone, Copy, Debug)]
pub struct Tcp;

impl Transport for Tcp {
    fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        crate::local::addresses(host)
    }

    fn leads_to(&self, host: String, peer: IpAddr) -> Pending<'static, bool> {
        Box::pin(async move {
            let found = tokio::net::lookup_host((host, 1)).await?;
            let found: Vec<_> = found.map(|address| address.ip()).collect();
            Ok(crate::local::is_same_computer(&found, peer))
        })
    }

    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        Box::pin(async move {
            Ok(Box::new(Framed::new(connect(&host, port).await?)) as Box<dyn Channel>)
        })
    }
}

pub(super) async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let found = tokio::net::lookup_host((host, port)).await;
    let found = found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error));
    let addresses: Vec<_> = found?.collect();
    let stream = TcpStream::connect(&*addresses).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
