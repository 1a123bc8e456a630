//! `kafka-consumer-groups`: lists, describes and deletes groups, and moves their offsets.
//!
//! As in Kafka, a command that the broker refuses prints the error to standard output and exits
//! with code 0. Only invalid options exit with 1. The verbs of `ottla groups` call the same
//! functions, and exit with 1 after any error.

use clap::Parser;
use ottla_client::groups::{GroupType, commit_each, committed_by_each, delete_each, describe_each};
use ottla_client::{Client, ClientError};
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_types::{SortedMap, SortedSet};

use super::group_options::{
    GroupOptions, ListOptions, Selection, View, chosen, escape_names, exclude_each_other,
    print_error, report_deletions, require_one, usage,
};
use super::groups_reset::{
    Allowed, Offsets, Plan, Plans, RelativeOptions, Reset, ResetOptions, SCENARIOS,
};
use super::shared_lookups::SharedLookups;
use super::{groups_delete_offsets, groups_describe, groups_reset, json_output, overview};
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
                topics,
                all_topics: *all_topics,
                options,
                relative,
                allowed: Allowed::AS_IN_KAFKA,
                as_json: false,
            };
            reset_offsets(client, reset, console)
        } else if options.delete_offsets {
            let group = options.group.first().map_or("", String::as_str);
            groups_delete_offsets::of_topics(client, group, &self.topic, console)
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

/// Deletes groups with their offsets. With `if_exists`, a missing group is no error.
pub fn delete(
    client: &mut Client,
    groups: &Selection,
    if_exists: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = groups.names(client, GroupType::Consumer)?;
    let names = Vec::from_iter(groups.iter().map(String::as_str));
    let results = groups.iter().zip(delete_each(client, &names)).collect();
    report_deletions(client, GroupType::Consumer, results, if_exists, console)
}

/// Resets the offsets of each group, or prints the result without changing them.
pub fn reset_offsets(
    client: &mut Client,
    reset: Reset<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = reset.group_names(client, GroupType::Consumer, console.spelling)?;
    let mut plans = Plans::new();
    let names = Vec::from_iter(groups.iter().map(String::as_str));
    let planned = plan_resets(client, reset, &names, &mut plans, console);
    if reset.executes(&planned, console) {
        let changed = plans.iter().filter(|(_, offsets)| !offsets.is_empty());
        let commits = Vec::from_iter(changed.map(|(group, offsets)| (*group, offsets)));
        commit_each(client, &commits).into_iter().collect::<Result<(), _>>()?;
    }
    planned?;
    reset.print(&plans, GroupType::Consumer, console.has_failed, console)
}

fn plan_resets<'g>(
    client: &mut Client,
    reset: Reset<'_>,
    groups: &[&'g str],
    plans: &mut Plans<'g>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let described = describe_each(client, groups);
    // Each further call would wait for its timeout, too.
    if let Some(Err(error)) = described.first()
        && !matches!(error, ClientError::Refused(_))
    {
        return Err(error.clone().into());
    }
    let committed: SortedMap<_, _> =
        groups.iter().map(ToString::to_string).zip(committed_by_each(client, groups)).collect();
    let current = &|_: &mut Client, group: &str| -> Result<Offsets, ClientError> {
        Ok(committed[group].clone()?.into_iter().map(|(name, it)| (name, it.offset)).collect())
    };
    // An error is left to the first group that needs these partitions.
    let named =
        groups_reset::all_partitions(client, reset.topics, console.spelling).unwrap_or_default();
    let expected: SortedSet<_> = match reset.topics.is_empty() {
        true if reset.options.from_file.is_some() && groups.len() == 1 => SortedSet::new(),
        true => committed.values().flatten().flat_map(SortedMap::keys).cloned().collect(),
        false => named.iter().cloned().collect(),
    };
    let lookups = &SharedLookups::new(client, &expected)?;
    for (group, described) in groups.iter().copied().zip(described) {
        let offsets = plans.entry(group).or_default();
        let described = groups_reset::describe_for_reset(client, reset.options, group, described);
        if !groups_reset::is_inactive(
            group,
            described,
            (GroupType::Consumer, reset.allowed),
            console,
        )? {
            continue;
        }
        let plan = Plan { reset, group, current, lookups };
        *offsets = if reset.options.from_file.is_some() {
            plan.of_file(client, console)?
        } else if reset.all_topics {
            let names = Vec::from_iter(current(client, group)?.into_keys());
            plan.of_partitions(client, &names, console)?
        } else if reset.topics.is_empty() {
            return usage("One of the reset scopes should be defined: --all-topics, --topic.");
        } else if named.is_empty() {
            let names = groups_reset::all_partitions(client, reset.topics, console.spelling)?;
            plan.of_partitions(client, &names, console)?
        } else {
            plan.of_partitions(client, &named, console)?
        };
    }
    Ok(())
}

/// Lists the consumer groups. `kind` is the value of `--type`.
pub fn list(
    client: &mut Client,
    options: &ListOptions,
    kind: Option<&str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut groups = consumer_groups(client)?;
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

/// Groups of consumers, whichever protocol they speak.
pub(super) fn consumer_groups(client: &mut Client) -> Result<Vec<ListedGroup>, ClientError> {
    let mut groups = client.groups(&[], &[])?;
    groups.retain(|group| {
        (group.group_type.is_empty()
            || TYPES.iter().any(|kind| kind.eq_ignore_ascii_case(&group.group_type)))
            && matches!(&*group.protocol_type, "" | "consumer")
    });
    Ok(groups)
}
