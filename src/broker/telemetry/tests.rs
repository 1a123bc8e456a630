//! The rules of telemetry with simulated time, the reader of OTLP, and a push to a whole node.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut as _;
use uuid::Uuid;

use super::instances::{MAX_INSTANCES, MAX_SERIES};
use super::series::MAX_SERIES_PER_CLIENT;
use super::subscriptions::{Assignment, Subscription};
use super::{Instances, Push, PushHeader, Sender};
use crate::protocol::ErrorCode::{
    self, InvalidRequest, ThrottlingQuotaExceeded, UnknownSubscriptionId,
};
use crate::protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use crate::protocol::messages::requests;
use crate::protocol::{Request, Str};
use crate::records::compression::{Codec, Compression, compress};
use crate::sys::random::Random;
use crate::testing::node::Node;
use crate::testing::{attempts, fuzz};

const SECOND: Duration = Duration::from_secs(1);

fn nested(number: u8, bytes: &[u8]) -> Vec<u8> {
    let (mut field, mut length) = (vec![number << 3 | 2], bytes.len());
    while length >= 0x80 {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&field[..], &[length as u8], bytes].concat()
}

/// `MetricsData` with one point: of a gauge, or of a monotonic sum of deltas.
fn metric(name: &str, is_sum: bool, value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
    let mut point = vec![4 << 3 | 1];
    point.put_f64_le(value);
    for (key, value) in attributes {
        let pair = [nested(1, key.as_bytes()), nested(2, &nested(1, value.as_bytes()))];
        point.extend(nested(7, &pair.concat()));
    }
    let data = match is_sum {
        true => nested(7, &[nested(1, &point), vec![2 << 3, 1, 3 << 3, 1]].concat()),
        false => nested(5, &nested(1, &point)),
    };
    nested(1, &nested(2, &nested(2, &[nested(1, name.as_bytes()), data].concat())))
}

fn subscription(settings: &[(&str, &str)]) -> Result<Subscription, String> {
    Subscription::parse(&Arc::new(
        settings.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
    ))
}

fn every_second(metrics: &str) -> Vec<Subscription> {
    vec![subscription(&[("metrics", metrics), ("interval.ms", "1000")]).unwrap()]
}

fn sender(instance: usize) -> Sender<'static> {
    Sender {
        instance: Uuid::from_u128(instance as u128),
        user: "alice",
        client_id: "app",
        attribute: &|_| None,
    }
}

fn everything() -> Assignment {
    Assignment::new(&every_second("*"), Uuid::nil(), |_| None)
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_that_match_it_whole() {
    let all = [
        subscription(&[
            ("metrics", "a., b."),
            ("interval.ms", "900"),
            ("match", "client_id=app|x"),
        ]),
        subscription(&[
            ("metrics", "b.,c."),
            ("interval.ms", "500"),
            ("match", "client_id = ap.*"),
        ]),
        subscription(&[("metrics", "*"), ("match", "client_id=apple,client_source_port=.*")]),
        subscription(&[("metrics", "*,d."), ("match", "client_id=all")]),
    ];
    let all = all.map(Result::unwrap);
    let of = |id: &str| {
        let found =
            Assignment::new(&all, Uuid::nil(), |name| (name == "client_id").then(|| id.into()));
        (found.prefixes.join(" "), found.interval_ms)
    };
    assert_eq!(of("app"), ("a. b. c.".into(), 500));
    assert_eq!(of("apple"), ("b. c.".into(), 500));
    assert_eq!(of("all"), ("*".into(), 300_000));
    assert_eq!(of("other"), (String::new(), 300_000));
    assert!(subscription(&[("match", "client_id=a)|(b")]).is_err());
}

#[test]
fn requests_follow_the_interval_the_subscription_and_the_end_of_a_client() {
    let (mut all, client) = (Instances::default(), sender(7));
    all.set_subscriptions(every_second("a"));
    let id = all.subscribe(&client, SECOND).unwrap().id;
    assert_eq!(all.subscribe(&client, SECOND), Err(ThrottlingQuotaExceeded));
    let push = |all: &mut Instances, subscription_id, is_terminating, seconds: u32| {
        let header = PushHeader { subscription_id, is_terminating, payload_error: None };
        all.accept_push(&client, &header, SECOND * seconds).err()
    };
    assert_eq!(push(&mut all, id, false, 1), None, "the first push can come early");
    assert_eq!(push(&mut all, id, false, 1), Some(ThrottlingQuotaExceeded));
    assert_eq!(push(&mut all, id, false, 2), None);
    let mut other_broker = Instances::default();
    other_broker.set_subscriptions(every_second("a"));
    assert_eq!(push(&mut other_broker, id, false, 2), None);

    all.set_subscriptions(every_second("b"));
    assert_eq!(push(&mut all, id, false, 2), Some(UnknownSubscriptionId));
    let id = all.subscribe(&client, SECOND * 2).unwrap().id;
    assert_eq!(push(&mut all, id, false, 2), None);
    assert_eq!(
        all.subscribe(&Sender { user: "bob", ..sender(7) }, SECOND * 9),
        Err(InvalidRequest)
    );
    assert_eq!(push(&mut all, id, true, 2), None, "so can the last one");
    assert_eq!(push(&mut all, id, false, 9), Some(InvalidRequest));
}

#[test]
fn clients_and_series_are_limited_and_expire() {
    let mut all = Instances::default();
    all.set_subscriptions(every_second("*"));
    let names = (0..=MAX_SERIES_PER_CLIENT).map(|name| name.to_string());
    let data: Vec<u8> = names.flat_map(|name| metric(&name, true, 1.0, &[])).collect();
    let clients = MAX_SERIES / MAX_SERIES_PER_CLIENT + 1;
    for client in (0..clients).chain([0]) {
        let _ = all.subscribe(&sender(client), SECOND);
        all.store(sender(client).instance, Push::parse(&data, &everything()).unwrap());
    }
    let values = all.values(SECOND);
    assert_eq!(values.iter().map(|client| client.series.len()).sum::<usize>(), MAX_SERIES);
    assert!(values[0].series.values().all(|reading| reading.value == 2.0));
    assert_eq!(all.dropped() as usize, clients + 1 + MAX_SERIES_PER_CLIENT);
    for client in clients..MAX_INSTANCES + 5 {
        all.subscribe(&sender(client), SECOND * 2).unwrap();
    }
    assert_eq!((all.values(SECOND * 2).len(), all.count()), (clients - 6, MAX_INSTANCES));
    assert_eq!((all.values(SECOND * 62).len(), all.count()), (0, 0));
}

#[test]
fn only_requested_metrics_of_limited_size_are_kept() {
    let long = "x".repeat(600);
    let data = [
        metric("a.kept", false, 1.5, &[("topic", "t")]),
        metric("b.unasked", false, 1.0, &[]),
        metric("a.long", false, 1.0, &[("topic", &long)]),
        metric("a.wide", false, 1.0, &[("k", "v"); 17]),
    ];
    let assignment = Assignment::new(&every_second("a."), Uuid::nil(), |_| None);
    let push = Push::parse(&data.concat(), &assignment).unwrap();
    let kept: Vec<_> = push.series.iter().map(|(key, it)| (key.name.as_str(), it.value)).collect();
    assert_eq!((kept, push.dropped), (vec![("a.kept", 1.5)], 2));
}

#[test]
fn damaged_metrics_are_refused_or_give_valid_labels() {
    let (dice, assignment) = (Random::from_seed(714), everything());
    let labels = [("a.b", "1"), ("a_b", "2"), ("name", "3"), ("", "4"), ("__ü", "5")];
    let corpus = [metric("m", false, 1.0, &labels), metric("n", true, 2.0, &labels[..1])];
    let mut accepted = 0;
    for _ in 0..5000 * fuzz::times() {
        let mut data = corpus.concat();
        fuzz::damage(&dice, &mut data, &corpus);
        let Ok(push) = Push::parse(&data, &assignment) else { continue };
        accepted += 1;
        for (name, _) in push.series.keys().flat_map(|key| &key.labels) {
            assert!(name.starts_with(|c: char| c.is_ascii_alphabetic()) && name != "name");
            assert!(name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'));
        }
    }
    assert!((1..5000 * fuzz::times()).contains(&accepted));
}

fn call<Q: Request>(node: &Node, request: &Q) -> Q::Response {
    node.client().call(0, request)
}

fn subscribed_node() -> Node {
    let node =
        Node::start(&[("ottla.http.listener", "127.0.0.1:0"), ("telemetry.max.bytes", "1000")]);
    let is_advertised = || {
        let offers = call(&node, &requests::ApiVersions::default()).api_keys;
        offers.iter().filter(|offer| [71, 72].contains(&offer.api_key)).count()
    };
    assert_eq!(is_advertised(), 0);
    let (name, value) = (Str::from("metrics"), Some(Str::from("*")));
    let resource = AlterConfigsResource {
        resource_type: 16,
        resource_name: "all".into(),
        configs: vec![AlterableConfig { name, value, ..Default::default() }],
        ..Default::default()
    };
    let request =
        requests::IncrementalAlterConfigs { resources: vec![resource], ..Default::default() };
    assert_eq!(call(&node, &request).responses[0].error_code, 0);
    assert!(attempts().any(|()| is_advertised() == 2));
    node
}

fn push_as_new_client(node: &Node, compression_type: i8, metrics: Vec<u8>) -> i16 {
    let given = call(node, &requests::GetTelemetrySubscriptions::default());
    assert_eq!((given.error_code, given.telemetry_max_bytes), (0, 1000));
    let request = requests::PushTelemetry {
        client_instance_id: given.client_instance_id,
        subscription_id: given.subscription_id,
        compression_type,
        metrics: metrics.into(),
        ..Default::default()
    };
    call(node, &request).error_code
}

#[test]
fn pushed_values_appear_in_the_metrics_and_stay_text() {
    let node = subscribed_node();
    let data = metric("m\"} 1\nforged", true, 2.5, &[("user", "root"), ("a}\n", "\\\"")]);
    for codec in Codec::ALL {
        let metrics = compress(Compression::of(codec), &data).unwrap();
        assert_eq!(push_as_new_client(&node, codec.id() as i8, metrics), 0, "{codec:?}");
    }
    let (mut stream, mut text) = (TcpStream::connect(node.http_address()).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    let start =
        r#"ottla_client_counter_total{name="m\"} 1\nforged",user="ANONYMOUS",client_id="test","#;
    let end = r#",a__="\\\"",attribute_user="root"} 2.5"#;
    let lines = text.lines().filter(|line| line.starts_with(start) && line.ends_with(end));
    assert_eq!(lines.count(), Codec::ALL.len(), "{text}");
}

/// CVE-2023-34455, CVE-2026-114349, CVE-2026-111073: all unpacking is bounded.
#[test]
fn a_push_is_limited_before_and_after_decompression() {
    let node = subscribed_node();
    let large = metric("m", false, 1.0, &[]).repeat(100);
    let error = |codec: i8, metrics| push_as_new_client(&node, codec, metrics);
    assert_eq!(error(0, large.clone()), ErrorCode::TelemetryTooLarge.code());
    for codec in &Codec::ALL[1..] {
        let bomb = compress(Compression::of(*codec), &large).unwrap();
        assert_eq!(error(codec.id() as i8, bomb), ErrorCode::InvalidRecord.code());
    }
    assert_eq!(error(0, vec![0xff; 20]), ErrorCode::InvalidRecord.code());
    assert_eq!(error(9, Vec::new()), ErrorCode::UnsupportedCompressionType.code());
    assert_eq!(call(&node, &requests::PushTelemetry::default()).error_code, InvalidRequest.code());
}
