//! The metadata log as [`Node`](super::node::Node) reads it.

use ottla_storage::log::Log;
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::membership::Membership;
use super::node::LogView;
use super::snapshots::{SnapshotId, Snapshots};
use super::voters::VoterSet;

/// The log, snapshots and voters at one moment.
pub struct MetadataLogView<'a> {
    pub log: &'a Log,
    pub snapshots: &'a Snapshots,
    pub membership: &'a Membership,
}

impl MetadataLogView<'_> {
    /// Epoch of the last record that is only in a snapshot, or a later one.
    ///
    /// After a restart the log begins with its first segment, where no snapshot may end. As in Kafka,
    /// the next snapshot's epoch then counts, so that followers with older epochs get a snapshot.
    fn epoch_before_start(&self) -> LeaderEpoch {
        let start = self.log.log_start_offset();
        let next = self.snapshots.keys().find(|id| id.end_offset >= start);
        next.filter(|_| start > Offset::ZERO).map_or(LeaderEpoch(0), |id| id.epoch)
    }
}

impl LogView for MetadataLogView<'_> {
    fn start(&self) -> Offset {
        self.log.log_start_offset()
    }

    fn end(&self) -> Offset {
        self.log.log_end_offset()
    }

    fn last_epoch(&self) -> LeaderEpoch {
        self.end_of(LeaderEpoch(i32::MAX)).0
    }

    fn end_of(&self, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
        let entries = self.log.epochs().entries();
        let above = entries.partition_point(|entry| entry.epoch <= epoch);
        let Some(found) = above.checked_sub(1).and_then(|at| entries.get(at)) else {
            return (self.epoch_before_start(), self.start());
        };
        (found.epoch, entries.get(above).map_or_else(|| self.end(), |next| next.start_offset))
    }

    fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.keys().next_back().copied().filter(|id| *id != SnapshotId::BOOTSTRAP)
    }

    fn voters(&self) -> &VoterSet {
        self.membership.voters()
    }

    fn voters_before(&self, offset: Offset) -> &VoterSet {
        self.membership.voters_before(offset)
    }

    fn voters_offset(&self) -> Offset {
        self.membership.changed_at()
    }

    fn bootstrap_servers(&self) -> Vec<BrokerId> {
        self.membership.bootstrap_ids().collect()
    }

    fn configured_controllers(&self) -> usize {
        self.membership.bootstrap_count()
    }
}
