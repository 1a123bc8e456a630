//! Nodes and tools as clients of secured listeners.

use std::assert_matches;

use ottla_system::testing::attempts;
use ottla_system::testing::certificates::Authority;

use super::super::StartError;
use crate::testing::secured::{SecuredCluster, jaas};

fn setting(key: &str, value: &str) -> Vec<(String, String)> {
    vec![(key.to_owned(), value.to_owned())]
}

#[test]
fn records_are_replicated_and_read_while_sessions_expire() {
    let cluster = SecuredCluster::start(&[("connections.max.reauth.ms", "3000")]);
    let create = "topics --create --if-not-exists --topic a --replica-assignment 1:2,2:1 \
                  --config min.insync.replicas=2";
    // On a busy machine, so short a session can end before a request arrives.
    assert!(attempts().any(|()| cluster.tool("admin", &[], create).0 == 0));
    // Longer than a session, and with batches that TLS must split.
    let produced = cluster.administer(
        "producer-perf-test --topic a --num-records 30 --record-size 100000 --throughput 7",
    );
    assert!(produced.contains("30 records sent"), "{produced}");
    let mut asked = attempts().map(|()| cluster.tool("admin", &[], "get-offsets --topic a"));
    let (_, ends) = asked.find(|(code, _)| *code == 0).unwrap();
    let end = |line: &str| line.rsplit(':').next().unwrap().parse::<i64>().unwrap();
    assert_eq!(ends.lines().map(end).sum::<i64>(), 30, "{ends}");
}

#[test]
fn tools_name_the_cause_of_a_refusal() {
    let mut cluster = SecuredCluster::new();
    cluster.add(&[]).unwrap();
    for (settings, cause) in [
        (setting("sasl.jaas.config", &jaas("admin", "wrong")), "Invalid username or password"),
        (Authority::new().trust(), "certificate"),
        (setting("security.protocol", "PLAINTEXT"), "the listener uses TLS"),
        (setting("security.protocol", "SSL"), "requires SASL with one of PLAIN"),
    ] {
        // One client blocks, and the other does not.
        for command in
            ["topics --list", "consumer-perf-test --topic a --num-records 1 --timeout 60000"]
        {
            let (code, output) = cluster.tool("admin", &settings, command);
            assert!(code == 1 && output.contains(cause), "{command}: {output}");
            assert!(output.contains("failed authentication") && !output.contains("wrong\""));
        }
        assert_eq!(cluster.tool("admin", &settings, "healthcheck --timeout 60").0, 1);
    }
    assert_eq!(cluster.tool("alice", &[], "healthcheck --timeout 60").0, 0);
    let produce = "producer-perf-test --topic a --num-records 1 --record-size 1 --throughput -1";
    let (code, output) = cluster.tool("alice", &[], produce);
    assert!(code == 1 && output.contains("Not authorized to access topics: [a]"), "{output}");
}

#[test]
fn only_a_node_that_is_alone_starts_without_credentials_of_its_own() {
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let without = [("listener.name.client.plain.sasl.jaas.config", users)];
    let mut cluster = SecuredCluster::new();
    cluster.add(&without).unwrap();
    let error = cluster.add(&without).unwrap_err();
    assert_matches!(error, StartError::Bind(_), "{error}");
    assert!(error.to_string().contains("listener CLIENT of other nodes"), "{error}");
}
