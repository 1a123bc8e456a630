//! The program in a process of its own: output, signals, variables.

#![expect(clippy::disallowed_methods, reason = "tests of a real process")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ottla_network::test_client as client;
use tempfile::TempDir;

#[cfg(unix)]
mod apply;
mod background;
mod client_settings;
#[cfg(unix)]
mod cluster;
mod console_schemas;
mod consume;
mod copy;
#[cfg(unix)]
mod crash_test;
mod data_directory;
#[cfg(unix)]
mod defaults;
mod deleting;
mod every_command;
mod export;
mod filters;
mod input;
mod lost_transactions;
mod matches;
mod named_clusters;
#[cfg(unix)]
mod ownership;
mod produce_keys;
mod produce_refusals;
mod produce_schemas;
mod records;
mod registry;
#[cfg(unix)]
mod run_seed;
mod schema_projects;
mod schemas;
mod scripting;
#[cfg(unix)]
mod signals;
mod single_node;
mod status;
#[cfg(unix)]
mod stored_choices;
mod streams_reset;
mod target;
mod test_broker;
mod tools;
mod topic_plans;
mod zookeeper;

use client::Client;

/// Maximum time to start, to respond, and to end.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns an address that refuses connections, and the sockets that keep other tests from taking it.
///
/// The port must come from `bind`. Linux shares the local port of an outgoing connection with
/// others, so a client that retries that port would sooner or later connect to itself.
fn closed_port() -> (SocketAddr, [TcpStream; 2]) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (address, [TcpStream::connect(address).unwrap(), listener.accept().unwrap().0])
}

/// Returns an address for a process that has yet to start.
///
/// A port that is only free can go to another test before the process binds it. But a closed connection
/// lingers on this one for a minute, and Linux then gives it only to a listener that names it.
fn reserved_address() -> SocketAddr {
    let (address, [mut client, mut accepted]) = closed_port();
    // The side that closes first lingers. On other systems it could be in the way.
    if !ottla_system::sys::os::BINDS_BESIDE_RESERVATION {
        std::mem::swap(&mut client, &mut accepted);
    }
    drop(accepted);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    address
}

/// A broker in a process of its own; killed when it is dropped.
struct Server {
    process: Child,
    address: SocketAddr,
    data: TempDir,
}

impl Server {
    fn start(output: impl Into<Stdio>, errors: impl Into<Stdio>) -> Self {
        Self::with_settings(&[], output.into(), errors.into())
    }

    fn with_settings(settings: &[&str], output: Stdio, errors: Stdio) -> Self {
        let data = tempfile::tempdir().unwrap();
        let address = reserved_address();
        let mut command = Self::command(address, data.path(), settings);
        let process = command.stdout(output).stderr(errors).spawn().unwrap();
        let mut server = Self { process, address, data };
        server.await_listener();
        server
    }

    fn command(address: SocketAddr, data: &std::path::Path, settings: &[&str]) -> Command {
        let listeners = format!("listeners=PLAINTEXT://{address},CONTROLLER://127.0.0.1:0");
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
        command
            .args(["--override", &listeners, "--override"])
            .arg(format!("log.dirs={}", data.display()))
            .args(settings.iter().flat_map(|setting| ["--override", setting]));
        command
    }

    fn await_listener(&mut self) {
        let begun = Instant::now();
        while TcpStream::connect(self.address).is_err() {
            assert_eq!(self.process.try_wait().unwrap(), None, "the broker has ended");
            assert!(begun.elapsed() < PATIENCE);
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Runs one of Kafka's tools; returns its output.
    fn tool(&self, name: &str, arguments: &str) -> String {
        let done = Command::new(env!("CARGO_BIN_EXE_ottla"))
            .args([name, "--bootstrap-server", &self.address.to_string()])
            .args(arguments.split_whitespace())
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{name} {arguments}: {errors}");
        String::from_utf8(done.stdout).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn commands_succeed_when_their_output_is_closed() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let output = command.args(["config", "--print"]).stdout(writer).output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
}

#[test]
fn tools_produce_each_record_once() {
    let server = Server::start(Stdio::null(), Stdio::null());
    server.tool("topics", "--create --topic numbers --partitions 3");
    // Small batches of many keys: several requests wait for each partition.
    let produced = server.tool(
        "producer-perf-test",
        "--topic numbers --num-records 5000 --payload-monotonic --throughput -1 --record-key-range 50 \
         --key-distribution range --command-property compression.type=lz4 batch.size=200",
    );
    // On a slow machine, lines of progress come before the summary.
    assert!(produced.lines().last().unwrap().starts_with("5000 records sent, "), "{produced}");
    let read = "--topic numbers --from-beginning --isolation-level read_committed --max-messages";
    let first = "--topic numbers --partition 0 --offset earliest --max-messages 1";
    assert_eq!(server.tool("console-consumer", first).lines().count(), 1);
    let mut numbers: Vec<u32> = server
        .tool("console-consumer", &format!("{read} 5000"))
        .lines()
        .map(|line| line.parse().unwrap())
        .collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..5000));

    let produced = server.tool(
        "producer-perf-test",
        "--topic numbers --num-records 300 --record-size 10 --throughput 5000 --transactional-id t \
         --transaction-duration-ms 10",
    );
    assert!(produced.lines().last().unwrap().starts_with("300 records sent, "), "{produced}");
    assert_eq!(server.tool("console-consumer", &format!("{read} 5300")).lines().count(), 5300);
    let consumed =
        server.tool("consumer-perf-test", "--topic numbers --num-records 5300 --hide-header");
    assert_eq!(consumed.split(", ").nth(4), Some("5300"), "{consumed}");
}
