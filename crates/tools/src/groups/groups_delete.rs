//! `--delete` of the tools for groups: prints which groups were deleted.

use ottla_client::groups::GroupType;
use ottla_client::{Client, ClientError};
use ottla_operations::groups::Error;
use ottla_operations::groups::delete::{Deletion, GroupPlan, Outcome, Plan};
use ottla_protocol::ErrorCode;

use super::group_options::print_error;
use super::refusals::explained;
use crate::changes::ChangeOptions;
use crate::{Console, Failure, Spelling};

/// Deletes groups, or prints what would be deleted.
pub fn delete(
    client: &mut Client,
    deletion: &Deletion<'_>,
    options: ChangeOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let kind = deletion.kind;
    let plan = Plan::new(client, deletion).map_err(|error| match error {
        Error::NoSuchGroup { kind: None, .. } => Failure::Message(format!(
            "{error} No group was deleted. To skip missing groups, add --if-exists."
        )),
        Error::NoSuchGroup { .. } => Failure::Message(format!(
            "{error} No group was deleted. `ottla groups list` shows all groups with their types."
        )),
        _ => explained(error, kind, console.spelling),
    })?;
    plan.kept_topics.iter().try_for_each(|error| print_error(console, &error.to_string()))?;
    let refused_topics = Vec::from_iter(plan.kept_topics.iter().map(ToString::to_string));
    let mut outcome = match options.dry_run {
        true => Outcome { deleted: plan.groups, kept: plan.kept, kept_topics: Vec::new() },
        false => plan.run(client),
    };
    if !options.is_plain() {
        let Outcome { deleted, kept, kept_topics } = &mut outcome;
        for group in &mut *deleted {
            group.internal_topics.retain(|topic| kept_topics.iter().all(|(it, _)| it != topic));
        }
        let errors = kept.iter().chain(&*kept_topics).map(|(name, error)| match error {
            ClientError::Unconfirmed(_) => unconfirmed(name, error),
            _ => format!("'{name}' cannot be deleted. {error}"),
        });
        let mut errors = Vec::from_iter(errors);
        errors.iter().for_each(|error| console.gap(error));
        errors.extend(refused_topics);
        let names = deleted.iter().map(|it| it.name.as_str()).collect();
        let steps = Vec::from_iter(deleted.iter().flat_map(GroupPlan::steps));
        return options.print(&steps, vec![("groups", names), ("errors", errors.into())], console);
    }
    let Outcome { deleted, kept, kept_topics } = &outcome;
    for (topic, _) in kept_topics {
        console.error(&format!("Failed to delete internal topic: {topic}"))?;
    }
    let names = Vec::from_iter(deleted.iter().map(|it| it.name.as_str()));
    if !(deletion.if_exists && names.is_empty() && kept.is_empty()) {
        print_groups(kind, &names, kept, console)?;
    }
    print_topics(&outcome, console)
}

/// Prints Kafka's report about the groups that were deleted and those that were kept.
pub fn print_groups(
    kind: GroupType,
    deleted: &[&str],
    kept: &[(String, ClientError)],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = kind.name().to_lowercase();
    let deleted = Vec::from_iter(deleted.iter().map(|group| format!("'{group}'"))).join(", ");
    if kept.is_empty() {
        writeln!(console.out, "Deletion of requested {name} groups ({deleted}) was successful.")?;
        return Ok(());
    }
    print_error(console, &format!("Deletion of some {name} groups failed:"))?;
    for (group, error) in kept {
        if console.spelling == Spelling::Ottla && matches!(error, ClientError::Unconfirmed(_)) {
            console.error(&format!("* {}", unconfirmed(group, error)))?;
            continue;
        }
        let reason = match (kind, error.code() == Some(ErrorCode::GroupIdNotFound)) {
            (GroupType::Share, true) => format!("Group '{group}' is not a share group."),
            (GroupType::Streams, true) => {
                format!("Group '{group}' does not exist or is not a streams group.")
            }
            _ => error.to_string(),
        };
        console.error(&format!("* Group '{group}' could not be deleted due to: {reason}"))?;
    }
    if !deleted.is_empty() {
        let end = if kind == GroupType::Streams { "." } else { "" };
        writeln!(console.out, "\nThese {name} groups were deleted successfully: {deleted}{end}")?;
    }
    Ok(())
}

fn unconfirmed(name: &str, error: &ClientError) -> String {
    format!("The cluster has not confirmed the deletion of '{name}'. {error}")
}

fn print_topics(outcome: &Outcome, console: &mut Console<'_>) -> Result<(), Failure> {
    let groups = Vec::from_iter(outcome.deleted.iter().filter(|it| !it.internal_topics.is_empty()));
    if !outcome.kept_topics.is_empty() {
        writeln!(console.out, "Deletion of some associated internal topics failed:")?;
    } else if !groups.is_empty() {
        let groups = Vec::from_iter(groups.iter().map(|it| it.name.as_str())).join("', '");
        writeln!(
            console.out,
            "Deletion of associated internal topics of the streams groups ('{groups}') was \
             successful."
        )?;
    }
    for GroupPlan { name, internal_topics, .. } in groups {
        if let Some((_, error)) =
            outcome.kept_topics.iter().find(|it| internal_topics.contains(&it.0))
        {
            writeln!(
                console.out,
                "* Internal topics of the streams group '{name}' could not be deleted due to: {error}"
            )?;
        }
    }
    Ok(())
}
