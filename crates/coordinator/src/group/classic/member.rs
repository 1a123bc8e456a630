//! One member of a classic group. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::replicated::Ticket;

/// The protocols of a member in the order of its preference, each with the member's metadata.
pub type Protocols = Vec<(Arc<str>, Bytes)>;

/// A member, from its first join until it leaves or expires.
#[derive(Clone, Debug)]
pub struct Member {
    /// Assigned by the coordinator.
    pub id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address, as `/1.2.3.4`.
    pub client_host: Arc<str>,
    /// Maximum time to join again during a rebalance.
    pub rebalance_timeout: Duration,
    /// Maximum time between heartbeats.
    pub session_timeout: Duration,
    /// Its protocols, the preferred one first.
    pub protocols: Protocols,
    /// Its assignment in this generation.
    pub assignment: Bytes,
    /// A JoinGroup that waits for the end of the rebalance.
    pub joining: Option<Ticket>,
    /// A SyncGroup that waits for the leader's assignment.
    pub syncing: Option<Ticket>,
    /// It has joined for the first time and got no answer yet.
    pub is_new: bool,
    /// When its session expires, on the monotonic clock. A member that was loaded from the log has
    /// none before its first answer.
    pub deadline: Duration,
}

impl Member {
    /// The member's metadata for one protocol; empty if it has none.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|(name, _)| &**name == protocol)
            .map_or_default(|(_, metadata)| metadata.clone())
    }

    /// True while the member waits for an answer; it sends no heartbeats then.
    pub fn is_waiting(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// True when it supports the protocol.
    pub fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| &**name == protocol)
    }
}
