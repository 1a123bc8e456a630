//! Eligible leader replicas (KIP-966): what they remember, and what they need.

use super::*;

#[test]
fn with_eligible_leaders_an_unclean_stop_is_remembered() {
    let levels = [("metadata.version", 33), ("eligible.leader.replicas.version", 1)];
    let options = ControllerOptions {
        local_broker: Some(Uuid::from_u128(8)),
        ..ControllerOptions::default()
    };
    let mut rig = Rig::with(options, &levels);
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    rig.register(1, 8);
    let epoch = rig.epoch(1);
    assert_eq!(
        rig.written(),
        format!("change 0 leader -1 isr []\nregister 1 epoch {epoch} fenced true\n")
    );
    let offset = rig.machine.image().offset;
    rig.beat(1, epoch, |beat| beat.metadata_offset = offset);
    assert_eq!(rig.written(), "broker 1 fenced -1 shutdown 0\nchange 0 leader 1 isr [1]\n");

    let denied = AlterSettings {
        resource: ConfigResource::all_brokers(),
        changes: vec![("min.insync.replicas".into(), SettingChange::Delete)],
    };
    let Answer::Each(mut results) =
        rig.ask(IncrementalAlterConfigs { resources: vec![denied], validate_only: false })
    else {
        panic!()
    };
    assert!(refusal(results.pop().unwrap()).contains("cannot be removed while ELR is enabled"));
}

/// The minimum would otherwise depend on the broker that leads.
#[test]
fn eligible_leaders_need_one_minimum_for_all_brokers() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let own = AlterSettings {
        resource: ConfigResource::broker(BrokerId(1)),
        changes: vec![("min.insync.replicas".into(), SettingChange::Set("2".into()))],
    };
    rig.ask(IncrementalAlterConfigs { resources: vec![own], validate_only: false });
    let name = features::ELR_VERSION.to_owned();
    let update = FeatureUpdate { name, level: 1, upgrade: UpgradeType::Upgrade };
    rig.ask(UpdateFeatures { updates: vec![update], kraft_version: 1, validate_only: false });
    assert_eq!(
        rig.written(),
        "config 4: min.insync.replicas=Some(\"1\")\nconfig 4:1 min.insync.replicas=None\n\
         eligible.leader.replicas.version 1\ntype 28\n"
    );
}

#[test]
fn another_minimum_clears_the_eligible_replicas() {
    let levels = [("metadata.version", 33), (features::ELR_VERSION, 1)];
    let mut rig = Rig::with(ControllerOptions::default(), &levels);
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    rig.beat(1, rig.epoch(1), |beat| beat.want_fence = true);
    assert_eq!(rig.machine.image().partition("a", 0).unwrap().elr, [BrokerId(1)]);
    let changes = vec![("min.insync.replicas".into(), SettingChange::Set("2".into()))];
    let change = AlterSettings { resource: ConfigResource::topic("a"), changes };
    rig.ask(IncrementalAlterConfigs { resources: vec![change], validate_only: false });
    assert_eq!(rig.machine.image().partition("a", 0).unwrap().elr, []);
}

/// Starts a cluster with the minimum 2 and these brokers, and fences broker 1.
fn stopped_cluster(brokers: i32) -> Rig {
    let options = ControllerOptions { min_insync_replicas: 2, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33), (features::ELR_VERSION, 1)]);
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    (2..=brokers).for_each(|id| rig.start(id, 7));
    rig.beat(1, rig.epoch(1), |beat| beat.want_fence = true);
    rig
}

/// Restarts the controller from a snapshot with this setting, and returns the stored minimum.
fn minimum_after_restart(rig: &mut Rig, setting: Option<i32>) -> String {
    let mut image = ClusterImage::empty("cluster");
    let replay = |record: MetadataRecord| {
        image.replay(Offset(0), &MetadataRecord::decode(&record.encode(33).unwrap()).unwrap())
    };
    rig.machine.image().for_each_record(replay).unwrap();
    let options = ControllerOptions {
        min_insync_replicas: setting.unwrap_or(1),
        has_explicit_minimum: setting.is_some(),
        local_broker: Some(Uuid::from_u128(8)),
        ..ControllerOptions::default()
    };
    rig.machine = ControllerMachine::new(image, options, Arc::new(FewRules), Random::from_seed(1));
    let decision = rig.machine.activate(rig.at(), &[]);
    rig.carry_out(decision);
    let stored = rig.machine.image().settings(&ConfigResource::all_brokers()).unwrap();
    stored["min.insync.replicas"].to_string()
}

#[test]
fn the_stored_minimum_follows_an_edit_and_only_rises_in_a_cluster() {
    for (brokers, expected) in [(1, ["2", "3", "1", "4"]), (2, ["2", "3", "3", "4"])] {
        let mut rig = stopped_cluster(brokers);
        let settings = [None, Some(3), Some(1), Some(4)];
        assert_eq!(settings.map(|it| minimum_after_restart(&mut rig, it)), expected);
        assert_eq!(rig.machine.image().partition("a", 0).unwrap().elr, [BrokerId(1)]);
    }
}

#[test]
fn a_minimum_that_a_user_has_stored_stays_even_if_it_was_the_same() {
    let mut rig = stopped_cluster(1);
    let changes = vec![("min.insync.replicas".into(), SettingChange::Set("2".into()))];
    let change = AlterSettings { resource: ConfigResource::all_brokers(), changes };
    rig.ask(IncrementalAlterConfigs { resources: vec![change], validate_only: false });
    assert_eq!(minimum_after_restart(&mut rig, Some(3)), "2");
}
