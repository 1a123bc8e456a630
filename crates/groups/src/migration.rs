//! A classic group on its way to or from the consumer protocol. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::Client;

/// The membership of a classic group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClassicState {
    /// Its generation.
    pub generation: i32,
    /// Only groups of the type `consumer` can migrate.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation. A downgrade elects one, and ignores this.
    pub protocol: Option<Arc<str>>,
    /// Its members. After a downgrade, the first one leads.
    pub members: Vec<ClassicMember>,
}

/// A member of a classic group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClassicMember {
    /// Its member id.
    pub id: Arc<str>,
    /// Its static identity.
    pub instance_id: Option<Arc<str>>,
    /// Its client.
    pub client: Client,
    /// Maximum time to join again during a rebalance.
    pub rebalance_timeout: Duration,
    /// Maximum time between heartbeats.
    pub session_timeout: Duration,
    /// Its protocols, the preferred one first, each with its subscription.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Its assignment in the consumer protocol's format; empty before the first.
    pub assignment: Bytes,
}

/// The classic group that replaces a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct Downgrade {
    /// It begins in the state `Stable`.
    pub state: ClassicState,
    /// Its members must join again at once.
    pub rebalance: bool,
}
