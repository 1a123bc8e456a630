//! Connections to other nodes without TLS and SASL.

use std::io;
use std::mem::MaybeUninit;
use std::net::IpAddr;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Channel, Pending, Transport};
use crate::network::exchange::{USES_TLS, is_tls_alert};

/// Maximum size of a response.
const LONGEST_RESPONSE: u32 = 1 << 30;

/// Memory reserved for a response before it arrives.
const FIRST_ROOM: usize = 64 << 10;

/// Connections over TCP.
#[derive(Clone, Copy, Debug)]
pub struct Tcp;

impl Transport for Tcp {
    fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        crate::network::local::addresses(host)
    }

    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        Box::pin(async move { Ok(Box::new(connect(&host, port).await?) as Box<dyn Channel>) })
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

/// [`Channel::exchange`] on any stream.
pub(super) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    frame: Bytes,
) -> io::Result<Bytes> {
    stream.write_all(&frame).await?;
    stream.flush().await?;
    let size = stream.read_u32().await.map_err(plain_end)?;
    if size > LONGEST_RESPONSE {
        let text = format!("a response of {size} bytes is too long");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    // The buffer grows as bytes arrive, independent of the announced size.
    let mut response = Vec::with_capacity(FIRST_ROOM.min(size as usize));
    let read = stream.take(size.into()).read_to_end(&mut response).await;
    if response.len() == size as usize {
        return Ok(response.into());
    }
    if is_tls_alert(size) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, USES_TLS));
    }
    Err(read.err().map_or_else(|| io::ErrorKind::UnexpectedEof.into(), plain_end))
}

/// A process that ends sends no TLS alert. rustls describes that as an error of the programmer.
fn plain_end(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof { error.kind().into() } else { error }
}

impl Channel for TcpStream {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        Box::pin(exchange(self, frame))
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(async move { self.read_u8().await.map(|_| ()) })
    }

    fn is_closed(&mut self) -> bool {
        // Ask the system: the runtime that owns the socket may not have seen the event yet.
        let peeked = socket2::SockRef::from(&*self).peek(&mut [MaybeUninit::uninit()]);
        !peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}
