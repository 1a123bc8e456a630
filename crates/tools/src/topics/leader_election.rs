//! `kafka-leader-election`: elects preferred leaders, or leaders that are not in sync.

use std::path::PathBuf;

use clap::Parser;
use ottla_client::leaders::by_topic;
use ottla_client::{ClientError, check};
use ottla_operations::topics::visibility::wait_for_partitions;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use ottla_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use ottla_types::{SortedSet, TopicPartition};

use crate::json::{Partition, read_list, repeated};
use crate::target::Arguments;
use crate::{Console, Failure, Given, Tool, client, lookup, set};

/// Timeout of the command, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// Gives partitions back to their preferred leaders. An unclean election lets a replica that is out
/// of sync lead a partition without a leader, which can lose records.
#[derive(Debug, Parser)]
pub struct Options {
    /// The brokers to ask first.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Old name of --command-config.
    #[arg(long = "admin.config", value_name = "FILE")]
    admin_config: Option<PathBuf>,
    /// Property file with settings of the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// File with partitions, as JSON: {"partitions": [{"topic": "orders", "partition": 0}]}.
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
    /// The topic of the partition.
    #[arg(long)]
    topic: Option<String>,
    /// The partition.
    #[arg(long, allow_hyphen_values = true)]
    partition: Option<i32>,
    /// All partitions for which the election is possible.
    #[arg(long)]
    all_topic_partitions: bool,
    /// preferred: the first replica of each partition, if it is in sync. unclean: any replica, if the
    /// partition has no leader; this can lose records.
    #[arg(long)]
    election_type: Option<String>,
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let required = ["bootstrap-server", "election-type"];
        let missing: Vec<_> = required.into_iter().filter(|flag| !given.has(flag)).collect();
        if !missing.is_empty() {
            return Err(Failure::Message(format!(
                "Missing required option(s): {}",
                missing.join(", ")
            )));
        }
        given.exclude("admin.config", &["command-config"])?;
        let selections = ["topic", "all-topic-partitions", "path-to-json-file"];
        if selections.iter().filter(|flag| given.has(flag)).count() != 1 {
            return Err(Failure::Message(format!(
                "One and only one of the following options is required: {}",
                selections.join(", ")
            )));
        }
        match (&self.topic, self.partition) {
            (Some(_), None) => Err(Failure::message("Missing required option(s): partition")),
            (None, Some(_)) => {
                Err(Failure::message("Option partition is only allowed if topic is used"))
            }
            _ => Ok(()),
        }
    }

    /// The chosen partitions; `None` for all.
    fn partitions(&self) -> Result<Option<SortedSet<TopicPartition>>, Failure> {
        if let (Some(topic), Some(partition)) = (&self.topic, self.partition) {
            return Ok(Some(SortedSet::from([TopicPartition::new(topic.as_str(), partition)])));
        }
        let Some(path) = &self.path_to_json_file else { return Ok(None) };
        let partitions: Vec<Partition> = read_list(path, "partitions")?.ok_or_else(|| {
            Failure::message("Replica election data is missing \"partitions\" field")
        })?;
        let twice: Vec<_> = repeated(partitions.iter().map(Partition::name))
            .iter()
            .map(ToString::to_string)
            .collect();
        match twice.is_empty() {
            true => Ok(Some(partitions.iter().map(Partition::name).collect())),
            false => Err(Failure::Message(format!(
                "Replica election data contains duplicate partitions: [{}]",
                twice.join(", ")
            ))),
        }
    }
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let text = self.election_type.as_deref().unwrap_or_default();
        let kinds = ["PREFERRED", "UNCLEAN"];
        let kind = kinds.iter().position(|kind| kind.eq_ignore_ascii_case(text));
        let election_type = kind.and_then(|kind| i8::try_from(kind).ok()).ok_or_else(|| {
            Failure::Message(format!("Cannot parse argument '{text}' of option election-type"))
        })?;
        let kind = text.to_uppercase();
        let partitions = self.partitions()?;
        if self.admin_config.is_some() {
            writeln!(
                console.err,
                "Option --admin.config has been deprecated and will be removed in a future version. \
                 Use --command-config instead."
            )?;
        }
        let file = self.admin_config.as_deref().or(self.command_config.as_deref());
        let mut properties =
            Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file).properties()?;
        if lookup(&properties, "default.api.timeout.ms").is_none() {
            set(&mut properties, "default.api.timeout.ms", Some(TIMEOUT_MS));
        }
        let mut client = client("adminclient-1", &properties)?;
        let topic_partitions =
            partitions.as_ref().map(|names| {
                let topics = by_topic(names).into_iter().map(|(topic, partitions)| {
                    TopicPartitions { topic: topic.into(), partitions, ..Default::default() }
                });
                topics.collect()
            });
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions,
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let answer = client.retry(|client| {
            let answer: ElectLeadersResponse = client.call_controller(&request)?;
            check(answer.error_code, None)?;
            Ok(answer)
        })?;
        wait_for_partitions(&mut client, &elected(&answer), &|_, partition| match &*kind {
            "PREFERRED" => partition.replica_nodes.first() == Some(&partition.leader_id),
            _ => partition.leader_id >= 0,
        });
        print_results(&kind, &answer, console)
    }
}

/// The partitions that have got a new leader.
fn elected(response: &ElectLeadersResponse) -> SortedSet<TopicPartition> {
    let mut elected = SortedSet::new();
    for topic in &response.replica_election_results {
        for result in topic.partition_result.iter().filter(|result| result.error_code == 0) {
            elected.insert(TopicPartition::new(&*topic.topic, result.partition_id));
        }
    }
    elected
}

fn print_results(
    kind: &str,
    answer: &ElectLeadersResponse,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (mut elected, mut unchanged, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &answer.replica_election_results {
        for result in &topic.partition_result {
            let name = TopicPartition::new(&*topic.topic, result.partition_id).to_string();
            match check(result.error_code, result.error_message.as_ref()) {
                Ok(()) => elected.push(name),
                Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => {
                    unchanged.push(name);
                }
                Err(error) => failed.push((name, error)),
            }
        }
    }
    if !elected.is_empty() {
        let elected = elected.join(", ");
        writeln!(
            console.out,
            "Successfully completed leader election ({kind}) for partitions {elected}"
        )?;
    }
    if !unchanged.is_empty() {
        let unchanged = unchanged.join(", ");
        writeln!(console.out, "Valid replica already elected for partitions {unchanged}")?;
    }
    let count = failed.len();
    let print = |(name, error): (String, ClientError)| {
        writeln!(
            console.out,
            "Error completing leader election ({kind}) for partition: {name}: {error}"
        )
    };
    failed.into_iter().try_for_each(print)?;
    match count {
        0 => Ok(()),
        _ => Err(Failure::Message(format!("{count} replica(s) could not be elected"))),
    }
}
