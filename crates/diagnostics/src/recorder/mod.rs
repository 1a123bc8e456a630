//! What the clients of this node do, for reports and hints. It is kept only while hints are on.
//!
//! Each connection has its own record, so that requests of different clients share no lock.

mod writes;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use indexmap::IndexMap;
use parking_lot::Mutex;

pub use self::writes::Writes;
use super::faults::recent::cut;
use crate::sys::clock::Clock;
use crate::sys::hash::HashMap;
use crate::types::{Offset, Timestamp, TopicPartition};

/// Maximum number of closed connections that are remembered.
const MAX_CLOSED: usize = 500;
/// Maximum number of members that are remembered; the one that was silent longest goes.
const MAX_MEMBERS: usize = 4096;
/// Maximum number of topics whose writes are counted for one connection.
const MAX_WRITTEN_TOPICS: usize = 200;
/// Maximum number of partitions whose reads are noted for one connection.
pub const MAX_READ_PARTITIONS: usize = 1000;

/// The connections and group members of a node.
#[derive(Debug)]
pub struct Activity {
    pub started: Timestamp,
    connections: Mutex<Connections>,
    /// By group and member id.
    members: Mutex<IndexMap<(String, String), Membership>>,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct Connections {
    last_id: u64,
    open: IndexMap<u64, Arc<Connection>>,
    /// The oldest first.
    closed: VecDeque<Arc<Connection>>,
    /// The last request of a connection that has read or written, and is forgotten.
    forgotten: Option<Timestamp>,
}

#[derive(Debug)]
pub struct Connection {
    /// That of its first request.
    pub client_id: String,
    pub closed: Arc<OnceLock<Timestamp>>,
    pub traffic: Mutex<Traffic>,
}

#[derive(Debug)]
pub struct Traffic {
    pub last_request: Timestamp,
    pub writes: HashMap<Arc<str>, Writes>,
    pub reads: HashMap<TopicPartition, Reads>,
    /// The group whose committed offset it has asked for, and when it was first told.
    pub offset_fetches: HashMap<TopicPartition, (Arc<str>, Timestamp)>,
    /// True if a topic or a partition did not fit.
    pub is_incomplete: bool,
}

/// What a connection has asked of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// When it last looked up an offset, or else fetched for the first time.
    pub positioned: Timestamp,
    /// False if it began with a fetch, as after a lost connection.
    pub began_with_lookup: bool,
    /// When it was last read. A fetch session reads only partitions with new records.
    pub last_fetch: Timestamp,
    /// The lowest offset that it has fetched, and the offset after its last fetch.
    pub fetched: Option<(Offset, Offset)>,
}

/// What the coordinator has heard from a member. A consumer that only commits has an empty member id.
#[derive(Clone, Debug)]
pub struct Membership {
    pub client_id: String,
    pub first_request: Timestamp,
    pub last_request: Timestamp,
    /// When it was last sent its partitions.
    pub assigned: Timestamp,
    /// Only a classic member names its own.
    pub session_timeout: Option<Duration>,
    /// Of the connection of its last request.
    pub closed: Arc<OnceLock<Timestamp>>,
}

/// What a request of a member was about.
#[derive(Clone, Copy, Debug)]
pub enum MemberRequest {
    Join { session_timeout: Duration },
    Assignment,
    Other,
}

impl MemberRequest {
    pub fn heartbeat(has_assignment: bool) -> Self {
        if has_assignment { Self::Assignment } else { Self::Other }
    }
}

/// Notes the requests of a connection, and its end when it is dropped.
#[derive(Debug)]
pub struct Recorder {
    id: u64,
    connection: Arc<Connection>,
    activity: Arc<Activity>,
}

impl Activity {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            started: clock.wall(),
            connections: Mutex::default(),
            members: Mutex::default(),
            clock,
        })
    }

    pub fn open(self: &Arc<Self>, client_id: &str) -> Recorder {
        let traffic = Traffic {
            last_request: self.clock.wall(),
            writes: HashMap::default(),
            reads: HashMap::default(),
            offset_fetches: HashMap::default(),
            is_incomplete: false,
        };
        let connection = Arc::new(Connection {
            client_id: cut(client_id).to_owned(),
            closed: Arc::default(),
            traffic: Mutex::new(traffic),
        });
        let mut connections = self.connections.lock();
        connections.last_id += 1;
        let id = connections.last_id;
        connections.open.insert(id, Arc::clone(&connection));
        Recorder { id, connection, activity: Arc::clone(self) }
    }

    /// The open connections, and the closed ones that have sent a request at that time or later.
    pub fn connections(&self, since: Timestamp) -> Vec<Arc<Connection>> {
        let connections = self.connections.lock();
        let closed = connections.closed.iter().filter(|it| it.traffic.lock().last_request >= since);
        connections.open.values().chain(closed).cloned().collect()
    }

    /// True if reads or writes since that time are forgotten.
    pub fn has_forgotten(&self, since: Timestamp) -> bool {
        self.connections.lock().forgotten >= Some(since)
    }

    pub fn member(&self, group: &str, member: &str) -> Option<Membership> {
        self.members.lock().get(&member_key(group, member)).cloned()
    }

    /// The group and the client id of each member that has sent a request at that time or later.
    pub fn members_since(&self, since: Timestamp) -> Vec<(String, String)> {
        let members = self.members.lock();
        let recent = members.iter().filter(|(_, member)| member.last_request >= since);
        recent.map(|((group, _), member)| (group.clone(), member.client_id.clone())).collect()
    }
}

/// A member id begins with the client id, so it is its end that differs from others.
fn member_key(group: &str, member: &str) -> (String, String) {
    const ID_BYTES: usize = 64;
    let end = &member[member.floor_char_boundary(member.len().saturating_sub(ID_BYTES))..];
    (cut(group).to_owned(), end.to_owned())
}

impl Recorder {
    pub fn request(&self) {
        self.connection.traffic.lock().last_request = self.activity.clock.wall();
    }

    pub fn write(&self, topic: &Arc<str>, records: u64) {
        let traffic = &mut *self.connection.traffic.lock();
        if let Some(writes) = traffic.writes.get_mut(topic) {
            writes.add(traffic.last_request, records);
        } else if traffic.writes.len() < MAX_WRITTEN_TOPICS {
            traffic.writes.entry(Arc::clone(topic)).or_default().add(traffic.last_request, records);
        } else {
            traffic.is_incomplete = true;
        }
    }

    /// Notes a fetch of the offsets `fetched`, or without them the lookup of an offset. True for the
    /// first fetch of the partition.
    pub fn read(&self, partition: &TopicPartition, fetched: Option<(Offset, Offset)>) -> bool {
        let traffic = &mut *self.connection.traffic.lock();
        let positioned = traffic.last_request;
        let Some(reads) = traffic.reads.get_mut(partition) else {
            if traffic.reads.len() == MAX_READ_PARTITIONS {
                traffic.is_incomplete = true;
                return false;
            }
            traffic.reads.insert(
                partition.clone(),
                Reads {
                    positioned,
                    began_with_lookup: fetched.is_none(),
                    last_fetch: positioned,
                    fetched,
                },
            );
            return fetched.is_some();
        };
        let Some((from, to)) = fetched else {
            reads.positioned = positioned;
            return false;
        };
        // A fetch that waits can have arrived long before.
        reads.last_fetch = self.activity.clock.wall();
        let lowest = reads.fetched.map_or(from, |(lowest, _)| lowest.min(from));
        reads.fetched.replace((lowest, to)).is_none()
    }

    pub fn offset_fetch(&self, group: &Arc<str>, partition: TopicPartition) {
        let known = &mut self.connection.traffic.lock().offset_fetches;
        if known.get(&partition).map_or(known.len() < MAX_READ_PARTITIONS, |it| it.0 != *group) {
            known.insert(partition, (Arc::clone(group), self.activity.clock.wall()));
        }
    }

    /// Notes a request of a member. True if it is the first.
    pub fn member(&self, group: &str, member: &str, request: MemberRequest) -> bool {
        let now = self.activity.clock.wall();
        let key = member_key(group, member);
        let mut members = self.activity.members.lock();
        let is_new = !members.contains_key(&key);
        if is_new && members.len() == MAX_MEMBERS {
            let oldest = (0..MAX_MEMBERS).min_by_key(|index| members[*index].last_request);
            members.swap_remove_index(oldest.unwrap_or_default());
        }
        let membership = members.entry(key).or_insert_with(|| Membership {
            client_id: self.connection.client_id.clone(),
            first_request: now,
            last_request: now,
            assigned: Timestamp::NONE,
            session_timeout: None,
            closed: Arc::default(),
        });
        membership.last_request = now;
        membership.closed = Arc::clone(&self.connection.closed);
        match request {
            MemberRequest::Join { session_timeout } => {
                membership.session_timeout = Some(session_timeout);
                // The group can be stable before this member has asked for its new partitions.
                membership.assigned = now;
            }
            MemberRequest::Assignment => membership.assigned = now,
            MemberRequest::Other => {}
        }
        is_new
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        let _ = self.connection.closed.set(self.activity.clock.wall());
        let mut connections = self.activity.connections.lock();
        connections.open.swap_remove(&self.id);
        connections.closed.push_back(Arc::clone(&self.connection));
        if connections.closed.len() > MAX_CLOSED
            && let Some(oldest) = connections.closed.pop_front()
        {
            let traffic = oldest.traffic.lock();
            if !traffic.writes.is_empty() || !traffic.reads.is_empty() {
                connections.forgotten = connections.forgotten.max(Some(traffic.last_request));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::clock::SystemClock;

    #[test]
    fn all_that_clients_can_add_is_limited() {
        let activity = Activity::new(SystemClock::shared());
        let recorder = activity.open("client");
        for number in 0..=MAX_MEMBERS {
            let name = Arc::from(number.to_string());
            recorder.write(&name, 1);
            recorder.read(&TopicPartition::new(&*name, 0), None);
            recorder.offset_fetch(&name, TopicPartition::new(&*name, 0));
            recorder.member("group", &name, MemberRequest::Other);
        }
        let traffic = recorder.connection.traffic.lock();
        assert_eq!(traffic.writes.len(), MAX_WRITTEN_TOPICS);
        assert_eq!(traffic.reads.len(), MAX_READ_PARTITIONS);
        assert_eq!(traffic.offset_fetches.len(), MAX_READ_PARTITIONS);
        assert!(traffic.is_incomplete);
        drop(traffic);
        assert_eq!(activity.members_since(Timestamp(0)).len(), MAX_MEMBERS);

        drop(recorder);
        assert!(!activity.has_forgotten(Timestamp(0)));
        (0..MAX_CLOSED).for_each(|_| drop(activity.open("probe")));
        assert_eq!(activity.connections(Timestamp(0)).len(), MAX_CLOSED);
        assert!(activity.has_forgotten(Timestamp(0)));
    }
}
