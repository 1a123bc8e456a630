//! Tests that clients can neither see nor change the settings that the loader of a seed stores.

use ottla_config::Config;
use ottla_config::seed::{LOADING, RESETTING, SUSPENDED_RETENTION};
use ottla_metadata::cluster::{ConfigResource, ResourceType};
use ottla_metadata::controller::{AlterSettings, IncrementalAlterConfigs, SettingChange};
use ottla_network::test_client::Client;
use ottla_protocol::Request;
use ottla_protocol::messages::{
    alter_configs_request as legacy, create_topics_request as creation, describe_configs_request,
    incremental_alter_configs_request as incremental, requests,
};

use crate::node::Broker;
use crate::testing::node::Node;

/// The code of the error INVALID_CONFIG.
const REFUSED: i16 = 40;
/// The codes of the operations in IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const TOPIC: (ResourceType, &str) = (ResourceType::Topic, "t");
const BROKERS: (ResourceType, &str) = (ResourceType::Broker, "");

/// Creates the topic `t` with one setting, and returns the error code.
fn create(client: &mut Client, key: &str) -> i16 {
    let value = Some("1".into());
    let configs =
        vec![creation::CreatableTopicConfig { name: key.into(), value, ..Default::default() }];
    let topics = vec![creation::CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs,
        ..Default::default()
    }];
    let request = requests::CreateTopics { topics, timeout_ms: 60_000, ..Default::default() };
    call(client, 7, &request).topics[0].error_code
}

fn call<Q: Request>(client: &mut Client, version: i16, request: &Q) -> Q::Response {
    client.call(version, request)
}

/// Replaces all settings of a resource with AlterConfigs, and returns the error code.
fn replace(client: &mut Client, (kind, name): (ResourceType, &str), key: &str) -> i16 {
    let value = Some("1".into());
    let resources = vec![legacy::AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: name.into(),
        configs: vec![legacy::AlterableConfig { name: key.into(), value, ..Default::default() }],
        ..Default::default()
    }];
    let request = requests::AlterConfigs { resources, ..Default::default() };
    call(client, 2, &request).responses[0].error_code
}

/// Changes one setting with IncrementalAlterConfigs, and returns the error code.
fn alter(client: &mut Client, (kind, name): (ResourceType, &str), key: &str, operation: i8) -> i16 {
    let resources = vec![incremental::AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: name.into(),
        configs: vec![incremental::AlterableConfig {
            name: key.into(),
            config_operation: operation,
            value: Some("1".into()),
            ..Default::default()
        }],
        ..Default::default()
    }];
    let request = requests::IncrementalAlterConfigs { resources, ..Default::default() };
    call(client, 1, &request).responses[0].error_code
}

#[test]
fn no_request_of_a_client_changes_the_loaders_settings() {
    let node = Node::start(&[]);
    let mut clients = [node.client(), Client::connect(node.controller_address())];
    for client in &mut clients {
        assert_eq!(create(client, SUSPENDED_RETENTION), REFUSED);
    }
    assert_eq!(create(&mut clients[0], "retention.ms"), 0);
    for client in &mut clients {
        for (resource, key) in [
            (TOPIC, SUSPENDED_RETENTION),
            (BROKERS, LOADING),
            (BROKERS, RESETTING),
            (BROKERS, "ottla.seed.later"),
        ] {
            assert_eq!(replace(client, resource, key), REFUSED, "{key}");
            for operation in [SET, DELETE] {
                assert_eq!(alter(client, resource, key, operation), REFUSED, "{key}");
            }
        }
    }
}

#[test]
fn a_configured_topic_cannot_have_the_loaders_settings() {
    let topics = format!("t:1 {SUSPENDED_RETENTION}=1");
    let error = Config::from_overrides(&[("ottla.create.topics", &topics)]).err().unwrap();
    assert!(error.to_string().contains("only the load of a seed"), "{error}");
}

#[tokio::test]
async fn the_loaders_settings_are_hidden_and_survive_alter_configs() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::from_overrides(&[
        ("log.dirs", dir.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ]);
    let broker = Broker::start(config.unwrap()).await.unwrap();
    let controller = &broker.parts().controller;
    let resource = ConfigResource::all_brokers();
    let changes = vec![(RESETTING.to_owned(), SettingChange::Set("true".into()))];
    let resources = vec![AlterSettings { resource: resource.clone(), changes }];
    controller.submit(IncrementalAlterConfigs { resources, validate_only: false }).await.unwrap();
    let mut client = Client::connect(broker.addresses()[0]);
    // With eligible leader replicas enabled, AlterConfigs must include `min.insync.replicas`.
    assert_eq!(replace(&mut client, BROKERS, "min.insync.replicas"), 0);
    assert!(controller.image().settings(&resource).unwrap().contains_key(RESETTING));
    for name in ["", "1"] {
        let resources = vec![describe_configs_request::DescribeConfigsResource {
            resource_type: ResourceType::Broker.code(),
            resource_name: name.into(),
            configuration_keys: None,
            ..Default::default()
        }];
        let request = requests::DescribeConfigs { resources, ..Default::default() };
        let shown = call(&mut client, 4, &request).results.remove(0).configs;
        assert!(shown.iter().any(|it| &*it.name == "min.insync.replicas"));
        assert!(shown.iter().all(|it| &*it.name != RESETTING));
    }
    broker.stop().await;
}
