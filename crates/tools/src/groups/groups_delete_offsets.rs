//! `--delete-offsets` of the tools for groups: prints the result for each partition or topic.

use ottla_client::Client;
use ottla_client::groups::GroupType;
use ottla_operations::groups::delete_offsets::{Deletion, Outcome, Plan, steps};
use ottla_operations::groups::{Error, TopicScope};

use super::group_options::{cell, print_error, topic_scopes};
use super::json_output::partition_fields;
use super::refusals::explained;
use crate::changes::ChangeOptions;
use crate::json_output::object;
use crate::table::{self, Column};
use crate::{Console, Failure, Spelling};

/// What the verbs add to the options of Kafka's tools.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct OffsetDeletionOptions {
    /// Succeed even if the group has no offsets in a topic.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Deletes a group's offsets in `topics`, or without any in the input topics of a streams group.
pub fn delete(
    client: &mut Client,
    (group, kind): (&str, GroupType),
    topics: &[String],
    OffsetDeletionOptions { if_exists, change }: OffsetDeletionOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let whole = |topic: &String| TopicScope { topic: topic.clone(), partitions: None };
    let topics = &match kind {
        GroupType::Share => topics.iter().map(whole).collect(),
        _ => topic_scopes(topics)?,
    };
    let as_in_kafka = console.spelling == Spelling::Kafka;
    let deletion =
        Deletion { group, kind, topics, if_exists, as_in_kafka, will_run: !change.dry_run };
    let plan = Plan::new(client, &deletion).map_err(|error| match error {
        Error::NoOffsets { .. } | Error::NoSuchTopic(_) => Failure::Message(format!(
            "{error} Nothing was deleted. To skip such topics, add --if-exists."
        )),
        _ => explained(error, kind, console.spelling),
    })?;
    let (mut offsets, mut errors) = (plan.offsets.clone(), Vec::new());
    if !change.dry_run && (as_in_kafka || !offsets.is_empty()) {
        let outcome = plan.run(client);
        if !change.json {
            return print(group, kind, outcome, console);
        }
        for ((topic, partition), result) in outcome.results {
            let Err(error) = result else { continue };
            offsets.retain(|it| {
                *it.topic != topic || partition.is_some_and(|index| index != it.partition)
            });
            let partition = partition.map_or(String::new(), |index| format!("-{index}"));
            errors.push(format!("{topic}{partition}: {error}"));
        }
    }
    let partitions = offsets.iter().map(|name| object(partition_fields(name))).collect();
    errors.iter().for_each(|error| console.gap(error));
    let fields =
        vec![("group", group.into()), ("partitions", partitions), ("errors", errors.into())];
    change.print(&steps(group, &offsets), fields, console)
}

fn print(
    group: &str,
    kind: GroupType,
    outcome: Outcome,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Outcome { failure, is_partial, results } = outcome;
    match failure {
        Some(error) => print_error(console, &error.to_string())?,
        None if kind == GroupType::Share => {}
        None if is_partial => {
            print_error(
                console,
                "Encountered some partition-level error, see the follow-up details.",
            )?;
        }
        // Kafka reports a success also if a topic does not exist.
        None => {
            writeln!(console.out, "Request succeeded for deleting offsets from group {group}.")?
        }
    }
    console.has_failed |= results.values().any(Result::is_err);
    let width = results.keys().map(|(topic, _)| topic.len()).max().unwrap_or(0).max(15);
    let rows = results.into_iter().map(|((topic, partition), result)| {
        let status =
            result.map_or_else(|error| format!("Error: {error}"), |()| "Successful".into());
        [topic, cell(partition), status]
    });
    if kind == GroupType::Share {
        let columns = [Column::growing("TOPIC"), Column::fixed("STATUS", 0)];
        let rows = rows.map(|[topic, _, status]| [topic, status]).collect();
        return Ok(writeln!(console.out, "\n{}", table::lines(columns, rows).join("\n"))?);
    }
    for [topic, partition, status] in
        [["TOPIC", "PARTITION", "STATUS"].map(String::from)].into_iter().chain(rows)
    {
        write!(console.out, "\n{topic:<width$} {partition:<10} {status:<15}")?;
    }
    Ok(writeln!(console.out)?)
}
