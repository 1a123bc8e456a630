//! `kafka-consumer-groups`: lists, describes and deletes groups, and moves their offsets.
//!
//! As in Kafka, a command that the broker refuses prints the error to standard output and exits
//! with code 0. Only invalid options exit with 1. The verbs of `ottla groups` call the same
//! functions, and exit with 1 after any error.

use clap::Parser;
use ottla_client::Client;
use ottla_client::groups::{GroupType, delete_each};
use ottla_operations::groups::reset::InternalTopics;
use ottla_operations::groups::{Selection, listed};
use ottla_protocol::ErrorCode;

use super::group_options::{
    GroupOptions, ListOptions, View, chosen, escape_names, exclude_each_other, print_error,
    require_one, usage,
};
use super::groups_reset::{Allowed, RelativeOptions, Reset, ResetOptions, SCENARIOS};
use super::{groups_delete, groups_delete_offsets, groups_describe, json_output, overview};
use crate::{Console, Failure, Given, Tool};

/// Shows consumer groups with their members and lag, resets their offsets, or deletes them.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    groups: GroupOptions,
    /// Lists groups with their type, or only those of some types.
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
    /// Checks a regular expression.
    #[arg(long, value_name = "REGEX")]
    validate_regex: Option<String>,
    /// A topic, or TOPIC:0,1,2 for some of its partitions; may be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// All topics that the group has offsets of.
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    reset: ResetOptions,
    #[command(flatten)]
    relative: RelativeOptions,
}

const ACTIONS: [&str; 6] =
    ["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
/// Types of groups of consumers; brokers write them in small letters, too.
const TYPES: [&str; 2] = ["Classic", "Consumer"];
pub(super) const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given, console)?;
        if let Some(regex) = &self.validate_regex {
            match ottla_groups::pattern::validate(regex) {
                Ok(()) => writeln!(console.out, "The regular expression `{regex}` is valid.")?,
                Err(error) => {
                    writeln!(console.out, "The regular expression `{regex}` is invalid: {error}.")?;
                }
            }
            return Ok(());
        }
        match self.work(console) {
            Err(Failure::Client(error)) if !self.groups.json => print_error(
                console,
                &format!("Executing consumer group command failed due to {error}"),
            ),
            done => done,
        }
    }
}

impl Options {
    fn check(&self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.groups.check_available(given, &["members", "verbose", "offsets", "state"])?;
        if self.kind.is_some() && !self.groups.list {
            return Err(Failure::message(
                "Option(s) [type] are unavailable given other options on the command line",
            ));
        }
        GroupOptions::check_dry_run(given)?;
        if !given.has("validate-regex") {
            given.require(&["bootstrap-server"])?;
        }
        self.groups.check_describe(given, &["members", "offsets", "state"])?;
        require_one(given, "delete", &["all-groups", "group"])?;
        if self.groups.delete && given.has("topic") {
            return usage(
                "The consumer does not support topic-specific offset deletion from a consumer group.",
            );
        }
        if self.groups.delete_offsets && (!given.has("group") || !given.has("topic")) {
            return usage("Option [delete-offsets] takes the following options: [group], [topic]");
        }
        if self.groups.reset_offsets {
            if self.reset.dry_run && self.reset.execute {
                return usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]");
            }
            if !self.reset.dry_run && !self.reset.execute {
                writeln!(
                    console.err,
                    "WARN: No action will be performed as the --execute option is missing. In \
                     version 5.0, this command will require either --dry-run or --execute to be \
                     specified. You should add the --dry-run option explicitly if you are scripting \
                     this command and want to keep the current default behavior without prompting."
                )?;
            }
            require_one(given, "reset-offsets", &["all-groups", "group"])?;
            exclude_each_other(given, &SCENARIOS)?;
        }
        given.exclude("group", &["all-groups", "list"])?;
        given.exclude("topic", &["list", "describe"])?;
        if ACTIONS.iter().filter(|action| given.has(action)).count() != 1 {
            let actions = ACTIONS.map(|action| format!("--{action}"));
            return Err(Failure::Usage(format!(
                "Command must include exactly one action: {}",
                actions.join(", ")
            )));
        }
        Ok(())
    }

    fn work(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let (options, client) = (&self.groups, &mut self.groups.client()?);
        let groups = &options.selection();
        if options.list {
            list(client, &options.list_options(), self.kind.as_deref(), console)
        } else if options.describe {
            describe(client, groups, options.view(), console)
        } else if options.reset_offsets {
            let Self { topic: topics, all_topics, reset: options, relative, .. } = self;
            let reset = Reset {
                groups,
                kind: GroupType::Consumer,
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
            let group = options.group.first().map_or("", String::as_str);
            let group = (group, GroupType::Consumer);
            groups_delete_offsets::delete(client, group, &self.topic, Default::default(), console)
        } else {
            delete(client, groups, options.if_exists, console)
        }
    }
}

/// Prints the offsets, the members or the state of each group.
pub fn describe(
    client: &mut Client,
    groups: &Selection,
    view: View,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = groups.names(client, GroupType::Consumer)?;
    if view.json {
        json_output::describe(client, &groups, GroupType::Consumer, view, console)
    } else if view.members {
        groups_describe::members(client, &groups, view.verbose, console)
    } else if view.state {
        groups_describe::states(client, &groups, view.verbose, console)
    } else {
        groups_describe::offsets(client, &groups, view.verbose, console)
    }
}

/// Kafka's tool looks nothing up before it deletes groups, and reports what their coordinators say.
fn delete(
    client: &mut Client,
    groups: &Selection,
    if_exists: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = groups.names(client, GroupType::Consumer)?;
    let names = Vec::from_iter(groups.iter().map(String::as_str));
    let (mut deleted, mut kept) = (Vec::new(), Vec::new());
    for (name, result) in names.iter().zip(delete_each(client, &names)) {
        match result {
            Ok(()) => deleted.push(*name),
            Err(error) if if_exists && error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(error) => kept.push(((*name).to_owned(), error.after_change())),
        }
    }
    if if_exists && deleted.is_empty() && kept.is_empty() {
        return Ok(());
    }
    groups_delete::print_groups(GroupType::Consumer, &deleted, &kept, console)
}

/// Lists the consumer groups. `kind` is the value of `--type`.
pub fn list(
    client: &mut Client,
    options: &ListOptions,
    kind: Option<&str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut groups = listed(client, GroupType::Consumer)?;
    let state = options.state.as_deref();
    if state.is_none() && kind.is_none() && !options.json && !console.is_interactive() {
        for group in &groups {
            writeln!(console.out, "{}", console.name(&group.group_id))?;
        }
        return Ok(());
    }
    let states = chosen(state, &STATES, "state")?;
    let kinds = chosen(kind, &TYPES, "types")?;
    let fits = |chosen: &[&str], is: &str| {
        chosen.is_empty() || chosen.iter().any(|one| one.eq_ignore_ascii_case(is))
    };
    groups.retain(|group| fits(&states, &group.group_state) && fits(&kinds, &group.group_type));
    if options.json {
        return json_output::list(client, &groups, console);
    }
    if console.is_interactive() {
        return overview::print(client, &groups, console);
    }
    escape_names(&mut groups, console);
    let width = groups.iter().map(|group| group.group_id.len()).max().unwrap_or(0).max(15) + 10;
    let mut line = |group: &str, group_type: &str, group_state: &str| {
        write!(console.out, "{group:<width$}")?;
        if kind.is_some() {
            write!(console.out, " {group_type:<20}")?;
        }
        if state.is_some() {
            write!(console.out, " {group_state:<20}")?;
        }
        writeln!(console.out)
    };
    line("GROUP", "TYPE", "STATE")?;
    for group in &groups {
        let kind = TYPES.iter().find(|kind| kind.eq_ignore_ascii_case(&group.group_type));
        line(&group.group_id, kind.unwrap_or(&"Unknown"), &group.group_state)?;
    }
    Ok(())
}
