//! Replication between brokers: followers fetch from their leaders, and leaders request changes of
//! the in-sync replicas.
//!
//! ```text
//! metadata ─► ReplicaFetchers ─► a Fetcher for each leader ─► Partition::replicate
//!                                  │ fetch_plan: what to fetch
//!                                  └ outcome: what an answer means
//! a follower's Fetch, or the time ─► IsrRequests ─► the controller
//! ```
//! A fetcher has many partitions and sends one request at a time, so the number of partitions costs
//! neither threads nor connections.

pub mod fetch_plan;
mod fetcher;
pub mod isr_requests;
pub mod outcome;
pub mod reminder;
pub mod throttle;

use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};
use std::time::Duration;

use ottla_metadata::cluster::{BrokerRegistration, ChangedPartition, ClusterDelta, ClusterImage};
use ottla_network::client::Transport;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::hash::HashMap;
use ottla_system::sys::tasks::DiskTask;
use ottla_system::sys::thread::Priority;
use ottla_types::sorted::Entry;
use ottla_types::{BrokerId, LeaderEpoch, SortedMap};
use parking_lot::Mutex;

use self::fetch_plan::PartitionId;
pub use self::fetcher::{FetchSettings, fetched};
use self::fetcher::{Fetcher, Orders, Surroundings};
use self::throttle::Throttles;
use super::replicas::NO_BROKER_EPOCH;
use super::table::PartitionTable;

/// One of the fetchers of a leader.
type FetcherId = (BrokerId, u32);

/// When a process ends, others lead its partitions in a fraction of this time.
const FAILOVER: Duration = Duration::from_millis(250);

/// The fetchers of this broker. They start and end as the metadata log says.
#[derive(Debug)]
pub struct ReplicaFetchers {
    surroundings: Arc<Surroundings>,
    /// Name of the listener on which brokers reach each other.
    listener: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    fetchers: SortedMap<FetcherId, Running>,
    followed: HashMap<PartitionId, (FetcherId, LeaderEpoch)>,
    stopped: bool,
}

#[derive(Debug)]
struct Running {
    orders: Arc<Orders>,
    task: DiskTask,
    partitions: usize,
}

impl ReplicaFetchers {
    /// No fetchers. `listener` is `inter.broker.listener.name`.
    pub fn new(
        local: BrokerId,
        listener: String,
        settings: FetchSettings,
        transport: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let surroundings = Surroundings {
            local,
            broker_epoch: AtomicI64::new(NO_BROKER_EPOCH),
            fetch_version: AtomicI16::new(fetch_version(0)),
            settings,
            transport,
            clock,
            throttles: Throttles::default(),
            lost: Mutex::default(),
        };
        Self { surroundings: Arc::new(surroundings), listener, state: Mutex::default() }
    }

    /// The limits of bytes per second.
    pub fn throttles(&self) -> &Throttles {
        &self.surroundings.throttles
    }

    /// The leader to which the connection was lost a moment ago, and for how long it is probable that
    /// others will lead its partitions.
    pub fn lost_leader(&self) -> Option<(BrokerId, Duration)> {
        let (leader, lost) = (*self.surroundings.lost.lock())?;
        let remaining = (lost + FAILOVER).checked_sub(self.surroundings.clock.monotonic())?;
        Some((leader, remaining))
    }

    /// Applies the changes between two images, after `table` has applied them.
    pub fn apply(&self, delta: &ClusterDelta, image: &ClusterImage, table: &PartitionTable) {
        let Surroundings { local, broker_epoch, fetch_version: version, .. } = &*self.surroundings;
        let own = image.broker(*local).map_or(NO_BROKER_EPOCH, |broker| broker.epoch);
        broker_epoch.store(own, Ordering::Relaxed);
        version.store(fetch_version(image.metadata_version()), Ordering::Relaxed);
        let mut state = self.state.lock();
        if state.stopped {
            return;
        }
        for topic in &delta.deleted_topics {
            for partition in (0..).take(topic.partitions.len()) {
                state.leave(PartitionId { topic_id: topic.id, partition });
            }
        }
        for (id, broker) in &delta.brokers {
            if let Some(broker) = broker {
                self.moved(&state, *id, broker);
            }
        }
        for change in &delta.changed_partitions {
            self.follow(&mut state, change, image, table);
        }
        state.end_idle();
    }

    /// The leader's address may have changed.
    fn moved(&self, state: &State, leader: BrokerId, broker: &BrokerRegistration) {
        let Some(endpoint) = broker.endpoint(&self.listener) else { return };
        for (_, running) in state.fetchers.range((leader, 0)..=(leader, u32::MAX)) {
            running.orders.set_endpoint(endpoint.clone());
        }
    }

    fn follow(
        &self,
        state: &mut State,
        change: &ChangedPartition,
        image: &ClusterImage,
        table: &PartitionTable,
    ) {
        let ChangedPartition { topic_id, partition, after, .. } = change;
        let id = PartitionId { topic_id: *topic_id, partition: *partition };
        let local = self.surroundings.local;
        let leader = after.leader.filter(|it| *it != local && after.replicas.contains(&local));
        let replica = table.get_by_id(*topic_id, *partition).ok();
        let Some((leader, replica)) = leader.zip(replica) else {
            state.leave(id);
            return;
        };
        let of_leader = id.hash_below(self.surroundings.settings.fetchers);
        let place = ((leader, of_leader), after.leader_epoch);
        if state.followed.get(&id) == Some(&place) {
            return;
        }
        state.leave(id);
        if let Some(running) = self.fetcher(state, place.0, image) {
            running.partitions += 1;
            running.orders.follow(id, replica, after.leader_epoch, after.isr.contains(&local));
            state.followed.insert(id, place);
        }
    }

    /// The fetcher with that id, which is started if necessary. `None` if it cannot start.
    fn fetcher<'s>(
        &self,
        state: &'s mut State,
        id: FetcherId,
        image: &ClusterImage,
    ) -> Option<&'s mut Running> {
        let place = match state.fetchers.entry(id) {
            Entry::Occupied(running) => return Some(running.into_mut()),
            Entry::Vacant(place) => place,
        };
        let orders = Arc::<Orders>::default();
        let broker = image.broker(id.0);
        if let Some(endpoint) = broker.and_then(|broker| broker.endpoint(&self.listener)) {
            orders.set_endpoint(endpoint.clone());
        }
        let fetcher = Fetcher::new(Arc::clone(&self.surroundings), id.0, Arc::clone(&orders));
        let name = format!("fetcher-{}-{}", id.0, id.1);
        let task = DiskTask::start(&name, Priority::Normal, fetcher.run());
        let task = task.inspect_err(|error| tracing::error!(%error, "cannot start a fetcher"));
        Some(place.insert(Running { orders, task: task.ok()?, partitions: 0 }))
    }

    /// Ends all fetchers, and waits until they no longer write.
    pub fn stop(&self) {
        let fetchers = {
            let mut state = self.state.lock();
            state.stopped = true;
            std::mem::take(&mut state.fetchers)
        };
        fetchers.values().for_each(|running| running.orders.stop());
        for running in fetchers.into_values() {
            let _ = running.task.join();
        }
    }
}

impl State {
    fn leave(&mut self, id: PartitionId) {
        let Some((fetcher, _)) = self.followed.remove(&id) else { return };
        if let Some(running) = self.fetchers.get_mut(&fetcher) {
            running.partitions -= 1;
            running.orders.leave(id);
        }
    }

    fn end_idle(&mut self) {
        // They end by themselves, and write nothing without partitions.
        self.fetchers.retain(|_, running| {
            let is_idle = running.partitions == 0;
            if is_idle {
                running.orders.stop();
            }
            !is_idle
        });
    }
}

impl PartitionId {
    /// Distributes partitions evenly over `count` numbers from 0 on.
    fn hash_below(self, count: u32) -> u32 {
        let (high, low) = self.topic_id.as_u64_pair();
        let mixed =
            (high ^ low ^ u64::from(self.partition.unsigned_abs())) % u64::from(count.max(1));
        u32::try_from(mixed).unwrap_or(0)
    }
}

/// The version in which replicas fetch: all brokers of a cluster with this `metadata.version` know
/// it.
fn fetch_version(metadata_version: i16) -> i16 {
    match metadata_version {
        ..9 => 13,
        9 => 14,
        10..19 => 15,
        19..21 => 16,
        21..27 => 17,
        27.. => 18,
    }
}
