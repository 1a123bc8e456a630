//! Changes of partitions when brokers start and stop, and elections on request. `[P]`

use std::sync::Arc;

use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{BrokerId, DirectoryId, directory};

use super::command::{Answer, ElectionKind, PartitionRef};
use super::leadership::{Assignment, Election, PartitionChange};
use super::machine::{
    ControllerMachine, MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION, Written, check_size,
};
use crate::cluster::records::MetadataRecord;
use crate::cluster::{PartitionRegistration, Topic};

/// Maximum number of leaders that change at once when leadership returns to preferred replicas.
pub(super) const ELECTIONS_AT_ONCE: usize = 1000;

/// Why partitions may change.
#[derive(Clone, Copy, Default)]
pub(super) struct Cause {
    /// This broker is removed from all ISRs and leads nothing.
    pub(super) remove: Option<BrokerId>,
    /// This broker may lead, although its registration does not show it yet.
    pub(super) add: Option<BrokerId>,
    /// This broker is removed from all ISRs and ELRs, since it may have lost acknowledged records.
    pub(super) unclean_shutdown: Option<BrokerId>,
    /// Only replicas in this directory are affected.
    pub(super) directory: Option<DirectoryId>,
    /// This replica is in another directory from now on.
    pub(super) place: Option<Placement>,
}

/// A replica in a directory of its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) broker: BrokerId,
    pub(super) directory: DirectoryId,
}

/// The settings of a topic for elections.
#[derive(Clone, Copy)]
pub(super) struct ElectionRules {
    /// Any replica may lead, even if records are lost.
    pub(super) unclean: bool,
    /// Minimum number of in-sync replicas.
    min_isr: usize,
}

impl ControllerMachine {
    /// Elects leaders, independently for each partition.
    pub(super) fn elect_leaders(
        &mut self,
        kind: ElectionKind,
        partitions: &[PartitionRef],
    ) -> Result<Written, ApiError> {
        let mut records = Vec::new();
        let elect = |at: &PartitionRef| {
            records.push(self.elect_leader(kind, at)?);
            Ok(())
        };
        let results = partitions.iter().map(elect).collect();
        check_size(&records)?;
        Ok(Written { records, atomic: false, answer: Answer::Each(results) })
    }

    fn elect_leader(
        &self,
        kind: ElectionKind,
        at: &PartitionRef,
    ) -> Result<MetadataRecord, ApiError> {
        let unknown = |text| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let topic = self.image.topic(&at.topic);
        // The message is repeated for each partition, so an overlong name is shortened.
        let topic = topic.ok_or_else(|| unknown(format!("No such topic as {:.249}", at.topic)))?;
        let partition = topic.partition(at.partition).ok_or_else(|| {
            unknown(format!("No such partition as {}-{}", at.topic, at.partition))
        })?;
        let has_leader = partition.leader.is_some();
        let (satisfied, election, unavailable, text) = match kind {
            ElectionKind::Preferred => (
                has_leader && partition.leader.as_ref() == partition.replicas.first(),
                Election::Preferred,
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            ),
            ElectionKind::Unclean => (
                has_leader,
                Election::Unclean,
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            ),
        };
        if satisfied {
            let text = "Leader election not needed for topic partition.";
            return Err(ApiError::new(ErrorCode::ElectionNotNeeded, text));
        }
        let rules = self.election_rules(topic);
        let elect = |change: &mut PartitionChange<'_>| change.election = election;
        let record = self.partition_change(topic, at.partition, Cause::default(), rules, elect);
        // Only an operator can decide that the other replicas will not return.
        let last_resort = || {
            let allowed = partition.replicas.iter().filter(|_| election == Election::Unclean);
            let mut lost = allowed.filter(|id| partition.is_lost(**id));
            lost.find_map(|id| self.elect_designated(topic, at.partition, *id))
        };
        record.or_else(last_resort).ok_or_else(|| ApiError::new(unavailable, text))
    }

    /// Elects this replica of a partition without a leader, even if it is lost: its log is the
    /// partition's from now on.
    pub(super) fn elect_designated(
        &self,
        topic: &Topic,
        number: i32,
        broker: BrokerId,
    ) -> Option<MetadataRecord> {
        self.image.broker(broker).filter(|broker| broker.is_active())?;
        let is_lost = topic.partition(number)?.is_lost(broker);
        let place = is_lost.then_some(Placement { broker, directory: directory::UNASSIGNED });
        let cause = Cause { place, ..Cause::default() };
        self.partition_change(topic, number, cause, self.election_rules(topic), |change| {
            change.election = Election::Designated(broker);
            if let Some(place) = place {
                change.assignment.place(place);
            }
        })
    }

    /// Elects the first replica of partitions that another one leads, where it is in sync.
    pub(super) fn elect_preferred_leaders(&self) -> Vec<MetadataRecord> {
        self.elect_where(Election::Preferred, |partition, _| {
            let first = partition.replicas.first();
            let is_led_by_another =
                partition.leader.is_some() && partition.leader.as_ref() != first;
            is_led_by_another && first.is_some_and(|first| partition.isr.contains(first))
        })
    }

    /// Elects any active replica of partitions without a leader, if their topic allows it.
    pub(super) fn elect_unclean_leaders(&self) -> Vec<MetadataRecord> {
        self.elect_where(Election::Unclean, |partition, topic| {
            partition.leader.is_none() && self.election_rules(topic).unclean
        })
    }

    fn elect_where(
        &self,
        election: Election,
        is_needed: impl Fn(&PartitionRegistration, &Topic) -> bool,
    ) -> Vec<MetadataRecord> {
        let shape = |change: &mut PartitionChange<'_>| change.election = election;
        let elect = |topic: &Topic, (number, partition): (i32, &Arc<PartitionRegistration>)| {
            let rules = is_needed(partition, topic).then(|| self.election_rules(topic))?;
            self.partition_change(topic, number, Cause::default(), rules, shape)
        };
        let of_topic = |topic: &'_ Arc<Topic>| {
            let numbered = (0..).zip(&topic.partitions);
            numbered.filter_map(|partition| elect(topic, partition)).collect::<Vec<_>>()
        };
        self.image.topics.values().flat_map(of_topic).take(ELECTIONS_AT_ONCE).collect()
    }

    /// The changes of all partitions that a change of a broker affects.
    pub(super) fn partition_changes(&self, cause: Cause) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.image.topics.values() {
            let mut rules = None;
            for (number, partition) in (0..).zip(&topic.partitions) {
                if cause.concerns(partition) {
                    let rules = *rules.get_or_insert_with(|| self.election_rules(topic));
                    records.extend(self.partition_change(topic, number, cause, rules, |_| ()));
                }
            }
        }
        records
    }

    /// The record that stores a replica's directory; `None` if it is known. A replica in an offline
    /// directory cannot lead or be in sync, and a lost one does not stay eligible either.
    pub(super) fn place_replica(
        &self,
        topic: &Topic,
        number: i32,
        place: Placement,
    ) -> Option<MetadataRecord> {
        let broker = self.image.broker(place.broker)?;
        let offline = !broker.has_online_directory(place.directory);
        let remove = offline.then_some(place.broker);
        let unclean_shutdown = remove.filter(|_| place.directory == directory::LOST);
        let cause = Cause { remove, unclean_shutdown, place: Some(place), ..Cause::default() };
        let shape = |change: &mut PartitionChange<'_>| change.assignment.place(place);
        self.partition_change(topic, number, cause, self.election_rules(topic), shape)
    }

    /// The change of one partition because of `cause`, with the additions of `shape`.
    pub(super) fn partition_change(
        &self,
        topic: &Topic,
        number: i32,
        cause: Cause,
        rules: ElectionRules,
        shape: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Option<MetadataRecord> {
        let partition = topic.partition(number)?;
        let gone = [cause.remove, cause.unclean_shutdown];
        let may_lead = |id: BrokerId| {
            let online = self.image.broker(id).is_some_and(|broker| {
                let active = cause.add == Some(id) || broker.is_active();
                let told = cause.place.filter(|place| place.broker == id);
                let at = match told {
                    Some(place) => place.directory,
                    None => partition.directory_of(id).unwrap_or(directory::LOST),
                };
                active && broker.has_online_directory(at)
            });
            online && !gone.contains(&Some(id))
        };
        let isr = partition.isr.iter().filter(|id| !gone.contains(&Some(**id)));
        let mut change = PartitionChange {
            partition,
            topic_id: topic.id,
            number,
            assignment: Assignment::of(partition),
            isr: isr.copied().collect(),
            may_lead: &may_lead,
            election: if rules.unclean { Election::Unclean } else { Election::Online },
            unclean_shutdown: cause.unclean_shutdown,
            recovery: partition.leader_recovery_state,
            min_isr: rules.min_isr,
            elr_enabled: self.elr_enabled(),
            metadata_version: self.image.metadata_version(),
        };
        shape(&mut change);
        change.record().map(Into::into)
    }

    /// Whether a topic allows unclean elections, and its minimum of in-sync replicas. As in Kafka,
    /// the replication factor is that of the first partition.
    pub(super) fn election_rules(&self, topic: &Topic) -> ElectionRules {
        let value = |key| self.topic_setting(&topic.name, key);
        let unclean = value(UNCLEAN_LEADER_ELECTION)
            .map_or(self.options.unclean_leader_election, |text| text.eq_ignore_ascii_case("true"));
        let min_isr = value(MIN_INSYNC_REPLICAS).and_then(|text| text.parse().ok());
        let configured = usize::try_from(self.options.min_insync_replicas).unwrap_or(1);
        let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
        ElectionRules { unclean, min_isr: min_isr.unwrap_or(configured).min(replicas) }
    }
}

impl Assignment {
    fn place(&mut self, place: Placement) {
        let replicas = self.replicas.iter().zip(&mut self.directories);
        for (_, directory) in replicas.filter(|(replica, _)| **replica == place.broker) {
            *directory = place.directory;
        }
    }
}

impl Cause {
    /// True if this can affect the partition.
    fn concerns(self, partition: &PartitionRegistration) -> bool {
        let lost = |id: Option<BrokerId>| {
            id.is_some_and(|id| partition.isr.contains(&id) || partition.leader == Some(id))
        };
        let eligible = |id: Option<BrokerId>| id.is_some_and(|id| partition.elr.contains(&id));
        if let (Some(id), Some(at)) = (self.remove, self.directory) {
            return partition.directory_of(id) == Some(at);
        }
        lost(self.remove)
            || lost(self.unclean_shutdown)
            || eligible(self.unclean_shutdown)
            || (self.add.is_some() && partition.leader.is_none())
    }
}
