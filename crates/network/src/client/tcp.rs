//! Connections to other nodes without TLS and SASL.

use std::net::IpAddr;
use std::time::Duration;

use ottla_system::sys::resolver;

use super::{Channel, Framed, Pending, Transport, connect};

/// Connections over TCP.
#[derive(Clone, Copy, Debug)]
pub struct Tcp;

impl Transport for Tcp {
    fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        crate::local::addresses(host)
    }

    fn leads_to(&self, host: String, peer: IpAddr) -> Pending<'static, bool> {
        Box::pin(async move {
            let found = resolver::lookup(&host, 1).await?;
            let found: Vec<_> = found.iter().map(|address| address.ip()).collect();
            Ok(crate::local::is_same_computer(&found, peer))
        })
    }

    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        Box::pin(async move {
            let socket = connect(&host, port, Duration::MAX).await?;
            Ok(Box::new(Framed::new(Box::new(socket))) as Box<dyn Channel>)
        })
    }
}
