//! The offset before which no other replica lacks a record. Tombstones and transaction markers expire
//! only there.
//!
//! The broker asks the other replicas before each compaction. The offset falls back to 0 whenever the
//! metadata show that one may have less than it has said: it is new, has restarted or lost its log,
//! or follows another leader. That cancels a compaction that relies on it.

use ottla_types::{LeaderEpoch, Offset};

use super::{Partition, Position};

/// See the module. It is not stored, so it is 0 after a start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReplicatedEnd {
    pub(super) offset: Offset,
    /// How often it was reset.
    generation: u32,
}

/// Asks whether the other replicas have the committed records of this one.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaQuery {
    /// A fetch at the end of those records.
    pub position: Position,
    generation: u32,
}

impl Partition {
    /// `None` if there are no other replicas.
    pub fn query_replicas(&self) -> Option<ReplicaQuery> {
        let state = self.state.lock();
        let last_epoch = state.log.epochs().epoch_for_offset(state.high_watermark + -1);
        let position = Position {
            fetch_offset: state.high_watermark,
            current_leader_epoch: state.leader_epoch,
            last_fetched_epoch: last_epoch.unwrap_or(LeaderEpoch::NONE),
            log_start: Offset::NONE,
        };
        let ReplicatedEnd { offset, generation } = state.replicated_end;
        (offset < Offset(i64::MAX)).then_some(ReplicaQuery { position, generation })
    }

    /// Records whether all other replicas have those records. Returns false if they do not, or if
    /// their responses are outdated.
    pub fn replicas_responded(&self, query: &ReplicaQuery, all_have_them: bool) -> bool {
        let end = &mut self.state.lock().replicated_end;
        let is_current = end.generation == query.generation;
        if is_current {
            end.offset = if all_have_them { query.position.fetch_offset } else { Offset::ZERO };
        }
        is_current && all_have_them
    }

    /// Forgets what other replicas have said. `assigned` is the number of replicas, with this one.
    pub(super) fn reset_replicated_end(&self, assigned: usize) {
        let end = &mut self.state.lock().replicated_end;
        end.offset = if assigned > 1 { Offset::ZERO } else { Offset(i64::MAX) };
        end.generation = end.generation.wrapping_add(1);
    }
}
