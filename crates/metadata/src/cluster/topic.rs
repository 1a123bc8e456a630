//! Topics and partitions in the metadata log. `[P]`

use std::sync::Arc;

use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, TopicId};

use super::IsrHistory;

/// A topic with all its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic's name.
    pub name: Arc<str>,
    /// Its id. A topic that is created again with the same name has another one.
    pub id: TopicId,
    /// Its partitions; the index is the partition's number.
    pub partitions: Vec<Arc<PartitionRegistration>>,
}

impl Topic {
    /// The partition with this number.
    pub fn partition(&self, partition: i32) -> Option<&PartitionRegistration> {
        self.partitions.get(usize::try_from(partition).ok()?).map(|partition| &**partition)
    }
}

/// True for the topics of coordinators.
pub fn is_internal_topic(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

/// Replicas and leader of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionRegistration {
    /// Replicas; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<DirectoryId>,
    /// Replicas in sync with the leader.
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment will remove.
    pub removing_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment is adding.
    pub adding_replicas: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966): not in sync, but with all records that were acknowledged
    /// by enough in-sync replicas.
    pub elr: Vec<BrokerId>,
    /// Replicas that were in `elr`, or led, before an unclean shutdown removed them.
    pub last_known_elr: Vec<BrokerId>,
    /// The leader; `None` if no replica can lead.
    pub leader: Option<BrokerId>,
    /// Whether the leader may have lost acknowledged records.
    pub leader_recovery_state: LeaderRecoveryState,
    /// Increases with every change of the leader (KIP-101).
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change of this registration.
    pub partition_epoch: i32,
    /// What the replicas outside the ISR have missed.
    pub isr_history: IsrHistory,
}

impl PartitionRegistration {
    /// True if this broker has reported that its replica may have lost records.
    pub fn is_lost(&self, broker: BrokerId) -> bool {
        self.directory_of(broker) == Some(super::directory::LOST)
    }

    /// True if there is no leader, and the replica on this broker would be a candidate if it were not
    /// lost.
    pub fn waits_for_lost(&self, broker: BrokerId) -> bool {
        self.leader.is_none() && self.is_lost(broker) && self.is_candidate(broker)
    }

    /// True if the replica on this broker has all committed records, unless it has lost some.
    pub fn was_last_in_sync(&self, broker: BrokerId, min_in_sync: usize) -> bool {
        self.is_candidate(broker) || self.isr_history.missed_no_commit(broker, min_in_sync)
    }

    fn is_candidate(&self, broker: BrokerId) -> bool {
        self.isr.iter().chain(&self.elr).chain(&self.last_known_elr).any(|id| *id == broker)
    }

    /// True if the replica on a broker that has just registered can be elected, although it is not
    /// known to be complete. `is_clean` if the broker's previous process has stopped cleanly.
    pub fn may_lead_unchecked(&self, broker: BrokerId, is_clean: bool) -> bool {
        if self.isr.contains(&broker) || self.elr.contains(&broker) {
            return !is_clean;
        }
        self.last_known_elr.contains(&broker)
    }

    /// The directory of a broker's replica; `None` if it has no replica.
    pub fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let at = self.replicas.iter().position(|replica| *replica == broker)?;
        self.directories.get(at).copied()
    }
}

/// Whether a leader was elected cleanly (KIP-704), with Kafka's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRecoveryState {
    /// The leader has all acknowledged records.
    #[default]
    Recovered = 0,
    /// The leader came from outside the ISR.
    Recovering = 1,
}

impl LeaderRecoveryState {
    /// The state with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Recovered),
            1 => Some(Self::Recovering),
            _ => None,
        }
    }

    /// Kafka's number.
    pub fn code(self) -> i8 {
        self as i8
    }
}
