//! What nodes ask and tell each other for reports and waits. `[P]`
//!
//! It travels as JSON, and a missing field has its default, so that releases can be mixed. Times are in
//! milliseconds since 1970.

use std::fmt;

use ottla_types::SortedSet;
use serde::{Deserialize, Serialize};

/// Longer than the default time between two heartbeats, with any protocol.
pub const HEARTBEAT_MS: i64 = 6000;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub enum Query {
    /// All for a report. `group` is described even if it has done nothing.
    Everything {
        since: i64,
        group: Option<String>,
    },
    Group(String),
    /// What connections read of these topics.
    Reads {
        topics: Vec<String>,
        with_closed: bool,
    },
    /// The records of partitions, each from an offset on.
    Counts(Vec<(PartitionName, i64)>),
}

#[derive(Clone, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct PartitionName(pub String, pub i32);

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The leader of a classic group can assign any text.
        write!(f, "{}-{}", self.0.escape_debug(), self.1)
    }
}

/// The response of one node, or those of several together.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct State {
    /// Sentences that say what is missing.
    pub gaps: Vec<String>,
    /// True if a node does not note what clients do.
    pub lacks_activity: bool,
    pub clients: Vec<(String, Presence)>,
    pub writes: Vec<Write>,
    pub reads: Vec<Read>,
    pub offset_fetches: Vec<OffsetFetch>,
    pub auto_created: Vec<Creation>,
    pub groups: Vec<Group>,
    /// Older groups without members, which are only counted.
    pub omitted_groups: usize,
    pub transactions: Vec<Transaction>,
    pub messages: Vec<Message>,
    pub counts: Vec<Count>,
}

impl State {
    pub fn add(&mut self, other: Self) {
        self.gaps.extend(other.gaps);
        self.lacks_activity |= other.lacks_activity;
        self.clients.extend(other.clients);
        self.writes.extend(other.writes);
        self.reads.extend(other.reads);
        self.offset_fetches.extend(other.offset_fetches);
        self.auto_created.extend(other.auto_created);
        self.groups.extend(other.groups);
        self.omitted_groups += other.omitted_groups;
        self.transactions.extend(other.transactions);
        self.messages.extend(other.messages);
        self.counts.extend(other.counts);
    }
}

/// Of a connection. A client has the first that any of its connections has.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub enum Presence {
    Active,
    Closed,
    /// Open, without a request in the time of the report.
    Idle,
}

/// The records that a connection has written to a topic.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Write {
    pub client_id: String,
    pub topic: String,
    pub least: u64,
    pub most: u64,
    /// The time of its last write.
    pub last: i64,
}

/// A topic was created because a client had asked for its metadata.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Creation {
    pub topic: String,
    pub time: i64,
}

/// See [`Reads`](crate::recorder::Reads).
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Read {
    pub client_id: String,
    pub partition: PartitionName,
    pub is_open: bool,
    /// It was read in the time of the report.
    pub is_recent: bool,
    pub positioned: i64,
    pub first_fetch: Option<i64>,
    pub last_fetch: i64,
    pub lookup_number: Option<i32>,
    pub began_with_lookup: bool,
    pub fetched: Option<(i64, i64)>,
}

/// A connection was told a group's offset, as a consumer is before it begins to read.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct OffsetFetch {
    pub client_id: String,
    pub partition: PartitionName,
    pub group: String,
    pub time: i64,
    pub last_time: i64,
    /// Java's correlation id.
    pub number: Option<i32>,
    pub is_closed: bool,
    pub is_librdkafka: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Group {
    pub name: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// Kafka's name, such as `Stable`.
    pub state: String,
    pub assignor: String,
    /// The coordinator's clock.
    pub now: i64,
    /// 0 if the coordinator remembers none.
    pub last_request: i64,
    pub members: Vec<Member>,
    /// The client ids of all that were members, or committed, in the time of the report.
    pub client_ids: Vec<String>,
    /// In the order of their partitions.
    pub commits: Vec<Commit>,
    pub departure: Option<Departure>,
}

/// The last member that has gone.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Departure {
    pub client_id: String,
    pub exit: Exit,
    pub time: i64,
    pub contact: Option<Contact>,
}

/// See [`ottla_groups::ChangeCause`].
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub enum Exit {
    TooSlow,
    SessionExpired,
    #[default]
    #[serde(other)]
    Left,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Member {
    pub id: String,
    pub client_id: String,
    /// It has a `group.instance.id`.
    pub is_static: bool,
    /// It has not done its part in a rebalance.
    pub is_awaited: bool,
    /// `None` for a pattern that the broker matches, and while a classic group rebalances.
    pub topics: Option<Vec<String>>,
    pub assigned: Vec<PartitionName>,
    /// `None` if this coordinator has noted no request of it.
    pub contact: Option<Contact>,
}

/// See [`MemberStatus`](ottla_broker::members::MemberStatus).
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Contact {
    pub first_request: i64,
    pub last_request: i64,
    pub first_assigned: Option<i64>,
    pub assigned: i64,
    pub rebalance_timeout_ms: Option<i64>,
    pub session_timeout_ms: Option<i64>,
    pub closed: Option<i64>,
    pub is_stopped: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Commit {
    pub partition: PartitionName,
    /// In a share group, the start offset.
    pub offset: i64,
    /// Later offsets that a share group is done with.
    pub completed: i64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Transaction {
    pub id: String,
    pub age_ms: i64,
    pub partitions: Vec<PartitionName>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum MessageKind {
    Hint,
    Refusal,
    Warning,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct Message {
    pub kind: MessageKind,
    pub text: String,
    pub count: u64,
    /// What it names, each with the code of its resource type.
    pub resources: Vec<(i8, String)>,
}

/// The records of a partition between an offset and `next`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Count {
    pub partition: PartitionName,
    /// The offset of the query.
    pub from: i64,
    pub next: i64,
    /// Those that a consumer with `read_committed` gets.
    pub records: i64,
    /// The offset of the first of them.
    pub first_record: Option<i64>,
    pub aborted: i64,
    pub log_start: i64,
    pub last_stable: i64,
    pub log_end: i64,
    pub has_open_transaction: bool,
}

impl Count {
    /// False while there are stable records that were not read.
    pub fn is_complete(&self) -> bool {
        self.next >= self.last_stable
    }

    /// What a group has yet to commit. Each offset that was not read counts as a record.
    pub fn lag(&self, commit: Option<&Commit>) -> i64 {
        let records = self.records + self.log_end.saturating_sub(self.next).max(0);
        let done = commit.map_or(0, |it| it.offset.saturating_add(it.completed));
        records.min(self.log_end.saturating_sub(done).max(0))
    }
}

impl Group {
    pub fn commit(&self, partition: &PartitionName) -> Option<&Commit> {
        let index = self.commits.binary_search_by(|it| it.partition.cmp(partition));
        self.commits.get(index.ok()?)
    }

    pub fn owner(&self, partition: &PartitionName) -> Option<&Member> {
        self.members.iter().find(|it| it.assigned.contains(partition))
    }

    /// Where its lag begins.
    pub fn offset(&self, partition: &PartitionName) -> i64 {
        self.commit(partition).map_or(0, |it| it.offset)
    }

    /// The topics of its members. Without any, those in which it has committed.
    pub fn topics(&self) -> SortedSet<&str> {
        let mut topics = SortedSet::new();
        for member in &self.members {
            topics.extend(member.topics.iter().flatten().map(String::as_str));
            topics.extend(member.assigned.iter().map(|it| it.0.as_str()));
        }
        if topics.is_empty() {
            topics.extend(self.commits.iter().map(|it| it.partition.0.as_str()));
        }
        topics
    }
}

impl Member {
    /// When its connection to the coordinator has closed.
    pub fn closed(&self) -> Option<i64> {
        self.contact?.closed
    }
}
