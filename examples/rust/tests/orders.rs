use ottla::faults::{Effect, Rule};
use ottla::{TestBroker, Wait};
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;

#[tokio::test]
async fn an_order_is_stored_after_an_error() -> Result<(), Box<dyn std::error::Error>> {
    let kafka = TestBroker::builder().topic("orders", 3).start()?;
    let error = Effect::error("NOT_LEADER_OR_FOLLOWER");
    let rule = kafka.faults().add_rule(Rule::new("Produce", error).times(1))?;
    let client = ClientBuilder::new(vec![kafka.bootstrap_servers().to_string()]).build().await?;
    let orders = client.partition_client("orders", 0, UnknownTopicHandling::Error).await?;
    assert_eq!(orders.produce(vec![record("book")], Compression::NoCompression).await?, [0]);
    kafka.wait(Wait::for_records("orders", 1)).await?;
    assert_eq!(kafka.faults().hits(rule)?, 1);
    Ok(())
}

fn record(value: &str) -> Record {
    Record {
        key: None,
        value: Some(value.into()),
        headers: Default::default(),
        timestamp: Default::default(),
    }
}
