//! The full reset, which deletes all topics and creates the configured ones again.
//!
//! It runs on the active controller, and then waits until the other brokers show the change.

use std::sync::Arc;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Config, keys};
use ottla_metadata::cluster::is_internal_topic;
use ottla_metadata::controller::{CreateTopic, CreateTopics, DeleteTopics, TopicRef};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::hash::HashSet;
use ottla_system::sys::tasks::blocking;
use ottla_tiering::record::METADATA_TOPIC as REMOTE_METADATA_TOPIC;
use ottla_types::{Sort as _, SortedSet, TopicId};
use tracing::info;

use crate::BrokerParts;
use crate::on_demand::{
    ActionError, NO_QUORUM, RETRY_DELAY, check_active, check_retriable, in_time, wait_until_visible,
};

/// The maximum number of topics in one deletion. The controller limits the number of metadata
/// records that a command writes.
pub const TOPICS_PER_DELETION: usize = 5000;
/// The maximum number of topics in one creation, which writes a record for each partition and
/// setting.
pub const TOPICS_PER_CREATION: usize =
    ottla_metadata::controller::RehearseSeed::TOPICS_PER_CREATION;

/// The topic in which a standalone schema registry, such as Confluent's, stores its schemas by
/// default.
const DEFAULT_SCHEMAS_TOPIC: &str = "_schemas";

/// `[P]` True for the topics that no reset deletes, because they describe state outside the cluster.
///
/// | topic | why it stays |
/// |---|---|
/// | the registry's | serializers cache ids and do not register again, so each id must stay readable |
/// | tiered storage's | it is the only list of the objects that the deleted topics have in the store |
pub fn survives_reset(config: &Config, topic: &str) -> bool {
    [DEFAULT_SCHEMAS_TOPIC, REMOTE_METADATA_TOPIC].contains(&topic)
        || topic == config.get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC)
}

/// Deletes all topics except the `spared` ones and those that [survive a reset](survives_reset),
/// and creates `topics` again.
///
/// Deleting the internal topics also deletes all groups, transactions and share state. The next
/// client that needs one of those topics creates it again. If the node crashes between deleting and
/// creating, it creates the missing topics at its next startup.
pub(super) async fn reset(
    parts: &Arc<BrokerParts>,
    topics: &[TopicAtStart],
    spared: &SortedSet<String>,
) -> Result<(), ActionError> {
    in_time(NO_QUORUM, async {
        let (mut deleted, mut created) = (HashSet::default(), HashSet::default());
        // Start over if a client has created one of the topics first, perhaps with other settings.
        loop {
            check_active(parts).await?;
            match replace_topics(parts, topics, spared, &mut deleted, &mut created).await {
                Ok(()) => break,
                Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
                Err(error) => check_retriable(&error).await?,
            }
        }
        let is_visible = move |seen: &MetadataResponse| {
            let ids = || seen.topics.iter().map(|topic| &topic.topic_id);
            !ids().any(|id| deleted.contains(id))
                && ids().filter(|id| created.contains(*id)).count() == created.len()
        };
        wait_until_visible(parts, None, Arc::new(is_visible)).await;
        // Otherwise thousands of resets would fill the disk within `file.delete.delay.ms`.
        let store = Arc::clone(&parts.log_store);
        drop(blocking(move || store.remove_deleted_now()));
        info!("Reset to the topics at start, on demand");
        Ok(())
    })
    .await
}

async fn replace_topics(
    parts: &BrokerParts,
    at_start: &[TopicAtStart],
    spared: &SortedSet<String>,
    deleted: &mut HashSet<TopicId>,
    created: &mut HashSet<TopicId>,
) -> Result<(), ApiError> {
    let (config, image) = (parts.config.current(), parts.controller.image());
    let mut old: Vec<_> = image.topics.values().collect();
    let stays = |name: &str| survives_reset(&config, name) || spared.contains(name);
    old.retain(|topic| !stays(&topic.name));
    // Delete the internal topics first, so that old transactions write no markers to new topics.
    old.order_by_key(|topic| !is_internal_topic(&topic.name));
    deleted.extend(old.iter().map(|topic| topic.id));
    created.clear();
    for topics in old.chunks(TOPICS_PER_DELETION) {
        let ids = topics.iter().map(|topic| TopicRef::Id(topic.id)).collect();
        // The only error for a single topic is that it has been deleted already.
        parts.controller.submit(DeleteTopics(ids)).await?;
    }
    let mut wanted: Vec<_> = at_start.iter().map(CreateTopic::from).collect();
    wanted.retain(|topic| !stays(&topic.name) || image.topic(&topic.name).is_none());
    create_topics(parts, wanted, created).await
}

/// Creates the configured topics that a test has deleted.
pub(super) async fn restore_topics_at_start(
    parts: &BrokerParts,
    at_start: &[TopicAtStart],
) -> Result<(), ActionError> {
    loop {
        check_active(parts).await?;
        let image = parts.controller.image();
        let mut wanted: Vec<_> = at_start.iter().map(CreateTopic::from).collect();
        wanted.retain(|topic| image.topic(&topic.name).is_none());
        match create_topics(parts, wanted, &mut HashSet::default()).await {
            Ok(()) => return Ok(()),
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => sleep(RETRY_DELAY).await,
            Err(error) => check_retriable(&error).await?,
        }
    }
}

async fn create_topics(
    parts: &BrokerParts,
    wanted: Vec<CreateTopic>,
    created: &mut HashSet<TopicId>,
) -> Result<(), ApiError> {
    let mut results = Vec::new();
    for topics in wanted.chunks(TOPICS_PER_CREATION) {
        let command = CreateTopics { topics: topics.to_vec(), validate_only: false };
        results.extend(parts.controller.submit(command).await?);
    }
    for result in results {
        match result {
            Ok(topic) => _ = created.insert(topic.id),
            // The broker skipped this topic at startup for the same reason.
            Err(error)
                if error.code == ErrorCode::InvalidReplicationFactor
                    && !parts.config.current().has_quorum_settings() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
