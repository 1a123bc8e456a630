//! What a shard needs from a consumer, share or streams group. `[P]`

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::TopicId;

use crate::{Context, Entry, JobResult, Outcome};

/// The kinds of group. They share one namespace of ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Members join and sync, and one of them assigns.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl Kind {
    /// Kafka's name, as in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// The sender of an OffsetCommit or TxnOffsetCommit.
#[derive(Clone, Copy, Debug)]
pub struct Committer<'a> {
    /// Empty for a client that is not a member.
    pub member: &'a str,
    /// Its static identity.
    pub instance: Option<&'a str>,
    /// Its member epoch or generation; -1 for none.
    pub epoch: i32,
    /// The request is a TxnOffsetCommit.
    pub is_transactional: bool,
    /// The version of the request.
    pub version: i16,
}

/// The names of a member, in a group of any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// Its member id.
    pub id: Arc<str>,
    /// Its static identity.
    pub instance: Option<Arc<str>>,
    /// Its client id.
    pub client: Arc<str>,
}

/// A member whose session has ended.
#[derive(Clone, Copy, Debug)]
pub struct SilentMember<'a> {
    /// Its member id.
    pub id: &'a str,
    /// How long it may be silent.
    pub session_timeout: Duration,
    /// True if the group cannot finish a rebalance without this member: another member waits for
    /// partitions that this one may have, or this one has not yet taken its target assignment.
    pub is_rebalancing: bool,
}

/// True if the member stays all the same. It is asked again after [`RETRY_DELAY`](crate::RETRY_DELAY).
pub type Keeps<'a> = &'a dyn Fn(SilentMember<'_>) -> bool;

/// Why a session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Its time is over, or a test says so.
    Session,
    /// The member's connection has closed.
    Connection,
    /// The member's client has given up its id, and joins under a new one.
    Rejoin,
}

impl Expiry {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Session => "its session has expired",
            Self::Connection => "its connection has closed",
            Self::Rejoin => "its client joins again under a new id",
        }
    }
}

/// A partition whose offset is committed: topic, topic id and index.
pub type CommittedPartition<'a> = (&'a str, TopicId, i32);

/// A group whose coordinator assigns. Kafka calls these groups modern.
///
/// Replicated state changes only in [`Self::replay`]. All other methods change nothing but timers
/// and caches, because their records may never be appended.
pub trait ModernGroup: Any + fmt::Debug + Send {
    /// Applies a record of this group and kind. After loading, these are the last values of all
    /// keys, in any order, and any of them can be missing.
    fn replay(&mut self, entry: &Entry);

    /// Starts the timers of a group that was loaded.
    fn activate(&mut self, context: &Context<'_>);

    /// When [`Self::expire`] must be called next. Called after each decision.
    fn deadline(&self) -> Option<Duration>;

    /// Handles the timeouts that are due.
    fn expire(&mut self, context: &Context<'_>, keeps: Keeps<'_>, out: &mut Outcome);

    /// Its members, in no particular order.
    fn members(&self) -> Vec<MemberIdentity>;

    /// Lets the sessions of these members expire now.
    fn expire_members(
        &mut self,
        context: &Context<'_>,
        ids: &[Arc<str>],
        cause: Expiry,
        out: &mut Outcome,
    );

    /// Begins a new epoch although nothing has changed.
    fn rebalance(&mut self, out: &mut Outcome);

    /// A job of this group has finished. The group may have changed since it began.
    fn job_done(&mut self, _context: &Context<'_>, _result: &JobResult, _out: &mut Outcome) {}

    /// The records of the last decision were not appended and its jobs will not run, or a job has
    /// failed. Forgets that jobs are running and that topics were checked.
    fn interrupted(&mut self) {}

    /// Topics were deleted. Other changes show in [`Topics::offset`](crate::Topics::offset).
    fn topics_deleted(&mut self, _context: &Context<'_>, _ids: &[TopicId], _out: &mut Outcome) {}

    /// Kafka's name for the state, such as `Stable`. Called for each record, so it must be cheap.
    fn state_name(&self) -> &'static str;

    /// True without members.
    fn is_empty(&self) -> bool;

    /// Whether the client may commit offsets for all of these partitions.
    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode>;

    /// Whether the client may fetch offsets. One that is not a member sends `None` and -1.
    fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode>;

    /// Offsets of subscribed topics neither expire nor can be deleted.
    fn is_subscribed_to(&self, topic: &str) -> bool;
}
