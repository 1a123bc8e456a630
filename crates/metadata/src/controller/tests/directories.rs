//! The log directories of replicas.

use std::assert_matches;

use super::*;

#[test]
fn partitions_in_a_failed_directory_lose_their_leader() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    let epoch = rig.epoch(1);
    // The only directory, because a heartbeat cannot report that none is left.
    let directory = Uuid::from_u128(0xd001);
    rig.beat(1, epoch, |beat| beat.offline_directories = vec![directory]);
    assert!(rig.written().starts_with("change 0 leader -1\n"));
}

#[test]
fn a_broker_does_not_lead_in_a_directory_that_failed_while_it_was_fenced() {
    let mut rig = Rig::new();
    let directories = [0xd001, 0xd002].map(Uuid::from_u128);
    let mut broker = registration(1, 7);
    broker.directories = directories.to_vec();
    let Answer::BrokerEpoch(epoch) = rig.ask(broker) else { panic!() };
    let beat = |rig: &mut Rig, failed: &[Uuid]| {
        let offset = rig.machine.image().offset;
        rig.beat(1, epoch, |beat| {
            beat.metadata_offset = offset;
            beat.offline_directories = failed.to_vec();
        });
    };
    beat(&mut rig, &[]);
    rig.create(topic("a", 1)).unwrap();
    let topic_id = rig.machine.image().topic("a").unwrap().id;
    let there = DirectoryAssignment { topic_id, partition: 0, directory: directories[1] };
    rig.ask(AssignReplicas { broker: BrokerId(1), epoch, assignments: vec![there] });
    rig.beat(1, epoch, |beat| beat.want_fence = true);
    for _ in 0..2 {
        beat(&mut rig, &directories[1..]);
    }
    let image = rig.machine.image();
    assert!(!image.broker(BrokerId(1)).unwrap().fenced);
    assert_eq!(image.partition("a", 0).unwrap().leader, None);
}

#[test]
fn brokers_report_the_directories_of_their_replicas() {
    let mut rig = Rig::new();
    let (first, second) = (Uuid::from_u128(0xd001), Uuid::from_u128(0xd002));
    let mut broker = registration(1, 7);
    broker.directories = vec![first, second];
    let Answer::BrokerEpoch(epoch) = rig.ask(broker) else { panic!() };
    let offset = rig.machine.image().offset;
    rig.beat(1, epoch, |beat| beat.metadata_offset = offset);
    rig.create(topic("a", 2)).unwrap();
    let topic_id = rig.machine.image().topic("a").unwrap().id;
    let at = |partition, directory| DirectoryAssignment { topic_id, partition, directory };
    let strange = DirectoryAssignment { topic_id: Uuid::from_u128(1), ..at(0, first) };
    let told = vec![at(0, first), at(1, second), at(2, first), strange];
    let answer = rig.ask(AssignReplicas { broker: BrokerId(1), epoch, assignments: told.clone() });
    let codes = |answer| match answer {
        Answer::Each(results) => {
            results.into_iter().map(|r| r.err().map(|e| e.code)).collect::<Vec<_>>()
        }
        other => panic!("{other:?}"),
    };
    let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId].map(Some);
    assert_eq!(codes(answer), [None, None, unknown[0], unknown[1]]);
    assert_eq!(
        rig.written(),
        "change 0 leader -2 in [\"d001\"]\nchange 1 leader -2 in [\"d002\"]\n"
    );
    rig.ask(AssignReplicas { broker: BrokerId(1), epoch, assignments: told });
    assert_eq!(rig.written(), "", "it is known");

    rig.beat(1, epoch, |beat| beat.offline_directories = vec![second]);
    assert_eq!(rig.written(), "change 1 leader -1\nbroker 1 fenced 0 shutdown 0\n");
    rig.ask(AssignReplicas { broker: BrokerId(1), epoch, assignments: vec![at(0, second)] });
    assert_eq!(rig.written(), "change 0 leader -1 in [\"d002\"]\n");
    let stale =
        rig.ask(AssignReplicas { broker: BrokerId(1), epoch: epoch + 1, assignments: Vec::new() });
    assert_matches!(stale, Answer::Refused(error) if error.code == ErrorCode::StaleBrokerEpoch);
}
