//! The log directories of replicas (KIP-858). `[P]`
//!
//! The controller chooses the directory of a new replica if its broker has only one. Otherwise the
//! broker chooses it and reports the choice, so that the replicas of a failed directory are known.

use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::BrokerId;

use super::command::{Answer, DirectoryAssignment};
use super::machine::{ControllerMachine, Written};
use super::partitions::Placement;
use crate::cluster::records::{MetadataRecord, level};

impl ControllerMachine {
    /// Stores the directories of replicas on a broker with this epoch; one result each. Replicas in
    /// an offline directory lose their leadership.
    pub(super) fn assign_replicas(
        &self,
        broker: BrokerId,
        epoch: i64,
        assignments: &[DirectoryAssignment],
    ) -> Result<Written, ApiError> {
        if self.image.metadata_version() < level::DIRECTORY_ASSIGNMENT {
            let text = "Directory assignment is not supported yet.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        self.check_broker_epoch(broker, epoch)?;
        let mut records = Vec::new();
        let each = |assignment| {
            self.assign_replica(broker, assignment).map(|record| records.extend(record))
        };
        let results = assignments.iter().map(each).collect();
        Ok(Written { records, atomic: false, answer: Answer::Each(results) })
    }

    fn assign_replica(
        &self,
        broker: BrokerId,
        assignment: &DirectoryAssignment,
    ) -> Result<Option<MetadataRecord>, ApiError> {
        let topic = self.image.topic_by_id(assignment.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition =
            topic.partition(assignment.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker) {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let place = Placement { broker, directory: assignment.directory };
        Ok(self.place_replica(topic, assignment.partition, place))
    }
}
