//! The metadata log as the journal of the controller's state machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_protocol::EncodeError;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::watch;
use ottla_types::{LeaderEpoch, Offset};

use crate::cluster::records::MetadataRecord;
use crate::cluster::{LeaderRecoveryState, METADATA_VERSION};
use crate::raft::{Raft, RaftError};
use crate::replicated::{Appended, Journal, Refusal};

/// Appends metadata records in the format of the finalized `metadata.version`.
#[derive(Debug)]
pub struct RaftJournal {
    raft: Arc<Raft>,
    epoch: LeaderEpoch,
    clock: Arc<dyn Clock>,
    metadata_version: i16,
    unclean_elections: Arc<AtomicU64>,
}

/// Why records cannot be appended to the metadata log.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A record cannot be written in the format.
    #[error("cannot encode a metadata record: {0}")]
    Encode(#[from] EncodeError),
    /// The log failed, or this node is no longer the leader.
    #[error(transparent)]
    Raft(#[from] RaftError),
}

impl JournalError {
    /// True if another node leads now, and the log itself is sound.
    pub fn is_only_lost_leadership(&self) -> bool {
        matches!(self, Self::Raft(RaftError::NotLeader))
    }
}

impl RaftJournal {
    /// The journal of the leader of `epoch`, whose records so far finalize `metadata_version`.
    pub fn new(
        raft: Arc<Raft>,
        epoch: LeaderEpoch,
        clock: Arc<dyn Clock>,
        metadata_version: i16,
        unclean_elections: Arc<AtomicU64>,
    ) -> Self {
        Self { raft, epoch, clock, metadata_version, unclean_elections }
    }
}

/// Kafka's definition: the record elects a leader that must recover.
fn is_unclean_election(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::PartitionChange(change)
        if change.leader_recovery_state == LeaderRecoveryState::Recovering.code())
}

impl Journal for RaftJournal {
    type Record = MetadataRecord;
    type Error = JournalError;

    async fn append(
        &mut self,
        records: &[MetadataRecord],
        _has_more: bool,
    ) -> Result<Appended, JournalError> {
        let mut values = Vec::with_capacity(records.len());
        for record in records {
            values.push(record.encode(self.metadata_version)?);
            if let MetadataRecord::FeatureLevel(level) = record
                && level.name == *METADATA_VERSION
            {
                self.metadata_version = level.feature_level;
            }
        }
        let first_offset = self.raft.append(self.epoch, &values, self.clock.wall())?;
        let unclean = records.iter().filter(|record| is_unclean_election(record)).count();
        self.unclean_elections.fetch_add(unclean as u64, Ordering::Relaxed);
        let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
        Ok(Appended { first_offset, last_offset: first_offset + (count - 1) })
    }

    fn refusal(&self, error: &JournalError) -> Option<Refusal> {
        matches!(error, JournalError::Raft(RaftError::TooLarge { .. }))
            .then_some(Refusal::Unwritable)
    }

    fn next_offset(&self) -> Offset {
        self.raft.log_end()
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.raft.committed()
    }
}
