//! A connection as its members see it, which outlives the socket.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_network::ConnectionInfo;
use ottla_system::sys::clock::Clock;
use ottla_types::Timestamp;
use parking_lot::Mutex;

use super::{Contact, Membership};

/// The last fetch of a consumer that ends, and the ends of its connections, are at most so far apart.
const ENDING_MS: i64 = 1_000;

#[derive(Debug)]
pub struct Link {
    closed: OnceLock<Timestamp>,
    was_cut_off: AtomicBool,
    fetchers: Arc<Mutex<Fetchers>>,
}

/// The connections that have fetched under one client id. Nothing else ties a fetch to a member.
#[derive(Debug, Default)]
pub struct Fetchers {
    open: usize,
    /// `None` for a client whose pause in fetching says nothing.
    last_fetch: Option<Timestamp>,
    last_closed: Option<Timestamp>,
}

impl Fetchers {
    fn have_ended_at(&self, time: Timestamp) -> bool {
        let is_near = |it: Timestamp| (it.0 - time.0).abs() <= ENDING_MS;
        self.open == 0
            && self.last_fetch.is_some_and(is_near)
            && self.last_closed.is_some_and(is_near)
    }

    /// The end of a process closes its fetches, too, even if another one has the same client id.
    fn have_outlasted(&self, time: Timestamp) -> bool {
        self.open > 0 && self.last_closed.is_none_or(|it| it.0 < time.0 - ENDING_MS)
    }
}

impl Link {
    pub fn closed(&self) -> Option<Timestamp> {
        self.closed.get().copied()
    }

    pub fn set_cut_off(&self, was_cut_off: bool) {
        self.was_cut_off.store(was_cut_off, Ordering::Relaxed);
    }

    pub fn contact(&self, membership: Membership) -> Contact {
        let closed = self.closed();
        Contact {
            membership,
            closed,
            was_cut_off: self.was_cut_off.load(Ordering::Relaxed),
            has_open_fetches: closed.is_some_and(|it| self.fetchers.lock().have_outlasted(it)),
            has_stopped_fetching: closed.is_some_and(|it| self.fetchers.lock().have_ended_at(it)),
        }
    }
}

/// Belongs to the connection, and notes its end when it is dropped.
#[derive(Debug)]
pub struct OpenLink {
    pub link: Arc<Link>,
    has_fetched: AtomicBool,
    clock: Arc<dyn Clock>,
}

impl OpenLink {
    pub fn new(fetchers: Arc<Mutex<Fetchers>>, clock: Arc<dyn Clock>) -> Self {
        let link = Link { closed: OnceLock::new(), was_cut_off: AtomicBool::new(false), fetchers };
        Self { link: Arc::new(link), has_fetched: AtomicBool::new(false), clock }
    }

    pub fn of(connection: &ConnectionInfo) -> Option<&Self> {
        connection.members.get()?.downcast_ref()
    }

    pub fn note_fetch(&self, reconnects_at_once: bool) {
        let mut fetchers = self.link.fetchers.lock();
        fetchers.open += usize::from(!self.has_fetched.swap(true, Ordering::Relaxed));
        fetchers.last_fetch = reconnects_at_once.then(|| self.clock.wall());
    }
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        let now = self.clock.wall();
        if *self.has_fetched.get_mut() {
            let mut fetchers = self.link.fetchers.lock();
            debug_assert!(fetchers.open > 0, "its first fetch has counted it");
            fetchers.open -= 1;
            fetchers.last_closed = Some(now);
        }
        let _ = self.link.closed.set(now);
    }
}
