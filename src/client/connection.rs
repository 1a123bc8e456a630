//! One connection to a broker.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};

use bytes::Bytes;

use super::{ClientError, ClientSettings};
use crate::network::exchange::Exchange;
use crate::protocol::apis::Api;
use crate::protocol::messages::api_versions_response::ApiVersionsResponse;
use crate::protocol::{Message, Reader};

/// Maximum size of a response. Larger sizes mean that the other side does not speak Kafka's
/// protocol.
pub const LONGEST_ANSWER: u32 = 1 << 30;
/// Memory reserved for a response before it arrives.
const FIRST_ROOM: usize = 64 << 10;

/// The newest version of a request that both sides support.
pub fn version_of<Q: Message>(exchange: &Exchange) -> Result<i16, ClientError> {
    let name = || Q::KEY.and_then(Api::from_key).map_or(Q::NAME, Api::name);
    exchange.version::<Q>().ok_or_else(|| ClientError::Unserved(name()))
}

/// A connection for which the API versions are known.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    exchange: Exchange,
    is_open: bool,
}

impl Connection {
    /// Connects to the first address of the host that accepts, and requests the API versions.
    pub fn open(host: &str, port: u16, settings: &ClientSettings) -> Result<Self, ClientError> {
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
        stream.set_read_timeout(Some(settings.request_timeout))?;
        stream.set_write_timeout(Some(settings.request_timeout))?;
        let exchange = Exchange::new(settings.client_id.clone());
        let mut connection = Self { stream, exchange, is_open: true };
        let mut version = Some(*Api::ApiVersions.versions().end());
        while let Some(asked) = version {
            let request = connection.exchange.ask_versions(asked).map_err(ClientError::Request)?;
            connection.write(&request)?;
            let answer = connection.read()?;
            version = connection.exchange.learn_versions(asked, answer)?;
        }
        Ok(connection)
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

    /// The socket and the negotiated state, for use without blocking.
    pub fn into_parts(self) -> (TcpStream, Exchange) {
        (self.stream, self.exchange)
    }

    /// Returns the body of the response.
    fn exchange<Q: Message>(&mut self, version: i16, request: &Q) -> Result<Reader, ClientError> {
        self.send(version, request)?;
        let frame = self.read()?;
        let answer = self.exchange.response::<Q>(version, frame);
        self.is_open = answer.is_ok();
        Ok(answer?)
    }

    fn send<Q: Message>(&mut self, version: i16, request: &Q) -> Result<(), ClientError> {
        let frame = self.exchange.request(version, request).map_err(ClientError::Request)?;
        self.write(&frame)
    }

    fn write(&mut self, frame: &[u8]) -> Result<(), ClientError> {
        let written = self.stream.write_all(frame);
        written.inspect_err(|_| self.is_open = false).map_err(ClientError::Io)
    }

    fn read(&mut self) -> Result<Bytes, ClientError> {
        self.read_frame().inspect_err(|_| self.is_open = false)
    }

    fn read_frame(&mut self) -> Result<Bytes, ClientError> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let size = u32::from_be_bytes(size);
        if size > LONGEST_ANSWER {
            return Err(ClientError::NotKafka);
        }
        // The buffer grows as bytes arrive, independent of the announced size.
        let mut frame = Vec::with_capacity(FIRST_ROOM.min(size as usize));
        (&mut self.stream).take(size.into()).read_to_end(&mut frame)?;
        if frame.len() < size as usize {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(frame.into())
    }
}
