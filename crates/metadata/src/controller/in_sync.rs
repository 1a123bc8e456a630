//! Changes of in-sync replicas that partition leaders request (KIP-497). `[P]`
//!
//! Unlike in Kafka, a replica of a partition without a leader can use the same request to name the
//! one with the most complete log: see `node/lost_replicas/`.

use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{BrokerId, Sort as _};

use super::command::{AlterPartition, AlteredPartition, Answer};
use super::machine::{ControllerMachine, Written};
use super::partitions::Cause;
use crate::cluster::records::MetadataRecord;
use crate::cluster::{LeaderRecoveryState, PartitionRegistration, Topic, election_fields};

/// The broker epoch of a replica whose fetches the leader has not seen; it is not checked.
const UNKNOWN_EPOCH: i64 = -1;

impl ControllerMachine {
    /// Changes the ISR of partitions that the broker with this epoch leads; one result each. The
    /// change can complete a reassignment.
    pub(super) fn alter_partitions(
        &self,
        leader: BrokerId,
        epoch: i64,
        changes: &[AlterPartition],
    ) -> Result<Written, ApiError> {
        self.check_broker_epoch(leader, epoch)?;
        let mut records = Vec::new();
        let each = |change| self.alter_partition(leader, change, &mut records);
        let results = changes.iter().map(each).collect();
        Ok(Written { records, atomic: false, answer: Answer::AlteredPartitions(results) })
    }

    fn alter_partition(
        &self,
        leader: BrokerId,
        wanted: &AlterPartition,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<AlteredPartition, ApiError> {
        let topic = self.image.topic_by_id(wanted.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(wanted.partition);
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let names_successor = partition.leader.is_none()
            && partition.replicas.contains(&leader)
            && wanted.leader_epoch == partition.leader_epoch
            && wanted.recovery == LeaderRecoveryState::Recovering;
        if names_successor {
            records.push(self.elect_successor(topic, partition, wanted)?);
            return Err(ErrorCode::NewLeaderElected.into());
        }
        check(leader, wanted, partition)?;
        if !wanted.isr.iter().all(|(broker, epoch)| self.may_be_in_sync(*broker, *epoch)) {
            return Err(ErrorCode::IneligibleReplica.into());
        }
        let mut after = partition.clone();
        if let Some(record) = self.isr_change(topic, wanted) {
            if let MetadataRecord::PartitionChange(change) = &record {
                after.merge(change).map_err(|_| ErrorCode::UnknownServerError)?;
            }
            records.push(record);
        }
        if after.leader != Some(leader) {
            // The change has completed a reassignment that removes the leader. Its broker gets the
            // new registration with the metadata.
            return Err(ErrorCode::NewLeaderElected.into());
        }
        Ok(AlteredPartition {
            leader,
            leader_epoch: after.leader_epoch,
            isr: after.isr,
            recovery: after.leader_recovery_state,
            partition_epoch: after.partition_epoch,
        })
    }

    /// Elects the only member of the requested ISR, unless the partition has changed or the member has
    /// restarted since the logs were compared.
    fn elect_successor(
        &self,
        topic: &Topic,
        partition: &PartitionRegistration,
        wanted: &AlterPartition,
    ) -> Result<MetadataRecord, ErrorCode> {
        let [(successor, epoch)] = wanted.isr[..] else { return Err(ErrorCode::InvalidRequest) };
        if wanted.partition_epoch != partition.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        let mut record = self.elect_designated(topic, wanted.partition, successor);
        if let Some(MetadataRecord::PartitionChange(change)) = &mut record
            && change.leader == successor.0
        {
            change.unknown_tagged_fields = election_fields(wanted.elects_complete_log);
        }
        record.filter(|_| self.may_be_in_sync(successor, epoch)).ok_or(ErrorCode::IneligibleReplica)
    }

    fn isr_change(&self, topic: &Topic, wanted: &AlterPartition) -> Option<MetadataRecord> {
        let rules = self.election_rules(topic);
        self.partition_change(topic, wanted.partition, Cause::default(), rules, |change| {
            // The leader knows a replica by its last fetch, and its directory may have failed since.
            let isr = wanted.isr.iter().map(|(broker, _)| *broker);
            change.isr = isr.filter(|broker| (change.may_lead)(*broker)).collect();
            change.recovery = wanted.recovery;
        })
    }

    /// Fenced brokers and those that shut down join no ISR (KIP-841), nor do earlier incarnations of
    /// a broker, which may have had more records (KIP-903).
    fn may_be_in_sync(&self, broker: BrokerId, epoch: i64) -> bool {
        let registered = self.image.broker(broker);
        registered.is_some_and(|registered| {
            registered.is_active() && (epoch == UNKNOWN_EPOCH || epoch == registered.epoch)
        })
    }
}

/// Checks a request against the registration, in Kafka's order.
fn check(
    leader: BrokerId,
    wanted: &AlterPartition,
    partition: &PartitionRegistration,
) -> Result<(), ErrorCode> {
    if wanted.leader_epoch > partition.leader_epoch
        || wanted.partition_epoch > partition.partition_epoch
    {
        // The leader knows more, so another node is the active controller (KAFKA-14154).
        return Err(ErrorCode::NotController);
    }
    if wanted.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != Some(leader) {
        return Err(ErrorCode::InvalidRequest);
    }
    if wanted.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let mut isr = wanted.isr.iter().map(|(broker, _)| *broker).collect::<Vec<_>>();
    isr.order();
    let is_repeated = isr.array_windows().any(|[one, next]| one == next);
    let is_foreign = isr.iter().any(|broker| !partition.replicas.contains(broker));
    let recovering = LeaderRecoveryState::Recovering;
    let still_recovers = wanted.recovery == recovering && isr.len() > 1;
    let recovers_again =
        wanted.recovery == recovering && partition.leader_recovery_state != recovering;
    if is_repeated || is_foreign || !isr.contains(&leader) || still_recovers || recovers_again {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}
