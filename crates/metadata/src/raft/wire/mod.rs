//! Translates the messages of the quorum to Kafka's and back. `[P]`
//!
//! Kafka's messages could name several partitions; there is only one, `__cluster_metadata-0`.
//! Responses also contain the leader's address, so that a node that knows one voter finds the leader.

mod describe;
mod epochs;
mod fetch;
#[cfg(test)]
mod tests;
mod vote;
mod voters;

use bytes::Bytes;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch};

pub use self::describe::{describe_request, read_voters};
pub use self::epochs::{
    begin_request, begin_response, end_request, end_response, read_begin_request,
    read_begin_response, read_end_request, read_end_response,
};
pub use self::fetch::{
    fetch_request, fetch_response, read_fetch_request, read_fetch_response, read_snapshot_request,
    read_snapshot_response, snapshot_request, snapshot_response,
};
pub use self::vote::{read_vote_request, read_vote_response, vote_request, vote_response};
pub use self::voters::{
    add_voter_request, read_add_voter, read_remove_voter, read_update_voter, remove_voter_request,
    update_voter_request, update_voter_response,
};
use super::METADATA_TOPIC;
use super::node::{Body, Response};

/// Host and port of a node.
pub type Address = (String, u16);

/// A response with what is not part of the protocol's decisions.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The response.
    pub response: Response,
    /// Records, or a part of a snapshot.
    pub data: Bytes,
    /// The address of the leader in the response.
    pub leader_address: Option<Address>,
}

impl Answer {
    /// A response without data.
    pub fn bare(response: Response) -> Self {
        Self { response, data: Bytes::new(), leader_address: None }
    }

    /// An error from a node whose epoch is unknown.
    pub fn refused(error: ErrorCode) -> Self {
        let (epoch, leader, body) = (LeaderEpoch::NONE, None, Body::Empty);
        Self::bare(Response { error, epoch, leader, body })
    }

    /// The leader's node, host and port, if the answer has them.
    fn leader_endpoint(&self) -> Option<(i32, &str, u16)> {
        let (host, port) = self.leader_address.as_ref()?;
        Some((self.response.leader?.0, host, *port))
    }

    fn leader_id(&self) -> i32 {
        self.response.leader.map_or(-1, |leader| leader.0)
    }
}

/// Returns an error if the request belongs to another cluster.
fn check_cluster(sent: Option<&Str>, own: &str) -> Result<(), ErrorCode> {
    match sent {
        Some(sent) if **sent != *own => Err(ErrorCode::InconsistentClusterId),
        _ => Ok(()),
    }
}

/// The only element, if it is partition 0 of the metadata topic.
fn only<'a, T, P>(
    topics: &'a [T],
    parts: impl Fn(&'a T) -> (&'a Str, &'a [P]),
    index: impl Fn(&P) -> i32,
) -> Result<&'a P, ErrorCode> {
    let [topic] = topics else { return Err(ErrorCode::InvalidRequest) };
    match parts(topic) {
        (name, [partition]) if **name == *METADATA_TOPIC && index(partition) == 0 => Ok(partition),
        _ => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

fn directory(id: DirectoryId) -> Option<DirectoryId> {
    Some(id).filter(|id| !id.is_nil())
}

fn node(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// The error of the whole response, or else that of the partition.
fn first_error(whole: i16, partition: i16) -> ErrorCode {
    if whole == 0 { error(partition) } else { error(whole) }
}
