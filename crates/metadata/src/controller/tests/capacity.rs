//! The limits of partitions.

use super::*;
use crate::controller::PartitionLimits;
use crate::controller::capacity::PartitionCounts;

fn cluster(limits: PartitionLimits) -> Rig {
    let options = ControllerOptions { partition_limits: limits, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    (1..=3).for_each(|id| rig.start(id, id.unsigned_abs().into()));
    rig
}

fn on_broker(name: &str, broker: i32, partitions: i32) -> CreateTopic {
    let assignments = (0..partitions).map(|number| (number, vec![BrokerId(broker)])).collect();
    CreateTopic { assignments, ..topic(name, -1) }
}

fn grow(rig: &mut Rig, name: &str, count: i32) -> Answer {
    let more = NewPartitions { topic: name.into(), count, assignments: None };
    rig.ask(CreatePartitions { topics: vec![more], validate_only: false })
}

fn delete(rig: &mut Rig, name: &str) {
    rig.ask(DeleteTopics(vec![TopicRef::Name(name.into())]));
}

#[test]
fn a_full_cluster_refuses_only_the_partitions_that_do_not_fit() {
    let mut rig = cluster(PartitionLimits { cluster: 10, ..PartitionLimits::NONE });
    let topics = vec![topic("a", 6), topic("b", 5), topic("c", 4)];
    let Answer::CreatedTopics(results) = rig.ask(CreateTopics { topics, validate_only: false })
    else {
        panic!()
    };
    assert!(results[0].is_ok() && results[2].is_ok());
    let text = "The cluster would have 11 partitions, but ottla.max.partitions is 10 on the active controller.";
    assert_eq!(results[1], Err(ApiError::new(ErrorCode::PolicyViolation, text)));
    let Answer::Each(results) = grow(&mut rig, "a", 7) else { panic!() };
    assert_eq!(results, [Err(ApiError::new(ErrorCode::PolicyViolation, text))]);
    rig.create(topic("__consumer_offsets", 2)).unwrap();
    let Answer::Each(results) = grow(&mut rig, "__consumer_offsets", 3) else { panic!() };
    assert!(results[0].is_err());
    delete(&mut rig, "a");
    assert!(rig.create(topic("b", 5)).is_err());
    rig.create(topic("b", 4)).unwrap();
}

#[test]
fn a_full_broker_does_not_keep_others_from_getting_partitions() {
    let mut rig = cluster(PartitionLimits { broker: 3, ..PartitionLimits::NONE });
    rig.create(on_broker("a", 1, 3)).unwrap();
    let error = refusal(rig.create(CreateTopic { replication_factor: 3, ..topic("b", 1) }));
    let text = "Broker 1 would have 4 partitions, but ottla.max.broker.partitions is 3";
    assert!(error.contains(text), "{error}");
    rig.create(on_broker("b", 2, 3)).unwrap();
}

#[test]
fn a_controller_takes_over_more_partitions_than_it_would_allow() {
    let mut rig = cluster(PartitionLimits::NONE);
    rig.create(topic("a", 9)).unwrap();
    let partition_limits = PartitionLimits { cluster: 1, broker: 1 };
    let options = ControllerOptions { partition_limits, ..ControllerOptions::default() };
    let image = rig.machine.image().clone();
    rig.machine = ControllerMachine::new(image, options, Arc::new(FewRules), Random::from_seed(2));
    assert!(refusal(rig.create(topic("b", 1))).contains("would have 10 partitions"));
    delete(&mut rig, "a");
    rig.create(topic("b", 1)).unwrap();
}

#[test]
fn the_counts_are_always_those_of_the_image() {
    let (mut rig, random) = (cluster(PartitionLimits::NONE), Random::from_seed(1));
    let below = |bound| i32::try_from(random.below(bound)).unwrap();
    for _ in 0..500 {
        let name = format!("topic-{}", below(4));
        match below(6) {
            0 => delete(&mut rig, &name),
            1 => drop(grow(&mut rig, &name, below(8))),
            2 => drop(rig.create(CreateTopic { replication_factor: 2, ..topic(&name, 3) })),
            _ => {
                let at = PartitionRef { topic: name.into(), partition: below(3) };
                let replicas = (1..=3).skip(random.below(3) as usize).map(BrokerId).collect();
                let wanted = Reassignment { at, replicas: (below(4) > 0).then_some(replicas) };
                rig.ask(AlterReassignments { wanted: vec![wanted], may_change_factor: true });
            }
        }
        assert_eq!(rig.machine.partition_counts, PartitionCounts::of(rig.machine.image()));
    }
}
