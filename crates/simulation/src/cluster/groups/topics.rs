//! The topics of the groups: their creation, their growth and their records.

use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::testing::fuzz::pick;

use super::client::Client;
use super::model::{Group, Partition, partitions};

pub const LEFT: &str = "left";
pub const RIGHT: &str = "right";
/// It is created while the groups run.
pub const LATE: &str = "late";
pub const ALL: &[&str] = &[LEFT, RIGHT, LATE];
/// The coordinator of the streams group creates it.
pub const REPARTITION: &str = "streams-repartition";

const MAX_PARTITIONS: usize = 4;
const GROUP_RESOURCE: i8 = 32;

pub fn known_name(name: &str) -> &'static str {
    let known = [LEFT, RIGHT, LATE, REPARTITION].into_iter().find(|known| *known == name);
    known.unwrap_or_else(|| panic!("nobody has subscribed to {name}"))
}

/// Creates the first topics, and lets the share group read them from their start.
pub async fn prepare(client: Client) {
    while !(create(&client, LEFT, 2).await && create(&client, RIGHT, 1).await) {
        client.around.rest(500).await;
    }
    let (name, value) = ("share.auto.offset.reset".into(), Some("earliest".into()));
    let resources = vec![AlterConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: Group::Share.id().into(),
        configs: vec![AlterableConfig { name, value, ..Default::default() }],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let is_done = |it: IncrementalAlterConfigsResponse| it.responses[0].error_code == 0;
    while !client.connection.call(1, &request).await.is_some_and(is_done) {
        client.around.rest(500).await;
    }
}

async fn create(client: &Client, name: &str, num_partitions: i32) -> bool {
    let name = name.into();
    let topic =
        CreatableTopic { name, num_partitions, replication_factor: 3, ..Default::default() };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
    let response: Option<CreateTopicsResponse> = client.connection.call(7, &request).await;
    let exists = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
    response.is_some_and(|it| exists.contains(&it.topics[0].error_code))
}

/// Adds partitions, and the late topic.
pub async fn grow(client: Client) {
    loop {
        client.around.rest(20_000).await;
        if client.is_calm() {
            return;
        }
        let name = *pick(&client.around.random, ALL);
        match client.brokers.image().topic(name).map(|topic| topic.partitions.len()) {
            None => drop(create(&client, name, 1).await),
            Some(MAX_PARTITIONS..) => {}
            Some(count) => {
                let topics = vec![CreatePartitionsTopic {
                    name: name.into(),
                    count: count as i32 + 1,
                    assignments: None,
                    ..Default::default()
                }];
                let request =
                    CreatePartitionsRequest { topics, timeout_ms: 5000, ..Default::default() };
                let _: Option<CreatePartitionsResponse> = client.connection.call(3, &request).await;
            }
        }
    }
}

pub async fn produce(client: Client) {
    while !client.is_calm() {
        let all = Vec::from_iter(partitions(&client.brokers.image(), ALL));
        // Some batches are larger than the limit of locks.
        let count = if client.below(25) == 0 { 120 } else { 1 + client.below(8) };
        append(&client, *pick(&client.around.random, &all), count).await;
        client.around.rest(1500).await;
    }
}

/// The last records, one for each partition.
pub async fn produce_everywhere(client: Client) {
    for partition in partitions(&client.brokers.image(), ALL) {
        while !append(&client, partition, 1).await {
            client.around.rest(500).await;
        }
    }
    client.deliveries.lock().is_complete = true;
}

async fn append(client: &Client, partition: Partition, count: u64) -> bool {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for _ in 0..count {
        batch.append(client.connection.clock.wall(), None, Some(&b"r"[..]));
    }
    let records = Some(Records::Bytes(batch.build().unwrap()));
    let partition_data =
        vec![PartitionProduceData { index: partition.1, records, ..Default::default() }];
    let topic = TopicProduceData { name: partition.0.into(), partition_data, ..Default::default() };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 5000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let response: Option<ProduceResponse> = client.call(client.route(partition), 9, &request).await;
    let response = response.as_ref().map(|it| &it.responses[0].partition_responses[0]);
    let Some(response) = response.filter(|it| it.error_code == 0) else { return false };
    client.deliveries.lock().produced(partition, response.base_offset + count as i64);
    true
}
