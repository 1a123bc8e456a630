//! Requests to other nodes.
//!
//! [`NodeClient`] sends one request at a time over one connection, which it opens when it is needed,
//! and again after an error. Sockets are behind [`Transport`], so that a simulation can connect
//! nodes without a network.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::network::exchange::{Exchange, ResponseError};
use crate::protocol::apis::Api;
use crate::protocol::messages::api_versions_response::ApiVersionsResponse;
use crate::protocol::{DecodeError, EncodeError, Message};
use crate::sys::clock::within;

/// Maximum size of a response.
const LONGEST_RESPONSE: u32 = 1 << 30;

/// Memory reserved for a response before it arrives.
const FIRST_ROOM: usize = 64 << 10;

/// An input or output of a connection in progress.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Opens connections to other nodes.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Connects to a host and port.
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>>;
}

/// A connection that sends frames and returns their responses.
pub trait Channel: Send + Sync {
    /// Sends a frame with its length field, and returns the response without it. After an error,
    /// or when the future was dropped, the connection cannot be used any more.
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes>;

    /// Waits until the other side closes the connection, on which nothing was sent.
    fn closed(&mut self) -> Pending<'_, ()>;
}

/// True if an error of [`Transport::connect`] means that nothing listens there: the port refuses
/// connections, or the host's name has gone with its container.
pub fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}

/// Connections over TCP.
#[derive(Clone, Copy, Debug)]
pub struct Tcp;

impl Transport for Tcp {
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        Box::pin(async move {
            let found = tokio::net::lookup_host((host, port)).await;
            let found = found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error));
            let addresses: Vec<_> = found?.collect();
            let stream = TcpStream::connect(&*addresses).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Channel>)
        })
    }
}

impl Channel for TcpStream {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async move {
            self.write_all(&frame).await?;
            let size = self.read_u32().await?;
            if size > LONGEST_RESPONSE {
                let text = format!("a response of {size} bytes is too long");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            // The buffer grows as bytes arrive, independent of the announced size.
            let mut response = Vec::with_capacity(FIRST_ROOM.min(size as usize));
            self.take(size.into()).read_to_end(&mut response).await?;
            if response.len() < size as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Ok(response.into())
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(async move { self.read_u8().await.map(|_| ()) })
    }
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The node cannot be reached.
    #[error("cannot connect: {0}")]
    Unreachable(io::Error),
    /// The connection was lost. The node may have processed the request.
    #[error("the connection was lost: {0}")]
    Lost(io::Error),
    /// There was no response in time. The node may have processed the request.
    #[error("the request timed out")]
    TimedOut,
    /// The node does not support the request.
    #[error("the node does not support {0}")]
    Unsupported(&'static str),
    /// The request cannot be encoded in the node's version.
    #[error(transparent)]
    Request(#[from] EncodeError),
    /// The response is invalid.
    #[error(transparent)]
    Response(#[from] ResponseError),
}

impl From<DecodeError> for CallError {
    fn from(error: DecodeError) -> Self {
        Self::Response(error.into())
    }
}

/// Sends requests to one node, one after another.
#[derive(Debug)]
pub struct NodeClient {
    transport: Arc<dyn Transport>,
    client_id: String,
    host: String,
    port: u16,
    timeout: Duration,
    open: Option<Open>,
}

struct Open {
    channel: Box<dyn Channel>,
    exchange: Exchange,
}

impl Debug for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Open").field("exchange", &self.exchange).finish_non_exhaustive()
    }
}

impl NodeClient {
    /// A client that connects with its first request. `timeout` limits each request, including the
    /// time to connect.
    pub fn new(
        transport: Arc<dyn Transport>,
        client_id: String,
        host: String,
        port: u16,
        timeout: Duration,
    ) -> Self {
        Self { transport, client_id, host, port, timeout, open: None }
    }

    /// Sends a request in the newest version that both sides support, but at most `newest`, and
    /// returns the response. The next request after an error opens a new connection.
    pub async fn call<Q: Message, R: Message>(
        &mut self,
        newest: Option<i16>,
        request: &Q,
    ) -> Result<R, CallError> {
        // The connection is put back only after success: a late response must not be taken for that
        // of the next request.
        let open = self.open.take();
        let exchanged = within(self.timeout, async {
            let mut open = match open {
                Some(open) => open,
                None => self.connect().await?,
            };
            let unsupported = || CallError::Unsupported(name::<Q>());
            let version = open.exchange.version::<Q>().ok_or_else(unsupported)?;
            let version = newest.map_or(version, |newest| newest.min(version));
            let frame = open.exchange.request(version, request)?;
            let frame = open.channel.exchange(frame).await.map_err(CallError::Lost)?;
            let mut body = open.exchange.response::<Q>(version, frame)?;
            Ok((R::decode(&mut body, version)?, open))
        });
        let (response, open) = exchanged.await.unwrap_or(Err(CallError::TimedOut))?;
        self.open = Some(open);
        Ok(response)
    }

    /// Connects again, and returns what the node supports.
    pub async fn versions(&mut self) -> Result<&ApiVersionsResponse, CallError> {
        let connected = within(self.timeout, self.connect()).await;
        let open = self.open.insert(connected.unwrap_or(Err(CallError::TimedOut))?);
        Ok(open.exchange.versions())
    }

    async fn connect(&mut self) -> Result<Open, CallError> {
        let connecting = self.transport.connect(self.host.clone(), self.port);
        let mut channel = connecting.await.map_err(CallError::Unreachable)?;
        let mut exchange = Exchange::new(self.client_id.clone());
        let mut version = Some(*Api::ApiVersions.versions().end());
        while let Some(asked) = version {
            let request = exchange.ask_versions(asked)?;
            let response = channel.exchange(request).await.map_err(CallError::Lost)?;
            version = exchange.learn_versions(asked, response)?;
        }
        Ok(Open { channel, exchange })
    }
}

/// Connections that stay open when they are not used.
const IDLE_CLIENTS: usize = 8;

/// Sends requests to any nodes, several at a time. Open connections are used again.
#[derive(Debug)]
pub struct NodeClients {
    transport: Arc<dyn Transport>,
    client_id: String,
    timeout: Duration,
    /// Those that are not in use, the last one used at the end.
    idle: Mutex<Vec<NodeClient>>,
}

impl NodeClients {
    /// No connections yet. `timeout` limits each request.
    pub fn new(transport: Arc<dyn Transport>, client_id: String, timeout: Duration) -> Self {
        Self { transport, client_id, timeout, idle: Mutex::default() }
    }

    /// Sends a request to the node at this address; see [`NodeClient::call`].
    pub async fn call<Q: Message, R: Message>(
        &self,
        (host, port): (&str, u16),
        request: &Q,
    ) -> Result<R, CallError> {
        let is_to_node = |client: &NodeClient| client.host == host && client.port == port;
        let idle = {
            let mut idle = self.idle.lock();
            let found = idle.iter().rposition(is_to_node);
            found.map(|at| idle.remove(at))
        };
        let mut client = idle.unwrap_or_else(|| {
            let (transport, id) = (Arc::clone(&self.transport), self.client_id.clone());
            NodeClient::new(transport, id, host.to_owned(), port, self.timeout)
        });
        let response = client.call(None, request).await;
        let mut idle = self.idle.lock();
        // The other connections to that node are probably broken, too.
        let response = response.inspect_err(|_| idle.retain(|client| !is_to_node(client)))?;
        if idle.len() == IDLE_CLIENTS {
            idle.remove(0);
        }
        idle.push(client);
        Ok(response)
    }
}

fn name<Q: Message>() -> &'static str {
    Q::KEY.and_then(Api::from_key).map_or(Q::NAME, Api::name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
    use crate::protocol::messages::find_coordinator_request::FindCoordinatorRequest;
    use crate::protocol::messages::find_coordinator_response::FindCoordinatorResponse;
    use crate::protocol::{Chunk, response};

    /// What a node does with a request other than ApiVersions.
    #[derive(Clone, Copy, Debug)]
    enum Reaction {
        Answers,
        Disconnects,
        Hangs,
    }

    /// A node that reacts to one request after another, and counts its connections.
    #[derive(Clone, Debug, Default)]
    struct Node {
        reactions: Arc<Mutex<Vec<Reaction>>>,
        connections: Arc<Mutex<i32>>,
    }

    impl Transport for Node {
        fn connect(&self, _: String, _: u16) -> Pending<'static, Box<dyn Channel>> {
            *self.connections.lock() += 1;
            let channel: Box<dyn Channel> = Box::new(self.clone());
            Box::pin(async move { Ok(channel) })
        }
    }

    impl Channel for Node {
        fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
            let number = |at: usize| frame[at + 3] as i32;
            let (api, version) = (Api::from_key(frame[5].into()).unwrap(), frame[7].into());
            let response = match api {
                Api::ApiVersions => {
                    let offer = ApiVersion { api_key: 10, max_version: 2, ..Default::default() };
                    let body = ApiVersionsResponse { api_keys: vec![offer], ..Default::default() };
                    response::encode(api, version, number(8), &body)
                }
                _ => {
                    let body = FindCoordinatorResponse { node_id: 7, ..Default::default() };
                    response::encode(api, version, number(8), &body)
                }
            };
            let Some(Chunk::Bytes(response)) = response.unwrap().pop() else { unreachable!() };
            let reaction = match api {
                Api::ApiVersions => Reaction::Answers,
                _ => self.reactions.lock().remove(0),
            };
            Box::pin(async move {
                match reaction {
                    Reaction::Answers => Ok(response.slice(4..)),
                    Reaction::Disconnects => Err(io::ErrorKind::ConnectionReset.into()),
                    Reaction::Hangs => std::future::pending().await,
                }
            })
        }

        fn closed(&mut self) -> Pending<'_, ()> {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_used_until_an_error() {
        use Reaction::{Answers, Disconnects, Hangs};
        let node = Node::default();
        *node.reactions.lock() = vec![Answers, Answers, Disconnects, Answers, Hangs, Answers];
        let (connections, timeout) = (node.connections.clone(), Duration::from_secs(1));
        let mut client =
            NodeClient::new(Arc::new(node), "me".to_owned(), "host".to_owned(), 1, timeout);
        let mut results = Vec::new();
        for _ in 0..6 {
            let request = FindCoordinatorRequest::default();
            let response = client.call::<_, FindCoordinatorResponse>(None, &request).await;
            results.push(match response {
                Ok(response) => response.node_id.to_string(),
                Err(error) => error.to_string(),
            });
        }
        let (lost, late) = ("the connection was lost: connection reset", "the request timed out");
        assert_eq!(results, ["7", "7", lost, "7", late, "7"]);
        assert_eq!(*connections.lock(), 3);
    }
}
