//! What the broker remembers about the connections of members, also after their sockets have closed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_network::ConnectionInfo;
use ottla_system::sys::clock::Clock;
use ottla_types::Timestamp;
use parking_lot::Mutex;

use super::{MemberStatus, Membership};

/// When a consumer's process ends, its last fetch and the closes of its connections are at most this
/// far apart.
const PROCESS_EXIT_MS: i64 = 1_000;

/// The state of one connection. The members that have used the connection share it.
#[derive(Debug)]
pub struct ConnectionState {
    closed: OnceLock<Timestamp>,
    was_cut_off: AtomicBool,
    client_id_hash: u64,
    fetches: Arc<Mutex<FetchConnections>>,
}

/// A summary of the connections that have fetched under one client id.
///
/// A fetch names neither a group nor a member, so only the client id ties it to a member.
#[derive(Debug, Default)]
pub struct FetchConnections {
    /// The number of these connections that are still open.
    open: usize,
    /// The time of the latest fetch. It is `None` for a client that pauses after a lost connection,
    /// because the end of its fetches does not show that its process has ended.
    last_fetch: Option<Timestamp>,
    /// The time at which one of these connections last closed.
    last_closed: Option<Timestamp>,
}

impl FetchConnections {
    /// Returns true if the client fetched until about `time`, and then closed all these connections.
    fn all_closed_at(&self, time: Timestamp) -> bool {
        let is_near = |other: Timestamp| (other.0 - time.0).abs() <= PROCESS_EXIT_MS;
        self.open == 0
            && self.last_fetch.is_some_and(is_near)
            && self.last_closed.is_some_and(is_near)
    }

    /// Returns true if some of these connections are open, and none has closed since about `time`.
    ///
    /// The second condition notices the end of a process even if another one has the same client id.
    fn stayed_open_since(&self, time: Timestamp) -> bool {
        self.open > 0 && self.last_closed.is_none_or(|closed| closed.0 < time.0 - PROCESS_EXIT_MS)
    }
}

impl ConnectionState {
    /// Returns the time at which the connection closed, or `None` if it is open.
    pub fn closed(&self) -> Option<Timestamp> {
        self.closed.get().copied()
    }

    /// Records whether the broker is to blame if the connection closes now.
    pub fn set_cut_off(&self, was_cut_off: bool) {
        self.was_cut_off.store(was_cut_off, Ordering::Relaxed);
    }

    /// Returns the status of a member whose latest request came on this connection.
    pub fn status_of(&self, membership: Membership) -> MemberStatus {
        let mut status = MemberStatus {
            membership,
            closed: self.closed(),
            was_cut_off: self.was_cut_off.load(Ordering::Relaxed),
            has_open_fetches: false,
            has_stopped_fetching: false,
            client_id_hash: self.client_id_hash,
        };
        if let Some(closed) = status.closed {
            let fetches = self.fetches.lock();
            status.has_open_fetches = fetches.stayed_open_since(closed);
            status.has_stopped_fetching = fetches.all_closed_at(closed);
        }
        status
    }
}

/// A guard that an open connection owns. Dropping it records that the connection has closed.
#[derive(Debug)]
pub struct ConnectionGuard {
    /// The state of the connection, which outlives this guard.
    pub state: Arc<ConnectionState>,
    has_fetched: AtomicBool,
    clock: Arc<dyn Clock>,
}

impl ConnectionGuard {
    /// Creates the guard of a connection. `fetches` is the summary for the connection's client id.
    pub fn new(
        client_id_hash: u64,
        fetches: Arc<Mutex<FetchConnections>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let state = ConnectionState {
            closed: OnceLock::new(),
            was_cut_off: AtomicBool::new(false),
            client_id_hash,
            fetches,
        };
        Self { state: Arc::new(state), has_fetched: AtomicBool::new(false), clock }
    }

    /// Returns the guard of a connection, or `None` if no member or consumer has used it.
    pub fn of(connection: &ConnectionInfo) -> Option<&Self> {
        connection.members.get()?.downcast_ref()
    }

    /// Records a fetch on this connection. `reconnects_at_once` is true for a client that fetches
    /// again as soon as it has lost a connection.
    pub fn note_fetch(&self, reconnects_at_once: bool) {
        let mut fetches = self.state.fetches.lock();
        let had_fetched = self.has_fetched.swap(true, Ordering::Relaxed);
        if !had_fetched {
            fetches.open += 1;
        }
        fetches.last_fetch = if reconnects_at_once { Some(self.clock.wall()) } else { None };
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let now = self.clock.wall();
        if *self.has_fetched.get_mut() {
            let mut fetches = self.state.fetches.lock();
            debug_assert!(fetches.open > 0, "the connection was counted at its first fetch");
            fetches.open -= 1;
            fetches.last_closed = Some(now);
        }
        let _ = self.state.closed.set(now);
    }
}
