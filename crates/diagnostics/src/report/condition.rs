//! What a test can wait for, and when that is true. `[P]`
//!
//! Each check returns the reason why it is not true yet. What is unknown is never true.

use std::fmt;

use ottla_groups::Quoted;
use ottla_types::{Sort as _, SortedSet};

use super::counts::Counts;
use super::readers::{self, Readers};
use super::records::Records;
use super::state::{Commit, Group, Member, PartitionName, State};
use super::text::{plural, unread};

/// Of a member with more partitions, a node may know only some reads.
const MANY_PARTITIONS: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Assigned { group: String, members: usize, topic: Option<String> },
    Committed { group: String, topic: Option<String> },
    Records(Records),
}

impl Condition {
    pub fn group(&self) -> Option<&str> {
        match self {
            Self::Assigned { group, .. } | Self::Committed { group, .. } => Some(group),
            Self::Records(_) => None,
        }
    }

    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Assigned { topic, .. } | Self::Committed { topic, .. } => topic.as_deref(),
            Self::Records(records) => Some(&records.topic),
        }
    }

    /// The topics of the group that count.
    pub fn topics_of<'a>(&'a self, group: &'a Group) -> SortedSet<&'a str> {
        self.topic().map_or_else(|| group.topics(), |topic| SortedSet::from([topic]))
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_topic = self.topic().map_or_default(|it| format!(" of {}", Quoted(it)));
        match self {
            Self::Assigned { group, .. } => {
                write!(f, "group {} has its partitions{of_topic}", Quoted(group))
            }
            Self::Committed { group, .. } => {
                write!(f, "group {} has committed all records{of_topic}", Quoted(group))
            }
            Self::Records(records) => records.fmt(f),
        }
    }
}

/// The group has settled with so many running members, who have all these partitions.
pub fn is_assigned(
    group: &Group,
    members: usize,
    partitions: &[PartitionName],
) -> Result<(), String> {
    for member in &group.members {
        if member.closed().is_some() {
            return Err(format!("the connection of member {} has closed", Quoted(&member.id)));
        }
    }
    if group.members.len() < members {
        return Err(format!("it has {} of {}", group.members.len(), plural(&members, "member")));
    }
    if group.state != "Stable" {
        return Err(format!("it is in the state {}", group.state));
    }
    // It is known only from the log, and can have ended before this broker started.
    if let Some(member) = group.members.iter().find(|it| it.contact.is_none()) {
        return Err(format!("member {} has sent no heartbeat", Quoted(&member.id)));
    }
    let assigned: SortedSet<_> = group.members.iter().flat_map(|it| &it.assigned).collect();
    match partitions.iter().find(|it| !assigned.contains(it)) {
        Some(partition) => Err(format!("no member has {partition}")),
        None if partitions.is_empty() => Err("none of its topics exists".to_owned()),
        None => Ok(()),
    }
}

/// The members know where they begin in these topics. Until then, one with `auto.offset.reset=latest`
/// would skip a record that is sent now.
pub fn is_positioned(group: &Group, topics: &SortedSet<&str>, nodes: &State) -> Result<(), String> {
    let readers = Readers::all(nodes);
    let has_position = |member: &Member, partition: &PartitionName| {
        match readers.get(&(&*member.client_id, partition)) {
            _ if group.commit(partition).is_some() => true,
            // Its start offset is its position.
            _ if group.kind == "share" => false,
            readers => readers.is_some_and(|it| it.has_position(group, member)),
        }
    };
    for member in &group.members {
        let mut wanted = member.assigned.iter().filter(|it| topics.contains(&*it.0));
        if member.assigned.len() > MANY_PARTITIONS
            && wanted.clone().any(|it| has_position(member, it))
        {
            continue;
        }
        if let Some(partition) = wanted.find(|it| !has_position(member, it)) {
            let client = Quoted(&member.client_id);
            return Err(format!(
                "client {client} has {partition}, but has not begun to read it; a consumer must poll during this wait"
            ));
        }
    }
    Ok(())
}

/// Where the group has no commit, gives it one at the offset where its member began. Java commits that
/// itself, but most clients commit nothing for the records that `auto.offset.reset=latest` skips.
pub fn without_skipped(mut group: Group, nodes: &State, since: i64) -> Group {
    for (partition, offset) in readers::starts(&group, &Readers::all(nodes), since) {
        group.commits.push(Commit { partition, offset, completed: 0 });
    }
    group.commits.order_by(|a, b| a.partition.cmp(&b.partition));
    group
}

/// No record of these partitions lies at or after the group's offset.
pub fn is_committed(
    group: &Group,
    partitions: &[PartitionName],
    counts: &Counts,
) -> Result<(), String> {
    if partitions.is_empty() {
        let reason = if group.members.is_empty() {
            "it has no members and no commits"
        } else {
            "it reads no topic that exists"
        };
        return Err(reason.to_owned());
    }
    let mut lag = 0;
    let mut first = None;
    for partition in partitions {
        let count = counts.get(&(partition.clone(), group.offset(partition)));
        let count = count.ok_or_else(|| no_leader(partition))?;
        lag += count.lag(group.commit(partition));
        first =
            first.or_else(|| Some(format!(", from offset {} of {partition}", count.first_record?)));
    }
    let cause = first.unwrap_or_else(|| pending(counts));
    if lag == 0 { Ok(()) } else { Err(format!("it has {}{cause}", unread(lag))) }
}

/// The first partition with records that the group has not committed.
pub fn first_unread<'a>(
    group: &Group,
    partitions: &'a [PartitionName],
    counts: &Counts,
) -> Option<&'a PartitionName> {
    let count = |it: &PartitionName| counts.get(&(it.clone(), group.offset(it)));
    partitions.iter().find(|it| count(it).is_some_and(|it| it.first_record.is_some()))
}

/// The end of a reason, if records do not count yet.
pub fn pending(counts: &Counts) -> String {
    let open = counts.values().find(|it| it.has_open_transaction);
    open.map_or_default(|it| format!(", and a transaction is open in {}", it.partition))
}

pub fn no_leader(partition: &PartitionName) -> String {
    format!("{partition} has no leader that responds")
}
