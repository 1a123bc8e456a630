//! The schema registry: what its topic guarantees, who may use it, and running it alone.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use ottla::faults::{Effect, Rule};
use ottla::{TestBroker, TestBrokerBuilder};
use ottla_client::producer::{Batch, NewRecord, Sequence};
use ottla_network::HttpClient;
use ottla_protocol::Records;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_request::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_records::compression::{Codec, Compression};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::wall_now;
use ottla_system::testing::certificates::{Authority, lookup};
use ottla_types::{ProducerEpoch, ProducerId, SortedMap};
use serde_json::{Value, json};

use super::{Client, PATIENCE, reserved_address};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A client of a registry on 127.0.0.1.
#[derive(Clone)]
struct Rest<'t> {
    port: u16,
    tls: Option<&'t ClientTls>,
    headers: SortedMap<&'static str, String>,
}

impl Rest<'_> {
    fn of(url: &str) -> Self {
        let port = url.rsplit(':').next().unwrap().parse().unwrap();
        Self { port, tls: None, headers: [("host", "localhost".to_owned())].into() }
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut other = self.clone();
        other.headers.insert(name, value.to_owned());
        other
    }

    fn login(&self, pair: &str) -> Self {
        let pair = base64::engine::general_purpose::STANDARD.encode(pair);
        self.with("authorization", &format!("Basic {pair}"))
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let head = hyper::Request::builder().method(method).uri(path);
        let head = self.headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
        let client = HttpClient {
            host: "127.0.0.1",
            port: self.port,
            tls: self.tls,
            max_body_bytes: 1 << 20,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (_, body) = runtime.block_on(client.send(head, body.to_string().into())).unwrap();
        serde_json::from_slice(&body).unwrap()
    }

    fn get(&self, path: &str) -> Value {
        self.send("GET", path, &Value::Null)
    }

    fn register(&self, subject: &str, size: u32) -> Value {
        self.send(
            "POST",
            &format!("/subjects/{subject}/versions"),
            &json!({ "schema": schema(size) }),
        )
    }
}

fn schema(size: u32) -> String {
    format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#)
}

fn builder() -> TestBrokerBuilder {
    TestBroker::builder().setting("offsets.topic.num.partitions", 1)
}

fn ottla(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(arguments.split_whitespace()).env_remove("RUST_LOG");
    command
}

fn tool(kafka: &TestBroker, arguments: &str) -> String {
    let done =
        ottla(arguments).args(["--bootstrap-server", kafka.bootstrap_servers()]).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stdout).unwrap()
}

#[track_caller]
fn eventually(mut is_done: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// `ottla schema-registry`; killed when it is dropped.
struct Alone {
    process: Child,
    rest: Rest<'static>,
    variables: Vec<(String, String)>,
    log: String,
}

impl Alone {
    /// The error is what the process has printed before its end.
    fn start(servers: &str, more: &[(&str, &str)]) -> Result<Self, String> {
        let url = format!("http://{}", reserved_address());
        let own = [("KAFKASTORE_BOOTSTRAP_SERVERS", servers), ("LISTENERS", &url)];
        let variables =
            own.iter().chain(more).map(|it| (format!("SCHEMA_REGISTRY_{}", it.0), it.1.to_owned()));
        let variables = Vec::from_iter(variables);
        let mut command = ottla("schema-registry");
        command.envs(variables.clone()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut alone = Self {
            process: command.spawn().unwrap(),
            rest: Rest::of(&url),
            variables,
            log: String::new(),
        };
        let mut output = BufReader::new(alone.process.stdout.take().unwrap());
        while !alone.log.contains("Server started") {
            if output.read_line(&mut alone.log).unwrap() == 0 {
                alone.process.stderr.take().unwrap().read_to_string(&mut alone.log).unwrap();
                return Err(alone.log.clone());
            }
        }
        Ok(alone)
    }
}

impl Drop for Alone {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn nodes_write_at_once_and_read_what_others_have_acknowledged() {
    let mut kafka = builder().schema_registry().start_cluster(3).unwrap();
    let nodes = [1, 2, 3].map(|id| Rest::of(kafka.schema_registry_url(id)));
    let alone = Alone::start(kafka.bootstrap_servers().split(',').next().unwrap(), &[]).unwrap();
    std::thread::scope(|scope| {
        for (index, (node, next)) in (0..).zip(nodes.iter().zip(nodes.iter().cycle().skip(1))) {
            scope.spawn(move || {
                for size in (1..=10).map(|it| 100 * index + it) {
                    let done = node.register(&format!("s{size}"), size);
                    assert_eq!(
                        next.get(&format!("/schemas/ids/{}", done["id"]))["schema"],
                        schema(size),
                        "{done}"
                    );
                }
            });
        }
    });
    for (id, other) in [(1, 1), (2, 2), (3, 0)] {
        kafka.stop_node(id);
        let done = nodes[other].register(&format!("t{id}"), 1000 + id.unsigned_abs());
        assert_eq!(done["id"], 30 + id, "{done}");
        assert_eq!(alone.rest.register(&format!("u{id}"), 1)["version"], 1);
        kafka.restart_node(id).unwrap();
        eventually(|| {
            let arguments = "topics --describe --under-replicated-partitions --bootstrap-server";
            ottla(arguments).arg(kafka.bootstrap_servers()).output().unwrap().stdout.is_empty()
        });
    }
}

/// Sends what a node decided when the topic was empty: id 1 for `schema(99)`. True if it is appended.
fn send_late_batch(kafka: &TestBroker) -> bool {
    let key = br#"{"keytype":"SCHEMA","subject":"s1","version":1,"magic":1}"#;
    let value = json!({ "subject": "s1", "version": 1, "id": 1, "schema": schema(99) }).to_string();
    let mut batch = Batch::new(Duration::ZERO);
    let producer_id = ProducerId(i64::from_be_bytes(*b"OttlaSR\0"));
    batch.sequence = Some(Sequence { producer_id, epoch: ProducerEpoch(0), number: 0 });
    let headers = vec![(&b"ottla.write"[..], Some(&b"0:7"[..]))];
    batch.push(
        &NewRecord { key: Some(key), value: Some(value.as_bytes()), headers },
        wall_now(),
        (),
    );
    let records = Some(Records::Bytes(batch.encode(Compression::of(Codec::None), false).unwrap()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let topic_data =
        vec![TopicProduceData { name: "_schemas".into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let response: ProduceResponse =
        Client::connect(kafka.bootstrap_servers().parse().unwrap()).call(9, &request);
    response.responses[0].partition_responses[0].base_offset > 0
}

fn stored(kafka: &TestBroker) -> Vec<Value> {
    let values = tool(kafka, "consume _schemas --stop-at-end");
    values.lines().map(|line| serde_json::from_str(line).unwrap_or_default()).collect()
}

#[test]
fn the_log_refuses_an_outdated_decision() {
    let kafka = builder().schema_registry().start().unwrap();
    // It counts as a duplicate during five batches, and then as out of order.
    for size in 1..=7 {
        assert_eq!(
            Rest::of(kafka.schema_registry_url()).register(&format!("s{size}"), size)["id"],
            size
        );
        assert!(!send_late_batch(&kafka));
    }
    assert_eq!(stored(&kafka).len(), 7);
}

#[test]
fn one_that_arrives_after_its_producer_has_expired_is_overwritten() {
    let kafka = builder().setting("producer.id.expiration.ms", 1);
    let kafka = kafka.setting("producer.id.expiration.check.interval.ms", 10);
    let kafka = kafka.schema_registry().start().unwrap();
    let rest = Rest::of(kafka.schema_registry_url());
    rest.register("s1", 1);
    eventually(|| send_late_batch(&kafka));
    eventually(|| stored(&kafka).last().unwrap()["schema"] == schema(1));
    assert_eq!(rest.get("/schemas/ids/1")["schema"], schema(1));
    assert_eq!(rest.register("s2", 2)["id"], 2);
}

#[test]
fn a_write_that_is_repeated_is_stored_once() {
    let kafka = builder().start().unwrap();
    let alone = Alone::start(kafka.bootstrap_servers(), &[("KAFKASTORE_CLIENT_ID", "with-faults")])
        .unwrap();
    let errors = ["NOT_ENOUGH_REPLICAS", "OUT_OF_ORDER_SEQUENCE_NUMBER"].map(Effect::error);
    let lost = [Effect::LoseResponse, Effect::error_after("REQUEST_TIMED_OUT")];
    for (size, effect) in (1..).zip(errors.into_iter().chain(lost)) {
        kafka.faults().add_rule(Rule::new("Produce", effect).times(1)).unwrap();
        assert_eq!(alone.rest.register(&format!("s{size}"), size)["id"], size);
    }
    kafka
        .faults()
        .add_rule(Rule::new("Produce", Effect::error("TOPIC_AUTHORIZATION_FAILED")))
        .unwrap();
    assert_eq!(alone.rest.register("refused", 5)["error_code"], 50001);
    assert_eq!(alone.rest.get("/schemas/ids/5")["error_code"], 40403);
    // The record without a value begins a new epoch.
    assert_eq!(
        Value::from_iter(stored(&kafka).iter().map(|it| it["id"].clone())),
        json!([1, null, 2, 3, 4])
    );
}

#[test]
fn it_only_reads_beside_a_confluent_registry() {
    let kafka =
        builder().setting("group.initial.rebalance.delay.ms", 0).schema_registry().start().unwrap();
    let rest = Rest::of(kafka.schema_registry_url());
    rest.register("a", 1);
    let mut client = ottla_client::Client::of(kafka.bootstrap_servers().parse().unwrap());
    let join = JoinGroupRequest {
        group_id: "schema-registry".into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "sr".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "v0".into(), ..Default::default() }],
        ..Default::default()
    };
    let member_id = client.retry(|client| {
        client.coordinator(&join.group_id)?;
        let joined: JoinGroupResponse = client.any()?.call_up_to(3, &join)?;
        ottla_client::check(joined.error_code, None).map(|()| joined.member_id)
    });
    assert!(
        rest.register("b", 2)["message"]
            .to_string()
            .contains("Confluent Schema Registry is running")
    );
    assert_eq!(rest.register("a", 1)["id"], 1);
    let leave = LeaveGroupRequest {
        group_id: join.group_id,
        member_id: member_id.unwrap(),
        ..Default::default()
    };
    let _: LeaveGroupResponse = client.any().unwrap().call_up_to(2, &leave).unwrap();
    assert_eq!(rest.register("b", 2)["id"], 2);
}

#[test]
fn unsafe_topics_and_settings_are_refused() {
    let kafka = builder().topic("_schemas", 1).topic("wide", 2).schema_registry().start().unwrap();
    for (variable, reason) in [
        (("KAFKASTORE_TOPIC", "_schemas"), "cleanup.policy=delete"),
        (("KAFKASTORE_TOPIC", "wide"), "2 partitions"),
        (("RESOURCE_EXTENSION_CLASS", "a.Security"), "Java plugin"),
        (("AUTHENTICATION_METHOD", "BASIC"), "authentication.realm"),
        (("KAFKASTORE_BOOTSTRAP_SERVERS", "SSL://127.0.0.1:0"), "kafkastore.security.protocol"),
    ] {
        let log = Alone::start(kafka.bootstrap_servers(), &[variable]).err().unwrap();
        assert!(log.contains(reason), "{log}");
    }
    let rest = Rest::of(kafka.schema_registry_url());
    assert!(rest.register("a", 1)["message"].to_string().contains("cleanup.policy=delete"));
    tool(&kafka, "configs --alter --topic _schemas --add-config cleanup.policy=compact");
    eventually(|| rest.register("a", 1)["id"] == 1);
    tool(&kafka, "topics --delete --topic _schemas");
    eventually(|| rest.register("b", 2)["message"].to_string().contains("was deleted"));
    assert_eq!(rest.get("/schemas/ids/1")["schema"], schema(1));
    tool(&kafka, "topics --create --topic _schemas --config cleanup.policy=compact");
    eventually(|| rest.register("b", 2)["id"] == 2);
}

#[test]
fn other_sites_and_large_bodies_are_refused() {
    let kafka = builder().schema_registry().start().unwrap();
    let rest = Rest::of(kafka.schema_registry_url());
    let named = rest.with("host", "registry.example.com");
    assert_eq!(rest.with("origin", "http://example.com").register("a", 1)["error_code"], 403);
    assert_eq!(
        named.with("origin", "http://registry.example.com").register("a", 1)["error_code"],
        421
    );
    assert_eq!(rest.with("content-type", "text/plain").register("a", 1)["error_code"], 415);
    for (bytes, code) in [(1 << 20, 42209), (5 << 20, 413)] {
        let schema = format!(r#"{{"type":"int","note":"{}"}}"#, "x".repeat(bytes));
        assert_eq!(
            rest.send("POST", "/subjects/a/versions", &json!({ "schema": schema }))["error_code"],
            code
        );
    }
    assert_eq!(rest.register("b", 2)["id"], 1);
}

#[test]
fn only_an_opened_registry_lets_programs_use_any_host_name() {
    let status =
        |rest: &Rest<'_>, host| rest.with("host", host).get("/config")["error_code"].as_i64();
    let private = builder().schema_registry().start().unwrap();
    let opened = builder().setting("ottla.schema.registry.listener", ":0").start().unwrap();
    let alone = Alone::start(private.bootstrap_servers(), &[]).unwrap();
    for (rest, refusal) in [
        (&Rest::of(private.schema_registry_url()), Some(421)),
        (&alone.rest, Some(421)),
        (&Rest::of(opened.schema_registry_url()), None),
    ] {
        assert_eq!(status(rest, "host.docker.internal:8081"), None);
        assert_eq!(status(rest, "a-printer.local"), refusal);
        assert_eq!(status(rest, "registry.example.com"), refusal);
    }
}

/// With SASL and ACLs. The password of `admin` and `ann` is `pw`.
fn secured() -> TestBrokerBuilder {
    builder()
        .setting("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .setting("inter.broker.listener.name", "PLAINTEXT")
        .setting("sasl.enabled.mechanisms", "PLAIN")
        .setting("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .setting(
            "listener.name.plaintext.plain.sasl.jaas.config",
            format!("{PLAIN} user_admin=pw user_ann=pw;"),
        )
        .setting("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .setting("super.users", "User:admin")
}

fn allow_ann(kafka: &TestBroker, rights: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=";
    std::fs::write(&file, format!("{text}{PLAIN} username=admin password=pw;")).unwrap();
    let path = file.path().display();
    tool(kafka, &format!("acls --add --allow-principal User:ann {rights} --command-config {path}"));
}

#[test]
fn a_secured_broker_applies_tls_logins_and_the_acls_of_topics() {
    let authority = Authority::new();
    let kafka =
        authority.settings("node").iter().fold(secured(), |all, it| all.setting(&it.0, &it.1));
    let kafka = kafka.setting("ottla.http.ssl.enable", true).schema_registry().start().unwrap();
    assert!(kafka.schema_registry_url().starts_with("https://"));
    let plain = Rest::of(kafka.schema_registry_url());
    assert_eq!(plain.login("admin:pw").get("/subjects")["error_code"], 403);
    let tls = ClientTls::new(&lookup(&authority.trust())).unwrap();
    let rest = Rest { tls: Some(&tls), ..plain };
    assert_eq!(rest.get("/subjects")["error_code"], 401);
    assert_eq!(rest.login("ann:wrong").get("/subjects")["error_code"], 401);
    assert_eq!(rest.login("admin:pw").register("pay-value", 1)["id"], 1);
    let ann = rest.login("ann:pw");
    assert_eq!(ann.register("orders-value", 2)["error_code"], 40301);
    allow_ann(&kafka, "--operation Write --topic orders --topic :.eu:orders");
    eventually(|| ann.register("orders-value", 2)["id"] == 2);
    eventually(|| ann.register(":.eu:orders-key", 2)["id"] == 1);
    assert_eq!(ann.get("/subjects"), json!([":.eu:orders-key", "orders-value"]));
    for (method, path) in [
        ("GET", "/schemas/ids/1"),
        ("DELETE", "/subjects/orders-value"),
        ("PUT", "/config/orders-value"),
        ("PUT", "/config"),
        ("PUT", "/mode/orders-value"),
    ] {
        assert_eq!(ann.send(method, path, &json!({}))["error_code"], 40301, "{method} {path}");
    }
}

#[test]
fn alone_it_takes_the_variables_and_logins_of_confluents_image() {
    let kafka = secured().start().unwrap();
    allow_ann(&kafka, "--operation Describe --group schema-registry");
    allow_ann(&kafka, "--producer --topic _schemas");
    allow_ann(&kafka, "--operation Read --operation DescribeConfigs --topic _schemas");
    let directory = tempfile::tempdir().unwrap();
    let [jaas, users] = ["jaas", "users"].map(|name| directory.path().join(name));
    std::fs::write(&users, "bob: secret,admin\neve: secret,guest\n").unwrap();
    let realm = format!(
        "R {{ org.eclipse.jetty.jaas.spi.PropertyFileLoginModule required file={users:?}; }};"
    );
    std::fs::write(&jaas, format!("{realm} KafkaClient {{ {PLAIN} username=ann password=pw; }};"))
        .unwrap();
    let variables = [
        ("OPTS", &*format!("-Djava.security.auth.login.config={}", jaas.display())),
        ("KAFKASTORE_SECURITY_PROTOCOL", "SASL_PLAINTEXT"),
        ("KAFKASTORE_SASL_MECHANISM", "PLAIN"),
        ("AUTHENTICATION_METHOD", "BASIC"),
        ("AUTHENTICATION_REALM", "R"),
        ("AUTHENTICATION_ROLES", "admin"),
        ("SCHEMA_COMPATIBILITY_LEVEL", "none"),
        ("ACCESS_CONTROL_ALLOW_ORIGIN", "http://ui.test"),
        ("DEBUG", "true"),
    ];
    for size in 1..=2 {
        let alone = Alone::start(kafka.bootstrap_servers(), &variables).unwrap();
        assert!(alone.log.contains("debug has no effect"), "{}", alone.log);
        assert!(
            ottla("healthcheck --timeout 60")
                .envs(alone.variables.clone())
                .output()
                .unwrap()
                .status
                .success()
        );
        assert_eq!(alone.rest.get("/subjects")["error_code"], 401);
        assert_eq!(alone.rest.login("eve:secret").get("/subjects")["error_code"], 401);
        let bob = alone.rest.login("bob:secret").with("origin", "http://ui.test");
        assert_eq!(bob.register("a", size)["version"], size);
        assert_eq!(bob.send("DELETE", "/subjects/a", &Value::Null)["error_code"], 403);
    }
}
