//! A client for tests: one connection, with requests in any version.
#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::{Message, Reader, Writer};

/// Maximum time to wait for a response.
const PATIENCE: Duration = Duration::from_secs(60);

/// A connection to a broker.
pub struct Client {
    stream: TcpStream,
    correlation_id: i32,
    /// The client id.
    pub client_id: &'static str,
}

impl Client {
    /// Connects to a broker.
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Self { stream, correlation_id: 0, client_id: "test" }
    }

    /// Sends a request and returns the response.
    pub fn call<Q: Message, R: Message>(&mut self, version: i16, request: &Q) -> R {
        self.send(version, request);
        self.receive(version).unwrap()
    }

    /// Sends a request without waiting for the response.
    pub fn send<Q: Message>(&mut self, version: i16, request: &Q) {
        self.send_padded(version, request, 0);
    }

    /// Sends a request followed by meaningless bytes.
    pub fn send_padded<Q: Message>(&mut self, version: i16, request: &Q, padding: usize) {
        self.correlation_id += 1;
        let id = self.correlation_id;
        self.send_bytes(&encode(id, self.client_id, version, request, padding));
    }

    /// The correlation id of the last request.
    #[allow(dead_code, reason = "only some of those who take this file in send ahead")]
    pub fn last_correlation(&self) -> i32 {
        self.correlation_id
    }

    /// Sets the correlation id of the next response, after bytes were sent directly.
    pub fn expect_correlation(&mut self, id: i32) {
        self.correlation_id = id;
    }

    /// Sends these bytes.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Reads the response to the last request. Fails if the connection is closed.
    pub fn receive<R: Message>(&mut self, version: i16) -> io::Result<R> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(decode(self.correlation_id, version, Bytes::from(frame)))
    }

    /// True if there is something to read within this time: a response, or the end of the
    /// connection.
    #[allow(dead_code, reason = "only some of those who take this file in wait")]
    pub fn is_ready(&mut self, within: Duration) -> bool {
        self.stream.set_read_timeout(Some(within)).unwrap();
        let is_ready = !matches!(
            self.stream.peek(&mut [0; 1]),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
        );
        self.stream.set_read_timeout(None).unwrap();
        is_ready
    }

    /// True if the broker closes the connection without sending more.
    pub fn is_closed(&mut self) -> bool {
        matches!(self.stream.read(&mut [0; 1]), Ok(0) | Err(_))
    }
}

/// A request with its size in front, and bytes behind it that mean nothing.
pub fn encode<Q: Message>(
    id: i32,
    client: &str,
    version: i16,
    request: &Q,
    padding: usize,
) -> Bytes {
    let mut writer = Writer::framed();
    writer.put(&Q::KEY.unwrap().to_be_bytes());
    writer.put(&version.to_be_bytes());
    writer.put(&id.to_be_bytes());
    writer.put(&u16::try_from(client.len()).unwrap().to_be_bytes());
    writer.put(client.as_bytes());
    if Q::is_flexible(version) {
        writer.put_u8(0);
    }
    request.encode(&mut writer, version).unwrap();
    writer.put(&vec![0; padding]);
    writer.into_bytes()
}

/// The answer to the request with that number, without its size.
pub fn decode<R: Message>(id: i32, version: i16, frame: Bytes) -> R {
    let mut reader = Reader::new(frame);
    assert_eq!(reader.i32().unwrap(), id);
    let api = Api::from_key(R::KEY.unwrap()).unwrap();
    if R::is_flexible(version) && api != Api::ApiVersions {
        reader.tagged_fields(&mut |_, _| Ok(())).unwrap();
    }
    let response = R::decode(&mut reader, version).unwrap();
    assert_eq!(reader.remaining(), 0, "bytes after the answer to {api} {version}");
    response
}
