//! `kafka-topics`: the options and the checks of Kafka's tool, which never waits for a quota.

use clap::Parser;
use ottla_client::Client;
use ottla_operations::plan::Mode;
use ottla_operations::topics::visibility::wait_for_partition_counts;
use ottla_operations::topics::{Growth, NewTopic, all_succeeded, requests};
use ottla_protocol::ErrorCode;

use super::assignments::parse_assignments;
use super::describe::{self, Filter, PARTITIONS_PER_RESPONSE};
use super::selection::{self, Purpose, Selection};
use crate::{Connect, Console, Failure, Given, Tool, json_output};

/// Lists, creates, describes and deletes topics, and adds partitions to them.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Lists topics.
    #[arg(long)]
    list: bool,
    /// Creates a topic.
    #[arg(long)]
    create: bool,
    /// Deletes topics.
    #[arg(long)]
    delete: bool,
    /// Changes the number of partitions.
    #[arg(long)]
    alter: bool,
    /// Shows topics and their partitions.
    #[arg(long)]
    describe: bool,
    /// Prints the list or description as JSON.
    #[arg(long)]
    json: bool,
    /// The topic; a regular expression except with --create.
    #[arg(long)]
    topic: Option<String>,
    /// The id of the topic to describe.
    #[arg(long)]
    topic_id: Option<String>,
    /// A setting of the topic to create; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    config: Vec<String>,
    /// Has no effect since Kafka 4.0.
    #[arg(long, value_name = "NAME")]
    delete_config: Vec<String>,
    /// The number of partitions; the cluster's default for a new topic.
    #[arg(long, allow_hyphen_values = true)]
    partitions: Option<i32>,
    /// Replicas of each partition; the cluster's default if it is missing.
    #[arg(long, allow_hyphen_values = true)]
    replication_factor: Option<i32>,
    /// Brokers of each partition, such as 1:2,2:3 for two partitions.
    #[arg(long)]
    replica_assignment: Option<String>,
    #[command(flatten)]
    filter: Filter,
    /// Does nothing when the topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Does nothing when the topic exists.
    #[arg(long)]
    if_not_exists: bool,
    /// Leaves internal topics out.
    #[arg(long)]
    exclude_internal: bool,
    /// The most partitions in one answer of the broker.
    #[arg(long, default_value_t = PARTITIONS_PER_RESPONSE)]
    partition_size_limit_per_response: i32,
}

const ACTIONS: [&str; 5] = ["alter", "create", "describe", "list", "delete"];
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

fn check_flags(given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    if ACTIONS.iter().filter(|action| given.has(action)).count() != 1 {
        return Err(Failure::Usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete"
                .into(),
        ));
    }
    if given.has("delete-config") {
        writeln!(
            console.err,
            "delete-config option is no longer supported and deprecated since version 4.0. The \
             config will be fully removed in future releases."
        )?;
    }
    if !given.has("bootstrap-server") {
        return Err(Failure::message("--bootstrap-server must be specified"));
    }
    if given.has("describe")
        && given.has("if-exists")
        && !given.has("topic")
        && !given.has("topic-id")
    {
        return Err(Failure::Usage("--topic or --topic-id is required to describe a topic".into()));
    }
    if !given.has("list") && !given.has("describe") {
        given.require(&["topic"])?;
    }
    if given.has("alter") {
        if given.has("config") {
            return Err(Failure::Usage(
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \
                 \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)"
                    .into(),
            ));
        }
        given.require(&["partitions"])?;
    }
    let only_with = |flag: &str, allowed: &[&str]| {
        let others: Vec<_> =
            ACTIONS.iter().copied().filter(|action| !allowed.contains(action)).collect();
        given.exclude(flag, &others)
    };
    only_with("config", &["alter", "create"])?;
    only_with("partitions", &["alter", "create"])?;
    only_with("replication-factor", &["create"])?;
    only_with("replica-assignment", &["alter", "create"])?;
    if given.has("create") {
        given.exclude("replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        given.exclude(report, &["topics-with-overrides"])?;
        only_with(report, &["describe"])?;
    }
    given.exclude("topics-with-overrides", &REPORTS)?;
    only_with("topics-with-overrides", &["describe"])?;
    only_with("if-exists", &["alter", "delete", "describe"])?;
    only_with("if-not-exists", &["create"])?;
    only_with("exclude-internal", &["list", "describe"])
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        check_flags(given, console)?;
        json_output::check(given)?;
        let mut client = self.connect.client("adminclient-1")?;
        let done = self.work(&mut client, console);
        done.map_err(|failure| match failure {
            Failure::Output(_) => failure,
            _ if self.json => failure,
            other => Failure::Printed(format!("Error while executing topic command : {other}")),
        })
    }
}

impl Options {
    fn selection(&self) -> Selection<'_> {
        Selection {
            purpose: Purpose::KafkaTool,
            pattern: self.topic.as_deref(),
            id: if self.describe { self.topic_id.as_deref() } else { None },
            excludes_internal: self.exclude_internal,
            may_be_missing: self.if_exists,
            ..Selection::default()
        }
    }

    fn work(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.list {
            let topics = self.selection().matching(client)?;
            return selection::list(client, &topics, self.json, console);
        }
        let assignments = parse_assignments(self.replica_assignment.as_deref())?;
        if self.create {
            return self.create_topic(client, assignments, console);
        }
        let topics = self.selection().existing(client)?;
        if self.describe {
            let limit = self.selection().response_limit(self.partition_size_limit_per_response);
            return describe::print(client, &topics, self.filter, limit, self.json, console);
        }
        let names = Vec::from_iter(topics.iter().map(|it| it.name.as_deref().unwrap_or_default()));
        let results = if self.alter {
            let growth = Growth { count: self.partitions.unwrap_or_default(), assignments };
            let new =
                names.iter().zip(&topics).map(|(name, it)| growth.of(name, it.partitions.len()));
            requests::add_partitions(client, &Vec::from_iter(new), Mode::RunWithoutWaiting)
        } else {
            requests::delete(client, &names, Mode::RunWithoutWaiting)
        };
        Ok(all_succeeded(results)?)
    }

    fn create_topic(
        &self,
        client: &mut Client,
        assignments: Vec<Vec<i32>>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let name = self.topic.as_deref().unwrap_or_default();
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: self.partitions,
            replication_factor: self.replication_factor.map(|it| it.try_into().unwrap_or(0)),
            assignments,
            configs: self.config.iter().map(|text| setting(text)).collect::<Result<_, _>>()?,
        };
        if name.contains(['.', '_']) {
            writeln!(
                console.out,
                "WARNING: Due to limitations in metric names, topics with a period ('.') or \
                 underscore ('_') could collide. To avoid issues it is best to use either, but not \
                 both."
            )?;
        }
        topic.check_numbers()?;
        match requests::create_one(client, &topic, Mode::RunWithoutWaiting) {
            Ok(_) => writeln!(console.out, "Created topic {name}.")?,
            Err(it) if self.if_not_exists && it.code() == Some(ErrorCode::TopicAlreadyExists) => {
                wait_for_partition_counts(client, &[(name, 1)].into_iter().collect());
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// Parses `NAME=VALUE`. Neither can be empty or contain another `=`.
fn setting(text: &str) -> Result<(String, String), Failure> {
    match text.split('=').map(str::trim).collect::<Vec<_>>()[..] {
        [name, value] if !value.is_empty() => Ok((name.into(), value.into())),
        _ => Err(Failure::message(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    }
}
