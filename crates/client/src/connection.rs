//! One connection to a broker, for calls that wait for their responses.

use std::io;
use std::rc::Rc;

use super::link::{Encoded, Expectation, Link, Reply, decode, encode, version_of};
use super::runtime::Runtime;
use super::{Address, Client, ClientError};
use crate::protocol::Message;
use crate::protocol::messages::api_versions_response::ApiVersionsResponse;

/// A connection that is authenticated, and for which the API versions are known.
pub struct Connection {
    link: Link,
    runtime: Rc<Runtime>,
    expectation: Expectation,
    is_open: bool,
}

impl Connection {
    /// Connects to the first address of the host that accepts, and makes the handshake.
    pub(super) fn open(client: &Client, address: &Address) -> Result<Self, ClientError> {
        let timeout = client.settings.request_timeout;
        let mut connection = Self {
            link: Link::new(client, address, timeout),
            runtime: Rc::clone(&client.runtime),
            expectation: Expectation { timeout, has_response: true },
            is_open: true,
        };
        connection.wait_until_idle()?;
        Ok(connection)
    }

    /// False after an error of the connection, when it can no longer be used.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// The broker's response with its API versions.
    pub fn versions(&self) -> &ApiVersionsResponse {
        self.link.exchange.versions()
    }

    /// The newest version of a request that both sides support.
    pub fn version<Q: Message>(&self) -> Result<i16, ClientError> {
        version_of::<Q>(&self.link.exchange)
    }

    /// Sends a request and waits for its response.
    pub fn call<Q: Message, R: Message>(&mut self, request: &Q) -> Result<R, ClientError> {
        self.call_up_to(i16::MAX, request)
    }

    /// The same with at most version `newest`, for requests that identify topics by name.
    pub fn call_up_to<Q: Message, R: Message>(
        &mut self,
        newest: i16,
        request: &Q,
    ) -> Result<R, ClientError> {
        let version = self.version::<Q>()?.min(newest);
        let request = encode(&mut self.link.exchange, version, request)?;
        decode(self.exchange(request))
    }

    fn exchange(&mut self, request: Encoded) -> Reply {
        if !std::mem::take(&mut self.is_open) {
            return Err(ClientError::Io(io::ErrorKind::NotConnected.into()));
        }
        self.link.send(self.expectation, Box::new(|_| Ok(request)))?;
        let result = self.wait_until_idle();
        self.is_open = result.is_ok();
        // The broker may have closed the connection after its response.
        self.link.responses.pop_front().ok_or_else(|| result.err().unwrap_or(ClientError::NotKafka))
    }

    fn wait_until_idle(&mut self) -> Result<(), ClientError> {
        let mut result = Ok(());
        while result.is_ok() && !self.link.is_idle() {
            self.runtime.run(self.expectation.timeout, &mut |cx| {
                result = self.link.poll(cx);
                result.is_err() || self.link.is_idle()
            })?;
        }
        result
    }
}
