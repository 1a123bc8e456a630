//! `ottla produce` and `ottla consume`, `--json`, and the variables of the tools.

use std::io::{BufRead as _, BufReader, Seek as _, Write as _};
#[cfg(unix)]
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use serde_json::{Value, json};

use crate::{Client, PATIENCE, Server};

const SETTINGS: [&str; 6] = [
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "log.cleaner.backoff.ms=50",
];

#[derive(Debug)]
pub struct Finished {
    pub code: Option<i32>,
    pub out: String,
    /// Without the line that names the cluster.
    pub err: String,
    pub cluster: Option<String>,
}

impl Finished {
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    #[track_caller]
    pub fn fails(&self, code: i32, message: &str) {
        assert!(
            self.code == Some(code) && self.err.contains(message) && self.out.is_empty(),
            "{self:?}"
        );
    }
}

pub fn ottla(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(line.split_whitespace());
    command.env_remove("OTTLA_BOOTSTRAP_SERVER").env_remove("OTTLA_COMMAND_CONFIG");
    command
}

pub fn finish(command: &mut Command, input: &str) -> Finished {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input.as_bytes()).unwrap();
    file.rewind().unwrap();
    let done = command.stdin(file).output().unwrap();
    let [out, err] = [done.stdout, done.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    let line = err.lines().find(|line| line.starts_with("Writing to "));
    let cluster =
        line.and_then(|it| it.strip_suffix('.')?.split_once(" at ")).map(|it| it.1.into());
    let err = line.map_or_else(|| err.clone(), |line| err.replace(&format!("{line}\n"), ""));
    Finished { code: done.status.code(), out, err, cluster }
}

#[track_caller]
pub fn until(is_done: &dyn Fn() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The tools, with a broker that the variable names.
pub struct Tools(pub Server);

impl Tools {
    pub fn start(settings: &[&str]) -> Self {
        Self(Server::with_settings(&[&SETTINGS, settings].concat(), Stdio::null(), Stdio::null()))
    }

    /// With the topic `t` of three partitions.
    pub fn with_topic() -> Self {
        let tools = Self::start(&[]);
        tools.out("topics --create --topic t --partitions 3");
        tools
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = ottla(line);
        command.env("OTTLA_BOOTSTRAP_SERVER", self.0.address.to_string());
        command
    }

    pub fn run(&self, line: &str, input: &str) -> Finished {
        finish(&mut self.command(line), input)
    }

    #[track_caller]
    pub fn out(&self, line: &str) -> String {
        self.run(line, "").ok()
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(&format!("{line} --json"))).unwrap()
    }
}

#[test]
fn json_lines_make_an_exact_round_trip() {
    let tools = Tools::with_topic();
    let records = [
        r#"1700000000000,"key":null,"value":"","headers":[]"#,
        r#"0,"key":"","value":null,"headers":[{"key":"a","value":""},{"key":"a","value":null}]"#,
        r#"-1,"key":{"base64":"/wA="},"value":"ä\r\n\u001b\u009b","headers":[]"#,
        r#"5,"key":"null","value":{"base64":"gA=="},"headers":[{"key":"","value":{"base64":"/w=="}}]"#,
    ];
    let line = |(offset, rest)| {
        format!(r#"{{"topic":"t","partition":2,"offset":{offset},"timestamp":{rest}}}"#) + "\n"
    };
    let lines: String = records.into_iter().enumerate().map(line).collect();
    tools
        .run(
            "produce t --json -z zstd --allow old-timestamps,split-keys",
            &format!("\u{feff}{lines}\r\n"),
        )
        .ok();
    assert_eq!(tools.out("consume t -e --json"), lines);
    tools.out("topics create one --config retention.ms=-1");
    tools.run("produce one --json", &lines).ok();
    assert_eq!(tools.out("consume one -e --json").lines().count(), 4);
}

#[test]
fn text_has_keys_headers_and_partitions() {
    let tools = Tools::with_topic();
    tools.run(r"produce t -p 0 -K \t", "a\tb\tc\r\n\t\x1b").ok();
    tools.run("produce t -p 1 -k k -H h=1=2 -H h=", "v\n").ok();
    assert_eq!(tools.out("consume t -e -p 0,2 -K :"), "a:b\tc\n:\x1b\n");
    let line = tools.out("consume t -n 1 -p 1 -v");
    assert!(line.starts_with("partition=1 offset=0 time=2"), "{line}");
    assert!(line.ends_with("Z key=k header.h=1=2 header.h= value=v\n"), "{line}");
}

#[test]
fn reading_begins_at_an_offset_a_time_or_the_last_records() {
    let tools = Tools::with_topic();
    assert_eq!(tools.out("consume t -e"), "");
    let old = |value, time: i64| json!({"value": value, "timestamp": time}).to_string() + "\n";
    let lines = old("a", 1_600_000_000_000) + &old("b", 1_700_000_000_000) + r#"{"value":"c"}"#;
    tools.run("produce t -p 1 --json --allow old-timestamps", &lines).ok();
    for (flags, values) in [
        ("-o 1", "bc"),
        ("--since 1h", "c"),
        ("--since 2021-01-01T00:00Z", "bc"),
        ("--since 2021-01-01", "bc"),
        ("--since 2999-01-01T00:00Z", ""),
        ("--last 2 -n 1", "b"),
        ("--last 9", "abc"),
    ] {
        assert_eq!(
            tools.out(&format!("consume t -e {flags}")).replace('\n', ""),
            values,
            "{flags}"
        );
    }
    tools.run("consume t -o 4", "").fails(1, "after the end, which is 3");
    let deletion = r#"{"partitions": [{"topic": "t", "partition": 1, "offset": 2}]}"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, deletion).unwrap();
    let path = if cfg!(unix) { "/dev/stdin".as_ref() } else { file.path() };
    finish(tools.command("delete-records --offset-json-file").arg(path), deletion).ok();
    assert_eq!(tools.out("consume t -e -o 0"), "c\n");
    assert_eq!(tools.json("copy t u -o 0")["records"], 1);
    for (range, first) in [("-o 0 --until-offset 3", 0), ("-e -o 1", 1)] {
        let rest = tools.run(&format!("consume t {range}"), "");
        assert_eq!((rest.code, &*rest.out), (Some(1), "c\n"));
        let error = format!("Error: t-1 no longer has offsets {first} to 1.");
        assert!(rest.err.starts_with(&error), "{rest:?}");
    }
}

#[test]
fn markers_and_aborted_transactions_are_not_records() {
    let tools = Tools::start(&[]);
    tools.run("produce t", "a\nb\n").ok();
    let load = "producer-perf-test --topic t --payload-monotonic --transactional-id x --throughput 20 \
                --transaction-duration-ms 600000 --num-records";
    let mut open = tools.command(&format!("{load} 2000")).stdout(Stdio::null()).spawn().unwrap();
    until(&|| tools.out("consume t -e -X isolation.level=read_uncommitted").lines().count() > 4);
    open.kill().unwrap();
    open.wait().unwrap();
    // The next producer with that id aborts the transaction.
    tools.out(&format!("{load} 1"));
    until(&|| tools.out("consume t -e") == "a\nb\n0\n");
    assert_eq!(tools.out("consume t -e --last 2"), "b\n0\n");
}

#[test]
fn compacted_offsets_are_not_records() {
    let tools = Tools::start(&[]);
    tools.out(
        "topics --create --topic t --config cleanup.policy=compact --config segment.ms=1 \
         --config max.compaction.lag.ms=1 --config min.cleanable.dirty.ratio=0",
    );
    tools.run("produce t -K :", "a:1\nb:2\nc:3\nc:4\nc:5\n\n").ok();
    tools.run("produce t -K :", "d:6\n").ok();
    until(&|| tools.out("consume t -e") == "1\n2\n5\n6\n");
    assert_eq!(tools.out("consume t -e --last 3"), "2\n5\n6\n");
}

#[test]
fn the_end_is_where_it_was_at_the_start() {
    let tools = Tools::with_topic();
    // More than a pipe holds, so that the consumer waits for this test.
    tools.run("produce t -p 0", &format!("{:1000}\n", "x").repeat(2000)).ok();
    let mut command = tools.command("consume t -e -g g -X max.partition.fetch.bytes=100000");
    let mut consumer = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    tools.run("produce t -p 0", "late\n").ok();
    tools.run("produce t -p 1", "late\n").ok();
    assert_eq!(lines.count(), 1999);
    assert!(consumer.wait().unwrap().success());
    assert_eq!(tools.out("consume t -e -g g"), "late\nlate\n");
}

#[test]
fn a_group_commits_only_what_was_printed() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 1", "a\nb\nc\n").ok();
    for protocol in ["classic", "consumer"] {
        let consume = format!("consume t -e -g {protocol} -X group.protocol={protocol}");
        assert_eq!(tools.out(&format!("{consume} -n 1")), "a\n");
        let (_, closed) = std::io::pipe().unwrap();
        finish(tools.command(&consume).stdout(closed), "").ok();
        assert_eq!(tools.out(&consume), "b\nc\n");
        assert_eq!(tools.out(&consume), "");
    }
}

#[test]
fn errors_name_their_cause() {
    let tools = Tools::start(&["auto.create.topics.enable=false"]);
    tools.out("topics --create --topic t --config max.message.bytes=200");
    tools.run("produce t -K :", "k:a\nb\nk:c\n").fails(1, "Line 2: the key separator");
    tools.run("produce t --json", "{\"value\":\"d\"}\n\n{}\n").fails(1, "Line 3: missing field");
    tools.run("produce t", &format!("e\n{:300}\nf\n", "x")).fails(1, "Line 2");
    assert_eq!(tools.out("consume t -e"), "");
    let seconds = tools.run("produce t --json", r#"{"value": "", "timestamp": 1700000000}"#);
    seconds.fails(1, "Line 1: the timestamp is in 1970");
    tools.run(r#"produce t -X acks="all""#, "").fails(1, r#"Invalid value "all""#);
    for tool in ["produce", "consume"] {
        tools.run(&format!("{tool} other"), "a").fails(1, "Topic 'other' does not exist");
        tools.run(&format!("{tool} t -p 1"), "a").fails(2, "no partition 1");
    }
    tools.run("consume t -g g --last 1", "").fails(2, "--reset-offsets");
    let mut command = tools.command("consume t");
    drop(tools);
    finish(&mut command, "").fails(1, "Start a broker");
}

#[test]
fn topics_are_printed_as_json() {
    let tools = Tools::with_topic();
    tools.out("topics --create --topic u --config retention.ms=5");
    assert_eq!(tools.json("topics --list")[0]["partition_count"], 3);
    let topic = &tools.json("topics --desc --topic u")[0];
    assert_eq!(topic["configs"]["retention.ms"], "5");
    assert_eq!(topic["partitions"][0]["isr"], json!([topic["partitions"][0]["leader"]]));
    assert_eq!(tools.json("topics --describe --under-replicated-partitions"), json!([]));
    tools.run("topics --describe --topic other --json", "").fails(1, "does not exist");
    tools.run("topics --delete --topic t --json", "").fails(1, "--json can only");
}

#[test]
fn topics_alter_changes_and_removes_settings() {
    let tools = Tools::with_topic();
    let described = || tools.json("topics describe t")[0].clone();
    assert_eq!(tools.out("topics alter t -c retention.ms=5 -c cleanup.policy=compact,delete"), "");
    assert_eq!(described()["configs"]["retention.ms"], "5");
    let mistyped = tools.run("topics alter t -c retention.ms=6 --delete-config retention.m", "");
    mistyped.fails(1, "no setting 'retention.m'");
    assert_eq!(described()["configs"]["retention.ms"], "5");
    let removed = tools.run("topics alter t --delete-config retention.ms -p 4", "");
    assert_eq!((removed.code, &*removed.err), (Some(0), ""));
    assert_eq!(described()["configs"]["retention.ms"], "-1");
    assert_eq!(described()["configs"]["cleanup.policy"], "compact,delete");
    // Partitions cannot be removed, so a refused setting must keep them from being added.
    tools.run("topics alter t -c retention.ms=soon -p 5", "").fails(1, "were not changed");
    assert_eq!(described()["partition_count"], 4);
    tools.run("topics alter t -c retention.ms=7 -p 2", "").fails(1, "already has 4 partitions");
    assert_eq!(described()["configs"]["retention.ms"], "-1");
    tools.run("topics alter t", "").fails(2, "say what to change");
    tools.run("topics alter other -c retention.ms=5", "").fails(1, "'other' does not exist");
    tools.out("topics alter other -c retention.ms=5 --if-exists");
}

#[test]
fn a_reset_without_execute_is_a_preview_and_a_dry_run_never_deletes() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 0", "a\nb\n").ok();
    tools.out("groups reset-offsets g --create --topic t:0 --to-offset 1 --execute");
    let preview = tools.run("groups reset-offsets g --topic t:0 --to-latest", "");
    assert_eq!(
        preview.err,
        "\nThis is a preview, and no offset was changed. To apply it, add --execute.\n"
    );
    assert_eq!(preview.ok(), tools.out("groups reset-offsets g --topic t:0 --to-latest --dry-run"));
    for (line, step) in [
        ("delete g", "Delete the group g with its offsets in 1 partition.\n"),
        ("delete-offsets g --topic t", "Delete the offsets of the group g in 1 partition of t.\n"),
    ] {
        assert_eq!(tools.run(&format!("groups {line} --dry-run"), "").ok(), step);
    }
    assert_eq!(tools.json("groups describe g")[0]["offsets"][0]["offset"], 1);
}

#[test]
fn a_verb_refuses_kafkas_spellings_and_changes_nothing() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 0", "a\nb\n").ok();
    tools.out("groups reset-offsets g --create --topic t:0 --to-offset 1 --execute");
    for line in [
        "groups delete --all-groups=false",
        "groups delete --all-groups --state Stable",
        "groups delete-offsets g other --topic t",
        "groups reset-offsets g --topic t:0 --to-latest --execute=false",
        "groups reset-offsets g --topic t:0 --to-latest --exec",
        "groups reset-offsets g --topic t:0 --to-latest -execute",
        "topics create u --topic v",
        "topics create u -partitions 2",
        "topics delete t --list",
        "topics delet t",
    ] {
        tools.run(line, "").fails(2, "error: ");
    }
    tools.run("topics --if-exists delete t", "").fails(1, "ottla topics delete [OPTIONS]");
    assert_eq!(tools.out("topics list --exclude-internal"), "t\n");
    assert_eq!(tools.json("groups describe g")[0]["offsets"][0]["offset"], 1);
}

#[test]
fn groups_of_all_types_are_printed_as_json() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 0", "a\nb\nc\n").ok();
    tools.out("consume t -g consumer -n 1");
    tools.out("share-groups --group share --topic t --reset-offsets --to-earliest --execute");
    let source = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        ..Default::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        group_id: "streams".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![source], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    until(&|| {
        let joined: StreamsGroupHeartbeatResponse = Client::connect(tools.0.address).call(0, &join);
        joined.active_tasks.is_some_and(|tasks| !tasks.is_empty())
    });
    for (name, kind, field, value) in [
        ("consumer", "Classic", "/offsets/0/lag", 2),
        ("share", "Share", "/offsets/0/offset", 0),
        ("streams", "Streams", "/members/0/tasks/0/partitions/2", 2),
    ] {
        let listed = tools.json(&format!("{name}-groups --list"));
        assert_eq!(listed[0]["type"], kind);
        assert_eq!(listed, tools.json(&format!("groups --list --{name}")));
        let group = &tools.json(&format!("{name}-groups --describe --all-groups"))[0];
        assert_eq!(group.pointer(field), Some(&json!(value)), "{group}");
        let group = &tools.json(&format!("{name}-groups --describe --group {name} --members"))[0];
        assert!(group["members"].is_array() && group.get("offsets").is_none(), "{group}");
        tools.run(&format!("{name}-groups --describe --group x --json"), "").fails(1, "group 'x'");
        tools.run(&format!("{name}-groups --delete --group x --json"), "").fails(1, "--json can");
    }
}

#[test]
fn a_secured_cluster_needs_no_flags() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\"";
    let tools = Tools::start(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!(
            "listener.name.plaintext.plain.sasl.jaas.config={module} password=\"s3cret\" \
             user_a=\"s3cret\";"
        ),
    ]);
    let address = tools.0.address.to_string();
    let directory = tempfile::tempdir().unwrap();
    for (name, servers, password) in [
        ("good", &*address, "s3cret"),
        ("wrong", &address, "s3cret2"),
        ("away", "no:port", "s3cret"),
    ] {
        let text = format!(
            "bootstrap.servers={servers}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={module} password=\"{password}\";"
        );
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let run = |command: &mut Command, file: &str| {
        let done = finish(command.current_dir(&directory).env("OTTLA_COMMAND_CONFIG", file), "a");
        assert!(!done.err.contains("s3cret"), "{done:?}");
        done
    };
    for line in [
        "produce t",
        "cluster cluster-id",
        "metadata-quorum describe --status",
        "broker-api-versions",
    ] {
        run(&mut ottla(line), "good").ok();
    }
    #[cfg(unix)]
    assert_eq!(run(ottla("--list").arg0("kafka-topics.sh"), "good").ok(), "t\n");
    for line in ["consume t -e", "console-consumer --topic t --from-beginning --max-messages 1"] {
        let with = |flags: &str, servers: &str, file: &str| {
            run(ottla(&format!("{line} {flags}")).env("OTTLA_BOOTSTRAP_SERVER", servers), file)
        };
        assert_eq!(with("--command-config good", "", "away").ok(), "a\n");
        with("", &address, "away").fails(1, "pass it with --command-config");
        with(&format!("--bootstrap-server {address}"), "no:port", "good").ok();
        with("", &address, "wrong").fails(1, "failed authentication");
        with("", "", "good").fails(1, "OTTLA_BOOTSTRAP_SERVER is empty");
        with("", "a:s3cret@", "good").fails(1, "Invalid url");
        with("", &address, "password=s3cret").fails(1, "must be the path");
        with("--command-property security.protocol=SSL,password=s3cret", &address, "good")
            .fails(1, "security.protocol");
    }
}

#[test]
fn help_names_a_tool_as_it_was_called() {
    let text = |command: &mut Command| {
        let done = finish(command, "");
        (done.out + &done.err).replace("ottla.exe", "ottla")
    };
    let listed = text(&mut ottla("tools"));
    for name in listed.lines().chain(["produce", "consume", "storage format", "cluster cluster-id"])
    {
        for flag in ["-h", "--help"] {
            let help = text(&mut ottla(&format!("{name} {flag}")));
            assert!(help.contains(&format!("Usage: ottla {name} ")), "{help}");
        }
    }
    #[cfg(unix)]
    assert!(text(ottla("--help").arg0("/bin/kafka-topics.sh")).contains("Usage: kafka-topics.sh "));
    #[cfg(unix)]
    assert!(text(ottla("info -h").arg0("kafka-storage")).contains("Usage: kafka-storage info "));
    for (name, flag) in [("produce", "--repartition"), ("consume", "--stop-at-end")] {
        assert!(listed.lines().all(|line| line != name));
        #[cfg(unix)]
        assert!(!text(ottla("--help").arg0(format!("kafka-{name}"))).contains(flag));
        assert!(text(&mut ottla("help")).contains(&format!("  {name} ")));
        assert!(text(&mut ottla("completions bash")).contains(flag));
    }
}

#[test]
fn a_failed_last_commit_fails_consume_which_still_leaves_the_group() {
    use ottla::faults::{Effect, Rule};
    let kafka = ottla::TestBroker::builder().topic("t", 1).start().unwrap();
    let run = |line, input| {
        finish(ottla(line).env("OTTLA_BOOTSTRAP_SERVER", kafka.bootstrap_servers()), input)
    };
    run("produce t", "a\n").ok();
    for error in ["GROUP_AUTHORIZATION_FAILED", "REBALANCE_IN_PROGRESS"] {
        kafka.faults().clear_rules();
        kafka.faults().add_rule(Rule::new("OffsetCommit", Effect::error(error))).unwrap();
        let done = run("consume t -e -g g", "");
        assert_eq!((done.code, &*done.out), (Some(1), "a\n"), "{done:?}");
        assert!(run("consumer-groups --describe --group g --state", "").ok().contains("Empty"));
    }
}

#[test]
fn a_copy_of_a_topic_that_loses_records_meanwhile_fails() {
    let tools = Tools::with_topic();
    tools.run("produce t -p 0", &format!("{:1000}\n", 0).repeat(6000)).ok();
    let mut reader = tools.command("consume t -e");
    let mut reader = reader.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    BufReader::new(reader.stdout.as_mut().unwrap()).fill_buf().unwrap();
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let offsets =
        json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 5990}]});
    write!(file, "{offsets}").unwrap();
    finish(tools.command("delete-records --offset-json-file").arg(file.path()), "").ok();
    let done = reader.wait_with_output().unwrap();
    let errors = String::from_utf8(done.stderr).unwrap();
    assert!(done.status.code() == Some(1) && errors.contains("no exact copy"), "{errors}");
    assert!(errors.contains("t-0 had records deleted") && errors.contains("and 5989."), "{errors}");
}
