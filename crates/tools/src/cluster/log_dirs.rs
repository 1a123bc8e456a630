//! `kafka-log-dirs`: the log directories of brokers, and the size of the replicas in them.

use clap::Parser;
use ottla_client::{Client, ClientError, check};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsResponse, DescribeLogDirsResult,
};
use ottla_types::{SortedSet, TopicPartition};
use serde::Serialize;

use crate::{Connect, Console, Failure, Given, Tool, joined, numbers};

/// Prints the brokers' log directories as JSON, with the size of each replica in them.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Prints the log directories as JSON.
    #[arg(long)]
    describe: bool,
    /// Only these topics, separated by commas.
    #[arg(long, default_value = "")]
    topic_list: String,
    /// Only these brokers, separated by commas.
    #[arg(long, default_value = "")]
    broker_list: String,
}

/// The output, with its fields in Kafka's order.
#[derive(Serialize)]
struct Output {
    brokers: Vec<Broker>,
    version: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Broker {
    broker: i32,
    log_dirs: Vec<Directory>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    partitions: Vec<Replica>,
    error: Option<String>,
    log_dir: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replica {
    partition: String,
    size: i64,
    offset_lag: i64,
    is_future: bool,
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server", "describe"])?;
        let topics: Vec<_> = self.topic_list.split(',').filter(|topic| !topic.is_empty()).collect();
        let wanted: SortedSet<i32> = numbers(&self.broker_list)?.into_iter().collect();
        let mut client = self.connect.client("log-dirs-tool")?;
        client.retry(|client| client.cluster(false))?;
        let known: SortedSet<i32> = client.brokers().keys().copied().collect();
        let missing: Vec<_> = wanted.difference(&known).copied().collect();
        if !missing.is_empty() {
            return Err(Failure::Message(format!(
                "ERROR: The given brokers do not exist from --broker-list: {}. Current existent \
                 brokers: {}",
                joined(&missing),
                joined(&Vec::from_iter(known))
            )));
        }
        let brokers = Vec::from_iter(if wanted.is_empty() { known } else { wanted });
        writeln!(console.out, "Querying brokers for log directories information")?;
        let described = brokers.iter().map(|broker| {
            let all = describe(&mut client, *broker)?;
            let log_dirs = all.iter().map(|directory| shown(directory, &topics)).collect();
            Ok(Broker { broker: *broker, log_dirs })
        });
        let output = Output { brokers: described.collect::<Result<_, ClientError>>()?, version: 1 };
        let brokers = joined(&brokers);
        writeln!(console.out, "Received log directory information from brokers {brokers}")?;
        let json =
            serde_json::to_string(&output).map_err(|error| Failure::Message(error.to_string()));
        Ok(writeln!(console.out, "{}", json?)?)
    }
}

/// All log directories of a broker.
pub fn describe(
    client: &mut Client,
    broker: i32,
) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    client.retry(|client| {
        let answer: DescribeLogDirsResponse = client.call_broker(broker, &request)?;
        check(answer.error_code, None)?;
        // Before version 3, an empty response stands for this error.
        match answer.results.is_empty() {
            true => Err(ErrorCode::ClusterAuthorizationFailed.into()),
            false => Ok(answer.results),
        }
    })
}

fn shown(directory: &DescribeLogDirsResult, topics: &[&str]) -> Directory {
    let fitting =
        directory.topics.iter().filter(|topic| topics.is_empty() || topics.contains(&&*topic.name));
    let partitions = fitting.flat_map(|topic| {
        topic.partitions.iter().map(|partition| Replica {
            partition: TopicPartition::new(&*topic.name, partition.partition_index).to_string(),
            size: partition.partition_size,
            offset_lag: partition.offset_lag,
            is_future: partition.is_future_key,
        })
    });
    // The only error of a directory in Kafka, by the name of its exception.
    let error = (directory.error_code != 0)
        .then(|| "org.apache.kafka.common.errors.KafkaStorageException".to_owned());
    Directory { partitions: partitions.collect(), error, log_dir: directory.log_dir.to_string() }
}
