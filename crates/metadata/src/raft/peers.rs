//! Sends the requests of this node to the other nodes of the quorum.
//!
//! Each node has a task with one connection. The protocol never needs more than one request at a
//! time: a newer request replaces the previous one, whose response would be ignored.

use std::sync::Arc;
use std::time::Duration;

use ottla_network::client::{CallError, NodeClient, Transport};
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::{EncodeError, ErrorCode};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, SortedMap};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tracing::{debug, warn};

use super::absence::Absence;
use super::driver::Input;
use super::node::{Body, CallId, Request, Response};
use super::rival::is_rival;
use super::wire::{self, Address, Answer};
use super::{ReplicaKey, VoterEndpoint};

/// What requests to other nodes contain, and how they are sent.
#[derive(Clone, Debug)]
pub struct PeerSettings {
    /// Opens connections.
    pub transport: Arc<dyn Transport>,
    /// Runs the tasks.
    pub runtime: Handle,
    /// The cluster id, which all nodes have in common.
    pub cluster_id: Arc<str>,
    /// The listener to which this node connects: the first of `controller.listener.names`.
    pub listener: String,
    /// The controller listeners of this node.
    pub endpoints: Vec<VoterEndpoint>,
    /// `controller.quorum.request.timeout.ms`
    pub timeout: Duration,
    /// `controller.quorum.fetch.max.bytes`
    pub fetch_bytes: i32,
    /// `controller.quorum.fetch.snapshot.max.bytes`
    pub snapshot_bytes: i32,
}

/// The other nodes.
#[derive(Debug)]
pub struct Peers {
    me: ReplicaKey,
    settings: Arc<PeerSettings>,
    inputs: mpsc::Sender<Input>,
    links: SortedMap<BrokerId, watch::Sender<Option<Call>>>,
}

#[derive(Clone, Debug)]
struct Call {
    id: CallId,
    request: Request,
    address: Address,
    /// The voters according to this node.
    voters: Vec<ReplicaKey>,
}

impl Peers {
    /// No connections yet. Responses go to `inputs`.
    pub fn new(me: ReplicaKey, settings: Arc<PeerSettings>, inputs: mpsc::Sender<Input>) -> Self {
        Self { me, settings, inputs, links: SortedMap::new() }
    }

    /// Sends a request in place of the previous one to this node.
    pub fn send(
        &mut self,
        to: BrokerId,
        id: CallId,
        request: Request,
        address: Address,
        voters: Vec<ReplicaKey>,
    ) {
        let link = self.links.entry(to).or_insert_with(|| {
            let (sender, calls) = watch::channel(None);
            let (settings, inputs) = (Arc::clone(&self.settings), self.inputs.clone());
            let client_id = format!("raft-client-{}", self.me.id);
            self.settings.runtime.spawn(carry_requests(to, client_id, calls, settings, inputs));
            sender
        });
        link.send_replace(Some(Call { id, request, address, voters }));
    }
}

/// Sends one request after another until the sender is dropped.
async fn carry_requests(
    to: BrokerId,
    client_id: String,
    mut calls: watch::Receiver<Option<Call>>,
    settings: Arc<PeerSettings>,
    inputs: mpsc::Sender<Input>,
) {
    let mut client: Option<(Address, NodeClient)> = None;
    let mut absence = Absence::default();
    let mut verified = None;
    let mut has_warned = false;
    while calls.changed().await.is_ok() {
        let Some(call) = calls.borrow_and_update().clone() else {
            continue;
        };
        if client.as_ref().is_none_or(|(known, _)| *known != call.address) {
            verified = None;
            let address = call.address.clone();
            let (host, port) = address.clone();
            let (transport, name) = (Arc::clone(&settings.transport), client_id.clone());
            client =
                Some((address, NodeClient::new(transport, name, host, port, settings.timeout)));
        }
        let Some((_, client)) = &mut client else { continue };
        let result = tokio::select! {
            biased;
            replaced = calls.changed() => {
                if replaced.is_err() {
                    return;
                }
                calls.mark_changed();
                continue;
            }
            result = verified_exchange(client, to, &call, &settings, &mut verified) => result,
        };
        let fetch =
            if let Request::Fetch(fetch) = &call.request { Some(fetch.epoch) } else { None };
        let is_absent = absence.record(fetch, result.as_ref().err());
        let input = match result {
            Ok(input) => input,
            Err(CallError::Handshake(cause)) => Input::Unauthenticated(to, call.id, cause.0),
            Err(error) => {
                if matches!(error, CallError::Request(_)) && !has_warned {
                    has_warned = true;
                    warn!(node = to.0, "{error}");
                }
                debug!(node = to.0, %error, "no response of a node of the metadata quorum");
                Input::Lost(to, call.id, is_absent)
            }
        };
        if inputs.send(input).await.is_err() {
            return;
        }
    }
}

/// Sends a request. A node that responds as a leader is asked for its voters before the response
/// counts, because it may lead a rival quorum. `verified` has the epoch and the connection for which
/// that was done: the next connection may reach another process.
async fn verified_exchange(
    client: &mut NodeClient,
    to: BrokerId,
    call: &Call,
    settings: &PeerSettings,
    verified: &mut Option<(LeaderEpoch, u64)>,
) -> Result<Input, CallError> {
    let answer = exchange(client, &call.request, settings).await?;
    let Response { error, epoch, leader, .. } = answer.response;
    let is_fetch = matches!(call.request, Request::Fetch(_) | Request::FetchSnapshot { .. });
    // A fetch also goes to bootstrap servers, whose ids are unknown.
    let may_lead = leader.is_some_and(|leader| leader == to || is_fetch);
    let connection = client.connections();
    if !may_lead || *verified == Some((epoch, connection)) {
        return Ok(Input::Response(to, call.id, answer));
    }
    let described = client.call(None, &wire::describe_request()).await?;
    match wire::read_voters(&described) {
        _ if client.connections() != connection => return Ok(Input::Lost(to, call.id, false)),
        Ok(voters) if is_rival(&call.voters, &voters) => return Ok(Input::Rival(to, call.id)),
        Err(ErrorCode::NotLeaderOrFollower) if is_fetch && error.is_ok() => {
            return Ok(Input::Lost(to, call.id, false));
        }
        Err(ErrorCode::NotLeaderOrFollower) => {}
        // The ACLs of a Kafka controller may allow fetches and nothing else.
        Ok(_) | Err(_) => *verified = Some((epoch, connection)),
    }
    Ok(Input::Response(to, call.id, answer))
}

async fn exchange(
    client: &mut NodeClient,
    request: &Request,
    settings: &PeerSettings,
) -> Result<Answer, CallError> {
    let PeerSettings { cluster_id, endpoints, fetch_bytes, snapshot_bytes, .. } = settings;
    Ok(match request {
        Request::Vote(vote) => {
            let request = wire::vote_request(cluster_id, vote);
            match client.call(None, &request).await {
                Err(CallError::Request(EncodeError::NotInVersion { .. })) if vote.pre_vote => {
                    let (error, body) = (ErrorCode::None, Body::NoPreVotes);
                    Answer::bare(Response { error, epoch: vote.epoch, leader: None, body })
                }
                response => wire::read_vote_response(&response?),
            }
        }
        Request::BeginEpoch { leader, epoch, voter } => {
            let request = wire::begin_request(cluster_id, (*leader, *epoch), *voter, endpoints);
            wire::read_begin_response(&client.call(None, &request).await?)
        }
        Request::EndEpoch { leader, epoch, successors } => {
            let request = wire::end_request(cluster_id, (*leader, *epoch), successors);
            wire::read_end_response(&client.call(None, &request).await?)
        }
        Request::Fetch(fetch) => {
            let request = wire::fetch_request(cluster_id, fetch, *fetch_bytes);
            wire::read_fetch_response(fetch_from(client, request).await?, fetch.offset)
        }
        Request::FetchSnapshot { replica, epoch, id, position } => {
            let part = (*id, *position);
            let request =
                wire::snapshot_request(cluster_id, *replica, *epoch, part, *snapshot_bytes);
            wire::read_snapshot_response(client.call(None, &request).await?)
        }
    })
}

/// Sends a Fetch, in which the replica's id has had another field since version 15.
pub(super) async fn fetch_from(
    client: &mut NodeClient,
    mut request: FetchRequest,
) -> Result<FetchResponse, CallError> {
    let swap = |it: &mut FetchRequest| {
        std::mem::swap(&mut it.replica_id, &mut it.replica_state.replica_id);
    };
    if client.version::<FetchRequest>().is_some_and(|version| version < 15) {
        swap(&mut request);
    }
    match client.call(None, &request).await {
        // The version is known only with a connection.
        Err(CallError::Request(EncodeError::NotInVersion { .. })) => {
            swap(&mut request);
            client.call(None, &request).await
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use ottla_network::client::mock::MockNode;
    use ottla_protocol::apis::Api;
    use ottla_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
    use ottla_protocol::messages::end_quorum_epoch_response::EndQuorumEpochResponse;
    use ottla_protocol::messages::{vote_request, vote_response};
    use ottla_types::Offset;
    use parking_lot::Mutex;

    use super::*;
    use crate::raft::node;

    const ME: ReplicaKey = ReplicaKey { id: BrokerId(1), directory: None };
    const OTHER: ReplicaKey = ReplicaKey { id: BrokerId(2), directory: None };
    const EPOCH: LeaderEpoch = LeaderEpoch(6);

    /// Sends a request three times to a node with this newest version. Returns the last answer.
    async fn ask(node: &MockNode, version: i16, request: Request) -> Answer {
        let settings = PeerSettings {
            transport: node.up_to_version(version),
            runtime: Handle::current(),
            cluster_id: "cluster".into(),
            listener: "CONTROLLER".to_owned(),
            endpoints: Vec::new(),
            timeout: Duration::from_secs(1),
            fetch_bytes: 1,
            snapshot_bytes: 1,
        };
        let transport = Arc::clone(&settings.transport);
        let mut client =
            NodeClient::new(transport, "id".into(), "host".into(), 1, settings.timeout);
        for _ in 0..2 {
            exchange(&mut client, &request, &settings).await.unwrap();
        }
        exchange(&mut client, &request, &settings).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_of_any_version_learns_who_fetches_over_one_connection() {
        for version in 12..=*Api::Fetch.versions().end() {
            let leader = MockNode::new(|request: FetchRequest| async move {
                assert_eq!(request.replica_id.max(request.replica_state.replica_id), ME.id.0);
                Some(FetchResponse::default())
            });
            let fetch = node::FetchRequest {
                replica: ME,
                epoch: EPOCH,
                offset: Offset(7),
                last_epoch: EPOCH,
                high_watermark: Offset(7),
                max_wait: Duration::ZERO,
            };
            ask(&leader, version, Request::Fetch(fetch)).await;
            assert_eq!(
                (leader.requests(), leader.connections()),
                (3, 1 + usize::from(version < 15))
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_voter_without_pre_votes_is_asked_only_for_real_ones() {
        for (version, pre_vote) in Api::Vote.versions().flat_map(|it| [(it, true), (it, false)]) {
            let voter = MockNode::new(|_: vote_request::VoteRequest| async {
                Some(vote_response::VoteResponse::default())
            });
            let vote = node::VoteRequest {
                candidate: ME,
                epoch: EPOCH,
                last_epoch: LeaderEpoch(5),
                log_end: Offset(7),
                pre_vote,
                voter: OTHER,
            };
            let body = ask(&voter, version, Request::Vote(vote)).await.response.body;
            let is_unsent = pre_vote && version < 2;
            assert_eq!((body == Body::NoPreVotes, voter.requests() == 0), (is_unsent, is_unsent));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_voter_of_any_version_learns_the_successors() {
        for version in Api::EndQuorumEpoch.versions() {
            let heard = Arc::new(Mutex::new(None));
            let voter = MockNode::new({
                let heard = Arc::clone(&heard);
                move |request: EndQuorumEpochRequest| {
                    *heard.lock() = wire::read_end_request(&request, "cluster").ok();
                    async { Some(EndQuorumEpochResponse::default()) }
                }
            });
            let request =
                || Request::EndEpoch { leader: ME.id, epoch: EPOCH, successors: vec![OTHER] };
            ask(&voter, version, request()).await;
            assert_eq!(*heard.lock(), Some(request()));
        }
    }
}
