//! `ottla export` writes what its options ask for, or leaves the folder as it is.

use std::fs;
use std::path::PathBuf;

use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use tempfile::TempDir;

use crate::Client;
use crate::schemas::{AVRO, Registry, ZOE};
use crate::tools::{Finished, Tools, finish};

/// The folder into which a test exports a broker.
struct Folder<'t>(&'t Tools, TempDir);

impl<'t> Folder<'t> {
    fn new(tools: &'t Tools) -> Self {
        Self(tools, tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.1.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn edit(&self, name: &str, from: &str, to: &str) {
        assert!(self.text(name).contains(from), "{}", self.text(name));
        fs::write(self.path(name), self.text(name).replace(from, to)).unwrap();
    }

    fn export(&self, flags: &str) -> Finished {
        let done = finish(self.0.command(&format!("export {flags}")).arg(self.1.path()), "");
        assert!(!done.err.contains("Warning"), "{done:?}");
        done
    }
}

/// Checks that the export writes nothing, unless `--partial` makes it list the gap.
#[track_caller]
fn has_gap(tools: &Tools, flags: &str, gap: &str) {
    let folder = Folder::new(tools);
    folder.export(flags).fails(1, gap);
    assert_eq!(fs::read_dir(folder.1.path()).unwrap().count(), 0);
    folder.export(&format!("{flags} --partial")).ok();
    assert!(folder.text("incomplete.txt").contains(gap));
}

#[test]
fn since_leaves_out_older_records_that_follow_a_newer_one() {
    let tools = Tools::start(&[]);
    let input = "{\"value\":\"new\"}\n{\"value\":\"old\",\"timestamp\":1600000000000}\n";
    tools.run("produce t --json --allow old-timestamps", input).ok();
    let folder = Folder::new(&tools);
    folder.export("--since 1h").ok();
    let text = folder.text("records/t.jsonl");
    assert!(text.contains("new") && !text.contains("old"), "{text}");
}

#[test]
fn edits_are_undone_only_on_request() {
    const RECORDS: &str = "records/users.jsonl";
    let tools = Tools::start(&[]);
    let folder = Folder::new(&tools);
    tools.run("produce users", "real\n").ok();
    folder.export("--last 5").ok();
    tools.run("produce users", "more\n").ok();
    folder.export("--again").ok();
    folder.edit(RECORDS, "real", "masked");
    for flags in ["--again", "--again --partial", ""] {
        folder.export(flags).fails(1, "undo your edits to records/users.jsonl");
        assert!(folder.text(RECORDS).contains("masked"));
    }
    folder.export("--again --discard-edits").ok();
    assert!(folder.text(RECORDS).contains("real"));

    // Without checksums, any file that the export would change may have been edited.
    let forget_checksums = || folder.edit(".exported", "# checksum", "#");
    forget_checksums();
    folder.export("--again").ok();
    forget_checksums();
    folder.edit(RECORDS, "real", "masked");
    folder.export("--again").fails(1, "cannot tell whether you have edited records/users.jsonl");
    folder.export("--again --discard-edits").ok();

    folder.edit("topics.txt", "They stay.\n", "They stay.\nown:7\n");
    tools.out("topics create own");
    folder.export("--again").fails(1, "the line own:7 of topics.txt");
}

#[test]
fn records_need_their_schemas_and_must_be_decoded_if_that_is_asked_for() {
    let source = Registry::start();
    let other = Registry::start();
    source.run("schemas register p - -t avro", AVRO).ok();
    source.run("produce values --subject p", ZOE).ok();
    let keyed = format!("{}=text\n", ZOE.trim());
    source.run("produce keys --key-subject p -K =", &keyed).ok();
    for topic in ["values", "keys"] {
        let flags = format!("-t {topic} --last 5 --schema-registry");
        Folder::new(&source.tools).export(&format!("{flags} {} --decode", source.url)).ok();
        has_gap(&source.tools, &format!("{flags} {}", other.url), "Cannot read schema 1");
    }

    let tools = &Tools::start(&[]);
    let records = source.out("consume values -e --json");
    tools.run("produce values --json --raw value", &records).ok();
    has_gap(tools, "--last 5", "--no-schemas");
    Folder::new(tools).export("--last 5 --no-schemas").ok();
    tools.run("produce binary --json", r#"{"value": {"base64": "/wA="}}"#).ok();
    has_gap(tools, "-t binary --last 5 --decode", "1 of 1 values stay bytes");
}

/// Commits offset 1 of `input` with the metadata of Kafka Streams.
fn commit_like_kafka_streams(tools: &Tools, group: &str) {
    tools.out(&format!("consume input -n 1 --group {group}"));
    let partition = OffsetCommitRequestPartition {
        committed_offset: 1,
        committed_metadata: Some("AgAAAYvP5WgAAAAAAA==".into()),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "input".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request =
        OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
    let _: OffsetCommitResponse = Client::connect(tools.0.address).call(8, &request);
}

#[test]
fn a_part_of_a_streams_application_is_a_gap() {
    let tools = &Tools::start(&[]);
    for topic in ["input", "shop-sums-changelog", "audit-changelog"] {
        tools.run(&format!("produce {topic}"), "a\nb\n").ok();
    }
    has_gap(tools, "--all-records", "count its input twice: shop-sums-changelog.");
    Folder::new(tools).export("--all-records-of shop-sums-changelog").ok();
    commit_like_kafka_streams(tools, "shop");
    has_gap(tools, "--all-records -g shop -t input", "shop would compute wrong results");
    has_gap(tools, "--all-records -t shop-sums-changelog", "shop would compute wrong results");
    has_gap(tools, "--last 1 -g shop", "application shop are left out");
    for (flags, has_offsets) in [("--all-records -g shop", true), ("--last 1 --groups", false)] {
        let folder = Folder::new(tools);
        folder.export(flags).ok();
        assert_eq!(folder.text("offsets.csv").contains("shop"), has_offsets);
        assert_eq!(folder.path("records/shop-sums-changelog.jsonl").exists(), has_offsets);
    }
}

#[test]
fn no_option_of_an_export_is_ignored() {
    let tools = &Tools::with_topic();
    tools.run("produce other", "a\n").ok();
    tools.out("consume other -e --group readers");
    has_gap(tools, "--include t --include othr", "the topics that match othr");
    has_gap(tools, "-t t -g readers", "the offsets of readers");
    has_gap(tools, "--since 2999-01-01T00:00Z", "in the future");
    Folder::new(tools).export("--exclude Othe").fails(1, "would not leave out other");
    Folder::new(tools).export("--exclude .*-dlq").ok();
    Folder::new(tools).export("--decode").fails(2, "--decode needs records");
    Folder::new(tools).export("-t t --exclude t").fails(2, "--exclude has no effect");
}
