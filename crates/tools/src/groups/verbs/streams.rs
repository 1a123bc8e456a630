//! The verbs of `ottla streams-groups`.

use clap::{ArgGroup, Args, Parser, Subcommand};
use ottla_client::groups::GroupType;

use super::{
    Connection, DeleteOptions, GroupName, GroupNames, ResetFormats, check_reset, note_preview,
    require_mode,
};
use crate::groups::group_options::{ListOptions, View};
use crate::groups::groups_delete_offsets::{self, OffsetDeletionOptions};
use crate::groups::groups_reset::{Allowed, RelativeOptions, Reset, ResetOptions};
use crate::groups::streams_groups::{self, internal_topics};
use crate::{Console, Failure, Given, Syntax, Tool};

/// List streams groups, show their tasks and lag, reset their offsets, or delete them.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla streams-groups list
  ottla streams-groups describe word-count

The options of kafka-streams-groups.sh work too. To see them, run `ottla streams-groups --list -h`.")]
pub struct StreamsGroups {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List streams groups, with their state and lag.
    #[command(after_help = "Examples:
  ottla streams-groups list

In a pipe, it prints only the names, unless you add --state.")]
    List(ListOptions),
    /// Show a group's offsets and lag, its members, its state or its topology.
    #[command(after_help = "Examples:
  ottla streams-groups describe word-count
  ottla streams-groups describe word-count --members")]
    Describe {
        #[command(flatten)]
        groups: GroupNames,
        #[command(flatten)]
        view: View,
        /// Show the processors of the topology, if the broker stores them.
        #[arg(long, conflicts_with_all = ["view", "json", "verbose"])]
        topology: bool,
    },
    /// Move the offsets of an application that is stopped.
    #[command(after_help = "Examples:
  ottla streams-groups reset-offsets word-count --all-input-topics --to-earliest --dry-run
  ottla streams-groups reset-offsets word-count --all-input-topics --to-earliest --execute")]
    ResetOffsets(Box<ResetOffsets>),
    /// Delete the offsets that a group has committed in its input topics.
    #[command(after_help = "Examples:
  ottla streams-groups delete-offsets word-count --input-topic lines")]
    #[command(group = ArgGroup::new("scope").args(["input_topic", "all_input_topics"]).required(true))]
    DeleteOffsets {
        #[command(flatten)]
        group: GroupName,
        #[command(flatten)]
        topics: InputTopics,
        #[command(flatten)]
        options: OffsetDeletionOptions,
    },
    /// Delete the group of an application that is stopped.
    #[command(after_help = "Examples:
  ottla streams-groups delete word-count --delete-all-internal-topics")]
    Delete {
        #[command(flatten)]
        options: DeleteOptions,
        /// Also delete the repartition and changelog topics.
        #[arg(long)]
        delete_all_internal_topics: bool,
    },
}

#[derive(Debug, Args)]
struct InputTopics {
    /// The topic, or TOPIC:0,1 for some partitions; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    input_topic: Vec<String>,
    /// Use all input topics in which the group has offsets.
    #[arg(long, conflicts_with = "input_topic")]
    all_input_topics: bool,
}

#[derive(Debug, Args)]
struct ResetOffsets {
    #[command(flatten)]
    groups: GroupNames,
    #[command(flatten)]
    topics: InputTopics,
    #[command(flatten)]
    options: ResetOptions,
    #[command(flatten)]
    relative: RelativeOptions,
    #[command(flatten)]
    allowed: Allowed,
    #[command(flatten)]
    formats: ResetFormats,
    /// Then delete this internal topic; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    delete_internal_topic: Vec<String>,
    /// Then delete all repartition and changelog topics.
    #[arg(long, conflicts_with = "delete_internal_topic")]
    delete_all_internal_topics: bool,
}

impl Tool for StreamsGroups {
    const SYNTAX: Syntax = Syntax::Verbs;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let client = &mut self.connection.client()?;
        match &self.verb {
            Verb::List(options) => streams_groups::list(client, options, console),
            Verb::Describe { groups, view, topology } => {
                streams_groups::describe(client, &groups.selection(), *view, *topology, console)
            }
            Verb::ResetOffsets(verb) => {
                let reset = Reset {
                    groups: &verb.groups.selection(),
                    kind: GroupType::Streams,
                    topics: &verb.topics.input_topic,
                    all_topics: verb.topics.all_input_topics,
                    options: &verb.options,
                    relative: &verb.relative,
                    allowed: verb.allowed,
                    internal_topics: internal_topics(
                        verb.delete_all_internal_topics,
                        &verb.delete_internal_topic,
                    ),
                    as_json: verb.formats.json,
                };
                check_reset(&reset, "--input-topic TOPIC or --all-input-topics")?;
                require_mode(&reset)?;
                reset.run(client, console)?;
                note_preview(&reset, console)
            }
            Verb::DeleteOffsets { group, topics, options } => {
                let group = (group.name(), GroupType::Streams);
                groups_delete_offsets::delete(client, group, &topics.input_topic, *options, console)
            }
            Verb::Delete { options, delete_all_internal_topics } => {
                options.run(client, GroupType::Streams, *delete_all_internal_topics, console)
            }
        }
    }
}
