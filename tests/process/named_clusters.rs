//! Named clusters, and client settings that forbid changes.

use std::process::Command;

use tempfile::TempDir;

use crate::schemas::{AVRO, Registry, ZOE};
use crate::tools::{Finished, Tools, finish, ottla};

/// A configuration directory with named clusters.
pub struct Clusters(TempDir);

impl Clusters {
    pub fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(home.path().join("ottla/clusters")).unwrap();
        Self(home)
    }

    /// Writes the file of a cluster, with more settings after its address.
    pub fn add(&self, name: &str, tools: &Tools, settings: &str) -> std::path::PathBuf {
        let path = self.0.path().join(format!("ottla/clusters/{name}.properties"));
        std::fs::write(&path, format!("bootstrap.servers={}\n{settings}", tools.0.address))
            .unwrap();
        path
    }

    pub fn run(&self, mut command: Command, input: &str) -> Finished {
        finish(command.env("XDG_CONFIG_HOME", self.0.path()), input)
    }
}

#[test]
fn a_named_cluster_beats_all_variables() {
    let ([staging, local], clusters) = ([Registry::start(), Registry::start()], Clusters::new());
    clusters.add("staging", &staging.tools, "");
    let run = |line: &str, input: &str| {
        let mut command = local.tools.command(&format!("{line} --cluster staging"));
        command.env("OTTLA_SCHEMA_REGISTRY", &local.url).env("OTTLA_COMMAND_CONFIG", "missing");
        clusters.run(command, input)
    };
    run("topics create t", "").ok();
    run("schemas register t-value - -t avro", AVRO).ok();
    run("produce t -s t-value", ZOE).ok();
    assert_eq!(run("consume t -e -d", "").ok(), ZOE);
    assert_eq!(staging.out("consume t -e -d"), ZOE);
    assert_eq!(local.out("schemas list --json").trim(), "[]");
    assert!(!local.out("topics list").lines().any(|it| it == "t"));
    run("topics list -b localhost:1", "").fails(2, "come only from its file");
    clusters.run(ottla("topics list --cluster stagign"), "").fails(1, "stagign.properties");
}

#[test]
fn read_only_settings_allow_every_read_and_no_change() {
    let (registry, clusters) = (Registry::start(), Clusters::new());
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    registry.run("produce t -s t-value", ZOE).ok();
    registry.out("consume t -e -g billing");
    registry.run("produce plain", "a\n").ok();
    let file = clusters.add("prod", &registry.tools, "ottla.read.only=true\n");
    let state = || {
        let lines = ["topics describe", "consume --include [tp].* -e --sort time --json"];
        let more = ["schemas list", "consumer-groups --describe --all-groups"];
        Vec::from_iter(lines.iter().chain(&more).map(|line| registry.out(line)))
    };
    let before = state();
    let own = |line: &str, input| clusters.run(ottla(&format!("{line} --cluster prod")), input);
    let kafka = |line: &str| finish(ottla(line).env("OTTLA_COMMAND_CONFIG", &file), "a\n");
    assert_eq!(own("consume t -e -d", "").ok(), ZOE);
    for line in ["topics describe t", "groups describe billing", "status", "schemas list"] {
        own(line, "").ok();
    }
    own("schemas check t-value - -t avro", AVRO).ok();
    for (line, input) in [
        ("produce plain", "a\n"),
        ("produce plain -X enable.idempotence=false", "a\n"),
        ("produce plain -X ottla.read.only=false", "a\n"),
        ("produce new", "a\n"),
        ("consume t -e -g other", ""),
        ("topics create new", ""),
        ("topics delete t", ""),
        ("topics empty t", ""),
        ("topics alter t --config retention.ms=1", ""),
        ("groups delete billing", ""),
        ("groups reset-offsets billing --topic t --to-earliest --execute", ""),
        ("schemas register new-value - -t avro", AVRO),
        ("schemas delete t-value", ""),
    ] {
        let done = own(line, input);
        assert!(done.code == Some(1) && done.err.contains("ottla.read.only"), "{line}: {done:?}");
    }
    for line in ["console-producer --topic new", "console-consumer --topic new --group other"] {
        let done = kafka(line);
        assert!(done.code == Some(1) && done.err.contains("ottla.read.only"), "{line}: {done:?}");
    }
    assert_eq!(state(), before);
}

#[test]
fn a_misspelled_protection_is_an_error() {
    let (tools, clusters) = (Tools::start(&[]), Clusters::new());
    for (setting, message) in [
        ("ottla.readonly=true", "ottla.read.only"),
        ("OTTLA_READ_ONLY=true", "ottla.read.only"),
        ("ottla.protected=true", "no client setting ottla.protected"),
        ("ottla.read.only=yes", "true, false"),
        ("ottla.read.only=true # careful", "true, false"),
    ] {
        let file = clusters.add("prod", &tools, setting);
        let mut kafka = ottla(&format!("topics --create --topic t -b {}", tools.0.address));
        kafka.arg("--command-config").arg(file);
        for command in [ottla("topics create t --cluster prod"), kafka] {
            let done = clusters.run(command, "");
            let text = format!("{}{}", done.out, done.err);
            assert!(done.code != Some(0) && text.contains(message), "{setting}: {done:?}");
        }
    }
    assert_eq!(tools.out("topics list").trim(), "");
}
