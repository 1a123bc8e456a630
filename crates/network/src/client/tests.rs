//! Requests to a node that closes connections, restarts or hangs.

use Reaction::{Answers, Disconnects, Hangs};
use ottla_protocol::messages::envelope_request::EnvelopeRequest;
use ottla_protocol::messages::envelope_response::EnvelopeResponse;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::list_offsets_request::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_system::sys::clock::sleep;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::mock::MockNode;
use super::*;

const LOST: &str = "the connection was lost: connection reset";

#[derive(Clone, Copy, Debug)]
enum Reaction {
    Answers,
    Disconnects,
    Hangs,
}

/// A node that reacts like this to its first requests, and answers all others.
fn start<Q: Message, R: ottla_protocol::Response>(
    first: &[Reaction],
) -> (Arc<MockNode>, NodeClients) {
    let reactions = Mutex::new(Vec::from(first).into_iter());
    let node = MockNode::new(move |_: Q| {
        let reaction = reactions.lock().next().unwrap_or(Answers);
        async move {
            sleep(Duration::from_millis(1)).await;
            match reaction {
                Answers => Some(R::default()),
                Disconnects => None,
                Hangs => std::future::pending().await,
            }
        }
    });
    (node.clone(), NodeClients::new(node, "me".to_owned(), Duration::from_secs(1)))
}

async fn call<Q: Message, R: Message>(clients: &NodeClients, port: u16) -> String {
    let response = clients.call::<Q, R>(("host", port), &Q::default()).await;
    response.map_or_else(|error| error.to_string(), |_| "ok".to_owned())
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_not_idempotent_is_sent_once() {
    let reactions = [Answers, Answers, Disconnects, Answers, Hangs];
    let (node, clients) = start::<EnvelopeRequest, EnvelopeResponse>(&reactions);
    for expected in ["ok", "ok", LOST, "ok", "the request timed out", "ok"] {
        assert_eq!(call::<EnvelopeRequest, EnvelopeResponse>(&clients, 1).await, expected);
    }
    assert_eq!((node.connections(), node.requests()), (3, 6));
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_request_is_resent_once_and_only_after_a_kept_connection() {
    let reactions = [Disconnects, Answers, Disconnects, Answers, Disconnects, Disconnects];
    let (node, clients) = start::<ListOffsetsRequest, ListOffsetsResponse>(&reactions);
    for expected in [LOST, "ok", "ok", LOST] {
        assert_eq!(call::<ListOffsetsRequest, ListOffsetsResponse>(&clients, 1).await, expected);
    }
    assert_eq!(node.requests(), 6);
}

async fn succeeds_after<Q: Message, R: ottla_protocol::Response>(event: fn(&MockNode)) {
    let (node, clients) = start::<Q, R>(&[]);
    for _ in 0..2 {
        let both = tokio::join!(call::<Q, R>(&clients, 1), call::<Q, R>(&clients, 1));
        assert_eq!([both.0, both.1], ["ok", "ok"], "{}", Q::NAME);
        event(&node);
    }
    assert_eq!((node.connections(), node.requests()), (4, 4));
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_ended_while_idle_fails_no_request() {
    for event in [MockNode::close_connections, MockNode::reboot] {
        succeeds_after::<ListOffsetsRequest, ListOffsetsResponse>(event).await;
        succeeds_after::<EnvelopeRequest, EnvelopeResponse>(event).await;
    }
    succeeds_after::<FetchRequest, FetchResponse>(MockNode::close_connections).await;
}

#[tokio::test(start_paused = true)]
async fn many_requests_share_a_few_connections_to_each_node() {
    let (node, clients) = start::<EnvelopeRequest, EnvelopeResponse>(&[]);
    let clients = Arc::new(clients);
    for _ in 0..2 {
        let calls = (0..500).map(|number| {
            let clients = Arc::clone(&clients);
            async move { call::<EnvelopeRequest, EnvelopeResponse>(&clients, number % 5).await }
        });
        assert_eq!(calls.collect::<JoinSet<_>>().join_all().await, ["ok"; 500]);
    }
    assert_eq!(node.connections(), 5 * NodeClients::MAX_CONNECTIONS);
}

#[tokio::test]
async fn a_socket_knows_that_it_was_closed() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut stream = Framed::new(Box::new(stream));
    let accepted = listener.accept().await.unwrap();
    assert!(!stream.is_closed());
    drop(accepted);
    stream.closed().await.unwrap_err();
    assert!(stream.is_closed());
}
