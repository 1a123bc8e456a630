//! Handshakes of a listener. Their public-key work runs on a few other threads, so that a flood of
//! new connections does not stall established ones.

use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use ottla_security::tls::{ServerTls, explain_io};
use ottla_system::sys::clock::within;
use ottla_system::sys::page_cache::run_blocking;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tracing::{debug, warn};

use super::session::Session;
use super::{RECORD_BYTES, TlsStream, flush, invalid};
use crate::{ConnectionInfo, Mismatch, MismatchObserver};

/// Maximum duration of a handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of handshakes of a listener that compute at a time. A runtime's other blocking
/// threads stay free for the disks.
const MAX_COMPUTING: usize = 4;

/// Time for a refused client to read the alert. Closing with unread bytes resets the connection.
const LINGER: Duration = Duration::from_secs(1);

/// The TLS side of a listener.
#[derive(Debug)]
pub struct TlsAcceptor {
    tls: Arc<ServerTls>,
    /// False where SASL follows.
    sets_principal: bool,
    computing: Arc<Semaphore>,
}

impl TlsAcceptor {
    /// With `sets_principal`, a client's certificate gives its principal.
    pub fn new(tls: Arc<ServerTls>, sets_principal: bool) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { tls, sets_principal, computing: Arc::new(Semaphore::new(cores.min(MAX_COMPUTING))) }
    }

    /// Whether only clients with a trusted certificate are let in.
    pub fn requires_certificate(&self) -> bool {
        self.tls.requires_certificate()
    }

    /// Does the handshake and sets the principal; logs why if it fails.
    pub async fn accept(
        &self,
        mut socket: TcpStream,
        info: &mut ConnectionInfo,
        observer: Option<&dyn MismatchObserver>,
    ) -> Option<TlsStream> {
        let mut first_byte = None;
        let handshake = within(HANDSHAKE_TIMEOUT, self.handshake(&socket, &mut first_byte)).await;
        let cause = match handshake {
            Some(Ok(session)) if !self.sets_principal => {
                return Some(TlsStream::new(socket, session));
            }
            Some(Ok(session)) => match self.tls.principal(session.peer_certificates()) {
                Ok(principal) => {
                    info.principal = principal;
                    return Some(TlsStream::new(socket, session));
                }
                Err(error) => error.to_string(),
            },
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => explain_io(&error),
            None if first_byte.is_some() => format!("it took more than {HANDSHAKE_TIMEOUT:?}"),
            // Probes of the port, and controllers that watch this broker.
            None | Some(Err(_)) => {
                debug!("Connection from {info} ended before its TLS handshake");
                return None;
            }
        };
        warn!("TLS handshake with {info} failed: {cause}");
        // So begins the size of Kafka's first request, and neither TLS nor HTTP.
        if let (Some(observer), Some(0)) = (observer, first_byte) {
            observer.refused(info, Mismatch::MissingTls);
        }
        if socket.shutdown().await.is_ok() {
            let mut unread = (&mut socket).take(RECORD_BYTES as u64);
            within(LINGER, tokio::io::copy(&mut unread, &mut tokio::io::sink())).await;
        }
        None
    }

    async fn handshake(
        &self,
        socket: &TcpStream,
        first_byte: &mut Option<u8>,
    ) -> io::Result<Session> {
        // A connection that sends nothing costs no memory, and gets the latest certificate.
        socket.readable().await?;
        let mut session = Session::new(self.tls.config()).map_err(invalid)?;
        while session.is_handshaking() {
            read(socket, &mut session.incoming).await?;
            *first_byte = first_byte.or(session.incoming.first().copied());
            let permit = self.computing.clone().acquire_owned().await.map_err(io::Error::other)?;
            let step = move || {
                let _permit = permit;
                let mut records = mem::take(&mut session.incoming);
                let result = session.receive(&mut records, &mut &mut [0_u8; 0][..]);
                Ok((session, result))
            };
            let result;
            (session, result) = run_blocking(step).await?;
            let sent = flush(socket, &mut session.unsent, HANDSHAKE_TIMEOUT).await;
            result.map_err(invalid)?;
            // A client that has left may have sent requests with acks=0.
            if session.is_handshaking() {
                sent?;
            }
        }
        Ok(session)
    }
}

/// Appends at least one byte.
async fn read(socket: &TcpStream, buffer: &mut Vec<u8>) -> io::Result<()> {
    loop {
        socket.readable().await?;
        buffer.reserve(RECORD_BYTES / 4);
        match socket.try_read_buf(buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return read.map(drop),
        }
    }
}
