//! The replacement of all topics by those of a seed.

use ottla_config::seed::LOADING;

use super::*;
use crate::controller::PartitionLimits;
use crate::controller::seed::vote_setting;

fn store(rig: &mut Rig, (key, value): (String, String)) -> bool {
    let changes = vec![(key, SettingChange::Set(value))];
    let resources = vec![AlterSettings { resource: ConfigResource::all_brokers(), changes }];
    let answer = rig.ask(IncrementalAlterConfigs { resources, validate_only: false });
    matches!(answer, Answer::Each(results) if results[0].is_ok())
}

fn cluster() -> Rig {
    let partition_limits = PartitionLimits { cluster: 10, ..PartitionLimits::NONE };
    let options = ControllerOptions { partition_limits, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    (1..=2).for_each(|id| rig.start(id, id.unsigned_abs().into()));
    rig.create(topic("a.b", 9)).unwrap();
    rig
}

#[test]
fn a_load_over_topics_needs_the_vote_of_each_present_process() {
    let mut rig = cluster();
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
    let replicated = CreateTopic { replication_factor: 3, ..topic("c", 1) };
    let topics = vec![topic("a_b", 8), replicated, topic("d", 3)];
    let Answer::CreatedTopics(results) = rig.ask(RehearseSeed { topics }) else { panic!() };
    let codes = Vec::from_iter(results.into_iter().map(|it| it.err().map(|error| error.code)));
    let refusals = [ErrorCode::InvalidReplicationFactor, ErrorCode::PolicyViolation].map(Some);
    assert_eq!(codes, [None, refusals[0], refusals[1]]);
    assert_eq!(rig.machine.image().offset, before);
}
