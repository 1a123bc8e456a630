//! `kafka-streams-groups`: lists, describes and deletes streams groups with their internal topics,
//! and moves their offsets.
//!
//! Unlike the tools for other groups, it exits with code 1 if a request fails. As in Kafka, a group
//! or offset that cannot be deleted or reset is only printed.

use clap::Parser;
use ottla_client::Client;
use ottla_client::groups::GroupType;
use ottla_operations::groups::Selection;
use ottla_operations::groups::delete::Deletion;
use ottla_operations::groups::reset::InternalTopics;

use super::group_options::{
    GroupOptions, ListOptions, View, exclude_each_other, print_list, require_one, usage,
};
use super::groups_reset::{Allowed, RelativeOptions, Reset, ResetOptions, SCENARIOS};
use super::{groups_delete, groups_delete_offsets, json_output, streams_describe};
use crate::{Console, Failure, Given, Tool};

/// Shows streams groups with their tasks and lag, resets their offsets, or deletes them.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    groups: GroupOptions,
    /// Describes the processors of the topology, if the broker stores them.
    #[arg(long)]
    topology: bool,
    /// An input topic, or TOPIC:0,1,2 for some of its partitions; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    input_topic: Vec<String>,
    /// All input topics that the group has offsets of.
    #[arg(long)]
    all_input_topics: bool,
    /// Deletes this internal topic after a reset; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    delete_internal_topic: Vec<String>,
    /// Deletes the repartition and changelog topics after a reset, or with the group.
    #[arg(long)]
    delete_all_internal_topics: bool,
    #[command(flatten)]
    reset: ResetOptions,
    #[command(flatten)]
    relative: RelativeOptions,
}

const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const STATES: [&str; 6] = ["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];
const VIEWS: [&str; 4] = ["members", "offsets", "state", "topology"];

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        self.work(console).map_err(|failure| match failure {
            Failure::Client(error) if !self.groups.json => Failure::Printed(format!(
                "\nError: Executing streams group command failed due to {error}"
            )),
            other => other,
        })
    }
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let options = &self.groups;
        options.check_available(given, &["state", "members", "offsets", "topology", "verbose"])?;
        given.require(&["bootstrap-server"])?;
        options.check_describe(given, &VIEWS)?;
        given.exclude("json", &["topology"])?;
        require_one(given, "delete", &["all-groups", "group"])?;
        let has_topics = given.has("input-topic") || self.all_input_topics;
        if options.delete && has_topics {
            return usage(
                "Kafka Streams does not support topic-specific offset deletion from a streams group.",
            );
        }
        if options.delete_offsets && (!has_topics || options.group.is_empty()) {
            return usage(
                "Option [delete-offsets] takes the [group] and one of these options: \
                 [all-input-topics], [input-topic]",
            );
        }
        if options.delete_offsets && options.group.len() > 1 {
            return usage(format!(
                "Option [delete-offsets] supports only one [group] at a time, but found: [{}]",
                options.group.join(", ")
            ));
        }
        if options.reset_offsets {
            self.reset.check_mode()?;
            require_one(given, "reset-offsets", &["all-groups", "group"])?;
            exclude_each_other(given, &SCENARIOS)?;
        }
        self.check_internal_topics(given)?;
        if (self.reset.dry_run || self.reset.execute) && !options.reset_offsets {
            return usage("Only Option [reset-offsets] accepts [execute] or [dry-run]");
        }
        given.exclude("group", &["all-groups", "list"])?;
        given.exclude("input-topic", &["list", "describe"])?;
        if ACTIONS.iter().filter(|action| given.has(action)).count() != 1 {
            return usage(
                "Command must include exactly one action: --list, --describe, --delete, \
                 --reset-offsets, or --delete-offsets.",
            );
        }
        Ok(())
    }

    fn check_internal_topics(&self, given: &Given<'_>) -> Result<(), Failure> {
        require_one(given, "delete-all-internal-topics", &["delete", "reset-offsets"])?;
        let (resets, executes) = (self.groups.reset_offsets, self.reset.execute);
        match self.delete_all_internal_topics {
            true if resets && !executes => usage(
                "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
            ),
            false if given.has("delete-internal-topic") && !(resets && executes) => usage(
                "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
            ),
            _ => Ok(()),
        }
    }

    fn work(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let (options, client) = (&self.groups, &mut self.groups.client()?);
        let groups = &options.selection();
        let (topics, all_topics) = (&self.input_topic[..], self.all_input_topics);
        let deletes_all = self.delete_all_internal_topics;
        if options.list {
            list(client, &options.list_options(), console)
        } else if options.describe {
            describe(client, groups, options.view(), self.topology, console)
        } else if options.reset_offsets {
            let reset = Reset {
                groups,
                kind: GroupType::Streams,
                topics,
                all_topics,
                options: &self.reset,
                relative: &self.relative,
                allowed: Allowed::AS_IN_KAFKA,
                internal_topics: internal_topics(deletes_all, &self.delete_internal_topic),
                as_json: false,
            };
            reset.run(client, console)
        } else if options.delete_offsets {
            let group = (options.only_group()?, GroupType::Streams);
            let topics = if all_topics { &[] } else { topics };
            groups_delete_offsets::delete(client, group, topics, Default::default(), console)
        } else {
            let deletion = options.deletion(groups, GroupType::Streams);
            let deletion = Deletion { with_internal_topics: deletes_all, ..deletion };
            groups_delete::delete(client, &deletion, Default::default(), console)
        }
    }
}

/// Lists the streams groups.
pub fn list(
    client: &mut Client,
    options: &ListOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    print_list(client, (GroupType::Streams, &STATES), options, console)
}

/// Prints the offsets, the members, the state or the topology of each group.
pub fn describe(
    client: &mut Client,
    groups: &Selection,
    view: View,
    shows_topology: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = groups.names(client, GroupType::Streams)?;
    if view.json {
        json_output::describe(client, &groups, GroupType::Streams, view, console)
    } else if shows_topology {
        streams_describe::topologies(client, &groups, console)
    } else {
        groups.iter().try_for_each(|group| streams_describe::print(client, group, view, console))
    }
}

/// Returns the internal topics that the options of a reset select.
pub fn internal_topics(all: bool, named: &[String]) -> InternalTopics<'_> {
    if all { InternalTopics::All } else { InternalTopics::Named(named) }
}
