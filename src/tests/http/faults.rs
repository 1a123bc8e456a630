//! The JSON API of failures on demand.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::use_topic;
use crate::testing::node::Node;
use crate::testing::secured::SecuredCluster;

const ON: (&str, &str) = ("ottla.faults.enable", "true");
const HTTP: (&str, &str) = ("ottla.http.listener", "127.0.0.1:0");
const PROGRAM: &str = "Host: localhost\r\nContent-Type: application/json; charset=utf-8";
const RULE: &str = r#"{"api":"Produce","topic":"t","effect":"delay","delay_ms":1,"times":5}"#;

fn send(address: SocketAddr, headers: &str, request: &str, body: &str) -> (u16, Value) {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = Vec::new();
    // A body that is too large is not read, which resets the connection after the response.
    let _ = stream.read_to_end(&mut response);
    let (head, body) = str::from_utf8(&response).unwrap().split_once("\r\n\r\n").unwrap();
    assert!(!head.contains("access-control"), "{head}");
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
}

#[test]
fn when_off_the_routes_say_how_to_turn_it_on() {
    let node = Node::start(&[HTTP]);
    for request in ["GET /faults/rules", "POST /faults/rules", "POST /faults/actions/reset"] {
        let (status, body) = send(node.http_address(), PROGRAM, request, RULE);
        assert!(status == 403 && body.to_string().contains("ottla.faults.enable=true"), "{body}");
    }
}

#[test]
fn rules_are_added_counted_and_removed_and_requests_listed() {
    let node = Node::start(&[ON, HTTP, ("offsets.topic.num.partitions", "1")]);
    let ask = |request: &str, body| send(node.http_address(), PROGRAM, request, body);
    let mut rule: Value = serde_json::from_str(RULE).unwrap();
    (rule["id"], rule["hits"]) = (1.into(), 0.into());
    assert_eq!(ask("POST /faults/rules", RULE), (200, rule.clone()));
    use_topic(&mut node.client(), "t", "g");
    rule["hits"] = 1.into();
    assert_eq!(ask("GET /faults/rules", "").1, json!({ "rules": [rule] }));
    assert_eq!(ask("GET /faults/rules/1", "").1, rule);
    let requests = ask("GET /faults/requests", "").1["requests"].as_array().unwrap().clone();
    let produce = requests.iter().find(|request| request["api"] == "Produce").unwrap();
    assert_eq!((&produce["rule"], &produce["topics"]), (&json!(1), &json!(["t"])));
    assert_eq!(produce["acks"], -1);
    let fetch = requests.iter().find(|request| request["api"] == "Fetch").unwrap();
    assert_eq!(fetch["isolation_level"], "read_uncommitted");
    assert!(requests[0]["error"].is_string(), "the topic does not exist at first");
    let last = ask(&format!("GET /faults/requests?after={}", requests.len() - 1), "").1;
    assert_eq!(last, json!({ "requests": [requests.last()] }));
    assert_eq!(last["requests"][0]["group"], "g");
    let page = |path| send(node.http_address(), "Host: localhost\r\nottla-view: 1", path, "").1;
    assert_eq!(page("GET /api/overview")["faults"], true);
    assert_eq!(page("GET /api/groups")["total"], 1);
    assert_eq!(page("GET /api/faults")["requests"][0], last["requests"][0]);
    assert_eq!(
        page("GET /api/faults?filter=+pROD+"),
        json!({ "rules": [rule], "requests": [produce], "matching": 1, "kept": {"1": 1}, "cluster": false })
    );
    assert_eq!(ask("DELETE /faults/rules/1", ""), (200, rule));
    assert_eq!(ask("POST /faults/rules", RULE).1["id"], 2);
    for name in ["rules", "requests"] {
        assert_eq!(ask(&format!("DELETE /faults/{name}"), ""), (200, json!({})));
        assert_eq!(ask(&format!("GET /faults/{name}"), "").1, json!({ name: [] }));
    }
    let large = " ".repeat(ottla_http::faults::MAX_BODY_BYTES + 1);
    for (request, body, status, text) in [
        ("GET /faults/rules/1", "", 404, "no rule 1"),
        ("GET /faults/rules?api=Fetch", "", 400, "no query"),
        ("GET /faults/requests?before=1", "", 400, "after=ID"),
        ("GET /faults", "", 404, "/faults/requests"),
        ("PUT /faults/rules", "", 405, "GET, POST, DELETE"),
        ("POST /faults/rules", "[]", 400, "JSON object"),
        ("POST /faults/rules", large.as_str(), 413, "16384 bytes"),
    ] {
        let found = ask(request, body);
        assert!(found.0 == status && found.1["error"].to_string().contains(text), "{found:?}");
    }
}

#[test]
fn actions_check_their_fields_and_a_reset_removes_topics_rules_and_requests() {
    let retention = ("log.retention.hours", "168");
    let node = Node::start(&[ON, HTTP, retention, ("offsets.topic.num.partitions", "1")]);
    let act = |name, body| {
        send(node.http_address(), PROGRAM, &format!("POST /faults/actions/{name}"), body)
    };
    use_topic(&mut node.client(), "t", "g");
    for (name, body, status, text) in [
        ("explode", "", 404, "expire-member, move-leader"),
        ("kill-node", r#"{"node":1}"#, 404, "ottla cluster"),
        ("rebalance", "", 400, "group is missing"),
        ("rebalance", r#"{"group":"nobody"}"#, 404, "nobody"),
        ("expire-member", r#"{"group":"g","client":"c"}"#, 400, "group, member"),
        ("time-out-transaction", r#"{"transactional_id":"none"}"#, 404, "none"),
        ("move-leader", r#"{"topic":"t","partition":-1}"#, 400, "partition must be"),
        ("run-compaction", r#"{"topic":"t"}"#, 409, "compact"),
    ] {
        let found = act(name, body);
        assert!(
            found.0 == status && found.1["error"].to_string().contains(text),
            "{name} {found:?}"
        );
    }
    // The records are from 1970.
    let partition = json!({ "topic": "t", "partition": 0, "start_offset": 3, "end_offset": 3 });
    assert_eq!(act("run-retention", r#"{"topic":"t"}"#).1, json!({ "partitions": [partition] }));
    assert_eq!(send(node.http_address(), PROGRAM, "POST /faults/rules", RULE).0, 200);
    assert_eq!(act("reset", ""), (200, json!({})));
    let faults = node.faults();
    assert!(faults.rules().is_empty() && faults.requests().is_empty());
    assert!(node.parts().image.borrow().topic("t").is_none());
    drop(node);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    assert!(runtime.block_on(faults.reset()).unwrap_err().to_string().contains("stopped"));
}

#[test]
fn a_refused_reset_keeps_the_rules() {
    let node = Node::start(&[ON, HTTP, ("delete.topic.enable", "false")]);
    assert_eq!(send(node.http_address(), PROGRAM, "POST /faults/rules", RULE).0, 200);
    assert_eq!(send(node.http_address(), PROGRAM, "POST /faults/actions/reset", "").0, 409);
    assert_eq!(node.faults().rules().len(), 1);
}

#[test]
fn pages_of_other_sites_are_refused() {
    let node = Node::start(&[ON, HTTP]);
    let json = "Content-Type: application/json";
    for (request, headers, status) in [
        ("POST", "Host: localhost\r\nContent-Type: text/plain".to_owned(), 415),
        ("POST", "Host: localhost\r\nContent-Type: text/plain; application/json".to_owned(), 415),
        ("POST", "Host: localhost".to_owned(), 415),
        ("POST", format!("Host: localhost:1\r\nOrigin: http://localhost:2\r\n{json}"), 403),
        ("POST", format!("Host: localhost\r\nOrigin: null\r\n{json}"), 403),
        ("OPTIONS", "Host: localhost\r\nOrigin: http://example.com".to_owned(), 403),
        ("GET", "Host: localhost\r\nSec-Fetch-Site: same-site".to_owned(), 403),
        ("POST", format!("Host: example.com\r\nOrigin: http://example.com\r\n{json}"), 421),
        ("GET", "Host: example.com".to_owned(), 421),
        ("GET", "Host: [::1]:9404\r\nSec-Fetch-Site: none".to_owned(), 200),
    ] {
        let found = send(node.http_address(), &headers, &format!("{request} /faults/rules"), RULE);
        assert_eq!(found.0, status, "{request} {headers}");
    }
    assert!(node.faults().rules().is_empty());
}

#[test]
fn a_secured_broker_needs_a_super_user() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for class in [authorizer, ""] {
        let mut cluster = SecuredCluster::new();
        let open = ("allow.everyone.if.no.acl.found", "true");
        cluster.add(&[ON, open, ("authorizer.class.name", class)]).unwrap();
        for request in ["GET /faults/requests", "POST /faults/rules", "GET /api/faults"] {
            let statuses =
                ["", "admin:wrong", "alice:alice-secret", "admin:admin-secret"].map(|it| {
                    let login = format!("\r\nAuthorization: Basic {}", STANDARD.encode(it));
                    let login = if it.is_empty() { "" } else { &login };
                    let headers = format!("{PROGRAM}\r\nottla-view: 1{login}");
                    send(cluster.node(1).http_address().unwrap(), &headers, request, RULE).0
                });
            assert_eq!(statuses, [401, 401, 403, 200], "{request}");
        }
    }
    // Nobody can log in here.
    let settings = [("authorizer.class.name", authorizer), ("super.users", "User:ANONYMOUS")];
    let node = Node::start(&[[ON, HTTP], settings].concat());
    assert_eq!(send(node.http_address(), PROGRAM, "GET /faults/rules", "").0, 403);
}
