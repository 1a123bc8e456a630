//! `kafka-topics`: creates, lists, describes, extends, empties and deletes topics.

use clap::Parser;
use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedSet, parse_uuid};
use uuid::Uuid;

use super::describe::{self, Filter};
use super::empty::empty_topics;
use super::visibility::{wait_for_creation, wait_for_deletion};
use crate::pattern::Pattern;
use crate::spelling::EXACT_NAME;
use crate::{Connect, Console, Failure, Given, Spelling, Tool, json_output};

/// Timeout for changes.
const TIMEOUT_MS: i32 = 30_000;

/// Lists, creates, describes, empties and deletes topics, and adds partitions to them.
#[derive(Debug, Parser)]
#[command(
    after_help = "As words: ottla topics list | create | describe | alter | empty | delete [TOPIC]\n\
    With these, -b, -p, -r and -c stand for --bootstrap-server, --partitions, --replication-factor \
    and --config."
)]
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
    /// Stands for the word `empty`.
    #[arg(long, hide = true)]
    empty: bool,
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
    /// Describes only partitions with replicas that are not in sync.
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Describes only partitions without a leader.
    #[arg(long)]
    unavailable_partitions: bool,
    /// Describes only partitions with fewer replicas in sync than min.insync.replicas.
    #[arg(long)]
    under_min_isr_partitions: bool,
    /// Describes only partitions with as many replicas in sync as min.insync.replicas.
    #[arg(long)]
    at_min_isr_partitions: bool,
    /// Describes only topics with settings of their own.
    #[arg(long)]
    topics_with_overrides: bool,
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
    #[arg(long, default_value_t = 2000)]
    partition_size_limit_per_response: i32,
}

const ACTIONS: [&str; 6] = ["alter", "create", "describe", "list", "delete", "empty"];
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

fn check_flags(given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    // Kafka's spelling ignores words, so `list --empty` would delete records.
    if given.has("empty") && console.spelling == Spelling::Kafka {
        return Err(Failure::told(
            "empty is not a recognized option. To delete a topic's records, run `ottla topics \
             empty TOPIC`.",
        ));
    }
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
        return Err(Failure::told("--bootstrap-server must be specified"));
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
    only_with("if-exists", &["alter", "delete", "describe", "empty"])?;
    only_with("if-not-exists", &["create"])?;
    only_with("exclude-internal", &["list", "describe", "empty"])
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        check_flags(given, console)?;
        json_output::check(given)?;
        let mut client = self.connect.client("adminclient-1")?;
        let done = if self.create {
            self.create_topic(&mut client, console)
        } else if self.alter {
            self.add_partitions(&mut client)
        } else if self.list && self.json {
            json_output::print(
                self.matching(&mut client)?.iter().map(describe::summary).collect(),
                console,
            )
        } else if self.list {
            let topics = self.matching(&mut client)?;
            let names: Vec<_> = topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
            writeln!(console.out, "{}", names.join("\n")).map_err(Failure::from)
        } else if self.describe {
            self.describe_topics(&mut client, console)
        } else if self.empty {
            let topics = self.existing(&mut client);
            topics.and_then(|topics| empty_topics(&mut client, &topics, console))
        } else {
            self.delete_topics(&mut client)
        };
        done.map_err(|failure| match failure {
            Failure::Output(_) => failure,
            _ if self.json => failure,
            other => Failure::Printed(format!("Error while executing topic command : {other}")),
        })
    }
}

impl Options {
    fn create_topic(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let name = self.topic.as_deref().unwrap_or_default();
        let assignments = self.assignments()?;
        let configs = self.config.iter().map(|text| setting(text)).collect::<Result<_, _>>()?;
        if name.contains(['.', '_']) {
            writeln!(
                console.out,
                "WARNING: Due to limitations in metric names, topics with a period ('.') or \
                 underscore ('_') could collide. To avoid issues it is best to use either, but not \
                 both."
            )?;
        }
        let replicas = self.replication_factor.map(|count| i16::try_from(count).unwrap_or(0));
        if replicas.is_some_and(|count| count < 1) {
            return Err(Failure::told(
                "The replication factor must be between 1 and 32767 inclusive",
            ));
        }
        if self.partitions.is_some_and(|count| count < 1) {
            return Err(Failure::told("The partitions must be greater than 0"));
        }
        let assignment = |(index, broker_ids): (usize, Vec<i32>)| CreatableReplicaAssignment {
            partition_index: i32::try_from(index).unwrap_or(i32::MAX),
            broker_ids,
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: replicas.unwrap_or(-1),
            assignments: assignments.into_iter().enumerate().map(assignment).collect(),
            configs,
            ..Default::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let created = client.retry(|client| {
            let answer: CreateTopicsResponse = client.call_controller(&request)?;
            let results = answer.topics.iter();
            first_error(results.map(|topic| (topic.error_code, topic.error_message.as_ref())))
        });
        match created {
            Err(error)
                if self.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            Err(error) => return Err(error.into()),
            Ok(()) => writeln!(console.out, "Created topic {name}.")?,
        }
        wait_for_creation(client, &[name], 1);
        Ok(())
    }

    /// The brokers of each partition.
    fn assignments(&self) -> Result<Vec<Vec<i32>>, Failure> {
        let Some(text) = self.replica_assignment.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(Vec::new());
        };
        let mut partitions = Vec::<Vec<i32>>::new();
        for (index, brokers) in text.split(',').enumerate() {
            let id = |text: &str| {
                text.trim()
                    .parse::<i32>()
                    .map_err(|_| Failure::Told(format!("For input string: \"{}\"", text.trim())))
            };
            let brokers = brokers.split(':').map(id).collect::<Result<Vec<_>, _>>()?;
            let repeated: SortedSet<_> = brokers
                .iter()
                .filter(|id| brokers.iter().filter(|other| other == id).count() > 1)
                .copied()
                .collect();
            if !repeated.is_empty() {
                let repeated: Vec<_> = repeated.into_iter().collect();
                return Err(Failure::Told(format!(
                    "Partition replica lists may not contain duplicate entries: {}",
                    crate::joined(&repeated)
                )));
            }
            if partitions.first().is_some_and(|first| first.len() != brokers.len()) {
                return Err(Failure::Told(format!(
                    "Partition {index} has different replication factor: {brokers:?}"
                )));
            }
            partitions.push(brokers);
        }
        Ok(partitions)
    }

    /// The name that followed a word such as `delete`.
    fn exact_name(&self) -> Option<&str> {
        self.topic.as_deref()?.strip_prefix(EXACT_NAME)
    }

    /// The topics that match `--topic`, by name.
    fn matching(&self, client: &mut Client) -> Result<Vec<MetadataResponseTopic>, Failure> {
        let exact = self.exact_name();
        let pattern = self.topic.as_deref().filter(|_| exact.is_none());
        let pattern = pattern.map(Pattern::new).transpose().map_err(Failure::Told)?;
        let mut topics = client.topics()?;
        topics.retain(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            let fits = exact.is_none_or(|exact| exact == name)
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(name));
            fits && !(self.exclude_internal && topic.is_internal)
        });
        Ok(topics)
    }

    fn existing(&self, client: &mut Client) -> Result<Vec<MetadataResponseTopic>, Failure> {
        let topics = self.matching(client)?;
        // As in Kafka, an empty pattern need not match.
        let pattern = self.topic.as_deref().filter(|pattern| !pattern.is_empty());
        match self.exact_name().or(pattern) {
            Some(name) if topics.is_empty() && !self.if_exists => {
                Err(Failure::Told(format!("Topic '{name}' does not exist as expected")))
            }
            _ => Ok(topics),
        }
    }

    fn add_partitions(&self, client: &mut Client) -> Result<(), Failure> {
        let assignments = self.assignments()?;
        let topics = self.existing(client)?.into_iter().map(|topic| {
            let new = assignments.iter().skip(topic.partitions.len());
            let new = new.map(|brokers| CreatePartitionsAssignment {
                broker_ids: brokers.clone(),
                ..Default::default()
            });
            CreatePartitionsTopic {
                name: topic.name.unwrap_or_default(),
                count: self.partitions.unwrap_or_default(),
                assignments: (!assignments.is_empty()).then(|| new.collect()),
                ..Default::default()
            }
        });
        let topics: Vec<_> = topics.collect();
        if topics.is_empty() {
            return Ok(());
        }
        let request =
            CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
        client.retry(|client| {
            let answer: CreatePartitionsResponse = client.call_controller(&request)?;
            let results = answer.results.iter();
            first_error(results.map(|topic| (topic.error_code, topic.error_message.as_ref())))
        })?;
        let names: Vec<_> = request.topics.iter().map(|topic| &*topic.name).collect();
        let count = usize::try_from(self.partitions.unwrap_or_default()).unwrap_or_default();
        wait_for_creation(client, &names, count);
        Ok(())
    }

    fn delete_topics(&self, client: &mut Client) -> Result<(), Failure> {
        let names: Vec<_> =
            self.existing(client)?.into_iter().filter_map(|topic| topic.name).collect();
        Ok(delete(client, names)?)
    }

    fn describe_topics(
        &self,
        client: &mut Client,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let id = match &self.topic_id {
            Some(text) => Some(parse_uuid(text).ok_or_else(|| {
                Failure::Told(format!("Input string `{text}` is not a topic id"))
            })?),
            None => None,
        };
        let topics = match id.filter(|id| *id != Uuid::nil()) {
            Some(id) => {
                let mut topics = client.topics()?;
                topics.retain(|topic| topic.topic_id == id);
                if topics.is_empty() && !self.if_exists {
                    let text = self.topic_id.as_deref().unwrap_or_default();
                    return Err(Failure::Told(format!(
                        "TopicId '{text}' does not exist as expected"
                    )));
                }
                topics
            }
            None => self.existing(client)?,
        };
        let filter = Filter {
            under_replicated: self.under_replicated_partitions,
            unavailable: self.unavailable_partitions,
            under_min_isr: self.under_min_isr_partitions,
            at_min_isr: self.at_min_isr_partitions,
            overrides: self.topics_with_overrides,
        };
        let by_id = id.is_some_and(|id| id != Uuid::nil());
        let limit = (!by_id).then_some(self.partition_size_limit_per_response);
        describe::print(client, topics, filter, limit, self.json, console)
    }
}

/// Deletes topics; returns the first error.
pub fn delete(client: &mut Client, names: Vec<Str>) -> Result<(), ClientError> {
    if names.is_empty() {
        return Ok(());
    }
    let version = client.retry(|client| client.any()?.version::<DeleteTopicsRequest>())?;
    let mut request = DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..Default::default() };
    if version >= 6 {
        let named = |name| DeleteTopicState { name: Some(name), ..Default::default() };
        request.topics = names.into_iter().map(named).collect();
    } else {
        request.topic_names = names;
    }
    let deleted = client.retry(|client| {
        let answer: DeleteTopicsResponse = client.call_controller(&request)?;
        let results = answer.responses.iter();
        first_error(results.map(|topic| (topic.error_code, topic.error_message.as_ref())))?;
        Ok(answer.responses)
    })?;
    wait_for_deletion(client, &deleted);
    Ok(())
}

/// The first error among the results of a request.
fn first_error<'r>(
    mut results: impl Iterator<Item = (i16, Option<&'r Str>)>,
) -> Result<(), ClientError> {
    results.try_for_each(|(code, message)| check(code, message))
}

/// Parses `NAME=VALUE`. Neither can be empty or contain another `=`.
fn setting(text: &str) -> Result<CreatableTopicConfig, Failure> {
    match text.split('=').map(str::trim).collect::<Vec<_>>()[..] {
        [name, value] if !value.is_empty() => Ok(CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        }),
        _ => Err(Failure::told(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    }
}
