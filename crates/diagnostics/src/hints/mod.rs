//! Hints: the broker explains the usual mistakes of clients, with `ottla.hints.enable`.
//!
//! ```text
//! handlers, listeners, coordinators ──┐
//!                                     ├─ Event ─▶ rules ─▶ Finding ─▶ the log, /hints, test libraries
//! watch.rs, for the members of groups ┘             ▲
//!                                             recent events
//! ```
//!
//! A wrong hint is worse than none. So a rule needs evidence for all that it says, and an error code
//! is none: a test may have injected it. A node knows only its own events, and only the latest.

mod dead_member;
#[path = "../recorder/observations.rs"]
mod event;
#[path = "../recorder/findings.rs"]
mod findings;
mod members;
mod names;
mod rules;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_groups::MemberChange;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::info;

pub use self::event::{Client, Event, Limit};
use self::event::{Ends, History};
pub use self::findings::Finding;
use self::findings::Findings;
pub use self::names::similar_topic;
pub use self::rules::MIN_WAIT;
pub use self::watch::run;
use super::activity::Activity;
use super::faults::recent::cut;
use super::log_limit::LogLimit;
use crate::config::{RuntimeConfig, keys};
use crate::network::{ConnectionInfo, Mismatch, MismatchObserver};
use crate::sys::clock::Clock;
use crate::types::Timestamp;

/// A hint that recurs within this time is not logged again.
const HINT_LASTS: Duration = Duration::from_secs(60);
/// A refusal that recurs within this time is a retry, and only counted.
const RETRY_WITHIN: Duration = Duration::from_secs(2);

/// The recent events, hints and refusals of a node.
#[derive(Debug)]
pub struct Hints {
    pub activity: Arc<Activity>,
    state: Mutex<State>,
    /// Wakes [`run`].
    has_watches: Notify,
    config: RuntimeConfig,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    hints: Findings,
    refusals: Findings,
    /// Groups, each with the monotonic time of its last change.
    watched: IndexMap<Arc<str>, Duration>,
    log_limit: LogLimit,
}

impl Hints {
    /// `None` if they are off.
    pub fn of(config: &RuntimeConfig, clock: &Arc<dyn Clock>) -> Option<Arc<Self>> {
        config.current().get(keys::OTTLA_HINTS_ENABLE).then(|| {
            Arc::new(Self {
                activity: Activity::new(Arc::clone(clock)),
                state: Mutex::default(),
                has_watches: Notify::new(),
                config: config.clone(),
                clock: Arc::clone(clock),
            })
        })
    }

    /// Applies the rules to an event, and logs a hint that is new.
    pub fn report(&self, event: Event) {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        let hint = rules::apply(&event, &state.history, now);
        state.history.push(event, now);
        drop(state);
        if let Some(hint) = hint {
            self.add(hint);
        }
    }

    /// Keeps a hint, and logs it if it is new.
    pub fn add(&self, hint: Finding) {
        let now = self.clock.monotonic();
        let wall = self.clock.wall();
        let mut state = self.state.lock();
        let line = hint.text.clone();
        let is_logged = !hint.is_only_on_request;
        let is_new = state.hints.add(hint, wall, HINT_LASTS, Finding::has_same_subject);
        if is_new
            && is_logged
            && let Some(omitted) = state.log_limit.admit(&line, now)
        {
            drop(state);
            info!(target: "ottla::hints", "Hint: {line}{omitted}");
        }
    }

    /// Reports that a member has come or gone.
    pub fn member_changed(&self, group: &Arc<str>, change: MemberChange) {
        self.watch_group(group);
        let change = MemberChange { client_id: cut(&change.client_id).into(), ..change };
        self.report(Event::MemberChanged { group: cut(group).into(), change });
    }

    /// Keeps a refused request, which the caller logs.
    pub fn add_refusal(&self, refusal: Finding) {
        let is_same = |a: &Finding, b: &Finding| a.text == b.text;
        self.state.lock().refusals.add(refusal, self.clock.wall(), RETRY_WITHIN, is_same);
    }

    /// The hints and the refusals that have occurred at that time or later, oldest first.
    pub fn since(&self, time: Timestamp) -> (Vec<Finding>, Vec<Finding>) {
        let state = self.state.lock();
        (state.hints.since(time), state.refusals.since(time))
    }

    /// Reports that a client and its listener do not fit.
    pub fn mismatch(&self, connection: &ConnectionInfo, event: fn(Ends) -> Event) {
        let config = self.config.current();
        let mut listeners = config.node().listeners.iter();
        // Nodes that use a controller's listener have no setting `security.protocol`.
        if let Some(listener) =
            listeners.find(|it| it.listener == connection.listener.configured_name())
        {
            self.report(event(Ends {
                address: connection.peer.ip(),
                listener: listener.listener.clone(),
                protocol: listener.protocol,
            }));
        }
    }
}

impl MismatchObserver for Hints {
    fn refused(&self, connection: &ConnectionInfo, mismatch: Mismatch) {
        match mismatch {
            Mismatch::UnexpectedTls => self.mismatch(connection, Event::UnexpectedTls),
            Mismatch::MissingTls => self.mismatch(connection, Event::MissingTls),
            Mismatch::MissingSasl => self.mismatch(connection, Event::MissingSasl),
            Mismatch::TooLarge { size, max } => {
                self.report(Event::RequestTooLarge { address: connection.peer.ip(), size, max });
            }
        }
    }
}
