//! Tests the controller's rules for replacing all topics with those of a seed.

use ottla_config::seed::LOADING;

use super::*;
use crate::controller::PartitionLimits;
use crate::controller::seed::vote_setting;

/// Stores a cluster-wide setting, and returns true if the controller accepts it.
fn store(rig: &mut Rig, (key, value): (String, String)) -> bool {
    let changes = vec![(key, SettingChange::Set(value))];
    let resources = vec![AlterSettings { resource: ConfigResource::all_brokers(), changes }];
    let answer = rig.ask(IncrementalAlterConfigs { resources, validate_only: false });
    matches!(answer, Answer::Each(results) if results[0].is_ok())
}

/// Starts two brokers whose incarnation ids equal their node ids. The topic `a.b` uses 9 of the
/// cluster's 10 allowed partitions.
fn cluster() -> Rig {
    let partition_limits = PartitionLimits { cluster: 10, ..PartitionLimits::NONE };
    let options = ControllerOptions { partition_limits, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 1);
    rig.start(2, 2);
    rig.create(topic("a.b", 9)).unwrap();
    rig
}

#[test]
fn a_load_over_topics_needs_the_vote_of_every_running_broker() {
    let mut rig = cluster();
    // Node 2 first votes as another process, then for another folder, and finally agrees.
    for (node, process, digest, begins) in
        [(1, 1, "new", false), (2, 7, "new", false), (2, 2, "other", false), (2, 2, "new", true)]
    {
        assert!(store(&mut rig, vote_setting(BrokerId(node), Uuid::from_u128(process), digest)));
        assert_eq!(store(&mut rig, (LOADING.into(), "new".into())), begins, "{process} {digest}");
    }
}

#[test]
fn a_rehearsal_sees_a_cluster_without_topics_and_writes_nothing() {
    let mut rig = cluster();
    let before = rig.machine.image().offset;
    // `a_b` would collide with `a.b`. `c` needs a third broker, and `d` exceeds the partition limit.
    let replicated = CreateTopic { replication_factor: 3, ..topic("c", 1) };
    let topics = vec![topic("a_b", 8), replicated, topic("d", 3)];
    let Answer::CreatedTopics(results) = rig.ask(RehearseSeed { topics }) else { panic!() };
    let codes = Vec::from_iter(results.into_iter().map(|it| it.err().map(|error| error.code)));
    let refusals = [ErrorCode::InvalidReplicationFactor, ErrorCode::PolicyViolation].map(Some);
    assert_eq!(codes, [None, refusals[0], refusals[1]]);
    assert_eq!(rig.machine.image().offset, before);
}
