//! SCRAM users, as `kafka-configs` and `kafka-storage format` create them.

use ottla_config::Config;
use ottla_system::sys::random::Random;
use ottla_system::testing::attempts;
use ottla_tools::{format_storage, run_named};
use ottla_types::Timestamp;

use crate::testing::node::Node;

/// The exit code and all output.
fn configs(node: &Node, arguments: &str) -> (u8, String) {
    let line = format!("kafka-configs --bootstrap-server {} {arguments}", node.address());
    let arguments: Vec<_> = line.split(' ').map(Into::into).collect();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let code = run_named(&arguments, &mut out, &mut err).unwrap();
    (code, String::from_utf8([out, err].concat()).unwrap())
}

fn expect_users(node: &Node, text: &str) {
    let expected = (0, text.to_owned());
    assert!(attempts().any(|()| configs(node, "--describe --entity-type users") == expected));
}

#[test]
fn users_are_created_and_deleted_and_survive_a_restart() {
    let node = Node::start(&[]);
    let both = "SCRAM-SHA-256=[iterations=8192,password=a],SCRAM-SHA-512=[password=b]";
    let done = (0, "Completed updating config for user ann.\n".to_owned());
    assert_eq!(configs(&node, &format!("--alter --user ann --add-config {both}")), done);
    let start = "SCRAM credential configs for user-principal 'ann' are SCRAM-SHA-256";
    let node = node.restart(&[]);
    expect_users(&node, &format!("{start}=iterations=8192, SCRAM-SHA-512=iterations=4096\n"));
    assert_eq!(configs(&node, "--alter --user ann --delete-config SCRAM-SHA-512"), done);
    expect_users(&node, &format!("{start}=iterations=8192\n"));
    assert_eq!(configs(&node, "--describe --user bob"), (0, String::new()));

    let long = format!("--user {} --add-config SCRAM-SHA-256=[password=hunter2]", "a".repeat(2000));
    for (arguments, cause) in [
        (&*long, "at most 1024 bytes"),
        ("--user ann --delete-config SCRAM-SHA-512", "does not exist"),
        ("--user-defaults --add-config SCRAM-SHA-256=[password=hunter2]", "not allowed"),
        ("--client a --add-config SCRAM-SHA-256=[password=hunter2]", "Only quota configs"),
        ("--user a --add-config SCRAM-SHA-256=[password=hunter2],request_percentage=1", "both"),
    ] {
        let (code, text) = configs(&node, &format!("--alter {arguments}"));
        assert!(code == 1 && text.contains(cause) && !text.contains("hunter2"), "{text}");
    }
}

#[test]
fn the_first_snapshot_has_users_without_their_passwords() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [("log.dirs", dir.path().to_str().unwrap())];
    let flags = "-t id -s -S SCRAM-SHA-512=[name=alice,password=hunter2]";
    let (config, disk) = (
        Config::from_overrides(&settings).unwrap(),
        ottla_system::sys::real_disk::RealDisk::shared(),
    );
    format_storage(flags, &config, disk, Random::from_seed(1), Timestamp(1000)).unwrap();
    let snapshot = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    let bytes = std::fs::read(dir.path().join(snapshot)).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains("hunter2"));
    let node = Node::start(&settings);
    assert!(node.parts().controller.image().security.scram.contains_key(&(2, "alice".into())));
}
