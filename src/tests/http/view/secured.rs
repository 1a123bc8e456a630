//! The page and the metrics of secured brokers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_diagnostics::charts::TAG;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use ottla_security::tls::{ClientTls, server_name};
use ottla_system::testing::attempts;
use ottla_system::testing::certificates::{Authority, lookup};
use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;

use crate::testing::node::Node;
use crate::testing::secured::SecuredCluster;

const ALICE_READS_OPEN: &str = "principal=User:alice&host=*&permission=ALLOW&operation=READ&\
                                resource=TOPIC&pattern=LITERAL&name=open";

/// The status and body of the response. `request` is a path, and a form after a blank.
fn send(mut stream: impl Read + Write, login: &str, request: &str) -> (u16, String) {
    let (method, (path, form)) = match request.split_once(' ') {
        Some(parts) => ("POST", parts),
        None => ("GET", (request, "")),
    };
    let mut headers = format!("Host: localhost\r\nottla-view: 1\r\nContent-Length: {}", form.len());
    if !login.is_empty() {
        headers += &format!("\r\nAuthorization: Basic {}", STANDARD.encode(login));
    }
    let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{form}");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

pub fn plain(address: SocketAddr, login: &str, request: &str) -> (u16, String) {
    send(TcpStream::connect(address).unwrap(), login, request)
}

fn encrypted(address: SocketAddr, tls: &[(String, String)], login: &str, request: &str) -> u16 {
    let config = ClientTls::new(&lookup(tls)).unwrap().config();
    let session = ClientConnection::new(config, server_name("localhost").unwrap()).unwrap();
    send(StreamOwned::new(session, TcpStream::connect(address).unwrap()), login, request).0
}

fn a_test_reads_only_what_its_user_may(page: SocketAddr) {
    let matches =
        |login, topic| plain(page, login, &format!("/wait/matches?topic={topic}&count=1"));
    assert!(matches("alice:alice-secret", "open").1.contains(r#""value":"text""#));
    for topic in ["listed", "hidden", "absent"] {
        assert_eq!(matches("alice:alice-secret", topic).0, 403, "{topic}");
    }
    assert_eq!(["", "alice:wrong"].map(|login| matches(login, "open").0), [401, 401]);
}

#[test]
fn a_user_has_only_their_own_rights_also_on_other_brokers() {
    let cluster = SecuredCluster::start(&[]);
    let page = cluster.node(2).http_address().unwrap();
    let ask = |user: &str, request: &str| {
        plain(page, &format!("{user}:{user}-secret"), &format!("/api/{request}"))
    };
    // Coordinators and leaders may still be loading.
    let data = |user: &str, request: &str| -> Value {
        let found = attempts().map(|()| ask(user, request)).find(|(status, _)| *status != 502);
        let (status, body) = found.unwrap();
        assert_eq!(status, 200, "{request}: {body}");
        serde_json::from_str(&body).unwrap()
    };
    for topic in ["open", "listed", "hidden"] {
        cluster.administer(&format!("topics --create --topic {topic} --replica-assignment 1"));
        data("admin", &format!("produce name={topic}&value=text"));
        // One on each broker.
        for group in ["a", "b"] {
            let reset = "--reset-offsets --to-earliest --execute";
            cluster.administer(&format!("consumer-groups --group {group} --topic {topic} {reset}"));
        }
    }
    assert_eq!(data("admin", "groups")["total"], 2);
    assert_eq!(["topics", "groups"].map(|all| data("alice", all)["total"].clone()), [0, 0]);
    let allow = |right: &str| {
        cluster.administer(&format!("acls --add --allow-principal User:alice --operation {right}"));
    };
    allow("Read --topic open");
    allow("Describe --topic listed");
    for request in ["group?name=a", "group?name=b", "topic?name=hidden", "topic?name=absent"] {
        assert_eq!(ask("alice", request).0, 403, "{request}");
    }
    allow("Describe --group a --group b");
    let records = data("alice", "records?topic=open&from=oldest");
    assert_eq!(records["records"][0]["value"]["size"], 4);
    a_test_reads_only_what_its_user_may(page);
    for request in ["overview", "topics?internal=true", "groups", "group?name=a", "group?name=b"] {
        assert!(!data("alice", request).to_string().contains("hidden"), "{request}");
    }
    let (overview, topic) = (data("alice", "overview"), data("alice", "topic?name=listed"));
    assert_eq!((&overview["topics"], &overview["counters"]), (&2.into(), &Value::Null));
    assert_eq!(
        (&topic["settings"][0], &topic["partitions"][0]["size"]),
        (&Value::Null, &Value::Null)
    );
    for request in [
        "records?topic=listed&from=oldest",
        "record?topic=listed&partition=0&offset=0",
        "consumers?name=hidden",
        "broker?id=1",
        "history",
        "history?topic=open",
        "reset-offsets?name=a&topic=open&to=shift&at=1",
        "empty-topic name=open&before=0:1",
        "add-partitions name=open&partitions=2",
        "produce name=open&value=text",
        "create-topic name=new",
        "delete-topic name=open",
        "set-topic-setting name=open&key=retention.ms&value=1",
        "set-broker-setting name=1&key=message.max.bytes&value=5000",
        "delete-group name=a",
        "delete-group name=b",
        "reset-offsets name=a&topic=open&to=latest",
        "reset-offsets name=b&topic=open&to=latest",
    ] {
        assert_eq!(ask("alice", request).0, 403, "{request}");
    }
    allow("Read --group a --group b");
    for group in ["a", "b"] {
        assert_eq!(ask("alice", &format!("reset-offsets name={group}&to=latest")).0, 403);
        data("alice", &format!("reset-offsets name={group}&topic=open&to=latest"));
    }
}

#[test]
fn the_history_of_all_brokers_has_only_what_the_user_may_describe() {
    let cluster = SecuredCluster::start(&[]);
    let page = cluster.node(2).http_address().unwrap();
    let ask = |user: &str, request: &str| {
        plain(page, &format!("{user}:{user}-secret"), &format!("/api/{request}"))
    };
    for topic in ["open", "hidden"] {
        cluster.administer(&format!("topics --create --topic {topic} --replica-assignment 1"));
        assert!(attempts().any(|()| ask("admin", &format!("produce name={topic}")).0 == 200));
        for group in ["a", "b"] {
            let reset = "--reset-offsets --to-earliest --execute";
            cluster.administer(&format!("consumer-groups --group {group} --topic {topic} {reset}"));
        }
    }
    let rights = "--operation Describe --cluster --topic open --group a --group b";
    cluster.administer(&format!("acls --add --allow-principal User:alice {rights}"));
    // Both brokers have their part, which the first sample shows.
    let history =
        |user| -> Value { serde_json::from_str(&ask(user, "history?flows=true").1).unwrap() };
    assert!(attempts().any(|()| {
        let flows = history("admin")["flows"].take();
        let is_of_hidden = |it: &&Value| it["topic"] == "hidden" && it["measure"] != "reads";
        flows.as_array().unwrap().iter().filter(is_of_hidden).count() == 3
    }));
    let seen = history("alice").to_string();
    assert!(seen.contains("open") && !seen.contains("hidden"), "{seen}");
    assert_eq!(
        ["topic=hidden", "group=c"].map(|it| ask("alice", &format!("history?{it}")).0),
        [403; 2]
    );
}

#[test]
fn only_nodes_get_the_history_of_a_broker() {
    let mut cluster = SecuredCluster::new();
    let open = [("super.users", "User:controller"), ("allow.everyone.if.no.acl.found", "true")];
    cluster.add(&open).unwrap();
    let unknown_tagged_fields = vec![RawTaggedField { tag: TAG, data: "{}".into() }];
    let request = DescribeClusterRequest { unknown_tagged_fields, ..Default::default() };
    let has_report = || {
        let response: DescribeClusterResponse = cluster.client().call(&request).unwrap();
        !response.unknown_tagged_fields.is_empty()
    };
    assert!(has_report());
    cluster.administer("acls --add --allow-principal User:admin --operation Alter --cluster");
    assert!(attempts().any(|()| !has_report()));
}

#[test]
fn members_that_read_a_hidden_topic_are_hidden_whichever_broker_coordinates() {
    let cluster = SecuredCluster::start(&[]);
    cluster.administer("topics --create --topic hidden");
    cluster.administer("acls --add --allow-principal User:alice --operation Describe --group *");
    let (mut client, page) = (cluster.client(), cluster.node(2).http_address().unwrap());
    // One on each broker.
    for group in ["a", "b"] {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["hidden".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        assert!(attempts().any(|()| {
            let coordinator = client.retry(|client| client.coordinator(group)).unwrap();
            let response: ConsumerGroupHeartbeatResponse =
                client.call_broker(coordinator, &join).unwrap();
            response.assignment.is_some_and(|it| !it.topic_partitions.is_empty())
        }));
        let ask = |login| plain(page, login, &format!("/api/group?name={group}")).0;
        assert_eq!(["admin:admin-secret", "alice:alice-secret"].map(ask), [200, 403], "{group}");
    }
}

#[test]
fn with_tls_only_probes_are_open_and_guesses_are_limited() {
    let mut cluster = SecuredCluster::new();
    let settings =
        [("ottla.http.ssl.enable", "true"), ("listener.name.http.ssl.client.auth", "requested")];
    cluster.add(&settings).unwrap();
    let (page, trust) = (cluster.node(1).http_address().unwrap(), cluster.authority.trust());
    assert_eq!(plain(page, "", "/health").0, 200);
    for path in ["/metrics", "/api/overview"] {
        assert_eq!(plain(page, "admin:admin-secret", path).0, 403);
        assert_eq!(encrypted(page, &trust, "", path), 401);
        assert_eq!(encrypted(page, &trust, "admin:admin-secret", path), 200);
    }
    assert_eq!(encrypted(page, &trust, "alice:alice-secret", "/metrics"), 403);
    let certificate = cluster.authority.settings("carol");
    assert_eq!(encrypted(page, &certificate, "", "/api/overview"), 200);
    assert_eq!(encrypted(page, &certificate, "", "/metrics"), 403);
    let mut guesses = attempts().map(|()| encrypted(page, &trust, "admin:guess", "/api/overview"));
    assert_eq!(guesses.find(|status| *status != 401), Some(429));
}

#[test]
fn metrics_need_a_login_if_all_clients_do_unless_the_setting_says_otherwise() {
    let open = [("ottla.http.metrics.login.enable", "false")];
    for (settings, status) in [(&[][..], 401), (&open, 200)] {
        let mut cluster = SecuredCluster::new();
        cluster.add(settings).unwrap();
        let page = cluster.node(1).http_address().unwrap();
        assert_eq!(plain(page, "", "/metrics").0, status);
        assert_eq!(plain(page, "admin:admin-secret", "/metrics").0, 200);
        for probe in ["/health", "/ready", "/in-sync"] {
            assert!(attempts().any(|()| plain(page, "", probe).0 == 200), "{probe}");
        }
    }
}

#[test]
fn a_secured_broker_without_users_shows_nothing() {
    let stores = Authority::new().settings("node");
    let mut settings = Vec::from_iter(stores.iter().map(|(a, b)| (a.as_str(), b.as_str())));
    settings.extend([
        ("ottla.http.listener", "127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ]);
    let node = Node::start(&settings);
    assert_eq!(plain(node.http_address(), "a:b", "/api/overview").0, 403);
    assert_eq!(plain(node.http_address(), "", "/metrics").0, 200);
}

#[test]
fn a_password_is_not_enough_where_the_listener_also_requires_a_certificate() {
    let required = ("listener.name.client.ssl.client.auth", "required");
    let named = ("ottla.http.login.listener", "client");
    for (settings, status) in [(&[required][..], 403), (&[required, named], 200)] {
        let mut cluster = SecuredCluster::new();
        cluster.add(settings).unwrap();
        let page = cluster.node(1).http_address().unwrap();
        assert_eq!(plain(page, "admin:admin-secret", "/api/overview").0, status);
    }
}

#[test]
fn acls_users_and_quotas_need_rights_on_the_cluster() {
    let mechanisms = ("listener.name.client.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512");
    let cluster = SecuredCluster::start(&[mechanisms]);
    let page = cluster.node(2).http_address().unwrap();
    let admin = |request: &str| plain(page, "admin:admin-secret", &format!("/api/{request}"));
    let alice = |request: &str| plain(page, "alice:alice-secret", &format!("/api/{request}")).0;
    for (list, add, remove, fields, value) in [
        ("acls", "create-acl", "delete-acl", ALICE_READS_OPEN, ""),
        ("users", "set-user", "delete-user", "name=__b&mechanism=SCRAM-SHA-512", "&password=p"),
        ("quotas", "set-quota", "set-quota", "user=&client=c&key=producer_byte_rate", "&value=5"),
    ] {
        for (change, total) in
            [(format!("{add} {fields}{value}"), 1), (format!("{remove} {fields}"), 0)]
        {
            let preview = format!("{change}&check=true");
            assert_eq!([alice(list), alice(&change), alice(&preview)], [403; 3], "{change}");
            let steps = admin(&preview);
            assert!(steps.0 == 200 && admin(&change) == steps, "{change}: {steps:?}");
            assert!(attempts().any(|()| admin(list).1.contains(&format!("\"total\":{total}"))));
        }
    }
    assert_eq!(admin(&format!("delete-acl {}", ALICE_READS_OPEN.replace("READ", "ANY"))).0, 400);
    assert_eq!(admin("set-user name=a:b&password=p").0, 400);
    for user in ["alice", "alice2", "*"] {
        assert_eq!(
            admin(&format!("create-acl {}", ALICE_READS_OPEN.replace("alice", user))).0,
            200
        );
    }
    let of_alice = admin("acls?user=alice").1;
    assert!(of_alice.contains(r#""total":2"#) && !of_alice.contains("alice2"), "{of_alice}");
}
