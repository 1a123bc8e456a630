//! Creates, changes, empties and deletes topics.
//!
//! The plans hold Ottla's own rules. Kafka's tools keep Kafka's rules, so they call only [`requests`].

mod alter;
mod create;
mod remove;
pub mod requests;
pub mod visibility;

use ottla_client::{Client, ClientError};
use ottla_metadata::cluster::is_internal_topic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

pub use self::alter::{AlterPlan, Growth};
pub use self::create::{CreatePlan, NewTopic};
pub use self::remove::{DeletePlan, EmptyPlan};
use crate::plan::PlanError;

/// Schema registries store their schemas in this topic by default.
pub const REGISTRY_TOPIC: &str = "_schemas";
/// Kafka does not mark this topic as internal, although tiered storage cannot do without it.
const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";

/// Returns true if the topic belongs to Kafka or to the schema registry. `is_marked` is the flag
/// `is_internal` of its metadata, which other brokers set for more topics than Kafka does.
pub fn is_internal(name: &str, is_marked: bool) -> bool {
    is_marked
        || is_internal_topic(name)
        || [REGISTRY_TOPIC, REMOTE_LOG_METADATA_TOPIC].contains(&name)
}

/// Fails if the broker's own schema registry stores its schemas in one of these topics.
fn protect_registry(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
) -> Result<(), PlanError> {
    // A registry refuses a topic with more partitions, and deleting that topic is the repair.
    let topics = topics.iter().filter(|topic| topic.partitions.len() == 1);
    let topics = Vec::from_iter(topics.filter_map(|topic| topic.name.as_deref()));
    if topics.is_empty() {
        return Ok(());
    }
    let announcement = client.retry(Client::announcement)?;
    match announcement.and_then(|it| it.registry_topic).filter(|it| topics.contains(&&**it)) {
        Some(topic) => Err(PlanError::UsedByRegistry(topic)),
        None => Ok(()),
    }
}

/// Returns the first error among the results of a request.
pub fn all_succeeded<T>(results: Vec<Result<T, ClientError>>) -> Result<(), ClientError> {
    results.into_iter().try_for_each(|result| result.map(drop))
}
