//! Elections of partition leaders and changes of in-sync replicas. `[P]`
//!
//! Every change of a partition goes through [`PartitionChange`], which applies Kafka's rules in
//! their order: complete a reassignment, update eligible leader replicas (KIP-966), elect a leader,
//! write the differences.

use ottla_protocol::messages::partition_change_record::PartitionChangeRecord;
use ottla_types::{BrokerId, DirectoryId, SortedSet, TopicId};

use crate::cluster::records::level;
use crate::cluster::{LeaderRecoveryState, PartitionRegistration};

/// The `leader` of a change that keeps the leader.
const LEADER_UNCHANGED: i32 = -2;
/// The `leader` of a partition without one.
const NO_LEADER: i32 = -1;
/// The `leader_recovery_state` of a change that keeps it.
const RECOVERY_UNCHANGED: i8 = -1;
/// Since 3.6-IV0, removing replicas from the ISR needs no new leader epoch (KAFKA-15021).
const NO_BUMP_ON_SHRINK: i16 = 12;

/// Which replica an election prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The current leader, or else the first replica that may lead.
    Online,
    /// The first replica, or else as for `Online`.
    Preferred,
    /// As for `Online`, or else any replica, even if records are lost.
    Unclean,
    /// As for `Online`, or else this replica, even if records are lost.
    Designated(BrokerId),
}

/// The replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// All replicas, during a reassignment including those that will be removed.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each, in the same order.
    pub directories: Vec<DirectoryId>,
    /// Those that will be removed.
    pub removing: Vec<BrokerId>,
    /// Those that must be in sync before the reassignment is complete.
    pub adding: Vec<BrokerId>,
}

impl Assignment {
    /// The present assignment of a partition.
    pub fn of(partition: &PartitionRegistration) -> Self {
        Self {
            replicas: partition.replicas.clone(),
            directories: partition.directories.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
        }
    }
}

/// A change of a partition.
pub struct PartitionChange<'a> {
    /// Its present state.
    pub partition: &'a PartitionRegistration,
    /// Its topic.
    pub topic_id: TopicId,
    /// Its number.
    pub number: i32,
    /// The new assignment.
    pub assignment: Assignment,
    /// The new in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Whether a replica may lead: its broker is active and its directory online.
    pub may_lead: &'a dyn Fn(BrokerId) -> bool,
    /// Which replica to prefer.
    pub election: Election,
    /// A broker that stopped uncleanly and may have lost records, so it is removed from the ELR.
    pub unclean_shutdown: Option<BrokerId>,
    /// Whether the leader has recovered from an unclean election.
    pub recovery: LeaderRecoveryState,
    /// Minimum number of in-sync replicas for acks=all.
    pub min_isr: usize,
    /// Whether eligible leader replicas are enabled.
    pub elr_enabled: bool,
    /// Finalized `metadata.version`.
    pub metadata_version: i16,
}

/// The sets that a change modifies before it becomes a record.
struct Target {
    assignment: Assignment,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
}

struct Elected {
    leader: Option<BrokerId>,
    unclean: bool,
}

impl PartitionChange<'_> {
    /// The record for the change; `None` if nothing changes.
    pub fn record(self) -> Option<PartitionChangeRecord> {
        let mut target = Target {
            assignment: self.assignment.clone(),
            isr: self.isr.clone(),
            elr: self.partition.elr.clone(),
        };
        target.complete_reassignment();
        self.keep_eligible(&mut target);
        let mut record = PartitionChangeRecord {
            topic_id: self.topic_id,
            partition_id: self.number,
            ..Default::default()
        };
        self.elect(&mut target, &mut record);
        self.write(&target, &mut record);
        self.debug_assert_rules(&target, &record);
        if record.leader_recovery_state == RECOVERY_UNCHANGED
            && self.recovery != self.partition.leader_recovery_state
        {
            record.leader_recovery_state = self.recovery.code();
        }
        let nothing = PartitionChangeRecord {
            topic_id: self.topic_id,
            partition_id: self.number,
            ..Default::default()
        };
        (record != nothing).then_some(record)
    }

    /// What holds for each change, even of a registration that another controller has written.
    fn debug_assert_rules(&self, target: &Target, record: &PartitionChangeRecord) {
        if self.elr_enabled {
            debug_assert!(
                target.elr.iter().all(|replica| !target.isr.contains(replica)),
                "a replica is in sync or eligible, never both: {record:?}"
            );
            debug_assert!(
                self.unclean_shutdown.is_none_or(|broker| !target.elr.contains(&broker)),
                "a replica that may have lost records is not eligible: {record:?}"
            );
        } else {
            debug_assert!(
                record.isr.as_ref().is_none_or(|isr| !isr.is_empty()),
                "without an ELR, only the ISR remembers who has all records: {record:?}"
            );
        }
        let leader = BrokerId(record.leader);
        if record.leader < 0 || Some(leader) == self.partition.leader {
            return;
        }
        debug_assert!((self.may_lead)(leader), "a new leader is active and online: {record:?}");
        let isr = || record.isr.clone().unwrap_or_else(|| ids(&self.partition.isr));
        debug_assert!(isr().contains(&leader.0), "a new leader is in the ISR: {record:?}");
        debug_assert!(
            self.isr.contains(&leader) || isr() == [leader.0],
            "nobody is in sync with a leader from outside the ISR: {record:?}"
        );
    }

    /// Below the minimum, replicas that leave the ISR stay eligible, except one that may have lost
    /// records, and those that are removed: a removed replica is deleted, and begins without records
    /// if it is added again.
    fn keep_eligible(&self, target: &mut Target) {
        if !self.elr_enabled {
            return;
        }
        if target.isr.len() >= self.min_isr {
            target.elr.clear();
            return;
        }
        let held: SortedSet<_> = target.elr.iter().chain(&self.partition.isr).copied().collect();
        let stays = |replica: &BrokerId| {
            !target.isr.contains(replica)
                && self.unclean_shutdown != Some(*replica)
                && target.assignment.replicas.contains(replica)
        };
        target.elr = held.into_iter().filter(stays).collect();
    }

    fn elect(&self, target: &mut Target, record: &mut PartitionChangeRecord) {
        let Elected { leader, unclean } = self.candidate(target);
        if leader == self.partition.leader {
            return;
        }
        record.leader = leader.map_or(NO_LEADER, |leader| leader.0);
        let Some(leader) = leader else { return };
        if target.elr.contains(&leader) {
            target.isr = vec![leader];
            // If the leader commits alone, the others fall behind. Imported metadata can have several.
            target.elr.retain(|replica| *replica != leader && self.min_isr > 1);
        } else if unclean {
            record.isr = Some(vec![leader.0]);
            if self.partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                record.leader_recovery_state = LeaderRecoveryState::Recovering.code();
            }
        }
    }

    /// In this order: the preferred leader, if that is requested and it may lead; the present
    /// leader, if it may lead; the first replica that may lead; the last known leader; any replica,
    /// if unclean elections are allowed.
    fn candidate(&self, target: &Target) -> Elected {
        let valid = |replica: &BrokerId| {
            let in_sync = target.isr.contains(replica)
                || (target.isr.is_empty() && target.elr.contains(replica));
            in_sync && (self.may_lead)(*replica)
        };
        let replicas = &target.assignment.replicas;
        let preferred = replicas.iter().take(usize::from(self.election == Election::Preferred));
        let others = self.partition.leader.iter().chain(replicas);
        let clean = preferred.chain(others).find(|replica| valid(replica));
        if clean.is_some() {
            return Elected { leader: clean.copied(), unclean: false };
        }
        let anyone = || {
            let allowed = replicas.iter().filter(|replica| {
                [Election::Unclean, Election::Designated(**replica)].contains(&self.election)
            });
            allowed.copied().find(|replica| (self.may_lead)(*replica))
        };
        let leader = self.last_known_leader(target).or_else(anyone);
        Elected { leader, unclean: leader.is_some() }
    }

    /// The last leader, if no replica is in sync or eligible.
    fn last_known_leader(&self, target: &Target) -> Option<BrokerId> {
        let [last] = self.partition.last_known_elr.as_slice() else { return None };
        let nobody = self.elr_enabled && target.isr.is_empty() && target.elr.is_empty();
        (nobody && (self.may_lead)(*last)).then_some(*last)
    }

    /// Writes the differences to the partition's present state.
    fn write(&self, target: &Target, record: &mut PartitionChangeRecord) {
        let partition = self.partition;
        let same_leader = partition.leader.map_or(NO_LEADER, |leader| leader.0);
        let dropped = |replica| !target.assignment.replicas.contains(replica);
        if record.leader == LEADER_UNCHANGED && partition.replicas.iter().any(dropped) {
            record.leader = same_leader;
        }
        let unclean = record.isr.is_some();
        let elr = if unclean || !self.elr_enabled { &[] } else { target.elr.as_slice() };
        if elr != partition.elr {
            record.eligible_leader_replicas = Some(ids(elr));
        }
        let may_empty = !target.isr.is_empty() || self.elr_enabled;
        if !unclean && may_empty && target.isr != partition.isr {
            record.isr = Some(ids(&target.isr));
        }
        let shrunk = record
            .isr
            .as_ref()
            .is_some_and(|isr| partition.isr.iter().any(|replica| !isr.contains(&replica.0)));
        let bump = self.metadata_version < NO_BUMP_ON_SHRINK;
        if record.leader == LEADER_UNCHANGED && shrunk && bump {
            record.leader = same_leader;
        }
        self.write_last_known(record);
        self.write_assignment(target, record);
    }

    /// Stores the leader of a partition that loses it, until it has a new one.
    fn write_last_known(&self, record: &mut PartitionChangeRecord) {
        if !self.elr_enabled {
            return;
        }
        let known = &self.partition.last_known_elr;
        if record.leader == NO_LEADER && known.is_empty() {
            record.last_known_elr = Some(ids(self.partition.leader.as_slice()));
        } else if record.leader >= 0 && !known.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn write_assignment(&self, target: &Target, record: &mut PartitionChangeRecord) {
        let partition = self.partition;
        let Assignment { replicas, directories, removing, adding } = &target.assignment;
        let has_directories = self.metadata_version >= level::DIRECTORY_ASSIGNMENT;
        if has_directories && *directories != partition.directories {
            record.directories = Some(directories.clone());
        }
        let changed = |new: &[BrokerId], old: &[BrokerId]| (new != old).then(|| ids(new));
        record.replicas = changed(replicas, &partition.replicas);
        record.removing_replicas = changed(removing, &partition.removing_replicas);
        record.adding_replicas = changed(adding, &partition.adding_replicas);
    }
}

impl Target {
    /// Completes a reassignment when all added replicas are in sync and, if the partition shrinks,
    /// all remaining ones, too.
    fn complete_reassignment(&mut self) {
        let Assignment { replicas, directories, removing, adding } = &mut self.assignment;
        if removing.is_empty() && adding.is_empty() {
            return;
        }
        let stays = |replica: &&BrokerId| !removing.contains(replica);
        let isr: Vec<_> = self.isr.iter().filter(stays).copied().collect();
        let kept = replicas.iter().zip(&*directories).filter(|(replica, _)| stays(replica));
        let kept: Vec<_> = kept.map(|(replica, directory)| (*replica, *directory)).collect();
        let emptied = !removing.is_empty() && (isr.is_empty() || kept.is_empty());
        // A second reassignment can remove what the first one adds. Kafka then waits forever.
        let waiting = adding.iter().filter(stays).any(|replica| !isr.contains(replica));
        let shrinks = adding.iter().filter(stays).count() < removing.len();
        let lagging = kept.iter().any(|(replica, _)| !isr.contains(replica));
        if emptied || waiting || (shrinks && lagging) {
            return;
        }
        (*replicas, *directories) = kept.into_iter().unzip();
        self.isr = isr;
        removing.clear();
        adding.clear();
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

#[cfg(test)]
mod tests {
    use ottla_types::LeaderEpoch;

    use super::*;

    fn brokers(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn partition(isr: &[i32], leader: i32) -> PartitionRegistration {
        PartitionRegistration {
            replicas: brokers(&[1, 2, 3]),
            directories: vec![DirectoryId::from_u128(1); 3],
            isr: brokers(isr),
            leader: (leader >= 0).then_some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(1),
            ..PartitionRegistration::default()
        }
    }

    struct Case {
        partition: PartitionRegistration,
        isr: &'static [i32],
        alive: &'static [i32],
        election: Election,
        elr: bool,
        lost: Option<i32>,
    }

    fn change(case: &Case) -> Option<PartitionChangeRecord> {
        change_with(case, 2)
    }

    fn change_with(case: &Case, min_isr: usize) -> Option<PartitionChangeRecord> {
        let alive = brokers(case.alive);
        PartitionChange {
            partition: &case.partition,
            topic_id: TopicId::nil(),
            number: 0,
            assignment: Assignment::of(&case.partition),
            isr: brokers(case.isr),
            may_lead: &|broker| alive.contains(&broker),
            election: case.election,
            unclean_shutdown: case.lost.map(BrokerId),
            recovery: case.partition.leader_recovery_state,
            min_isr,
            elr_enabled: case.elr,
            metadata_version: 33,
        }
        .record()
    }

    fn case(partition: PartitionRegistration, isr: &'static [i32], alive: &'static [i32]) -> Case {
        Case { partition, isr, alive, election: Election::Online, elr: false, lost: None }
    }

    #[test]
    fn others_stay_eligible_only_while_the_new_leader_cannot_commit() {
        let stopped = PartitionRegistration { elr: brokers(&[1, 2, 3]), ..partition(&[], -1) };
        let case = Case { elr: true, ..case(stopped, &[], &[1]) };
        let eligible = |min_isr| change_with(&case, min_isr).unwrap().eligible_leader_replicas;
        assert_eq!([1, 2].map(eligible), [Some(vec![]), Some(vec![2, 3])]);
    }

    #[test]
    fn the_next_replica_in_sync_becomes_leader() {
        let record = change(&case(partition(&[1, 3], 1), &[3], &[2, 3])).unwrap();
        assert_eq!((record.leader, record.isr), (3, Some(vec![3])));
    }

    #[test]
    fn a_valid_leader_stays_without_a_new_epoch() {
        let record = change(&case(partition(&[1, 2], 2), &[2], &[2, 3])).unwrap();
        assert_eq!((record.leader, record.isr), (LEADER_UNCHANGED, Some(vec![2])));
        assert_eq!(change(&case(partition(&[1, 2], 2), &[1, 2], &[1, 2])), None);
    }

    #[test]
    fn the_last_in_sync_stays_in_the_isr_of_a_leaderless_partition() {
        let record = change(&case(partition(&[1], 1), &[], &[2, 3])).unwrap();
        assert_eq!((record.leader, record.isr), (NO_LEADER, None));
        let back = change(&case(partition(&[1], -1), &[1], &[1, 2])).unwrap();
        assert_eq!((back.leader, back.isr), (1, None));
    }

    #[test]
    fn an_unclean_leader_is_the_only_one_in_sync_and_recovering() {
        let unclean = Case { election: Election::Unclean, ..case(partition(&[1], 1), &[], &[3]) };
        let record = change(&unclean).unwrap();
        assert_eq!((record.leader, record.isr), (3, Some(vec![3])));
        assert_eq!(record.leader_recovery_state, 1);
    }

    #[test]
    fn the_preferred_leader_is_elected_if_it_is_eligible() {
        let preferred = |isr: &'static [i32], alive| Case {
            election: Election::Preferred,
            ..case(partition(isr, 2), isr, alive)
        };
        let record = change(&preferred(&[1, 2], &[1, 2])).unwrap();
        assert_eq!((record.leader, record.isr), (1, None));
        assert_eq!(change(&preferred(&[1, 2], &[2])), None);
        assert_eq!(change(&preferred(&[2, 3], &[1, 2, 3])), None);
        let record = change(&preferred(&[2, 3], &[3])).unwrap();
        assert_eq!(record.leader, 3);
    }

    #[test]
    fn replicas_that_leave_the_isr_below_its_minimum_stay_eligible() {
        let leaves = Case { elr: true, ..case(partition(&[1, 2], 1), &[2], &[2, 3]) };
        let record = change(&leaves).unwrap();
        assert_eq!(record.leader, 2);
        assert_eq!((record.isr, record.eligible_leader_replicas), (Some(vec![2]), Some(vec![1])));

        let last = Case { elr: true, ..case(partition(&[1], 1), &[], &[]) };
        let record = change(&last).unwrap();
        assert_eq!((record.leader, record.isr), (NO_LEADER, Some(vec![])));
        assert_eq!(record.eligible_leader_replicas, Some(vec![1]));
        assert_eq!(record.last_known_elr, Some(vec![1]));
    }

    #[test]
    fn an_eligible_replica_leads_unless_it_was_shut_down_uncleanly() {
        let leaderless = PartitionRegistration {
            elr: brokers(&[1]),
            last_known_elr: brokers(&[1]),
            ..partition(&[], -1)
        };
        let back = Case { elr: true, ..case(leaderless.clone(), &[], &[1]) };
        let record = change(&back).unwrap();
        assert_eq!(
            (record.leader, record.isr, record.leader_recovery_state),
            (1, Some(vec![1]), -1)
        );
        assert_eq!(record.eligible_leader_replicas, Some(vec![]));
        assert_eq!(record.last_known_elr, Some(vec![]));

        let lost = Case { elr: true, lost: Some(1), ..case(leaderless, &[], &[]) };
        let record = change(&lost).unwrap();
        assert_eq!(record.eligible_leader_replicas, Some(vec![]));
        let known = PartitionRegistration { last_known_elr: brokers(&[1]), ..partition(&[], -1) };
        let record = change(&Case { elr: true, ..case(known, &[], &[1]) }).unwrap();
        assert_eq!((record.leader, record.leader_recovery_state), (1, 1));
    }

    #[test]
    fn a_replica_that_is_removed_is_no_longer_eligible() {
        let moving = PartitionRegistration {
            replicas: brokers(&[3, 1, 2]),
            adding_replicas: brokers(&[3]),
            removing_replicas: brokers(&[1]),
            ..partition(&[1], 1)
        };
        let record = change(&Case { elr: true, ..case(moving, &[1, 3], &[1, 3]) }).unwrap();
        assert_eq!((record.replicas, record.isr), (Some(vec![3, 2]), Some(vec![3])));
        assert_eq!(record.eligible_leader_replicas, None);
    }

    #[test]
    fn a_reassignment_ends_when_all_added_replicas_are_in_sync() {
        let moving = PartitionRegistration {
            replicas: brokers(&[3, 1, 2]),
            adding_replicas: brokers(&[3]),
            removing_replicas: brokers(&[1]),
            ..partition(&[1, 2], 1)
        };
        assert_eq!(change(&case(moving.clone(), &[1, 2], &[1, 2, 3])), None);
        let record = change(&case(moving, &[1, 2, 3], &[1, 2, 3])).unwrap();
        assert_eq!((record.replicas, record.isr), (Some(vec![3, 2]), Some(vec![2, 3])));
        assert_eq!((record.leader, record.adding_replicas), (3, Some(vec![])));
    }
}
