//! Failures on demand: rules that make requests fail, and actions that cause what is rare.
//!
//! `ottla::faults` exports some of these types, whose `pub` items are therefore public API.
//! `handlers::faults` applies the rules; `http::faults` has the routes.

pub mod actions;
pub mod apis;
mod handle;
pub mod json;
pub mod names;
pub mod recent;
pub mod rule;
pub mod rule_set;
pub mod unfired;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_config::{Config, keys};
use ottla_system::sys::watch;
use ottla_types::{SortedMap, Timestamp};
use parking_lot::Mutex;
use tracing::{info, warn};

pub use self::actions::PartitionOffsets;
pub use self::handle::{Faults, faults_of, rule_history};
pub use self::recent::RecentRequest;
use self::recent::RequestList;
pub use self::rule::{Effect, Rule};
use self::rule_set::RuleSet;
pub use self::rule_set::RuleStatus;

/// What a node keeps while failures on demand are on.
#[derive(Debug)]
pub struct FaultState {
    rules: Mutex<RuleSet>,
    is_armed: AtomicBool,
    /// Wakes the held requests when a rule is removed.
    removals: watch::Sender<()>,
    pub recent: Arc<dyn RequestList>,
    /// The requests on which a rule has fired, and that have not ended. Connections limit their number.
    pending: Mutex<Pending>,
    /// True once the node stops. That ends actions, which must not reach closed logs.
    pub stopping: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Pending {
    last_id: u64,
    requests: SortedMap<u64, RecentRequest>,
}

impl FaultState {
    /// `None` unless the setting is on, which is then logged.
    pub fn of(config: &Config, recent: Arc<dyn RequestList>) -> Option<Arc<Self>> {
        config.get(keys::OTTLA_FAULTS_ENABLE).then(|| {
            let line = "Fault injection is on (ottla.faults.enable): requests can be made to fail, \
                and all topics can be deleted. Use this broker only for tests";
            // A test library has turned them on, and its user has nothing to change.
            let is_of_test = config.is_temporary()
                || config.get(keys::OTTLA_HTTP_LISTENER).is_some_and(|it| it == "127.0.0.1:0");
            match is_of_test {
                true => info!("{line}"),
                false => warn!("{line}"),
            }
            let stopping = watch::Sender::new(false);
            let (rules, removals) = (Mutex::default(), watch::Sender::new(()));
            let pending = Mutex::default();
            Arc::new(Self { rules, is_armed: false.into(), removals, recent, pending, stopping })
        })
    }

    /// True if a rule can still fire. Otherwise requests need not take the lock of the rules.
    #[inline]
    pub fn is_armed(&self) -> bool {
        self.is_armed.load(Ordering::Acquire)
    }

    pub fn with_rules<R>(&self, work: impl FnOnce(&mut RuleSet) -> R) -> R {
        let mut rules = self.rules.lock();
        let count = rules.count();
        let result = work(&mut rules);
        self.is_armed.store(rules.can_fire(), Ordering::Release);
        if rules.count() < count {
            drop(rules);
            self.removals.send_replace(());
        }
        result
    }

    /// Lists a request as pending, until [`Self::end_pending`] gets the returned id.
    pub fn add_pending(&self, request: RecentRequest) -> u64 {
        let mut pending = self.pending.lock();
        pending.last_id += 1;
        let id = pending.last_id;
        pending.requests.insert(id, RecentRequest { id, ..request });
        id
    }

    pub fn end_pending(&self, id: u64) {
        self.pending.lock().requests.remove(&id);
    }

    /// Returns the requests that rules hold or delay, the oldest first, with their durations so far.
    pub fn pending(&self, now: Timestamp) -> Vec<RecentRequest> {
        let so_far = |request: &RecentRequest| RecentRequest {
            duration: Duration::from_millis((now.0 - request.time_ms).try_into().unwrap_or(0)),
            ..request.clone()
        };
        self.pending.lock().requests.values().map(so_far).collect()
    }

    /// Waits until the rule with this id is removed. Returns false if the node stops first.
    pub async fn wait_for_removal(&self, id: u64) -> bool {
        let (mut removals, mut stopping) = (self.removals.subscribe(), self.stopping.subscribe());
        while self.with_rules(|rules| rules.get(id).is_ok()) {
            tokio::select! {
                _ = removals.changed() => {}
                _ = stopping.wait_for(|is_stopping| *is_stopping) => return false,
            }
        }
        true
    }
}

/// Why a rule or an action was refused. Its text names the valid choices, if there are any.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FaultError {
    /// The broker was started without `ottla.faults.enable`.
    #[error(
        "Fault injection is off. Start the broker with --override ottla.faults.enable=true, or set \
         the environment variable KAFKA_OTTLA_FAULTS_ENABLE=true."
    )]
    Disabled,
    /// The rule, or an argument of the action, is not valid.
    #[error("{0}")]
    Invalid(String),
    /// There is no such rule, group, member, transaction, topic, partition or node.
    #[error("{0}")]
    NotFound(String),
    /// It is not possible in the present state.
    #[error("{0}")]
    Conflict(String),
    /// Another node coordinates the group or transaction.
    #[error("{message}")]
    OtherNode {
        /// Its `node.id`.
        node: i32,
        /// The explanation.
        message: String,
    },
    /// The broker stops, or the action did not end in time.
    #[error("{0}")]
    Unavailable(String),
}
