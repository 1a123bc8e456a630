//! `ottla status`. The check `status` runs it against Kafka, and against a cluster with a dead node.

use serde_json::json;

use crate::tools::Tools;

#[test]
fn the_status_counts_topics_and_groups_and_fails_without_a_broker() {
    let tools = Tools::with_topic();
    tools.out("groups reset-offsets readers --create --topic t --to-earliest --execute");
    let id = tools.out("cluster cluster-id").replace("Cluster ID: ", "").trim().to_owned();
    let status = tools.json("status");
    let (node, address) = (&status["brokers"][0]["id"], status["brokers"][0]["address"].as_str());
    let address = address.unwrap();
    assert!(address.ends_with(&format!(":{}", tools.0.address.port())), "{status}");
    let expected = json!({
        "cluster_id": id, "controller": node,
        "brokers": [{"id": node, "address": address, "rack": null, "fenced": false}],
        "topics": 1, "internal_topics": 1, "groups": 1, "partitions": 4,
        "unhealthy_partitions": 0, "offline_partitions": 0, "under_replicated_partitions": 0,
    });
    assert_eq!(status, expected);
    let text = format!(
        "Cluster id  {id}\nController  node {node}\nBrokers     node {node} at {address}\n\
         Topics      1, and 1 internal\nGroups      1\nPartitions  4 in total, 0 unhealthy\n"
    );
    assert_eq!(tools.out("status"), text);

    let (closed, _reserved) = crate::closed_port();
    tools.run(&format!("status --json -b {closed}"), "").fails(1, "Start a broker");
}
