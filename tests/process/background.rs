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
