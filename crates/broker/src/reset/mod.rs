//! Resets a cluster between tests.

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetKind {
    Full,
    KeepingTopics,
}

impl ResetKind {
    /// Afterwards `topics` exist, and are empty.
    pub async fn run(
        self,
        parts: &Arc<BrokerParts>,
        topics: &[TopicAtStart],
    ) -> Result<(), ActionError> {
        self.run_sparing(parts, topics, &SortedSet::new()).await
    }

    /// As [`Self::run`], but the topics `spared` stay as they are. Their groups and transactions do not.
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

    /// Fails unless this node can begin such a reset.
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

/// True for a node that is only a controller, if it can tell that its brokers have a seed.
fn is_seeded_controller(parts: &BrokerParts) -> bool {
    let config = parts.config.current();
    let has_records =
        || parts.controller.image().configs.values().any(|it| it.contains_key(SUSPENDED_RETENTION));
    !config.node().is_broker && (folder(&config).is_some() || has_records())
}
