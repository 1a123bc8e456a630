//! Connection limits: `max.connections` for the whole broker and for single listeners,
//! `max.connections.per.ip` and its overrides for each address.
//!
//! When the limit of the broker or listener is reached, it stops accepting, so that clients wait in
//! the backlog, and logs this once. Above the limit of an address, a connection is closed at once.
//! Both are as in Kafka (KIP-402, KIP-308). The limits can change at any time: open connections
//! stay, and a higher limit admits waiting ones at once.
//!
//! Clients must not keep the nodes of a cluster from reaching each other. So broker and controller
//! count their connections separately, and the last file descriptors are reserved. A broker with
//! several listeners also admits connections to its inter-broker listener when it is full, and closes
//! the least recently used connection of another listener for each.
//!
//! New connections also wait while `max.connection.creation.rate` is exceeded. Those of an address above
//! its `connection_creation_rate` are closed, except on the controller's listeners.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_protocol::apis::ListenerKind;
use ottla_security::quota::{AddressLimits, AddressQuota};
use ottla_system::sys::clock::{Clock, SystemClock, sleep, within};
use ottla_system::sys::hash::{HashMap, HashSet};
use ottla_types::SortedMap;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;
use tracing::{debug, info, warn};

use super::ListenerInfo;
use super::connection_rates::{ConnectionRates, RateLimits};

/// Maximum number of connections that are kept open for a while before they are refused.
const MAX_THROTTLED: usize = 32;

/// The configured limits.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    /// `max.connections`
    pub total: usize,
    /// `listener.name.{listener}.max.connections`, by the listener's name.
    pub listeners: HashMap<String, usize>,
    /// `max.connections.per.ip`
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`, with resolved host names.
    pub overrides: HashMap<IpAddr, usize>,
    /// The inter-broker listener, if the broker has others. `total` does not limit it.
    pub protected: Option<String>,
    /// File descriptors for the connections of all listeners.
    pub descriptors: usize,
    /// So many of them are only for the controller; the protected listener may use half of those.
    pub reserved: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        let unlimited = i32::MAX as usize;
        Self {
            total: unlimited,
            listeners: HashMap::default(),
            per_ip: unlimited,
            overrides: HashMap::default(),
            protected: None,
            descriptors: unlimited,
            reserved: 0,
        }
    }
}

impl ConnectionLimits {
    fn of_ip(&self, ip: IpAddr) -> usize {
        *self.overrides.get(&ip).unwrap_or(&self.per_ip)
    }

    fn of_listener(&self, listener: &str) -> usize {
        *self.listeners.get(listener).unwrap_or(&usize::MAX)
    }

    fn protects(&self, listener: &ListenerInfo) -> bool {
        self.protected.as_ref() == Some(&listener.name)
    }

    fn descriptors_for_clients(&self) -> usize {
        self.descriptors.saturating_sub(self.reserved)
    }
}

/// Counts the connections of all listeners.
#[derive(Debug)]
pub struct Admissions {
    state: Mutex<ConnectionCounts>,
    /// Notified when a connection ends or a limit changes.
    room: Notify,
    /// A permit for each connection that waits to be closed.
    throttled: Arc<Semaphore>,
    /// Only for real sockets.
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    limits: ConnectionLimits,
    rates: ConnectionRates,
    addresses: AddressQuota,
    broker: RoleCounts,
    controller: RoleCounts,
    listeners: HashMap<String, usize>,
    /// Connections that may be closed for those of other nodes.
    evictable: SortedMap<u64, Arc<Activity>>,
    next_id: u64,
    /// Listeners whose full limit has been logged. It is logged again only after there was much
    /// room.
    said_full: HashSet<String>,
}

/// The connections of the broker, or those of the controller.
#[derive(Debug, Default)]
struct RoleCounts {
    total: usize,
    per_ip: HashMap<IpAddr, usize>,
}

impl ConnectionCounts {
    fn role(&mut self, kind: ListenerKind) -> &mut RoleCounts {
        match kind {
            ListenerKind::Broker => &mut self.broker,
            ListenerKind::Controller => &mut self.controller,
        }
    }

    fn open(&self) -> usize {
        self.broker.total + self.controller.total
    }

    fn record_rate(&mut self, listener: &ListenerInfo, count: f64, now: Duration) {
        self.rates.record(listener, self.limits.protects(listener), count, now);
    }

    fn has_room(&self, listener: &ListenerInfo) -> bool {
        self.usage(listener).iter().all(|(count, limit)| count < limit)
    }

    fn has_plenty(&self, listener: &ListenerInfo) -> bool {
        self.usage(listener).iter().all(|(count, limit)| *count <= limit / 2)
    }

    /// Count and limit for a listener's role, for the listener itself, and for descriptors.
    fn usage(&self, listener: &ListenerInfo) -> [(usize, usize); 3] {
        let limits = &self.limits;
        let (of_role, descriptors) = match listener.kind {
            ListenerKind::Controller => ((self.controller.total, limits.total), limits.descriptors),
            ListenerKind::Broker if limits.protects(listener) => (
                (self.broker.total, usize::MAX),
                limits.descriptors_for_clients() + limits.reserved / 2,
            ),
            ListenerKind::Broker => {
                ((self.broker.total, limits.total), limits.descriptors_for_clients())
            }
        };
        let here = *self.listeners.get(&listener.name).unwrap_or(&0);
        [of_role, (here, limits.of_listener(&listener.name)), (self.open(), descriptors)]
    }

    fn add_evictable(&mut self, clock: &Arc<dyn Clock>) -> Arc<Activity> {
        let (id, clock, task) = (self.next_id, Arc::clone(clock), OnceLock::new());
        let activity = Arc::new(Activity { id, clock, last_used_micros: 0.into(), task });
        activity.touch();
        self.next_id += 1;
        self.evictable.insert(id, Arc::clone(&activity));
        activity
    }

    /// The least recently used connection of a client, if a new one of this kind has exceeded the
    /// limit of the broker or taken a reserved descriptor.
    fn take_excess(&mut self, kind: ListenerKind) -> Option<Arc<Activity>> {
        let limits = &self.limits;
        let is_above_limit = kind == ListenerKind::Broker && self.broker.total > limits.total;
        if !is_above_limit && self.open() <= limits.descriptors_for_clients() {
            return None;
        }
        let last_used = |one: &&Arc<Activity>| one.last_used_micros.load(Ordering::Relaxed);
        let id = self.evictable.values().min_by_key(last_used)?.id;
        self.evictable.remove(&id)
    }
}

impl Admissions {
    /// No connections.
    pub fn new(limits: ConnectionLimits) -> Arc<Self> {
        let state = Mutex::new(ConnectionCounts { limits, ..ConnectionCounts::default() });
        let throttled = Arc::new(Semaphore::new(MAX_THROTTLED));
        Arc::new(Self { state, room: Notify::new(), throttled, clock: SystemClock::shared() })
    }

    /// Changes the limits.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        let mut state = self.state.lock();
        state.limits = limits;
        state.said_full.clear();
        drop(state);
        self.room.notify_waiters();
    }

    /// Changes the rates at which listeners accept connections.
    pub fn set_rate_limits(&self, limits: RateLimits) {
        self.state.lock().rates.set_limits(limits, self.clock.monotonic());
        self.room.notify_waiters();
    }

    /// Changes the rates at which addresses may connect.
    pub fn set_address_limits(&self, limits: AddressLimits) {
        self.state.lock().addresses.set_limits(limits);
    }

    /// Waits until broker and listener can accept another connection.
    pub async fn slot(self: &Arc<Self>, listener: &Arc<ListenerInfo>) -> Slot {
        loop {
            let room = self.room.notified();
            let delay = self.rate_delay(listener);
            if !delay.is_zero() {
                within(delay, room).await;
            } else if let Some(slot) = self.try_slot(listener) {
                return slot;
            } else {
                room.await;
            }
        }
    }

    fn rate_delay(&self, listener: &ListenerInfo) -> Duration {
        let mut state = self.state.lock();
        let is_protected = state.limits.protects(listener);
        state.rates.delay(listener, is_protected, self.clock.monotonic())
    }

    /// Counts a connection for the quota of its address. If that is exceeded, the connection must be
    /// closed when the returned future ends: the delay keeps the client from retrying at once.
    pub fn throttle(&self, ip: IpAddr, slot: &Slot) -> Option<impl Future<Output = ()> + use<>> {
        let (listener, now) = (&slot.listener, self.clock.monotonic());
        if listener.kind == ListenerKind::Controller {
            return None;
        }
        let mut state = self.state.lock();
        let (burst, address_burst) = (state.rates.burst(), state.rates.address_burst());
        let delay = state.addresses.admit(ip, address_burst, now).err()?;
        // One address must not use up the rate of all.
        state.record_rate(listener, -1.0, now);
        drop(state);
        debug!("Refusing a connection from {ip}, which exceeds its connection_creation_rate");
        let permit = Arc::clone(&self.throttled).try_acquire_owned();
        Some(async move {
            if let Ok(_permit) = permit {
                sleep(delay.min(burst)).await;
            }
        })
    }

    fn try_slot(self: &Arc<Self>, info: &Arc<ListenerInfo>) -> Option<Slot> {
        let listener = &info.name;
        let mut state = self.state.lock();
        if !state.has_room(info) {
            if !state.said_full.contains(listener) {
                state.said_full.insert(listener.to_owned());
                let open = state.open();
                warn!(
                    "Connection limit reached; new connections to listener {listener} wait: {open} are open, and \
                     max.connections, the listener's own limit or the process's file descriptors allow no more"
                );
            }
            return None;
        }
        state.record_rate(info, 1.0, self.clock.monotonic());
        state.role(info.kind).total += 1;
        match state.listeners.get_mut(listener) {
            Some(count) => *count += 1,
            None => drop(state.listeners.insert(listener.to_owned(), 1)),
        }
        Some(Slot { admissions: self.clone(), listener: Arc::clone(info) })
    }

    /// Admits a connection from `ip`; `None` if the limit of its address is reached.
    pub fn admit(self: &Arc<Self>, ip: IpAddr, slot: Slot) -> Option<Admission> {
        let mut state = self.state.lock();
        let count = *state.role(slot.listener.kind).per_ip.get(&ip).unwrap_or(&0);
        if count >= state.limits.of_ip(ip) {
            // Released before the slot is dropped, which takes the same lock.
            drop(state);
            return None;
        }
        state.role(slot.listener.kind).per_ip.insert(ip, count + 1);
        let mut activity = None;
        if state.limits.protects(&slot.listener) || slot.listener.kind == ListenerKind::Controller {
            let excess = state.take_excess(slot.listener.kind);
            drop(state);
            if let Some(task) = excess.as_ref().and_then(|excess| excess.task.get()) {
                let name = &slot.listener.name;
                info!("Closing the least recently used connection for one to listener {name}");
                task.abort();
            }
        } else if state.limits.protected.is_some() {
            activity = Some(state.add_evictable(&self.clock));
        }
        Some(Admission { ip, slot, activity })
    }

    /// Number of open connections on all listeners.
    pub fn open(&self) -> usize {
        self.state.lock().open()
    }

    /// Number of open connections by listener.
    pub fn by_listener(&self) -> SortedMap<String, usize> {
        let state = self.state.lock();
        state.listeners.iter().map(|(listener, count)| (listener.clone(), *count)).collect()
    }

    /// Maximum number of connections from `ip`.
    pub fn limit_for(&self, ip: IpAddr) -> usize {
        self.state.lock().limits.of_ip(ip)
    }
}

/// Permission for one connection in the whole broker and in its listener.
#[derive(Debug)]
pub struct Slot {
    admissions: Arc<Admissions>,
    listener: Arc<ListenerInfo>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.admissions.state.lock();
        state.role(self.listener.kind).total -= 1;
        if let Some(count) = state.listeners.get_mut(&self.listener.name) {
            *count -= 1;
        }
        if state.has_plenty(&self.listener) {
            state.said_full.remove(&self.listener.name);
        }
        drop(state);
        self.admissions.room.notify_waiters();
    }
}

/// An admitted connection; ends when dropped.
#[derive(Debug)]
pub struct Admission {
    ip: IpAddr,
    slot: Slot,
    /// `None` if the connection is never closed for another one.
    pub activity: Option<Arc<Activity>>,
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut state = self.slot.admissions.state.lock();
        if let Some(activity) = &self.activity {
            state.evictable.remove(&activity.id);
        }
        let per_ip = &mut state.role(self.slot.listener.kind).per_ip;
        if let Some(count) = per_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                per_ip.remove(&self.ip);
            }
        }
    }
}

/// When a connection was used last, and how it is closed.
#[derive(Debug)]
pub struct Activity {
    id: u64,
    clock: Arc<dyn Clock>,
    last_used_micros: AtomicU64,
    /// The task that serves the connection.
    pub task: OnceLock<AbortHandle>,
}

impl Activity {
    /// Notes that the connection is used now.
    pub fn touch(&self) {
        self.last_used_micros.store(self.clock.monotonic().as_micros() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const TWO: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn on(name: &str) -> Arc<ListenerInfo> {
        let kind =
            if name == "CONTROLLER" { ListenerKind::Controller } else { ListenerKind::Broker };
        Arc::new(ListenerInfo { name: name.to_owned(), kind })
    }

    #[test]
    fn the_last_descriptors_are_for_other_nodes() {
        let protected = Some("BROKERS".to_owned());
        let limits = ConnectionLimits { descriptors: 10, reserved: 4, protected, ..<_>::default() };
        let admissions = Admissions::new(limits);
        let fill = |name| std::iter::from_fn(|| admissions.try_slot(&on(name))).collect();
        let slots: [Vec<_>; 3] = ["CLIENTS", "BROKERS", "CONTROLLER"].map(fill);
        assert_eq!(slots.each_ref().map(Vec::len), [6, 2, 2]);
    }

    #[tokio::test]
    async fn connections_are_limited_for_each_address() {
        let limits = ConnectionLimits {
            per_ip: 1,
            overrides: HashMap::from_iter([(TWO, 0)]),
            ..Default::default()
        };
        let admissions = Admissions::new(limits);
        let first = admissions.admit(ONE, admissions.slot(&on("A")).await);
        assert!(first.is_some());
        assert!(admissions.admit(ONE, admissions.slot(&on("A")).await).is_none());
        assert!(admissions.admit(TWO, admissions.slot(&on("A")).await).is_none());
        drop(first);
        assert!(admissions.state.lock().broker.per_ip.is_empty());
        assert_eq!(admissions.open(), 0);
        assert!(admissions.admit(ONE, admissions.slot(&on("A")).await).is_some());
    }

    #[tokio::test]
    async fn an_address_above_its_rate_is_refused_at_no_cost_to_others() {
        let admissions = Admissions::new(ConnectionLimits::default());
        let (total, burst) = (Some(3), Duration::from_secs(1));
        admissions.set_rate_limits(RateLimits { total, burst, ..Default::default() });
        admissions
            .set_address_limits(AddressLimits { default: None, addresses: [(ONE, 1)].into() });
        let is_refused =
            |ip, name| admissions.throttle(ip, &admissions.try_slot(&on(name)).unwrap()).is_some();
        assert!((0..1000).filter(|_| is_refused(ONE, "A")).count() > 900);
        assert_eq!(admissions.rate_delay(&on("A")), Duration::ZERO);
        assert!(!is_refused(TWO, "A") && !is_refused(ONE, "CONTROLLER"));
    }

    #[tokio::test]
    async fn connections_wait_for_the_rate_until_it_is_raised() {
        let admissions = Admissions::new(ConnectionLimits::default());
        let burst = Duration::from_secs(3600);
        admissions.set_rate_limits(RateLimits { total: Some(0), burst, ..Default::default() });
        let _first = [admissions.slot(&on("A")).await, admissions.slot(&on("A")).await];
        let waiting = tokio::spawn({
            let admissions = admissions.clone();
            async move { admissions.slot(&on("A")).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        admissions.set_rate_limits(RateLimits { total: None, burst, ..Default::default() });
        waiting.await.unwrap();
    }

    #[tokio::test]
    async fn a_listener_has_a_limit_of_its_own() {
        let listeners = HashMap::from_iter([("A".to_owned(), 1)]);
        let admissions =
            Admissions::new(ConnectionLimits { total: 2, listeners, ..Default::default() });
        let first = admissions.try_slot(&on("A")).unwrap();
        assert!(admissions.try_slot(&on("A")).is_none());
        assert!(admissions.state.lock().said_full.contains("A"));
        let _second = admissions.try_slot(&on("B")).unwrap();
        assert!(admissions.try_slot(&on("B")).is_none(), "the broker is full");
        drop(first);
        assert!(!admissions.state.lock().said_full.contains("A"));
        assert!(admissions.try_slot(&on("B")).is_some());
    }

    #[tokio::test]
    async fn a_higher_limit_admits_waiting_connections() {
        let admissions = Admissions::new(ConnectionLimits { total: 1, ..Default::default() });
        let _first = admissions.slot(&on("A")).await;
        let waiting = tokio::spawn({
            let admissions = admissions.clone();
            async move { admissions.slot(&on("A")).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        admissions.set_limits(ConnectionLimits { total: 2, ..Default::default() });
        let _second = waiting.await.unwrap();
        admissions.set_limits(ConnectionLimits { total: 1, ..Default::default() });
        assert!(admissions.try_slot(&on("A")).is_none(), "a lower limit holds for newcomers");
    }
}
