//! `kafka-streams-groups`: lists, describes and deletes streams groups with their internal topics,
//! and moves their offsets.
//!
//! Unlike the tools for other groups, it exits with code 1 if a request fails. As in Kafka, a group
//! or offset that cannot be deleted or reset is only printed.

use clap::Parser;
use ottla_client::groups::{self, GroupType, commit, describe_as};
use ottla_client::leaders::Results;
use ottla_client::streams_groups;
use ottla_client::{Client, ClientError};
use ottla_operations::plan::Mode;
use ottla_operations::topics::{all_succeeded, requests};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedSet, TopicPartition};

use super::group_options::{
    Deletions, GroupOptions, ListOptions, Selection, View, check_deletion, exclude_each_other,
    groups_of, print_error, print_list, report_deletions, require_one, usage,
};
use super::groups_reset::{
    self, Allowed, Offsets, Plan, Plans, RelativeOptions, Reset, ResetOptions, SCENARIOS,
    committed_offsets,
};
use super::shared_lookups::SharedLookups;
use super::{groups_delete_offsets, json_output, streams_describe};
use crate::{Console, Failure, Given, Spelling, Tool};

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
                topics,
                all_topics,
                options: &self.reset,
                relative: &self.relative,
                allowed: Allowed::AS_IN_KAFKA,
                as_json: false,
            };
            let deleted = InternalTopics { all: deletes_all, named: &self.delete_internal_topic };
            reset_offsets(client, reset, deleted, console)
        } else if options.delete_offsets {
            delete_offsets(client, groups.only_group()?, topics, all_topics, console)
        } else {
            delete(client, groups, options.if_exists, deletes_all, console)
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

/// Deletes the offsets that a group has in these topics, or in all its input topics.
pub fn delete_offsets(
    client: &mut Client,
    group: &str,
    topics: &[String],
    all_topics: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if all_topics {
        let names = input_partitions(client, group)?.into_iter().collect();
        groups_delete_offsets::of_partitions(client, group, names, Results::new(), console)
    } else {
        groups_delete_offsets::of_topics(client, group, topics, console)
    }
}

/// The internal topics that are deleted after a reset.
#[derive(Clone, Copy, Debug)]
pub struct InternalTopics<'t> {
    /// True for all repartition and changelog topics of the group. `named` is then not used.
    pub all: bool,
    pub named: &'t [String],
}

/// Resets the offsets of each group, or prints the result without changing them.
pub fn reset_offsets(
    client: &mut Client,
    reset: Reset<'_>,
    deleted: InternalTopics<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = reset.group_names(client, GroupType::Streams, console.spelling)?;
    let (mut plans, mut deletions) = (Plans::new(), Vec::new());
    let planned = groups.iter().try_for_each(|group| {
        let described = describe_as(client, group, GroupType::Streams);
        let described = groups_reset::describe_for_reset(client, reset.options, group, described);
        let (exists, offsets) = (described.is_ok(), plans.entry(group).or_default());
        if groups_reset::is_inactive(
            group,
            described,
            (GroupType::Streams, reset.allowed),
            console,
        )? && let Some(planned) = plan(client, reset, group, console)?
        {
            if reset.options.execute && exists {
                deletions.push((group, topics_to_delete(client, group, deleted, console)?));
            }
            *offsets = planned;
        }
        Ok(())
    });
    if reset.executes(&planned, console) {
        for (group, offsets) in plans.iter().filter(|(_, offsets)| !offsets.is_empty()) {
            commit(client, group, offsets)?;
        }
    } else {
        deletions.clear();
    }
    let is_refused = console.has_failed;
    for (group, names) in deletions {
        delete_topics_after_reset(client, group, names, console)?;
    }
    planned?;
    reset.print(&plans, GroupType::Streams, is_refused, console)
}

/// The new offsets of a group; `None` after printing why there are none. Its state then stays,
/// whereas Kafka's tool would delete the internal topics all the same.
fn plan(
    client: &mut Client,
    reset: Reset<'_>,
    group: &str,
    console: &mut Console<'_>,
) -> Result<Option<Offsets>, Failure> {
    let current = &committed_offsets;
    let lookups = &SharedLookups::default();
    let plan = Plan { reset, group, current, lookups };
    if reset.options.from_file.is_some() {
        return Ok(Some(plan.of_file(client, console)?).filter(|it| !it.is_empty()));
    }
    let names = if reset.all_topics {
        input_partitions(client, group)?
    } else if reset.topics.is_empty() {
        return usage(
            "One of the reset scopes should be defined: --all-input-topics, --input-topic.",
        );
    } else {
        let names = groups_reset::all_partitions(client, reset.topics, console.spelling)?;
        groups_reset::check_partitions(client, &names)?;
        let committed = current(client, group)?;
        if !names.iter().all(|name| committed.contains_key(name)) {
            let text = format!("One or more topics are not part of the group '{group}'.");
            return print_error(console, &text).map(|()| None);
        }
        names
    };
    plan.of_partitions(client, &names, console).map(Some)
}

/// The topics to delete after a reset. Kafka's tool would delete any topic that is named.
fn topics_to_delete(
    client: &mut Client,
    group: &str,
    deleted: InternalTopics<'_>,
    console: &mut Console<'_>,
) -> Result<Vec<Str>, Failure> {
    if deleted.all {
        return internal_topics(client, group, console);
    }
    if console.spelling == Spelling::Ottla && !deleted.named.is_empty() {
        let described = streams_groups::describe(client, group, false)?;
        let internal = SortedSet::from_iter(described.internal_topics());
        if let Some(name) = deleted.named.iter().find(|name| !internal.contains(name.as_str())) {
            let text = format!("'{name}' is not an internal topic of the group '{group}'.");
            return Err(Failure::Message(text));
        }
    }
    Ok(deleted.named.iter().map(|name| name.as_str().into()).collect())
}

fn delete_topics(client: &mut Client, names: &[Str]) -> Result<(), ClientError> {
    let names = Vec::from_iter(names.iter().map(Str::as_str));
    all_succeeded(requests::delete(client, &names, Mode::Run))
}

fn delete_topics_after_reset(
    client: &mut Client,
    group: &str,
    names: Vec<Str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let reason = match delete_topics(client, &names) {
        Ok(()) => return Ok(()),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            "because the topics do not exist.".to_owned()
        }
        Err(error) => format!("due to {error}"),
    };
    print_error(console, &format!("Deleting internal topics for group '{group}' failed {reason}"))
}

/// Deletes streams groups, and with `deletes_topics` their internal topics. With `if_exists`, a
/// missing group is no error.
pub fn delete(
    client: &mut Client,
    groups: &Selection,
    if_exists: bool,
    deletes_topics: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = &SortedSet::from_iter(groups.names(client, GroupType::Streams)?);
    let listed = groups_of(client, GroupType::Streams)?;
    let (mut results, mut topic_results) = (Deletions::new(), Deletions::new());
    for group in groups {
        let checked = check_deletion(&listed, GroupType::Streams, group);
        // Only the group knows its topics.
        let names = match checked.is_ok() && deletes_topics {
            true => internal_topics(client, group, console)?,
            false => Vec::new(),
        };
        let deleted = checked.and_then(|()| groups::delete(client, group));
        if deleted.is_ok() && !names.is_empty() {
            let mut result = Ok(());
            for name in names {
                if let Err(error) = delete_topics(client, std::slice::from_ref(&name)) {
                    console.error(&format!("Failed to delete internal topic: {name}"))?;
                    result = result.and(Err(error));
                }
            }
            topic_results.push((group, result));
        }
        results.push((group, deleted));
    }
    report_deletions(client, GroupType::Streams, results, if_exists, console)?;
    print_topic_deletions(&topic_results, console)
}

fn print_topic_deletions(
    results: &Deletions<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if results.iter().any(|(_, result)| result.is_err()) {
        writeln!(console.out, "Deletion of some associated internal topics failed:")?;
    } else if !results.is_empty() {
        let groups = Vec::from_iter(results.iter().map(|(group, _)| group.as_str())).join("', '");
        writeln!(
            console.out,
            "Deletion of associated internal topics of the streams groups ('{groups}') was \
             successful."
        )?;
    }
    for (group, result) in results {
        if let Err(error) = result {
            writeln!(
                console.out,
                "* Internal topics of the streams group '{group}' could not be deleted due to: \
                 {error}"
            )?;
        }
    }
    Ok(())
}

/// The partitions of input topics in which the group has offsets.
fn input_partitions(client: &mut Client, group: &str) -> Result<Vec<TopicPartition>, ClientError> {
    let described = streams_groups::describe(client, group, false)?;
    let (topics, committed) = (described.input_topics(), committed_offsets(client, group)?);
    Ok(committed.into_keys().filter(|name| topics.contains(&*name.topic)).collect())
}

/// The internal topics of a group. Members can name any topic as one, so only those with the names
/// that Kafka Streams gives them count.
fn internal_topics(
    client: &mut Client,
    group: &str,
    console: &mut Console<'_>,
) -> Result<Vec<Str>, Failure> {
    let mut names = Vec::new();
    for topic in streams_groups::describe(client, group, false)?.internal_topics() {
        if is_named_as_internal(topic, group) {
            names.push(topic.into());
            continue;
        }
        let text = format!(
            "The internal topic '{topic}' is not inferred as internal and thus will not be deleted \
             with the group '{group}'."
        );
        print_error(console, &text)?;
    }
    Ok(names)
}

/// True if Kafka Streams would give this name to a repartition or changelog topic of the group.
pub fn is_named_as_internal(topic: &str, group: &str) -> bool {
    const ENDINGS: [&str; 4] = [
        "-changelog",
        "-repartition",
        "-subscription-registration-topic",
        "-subscription-response-topic",
    ];
    /// These are followed by a number and `-topic`.
    const JOINS: [&str; 2] =
        ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let numbered = topic.strip_suffix("-topic").and_then(|rest| rest.rsplit_once('-'));
    let is_of_join = numbered.is_some_and(|(name, number)| {
        !number.is_empty()
            && number.bytes().all(|byte| byte.is_ascii_digit())
            && JOINS.iter().any(|join| name.ends_with(join))
    });
    topic.strip_prefix(group).is_some_and(|rest| rest.starts_with('-'))
        && (is_of_join || ENDINGS.iter().any(|ending| topic.ends_with(ending)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_that_are_named_after_the_group_are_internal() {
        for (topic, is_internal) in [
            ("app-counts-changelog", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic", false),
            ("apple-counts-changelog", false),
            ("app-orders", false),
        ] {
            assert_eq!(is_named_as_internal(topic, "app"), is_internal, "{topic}");
        }
    }
}
