//! The rules and recent requests of a node with `ottla.faults.enable`.
//!
//! `handlers::faults` applies and fills them, and tests reach them through the layer `faults`.

pub mod apis;
pub mod names;
pub mod recent;
pub mod rule;
pub mod rule_set;

use std::sync::Arc;

use parking_lot::Mutex;
use tracing::warn;

use self::recent::RecentRequests;
use self::rule_set::RuleSet;
use crate::config::{Config, keys};
use crate::sys::watch;

/// What a node keeps while failures on demand are on.
#[derive(Debug)]
pub struct FaultState {
    pub rules: Mutex<RuleSet>,
    pub recent: Mutex<RecentRequests>,
    /// True once the node stops. That ends actions, which must not reach closed logs.
    pub stopping: watch::Sender<bool>,
}

impl FaultState {
    /// `None` unless the setting is on, which is then logged.
    pub fn of(config: &Config) -> Option<Arc<Self>> {
        config.get(keys::OTTLA_FAULTS_ENABLE).then(|| {
            warn!(
                "Failures on demand are on (ottla.faults.enable): requests can be made to fail, and \
                 all topics can be deleted. Use this broker only for tests"
            );
            let stopping = watch::Sender::new(false);
            Arc::new(Self { rules: Mutex::default(), recent: Mutex::default(), stopping })
        })
    }
}

/// Why a rule or an action was refused. Its text names the valid choices, if there are any.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FaultError {
    /// The broker was started without `ottla.faults.enable`.
    #[error(
        "Failures on demand are off. Start the broker with ottla.faults.enable=true, or with the \
         variable KAFKA_OTTLA_FAULTS_ENABLE=true."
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
