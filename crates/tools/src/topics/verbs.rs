//! `ottla topics list`, `describe`, `create`, `alter`, `empty` and `delete`.

use clap::{ArgGroup, Args, Parser, Subcommand};
use ottla_client::Client;
use ottla_formats::units::setting_value;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::SortedMap;

use super::describe::{self, Filter, PARTITIONS_PER_RESPONSE};
use super::empty::empty_topics;
use super::names::is_internal;
use super::operations::{self, NewTopic, Purpose, Selection, parse_assignments};
use crate::cluster::configs::{self, Resource};
use crate::json::repeated;
use crate::records::topic_options::ClusterOptions;
use crate::{Console, Failure, Given, Syntax, Tool};

/// List, create, describe, alter, empty and delete topics.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla topics create orders -p 3
  ottla topics list
  ottla topics describe orders

The options of kafka-topics.sh work too, with Kafka's output. To see them, run
`ottla topics --list -h`.")]
pub struct Topics {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    cluster: ClusterOptions,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List topics, with their partitions, offsets and size.
    #[command(after_help = "Examples:
  ottla topics list
  ottla topics list --topic 'orders-.*'

In a pipe, it prints only the names, including those of internal topics.")]
    List {
        #[command(flatten)]
        topics: TopicOptions,
        #[command(flatten)]
        display: DisplayOptions,
    },
    /// Show a topic's settings, and the leader, replicas and offsets of each partition.
    #[command(after_help = "Examples:
  ottla topics describe orders
  ottla topics describe --under-replicated-partitions")]
    Describe(Describe),
    /// Create a topic.
    #[command(after_help = "Examples:
  ottla topics create orders -p 3
  ottla topics create prices -c cleanup.policy=compact")]
    Create(Create),
    /// Change a topic's settings, or add partitions to it.
    #[command(after_help = "Examples:
  ottla topics alter orders -c retention.ms=7d -c retention.bytes=1GiB
  ottla topics alter orders --delete-config retention.ms
  ottla topics alter orders -p 6")]
    Alter(Alter),
    /// Delete all records of a topic, and keep the topic with its settings.
    #[command(after_help = "Examples:
  ottla topics empty orders
  ottla topics empty --topic 'test-.*'")]
    Empty {
        #[command(flatten)]
        target: Target,
        /// Skip internal topics even if they are named.
        #[arg(long)]
        exclude_internal: bool,
    },
    /// Delete a topic with all its records.
    #[command(after_help = "Examples:
  ottla topics delete orders
  ottla topics delete --topic 'test-.*' --if-exists")]
    Delete(Target),
}

#[derive(Debug, Args)]
struct TopicOptions {
    /// The name of the topic.
    #[arg(value_name = "TOPIC")]
    name: Option<String>,
    /// Use the topics that match this regular expression, except internal ones.
    #[arg(long, value_name = "REGEX", conflicts_with = "name")]
    topic: Option<String>,
}

impl TopicOptions {
    fn selection(&self) -> Selection<'_> {
        let (name, pattern) = (self.name.as_deref(), self.topic.as_deref());
        Selection { name, pattern, ..Selection::default() }
    }
}

/// The topics that a verb changes. The user must name them.
#[derive(Debug, Args)]
#[command(mut_arg("name", |arg| arg.required(true)))]
struct Target {
    #[command(flatten)]
    topics: TopicOptions,
    /// Succeed even if the topic does not exist.
    #[arg(long)]
    if_exists: bool,
}

impl Target {
    fn selection(&self) -> Selection<'_> {
        Selection {
            purpose: Purpose::Change,
            may_be_missing: self.if_exists,
            ..self.topics.selection()
        }
    }
}

#[derive(Debug, Args)]
struct DisplayOptions {
    /// Show internal topics on a terminal too, and let --topic match them.
    #[arg(long, conflicts_with = "exclude_internal")]
    include_internal: bool,
    /// Leave out internal topics and _schemas in pipes and JSON too.
    #[arg(long)]
    exclude_internal: bool,
    /// Print a JSON array.
    #[arg(long)]
    json: bool,
}

impl DisplayOptions {
    /// Removes the internal topics from a table of all topics, unless the user has asked for them.
    fn hide_internal(
        &self,
        topics: &mut Vec<MetadataResponseTopic>,
        selection: &Selection<'_>,
        console: &Console<'_>,
    ) {
        let is_named = selection.name.or(selection.pattern).or(selection.id).is_some();
        if console.is_interactive() && !self.json && !self.include_internal && !is_named {
            topics.retain(|topic| {
                !is_internal(topic.name.as_deref().unwrap_or_default(), topic.is_internal)
            });
        }
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("topics_with_overrides", |arg| arg.conflicts_with_all([
    "under_replicated_partitions",
    "unavailable_partitions",
    "under_min_isr_partitions",
    "at_min_isr_partitions",
])))]
#[command(group = ArgGroup::new("named").args(["name", "topic", "topic_id"]))]
struct Describe {
    #[command(flatten)]
    topics: TopicOptions,
    /// Describe the topic with this id.
    #[arg(long, value_name = "ID", conflicts_with_all = ["name", "topic"])]
    topic_id: Option<String>,
    /// Succeed even if the topic does not exist.
    #[arg(long, requires = "named")]
    if_exists: bool,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    display: DisplayOptions,
}

#[derive(Debug, Args)]
struct Create {
    /// The name of the new topic.
    #[arg(value_name = "TOPIC")]
    name: String,
    /// The number of partitions; by default the broker's num.partitions.
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    partitions: Option<i32>,
    /// The number of copies of each partition; by default the broker's.
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    replication_factor: Option<i32>,
    /// A setting of the topic, such as retention.ms=7d; may be repeated.
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    config: Vec<(String, String)>,
    /// The brokers of each partition, such as 1:2,2:3.
    #[arg(long, value_name = "LIST", conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<String>,
    /// Succeed if the topic exists already, and has these partitions and settings.
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
struct Alter {
    #[command(flatten)]
    target: Target,
    /// Change a setting; may be repeated.
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    config: Vec<(String, String)>,
    /// Remove a setting, so that the broker's default applies again.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// The new total number of partitions. It can only grow.
    #[arg(short, long, value_name = "N")]
    partitions: Option<i32>,
    /// The brokers of all partitions, old and new, such as 1:2,2:3.
    #[arg(long, value_name = "LIST", requires = "partitions")]
    replica_assignment: Option<String>,
}

fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().into(), setting_value(name.trim(), value.trim())?))
        }
        _ => Err("expected NAME=VALUE, such as retention.ms=7d".into()),
    }
}

/// Returns an error if a setting is named twice, because only one of the two could apply.
fn check_distinct<'n>(names: impl Iterator<Item = &'n str>) -> Result<(), Failure> {
    match repeated(names).first() {
        Some(name) => Err(Failure::Usage(format!("the setting {name} is given twice"))),
        None => Ok(()),
    }
}

impl Tool for Topics {
    const SYNTAX: Syntax = Syntax::Verbs;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let client = &mut self.cluster.admin_client(None)?;
        match &self.verb {
            Verb::List { topics, display } => {
                let selection = Selection {
                    includes_internal: display.include_internal,
                    excludes_internal: display.exclude_internal,
                    ..topics.selection()
                };
                let mut topics = selection.matching(client)?;
                display.hide_internal(&mut topics, &selection, console);
                operations::list(client, &topics, display.json, console)
            }
            Verb::Describe(describe) => describe.run(client, console),
            Verb::Create(create) => {
                check_distinct(create.config.iter().map(|(name, _)| name.as_str()))?;
                let configs = create.config.iter().map(|(name, value)| format!("{name}={value}"));
                let topic = NewTopic {
                    name: &create.name,
                    partitions: create.partitions,
                    replication_factor: create.replication_factor,
                    replica_assignment: create.replica_assignment.as_deref(),
                    configs: &Vec::from_iter(configs),
                    may_exist: create.if_not_exists,
                };
                operations::create(client, &topic, console)
            }
            Verb::Alter(alter) => alter.run(client, console),
            Verb::Empty { target, exclude_internal } => {
                let selection =
                    Selection { excludes_internal: *exclude_internal, ..target.selection() };
                let topics = selection.existing(client)?;
                empty_topics(client, &topics, console)
            }
            Verb::Delete(target) => {
                let names = operations::names(&target.selection().existing(client)?);
                let failures = operations::delete_each(client, names.clone(), true);
                let failures = SortedMap::from_iter(failures);
                for name in names {
                    match failures.get(&name) {
                        Some(error) => {
                            console.gap(&format!("Topic {name} was not deleted. {error}"))
                        }
                        None => console.confirm(&format!("Deleted topic {name}."))?,
                    }
                }
                Ok(())
            }
        }
    }
}

impl Describe {
    fn run(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let selection = Selection {
            id: self.topic_id.as_deref(),
            includes_internal: self.display.include_internal,
            excludes_internal: self.display.exclude_internal,
            may_be_missing: self.if_exists,
            ..self.topics.selection()
        };
        let mut topics = selection.existing(client)?;
        // A search for partitions in trouble must not overlook those of internal topics.
        if !self.filter.selects_partitions() {
            self.display.hide_internal(&mut topics, &selection, console);
        }
        let limit = selection.response_limit(PARTITIONS_PER_RESPONSE);
        describe::print(client, &topics, self.filter, limit, self.display.json, console)
    }
}

impl Alter {
    fn run(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let changes_settings = !self.config.is_empty() || !self.delete_config.is_empty();
        if !changes_settings && self.partitions.is_none() {
            return Err(Failure::Usage(
                "say what to change, with --config NAME=VALUE, --delete-config NAME or --partitions N"
                    .into(),
            ));
        }
        let set = self.config.iter().map(|(name, _)| name);
        check_distinct(set.chain(&self.delete_config).map(String::as_str))?;
        let assignments = parse_assignments(self.replica_assignment.as_deref())?;
        let topics = self.target.selection().existing(client)?;
        topics.iter().try_for_each(|topic| self.check_partitions(topic, &assignments))?;
        self.check_deletions(client, &topics)?;
        let names = operations::names(&topics);
        // Partitions cannot be removed again, so they are added only if the settings are accepted.
        if changes_settings {
            let added = SortedMap::from_iter(self.config.iter().cloned());
            for name in &names {
                let topic = Resource::Topic(name.to_string());
                configs::alter(client, &topic, &added, &self.delete_config).map_err(|error| {
                    Failure::Message(format!(
                        "The settings of topic {name} were not changed. {error}"
                    ))
                })?;
                console.confirm(&format!("Changed the settings of topic {name}."))?;
            }
        }
        if let Some(count) = self.partitions {
            operations::add_partitions(client, &topics, count, &assignments).map_err(|error| {
                match changes_settings {
                    true => Failure::Message(format!("Only the settings were changed. {error}")),
                    false => error.into(),
                }
            })?;
            for name in &names {
                console.confirm(&format!("Topic {name} now has {count} partitions."))?;
            }
        }
        Ok(())
    }

    /// Returns an error if the topic cannot grow as asked. The broker never sees the part of the
    /// assignment that is about existing partitions.
    fn check_partitions(
        &self,
        topic: &MetadataResponseTopic,
        assignments: &[Vec<i32>],
    ) -> Result<(), Failure> {
        let Some(count) = self.partitions else { return Ok(()) };
        let (name, old) = (topic.name.as_deref().unwrap_or_default(), topic.partitions.len());
        let count = usize::try_from(count).unwrap_or_default();
        if count <= old {
            return Err(Failure::Message(format!(
                "Topic {name} already has {old} partitions, and their number can only grow."
            )));
        }
        if !assignments.is_empty() && assignments.len() != count {
            let text = format!("--replica-assignment must list all {count} partitions");
            return Err(Failure::Usage(text));
        }
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let wanted = usize::try_from(index).ok().and_then(|index| assignments.get(index));
            if wanted.is_some_and(|wanted| *wanted != partition.replica_nodes) {
                return Err(Failure::Message(format!(
                    "Partition {index} of topic {name} is on the brokers {:?}, and \
                     --replica-assignment cannot move it. Use `ottla reassign-partitions`.",
                    partition.replica_nodes
                )));
            }
        }
        Ok(())
    }

    /// Returns an error if `--delete-config` names a setting that the broker does not describe. It
    /// accepts any name, so a mistyped one would look like a success.
    fn check_deletions(
        &self,
        client: &mut Client,
        topics: &[MetadataResponseTopic],
    ) -> Result<(), Failure> {
        if self.delete_config.is_empty() || topics.is_empty() {
            return Ok(());
        }
        let names = operations::names(topics);
        let resources = names.iter().map(|name| Resource::Topic(name.to_string())).collect();
        let described = configs::describe(client, resources, false)?;
        let is_known = |key: &str| described.iter().flatten().any(|entry| *entry.name == *key);
        match self.delete_config.iter().find(|key| !is_known(key)) {
            Some(key) => Err(Failure::Message(format!("Topics have no setting '{key}'."))),
            None => Ok(()),
        }
    }
}
