//! Invalid input over real sockets: the responses, and that other clients are still served.
//!
//! `answers.script` has the expected responses. With KAFKA_ADDRESS=127.0.0.1:9092 the tests use a
//! broker that runs there without topics, for example Apache Kafka; with UPDATE=1, they write its
//! responses to the script.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::time::Duration;

use ottla::{Broker, Config};
use ottla_network::test_client as client;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use tokio::runtime::Runtime;

mod batches;
mod broker;
use ottla_system::testing::script;
mod transactions;
#[path = "../../crates/protocol/tests/wire/mod.rs"]
mod wire;

use broker::TestedBroker;
use client::Client;
use transactions::Producers;
use wire::Choices;

/// Runs a test with a broker of its own, or the one in KAFKA_ADDRESS.
fn with_broker(test: impl FnOnce(&mut TestedBroker)) {
    if let Ok(address) = std::env::var("KAFKA_ADDRESS") {
        return test(&mut TestedBroker::at(address.parse().unwrap()));
    }
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let broker = start(&runtime, dir.path().to_str().unwrap());
    test(&mut TestedBroker::at(broker.addresses()[0]));
    runtime.block_on(broker.stop());
}

fn start(runtime: &Runtime, dir: &str) -> Broker {
    let listeners = "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
    let config = Config::from_overrides(&[("log.dirs", dir), ("listeners", listeners)]);
    runtime.block_on(Broker::start(config.unwrap())).unwrap()
}

#[test]
fn invalid_requests_return_errors() {
    with_broker(|broker| {
        script::run("../tests/bad_input/answers.script", |line| broker.step(line));
    });
}

/// Batches in every codec whose headers do not match their records: what the broker stores, and
/// what consumers find by offset and by time.
#[test]
fn invalid_batch_headers_do_not_reach_the_log() {
    with_broker(|broker| {
        script::run("../tests/bad_input/lying_headers.script", |line| broker.step(line));
    });
}

/// Transactions in every state with wrong producers, epochs and partitions.
#[test]
fn invalid_transactions_return_errors() {
    with_broker(|broker| {
        let mut producers = Producers::new(broker.client());
        script::run("../tests/bad_input/transactions.script", |line| {
            if line.starts_with("create ") { broker.step(line) } else { producers.step(line) }
        });
    });
}

/// Kafka decompresses them completely. Ottla need not, but must keep running.
#[test]
fn decompression_bombs_are_refused() {
    with_broker(|broker| {
        assert_eq!(broker.step("create bombed 1 1"), "NONE");
        for kind in ["bomb-gzip", "bomb-zstd"] {
            let outcome = broker.step(&format!("produce bombed 0 {kind}"));
            assert_ne!(outcome, "closed", "{kind}");
        }
    });
}

/// The APIs that the broker advertises.
fn served(address: SocketAddr) -> Vec<(Api, i16, i16)> {
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let answer: ApiVersionsResponse = Client::connect(address).call(3, &request);
    let known = answer.api_keys.iter().filter_map(|range| {
        Some((Api::from_key(range.api_key)?, range.min_version, range.max_version))
    });
    known.collect()
}

/// A frame with a request: API key, version, and these bytes as its body.
fn frame(api: Api, version: i16, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(api.key().to_be_bytes());
    bytes.extend(version.to_be_bytes());
    bytes.extend([0, 0, 0, 1, 0, 3, b'b', b'a', b'd']);
    if api.is_flexible(version) {
        bytes.push(0);
    }
    bytes.extend(body);
    [&(bytes.len() as i32).to_be_bytes()[..], &bytes].concat()
}

#[test]
fn versions_that_are_not_served_close_the_connection() {
    with_broker(|broker| {
        for (api, low, high) in served(broker.address) {
            for version in [i16::MIN, -1, low - 1, high + 1, i16::MAX] {
                let outcome = broker.send_raw(&frame(api, version, &[0; 64]));
                let answered = outcome.starts_with("answered");
                // Only ApiVersions has a response for unknown versions (KIP-511).
                assert_eq!(answered, api == Api::ApiVersions, "{api} {version}: {outcome}");
            }
        }
        broker.serves_good_clients();
    });
}

/// Every array of every request has a count of 2,147,483,647.
#[test]
fn huge_arrays_close_the_connection() {
    let schemas: BTreeMap<String, wire::Message> =
        wire::schemas().into_iter().map(|schema| (schema.name.clone(), schema)).collect();
    with_broker(|broker| {
        let mut arrays = 0;
        for (api, low, high) in served(broker.address) {
            let schema = &schemas[&format!("{api}Request")];
            for version in low.max(*api.versions().start())..=high.min(*api.versions().end()) {
                let claim: &[u8] = if api.is_flexible(version) {
                    b"\xff\xff\xff\xff\x07"
                } else {
                    b"\x7f\xff\xff\xff"
                };
                for before in wire::up_to_each_count(schema, version) {
                    let body = [&before, claim, &[1; 100]].concat();
                    let outcome = broker.send_raw(&frame(api, version, &body));
                    assert_eq!(outcome, "closed", "{api} {version} {before:02x?}");
                    arrays += 1;
                }
            }
        }
        broker.serves_good_clients();
        assert!(arrays > 100, "only {arrays} arrays");
    });
}

/// Valid requests with random values, of every API and version, cause no panic.
#[test]
fn random_requests_are_survived() {
    static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.lock().unwrap().push(info.to_string());
        before(info);
    }));
    with_broker(|broker| {
        for schema in wire::schemas().iter().filter(|schema| schema.kind == "request") {
            let Some((api, low, high)) = served(broker.address)
                .into_iter()
                .find(|(api, ..)| format!("{api}Request") == schema.name)
            else {
                continue;
            };
            for version in low.max(*api.versions().start())..=high {
                for case in 0..4 {
                    let choices = wire::random(case * 31 + version as u64, 40 << case);
                    let body = wire::generate(schema, version, &mut Choices::new(&choices));
                    let mut stream = TcpStream::connect(broker.address).unwrap();
                    stream.set_read_timeout(Some(Duration::from_millis(40))).unwrap();
                    stream.write_all(&frame(api, version, &body)).unwrap();
                    // Some requests wait for a long time; their responses are not needed.
                    let _ = stream.read(&mut [0; 4096]);
                }
            }
        }
        broker.serves_good_clients();
        assert!(PANICS.lock().unwrap().is_empty(), "{:#?}", PANICS.lock().unwrap());
    });
}
