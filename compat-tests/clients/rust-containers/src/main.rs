//! Row rust of the check testcontainers: the Kafka module of testcontainers-modules (MIT) starts the
//! image in place of Kafka's.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use chrono::{DateTime, Utc};
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;
use testcontainers_modules::kafka::{self, apache};
use testcontainers_modules::testcontainers::core::ContainerPort;
use testcontainers_modules::testcontainers::runners::AsyncRunner as _;
use testcontainers_modules::testcontainers::{Image, ImageExt as _};

const LETTERS: [&str; 3] = ["a", "b", "c"];
const LONGEST: Duration = Duration::from_secs(120);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let image = std::env::args().nth(1).unwrap_or_default();
    report("apache::Kafka", exchange(apache::Kafka::default(), apache::KAFKA_PORT, &image)).await;
    report("Kafka", exchange(kafka::Kafka::default(), kafka::KAFKA_PORT, &image)).await;
}

async fn report(name: &str, step: impl Future<Output = Result<String, Box<dyn Error>>>) {
    let outcome = match tokio::time::timeout(LONGEST, step).await {
        Ok(Ok(read)) => format!("ok\t{read}"),
        Ok(Err(error)) => format!("FAIL\t{}", error.to_string().replace(['\n', '\t'], " ")),
        Err(_) => format!("FAIL\tnot done after {LONGEST:?}"),
    };
    println!("{name}\t{outcome}");
}

/// Starts the container, sends records and reads them.
async fn exchange(
    module: impl Image,
    port: ContainerPort,
    image: &str,
) -> Result<String, Box<dyn Error>> {
    let (name, tag) = image.split_once(':').ok_or("the image has no tag")?;
    let container = module.with_name(name).with_tag(tag).start().await?;
    let port = container.get_host_port_ipv4(port).await?;
    let client = ClientBuilder::new(vec![format!("localhost:{port}")]).build().await?;
    client.controller_client()?.create_topic("letters", 1, 1, 5_000).await?;
    let letters = client.partition_client("letters", 0, UnknownTopicHandling::Retry).await?;
    let record = |value: &str| Record {
        key: None,
        value: Some(value.into()),
        headers: BTreeMap::new(),
        timestamp: DateTime::<Utc>::UNIX_EPOCH,
    };
    letters.produce(LETTERS.map(record).into(), Compression::NoCompression).await?;
    let (records, _) = letters.fetch_records(0, 1..1_000_000, 1_000).await?;
    let values = records.into_iter().filter_map(|read| String::from_utf8(read.record.value?).ok());
    let read: Vec<String> = values.collect();
    if read != LETTERS {
        return Err(format!("read {read:?}").into());
    }
    Ok(read.join(" "))
}
