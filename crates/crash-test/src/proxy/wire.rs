//! Finds out which protocol a connection speaks, and splits both of its directions into messages. `[P]`

use super::http::{self, Call, Http};
use super::postgres::{self, Postgres};
use crate::judge::hash_of;
use crate::steps::Statement;

/// A message of PostgreSQL or a request of HTTP is passed on only as a whole, and may have this size.
pub const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// A TLS handshake begins with these bytes.
const TLS: [u8; 2] = [0x16, 0x03];

/// A problem ends a connection, and the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The client insists on TLS.
    Tls,
    /// A message exceeds a limit.
    TooLarge,
    /// The bytes do not follow the protocol with which the connection has begun.
    Malformed,
}

/// A message is a number of bytes that belong together.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The number of its bytes.
    pub length: usize,
    /// The statement that it begins if it is the client's, and ends if it is the server's.
    pub statement: Option<Statement>,
    /// The HTTP request that it is.
    pub call: Option<Call>,
    /// The proxy's own response. The message is not passed on then.
    pub reply: Option<&'static [u8]>,
}

#[derive(Default)]
enum Protocol {
    #[default]
    Unknown,
    Postgres(Postgres),
    Http(Http),
    Other,
}

/// The wire has what is known about one connection.
#[derive(Default)]
pub struct Wire {
    protocol: Protocol,
    /// The statement that the server's next bytes end, unless the protocol is PostgreSQL's.
    open: Option<Statement>,
}

impl Wire {
    /// Reads the client's next message, if `bytes` begins with a whole one.
    pub fn request(&mut self, bytes: &[u8]) -> Result<Option<Message>, Problem> {
        if bytes.is_empty() {
            return Ok(None);
        } else if let Protocol::Unknown = self.protocol {
            self.protocol = match http::is_start(bytes) {
                _ if bytes.starts_with(&TLS) => return Err(Problem::Tls),
                _ if bytes.len() < 8 && bytes.iter().take(2).all(|it| *it == 0) => return Ok(None),
                _ if postgres::is_start(bytes) => Protocol::Postgres(Postgres::default()),
                None => return Ok(None),
                Some(true) => Protocol::Http(Http::default()),
                Some(false) => Protocol::Other,
            };
        }
        let message = match &mut self.protocol {
            Protocol::Postgres(postgres) => return postgres.request(bytes),
            Protocol::Http(http) => http.request(bytes)?,
            Protocol::Unknown | Protocol::Other => {
                // A health check or a poller sends the same bytes each time.
                let variant = Some(hash_of(&|hasher| std::hash::Hasher::write(hasher, bytes)));
                let statement =
                    self.open.is_none().then(|| Statement { variant, ..Statement::exchange() });
                Some(Message { length: bytes.len(), statement, ..Message::default() })
            }
        };
        if let Some(statement) = message.as_ref().and_then(|it| it.statement.clone()) {
            self.open = Some(statement);
        }
        Ok(message)
    }

    /// Reads the server's next message, if `bytes` begins with a whole one.
    pub fn response(&mut self, bytes: &[u8]) -> Result<Option<Message>, Problem> {
        let statement = match &mut self.protocol {
            _ if bytes.is_empty() => return Ok(None),
            Protocol::Postgres(postgres) => return postgres.response(bytes),
            Protocol::Http(_) if http::is_interim(bytes) => None,
            Protocol::Http(_) if !bytes.starts_with(b"HTTP/1.1 101") => self.open.take(),
            // The server has spoken first, or has switched to another protocol.
            protocol => {
                *protocol = Protocol::Other;
                self.open.take()
            }
        };
        Ok(Some(Message { length: bytes.len(), statement, ..Message::default() }))
    }

    /// Returns true if the client has been refused TLS, and has sent nothing since.
    pub fn awaits_tls(&self) -> bool {
        matches!(&self.protocol, Protocol::Postgres(postgres) if postgres.awaits_tls)
    }
}

#[cfg(test)]
pub mod tests {
    use ottla_system::sys::random::Random;

    use super::*;

    /// A reader takes the next message from the start of some bytes.
    type Reader<'r> = &'r mut dyn FnMut(&[u8]) -> Result<Option<Message>, Problem>;

    /// Gives bytes to a reader in pieces of random sizes, as a socket does.
    pub fn read_in_pieces(
        bytes: &[u8],
        dice: &Random,
        read: Reader<'_>,
    ) -> Result<Vec<Message>, Problem> {
        let (mut start, mut end, mut messages) = (0, 0, Vec::new());
        while end < bytes.len() {
            end = bytes.len().min(end + 1 + dice.below(40) as usize);
            while let Some(message) = read(&bytes[start..end])? {
                start += message.length;
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn another_protocol_has_an_exchange_for_each_response() {
        let mut wire = Wire::default();
        let has_statement = |message: Result<Option<Message>, Problem>| {
            message.unwrap().unwrap().statement.is_some()
        };
        assert!(has_statement(wire.request(b"*2\r\n$3\r\nGET")));
        assert!(!has_statement(wire.request(b"\r\n$1\r\na\r\n")));
        assert!(has_statement(wire.response(b"$1\r\n")));
        assert!(!has_statement(wire.response(b"b\r\n")));
        assert!(has_statement(wire.request(b"GET /a\r\n")));
        assert_eq!(Wire::default().request(b"\x16\x03\x01").unwrap_err(), Problem::Tls);
    }
}
