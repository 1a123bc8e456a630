//! TCP sockets.

use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::windows::io::AsRawSocket as _;
use std::ptr::null_mut;

use rustix::fd::AsFd;
use socket2::{SockRef, Socket};
use tokio::net::{TcpSocket, TcpStream};
use windows_sys::Win32::Networking::WinSock::{
    SIO_TCP_INITIAL_RTO, SOCKET, TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS,
    TCP_INITIAL_RTO_PARAMETERS, WSAIoctl,
};

/// `TCP_INITIAL_RTO_UNSPECIFIED_RTT` of `mstcpip.h`.
const UNSPECIFIED_RTT: u16 = u16::MAX;

/// That is the default. `SO_REUSEADDR` would take the port of a program that still listens.
pub fn allow_rebinding(_: &Socket) -> io::Result<()> {
    Ok(())
}

/// Windows has no privileged ports. It denies access to one that another program has exclusively, or
/// that Hyper-V has reserved. Its own messages are translated.
pub fn bind(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    socket.bind(&address.into()).map_err(|error| {
        let reason = match error.kind() {
            io::ErrorKind::AddrInUse => "Address already in use",
            io::ErrorKind::PermissionDenied => {
                "Address already in use, or reserved: see `netsh interface ipv4 show \
                 excludedportrange protocol=tcp`"
            }
            _ => return error,
        };
        io::Error::new(io::ErrorKind::AddrInUse, reason)
    })
}

pub async fn connect(mut address: SocketAddr) -> io::Result<TcpStream> {
    // Unix takes these for this computer, and Windows refuses them.
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.ip().is_loopback() {
        accept_first_refusal(&socket);
    }
    socket.connect(address).await
}

/// By default, Windows repeats a refused attempt for two seconds. If this fails, it still does.
#[expect(unsafe_code, reason = "neither rustix nor socket2 has SIO_TCP_INITIAL_RTO")]
fn accept_first_refusal(socket: &TcpSocket) {
    let parameters = TCP_INITIAL_RTO_PARAMETERS {
        Rtt: UNSPECIFIED_RTT,
        MaxSynRetransmissions: TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS as u8,
    };
    let mut returned = 0;
    // SAFETY: the socket is borrowed. Without an OVERLAPPED, the call has read `parameters` and
    // written `returned` when it returns.
    unsafe {
        WSAIoctl(
            socket.as_raw_socket() as SOCKET,
            SIO_TCP_INITIAL_RTO,
            (&raw const parameters).cast(),
            size_of_val(&parameters) as u32,
            null_mut(),
            0,
            &raw mut returned,
            null_mut(),
            None,
        );
    }
}

/// There is no SIGPIPE.
pub(in crate::sys::os) fn prepare_socket(_: &impl AsFd) -> io::Result<()> {
    Ok(())
}

pub(in crate::sys::os) fn send(
    socket: &impl AsFd,
    slices: &[IoSlice<'_>],
    _more: bool,
) -> io::Result<usize> {
    SockRef::from(&socket.as_fd()).send_vectored(slices)
}
