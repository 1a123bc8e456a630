//! Requests with repeated elements: for each array of each API and version, the same element
//! thousands of times. The memory that the broker needs must be a small multiple of the request and
//! of one response.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ottla::{Broker, Config};
use ottla_network::test_client as client;
use ottla_protocol::apis::Api;
use peak_alloc::PeakAlloc;
use tokio::runtime::Runtime;

mod state;
#[path = "../../crates/protocol/tests/wire/mod.rs"]
mod wire;

/// Counts the allocations of all threads, so there is only one test in this file.
#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Number of repetitions.
const TIMES: usize = 2000;

/// Maximum memory for one element: the parsed element, its lookup, and its response.
const EACH: usize = 1500;

/// Maximum memory for one response with everything about a broker, a topic or a group, and for
/// background work.
const ONE_ANSWER: usize = 4 << 20;

/// The value of a field. Names are those of existing things, so that responses are long.
fn value(api: Api, field: &wire::Field, topic_id: &[u8], long: bool) -> Option<Vec<u8>> {
    if long && field.element == "string" {
        return Some(vec![b'x'; 10_000]);
    }
    Some(match (field.element.as_str(), field.name.as_str()) {
        (
            "string",
            "GroupId" | "GroupIds" | "Groups" | "GroupsNames" | "Key" | "CoordinatorKeys",
        ) => {
            // The group with committed offsets, or the one with a member.
            if api == Api::OffsetFetch { b"h".to_vec() } else { b"g".to_vec() }
        }
        ("string", "ResourceName") => b"1".to_vec(),
        ("string", "MemberId" | "TransactionalId") => Vec::new(),
        ("string", _) => b"t".to_vec(),
        ("int8", "ResourceType") => vec![4],
        ("bool", name) if name.starts_with("Include") => vec![1],
        ("int16", "Acks") => vec![0, 1],
        ("int32", "ResponsePartitionLimit") => vec![0, 0, 7, 0xd0],
        ("int32", "ReplicaId") if api != Api::Fetch => vec![0xff; 4],
        ("uuid", "TopicId") => topic_id.to_vec(),
        _ => return None,
    })
}

/// Sends a request, and returns the length of the response without keeping it; 0 if the connection
/// is closed instead.
fn exchange(address: SocketAddr, frame: &[u8]) -> usize {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let mut size = [0; 4];
    if stream.write_all(frame).and_then(|()| stream.read_exact(&mut size)).is_err() {
        return 0;
    }
    let len = u64::from(u32::from_be_bytes(size));
    let read = std::io::copy(&mut stream.take(len), &mut std::io::sink()).unwrap();
    assert_eq!(read, len);
    read as usize
}

#[test]
fn repeated_elements_do_not_amplify_responses() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let listeners = "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
    let log_dirs = dir.path().to_str().unwrap();
    let config = Config::from_overrides(&[("log.dirs", log_dirs), ("listeners", listeners)]);
    let broker = runtime.block_on(Broker::start(config.unwrap())).unwrap();
    let address = broker.addresses()[0];
    let topic_id = state::fill(address);
    let schemas: BTreeMap<String, wire::Message> =
        wire::schemas().into_iter().map(|schema| (schema.name.clone(), schema)).collect();
    let (mut requests, mut offenders) = (0, Vec::new());
    for (api, low, high) in state::served(address) {
        let schema = &schemas[&format!("{api}Request")];
        for version in low.max(*api.versions().start())..=high {
            for long in [false, true] {
                let value = |field: &wire::Field, inside: bool| {
                    value(api, field, topic_id.as_bytes(), long && !inside)
                };
                let bodies = wire::with_each_array_repeated(schema, version, TIMES, &value);
                for (array, body) in bodies {
                    let frame = state::frame(api, version, &body);
                    MEMORY.reset_peak_usage();
                    let before = MEMORY.current_usage();
                    let answer = exchange(address, &frame);
                    let peak = MEMORY.peak_usage().saturating_sub(before);
                    requests += 1;
                    if std::env::var_os("VERBOSE").is_some() {
                        eprintln!(
                            "{api} {version} {array} {long}: {} {answer} {peak}",
                            frame.len()
                        );
                    }
                    if peak > 4 * frame.len() + TIMES * EACH + ONE_ANSWER {
                        let sent = frame.len();
                        offenders.push(format!(
                            "{api} {version}, {array}: {sent} bytes took {peak}, answer {answer}"
                        ));
                    }
                }
            }
        }
    }
    runtime.block_on(broker.stop());
    assert!(offenders.is_empty(), "{offenders:#?}");
    assert!(requests > 200, "only {requests} requests");
}
