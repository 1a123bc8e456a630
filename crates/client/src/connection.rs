//! One connection to a broker.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use bytes::Bytes;

use super::socket::Socket;
use super::{Address, ClientError, ClientSettings};
use crate::network::client::Security;
use crate::network::exchange::{Exchange, Handshake, HandshakeError, USES_TLS, is_tls_alert};
use crate::protocol::apis::Api;
use crate::protocol::messages::api_versions_response::ApiVersionsResponse;
use crate::protocol::{Message, Reader};
use crate::security::tls::explain_io;
use crate::sys::clock::wall_now;
use crate::types::Timestamp;

/// Maximum size of a response. Larger sizes mean that the other side does not speak Kafka's
/// protocol.
pub const LONGEST_ANSWER: u32 = 1 << 30;
/// Memory reserved for a response before it arrives.
const FIRST_ROOM: usize = 64 << 10;

const WITHOUT_TLS: &str = "the listener does not use TLS; check security.protocol";

/// The newest version of a request that both sides support.
pub fn version_of<Q: Message>(exchange: &Exchange) -> Result<i16, ClientError> {
    let name = || Q::KEY.and_then(Api::from_key).map_or(Q::NAME, Api::name);
    exchange.version::<Q>().ok_or_else(|| ClientError::Unserved(name()))
}

/// A connection that is authenticated, and for which the API versions are known.
#[derive(Debug)]
pub struct Connection {
    pub(super) socket: Socket,
    pub(super) exchange: Exchange,
    address: Address,
    settings: ClientSettings,
    /// When the last login began. The wall clock also counts the time for which a computer sleeps.
    logged_in: Timestamp,
    is_open: bool,
    has_responded: bool,
}

impl Connection {
    /// Connects to the first address of the host that accepts, and makes the handshake.
    pub fn open(host: &str, port: u16, settings: &ClientSettings) -> Result<Self, ClientError> {
        let (address, mut settings) = ((host.to_owned(), port), settings.clone());
        let socket = match settings.local.as_ref().filter(|local| local.address == address) {
            Some(local) => {
                let socket = (local.connect)()?;
                Socket::set_timeout(&socket, settings.request_timeout)?;
                settings.security = Security::default();
                Socket::Local(socket)
            }
            None => open_socket(&address, &settings)?,
        };
        let mut connection = Self {
            socket,
            exchange: Exchange::new(settings.client_id.clone()),
            address,
            settings,
            logged_in: Timestamp::NONE,
            is_open: true,
            has_responded: false,
        };
        let login = connection.settings.security.login.clone();
        let started = Handshake::start(&mut connection.exchange, login);
        connection.handshake(started)?;
        Ok(connection)
    }

    fn handshake(
        &mut self,
        started: Result<(Handshake, Bytes), HandshakeError>,
    ) -> Result<(), ClientError> {
        let address = self.address.clone();
        let failed = |error| ClientError::of_handshake(&address, error);
        if let Some(login) = &self.settings.security.login {
            self.settings
                .security
                .tokens
                .ready_blocking(login)
                .map_err(|error| failed(error.into()))?;
        }
        self.logged_in = wall_now();
        let (mut handshake, first) = started.map_err(failed)?;
        let mut next = Some(first);
        while let Some(request) = next {
            // If the broker has closed the connection, the read says why.
            let _ = self.write(&request);
            let response = self.receive().map_err(|error| match error {
                // In TLS 1.3, only a read shows that the certificate was refused.
                ClientError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                    ClientError::authentication(&address, explain_io(&error))
                }
                error => error,
            })?;
            next = handshake.advance(&mut self.exchange, response, wall_now()).map_err(failed)?;
        }
        Ok(())
    }

    /// True if the session is about to expire, so that [`Self::renew`] must precede the next request.
    pub(super) fn needs_login(&self) -> bool {
        self.exchange.usable_for().is_some_and(|usable_for| {
            Duration::from_millis(wall_now().0.abs_diff(self.logged_in.0)) >= usable_for
        })
    }

    /// Logs in again. If the broker does not allow that, as twice within a second, it reconnects.
    pub(super) fn renew(&mut self) -> Result<(), ClientError> {
        let Some(login) = self.settings.security.login.clone() else { return Ok(()) };
        let started = Handshake::reauthenticate(&mut self.exchange, login);
        if self.handshake(started).is_err() {
            self.is_open = false;
            *self = Self::open(&self.address.0, self.address.1, &self.settings)?;
        }
        Ok(())
    }

    /// Fails if the listener requires a login and the settings have none. Such a listener answers
    /// ApiVersions, and closes the connection after any other request without a word.
    pub(super) fn check_sasl(
        (host, port): &Address,
        settings: &ClientSettings,
    ) -> Result<(), ClientError> {
        if settings.security.login.is_some() || settings.local.is_some() {
            return Ok(());
        }
        let Ok(mut probe) = Self::open(host, *port, settings) else { return Ok(()) };
        let Ok(request) = probe.exchange.ask_mechanisms() else { return Ok(()) };
        let Ok(response) = probe.write(&request).and_then(|()| probe.receive()) else {
            return Ok(());
        };
        let checked = probe.exchange.check_no_mechanisms(response);
        checked.map_err(|error| ClientError::of_handshake(&probe.address, error))
    }

    /// False after an error of the connection, when it can no longer be used.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// The broker's response with its API versions.
    pub fn versions(&self) -> &ApiVersionsResponse {
        self.exchange.versions()
    }

    /// The newest version of a request that both sides support.
    pub fn version<Q: Message>(&self) -> Result<i16, ClientError> {
        version_of::<Q>(&self.exchange)
    }

    /// Sends a request and waits for its response.
    pub fn call<Q: Message, R: Message>(&mut self, request: &Q) -> Result<R, ClientError> {
        self.call_in(self.version::<Q>()?, request)
    }

    /// The same with at most version `newest`, for requests that identify topics by name.
    pub fn call_up_to<Q: Message, R: Message>(
        &mut self,
        newest: i16,
        request: &Q,
    ) -> Result<R, ClientError> {
        self.call_in(self.version::<Q>()?.min(newest), request)
    }

    /// The same with a given version.
    pub fn call_in<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> Result<R, ClientError> {
        let mut answer = self.exchange(version, request)?;
        R::decode(&mut answer, version).map_err(ClientError::Answer)
    }

    /// Returns the body of the response.
    fn exchange<Q: Message>(&mut self, version: i16, request: &Q) -> Result<Reader, ClientError> {
        if self.needs_login() {
            self.renew()?;
        }
        self.send(version, request)?;
        let frame = self.receive();
        if !self.has_responded && frame.as_ref().is_err_and(ClientError::is_disconnect) {
            Self::check_sasl(&self.address, &self.settings)?;
        }
        self.has_responded = true;
        let answer = self.exchange.response::<Q>(version, frame?);
        self.is_open = answer.is_ok();
        Ok(answer?)
    }

    fn send<Q: Message>(&mut self, version: i16, request: &Q) -> Result<(), ClientError> {
        let frame = self.exchange.request(version, request).map_err(ClientError::Request)?;
        self.write(&frame)
    }

    fn write(&mut self, frame: &[u8]) -> Result<(), ClientError> {
        let written = self.socket.write_all(frame).and_then(|()| self.socket.flush());
        written.inspect_err(|_| self.is_open = false).map_err(ClientError::Io)
    }

    fn receive(&mut self) -> Result<Bytes, ClientError> {
        self.read_frame().inspect_err(|_| self.is_open = false)
    }

    fn read_frame(&mut self) -> Result<Bytes, ClientError> {
        let mut size = [0; 4];
        self.socket.read_exact(&mut size)?;
        let size = u32::from_be_bytes(size);
        if size > LONGEST_ANSWER {
            return Err(ClientError::NotKafka);
        }
        if is_tls_alert(size) && self.versions().api_keys.is_empty() {
            return Err(ClientError::authentication(&self.address, USES_TLS));
        }
        // The buffer grows as bytes arrive, independent of the announced size.
        let mut frame = Vec::with_capacity(FIRST_ROOM.min(size as usize));
        (&mut self.socket).take(size.into()).read_to_end(&mut frame)?;
        if frame.len() < size as usize {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(frame.into())
    }
}

/// Connects, with TLS if the settings have it.
fn open_socket(address: &Address, settings: &ClientSettings) -> Result<Socket, ClientError> {
    let (host, port) = (address.0.as_str(), address.1);
    let unreachable = |source| ClientError::Unreachable { host: host.to_owned(), port, source };
    let addresses = (host, port).to_socket_addrs().map_err(unreachable)?;
    let mut stream = Err(io::Error::new(io::ErrorKind::NotFound, "the host has no address"));
    for address in addresses {
        stream = TcpStream::connect_timeout(&address, settings.request_timeout);
        if stream.is_ok() {
            break;
        }
    }
    let stream = stream.map_err(unreachable)?;
    stream.set_nodelay(true)?;
    Socket::set_timeout(&stream, settings.request_timeout)?;
    let Some(tls) = &settings.security.tls else { return Ok(Socket::Tcp(stream)) };
    Socket::encrypt(stream, host, tls).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => ClientError::authentication(address, explain_io(&error)),
        io::ErrorKind::WouldBlock => unreachable(io::ErrorKind::TimedOut.into()),
        _ => {
            // A proxy whose broker is starting closes connections, too. Only ApiVersions is sent.
            let plain = ClientSettings { security: Security::default(), ..settings.clone() };
            match Connection::open(host, port, &plain) {
                Ok(_) => ClientError::authentication(address, WITHOUT_TLS),
                Err(_) => unreachable(io::Error::other("it was closed during the TLS handshake")),
            }
        }
    })
}
