//! The controller's part when a seed folder is to replace a cluster's topics. `[P]`
//!
//! Each broker has the creation of the folder's topics rehearsed, and then votes for the folder. A vote
//! is the promise to serve no client, and can be withdrawn. The mark of a load is the order to delete
//! all topics, so it is refused without all votes. Thus the log decides which came first.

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

/// The tagged field that makes a broker's CreateTopics a [`RehearseSeed`].
pub const REHEARSAL_TAG: u32 = 10_030;

/// All but the one that a broker creates without any client.
pub fn data_topics(image: &ClusterImage) -> impl Iterator<Item = &Arc<Topic>> {
    image.topics.values().filter(|it| &*it.name != REMOTE_LOG_METADATA)
}

/// A value that the loader has stored for the whole cluster.
pub fn stored_setting<'i>(image: &'i ClusterImage, key: &str) -> Option<&'i str> {
    image.settings(&ConfigResource::all_brokers())?.get(key).map(|value| &**value)
}

/// The key and value with which a process votes for the digest of a folder.
pub fn vote_setting(broker: BrokerId, incarnation_id: Uuid, digest: &str) -> (String, String) {
    (format!("{VOTE_PREFIX}{broker}"), format!("{process}:{digest}"))
}

/// The vote of a broker's present process.
pub fn vote<'i>(image: &'i ClusterImage, broker: &BrokerRegistration) -> Option<&'i str> {
    let (key, incarnation_id) = vote_setting(broker.id, broker.incarnation_id, "");
    stored_setting(image, &key)?.strip_prefix(&incarnation_id)
}

impl ControllerMachine {
    /// Fenced brokers count too: one that is cut off from the controller goes on serving clients.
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

    /// Does on a copy of the metadata what a load would do, so that all rules apply as they will then.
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
