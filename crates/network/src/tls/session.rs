//! The state of one TLS connection, and the bytes that are left over between calls. `[P]`
//!
//! It uses rustls's unbuffered interface: the buffered one reads 4 KiB at a time, and keeps its
//! buffers while a connection is idle.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic,
};
use rustls::{Error, InvalidMessage, ServerConfig};

/// Maximum size of the records of one incomplete message: rustls allows messages of 64 KiB, but any
/// number of records for them.
const MAX_INCOMING_BYTES: usize = 96 * 1024;

pub struct Session {
    connection: UnbufferedServerConnection,
    /// The start of a record, or the records of an incomplete handshake message.
    pub incoming: Vec<u8>,
    /// Decrypted bytes for which the reader had no room.
    pub plain: BytesMut,
    /// Records that are not in the socket yet.
    pub unsent: BytesMut,
    pub is_read_closed: bool,
    /// After an error, rustls's positions in `incoming` are void.
    failure: Option<Error>,
}

impl Session {
    pub fn new(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(config)?,
            incoming: Vec::new(),
            plain: BytesMut::new(),
            unsent: BytesMut::new(),
            is_read_closed: false,
            failure: None,
        })
    }

    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    pub fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.connection.peer_certificates()
    }

    /// Processes `records`, which begin with the bytes of `incoming`, and keeps the incomplete rest
    /// there. After an error, `unsent` has the alert for the client.
    pub fn receive(&mut self, records: &mut [u8], into: &mut impl BufMut) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)?;
        match self.process(records, into) {
            Ok(used) if records.len() - used <= MAX_INCOMING_BYTES => {
                self.incoming = records[used..].to_vec();
                Ok(())
            }
            Ok(_) => Err(self.fail(InvalidMessage::HandshakePayloadTooLarge.into())),
            Err(error) => Err(self.fail(error)),
        }
    }

    /// Returns the number of bytes that are no longer needed.
    fn process(&mut self, records: &mut [u8], into: &mut impl BufMut) -> Result<usize, Error> {
        let mut used = 0;
        loop {
            let UnbufferedStatus { discard, state } =
                self.connection.process_tls_records(&mut records[used..]);
            used += discard;
            match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        used += record.discard;
                        let len = record.payload.len().min(into.remaining_mut());
                        into.put_slice(&record.payload[..len]);
                        self.plain.extend_from_slice(&record.payload[len..]);
                    }
                }
                ConnectionState::EncodeTlsData(data) => append(data, &mut self.unsent),
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.is_read_closed = true,
                _ => return Ok(used),
            }
        }
    }

    fn fail(&mut self, error: Error) -> Error {
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(alert)) =
                self.connection.process_tls_records(&mut []).state
        {
            append(alert, &mut self.unsent);
        }
        self.failure.insert(error).clone()
    }

    /// Writes the records for `plain` and returns their size.
    pub fn encrypt(&mut self, plain: &[u8], records: &mut [u8]) -> io::Result<usize> {
        let mut traffic = self.traffic().ok_or(io::ErrorKind::BrokenPipe)?;
        traffic.encrypt(plain, records).map_err(io::Error::other)
    }

    /// Writes the record with `close_notify` and returns its size.
    pub fn close(&mut self, record: &mut [u8]) -> Option<usize> {
        self.traffic()?.queue_close_notify(record).ok()
    }

    /// [`Self::receive`] has processed every complete record, so no other state can be pending.
    fn traffic(&mut self) -> Option<WriteTraffic<'_, ServerConnectionData>> {
        if self.failure.is_some() {
            return None;
        }
        match self.connection.process_tls_records(&mut self.incoming).state {
            Ok(ConnectionState::WriteTraffic(traffic)) => Some(traffic),
            _ => None,
        }
    }
}

fn append(mut data: EncodeTlsData<'_, ServerConnectionData>, unsent: &mut BytesMut) {
    if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
        let start = unsent.len();
        unsent.resize(start + size.required_size, 0);
        let written = data.encode(&mut unsent[start..]).unwrap_or(0);
        unsent.truncate(start + written);
    }
}
