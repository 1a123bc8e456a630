//! The commands and answers of classic groups. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use uuid::Uuid;

use super::member::Protocols;
use crate::group::command::Identity;

/// A request to join.
#[derive(Clone, Debug)]
pub struct Join {
    /// The group.
    pub group: Arc<str>,
    /// The member's id; empty for a new member.
    pub member: Arc<str>,
    /// The id for a new member, from the caller, because a state machine has no random numbers.
    pub fresh_id: Uuid,
    /// Its static identity.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// Maximum time to join again during a rebalance.
    pub rebalance_timeout: Duration,
    /// Maximum time between heartbeats.
    pub session_timeout: Duration,
    /// `consumer`, `connect`, …
    pub protocol_type: Arc<str>,
    /// Its assignment protocols, the preferred one first.
    pub protocols: Protocols,
    /// A new member gets its id first, and joins again with it (KIP-394).
    pub member_id_required: bool,
    /// The client supports a leader without an assignment to make (KIP-814).
    pub can_skip_assignment: bool,
    /// Why the client joins, for the log output (KIP-800).
    pub reason: Option<Arc<str>>,
}

impl Join {
    /// The id that it gets if it has none.
    pub fn new_member_id(&self) -> Arc<str> {
        let prefix = self.instance.as_ref().unwrap_or(&self.client_id);
        format!("{prefix}-{}", self.fresh_id).into()
    }
}

/// A request for the assignment. That of the leader contains the assignments of all members.
#[derive(Clone, Debug)]
pub struct Sync {
    /// The member.
    pub identity: Identity,
    /// The protocol type that the member knows; `None` is not checked.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the member knows; `None` is not checked.
    pub protocol: Option<Arc<str>>,
    /// From the leader: the assignment of each member.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// Heartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat(pub Identity);

/// DescribeGroups, one group.
#[derive(Clone, Debug)]
pub struct Describe(pub Arc<str>);

/// LeaveGroup, of one or many.
#[derive(Clone, Debug)]
pub struct Leave {
    /// The group.
    pub group: Arc<str>,
    /// The members that leave.
    pub members: Vec<Leaver>,
}

/// A member that leaves, identified by member id, static identity, or both.
#[derive(Clone, Debug)]
pub struct Leaver {
    /// The member id; empty if only the static identity is known.
    pub member: Arc<str>,
    /// The static identity.
    pub instance: Option<Arc<str>>,
    /// Why it leaves, for the log output (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// The answer to a member that joined.
#[derive(Clone, Debug, PartialEq)]
pub struct Joined {
    /// Why the member has not joined; `None` for success.
    pub error: ErrorCode,
    /// The member's id.
    pub member: Arc<str>,
    /// The generation; -1 with an error.
    pub generation: i32,
    /// The group's type.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation.
    pub protocol: Option<Arc<str>>,
    /// The member that assigns partitions.
    pub leader: Arc<str>,
    /// The leader has nothing to assign.
    pub skip_assignment: bool,
    /// For the leader: the metadata of all members.
    pub members: Vec<JoinedMember>,
}

/// One member as the leader sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinedMember {
    /// Member id.
    pub member: Arc<str>,
    /// Static identity.
    pub instance: Option<Arc<str>>,
    /// Subscription.
    pub metadata: Bytes,
}

/// The answer to a Sync.
#[derive(Clone, Debug, PartialEq)]
pub struct Synced {
    /// Why there is no assignment; `None` for success.
    pub error: ErrorCode,
    /// The group's type.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation.
    pub protocol: Option<Arc<str>>,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// A group in DescribeGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Description {
    /// `Stable`, `Empty`, …
    pub state: &'static str,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// The protocol while the group is stable, otherwise empty.
    pub protocol: Arc<str>,
    /// Its members.
    pub members: Vec<DescribedMember>,
}

/// A member in DescribeGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    /// Member id.
    pub member: Arc<str>,
    /// Static identity.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// Its metadata while the group is stable.
    pub metadata: Bytes,
    /// Its last assignment.
    pub assignment: Bytes,
}
