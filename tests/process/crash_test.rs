//! What `ottla crash-test` refuses, and what it leaves behind. The check `crash-test` has the verdicts.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;

use rustix::process::{Pid, Signal, kill_process};

use super::tools::{finish, ottla, until};
use super::*;

/// Returns a directory with `orders.jsonl`, and a crash test that runs there and keeps its data there.
fn crash_test(records: usize, options: &str, script: &str) -> (TempDir, Command) {
    let directory = tempfile::tempdir().unwrap();
    let lines =
        (0..records).map(|id| format!("{{\"key\":\"c{id}\",\"value\":{{\"order\":{id}}}}}\n"));
    fs::write(directory.path().join("orders.jsonl"), String::from_iter(lines)).unwrap();
    let mut command = ottla(&format!("crash-test --port 0 --input orders=orders.jsonl {options}"));
    command
        .args(["--", "sh", "-c", script])
        .current_dir(&directory)
        .env("TMPDIR", directory.path());
    (directory, command)
}

fn kept_runs(directory: &TempDir) -> usize {
    let names = fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name());
    names.filter(|it| it.to_string_lossy().starts_with("ottla-crash-test-")).count()
}

#[test]
fn a_usage_error_starts_no_service_and_keeps_nothing() {
    for (records, options, message) in [
        (0, "", "orders.jsonl has no records"),
        (3, "", "the input is too small"),
        (36, "--input other=missing.jsonl", "missing.jsonl"),
        (36, "--input a/b=orders.jsonl", "cannot be created"),
        (36, "--only write-refuse", "write-refused"),
        (36, "--only database-away", "needs --database-down"),
        (36, "--only zombie --instances 1", "needs two instances"),
        (36, "--only write-overtaken", "needs --ordered"),
        (36, "--instances 2 --kill true", "cannot tell two instances apart"),
        (36, "--port-env PORT=80", "only the name"),
        (36, "--send true", "expected {id}"),
        (36, "--send {id}", "cannot be used with"),
        (36, "--only call-fails", "needs --via or --stub"),
        (36, "--via NO_SUCH_VARIABLE", "pass --via NO_SUCH_VARIABLE=VALUE"),
        (
            36,
            "--via DB=postgres://app:se/cret@db/shop",
            "error: --via DB: expected a port after the host",
        ),
        (36, "--stub API --stub API", "API twice"),
        (36, "--seed missing", "missing"),
        (36, "--override log.dirs=data", "log.dirs"),
    ] {
        let (directory, mut command) = crash_test(records, options, "touch started");
        finish(&mut command, "").fails(2, message);
        assert!(!directory.path().join("started").exists());
        assert_eq!(kept_runs(&directory), 0, "{options}");
    }
    finish(&mut ottla("crash-test --input a=b -- docker compose up"), "").fails(2, "--kill");
}

#[test]
fn a_service_that_does_nothing_does_not_pass() {
    for (options, script, reason) in [
        ("", "echo farewell", "never connected"),
        ("", "echo farewell; exit 7", "exited without a fault (exit status: 7)"),
        ("--start-timeout 2s", "echo farewell; sleep 600", "raise --start-timeout"),
        ("--before-each false", "echo farewell", "--before-each has failed"),
    ] {
        let (directory, mut command) = crash_test(36, &format!("--json {options}"), script);
        let done = finish(&mut command, "");
        let report: serde_json::Value = serde_json::from_str(&done.out).unwrap();
        assert_eq!((done.code, report["verdict"].as_str()), (Some(3), Some("cannot-judge")));
        assert!(report["reason"].as_str().unwrap().contains(reason), "{report}");
        assert_eq!(report["last_lines"][0] == "farewell", !options.ends_with("false"), "{report}");
        assert_eq!(kept_runs(&directory), 1);
    }
}

#[test]
fn the_password_of_a_proxy_is_in_no_output_and_no_log() {
    let via = "--via DB=postgres://app:s3%40cret@127.0.0.1:1/shop";
    let (directory, mut command) = crash_test(36, via, "echo Refused s3@cret; exit 7");
    let done = finish(&mut command, "");
    let mut entries = fs::read_dir(&directory).unwrap().map(|it| it.unwrap().path());
    let log = entries.find(|it| it.is_dir()).unwrap().join("first-run-without-faults/service.log");
    for text in [done.out, fs::read_to_string(log).unwrap()] {
        assert!(text.contains("Refused [hidden]") && !text.contains("cret"), "{text}");
    }
}

#[test]
fn a_producer_that_serves_no_request_does_not_pass() {
    for (send, reason) in [
        ("no-such-program {id}", "--send has failed (exit status: 127)"),
        ("false {id}", "No request has succeeded within 1 s"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let mut command = ottla("crash-test --port 0 --start-timeout 1s --send");
        command.args([send, "--", "sleep", "600"]).env("TMPDIR", directory.path());
        let done = finish(&mut command, "");
        assert!(done.code == Some(3) && done.out.contains(reason), "{}", done.out);
    }
}

#[test]
fn an_interruption_leaves_no_process_and_no_data() {
    // The inner process ignores the signals that a terminal or a supervisor would send first.
    let script = "(trap '' INT TERM; echo $KAFKA_BOOTSTRAP_SERVERS > address; exec sleep 600) 3> alive & wait";
    let (directory, mut command) = crash_test(36, "", script);
    let alive = directory.path().join("alive");
    assert!(Command::new("mkfifo").arg(&alive).status().unwrap().success());
    let mut test = command.stderr(Stdio::null()).spawn().unwrap();
    let mut alive = fs::File::open(alive).unwrap();
    until(&|| {
        fs::read_to_string(directory.path().join("address")).is_ok_and(|it| it.ends_with('\n'))
    });
    kill_process(Pid::from_child(&test), Signal::TERM).unwrap();
    assert_eq!(test.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    assert_eq!(alive.read(&mut [0]).unwrap(), 0);
    assert_eq!(kept_runs(&directory), 0);
}

#[test]
#[cfg(target_os = "linux")]
fn a_killed_test_leaves_no_process_of_the_service_but_those_of_the_user() {
    // The inner process has a session and an environment of its own, and its parent has ended.
    let script = "(env -i setsid sleep 600 3> alive &); sleep 600";
    let (directory, mut command) = crash_test(36, "--before-each ./database", script);
    let path = |name: &str| directory.path().join(name);
    let database = "printf '#!/bin/sh\\ncat < requests > answers &' > database; chmod +x database; mkfifo alive requests answers";
    assert!(
        Command::new("sh")
            .args(["-c", database])
            .current_dir(&directory)
            .status()
            .unwrap()
            .success()
    );
    // The portable form cannot find a process that has left its group.
    let mut test = command.env_remove("OTTLA_PORTABLE").stderr(Stdio::null()).spawn().unwrap();
    let mut alive = fs::File::open(path("alive")).unwrap();
    test.kill().unwrap();
    test.wait().unwrap();
    assert_eq!(alive.read(&mut [0]).unwrap(), 0);
    fs::write(path("requests"), "still there").unwrap();
    assert_eq!(fs::read_to_string(path("answers")).unwrap(), "still there");
}
