//! `--delete-offsets` of `kafka-consumer-groups` and `kafka-streams-groups`.

use ottla_client::groups::delete_offsets;
use ottla_client::leaders::Results;
use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedSet, TopicPartition};

use super::group_options::print_error;
use super::groups_reset;
use crate::{Console, Failure, Spelling};

/// Deletes the offsets of topics, each given as `TOPIC` or `TOPIC:0,1,2`.
pub fn of_topics(
    client: &mut Client,
    group: &str,
    topics: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (mut partitions, mut results) = (SortedSet::new(), Results::new());
    if console.spelling == Spelling::Ottla {
        let names = groups_reset::all_partitions(client, topics, console.spelling)?;
        groups_reset::check_existence(client, &names)?;
        require_offsets(client, group, &names)?;
        return of_partitions(client, group, names.into_iter().collect(), results, console);
    }
    for topic in topics {
        match groups_reset::partitions(client, topic) {
            Ok(found) => partitions.extend(found),
            Err(Failure::Client(error)) => {
                results.insert(TopicPartition::new(topic.as_str(), -1), Err(error));
            }
            Err(failure) => return Err(failure),
        }
    }
    of_partitions(client, group, partitions, results, console)
}

/// Returns an error if the group has no offset in one of the topics. A broker reports a success then, so
/// a mistyped name would go unnoticed.
fn require_offsets(
    client: &mut Client,
    group: &str,
    names: &[TopicPartition],
) -> Result<(), Failure> {
    let committed = groups_reset::committed_offsets(client, group)?;
    let found = names.iter().filter(|name| committed.contains_key(*name));
    let found = SortedSet::from_iter(found.map(|name| &*name.topic));
    match names.iter().map(|name| &*name.topic).find(|topic| !found.contains(topic)) {
        Some(topic) => Err(Failure::Message(format!(
            "Group '{group}' has no offsets in {topic}, so nothing was deleted."
        ))),
        None => Ok(()),
    }
}

/// Deletes the offsets of partitions. Their results are printed together with the given ones.
pub fn of_partitions(
    client: &mut Client,
    group: &str,
    partitions: SortedSet<TopicPartition>,
    mut results: Results<()>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let deleted = match partitions.is_empty() {
        true => Ok(Results::new()),
        false => delete_offsets(client, group, &partitions),
    };
    let failure = match &deleted {
        Err(error) => Some(error.to_string()),
        Ok(each) if each.values().any(Result::is_err) => {
            Some("Encountered some partition-level error, see the follow-up details.".into())
        }
        Ok(_) => None,
    };
    match &failure {
        Some(text) => print_error(console, text)?,
        // Kafka reports a success also if a topic does not exist.
        None => {
            writeln!(console.out, "Request succeeded for deleting offsets from group {group}.")?
        }
    }
    match deleted {
        Ok(each) => results.extend(each),
        Err(error) => {
            let code = error.code().unwrap_or(ErrorCode::UnknownServerError);
            let failed = |name| (name, Err(ClientError::refused(code, error.to_string())));
            results.extend(partitions.into_iter().map(failed));
        }
    }
    console.has_failed |= results.values().any(Result::is_err);
    let width = results.keys().map(|name| name.topic.len()).max().unwrap_or(0).max(15);
    write!(console.out, "\n{:<width$} {:<10} {:<15}", "TOPIC", "PARTITION", "STATUS")?;
    for (name, result) in &results {
        let partition = if name.partition < 0 { "-".into() } else { name.partition.to_string() };
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(error) => format!("Error: {error}"),
        };
        write!(console.out, "\n{:<width$} {partition:<10} {status:<15}", name.topic)?;
    }
    Ok(writeln!(console.out)?)
}
