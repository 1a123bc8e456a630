//! The controller's part in replacing a cluster's topics with a seed folder. `[P]`
//!
//! Each broker first asks the controller to rehearse the creation of the folder's topics, and then
//! votes for the folder. By voting, a broker promises to serve no clients until it withdraws the
//! vote. Setting the mark of a load is the order to delete all topics, so the controller refuses it
//! unless every broker has voted. If a withdrawal races with the mark, their order in the metadata
//! log decides.

use std::sync::Arc;

use ottla_config::seed::{LOADING, VOTE_PREFIX};
use ottla_protocol::messages::remove_topic_record::RemoveTopicRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::BrokerId;
use uuid::Uuid;

use super::command::{Answer, Command, CreateTopics, RehearseSeed};
use super::machine::{ControllerMachine, Written};
use super::topics::REMOTE_LOG_METADATA;
use crate::cluster::records::MetadataRecord;
use crate::cluster::{BrokerRegistration, ClusterImage, ConfigResource, Topic};
use crate::replicated::{Machine as _, Now};

/// The tagged field that turns a broker's CreateTopics request into a [`RehearseSeed`].
pub const REHEARSAL_TAG: u32 = 10_030;

/// Returns all topics except the metadata topic of tiered storage, which a broker creates without
/// any client.
pub fn data_topics(image: &ClusterImage) -> impl Iterator<Item = &Arc<Topic>> {
    image.topics.values().filter(|it| &*it.name != REMOTE_LOG_METADATA)
}

/// Returns a setting that the loader has stored for the whole cluster.
pub fn stored_setting<'i>(image: &'i ClusterImage, key: &str) -> Option<&'i str> {
    image.settings(&ConfigResource::all_brokers())?.get(key).map(|value| &**value)
}

/// Returns the key and value with which a broker votes for the folder with this digest. The value
/// includes the incarnation id, so the vote lapses when the broker restarts.
pub fn vote_setting(broker: BrokerId, incarnation_id: Uuid, digest: &str) -> (String, String) {
    (format!("{VOTE_PREFIX}{broker}"), format!("{incarnation_id}:{digest}"))
}

/// Returns the digest for which a broker's current process has voted, if it has voted.
pub fn vote<'i>(image: &'i ClusterImage, broker: &BrokerRegistration) -> Option<&'i str> {
    let (key, prefix) = vote_setting(broker.id, broker.incarnation_id, "");
    stored_setting(image, &key)?.strip_prefix(&prefix)
}

impl ControllerMachine {
    /// Fails if a load would delete topics and a broker has not voted for its folder. Fenced
    /// brokers must vote too, because a broker that is cut off from the controller keeps serving
    /// clients.
    pub(super) fn check_load(&self, digest: &str) -> Result<(), ApiError> {
        let image = &self.image;
        if stored_setting(image, LOADING).is_some() || data_topics(image).next().is_none() {
            return Ok(());
        }
        match image.brokers.values().find(|broker| vote(image, broker) != Some(digest)) {
            Some(broker) => Err(ApiError::new(
                ErrorCode::InvalidConfig,
                format!("The cluster has topics, and node {} may serve them.", broker.id),
            )),
            None => Ok(()),
        }
    }

    /// Deletes all topics and creates the seed's topics in a copy of the metadata, so that the same
    /// rules apply as in the real load. It returns the results and writes nothing.
    pub(super) fn rehearse_seed(&self, now: Now, seed: &RehearseSeed) -> Result<Written, ApiError> {
        let options = self.options.clone();
        let rules = Arc::clone(&self.rules);
        let mut copy = Self::new(self.image.clone(), options, rules, self.random.clone());
        for topic in data_topics(&self.image) {
            copy.apply(&RemoveTopicRecord { topic_id: topic.id, ..Default::default() }.into())?;
        }
        let mut results = Vec::new();
        for topics in seed.topics.chunks(RehearseSeed::TOPICS_PER_CREATION) {
            let mut command =
                Command::from(CreateTopics { topics: topics.to_vec(), validate_only: false });
            copy.lower_replicas(&mut command);
            let written = copy.handle(now, command)?;
            written.records.iter().try_for_each(|record| copy.apply(record))?;
            if let Answer::CreatedTopics(some) = written.answer {
                results.extend(some);
            }
        }
        Ok(Written::atomic(Vec::new(), Answer::CreatedTopics(results)))
    }

    fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApiError> {
        self.replay(self.image.offset + 1, record)
            .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
    }
}
