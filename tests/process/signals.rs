//! What signals do, also while the output cannot be written.

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use rustix::process::{Pid, Signal, kill_process};

use super::tools::{Tools, until};
use super::*;

impl Server {
    /// Creates a topic, and returns the error code.
    fn create_topic(&self, name: &str) -> i16 {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let response: CreateTopicsResponse = Client::connect(self.address).call(5, &request);
        response.topics[0].error_code
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    /// Waits for the end of the process; true if it has marked its directory as clean.
    fn ends(mut self) -> (ExitStatus, bool) {
        let begun = Instant::now();
        let status = loop {
            if let Some(status) = self.process.try_wait().unwrap() {
                break status;
            }
            assert!(begun.elapsed() < PATIENCE, "the broker does not end");
            std::thread::sleep(Duration::from_millis(5));
        };
        (status, self.data.path().join(".kafka_cleanshutdown").exists())
    }
}

/// If the log cannot be written, the broker still works and stops cleanly.
fn serves_and_stops(server: Server) {
    for number in 0..3 {
        // Causes a log line.
        assert!(sends_rubbish(server.address));
        assert_eq!(server.create_topic(&format!("topic-{number}")), 0);
    }
    server.signal(Signal::TERM);
    let (status, is_clean) = server.ends();
    assert_eq!((status.code(), is_clean), (Some(0), true));
}

/// True if the broker closes the connection.
fn sends_rubbish(address: SocketAddr) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&[0, 0, 0, 4, 0xff, 0xff, 0xff, 0xff]).unwrap();
    matches!(stream.read(&mut [0; 1]), Ok(0) | Err(_))
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_for_log_output_does_not_affect_the_broker() {
    let full = || std::fs::File::options().write(true).open("/dev/full").unwrap();
    serves_and_stops(Server::start(full(), full()));
}

#[test]
fn a_closed_log_output_does_not_affect_the_broker() {
    let (reader, writer) = std::io::pipe().unwrap();
    let server = Server::start(writer.try_clone().unwrap(), writer);
    drop(reader);
    serves_and_stops(server);
}

#[test]
fn a_blocked_log_output_does_not_affect_the_broker() {
    let (_reader, writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    let filled = loop {
        if let Err(error) = (&writer).write(&[b'.'; 1000]) {
            break error.kind();
        }
    };
    assert_eq!(filled, ErrorKind::WouldBlock);
    writer.set_nonblocking(false).unwrap();
    let writer = OwnedFd::from(writer);
    serves_and_stops(Server::start(writer.try_clone().unwrap(), writer));
}

#[test]
fn sigquit_logs_the_state_and_sighup_stops_cleanly() {
    // If the tests run under `nohup`, the broker would inherit its "ignore"; a handler is not inherited.
    signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::new(AtomicBool::new(false)))
        .unwrap();
    let mut server = Server::start(Stdio::piped(), Stdio::null());
    let lines = BufReader::new(server.process.stdout.take().unwrap()).lines();
    let mut lines = lines.map(Result::unwrap);
    assert!(lines.any(|line| line.contains("Kafka Server started")));
    assert_eq!(server.create_topic("topic"), 0);
    server.signal(Signal::QUIT);
    let state = lines.find(|line| line.contains("state RUNNING")).unwrap();
    assert!(state.contains("1 partitions online, 0 partitions offline"), "{state}");
    server.signal(Signal::HUP);
    let (status, is_clean) = server.ends();
    assert_eq!((status.code(), is_clean), (Some(0), true));
    let last = lines.last().unwrap();
    assert!(last.contains("shut down completed"), "{last}");
}

#[test]
fn a_signal_ends_consume_while_its_pipe_is_full() {
    let tools = Tools::start(&[]);
    // One write, which no pipe has room for.
    tools.run("produce t", &"x".repeat(1_000_000)).ok();
    let mut consumer = tools.command("consume t -g g").stdout(Stdio::piped()).spawn().unwrap();
    consumer.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    kill_process(Pid::from_child(&consumer), Signal::TERM).unwrap();
    let consumer = Mutex::new(consumer);
    until(&|| consumer.lock().unwrap().try_wait().unwrap().is_some());
    assert_eq!(consumer.lock().unwrap().wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    let offset = &tools.json("groups describe g")[0]["offsets"][0]["offset"];
    assert_ne!(*offset, 1, "what was not printed is not committed");
}
