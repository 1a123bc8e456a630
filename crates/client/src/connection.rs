//! One connection to a broker, for calls that wait for their responses.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use ottla_network::exchange::Exchange;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::{Message, Request};

use super::link::{
    Body, Encode, Encoded, Expectation, Link, Reply, decode, encode_up_to, version_of,
};
use super::runtime::Runtime;
use super::services::{Announcement, SERVICES_TAG};
use super::{Address, Client, ClientError};

/// A connection that is authenticated, and for which the API versions are known.
pub struct Connection {
    link: Link,
    runtime: Rc<Runtime>,
    expectation: Expectation,
    is_open: bool,
}

impl Connection {
    /// Asks the broker for its HTTP servers. Brokers other than Ottla announce nothing.
    pub fn announcement(&mut self) -> Result<Option<Announcement>, ClientError> {
        let mut request = DescribeClusterRequest::default();
        request
            .unknown_tagged_fields
            .push(RawTaggedField { tag: SERVICES_TAG, data: Bytes::new() });
        match self.call(&request) {
            Ok(response) => Ok(Announcement::from_fields(&response.unknown_tagged_fields)),
            Err(ClientError::Unserved(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Connects to the first address of the host that accepts, and makes the handshake.
    pub(super) fn open(client: &Client, address: &Address) -> Result<Self, ClientError> {
        let mut connection = Self::unopened(client, address);
        connection.wait_until_idle()?;
        Ok(connection)
    }

    /// Connects to whichever bootstrap server responds first.
    pub(super) fn open_any(client: &Client) -> Result<Self, ClientError> {
        let timeout = client.settings.request_timeout;
        let link = Link::to_bootstrap_server(client, client.first_server, timeout)?;
        let mut connection = Self::with_link(client, link);
        connection.wait_until_idle()?;
        Ok(connection)
    }

    /// Returns the address of the server, before the address map is applied.
    pub fn address(&self) -> &Address {
        self.link.address()
    }

    /// A connection that opens with the first wait for it.
    pub(super) fn unopened(client: &Client, address: &Address) -> Self {
        Self::with_link(client, Link::new(client, address, client.settings.request_timeout))
    }

    /// The link must have no requests, and run on the client's runtime.
    pub(super) fn with_link(client: &Client, link: Link) -> Self {
        let timeout = client.settings.request_timeout;
        Self {
            link,
            runtime: Rc::clone(&client.runtime),
            expectation: Expectation { timeout, has_response: true },
            is_open: true,
        }
    }

    /// `None` if it can no longer be used.
    pub(super) fn into_link(self) -> Option<Link> {
        (self.is_open && self.link.is_idle()).then_some(self.link)
    }

    /// Sends a request without waiting. One that cannot be encoded leaves the connection open.
    pub(super) fn begin_call(
        &mut self,
        encode: &dyn Fn(&mut Exchange) -> Result<Encoded, ClientError>,
    ) -> Result<(), ClientError> {
        let request = encode(&mut self.link.exchange)?;
        self.link
            .send(self.expectation, Box::new(|_| Ok(request)))
            .inspect_err(|_| self.is_open = false)
    }

    /// The oldest response that has arrived.
    pub(super) fn take_response(&mut self) -> Option<Body> {
        self.link.responses.pop_front()
    }

    /// Sends a request on each connection, and returns the replies in the same order.
    pub(super) fn call_all(
        client: &Client,
        mut connections: Vec<&mut Self>,
        encoder: &dyn Fn() -> Encode,
        timeout: Duration,
    ) -> Vec<Reply> {
        for connection in &mut connections {
            connection.is_open &= connection.link.send(connection.expectation, encoder()).is_ok();
        }
        let waiting = connections.iter_mut().map(|connection| &mut **connection).collect();
        let results = Self::wait_for_all(client, waiting, timeout);
        let replies = connections.into_iter().zip(results).map(|(connection, result)| {
            result?;
            connection.link.responses.pop_front().ok_or(ClientError::MissingResult)
        });
        replies.collect()
    }

    /// Waits until each connection is open and has its responses. Those that fail or take longer
    /// can no longer be used.
    pub(super) fn wait_for_all(
        client: &Client,
        mut connections: Vec<&mut Self>,
        timeout: Duration,
    ) -> Vec<Result<(), ClientError>> {
        let deadline = client.clock.monotonic().saturating_add(timeout);
        let closed = || Err(ClientError::Io(io::ErrorKind::NotConnected.into()));
        let mut results: Vec<_> = connections.iter().map(|it| (!it.is_open).then(closed)).collect();
        while results.iter().any(Option::is_none) {
            let time_left = deadline.saturating_sub(client.clock.monotonic());
            let polled = client.runtime.run(time_left, &mut |cx| {
                let all = connections.iter_mut().zip(&mut results);
                for (connection, result) in all.filter(|(_, result)| result.is_none()) {
                    let progress = connection.link.poll(cx);
                    if progress.is_err() || connection.link.is_idle() {
                        *result = Some(progress);
                    }
                }
                results.iter().all(Option::is_some)
            });
            if polled.is_err() || time_left.is_zero() || client.is_stopping() {
                break;
            }
        }
        let results = connections.into_iter().zip(results).map(|(connection, result)| {
            connection.is_open = matches!(result, Some(Ok(())));
            result.unwrap_or_else(|| Err(ClientError::Io(io::ErrorKind::TimedOut.into())))
        });
        results.collect()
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
    pub fn call<Q: Request>(&mut self, request: &Q) -> Result<Q::Response, ClientError> {
        self.call_up_to(i16::MAX, request)
    }

    /// The same with at most version `newest`, for requests that identify topics by name.
    pub fn call_up_to<Q: Request>(
        &mut self,
        newest: i16,
        request: &Q,
    ) -> Result<Q::Response, ClientError> {
        let request = encode_up_to(&mut self.link.exchange, newest, request)?;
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
        match (self.link.responses.pop_front(), result) {
            (Some(response), _) => Ok(response),
            (None, Err(error)) => Err(error),
            (None, Ok(())) => Err(ClientError::MissingResult),
        }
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
