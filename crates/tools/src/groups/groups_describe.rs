//! What `kafka-consumer-groups --describe` prints.

use ottla_client::groups::{
    Committed, Group, GroupMember, GroupResults, committed_by_each, describe_each,
};
use ottla_client::offsets::LogOffsets;
use ottla_client::{Client, ClientError};
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};

use super::group_options::{MISSING, cell, escape_members, print_error};
use super::lag::TopicLogs;
use super::layout::{Layout, print_narrow};
use crate::{Console, Failure, Spelling};

/// The groups by name. The first error ends the command.
fn described(
    client: &mut Client,
    names: &[String],
    console: &Console<'_>,
) -> Result<SortedMap<String, Group>, ClientError> {
    let mut groups = SortedMap::new();
    let all = describe_each(client, &Vec::from_iter(names.iter().map(String::as_str)));
    for (name, group) in names.iter().zip(all) {
        let mut group = group?;
        escape_members(&mut group, console);
        groups.insert(name.clone(), group);
    }
    Ok(groups)
}

/// Prints a message about the group's state; returns false if there is nothing to show.
fn comment(
    name: &str,
    group: &Group,
    rows: usize,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let note = match group.state.as_str() {
        "Dead" => {
            print_error(console, &format!("Consumer group '{name}' does not exist."))?;
            return Ok(false);
        }
        "Stable" => return Ok(rows > 0),
        "Empty" => format!("Consumer group '{name}' has no active members."),
        _ if console.spelling == Spelling::Ottla => {
            format!("Consumer group '{name}' is rebalancing.")
        }
        _ => format!("Warning: Consumer group '{name}' is rebalancing."),
    };
    let note = Layout::of(console).sentence(note);
    writeln!(console.err, "\n{note}")?;
    Ok(rows > 0)
}

/// A line of the table of offsets.
pub struct Row {
    pub name: TopicPartition,
    pub committed: Option<Committed>,
    pub log: Option<LogOffsets>,
    member: [String; 3],
}

const OFFSET_TITLES: [&str; 10] = [
    "GROUP",
    "TOPIC",
    "PARTITION",
    "LEADER-EPOCH",
    "CURRENT-OFFSET",
    "LOG-END-OFFSET",
    "LAG",
    "CONSUMER-ID",
    "HOST",
    "CLIENT-ID",
];

impl Row {
    fn cells(&self, group: &str) -> [String; 10] {
        let offset = self.committed.map(|committed| committed.offset);
        let end = self.log.map(|log| log.end);
        let [member, host, client] = self.member.clone();
        [
            group.to_owned(),
            self.name.topic.to_string(),
            self.name.partition.to_string(),
            cell(self.committed.and_then(|committed| committed.leader_epoch)),
            cell(offset),
            cell(end),
            cell(offset.zip(end).map(|(offset, end)| end.saturating_sub(offset))),
            member,
            host,
            client,
        ]
    }
}

/// Offsets and lag of each partition.
pub fn offsets(
    client: &mut Client,
    groups: &[String],
    verbose: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let groups = described(client, groups, console)?;
    let named = Vec::from_iter(groups.iter().map(|(name, it)| (&**name, it)));
    let all = rows_of_each(client, &named, console.spelling == Spelling::Ottla);
    for ((name, group), rows) in groups.into_iter().zip(all) {
        let rows = rows?;
        let name = console.name(&name);
        if !comment(&name, &group, rows.len(), console)? {
            continue;
        }
        let mut lines = vec![OFFSET_TITLES.map(str::to_owned)];
        lines.extend(rows.iter().map(|row| row.cells(&name)));
        if Layout::of(console) == Layout::Narrow {
            print_narrow(&lines, &|title| verbose || title != "LEADER-EPOCH", console)?;
        } else {
            print_offsets(&lines, verbose, console)?;
        }
        explain_missing_lag(&rows, console)?;
    }
    Ok(())
}

fn print_offsets(
    lines: &[[String; 10]],
    verbose: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let width = |column: usize| lines.iter().map(|it| it[column].len()).max().unwrap_or(0).max(15);
    let [group_width, topic, id, host] = [0, 1, 7, 8].map(width);
    for [group, name, partition, epoch, offset, end, lag, member, from, client] in lines {
        write!(console.out, "\n{group:<group_width$} {name:<topic$} {partition:<10}")?;
        if verbose {
            write!(console.out, " {epoch:<15}")?;
        }
        write!(
            console.out,
            " {offset:<15} {end:<15} {lag:<15} {member:<id$} {from:<host$} {client}"
        )?;
    }
    Ok(writeln!(console.out)?)
}

/// A consumer that is stuck on its first record has only dashes, which look harmless.
fn explain_missing_lag(rows: &[Row], console: &mut Console<'_>) -> Result<(), Failure> {
    let is_unknown = rows
        .iter()
        .any(|row| row.committed.is_none() && row.log.is_some_and(|it| it.end > it.start));
    if is_unknown && console.spelling == Spelling::Ottla {
        let text = "Where nothing is committed, the lag is unknown: all records may be waiting.";
        writeln!(console.err, "\n{text}")?;
    }
    Ok(())
}

/// The table of each group. The ends of all their partitions are looked up together. Kafka's tool
/// leaves out partitions with neither a member nor an offset, which `has_whole_topics` adds.
pub fn rows_of_each(
    client: &mut Client,
    groups: &[(&str, &Group)],
    has_whole_topics: bool,
) -> GroupResults<Vec<Row>> {
    let committed =
        committed_by_each(client, &Vec::from_iter(groups.iter().map(|(name, _)| *name)));
    let members = groups.iter().flat_map(|(_, group)| &group.members);
    let assigned = members.flat_map(|member| &member.assigned);
    let names = committed.iter().flatten().flat_map(SortedMap::keys).chain(assigned);
    let logs = TopicLogs::look_up(client, names);
    let tables = groups.iter().zip(committed).map(|((_, group), committed)| {
        Ok(rows(group, &committed?, logs.as_ref().map_err(Clone::clone)?, has_whole_topics))
    });
    tables.collect()
}

/// First the partitions of members, beginning with the member that has most, then the others.
fn rows(
    group: &Group,
    committed: &SortedMap<TopicPartition, Committed>,
    logs: &TopicLogs,
    has_whole_topics: bool,
) -> Vec<Row> {
    let assigned: SortedSet<_> = group.members.iter().flat_map(|member| &member.assigned).collect();
    let row = |name: &TopicPartition, member: [String; 3]| Row {
        name: name.clone(),
        committed: committed.get(name).copied(),
        log: logs.get(name),
        member,
    };
    let mut members: Vec<_> = group.members.iter().collect();
    members.order_by_key(|member| std::cmp::Reverse(member.assigned.len()));
    let mut rows = Vec::new();
    for member in members {
        let who = [&member.id, &member.host, &member.client_id].map(Clone::clone);
        rows.extend(member.assigned.iter().map(|name| row(name, who.clone())));
    }
    let mut names = SortedSet::from_iter(committed.keys().chain(assigned.iter().copied()).cloned());
    if has_whole_topics {
        names.extend(logs.others(&names));
    }
    let others = names.iter().filter(|name| !assigned.contains(name));
    rows.extend(others.map(|name| row(name, [MISSING; 3].map(str::to_owned))));
    rows
}

/// Prints the members, with their partitions if `--verbose` is given.
pub fn members(
    client: &mut Client,
    groups: &[String],
    verbose: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (name, group) in described(client, groups, console)? {
        let name = console.name(&name);
        let all: &[GroupMember] = match comment(&name, &group, group.members.len(), console)? {
            true => &group.members,
            false => &[],
        };
        let columns = Columns::new(&name, all, verbose);
        let titles = [
            "GROUP",
            "CONSUMER-ID",
            "GROUP-INSTANCE-ID",
            "HOST",
            "CLIENT-ID",
            "#PARTITIONS",
            "CURRENT-EPOCH",
            "CURRENT-ASSIGNMENT",
            "TARGET-EPOCH",
            "TARGET-ASSIGNMENT",
            "UPGRADED",
        ];
        let mut lines = vec![titles.map(str::to_owned)];
        for member in all {
            let text = |value: Option<i32>| value.map_or_else(|| MISSING.into(), |v| v.to_string());
            let cells: [&str; 11] = [
                &name,
                &member.id,
                member.instance_id.as_deref().unwrap_or_default(),
                &member.host,
                &member.client_id,
                &member.assigned.len().to_string(),
                &text(member.epoch),
                &partitions(&member.assigned),
                &text(group.epochs.map(|(_, target)| target)),
                &partitions(&member.target),
                if member.is_upgraded == Some(true) { "true" } else { "false" },
            ];
            lines.push(cells.map(str::to_owned));
        }
        if Layout::of(console) == Layout::Narrow {
            print_narrow(&lines, &|title| columns.has(title), console)?;
        } else {
            writeln!(console.out)?;
            lines.iter().try_for_each(|cells| columns.print(cells, console))?;
        }
    }
    Ok(())
}

/// The columns of the table of members and their width.
struct Columns {
    group: usize,
    id: usize,
    instance: Option<usize>,
    host: usize,
    client: usize,
    /// Width of the current and target assignments.
    assignments: Option<(usize, usize)>,
    /// The members use different protocols.
    is_mixed: bool,
}

impl Columns {
    fn new(group: &str, members: &[GroupMember], verbose: bool) -> Self {
        let width = |least: usize, length: fn(&GroupMember) -> usize| {
            members.iter().map(length).max().unwrap_or(0).max(least)
        };
        let instance = |member: &GroupMember| member.instance_id.as_ref().map_or(0, String::len);
        let speaks = |new| members.iter().any(|member| member.is_upgraded == Some(new));
        Self {
            group: if members.is_empty() { 15 } else { group.len().max(15) },
            id: width(15, |member| member.id.len()),
            instance: (width(0, instance) > 0).then(|| width(17, instance)),
            host: width(15, |member| member.host.len()),
            client: width(15, |member| member.client_id.len()),
            assignments: verbose.then(|| {
                let now = width(20, |member| partitions(&member.assigned).len());
                (now, width(20, |member| partitions(&member.target).len()))
            }),
            is_mixed: speaks(true) && speaks(false),
        }
    }

    fn has(&self, title: &str) -> bool {
        match title {
            "GROUP-INSTANCE-ID" => self.instance.is_some(),
            "UPGRADED" => self.assignments.is_some() && self.is_mixed,
            _ if title.ends_with("EPOCH") || title.ends_with("ASSIGNMENT") => {
                self.assignments.is_some()
            }
            _ => true,
        }
    }

    fn print(&self, cells: &[String; 11], console: &mut Console<'_>) -> Result<(), Failure> {
        let [group, id, instance, host, client, count, epoch, now, target_epoch, target, new] =
            cells;
        write!(console.out, "{group:<0$} {id:<1$} ", self.group, self.id)?;
        if let Some(width) = self.instance {
            write!(console.out, "{instance:<width$} ")?;
        }
        write!(console.out, "{host:<0$} {client:<1$} {count:<15} ", self.host, self.client)?;
        if let Some((now_width, width)) = self.assignments {
            write!(
                console.out,
                "{epoch:<15} {now:<now_width$} {target_epoch:<15} {target:<width$}"
            )?;
            if self.is_mixed {
                write!(console.out, " {new}")?;
            }
        }
        Ok(writeln!(console.out)?)
    }
}

/// `orders:0,1;refunds:2`
pub fn partitions(assigned: &SortedSet<TopicPartition>) -> String {
    let mut topics = SortedMap::<&str, Vec<i32>>::new();
    for name in assigned {
        topics.entry(&name.topic).or_default().push(name.partition);
    }
    let topics = topics.iter().map(|(topic, all)| format!("{topic}:{}", crate::joined(all)));
    let text = Vec::from_iter(topics.collect::<SortedSet<_>>()).join(";");
    if text.is_empty() { MISSING.to_owned() } else { text }
}

/// The address of a group's coordinator and its id.
pub fn coordinator(client: &Client, group: &Group, separator: &str) -> String {
    let (host, port) = client.brokers().get(&group.coordinator).cloned().unwrap_or_default();
    format!("{host}:{port}{separator}({})", group.coordinator)
}

/// States and coordinators.
pub fn states(
    client: &mut Client,
    groups: &[String],
    verbose: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (name, group) in described(client, groups, console)? {
        let name = console.name(&name);
        if !comment(&name, &group, 1, console)? {
            continue;
        }
        let coordinator = coordinator(client, &group, "  ");
        let (group_width, width) = (name.len().max(15), coordinator.len().max(25));
        let epoch = |pick: fn((i32, i32)) -> i32| {
            group.epochs.map_or_else(|| MISSING.to_owned(), |epochs| pick(epochs).to_string())
        };
        let count = group.members.len().to_string();
        let assignor = if group.assignor.is_empty() { MISSING } else { &group.assignor };
        let (own, target) = (epoch(|(own, _)| own), epoch(|(_, target)| target));
        let lines = [
            [
                "GROUP",
                "COORDINATOR (ID)",
                "ASSIGNMENT-STRATEGY",
                "STATE",
                "GROUP-EPOCH",
                "TARGET-ASSIGNMENT-EPOCH",
                "#MEMBERS",
            ],
            [&name, &coordinator, assignor, &group.state, &own, &target, &count],
        ];
        if Layout::of(console) == Layout::Narrow {
            let lines = lines.map(|cells| cells.map(str::to_owned));
            print_narrow(&lines, &|title| verbose || !title.ends_with("EPOCH"), console)?;
            continue;
        }
        for [name, coordinator, assignor, state, own, target, count] in lines {
            write!(
                console.out,
                "\n{name:<group_width$} {coordinator:<width$} {assignor:<20} {state:<20}"
            )?;
            if verbose {
                write!(console.out, " {own:<15} {target:<25}")?;
            }
            write!(console.out, " {count}")?;
        }
        writeln!(console.out)?;
    }
    Ok(())
}
