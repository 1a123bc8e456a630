//! `kafka-share-groups`: lists, describes and deletes share groups, and moves their start offsets.
//!
//! As in Kafka, a command that the broker refuses prints the error to standard output and exits
//! with code 0. Invalid options exit with 1, and so does a reset of a group with members.

use clap::Parser;
use ottla_client::groups::{Group, GroupType};
use ottla_client::share_groups::{self, StartOffset, start_offsets};
use ottla_client::{Client, ClientError};
use ottla_operations::groups::Selection;
use ottla_operations::groups::reset::InternalTopics;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use super::group_options::{
    GroupOptions, ListOptions, View, cell, escape_members, exclude_each_other, print_error,
    print_list, require_one, usage,
};
use super::groups_reset::{self, Allowed, RelativeOptions, Reset, ResetOptions};
use super::layout::Layout;
use super::{groups_delete, groups_delete_offsets, groups_describe, json_output};
use crate::table::Column;
use crate::{Console, Failure, Given, Spelling, Tool};

/// Shows share groups with their members and lag, moves their start offsets, or deletes them.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    groups: GroupOptions,
    /// A topic; for a reset also TOPIC:0,1,2 for some of its partitions. May be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// All topics that the group has offsets of.
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    reset: ResetOptions,
}

const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const SCENARIOS: [&str; 6] =
    ["from-file", "to-current", "to-datetime", "to-earliest", "to-latest", "to-offset"];
const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        match self.work(console) {
            Err(Failure::Client(error)) if !self.groups.json => print_error(
                console,
                &format!("Executing share group command failed due to {error}"),
            ),
            done => done,
        }
    }
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let options = &self.groups;
        options.check_available(given, &["members", "offsets", "state", "verbose"])?;
        GroupOptions::check_dry_run(given)?;
        given.require(&["bootstrap-server"])?;
        options.check_describe(given, &["members", "offsets", "state"])?;
        if options.delete {
            match (given.has("group"), options.all_groups) {
                (false, false) => {
                    return usage("Option [delete] takes the options [group] or [all-groups].");
                }
                (true, true) => {
                    return usage(
                        "Option [delete] takes either [group] or [all-groups], not both.",
                    );
                }
                _ if given.has("topic") || self.all_topics => {
                    return usage(
                        "Option [delete] does not take the options [topic] or [all-topics].",
                    );
                }
                _ => {}
            }
        }
        if options.delete_offsets && (!given.has("group") || !given.has("topic")) {
            return usage("Option [delete-offsets] takes the following options: [group], [topic]");
        }
        if options.reset_offsets {
            self.reset.check_mode()?;
            if !given.has("group") {
                return usage("Option [reset-offsets] takes the option: [group]");
            }
            require_one(given, "reset-offsets", &["all-topics", "from-file", "topic"])?;
            exclude_each_other(given, &["topic", "all-topics", "from-file"])?;
            require_one(given, "reset-offsets", &SCENARIOS)?;
            let order = groups_reset::SCENARIOS.into_iter().filter(|it| SCENARIOS.contains(it));
            exclude_each_other(given, &Vec::from_iter(order))?;
        }
        given.exclude("group", &["all-groups", "list"])?;
        given.exclude("topic", &["list", "describe"])?;
        if ACTIONS.iter().filter(|action| given.has(action)).count() != 1 {
            return usage(
                "Command must include exactly one action: --list, --describe, --delete, \
                 --reset-offsets, --delete-offsets.",
            );
        }
        Ok(())
    }

    fn work(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let (options, client) = (&self.groups, &mut self.groups.client()?);
        let groups = &options.selection();
        if options.list {
            list(client, &options.list_options(), console)
        } else if options.describe {
            describe(client, groups, options.view(), console)
        } else if options.reset_offsets {
            options.only_group()?;
            let Self { topic: topics, all_topics, reset: options, .. } = self;
            let relative = &RelativeOptions::default();
            let reset = Reset {
                groups,
                kind: GroupType::Share,
                topics,
                all_topics: *all_topics,
                options,
                relative,
                allowed: Allowed::AS_IN_KAFKA,
                internal_topics: InternalTopics::Named(&[]),
                as_json: false,
            };
            reset.run(client, console)
        } else if options.delete_offsets {
            let group = (options.only_group()?, GroupType::Share);
            groups_delete_offsets::delete(client, group, &self.topic, Default::default(), console)
        } else {
            let deletion = options.deletion(groups, GroupType::Share);
            groups_delete::delete(client, &deletion, Default::default(), console)
        }
    }
}

/// Lists the share groups.
pub fn list(
    client: &mut Client,
    options: &ListOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    print_list(client, (GroupType::Share, &STATES), options, console)
}

/// Prints the start offsets, the members or the state of each group.
pub fn describe(
    client: &mut Client,
    groups: &Selection,
    view: View,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let names = groups.names(client, GroupType::Share)?;
    if view.json {
        return json_output::describe(client, &names, GroupType::Share, view, console);
    }
    let mut groups = SortedMap::new();
    for name in names {
        let mut group = share_groups::describe(client, &name)?;
        escape_members(&mut group, console);
        groups.insert(name, group);
    }
    let layout = Layout::of(console);
    for (name, group) in &groups {
        if (view.members || view.state) && group.state == "Empty" {
            let note = layout.sentence(format!("Share group '{name}' has no active members."));
            writeln!(console.err, "\n{note}")?;
        }
        let lines = match () {
            () if view.members && group.members.is_empty() => continue,
            () if view.members => members(name, group, view.verbose, layout),
            () if view.state => state(client, name, group, view.verbose, layout),
            () => offsets(client, name, view.verbose, console)?,
        };
        writeln!(console.out, "\n{}", lines.join("\n"))?;
    }
    Ok(())
}

/// The partitions whose start offsets can be read. Kafka's tool says nothing about the others.
fn readable_offsets(
    client: &mut Client,
    group: &str,
    console: &mut Console<'_>,
) -> Result<Vec<(TopicPartition, Option<StartOffset>)>, ClientError> {
    let mut readable = Vec::new();
    for (name, start) in start_offsets(client, group)? {
        match start {
            Ok(start) => readable.push((name, start)),
            Err(_) if console.spelling == Spelling::Kafka => {}
            Err(error) => console.gap(&format!("The start offset of {name} is unknown. {error}")),
        }
    }
    Ok(readable)
}

fn offsets(
    client: &mut Client,
    name: &str,
    verbose: bool,
    console: &mut Console<'_>,
) -> Result<Vec<String>, ClientError> {
    let layout = Layout::of(console);
    let rows = readable_offsets(client, name, console)?.into_iter().map(|(partition, start)| {
        [
            name.to_owned(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            cell(start.and_then(|start| start.leader_epoch)),
            cell(start.map(|start| start.offset)),
            cell(start.and_then(|start| start.lag)),
        ]
    });
    let rows = Vec::from_iter(rows);
    if rows.is_empty() {
        return Ok(vec![
            layout.sentence(format!("Share group '{name}' has no offset information.")),
        ]);
    }
    let columns = [
        Column::growing("GROUP"),
        Column::growing("TOPIC"),
        Column::fixed("PARTITION", 10),
        Column::fixed("LEADER-EPOCH", 13).only_if(verbose),
        Column::fixed("START-OFFSET", 13),
        Column::fixed("LAG", 0),
    ];
    Ok(layout.lines(columns, rows))
}

fn members(name: &str, group: &Group, verbose: bool, layout: Layout) -> Vec<String> {
    let rows = group.members.iter().map(|member| {
        let assigned = Some(&member.assigned).filter(|all| !all.is_empty());
        [
            name.to_owned(),
            member.id.clone(),
            member.host.clone(),
            member.client_id.clone(),
            member.assigned.len().to_string(),
            cell(member.epoch),
            assigned.map_or_default(groups_describe::partitions),
        ]
    });
    let mut rows = Vec::from_iter(rows);
    rows.order();
    let columns = [
        Column::growing("GROUP"),
        Column::growing("CONSUMER-ID"),
        Column::growing("HOST"),
        Column::growing("CLIENT-ID"),
        Column::fixed("#PARTITIONS", 12),
        Column::fixed("MEMBER-EPOCH", 13).only_if(verbose),
        Column::fixed("ASSIGNMENT", 0),
    ];
    layout.lines(columns, rows)
}

fn state(client: &Client, name: &str, group: &Group, verbose: bool, layout: Layout) -> Vec<String> {
    let columns = [
        Column::growing("GROUP"),
        Column::growing("COORDINATOR (ID)").at_least(25),
        Column::fixed("STATE", 15),
        Column::fixed("GROUP-EPOCH", 12).only_if(verbose),
        Column::fixed("ASSIGNMENT-EPOCH", 17).only_if(verbose),
        Column::fixed("#MEMBERS", 0),
    ];
    let row = [
        name.to_owned(),
        groups_describe::coordinator(client, group, "  "),
        group.state.clone(),
        cell(group.epochs.map(|(own, _)| own)),
        cell(group.epochs.map(|(_, target)| target)),
        group.members.len().to_string(),
    ];
    layout.lines(columns, vec![row])
}
