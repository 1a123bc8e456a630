//! Commands that delete topics, groups and schemas or reset offsets do what was asked, or nothing.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use serde_json::{Value, json};

use crate::Client;
use crate::tools::{Tools, finish, ottla};

/// Starts a broker on which the group `g` has read one of three records in `t-0`, and none in `t-1`.
fn with_group() -> Tools {
    let tools = Tools::start(&["ottla.faults.enable=true", "ottla.http.listener=127.0.0.1:0"]);
    tools.out("topics create t -p 3");
    for partition in 0..2 {
        tools.run(&format!("produce t -p {partition}"), "a\nb\nc\n").ok();
    }
    tools.out("consumer-groups --reset-offsets --group g --topic t:0 --to-offset 1 --execute");
    tools
}

fn column(tools: &Tools, field: &str) -> Value {
    let described = tools.json("groups describe g");
    described[0]["offsets"].as_array().unwrap().iter().map(|it| it[field].clone()).collect()
}

#[test]
fn a_name_means_one_topic_and_a_pattern_no_internal_topic() {
    let tools = Tools::start(&[]);
    for topic in ["shop.v1", "shop-v1", "_schemas"] {
        tools.run(&format!("produce {topic}"), topic).ok();
    }
    assert_eq!(tools.out("consume --include shop.v1 -e -g g"), "shop.v1\n");
    assert_eq!(tools.out("consume --include .*s|.*-v1 -e"), "shop-v1\n");
    assert_eq!(tools.out("topics list --topic shop.v1"), "shop.v1\n");
    assert_eq!(tools.out("topics list --exclude-internal"), "shop-v1\nshop.v1\n");
    assert_eq!(tools.out("topics --list --topic shop.v1"), "shop-v1\nshop.v1\n");
    let folder = tempfile::tempdir().unwrap();
    tools.out(&format!("export {} --exclude shop.v1 --no-schemas", folder.path().display()));
    let exported = std::fs::read_to_string(folder.path().join("topics.txt")).unwrap();
    assert!(exported.contains("shop-v1") && !exported.contains("shop.v1"), "{exported}");
    tools.out("topics delete --topic shop.v1");
    tools.run("topics delete --topic shop.v1", "").fails(1, "'shop.v1' does not exist");
    tools.out("topics delete --topic shop.v1 --if-exists");
    tools.run("topics delete --topic=", "").fails(1, "No topic matches");
    assert_eq!(tools.out("topics list --topic .*"), "shop-v1\n");
    tools.out("topics delete --topic .*");
    assert_eq!(tools.out("topics list"), "__consumer_offsets\n_schemas\n");
    tools.out("topics delete --topic _schemas");
    assert_eq!(tools.out("topics list --topic _.* --include-internal"), "__consumer_offsets\n");
}

#[test]
fn a_reset_refuses_mistakes_and_then_changes_no_group() {
    let tools = with_group();
    for (line, advice) in [
        ("groups reset-offsets typo --topic t --to-earliest", "--create"),
        ("groups reset-offsets g typo --topic t --to-earliest", "--create"),
        ("share-groups reset-offsets typo --topic t --to-earliest", "--create"),
        ("groups reset-offsets g --topic t --to-offset 999", "--nearest"),
        ("groups reset-offsets g --topic t --to-offset -1", "--nearest"),
        ("groups reset-offsets g --topic t:0 --shift-by 999", "--nearest"),
        ("groups reset-offsets g --topic t --to-datetime 2999-01-01T00:00:00.000", "--nearest"),
    ] {
        tools.run(&format!("{line} --execute"), "").fails(1, advice);
    }
    tools.run("groups delete-offsets g --topic t --topic typo", "").fails(1, "'typo' does not");
    tools.run("groups delete g typo", "").fails(1, "--if-exists");
    tools.out("groups reset-offsets g --topic t --to-current --execute");
    assert_eq!(tools.out("consumer-groups list"), "g\n");
    assert_eq!(column(&tools, "offset"), json!([1, null]));
    let export = |options| tools.out(&format!("groups reset-offsets {options} --export --execute"));
    assert_eq!(export("g --topic t:0 --shift-by -10"), "t,0,0\n");
    assert_eq!(export("g --topic t:0 --to-offset 999 --nearest"), "t,0,3\n");
    assert_eq!(export("new --create --topic t --by-duration P1D"), "t,0,0\nt,1,0\nt,2,0\n");
}

#[test]
fn a_reset_works_out_what_it_can_know() {
    let tools = with_group();
    let reset =
        |options| tools.run(&format!("groups reset-offsets g {options} --export --execute"), "");
    let shifted = reset("--topic t --shift-by 1");
    assert_eq!(
        shifted.err,
        "The group has no offset in partition t-1, so none is shifted there.\n"
    );
    assert_eq!(shifted.ok(), "t,0,2\n");
    reset("--topic t:0,1 --shift-by -1").fails(1, "Cannot shift offset for partition t-1");
    assert_eq!(reset("--all-topics --to-earliest").ok(), "t,0,0\nt,1,0\nt,2,0\n");
    tools.out("topics empty t");
    assert_eq!(reset("--topic t --to-offset 0").ok(), "t,0,3\nt,1,3\nt,2,0\n");
    reset("--topic t:0 --to-offset 1").fails(1, "--nearest");
}

#[test]
fn a_deletion_can_be_repeated_and_no_tip_widens_it() {
    let tools = with_group();
    tools.out("share-groups reset-offsets --group s --create --topic t --to-earliest --execute");
    for line in ["groups delete-offsets g --topic t", "share-groups delete-offsets s --topic t"] {
        assert_eq!(tools.json(line)["partitions"][0], json!({"topic": "t", "partition": 0}));
        tools.run(line, "").fails(1, "--if-exists");
        assert_eq!(tools.out(&format!("{line} --topic absent --if-exists")), "");
    }
    for (line, wider) in [
        ("groups delete --groups g", "all-groups"),
        ("groups delete --al g", "all-groups"),
        ("groups delete-offset g", "'delete'"),
        ("streams-groups delete g --delete-topic t", "internal-topics"),
        ("streams-groups delete-offsets g --all-topic t", "all-input-topics"),
    ] {
        let done = tools.run(line, "");
        assert!(done.code == Some(2) && !done.err.contains(wider), "{line}: {done:?}");
    }
    tools.run("share-groups delete g s --if-exists", "").fails(1, "no share group 'g'");
    assert_eq!(tools.json("groups delete --group g")["groups"], json!(["g"]));
    assert_eq!(tools.json("groups list")[0]["name"], "s");
}

#[test]
fn a_deletion_whose_response_is_lost_succeeds() {
    let tools = with_group();
    tools.out("faults lose-response DeleteGroups --times 1");
    assert_eq!(tools.json("groups delete g")["groups"], json!(["g"]));
    assert_eq!(tools.json("groups list"), json!([]));
}

#[test]
fn a_reset_from_a_file_takes_the_lines_that_are_asked_for() {
    let tools = with_group();
    let file = tempfile::NamedTempFile::new().unwrap();
    let reset = |options: &str, lines: &str| {
        std::fs::write(&file, lines).unwrap();
        let file = file.path().display();
        tools.run(&format!("groups reset-offsets {options} --from-file {file} --execute"), "")
    };
    reset("g --topic t:1", "t,0,2\nt,1,2\n").ok();
    reset("g --topic other", "t,0,2\n").fails(1, "lacks offsets for other");
    reset("g", "t,0,2\nt,0,3\n").fails(1, "two offsets");
    reset("g", "t,0,2\nt,1,999\n").fails(1, "--nearest");
    reset("--all-groups", "g,t,0,2\nlost,t,0,2\n").fails(1, "--create");
    assert_eq!(column(&tools, "offset"), json!([1, 2]));
    reset("--all-groups --create", "lost,t,0,2\n").ok();
    assert_eq!(tools.out("consumer-groups list"), "g\nlost\n");
}

#[test]
fn a_streams_group_loses_only_its_internal_topics() {
    let tools = with_group();
    tools.out("topics create g-counts-changelog -p 3");
    let changelog = TopicInfo { name: "g-counts-changelog".into(), ..Default::default() };
    let counts = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    let member = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        ..Default::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![counts], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..member.clone()
    };
    for request in [join, StreamsGroupHeartbeatRequest { member_epoch: -1, ..member }] {
        let done: StreamsGroupHeartbeatResponse =
            Client::connect(tools.0.address).call(0, &request);
        assert_eq!(done.error_code, 0, "{done:?}");
    }
    let lag = || tools.json("streams-groups describe g")[0]["offsets"][0]["lag"].take();
    let reset = "streams-groups reset-offsets g --all-input-topics --to-earliest --execute";
    tools.run(&format!("{reset} --delete-internal-topic t"), "").fails(1, "not an internal topic");
    let preview = reset.replace("--execute", "--dry-run --delete-all-internal-topics");
    assert!(tools.run(&preview, "").err.contains("Delete the internal topic g-counts-changelog."));
    let deletion = tools.json("streams-groups delete g --delete-all-internal-topics --dry-run");
    assert_eq!(deletion["steps"][1], "Delete the internal topic g-counts-changelog.");
    assert_eq!(lag(), 2);
    tools.out(&format!("{reset} --delete-internal-topic g-counts-changelog"));
    assert_eq!(lag(), 3);
    assert_eq!(tools.out("topics list --exclude-internal"), "t\n");
    // An application that has committed nothing can still have state.
    tools.out("topics create g-counts-changelog -p 3");
    tools.out("streams-groups delete-offsets g --all-input-topics");
    tools.out(&format!("{} --delete-all-internal-topics", reset.replace(" g ", " --all-groups ")));
    assert_eq!(tools.out("topics list --exclude-internal"), "t\n");
    let in_kafkas_words = reset.replace("reset-offsets g", "--reset-offsets --group g");
    let mistyped =
        tools.run(&format!("{in_kafkas_words} --delete-internal-topic g-x-changelog"), "");
    assert!(format!("{}{}", mistyped.out, mistyped.err).contains("do not exist"), "{mistyped:?}");
    let other_type = "share-groups reset-offsets g --topic t --to-latest --create --dry-run";
    tools.run(other_type, "").fails(1, "is a streams group");
    tools.out("topics create g-counts-changelog -p 3");
    for api in ["DeleteGroups", "DeleteTopics"] {
        tools.out(&format!("faults lose-response {api} --times 1"));
    }
    tools.out("streams-groups delete g --delete-all-internal-topics");
    assert_eq!(tools.out("topics list --exclude-internal"), "t\n");
}

#[test]
fn options_that_would_be_ignored_are_refused() {
    let tools = with_group();
    for (line, code) in [
        ("consumer-groups --delete --all-groups --state Stable", 1),
        ("consumer-groups --delete --all-groups --type consumer", 1),
        ("consumer-groups --delete --group g --dry-run", 1),
        ("consumer-groups --delete-offsets --group g --topic t --dry-run", 1),
        ("share-groups --delete --all-groups --dry-run", 1),
        ("groups reset-offsets g --topic t:1 --all-topics --to-latest --execute", 2),
        ("topics describe t --topic-id AAAAAAAAAAAAAAAAAAAAAQ", 2),
        ("topics create u -c retention.ms=1 -c retention.ms=2", 2),
        ("topics alter t -p 4 --replica-assignment 1,7,1,1", 1),
    ] {
        tools.run(line, "").fails(code, "");
    }
    assert_eq!(column(&tools, "offset"), json!([1, null]));
}

#[test]
fn a_partition_without_a_commit_has_no_lag_but_a_bound() {
    let tools = with_group();
    assert_eq!(column(&tools, "lag"), json!([2, null]));
    assert_eq!(column(&tools, "max_lag"), json!([2, 3]));
    let rows = |line| tools.out(line).lines().filter(|line| line.starts_with("g ")).count();
    assert_eq!((rows("groups describe g"), rows("consumer-groups --describe --group g")), (2, 1));
}

#[test]
fn only_a_registrys_error_code_says_that_a_subject_is_missing() {
    for (status, error_code, exit_code) in [(404, 404, 1), (404, 40401, 0), (409, 40406, 0)] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let registry = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            let body = json!({"error_code": error_code, "message": "No"}).to_string();
            let length = body.len();
            write!(stream, "HTTP/1.1 {status} No\r\nContent-Length: {length}\r\n\r\n{body}")
                .unwrap();
        });
        let line = format!("schemas delete s --if-exists --schema-registry {url}");
        let done = finish(&mut ottla(&line), "");
        assert_eq!(done.code, Some(exit_code), "{done:?}");
        registry.join().unwrap();
    }
}
