//! What a stop leaves for the next start.

use ottla_metadata::cluster::ConfigResource;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;

use crate::testing::node::Node;

const KEY: &str = "leader.replication.throttled.replicas";

/// Writes a metadata record of about 20 kB, and returns its value.
fn write_large_record(node: &Node, broker: usize) -> String {
    let value = vec![format!("0:{}", 1000 + broker); 3000].join(",");
    let config = AlterableConfig {
        name: KEY.into(),
        value: Some(value.as_str().into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response: IncrementalAlterConfigsResponse = node.client().call(1, &request);
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    value
}

/// Counts the snapshots of the metadata, including the one that formatting has written.
fn snapshots(node: &Node) -> usize {
    let files = std::fs::read_dir(
        node.parts().config.current().node().metadata_log_dir.join("__cluster_metadata-0"),
    )
    .unwrap();
    files
        .filter(|it| it.as_ref().unwrap().path().extension().is_some_and(|it| it == "checkpoint"))
        .count()
}

#[test]
fn a_stop_writes_a_snapshot_only_after_many_changes_of_the_metadata() {
    let node = Node::start(&[("ottla.create.topics", "t")]).restart(&[]);
    let before = snapshots(&node);
    assert!(before <= 1);
    let last =
        (0..60).map(|number| write_large_record(&node, number)).fold(String::new(), |_, it| it);
    assert_eq!(snapshots(&node), before);
    let node = node.restart(&[]).restart(&[]);
    assert_eq!(snapshots(&node), before + 1);
    let image = node.parts().controller.image();
    assert_eq!(*image.settings(&ConfigResource::topic("t")).unwrap()[KEY], last);
}
