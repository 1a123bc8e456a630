//! All that a node remembers about its clients.
//!
//! It has one rule: when the budget is used up, what was idle longest goes. So each entry has a size and
//! the time of its last use, whatever it is about. A list whose readers get only its end keeps no more.
//!
//! Some facts are told once and needed later: where an open connection began to read, and
//! the hints and requests of the running test. Their use lasts beyond their event.
//!
//! Each connection has its own record and lock, so that Produce and Fetch of different clients do not
//! wait for each other.

mod budget;
mod connections;
mod deletions;
mod findings;
mod groups;
pub mod observations;
mod requests;
pub mod samples;
mod table;
#[cfg(test)]
mod tests;
mod topics;
mod writes;

use std::sync::Arc;

use ottla_system::sys::clock::Clock;
use ottla_types::Timestamp;
use parking_lot::Mutex;

use self::budget::{Budget, Eviction, IN_USE, Keep};
use self::connections::Connections;
pub use self::connections::{Blocked, Reads, Session};
use self::deletions::Deletions;
use self::findings::Findings;
pub use self::findings::{Cause, Finding};
use self::groups::Groups;
use self::observations::Observations;
use self::requests::Requests;
use self::samples::Samples;
use self::table::Table;

/// In bytes.
pub const BUDGET: usize = 12 << 20;

#[derive(Debug)]
pub struct Recorder {
    pub started: Timestamp,
    pub clock: Arc<dyn Clock>,
    budget: Budget,
    /// Held by the thread that makes room.
    sweeping: Mutex<()>,
    connections: Mutex<Connections>,
    requests: Requests,
    groups: Mutex<Groups>,
    observations: Mutex<Observations>,
    findings: Mutex<Findings>,
    samples: Mutex<Samples>,
    auto_created: Mutex<Table<Arc<str>, Timestamp>>,
    deletions: Mutex<Deletions>,
}

impl Recorder {
    pub fn new(budget: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            started: clock.wall(),
            clock,
            budget: Budget::new(budget),
            sweeping: Mutex::default(),
            connections: Mutex::default(),
            requests: Requests::default(),
            groups: Mutex::default(),
            observations: Mutex::default(),
            findings: Mutex::default(),
            samples: Mutex::default(),
            auto_created: Mutex::default(),
            deletions: Mutex::default(),
        })
    }

    /// Call it after adding something, without a lock of the recorder.
    #[inline]
    pub fn make_room(&self) {
        if self.budget.needs_sweep() {
            self.sweep();
        }
    }

    /// Looks at all entries, and frees a quarter of the budget, so that this is rare. An order of last
    /// use that is always current would need a lock for each request.
    #[cold]
    fn sweep(&self) {
        // Other threads go on, unless they outrun this one.
        let turn = if self.budget.is_used_up() {
            Some(self.sweeping.lock())
        } else {
            self.sweeping.try_lock()
        };
        if turn.is_none() || !self.budget.needs_sweep() {
            return;
        }
        let charged = self.budget.used();
        let mut entries = Vec::new();
        self.retain(&mut |used, bytes| {
            entries.push((used, bytes));
            true
        });
        let mut eviction = Eviction::plan(entries, self.budget.after_sweep());
        let mut kept = 0;
        self.retain(&mut |used, bytes| {
            let stays = eviction.keeps(used, bytes);
            kept += if stays { bytes } else { 0 };
            stays
        });
        self.budget.settle(charged, kept);
    }

    fn retain(&self, keep: Keep<'_>) {
        self.connections.lock().retain(keep);
        self.requests.retain(keep);
        self.groups.lock().retain(keep);
        self.observations.lock().retain(keep);
        self.findings.lock().retain(keep);
        self.samples.lock().retain(keep);
        self.auto_created.lock().retain(&mut |used, bytes| keep(used + IN_USE, bytes));
        self.deletions.lock().retain(keep);
    }
}
