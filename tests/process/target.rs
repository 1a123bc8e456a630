//! Which cluster a command reaches, and which input it refuses because that would be ignored.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Child, Stdio};

use serde_json::Value;

use crate::Server;
use crate::client_settings::with_file;
use crate::tools::{Finished, Tools, finish, ottla, until};

/// A broker or a cluster on free ports. It stops when it is dropped, because its input is closed.
struct Fixture {
    process: Child,
    ready: Value,
}

impl Fixture {
    fn start(options: &str) -> Self {
        let mut command =
            ottla(&format!("{options} --port 0 --temporary --json --stop-with-stdin"));
        command.args(["--dev", "--override", "ottla.faults.enable=true"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let (mut process, mut line) = (command.spawn().unwrap(), String::new());
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        Self { process, ready: serde_json::from_str(&line).unwrap() }
    }

    fn address(&self, name: &str) -> &str {
        self.ready[name].as_str().unwrap()
    }

    /// Runs a command that knows only the address for Kafka clients.
    fn run(&self, line: &str, input: &str) -> Finished {
        finish(ottla(line).env("OTTLA_BOOTSTRAP_SERVER", self.address("bootstrap_servers")), input)
    }

    fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address("control")).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait();
    }
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")
}

fn response(mut stream: TcpStream) -> String {
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn commands_use_the_registry_and_the_http_listener_of_their_own_broker() {
    let brokers = ["cents", "quantity"].map(|field| {
        let tools = Tools::start(&[
            "ottla.faults.enable=true",
            "ottla.http.listener=127.0.0.1:0",
            "ottla.schema.registry.listener=127.0.0.1:0",
        ]);
        let fields = format!(r#"[{{"name":"{field}","type":"int"}}]"#);
        let schema = format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#);
        tools.out("topics create t");
        until(&|| tools.run("schemas register t-value - -t avro", &schema).code == Some(0));
        tools.run("produce t -s t-value", &format!(r#"{{"{field}":7}}"#)).ok();
        tools
    });
    let [first, second] = &brokers;
    assert_eq!(second.out("consume t -e --decode"), "{\"quantity\":7}\n");
    let named = |line: &str| first.out(&format!("{line} -b {}", second.0.address));
    named("schemas delete t-value");
    assert_eq!(second.out("schemas list --json").trim(), "[]");
    for line in ["wait records t 1", "hints", "report", "faults disconnect all", "faults reset"] {
        named(line);
    }
    assert_eq!(second.out("topics list --topic t").trim(), "");
    assert_eq!(first.out("consume t -e --decode"), "{\"cents\":7}\n");
}

#[test]
fn a_registry_whose_usual_port_is_taken_picks_another() {
    // If this fails, another program has the port, which is just as good.
    let _usual = TcpListener::bind("127.0.0.1:8081");
    let data = tempfile::tempdir().unwrap();
    let address = crate::reserved_address();
    let mut command = Server::command(address, data.path(), &[]);
    let process = command.arg("--schema-registry").stdout(Stdio::null()).spawn().unwrap();
    let mut tools = Tools(Server { process, address, data });
    tools.0.await_listener();
    until(&|| tools.run("schemas list", "").code == Some(0));
}

#[test]
fn in_the_image_commands_find_the_port_that_the_broker_advertises() {
    let tools = Tools::with_topic();
    let advertised = format!("PLAINTEXT://localhost:{}", tools.0.address.port());
    let mut command = ottla("topics list");
    command.env("OTTLA_IMAGE", "1").env("KAFKA_ADVERTISED_LISTENERS", advertised);
    assert_eq!(finish(&mut command, "").ok(), "t\n");
}

#[test]
fn a_cluster_that_refuses_idempotent_writes_is_named_as_the_cause() {
    let tools = Tools::start(&["ottla.faults.enable=true"]);
    tools.out("faults fail InitProducerId CLUSTER_AUTHORIZATION_FAILED");
    tools.run("produce t", "a").fails(1, "refuses idempotent writes");
    tools.run("produce t -X enable.idempotence=false", "a").ok();
}

#[test]
fn a_command_without_an_address_names_the_option() {
    let tools = Tools::start(&["ottla.http.listener="]);
    for line in ["report", "hints", "faults reset", "wait records t 1"] {
        let done = tools.run(line, "");
        done.fails(1, "has no HTTP listener");
        done.fails(1, "--url");
    }
    let done = tools.run("schemas delete t-value", "");
    done.fails(1, "has no schema registry");
    done.fails(1, "--schema-registry");
}

#[test]
fn the_only_broker_is_reached_where_it_was_found_whatever_local_port_it_advertises() {
    let other = Tools::with_topic();
    other.run("produce t", "other\n").ok();
    let advertised = other.0.address;
    let own = Tools::start(&[&format!("advertised.listeners=PLAINTEXT://{advertised}")]);
    own.out("topics create t");
    own.run("produce t", "own\n").ok();
    assert_eq!([&own, &other].map(|it| it.out("consume t -e")), ["own\n", "other\n"]);
    assert!(own.out("status").contains(&advertised.to_string()));
    let mapped = format!("consume t -e --map-address {advertised}={advertised}");
    own.run(&mapped, "").fails(1, "another cluster");
}

#[test]
fn the_password_of_the_variables_file_does_not_reach_another_broker() {
    let file = "bootstrap.servers=127.0.0.1:1\nsecurity.protocol=SASL_PLAINTEXT\n\
                sasl.mechanisms=PLAIN\nsasl.username=app\nsasl.password=secret";
    let tools = Tools::with_topic();
    let done = with_file(&mut tools.command("topics list"), file, "");
    assert_eq!((&*done.out, &*done.err), ("t\n", ""));
    let (closed, _reserved) = crate::closed_port();
    let done = with_file(&mut ottla(&format!("consume t -b {closed}")), file, "");
    done.fails(1, "pass it with --command-config");
}

#[test]
fn the_health_check_follows_the_variable_unless_it_is_about_a_node() {
    let tools = Tools::with_topic();
    assert!(tools.out("healthcheck").contains(&tools.0.address.to_string()));
    let (closed, _reserved) = crate::closed_port();
    let listeners = format!("listeners=PLAINTEXT://{closed},CONTROLLER://127.0.0.1:0");
    tools.run(&format!("healthcheck --override {listeners}"), "").fails(1, "not serving");
    tools.run("healthcheck --in-sync", "").fails(1, "ottla.http.listener");
    let mut of_image = tools.command("healthcheck --watch 0");
    finish(of_image.env("KAFKA_LISTENERS", &listeners[10..]), "").fails(1, "not serving");
}

#[test]
fn input_that_would_be_ignored_is_a_usage_error() {
    let tools = Tools::with_topic();
    for file in
        ["bootstrap.server=a:1", "spring.kafka.bootstrap-servers=a:1", "sasl.mechnism=PLAIN"]
    {
        with_file(&mut tools.command("topics delete t"), file, "").fails(2, "would have no effect");
    }
    for (line, reason) in [
        ("topics delete t -X bootstrap.server=a:1", "Did you mean bootstrap.servers?"),
        ("produce t -X transactional.id=a", "would have no effect"),
        ("produce t -X request.required.acks=0", "would have no effect"),
        ("consume t -e -g a -X group.id=b", "different groups"),
        ("faults --url localhost:1 reset --url localhost:2", "twice"),
        ("schemas -b localhost:1 delete a -b localhost:2", "twice"),
        ("topics delete t -X sasl.password=a", "Check security.protocol"),
        ("config --print --override num.partition=3", "Did you mean num.partitions?"),
        ("run --override num.partition=3 true", "Did you mean num.partitions?"),
        ("topics describe t --topic-id AAAAAAAAAAAAAAAAAAAAAQ", "cannot be used with"),
        ("healthcheck --command-property bootstrap.servers=a:1", "-b"),
        ("config num.partitions --dev", "no effect"),
        ("--temporary --port 0 --reseed", "--seed"),
        ("--temporary --port 0 --override log.dirs=a", "remove one of them"),
        ("healthcheck -b localhost:1 --port 2", "no effect"),
    ] {
        tools.run(line, "").fails(2, reason);
    }
    let harmless = "-X acks=all -X socket.keepalive.enable=true -X session.timeout.ms=45000";
    assert_eq!(tools.out(&format!("topics list {harmless}")), "t\n");
    finish(ottla("config --print").env("KAFKA_NUM_PARTITION", "3"), "").ok();
}

fn serves_all_kinds_of_http_clients(fixture: &Fixture) {
    fixture.run("topics create t", "").ok();
    fixture.run("wait records t 0", "").fails(2, "at least 1");
    let half_closed = |request: &str| {
        let stream = fixture.send(request);
        stream.shutdown(Shutdown::Write).unwrap();
        stream
    };
    assert!(response(half_closed(&get("/report"))).starts_with("HTTP/1.1 200"));
    let post = "POST /faults/rules HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{";
    assert!(response(half_closed(post)).starts_with("HTTP/1.1 400"));

    let wait = |count| get(&format!("/wait/records?topic=t&count={count}&timeout_ms=300000"));
    let waiting = half_closed(&(wait(1) + "\r\n"));
    // The first byte arrives early, and is not repeated.
    waiting.peek(&mut [0]).unwrap();
    fixture.run("produce t", "a\n").ok();
    assert!(response(waiting).starts_with("HTTP/1.1 200"));

    let is_full = || response(fixture.send(&wait(1))).starts_with("HTTP/1.1 429");
    let mut clients = Vec::new();
    while !is_full() {
        clients.push(fixture.send(&(wait(2) + "extra")));
    }
    drop(clients);
    until(&|| !is_full());
}

#[test]
fn a_broker_answers_half_closed_clients_and_forgets_departed_ones() {
    serves_all_kinds_of_http_clients(&Fixture::start(""));
}

#[cfg(unix)]
#[test]
fn a_cluster_announces_its_control_address_which_does_the_same() {
    let cluster = Fixture::start("cluster --nodes 1");
    assert!(cluster.run("faults nodes", "").ok().contains("running"));
    serves_all_kinds_of_http_clients(&cluster);
}
