//! The connection of each member of a group, kept as long as the member exists.
//!
//! ```text
//! handlers ─▶ Members ─▶ verdict.rs ─▶ removal.rs: `--dev` ends a session early
//!               │                   └▶ the coordinator: `--breakpoints` lets it last
//!               └─▶ the reset, hints, reports and waits
//! ```
//!
//! A wrong verdict costs a client its membership or another one time, and no data. A broker that has
//! none of these readers notes nothing.

mod contact;
mod link;
mod removal;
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

pub use self::contact::{Contact, MemberRequest, Membership};
use self::link::{Fetchers, Link, OpenLink};
pub use self::removal::{prepare_join, remove_dead_members};
pub use self::verdict::OVERLAP_MS;
use crate::BrokerParts;
use crate::faults::recent::cut;

/// A sweep begins at twice the entries that the last one found in use, and so many more.
const SPARE_ENTRIES: usize = 512;
/// A request is noted before its coordinator knows the member, so a sweep spares the newest entries.
const SWEEP_DELAY: Duration = Duration::from_millis(100);
/// So many groups are watched after a join. In those with older joins, sessions end as in Kafka.
const MAX_JOINS: usize = 1024;

#[derive(Debug)]
pub struct Members {
    is_on: bool,
    /// `ottla.group.disconnect.timeout.ms`, unless it is off.
    disconnect_timeout_ms: Option<i64>,
    /// `ottla.breakpoints.enable`.
    pub allows_breakpoints: bool,
    clock: Arc<dyn Clock>,
    hasher: RandomState,
    table: Mutex<Table>,
    has_joins: Notify,
    needs_sweep: Notify,
}

/// Keyed hashes, so that an entry is small whatever ids a client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    group: u64,
    member: u64,
}

#[derive(Debug, Default)]
struct Table {
    members: SortedMap<Key, Entry>,
    /// By the hash of the client id.
    fetchers: SortedMap<u64, Weak<Mutex<Fetchers>>>,
    /// When a member has last joined each group, until all others are known to be alive.
    joins: SortedMap<Arc<str>, Timestamp>,
    /// The entries of `members` and `fetchers` that the last sweep found in use.
    in_use: usize,
}

#[derive(Debug)]
struct Entry {
    membership: Membership,
    /// The connection of its last request.
    link: Arc<Link>,
}

impl Entry {
    fn contact(&self) -> Contact {
        self.link.contact(self.membership)
    }
}

impl Table {
    fn others(&self, key: Key) -> impl Iterator<Item = &Entry> {
        let group = self.members.range(Key { member: 0, ..key }..=Key { member: u64::MAX, ..key });
        group.filter(move |(other, _)| **other != key).map(|(_, entry)| entry)
    }

    fn needs_sweep(&self) -> bool {
        self.members.len() + self.fetchers.len() > 2 * self.in_use + SPARE_ENTRIES
    }
}

/// What handlers tell.
impl Members {
    pub fn new(config: &Config, clock: Arc<dyn Clock>) -> Arc<Self> {
        let timeout = config.get(keys::OTTLA_GROUP_DISCONNECT_TIMEOUT_MS);
        let allows_breakpoints = config.get(keys::OTTLA_BREAKPOINTS_ENABLE);
        Arc::new(Self {
            is_on: timeout >= 0
                || allows_breakpoints
                || config.get(keys::OTTLA_FAULTS_ENABLE)
                || config.get(keys::OTTLA_HINTS_ENABLE),
            disconnect_timeout_ms: (timeout >= 0).then_some(timeout.into()),
            allows_breakpoints,
            clock,
            hasher: RandomState::new(),
            table: Mutex::default(),
            has_joins: Notify::new(),
            needs_sweep: Notify::new(),
        })
    }

    /// Notes a request of a member. True if it is the first.
    pub fn note(
        &self,
        connection: &ConnectionInfo,
        client_id: &str,
        group: &str,
        member: &str,
        request: MemberRequest,
    ) -> bool {
        if !self.is_on || member.is_empty() {
            return false;
        }
        let key = self.key(group, member);
        if matches!(request, MemberRequest::Leave) {
            // A tool can send this, so the member keeps its own connection.
            if let Some(entry) = self.table.lock().members.get_mut(&key) {
                entry.membership.has_left = true;
            }
            return false;
        }
        let link = &self.open_link(connection, client_id).link;
        link.set_cut_off(false);
        let now = self.clock.wall();
        let mut table = self.table.lock();
        let is_new = !table.members.contains_key(&key);
        let new = || Entry { membership: Membership::new(now, request), link: Arc::clone(link) };
        let entry = table.members.entry(key).or_insert_with(new);
        // Another connection alone is no loss: franz-go has one for joins and one for heartbeats.
        if entry.link.closed().is_some() {
            entry.membership.connected = now;
        }
        entry.link = Arc::clone(link);
        entry.membership.update(now, request);
        self.request_sweep(&table);
        is_new
    }

    /// Notes that a consumer's fetch has ended.
    pub fn note_fetch(&self, connection: &ConnectionInfo, client_id: &str) {
        debug_assert!(self.needs_fetches(), "others must not pay for this on a hot path");
        // After a lost connection, Sarama sends nothing for 2 s. So the end of its fetches says nothing.
        let is_sarama = client_id == "sarama"
            || connection.software.get().is_some_and(|it| it.name == "sarama");
        self.open_link(connection, client_id).note_fetch(!is_sarama);
    }

    /// Call it when a rule closes the connection. That says nothing about the client's process.
    pub fn note_cut_off(&self, connection: &ConnectionInfo) {
        if let Some(open) = OpenLink::of(connection) {
            open.link.set_cut_off(true);
        }
    }

    /// After some errors a living member closes its connection. Only the removal of dead members is
    /// misled by that.
    pub fn note_error(&self, connection: &ConnectionInfo, error: ErrorCode) {
        if self.removes_dead()
            && matches!(error, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
        {
            self.note_cut_off(connection);
        }
    }

    fn note_join(&self, group: &Arc<str>) {
        let joins = &mut self.table.lock().joins;
        joins.insert(Arc::clone(group), self.clock.wall());
        if joins.len() > MAX_JOINS {
            let oldest = joins.values().min().copied();
            joins.retain(|_, time| Some(*time) != oldest);
        }
        self.has_joins.notify_one();
    }

    fn open_link<'a>(&self, connection: &'a ConnectionInfo, client_id: &str) -> &'a OpenLink {
        connection.members.get_or_init(|| {
            let mut table = self.table.lock();
            let known = table.fetchers.entry(self.hasher.hash_one(cut(client_id))).or_default();
            let fetchers = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&fetchers);
            self.request_sweep(&table);
            Arc::new(OpenLink::new(fetchers, Arc::clone(&self.clock)))
        });
        OpenLink::of(connection).expect("only this function sets it")
    }

    fn key(&self, group: &str, member: &str) -> Key {
        Key { group: self.hasher.hash_one(group), member: self.hasher.hash_one(member) }
    }

    fn request_sweep(&self, table: &Table) {
        if table.needs_sweep() {
            self.needs_sweep.notify_one();
        }
    }

    /// Keeps the entries of these members, and those with a request `since` that time.
    fn sweep(&self, existing: &SortedSet<Key>, since: Timestamp) {
        let table = &mut *self.table.lock();
        table
            .members
            .retain(|key, it| existing.contains(key) || it.membership.last_request >= since);
        table.fetchers.retain(|_, it| it.strong_count() > 0);
        table.in_use = existing.len() + table.fetchers.len();
        self.request_sweep(table);
    }
}

/// What others ask.
impl Members {
    #[inline]
    pub fn needs_fetches(&self) -> bool {
        self.removes_dead() || self.allows_breakpoints
    }

    /// True with `--dev`.
    #[inline]
    pub fn removes_dead(&self) -> bool {
        self.disconnect_timeout_ms.is_some()
    }

    /// True while the group's dead members are about to be removed.
    pub fn is_watching(&self, group: &str) -> bool {
        self.table.lock().joins.contains_key(group)
    }

    /// `None` if the member has sent no request to this process.
    pub fn contact(&self, group: &str, member: &str) -> Option<Contact> {
        self.table.lock().members.get(&self.key(group, member)).map(Entry::contact)
    }

    /// True if a member stays although its session has ended. The coordinator asks again each second.
    pub fn keeps(&self, group: &str, silent: SilentMember<'_>) -> bool {
        let key = self.key(group, silent.id);
        let mut table = self.table.lock();
        let is_stopped = table.members.get(&key).is_some_and(|entry| {
            let others = &mut table.others(key).map(Entry::contact);
            verdict::may_stay(&entry.contact(), silent, others, self.clock.wall())
        });
        let Some(entry) = table.members.get_mut(&key) else { return false };
        // Also without the setting, for the hint that names it.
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

/// Runs as long as the node, and sleeps until the table has grown. Members go in many ways, also with
/// their whole shard, so it asks which are left.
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
            // A shard that does not respond has ended.
            let listed = shard.submit(ListAllMembers).await.unwrap_or_default();
            existing.extend(listed.iter().map(|it| members.key(&it.group, &it.member)));
        }
        members.sweep(&existing, began);
    }
}
