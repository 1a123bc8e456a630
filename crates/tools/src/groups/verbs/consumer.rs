//! The verbs of `ottla groups` and `ottla consumer-groups`, which differ only in what they list.

use clap::{ArgGroup, Parser, Subcommand};
use ottla_client::Client;
use ottla_client::groups::GroupType;
use ottla_operations::groups::reset::InternalTopics;

use super::{
    Connection, DeleteOptions, GroupName, GroupNames, ResetFormats, ResetTopics, check_reset,
    note_preview,
};
use crate::groups::consumer_groups;
use crate::groups::group_options::{ListOptions, View};
use crate::groups::groups_delete_offsets::{self, OffsetDeletionOptions};
use crate::groups::groups_reset::{Allowed, RelativeOptions, Reset, ResetOptions};
use crate::groups::list::{self, TypeFilter};
use crate::{Console, Failure, Given, Syntax, Tool};

/// List groups, show their lag, reset their offsets, or delete them.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla groups list
  ottla groups describe billing
  ottla groups reset-offsets billing --topic orders --to-earliest --execute

`list` shows groups of all types. The other commands are for consumer groups; see also
`ottla share-groups` and `ottla streams-groups`. The options of kafka-groups.sh work too. To see
them, run `ottla groups --list -h`.")]
pub struct Groups {
    #[command(subcommand)]
    verb: GroupsVerb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum GroupsVerb {
    /// List groups of all types, with their state and lag.
    #[command(after_help = "Examples:
  ottla groups list
  ottla groups list --state Empty

In a pipe, it prints the table of kafka-groups.sh, which has no lag.")]
    #[command(group = ArgGroup::new("by_type").args(["consumer", "share", "streams", "group_type"]))]
    #[command(group = ArgGroup::new("by_protocol").args(["consumer", "share", "streams", "protocol"]))]
    List {
        #[command(flatten)]
        filter: TypeFilter,
        #[command(flatten)]
        options: ListOptions,
    },
    #[command(flatten)]
    Other(Box<Verb>),
}

/// List consumer groups, show their lag, reset their offsets, or delete them.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla consumer-groups list
  ottla consumer-groups describe billing

Except for `list`, these are the commands of `ottla groups`. The options of
kafka-consumer-groups.sh work too. To see them, run `ottla consumer-groups --list -h`.")]
pub struct ConsumerGroups {
    #[command(subcommand)]
    verb: ConsumerGroupsVerb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum ConsumerGroupsVerb {
    /// List consumer groups, with their state and lag.
    #[command(after_help = "Examples:
  ottla consumer-groups list
  ottla consumer-groups list --state Empty

In a pipe, it prints only the names, unless you add --state or --type.")]
    List {
        /// Show only groups of this type: classic or consumer.
        #[arg(long = "type", value_name = "TYPE", num_args = 0..=1, default_missing_value = "")]
        kind: Option<String>,
        #[command(flatten)]
        options: ListOptions,
    },
    #[command(flatten)]
    Other(Box<Verb>),
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show a group's offsets and lag, its members, or its state.
    #[command(after_help = "Examples:
  ottla groups describe billing
  ottla groups describe billing --members")]
    Describe {
        #[command(flatten)]
        groups: GroupNames,
        #[command(flatten)]
        view: View,
    },
    /// Move the offsets of a group whose consumers are stopped.
    #[command(after_help = "Examples:
  ottla groups reset-offsets billing --topic orders --to-earliest --execute
  ottla groups reset-offsets billing --topic orders:0 --shift-by -10

Without --execute, it only shows a preview.")]
    ResetOffsets {
        #[command(flatten)]
        groups: GroupNames,
        #[command(flatten)]
        topics: ResetTopics,
        #[command(flatten)]
        options: ResetOptions,
        #[command(flatten)]
        relative: RelativeOptions,
        #[command(flatten)]
        allowed: Allowed,
        #[command(flatten)]
        formats: ResetFormats,
    },
    /// Delete the offsets that a group has committed in a topic.
    #[command(after_help = "Examples:
  ottla groups delete-offsets billing --topic orders")]
    DeleteOffsets {
        #[command(flatten)]
        group: GroupName,
        /// The topic, or TOPIC:0,1 for some partitions; may be repeated.
        #[arg(long, required = true)]
        topic: Vec<String>,
        #[command(flatten)]
        options: OffsetDeletionOptions,
    },
    /// Delete a group whose consumers are stopped, with its offsets.
    #[command(after_help = "Examples:
  ottla groups delete billing
  ottla groups delete billing audit --if-exists")]
    Delete(DeleteOptions),
}

impl Tool for Groups {
    const SYNTAX: Syntax = Syntax::Verbs;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let client = &mut self.connection.client()?;
        match &self.verb {
            GroupsVerb::List { filter, options } => list::list(client, filter, options, console),
            GroupsVerb::Other(verb) => verb.run(client, console),
        }
    }
}

impl Tool for ConsumerGroups {
    const SYNTAX: Syntax = Syntax::Verbs;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let client = &mut self.connection.client()?;
        match &self.verb {
            ConsumerGroupsVerb::List { kind, options } => {
                consumer_groups::list(client, options, kind.as_deref(), console)
            }
            ConsumerGroupsVerb::Other(verb) => verb.run(client, console),
        }
    }
}

impl Verb {
    fn run(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        match self {
            Self::Describe { groups, view } => {
                consumer_groups::describe(client, &groups.selection(), *view, console)
            }
            Self::ResetOffsets { groups, topics, options, relative, allowed, formats } => {
                let (groups, all_topics) = (&groups.selection(), topics.all_topics);
                let reset = Reset {
                    groups,
                    kind: GroupType::Consumer,
                    topics: &topics.topic,
                    all_topics,
                    options,
                    relative,
                    allowed: *allowed,
                    internal_topics: InternalTopics::Named(&[]),
                    as_json: formats.json,
                };
                check_reset(&reset, "--topic TOPIC or --all-topics")?;
                reset.run(client, console)?;
                note_preview(&reset, console)
            }
            Self::DeleteOffsets { group, topic, options } => {
                let group = (group.name(), GroupType::Consumer);
                groups_delete_offsets::delete(client, group, topic, *options, console)
            }
            Self::Delete(options) => options.run(client, GroupType::Consumer, false, console),
        }
    }
}
