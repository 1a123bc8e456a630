//! The verbs of `ottla groups`, `consumer-groups`, `share-groups` and `streams-groups`.
//!
//! This file has the options that they share. The files beside it have the verbs for each type of
//! group, which call the same functions as Kafka's tool for that type.

pub mod consumer;
pub mod share;
pub mod streams;

use std::time::Duration;

use clap::{Arg, Args};
use ottla_client::Client;
use ottla_client::groups::GroupType;
use ottla_formats::units::{duration_or_millis, whole_millis};
use ottla_operations::groups::Selection;
use ottla_operations::groups::delete::Deletion;

use super::group_options::usage;
use super::groups_delete;
use super::groups_reset::Reset;
use crate::changes::ChangeOptions;
use crate::records::topic_options::ClusterOptions;
use crate::{Console, Failure};

#[derive(Debug, Args)]
struct Connection {
    #[command(flatten)]
    cluster: ClusterOptions,
    /// How long a request may take, such as 10s. A bare number counts milliseconds.
    #[arg(long, value_name = "DURATION", value_parser = duration_or_millis, help_heading = "Connection")]
    timeout: Option<Duration>,
}

impl Connection {
    fn client(&self) -> Result<Client, Failure> {
        self.cluster.admin_client(self.timeout.map(whole_millis))
    }
}

/// The groups of a verb that can act on several.
#[derive(Debug, Args)]
struct GroupNames {
    /// The names of the groups.
    #[arg(value_name = "GROUP", required_unless_present_any = ["group", "all_groups"])]
    names: Vec<String>,
    /// Another way to name a group; may be repeated.
    #[arg(long)]
    group: Vec<String>,
    /// Use all groups instead of naming them.
    #[arg(long, conflicts_with_all = ["names", "group"])]
    all_groups: bool,
}

impl GroupNames {
    fn selection(&self) -> Selection {
        match self.all_groups {
            true => Selection::All,
            false => Selection::Named([&self.names[..], &self.group].concat()),
        }
    }
}

/// The group of a verb that acts on only one.
#[derive(Debug, Args)]
struct GroupName {
    /// The name of the group.
    #[arg(value_name = "GROUP", required_unless_present = "group")]
    name: Option<String>,
    /// Another way to name the group.
    #[arg(long, conflicts_with = "name")]
    group: Option<String>,
}

impl GroupName {
    fn name(&self) -> &str {
        self.name.as_deref().or(self.group.as_deref()).unwrap_or_default()
    }
}

#[derive(Debug, Args)]
struct DeleteOptions {
    #[command(flatten)]
    groups: GroupNames,
    /// Succeed even if a group does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

impl DeleteOptions {
    fn run(
        &self,
        client: &mut Client,
        kind: GroupType,
        with_internal_topics: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let deletion = Deletion {
            groups: &self.groups.selection(),
            kind,
            if_exists: self.if_exists,
            with_internal_topics,
            as_in_kafka: false,
            will_run: !self.change.dry_run,
            is_visible: &|_| true,
        };
        groups_delete::delete(client, &deletion, self.change, console)
    }
}

#[derive(Debug, Args)]
struct ResetTopics {
    /// The topic, or TOPIC:0,1 for some partitions; may be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// Use all topics in which the group has offsets.
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
}

/// What the verbs add to the options of Kafka's tools. It must be flattened after those.
#[derive(Debug, Args)]
#[command(mut_args(with_units))]
struct ResetFormats {
    /// Print the new offsets as a JSON array.
    #[arg(long, conflicts_with = "export")]
    json: bool,
}

/// The verbs read times as `ottla consume` does, and Kafka's tools do not.
fn with_units(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "to_datetime" => option.help("Move to this time, such as 2026-01-31T12:00Z, or 10m ago"),
        "by_duration" => option.help("Move to this long ago, such as 10m, 2h30m or 7d"),
        _ => option,
    }
}

/// Returns an error unless a reset says what to move and where to. `topic_options` names the options
/// that select topics, which differ for streams groups.
fn check_reset(reset: &Reset<'_>, topic_options: &str) -> Result<(), Failure> {
    if reset.options.dry_run && reset.options.execute {
        return usage("--dry-run cannot be used with --execute");
    }
    if reset.position_count() != 1 {
        return usage(
            "say where to move the offsets with exactly one option, such as --to-earliest, \
             --to-latest or --to-offset OFFSET",
        );
    }
    if reset.topics.is_empty() && !reset.all_topics && reset.options.from_file.is_none() {
        return usage(format!("say which offsets to move, with {topic_options}"));
    }
    Ok(())
}

/// Returns an error without `--dry-run` or `--execute`, as Kafka's tools for share and streams groups do.
fn require_mode(reset: &Reset<'_>) -> Result<(), Failure> {
    match reset.options.dry_run || reset.options.execute {
        true => Ok(()),
        false => usage("add --dry-run to preview the new offsets, or --execute to apply them"),
    }
}

/// Says that the offsets that were just printed have not been applied. A script that asks for
/// `--dry-run` knows that already.
fn note_preview(reset: &Reset<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    let is_expected = reset.options.dry_run && !console.is_interactive();
    if reset.options.execute || is_expected || console.has_failed {
        return Ok(());
    }
    let advice = if reset.options.dry_run { "replace --dry-run with" } else { "add" };
    writeln!(
        console.err,
        "\nThis is a preview, and no offset was changed. To apply it, {advice} --execute."
    )?;
    Ok(())
}
