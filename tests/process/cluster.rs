//! `ottla cluster` with real processes, as a test fixture uses it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, test_kill_process};
use serde_json::{Value, json};

use crate::tools::{finish, ottla};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla");
const FAULTS: &str = "ottla.faults.enable=true";

/// It stops when it is dropped, because its standard input is closed.
struct Cluster {
    supervisor: Child,
    ready: Value,
    /// Further lines for the head of each request.
    headers: &'static str,
}

fn command(nodes: &str, settings: &[&str]) -> Command {
    let mut command = Command::new(OTTLA);
    command.args(["cluster", "--port", "0", "--temporary", "--json", "--stop-with-stdin"]);
    command.args(["--nodes", nodes]).args(settings.iter().flat_map(|it| ["--override", it]));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

impl Cluster {
    fn start(nodes: &str, settings: &[&str]) -> Self {
        let mut supervisor = command(nodes, settings).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(supervisor.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        Self { supervisor, ready: serde_json::from_str(&line).unwrap(), headers: "" }
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let mut stream = TcpStream::connect(self.ready["control"].as_str().unwrap()).unwrap();
        let body = body.to_string();
        let request = format!(
            "{method} /faults/{path} HTTP/1.1\r\nHost: localhost\r\n{}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.headers,
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
    }

    fn ok(&self, method: &str, path: &str, body: &Value) -> Value {
        let (status, response) = self.call(method, path, body);
        assert_eq!(status, 200, "{path} {body}: {response}");
        response
    }

    fn get(&self, path: &str) -> Value {
        self.ok("GET", path, &json!({}))
    }

    fn act(&self, name: &str, node: usize) {
        self.ok("POST", &format!("actions/{name}-node"), &json!({ "node": node }));
    }

    /// Sends ApiVersions to a node; false if it closes the connection instead of responding.
    fn responds(&self, node: usize) -> bool {
        let address = self.ready["nodes"][node - 1]["address"].as_str().unwrap();
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(b"\0\0\0\x0d\0\x12\0\0\0\0\0\x01\0\x03app").unwrap();
        stream.read_exact(&mut [0; 4]).is_ok()
    }

    /// Waits until neither a node nor the directory is left.
    fn await_clean_up(&self) {
        let is_running = |node: &Value| {
            let pid = Pid::from_raw(node["pid"].as_i64().unwrap().try_into().unwrap()).unwrap();
            // In a container, nobody may reap an orphan.
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", node["pid"]));
            test_kill_process(pid).is_ok() && !stat.is_ok_and(|it| it.contains(") Z "))
        };
        until(|| !self.ready["nodes"].as_array().unwrap().iter().any(is_running));
        until(|| !Path::new(self.ready["directory"].as_str().unwrap()).exists());
    }
}

#[track_caller]
fn until(is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline);
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.supervisor.wait().unwrap();
    }
}

#[test]
fn rules_and_requests_outlive_nodes() {
    let cluster = Cluster::start("3", &[FAULTS]);
    let rule =
        json!({"api": "ApiVersions", "client_id": "app", "effect": "disconnect", "times": 2});
    cluster.act("pause", 3);
    let id = cluster.ok("POST", "rules", &rule)["id"].clone();
    cluster.act("resume", 3);
    assert_eq!([3, 3, 3, 1].map(|node| cluster.responds(node)), [false, false, true, false]);
    cluster.act("kill", 1);
    assert_eq!(cluster.get("nodes")["nodes"][0]["state"], "stopped");
    assert_eq!(cluster.call("POST", "actions/pause-node", &json!({"node": 1})).0, 409);
    assert_eq!(cluster.get(&format!("rules/{id}"))["hits"], 3);
    cluster.act("restart", 1);
    assert_eq!([1, 1].map(|node| cluster.responds(node)), [false, true]);
    assert_eq!(cluster.ok("DELETE", &format!("rules/{id}"), &json!({}))["hits"], 4);
    assert!(cluster.responds(2));

    let requests = cluster.get("requests")["requests"].take();
    let of_node_1 = requests.as_array().unwrap().iter().filter(|it| it["node"] == 1);
    assert_eq!(of_node_1.map(|it| &it["rule"]).collect::<Vec<_>>(), [&id, &id, &Value::Null]);
    assert_eq!(cluster.get("requests?after=6")["requests"][0]["id"], 7);
    cluster.ok("POST", "actions/reset", &json!({}));
    assert_eq!(cluster.get("requests"), json!({"requests": []}));

    // A node that starts without a majority gets its rules later, without a further call.
    cluster.ok("POST", "rules", &rule);
    for (name, node) in [("pause", 2), ("pause", 3), ("kill", 1), ("restart", 1), ("resume", 2)] {
        cluster.act(name, node);
    }
    let address = cluster.ready["nodes"][0]["address"].as_str().unwrap();
    until(|| TcpStream::connect(address).is_ok() && !cluster.responds(1));
}

#[test]
fn a_node_that_has_lost_a_rule_gets_the_rest_of_it_again() {
    let mut cluster = Cluster::start("1", &[FAULTS]);
    let rule =
        json!({"api": "ApiVersions", "client_id": "app", "effect": "disconnect", "times": 2});
    cluster.ok("POST", "rules", &rule);
    assert!(!cluster.responds(1));
    assert_eq!(cluster.get("rules/1")["hits"], 1);
    let node = cluster.ready["nodes"][0]["http"].clone();
    let control = std::mem::replace(&mut cluster.ready["control"], node);
    cluster.ok("DELETE", "rules", &json!({}));
    cluster.ready["control"] = control;
    cluster.get("rules");
    assert_eq!([1, 1].map(|node| cluster.responds(node)), [false, true]);
    assert_eq!(cluster.get("rules/1")["hits"], 2);
}

#[test]
fn actions_find_their_node_and_all_nodes_can_be_down() {
    let mut cluster = Cluster::start("3", &[FAULTS, "ottla.create.topics=t:3"]);
    let move_to = |node| {
        cluster.call(
            "POST",
            "actions/move-leader",
            &json!({"topic": "t", "partition": 0, "node": node}),
        )
    };
    for node in 1..=3 {
        until(|| move_to(node) == (200, json!({ "leader": node })));
    }
    // A leader can change between the requests to two nodes.
    until(|| {
        let retained = cluster.ok("POST", "actions/run-retention", &json!({"topic": "t"}));
        retained["partitions"].as_array().unwrap().len() == 3
    });
    let (status, unknown) = cluster.call("POST", "actions/explode", &json!({}));
    assert!(status == 404 && unknown["error"].as_str().unwrap().contains("kill-node"), "{unknown}");
    assert_eq!(cluster.call("POST", "actions/kill-node", &json!({"node": 4})).0, 404);
    assert_eq!(cluster.call("POST", "actions/kill-node", &json!({"id": 1})).0, 400);
    for name in ["kill", "restart"] {
        (1..=3).for_each(|node| cluster.act(name, node));
    }
    until(|| move_to(1).0 == 200);
    cluster.headers = "Origin: https://example.com\r\n";
    assert_eq!(cluster.call("POST", "actions/kill-node", &json!({"node": 1})).0, 403);
}

#[test]
fn a_secured_cluster_needs_a_super_user() {
    let login = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"admin\" password=\"secret\" user_admin=\"secret\" user_app=\"app\";";
    let settings = [
        FAULTS,
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!("listener.name.plaintext.plain.{login}"),
        "super.users=User:admin",
    ];
    let mut cluster = Cluster::start("1", &settings);
    let (app, admin) =
        ("Authorization: Basic YXBwOmFwcA==\r\n", "Authorization: Basic YWRtaW46c2VjcmV0\r\n");
    for (action, expected) in [("kill", [401, 403, 200]), ("restart", [503, 503, 200])] {
        let statuses = ["", app, admin].map(|headers| {
            cluster.headers = headers;
            cluster.call("POST", &format!("actions/{action}-node"), &json!({"node": 1})).0
        });
        assert_eq!(statuses, expected, "{action}");
    }
}

#[test]
fn nothing_is_left_when_the_supervisor_ends_or_is_killed() {
    let mut without_faults = Cluster::start("1", &[]);
    assert_eq!(without_faults.ready["control"], Value::Null);
    assert!(without_faults.supervisor.wait().unwrap().success());
    without_faults.await_clean_up();

    let mut cluster = Cluster::start("1", &[FAULTS]);
    cluster.act("pause", 1);
    cluster.supervisor.kill().unwrap();
    cluster.await_clean_up();
}

#[test]
fn a_node_that_does_not_start_ends_the_cluster() {
    let mut command = command("1", &["ottla.create.topics=t:1:1:nonsense"]);
    let mut supervisor = command.stderr(Stdio::piped()).spawn().unwrap();
    let _open = supervisor.stdin.take();
    let output = supervisor.wait_with_output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
    assert!(errors.contains("nonsense"), "{errors}");
}

#[test]
fn an_unusable_temporary_directory_is_named_and_nothing_is_written() {
    let parent = tempfile::tempdir().unwrap();
    std::fs::create_dir(parent.path().join("Doe, J")).unwrap();
    for (name, advice) in [("Doe, J", "without commas"), ("missing", "TMPDIR")] {
        let mut command = Command::new(OTTLA);
        command.args(["cluster", "--port", "0", "--temporary"]).current_dir(&parent);
        let output = command.env("TMPDIR", parent.path().join(name)).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(name) && error.contains(advice), "{error}");
        assert_eq!(std::fs::read_dir(&parent).unwrap().count(), 1);
    }
}

#[test]
fn a_full_log_file_is_rotated_and_the_node_goes_on_writing() {
    let cluster = Cluster::start("1", &[]);
    let node = &cluster.ready["nodes"][0];
    let log = Path::new(node["log"].as_str().unwrap());
    let first_line = std::fs::read_to_string(log).unwrap().lines().next().unwrap().to_owned();
    std::fs::File::options().write(true).open(log).unwrap().set_len(17 << 20).unwrap();
    until(|| log.metadata().unwrap().len() < 1 << 20);
    assert!(std::fs::read(log.with_extension("log.1")).unwrap().starts_with(first_line.as_bytes()));
    TcpStream::connect(node["address"].as_str().unwrap()).unwrap().write_all(b"GET /").unwrap();
    until(|| std::fs::read_to_string(log).unwrap().contains("the client uses HTTP"));
    assert!(log.metadata().unwrap().len() < 1 << 20);
}

#[test]
fn a_full_log_file_is_emptied_even_if_it_cannot_be_copied() {
    let cluster = Cluster::start("1", &[]);
    let log = Path::new(cluster.ready["nodes"][0]["log"].as_str().unwrap());
    std::fs::create_dir(log.with_extension("log.1")).unwrap();
    std::fs::File::options().write(true).open(log).unwrap().set_len(17 << 20).unwrap();
    until(|| log.metadata().unwrap().len() < 1 << 20);
}

#[test]
fn a_dry_run_names_the_partitions_that_take_no_records() {
    let cluster = Cluster::start("3", &[FAULTS]);
    let address = cluster.ready["nodes"][0]["address"].as_str().unwrap();
    let run = |line: &str, input| finish(&mut ottla(&format!("{line} -b {address}")), input);
    run("topics create t --replica-assignment 1:2,1:3,3:1 -c min.insync.replicas=2", "").ok();
    run("topics create alone --replica-assignment 1,3", "").ok();
    run("produce alone -p 0", "v").ok();
    let has_no_warning = |option: &str| {
        let done = run(&format!("produce t --dry-run {option}"), "v");
        assert!(done.code == Some(0) && !done.err.contains("writes fail"), "{done:?}");
    };
    has_no_warning("");
    run("topics create source --replica-assignment 1", "").ok();
    run("produce source", "v").ok();
    cluster.act("kill", 3);
    until(|| run("produce t --dry-run", "v").err.contains("writes fail in 2 partitions"));
    has_no_warning("-X acks=1");
    has_no_warning("-p 0");
    let impatient = "-X delivery.timeout.ms=1500 -X request.timeout.ms=1000";
    run(&format!("produce alone --key k {impatient}"), "v").fails(1, "a partition has no leader");
    // A record without a key does not wait for the keys of the offline partition.
    let copy = run("copy source alone --dry-run", "");
    assert!(copy.code == Some(0) && copy.err.contains("writes fail in 1 partition "), "{copy:?}");
}
