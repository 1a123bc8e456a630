//! Tracks the requests and the connection of each group member, for as long as the member exists.
//!
//! ```text
//! handlers ─▶ Members ─▶ verdict.rs ─▶ removal.rs: `--dev` ends a session early
//!               │                   └▶ the coordinator: `--breakpoints` extends a session
//!               └─▶ the reset, hints, reports and waits
//! ```
//!
//! A wrong decision here loses no data. At worst a client has to join its group again, or waits longer
//! for its partitions. If none of the features above is enabled, the broker tracks nothing.

mod connection;
mod removal;
mod status;
#[cfg(test)]
mod tests;
mod verdict;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_config::{Config, keys};
use ottla_coordinator::group::command::ListAllMembers;
use ottla_groups::{Quoted, SilentMember};
use ottla_network::ConnectionInfo;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::{Clock, sleep};
use ottla_types::{SortedMap, SortedSet, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::info;

use self::connection::{ConnectionGuard, ConnectionState, FetchConnections};
pub use self::removal::{prepare_change, prepare_describe, prepare_join, remove_dead_members};
pub use self::status::{MemberRequest, MemberStatus, Membership};
pub use self::verdict::OVERLAP_MS;
use crate::BrokerParts;
use crate::faults::recent::cut;

/// A sweep begins when the table has twice the entries that the last sweep found in use, plus this
/// many.
const SPARE_ENTRIES: usize = 512;
/// A sweep waits this long before it lists the members, because a request is recorded here before
/// its coordinator knows the member.
const SWEEP_DELAY: Duration = Duration::from_millis(100);
/// The maximum number of groups that are watched for dead members. Beyond it, the group with the
/// oldest join is no longer watched, and its sessions end as in Kafka.
const MAX_WATCHED_GROUPS: usize = 1024;

/// The table of all group members that have sent requests to this broker.
#[derive(Debug)]
pub struct Members {
    /// False if no enabled feature reads the table.
    is_tracking: bool,
    /// The value of `ottla.group.disconnect.timeout.ms`, or `None` if dead members are not removed.
    disconnect_timeout_ms: Option<i64>,
    /// True if `ottla.breakpoints.enable` is set.
    pub allows_breakpoints: bool,
    clock: Arc<dyn Clock>,
    hasher: RandomState,
    table: Mutex<Table>,
    /// Wakes [`remove_dead_members`].
    has_watched_groups: Notify,
    /// Wakes [`forget_former_members`].
    needs_sweep: Notify,
}

/// Identifies a member by keyed hashes of its ids, so that an entry is small whatever a client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberKey {
    group: u64,
    member: u64,
}

#[derive(Debug, Default)]
struct Table {
    members: SortedMap<MemberKey, Entry>,
    /// The connections that have fetched, by the hash of their client id.
    fetches: SortedMap<u64, Weak<Mutex<FetchConnections>>>,
    /// The time of the latest join in each watched group. A group is watched until all its members
    /// are known to be alive.
    watched_groups: SortedMap<Arc<str>, Timestamp>,
    /// The number of entries in `members` and `fetches` that the last sweep found in use.
    in_use: usize,
}

#[derive(Debug)]
struct Entry {
    membership: Membership,
    /// The connection of the member's latest request.
    connection: Arc<ConnectionState>,
}

impl Entry {
    fn status(&self) -> MemberStatus {
        self.connection.status_of(self.membership)
    }
}

impl Table {
    /// Returns the entries of the other members in the same group.
    fn others(&self, key: MemberKey) -> impl Iterator<Item = &Entry> {
        let first = MemberKey { member: 0, ..key };
        let last = MemberKey { member: u64::MAX, ..key };
        let group = self.members.range(first..=last);
        group.filter(move |(other, _)| **other != key).map(|(_, entry)| entry)
    }

    fn needs_sweep(&self) -> bool {
        self.members.len() + self.fetches.len() > 2 * self.in_use + SPARE_ENTRIES
    }
}

/// The request handlers call these methods to fill the table.
impl Members {
    /// Creates an empty table for a broker with this configuration.
    pub fn new(config: &Config, clock: Arc<dyn Clock>) -> Arc<Self> {
        let timeout = config.get(keys::OTTLA_GROUP_DISCONNECT_TIMEOUT_MS);
        let disconnect_timeout_ms = if timeout >= 0 { Some(timeout.into()) } else { None };
        let allows_breakpoints = config.get(keys::OTTLA_BREAKPOINTS_ENABLE);
        Arc::new(Self {
            is_tracking: disconnect_timeout_ms.is_some()
                || allows_breakpoints
                || config.get(keys::OTTLA_FAULTS_ENABLE)
                || config.get(keys::OTTLA_HINTS_ENABLE),
            disconnect_timeout_ms,
            allows_breakpoints,
            clock,
            hasher: RandomState::new(),
            table: Mutex::default(),
            has_watched_groups: Notify::new(),
            needs_sweep: Notify::new(),
        })
    }

    /// Records a request of a member, and returns true if it is the member's first.
    pub fn note(
        &self,
        connection: &ConnectionInfo,
        client_id: &str,
        group: &str,
        member: &str,
        request: MemberRequest,
    ) -> bool {
        if !self.is_tracking || member.is_empty() {
            return false;
        }
        let key = self.key(group, member);
        if matches!(request, MemberRequest::Leave) {
            // A tool can send this request, so the connection may not be the member's.
            if let Some(entry) = self.table.lock().members.get_mut(&key) {
                entry.membership.has_left = true;
            }
            return false;
        }
        let state = &self.guard_of(connection, client_id).state;
        state.set_cut_off(false);
        let now = self.clock.wall();
        let mut table = self.table.lock();
        let is_new = !table.members.contains_key(&key);
        let entry = table.members.entry(key).or_insert_with(|| Entry {
            membership: Membership::new(now, request),
            connection: Arc::clone(state),
        });
        // A different connection does not mean that the previous one was lost: franz-go has one
        // for joins and one for heartbeats.
        if entry.connection.closed().is_some() {
            entry.membership.connected_since = now;
        }
        entry.connection = Arc::clone(state);
        entry.membership.update(now, request);
        self.request_sweep(&table);
        is_new
    }

    /// Records that a consumer's fetch has ended. Call it only if [`Self::needs_fetches`] is true.
    pub fn note_fetch(&self, connection: &ConnectionInfo, client_id: &str) {
        debug_assert!(self.needs_fetches(), "other brokers must not pay for this on a hot path");
        // Sarama sends nothing for 2 s after it has lost a connection. So the end of its fetches
        // does not show that its process has ended.
        let is_sarama = client_id == "sarama"
            || connection.software.get().is_some_and(|software| software.name == "sarama");
        self.guard_of(connection, client_id).note_fetch(!is_sarama);
    }

    /// Records that the broker is about to close this connection, as fault injection does. The close
    /// then does not count as the end of the client's process.
    pub fn note_cut_off(&self, connection: &ConnectionInfo) {
        if let Some(guard) = ConnectionGuard::of(connection) {
            guard.state.set_cut_off(true);
        }
    }

    /// Records an error that is sent to a member. After some errors a running client closes its
    /// connection, and `--dev` must not take it for dead.
    pub fn note_error(&self, connection: &ConnectionInfo, error: ErrorCode) {
        if self.removes_dead()
            && matches!(error, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
        {
            self.note_cut_off(connection);
        }
    }

    /// Starts to watch a group for dead members, because a new member is joining it.
    fn watch_group(&self, group: &Arc<str>) {
        let watched = &mut self.table.lock().watched_groups;
        watched.insert(Arc::clone(group), self.clock.wall());
        if watched.len() > MAX_WATCHED_GROUPS {
            let oldest = watched.values().min().copied();
            watched.retain(|_, joined| Some(*joined) != oldest);
        }
        self.has_watched_groups.notify_one();
    }

    /// Returns the guard of a connection, and attaches one first if the connection has none.
    fn guard_of<'a>(&self, connection: &'a ConnectionInfo, client_id: &str) -> &'a ConnectionGuard {
        connection.members.get_or_init(|| {
            let mut table = self.table.lock();
            let client_id_hash = self.hasher.hash_one(cut(client_id));
            let known = table.fetches.entry(client_id_hash).or_default();
            let fetches = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&fetches);
            self.request_sweep(&table);
            Arc::new(ConnectionGuard::new(client_id_hash, fetches, Arc::clone(&self.clock)))
        });
        ConnectionGuard::of(connection).expect("only this function sets the field")
    }

    fn key(&self, group: &str, member: &str) -> MemberKey {
        MemberKey { group: self.hasher.hash_one(group), member: self.hasher.hash_one(member) }
    }

    fn request_sweep(&self, table: &Table) {
        if table.needs_sweep() {
            self.needs_sweep.notify_one();
        }
    }

    /// Removes all entries except those of `existing` members and those with a request after `since`.
    fn sweep(&self, existing: &SortedSet<MemberKey>, since: Timestamp) {
        let table = &mut *self.table.lock();
        table
            .members
            .retain(|key, entry| existing.contains(key) || entry.membership.last_request >= since);
        table.fetches.retain(|_, fetches| fetches.strong_count() > 0);
        table.in_use = existing.len() + table.fetches.len();
        self.request_sweep(table);
    }
}

/// The rest of the broker calls these methods to read the table.
impl Members {
    /// Returns true if the Fetch handler must call [`Self::note_fetch`].
    #[inline]
    pub fn needs_fetches(&self) -> bool {
        self.removes_dead() || self.allows_breakpoints
    }

    /// Returns true if the broker removes dead members before their sessions end, as with `--dev`.
    #[inline]
    pub fn removes_dead(&self) -> bool {
        self.disconnect_timeout_ms.is_some()
    }

    /// Returns true while the broker looks for dead members in this group, in order to remove them.
    pub fn is_watching(&self, group: &str) -> bool {
        self.table.lock().watched_groups.contains_key(group)
    }

    /// Returns the status of a member, or `None` if it has sent no request to this process.
    pub fn status(&self, group: &str, member: &str) -> Option<MemberStatus> {
        self.table.lock().members.get(&self.key(group, member)).map(Entry::status)
    }

    /// Returns true if a member stays in its group although its session has ended. The coordinator
    /// then asks again every second.
    pub fn keeps(&self, group: &str, silent: SilentMember<'_>) -> bool {
        let key = self.key(group, silent.id);
        let mut table = self.table.lock();
        let is_stopped = table.members.get(&key).is_some_and(|entry| {
            let others = &mut table.others(key).map(Entry::status);
            verdict::may_stay(&entry.status(), silent, others, self.clock.wall())
        });
        let Some(entry) = table.members.get_mut(&key) else { return false };
        // This is also recorded without `--breakpoints`, for the hint that suggests the option.
        let was_stopped = std::mem::replace(&mut entry.membership.is_stopped, is_stopped);
        drop(table);
        if self.allows_breakpoints && is_stopped && !was_stopped {
            info!(
                "Group {} keeps member {}, which is connected but sends no heartbeats (--breakpoints)",
                Quoted(group),
                Quoted(silent.id)
            );
        }
        self.allows_breakpoints && is_stopped
    }
}

/// Removes the entries of former members whenever the table has grown. The task runs as long as the
/// node.
///
/// A member can disappear in many ways, for example when its coordinator moves to another broker. So
/// the task asks the coordinators which members still exist.
pub async fn forget_former_members(parts: Arc<BrokerParts>) {
    let members = &parts.members;
    loop {
        members.needs_sweep.notified().await;
        if !members.table.lock().needs_sweep() {
            continue;
        }
        let began = parts.clock.wall();
        sleep(SWEEP_DELAY).await;
        let mut existing = SortedSet::new();
        for shard in parts.groups.once_loaded().await {
            // A shard that returns an error has stopped, so it has no members on this broker.
            let listed = shard.submit(ListAllMembers).await.unwrap_or_default();
            existing.extend(listed.iter().map(|entry| members.key(&entry.group, &entry.member)));
        }
        members.sweep(&existing, began);
    }
}
