//! Metrics that clients push to a whole node.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use ottla_broker::telemetry::testing::metric;
use ottla_protocol::ErrorCode::InvalidRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::requests;
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_records::compression::{Codec, Compression, compress};
use ottla_system::testing::attempts;

use crate::testing::node::Node;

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
