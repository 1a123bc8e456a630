//! Sends the requests of this node to the other nodes of the quorum.
//!
//! Each node has a task with one connection. The protocol never needs more than one request at a
//! time: a newer request replaces the previous one, whose response would be ignored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::sys::watch;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tracing::debug;

use super::absence::Absence;
use super::driver::Input;
use super::node::{CallId, Request};
use super::wire::{self, Address, Answer};
use super::{ReplicaKey, VoterEndpoint};
use crate::network::client::{CallError, NodeClient, Transport};
use crate::types::BrokerId;

/// What requests to other nodes contain, and how they are sent.
#[derive(Clone, Debug)]
pub struct PeerSettings {
    /// Opens connections.
    pub transport: Arc<dyn Transport>,
    /// Runs the tasks.
    pub runtime: Handle,
    /// The cluster id, which all nodes have in common.
    pub cluster_id: Arc<str>,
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
    links: BTreeMap<BrokerId, watch::Sender<Option<Call>>>,
}

#[derive(Clone, Debug)]
struct Call {
    id: CallId,
    request: Request,
    address: Address,
}

impl Peers {
    /// No connections yet. Responses go to `inputs`.
    pub fn new(me: ReplicaKey, settings: Arc<PeerSettings>, inputs: mpsc::Sender<Input>) -> Self {
        Self { me, settings, inputs, links: BTreeMap::new() }
    }

    /// Sends a request in place of the previous one to this node.
    pub fn send(&mut self, to: BrokerId, id: CallId, request: Request, address: Address) {
        let link = self.links.entry(to).or_insert_with(|| {
            let (sender, calls) = watch::channel(None);
            let (settings, inputs) = (Arc::clone(&self.settings), self.inputs.clone());
            let client_id = format!("raft-client-{}", self.me.id);
            self.settings.runtime.spawn(carry_requests(to, client_id, calls, settings, inputs));
            sender
        });
        link.send_replace(Some(Call { id, request, address }));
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
    while calls.changed().await.is_ok() {
        let Some(Call { id, request, address }) = calls.borrow_and_update().clone() else {
            continue;
        };
        if client.as_ref().is_none_or(|(known, _)| *known != address) {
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
            result = exchange(client, &request, &settings) => result,
        };
        let fetch = if let Request::Fetch(fetch) = &request { Some(fetch.epoch) } else { None };
        let is_absent = absence.record(fetch, result.as_ref().err());
        let input = match result {
            Ok(answer) => Input::Response(to, id, answer),
            Err(error) => {
                debug!(node = to.0, %error, "no response of a node of the metadata quorum");
                Input::Lost(to, id, is_absent)
            }
        };
        if inputs.send(input).await.is_err() {
            return;
        }
    }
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
            wire::read_vote_response(&client.call(None, &request).await?)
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
            wire::read_fetch_response(client.call(None, &request).await?, fetch.offset)
        }
        Request::FetchSnapshot { replica, epoch, id, position } => {
            let part = (*id, *position);
            let request =
                wire::snapshot_request(cluster_id, *replica, *epoch, part, *snapshot_bytes);
            wire::read_snapshot_response(client.call(None, &request).await?)
        }
    })
}
