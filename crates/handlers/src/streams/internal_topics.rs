//! Creates the repartition and changelog topics of a streams group in the name of a member.

use std::sync::Arc;

use ottla_coordinator::group::streams::{BeginTopicCreation, EndTopicCreation};
use ottla_groups::Quoted;
use ottla_groups::streams::CreationError;
use ottla_metadata::controller::CreateTopic;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::{Operation, ResourceType};
use tracing::{info, warn};

use crate::RequestContext;
use crate::configs::seed_keys;
use crate::quotas::mutations;
use crate::topics::auto_creation;

/// Those of the topics that the client may not create.
pub fn unauthorized<'a>(
    context: &RequestContext<'_>,
    topics: &'a [CreatableTopic],
) -> Vec<&'a str> {
    if context.is_allowed_cluster_wide(Operation::Create) {
        return Vec::new();
    }
    let names = topics.iter().map(|topic| topic.name.as_str());
    names.filter(|name| !context.is_allowed(Operation::Create, ResourceType::Topic, name)).collect()
}

/// Starts the creation, unless it is running or has just failed. Later heartbeats get its errors.
pub async fn create(context: &RequestContext<'_>, group: Arc<str>, topics: &[CreatableTopic]) {
    let begin = BeginTopicCreation { group: group.clone() };
    if context.submit_to_group(&group, begin).await != Ok(Ok(true)) {
        return;
    }
    let mut admitted = Vec::new();
    let mut errors = Vec::new();
    for topic in topics {
        match admit(context, topic) {
            Ok(()) => admitted.push(topic),
            Err(reason) => errors.push(error(&topic.name, &reason)),
        }
    }
    let names: Vec<String> = admitted.iter().map(|topic| topic.name.to_string()).collect();
    let creation = auto_creation::create(context, admitted.into_iter().map(convert).collect());
    let broker = Arc::clone(context.broker);
    // In a task of its own, because a heartbeat must not wait for the controller.
    tokio::spawn(async move {
        match creation.await {
            Ok(results) => {
                let failed = names.iter().zip(&results).filter_map(|(name, result)| {
                    result.as_ref().err().map(|reason| error(name, reason))
                });
                errors.extend(failed);
            }
            Err(reason) => errors.extend(names.iter().map(|name| error(name, &reason))),
        }
        match errors.first() {
            None => info!("Created the internal topics of streams group {}.", Quoted(&group)),
            Some(CreationError { topic, message }) => warn!(
                "Cannot create {} internal topics of streams group {}. For {}: {}",
                errors.len(),
                Quoted(&group),
                Quoted(topic),
                Quoted(message)
            ),
        }
        let image = Arc::clone(&broker.image.borrow());
        let end = EndTopicCreation { group: group.clone(), errors };
        // If the group has moved, its new coordinator tries again.
        let _ = broker.groups.submit(&image, &group, end).await;
    });
}

fn admit(context: &RequestContext<'_>, topic: &CreatableTopic) -> Result<(), ApiError> {
    seed_keys::refuse(topic.configs.iter().map(|it| &*it.name))?;
    let is_admitted = mutations::admit_automatic(context, topic.num_partitions);
    is_admitted.ok_or_else(|| ErrorCode::ThrottlingQuotaExceeded.into())
}

fn convert(topic: &CreatableTopic) -> CreateTopic {
    let settings = topic.configs.iter();
    CreateTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        settings: settings
            .map(|it| (it.name.to_string(), it.value.clone().map(Into::into)))
            .collect(),
    }
}

fn error(topic: &str, reason: &ApiError) -> CreationError {
    let message = reason.message.as_deref().unwrap_or_else(|| reason.code.name());
    CreationError { topic: topic.to_owned(), message: message.to_owned() }
}
