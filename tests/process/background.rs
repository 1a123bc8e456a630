//! `ottla --detach` and `ottla stop`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use ottla_system::sys::os::files;
use serde_json::Value;
use tempfile::TempDir;

use crate::tools::{Finished, finish, ottla, until};

fn run(directory: &Path, line: &str) -> Finished {
    finish(ottla(line).current_dir(directory), "")
}

/// Stops the broker of a test that has failed.
struct Cleanup<'d>(&'d Path);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        run(self.0, "stop");
    }
}

/// A folder in which a test starts detached brokers.
pub struct Folder(TempDir);

/// A broker that `--detach` has started or found.
#[derive(Debug, PartialEq, Eq)]
pub struct Detached {
    pub address: String,
    pub process: u64,
}

impl Folder {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    pub fn run(&self, line: &str) -> Finished {
        run(self.0.path(), line)
    }

    #[track_caller]
    pub fn detach(&self, flags: &str) -> Detached {
        Detached::of(ottla(&format!("--detach --json {flags}")).current_dir(&self.0))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        self.run("stop");
    }
}

impl Detached {
    #[track_caller]
    pub fn of(command: &mut Command) -> Self {
        let ready: Value = serde_json::from_str(&finish(command, "").ok()).unwrap();
        let address = ready["bootstrap_servers"].as_str().unwrap().to_owned();
        Self { address, process: ready["nodes"][0]["pid"].as_u64().unwrap() }
    }

    #[track_caller]
    pub fn tool(&self, line: &str, input: &str) -> String {
        finish(&mut ottla(&format!("{line} --bootstrap-server {}", self.address)), input).ok()
    }

    #[cfg(unix)]
    pub fn signal(&self, name: &str) {
        let script = format!("kill -s {name} {}", self.process);
        assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
    }

    pub fn await_end(&self) {
        until(&|| std::net::TcpStream::connect(&self.address).is_err());
    }
}

#[test]
fn a_detached_broker_is_ready_at_once_and_gone_after_a_stop() {
    let folder = Folder::new();
    folder.run("stop").fails(1, "not a broker's data directory");
    folder.detach("--port 0").tool("topics create t", "");

    folder.run("--port 0").fails_on_stdout("The broker failed to start");
    assert!(folder.run("stop").ok().starts_with("Stopped the broker"));
    let log = fs::read_to_string(folder.path("ottla-data/ottla.log")).unwrap();
    assert!(log.contains("is ready") && log.contains("Terminating process"), "{log}");
    assert!(folder.run("stop").ok().starts_with("No broker is running"));
    assert!(folder.run("--detach --port 0").ok().contains("ottla.log"));
}

impl Finished {
    /// A broker logs its errors to standard output.
    #[track_caller]
    pub fn fails_on_stdout(&self, message: &str) {
        assert!(self.code == Some(1) && self.out.contains(message), "{self:?}");
    }
}

#[test]
fn the_same_broker_is_adopted_and_a_different_one_is_named() {
    let folder = Folder::new();
    folder.write("seed/topics.txt", "a\n");
    let flags = "--port 0 --seed seed --sasl-ssl a:b --override ssl.key.password=first";
    let first = folder.detach(flags);
    assert_eq!(folder.detach(flags), first);
    assert!(folder.run(&format!("--detach {flags}")).ok().contains("is already running"));
    let elsewhere = "--detach --json --port 0 --seed . --sasl-ssl a:b --data-dir ../ottla-data \
                     --override ssl.key.password=first --override num.partitions=1";
    assert_eq!(Detached::of(ottla(elsewhere).current_dir(folder.path("seed"))), first);

    for (other, difference) in [
        (format!("{flags} --override num.partitions=3"), ": num.partitions is 1 instead of 3."),
        (format!("{flags} --dev"), ": ottla.dev.enable is false instead of true."),
        (flags.replace("first", "second"), ": ssl.key.password has another value."),
        (flags.replace("--seed seed", ""), ": it has a seed."),
    ] {
        folder.run(&format!("--detach {other}")).fails(1, difference);
    }
    folder.write("seed/topics.txt", "a\nb\n");
    folder.run(&format!("--detach {flags}")).fails(1, "its seed had other contents");
    assert!(first.tool("topics list", "").contains('a'));
}

#[cfg(unix)]
#[test]
fn a_broker_that_was_told_to_end_is_not_adopted() {
    let folder = Folder::new();
    let mut broker = folder.detach("--port 0");
    for signal in ["TERM", "KILL"] {
        broker.signal(signal);
        let next = folder.detach("--port 0");
        assert_ne!(next.process, broker.process);
        broker = next;
    }
}

#[cfg(unix)]
#[test]
fn the_log_of_a_crash_outlives_starts_that_fail() {
    let folder = Folder::new();
    let crashed = folder.detach("--port 0");
    crashed.tool("topics create evidence", "");
    let log = |name: &str| fs::read_to_string(folder.path("ottla-data").join(name)).unwrap();
    until(&|| log("ottla.log").contains("evidence"));
    crashed.signal("KILL");
    for _ in 0..2 {
        folder.run("--detach --port 0 --override node.id=2").fails(1, "stored node id 1");
    }
    assert!(!log("ottla.log").contains("evidence"));
    folder.detach("--port 0");
    assert!(log("ottla.previous.log").contains("Created log for partition evidence"));
}

#[cfg(unix)]
#[test]
fn a_detached_broker_has_a_private_directory_and_none_of_its_callers_descriptors() {
    use std::io::Read as _;
    use std::os::unix::fs::PermissionsExt as _;

    let folder = Folder::new();
    let (mut reader, writer) = std::io::pipe().unwrap();
    let mut command = Command::new("sh");
    let script = "umask 0; \"$0\" --detach --port 0 7>&1 > /dev/null";
    command.args(["-c", script, env!("CARGO_BIN_EXE_ottla")]).current_dir(folder.path(""));
    assert!(command.stdout(writer).status().unwrap().success());
    drop(command);
    let reading = std::thread::spawn(move || reader.read_to_end(&mut Vec::new()));
    until(&|| reading.is_finished());
    assert_eq!(folder.path("ottla-data").metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[cfg(unix)]
#[test]
fn a_broker_whose_binary_has_another_name_is_stopped() {
    let folder = Folder::new();
    // A copy could still be open for writing in a child of another test, and could then not be run.
    let links = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let renamed = links.path().join("kafka-broker");
    fs::hard_link(env!("CARGO_BIN_EXE_ottla"), &renamed).unwrap();
    let mut command = Command::new(renamed);
    Detached::of(command.args(["--detach", "--json", "--port=0"]).current_dir(folder.path("")));
    assert!(folder.run("stop").ok().starts_with("Stopped the broker"));
}

#[test]
fn another_program_with_the_lock_is_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let lock = File::create(directory.path().join(".lock")).unwrap();
    files::try_lock(&lock).unwrap();
    // A signal would end this test's own process.
    run(directory.path(), "stop --data-dir .").fails(1, "not Ottla");
    if cfg!(unix) {
        run(directory.path(), "--detach --port 0 --data-dir .").fails(1, "not Ottla");
    }
}

#[test]
fn the_directory_of_a_cluster_is_named_as_such() {
    let directory = tempfile::tempdir().unwrap();
    let node = directory.path().join("node-1");
    fs::create_dir(&node).unwrap();
    fs::write(node.with_extension("properties"), "").unwrap();
    run(directory.path(), "stop --data-dir .").fails(1, "`ottla cluster`");
}

#[cfg(unix)]
#[test]
fn an_interrupted_wait_says_that_the_broker_goes_on() {
    use rustix::process::{Pid, Signal, kill_process};

    let directory = tempfile::tempdir().unwrap();
    let _cleanup = Cleanup(directory.path());
    // The broker never gets ready, because its controller does not answer.
    let controller = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!(
        "process.roles=broker\nnode.id=1\nlog.dirs=ottla-data\nlisteners=PLAINTEXT://127.0.0.1:0\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=2@{}\n",
        controller.local_addr().unwrap()
    );
    fs::write(directory.path().join("node"), settings).unwrap();
    run(directory.path(), "storage format -t GT-Z8kW7SACifGlBAMiA0w -c node").ok();
    let mut command = ottla("--detach node");
    let waiting =
        command.current_dir(&directory).stderr(std::process::Stdio::piped()).spawn().unwrap();
    let _connection = controller.accept().unwrap();
    kill_process(Pid::from_child(&waiting), Signal::INT).unwrap();
    let output = waiting.wait_with_output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("`ottla stop"), "{text}");
    assert!(run(directory.path(), "stop").ok().starts_with("Stopped the broker"));
}
