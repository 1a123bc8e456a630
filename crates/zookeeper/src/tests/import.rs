//! The copy of old data.

use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::memory_disk::{Fault, WindowsRules};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_power_failure_at_any_step_loses_nothing() {
    for step in 0.. {
        let host = Host::with_old_data(&old_zookeeper(), &[]);
        host.disk.break_with(Fault::stop(step));
        let is_complete = host.start().await.is_ok();
        host.disk.power_lost(&Random::from_seed(step));
        host.disk.repair();
        let (config, _) = host.start().await.unwrap_or_else(|error| panic!("{step}: {error}"));
        let old = [("/a", "orders-0", 0), ("/b", "orders-1", 1)];
        for (copy, (dir, folder, number)) in config.node().log_dirs.iter().zip(old) {
            assert_eq!(*copy, Path::new(dir).join(format!("__ottla-{number}/data")));
            for dir in [Path::new(dir), copy] {
                assert_eq!(host.disk.bytes(&dir.join(folder).join(SEGMENT)), folder.as_bytes());
            }
            assert!(host.disk.exists(&copy.join(folder).join("partition.metadata")));
            let identity = MetaProperties::read(&host.disk, copy).unwrap().unwrap();
            assert_eq!(
                (&*identity.cluster_id, identity.node_id.0, config.node().id),
                ("old", 7, 7)
            );
        }
        if is_complete {
            return assert!(step > 30, "{step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_user_chooses_if_the_old_broker_has_written_since() {
    let host = Host::with_old_data(&old_zookeeper(), &[]);
    host.start().await.unwrap();
    host.disk.remove_dir_all("/b/orders-1".as_ref()).unwrap();
    host.disk.remove_file("/b/meta.properties".as_ref()).unwrap();
    host.start().await.unwrap();
    host.write(&format!("/a/orders-0/{SEGMENT}"), "orders-0 and more");
    assert!(host.error().await.contains("has written to orders-0"));
    host.disk.remove_file("/a/__ottla-0/imported".as_ref()).unwrap();
    host.start().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_copy_in_use_is_never_replaced() {
    let host = Host::with_old_data(&old_zookeeper(), &[]);
    host.start().await.unwrap();
    host.disk.remove_dir_all("/a/__ottla-0".as_ref()).unwrap();
    assert!(host.error().await.contains("was not imported with the other"));
    assert!(host.disk.exists("/b/__ottla-1/data/orders-1".as_ref()));
}

#[tokio::test(start_paused = true)]
async fn only_a_single_broker_imports_from_its_folders() {
    let several = [("offsets.topic.replication.factor", "3")];
    let zookeeper = ZooKeeper::default();
    let host = Host::with_old_data(&zookeeper, &several);
    assert!(host.error().await.contains("does not know the cluster"));
    assert!(!host.disk.exists("/a/__ottla-0/staging".as_ref()));
    zookeeper.set_down(true);
    assert_eq!(host.error().await, "waits");
    let partial = Host::with_old_data(&zookeeper, &[]);
    partial.write(&format!("/a/orders-3/{SEGMENT}"), "");
    assert_eq!(partial.error().await, "waits");
    Host::with_old_data(&zookeeper, &[]).start().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn nothing_is_imported_beside_a_running_kafka_or_under_another_id() {
    let zookeeper = old_zookeeper();
    let other = Host::with_old_data(&zookeeper, &[("broker.id", "8")]);
    assert!(other.error().await.contains("belong to broker 7"));
    let host = Host::with_old_data(&zookeeper, &[]);
    let lock = host.disk.lock("/b/.lock".as_ref()).unwrap();
    assert!(host.error().await.contains("in use"));
    drop(lock);
    zookeeper.put("/brokers/ids/8", "{}");
    assert_eq!(host.error().await, "waits");
    zookeeper.remove("/brokers/ids/8");
    // Its own predecessor was killed.
    zookeeper.put("/brokers/ids/7", "{}");
    host.start().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn replicas_that_are_newer_than_zookeeper_are_not_imported() {
    let zookeeper = old_zookeeper();
    zookeeper.put("/brokers/topics/orders", r#"{"partitions":{"0":[7,8],"1":[7]}}"#);
    let host = Host::with_old_data(&zookeeper, &[]);
    host.write("/a/orders-0/leader-epoch-checkpoint", "0\n1\n4 0\n");
    assert!(host.error().await.contains("older than the log of orders-0"));
}

#[tokio::test(start_paused = true)]
async fn windows_refuses_the_import_and_changes_nothing() {
    let mut host = Host::with_old_data(&old_zookeeper(), &[]);
    host.env.disk = WindowsRules::new(&host.disk, Random::from_seed(0)).for_process();
    let before = host.disk.operations();
    assert!(host.error().await.contains("not available on Windows"));
    assert_eq!(host.disk.operations(), before);
}
