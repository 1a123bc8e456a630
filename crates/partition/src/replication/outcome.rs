//! What a leader's answer means for one partition of a follower.

use ottla_protocol::ErrorCode;
use ottla_storage::log::AppendError;

use crate::follower::Fetched;
use crate::{Partition, PartitionError, Position};

/// How a partition goes on after an answer.
#[derive(Debug)]
pub enum Outcome {
    /// The next fetch is at this position.
    Continue(Position),
    /// The leader does not have the position. Find out which offsets it has, see
    /// [`Partition::continue_within`].
    OutOfRange,
    /// The partition is fetched again after a pause.
    Retry(Reason),
    /// The partition is not fetched until its metadata change.
    Stop(Reason),
}

/// Why a partition is not fetched.
#[derive(Debug, thiserror::Error)]
pub enum Reason {
    /// The leader has answered with an error.
    #[error("the leader has answered {0}")]
    Leader(ErrorCode),
    /// The answer could not be stored.
    #[error(transparent)]
    Replica(#[from] PartitionError),
}

impl Reason {
    /// True if the leader or this replica knows newer metadata than the fetch, as in any restart or move.
    pub fn is_leader_change(&self) -> bool {
        use PartitionError::{FencedLeaderEpoch, Gone, NotLeaderOrFollower};
        matches!(
            self,
            Self::Leader(ErrorCode::FencedLeaderEpoch)
                | Self::Replica(FencedLeaderEpoch | Gone | NotLeaderOrFollower)
        )
    }

    /// True if the leader's batches are damaged.
    pub fn is_damage(&self) -> bool {
        use AppendError::{Invalid, UnexpectedOffset};
        matches!(
            self,
            Self::Leader(ErrorCode::CorruptMessage)
                | Self::Replica(PartitionError::Append(Invalid(_) | UnexpectedOffset { .. }))
        )
    }
}

/// Stores a leader's answer to a fetch at `asked`, or evaluates its error.
pub fn apply(
    partition: &Partition,
    asked: &Position,
    answer: Result<&Fetched, ErrorCode>,
) -> Outcome {
    match answer {
        Ok(fetched) => of_replica(partition.replicate(asked, fetched)),
        Err(ErrorCode::OffsetOutOfRange) => Outcome::OutOfRange,
        // The task of tiered storage lets the log continue later.
        Err(ErrorCode::OffsetMovedToTieredStorage)
            if !partition.note_moved_to_remote(asked.fetch_offset) =>
        {
            of_replica(partition.next_position(asked.current_leader_epoch))
        }
        // There is a newer leader epoch, which this broker learns from its metadata.
        Err(error @ ErrorCode::FencedLeaderEpoch) => Outcome::Stop(Reason::Leader(error)),
        // The leader's metadata may be older than those of this broker, or its disk has failed.
        Err(error) => Outcome::Retry(Reason::Leader(error)),
    }
}

/// How a partition goes on after a change of its log.
pub fn of_replica(changed: Result<Position, PartitionError>) -> Outcome {
    let error = match changed {
        Ok(position) => return Outcome::Continue(position),
        Err(error) => error,
    };
    let reason = Reason::Replica(error);
    // Batches that arrived damaged may arrive intact the next time.
    if reason.is_damage() || matches!(&reason, Reason::Replica(error) if error.is_temporary()) {
        Outcome::Retry(reason)
    } else {
        Outcome::Stop(reason)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use ottla_storage::log::LogConfig;
    use ottla_types::LeaderEpoch;

    use super::*;
    use crate::tests::follower::{lead, replica};

    /// Starting over at the leader's first local offset would lose epochs and producers.
    #[test]
    fn a_follower_keeps_its_log_when_the_leader_has_moved_its_offset_to_tiered_storage() {
        let replicas = [1, 2].map(|id| replica(id, LogConfig::default()));
        lead(replicas.each_ref(), 1, 0);
        let asked = replicas[1].begin_to_follow(LeaderEpoch(0)).unwrap();
        let outcome = apply(&replicas[1], &asked, Err(ErrorCode::OffsetMovedToTieredStorage));
        assert_matches!(outcome, Outcome::Retry(_), "{outcome:?}");
    }
}
