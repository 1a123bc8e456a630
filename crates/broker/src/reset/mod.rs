//! Resets a cluster between tests. There are two kinds of reset:
//!
//! - [`topics`] deletes all topics and creates the configured ones again. Clients must be recreated.
//! - [`keep_topics`] empties the topics, so that clients can keep running.
//!
//! Fault injection offers both to tests. On a seeded broker, the seed's loader runs the reset and
//! then writes the seed's records again.

pub mod gaps;
pub mod keep_topics;
mod leftovers;
mod logs;
pub mod readers;
pub mod topics;

use std::sync::Arc;

use ottla_config::keys;
use ottla_config::seed::{SUSPENDED_RETENTION, folder};
use ottla_config::topics_at_start::TopicAtStart;
use ottla_system::sys::watch;
use ottla_types::SortedSet;
use parking_lot::Mutex;

use crate::BrokerParts;
use crate::on_demand::{ActionError, NO_QUORUM, check_active, in_time};

/// What a node remembers from one reset to the next. Only a node that allows resets has it.
#[derive(Debug)]
pub struct ResetState {
    gaps: Mutex<gaps::ResetGaps>,
    /// The topics that consumers have read since the last reset emptied them.
    pub(crate) read_topics: Mutex<readers::ReadTopics>,
    /// True once the node is stopping. A running step then ends, before the logs are closed.
    pub stopping: watch::Sender<bool>,
}

impl Default for ResetState {
    fn default() -> Self {
        let stopping = watch::Sender::new(false);
        Self { gaps: Mutex::default(), read_topics: Mutex::default(), stopping }
    }
}

/// The two ways to reset a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetKind {
    /// Deletes all topics, groups and transactions.
    Full,
    /// Deletes the records but keeps the topics, so that running clients continue to work.
    KeepingTopics,
}

impl ResetKind {
    /// Resets the cluster. Afterwards `topics` exist and are empty.
    pub async fn run(
        self,
        parts: &Arc<BrokerParts>,
        topics: &[TopicAtStart],
    ) -> Result<(), ActionError> {
        self.run_sparing(parts, topics, &SortedSet::new()).await
    }

    /// Resets the cluster like [`Self::run`], but leaves the `spared` topics and their records
    /// untouched. Groups and transactions that use those topics are still reset.
    pub async fn run_sparing(
        self,
        parts: &Arc<BrokerParts>,
        topics: &[TopicAtStart],
        spared: &SortedSet<String>,
    ) -> Result<(), ActionError> {
        self.check(parts).await?;
        match self {
            Self::Full => topics::reset(parts, topics, spared).await,
            Self::KeepingTopics => keep_topics::reset_keeping_topics(parts, topics, spared).await,
        }
    }

    /// Fails unless this node can begin this kind of reset.
    pub async fn check(self, parts: &BrokerParts) -> Result<(), ActionError> {
        if self == Self::Full && !parts.config.current().get(keys::DELETE_TOPIC_ENABLE) {
            let text = "A reset deletes topics, which delete.topic.enable=false forbids.";
            return Err(ActionError::Conflict(text.to_owned()));
        }
        if is_seeded_controller(parts) {
            let text = "A node that is only a controller cannot load the seed again, so it resets nothing.";
            return Err(ActionError::Conflict(text.to_owned()));
        }
        in_time(NO_QUORUM, check_active(parts)).await
    }
}

/// True if this node is only a controller, and can tell that its brokers have a seed.
fn is_seeded_controller(parts: &BrokerParts) -> bool {
    let config = parts.config.current();
    let has_records =
        || parts.controller.image().configs.values().any(|it| it.contains_key(SUSPENDED_RETENTION));
    !config.node().is_broker && (folder(&config).is_some() || has_records())
}
