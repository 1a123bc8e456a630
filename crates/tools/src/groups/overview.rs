//! The table that `ottla groups list` prints on a terminal, with the state and lag of each group.

use ottla_client::groups::{GroupType, committed_by_each, describe_each};
use ottla_client::share_groups::start_offsets;
use ottla_client::{Client, ClientError};
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_types::{SortedMap, TopicPartition};

use super::group_options::{MISSING, cell};
use super::lag::{TopicLogs, TotalLag};
use crate::table::{self, titles};
use crate::{Console, Failure, OPTIONAL_LOOKUP_TIMEOUT};

/// Prints a line for each group. If the lag cannot be looked up, the groups are still listed.
pub fn print(
    client: &Client,
    groups: &[ListedGroup],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if groups.is_empty() {
        return Ok(writeln!(console.err, "No groups found.")?);
    }
    let lags = known_lags(client, groups, console);
    let mut rows = vec![titles(&["GROUP", "TYPE", "STATE", "LAG", "PROTOCOL"])];
    for group in groups {
        // The type implies the usual protocols. Others, such as `connect`, say who owns the group.
        let is_usual = matches!(&*group.protocol_type, "consumer" | "share" | "streams");
        rows.push(vec![
            console.name(&group.group_id),
            cell(GroupType::parse(&group.group_type).map(GroupType::name)),
            if group.group_state.is_empty() {
                MISSING.into()
            } else {
                group.group_state.to_string()
            },
            cell(lags.get(&*group.group_id)),
            if is_usual { String::new() } else { console.name(&group.protocol_type) },
        ]);
    }
    Ok(table::print_aligned(&rows, console.out)?)
}

/// Returns the [`lags`], or reports a gap and returns none.
pub(super) fn known_lags<'g>(
    client: &Client,
    groups: &'g [ListedGroup],
    console: &mut Console<'_>,
) -> SortedMap<&'g str, TotalLag> {
    lags(&mut client.fork_with_timeout(OPTIONAL_LOOKUP_TIMEOUT), groups).unwrap_or_else(|error| {
        console.gap(&format!("The lag is unknown. {error}"));
        SortedMap::new()
    })
}

/// Returns the lag of each group, summed over the topics that it reads. A group is left out if no such
/// topic is known, or if the lag of one partition is unknown.
fn lags<'g>(
    client: &mut Client,
    groups: &'g [ListedGroup],
) -> Result<SortedMap<&'g str, TotalLag>, ClientError> {
    let mut lags = SortedMap::new();
    let mut committing = Vec::new();
    for group in groups {
        let name = &*group.group_id;
        if GroupType::parse(&group.group_type) != Some(GroupType::Share) {
            committing.push(name);
            continue;
        }
        let starts = match start_offsets(client, name) {
            Ok(starts) => starts,
            Err(ClientError::Refused(_)) => continue,
            // Each further group would wait for the timeout too.
            Err(error) => return Err(error),
        };
        let fetched = starts.into_values().filter_map(Result::transpose);
        if let Some(lag) = total(fetched.map(|start| start.ok()?.lag).collect()) {
            lags.insert(name, TotalLag { offsets: lag, is_exact: true });
        }
    }
    let committed = committed_by_each(client, &committing);
    let assigned = assignments(client, groups);
    let with_offsets = committed.iter().flatten().flat_map(SortedMap::keys);
    let logs = TopicLogs::look_up(client, with_offsets.chain(assigned.values().flatten()))?;
    for (name, offsets) in committing.into_iter().zip(committed) {
        let assigned = assigned.get(name).map_or_default(Vec::as_slice);
        if let Some(lag) = offsets.ok().and_then(|offsets| logs.total_lag(&offsets, assigned)) {
            lags.insert(name, lag);
        }
    }
    Ok(lags)
}

/// Returns the partitions of each running consumer group. They reveal a topic without any commit.
fn assignments<'g>(
    client: &mut Client,
    groups: &'g [ListedGroup],
) -> SortedMap<&'g str, Vec<TopicPartition>> {
    let running =
        groups.iter().filter(|it| it.protocol_type == "consumer" && it.group_state != "Empty");
    let names = Vec::from_iter(running.map(|group| &*group.group_id));
    let mut assignments = SortedMap::new();
    for (name, group) in names.iter().zip(describe_each(client, &names)) {
        let members = group.into_iter().flat_map(|group| group.members);
        assignments.insert(*name, members.flat_map(|member| member.assigned).collect());
    }
    assignments
}

/// Adds the lags of partitions. An offset beyond the end must not hide the lag of another partition.
fn total(lags: Option<Vec<i64>>) -> Option<i64> {
    lags?.into_iter().map(|lag| lag.max(0)).reduce(i64::saturating_add)
}
