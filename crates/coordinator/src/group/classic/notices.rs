//! What classic groups tell the operator: rebalances with their reason, and removed members. `[P]`

use std::fmt;

use ottla_groups::{ChangeCause, MemberChange, Quoted};
use ottla_metadata::replicated::Notice;
use ottla_protocol::ErrorCode;

use super::{ClassicGroup, Out};
use crate::group::command::{Effect, GroupEvent};

/// The length of what follows the client id in a member id: a dash and a UUID.
const ID_SUFFIX_LEN: usize = 37;
/// Part of the reason with which Java's consumer leaves after `max.poll.interval.ms`.
const POLL_TIMEOUT: &str = "poll timeout has expired";

/// What a member did that starts a rebalance or removes it.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    Joined,
    JoinedAgain,
    ChangedMetadata,
    ReplacedStatic,
    Left,
    SessionExpired,
    Disconnected,
    GaveUpId,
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
            Self::Disconnected => "is gone: its connection has closed",
            Self::GaveUpId => "is gone: its client joins again under a new id",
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
            Self::Requested => f.write_str("it was triggered by fault injection"),
            Self::NotWritten(error) => write!(f, "the group could not be stored: {error}"),
        }
    }
}

// The lines about rebalances begin with the words that operators of Kafka search for.
impl ClassicGroup {
    pub(super) fn notice_rebalance(&self, reason: Reason<'_>, out: &mut Out) {
        let (group, state, generation) = (Quoted(&self.id), self.state.name(), self.generation);
        let text = format!(
            "Preparing to rebalance group {group} ({state}, generation {generation}): {reason}"
        );
        self.notice(Notice::Step(text), out);
    }

    fn notice(&self, notice: Notice, out: &mut Out) {
        out.effects
            .push(Effect::Report(self.id.clone(), GroupEvent::Notice(notice.text().to_owned())));
        out.notices.push(notice);
    }

    /// Call it when a new member is in the group, or an old one is out of it.
    pub(super) fn report_change(&self, reason: Reason<'_>, out: &mut Out) {
        let Reason::Member { cause, member, client_reason } = reason else { return };
        let cause = match cause {
            Cause::Joined => ChangeCause::Joined,
            Cause::Left if client_reason.is_some_and(|it| it.contains(POLL_TIMEOUT)) => {
                ChangeCause::TooSlow
            }
            Cause::Left => ChangeCause::Left,
            Cause::DidNotJoin | Cause::DidNotSync => ChangeCause::TooSlow,
            Cause::SessionExpired | Cause::Disconnected | Cause::GaveUpId => {
                ChangeCause::SessionExpired
            }
            _ => return,
        };
        let client_id = member.get(..member.len().saturating_sub(ID_SUFFIX_LEN)).unwrap_or(member);
        let has_others = self.members.len() > usize::from(cause == ChangeCause::Joined);
        let change =
            MemberChange { member: member.into(), client_id: client_id.into(), cause, has_others };
        out.effects.push(Effect::Report(self.id.clone(), GroupEvent::Member(change)));
    }

    pub(super) fn notice_generation(&self, out: &mut Out) {
        let (group, generation) = (Quoted(&self.id), self.generation);
        let text = match self.members.len() {
            0 => format!("Group {group} is empty in generation {generation}"),
            count => {
                format!("Stabilized group {group} in generation {generation}, members: {count}")
            }
        };
        self.notice(Notice::News(text), out);
    }

    pub(super) fn notice_removal(&self, reason: Reason<'_>, out: &mut Out) {
        let text = format!("Removed from group {}: {reason}", Quoted(&self.id));
        let has_left = matches!(reason, Reason::Member { cause: Cause::Left, .. });
        self.notice(if has_left { Notice::Step(text) } else { Notice::News(text) }, out);
        self.report_change(reason, out);
    }
}
