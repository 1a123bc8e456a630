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
