//! One member of a consumer, share or streams group, and the epochs that it may send. `[P]`

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::{ApiError, ErrorCode, Str};

use crate::{Client, Kind};

/// The epoch with which a member joins.
pub const JOINING: i32 = 0;
/// The epoch with which a member leaves.
pub const LEFT: i32 = -1;
/// The epoch of a static member that has left, and keeps its assignment until its session ends.
pub const AWAY: i32 = -2;

/// What a member has told about itself. Each kind has its own, and states here how it differs.
pub trait MemberMetadata: Clone + Debug + Default + Eq {
    /// A set of partitions or tasks. Clones share their memory.
    type Assigned: Clone + Debug + Default + Eq;

    const KIND: Kind;
    /// The previous epoch of a member that has had none.
    const NO_PREVIOUS_EPOCH: i32 = 0;
    /// The error for an outdated epoch also names the previous one.
    const NAMES_PREVIOUS_EPOCH: bool = false;

    fn client(&self) -> &Client;

    /// The identity of a static member, which outlives its member id.
    fn instance_id(&self) -> Option<&Arc<str>> {
        None
    }

    /// The session timeout of a member with the classic protocol; `None` for all others.
    fn classic_session_timeout(&self) -> Option<Duration> {
        None
    }

    /// How long the member may take to revoke.
    fn rebalance_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Approximate bytes without the member's id and assignment, if the kind limits them.
    fn estimated_size(&self) -> usize {
        0
    }
}

/// A member, with one record for `metadata` and one for `current`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member<M: MemberMetadata> {
    pub id: Arc<str>,
    pub metadata: M,
    pub current: CurrentAssignment<M::Assigned>,
}

impl<M: MemberMetadata> Member<M> {
    /// A member without records.
    pub fn new(id: Arc<str>) -> Self {
        let current =
            CurrentAssignment { previous_epoch: M::NO_PREVIOUS_EPOCH, ..Default::default() };
        Self { id, metadata: M::default(), current }
    }

    /// The member that takes the place and the assignment of this static one.
    pub fn successor(&self, id: Arc<str>) -> Self {
        let current =
            CurrentAssignment { epoch: JOINING, previous_epoch: JOINING, ..self.current.clone() };
        Self { id, metadata: self.metadata.clone(), current }
    }

    pub fn estimated_size(&self) -> usize {
        self.id.len() + self.metadata.estimated_size()
    }

    /// Refuses to let the member `id` take this one's instance id, unless this one has left.
    pub fn check_released(&self, id: &str) -> Result<(), ApiError> {
        let Some(instance) = self.metadata.instance_id().filter(|_| self.current.epoch != AWAY)
        else {
            return Ok(());
        };
        let text = format!(
            "Static member {id} with instance id {instance} cannot join the group because the \
             instance id is owned by {} member.",
            self.id
        );
        Err(ApiError::new(ErrorCode::UnreleasedInstanceId, text))
    }

    /// Fences a heartbeat with a wrong epoch. The response with the present one may have been lost,
    /// so the previous one counts if the sender has nothing that it should have revoked.
    pub fn check_epoch(&self, sent: i32, has_revoked: &dyn Fn() -> bool) -> Result<(), ApiError> {
        let CurrentAssignment { epoch, previous_epoch, .. } = self.current;
        if sent == epoch || sent < epoch && sent == previous_epoch && has_revoked() {
            return Ok(());
        }
        let relation = if sent > epoch { "greater" } else { "smaller" };
        let mut fault = format!(
            "has a {relation} member epoch ({sent}) than the one known by the group coordinator \
             ({epoch})"
        );
        if sent < epoch && M::NAMES_PREVIOUS_EPOCH {
            fault +=
                &format!(", and it does not match the previous member epoch ({previous_epoch})");
        }
        Err(fenced(M::KIND, &fault, "partitions"))
    }
}

/// The error that makes a member drop its partitions or tasks, and join again.
pub fn fenced(kind: Kind, fault: &str, assigned: &str) -> ApiError {
    let text = format!(
        "The {} group member {fault}. The member must abandon all its {assigned} and rejoin.",
        kind.name()
    );
    ApiError::new(ErrorCode::FencedMemberEpoch, text)
}

/// How far a member has followed the target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It has its target of its epoch.
    #[default]
    Stable = 0,
    /// It must revoke before it enters the epoch of the target.
    Unrevoked = 1,
    /// It waits for a part of its target that others still have.
    Unreleased = 2,
    /// A state that a later version of Kafka has written.
    Unknown = 127,
}

impl State {
    /// Records number the known states in order, beginning with `first`.
    pub fn from_number(number: i8, first: i8) -> Self {
        let mut known = [Self::Stable, Self::Unrevoked, Self::Unreleased].into_iter();
        known.find(|state| state.number(first) == number).unwrap_or(Self::Unknown)
    }

    pub fn number(self, first: i8) -> i8 {
        (self as i8).saturating_add(first)
    }
}

/// A member's epoch, and what it has in that epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CurrentAssignment<A> {
    pub epoch: i32,
    /// The member may not have got the response with `epoch`.
    pub previous_epoch: i32,
    pub state: State,
    pub assigned: A,
    /// What it was told to give up, and may still have.
    pub revoking: A,
}

impl<A> CurrentAssignment<A> {
    pub fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == State::Stable && self.epoch == epoch
    }

    /// True while the group waits for this member to revoke.
    pub fn is_revoking(&self) -> bool {
        self.state == State::Unrevoked && self.epoch >= JOINING
    }
}

/// Refuses a heartbeat with a blank id. The ids are those of member, group, instance and rack.
pub fn check_ids(ids: [Option<&Str>; 4]) -> Result<(), ApiError> {
    for (id, name) in ids.into_iter().zip(["MemberId", "GroupId", "InstanceId", "RackId"]) {
        if id.is_some_and(|id| id.as_bytes().iter().all(|byte| *byte <= b' ')) {
            return Err(invalid_request(format!("{name} can't be empty.")));
        }
    }
    Ok(())
}

pub fn invalid_request(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

pub fn duration(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or_default())
}

pub fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
