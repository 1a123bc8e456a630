//! Brokers and clusters as the tests of an application use them.

use std::net::TcpStream;

use super::*;
use crate::faults::{Effect, Rule};
use crate::node::local::ReservedPorts;

fn tool(name: &str, servers: &str, options: &str) -> String {
    let words =
        ["ottla", name, "--bootstrap-server", servers].into_iter().chain(options.split(' '));
    let mut out = Vec::new();
    crate::command_line::run(words.map(Into::into), &mut out, &mut io::sink());
    String::from_utf8(out).unwrap()
}

#[test]
fn a_broker_has_settings_topics_and_faults_and_leaves_nothing() {
    let builder = TestBroker::builder().topic("a", 3).setting("ottla.create.topics", "b");
    let kafka = builder.setting("num.partitions", 2).start().unwrap();
    let rule =
        kafka.faults().add_rule(Rule::new("ListOffsets", Effect::Disconnect).times(1)).unwrap();
    let offsets = tool("get-offsets", kafka.bootstrap_servers(), "--time -1");
    assert_eq!(offsets, "a:0:0\na:1:0\na:2:0\nb:0:0\nb:1:0\n");
    assert_eq!(kafka.faults().hits(rule), Ok(1));
    let directory = kafka._directory.path().to_owned();
    drop(kafka);
    assert!(!directory.exists());
}

#[test]
#[should_panic(expected = r#"never fired. There is no topic "order"; there are: orders."#)]
fn a_rule_that_never_fired_fails_the_test_also_after_its_removal() {
    let kafka = TestBroker::builder().topic("orders", 1).start().unwrap();
    kafka.faults().add_rule(Rule::new("Fetch", Effect::Disconnect).optional()).unwrap();
    kafka.faults().add_rule(Rule::new("Produce", Effect::Disconnect).topic("order")).unwrap();
    kafka.faults().clear_rules();
}

#[test]
fn a_broker_and_then_a_cluster_have_dev_mode_and_the_same_port() {
    let mut ports = ReservedPorts::default();
    let port = ports.reserve().unwrap();
    ports.hand_over();
    let builder = || TestBroker::builder().dev().port(port);
    let settings = || tool("configs", &format!("localhost:{port}"), "--describe --all --broker 1");
    let broker = builder().start().unwrap();
    assert!(settings().contains(" group.initial.rebalance.delay.ms=50 "));
    assert!(builder().start_cluster(2).unwrap_err().to_string().contains("already in use"));
    drop(broker);
    let _cluster = builder().start_cluster(2).unwrap();
    assert!(settings().contains(" group.initial.rebalance.delay.ms=50 "));
}

#[tokio::test]
async fn a_broker_starts_and_stops_inside_a_runtime() {
    let kafka = TestBroker::start().unwrap();
    kafka.faults().reset().await.unwrap();
    assert!(TcpStream::connect(kafka.bootstrap_servers()).is_ok());
}

#[test]
fn a_cluster_keeps_its_records_when_all_nodes_restart() {
    let mut kafka = TestBroker::builder().topic("t", 1).start_cluster(3).unwrap();
    let servers = kafka.bootstrap_servers().to_owned();
    assert!(tool("topics", &servers, "--describe").contains("ReplicationFactor: 3"));
    let _kept = kafka.faults(1);
    // It fires only on the leader, which is enough.
    let rule = Rule::new("Produce", Effect::error("NOT_ENOUGH_REPLICAS")).times(1);
    (1..=3).for_each(|id| _ = kafka.faults(id).add_rule(rule.clone()).unwrap());
    kafka.stop_node(1);
    tool("verifiable-producer", &servers, "--topic t --max-messages 5");
    (2..=3).for_each(|id| kafka.stop_node(id));
    (1..=3).for_each(|id| kafka.restart_node(id).unwrap());
    let read = "--topic t --partition 0 --offset earliest --max-messages 5 --timeout-ms 60000";
    assert_eq!(tool("console-consumer", &servers, read), "0\n1\n2\n3\n4\n");
}

#[test]
fn a_start_that_cannot_succeed_says_why() {
    let with = |key, value| TestBroker::builder().setting(key, value);
    for (error, reason) in [
        (with("num.partitions", "0").start().unwrap_err(), "at least 1"),
        (with("num.partitons", "3").start().unwrap_err(), "Did you mean num.partitions?"),
        (with("num.partitons", "3").start_cluster(3).unwrap_err(), "Did you mean num.partitions?"),
        (with("ottla.create.topics", "a/b").start().unwrap_err(), "a/b"),
        (with("ottla.create.topics", "t:1:4").start_cluster(3).unwrap_err(), "4 replicas"),
        (with("log.dirs", "/data").start_cluster(3).unwrap_err(), "log.dirs"),
        (TestBroker::builder().start_cluster(0).unwrap_err(), "a node"),
    ] {
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn only_data_that_outlives_a_node_is_closed_cleanly() {
    let is_clean = |data: &Path| data.join(".kafka_cleanshutdown").exists();
    // Takes the directory from its owner, so that it is still there after the stop.
    let keep = |own: &mut _| std::mem::replace(own, local::temporary_directory().unwrap());
    let directory = keep(&mut TestBroker::start().unwrap()._directory);
    assert!(!is_clean(directory.path()));
    drop(TestBroker::builder().setting("log.dirs", directory.path().display()).start().unwrap());
    assert!(is_clean(directory.path()));

    let mut cluster = TestBroker::builder().start_cluster(3).unwrap();
    cluster.stop_node(1);
    let directory = keep(&mut cluster._directory);
    drop(cluster);
    let nodes = ["node-1", "node-2", "node-3"];
    assert_eq!(nodes.map(|node| is_clean(&directory.path().join(node))), [true, false, false]);
}
