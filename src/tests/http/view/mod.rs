//! The data of the page, from a whole broker.

mod previews;
mod rights;
mod schemas;
pub mod secured;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::Client;
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::compression::{Codec, Compression};
use ottla_system::testing::attempts;
use ottla_types::Timestamp;
use serde_json::Value;

use super::{ask, ask_with, produce, use_topic, with_share_group};
use crate::testing::node::Node;

const OWN: &str = "Host: localhost:9404\r\nottla-view: 1";

fn node() -> Node {
    node_with(&[])
}

fn node_with(more: &[(&str, &str)]) -> Node {
    let usual = [
        ("ottla.http.listener", "127.0.0.1:0"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ];
    Node::start(&[&usual, more].concat())
}

/// The data for the page at that path.
fn data(node: &Node, path: &str) -> Value {
    let answer = ask_with(node, &format!("GET /api/{path}"), OWN);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {answer}");
    serde_json::from_str(body).unwrap()
}

/// A batch whose values are these numbers in words.
fn batch(codec: Codec, numbers: std::ops::Range<i64>, padding: usize) -> bytes::Bytes {
    let compression = Compression::of(codec);
    let mut batch = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
    for number in numbers {
        let value = format!("Number {number}.{}", " ".repeat(padding));
        batch.append(Timestamp(number), Some(b"key"), Some(value.as_bytes()));
    }
    batch.build().unwrap()
}

/// The offsets of all pages, one after another.
fn offsets(node: &Node, query: &str) -> Vec<i64> {
    let (mut offsets, mut next) = (Vec::new(), String::new());
    loop {
        let page = data(node, &format!("records?topic=numbers&{query}{next}"));
        let records = page["records"].as_array().unwrap().iter();
        offsets.extend(records.map(|record| record["offset"].as_i64().unwrap()));
        if page["more"] == false {
            return offsets;
        }
        next = format!("&next={}", page["next"].as_str().unwrap());
    }
}

#[test]
fn topics_groups_brokers_and_their_settings_are_shown() {
    let node = node();
    use_topic(&mut node.client(), "orders", "<b>group</b>");
    let topics = data(&node, "topics?filter=ORD");
    assert_eq!((&topics["total"], &topics["topics"][0]["records"]), (&1.into(), &3.into()));
    assert_eq!(data(&node, "topics?internal=true")["total"], 2);
    let topic = data(&node, "topic?name=orders");
    assert_eq!(topic["partitions"][0]["end"], 3);
    let is_retention = |one: &&Value| one["name"] == "retention.ms";
    let retention = topic["settings"].as_array().unwrap().iter().find(is_retention).unwrap();
    assert_eq!(
        (&retention["value"], &retention["origin"]),
        (&"-1".into(), &"dynamic, all brokers".into())
    );
    assert_eq!(data(&node, "groups?filter=group+b")["total"], 0);
    let groups = data(&node, "groups");
    assert_eq!(
        (&groups["groups"][0]["name"], &groups["groups"][0]["lag"]),
        (&"<b>group</b>".into(), &2.into())
    );
    let group = data(&node, "group?name=%3Cb%3Egroup%3C%2Fb%3E");
    assert_eq!(
        (&group["state"], &group["partitions"][0]["committed"]),
        (&"Empty".into(), &1.into())
    );
    let overview = data(&node, "overview");
    assert_eq!((&overview["topics"], &overview["counters"]["recordsIn"]), (&2.into(), &4.into()));
    let broker = data(&node, &format!("broker?id={}", overview["nodeId"]));
    assert_eq!(broker["directories"][0]["replicas"], 2);
    assert_eq!(broker["settings"][0]["origin"], "static");
}

#[test]
fn pages_of_records_are_complete_in_both_directions() {
    let node = node();
    let mut client = node.client();
    // Some responses have room for one batch only.
    for (codec, numbers, padding) in [
        (Codec::None, 0..130, 0),
        (Codec::Gzip, 130..131, 0),
        (Codec::None, 131..134, 300_000),
        (Codec::None, 134..137, 300_000),
        (Codec::Zstd, 137..300, 10),
    ] {
        produce(&mut client, "numbers", batch(codec, numbers, padding));
    }
    let all: Vec<i64> = (0..300).collect();
    assert_eq!(offsets(&node, "from=oldest"), all);
    assert_eq!(offsets(&node, "from=offset&at=120"), all[120..]);
    assert_eq!(offsets(&node, "from=time&at=290"), all[290..]);
    assert!(offsets(&node, "from=end").is_empty());
    let backwards: Vec<i64> = all.iter().rev().copied().collect();
    assert_eq!(offsets(&node, "from=newest"), backwards);
    assert_eq!(
        offsets(&node, "from=newest&text=number+13"),
        [139, 138, 137, 136, 135, 134, 133, 132, 131, 130, 13]
    );
    let long = data(&node, "records?topic=numbers&from=offset&at=131");
    let value = &long["records"][0]["value"];
    let text = STANDARD.decode(value["base64"].as_str().unwrap()).unwrap();
    assert_eq!((text.len(), &value["size"]), (1024, &300_011.into()));
    let whole = data(&node, "record?topic=numbers&partition=0&offset=131");
    assert_eq!(whole["value"]["base64"].as_str().unwrap().len(), 300_011_usize.div_ceil(3) * 4);
}

#[test]
fn a_search_from_the_newest_takes_a_large_batch_in_one_page() {
    let node = node();
    let mut client = node.client();
    for first in [0, 100, 200] {
        produce(&mut client, "numbers", batch(Codec::None, first..first + 100, 9000));
    }
    let page = data(&node, "records?topic=numbers&from=newest&text=absent");
    assert!(page["next"].as_str().unwrap().starts_with("0:200@"));
}

#[test]
fn a_batch_that_needs_too_much_memory_is_named() {
    let node = node();
    let mut client = node.client();
    produce(&mut client, "numbers", batch(Codec::Zstd, 0..2, 20 << 20));
    produce(&mut client, "numbers", batch(Codec::Zstd, 2..3, 0));
    for from in ["newest", "oldest"] {
        let page = data(&node, &format!("records?topic=numbers&from={from}"));
        let errors =
            page["records"].as_array().unwrap().iter().map(|record| !record["error"].is_null());
        let expected = if from == "oldest" { [true, false] } else { [false, true] };
        assert_eq!(errors.collect::<Vec<_>>(), expected, "{from}");
    }
}

#[test]
fn data_are_only_for_the_page_itself() {
    let key = "ottla.http.allowed.hosts";
    for invalid in ["https://ui.example.com", "ui.example.com:443", "*"] {
        assert!(ottla_config::Config::from_overrides(&[(key, invalid)]).is_err(), "{invalid}");
    }
    let node = node_with(&[(key, "a.example.com, UI.example.com")]);
    let status = |headers: &str| {
        let answer = ask_with(&node, "GET /api/overview", headers);
        answer["HTTP/1.1 ".len()..].split(' ').next().unwrap().to_owned()
    };
    assert_eq!(status(OWN), "200");
    assert_eq!(status(&format!("{OWN}\r\nOrigin: http://localhost:9404")), "200");
    assert_eq!(status("Host: localhost"), "403", "another site can cause this request");
    assert_eq!(status(&format!("{OWN}\r\nOrigin: http://example.com")), "403");
    assert_eq!(status(&format!("{OWN}\r\nOrigin: null")), "403");
    assert_eq!(status("Host: example.com\r\nottla-view: 1"), "421", "the name leads here");
    let from = |host| status(&format!("Host: {host}\r\nOrigin: https://{host}\r\nottla-view: 1"));
    assert_eq!(["ui.example.com", "ui.example.com:8443"].map(from), ["200"; 2]);
    assert_eq!(["x.ui.example.com", "ui.example.com.org"].map(from), ["421"; 2]);
    assert_eq!(["a-printer.local", "a-printer"].map(from), ["421"; 2], "neighbours can claim them");
    assert!(ask_with(&node, "GET /", "Host: a-printer.local").starts_with("HTTP/1.1 421"));
    assert!(ask_with(&node, "GET /health", "Host: a-printer.local").starts_with("HTTP/1.1 200"));
    let page = ask(&node, "GET /");
    assert!(
        page.contains("content-security-policy: default-src 'none'; script-src 'self'"),
        "{page}"
    );
    assert!(ask(&node, "OPTIONS /api/overview").starts_with("HTTP/1.1 405 "));
}

#[test]
fn invalid_requests_have_errors() {
    let node = node();
    for (path, status) in [
        ("nothing", "404"),
        ("topic", "400"),
        ("topic?name=none", "404"),
        ("group?name=none", "404"),
        ("records?topic=none&from=newest", "404"),
        ("records?topic=none&from=there", "400"),
        ("broker?id=77", "404"),
    ] {
        let answer = ask_with(&node, &format!("GET /api/{path}"), OWN);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {answer}");
        assert!(answer.contains("{\"error\":\""), "{path}: {answer}");
    }
}

/// The status of the response to a form.
fn post(node: &Node, headers: &str, change: &str, form: &str) -> String {
    // The empty line that `ask_with` appends is a field without meaning.
    let rest = format!("{headers}\r\nContent-Length: {}\r\n\r\n{form}&", form.len() + 5);
    ask_with(node, &format!("POST /api/{change}"), &rest)[9..12].to_owned()
}

#[test]
fn an_upload_counts_the_empty_lines_that_it_skips() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    assert_eq!(post(&node, OWN, "create-topic", "name=numbers"), "200");
    // The data is the lines "a", "" and "b".
    let form = "name=numbers&format=lines&check=true&data=YQoKYgo%3D";
    let rest = format!("{OWN}\r\nContent-Length: {}\r\n\r\n{form}&", form.len() + 5);
    let answer = ask_with(&node, "POST /api/upload", &rest);
    assert!(
        answer.contains(r#""read":2"#) && answer.contains("1 empty line is skipped."),
        "{answer}"
    );
}

#[test]
fn changes_must_be_switched_on_and_come_from_the_page() {
    assert_eq!(post(&node(), OWN, "create-topic", "name=numbers"), "403");
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    assert_eq!(post(&node, "Host: localhost", "create-topic", "name=numbers"), "403");
    assert_eq!(post(&node, OWN, "create-topic", "name=numbers&partitions=2"), "200");
    assert_eq!(post(&node, OWN, "produce", "name=numbers&value=one"), "200");
    assert_eq!(offsets(&node, "from=oldest&text=one"), [0]);
    use_topic(&mut node.client(), "numbers", "readers");
    assert_eq!(post(&node, OWN, "delete-group", "name=readers"), "200");
    assert_eq!(post(&node, OWN, "delete-topic", "name=__consumer_offsets"), "403");
    assert_eq!(post(&node, OWN, "delete-topic", "name=numbers"), "200");
    assert_eq!(["topics", "groups"].map(|all| data(&node, all)["total"].clone()), [0, 0]);
}

#[test]
fn only_the_records_before_valid_offsets_are_deleted() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    produce(&mut node.client(), "numbers", batch(Codec::None, 0..3, 0));
    let empty = |before| post(&node, OWN, "empty-topic", &format!("name=numbers&{before}"));
    let forms =
        ["", "before=0:-1", "before=1:0", "before=0:4", "before=0:3&id=other", "before=0:2"];
    assert_eq!(forms.map(empty), ["400", "400", "400", "409", "409", "200"]);
    assert_eq!(offsets(&node, "from=oldest"), [2]);
    let id = data(&node, "topic?name=numbers")["id"].take();
    let delete = |id| post(&node, OWN, "delete-topic", &format!("name=numbers&id={id}"));
    assert_eq!(["other", id.as_str().unwrap()].map(delete), ["409", "200"]);
    assert!(attempts().any(|()| data(&node, "topics")["total"] == 0));
}

#[test]
fn new_records_include_those_of_a_new_partition() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    produce(&mut node.client(), "numbers", batch(Codec::None, 0..3, 0));
    assert_eq!(post(&node, OWN, "add-partitions", "name=numbers&partitions=2"), "200");
    assert!(attempts().any(|()| post(&node, OWN, "produce", "name=numbers&partition=1") == "200"));
    assert_eq!(offsets(&node, "from=end&next=0:3"), [0]);
}

#[test]
fn a_form_with_an_error_writes_no_record() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    assert_eq!(post(&node, OWN, "create-topic", "name=numbers"), "200");
    let produce = |fields: &str| post(&node, OWN, "produce", &format!("name=numbers&{fields}"));
    let lines = |count| format!("lines=true&value={}", "a%0D%0A%0A".repeat(count));
    let large = format!("{}&key={}", lines(1000), "k".repeat(1000));
    for fields in
        ["partition=1", "partition=-1", "headers=a", "version=1", &lines(0), &lines(1001), &large]
    {
        assert_eq!(produce(fields), "400", "{fields}");
    }
    assert_eq!(produce("value=1&subject=s"), "404");
    assert_eq!(produce(&lines(2)), "200");
    assert_eq!(offsets(&node, "from=oldest"), [0, 1]);
}

#[test]
fn records_have_the_state_of_their_transaction() {
    let node = node_with(&[("transaction.state.log.num.partitions", "1")]);
    let write = |id: Option<&str>, size: usize| {
        let settings =
            ProducerSettings { transactional_id: id.map(Into::into), ..Default::default() };
        let mut producer = Producer::new(Client::of(node.address()), "numbers", settings).unwrap();
        let value = vec![b'x'; size];
        producer
            .send(&NewRecord { value: Some(&value), ..Default::default() }, Timestamp(1), ())
            .unwrap();
        producer.flush().unwrap();
        producer
    };
    // Large records keep markers out of the response that has the first records.
    let far = || drop([write(None, 700_000), write(None, 700_000)]);
    let (mut committed, _aborted) = (write(Some("a"), 1), write(Some("b"), 1));
    far();
    committed.commit().unwrap();
    // The successor aborts the transaction, and leaves its own open.
    write(Some("b"), 1);
    let mut behind_open = write(Some("c"), 1);
    far();
    behind_open.commit().unwrap();
    write(Some("c"), 1).commit().unwrap();
    write(Some("c"), 1);
    let (mut states, mut next) = (Vec::new(), String::new());
    while states.len() < 10 {
        let page = data(&node, &format!("records?topic=numbers&from=oldest{next}"));
        let records = page["records"].as_array().unwrap().iter();
        states.extend(records.map(|it| it["transaction"].as_str().unwrap_or("-").to_owned()));
        next = format!("&next={}", page["next"].as_str().unwrap());
    }
    assert_eq!(states.join(" "), "committed aborted - - open unknown - - committed open");
}

#[test]
fn a_topic_has_its_consumers_whose_offsets_can_be_reset() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    use_topic(&mut node.client(), "orders", "billing");
    use_topic(&mut node.client(), "clicks", "others");
    let lag = || {
        let groups = data(&node, "consumers?name=orders")["groups"].take();
        assert_eq!((&groups[0]["name"], &groups[1]), (&"billing".into(), &Value::Null));
        groups[0]["lag"].as_i64().unwrap()
    };
    assert_eq!(lag(), 2);
    for (target, expected) in [
        ("earliest", 3),
        ("latest&topic=orders", 0),
        ("offset&at=2", 1),
        ("offset&at=99&nearest=true", 0),
        ("time&at=1", 3),
        ("shift&at=2&topic=orders&partition=0", 1),
        ("shift&at=-9", 3),
        ("offsets&offsets=orders:0:0:1", 2),
        ("time&at=2", 0),
    ] {
        assert_eq!(post(&node, OWN, "reset-offsets", &format!("name=billing&to={target}")), "200");
        assert_eq!(lag(), expected, "{target}");
    }
    let preview = &data(&node, "reset-offsets?name=billing&to=earliest")["partitions"][0];
    assert_eq!((preview["old"].as_i64(), preview["new"].as_i64(), lag()), (Some(3), Some(0), 0));
    assert_eq!(post(&node, OWN, "reset-offsets", "name=billing&to=offset"), "400");
    for outside in ["offset&at=99", "shift&at=1"] {
        assert_eq!(post(&node, OWN, "reset-offsets", &format!("name=billing&to={outside}")), "409");
    }
    for stale in ["2:1", ":1", "3:4"] {
        let form = format!("name=billing&to=offsets&offsets=orders:0:{stale}");
        assert_eq!(post(&node, OWN, "reset-offsets", &form), "412", "{stale}");
    }
    for (fields, status) in [("partition=0", "400"), ("topic=orders&partition=1", "404")] {
        let form = format!("name=billing&to=latest&{fields}");
        assert_eq!(post(&node, OWN, "reset-offsets", &form), status);
    }
    assert_eq!(post(&node, OWN, "reset-offsets", "name=nobody&to=latest"), "404");
}

#[test]
fn a_lag_says_how_many_of_its_records_are_gone() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    use_topic(&mut node.client(), "orders", "billing");
    for (before, gone) in [(1, 0), (2, 1), (3, 2)] {
        assert_eq!(
            post(&node, OWN, "empty-topic", &format!("name=orders&before=0:{before}")),
            "200"
        );
        let row = data(&node, "groups")["groups"][0].take();
        for shown in [row, data(&node, "group?name=billing")["partitions"][0].take()] {
            assert_eq!((&shown["lag"], &shown["gone"]), (&2.into(), &gone.into()));
        }
    }
    for (fields, status) in
        [("check=true", "200"), ("partitions=0", "412"), ("partitions=1", "200")]
    {
        assert_eq!(post(&node, OWN, "delete-group", &format!("name=billing&{fields}")), status);
    }
}

#[test]
fn settings_can_be_set_and_returned_to_their_default() {
    let node = node_with(&[("ottla.http.view.write.enable", "true")]);
    use_topic(&mut node.client(), "orders", "billing");
    let await_value = |path: &str, name: &str, value: &str| {
        let has = |it: &Value| it["name"] == name && it["value"] == value;
        assert!(
            attempts().any(|()| data(&node, path)["settings"].as_array().unwrap().iter().any(has))
        );
    };
    let set = |kind: &str, form: &str| post(&node, OWN, &format!("set-{kind}-setting"), form);
    assert_eq!(set("topic", "name=orders&key=retention.ms&value=5000000000000"), "200");
    await_value("topic?name=orders", "retention.ms", "5000000000000");
    assert_eq!(set("topic", "name=orders&key=retention.ms"), "200");
    await_value("topic?name=orders", "retention.ms", "-1");
    assert_eq!(set("broker", "name=1&key=message.max.bytes&value=5000"), "200");
    await_value("broker?id=1", "message.max.bytes", "5000");
    assert_eq!(set("topic", "name=orders&key=retention.ms&value=soon"), "400");
    assert_eq!(set("topic", "name=__consumer_offsets&key=retention.ms&value=1"), "403");
}

#[test]
fn a_share_group_is_shown_reset_and_deleted() {
    let (node, mut consumer) = with_share_group();
    let name = "name=%3Cb%3Eworkers";
    let group = data(&node, &format!("group?{name}"));
    assert_eq!((&group["type"], &group["state"]), (&"Share".into(), &"Stable".into()));
    assert_eq!(group["members"][0]["assignment"][0], "jobs: 0");
    assert_eq!(post(&node, OWN, "reset-offsets", &format!("{name}&to=earliest")), "409");
    consumer.close().unwrap();
    let lag = || data(&node, "consumers?name=jobs")["groups"][0]["lag"].take();
    assert!(attempts().any(|()| lag() == 1));
    let reset = || post(&node, OWN, "reset-offsets", &format!("{name}&to=earliest"));
    assert!(attempts().any(|()| reset() == "200"));
    assert_eq!(lag(), 3);
    assert_eq!(post(&node, OWN, "delete-group", name), "200");
    assert_eq!(data(&node, "groups")["total"], 1);
}
