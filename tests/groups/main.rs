//! Groups over real sockets: several clients at the same time, each step a request, with all
//! responses that it causes.
//!
//! `answers.script` was written by hand, `histories.script` at random. Both contain the responses
//! of Apache Kafka 4.4.0. With KAFKA_ADDRESS=127.0.0.1:9092 the steps use a broker that runs there
//! with the settings below and without groups; with UPDATE=1, its responses are written to the
//! scripts.

#![expect(clippy::disallowed_methods, reason = "tests of a real broker")]

use std::net::SocketAddr;
use std::path::Path;

use ottla::{Broker, Config};
use ottla_network::test_client as client;
use tokio::runtime::Runtime;

mod clients;
mod random_histories;
mod requests;
mod restarts;
use ottla_system::testing::script;

use clients::Clients;

/// The settings that the scripts require.
const SETTINGS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "6000"),
    ("group.max.session.timeout.ms", "1800000"),
    ("group.max.size", "4"),
    ("offset.metadata.max.bytes", "16"),
];

/// Runs a test with a broker of its own, or the one in KAFKA_ADDRESS.
fn with_broker(test: impl FnOnce(SocketAddr)) {
    if let Ok(address) = std::env::var("KAFKA_ADDRESS") {
        return test(address.parse().unwrap());
    }
    let dir = tempfile::tempdir().unwrap();
    let mut settings = SETTINGS.to_vec();
    settings.push(("log.dirs", dir.path().to_str().unwrap()));
    settings.push(("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"));
    let config = Config::from_overrides(&settings).unwrap();
    let runtime = Runtime::new().unwrap();
    let broker = runtime.block_on(Broker::start(config)).unwrap();
    test(broker.addresses()[0]);
    runtime.block_on(broker.stop());
}

/// Runs a test with a broker on a directory that may contain data.
fn with_broker_in(dir: &Path, test: impl FnOnce(SocketAddr)) {
    let config = Config::from_overrides(&[
        // Long enough for all members to join the first rebalance.
        ("group.initial.rebalance.delay.ms", "1000"),
        ("log.dirs", dir.to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ]);
    let runtime = Runtime::new().unwrap();
    let broker = runtime.block_on(Broker::start(config.unwrap())).unwrap();
    test(broker.addresses()[0]);
    runtime.block_on(broker.stop());
}

#[test]
fn requests_get_the_expected_response() {
    with_broker(|address| {
        let mut clients = Clients::at(address);
        script::run_knowing("../tests/groups/answers.script", |line, expected| {
            clients.step(line, expected)
        });
    });
}

#[test]
fn random_histories_equal_kafkas() {
    if let Ok(seeds) = std::env::var("HISTORIES") {
        random_histories::write("tests/groups/histories.script", seeds.parse().unwrap());
    }
    with_broker(|address| {
        let mut clients = Clients::at(address);
        script::run_knowing("../tests/groups/histories.script", |line, expected| {
            clients.step(line, expected)
        });
    });
}
