//! Connects to a broker and logs in. Finds out why, if the broker closes a connection without a word.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::{Address, ClientError, ClientSettings};
use crate::network::client::{
    CallError, Channel as _, Framed, FramingError, Security, connect, encrypt, handshake,
};
use crate::network::exchange::{Exchange, Handshake, HandshakeError};
use crate::security::tls::explain_io;
use crate::sys::clock::{wall_now, within};

const WITHOUT_TLS: &str = "the listener does not use TLS; check security.protocol";

/// A connection that is authenticated, and for which the API versions are known.
type Opened = Result<(Framed, Exchange), ClientError>;

/// The way to such a connection.
pub type Opening = Pin<Box<dyn Future<Output = Opened>>>;

/// Opens connections to one broker.
#[derive(Clone)]
pub struct Connector {
    pub address: Address,
    pub settings: Rc<ClientSettings>,
    /// Limits each step and not their sum, because a step begins only when the caller polls.
    pub timeout: Duration,
}

impl Connector {
    /// Opens a connection with the client's TLS and SASL.
    pub fn open(&self) -> Opening {
        self.clone().open_with(self.settings.security.clone())
    }

    fn open_with(self, mut security: Security) -> Opening {
        Box::pin(async move {
            let mut channel = match &self.settings.local {
                Some(local) if local.address == self.address => {
                    security = Security::default();
                    Framed::new(Box::new((local.connect)()?))
                }
                _ => self.connect(&security).await?,
            };
            let mut exchange = Exchange::new(self.settings.client_id.clone());
            let started = Handshake::start(&mut exchange, security.login.clone());
            self.log_in(&mut channel, &mut exchange, started, &security).await?;
            Ok((channel, exchange))
        })
    }

    async fn connect(&self, security: &Security) -> Result<Framed, ClientError> {
        let (host, port) = &self.address;
        let socket = connect(host, *port, self.timeout).await.map_err(|it| self.unreachable(it))?;
        let cause = match within(self.timeout, encrypt(socket, host, security.tls.as_deref())).await
        {
            Some(Ok(socket)) => return Ok(Framed::new(socket)),
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(self.refused(&explain_io(&error)));
            }
            // A proxy whose broker is starting closes connections, too. Only ApiVersions is sent.
            Some(Err(_)) => match self.clone().open_with(Security::default()).await {
                Ok(_) => return Err(self.refused(WITHOUT_TLS)),
                Err(_) => io::Error::other("it was closed during the TLS handshake"),
            },
            None => io::ErrorKind::TimedOut.into(),
        };
        Err(self.unreachable(cause))
    }

    async fn log_in(
        &self,
        channel: &mut Framed,
        exchange: &mut Exchange,
        started: Result<(Handshake, Bytes), HandshakeError>,
        security: &Security,
    ) -> Result<(), ClientError> {
        if let Some(login) = &security.login {
            security.tokens.ready(login).await.map_err(|error| self.refused(&error.to_string()))?;
        }
        let result = handshake(channel, exchange, started, self.timeout, &wall_now).await;
        result.map_err(|error| self.handshake_error(error))
    }

    /// Logs in again. If the broker does not allow that, as twice within a second, it reconnects.
    pub fn renew(&self, mut channel: Framed, mut exchange: Exchange) -> Opening {
        let this = self.clone();
        Box::pin(async move {
            let security = &this.settings.security;
            if let Some(login) = security.login.clone() {
                let started = Handshake::reauthenticate(&mut exchange, login);
                if this.log_in(&mut channel, &mut exchange, started, security).await.is_err() {
                    return this.open().await;
                }
            }
            Ok((channel, exchange))
        })
    }

    /// Fails with `error`, unless the listener requires a login and the settings have none. Such a
    /// listener answers ApiVersions, and closes the connection after any other request.
    pub fn explain_disconnect(&self, error: ClientError) -> Opening {
        let this = self.clone();
        Box::pin(async move {
            if this.settings.security.login.is_none()
                && this.settings.local.is_none()
                && let Ok((mut channel, mut exchange)) = this.open().await
                && let Ok(request) = exchange.ask_mechanisms()
                && let Some(Ok(response)) = within(this.timeout, channel.exchange(request)).await
                && let Err(cause) = exchange.check_no_mechanisms(response)
            {
                return Err(this.handshake_error(cause.into()));
            }
            Err(error)
        })
    }

    fn handshake_error(&self, error: CallError) -> ClientError {
        match error {
            CallError::Lost(error) => match channel_error(error) {
                // In TLS 1.3, only a read shows that the certificate was refused.
                ClientError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.refused(&explain_io(&error))
                }
                error => error,
            },
            CallError::Unreachable(error) => self.unreachable(error),
            CallError::TimedOut => self.unreachable(io::ErrorKind::TimedOut.into()),
            CallError::Handshake(cause) => self.refused(&cause.0),
            CallError::Unsupported(api) => ClientError::Unserved(api),
            CallError::Request(error) => ClientError::Request(error),
            CallError::Response(error) => error.into(),
        }
    }

    fn unreachable(&self, source: io::Error) -> ClientError {
        let (host, port) = self.address.clone();
        ClientError::Unreachable { host, port, source }
    }

    fn refused(&self, cause: &str) -> ClientError {
        let (host, port) = &self.address;
        ClientError::Authentication(format!(
            "Connection to {host}:{port} failed authentication: {cause}"
        ))
    }
}

/// Tells a server of another protocol from a connection that has failed.
pub fn channel_error(error: io::Error) -> ClientError {
    error.downcast::<FramingError>().map_or_else(ClientError::Io, |_| ClientError::NotKafka)
}
