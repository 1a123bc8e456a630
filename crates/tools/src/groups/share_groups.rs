//! `kafka-share-groups`: lists, describes and deletes share groups, and moves their start offsets.
//!
//! As in Kafka, a command that the broker refuses prints the error to standard output and exits
//! with code 0. Invalid options exit with 1, and so does a reset of a group with members.

use clap::Parser;
use ottla_client::groups::{self, Group, GroupType};
use ottla_client::share_groups::{self, StartOffset, alter_offsets, start_offsets};
use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};

use super::group_options::{
    GroupOptions, ListOptions, Selection, View, cell, check_deletion, escape_members,
    exclude_each_other, groups_of, print_error, print_list, report_deletions, require_one, usage,
};
use super::groups_reset::{
    self, Allowed, Offsets, Plan, Plans, RelativeOptions, Reset, ResetOptions,
};
use super::layout::Layout;
use super::shared_lookups::SharedLookups;
use super::{groups_describe, json_output};
use crate::table::{self, Column};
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
            let Self { topic: topics, all_topics, reset: options, .. } = self;
            let relative = &RelativeOptions::default();
            let reset = Reset {
                groups,
                topics,
                all_topics: *all_topics,
                options,
                relative,
                allowed: Allowed::AS_IN_KAFKA,
                as_json: false,
            };
            reset_offsets(client, reset, console)
        } else if options.delete_offsets {
            delete_offsets(client, groups.only_group()?, &self.topic, console)
        } else {
            delete(client, groups, options.if_exists, console)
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

/// Deletes share groups. With `if_exists`, a missing group is no error.
pub fn delete(
    client: &mut Client,
    groups: &Selection,
    if_exists: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let names = SortedSet::from_iter(groups.names(client, GroupType::Share)?);
    let listed = groups_of(client, GroupType::Share)?;
    let results = names.iter().map(|group| {
        let checked = check_deletion(&listed, GroupType::Share, group);
        (group, checked.and_then(|()| groups::delete(client, group)))
    });
    let results = results.collect();
    report_deletions(client, GroupType::Share, results, if_exists, console)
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

/// Moves the start offsets of one group, or prints the result without changing them.
pub fn reset_offsets(
    client: &mut Client,
    reset: Reset<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Reset { options, allowed, .. } = reset;
    let group = reset.groups.only_group()?;
    match share_groups::describe(client, group) {
        Ok(it) if matches!(it.state.as_str(), "Empty" | "Dead") => {}
        Ok(_) => return Err(Failure::Message(format!("Share group '{group}' is not empty."))),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
            allowed.check_creation(group, GroupType::Share)?;
        }
        Err(error) => return Err(Failure::Message(error.to_string())),
    }
    let lookups = &SharedLookups::default();
    let plan = Plan { reset, group, current: &current_offsets, lookups };
    let offsets = if options.from_file.is_some() {
        plan.of_file(client, console)?
    } else {
        let names = match reset.all_topics {
            true => readable_offsets(client, group, console)?
                .into_iter()
                .map(|(name, _)| name)
                .collect(),
            false => groups_reset::all_partitions(client, reset.topics, console.spelling)?,
        };
        plan.of_partitions(client, &names, console)?
    };
    let mut plans = Plans::new();
    if !offsets.is_empty() {
        if reset.executes(&Ok(()), console) {
            alter_offsets(client, group, &offsets).map_err(|it| not_altered(it, &offsets))?;
        }
        plans.insert(group, offsets);
    }
    reset.print(&plans, GroupType::Share, console.has_failed, console)
}

/// Deletes the start offsets that a group has in these topics.
pub fn delete_offsets(
    client: &mut Client,
    group: &str,
    topics: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let topics = topics.iter().map(String::as_str).collect();
    let results = match share_groups::delete_offsets(client, group, &topics) {
        Ok(results) => results,
        Err(error) => {
            print_error(console, &error.to_string())?;
            topics.iter().map(|topic| ((*topic).to_owned(), Err(error.clone()))).collect()
        }
    };
    console.has_failed |= results.iter().any(|(_, result)| result.is_err());
    let rows = results.into_iter().map(|(topic, result)| {
        [topic, result.map_or_else(|error| format!("Error: {error}"), |()| "Successful".into())]
    });
    let columns = [Column::growing("TOPIC"), Column::fixed("STATUS", 0)];
    Ok(writeln!(console.out, "\n{}", table::lines(columns, rows.collect()).join("\n"))?)
}

/// A partition whose start offset cannot be read is an error: `--to-current` would take its end.
fn current_offsets(client: &mut Client, group: &str) -> Result<Offsets, ClientError> {
    let mut offsets = Offsets::new();
    for (name, start) in start_offsets(client, group)? {
        offsets.extend(start?.map(|start| (name, start.offset)));
    }
    Ok(offsets)
}

fn not_altered(error: ClientError, offsets: &Offsets) -> ClientError {
    let Some(code) = error.code() else { return error };
    let names = Vec::from_iter(offsets.keys().map(ToString::to_string)).join(", ");
    let text =
        format!("{error} Failed altering group offsets for the following partitions: [{names}]");
    ClientError::refused(code, text)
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
            assigned.map(groups_describe::partitions).unwrap_or_default(),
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
