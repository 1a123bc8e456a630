//! Requests of the supervisor to its nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, StatusCode};
use ottla_network::client::{NodeClient, Tcp, connect};
use ottla_network::{HttpClient, HttpError};
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_system::sys::clock::within;
use ottla_types::HostPort;
use serde_json::{Value, json};

use super::layout::Layout;

/// Rules do not apply to this client id, and its requests are not listed.
const CLIENT_ID: &str = "ottla-faults";

/// Maximum time for a request that a node answers at once.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for a check whether a node is ready, which is repeated.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// An error response of the JSON API.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub body: Value,
}

impl Refusal {
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, body: json!({ "error": reason.into() }) }
    }

    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }
}

/// Calls the nodes in the name of a client of the control address, so that they check its rights.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub layout: &'a Layout,
    pub authorization: Option<&'a HeaderValue>,
}

impl Caller<'_> {
    /// `None` if the node serves no requests, because it is starting or has ended.
    pub async fn call(
        &self,
        node: u16,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Option<Value>, Refusal> {
        let late = || {
            let seconds = TIMEOUT.as_secs();
            Err(Refusal::unavailable(format!("Node {node} has not responded in {seconds} s.")))
        };
        match within(TIMEOUT, self.send(node, method, path, body)).await.unwrap_or_else(late) {
            Err(refusal) if refusal.status == StatusCode::BAD_GATEWAY => Ok(None),
            other => other,
        }
    }

    /// As [`Self::call`], without a timeout. If the node ends after it has got the request, the
    /// status is `BAD_GATEWAY`.
    pub async fn send(
        &self,
        node: u16,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Option<Value>, Refusal> {
        let Some(client) = client(self.layout, node) else { return Ok(None) };
        let mut head = Request::builder().method(method).uri(path);
        head = head.header(HOST, "localhost").header(CONTENT_TYPE, "application/json");
        if let Some(authorization) = self.authorization {
            head = head.header(AUTHORIZATION, authorization);
        }
        let (status, body) = match client.send(head, body).await {
            Ok(response) => response,
            Err(HttpError::Unreachable(_)) => return Ok(None),
            Err(HttpError::Request(error)) => {
                return Err(Refusal::new(StatusCode::BAD_REQUEST, error.to_string()));
            }
            Err(error) => {
                let reason = format!("The connection to node {node} has ended: {error}.");
                return Err(Refusal::new(StatusCode::BAD_GATEWAY, reason));
            }
        };
        match serde_json::from_slice::<Value>(&body) {
            Ok(body) if status.is_success() => Ok(Some(body)),
            Ok(body) if body["error"] == STARTING => Ok(None),
            Ok(body) => Err(Refusal { status, body }),
            Err(_) => Err(Refusal::new(status, String::from_utf8_lossy(&body).trim())),
        }
    }
}

/// The error of a node that does not serve yet.
const STARTING: &str = "The broker is starting.";

pub fn client(layout: &Layout, node: u16) -> Option<HttpClient<'_>> {
    let HostPort(host, port) = HostPort::parse(layout.node(node).http.as_deref()?)?;
    let host = if matches!(host, "" | "0.0.0.0" | "::") { "localhost" } else { host };
    Some(HttpClient { host, port, tls: None, max_body_bytes: usize::MAX })
}

/// True if the node serves clients, and names these nodes to them.
pub async fn is_ready(layout: &Layout, node: u16, others: &[u16]) -> bool {
    let check = async {
        let HostPort(host, port) = HostPort::parse(&layout.node(node).address)?;
        let serves = match client(layout, node).filter(|http| http.port != 0) {
            Some(http) => {
                let head = Request::get("/ready").header(HOST, "localhost");
                http.send(head, Bytes::new()).await.ok()?.0.is_success()
            }
            // A node of a cluster listens only when it has started.
            None => connect(host, port, Duration::MAX).await.is_ok(),
        };
        if !serves || !layout.is_plaintext() {
            return Some(serves);
        }
        let mut client =
            NodeClient::new(Arc::new(Tcp), CLIENT_ID.into(), host.to_owned(), port, TIMEOUT);
        let no_topics = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let metadata: MetadataResponse = client.call(None, &no_topics).await.ok()?;
        let is_known = |id: &u16| metadata.brokers.iter().any(|it| it.node_id == i32::from(*id));
        Some(others.iter().all(is_known))
    };
    within(READY_TIMEOUT, check).await.flatten().unwrap_or(false)
}
