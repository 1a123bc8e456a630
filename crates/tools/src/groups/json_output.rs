//! `--json` for lists, descriptions and resets, with the same fields for all types of group.

use ottla_client::groups::{GroupMember, GroupType, describe_as, describe_each};
use ottla_client::share_groups::start_offsets;
use ottla_client::streams_groups::Tasks;
use ottla_client::{Client, ClientError};
use ottla_operations::groups::reset::GroupPlan;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_types::{Sort as _, SortedSet, TopicPartition};
use serde_json::Value;

use super::group_options::View;
use super::groups_describe::{Row, rows_of_each};
use super::overview::known_lags;
use crate::json_output::{object, print};
use crate::progress::Progress;
use crate::{Console, Failure, Spelling};

/// Brokers send an empty text for what they do not know.
fn known(text: &str) -> Value {
    if text.is_empty() { Value::Null } else { text.into() }
}

/// The verbs add the lag, which their table on a terminal has too.
pub fn list(
    client: &Client,
    groups: &[ListedGroup],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let lags = (console.spelling == Spelling::Ottla).then(|| known_lags(client, groups, console));
    let entry = |group: &ListedGroup| {
        let mut fields = vec![
            ("name", group.group_id.as_str().into()),
            ("type", GroupType::parse(&group.group_type).map(GroupType::name).into()),
            ("state", known(&group.group_state)),
            ("protocol", known(&group.protocol_type)),
        ];
        if let Some(lags) = &lags {
            let lag = lags.get(&*group.group_id);
            fields.push(("lag", lag.filter(|it| it.is_exact).map(|it| it.offsets).into()));
            fields.push(("max_lag", lag.map(|it| it.offsets).into()));
        }
        object(fields)
    };
    print(groups.iter().map(entry).collect(), console)
}

/// Prints the result of a reset, with an object for each partition of each group.
pub fn new_offsets(groups: &[GroupPlan], console: &mut Console<'_>) -> Result<(), Failure> {
    let mut all = Vec::new();
    for group in groups {
        for (name, moved) in &group.moves {
            let mut fields = vec![("group", group.name.as_str().into())];
            fields.extend(partition_fields(name));
            fields.push(("offset", moved.new.into()));
            all.push(object(fields));
        }
    }
    print(all, console)
}

/// Prints nothing unless all groups can be described.
pub fn describe(
    client: &mut Client,
    names: &[String],
    kind: GroupType,
    view: View,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let shows_all = !view.members && !view.offsets && !view.state;
    let mut progress = Progress::new(true);
    let mut all = Vec::new();
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let mut described = match kind {
        GroupType::Classic | GroupType::Consumer => describe_each(client, &names),
        GroupType::Share | GroupType::Streams => Vec::new(),
    }
    .into_iter();
    let failed = |name, error| Failure::Message(format!("Cannot describe group '{name}': {error}"));
    let mut groups = Vec::new();
    for name in &names {
        progress.show(format_args!("{} of {} groups", groups.len(), names.len()));
        let group = described.next().unwrap_or_else(|| describe_as(client, name, kind));
        let group = group.map_err(|error| failed(*name, error))?;
        // Brokers before Kafka 4.0 report a missing group so.
        if group.state == "Dead" {
            return Err(Failure::Message(format!("Group '{name}' does not exist.")));
        }
        groups.push(group);
    }
    let groups = Vec::from_iter(names.into_iter().zip(&groups));
    let has_rows = (shows_all || view.offsets) && kind != GroupType::Share;
    let mut tables = rows_of_each(client, if has_rows { &groups } else { &[] }, true).into_iter();
    for (name, group) in groups {
        let mut fields = vec![
            ("name", name.into()),
            ("type", group.kind.name().into()),
            ("state", known(&group.state)),
            ("coordinator", group.coordinator.into()),
            ("assignor", known(&group.assignor)),
            ("epoch", group.epochs.map(|(own, _)| own).into()),
            ("target_epoch", group.epochs.map(|(_, target)| target).into()),
            ("member_count", group.members.len().into()),
        ];
        if shows_all || view.members {
            fields
                .push(("members", group.members.iter().map(|it| member(it, group.kind)).collect()));
        }
        if shows_all || view.offsets {
            let offsets = tables.next().transpose().and_then(|rows| offsets(client, name, rows));
            fields.push(("offsets", offsets.map_err(|error| failed(name, error))?.into()));
        }
        all.push(object(fields));
    }
    drop(progress);
    print(all, console)
}

pub fn partition_fields(name: &TopicPartition) -> Vec<(&'static str, Value)> {
    vec![("topic", (*name.topic).into()), ("partition", name.partition.into())]
}

fn member(member: &GroupMember, kind: GroupType) -> Value {
    let partitions = |all: &SortedSet<TopicPartition>| -> Value {
        all.iter().map(|name| object(partition_fields(name))).collect()
    };
    let has_target = matches!(kind, GroupType::Consumer | GroupType::Streams);
    let mut fields = vec![
        ("id", member.id.as_str().into()),
        ("instance_id", member.instance_id.as_deref().into()),
        ("client_id", member.client_id.as_str().into()),
        ("host", member.host.as_str().into()),
        ("epoch", member.epoch.into()),
        ("assignment", partitions(&member.assigned)),
        ("target_assignment", has_target.then(|| partitions(&member.target)).into()),
    ];
    if kind == GroupType::Streams {
        fields.push(("process", member.process.as_deref().into()));
        fields.push(("tasks", member.tasks.iter().map(tasks).collect()));
        fields.push(("target_tasks", member.target_tasks.iter().map(tasks).collect()));
    }
    object(fields)
}

fn tasks(tasks: &Tasks) -> Value {
    object(vec![
        ("role", tasks.role.into()),
        ("subtopology", tasks.subtopology.as_str().into()),
        ("partitions", tasks.partitions.clone().into()),
    ])
}

/// A share group has no `rows`.
fn offsets(
    client: &mut Client,
    name: &str,
    rows: Option<Vec<Row>>,
) -> Result<Vec<Value>, ClientError> {
    let entry = |name: &TopicPartition,
                 epoch: Option<i32>,
                 [offset, end, lag, max_lag]: [Option<i64>; 4]| {
        let mut fields = partition_fields(name);
        fields.extend([
            ("offset", offset.into()),
            ("leader_epoch", epoch.into()),
            ("end_offset", end.into()),
            ("lag", lag.into()),
            ("max_lag", max_lag.into()),
        ]);
        object(fields)
    };
    let mut all = Vec::new();
    let Some(mut rows) = rows else {
        for (partition, start) in start_offsets(client, name)? {
            let start = start?;
            let lag = start.and_then(|it| it.lag);
            let numbers = [start.map(|it| it.offset), None, lag, lag];
            all.push(entry(&partition, start.and_then(|it| it.leader_epoch), numbers));
        }
        return Ok(all);
    };
    rows.order_by(|a, b| a.name.cmp(&b.name));
    for row in rows {
        let offset = row.committed.map(|it| it.offset);
        let end = row.log.map(|log| log.end);
        let max_lag = row.log.map(|log| log.end.saturating_sub(offset.unwrap_or(log.start)));
        let lag = offset.and(max_lag);
        let epoch = row.committed.and_then(|it| it.leader_epoch);
        all.push(entry(&row.name, epoch, [offset, end, lag, max_lag]));
    }
    Ok(all)
}
