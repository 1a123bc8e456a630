//! What classic groups tell the operator: rebalances with their reason, and removed members. `[P]`

use std::fmt;

use ottla_groups::Quoted;

use super::{ClassicGroup, Out};
use crate::protocol::ErrorCode;

/// What a member did that starts a rebalance or removes it.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    Joined,
    JoinedAgain,
    ChangedMetadata,
    ReplacedStatic,
    Left,
    SessionExpired,
    DidNotJoin,
    DidNotSync,
    GroupFull,
}

impl Cause {
    /// The reason that this has happened to a member.
    pub fn of(self, member: &str) -> Reason<'_> {
        self.explained(member, None)
    }

    /// As [`Self::of`], with the client's own words (KIP-800).
    pub fn explained<'a>(self, member: &'a str, client_reason: Option<&'a str>) -> Reason<'a> {
        Reason::Member { cause: self, member, client_reason }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::JoinedAgain => "joined again",
            Self::ChangedMetadata => "joined again with other metadata",
            Self::ReplacedStatic => "replaced a static member",
            Self::Left => "left",
            Self::SessionExpired => "sent no heartbeat before its session expired",
            Self::DidNotJoin => "did not join within the rebalance timeout",
            Self::DidNotSync => "did not sync within the rebalance timeout",
            Self::GroupFull => "exceeded the maximum size of the group",
        }
    }
}

/// Why a rebalance starts or a member is removed.
#[derive(Clone, Copy, Debug)]
pub enum Reason<'a> {
    Member { cause: Cause, member: &'a str, client_reason: Option<&'a str> },
    NotWritten(ErrorCode),
    Downgraded,
    Requested,
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Member { cause, member, client_reason } => {
                write!(f, "member {} {}", Quoted(member), cause.text())?;
                match client_reason {
                    None | Some("") => Ok(()),
                    Some(text) => write!(f, "; client reason: {}", Quoted(text)),
                }
            }
            Self::Downgraded => f.write_str("the last member of the consumer protocol has gone"),
            Self::Requested => f.write_str("it was requested as a failure on demand"),
            Self::NotWritten(error) => write!(f, "the group could not be stored: {error}"),
        }
    }
}

// The lines about rebalances begin with the words that operators of Kafka search for.
impl ClassicGroup {
    pub(super) fn notice_rebalance(&self, reason: Reason<'_>, out: &mut Out) {
        let (group, state, generation) = (Quoted(&self.id), self.state.name(), self.generation);
        out.notices.push(format!(
            "Preparing to rebalance group {group} ({state}, generation {generation}): {reason}"
        ));
    }

    pub(super) fn notice_generation(&self, out: &mut Out) {
        let (group, generation) = (Quoted(&self.id), self.generation);
        out.notices.push(match self.members.len() {
            0 => format!("Group {group} is empty in generation {generation}"),
            count => {
                format!("Stabilized group {group} in generation {generation}, members: {count}")
            }
        });
    }

    pub(super) fn notice_removal(&self, reason: Reason<'_>, out: &mut Out) {
        out.notices.push(format!("Removed from group {}: {reason}", Quoted(&self.id)));
    }
}
