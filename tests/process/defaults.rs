//! What a broker keeps over restarts: old records, an edited setting, and the meaning of schema ids.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::tools::{finish, ottla};

/// A data directory and a seed folder.
pub struct Project(pub TempDir);

impl Project {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn write(&self, path: &str, text: impl AsRef<[u8]>) {
        let path = self.0.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    /// Starts a broker with these flags for one shell script. Returns the output, and then the errors.
    pub fn run(&self, flags: &str, script: &str) -> (String, String) {
        let program = Path::new(env!("CARGO_BIN_EXE_ottla"));
        let done = Command::new(program)
            .args(["run", "--port=0"])
            .args(flags.split_whitespace())
            .args(["--", "sh", "-ec", script])
            .env("o", program)
            .current_dir(self.0.path())
            .output()
            .unwrap();
        let [out, errors] = [done.stdout, done.stderr].map(|it| String::from_utf8(it).unwrap());
        assert!(done.status.success(), "{script}: {out}{errors}");
        (out, errors)
    }
}

#[test]
fn old_records_stay_unless_the_broker_is_temporary_or_a_retention_is_set() {
    let script = r#"echo '{"value": "old", "timestamp": "2020-01-01T00:00:00Z"}' | $o produce t --json --allow old-timestamps
                    $o faults run-retention >&2
                    $o consume t -e
                    $o configs --describe --topic t --all | grep -o ' retention.ms=[-0-9]*'"#;
    for (flags, expected) in [
        ("--data-dir=data", "old\n retention.ms=-1\n"),
        ("--data-dir=data --override=log.retention.hours=1", " retention.ms=3600000\n"),
        ("", " retention.ms=604800000\n"),
    ] {
        let flags = format!("{flags} --override=ottla.create.topics=t");
        assert_eq!(Project::new().run(&flags, script).0, expected, "{flags}");
    }
}

#[test]
fn nothing_expires_in_a_cluster_unless_it_is_temporary() {
    let project = Project::new();
    for (flag, hours, minutes) in [("--data-dir=data", -1, i32::MAX), ("--temporary", 168, 10_080)]
    {
        let mut cluster =
            ottla(&format!("cluster --nodes=1 --port=0 --json --stop-with-stdin {flag}"));
        cluster.current_dir(project.0.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut cluster = cluster.spawn().unwrap();
        let line = BufReader::new(cluster.stdout.as_mut().unwrap()).lines().next().unwrap();
        let ready: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let servers = ready["bootstrap_servers"].as_str().unwrap();
        let describe = format!("configs --describe --broker 1 --all --bootstrap-server {servers}");
        let settings = finish(&mut ottla(&describe), "").ok();
        cluster.wait().unwrap();
        assert!(settings.contains(&format!(" log.retention.hours={hours} ")), "{flag}");
        assert!(settings.contains(&format!(" offsets.retention.minutes={minutes} ")), "{flag}");
    }
}

#[test]
fn a_seeded_topic_reports_that_it_keeps_its_records_and_is_exported_as_it_was_declared() {
    let project = Project::new();
    project.write("seed/topics.txt", "t:1 retention.ms=60000\n");
    project.write("seed/records/t.jsonl", r#"{"value": "a"}"#);
    let script = "$o configs --describe --topic t | grep -o ' retention.ms=[-0-9]*'
                  $o export copy >&2
                  grep ^t: copy/topics.txt";
    assert_eq!(project.run("--seed=seed", script).0, " retention.ms=-1\nt:1 retention.ms=60000\n");
}

#[test]
fn an_edited_minimum_applies_until_a_user_stores_one() {
    let project = Project::new();
    let start = |minimum: u8, command: &str| {
        let flags = format!("--data-dir=data --override=min.insync.replicas={minimum}");
        let show = "$o configs --describe --broker-defaults | grep -o ' min.insync.replicas=.'";
        let (out, errors) = project.run(&flags, &format!("{show}\n{command}"));
        (out.lines().next().unwrap().trim().to_owned(), errors)
    };
    let store = "$o configs --alter --broker-defaults --add-config min.insync.replicas=1";
    for (minimum, command) in [(1, "echo a | $o produce t"), (2, "$o consume t -e"), (1, store)] {
        let (stored, errors) = start(minimum, command);
        assert_eq!(stored, format!("min.insync.replicas={minimum}"));
        assert!(!errors.contains("has no effect"), "{errors}");
    }
    assert_eq!(start(2, "").0, "min.insync.replicas=1");
}

#[test]
fn a_reload_gives_no_schema_an_id_that_was_used_unless_the_seed_pins_it() {
    let project = Project::new();
    let flags = "--data-dir=data --seed=seed --reseed";
    // Prints the schema id of the seeded record, and the record.
    let read = r"$o consume a -e -f %s | od -An -j4 -N1 -tu1 | tr -d ' '; $o consume a -e --decode";
    project.write("seed/topics.txt", "a:1\n");
    project.write("seed/schemas/a-value.avsc", r#""int""#);
    project.write("seed/records/a.jsonl", r#"{"value": 7}"#);
    project.write("added.avsc", r#""string""#);
    let register = "$o schemas register added-value added.avsc >&2";
    assert_eq!(project.run(flags, &format!("{read}; {register}")).0, "1\n7\n");

    // The id 2 was only in the deleted registry. Resets and restarts keep the new id.
    project.write("seed/schemas/a-value.avsc", r#""long""#);
    let with_reset =
        format!("{read}; echo 8 | $o produce a --raw value; $o faults reset >&2; {read}");
    assert_eq!(project.run(flags, &with_reset).0, "3\n7\n3\n7\n");
    let (out, errors) = project.run(flags, read);
    assert!(out == "3\n7\n" && !errors.contains("seed"), "{out}{errors}");

    // A record pins the id that it names. That frees no other id.
    project.write("seed/records/a.jsonl", r#"{"value": 7, "value_schema": {"id": 1}}"#);
    assert_eq!(project.run(flags, read).0, "1\n7\n");
    project.write("seed/records/a.jsonl", r#"{"value": 7}"#);
    let line = r#"{"subject": "a-value", "version": 1, "id": 2, "file": "schemas/a-value.avsc"}"#;
    project.write("seed/subjects.jsonl", line);
    assert_eq!(project.run(flags, &format!("{read}; {register}")).0, "2\n7\n");
    project.write("seed/subjects.jsonl", "");
    assert_eq!(project.run(flags, read).0, "5\n7\n");
}
