//! What the heartbeats and descriptions of consumer, share and streams groups have in common.

use std::sync::Arc;

use ottla_groups::Client;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::SortedSet;

use super::answers::client_host;
use crate::RequestContext;

/// The sender of a request.
pub fn client(context: &RequestContext<'_>) -> Client {
    Client { id: Arc::from(context.client_id), host: client_host(context) }
}

pub fn may_describe_topic(context: &RequestContext<'_>, name: &str) -> bool {
    context.is_allowed(Operation::Describe, ResourceType::Topic, name)
}

/// The id of a group that the client may describe.
pub fn describable_id(context: &RequestContext<'_>, id: &Str) -> Result<Arc<str>, ErrorCode> {
    if !context.is_allowed(Operation::Describe, ResourceType::Group, id) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if id.is_empty() { Err(ErrorCode::InvalidGroupId) } else { Ok(Arc::from(id)) }
}

/// Refuses a description with a topic that the client may not describe. Each is checked once.
pub fn check_assigned_topics(
    context: &RequestContext<'_>,
    names: &mut dyn Iterator<Item = &Str>,
) -> Result<(), ApiError> {
    if !context.has_authorizer()
        || SortedSet::from_iter(names).iter().all(|name| may_describe_topic(context, name))
    {
        return Ok(());
    }
    let text = "The group has described topic(s) that the client is not authorized to describe.";
    Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, text))
}
