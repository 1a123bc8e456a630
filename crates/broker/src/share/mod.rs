//! Delivery to share groups from the partitions that this broker leads (KIP-932).
//!
//! The rules are in [`ottla_groups::share::partition`]. Requests apply them on their own tasks, under
//! the lock of a [`LedPartition`]. Each of those has a task for what must wait: loading, writes to the
//! share coordinator, the expiry of locks, and dead letters.
//!
//! ```text
//!   a ShareFetch (handlers/share/)                              the task of each (task.rs)
//!   1 opens or advances its session ──▶ ShareManager
//!   2 acknowledges, and waits ────────▶ LedPartition ──wakes──▶ stores the change ─┐
//!   3 finds its share partitions ─────▶ ShareManager ──starts─▶ loads the state ───┤
//!   4 acquires records (fetch.rs), ───▶ LedPartition                               ▼
//!     or waits in their queues               │                      Persister (persister/)
//!                                            ▼                                     │
//!   5 responds with ranges of files ◀── the partition's log                        ▼
//!                                                           the share coordinator, on any broker
//! ```
//!
//! A share partition is loaded by its first fetch. It leaves memory with the leadership, when the
//! coordinator fences it, or after the last session of its group, since only an empty group can be
//! reset or deleted. A session can outlast its member, though, and nobody tells a leader of a reset. So
//! the state is verified at the share coordinator for each new reader and after each pause.
//!
//! Locks are taken in the order: registry, share partition, partition.

mod dead_letter_batch;
mod dead_letters;
mod fetch;
mod partition;
pub mod persister;
mod task;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_config::{Config, keys};
use ottla_coordinator::group::delivery_settings;
use ottla_groups::DeliverySettings;
use ottla_groups::share::partition::RecordCounts;
use ottla_groups::share::sessions::{ConnectionId, PartitionId, Session, SessionKey, Sessions};
use ottla_groups::share::state::SharePartitionKey;
use ottla_metadata::cluster::features::SHARE_VERSION;
use ottla_network::{CloseHook, ConnectionInfo};
use ottla_protocol::ErrorCode;
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, SortedMap};
use parking_lot::Mutex;

pub use self::fetch::{Delivery, FetchParams, fetch};
pub use self::partition::{Commit, LedPartition};
use super::BrokerParts;
use super::error_code::missing_error;

/// Maximum number of share partitions in memory.
const MAX_PARTITIONS: usize = 100_000;

/// The level of `share.version` with dead letters (KIP-1191).
const DEAD_LETTERS_FROM: i16 = 2;

/// The values of the metrics of share groups.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareFigures {
    /// Number of share sessions.
    pub sessions: usize,
    /// Number of share partitions in memory.
    pub partitions: usize,
    /// What has happened to records since the start.
    pub records: RecordCounts,
    /// Records written to dead-letter topics.
    pub dead_letters: u64,
    /// Records archived without their dead letter.
    pub failed_dead_letters: u64,
}

/// The share sessions and share partitions of a broker.
#[derive(Debug, Default)]
pub struct ShareManager {
    registry: Mutex<Registry>,
    /// Only its counters are kept up to date.
    figures: Arc<Mutex<ShareFigures>>,
    next_connection: AtomicU64,
}

#[derive(Debug, Default)]
struct Registry {
    sessions: Sessions,
    /// Those with sessions or partitions.
    groups: HashMap<Arc<str>, Group>,
    /// Number of partitions in all groups.
    partitions: usize,
}

#[derive(Debug, Default)]
struct Group {
    partitions: SortedMap<PartitionId, Arc<LedPartition>>,
    /// With the metadata offset and the configuration that they were made from.
    settings: Option<(Offset, Arc<Config>, Arc<DeliverySettings>)>,
}

impl ShareManager {
    /// The current values of the metrics.
    pub fn figures(&self) -> ShareFigures {
        let registry = self.registry.lock();
        let (sessions, partitions) = (registry.sessions.count(), registry.partitions);
        ShareFigures { sessions, partitions, ..*self.figures.lock() }
    }

    /// Opens a session, which ends with the connection at the latest. Returns its partitions.
    pub fn open_session(
        self: &Arc<Self>,
        config: &Config,
        connection: &ConnectionInfo,
        key: &SessionKey,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionId>, ErrorCode> {
        let hook = connection.on_close.get_or_init(|| {
            let (id, manager) =
                (self.next_connection.fetch_add(1, Ordering::Relaxed), Arc::downgrade(self));
            CloseHook::new(id, move || manager.upgrade().iter().for_each(|it| it.disconnected(id)))
        });
        let max = usize::try_from(config.get(keys::GROUP_SHARE_MAX_SHARE_SESSIONS)).unwrap_or(0);
        let mut registry = self.registry.lock();
        let partitions = registry.sessions.open(key, hook.id, partitions, max)?.partitions(0);
        registry.groups.entry(Arc::clone(&key.group_id)).or_default();
        Ok(partitions)
    }

    /// See [`Sessions::advance`]. Returns what `read` takes from the session.
    pub fn advance_session<T>(
        &self,
        key: &SessionKey,
        epoch: i32,
        (added, forgotten): (&[PartitionId], &[PartitionId]),
        read: impl FnOnce(&Session) -> T,
    ) -> Result<T, ErrorCode> {
        self.registry.lock().sessions.advance(key, epoch, added, forgotten).map(read)
    }

    /// What `read` takes from the session of a member, if it has one.
    pub fn read_session<T>(&self, key: &SessionKey, read: impl FnOnce(&Session) -> T) -> Option<T> {
        self.registry.lock().sessions.get_mut(key).map(|session| read(session))
    }

    /// Adds partitions to a session between two requests, if it still exists and they fit.
    pub fn add_to_session(&self, key: &SessionKey, partitions: &[PartitionId]) {
        let _ = self.registry.lock().sessions.change(key, partitions, &[]);
    }

    /// True if the member has a session.
    pub fn has_session(&self, key: &SessionKey) -> bool {
        self.registry.lock().sessions.get_mut(key).is_some()
    }

    /// Lets the session select the partitions of a response.
    ///
    /// # Errors
    /// It has ended during the fetch, whose records are released again.
    pub fn finish_fetch(
        &self,
        key: &SessionKey,
        select: impl FnOnce(&mut Session),
    ) -> Result<(), ErrorCode> {
        let mut registry = self.registry.lock();
        if let Some(session) = registry.sessions.get_mut(key) {
            select(session);
            return Ok(());
        }
        registry.release(key);
        Err(ErrorCode::ShareSessionNotFound)
    }

    /// Ends a session, and releases the records of its member.
    pub fn close_session(&self, key: &SessionKey) {
        let mut registry = self.registry.lock();
        if registry.sessions.close(key).is_some() {
            registry.release(key);
        }
    }

    /// The current settings of a group.
    pub fn settings(&self, parts: &BrokerParts, group_id: &str) -> Arc<DeliverySettings> {
        let (config, image) = (parts.config.current(), Arc::clone(&parts.image.borrow()));
        let mut registry = self.registry.lock();
        let cache = registry.groups.get_mut(group_id).map(|group| &mut group.settings);
        if let Some(Some((offset, of, settings))) = &cache
            && *offset == image.offset
            && Arc::ptr_eq(of, &config)
        {
            return Arc::clone(settings);
        }
        let mut settings = delivery_settings(&config, &image, group_id);
        settings
            .dead_letter_topic
            .take_if(|_| image.feature_level(SHARE_VERSION) < DEAD_LETTERS_FROM);
        let settings = Arc::new(settings);
        if let Some(cache) = cache {
            *cache = Some((image.offset, config, Arc::clone(&settings)));
        }
        settings
    }

    /// A share partition that is in memory.
    pub fn loaded(&self, group_id: &str, id: PartitionId) -> Option<Arc<LedPartition>> {
        self.registry.lock().groups.get(group_id)?.partitions.get(&id).cloned()
    }

    /// A share partition of a group with a session. Begins to load it if necessary. The partition
    /// must exist in the cluster.
    pub fn load(
        &self,
        parts: &Arc<BrokerParts>,
        group_id: &Arc<str>,
        id: PartitionId,
        settings: &Arc<DeliverySettings>,
    ) -> Result<Arc<LedPartition>, ErrorCode> {
        let registry = &mut *self.registry.lock();
        let group = registry.groups.get_mut(group_id).ok_or(ErrorCode::UnknownServerError)?;
        if let Some(partition) = group.partitions.get(&id).filter(|it| !it.queue.is_closed()) {
            return Ok(Arc::clone(partition));
        }
        let (topic_id, partition) = id;
        let log = parts.partitions.get_by_id(topic_id, partition);
        let log = log.map_err(|missing| missing_error(missing, true))?;
        if registry.partitions >= MAX_PARTITIONS || !registry.sessions.has_group(group_id) {
            return Err(ErrorCode::UnknownServerError);
        }
        let key = SharePartitionKey { group_id: Arc::clone(group_id), topic_id, partition };
        let led = LedPartition::new(key, log, Arc::clone(settings), Arc::clone(&self.figures))?;
        if group.partitions.insert(id, Arc::clone(&led)).is_none() {
            registry.partitions += 1;
        }
        tokio::spawn(task::run(Arc::clone(parts), Arc::clone(&led)));
        Ok(led)
    }

    fn disconnected(&self, connection: ConnectionId) {
        let mut registry = self.registry.lock();
        for key in registry.sessions.of_connection(connection) {
            registry.sessions.close(&key);
            registry.release(&key);
        }
    }

    /// Removes a share partition if its group does not need it, and nothing is left to store.
    fn retire(&self, partition: &Arc<LedPartition>) -> bool {
        let (mut registry, group_id) = (self.registry.lock(), &partition.key.group_id);
        let is_retired = partition.retire(registry.sessions.has_group(group_id));
        if is_retired {
            registry.remove(partition);
        }
        is_retired
    }
}

impl Registry {
    /// For a member without a session.
    fn release(&mut self, key: &SessionKey) {
        let group = self.groups.get(&key.group_id);
        for partition in group.iter().flat_map(|group| group.partitions.values()) {
            partition.change(|state| state.release_member(&key.member_id));
        }
        self.tidy(&key.group_id);
    }

    /// Lets a group without sessions leave memory.
    fn tidy(&mut self, group_id: &Arc<str>) {
        let Some(group) = self.groups.get(group_id).filter(|_| !self.sessions.has_group(group_id))
        else {
            return;
        };
        group.partitions.values().for_each(|partition| partition.abandon());
        if group.partitions.is_empty() {
            self.groups.remove(group_id);
        }
    }

    /// Has no effect if a successor has taken its place.
    fn remove(&mut self, partition: &Arc<LedPartition>) {
        let SharePartitionKey { group_id, topic_id, partition: index } = &partition.key;
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let id = (*topic_id, *index);
        if group.partitions.get(&id).is_some_and(|known| Arc::ptr_eq(known, partition)) {
            group.partitions.remove(&id);
            self.partitions -= 1;
        }
        if group.partitions.is_empty() {
            self.tidy(group_id);
        }
    }
}
