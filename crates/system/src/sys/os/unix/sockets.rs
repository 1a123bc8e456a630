//! TCP sockets.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;

use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use socket2::Socket;
use tokio::net::TcpStream;

/// Lets a socket have a port while closed connections of an earlier one linger there.
pub fn allow_rebinding(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)
}

/// If the port is taken, the error is `AddrInUse`, and says "in use".
pub fn bind(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    socket.bind(&address.into())
}

pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(address).await
}

/// Apple's systems suppress SIGPIPE for a socket, the others for a call.
#[cfg(target_vendor = "apple")]
pub(in crate::sys::os) fn prepare_socket(socket: &impl AsFd) -> io::Result<()> {
    socket2::SockRef::from(socket).set_nosigpipe(true)
}

#[cfg(not(target_vendor = "apple"))]
pub(in crate::sys::os) fn prepare_socket(_: &impl AsFd) -> io::Result<()> {
    Ok(())
}

pub(in crate::sys::os) fn send(
    socket: &impl AsFd,
    slices: &[IoSlice<'_>],
    _more: bool,
) -> io::Result<usize> {
    #[cfg(target_vendor = "apple")]
    let flags = SendFlags::empty();
    #[cfg(not(target_vendor = "apple"))]
    let flags = SendFlags::NOSIGNAL;
    Ok(sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), flags)?)
}
