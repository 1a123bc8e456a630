//! The bytes of a connection to a broker: TCP, TLS, or a socket to the broker of this process.
//!
//! All of them work with and without blocking. TLS accepts bytes before the socket does, so a write
//! is complete only when `flush` has succeeded.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustls::ClientConnection;
use socket2::SockRef;

use crate::security::tls::{self, ClientTls};

/// An open connection.
#[derive(Debug)]
pub enum Socket {
    /// Without encryption.
    Tcp(TcpStream),
    /// With encryption.
    Tls(TcpStream, Box<ClientConnection>),
    /// See [`super::LocalBroker`].
    Local(UnixStream),
}

impl Socket {
    /// Adds TLS to a blocking socket. Errors of TLS itself are `InvalidData`.
    pub fn encrypt(mut socket: TcpStream, host: &str, tls: &ClientTls) -> io::Result<Self> {
        let name = tls::server_name(host).map_err(invalid)?;
        let mut session = ClientConnection::new(tls.config(), name).map_err(invalid)?;
        while session.is_handshaking() {
            // It returns without an error if the socket times out after some progress.
            session.complete_io(&mut socket)?;
        }
        Ok(Self::Tls(socket, Box::new(session)))
    }

    /// Limits each read and write.
    pub fn set_timeout(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
        let socket = SockRef::from(socket);
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))
    }

    /// Makes reads and writes return `WouldBlock` instead of waiting, or undoes that.
    pub fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        SockRef::from(self).set_nonblocking(nonblocking)
    }

    /// True if bytes can be waiting to be read while the socket is not readable.
    pub fn buffers_reads(&self) -> bool {
        matches!(self, Self::Tls(..))
    }

    /// True if bytes were written that the socket has not taken yet.
    pub fn needs_flush(&self) -> bool {
        matches!(self, Self::Tls(_, session) if session.wants_write())
    }
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(socket) | Self::Tls(socket, _) => socket.as_fd(),
            Self::Local(socket) => socket.as_fd(),
        }
    }
}

// `rustls::Stream` cannot read while a write is blocked, which requests in flight need.
impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(socket) => socket.read(into),
            Self::Local(socket) => socket.read(into),
            Self::Tls(socket, session) => loop {
                match session.reader().read(into) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    // Without rustls's text, which is for programmers.
                    Err(error) => return Err(error.kind().into()),
                    read => return read,
                }
                session.read_tls(socket)?;
                session.process_new_packets().map_err(invalid)?;
            },
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match self {
            Self::Tcp(socket) => socket.write(bytes),
            Self::Local(socket) => socket.write(bytes),
            Self::Tls(_, session) => session.writer().write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Self::Tls(socket, session) = self
            && session.wants_write()
        {
            session.write_tls(socket)?;
        }
        Ok(())
    }
}
