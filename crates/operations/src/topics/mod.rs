//! Creates, changes, empties and deletes topics.
//!
//! The plans hold Ottla's own rules. Kafka's tools keep Kafka's rules, so they call only [`requests`].

mod alter;
mod create;
mod remove;
pub mod requests;
pub mod visibility;

use std::time::Duration;

use ottla_client::{Client, ClientError, Connection};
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

/// A plan waits this long for what it can do without.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns true if the topic belongs to Kafka or to the schema registry. `is_marked` is the flag
/// `is_internal` of its metadata, which other brokers set for more topics than Kafka does.
pub fn is_internal(name: &str, is_marked: bool) -> bool {
    is_marked
        || is_internal_topic(name)
        || [REGISTRY_TOPIC, REMOTE_LOG_METADATA_TOPIC].contains(&name)
}

/// Fails if a broker's own schema registry stores its schemas in one of these topics.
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
    let mut announcements = vec![client.retry(|client| client.any()?.announcement())?];
    // Only some brokers may serve the registry. Not all can be reached from everywhere, so the others are asked
    // only about the usual name.
    if topics.contains(&REGISTRY_TOPIC) {
        let mut others = client.fork_with_timeout(OPTIONAL_LOOKUP_TIMEOUT);
        for id in client.brokers().keys() {
            announcements.extend(others.broker(*id).and_then(Connection::announcement));
        }
    }
    let mut used = announcements.into_iter().filter_map(|it| it?.registry_topic);
    used.find(|it| topics.contains(&&**it)).map_or(Ok(()), |it| Err(PlanError::UsedByRegistry(it)))
}

/// Returns the first error among the results of a request.
pub fn all_succeeded<T>(results: Vec<Result<T, ClientError>>) -> Result<(), ClientError> {
    results.into_iter().try_for_each(|result| result.map(drop))
}
