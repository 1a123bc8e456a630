//! AlterPartition: the order of its checks, and what it changes.

use ottla_types::LeaderEpoch;

use super::*;
use crate::cluster::LeaderRecoveryState;

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Brokers 1 to 4, and a partition on the first three, which are in sync.
fn cluster() -> Rig {
    let mut rig = Rig::new();
    for id in 1..=4 {
        rig.start(id, 7 + u128::from(id.unsigned_abs()));
    }
    let assignments = vec![(0, brokers(&[1, 2, 3]))];
    rig.create(CreateTopic { assignments, ..topic("a", -1) }).unwrap();
    rig
}

impl Rig {
    fn change(&self, isr: &[i32]) -> AlterPartition {
        let topic = self.machine.image().topic("a").unwrap();
        let partition = topic.partition(0).unwrap();
        AlterPartition {
            topic_id: topic.id,
            partition: 0,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.iter().map(|id| (BrokerId(*id), self.epoch(*id))).collect(),
            recovery: LeaderRecoveryState::Recovered,
            elects_complete_log: false,
        }
    }

    fn alter(
        &mut self,
        leader: i32,
        change: AlterPartition,
    ) -> Result<AlteredPartition, ErrorCode> {
        let epoch = self.epoch(leader);
        match self.ask(AlterPartitions { broker: BrokerId(leader), epoch, changes: vec![change] }) {
            Answer::AlteredPartitions(mut results) => {
                results.pop().unwrap().map_err(|error| error.code)
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_leader_shrinks_and_expands_its_isr() {
    let mut rig = cluster();
    let shrunk = rig.alter(1, rig.change(&[1, 3])).unwrap();
    assert_eq!((shrunk.isr, shrunk.partition_epoch), (brokers(&[1, 3]), 1));
    assert_eq!(shrunk.leader_epoch, LeaderEpoch(0), "the leader's epoch goes on (KAFKA-15021)");
    let grown = rig.alter(1, rig.change(&[1, 3, 2])).unwrap();
    assert_eq!((grown.isr, grown.partition_epoch), (brokers(&[1, 3, 2]), 2));
    let same = rig.alter(1, rig.change(&[1, 3, 2])).unwrap();
    assert_eq!((same.partition_epoch, rig.written()), (2, String::new()));
}

#[test]
fn requests_that_do_not_fit_the_registration_are_refused() {
    let mut rig = cluster();
    rig.alter(1, rig.change(&[1, 3])).unwrap();
    let good = rig.change(&[1, 2, 3]);
    let code = |rig: &mut Rig, leader, change| rig.alter(leader, change).unwrap_err();
    let cases = [
        (
            1,
            AlterPartition { topic_id: Uuid::from_u128(9), ..good.clone() },
            ErrorCode::UnknownTopicId,
        ),
        (1, AlterPartition { partition: 1, ..good.clone() }, ErrorCode::UnknownTopicOrPartition),
        (
            1,
            AlterPartition { leader_epoch: LeaderEpoch(1), ..good.clone() },
            ErrorCode::NotController,
        ),
        (1, AlterPartition { partition_epoch: 2, ..good.clone() }, ErrorCode::NotController),
        (
            1,
            AlterPartition { leader_epoch: LeaderEpoch(-1), ..good.clone() },
            ErrorCode::FencedLeaderEpoch,
        ),
        (2, good.clone(), ErrorCode::InvalidRequest),
        (1, AlterPartition { partition_epoch: 0, ..good.clone() }, ErrorCode::InvalidUpdateVersion),
        (1, rig.change(&[1, 4]), ErrorCode::InvalidRequest),
        (1, rig.change(&[1, 2, 2]), ErrorCode::InvalidRequest),
        (1, rig.change(&[2, 3]), ErrorCode::InvalidRequest),
        (1, rig.change(&[]), ErrorCode::InvalidRequest),
        (
            1,
            AlterPartition { recovery: LeaderRecoveryState::Recovering, ..rig.change(&[1]) },
            ErrorCode::InvalidRequest,
        ),
    ];
    for (leader, change, expected) in cases {
        assert_eq!(code(&mut rig, leader, change.clone()), expected, "{change:?}");
        assert_eq!(rig.written(), "");
    }
    let stale = rig.ask(AlterPartitions { broker: BrokerId(1), epoch: 0, changes: vec![good] });
    let Answer::Refused(error) = stale else { panic!("{stale:?}") };
    assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
}

#[test]
fn only_active_brokers_join_with_the_epoch_in_which_they_fetched() {
    let mut rig = cluster();
    rig.alter(1, rig.change(&[1, 3])).unwrap();
    let before = rig.change(&[1, 3, 2]);
    // Broker 2 stops and starts again, perhaps without some of its records.
    rig.now += Duration::from_secs(10);
    rig.start(2, 99);
    assert_eq!(rig.alter(1, before.clone()).unwrap_err(), ErrorCode::IneligibleReplica);
    let mut unknown = before;
    unknown.isr[2].1 = -1;
    assert!(rig.alter(1, unknown).is_ok(), "the leader does not know its epoch");
    rig.alter(1, rig.change(&[1, 3])).unwrap();
    let epoch = rig.epoch(2);
    rig.beat(2, epoch, |beat| beat.want_fence = true);
    assert_eq!(rig.alter(1, rig.change(&[1, 3, 2])).unwrap_err(), ErrorCode::IneligibleReplica);
}

#[test]
fn a_replica_in_a_failed_directory_does_not_join() {
    let mut rig = cluster();
    let failed = Uuid::from_u128(0xd002);
    let mut broker = registration(2, 9);
    broker.directories = vec![failed, Uuid::from_u128(0xd102)];
    rig.ask(broker);
    let epoch = rig.epoch(2);
    rig.beat(2, epoch, |beat| beat.offline_directories = vec![failed]);
    // There was no new record since the last fetch of broker 2, so the leader takes it for complete.
    let altered = rig.alter(1, rig.change(&[1, 3, 2])).unwrap();
    assert_eq!(altered.isr, brokers(&[1, 3]));
}

#[test]
fn a_reassignment_completes_when_the_added_replica_is_in_sync() {
    let mut rig = cluster();
    let at = PartitionRef { topic: "a".into(), partition: 0 };
    let wanted = Reassignment { at: at.clone(), replicas: Some(brokers(&[4, 2, 3])) };
    rig.ask(AlterReassignments { wanted: vec![wanted], may_change_factor: true });
    // Broker 1 is removed, so another one leads.
    assert_eq!(rig.alter(1, rig.change(&[1, 2, 3, 4])).unwrap_err(), ErrorCode::NewLeaderElected);
    let partition = rig.machine.image().partition("a", 0).unwrap().clone();
    assert_eq!(partition.replicas, brokers(&[4, 2, 3]));
    assert_eq!((partition.leader, partition.leader_epoch.0), (Some(BrokerId(4)), 1));
    assert!(partition.adding_replicas.is_empty() && partition.removing_replicas.is_empty());
}

#[test]
fn the_leader_of_an_unclean_election_recovers_with_its_next_change() {
    let mut rig = cluster();
    rig.alter(1, rig.change(&[1])).unwrap();
    let epoch = rig.epoch(1);
    rig.beat(1, epoch, |beat| beat.want_fence = true);
    let at = PartitionRef { topic: "a".into(), partition: 0 };
    rig.ask(ElectLeaders { kind: ElectionKind::Unclean, partitions: vec![at] });
    let partition = rig.machine.image().partition("a", 0).unwrap();
    assert_eq!(partition.leader_recovery_state, LeaderRecoveryState::Recovering);
    assert_eq!(partition.leader, Some(BrokerId(2)));
    let altered = rig.alter(2, rig.change(&[2, 3])).unwrap();
    assert_eq!(altered.recovery, LeaderRecoveryState::Recovered);
}

/// `leader.imbalance.check.interval.seconds`
const BALANCE_INTERVAL: Duration = Duration::from_secs(300);

/// Broker 2 leads a partition that prefers broker 1, which was fenced for a moment.
fn led_by_another() -> Rig {
    let options = ControllerOptions {
        balance_interval: Some(BALANCE_INTERVAL),
        ..ControllerOptions::default()
    };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    (1..=3).for_each(|id| rig.start(id, 7 + u128::from(id.unsigned_abs())));
    let assignments = vec![(0, brokers(&[1, 2, 3]))];
    rig.create(CreateTopic { assignments, ..topic("a", -1) }).unwrap();
    let epoch = rig.epoch(1);
    rig.beat(1, epoch, |beat| beat.want_fence = true);
    let offset = rig.machine.image().offset;
    rig.beat(1, epoch, |beat| beat.metadata_offset = offset);
    rig
}

#[test]
fn leadership_returns_to_the_preferred_replica() {
    let mut rig = led_by_another();
    let leader = |rig: &Rig| rig.machine.image().partition("a", 0).unwrap().leader;
    let balance = |rig: &mut Rig| {
        rig.now += BALANCE_INTERVAL;
        let decision = rig.machine.expire(rig.at());
        rig.carry_out(decision);
    };
    // Brokers send no heartbeats here, so their sessions end with the interval.
    (1..=3).for_each(|id| rig.machine.sessions.remove(BrokerId(id)));
    balance(&mut rig);
    assert_eq!(leader(&rig), Some(BrokerId(2)), "broker 1 is not in sync");
    rig.alter(2, rig.change(&[2, 3, 1])).unwrap();
    balance(&mut rig);
    assert_eq!(leader(&rig), Some(BrokerId(1)));
}

#[test]
fn leadership_does_not_return_to_a_broker_that_is_being_fenced() {
    let mut rig = led_by_another();
    rig.alter(2, rig.change(&[2, 3, 1])).unwrap();
    rig.now += BALANCE_INTERVAL;
    for id in [2, 3] {
        let epoch = rig.epoch(id);
        rig.beat(id, epoch, |_| ());
    }
    for _ in 0..2 {
        let decision = rig.machine.expire(rig.at());
        rig.carry_out(decision);
    }
    let partition = rig.machine.image().partition("a", 0).unwrap();
    assert_eq!((partition.leader, &partition.isr), (Some(BrokerId(2)), &brokers(&[2, 3])));
}

#[test]
fn a_partition_without_leader_elects_any_replica_once_its_topic_allows_it() {
    let mut rig = cluster();
    rig.alter(1, rig.change(&[1])).unwrap();
    let epoch = rig.epoch(1);
    rig.beat(1, epoch, |beat| beat.want_fence = true);
    let after = |rig: &mut Rig| {
        rig.now += Duration::from_secs(300);
        (1..=4).for_each(|id| rig.machine.sessions.remove(BrokerId(id)));
        let decision = rig.machine.expire(rig.at());
        rig.carry_out(decision);
        rig.machine.image().partition("a", 0).unwrap().leader
    };
    assert_eq!(after(&mut rig), None);
    let setting = SettingChange::Set("true".to_owned());
    let changes = vec![("unclean.leader.election.enable".to_owned(), setting)];
    let alteration = AlterSettings { resource: ConfigResource::topic("a"), changes };
    rig.ask(IncrementalAlterConfigs { resources: vec![alteration], validate_only: false });
    assert_eq!(after(&mut rig), Some(BrokerId(2)));
}

#[test]
fn with_old_metadata_a_smaller_isr_needs_a_new_leader_epoch() {
    let mut rig = Rig::with(ControllerOptions::default(), &[("metadata.version", 11)]);
    rig.start(1, 7);
    rig.start(2, 8);
    rig.create(CreateTopic { assignments: vec![(0, brokers(&[1, 2]))], ..topic("a", -1) }).unwrap();
    assert_eq!(rig.alter(1, rig.change(&[1])).unwrap().leader_epoch, LeaderEpoch(1));
}

/// Broker 1 was the last one in sync and has lost its log. Brokers 2 and 3 are fenced.
fn with_lost_leader() -> Rig {
    let mut rig = cluster();
    for id in [2, 3] {
        rig.beat(id, rig.epoch(id), |beat| beat.want_fence = true);
    }
    let (topic_id, directory) = (rig.change(&[]).topic_id, ottla_types::directory::LOST);
    let lost = DirectoryAssignment { topic_id, partition: 0, directory };
    rig.ask(AssignReplicas { broker: BrokerId(1), epoch: rig.epoch(1), assignments: vec![lost] });
    rig
}

#[test]
fn a_replica_of_a_partition_without_a_leader_names_the_next_one() {
    let mut rig = with_lost_leader();
    let named = AlterPartition { recovery: LeaderRecoveryState::Recovering, ..rig.change(&[3]) };
    assert_eq!(rig.alter(1, named.clone()), Err(ErrorCode::IneligibleReplica), "fenced");
    for id in [2, 3] {
        rig.beat(id, rig.epoch(id), |beat| beat.metadata_offset = Offset(1000));
    }
    assert_eq!(rig.alter(4, named.clone()), Err(ErrorCode::InvalidRequest), "not a replica");
    let restarted = AlterPartition { isr: vec![(BrokerId(3), 0)], ..named.clone() };
    assert_eq!(rig.alter(1, restarted), Err(ErrorCode::IneligibleReplica));
    let outdated = AlterPartition { partition_epoch: 0, ..named.clone() };
    assert_eq!(rig.alter(1, outdated), Err(ErrorCode::InvalidUpdateVersion));
    assert_eq!(rig.alter(2, named.clone()), Err(ErrorCode::NewLeaderElected));
    assert_eq!(rig.written(), "change 0 leader 3 isr [3]\n");
    assert_eq!(rig.alter(1, named), Err(ErrorCode::FencedLeaderEpoch), "the first one counts");
}

#[test]
fn an_unclean_election_takes_a_lost_replica_only_if_no_other_is_available() {
    for (returned, leader) in [(4, 1), (3, 3)] {
        let mut rig = with_lost_leader();
        rig.beat(returned, rig.epoch(returned), |beat| beat.metadata_offset = Offset(1000));
        let at = PartitionRef { topic: "a".into(), partition: 0 };
        rig.ask(ElectLeaders { kind: ElectionKind::Unclean, partitions: vec![at] });
        let partition = rig.machine.image().partition("a", 0).unwrap();
        assert_eq!(partition.leader, Some(BrokerId(leader)));
        assert!(!partition.is_lost(BrokerId(leader)));
    }
}
