//! What `kafka-streams-groups --describe` prints.

use std::fmt::Write as _;

use ottla_client::groups::{Group, committed};
use ottla_client::offsets::{EARLIEST, LATEST, list_offsets};
use ottla_client::streams_groups::{Tasks, describe};
use ottla_client::{Client, ClientError};
use ottla_protocol::messages::streams_group_describe_response::{
    TopologyDescription, TopologyDescriptionNode,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::SortedSet;

use super::group_options::{View, cell, escape_members, print_error};
use super::groups_describe;
use super::layout::Layout;
use crate::table::Column;
use crate::{Console, Failure, Spelling, joined};

/// Types of the nodes of a topology; the others are processors.
const SOURCE: i8 = 1;
const SINK: i8 = 3;
/// The status of a topology description that the broker could not get.
const FETCH_FAILED: i8 = 2;

/// Prints the members, the state or the offsets of a group.
pub fn print(
    client: &mut Client,
    name: &str,
    view: View,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut described = describe(client, name, false)?;
    escape_members(&mut described.group, console);
    let (group, verbose) = (&described.group, view.verbose);
    let Some(topology_epoch) = described.topology_epoch else {
        let text = "Topology information is missing";
        return Err(ClientError::refused(ErrorCode::StreamsInvalidTopology, text).into());
    };
    let layout = Layout::of(console);
    let lines = match () {
        () if view.state => {
            if group.state == "Empty" {
                let text =
                    layout.sentence(format!("Streams group '{name}' has no active members."));
                match console.spelling {
                    Spelling::Kafka => print_error(console, &text)?,
                    Spelling::Ottla => writeln!(console.err, "{text}")?,
                }
            }
            state(client, name, group, verbose, layout)
        }
        // Kafka's tool shows only partitions with an active task.
        () if group.members.is_empty() && (view.members || console.spelling == Spelling::Kafka) => {
            return Ok(());
        }
        () if view.members => members(name, group, topology_epoch, verbose, layout),
        () => offsets(client, name, group, verbose, console)?,
    };
    Ok(writeln!(console.out, "{}", lines.join("\n"))?)
}

fn state(client: &Client, name: &str, group: &Group, verbose: bool, layout: Layout) -> Vec<String> {
    let columns = [
        Column::growing("GROUP"),
        Column::growing("COORDINATOR (ID)").at_least(25),
        Column::growing("ASSIGNOR"),
        Column::fixed("STATE", 25),
        Column::fixed("GROUP-EPOCH", 15).only_if(verbose),
        Column::fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        Column::fixed("#MEMBERS", 0),
    ];
    let row = [
        name.to_owned(),
        groups_describe::coordinator(client, group, " "),
        group.assignor.clone(),
        group.state.clone(),
        cell(group.epochs.map(|(own, _)| own)),
        cell(group.epochs.map(|(_, target)| target)),
        group.members.len().to_string(),
    ];
    layout.lines(columns, vec![row])
}

fn members(
    name: &str,
    group: &Group,
    topology_epoch: i32,
    verbose: bool,
    layout: Layout,
) -> Vec<String> {
    let columns = [
        Column::growing("GROUP"),
        Column::fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        Column::fixed("TOPOLOGY-EPOCH", 14).only_if(verbose),
        Column::growing("MEMBER"),
        Column::fixed("MEMBER-PROTOCOL", 15).only_if(verbose),
        Column::fixed("MEMBER-EPOCH", 15).only_if(verbose),
        Column::growing("PROCESS"),
        Column::growing("CLIENT-ID"),
        Column::fixed("ASSIGNMENTS", 0),
    ];
    let rows = group.members.iter().map(|member| {
        let target = if verbose { tasks("TARGET-", &member.target_tasks) } else { String::new() };
        [
            name.to_owned(),
            cell(group.epochs.map(|(_, target)| target)),
            topology_epoch.to_string(),
            member.id.clone(),
            if member.is_upgraded == Some(true) { "streams" } else { "classic" }.to_owned(),
            cell(member.epoch),
            member.process.clone().unwrap_or_default(),
            member.client_id.clone(),
            tasks("", &member.tasks) + &target,
        ]
    });
    layout.lines(columns, rows.collect())
}

/// `ACTIVE: 0:[0,1]; 1:[1]; STANDBY: 0:[2]; `
fn tasks(prefix: &str, all: &[Tasks]) -> String {
    let (mut text, mut role) = (String::new(), "");
    for tasks in all {
        if std::mem::replace(&mut role, tasks.role) != tasks.role {
            let _ = write!(text, "{prefix}{}: ", role.to_uppercase());
        }
        let _ = write!(text, "{}:[{}]; ", tasks.subtopology, joined(&tasks.partitions));
    }
    text
}

fn offsets(
    client: &mut Client,
    name: &str,
    group: &Group,
    verbose: bool,
    console: &Console<'_>,
) -> Result<Vec<String>, ClientError> {
    let committed = committed(client, name)?;
    let with_offsets = || committed.keys().filter(|_| console.spelling == Spelling::Ottla);
    let names = || group.members.iter().flat_map(|member| &member.assigned).chain(with_offsets());
    let mut at = |time| list_offsets(client, &names().map(|it| (it.clone(), time)).collect());
    let (starts, ends) = (at(EARLIEST)?, at(LATEST)?);
    let mut rows = Vec::new();
    for (partition, end) in ends {
        let (end, current) = (end?, committed.get(&partition));
        let start = starts.get(&partition).cloned().transpose()?;
        let from = current.map(|it| it.offset).or(start);
        rows.push([
            name.to_owned(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            cell(current.map(|it| it.offset)),
            cell(current.and_then(|it| it.leader_epoch)),
            end.to_string(),
            cell(from.map(|from| end.saturating_sub(from))),
        ]);
    }
    let columns = [
        Column::growing("GROUP"),
        Column::growing("TOPIC"),
        Column::fixed("PARTITION", 10),
        Column::fixed("CURRENT-OFFSET", 15).only_if(verbose),
        Column::fixed("LEADER-EPOCH", 15).only_if(verbose),
        Column::fixed("LOG-END-OFFSET", 15).only_if(verbose),
        Column::fixed("OFFSET-LAG", if verbose { 15 } else { 0 }),
    ];
    Ok(Layout::of(console).lines(columns, rows))
}

/// Prints the processors of each group. It fails in the end if the broker lacks those of one.
pub fn topologies(
    client: &mut Client,
    groups: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut errors = Vec::new();
    for name in groups {
        match describe(client, name, true)?.processors {
            Ok(description) => writeln!(console.out, "{}", topology(&description))?,
            Err(FETCH_FAILED) => errors.push(format!(
                "\nError: The broker failed to fetch the topology description for streams group \
                 '{name}'. See the broker logs for details."
            )),
            Err(_) => errors.push(format!(
                "\nError: No topology description is stored for streams group '{name}'."
            )),
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(Failure::Printed(errors.join("\n"))) }
}

/// The text of `Topology.describe()` in Kafka Streams.
fn topology(description: &TopologyDescription) -> String {
    let mut text = "Topologies:\n".to_owned();
    for subtopology in &description.subtopologies {
        let nodes = nodes(&Vec::from_iter(&subtopology.nodes));
        let _ = writeln!(text, "   Sub-topology: {}\n{nodes}", subtopology.subtopology_id);
    }
    for (id, store) in (description.subtopologies.len()..).zip(&description.global_stores) {
        let nodes = nodes(&[&store.source, &store.processor]);
        let kind = "for global store (will not generate tasks)";
        let _ = writeln!(text, "   Sub-topology: {id} {kind}\n{nodes}");
    }
    text
}

fn nodes(all: &[&TopologyDescriptionNode]) -> String {
    let mut text = String::new();
    for node in all {
        let or_none = |names: String| if names.is_empty() { "none".to_owned() } else { names };
        let before = all.iter().filter(|other| other.successors.contains(&node.name));
        let before = or_none(sorted(before.map(|other| &other.name)));
        let (name, after) = (&node.name, or_none(sorted(&node.successors)));
        let _ = match node.node_type {
            SOURCE => {
                let topics = sorted(&node.source_topics);
                writeln!(text, "    Source: {name} (topics: [{topics}])\n      --> {after}")
            }
            SINK => {
                let topic = node.sink_topic.as_deref().unwrap_or("null");
                writeln!(text, "    Sink: {name} (topic: {topic})\n      <-- {before}")
            }
            _ => {
                let stores = sorted(&node.stores);
                let links = format!("      --> {after}\n      <-- {before}");
                writeln!(text, "    Processor: {name} (stores: [{stores}])\n{links}")
            }
        };
    }
    text
}

fn sorted<'n>(names: impl IntoIterator<Item = &'n Str>) -> String {
    Vec::from_iter(names.into_iter().map(Str::as_str).collect::<SortedSet<_>>()).join(", ")
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::streams_group_describe_response::TopologyDescriptionSubtopology;

    use super::*;

    #[test]
    fn nodes_are_printed_with_those_before_and_after_them() {
        let node = |name: &str, node_type, next: &[&str]| TopologyDescriptionNode {
            name: name.into(),
            node_type,
            source_topics: vec!["b".into(), "a".into()],
            successors: next.iter().map(|name| (*name).into()).collect(),
            ..Default::default()
        };
        let nodes = vec![node("in", SOURCE, &["out", "count"]), node("count", 2, &[])];
        let subtopologies = vec![TopologyDescriptionSubtopology {
            subtopology_id: "0".into(),
            nodes: [nodes, vec![node("out", SINK, &[])]].concat(),
            ..Default::default()
        }];
        assert_eq!(
            topology(&TopologyDescription { subtopologies, ..Default::default() }),
            "Topologies:\n   Sub-topology: 0\n    Source: in (topics: [a, b])\n      --> count, out\n    \
             Processor: count (stores: [])\n      --> none\n      <-- in\n    Sink: out (topic: null)\n      \
             <-- in\n\n"
        );
    }
}
