//! `ottla --detach` and `ottla stop`.

use std::fs::File;
use std::path::Path;

use ottla_system::sys::os::files;
use serde_json::Value;

use crate::tools::{Finished, finish, ottla};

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

#[test]
fn a_detached_broker_is_ready_at_once_and_gone_after_a_stop() {
    let directory = tempfile::tempdir().unwrap();
    let run = |line: &str| run(directory.path(), line);
    let _cleanup = Cleanup(directory.path());
    run("stop").fails(1, "not a broker's data directory");
    let ready: Value = serde_json::from_str(&run("--detach --port 0 --json").ok()).unwrap();
    let address = ready["bootstrap_servers"].as_str().unwrap();
    run(&format!("topics create t -b {address}")).ok();

    run("--detach --port 0").fails(1, "The broker failed to start");
    assert!(run("stop").ok().starts_with("Stopped the broker"));
    let log = std::fs::read_to_string(directory.path().join("ottla-data/ottla.log")).unwrap();
    assert!(log.contains("is ready") && log.contains("Terminating process"), "{log}");
    assert!(run("stop").ok().starts_with("No broker is running"));
    assert!(run("--detach --port 0").ok().contains("ottla.log"));
}

#[test]
fn another_program_with_the_lock_is_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let lock = File::create(directory.path().join(".lock")).unwrap();
    files::try_lock(&lock).unwrap();
    // A signal would end this test's own process.
    run(directory.path(), "stop --data-dir .").fails(1, "not Ottla");
}

#[test]
fn the_directory_of_a_cluster_is_named_as_such() {
    let directory = tempfile::tempdir().unwrap();
    let node = directory.path().join("node-1");
    std::fs::create_dir(&node).unwrap();
    std::fs::write(node.with_extension("properties"), "").unwrap();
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
    std::fs::write(directory.path().join("node"), settings).unwrap();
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
