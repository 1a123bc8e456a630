//! `ottla topics list`, `describe`, `create`, `alter`, `empty` and `delete`.

use clap::{ArgGroup, Args, Parser, Subcommand};
use ottla_client::Client;
use ottla_operations::change::Change;
use ottla_operations::plan::Plan;
use ottla_operations::topics::{
    AlterPlan, CreatePlan, DeletePlan, EmptyPlan, Growth, NewTopic, is_internal,
};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::assignments::parse_assignments;
use super::describe::{self, Filter, PARTITIONS_PER_RESPONSE};
use super::selection::{self, Purpose, Selection};
use crate::changes::ChangeOptions;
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
  ottla topics delete orders payments
  ottla topics delete --topic 'test-.*' --dry-run")]
    Delete(Target),
}

#[derive(Debug, Args)]
struct TopicOptions {
    /// The names of the topics.
    #[arg(value_name = "TOPIC")]
    name: Vec<String>,
    /// Use the topics that match this regular expression, except internal ones.
    #[arg(long, value_name = "REGEX", conflicts_with = "name")]
    topic: Option<String>,
}

impl TopicOptions {
    fn selection(&self) -> Selection<'_> {
        Selection { names: &self.name, pattern: self.topic.as_deref(), ..Selection::default() }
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
    #[command(flatten)]
    change: ChangeOptions,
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
        let is_named = !selection.names.is_empty() || selection.pattern.or(selection.id).is_some();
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
    #[arg(value_name = "TOPIC", required = true)]
    name: Option<String>,
    /// The same as TOPIC.
    #[arg(long, value_name = "TOPIC", conflicts_with = "name")]
    topic: Option<String>,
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
    /// Succeed if the topic exists with these settings and enough partitions.
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    change: ChangeOptions,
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
            Ok((name.trim().into(), value.trim().into()))
        }
        _ => Err("expected NAME=VALUE, such as retention.ms=7d".into()),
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
                selection::list(client, &topics, display.json, console)
            }
            Verb::Describe(describe) => describe.run(client, console),
            Verb::Create(create) => run_plan(&create.plan()?, create.change, client, console),
            Verb::Alter(alter) => {
                run_plan(&alter.plan(client)?, alter.target.change, client, console)
            }
            Verb::Empty { target, exclude_internal } => {
                let selection =
                    Selection { excludes_internal: *exclude_internal, ..target.selection() };
                let topics = selection.existing(client)?;
                run_plan(&EmptyPlan::new(client, topics)?, target.change, client, console)
            }
            Verb::Delete(target) => {
                let topics = target.selection().existing(client)?;
                run_plan(&DeletePlan::new(client, topics)?, target.change, client, console)
            }
        }
    }
}

fn run_plan(
    plan: &dyn Plan,
    options: ChangeOptions,
    client: &mut Client,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut configured = None;
    for change in options.carry_out(plan, client, console)? {
        match change {
            Change::CreateTopic(topic) => writeln!(console.out, "Created topic {}.", topic.name)?,
            Change::EmptyTopic { topic, .. } => writeln!(console.out, "Emptied topic {topic}.")?,
            Change::DeleteTopic { topic, .. } => {
                console.confirm(&format!("Deleted topic {topic}."))?;
            }
            Change::AddPartitions { topic, to, .. } => {
                console.confirm(&format!("Topic {topic} now has {to} partitions."))?;
            }
            Change::Config { resource, .. } if configured.as_ref() != Some(&resource) => {
                console.confirm(&format!("Changed the settings of {resource}."))?;
                configured = Some(resource);
            }
            _ => {}
        }
    }
    Ok(())
}

impl Create {
    fn plan(&self) -> Result<CreatePlan, Failure> {
        let topic = NewTopic {
            name: self.name.clone().or_else(|| self.topic.clone()).unwrap_or_default(),
            partitions: self.partitions,
            replication_factor: self.replication_factor.map(|it| it.try_into().unwrap_or(0)),
            assignments: parse_assignments(self.replica_assignment.as_deref())?,
            configs: self.config.clone(),
        };
        Ok(CreatePlan::new(topic, self.if_not_exists)?)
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
    fn plan(&self, client: &mut Client) -> Result<AlterPlan, Failure> {
        let set = self.config.iter().map(|(name, value)| (name.as_str(), Some(value.as_str())));
        let configs = Vec::from_iter(set.chain(self.delete_config.iter().map(|it| (&**it, None))));
        if configs.is_empty() && self.partitions.is_none() {
            return Err(Failure::Usage(
                "say what to change, with --config NAME=VALUE, --delete-config NAME or --partitions N"
                    .into(),
            ));
        }
        let assignments = parse_assignments(self.replica_assignment.as_deref())?;
        let growth = self.partitions.map(|count| Growth { count, assignments });
        let topics = self.target.selection().existing(client)?;
        Ok(AlterPlan::new(client, &topics, &configs, growth)?)
    }
}
