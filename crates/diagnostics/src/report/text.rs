//! The lines of a report. `[P]`
//!
//! Each section has its own limit, so that none displaces another, and begins with what is most
//! likely to explain a failure.

use std::fmt::Display;

use indexmap::{IndexMap, IndexSet};
use ottla_groups::Quoted;
use ottla_types::{Sort as _, SortedMap, SortedSet};

use super::counts::Counts;
use super::order::{self, Topics};
use super::readers::{AllReaders, Readers, fetched};
use super::state::{Count, Group, MessageKind, PartitionName, Presence, State, Transaction};
use super::{Condition, causes};

/// Maximum number of hints, of refusals and of warnings.
const MAX_MESSAGES: usize = 10;
const MAX_GROUPS: usize = 5;
/// Maximum number of partitions of a group, and of transactions.
const MAX_DETAILS: usize = 3;
/// Maximum number of names in a line.
const MAX_NAMES: usize = 8;

type PartitionsOf<'a> = &'a (dyn Fn(&str) -> Vec<PartitionName> + Sync);

pub struct Facts<'a> {
    pub state: State,
    /// For the [`ranges`] of the state.
    pub counts: Counts,
    /// Those that the brokers advertise.
    pub addresses: Vec<String>,
    pub focus: Option<&'a Condition>,
    pub since: i64,
    pub partitions_of: PartitionsOf<'a>,
}

/// The partitions whose records a report needs, each with the offset from which on.
pub fn ranges<'a>(
    state: &'a State,
    focus: Option<&'a Condition>,
    partitions_of: PartitionsOf<'a>,
) -> impl Iterator<Item = (PartitionName, i64)> {
    let shown = topics(state, focus, partitions_of).shown.into_iter();
    let of_groups = state.groups.iter().flat_map(move |group| {
        group.topics().into_iter().flat_map(partitions_of).map(|it| (it.clone(), group.offset(&it)))
    });
    shown.flat_map(partitions_of).map(|it| (it, 0)).chain(of_groups)
}

pub(super) fn topics<'a>(
    state: &'a State,
    focus: Option<&'a Condition>,
    partitions_of: PartitionsOf<'_>,
) -> Topics<'a> {
    order::topics(state, focus.and_then(Condition::topic), &|it| !partitions_of(it).is_empty())
}

impl Facts<'_> {
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.state.gaps.clone();
        lines.extend(self.messages(MessageKind::Hint, "Hint: ", "hint"));
        lines.extend(self.messages(MessageKind::Refusal, "Refused: ", "refusal"));
        lines.push(self.clients());

        let Topics { shown: topics, omitted, only_read } =
            topics(&self.state, self.focus, self.partitions_of);
        lines.extend(topics.iter().map(|it| self.topic(it)));
        lines.extend(more(omitted, 0, "topic"));
        if !only_read.is_empty() {
            let names = list(only_read.iter().map(|it| Quoted(it).to_string()).collect());
            lines.push(format!("Topics that were only read: {names}"));
        } else if topics.is_empty() && !self.state.clients.is_empty() && self.knows_all_reads() {
            lines.push("No records were written or read.".to_owned());
        }
        lines.extend(self.auto_created());

        let awaited = self.focus.and_then(Condition::group);
        let mut groups = Vec::from_iter(self.state.groups.iter().map(|it| (it, self.lags(it))));
        order::sort_groups(&mut groups, awaited);
        let readers = Readers::all(&self.state);
        for (group, lags) in groups.iter().take(MAX_GROUPS) {
            lines.push(self.group(group, lags));
            let behind = Vec::from_iter(lags.iter().filter(|it| it.1 != Some(0)));
            // A group that has done its work and ended needs no explanation.
            if !group.members.is_empty() || !behind.is_empty() || lags.is_empty() {
                let cause = causes::of(group, behind.first().map(|it| &it.0), self.since);
                lines.extend(cause.map(|it| format!("  {it}")));
            }
            let shown = behind.iter().take(MAX_DETAILS);
            lines.extend(shown.map(|(partition, _)| self.position(group, partition, &readers)));
            lines.extend(more(behind.len(), MAX_DETAILS, "partition").map(|it| format!("  {it}")));
        }
        lines.extend(more(
            groups.len() + self.state.omitted_groups,
            MAX_GROUPS.min(groups.len()),
            "group",
        ));

        let mut transactions = Vec::from_iter(&self.state.transactions);
        transactions.order_by_key(|it| -it.age_ms);
        lines.extend(transactions.iter().take(MAX_DETAILS).map(|it| transaction(it)));
        lines.extend(more(transactions.len(), MAX_DETAILS, "open transaction"));
        lines.extend(self.messages(MessageKind::Warning, "", "warning"));
        lines
    }

    /// Only then the report may say that something has not happened.
    fn is_whole(&self) -> bool {
        self.state.gaps.is_empty() && !self.state.lacks_activity
    }

    /// The fetches of share groups are not recorded.
    fn knows_all_reads(&self) -> bool {
        self.is_whole() && self.state.groups.iter().all(|group| group.kind != "share")
    }

    /// The newest first. Several nodes can name a topic that was deleted in between.
    fn auto_created(&self) -> Option<String> {
        let mut creations = Vec::from_iter(&self.state.auto_created);
        creations.order_by_key(|creation| -creation.time);
        let topics: IndexSet<&str> = creations.iter().map(|creation| &*creation.topic).collect();
        let names = list(topics.iter().map(|topic| Quoted(topic).to_string()).collect());
        (!topics.is_empty()).then(|| format!("Topics that were created automatically: {names}"))
    }

    /// The latest messages of a kind; equal ones are counted.
    fn messages(&self, kind: MessageKind, label: &str, noun: &str) -> Vec<String> {
        let counts = self.message_counts(kind);
        let latest = counts.iter().skip(counts.len().saturating_sub(MAX_MESSAGES));
        // A hint is counted each time that the broker looks, which tells a reader nothing.
        let lines = latest.map(|(text, count)| match *count > 1 && kind != MessageKind::Hint {
            true => format!("{label}{text} ({count} times)"),
            false => format!("{label}{text}"),
        });
        lines.chain(more(counts.len(), MAX_MESSAGES, noun)).collect()
    }

    pub(super) fn message_counts(&self, kind: MessageKind) -> IndexMap<&str, u64> {
        let mut counts = IndexMap::new();
        for message in self.state.messages.iter().filter(|it| it.kind == kind) {
            *counts.entry(message.text.as_str()).or_default() += message.count;
        }
        counts
    }

    pub(super) fn presences(&self) -> SortedMap<&str, Presence> {
        let mut clients = SortedMap::<&str, Presence>::new();
        for (id, presence) in &self.state.clients {
            let known = clients.entry(id).or_insert(*presence);
            *known = (*known).min(*presence);
        }
        clients
    }

    fn clients(&self) -> String {
        let mut clients = Vec::from_iter(self.presences());
        clients.order_by_key(|it| it.1);
        let names = list(Vec::from_iter(clients.iter().map(|(id, presence)| match presence {
            Presence::Active => Quoted(id).to_string(),
            Presence::Closed => format!("{} (closed)", Quoted(id)),
            Presence::Idle => format!("{} (idle)", Quoted(id)),
        })));
        let addresses = list(self.addresses.clone());
        match clients.first() {
            _ if self.state.lacks_activity => {
                "Clients, their writes and hints are known only with ottla.hints.enable=true."
                    .to_owned()
            }
            None if self.is_whole() => format!("No client has connected to {addresses}."),
            None => "No client is known.".to_owned(),
            Some((_, Presence::Idle)) if self.is_whole() => {
                format!(
                    "No client has sent a request to {addresses} in this time. Clients: {names}"
                )
            }
            Some(_) => format!("Clients: {names}"),
        }
    }

    fn topic(&self, name: &str) -> String {
        let writes = Vec::from_iter(self.state.writes.iter().filter(|it| it.topic == name));
        let least: u64 = writes.iter().map(|it| it.least).sum();
        let most: u64 = writes.iter().map(|it| it.most).sum();
        let writers = quoted(writes.iter().map(|it| &*it.client_id).collect());
        let mut sentences = vec![match most {
            0 if self.is_whole() => "no records written".to_owned(),
            0 => "no writes are known".to_owned(),
            _ if least == most => format!("{} written by {writers}", plural(&most, "record")),
            _ => format!("{least} to {most} records written by {writers}"),
        }];

        // A consumer that has not fetched the new records is no reader any more.
        let reads = self
            .state
            .reads
            .iter()
            .filter(|it| it.partition.0 == name && (it.is_recent || most == 0));
        let mut readers: SortedSet<_> =
            reads.filter(|it| it.fetched.is_some()).map(|it| &*it.client_id).collect();
        // A share group has a start offset from its first fetch on.
        for group in self.state.groups.iter().filter(|it| it.kind == "share") {
            if group.commits.iter().any(|it| it.partition.0 == name) {
                readers.extend(group.client_ids.iter().map(String::as_str));
                readers.extend(group.members.iter().map(|it| &*it.client_id));
            }
        }
        let partitions = (self.partitions_of)(name);
        if !readers.is_empty() {
            sentences.push(format!("Read by {}", quoted(readers)));
        } else if self.is_whole() && !partitions.is_empty() {
            sentences.push("No consumer has read it".to_owned());
        }
        sentences.extend(self.contents(partitions, most));
        format!("Topic {}: {}.", Quoted(name), sentences.join(". "))
    }

    /// The committed and the aborted records of these partitions, if all of them were counted.
    pub(super) fn record_counts(&self, partitions: Vec<PartitionName>) -> Option<(u64, i64)> {
        let (mut records, mut aborted) = (0, 0);
        for partition in partitions {
            let count = self.counts.get(&(partition, 0)).filter(|it| it.next >= it.log_end)?;
            records += count.records.unsigned_abs();
            aborted += count.aborted;
        }
        Some((records, aborted))
    }

    /// What a topic has, if that is known, and not just the records that were `written`.
    fn contents(&self, partitions: Vec<PartitionName>, written: u64) -> Option<String> {
        if partitions.is_empty() {
            return Some("It does not exist".to_owned());
        }
        let (records, aborted) = self.record_counts(partitions)?;
        let has = format!("It has {}", plural(&records, "record"));
        match aborted {
            0 if records == written => None,
            0 if written == 0 && self.is_whole() => Some(has + " from earlier"),
            0 => Some(has + " in all"),
            _ => Some(format!("{has}, and {aborted} of aborted transactions")),
        }
    }

    pub(super) fn count(&self, group: &Group, partition: &PartitionName) -> Option<&Count> {
        self.counts.get(&(partition.clone(), group.offset(partition)))
    }

    /// The partitions of a group: first those whose lag is unknown, then by lag, and empty ones last.
    pub(super) fn lags(&self, group: &Group) -> Vec<(PartitionName, Option<i64>)> {
        let mut lags = Vec::new();
        for partition in group.topics().into_iter().flat_map(self.partitions_of) {
            let lag = self.count(group, &partition).map(|it| it.lag(group.commit(&partition)));
            lags.push((partition, lag));
        }
        lags.order_by_key(|(partition, lag)| (lag.map(|it| -it), group.offset(partition) == 0));
        lags
    }

    fn group(&self, group: &Group, lags: &[(PartitionName, Option<i64>)]) -> String {
        let members = group.members.iter().map(|it| match it.closed() {
            Some(_) => format!("{} disconnected", Quoted(&it.client_id)),
            None => Quoted(&it.client_id).to_string(),
        });
        let mut phrases = vec![group.state.clone()];
        phrases.push(match group.members.len() {
            0 if group.client_ids.is_empty() => "no members".to_owned(),
            0 => format!(
                "no members (used by {})",
                quoted(group.client_ids.iter().map(String::as_str).collect())
            ),
            count => format!("{} ({})", plural(&count, "member"), list(members.collect())),
        });
        phrases.push(match lags.iter().map(|it| it.1).sum::<Option<i64>>() {
            _ if lags.is_empty() => "nothing committed".to_owned(),
            Some(0) => {
                let positions = lags.iter().map(|(partition, _)| match group.commit(partition) {
                    Some(commit) => format!("{partition} at {}", commit.offset),
                    None => format!("{partition} empty"),
                });
                format!("no unread records ({})", list(positions.collect()))
            }
            Some(lag) => unread(lag),
            None => "unread records unknown".to_owned(),
        });
        let mut missing = group.topics();
        missing.retain(|it| (self.partitions_of)(it).is_empty());
        if !missing.is_empty() {
            let verb = if missing.len() == 1 { "does" } else { "do" };
            phrases.push(format!("subscribes to {}, which {verb} not exist", quoted(missing)));
        }
        format!("Group {}: {}", Quoted(&group.name), phrases.join(", "))
    }

    fn position(
        &self,
        group: &Group,
        partition: &PartitionName,
        readers: &AllReaders<'_>,
    ) -> String {
        let commit = group.commit(partition);
        let fetched = fetched(group, partition, readers);
        let mut line = match commit {
            Some(commit) => format!("  {partition}: committed {}", commit.offset),
            None => format!("  {partition}: nothing committed"),
        };
        line.extend(fetched.map(|(_, to)| format!(", fetched up to {to}")));
        let Some(count) = self.count(group, partition) else { return line + ", end unknown." };
        line += &format!(", end {}, {}.", count.log_end, unread(count.lag(commit)));
        let is_assigned = group.owner(partition).is_some();
        match (count.first_record, fetched) {
            // The line about the rebalance has the likelier cause.
            _ if group.members.iter().any(|it| it.is_awaited) => {}
            (Some(first), Some((from, to))) if (from..to).contains(&first) => {
                line += &format!(" Offset {first} was fetched and not committed.");
            }
            (Some(first), Some((from, _))) if from > first && commit.is_none() => {
                line += &format!(" Fetches began at offset {from}.");
            }
            (Some(_), _) if !is_assigned && !group.members.is_empty() => {
                line += " No member has it."
            }
            _ => {}
        }
        line
    }
}

fn transaction(Transaction { id, age_ms, partitions }: &Transaction) -> String {
    let mut line = format!("Open transaction {}, for {} s", Quoted(id), age_ms / 1000);
    if !partitions.is_empty() {
        line += &format!(", in {}", list(partitions.iter().map(ToString::to_string).collect()));
    }
    line + ": consumers with read_committed get its records only after a commit."
}

pub fn plural(count: &dyn Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Not "lag", which everywhere else counts markers and aborted records, too.
pub fn unread(count: i64) -> String {
    plural(&count, "unread record")
}

fn more(count: usize, shown: usize, noun: &str) -> Option<String> {
    (count > shown)
        .then(|| format!("... and {}", plural(&(count - shown), &format!("more {noun}"))))
}

fn quoted(names: SortedSet<&str>) -> String {
    list(names.iter().map(|it| Quoted(it).to_string()).collect())
}

fn list(names: Vec<String>) -> String {
    match names.split_at_checked(MAX_NAMES) {
        Some((shown, rest @ [_, _, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
