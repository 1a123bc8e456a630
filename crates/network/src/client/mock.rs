//! A node for tests of requests between nodes. A function gives its responses.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::io::ErrorKind;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use ottla_protocol::request::RequestHeader;
use ottla_protocol::{Chunk, Message, Reader, response};
use parking_lot::Mutex;

use super::{Channel, Pending, Transport};

type Handler = dyn Fn(RequestHeader, Reader) -> Pending<'static, Bytes> + Send + Sync;

/// Serves one API at any address.
#[derive(Clone)]
pub struct MockNode {
    api: Api,
    max_version: i16,
    handler: Arc<Handler>,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Debug, Default)]
struct Counts {
    connections: usize,
    requests: usize,
    /// The first so many connections have ended.
    ended: usize,
    /// The clients of the first so many know that.
    closed: usize,
}

impl std::fmt::Debug for MockNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.counts.fmt(f)
    }
}

impl MockNode {
    /// A node that closes the connection where `respond` returns `None`.
    pub fn new<
        Q: Message,
        R: ottla_protocol::Response,
        F: Future<Output = Option<R>> + Send + 'static,
    >(
        respond: impl Fn(Q) -> F + Send + Sync + 'static,
    ) -> Arc<Self> {
        let handler: Arc<Handler> = Arc::new(move |header, mut body| {
            let response = respond(Q::decode(&mut body, header.api_version).unwrap());
            Box::pin(async move {
                Ok(frame(&header, &response.await.ok_or(ErrorKind::ConnectionReset)?))
            })
        });
        let api = Q::KEY.and_then(Api::from_key).unwrap();
        Arc::new(Self { api, max_version: *api.versions().end(), handler, counts: Arc::default() })
    }

    /// The same node in an older release.
    pub fn up_to_version(&self, max_version: i16) -> Arc<Self> {
        Arc::new(Self { max_version, ..self.clone() })
    }

    pub fn connections(&self) -> usize {
        self.counts.lock().connections
    }

    /// Requests that it has processed, without ApiVersions.
    pub fn requests(&self) -> usize {
        self.counts.lock().requests
    }

    pub fn close_connections(&self) {
        let mut counts = self.counts.lock();
        (counts.ended, counts.closed) = (counts.connections, counts.connections);
    }

    /// Forgets all connections. Clients notice it when they send something.
    pub fn reboot(&self) {
        let mut counts = self.counts.lock();
        counts.ended = counts.connections;
    }
}

fn frame(header: &RequestHeader, body: &dyn response::AnyResponse) -> Bytes {
    let chunks = response::encode(header.api, header.api_version, header.correlation_id, body);
    let [Chunk::Bytes(frame)] = &chunks.unwrap()[..] else { unreachable!() };
    frame.slice(4..)
}

impl Transport for MockNode {
    fn connect(&self, _: String, _: u16) -> Pending<'static, Box<dyn Channel>> {
        let connection = Connection { node: self.clone(), number: self.connections() };
        self.counts.lock().connections += 1;
        Box::pin(async { Ok(Box::new(connection) as Box<dyn Channel>) })
    }
}

struct Connection {
    node: MockNode,
    number: usize,
}

impl Channel for Connection {
    fn exchange(&mut self, request: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async move {
            let MockNode { api, max_version, handler, counts } = &self.node;
            if self.number < counts.lock().ended {
                return Err(ErrorKind::ConnectionReset.into());
            }
            let mut body = Reader::new(request.slice(4..));
            let header = RequestHeader::decode(&mut body).unwrap();
            if header.api == Api::ApiVersions {
                let (api_key, max_version) = (api.key(), *max_version);
                let api_keys = vec![ApiVersion { api_key, max_version, ..Default::default() }];
                return Ok(frame(&header, &ApiVersionsResponse { api_keys, ..Default::default() }));
            }
            counts.lock().requests += 1;
            handler(header, body).await
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        match self.number < self.node.counts.lock().closed {
            true => Box::pin(async { Ok(()) }),
            false => Box::pin(std::future::pending()),
        }
    }
}
