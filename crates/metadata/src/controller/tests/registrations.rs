//! Registrations and sessions of brokers and controllers.

use super::*;
use crate::controller::RegisterController;

#[test]
fn sessions_expire_without_records_of_an_idle_controller() {
    let options =
        ControllerOptions { max_idle_interval: Duration::ZERO, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    assert_eq!(rig.machine.deadline(), Some(rig.now + Duration::from_secs(9)));
}

#[test]
fn another_process_does_not_replace_the_broker_of_the_active_controller() {
    let local_broker = Some(Uuid::from_u128(7));
    let options = ControllerOptions { local_broker, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    let Answer::Refused(error) = rig.register(1, 8) else { panic!("{}", rig.written()) };
    assert_eq!(error.code, ErrorCode::DuplicateBrokerRegistration);
}

#[test]
fn only_the_first_process_after_a_clean_stop_need_not_wait_for_the_session() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let previous_epoch = rig.machine.image().broker(BrokerId(1)).unwrap().epoch;
    let accepted = [8, 9].map(|process| {
        let request = RegisterBroker { previous_epoch, ..registration(1, process) };
        matches!(rig.ask(request), Answer::BrokerEpoch(_))
    });
    assert_eq!(accepted, [true, false]);
}

/// A process that follows process 7.
const NEXT: u128 = 9;

/// A new controller of a partition with four replicas. The process `local` is its own broker.
fn after_a_restart(local: u128) -> Rig {
    let local_broker = Some(Uuid::from_u128(local));
    let options = ControllerOptions { local_broker, ..ControllerOptions::default() };
    let mut rig = Rig::with(options.clone(), &[("metadata.version", 33)]);
    (1..=4).for_each(|id| rig.start(id, 7));
    let assignments = vec![(0, (1..=4).map(BrokerId).collect())];
    rig.create(CreateTopic { assignments, ..topic("a", -1) }).unwrap();
    let (image, random) = (rig.machine.image().clone(), Random::from_seed(1));
    rig.machine = ControllerMachine::new(image, options, Arc::new(FewRules), random);
    let decision = rig.machine.activate(rig.at(), &[]);
    rig.carry_out(decision);
    rig
}

fn is_accepted(rig: &mut Rig, command: impl Into<Command>) -> bool {
    !matches!(rig.ask(command), Answer::Refused(_))
}

#[test]
fn after_a_restart_a_broker_that_has_stopped_cleanly_leaves_the_isr_last() {
    let mut rig = after_a_restart(NEXT);
    let clean = RegisterBroker { previous_epoch: rig.epoch(1), ..registration(1, 10) };
    assert!(!is_accepted(&mut rig, clean.clone()));
    assert!(!is_accepted(&mut rig, registration(2, NEXT)), "two brokers are missing");
    assert!(!is_accepted(&mut rig, registration(3, 11)));
    rig.beat(4, rig.epoch(4), |_| ());
    assert!(is_accepted(&mut rig, registration(2, NEXT)), "it is local");
    assert!(!is_accepted(&mut rig, clean.clone()));
    let [third, fourth] =
        [3, 4].map(|id| FenceReplacedBroker { broker: BrokerId(id), epoch: rig.epoch(id) });
    assert!(is_accepted(&mut rig, third));
    assert!(!is_accepted(&mut rig, fourth), "it has sent a heartbeat");
    assert!(is_accepted(&mut rig, clean));
}

#[test]
fn sessions_of_missing_brokers_expire_first_and_those_of_clean_ones_last() {
    let mut rig = after_a_restart(NEXT);
    let clean = |id| RegisterBroker { previous_epoch: rig.epoch(id), ..registration(id, 10) };
    for request in [clean(1), clean(2), registration(4, 11)] {
        assert!(!is_accepted(&mut rig, request));
    }
    rig.now += Duration::from_secs(9);
    for isr in [&[1, 2, 4][..], &[1, 2]] {
        let decision = rig.machine.expire(rig.at());
        rig.carry_out(decision);
        let found = rig.machine.image().partition("a", 0).unwrap().isr.iter().map(|id| id.0);
        assert_eq!(found.collect::<Vec<_>>(), isr);
    }
}

#[test]
fn controllers_other_than_the_active_one_can_be_unregistered() {
    let mut rig = Rig::new();
    for id in [1, 2] {
        rig.ask(RegisterController {
            id: BrokerId(id),
            incarnation_id: Uuid::from_u128(7),
            endpoints: Vec::new(),
            features: SortedMap::new(),
        });
    }
    let mut unregister = |id| match rig.ask(UnregisterController(BrokerId(id))) {
        Answer::Refused(error) => error.code,
        _ => ErrorCode::None,
    };
    assert_eq!(unregister(1), ErrorCode::InvalidRequest);
    assert_eq!(unregister(2), ErrorCode::None);
    assert_eq!(unregister(2), ErrorCode::ControllerIdNotRegistered);
}

#[test]
fn a_broker_that_has_stopped_gets_replicas_of_new_topics() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    for _ in 0..2 {
        rig.beat(1, rig.epoch(1), |beat| beat.want_shut_down = true);
    }
    rig.start(2, 8);
    rig.create(CreateTopic { replication_factor: 2, ..topic("b", 1) }).unwrap();
    assert_eq!(rig.written(), "topic b\npartition 0 [2, 1] leader 2\n");
}

#[test]
fn a_late_heartbeat_does_not_elect_a_broker_that_has_stopped() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    let offset = rig.machine.image().offset;
    for want_shut_down in [true, true, false] {
        rig.beat(1, rig.epoch(1), |beat| {
            (beat.want_shut_down, beat.metadata_offset) = (want_shut_down, offset);
        });
    }
    let image = rig.machine.image();
    assert!(image.broker(BrokerId(1)).unwrap().fenced);
    assert_eq!(image.partition("a", 0).unwrap().leader, None);
}

#[test]
fn a_registration_is_checked_against_the_newest_feature_levels() {
    let mut rig = Rig::new();
    let mut old = registration(1, 7);
    old.features.remove(features::TRANSACTION_VERSION);
    let name = features::TRANSACTION_VERSION.to_owned();
    let update = FeatureUpdate { name, level: 1, upgrade: UpgradeType::Upgrade };
    rig.ask(UpdateFeatures { updates: vec![update], kraft_version: 0, validate_only: false });
    let Answer::Refused(error) = rig.ask(old) else { panic!() };
    assert_eq!(error.code, ErrorCode::UnsupportedVersion);
}
