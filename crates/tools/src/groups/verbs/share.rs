//! The verbs of `ottla share-groups`.

use clap::{ArgGroup, Parser, Subcommand};
use ottla_client::groups::GroupType;
use ottla_operations::groups::Selection;
use ottla_operations::groups::reset::InternalTopics;

use super::{
    Connection, DeleteOptions, GroupName, GroupNames, ResetFormats, ResetTopics, check_reset,
    note_preview, require_mode,
};
use crate::groups::group_options::{ListOptions, View};
use crate::groups::groups_delete_offsets::{self, OffsetDeletionOptions};
use crate::groups::groups_reset::{Allowed, RelativeOptions, Reset, ResetOptions};
use crate::groups::share_groups;
use crate::{Console, Failure, Given, Syntax, Tool};

/// List share groups, show their lag, move their start offsets, or delete them.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla share-groups list
  ottla share-groups describe workers

The options of kafka-share-groups.sh work too. To see them, run `ottla share-groups --list -h`.")]
pub struct ShareGroups {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List share groups, with their state and lag.
    #[command(after_help = "Examples:
  ottla share-groups list

In a pipe, it prints only the names, unless you add --state.")]
    List(ListOptions),
    /// Show a group's start offsets and lag, its members, or its state.
    #[command(after_help = "Examples:
  ottla share-groups describe workers
  ottla share-groups describe workers --members")]
    Describe {
        #[command(flatten)]
        groups: GroupNames,
        #[command(flatten)]
        view: View,
    },
    /// Move the start offsets of a group whose consumers are stopped.
    #[command(after_help = "Examples:
  ottla share-groups reset-offsets workers --topic jobs --to-earliest --dry-run
  ottla share-groups reset-offsets workers --topic jobs --to-earliest --execute")]
    #[command(group = ArgGroup::new("scope").args(["topic", "all_topics", "from_file"]))]
    ResetOffsets {
        #[command(flatten)]
        group: GroupName,
        #[command(flatten)]
        topics: ResetTopics,
        #[command(flatten)]
        options: ResetOptions,
        #[command(flatten)]
        allowed: Allowed,
        #[command(flatten)]
        formats: ResetFormats,
    },
    /// Delete the start offsets that a group has in a topic.
    #[command(after_help = "Examples:
  ottla share-groups delete-offsets workers --topic jobs")]
    DeleteOffsets {
        #[command(flatten)]
        group: GroupName,
        /// The topic; may be repeated.
        #[arg(long, required = true)]
        topic: Vec<String>,
        #[command(flatten)]
        options: OffsetDeletionOptions,
    },
    /// Delete a group whose consumers are stopped.
    #[command(after_help = "Examples:
  ottla share-groups delete workers")]
    Delete(DeleteOptions),
}

impl Tool for ShareGroups {
    const SYNTAX: Syntax = Syntax::Verbs;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let client = &mut self.connection.client()?;
        match &self.verb {
            Verb::List(options) => share_groups::list(client, options, console),
            Verb::Describe { groups, view } => {
                share_groups::describe(client, &groups.selection(), *view, console)
            }
            Verb::ResetOffsets { group, topics, options, allowed, formats } => {
                let reset = Reset {
                    groups: &Selection::Named(vec![group.name().to_owned()]),
                    kind: GroupType::Share,
                    topics: &topics.topic,
                    all_topics: topics.all_topics,
                    options,
                    relative: &RelativeOptions::default(),
                    allowed: *allowed,
                    internal_topics: InternalTopics::Named(&[]),
                    as_json: formats.json,
                };
                check_reset(&reset, "--topic TOPIC or --all-topics")?;
                require_mode(&reset)?;
                reset.run(client, console)?;
                note_preview(&reset, console)
            }
            Verb::DeleteOffsets { group, topic, options } => {
                let group = (group.name(), GroupType::Share);
                groups_delete_offsets::delete(client, group, topic, *options, console)
            }
            Verb::Delete(options) => options.run(client, GroupType::Share, false, console),
        }
    }
}
